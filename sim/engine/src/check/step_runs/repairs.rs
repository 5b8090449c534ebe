//! No process starts for work that has succeeded, was marked as done or was lost, unless a client
//! insists. Clients with the feature `careful` never insist on lost work, with any command, and
//! only with the feature `whole` on finished work. With `no-repeats` they do not even agree to the
//! repeats that a plan lists.
//!
//! This checker knows no plan of the product, and neither an edit of a job nor the deletion of its
//! history is a consent.

use std::collections::BTreeMap;

use cronclave_core::id::{ExecutionId, LogIndex, NodeName, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::jobs::options::steps::{StepRunOn, Steps};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::StepRuns;
use super::pieces::{Names, Piece, Place};
use super::reruns::have_same_params;
use super::rounds::StepRecords;
use crate::check::Setup;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::terms::roots_of;
use crate::check::violations::Judge;

/// The first attempts of a piece of work.
pub(super) type Tries = BTreeMap<ExecutionId, Try>;

/// The runs that have a mark for a piece of work, each with the entry that has made it.
type Marks = BTreeMap<ExecutionId, LogIndex>;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    pub(super) names: Names,
    pub(super) pieces: BTreeMap<Piece, Tries>,
    /// The whole times and whole steps that are marked as done.
    marks: BTreeMap<Piece, Marks>,
    /// The origin of the last round of each run.
    pub(super) origins: BTreeMap<ExecutionId, Origin>,
    /// The piece and the first attempt of each execution.
    attempts: BTreeMap<ExecutionId, (Piece, ExecutionId)>,
}

/// Why a round of a run exists.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    /// The steps that have called it. Its work stays theirs if a client reruns it.
    pub(super) above: Piece,
    round: usize,
    /// The run above it that no step has called, and whether that was started by hand.
    top: (ExecutionId, bool),
    /// The entry that has opened it or its first caller, if that is a rerun.
    pub(super) requested: Option<LogIndex>,
    /// That entry for the first of its parents, and the backfill that has led to it.
    pub(super) cause: Option<(LogIndex, Option<ExecutionId>)>,
    follows_parent: bool,
    /// The number of steps above the run that a client has rerun without them: it or a caller.
    absent_callers: usize,
    /// Whether it is part of a step that runs again without consent, such as a cleanup.
    may_repeat: bool,
    /// The newest execution of a step before its own, or before one of its callers.
    input: Option<ExecutionId>,
    /// The versions of its callers, and of its own job.
    pub(super) revisions: Vec<Revision>,
}

/// A first attempt with its retries.
#[derive(Debug)]
pub(super) struct Try {
    run: ExecutionId,
    group: ExecutionId,
    node: NodeName,
    /// Its last attempt, the outcome of that, and the entry that has recorded it.
    pub(super) last: ExecutionId,
    pub(super) outcome: Outcome,
    pub(super) since: LogIndex,
    pub(super) has_started: bool,
    /// The entry with which its newest attempt, a retry, has failed on a node.
    pub(super) retry_failed: Option<LogIndex>,
    /// Whether its group is for all nodes of the piece.
    is_whole: bool,
    pub(super) origin: Origin,
}

/// Returns whether a step is neither a handler nor a cleanup, and no step takes back its effect.
fn is_lasting(steps: &Steps, at: usize) -> bool {
    let all = steps.all();
    !matches!(all[at].run_on, StepRunOn::Always | StepRunOn::Failure)
        && all.iter().all(|it| !it.undoes.contains(&at))
}

/// Returns whether each scheduled time has one run of this job. A handler runs for each failure,
/// and independent parents each have their own times.
pub(super) fn has_one_run_a_time(state: &State, execution: &Execution) -> bool {
    state.job(&execution.job).is_some_and(|it| it.spec.rules().run_on != RunOn::Failure)
        && roots_of(state, &execution.job).len() <= 1
        && execution.course.with.is_none()
}

/// Returns a try that `counts`, and whose work a start on `node` does again.
pub(super) fn repeated<'a>(
    tries: &'a Tries,
    node: &NodeName,
    counts: impl Fn(&Try) -> bool,
) -> Option<&'a Try> {
    tries.values().filter(|it| counts(it)).find(|it| {
        let mut group = tries.values().filter(|other| other.group == it.group);
        let may_be_done = |it: &Try| matches!(it.outcome, Outcome::Succeeded | Outcome::Lost);
        it.node == *node || (it.is_whole && group.all(may_be_done))
    })
}

impl StepRuns {
    /// Notes what an entry says about pieces of work.
    pub(super) fn follow_work(&mut self, actual: &Actual, setup: &Setup) {
        let (state, index) = (&actual.after, actual.after.applied().unwrap_or_default());
        actual.changes.iter().for_each(|change| self.repairs.names.on_change(state, change, setup));
        for execution in actual.records.values().filter(|_| state.level() >= Level(11)) {
            if execution.course.step.is_none() {
                self.follow_run(state, execution, index);
            }
            let before = execution.course.after.filter(|_| execution.is_retry());
            if let Some(known) = self.repairs.attempts.get(&before.unwrap_or(execution.id)).cloned()
            {
                let tries = self.repairs.pieces.get_mut(&known.0);
                if let Some(it) = tries.and_then(|it| it.get_mut(&known.1))
                    && it.outcome != Outcome::Succeeded
                {
                    if execution.is_retry() && execution.id >= it.last {
                        let has_run = execution.node.is_some();
                        it.retry_failed =
                            (has_run && execution.outcome == Outcome::Failed).then_some(index);
                    }
                    (it.last, it.outcome, it.since) = (execution.id, execution.outcome, index);
                }
                self.repairs.attempts.insert(execution.id, known);
            } else if before.is_none() {
                self.add_try(execution, index);
            }
        }
    }

    /// Notes the origin and the marks of a round that begins.
    fn follow_run(&mut self, state: &State, run: &Execution, index: LogIndex) -> Option<()> {
        let (round, known) = (run.earlier_rounds().len(), self.repairs.origins.get(&run.group));
        if known.is_some_and(|it| it.round >= round) {
            return None;
        }
        let is_by_hand = round == 0 && self.is_by_hand(run);
        let top = known.map_or((run.group, is_by_hand), |it| it.top);
        // A call that does its work anew, as in a cleanup, still does so if a client reruns it.
        let (may_repeat, input) = known.map_or((false, None), |it| (it.may_repeat, it.input));
        let (known, job) = (known.map(|it| it.above.clone()), state.job(&run.job)?);
        let number = self.repairs.names.job(&run.job, run.job_created);
        let was_called = run.course.request.as_ref().is_some_and(|it| it.was_called);
        let origin = match run.caller() {
            Some(caller) => {
                let step = self.records.get(&caller.step)?.clone();
                let (above, origin) = self.piece_of(&step)?;
                Origin { above, round, ..origin }
            }
            // The work of a call whose caller is unknown is not that of the job's own time.
            None if known.is_none() && (was_called || !has_one_run_a_time(state, run)) => {
                return None;
            }
            None => {
                if run.trigger == Trigger::Schedule && round == 0 {
                    self.repairs.names.on_regular_run(state, job, run.time());
                }
                let time = self.repairs.names.period(state, (job, number), run.time());
                let twin = self.repairs.names.twin(number, run);
                let follows_parent = run.trigger == Trigger::Parent && round == 0;
                let parent = run.course.after.filter(|_| follows_parent);
                let parent = parent.and_then(|it| self.repairs.origins.get(&it)?.cause);
                let requested = run.is_rerun().then_some(index);
                let absent_callers = known.as_ref().map_or(0, |it| it.places.len());
                Origin {
                    above: known.unwrap_or(Piece { time, twin, places: Vec::new() }),
                    round,
                    top,
                    requested,
                    cause: requested.map(|it| parent.unwrap_or((it, run.backfill()))),
                    follows_parent,
                    absent_callers,
                    may_repeat,
                    input,
                    revisions: Vec::new(),
                }
            }
        };
        let marked = match &run.course.workflow {
            Some(round) => round.marks().map(|it| Some(it.step.clone())).collect(),
            None => Vec::from_iter(run.mark().map(|_| None)),
        };
        for step in marked {
            let piece = origin.above.with(Place { job: number, step, item: None });
            self.repairs.marks.entry(piece).or_default().entry(run.group).or_insert(index);
        }
        self.repairs.origins.insert(run.group, origin);
        Some(())
    }

    /// Returns whether a run is a manual one without `--for`, or follows such a run as a child.
    fn is_by_hand(&self, run: &Execution) -> bool {
        let parent = run.course.after.filter(|_| run.trigger == Trigger::Parent);
        match parent.and_then(|it| self.records.get(&it)) {
            Some(parent) => parent.earlier_rounds().is_empty() && self.is_by_hand(parent),
            None => run.is_manual() && run.chosen_time().is_none(),
        }
    }

    fn piece_of(&mut self, execution: &Execution) -> Option<(Piece, Origin)> {
        let mut origin = self.repairs.origins.get(&execution.run())?.clone();
        let number = self.repairs.names.job(&execution.job, execution.job_created);
        let piece = origin.above.below(number, execution, self.records.get(&execution.run())?);
        if let Some(step) = &execution.course.step {
            let rounds = &self.runs.get(&step.run)?.rounds;
            let versions = rounds.values().map(|it| &it.definition);
            let versions = versions.filter_map(|it| Some((it, it.find(&step.name).ok()?)));
            let before = versions.clone().flat_map(|(steps, at)| {
                steps.before(at).into_iter().map(|it| &steps.all()[it].name)
            });
            let before =
                before.flat_map(|name| rounds.values().filter_map(|it| it.steps.get(name)));
            origin.input = origin.input.max(before.filter_map(StepRecords::newest).max());
            origin.may_repeat |= versions.clone().any(|(steps, at)| !is_lasting(steps, at));
        }
        origin.revisions.push(execution.revision);
        Some((piece, origin))
    }

    fn add_try(&mut self, execution: &Execution, since: LogIndex) -> Option<()> {
        let node = execution.node.as_ref()?.name.clone();
        let (piece, origin) = self.piece_of(execution)?;
        let (group, last, outcome) = (execution.group, execution.id, execution.outcome);
        let is_whole = execution.required_nodes().is_empty();
        let new = Try {
            run: execution.run(),
            group,
            node,
            last,
            outcome,
            since,
            has_started: false,
            retry_failed: None,
            is_whole,
            origin,
        };
        self.repairs.pieces.entry(piece.clone()).or_default().insert(execution.id, new);
        self.repairs.attempts.insert(execution.id, (piece, execution.id));
        Some(())
    }

    /// The process of an execution starts.
    pub(crate) fn check_repair(
        &mut self,
        judge: &mut Judge,
        id: ExecutionId,
        setup: &Setup,
        has_all_records: bool,
    ) -> Option<()> {
        let (piece, first) = self.repairs.attempts.get(&id)?;
        self.repairs.pieces.get_mut(piece)?.get_mut(first)?.has_started = true;
        let own = self.repairs.pieces.get(piece)?.get(&id)?;
        if !setup.is_careful || !has_all_records {
            return None;
        }
        let has_other_params = |run: &ExecutionId| {
            let both = self.records.get(run).zip(self.records.get(&own.run));
            both.is_some_and(|(one, other)| !have_same_params(one, other))
        };
        let wrong = self.repairs.wrong_start(piece, own, setup, has_other_params)?;
        let execution = self.records.get(&id)?.clone();
        self.report(judge, &execution, wrong);
        Some(())
    }
}

impl Repairs {
    /// Returns what a rerun must not do again with this start; `None` if it is no rerun.
    fn wrong_start(
        &self,
        piece: &Piece,
        own: &Try,
        setup: &Setup,
        has_other_params: impl Fn(&ExecutionId) -> bool,
    ) -> Option<Option<String>> {
        let (requested, tries) = (own.origin.requested?, self.pieces.get(piece)?);
        // Which children follow is decided before their parent runs.
        let is_known = |it: &Try| {
            it.since < requested && (!own.origin.follows_parent || it.origin.requested.is_none())
        };
        let may_repeat = setup.may_repeat_whole || own.origin.may_repeat;
        let is_marked = self.mark_of(piece).is_some_and(|it| it < requested);
        // The work that a marked step has called counts as finished for that step.
        // So it does for a run that the step has called after the mark.
        let is_caller_marked = piece.callers().enumerate().any(|(depth, it)| {
            let before = if depth < own.origin.absent_callers { own.run.claim } else { requested };
            self.marks_of_step(&it).any(|(_, at)| *at < before)
        });
        // A plan lists a step with a new input, and work of which the record cannot tell. The
        // record does tell what the round before has done.
        let is_listed = |it: &Try| {
            let is_of_last_round = (it.run, it.origin.round + 1) == (own.run, own.origin.round);
            Some(it.group) < own.origin.input
                || (it.origin.revisions != own.origin.revisions && !is_of_last_round)
        };
        let counts = |it: &Try| {
            // A manual run of a child asks for all work of its time, whatever older runs do.
            let is_asked_for = own.origin.top.1 && it.origin.top.0 < own.origin.top.0;
            let is_allowed = may_repeat
                || it.origin.may_repeat
                || is_asked_for
                || (setup.allows_repeats && (is_listed(it) || has_other_params(&it.run)));
            (it.outcome == Outcome::Lost && !is_marked && !(is_caller_marked && is_allowed))
                || (it.outcome == Outcome::Succeeded && !is_allowed)
        };
        let is_only_caller_marked = || {
            let is_step_marked = self.marks_of_step(piece).any(|(_, at)| *at < requested);
            Exemption::CallerMarked.allows(own.origin.absent_callers > 0 && !is_step_marked)
        };
        // The mark of a step belongs to its run. A client that agrees to repeats can begin the time
        // anew with other defaults, and nothing of the old run is kept.
        let is_kept = |run: &ExecutionId| !(setup.allows_repeats && has_other_params(run));
        let mut kept =
            self.marks_of_time(piece).chain(self.marks_of_step(piece).filter(|it| is_kept(it.0)));
        let has_kept_mark = kept.any(|(_, at)| *at < requested);
        let wrong = repeated(tries, &own.node, |it| is_known(it) && counts(it))
            .map(|it| format!("{} has {}", it.last, it.outcome.as_str()))
            .or_else(|| {
                (has_kept_mark && !may_repeat && !is_only_caller_marked())
                    .then(|| "it is marked as done".to_owned())
            });
        Some(wrong.map(|why| format!("starts {piece} again without consent, though {why}")))
    }

    /// Returns the entry that has marked the time of a piece as done, or its step.
    pub(super) fn mark_of(&self, piece: &Piece) -> Option<LogIndex> {
        self.marks_of_time(piece).chain(self.marks_of_step(piece)).map(|(_, at)| *at).min()
    }

    fn marks_of_time(&self, piece: &Piece) -> impl Iterator<Item = (&ExecutionId, &LogIndex)> {
        let marks = piece.places.first().and_then(|first| {
            let places = vec![Place { job: first.job, step: None, item: None }];
            self.marks.get(&Piece { places, ..*piece })
        });
        marks.into_iter().flatten()
    }

    fn marks_of_step(&self, piece: &Piece) -> impl Iterator<Item = (&ExecutionId, &LogIndex)> {
        let marks = piece.places.split_last().and_then(|(last, above)| {
            let places = [above, &[Place { item: None, ..last.clone() }]].concat();
            self.marks.get(&Piece { places, ..*piece })
        });
        marks.into_iter().flatten()
    }
}
