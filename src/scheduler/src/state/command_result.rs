//! Results of commands: [`Applied`], [`Reject`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{Boot, ClusterId, ExecutionId, LogIndex, Revision};
use crate::model::access::Denial;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::state::trust::TrustRefusal;
use crate::time::Wall;

/// The most bytes that are kept of a reason.
pub(super) const REASON_LEN_MAX: usize = 4_096;

/// Result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// The cluster has this id.
    Founded(ClusterId),
    /// The node is admitted.
    Admitted,
    /// The setting is in force.
    SettingsChanged,
    /// The job is saved.
    Put {
        /// The job as it is stored now.
        job: Arc<Job>,
        /// Whether the command created the job.
        created: bool,
    },
    /// The job is deleted; it was as given here.
    Deleted(Arc<Job>),
    /// The job is enabled or disabled; it is as given here.
    Toggled(Arc<Job>),
    /// The result of each claim, in the order of the claims.
    Claimed(Vec<Result<Rows, Reject>>),
    /// The execution runs, or ended before this report was applied.
    Started,
    /// The result is recorded (now or earlier), or the job is deleted. The node may forget the
    /// result.
    Finished {
        /// The next attempt, if this command created one.
        retry: Option<ExecutionId>,
    },
    /// The command changed nothing.
    Rejected(Reject),
    /// The command was applied before, and its result is no longer known in full.
    Repeated,
    /// The cluster's clock is set.
    ClockSet {
        /// The time that the clock showed before.
        from: Wall,
        /// The time that the clock shows now.
        to: Wall,
    },
    /// The execution was cancelled. It ends once its node has stopped it, or at once if it had no
    /// node.
    Cancelled,
    /// Waiting executions have got their nodes, or were given up.
    Placed,
    /// These open executions got marks that they did not have.
    Marked(Vec<Arc<Execution>>),
    /// The log entry with this index has saved a whole batch or transaction.
    Saved(LogIndex),
    /// A part of a transaction is staged. Nothing has changed yet.
    Staged,
}

impl Applied {
    /// Returns whether the command changed nothing, because its job had changed since the leader
    /// prepared it.
    #[doc(hidden)]
    pub fn is_overtaken(&self) -> bool {
        let Self::Claimed(claims) = self else {
            return matches!(self, Self::Rejected(Reject::StaleRevision(_)));
        };
        matches!(claims[..], [Err(Reject::StaleRevision(_))])
    }
}

/// The executions that one claim created. Their ids are consecutive. There are none for scheduled
/// times that are late and wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rows {
    /// The first id.
    pub first: ExecutionId,
    /// The number of executions.
    pub count: u32,
    /// What follows from the claim.
    #[serde(default, rename = "fate@2")]
    pub fate: Fate,
}

/// What follows from a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// The run starts.
    #[default]
    Starts,
    /// The run waits for an earlier run, for a limit, or for the end of a pause.
    Waits,
    /// The run does not start; its record in the history has the reason.
    Ends,
    /// An earlier request with the same id has created the run. Nothing was changed.
    Known,
}

impl Rows {
    /// Returns the ids, ascending.
    pub fn ids(self) -> impl Iterator<Item = ExecutionId> {
        let ExecutionId { claim, slot } = self.first;
        (0..self.count).map(move |n| ExecutionId { claim, slot: slot.saturating_add(n) })
    }
}

/// Reasons for which a command is not carried out. The state is unchanged then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Reject {
    /// There is no such job. A retry does not help.
    #[error("job not found")]
    JobNotFound,
    /// The job has changed since the claim or toggle was prepared. Read the job again and retry.
    #[error("the job has changed in the meantime: its revision is {0}")]
    StaleRevision(Revision),
    /// The job is disabled, so it is never due.
    #[error("the job is disabled")]
    Disabled,
    /// The scheduled time was decided before.
    #[error("not due: all scheduled times up to {0} are already claimed")]
    NotDue(Wall),
    /// The scheduled time is still in the future.
    #[error("not due yet: it is {0}")]
    Early(Wall),
    /// Retries are created when the previous attempt ends, never by a claim.
    #[error("a claim cannot be a retry")]
    RetryClaimed,
    /// No entry so far has created this execution. The node may forget the result.
    #[error("execution not found")]
    ExecutionNotFound,
    /// The reported outcome is not final.
    #[error("the reported outcome is not final")]
    NotAnEnd,
    /// The node has used this boot number before: its disk was lost, set back or copied.
    #[error("boot {0} of this node was used before: its data directory is an older copy")]
    RepeatedBoot(Boot),
    /// The cluster knows as many nodes as it can.
    #[error("the cluster has {0} nodes, which is the maximum")]
    TooManyNodes(u64),
    /// The cluster was founded with another id.
    #[error("the cluster has another id: {0}")]
    OtherCluster(ClusterId),
    /// The write was sent again so late that its result is forgotten. It was not applied now;
    /// whether it was applied before is unknown.
    #[error("the write is so old that its result is unknown")]
    Forgotten,
    /// The log entry was applied before.
    #[error("log entry {0} was applied before")]
    AlreadyApplied(LogIndex),
    /// The parent job does not exist.
    #[error("specified parent job not found")]
    ParentNotFound,
    /// The job would depend on itself, through other jobs or directly.
    #[error("the job would run after itself")]
    Circle,
    /// Other jobs depend on the job.
    #[error("other jobs run after this one")]
    HasChildren,
    /// The execution has ended.
    #[error("the execution has ended")]
    Ended,
    /// There is no such calendar, pause, secret, notification rule, token or role.
    #[error("not found")]
    RuleNotFound,
    /// Jobs use the calendar.
    #[error("jobs use this calendar")]
    CalendarInUse,
    /// The cluster has as many rules of this kind as it can.
    #[error("the cluster has {0} rules of this kind, which is the maximum")]
    TooManyRules(u64),
    /// Tokens use the role.
    #[error("tokens use this role")]
    RoleInUse,
    /// A job or setting of a transaction is no longer as the client saw it.
    #[error("a job or setting was changed in the meantime")]
    Changed,
    /// The time zone rules are not new enough to replace those of the cluster.
    #[error("the cluster has or had newer time zone rules")]
    OlderZoneRules,
    /// The client has no permission for the command.
    #[error("{0}")]
    Denied(Denial),
    /// A job cannot get this name.
    #[error("another job has this name, or a deleted job of this name still runs")]
    NameTaken,
    /// The earlier parts of a transaction were dropped.
    #[error("the change took too long, or the time zone, a calendar or the clock was changed")]
    PartsDropped,
    /// The staged parts of all transactions have reached their limit.
    #[error("other large changes are being saved")]
    TooManyParts,
    /// A run of the job has not ended.
    #[error("a run of the job is active: wait for its end, or cancel it")]
    RunIsActive,
    /// The job is paused.
    #[error("the job is paused")]
    JobIsPaused,
    /// A backfill of the job has not ended.
    #[error("the job has a backfill or a rerun that has not ended: wait for it, or cancel it")]
    BackfillIsActive,
    /// The backfill has ended.
    #[error("the backfill has ended")]
    BackfillHasEnded,
    /// The backfills of the cluster have reached their limit.
    #[error("the cluster has as many backfills as it can: wait for one, or cancel one")]
    TooManyBackfills,
    /// The hook of the job has started as many runs in this minute as it may.
    #[error("the hook has started {0} runs within a minute: try again, or raise its per_minute")]
    TooManyDeliveries(u32),
    /// The team is not valid, or has something that another team has.
    #[error("the team is not valid, or shares a prefix, a node or its account with another one")]
    BadTeam,
    /// The team of a new job has as many jobs as it may.
    #[error("the team has reached its quota of {0} jobs")]
    QuotaOfJobs(u32),
    /// The cluster knows no node of this name.
    #[error("node not found")]
    NodeNotFound,
    /// The backfill belongs to a rerun.
    #[error("the backfill is a part of a rerun, which cannot pause: cancel it, and rerun later")]
    PartOfRerun,
    /// A change of join tokens, certificates or keys is not possible.
    #[doc(hidden)]
    #[error("{0}")]
    Trust(#[from] TrustRefusal),
}
