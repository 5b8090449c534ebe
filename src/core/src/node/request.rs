//! Requests of clients and the answers to them: [`Request`] and [`Reply`].
//!
//! In production the clients are HTTP requests, in simulation the simulated workload. Both use
//! these types.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cronclave_scheduler::state::permissions::Action;
use cronclave_scheduler::state::trust::TrustChange;
use serde::{Deserialize, Serialize};

use super::repair_io::{RepairCounts, StorageHealth};
use crate::collections::string_map::StringMap;
use crate::dispatch::output::{Answer, Question};
use crate::history::audit_entry::Author;
use crate::history::query::{Page, Select};
use crate::id::{ClusterId, ExecutionId, JobName, LogIndex, NodeId, NodeName, Revision, Term};
use crate::jobs::access::{AccessChange, Denial, Rank, Role};
use crate::jobs::definitions::Edit;
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::nodes::{Avoidance, Drain, NodeChange};
use crate::jobs::pause_scope::Scope;
use crate::jobs::run_values::Values;
use crate::jobs::teams::Audience;
use crate::jobs::valid;
use crate::node::ailment::Ailment;
use crate::node::credentials::{CertificateEnd, KeyWait};
use crate::schedule::ZoneUpdate;
use crate::state::State;
use crate::state::acknowledgements::Acknowledge;
use crate::state::command::{ClusterRule, Counts};
use crate::state::command_result::Applied;
use crate::state::parts::Part;
use crate::state::run_command::RunCommand;
use crate::time::Wall;
use cronclave_scheduler::state::run_command::Rest;

mod old_levels;
mod transaction;

pub(super) use self::transaction::PART_TIMEOUT;
pub use self::transaction::Transaction;

/// A request of a client. Each is answered by one [`Reply`], within [`REQUEST_TIMEOUT`] unless its
/// node dies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Change the replicated state. Any server accepts it and forwards it to the leader.
    Write(Write),
    /// The same, with the user who makes the change, for the audit log.
    WriteBy(Arc<Author>, Write),
    /// Read the replicated state.
    Read(Consistency),
    /// Read the executions of a job, open and ended, or the [audit log](Select::Deeds).
    Executions {
        /// The job.
        job: JobName,
        /// Which of its executions.
        select: Select,
        /// How fresh the answer has to be.
        consistency: Consistency,
    },
    /// List the members, as this node knows them from gossip, its sessions and the Raft
    /// configuration.
    Members,
    /// The status of this node.
    Status,
    /// Hand over leadership, leave the Raft configuration and the gossip, and stop.
    Leave,
    /// Remove a server from the Raft configuration. Any server accepts this.
    Remove {
        /// Name or id of the server.
        member: String,
        /// Remove it even if it is alive. It then stops.
        is_forced: bool,
    },
    /// Hand over leadership to another server. Any server accepts this.
    HandOver {
        /// Name or id of the new leader. `None` lets the leader choose.
        to: Option<String>,
    },
    /// Read the output of an execution from the node that runs it or has run it.
    Output {
        /// That node, as the execution names it.
        node: NodeId,
        /// The part of the output to read.
        question: Question,
    },
    /// Change any number of jobs and settings, all or none. Any server accepts it. Each part has
    /// its own time limit, which is longer than [`REQUEST_TIMEOUT`]: see [`Transaction::timeout`].
    Transaction(Option<Arc<Author>>, Transaction),
    /// [`Request::Executions`] for a client with this role. A job outside of it is not found.
    ExecutionsAs(Arc<Role>, JobName, Select, Consistency),
}

impl Request {
    /// Returns whether this request may change the cluster: its state, its servers or its leader.
    /// If so, an error that comes because nobody has answered in time has to leave open whether the
    /// request was carried out.
    pub fn changes_cluster(&self) -> bool {
        match self {
            Self::Write(_)
            | Self::WriteBy(..)
            | Self::Transaction(..)
            | Self::Leave
            | Self::Remove { .. }
            | Self::HandOver { .. } => true,
            Self::Read(_)
            | Self::Executions { .. }
            | Self::ExecutionsAs(..)
            | Self::Members
            | Self::Status
            | Self::Output { .. } => false,
        }
    }
}

/// Longest time until a request is answered. After it the answer is [`RequestError::NoLeader`] if
/// the request was never proposed, and [`RequestError::Unknown`] if it was and its outcome is not
/// known.
pub const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Maximum number of open requests of a node.
pub(super) const OPEN_MAX: usize = 16_384;

/// A change that a client requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// Create the job, or replace its definition.
    PutJob(Arc<JobSpec>),
    /// Delete the job and its history.
    DeleteJob(JobName),
    /// Disable the job if it is enabled, else enable it.
    ToggleJob(JobName),
    /// Run the job now, independent of its schedule.
    RunJob(JobName),
    /// Change the cluster's time zone, which applies to jobs without a time zone of their own.
    SetTimezone(String),
    /// Run the job now, and ignore pauses, limits and earlier runs that still run.
    ForceJob(JobName),
    /// Delete the job and all jobs that run after it.
    DeleteTree(JobName),
    /// Cancel an execution: end it, or do not start it.
    Cancel {
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
    /// Change a rule of the cluster.
    Rule(ClusterRule),
    /// Delete the execution history and the counters of a job.
    ForgetRuns(JobName),
    /// Raise the counters of a job to those that it had in another cluster, where these are higher.
    Count(JobName, Counts),
    /// Run the job now, with these executor settings added to its own or replacing them.
    RunWith {
        /// The job.
        name: JobName,
        /// Ignore pauses, limits and earlier runs that still run.
        is_forced: bool,
        /// The settings.
        settings: Arc<StringMap>,
    },
    /// Change the access rules.
    Access(AccessChange),
    /// Change many jobs and settings in this order, all of them or none, in a cluster of level 8.
    Batch(Arc<Vec<Edit>>),
    /// Replace the time zone rules.
    ZoneRules(Arc<ZoneUpdate>),
    /// A part of a [`Transaction`], on its way to the leader.
    Part(Part<Edit>),
    /// Run the job now, with parameters, for a chosen time, or with the id of the request.
    RunAs(JobName, Arc<RunOptions>),
    /// Decide an approval, repeat a run, or change a backfill.
    Run(Box<RunCommand>),
    /// Drain, resume or forget a node.
    Node(NodeName, NodeChange),
    /// Acknowledge a problem, or take that back.
    Acknowledge(Box<Acknowledge>),
    /// Change join tokens, certificates or keys.
    #[doc(hidden)]
    Trust(Box<TrustChange>),
    /// Record that a whole backup was saved and read back.
    #[doc(hidden)]
    BackupSaved,
}

/// What a client can give to a run by hand. The leader checks it against the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunOptions {
    /// Ignore pauses, limits and earlier runs that still run.
    pub is_forced: bool,
    /// Executor settings that are added to those of the job, or replace them.
    pub settings: Option<Arc<StringMap>>,
    /// Values of parameters, as people write them.
    pub params: Values,
    /// The day or the scheduled time that the run is for, in the job's time zone; empty for now.
    pub time: String,
    /// An [id](crate::state::request_ids) that a repeated request has too; may be empty.
    pub id: String,
    /// Whether the request has come by the job's [hook](crate::jobs::options::hook).
    pub is_hook: bool,
    /// The revision of the job that [`RunOptions::check`] has used, and the resulting parameters.
    #[serde(default, rename = "checked@2")]
    pub(super) checked: Option<(Revision, Values)>,
    /// The only nodes that the run is for; empty for all that its job has.
    #[doc(hidden)]
    #[serde(default, rename = "nodes@2")]
    pub nodes: Vec<NodeName>,
    /// The part of the work that is missing, if only that is asked for.
    #[doc(hidden)]
    #[serde(default, rename = "rest@2")]
    pub rest: Option<Arc<Rest>>,
    /// Whether its client has not agreed to run lost work again. A `rest` says that by itself.
    #[doc(hidden)]
    #[serde(default, rename = "spares_lost@2")]
    pub spares_lost: bool,
}

impl RunOptions {
    /// Checks the settings and parameters, which must not change afterwards. That can take long, so
    /// the leader repeats it only if the job has changed.
    ///
    /// # Errors
    /// If the job cannot run with them.
    pub fn check(&mut self, job: &Job) -> Result<(), String> {
        self.checked = None;
        self.checked = Some((job.revision, self.params_for(job)?));
        Ok(())
    }

    /// Returns whether [`RunOptions::check`] has succeeded.
    pub fn is_checked(&self) -> bool {
        self.checked.is_some()
    }

    /// Returns the parameters of the run, if it has valid ones and valid settings. Missing work has
    /// the values of its regular run in place of the present defaults.
    pub(super) fn params_for(&self, job: &Job) -> Result<Values, String> {
        let mut params = self.given_or_defaults(job)?;
        let is_given =
            |name: &str| self.params.keys().any(|it| it.trim().eq_ignore_ascii_case(name));
        for (name, planned) in self.rest.iter().flat_map(|it| &it.request.params) {
            if let Some(value) = params.get_mut(name).filter(|_| !is_given(name)) {
                value.clone_from(planned);
            }
        }
        Ok(params)
    }

    fn given_or_defaults(&self, job: &Job) -> Result<Values, String> {
        if let Some((_, params)) = self.checked.as_ref().filter(|it| it.0 == job.revision) {
            return Ok(params.clone());
        }
        if let Some(settings) = &self.settings {
            let mut config = BTreeMap::from(&job.spec.executor_config);
            config.append(&mut BTreeMap::from(&**settings));
            let executor_config = config.into_iter().collect();
            valid::check_run(&job.spec, &JobSpec { executor_config, ..(*job.spec).clone() })?;
        }
        job.spec.rules().params.of_run(&self.params)
    }
}

/// The effect of a [`Write`] on one job, on which the leader's rules depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Touch<'a> {
    /// It changes the definition of this job, and with it the scheduled times.
    Defines(&'a JobName),
    /// It runs this job now.
    Runs(&'a JobName),
    /// Neither: it changes something else or many jobs, or deletes.
    Other,
}

impl Write {
    /// Decides for each kind of write what the questions below have in common.
    fn touch(&self) -> Touch<'_> {
        match self {
            Self::PutJob(spec) => Touch::Defines(&spec.name),
            Self::ToggleJob(name) => Touch::Defines(name),
            Self::RunJob(name)
            | Self::ForceJob(name)
            | Self::RunWith { name, .. }
            | Self::RunAs(name, _) => Touch::Runs(name),
            Self::DeleteJob(_)
            | Self::SetTimezone(_)
            | Self::DeleteTree(_)
            | Self::Cancel { .. }
            | Self::Rule(_)
            | Self::ForgetRuns(_)
            | Self::Count(..)
            | Self::Access(_)
            | Self::Batch(_)
            | Self::Part(_)
            | Self::Run(_)
            | Self::Node(..)
            | Self::Acknowledge(_)
            | Self::Trust(_)
            | Self::BackupSaved
            | Self::ZoneRules(_) => Touch::Other,
        }
    }

    /// Returns the job that this write runs at once.
    pub fn runs(&self) -> Option<&JobName> {
        match self.touch() {
            Touch::Runs(name) => Some(name),
            Touch::Defines(_) | Touch::Other => None,
        }
    }

    /// Returns the job whose definition this write changes, and whose scheduled times it may end.
    /// `None` for the deletion of a job, which deletes its history as well.
    pub fn defines(&self) -> Option<&JobName> {
        match self.touch() {
            Touch::Defines(name) => Some(name),
            Touch::Runs(_) | Touch::Other => None,
        }
    }

    /// Returns whether this write contains something that is calculated in the cluster's time zone,
    /// or the revision of a job, which changes with that zone.
    pub fn depends_on_zone(&self) -> bool {
        match self.touch() {
            Touch::Defines(_) | Touch::Runs(_) => true,
            Touch::Other => matches!(self, Self::Batch(_) | Self::Part(_) | Self::ZoneRules(_)),
        }
    }

    /// Returns the permission that a client needs for this write: that of its command.
    fn action(&self) -> Action<'_> {
        match self {
            Self::PutJob(spec) => Action::Save(spec),
            Self::DeleteJob(name) | Self::ForgetRuns(name) | Self::Count(name, _) => {
                Action::OnJob(Rank::Editor, name)
            }
            Self::RunWith { name, settings, is_forced } => {
                Action::of_manual_run(name, Some(settings), *is_forced)
            }
            Self::RunAs(name, options) => {
                Action::of_manual_run(name, options.settings.as_deref(), options.is_forced)
            }
            Self::ForceJob(name) => Action::Force(name, None),
            Self::Run(command) => Action::of_run(command),
            Self::Node(name, change) => Action::of_node(name, change),
            Self::Acknowledge(it) => Action::of_acknowledge(it),
            Self::ToggleJob(name) | Self::RunJob(name) => Action::OnJob(Rank::Operator, name),
            Self::Cancel { execution, .. } => Action::Cancel(*execution),
            Self::DeleteTree(name) => Action::DeleteTree(name),
            Self::Access(change) => Action::of_access(change),
            Self::Rule(rule) => Action::of_rule(rule),
            Self::Batch(_) | Self::Part(_) => Action::Edits,
            Self::SetTimezone(_) | Self::ZoneRules(_) | Self::Trust(_) | Self::BackupSaved => {
                Action::OnAll(Rank::Admin)
            }
        }
    }

    /// Checks whether a client may make this write in `state`.
    ///
    /// # Errors
    /// If it may not.
    pub fn authorize(&self, state: &State, by: &Author) -> Result<(), RequestError> {
        let checked = state.authorize(by, self.action(), state.last_stamp());
        checked.map(drop).map_err(|denial| self.denied(denial))
    }

    /// Returns the write with its jobs [as they are saved](State::as_saved_by) for a restricted
    /// role; `None` if it saves none.
    pub(super) fn as_saved_by(&self, state: &State, role: &Role) -> Option<Self> {
        let confined = |edits: &[Edit]| {
            let edits = edits.iter().map(|edit| {
                let Some(spec) = edit.after.job().filter(|_| edit.renames().is_none()) else {
                    return edit.clone();
                };
                let after = state.as_saved_by(role, spec, edit.before.job()).into();
                Edit { after, ..edit.clone() }
            });
            edits.collect::<Vec<Edit>>()
        };
        if let Self::PutJob(spec) = self {
            let stored = state.job(&spec.name).map(|job| &job.spec);
            Some(Self::PutJob(state.as_saved_by(role, spec, stored)))
        } else if let Self::Batch(edits) = self {
            Some(Self::Batch(confined(edits).into()))
        } else if let Self::Part(part) = self {
            Some(Self::Part(part.with(confined(&part.edits))))
        } else {
            None
        }
    }

    /// Returns the error for a client that may not make this write.
    pub(super) fn denied(&self, denial: Denial) -> RequestError {
        match (denial, self.action()) {
            (
                Denial::Hidden,
                Action::Save(JobSpec { name, .. })
                | Action::OnJob(_, name)
                | Action::RunWith(name, _)
                | Action::Force(name, _)
                | Action::OnPause(Scope::Job(name))
                | Action::Delete(name)
                | Action::DeleteTree(name)
                | Action::Approve(name, _),
            ) => RequestError::JobNotFound(name.clone()),
            (Denial::NotCovered, Action::Save(spec)) => {
                RequestError::NotAllowed(format!("{denial} {}", spec.name))
            }
            (Denial::Hidden, _) => RequestError::NotAllowed(Denial::NotCovered.to_string()),
            _ => RequestError::NotAllowed(denial.to_string()),
        }
    }
}

/// How fresh a read has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began (ReadIndex, Raft thesis
    /// section 6.4).
    Linearizable,
    /// The read sees what this server has applied, which may be old.
    Stale,
}

/// The answer to a [`Request`].
#[derive(Clone, Debug)]
pub enum Reply {
    /// A write was committed and applied.
    Written(Box<Applied>),
    /// The replicated state, for a read.
    View(Box<View>),
    /// The answer to [`Request::Executions`].
    Executions(Box<Page>),
    /// The answer to [`Request::Members`], sorted by name.
    Members(Vec<Member>),
    /// The answer to [`Request::Status`].
    Status(Box<NodeStatus>),
    /// The node has left the cluster and is about to stop.
    Left,
    /// The server was removed from the Raft configuration.
    Removed,
    /// The leader is handing over leadership to this server, which still has to be elected.
    HandsOver(NodeName),
    /// The answer to [`Request::Output`], from the node of the execution.
    Output(Answer),
    /// The request was not carried out, or its outcome is unknown.
    Failed(RequestError),
}

/// The replicated state as of one log index.
#[derive(Clone, Debug)]
pub struct View {
    /// The state. Cheap to copy, because its maps are shared.
    pub state: State,
    /// The last log entry that is applied to it.
    pub applied: Option<LogIndex>,
    /// The leader, as this node knows it.
    pub leader: Option<NodeName>,
}

/// The reason why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum RequestError {
    /// No leader was found in time. State unchanged: try again.
    #[error("no leader: {0}")]
    NoLeader(String),
    /// The write was proposed, but no commit was seen in time. It may or may not take effect: read
    /// before trying again.
    #[error(
        "outcome unknown: the write was proposed, but not confirmed in time; read before you try \
         again"
    )]
    Unknown,
    /// The same, because of a full disk, which the text names.
    #[error(
        "outcome unknown: the write was proposed, but not confirmed in time, because {0}; read \
         before you try again"
    )]
    UnknownDiskFull(String),
    /// The server that would have to write has no space on its disk, and no other server can take
    /// its place; the text names it. State unchanged: try again when there is space. No restart is
    /// needed.
    #[error("disk full: {0}")]
    DiskFull(String),
    /// Too many requests are open on this node. State unchanged: try again later.
    #[error("busy: {0} requests are open, which is the maximum; try again later")]
    Busy(usize),
    /// The log has reached its size limit. State unchanged: try again when a snapshot is durable.
    #[error(
        "busy: the log has reached log-max-size, and no snapshot is complete yet; try again in a \
         few seconds"
    )]
    LogFull,
    /// The request is not valid. State unchanged: do not repeat it.
    #[error("{0}")]
    Invalid(String),
    /// This node is an agent, which has no replicated state. State unchanged: ask a server.
    #[error("this node is an agent: ask a server")]
    NotServer,
    /// There is no such job. Do not repeat the request.
    #[error("job {:?} not found", .0.as_str())]
    JobNotFound(JobName),
    /// The execution history cannot be read or written in time. State unchanged: try again.
    #[error("the execution history is not available: {0}")]
    HistoryUnavailable(String),
    /// The node is stopping. State unchanged: ask another server.
    #[error("this node is stopping: ask another server")]
    Stopping,
    /// The cluster would stop without this server. State unchanged: the text says what to do.
    #[error("{0}")]
    ServerNeeded(String),
    /// There is no such server in the Raft configuration. Do not repeat the request.
    #[error("{0:?} is not in the Raft configuration, neither as a name nor as an id")]
    ServerNotFound(String),
    /// The server is alive, and the request does not force its removal. State unchanged.
    #[error("{0} is alive: let it leave with cronclave leave, or remove it with force")]
    ServerAlive(NodeName),
    /// The whole cluster is paused, and jobs must not be changed during this pause. State
    /// unchanged.
    #[error("New job submissions are currently paused")]
    Paused,
    /// The output of the execution cannot be read from its node. State unchanged: the text says
    /// why.
    #[error("the output is not available: {0}")]
    OutputUnavailable(String),
    /// No other server can become the leader now. State unchanged: the text says why.
    #[error("the leadership was not transferred: {0}")]
    NotHandedOver(String),
    /// The client has no permission for this. State unchanged: the text says why.
    #[error("{0}")]
    NotAllowed(String),
    /// A cluster below level 9 has saved some parts of a transaction, and the next one failed.
    #[error("{0} of {1} parts were saved, apply again for the rest: {2}")]
    SavedInPart(u32, u32, String),
}

impl RequestError {
    /// Returns whether a write with this error may have been carried out, or may still be.
    pub fn is_unknown(&self) -> bool {
        match self {
            Self::Unknown | Self::UnknownDiskFull(_) | Self::SavedInPart(..) => true,
            Self::NoLeader(_)
            | Self::DiskFull(_)
            | Self::Busy(_)
            | Self::LogFull
            | Self::Invalid(_)
            | Self::NotServer
            | Self::JobNotFound(_)
            | Self::HistoryUnavailable(_)
            | Self::Stopping
            | Self::ServerNeeded(_)
            | Self::ServerNotFound(_)
            | Self::ServerAlive(_)
            | Self::Paused
            | Self::OutputUnavailable(_)
            | Self::NotAllowed(_)
            | Self::NotHandedOver(_) => false,
        }
    }
}

/// A member of the cluster, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Id of the member.
    pub id: NodeId,
    /// Name of the member.
    pub name: NodeName,
    /// Gossip address, `ip:port`.
    pub gossip_addr: String,
    /// Peer address, `ip:port`.
    pub peer_addr: String,
    /// Tags, including the reserved ones (`role`, `dc`, `region`, `version`, `server`, ...).
    pub tags: BTreeMap<String, String>,
    /// Whether it answers.
    pub status: MemberStatus,
    /// Its role in Raft.
    pub raft: RaftRole,
    /// Whether it reports that its disk is full.
    pub disk_full: bool,
    /// Whose jobs it runs.
    pub audience: Audience,
    /// Its slots, and whether it gets new runs.
    pub work: MemberWork,
}

/// The slots of a member, and what keeps runs from it. An agent has no replicated state, so it
/// knows only what the member says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberWork {
    /// The number of its slots; `None` for no limit.
    pub max_runs: Option<u32>,
    /// The number of slots that the executions of all teams take.
    pub slots_in_use: u32,
    /// Whether it waits for its executions in order to stop.
    pub is_stopping: bool,
    /// Whether it listens on no port. Then its addresses have no meaning.
    pub dials_out: bool,
    /// Its drain.
    pub drain: Option<Drain>,
    /// Why runs go to other nodes for a while.
    pub avoided: Option<Avoidance>,
    /// Since when it has not answered the leader, from a minute after that on.
    pub gone_since: Option<Wall>,
    /// The expiry of the node's certificate.
    #[doc(hidden)]
    pub certificate: Option<CertificateEnd>,
}

/// Status of a member, in the terms of Serf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    /// The member answers.
    Alive,
    /// The member has left the cluster.
    Left,
    /// The member does not answer any more.
    Failed,
}

/// The role of a member in the Raft configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    /// Not in the configuration.
    None,
    /// A server that receives the log and does not vote.
    Learner,
    /// A server that votes.
    Voter,
    /// The leader, as far as this node knows.
    Leader,
}

/// Status of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Id of the node.
    pub id: NodeId,
    /// Name of the node.
    pub name: NodeName,
    /// Whether it is a server.
    pub server: bool,
    /// The cluster that it belongs to.
    pub cluster: Option<ClusterId>,
    /// Tags, including the reserved ones.
    pub tags: BTreeMap<String, String>,
    /// The current Raft term.
    pub term: Term,
    /// The leader, if one is known that has a quorum.
    pub leader: Option<NodeName>,
    /// Whether this node is the leader.
    pub is_leader: bool,
    /// The last log entry that was applied.
    pub applied: Option<LogIndex>,
    /// The last log entry that was committed.
    pub committed: Option<LogIndex>,
    /// Names of the voters.
    pub voters: Vec<NodeName>,
    /// Number of executions that run on this node.
    pub running: usize,
    /// The error of the operating system while this node's disk is full.
    pub disk_full: Option<String>,
    /// What is missing while there is no leader.
    pub waiting_for: Option<String>,
    /// Servers that do not vote because their logs were cut at a crash (this one and those that
    /// answer), and what this one waits for.
    pub in_doubt: Option<String>,
    /// Whether the node is stopping or leaving. It may continue to serve clients until its running
    /// executions have ended.
    pub is_stopping: bool,
    /// The problem if this node's cluster is one of several that were meant to be one.
    pub divided: Option<String>,
    /// Observations about the other members.
    pub observed: Observed,
}

/// What a node has observed about the other members of its cluster. The
/// [problems](crate::node::problems) are found from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// Voters that do not answer.
    pub silent: Vec<NodeName>,
    /// Those of `silent` whose name is now used by a live server with another disk, which has no
    /// vote yet.
    pub replaced: Vec<NodeName>,
    /// Voters that answer, but are not healthy: see `ailments`.
    pub unable: Vec<NodeName>,
    /// Servers whose clocks differ from those of the others, and by how many seconds they are
    /// ahead.
    pub clocks: Vec<(NodeName, i64)>,
    /// Servers because of which the cluster cannot have a higher
    /// [level](crate::state::level::Level).
    pub holding: Vec<Holding>,
    /// Number of servers that have to found the cluster; 0 once this node belongs to one.
    pub founders: u32,
    /// Whether the execution history is written too slowly, so that no new runs start.
    pub history_behind: bool,
    /// The separate clusters that were meant to be one, if there are several.
    pub division: Option<Division>,
    /// Number of agents of other clusters that keep connecting, and are not taken over.
    pub waiting_agents: usize,
    /// Agents whose certificates are revoked.
    pub expelled: Vec<NodeId>,
    /// The voters of `unable`, each with the reason.
    pub ailments: Vec<(NodeName, Ailment)>,
    /// Servers and agents whose disks have not finished a sync in time.
    pub stalled: Vec<NodeName>,
    /// Peer addresses of servers whose gossip arrives, but with which there is no session.
    pub blocked: Vec<SocketAddr>,
    /// The nodes for which a rotation of the key waits.
    #[doc(hidden)]
    pub key_waits: BTreeMap<NodeName, KeyWait>,
    /// The servers that are known to have the setting `encrypt`.
    #[doc(hidden)]
    pub servers_with_encrypt: Vec<NodeName>,
    /// The agents that have seen this cluster with newer data.
    #[doc(hidden)]
    pub agents_ahead: Vec<NodeName>,
    /// How long the cluster needs for its late runs, if their number falls.
    pub catch_up_left: Option<Duration>,
    /// The nodes that report a problem with their storage.
    #[doc(hidden)]
    pub storage: BTreeMap<NodeName, StorageHealth>,
    /// The results of this node's checks of its data.
    #[doc(hidden)]
    pub repairs: RepairCounts,
    /// The agents of a replaced cluster that are invited to this one, and have not moved yet.
    #[doc(hidden)]
    pub moving_agents: Vec<NodeName>,
    /// Whether this server has stood down, because another cluster has replaced its own.
    #[doc(hidden)]
    pub is_replaced: bool,
    /// Name and address of each node that is rejected because a live node has that name.
    #[doc(hidden)]
    pub namesakes: Vec<(NodeName, String)>,
}

impl Observed {
    /// Returns the status of a member for users: `alive`, `left`, `failed` or `expelled`.
    pub fn status_of(&self, member: &Member) -> &'static str {
        match member.status {
            MemberStatus::Alive => "alive",
            MemberStatus::Left | MemberStatus::Failed if self.expelled.contains(&member.id) => {
                "expelled"
            }
            MemberStatus::Left => "left",
            MemberStatus::Failed => "failed",
        }
    }
}

/// A server because of which the cluster stays at a lower level than others support.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// Name of the server.
    pub name: NodeName,
    /// Version of its program.
    pub version: String,
    /// Whether its version supports the newest level, and only its setting `upgrade-hold` prevents
    /// it.
    pub is_set: bool,
}

/// Several clusters that were meant to be one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Division {
    /// The clusters, and what each of them holds.
    pub what: String,
    /// How to make them one.
    pub remedy: String,
}

impl fmt::Display for Division {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.remedy)
    }
}
