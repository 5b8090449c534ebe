//! Executions in the reference model: [`ExpectedExecutions`].
//!
//! An [`ExpectedExecution`] has the fields that clients can see. Its id names the entry that
//! created it, and [`ExpectedExecution::past`] the entries that changed its outcome. So the
//! executions of a job can be listed as they were after any entry: see
//! [`execution_lists`](crate::check::clients::execution_lists).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeId, Revision};
use cronclave_core::jobs::execution::{Execution, Marks, Outcome, RunResult, Trigger};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::jobs::options::{Expect, RetryOn};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::cluster_rules::STEP_DETAILS;
use super::job::Job;
use super::run_counts::Group;

/// Pause before the first retry, and the longest pause. The pause doubles with each retry.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The longest pause for jobs that only set the first one.
const NAMED_PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// An execution, or a scheduled time at which the job did not run.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedExecution {
    pub(crate) id: ExecutionId,
    pub(crate) group: ExecutionId,
    pub(crate) job: JobName,
    pub(crate) job_created: LogIndex,
    /// The names that its job had before, since it was claimed.
    pub(crate) earlier_names: Vec<JobName>,
    pub(crate) due: Wall,
    pub(crate) trigger: Trigger,
    pub(crate) node: Option<NodeId>,
    pub(crate) attempt: u32,
    pub(crate) not_before: Wall,
    pub(crate) outcome: Outcome,
    /// The entry that ended it, or corrected its result last.
    pub(crate) closed_by: Option<LogIndex>,
    /// Whether the history has it. It does not if its job was deleted.
    pub(crate) has_row: bool,
    /// The entry that deleted it from the history.
    pub(crate) forgotten_by: Option<LogIndex>,
    /// The scheduled times that it stands for, if there are several.
    pub(crate) span: Option<Span>,
    /// The revision of its job when it was claimed.
    pub(crate) revision: Revision,
    /// Time stamp of its claim.
    pub(crate) claimed_at: Wall,
    pub(crate) started_at: Option<Wall>,
    pub(crate) finished_at: Option<Wall>,
    pub(crate) exit_code: Option<i32>,
    /// A part of the reason why it did not succeed; empty if there is no reason.
    pub(crate) reason: String,
    /// The previous attempt, or the run of the parent job.
    pub(crate) cause: Option<ExecutionId>,
    /// The first lost attempt of its run on this node, if one was lost.
    pub(crate) lost_first: Option<ExecutionId>,
    /// The node where the previous attempt was lost, if the retry has to run there.
    pub(crate) wants: Option<NodeId>,
    /// Whether the node of a lost execution has reported since that it still runs.
    pub(crate) is_found: bool,
    /// The start that its node has reported since it was lost. The history gets it with the result.
    late_start: Option<Wall>,
    /// Whether it is lost and deleted from the history, but still holds up its retry.
    pub(crate) is_awaited: bool,
    /// Whether another attempt that replaces it, or that it replaces, has succeeded.
    pub(crate) is_spare: bool,
    /// The node to avoid, if another one matches.
    pub(crate) avoids: Option<NodeId>,
    /// The reason of the cancellation, if it was cancelled.
    pub(crate) cancelled: Option<String>,
    /// Whether a client forced it to start in spite of all rules.
    pub(crate) is_forced: bool,
    /// Executor settings of this run alone.
    pub(crate) with: Option<Arc<StringMap>>,
    /// The times by which it should start and end, and those that it did not meet.
    expect: Expect,
    pub(crate) marks: Marks,
    /// Its outcomes, each with the entry that caused it.
    pub(crate) past: Vec<(LogIndex, Outcome)>,
    /// Whether it waits for slots on its node, and whether the nodes of its run take turns.
    awaits_slots: bool,
    pub(super) is_in_turn: bool,
    /// Whether it is the run of a workflow that has begun.
    pub(super) has_steps: bool,
    /// The product's record, if this is a [copy](super::declined) of it.
    pub(crate) copy: Option<Arc<Execution>>,
    /// The options of its step.
    pub(super) step: Option<Arc<JobSpec>>,
}

impl ExpectedExecution {
    /// Copies the product's record after the entry at `index`. `old` is the execution before it.
    pub(super) fn copy_of(execution: &Arc<Execution>, old: Option<&Self>, index: LogIndex) -> Self {
        let Execution { id, group, job_created, revision, due, claimed_at, trigger, .. } =
            **execution;
        let Execution { attempt, not_before, started_at, finished_at, outcome, .. } = **execution;
        let (details, job) = (&execution.course, (execution.job.clone(), job_created, revision));
        let new = || blank_row((id, group), job, (trigger, due), claimed_at);
        let mut ours = old.cloned().unwrap_or_else(new);
        ours.become_at(index, outcome);
        Self {
            revision,
            attempt,
            not_before,
            started_at,
            finished_at,
            node: execution.node.as_ref().map(|it| it.id),
            closed_by: (!outcome.is_open()).then_some(index),
            has_row: !outcome.is_open(),
            span: execution.span,
            exit_code: execution.exit_code,
            reason: execution.reason.clone(),
            cause: details.after,
            lost_first: details.recovery.as_ref().map(|it| it.first),
            wants: execution.node_of_lost().map(|it| it.id),
            cancelled: details.cancelled.clone(),
            is_forced: details.is_forced,
            with: details.with.clone(),
            expect: details.expect,
            marks: details.marks,
            copy: Some(Arc::clone(execution)),
            ..ours
        }
    }

    pub(crate) fn is_step(&self) -> bool {
        self.copy.as_ref().is_some_and(|it| it.course.step.is_some())
    }

    /// Returns whether it is the run of a workflow that has begun and not ended.
    pub(crate) fn runs_steps(&self) -> bool {
        self.outcome == Outcome::Running && self.node.is_none()
    }

    /// Returns whether it was opened again after its end.
    pub(crate) fn is_rerun(&self) -> bool {
        self.copy.iter().flat_map(|it| &it.course.workflow).any(|run| run.round > 1)
    }

    /// Returns its outcome after the entry at `index`; `None` if it did not exist yet.
    pub(crate) fn outcome_at(&self, index: LogIndex) -> Option<Outcome> {
        let known = self.past.iter().rev().find(|(from, _)| *from <= index);
        known.map(|(_, outcome)| *outcome)
    }

    /// Sets the outcome with which it was created.
    fn begin_as(&mut self, outcome: Outcome) {
        (self.outcome, self.past) = (outcome, vec![(self.id.claim, outcome)]);
    }

    fn become_at(&mut self, index: LogIndex, outcome: Outcome) {
        self.outcome = outcome;
        self.past.push((index, outcome));
    }

    /// Returns the expected times that it has not met at `now`.
    fn misses_at(&self, now: Wall) -> Marks {
        let Expect { start_within, end_within, max_runtime } = self.expect;
        let end = self.finished_at.unwrap_or(now);
        let start = self.started_at.unwrap_or(end);
        let is_over = |most: Option<Duration>, from: Wall, to: Wall| {
            most.is_some_and(|most| from + most < to)
        };
        let is_overdue = is_over(end_within, self.due, end) || is_over(max_runtime, start, end);
        Marks { is_late: is_over(start_within, self.due, start), is_overdue }
    }

    /// Returns the id that links its attempts after one of them was lost.
    pub(crate) fn bond(&self) -> ExecutionId {
        self.lost_first.unwrap_or(self.id)
    }

    fn note_misses(&mut self, now: Wall) {
        self.marks = either(self.marks, self.misses_at(now));
    }

    /// Returns whether an execution that a client is shown agrees with the log.
    pub(crate) fn is_shown_by(&self, shown: &Execution) -> bool {
        let Execution { id, group, job, job_created, revision, due, claimed_at, .. } = shown;
        let is_it = (self.id, self.group, &self.job) == (*id, *group, job);
        let is_of_claim =
            (self.job_created, self.revision, self.due) == (*job_created, *revision, *due);
        // The pause before a retry was shortened at random. The product knows the earliest start,
        // and the model only the least possible one.
        let was_held = shown.started_at == Some(shown.not_before) && shown.attempt > 1;
        let has_start = self.started_at == shown.started_at
            || (was_held && self.started_at.is_some() && self.started_at < shown.started_at);
        let has_times =
            has_start && (self.claimed_at, self.finished_at) == (*claimed_at, shown.finished_at);
        let has_end = (self.outcome, self.exit_code) == (shown.outcome, shown.exit_code);
        let has_reason = match self.reason.is_empty() {
            true => shown.reason.is_empty(),
            false => shown.reason.contains(&self.reason),
        };
        is_it
            && is_of_claim
            && has_times
            && has_end
            && has_reason
            && self.trigger == shown.trigger
            && self.attempt == shown.attempt
            && self.span == shown.span
            && self.cause == shown.course.after
            && self.marks == shown.course.marks
            && self.with == shown.course.with
            && self.node == shown.node.as_ref().map(|target| target.id)
    }
}

/// Part of the reason of a scheduled time that is missed because its job was changed.
pub(crate) const CHANGED: &str = "the job was changed";

/// Scheduled times that do not run, and the reason.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NotRun<'a> {
    pub(crate) trigger: Trigger,
    pub(crate) span: Span,
    pub(crate) outcome: Outcome,
    pub(crate) reason: &'a str,
}

impl NotRun<'static> {
    /// Returns the record of scheduled times that are void, because their job was changed.
    pub(super) fn by_change(span: Span) -> Self {
        let (trigger, outcome) = (Trigger::Schedule, Outcome::Missed);
        Self { trigger, span, outcome, reason: CHANGED }
    }
}

pub(crate) fn alone(due: Wall) -> Span {
    Span { first: due, last: due, count: 1 }
}

/// All executions. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct ExpectedExecutions {
    all: BTreeMap<ExecutionId, ExpectedExecution>,
    by_job: BTreeMap<JobName, BTreeSet<ExecutionId>>,
    open: BTreeMap<JobName, BTreeSet<ExecutionId>>,
    /// Open executions without a node.
    waiting: BTreeSet<ExecutionId>,
    groups: BTreeMap<ExecutionId, Group>,
}

impl ExpectedExecutions {
    pub(crate) fn get(&self, id: ExecutionId) -> Option<&ExpectedExecution> {
        self.all.get(&id)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ExpectedExecution> {
        self.all.values()
    }

    /// Returns all executions of jobs with this name, ascending, including deleted jobs.
    pub(crate) fn named(
        &self,
        job: &JobName,
    ) -> impl DoubleEndedIterator<Item = &ExpectedExecution> {
        let ids = self.by_job.get(job).into_iter().flatten();
        ids.filter_map(|id| self.all.get(id))
    }

    /// Returns the executions that the entry at `index` created.
    pub(crate) fn made_by(&self, index: LogIndex) -> impl Iterator<Item = &ExpectedExecution> {
        let id = |slot| ExecutionId { claim: index, slot };
        self.all.range(id(0)..=id(u32::MAX)).map(|(_, it)| it)
    }

    /// Returns the open executions of this job, oldest first, without those of a deleted job of the
    /// same name.
    pub(crate) fn open_of(&self, job: &Job) -> impl Iterator<Item = &ExpectedExecution> {
        let ids = self.open.get(&job.spec.name).into_iter().flatten();
        let (rows, created) = (ids.filter_map(|id| self.all.get(id)), job.created);
        rows.filter(move |it| it.job_created == created)
    }

    /// Returns all open executions.
    pub(crate) fn open_rows(&self) -> impl Iterator<Item = &ExpectedExecution> {
        self.open.values().flatten().filter_map(|id| self.all.get(id))
    }

    pub(crate) fn is_open(&self, ours: &ExpectedExecution) -> bool {
        self.open.get(&ours.job).is_some_and(|open| open.contains(&ours.id))
    }

    /// Returns this execution if it has no node yet.
    pub(crate) fn waiting(&self, id: ExecutionId) -> Option<&ExpectedExecution> {
        self.waiting.get(&id).and_then(|id| self.all.get(id))
    }

    /// Returns the executions without a node, oldest first.
    pub(crate) fn all_waiting(&self) -> impl Iterator<Item = &ExpectedExecution> {
        self.waiting.iter().filter_map(|id| self.all.get(id))
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the number of open executions of jobs with this name.
    pub(crate) fn open_named(&self, job: &JobName) -> usize {
        self.open.get(job).map_or(0, BTreeSet::len)
    }

    /// Returns the number of open executions.
    pub(crate) fn open_count(&self) -> usize {
        self.open.values().map(BTreeSet::len).sum()
    }

    pub(crate) fn not_run(&mut self, id: ExecutionId, job: &Job, passed: NotRun<'_>, stamp: Wall) {
        let NotRun { trigger, span, outcome, reason } = passed;
        let mut ours = new_row(id, id, job, (trigger, span.first), stamp);
        ours.span = Some(span).filter(|span| span.count > 1);
        ours.begin_as(outcome);
        ours.closed_by = Some(id.claim);
        ours.has_row = true;
        ours.finished_at = Some(stamp);
        reason.clone_into(&mut ours.reason);

        self.insert(ours);
    }

    /// Returns a copy without the ended executions.
    pub(super) fn only_open(&self) -> Self {
        let all = self.open_rows().map(|it| (it.id, it.clone())).collect();
        let (open, waiting, groups) =
            (self.open.clone(), self.waiting.clone(), self.groups.clone());
        Self { all, by_job: open.clone(), open, waiting, groups }
    }

    /// Moves all executions of a job to its new name.
    pub(super) fn rename(&mut self, job: &Job, to: &JobName) {
        let from = &job.spec.name;
        let own = self.named(from).filter(|it| it.job_created == job.created);
        for id in own.map(|it| it.id).collect::<Vec<_>>() {
            for index in [&mut self.by_job, &mut self.open] {
                if index.get_mut(from).is_some_and(|ids| ids.remove(&id)) {
                    index.entry(to.clone()).or_default().insert(id);
                }
            }
            if let Some(execution) = self.all.get_mut(&id) {
                execution.earlier_names.push(std::mem::replace(&mut execution.job, to.clone()));
                execution.step.iter_mut().for_each(|it| Arc::make_mut(it).name = to.clone());
            }
        }
    }

    /// Returns whether this run has an open execution.
    pub(crate) fn has_open(&self, run: ExecutionId) -> bool {
        self.open_in(run).next().is_some()
    }

    fn open_in(&self, run: ExecutionId) -> impl Iterator<Item = &ExpectedExecution> {
        let open = self.get(run).and_then(|it| self.open.get(&it.job));
        let ids = open.into_iter().flat_map(move |ids| ids.range(run..));
        ids.filter_map(|id| self.get(*id)).filter(move |it| it.group == run)
    }

    /// Returns whether an execution may have to wait on its node: for slots, or for its turn.
    pub(crate) fn waits_on_node(&self, ours: &ExpectedExecution) -> bool {
        let is_ahead = |other: &ExpectedExecution| {
            other.id != ours.id
                && (other.id < ours.id || other.attempt > 1 || other.started_at.is_some())
        };
        ours.awaits_slots || (ours.is_in_turn && self.open_in(ours.group).any(is_ahead))
    }

    /// Notes what the product lets an execution wait for on its node, or a workflow for its steps.
    pub(super) fn note_waits(&mut self, execution: &Execution, stamp: Wall) {
        let Some(ours) = self.all.get_mut(&execution.id) else { return };
        ours.marks.is_late |= execution.course.workflow.is_some() && execution.course.marks.is_late;
        if ours.awaits_slots && !execution.course.awaits_slots {
            ours.not_before = ours.not_before.max(stamp);
        }
        (ours.awaits_slots, ours.is_in_turn) =
            (execution.course.awaits_slots, execution.course.in_turn.is_some());
    }

    /// The waiting run of a workflow begins.
    pub(super) fn begin_steps(
        &mut self,
        mut ours: ExpectedExecution,
        job: &Job,
        (index, stamp): (LogIndex, Wall),
    ) {
        (ours.revision, ours.started_at, ours.has_steps) = (job.revision, Some(stamp), true);
        ours.become_at(index, Outcome::Running);
        ours.note_misses(stamp);
        self.replace(ours);
    }

    pub(super) fn replace(&mut self, ours: ExpectedExecution) {
        self.take_open(&ours);
        if ours.outcome.is_open() { self.insert_open(ours) } else { self.insert(ours) }
    }

    pub(crate) fn open(
        &mut self,
        job: &Job,
        why: (Trigger, Wall),
        stamp: Wall,
        targets: impl Iterator<Item = (ExecutionId, NodeId)>,
    ) {
        let mut group = None;
        for (id, node) in targets {
            let first = *group.get_or_insert(id);
            let ours =
                ExpectedExecution { node: Some(node), ..new_row(id, first, job, why, stamp) };
            self.insert_open(ours);
            self.groups.entry(first).or_default().open += 1;
        }
    }

    /// Moves the times of open executions, because the clock was set. Pauses before retries keep
    /// their length.
    pub(crate) fn move_open(&mut self, moved: impl Fn(Wall) -> Wall) {
        for id in self.open.values().flatten() {
            if let Some(ours) = self.all.get_mut(id) {
                ours.not_before = moved(ours.not_before);
                ours.started_at = ours.started_at.map(&moved);
                // The first start of its steps does not move, and decides whether it is late.
                let has_steps = ours.runs_steps();
                ours.expect.start_within.take_if(|_| has_steps);
            }
        }
    }

    /// Creates the retry of `before`, by the present definition of the job. It waits for a node if
    /// it does not have to run on the same one, if its job runs on a number of nodes, or if the
    /// previous attempt was lost.
    pub(crate) fn retry(
        &mut self,
        id: ExecutionId,
        job: &Job,
        (before, is_lost): (&ExpectedExecution, bool),
        (stamp, level): (Wall, Level),
    ) {
        let rule = &job.spec.rules().retry;
        let (first, longest) = match rule.backoff {
            Some(first) => (first, first.max(NAMED_PAUSE_MAX)),
            None => (PAUSE, PAUSE_MAX),
        };
        let pause = first.saturating_mul(1 << before.attempt.saturating_sub(1).min(16));
        let pause = pause.min(rule.max_interval.unwrap_or(longest));
        // The jitter takes away half of the pause at most.
        let least = if rule.has_jitter { pause / 2 } else { pause };
        let has_count = job.spec.tags.iter().any(|(_, value)| value.split_once(':').is_some());
        let size = self.groups.get(&before.group).map(|it| it.open + it.succeeded + it.failed);
        let is_same = rule.on == RetryOn::Same || size > Some(1) && !has_count && level.0 >= 12;
        let stays = is_same && !is_lost && !(has_count && level >= Level::MOVABLE_RETRIES);
        let mut ours = ExpectedExecution {
            node: before.node.filter(|_| stays),
            lost_first: if is_lost { Some(before.bond()) } else { before.lost_first },
            wants: before.node.filter(|_| is_same && is_lost),
            attempt: before.attempt + 1,
            not_before: stamp + least,
            claimed_at: before.claimed_at,
            cause: Some(before.id),
            avoids: before.node.filter(|_| !is_same && rule.on == RetryOn::Other),
            with: before.with.clone(),
            ..new_row(id, before.group, job, (Trigger::Retry, before.due), stamp)
        };
        if level >= STEP_DETAILS {
            ours.is_forced = before.is_forced;
            let was_late = self.get(before.id).is_some_and(|it| it.marks.is_late);
            let is_first_start =
                before.started_at.is_none() && before.expect.start_within.is_some();
            if !is_first_start {
                ours.expect.start_within = None;
            }
            ours.marks.is_late = ours.expect.start_within.is_some() && was_late;
        }
        if !stays {
            ours.begin_as(Outcome::Waiting);
        }
        self.insert_open(ours);
    }

    /// Notes whether a lost execution is known to be running still.
    pub(crate) fn find(&mut self, id: ExecutionId, goes_on: bool) {
        if let Some(ours) = self.all.get_mut(&id)
            && ours.outcome == Outcome::Lost
            && (ours.has_row || ours.is_awaited)
        {
            ours.is_found = goes_on;
        }
    }

    pub(super) fn note_start(&mut self, id: ExecutionId, at: Wall, stamp: Wall) {
        if let Some(ours) = self.all.get_mut(&id).filter(|it| it.outcome == Outcome::Lost) {
            ours.late_start.get_or_insert(at.max(ours.not_before).min(stamp));
        }
    }

    pub(super) fn start_late(&mut self, execution: &Execution, stamp: Wall) {
        if let Some(ours) = self.all.get_mut(&execution.id) {
            (ours.node, ours.not_before) = (execution.node.as_ref().map(|it| it.id), stamp);
        }
    }

    /// Returns the lost attempt before this one, if its node reports that it still runs.
    pub(crate) fn found_before(&self, ours: &ExpectedExecution) -> Option<&ExpectedExecution> {
        let before = self.all.get(&ours.cause.filter(|_| ours.trigger == Trigger::Retry)?)?;
        let is_known = before.has_row || before.is_awaited;
        let goes_on = before.outcome == Outcome::Lost && before.is_found && is_known;
        goes_on.then_some(before)
    }

    /// One of the linked attempts has succeeded, so that no other one is needed.
    pub(crate) fn spare(&mut self, job: &JobName, bond: ExecutionId) {
        for id in self.by_job.get(job).into_iter().flatten() {
            if let Some(ours) = self.all.get_mut(id).filter(|it| it.bond() == bond) {
                ours.is_spare = true;
            }
        }
    }

    /// An execution gets its own executor settings.
    pub(crate) fn give(&mut self, id: ExecutionId, settings: Option<&Arc<StringMap>>) {
        if let Some(ours) = self.all.get_mut(&id) {
            ours.with = settings.cloned();
        }
    }

    /// Creates a run that has no node yet.
    pub(crate) fn wait(&mut self, id: ExecutionId, job: &Job, why: (Trigger, Wall), stamp: Wall) {
        let mut ours = new_row(id, id, job, why, stamp);
        ours.begin_as(Outcome::Waiting);
        self.insert_open(ours);
        self.groups.entry(id).or_default().open += 1;
    }

    /// A waiting execution got its nodes. For each node after the first, another execution is
    /// created.
    pub(crate) fn place(
        &mut self,
        ours: &ExpectedExecution,
        nodes: impl Iterator<Item = (ExecutionId, NodeId)>,
        (index, stamp): (LogIndex, Wall),
    ) {
        self.waiting.remove(&ours.id);
        for (id, node) in nodes {
            let mut placed = ExpectedExecution { id, node: Some(node), ..ours.clone() };
            placed.not_before = ours.not_before.max(stamp);
            if id == ours.id {
                placed.become_at(index, Outcome::Claimed);
            } else {
                placed.past = vec![(index, Outcome::Claimed)];
                placed.outcome = Outcome::Claimed;
                self.groups.entry(ours.group).or_default().open += 1;
            }
            self.insert_open(placed);
        }
    }

    /// Removes the waiting executions of a deleted job, and returns them.
    pub(crate) fn drop_waiting(&mut self, job: &Job, index: LogIndex) -> Vec<ExpectedExecution> {
        let waits = |ours: &&ExpectedExecution| ours.outcome == Outcome::Waiting;
        let rows: Vec<ExpectedExecution> = self.open_of(job).filter(waits).cloned().collect();
        for ours in &rows {
            self.take_open(ours);
            if let Some(ours) = self.all.get_mut(&ours.id) {
                ours.closed_by = Some(index);
            }
        }
        rows
    }

    /// Cancels an execution. The first reason counts.
    pub(crate) fn cancel(&mut self, id: ExecutionId, reason: &str) {
        if let Some(ours) = self.all.get_mut(&id) {
            ours.cancelled.get_or_insert_with(|| reason.to_owned());
        }
    }

    pub(crate) fn set_cause(&mut self, id: ExecutionId, cause: ExecutionId) {
        if let Some(ours) = self.all.get_mut(&id) {
            ours.cause = Some(cause);
        }
    }

    pub(crate) fn force(&mut self, id: ExecutionId) {
        if let Some(ours) = self.all.get_mut(&id) {
            ours.is_forced = true;
        }
    }

    /// The leader has reported an open execution as late or overdue.
    pub(crate) fn mark(&mut self, id: ExecutionId, now: Wall) {
        if let Some(ours) = self.all.get_mut(&id).filter(|it| it.outcome.is_open()) {
            ours.note_misses(now);
        }
    }

    /// The lost executions of a job hold up their retries even without their records.
    pub(crate) fn await_lost(&mut self, job: &JobName) {
        for id in self.by_job.get(job).into_iter().flatten() {
            if let Some(ours) = self.all.get_mut(id).filter(|it| it.has_row) {
                ours.is_awaited = ours.outcome == Outcome::Lost;
            }
        }
    }

    /// The real result of a lost execution has arrived.
    pub(crate) fn stop_awaiting(&mut self, id: ExecutionId) {
        if let Some(ours) = self.all.get_mut(&id) {
            ours.is_awaited = false;
        }
    }

    /// Deletes the ended executions of a job from the history.
    pub(crate) fn forget_ended(&mut self, job: &JobName, index: LogIndex) {
        for id in self.by_job.get(job).into_iter().flatten() {
            if let Some(ours) = self.all.get_mut(id).filter(|it| it.has_row) {
                (ours.has_row, ours.forgotten_by) = (false, Some(index));
            }
        }
    }

    fn take_open(&mut self, ours: &ExpectedExecution) {
        if let Some(open) = self.open.get_mut(&ours.job) {
            open.remove(&ours.id);
        }
        self.waiting.remove(&ours.id);
    }

    fn insert_open(&mut self, ours: ExpectedExecution) {
        if ours.outcome == Outcome::Waiting {
            self.waiting.insert(ours.id);
        }
        self.open.entry(ours.job.clone()).or_default().insert(ours.id);
        self.insert(ours);
    }

    fn insert(&mut self, ours: ExpectedExecution) {
        self.by_job.entry(ours.job.clone()).or_default().insert(ours.id);
        self.all.insert(ours.id, ours);
    }

    /// A node reports that it started the execution at `at`. The cluster's clock shows `stamp`.
    pub(crate) fn start(&mut self, id: ExecutionId, at: Wall, (index, stamp): (LogIndex, Wall)) {
        if let Some(ours) = self.all.get_mut(&id)
            && ours.outcome == Outcome::Claimed
        {
            ours.become_at(index, Outcome::Running);
            ours.started_at = Some(at.max(ours.not_before).min(stamp));
            ours.note_misses(stamp);
        }
    }

    pub(crate) fn close(
        &mut self,
        ours: &ExpectedExecution,
        result: &RunResult,
        (index, stamp): (LogIndex, Wall),
        has_row: bool,
    ) {
        self.take_open(ours);
        if let Some(ours) = self.all.get_mut(&ours.id) {
            ours.become_at(index, result.outcome);
            ours.closed_by = Some(index);
            ours.has_row = has_row;
            ours.finished_at = Some(stamp);
            ours.exit_code = result.exit_code;
            ours.started_at = ours.started_at.or(ours.late_start);
            ours.reason.clone_from(&result.reason);
            if result.outcome == Outcome::Succeeded {
                ours.started_at = ours.started_at.or(Some(stamp));
            }
            ours.note_misses(stamp);
        }
    }

    /// Counts a result in its run. Returns the run if that was its last execution.
    pub(crate) fn leave_group(&mut self, id: ExecutionId, outcome: Outcome) -> Option<Group> {
        let group = self.groups.get_mut(&id)?;
        group.open = group.open.saturating_sub(1);
        match outcome {
            Outcome::Succeeded => group.succeeded += 1,
            Outcome::Failed
            | Outcome::Lost
            | Outcome::Claimed
            | Outcome::Running
            | Outcome::Missed
            | Outcome::Cancelled
            | Outcome::Waiting => group.failed += 1,
            // A node that is left out does not fail its run.
            Outcome::Skipped => {}
        }
        if group.open > 0 { None } else { self.groups.remove(&id) }
    }

    /// A lost execution has a real result: corrects the counters of its run, which are `last` if
    /// the run is over.
    pub(crate) fn correct_group(
        &mut self,
        id: ExecutionId,
        last: Option<&mut Group>,
        result: &RunResult,
    ) {
        let group = last.or_else(|| self.groups.get_mut(&id));
        if let (Outcome::Succeeded, Some(group)) = (result.outcome, group) {
            group.failed = group.failed.saturating_sub(1);
            group.succeeded += 1;
        }
    }
}

fn either(one: Marks, two: Marks) -> Marks {
    let (is_late, is_overdue) = (one.is_late || two.is_late, one.is_overdue || two.is_overdue);
    Marks { is_late, is_overdue }
}

/// Creates an open execution.
fn new_row(
    id: ExecutionId,
    group: ExecutionId,
    job: &Job,
    why: (Trigger, Wall),
    stamp: Wall,
) -> ExpectedExecution {
    let ours =
        blank_row((id, group), (job.spec.name.clone(), job.created, job.revision), why, stamp);
    ExpectedExecution { expect: job.spec.rules().expect, ..ours }
}

fn blank_row(
    (id, group): (ExecutionId, ExecutionId),
    (job, job_created, revision): (JobName, LogIndex, Revision),
    why: (Trigger, Wall),
    stamp: Wall,
) -> ExpectedExecution {
    ExpectedExecution {
        id,
        group,
        job,
        job_created,
        earlier_names: Vec::new(),
        due: why.1,
        trigger: why.0,
        node: None,
        attempt: 1,
        not_before: stamp,
        outcome: Outcome::Claimed,
        closed_by: None,
        has_row: false,
        forgotten_by: None,
        span: None,
        revision,
        claimed_at: stamp,
        started_at: None,
        finished_at: None,
        exit_code: None,
        reason: String::new(),
        cause: None,
        lost_first: None,
        wants: None,
        is_found: false,
        late_start: None,
        is_awaited: false,
        is_spare: false,
        avoids: None,
        cancelled: None,
        is_forced: false,
        has_steps: false,
        with: None,
        awaits_slots: false,
        is_in_turn: false,
        copy: None,
        step: None,
        expect: Expect::default(),
        marks: Marks::default(),
        past: vec![(id.claim, Outcome::Claimed)],
    }
}

impl ExpectedExecution {
    /// Returns whether it belongs to an existing job.
    pub(crate) fn is_of(&self, jobs: &BTreeMap<JobName, Job>) -> bool {
        jobs.get(&self.job).is_some_and(|job| job.created == self.job_created)
    }
}
