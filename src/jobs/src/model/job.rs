//! Jobs and their executions, as the replicated state holds them.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::collections::boxed_default::BoxedDefault;
use crate::collections::string_map::StringMap;
use crate::executors::references::{self, Kinds};
use crate::executors::secret_refs::{are_in, names};
use crate::executors::{Executor, kill_grace};
use crate::id::{JobName, LogIndex, Revision};
use crate::model::execution_totals::Totals;
use crate::model::late_times::Late;
use crate::model::options::steps::{Inherited, Step, Steps};
use crate::model::options::{DEFAULT, Expect, Rules};
use crate::model::recent::Recent;
use crate::model::run_status::{Group, JobStatus};
use crate::model::served_times::Served;
use crate::time::Wall;

/// Definition of a job, as a client sends it. Field names, meanings and rules are those of Dkron
/// (its `job.go`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// The name, unique in the cluster.
    pub name: JobName,
    /// Name to show to people; may be empty.
    pub displayname: BoxedDefault<String>,
    /// The schedule: a cron expression, `@every 1h30m`, `@daily`, `@at …`, `@manually`. See
    /// [`schedule`](crate::schedule).
    pub schedule: String,
    /// The time zone as an IANA name; empty means the cluster's default.
    pub timezone: BoxedDefault<String>,
    /// The person or team that is responsible; may be empty.
    pub owner: BoxedDefault<String>,
    /// The owner's email address; may be empty.
    pub owner_email: BoxedDefault<String>,
    /// Whether the job is disabled. A disabled job is never due.
    pub disabled: bool,
    /// The nodes that run the job: `value` or `value:count` for each tag. Without tags every node
    /// runs it.
    pub tags: StringMap,
    /// Free key-value pairs. Filters, limits and pauses use them as [labels](JobSpec::has_label).
    pub metadata: StringMap,
    /// How often an execution that failed or was lost is tried again.
    pub retries: u32,
    /// What happens when the job is due while an earlier run is still open.
    pub concurrency: Concurrency,
    /// The executor's name, such as `shell`.
    pub executor: String,
    /// The executor's settings.
    pub executor_config: StringMap,
    /// Whether the job is deleted after its first successful run. It stays while other jobs depend
    /// on it.
    pub ephemeral: bool,
    /// The job is not due before this time.
    pub starts_at: Option<Wall>,
    /// The job is not due after this time.
    pub expires_at: Option<Wall>,
    /// Options beyond those of Dkron: see [`JobSpec::rules`].
    #[serde(default, rename = "rules@2")]
    pub rules: Option<Arc<Rules>>,
}

impl JobSpec {
    /// Returns whether schedule and time zone are, letter for letter, those of `other`, and both or
    /// neither run after parent jobs.
    pub fn has_schedule_of(&self, other: &Self) -> bool {
        self.schedule == other.schedule
            && self.timezone == other.timezone
            && self.is_child() == other.is_child()
    }

    /// Returns whether start, expiry and calendars are those of `other` as well.
    pub fn has_times_of(&self, other: &Self) -> bool {
        self.has_schedule_of(other)
            && (self.starts_at, self.expires_at) == (other.starts_at, other.expires_at)
            && self.rules().calendars == other.rules().calendars
    }
}

impl JobSpec {
    /// Returns the options of the job, or the defaults.
    pub fn rules(&self) -> &Rules {
        self.rules.as_deref().unwrap_or(&DEFAULT)
    }

    /// Sets the options of the job. Options that are all default take no memory.
    pub fn set_rules(&mut self, rules: Rules) {
        self.rules = Some(rules).filter(|rules| *rules != *DEFAULT).map(Arc::new);
    }

    /// Returns whether the job runs after parent jobs, so that its schedule is not used.
    pub fn is_child(&self) -> bool {
        !self.rules().parents.is_empty()
    }

    /// Returns whether the job's metadata has this label: a key, or a key with its value as
    /// `key=value`.
    pub fn has_label(&self, label: &str) -> bool {
        match label.split_once('=') {
            Some((key, value)) => self.metadata.get(key) == Some(value),
            None => self.metadata.contains_key(label),
        }
    }

    /// Returns the [labels](Self::has_label) of the job: each metadata key, and each key with its
    /// value.
    pub fn labels(&self) -> impl Iterator<Item = String> {
        // Labels are split at the first `=`, so a key that contains one can never match.
        let found = self.metadata.iter().filter(|(key, _)| !key.contains('='));
        found.flat_map(|(key, value)| [key.to_owned(), format!("{key}={value}")])
    }

    /// Returns whether the job's executor settings refer to a secret.
    pub fn names_secrets(&self) -> bool {
        are_in(&self.executor_config)
    }

    /// Returns the names of the secrets to which the job, its steps and their processors refer.
    #[doc(hidden)]
    pub fn secret_names(&self) -> impl Iterator<Item = &str> {
        let rules = self.rules();
        let steps = rules.steps.all().iter();
        let processors = steps.clone().flat_map(Step::own_processors).chain(&rules.processors);
        let settings = steps.map(|step| &step.executor_config).chain([&self.executor_config]);
        let settings = settings.chain(processors.map(|processor| &processor.config));
        settings.flat_map(StringMap::iter).flat_map(|(_, text)| names(text))
    }

    /// Returns how many slots of its node an execution of the job takes.
    pub fn slots(&self) -> u32 {
        self.rules().slots.unwrap_or(1)
    }

    /// Returns whether the job has steps.
    pub fn is_workflow(&self) -> bool {
        !self.rules().steps.is_empty()
    }

    /// Returns the kinds of references that the job's own settings can have.
    pub fn reference_kinds(&self) -> Kinds {
        Kinds::new(!self.rules().params.is_empty(), self.is_workflow())
    }

    /// Returns whether the job needs a node that knows parameters and references.
    pub fn uses_run_values(&self) -> bool {
        let refers = |text| references::valid(text, self.reference_kinds()).next().is_some();
        self.is_workflow()
            || !self.rules().params.is_empty()
            || self.executor_config.iter().any(|(_, text)| refers(text))
    }

    /// Returns the options that the steps of the job inherit.
    pub(crate) fn inherited(&self) -> Inherited {
        let Rules { retry, node_wait, keeps, processors, .. } = self.rules();
        Inherited {
            tags: self.tags.clone(),
            retries: self.retries,
            retry: retry.clone(),
            node_wait: *node_wait,
            keeps: *keeps,
            processors: processors.clone(),
        }
    }

    /// Returns a step of this job as a job of its own: with the executor, tags, labels and options
    /// with which it runs.
    pub fn of_step(&self, step: &Step) -> Self {
        self.of_step_with(step, &self.inherited())
    }

    /// Returns what runs on nodes: the job itself, or its steps with their names.
    #[doc(hidden)]
    pub fn tasks(&self) -> impl Iterator<Item = (Option<&str>, Cow<'_, Self>)> {
        let steps = self.rules().steps.all().iter().filter(|step| step.needs_node());
        let steps = steps.map(|step| (Some(step.name.as_str()), Cow::Owned(self.of_step(step))));
        steps.chain((!self.is_workflow()).then_some((None, Cow::Borrowed(self))))
    }

    /// Returns the first step of a workflow as a job, if a run has to wait for the nodes of it.
    #[doc(hidden)]
    pub fn of_first_step(&self) -> Option<Self> {
        let inherited = self.is_workflow().then(|| self.inherited())?;
        Some(self.of_step_with(self.rules().steps.first(&inherited)?, &inherited))
    }

    fn of_step_with(&self, step: &Step, inherited: &Inherited) -> Self {
        let Inherited { tags, retries, retry, node_wait, keeps, processors } =
            step.options(inherited);
        let rules = Rules {
            misfire: self.rules().misfire,
            confined: self.rules().confined,
            slots: self.rules().slots,
            priority: self.rules().priority,
            lease: self.rules().lease,
            prefer: self.rules().prefer.clone(),
            expect: Expect { max_runtime: step.max_runtime, ..Expect::default() },
            at_once: step.at_once.filter(|_| step.for_each.is_none()),
            retry,
            node_wait,
            keeps,
            processors,
            ..Rules::default()
        };
        Self {
            tags,
            retries,
            metadata: step.metadata.clone(),
            concurrency: Concurrency::Allow,
            executor: step.executor.clone(),
            executor_config: step.executor_config.clone(),
            ephemeral: false,
            rules: Some(Arc::new(rules)),
            ..self.clone()
        }
    }

    /// Returns this job with the option `confined`.
    #[doc(hidden)]
    #[must_use]
    pub fn confined(&self) -> Self {
        let mut spec = self.clone();
        spec.set_rules(Rules { confined: true, ..self.rules().clone() });
        spec
    }

    /// Returns the time between SIGTERM and SIGKILL for a run that is ended, if the job sets one.
    pub fn kill_grace(&self) -> Option<Duration> {
        let text = self.executor_config.get(kill_grace::KEY)?;
        Executor::of(&self.executor).kill_grace(text)
    }
}

/// Concurrency policy: what happens when a job is due while an execution of it is still open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Concurrency {
    /// The new run starts beside the earlier one.
    #[default]
    Allow,
    /// The new run is skipped, and the history says so.
    Forbid,
    /// The new run waits until the earlier one has ended.
    Queue,
    /// The earlier run is cancelled, and the new one starts when it has ended.
    Replace,
}

impl Concurrency {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Forbid => "forbid",
            Self::Queue => "queue",
            Self::Replace => "replace",
        }
    }
}

/// A job's definition with the data that the cluster keeps about the job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The definition that the client sent.
    pub spec: Arc<JobSpec>,
    /// The log index at which the job was created. It distinguishes the job from a deleted one of
    /// the same name.
    pub created: LogIndex,
    /// The log index of the last change of `spec`. A claim carries the revision that it was made
    /// for, and is rejected if it is not current.
    pub revision: Revision,
    /// The time from which `@every` counts: the time stamp of the entry that last changed schedule
    /// or time zone.
    pub anchor: Wall,
    /// All scheduled times up to this one are decided (run, skipped, missed or late), or no longer
    /// apply.
    pub cursor: Wall,
    /// The next scheduled time, or `None` if there is none.
    pub next: Option<Wall>,
    /// Number of executions that succeeded.
    pub success_count: u64,
    /// Number of executions that did not succeed.
    pub error_count: u64,
    /// When an execution last succeeded.
    pub last_success: Option<Wall>,
    /// When an execution last ended without success.
    pub last_error: Option<Wall>,
    /// The result of the last run that has ended.
    pub status: JobStatus,
    /// The counts from which `status` was computed. They are kept to correct it when the result of
    /// a lost execution arrives later.
    pub last_group: Option<Group>,
    /// Scheduled times that are late and not yet decided.
    #[serde(default, rename = "late@2")]
    pub late: BoxedDefault<Late>,
    /// Scheduled times that already ran or were skipped. It is needed when the cluster's clock is
    /// set back.
    #[serde(default, rename = "served@2")]
    pub served: Served,
    /// Number of executions that have ended, by outcome.
    #[serde(default, rename = "totals@2")]
    pub totals: BoxedDefault<Totals>,
    /// What its options need to know of its last runs.
    #[serde(default, rename = "recent@2")]
    pub recent: BoxedDefault<Recent>,
    /// The scheduled time of the run that has set `status`. No rerun for an earlier one changes it.
    #[doc(hidden)]
    #[serde(default, rename = "status_time@2")]
    pub status_time: Wall,
}

impl Job {
    /// Returns a job that is created by the entry `created` at `now`, and has no scheduled time
    /// yet.
    #[doc(hidden)]
    pub fn new(spec: Arc<JobSpec>, created: LogIndex, now: Wall) -> Self {
        Self {
            spec,
            created,
            revision: Revision(created.0),
            anchor: now,
            cursor: now,
            served: Served::nothing(now),
            next: None,
            success_count: 0,
            error_count: 0,
            last_success: None,
            last_error: None,
            status: JobStatus::Untriggered,
            last_group: None,
            late: BoxedDefault::default(),
            totals: BoxedDefault::default(),
            recent: BoxedDefault::default(),
            status_time: Wall::EPOCH,
        }
    }

    /// Returns what a run of the job keeps of its definition.
    #[doc(hidden)]
    pub fn steps(&self) -> (Steps, Inherited, Revision) {
        (self.spec.rules().steps.clone(), self.spec.inherited(), self.revision)
    }

    /// Returns the job as which a step runs: see [`JobSpec::of_step`].
    #[doc(hidden)]
    pub fn of_step(&self, step: &Step, inherited: &Inherited) -> Self {
        Self { spec: Arc::new(self.spec.of_step_with(step, inherited)), ..self.clone() }
    }

    /// Returns whether the last scheduled time was missed and nothing has run since.
    pub fn misses_runs(&self) -> bool {
        let missed = self.totals.missed_at;
        let ran = self.last_success.max(self.last_error);
        !self.spec.disabled && missed > self.anchor && Some(missed) > ran
    }

    /// Returns whether the job was skipped after the latest run of its parents.
    #[doc(hidden)]
    pub fn is_skipped_child(&self) -> bool {
        self.recent.skipped_for.is_some() && self.spec.is_child()
    }

    /// Returns whether nothing was decided between the last late scheduled time and `next`, so that
    /// both belong to one range.
    pub fn joins_late(&self, next: Wall) -> bool {
        let is_last = self.late.spans.last().is_some_and(|span| span.last == self.cursor);
        is_last && !self.served.has_between(self.cursor, next)
    }

    /// Asks the leader to compute the next scheduled time after the cursor. Until then `next` holds
    /// the cursor itself, which is already decided and cannot run.
    #[doc(hidden)]
    pub fn ask_next(&mut self) {
        self.next = Some(self.cursor).filter(|_| !self.spec.disabled && !self.spec.is_child());
    }
}
