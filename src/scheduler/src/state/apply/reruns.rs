//! Reruns in the replicated state: one backfill for each job, and what ties these parts together.
//!
//! The [plan](crate::planning::reruns) is read from the history, which `apply` cannot see. So the
//! state watches for all that outdates it: a plan is rejected if one of its jobs has got another
//! result for a past time since it was read, and a planned run is dropped if its time gets one.
//!
//! **Invariants**
//! - A child that was skipped starts only after the planned runs of its parents have succeeded.
//! - A part never pauses. Where a backfill would, it ends, and the next plan has the rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::codec::encode;
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::model::backfill::{AT_ONCE_MAX, Backfill};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::lineage::{Lineage, Origins, Purpose};
use crate::model::options::RunOn;
use crate::model::rerun::{PlannedRun, RerunPart};
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::command_result::{Applied, Reject, Rows};
use crate::state::level::Level;
use crate::state::run_command::{BackfillChange, Repeat, Rerun};
use crate::time::Wall;

/// Commands.
impl State {
    /// Begins the backfills of all jobs of a rerun, or none.
    pub(super) fn begin_rerun(
        &mut self,
        turn: &mut Turn,
        rerun: &Rerun,
    ) -> Result<Applied, Reject> {
        // The client's role was checked for `jobs`.
        let is_whole = rerun.parts.iter().map(|(plan, _)| &plan.job).eq(&rerun.jobs);
        let times = rerun.parts.iter().flat_map(|(plan, _)| plan.times.iter().copied());
        if !is_whole
            || rerun.jobs.iter().any(|job| self.flows.is_amended(job, rerun.read_at))
            || rerun.jobs.iter().any(|job| self.is_cleared_after(job, rerun.read_at))
            || self.has_changed_children(&rerun.jobs, times, rerun.read_at)
        {
            return Err(Reject::Changed);
        }
        let id = turn.next_id();
        let parts = rerun.parts.iter().map(|(plan, runs)| {
            let len = encode(runs).len();
            (plan, Some(RerunPart::new(id, rerun.at_once, len, Arc::clone(runs))))
        });
        self.begin_backfills(turn, parts.collect())
    }

    /// Cancels the parts that these jobs have in a rerun.
    pub(super) fn cancel_rerun(
        &mut self,
        turn: &mut Turn,
        id: ExecutionId,
        jobs: &[JobName],
    ) -> Result<Applied, Reject> {
        let mut result = Err(Reject::BackfillHasEnded);
        for job in jobs {
            if let Some(part) = self.part_of(job, id).map(|it| it.id) {
                result =
                    self.change_backfill(turn, (job, part), &BackfillChange::Cancel).or(result);
            }
        }
        result
    }

    fn part_of(&self, job: &JobName, rerun: ExecutionId) -> Option<&Arc<Backfill>> {
        self.backfill_of(job).filter(|it| it.rerun_id() == Some(rerun))
    }
}

/// Starts of runs.
impl State {
    /// Lets the parts of a rerun create their next runs, parents first.
    pub(super) fn advance_rerun(&mut self, turn: &mut Turn, id: ExecutionId) {
        let parts: Vec<_> = self.rerun_parts(id).into_iter().cloned().collect();
        let Some(at_once) = parts.iter().find_map(|it| Some(it.rerun.as_ref()?.at_once)) else {
            return;
        };
        let active: usize = parts.iter().map(|it| it.active.len()).sum();
        let mut room = (at_once.clamp(1, AT_ONCE_MAX) as usize).saturating_sub(active);
        for part in &parts {
            if room == 0 {
                break;
            }
            self.advance_backfill(turn, &part.plan.job, &mut room);
        }
        // Runs that wait for other jobs must not keep the last place from these.
        let awaited = if room == 0 { self.awaited_by_all(id) } else { BTreeSet::new() };
        let mut room = usize::from(!awaited.is_empty());
        for job in parts.iter().map(|it| &it.plan.job) {
            if room > 0
                && self.with_descendants([job].into_iter()).iter().any(|it| awaited.contains(it))
            {
                self.advance_backfill(turn, job, &mut room);
            }
        }
    }

    /// Returns the jobs that the active runs of a rerun wait for, if each of them waits for one.
    fn awaited_by_all(&self, rerun: ExecutionId) -> BTreeSet<JobName> {
        let steps = self.open_links().filter(|_| self.level >= Level::MISSING_WORK);
        let waits = steps.filter(|it| self.rerun_around(it) == Some(rerun)).filter_map(|step| {
            let link = self.step_of(step)?.link().filter(|it| !it.is_call)?;
            Some((self.enclosing(step).last()?.id, link.job))
        });
        let (runs, jobs): (BTreeSet<_>, BTreeSet<_>) = waits.unzip();
        let all_wait = self.rerun_parts(rerun).iter().all(|it| it.active.is_subset(&runs));
        if all_wait { jobs } else { BTreeSet::new() }
    }

    /// Returns the rerun that a step belongs to, also through calls.
    pub(super) fn rerun_around(&self, step: &Execution) -> Option<ExecutionId> {
        self.enclosing(step).last()?.course.request.as_ref()?.rerun
    }

    /// Returns whether the run of a part for `time` waits for a run of a parent in the same rerun.
    pub(super) fn awaits_parent(&self, part: &RerunPart, time: Wall) -> bool {
        let is_coming = |(parent, time): &(JobName, Wall)| {
            self.part_of(parent, part.id).is_some_and(|it| it.planned_run(*time).is_some())
        };
        part.runs.get(&time).is_some_and(|run| run.awaits().any(is_coming))
    }

    /// Creates a run of a rerun or a backfill. `None` if it is left out.
    pub(super) fn open_planned(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        backfill: &mut Backfill,
        planned: &PlannedRun,
    ) -> Option<Rows> {
        if planned.needs_parents
            && let Some(parent) = planned.awaited.first()
        {
            backfill.reason = format!("its parent {parent} has not succeeded in the rerun");
            return None;
        }
        let rows = match planned.round.clone() {
            Some((execution, round)) => {
                let mut repeat = Repeat {
                    record: execution,
                    round,
                    revision: job.revision,
                    read_at: turn.index,
                    mark: None,
                };
                if self.level >= Level::KEPT_RESULTS {
                    repeat.add_inputs(&planned.request.inputs);
                }
                let opened = self.open_round(turn, &repeat, None, backfill.rerun.is_none());
                opened.map_err(|it| backfill.reason = it.to_string()).ok()?
            }
            None => {
                let request = Some(Arc::new(planned.request.clone()));
                let cause = Cause { after: None, lineage: self.use_parents(job, planned), request };
                self.open_waiting(turn, job, Trigger::Manual, turn.stamp, cause)
            }
        };
        self.runs.edit(rows.first, |execution| {
            let request = Arc::make_mut(execution.course.request.get_or_insert_default());
            let spared =
                backfill.spared.iter().filter(|it| it.1.is_none() || it.1 == backfill.reached);
            request.spared.extend(spared.map(|it| it.0.clone()));
            (request.backfill, request.rerun) = (Some(backfill.id), backfill.rerun_id());
            if backfill.rerun.is_none() {
                request.is_without_children = planned.request.is_without_children;
            }
        });
        self.spare_started(turn, rows.first);
        Some(rows)
    }

    /// Returns the lineage of a child's run. The runs of its parents count for no further one.
    fn use_parents(&mut self, job: &Job, planned: &PlannedRun) -> Option<Arc<Lineage>> {
        let time = planned.request.time.filter(|_| job.spec.is_child())?;
        self.flows.edit_join(&job.spec.name, |join| join.use_up(&planned.parents));
        let mut lineage = Lineage::new(time, Origins::new());
        lineage.also_for.clone_from(&planned.also_for);
        Some(Arc::new(lineage))
    }
}

/// Ends of runs.
impl State {
    /// Notes that a planned run has succeeded with `execution`. Returns whether children follow it.
    pub(super) fn follow_planned(
        &mut self,
        turn: &mut Turn,
        rerun: ExecutionId,
        planned: &PlannedRun,
        execution: &Execution,
    ) -> bool {
        let results = turn.results.get(&execution.group).map(|it| &**it);
        let children: Vec<JobName> = self.children_of(&execution.job).cloned().collect();
        for child in &children {
            self.release(child, rerun, execution, results);
        }
        self.limit_followers(turn, execution, &planned.decided)
    }

    /// Lets only those children follow a run that need a success, and about which no plan has
    /// decided. Returns whether there are any.
    pub(super) fn limit_followers(
        &self,
        turn: &mut Turn,
        execution: &Execution,
        decided: &[JobName],
    ) -> bool {
        // If a lost cluster has done this work, it may have run the children too.
        let may_have_run = |it: &JobName| {
            execution.mark().is_some()
                && Some(execution.time()) <= self.job(it).and_then(|it| self.in_doubt_until(it))
        };
        let follows = |it: &&JobName| {
            !decided.contains(it) && self.run_on(it) == RunOn::Success && !may_have_run(it)
        };
        let followers: Vec<JobName> =
            self.children_of(&execution.job).filter(follows).cloned().collect();
        let has_followers = !followers.is_empty();
        turn.followers.insert(execution.group, followers);
        has_followers
    }

    /// Ends the wait of a child's planned run for `parent`, and gives it the results.
    fn release(
        &mut self,
        child: &JobName,
        rerun: ExecutionId,
        parent: &Execution,
        results: Option<&Values>,
    ) -> Option<()> {
        let mut backfill = Backfill::clone(self.part_of(child, rerun)?);
        let runs = Arc::make_mut(&mut backfill.rerun.as_mut()?.runs);
        let ended = (parent.job.clone(), parent.time());
        let run = runs.values_mut().find(|run| run.awaits().any(|it| *it == ended))?;
        let run = Arc::make_mut(run);
        run.awaited.retain(|job| *job != parent.job);
        if let (Some(results), [_]) = (results, &run.parents[..]) {
            run.request.inputs.clone_from(results);
        }
        self.flows.store_backfill(Arc::new(backfill));
        Some(())
    }

    /// Notes the runs for past times that this entry has ended so far.
    pub(super) fn note_amendments(&mut self, turn: &mut Turn) {
        let from = std::mem::replace(&mut turn.changes_noted, turn.changes.len());
        for at in from..turn.changes.len() {
            if let Change::Put(execution) = &turn.changes[at]
                && execution.course.step.is_none()
                && execution.outcome != Outcome::Skipped
                && (may_be_for_past_time(execution)
                    || self.has_planned_run(execution)
                    || self.follows_failed_run(execution))
            {
                let execution = Arc::clone(execution);
                self.note_amendment(turn, &execution);
            }
        }
    }

    /// Returns whether a job with several root jobs has run again for a time that had failed: each
    /// of these roots can decide about the same time.
    fn follows_failed_run(&self, execution: &Execution) -> bool {
        self.level >= Level::AMENDED_TIMES
            && self.firsts_of(&execution.job).len() > 1
            && self.job_of(execution).is_some_and(|job| {
                self.recalled(&job).runs_for(execution.time()).any(|it| it.id < execution.group)
            })
    }

    /// Returns whether a rerun has still to start a run for the job and the time of a record.
    fn has_planned_run(&self, execution: &Execution) -> bool {
        self.backfill_of(&execution.job).is_some_and(|it| {
            it.planned_run(execution.time()).is_some() && it.reached < Some(execution.time())
        })
    }

    /// Notes that a past time has got another result, which no plan so far knows.
    pub(super) fn note_amendment(&mut self, turn: &mut Turn, execution: &Execution) {
        // The execution of a deleted job can end after another job has taken its name.
        let is_own = |job: &Arc<Job>| {
            job.created == execution.job_created || self.level < Level::MISSING_WORK
        };
        if self.level < Level::RERUNS || !self.job(&execution.job).is_some_and(is_own) {
            return;
        }
        if self.level >= Level::AMENDED_TIMES {
            self.flows.amend_times(execution, turn.index);
        }
        self.flows.amend(&execution.job, turn.index);
        self.overtake_backfill(execution);
        if self.has_planned_run(execution)
            && let Some(backfill) = self.backfill_of(&execution.job)
        {
            let mut backfill = Backfill::clone(backfill);
            backfill.take_planned_run(execution.time());
            backfill.reason = "a scheduled time has got another result meanwhile".to_owned();
            self.flows.store_backfill(Arc::new(backfill));
            turn.backfills_to_advance.insert(execution.job.clone());
        }
    }
}

/// Besides reruns, these are a child that is run by hand, which takes the time of its parent's last
/// run, and the runs that follow it.
fn may_be_for_past_time(execution: &Execution) -> bool {
    execution.is_rerun() || (execution.purpose() == Purpose::Manual && !execution.is_for_now())
}
