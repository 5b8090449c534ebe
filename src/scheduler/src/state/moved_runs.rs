//! The runs that new time zone rules move, as the audit log and clients get them: [`MovedRuns`].

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::JobName;
use crate::time::Wall;

/// The runs that new time zone rules move.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MovedRuns {
    /// Number of enabled jobs whose schedules depend on a time zone that changes.
    pub jobs: u64,
    /// The first run that moves, for each job that has one. Sorted by job.
    pub runs: Vec<MovedRun>,
    /// Number of jobs that were not examined, because the list is full or took too long.
    pub unlisted: u64,
}

/// The first run of a job that new time zone rules move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MovedRun {
    /// The job.
    pub job: JobName,
    /// The scheduled time by the old rules, if they have one more.
    pub from: Option<Wall>,
    /// The scheduled time by the new rules, if they have one more.
    pub to: Option<Wall>,
}

impl fmt::Display for MovedRuns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.runs.len() {
            0 if self.unlisted == 0 => return f.write_str("no runs move"),
            1 => f.write_str("runs of 1 job move")?,
            count => write!(f, "runs of {count} jobs move")?,
        }
        match self.unlisted {
            0 => Ok(()),
            count => write!(f, ", and {count} more in changed time zones are not listed"),
        }
    }
}

impl fmt::Display for MovedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.from, self.to) {
            (Some(from), Some(to)) => write!(f, "the run at {from} moves to {to}"),
            (Some(from), None) => write!(f, "the run at {from} is no longer due"),
            (None, Some(to)) => write!(f, "a run at {to} becomes due"),
            (None, None) => f.write_str("no run moves"),
        }
    }
}
