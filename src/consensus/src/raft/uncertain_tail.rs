//! Voting rules for a server whose log was cut at its start.
//!
//! A server that had to cut the end of its log during recovery does not know whether it had
//! acknowledged the entries it cut. It is *in doubt* ([`Doubt`](crate::codec::record::Doubt)). Such
//! an entry may be committed because of the acknowledgement, so the server must not help a
//! candidate that lacks the entry. While in doubt it grants no votes or pre-votes, accepts no
//! leadership transfer and does not campaign. The doubt ends when
//!
//! - the server follows a leader, and its log holds everything that this leader has committed,
//!   including an entry of the leader's own term, and everything that the leader believes it to
//!   hold; or
//! - every voter answers, the voters that are not in doubt cannot elect a leader by themselves, and
//!   no voter has a longer log than this server. Then no server can know more. If another voter
//!   has a longer log, this server stays in doubt, and votes only for a candidate whose log is at
//!   least as long as that one.
//!
//! The end of the doubt is durable before the server votes normally again. The decisions are the
//! pure functions of [`doubt_rules`](super::doubt_rules).
//!
//! A server in doubt accepts appends. Its reply says that its log matches the leader's up to this
//! entry and is durable there, which is true whatever it lost before. A vote would say that its log
//! holds everything that it ever acknowledged, which may be false. The server's own vote is never
//! in doubt: the log syncs it twice before it counts, so damage to it is always detected. So
//! a server without a vote has acknowledged nothing, and is in no doubt.

use super::doubt_rules::{is_caught_up, may_vote, outlook, settlement};
use super::effect::Effect;
use super::engine::Engine;
use super::machine::Machine;
use super::message::{Ballot, Message, TransferRefused};
use super::peer_log_state::{PeerLogState, Reach, Trust, Voters, Waiting, reach_of};
use super::store::Known;
use super::types::{LogId, Vote, index_of, term_of};
use crate::id::{LogIndex, NodeId, Term};

impl<M: Machine> Engine<M> {
    /// Returns the state of this server's log, which is sent to all peers at the start of a session
    /// and whenever it changes.
    pub fn standing(&self) -> PeerLogState {
        let trust = match self.store.doubt() {
            Some(_) => Trust::InDoubt,
            None => Trust::Sure,
        };
        // Under a leader the last entry changes all the time, and each change would be sent to all
        // peers.
        let reach = if self.status.leader.is_some() { Reach::Growing } else { self.reach() };
        let Some(reading) = self.reading() else {
            return PeerLogState { trust, membership: None, reach };
        };
        let stored = &reading.membership_config;
        let membership = stored.log_id().as_ref().map(|id| Voters {
            term: term_of(id),
            index: index_of(id),
            halves: stored.membership().get_joint_config().clone(),
        });
        PeerLogState { trust, membership, reach }
    }

    fn reach(&self) -> Reach {
        reach_of(self.store.last())
    }

    /// Stores a peer's report about its log. It is valid until the next report or the end of the
    /// session.
    pub fn on_standing(&mut self, peer: NodeId, log_state: PeerLogState) {
        self.idle_at = None;
        // A report is forgotten when its session ends. One without a session would never be, and
        // the peer would count as answering.
        if self.net.session(peer).is_none() {
            return;
        }
        let _entered = self.host.enter();
        self.net.allow_reversion(peer, log_state.trust);
        if let (Trust::InDoubt, Some(raft)) = (log_state.trust, self.raft()) {
            // Without this, openraft would take for granted that the peer still holds what it
            // confirmed.
            self.host.spawn(async move {
                // A node that is not the leader, or does not know the peer, has nothing to allow.
                drop(raft.trigger().allow_next_revert(&peer, true).await);
            });
        }
        self.doubts.peers.insert(peer, log_state);
    }

    /// Returns whether `peer` has reported that it is in doubt.
    pub fn is_in_doubt(&self, peer: NodeId) -> bool {
        self.doubts.is_in_doubt(peer)
    }

    /// Returns what this server waits for, if it is in doubt.
    pub fn waiting(&self) -> Option<Waiting> {
        self.store.doubt()?;
        self.outlook().err()
    }

    fn outlook(&self) -> Result<Reach, Waiting> {
        outlook(self.config.id, &self.standing(), &self.doubts.peers)
    }

    /// Returns the rejection of a request that a server in doubt must not grant.
    pub(crate) fn refuse_in_doubt(&mut self, message: &Message) -> Option<Message> {
        self.store.doubt()?;
        match message {
            Message::Vote { ballot, last, .. } if self.may_vote_for(*last) => {
                // A leader elected with this vote may lack the lost entries, so catching up with it
                // no longer proves that they are back. A pre-vote elects nobody.
                self.doubts.has_voted |= *ballot == Ballot::Binding;
                None
            }
            Message::Vote { rpc, .. } => {
                let vote = self.store.vote().unwrap_or_else(|| Vote::new(0, self.config.id));
                let last = self.store.last();
                Some(Message::VoteReply { rpc: *rpc, vote, granted: false, last })
            }
            // The target of a transfer campaigns at once, although its election timer is stopped.
            Message::Transfer { rpc, to, last, .. } if *to == self.config.id => {
                // openraft's closest reason: this disk may lack entries that matter.
                let (expected, actual) = (*last, None);
                let refused = Some(TransferRefused::LogNotFlushed { expected, actual });
                Some(Message::TransferReply { rpc: *rpc, refused })
            }
            Message::Transfer { .. }
            | Message::VoteReply { .. }
            | Message::TransferReply { .. }
            | Message::Heartbeat { .. }
            | Message::HeartbeatReply { .. }
            | Message::Append { .. }
            | Message::AppendReply { .. }
            | Message::SnapshotBegin { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotAck { .. }
            | Message::SnapshotReply { .. } => None,
        }
    }

    /// Returns whether a server in doubt may vote for a candidate whose log ends with `last`.
    fn may_vote_for(&self, last: Option<LogId>) -> bool {
        may_vote(&self.outlook(), reach_of(last))
    }

    /// Ends the doubt if one of the conditions in the [module](self) holds. The host must be
    /// entered.
    pub(crate) fn resolve_doubt(&mut self) {
        debug_assert!(!self.pending.is_dirty, "openraft has run since the last append");
        let Some(doubt) = self.store.doubt() else {
            // Reported only now that the end is durable. An earlier crash would bring the doubt
            // back.
            if let Some((doubt, how)) = self.doubts.settling.take() {
                self.effects.push(Effect::Settled { doubt, how });
            }
            return;
        };
        assert!(self.election_timer.is_stopped, "a server in doubt does not campaign");
        // The record that ends the doubt is being written, and one is enough.
        if self.doubts.settling.is_some() {
            return;
        }
        let (is_caught_up, has_voted) = (self.is_caught_up(), self.doubts.has_voted);
        let Some(how) = settlement(is_caught_up, has_voted, &self.outlook(), self.reach()) else {
            return;
        };
        self.doubts.settling = Some((doubt, how));
        self.store.end_doubt();
    }

    /// Returns whether this server follows the leader of the last heartbeat, and has
    /// [caught up](is_caught_up) with it.
    fn is_caught_up(&self) -> bool {
        let Some((vote, prev, commit)) = self.doubts.heartbeat else { return false };
        let position = |id: LogId| (term_of(&id), index_of(&id));
        let holds = |(term, index): (Term, LogIndex)| match self.store.at(index.0) {
            Known::Is(known) => position(known) == (term, index),
            Known::Purged => true,
            Known::Absent => false,
        };
        self.store.vote() == Some(vote)
            && vote.committed
            && is_caught_up(Term(vote.leader_id.term), prev.map(position), position(commit), &holds)
    }
}
