//! The effects of a log entry on the reference model: [`Step`].

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{CommandId, ExecutionId, JobName, LogIndex, NodeId, Revision};
use cronclave_core::jobs::execution::{Outcome, Target};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::claim::Claim;
use cronclave_core::time::Wall;

use super::cluster_rules::Lateness;
use super::executions::ExpectedExecution;
use crate::check::served::Served;

/// The log entry that is being applied.
pub(crate) struct EntryContext<'a> {
    pub(crate) index: LogIndex,
    pub(crate) stamp: Wall,
    pub(super) slot: u32,
    /// The executions that are [copied](super::declined) from the product, ascending.
    pub(super) copies: &'a [ExecutionId],
    pub(crate) steps: &'a mut Vec<Step>,
}

impl EntryContext<'_> {
    pub(crate) fn draw(&mut self) -> ExecutionId {
        let id = self.next_id();
        self.slot = id.slot + 1;
        id
    }

    pub(super) fn next_id(&self) -> ExecutionId {
        let mut ids = (self.slot..).map(|slot| ExecutionId { claim: self.index, slot });
        ids.find(|id| self.copies.binary_search(id).is_err()).unwrap_or_default()
    }
}

/// Kind of a client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteKind {
    Put,
    Toggle,
    Delete,
    Run,
}

/// Result of a write in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteResult {
    Done,
    /// The write was carried out before.
    Repeated,
    Rejected,
}

/// One effect of a log entry.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// A write of a client.
    Write {
        kind: WriteKind,
        job: JobName,
        displayname: String,
        id: Option<CommandId>,
        fate: WriteResult,
    },
    /// A job was created, changed or deleted.
    Defined { job: JobName, revision: Option<Revision> },
    /// The scheduled times of a job begin anew: those after `from` have to be claimed. Those in
    /// `served` already ran before the clock was set back.
    Timed { spec: Arc<JobSpec>, anchor: Wall, from: Wall, served: Served },
    /// The scheduled times of a job have ended. Times up to `until` that were not claimed are void.
    /// Unless the job was deleted, the history says so; `missed` is the time in that record.
    Stopped { job: JobName, until: Wall, missed: Option<Wall>, is_deleted: bool },
    /// The scheduled times of a job have moved, because the cluster's time zone or clock has
    /// changed. `first` was already due and comes first. Late times up to `late_until` stay late.
    /// Without `late_until` they have changed as well, or are unknown.
    Moved {
        spec: Arc<JobSpec>,
        anchor: Wall,
        from: Wall,
        served: Served,
        first: Option<Wall>,
        late_until: Option<Wall>,
    },
    /// A claim was accepted. The checkers of runs judge the decision in it.
    Decided(Box<Decision>),
    /// A claim has decided about these scheduled times.
    Instant { job: JobName, span: Span, has_reason: bool, outcome: Outcome, track: Track },
    /// Scheduled times are late, and wait while later ones are handled.
    Waits { job: JobName, span: Span },
    /// An execution was created and has not ended.
    Opened(ExecutionId),
    /// An execution has ended, or its result was corrected. Its job may be deleted.
    Closed { id: ExecutionId, has_row: bool, is_corrected: bool },
    /// A rule of a job or of the cluster has had an effect.
    RuleEffect(RuleEffect),
}

/// Effect of a rule.
#[derive(Clone, Debug)]
pub(crate) enum RuleEffect {
    /// A pause of these jobs has begun.
    Paused(Scope),
    /// The pause of these jobs has ended.
    Resumed(Scope),
    /// An execution was cancelled.
    Cancelled(ExecutionId),
    /// A new run has replaced the earlier runs of its job.
    Replaced,
    /// A waiting execution got its nodes.
    Placed(Box<Placed>),
    /// A waiting execution was given up, because it got no node for too long.
    GivenUp(Box<GivenUp>),
    /// The secret with this name was set or deleted.
    Secret(String),
    /// The job with the first name has got the second.
    Renamed(JobName, JobName),
}

/// A waiting execution that got its nodes.
#[derive(Clone, Debug)]
pub(crate) struct Placed {
    /// The execution as it waited.
    pub(crate) row: ExpectedExecution,
    /// The definition of its job.
    pub(crate) spec: Arc<JobSpec>,
    pub(crate) targets: Vec<Target>,
}

/// Whether scheduled times were late when they were decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Track {
    /// They were the next ones of their job.
    Present,
    /// They were late, and no execution of an earlier late time was active.
    Late,
    /// They were late, and this execution of an earlier late time was still active.
    LateBeside(ExecutionId),
}

/// An accepted claim.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub(crate) claim: Claim,
    /// The definition of its job at that time.
    pub(crate) spec: Arc<JobSpec>,
    /// The scheduled times that it decides.
    pub(crate) span: Span,
    /// The cluster's clock at the decision.
    pub(crate) stamp: Wall,
    /// Number of ranges of late times that its job had before.
    pub(crate) ranges_late: usize,
    /// Number of late times that its job had before.
    pub(crate) waited: u64,
    /// Whether the decided times were late.
    pub(crate) is_late: bool,
    pub(crate) is_followed: bool,
    /// Whether one pause of the job includes all decided times.
    pub(crate) was_in_pause: bool,
    /// Whether it would, had that pause ended a moment later. The claim may have been calculated
    /// before its end.
    pub(crate) was_nearly_in_pause: bool,
    /// The misfire policy of the job.
    pub(crate) lateness: Lateness,
    /// The policies until a moment ago, by which the claim may have been calculated.
    pub(crate) lateness_before: Vec<Lateness>,
    /// Whether the cluster's level supports late runs.
    pub(crate) knows_late: bool,
}

impl Decision {
    /// Returns how late the newest of the decided times was.
    pub(crate) fn late_by(&self) -> Duration {
        self.stamp.saturating_since(self.span.last)
    }
}

/// A waiting execution that was given up, because it got no node.
#[derive(Clone, Debug)]
pub(crate) struct GivenUp {
    /// The execution as it waited.
    pub(crate) row: ExpectedExecution,
    /// The definition of its job.
    pub(crate) spec: Arc<JobSpec>,
    /// The reason in its record.
    pub(crate) reason: String,
    /// The cluster's clock at the decision.
    pub(crate) stamp: Wall,
    /// The earliest end of its grace period, by the present rules and those of a moment ago.
    pub(crate) deadline: Wall,
    /// Whether a limit applies to the run.
    pub(crate) is_limited: bool,
    /// Whether the clock was set back, so that the length of the wait is unknown.
    pub(crate) is_unclear: bool,
    /// The node of the previous attempt, if that may have been lost.
    pub(crate) lost_on: Option<NodeId>,
    /// The next scheduled time of its job.
    pub(crate) next: Option<Wall>,
}
