//! The executions that the reference model copies instead of predicting them: [`Declined`].
//!
//! These are the executions of steps, and those of a declined job. A job is declined while it has a
//! backfill or a rerun. Its definition and its scheduled times are still predicted, and a copy is
//! compared with processes, histories and answers like any other execution.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::{Execution, Outcome, RunResult, Trigger};
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;

use super::executions::ExpectedExecution;
use super::run_counts::{Days, Ends, Group, RunCounts};
use super::state::Model;
use super::steps::{EntryContext, RuleEffect, Step};

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Declined {
    jobs: BTreeSet<JobName>,
    /// All that were ever declined, with the entries that created them.
    pub(crate) ever: BTreeSet<(JobName, LogIndex)>,
    /// Whether the last entry has changed a copy.
    pub(super) is_in_entry: bool,
}

impl Declined {
    pub(crate) fn has(&self, job: &JobName) -> bool {
        self.jobs.contains(job)
    }

    pub(super) fn covers(&self, execution: &Execution) -> bool {
        execution.course.step.is_some() || self.has(&execution.job)
    }
}

/// Returns whether a new manual run is for an older time than a run that it would replace.
fn is_for_older_time(before: &State, new: &Execution) -> bool {
    let job = before.job(&new.job).filter(|it| it.spec.concurrency == Concurrency::Replace);
    new.is_manual()
        && before.open_execution(new.id).is_none()
        && job.is_some_and(|job| before.open_of(job).any(|it| it.time() > new.time()))
}

impl Model {
    /// Returns whether an execution is copied from the product.
    pub(crate) fn is_copied(&self, id: ExecutionId) -> bool {
        self.executions.get(id).is_some_and(|it| it.copy.is_some() || self.declined.has(&it.job))
    }

    /// Decides which jobs are declined in an entry. Returns the ids of the copies that it changes.
    pub(super) fn decline(&mut self, command: &Command) -> Vec<ExecutionId> {
        let actual = Arc::clone(&self.actual);
        let (before, after) = (&actual.before, &actual.after);
        self.declined.jobs.retain(|job| self.executions.open_named(job) > 0);
        let is_beyond = |it: &&Arc<Execution>| {
            let is_rerun = it.course.workflow.as_ref().is_some_and(|run| run.round > 1)
                || ((it.is_rerun() || is_for_older_time(before, it))
                    && before.level() >= Level::VERDICTS);
            it.course.step.is_none()
                && (is_rerun || it.backfill().is_some() || self.is_copied(it.id))
        };
        let mut open: Vec<JobName> = self.declined.jobs.iter().cloned().collect();
        open.extend(actual.records.values().filter(is_beyond).map(|it| it.job.clone()));
        // The model does not know whether a child's run or the pause of its job came first.
        let pause = |it: &State, job: &JobName| it.pauses().get(&Scope::Job(job.clone())).is_some();
        let new = actual.records.values().filter(|it| it.trigger == Trigger::Parent);
        let jobs = new.filter(|it| it.outcome.is_open()).map(|it| &it.job);
        open.extend(jobs.filter(|job| !pause(before, job) && pause(after, job)).cloned());
        // A lost execution of a rerun can turn up after its run has ended.
        let found = before.found().chain(after.found());
        open.extend(found.filter(is_beyond).map(|it| it.job.clone()));
        if before.level() != after.level() {
            open.extend(before.open().filter(|it| it.is_rerun()).map(|it| it.job.clone()));
        }
        let backfills = before.backfills().filter(|it| !it.status.has_ended());
        open.extend(backfills.map(|it| it.plan.job.clone()));
        if let Command::Run(command) = command {
            let is_changed = |job: &&JobName| before.backfill_of(job) != after.backfill_of(job);
            open.extend(command.jobs().iter().filter(is_changed).cloned());
        }
        let renames = before.edits_of(command).filter_map(|(edit, _)| edit.renames());
        for (from, to) in renames.filter(|_| actual.refusal().is_none()) {
            if open.contains(from) {
                open.push(to.clone());
            }
        }
        for job in open {
            self.declined.ever.extend(self.jobs.get(&job).map(|it| (job.clone(), it.created)));
            self.declined.jobs.insert(job);
        }
        let copies = actual.records.values().filter(|it| self.declined.covers(it));
        let copies: Vec<ExecutionId> = copies.map(|it| it.id).collect();
        self.declined.is_in_entry = !copies.is_empty();
        copies
    }

    /// Brings the copies up to date, with the limits and counters that depend on them.
    pub(super) fn copy_records(&mut self, context: &mut EntryContext<'_>, command: &Command) {
        let actual = Arc::clone(&self.actual);
        for id in context.copies {
            self.copy(context, &actual.records[id]);
        }
        // The checker `steps` judges when a run yields places, and that it takes them back.
        for (run, labels) in
            actual.before.limits().yielded().iter().chain(actual.after.limits().yielded())
        {
            for (label, limit) in self.rules.limits.iter_mut().filter(|it| labels.contains(it.0)) {
                limit.runs.remove(run);
                limit.runs.extend(actual.after.has_own_place(*run, label).then_some(*run));
            }
        }
        for &id in &actual.closed {
            let ours = self.executions.get(id).filter(|_| self.is_copied(id));
            let Some(ours) = ours.cloned() else { continue };
            // Its job is deleted, so it has no record.
            if self.executions.is_open(&ours) {
                let mut result = RunResult::new(Outcome::Cancelled, String::new());
                if let Command::Finished { execution, result: given } = command {
                    result.outcome = if *execution == id { given.outcome } else { result.outcome };
                }
                self.executions.close(&ours, &result, (context.index, context.stamp), false);
                context.steps.push(Step::Closed { id, has_row: false, is_corrected: false });
            }
            if !self.executions.has_open(ours.group) {
                self.rules.end_run(ours.group);
            }
        }
    }

    fn copy(&mut self, context: &mut EntryContext<'_>, execution: &Arc<Execution>) {
        let (id, old) = (execution.id, self.executions.get(execution.id));
        let (was, is_open) = (old.map(|it| it.outcome), execution.outcome.is_open());
        let was_open = was.is_some_and(Outcome::is_open);
        if is_open && !was_open {
            context.steps.push(Step::Opened(id));
            self.rules.lent.retain(|(run, _)| *run != execution.group);
            let lent = execution.lent_labels().iter().map(|it| (execution.group, it.clone()));
            self.rules.lent.extend(lent);
        } else if !is_open && was.is_some_and(|it| it != execution.outcome) {
            context.steps.push(Step::Closed { id, has_row: true, is_corrected: !was_open });
        }
        if is_open
            && execution.course.cancelled.is_some()
            && old.is_some_and(|it| it.cancelled.is_none())
        {
            context.steps.push(Step::RuleEffect(RuleEffect::Cancelled(id)));
        }
        let mut ours = ExpectedExecution::copy_of(execution, old, context.index);
        if ours.is_step() && ours.step.is_none() {
            ours.step = self.actual.after.job_of(execution).map(|job| Arc::clone(&job.spec));
        }
        let has_waited = was.map_or(ours.attempt == 1, |it| it == Outcome::Waiting);
        // A round that ends at once counts too, if a lost execution of its run is live.
        let has_begun = execution.course.workflow.as_ref().is_some_and(|it| it.start.is_some());
        let counts = is_open || (has_begun && was_open && self.rules.kept.contains(&ours.group));
        let begins = counts && ours.outcome != Outcome::Waiting && has_waited;
        if let Some(spec) = self.spec_of(&ours).filter(|_| begins).cloned() {
            // The checker `steps` judges how many called runs share a place.
            let (after, lent) = (&self.actual.after, &mut self.rules.lent);
            lent.retain(|(run, label)| *run != ours.group || !after.has_own_place(*run, label));
            self.rules.begin_run(&spec, ours.group);
        }
        self.executions.replace(ours);
    }

    /// Takes the counters of the declined jobs whose executions have ended in this entry.
    pub(super) fn copy_counts(&mut self, context: &mut EntryContext<'_>) {
        let actual = Arc::clone(&self.actual);
        let records = context.copies.iter().map(|id| &actual.records[id]);
        for execution in records.filter(|it| it.course.step.is_none() && !it.outcome.is_open()) {
            (self.ends, self.days) = (Ends::of(actual.after.totals()), Days::of(&actual.after));
            self.pause_if_failing(context, &execution.job);
            match (self.jobs.get_mut(&execution.job), actual.after.job(&execution.job)) {
                (Some(job), Some(shown)) => {
                    job.counts = RunCounts::of(shown);
                    if let Some(last) = shown.last_group {
                        let (succeeded, failed) = (last.succeeded, last.failed);
                        job.last_group = Some((last.id, Group { open: 0, succeeded, failed }));
                    }
                }
                (Some(job), None) if job.spec.ephemeral => {
                    self.remove(context, &execution.job);
                }
                (_, _) => {}
            }
        }
    }

    /// Ends the runs whose steps have ended. One that this entry cancels is cancelled first.
    pub(super) fn end_workflows(&mut self, context: &mut EntryContext<'_>) {
        let actual = Arc::clone(&self.actual);
        for execution in actual.closed.iter().filter_map(|id| actual.records.get(id)) {
            let is_over = |ours: &&ExpectedExecution| {
                ours.runs_steps()
                    && ours.cancelled.is_some() == execution.course.cancelled.is_some()
            };
            let ours = self.executions.get(execution.id).filter(is_over);
            if let Some(ours) = ours.filter(|it| !self.is_copied(it.id)).cloned() {
                self.end(context, &ours, &result_of(execution));
            }
        }
    }

    /// Corrects the ended runs for which the result of a lost step has arrived.
    pub(super) fn correct_workflows(&mut self, context: &mut EntryContext<'_>) {
        let actual = Arc::clone(&self.actual);
        for execution in actual.records.values().filter(|it| it.course.workflow.is_some()) {
            let has_ended =
                |ours: &&ExpectedExecution| !ours.outcome.is_open() && !self.is_copied(ours.id);
            let Some(mut ours) = self.executions.get(execution.id).filter(has_ended).cloned()
            else {
                continue;
            };
            if ours.outcome != execution.outcome {
                self.correct(context, &ours, &result_of(execution));
            } else {
                (ours.reason, ours.exit_code) = (execution.reason.clone(), execution.exit_code);
                self.executions.replace(ours);
            }
        }
    }
}

fn result_of(execution: &Execution) -> RunResult {
    let result = RunResult::new(execution.outcome, execution.reason.clone());
    RunResult { exit_code: execution.exit_code, ..result }
}
