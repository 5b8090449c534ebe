//! What only some jobs remember of their last runs: [`Recent`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use crate::collections::boxed_default::Nothing;
use crate::id::{ExecutionId, JobName, NodeName};
use crate::time::Wall;

/// How long an acknowledgement holds.
pub const ACKNOWLEDGED_FOR: Duration = Duration::from_secs(86_400);

/// What a job remembers for its options, and what people have said about its problems.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recent {
    /// For `sticky`: the nodes of its last successes, the newest one last.
    pub nodes: Vec<NodeName>,
    /// For `pause_after_failures`: the runs that have failed since the last success or pause.
    pub failures: u32,
    /// At most one for each kind of problem. A recovery removes it.
    pub acknowledged: Vec<Arc<Acknowledgement>>,
    /// For `concurrency`: when the last rerun ended. Runs that waited for it are not too late.
    #[doc(hidden)]
    #[serde(default, rename = "rerun_ended_at@2")]
    pub rerun_ended_at: Option<Wall>,
    /// The last schedules by which the job has run before its present one, oldest first.
    #[doc(hidden)]
    #[serde(default, rename = "schedules@2")]
    pub schedules: Vec<Arc<FormerSchedule>>,
    /// For notification rules: the runs that have failed since the last success, without reruns.
    #[doc(hidden)]
    #[serde(default, rename = "failed_in_row@2")]
    pub failed_in_row: u32,
    /// The runs that were skipped in a row because an earlier run is still active.
    #[doc(hidden)]
    #[serde(default, rename = "skips@2")]
    pub skips: Option<Skips>,
    /// The time for which a child job was skipped, if it has not run for that or a later one.
    #[doc(hidden)]
    #[serde(default, rename = "skipped_for@2")]
    pub skipped_for: Option<Wall>,
}

/// Runs that were skipped in a row because an earlier run is still active.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Skips {
    /// Their number.
    pub count: u64,
    /// The time of the first skipped run.
    pub since: Wall,
    /// The record with which the job was reported as stopped.
    pub reported: Option<ExecutionId>,
}

impl Nothing for Recent {
    const NOTHING: &'static Self = &Self {
        nodes: Vec::new(),
        failures: 0,
        acknowledged: Vec::new(),
        rerun_ended_at: None,
        schedules: Vec::new(),
        failed_in_row: 0,
        skips: None,
        skipped_for: None,
    };
}

/// The note of somebody who has seen a problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Acknowledgement {
    /// The kind of a job's problem, or the name of a problem of the cluster.
    pub problem: String,
    /// The name of the client, or else its address.
    pub by: String,
    /// When it was written.
    pub at: Wall,
    /// The text; may be empty.
    pub note: String,
}

constructor!(Acknowledgement { problem: String, by: String, at: Wall, note: String });

/// The command that acknowledges a problem, or takes that back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Acknowledge {
    /// The jobs that have the problem; none for a problem of the cluster.
    pub jobs: Vec<JobName>,
    /// The kind of the jobs' problem, or the name of the cluster's.
    pub problem: String,
    /// The note, which may be empty; `None` takes the acknowledgement back.
    pub note: Option<String>,
}

impl fmt::Display for Acknowledge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problem)?;
        if self.jobs.len() > 1 {
            write!(f, " of {} jobs", self.jobs.len())?;
        }
        match self.note.as_deref() {
            None => f.write_str(": taken back"),
            Some("") => Ok(()),
            Some(note) => write!(f, ": {note}"),
        }
    }
}

/// What gave a job its scheduled times after `since`, up to and including `until`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FormerSchedule {
    /// When the job got it.
    pub since: Wall,
    /// When the job got another one.
    pub until: Wall,
    /// The job's field `schedule`.
    pub schedule: String,
    /// The job's field `timezone`.
    pub timezone: String,
    /// The names of the job's calendars.
    pub calendars: Vec<String>,
    /// The time from which `@every` counted.
    pub anchor: Wall,
}
