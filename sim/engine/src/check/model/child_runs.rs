//! Runs of child jobs in the reference model.
//!
//! The model takes from the product which children are decided in an entry, and whether their
//! parents let them run. The checker `workflows` judges that. What a child's own options and the
//! rules of the cluster then do with its run, the model predicts.

use std::sync::Arc;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};

use super::executions::{NotRun, alone};
use super::run_lifecycle::StartDecision;
use super::state::Model;
use super::steps::{EntryContext, Step};

/// Returns the part of a child's reason which says that the jobs before it have kept it from
/// running.
pub(crate) fn blamed_job(execution: &Execution) -> Option<&'static str> {
    let blames =
        |words: &&str| execution.outcome == Outcome::Skipped && execution.reason.contains(words);
    ["its parent", "its first job"].into_iter().find(blames)
}

impl Model {
    /// The command of an entry is carried out: follows the children that the entry has decided.
    pub(super) fn follow_all(&mut self, context: &mut EntryContext<'_>) {
        self.end_workflows(context);
        while self.follow(context, None) {
            // A child that starts can replace a workflow of its job, which then ends.
            self.end_workflows(context);
        }
    }

    /// Follows the next children whose parents have ended, or only those after one `run`. Returns
    /// whether there was one.
    pub(super) fn follow(
        &mut self,
        context: &mut EntryContext<'_>,
        run: Option<ExecutionId>,
    ) -> bool {
        let (actual, mut has_followed) = (Arc::clone(&self.actual), false);
        for execution in actual.records.range(context.next_id()..).map(|it| it.1) {
            if self.declined.covers(execution) || execution.id < context.next_id() {
                continue;
            }
            let Some(after) = execution.course.after else { break };
            let is_early = has_followed && self.executions.has_open(after);
            let is_new_child =
                execution.trigger == Trigger::Parent && execution.id == execution.group;
            if !is_new_child
                || is_early
                || run.is_some_and(|run| run != after)
                || !self.jobs.contains_key(&execution.job)
            {
                break;
            }
            context.slot = execution.id.slot;
            match blamed_job(execution) {
                Some(reason) => self.pass_child(context, &execution.job, after, reason),
                None => self.start_child(context, &execution.job, after),
            }
            has_followed = true;
        }
        has_followed
    }

    /// Starts a child unless its own rules skip it.
    fn start_child(&mut self, context: &mut EntryContext<'_>, child: &JobName, run: ExecutionId) {
        let spec = Arc::clone(&self.jobs[child].spec);
        let reason = if spec.disabled {
            "is disabled"
        } else if spec.starts_at.is_some_and(|at| at > context.stamp) {
            "starts at"
        } else if spec.expires_at.is_some_and(|at| at < context.stamp) {
            "has expired"
        } else {
            match self.judge(context, child) {
                StartDecision::Skipped(reason) => reason,
                StartDecision::Starts | StartDecision::Waits => self.queued(context, child).1,
            }
        };
        if !reason.is_empty() {
            return self.pass_child(context, child, run, reason);
        }
        let id = context.draw();
        if let Some(job) = self.jobs.get(child) {
            self.executions.wait(id, job, (Trigger::Parent, context.stamp), context.stamp);
            self.executions.set_cause(id, run);
            context.steps.push(Step::Opened(id));
        }
    }

    /// Skips a child.
    fn pass_child(
        &mut self,
        context: &mut EntryContext<'_>,
        child: &JobName,
        run: ExecutionId,
        reason: &str,
    ) {
        let job = &self.jobs[child];
        let (id, span) = (context.draw(), alone(context.stamp));
        let passed = NotRun { trigger: Trigger::Parent, span, outcome: Outcome::Skipped, reason };
        self.executions.not_run(id, job, passed, context.stamp);
        self.executions.set_cause(id, run);
    }
}
