//! The slots of nodes: how many are in use, and whether a run can take more.
//!
//! A run for a number of nodes gets them only when all of them have room, and waits without a node
//! until then. A run for all matching nodes gets them at once, and each of its executions
//! [waits for slots](crate::jobs::execution::ExecutionDetails::awaits_slots) on its own node. So do
//! retries that are tied to a node, and runs that go through their nodes in turns. Both kinds wait
//! in the same [queues](super::run_queues).
//!
//! **Invariants**
//! - `slots_in_use` counts the open executions that have a node and do not wait for slots, and the
//!   lost ones that are known to run still. It has no zeros.
//! - No entry gives slots to an execution beyond the `max-runs` of its node.

use std::sync::Arc;

use super::State;
use super::run_queues::Need;
use super::turn::Turn;
use crate::id::{ExecutionId, NodeId};
use crate::jobs::execution::{Execution, Outcome, Target};
use crate::jobs::job::JobSpec;
use crate::jobs::node_tags::{fits, node_count};
use crate::jobs::nodes::{KnownNode, NodeLimits};
use crate::planted::{Fault, is_planted};

/// Returns whether a run on this many nodes takes the slots on all of them together.
pub(crate) fn needs_room_at_once(spec: &JobSpec, nodes: usize) -> bool {
    node_count(&spec.tags).is_some() && spec.rules().at_once.is_none_or(|it| it as usize >= nodes)
}

impl State {
    /// Returns the number of a node's slots that executions take, also if it has no limit.
    pub fn slots_in_use(&self, node: NodeId) -> u32 {
        self.slots_in_use.get(&node).map_or(0, |used| u32::try_from(*used).unwrap_or(u32::MAX))
    }

    /// Returns the known nodes that match a job and are not gone, also drained ones.
    pub(crate) fn nodes_for<'a>(
        &'a self,
        spec: &JobSpec,
    ) -> impl Iterator<Item = &'a Arc<KnownNode>> {
        self.known_nodes().filter(|node| {
            let profile = &node.profile;
            node.gone_since.is_none()
                && !profile.has_left
                && fits(&spec.tags, &profile.tags)
                && profile.audience(self.teams()).takes(&spec.name)
        })
    }

    /// Returns what the author of a job should know about its slots and its choice of nodes.
    pub fn placement_warnings(&self, spec: &JobSpec) -> Vec<String> {
        let rules = spec.rules();
        let has_drains = || self.known_nodes().any(|node| node.drain.is_some());
        if rules.slots.is_none() && !rules.sticky && rules.prefer.is_empty() && !has_drains() {
            return Vec::new();
        }
        let steps = spec.rules().steps.all().iter().filter(|step| step.approval().is_none());
        let mut parts: Vec<JobSpec> = steps.map(|step| spec.of_step(step)).collect();
        parts.extend((!spec.is_workflow()).then(|| spec.clone()));
        let lacks = parts.iter().filter_map(|it| self.lack_of_room(it)).filter(|it| it != NO_ROOM);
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

    /// Returns why a run of a job waits although a node with its tags is known, if that is so.
    pub fn lack_of_room(&self, spec: &JobSpec) -> Option<String> {
        let nodes = self.nodes_for(spec);
        let (drained, open): (Vec<_>, Vec<_>) = nodes.partition(|node| node.drain.is_some());
        if open.is_empty() {
            return drained.first().map(|node| format!("{} is drained", node.profile.name));
        }
        let most = open.iter().map(|node| node.profile.max_runs).collect::<Option<Vec<u32>>>()?;
        Some(match most.into_iter().max().filter(|most| *most < spec.slots()) {
            Some(most) => too_large(spec.slots(), most),
            None => NO_ROOM.to_owned(),
        })
    }

    pub(super) fn limits_of_target(&self, target: &Target) -> NodeLimits {
        self.limits_of(&target.name, target.id)
    }

    /// Returns whether a node has this many free slots.
    pub(super) fn has_room(&self, target: &Target, slots: u32) -> bool {
        let more = u32::from(is_planted(Fault::SlotTooMany));
        let after = self.slots_in_use(target.id).saturating_add(slots).saturating_sub(more);
        self.limits_of_target(target).can_hold(after)
    }

    /// Returns whether a new run can take slots on a node without overtaking one that waits.
    pub(super) fn has_room_for_new(&self, target: &Target, slots: u32) -> bool {
        let node = self.known_node(&target.name).filter(|it| it.profile.max_runs.is_some());
        let Some(node) = node else { return true };
        let wants_it = |need: &Need| match need {
            Need::Nothing => false,
            Need::Tags(tags, _) => fits(tags, &node.profile.tags),
            Need::Node(id) => *id == target.id,
        };
        let mut lanes = self.queues.queues.keys();
        self.has_room(target, slots)
            && (!lanes.any(|lane| wants_it(&lane.need)) || is_planted(Fault::NewRunJumpsTheQueue))
    }

    /// Returns whether a new run has to wait for other nodes than the leader has chosen.
    pub(super) fn awaits_other_nodes(&self, spec: &JobSpec, targets: &[Target]) -> bool {
        targets.iter().any(|target| self.limits_of_target(target).is_drained)
            || (self.has_limited_nodes()
                && needs_room_at_once(spec, targets.len())
                && !targets.iter().all(|target| self.has_room_for_new(target, spec.slots())))
    }

    /// Gives an execution its node. Unless it `starts`, it waits there if the node has a limit.
    pub(super) fn assign(
        &self,
        record: &mut Execution,
        spec: &JobSpec,
        target: &Target,
        starts: bool,
    ) {
        (record.node, record.outcome) = (Some(target.clone()), Outcome::Claimed);
        record.course.slots = spec.rules().slots;
        record.course.awaits_slots = !starts && self.limits_of_target(target).max_runs.is_some();
    }

    /// Returns whether a pause keeps an execution from taking slots. It does not stop retries,
    /// steps, turns and forced runs.
    pub(crate) fn is_held_by_pause(&self, record: &Execution) -> bool {
        let course = &record.course;
        record.attempt < 2
            && course.step.is_none()
            && course.in_turn.is_none()
            && !course.is_forced
            && self.job_of(record).is_some_and(|job| self.pauses.of(&job.spec).is_some())
    }

    /// Lets an execution that waits on its node take its slots, if they are free.
    pub(super) fn give_slots(&mut self, turn: &Turn, record: Arc<Execution>, place: ExecutionId) {
        let has_room = record.node.as_ref().is_some_and(|node| self.has_room(node, record.slots()));
        if has_room && !self.is_held_by_pause(&record) {
            let mut record = Arc::unwrap_or_clone(record);
            record.course.awaits_slots = false;
            record.not_before = record.not_before.max(turn.stamp);
            self.spend_slots(&record, place);
            self.store_open(Arc::new(record));
        }
    }

    /// Notes that the team of an execution has had its turn at the slots of a shared node.
    pub(super) fn spend_slots(&mut self, record: &Execution, place: ExecutionId) {
        let is_contested = |node: &Target| {
            self.limits_of_target(node).max_runs.is_some()
                && self.team_of_node(&node.name).is_none()
        };
        if !self.teams().is_empty()
            && !record.course.awaits_slots
            && record.node.as_ref().is_some_and(is_contested)
        {
            let team = self.teams().owner_of(record.job.as_str()).unwrap_or_default().to_owned();
            self.accounts.spent.entry(team).or_default().slot_turn = place;
        }
    }

    /// Counts the slots of an open or a lost execution, or stops counting them.
    pub(super) fn count_slots(&mut self, record: &Execution, is_added: bool) {
        let runs = matches!(record.outcome, Outcome::Claimed | Outcome::Running);
        let Some(node) = record.node.as_ref().filter(|_| runs && !record.course.awaits_slots)
        else {
            return;
        };
        let (used, slots) = (self.slots_in_use.entry(node.id).or_default(), record.slots().into());
        *used = if is_added { used.saturating_add(slots) } else { used.saturating_sub(slots) };
        if *used == 0 {
            self.slots_in_use.remove(&node.id);
        }
    }
}

/// Why a run waits while its nodes are busy. It has no numbers, which would show the runs of other
/// teams.
pub(crate) const NO_ROOM: &str = "its nodes have no free slots for it (max-runs)";

/// Returns why a job with `slots` runs on none of its nodes, of which the largest has `most`.
pub(crate) fn too_large(slots: u32, most: u32) -> String {
    format!("it needs {slots} slots, but max-runs is at most {most} on its nodes")
}
