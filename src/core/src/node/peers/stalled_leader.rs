//! A leader without a quorum must not keep the others from electing one.
//!
//! Raft's leader sends heartbeats even if no answer reaches it, as when sessions hang in one
//! direction. A voter that hears them neither campaigns nor votes. But such a leader also says that
//! it does not lead. If that lasts, and an election may succeed, the voter drops its messages for a
//! while, as a network could. Then it listens again, in case that leader is the only one to be had.

use super::Peers;
use crate::consensus::{Ballot, Message};
use crate::id::{NodeId, Term};
use crate::node::replica::Replica;
use crate::quorum;
use crate::time::Mono;

/// For how many leases a voter follows a leader without a quorum. A new one needs a moment.
const FOLLOWED_FOR: u32 = 4;

/// For how many leases it then drops that leader's messages.
const IGNORED_FOR: u32 = 10;

#[derive(Debug, Default)]
pub(super) struct StalledLeader {
    /// The leader that this voter hears although it has no quorum, and since when.
    heard: Option<(NodeId, Mono)>,
    /// The leader whose messages are dropped, its term, and until when.
    ignored: Option<(NodeId, Term, Mono)>,
}

impl Peers {
    /// Returns whether Raft has to get this message.
    pub(in crate::node) fn heeds(
        &mut self,
        now: Mono,
        from: NodeId,
        message: &Message,
        replica: &Replica,
    ) -> bool {
        let (me, term) = (self.id(), self.raft.term);
        let is_stalled = |leader: &NodeId| *leader != me && self.leadership.has_disclaimed(*leader);
        let stalled = &mut self.stalled_leader;
        stalled.ignored.take_if(|(id, of, until)| !is_stalled(id) || *of != term || now >= *until);
        let leader = self.raft.leader.filter(is_stalled).filter(|_| stalled.ignored.is_none());
        let since = stalled.heard.filter(|(id, _)| Some(*id) == leader).map_or(now, |(_, at)| at);
        stalled.heard = leader.map(|leader| (leader, since));
        if let (Some(leader), Some(engine)) = (leader, replica.engine())
            && now >= since + engine.lease() * FOLLOWED_FOR
            && self.may_replace(leader, from, message)
        {
            self.stalled_leader.ignored = Some((leader, term, now + engine.lease() * IGNORED_FOR));
        }
        let renews_lease = matches!(message, Message::Heartbeat { .. } | Message::Append { .. });
        !renews_lease || self.stalled_leader.ignored.is_none_or(|(leader, ..)| leader != from)
    }

    /// Returns whether this voter can help to elect another leader: a third one asks for its vote,
    /// or it has sessions with a quorum.
    fn may_replace(&self, leader: NodeId, from: NodeId, message: &Message) -> bool {
        let (me, voters) = (self.id(), &self.raft.voters);
        let is_asked =
            from != leader && matches!(message, Message::Vote { ballot: Ballot::Pre, .. });
        let others =
            voters.iter().filter(|id| **id != leader && (**id == me || self.is_linked(**id)));
        let can_vote = voters.contains(&me) && !self.me().disk_full && self.raft.doubt.is_none();
        can_vote && (is_asked || others.count() >= quorum::size(voters.len()))
    }
}
