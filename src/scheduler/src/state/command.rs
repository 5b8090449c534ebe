//! Commands that change the replicated state: [`Command`].
//!
//! A command carries everything that needs a clock, a schedule or a choice. The leader works this
//! out before it proposes the command; [`State::apply`](super::State::apply) only checks it
//! and carries it out.
//!
//! **To add a command**, put it last in [`Command`]. Then the compiler asks for its properties, in
//! `command_properties`, and for what it does, in `apply`.
//!
//! **Left out on purpose**
//! - No command removes a node from the list of admitted nodes: the boots that were seen must stay
//!   known.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::history::audit_entry::Author;
use crate::id::{Boot, ClusterId, CommandId, ExecutionId, JobName, NodeId, NodeName, Revision};
use crate::model::access::AccessChange;
use crate::model::calendars::Calendar;
use crate::model::definitions::{Definition, Edit, PauseOptions};
use crate::model::execution::{Marks, RunResult, Target};
use crate::model::job::JobSpec;
use crate::model::nodes::{NodeChange, NodeNews};
use crate::model::notifications::Notify;
use crate::model::options::Misfire;
use crate::model::pause_scope::{PauseEnd, Scope};
use crate::model::predecessors::Fork;
use crate::model::recent::Acknowledge;
use crate::model::run_details::RunTimes;
pub use crate::model::run_status::Counts;
use crate::model::run_values::Values;
use crate::model::secrets::Secret;
use crate::schedule::ZoneUpdate;
use crate::state::claim::Claim;
use crate::state::delivery::DeliveryResult;
use crate::state::level::Level;
use crate::state::moved_runs::MovedRuns;
use crate::state::parts::Part;
use crate::state::run_command::{Repeat, RunCommand};
use crate::state::trust::TrustChange;
use crate::time::Wall;

/// A command as it is stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamped {
    /// The cluster's clock when the leader proposed the command.
    pub stamp: Wall,
    /// Identifies the write, so that one that is sent again is applied once. `None` for commands
    /// that can be applied twice without harm.
    pub id: Option<CommandId>,
    /// The command.
    pub command: Command,
    /// The client that asked for it, if the server that received the request has named one.
    #[serde(default, rename = "by@2")]
    pub by: Option<Arc<Author>>,
}

/// One change of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Gives the cluster its id, once.
    Found {
        /// The id.
        cluster: ClusterId,
    },
    /// Admits a node that has started. Its boot must be greater than any that the cluster has seen
    /// for this id.
    Admit {
        /// The node's name. An entry of this name with another id is replaced.
        name: NodeName,
        /// The node's id.
        id: NodeId,
        /// The number of this start of the node.
        boot: Boot,
        /// The node's role: server or agent.
        role: Role,
    },
    /// Sets the default time zone, for jobs without one of their own. Their next scheduled times
    /// change at once.
    Settings {
        /// An IANA name; empty means UTC.
        timezone: String,
    },
    /// Creates a job, or replaces its definition and keeps its counters, status and cursor.
    PutJob {
        /// The definition.
        spec: Arc<JobSpec>,
        /// The first scheduled time. It is used only if the job is new, was disabled, or gets
        /// another schedule, time zone, start or expiry or other calendars; otherwise the stored
        /// times stay. It must always be filled in, because the proposer cannot know which job is
        /// stored when the command is applied.
        timing: Timing,
    },
    /// Deletes a job and its history. Open executions that have a node stay until their nodes
    /// report the end.
    DeleteJob {
        /// The job.
        name: JobName,
    },
    /// Enables a disabled job, or disables an enabled one.
    ToggleJob {
        /// The job.
        name: JobName,
        /// The revision that the client's server saw. The command is rejected if the job has
        /// changed since.
        revision: Revision,
        /// The next scheduled time (counted from the stored anchor) if this enables the job; else
        /// ignored.
        next: Option<Wall>,
    },
    /// Decides scheduled times that are due, or starts runs that a client asked for.
    Claim(Vec<Claim>),
    /// A node reports that it has started an execution.
    Started {
        /// The execution.
        execution: ExecutionId,
        /// The time of the start by the node's clock. It is stored within the bounds that the
        /// cluster's clock sets.
        at: Wall,
    },
    /// A node reports the end of an execution, or the leader gives the execution up as lost.
    Finished {
        /// The execution.
        execution: ExecutionId,
        /// The result.
        result: RunResult,
    },
    /// Gives the cluster another id. Only the recovery from a permanent loss of the quorum writes
    /// this command, into the log of the one server that is kept. No leader proposes it.
    Refound {
        /// The new id.
        cluster: ClusterId,
        /// The last entry of the old cluster in this log.
        #[serde(default, rename = "fork@2")]
        fork: Option<Fork>,
    },
    /// Raises the level of the cluster. From here on, the log may hold the commands that came with
    /// it.
    Raise {
        /// The new level. One that is not higher than the level in force changes nothing.
        level: Level,
        /// The leader's program version. A server that does not know the level names it in its
        /// error.
        by: String,
    },
    /// Sets the cluster's clock, forward or back. The time stamp of this entry is still by the old
    /// clock. The leader proposes nothing else until this entry is applied or has failed.
    SetClock {
        /// The time that the cluster's clock shows from here on.
        to: Wall,
    },
    /// Changes a setting of the cluster.
    Rule(ClusterRule),
    /// Deletes a job and all jobs that depend on it, with their history.
    DeleteTree {
        /// The job.
        name: JobName,
    },
    /// Cancels an execution: ends it if it runs, or keeps it from starting.
    Cancel {
        /// The execution.
        execution: ExecutionId,
        /// The reason, for the execution history.
        reason: String,
    },
    /// Assigns nodes to waiting executions, or gives these up. One that waits for slots on its node
    /// gets them.
    Place(Vec<Placement>),
    /// Marks executions that did not start or end within the times that their jobs expect.
    Mark(Vec<(ExecutionId, Marks)>),
    /// Deletes the history of a job, and resets its counters.
    ForgetRuns {
        /// The job.
        name: JobName,
    },
    /// Raises the counters of a job to those of another cluster, where these are greater. For
    /// imports.
    Count {
        /// The job.
        name: JobName,
        /// The counters of the other cluster.
        counts: Counts,
    },
    /// Changes tokens or roles, or rejects the certificates of an agent.
    Access(AccessChange),
    /// The result of a message that the leader sent for a notification rule: see
    /// [`notification_queue`](super::notification_queue).
    Told {
        /// The name of the rule.
        rule: String,
        /// The number of the first notification that was not in the message.
        upto: u64,
        /// Why the receiver did not accept the message; empty if it did.
        refusal: String,
    },
    /// Changes many jobs and settings in this order, all of them or none, in a cluster of level 8.
    /// The [`Timing`] is used only where a job is saved.
    Batch(Vec<(Edit, Timing)>),
    /// Replaces the time zone rules. The next scheduled times of the affected jobs change at once.
    ZoneRules {
        /// The new rules.
        update: Arc<ZoneUpdate>,
        /// The runs that move, for the audit log.
        moved: Arc<MovedRuns>,
    },
    /// Like [`Told`](Self::Told), for a result that differs between messages or recipients.
    Delivery(Box<DeliveryResult>),
    /// Stages a part of a [transaction](super::transactions). The last part commits it.
    Transaction(Part<(Edit, Timing)>),
    /// Decides an approval, repeats a run, or changes a backfill.
    Run(Box<RunCommand>),
    /// Records what the leader has learned about nodes.
    Nodes(Box<NodeNews>),
    /// Drains, resumes or forgets a node.
    Node(NodeName, NodeChange),
    /// Acknowledges a problem, or takes that back.
    Acknowledge(Box<Acknowledge>),
    /// Takes a change of a setting to the next jobs: see [`has_pass`](super::State::has_pass).
    Pass,
    /// Changes join tokens, certificates or keys.
    #[doc(hidden)]
    Trust(Box<TrustChange>),
    /// Records that something of an execution still runs, although its node has tried to end it.
    #[doc(hidden)]
    Survives {
        /// The execution.
        execution: ExecutionId,
        /// The node's description of it.
        what: String,
    },
    /// Records that a client has saved a whole backup, and has read it back.
    #[doc(hidden)]
    BackupSaved,
}

impl Command {
    /// Returns the command that saves or deletes one job or setting.
    pub fn defining(definition: &Definition, timing: Timing) -> Self {
        match definition.clone() {
            Definition::Timezone(timezone) => Self::Settings { timezone },
            Definition::Misfire(misfire) => Self::Rule(ClusterRule::Misfire(misfire)),
            Definition::Calendar(name, days) => Self::Rule(ClusterRule::Calendar { name, days }),
            Definition::Limit(label, max) => Self::Rule(ClusterRule::Limit { label, max }),
            Definition::Notification(name, rule) => Self::Rule(ClusterRule::Notify { name, rule }),
            Definition::Role(name, Some(role)) => {
                Self::Access(AccessChange::SetRole { name, role })
            }
            Definition::Role(name, None) => Self::Access(AccessChange::DropRole { name }),
            Definition::Job(_, Some(spec)) => Self::PutJob { spec, timing },
            Definition::Job(name, None) => Self::DeleteJob { name },
            Definition::Pause(scope, None) => Self::Rule(ClusterRule::Resume { scope }),
            Definition::Pause(scope, Some(PauseOptions { reason, allows_edits, until })) => {
                Self::Rule(match until.map(PauseEnd::At) {
                    Some(end) => ClusterRule::PauseUntil { scope, reason, allows_edits, end },
                    None => ClusterRule::Pause { scope, reason, allows_edits },
                })
            }
            Definition::Secret(name, secret) => Self::Rule(ClusterRule::Secret { name, secret }),
            Definition::Token(name, Some(token)) => {
                Self::Access(AccessChange::Grant { name, token })
            }
            Definition::Token(name, None) => Self::Access(AccessChange::Revoke { name }),
            Definition::Team(name, team) => Self::Access(AccessChange::SetTeam { name, team }),
            Definition::Expelled(node, at) => {
                Self::Access(AccessChange::Expel { node, at: at.unwrap_or_default() })
            }
        }
    }
}

/// A change of a cluster-wide setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterRule {
    /// Limits how many runs of jobs with a label may be in progress: see [`limits`](super::limits).
    Limit {
        /// The label.
        label: String,
        /// The greatest number of runs, or `None` for no limit.
        max: Option<u32>,
    },
    /// Pauses jobs, so that their runs do not start unless a client forces them: see
    /// [`pauses`](super::pauses).
    Pause {
        /// The jobs to pause.
        scope: Scope,
        /// The reason; may be empty.
        reason: String,
        /// Whether jobs can be changed while the whole cluster is paused.
        allows_edits: bool,
    },
    /// Ends a pause.
    Resume {
        /// The jobs whose pause ends, as they were named when it began.
        scope: Scope,
    },
    /// Saves or deletes a calendar: days without runs for the jobs that name it. See
    /// [`calendars`](crate::model::calendars).
    Calendar {
        /// The calendar's name.
        name: String,
        /// The days, or `None` to delete the calendar.
        days: Option<Arc<Calendar>>,
    },
    /// Sets the default for late scheduled times, for jobs without a setting of their own.
    Misfire(Misfire),
    /// Saves or deletes a secret: a value that executors get in place of its name. See
    /// [`secrets`](crate::model::secrets).
    Secret {
        /// The secret's name.
        name: String,
        /// The secret, or `None` to delete it.
        secret: Option<Arc<Secret>>,
    },
    /// Saves or deletes a notification rule: see
    /// [`notifications`](crate::model::notifications).
    Notify {
        /// The rule's name.
        name: String,
        /// The rule, or `None` to delete it with its unsent notifications.
        rule: Option<Arc<Notify>>,
    },
    /// Begins a pause that ends by itself. If its end has passed, nothing changes.
    PauseUntil {
        /// The jobs to pause.
        scope: Scope,
        /// The reason; may be empty.
        reason: String,
        /// Whether jobs can be changed while the whole cluster is paused.
        allows_edits: bool,
        /// The end of the pause.
        end: PauseEnd,
    },
    /// Ends pauses whose time is over. The leader proposes it.
    EndPauses {
        /// The pauses. One that a client has extended meanwhile goes on.
        scopes: Vec<Scope>,
    },
}

impl ClusterRule {
    /// Returns the setting that this rule gives the cluster at `now`, unless the leader has made
    /// it.
    pub fn definition(&self, now: Wall) -> Option<Definition> {
        let pause = |scope, reason, allows_edits, until| {
            Definition::Pause(scope, Some(PauseOptions { reason, allows_edits, until }))
        };
        Some(match self.clone() {
            Self::Limit { label, max } => Definition::Limit(label, max),
            Self::Pause { scope, reason, allows_edits } => pause(scope, reason, allows_edits, None),
            Self::PauseUntil { scope, reason, allows_edits, end } => {
                pause(scope, reason, allows_edits, Some(end.time(now)))
            }
            Self::Resume { scope } => Definition::Pause(scope, None),
            Self::Calendar { name, days } => Definition::Calendar(name, days),
            Self::Misfire(misfire) => Definition::Misfire(misfire),
            Self::Secret { name, secret } => Definition::Secret(name, secret),
            Self::Notify { name, rule } => Definition::Notification(name, rule),
            Self::EndPauses { .. } => return None,
        })
    }
}

/// The decision about an execution that waits for a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The execution.
    pub execution: ExecutionId,
    /// The nodes on which it runs. For each node after the first, another execution is created.
    pub targets: Vec<Target>,
    /// Why it will not run, if there are no targets.
    pub reason: String,
    /// The times of a run of a workflow, which begins with this. It needs no targets.
    #[serde(default, rename = "begins@2")]
    pub begins: Option<Box<RunTimes>>,
    /// How a step goes on that runs another job or waits for one. Without this it fails.
    #[doc(hidden)]
    #[serde(default, rename = "link@2")]
    pub link: Option<Box<LinkDecision>>,
}

/// The leader's decision about a step that runs another job or waits for one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkDecision {
    /// The step starts a run with these parameters.
    Call(Values),
    /// The step continues the run that it has called in an earlier round.
    Continue(Repeat),
    /// The step keeps waiting, for the reason of the placement.
    Wait,
    /// The step succeeds with these results.
    Succeed(Values),
    /// The step starts a run with these parameters, on the nodes that lack a success.
    CallOn(Values, Vec<NodeName>),
}

impl Placement {
    /// Returns the decision that an execution runs on these nodes.
    pub fn on(execution: ExecutionId, targets: Vec<Target>) -> Self {
        Self { execution, targets, reason: String::new(), begins: None, link: None }
    }

    /// Returns the decision that an execution will not run.
    pub fn given_up(execution: ExecutionId, reason: String) -> Self {
        Self { reason, ..Self::on(execution, Vec::new()) }
    }
}

/// The first scheduled time of a job after its schedule has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The time from which `@every` counts: see
    /// [`State::anchor_for`](super::State::anchor_for).
    pub anchor: Wall,
    /// The first scheduled time after the time stamp, or `None` if there is none.
    pub next: Option<Wall>,
}

/// Role of a node in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A voter, or a member that will become one.
    Server,
    /// A node that only runs jobs.
    Agent,
}
