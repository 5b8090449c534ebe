//! Metrics of slots, of waiting executions, and of the nodes that get no new runs.

use cronclave_base::time::Wall;
use cronclave_core::node::request::{Member, MemberStatus};
use cronclave_scheduler::admission::{AdmissionView, ReasonKind};
use cronclave_scheduler::state::State;

use super::{Kind, Metrics, Scope, labelled};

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
        let holds = AdmissionView::new(state, now).count_holds();
        let count = |kind| holds.get(&kind).map_or(0, |(count, _)| *count);
        let waiting =
            labelled("reason", ReasonKind::HOLDS.map(|(it, name)| (name, count(it).into())));
        self.add(gauge, "cronclave.waiting", "Executions that wait, by reason", waiting);
        let help = "Executions that wait for free slots";
        self.all(
            "cronclave.waiting_for_slots",
            help,
            count(ReasonKind::Slots) + count(ReasonKind::TooLarge),
        );
        let drained = members.iter().filter(|it| it.work.drain.is_some()).count();
        self.all("cronclave.nodes_drained", "Nodes that are drained", drained);
        let avoided =
            alive.flat_map(|it| &it.work.avoided).filter(|it| it.teams.is_empty()).count();
        self.all("cronclave.nodes_avoided", "Nodes on which jobs fail to start", avoided);
    }
}
