//! openraft's type parameters, as this crate sets them.

use std::fmt;

use bytes::Bytes;
use openraft::impls::{BoxedErrorSource, InlineBatch, leader_id_std};
use openraft::raft::responder::Responder;
use openraft::{OptionalSend, RaftTypeConfig};
use serde::{Deserialize, Serialize};

use super::runtime::Host;
use crate::codec::snapshot::SnapshotFile;
use crate::id::{LogIndex, NodeId, Term};

/// Name and address of a member, as the Raft membership stores them.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Peer {
    /// Node name.
    pub name: String,
    /// Address at which the node accepts connections from peers.
    pub addr: String,
}

/// An opaque command in a log entry.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Default)]
pub struct Payload(pub Bytes);

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The type configuration of openraft.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TypeConfig {}

impl RaftTypeConfig for TypeConfig {
    type D = Payload;
    type R = ();
    type NodeId = NodeId;
    type Node = Peer;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Peer>;
    type Payload = EntryPayload;
    type Entry = openraft::impls::Entry<CommittedLeaderId, Self::Payload>;
    type AsyncRuntime = Host;
    type Responder<T>
        = Callback<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;

/// Term and index of a log entry.
pub type LogId = openraft::LogId<CommittedLeaderId>;
/// A vote: its term, its candidate or leader, and whether a quorum granted it.
pub type Vote = openraft::impls::Vote<LeaderId>;
/// A log entry.
pub type Entry = openraft::impls::Entry<CommittedLeaderId, EntryPayload>;
/// The content of a log entry.
pub(crate) type EntryPayload = openraft::EntryPayload<Payload, Membership>;
/// Last log entry and membership that a snapshot covers.
pub type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
/// A membership with the log position at which it was stored.
#[doc(hidden)]
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
/// Voters and learners.
#[doc(hidden)]
pub type Membership = openraft::Membership<NodeId, Peer>;
/// A snapshot with its file.
pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotFile>;

/// Returns the index of a log id.
pub(crate) fn index_of(id: &LogId) -> LogIndex {
    LogIndex(id.index)
}

/// Returns the term of a log id.
pub(crate) fn term_of(id: &LogId) -> Term {
    Term(*id.leader_id)
}

/// Callback for the outcome of a write, called once; with `None` if Raft ended without an outcome.
pub(crate) struct Callback<T> {
    done: Option<Box<dyn FnOnce(Option<T>) + Send>>,
}

impl<T> Callback<T> {
    /// Returns a responder that calls `done` with the outcome.
    pub(crate) fn new(done: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self { done: Some(Box::new(done)) }
    }
}

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for Callback<T> {
    fn on_complete(mut self, result: T) {
        if let Some(done) = self.done.take() {
            done(Some(result));
        }
    }
}

impl<T> Drop for Callback<T> {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(None);
        }
    }
}
