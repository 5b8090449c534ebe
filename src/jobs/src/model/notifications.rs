//! Notification rules, and the notifications that they send: [`Notify`], [`Notice`].

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::collections::string_map::StringMap;
use crate::id::{ExecutionId, JobName};
use crate::model::job::JobSpec;
use crate::model::wildcard::matches;
use crate::time::Wall;

/// An event in a run for which notifications can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Occasion {
    /// A node has started the run.
    Start,
    /// The run succeeded on all nodes.
    Success,
    /// The run did not succeed on all nodes, after all retries.
    Failure,
    /// The run succeeded, and the one before had failed.
    Recovery,
    /// The run could not start in time.
    Missed,
    /// The run did not start within the time that its job expects.
    Late,
    /// The run did not end within the time that its job expects.
    Overdue,
    /// The node of the run died, or could not be reached for too long.
    Lost,
    /// A step of a workflow waits for the decision of a person.
    Approval,
    /// The job was paused by its option `pause_after_failures`.
    Paused,
}

impl Occasion {
    /// All values.
    pub const ALL: [Self; 10] = [
        Self::Start,
        Self::Success,
        Self::Failure,
        Self::Recovery,
        Self::Missed,
        Self::Late,
        Self::Overdue,
        Self::Lost,
        Self::Approval,
        Self::Paused,
    ];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Recovery => "recovery",
            Self::Missed => "missed",
            Self::Late => "late",
            Self::Overdue => "overdue",
            Self::Lost => "lost",
            Self::Approval => "approval",
            Self::Paused => "paused",
        }
    }

    /// Returns a phrase that says what happened to a job.
    pub fn about(self) -> &'static str {
        match self {
            Self::Start => "has started",
            Self::Success => "succeeded",
            Self::Failure => "failed",
            Self::Recovery => "succeeds again",
            Self::Missed => "was missed",
            Self::Late => "is late",
            Self::Overdue => "takes too long",
            Self::Lost => "was lost",
            Self::Approval => "waits for an approval",
            Self::Paused => "keeps failing, and is paused",
        }
    }

    /// Returns the phrase for several runs, to follow their number.
    pub fn of_many(self) -> &'static str {
        match self {
            Self::Start => "started",
            Self::Success => "succeeded",
            Self::Failure => "failed",
            Self::Recovery => "recovered",
            Self::Approval => "to approve",
            Self::Missed | Self::Late | Self::Overdue | Self::Lost | Self::Paused => self.as_str(),
        }
    }

    /// Returns whether the event is a problem that may need attention.
    pub fn is_bad(self) -> bool {
        !matches!(self, Self::Start | Self::Success | Self::Recovery | Self::Approval)
    }
}

impl fmt::Display for Occasion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A notification rule: which events of which jobs are sent where.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notify {
    /// The events. A success after a failure is reported as a recovery if that is in the list, and
    /// otherwise as a success.
    pub on: Vec<Occasion>,
    /// Patterns for job names; `*` matches any text. Empty for all jobs.
    pub jobs: Vec<String>,
    /// [Labels](JobSpec::has_label) of the jobs. Empty for all jobs.
    pub labels: Vec<String>,
    /// The name of the channel, such as `slack`.
    pub channel: String,
    /// Settings of the channel, such as an address.
    pub settings: StringMap,
    /// The shortest time between two messages. Notifications that come up meanwhile are sent
    /// together.
    pub gap: Duration,
    /// The number of runs of a job that have to fail in a row before a failure is sent; `None` if
    /// the first one is.
    #[serde(default, rename = "after_failures@2")]
    pub after_failures: Option<u32>,
}

impl Notify {
    /// Returns whether the receiver has one alert for each job, which has to be resolved.
    #[doc(hidden)]
    pub fn is_pager(&self) -> bool {
        matches!(&*self.channel, "pagerduty" | "opsgenie")
    }

    /// Returns whether the receivers of a channel take the last message for the state of its job.
    #[doc(hidden)]
    pub fn is_monitor(channel: &str) -> bool {
        matches!(channel, "pagerduty" | "opsgenie" | "healthchecks" | "cronitor")
    }

    /// Returns whether the rule applies to this job.
    pub fn covers(&self, spec: &JobSpec) -> bool {
        let is_named = |pattern: &String| matches(pattern, spec.name.as_str());
        (self.jobs.is_empty() || self.jobs.iter().any(is_named))
            && (self.labels.is_empty() || self.labels.iter().any(|label| spec.has_label(label)))
    }
}

/// One notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// The event.
    pub occasion: Occasion,
    /// The job's name.
    pub job: JobName,
    /// The execution. Together with the event it identifies the notification.
    pub execution: ExecutionId,
    /// When the event happened, by the cluster's clock.
    pub at: Wall,
    /// The scheduled time of the execution.
    pub due: Wall,
    /// When the execution started.
    pub started: Option<Wall>,
    /// The name of the node; empty if the execution has none.
    pub node: String,
    /// The beginning of the reason in the execution history.
    pub reason: String,
    /// Email address of the job's owner; may be empty.
    pub owner_email: String,
    /// Identifies the notification in place of `execution`, if that can have its event again.
    #[doc(hidden)]
    #[serde(default, rename = "event@2")]
    pub event: Option<ExecutionId>,
}

impl Notice {
    /// Returns what identifies the notification: mostly its execution, and the event.
    pub fn id(&self) -> (ExecutionId, Occasion) {
        (self.event.unwrap_or(self.execution), self.occasion)
    }
}
