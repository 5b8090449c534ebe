//! Results that a node keeps until the cluster has committed them: [`Outbox`].
//!
//! A result has up to 256,000 bytes of output, and thousands of executions may end while no server
//! answers. So a node reports only [`REPORTED_LEN_MAX`] bytes at a time and accepts no orders while
//! it has [`ORDERS_LEN_MAX`] bytes of results. Beyond [`RESULTS_LEN_MAX`] it keeps only the end of
//! each output.
//!
//! A result whose acknowledgement is late usually waits in the leader's log, behind a slow link or
//! disk. Reporting it again would make that link slower still. So time alone repeats only a few
//! bytes, and those results that a later one has overtaken.

use std::collections::{BTreeMap, VecDeque};

use crate::id::ExecutionId;
use crate::model::execution::RunResult;
use crate::planted::stress::{Limit, limit};

/// Maximum number of bytes of results on their way to the leader. More follow when these are
/// acknowledged. Writes of clients wait behind them in the log.
const REPORTED_LEN_MAX: u64 = 2 << 20;

/// With at most this many bytes of reported results, all are repeated at each timeout.
const REPEATED_LEN_MAX: u64 = 64 << 10;

/// After this many timeouts without any acknowledgement, all results count as lost.
const SILENT_TIMEOUTS_MAX: u32 = 6;

/// With this many bytes of results, a node accepts no more orders.
const ORDERS_LEN_MAX: u64 = 32 << 20;

/// With this many bytes of results, a node shortens long outputs.
const RESULTS_LEN_MAX: u64 = 128 << 20;

/// Length of a shortened output, in bytes.
const SHORT_OUTPUT_LEN: usize = 4_096;

/// Estimated size of a result without its texts, rounded up.
const RESULT_OVERHEAD: u64 = 128;

/// The results that no leader has acknowledged. See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    /// Length of each result, durable or not.
    lens: BTreeMap<ExecutionId, u64>,
    len: u64,
    /// Durable results that have to be reported, in order. Some may be acknowledged by now.
    waiting: VecDeque<ExecutionId>,
    /// The reported results, each with the sequence number of its report. It gets a new number only
    /// after it has counted as lost.
    reported: BTreeMap<ExecutionId, u64>,
    reported_len: u64,
    last_report: u64,
    /// The greatest number of a report that was acknowledged.
    last_acknowledged: u64,
    /// Number of timeouts since the last acknowledgement.
    silent_timeouts: u32,
}

impl Outbox {
    /// Returns the total length of all results in bytes.
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether there are so many results that nothing new should start.
    pub(super) fn is_full(&self) -> bool {
        self.len >= ORDERS_LEN_MAX
    }

    /// Returns the result, with its output shortened if there is no room for all of it.
    pub(super) fn fit(&self, mut result: RunResult) -> RunResult {
        let len = result.output.len();
        if self.len + len as u64 > RESULTS_LEN_MAX && len > SHORT_OUTPUT_LEN {
            let end = result.output.ceil_char_boundary(len - SHORT_OUTPUT_LEN);
            result.output = result.output[end..].to_owned();
            result.output_truncated = true;
        }
        result
    }

    /// Adds the result of an execution. It is reported once it is [ready](Outbox::ready).
    pub(super) fn hold(&mut self, execution: ExecutionId, result: &RunResult) {
        let len = RESULT_OVERHEAD + (result.output.len() + result.reason.len()) as u64;
        self.len += len;
        self.len -= self.lens.insert(execution, len).unwrap_or(0);
    }

    /// Marks a result as durable, so that it can be reported.
    pub(super) fn ready(&mut self, execution: ExecutionId) {
        debug_assert!(self.lens.contains_key(&execution), "only a held result gets reported");
        self.waiting.push_back(execution);
    }

    /// Returns the next result to report, if there is one and not too much is on its way.
    pub(super) fn report(&mut self) -> Option<ExecutionId> {
        // The limit is checked before a result is added, so that even the largest one gets through.
        while self.reported_len < limit(Limit::ReportedBytes, REPORTED_LEN_MAX) {
            let execution = self.waiting.pop_front()?;
            if let Some(len) = self.lens.get(&execution)
                && !self.reported.contains_key(&execution)
            {
                self.last_report += 1;
                self.reported.insert(execution, self.last_report);
                self.reported_len += len;
                return Some(execution);
            }
        }
        None
    }

    /// Has all reported results reported again, because they may be lost. Those that were not
    /// reported yet come first.
    pub(super) fn report_again(&mut self) {
        (self.reported_len, self.silent_timeouts) = (0, 0);
        self.waiting.extend(std::mem::take(&mut self.reported).into_keys());
    }

    /// Has the results reported again that seem lost by now. Returns one more that is repeated to
    /// find that out.
    pub(super) fn on_timeout(&mut self) -> Option<ExecutionId> {
        self.silent_timeouts += 1;
        // A few bytes are cheap to repeat. Many are repeated only after a long silence, because
        // they would slow down a link that may be the cause of the delay.
        if self.silent_timeouts >= SILENT_TIMEOUTS_MAX || self.reported_len <= REPEATED_LEN_MAX {
            self.report_again();
            return None;
        }
        // The leader proposes results in the order of their reports. So if a later one is
        // acknowledged, it has dropped the earlier ones that are still here.
        let overtaken = self.reported.extract_if(.., |_, number| *number < self.last_acknowledged);
        for (execution, _) in overtaken {
            self.reported_len -= self.lens.get(&execution).unwrap_or(&0);
            self.waiting.push_back(execution);
        }
        // If the leader has dropped all, nothing overtakes them. So the latest is repeated as a
        // probe: its acknowledgement marks the others as overtaken.
        let latest = self.reported.iter().max_by_key(|(_, number)| **number);
        latest.filter(|_| self.silent_timeouts > 1).map(|(id, _)| *id)
    }

    /// Removes a result that was acknowledged.
    pub(super) fn forget(&mut self, execution: ExecutionId) {
        let len = self.lens.remove(&execution).unwrap_or(0);
        self.len -= len;
        debug_assert!(!self.lens.is_empty() || self.len == 0, "only held results count as bytes");
        if let Some(number) = self.reported.remove(&execution) {
            self.reported_len -= len;
            (self.last_acknowledged, self.silent_timeouts) =
                (self.last_acknowledged.max(number), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::agent::lost;
    use crate::id::LogIndex;
    use crate::model::execution::OUTPUT_LEN_MAX;

    fn id(claim: u64) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim), slot: 0 }
    }

    fn large() -> RunResult {
        RunResult { output: "\u{e9}".repeat(OUTPUT_LEN_MAX / 2), ..lost("") }
    }

    fn reports(outbox: &mut Outbox) -> Vec<ExecutionId> {
        std::iter::from_fn(|| outbox.report()).collect()
    }

    #[test]
    fn large_results_are_reported_some_at_a_time_and_each_comes_to_its_turn() {
        let mut outbox = Outbox::default();
        for claim in 0..100 {
            outbox.hold(id(claim), &large());
            outbox.ready(id(claim));
        }
        let first = reports(&mut outbox);
        assert!((8..12).contains(&first.len()), "{}", first.len());
        assert_eq!(reports(&mut outbox), []);
        outbox.forget(first[0]);
        assert_eq!(reports(&mut outbox).len(), 1);
        // If a leader acknowledges none of them, the other results are still reported.
        outbox.report_again();
        let second = reports(&mut outbox);
        assert!(second.iter().all(|id| !first.contains(id)));
        (0..100).for_each(|claim| outbox.forget(id(claim)));
        outbox.report_again();
        assert_eq!((reports(&mut outbox), outbox.len()), (vec![], 0));
    }

    #[test]
    fn time_repeats_large_results_only_if_they_seem_lost() {
        let mut outbox = Outbox::default();
        for claim in 0..5 {
            outbox.hold(id(claim), &large());
            outbox.ready(id(claim));
        }
        assert_eq!(reports(&mut outbox).len(), 5);
        outbox.forget(id(0));
        assert_eq!((outbox.on_timeout(), reports(&mut outbox)), (None, vec![]), "it is only slow");
        assert_eq!((outbox.on_timeout(), reports(&mut outbox)), (Some(id(4)), vec![]));
        outbox.forget(id(4));
        assert_eq!((outbox.on_timeout(), reports(&mut outbox)), (None, [1, 2, 3].map(id).into()));
        (1..SILENT_TIMEOUTS_MAX).for_each(|_| _ = outbox.on_timeout());
        assert_eq!(reports(&mut outbox).len(), 3);
    }

    #[test]
    fn a_node_that_nobody_answers_takes_no_orders_and_keeps_the_ends_of_outputs() {
        let mut outbox = Outbox::default();
        let mut full_at = None;
        for claim in 0..2_000 {
            if outbox.is_full() {
                full_at.get_or_insert(claim);
            }
            let result = outbox.fit(large());
            assert_eq!(result.output_truncated, result.output.len() < OUTPUT_LEN_MAX);
            assert!(result.output.len() >= SHORT_OUTPUT_LEN - 1);
            outbox.hold(id(claim), &result);
        }
        assert_eq!(full_at, Some((ORDERS_LEN_MAX / OUTPUT_LEN_MAX as u64) + 1));
        assert!(outbox.len() < RESULTS_LEN_MAX + (8 << 20), "{}", outbox.len());
    }
}
