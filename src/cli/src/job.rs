//! `cronclave job`: shows, changes and runs jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use cronclave_formats::job_definition;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;
use reqwest::{Method, StatusCode};
use serde_json::{Map, Value, json};

pub(crate) use self::versions::changes_since;
use crate::cluster::{self, Scope};
use crate::cluster_client::{ANSWER_TIMEOUT, ClusterClient, TeamFilter, plain, rows, text, warn};
use crate::run_params::RunParams;
use crate::terminal::{Goal, Progress, Tone, paint};
use crate::{apply, backfill};

mod create;
mod delete;
mod edit;
mod enable;
mod executions;
mod lists;
pub(crate) mod logs;
mod versions;

/// The subcommands of `cronclave job`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// Create a job that runs a command
    Create(Box<create::CreateArgs>),
    /// List jobs
    List {
        /// Only jobs with this text in their name or display name
        #[arg(long, short, value_name = "TEXT")]
        query: Option<String>,
        /// Only jobs with this label in their metadata; repeatable
        #[arg(long, short, value_name = "KEY=VALUE")]
        label: Vec<String>,
        /// Only jobs with this status: success, failed, partially_failed, untriggered or running
        #[arg(long, value_name = "STATUS")]
        status: Option<String>,
        #[command(flatten)]
        team: TeamFilter,
    },
    /// Show the definition of a job, in a form that `apply` accepts
    Show {
        /// The name of the job
        job: String,
    },
    /// Create or update jobs from files or folders: YAML, JSON or TOML, one job or a list in each
    /// file
    Apply(apply::ApplyArgs),
    /// Show which steps of the workflow in a file would run after a failure; needs no cluster
    Test(apply::trial::TrialArgs),
    /// Edit a job in an editor: $VISUAL, $EDITOR or vi
    Edit {
        /// The name of the job
        job: String,
    },
    /// Run a job now
    Run(RunArgs),
    /// Run a job for each scheduled time of a past period, and show first which times these are
    Backfill(backfill::BackfillArgs),
    /// Mark a scheduled time as done without a run, so that its child jobs can run
    MarkDone {
        /// The name of the job
        job: String,
        /// The scheduled time, or its day, in the job's time zone
        #[arg(long = "for", value_name = "TIME")]
        time: String,
        /// Why it counts as done, for the report and the audit log
        #[arg(long)]
        note: String,
        /// A result for its child jobs; repeatable
        #[arg(long, value_name = "NAME=VALUE")]
        result: Vec<String>,
    },
    /// Pause a job: no new runs start
    Pause {
        /// The name of the job
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        job: String,
        #[command(flatten)]
        args: cluster::PauseArgs,
    },
    /// End the pause of a job
    Resume {
        /// The name of the job
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        job: String,
    },
    /// Enable a job, so that it runs by its schedule again
    Enable {
        /// The name of the job
        job: String,
    },
    /// Disable a job, so that it no longer runs by its schedule
    Disable {
        /// The name of the job
        job: String,
    },
    /// Disable a job if it is enabled, else enable it
    Toggle {
        /// The name of the job
        job: String,
    },
    /// Rename a job; it keeps its history, counters, children, pauses and the rules that name it
    Rename {
        /// The name of the job
        job: String,
        /// The new name
        name: String,
        #[command(flatten)]
        saving: apply::Saving,
    },
    /// Delete a job and its history
    Delete {
        /// The name of the job
        job: String,
        /// Also delete all jobs that depend on it
        #[arg(long)]
        cascade: bool,
        /// Do not ask for confirmation on a terminal
        #[arg(long, short)]
        yes: bool,
    },
    /// List the executions of a job, newest first
    History {
        /// The name of the job
        job: String,
        /// Only the execution or the run with this id
        execution: Option<String>,
        /// Maximum number of executions
        #[arg(long, short = 'n', default_value_t = 20)]
        count: u32,
        /// Also list the executions of steps; by default a run of a workflow is one line
        #[arg(long)]
        steps: bool,
    },
    /// Delete the execution history of a job, and reset its counters
    ClearHistory {
        /// The name of the job
        job: String,
    },
    /// Print the output of a job, also while it runs
    Logs(logs::LogsArgs),
    /// List the versions of a job, or print one in a form that `apply` accepts
    Versions {
        /// The name of the job
        job: String,
        /// The version to print
        #[arg(value_name = "VERSION")]
        id: Option<String>,
    },
    /// Show the differences between two versions of a job
    Diff {
        /// The name of the job
        job: String,
        /// The old version (default: the one before the last change)
        from: Option<String>,
        /// The new version (default: the current one)
        to: Option<String>,
    },
    /// Cancel an execution or a run: stop it if it runs, or keep it from starting
    Cancel {
        /// The name of the job
        job: String,
        /// The id of the execution or of the run
        execution: String,
        /// Reason, saved with the execution
        #[arg(long)]
        reason: Option<String>,
        /// Stop waiting for a process that its node cannot end; other runs may then overlap
        #[arg(long)]
        give_up: bool,
    },
    /// Explain why a job ran or did not run, and what it does now
    Explain {
        /// The name of the job
        job: String,
        /// The id of an execution or of a run to explain
        #[arg(conflicts_with = "at")]
        execution: Option<String>,
        /// The time to explain, such as 2026-12-18T02:00:00Z (default: the next scheduled time)
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
}

/// The arguments of `cronclave job run`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RunArgs {
    /// The name of the job
    job: String,
    #[command(flatten)]
    params: RunParams,
    /// Run it for this day or scheduled time in the job's time zone, such as 2026-12-24
    #[arg(long = "for", value_name = "DAY")]
    time: Option<String>,
    /// Also run work of that time that was lost, and may have had its effect
    #[arg(long, requires = "time")]
    lost: bool,
    /// Also run finished work again whose input changes, or of which the record cannot tell
    #[arg(long, requires = "time")]
    allow_repeats: bool,
    /// Also run the steps, nodes and child jobs that have succeeded for that time
    #[arg(long, requires = "time")]
    whole: bool,
    /// Wait up to this long for the run to end, and exit with 1 unless it has succeeded by then
    #[arg(long, value_name = "DURATION")]
    wait: Option<String>,
    /// Run even if a pause, a limit or an earlier run that has not ended would prevent it
    #[arg(long)]
    force: bool,
    /// Override a setting of the executor for this run only, such as env=DAY=2026-12-24;
    /// repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Use only the env, headers and volumes of --set; by default they are added to the job's
    #[arg(long, requires = "set")]
    replace: bool,
}

/// Runs a subcommand of `cronclave job`. A dry run may set the exit `code` without an error.
pub(crate) fn run(
    command: &JobCommand,
    client: &ClusterClient,
    code: &mut u8,
) -> Result<(), ExitError> {
    match command {
        JobCommand::Create(args) => create::run(client, args),
        JobCommand::List { query, label, status, team } => {
            lists::list(&team.on(client), query, label, status)
        }
        JobCommand::Show { job } => {
            let stored = job_definition::bare(client.get(&["v1", "jobs", job], &[])?);
            client.show(&stored, || job_definition::yaml(&stored));
            Ok(())
        }
        JobCommand::Apply(args) => apply::jobs(args, client).map(|it| *code = it),
        JobCommand::Test(args) => apply::trial::run(args, client),
        JobCommand::Edit { job } => edit::run(client, job),
        JobCommand::Run(args) => start(client, args),
        JobCommand::MarkDone { job, time, note, result } => {
            let mut body = json!({ "for": time, "note": note });
            if !result.is_empty() {
                body["results"] = crate::run_params::results(result)?;
            }
            let done = client.change(&Method::POST, &["v1", "jobs", job, "done"], Some(&body))?;
            client.show(&done, || format!("{} of {job} is marked as done\n", text(&done, "time")));
            warn(&done);
            Ok(())
        }
        JobCommand::Backfill(args) => backfill::create(args, client),
        JobCommand::Pause { job, args } => cluster::pause(&Scope::of_job(job), args, false, client),
        JobCommand::Resume { job } => cluster::resume(&Scope::of_job(job), client),
        JobCommand::Enable { job } => enable::set_disabled(client, job, false),
        JobCommand::Disable { job } => enable::set_disabled(client, job, true),
        JobCommand::Toggle { job } => enable::toggle(client, job),
        JobCommand::Rename { job, name, saving } => apply::rename(job, name, saving, client),
        JobCommand::Delete { job, cascade, yes } => delete::run(client, job, *cascade, *yes),
        JobCommand::History { job, execution, count, steps } => {
            lists::history(client, job, execution.as_deref(), *count, *steps)
        }
        JobCommand::ClearHistory { job } => {
            let answer =
                client.change(&Method::DELETE, &["v1", "jobs", job, "executions"], None)?;
            client.show(&answer, || format!("the execution history of {job} is deleted\n"));
            Ok(())
        }
        JobCommand::Logs(args) => logs::run(client, args),
        JobCommand::Versions { job, id } => versions::show(client, job, id.as_deref()),
        JobCommand::Diff { job, from, to } => {
            versions::diff(client, job, from.as_deref(), to.as_deref())
        }
        JobCommand::Cancel { job, execution, reason, give_up } => {
            cancel(client, job, execution, reason.as_deref(), *give_up)
        }
        JobCommand::Explain { job, execution, at } => {
            let row = execution.as_ref().map(|id| executions::one(client, job, id)).transpose()?;
            explain(client, job, row.as_ref().and_then(|row| row["due"].as_str()).or(at.as_deref()))
        }
    }
}

/// Reads the values of `--set`. Those for a setting that is a list are joined.
fn settings(set: &[String]) -> Result<BTreeMap<&str, String>, ExitError> {
    let mut settings = BTreeMap::<&str, String>::new();
    for text in set {
        let wrong = |why| ExitError::Usage(format!("--set {text:?} is not valid: {why}"));
        let (key, value) = text.split_once('=').ok_or_else(|| wrong("expected KEY=VALUE"))?;
        let joined = match (settings.get(key), key) {
            (None, _) => value.to_owned(),
            (Some(first), "env" | "volumes") => format!("{first},{value}"),
            (Some(first), "headers") => format!("{first}\n{value}"),
            (Some(_), _) => return Err(wrong("this setting is given twice")),
        };
        settings.insert(key, joined);
    }
    Ok(settings)
}

fn start(client: &ClusterClient, args: &RunArgs) -> Result<(), ExitError> {
    let (job, wait, settings) = (args.job.as_str(), args.wait.as_deref(), settings(&args.set)?);
    let flags = [
        ("force", args.force),
        ("replace", args.replace),
        ("lost", args.lost),
        ("allow_repeats", args.allow_repeats),
        ("whole", args.whole),
    ];
    let mut body = Map::new();
    body.extend(args.params.field()?.map(|params| ("params".to_owned(), params)));
    body.extend(args.time.as_ref().map(|time| ("for".to_owned(), json!(time))));
    if !body.is_empty() {
        check_version(client, job)?;
    }
    body.extend((!settings.is_empty()).then(|| ("executor_config".to_owned(), json!(settings))));
    let body = (!body.is_empty()).then_some(Value::Object(body));
    let mut query = Vec::new();
    let mut within = ANSWER_TIMEOUT;
    if let Some(wait) = wait {
        let wrong = |error| ExitError::Usage(format!("--wait {wait:?} is not valid: {error}"));
        within += values::duration(wait).map_err(wrong)?.min(Duration::from_secs(3_600));
        query.push(("wait", wait));
    }
    query.extend(flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| (*name, "true")));
    let progress = wait.map(|_| Progress::start("waiting", Goal::Time(within - ANSWER_TIMEOUT)));
    let answer =
        client.call(&Method::POST, &["v1", "jobs", job, "run"], &query, body.as_ref(), within)?;
    drop(progress);
    let mut answer = answer.good()?;
    warn(&json!({ "warning": answer.warning }));
    let single = answer.location.as_deref().and_then(|place| place.rsplit('/').next());
    let has_steps = answer.body["steps"].is_array()
        || answer.body["executions"].get(0).is_some_and(|first| first["round"].is_u64());
    let single = single.filter(|last| *last != "executions" && !has_steps).map(str::to_owned);
    let id = single.or_else(|| Some(format!("{}{}", executions::RUN, answer.run.as_ref()?)));
    if let Value::Object(fields) = &mut answer.body {
        fields.insert("run".to_owned(), id.clone().into());
    }
    let ended = answer.body["success"].as_bool();
    client.show(&answer.body, || {
        let id = id.as_ref().map(|id| format!(" ({id})")).unwrap_or_default();
        match ended {
            Some(true) => format!("{job} has {}{id}\n", paint(Tone::Good, "succeeded")),
            Some(false) => format!("{job} has {}{id}\n", paint(Tone::Bad, "failed")),
            None if wait.is_some() => format!("{job} has not ended yet{id}\n"),
            None if answer.waits => format!("{job} waits{id}: see cronclave job explain {job}\n"),
            None => format!("{job} has started{id}\n"),
        }
    });
    match ended {
        Some(false) => {
            let hint = id.filter(|_| has_steps).map(|id| format!(": see cronclave run show {id}"));
            Err(ExitError::Environment(format!("{job} has failed{}", hint.unwrap_or_default())))
        }
        None if wait.is_some() => {
            let hint = id.map(|id| format!(": see cronclave run show {id}")).unwrap_or_default();
            Err(ExitError::Environment(format!("the wait is over, and the run continues{hint}")))
        }
        Some(true) | None => Ok(()),
    }
}

/// Checks that the server knows parameters and the time of a run. An older one would ignore them.
fn check_version(client: &ClusterClient, job: &str) -> Result<(), ExitError> {
    let answer =
        client.call(&Method::GET, &["v1", "backfills"], &[("job", job)], None, ANSWER_TIMEOUT)?;
    if answer.status == StatusCode::NOT_FOUND {
        let text = "nothing was started: --param and --for need a server of version 0.5 or later";
        return Err(ExitError::Environment(text.to_owned()));
    }
    answer.good().map(drop)
}

fn cancel(
    client: &ClusterClient,
    job: &str,
    id: &str,
    reason: Option<&str>,
    give_up: bool,
) -> Result<(), ExitError> {
    if give_up && id.starts_with(executions::RUN) {
        let advice = format!("to give up a whole run: cronclave run cancel {id} --give-up");
        return Err(ExitError::Usage(format!("--give-up needs the id of an execution; {advice}")));
    }
    let mut query = Vec::from_iter(reason.map(|reason| ("reason", reason)));
    query.extend(give_up.then_some(("give_up", "true")));
    let cancel = |id: &str| {
        let path = ["v1", "jobs", job, "executions", id, "cancel"];
        client.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)
    };
    if !id.starts_with(executions::RUN) {
        let verb = if give_up { "giving up" } else { "cancelling" };
        client.show(&cancel(id)?.good()?.body, || format!("{verb} {id}\n"));
        return Ok(());
    }
    let (mut tried, mut cancelled) = (BTreeSet::new(), Vec::new());
    // An execution that has just ended may have left a retry, so the run is listed again.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        let active = executions::named(client, job, id);
        let mut active =
            active.or_else(|error| executions::of_run(client, job, id).ok_or(error))?;
        let is_open = active.iter().any(|row| row["step"].is_null() && executions::is_active(row));
        // A lost execution may still run, also when its run has ended.
        active.retain(|row| executions::is_active(row) || row["outcome"] == "lost");
        // The run of a workflow cancels its steps, except those that clean up.
        let active = active.into_iter().filter(|row| row["step"].is_null() || !is_open);
        for id in active.map(|row| text(&row, "id")).filter(|id| tried.insert(id.clone())) {
            match cancel(&id)? {
                answer if answer.status == StatusCode::CONFLICT => has_changed = true,
                answer => cancelled.push(answer.good()?.body),
            }
        }
    }
    if cancelled.is_empty() {
        return Err(ExitError::Environment(format!("{id} has already ended")));
    }
    let list = Value::Array(cancelled);
    client.show(&list, || format!("cancelling {}\n", rows(&list, &["id"]).concat().join(", ")));
    Ok(())
}

fn explain(client: &ClusterClient, job: &str, at: Option<&str>) -> Result<(), ExitError> {
    let query = Vec::from_iter(at.map(|at| ("at", at)));
    let said = client.get(&["v1", "jobs", job, "explain"], &query)?;
    client.show(&said, || {
        let answer = format!("{}: {}", text(&said, "at"), text(&said, "answer"));
        let is_active =
            said["executions"].as_array().into_iter().flatten().any(executions::is_active);
        let activity = said["activity"].as_array().filter(|_| at.is_none() || is_active);
        let activity = activity.into_iter().flatten().filter_map(Value::as_str);
        std::iter::once(answer.as_str()).chain(activity).map(|line| plain(line) + "\n").collect()
    });
    Ok(())
}
