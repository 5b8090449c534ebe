//! What the end of a run means for the options `pause_after_failures` and `sticky`, and for
//! notification rules with `after_failures`.

use super::turn::Turn;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::node_tags::node_count;
use crate::model::notifications::Occasion;
use crate::model::pause_scope::Scope;
use crate::model::run_status::JobStatus;
use crate::state::State;
use crate::state::level::Level;
use crate::state::reasons::Reason;

/// Remembers the node on which an execution of a sticky job has succeeded.
pub(super) fn note_node(job: &mut Job, execution: &Execution) {
    let node = execution.node.as_ref().filter(|_| execution.outcome == Outcome::Succeeded);
    let Some(node) = node.filter(|_| job.spec.rules().sticky) else { return };
    let count = node_count(&job.spec.tags).unwrap_or(0);
    job.recent.edit(|recent| {
        recent.nodes.retain(|name| *name != node.name);
        recent.nodes.push(node.name.clone());
        recent.nodes.drain(..recent.nodes.len().saturating_sub(count));
    });
}

impl State {
    /// Counts the failures in a row for notification rules, after a run has set the status of its
    /// job. A rerun can end the series, but is no further failure. The first run for a chosen time
    /// is one, such as a run that a step has called.
    pub(super) fn count_failures(&self, job: &mut Job, execution: &Execution, outcome: Outcome) {
        let before = job.recent.failed_in_row;
        let is_first = execution.time() > job.status_time
            && execution.earlier_rounds().is_empty()
            && execution.backfill().is_none();
        let after = match job.status {
            JobStatus::Success => 0,
            JobStatus::Untriggered => before,
            _ if outcome == Outcome::Cancelled || (execution.is_rerun() && !is_first) => before,
            JobStatus::Failed | JobStatus::PartiallyFailed => before.saturating_add(1),
        };
        if after != before && self.level >= Level::FAILURES_IN_ROW {
            job.recent.edit(|recent| recent.failed_in_row = after);
        }
    }

    /// Returns whether a run can change the number of failures in a row.
    pub(super) fn counts_in_row(&self, execution: &Execution) -> bool {
        execution.backfill().is_none() || self.level < Level::VERDICTS
    }

    /// Counts a run that has ended with `execution`, and has set the status of its job. Returns
    /// whether the job is paused because of it. Then the notifications for that end are made too.
    pub(super) fn pause_if_failing(
        &mut self,
        turn: &Turn,
        job: &mut Job,
        execution: &Execution,
        outcome: Outcome,
    ) -> bool {
        if !self.counts_in_row(execution) {
            return false;
        }
        let is_good = job.status == JobStatus::Success;
        let Some(most) = job.spec.rules().pause_after_failures.filter(|_| !is_good) else {
            if job.recent.failures > 0 {
                job.recent.edit(|recent| recent.failures = 0);
            }
            return false;
        };
        let scope = Scope::Job(job.spec.name.clone());
        if !matches!(job.status, JobStatus::Failed | JobStatus::PartiallyFailed)
            || outcome == Outcome::Cancelled
            || execution.backfill().is_some()
            || self.pauses().get(&scope).is_some()
        {
            return false;
        }
        let failures = job.recent.failures.saturating_add(1);
        let reason = Reason::Failures(failures).to_string();
        let is_paused = failures >= most && self.pause(turn, &scope, None, &reason, false).is_ok();
        job.recent.edit(|recent| recent.failures = if is_paused { 0 } else { failures });
        if is_paused {
            let reason = Reason::PauseNotice(failures, &execution.reason).to_string();
            let lost = (outcome == Outcome::Lost).then_some(Occasion::Lost);
            let occasions = [Some(Occasion::Paused), lost, Some(Occasion::Failure)];
            let occasions: Vec<Occasion> = occasions.into_iter().flatten().collect();
            self.notice(
                turn.stamp,
                &job.spec,
                &Execution { reason, ..execution.clone() },
                &occasions,
            );
        }
        is_paused
    }
}
