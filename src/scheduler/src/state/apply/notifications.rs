//! Creation of notifications about runs.
//!
//! The log entry that ends a run, or marks it as late, adds a [`Notice`] to the
//! [`NotificationQueue`] of each rule that matches. The notification stays there until the leader
//! has sent it, so none is lost when a leader dies. If one was being sent at that moment, it is
//! sent again with the same id.

use crate::history::change::Change;
use crate::id::ExecutionId;
use crate::jobs::execution::{Execution, Marks, Outcome};
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::notifications::{Notice, Occasion};
use crate::jobs::run_status::JobStatus;
use crate::state::State;
use crate::state::alerts::outlet::NotificationQueue;
use crate::state::delivery::shortened;
use crate::time::Wall;

impl State {
    /// Adds a notification to each matching rule. `occasions` describe one event, and a rule gets
    /// only the first of them that it asks for.
    pub(super) fn notice(
        &mut self,
        now: Wall,
        spec: &JobSpec,
        row: &Execution,
        occasions: &[Occasion],
    ) {
        // A backfill has one notification for all its runs, and a run has one for all its steps.
        let is_wanted = |occasion: &Occasion| match occasion {
            Occasion::Approval => true,
            Occasion::Overdue => row.backfill().is_none(),
            Occasion::Start
            | Occasion::Success
            | Occasion::Failure
            | Occasion::Recovery
            | Occasion::Missed
            | Occasion::Late
            | Occasion::Paused
            | Occasion::Lost => row.backfill().is_none() && row.course.step.is_none(),
        };
        if self.alerts.outlets().is_empty() || !occasions.iter().any(is_wanted) {
            return;
        }
        // The id of a notification must differ between the rounds of a run.
        let rounds = row.course.workflow.iter().filter(|run| run.round > 1);
        let parts = rounds.flat_map(|run| &run.steps).flat_map(|step| &step.parts);
        let execution = parts.filter_map(|part| part.execution).max().unwrap_or(row.id);
        let wanted = |outlet: &NotificationQueue| {
            let rule = &outlet.rule;
            let occasion = occasions.iter().copied().find(|occasion| rule.on.contains(occasion))?;
            rule.covers(spec).then_some(occasion)
        };
        let found = self.outlets().filter(|(name, _)| self.may_tell(name, &spec.name));
        let found = found.filter_map(|(name, it)| Some((name.clone(), wanted(it)?)));
        let found: Vec<(String, Occasion)> = found.collect();
        for (name, occasion) in found {
            let notice = Notice {
                occasion,
                job: spec.name.clone(),
                execution,
                at: now,
                due: row.due,
                started: row.started_at,
                node: row.node.as_ref().map(|node| node.name.to_string()).unwrap_or_default(),
                reason: shortened(&row.reason),
                owner_email: spec.owner_email.to_string(),
            };
            self.alerts.push(&name, notice, self.level);
        }
    }

    /// Adds notifications for the start of an execution, and for new marks.
    pub(super) fn notice_start(&mut self, now: Wall, before: Marks, id: ExecutionId) {
        if self.alerts.outlets().is_empty() {
            return;
        }
        let Some(row) = self.open_execution(id).cloned() else { return };
        self.notice_marks(now, before, &row);
        if let Some(job) = self.job(&row.job).cloned() {
            self.notice(now, &job.spec, &row, &[Occasion::Start]);
        }
    }

    /// Adds notifications for the end of a run. `before` is the status of the job before that.
    /// Nothing is sent for a cancelled run.
    pub(super) fn notice_end(&mut self, now: Wall, job: &Job, before: JobStatus, row: &Execution) {
        let was_bad = matches!(before, JobStatus::Failed | JobStatus::PartiallyFailed);
        let occasions: &[Occasion] = match job.status {
            _ if row.outcome == Outcome::Cancelled => &[],
            JobStatus::Success if was_bad => &[Occasion::Recovery, Occasion::Success],
            JobStatus::Success => &[Occasion::Success],
            JobStatus::Failed | JobStatus::PartiallyFailed if row.outcome == Outcome::Lost => {
                &[Occasion::Lost, Occasion::Failure]
            }
            JobStatus::Failed | JobStatus::PartiallyFailed => &[Occasion::Failure],
            JobStatus::Untriggered => &[],
        };
        self.notice(now, &job.spec, row, occasions);
    }

    /// Adds notifications for marks that an execution did not have before.
    pub(super) fn notice_marks(&mut self, now: Wall, before: Marks, row: &Execution) {
        let after = row.course.marks;
        if before == after || self.alerts.outlets().is_empty() {
            return;
        }
        let Some(job) = self.job(&row.job).cloned() else { return };
        for (is_new, occasion) in [
            (after.is_late && !before.is_late, Occasion::Late),
            (after.is_overdue && !before.is_overdue, Occasion::Overdue),
        ] {
            if is_new {
                self.notice(now, &job.spec, row, &[occasion]);
            }
        }
    }

    /// Adds notifications for the missed runs among the changes of the history.
    pub(super) fn notice_missed(&mut self, now: Wall, changes: &[Change]) {
        if self.alerts.outlets().is_empty() {
            return;
        }
        for change in changes {
            if let Change::Put(row) = change
                && row.outcome == Outcome::Missed
                && let Some(job) = self.job(&row.job).cloned()
            {
                self.notice(now, &job.spec, row, &[Occasion::Missed]);
            }
        }
    }
}
