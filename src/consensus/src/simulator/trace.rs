//! What a simulation records: its trace, the results of requests, and counts.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use crate::id::{CommandId, LogIndex, NodeId, Term};
use crate::raft::{
    Change, ChangeError, Effect, Inadmissible, Machine, Message, NotLeader, ProposeError, Role,
    Settled, Status,
};
use crate::time::Mono;

/// The time at which each simulation begins.
pub(super) const START: Mono = Mono::from_micros(100_000_000);

pub(crate) enum Trace {
    Off,
    /// Faults, requests and their results, for the author of a state machine.
    Events(Vec<String>),
    /// Each step, message and write, for the developers of the engine.
    Effects(Box<dyn FnMut(Arguments<'_>)>),
}

impl Trace {
    pub(super) fn has_events(&self) -> bool {
        matches!(self, Self::Events(_))
    }

    pub(super) fn take_events(&mut self) -> Vec<String> {
        if let Self::Events(lines) = self { std::mem::take(lines) } else { Vec::new() }
    }

    pub(super) fn event(&mut self, now: Mono, text: Arguments<'_>) {
        if let Self::Events(lines) = self {
            lines.push(format!("{:>6} ms  {text}", now.saturating_since(START).as_millis()));
        }
    }

    /// Records the changes of a server's role, and of a leader's voters.
    pub(super) fn status(&mut self, now: Mono, id: NodeId, before: &Status, after: &Status) {
        let (server, role, term) = (id.0, after.role, after.term.0);
        if (before.role, before.term) != (role, after.term) {
            self.event(now, format_args!("server {server} is {role:?} in term {term}"));
        }
        if role == Role::Leader && before.voters != after.voters {
            let voters = Vec::from_iter(after.voters.iter().map(|id| id.0));
            self.event(now, format_args!("server {server} has the voters {voters:?}"));
        }
    }

    pub(super) fn effect(&mut self, text: Arguments<'_>) {
        if let Self::Effects(print) = self {
            print(text);
        }
    }
}

/// An effect that reports a result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Note {
    /// See [`Effect::Proposed`].
    Proposed(CommandId, Result<(LogIndex, Term), ProposeError>),
    /// See [`Effect::ReadIndex`].
    Read(u64, Result<LogIndex, NotLeader>),
    /// See [`Effect::MembershipDone`].
    Change(Change, Result<(), ChangeError>),
    /// See [`Effect::Settled`].
    Settled(Settled),
    /// See [`Effect::Rejected`].
    Rejected(NodeId, Inadmissible),
    /// See [`Effect::Halt`].
    Halt(String),
}

impl Note {
    pub(super) fn of<M: Machine>(effect: &Effect<M>) -> Option<Self> {
        Some(match effect {
            Effect::Proposed { id, result } => Self::Proposed(*id, *result),
            Effect::ReadIndex { id, result } => Self::Read(*id, *result),
            Effect::MembershipDone { change, result } => {
                Self::Change(change.clone(), result.clone())
            }
            Effect::Settled { how, .. } => Self::Settled(*how),
            Effect::Rejected { peer, reason } => Self::Rejected(*peer, *reason),
            Effect::Halt { reason } => Self::Halt(reason.clone()),
            Effect::Send { .. }
            | Effect::Persist { .. }
            | Effect::Snapshot { .. }
            | Effect::Applied { .. }
            | Effect::StatusChanged
            | Effect::Work(_) => return None,
        })
    }
}

/// Totals over all servers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// Processes that have ended.
    pub crashes: usize,
    /// Requests for a vote or a pre-vote.
    pub vote_requests: usize,
    /// Append messages.
    pub appends_sent: usize,
    /// Entries that were sent to each server.
    pub entries_sent: BTreeMap<NodeId, usize>,
    /// Snapshot transfers that have begun.
    pub snapshots_sent: usize,
    /// Bytes of snapshots that were sent.
    pub chunk_bytes_sent: u64,
    /// Bytes of snapshots that were received and written.
    pub chunk_bytes_written: u64,
    /// Snapshots that were received and installed.
    pub snapshots_installed: usize,
}

impl Counts {
    pub(super) fn on_send(&mut self, to: NodeId, message: &Message) {
        self.vote_requests += usize::from(matches!(message, Message::Vote { .. }));
        self.snapshots_sent += usize::from(matches!(message, Message::SnapshotBegin { .. }));
        if let Message::Append { entries, .. } = message {
            self.appends_sent += 1;
            *self.entries_sent.entry(to).or_default() += entries.len();
        } else if let Message::SnapshotChunk { data, .. } = message {
            self.chunk_bytes_sent += data.len() as u64;
        }
    }
}
