//! Repairs the files of a running engine from its state in memory.
//!
//! A new snapshot replaces a damaged one, and makes damaged entries unnecessary. These are then
//! purged, and a follower that still needs them gets the snapshot.

use std::collections::BTreeSet;

use super::engine::Engine;
use super::machine::Machine;
use crate::id::{LogIndex, NodeId};

impl<M: Machine> Engine<M> {
    /// Has the entries up to `last` purged as soon as they are applied, because their files are
    /// damaged.
    #[doc(hidden)]
    pub fn discard_entries(&mut self, last: Option<LogIndex>) {
        (self.upkeep.damaged_upto, self.idle_at) = (last, None);
    }

    /// Has a new snapshot written, even if no entry was applied since the last one.
    #[doc(hidden)]
    pub fn rewrite_snapshot(&mut self) {
        (self.upkeep.wants_rewrite, self.idle_at) = (true, None);
    }

    /// Lets the log grow to half its limit before the next regular snapshot, or no longer.
    #[doc(hidden)]
    pub fn postpone_snapshots(&mut self, is_postponed: bool) {
        (self.upkeep.is_postponed, self.idle_at) = (is_postponed, None);
    }

    /// Begins to send snapshots only to these followers; with `None`, to all.
    #[doc(hidden)]
    pub fn restrict_snapshots(&mut self, receivers: Option<BTreeSet<NodeId>>) {
        self.net.restrict_snapshots(receivers);
    }

    /// Returns the last entry that has to be purged because of damage.
    pub(super) fn damaged_upto(&self) -> Option<LogIndex> {
        // The entries after an unreadable one are often unreadable too.
        let covered = || self.machine.snapshot_file().map(|file| file.index);
        let unreadable = self.store.unreadable().and_then(|it| Some(it).max(covered()));
        unreadable.or(self.upkeep.damaged_upto).filter(|it| !self.store.is_purged(it.0))
    }
}
