//! [`Plan`]: the changes that an import makes. Dry run and real import use the same plan.
//!
//! An import recognizes its own jobs by their owner (`managed_by`). It updates these and leaves all
//! others unchanged. If the name of an entry is taken, the entry gets another name, or is left out
//! if its source does not allow another one.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_formats::job_definition::bare;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::model::json::parse_job_with_plugins;
use cronclave_jobs::model::valid;
use serde_json::{Value, json};

use super::LABEL;
use super::differences::{self, Accepted};
use super::found::Found;
use crate::job_definitions::{is_same, owner};

/// The name by which the user accepts that an import enables or disables existing jobs.
const STATE: &str = "state";

/// A source of imported jobs.
#[derive(Clone, Debug)]
pub(super) struct Source {
    /// The owner that is saved with the jobs, such as `crontab web1:/etc/crontab`.
    pub(super) owner: String,
    /// The plugins that the jobs may use.
    pub(super) plugins: Plugins,
    /// Whether entries can get another name than their own.
    pub(super) is_free: bool,
    /// The fields by which an entry is recognized at the next import, as JSON pointers.
    pub(super) traits: &'static [&'static str],
    /// Whether all entries of the source are imported, and not a selection.
    pub(super) is_whole: bool,
    /// The differences that the user accepts.
    pub(super) accepted: Accepted,
}

/// The result for one entry.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fate {
    New,
    /// An earlier import of the same source created the job, and it has changed since.
    Updated,
    /// The cluster already has the same job.
    Same,
    /// The entry cannot be imported, for this reason.
    LeftOut(String),
}

/// An entry, with the job in the form in which it is saved.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) job: Value,
    pub(super) notes: Vec<String>,
    /// Description of the job's command or request, for the user.
    pub(super) runs: String,
    pub(super) fate: Fate,
    /// The differences that the user has yet to accept, if nothing else leaves the entry out.
    pub(super) unaccepted: Vec<String>,
}

/// All entries of an import with their results. See the [module](self).
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) entries: Vec<Entry>,
    /// Jobs of an earlier import of the same source that the source no longer contains.
    pub(super) gone: Vec<String>,
}

impl Plan {
    /// `stored` are the jobs of the cluster. New jobs get the label value `label`, if there is one.
    pub(super) fn new(
        found: Vec<Found>,
        source: &Source,
        stored: &BTreeMap<String, Value>,
        label: Option<&str>,
    ) -> Self {
        let names = names(&found, source, stored);
        let used: BTreeSet<&String> = names.iter().flatten().collect();
        let is_gone = |(name, job): &(&String, &Value)| {
            source.is_whole && owner(job) == source.owner && !used.contains(name)
        };
        let gone = stored.iter().filter(is_gone).map(|(name, _)| name.clone()).collect();
        let entry = |(found, name): (Found, &Option<String>)| {
            Entry::new(found, name.as_deref(), source, stored, label)
        };
        let mut plan = Self { entries: found.into_iter().zip(&names).map(entry).collect(), gone };
        plan.leave_out_children(stored);
        for (entry, name) in plan.entries.iter_mut().zip(&names) {
            let earlier = name.as_ref().filter(|name| stored.contains_key(*name));
            if let (Fate::LeftOut(_), Some(name)) = (&entry.fate, earlier) {
                entry
                    .notes
                    .insert(0, format!("the job {name} of an earlier import stays as it is"));
            }
        }
        plan
    }

    /// As [`new`](Self::new), for several sources. Each sees the names that those before it take.
    pub(super) fn of_all(
        parts: Vec<(Vec<Found>, Source)>,
        mut stored: BTreeMap<String, Value>,
        label: Option<&str>,
    ) -> Self {
        let mut all = Self { entries: Vec::new(), gone: Vec::new() };
        for (found, source) in parts {
            let plan = Self::new(found, &source, &stored, label);
            stored.extend(plan.jobs().map(|job| (name_of(job), job.clone())));
            all.entries.extend(plan.entries);
            all.gone.extend(plan.gone);
        }
        all
    }

    /// The jobs that are new or updated.
    pub(super) fn jobs(&self) -> impl Iterator<Item = &Value> {
        let is_stored = |entry: &&Entry| matches!(entry.fate, Fate::New | Fate::Updated);
        self.entries.iter().filter(is_stored).map(|entry| &entry.job)
    }

    /// Number of entries that are left out.
    pub(super) fn left_out(&self) -> usize {
        self.entries.iter().filter(|entry| matches!(entry.fate, Fate::LeftOut(_))).count()
    }

    /// Leaves out jobs whose parent job is missing. Else the server would reject the whole import.
    fn leave_out_children(&mut self, stored: &BTreeMap<String, Value>) {
        let all: BTreeSet<String> = self.entries.iter().map(|it| name_of(&it.job)).collect();
        // Each entry counts its missing parent jobs, and is available once it has none.
        let mut children: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        let mut missing = Vec::new();
        for (at, entry) in self.entries.iter().enumerate() {
            let mut parents = parents(&entry.job);
            parents.retain(|parent| all.contains(parent) || !stored.contains_key(parent));
            missing.push(parents.len() + usize::from(matches!(entry.fate, Fate::LeftOut(_))));
            parents.into_iter().for_each(|parent| children.entry(parent).or_default().push(at));
        }
        let mut ready: Vec<usize> = (0..missing.len()).filter(|at| missing[*at] == 0).collect();
        let mut able = BTreeSet::new();
        while let Some(at) = ready.pop() {
            let name = name_of(&self.entries[at].job);
            for child in children.remove(&name).unwrap_or_default() {
                missing[child] -= 1;
                ready.extend((missing[child] == 0).then_some(child));
            }
            able.insert(name);
        }
        for entry in &mut self.entries {
            if matches!(entry.fate, Fate::LeftOut(_)) || able.contains(&name_of(&entry.job)) {
                continue;
            }
            let is_missing = |parent: &String| match all.contains(parent) {
                true => !able.contains(parent),
                false => !stored.contains_key(parent),
            };
            let missing = parents(&entry.job).into_iter().find(is_missing).unwrap_or_default();
            entry.fate = Fate::LeftOut(format!("it runs after {missing}, which is not imported"));
        }
    }
}

impl Entry {
    /// Works out the result for a job that gets the name `name`; `None` if there is no free one.
    fn new(
        found: Found,
        name: Option<&str>,
        source: &Source,
        stored: &BTreeMap<String, Value>,
        label: Option<&str>,
    ) -> Self {
        let Found { mut job, mut notes, runs, refusal, differences, .. } = found;
        let own = name_of(&job);
        let before = name.and_then(|name| stored.get(name));
        let earlier = before.filter(|before| owner(before) == source.owner);
        let mut fate = match (refusal, name) {
            (Some(why), _) => Fate::LeftOut(why),
            (None, None) => {
                let of = match stored.get(&own).map_or("", owner) {
                    "" => "that this import did not create".to_owned(),
                    owner => format!("of {owner}"),
                };
                Fate::LeftOut(format!("the cluster already has a job {own} {of}"))
            }
            (None, Some(name)) => {
                if source.is_free && before.is_some_and(|job| owner(job).is_empty()) {
                    let note = "exists without an owner: delete it to import it anew";
                    notes.insert(0, note.to_owned());
                } else if name != own && before.is_none() {
                    notes.push(format!("renamed, because another job has the name {own}"));
                }
                job["name"] = json!(name);
                if let Some(earlier) = earlier.filter(|_| !source.accepted.has(STATE)) {
                    notes.splice(..0, keep_state(&mut job, earlier));
                }
                complete(&mut job, source, before, label)
            }
        };
        let is_open = |name: &str| !source.accepted.has(name);
        let mut unaccepted = Vec::new();
        if !matches!(fate, Fate::LeftOut(_)) {
            let names = differences.names().into_iter();
            unaccepted.extend(names.filter(|name| is_open(name)).map(str::to_owned));
            notes.splice(..0, differences.describe(|name| !is_open(name)));
        }
        if !unaccepted.is_empty() {
            let (why, flag) = (differences.describe(is_open), differences::flag(&unaccepted));
            fate = Fate::LeftOut(format!("{}; to import it anyway, add {flag}", why.join("; ")));
        }
        if let (Fate::Updated, Some(earlier)) = (&fate, earlier) {
            notes.insert(0, format!("changes {}", changed_fields(earlier, &job).join(", ")));
        }
        Self { job, notes, runs, fate, unaccepted }
    }
}

/// Keeps a job enabled or disabled as it is in the cluster. Returns a note if the source differs.
fn keep_state(job: &mut Value, earlier: &Value) -> Option<String> {
    let is_disabled = earlier["disabled"] == true;
    if is_disabled == (job["disabled"] == true) {
        return None;
    }
    job["disabled"] = json!(is_disabled);
    let (state, action) = if is_disabled { ("disabled", "enable") } else { ("enabled", "disable") };
    Some(format!("stays {state}, unlike in the source: to {action} it, add --accept {STATE}"))
}

/// Returns the fields in which an import changes a job, such as `executor_config.timeout`.
fn changed_fields(earlier: &Value, job: &Value) -> Vec<String> {
    fn differing<'a>(one: &'a Value, two: &'a Value) -> BTreeSet<&'a String> {
        let keys = [one, two].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
        keys.filter(|key| one[*key] != two[*key]).collect()
    }
    let (job, mut fields) = (bare(job.clone()), Vec::new());
    for key in differing(earlier, &job) {
        // The server writes some values in another way, such as durations.
        let mut probe = earlier.clone();
        probe[key] = job[key].clone();
        if key == "executor_config" {
            let settings = differing(&earlier[key], &job[key]);
            fields.extend(settings.iter().map(|setting| format!("{key}.{setting}")));
        } else if !is_same(earlier, &probe) {
            fields.push(key.clone());
        }
    }
    fields
}

fn name_of(job: &Value) -> String {
    job["name"].as_str().unwrap_or_default().to_owned()
}

/// Returns the parent jobs of a job, in the fields of Dkron and of Cronclave.
fn parents(job: &Value) -> Vec<String> {
    let list = job["parents"].as_array().into_iter().flatten().chain([&job["parent_job"]]);
    let names = list.filter_map(Value::as_str).map(str::trim).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// Adds owner and label to a job, and returns its result. `before` is the existing job of this
/// name.
fn complete(job: &mut Value, source: &Source, before: Option<&Value>, label: Option<&str>) -> Fate {
    let own = before.filter(|before| owner(before) == source.owner);
    // A job from an earlier import keeps its label, which decides whether it is still paused.
    let label = own.map_or(label, |own| own["metadata"][LABEL].as_str());
    if let Some(label) = label {
        if !job["metadata"].is_object() {
            job["metadata"] = json!({});
        }
        job["metadata"][LABEL] = json!(label);
    }
    job["managed_by"] = json!(source.owner);
    if let Err(error) =
        parse_job_with_plugins(job.to_string().as_bytes(), &source.plugins, &valid::check_schedule)
    {
        return Fate::LeftOut(error.to_string());
    }
    match (before, own) {
        (None, _) => Fate::New,
        (Some(_), None) => Fate::Same,
        (_, Some(own)) if is_same(own, job) => Fate::Same,
        (_, Some(_)) => Fate::Updated,
    }
}

/// Returns a unique name for each entry; `None` if its name is taken and it can get no other.
fn names(
    found: &[Found],
    source: &Source,
    stored: &BTreeMap<String, Value>,
) -> Vec<Option<String>> {
    let mut bases: BTreeMap<String, usize> = BTreeMap::new();
    for it in found {
        *bases.entry(name_of(&it.job)).or_default() += 1;
    }
    let mut used: BTreeSet<String> = BTreeSet::new();
    let mut names: Vec<Option<String>> = vec![None; found.len()];
    let is_own = |name: &str| stored.get(name).is_some_and(|job| owner(job) == source.owner);
    // Jobs of an earlier import keep their names, even if entries have moved or got other comments.
    let traits = |job: &Value| {
        json!(source.traits.iter().map(|place| job.pointer(place)).collect::<Vec<_>>()).to_string()
    };
    let mut earlier: BTreeMap<String, Vec<&String>> = BTreeMap::new();
    for (name, job) in stored.iter().rev().filter(|(name, _)| source.is_free && is_own(name)) {
        earlier.entry(traits(job)).or_default().push(name);
    }
    for (it, given) in found.iter().zip(&mut names) {
        *given = earlier.get_mut(&traits(&it.job)).and_then(Vec::pop).cloned();
        used.extend(given.clone());
    }
    let is_open =
        |(name, job): &(&String, &Value)| source.is_free && (is_own(name) || owner(job).is_empty());
    let mut open: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (name, job) in stored.iter().filter(is_open).filter(|(name, _)| !used.contains(*name)) {
        open.entry(occasion(job)).or_default().push((name, job));
    }
    for (it, given) in found.iter().zip(&mut names).filter(|(_, given)| given.is_none()) {
        let mut alike = open.get(&occasion(&it.job)).into_iter().flatten();
        let same = alike.find(|(name, job)| !used.contains(*name) && runs_it(it, job));
        *given = same.map(|(name, _)| (*name).clone());
        used.extend(given.clone());
    }
    for (it, given) in found.iter().zip(&mut names).filter(|(_, given)| given.is_none()) {
        let own = name_of(&it.job);
        let may_be_it = |name: &str, job: &Value| is_own(name) || is_it(it, source, job);
        let is_free = |name: &str| {
            !used.contains(name) && stored.get(name).is_none_or(|job| may_be_it(name, job))
        };
        let is_alone = bases.get(&own) == Some(&1);
        let mut wanted = it.names(is_alone);
        *given = match source.is_free {
            true => wanted.find(|name| is_free(name)),
            false => Some(own).filter(|name| is_free(name)),
        };
        used.extend(given.clone());
    }
    names
}

/// Returns a key that is equal for jobs with the same times, nodes, executor and standard input.
fn occasion(job: &Value) -> String {
    let schedule = job["schedule"].as_str().unwrap_or_default().replace('+', "");
    json!([schedule, job["tags"], job["executor"], job["executor_config"]["payload"]]).to_string()
}

/// Whether an existing job runs the command of this entry, perhaps with other variables. Version
/// 0.3.0 gave lines of crontabs other names and no owner, and took the first word of some commands
/// for the user.
fn runs_it(found: &Found, stored: &Value) -> bool {
    fn text<'a>(job: &'a Value, place: &str) -> &'a str {
        job.pointer(place).and_then(Value::as_str).unwrap_or_default()
    }
    let user = text(stored, "/executor_config/su");
    let own_user = text(&found.job, "/executor_config/su");
    let ends_with = |line: &str| {
        let before = text(stored, "/executor_config/command").strip_suffix(line);
        !line.is_empty() && before.is_some_and(|it| it.is_empty() || it.ends_with("; "))
    };
    let misread = found.runs.strip_prefix(user).and_then(|rest| rest.strip_prefix(' '));
    ((user.is_empty() || user == own_user) && ends_with(&found.runs))
        || misread.is_some_and(ends_with)
}

/// Whether an existing job is this entry although it has no owner of this source: earlier versions
/// did not save the owner of imported jobs.
fn is_it(found: &Found, source: &Source, stored: &Value) -> bool {
    if source.is_free && !owner(stored).is_empty() {
        return false;
    }
    let (mut job, mut stored) = (found.job.clone(), stored.clone());
    for field in ["displayname", "managed_by"] {
        (job[field], stored[field]) = (Value::Null, Value::Null);
    }
    job["name"] = stored["name"].clone();
    if let Some(metadata) = stored["metadata"].as_object_mut() {
        metadata.remove(LABEL);
    }
    is_same(&stored, &job)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRONTAB: &[&str] = &["/schedule", "/executor_config/command"];

    fn found(name: &str, command: &str) -> Found {
        let job = json!({ "name": name, "schedule": "0 3 * * *", "executor": "shell",
                          "executor_config": { "command": command } });
        Found { job, ..Found::default() }
    }

    fn after(parent: &str, found: Found) -> Found {
        let mut job = found.job;
        job["parent_job"] = json!(parent);
        Found { job, ..found }
    }

    fn source(owner: &str, is_free: bool) -> Source {
        Source {
            owner: owner.to_owned(),
            plugins: Plugins::NONE,
            is_free,
            is_whole: true,
            accepted: Accepted::default(),
            traits: if is_free { CRONTAB } else { &[] },
        }
    }

    /// Imports the entries into `stored`. Returns their names and results.
    fn take(
        stored: &mut BTreeMap<String, Value>,
        source: &Source,
        label: Option<&str>,
        found: Vec<Found>,
    ) -> Vec<(String, Fate)> {
        let plan = Plan::new(found, source, stored, label);
        for job in plan.jobs() {
            stored.insert(name_of(job), bare(job.clone()));
        }
        plan.entries.into_iter().map(|it| (name_of(&it.job), it.fate)).collect()
    }

    fn are(fates: &[(String, Fate)], name: &str, fate: &Fate) -> bool {
        fates.iter().any(|(own, of)| own == name && of == fate)
    }

    #[test]
    fn two_crontabs_with_the_same_lines_become_jobs_of_their_own_and_stay_them() {
        let mut stored = BTreeMap::new();
        let lines =
            || vec![found("tab-backup", "backup /srv"), found("tab-backup", "backup /home")];
        for web in ["web1", "web2"] {
            let fates = take(&mut stored, &source(web, true), None, lines());
            assert!(fates.iter().all(|(_, fate)| *fate == Fate::New), "{fates:?}");
        }
        assert_eq!(stored.len(), 4);
        let before = stored.clone();
        for web in ["web2", "web1"] {
            let fates = take(&mut stored, &source(web, true), None, lines());
            assert!(fates.iter().all(|(_, fate)| *fate == Fate::Same), "{fates:?}");
        }
        // One line was removed from the crontab. The other one keeps its name.
        let plan = Plan::new(
            vec![found("tab-backup", "backup /home")],
            &source("web1", true),
            &stored,
            None,
        );
        assert_eq!(
            (plan.gone.as_slice(), plan.jobs().count()),
            (&["tab-backup".to_owned()][..], 0)
        );
        // A line that has changed is still the same job.
        let changed = vec![found("tab-backup", "backup /srv"), found("tab-backup", "backup /var")];
        let fates = take(&mut stored, &source("web1", true), None, changed);
        assert!(are(&fates, "tab-backup-2", &Fate::Updated), "{fates:?}");
        assert_eq!(stored.len(), before.len());
    }

    #[test]
    fn a_job_of_somebody_else_is_never_replaced() {
        let by_hand = found("a", "rm -r /").job;
        let mut stored = BTreeMap::from([("a".to_owned(), by_hand.clone())]);
        let fates = take(&mut stored, &source("dkron", false), None, vec![found("a", "true")]);
        assert!(matches!(&fates[0].1, Fate::LeftOut(why) if why.contains("a job a")));
        let fates = take(&mut stored, &source("tab", true), None, vec![found("a", "true")]);
        assert!(are(&fates, "a-2", &Fate::New), "{fates:?}");
        assert_eq!(stored["a"], by_hand);
        // Version 0.3.0 did not save the owner of imported jobs.
        let fates = take(&mut stored, &source("tab", true), None, vec![found("a", "rm -r /")]);
        assert!(are(&fates, "a", &Fate::Same), "{fates:?}");
        assert_eq!(stored["a"], by_hand);
    }

    #[test]
    fn jobs_after_one_that_is_left_out_are_left_out_and_the_others_taken() {
        let mut bad = found("load", "true");
        bad.job["schedule"] = json!("@reboot");
        let all = vec![
            after("report", found("mail", "true")),
            after("load", found("report", "true")),
            after("there", found("child", "true")),
            after("two", found("one", "true")),
            after("one", found("two", "true")),
            after("backup", found("verify", "true")),
            found("backup", "true"),
            bad,
        ];
        let mut stored = BTreeMap::from([("there".to_owned(), found("there", "true").job)]);
        let fates = take(&mut stored, &source("dkron", false), None, all);
        let taken: Vec<&str> = fates
            .iter()
            .filter(|(_, fate)| *fate == Fate::New)
            .map(|(name, _)| name.as_str())
            .collect();
        assert_eq!(taken, ["child", "verify", "backup"], "{fates:?}");
        let why = "it runs after load, which is not imported".to_owned();
        assert!(are(&fates, "report", &Fate::LeftOut(why)), "{fates:?}");
    }

    #[test]
    fn a_job_waits_for_the_start_of_its_own_import() {
        let mut stored = BTreeMap::new();
        let source = source("tab", true);
        take(&mut stored, &source, Some("one"), vec![found("a", "true")]);
        let both = || vec![found("a", "true"), found("b", "true")];
        let fates = take(&mut stored, &source, Some("two"), both());
        assert_eq!(fates[0].1, Fate::Same);
        let label = |name: &str| stored[name]["metadata"][LABEL].as_str().unwrap().to_owned();
        assert_eq!((label("a"), label("b")), ("one".to_owned(), "two".to_owned()));
    }

    #[test]
    fn a_line_that_gets_another_name_does_not_run_twice() {
        let (mut stored, source) = (BTreeMap::new(), source("tab", true));
        take(&mut stored, &source, None, vec![found("a", "true")]);
        assert!(are(&take(&mut stored, &source, None, vec![found("b", "true")]), "a", &Fate::Same));
        // Version 0.3.0 took php for a user.
        let mut old = found("tab-artisan", "export A='b'; artisan run").job;
        old["executor_config"]["su"] = json!("php");
        stored.insert(name_of(&old), old);
        let line = Found { runs: "php artisan run".to_owned(), ..found("c", "php artisan run") };
        assert!(are(&take(&mut stored, &source, None, vec![line]), "tab-artisan", &Fate::Same));
        assert_eq!(stored.len(), 2);
    }

    #[test]
    fn a_job_is_left_out_until_each_difference_is_accepted() {
        let plan = |accepted: &[&str], stored: &BTreeMap<String, Value>| {
            let mut entry = found("a", "true");
            entry.differences.add("PrivateTmp", "no effect");
            entry.differences.add("OnFailure", "no effect");
            let accepted = Accepted(accepted.iter().map(|it| (*it).to_owned()).collect());
            let source = Source { accepted, ..source("tab", true) };
            Plan::new(vec![entry], &source, stored, None).entries.remove(0)
        };
        let mut stored = BTreeMap::new();
        let why = "OnFailure: no effect; to import it anyway, add --accept OnFailure".to_owned();
        assert_eq!(plan(&["privatetmp"], &stored).fate, Fate::LeftOut(why));
        let taken = plan(&["PrivateTmp", "OnFailure"], &stored);
        assert_eq!((taken.fate, &*taken.notes[0]), (Fate::New, "OnFailure, PrivateTmp: no effect"));
        stored.insert("a".to_owned(), bare(taken.job));
        assert_eq!(plan(&[], &stored).notes, ["the job a of an earlier import stays as it is"]);
    }

    #[test]
    fn a_second_import_keeps_the_state_of_a_job_and_names_what_it_changes() {
        for is_disabled in [true, false] {
            let entry = || {
                let mut entry = found("a", "true");
                entry.job["disabled"] = json!(!is_disabled);
                vec![entry]
            };
            let (mut stored, mut source) = (BTreeMap::new(), source("tab", true));
            take(&mut stored, &source, None, entry());
            stored.get_mut("a").unwrap()["disabled"] = json!(is_disabled);
            assert_eq!(take(&mut stored, &source, None, entry())[0].1, Fate::Same);
            stored.get_mut("a").unwrap()["executor_config"]["timeout"] = json!("1h");
            let kept = Plan::new(entry(), &source, &stored, None).entries.remove(0);
            assert_eq!(kept.job["disabled"], is_disabled);
            assert_eq!(kept.notes[0], "changes executor_config.timeout");
            assert!(kept.notes[1].ends_with("add --accept state"), "{:?}", kept.notes);
            source.accepted = Accepted(vec![STATE.to_owned()]);
            let taken = Plan::new(entry(), &source, &stored, None).entries.remove(0);
            assert_eq!(taken.notes, ["changes disabled, executor_config.timeout"]);
        }
    }

    #[test]
    fn a_long_workflow_is_planned_although_children_come_first() {
        let name = |number: u32| format!("j{number}");
        let chain = (0..10_000).map(|at| after(&name(at + 1), found(&name(at), "true")));
        let chain = chain.chain([found(&name(10_000), "true")]).collect();
        let begin = std::time::Instant::now();
        let plan = Plan::new(chain, &source("dkron", false), &BTreeMap::new(), None);
        assert_eq!(plan.left_out(), 0);
        assert!(begin.elapsed().as_secs() < 60, "{:?}", begin.elapsed());
    }
}
