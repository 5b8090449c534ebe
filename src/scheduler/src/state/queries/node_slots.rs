//! The slots of nodes: how many are in use, and whether a run can take more.
//!
//! A run for a number of nodes gets them only when all of them have room, and waits without a node
//! until then. A run for all matching nodes gets them at once, and each of its executions
//! [waits for slots](crate::model::execution::ExecutionDetails::awaits_slots) on its own node. So
//! do retries that are tied to a node, and runs that go through their nodes in turns. Both kinds
//! wait in the same [queues](crate::state::capacity::run_queues).
//!
//! **Invariants**
//! - No entry gives slots to an execution beyond the `max-runs` of its node.

use std::sync::Arc;

use crate::id::NodeId;
use crate::model::execution::Target;
use crate::model::job::JobSpec;
use crate::model::node_tags::{fits, node_count};
use crate::model::nodes::{KnownNode, NodeLimits};
use crate::model::placement::Demand;
use crate::state::State;
use crate::state::admission::lack_among;
use crate::state::capacity::run_queues::Need;
use crate::state::reasons::Hold;

impl State {
    /// Returns the number of a node's slots that executions take, also if it has no limit.
    pub fn slots_in_use(&self, node: NodeId) -> u32 {
        u32::try_from(self.capacity.slots_in_use().get(&node)).unwrap_or(u32::MAX)
    }

    /// Returns the known nodes that match a job and are not gone, also drained ones.
    #[doc(hidden)]
    pub fn nodes_for<'a>(&'a self, spec: &JobSpec) -> impl Iterator<Item = &'a Arc<KnownNode>> {
        let nodes = Demand::of(spec).eligible(self.known_nodes().map(|it| (it, self.teams())));
        nodes.into_iter().map(|(node, _)| node).filter(|node| is_member(node))
    }

    /// Returns whether a node matches a job and is not gone. It may be drained or full.
    pub(crate) fn can_run(&self, node: &KnownNode, spec: &JobSpec) -> bool {
        node.gone_since.is_none() && self.is_node_for(node, spec)
    }

    /// Returns whether a node is [eligible](Demand::eligible) for a job, and has not left.
    pub(super) fn is_node_for(&self, node: &KnownNode, spec: &JobSpec) -> bool {
        let (demand, host) = (Demand::of(spec), (node, self.teams()));
        let all_refuse = || {
            let mut all = self.known_nodes().map(|it| (&**it, self.teams()));
            all.all(|it| !demand.matches(&it) || demand.check(&it).is_err())
        };
        !node.profile.has_left
            && demand.matches(&host)
            && (demand.check(&host).is_ok() || all_refuse())
    }

    /// Returns what the author of a job should know about its slots and its choice of nodes.
    pub fn placement_warnings(&self, spec: &JobSpec) -> Vec<String> {
        [self.slot_warnings(spec), self.lease_warnings(spec)].concat()
    }

    fn slot_warnings(&self, spec: &JobSpec) -> Vec<String> {
        let rules = spec.rules();
        let has_drains = || self.known_nodes().any(|node| node.drain.is_some());
        if rules.slots.is_none() && !rules.sticky && rules.prefer.is_empty() && !has_drains() {
            return Vec::new();
        }
        let parts: Vec<_> = spec.tasks().map(|(_, task)| task).collect();
        let lacks = parts.iter().filter_map(|it| lack_among(self.nodes_for(it), it.slots()));
        let lacks = lacks.filter(|it| matches!(it, Hold::Drained(_) | Hold::TooLarge { .. }));
        let mut warnings: Vec<String> =
            lacks.map(|why| format!("it cannot run now: {why}")).collect();
        for part in parts
            .iter()
            .filter(|it| node_count(&it.tags).is_none() && warnings.is_empty())
            .collect::<Vec<_>>()
        {
            let is_small =
                |it: &&Arc<KnownNode>| it.profile.max_runs.is_some_and(|max| max < spec.slots());
            let small = self.nodes_for(part).find(is_small).map(|it| &it.profile.name);
            warnings.extend(small.map(|name| format!("it fails on {name}, which has fewer slots")));
        }
        let chooses = parts.iter().any(|it| node_count(&it.tags).is_some());
        if !chooses && (spec.rules().sticky || !spec.rules().prefer.is_empty()) {
            let text = "prefer and sticky have no effect, since it runs on all matching nodes: \
                        give a tag a count, as in role: web:1";
            warnings.push(text.to_owned());
        }
        warnings.dedup();
        warnings
    }

    pub(crate) fn limits_of_target(&self, target: &Target) -> NodeLimits {
        self.limits_of(&target.name, target.id)
    }

    /// Returns whether a node has this many free slots.
    pub(crate) fn has_room(&self, target: &Target, slots: u32) -> bool {
        let after = self.slots_in_use(target.id).saturating_add(slots);
        self.limits_of_target(target).can_hold(after)
    }

    /// Returns whether a new run can take slots on a node without overtaking one that waits.
    pub(crate) fn has_room_for_new(&self, target: &Target, slots: u32) -> bool {
        let node = self.known_node(&target.name).filter(|it| it.profile.max_runs.is_some());
        let Some(node) = node else { return true };
        let wants_it = |need: &Need| match need {
            Need::Nothing => false,
            Need::Tags(tags, _) => fits(tags, &node.profile.tags),
            Need::Node(id) => *id == target.id,
        };
        let mut lanes = self.capacity.queues().queues.keys();
        self.has_room(target, slots) && !lanes.any(|lane| wants_it(&lane.need))
    }
}

fn is_member(node: &KnownNode) -> bool {
    node.gone_since.is_none() && !node.profile.has_left
}
