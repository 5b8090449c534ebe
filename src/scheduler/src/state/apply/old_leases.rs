//! Records the [leases of an old cluster](crate::state::old_leases), whichever way this one has
//! continued from older data, and ends the wait for them.

use std::sync::Arc;

use super::turn::Turn;
use crate::id::JobName;
use crate::model::predecessors::Extent;
use crate::state::State;
use crate::state::command_result::Applied;
use crate::state::level::Level;

impl State {
    /// Records the leases of all jobs, at the end of a recovery.
    pub(super) fn await_all_leases(&mut self, turn: &Turn) {
        if self.level >= Level::OLD_CLUSTER {
            let leases = self.leases_of(turn.stamp, self.catalog.leased());
            let old = Arc::make_mut(&mut self.incidents.old_leases);
            old.add(turn.stamp, leases);
            old.note_replacement(turn.stamp, turn.index);
        }
    }

    /// Records the leases of the jobs that this entry has restored from another cluster.
    pub(super) fn await_restored_leases(&mut self, turn: &Turn) {
        let restored = turn.edits.iter().filter_map(|edit| {
            Some((&edit.after.job()?.name, edit.progress.as_ref()?.awaits_leases?))
        });
        let (jobs, extents): (Vec<_>, Vec<_>) = restored.unzip();
        if self.level < Level::OLD_CLUSTER || jobs.is_empty() {
            return;
        }
        let leases = self.leases_of(turn.stamp, jobs);
        let old = Arc::make_mut(&mut self.incidents.old_leases);
        old.add(turn.stamp, leases);
        if extents.contains(&Extent::Cluster) {
            old.note_replacement(turn.stamp, turn.index);
            // An earlier backup is one of the empty cluster.
            self.incidents.backup = None;
        }
    }

    /// Keeps a job that gets another name waiting for what an old cluster has left of it.
    pub(super) fn rename_in_old_leases(&mut self, from: &JobName, to: &JobName) {
        let is_old = self.job(from).is_some_and(|job| self.gaps_of(job).next().is_some());
        if is_old && self.level >= Level::OLD_CLUSTER {
            Arc::make_mut(&mut self.incidents.old_leases).rename(from, to);
        }
    }

    /// Ends the wait for the old leases of these jobs, or without any for those of all jobs.
    pub(super) fn release_old_leases(&mut self, jobs: &[JobName]) -> Applied {
        Arc::make_mut(&mut self.incidents.old_leases).release(jobs);
        Applied::SettingsChanged
    }
}
