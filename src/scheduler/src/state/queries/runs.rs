//! Queries about open executions, the runs of workflows, and backfills.

use std::sync::Arc;

use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::backfill::{Backfill, BackfillStatus};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::{Concurrency, Job};
use crate::model::workflow_run::WorkflowRun;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;
use crate::verdict::Account;
use crate::verdict::recalled::Recalled;

impl State {
    /// Returns the executions that wait for a node, oldest first.
    pub fn waiting(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.waiting().iter().filter_map(|id| self.open_execution(*id))
    }

    /// Returns the open executions that should start or end by a certain time.
    pub fn expecting(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.expecting().iter().filter_map(|id| self.open_execution(*id))
    }

    /// Returns the oldest run of a job, if all its open executions wait in the job's queue.
    pub(crate) fn oldest_run_if_all_wait(&self, job: &JobName) -> Option<ExecutionId> {
        let (count, oldest) = self.capacity.queues().of(job)?;
        (count == self.runs.open_by_job().len_of(job)).then_some(oldest)
    }

    /// Returns the progress of the run with this id, if it is an open run of a workflow.
    pub fn workflow_run(&self, run: ExecutionId) -> Option<&Arc<WorkflowRun>> {
        self.open_execution(run)?.course.workflow.as_ref()
    }

    /// Returns the job of an execution; `None` if it was deleted. For a step that is a job with the
    /// step's settings, as its run knows them.
    pub fn job_of(&self, execution: &Execution) -> Option<Arc<Job>> {
        let job = self.job(&execution.job).filter(|job| job.created == execution.job_created)?;
        let Some(step) = &execution.course.step else { return Some(Arc::clone(job)) };
        let run = self.workflow_run(step.run).filter(|run| run.round == step.round)?;
        Some(Arc::new(job.of_step(run.step(step.position)?.0, &run.inherited)))
    }

    /// Returns the runs of a workflow that have begun and not ended.
    pub fn active_runs<'a>(&'a self, job: &Job) -> impl Iterator<Item = &'a Arc<Execution>> {
        self.open_of(job)
            .filter(|it| it.course.workflow.is_some() && it.outcome == Outcome::Running)
    }

    /// Returns the attempt before `execution`, if it was given up as lost and has no real result
    /// yet.
    pub fn lost_before(&self, execution: &Execution) -> Option<&Arc<Execution>> {
        let before = execution.course.after.filter(|_| execution.trigger == Trigger::Retry)?;
        self.runs.lost().get(&before)
    }

    /// Returns the lost attempt before `execution`, if its node has reported since that it still
    /// runs.
    pub fn found_before(&self, execution: &Execution) -> Option<&Arc<Execution>> {
        self.lost_before(execution).filter(|before| before.outcome == Outcome::Running)
    }

    /// Returns whether a late run of this job is in progress on a node that is there.
    pub fn runs_late(&self, job: &Job) -> bool {
        job.late.run.is_some_and(|run| {
            let own = || self.open_of(job).filter(|it| it.run() == run);
            self.runs.groups().contains_key(&run)
                && (self.runs.delayed().is_empty() || !Self::only_await_nodes(own()))
        })
    }

    /// Returns whether another run may do or have done the work of a lost execution, or a person
    /// has marked it as done.
    #[doc(hidden)]
    pub fn is_time_taken_over(&self, lost: &Execution) -> bool {
        let mut open = self.job(&lost.job).into_iter().flat_map(|job| self.open_of(job));
        open.any(|it| it.run() != lost.run() && it.time() == lost.time())
            || self.alerts.accounts().get(&lost.job).is_some_and(|it| it.may_have_later_run(lost))
    }

    /// Returns the account that the state keeps of a time that has failed lately.
    pub(crate) fn recent_account(&self, job: &JobName, time: Wall) -> Option<&Account> {
        self.alerts.accounts().get(job)?.at(time)
    }

    /// Returns what the state knows of a job's times, whichever records the history has deleted.
    pub(crate) fn recalled(&self, job: &Job) -> Recalled {
        Recalled::new(job, self.alerts.accounts().get(&job.spec.name).cloned())
    }

    /// Returns the outcome of a run whose `records` have succeeded, if it is known to have failed
    /// on a node whose records the history has deleted.
    #[doc(hidden)]
    pub fn deleted_failure(&self, records: &[&Execution]) -> Option<Outcome> {
        let first = records.first().filter(|it| it.course.workflow.is_none())?;
        let job = self.job(&first.job)?;
        if let Some(run) = self.recalled(job).run_of(first) {
            let is_deleted = |id| records.iter().all(|it| it.id != id);
            return run.decisive().filter(|it| is_deleted(it.execution)).map(|it| it.outcome());
        }
        let last = job.last_group.filter(|it| it.id == first.group && it.failed > 0)?;
        (records.len() < (last.succeeded + last.failed) as usize).then_some(Outcome::Failed)
    }

    /// Returns the time of a rerun; `None` for other runs, and at levels that treat all alike.
    pub(crate) fn rerun_time(&self, execution: &Execution) -> Option<Wall> {
        (self.level >= Level::VERDICTS && execution.is_rerun()).then(|| execution.time())
    }

    /// Returns the last entry that has given a past time of a job another result.
    pub(crate) fn last_amendment(&self, job: &JobName) -> LogIndex {
        self.flows.last_amendment(job)
    }

    /// Returns whether each scheduled time of a job has to run, and after the one before it.
    pub(crate) fn keeps_order(&self, job: &Job) -> bool {
        job.spec.rules().depends_on_past && self.level >= Level::MISSING_WORK
    }

    /// Returns whether a request with this id has created a run of the job.
    #[doc(hidden)]
    pub fn knows_request(&self, job: &Job, id: &str, now: Wall) -> bool {
        self.run_of_request(job, id, now).is_some()
    }

    /// Returns the run of the job that a request with this id has created.
    #[doc(hidden)]
    pub fn run_of_request(&self, job: &Job, id: &str, now: Wall) -> Option<ExecutionId> {
        self.writes.request_ids().run_for(job, id, now)
    }

    /// Returns the last backfill of each job that has had one, sorted by the names of the jobs.
    pub fn backfills(&self) -> impl Iterator<Item = &Arc<Backfill>> {
        self.flows.backfills().values()
    }

    /// Returns the last backfill of a job.
    pub fn backfill_of(&self, job: &JobName) -> Option<&Arc<Backfill>> {
        self.flows.backfills().get(job)
    }

    /// Returns why a job cannot begin a backfill or a rerun, and what to do about it.
    #[doc(hidden)]
    pub fn backfill_obstacle(&self, job: &Job) -> Option<String> {
        let backfill = self.backfill_of(&job.spec.name).filter(|it| it.is_busy())?;
        let (kind, id) = backfill.name();
        if backfill.status != BackfillStatus::Paused {
            return Some(format!(
                "{kind} {id} of the job has not ended: wait for it, or cancel it"
            ));
        }
        // A recovery has recorded the period of the times that remained.
        let is_lost =
            |time: &Wall| self.gaps_of(job).any(|it| it.is_planned(&job.spec.name, *time));
        let needs_consent = !backfill.plan.options.includes_lost
            && backfill.remaining().last().is_some_and(is_lost);
        let (doubt, flag) = match needs_consent {
            true => (", and its remaining times may have run", " --lost"),
            false => ("", ""),
        };
        Some(format!(
            "backfill {id} of the job is paused{doubt}: continue it with cronclave backfill resume \
             {id}{flag}, or cancel it"
        ))
    }

    /// Returns whether a job has an execution for a scheduled time that has not ended.
    pub(crate) fn is_at_work(&self, job: &Job, time: Wall) -> bool {
        self.live_of(job).any(|it| it.times().any(|own| own == time))
    }

    /// Returns these jobs and all jobs after them, parents first.
    pub(crate) fn with_descendants<'a>(
        &'a self,
        jobs: impl Iterator<Item = &'a JobName>,
    ) -> Vec<JobName> {
        self.flows.parents_first(jobs)
    }

    /// Returns the parts of a rerun, parents first. A job keeps its part until its next backfill.
    #[doc(hidden)]
    pub fn rerun_parts(&self, id: ExecutionId) -> Vec<&Arc<Backfill>> {
        let mut parts: Vec<_> = self.backfills().filter(|it| it.rerun_id() == Some(id)).collect();
        parts.sort_unstable_by_key(|it| it.id);
        parts
    }

    /// Returns whether a backfill is the reason for which a run waits, so that it is not missed:
    /// the run is one of the backfill, or waits for one or for another rerun.
    pub(crate) fn waits_for_backfill(&self, job: &Job, execution: &Execution) -> bool {
        let is_active = self.backfill_of(&execution.job).is_some_and(|it| !it.active.is_empty())
            || (!execution.is_rerun()
                && self.open_of(job).next().is_some_and(|it| self.rerun_time(it).is_some()));
        execution.course.step.is_none()
            && (execution.backfill().is_some()
                || (is_active && job.spec.concurrency != Concurrency::Allow))
    }
}
