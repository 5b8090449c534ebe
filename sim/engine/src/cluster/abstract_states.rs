//! What a run has reached, as feedback for a search: [`AbstractStates`].
//!
//! An abstract state says which kinds of nodes exist, such as a leader with a full disk or a paused
//! agent, and not which or how many. A run reaches each change from one such state to the next, and
//! each situation together with the state in which it occurred.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use cronclave_core::consensus::Role;
use cronclave_core::state::level::Level;

use super::Sim;
use crate::check::coverage::Coverage;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct AbstractStates {
    /// Hashes of all that was reached.
    pub(super) reached: BTreeSet<u64>,
    /// The state and the situations at the last sample.
    last: (u64, Coverage),
}

fn hash(of: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish()
}

impl Sim {
    /// Notes the abstract state of this moment.
    pub(super) fn sample_state(&mut self) {
        let kinds: BTreeSet<_> = (0..self.machines.len()).filter_map(|it| self.kind(it)).collect();
        let state = hash(kinds);
        let (coverage, workload) = (self.checkers.coverage(), self.checkers.workload());
        let AbstractStates { reached, last } = &mut self.states;
        reached.insert(hash((last.0, state)));
        reached.insert(hash((state, workload)));
        let new = coverage.counts().filter(|(situation, count)| *count > last.1.count(*situation));
        reached.extend(new.map(|(situation, _)| hash((situation.as_str(), state))));
        last.0 = state;
        last.1.clone_from(coverage);
    }

    /// Returns what distinguishes a node from a healthy follower or agent. Faults count only by
    /// what they have done to the node, so that a search is not rewarded for piling them up.
    fn kind(&self, host: usize) -> Option<[bool; 7]> {
        let machine = &self.machines[host];
        let status = machine.host.as_ref()?.status();
        Some([
            self.options.is_server(host),
            status.role == Role::Leader,
            status.leader.is_some(),
            status.is_joint,
            status.doubt.is_some(),
            !status.learners.is_empty(),
            machine.level < Level::KNOWN,
        ])
    }

    /// Returns the hashes of all that the run has reached.
    pub(crate) fn take_states_reached(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.states.reached)
    }
}
