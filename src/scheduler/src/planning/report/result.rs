//! The report of a period, as the API returns it: [`Report`].

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use crate::verdict::Verdict;

/// The verdicts for all scheduled times of a period. Times have the offset of `timezone`.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "PeriodReport")]
#[non_exhaustive]
pub struct Report {
    /// The first moment of the period.
    pub from: String,
    /// The last moment of the period, or the time of the report if that is earlier.
    pub to: String,
    /// The time zone of the days and times.
    pub timezone: String,
    /// Number of scheduled times of all jobs: the sum of `counts`.
    pub scheduled: u64,
    /// Number of scheduled times with each verdict.
    pub counts: BTreeMap<Verdict, u64>,
    /// Sentences about jobs that the report cannot list.
    pub notes: Vec<String>,
    /// The jobs that existed during the period, sorted by name.
    pub jobs: Vec<JobReport>,
}

/// The verdicts for the scheduled times of one job.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobReport {
    /// The last name of the job.
    pub job: String,
    /// Whether the job was deleted. A later job can have the same name.
    pub deleted: bool,
    /// Number of scheduled times: the sum of `counts`.
    pub scheduled: u64,
    /// Number of scheduled times with each verdict.
    pub counts: BTreeMap<Verdict, u64>,
    /// Number of successful times whose runs for all nodes went on without an absent node, on which
    /// no rerun has succeeded since. They are also in `counts`.
    #[serde(default)]
    pub left_out: u64,
    /// Parts of the period in which the job may have had more scheduled times than are counted.
    pub gaps: Vec<Gap>,
    /// Sentences about what affects the scheduled times, such as a new schedule.
    pub notes: Vec<String>,
    /// The scheduled times, oldest first, if details were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub times: Option<Vec<Line>>,
}

impl JobReport {
    /// Returns the number of scheduled times with this verdict.
    pub fn count(&self, verdict: Verdict) -> u64 {
        self.counts.get(&verdict).copied().unwrap_or(0)
    }
}

/// A part of the period for which the scheduled times of a job are not known.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "ReportGap")]
#[non_exhaustive]
pub struct Gap {
    /// The first moment.
    pub from: String,
    /// The last moment.
    pub to: String,
    /// Why they are not known.
    pub reason: String,
}

/// One scheduled time, or many in a row without a run and with the same reason.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "ReportLine")]
#[non_exhaustive]
pub struct Line {
    /// The scheduled time, or the first of them.
    pub due: String,
    /// The last scheduled time, if there are several.
    pub due_last: Option<String>,
    /// Number of scheduled times.
    pub count: u64,
    /// What became of them.
    pub verdict: Verdict,
    /// The reason for the verdict; empty if the first attempt succeeded on time.
    pub reason: String,
    /// Id of the first execution of the run, if it has a record.
    pub run: Option<String>,
    /// When the first execution of the run started.
    pub started_at: Option<String>,
    /// When the last execution of the run ended.
    pub finished_at: Option<String>,
    /// Seconds by which the start was delayed, on the node that started last.
    pub delay_seconds: Option<f64>,
    /// The highest number of attempts on a node.
    pub attempts: u32,
    /// The nodes of the run.
    pub nodes: Vec<String>,
    /// The person who has marked the time or one of its steps as done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marked_by: Option<String>,
    /// All runs for the time, oldest first, if it has another one than its regular run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<LineRun>,
    /// The first 20 pieces of work that a failed or lost time lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<crate::verdict::MissingPiece>,
}

/// One run for a scheduled time. The rounds of a workflow's run have the same id.
#[derive(Clone, Debug, PartialEq, JsonSchema, Serialize, Deserialize)]
#[schemars(rename = "ReportRun")]
#[non_exhaustive]
pub struct LineRun {
    /// Id of the first execution of the run.
    pub run: String,
    /// `succeeded`, or else the verdict of this run alone.
    pub result: String,
    /// When the last execution of the run ended.
    pub finished_at: Option<String>,
    /// The values of the job's parameters, as the processes got them.
    pub params: BTreeMap<String, String>,
    /// Whether it has the parameters and settings of the regular run, and so counts for the time.
    pub counts: bool,
}
