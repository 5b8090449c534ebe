//! Fetches a snapshot or a history from another server, one chunk at a time.
//!
//! Both hold only committed entries, so any server can give them, and no leader is needed. That
//! matters when the damaged servers are the majority.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Repair, RepairEffect};
use crate::consensus::Reach;
use crate::id::NodeId;
use crate::node::peers::Peers;
use crate::node::repair_io::{Chunk, Offer, RepairMessage, RepairTask, Wanted};
use crate::node::replica::Replica;
use crate::time::Mono;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// A transfer without progress ends after this time. Absent voters are awaited as long.
const PATIENCE: Duration = Duration::from_secs(30);

/// The search for data that this server lacks.
#[derive(Debug, Default)]
pub(super) struct Fetch {
    transfer: Option<Transfer>,
    /// The number of the last transfer.
    number: u64,
    /// The servers with a gap that have nothing to add.
    useless: BTreeSet<NodeId>,
    /// Since when no server with whole data is connected.
    alone_since: Option<Mono>,
    /// The time at which the search continues; `None` while nothing is missing.
    pub(super) due: Option<Mono>,
}

#[derive(Debug)]
struct Transfer {
    peer: NodeId,
    /// The last chunk of a history. It waits until this server has applied as many entries, since
    /// two histories can be merged only at the same entry.
    last: Option<Chunk>,
}

impl Repair {
    pub(super) fn on_new_gap(&mut self, has_gap: bool) {
        self.health.has_gap = has_gap;
        self.accept_gap(false);
        self.fetch.useless.clear();
    }

    pub(super) fn run_fetch(&mut self, now: Mono, peers: &Peers, replica: &Replica) {
        let is_due = self.fetch.due.is_none_or(|due| now >= due);
        if let Some(transfer) = &mut self.fetch.transfer {
            let is_reached =
                |it: &mut Chunk| self.health.lacks_snapshot || it.upto <= replica.applied();
            if let Some(last) = transfer.last.take_if(is_reached) {
                self.task(RepairTask::Take(self.fetch.number, last));
            } else if is_due || !peers.is_linked(transfer.peer) {
                self.end_transfer(now);
            }
        } else if !self.health.has_gap && !self.health.lacks_snapshot {
            (self.fetch.due, self.fetch.alone_since) = (None, None);
            self.accept_gap(false);
        } else if is_due {
            self.search(now, peers, replica);
        }
    }

    fn search(&mut self, now: Mono, peers: &Peers, replica: &Replica) {
        let (fetch, needs_snapshot, raft) =
            (&mut self.fetch, self.health.lacks_snapshot, replica.raft());
        let servers = || {
            peers
                .linked()
                .map(|(_, peer)| &peer.hello)
                .filter(|it| it.server && peers.is_in_our_cluster(it.id))
        };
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
        let gives_up = chosen.is_empty() && raft.leader.is_some() && (knows_all || has_waited);
        if gives_up {
            chosen.extend(partial.into_iter().filter(|id| !fetch.useless.contains(id)));
        }
        fetch.due = Some(now + PAUSE);
        if let Some(&peer) = chosen.get(fetch.number as usize % chosen.len().max(1)) {
            fetch.number += 1;
            (fetch.transfer, fetch.due) =
                (Some(Transfer { peer, last: None }), Some(now + PATIENCE));
            self.task(RepairTask::Fetch(self.fetch.number));
            self.accept_gap(false);
        } else if gives_up {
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
        if std::mem::replace(&mut self.health.is_gap_final, is_final) != is_final {
            self.task(RepairTask::AcceptGap(is_final));
        }
    }

    pub(super) fn on_wanted(&mut self, now: Mono, number: u64, wanted: Wanted) {
        match &self.fetch.transfer {
            Some(_) if number != self.fetch.number => {}
            Some(_) if wanted == Wanted::Nothing => self.end_transfer(now),
            Some(transfer) => {
                self.fetch.due = Some(now + PATIENCE);
                self.send(transfer.peer, RepairMessage::Ask(number, wanted));
            }
            None => {}
        }
    }

    pub(super) fn on_offer(&mut self, now: Mono, from: NodeId, number: u64, offer: Offer) {
        let Some(transfer) = &mut self.fetch.transfer else { return };
        if (from, number) != (transfer.peer, self.fetch.number) {
            return;
        }
        self.fetch.due = Some(now + PATIENCE);
        match offer {
            Offer::Chunk(chunk) if chunk.is_last => transfer.last = Some(chunk),
            Offer::Chunk(chunk) => self.task(RepairTask::Take(number, chunk)),
            Offer::Later => self.end_transfer(now),
            Offer::Useless => {
                self.fetch.useless.insert(from);
                self.end_transfer(now);
            }
        }
    }

    /// Ends the transfer from `peer`, whose session has ended.
    pub(super) fn lose_source(&mut self, now: Mono, peer: NodeId) {
        if self.fetch.transfer.as_ref().is_some_and(|it| it.peer == peer) {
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
