//! Counters and gauges of a node since its start, for `GET /debug/vars` and `GET /metrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use cronclave_consensus::codec::record::Record;
use serde::{Serialize, Serializer};

/// A number that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Returns a counter at zero.
    pub const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    /// Increases the counter.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the number.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Serialize for Counter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.value())
    }
}

/// A number that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Sets the number.
    pub fn set(&self, value: usize) {
        self.0.store(value as u64, Ordering::Relaxed);
    }

    /// Returns the number.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Serialize for Gauge {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.value())
    }
}

/// Counters of executions in this process.
pub static RUNS: RunCounters = RunCounters { ended: Counter::new(), untaken: Counter::new() };

/// See [`RUNS`].
#[derive(Debug)]
pub struct RunCounters {
    /// Executions that ended on this node.
    pub ended: Counter,
    /// Processors that did not accept a whole output.
    pub untaken: Counter,
}

/// Counters of what this process rejected from other nodes and from clients.
pub static REFUSALS: Refusals =
    Refusals { peers: Counter::new(), calls: Mutex::new(BTreeMap::new()) };

/// See [`REFUSALS`].
#[derive(Debug)]
pub struct Refusals {
    /// Rejected connections and datagrams of other nodes.
    pub peers: Counter,
    /// API calls that were answered with an error, by error code.
    calls: Mutex<BTreeMap<&'static str, u64>>,
}

impl Refusals {
    /// Counts a call that was answered with the error `code`.
    pub fn count_call(&self, code: &'static str) {
        *self.calls.lock().unwrap_or_else(PoisonError::into_inner).entry(code).or_default() += 1;
    }

    /// Returns the number of calls for each error code.
    pub fn calls(&self) -> BTreeMap<&'static str, u64> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// All counters of a node. Each is read separately, so their values may be a moment apart.
#[derive(Debug, Default, Serialize)]
pub struct Counters {
    /// Turns and inputs of the node.
    pub node: NodeCounters,
    /// Writes of the log.
    pub log: LogCounters,
    /// Inputs that were queued for the node when it last looked.
    pub waiting: Waiting,
}

/// The part of [`Counters`] about queues: the number of queued inputs of each kind.
#[derive(Debug, Default, Serialize)]
pub struct Waiting {
    /// Requests of clients.
    pub requests: Gauge,
    /// Frames, datagrams and sessions of other nodes.
    pub peers: Gauge,
    /// Executions that started or ended.
    pub runs: Gauge,
    /// Results of the disks: the log, snapshots and the history.
    pub disks: Gauge,
}

/// The part of [`Counters`] about the node's turns.
#[derive(Debug, Default, Serialize)]
pub struct NodeCounters {
    /// Turns. Each one processes all that is ready.
    pub turns: Counter,
    /// Inputs of all kinds.
    pub inputs: Counter,
    /// Requests of clients, among the inputs.
    pub requests: Counter,
    /// Writes of clients that were committed and applied.
    pub writes: Counter,
    /// Total time of these writes, in microseconds.
    pub write_micros: Counter,
}

/// The part of [`Counters`] about the log.
#[derive(Debug, Default, Serialize)]
pub struct LogCounters {
    /// Groups of records that were made durable together.
    pub groups: Counter,
    /// Raft entries in them.
    pub entries: Counter,
    /// Bytes written to the segments.
    pub bytes: Counter,
    /// Syncs of a segment.
    pub syncs: Counter,
    /// Total time of these syncs, in microseconds.
    pub sync_micros: Counter,
}

impl LogCounters {
    /// Counts a group of `records`, if there are any.
    pub fn count_group(&self, records: &[Record]) {
        let entries = records.iter().filter(|record| matches!(record, Record::Entry { .. }));
        self.entries.add(entries.count() as u64);
        self.groups.add(u64::from(!records.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use cronclave_base::id::{LogIndex, Term};

    use super::*;

    #[test]
    fn a_group_counts_once_with_each_of_its_entries() {
        let counters = Counters::default();
        let entry = |index| Record::Entry {
            index: LogIndex(index),
            term: Term(1),
            body: Bytes::from_static(b"body"),
        };
        counters.log.count_group(&[entry(1), Record::Vote(Bytes::new()), entry(2)]);
        counters.log.count_group(&[]);
        let shown = serde_json::to_value(&counters).unwrap();
        assert_eq!((&shown["log"]["groups"], &shown["log"]["entries"]), (&1.into(), &2.into()));
        assert_eq!(shown["node"]["turns"], 0);
    }
}
