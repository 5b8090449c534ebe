//! The state or result of an execution: [`Outcome`].

use serde::{Deserialize, Serialize};

/// State or result of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Assigned to a node, which has not reported the start yet.
    Claimed,
    /// Started by its node.
    Running,
    /// Ended with success.
    Succeeded,
    /// Ended with an error, or could not be started.
    Failed,
    /// Deliberately not started, because of a rule.
    Skipped,
    /// Could not run in time.
    Missed,
    /// Assigned to a node that died. It may have run, and its result is unknown.
    Lost,
    /// Ended, or not started, because a client or a later run of the job asked for that.
    Cancelled,
    /// Has no node yet: it waits for a limit, an earlier run, the end of a pause or a matching
    /// node, or it is a retry.
    Waiting,
}

impl Outcome {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Claimed => "claimed",
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::Missed => "missed",
            Self::Lost => "lost",
            Self::Cancelled => "cancelled",
            Self::Waiting => "waiting",
        }
    }

    /// Returns whether the execution has not ended.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Claimed | Self::Running | Self::Waiting)
    }
}
