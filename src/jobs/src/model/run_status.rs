//! Result of a run over all its nodes: [`Group`], [`JobStatus`].

use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;
use crate::time::Wall;

/// The executions of one run, counted by result. An attempt that is tried again does not count; the
/// next attempt does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The first execution of the run, which identifies it.
    pub id: ExecutionId,
    /// Number of executions that have not ended.
    pub open: u32,
    /// Number of executions that succeeded.
    pub succeeded: u32,
    /// Number of executions that did not succeed.
    pub failed: u32,
}

impl Group {
    /// Returns the status that follows from the executions that have ended.
    pub fn status(self) -> JobStatus {
        match (self.succeeded, self.failed) {
            (0, 0) => JobStatus::Untriggered,
            (_, 0) => JobStatus::Success,
            (0, _) => JobStatus::Failed,
            (_, _) => JobStatus::PartiallyFailed,
        }
    }
}

/// Result of a job's last run that has ended, over all its nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobStatus {
    /// No run has ended yet.
    #[default]
    Untriggered,
    /// Every node succeeded, in its last attempt.
    Success,
    /// No node succeeded.
    Failed,
    /// Some nodes succeeded and some did not.
    PartiallyFailed,
}

impl JobStatus {
    /// Returns the name in the API's filters.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Untriggered => "untriggered",
            Self::Success => "success",
            Self::Failed => "failed",
            Self::PartiallyFailed => "partially_failed",
        }
    }
}

/// Counters of the executions of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Executions that succeeded.
    pub successes: u64,
    /// Executions that did not succeed.
    pub errors: u64,
    /// When an execution last succeeded.
    pub last_success: Option<Wall>,
    /// When an execution last ended without success.
    pub last_error: Option<Wall>,
    /// How the job's last run ended. It is used only if the job has not run in this cluster, and
    /// from level 7 on.
    #[serde(default, rename = "status@2")]
    pub status: JobStatus,
}
