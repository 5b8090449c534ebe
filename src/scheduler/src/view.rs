//! Jobs and executions as the API returns them: the JSON of Dkron, followed by fields of Cronclave.
//!
//! Dkron writes Go's zero time for "none" in `next`, `started_at` and `finished_at`, and so does
//! this module.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::collections::string_map::StringMap;
use crate::dispatch::timing::Schedules;
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::{Job, JobSpec};
pub use crate::model::options::table::{MisfireView, RulesView};
use crate::model::run_status::JobStatus;
use crate::model::run_values::{Datum, as_json};
use crate::state::State;
use crate::time::Wall;

/// Go's zero time, as it appears in JSON.
const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// The type of times in the API description.
type Time = chrono::DateTime<chrono::Utc>;

/// A job: its definition, and what the cluster knows about it.
#[derive(Clone, Debug, JsonSchema, Serialize)]
#[schemars(rename = "Job")]
#[expect(
    missing_docs,
    reason = "the fields are those of JobSpec and Job, where they are explained"
)]
pub struct JobView<'a> {
    /// The name again. The framework of Dkron's web page needs it.
    pub id: &'a str,
    pub name: &'a str,
    pub displayname: &'a str,
    /// Time zone of the schedule, as an IANA name. If it is empty, the cluster's default is used.
    pub timezone: &'a str,
    /// When the job runs: a cron expression, `@every 1h30m`, `@daily`, `@at` with a time, or
    /// `@manually`.
    pub schedule: &'a str,
    pub owner: &'a str,
    pub owner_email: &'a str,
    /// Number of executions that succeeded.
    pub success_count: u64,
    /// Number of executions that did not succeed.
    pub error_count: u64,
    /// When an execution last succeeded.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<Time>")]
    pub last_success: Option<Wall>,
    /// When an execution last ended without success.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<Time>")]
    pub last_error: Option<Wall>,
    /// Whether the job is disabled. A disabled job does not run by its schedule.
    pub disabled: bool,
    /// Tags of the nodes that run the job: `value` or `value:count`. Without tags every node runs
    /// it.
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub tags: Option<&'a StringMap>,
    /// Free key-value pairs. They serve as labels for filters, limits, pauses and roles.
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub metadata: Option<&'a StringMap>,
    /// How often an execution that failed or was lost is tried again.
    pub retries: u32,
    /// The jobs that run after this one. It is `null` if there are none, and in answers to requests
    /// that change the job.
    pub dependent_jobs: Option<Vec<&'a str>>,
    /// The first of `parents`, the jobs after which this one runs.
    pub parent_job: &'a str,
    /// Further destinations of the output, each with its settings.
    #[schemars(with = "BTreeMap<String, BTreeMap<String, String>>")]
    pub processors: BTreeMap<&'a str, &'a StringMap>,
    /// What happens when the job is due while it still runs: `allow`, `forbid`, `queue` or
    /// `replace`.
    pub concurrency: &'static str,
    /// Name of the executor, such as `shell`.
    pub executor: &'a str,
    /// Settings of the executor.
    #[schemars(with = "BTreeMap<String, String>")]
    pub executor_config: &'a StringMap,
    /// Result of the last run: `success`, `failed` or `partially_failed`. Empty if no run has ended
    /// yet.
    pub status: &'static str,
    /// The next scheduled time; the zero time if there is none.
    #[serde(serialize_with = "time_or_zero")]
    #[schemars(with = "Time")]
    pub next: Option<Wall>,
    /// Whether the job is deleted after its first successful run.
    pub ephemeral: bool,
    /// The job is not due before this time.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<Time>")]
    pub starts_at: Option<Wall>,
    /// The job is not due after this time.
    #[serde(serialize_with = "time_or_null")]
    #[schemars(with = "Option<Time>")]
    pub expires_at: Option<Wall>,
    /// Number of late scheduled times that still wait for their run.
    pub late: u64,
    /// Why the last scheduled time could not run when it was due, for example because no node has
    /// the job's tags.
    pub waiting: Option<&'a str>,
    /// Whether the last scheduled time was missed and nothing has run since, or the job has
    /// stopped running because one of its runs does not end.
    pub missed: bool,
    /// Whether the job was skipped after the latest run of its parents. Left out if it is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skipped: bool,
    /// Whether the job is paused: by its name, by a label, or with the whole cluster. It is always
    /// false in answers to requests that change the job.
    pub paused: bool,
    /// Options beyond those of Dkron.
    #[serde(flatten)]
    pub rules: RulesView<'a>,
}

impl<'a> From<&'a Job> for JobView<'a> {
    fn from(job: &'a Job) -> Self {
        Self {
            success_count: job.success_count,
            error_count: job.error_count,
            last_success: job.last_success,
            last_error: job.last_error,
            status: status(job.status),
            next: job.next,
            late: job.late.count(),
            waiting: Some(job.late.reason.as_str()).filter(|reason| !reason.is_empty()),
            missed: job.misses_runs(),
            skipped: job.is_skipped_child(),
            ..Self::of_spec(&job.spec)
        }
    }
}

impl<'a> JobView<'a> {
    /// Returns the job with what other parts of the state know about it: its children and its
    /// pauses.
    pub fn within(job: &'a Job, state: &'a State) -> Self {
        Self::at(job, state, job.cursor)
    }

    /// As [`Self::within`], and the next time of a paused job is after `now`.
    pub fn at(job: &'a Job, state: &'a State, now: Wall) -> Self {
        let children: Vec<&str> = state.children_of(&job.spec.name).map(JobName::as_str).collect();
        Self {
            dependent_jobs: Some(children).filter(|names| !names.is_empty()),
            next: Self::next_of(job, state, now),
            paused: state.pauses().of(&job.spec).is_some(),
            ..Self::from(job)
        }
    }

    /// Returns the next scheduled time of a job, as users see it. The stored one is outdated
    /// during a pause, and for a while after a change of the time zone or a calendar.
    pub fn next_of(job: &Job, state: &State, now: Wall) -> Option<Wall> {
        let retimed = state.retimed(job);
        let job = retimed.as_ref().unwrap_or(job);
        let after = now.max(job.cursor);
        match job.next {
            Some(next) if next <= after && state.pauses().of(&job.spec).is_some() => {
                Schedules::default().next_after(state, job, after)
            }
            next => next,
        }
    }

    /// Returns a definition alone, without anything that the cluster stores about the job.
    pub fn of_spec(spec: &'a JobSpec) -> Self {
        let processors = spec.rules().processors.iter();
        Self {
            id: spec.name.as_str(),
            name: spec.name.as_str(),
            displayname: &spec.displayname,
            timezone: &spec.timezone,
            schedule: &spec.schedule,
            owner: &spec.owner,
            owner_email: &spec.owner_email,
            success_count: 0,
            error_count: 0,
            last_success: None,
            last_error: None,
            disabled: spec.disabled,
            tags: Some(&spec.tags).filter(|tags| !tags.is_empty()),
            metadata: Some(&spec.metadata).filter(|metadata| !metadata.is_empty()),
            retries: spec.retries,
            dependent_jobs: None,
            parent_job: spec.rules().parents.first().map_or("", JobName::as_str),
            processors: processors.map(|it| (it.name.as_str(), &it.config)).collect(),
            concurrency: spec.concurrency.as_str(),
            executor: &spec.executor,
            executor_config: &spec.executor_config,
            status: "",
            next: None,
            ephemeral: spec.ephemeral,
            starts_at: spec.starts_at,
            expires_at: spec.expires_at,
            late: 0,
            waiting: None,
            missed: false,
            skipped: false,
            paused: false,
            rules: spec.rules().into(),
        }
    }
}

/// One attempt to run a job on one node, or a scheduled time at which the job did not run.
#[derive(Clone, Debug, JsonSchema, Serialize)]
#[schemars(rename = "Execution")]
pub struct ExecutionView<'a> {
    /// The execution's id.
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    pub id: crate::id::ExecutionId,
    /// The job's name.
    pub job_name: &'a str,
    /// When the node started the execution; the zero time if it has not started.
    #[serde(serialize_with = "time_or_zero")]
    #[schemars(with = "Time")]
    pub started_at: Option<Wall>,
    /// When the execution ended; the zero time if it has not ended.
    #[serde(serialize_with = "time_or_zero")]
    #[schemars(with = "Time")]
    pub finished_at: Option<Wall>,
    /// Whether the execution succeeded.
    pub success: bool,
    /// The end of the output. If there is no output it holds the reason, because clients of Dkron
    /// look for it here.
    pub output: &'a str,
    /// Whether the beginning of `output` was cut off.
    pub output_truncated: bool,
    /// The node that runs the execution; empty if it has none.
    pub node_name: &'a str,
    /// The time at which the run was created, in nanoseconds since 1970. All executions of the run
    /// share it.
    pub group: i64,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// The scheduled time.
    #[serde(serialize_with = "text")]
    #[schemars(with = "Time")]
    pub due: Wall,
    /// The scheduled time that the run is for. A child job inherits it from the run of its parent;
    /// for other jobs it is `due`.
    #[serde(serialize_with = "text")]
    #[schemars(with = "Time")]
    pub time: Wall,
    /// State or result, for example `running` or `succeeded`.
    pub outcome: &'static str,
    /// Why the execution waits, did not succeed or did not run.
    pub reason: &'a str,
    /// The exit code of the process, if it ended by itself.
    pub exit_code: Option<i32>,
    /// What caused the execution: `schedule`, `manual`, `retry` or `parent`.
    pub trigger: &'static str,
    /// Seconds from the scheduled time to the start; `null` if it has not started.
    pub lateness: Option<f64>,
    /// Number of scheduled times for which this record stands, from `due` to `due_last`. It is
    /// greater than one only if the job ran at none of them.
    pub due_count: u64,
    /// The last of these scheduled times.
    #[serde(serialize_with = "text")]
    #[schemars(with = "Time")]
    pub due_last: Wall,
    /// The execution that led to this one: the previous attempt, or one of the parent job's.
    #[serde(serialize_with = "text_or_null")]
    #[schemars(with = "Option<String>")]
    pub after: Option<crate::id::ExecutionId>,
    /// Whether the execution did not start within the time that its job expects.
    pub late: bool,
    /// Whether the execution did not end within the time that its job expects.
    pub overdue: bool,
    /// Whether the execution was cancelled.
    pub cancelled: bool,
    /// Executor settings of this run alone. They are added to those of the job, or replace them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<BTreeMap<String, String>>")]
    pub executor_config: Option<&'a StringMap>,
    /// The id of the run: its first execution, or the record of the whole run of a workflow.
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    pub run: crate::id::ExecutionId,
    /// The values of the job's parameters in this run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub params: Option<Value>,
    /// The step of a workflow to which the execution belongs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<&'a str>,
    /// The element of the step's `for_each`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item: Option<Value>,
    /// The round of the run of a workflow: 1, and one more for each repeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round: Option<u32>,
    /// The results with which the execution has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<Value>,
    /// The backfill that has created the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backfill: Option<String>,
    /// Nodes that a run for all nodes has left out because they were away, up to 16.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out: Option<Vec<&'a str>>,
    /// What still runs although its node has tried to end it, such as `process 4711 (pg_dump, user
    /// root)`. The execution stays active until that is gone, or is given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survivor: Option<&'a str>,
}

impl<'a> From<&'a Execution> for ExecutionView<'a> {
    fn from(execution: &'a Execution) -> Self {
        let (step, workflow) =
            (execution.course.step.as_deref(), execution.course.workflow.as_deref());
        let params = workflow.map(|run| &run.params).or(execution
            .course
            .request
            .as_ref()
            .map(|it| &it.params));
        Self {
            id: execution.id,
            job_name: execution.job.as_str(),
            started_at: execution.started_at,
            finished_at: execution.finished_at,
            success: execution.outcome == Outcome::Succeeded,
            output: match execution.output.is_empty() && !execution.output_truncated {
                true => &execution.reason,
                false => &execution.output,
            },
            output_truncated: execution.output_truncated,
            node_name: execution.node.as_ref().map_or("", |target| target.name.as_str()),
            group: execution.group_number(),
            attempt: execution.attempt,
            due: execution.due,
            time: execution.time(),
            outcome: execution.outcome.as_str(),
            reason: &execution.reason,
            exit_code: execution.exit_code,
            trigger: execution.trigger.as_str(),
            lateness: execution.lateness().map(|late| late.as_secs_f64()),
            due_count: execution.span.map_or(1, |span| span.count),
            due_last: execution.span.map_or(execution.due, |span| span.last),
            after: execution.course.after,
            late: execution.course.marks.is_late,
            overdue: execution.course.marks.is_overdue,
            cancelled: execution.course.cancelled.is_some(),
            executor_config: execution.course.with.as_deref(),
            run: execution.run(),
            left_out: (execution.course.left_out.as_ref())
                .map(|names| names.iter().map(|name| name.as_str()).collect()),
            survivor: execution.course.survivor.as_ref().map(|it| it.what.as_str()),
            params: params.filter(|params| !params.is_empty()).map(as_json),
            step: step.map(|step| step.name.as_str()),
            item: step.and_then(|step| step.item.as_ref()).map(Datum::shown),
            round: step.map(|step| step.round).or(workflow.map(|run| run.round)),
            results: execution.course.results.as_deref().map(as_json),
            backfill: execution.backfill().map(|id| id.to_string()),
        }
    }
}

fn status(status: JobStatus) -> &'static str {
    match status {
        JobStatus::Untriggered => "",
        JobStatus::Success | JobStatus::Failed | JobStatus::PartiallyFailed => status.as_str(),
    }
}

fn text<T: std::fmt::Display, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

fn text_or_null<T: std::fmt::Display, S: Serializer>(
    value: &Option<T>,
    to: S,
) -> Result<S::Ok, S::Error> {
    match value {
        Some(value) => to.collect_str(value),
        None => to.serialize_none(),
    }
}

fn time_or_null<S: Serializer>(time: &Option<Wall>, to: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => to.collect_str(time),
        None => to.serialize_none(),
    }
}

fn time_or_zero<S: Serializer>(time: &Option<Wall>, to: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => to.collect_str(time),
        None => to.serialize_str(ZERO_TIME),
    }
}

#[cfg(test)]
mod tests;
