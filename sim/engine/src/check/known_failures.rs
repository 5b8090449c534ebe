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
    /// The pause of a label does not hold back the steps with that label.
    PauseIgnoresStepLabel,
    /// The quota of jobs refuses a change that also deletes enough jobs.
    QuotaRefusesSmallerSet,
    /// A job that is renamed out of its team gets the rights of its node.
    RenameLiftsConfinement,
    /// A change that unshares a job and edits its child is refused as if the child had changed.
    UnsharingConflictsWithOwnEdit,
    /// A team loses its turns when its runs need both a shared limit and the slots of a node.
    TeamStarvesAtLimitAndSlots,
    /// A limit with room changes the order of late runs, of runs that wait for slots, or of teams.
    SpareLimitReordersRuns,
}
