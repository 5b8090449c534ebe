//! The last check of every plan: [`Findings`].
//!
//! The check compares the pieces that would start with the recorded successes, marks and lost work
//! of their time. It does not know how the planner has chosen them, so a bug there becomes a
//! refusal instead of a second payment.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::losses::{
    has_round_after, has_unchecked_loss, is_made_up, lost_in, lost_of, lost_pieces,
};
use crate::dispatch::repeats::recorded_round;
use crate::id::{ExecutionId, NodeName};
use crate::model::execution::{Execution, Outcome};
use crate::model::options::steps::{Step, StepRunOn};
use crate::model::workflow_run::{ItemKey, Part, RepeatFrom, StepStatus, WorkflowRun};
use crate::verdict::MissingPiece;
use crate::verdict::recorded::{TimeRecords, is_called};

/// The most repetitions that a text names.
const NAMED_MAX: usize = 5;

/// The most repetitions that an answer lists for one time.
const LISTED_MAX: usize = 20;

/// Finished work that a plan runs again, although its user has not named it.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize)]
#[non_exhaustive]
pub struct Repetition {
    /// The work.
    #[serde(flatten)]
    pub piece: MissingPiece,
    /// Why it runs again, or why the record cannot tell.
    pub reason: String,
    /// Whether it runs only with `allow_repeats`. Otherwise the job itself asks for it.
    pub needs_consent: bool,
}

impl Repetition {
    /// Returns a repetition of a whole run that the record cannot rule out.
    pub(crate) fn of_run(reason: String) -> Self {
        Self { piece: MissingPiece::default(), reason, needs_consent: true }
    }

    /// Returns the first of these, and those that need consent before all others.
    pub fn listed(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_by_key(|it| !it.needs_consent);
        all.truncate(LISTED_MAX);
        all
    }

    /// Returns the first of these in words.
    pub fn describe<'a>(all: impl IntoIterator<Item = &'a Self>) -> String {
        let mut all = all.into_iter();
        let first = all.by_ref().take(NAMED_MAX).map(|it| format!("{} ({})", it.piece, it.reason));
        let mut texts = Vec::from_iter(first);
        texts.extend(Some(all.count()).filter(|it| *it > 0).map(|it| format!("{it} more")));
        texts.join(", ")
    }
}

/// The work that a plan would start.
#[derive(Clone, Copy)]
pub(super) enum Start<'a> {
    /// A new run, with all steps and nodes.
    Whole,
    /// A new run on these nodes.
    Nodes(&'a [NodeName]),
    /// The pending steps of this round, which continues that record.
    Round(&'a WorkflowRun, &'a Execution),
}

/// The recorded work that a plan would do again.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The pieces that may have had their effect.
    pub(super) lost: Vec<MissingPiece>,
    /// The finished pieces, except those that the user has asked for.
    pub(super) repeats: Vec<Repetition>,
}

/// Why a finished piece runs again, and whether that needs consent. `None` if it was asked for.
type Cause = Option<(String, bool)>;

impl Findings {
    /// Compares `start` with the records of its time. `from` is the work that the user has named.
    pub(super) fn of(time: &TimeRecords, start: Start<'_>, from: &RepeatFrom) -> Self {
        let mut findings = Self::default();
        let runs = time.records.iter().map(|it| &**it).filter(|it| time.account.counts(it));
        let runs = runs.filter(|it| it.course.workflow.is_some());
        match start {
            Start::Round(next, last) => {
                let others = runs.filter(|it| it.id != last.id && is_called(it) == is_called(last));
                findings.add_round(next, (last, true), from);
                for other in others {
                    findings.add_round(next, (other, false), from);
                    if has_round_after(other, last) && has_unchecked_loss(time, last, other) {
                        findings.lost.extend(lost_in(other));
                    }
                }
            }
            Start::Whole | Start::Nodes(_) => {
                let only = if let Start::Nodes(nodes) = start { Some(nodes) } else { None };
                findings.add_lost_of(time, only);
                if *from != RepeatFrom::Start {
                    findings.add_nodes(time, only);
                    runs.for_each(|run| findings.add_steps_of(run));
                }
            }
        }
        findings
    }

    /// Compares a round with the finished work of `others`, which it does not continue.
    pub(super) fn beside(next: &WorkflowRun, others: &[&Execution], from: &RepeatFrom) -> Self {
        let mut findings = Self::default();
        others.iter().for_each(|other| findings.add_round(next, (other, false), from));
        findings
    }

    fn repeat(&mut self, piece: MissingPiece, cause: Cause) {
        self.repeats.extend(cause.map(|(reason, needs_consent)| Repetition {
            piece,
            reason,
            needs_consent,
        }));
    }

    /// Adds the lost work that a new run would do, on the `only` nodes or on all.
    fn add_lost_of(&mut self, time: &TimeRecords, only: Option<&[NodeName]>) {
        let is_done = time.account.verdict().is_success();
        if !is_done {
            self.add_missing_lost(time, only);
        }
        // A repetition can lose work that was done before, and a success can tolerate a loss.
        let has_success = is_done || !time.account.finished_nodes().is_empty();
        if has_success && only.is_none() && self.lost.is_empty() {
            let runs = time.records.iter().filter(|it| time.account.counts(it) && !is_called(it));
            let lost = runs.map(|it| (it, lost_in(it))).filter(|it| !it.1.is_empty());
            self.lost.extend(lost.filter(|it| !is_made_up(time, it.0)).flat_map(|it| it.1));
        }
    }

    /// Adds the lost work that keeps a time from being done.
    fn add_missing_lost(&mut self, time: &TimeRecords, only: Option<&[NodeName]>) {
        match time.last_run().and_then(|it| Some((it, recorded_round(it)?))) {
            Some((last, round)) => {
                self.lost = lost_pieces(&round);
                if self.lost.is_empty() && last.outcome == Outcome::Lost {
                    self.lost.push(MissingPiece { lost: true, ..MissingPiece::default() });
                }
            }
            None => {
                let lost = time.account.missing().into_iter().filter(|it| it.is_lost);
                let lost = lost
                    .filter(|it| only.zip(it.node.as_ref()).is_none_or(|it| it.0.contains(it.1)));
                self.lost.extend(lost.map(|it| MissingPiece::of_node(&it)));
            }
        }
        // Nobody has agreed to repeat what another run has lost since the last one began.
        let last = time.last_run().map(|it| (it.id, it.claimed_at));
        for other in time.records.iter().filter(|it| time.account.counts(it)) {
            let is_beside = last.is_some_and(|(id, began)| {
                other.id != id && other.finished_at.is_none_or(|end| end > began)
            });
            if is_beside && let Some(round) = recorded_round(other) {
                self.lost.extend(lost_pieces(&round));
            }
        }
    }

    /// Adds the nodes on which a run without steps has succeeded.
    fn add_nodes(&mut self, time: &TimeRecords, only: Option<&[NodeName]>) {
        let mut finished = time.account.finished_nodes();
        // The account knows a retry by the node of its first attempt, wherever it has run.
        let retries = time.records.iter().filter(|it| {
            it.is_retry() && it.outcome == Outcome::Succeeded && time.account.counts(it)
        });
        if only.is_some() {
            finished.extend(retries.filter_map(|it| Some((&it.node.as_ref()?.name, it.group))));
        }
        for (node, run) in finished {
            if only.is_none_or(|only| only.contains(node)) {
                let piece =
                    MissingPiece { node: Some(node.to_string()), ..MissingPiece::default() };
                self.repeat(piece, Some((format!("run {run} has done it"), true)));
            }
        }
        if let Some(run) = time.account.run_with_unknown_work().filter(|_| only.is_none()) {
            let reason =
                format!("run {run} may have done a part, and the history has deleted that");
            self.repeats.push(Repetition::of_run(reason));
        }
    }

    /// Adds the finished steps of a run that a new one would not know.
    fn add_steps_of(&mut self, record: &Execution) {
        let Some(run) = &record.course.workflow else { return };
        for name in steps_with_work(run) {
            self.repeat(
                piece(name, &None, None),
                Some((format!("run {} has done it", record.id), true)),
            );
        }
    }

    /// Compares a round with one record. `is_own` says that the round continues that record. Lost
    /// work of other runs does not count, because the user had agreed when this one began.
    fn add_round(
        &mut self,
        next: &WorkflowRun,
        (record, is_own): (&Execution, bool),
        from: &RepeatFrom,
    ) {
        let Some(run) = recorded_round(record) else { return };
        let pending = next.iter().enumerate().filter(|(_, it)| it.1.status == StepStatus::Pending);
        for (at, (step, progress)) in pending {
            let cause = || cause(&run, record.id, next, at, from);
            if run.named(&step.name).is_some_and(|it| it.2.is_marked()) {
                self.repeat(piece(&step.name, &None, None), cause());
                continue;
            }
            let starting = Part::keyed(progress.parts.iter()).into_iter();
            let starting =
                BTreeMap::from_iter(starting.filter(|it| it.1.status != StepStatus::Succeeded));
            if starting.is_empty() && !progress.parts.is_empty() {
                continue;
            }
            let cause = if step.does_work() { cause() } else { None };
            for (key, old) in Part::keyed(run.parts_of(&step.name)) {
                // A part without an item overlaps with all items.
                let is_alike = key.is_some() == step.for_each.is_some();
                let new = starting.get(&key).copied();
                if new.is_none() && is_alike && !progress.parts.is_empty() {
                    continue;
                }
                if is_own {
                    self.lost.extend(lost_of(&step.name, &key, old));
                }
                self.add_part((&step.name, &key), (old, new), &cause);
            }
        }
        if is_own {
            self.add_renamed(next, &run, from);
            // The records of 0.5.0 do not say which step was lost.
            if record.outcome == Outcome::Lost
                && lost_pieces(&run).is_empty()
                && !matches!(from, RepeatFrom::Done(_))
            {
                self.lost = MissingPiece::of_steps(next, |it| it == StepStatus::Pending);
            }
        }
    }

    /// Adds what an `old` part has done, as far as the `new` one does not keep it.
    fn add_part(
        &mut self,
        (step, key): (&str, &ItemKey),
        (old, new): (&Part, Option<&Part>),
        cause: &Cause,
    ) {
        let only = new.map(Part::missing_nodes).unwrap_or_default();
        // A retry can have moved the work of another node to one whose own work has failed.
        let is_open = |node| old.failed_on().any(|it| it.0 == Some(node));
        let mut done = old.results.iter().map(|it| &it.0);
        let node = done.find(|it| only.is_empty() || (only.contains(it) && !is_open(it)));
        if old.status == StepStatus::Succeeded && only.is_empty() {
            self.repeat(piece(step, key, None), cause.clone());
        } else if node.is_some() {
            self.repeat(piece(step, key, node), cause.clone());
        } else if let Some(called) =
            old.called.filter(|it| new.is_none_or(|new| new.called != Some(*it)))
        {
            let called_run = Some(called.to_string());
            self.repeat(MissingPiece { called_run, ..piece(step, key, None) }, cause.clone());
        }
    }

    /// Adds the new steps of a round if a step with an effect is gone. They may be the same work.
    fn add_renamed(&mut self, next: &WorkflowRun, run: &WorkflowRun, from: &RepeatFrom) {
        let is_new = |step: &Step| {
            step.does_work()
                && run.named(&step.name).is_none()
                && run.parts_of(&step.name).next().is_none()
        };
        let new =
            Vec::from_iter(next.definition.all().iter().enumerate().filter(|it| is_new(it.1)));
        if new.is_empty() {
            return;
        }
        let is_gone = |name: &str| next.named(name).is_none();
        self.lost.extend(
            lost_pieces(run).into_iter().filter(|it| it.step.as_deref().is_some_and(is_gone)),
        );
        let Some(old) = steps_with_work(run).into_iter().find(|it| is_gone(it)) else { return };
        for (_, step) in new.into_iter().filter(|(at, _)| !is_named(next, *at, from)) {
            let reason = format!(
                "the record cannot tell whether it is the finished step {old}, which is gone"
            );
            self.repeat(piece(&step.name, &None, None), Some((reason, true)));
        }
    }
}

pub(super) fn piece(step: &str, key: &ItemKey, node: Option<&NodeName>) -> MissingPiece {
    let (item, node) = (key.as_ref().map(|it| it.0.clone()), node.map(ToString::to_string));
    MissingPiece { step: Some(step.to_owned()), item, node, ..MissingPiece::default() }
}

/// Returns the names of the steps whose finished work stands, without cleanups and handlers.
fn steps_with_work(run: &WorkflowRun) -> Vec<&str> {
    let is_done = |it: &Part| {
        it.status == StepStatus::Succeeded || !it.results.is_empty() || it.called.is_some()
    };
    let own = run.iter().enumerate().filter(|(at, (step, it))| {
        let is_regular = !matches!(step.run_on, StepRunOn::Always | StepRunOn::Failure);
        is_regular
            && step.does_work()
            && !run.is_undone(*at)
            && (it.is_marked() || it.parts.iter().any(is_done))
    });
    let aside = run.set_aside.iter().filter(|it| is_done(&it.1)).map(|it| it.0.as_str());
    let mut names = Vec::from_iter(own.map(|(_, (step, _))| step.name.as_str()).chain(aside));
    names.dedup();
    names
}

/// Returns whether the user has asked for the step at `at`.
fn is_named(next: &WorkflowRun, at: usize, from: &RepeatFrom) -> bool {
    let RepeatFrom::Step(first) = from else { return *from == RepeatFrom::Start };
    next.named(first).is_some_and(|it| it.0 == at || next.definition.before(at).contains(&it.0))
}

/// Returns why the step at `at` would repeat what it has done in the `run` with this id. Only the
/// recorded definition can say that an effect is gone, because that is the one that has run.
fn cause(
    run: &WorkflowRun,
    id: ExecutionId,
    next: &WorkflowRun,
    at: usize,
    from: &RepeatFrom,
) -> Cause {
    let (step, old) = next.step(at).map(|(it, _)| (it, run.named(&it.name)))?;
    if is_named(next, at, from) {
        return None;
    }
    let pending = |it: &Step| next.named(&it.name).filter(|it| it.2.status == StepStatus::Pending);
    let first = |of: &WorkflowRun, all: &[usize]| {
        all.iter().find_map(|at| pending(of.step(*at)?.0)).map(|it| it.1.name.clone())
    };
    let declared = old.and_then(|(at, old, _)| {
        if run.is_undone(at) {
            Some("it was undone".to_owned())
        } else if old.run_on == StepRunOn::Always {
            Some("it has run_on: always".to_owned())
        } else if old.run_on == StepRunOn::Failure {
            Some("it runs after each failure".to_owned())
        } else {
            first(run, &old.undoes).map(|it| format!("it undoes step {it}"))
        }
    });
    if let Some(reason) = declared {
        return Some((reason, false));
    }
    let giver = first(next, &next.inputs_of(step)).or_else(|| first(run, &run.inputs_of(old?.1)));
    let reason = match (giver, old) {
        (Some(giver), _) => format!("its input from step {giver} changes"),
        (None, Some((_, old, _))) if old.for_each.is_some() != step.for_each.is_some() => {
            "the record cannot tell what is done, because it has got or lost its for_each"
                .to_owned()
        }
        (None, _) => format!("run {id} has done it"),
    };
    Some((reason, true))
}
