//! The [`Level`] of a cluster: the version of the stored format that all its servers can read.
//!
//! | level | first commit | commands that came with it |
//! |---|---|---|
//! | 1 | `8cb54e6` | all commands of the first release |
//! | 2 | `8b87d26` | `Raise`, `SetClock`; [late runs](crate::model::late_times) |
//! | 3 | `bee82bc` | [job options], cluster settings, dependencies, cancelling |
//! | 4 | `f6eee29` | [tokens and roles], [audit log] |
//! | 5 | `04bed19` | more executors, [secrets], [notifications] |
//! | 6 | `523f39f` | none; ended executions are [counted](crate::model::execution_totals::Totals) |
//! | 7 | `f02353d` | none; retries of lost runs, `node_wait`, `managed_by`, status in `Count` |
//! | 8 | 0.4.0 | `Batch`, timed pauses; `+mon`, `Local`, a `group` per run, more counted errors |
//! | 9 | 0.5.0 | all from `ZoneRules` on; steps, joins by run, teams, slots and drains |
//! | 10 | 0.6.0 | none; larger patterns, header filters of hooks, exact numbers, one deadline |
//! | 11 | 0.7.0 | none; booleans, trusted values, `cannot confine`, incidents, leases, YAML |
//! | 12 | 0.8.0 | `Survives`; giving up, what nodes can enforce, leases of deleted jobs |
//!
//! Servers of different versions work together while a cluster is upgraded. The replicated state
//! holds the level in force, and a leader proposes no command of a later level. Once all members
//! support a later level, the leader raises it with a log entry.
//!
//! **To add a command**, see [`command`](super::command). The first command, job option or
//! executor that is added after a release begins a new level: raise [`Level::KNOWN`] and add a line
//! to the table. Later ones share that level until the next release. Level 12 is not released.
//!
//! [job options]: crate::model::options
//! [tokens and roles]: crate::model::access
//! [audit log]: crate::history::audit_entry
//! [secrets]: crate::model::secrets
//! [notifications]: crate::model::notifications

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::executors::{Executor, Named, Service};
use crate::model::job::{Concurrency, JobSpec};
use crate::model::trusted_values::TrustedValues;
use crate::schedule::Schedule;

/// Version of everything that servers write into the log and into snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The level of the first release. Every cluster begins with it.
    pub const FIRST: Self = Self(1);

    /// The first level at which one claim can decide several scheduled times, and at which these
    /// can be late.
    pub const LATE: Self = Self(2);

    /// The first level at which the cluster's clock can be set, and at which jobs follow a change
    /// of the default time zone at once.
    pub const CLOCK: Self = Self(2);

    /// The first level with [job options](crate::model::options) beyond those of Dkron, and with
    /// settings of the cluster such as limits and calendars.
    pub const RULES: Self = Self(3);

    /// The first level with [tokens and roles](crate::model::access) and an [audit
    /// log](crate::history::audit_entry). From here on, intervals with calendars follow a change of
    /// the default time zone.
    pub const ACCESS: Self = Self(4);

    /// The first level with executors other than `shell`, with [secrets](crate::model::secrets),
    /// and with [notifications](crate::model::notifications).
    pub const EXECUTORS: Self = Self(5);

    /// The first level at which ended executions are
    /// [counted](crate::model::execution_totals::Totals) permanently.
    pub const TOTALS: Self = Self(6);

    /// The first level at which a run is retried after its node died, and at which jobs have
    /// `node_wait`, `managed_by`, `allowed_exitcodes` and [plugins](crate::executors::plugins).
    pub const LOST: Self = Self(7);

    /// The first level at which runs that are created in the same microsecond differ in the API's
    /// `group`, and at which a run that is cancelled while it waits counts as an error. Schedules
    /// can have `+mon` and the time zone `Local`.
    pub const EACH_RUN: Self = Self(8);

    /// The first level with [pauses](super::pauses) that end by themselves.
    pub const TIMED_PAUSES: Self = Self(8);

    /// The first level at which the [problems of jobs](super::run_problems) are recorded.
    pub const PROBLEMS: Self = Self(8);

    /// The first level at which one log entry changes many jobs and settings, at which settings
    /// have owners, and at which the audit log has their earlier values.
    pub const BATCHES: Self = Self(8);

    /// The first level with [time zone rules](crate::schedule::Zones) in the state, and at which
    /// the parser of schedules decides which jobs follow a change of the clock or the default zone.
    pub const ZONE_RULES: Self = Self(9);

    /// The first level at which a child job inherits the time of its parent's run, at which the
    /// parents of a job count only for the same run of their first job, and at which all jobs after
    /// a skipped one get a record.
    pub const JOINS: Self = Self(9);

    /// The first level at which an ended pause is kept while jobs have undecided times in it, at
    /// which a full notification queue keeps the message that is being sent and records when it
    /// dropped others, and at which a pause or limit can be changed while no more can be added.
    pub const NO_SILENT_LIMITS: Self = Self(9);

    /// The first level at which the retry of a job for a number of nodes gets its node when it is
    /// due, also with `retry_on: same`.
    pub const MOVABLE_RETRIES: Self = Self(9);

    /// The first level at which a run can wait for all containers of its pod.
    pub(super) const WHOLE_POD: Self = Self(9);

    /// The first level at which jobs and manual runs have the setting `kill_grace`.
    pub const KILL_GRACE: Self = Self(9);

    /// The first level at which the state has the mail that waits for deferred recipients, and
    /// counts the mail that was given up for a recipient.
    pub const DEFERRED_MAIL: Self = Self(9);

    /// The first level at which a lost execution that has succeeded after all causes a notification
    /// or deletes an ephemeral job only if its whole run has succeeded with it.
    pub const QUIET_CORRECTIONS: Self = Self(9);

    /// The first level at which a retry waits for its lost attempt also after the history of their
    /// job was deleted.
    pub const AWAITED_LOST: Self = Self(9);

    /// The first level with [transactions](super::transactions) of any size, with renames, and at
    /// which the [role of a client](super::permissions) is checked when its write is applied.
    pub const TRANSACTIONS: Self = Self(9);

    /// The first level with steps, parameters, results, runs for a chosen time, and backfills.
    pub const STEPS: Self = Self(9);

    /// `for_each` and `if` of steps use all digits of a number.
    pub(super) const EXACT_NUMBERS: Self = Self(10);

    /// The first level at which a workflow waits, starts and ends like a job without steps, and at
    /// which neither a drain, a limit nor a forced run keeps a run that has begun from finishing.
    pub(crate) const STEP_DETAILS: Self = Self(10);

    /// The first level with [teams](crate::model::teams), confined jobs, and secrets that are only
    /// for jobs or only for notification rules.
    pub const TEAMS: Self = Self(9);

    /// The first level at which the cluster [remembers its nodes](crate::model::nodes) with their
    /// slots and drains, and at which a run goes to the least busy ones.
    pub const FLEET: Self = Self(9);

    /// The first level at which the pattern of a parameter can have many repetitions.
    const LARGE_PATTERNS: Self = Self(10);

    /// The first level with filters for dates, references in images, and `env` as an object.
    pub(crate) const FILTERS: Self = Self(10);

    /// The first level at which a notification rule can wait for several failures in a row.
    pub(super) const FAILURES_IN_ROW: Self = Self(10);

    /// The first level at which a hook can test headers, and remembers its deliveries for a week.
    pub(super) const HOOK_EVENTS: Self = Self(10);

    /// The first level whose servers send each other a message every second, also when idle.
    #[doc(hidden)]
    pub const LIVE_SESSIONS: Self = Self(10);

    /// The first level at which problems can be acknowledged, and have the line with the error.
    pub const ACKNOWLEDGEMENTS: Self = Self(9);

    /// The error line of a problem is the cause, not the closing words of a program such as tar.
    pub(crate) const ERROR_CAUSES: Self = Self(10);

    /// The first level at which teams take turns at each shared node, and at which a new run waits
    /// behind others only if they need all the room in its limit or quota. A forced run that has
    /// waited keeps to the quotas.
    pub(crate) const FAIR_ORDER: Self = Self(10);

    /// The first level at which quotas of jobs and `shared_with` judge the result of a change, at
    /// which a rename keeps a job confined, and at which an undo reaches children in other teams.
    pub(crate) const WHOLE_CHANGES: Self = Self(10);

    /// The first level at which the cluster remembers what a node refuses, and at which a shared
    /// node can be avoided for single teams.
    #[doc(hidden)]
    pub const NODE_RESTRICTIONS: Self = Self(10);

    /// The first level with pauses of teams, at which the pause of a label holds steps back, and at
    /// which a team cannot end the pauses and drains that a role for all jobs has set.
    #[doc(hidden)]
    pub const TEAM_PAUSES: Self = Self(10);

    /// The first level at which a pause by label, a calendar and the default time zone reach the
    /// jobs of a large cluster in steps.
    pub(crate) const PASSES: Self = Self(9);

    /// The first level at which a rerun erases nothing, and leaves the runs for later times alone.
    #[doc(hidden)]
    pub const VERDICTS: Self = Self(10);

    /// The first level with reruns of many jobs, with work that is marked as done, and at which a
    /// backfill waits for its children.
    #[doc(hidden)]
    pub const RERUNS: Self = Self(10);

    /// A cluster remembers the clusters that it has replaced, and takes over their agents.
    #[doc(hidden)]
    pub const SUCCESSION: Self = Self(10);

    /// The first level with join tokens, certificates and keys in the state.
    #[doc(hidden)]
    pub const TRUST: Self = Self(10);

    /// The first level at which a scheduled run has one deadline, whatever it waits for.
    pub(crate) const ONE_DEADLINE: Self = Self(10);

    /// The first level at which a node that is back settles its lost executions, and at which a
    /// run for all nodes accounts for those that are away.
    pub(crate) const ABSENCES: Self = Self(10);

    /// The first level at which a new limit counts running steps by their own labels.
    pub(super) const LIMITS_OF_STEPS: Self = Self(10);

    /// The file of the history is in order of time, and snapshots may leave the history out.
    #[doc(hidden)]
    pub const SEPARATE_HISTORY: Self = Self(10);

    /// The first level at which a new limit counts the runs that wait for a retry.
    pub(super) const LIMITS_OF_RETRIES: Self = Self(10);

    /// The first level with steps that run other jobs or wait for them.
    #[doc(hidden)]
    pub const LINKS: Self = Self(10);

    /// The first level at which `if` knows all spellings of a boolean.
    pub(super) const BOOLEANS: Self = Self(11);

    /// The first level with trusted parameters and results.
    const TRUSTED_VALUES: Self = Self(11);

    /// The first level at which the cluster remembers that a node cannot confine jobs.
    #[doc(hidden)]
    pub const CANNOT_CONFINE: Self = Self(11);

    /// The first level that remembers recoveries, lost servers and jumps of the clock.
    #[doc(hidden)]
    pub const INCIDENTS: Self = Self(11);

    /// The first level at which a called job is part of its caller's run, and all commands that run
    /// past work keep what is done.
    #[doc(hidden)]
    pub const MISSING_WORK: Self = Self(11);

    /// The first level at which a run remembers the work that an edit has taken out of it, and all
    /// work that a lost cluster could have started is in doubt.
    #[doc(hidden)]
    pub const RECORDED_WORK: Self = Self(12);

    /// The first level with [leases](crate::dispatch::lease) and fencing tokens.
    #[doc(hidden)]
    pub const LEASES: Self = Self(11);

    /// The first level at which the audit log keeps the YAML text of a job's version.
    #[doc(hidden)]
    pub const SOURCES: Self = Self(11);

    /// The first level at which the cluster knows what survives the end of an execution and what a
    /// node can enforce, and at which a job waits for the leases of a deleted one with its name.
    #[doc(hidden)]
    pub const SURVIVORS: Self = Self(12);

    /// The first level at which the cluster records the leases and runs that an old cluster may
    /// have left, and at which servers stand down for their successor.
    #[doc(hidden)]
    pub const OLD_CLUSTER: Self = Self(12);

    /// The first level at which a job that has stopped running is reported, a skipped child is
    /// marked, and a called run leaves the notification of its failure to its caller.
    #[doc(hidden)]
    pub const STOPPED_JOBS: Self = Self(12);

    /// The first level with schedules that count days or weeks from a date.
    #[doc(hidden)]
    pub const FIRST_DATES: Self = Self(12);

    /// The first level at which the cluster knows the time of its newest backup.
    #[doc(hidden)]
    pub const BACKUP_AGE: Self = Self(12);

    /// The first level whose servers merge a received history into their own, and send only what
    /// another server lacks.
    #[doc(hidden)]
    pub const MERGED_HISTORIES: Self = Self(12);

    /// The first level at which the YAML text of a job is in the state, and part of its revision.
    #[doc(hidden)]
    pub const REVISED_SOURCES: Self = Self(12);

    /// The first level at which a step that has cancelled its called run keeps no output of it.
    pub(crate) const HIDDEN_CALLS: Self = Self(12);

    /// The first level at which a rerun spares a child that is added, renamed or marked meanwhile,
    /// and at which no child follows a round that a call has begun.
    pub(super) const SPARED_CHILDREN: Self = Self(12);

    /// The first level at which the state knows when the history of a job was deleted.
    pub(super) const CLEARED_HISTORIES: Self = Self(12);

    /// The first level at which a job that a change makes a child stays one, even if that change
    /// also stops sharing its parent.
    pub(super) const NEW_CHILDREN_KEPT: Self = Self(12);

    /// The first level at which the steps of a run gain no rights by a later change of their job.
    pub(super) const KEPT_RIGHTS: Self = Self(12);

    /// The first level at which results of other times do not outdate the plan for one time.
    #[doc(hidden)]
    pub const AMENDED_TIMES: Self = Self(12);

    /// The first level at which problems and their acknowledgements outlast a wrong date.
    pub(super) const KEPT_PROBLEMS: Self = Self(12);

    /// Jobs that one entry has created do not share the ids of requests, and a run keeps the id of
    /// each of its rounds.
    pub(super) const OWN_REQUEST_IDS: Self = Self(12);

    /// A manual run of a child gets the results of its parent.
    pub(super) const KEPT_RESULTS: Self = Self(12);

    /// The first level at which a job remembers the times that have run when it is edited or
    /// deleted, and at which the correction of a wrong date restores schedules and pauses.
    #[doc(hidden)]
    pub const KEPT_TIMES: Self = Self(12);

    /// The first level at which a caller lends no place in an exceeded limit beside a called run.
    #[doc(hidden)]
    pub const EXCEEDED_LIMITS: Self = Self(12);

    /// The first level at which a run with a marked step counts only with the regular parameters.
    pub(crate) const MARKED_STEPS: Self = Self(12);

    /// The first level at which a time in a pause is skipped even if its claim plans a run, and
    /// reaches the log after the end of that pause.
    pub(super) const SHORT_PAUSES: Self = Self(12);

    /// The first level at which `replace` cancels a lost execution that turns up beside a later
    /// run, and at which every kind of cancel reaches the lost executions of called jobs.
    pub(super) const REPLACED_LOSSES: Self = Self(12);

    /// The first level at which no retry gets a node that has had another part of its run, and at
    /// which a drain lets a retry return to the only node that it can have.
    pub(super) const BOUND_RETRIES: Self = Self(12);

    /// The newest level that this version supports.
    pub const KNOWN: Self = Self(12);
}

impl Level {
    /// Returns the level that a cluster must have before this job can be saved.
    pub(super) fn of_job(spec: &JobSpec) -> Self {
        let is_old = matches!(spec.concurrency, Concurrency::Allow | Concurrency::Forbid);
        let level = if Schedule::is_after_0_3(&spec.schedule, &spec.timezone, &spec.name) {
            Self::EACH_RUN
        } else if needs_new_runner(spec) {
            Self::LOST
        } else if !spec.rules().processors.is_empty() || spec.names_secrets() {
            Self::EXECUTORS
        } else if is_old && spec.rules.is_none() && !Schedule::is_newer(&spec.schedule, &spec.name)
        {
            Self::FIRST
        } else {
            Self::RULES
        };
        let has_first_date = Schedule::has_first_date(&spec.schedule, &spec.name);
        let level = if has_first_date { Self::FIRST_DATES } else { level };
        let is_large = spec.rules().params.iter().any(|(_, param)| param.has_large_pattern);
        let level = if is_large { level.max(Self::LARGE_PATTERNS) } else { level };
        let trusts = !TrustedValues::of(spec, None).is_empty();
        let level = if trusts { level.max(Self::TRUSTED_VALUES) } else { level };
        let tests_headers = spec.rules().hook.as_ref().is_some_and(|hook| hook.tests_headers());
        let level = if tests_headers { level.max(Self::HOOK_EVENTS) } else { level };
        let has_links = spec.rules().steps.links().next().is_some();
        let level = if has_links { level.max(Self::LINKS) } else { level };
        let level = if needs_new_leader(spec) { level.max(Self::FILTERS) } else { level };
        let level = if waits_for_pod(spec) { level.max(Self::WHOLE_POD) } else { level };
        let level = if spec.kill_grace().is_some() { level.max(Self::KILL_GRACE) } else { level };
        let level = if spec.uses_run_values() { level.max(Self::STEPS) } else { level };
        level.max(Self(spec.rules().level())).max(Self::of_executor(Executor::of(&spec.executor)))
    }

    /// Returns the first level with this executor.
    fn of_executor(executor: Executor) -> Self {
        use Service::{Grpc, Kafka, Nats, PubSub, RabbitMq};
        match executor {
            Executor::Shell => Self::FIRST,
            Executor::Http
            | Executor::Exec
            | Executor::Docker
            | Executor::Ecs
            | Executor::Kubernetes
            | Executor::Message(Grpc | Kafka | Nats | PubSub | RabbitMq) => Self::EXECUTORS,
            Executor::Plugin => Self::LOST,
        }
    }
}

/// Returns whether a server from before [`Level::LOST`] would run a job wrongly: it ignores
/// `allowed_exitcodes`, and leaves out a processor with an unknown setting.
fn needs_new_runner(spec: &JobSpec) -> bool {
    let executor = Executor::of(&spec.executor);
    let is_old = |Named { name, config }: &Named| {
        Named::keys_of(name).is_some_and(|keys| config.iter().all(|(key, _)| keys.contains(&key)))
    };
    (executor == Executor::Shell && spec.executor_config.contains_key("allowed_exitcodes"))
        || !spec.rules().processors.iter().all(is_old)
}

/// Returns whether a job or one of its steps has a setting from [`Level::FILTERS`].
fn needs_new_leader(spec: &JobSpec) -> bool {
    let steps = spec.rules().steps.all().iter().map(|it| (&it.executor, &it.executor_config));
    steps.chain([(&spec.executor, &spec.executor_config)]).any(|(executor, config)| {
        let executor = Executor::of(executor);
        config.iter().any(|setting| executor.needs_new_leader(setting, spec.reference_kinds()))
    })
}

/// Whether a job waits for all containers of its pod, which older nodes would not do.
fn waits_for_pod(spec: &JobSpec) -> bool {
    Executor::of(&spec.executor) == Executor::Kubernetes
        && spec.executor_config.get("wait_for").is_some_and(|value| value.trim() == "pod")
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::executors::plugins::Plugins;
    use crate::model::definitions::{Definition, Edit};
    use crate::model::json::parse_job_with_plugins;
    use crate::model::options::JobOption;
    use crate::state::claim::Plan;
    use crate::state::command::{Command, Timing};
    use crate::time::Wall;

    #[test]
    fn jobs_that_older_servers_would_run_wrongly_wait_for_the_upgrade() {
        let base = r#""name":"a","executor":"shell","executor_config":{"command":"a"}"#;
        for (field, level) in [
            (r#""retry_lost":true,"output":"tail""#, Level::FIRST),
            (r#""retry_jitter":true,"misfire":"all""#, Level::RULES),
            (r#""retry_lost":false"#, Level::LOST),
            (r#""node_wait":0,"processors":{"log":{}}"#, Level::LOST),
            (r#""managed_by":"git""#, Level::LOST),
            (r#""managed_by":"git","timezone":"Local""#, Level::EACH_RUN),
            (r#""processors":{"log":{}}"#, Level::EXECUTORS),
            (r#""processors":{"log":{"type":"log"}}"#, Level::LOST),
            (r#""processors":{"own":{}}"#, Level::LOST),
            (r#""params":{"a":{"default":"a","pattern":"\\w{1,2}"}}"#, Level::STEPS),
            (r#""params":{"a":{"default":"a","pattern":"\\w{1,32}"}}"#, Level::LARGE_PATTERNS),
            (r#""hook":{"token":{"secret":"a"},"only":{"/a":1}}"#, Level::STEPS),
            (r#""hook":{"token":{"secret":"a"},"only":{"X-Event":1}}"#, Level::HOOK_EVENTS),
            (r#""params":{"a":{"default":"a","trusted":true}}"#, Level::TRUSTED_VALUES),
            (r#""lease":"20s""#, Level::LEASES),
            (r#""schedule":"@every 2w from 2027-01-04""#, Level::FIRST_DATES),
            (r#""executor":"own""#, Level::LOST),
            (r#""executor_config":{"command":"a","env":{"A":1}}"#, Level::FIRST),
            (r#""executor_config":{"command":"a","env":{"A":"1,2"}}"#, Level::FILTERS),
            (r#""executor_config":{"command":"a ${run:date|utc}"}"#, Level::FILTERS),
            (r#""executor":"docker","executor_config":{"image":"a:${run:date}"}"#, Level::FILTERS),
            (
                r#""executor":"kubernetes","executor_config":{"image":"a","wait_for":"pod"}"#,
                Level::WHOLE_POD,
            ),
            (r#""executor_config":{"command":"a","allowed_exitcodes":"1"}"#, Level::LOST),
            (r#""executor_config":{"command":"a","kill_grace":"9s"}"#, Level::KILL_GRACE),
            (r#""executor_config":{"command":"a","kill_grace":""}"#, Level::FIRST),
        ] {
            let job = format!(r#"{{"schedule":"@daily",{base},{field}}}"#);
            let read = parse_job_with_plugins(job.as_bytes(), &Plugins::Any, &|_| Ok(()));
            assert_eq!(Level::of_job(&read.unwrap().0), level, "{field}");
        }
    }

    #[test]
    fn released_levels_gain_no_options() {
        let count = |level| JobOption::all().filter(|it| Level(it.level) == level).count();
        let released = [Level::RULES, Level::LOST, Level::STEPS, Level(10), Level(11)];
        assert_eq!(released.map(count), [14, 3, 11, 4, 1]);
        let later = (1..=Level::KNOWN.0).skip(11).map(Level).map(count).sum::<usize>();
        assert_eq!(
            JobOption::all().count(),
            14 + 3 + 11 + 4 + 1 + later,
            "a new option needs Level::KNOWN"
        );
    }

    #[test]
    fn kill_grace_needs_its_level_in_a_batch_and_in_a_manual_run() {
        let job = br#"{"name":"a","schedule":"@daily","executor":"shell",
                       "executor_config":{"command":"a","kill_grace":"9s"}}"#;
        let spec = parse_job_with_plugins(job, &Plugins::Any, &|_| Ok(())).unwrap().0;
        let settings = Arc::new(spec.executor_config.clone());
        let plan = Plan::With { targets: Vec::new(), is_forced: false, settings };
        assert_eq!(plan.level(), Level::KILL_GRACE);
        let before = Definition::Job(spec.name.clone(), None).into();
        let after = Definition::Job(spec.name.clone(), Some(Arc::new(spec))).into();
        let timing = Timing { anchor: Wall::from_secs(0), next: None };
        let batch = Command::Batch(vec![(Edit::new(before, after), timing)]);
        assert_eq!(batch.level(), Level::KILL_GRACE);
    }
}
