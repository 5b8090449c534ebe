//! Outputs of an engine, and the errors with which it refuses requests.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use super::channels::lock;
use super::machine::Machine;
use super::message::Message;
use super::peer_log_state::Settled;
use super::peers::Inadmissible;
use super::snapshots::{SnapshotTask, TaskId};
use super::work::Work;
use crate::codec::record::{Doubt, Record};
use crate::id::{CommandId, LogIndex, NodeId, Term, WriteId};

/// Output of an engine: work for the driver, or news.
#[derive(Debug)]
pub enum Effect<M: Machine> {
    /// Send a message to a peer that has a session, in the lane [`Message::lane`].
    Send {
        /// Receiver.
        peer: NodeId,
        /// Message to send.
        message: Message,
    },
    /// Make the records durable, then call [`super::Engine::on_persisted`]. The engine gives out
    /// one group of records at a time.
    Persist {
        /// Id of the write.
        write: WriteId,
        /// Records for the log, in this order.
        records: Vec<Record>,
    },
    /// Carry out a task with snapshot files, then call [`super::Engine::on_snapshot_done`] with the
    /// result. It must not delay the groups of records.
    Snapshot {
        /// Id of the task.
        id: TaskId,
        /// The task.
        task: SnapshotTask,
    },
    /// An entry was applied. Entries come in the order of the log, each once, beginning after the
    /// snapshot from which the machine was restored. The entries applied at boot come first.
    Applied {
        /// Index of the entry.
        index: LogIndex,
        /// Return value of [`Machine::apply`].
        reply: M::Reply,
    },
    /// Result of [`super::Engine::propose`].
    Proposed {
        /// Id of the command.
        id: CommandId,
        /// Position of the committed and applied entry, or the reason why there is none.
        result: Result<(LogIndex, Term), ProposeError>,
    },
    /// Result of [`super::Engine::read_index`].
    ReadIndex {
        /// Id of the read.
        id: u64,
        /// The read may be answered from the state once this index is applied.
        result: Result<LogIndex, NotLeader>,
    },
    /// End of a membership change.
    MembershipDone {
        /// The change.
        change: Change,
        /// `Ok` if the change is committed.
        result: Result<(), ChangeError>,
    },
    /// Role, term, leader or members changed: see [`super::Engine::status`].
    StatusChanged,
    /// The doubt about the cut end of the log is settled, and this is durable: the server votes
    /// again.
    Settled {
        /// The part of the log that was cut.
        doubt: Doubt,
        /// How the doubt was settled.
        how: Settled,
    },
    /// A message from a peer was invalid and has been dropped.
    Rejected {
        /// Sender of the message.
        peer: NodeId,
        /// Reason why the message is invalid.
        reason: Inadmissible,
    },
    /// The engine cannot continue, and does nothing from now on.
    Halt {
        /// Reason why the engine cannot continue.
        reason: String,
    },
    /// Do this work on another thread, then call [`super::Engine::on_work_done`] with the
    /// result. Only an engine that was booted with a [reader](super::BootOptions::log) asks for
    /// this.
    Work(Work),
}

/// Reason why a proposal is not, or may not be, in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. The command was not proposed: send it to the leader.
    #[error("this server is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// This node is the leader, but no quorum has answered within the lease. The command was not
    /// proposed.
    #[error("no quorum has answered recently")]
    LeaseExpired,
    /// Too many proposals are waiting. The command was not proposed.
    #[error("too many proposals are waiting")]
    Busy,
    /// The log has reached its size limit, and the snapshot that lets it shrink is not durable yet.
    /// The command was not proposed.
    #[error("the log is full until the next snapshot is complete")]
    LogFull,
    /// The command was proposed, but this node lost leadership before it knew whether the entry was
    /// committed.
    #[error("the outcome is unknown")]
    Unknown,
}

/// This node cannot answer a linearizable read, since it is not the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this server is not the leader")]
pub struct NotLeader {
    /// The current leader, if known.
    pub leader: Option<NodeId>,
}

/// A change of membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Founding of the cluster.
    Initialize,
    /// Addition of a learner.
    AddLearner(NodeId),
    /// Change of the voters to this set.
    Voters(BTreeSet<NodeId>),
    /// Removal of a learner.
    RemoveLearner(NodeId),
    /// Change of a member's address.
    Readdress(NodeId),
}

/// Reason why the membership did not change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// This node is not the leader.
    #[error("this server is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// Another change is under way.
    #[error("another change of the membership is in progress")]
    InProgress,
    /// The change is impossible, for the reason given.
    #[error("{0}")]
    Refused(String),
    /// The change was proposed, but its outcome is unknown.
    #[error("the outcome is unknown")]
    Unknown,
}

/// Reason why leadership is not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This node is not the leader.
    #[error("this server is not the leader")]
    NotLeader,
    /// The target is not a voter.
    #[error("the other server has no vote")]
    NotVoter,
    /// The target has not answered within the last second.
    #[error("the other server has not answered within the last second")]
    NotReachable,
    /// The target is in doubt about its log, and does not take over.
    #[error("the other server does not know whether its log is complete")]
    InDoubt,
    /// Another transfer is under way.
    #[error("another transfer of the leadership is in progress")]
    InProgress,
}

/// Queue of effects, oldest first.
pub(crate) struct Effects<M: Machine> {
    queue: Arc<Mutex<VecDeque<Effect<M>>>>,
}

impl<M: Machine> Clone for Effects<M> {
    fn clone(&self) -> Self {
        Self { queue: Arc::clone(&self.queue) }
    }
}

impl<M: Machine> Default for Effects<M> {
    fn default() -> Self {
        Self { queue: Arc::new(Mutex::new(VecDeque::new())) }
    }
}

impl<M: Machine> Effects<M> {
    pub(crate) fn push(&self, effect: Effect<M>) {
        lock(&self.queue).push_back(effect);
    }

    pub(crate) fn pop(&self) -> Option<Effect<M>> {
        lock(&self.queue).pop_front()
    }
}
