//! The checkers of cluster-wide rules and of rules of jobs: `chains`, `queues`, `limits`, `pauses`,
//! `cancelled runs` and `lost runs`; and `marks`.
//!
//! After each entry, the executions that the product created or changed are compared with those of
//! the reference model, which follows `docs/reference/runs.md`. The checker of the rule that
//! applies to an execution reports a difference. In addition:
//!
//! - An execution that can start does so, whoever leads: see [`JobRules::overdue`].
//! - No leader claims a run in a pause that began before its term, nor one for a time in a pause.
//! - A pause with an end is ended, whoever leads, and covers no time from that end on.
//! - A cancelled execution ends, and does not start after its end is recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName, NodeId, Term};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::claim::Plan;
use cronclave_core::time::Mono;

use super::ledger_end::BOOKED_MAX;
use super::lent_places::awaits_lent_place;
use super::previous_times::awaits_previous_time;
use super::targets::{Wants, has_other_part, placed_as};
use super::workflow_runs::WorkflowRuns;
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::model::executions::ExpectedExecution;
use crate::check::model::state::Model;
use crate::check::model::steps::{Decision, RuleEffect, Step, Track};
use crate::check::nodes::availability::Availability;
use crate::check::promises::suits;
use crate::check::violations::{Count, Judge, Verdict};

/// Without faults, a run that can start does so within this time if a node matches. A node that was
/// unavailable gets some seconds to report what it still runs.
pub(crate) const PLACED_MAX: Duration = Duration::from_secs(45);

/// The rule that applies to an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Chain,
    Queue,
    Limit,
    Pause,
    Cancel,
    Lost,
}

#[derive(Debug)]
pub(crate) struct JobRules {
    /// One count for each [`Rule`], in order.
    counts: [Count; 6],
    marks: Count,
    workflows: WorkflowRuns,
    /// Waiting executions that can start, and since when.
    free: BTreeMap<ExecutionId, Mono>,
    /// For each waiting execution, how much later than in the model its pause may end.
    jitters: BTreeMap<ExecutionId, Duration>,
    /// Open executions that were cancelled, and when.
    cancelled: BTreeMap<ExecutionId, Mono>,
    /// Pauses, each with the term in which it began.
    pauses: BTreeMap<Scope, Term>,
}

impl JobRules {
    pub(crate) fn new() -> Self {
        let names = ["chains", "queues", "limits", "pauses", "cancelled runs", "lost runs"];
        Self {
            counts: names.map(Count::new),
            marks: Count::new("marks"),
            workflows: WorkflowRuns::new(),
            free: BTreeMap::new(),
            jitters: BTreeMap::new(),
            cancelled: BTreeMap::new(),
            pauses: BTreeMap::new(),
        }
    }

    fn check(&mut self, judge: &mut Judge, rule: Rule, holds: bool, text: impl FnOnce() -> String) {
        self.counts[rule as usize].check(judge, holds, text);
    }

    /// A log entry was applied.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        model: &Model,
        steps: &[Step],
    ) {
        let defined = steps.iter().filter_map(|step| {
            let Step::Defined { job, .. } = step else { return None };
            Some(job)
        });
        self.workflows.on_entry(judge, (&model.actual, applied), defined);
        for execution in
            model.executions.made_by(applied.index).filter(|execution| execution.copy.is_none())
        {
            let theirs = applied.find(execution.id);
            let has_time =
                |it: &Execution| it.trigger != Trigger::Schedule || it.time() == execution.due;
            let holds = theirs.is_some_and(|theirs| execution.is_like(theirs) && has_time(theirs));
            if let Some(rule) = rule_of(model, execution).or((!holds).then_some(Rule::Queue)) {
                self.check(judge, rule, holds, || {
                    let index = applied.index;
                    format!("entry {index} created {theirs:?}, but the rules say {execution:?}")
                });
            }
        }
        if applied.state.open_count() != model.executions.open_count()
            || !applied.changes.is_empty()
        {
            for execution in
                applied.created().filter(|execution| model.executions.get(execution.id).is_none())
            {
                let rule = rule_of_other(model, execution);
                self.check(judge, rule, false, || {
                    format!(
                        "entry {} created {execution:?}, which the rules do not allow",
                        applied.index
                    )
                });
            }
        }
        self.compare_waiting(judge, applied, model);
        self.compare_rules(judge, applied, model);
        for step in steps {
            self.on_step(judge, applied, model, step);
        }
        self.look_who_is_free(judge.at, model);
    }

    /// Compares which executions wait.
    fn compare_waiting(&mut self, judge: &mut Judge, applied: &AppliedEntry<'_>, model: &Model) {
        let theirs = applied.state.waiting().map(|execution| execution.id);
        if theirs.eq(model.executions.all_waiting().map(|execution| execution.id)) {
            return;
        }
        let ours = model.executions.all_waiting().find(|expected| {
            let theirs = applied.state.open_execution(expected.id);
            theirs.is_none_or(|execution| execution.outcome != Outcome::Waiting)
        });
        let theirs = applied
            .state
            .waiting()
            .find(|execution| model.executions.waiting(execution.id).is_none());
        let rule = match (ours, theirs) {
            (Some(expected), _) => rule_of(model, expected).unwrap_or(Rule::Queue),
            (None, theirs) => {
                theirs.map_or(Rule::Queue, |execution| rule_of_other(model, execution))
            }
        };
        self.check(judge, rule, false, || {
            let index = applied.index;
            format!("after entry {index}, {theirs:?} waits, but the rules say {ours:?}")
        });
    }

    /// Compares the limits, with the runs that count for them, and the pauses.
    fn compare_rules(&mut self, judge: &mut Judge, applied: &AppliedEntry<'_>, model: &Model) {
        for (label, max, count) in applied.state.limits().iter() {
            let Actual { before, records, .. } = &*model.actual;
            let has_grown = before.limits().iter().any(|it| it.0 == label && it.2 < count);
            // A process that turns up again counts whether there is room or not.
            let is_back = |it: &Execution| {
                before.live_execution(it.id).is_none()
                    && (it.course.is_forced || it.outcome == Outcome::Running)
            };
            let is_kept = count <= max
                || !has_grown
                || Exemption::FoundBeyondLimit.allows(applied.state.found().any(|it| is_back(it)))
                || Exemption::Forced.allows(records.values().any(|it| it.course.is_forced));
            self.check(judge, Rule::Limit, is_kept, || {
                format!(
                    "entry {} starts run {count} of the {max} that {label} allows",
                    applied.index
                )
            });
            let ours = model.rules.limits.get(label);
            let ours = ours.map(|limit| (limit.max, limit.runs.len()));
            self.check(judge, Rule::Limit, ours == Some((max, count as usize)), || {
                let index = applied.index;
                format!(
                    "after entry {index}, {count} of {max} runs count for the limit {label}, \
                         not {ours:?}"
                )
            });
        }
        let ours = model.rules.pauses.iter().filter(|pause| pause.until.is_none());
        let (theirs, ours) = (applied.state.pauses().len(), ours.count());
        if theirs + ours > 0 {
            self.check(judge, Rule::Pause, theirs == ours, || {
                format!("after entry {} there are {theirs} pauses, not {ours}", applied.index)
            });
        }
    }

    /// Compares the jobs that are paused at the planned end of the pause that has just ended.
    fn compare_end(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        model: &Model,
        scope: &Scope,
    ) {
        let ended = model.rules.pauses.iter().rfind(|it| it.scope == *scope && it.until.is_some());
        let Some(end) = ended.and_then(|pause| pause.planned_end) else { return };
        for job in model.jobs.values().filter(|job| model.rules.covers(scope, &job.spec)) {
            let theirs = applied.state.pauses().at(&job.spec, end);
            // An ended pause is remembered only for scheduled times that are undecided.
            let is_needed =
                job.late.first().map(|it| it.first).or(job.next).is_some_and(|it| it <= end);
            let holds = theirs.is_some() == model.rules.were_in_pause(&job.spec, end, end)
                || (theirs.is_none() && !is_needed);
            self.check(judge, Rule::Pause, holds, || {
                format!("a pause of {} was to end at {end}, where it has {theirs:?}", job.spec.name)
            });
        }
    }

    fn on_step(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        model: &Model,
        step: &Step,
    ) {
        let term = applied.term;
        match step {
            Step::RuleEffect(RuleEffect::Paused(scope)) => {
                self.pauses.entry(scope.clone()).or_insert(term);
            }
            Step::RuleEffect(RuleEffect::Resumed(scope)) => {
                self.pauses.remove(scope);
                self.compare_end(judge, applied, model, scope);
            }
            Step::RuleEffect(RuleEffect::Cancelled(id)) => {
                self.cancelled.insert(*id, judge.at);
            }
            Step::Closed { id, .. } => {
                self.cancelled.remove(id);
                let recorded = model.executions.get(*id).filter(|it| it.has_row);
                if let Some(expected) = recorded.filter(|it| it.cancelled.is_some()) {
                    let theirs = applied.find(*id);
                    let holds = theirs.is_some_and(|theirs| expected.is_like(theirs));
                    self.check(judge, Rule::Cancel, holds, || {
                        format!("{theirs:?} was cancelled, and the rules say {expected:?}")
                    });
                }
                if let Some((expected, theirs)) = recorded.zip(applied.find(*id)) {
                    self.marks.check(judge, expected.marks == theirs.course.marks, || {
                        format!("{theirs:?} has wrong marks for late or overdue, not {expected:?}")
                    });
                }
            }
            Step::Decided(decision) => self.on_decision(judge, model, term, decision),
            Step::Instant { job, span, outcome, track, .. } => {
                let Some(job) = model.jobs.get(job) else { return };
                let has_moved = !matches!(track, Track::Present)
                    && model.rules.may_have_moved(&job.spec, span.first);
                let was_paused =
                    !has_moved && model.rules.were_in_pause(&job.spec, span.first, span.last);
                // The end of a run that it replaces can pause the job in the same microsecond.
                let Actual { before, after, .. } = &*model.actual;
                if was_paused && after.pauses().len() <= before.pauses().len() {
                    self.check(judge, Rule::Pause, !outcome.is_open(), || {
                        let (name, due) = (&job.spec.name, span.first);
                        format!("{name} was paused at {due}, but runs for that time")
                    });
                }
            }
            Step::Defined { job, revision: None } => {
                self.pauses.remove(&Scope::Job(job.clone()));
            }
            Step::Write { .. }
            | Step::Defined { .. }
            | Step::Timed { .. }
            | Step::Stopped { .. }
            | Step::Moved { .. }
            | Step::Waits { .. }
            | Step::Opened(_)
            | Step::RuleEffect(
                RuleEffect::Replaced
                | RuleEffect::Renamed(..)
                | RuleEffect::Placed(_)
                | RuleEffect::GivenUp(_)
                | RuleEffect::Secret(_),
            ) => {}
        }
    }

    /// A leader knows the pauses that began before its term.
    fn on_decision(&mut self, judge: &mut Judge, model: &Model, term: Term, decision: &Decision) {
        let is_due = decision.claim.trigger == Trigger::Schedule;
        // Times that were due before the pause are decided during it if the job is changed.
        if !is_due || !decision.was_in_pause || !matches!(decision.claim.plan, Plan::Run(_)) {
            return;
        }
        let spec = &decision.spec;
        let earlier = self
            .pauses
            .iter()
            .find(|(scope, since)| **since < term && model.rules.covers(scope, spec));
        let text = earlier.map(|(scope, since)| {
            let name = &spec.name;
            format!("{name} is claimed in term {term}, but paused ({scope:?}) since term {since}")
        });
        self.check(judge, Rule::Pause, text.is_none(), || text.unwrap_or_default());
    }

    fn look_who_is_free(&mut self, at: Mono, model: &Model) {
        self.jitters.retain(|id, _| model.executions.waiting(*id).is_some());
        self.free.retain(|id, _| model.executions.waiting(*id).is_some());
        for expected in model.executions.all_waiting() {
            let jitter =
                *self.jitters.entry(expected.id).or_insert_with(|| jitter(model, expected));
            if expected.not_before + jitter <= model.last_stamp
                && model.blocker_of(expected).is_none()
                && !awaits_lent_place(model, expected)
                && !awaits_previous_time(model, expected)
                && !model.is_at_quota(&expected.job)
            {
                self.free.entry(expected.id).or_insert(at);
            } else {
                self.free.remove(&expected.id);
            }
        }
    }

    /// A process starts.
    pub(crate) fn on_start(&mut self, judge: &mut Judge, model: &Model, id: ExecutionId) {
        let Some(expected) =
            model.executions.get(id).filter(|expected| expected.cancelled.is_some())
        else {
            return;
        };
        let is_over = expected.outcome == Outcome::Cancelled;
        self.check(judge, Rule::Cancel, !is_over, || {
            format!("{id} starts, but was cancelled before: {expected:?}")
        });
    }

    /// Returns an execution that should have started or ended by now, and has not.
    pub(crate) fn overdue(
        &self,
        model: &Model,
        availability: &Availability,
        now: Mono,
    ) -> Option<String> {
        self.stuck(model, availability, now).map(|(_, text)| text)
    }

    /// Returns the waiting executions that can start on a node that is well.
    pub(super) fn placeable(
        &self,
        model: &Model,
        availability: &Availability,
        is_well: impl Fn(NodeId) -> bool + Copy,
    ) -> impl Iterator<Item = ExecutionId> {
        let rows = self.free.keys().filter_map(|id| model.executions.get(*id));
        rows.filter(move |expected| has_node(model, availability, expected, is_well))
            .map(|expected| expected.id)
    }

    fn stuck(
        &self,
        model: &Model,
        availability: &Availability,
        now: Mono,
    ) -> Option<(Rule, String)> {
        let mut open = model.rules.pauses.iter().filter(|pause| pause.until.is_none());
        let is_long_over = |end| end + PLACED_MAX < model.last_stamp;
        if let Some(pause) = open.find(|pause| pause.planned_end.is_some_and(is_long_over)) {
            return Some((Rule::Pause, format!("no leader has ended {pause:?}")));
        }
        let is_well = |id| availability.is_well_for(PLACED_MAX, now, id);
        let waiting = self.free.iter().find(|(id, since)| {
            let expected = model.executions.get(**id);
            **since + PLACED_MAX < now
                && expected.is_some_and(|expected| has_node(model, availability, expected, is_well))
        });
        if let Some((id, since)) = waiting {
            let expected = model.executions.get(*id);
            let rule =
                expected.and_then(|expected| rule_of(model, expected)).unwrap_or(Rule::Queue);
            return Some((
                rule,
                format!("{id} can start since {since}, but still waits: {expected:?}"),
            ));
        }
        self.cancelled.iter().find_map(|(id, since)| {
            let expected =
                model.executions.get(*id).filter(|expected| expected.is_of(&model.jobs))?;
            // The checker `leases` judges the wait for a survivor.
            model
                .actual
                .after
                .live_execution(*id)
                .is_none_or(|it| it.course.survivor.is_none())
                .then_some(())?;
            let up = availability.up_since(expected.node?)?;
            let is_late = up.max(*since) + BOOKED_MAX < now;
            let text = || format!("{id} was cancelled at {since}, but has not ended: {expected:?}");
            is_late.then(|| (Rule::Cancel, text()))
        })
    }

    /// The run is over, and there were no faults for long enough.
    pub(crate) fn on_end(&mut self, judge: &mut Judge, model: &Model, availability: &Availability) {
        if let Some((rule, text)) = self.stuck(model, availability, judge.at) {
            self.check(judge, rule, false, || text);
        }
    }

    pub(crate) fn verdicts(&self, judge: &Judge) -> impl Iterator<Item = Verdict> {
        let counts = self.counts.iter().chain([&self.marks]).map(|count| count.verdict(judge));
        counts.chain([self.workflows.verdict(judge)])
    }
}

/// Returns by how much a retry that was just created may wait longer than in the model, which has
/// the shortest pause. `retry_jitter` shortens a pause by up to half.
fn jitter(model: &Model, expected: &ExpectedExecution) -> Duration {
    let has_jitter = model.spec_of(expected).is_some_and(|spec| spec.rules().retry.has_jitter);
    let least = expected.not_before.saturating_since(model.last_stamp);
    if has_jitter && expected.attempt > 1 { least } else { Duration::ZERO }
}

/// Returns whether a node that can run a waiting execution is well.
pub(crate) fn has_node(
    model: &Model,
    availability: &Availability,
    expected: &ExpectedExecution,
    is_well: impl Fn(NodeId) -> bool,
) -> bool {
    let Some(spec) = model.spec_of(expected) else { return false };
    if model.may_deadlock(expected) {
        return false;
    }
    // A step needs the lease and the slots that its job has now.
    let step = expected.copy.as_ref().filter(|_| expected.is_step());
    let step = step.and_then(|it| model.actual.after.job_of(it));
    let spec = step.as_ref().map_or(spec, |it| &it.spec);
    let spec = &*placed_as(spec, expected.attempt);
    if let Some(copy) = &expected.copy
        && let Some(link) = copy.link()
    {
        // It waits for a run, and the leader only has to stop that at the timeout.
        let state = &model.actual.after;
        let place = copy.course.step.as_ref();
        let run = place
            .and_then(|it| state.workflow_run(it.run)?.steps[it.position].parts[it.part].called);
        let has_timeout = spec.executor_config.contains_key("timeout");
        if (link.called.is_some() || run.is_some_and(|it| state.open_execution(it).is_some()))
            && (!has_timeout || link.is_timed_out || expected.cancelled.is_some())
        {
            return false;
        }
    }
    let needs_no_node = expected.copy.as_ref().is_some_and(|it| it.is_nodeless_step());
    if needs_no_node || expected.is_rerun() || (spec.is_workflow() && expected.attempt == 1) {
        // The leader alone ends this wait.
        return availability.up().any(|(id, _)| is_well(id));
    }
    let Some(wants) = Wants::of(spec) else { return false };
    if expected.attempt > 1 && may_lack_slots((model, availability), (expected, spec), &is_well) {
        return false;
    }
    let name = |id| availability.profile_of(id).map(|node| &node.name);
    let may_run = |id| {
        (wants.most.is_some() || expected.wants.is_none_or(|own| name(own) == name(id)))
            && !has_other_part((model, availability), expected, id)
    };
    let nodes = || {
        availability
            .up()
            .filter(|(id, node)| wants.can_have(model, node) && may_run(*id) && is_well(*id))
    };
    let mut required = expected.copy.iter().flat_map(|it| it.required_nodes());
    nodes().next().is_some() && required.all(|name| nodes().any(|(_, node)| node.name == *name))
}

/// Returns whether `retry_on` can bind a retry to nodes with `max-runs`, although another has room.
fn may_lack_slots(
    (model, availability): (&Model, &Availability),
    (expected, spec): (&ExpectedExecution, &JobSpec),
    is_well: impl Fn(NodeId) -> bool,
) -> bool {
    let state = &model.actual.after;
    let Some(retry) = state.open_execution(expected.id) else { return false };
    let nodes = state.known_nodes().filter(|it| suits(state, availability, it, spec));
    let nodes = nodes.map(|it| &it.profile);
    let (limited, others): (Vec<_>, Vec<_>) = nodes.partition(|it| it.max_runs.is_some());
    let siblings = || state.open().filter(|it| it.group == retry.group).flat_map(|it| &it.node);
    let is_passed_over = |id| {
        retry.course.avoids == Some(id)
            || !is_well(id)
            || siblings().any(|it| it.id == id)
            || has_other_part((model, availability), expected, id)
    };
    let has_other = others.iter().any(|it| !is_passed_over(it.id));
    limited.iter().any(|it| !has_other || retry.course.prefers.or(expected.wants) == Some(it.id))
}

/// Returns the rule that applies to a run of this job; `None` if there is none.
fn rule_for(model: &Model, job: &JobName, trigger: Trigger) -> Option<Rule> {
    use cronclave_core::jobs::job::Concurrency::{Queue, Replace};
    let spec = &model.jobs.get(job)?.spec;
    match trigger {
        Trigger::Parent => Some(Rule::Chain),
        Trigger::Schedule | Trigger::Manual | Trigger::Retry => {
            let is_alone = matches!(spec.concurrency, Queue | Replace);
            let (is_paused, is_limited) =
                (model.rules.is_paused(spec), model.rules.is_limited(spec));
            let rules =
                [(is_paused, Rule::Pause), (is_limited, Rule::Limit), (is_alone, Rule::Queue)];
            rules.into_iter().find(|(is_under, _)| *is_under).map(|(_, rule)| rule)
        }
    }
}

fn rule_of(model: &Model, expected: &ExpectedExecution) -> Option<Rule> {
    if expected.cancelled.is_some() {
        Some(Rule::Cancel)
    } else if expected.lost_first.is_some() {
        Some(Rule::Lost)
    } else {
        rule_for(model, &expected.job, expected.trigger)
    }
}

/// Returns the rule for an execution that the reference model does not have, or has in another
/// form.
fn rule_of_other(model: &Model, execution: &Execution) -> Rule {
    let before = execution.course.after.and_then(|id| model.executions.get(id));
    let follows_cancelled = before.is_some_and(|before| before.cancelled.is_some());
    if execution.trigger == Trigger::Retry && follows_cancelled {
        return Rule::Cancel;
    }
    if execution.trigger == Trigger::Retry && before.is_some_and(|it| it.outcome == Outcome::Lost) {
        return Rule::Lost;
    }
    rule_for(model, &execution.job, execution.trigger).unwrap_or(Rule::Queue)
}
