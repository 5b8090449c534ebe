//! The interface of a node: [`Input`]s (events from outside) and [`Output`]s (effects).

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cronclave_consensus::raft::{Work, WorkDone};
use cronclave_scheduler::dispatch::lease::LeaseRequest;

use super::repair_io::{RepairEvent, RepairTask};
use crate::codec::frame::Lane;
use crate::codec::record::{Doubt, Record};
use crate::consensus::{Settled, SnapshotDone, SnapshotTask, TaskId};
use crate::dispatch::launch::LaunchSpec;
use crate::dispatch::leader::OutgoingMessage;
use crate::dispatch::output::{Answer, Question};
use crate::history::change::Change;
use crate::history::query::{Page, Query};
use crate::id::{
    ClusterId, ExecutionId, JobName, LogIndex, NodeId, NodeName, RequestId, SessionId, Term,
    WriteId,
};
use crate::jobs::access::Access;
use crate::jobs::execution::{Execution, RunResult};
use crate::jobs::job::Job;
use crate::node::credentials::{Credentials, KeyTask};
use crate::node::request::{Reply, Request};
use crate::state::delivery::DeliveryResult;
use crate::state::level::Level;
use crate::time::Wall;

/// Longest time that a peer may take to accept a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// After this time without a frame, a keep-alive frame is sent on a stream to a peer.
pub const KEEP_ALIVE: Duration = Duration::from_secs(2);

/// A stream to a peer on which nothing arrived for this long is considered broken: two keep-alives
/// were missed, and the third is due. Until then, due runs are still assigned to an agent that has
/// lost its power.
pub const SILENCE_MAX: Duration = Duration::from_secs(6);

/// The address in an [`Output::Dial`] of an agent that only dials out, for a new connection to any
/// server. It replaces the connection before. All other addresses are reached through that server.
pub const ANY_SERVER: &str = "any-server:0";

/// Identifies one attempt to connect to a peer. The node never uses a number twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DialId(pub u64);

/// Identifies one request for the output of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reader {
    /// The server that asks.
    pub node: NodeId,
    /// The number that this server gave to the request.
    pub number: u64,
}

/// The identity of the other side of a stream, as its certificate of the cluster proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Name of the node.
    pub name: NodeName,
    /// Whether the certificate allows the role of a server.
    pub is_server: bool,
    /// When the certificate was issued. `None` for a node that has the key of the cluster's
    /// authority and issues its own.
    pub issued: Option<Wall>,
    /// The team for which the certificate was issued, if any.
    pub team: Option<String>,
}

/// An event from outside.
#[derive(Debug)]
pub enum Input {
    /// The deadline of [`Node::poll_timeout`](super::Node::poll_timeout) has passed. Not needed if
    /// another input comes, and harmless if no deadline has passed.
    Timeout,
    /// A stream to a peer is open, and frames can be sent.
    Connected {
        /// The driver's id for the stream.
        session: SessionId,
        /// The connection attempt that succeeded, or `None` if the other side connected.
        dial: Option<DialId>,
        /// Address of the other side, for log lines and errors.
        remote: SocketAddr,
        /// The proven identity of the other side; `None` if the cluster uses no certificates.
        identity: Option<Identity>,
    },
    /// An attempt to connect has failed.
    ConnectFailed {
        /// The attempt.
        dial: DialId,
        /// The reason, for log lines.
        reason: String,
    },
    /// A stream has ended. Frames that were sent on it may be lost.
    Disconnected {
        /// The stream.
        session: SessionId,
        /// The reason, for log lines.
        reason: String,
    },
    /// A frame arrived on a stream.
    Frame {
        /// The stream.
        session: SessionId,
        /// Payload of the frame.
        payload: Bytes,
    },
    /// A datagram arrived.
    Datagram {
        /// Its source address, which can be forged.
        from: SocketAddr,
        /// Payload of the datagram.
        payload: Bytes,
    },
    /// The result of an [`Output::Resolve`].
    Resolved {
        /// The name, as in the request.
        name: String,
        /// Its addresses, or the reason why there are none.
        result: Result<Vec<SocketAddr>, String>,
    },
    /// The records of an [`Output::Persist`] are synced.
    Persisted {
        /// The id of that output.
        write: WriteId,
    },
    /// The result of an [`Output::Snapshot`].
    SnapshotDone {
        /// The id of that output.
        id: TaskId,
        /// The result.
        done: SnapshotDone,
    },
    /// All changes of [`Output::History`] up to and including this entry are carried out, so a page
    /// that is read from now on shows them. They need not be durable yet.
    HistoryKept {
        /// The greatest `upto` that was carried out.
        upto: LogIndex,
    },
    /// The result of an [`Output::ReadHistory`].
    HistoryRead {
        /// The client's request.
        id: RequestId,
        /// The executions, or the reason why they could not be read.
        page: Result<Page, String>,
    },
    /// The disk failed. Its contents are unknown, so the node halts.
    DiskFailed {
        /// The reason, for log lines.
        reason: String,
    },
    /// The disk is full. The driver keeps the records of [`Output::Persist`] and tries again.
    /// Nothing is lost, but nothing more becomes durable until [`Input::DiskFree`].
    DiskFull {
        /// Which disk, and how many bytes are needed, for log lines.
        reason: String,
    },
    /// The disk accepts writes again, and the records that were kept are being written.
    DiskFree,
    /// Whether the disk has room for the execution history; `Some` contains the reason if it has
    /// none. The history stops before the disk is so full that the log cannot be written. It
    /// continues by itself when there is room.
    HistoryRoom(Option<String>),
    /// A client sends a request.
    Request {
        /// The driver's id for the request.
        id: RequestId,
        /// The request.
        request: Request,
    },
    /// A process that [`Output::Launch`] asked for has started. A driver may omit this; then the
    /// time of the order is shown as the start of the execution.
    RunStarted {
        /// The execution.
        execution: ExecutionId,
        /// Start time by the node's clock.
        at: Wall,
    },
    /// A process that [`Output::Launch`] asked for has ended, or could not be started.
    RunFinished {
        /// The execution.
        execution: ExecutionId,
        /// Its result.
        result: RunResult,
    },
    /// The answer to [`Output::ReadOutput`].
    OutputRead {
        /// The request that this answers.
        reader: Reader,
        /// The next part of the output, or the reason why there is none.
        answer: Answer,
    },
    /// The result of an [`Output::Tell`], from a driver whose messages succeed or fail as a whole.
    Told {
        /// Name of the notification rule.
        rule: String,
        /// The same value as in the [`OutgoingMessage`].
        upto: u64,
        /// The delivery error; empty if the message was delivered.
        refusal: String,
    },
    /// The operator changed the tags of this node.
    Retag(BTreeMap<String, String>),
    /// Stop without leaving the cluster: hand over leadership, wait for running executions, then
    /// output [`Output::Stopped`].
    Shutdown {
        /// How long running executions may continue before they are ended.
        drain: Duration,
    },
    /// The result of an [`Output::Tell`] for each message and recipient: see
    /// [`OutgoingMessage::result`].
    Delivery(Box<DeliveryResult>),
    /// Stop for a restart: hand over leadership, leave running executions to the next start, then
    /// output [`Output::Stopped`]. It is a [`Shutdown`](Self::Shutdown) without a time limit unless
    /// [`Policy::takes_over`](super::policy::Policy::takes_over) is set.
    Detach,
    /// Other nodes reach this one at another IP address from now on. The ports stay.
    Readdress(IpAddr),
    /// The driver has stored these keys and this certificate, and works with them.
    #[doc(hidden)]
    Credentials(Credentials),
    /// The result of an [`Output::Work`].
    WorkDone(WorkDone),
    /// A report of a storage that repairs itself.
    #[doc(hidden)]
    Repair(RepairEvent),
    /// An execution had to end, but this is alive or not known to have ended. The description can
    /// change. [`Input::RunFinished`] follows when it is gone, or after [`Output::GiveUp`].
    #[doc(hidden)]
    RunSurvives(ExecutionId, String),
}

/// An effect. The driver carries them out in order.
#[derive(Debug)]
pub enum Output {
    /// Connect to a peer and answer with [`Input::Connected`] or [`Input::ConnectFailed`].
    Dial {
        /// The node's id for the attempt.
        dial: DialId,
        /// `host:port`.
        addr: String,
    },
    /// Send a frame. Frames of one lane stay in order. If a frame cannot be sent, the session ends.
    Send {
        /// The session.
        session: SessionId,
        /// Priority of the frame.
        lane: Lane,
        /// Payload of the frame.
        payload: Bytes,
    },
    /// End a session. The driver need not answer with [`Input::Disconnected`].
    Close {
        /// The session.
        session: SessionId,
    },
    /// Send a datagram.
    Datagram {
        /// The destination.
        to: SocketAddr,
        /// Payload of the datagram, at most 1,400 bytes.
        payload: Bytes,
    },
    /// Look up the addresses of a name, and answer with [`Input::Resolved`].
    Resolve {
        /// `host[:port]`.
        name: String,
    },
    /// Write these records in order, sync them, and answer with [`Input::Persisted`]. The node
    /// waits for the answer before it hands out the next group. A group without records confirms in
    /// the log that the group before it was synced, and is not answered while the disk hangs.
    Persist {
        /// The node's id for the group.
        write: WriteId,
        /// The records.
        records: Vec<Record>,
    },
    /// Work on snapshot files, independent of the groups of records. Answer with
    /// [`Input::SnapshotDone`] where the description of the task says so.
    Snapshot {
        /// The node's id for the task.
        id: TaskId,
        /// The task.
        task: SnapshotTask,
    },
    /// Apply these changes to the execution history, in order, except those that were applied
    /// before, and answer with [`Input::HistoryKept`]. No sync is needed: the log still holds the
    /// entries that they come from, and at the next boot all changes that no snapshot covers are
    /// output again.
    History {
        /// The last log entry that these changes cover. Later outputs have greater values.
        upto: LogIndex,
        /// Each change with the index of its log entry, in the order of the log.
        changes: Vec<(LogIndex, Change)>,
    },
    /// Read from the execution history, with all changes that were output before this applied.
    /// Answer once with [`Input::HistoryRead`]. At most 16 reads are unanswered at a time.
    ReadHistory {
        /// The client's request.
        id: RequestId,
        /// The executions to read.
        query: Query,
    },
    /// Start a process and answer with [`Input::RunFinished`] when it has ended.
    Launch(LaunchSpec),
    /// End the processes that an earlier start of this node left running for an execution, and
    /// answer with [`Input::RunFinished`] when none of them runs any more. In most cases there are
    /// none.
    EndLeftover(ExecutionId),
    /// End a process that was launched.
    Kill {
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
    /// Read the output that an execution has written on this node, and answer once with
    /// [`Input::OutputRead`]. If the answer is lost, the reader asks again.
    ReadOutput {
        /// The request that the answer belongs to.
        reader: Reader,
        /// The part of the output to read.
        question: Question,
    },
    /// Try once to send notifications, and answer with [`Input::Delivery`]. Without an answer, the
    /// message is sent again later.
    Tell(Box<OutgoingMessage>),
    /// Answer a client.
    Reply {
        /// The client's request.
        id: RequestId,
        /// The answer.
        reply: Reply,
    },
    /// Report something that matters to an operator or to a checker of the simulator.
    Event(Event),
    /// The node has stopped cleanly. Nothing follows.
    Stopped,
    /// The node's disk was reset to an earlier state, so the node must not continue with its data.
    /// Nothing follows. The driver has to move the log, the snapshots and the history aside, choose
    /// another incarnation, and start again with
    /// [`NodeConfig::joins`](super::config::NodeConfig::joins).
    Reincarnate {
        /// How that was noticed, for log lines.
        reason: String,
        /// The only cluster that the new incarnation may belong to.
        cluster: ClusterId,
        /// Gossip addresses of other nodes, `ip:port`, by which the new incarnation finds the
        /// cluster.
        join: Vec<String>,
    },
    /// This agent's cluster was recovered under another id. Nothing follows. The driver has to
    /// replace the log by that of [`rehome`](super::rescue::rehome), and start the node again.
    Rehome {
        /// The new cluster.
        cluster: ClusterId,
        /// Gossip addresses of its nodes, `ip:port`.
        join: Vec<String>,
    },
    /// The node cannot continue. Nothing follows. Restart it.
    Halt {
        /// The reason.
        reason: String,
    },
    /// Supervise an execution that an earlier start of this node has launched, and answer with
    /// [`Input::RunFinished`] when it has ended. If nothing has kept it, this is an
    /// [`EndLeftover`](Self::EndLeftover). All of these come in the first turn, and only with
    /// [`Policy::takes_over`](super::policy::Policy::takes_over).
    TakeOver(ExecutionId),
    /// The result of an execution is synced, so it need not be kept for a later start any more.
    Release(ExecutionId),
    /// Renew the certificate, or change the keys. Only after [`Input::Credentials`].
    #[doc(hidden)]
    Keys(KeyTask),
    /// Perform this work on another thread, and answer with [`Input::WorkDone`]. Only a node that
    /// was booted with a reader of its log asks for this.
    Work(Work),
    /// Work for a storage that repairs itself. Only a driver that has asked for it gets this.
    #[doc(hidden)]
    Repair(RepairTask),
    /// The node has ended, and has to start again with its repaired files.
    #[doc(hidden)]
    Restart,
    /// Renew the lease of an execution that was launched. Only a driver that enforces leases gets
    /// this.
    #[doc(hidden)]
    Renew(ExecutionId, LeaseRequest),
    /// Stop the wait of an [`Input::RunSurvives`], and answer with [`Input::RunFinished`]: lost,
    /// with this reason and what may still be running.
    #[doc(hidden)]
    GiveUp(ExecutionId, String),
}

impl Output {
    /// Returns whether the node ends with this output.
    pub(super) fn is_last(&self) -> bool {
        matches!(
            self,
            Self::Stopped
                | Self::Restart
                | Self::Rehome { .. }
                | Self::Reincarnate { .. }
                | Self::Halt { .. }
        )
    }
}

/// Something that matters to an operator or to a checker of the simulator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The node belongs to this cluster from now on.
    ClusterJoined(ClusterId),
    /// This node is the leader, and the cluster's clock is set.
    LeadershipWon(Term),
    /// This node is no longer the leader.
    LeadershipLost(Term),
    /// Another node is the leader.
    LeaderKnown {
        /// Name of the leader.
        leader: NodeName,
        /// Its term.
        term: Term,
    },
    /// There is no leader; the text says what is missing. Repeated every 10 s.
    NoLeader(String),
    /// At the start, a damaged end of this server's log was cut off. The server does not vote until
    /// [`Event::Settled`].
    InDoubt(Doubt),
    /// The server whose log was cut votes again.
    Settled {
        /// The part of the log that was cut.
        doubt: Doubt,
        /// Why it can vote again.
        how: Settled,
    },
    /// A member is connected.
    MemberUp {
        /// Name of the member.
        name: NodeName,
        /// Its peer address.
        addr: String,
    },
    /// A member does not answer any more.
    MemberDown {
        /// Name of the member.
        name: NodeName,
    },
    /// A member has left the cluster.
    MemberLeft {
        /// Name of the member.
        name: NodeName,
    },
    /// The Raft configuration changed.
    VotersChanged {
        /// Names of the voters.
        voters: Vec<String>,
        /// Names of the learners.
        learners: Vec<String>,
    },
    /// A message of a peer was invalid, or the peer may not send it. It was ignored.
    Rejected {
        /// The sender, if known.
        peer: Option<NodeId>,
        /// Reason why the message was ignored.
        reason: String,
    },
    /// This node refused a peer, or a peer refused this node; the text says why.
    Refused(String),
    /// The clock of this leader differs from the cluster's clock. The leader starts no runs, and
    /// hands over leadership if it can.
    ClockOff {
        /// The difference in milliseconds.
        ms: i64,
    },
    /// All servers skipped a log entry that they cannot read; the text says why.
    JobTrouble(String),
    /// The disk is full, and the writes of this node wait; the text says how much room is needed.
    DiskFull(String),
    /// The disk accepts writes again.
    DiskFree,
    /// An execution is about to start on this node.
    Launching(ExecutionId),
    /// The execution history is written too slowly. A leader starts no runs and accepts no results
    /// until the history has caught up.
    HistoryBehind {
        /// How many bytes of changes wait to be written.
        bytes: u64,
    },
    /// The execution history has caught up.
    HistoryCaughtUp,
    /// All servers of the cluster support this level, so the features that came with it can be
    /// used.
    LevelRaised {
        /// The level.
        level: Level,
        /// The program version that raised it.
        by: String,
    },
    /// This server has adapted Raft's timeouts to the network.
    TimeoutsChanged {
        /// The new factor for all timeouts.
        multiplier: u32,
        /// The longest round trip from this server to another one.
        round_trip: Duration,
    },
    /// A setting has no effect, or not the effect that an operator may expect; the text says which.
    SettingNotice(String),
    /// The clocks of a quorum agreed on another time, and this leader has set the cluster's clock
    /// to it.
    ClockSet {
        /// The cluster's time before.
        from: Wall,
        /// The cluster's time now.
        to: Wall,
    },
    /// An execution has ended, or a scheduled time was skipped or missed. Each server reports this
    /// once, and not again when it replays its log after a restart.
    RunEnded(Arc<Execution>),
    /// An open execution has not started or ended as early as its job expects.
    RunMarked(Arc<Execution>),
    /// A node has started an execution. Reported like [`Event::RunEnded`].
    RunStarted(Arc<Execution>),
    /// A job was created or changed, other than by a run. Reported like [`Event::RunEnded`].
    JobStored(Arc<Job>),
    /// A job was deleted. Reported like [`Event::RunEnded`].
    JobDeleted(JobName),
    /// The current access rules. Reported once this server is up to date, and after each change.
    AccessKnown(Arc<Access>),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterJoined(cluster) => write!(f, "this node belongs to cluster {cluster}"),
            Self::LeadershipWon(term) => write!(f, "this node is the leader (term {term})"),
            Self::LeadershipLost(term) => {
                write!(f, "this node is no longer the leader (term {term})")
            }
            Self::LeaderKnown { leader, term } => write!(f, "{leader} is the leader (term {term})"),
            Self::NoLeader(missing) => write!(f, "no leader: {missing}"),
            Self::InDoubt(doubt) => write_doubt(f, *doubt),
            Self::Settled { how: Settled::ByLeader, .. } => {
                write!(f, "the log matches that of the leader again, and this server votes")
            }
            Self::Settled { doubt, how: Settled::WithoutQuorum } => write_loss(f, *doubt),
            Self::MemberUp { name, addr } => write!(f, "member {name} at {addr} is up"),
            Self::MemberDown { name } => write!(f, "member {name} does not answer"),
            Self::MemberLeft { name } => write!(f, "member {name} has left"),
            Self::VotersChanged { voters, learners } if learners.is_empty() => {
                write!(f, "voters: {}", voters.join(", "))
            }
            Self::VotersChanged { voters, learners } => {
                write!(f, "voters: {}; learners: {}", voters.join(", "), learners.join(", "))
            }
            Self::Rejected { peer: Some(peer), reason } => write!(f, "rejected {peer}: {reason}"),
            Self::Rejected { peer: None, reason } => write!(f, "rejected a message: {reason}"),
            Self::Refused(reason) => f.write_str(reason),
            Self::ClockOff { ms } => {
                write!(f, "the clock of this leader differs from the cluster's clock by {ms} ms")
            }
            Self::JobTrouble(text) | Self::SettingNotice(text) => f.write_str(text),
            Self::DiskFull(reason) => write!(f, "the disk is full, and writes wait: {reason}"),
            Self::DiskFree => f.write_str("the disk has space again"),
            Self::Launching(execution) => write!(f, "starting execution {execution}"),
            Self::HistoryBehind { bytes } => write!(
                f,
                "the execution history is {bytes} bytes behind: no new runs start until it has \
                 caught up"
            ),
            Self::RunEnded(execution) => write_end(f, execution),
            Self::RunMarked(execution) => {
                let how = if execution.course.marks.is_overdue { "overdue" } else { "late" };
                write!(f, "execution {} of {} is {how}", execution.id, execution.job)
            }
            Self::RunStarted(execution) => {
                let node = execution.node.as_ref().map_or("no node", |node| node.name.as_str());
                write!(f, "execution {} of {} has started on {node}", execution.id, execution.job)
            }
            Self::JobStored(job) => write!(f, "job {} was saved", job.spec.name),
            Self::JobDeleted(name) => write!(f, "job {name} was deleted"),
            Self::AccessKnown(access) => {
                write!(f, "tokens of the cluster: {}", access.tokens.len())
            }
            Self::TimeoutsChanged { multiplier, round_trip } => write!(
                f,
                "the factor for Raft's timeouts is now {multiplier}; the longest round trip from \
                 here to another server is {} ms",
                round_trip.as_millis()
            ),
            Self::HistoryCaughtUp => f.write_str("the execution history has caught up"),
            Self::LevelRaised { level, by } => write!(
                f,
                "the cluster has level {level}, raised by version {by}: older versions that do not \
                 support it are rejected from now on"
            ),
            Self::ClockSet { from, to } => write_clock(f, *from, *to),
        }
    }
}

fn write_loss(f: &mut fmt::Formatter<'_>, doubt: Doubt) -> fmt::Result {
    let Doubt { next, segment, offset, len } = doubt;
    write!(
        f,
        "this server votes again, although the end of its log was cut off: all voters \
         answer, and those with a complete log are not a quorum. Entries from {next} \
         on that were in the {len} bytes from byte {offset} of segment {segment} are \
         lost, unless another server has them"
    )
}

fn write_clock(f: &mut fmt::Formatter<'_>, from: Wall, to: Wall) -> fmt::Result {
    f.write_str("the clocks of the servers agree on another time: the cluster's clock was set ")?;
    if from < to {
        return write!(
            f,
            "forward by {} s, from {from} to {to}; runs that were due in between start late, or \
             are missed if they are later than misfire-grace. If this ends a wrong date after a \
             jump back by more than a day, the times between the two dates get no run or record",
            to.saturating_since(from).as_secs()
        );
    }
    write!(
        f,
        "back by {} s, from {from} to {to}; scheduled times that already ran do not run again, \
         unless this undoes a jump forward or an outage of more than a day",
        from.saturating_since(to).as_secs()
    )
}

fn write_end(f: &mut fmt::Formatter<'_>, execution: &Execution) -> fmt::Result {
    let (id, job, outcome) = (execution.id, &execution.job, execution.outcome.as_str());
    match execution.reason.as_str() {
        "" => write!(f, "execution {id} of {job} {outcome}"),
        reason => write!(f, "execution {id} of {job} {outcome}: {reason}"),
    }
}

fn write_doubt(f: &mut fmt::Formatter<'_>, doubt: Doubt) -> fmt::Result {
    let Doubt { next, segment, offset, len } = doubt;
    write!(
        f,
        "cut off {len} bytes at byte {offset} of log segment {segment}, an incomplete write from a \
         crash: entries from {next} on may be missing here, so this server does not vote until a \
         leader has confirmed its log"
    )
}
