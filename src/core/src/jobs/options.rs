//! Job options beyond those of Dkron: [`Rules`].

use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::executors::Named;
use crate::id::{ExecutionId, JobName};
use crate::jobs::run_status::JobStatus;

/// The most parents of one job, and the most calendars that it can use.
pub const NAMES_MAX: usize = 64;

/// The most characters of [`Rules::managed_by`].
pub const MANAGER_LEN_MAX: usize = 256;

/// The pause before the second attempt if the job does not set one. It doubles with each further
/// attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The longest pause between two attempts if the job does not set the first one.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The longest pause between two attempts if the job sets only the first one.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// The options of a job that sets none.
pub(super) static DEFAULT: LazyLock<Rules> = LazyLock::new(Rules::default);

/// Options of one job for its runs. The default value means that the job sets none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// Parent jobs. With any, the job does not run by its schedule, but once each of them has ended
    /// as `run_on` says. Parents that descend from the same job have to end for the same run of it.
    pub parents: Vec<JobName>,
    /// How the parents must end for this job to run.
    pub run_on: RunOn,
    /// When and where a failed execution is tried again.
    pub retry: Retry,
    /// What happens with scheduled times that could not run on time.
    pub misfire: Misfire,
    /// Calendars whose days are without runs of this job.
    pub calendars: Vec<String>,
    /// The times by which its runs should start and end.
    pub expect: Expect,
    /// How much of the output is kept.
    #[serde(default, rename = "keeps@2")]
    pub keeps: Keeps,
    /// Output processors: further destinations of the output.
    #[serde(default, rename = "processors@2")]
    pub processors: Vec<Named>,
    /// How long a run waits for a node that matches its tags. `None` means as long as the misfire
    /// grace.
    #[serde(default, rename = "node_wait@2")]
    pub node_wait: Option<Duration>,
    /// The folder, repository or import from which the job comes; empty for a job that was saved by
    /// hand.
    #[serde(default, rename = "managed_by@2")]
    pub managed_by: String,
}

/// How much of an execution's output is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Keeps {
    /// The last [`OUTPUT_LEN_MAX`](super::execution::OUTPUT_LEN_MAX) bytes, in the execution
    /// history.
    #[default]
    Tail,
    /// Also the whole output, in a file on the node that runs the job, as long as there is room.
    Whole,
}

impl Keeps {
    /// All values.
    pub const ALL: [Self; 2] = [Self::Tail, Self::Whole];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tail => "tail",
            Self::Whole => "keep",
        }
    }
}

/// How the run of a parent must end for its children to run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunOn {
    /// All nodes succeeded.
    #[default]
    Success,
    /// At least one node did not succeed.
    Failure,
    /// The run has ended, with any result.
    Completion,
}

impl RunOn {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Success, Self::Failure, Self::Completion];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Completion => "completion",
        }
    }

    /// Returns whether children run after a run with this result.
    pub fn admits(self, status: JobStatus) -> bool {
        match self {
            Self::Success => status == JobStatus::Success,
            Self::Failure => {
                matches!(status, JobStatus::Failed | JobStatus::PartiallyFailed)
            }
            Self::Completion => true,
        }
    }
}

/// When and where a failed execution is tried again. The number of retries is
/// [`JobSpec::retries`](super::job::JobSpec::retries).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry {
    /// The pause before the second attempt. It doubles with each further attempt.
    pub backoff: Option<Duration>,
    /// The longest pause between two attempts.
    pub max_interval: Option<Duration>,
    /// Whether each pause is shortened by a random part of up to a half, so that jobs that failed
    /// together are not retried together.
    pub has_jitter: bool,
    /// The node of the next attempt.
    pub on: RetryOn,
    /// Whether a run is not retried after its node died, because the process may have done its
    /// work.
    #[serde(default, rename = "never_lost@2")]
    pub never_lost: bool,
}

impl Retry {
    /// Returns the pause between this attempt, whose id is `id`, and the next one.
    pub(crate) fn pause_after(&self, attempt: u32, id: ExecutionId) -> Duration {
        let (first, longest) = match self.backoff {
            Some(first) => (first, RETRY_INTERVAL_MAX.max(first)),
            None => (RETRY_PAUSE, RETRY_PAUSE_MAX),
        };
        let doublings = attempt.saturating_sub(1).min(16);
        let pause = first.saturating_mul(1 << doublings).min(self.max_interval.unwrap_or(longest));
        if !self.has_jitter {
            return pause;
        }
        // Every server must compute the same pause, so the id of the attempt replaces a random
        // number.
        let mixed = id.claim.0.rotate_left(17) ^ u64::from(id.slot);
        let chance = u32::try_from(mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32).unwrap_or(0);
        pause - pause.mul_f64(f64::from(chance) / f64::from(u32::MAX) / 2.0)
    }
}

/// The node on which a failed execution is tried again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetryOn {
    /// The node where it failed.
    #[default]
    Same,
    /// Another node that matches the tags, or the same one if there is no other.
    Other,
    /// Any node that matches the tags.
    Any,
}

impl RetryOn {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Same, Self::Other, Self::Any];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Same => "same",
            Self::Other => "other",
            Self::Any => "any",
        }
    }
}

/// What happens with scheduled times that could not run on time, for one job or as the cluster's
/// default. A field that is `None` in a job is taken from the cluster, and if it is `None` there,
/// from the configuration of the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Misfire {
    /// Which late scheduled times run.
    pub policy: Option<CatchUp>,
    /// How late a run may start at most.
    pub grace: Option<Duration>,
    /// The most scheduled times that run late, one after the other. The newest ones run.
    pub max: Option<u32>,
}

impl Misfire {
    /// Returns `self`, with the fields that are `None` taken from `other`.
    pub fn or(self, other: Self) -> Self {
        Self {
            policy: self.policy.or(other.policy),
            grace: self.grace.or(other.grace),
            max: self.max.or(other.max),
        }
    }
}

/// Which late scheduled times run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// All of them, one after the other.
    #[default]
    All,
    /// Only the latest.
    Latest,
    /// None: a run that cannot start within [`ON_TIME`] is missed.
    None,
}

/// A run that starts within this time after its scheduled time is on time. A change of the leader
/// takes less.
pub const ON_TIME: Duration = Duration::from_secs(5);

impl CatchUp {
    /// All values.
    pub const ALL: [Self; 3] = [Self::All, Self::Latest, Self::None];

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Latest => "latest",
            Self::None => "none",
        }
    }
}

/// The times by which runs should start and end. A run that misses them is marked, and goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expect {
    /// The longest time from the scheduled time to the start.
    pub start_within: Option<Duration>,
    /// The longest time from the scheduled time to the end.
    pub end_within: Option<Duration>,
    /// The longest time from the start to the end.
    pub max_runtime: Option<Duration>,
}

impl Expect {
    /// Returns whether no expectation is set.
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}
