//! The journal of an agent that moves to the cluster which has replaced its own.
//!
//! The new cluster knows the executions up to the end of its data, and uses later ids for other
//! work. An execution with such an id becomes an [`OldRun`]: it keeps its process and its slots,
//! and nothing of it is reported. The new cluster learns only its id and its job, and holds back
//! what could collide with it.

use super::{Agent, Effect, Entry, Fact, Stage};
use crate::id::{ExecutionId, LogIndex, Term};
use crate::model::predecessors::{Fork, OLD_RUNS_MAX, OldRun};

#[doc(hidden)]
impl Agent {
    /// Returns whether the journal is valid in a cluster that was recovered at `fork`, is in
    /// `term`, and waits for the results of `open`. It is not if the recovery has lost an order or
    /// a result of this node: the cluster would use the id again, or wait for ever.
    pub fn continues_at(&self, fork: Fork, term: Term, open: &[ExecutionId]) -> bool {
        let common = self.common_log(Some(fork));
        self.term_max <= term
            && self.journal.keys().chain([&self.forgotten_max]).all(|id| id.claim <= common)
            && !open.iter().any(|id| self.forgotten.contains(id))
    }

    /// Returns the index up to which the log of the new cluster is certainly the same as that of
    /// the leaders that this node has followed. `fork` is the last entry that a recovery has kept.
    pub fn common_log(&self, fork: Option<Fork>) -> LogIndex {
        let common = |it: Fork| if self.term_max <= it.term { it.index } else { it.committed };
        fork.map(common).unwrap_or_default()
    }

    /// Returns whether the new cluster could be informed of all that runs here.
    pub fn can_take_runs_along(&self) -> bool {
        self.running().count() <= OLD_RUNS_MAX
            && self.running().all(|id| self.journal.get(&id).is_some_and(|it| it.job.is_some()))
    }

    /// Continues in a cluster that knows no execution after the entry `common`.
    pub fn leave_behind(&mut self, common: LogIndex) {
        let unknown = Vec::from_iter(self.journal.keys().copied().filter(|id| id.claim > common));
        for execution in unknown {
            self.leases.remove(execution);
            if self.journal.get(&execution).is_some_and(|it| it.stage == Stage::Running) {
                self.old.insert(execution);
            } else {
                self.remove(execution);
                self.outbox.forget(execution);
            }
        }
        self.forgotten.retain(|id| id.claim <= common);
        self.forgotten_max = self.forgotten.iter().copied().max().unwrap_or_default();
        self.term_max = Term::default();
    }

    /// Returns the executions that run here, and that only a replaced cluster knows.
    pub fn old_runs(&self) -> Vec<OldRun> {
        let run = |&execution: &ExecutionId| {
            Some(OldRun { execution, job: self.journal.get(&execution)?.job.clone()? })
        };
        self.old.iter().filter_map(run).collect()
    }
}

impl Agent {
    /// Returns the entry of the execution that the present cluster means by this id.
    pub(super) fn own_entry(&self, execution: ExecutionId) -> Option<&Entry> {
        self.journal.get(&execution).filter(|_| !self.old.contains(&execution))
    }

    /// Drops an old run that has ended. Nobody waits for its result.
    pub(super) fn end_old_run(&mut self, execution: ExecutionId) {
        self.remove(execution);
        self.survivors.remove(&execution);
        self.effects.push_back(Effect::Persist(Fact::Acknowledged(execution)));
        self.effects.extend(self.takes_over.then_some(Effect::Release(execution)));
    }
}
