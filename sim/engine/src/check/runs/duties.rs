//! Lists all that users wait for: [`Duty`]. The checkers `service` and `resumption` time them.
//!
//! The list goes by the true time. It knows no rule of the scheduler beyond what the reference
//! model says may start.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName, NodeId};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::job::Concurrency;
use cronclave_core::time::{Mono, Wall};

use super::job_rules::JobRules;
use super::ledger::Ledger;
use crate::check::model::state::Model;
use crate::check::nodes::availability::Availability;
use crate::check::schedule::Next;

/// The machines that have been well for long enough, with a quorum among them.
#[derive(Debug)]
pub(crate) struct InService {
    /// The machines; empty if there is no such quorum.
    pub(crate) hosts: Vec<usize>,
    /// Since when nothing at all is wrong with the cluster, and the bound that applies then.
    pub(crate) calm: Option<(Mono, Duration)>,
}

/// Something that a user waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// A job is due at this time.
    Claim(JobName, Wall),
    /// A waiting execution may start, and a node matches.
    Place(ExecutionId),
    /// The same for the retry of a lost execution, which first waits for a report of its node.
    Recover(ExecutionId),
    /// An execution is claimed for a node that is well.
    Start(ExecutionId),
    /// The process of an execution has ended on a node that is well.
    Record(ExecutionId),
    /// The node of an open execution does not run.
    GiveUp(ExecutionId),
    /// The process of a lost execution runs on a node that is well.
    List(ExecutionId),
    /// An execution is lost without a process, or waits for its node, and that node is well.
    Settle(ExecutionId),
}

impl fmt::Display for Duty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(job, due) => write!(f, "{job} has no execution for {due}"),
            Self::Place(id) | Self::Recover(id) => write!(f, "{id} may start, but gets no node"),
            Self::Start(id) => write!(f, "{id} is claimed, but does not start"),
            Self::Record(id) => write!(f, "{id} has ended, but has no result"),
            Self::List(id) => write!(f, "{id} runs, but is not listed"),
            Self::Settle(id) => write!(f, "{id} neither starts nor ends on a node that is back"),
            Self::GiveUp(id) => write!(f, "{id} stays open on a node that is down"),
        }
    }
}

/// Returns all that users wait for at the true time `wall`, as far as the machines `hosts` can do
/// it.
pub(crate) fn duties(
    (model, availability): (&Model, &Availability),
    (ledger, rules): (&Ledger, &JobRules),
    hosts: &[usize],
    wall: Wall,
) -> Vec<Duty> {
    if hosts.is_empty() {
        return Vec::new();
    }
    let runs = |id: NodeId| availability.up_since(id).is_some();
    let is_well = |id| runs(id) && availability.host_of(id).is_some_and(|it| hosts.contains(&it));
    let claims = ledger.plans().filter_map(|(name, plan)| {
        let Next::At(due) = plan.next else { return None };
        let is_on = || model.jobs.get(name).is_some_and(|job| !model.rules.is_paused(&job.spec));
        (due <= wall && is_on()).then(|| Duty::Claim(name.clone(), due))
    });
    let open = model.executions.open_rows().filter(|expected| expected.is_of(&model.jobs));
    let open =
        open.filter(|expected| matches!(expected.outcome, Outcome::Claimed | Outcome::Running));
    let executions = open.filter(|expected| expected.not_before <= wall).filter_map(|expected| {
        let (id, node) = (expected.id, expected.node?);
        // With `at_once`, a node has until its turn to come back.
        let awaits_turn = || {
            let record = model.actual.after.open_execution(id);
            record.is_some_and(|it| it.course.in_turn.is_some() && it.outcome == Outcome::Claimed)
                && model.executions.waits_on_node(expected)
        };
        match (ledger.starts.contains_key(&id), ledger.ends.contains_key(&id)) {
            _ if !runs(node) => (!awaits_turn()).then_some(Duty::GiveUp(id)),
            _ if !is_well(node) => None,
            (_, true) => Some(Duty::Record(id)),
            (false, false) => {
                (!model.executions.waits_on_node(expected)).then_some(Duty::Start(id))
            }
            (true, false) => None,
        }
    });
    let placements = rules.placeable(model, availability, is_well).map(|id| {
        let is_after_loss =
            model.executions.get(id).is_some_and(|expected| expected.lost_first.is_some());
        if is_after_loss { Duty::Recover(id) } else { Duty::Place(id) }
    });
    claims
        .chain(executions)
        .chain(placements)
        .chain(after_absence(model, ledger, is_well))
        .collect()
}

/// Returns what users wait for on nodes that are back.
fn after_absence(model: &Model, ledger: &Ledger, is_well: impl Fn(NodeId) -> bool) -> Vec<Duty> {
    let state = &model.actual.after;
    let awaited = state.assigned().filter(|it| it.awaits_node()).map(|it| it.id);
    let rows = model.unreported.iter().copied().chain(awaited);
    let rows = rows
        .filter_map(|id| model.executions.get(id))
        .filter(|expected| expected.node.is_some_and(&is_well));
    // Of the executions of a job that have not started on a node, the oldest goes first.
    let mut lines = BTreeSet::new();
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|expected| expected.id);
    let duties = rows.into_iter().filter_map(|expected| {
        let id = expected.id;
        if ledger.starts.contains_key(&id) {
            return match ledger.ends.contains_key(&id) {
                true => Some(Duty::Record(id)),
                false => state.live_execution(id).is_none().then_some(Duty::List(id)),
            };
        }
        let may_wait = model.job_of(expected).is_some_and(|job| {
            let is_slot_free = state
                .known_nodes()
                .all(|it| Some(it.profile.id) != expected.node || it.profile.max_runs.is_none());
            let is_lost = expected.outcome == Outcome::Lost;
            let is_alone = job.spec.concurrency != Concurrency::Allow
                || job.spec.is_workflow()
                || job.spec.rules().at_once.is_some();
            let mut others = state
                .live()
                .filter(|it| it.job == expected.job && it.id != id && !it.awaits_node());
            model.rules.is_paused(&job.spec)
                || others.any(|it| it.course.absence.is_some() || (is_lost && is_alone))
                || (is_lost
                    && (model.rules.is_limited(&job.spec)
                        || model.has_quota(&expected.job)
                        || !is_slot_free))
        });
        (lines.insert((&expected.job, expected.node)) && !may_wait).then_some(Duty::Settle(id))
    });
    duties.collect()
}
