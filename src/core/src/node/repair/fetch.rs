//! Fetches a snapshot or a history from another server, one chunk at a time.
//!
//! Both hold only committed entries, so any server can give them, and no leader is needed. That
//! matters when the damaged servers are the majority.
//!
//! Any server may have records that this one lacks, even inside its own gap or while it is behind.
//! So a gap is final only when the history of each connected server has been merged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_history::store::BLOCK_LEN_MAX;

use super::{Repair, RepairEffect};
use crate::consensus::Reach;
use crate::id::{LogIndex, NodeId};
use crate::node::peers::Peers;
use crate::node::peers::message::Hello;
use crate::node::repair_io::{Chunk, Offer, RepairMessage, RepairTask, Wanted};
use crate::node::replica::Replica;
use crate::planted::stress::{Limit, limit};
use crate::quorum;
use crate::state::level::Level;
use crate::time::Mono;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// A transfer without progress ends after this time. Absent voters are awaited as long.
const PATIENCE: Duration = Duration::from_secs(30);

/// Bytes of a chunk in one message. A heartbeat has to wait for a message that has begun to leave.
const PART_LEN: usize = 30 << 10;

/// A server that has put off this many requests is behind, and is asked for what it has.
const REFUSALS_MAX: u32 = 3;

/// The search for data that this server lacks.
#[derive(Debug, Default)]
pub(super) struct Fetch {
    transfer: Option<Transfer>,
    /// The number of the last transfer.
    number: u64,
    /// The results with each server, since it has connected or the gap has changed.
    asked: BTreeMap<NodeId, Asked>,
    /// The server whose transfer was interrupted. Only it has the rest of its snapshot.
    interrupted: Option<NodeId>,
    /// Since when no server with whole data is connected.
    alone_since: Option<Mono>,
    /// Whether the present gap has been final. Absent voters are not awaited again then.
    was_final: bool,
    /// The time at which the search continues; `None` while nothing is missing.
    pub(super) due: Option<Mono>,
    /// The rules for snapshots that the engine knows.
    rules: SnapshotRules,
}

/// What the requests to one server have brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    /// It has put off this many.
    Refused(u32),
    /// All that it had while it was behind.
    Behind,
    /// All that it has.
    Merged,
}

/// How snapshots have to respect a repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::node) struct SnapshotRules {
    /// Whether a history is being merged, which a snapshot would interrupt.
    pub(in crate::node) is_postponed: bool,
    /// The only servers that may get a snapshot, if not all may.
    pub(in crate::node) receivers: Option<BTreeSet<NodeId>>,
}

#[derive(Debug)]
struct Transfer {
    peer: NodeId,
    /// The entry that the history of this server had reached when it asked.
    own_upto: LogIndex,
    /// Whether an older history is accepted.
    takes_older: bool,
    /// Whether the last chunk belongs to an older history.
    is_older: bool,
    /// The beginning of the next chunk.
    parts: Vec<u8>,
    /// A chunk of a history waits until this server has applied as many entries, since two
    /// histories are compared at the same entry.
    chunk: Option<Chunk>,
}

/// Returns whether this server and `peer` both know the messages and the merge of level 12.
fn merges(peers: &Peers, peer: NodeId) -> bool {
    peers.hello_of(peer).is_some_and(|it| it.level.min(peers.me().level) >= Level::MERGED_HISTORIES)
}

fn linked_servers(peers: &Peers) -> impl Iterator<Item = &Hello> {
    let linked = peers.linked().map(|(_, peer)| &peer.hello);
    linked.filter(|it| it.server && peers.is_in_our_cluster(it.id))
}

impl Repair {
    pub(super) fn on_new_gap(&mut self, has_gap: bool) {
        self.health.has_gap = has_gap;
        self.accept_gap(false);
        self.fetch.asked.clear();
        self.fetch.was_final = false;
    }

    pub(super) fn run_fetch(&mut self, now: Mono, peers: &Peers, replica: &Replica) {
        let is_due = self.fetch.due.is_none_or(|due| now >= due);
        if let Some(transfer) = &mut self.fetch.transfer {
            let is_reached =
                |it: &mut Chunk| self.health.lacks_snapshot || it.upto <= replica.applied();
            if let Some(chunk) = transfer.chunk.take_if(is_reached) {
                self.task(RepairTask::Take(self.fetch.number, chunk));
            } else if is_due || !peers.is_linked(transfer.peer) {
                self.end_transfer(now);
            }
        } else if !self.health.has_gap && !self.health.lacks_snapshot {
            (self.fetch.due, self.fetch.alone_since) = (None, None);
            self.accept_gap(false);
        } else if is_due {
            self.search(now, peers, replica);
        }
        let rules = SnapshotRules {
            is_postponed: self.fetch.transfer.is_some(),
            receivers: self.health.has_gap.then(|| self.snapshot_receivers(peers, replica)),
        };
        if self.fetch.rules != rules {
            self.fetch.rules = rules.clone();
            self.effects.push_back(RepairEffect::Snapshots(rules));
        }
    }

    /// Returns the servers that may get a snapshot whose history has a gap. Older versions delete
    /// their own history for it. So 0.7.0 has to send that first, and 0.6.0, which cannot, gets a
    /// snapshot only if there is no quorum without it.
    fn snapshot_receivers(&self, peers: &Peers, replica: &Replica) -> BTreeSet<NodeId> {
        let voters = &replica.raft().voters;
        let able = linked_servers(peers).filter(|it| it.storage.is_some()).map(|it| it.id);
        let able = able.chain([peers.id()]).filter(|id| voters.contains(id)).count();
        let may_get = |it: &&Hello| match (it.storage, self.fetch.asked.get(&it.id)) {
            (None, _) => !quorum::is_reached(able, voters.len()),
            (Some(_), Some(Asked::Behind | Asked::Merged)) => true,
            (Some(_), Some(Asked::Refused(_)) | None) => it.level >= Level::MERGED_HISTORIES,
        };
        linked_servers(peers).filter(may_get).map(|it| it.id).collect()
    }

    fn search(&mut self, now: Mono, peers: &Peers, replica: &Replica) {
        let (fetch, needs_snapshot, raft) =
            (&mut self.fetch, self.health.lacks_snapshot, replica.raft());
        // Each transfer stops the reads of the history. So a final gap is not opened again for a
        // new server that has no entries yet. One of 0.7.0 gets a snapshot only after it was asked.
        let was_final = fetch.was_final;
        let is_new = |it: &Hello| it.footing.last.is_none() && merges(peers, it.id);
        let servers = || linked_servers(peers).filter(move |it| !(was_final && is_new(it)));
        let sources = |has_gap: bool| {
            let able = servers()
                .filter_map(|it| Some((it.id, it.storage?)))
                .filter(|it| !it.1.lacks_snapshot);
            Vec::from_iter(
                able.filter(|it| (it.1.has_gap && !needs_snapshot) == has_gap).map(|it| it.0),
            )
        };
        let (mut chosen, partial) = (sources(false), sources(true));
        fetch.alone_since = chosen.is_empty().then(|| fetch.alone_since.unwrap_or(now));
        let has_waited = fetch.alone_since.is_some_and(|since| now >= since + PATIENCE);
        let knows_all = raft.voters.iter().all(|id| *id == peers.id() || partial.contains(id));
        // A whole copy is better than a merge, and may be on a voter that is about to connect.
        let awaits_nobody = knows_all || has_waited || was_final;
        let gives_up = chosen.is_empty() && raft.leader.is_some() && awaits_nobody;
        if gives_up {
            let is_open = |id: &NodeId| fetch.asked.get(id) != Some(&Asked::Merged);
            chosen.extend(partial.into_iter().filter(is_open));
        }
        fetch.due = Some(now + PAUSE);
        let next = chosen.get(fetch.number as usize % chosen.len().max(1)).copied();
        if let Some(peer) = fetch.interrupted.take_if(|it| chosen.contains(it)).or(next) {
            let takes_older = fetch.asked.get(&peer) == Some(&Asked::Refused(REFUSALS_MAX));
            let (own_upto, is_older, parts, chunk) = Default::default();
            fetch.number += 1;
            fetch.transfer = Some(Transfer { peer, own_upto, takes_older, is_older, parts, chunk });
            fetch.due = Some(now + PATIENCE);
            self.task(RepairTask::Fetch(self.fetch.number));
            self.accept_gap(false);
        } else if gives_up {
            if let (false, Some(state)) = (self.health.is_gap_final, replica.shared_state()) {
                self.task(RepairTask::AssignStrays(state, replica.applied()));
            }
            self.accept_gap(true);
        } else if needs_snapshot
            && has_waited
            && servers().any(|it| it.storage.is_none() && it.standing.reach == Reach::Growing)
        {
            // Servers of 0.6.0 send a snapshot only to a new server. They have a leader.
            self.effects.push_back(RepairEffect::Rejoin("its snapshot is lost"));
        }
    }

    fn accept_gap(&mut self, is_final: bool) {
        self.fetch.was_final |= is_final;
        if std::mem::replace(&mut self.health.is_gap_final, is_final) != is_final {
            self.task(RepairTask::AcceptGap(is_final));
        }
    }

    pub(super) fn on_wanted(&mut self, now: Mono, number: u64, wanted: Wanted, peers: &Peers) {
        let Some(transfer) = self.fetch.transfer.as_mut() else { return };
        let peer = transfer.peer;
        let wanted = match wanted {
            _ if number != self.fetch.number => return,
            Wanted::Nothing => return self.end_transfer(now),
            Wanted::History(upto, gap) => {
                transfer.own_upto = upto;
                Wanted::History(if transfer.takes_older { LogIndex(0) } else { upto }, gap)
            }
            Wanted::MoreExcept(_) if !merges(peers, peer) => Wanted::More,
            Wanted::SnapshotRest(least, ..) if !merges(peers, peer) => Wanted::Snapshot(least),
            Wanted::Snapshot(_)
            | Wanted::SnapshotRest(..)
            | Wanted::More
            | Wanted::MoreExcept(_) => wanted,
        };
        self.fetch.due = Some(now + PATIENCE);
        self.send(peer, RepairMessage::Ask(number, wanted));
    }

    /// Sends an answer of the storage, a long chunk in several messages.
    pub(super) fn answer(&mut self, to: NodeId, number: u64, mut offer: Offer, peers: &Peers) {
        let len = limit(Limit::ChunkBytes, PART_LEN);
        while let Offer::Chunk(chunk) = &mut offer
            && chunk.bytes.len() > len
            && merges(peers, to)
        {
            self.send(to, RepairMessage::Answer(number, Offer::Part(chunk.bytes.split_to(len))));
        }
        self.send(to, RepairMessage::Answer(number, offer));
    }

    pub(super) fn on_offer(&mut self, now: Mono, from: NodeId, number: u64, offer: Offer) {
        let Some(transfer) = &mut self.fetch.transfer else { return };
        if (from, number) != (transfer.peer, self.fetch.number) {
            return;
        }
        self.fetch.due = Some(now + PATIENCE);
        match offer {
            Offer::Part(bytes) if transfer.parts.len() < BLOCK_LEN_MAX => {
                transfer.parts.extend_from_slice(&bytes);
            }
            Offer::Chunk(chunk) => {
                transfer.parts.extend_from_slice(&chunk.bytes);
                transfer.is_older = chunk.upto < transfer.own_upto;
                let bytes = std::mem::take(&mut transfer.parts).into();
                transfer.chunk = Some(Chunk { bytes, ..chunk });
            }
            Offer::Later | Offer::Useless | Offer::Part(_) => {
                let asked = self.fetch.asked.entry(from).or_insert(Asked::Refused(0));
                *asked = match *asked {
                    // It has applied nothing at all.
                    _ if transfer.takes_older => Asked::Behind,
                    Asked::Refused(count) => Asked::Refused(REFUSALS_MAX.min(count + 1)),
                    Asked::Behind | Asked::Merged => *asked,
                };
                self.end_transfer(now);
            }
        }
    }

    pub(super) fn on_merged(&mut self, number: u64) {
        if let Some(transfer) = self.fetch.transfer.as_ref().filter(|_| number == self.fetch.number)
        {
            let asked = if transfer.is_older { Asked::Behind } else { Asked::Merged };
            self.fetch.asked.insert(transfer.peer, asked);
        }
    }

    /// Ends the transfer from `peer`, whose session has ended. It may come back with more.
    pub(super) fn lose_source(&mut self, now: Mono, peer: NodeId) {
        self.fetch.asked.remove(&peer);
        if self.fetch.transfer.as_ref().is_some_and(|it| it.peer == peer) {
            self.fetch.interrupted = Some(peer);
            self.end_transfer(now);
        }
    }

    fn end_transfer(&mut self, now: Mono) {
        let Some(Transfer { peer, .. }) = self.fetch.transfer.take() else { return };
        self.fetch.due = Some(now + PAUSE);
        self.send(peer, RepairMessage::Ask(self.fetch.number, Wanted::Nothing));
        self.task(RepairTask::Abort);
    }
}
