//! Bugs of the product that are known and not fixed yet: [`KnownFailure`].
//!
//! A checker states its rule in full. If the rule is broken in exactly the circumstances of an
//! entry, it names the entry, and the run goes on. The fix of a bug deletes its entry.

/// A known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum KnownFailure {
    /// A restore leaves out jobs of a team whose quota was lowered below their number.
    RestoreDropsJobsOverQuota,
    /// An undo brings a shared job back, but not the jobs of other teams that followed it.
    UndoLeavesOtherTeamBroken,
    /// A step with `same_node_as` is missed because that node was drained during its run.
    DrainStrandsRun,
    /// A step or an item is missed at a limit that its own run fills.
    StepIsMissedBehindOwnRun,
    /// Each of two workflows holds the limit for which a step of the other waits.
    LimitsDeadlock,
    /// The pause of a label does not hold back the steps with that label.
    PauseIgnoresStepLabel,
    /// The quota of jobs refuses a change that also deletes enough jobs.
    QuotaRefusesSmallerSet,
    /// A job that is renamed out of its team gets the rights of its node.
    RenameLiftsConfinement,
    /// A rerun repeats an undone step, and keeps the steps that have read its old results.
    RerunKeepsStaleStep,
    /// A rerun keeps the approval of a step whose command has changed.
    ApprovalCoversOtherCommand,
    /// A lost step stays failed when its success arrives.
    LateSuccessOfStepIsIgnored,
    /// With `may_fail`, one failed item discards the results of the others.
    FailedItemLosesAllResults,
    /// A change that unshares a job and edits its child is refused as if the child had changed.
    UnsharingConflictsWithOwnEdit,
    /// A team loses its turns when its runs need both a shared limit and the slots of a node.
    TeamStarvesAtLimitAndSlots,
    /// A workflow counts as started and on time while its first step waits for a node or for slots.
    WorkflowHidesWaitingStep,
    /// A workflow whose step is lost shows as failed in alerts and in the report.
    WorkflowHidesLostStep,
    /// A cancelled workflow is cancelled whatever its step did; a plain job may fail or succeed.
    CancelledWorkflowHasOtherVerdict,
    /// The retry of a plain job is marked late, and waits for a forced run. That of a step is not.
    RetryOfStepHasOtherRules,
    /// A limit with room changes the order of late runs, of runs that wait for slots, or of teams.
    SpareLimitReordersRuns,
}
