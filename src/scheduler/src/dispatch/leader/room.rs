//! Chooses among the matching nodes by their room: [`Room`].
//!
//! The leader only proposes. The state checks the slots again when the
//! entry is applied, so a choice that is out of date makes a run wait, and never exceeds a limit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use rand::seq::SliceRandom;

use super::{Leader, NodeView, matching};
use crate::id::{LogIndex, NodeId};
use crate::model::execution::{Execution, Target};
use crate::model::job::{Job, JobSpec};
use crate::model::node_tags::fits;
use crate::model::placement::Demand;
use crate::state::State;
use crate::state::admission::placed_as;
use crate::state::level::Level;

/// The slots that the leader has given away since the state that it sees.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// The last entry of that state.
    of: Option<LogIndex>,
    taken: BTreeMap<NodeId, u32>,
    /// Slots that count as used, even if the state has fewer in use.
    held: BTreeMap<NodeId, u32>,
    /// Nodes whose slots are kept for a run that needs more than are free.
    reserved: BTreeSet<NodeId>,
}

/// How well a node suits a run. The least one is chosen.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    /// The node has room.
    Free {
        is_not_the_last: bool,
        is_not_preferred: bool,
        /// The share of its slots that are in use with this run; 0 without a limit.
        load: u64,
        free: Reverse<u32>,
    },
    /// The run has to wait for it. A node that is reserved anyway costs others nothing more.
    Full { is_open_to_others: bool, free: Reverse<u32> },
}

impl Room {
    fn used(&self, state: &State, node: &NodeView) -> u32 {
        let of = |slots: &BTreeMap<NodeId, u32>| slots.get(&node.id).copied().unwrap_or(0);
        state.slots_in_use(node.id).max(of(&self.held)).saturating_add(of(&self.taken))
    }

    /// Returns the room for a later state, in which no node has more free slots than now.
    pub(super) fn held(self, state: &State, nodes: &[NodeView]) -> Self {
        let limited = nodes.iter().filter(|it| it.limits.max_runs.is_some());
        let held = limited.map(|it| (it.id, self.used(state, it))).collect();
        Self { held, reserved: self.reserved, ..Self::default() }
    }

    /// Returns whether an execution with this many slots can start on a node now.
    pub(super) fn has(&self, state: &State, node: &NodeView, slots: u32) -> bool {
        let after = || self.used(state, node).saturating_add(slots);
        node.limits.max_runs.is_none_or(|max| !self.reserved.contains(&node.id) && after() <= max)
    }

    /// Returns the shared nodes with `max-runs` among which a waiting execution would get its slots
    /// now. There are none if it does not fit, or if other nodes have room for it.
    pub(super) fn shared_nodes_for(
        &self,
        state: &State,
        execution: &Execution,
        nodes: &[NodeView],
    ) -> Vec<NodeId> {
        let job = state.has_limited_nodes().then(|| state.job_of(execution)).flatten();
        let Some(job) = job.as_ref().and_then(|it| placed_as(state, it, execution)) else {
            return Vec::new();
        };
        let slots = if execution.node.is_some() { execution.slots() } else { job.spec.slots() };
        let (mut found, count) = match (&execution.node, execution.required_nodes()) {
            (Some(own), _) => (nodes.iter().filter(|it| it.id == own.id).collect(), None),
            (None, []) => matching(&job.spec, nodes),
            (None, names) => (nodes.iter().filter(|it| names.contains(&it.name)).collect(), None),
        };
        let count = if execution.is_retry() { count.map(|_| 1) } else { count };
        keep_usable(&mut found, state, &job, count.unwrap_or(usize::MAX));
        let needed = count.map(|count| count.min(found.len()));
        found.retain(|node| self.has(state, node, slots));
        let free = found.len();
        found.retain(|node| node.limits.max_runs.is_some() && node.audience.team().is_none());
        if needed.is_some_and(|needed| free < needed || free - found.len() >= needed) {
            return Vec::new();
        }
        found.into_iter().map(|node| node.id).collect()
    }

    /// Returns whether a node that matches a job and has room for it has to refuse it.
    pub(super) fn is_refused_by_free_node(
        &self,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
    ) -> bool {
        let demand = Demand::of(&job.spec);
        let mut refusing =
            nodes.iter().filter(|it| demand.matches(it) && demand.check(it).is_err());
        refusing.any(|node| self.has(state, node, job.spec.slots()))
    }

    /// Counts the slots of a run on these nodes.
    pub(super) fn take(&mut self, targets: &[Target], slots: u32) {
        for target in targets {
            let taken = self.taken.entry(target.id).or_default();
            *taken = taken.saturating_add(slots);
        }
    }

    /// Keeps later runs from a node, so that it gets room for one that waits.
    pub(super) fn reserve(&mut self, node: &NodeView) {
        self.reserved.insert(node.id);
    }

    /// Sorts nodes so that the best for a job comes first. Equal ones keep their order.
    pub(super) fn sort(&self, state: &State, job: &Job, nodes: &mut [&NodeView]) {
        let (rules, slots) = (job.spec.rules(), job.spec.slots());
        nodes.sort_by_cached_key(|node| {
            let used = self.used(state, node);
            let free = Reverse(node.limits.max_runs.unwrap_or(u32::MAX).saturating_sub(used));
            if !self.has(state, node, slots) {
                let is_open_to_others = !self.reserved.contains(&node.id);
                return Suitability::Full { is_open_to_others, free };
            }
            let after = u64::from(used.saturating_add(slots)) << 32;
            let load = node.limits.max_runs.map_or(0, |max| after / u64::from(max.max(1)));
            Suitability::Free {
                is_not_the_last: !(rules.sticky && job.recent.nodes.contains(&node.name)),
                is_not_preferred: !fits(&rules.prefer, &node.tags),
                load,
                free,
            }
        });
    }
}

/// Removes the nodes that are too small for a job, and the avoided ones if `count` others are left.
/// A node on which nothing starts always has room, so it must not win by that.
pub(super) fn keep_usable(found: &mut Vec<&NodeView>, state: &State, job: &Job, count: usize) {
    found.retain(|node| node.limits.can_hold(job.spec.slots()));
    let team = state.teams().owner_of(job.spec.name.as_str());
    let fails_for = |team: &str, node: &NodeView| {
        let avoided = state.known_node(&node.name).and_then(|it| it.avoided.as_ref());
        avoided.is_some_and(|it| it.teams.contains(team))
    };
    let is_sound =
        |node: &&NodeView| !node.limits.is_avoided && team.is_none_or(|it| !fails_for(it, node));
    if found.iter().copied().filter(is_sound).count() >= count {
        found.retain(is_sound);
    }
}

/// Returns whether a run would go to a node that refuses it, only because the leader has not met
/// a known node that accepts it.
pub(super) fn lacks_willing_node(state: &State, spec: &JobSpec, nodes: &[NodeView]) -> bool {
    let demand = Demand::of(spec);
    let mut found = nodes.iter().filter(|node| demand.matches(node)).peekable();
    found.peek().is_some()
        && found.all(|node| demand.check(&node).is_err())
        && state.known_nodes().any(|node| {
            state.can_run(node, spec) && demand.check(&(&**node, state.teams())).is_ok()
        })
}

/// Returns the node as an execution names it.
pub(super) fn target(node: &NodeView) -> Target {
    Target { id: node.id, name: node.name.clone() }
}

impl Leader {
    /// Chooses the nodes for a run. All tags have to match. If tags contain a count, the smallest
    /// one applies: that many of the matching nodes are chosen, or all if there are fewer. Without
    /// a count, all matching nodes are chosen. The result can have nodes without room.
    pub(super) fn choose<'a>(
        &mut self,
        (state, room): (&State, &Room),
        job: &Job,
        nodes: &'a [NodeView],
    ) -> Vec<&'a NodeView> {
        let (mut found, count) = matching(&job.spec, nodes);
        if let Some(count) = count {
            keep_usable(&mut found, state, job, count);
            self.backlog.keep_free(state, &job.spec, (&mut found, count));
            found.shuffle(&mut self.rng);
            if state.level() >= Level::FLEET {
                room.sort(state, job, &mut found);
            }
            found.truncate(count);
            found.sort_by_key(|node| node.id);
        }
        found
    }

    /// Chooses the nodes for a claim, beside the claims that are not applied yet.
    pub(super) fn choose_new(
        &mut self,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
    ) -> Vec<Target> {
        if lacks_willing_node(state, &job.spec, nodes) {
            return Vec::new();
        }
        let mut room = std::mem::take(&mut self.claimed);
        if room.of != state.applied() {
            room = Room { of: state.applied(), ..Room::default() };
        }
        let chosen = self.choose((state, &room), job, nodes);
        let targets: Vec<Target> = chosen.into_iter().map(target).collect();
        room.take(&targets, job.spec.slots());
        self.claimed = room;
        targets
    }
}
