//! The events that a simulation shows to its checkers: [`Observation`]. All of them can be seen
//! from outside the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::codec::record::{Record, Recovered};
use cronclave_core::consensus::Status;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeId, NodeName, Term};
use cronclave_core::jobs::execution::{Execution, RunResult};
use cronclave_core::jobs::notifications::Notice;
use cronclave_core::node::io::Event;
use cronclave_core::node::request::{Reply, Request};
use cronclave_core::state::State;
use cronclave_core::time::{Mono, Wall};

/// Name, role and tags of a node, as its machine is configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeProfile {
    /// The name.
    pub name: NodeName,
    /// Whether it is a server.
    pub is_server: bool,
    /// The configured tags.
    pub tags: BTreeMap<String, String>,
}

/// The result of a message for one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Receipt {
    /// The recipient has got the message.
    Accepted,
    /// The recipient was deferred, or the message was only for others.
    NotYet,
    /// The recipient will never get the message.
    Rejected,
}

/// Identifies one request of a client to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(pub u64);

/// What is lost when a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Nothing yet: the process ended. The operating system still has what it wrote, and may write
    /// it to the disk or serve it from its cache.
    Nothing,
    /// Everything that was not synced, unless it is on the disk by now.
    Unsynced,
    /// The whole disk, for good.
    Disk,
}

/// One event of a simulation. Machines are numbered from 0. They outlive their nodes and their
/// disks.
#[derive(Debug)]
pub enum Observation<'a> {
    /// A node starts, with what the disk of its machine holds.
    Boot {
        /// The machine.
        host: usize,
        /// Id of the node. It changes when the disk is lost.
        id: NodeId,
        /// Name, role and tags, as its machine is configured.
        profile: &'a NodeProfile,
        /// The contents of the disk.
        recovered: &'a Recovered,
    },
    /// Records are being written. They are lost if the power fails now.
    Written {
        /// The machine.
        host: usize,
        /// Number of the write. It rises with each write of the machine.
        write: u64,
        /// The records.
        records: &'a [Record],
    },
    /// All writes up to and including this one are really synced, whatever the node was told.
    Synced {
        /// The machine.
        host: usize,
        /// The last durable write.
        write: u64,
    },
    /// A snapshot file is durable and covers the log up to and including this entry.
    Snapshot {
        /// The machine.
        host: usize,
        /// The last entry that it covers.
        index: LogIndex,
    },
    /// The node is down, or its disk was changed.
    Down {
        /// The machine.
        host: usize,
        /// What the disk holds now; `None` if it is empty or damaged.
        durable: Option<&'a Recovered>,
        /// The data that was lost with it.
        loss: Loss,
    },
    /// The status of a server has changed.
    Status {
        /// The machine.
        host: usize,
        /// Id of its node.
        id: NodeId,
        /// The new status.
        status: &'a Status,
        /// The term of the last entry that the server knows to be committed, as its own log has it.
        committed_term: Option<Term>,
    },
    /// A node has reported an event.
    Event {
        /// The machine.
        host: usize,
        /// The event.
        event: &'a Event,
    },
    /// A client sends a request to a server.
    Asked {
        /// Id of the request.
        op: OpId,
        /// The machine of the server.
        via: usize,
        /// The request.
        request: &'a Request,
    },
    /// A client gets the answer to a request, or learns that there is none.
    Answered {
        /// Id of the request.
        op: OpId,
        /// The answer.
        answer: &'a Answer,
    },
    /// The receiver of notifications has accepted a message.
    Taken {
        /// The name of its rule.
        rule: &'a str,
        /// Whether its sender learns that it has arrived.
        is_confirmed: bool,
        /// The notifications in it.
        notices: &'a [Arc<Notice>],
        /// The result for each recipient of the rule. A webhook is one recipient.
        receipts: &'a [Receipt],
    },
    /// A process starts.
    Started(&'a Start),
    /// A process has ended. The node that started it learns this if it still runs. The outcome is
    /// `lost` if the process ended with its machine.
    Ended {
        /// The execution.
        execution: ExecutionId,
        /// The machine.
        host: usize,
        /// The result.
        result: &'a RunResult,
        /// Whether the node was there to see the end.
        is_heard: bool,
    },
    /// A node has halted, because it cannot continue.
    Halted {
        /// The machine.
        host: usize,
        /// The reason.
        reason: &'a str,
        /// Whether a fault of this machine explains it, such as a failed sync or a corrupt disk.
        is_excused: bool,
    },
    /// The execution history of a server has changed.
    History {
        /// The machine.
        host: usize,
        /// The last entry that it includes.
        upto: LogIndex,
        /// Number of its records.
        rows: u64,
        /// Size of its records.
        bytes: u64,
    },
    /// An agent starts with a certificate.
    Certificate {
        /// The machine.
        host: usize,
        /// The name in the certificate.
        name: &'a NodeName,
        /// Time of issue.
        issued: Wall,
    },
    /// How much a node holds at the moment. Sampled from time to time.
    Load {
        /// The machine.
        host: usize,
        /// The amounts.
        load: Load,
    },
}

impl Observation<'_> {
    /// Returns the machine on which it happens, unless it is an event of a client or a receiver.
    pub fn host(&self) -> Option<usize> {
        match *self {
            Self::Boot { host, .. }
            | Self::Written { host, .. }
            | Self::Synced { host, .. }
            | Self::Snapshot { host, .. }
            | Self::Down { host, .. }
            | Self::Status { host, .. }
            | Self::Event { host, .. }
            | Self::Ended { host, .. }
            | Self::Halted { host, .. }
            | Self::History { host, .. }
            | Self::Certificate { host, .. }
            | Self::Load { host, .. } => Some(host),
            Self::Started(start) => Some(start.host),
            Self::Asked { .. } | Self::Answered { .. } | Self::Taken { .. } => None,
        }
    }
}

/// How much a node and its queues hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Inputs that wait for the node.
    pub inputs: usize,
    /// Bytes of log entries that the node keeps in memory.
    pub log_bytes: u64,
    /// Bytes of all files on the disk.
    pub disk_bytes: u64,
    /// Requests that the node has not answered.
    pub requests: usize,
    /// Frames that wait to be sent or delivered.
    pub frames: usize,
}

/// The answer to a request.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The node answered.
    Reply(Reply),
    /// There was no node: the request was not carried out.
    Unheard,
    /// The node died before it answered: the outcome is unknown.
    Lost,
    /// The node did not answer in time, which it never may.
    Silence,
}

/// The start of a simulated process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The execution.
    pub execution: ExecutionId,
    /// The job.
    pub job: JobName,
    /// The scheduled time, as its node was told.
    pub due: Wall,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// The executor.
    pub executor: String,
    /// Settings of the executor, with the command.
    pub config: BTreeMap<String, String>,
    /// The secrets that it gets, encrypted as the cluster stores them.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// The machine.
    pub host: usize,
    /// Id of the node that started it.
    pub node: NodeId,
    /// Time of the start on the simulation's clock.
    pub at: Mono,
    /// The true time of the start.
    pub wall: Wall,
}

/// The state of a simulation at its end, when everything is healed and has had time to settle.
#[derive(Debug, Default)]
pub struct FinalState {
    /// Time on the simulation's clock.
    pub at: Mono,
    /// The true time.
    pub wall: Wall,
    /// The replicated state of each live member, by machine.
    pub states: BTreeMap<usize, State>,
    /// The execution history of these servers, with the last entry that it includes.
    pub histories: BTreeMap<usize, (Option<LogIndex>, Vec<Arc<Execution>>)>,
    /// The contents of each disk.
    pub disks: BTreeMap<usize, Recovered>,
    /// Machines whose disk was lost or set back in the run, and how often.
    pub lost_disks: BTreeMap<usize, u32>,
    /// Whether acknowledged entries may be lost for good, because a majority of disks was wiped.
    pub may_lose: bool,
}
