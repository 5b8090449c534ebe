//! The edits that give a cluster the wanted jobs and settings, and the state after them: [`Plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::codec::encode;
use crate::dispatch::timing::first_after;
use crate::id::JobName;
use crate::model::access::{Denial, Role};
use crate::model::definitions::{Definition, Edit, Item, Key};
use crate::model::job::JobSpec;
use crate::model::pause_scope::Scope;
use crate::schedule::{Schedule, ScheduleError};
use crate::state::State;
use crate::state::command::{Command, Timing};
use crate::state::command_result::Reject;
use crate::state::level::Level;
use crate::state::workflows::in_levels;
use crate::time::Wall;

/// Maximum number of edits in one log entry.
pub const BATCH_EDITS_MAX: usize = 10_000;

/// Maximum size of the edits in one log entry, in bytes: half of what one frame holds.
pub const BATCH_LEN_MAX: usize = 4 << 20;

/// Number of jobs that are searched in about the time in which one is saved.
const SEARCHED_PER_EDIT: usize = 200;

/// Maximum number of jobs that the reason for a rejection names.
const NAMES_MAX: usize = 5;

/// A change of a cluster that is not saved yet.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The time at which the change is assumed to be saved.
    pub now: Wall,
    /// The state before the change, but with the new names of renamed jobs, so that their runs can
    /// be compared.
    pub before: State,
    /// The state after all edits that are not rejected.
    pub after: State,
    /// The edits, each after those that it needs.
    pub edits: Vec<Edit>,
    /// The edits that the cluster would reject, with the reasons.
    pub rejected: Vec<(Key, String)>,
    /// The edits that the cluster makes by itself because jobs are renamed, deleted or unshared.
    pub implied: Vec<Edit>,
}

impl Plan {
    /// Plans to save the `wanted` items. Reasons list only jobs that `reader` may see.
    ///
    /// # Errors
    /// If a schedule or a time zone is not valid.
    pub fn new(state: &State, wanted: Vec<Item>, now: Wall, reader: &Role) -> Result<Self, String> {
        let mut plan = Self::empty(state, now);
        plan.save(wanted, reader)?;
        Ok(plan)
    }

    /// Returns a plan that changes nothing yet.
    pub fn empty(state: &State, now: Wall) -> Self {
        let (edits, rejected, implied) = (Vec::new(), Vec::new(), Vec::new());
        let before = state.after_pass();
        let (now, after) = (now.max(state.last_stamp()), before.clone());
        Self { now, before, after, edits, rejected, implied }
    }

    /// Plans to rename a job. All renames come before [`Plan::save`].
    ///
    /// # Errors
    /// If `reader` sees no such job, or the name is not free.
    pub fn rename(&mut self, from: &JobName, to: &JobName, reader: &Role) -> Result<(), String> {
        let job = self.after.job(from).filter(|job| reader.covers(&job.spec));
        let old = Arc::clone(&job.ok_or_else(|| format!("there is no job {from}"))?.spec);
        lacks_level(&self.after, Level::TRANSACTIONS).map_or(Ok(()), Err)?;
        if from == to {
            return Err("the job already has this name".to_owned());
        }
        let new = Arc::new(JobSpec { name: to.clone(), ..JobSpec::clone(&old) });
        let timed = [(Edit::new(old.into(), new.into()), Timing { anchor: self.now, next: None })];
        let (made, rejects) = self.after.try_edits((self.now, reader), &[], &timed);
        rejects.first().map_or(Ok(()), |(_, reject)| Err(reject.to_string()))?;
        let mut made = made.into_iter();
        self.edits.extend(made.next());
        self.implied.extend(made);
        self.before = self.after.clone();
        Ok(())
    }

    /// Plans to save the `wanted` items, once. Reasons list only jobs that `reader` may see.
    ///
    /// # Errors
    /// If a schedule or a time zone is not valid.
    pub fn save(&mut self, wanted: Vec<Item>, reader: &Role) -> Result<(), String> {
        let as_saved = |item: Item| {
            let Some(spec) = item.job() else { return item };
            let stored = self.before.job(&spec.name).map(|job| &job.spec);
            self.before.as_saved_by(reader, spec, stored).into()
        };
        let edits = differences(&self.before, wanted.into_iter().map(as_saved).collect());
        self.make(edits, reader)
    }

    /// Adds `confined` to the jobs that the `wanted` teams leave without a team, except for those
    /// that are meant to get the rights of their nodes.
    #[doc(hidden)]
    pub fn confine_leavers(&self, wanted: &mut Vec<Item>, is_meant: impl Fn(&Key) -> bool) {
        let (mut teams, mut jobs) = (self.before.teams().clone(), BTreeMap::new());
        for item in wanted.iter() {
            if let Definition::Team(name, team) = &item.definition {
                let old = self.before.teams().get(name).into_iter();
                let own = old.flat_map(|old| self.before.jobs_under(&old.prefixes));
                jobs.extend(
                    own.map(|it| Item::from(Arc::clone(&it.spec))).map(|it| (it.key(), it)),
                );
                teams = teams.with(name, team.as_ref());
            }
        }
        jobs.retain(|key, _| teams.owner_of(&key.name).is_none() && !is_meant(key));
        let named: Vec<Item> =
            wanted.extract_if(.., |it| jobs.remove(&it.key()).is_some()).collect();
        let confined =
            |item: Item| item.job().map(|it| Arc::new(it.confined())).map_or(item, Item::from);
        wanted.extend(jobs.into_values().chain(named).map(confined));
    }

    /// Sorts edits, tries them, and adds them to the plan.
    pub(super) fn make(&mut self, mut edits: Vec<Edit>, reader: &Role) -> Result<(), String> {
        let state = &self.before;
        let mut rejected = sort(state, &mut edits);
        let timed = with_timings(state, &edits, self.now)?;
        let (made, rejects) = self.after.try_edits((self.now, reader), &self.edits, &timed);
        for (edit, reject) in self.after.jobs_beyond_quotas(self.edits.iter().chain(&made)) {
            rejected.insert(edit.after.key(), reject.to_string());
        }
        for (edit, way) in self.after.call_cycles(self.edits.iter().chain(&made)) {
            // The way can lead through jobs that a role by names must not see.
            let hides = reader.is_narrow() && !reader.is_of_teams();
            rejected.insert(edit.after.key(), if hides { Reject::Circle.to_string() } else { way });
        }
        let own: BTreeSet<&JobName> =
            edits.iter().filter_map(|it| Some(&it.before.job()?.name)).collect();
        let is_implied = |it: &Edit| it.before.job().is_some_and(|it| !own.contains(&it.name));
        self.implied.extend(made.into_iter().filter(is_implied));
        for (at, reject) in rejects {
            let item = &edits[at].after;
            let reason = || explain(&self.after, item, reject, reader);
            rejected.entry(item.key()).or_insert_with(reason);
        }
        for (Edit { after, .. }, timing) in timed.iter().filter(|_| state.level() < Level::KNOWN) {
            let needed = match after.job().is_none() && !after.owner().is_empty() {
                true => Level::BATCHES,
                false => Command::defining(&after.definition, *timing).level(),
            };
            rejected.extend(lacks_level(state, needed).map(|text| (after.key(), text)));
        }
        self.edits.extend(edits);
        if state.pause_forbids(&self.edits) {
            let reason = "the cluster is paused, and the pause allows no changes of jobs";
            let saved = self.edits.iter().filter(|it| it.after.job().is_some());
            let changed = saved.filter(|it| it.before != it.after);
            rejected.extend(changed.map(|it| (it.after.key(), reason.to_owned())));
        }
        self.rejected.extend(rejected);
        Ok(())
    }

    /// Returns the edits that `role` may not make, each with the reason.
    pub fn forbidden<'a>(&'a self, role: &'a Role) -> impl Iterator<Item = (Key, String)> + 'a {
        self.edits.iter().filter_map(move |edit| {
            #[expect(clippy::wildcard_enum_match_arm, reason = "the others explain themselves")]
            let text = match self.before.check_edit(role, edit).err()? {
                Denial::Rank(rank) => {
                    format!(
                        "this change needs the role {}, but the caller is {role}",
                        rank.as_str()
                    )
                }
                Denial::OnlySomeJobs => {
                    format!("this change needs a role for all jobs, but the caller is {role}")
                }

                Denial::Credential | Denial::NotCovered | Denial::Hidden | Denial::NotApprover => {
                    format!("the role {role} of the caller does not cover it")
                }
                denial => denial.to_string(),
            };
            Some((edit.after.key(), text))
        })
    }

    /// Returns the edits in the parts that each go into one log entry.
    pub fn batches(&self) -> Vec<&[Edit]> {
        if self.before.level() < Level::BATCHES {
            return self.edits.chunks(1).collect();
        }
        let (mut batches, mut first, mut at, mut work, mut len) = (Vec::new(), 0, 0, 0, 0);
        for edits in self.edits.chunk_by(are_inseparable) {
            let searches = edits.iter().any(|edit| searches_jobs(&edit.after));
            // What is saved comes before the jobs, and what is deleted after them.
            let state = if edits[0].after.definition.exists() { &self.before } else { &self.after };
            let searched = if searches { state.job_count() } else { 0 };
            let bytes: usize = edits.iter().map(|edit| encode(edit).len()).sum();
            let own = (edits.len() + searched / SEARCHED_PER_EDIT, bytes);
            (work, len) = (work + own.0, len + own.1);
            if at > first && (work > BATCH_EDITS_MAX || len > BATCH_LEN_MAX) {
                batches.push(&self.edits[first..at]);
                (first, (work, len)) = (at, own);
            }
            at += edits.len();
        }
        batches.extend(Some(&self.edits[first..]).filter(|rest| !rest.is_empty()));
        batches
    }
}

/// Returns whether a change of this item takes a search through all jobs.
pub fn searches_jobs(item: &Item) -> bool {
    matches!(
        item.definition,
        Definition::Timezone(_)
            | Definition::Calendar(..)
            | Definition::Pause(Scope::Label(_) | Scope::Team(_), _)
    )
}

/// Returns each edit with the first scheduled time of its job, in the time zone and with the
/// calendars that apply after all edits.
///
/// # Errors
/// If a schedule or a time zone is not valid.
pub fn with_timings(
    state: &State,
    edits: &[Edit],
    stamp: Wall,
) -> Result<Vec<(Edit, Timing)>, String> {
    with_timings_after(state, std::iter::empty(), edits, stamp).map_err(|error| error.to_string())
}

/// Why an edit has no first scheduled time.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TimingError {
    /// The schedule of a job is not valid.
    #[error("can't parse the schedule of {0}: {1}")]
    Schedule(JobName, ScheduleError),
    /// The new default time zone is not known.
    #[error(transparent)]
    Zone(ScheduleError),
}

/// As [`with_timings`], for edits that follow the `staged` ones.
pub fn with_timings_after<'a>(
    state: &State,
    staged: impl Iterator<Item = &'a Edit> + Clone,
    edits: &'a [Edit],
    stamp: Wall,
) -> Result<Vec<(Edit, Timing)>, TimingError> {
    // Renames, the time zone and the calendars come before the first job that is changed. An undo
    // can begin with jobs that it saves as they are.
    let is_kept = |edit: &Edit| edit.progress.is_none() && edit.before == edit.after;
    let is_early =
        |edit: &&Edit| edit.after.job().is_none() || edit.renames().is_some() || is_kept(edit);
    let all = staged.take_while(is_early).chain(edits);
    let (calendars, old_names) = (state.calendars_after(all.clone()), old_names(all));
    let timed = edits.iter().map(|edit| {
        let mut timing = Timing { anchor: stamp, next: None };
        if let Some(spec) = edit.after.job() {
            let name = old_names.get(&spec.name).copied().unwrap_or(&spec.name);
            let stored = state.job(name);
            let kept =
                stored.filter(|job| state.keeps_anchor(job, spec, stamp)).map(|job| job.anchor);
            let restored = edit.progress.as_ref().and_then(|progress| progress.anchor);
            // The next backup has only the anchor to say when the schedule of a job was changed.
            let restored = restored.filter(|_| stored.is_none() || counts_from_anchor(spec));
            let known = kept.or(restored.filter(|anchor| *anchor < stamp));
            timing.anchor = known.unwrap_or_else(|| state.new_anchor(name, spec, stamp));
            timing.next = first_after(&calendars, spec, stamp, timing.anchor)
                .map_err(|error| TimingError::Schedule(spec.name.clone(), error))?;
        } else if let Definition::Timezone(zone) = &edit.after.definition {
            state.zones().get(zone).map_err(TimingError::Zone)?;
        }
        Ok((edit.clone(), timing))
    });
    timed.collect()
}

/// Returns whether the times of a job depend on when it got its schedule.
fn counts_from_anchor(spec: &JobSpec) -> bool {
    let schedule = Schedule::parse_form(&spec.schedule, &spec.name);
    schedule.is_ok_and(|it| it.has_interval() || it.grace().is_some())
}

/// Returns the names that jobs have before these edits, by the names to which they are renamed.
pub fn old_names<'a>(edits: impl Iterator<Item = &'a Edit>) -> BTreeMap<&'a JobName, &'a JobName> {
    let mut names = BTreeMap::new();
    for (from, to) in edits.filter_map(Edit::renames) {
        let oldest = names.remove(from).unwrap_or(from);
        names.insert(to, oldest);
    }
    names
}

/// Returns an edit for each wanted item that differs from the present one.
pub(super) fn differences(state: &State, wanted: Vec<Item>) -> Vec<Edit> {
    let mut items = BTreeMap::new();
    for item in wanted {
        // A pause ends with its job. As an edit of its own it is shown, and can be undone.
        if let Definition::Job(name, None) = &item.definition {
            let pause = Item::from(Definition::Pause(Scope::Job(name.clone()), None));
            items.entry(pause.key()).or_insert(pause);
        }
        items.insert(item.key(), item);
    }
    let edits = items.into_values().map(|it| Edit::new(state.item(&it.definition), it));
    edits.filter(|edit| edit.before != edit.after).collect()
}

/// Sorts edits so that each comes after those that it needs. Returns the jobs that cannot be saved
/// because of a circular dependency.
fn sort(state: &State, edits: &mut [Edit]) -> BTreeMap<Key, String> {
    let saved = depths(state, edits.iter().filter_map(|edit| edit.after.job()));
    let deleted = edits.iter().filter(|edit| !edit.after.definition.exists());
    let deleted = depths(state, deleted.filter_map(|edit| edit.before.job())).unwrap_or_default();
    let mut rejected = BTreeMap::new();
    let saved = saved.unwrap_or_else(|circle| {
        let reason = format!("circular dependency between the jobs {}", list(circle.iter()));
        let is_in_circle = |spec: &Arc<JobSpec>| circle.binary_search(&spec.name).is_ok();
        let (stuck, free): (Vec<&Edit>, Vec<&Edit>) =
            edits.iter().partition(|edit| edit.after.job().is_some_and(is_in_circle));
        rejected.extend(stuck.iter().map(|edit| (edit.after.key(), reason.clone())));
        depths(state, free.iter().filter_map(|edit| edit.after.job())).unwrap_or_default()
    });
    edits.sort_by_cached_key(|edit| rank(edit, &saved, &deleted));
    rejected
}

/// Returns the place of an edit among the others. `saved` and `deleted` have the depths of jobs.
///
/// Below level 9, jobs run between the parts of a large change, and the later parts can fail. So a
/// pause begins before its jobs are changed, and ends afterwards. The pause of one job is beside
/// that job.
fn rank(
    Edit { before, after, .. }: &Edit,
    saved: &BTreeMap<JobName, usize>,
    deleted: &BTreeMap<JobName, usize>,
) -> (u8, usize, Option<JobName>, i8) {
    let save = |name: &JobName, side| {
        (1, saved.get(name).copied().unwrap_or(usize::MAX), Some(name.clone()), side)
    };
    let delete = |name: &JobName, side| {
        (2, usize::MAX - deleted.get(name).unwrap_or(&0), Some(name.clone()), side)
    };
    let (first, last) = ((0, 0, None, 0), (3, 0, None, 0));
    let forbids_edits = |item: &Item| {
        let Definition::Pause(Scope::Cluster, Some(it)) = &item.definition else { return false };
        !it.allows_edits
    };
    match &after.definition {
        Definition::Job(name, Some(_)) => save(name, 0),
        Definition::Job(name, None) => delete(name, 0),
        Definition::Pause(Scope::Job(name), None) if deleted.contains_key(name) => delete(name, -1),
        Definition::Pause(Scope::Job(name), _) if saved.contains_key(name) => save(name, 1),
        Definition::Pause(..) if forbids_edits(after) => last,
        Definition::Pause(..) if forbids_edits(before) => first,
        Definition::Token(_, None) => (0, 0, None, -2),
        Definition::Team(..) => (0, 0, None, -1),
        Definition::Token(_, Some(_)) => (4, 0, None, 0),
        Definition::Calendar(_, None)
        | Definition::Pause(Scope::Job(_), _)
        | Definition::Pause(_, None) => last,
        Definition::Timezone(_)
        | Definition::Misfire(_)
        | Definition::Calendar(..)
        | Definition::Limit(..)
        | Definition::Notification(..)
        | Definition::Role(..)
        | Definition::Secret(..)
        | Definition::Expelled(..)
        | Definition::Pause(..) => first,
    }
}

/// Returns whether two edits are those of a job and of its pause, which are saved together.
fn are_inseparable(one: &Edit, two: &Edit) -> bool {
    matches!(
        (&one.after.definition, &two.after.definition),
        (Definition::Job(job, _), Definition::Pause(Scope::Job(paused), _))
        | (Definition::Pause(Scope::Job(paused), _), Definition::Job(job, _)) if job == paused
    )
}

/// Returns how many generations of parent jobs each of these jobs has, or the sorted names of the
/// jobs in and after a circular dependency.
fn depths<'a>(
    state: &'a State,
    specs: impl Iterator<Item = &'a Arc<JobSpec>>,
) -> Result<BTreeMap<JobName, usize>, Vec<JobName>> {
    let mut jobs: BTreeMap<JobName, &JobSpec> = specs.map(|it| (it.name.clone(), &**it)).collect();
    let mut open: Vec<&JobName> = jobs.values().flat_map(|it| &it.rules().parents).collect();
    while let Some(name) = open.pop() {
        if let Some(parent) = state.job(name).filter(|_| !jobs.contains_key(name)) {
            jobs.insert(name.clone(), &parent.spec);
            open.extend(&parent.spec.rules().parents);
        }
    }
    let levels = in_levels(jobs, |spec| spec)?.into_iter().enumerate();
    Ok(levels
        .flat_map(|(at, jobs)| jobs.into_iter().map(move |it| (it.name.clone(), at)))
        .collect())
}

/// Returns the reason why an item is rejected, with the names that a [`Reject`] lacks.
fn explain(state: &State, item: &Item, reject: Reject, reader: &Role) -> String {
    let is_seen = |name: &&JobName| state.job(name).is_some_and(|job| reader.covers(&job.spec));
    let jobs = match (&item.definition, reject) {
        (Definition::Job(_, Some(spec)), _) => {
            let mut calendars = spec.rules().calendars.iter();
            let missing = calendars.find(|name| state.calendar(name).is_none());
            return match (missing, state.check_parents(spec)) {
                (Some(name), _) => format!("there is no calendar {name:?}"),
                (None, Err(error)) => error.to_string(),
                (None, Ok(())) => reject.to_string(),
            };
        }
        (Definition::Team(name, Some(team)), Reject::BadTeam) => {
            return state.teams().conflict(name, team).unwrap_or_else(|| reject.to_string());
        }
        (Definition::Team(..), Reject::RoleInUse) => {
            return "it cannot be deleted, because tokens have a role in it".to_owned();
        }
        (Definition::Job(name, None), Reject::HasChildren) => {
            list(state.children_of(name).filter(is_seen))
        }
        (Definition::Calendar(name, None), Reject::CalendarInUse) => {
            let users = state.jobs().filter(|job| job.spec.rules().calendars.contains(name));
            list(users.map(|job| &job.spec.name).filter(is_seen))
        }
        (_, _) => return reject.to_string(),
    };
    format!("it cannot be deleted, because {reject}: {jobs}").trim_end_matches(": ").to_owned()
}

/// Returns the reason if the cluster's level is too low.
fn lacks_level(state: &State, needed: Level) -> Option<String> {
    let level = state.level();
    (needed > level).then(|| {
        format!("the cluster has level {level}, but this needs level {needed}: finish the upgrade")
    })
}

fn list<'a>(mut names: impl Iterator<Item = &'a JobName>) -> String {
    let first: Vec<&str> = names.by_ref().take(NAMES_MAX).map(JobName::as_str).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
