//! The part of [leases](crate::dispatch::lease) that is replicated: which lease an execution has,
//! and the fencing tokens.
//!
//! A token is the last applied index at the time of the order, plus an offset. An execution is
//! ordered only while it is open, so one that waits for its end gets a greater token. A recovery
//! uses indexes again, so it raises the offset beyond all that the lost cluster can have reached.

use std::iter::successors;
use std::time::Duration;

use super::turn::Turn;
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::model::options::steps::CALL_DEPTH_MAX;
use crate::state::State;
use crate::state::level::Level;

/// More entries than a recovery can have lost.
const LOST_ENTRIES_MAX: u64 = 1 << 32;

impl State {
    /// Returns the fencing token for an execution that is ordered in this state.
    pub(crate) fn fencing_token(&self) -> Option<u64> {
        let index = self.applied.filter(|_| self.level >= Level::LEASES)?;
        Some(self.incidents.token_offset.saturating_add(index.0))
    }

    /// Continues the tokens at the microseconds since 1970. No cluster writes an entry in each
    /// microsecond, so that is beyond the tokens of any earlier one, even if nothing of it is left.
    pub(super) fn raise_tokens(&mut self, turn: &Turn) {
        let Some(last) = self.fencing_token() else { return };
        let clock = u64::try_from(turn.stamp.as_micros()).unwrap_or(0);
        // A clock that was ahead at an earlier time has left tokens beyond the present one.
        let next = if clock > last { clock } else { last.saturating_add(LOST_ENTRIES_MAX) };
        self.incidents.token_offset = next.saturating_sub(turn.index.0);
    }

    /// Returns the lease for an execution of `spec`. A called job is part of its caller's run, so
    /// without a lease of its own it has that of the nearest caller.
    pub(crate) fn lease_for(&self, execution: &Execution, spec: &JobSpec) -> Option<Duration> {
        spec.rules().lease.or_else(|| {
            let run = execution.course.step.as_ref().and_then(|it| self.open_execution(it.run));
            let caller_of = |execution: &Execution| self.open_execution(execution.caller()?.run);
            let first = caller_of(run.map_or(execution, |it| it));
            let callers = successors(first, |it| caller_of(it)).take(CALL_DEPTH_MAX);
            callers.filter_map(|it| self.job(&it.job)).find_map(|it| it.spec.rules().lease)
        })
    }
}
