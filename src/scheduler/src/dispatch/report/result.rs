//! The report of a period, as the API returns it: [`Report`].

use std::collections::BTreeMap;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What became of a scheduled time.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Verdict {
    /// The run started in time, and succeeded on all its nodes.
    OnTime,
    /// The run succeeded on all its nodes, but started or ended late.
    Late,
    /// The scheduled run did not succeed, but a later run for the same time did.
    MadeUp,
    /// The run failed on a node, in its last attempt.
    Failed,
    /// A node of the run died, and its result is unknown.
    Lost,
    /// A client or a later run cancelled the run.
    Cancelled,
    /// The run could not start in time.
    Missed,
    /// A pause, the concurrency policy or the result of a parent job prevented the run.
    Skipped,
    /// The job was disabled.
    Disabled,
    /// The run has not ended, or not started yet.
    Pending,
    /// The execution history does not have the result.
    Unknown,
}

impl Verdict {
    /// All verdicts, in the order in which reports show them.
    pub const ALL: [Self; 11] = [
        Self::OnTime,
        Self::Late,
        Self::MadeUp,
        Self::Failed,
        Self::Lost,
        Self::Cancelled,
        Self::Missed,
        Self::Skipped,
        Self::Disabled,
        Self::Pending,
        Self::Unknown,
    ];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OnTime => "on_time",
            Self::Late => "late",
            Self::MadeUp => "made_up",
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Cancelled => "cancelled",
            Self::Missed => "missed",
            Self::Skipped => "skipped",
            Self::Disabled => "disabled",
            Self::Pending => "pending",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether a run for the scheduled time has succeeded.
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::OnTime | Self::Late | Self::MadeUp)
    }
}

impl FromStr for Verdict {
    /// The valid names, to follow "must be".
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().to_ascii_lowercase().replace(['-', ' '], "_");
        let found = Self::ALL.into_iter().find(|verdict| verdict.as_str() == name);
        found.ok_or_else(|| format!("one of {}", Self::ALL.map(Self::as_str).join(", ")))
    }
}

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
}
