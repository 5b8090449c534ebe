//! Commands of clients about runs that exist or are planned: [`RunCommand`].

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex, Revision};
use crate::jobs::backfill::BackfillTimes;
use crate::jobs::execution::Execution;
use crate::jobs::workflow_run::WorkflowRun;

/// An approval, a repeat, or a change of a backfill. The functions in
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
    /// Returns the job that the command is about.
    pub fn job(&self) -> &JobName {
        match self {
            Self::Approve { job, .. } | Self::ChangeBackfill(job, ..) => job,
            Self::Repeat(repeat) => &repeat.record.job,
            Self::Backfill(plan) => &plan.job,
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
            Self::Repeat(Repeat { record, round, .. }) => {
                write!(f, "repeat {} as round {}", record.id, round.round)
            }
            Self::Backfill(BackfillTimes { options, times, .. }) => {
                write!(f, "backfill {} runs from {} to {}", times.len(), options.from, options.to)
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
