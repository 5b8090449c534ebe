//! Decides whether the work of a scheduled time is done: [`Account::verdict`].
//!
//! The account of a scheduled time has its regular run, all reruns and their late results. No run
//! replaces another one. There are two sources of accounts, and one function that judges them:
//!
//! | module | contents | used by |
//! |---|---|---|
//! | `run` | the result of one run on each node, from its attempts | |
//! | `account` | the verdict, and the work that is missing | |
//! | `pieces` | that work by step, item, node and called run | report, plans, web UI |
//! | `recorded` | all accounts, from the execution history | report, backfill, rerun |
//! | `recent` | a few, in the replicated state | job status, joins, problems, notifications |
//! | `recalled` | these few, in place of the records that the history has deleted | `recorded` |
//!
//! **Invariants**
//! - A time that is done stays done, whatever runs follow.
//! - A time that neither source has is unknown.

mod account;
mod pieces;
pub(crate) mod recalled;
pub(crate) mod recent;
pub(crate) mod recorded;
mod run;

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::account::{Account, Missing};
pub use self::pieces::MissingPiece;
pub(crate) use self::pieces::may_have_effect;
pub use self::recent::Arrears;
pub use self::recorded::Accounts;
pub use self::run::decisive_execution;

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
    #[doc(hidden)]
    pub fn is_success(self) -> bool {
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
