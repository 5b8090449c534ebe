//! Shows the logs of the servers to the checkers that are part of the simulated cluster.

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{LogIndex, NodeId, NodeName, Term};
use cronclave_core::state::level::Level;

use super::Checkers;
use crate::check::exemptions::Exemption;
use crate::check::raft::disks::Image;
use crate::check::raft::log_entries::Config;

impl Checkers {
    /// A node has a new address, which gossip ignores until it has found the node's copy dead.
    pub(crate) fn on_displaced(&mut self, node: &NodeName) {
        self.availability.on_unheard(self.judge.at + Duration::from_secs(10), node);
    }

    /// A node starts, with a version that knows this level.
    pub(crate) fn on_version(&mut self, node: &NodeName, level: Level) {
        self.model.old_nodes.remove(node);
        self.model.old_nodes.extend((level < Level::KNOWN).then(|| (node.clone(), level)));
    }

    /// Returns the level of the committed log.
    pub(crate) fn level(&self) -> Level {
        self.model.level
    }

    /// Returns whether the disk of a machine is what its node has written, in the one cluster.
    pub(crate) fn follows_log_of(&self, host: usize) -> bool {
        self.is_one_log && self.disks.machine(host).is_up
    }

    /// A disk that was not lost is read again: it must still hold what it held.
    pub(super) fn compare_image(&mut self, host: usize, image: &Image) {
        let machine = self.disks.machine(host);

        // A cut never loses a vote.
        self.election.on_reread(&mut self.judge, machine, image, machine.is_damaged);
        if self.is_one_log {
            self.committed_entries.on_reread(&mut self.judge, machine, image, machine.is_damaged);
            let foreign = machine.foreign_in(image);
            self.log_matching.on_reread(&mut self.judge, machine.id, foreign);
        }
    }

    /// The disk of a server has damaged a snapshot that it sends.
    pub(crate) fn on_damaged_snapshot(&mut self, sender: NodeId, file: Option<LogIndex>) {
        self.committed_entries.damaged_snapshots.extend(file.map(|index| (sender, index)));
    }

    /// Returns the fault of a disk for which the node on `host` may now reject a message of `peer`.
    pub(super) fn excuse_for_rejection(&self, host: usize, peer: NodeId) -> Option<Exemption> {
        let machine = self.disks.machine(host);
        let committed = machine.status.as_ref().and_then(|it| it.committed);
        let mut damaged = self.committed_entries.damaged_snapshots.iter();
        if damaged.any(|(sender, index)| *sender == peer && committed < Some(*index)) {
            return Some(Exemption::SnapshotDamaged);
        }
        let lost = machine.id.and_then(|id| self.lost_terms.get(&id));
        lost.is_some_and(|term| *term >= machine.written.term())
            .then_some(Exemption::OwnVoteForgotten)
    }

    /// The machine `host` loses synced data. With a majority of the disks, the common log is gone.
    pub(super) fn on_disk_lost(&mut self, host: usize) {
        let machine = self.disks.machine(host);
        if let Some(id) = machine.id {
            let term = self.lost_terms.entry(id).or_default();
            *term = machine.written.term().max(*term);
        }
        self.lost_disks.insert(host);
        let is_majority = self.setup.losses_max.is_some_and(|max| self.lost_disks.len() > max);
        self.is_one_log &= !Exemption::MajorityOfDisksLost.allows(is_majority);
    }

    /// Returns the synced part of a machine's log.
    pub(crate) fn durable_log(&self, host: usize) -> &Image {
        &self.disks.machine(host).durable
    }

    /// Returns whether a node has synced a committed entry, also on a disk that is lost by now.
    pub(crate) fn had_durably(&self, id: NodeId, index: LogIndex) -> bool {
        self.disks.has_durably(id, index, self.commits.at(index))
    }

    /// Returns whether an entry was committed in this term or a later one.
    pub(crate) fn has_commit_in(&self, term: Term) -> bool {
        self.commits.last_before(term) < self.commits.watermark()
    }

    /// Returns the last configuration in a machine's log, and the later ones in any log.
    pub(crate) fn configs_from(&self, host: usize) -> impl Iterator<Item = &Arc<Config>> {
        self.entries.configs_from(self.written_log(host).config().map_or(LogIndex(0), |it| it.0))
    }

    /// Returns the committed configuration at the entry `since`, and the later ones.
    pub(crate) fn committed_configs_since(&self, since: Option<LogIndex>) -> Vec<&Arc<Config>> {
        let mut configs = Vec::new();
        for index in (0..self.commits.next().0).map(LogIndex) {
            if let Some(config) =
                self.commits.at(index).and_then(|it| self.entries.config(index, it))
            {
                configs.retain(|_| Some(index) > since);
                configs.push(config);
            }
        }
        configs
    }
}
