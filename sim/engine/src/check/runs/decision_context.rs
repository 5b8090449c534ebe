//! The context in which a leader decided about a run: [`DecisionContext`].
//!
//! The reference model turns each accepted claim into a
//! [`Decision`](crate::check::model::steps::Decision) with everything that the rules need to know
//! about its job. The checkers of runs judge it:
//!
//! | rule | checker |
//! |---|---|
//! | the nodes of a run | [`targets`](super::targets) |
//! | whether a run starts, is skipped or is missed, and why | [`reasons`](super::reasons) |
//! | scheduled times | [`ledger`](super::ledger), [`next_run_times`](super::next_run_times) |

use cronclave_core::id::Term;
use cronclave_core::time::Mono;

use crate::check::model::state::Model;
use crate::check::nodes::availability::Availability;

/// Time and term of a decision, and the nodes that were available.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DecisionContext<'a> {
    pub(crate) at: Mono,
    /// The term of the leader that made the decision.
    pub(crate) term: Term,
    pub(crate) availability: &'a Availability,
    pub(crate) model: &'a Model,
}

impl DecisionContext<'_> {
    /// Returns whether the leader must have known which nodes were available.
    pub(crate) fn is_clear(&self) -> bool {
        self.availability.has_steady_leader(self.at, self.term)
    }
}
