//! The checker `run ledger` during a simulation: starts, scheduled times and lost executions.
//!
//! - An execution starts at most once, on one node, and only when the entry that created it is
//!   committed. Node, job and scheduled time are those of this entry, and it does not start early.
//! - The scheduled times of a job are claimed in order, as its [`Schedule`] lists them: none twice,
//!   none left out, none invented. Late times are claimed in an order of their own, and one of them
//!   runs only when the previous one has ended. Times that a change of the job makes void leave a
//!   record in the history.
//! - An execution does not start after its end is recorded, unless that end is `lost`.
//! - A retry does not start while the previous attempt runs on the same node.
//! - An execution is given up as lost only if a fault has affected its node, and for silence only
//!   if the node was away for that long.
//! - No node reports the end of an execution while its process runs there.
//!
//! What has to hold at the end is in [`ledger_end`](super::ledger_end).

use std::collections::{BTreeMap, VecDeque};

use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeId, Term};
use cronclave_core::jobs::execution::{Outcome, RunResult, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::time::{Mono, Wall};

use crate::check::exemptions::Exemption;
use crate::check::model::absences::ABSENCES;
use crate::check::model::state::Model;
use crate::check::model::steps::{RuleEffect, Step, Track};
use crate::check::nodes::availability::Availability;
use crate::check::observations::Start;
use crate::check::schedule::{Next, Schedule};
use crate::check::served::Served;
use crate::check::setup::Setup;
use crate::check::violations::{Count, Judge, Verdict, say};

/// The most void scheduled times of one job that are checked.
const VOID_MAX: usize = 10_000;

/// What wrong clocks of servers have done to the cluster's clock.
#[derive(Debug, Default)]
pub(crate) struct WrongClock {
    pub(crate) is_now: bool,
    /// The latest time that the cluster's clock has shown with them.
    pub(crate) has_reached: Option<Wall>,
}

impl WrongClock {
    /// Returns whether a start at the true time `now` is too early for the time `due`.
    fn is_early(&self, setup: &Setup, now: Wall, due: Wall) -> bool {
        let is_of_wrong_time = self.is_now || Some(due) <= self.has_reached;
        now + setup.early_max < due
            && !Exemption::WrongClocks
                .allows(is_of_wrong_time && due <= now + setup.early_max_with_wrong_clocks)
    }
}

#[derive(Debug)]
pub(crate) struct Ledger {
    pub(crate) wrong_clock: WrongClock,
    pub(crate) count: Count,
    plans: BTreeMap<JobName, Plan>,
    /// The term of the leader that ordered each execution that is about to start.
    orders: BTreeMap<ExecutionId, Term>,
    /// The highest term whose order has started something on each node.
    terms: BTreeMap<NodeId, Term>,
    pub(crate) starts: BTreeMap<ExecutionId, (usize, Mono)>,
    pub(crate) ends: BTreeMap<ExecutionId, End>,
    /// The results on their way to a disk, each with its machine and its write.
    pub(crate) unsynced_ends: Vec<(usize, u64, ExecutionId)>,
    /// When each open execution was created.
    pub(crate) opened: BTreeMap<ExecutionId, Mono>,
}

/// The scheduled times of an enabled job.
#[derive(Debug)]
pub(crate) struct Plan {
    anchor: Wall,
    oracle: Schedule,
    pub(crate) next: Next,
    /// Times that already ran before the clock was set back.
    served: Served,
    /// The late times, or `None` while they are not known exactly.
    pub(crate) late: Option<VecDeque<Wall>>,
}

impl Plan {
    fn new(spec: &JobSpec, model: &Model, anchor: Wall, from: Wall, served: &Served) -> Self {
        let rests = spec.rules().calendars.iter();
        let rests = rests.filter_map(|name| model.rules.calendars.get(name)).cloned();
        let oracle = Schedule::new(spec, &model.zone).resting_on(rests.collect());
        let oracle = oracle.with_offsets(&model.zone_rules.offsets);
        let served = served.clone();
        let late = Some(VecDeque::new());
        let mut plan = Self { anchor, oracle, next: Next::Never, served, late };
        plan.next = plan.next_after(from);
        plan
    }

    /// Returns the scheduled times after `now` and up to `until`; `None` if they are not known, or
    /// an earlier one is not decided yet.
    pub(crate) fn upcoming(&self, now: Wall, until: Wall) -> Option<Vec<Wall>> {
        let (mut times, mut next) = (Vec::new(), self.next);
        while let Next::At(at) = next
            && at <= until
        {
            times.push(Some(at).filter(|at| *at > now)?);
            next = self.next_after(at);
        }
        (next != Next::Unjudged).then_some(times)
    }

    /// Returns the first scheduled time after `after` that has not run.
    fn next_after(&self, after: Wall) -> Next {
        let mut next = self.oracle.next(after, self.anchor);
        while let Next::At(at) = next
            && self.served.has(at)
        {
            next = self.oracle.next(at, self.anchor);
        }
        next
    }
}

/// The end of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) host: usize,
    pub(crate) at: Mono,
    pub(crate) outcome: Outcome,
    pub(crate) is_heard: bool,
    /// Whether its node has synced the result.
    pub(crate) is_synced: bool,
    /// Whether its node has gone down since. What the next one writes is not this result.
    is_orphaned: bool,
}

impl Ledger {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("run ledger"),
            wrong_clock: WrongClock::default(),
            plans: BTreeMap::new(),
            orders: BTreeMap::new(),
            terms: BTreeMap::new(),
            starts: BTreeMap::new(),
            ends: BTreeMap::new(),
            unsynced_ends: Vec::new(),
            opened: BTreeMap::new(),
        }
    }

    /// A node writes to its journal that it is about to start an execution, and which leader
    /// ordered it.
    pub(crate) fn on_order(&mut self, id: ExecutionId, term: Term) {
        self.orders.insert(id, term);
    }

    /// A node that has carried out an order of a newer leader refuses those of earlier ones.
    fn check_order(&mut self, judge: &mut Judge, start: &Start) {
        let Some(term) = self.orders.remove(&start.execution) else { return };
        let newest = self.terms.entry(start.node).or_default();
        let (before, id, host) = (*newest, start.execution, start.host + 1);
        *newest = before.max(term);
        self.count.check(judge, term >= before, || {
            format!(
                "{id} starts on n{host} by order of term {term}, after an order of term {before}"
            )
        });
    }

    /// A process starts. `model` is given if the whole log is known; it was applied up to and
    /// including `upto`.
    pub(crate) fn on_start(
        &mut self,
        judge: &mut Judge,
        setup: &Setup,
        start: &Start,
        model: Option<(&Model, Option<LogIndex>, &Availability)>,
    ) {
        let id = start.execution;
        let again = self.starts.insert(id, (start.host, start.at));
        // A disk that is set back forgets a start, and nobody else may have heard of it.
        let again = again.filter(|(host, at)| {
            !model.is_some_and(|(model, _, availability)| {
                *host == start.host
                    && availability.was_wiped_since(*host, *at)
                    && model.executions.get(id).is_some_and(|it| it.started_at.is_none())
                    && Exemption::StartForgotten.allows(setup.may_set_back)
            })
        });
        self.count.check(judge, again.is_none(), || {
            let (host, at) = again.unwrap_or_default();
            let now = start.host + 1;
            format!("execution {id} starts on n{now}, and started on n{} at {at}", host + 1)
        });
        self.check_order(judge, start);
        let early = self.wrong_clock.is_early(setup, start.wall, start.due);
        self.count.check(judge, !early, || {
            format!(
                "{id} of {} starts at {}, before its scheduled time {}",
                start.job, start.wall, start.due
            )
        });
        let Some((model, upto, availability)) = model else { return };
        let is_committed = Some(id.claim) <= upto;
        if !self.count.check(judge, is_committed, || {
            format!(
                "{id} of {} starts before its claim is committed; the last commit is {}",
                start.job,
                say(upto)
            )
        }) {
            return;
        }
        let expected = model.executions.get(id);
        let fits = expected.is_some_and(|expected| {
            expected.node == Some(start.node)
                && (expected.job == start.job || expected.earlier_names.contains(&start.job))
                && expected.due == start.due
                && !self.wrong_clock.is_early(setup, start.wall, expected.not_before)
        });
        self.count.check(judge, fits, || format!("{start:?} differs from its claim {expected:?}"));
        let end = expected
            .filter(|expected| !expected.outcome.is_open() && expected.outcome != Outcome::Lost);
        self.count.check(
            judge,
            end.is_none() || Exemption::OlderLevel.allows(model.level < ABSENCES),
            || format!("{id} starts after its end was recorded: {end:?}"),
        );
        let before = expected
            .filter(|expected| expected.trigger == Trigger::Retry)
            .and_then(|expected| expected.cause);
        let beside = before.filter(|before| self.goes_on(*before, start, availability));
        self.count.check(judge, beside.is_none(), || {
            format!("{id} starts on n{} while the attempt {beside:?} still runs", start.host + 1)
        });
    }

    /// Returns whether the process of an earlier attempt runs on the node where the next one
    /// starts, and that node knows it. A process that outlives its node counts as lost.
    fn goes_on(&self, before: ExecutionId, start: &Start, availability: &Availability) -> bool {
        let Some((host, since)) = self.starts.get(&before) else { return false };
        let has_ended = self.ends.contains_key(&before);
        !has_ended && *host == start.host && !availability.fell_between(*host, *since, start.at)
    }

    pub(crate) fn on_end(
        &mut self,
        judge: &mut Judge,
        (id, host): (ExecutionId, usize),
        result: &RunResult,
        is_heard: bool,
    ) {
        let started = self.starts.get(&id).map(|(host, _)| *host);
        self.count.check(judge, started == Some(host), || {
            format!("{id} ends on n{}, but started on {started:?}", host + 1)
        });
        let (at, outcome) = (judge.at, result.outcome);
        self.ends
            .insert(id, End { host, at, outcome, is_heard, is_synced: false, is_orphaned: false });
    }

    /// A node writes the end of an execution to its journal, and will report it.
    pub(crate) fn on_end_noted(&mut self, judge: &mut Judge, id: ExecutionId, host: usize) {
        let runs = self.starts.get(&id).is_some_and(|(on, _)| *on == host);
        let runs = runs && !self.ends.contains_key(&id);
        self.count.check(judge, !runs, || {
            format!("n{} records the end of {id}, but its process still runs", host + 1)
        });
    }

    pub(crate) fn on_down(&mut self, host: usize) {
        self.unsynced_ends.retain(|it| it.0 != host);
        self.ends.values_mut().for_each(|end| end.is_orphaned |= end.host == host);
    }

    /// The writes of a machine are durable up to this one.
    pub(crate) fn on_synced(&mut self, host: usize, write: u64) {
        for (.., id) in self.unsynced_ends.extract_if(.., |it| it.0 == host && it.1 <= write) {
            self.ends.entry(id).and_modify(|end| end.is_synced |= !end.is_orphaned);
        }
    }

    /// A log entry was applied to the reference model.
    pub(crate) fn on_steps(
        &mut self,
        judge: &mut Judge,
        (model, availability): (&Model, &Availability),
        steps: &[Step],
    ) {
        for step in steps {
            match step {
                // Times that a new calendar or zone gives it in the same entry were never due.
                Step::Stopped { job, missed: None, .. } if has_moved(steps, job) => {
                    drop(self.plans.remove(job))
                }
                Step::Timed { spec, anchor, from, served } => {
                    let plan = Plan::new(spec, model, *anchor, *from, served);
                    self.plans.insert(spec.name.clone(), plan);
                }
                Step::Moved { spec, anchor, from, served, first, late_until } => {
                    let mut plan = Plan::new(spec, model, *anchor, *from, served);
                    plan.next = first.map_or(plan.next, Next::At);
                    let late = self.plans.remove(&spec.name).and_then(|plan| plan.late);
                    plan.late = late.and_then(|mut late| match late_until {
                        Some(until) => {
                            late.retain(|due| due <= until);
                            Some(late)
                        }
                        None => Some(late).filter(VecDeque::is_empty),
                    });
                    self.plans.insert(spec.name.clone(), plan);
                }
                Step::RuleEffect(RuleEffect::Renamed(from, to)) => {
                    let plan = self.plans.remove(from);
                    self.plans.extend(plan.map(|plan| (to.clone(), plan)));
                }
                Step::Stopped { job, until, missed, is_deleted } => {
                    self.on_stopped(judge, (job, *until), *missed, *is_deleted);
                }
                Step::Instant { job, span, has_reason, outcome, track } => {
                    match track {
                        Track::Present => drop(self.on_instants(judge, job, *span)),
                        Track::Late | Track::LateBeside(_) => self.on_late(judge, job, *span),
                    }
                    let is_beside = matches!(track, Track::LateBeside(_));
                    self.count.check(judge, !is_beside || !outcome.is_open(), || {
                        format!(
                            "{job} runs late for {} while another late run is active: {track:?}",
                            span.first
                        )
                    });
                    self.count.check(judge, *has_reason, || {
                        format!("{job} is {} at {} without a reason", outcome.as_str(), span.first)
                    });
                }
                Step::Waits { job, span } => {
                    let instants = self.on_instants(judge, job, *span);
                    if let Some(plan) = self.plans.get_mut(job) {
                        let late = plan.late.take().zip(instants);
                        plan.late = late.map(|(late, new)| late.into_iter().chain(new).collect());
                    }
                }
                Step::Opened(id) => {
                    self.opened.insert(*id, judge.at);
                }
                Step::Closed { id, has_row: true, .. } => {
                    self.on_closed(judge, (model, availability), *id);
                }
                Step::Closed { id, has_row: false, .. } => drop(self.opened.remove(id)),
                Step::RuleEffect(RuleEffect::Placed(placed)) => {
                    self.opened.insert(placed.row.id, judge.at);
                }
                Step::Write { .. }
                | Step::Defined { .. }
                | Step::Decided(_)
                | Step::RuleEffect(_) => {}
            }
        }
    }

    /// The next scheduled times of a job are claimed. Returns them if they are known.
    fn on_instants(&mut self, judge: &mut Judge, job: &JobName, span: Span) -> Option<Vec<Wall>> {
        let Some(plan) = self.plans.get_mut(job) else {
            let due = span.first;
            self.count
                .check(judge, false, || format!("{job} is claimed for {due}, but is disabled"));
            return None;
        };
        let expected = plan.next;
        let instants = plan.oracle.walk(plan.next, plan.anchor, span);
        if expected != Next::Unjudged {
            self.count.check(judge, instants.is_some(), || {
                format!(
                    "{job} is claimed for {span:?}, but its next scheduled time is {expected:?}"
                )
            });
        }
        plan.next = plan.next_after(span.last);
        instants
    }

    /// Late times are decided. They have to be the oldest ones.
    fn on_late(&mut self, judge: &mut Judge, job: &JobName, span: Span) {
        let late = self.plans.get_mut(job).and_then(|plan| plan.late.as_mut());
        let Some(late) = late else { return };
        let count = late.len().min(usize::try_from(span.count).unwrap_or(usize::MAX));
        let taken: Vec<Wall> = late.drain(..count).collect();
        let ends = (taken.first().copied(), taken.last().copied());
        let fits = ends == (Some(span.first), Some(span.last)) && taken.len() as u64 == span.count;
        self.count.check(judge, fits, || {
            format!("{job} is claimed late for {span:?}, but its oldest late times are {ends:?}")
        });
    }

    fn on_stopped(
        &mut self,
        judge: &mut Judge,
        (job, until): (&JobName, Wall),
        missed: Option<Wall>,
        is_deleted: bool,
    ) {
        let Some(plan) = self.plans.remove(job) else { return };
        if is_deleted {
            return;
        }
        let mut void = Vec::new();
        let mut next = plan.next;
        while let Next::At(due) = next
            && due <= until
            && void.len() < VOID_MAX
        {
            void.push(due);
            next = plan.next_after(due);
        }
        if next == Next::Unjudged {
            return;
        }
        let booked: Vec<Wall> = missed.into_iter().collect();
        self.count.check(judge, void == booked, || {
            let (first, count) = (void.first(), void.len());
            format!(
                "{job} was changed at {until}: {count} scheduled times, from {first:?} on, were \
                 not \
                 claimed by then, but the history has {booked:?}"
            )
        });
    }

    fn on_closed(
        &mut self,
        judge: &mut Judge,
        (model, availability): (&Model, &Availability),
        id: ExecutionId,
    ) {
        let opened = self.opened.remove(&id);
        let (Some(expected), Some(opened)) = (model.executions.get(id), opened) else { return };
        // The checker `steps` judges the run of a workflow.
        if expected.outcome != Outcome::Lost || expected.node.is_none() {
            return;
        }
        // The checker `leases` judges whether a node may stop waiting for a survivor.
        let excused =
            self.ends.get(&id).is_some_and(|it| it.is_heard && it.outcome == Outcome::Lost)
                || expected.node.is_some_and(|node| availability.may_be_given_up(node, opened));
        self.count.check(judge, excused, || {
            format!("{expected:?} is given up as lost, but no fault affected its node")
        });
        // The checker `leases` judges the time of a loss that is put down to a lease.
        let blames_silence =
            expected.reason.contains("did not answer") && !expected.reason.contains("lease");
        if let Some(node) = expected.node.filter(|_| blames_silence) {
            let was_silent = availability.was_silent(node, opened, judge.at);
            self.count.check(judge, was_silent, || {
                format!(
                    "{id} is lost because {}, but it was never away for so long",
                    expected.reason
                )
            });
        }
    }

    /// Returns the scheduled times of all enabled jobs.
    pub(crate) fn plans(&self) -> impl Iterator<Item = (&JobName, &Plan)> {
        self.plans.iter()
    }

    /// Returns the scheduled times of this job if it is enabled.
    pub(crate) fn plan_of(&self, job: &JobName) -> Option<&Plan> {
        self.plans.get(job)
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether an entry has moved the scheduled times of a job, of which none was due.
fn has_moved(steps: &[Step], job: &JobName) -> bool {
    steps.iter().any(|it| matches!(it, Step::Moved { spec, first: None, .. } if spec.name == *job))
}
