//! `cronclave running`, `forecast`, `stats`, `events` and `whoami`: commands that only read.

use std::io::{self, Write as _};

use chrono::{SecondsFormat, Utc};
use clap::{Args, Subcommand};
use cronclave_formats::job_definition::yaml;
use cronclave_process::exit::ExitError;
use serde_json::Value;

use crate::cluster_client::{
    ClusterClient, Format, TeamFilter, list, plain, rows, table, text, with_steps,
};
use crate::complain;
use crate::local_time::{elapsed, in_zone, scheduled_for};
use crate::terminal::printable;

/// The commands that show what a cluster does.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ActivityCommand {
    /// List the executions that run now, longest first, and those that wait, with the reason
    Running {
        /// Add all executions that have not started. Without it, JSON and YAML have none of them
        #[arg(long)]
        waiting: bool,
        #[command(flatten)]
        team: TeamFilter,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// List the next scheduled times of all jobs that are neither disabled nor paused on their
    /// own
    Forecast(ForecastArgs),
    /// Count the executions that succeeded and failed on each day
    Stats {
        /// Number of days, up to 365
        #[arg(long, default_value_t = 7)]
        days: u32,
        #[command(flatten)]
        team: TeamFilter,
        #[command(flatten)]
        client: ClusterClient,
    },
    /// Print events as they happen: runs, changes of jobs, members and the leader
    Events(EventsArgs),
    /// Show the name and the role of the token in use
    Whoami(ClusterClient),
}

/// The arguments of `cronclave forecast`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ForecastArgs {
    /// Start, such as 2026-12-24T18:00:00Z (default: now)
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// End (default: a day after the start)
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Maximum number of scheduled times
    #[arg(long, short = 'n', default_value_t = 50)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
    count: u16,
    #[command(flatten)]
    client: ClusterClient,
}

/// The arguments of `cronclave events`.
#[derive(Clone, Debug, Args)]
pub(crate) struct EventsArgs {
    /// Only events about this job
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
    /// Only events with these names, such as run,late,leader
    #[arg(long, value_name = "EVENT,...")]
    only: Option<String>,
    #[command(flatten)]
    client: ClusterClient,
}

/// Runs one of the commands.
pub(crate) fn run(command: &ActivityCommand) -> Result<(), ExitError> {
    match command {
        ActivityCommand::Running { waiting, team, client } => running(&team.on(client), *waiting)?,
        ActivityCommand::Forecast(args) => forecast(args)?,
        ActivityCommand::Stats { days, team, client } => {
            let client = &team.on(client);
            let stats = client.get(&["v1", "stats"], &[("days", &days.to_string())])?;
            let rows = rows(&stats["stats"], &["date", "success_count", "failed_count"]);
            client.show(&stats, || table(&["DAY", "SUCCEEDED", "FAILED"], rows));
        }
        ActivityCommand::Events(args) => events(args)?,
        ActivityCommand::Whoami(client) => {
            let caller = client.get(&["v1", "whoami"], &[])?;
            client.show(&caller, || yaml(&caller));
        }
    }
    Ok(())
}

fn running(client: &ClusterClient, has_all_waiting: bool) -> Result<(), ExitError> {
    let has_waiting = has_all_waiting || client.format() == Format::Table;
    let query = Vec::from_iter(has_waiting.then_some(("waiting", "true")));
    let mut all = client.get(&["v1", "busy"], &query)?;
    let waits = |row: &Value| row["outcome"] == "waiting" || row["outcome"] == "claimed";
    if let Some(rows) = all.as_array_mut().filter(|_| !has_all_waiting) {
        // Those without a reason are about to start.
        rows.retain(|row| !waits(row) || row["reason"] != "");
    }
    if let Some(rows) = all.as_array_mut().filter(|_| client.format() == Format::Table) {
        rows.extend(held_times(client));
    }
    let has_reasons = list(&all).iter().any(waits);
    let rows = list(&all).iter().map(|row| {
        let [job, id, node, zone] =
            ["job_name", "id", "node_name", "timezone"].map(|field| text(row, field));
        let (started, time) = (in_zone(row, "started_at", &zone), scheduled_for(row, &zone));
        let mark = ["cancelled", "overdue"].into_iter().find(|mark| row[*mark] == true);
        let status = mark.unwrap_or(if waits(row) { "waiting" } else { "running" });
        let mut cells = vec![job, id, node, started, elapsed(row), status.to_owned(), time];
        cells.extend(has_reasons.then(|| text(row, "reason")));
        cells
    });
    let mut headings = vec!["JOB", "ID", "NODE", "STARTED", "DURATION", "STATUS", "SCHEDULED"];
    headings.extend(has_reasons.then_some("REASON"));
    client.show(&all, || with_steps(&headings, rows.collect(), &all));
    Ok(())
}

/// Returns a row for each job whose scheduled times wait, and have no execution yet.
fn held_times(client: &ClusterClient) -> Vec<Value> {
    // Servers of the first versions have no such list.
    let problems = client.get(&["v1", "problems"], &[]).unwrap_or_default();
    let is_held = |it: &&Value| it["kind"] == "waiting" && it["execution"].is_null();
    let row = |it: &Value| {
        let times = cronclave_formats::wording::counted(&it["count"], "time", "times");
        let reason = format!("{times} since {}: {}", text(it, "since"), text(it, "reason"));
        serde_json::json!({ "job_name": it["job"], "outcome": "waiting", "reason": reason })
    };
    list(&problems["jobs"]).iter().filter(is_held).map(row).collect()
}

fn forecast(args: &ForecastArgs) -> Result<(), ExitError> {
    let count = args.count.to_string();
    let mut query = vec![("limit", count.as_str())];
    query.extend(args.from.as_deref().map(|from| ("from", from)));
    query.extend(args.to.as_deref().map(|to| ("to", to)));
    let forecast = args.client.get(&["v1", "forecast"], &query)?;
    let due = forecast["due"].as_array().map_or(&[][..], Vec::as_slice);
    let rows = due.iter().map(|due| {
        let status = if due["paused"] == true { "paused" } else { "" };
        vec![text(due, "due"), text(due, "job"), status.to_owned(), text(due, "note")]
    });
    args.client.show(&forecast, || table(&["TIME", "JOB", "STATUS", "NOTE"], rows));
    if args.client.format() == Format::Table {
        let end = text(&forecast, "to");
        complain(&format!("the list ends at {end}; --count and --to extend it\n"));
    }
    Ok(())
}

/// Prints server-sent events until the stream ends. Each has its JSON in one line.
fn events(args: &EventsArgs) -> Result<(), ExitError> {
    let mut query = Vec::from_iter(args.job.as_deref().map(|job| ("job", job)));
    query.extend(args.only.as_deref().map(|only| ("only", only)));
    let (mut pending, mut name) = (Vec::new(), String::new());
    args.client.receive(&["v1", "events"], &query, &mut |chunk| {
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            pending.extend_from_slice(piece);
            if !piece.ends_with(b"\n") {
                break;
            }
            match String::from_utf8_lossy(&pending).split_once(':') {
                Some(("event", value)) => value.trim().clone_into(&mut name),
                Some(("data", data)) => print_event(args.client.format(), &name, data)?,
                Some(_) | None => {}
            }
            pending.clear();
        }
        Ok(())
    })?;
    Err(ExitError::Environment("the server has ended the stream of events".to_owned()))
}

fn print_event(format: Format, name: &str, data: &str) -> io::Result<()> {
    let mut event = Value::Object(serde_json::from_str(data)?);
    event["event"] = name.into();
    let now = Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true);
    match format {
        Format::Table => {
            writeln!(io::stdout(), "{now}  {name:10} {}", plain(&text(&event, "text")))
        }
        Format::Json => writeln!(io::stdout(), "{}", printable(&event.to_string())),
        Format::Yaml => write!(io::stdout(), "---\n{}", yaml(&event)),
    }
}
