//! Checks of incoming messages before they reach openraft.
//!
//! openraft trusts its network: a forged or impossible message can make it panic, or turn a
//! follower into a leader. So every message is checked here against what a correct peer could send.
//!
//! **Invariants**
//! - A request's vote belongs to the peer at the other end of the session.
//! - Entries continue the ones before them, in index and in term, and no entry has a later term
//!   than the vote.
//! - No message contradicts an entry that is committed here.
//!
//! **Left out on purpose**: whether a node may be a peer at all. The handshake of the session
//! decides that.

use std::cmp::Ordering;

use openraft::EntryPayload;

use super::message::{Appended, Message, TransferRefused};
use super::store::{Known, LogStore};
use super::types::{Entry, LogId, Membership, SnapshotMeta, Vote};
use crate::id::NodeId;

/// Upper limit for terms and indexes, which no real cluster comes near. Sums of greater numbers
/// could overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// Reason why a message of a peer is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Inadmissible {
    /// A term or index is too high to be real.
    #[error("a term or index is too high")]
    NumberTooHigh,
    /// The vote in a request is not that of the sender.
    #[error("the vote belongs to another node than the sender")]
    NotItsVote,
    /// A candidate's vote claims to be granted by a quorum, or a leader's vote does not.
    #[error("the vote's state does not fit the message")]
    WrongVoteState,
    /// A vote for this node that this node never cast.
    #[error("the vote is this node's own, but this node never cast it")]
    ForgedOwnVote,
    /// Another leader of the same term is already known.
    #[error("the term already has another leader")]
    SecondLeader,
    /// Indexes have a gap, or terms decrease.
    #[error("entries are not consecutive")]
    NotConsecutive,
    /// An entry or a snapshot has a later term than the vote.
    #[error("an entry has a later term than the vote")]
    BeyondVote,
    /// The commit position contradicts the entries.
    #[error("the commit position contradicts the log")]
    WrongCommit,
    /// A leader contradicts an earlier message with the same vote.
    #[error("a leader contradicts an earlier message")]
    ContradictsItself,
    /// A committed entry would be overwritten.
    #[error("a committed entry would be overwritten")]
    ContradictsCommitted,
    /// A membership without voters, or with more than two sets of them.
    #[error("the membership is not valid")]
    BadMembership,
    /// The peer no longer has entries that it confirmed.
    #[error("the other server has lost entries that it had confirmed")]
    LostEntries,
    /// A chunk of a snapshot does not fit, or the whole snapshot is too large.
    #[error("a part of a snapshot does not fit")]
    BadChunk,
    /// A snapshot's checksum or content is wrong.
    #[error("the snapshot is damaged")]
    DamagedSnapshot,
    /// There is no session with the peer.
    #[error("not connected to the other server")]
    NoSession,
}

/// State of this node that the checks need.
pub(crate) struct View<'a> {
    /// Id of this node.
    pub(crate) me: NodeId,
    /// The vote that this node has accepted.
    pub(crate) vote: Option<Vote>,
    /// The last entry that this node knows to be committed.
    pub(crate) committed: Option<LogId>,
    /// No entry up to this index may change. It is committed, or is so according to messages that
    /// were accepted but not processed yet.
    pub(crate) floor: Option<u64>,
    /// The last entry known to be the same as in a leader's log, with that leader's vote.
    pub(crate) agreed: Option<(Vote, LogId)>,
    /// The log of this node.
    pub(crate) log: &'a LogStore,
}

impl View<'_> {
    /// Checks whether `message` of `peer` may be passed on.
    pub(crate) fn admit(&self, peer: NodeId, message: &Message) -> Result<(), Inadmissible> {
        match message {
            Message::Vote { vote, last, .. } => {
                self.check_owner(peer, vote)?;
                check(!vote.committed, Inadmissible::WrongVoteState)?;
                check_before(*last, vote)
            }
            Message::VoteReply { vote, last, .. } => {
                self.check_reply(vote)?;
                check_bounds(*last)
            }
            Message::Transfer { vote, last, .. } => {
                self.check_leader(peer, vote)?;
                check_before(*last, vote)
            }
            Message::TransferReply { refused, .. } => match refused {
                None => Ok(()),
                Some(TransferRefused::VoteChanged { actual, .. }) => self.check_reply(actual),
                Some(TransferRefused::LogNotFlushed { actual, .. }) => check_bounds(*actual),
            },
            Message::Heartbeat { vote, prev, commit, .. } => {
                self.check_leader(peer, vote)?;
                self.check_entries(vote, *prev, &[], *commit)
            }
            Message::Append { vote, prev, entries, commit, .. } => {
                self.check_leader(peer, vote)?;
                self.check_entries(vote, *prev, entries, *commit)
            }
            Message::HeartbeatReply { outcome, .. } => self.check_outcome(outcome),
            Message::AppendReply { outcome, samples, .. } => {
                self.check_outcome(outcome)?;
                check_samples(samples.as_deref().unwrap_or_default())
            }
            Message::SnapshotBegin { vote, meta, .. } => {
                self.check_leader(peer, vote)?;
                self.check_snapshot(vote, meta)
            }
            Message::SnapshotReply { installed, .. } => match installed {
                Some(vote) => self.check_reply(vote),
                None => Ok(()),
            },
            Message::SnapshotChunk { .. } | Message::SnapshotAck { .. } => Ok(()),
        }
    }

    fn check_owner(&self, peer: NodeId, vote: &Vote) -> Result<(), Inadmissible> {
        check(vote.leader_id.term < NUMBER_MAX, Inadmissible::NumberTooHigh)?;
        let is_its_own = vote.leader_id.voted_for == peer && peer != self.me;
        check(is_its_own, Inadmissible::NotItsVote)
    }

    /// Checks that `peer` can be the leader with this vote.
    pub(crate) fn check_leader(&self, peer: NodeId, vote: &Vote) -> Result<(), Inadmissible> {
        self.check_owner(peer, vote)?;
        check(vote.committed, Inadmissible::WrongVoteState)?;
        let is_second = self.vote.is_some_and(|known| {
            known.committed
                && known.leader_id.term == vote.leader_id.term
                && known.leader_id != vote.leader_id
        });
        check(!is_second, Inadmissible::SecondLeader)
    }

    /// Checks the vote in a reply. It may be any node's, but not one of this node that it never
    /// cast.
    fn check_reply(&self, vote: &Vote) -> Result<(), Inadmissible> {
        check(vote.leader_id.term < NUMBER_MAX, Inadmissible::NumberTooHigh)?;
        let term = vote.leader_id.term;
        let cast = self.vote.map_or(0, |known| known.leader_id.term);
        let is_forged = vote.leader_id.voted_for == self.me
            && if vote.committed {
                term > 0 && term >= cast && self.vote != Some(*vote)
            } else {
                term > cast
            };
        check(!is_forged, Inadmissible::ForgedOwnVote)
    }

    fn check_outcome(&self, outcome: &Appended) -> Result<(), Inadmissible> {
        match outcome {
            Appended::Success | Appended::Conflict => Ok(()),
            Appended::HigherVote(vote) => self.check_reply(vote),
        }
    }

    fn check_entries(
        &self,
        vote: &Vote,
        prev: Option<LogId>,
        entries: &[Entry],
        commit: Option<LogId>,
    ) -> Result<(), Inadmissible> {
        check_before(prev, vote)?;
        let mut last = prev;
        for entry in entries {
            let follows = match last {
                Some(last) => {
                    entry.log_id.index == last.index + 1 && entry.log_id.leader_id >= last.leader_id
                }
                None => entry.log_id.index == 0,
            };
            check(follows, Inadmissible::NotConsecutive)?;
            check_before(Some(entry.log_id), vote)?;
            if let EntryPayload::Membership(membership) = &entry.payload {
                check_membership(membership)?;
            }
            last = Some(entry.log_id);
        }
        self.check_commit(vote, last, entries, commit)?;
        if self.is_former(vote) {
            // openraft will answer with the higher vote, and change nothing.
            return Ok(());
        }
        let ids = entries.iter().map(|entry| entry.log_id);
        prev.into_iter().chain(ids).try_for_each(|id| {
            self.check_committed(id)?;
            self.check_agreed(vote, id)
        })
    }

    /// Checks that a leader does not contradict entries that it sent or confirmed before.
    fn check_agreed(&self, vote: &Vote, id: LogId) -> Result<(), Inadmissible> {
        let Some(agreed) = self.agreed_under(vote).filter(|agreed| id.index <= agreed.index) else {
            return Ok(());
        };
        let is_ordered = id.leader_id <= agreed.leader_id;
        check(is_ordered, Inadmissible::ContradictsItself)?;
        match self.entry_at(id.index) {
            Known::Is(known) => check(known == id, Inadmissible::ContradictsItself),
            Known::Purged | Known::Absent => Ok(()),
        }
    }

    /// Returns the entry at `index`. While a snapshot is being installed, its entries are committed
    /// already, but the log still has those that it replaces.
    fn entry_at(&self, index: u64) -> Known {
        match self.committed {
            Some(last) if index == last.index => Known::Is(last),
            Some(last) if index < last.index && self.log.at(last.index) != Known::Is(last) => {
                Known::Purged
            }
            Some(_) | None => self.log.at(index),
        }
    }

    /// Returns whether this node has accepted a later vote.
    pub(super) fn is_former(&self, vote: &Vote) -> bool {
        self.vote.is_some_and(|known| vote.partial_cmp(&known) == Some(Ordering::Less))
    }

    /// Returns how far the log agrees with that of a leader. That is unknown for a former one: its
    /// last entries may have been refused.
    fn agreed_under(&self, vote: &Vote) -> Option<LogId> {
        let agreed = self.agreed.filter(|(under, _)| under == vote && !self.is_former(vote));
        agreed.map(|(_, upto)| upto)
    }

    /// Checks the commit position. Up to `last` it must be one of the entries; after that, its term
    /// must not be lower.
    fn check_commit(
        &self,
        vote: &Vote,
        last: Option<LogId>,
        entries: &[Entry],
        commit: Option<LogId>,
    ) -> Result<(), Inadmissible> {
        let Some(commit) = commit else { return Ok(()) };
        check_before(Some(commit), vote)?;
        self.check_agreed(vote, commit)?;
        let Some(last) = last.max(self.agreed_under(vote)) else { return Ok(()) };
        let is_ordered = if commit.index > last.index {
            commit.leader_id >= last.leader_id
        } else {
            commit.leader_id <= last.leader_id
        };
        check(is_ordered, Inadmissible::WrongCommit)?;
        let first = entries.first().map_or(u64::MAX, |entry| entry.log_id.index);
        let offset = commit.index.checked_sub(first).and_then(|at| usize::try_from(at).ok());
        let sent = offset.and_then(|offset| entries.get(offset));
        let is_same = sent.is_none_or(|entry| entry.log_id == commit);
        check(is_same, Inadmissible::WrongCommit)
    }

    /// Checks that `id` does not contradict a committed entry.
    fn check_committed(&self, id: LogId) -> Result<(), Inadmissible> {
        if self.floor.is_none_or(|floor| id.index > floor) {
            return Ok(());
        }
        let is_later =
            self.committed.is_some_and(|committed| id.index <= committed.index && id > committed);
        check(!is_later, Inadmissible::ContradictsCommitted)?;
        match self.entry_at(id.index) {
            Known::Is(known) => check(known == id, Inadmissible::ContradictsCommitted),
            Known::Purged | Known::Absent => Ok(()),
        }
    }

    fn check_snapshot(&self, vote: &Vote, meta: &SnapshotMeta) -> Result<(), Inadmissible> {
        let Some(last) = meta.last_log_id else {
            return Err(Inadmissible::DamagedSnapshot);
        };
        check_before(Some(last), vote)?;
        let membership = &meta.last_membership;
        let is_covered = membership.log_id().is_none_or(|id| id <= last && id.index <= last.index);
        check(is_covered, Inadmissible::DamagedSnapshot)?;
        check_membership(membership.membership())?;
        self.check_committed(last)
    }
}

fn check(holds: bool, reason: Inadmissible) -> Result<(), Inadmissible> {
    if holds { Ok(()) } else { Err(reason) }
}

fn check_bounds(id: Option<LogId>) -> Result<(), Inadmissible> {
    let is_real = id.is_none_or(|id| *id.leader_id < NUMBER_MAX && id.index < NUMBER_MAX);
    check(is_real, Inadmissible::NumberTooHigh)
}

/// Checks that these could be entries of one log, in their order.
fn check_samples(samples: &[LogId]) -> Result<(), Inadmissible> {
    samples.iter().try_for_each(|id| check_bounds(Some(*id)))?;
    let is_ordered = samples.is_sorted_by(|one, next| one < next && one.index < next.index);
    check(is_ordered, Inadmissible::NotConsecutive)
}

/// Checks that an entry does not have a later term than the vote.
fn check_before(id: Option<LogId>, vote: &Vote) -> Result<(), Inadmissible> {
    check_bounds(id)?;
    let is_before = id.is_none_or(|id| *id.leader_id <= vote.leader_id.term);
    check(is_before, Inadmissible::BeyondVote)
}

/// Checks the voters. That each of them has an address was checked when it was decoded.
fn check_membership(membership: &Membership) -> Result<(), Inadmissible> {
    let configs = membership.get_joint_config();
    let is_sized = (1..=2).contains(&configs.len());
    let is_filled = configs.iter().all(|config| !config.is_empty());
    check(is_sized && is_filled, Inadmissible::BadMembership)
}
