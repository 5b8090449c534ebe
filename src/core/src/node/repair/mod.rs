//! Decides how a node repairs damaged data, and what it says about it meanwhile: [`Repair`].
//!
//! | damage | repair |
//! |---|---|
//! | a log segment or the snapshot, while the node runs | a new snapshot from memory |
//! | the snapshot that the log needs, at a start | [fetched](fetch); then the node starts again |
//! | a gap in the history | what other servers have is merged; the rest is reported as lost |
//! | a history that [differs](compare) from that of a majority | fetched |
//! | a state that differs from that of a majority | the node rejoins under a new id |

mod compare;
mod fetch;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::compare::{Comparison, Verdict};
use self::fetch::{Fetch, SnapshotRules};
use super::peers::Peers;
use super::peers::message::Hello;
use super::repair_io::{
    FileReport, Offer, RepairCounts, RepairEvent, RepairMessage, RepairTask, StorageHealth, Wanted,
};
use super::replica::{Replica, TICK};
use crate::id::{LogIndex, NodeId};
use crate::state::State;
use crate::time::{Mono, Wall};

/// An action of the node for a repair.
#[derive(Debug)]
pub(super) enum RepairEffect {
    Task(RepairTask),
    Send(NodeId, RepairMessage),
    DiscardEntries(Option<LogIndex>),
    RewriteSnapshot,
    Snapshots(SnapshotRules),
    /// Start again with the same id.
    Restart,
    /// Start again with a new id, for this reason.
    Rejoin(&'static str),
}

/// The repairs of a node. See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Repair {
    /// The time between two comparisons; `None` if the driver carries out no repairs.
    interval: Option<Duration>,
    health: StorageHealth,
    files: FileReport,
    fetch: Fetch,
    comparison: Comparison,
    /// The servers for which the storage may hold something open.
    serving: BTreeSet<NodeId>,
    is_admitted: bool,
    effects: VecDeque<RepairEffect>,
}

impl Repair {
    pub(super) fn new(lacks_snapshot: bool) -> Self {
        Self {
            health: StorageHealth { lacks_snapshot, ..StorageHealth::default() },
            ..Self::default()
        }
    }

    pub(super) fn set_interval(&mut self, interval: Option<Duration>) {
        self.interval = interval;
    }

    /// Returns what the node says of its storage; `None` if it takes no part in repairs.
    pub(super) fn health(&self, is_stalled: bool, is_repairing: bool) -> Option<StorageHealth> {
        let StorageHealth { lacks_snapshot, has_gap, is_gap_final, .. } = self.health;
        self.interval.map(|_| StorageHealth {
            is_damaged: self.files.is_damaged
                || is_repairing
                || lacks_snapshot
                || (has_gap && !is_gap_final),
            is_stalled: self.files.is_stalled || is_stalled,
            is_unchecked: self.files.is_unchecked,
            ..self.health
        })
    }

    pub(super) fn counts(&self) -> RepairCounts {
        let Comparison { comparisons, differences, .. } = self.comparison;
        RepairCounts { files: self.files, comparisons, differences }
    }

    pub(super) fn poll_effect(&mut self) -> Option<RepairEffect> {
        self.effects.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.fetch.due
    }

    pub(super) fn run(&mut self, now: Mono, peers: &Peers, replica: &Replica) {
        if self.interval.is_none() {
            return;
        }
        if !self.is_admitted && has_whole_cluster(peers, replica) {
            self.is_admitted = true;
            self.task(RepairTask::Admitted);
        }
        self.run_fetch(now, peers, replica);
        let is_repaired = |id: NodeId| {
            let health = if id == peers.id() {
                Some(self.health)
            } else {
                peers.hello_of(id).and_then(|it| it.storage)
            };
            health.is_some_and(|it| it.has_gap)
        };
        self.health.differs =
            self.comparison.is_disputed(peers.id(), &replica.raft().voters, &is_repaired);
    }

    /// Returns the task to calculate digests, if `state` is the first of an interval. `before` is
    /// the time of the previous entry. All servers see the same times, so they need no agreement.
    pub(super) fn digest_task(&self, before: Wall, state: Arc<State>) -> Option<RepairTask> {
        let every = self.interval?.as_secs().next_multiple_of(TICK.as_secs());
        let period = |at: Wall| at.saturating_since(Wall::EPOCH).as_secs().checked_div(every);
        let is_first = before > Wall::EPOCH && period(before) < period(state.last_stamp());
        is_first.then(|| RepairTask::Digest(state, self.comparison.history_after()))
    }

    pub(super) fn on_event(
        &mut self,
        now: Mono,
        event: RepairEvent,
        peers: &Peers,
        replica: &Replica,
    ) {
        match event {
            RepairEvent::Files(files) => {
                self.files = files;
                self.effects.push_back(RepairEffect::DiscardEntries(files.damaged_upto));
            }
            // The part `storage` times the work.
            RepairEvent::Began(_) | RepairEvent::Progress(_) | RepairEvent::Ended(_) => {}
            RepairEvent::HistoryGap(has_gap) => self.on_new_gap(has_gap),
            RepairEvent::Wants(number, wanted) => self.on_wanted(now, number, wanted, peers),
            RepairEvent::Served(peer, number, offer) => self.answer(peer, number, offer, peers),
            RepairEvent::Merged(number) => self.on_merged(number),
            RepairEvent::RewriteSnapshot => self.effects.push_back(RepairEffect::RewriteSnapshot),
            RepairEvent::SnapshotFetched => self.effects.push_back(RepairEffect::Restart),
            RepairEvent::Digests(digests) => {
                for id in replica.raft().members.keys().filter(|id| **id != peers.id()) {
                    self.send(*id, RepairMessage::Digests(digests));
                }
                self.comparison.on_own(digests);
                self.compare(peers, replica);
            }
        }
    }

    pub(super) fn on_message(
        &mut self,
        now: Mono,
        from: NodeId,
        message: RepairMessage,
        peers: &Peers,
        replica: &Replica,
    ) {
        let Some(sender) = peers.hello_of(from) else { return };
        if self.interval.is_none()
            || !sender.server
            || !peers.me().server
            || !peers.is_in_our_cluster(from)
        {
            return;
        }
        match message {
            RepairMessage::Ask(
                number,
                Wanted::History(least, _)
                | Wanted::Snapshot(least)
                | Wanted::SnapshotRest(least, ..),
            ) if replica.raft().applied < Some(least) => {
                self.send(from, RepairMessage::Answer(number, Offer::Later));
            }
            RepairMessage::Ask(number, wanted) => {
                self.serving.insert(from);
                self.task(RepairTask::Serve(from, number, wanted));
            }
            RepairMessage::Answer(number, offer) => self.on_offer(now, from, number, offer),
            // Another version may encode the same state differently.
            RepairMessage::Digests(_) if sender.version != peers.me().version => {}
            RepairMessage::Digests(digests) => {
                self.comparison.on_other(from, digests);
                self.compare(peers, replica);
            }
        }
    }

    pub(super) fn on_peer_lost(&mut self, now: Mono, peer: NodeId) {
        self.lose_source(now, peer);
        if self.serving.remove(&peer) {
            self.task(RepairTask::Serve(peer, 0, Wanted::Nothing));
        }
    }

    fn compare(&mut self, peers: &Peers, replica: &Replica) {
        let Some(verdicts) = self.comparison.judge(peers.id(), &replica.raft().voters) else {
            return;
        };
        match verdicts {
            // Snapshot and log may both be the cause, and the majority has all that is committed.
            [Verdict::Wrong, _] => self
                .effects
                .push_back(RepairEffect::Rejoin("its state differs from that of a majority")),
            [_, Verdict::Wrong] => self.task(RepairTask::DistrustHistory),
            [_, Verdict::Right | Verdict::Disputed] => {}
        }
    }

    fn task(&mut self, task: RepairTask) {
        self.effects.push_back(RepairEffect::Task(task));
    }

    fn send(&mut self, to: NodeId, message: RepairMessage) {
        self.effects.push_back(RepairEffect::Send(to, message));
    }
}

/// Returns whether this server has a leader, and neither that nor another server lacks any data.
/// Until then, what this server has set aside may be the last copy of some records.
fn has_whole_cluster(peers: &Peers, replica: &Replica) -> bool {
    let is_whole =
        |it: &Hello| it.storage.is_none_or(|it| !(it.is_damaged || it.has_gap || it.differs));
    let hellos = peers.linked().map(|(_, peer)| &peer.hello);
    replica.raft().leader.and_then(|id| peers.hello_of(id)).is_some_and(is_whole)
        && hellos.filter(|it| it.server && peers.is_in_our_cluster(it.id)).all(is_whole)
}
