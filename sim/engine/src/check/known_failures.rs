//! Bugs of the product that are known and not fixed yet: [`KnownFailure`].
//!
//! A checker states its rule in full. If the rule is broken in exactly the circumstances of an
//! entry, it names the entry, and the run goes on. The fix of a bug deletes its entry.

/// A known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum KnownFailure {
    /// Two events of a backfill, or of two rounds of a run, give notifications with the same id.
    NotificationsShareAnId,
    /// An undo brings a shared job back, but not the jobs of other teams that followed it.
    UndoLeavesOtherTeamBroken,
    /// A team loses its turns when its runs need both a shared limit and the slots of a node.
    TeamStarvesAtLimitAndSlots,
    /// A server that does not know yet that it has a vote grants `leave` at once, and keeps it.
    EarlyLeaverStaysVoter,
}
