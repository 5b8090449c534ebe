//! A cluster continues from older data: after `raft recover`, or after a restore.
//!
//! The lost cluster may have done anything that this data would let it do. So all of that is *in
//! doubt*: open executions with their retries and later steps, the remaining times of backfills,
//! and the scheduled times up to the end of the [`Gap`].
//!
//! **Invariants**
//! - Work in doubt never starts, and neither does a retry, a step or a child job that follows it.
//!   Only a client can run it again.
//! - The doubt belongs to the name of a job, so it outlasts a deletion and a rename.
//! - A result that a node still has is recorded.

use std::collections::btree_map::IntoKeys;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;

use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{JobName, LogIndex};
use crate::model::backfill::{Backfill, BackfillStatus};
use crate::model::execution::{Absence, Execution, Outcome, RunResult};
use crate::model::job::{Job, JobSpec};
use crate::model::predecessors::PREDECESSORS_MAX;
use crate::model::recent::FormerSchedule;
use crate::model::run_values::Values;
use crate::model::served_times::Served;
use crate::state::State;
use crate::state::flows::joins::{Ending, Join};
use crate::state::incidents::{Gap, JUMP_MIN, LostBackfill, MAY_HAVE_RUN};
use crate::state::level::Level;
use crate::time::{TICK, Wall};

/// The most recoveries and restores that are remembered while one of their jobs exists.
const GAPS_MAX: usize = 1_000;

/// Returns the result for a failure in doubt, if the lost cluster may have retried it. A cancel
/// changes nothing about that: the lost cluster may not have had it.
pub(super) fn with_lost_retry(execution: &Execution, result: &RunResult) -> Option<RunResult> {
    let is_retried = execution.course.had_retry_left && result.outcome == Outcome::Failed;
    is_retried.then(|| {
        let reason = format!(
            "it has failed ({}), and its retry may have run before the recovery",
            result.reason
        );
        RunResult { outcome: Outcome::Lost, reason, ..result.clone() }
    })
}

impl State {
    /// Begins the gap of a recovery. The server may be started much later.
    pub(super) fn begin_gap(&mut self, turn: &Turn) {
        if self.level >= Level::INCIDENTS {
            self.incidents.recovery = Some((turn.stamp, turn.index));
        }
    }

    /// Ends that gap with the first entry of a leader, which at least admits its own start.
    pub(super) fn end_gap(&mut self, turn: &mut Turn, stamp: Wall) {
        // The entries that the recovery itself has written have no time.
        let ended = self.incidents.recovery.take_if(|_| stamp != Wall::default());
        let Some((from, index)) = ended else { return };
        let (jobs, followers) = (LogIndex::default()..=index, Arc::new(self.coming_followers()));
        let (planned, names, backfills) = Default::default();
        let mut gap = Gap { from, until: turn.stamp, jobs, planned, followers, names, backfills };
        self.stop_backfills(turn, &mut gap);
        for job in gap.planned.keys().chain(gap.followers.keys()) {
            gap.unfinished(job).for_each(|it| self.incidents.add_unknown(it.into_inner()));
        }
        self.add_gap(turn, gap);
        self.await_all_leases(turn);
        self.doubt_lost();
        if self.level >= Level::RECORDED_WORK {
            for job in self.flows.joins().keys().cloned().collect::<Vec<_>>() {
                self.flows.edit_join(&job, Join::doubt_open);
            }
        }
        let open: Vec<_> = self.runs.open().keys().copied().collect();
        for doubted in Vec::from_iter(self.open().map(|it| self.doubted(it))) {
            self.runs.edit(doubted.id, |execution| *execution = doubted);
        }
        for id in open {
            if let Some(execution) = self.open_execution(id).cloned() {
                self.end_in_doubt(turn, execution);
            }
        }
        self.follow_all(turn);
    }

    /// Returns the times for which each job would follow a run that is open or can still report,
    /// or would be called. A join gets no record for these if it has one already, nor does a child
    /// in a rerun, or a called job.
    fn coming_followers(&self) -> BTreeMap<JobName, BTreeSet<Wall>> {
        let mut followers = BTreeMap::<_, BTreeSet<_>>::new();
        if self.level < Level::RECORDED_WORK {
            return followers;
        }
        // No result can change a workflow that is remembered only as a caller.
        let can_change =
            |it: &&Arc<Execution>| it.course.workflow.is_none() || it.finished_at.is_some();
        for execution in self.open().chain(self.runs.lost().values().filter(can_change)) {
            let request = execution.course.request.as_deref();
            if execution.course.step.is_some() {
                continue;
            }
            let mut add = |job| followers.entry(job).or_default().extend(execution.times());
            self.coming_calls(execution).for_each(&mut add);
            if request.is_some_and(|it| it.is_without_children) {
                continue;
            }
            let inherited = execution.course.lineage.iter().flat_map(|it| &it.spared);
            let spared = request.into_iter().flat_map(|it| &it.spared).chain(inherited);
            let spared = BTreeSet::from_iter(spared);
            let all = self.with_descendants([&execution.job].into_iter());
            for job in all.into_iter().filter(|it| *it != execution.job && !spared.contains(it)) {
                self.all_calls(&job).chain([job.clone()]).for_each(&mut add);
            }
        }
        followers
    }

    /// Returns the jobs that the unfinished steps of a run call, directly or not.
    fn coming_calls(&self, execution: &Execution) -> IntoKeys<JobName, JobName> {
        let Some(run) = &execution.course.workflow else { return self.all_calls(&execution.job) };
        let steps = run.iter().filter(|it| !it.1.status.has_ended()).map(|it| it.0);
        self.called_by(&execution.job, steps).into_keys()
    }

    /// Returns the jobs that a job calls, directly or not.
    fn all_calls(&self, job: &JobName) -> IntoKeys<JobName, JobName> {
        let steps = self.job(job).map(|it| it.spec.rules().steps.all()).unwrap_or_default();
        self.called_by(job, steps).into_keys()
    }

    /// Lets the jobs that this entry has restored continue where their backup ends. A job that has
    /// been in use here keeps its position, and only gets the gap.
    pub(super) fn continue_restored(&mut self, turn: &mut Turn) {
        let has_open_times = self.level >= Level::RECORDED_WORK;
        let (mut moved, mut planned, mut latest) = (Vec::new(), BTreeMap::new(), None);
        let (mut names, mut first) = (OrdMap::new(), None);
        for edit in &turn.edits {
            let (Some(spec), Some(progress)) = (edit.after.job(), &edit.progress) else { continue };
            let Some(cursor) = progress.cursor else { continue };
            if has_open_times {
                self.update_times(&spec.name);
            }
            let Some(mut job) = self.job(&spec.name).map(|it| Job::clone(it)) else { continue };
            let (is_new, anchor) = (job.created == turn.index, job.anchor);
            if !is_new && !has_open_times {
                continue;
            }
            let is_unused = is_new || self.is_unused(&job);
            if !is_new {
                names.insert(spec.name.clone(), turn.index);
                job.anchor =
                    progress.anchor.filter(|_| is_unused).map_or(anchor, |it| it.min(anchor));
            }
            let (open, mut earlier) = (progress.open_times, None);
            // A disabled job has no later times, but a run of it can have been active.
            let has_times = !job.spec.is_child() && (!job.spec.disabled || open.is_some());
            if cursor < job.cursor && has_times {
                // A job that was restored before can be behind its anchor without an open time.
                earlier = (cursor < job.anchor).then_some((cursor + TICK, job.anchor));
                first = Some(first.map_or(cursor, |it| cursor.min(it)));
                if is_unused {
                    (job.served, job.cursor) = (self.served_in_backup(&job, cursor), cursor);
                    job.ask_next();
                    moved.push(job);
                }
            } else if job.anchor < anchor && (job.spec.is_child() || job.spec.disabled) {
                // A report begins at the anchor.
                moved.push(job);
            }
            if has_open_times {
                latest = latest.max(Some(cursor.min(turn.stamp)));
                let period = open.into_iter().chain(earlier);
                let period = period.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
                planned.extend(period.map(|it| (spec.name.clone(), it)));
            }
        }
        // Jobs without times of their own need a gap too, since they come without their history.
        let Some(from) = first.or(latest) else { return };
        let jobs = turn.index..=turn.index;
        let (until, (followers, backfills)) = (turn.stamp, Default::default());
        self.add_gap(turn, Gap { from, until, jobs, planned, followers, names, backfills });
        for job in moved {
            self.store_job(turn, Arc::new(job));
        }
    }

    /// Returns the times that count as run for a new job whose backup ends at `end`.
    fn served_in_backup(&self, job: &Job, end: Wall) -> Served {
        if self.level < Level::KEPT_TIMES {
            return Served::nothing(end);
        }
        // It has the periods of a deleted job with its name. The gap decides those after `end`.
        let mut served = job.served.clone();
        served.remove(end, job.cursor);
        // A backup does not say which times have run, so those of its last day count as run.
        served.pass_over(job.cursor, job.cursor, end - JUMP_MIN);
        served
    }

    /// Lets the gaps of a job that loses its name cover the next job with that name.
    pub(super) fn keep_name_in_gaps(&mut self, turn: &Turn, job: &Job) {
        if self.level >= Level::RECORDED_WORK {
            for gap in self.incidents.gaps.iter_mut().filter(|it| it.covers(job)) {
                gap.add_name(&job.spec.name, turn.index, self.catalog.jobs());
            }
        }
    }

    /// Adds what the gaps have for a job to its new name. The old name keeps it too.
    pub(super) fn rename_in_gaps(&mut self, turn: &Turn, job: &Job, to: &JobName) {
        self.keep_name_in_gaps(turn, job);
        let from = &job.spec.name;
        for gap in self.incidents.gaps.iter_mut().filter(|it| it.names.contains_key(from)) {
            gap.add_name(to, turn.index, self.catalog.jobs());
            if let Some(period) = gap.planned.get(from).copied() {
                gap.add_planned(to.clone(), period);
            }
            if let Some(backfill) = gap.backfills.get(from).cloned() {
                gap.backfills.insert(to.clone(), backfill);
            }
            if let Some(times) = gap.followers.get(from).cloned() {
                Arc::make_mut(&mut gap.followers).entry(to.clone()).or_default().extend(times);
            }
        }
    }

    fn add_gap(&mut self, turn: &Turn, gap: Gap) {
        self.raise_tokens(turn);
        let mut most = PREDECESSORS_MAX;
        // Each restore of single jobs has a gap, which must not push out that of other jobs.
        if self.level >= Level::RECORDED_WORK {
            let created = BTreeSet::from_iter(self.jobs().map(|job| job.created));
            let (jobs, has_room) = (self.catalog.jobs(), self.incidents.gaps.len() < GAPS_MAX);
            self.incidents.gaps.retain(|it| {
                created.range(it.jobs.clone()).next().is_some()
                    || it.names.keys().any(|name| has_room || jobs.contains_key(name))
            });
            most = GAPS_MAX;
        }
        let gaps = &mut self.incidents.gaps;
        gaps.push(gap);
        gaps.drain(..gaps.len().saturating_sub(most));
    }

    /// Stops the backfills, and adds the times that each job had still to run to `gap`.
    fn stop_backfills(&mut self, turn: &mut Turn, gap: &mut Gap) {
        let unended = self.backfills().filter(|it| !it.status.has_ended());
        for mut backfill in unended.map(|it| Backfill::clone(it)).collect::<Vec<_>>() {
            // That consent was not for this loss. A paused backfill would use it when resumed.
            backfill.plan.options.includes_lost &= self.level < Level::RECORDED_WORK;
            if backfill.status == BackfillStatus::Running {
                if self.level >= Level::RECORDED_WORK {
                    self.add_planned(&backfill, gap);
                }
                backfill.stop("its next times may have run before the recovery".to_owned());
                turn.backfills_to_advance.insert(backfill.plan.job.clone());
            }
            self.flows.store_backfill(Arc::new(backfill));
        }
    }

    fn add_planned(&self, backfill: &Backfill, gap: &mut Gap) {
        let (times, job) = (backfill.remaining(), &backfill.plan.job);
        let Some((&first, &last)) = times.iter().min().zip(times.iter().max()) else { return };
        let has_children = backfill.plan.options.has_children || backfill.rerun.is_some();
        for name in self.with_descendants([job].into_iter()) {
            if has_children || name == *job {
                self.all_calls(&name).for_each(|it| gap.add_planned(it, (first, last)));
                gap.add_planned(name, (first, last));
            }
        }
        if let Some(own) = self.job(job).filter(|_| backfill.rerun.is_none()) {
            let mut schedule = FormerSchedule::default();
            (schedule.schedule, schedule.timezone) =
                (own.spec.schedule.to_string(), self.zone_name_of(own));
            (schedule.calendars, schedule.anchor) =
                (own.spec.rules().calendars.clone(), own.anchor);
            let times = backfill.plan.times.iter().copied().collect();
            gap.backfills.insert(job.clone(), Arc::new(LostBackfill { schedule, times }));
        }
        // A rerun of a time without a record has the default parameters.
        let defaults = self.job(job).map(|it| it.spec.rules().params.with_defaults(Values::new()));
        if backfill.rerun.is_none() && defaults.as_ref() == Some(&backfill.plan.options.params) {
            Arc::make_mut(&mut gap.followers).entry(job.clone()).or_default().extend(times);
        }
    }

    /// Gives a child job that gets other parents, or none, the lost backfill of its root job.
    pub(super) fn keep_lost_days(&mut self, old: &Job, new: &JobSpec) {
        let name = &old.spec.name;
        if self.gaps().is_empty() || old.spec.rules().parents == new.rules().parents {
            return;
        }
        for root in self.firsts_of(name).iter().filter(|it| *it != name) {
            for gap in self.incidents.gaps.iter_mut().filter(|it| it.planned.contains_key(name)) {
                let Some(lost) = gap.backfills.get(root).cloned() else { continue };
                let times = gap.followers.get(root).into_iter().flatten();
                let times = Vec::from_iter(times.filter(|it| lost.times.contains(it)).copied());
                Arc::make_mut(&mut gap.followers).entry(name.clone()).or_default().extend(times);
                gap.backfills.entry(name.clone()).or_insert(lost);
            }
        }
    }

    /// Marks an execution as in doubt. Whether it has a retry left is noted now, because its job
    /// can change and its run can end before its result arrives.
    fn doubted(&self, execution: &Execution) -> Execution {
        let mut doubted = execution.clone();
        doubted.course.is_in_doubt = true;
        doubted.course.had_retry_left |= self.level >= Level::RECORDED_WORK
            && self.job_of(execution).is_some_and(|job| execution.attempt <= job.spec.retries);
        doubted
    }

    /// Keeps lost executions from starting late, and their late results from starting others.
    fn doubt_lost(&mut self) {
        for execution in Vec::from_iter(self.runs.lost().values().map(|it| self.doubted(it))) {
            let mut execution = Arc::new(execution);
            let Execution { course: details, outcome, .. } = Arc::make_mut(&mut execution);
            if details.absence == Some(Absence::Silent) {
                details.absence = Some(Absence::Replaced);
            }
            if *outcome == Outcome::Claimed {
                (*outcome, details.has_lease_ended) = (Outcome::Lost, details.lease.is_some());
            }
            self.store_lost(Arc::clone(&execution));
            self.release_limits(&execution);
        }
    }

    /// Ends an execution, unless it is known to have started.
    fn end_in_doubt(&mut self, turn: &mut Turn, execution: Arc<Execution>) {
        let has_called = execution.link().is_some_and(|it| it.called.is_some());
        if execution.outcome == Outcome::Running || has_called {
            return;
        }
        if execution.node.is_some() || execution.is_retry() {
            self.remove_open(turn, execution.id);
            self.close(turn, execution, &RunResult::new(Outcome::Lost, MAY_HAVE_RUN.to_owned()));
        } else if execution.course.step.is_some() {
            self.end_waiting_step(turn, &execution, Outcome::Lost, MAY_HAVE_RUN);
        } else {
            self.end_waiting(turn, &execution, Outcome::Skipped, MAY_HAVE_RUN);
            self.follow_unstarted(turn, &execution, Ending::Missed);
        }
    }

    /// Notes the work in doubt that this entry has ended without a success.
    pub(super) fn note_unknown_times(&mut self, turn: &Turn) {
        for change in turn.changes.iter().filter(|_| !turn.in_doubt.is_empty()) {
            if let Change::Put(execution) = change
                && execution.course.is_in_doubt
                && execution.outcome != Outcome::Succeeded
            {
                let own =
                    (execution.time(), execution.span.map_or(execution.time(), |span| span.last));
                self.incidents.add_unknown(own);
            }
        }
    }
}
