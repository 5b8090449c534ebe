//! The condition of the files in a data directory, shared by its threads: [`Findings`].

use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cronclave_core::codec::snapshot::SnapshotFile;
use cronclave_core::node::repair_io::RepairEvent;

/// Passes events to the node, from any thread.
pub type Reporter = Arc<dyn Fn(RepairEvent) + Send + Sync>;

/// Locks a value that every change leaves consistent, even one that panics.
pub(crate) fn locked<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Never locked during a file operation, which may hang.
    known: Mutex<Known>,
    /// Locked while a snapshot gets its name.
    pub(crate) naming: Mutex<()>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Known {
    /// How often damage was found.
    pub(crate) found: u64,
    pub(crate) is_node_file_damaged: bool,
    /// Whether the writer of the log has to check the superblock.
    pub(crate) is_superblock_due: bool,
    /// The snapshot on which the node relies.
    pub(crate) snapshot: Option<SnapshotFile>,
    /// The number of snapshots that have replaced it. A new one can have the same content.
    pub(crate) snapshots_named: u64,
    pub(crate) is_snapshot_damaged: bool,
    /// Whether a snapshot is being built.
    pub(crate) is_building: bool,
    /// Whether the last attempt to build or install one has found no room.
    pub(crate) lacks_room: bool,
}

impl Findings {
    pub(crate) fn get(&self) -> MutexGuard<'_, Known> {
        locked(&self.known)
    }

    /// Counts and logs damage.
    pub(crate) fn note(&self, damage: &dyn Display) {
        self.get().found += 1;
        tracing::warn!(%damage, "found damaged data, and repairs it: check the disk");
    }
}
