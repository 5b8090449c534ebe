//! `cronclave job backfill` and `cronclave backfill`: runs for the times of a past period.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster_client::{ClusterClient, Format, list, plain, table, text};
use crate::consent::Consent;
use crate::run_params::RunParams;
use crate::terminal::{Goal, Progress};
use crate::{complain, confirm, say};

/// Time limit for a plan, for which the server reads the history.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);

/// Maximum number of scheduled times that are printed.
const LISTED_MAX: usize = 40;

/// Time between two requests for the progress.
pub(super) const POLL: Duration = Duration::from_millis(500);

/// How long requests for the progress are repeated, as during an election.
const OUTAGE_MAX: Duration = Duration::from_secs(30);

/// The path and the query of a call.
type Target<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)]);

/// The arguments of `cronclave job backfill`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BackfillArgs {
    /// The name of the job
    job: String,
    /// First day or time of the period, in the job's time zone
    #[arg(long, value_name = "DAY")]
    from: String,
    /// Last day or time of the period, which is included
    #[arg(long, value_name = "DAY")]
    to: String,
    /// Which times run although they have run before
    #[arg(long, default_value = "failed", value_parser = ["failed", "none", "all"])]
    redo: String,
    /// Maximum number of runs at the same time; more than 1 needs concurrency: allow
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    at_once: u32,
    /// Begin with the newest time
    #[arg(long)]
    newest_first: bool,
    /// Also run the child jobs after each run, and wait for them
    #[arg(long)]
    children: bool,
    #[command(flatten)]
    consent: Consent,
    /// Run failed times as a whole, with the steps and nodes that have succeeded
    #[arg(long)]
    whole: bool,
    #[command(flatten)]
    params: RunParams,
    #[command(flatten)]
    starting: Starting,
}

/// The flags of the commands that show a plan and carry it out.
#[derive(Clone, Debug, Args)]
pub(crate) struct Starting {
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Do not wait for the end of the backfill
    #[arg(long, short)]
    detach: bool,
}

/// The subcommands of `cronclave backfill`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum BackfillCommand {
    /// List the last backfill of each job
    List {
        /// Only that of this job
        #[arg(long, value_name = "NAME")]
        job: Option<String>,
    },
    /// Show the progress of a backfill
    Show {
        /// The id of the backfill
        id: String,
    },
    /// Keep a backfill from starting more runs
    Pause {
        /// The id of the backfill
        id: String,
    },
    /// Continue a paused backfill with the present definition of its job, and show the plan first
    Resume {
        /// The id of the backfill
        id: String,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        starting: Starting,
    },
    /// End a backfill, and cancel its active runs
    Cancel {
        /// The id of the backfill
        id: String,
    },
}

/// Runs `cronclave job backfill`.
pub(super) fn create(args: &BackfillArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let path = ["v1", "jobs", &args.job, "backfills"];
    let mut body = args.consent.added_to(json!({
        "from": args.from, "to": args.to, "redo": args.redo, "at_once": args.at_once,
        "newest_first": args.newest_first, "children": args.children,
        "params": args.params.field()?,
    }));
    // Older servers reject this field.
    if args.whole {
        body["whole"] = true.into();
    }
    let plan = fetch_plan(client, (&path, &[]), Some(&body))?;
    if total(&plan) == 0 {
        client.show(&plan, || plan_text(&plan) + "there is nothing to run\n");
        return Ok(());
    }
    body["revision"] = plan["revision"].clone();
    args.starting.carry_out(client, &plan, (&path, &[]), Some(&body))
}

/// Runs a subcommand of `cronclave backfill`.
pub(crate) fn run(command: &BackfillCommand, client: &ClusterClient) -> Result<(), ExitError> {
    let change = |id: &str, how| client.change(&Method::POST, &["v1", "backfills", id, how], None);
    let backfill = match command {
        BackfillCommand::List { job } => return list_all(client, job.as_deref()),
        BackfillCommand::Resume { id, consent, starting } => {
            let query = Vec::from_iter(consent.given().map(|name| (name, "true")));
            let call = (&["v1", "backfills", id, "resume"][..], &query[..]);
            return starting.carry_out(client, &fetch_plan(client, call, None)?, call, None);
        }
        BackfillCommand::Show { id } => client.get(&["v1", "backfills", id], &[])?,
        BackfillCommand::Pause { id } => change(id, "pause")?,
        BackfillCommand::Cancel { id } => change(id, "cancel")?,
    };
    client.show(&backfill, || described(&backfill));
    Ok(())
}

fn list_all(client: &ClusterClient, job: Option<&str>) -> Result<(), ExitError> {
    let all = client.get(&["v1", "backfills"], &Vec::from_iter(job.map(|job| ("job", job))))?;
    let fields = ["id", "job", "status", "total", "succeeded", "failed"];
    let rows = list(&all).iter().map(|it| {
        let period = [in_seconds(it, "from"), in_seconds(it, "to"), text(it, "reason")];
        fields.iter().map(|field| text(it, field)).chain(period).collect()
    });
    let headings = ["ID", "JOB", "STATUS", "RUNS", "SUCCEEDED", "FAILED", "FROM", "TO", "REASON"];
    client.show(&all, || table(&headings, rows));
    Ok(())
}

pub(super) fn fetch_plan(
    client: &ClusterClient,
    (path, query): Target<'_>,
    body: Option<&Value>,
) -> Result<Value, ExitError> {
    let _progress = Progress::start("planning", Goal::Unknown);
    let query = [query, &[("dry_run", "true")]].concat();
    Ok(client.call(&Method::POST, path, &query, body, TIMEOUT)?.good()?.body)
}

impl Starting {
    /// Shows a plan, sends the request for it if that is wanted, and follows the backfill.
    fn carry_out(
        &self,
        client: &ClusterClient,
        plan: &Value,
        (path, query): Target<'_>,
        body: Option<&Value>,
    ) -> Result<(), ExitError> {
        if client.format() == Format::Table {
            say(&plan_text(plan));
        }
        if self.dry_run || !(self.yes || is_wanted(plan)?) {
            client.show(plan, || "nothing was changed\n".to_owned());
            return Ok(());
        }
        let mut backfill = client.call(&Method::POST, path, query, body, TIMEOUT)?.good()?.body;
        let id = text(&backfill, "id");
        let mut children = json!({ "id": backfill["children_rerun"], "status": "running" });
        if !self.detach {
            complain(&format!("backfill {id} has started, and continues if this command ends\n"));
            backfill = follow(client, "backfill", backfill, Duration::MAX)?;
        }
        client.show(&backfill, || described(&backfill));
        if let Some(id) = children["id"].as_str().map(plain) {
            complain(&format!("rerun {id} does the missing work of the child jobs\n"));
            if !self.detach {
                children = follow(client, "rerun", children, Duration::MAX)?;
            }
            if children["succeeded"] != children["total"] {
                return Err(ExitError::Environment(format!("rerun {id} has not succeeded")));
            }
        }
        match self.detach || (backfill["status"] == "done" && backfill["failed"] == 0) {
            true => Ok(()),
            false => Err(ExitError::Environment(format!("backfill {id} has not succeeded"))),
        }
    }
}

/// Returns the number of runs in a plan.
fn total(plan: &Value) -> u64 {
    [plan, &plan["children_rerun"]].iter().filter_map(|it| it["total"].as_u64()).sum()
}

pub(super) fn is_wanted(plan: &Value) -> Result<bool, ExitError> {
    let runs = counted(total(plan), "run", "runs");
    let answer = confirm::answer(&format!("Start {runs}? [y/N] "))?.ok_or_else(|| {
        let text = "nothing was started: standard input is not a terminal; to confirm, add --yes";
        ExitError::Usage(text.to_owned())
    })?;
    Ok(matches!(answer.as_str(), "y" | "yes"))
}

/// Draws the progress of a backfill or a rerun. Returns it when it no longer runs, or after `wait`.
pub(super) fn follow(
    client: &ClusterClient,
    kind: &'static str,
    mut it: Value,
    wait: Duration,
) -> Result<Value, ExitError> {
    let count = |it: &Value, field: &str| it[field].as_u64().unwrap_or_default();
    let progress = Progress::start(kind, Goal::Runs(count(&it, "total")));
    let (id, begun, mut answered) = (text(&it, "id"), Instant::now(), Instant::now());
    while it["status"] == "running" && answered.duration_since(begun) <= wait.max(POLL) {
        let ended = ["succeeded", "failed", "left_out"].map(|field| count(&it, field));
        progress.done.store(ended.iter().sum(), Ordering::Relaxed);
        thread::sleep(POLL);
        match client.get(&["v1", &format!("{kind}s"), &id], &[]) {
            Ok(newer) => (it, answered) = (newer, Instant::now()),
            Err(_) if answered.elapsed() < OUTAGE_MAX && begun.elapsed() < wait => {}
            Err(error) => return Err(error),
        }
    }
    Ok(it)
}

/// Returns the table of the work of child jobs that is missing, and does not run.
fn left_out_children(left_out: &Value) -> String {
    let lost = "lost, and may have had its effect; check it, then add --lost";
    let lost = list(&left_out["lost"]["times"]).iter().map(|it| (it, lost.to_owned()));
    let blocked = list(&left_out["blocked"]["times"]).iter().map(|it| (it, text(it, "reason")));
    let rows = lost.chain(blocked).map(|(it, why)| vec![text(it, "job"), text(it, "time"), why]);
    match Vec::from_iter(rows.take(LISTED_MAX)) {
        rows if rows.is_empty() => String::new(),
        rows => table(&["CHILD JOB", "SCHEDULED TIME", "LEFT OUT BECAUSE"], rows),
    }
}

fn plan_text(plan: &Value) -> String {
    let rows = list(&plan["times"]).iter().take(LISTED_MAX).map(|time| {
        let action = if time["runs"] == true { "run" } else { "leave out" };
        let note = time["note"].as_str().map(|it| format!(": {it}")).unwrap_or_default();
        vec![
            text(time, "local_time"),
            text(time, "earlier").replace('_', " "),
            format!("{action}{note}"),
        ]
    });
    let scheduled = plan["scheduled"].as_u64().unwrap_or_default();
    let mut all = match scheduled {
        0 => String::new(),
        _ => table(&["SCHEDULED TIME", "RESULT", "ACTION"], rows),
    };
    if let more @ 1.. = scheduled.saturating_sub(LISTED_MAX as u64) {
        all += &format!(" and {more} more\n");
    }
    if let Some(count) = plan["counts"]["unknown"].as_u64() {
        let times = counted(count, "time is", "times are");
        all += &format!("{times} unknown: without a record, the work may have been done before\n");
    }
    if let runs @ [_, ..] = list(&plan["children_rerun"]["runs"]) {
        let first = Value::from(&runs[..runs.len().min(LISTED_MAX)]);
        let rows = crate::cluster_client::rows(&first, &["job", "time", "verdict", "work"]);
        all += &table(&["CHILD JOB", "SCHEDULED TIME", "RESULT", "WORK"], rows);
    }
    all += &left_out_children(&plan["children_rerun"]["left_out"]);
    let order = if plan["newest_first"] == true { "newest" } else { "oldest" };
    let children = if plan["children"] == true { ", with child jobs" } else { "" };
    all + &format!(
        "Plan: {} of {} for {}, {order} first, {} at once{children}\n",
        counted(&plan["total"], "run", "runs"),
        plain(&text(plan, "job")),
        counted(scheduled, "scheduled time", "scheduled times"),
        plan["at_once"],
    )
}

/// Returns the progress of a backfill as text.
fn described(backfill: &Value) -> String {
    let [id, job, status, reason] =
        ["id", "job", "status", "reason"].map(|field| plain(&text(backfill, field)));
    let reason = if reason.is_empty() { reason } else { format!(" ({reason})") };
    let mut all = format!(
        "backfill {id} of {job} is {status}{reason}: {} of {} succeeded, {} failed\n",
        backfill["succeeded"],
        counted(&backfill["total"], "run", "runs"),
        backfill["failed"],
    );
    let [good, bad] = ["children_succeeded", "children_failed"]
        .map(|it| backfill[it].as_u64().unwrap_or_default());
    if good + bad > 0 {
        all += &format!("runs of child jobs: {good} succeeded, {bad} failed\n");
    }
    for (field, label, prefix) in [("active", "active", "run-"), ("failed_times", "failed", "")] {
        let entries = list(&backfill[field]).iter().filter_map(Value::as_str);
        let entries: Vec<String> = entries.map(|entry| format!("{prefix}{entry}")).collect();
        if !entries.is_empty() {
            all += &format!("{label}: {}\n", entries.join(", "));
        }
    }
    if let Some(count @ 1..) = backfill["left_out"].as_u64() {
        all += &format!("skipped because another run came first: {count}\n");
    }
    if status == "paused" {
        all += &format!("to continue: cronclave backfill resume {id}\n");
    }
    all
}

/// Returns a time in UTC without the fraction of its second.
pub(super) fn in_seconds(value: &Value, field: &str) -> String {
    let time = text(value, field);
    time.split_once('.').map_or_else(|| time.clone(), |(start, _)| format!("{start}Z"))
}
