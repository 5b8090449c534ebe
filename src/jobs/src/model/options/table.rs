//! The table of job options. Reading, showing, the level of a job, the JSON Schema, the OpenAPI
//! document and the rows in `docs/reference/runs.md` follow from it.
//!
//! An entry is its description, `NAME: STORED TYPE => TYPE IN THE API`, and these parts in this
//! order. `value.rs` has the types. Answers have the options in the order of the entries.
//!
//! | part | meaning |
//! |---|---|
//! | `default` | what applies if the option is not set; a flag is off unless this is `true` |
//! | `level` | the level that a cluster needs for a job that sets it |
//! | `section` | the heading in `docs/reference/runs.md` under which it is listed |
//! | `field` | its place among the first fields of the struct; or else |
//! | `stored` | the serde name of a field `NAME` that is appended to the struct |
//! | `alias`, `see` | optional: see [`JobOption`] |
//! | `read`, `show` | optional: a function that reads it, or that changes what is shown |
//!
//! **A new option** has `stored` and is the last entry, because fields are stored by position.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::hook::Hook;
use super::macros::{first, options};
use super::parameters::Params;
use super::steps::{StepDefaults, Steps};
use super::value::{OptionValue, is_unset, lease_length, limit, pause, prose};
use super::{CatchUp, Expect, JobOption, Keeps, Retry, RetryOn, RunOn};
use crate::collections::string_map::StringMap;
use crate::executors::Named;
use crate::id::JobName;
use crate::model::json_fields::{Fields, SpecError};

options! {
    /// What happens with scheduled times that could not run on time, for one job or as the
    /// cluster's default. A field that is `None` in a job is taken from the cluster, and if it is
    /// `None` there, from the configuration of the leader.
    #[derive(Copy)]
    pub struct Misfire {
        /// Which late scheduled times run.
        pub policy: Option<CatchUp>,
        /// How late a run may start at most.
        pub grace: Option<Duration>,
        /// The most scheduled times that run late, one after the other. The newest ones run.
        pub max: Option<u32>,
    }

    /// What happens with scheduled times that could not run on time. Options that are not set are
    /// left out.
    #[schemars(rename = "Misfire")]
    pub struct MisfireView;

    /// Which late runs start: `all`, `latest` or `none`.
    misfire: Option<CatchUp> => Option<&'static str>,
        default "that of the cluster, else `all`", level 3, section "Late runs", field policy,
        see "[late runs](late.md)";

    /// How late a run may start, and how long it may wait.
    misfire_grace: Option<Duration> => Option<String>,
        default "that of the cluster, else the setting `misfire-grace` (`1h`)",
        level 3, section "Late runs", field grace;

    /// The most scheduled times that run late. The newest ones run.
    misfire_max: Option<u32> => Option<u32>,
        default "that of the cluster, else no limit", level 3, section "Late runs", field max;
}

impl From<Misfire> for MisfireView {
    fn from(misfire: Misfire) -> Self {
        Self::from(&misfire)
    }
}

/// Shows `run_on` for each job with parents, also if it has its default, and for no other job.
fn with_parents(rules: &Rules, _: Option<&str>) -> Option<&'static str> {
    (!rules.parents.is_empty()).then_some(rules.run_on.as_str())
}

options! {
    /// Options of one job for its runs. The default value means that the job sets none.
    pub struct Rules {
        /// Parent jobs. With any, the job does not run by its schedule, but once each of them has
        /// ended as `run_on` says. Parents that descend from the same job have to end for the same
        /// run of it.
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
        /// Output processors: further destinations of the output. They are a field of Dkron, and
        /// are read and shown with its other fields.
        #[serde(default, rename = "processors@2")]
        pub processors: Vec<Named>,
    }

    /// Job options beyond those of Dkron. Options that are not set are left out.
    #[schemars(rename = "Rules")]
    pub struct RulesView<'a>;

    /// The job runs after these jobs, up to 64, and not by its schedule.
    parents: Vec<JobName> => Vec<&'a str>,
        default "none", level 3, section "When it runs", field parents, alias "parent_job",
        see "[dependencies](#dependencies)";

    /// How the parent jobs have to end: `success`, `failure` or `completion` (either).
    run_on: RunOn => Option<&'static str>,
        default "`success`", level 3, section "When it runs", field run_on, show with_parents;

    /// The pause before the first retry. It doubles with each further one.
    retry_backoff: Option<Duration> => Option<String>,
        default "`500ms`", level 3, section "Retries", field retry.backoff, read pause;

    /// The longest pause between two attempts.
    retry_max_interval: Option<Duration> => Option<String>,
        default "`1m`; with a `retry_backoff` `1h`", level 3, section "Retries",
        field retry.max_interval, read pause;

    /// `true`: each pause is shortened at random by up to half.
    retry_jitter: bool => Option<bool>,
        default "`false`", level 3, section "Retries", field retry.has_jitter;

    /// The node of the retry: the `same` one, an `other` one if there is any, or `any` that matches
    /// the tags. With `same`, a job for a number of nodes (`role: db:1`) gets another node if its
    /// own is gone, stopping or drained when the retry is due. A retry never gets a node that has
    /// had its own execution in the same run, so in a run on all matching nodes it stays where it
    /// is.
    retry_on: RetryOn => Option<&'static str>,
        default "`same`", level 3, section "Retries", field retry.on;

    /// `false`: no retry if the node died, since the execution may have done its work.
    retry_lost: bool => Option<bool>,
        default "`true`", level 7, section "Retries", field retry.never_lost;

    /// How long a run waits for a node that matches the tags.
    node_wait: Option<Duration> => Option<String>,
        default "as `misfire_grace`", level 7, section "Late runs", stored "node_wait@2",
        see "[no matching node](late.md#no-matching-node)";

    /// The folder, repository or import that the job comes from, up to 256 characters.
    /// `job apply --owner` sets it.
    managed_by: String => Option<&'a str>,
        default "none", level 7, section "Name and owner", stored "managed_by@2",
        see "[owners](../guides/apply.md#owners-and-pruning)";

    ..misfire: Misfire => MisfireView;

    /// No run is scheduled on the days of these calendars, up to 64.
    calendars: Vec<String> => &'a [String],
        default "none", level 3, section "When it runs", field calendars, alias "calendar",
        see "[calendars](#pauses-limits-and-calendars)";

    /// Marks a run as `late` that starts later than this after its scheduled time.
    expect_start_within: Option<Duration> => Option<String>,
        default "no limit", level 3, section "Late runs", field expect.start_within;

    /// Marks a run as `overdue` that ends later than this after its scheduled time.
    expect_end_by: Option<Duration> => Option<String>,
        default "no limit", level 3, section "Late runs", field expect.end_within;

    /// Marks a run as `overdue` that takes longer than this. The run is not stopped.
    max_runtime: Option<Duration> => Option<String>,
        default "no limit", level 3, section "Late runs", field expect.max_runtime;

    /// `keep`: the node stores the whole output of a run, not only its `tail`.
    output: Keeps => Option<&'static str>,
        default "`tail`", level 3, section "What the job does", field keeps,
        see "[output of a run](#output-of-a-run)";

    /// Typed parameters by name, up to 64. A manual run can set them.
    params: Params => Option<Value>,
        default "none", level 9, section "What the job does", stored "params@2",
        see "[parameters](../guides/workflows.md#parameters)";

    /// The steps of a workflow, up to 256.
    steps: Steps => Option<Value>,
        default "none", level 9, section "What the job does", stored "steps@2",
        see "[workflows](../guides/workflows.md)";

    /// The most nodes on which a run is active at the same time. The others follow in turns.
    at_once: Option<u32> => Option<u32>,
        default "all", level 9, section "What the job does", stored "at_once@2";

    /// Lets another system start the job, with parameters from its request.
    hook: Option<Arc<Hook>> => Option<Value>,
        default "none", level 9, section "When it runs", stored "hook@2",
        see "[hooks](../guides/workflows.md#hooks)";

    /// The teams, up to 64, whose jobs can have this one as a parent.
    shared_with: Vec<String> => &'a [String],
        default "none", level 9, section "Name and owner", stored "shared_with@2",
        see "[teams](../guides/teams.md#jobs-after-those-of-another-team)";

    /// `true`: the job runs without the rights of its node, as all jobs of teams do. It is set when
    /// a restricted role changes a job.
    confined: bool => Option<bool>,
        default "`false`", level 9, section "What the job does", stored "confined@2",
        see "[confined jobs](../guides/security.md#confined-jobs)";

    /// How many of its node's `max-runs` an execution takes.
    slots: Option<u32> => Option<u32>,
        default "`1`", level 9, section "Where it runs", stored "slots@2",
        see "[slots](../guides/fleet.md#slots)";

    /// From -1000 to 1000. Of the runs that wait for slots or a limit, the highest starts first.
    priority: i32 => Option<i32>,
        default "`0`", level 9, section "Where it runs", stored "priority@2",
        see "[waiting runs](../guides/fleet.md#waiting-runs)";

    /// A job for a number of nodes gets those with these tags first, if they have room.
    prefer: StringMap => Option<Value>,
        default "none", level 9, section "Where it runs", stored "prefer@2";

    /// `true`: a job for a number of nodes gets those of its last success first, if they have room.
    sticky: bool => Option<bool>,
        default "`false`", level 9, section "Where it runs", stored "sticky@2";

    /// Pauses the job when this many runs in a row have failed, after their retries.
    pause_after_failures: Option<u32> => Option<u32>,
        default "never", level 9, section "Retries", stored "pause_after_failures@2";

    /// `true`: a scheduled time waits until the one before it has succeeded or is made up.
    depends_on_past: bool => Option<bool>,
        default "`false`", level 10, section "When it runs", stored "depends_on_past@2";

    /// Stops a workflow that has run this long. Its cleanup runs, and it fails. In a job without
    /// steps it is short for the `timeout` of the executor.
    timeout: Option<Duration> => Option<String>,
        default "no limit", level 10, section "What the job does", stored "timeout@2", read limit;

    /// The executor, and settings such as `env` and `cwd`, of the steps that have none of their
    /// own.
    step_defaults: StepDefaults => Option<Value>,
        default "none", level 10, section "What the job does", stored "step_defaults@2";

    /// What the job is for, as plain text of up to 4,096 characters.
    description: String => Option<&'a str>,
        default "none", level 10, section "Name and owner", stored "description@2", read prose;

    /// From `5s` to `24h`. The processes of the job live only while a leader renews this lease,
    /// and nothing takes their place before it has ended.
    lease: Option<Duration> => Option<String>,
        default "none", level 11, section "When it runs", stored "lease@2",
        see "[jobs that never overlap](../guides/leases.md)", read lease_length;
}
