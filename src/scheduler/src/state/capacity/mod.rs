//! What limits the start of runs, and how much of it is in use: [`Capacity`].

mod check;
pub mod limits;
pub mod node_table;
pub mod pauses;
pub(super) mod run_queues;
pub(super) mod team_accounts;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use self::limits::Limits;
use self::node_table::KnownNodes;
use self::pauses::Pauses;
use self::run_queues::{Need, Place, Queues, Rule};
use self::team_accounts::{Accounts, Spent};
use crate::id::{ExecutionId, JobName, NodeId};
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Job, JobSpec};
use crate::model::nodes::KnownNode;
use crate::state::collections::{Counters, readers};
use crate::time::Wall;

/// Limits, quotas, pauses and the slots of nodes, with the queues of what waits for them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Capacity {
    limits: Limits,
    pauses: Pauses,
    known_nodes: KnownNodes,
    accounts: Accounts,
    // The rest is derived from the executions and their jobs.
    queues: Queues,
    /// The slots of the open executions that have a node and do not wait for slots, and of the lost
    /// ones that are known to run still.
    slots_in_use: Counters<NodeId>,
}

/// Executions and runs.
impl Capacity {
    readers! {
        limits: Limits,
        pauses: Pauses,
        known_nodes: KnownNodes,
        accounts: Accounts,
        queues: Queues,
        slots_in_use: Counters<NodeId>,
    }

    /// Returns the capacity of a snapshot or a view, before its jobs and executions are counted.
    pub(crate) fn new(
        limits: Limits,
        mut pauses: Pauses,
        nodes: Vec<Arc<KnownNode>>,
        spent: OrdMap<String, Spent>,
    ) -> Self {
        pauses.teams = limits.teams.clone();
        let accounts = Accounts { spent, held: OrdMap::new() };
        let mut known_nodes = KnownNodes::default();
        nodes.into_iter().for_each(|node| known_nodes.store(Arc::unwrap_or_clone(node)));
        Self { limits, pauses, known_nodes, accounts, ..Self::default() }
    }

    /// Counts an open execution in place of `before`. If it waits, [`Self::enqueue`] has to follow.
    pub(crate) fn add_open(&mut self, execution: &Execution, before: Option<&Execution>) {
        self.hold_execution(execution, true);
        self.count_slots(Some(execution), before);
        if let Some(before) = before.filter(|it| is_queued(it)) {
            self.queues.remove(before);
        }
    }

    pub(crate) fn remove_open(&mut self, execution: &Execution) {
        self.hold_execution(execution, false);
        self.count_slots(None, Some(execution));
        if is_queued(execution) {
            self.queues.remove(execution);
        }
    }

    /// Counts a lost execution if it runs, and stops counting another one.
    pub(crate) fn count_lost(&mut self, added: Option<&Execution>, removed: Option<&Execution>) {
        self.count_slots(added, removed);
        let is_found = |it: &&Execution| it.outcome.is_open() && it.course.absence.is_some();
        removed.into_iter().filter(is_found).for_each(|it| self.hold_execution(it, false));
        added.into_iter().filter(is_found).for_each(|it| self.hold_execution(it, true));
    }

    /// Counts the slots of one open or lost execution, and stops counting those of another.
    fn count_slots(&mut self, added: Option<&Execution>, removed: Option<&Execution>) {
        for (execution, sign) in [(added, 1), (removed, -1)] {
            if let Some(execution) = execution
                && matches!(execution.outcome, Outcome::Claimed | Outcome::Running)
                && !execution.course.awaits_slots
                && let Some(node) = &execution.node
            {
                self.slots_in_use.add(node.id, sign * i64::from(execution.slots()));
            }
        }
    }

    /// Puts a waiting execution into its queue. For a step, `job` has the step's settings.
    pub(crate) fn enqueue(&mut self, execution: &Execution, job: Option<&Arc<Job>>, place: Place) {
        debug_assert!(is_queued(execution), "{} does not wait", execution.id);
        let rule = || Rule::new(job, &self.limits).without_labels(execution.lent_labels());
        if let Some(node) = execution.node.as_ref().filter(|_| execution.course.awaits_slots) {
            let mut rule = rule().without_limits();
            rule.lane.need = Need::Node(node.id);
            self.queues.insert_apart(execution, rule, place);
        } else if execution.course.step.is_some() {
            let mut rule = rule();
            if execution.is_approval() {
                (rule.lane.uses_quota, rule.lane.need) = (false, Need::Nothing);
            }
            self.queues.insert_apart(execution, rule, place);
        } else if execution.course.is_forced || execution.course.in_turn.is_some() {
            // A forced run that has had to wait for slots still needs its quota.
            let mut rule = rule().without_limits();
            rule.lane.uses_quota = !rule.lane.team.is_empty() && rule.lane.need != Need::Nothing;
            self.queues.insert_apart(execution, rule, place);
        } else if !execution.lent_labels().is_empty() {
            self.queues.insert_apart(execution, rule(), place);
        } else {
            self.queues.insert(execution, rule);
        }
    }

    /// Moves the waiting runs of a job to other queues, after the job or its limits have changed.
    pub(crate) fn requeue(&mut self, name: &JobName, job: Option<&Arc<Job>>) {
        self.queues.set_rule(name, || Rule::new(job, &self.limits));
    }

    /// Counts a run toward the limits of its job in which it has no place yet.
    pub(crate) fn begin_run(&mut self, spec: &JobSpec, run: ExecutionId, lent: &[String]) {
        self.limits.take(spec, run, lent);
    }

    pub(crate) fn yield_places(&mut self, run: ExecutionId, labels: Vec<String>) {
        self.limits.yield_places(run, labels);
    }

    pub(crate) fn take_places_back(&mut self, run: ExecutionId) {
        self.limits.take_back(run);
    }

    pub(crate) fn end_run(&mut self, run: ExecutionId) {
        self.limits.free(run);
    }
}

/// Settings and jobs.
impl Capacity {
    /// Sets or removes the limit of a label. `runs` are those in progress with that label.
    pub(crate) fn set_limit(&mut self, label: &str, max: Option<u32>, runs: BTreeSet<ExecutionId>) {
        self.limits.set(label, max, runs);
    }

    /// Changes the pauses. No counter or queue of this part depends on them.
    pub(crate) fn change_pauses<T>(&mut self, change: impl FnOnce(&mut Pauses) -> T) -> T {
        change(&mut self.pauses)
    }

    pub(crate) fn forget_job(&mut self, name: &JobName) {
        self.hold_job(name, -1);
        self.pauses.forget(name);
    }

    /// Adapts pauses and nodes to a clock that was set to `to`.
    pub(crate) fn set_clock(&mut self, to: Wall, moved: impl Fn(Wall) -> Wall) {
        self.known_nodes.move_times(moved);
        self.pauses.put_back(to);
    }

    /// Keeps the limits and pauses of only some labels, jobs and teams, for the view of a role.
    pub(crate) fn retain(
        &mut self,
        labels: impl Fn(&str) -> bool,
        jobs: impl Fn(&JobName) -> bool,
        teams: impl Fn(&str) -> bool,
    ) {
        if self.limits.iter().any(|(label, ..)| !labels(label)) {
            self.limits = self.limits.only(&labels, |_| true);
        }
        self.pauses = self.pauses.only(labels, jobs, teams);
    }
}

/// Returns whether an open execution belongs in a queue: it waits for a node, or for slots on one.
pub(crate) fn is_queued(execution: &Execution) -> bool {
    (execution.outcome == Outcome::Waiting && execution.link().is_none())
        || (execution.course.awaits_slots && !execution.awaits_node())
}
