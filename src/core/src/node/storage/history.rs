//! Changes of the execution history on their way to its store. They are collected here while log
//! entries are applied, output once in a turn, and counted until the store has applied them.
//!
//! A store that is slower than the cluster must not make a node use more and more memory. So the
//! more records wait, the more slowly a leader claims runs, until it has the rate of its store. If
//! that is still behind by [`BACKLOG_MAX`], the leader starts no runs and proposes no results until
//! the store has caught up by half of that. The nodes keep their results meanwhile and report them
//! again. A follower cannot reject committed entries. If its store is behind by twice as much, it
//! accepts no more entries, and Raft sends them again.
//!
//! **Invariants**
//! - Changes are output in the order of the log, each once in the life of a process.
//! - The changes that are output before a snapshot or a read cover every entry that is applied by
//!   then.
//! - No output covers an entry whose changes are not queued yet: the store would skip them.

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_jobs::model::run_values::len_of;

use crate::history::change::Change;
use crate::history::query::Query;
use crate::id::{LogIndex, RequestId};
use crate::jobs::execution::{Execution, OUTPUT_LEN_MAX, RunResult};
use crate::node::io::{Event, Output};
use crate::planted::stress::{Limit, limit};

/// Maximum number of bytes of changes on their way to the store before a leader waits for it.
pub(crate) const BACKLOG_MAX: u64 = 64 << 20;

/// Estimated size of a change without its texts, rounded up.
const CHANGE_OVERHEAD: u64 = 512;

/// Claims take no time until the waiting records fill this fraction of the backlog: 4,096 of them.
const UNPACED_PART: u64 = 32;

/// Time for a claim when they fill all of it. So the rate follows a store down to 100 a second.
const CLAIM_TIME_MAX: Duration = Duration::from_millis(10);

/// The changes on their way to the store of the execution history. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct HistoryQueue {
    /// Changes that were not output yet.
    fresh: Vec<(LogIndex, Change)>,
    /// Changes that were output but are not confirmed: their last log index, their size in bytes,
    /// and the number of records among them.
    out: VecDeque<(LogIndex, u64, u64)>,
    /// Number of records in `out`. Entries of the audit log do not count, so that many writes do
    /// not slow down the runs.
    records: u64,
    /// Total size of `fresh` and `out`.
    bytes: u64,
    /// Total size of `fresh`.
    fresh_bytes: u64,
    /// The changes of all entries up to this one have been queued.
    reached: Option<LogIndex>,
    /// The last log entry that was covered by an output.
    upto: Option<LogIndex>,
    pace: Pace,
    /// The pace that was reported last.
    reported_pace: Pace,
}

/// Whether the store keeps up with the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pace {
    #[default]
    KeepsUp,
    Behind,
}

impl HistoryQueue {
    /// Queues the history changes of an applied entry.
    pub(crate) fn push(&mut self, index: LogIndex, changes: Vec<Change>) {
        debug_assert!(self.upto < Some(index), "no output has covered entry {index} yet");
        self.reach(index);
        for change in changes {
            let weight = weight(&change);
            self.bytes += weight;
            self.fresh_bytes += weight;
            self.fresh.push((index, change));
        }
    }

    /// Notes that the changes of all entries up to `index` have been queued.
    pub(crate) fn reach(&mut self, index: LogIndex) {
        self.reached = self.reached.max(Some(index));
    }

    /// Returns the changes that were collected since the last output, if there are any.
    pub(crate) fn hand_out(&mut self) -> Option<Output> {
        self.take(Must::Carry)
    }

    /// Returns the collected changes, so that the store covers the entry that was reached last.
    pub(crate) fn cover(&mut self) -> Option<Output> {
        self.take(Must::Know)
    }

    /// Returns the outputs by which the store is read, as of the last applied entry.
    pub(crate) fn read(
        &mut self,
        id: RequestId,
        query: Query,
    ) -> impl Iterator<Item = Output> + use<> {
        self.hand_out().into_iter().chain([Output::ReadHistory { id, query }])
    }

    /// Returns the changes to output. `None` if there are none, unless the store `must` know how
    /// far the log has come.
    fn take(&mut self, must: Must) -> Option<Output> {
        let upto = self.reached?;
        let is_news = match must {
            Must::Know => self.upto < Some(upto),
            Must::Carry => false,
        };
        if self.fresh.is_empty() && !is_news {
            return None;
        }
        self.upto = Some(upto);
        let records = self.fresh.iter().filter(|(_, it)| matches!(it, Change::Put(_))).count();
        self.records += records as u64;
        self.out.push_back((upto, std::mem::take(&mut self.fresh_bytes), records as u64));
        Some(Output::History { upto, changes: std::mem::take(&mut self.fresh) })
    }

    /// The store has applied all changes up to and including `upto`.
    pub(crate) fn on_kept(&mut self, upto: LogIndex) {
        while let Some((index, bytes, records)) = self.out.front().copied()
            && index <= upto
        {
            self.out.pop_front();
            self.bytes -= bytes;
            self.records -= records;
        }
    }

    /// Returns how long a leader has to wait after each claim, so that the store keeps up.
    pub(super) fn claim_time(&self) -> Duration {
        let most = (limit(Limit::BacklogBytes, BACKLOG_MAX) / CHANGE_OVERHEAD).max(1);
        let excess = self.records.saturating_sub(most / UNPACED_PART).min(most);
        let [excess, most] = [excess, most].map(|it| u32::try_from(it).unwrap_or(u32::MAX));
        CLAIM_TIME_MAX * excess / most
    }

    /// Returns whether there is room for this many bytes of results that a leader has proposed or
    /// wants to propose.
    pub(crate) fn fits(&self, proposed: u64) -> bool {
        self.bytes + proposed <= limit(Limit::BacklogBytes, BACKLOG_MAX)
    }

    /// Has new runs and results wait until the store has caught up.
    pub(crate) fn fall_behind(&mut self) {
        self.pace = Pace::Behind;
    }

    /// Returns whether no new runs may start until the store has caught up.
    pub(crate) fn is_behind(&self) -> bool {
        self.pace == Pace::Behind
    }

    /// Returns whether even a follower has to reject more entries.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes > 2 * limit(Limit::BacklogBytes, BACKLOG_MAX)
    }

    /// Returns an event once when the store falls behind, and once when it has caught up.
    /// `proposed` is the size of the results that a leader has proposed and that are not applied
    /// yet.
    pub(crate) fn watch(&mut self, proposed: u64) -> Option<Event> {
        self.look(proposed).map(|pace| match pace {
            Pace::Behind => Event::HistoryBehind { bytes: self.bytes },
            Pace::KeepsUp => Event::HistoryCaughtUp,
        })
    }

    /// Returns the pace if it differs from the one that was reported last.
    fn look(&mut self, proposed: u64) -> Option<Pace> {
        if !self.fits(proposed) {
            self.pace = Pace::Behind;
        } else if self.bytes + proposed <= limit(Limit::BacklogBytes, BACKLOG_MAX) / 2 {
            self.pace = Pace::KeepsUp;
        }
        let before = std::mem::replace(&mut self.reported_pace, self.pace);
        (before != self.pace).then_some(self.pace)
    }
}

/// The purpose of an output of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Must {
    /// The store has to apply the changes some time.
    Carry,
    /// The store has to know how far the log has come, with or without changes.
    Know,
}

fn weight(change: &Change) -> u64 {
    match change {
        Change::Put(execution) => CHANGE_OVERHEAD + texts(execution),
        Change::Forget(_) | Change::Rename { .. } => CHANGE_OVERHEAD,
        // Contains two definitions of a job, most of which are far smaller.
        Change::Did(_) => 4 * CHANGE_OVERHEAD,
    }
}

fn texts(execution: &Execution) -> u64 {
    (execution.output.len() + execution.reason.len() + execution.values_len()) as u64
}

/// Returns the size that a result will have in the history.
pub(crate) fn weight_of(result: &RunResult) -> u64 {
    let output = result.output.len().min(OUTPUT_LEN_MAX);
    CHANGE_OVERHEAD + (output + result.reason.len() + len_of(&result.results)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::query::Select;
    use crate::id::JobName;

    fn forget(index: u64) -> (LogIndex, Vec<Change>) {
        (LogIndex(index), vec![Change::Forget(JobName::new("a").unwrap())])
    }

    /// Returns the last entry that an output covers, and the number of its changes.
    fn covers(output: &Output) -> (u64, usize) {
        let Output::History { upto, changes } = output else { panic!("{output:?}") };
        (upto.0, changes.len())
    }

    #[test]
    fn a_read_sees_what_was_applied_and_a_snapshot_is_always_announced() {
        let mut queue = HistoryQueue::default();
        queue.reach(LogIndex(1));
        assert!(queue.hand_out().is_none(), "nothing has changed");
        for (index, changes) in [forget(2), forget(3)] {
            queue.push(index, changes);
        }
        let (job, open) = (JobName::new("a").unwrap(), Vec::new());
        let query = Query { job, open, select: Select::Ended { after: None } };
        queue.reach(LogIndex(4));
        let outputs: Vec<Output> = queue.read(RequestId(7), query).collect();
        let [history, Output::ReadHistory { id: RequestId(7), .. }] = outputs.as_slice() else {
            panic!("{outputs:?}")
        };
        assert_eq!(covers(history), (4, 2));
        queue.reach(LogIndex(5));
        assert_eq!(queue.cover().as_ref().map(covers), Some((5, 0)));
        assert!(queue.cover().is_none(), "the store knows it");
    }

    #[test]
    fn a_store_that_is_behind_is_reported_once_until_it_has_caught_up() {
        let mut queue = HistoryQueue::default();
        let (index, changes) = forget(1);
        queue.push(index, changes);
        let behind = queue.watch(BACKLOG_MAX);
        assert_eq!(behind, Some(Event::HistoryBehind { bytes: CHANGE_OVERHEAD }));
        assert!(queue.watch(BACKLOG_MAX).is_none() && queue.is_behind());
        assert_eq!(queue.watch(BACKLOG_MAX / 2), None, "it has not caught up by half");
        assert_eq!(queue.watch(0), Some(Event::HistoryCaughtUp));
        assert!(queue.fits(BACKLOG_MAX - CHANGE_OVERHEAD) && !queue.fits(BACKLOG_MAX));
        queue.fall_behind();
        assert!(queue.is_behind());
    }
}
