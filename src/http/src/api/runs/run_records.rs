//! Reads the records of runs from the execution history: [`load`], [`newest`], [`job_of`].

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::run_values::Values;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::error::ApiError;
use crate::{ApiCall, mismatch};

/// Number of executions in one read of the history.
const PAGE_LEN: u64 = 1_000;

/// Maximum number of executions that one call reads: two rounds of the largest workflow.
const READ_MAX: u64 = 20_000;

/// Number of jobs whose histories are searched at the same time.
const SEARCHES_AT_ONCE: usize = 16;

/// The executions of one run, oldest first.
pub(crate) struct Run {
    /// The first execution that the history has. In a workflow it is the record of the whole run.
    pub(crate) record: Arc<Execution>,
    /// The other executions: those of steps, or of other nodes and attempts.
    pub(crate) others: Vec<Arc<Execution>>,
}

impl Run {
    /// Returns the run of these executions, if there are any.
    fn of(mut all: Vec<Arc<Execution>>) -> Option<Self> {
        // New executions shift the pages, so one can be read twice.
        all.sort_by_key(|execution| Reverse(execution.id));
        all.dedup_by_key(|execution| execution.id);
        let execution = all.pop()?;
        all.reverse();
        Some(Self { record: execution, others: all })
    }

    /// Returns all executions.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Execution>> + Clone {
        std::iter::once(&self.record).chain(&self.others)
    }

    /// Returns all executions, to be changed.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Arc<Execution>> {
        std::iter::once(&mut self.record).chain(&mut self.others)
    }
}

/// Reads the id of a run or of an execution. An invalid one becomes an id that nothing has.
pub(crate) fn id(text: &str) -> ExecutionId {
    text.strip_prefix("run-").unwrap_or(text).parse().unwrap_or_default()
}

/// Returns the values of the parameters of a run.
pub(crate) fn params_of(execution: &Execution) -> Option<&Values> {
    let of_round = execution.course.workflow.as_ref().map(|run| &run.params);
    of_round.or(execution.course.request.as_ref().map(|request| &request.params))
}

/// Returns the execution with this id, or the record of the whole run if it belongs to a step.
pub(crate) async fn record(
    asked: &ApiCall,
    job: &JobName,
    text: &str,
) -> Result<Arc<Execution>, ApiError> {
    let one = async |id| {
        let page = asked.executions(ApiCall::deadline(), job, Select::One(id)).await?;
        let missing = || ApiError::NoExecution { job: job.to_string(), execution: text.into() };
        page.rows.into_iter().next().ok_or_else(missing)
    };
    let found = one(id(text)).await?;
    if found.course.step.is_some() { one(found.run()).await } else { Ok(found) }
}

/// Returns the run of the execution with this id. Of the outputs only that of a workflow's own
/// record is read.
pub(crate) async fn load(asked: &ApiCall, job: &JobName, text: &str) -> Result<Run, ApiError> {
    let execution = record(asked, job, text).await?;
    let (run, mut found, mut skip) = (execution.run(), Vec::new(), 0);
    let has_steps = execution.course.workflow.is_some();
    for _ in 0..=READ_MAX / PAGE_LEN {
        let select = match has_steps {
            true => Select::StepsOf { run, skip, limit: PAGE_LEN },
            false => Select::WithoutSteps { skip, limit: PAGE_LEN },
        };
        let page = asked.executions(ApiCall::deadline(), job, select).await?;
        // The latest rounds matter most.
        if has_steps && skip == 0 && page.total > READ_MAX {
            skip = page.total - READ_MAX;
            continue;
        }
        skip += PAGE_LEN;
        let is_last =
            skip >= page.total || page.rows.last().is_none_or(|execution| execution.id <= run);
        found.extend(page.rows.into_iter().filter(|execution| execution.run() == run));
        if is_last {
            break;
        }
    }
    Ok(match has_steps {
        true => Run { record: execution, others: found },
        false => Run::of(found).unwrap_or(Run { record: execution, others: Vec::new() }),
    })
}

/// Returns what was `read` from the history. If that has failed, returns the active executions of
/// the run, provided that their job was deleted. Only the state still has those.
pub(crate) fn or_of_deleted_job(
    read: Result<Run, ApiError>,
    state: &State,
    job: &JobName,
    text: &str,
) -> Result<Run, ApiError> {
    read.or_else(|error| {
        let (id, created) = (id(text), state.job(job).map(|job| job.created));
        let run = state.live_execution(id).map_or(id, |execution| execution.run());
        let left = state.live().filter(|it| it.job == *job && Some(it.job_created) != created);
        Run::of(left.filter(|it| it.run() == run).cloned().collect()).ok_or(error)
    })
}

/// Returns the `count` newest runs of a job, newest first, without the executions of steps.
pub(crate) async fn newest(
    asked: &ApiCall,
    job: &JobName,
    count: usize,
) -> Result<Vec<Run>, ApiError> {
    let mut runs = BTreeMap::<Reverse<ExecutionId>, Vec<Arc<Execution>>>::new();
    let (mut skip, mut limit) = (0, (count as u64).clamp(1, PAGE_LEN));
    while skip < READ_MAX {
        let select = Select::WithoutSteps { skip, limit };
        let page = asked.executions(ApiCall::deadline(), job, select).await?;
        let oldest = page.rows.last().map(|execution| execution.id).unwrap_or_default();
        page.rows.into_iter().for_each(|execution| {
            runs.entry(Reverse(execution.group)).or_default().push(execution)
        });
        (skip, limit) = (skip + limit, (limit * 2).min(PAGE_LEN));
        // A run is complete when its first execution was read.
        if skip >= page.total || runs.range(..=Reverse(oldest)).count() >= count {
            break;
        }
    }
    Ok(runs.into_values().take(count).filter_map(Run::of).collect())
}

/// Returns the job that has the execution with this id. The history is sorted by job, so the jobs
/// are searched one by one: workflows first, and those that have run last.
pub(crate) async fn job_of(
    asked: &ApiCall,
    state: &State,
    text: &str,
) -> Result<JobName, ApiError> {
    let (id, until) = (id(text), ApiCall::deadline());
    // The run of a deleted job is in no history, and its first execution may have ended.
    if let Some(open) = state.live_execution(id).or_else(|| state.live().find(|it| it.run() == id))
    {
        return Ok(open.job.clone());
    }
    let mut jobs: Vec<_> = state.jobs().filter(|job| job.created <= id.claim).collect();
    jobs.sort_by_key(|job| Reverse((job.spec.is_workflow(), job.last_success.max(job.last_error))));
    let names: Vec<JobName> = jobs.iter().map(|job| job.spec.name.clone()).collect();
    // The history of this server is at least as new as the state that it has returned.
    let (select, consistency) = (Select::One(id), Consistency::Stale);
    let read = |job: JobName| async move {
        (job.clone(), asked.ask(until, Request::Executions { job, select, consistency }).await)
    };
    let mut replies = stream::iter(names).map(read).buffered(SEARCHES_AT_ONCE);
    while let Some((job, reply)) = replies.next().await {
        match reply {
            Ok(Reply::Executions(page)) if !page.rows.is_empty() => return Ok(job),
            Ok(Reply::Executions(_)) | Err(RequestError::JobNotFound(_)) => {}
            Ok(other) => return Err(mismatch(&other)),
            Err(_) if Instant::now() >= until => {
                return Err(ApiError::BadRequest(format!(
                    "there are too many jobs to search for the run {id}: name its job, with --job \
                     or as /v1/jobs/NAME/runs/{id}"
                )));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(ApiError::NotFound(format!("run {text:?} not found")))
}
