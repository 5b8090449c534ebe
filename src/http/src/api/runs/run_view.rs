//! A run with its steps and executions, as the API shows it: [`RunView`].

use cronclave_scheduler::verdict::decisive_execution;

use std::collections::BTreeMap;

use chrono::Timelike;
use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::options::steps::{Step, StepRunOn};
use cronclave_jobs::model::run_values::as_json;
use cronclave_jobs::model::workflow_run::{StepProgress, WorkflowRun};
use cronclave_schedule::Zone;
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::ExecutionView;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use super::run_records::{Run, params_of};

/// One occurrence of a job: all its steps, nodes and attempts.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Run")]
pub(crate) struct RunView<'a> {
    /// The id of the run.
    id: String,
    /// The name of the job.
    job: &'a str,
    /// The scheduled time that the run is for.
    time: String,
    /// The same in the job's time zone, for people.
    local_time: String,
    /// When the run should start.
    due: String,
    /// What caused the run: `schedule`, `manual` or `parent`.
    trigger: &'static str,
    /// State or result, as for an execution.
    outcome: &'static str,
    /// Why the run did not succeed or did not start.
    reason: &'a str,
    /// Whether the run was cancelled. Steps with `run_on: always` may still run.
    cancelled: bool,
    /// When the run, or its last round, started.
    started_at: Option<String>,
    /// When the run ended.
    finished_at: Option<String>,
    /// The values of the job's parameters.
    params: Value,
    /// The revision of the job with which the run, or its last round, began.
    revision: u64,
    /// 1, and one more for each repeat.
    round: u32,
    /// The results of the rounds before that one, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    earlier_rounds: Vec<RoundView>,
    /// The backfill that has created the run.
    backfill: Option<String>,
    /// The run of another job whose step has started this run.
    #[serde(skip_serializing_if = "Option::is_none")]
    called_by: Option<String>,
    /// The steps of a workflow, in the order of its file. Empty until the run begins.
    steps: Vec<StepView<'a>>,
    /// The executions that belong to no step, oldest first.
    executions: Vec<ExecutionView<'a>>,
}

/// A round of a run that another one has followed.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "EarlierRound")]
struct RoundView {
    /// How the round ended.
    outcome: &'static str,
    /// The beginning of its reason.
    reason: String,
    /// The time at which the round ended.
    finished_at: Option<String>,
}

/// A step in a run.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "RunStep")]
struct StepView<'a> {
    /// The name of the step.
    name: &'a str,
    /// The steps after which it is decided.
    parents: Vec<&'a str>,
    /// `pending`, `active`, `succeeded`, `failed`, `left_out` or `blocked`.
    status: &'static str,
    /// Whether it has failed because work was lost, which may have had its effect.
    lost: bool,
    /// Why the step has failed or did not run.
    reason: &'a str,
    /// Whether its failure counts as a success for its children and for the run.
    may_fail: bool,
    /// The round in which it was decided; 0 if it is pending.
    round: u32,
    /// When the step was decided.
    started_at: Option<String>,
    /// When the step ended.
    finished_at: Option<String>,
    /// Its results, if it has succeeded.
    results: Value,
    /// The elements of its `for_each`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    items: Vec<ItemView<'a>>,
    /// The settings of an approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    approval: Option<ApprovalView<'a>>,
    /// The job that the step runs or waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    job: Option<String>,
    /// The runs of that job that the step has started, in the order of its elements.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    called_runs: Vec<String>,
    /// Its executions of all rounds, oldest first, without output. Empty in a list of runs.
    executions: Vec<ExecutionView<'a>>,
}

/// An element of a `for_each` in a run.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "RunItem")]
struct ItemView<'a> {
    /// The element.
    item: Value,
    /// As the status of a step.
    status: &'static str,
    /// Whether it has failed because its work was lost.
    lost: bool,
    /// Why it has failed.
    reason: &'a str,
}

/// A step that waits for the decision of a person.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "RunApproval")]
struct ApprovalView<'a> {
    /// The role that decides. If it is empty, any operator of the job does.
    role: &'a str,
    /// The question for people.
    question: &'a str,
    /// When the step fails without a decision; `null` unless it waits.
    expires_at: Option<String>,
}

/// Why a run has no known result, although all executions that are left have succeeded.
const CLEARED: &str = "the results of its other nodes were deleted with the history of the job";

/// Why such a run is known not to have succeeded.
const DELETED: &str = "on another node, whose record the history has deleted";

impl<'a> RunView<'a> {
    /// Returns the view of a run of a job with this time zone.
    pub(crate) fn new(run: &'a Run, state: &State, zone: &Zone) -> Self {
        let execution = &*run.record;
        let own: Vec<&Execution> = run
            .all()
            .map(|execution| &**execution)
            .filter(|execution| execution.course.step.is_none())
            .collect();
        let decisive = decisive_execution(&own).unwrap_or(execution);
        let started_at = own.iter().filter_map(|execution| execution.started_at).min();
        let outcome = match decisive.outcome {
            Outcome::Claimed
                if started_at.is_none() && own.iter().all(|it| it.course.awaits_slots) =>
            {
                Outcome::Waiting
            }
            Outcome::Claimed => Outcome::Running,
            Outcome::Running
                if execution.work_start().is_some_and(|it| it.latest.is_none())
                    && !execution.reason.is_empty() =>
            {
                Outcome::Waiting
            }
            _ if decisive.outcome.is_open() && started_at.is_some() => Outcome::Running,
            _ if decisive.is_spare() && !decisive.outcome.is_open() => Outcome::Succeeded,
            Outcome::Running
            | Outcome::Waiting
            | Outcome::Succeeded
            | Outcome::Failed
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Lost
            | Outcome::Cancelled => decisive.outcome,
        };
        let (outcome, reason) = match outcome == Outcome::Succeeded {
            true => beyond_records(state, &own).unwrap_or((outcome, "")),
            false => (outcome, decisive.reason.as_str()),
        };
        let finished_at = own.iter().filter_map(|execution| execution.finished_at).max();
        let workflow = execution.course.workflow.as_deref();
        Self {
            id: execution.run().to_string(),
            job: execution.job.as_str(),
            time: execution.time().to_string(),
            local_time: local_text(execution.time(), zone),
            due: execution.due.to_string(),
            trigger: execution.trigger.as_str(),
            outcome: outcome.as_str(),
            reason,
            cancelled: own.iter().any(|execution| execution.course.cancelled.is_some()),
            started_at: text(started_at),
            finished_at: text(finished_at.filter(|_| !outcome.is_open())),
            params: params_of(execution).map_or_else(|| json!({}), as_json),
            revision: execution.revision.0,
            round: workflow.map_or(1, |it| it.round),
            earlier_rounds: execution
                .earlier_rounds()
                .iter()
                .map(|it| RoundView {
                    outcome: it.outcome.as_str(),
                    reason: it.reason.clone(),
                    finished_at: it.finished_at.map(|at| at.to_string()),
                })
                .collect(),
            backfill: execution.backfill().map(|id| id.to_string()),
            called_by: execution.caller().map(|it| it.run.to_string()),
            steps: workflow.map(|it| steps(it, run)).unwrap_or_default(),
            executions: own.into_iter().map(ExecutionView::from).collect(),
        }
    }
}

/// Returns the outcome and the reason of a run that is no success, although its `records` are.
fn beyond_records(state: &State, records: &[&Execution]) -> Option<(Outcome, &'static str)> {
    let is_cleared = records.iter().any(|it| it.course.lacks_other_nodes);
    let known = state.deleted_failure(records).map(|it| (it, DELETED));
    known.or(is_cleared.then_some((Outcome::Lost, CLEARED)))
}

fn steps<'a>(workflow: &'a WorkflowRun, run: &'a Run) -> Vec<StepView<'a>> {
    let mut by_step = BTreeMap::<&str, Vec<&Execution>>::new();
    for execution in &run.others {
        let name = execution.course.step.as_ref().map_or("", |step| step.name.as_str());
        by_step.entry(name).or_default().push(execution);
    }
    let view = |(at, (step, progress)): (usize, (&'a Step, &'a StepProgress))| {
        let parents = step.parents.iter().filter_map(|at| workflow.step(*at));
        let items = progress.parts.iter().filter_map(|part| {
            let (item, status) = (part.item.as_ref()?.value(), part.status.as_str());
            Some(ItemView { item, status, lost: part.is_lost(), reason: &part.reason })
        });
        let approval = step.approval().map(|it| {
            let since = progress.began_at.filter(|_| !progress.status.has_ended());
            let open = by_step
                .get(step.name.as_str())
                .and_then(|it| it.last())
                .filter(|it| it.outcome.is_open());
            let of_run = run.record.times_out_at().filter(|_| step.run_on != StepRunOn::Always);
            let others = open.map(|it| it.not_before).into_iter().chain(of_run);
            let expires_at = text(since.map(|since| others.fold(since + it.timeout, Wall::min)));
            ApprovalView { role: it.role, question: it.question, expires_at }
        });
        let executions = by_step.remove(step.name.as_str()).unwrap_or_default();
        StepView {
            name: &step.name,
            parents: parents.map(|(parent, _)| parent.name.as_str()).collect(),
            status: progress.status.as_str(),
            lost: progress.is_lost(),
            reason: &progress.reason,
            may_fail: step.may_fail,
            round: progress.round,
            started_at: text(progress.began_at),
            finished_at: text(progress.ended_at),
            results: as_json(&workflow.results_of(at)),
            items: items.collect(),
            job: step.link().map(|it| it.job.to_string()),
            called_runs: progress
                .parts
                .iter()
                .filter_map(|it| Some(it.called?.to_string()))
                .collect(),
            approval,
            executions: executions.into_iter().map(ExecutionView::from).collect(),
        }
    };
    workflow.iter().enumerate().map(view).collect()
}

fn text(time: Option<Wall>) -> Option<String> {
    time.map(|time| time.to_string())
}

/// Returns a time for people, such as `Thu 2026-12-24 02:30 CET`.
pub(crate) fn local_text(time: Wall, zone: &Zone) -> String {
    let local = zone.local(time);
    let form = if local.second() == 0 { "%a %Y-%m-%d %H:%M" } else { "%a %Y-%m-%d %H:%M:%S" };
    format!("{} {}", local.format(form), zone.abbreviation(time))
}
