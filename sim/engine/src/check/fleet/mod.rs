//! The checker `fleet`: what users expect of nodes with slots.
//!
//! It compares the states before and after each entry, and counts the processes of each machine.
//!
//! | module | contents |
//! |---|---|
//! | here | a node never has too many runs, and a drained one gets none |
//! | `waits` | a run waits only while no matching node has room, and then in its turn |
//! | `choice` | a run gets the node that its job prefers, or the least busy one |
//! | `failures` | a job that keeps failing is paused, and a node on which none starts is avoided |

mod choice;
mod failures;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, NodeId, Term};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::node_tags::{fits, node_count};
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::state::State;
use cronclave_core::time::{Mono, Wall};

use crate::check::applied_entry::AppliedEntry;
use crate::check::model::state::Model;
use crate::check::terms::{is_for, refuses};
use crate::check::violations::{Count, Judge, Verdict};

/// Why a job does not start on a machine with the fault `fail-exec`.
pub(crate) const NO_PROGRAM: &str = "its program cannot be read";

/// Time for the leader of a calm cluster to see that a drain is over, or that a node is broken.
const NOTICED_MAX: Duration = Duration::from_secs(3);

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Fleet {
    count: Count,
    /// The nodes in service.
    serving: BTreeSet<NodeId>,
    /// Since when nothing is wrong with the cluster, and the longest wait then.
    calm: Option<(Mono, Duration)>,
    /// The term of the last entry, and the true time of its commit.
    last: (Term, Wall),
    /// The node and the slots of each execution that is recorded as lost. It may still run.
    lost: BTreeMap<ExecutionId, (NodeId, u32)>,
    /// The slots of each execution that has taken more than one.
    slots: BTreeMap<ExecutionId, u32>,
    waits: waits::Waits,
    choice: choice::Choice,
    failures: failures::Failures,
}

/// The changes that one log entry has made.
struct Entry<'a> {
    model: &'a Model,
    before: &'a State,
    applied: &'a AppliedEntry<'a>,
    /// The executions that have got their slots.
    started: Vec<&'a Execution>,
    /// The executions that have ended, or whose result was corrected.
    ended: Vec<&'a Execution>,
}

impl Fleet {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("fleet"),
            serving: BTreeSet::new(),
            calm: None,
            last: (Term::default(), Wall::EPOCH),
            lost: BTreeMap::new(),
            slots: BTreeMap::new(),
            waits: waits::Waits::default(),
            choice: choice::Choice::default(),
            failures: failures::Failures::default(),
        }
    }

    /// A log entry was applied. The cluster's clock is off by at most `skew`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (model, applied): (&Model, &AppliedEntry<'_>),
        skew: Duration,
    ) {
        let (before, state) = (&model.actual.before, applied.state);
        let is_new = |it: &&Execution| {
            it.outcome == Outcome::Claimed
                && before.open_execution(it.id).is_none_or(|it| slots_at(it).is_none())
        };
        let open = model.actual.records.values().map(Arc::as_ref);
        let started = open.filter(|it| slots_at(it).is_some()).filter(is_new).collect();
        let ended = applied.changes.iter().filter_map(|change| match change {
            Change::Put(execution) => Some(&**execution),
            Change::Forget(_) | Change::Did(_) | Change::Rename { .. } => None,
        });
        let entry = Entry { model, before, applied, started, ended: ended.collect() };
        let (term, committed) = std::mem::replace(&mut self.last, (applied.term, judge.wall));
        if term != applied.term {
            self.on_machines_changed();
        }
        self.check_slots(judge, &entry);
        self.check_drains(judge, &entry);
        self.check_turns(judge, &entry);
        self.check_pauses(judge, &entry);
        for node in entry.started.iter().flat_map(|it| &it.node) {
            self.waits.idle.remove(&node.id);
        }
        // Otherwise the leader has decided before it knew the last entry.
        if self.calm.is_some() && committed + skew < state.last_stamp() {
            self.check_choice(judge, &entry);
        }
        self.choice.on_entry(&entry);
        self.check_failures(judge, &entry);
    }

    /// These nodes have been in service for long enough.
    pub(crate) fn on_service(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        serving: BTreeSet<NodeId>,
        calm: Option<(Mono, Duration)>,
    ) {
        if calm != self.calm {
            self.on_machines_changed();
        }
        (self.serving, self.calm) = (serving, calm);
        let state = &model.actual.after;
        self.check_idle(judge, model);
        self.check_avoided(judge);
        if calm.is_none_or(|(since, _)| judge.at < since + NOTICED_MAX) {
            return;
        }
        for node in state.known_nodes() {
            let Some(until) = node.drain.as_ref().and_then(|drain| drain.until) else { continue };
            let is_in_time = judge.wall <= until + NOTICED_MAX;
            self.count.check(judge, is_in_time, || {
                format!("{} was drained until {until}, and still is", node.profile.name)
            });
        }
    }

    /// No node is known to be in service until the next [`Self::on_service`].
    pub(crate) fn on_machines_changed(&mut self) {
        (self.serving, self.calm) = Default::default();
        self.waits.idle.clear();
        self.failures.failed_starts.clear();
    }

    /// A process has started on a machine with `max` slots, which now runs `all`.
    pub(crate) fn on_processes(
        &mut self,
        judge: &mut Judge,
        host: usize,
        max: u32,
        all: &[ExecutionId],
    ) {
        let used: u32 = all.iter().map(|id| self.slots.get(id).unwrap_or(&1)).sum();
        self.count.check(judge, used <= max, || {
            format!("n{} has {max} slots, but runs processes for {used}: {all:?}", host + 1)
        });
    }

    /// Checks that no node gets more than it can hold, and that users are shown what it holds.
    fn check_slots(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        for execution in &entry.ended {
            match execution.node.as_ref().filter(|_| execution.outcome == Outcome::Lost) {
                Some(node) => self.lost.insert(execution.id, (node.id, execution.slots())),
                None if execution.outcome.is_open() => None,
                None => self.lost.remove(&execution.id),
            };
        }
        // An execution of a deleted job is lost without a record.
        let closed =
            entry.model.actual.closed.iter().filter(|id| entry.model.unreported.contains(id));
        self.lost.extend(
            closed.filter_map(|id| Some((*id, slots_at(entry.before.open_execution(*id)?)?))),
        );
        let state = entry.applied.state;
        let large = entry.started.iter().filter(|it| it.slots() > 1);
        self.slots.extend(large.map(|it| (it.id, it.slots())));
        if entry.started.is_empty() && entry.ended.is_empty() {
            return;
        }
        let mut used: BTreeMap<NodeId, u32> = BTreeMap::new();
        for (node, slots) in state.open().filter_map(|it| slots_at(it)) {
            *used.entry(node).or_default() += slots;
        }
        for node in state.known_nodes() {
            let (id, name) = (node.profile.id, &node.profile.name);
            let used = used.get(&id).copied().unwrap_or(0);
            let lost: u32 = self.lost.values().filter(|it| it.0 == id).map(|it| it.1).sum();
            let shown = shown_slots(state, id);
            self.count.check(judge, (used..=used + lost).contains(&shown), || {
                format!("{name} is shown with {shown} slots in use, but its runs take {used}")
            });
            let started = entry.started.iter().find(|it| is_on(it, node));
            if let Some((execution, max)) = started.zip(node.profile.max_runs) {
                self.count.check(judge, used <= max, || {
                    format!("with {}, runs take {used} slots of the {max} of {name}", execution.id)
                });
            }
        }
    }

    /// Checks that a drained node gets no new run, and that a run takes the slots of its job.
    fn check_drains(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        let (before, state) = (entry.before, entry.applied.state);
        let had_no_node = |id| before.open_execution(id).is_none_or(|it| it.node.is_none());
        let open = entry.model.actual.records.values().filter(|it| it.outcome.is_open());
        for execution in open.filter(|it| had_no_node(it.id)) {
            let Some((node, job)) = execution.node.as_ref().zip(state.job(&execution.job)) else {
                continue;
            };
            self.count.check(judge, execution.slots() == job.spec.slots(), || {
                format!("{} takes {} slots, not those of its job", execution.id, execution.slots())
            });
            let drains =
                |it: &State| it.known_node(&node.name).is_some_and(|it| it.drain.is_some());
            let since = state.known_node(&node.name).and_then(|it| Some(it.drain.as_ref()?.since));
            let run = execution.course.step.as_ref().and_then(|it| state.open_execution(it.run));
            let caller = |it: &Execution| state.open_execution(it.caller()?.run);
            let mut runs =
                std::iter::successors(run.or_else(|| caller(execution)), |it| caller(it));
            let has_begun = runs.any(|it| it.started_at <= since);
            self.count.check(
                judge,
                execution.attempt > 1 || has_begun || !(drains(before) && drains(state)),
                || {
                    format!(
                        "{} is drained, but gets {} of {}",
                        node.name, execution.id, execution.job
                    )
                },
            );
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns the node of an open execution and the slots that it takes there, once it has them.
fn slots_at(execution: &Execution) -> Option<(NodeId, u32)> {
    let node = execution.node.as_ref().filter(|_| !execution.course.awaits_slots)?;
    Some((node.id, execution.slots()))
}

fn is_on(execution: &Execution, node: &KnownNode) -> bool {
    execution.node.as_ref().is_some_and(|it| it.id == node.profile.id)
}

/// Returns whether a job has no steps, and runs on any one of its nodes.
fn is_for_one_node(job: &Job) -> bool {
    !job.spec.is_workflow() && node_count(&job.spec.tags) == Some(1)
}

/// Returns whether a node could run a job if it were empty.
fn suits(state: &State, node: &KnownNode, job: &Job) -> bool {
    let (teams, name) = (state.teams(), &job.spec.name);
    let matches = |it: &KnownNode| {
        fits(&job.spec.tags, &it.profile.tags) && is_for(teams, it.profile.name.as_str(), name)
    };
    let all_refuse = || state.known_nodes().all(|it| !matches(it) || refuses(teams, it, name));
    matches(node)
        && (!refuses(teams, node, name) || all_refuse())
        && node.drain.is_none()
        && !super::terms::may_lack_lease(state, node, &job.spec)
        && node.profile.max_runs.is_none_or(|max| job.spec.slots() <= max)
}

/// Returns the slots that a node is shown to have in use, which `check_slots` has judged.
fn shown_slots(state: &State, node: NodeId) -> u32 {
    state.slots_in_use(node)
}

/// Returns the number of free slots of a node.
fn free(state: &State, node: &KnownNode) -> u32 {
    node.profile.max_runs.unwrap_or(u32::MAX).saturating_sub(shown_slots(state, node.profile.id))
}
