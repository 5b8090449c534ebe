//! A new leader waits a moment for nodes that work, but that it cannot use yet.
//!
//! Nodes that have lost all servers look for them only every few seconds. A run for a number of
//! nodes would get too few, or those that refuse it, and one for all nodes would be late on some.
//! A node with lost executions has to tell each new leader again that it has not started them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Leader, NodeView, matching};
use crate::id::NodeName;
use crate::model::job::JobSpec;
use crate::model::placement::Demand;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{Mono, Now, Wall};

/// A node that runs has connected to a server within this time of the server's start.
const FOUND_WITHIN: Duration = Duration::from_secs(8);

/// A node that works has answered the first inquiries of a leader within this time.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);

/// A run stops waiting for nodes this long before it would be missed.
const MARGIN: Duration = Duration::from_secs(1);

impl Leader {
    /// Returns until when a run waits for more nodes; `None` if it does not wait.
    /// `deadline` is the time after which the run is missed.
    pub(super) fn awaits_nodes(
        &self,
        now: Now,
        state: &State,
        (spec, deadline): (&JobSpec, Wall),
        nodes: &[NodeView],
    ) -> Option<Mono> {
        if let Some(until) = self.awaits_answer(now, (spec, deadline), nodes) {
            return Some(until);
        }
        let until = affordable(now, deadline).min(self.booted + FOUND_WITHIN);
        if now.mono >= until || spec.is_workflow() {
            return None;
        }
        let (found, count) = matching(spec, nodes);
        let demand = Demand::of(spec);
        let willing = found.iter().filter(|node| demand.check(*node).is_ok()).count();
        if found.is_empty() || count.is_some_and(|count| count <= willing) {
            return None;
        }
        let met: BTreeSet<&NodeName> = nodes.iter().map(|node| &node.name).collect();
        let is_expected = |name| {
            state.level() < Level::ABSENCES
                || state
                    .known_node(name)
                    .is_some_and(|it| it.gone_since.is_none() && state.expects(it, spec))
        };
        state.nodes().any(|(name, _)| !met.contains(name) && is_expected(name)).then_some(until)
    }

    /// Returns until when a node of a job may take to answer an inquiry, if one has yet to.
    pub(super) fn awaits_answer(
        &self,
        now: Now,
        (spec, deadline): (&JobSpec, Wall),
        nodes: &[NodeView],
    ) -> Option<Mono> {
        let until = affordable(now, deadline).min(self.since + ANSWERED_WITHIN);
        (now.mono < until && self.lacks_answer(now.mono, spec, nodes)).then_some(until)
    }

    /// Returns whether a new leader still expects the answer of a node on which a job can run.
    /// Even if there are enough others, a run may prefer that node, or be meant for it.
    #[doc(hidden)]
    pub fn lacks_answer(&self, now: Mono, spec: &JobSpec, nodes: &[NodeView]) -> bool {
        let unanswered = &self.absences.unanswered;
        if unanswered.is_empty() || now >= self.since + ANSWERED_WITHIN {
            return false;
        }
        let first = spec.of_first_step();
        let demand = Demand::of(first.as_ref().unwrap_or(spec));
        nodes.iter().any(|node| unanswered.contains(&node.id) && demand.matches(&node))
    }
}

/// Returns until when a run can wait that is missed after `deadline`.
fn affordable(now: Now, deadline: Wall) -> Mono {
    now.mono + (deadline - MARGIN).saturating_since(now.wall)
}
