//! Messages between nodes: an [`Envelope`] is the payload of one frame.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_jobs::model::predecessors::OldRun;
use cronclave_jobs::model::restrictions::Restrictions;
use serde::{Deserialize, Serialize};

use super::invitation::Invitation;
use crate::codec::frame::Lane;
use crate::consensus::{self, DurablePosition, PeerLogState, Promise};
use crate::dispatch::output::{Answer, Question};
use crate::history::audit_entry::Author;
use crate::id::{Boot, ClusterId, CommandId, Incarnation, LogIndex, NodeId, NodeName, Term};
use crate::jobs::teams::{Audience, Teams};
use crate::node::ailment::Ailment;
use crate::node::credentials::Credentials;
use crate::node::repair_io::{RepairMessage, StorageHealth};
use crate::node::request::{RequestError, Write};
use crate::state::command_result::Applied;
use crate::state::level::Level;
use crate::time::Wall;
use crate::{dispatch, membership};

/// Messages from one node to another, in one lane.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// The sender's wall clock, a sample for the cluster's clock.
    pub wall: Wall,
    /// The messages.
    pub messages: Vec<Message>,
    /// Measures the round trip. Only between servers and in the lane for control messages. Older
    /// versions do not send it.
    #[serde(default, rename = "stamp@2")]
    pub stamp: Option<Stamp>,
    /// Flow control. The first frame of a session has it, except from older versions, and later
    /// ones if there is something to say.
    #[serde(default, rename = "flow@2")]
    pub flow: Option<Flow>,
}

/// Shows the sender of a frame when it has arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Flow {
    /// A number that the receiver has to return at once.
    pub mark: Option<u64>,
    /// The marks that the sender has received since its last frame.
    pub arrived: Vec<u64>,
}

/// Times from which the receiver calculates the round trip, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The sender's monotonic clock.
    pub sent: u64,
    /// `sent` of the last stamp that the sender has received, and how long ago that arrived.
    pub echo: Option<(u64, u64)>,
    /// The least factor for Raft's timeouts that the sender asks for.
    pub multiplier: u32,
}

/// A message from one node to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    /// Describes the sender. The first message of each side, sent again when anything in it
    /// changes.
    Hello(Box<Hello>),
    /// The sender refuses the receiver for this reason, and the session ends.
    Refused(String),
    /// A message of Raft.
    Raft(consensus::Message),
    /// A message about the founding of a cluster.
    Formation(membership::formation::Message),
    /// A message about executions: orders, reports and their answers.
    Dispatch(dispatch::message::Message),
    /// The leader, as far as the sender knows. An agent reports to that leader.
    Leads {
        /// The term.
        term: Term,
        /// The leader, if one is known that has a quorum.
        leader: Option<NodeId>,
        /// The leader's observations of its servers. Accepted only from the leader itself. Older
        /// versions do not send it.
        #[serde(default, rename = "watch@2")]
        watch: Option<Watch>,
    },
    /// A client's write, forwarded to the leader.
    Forward {
        /// Id of the write. It stays the same if the write is forwarded again.
        id: CommandId,
        /// The write.
        write: Write,
        /// The user who made the request, if known.
        #[serde(default, rename = "by@2")]
        by: Option<Arc<Author>>,
    },
    /// The result of a forwarded write.
    Forwarded {
        /// Id of the write.
        id: CommandId,
        /// The result.
        result: Result<Box<Applied>, Refusal>,
    },
    /// A server asks the leader for a ReadIndex.
    ReadIndex {
        /// The sender's number for the request.
        id: u64,
    },
    /// The leader's answer to [`Message::ReadIndex`].
    ReadIndexIs {
        /// The number of the request.
        id: u64,
        /// The log index that has to be applied before the read, or `None` if the node is not the
        /// leader.
        index: Option<LogIndex>,
    },
    /// The sender asks to be removed from the Raft configuration.
    Leave,
    /// The leader, which is the sender, has removed the receiver as it asked.
    Removed,
    /// The state of the sender's Raft log has changed. Only between servers.
    Standing(PeerLogState),
    /// The sender refuses the receiver, and the session ends: it has seen the same or a later boot
    /// of the receiver before, from another start and at the same address. So the receiver's disk
    /// was reset to an earlier state.
    SetBack {
        /// The boot in the receiver's Hello.
        boot: Boot,
        /// The last boot that the sender has seen.
        seen: Boot,
    },
    /// How far the sender's vote and log are synced on its disk. Only between servers.
    Footing(DurablePosition),
    /// The sender refuses the receiver, and the session ends: in an earlier boot, at the same
    /// address, the receiver held more than now. So its disk was reset to an earlier state.
    Outlived {
        /// The boot in the receiver's Hello.
        boot: Boot,
        /// The boot in which the receiver held more.
        seen: Boot,
        /// The least that the receiver's disk must hold since then.
        promise: Promise,
    },
    /// The leader, which is the sender, rejects the receiver's request to leave for this reason:
    /// the cluster would stop without it.
    Needed(String),
    /// A client asks to remove a server from the Raft configuration.
    Dismiss {
        /// The sender's number for the request.
        id: u64,
        /// Name or id of the server.
        member: String,
        /// Remove it even if it is alive.
        is_forced: bool,
    },
    /// The leader's answer to [`Message::Dismiss`].
    Dismissed {
        /// The number of the request.
        id: u64,
        /// The result.
        result: Result<(), Refusal>,
    },
    /// The leader, which is the sender, has removed the receiver, although it did not ask for that.
    /// The receiver stops.
    Retire,
    /// A server asks for the output of an execution that the receiver runs or has run.
    AskOutput {
        /// The sender's number for the request.
        id: u64,
        /// The part of the output to read.
        question: Question,
    },
    /// The answer to [`Message::AskOutput`].
    OutputIs {
        /// The number of the request.
        id: u64,
        /// The next part of the output, or the reason why there is none.
        answer: Answer,
    },
    /// A client asks for another leader.
    HandOver {
        /// The sender's number for the request.
        id: u64,
        /// Name or id of the new leader. `None` lets the present leader choose.
        to: Option<String>,
    },
    /// The leader's answer to [`Message::HandOver`].
    HandsOver {
        /// The number of the request.
        id: u64,
        /// The next leader, or the reason why the leader stays.
        result: Result<NodeName, Refusal>,
    },
    /// The servers that the sender knows, with their peer addresses. Only to an agent that dials
    /// out, which has no gossip.
    Servers(Vec<(NodeId, String)>),
    /// The sender's cluster has replaced that of the receiver, an agent. It follows a refusal.
    Invite(Box<Invitation>),
    /// A request for data that the sender has lost, its answer, or digests.
    #[doc(hidden)]
    Repair(RepairMessage),
}

impl Message {
    /// Returns the lane in which the message is sent.
    pub fn lane(&self) -> Lane {
        match self {
            Self::Raft(message) => match message.lane() {
                consensus::Lane::Control => Lane::Control,
                consensus::Lane::Append => Lane::Append,
                consensus::Lane::Bulk => Lane::Bulk,
            },
            Self::Dispatch(message) if message.is_about_lease() => Lane::Control,
            // Both may be long: a write contains a job, and a report 256,000 bytes of output.
            Self::Forward { .. } | Self::Dispatch(dispatch::message::Message::Report(_)) => {
                Lane::Append
            }
            Self::OutputIs { .. } | Self::Repair(_) => Lane::Bulk,
            Self::Hello(_)
            | Self::Refused(_)
            | Self::Formation(_)
            | Self::Dispatch(_)
            | Self::Leads { .. }
            | Self::Forwarded { .. }
            | Self::ReadIndex { .. }
            | Self::ReadIndexIs { .. }
            | Self::Leave
            | Self::Removed
            | Self::Standing(_)
            | Self::SetBack { .. }
            | Self::Footing(_)
            | Self::Outlived { .. }
            | Self::Needed(_)
            | Self::Dismiss { .. }
            | Self::Dismissed { .. }
            | Self::Invite(_)
            | Self::Retire
            | Self::AskOutput { .. }
            | Self::Servers(_)
            | Self::HandOver { .. }
            | Self::HandsOver { .. } => Lane::Control,
        }
    }

    /// Returns whether an agent may send this message: its Hello and refusals, reports on its
    /// executions, and their output.
    pub fn is_for_agents(&self) -> bool {
        matches!(
            self,
            Self::Hello(_)
                | Self::Refused(_)
                | Self::SetBack { .. }
                | Self::Outlived { .. }
                | Self::Dispatch(dispatch::message::Message::Report(_))
                | Self::OutputIs { .. }
        )
    }
}

/// A leader's observations of its servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// Voters that do not answer the leader.
    pub silent: Vec<NodeId>,
    /// Voters whose clocks differ from those of the others, and by how many seconds they are ahead.
    pub clocks: Vec<(NodeId, i64)>,
    /// Voters that answer, but are not healthy.
    #[serde(default)]
    pub ailments: BTreeMap<NodeId, Ailment>,
    /// The servers that the leader is connected to, and itself, with their peer addresses.
    #[serde(default)]
    pub servers: Vec<(NodeId, String)>,
}

impl Watch {
    /// Returns whether the same clocks are off by about as much. The comparison behind these values
    /// is exact to the millisecond, so a difference of one second does not matter.
    pub fn has_clocks_like(&self, other: &Self) -> bool {
        let pairs = || self.clocks.iter().zip(&other.clocks);
        let is_like = |((one, ahead), (two, then)): (&(NodeId, i64), &(NodeId, i64))| {
            one == two && ahead.abs_diff(*then) <= 1
        };
        self.clocks.len() == other.clocks.len() && pairs().all(is_like)
    }
}

/// The reason why a leader did not accept a forwarded write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The receiver is not the leader and has not proposed the write: try another server.
    NotLeader,
    /// The write failed with this error for the client.
    Failed(RequestError),
    /// The leader has to apply another entry first and has not proposed the write: try again soon.
    NotYet,
}

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        Self::Failed(error)
    }
}

/// The description that a node gives of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Id of the node.
    pub id: NodeId,
    /// Name of the node.
    pub name: NodeName,
    /// Incarnation of its data directory.
    pub incarnation: Incarnation,
    /// Number of its present start.
    pub boot: Boot,
    /// A random number of the present start. It distinguishes two starts with the same boot number,
    /// of which the second is refused.
    pub nonce: u64,
    /// Whether the node is a server.
    pub server: bool,
    /// Version of its program.
    pub version: String,
    /// The cluster that the node belongs to.
    pub cluster: Option<ClusterId>,
    /// Number of servers with which it expects to found a cluster; 0 for none.
    pub expect: u32,
    /// Whether the node has no log, no vote and no pledge to a set of other servers.
    pub virgin: bool,
    /// State of its Raft log at the start of the session. [`Message::Standing`] reports changes.
    pub standing: PeerLogState,
    /// How far its vote and log are synced on its disk. [`Message::Footing`] reports progress from
    /// time to time.
    pub footing: DurablePosition,
    /// Gossip address, `ip:port`.
    pub gossip_addr: String,
    /// Peer address, `ip:port`.
    pub peer_addr: String,
    /// Whether the node has left the cluster and is about to stop.
    pub left: bool,
    /// Whether its disk is full. Then it cannot lead, and starts no executions.
    pub disk_full: bool,
    /// Tags, including the reserved ones.
    pub tags: BTreeMap<String, String>,
    /// The newest level that it supports.
    #[serde(default)]
    pub level: Level,
    /// Whether the cluster's level must not be raised while this node is one of its servers.
    #[serde(default)]
    pub holds_level: bool,
    /// Whether the node was told to stop. Then it waits for its running executions, and starts no
    /// others.
    #[serde(default)]
    pub stopping: bool,
    /// Whether its disk has no room for the execution history. The node continues to work until the
    /// log needs room, too.
    #[serde(default)]
    pub short_of_room: bool,
    /// Whether it runs no jobs: the setting `run-jobs` is off.
    #[serde(default)]
    pub refuses_jobs: bool,
    /// The number of its slots: the setting `max-runs`.
    #[serde(default)]
    pub max_runs: Option<u32>,
    /// Whether it is an agent that listens on no port, and takes no part in gossip.
    #[serde(default)]
    pub dials_out: bool,
    /// Whether its disk has not finished a sync in time. Then it starts no executions.
    #[serde(default)]
    pub disk_stalled: bool,
    /// The voters that answer the leader, but from which this server hears nothing.
    #[serde(default)]
    pub unreached: Vec<NodeId>,
    /// The node's restrictions on the jobs that it runs.
    #[doc(hidden)]
    #[serde(default)]
    pub restrictions: Option<Arc<Restrictions>>,
    /// The keys and the certificate that it has stored. Older versions do not say.
    #[doc(hidden)]
    #[serde(default)]
    pub credentials: Option<Credentials>,
    /// The condition of its storage; `None` if it takes no part in repairs.
    #[doc(hidden)]
    #[serde(default)]
    pub storage: Option<StorageHealth>,
    /// On an agent: the last term in which it had got an order when it started.
    #[doc(hidden)]
    #[serde(default)]
    pub order_term: Term,
    /// On an agent: the servers that it rejects, because it has seen them with newer data.
    #[doc(hidden)]
    #[serde(default)]
    pub older_copies: Vec<NodeId>,
    /// On an agent: the runs that it has taken along from a replaced cluster.
    #[doc(hidden)]
    #[serde(default)]
    pub old_runs: Vec<OldRun>,
    /// On a server: the clusters that its own has replaced.
    #[doc(hidden)]
    #[serde(default)]
    pub predecessors: Vec<ClusterId>,
    /// On a server that has stood down: the cluster that has replaced its own.
    #[doc(hidden)]
    #[serde(default)]
    pub successor: Option<ClusterId>,
}

impl Hello {
    /// Returns whose jobs the node runs. `team` is the one that its certificate names.
    pub(crate) fn audience(&self, teams: &Teams, team: Option<&str>) -> Audience {
        Audience::new(teams, &self.name, team, !self.refuses_jobs)
            .restricted(self.restrictions.as_ref())
    }
}
