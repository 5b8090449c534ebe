//! Metrics of slots, and of the nodes that get no new runs.

use std::collections::BTreeMap;

use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::node::request::{Member, MemberStatus};
use cronclave_core::state::State;
use cronclave_core::time::Wall;

use super::{Kind, LOOKED_AT_MAX, Metrics, Scope};

/// Number of nodes with their own metrics: the first ones by name that have `max-runs`.
const NODES_MAX: usize = 1_000;

impl Metrics {
    /// Adds them. The slots in use come from `state`, so a team counts only its own executions.
    pub(super) fn of_slots(&mut self, state: &State, members: &[Member], now: Wall) {
        let alive = members.iter().filter(|it| it.status == MemberStatus::Alive);
        let limited = alive.clone().filter_map(|it| Some((it, it.work.max_runs?))).take(NODES_MAX);
        let value = |node: &Member, slots: u32| {
            (vec![("node_name", node.name.to_string())], u64::from(slots).into())
        };
        let gauge = (Kind::Gauge, Scope::Cluster);
        let all = limited.clone().map(|(node, max)| value(node, max)).collect();
        self.add(gauge, "cronclave.node_slots", "The setting max-runs of a node", all);
        let used = limited.map(|(node, _)| value(node, state.slots_in_use(node.id))).collect();
        self.add(gauge, "cronclave.node_slots_in_use", "Slots of a node that are in use", used);
        let help = "Executions that wait for free slots";
        self.all("cronclave.waiting_for_slots", help, waiting_for_slots(state, now));
        let drained = members.iter().filter(|it| it.work.drain.is_some()).count();
        self.all("cronclave.nodes_drained", "Nodes that are drained", drained);
        let avoided = alive.filter(|it| it.work.avoided.is_some()).count();
        self.all("cronclave.nodes_avoided", "Nodes on which jobs fail to start", avoided);
    }
}

/// Returns the number of executions that nothing but the slots of their nodes holds back.
fn waiting_for_slots(state: &State, now: Wall) -> usize {
    let mut by_tags = BTreeMap::new();
    let mut lacks_slots = |row: &Execution| {
        let job = state.job_of(row).filter(|job| !job.spec.is_workflow() && !row.is_approval());
        let Some(job) = job else { return false };
        let spec = &job.spec;
        let key = (state.teams().owner_of(spec.name.as_str()), spec.tags.clone());
        // The only other lack of room is a drain.
        let is_full = || state.lack_of_room(spec).is_some_and(|why| why.contains("max-runs"));
        *by_tags.entry(key).or_insert_with(is_full) && state.kept_back(&job, row).is_none()
    };
    let due = state.open().filter(|row| row.started_at.is_none() && row.not_before <= now);
    due.take(LOOKED_AT_MAX)
        .filter(|row| {
            row.course.awaits_slots || (row.outcome == Outcome::Waiting && lacks_slots(row))
        })
        .count()
}
