//! Records on their way to the disk: one group is being synced while the next one is collected.
//!
//! If the last group of a log is damaged later, it can be mistaken for one that was half written at
//! a crash (docs/internals/log-format.md). A record that must never be lost therefore counts as
//! durable only when the next group is synced, which confirms that the group before it was synced.
//! If nothing else has to be written, that next group is empty.

use crate::codec::record::{Record, Recovered};
use crate::dispatch::agent;
use crate::id::{ClusterId, WriteId};
use crate::node::io::Output;
use crate::planted::stress::{Limit, limit};

/// A group of records that nothing waits for is written once it has this many.
const LAZY_LEN_MAX: usize = 256;

/// After this many local facts (records of the node outside of Raft), all of them are written again
/// as one checkpoint.
const CHECKPOINT_EVERY: usize = 4_096;

/// The same applies when the local facts have this many bytes more than twice the results that are
/// not acknowledged. Each segment of the log repeats the facts, and most of them are results that
/// are no longer needed.
const VOID_LEN_MAX: u64 = 2 << 20;

/// With more bytes of unacknowledged results, a checkpoint would not fit into one record, so it
/// waits. The node accepts no orders then, so it has few new facts.
const CHECKPOINT_RESULTS_MAX: u64 = 48 << 20;

/// What happens when a record is durable.
#[derive(Clone, Debug)]
pub(crate) enum After {
    /// The Raft engine is informed that its write is durable.
    Engine(WriteId),
    /// The agent is informed.
    Agent(agent::Fact),
    /// The founding of the cluster continues: the pledge is durable.
    Pledge,
    /// The node belongs to this cluster.
    Cluster(ClusterId),
    /// Nothing, but the record has to become durable soon.
    Nothing,
}

impl After {
    /// Returns whether losing the record could do harm: if the start of an execution is forgotten,
    /// it is started a second time.
    fn is_final(&self) -> bool {
        matches!(self, Self::Agent(agent::Fact::Starting { .. }))
    }
}

#[derive(Debug, Default)]
struct Group {
    records: Vec<Record>,
    after: Vec<After>,
}

#[derive(Debug)]
struct Flight {
    write: WriteId,
    after: Vec<After>,
    /// Whether this group is synced, and so confirms that the groups before it were synced.
    seals: bool,
}

/// The queue of records for the disk.
#[derive(Debug, Default)]
pub(super) struct WriteQueue {
    last: u64,
    in_flight: Option<Flight>,
    /// What happens when the group after the last one is durable.
    unsealed: Vec<After>,
    waiting: Group,
    /// Number of local facts after the last checkpoint.
    locals: usize,
    /// Total length of these facts and of the checkpoint, in bytes.
    locals_len: u64,
    /// Number of bytes of local facts that were queued since [`WriteQueue::take_pushed`].
    pushed: u64,
}

impl WriteQueue {
    /// Returns the queue for a log with these contents.
    pub(super) fn new(recovered: &Recovered) -> Self {
        let facts = recovered.locals.iter().chain(&recovered.checkpoint);
        let locals_len = facts.map(|fact| fact.len() as u64).sum();
        Self { locals: recovered.locals.len(), locals_len, ..Self::default() }
    }

    /// Queues records of the Raft engine for the next group.
    pub(super) fn push_engine(&mut self, write: WriteId, records: Vec<Record>) {
        self.waiting.records.extend(records);
        self.waiting.after.push(After::Engine(write));
    }

    /// Queues a local fact. `after` happens when it is durable. Without `after`, nothing waits for
    /// it, and it is written together with the next records that something waits for.
    pub(super) fn push_local(&mut self, fact: bytes::Bytes, after: Option<After>) {
        self.locals_len += fact.len() as u64;
        self.pushed += fact.len() as u64;
        self.waiting.records.push(Record::Local(fact));
        self.waiting.after.extend(after);
        self.locals += 1;
    }

    /// Requests a checkpoint of all local facts at the end of this turn.
    pub(super) fn want_checkpoint(&mut self) {
        self.locals = self.locals.max(CHECKPOINT_EVERY);
    }

    /// Returns whether all local facts should be written as one checkpoint. `results_len` is the
    /// number of bytes of results that are not acknowledged.
    pub(super) fn wants_checkpoint(&self, results_len: u64) -> bool {
        let is_long = self.locals_len > 2 * results_len + VOID_LEN_MAX;
        let is_due = self.locals >= limit(Limit::CheckpointEvery, CHECKPOINT_EVERY)
            || (is_long && self.locals > 0);
        is_due && results_len <= CHECKPOINT_RESULTS_MAX
    }

    /// Queues the checkpoint, which includes every fact that was queued before.
    pub(super) fn push_checkpoint(&mut self, checkpoint: bytes::Bytes) {
        self.locals = 0;
        self.locals_len = checkpoint.len() as u64;
        self.pushed += checkpoint.len() as u64;
        self.waiting.records.push(Record::Checkpoint(checkpoint));
        self.waiting.after.push(After::Nothing);
    }

    /// Returns how many bytes of local facts were queued since the last call.
    pub(super) fn take_pushed(&mut self) -> u64 {
        std::mem::take(&mut self.pushed)
    }

    /// Returns the group to write now, if the disk is free and something waits for a record.
    pub(super) fn flush(&mut self) -> Option<Output> {
        let group = &self.waiting;
        let waits = !group.after.is_empty() || !self.unsealed.is_empty();
        if self.in_flight.is_some()
            || !(waits || group.records.len() >= limit(Limit::LazyRecords, LAZY_LEN_MAX))
        {
            return None;
        }
        self.last += 1;
        let write = WriteId(self.last);
        let Group { records, after } = std::mem::take(&mut self.waiting);
        let seals = records.is_empty() || !records.iter().all(Record::is_hint);
        self.in_flight = Some(Flight { write, after, seals });
        Some(Output::Persist { write, records })
    }

    /// Handles the sync of a group, and returns what happens next, in order. Empty if this is not
    /// the group that was being written.
    pub(super) fn on_persisted(&mut self, write: WriteId) -> Vec<After> {
        let Some(flight) = self.in_flight.take_if(|flight| flight.write == write) else {
            return Vec::new();
        };
        let (last, after) = flight.after.into_iter().partition(After::is_final);
        let mut done = if flight.seals { std::mem::take(&mut self.unsealed) } else { Vec::new() };
        self.unsealed.extend::<Vec<After>>(last);
        done.extend::<Vec<After>>(after);
        done
    }

    /// Requests a group even if there are no records.
    pub(super) fn want_group(&mut self) {
        self.waiting.after.push(After::Nothing);
    }

    /// Returns the number of the last group, and whether it is still being written.
    pub(super) fn progress(&self) -> (u64, bool) {
        (self.last, self.in_flight.is_some())
    }

    /// Returns whether no group is being written and nothing waits for a record.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.waiting.after.is_empty() && self.unsealed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ExecutionId, LogIndex, Term};
    use crate::time::Wall;

    fn start(queue: &mut WriteQueue) {
        let execution = ExecutionId { claim: LogIndex(7), slot: 0 };
        let fact = agent::Fact::Starting {
            job: None,
            term: Term(1),
            lease: None,
            execution,
            at: Wall::from_secs(60),
            slots: None,
        };
        queue.push_local(bytes::Bytes::new(), Some(After::Agent(fact)));
    }

    /// Returns the id of the next group, and the number of its records.
    fn group(queue: &mut WriteQueue) -> (WriteId, usize) {
        match queue.flush() {
            Some(Output::Persist { write, records }) => (write, records.len()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_start_waits_for_the_group_after_its_own_which_may_be_empty() {
        let mut queue = WriteQueue::default();
        start(&mut queue);
        let (first, records) = group(&mut queue);
        assert_eq!((records, queue.on_persisted(first).len()), (1, 0));
        assert!(!queue.is_idle());
        let (second, records) = group(&mut queue);
        assert_eq!(records, 0);
        assert!(queue.on_persisted(first).is_empty(), "it was told before");
        assert!(matches!(queue.on_persisted(second)[..], [After::Agent(_)]));
        assert!(queue.is_idle() && queue.flush().is_none());
    }

    #[test]
    fn hints_are_not_synced_and_seal_nothing() {
        let mut queue = WriteQueue::default();
        start(&mut queue);
        let (first, _) = group(&mut queue);
        queue.push_engine(WriteId(1), vec![Record::Committed(bytes::Bytes::new())]);
        assert!(queue.on_persisted(first).is_empty());
        let (hint, _) = group(&mut queue);
        assert!(matches!(queue.on_persisted(hint)[..], [After::Engine(_)]));
        queue.push_local(bytes::Bytes::new(), Some(After::Nothing));
        let (next, _) = group(&mut queue);
        let done = queue.on_persisted(next);
        assert!(matches!(done[..], [After::Agent(_), After::Nothing]), "{done:?}");
    }

    #[test]
    fn facts_that_are_void_are_dropped_before_they_are_much() {
        let mut queue = WriteQueue::default();
        let fact = bytes::Bytes::from(vec![0; 250_000]);
        let mut pushed = 0;
        while !queue.wants_checkpoint(0) {
            queue.push_local(fact.clone(), None);
            pushed += 1;
        }
        assert_eq!(pushed, 9);
        assert!(!queue.wants_checkpoint(9 * 250_000), "they are needed");
        assert!(!queue.wants_checkpoint(1 << 30), "it would be too long for a record");
        queue.push_checkpoint(bytes::Bytes::from(vec![0; 5 << 20]));
        assert!(!queue.wants_checkpoint(0), "nothing is new");
        queue.push_local(fact, None);
        assert!(queue.wants_checkpoint(0) && !queue.wants_checkpoint(2 << 20));
        assert_eq!(queue.take_pushed(), 10 * 250_000 + (5 << 20));
        assert_eq!(queue.take_pushed(), 0);
    }
}
