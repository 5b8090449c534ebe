//! `cronclave calendar`, `limit`, `misfire` and `pauses`: rules that hold back runs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use cronclave_base::codec::text_encoding;
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ClusterClient, rows, table, text, warn};

/// Maximum length of a file with days, in bytes: a full calendar with a comment on each line.
const FILE_LEN_MAX: u64 = 1 << 20;

/// The commands for rules of the cluster.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RulesCommand {
    /// Manage calendars: days on which the jobs that name them do not run
    Calendar {
        #[command(subcommand)]
        command: CalendarCommand,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Limit the number of simultaneous runs of the jobs with a label
    Limit {
        #[command(subcommand)]
        command: LimitCommand,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Show or change the policy for late runs, for jobs without one of their own
    Misfire(MisfireArgs),
    /// List the pauses that are in effect
    Pauses(ClusterClient),
}

/// The subcommands of `cronclave calendar`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum CalendarCommand {
    /// List the calendars with their days
    List,
    /// Create a calendar, or replace its days
    Set(Days),
    /// Add days to a calendar
    Add(Days),
    /// Delete a calendar that no job uses
    Delete {
        /// The name of the calendar
        name: String,
    },
}

/// A calendar and days for it.
#[derive(Clone, Debug, Args)]
pub(crate) struct Days {
    /// The name of the calendar
    name: String,
    /// Days: 2026-12-25, 2026-12-24..2027-01-06, 12-25 for each year, or SAT for each week
    #[arg(value_name = "DAY", value_delimiter = ',', required_unless_present = "file")]
    days: Vec<String>,
    /// A file with a day on each line, and comments after #; - reads standard input
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
}

/// The subcommands of `cronclave limit`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LimitCommand {
    /// List the limits with the number of active runs
    List,
    /// Create or change a limit
    Set {
        /// The label of the jobs: KEY or KEY=VALUE
        label: String,
        /// Maximum number of simultaneous runs
        max: u32,
    },
    /// Delete a limit
    Delete {
        /// The label of the jobs
        label: String,
    },
}

/// The arguments of `cronclave misfire`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MisfireArgs {
    /// Which late runs start: all, latest or none
    policy: Option<String>,
    /// How late a run may start, such as 30m
    #[arg(long, value_name = "DURATION")]
    grace: Option<String>,
    /// Maximum number of late runs of a job; the newest ones start
    #[arg(long, value_name = "NUMBER")]
    max: Option<u32>,
    /// Return to the defaults; without it, values that are not given stay as they are
    #[arg(long)]
    reset: bool,
    #[command(flatten)]
    client: ClusterClient,
}

/// Runs one of the commands.
pub(crate) fn run(command: &RulesCommand) -> Result<(), ExitError> {
    match command {
        RulesCommand::Calendar { command, client } => calendar(command, client),
        RulesCommand::Limit { command, client } => limit(command, client),
        RulesCommand::Misfire(args) => misfire(args),
        RulesCommand::Pauses(client) => pauses(client),
    }
}

fn calendar(command: &CalendarCommand, client: &ClusterClient) -> Result<(), ExitError> {
    let days_in =
        |days: &Value| -> Vec<String> { serde_json::from_value(days.clone()).unwrap_or_default() };
    match command {
        CalendarCommand::List => {
            let all = client.get(&["v1", "calendars"], &[])?;
            let rows = all.as_object().into_iter().flatten();
            let rows = rows.map(|(name, days)| vec![name.clone(), days_in(days).join(", ")]);
            client.show(&all, || table(&["NAME", "DAYS"], rows));
            Ok(())
        }
        CalendarCommand::Set(args) => save_days(client, args, Vec::new()),
        CalendarCommand::Add(args) => {
            let (all, name) = (client.get(&["v1", "calendars"], &[])?, args.name.trim());
            let missing = || ExitError::Environment(format!("calendar {name:?} does not exist"));
            save_days(client, args, days_in(all.get(name).ok_or_else(missing)?))
        }
        CalendarCommand::Delete { name } => {
            let answer = client.change(&Method::DELETE, &["v1", "calendars", name], None)?;
            client.show(&answer, || format!("calendar {name} is deleted\n"));
            Ok(())
        }
    }
}

/// Saves a calendar with `days` and the days of the arguments.
fn save_days(client: &ClusterClient, args: &Days, mut days: Vec<String>) -> Result<(), ExitError> {
    let file = args.file.as_deref().map(read).transpose()?.unwrap_or_default();
    let lines = file.split(['\n', '\r']).filter_map(|line| line.split('#').next());
    let given = args.days.iter().map(String::as_str).chain(lines.flat_map(|line| line.split(',')));
    days.extend(given.map(str::trim).filter(|day| !day.is_empty()).map(str::to_owned));
    let mut seen = BTreeSet::new();
    days.retain(|day| seen.insert(day.to_uppercase()));
    let (name, body) = (args.name.as_str(), json!({ "days": days }));
    let saved = client.change(&Method::PUT, &["v1", "calendars", name], Some(&body))?;
    let entries = counted(days.len(), "entry", "entries");
    client.show(&saved, || format!("calendar {name} is saved with {entries}\n"));
    Ok(())
}

fn read(path: &Path) -> Result<String, ExitError> {
    let mut bytes = Vec::new();
    let read = match path == Path::new("-") {
        true => io::stdin().take(FILE_LEN_MAX + 1).read_to_end(&mut bytes),
        false => File::open(path).and_then(|it| it.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes)),
    };
    let fail = |why| ExitError::Environment(format!("cannot read {}: {why}", path.display()));
    if read.map_err(|error| fail(error.to_string()))? as u64 > FILE_LEN_MAX {
        return Err(fail(format!("it is longer than {FILE_LEN_MAX} bytes")));
    }
    // Days are ASCII, so the encoding of comments does not matter.
    Ok(String::from_utf8_lossy(&text_encoding::plain(&bytes)).into_owned())
}

fn limit(command: &LimitCommand, client: &ClusterClient) -> Result<(), ExitError> {
    match command {
        LimitCommand::List => {
            let all = client.get(&["v1", "limits"], &[])?;
            let rows = rows(&all, &["label", "max", "running"]);
            client.show(&all, || table(&["LABEL", "MAX", "RUNNING"], rows));
        }
        LimitCommand::Set { label, max } => {
            let body = json!({ "max": max });
            let saved = client.change(&Method::PUT, &["v1", "limits", label], Some(&body))?;
            warn(&saved);
            let runs = counted(max, "run", "runs");
            client.show(&saved, || format!("at most {runs} at a time with the label {label}\n"));
        }
        LimitCommand::Delete { label } => {
            let answer = client.change(&Method::DELETE, &["v1", "limits", label], None)?;
            client.show(&answer, || format!("the limit for the label {label} is deleted\n"));
        }
    }
    Ok(())
}

fn misfire(args: &MisfireArgs) -> Result<(), ExitError> {
    let (client, path) = (&args.client, ["v1", "misfire"]);
    let fields = [
        ("misfire", json!(args.policy), "all"),
        ("misfire_grace", json!(args.grace), "the setting misfire-grace of the leader"),
        ("misfire_max", json!(args.max), "no limit"),
    ];
    let mut policy = if args.reset { json!({}) } else { client.get(&path, &[])? };
    if args.reset || fields.iter().any(|(_, given, _)| !given.is_null()) {
        let mut wanted = policy.as_object().cloned().unwrap_or_default();
        for (name, given, _) in fields.iter().filter(|(_, given, _)| !given.is_null()) {
            wanted.insert((*name).to_owned(), given.clone());
        }
        policy = client.change(&Method::PUT, &path, Some(&wanted.into()))?;
    }
    let lines = fields.map(|(name, _, default)| match text(&policy, name).as_str() {
        "" => format!("{name}: {default} (default)\n"),
        value => format!("{name}: {value}\n"),
    });
    client.show(&policy, || lines.concat());
    Ok(())
}

fn pauses(client: &ClusterClient) -> Result<(), ExitError> {
    let all = client.get(&["v1", "pauses"], &[])?;
    let rows = all.as_array().into_iter().flatten().map(|pause| {
        let named = |kind: &str| Some(format!("{kind} {}", pause[kind].as_str()?));
        let scope = ["job", "label", "team"]
            .into_iter()
            .find_map(named)
            .unwrap_or_else(|| "cluster".to_owned());
        vec![scope, text(pause, "since"), text(pause, "until"), text(pause, "reason")]
    });
    client.show(&all, || table(&["PAUSED", "SINCE", "UNTIL", "REASON"], rows));
    Ok(())
}
