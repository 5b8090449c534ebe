//! What the checkers can know of the execution histories of the servers.

use cronclave_core::history::retention::Limits;
use cronclave_core::id::{ExecutionId, LogIndex};

use super::Checkers;

impl Checkers {
    /// From now on, log and limits no longer determine which records a server has.
    pub(crate) fn let_histories_differ(&mut self) {
        (self.retention.may_differ, self.execution_lists.is_off) = (true, true);
    }

    pub(crate) fn may_histories_differ(&self) -> bool {
        self.retention.may_differ
    }

    /// Returns the limits within which each server has all records.
    pub(super) fn known_limits(&self) -> Limits {
        match self.retention.may_differ {
            true => Limits { rows_per_job: 0, ..self.setup.history },
            false => self.setup.history,
        }
    }

    /// Returns whether neither a limit nor a user has deleted the record of an execution.
    pub(crate) fn is_record_kept(&self, id: ExecutionId) -> bool {
        let Some(known) = self.model.executions.get(id) else { return false };
        // A run that is open again has the record of its last round, until a user deletes that.
        let has_record = !known.outcome.is_open() || self.model.history.has(&known.job, id);
        has_record
            && known.forgotten_by.is_none()
            && known.is_of(&self.model.jobs)
            && !self.model.history.is_deleted(id, LogIndex(u64::MAX))
    }
}
