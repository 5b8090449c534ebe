//! `cronclave job`: shows, changes and runs jobs.

use std::time::Duration;

use clap::Subcommand;
use reqwest::Method;
use serde_json::Value;

use crate::cli::apply;
use crate::cli::cluster_client::{ANSWER_TIMEOUT, Asking, table, text};
use crate::cli::say;
use crate::jobs::exit_status;
use crate::shell::exit::ExitError;
use crate::shell::job_definition;
use crate::values;

mod edit;

/// The subcommands of `cronclave job`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum JobCommand {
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
    },
    /// Show the definition of a job, in a form that `apply` accepts
    Show {
        /// The name of the job
        job: String,
    },
    /// Create or update jobs from files or folders: YAML, JSON or TOML, one job or a list in each
    /// file
    Apply(apply::ApplyArgs),
    /// Edit a job in an editor: $VISUAL, $EDITOR or vi
    Edit {
        /// The name of the job
        job: String,
    },
    /// Run a job now
    Run {
        /// The name of the job
        job: String,
        /// Wait up to this long for the run to end, and exit with 1 if it fails
        #[arg(long, value_name = "DURATION")]
        wait: Option<String>,
        /// Run even if a pause, a limit or an earlier run that has not ended would prevent it
        #[arg(long)]
        force: bool,
        /// Override a setting of the executor for this run only, such as env=DAY=2026-12-24;
        /// repeatable
        #[arg(long, value_name = "KEY=VALUE")]
        set: Vec<String>,
    },
    /// Disable a job if it is enabled, else enable it
    Toggle {
        /// The name of the job
        job: String,
    },
    /// Delete a job and its history
    Delete {
        /// The name of the job
        job: String,
        /// Also delete all jobs that depend on it
        #[arg(long)]
        cascade: bool,
    },
    /// List the executions of a job, newest first
    History {
        /// The name of the job
        job: String,
        /// Maximum number of executions
        #[arg(long, short = 'n', default_value_t = 20)]
        count: u32,
    },
    /// Print the output of a job: of its newest execution, or of the given one
    Logs {
        /// The name of the job
        job: String,
        /// The id of an execution
        execution: Option<String>,
        /// Keep printing until the execution has ended
        #[arg(long, short)]
        follow: bool,
    },
    /// Cancel an execution: stop it if it runs, or keep it from starting
    Cancel {
        /// The name of the job
        job: String,
        /// The id of the execution
        execution: String,
        /// Reason, saved with the execution
        #[arg(long)]
        reason: Option<String>,
    },
    /// Explain why a job ran or did not run
    Explain {
        /// The name of the job
        job: String,
        /// The time to explain, such as 2026-12-18T02:00:00Z (default: the next scheduled time)
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
}

/// Runs a subcommand of `cronclave job`. A dry run may set the exit `code` without an error.
pub(crate) fn run(command: &JobCommand, asking: &Asking, code: &mut u8) -> Result<(), ExitError> {
    match command {
        JobCommand::List { query, label, status } => list(asking, query, label, status),
        JobCommand::Show { job } => {
            let stored = job_definition::bare(asking.get(&["v1", "jobs", job], &[])?);
            asking.show(&stored, || job_definition::yaml(&stored));
            Ok(())
        }
        JobCommand::Apply(args) => apply::jobs(args, asking).map(|it| *code = it),
        JobCommand::Edit { job } => edit::run(asking, job),
        JobCommand::Run { job, wait, force, set } => {
            start(asking, job, wait.as_deref(), *force, set)
        }
        JobCommand::Toggle { job } => {
            let path = ["v1", "jobs", job, "toggle"];
            let answer = asking.call(&Method::POST, &path, &[], None, ANSWER_TIMEOUT)?.good()?;
            let is_off = answer.body["disabled"] == true;
            let state = if is_off { "disabled" } else { "enabled" };
            asking.show(&answer.body, || format!("{job} is {state}\n"));
            Ok(())
        }
        JobCommand::Delete { job, cascade } => {
            let query: &[(&str, &str)] = if *cascade { &[("cascade", "true")] } else { &[] };
            let path = ["v1", "jobs", job];
            let answer =
                asking.call(&Method::DELETE, &path, query, None, ANSWER_TIMEOUT)?.good()?;
            asking.show(&answer.body, || format!("{job} is deleted\n"));
            Ok(())
        }
        JobCommand::History { job, count } => history(asking, job, *count),
        JobCommand::Logs { job, execution, follow } => {
            logs(asking, job, execution.as_deref(), *follow)
        }
        JobCommand::Cancel { job, execution, reason } => {
            let path = ["v1", "jobs", job, "executions", execution, "cancel"];
            let reason = reason.as_deref().map(|reason| ("reason", reason));
            let query: Vec<_> = reason.into_iter().collect();
            let answer = asking.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)?.good()?;
            asking.show(&answer.body, || format!("cancelling {execution}\n"));
            Ok(())
        }
        JobCommand::Explain { job, at } => {
            let query: Vec<_> = at.as_deref().map(|at| ("at", at)).into_iter().collect();
            let said = asking.get(&["v1", "jobs", job, "explain"], &query)?;
            asking.show(&said, || format!("{}: {}\n", text(&said, "at"), text(&said, "answer")));
            Ok(())
        }
    }
}

fn list(
    asking: &Asking,
    query: &Option<String>,
    labels: &[String],
    status: &Option<String>,
) -> Result<(), ExitError> {
    let mut filters: Vec<(String, &str)> = Vec::new();
    for label in labels {
        let wrong =
            || ExitError::Usage(format!("--label {label:?} is not valid: expected KEY=VALUE"));
        let (key, value) = label.split_once('=').ok_or_else(wrong)?;
        filters.push((format!("metadata[{key}]"), value));
    }
    filters.extend(query.as_deref().map(|query| ("q".to_owned(), query)));
    filters.extend(status.as_deref().map(|status| ("status".to_owned(), status)));
    let filters: Vec<(&str, &str)> =
        filters.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    let jobs = asking.get(&["v1", "jobs"], &filters)?;
    asking.show(&jobs, || {
        let rows = jobs.as_array().into_iter().flatten().map(|job| {
            let state = match (&job["disabled"], &job["paused"]) {
                (Value::Bool(true), _) => "disabled".to_owned(),
                (_, Value::Bool(true)) => "paused".to_owned(),
                _ if job["missed"] == true => "missed".to_owned(),
                _ if job["waiting"].is_string() => "late".to_owned(),
                _ => text(job, "status"),
            };
            let after = job["parent_job"].as_str().filter(|parent| !parent.is_empty());
            let when =
                after.map_or_else(|| text(job, "schedule"), |parent| format!("after {parent}"));
            vec![text(job, "name"), when, text(job, "next"), state]
        });
        table(&["NAME", "SCHEDULE", "NEXT", "STATUS"], rows)
    });
    Ok(())
}

fn start(
    asking: &Asking,
    job: &str,
    wait: Option<&str>,
    force: bool,
    set: &[String],
) -> Result<(), ExitError> {
    let settings = set.iter().map(|text| {
        let wrong = || ExitError::Usage(format!("--set {text:?} is not valid: expected KEY=VALUE"));
        let (key, value) = text.split_once('=').ok_or_else(wrong)?;
        Ok((key.to_owned(), Value::from(value)))
    });
    let settings: serde_json::Map<String, Value> = settings.collect::<Result<_, ExitError>>()?;
    let body = (!settings.is_empty()).then(|| serde_json::json!({ "executor_config": settings }));
    let mut query = Vec::new();
    let mut within = ANSWER_TIMEOUT;
    if let Some(wait) = wait {
        let wrong = |error| ExitError::Usage(format!("--wait {wait:?} is not valid: {error}"));
        within += values::duration(wait).map_err(wrong)?.min(Duration::from_secs(3_600));
        query.push(("wait", wait));
    }
    if force {
        query.push(("force", "true"));
    }
    let answer =
        asking.call(&Method::POST, &["v1", "jobs", job, "run"], &query, body.as_ref(), within)?;
    let answer = answer.good()?;
    let ended = answer.body["success"].as_bool();
    asking.show(&answer.body, || {
        let place = answer.location.as_deref().and_then(|place| place.rsplit_once('/'));
        let id = place.map_or("", |(_, id)| id);
        match ended {
            Some(true) => format!("{job} has succeeded ({id})\n"),
            Some(false) => format!("{job} has failed ({id})\n"),
            None => format!("{job} has started ({id})\n"),
        }
    });
    match ended {
        Some(false) => Err(ExitError::Environment(format!("{job} has failed"))),
        Some(true) | None => Ok(()),
    }
}

fn history(asking: &Asking, job: &str, count: u32) -> Result<(), ExitError> {
    let count = count.to_string();
    let query = [("_end", count.as_str()), ("output_size_limit", "0")];
    let rows = asking.get(&["v1", "jobs", job, "executions"], &query)?;
    asking.show(&rows, || {
        let rows = rows.as_array().into_iter().flatten().map(|row| {
            ["id", "due", "node_name", "outcome", "exit_code", "reason"]
                .map(|field| text(row, field))
                .to_vec()
        });
        table(&["ID", "DUE", "NODE", "OUTCOME", "EXIT", "REASON"], rows)
    });
    Ok(())
}

fn logs(
    asking: &Asking,
    job: &str,
    execution: Option<&str>,
    follow: bool,
) -> Result<(), ExitError> {
    let row = match execution {
        Some(id) => asking.get(&["v1", "jobs", job, "executions", id], &[])?,
        None => {
            let rows = asking.get(&["v1", "jobs", job, "executions"], &[("_end", "1")])?;
            let newest = rows.get(0).cloned();
            newest.ok_or_else(|| ExitError::Environment(format!("{job} has never run")))?
        }
    };
    if follow {
        let id = text(&row, "id");
        let path = ["v1", "jobs", job, "executions", &id, "output"];
        return asking.follow(&path, &[("follow", "true")]);
    }
    let code = row["exit_code"].as_i64().and_then(|code| i32::try_from(code).ok());
    asking.show(&row, || match exit_status::strip(&text(&row, "output"), code) {
        "" => text(&row, "reason"),
        output => output.to_owned(),
    });
    if row["output_truncated"] == true {
        say("\n");
        crate::cli::complain("cronclave: only the end of the output is stored\n");
    }
    Ok(())
}
