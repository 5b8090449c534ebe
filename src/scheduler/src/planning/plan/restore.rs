//! The plan that brings back the jobs and settings of a backup: [`Backup::plan`].
//!
//! What the cluster has and the backup lacks stays. A job or setting that cannot be saved is left
//! out with a reason, and so is all that needs it. A restore never makes an old credential valid
//! again: a secret that was set since stays, and a token that was revoked since stays revoked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::edits::{Plan, differences};
use crate::dispatch::timing::{Schedules, local_text};
use crate::id::JobName;
use crate::model::access::Role;
use crate::model::definitions::{
    Definition, DefinitionKind, Edit, Item, Key, PauseOptions, Progress,
};
use crate::model::job::{Job, JobSpec};
use crate::model::notifications::Notify;
use crate::model::pause_scope::Scope;
use crate::model::predecessors::Extent;
use crate::model::run_status::{Counts, JobStatus};
use crate::model::teams::Teams;
use crate::planning::explain::next_after;
use crate::schedule::Schedule;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};

/// The reason why a restore leaves out a secret that the cluster has in a newer version.
const KEEPS_NEWER_VALUE: &str = "it was set again after the backup, and keeps its newer value";

/// Returns whether a secret was left out of a restore because the cluster has a newer value. The
/// command line reads the report of any version, so the text is part of the API.
#[doc(hidden)]
pub fn keeps_newer_value(reason: &str) -> bool {
    reason.contains(KEEPS_NEWER_VALUE)
}

/// The jobs and settings of a backup, or of a list of jobs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Backup {
    /// The id of the cluster in which the backup was made.
    pub cluster: String,
    /// The settings.
    pub settings: Vec<Definition>,
    /// The jobs.
    pub jobs: BTreeMap<JobName, SavedJob>,
    /// The teams of the backup, also those that are not among the `settings` to restore.
    pub teams: Teams,
    /// The settings that were taken out of `settings`, because only some jobs are restored.
    pub(crate) omitted: Vec<Definition>,
}

/// A job in a backup.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SavedJob {
    /// The definition.
    pub spec: Arc<JobSpec>,
    /// The counters.
    pub counts: Counts,
    /// The time from which `@every` counted.
    pub anchor: Option<Wall>,
    /// The time up to which its scheduled times were decided.
    pub cursor: Option<Wall>,
    /// The period of the times that were due and had not ended. It begins with one of them.
    open_times: Option<(Wall, Wall)>,
}

impl SavedJob {
    /// Returns a job that has never run.
    pub fn new(spec: Arc<JobSpec>) -> Self {
        Self { spec, counts: Counts::default(), anchor: None, cursor: None, open_times: None }
    }

    /// Returns a job of the cluster with the scheduled times that it had in the backup.
    fn continued(&self, job: &Job) -> Job {
        Job { anchor: self.anchor.map_or(job.anchor, |it| it.min(job.anchor)), ..job.clone() }
    }

    /// Sets how far the job had come: all its times up to `ended` had ended, and those up to
    /// `cursor` were decided. `due` is its next time, if that had passed. `other` are the open
    /// times of a child, or those that the job still had from an earlier restore.
    #[doc(hidden)]
    pub fn set_position(
        &mut self,
        ended: Wall,
        cursor: Wall,
        due: Option<Wall>,
        other: Option<(Wall, Wall)>,
    ) {
        let due = due.filter(|due| *due > cursor);
        let first = (ended < cursor).then_some(ended + TICK).or(due);
        self.cursor = Some(ended);
        let own = first.map(|first| (first, due.unwrap_or(cursor)));
        let all = own.into_iter().chain(other);
        self.open_times = all.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    }
}

/// A restore that is not saved yet.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restore {
    /// The edits, none of which is rejected.
    pub plan: Plan,
    /// The jobs and settings that are not restored, with the reasons.
    pub left_out: BTreeMap<Key, String>,
    /// The number of settings that the cluster has afterwards as the backup has them.
    pub settings: usize,
}

impl Backup {
    /// Keeps only these jobs, with their own pauses and those of their calendars that `state`
    /// lacks.
    ///
    /// # Errors
    /// If the backup lacks one of the jobs.
    pub fn select(&mut self, state: &State, jobs: &[JobName]) -> Result<(), String> {
        if let Some(missing) = jobs.iter().find(|job| !self.jobs.contains_key(*job)) {
            return Err(format!("the file has no job {missing}"));
        }
        self.jobs.retain(|job, _| jobs.contains(job));
        let is_used =
            |name: &String| self.jobs.values().any(|it| it.spec.rules().calendars.contains(name));
        let is_needed = |setting: &Definition| {
            matches!(setting, Definition::Pause(Scope::Job(job), _) if jobs.contains(job))
                || matches!(setting, Definition::Calendar(name, _)
                    if state.calendar(name).is_none() && is_used(name))
        };
        let (kept, omitted): (Vec<_>, Vec<_>) = self.settings.iter().cloned().partition(is_needed);
        self.settings = kept;
        self.omitted.extend(omitted);
        Ok(())
    }

    /// Keeps only the settings of the teams of `role`. The backup of a team has those of the
    /// cluster only for rehearsals.
    #[doc(hidden)]
    pub fn select_settings_of(&mut self, role: &Role) {
        let is_own = |setting: &Definition| role.rank_for_key(&setting.key()).is_some();
        let (kept, omitted): (Vec<_>, Vec<_>) = self.settings.iter().cloned().partition(is_own);
        self.settings = kept;
        self.omitted.extend(omitted);
    }

    /// Returns warnings for the jobs that `plan` changes, about the settings that affect them,
    /// that are not restored, and that differ between the backup and the cluster.
    #[doc(hidden)]
    pub fn warnings(&self, plan: &Plan, role: &Role) -> BTreeMap<JobName, Vec<String>> {
        if self.omitted.is_empty() {
            return BTreeMap::new();
        }
        let state = &plan.after;
        let differs = |setting: &&Definition| {
            state.shows_setting(role, &setting.key())
                && ended_pause(setting, plan.now).is_none()
                && state.item(setting).definition != **setting
        };
        let absent = self.absent_settings(plan);
        let settings = Vec::from_iter(self.omitted.iter().chain(&absent).filter(differs));
        // The secrets of a backup that this cluster cannot decrypt are not among the settings.
        let is_missing = |name: &&str| {
            let key = Key { kind: DefinitionKind::Secret, name: (*name).to_owned() };
            state.shows_setting(role, &key) && state.secret(name).is_none()
        };
        let changed = plan.edits.iter().filter(|edit| edit.before != edit.after);
        let warnings = changed.filter_map(|edit| edit.after.job()).map(|spec| {
            let hook = spec.rules().hook.iter().map(|hook| hook.secret.as_str());
            let secrets = BTreeSet::from_iter(spec.secret_names().chain(hook).filter(is_missing));
            let secrets = secrets.iter().map(|name| format!("its secret {name} is not set here"));
            let others = settings.iter().filter_map(|it| self.difference(state, spec, it));
            (spec.name.clone(), Vec::from_iter(others.chain(secrets)))
        });
        warnings.collect()
    }

    /// Returns the limits and pauses that only the cluster has, each without a value.
    fn absent_settings(&self, plan: &Plan) -> Vec<Definition> {
        let saved = self.settings.iter().chain(&self.omitted);
        let saved = saved.filter(|it| ended_pause(it, plan.now).is_none());
        let saved = BTreeSet::from_iter(saved.map(Definition::key));
        let (limits, pauses) = (plan.after.limits().iter(), plan.after.pauses().open());
        let limits = limits.map(|(label, ..)| Definition::Limit(label.to_owned(), None));
        let pauses = pauses.map(|it| Definition::Pause(it.scope.clone(), None));
        limits.chain(pauses).filter(|it| !saved.contains(&it.key())).collect()
    }

    /// Describes what changes for a job because `state` does not have the setting `saved`.
    fn difference(&self, state: &State, spec: &JobSpec, saved: &Definition) -> Option<String> {
        let team = self.teams.owner_of(spec.name.as_str());
        match saved {
            Definition::Timezone(zone) => {
                let (then, now) = (state.zones().get_or_utc(zone), state.default_zone());
                let (then, now) = (then.name(), now.name());
                (then != now && follows_default_zone(state, spec, [then, now])).then(|| {
                    format!(
                        "it follows the default time zone, which is {now} here and {then} in the \
                         backup: to keep its hours, give it the timezone {then}"
                    )
                })
            }
            Definition::Misfire(default) => (spec.rules().misfire.or(*default)
                != state.misfire_of(spec))
            .then(|| "the default for its late runs differs from that in the backup".to_owned()),
            Definition::Calendar(name, _) => spec
                .rules()
                .calendars
                .contains(name)
                .then(|| format!("its calendar {name} has other days here than in the backup")),
            Definition::Limit(label, max) => has_label(spec, label).then(|| match max {
                Some(max) => format!("its limit {label} is {max} in the backup, but not here"),
                None => format!("it has the limit {label} here, but not in the backup"),
            }),
            Definition::Pause(scope, None) => {
                let applies = scope.covers_in(state.teams(), spec)
                    || matches!(scope, Scope::Label(label) if has_label(spec, label));
                applies.then(|| format!("it has the {} here, but not in the backup", saved.key()))
            }
            Definition::Pause(scope, Some(_)) => {
                let runs = |it: &JobSpec| {
                    scope.covers_in(&self.teams, it) && state.pauses().of(it).is_none()
                };
                let applies = state.pauses().of(spec).is_none()
                    && (runs(spec) || spec.tasks().any(|(_, it)| runs(&it)));
                applies
                    .then(|| format!("it is not paused here: the {} is not restored", saved.key()))
            }
            Definition::Notification(name, Some(rule)) => {
                let is_foreign = self.teams.owner_of(name).is_some_and(|it| Some(it) != team);
                let what = match state.outlet(name).filter(|it| it.rule.covers(spec)) {
                    None => "is not restored",
                    Some(here) => rule_difference(rule, &here.rule)?,
                };
                (rule.covers(spec) && !is_foreign)
                    .then(|| format!("its notification rule {name} {what}"))
            }
            Definition::Team(name, Some(then)) => {
                let now = state.teams().get(name)?;
                let is_same = now.nodes == then.nodes && now.account == then.account;
                (team == Some(name.as_str()) && !is_same).then(|| {
                    format!("its team {name} has other nodes or another account than in the backup")
                })
            }
            Definition::Notification(..)
            | Definition::Team(..)
            | Definition::Role(..)
            | Definition::Job(..)
            | Definition::Secret(..)
            | Definition::Token(..)
            | Definition::Expelled(..) => None,
        }
    }

    /// Plans the restore for a client with `role`. With `catches_up`, each new or unused job that
    /// was due since the backup runs once.
    ///
    /// # Errors
    /// If a schedule or the time zone is not valid.
    pub fn plan(
        &self,
        state: &State,
        now: Wall,
        role: &Role,
        catches_up: bool,
    ) -> Result<Restore, String> {
        let (mut left_out, mut wanted) = (BTreeMap::new(), Vec::new());
        for setting in self.settings.iter().filter(|it| ended_pause(it, now).is_none()) {
            let present = state.item(setting);
            match self.keeps(state, &present.definition, setting) {
                Err(reason) => drop(left_out.insert(setting.key(), reason.to_owned())),
                Ok(true) => wanted.push(present),
                Ok(false) => wanted.push(Item::from(setting.clone()).owned_by(present.owner())),
            }
        }
        let mut settings = wanted.len();
        let mut edits = differences(state, wanted);
        edits.extend(self.jobs.values().filter_map(|saved| {
            let job = state.job(&saved.spec.name).filter(|_| saved.cursor.is_some());
            edit_of(state, saved, job.is_some_and(|it| self.adds_gap(state, it)))
        }));
        loop {
            let mut plan = Plan::empty(state, now);
            plan.make(edits, role)?;
            // A job outside of the role gets no other reason, which could show something of it.
            let rejected = self.without_team(&plan).chain(plan.rejected.iter().cloned());
            let rejected = rejected.chain(busy_teams(&plan)).chain(plan.forbidden(role));
            let refused: BTreeMap<Key, String> = rejected.collect();
            if refused.is_empty() {
                if catches_up {
                    self.catch_up(&mut plan);
                }
                return Ok(Restore { plan, left_out, settings });
            }
            settings -= refused.keys().filter(|key| key.kind != DefinitionKind::Job).count();
            edits = plan.edits;
            edits.retain(|edit| !refused.contains_key(&edit.after.key()));
            left_out.extend(refused);
        }
    }

    /// Lets the jobs of `plan` continue where the backup ends, if it is of another cluster.
    /// That one may have run their times since.
    #[doc(hidden)]
    pub fn continue_in(&self, plan: &mut Plan) {
        let is_same = plan.after.cluster().is_some_and(|id| id.to_string() == self.cluster);
        if is_same || plan.after.level() < Level::INCIDENTS {
            return;
        }
        let takes_all = plan.after.level() >= Level::RECORDED_WORK;
        let before = &plan.before;
        let needs_gap = |edit: &&mut Edit| {
            let job = edit.before.job().and_then(|spec| before.job(&spec.name));
            job.is_none_or(|it| self.adds_gap(before, it))
        };
        for edit in plan.edits.iter_mut().filter(needs_gap) {
            let job = edit.after.job();
            let Some(saved) = job.and_then(|spec| self.jobs.get(&spec.name)) else { continue };
            let open_times = saved.open_times.filter(|_| takes_all);
            let has_times = !saved.spec.is_child() && !saved.spec.disabled;
            if saved.cursor.is_some() && (has_times || takes_all) {
                let progress = edit.progress.get_or_insert_default();
                (progress.cursor, progress.open_times) = (saved.cursor, open_times);
            }
        }
    }

    /// Returns a warning for each job that was due since the backup, and that cannot continue from
    /// there or catch up, because it is in use in this cluster.
    #[doc(hidden)]
    pub fn times_not_restored(&self, plan: &Plan, catches_up: bool) -> BTreeMap<JobName, String> {
        let Plan { before, after, edits, now, .. } = plan;
        if !self.is_foreign_to(before) {
            return BTreeMap::new();
        }
        let caught_up =
            edits.iter().filter(|it| it.progress.as_ref().is_some_and(|it| it.catches_up));
        let caught_up = BTreeSet::from_iter(caught_up.filter_map(|it| Some(&it.after.job()?.name)));
        let warning = |(name, saved): (&JobName, &SavedJob)| {
            let (old, job) = (before.job(name)?, after.job(name)?);
            let due = next_after(after, &saved.continued(job), saved.cursor?);
            let due =
                due.filter(|due| due <= now && !job.spec.disabled && !caught_up.contains(name));
            let due = local_text(after, &job.spec, due?);
            let text = if before.level() < Level::RECORDED_WORK {
                format!(
                    "it exists already, so its times from {due} on are not caught up, and can run \
                     again without --lost: check first whether the old cluster has run them"
                )
            } else if catches_up && after.pauses().of(&job.spec).is_none() {
                format!(
                    "it is in use here, so --catch-up does not run it: check its times from {due} \
                     on, and run the missing ones with job run --for TIME --lost"
                )
            } else if !before.is_unused(old) && self.adds_gap(before, old) {
                format!(
                    "it is in use here, so reports may not list its times from {due} on: the old \
                     cluster may have run them, and those without a record need --lost"
                )
            } else {
                return None;
            };
            Some((name.clone(), text))
        };
        self.jobs.iter().filter_map(warning).collect()
    }

    /// Returns whether the backup is known to be of another cluster than `state`.
    fn is_foreign_to(&self, state: &State) -> bool {
        !self.cluster.is_empty() && state.cluster().is_none_or(|id| id.to_string() != self.cluster)
    }

    /// Returns whether a job that exists needs a gap for the work of the backup's cluster. It has
    /// one if it was there when this cluster replaced that one.
    fn adds_gap(&self, state: &State, job: &Job) -> bool {
        let mut replaced = state.access().predecessors.clusters();
        state.level() >= Level::RECORDED_WORK
            && self.is_foreign_to(state)
            && (state.in_doubt_until(job).is_none()
                || replaced.all(|id| id.to_string() != self.cluster))
    }

    /// Lets the jobs of `plan` wait for the leases that the backup's cluster may have granted. If
    /// this cluster has replaced that one earlier, the wait has begun then.
    #[doc(hidden)]
    pub fn await_leases(&self, plan: &mut Plan, extent: Extent) {
        let state = &plan.after;
        let own = || state.access().predecessors.clusters().chain(state.cluster());
        let is_other = !self.cluster.is_empty() && own().all(|id| id.to_string() != self.cluster);
        if is_other && state.level() >= Level::OLD_CLUSTER {
            for edit in plan.edits.iter_mut().filter(|edit| edit.after.job().is_some()) {
                edit.progress.get_or_insert_default().awaits_leases = Some(extent);
            }
        }
    }

    /// Adds a pause of the whole cluster, which allows changes and has no end.
    #[doc(hidden)]
    pub fn pause(&mut self) {
        let reason = "it was restored".to_owned();
        let options = PauseOptions { reason, allows_edits: true, until: None };
        self.settings.retain(|it| !matches!(it, Definition::Pause(Scope::Cluster, _)));
        self.settings.push(Definition::Pause(Scope::Cluster, Some(options)));
    }

    /// Returns the jobs and settings of teams that a plan would save without a team, each with the
    /// reason. What a team has written must not get the rights of the cluster.
    fn without_team<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = (Key, String)> + 'a {
        let keys = plan.edits.iter().filter(|_| !self.teams.is_empty()).map(|it| it.after.key());
        keys.filter(|key| key.kind.belongs_to_teams()).filter_map(move |key| {
            let team = self.teams.owner_of(&key.name)?;
            let text = format!("it belongs to the team {team}, which lacks its prefix here");
            plan.after.teams().owner_of(&key.name).is_none().then_some((key, text))
        })
    }

    /// Returns whether the `present` setting already is all that the `saved` one asks for, or why
    /// the saved one must not replace it.
    fn keeps(
        &self,
        state: &State,
        present: &Definition,
        saved: &Definition,
    ) -> Result<bool, &'static str> {
        let is_same_cluster = state.cluster().is_some_and(|id| id.to_string() == self.cluster);
        match (present, saved) {
            (Definition::Secret(_, Some(present)), Definition::Secret(_, Some(saved))) => {
                match present.set > saved.set {
                    true => Err(KEEPS_NEWER_VALUE),
                    // A change of the key leaves the time as it is.
                    false => Ok(present.set == saved.set),
                }
            }
            (Definition::Token(_, Some(present)), Definition::Token(_, Some(saved))) => {
                match present.hash == saved.hash {
                    true => Ok(true),
                    false => Err("this cluster has another token with this name, which was kept"),
                }
            }
            (Definition::Token(_, None), _) if is_same_cluster => {
                Err("it was revoked after the backup, and stays revoked")
            }
            (Definition::Expelled(_, present), Definition::Expelled(_, saved)) => {
                Ok(present >= saved)
            }
            (Definition::Team(name, Some(_)), Definition::Team(_, Some(saved)))
                if !state.lost_by_team(name, Some(saved)).is_empty() =>
            {
                Err("it has got another prefix since, and would lose jobs or settings")
            }
            _ => Ok(false),
        }
    }

    /// Marks the new and the unused jobs that were due since the backup, outside of a pause.
    fn catch_up(&self, plan: &mut Plan) {
        let Plan { before, after, edits, now, .. } = plan;
        let ended: Vec<_> = self.settings.iter().filter_map(|it| ended_pause(it, *now)).collect();
        let was_due = |job: &Job| {
            let paused =
                ended.iter().filter(|(scope, _)| scope.covers_in(after.teams(), &job.spec));
            let cursor = self.jobs.get(&job.spec.name)?.cursor?;
            let from = paused.map(|(_, until)| *until).fold(cursor, Wall::max);
            next_after(after, job, from).filter(|due| due <= now)
        };
        for edit in edits {
            let Some(job) = edit.after.job().and_then(|spec| after.job(&spec.name)) else {
                continue;
            };
            let Some(saved) = self.jobs.get(&job.spec.name) else { continue };
            let old = before.job(&job.spec.name);
            if old.is_some_and(|it| !self.adds_gap(before, it) || !before.is_unused(it)) {
                continue;
            }
            let job = &if old.is_some() { saved.continued(job) } else { Job::clone(job) };
            let may_run = !job.spec.disabled && after.pauses().of(&job.spec).is_none();
            let Some(first) = was_due(job).filter(|_| may_run) else { continue };
            // The run counts for a scheduled time, so that no rerun offers that one again.
            let last = Schedules::default().before(after, job, *now + TICK);
            let time = last
                .filter(|_| !job.spec.rules().depends_on_past)
                .map_or(first, |it| it.max(first));
            // The leader may start that time by itself before the restore is saved.
            if old.is_some_and(|it| it.cursor < time) {
                continue;
            }
            let progress = edit.progress.get_or_insert_default();
            progress.catches_up = true;
            progress.catches_up_for = (after.level() >= Level::RECORDED_WORK).then_some(time);
        }
    }
}

/// Returns whether it matters for the times or days of a job which of two zones is the default.
fn follows_default_zone(state: &State, spec: &JobSpec, zones: [&str; 2]) -> bool {
    let [then, now] = zones.map(|zone| {
        Schedule::parse_in(&spec.schedule, &spec.timezone, (state.zones(), zone), &spec.name).ok()
    });
    let has_own_zone = then == now && now.is_some_and(|it| it.time_zone().is_some());
    State::uses_default_zone(spec) && !has_own_zone
}

/// Returns whether a job or one of its steps has a label.
fn has_label(spec: &JobSpec, label: &str) -> bool {
    spec.has_label(label) || spec.tasks().any(|(_, it)| it.has_label(label))
}

/// Describes how the rule of the cluster differs from the saved one, for a job that both cover.
fn rule_difference(saved: &Notify, here: &Notify) -> Option<&'static str> {
    let is_shared = |it| saved.on.contains(it) && here.on.contains(it);
    if saved.channel != here.channel || saved.settings != here.settings {
        Some("has another receiver or other channel settings here than in the backup")
    } else if !saved.on.iter().chain(&here.on).all(is_shared)
        || saved.after_failures != here.after_failures
    {
        Some("has other events here than in the backup")
    } else {
        None
    }
}

/// Returns the teams of a plan that cannot take over one of their jobs yet, each with the reason.
fn busy_teams(plan: &Plan) -> Vec<(Key, String)> {
    let jobs = plan.before.busy_takeovers(plan.after.teams());
    let refusal = |edit: &Edit| {
        let Definition::Team(_, Some(team)) = &edit.after.definition else { return None };
        let job = jobs.iter().find(|job| team.owns(job.as_str()))?;
        let text = format!(
            "it cannot take over the job {job} while a run with steps or with other settings is \
             open: wait for its end, or cancel it"
        );
        Some((edit.after.key(), text))
    };
    plan.edits.iter().filter_map(refusal).collect()
}

/// Returns the jobs and the end of a pause that is over.
pub fn ended_pause(setting: &Definition, now: Wall) -> Option<(&Scope, Wall)> {
    let Definition::Pause(scope, Some(options)) = setting else { return None };
    options.until.filter(|until| *until <= now).map(|until| (scope, until))
}

/// Returns the edit that restores a job, unless the cluster already has all of it.
fn edit_of(state: &State, saved: &SavedJob, needs_gap: bool) -> Option<Edit> {
    let SavedJob { spec, counts, anchor, .. } = saved;
    let after = Item::from(Arc::clone(spec));
    let is_behind = |job: &Arc<Job>| {
        job.success_count < counts.successes
            || job.error_count < counts.errors
            || job.last_success < counts.last_success
            || job.last_error < counts.last_error
            || (job.status == JobStatus::Untriggered && counts.status != job.status)
    };
    if !needs_gap && state.job(&spec.name).is_some_and(|job| job.spec == *spec && !is_behind(job)) {
        return None;
    }
    let mut progress = Progress::default();
    (progress.counts, progress.anchor) = (*counts, *anchor);
    let progress = Some(progress).filter(|it| *it != Progress::default()).map(Box::new);
    Some(Edit { progress, ..Edit::new(state.item(&after.definition), after) })
}
