//! What the leader does differently during a rolling upgrade: in a cluster below today's
//! [level](Level), and for nodes of older versions.

use std::borrow::Cow;
use std::collections::BTreeMap;

use rand::seq::IndexedRandom;

use super::due::{Batch, claim};
use super::{CLAIMS_MAX, Leader, NodeView, Step, no_match, shown_at, wake_at};
use crate::executors::Executor;
use crate::executors::references::Kinds;
use crate::executors::secret_refs::names;
use crate::model::job::{Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::state::State;
use crate::state::claim::{Claim, Plan};
use crate::state::delivery::DeliveryResult;
use crate::state::level::Level;
use crate::time::{Now, Wall};

/// Below [`Level::LATE`], each scheduled time needs a claim of its own, oldest first, and blocks
/// the later ones of its job until it is decided.
impl Leader {
    /// Claims the due times of each job, until one has to wait for a node.
    pub(super) fn claim_each_due(
        &mut self,
        now: Now,
        state: &State,
        batch: &mut Batch<'_>,
        step: &mut Step,
    ) {
        for job in state.due_in_turns(now.wall, usize::MAX).iter().filter_map(|it| state.job(it)) {
            if batch.is_full() {
                break;
            }
            let mut next = job.next;
            while batch.claims.len() < CLAIMS_MAX
                && let Some(due) = next.filter(|&due| due <= now.wall)
                && let Some(plan) = self.plan_one(now, (state, job), due, batch.nodes, step)
            {
                next = self.schedules.next_after(state, job, due);
                batch.claims.push(claim(job, due, next, plan));
            }
        }
    }

    /// Returns claims for all due times, before the job's schedule is changed. Times that wait for
    /// a node are recorded as missed. `None` if there are too many for one log entry.
    pub(super) fn claim_each_before_change(
        &mut self,
        now: Now,
        state: &State,
        job: &Job,
        nodes: &[NodeView],
    ) -> Option<Vec<Claim>> {
        let mut claims = Vec::new();
        let mut next = job.next;
        while let Some(due) = next.filter(|&due| due <= now.wall) {
            if claims.len() >= CLAIMS_MAX {
                return None;
            }
            let plan = self.plan_one(now, (state, job), due, nodes, &mut Step::default());
            let changed = || Plan::Miss("the job was changed before it could run".to_owned());
            let plan = plan.unwrap_or_else(changed);
            next = self.schedules.next_after(state, job, due);
            claims.push(claim(job, due, next, plan));
        }
        Some(claims)
    }

    /// Returns the decision about one scheduled time, or `None` if it has to wait for a node.
    fn plan_one(
        &mut self,
        now: Now,
        (state, job): (&State, &Job),
        due: Wall,
        nodes: &[NodeView],
        step: &mut Step,
    ) -> Option<Plan> {
        debug_assert!(state.level() < Level::LATE && due <= now.wall);
        let (late, grace) = (now.wall.saturating_since(due), self.patience.misfire_grace);
        if late > grace {
            let (late, grace) = (late.as_secs(), grace.as_secs());
            let reason = format!("{late} s late, more than the misfire grace of {grace} s");
            return Some(Plan::Miss(reason));
        }
        let targets = self.choose_new(state, job, nodes);
        if !targets.is_empty() {
            return Some(Plan::Run(targets));
        }
        let patience = due.max(shown_at(now, self.since)) + self.patience.target_wait;
        if now.wall < patience {
            wake_at(step, now.mono + patience.saturating_since(now.wall));
            return None;
        }
        Some(Plan::Miss(no_match(&job.spec, nodes)))
    }
}

/// Below level 9.
impl Leader {
    /// Chooses the node of a retry in a cluster that does not know how busy its nodes are.
    pub(super) fn choose_at_random<'a>(&mut self, nodes: &[&'a NodeView]) -> Option<&'a NodeView> {
        nodes.choose(&mut self.rng).copied()
    }

    /// Turns a deferral into a failure of the whole attempt, so that an older cluster keeps the
    /// notices in the queue of their rule. Only this leader knows who already has them.
    pub(super) fn hold_back(&mut self, result: &mut DeliveryResult) {
        let remaining = self.remaining.entry(result.rule.clone()).or_default();
        for message in &result.sent {
            let mut deferred = message.errors.iter().filter(|error| !error.is_final);
            let names: Vec<String> = deferred.clone().map(|it| it.recipient.clone()).collect();
            remaining.extend(message.notices.iter().map(|id| (*id, names.clone())));
            if let Some(error) = deferred.next().filter(|_| result.error.is_empty()) {
                result.error = error.to_string();
            }
        }
    }
}

/// Returns `nodes` without those of an older version, if a run needs new ones and can choose. A run
/// for all matching nodes fails on the older ones, so that none is left out in silence.
pub(super) fn able_nodes<'a>(
    spec: &JobSpec,
    is_step: bool,
    has_lease: bool,
    nodes: &'a [NodeView],
) -> Cow<'a, [NodeView]> {
    let needs_new = || is_step || spec.uses_run_values() || spec.rules().confined;
    let is_new = |node: &NodeView| {
        (node.level >= Level::STEPS || !needs_new())
            && check_lease(node, has_lease).is_ok()
            && check_settings(node, spec, spec.executor_config.iter()).is_ok()
    };
    if nodes.iter().all(is_new) || node_count(&spec.tags).is_none() {
        return Cow::Borrowed(nodes);
    }
    nodes.iter().filter(|node| is_new(node)).cloned().collect()
}

/// Returns why a job has got none of its matching nodes, if one of them has an older version.
pub(super) fn too_old_among(
    spec: &JobSpec,
    has_lease: bool,
    nodes: &[&NodeView],
) -> Option<String> {
    nodes.iter().find_map(|node| {
        let checked = match spec.rules().confined {
            true => check_confinement(node),
            false => check_steps(node, || true),
        };
        let checked = check_lease(node, has_lease).and(checked);
        checked.and_then(|()| check_settings(node, spec, spec.executor_config.iter())).err()
    })
}

/// Returns whether a node can end an execution. If not, a cancelled one that may not have started
/// there is still ordered, because it would stay open for ever otherwise.
pub(super) fn can_cancel(node: &NodeView) -> bool {
    node.level >= Level::RULES
}

/// Returns whether a node can say that it has not started an execution, and never will.
pub(super) fn can_withdraw(node: &NodeView) -> bool {
    node.level >= Level::ABSENCES
}

/// Returns whether a node can stop the wait for a survivor.
pub(super) fn can_give_up(node: &NodeView) -> bool {
    node.level >= Level::SURVIVORS
}

/// Checks that a node would not use the reference to a secret instead of the secret.
pub(super) fn check_secrets(node: &NodeView, of: &BTreeMap<String, String>) -> Result<(), String> {
    let has_secrets = || of.values().any(|text| names(text).next().is_some());
    refuse(node, node.level < Level::EXECUTORS && has_secrets(), "which does not support secrets")
}

/// Checks that a node knows steps and parameters, if they `are_used`.
pub(super) fn check_steps(node: &NodeView, are_used: impl Fn() -> bool) -> Result<(), String> {
    refuse(node, node.level < Level::STEPS && are_used(), "without steps and parameters")
}

/// Checks that a node reads the date filters and the `env` in these settings of a job.
pub(super) fn check_settings<'a>(
    node: &NodeView,
    spec: &JobSpec,
    mut settings: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), String> {
    let is_new = |setting| Executor::of(&spec.executor).needs_new_node(setting, Kinds::ALL);
    refuse(
        node,
        node.level < Level::FILTERS && settings.any(is_new),
        "without filters for dates and env as a map",
    )
}

/// Checks that a node would neither ignore nor refuse the lease of an execution that `has_lease`.
pub(super) fn check_lease(node: &NodeView, has_lease: bool) -> Result<(), String> {
    if has_lease && node.audience.restrictions().is_some_and(|it| it.cannot_enforce_leases) {
        return Err(format!("{} cannot enforce a lease: see its log", node.name));
    }
    refuse(node, has_lease && node.level < Level::LEASES, "which cannot enforce a lease")
}

/// Checks that a node can confine a job.
pub(super) fn check_confinement(node: &NodeView) -> Result<(), String> {
    refuse(node, node.level < Level::TEAMS, "which would run the job with all its rights")
}

fn refuse(node: &NodeView, is_too_old: bool, lack: &str) -> Result<(), String> {
    if is_too_old { Err(format!("{} has an older version, {lack}", node.name)) } else { Ok(()) }
}
