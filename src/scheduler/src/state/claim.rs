//! Decisions about scheduled times, and manual runs: [`Claim`].

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collections::string_map::StringMap;
use crate::executors::references::{self, Kinds};
use crate::executors::{Executor, kill_grace, secret_refs};
use crate::id::{JobName, Revision};
use crate::model::execution::{Target, Trigger};
use crate::model::late_times::Span;
use crate::model::run_details::RunRequest;
use crate::state::level::Level;
use crate::state::run_command::Rest;
use crate::time::Wall;

/// The decision about one scheduled time of a job, or about several in a row. Manual runs are
/// claims too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The job.
    pub job: JobName,
    /// The job's revision when the leader made the decision. The claim is rejected if the job has
    /// changed since.
    pub revision: Revision,
    /// [`Trigger::Schedule`] or [`Trigger::Manual`]. Retries are created by `apply` itself.
    pub trigger: Trigger,
    /// The scheduled time. For a manual run it is the time stamp of the request.
    pub due: Wall,
    /// The scheduled time that follows those that the plan decides; ignored for a manual run.
    pub next: Option<Wall>,
    /// The decision.
    pub plan: Plan,
}

/// What happens at a scheduled time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Plan {
    /// The job runs on these nodes. Without any, the run is missed, unless the job has steps.
    Run(Vec<Target>),
    /// The job deliberately does not run; the history keeps the reason.
    Skip(String),
    /// The job could not run in time; the history keeps the reason.
    Miss(String),
    /// The job cannot run yet: this scheduled time and those after it up to `last` are late. See
    /// [`Late`](crate::model::late_times::Late).
    Wait {
        /// The last of these scheduled times.
        last: Wall,
        /// The number of these scheduled times.
        count: u64,
        /// Why the newest of them cannot run at once; empty if a newer one runs instead.
        reason: String,
    },
    /// As [`Plan::Skip`], for this scheduled time and those after it up to `last`. The history gets
    /// one record for all of them.
    SkipAll {
        /// The last of these scheduled times.
        last: Wall,
        /// The number of these scheduled times.
        count: u64,
        /// The reason, for the history.
        reason: String,
    },
    /// As [`Plan::Miss`], for this scheduled time and those after it up to `last`. The history gets
    /// one record for all of them.
    MissAll {
        /// The last of these scheduled times.
        last: Wall,
        /// The number of these scheduled times.
        count: u64,
        /// The reason, for the history.
        reason: String,
    },
    /// The job runs on these nodes in spite of its concurrency policy, pauses and limits.
    Force(Vec<Target>),
    /// A manual run with its own executor settings.
    With {
        /// The nodes.
        targets: Vec<Target>,
        /// Whether it runs as with [`Plan::Force`]; otherwise as with [`Plan::Run`].
        is_forced: bool,
        /// Executor settings that are added to those of the job, or replace them.
        settings: Arc<StringMap>,
    },
    /// A manual run with its own time or parameters, or with the id of its request.
    Asked(Box<Asked>),
}

/// A manual run with all that a client can give it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Asked {
    /// The nodes.
    pub targets: Vec<Target>,
    /// Whether it runs as with [`Plan::Force`].
    pub is_forced: bool,
    /// Executor settings, as with [`Plan::With`].
    pub settings: Option<Arc<StringMap>>,
    /// The time and the parameters of the run.
    pub request: Arc<RunRequest>,
    /// An [id](super::request_ids) that a repeated request has too; may be empty.
    pub id: String,
    /// Whether the request has come by the job's hook, whose rate is limited.
    pub is_hook: bool,
    /// The part of the work that is missing, if only that is asked for.
    #[doc(hidden)]
    #[serde(default, rename = "rest@2")]
    pub rest: Option<Arc<Rest>>,
}

impl Asked {
    #[doc(hidden)]
    pub fn new(
        targets: Vec<Target>,
        is_forced: bool,
        settings: Option<Arc<StringMap>>,
        request: Arc<RunRequest>,
        id: String,
        is_hook: bool,
    ) -> Self {
        Self { targets, is_forced, settings, request, id, is_hook, rest: None }
    }
}

impl Plan {
    /// Returns the level that a cluster must have before this can be decided.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::Run(_) | Self::Skip(_) | Self::Miss(_) => Level::FIRST,
            Self::Wait { .. } | Self::SkipAll { .. } | Self::MissAll { .. } => Level::LATE,
            Self::Force(_) => Level::RULES,
            Self::Asked(it) if it.settings.as_deref().is_some_and(has_filters) => Level::FILTERS,
            Self::With { settings, .. } if has_filters(settings) => Level::FILTERS,
            Self::Asked(_) => Level::STEPS,
            Self::With { settings, .. } if refers_to_run(settings) => Level::STEPS,
            Self::With { settings, .. } if settings.contains_key(kill_grace::KEY) => {
                Level::KILL_GRACE
            }
            Self::With { settings, .. } if secret_refs::are_in(settings) => Level::EXECUTORS,
            Self::With { .. } => Level::ACCESS,
        }
    }
}

/// A plan does not know its executor, so this asks one that has all the settings in question.
fn has_filters(settings: &StringMap) -> bool {
    settings.iter().any(|setting| Executor::Docker.needs_new_leader(setting, Kinds::ALL))
}

fn refers_to_run(settings: &StringMap) -> bool {
    let kinds = Kinds::new(false, false);
    settings.iter().any(|(_, text)| references::valid(text, kinds).next().is_some())
}

impl Claim {
    /// Returns whether the decided scheduled times count as served: they run, or are deliberately
    /// skipped.
    pub(super) fn is_turn(&self) -> bool {
        match self.plan {
            Plan::Run(_)
            | Plan::Skip(_)
            | Plan::SkipAll { .. }
            | Plan::Force(_)
            | Plan::With { .. }
            | Plan::Asked(_) => true,
            Plan::Miss(_) | Plan::Wait { .. } | Plan::MissAll { .. } => false,
        }
    }

    /// Returns the scheduled times that the claim decides.
    pub fn span(&self) -> Span {
        match &self.plan {
            Plan::Run(_)
            | Plan::Skip(_)
            | Plan::Miss(_)
            | Plan::Force(_)
            | Plan::With { .. }
            | Plan::Asked(_) => Span { first: self.due, last: self.due, count: 1 },
            Plan::Wait { last, count, .. }
            | Plan::SkipAll { last, count, .. }
            | Plan::MissAll { last, count, .. } => {
                Span { first: self.due, last: (*last).max(self.due), count: (*count).max(1) }
            }
        }
    }
}
