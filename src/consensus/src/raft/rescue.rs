//! Tools for a log without a running engine: a summary of what it contains ([`Survey`]), and a new
//! log with which one server continues alone after a permanent loss of the quorum ([`rescue`]).
//!
//! Raft cannot continue without a quorum, for a good reason: entries that the lost servers had
//! acknowledged may exist nowhere else. If an operator decides to continue anyway, the log of one
//! server becomes the truth. Two kinds of entries are added at its end, with a term above all that
//! it has seen: a membership in which this server is the only voter, and the given commands. The
//! earlier entries stay byte for byte the same, so every server that copies this log applies the
//! same entries.
//!
//! **Invariants**
//! - Nothing is removed from the snapshot, nor from a log that continues it.
//! - The new entries have a term above that of the vote and of every other entry, and the new vote
//!   has the same term.
//! - A server that is not a member is rejected, since its log may be outdated.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;

use super::types::{
    Entry, LogId, Membership, Payload, Peer, SnapshotMeta, StoredMembership, Vote, index_of,
    term_of,
};
use crate::codec::record::{Record, Recovered};
use crate::codec::{DecodeError, decode, encode};
use crate::id::{LogIndex, NodeId, Term};

/// Position of an entry in the log, with its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The term in which the entry was proposed. It is compared first: a log with a greater last
    /// term is more recent, whatever its length.
    pub term: Term,
    /// The index of the entry.
    pub index: LogIndex,
}

/// Raft's state according to the log of one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The term of the last vote.
    pub term: Option<Term>,
    /// The candidate that this server voted for in that term.
    pub voted_for: Option<NodeId>,
    /// The last entry, in the log or covered by the snapshot.
    pub last: Option<Position>,
    /// The last entry known to be committed. This is at least the last one that the snapshot
    /// covers.
    pub committed: Option<Position>,
    /// The last entry that the snapshot covers.
    pub snapshot: Option<Position>,
    /// The last entry that was purged.
    pub purged: Option<Position>,
    /// Voters of the current membership, committed or not; those of both halves if it is joint.
    pub voters: BTreeSet<NodeId>,
    /// Voters and learners, with their names and addresses.
    pub members: BTreeMap<NodeId, Peer>,
    /// Position of that membership in the log.
    pub membership: Option<Position>,
}

/// Reason why a log cannot be read, or not be continued.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RescueError {
    /// A record cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The log has no membership to continue from.
    #[error("the log has no membership: this server never belonged to a cluster")]
    NoMembership,
    /// The server is not a member.
    #[error(
        "node {0} is not a member of its cluster, according to its log: it never joined, or was \
         removed"
    )]
    NotAMember(NodeId),
}

/// Summarizes the log.
///
/// # Errors
/// If a record cannot be decoded.
pub fn survey(recovered: &Recovered) -> Result<Survey, DecodeError> {
    let id = |bytes: Option<&Bytes>| -> Result<Option<LogId>, DecodeError> {
        bytes.map(|bytes| decode("log id", bytes)).transpose()
    };
    let vote = recovered.vote.as_ref();
    let vote: Option<Vote> = vote.map(|bytes| decode("vote", bytes)).transpose()?;
    let meta = recovered.snapshot.as_ref().map(|snapshot| &snapshot.meta);
    let meta: Option<SnapshotMeta> =
        meta.map(|bytes| decode("snapshot meta", bytes)).transpose()?;
    let covered = meta.as_ref().and_then(|meta| meta.last_log_id);
    let purged = id(recovered.purged.as_ref())?;
    let entries = valid_entries(recovered, covered.map(position));
    let in_log = entries.last();
    let in_log = in_log.map(|(index, term, _)| Position { term: *term, index: *index });
    let known = [covered, purged].into_iter().flatten().map(position);
    let membership = membership_of(entries, meta)?;
    let seat = membership.membership();
    Ok(Survey {
        term: vote.map(|vote| Term(vote.leader_id.term)),
        voted_for: vote.map(|vote| vote.leader_id.voted_for),
        last: known.clone().chain(in_log).max(),
        committed: known.chain(id(recovered.committed.as_ref())?.map(position)).max(),
        snapshot: covered.map(position),
        purged: purged.map(position),
        voters: seat.voter_ids().collect(),
        members: seat.nodes().map(|(&id, peer)| (id, peer.clone())).collect(),
        membership: membership.log_id().map(position),
    })
}

/// Returns the records of a complete new log with which server `me` continues as the only voter. It
/// contains all log entries of `recovered`, then the new membership and `commands`, all of them
/// committed. Records about the node itself are not included. `addr` replaces the address at which
/// peers reach the server.
///
/// # Errors
/// If the log cannot be read, or has no membership that includes this server.
pub fn rescue(
    recovered: &Recovered,
    me: NodeId,
    addr: Option<&str>,
    commands: &[Bytes],
) -> Result<Vec<Record>, RescueError> {
    let survey = survey(recovered)?;
    if survey.membership.is_none() {
        return Err(RescueError::NoMembership);
    }
    let mut peer = survey.members.get(&me).cloned().ok_or(RescueError::NotAMember(me))?;
    if let Some(addr) = addr {
        addr.clone_into(&mut peer.addr);
    }
    let last = survey.last.ok_or(RescueError::NoMembership)?;
    let Term(seen) = survey.term.max(Some(last.term)).unwrap_or_default();
    let term = Term(seen.saturating_add(1));
    let alone = Membership::new(vec![BTreeSet::from([me])], BTreeMap::from([(me, peer)]));
    let alone = alone.map_err(|_| RescueError::NotAMember(me))?;
    let commands = commands.iter().map(|command| Payload(command.clone()));
    let payloads =
        std::iter::once(EntryPayload::Membership(alone)).chain(commands.map(EntryPayload::Normal));
    let mut records = base(recovered, survey.snapshot)?;
    let mut end = last;
    for payload in payloads {
        end = Position { term, index: LogIndex(end.index.0.saturating_add(1)) };
        let entry = Entry { log_id: log_id(end), payload };
        records.push(Record::Entry { index: end.index, term, body: encode(&entry) });
    }
    // The server votes for itself, so there can be no other leader in this term.
    records.push(Record::Vote(encode(&Vote::new(term.0, me))));
    records.push(Record::Committed(encode(&log_id(end))));
    Ok(records)
}

/// Content of a log entry, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Described {
    /// A command of the application on top of the engine.
    Command(Payload),
    /// An entry of Raft itself, described in words.
    Other(String),
}

/// Returns the content of the entry with this body.
///
/// # Errors
/// If the bytes are not a log entry.
pub fn describe(body: &[u8]) -> Result<Described, DecodeError> {
    let entry: Entry = decode("log entry", body)?;
    Ok(match entry.payload {
        EntryPayload::Normal(payload) => Described::Command(payload),
        EntryPayload::Blank => Described::Other("a leader's first entry".to_owned()),
        EntryPayload::Membership(membership) => {
            let named = |id: &NodeId| {
                let name = membership.get_node(id).map(|peer| peer.name.clone());
                name.filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
            };
            let half =
                |ids: &BTreeSet<NodeId>| ids.iter().map(named).collect::<Vec<_>>().join(", ");
            let halves: Vec<String> = membership.get_joint_config().iter().map(half).collect();
            let learners: Vec<String> =
                membership.non_write_voter_ids().map(|id| named(&id)).collect();
            let mut text = format!("voters: {}", halves.join(" and "));
            if !learners.is_empty() {
                text.push_str("; learners: ");
                text.push_str(&learners.join(", "));
            }
            Described::Other(text)
        }
    })
}

/// Returns the entries of the log. There are none if the snapshot is ahead of it or contradicts it,
/// as after a crash between the writes of the two.
fn valid_entries(recovered: &Recovered, snapshot: Option<Position>) -> &[(LogIndex, Term, Bytes)] {
    let continues = |last: Position| {
        let next = recovered.entries.iter().find(|(index, ..)| *index >= last.index);
        next.is_some_and(|(index, term, _)| *index > last.index || *term == last.term)
    };
    if snapshot.is_none_or(continues) { &recovered.entries } else { &[] }
}

/// Returns the existing log as records for the new one. Without valid entries, the new log begins
/// after the snapshot.
fn base(recovered: &Recovered, snapshot: Option<Position>) -> Result<Vec<Record>, DecodeError> {
    let mut records = Vec::with_capacity(recovered.entries.len() + 8);
    let ahead = snapshot.filter(|_| valid_entries(recovered, snapshot).is_empty());
    if let Some(ahead) = ahead {
        let body = encode(&log_id(ahead));
        records.push(Record::Purge { upto: ahead.index, body });
        return Ok(records);
    }
    if let Some(body) = &recovered.purged {
        let purged: LogId = decode("purged id", body)?;
        records.push(Record::Purge { upto: index_of(&purged), body: body.clone() });
    }
    let entries = recovered.entries.iter().cloned();
    records.extend(entries.map(|(index, term, body)| Record::Entry { index, term, body }));
    Ok(records)
}

/// Returns the last membership in the log, or that of the snapshot if the log has none.
fn membership_of(
    entries: &[(LogIndex, Term, Bytes)],
    meta: Option<SnapshotMeta>,
) -> Result<StoredMembership, DecodeError> {
    let covered = meta.as_ref().and_then(|meta| meta.last_log_id).map(|id| id.index);
    for (index, _, body) in entries.iter().rev() {
        if Some(index.0) <= covered {
            break;
        }
        let entry: Entry = decode("log entry", body)?;
        if let EntryPayload::Membership(membership) = entry.payload {
            return Ok(StoredMembership::new(Some(entry.log_id), membership));
        }
    }
    Ok(meta.map(|meta| meta.last_membership).unwrap_or_default())
}

fn position(id: LogId) -> Position {
    Position { term: term_of(&id), index: index_of(&id) }
}

fn log_id(at: Position) -> LogId {
    LogId::new_term_index(at.term.0, at.index.0)
}
