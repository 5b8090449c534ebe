//! Commands of clients about runs that exist or are planned: [`RunCommand`].

use std::fmt;
use std::slice;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex, Revision};
use crate::model::backfill::BackfillTimes;
use crate::model::execution::Execution;
use crate::model::rerun::PlannedRuns;
use crate::model::run_details::RunRequest;
use crate::model::run_values::Values;
use crate::model::workflow_run::{DoneMark, WorkflowRun};
use crate::state::level::Level;

/// An approval, a repeat, a rerun, a mark, or a change of a backfill. The functions in
/// [`dispatch`](crate::dispatch) prepare those that need the history or a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RunCommand {
    /// Decides an approval.
    Approve {
        /// The job.
        job: JobName,
        /// The execution that waits for the decision.
        execution: ExecutionId,
        /// Whether the step succeeds.
        is_approved: bool,
        /// The client's comment; may be empty.
        reason: String,
    },
    /// Begins another round of a run that has ended.
    Repeat(Repeat),
    /// Begins a backfill.
    Backfill(BackfillTimes),
    /// Changes the backfill with this id.
    ChangeBackfill(JobName, ExecutionId, BackfillChange),
    /// Runs the missing work of many jobs.
    Rerun(Rerun),
    /// Cancels the parts that these jobs have in the rerun with this id.
    CancelRerun(ExecutionId, Vec<JobName>),
    /// Marks a scheduled time as done.
    MarkDone(MarkDone),
    /// Stops the wait for what has survived the end of this execution, with this reason.
    #[doc(hidden)]
    GiveUp(ExecutionId, String),
    /// Ends the wait for the leases of an old cluster: for these jobs, or without any for all.
    #[doc(hidden)]
    ReleaseOldLeases(Vec<JobName>),
    /// Gives runs the request ids back that the raise to level 12 has dropped, because not every
    /// server may have had them. Each id comes with the entry that has created its job. Only a
    /// leader proposes it.
    #[doc(hidden)]
    KeepRequestIds(Vec<((LogIndex, String), ExecutionId)>),
}

/// The missing work of many jobs, as a backfill for each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rerun {
    /// The jobs, parents first.
    pub jobs: Vec<JobName>,
    /// The times of each of these jobs, and the run for each time.
    pub parts: Vec<(BackfillTimes, Arc<PlannedRuns>)>,
    /// The most runs at the same time.
    pub at_once: u32,
    /// The last log entry that was applied before the history was read.
    pub read_at: LogIndex,
}

impl Rerun {
    /// Returns the number of its runs.
    pub fn total(&self) -> usize {
        self.parts.iter().map(|(_, runs)| runs.len()).sum()
    }
}

/// The decision of a person that the work of a scheduled time is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MarkDone {
    /// The job.
    pub job: JobName,
    /// The revision that the job had when the mark was prepared.
    pub revision: Revision,
    /// The scheduled time, its parameters, and the mark.
    pub request: Arc<RunRequest>,
    /// The children that do not follow it.
    pub decided: Vec<JobName>,
    /// The last log entry that was applied before the history was read.
    pub read_at: LogIndex,
    /// The results that the children get.
    #[serde(default, rename = "results@2")]
    pub(crate) results: Values,
}

/// Another round of the run of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Repeat {
    /// The record of the run, from the history, without its progress.
    pub(crate) record: Arc<Execution>,
    /// The next round. Its pending steps are those that run again.
    pub round: Arc<WorkflowRun>,
    /// The revision that the job had when the round was prepared.
    pub(crate) revision: Revision,
    /// The last log entry that was applied before the record was read.
    pub(crate) read_at: LogIndex,
    /// The step that the round marks as done.
    #[serde(default, rename = "mark@2")]
    pub(crate) mark: Option<Box<DoneMark>>,
}

/// The run that does the missing work of one time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
#[non_exhaustive]
pub struct Rest {
    /// Its time, its values and its nodes.
    pub request: RunRequest,
    /// The next round of a workflow, in place of a new run.
    pub round: Option<Repeat>,
    /// The last log entry before the history was read, unless newer results do not matter.
    pub read_at: Option<LogIndex>,
}

impl Repeat {
    /// Gives the run the results of its parent job, unless it has had some.
    pub(crate) fn add_inputs(&mut self, inputs: &Values) {
        let request = self.record.course.request.as_ref();
        if !inputs.is_empty() && request.is_none_or(|it| it.inputs.is_empty()) {
            let request = Arc::make_mut(&mut self.record).course.request.get_or_insert_default();
            Arc::make_mut(request).inputs.clone_from(inputs);
        }
    }
}

impl Rest {
    /// Gives the run, or the round in its place, the results of its parent job.
    pub fn set_inputs(&mut self, inputs: Values) {
        if let Some(round) = &mut self.round {
            round.add_inputs(&inputs);
        }
        self.request.inputs = inputs;
    }
}

/// A change of a backfill that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackfillChange {
    /// The backfill creates no more runs for now.
    Pause,
    /// It continues with these times, which were calculated when it had reached this position.
    Resume(usize, BackfillTimes),
    /// The backfill ends, and its active runs are cancelled.
    Cancel,
}

impl RunCommand {
    /// Returns the job that the command is about. For a rerun it is the first one.
    pub fn job(&self) -> &JobName {
        static NONE: LazyLock<JobName> = LazyLock::new(JobName::least);
        self.jobs().first().unwrap_or_else(|| &NONE)
    }

    /// Returns all jobs that the command is about.
    pub fn jobs(&self) -> &[JobName] {
        match self {
            Self::Approve { job, .. } | Self::ChangeBackfill(job, ..) => slice::from_ref(job),
            Self::Repeat(repeat) => slice::from_ref(&repeat.record.job),
            Self::Backfill(plan) => slice::from_ref(&plan.job),
            Self::MarkDone(mark) => slice::from_ref(&mark.job),
            Self::Rerun(Rerun { jobs, .. }) | Self::CancelRerun(_, jobs) => jobs,
            Self::ReleaseOldLeases(jobs) => jobs,
            // Their jobs may be deleted.
            Self::GiveUp(..) | Self::KeepRequestIds(_) => &[],
        }
    }

    /// Returns the level that a cluster needs for the command.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::GiveUp(..) => Level::SURVIVORS,
            Self::ReleaseOldLeases(_) => Level::OLD_CLUSTER,
            Self::KeepRequestIds(_) => Level::OWN_REQUEST_IDS,
            Self::MarkDone(mark) if !mark.results.is_empty() => Level::MISSING_WORK,
            Self::Repeat(repeat) if repeat.mark.is_some() => Level::RERUNS,
            Self::Rerun(_) | Self::CancelRerun(..) | Self::MarkDone(_) => Level::RERUNS,
            Self::Approve { .. }
            | Self::Repeat(_)
            | Self::Backfill(_)
            | Self::ChangeBackfill(..) => Level::STEPS,
        }
    }
}

impl fmt::Display for RunCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Approve { execution, is_approved, reason, .. } => {
                let verdict = if *is_approved { "approve" } else { "reject" };
                let colon = if reason.is_empty() { "" } else { ": " };
                write!(f, "{verdict} {execution}{colon}{reason}")
            }
            Self::Repeat(Repeat { record: execution, mark: Some(mark), .. }) => {
                write!(f, "mark step {} of {} as done: {}", mark.step, execution.id, mark.note)
            }
            Self::Repeat(Repeat { record: execution, round, .. }) => {
                write!(f, "repeat {} as round {}", execution.id, round.round)
            }
            Self::Backfill(BackfillTimes { options, times, .. }) => {
                write!(f, "backfill {} runs from {} to {}", times.len(), options.from, options.to)
            }
            Self::Rerun(it) => write!(f, "rerun {} runs of {} jobs", it.total(), it.jobs.len()),
            Self::CancelRerun(id, _) => write!(f, "cancel rerun {id}"),
            Self::GiveUp(id, _) => write!(f, "give up execution {id}"),
            Self::ReleaseOldLeases(_) => f.write_str("end the wait for old leases"),
            Self::KeepRequestIds(ids) => write!(f, "keep {} request ids", ids.len()),
            Self::MarkDone(MarkDone { request, .. }) => {
                let note = request.mark.as_ref().map_or("", |mark| &mark.note);
                write!(f, "mark {} as done: {note}", request.time.unwrap_or_default())
            }
            Self::ChangeBackfill(_, id, BackfillChange::Pause) => write!(f, "pause backfill {id}"),
            Self::ChangeBackfill(_, id, BackfillChange::Resume(..)) => {
                write!(f, "resume backfill {id}")
            }
            Self::ChangeBackfill(_, id, BackfillChange::Cancel) => {
                write!(f, "cancel backfill {id}")
            }
        }
    }
}
