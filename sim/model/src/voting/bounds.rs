//! The bounds of a search.

use super::log::Set;
use super::state::Budget;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// Number of servers that found the cluster.
    pub(super) voters: u8,
    /// Number of further servers, which are learners at the beginning.
    pub(super) learners: u8,
    /// Number of further servers, which have an empty disk and are no members.
    pub(super) spares: u8,
    /// Whether the search begins with empty disks. Otherwise server 0 leads in term 1, and all
    /// members have its log.
    pub(super) begins_empty: bool,
    /// The highest term.
    pub(super) terms: u8,
    /// Greatest number of entries that a crash takes from a log.
    pub(super) lost_entries: u8,
    /// Whether a cut spares the first entry of each term, as it does in the real log. Otherwise a
    /// search needs no commands to have entries that can be cut.
    pub(super) seals_terms: bool,
    /// Whether a leader syncs as late as it can: a crash can take each committed entry for which it
    /// has counted a quorum without itself, also after one cut. Otherwise that quorum has to have
    /// the entry still, and has to be one of the membership before the last one too.
    pub(super) syncs_late: bool,
    /// Greatest number of servers that gain or lose their vote in one change.
    pub(super) moved_voters: u32,
    /// Whether replies can be lost. Requests always can.
    pub(super) loses_replies: bool,
    pub(super) budget: Budget,
}

/// A budget that allows nothing.
pub(super) const NONE: Budget =
    Budget { commands: 0, changes: 0, cuts: 0, lost_disks: 0, copies: 0, delays: 0 };

impl Bounds {
    /// Three voters and one election, with crashes and lost requests as the only faults.
    pub(super) const PLAIN: Self = Self {
        voters: 3,
        learners: 0,
        spares: 0,
        begins_empty: false,
        terms: 2,
        lost_entries: 1,
        seals_terms: false,
        syncs_late: false,
        moved_voters: 1,
        loses_replies: false,
        budget: NONE,
    };

    pub(super) fn servers(&self) -> Set {
        Set::first(self.voters + self.learners + self.spares)
    }
}
