//! Decides whether a run, a step, an item or a retry may start, and says why not.
//!
//! | question | answer | asked by |
//! |---|---|---|
//! | What becomes of a new run? | `admit`, then `admit_on` for its nodes | `apply` |
//! | May a waiting execution get nodes? | `rule_hold`, then `place_on` | the leader, `apply` |
//! | May it take slots on the node that it has? | `hold_on_node`, `slots_hold` | the same |
//! | May it start late on a node that was away? | `late_deadline`, `late_hold` | the same |
//! | Could it collide with an old cluster? | `old_cluster` | the same |
//! | Why has it not started? | [`AdmissionView::hold`] | the API, the web UI, the metrics |
//! | How long may it wait? | `deadline`, `Deadline` | the leader |
//! | What does a stored reason say? | [`ReasonKind::of`] | readers of the history |
//!
//! **Invariants**
//! - A [`Hold`] is computed from the replicated state, and never stored. Which nodes answer or are
//!   overloaded is known to the leader alone, so it has no part in these decisions.

mod late_starts;
mod old_cluster;

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::State;
use super::level::Level;
use super::limits::{ALL_RESULTS_LEN_MAX, Reached};
use super::node_turns::Turns;
use super::old_leases::OldLeases;
use super::pauses::Pause;
pub(crate) use super::reasons::Reason;
pub use super::reasons::{Hold, QuotaKind, ReasonKind};
use crate::collections::string_map::StringMap;
use crate::id::{ExecutionId, NodeName};
pub use crate::model::execution::Phase;
use crate::model::execution::{Execution, ExecutionKind, Target, Trigger};
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::model::nodes::KnownNode;
use crate::model::options::{CatchUp, Misfire, ON_TIME};
use crate::schedule::Schedule;
use crate::time::Wall;

/// Within this time a leader has placed an execution that nothing holds back.
const PLACED_WITHIN: Duration = Duration::from_secs(1);

/// The most executions whose holds are counted, so that a scrape of the metrics stays short.
const COUNTED_MAX: usize = 100_000;

/// For a deadline, a pause without an end always has this much time left.
const ENDLESS_PAUSE: Duration = Duration::from_secs(366 * 86_400);

/// The decision about a new run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Start,
    Wait(Hold),
    Skip(Hold),
    /// The earlier runs are cancelled, and then [`AdmissionView::admit_replacement`] decides.
    ReplaceEarlier,
}

/// A read-only view of the state at one time. It remembers what executions have in common, so use
/// one view for a whole list.
#[derive(Debug)]
pub struct AdmissionView<'a> {
    state: &'a State,
    now: Wall,
    turns: Turns,
    /// What the nodes lack for a team, tags and a number of slots.
    by_need: BTreeMap<(Option<&'a str>, StringMap, u32), Option<Hold>>,
    old_leases: OnceCell<Arc<OldLeases>>,
}

/// New runs.
impl<'a> AdmissionView<'a> {
    /// Returns the view of `state` when the cluster's clock shows `now`.
    pub fn new(state: &'a State, now: Wall) -> Self {
        Self {
            state,
            now,
            turns: Turns::default(),
            by_need: BTreeMap::new(),
            old_leases: OnceCell::new(),
        }
    }

    /// Decides about a new run by pauses, the concurrency policy, limits and quotas, in this order.
    /// `rerun_for` is its time if it is a rerun.
    pub(crate) fn admit(&self, job: &Job, rerun_for: Option<Wall>) -> Admission {
        if let Some(pause) = self.lasting_pause(&job.spec) {
            return Admission::Skip(pause);
        }
        let mut active = self.state.live_of(job).chain(self.state.callers_of_found(job));
        match (job.spec.concurrency, self.open_run(job)) {
            (Concurrency::Allow, _) | (_, None) => self.admit_by_capacity(job),
            // The leader ends their wait now.
            (_, Some(earlier)) if State::only_await_nodes(self.state.live_of(job)) => {
                Admission::Wait(earlier)
            }
            // A regular run neither gives way to a backfill nor ends it.
            (_, Some(earlier)) if active.all(|it| it.backfill().is_some()) => {
                Admission::Wait(earlier)
            }
            (_, Some(earlier)) if self.waits_by_time(job, rerun_for) => Admission::Wait(earlier),
            (Concurrency::Forbid, Some(earlier)) => Admission::Skip(earlier),
            (Concurrency::Queue, Some(earlier)) => Admission::Wait(earlier),
            (Concurrency::Replace, Some(_)) => Admission::ReplaceEarlier,
        }
    }

    /// Returns whether a new run waits, because its policy would let a rerun cost a later run.
    fn waits_by_time(&self, job: &Job, rerun_for: Option<Wall>) -> bool {
        let open = self.state.open_of(job).filter(|it| it.course.step.is_none());
        let found = self.state.found_of(job).chain(self.state.callers_of_found(job));
        let mut runs = open.chain(found).peekable();
        match (job.spec.concurrency, rerun_for) {
            _ if self.state.level() < Level::VERDICTS => false,
            (Concurrency::Forbid, None) => runs.peek().is_some() && runs.all(|it| it.is_rerun()),
            (Concurrency::Replace, Some(time)) => runs.any(|it| it.time() > time),
            _ => false,
        }
    }

    /// Decides about a new run after the earlier ones were cancelled for it.
    pub(crate) fn admit_replacement(&self, job: &Job) -> Admission {
        debug_assert_eq!(job.spec.concurrency, Concurrency::Replace);
        self.open_run(job).map_or_else(|| self.admit_by_capacity(job), Admission::Wait)
    }

    fn admit_by_capacity(&self, job: &Job) -> Admission {
        let spec = &*job.spec;
        let others_wait = || self.state.is_room_taken_by_queue(spec, self.now);
        let hold = self.pause(spec).filter(|_| self.lasting_pause(spec).is_none());
        let hold = hold.or_else(|| self.deleted_run(job));
        let hold = hold.or_else(|| self.old_cluster_of_new(job));
        let hold = hold.or_else(|| self.limit(spec, ExecutionId::default(), &[]));
        let hold = hold.or_else(|| self.quota(spec));
        let hold = hold.or_else(|| others_wait().then_some(Hold::QueuedBehindOthers));
        hold.map_or(Admission::Start, Admission::Wait)
    }

    /// Returns why a new run cannot have the nodes that the leader has chosen.
    pub(super) fn admit_on(&self, spec: &JobSpec, targets: &[Target]) -> Option<Hold> {
        let takes_slots = self.state.has_limited_nodes() && needs_room_at_once(spec, targets.len());
        self.targets(None, targets, |it| {
            takes_slots && !self.state.has_room_for_new(it, spec.slots())
        })
    }
}

/// Open executions.
impl<'a> AdmissionView<'a> {
    /// Returns why an execution waits. `None` if it is about to start, has started or is cancelled.
    pub fn hold(&mut self, execution: &Execution) -> Option<Hold> {
        match execution.phase() {
            Phase::Running | Phase::Ended => None,
            _ if execution.course.cancelled.is_some() => None,
            _ if execution.kind() == ExecutionKind::Approval => {
                Some(Hold::Approval { until: self.state.approval_deadline(execution) })
            }
            // A called run shows its own hold.
            _ if execution.kind() == ExecutionKind::Link => {
                execution.link()?.called.is_none().then_some(Hold::OtherJob)
            }
            _ if execution.is_retry() && execution.not_before > self.now => {
                Some(Hold::Backoff { until: execution.not_before })
            }
            Phase::Waiting => {
                let job = self.state.job_of(execution)?;
                self.rule_hold(&job, execution).or_else(|| self.node_hold(&job, execution))
            }
            Phase::WaitingForSlots if execution.awaits_node() => {
                let (job, node) = (self.state.job_of(execution)?, execution.node.as_ref()?);
                self.late_hold(&job, execution, node)
                    .or(Some(Hold::NoNode { required: Some(node.name.clone()) }))
            }
            Phase::WaitingForSlots => {
                let node = execution.node.as_ref().map(|node| node.name.clone());
                self.hold_on_node(execution).or(Some(Hold::Slots { node }))
            }
            Phase::Ordered if self.awaits_turn(execution) => Some(Hold::NodeTurn),
            Phase::Ordered => self.old_cluster(&*self.state.job_of(execution)?, execution),
        }
    }

    /// Returns the [hold](Self::hold) of an execution as the sentence that users see everywhere.
    /// A workflow whose steps all wait has the reason of the oldest.
    pub fn reason(&mut self, execution: &Execution) -> Option<String> {
        if (execution.kind(), execution.phase()) == (ExecutionKind::Workflow, Phase::Running) {
            let step = self.waiting_step(execution)?;
            let (name, reason) = (&step.course.step.as_ref()?.name, self.reason(step)?);
            return Some(if step.is_approval() {
                reason
            } else {
                format!("step {name}: {reason}")
            });
        }
        match self.hold(execution) {
            // Its record has the step and the question.
            Some(Hold::Approval { .. }) => Some(execution.reason.clone()),
            Some(Hold::OtherJob) => Some(execution.reason.clone()),
            None if execution.outcome.is_open() => {
                let called = self.state.open_execution(execution.link()?.called?)?;
                Some(format!("{}: {}", execution.reason, self.reason(called)?))
            }
            Some(Hold::Slots { node: Some(it) }) => {
                Some(format!("it waits for free slots on {it}"))
            }
            hold => hold.map(|hold| format!("it waits: {hold}")),
        }
    }

    /// Returns the oldest open step of a workflow, if all of them wait.
    fn waiting_step(&mut self, execution: &Execution) -> Option<&'a Execution> {
        let state = self.state;
        let mut steps = state.open_steps_of(execution).peekable();
        let oldest = *steps.peek()?;
        steps.all(|it| self.hold(it).is_some()).then_some(oldest)
    }

    /// Returns for each kind of hold the number of executions that have it, and the oldest of them.
    pub fn count_holds(&mut self) -> BTreeMap<ReasonKind, (usize, &'a Execution)> {
        let mut counts = BTreeMap::new();
        for run in self.state.open().filter(|it| it.phase() != Phase::Running).take(COUNTED_MAX) {
            if let Some(hold) = self.hold(run) {
                counts.entry(hold.kind()).or_insert((0, &**run)).0 += 1;
            }
        }
        counts
    }

    /// Returns the first rule that keeps an execution from getting nodes. `job` is its
    /// [job](State::job_of).
    pub(crate) fn rule_hold(&mut self, job: &Job, execution: &Execution) -> Option<Hold> {
        if execution.kind() == ExecutionKind::Link {
            return None;
        }
        let uses_quota = !execution.is_retry() && execution.kind() != ExecutionKind::Approval;
        if execution.course.is_forced && self.state.found_before(execution).is_none() {
            let counts = uses_quota && self.state.level() >= Level::FAIR_ORDER;
            let hold = self.deadlock(job, execution);
            return hold.or_else(|| if counts { self.quota(&job.spec) } else { None });
        }
        if job.spec.is_workflow() && self.state.runs.results_len() > ALL_RESULTS_LEN_MAX {
            return Some(Hold::ResultsFull);
        }
        if execution.begins_run()
            && let Some(pause) = self.run_pause(job, execution)
        {
            return Some(pause);
        }
        if let Some(pause) = self.step_pause(job, execution) {
            return Some(Hold::Paused(pause.clone()));
        }
        if let Some(lost) = self.state.found_before(execution) {
            let node = lost.node.as_ref().map(|node| node.name.clone());
            return Some(Hold::LostAttempt { execution: lost.id, node });
        }
        if let Some(found) = self.found_beside(execution) {
            return Some(found);
        }
        if execution.course.step.is_none()
            && let Some(deleted) = self.deleted_run(job)
        {
            return Some(deleted);
        }
        if let Some(old) = self.old_cluster(job, execution) {
            return Some(old);
        }
        if !execution.is_approval()
            && let Some(Reached { label, max }) = self.state.lacking_yielded(&job.spec, execution)
        {
            return Some(Hold::Limit { label: label.to_owned(), max });
        }
        let hold = self.earlier_run(job, execution).or_else(|| {
            self.limit(
                &job.spec,
                execution.group,
                &self.state.borrowed_labels(&job.spec, execution),
            )
        });
        let hold = hold.or_else(|| self.deadlock(job, execution));
        hold.or_else(|| if uses_quota { self.quota(&job.spec) } else { None })
    }

    /// Returns why a waiting execution cannot have these nodes, where it takes `slots` at once.
    pub(super) fn place_on(
        &self,
        execution: &Execution,
        targets: &[Target],
        slots: Option<u32>,
    ) -> Option<Hold> {
        self.targets(Some(execution), targets, |it| {
            slots.is_some_and(|slots| !self.state.has_room(it, slots))
        })
    }

    /// Returns what keeps an execution from the slots of its node, even if they are free.
    pub(crate) fn hold_on_node(&mut self, execution: &Execution) -> Option<Hold> {
        if self.awaits_turn(execution) {
            Some(Hold::NodeTurn)
        } else {
            self.pause_on_node(execution)
        }
    }

    /// Returns why an execution cannot take the slots that the leader gives it on its node.
    pub(crate) fn slots_hold(&self, execution: &Execution) -> Option<Hold> {
        match &execution.node {
            Some(node) if self.state.has_room(node, execution.slots()) => {
                self.pause_on_node(execution)
            }
            node => Some(Hold::Slots { node: node.as_ref().map(|it| it.name.clone()) }),
        }
    }

    /// Returns whether an execution has to wait for others of its run, because of `at_once`.
    pub(crate) fn awaits_turn(&mut self, execution: &Execution) -> bool {
        self.turns.waits(self.state, execution)
    }

    /// Returns why an execution that no rule holds back has no nodes.
    fn node_hold(&mut self, job: &Job, execution: &Execution) -> Option<Hold> {
        let placed = placed_as(self.state, job, execution);
        let (state, spec) = (self.state, &placed.as_deref().unwrap_or(job).spec);
        let team = state.teams().owner_of(spec.name.as_str());
        let lack_on = |name: &NodeName| {
            let node = state.known_node(name).filter(|node| state.can_run(node, spec));
            let absent = || Some(Hold::NoNode { required: Some(name.clone()) });
            node.map_or_else(absent, |node| lack_among([node], spec.slots()))
        };
        let lost_on = execution.node_of_lost().filter(|_| node_count(&spec.tags).is_none());
        let lack = match (lost_on, execution.required_nodes()) {
            _ if placed.is_none() => None,
            (Some(node), _) => lack_on(&node.name),
            (None, []) => {
                let known = self.by_need.entry((team, spec.tags.clone(), spec.slots()));
                known.or_insert_with(|| lack_among(state.nodes_for(spec), spec.slots())).clone()
            }
            // Full nodes get room by themselves, so the other reasons come first.
            (None, names) => {
                names.iter().filter_map(lack_on).min_by_key(|it| it.kind() == ReasonKind::Slots)
            }
        };
        let lack = match lack {
            Some(Hold::Drained(name)) if state.passes_drain(execution, &name) => {
                let is_limited =
                    state.known_node(&name).is_some_and(|it| it.profile.max_runs.is_some());
                is_limited.then_some(Hold::Slots { node: Some(name) })
            }
            other => other,
        };
        if lack.is_some() || self.now < execution.ready_at() + PLACED_WITHIN {
            return lack;
        }
        // The last place in a limit can be reserved, and the state that a team sees lacks the runs
        // with which others fill one.
        let may_be_taken = |label| team.is_some() || state.limits().room(label) == 1;
        if !execution.is_retry() && state.limits().of(spec).into_keys().any(may_be_taken) {
            return Some(Hold::QueuedBehindOthers);
        }
        placed.is_some().then_some(Hold::NoNode { required: None })
    }
}

/// The single rules.
impl AdmissionView<'_> {
    fn pause(&self, spec: &JobSpec) -> Option<Hold> {
        self.state.pauses().of(spec).cloned().map(Hold::Paused)
    }

    fn run_pause(&self, job: &Job, execution: &Execution) -> Option<Hold> {
        self.state.pause_of_run(&job.spec, execution).cloned().map(Hold::Paused)
    }

    /// Returns a pause whose time is not over. After an outage, results can reach the log before
    /// the end of a pause does. The runs that follow them wait for that end, and are not skipped.
    fn lasting_pause(&self, spec: &JobSpec) -> Option<Hold> {
        let pauses = self.state.pauses();
        let others = || pauses.scopes_of(spec).filter_map(|scope| pauses.get(&scope));
        let lasts = |it: &&Pause| {
            self.state.level() < Level::TEAM_PAUSES || it.until.is_none_or(|end| self.now < end)
        };
        let pause = Some(pauses.of(spec)?).filter(lasts).or_else(|| others().find(lasts))?;
        Some(Hold::Paused(pause.clone()))
    }

    /// Returns the pause of a label that a step has itself. It also holds in a run that has begun.
    fn step_pause(&self, job: &Job, execution: &Execution) -> Option<&Pause> {
        let owner = self.state.open_execution(execution.course.step.as_ref()?.run)?;
        let is_exempt =
            execution.is_retry() || execution.course.in_turn.is_some() || owner.course.is_forced;
        if is_exempt || self.state.level() < Level::TEAM_PAUSES {
            return None;
        }
        self.state.pauses().of_labels(&job.spec)
    }

    /// The pause of a job does not stop retries, later steps, turns and forced runs.
    pub(crate) fn pause_on_node(&self, execution: &Execution) -> Option<Hold> {
        debug_assert!(execution.course.awaits_slots, "{} does not wait on a node", execution.id);
        if let Some(pause) = self.step_pause(&*self.state.job_of(execution)?, execution) {
            return Some(Hold::Paused(pause.clone()));
        }
        let is_in_turn = execution.course.in_turn.is_some();
        let execution = self.state.run_started_by(execution).unwrap_or(execution);
        if !execution.begins_run() || is_in_turn || execution.course.is_forced {
            return None;
        }
        self.run_pause(&*self.state.job_of(execution)?, execution)
    }

    /// A job that comes back after its deletion waits for what still runs of it under a lease.
    fn deleted_run(&self, job: &Job) -> Option<Hold> {
        let Execution { id, node, .. } = &**self.state.leased_predecessor(job)?;
        Some(Hold::LostAttempt { execution: *id, node: node.as_ref().map(|it| it.name.clone()) })
    }

    fn open_run(&self, job: &Job) -> Option<Hold> {
        let own = self.state.live_of(job).next().map(|it| it.id);
        let execution = own.or_else(|| self.found_call_of(job))?;
        Some(Hold::EarlierRun { policy: job.spec.concurrency, execution })
    }

    /// Returns a lost execution that still runs, of a job that an ended run of `job` has called.
    fn found_call_of(&self, job: &Job) -> Option<ExecutionId> {
        Some(self.state.found_call(self.state.callers_of_found(job).next()?.id)?.id)
    }

    /// Attempts of the same run do not hold each other back, and an earlier run comes before a
    /// later one. The nodes of a run in turns wait for its retries, so these retries wait neither
    /// for such nodes of a later run, nor for an earlier run that has not begun.
    fn earlier_run(&mut self, job: &Job, execution: &Execution) -> Option<Hold> {
        let (state, policy) = (self.state, job.spec.concurrency);
        if policy == Concurrency::Allow {
            return None;
        }
        // A further round has the id of its run, so a call of that id is of an earlier round.
        let of_own_run = || state.found_call(execution.id).map(|it| it.id);
        if execution.begins_run()
            && let Some(execution) = self.found_call_of(job).or_else(of_own_run)
        {
            return Some(Hold::EarlierRun { policy, execution });
        }
        let comes_first = |other: &&Arc<Execution>| {
            let is_waiting = other.phase() == Phase::Waiting;
            // That run may wait for a place that the caller of this one holds.
            if is_waiting
                && !other.is_retry()
                && other.course.step.is_none()
                && !execution.lent_labels().is_empty()
            {
                return false;
            }
            // A forced run and the runs beside it have all begun, so none waits for the others.
            if other.course.is_forced
                && state.level() >= Level::STEP_DETAILS
                && (execution.is_retry() || other.is_retry())
            {
                return !execution.is_retry();
            }
            if other.group < execution.group {
                return !is_waiting || other.is_retry() || execution.course.in_turn.is_none();
            }
            other.group > execution.group
                && !is_waiting
                && !(execution.is_retry() && self.awaits_turn(other))
        };
        let execution = match state.oldest_run_if_all_wait(&job.spec.name) {
            Some(oldest) => (oldest < execution.group).then_some(oldest)?,
            None => state.open_of(job).find(comes_first)?.id,
        };
        Some(Hold::EarlierRun { policy, execution })
    }

    fn limit(&self, spec: &JobSpec, run: ExecutionId, lent: &[String]) -> Option<Hold> {
        // A retry runs the present definition of its job, so it needs the labels that this has got.
        let Reached { label, max } = match self.state.level() >= Level::FAIR_ORDER {
            true => self.state.limits().lacking(spec, run, lent)?,
            false => self.state.limits().reached(spec, run)?,
        };
        Some(Hold::Limit { label: label.to_owned(), max })
    }

    /// A workflow does not begin if it and others would then wait for each other's limits. This
    /// also holds for a forced one, because its steps keep to their limits.
    fn deadlock(&self, job: &Job, execution: &Execution) -> Option<Hold> {
        if !begins_workflow(job, execution) {
            return None;
        }
        let Reached { label, max } = self.state.deadlocking_limit(job, execution)?;
        Some(Hold::Limit { label: label.to_owned(), max })
    }

    /// Quotas also hold for forced runs. They count the steps of a workflow, not its run.
    pub(super) fn quota(&self, spec: &JobSpec) -> Option<Hold> {
        let (name, team) = self.state.teams().of_job(&spec.name)?;
        let (kind, max) = match self.state.room_of(name, self.now) {
            _ if spec.is_workflow() => return None,
            [0, _] => (QuotaKind::Runs, team.quotas.runs?),
            [_, 0] => (QuotaKind::RunsPerMinute, team.quotas.runs_per_minute?),
            _ => return None,
        };
        Some(Hold::Quota { team: name.to_owned(), kind, max })
    }

    fn targets(
        &self,
        execution: Option<&Execution>,
        targets: &[Target],
        is_full: impl Fn(&Target) -> bool,
    ) -> Option<Hold> {
        let passes = |it: &Target| {
            execution.is_some_and(|execution| self.state.passes_drain(execution, &it.name))
        };
        targets.iter().find_map(|it| {
            match self.state.limits_of_target(it).is_drained && !passes(it) {
                true => Some(Hold::Drained(it.name.clone())),
                false => is_full(it).then(|| Hold::Slots { node: Some(it.name.clone()) }),
            }
        })
    }
}

/// Returns why a run that has to wait gets none of `nodes`; `None` if one of them has no limit.
pub(super) fn lack_among<'a>(
    nodes: impl IntoIterator<Item = &'a Arc<KnownNode>>,
    needs: u32,
) -> Option<Hold> {
    let (mut drained, mut largest) = (None, None);
    for node in nodes {
        match node.drain {
            Some(_) => drained = drained.or(Some(&node.profile.name)),
            None => largest = largest.max(Some(node.profile.max_runs?)),
        }
    }
    Some(match (largest, drained) {
        (Some(largest), _) if largest < needs => Hold::TooLarge { needs, largest, node: None },
        (Some(_), _) => Hold::Slots { node: None },
        (None, Some(name)) => Hold::Drained(name.clone()),
        (None, None) => Hold::NoNode { required: None },
    })
}

/// Returns whether a waiting execution of `job` is the run of a workflow, which needs no node.
pub(crate) fn begins_workflow(job: &Job, execution: &Execution) -> bool {
    execution.kind() == ExecutionKind::Workflow || (job.spec.is_workflow() && !execution.is_retry())
}

/// Returns the job or step whose nodes a waiting execution needs; `None` if it begins without any.
pub(crate) fn placed_as<'a>(
    state: &State,
    job: &'a Job,
    execution: &Execution,
) -> Option<Cow<'a, Job>> {
    if !begins_workflow(job, execution) {
        return Some(Cow::Borrowed(job));
    }
    // A rerun can begin with any step.
    let first = (execution.kind() == ExecutionKind::Job).then(|| state.first_step_of(job));
    first.filter(|it| !it.spec.is_workflow())
}

/// Returns whether a run on this many nodes takes the slots on all of them together.
pub(crate) fn needs_room_at_once(spec: &JobSpec, nodes: usize) -> bool {
    node_count(&spec.tags).is_some() && spec.rules().at_once.is_none_or(|it| it as usize >= nodes)
}

/// The thing that waits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WaitKind {
    /// A scheduled time or its run, with the window of `@after` if its schedule has one.
    Scheduled { window: Option<Duration> },
    /// A manual run, a child job, a step or a retry. None of them is late by a schedule.
    Unscheduled,
}

/// Returns the longest wait before a start. `own` are the options of the job, and `default` is the
/// leader's setting `misfire-grace`.
pub(crate) fn deadline(state: &State, own: Misfire, wait: WaitKind, default: Duration) -> Duration {
    let Misfire { policy, grace, .. } = own.or(state.misfire());
    grace.unwrap_or(match wait {
        WaitKind::Scheduled { window: Some(window) } => window,
        WaitKind::Scheduled { .. } if policy == Some(CatchUp::None) => ON_TIME,
        WaitKind::Scheduled { .. } | WaitKind::Unscheduled => default,
    })
}

/// The end of the misfire grace of an open execution.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) grace: Duration,
    pub(crate) from: Wall,
    /// Whether it must not start afterwards, even if nothing holds it back any more.
    is_firm: bool,
}

impl Deadline {
    /// Returns the deadline of an execution of `job`. A scheduled run keeps the one of its time.
    pub(crate) fn of(state: &State, job: &Job, execution: &Execution, default: Duration) -> Self {
        // On its node, the first step of a workflow has the deadline of its run.
        let whole =
            if execution.course.awaits_slots { state.run_started_by(execution) } else { None };
        let job = whole.and_then(|it| state.job(&it.job)).map_or(job, |it| it);
        let (spec, own) = (&job.spec, job.spec.rules().misfire);
        let Execution { trigger, due, .. } = *whole.unwrap_or(execution);
        // The rerun of a workflow keeps its trigger, but its time is long past.
        let is_scheduled =
            trigger == Trigger::Schedule && execution.kind() != ExecutionKind::Workflow;
        // If a replacement were missed while the cancelled run ends, neither would do the work.
        let replaces = spec.concurrency == Concurrency::Replace;
        if !is_scheduled || replaces || state.level() < Level::ONE_DEADLINE {
            let grace = deadline(state, own, WaitKind::Unscheduled, default);
            // A step does not wait in vain while other parts of its run get through.
            let progress = execution.course.step.as_ref().and_then(|it| state.workflow_run(it.run));
            let progress = progress.and_then(|it| it.progressed_at);
            let progress = progress.max(interrupted_until(state, job, execution));
            let from = progress.map_or(execution.ready_at(), |at| at.max(execution.ready_at()));
            return Self { grace, from, is_firm: false };
        }
        let has_window = spec.schedule.to_ascii_lowercase().contains("@after");
        let schedule = has_window.then(|| Schedule::parse_form(&spec.schedule, &spec.name));
        let window = schedule.and_then(|it| it.ok()?.grace());
        let grace = deadline(state, own, WaitKind::Scheduled { window }, default);
        // Neither the turns of its nodes nor reruns of its job make a run too late.
        let is_excused = execution.course.in_turn.is_some()
            || job.recent.rerun_ended_at >= Some(execution.due)
            || (spec.concurrency != Concurrency::Allow && state.backfill_of(&spec.name).is_some());
        let from = if is_excused { execution.ready_at().max(due) } else { due };
        Self { grace, from, is_firm: !is_excused }
    }

    pub(crate) fn at(self) -> Wall {
        self.from + self.grace
    }

    /// Returns whether it is too late for a start.
    pub(crate) fn forbids_start(self, now: Wall) -> bool {
        self.is_firm && now > self.at()
    }
}

/// Returns until when a pause that began during its run holds a step back. A run that has begun can
/// finish, so this time does not count toward the deadline.
fn interrupted_until(state: &State, job: &Job, step: &Execution) -> Option<Wall> {
    let run = state.open_execution(step.course.step.as_ref()?.run)?;
    let pause =
        state.pauses().last_of_labels(&job.spec, run.started_at.unwrap_or(run.ready_at()))?;
    let end = pause.until.unwrap_or(state.last_stamp() + ENDLESS_PAUSE);
    (state.level() >= Level::TEAM_PAUSES && !step.is_retry()).then_some(end)
}

impl State {
    /// Returns why a rule keeps an execution from getting nodes. `job` is its [job](Self::job_of).
    pub fn kept_back(&self, job: &Job, execution: &Execution) -> Option<String> {
        Some(AdmissionView::new(self, self.last_stamp()).rule_hold(job, execution)?.to_string())
    }

    /// Returns why a run of a job waits although a node with its tags is known, if that is so.
    pub fn lack_of_room(&self, spec: &JobSpec) -> Option<String> {
        let lack = lack_among(self.nodes_for(spec), spec.slots())?;
        (lack.kind() != ReasonKind::NoNode).then(|| lack.to_string())
    }
}
