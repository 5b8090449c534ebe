//! Job options beyond those of Dkron: [`Rules`], and the types of their values.
//!
//! **To add an option**, add its entry at the end of `options/table.rs`.

use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;
use crate::model::run_status::JobStatus;

pub mod hook;
mod macros;
pub mod parameters;
mod pattern;
pub mod steps;
pub mod table;
mod value;

use macros::choice;
pub use table::{Misfire, Rules};

/// The most parents of one job, and the most calendars that it can use.
pub const NAMES_MAX: usize = 64;

/// The most characters of [`Rules::managed_by`].
pub const MANAGER_LEN_MAX: usize = 256;

/// The highest priority of a job. The lowest one is its negative.
pub const PRIORITY_MAX: i32 = 1_000;

/// The shortest lease. A shorter one would not outlast a slow election.
const LEASE_MIN: Duration = Duration::from_secs(5);

/// The longest lease.
#[doc(hidden)]
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The pause before the second attempt if the job does not set one. It doubles with each further
/// attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The longest pause between two attempts if the job does not set the first one.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The longest pause between two attempts if the job sets only the first one.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// The options of a job that sets none.
pub(super) static DEFAULT: LazyLock<Rules> = LazyLock::new(Rules::default);

/// The declaration of a job option.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct JobOption {
    /// The name of the field in a job.
    pub name: &'static str,
    /// Another field that adds names to a list.
    pub alias: Option<&'static str>,
    /// The kind of the values.
    pub kind: OptionKind,
    /// What applies to a job that does not set the option, in Markdown.
    pub default: &'static str,
    /// The level that a cluster needs for a job that sets the option.
    pub level: u32,
    /// What the option does, in Markdown.
    pub description: &'static str,
    /// The heading in `docs/reference/runs.md` under which the option is listed.
    pub section: &'static str,
    /// A link from `docs/reference/runs.md` to details, in Markdown.
    pub see: Option<&'static str>,
}

impl JobOption {
    /// The names that other schedulers have for fields of jobs and steps, each with ours.
    #[doc(hidden)]
    pub const SYNONYMS: [(&str, &str); 4] = [
        ("labels", "metadata"),
        ("depends_on", "parents"),
        ("max_parallel", "at_once"),
        ("allow_failure", "may_fail"),
    ];

    /// The settings of executors that a job or a step can have without `executor_config`.
    #[doc(hidden)]
    pub const SHORT_SETTINGS: [&str; 5] = ["command", "env", "cwd", "image", "timeout"];

    /// The fields that steps inherit from their job. They can be in `step_defaults` too.
    #[doc(hidden)]
    pub const INHERITED: [&str; 10] = [
        "tags",
        "retries",
        "retry_backoff",
        "retry_max_interval",
        "retry_jitter",
        "retry_on",
        "retry_lost",
        "node_wait",
        "output",
        "processors",
    ];

    /// Returns all options.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        Misfire::OPTIONS.iter().chain(Rules::OPTIONS)
    }

    /// Returns the option with this name or alias.
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::all().find(|option| option.name == name || option.alias == Some(name))
    }

    /// Returns whether the option is a flag whose default is `true`.
    pub fn is_on_by_default(&self) -> bool {
        self.default == "`true`"
    }
}

/// The kind of the values of a job option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OptionKind {
    /// `true` or `false`.
    Flag,
    /// A whole number; 0 means that the option is not set.
    Count,
    /// A duration.
    Duration,
    /// A line of text.
    Text,
    /// A list of names, or a single name.
    Names,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// An object with a structure of its own.
    Object,
    /// A list of such objects.
    Objects,
    /// A whole number from minus [`PRIORITY_MAX`] to [`PRIORITY_MAX`].
    Priority,
    /// An object of strings, like the tags of a job.
    Tags,
}

choice! {
    /// How much of an execution's output is kept.
    pub enum Keeps {
        /// The last [`OUTPUT_LEN_MAX`](super::execution::OUTPUT_LEN_MAX) bytes, in the execution
        /// history.
        #[default]
        Tail = "tail",
        /// Also the whole output, in a file on the node that runs the job, while there is room.
        Whole = "keep",
    }
}

choice! {
    /// How the run of a parent must end for its children to run.
    pub enum RunOn {
        /// All nodes succeeded.
        #[default]
        Success = "success",
        /// At least one node did not succeed.
        Failure = "failure",
        /// The run has ended, with any result.
        Completion = "completion",
    }
}

impl RunOn {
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
    #[doc(hidden)]
    pub fn pause_after(&self, attempt: u32, id: ExecutionId) -> Duration {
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

choice! {
    /// The node on which a failed execution is tried again.
    pub enum RetryOn {
        /// The node where it failed.
        #[default]
        Same = "same",
        /// Another node that matches the tags, or the same one if there is no other.
        Other = "other",
        /// Any node that matches the tags.
        Any = "any",
    }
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

choice! {
    /// Which late scheduled times run.
    pub enum CatchUp {
        /// All of them, one after the other.
        #[default]
        All = "all",
        /// Only the latest.
        Latest = "latest",
        /// None: a run that cannot start within [`ON_TIME`] is missed.
        None = "none",
    }
}

/// A run that starts within this time after its scheduled time is on time. A change of the leader
/// takes less.
pub const ON_TIME: Duration = Duration::from_secs(5);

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
