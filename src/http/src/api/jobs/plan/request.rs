//! Turns the body of a plan or an apply into a [`Plan`], with an error for each refused entry.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_base::codec::encode;
use cronclave_base::collections::string_map::StringMap;
use cronclave_base::id::NodeName;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Member, MemberStatus, Transaction};
use cronclave_formats::cluster_file::{ClusterFile, RENAMED_FROM, SecretEntry, entry_name};
use cronclave_formats::job_source;
use cronclave_formats::job_warnings::steps_of;
use cronclave_formats::wording::counted;
use cronclave_jobs::executors::plugins::Plugins;
use cronclave_jobs::executors::secret_refs;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{Definition, DefinitionKind, Edit, Item, Key};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_jobs::model::placement::Demand;
use cronclave_jobs::model::teams::Audience;
use cronclave_schedule::id::JobName;
use cronclave_schedule::values::text_of;
use cronclave_scheduler::planning::plan::edits::{Plan, searches_jobs};
use cronclave_scheduler::planning::plan::owners::Owner;
use cronclave_scheduler::planning::plan::placements;
use cronclave_scheduler::planning::plan::restore::ended_pause;
use cronclave_scheduler::planning::plan::undo::Past;
use cronclave_scheduler::planning::plan::warnings::losses;
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::empty_lists;
use super::entries::{Reader, checked_owner, deletion, wrong};
use super::history::Undo;
use super::report::{ChangeView, Remark, Report};
use crate::api::access::selection::typed;
use crate::api::access::{secrets, teams};
use crate::api::cluster::failure_pauses;
use crate::api::jobs::job_sources::are_stored;
use crate::api::jobs::matching::Selector;
use crate::api::jobs::placements::PlacementsView;
use crate::api::jobs::single_job::{never_due, sets_confined};
use crate::error::ApiError;
use crate::query::invalid;

/// Maximum number of calendars and pauses of labels in one request, and of renames. Each takes a
/// search through all jobs, or all settings.
const SEARCHES_MAX: usize = 4_096;

/// Number of settings in one request that get a warning if they select no job. Each takes a search
/// through all jobs.
const SELECTORS_MAX: usize = 200;

/// Maximum number of errors in an answer, and of warnings.
const REMARKS_MAX: usize = 10_000;

/// Jobs and settings to save or delete.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "keys such as jobs and calendars")]
pub(crate) struct PlanBody {
    #[serde(flatten)]
    file: ClusterFile,
    /// The names to delete, under keys such as `jobs`. A pause is named `cluster`, `job NAME`,
    /// `label LABEL` or `team NAME`.
    #[serde(default)]
    delete: BTreeMap<String, Vec<String>>,
    /// The new name of each of these jobs.
    #[serde(default)]
    rename: BTreeMap<String, String>,
    /// The revision that each of these jobs must still have; 0 if it must not exist.
    #[serde(default)]
    revisions: BTreeMap<String, u64>,
    /// The digest that the plan must still have.
    expect: Option<String>,
    /// The owner that is saved with all entries.
    owner: Option<String>,
    /// Whether entries of other owners are taken over.
    #[serde(default)]
    take_over: bool,
    /// Keys such as `jobs`. What the owner has of these kinds and the request lacks is deleted.
    #[serde(default)]
    prune: Vec<String>,
    /// Earlier changes to undo.
    pub(super) undo: Option<Undo>,
    /// The YAML text of each of these jobs, up to 256 KiB, for the editor and for exports.
    #[serde(default)]
    pub(super) sources: BTreeMap<String, String>,
}

/// Nodes with their tags, and the audience of each.
pub(crate) type Nodes = (Vec<(NodeName, BTreeMap<String, String>)>, Vec<Audience>);

/// The cluster and the caller of a request.
pub(super) struct Context {
    /// The state [for plans](State::for_plans_of) of the caller.
    pub(super) state: State,
    pub(super) now: Wall,
    pub(super) plugins: Plugins,
    /// The members that have not left.
    pub(super) members: Vec<Member>,
    /// The role of the caller.
    pub(super) reader: Role,
    /// The role that has to be allowed to make the changes.
    pub(super) writer: Role,
    pub(super) entry_len_max: usize,
}

/// Plans a request. `past` has the items that it undoes.
pub(super) fn plan(
    context: &Context,
    mut body: PlanBody,
    past: Option<&Past>,
) -> Result<(Plan, Report), ApiError> {
    let Context { state, reader, writer, now, .. } = context;
    let renamed = take_old_names(&mut body.file);
    let name = checked_owner(body.owner.as_deref().unwrap_or_default())?;
    let owner = Owner { name, takes_over: body.take_over };
    let (wanted, places, report) = Default::default();
    let mut draft = Draft { context, plan: Plan::empty(state, *now), wanted, places, report };
    draft.add_renames(&body, &renamed, owner)?;
    let undo = past.map(|past| past.undo(&mut draft.plan)).unwrap_or_default();
    draft.add_entries(&body.file, owner);
    let is_same = |item: &&Item| **item == state.item(&item.definition);
    draft.report.unchanged += draft.wanted.iter().filter(is_same).count();
    draft.add_deletions(&body, owner)?;
    let gap = past.and_then(Past::gap);
    draft.report.warnings.extend(gap.map(|text| Remark::general("warning", text)));
    undo.conflicts.into_iter().for_each(|(key, text)| draft.remark(&key, "changed", text));
    undo.kept.into_iter().for_each(|(key, text)| draft.remark(&key, "warning", text));
    for item in undo.wanted {
        if draft.is_first(&item.key(), None) {
            draft.want(item, None);
        }
    }
    draft.check_revisions(&body.revisions)?;
    draft.check_sources(&body.sources);
    draft.check_secrets(body.file.secrets.as_deref().unwrap_or_default());
    if draft.wanted.iter().filter(|item| searches_jobs(item)).count() > SEARCHES_MAX {
        return Err(wrong(format!("more than {SEARCHES_MAX} calendars and pauses of labels")));
    }
    let mut plan = std::mem::replace(&mut draft.plan, Plan::empty(state, *now));
    draft.confine_leavers(&plan, &body.file, past);
    plan.save(std::mem::take(&mut draft.wanted), reader).map_err(wrong)?;
    plan.forbidden(writer).for_each(|(key, text)| draft.remark(&key, "forbidden", text));
    let audience = |member| teams::audience(member, state.teams(), plan.after.teams());
    let nodes: Vec<_> = context.members.iter().map(|member| (member, audience(member))).collect();
    for edit in listed_edits(&plan, reader) {
        let key = edit.after.key();
        for text in warnings(context, (&plan.after, &nodes), &edit.after) {
            draft.remark(&key, "warning", text);
        }
        let last = past.and_then(|past| past.last_change(&key));
        draft.report.changes.push(ChangeView::new(state, edit, last));
    }
    draft.check_selectors(&plan);
    draft.add_placements(&plan);
    draft.check_takeovers(&plan);
    losses(&plan, reader).into_iter().for_each(|(key, text)| draft.remark(&key, "warning", text));
    for (key, text) in &plan.rejected {
        draft.remark(key, "invalid", text.clone());
    }
    let mut report = draft.report;
    let digest = ring::digest::digest(&ring::digest::SHA256, &encode(&plan.edits));
    report.digest = digest.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
    if !plan.edits.is_empty() && body.expect.as_ref().is_some_and(|it| *it != report.digest) {
        let text = "jobs or settings were changed since the plan was made: plan again";
        report.errors.push(Remark::general("changed", text.to_owned()));
    }
    match Transaction::of(&plan) {
        Ok(transaction) if transaction.is_atomic() => {}
        Ok(transaction) => {
            let text = format!(
                "the change is checked as a whole, but saved in {} parts, because the cluster is \
                 being upgraded; only undo --at takes back all of them",
                transaction.writes().len()
            );
            report.warnings.push(Remark::general("warning", text));
        }
        Err(text) => report.errors.push(Remark::general("invalid", text)),
    }
    report.sum_up();
    Ok((plan, report))
}

/// Returns the edits that a report lists. What follows a rename and is then taken back is none.
fn listed_edits<'a>(plan: &'a Plan, reader: &'a Role) -> impl Iterator<Item = &'a Edit> {
    let implied = plan.implied.iter().filter(|it| plan.before.shows(reader, &it.after));
    let mut first: BTreeMap<Key, &Item> = BTreeMap::new();
    for edit in implied.clone() {
        first.entry(edit.after.key()).or_insert(&edit.before);
    }
    let own = plan.edits.iter().filter(|it| it.before != it.after);
    let takes_back =
        |it: &&Edit| it.renames().is_none() && first.get(&it.after.key()) == Some(&&it.after);
    let same: BTreeSet<Key> = own.clone().filter(takes_back).map(|it| it.after.key()).collect();
    own.chain(implied).filter(move |it| it.renames().is_some() || !same.contains(&it.after.key()))
}

/// Removes `renamed_from` from the jobs of a file. Returns the position, the name and the old name
/// of each job that had it.
fn take_old_names(file: &mut ClusterFile) -> Vec<(usize, String, Value)> {
    let renamed = file.jobs.iter_mut().flatten().enumerate().filter_map(|(index, job)| {
        let fields = job.as_object_mut()?;
        let key = fields.keys().find(|key| key.eq_ignore_ascii_case(RENAMED_FROM))?.clone();
        let old = fields.remove(&key).filter(|old| !old.is_null() && *old != "")?;
        Some((index, entry_name("jobs", job), old))
    });
    renamed.collect()
}

/// The items of a request that were read so far.
struct Draft<'a> {
    context: &'a Context,
    /// The renames, which come before all other edits.
    plan: Plan,
    wanted: Vec<Item>,
    /// All items that the request names, also invalid ones, with their positions in their lists.
    places: BTreeMap<Key, Option<usize>>,
    report: Report,
}

impl Draft<'_> {
    fn remark(&mut self, key: &Key, code: &'static str, text: String) {
        let index = self.places.get(key).copied().flatten();
        self.push(Remark { kind: key.kind.as_str(), name: key.name.clone(), index, code, text });
    }

    fn push(&mut self, remark: Remark) {
        let Report { errors, warnings, .. } = &mut self.report;
        let list = if remark.code == "warning" { warnings } else { errors };
        if list.len() < REMARKS_MAX {
            list.push(remark);
        }
    }

    /// Notes that the request names an item. Returns false, with an error, if it did before.
    fn is_first(&mut self, key: &Key, index: Option<usize>) -> bool {
        let is_first = self.places.insert(key.clone(), index).is_none() || key.name.is_empty();
        if !is_first {
            self.remark(key, "invalid", "it is in the request twice".to_owned());
        }
        is_first
    }

    /// Adds an item that the caller may read. With `owner`, it gets the owner that it will have.
    fn want(&mut self, item: Item, owner: Option<Owner<'_>>) {
        let (state, reader, key) = (&self.plan.after, &self.context.reader, item.key());
        if !state.shows(reader, &item) {
            let text = if key.kind == DefinitionKind::Job
                && reader.is_of_teams()
                && reader.rank_for_name(&key.name).is_none()
            {
                let prefixes = reader.teams.iter().flat_map(|team| team.prefixes.clone());
                let prefixes = Vec::from_iter(prefixes).join(" or ");
                format!("job names of the role {reader} must start with {prefixes}")
            } else {
                format!("the role {reader} of the caller does not cover it")
            };
            return self.remark(&key, "forbidden", text);
        }
        match owner.map_or(Ok(item.clone()), |owner| owner.claim(state, item)) {
            Ok(item) => self.wanted.push(item),
            Err(text) => self.remark(&key, "invalid", text),
        }
    }

    /// Adds the renames of the body, and those of its `renamed` jobs that are still to be made.
    fn add_renames(
        &mut self,
        body: &PlanBody,
        renamed: &[(usize, String, Value)],
        owner: Owner<'_>,
    ) -> Result<(), ApiError> {
        let Context { state, reader, .. } = self.context;
        let name = |text: &str| JobName::new(text.trim()).map_err(|it| format!("{text:?}: {it}"));
        let mut renames = Vec::new();
        for (from, to) in &body.rename {
            renames.push((None, name(from).map_err(wrong)?, name(to).map_err(wrong)?));
        }
        let jobs = body.file.jobs.iter().flatten().filter(|_| !renamed.is_empty());
        let named: BTreeSet<String> = jobs.map(|job| entry_name("jobs", job)).collect();
        let exists = |job: &JobName| state.job(job).is_some_and(|it| reader.covers(&it.spec));
        let pair = |(_, to, from): &(usize, String, Value)| {
            Some((name(&text_of(from)?).ok()?, name(to).ok()?))
        };
        let pairs: BTreeSet<(JobName, JobName)> = renamed.iter().filter_map(pair).collect();
        for (index, to, from) in renamed {
            let from = text_of(from).ok_or_else(|| "expected the name of a job".to_owned());
            let (code, text) = match (from.and_then(|from| name(&from)), name(to)) {
                (Ok(from), Ok(to)) if from != to && pairs.contains(&(to.clone(), from.clone())) => {
                    ("invalid", format!("it cannot swap names with {from}: use a third name first"))
                }
                (Ok(from), Ok(to)) if exists(&from) && !exists(&to) => {
                    renames.push((Some(*index), from, to));
                    continue;
                }
                (Ok(from), Ok(_)) if exists(&from) && !named.contains(from.as_str()) => {
                    ("warning", format!("it already exists, so {from} is not renamed"))
                }
                (Ok(_), _) => continue,
                (Err(error), _) => ("invalid", format!("{RENAMED_FROM}: {error}")),
            };
            self.push(Remark { kind: "job", name: to.clone(), index: Some(*index), code, text });
        }
        if renames.len() > SEARCHES_MAX {
            return Err(wrong(format!("more than {SEARCHES_MAX} renames")));
        }
        let mut new_names = BTreeMap::new();
        for (index, from, to) in renames {
            // As a change by hand, a rename on its own leaves the owner as it is.
            let old = Item::from(Definition::Job(from.clone(), None));
            let claimed = owner.claim(state, old).map(drop).or_else(|error| match exists(&from) {
                true => Err(format!("{from}: {error}")),
                false => Ok(()),
            });
            let claimed = match new_names.insert(from.clone(), to.clone()) {
                Some(other) => Err(format!("{from} is already renamed to {other}")),
                None => claimed,
            };
            if let Err(text) = claimed.and_then(|()| self.plan.rename(&from, &to, reader)) {
                self.push(Remark {
                    kind: "job",
                    name: to.to_string(),
                    index,
                    code: "invalid",
                    text,
                });
            }
        }
        Ok(())
    }

    fn add_entries(&mut self, file: &ClusterFile, owner: Owner<'_>) {
        let Context { plugins, entry_len_max, reader: role, writer, now, .. } = self.context;
        let state = &self.plan.after.clone();
        let zone = file.timezone.as_ref().and_then(Value::as_str).unwrap_or(state.timezone());
        let zone = state.zones().get_or_utc(zone);
        let reader = Reader { state, plugins, role, zone, len_max: *entry_len_max };
        for (kind, entries) in [
            (DefinitionKind::Timezone, Some(file.timezone.as_slice())),
            (DefinitionKind::Misfire, Some(file.misfire.as_slice())),
            (DefinitionKind::Team, file.teams.as_deref()),
            (DefinitionKind::Calendar, file.calendars.as_deref()),
            (DefinitionKind::Limit, file.limits.as_deref()),
            (DefinitionKind::Notification, file.notifications.as_deref()),
            (DefinitionKind::Role, file.roles.as_deref()),
            (DefinitionKind::Job, file.jobs.as_deref()),
            (DefinitionKind::Pause, file.pauses.as_deref()),
        ] {
            for (index, entry) in entries.unwrap_or_default().iter().enumerate() {
                let key = Key { kind, name: entry_name(kind.section(), entry) };
                if entry.is_null() || !self.is_first(&key, Some(index)) {
                    continue;
                }
                if !role.reads(kind) {
                    let code = if writer.reads(kind) { "warning" } else { "forbidden" };
                    let text = "it cannot be compared or saved without the role admin";
                    self.remark(&key, code, text.to_owned());
                    continue;
                }
                let read = reader.read(kind, entry).and_then(|(item, mut warnings)| {
                    warnings.extend(empty_lists::check(state, entry, &item.definition)?);
                    Ok((item, warnings))
                });
                match read {
                    Ok((item, _)) if ended_pause(&item.definition, *now).is_some() => {
                        self.report.unchanged += 1;
                        self.remark(&key, "warning", "its end has passed: it is ignored".into());
                    }
                    Ok((item, warnings)) => {
                        warnings.into_iter().for_each(|text| self.remark(&key, "warning", text));
                        self.want(item, Some(owner));
                    }
                    Err(error) => self.remark(&key, "invalid", error.to_string()),
                }
            }
        }
    }

    fn add_deletions(&mut self, body: &PlanBody, owner: Owner<'_>) -> Result<(), ApiError> {
        let (Context { reader, writer, .. }, state) = (self.context, &self.plan.after.clone());
        let kinds: Vec<DefinitionKind> =
            body.prune.iter().map(|it| listed(it)).collect::<Result<_, _>>()?;
        if !kinds.is_empty() && self.places.is_empty() {
            return Err(wrong("the request has no entries, so prune would delete everything"));
        }
        let (mut extra, mut others) = owner.prune(state, &self.wanted, &kinds);
        extra.retain(|item| !failure_pauses::is_one(item));
        others.retain(|item| !failure_pauses::is_one(item));
        if writer.is_of_teams() {
            // Files of a team say nothing about the cluster, or about a team that it only reads.
            let least = Some(writer.rank.min(Rank::Editor));
            extra.retain(|item| writer.rank_for_key(&item.key()) >= least);
            others.retain(|item| writer.rank_for_key(&item.key()) >= least);
        }
        for (section, names) in &body.delete {
            for name in names {
                let item = deletion(listed(section)?, name)?;
                if self.is_first(&item.key(), None) {
                    self.want(item, Some(owner));
                }
            }
        }
        for kind in kinds.iter().filter(|kind| !reader.reads(**kind)) {
            let is_its = |key: &Key| key.kind == *kind && !self.places.contains_key(key);
            let count = extra.iter().map(Item::key).filter(is_its).count();
            let (is_deleted, text) = match writer.reads(*kind) {
                true => (true, "would be deleted; only the role admin can see which"),
                false => (false, "cannot be deleted without the role admin"),
            };
            self.report.hidden += if is_deleted { count } else { 0 };
            let text = format!(
                "{} in none of the files {text}",
                counted(count, kind.as_str(), kind.section())
            );
            self.report.warnings.extend((count > 0).then(|| Remark::general("warning", text)));
        }
        let is_left = |it: &Item| state.shows(reader, it) && !self.places.contains_key(&it.key());
        let extra = extra.into_iter().filter(is_left);
        self.wanted.extend(extra.map(|item| Item::from(item.definition.deleted())));
        for item in others.into_iter().filter(is_left) {
            *self.report.kept.entry(item.key().kind.section()).or_default() += 1;
        }
        Ok(())
    }

    fn check_revisions(&mut self, revisions: &BTreeMap<String, u64>) -> Result<(), ApiError> {
        let Context { state, reader, .. } = self.context;
        for (name, seen) in revisions {
            let job = state.job(&JobName::new(name).map_err(wrong)?);
            let text = match job.filter(|it| reader.covers(&it.spec)).map_or(0, |it| it.revision.0)
            {
                present if present == *seen => continue,
                0 => "the job was deleted in the meantime",
                _ if *seen == 0 => "a job with this name already exists",
                _ => "the job was changed in the meantime",
            };
            self.remark(
                &Key { kind: DefinitionKind::Job, name: name.clone() },
                "changed",
                text.to_owned(),
            );
        }
        Ok(())
    }

    fn check_sources(&mut self, sources: &BTreeMap<String, String>) {
        self.report.stores_sources = are_stored(&self.context.state, &self.context.reader);
        for (name, text) in sources {
            if let Err(text) = job_source::check_len(text) {
                self.remark(
                    &Key { kind: DefinitionKind::Job, name: name.clone() },
                    "invalid",
                    text,
                );
            }
        }
    }

    /// Keeps the jobs confined that lose their team, unless the request says otherwise.
    fn confine_leavers(&mut self, plan: &Plan, file: &ClusterFile, past: Option<&Past>) {
        let explicit = file.jobs.iter().flatten().filter(|job| sets_confined(job));
        let explicit: BTreeSet<String> = explicit.map(|job| entry_name("jobs", job)).collect();
        // An undo gives a job its earlier rights, unless its team may have written it since.
        plan.confine_leavers(&mut self.wanted, |job| {
            explicit.contains(&job.name) || past.is_some_and(|past| !past.was_changed_again(job))
        });
    }

    fn check_takeovers(&mut self, plan: &Plan) {
        for job in plan.before.busy_takeovers(plan.after.teams()) {
            let key = Key { kind: DefinitionKind::Job, name: job.to_string() };
            self.remark(&key, "invalid", teams::BUSY_TAKEOVER.to_owned());
        }
    }

    fn add_placements(&mut self, plan: &Plan) {
        let changes = placements::compare(&self.context.state, plan, &self.context.reader);
        for change in &changes {
            let key = Key { kind: DefinitionKind::Job, name: change.job.to_string() };
            change.warnings().into_iter().for_each(|text| self.remark(&key, "warning", text));
        }
        self.report.placements = PlacementsView::new(&changes);
    }

    /// Warns of labels and names in the saved settings that select no job after the change.
    fn check_selectors(&mut self, plan: &Plan) {
        let saved = plan.edits.iter().map(|edit| &edit.after);
        let selectors = saved.filter_map(|it| Some((Selector::of(&it.definition)?, it.key())));
        for (selector, key) in selectors.take(SELECTORS_MAX) {
            for text in selector.matches(&plan.after, &self.context.reader).warnings {
                self.remark(&key, "warning", text);
            }
        }
    }

    /// Checks that the secrets exist, if the caller may list them.
    fn check_secrets(&mut self, entries: &[Value]) {
        let Context { state, reader, .. } = self.context;
        let known: BTreeMap<_, _> = state.secrets().collect();
        for (index, entry) in entries.iter().enumerate().filter(|(_, entry)| !entry.is_null()) {
            let text = match typed::<SecretEntry>(entry) {
                Ok(it) if known.contains_key(&it.name) => continue,
                Ok(it) if !secrets::is_shown(state, reader, &it.name) => continue,
                Ok(_) => "it does not exist: create it with cronclave secret set".to_owned(),
                Err(error) => error.to_string(),
            };
            let name = entry_name("secrets", entry);
            self.push(Remark { kind: "secret", name, index: Some(index), code: "invalid", text });
        }
    }
}

/// Returns the kind that has this key in files.
fn listed(section: &str) -> Result<DefinitionKind, ApiError> {
    let mut kinds = DefinitionKind::LISTED.into_iter().chain([DefinitionKind::Team]);
    let all: Vec<&str> = kinds.clone().map(DefinitionKind::section).collect();
    kinds
        .find(|it| it.section() == section)
        .ok_or_else(|| invalid("kind", section, &all.join(", ")))
}

/// The state after a plan, and the members with the jobs that they run then.
type After<'a> = (&'a State, &'a [(&'a Member, Audience)]);

/// Returns the reasons why an item would not work after it is saved, or a team's side effects.
fn warnings(context: &Context, (after, nodes): After<'_>, item: &Item) -> Vec<String> {
    if let Definition::Team(name, _) = &item.definition {
        return teams::warnings(&context.state, (after, after.teams()), name, &context.members);
    }
    if let Definition::Pause(Scope::Team(team), Some(_)) = &item.definition
        && after.teams().get(team).is_none()
    {
        return vec![format!("there is no team {team}")];
    }
    if let Definition::Notification(name, Some(rule)) = &item.definition {
        let usable = after.secrets_for_rule(name, &rule.settings);
        return missing_secrets(context, &rule.settings, &usable);
    }
    let Some(spec) = item.job().filter(|spec| !spec.disabled) else { return Vec::new() };
    let mut warnings = Vec::from_iter(after.job(&spec.name).and_then(|job| never_due(job)));
    warnings.extend(after.too_many_first_jobs(spec));
    warnings.extend(after.placement_warnings(spec));
    warnings.extend(failure_pauses::notice(after, &spec.name));
    warnings.extend(teams::unknown_teams(spec, after.teams(), &context.reader));
    warnings.extend(teams::without_node(&spec.name, after.teams(), nodes.iter().map(|it| &it.1)));
    if let Some(hook) = &spec.rules().hook {
        let setting = BTreeMap::from([(String::new(), hook.secret_reference())]);
        let usable = after.secrets_for(&spec.name, setting.values().map(String::as_str));
        let missing = missing_secrets(context, &setting.into(), &usable).into_iter();
        warnings.extend(missing.map(|text| format!("hook: {text}")));
    }
    if !spec.is_workflow() {
        warnings.extend(of_execution(context, (after, nodes), spec));
    }
    for (prefix, step) in steps_of(spec) {
        let all = of_execution(context, (after, nodes), &step).into_iter();
        warnings.extend(all.map(|text| format!("{prefix}{text}")));
    }
    warnings
}

/// Returns the reasons why a job without steps, or one step, would not run as it says.
fn of_execution(context: &Context, (after, nodes): After<'_>, spec: &JobSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    let allowed = nodes.iter().filter(|(_, audience)| audience.takes(&spec.name));
    let live = allowed.clone().filter(|(member, _)| member.status == MemberStatus::Alive);
    let hosts = live.clone().map(|(member, audience)| (&member.tags, audience));
    let nodes = live.map(|(member, _)| (&member.name, &member.tags));
    if allowed.count() > 0 && Demand::of(spec).eligible(hosts).is_empty() {
        let tags: Vec<_> = spec.tags.iter().map(|(key, it)| format!("{key}={it}")).collect();
        warnings.push(format!("no live node has the tags {}", tags.join(", ")));
    }
    warnings.extend(crate::api::jobs::older_nodes::warning(spec, nodes));
    let settings = &spec.executor_config;
    let usable = after.secrets_for(&spec.name, settings.iter().map(|(_, text)| text));
    warnings.extend(missing_secrets(context, settings, &usable));
    warnings
}

/// Returns a warning for each secret in `settings` that is not `usable`, if the caller may know it.
fn missing_secrets(
    context: &Context,
    settings: &StringMap,
    usable: &BTreeMap<String, Vec<u8>>,
) -> Vec<String> {
    let names = settings.iter().flat_map(|(_, text)| secret_refs::names(text));
    let is_known = |name: &&str| secrets::is_shown(&context.state, &context.reader, name);
    let missing = names.filter(is_known).filter(|name| !usable.contains_key(*name));
    missing.map(|name| format!("there is no secret {name:?} that it may use")).collect()
}
