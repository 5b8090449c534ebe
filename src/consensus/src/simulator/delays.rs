//! Latencies of the network and the disks, for tests that measure time or traffic.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fixtures::Chance;
use crate::id::NodeId;
use crate::time::Mono;

/// How long messages and disk operations take, in microseconds. Each also takes a random time.
pub(crate) struct Delays {
    /// Least time that a message takes.
    pub(crate) latency: u64,
    /// Bytes that each link carries in a microsecond; 0 for no limit.
    pub(crate) rate: u64,
    /// Additional time that the syncs of these servers take.
    pub(crate) slow_syncs: BTreeMap<NodeId, u64>,
    /// Usual duration of a task with snapshot files.
    pub(crate) task_micros: u64,
}

impl Delays {
    /// Returns when a message of `len` bytes arrives, if the one before it arrives at `last`.
    pub(super) fn arrival(&self, now: Mono, last: Mono, len: usize, chance: &mut Chance) -> Mono {
        let first_byte = last.max(now + Duration::from_micros(self.latency + chance.below(800)));
        first_byte + Duration::from_micros((len as u64).checked_div(self.rate).unwrap_or(0))
    }

    pub(super) fn sync(&self, id: NodeId, chance: &mut Chance) -> Duration {
        Duration::from_micros(500 + chance.below(2_000) + self.slow_syncs.get(&id).unwrap_or(&0))
    }

    pub(super) fn task(&self, chance: &mut Chance) -> Duration {
        Duration::from_micros(self.task_micros / 4 + chance.below(self.task_micros))
    }
}
