//! The progress of one run of a job with steps: [`WorkflowRun`].
//!
//! The run has an execution record of its own, without a node, which holds this progress. So
//! concurrency, limits, notifications and child jobs treat it like any other run. A step has one
//! [`Part`], or one for each element of its `for_each`. A part runs like a small job: it gets its
//! nodes, is retried, and ends.
//!
//! | module | contents |
//! |---|---|
//! | `decisions` | when steps begin, end, and do not run |
//! | `start`, `failures` | how late a run is, how it ends, and late results |
//! | `timeout` | the time limit of a round |
//! | `selection`, `repeat` | which steps run in another round, and what it keeps of the others |
//! | `identity` | which parts of two rounds are the same work |
//! | `hidden_calls` | removes the errors of called jobs that a reader cannot open |
//! | `doubt` | the steps that a lost cluster may have run |

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::collections::insertion::InsertAll as _;
use crate::id::{ExecutionId, NodeName, Revision};
use crate::model::options::steps::{Inherited, Source, Step, StepRunOn, Steps};
use crate::model::run_details::{LinkProgress, RunTimes, StepExecution};
use crate::model::run_values::{self, Datum, Values};
use crate::model::text_ends::head;
use crate::time::Wall;

mod decisions;
mod doubt;
mod error;
mod failures;
mod hidden_calls;
mod identity;
mod repeat;
mod selection;
mod start;
#[cfg(test)]
mod tests;
mod timeout;

pub use decisions::Event;
pub use error::WorkflowError;
use failures::Failure;
pub use failures::{Attempt, FailedOutput, FailureKind};
#[doc(hidden)]
pub use hidden_calls::cut_at_hidden_call;
pub use identity::ItemKey;
pub use repeat::{DoneMark, ROUNDS_MAX, RepeatFrom};
pub use start::Start;

/// The most bytes of the results and elements of one run.
pub const RUN_RESULTS_LEN_MAX: usize = 1 << 20;

/// The most parts of all steps of a run.
pub const PARTS_MAX: usize = 10_000;

/// The most bytes of the reason of a part. The record of its execution has all of it.
const REASON_LEN_MAX: usize = 200;

/// The definition with which a run began, and how far each step has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkflowRun {
    /// The steps, as the job had them when the round began.
    pub definition: Steps,
    #[doc(hidden)]
    pub inherited: Inherited,
    /// The revision of the job that had these steps.
    pub revision: Revision,
    /// The number of the round: 1, and one more for each repeat.
    pub round: u32,
    /// The time that the run is for.
    pub times: RunTimes,
    /// The values of the parameters.
    pub params: Values,
    /// The progress of each step, in the order of `definition`.
    pub steps: Vec<Arc<StepProgress>>,
    /// How often this round was cancelled. The second time ends steps with `run_on: always` too.
    pub cancels: u32,
    /// The number of bytes of all results and elements.
    #[doc(hidden)]
    pub results_len: usize,
    #[doc(hidden)]
    #[serde(default, rename = "edition@2")]
    pub edition: Edition,
    /// `None` until the round begins, and in [`Edition::Level9`].
    #[doc(hidden)]
    #[serde(default, rename = "start@2")]
    pub start: Option<Start>,
    /// The last time that a step or item of this run ended on its nodes.
    #[doc(hidden)]
    #[serde(default, rename = "progressed_at@2")]
    pub progressed_at: Option<Wall>,
    /// A handler that has undone steps because of a lost one, which then turned out a success.
    #[serde(default, rename = "rolled_back_by@2")]
    rolled_back_by: Option<usize>,
    /// The `timeout` that the job had when the round began.
    #[doc(hidden)]
    #[serde(default, rename = "timeout@2")]
    pub timeout: Option<Duration>,
    /// Whether the timeout has stopped the steps of this round.
    #[doc(hidden)]
    #[serde(default, rename = "has_timed_out@2")]
    pub has_timed_out: bool,
    /// The parts with an effect that an edit has taken out of the run, each with the name of its
    /// step. They count again if a later edit brings them back. Empty below level 12.
    #[doc(hidden)]
    #[serde(default, rename = "set_aside@2")]
    pub set_aside: Vec<(String, Part)>,
}

/// The rules of a round: those of the cluster's level when it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edition {
    /// A run knows only whether each part has succeeded.
    #[default]
    Level9,
    /// A run also knows when its work has started, and how and where its parts have failed.
    Level10,
}

/// State or result of a step, or of a part of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StepStatus {
    /// The step has not begun.
    #[default]
    Pending,
    /// The step runs, or waits for a node or an approval.
    Active,
    /// The step has succeeded.
    Succeeded,
    /// The step has failed, or was lost, missed or cancelled.
    Failed,
    /// The step was not meant to run.
    LeftOut,
    /// The step did not run because of a failure or a cancel.
    Blocked,
}

impl StepStatus {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::LeftOut => "left_out",
            Self::Blocked => "blocked",
        }
    }

    /// Returns whether it has ended.
    pub fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Active)
    }
}

/// How far a step has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepProgress {
    /// Its state or result.
    pub status: StepStatus,
    /// Why the step has failed or did not run.
    pub reason: String,
    /// The round in which it was decided; 0 if it is pending.
    pub round: u32,
    /// When the step was decided.
    pub began_at: Option<Wall>,
    /// When the step ended.
    pub ended_at: Option<Wall>,
    /// Its parts. A repeat keeps those that have succeeded.
    pub parts: Vec<Part>,
    /// The step whose failure blocks it.
    blocked_by: Option<usize>,
    /// Steps that count as its parents in this round, because it keeps those between them.
    also_after: Vec<usize>,
    #[serde(default, rename = "output@2")]
    output: Option<Box<FailedOutput>>,
    #[serde(default, rename = "mark@2")]
    mark: Option<Box<DoneMark>>,
    /// Whether it was undone before a round that has kept it.
    #[serde(default, rename = "is_undone@2")]
    is_undone: bool,
    /// Whether it is a kept approval, and the steps after it have changed since.
    #[serde(default, rename = "is_outdated@2")]
    is_outdated: bool,
}

/// One element of a step with `for_each`, or the whole of another step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Part {
    /// The element.
    pub item: Option<Datum>,
    /// Its state or result.
    pub status: StepStatus,
    /// Why it has failed.
    pub reason: String,
    /// Its first execution, which is the `group` of all its attempts.
    pub execution: Option<ExecutionId>,
    /// The nodes on which it has succeeded, each with its results, in the order of their names. A
    /// node comes twice if a retry has moved to it from another one.
    pub results: Vec<(NodeName, Arc<Values>)>,
    /// A repeat keeps these until the part begins again.
    #[serde(default, rename = "failures@2")]
    failures: Vec<Failure>,
    /// The nodes on which it has failed in the last round.
    #[serde(default, rename = "only_on@2")]
    only_on: Vec<NodeName>,
    /// The run of another job that it has called. A repeat of the failed part continues that run.
    #[doc(hidden)]
    #[serde(default, rename = "called@2")]
    pub called: Option<ExecutionId>,
}

impl Part {
    /// Returns the nodes that are left for a repeat if the part has succeeded on others.
    #[doc(hidden)]
    pub fn missing_nodes(&self) -> &[NodeName] {
        if self.results.is_empty() { &[] } else { &self.only_on }
    }

    fn len(&self) -> usize {
        let results = self.results.iter().map(|(_, results)| run_values::len_of(results));
        results.sum::<usize>() + self.item.as_ref().map_or(0, |item| item.json().len())
    }
}

/// Queries.
impl WorkflowRun {
    /// Returns what the execution of a step, or of one of its items, knows of the run `id`.
    #[doc(hidden)]
    pub fn step_execution(
        &self,
        id: ExecutionId,
        position: usize,
        part: Option<usize>,
    ) -> Option<StepExecution> {
        let (step, progress) = self.step(position)?;
        let missing = progress.parts.first().map(Part::missing_nodes).unwrap_or_default();
        Some(StepExecution {
            run: id,
            round: self.round,
            name: step.name.clone(),
            position,
            is_lost_cleanup: false,
            part: part.unwrap_or_default(),
            item: part.and_then(|part| progress.parts.get(part)?.item.clone()),
            nodes: if missing.is_empty() { self.nodes_for(step) } else { missing.to_vec() },
            is_approval: step.approval().is_some(),
            link: step.link().map(|_| LinkProgress::default()),
        })
    }

    /// Returns a run in which no step is decided.
    #[doc(hidden)]
    pub fn new(
        (definition, inherited, revision): (Steps, Inherited, Revision),
        times: RunTimes,
        params: Values,
    ) -> Self {
        let steps = vec![Arc::default(); definition.all().len()];

        Self {
            definition,
            inherited,
            revision,
            round: 1,
            times,
            params,
            steps,
            cancels: 0,
            results_len: 0,
            edition: Edition::default(),
            start: None,
            progressed_at: None,
            rolled_back_by: None,
            timeout: None,
            has_timed_out: false,
            set_aside: Vec::new(),
        }
    }

    /// Returns each step with its progress.
    pub fn iter(&self) -> impl Iterator<Item = (&Step, &StepProgress)> {
        self.definition.all().iter().zip(self.steps.iter().map(|progress| &**progress))
    }

    /// Returns the step at a position, with its progress.
    pub fn step(&self, at: usize) -> Option<(&Step, &StepProgress)> {
        Some((self.definition.all().get(at)?, self.steps.get(at)?))
    }

    /// Returns whether all steps have ended.
    pub fn has_ended(&self) -> bool {
        self.iter().all(|(_, progress)| progress.status.has_ended())
    }

    /// Returns the results of the step at `at` if it has succeeded. A step with `for_each`, or for
    /// several nodes, gives lists: in the order of the elements or of the names of the nodes. With
    /// `may_fail`, these lists have the results of the items or nodes that have succeeded.
    pub fn results_of(&self, at: usize) -> Values {
        let names = self.step(at).into_iter().flat_map(|(step, _)| step.results.keys());
        names.filter_map(|name| Some((name.clone(), self.result(at, name)?))).insert_all()
    }

    fn result(&self, at: usize, name: &str) -> Option<Datum> {
        let (step, progress) = self.step(at)?;
        if let Some(given) = progress.mark.as_ref().and_then(|mark| mark.results.get(name)) {
            return Some(given.clone());
        }
        let is_tolerated = step.may_fail
            && progress.status == StepStatus::Failed
            && self.edition == Edition::Level10;
        let is_whole = progress.status == StepStatus::Succeeded && progress.mark.is_none();
        let has_some = || progress.parts.iter().any(|part| !part.results.is_empty());
        if !(is_whole || ((is_tolerated || progress.mark.is_some()) && has_some())) {
            return None;
        }
        let all = progress.parts.iter().flat_map(|part| &part.results);
        let all: Vec<&Datum> = all.map(|(_, results)| results.get(name)).collect::<Option<_>>()?;
        match step.for_each.is_some() || self.definition.has_many_nodes(at, &self.inherited) {
            true => Some(Datum::list(all.into_iter())),
            false => all.first().copied().cloned(),
        }
    }

    /// Returns the value of a parameter or result.
    ///
    /// # Errors
    /// If there is none, with the reason.
    #[doc(hidden)]
    pub fn value(&self, source: &Source) -> Result<Datum, WorkflowError> {
        let (step, name) = match source {
            Source::Param(name) => {
                let missing = || WorkflowError::MissingParameter(source.clone());
                return self.params.get(name).cloned().ok_or_else(missing);
            }
            Source::Result(step, name) => (step, name),
        };
        let at = self.definition.find(step).map_err(WorkflowError::UnknownStep)?;
        self.result(at, name).ok_or_else(|| WorkflowError::MissingResult {
            value: source.clone(),
            step: step.clone(),
            ending: match self.step(at).map(|(_, it)| it.status) {
                Some(StepStatus::Failed) => "has failed",
                Some(StepStatus::LeftOut) => "was left out",
                Some(StepStatus::Blocked) => "was blocked",
                Some(_) | None => "has not given it",
            },
        })
    }

    /// Returns the steps that make the run fail.
    pub fn failures(&self) -> impl Iterator<Item = (&Step, &StepProgress)> {
        self.iter().filter(|(step, it)| it.status == StepStatus::Failed && !step.may_fail)
    }

    /// Returns the outcome that steps with `run_on: always` are told: that of all the others.
    #[doc(hidden)]
    pub fn outcome_so_far(&self) -> &'static str {
        let is_incomplete = self.edition == Edition::Level10
            && (self.rolled_back_by.is_some()
                || self.steps.iter().any(|it| it.status == StepStatus::Blocked));
        let mut failures = self.failures().chain(self.lost_in_stop());
        match is_incomplete || failures.any(|(step, _)| step.run_on != StepRunOn::Always) {
            _ if self.is_cut_short(|step| step.run_on != StepRunOn::Always) => {
                if self.has_timed_out { "failed" } else { "cancelled" }
            }
            true => "failed",
            false => "succeeded",
        }
    }

    /// Returns about how many bytes the run has in the history.
    pub(crate) fn weight(&self) -> usize {
        let of_step = |(step, progress): (&Step, &StepProgress)| {
            let settings = step.executor_config.iter().map(|(key, text)| key.len() + text.len());
            let parts =
                progress.parts.iter().map(|part| 32 + part.reason.len() + 64 * part.failures.len());
            let output = progress.output.as_ref().map_or(0, |it| it.text.len());
            128 + output + progress.reason.len() + settings.chain(parts).sum::<usize>()
        };
        self.results_len + self.set_aside_len() + self.iter().map(of_step).sum::<usize>()
    }

    /// Returns the output of the run: one line for each step, and what the failed one has printed.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        let line = |(step, it): (&Step, &StepProgress)| match (it.status, it.reason.as_str()) {
            (status, "") => format!("{}: {}\n", step.name, status.as_str()),
            (StepStatus::Failed, why) => format!("{}: failed: {why}\n", step.name),
            (_, why) => format!("{}: {why}\n", step.name),
        };
        let output = self.failed_output().filter(|(_, it)| !it.text.is_empty());
        let output =
            output.map(|(step, it)| format!("\noutput of step {}:\n{}", step.name, it.text));
        self.iter().map(line).chain(output).collect()
    }
}

/// Reports about the parts of steps. A part is given by the position of its step and its own.
impl WorkflowRun {
    fn part_mut(&mut self, (step, part): (usize, usize)) -> Option<&mut Part> {
        Arc::make_mut(self.steps.get_mut(step)?).parts.get_mut(part)
    }

    /// Notes the first execution of a part that has begun.
    #[doc(hidden)]
    pub fn on_opened(&mut self, part: (usize, usize), execution: ExecutionId) {
        if let Some(part) = self.part_mut(part) {
            part.execution = Some(execution);
            part.failures.clear();
        }
    }

    /// Notes the run of another job that a part has called.
    #[doc(hidden)]
    pub fn on_called(&mut self, part: (usize, usize), run: ExecutionId) {
        if let Some(part) = self.part_mut(part) {
            part.called = Some(run);
        }
    }

    /// Returns those of the `given` results that the step at `at` has declared.
    ///
    /// # Errors
    /// If one is missing, or they are too large.
    #[doc(hidden)]
    pub fn declared(&self, at: usize, given: &Values) -> Result<Values, WorkflowError> {
        let names = self.step(at).into_iter().flat_map(|(step, _)| step.results.keys());
        let take = |name: &String| match given.get(name) {
            Some(datum) => Ok((name.clone(), datum.clone())),
            None => Err(WorkflowError::ResultNotGiven(name.clone())),
        };
        let results: Values = names.map(take).try_insert_all()?;
        run_values::check_results(&results).map_err(WorkflowError::InvalidResults)?;
        self.check_room(run_values::len_of(&results)).map(|()| results)
    }

    fn check_room(&self, more: usize) -> Result<(), WorkflowError> {
        match self.results_len.saturating_add(more) {
            0..=RUN_RESULTS_LEN_MAX => Ok(()),
            _ => Err(WorkflowError::TooLarge { max: RUN_RESULTS_LEN_MAX }),
        }
    }

    /// Stores the results with which a part has succeeded on one node.
    #[doc(hidden)]
    pub fn on_success(&mut self, part: (usize, usize), node: &NodeName, results: &Values) {
        if let Some(part) = self.part_mut(part) {
            let at = part.results.partition_point(|(other, _)| other <= node);
            part.results.insert(at, (node.clone(), Arc::new(results.clone())));
            self.results_len = self.results_len.saturating_add(run_values::len_of(results));
        }
    }

    /// Notes why the last attempt of a part on a node did not succeed.
    #[doc(hidden)]
    pub fn on_failure(&mut self, part: (usize, usize), reason: &str) {
        if let Some(part) = self.part_mut(part).filter(|part| part.reason.is_empty()) {
            head(reason, REASON_LEN_MAX).clone_into(&mut part.reason);
        }
    }

    /// Notes that all executions of a part have ended.
    #[doc(hidden)]
    pub fn on_ended(&mut self, part: (usize, usize), has_succeeded: bool) {
        let Some(part) = self.part_mut(part) else { return };
        part.status = if has_succeeded { StepStatus::Succeeded } else { StepStatus::Failed };
        if has_succeeded {
            part.reason.clear();
            part.failures.clear();
        }
    }
}
