//! `cronclave rerun`: runs the work that is missing in a period.

use std::time::Duration;

use clap::{Args, Subcommand};
use cronclave_formats::failure_cause::Cause;
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use cronclave_schedule::values;
use reqwest::Method;
use serde_json::{Value, json};

use crate::backfill::{TIMEOUT, fetch_plan, follow, in_seconds, is_wanted};
use crate::cluster_client::{ClusterClient, Format, list, plain, rows, table, text};
use crate::consent::Consent;
use crate::{complain, runs, say};

const PATH: [&str; 2] = ["v1", "reruns"];

/// Maximum number of lines that are printed for each cause for which work is left out.
const LEFT_OUT_MAX: usize = 20;

/// The causes for which work is left out, with their headings.
const CAUSES: [(&str, &str); 4] = [
    ("lost", "Lost, and may have had its effect. Check it, then add --lost or mark it as done"),
    ("blocked", "Cannot run now"),
    ("skipped", "Skipped, cancelled or dropped. Add --skipped, or --dropped for the missed times"),
    (
        "unknown",
        "Unknown, and may have run. Use job run --for, job backfill, or after a recovery --lost",
    ),
];

/// The arguments of `cronclave rerun`.
#[derive(Clone, Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct RerunArgs {
    #[command(subcommand)]
    command: Option<RerunCommand>,
    /// The id of a run, to do only the work that it has left
    #[arg(value_name = "RUN", conflicts_with_all = ["since", "until", "label", "team", "node"])]
    run: Option<String>,
    /// Start of the period: a duration such as 12h, a day or a time
    #[arg(long, value_name = "TIME", required_unless_present = "run")]
    since: Option<String>,
    /// End of the period, which is included; by default now
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only jobs with one of these names or patterns, and the child jobs that wait for them
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    job: Vec<String>,
    /// Only jobs with all of these labels, and the child jobs that wait for them
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Only the jobs of this team
    #[arg(long)]
    team: Option<String>,
    /// Only work that has failed on one of these nodes
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    node: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    /// Also run what was cancelled, or skipped by a pause or a policy
    #[arg(long)]
    skipped: bool,
    /// Also run the times that the misfire policy has dropped, but nothing else of --skipped
    #[arg(long)]
    dropped: bool,
    /// Maximum number of runs at the same time
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    at_once: u32,
    /// Only show the plan
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Wait up to this long for the end, and exit with 1 unless all runs have succeeded
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    wait: Option<Duration>,
}

#[derive(Clone, Debug, Subcommand)]
enum RerunCommand {
    /// List the last reruns
    List,
    /// Show the progress of a rerun
    Show {
        /// The id of the rerun
        id: String,
        /// Wait up to this long for the end, and exit with 1 unless all runs have succeeded
        #[arg(long, value_name = "DURATION", value_parser = values::duration)]
        wait: Option<Duration>,
    },
    /// End a rerun, and cancel its active runs
    Cancel {
        /// The id of the rerun
        id: String,
    },
}

/// Runs `cronclave rerun`.
pub(crate) fn run(args: &RerunArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let rerun = match &args.command {
        None => {
            let Some(id) = &args.run else { return start(args, client) };
            return runs::rerun(
                (id, args.job.first()),
                (args.consent, args.dry_run),
                args.wait,
                client,
            );
        }
        Some(_) if args.dry_run || args.since.is_some() => {
            return Err(ExitError::Usage(
                "--since and --dry-run cannot have a subcommand".to_owned(),
            ));
        }
        Some(RerunCommand::List) => {
            let all = client.get(&PATH, &[])?;
            let fields = ["id", "status", "total", "succeeded", "failed", "left_out"];
            let headings = ["ID", "STATUS", "RUNS", "SUCCEEDED", "FAILED", "SKIPPED"];
            client.show(&all, || table(&headings, rows(&all, &fields)));
            return Ok(());
        }
        Some(RerunCommand::Show { id, wait }) => {
            match (client.get(&["v1", "reruns", id], &[])?, wait) {
                (rerun, Some(wait)) => return await_end(client, rerun, *wait),
                (rerun, None) => rerun,
            }
        }
        Some(RerunCommand::Cancel { id }) => {
            client.change(&Method::POST, &["v1", "reruns", id, "cancel"], None)?
        }
    };
    client.show(&rerun, || described(&rerun));
    Ok(())
}

fn start(args: &RerunArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let mut body = args.consent.added_to(json!({
        "since": args.since, "until": args.until, "jobs": args.job, "labels": args.label,
        "team": args.team, "nodes": args.node, "skipped": args.skipped, "at_once": args.at_once,
    }));
    // Older servers refuse a field that they do not know.
    if args.dropped {
        body["dropped"] = true.into();
    }
    let send = |body: &Value| {
        Ok::<_, ExitError>(
            client.call(&Method::POST, &PATH, &[], Some(body), TIMEOUT)?.good()?.body,
        )
    };
    let is_confirmed = args.yes && !args.dry_run;
    let mut plan =
        if is_confirmed { send(&body)? } else { fetch_plan(client, (&PATH, &[]), Some(&body))? };
    if client.format() == Format::Table {
        say(&plan_text(&plan));
    }
    if !args.yes && !args.dry_run && plan["total"] != 0 && is_wanted(&plan)? {
        // Only the work that was confirmed may run.
        for field in ["since", "until", "digest"] {
            body[field] = plan[field].clone();
        }
        plan = send(&body)?;
    }
    match (plan["id"].as_str(), args.wait) {
        (Some(id), Some(wait)) => {
            complain(&format!("rerun {id} has started, and continues if this command ends\n"));
            return await_end(
                client,
                json!({ "id": id, "status": "running", "total": plan["total"] }),
                wait,
            );
        }
        (Some(id), None) => client.show(&plan, || {
            format!("rerun {id} has started; to follow it: cronclave rerun show {id}\n")
        }),
        (None, _) if plan["total"] == 0 => client.show(&plan, || nothing_to_run(args)),
        (None, _) => client.show(&plan, || "nothing was changed\n".to_owned()),
    }
    Ok(())
}

/// Names the filters of an empty plan. The cluster accepts any label and node, also a misspelt one,
/// because work may have failed on a node that it no longer knows.
fn nothing_to_run(args: &RerunArgs) -> String {
    let labels = args.label.iter().map(|it| format!(" --label {it:?}"));
    let filters: String =
        labels.chain(args.node.iter().map(|it| format!(" --node {it:?}"))).collect();
    match filters.is_empty() {
        true => "there is nothing to run\n".to_owned(),
        false => format!("there is nothing to run with{filters}; other work may be missing\n"),
    }
}

fn await_end(client: &ClusterClient, rerun: Value, wait: Duration) -> Result<(), ExitError> {
    // A job that is deleted meanwhile takes its runs out of the counts.
    let (id, planned) = (text(&rerun, "id"), rerun["total"].clone());
    let rerun = follow(client, "rerun", rerun, wait)?;
    client.show(&rerun, || described(&rerun));
    match rerun["status"] == "running" {
        true => Err(ExitError::Environment(format!("rerun {id} has not ended yet, and continues"))),
        false if rerun["succeeded"] == planned => Ok(()),
        false => Err(ExitError::Environment(format!("rerun {id} has not succeeded"))),
    }
}

fn plan_text(plan: &Value) -> String {
    let mut all = lines(list(&plan["runs"]), &plan["total"]);
    for (cause, heading) in CAUSES {
        let of_cause = &plan["left_out"][cause];
        if let times @ [_, ..] = list(&of_cause["times"]) {
            let shown = lines(&times[..times.len().min(LEFT_OUT_MAX)], &of_cause["total"]);
            all += &format!("{heading}:\n{shown}");
        }
    }
    all + &format!(
        "Plan: {} of {} for {} to {}, {} at once\n",
        counted(&plan["total"], "run", "runs"),
        counted(&plan["jobs"], "job", "jobs"),
        in_seconds(plan, "since"),
        in_seconds(plan, "until"),
        plan["at_once"],
    )
}

/// Returns the first of `total` lines as a table.
fn lines(first: &[Value], total: &Value) -> String {
    let row = |it: &Value| {
        let time = it["time"]
            .as_str()
            .map_or_else(|| counted(&it["count"], "time", "times"), str::to_owned);
        let reason = Cause::of(&text(it, "reason")).to_string();
        vec![text(it, "job"), time, text(it, "verdict"), text(it, "work"), reason]
    };
    let count = first.iter().filter_map(|it| it["count"].as_u64()).sum();
    let shown =
        table(&["JOB", "SCHEDULED TIME", "RESULT", "WORK", "REASON"], first.iter().map(row));
    match total.as_u64().unwrap_or_default().saturating_sub(count) {
        _ if first.is_empty() => String::new(),
        0 => shown + "\n",
        more => format!("{shown} and {more} more\n\n"),
    }
}

/// Returns the progress of a rerun as text, with the jobs that are not finished with success.
fn described(rerun: &Value) -> String {
    let open = list(&rerun["jobs"]).iter().filter(|it| it["succeeded"] != it["total"]);
    let open = Value::from_iter(open.cloned());
    let fields = ["job", "status", "total", "succeeded", "failed", "left_out", "reason"];
    let headings = ["JOB", "STATUS", "RUNS", "SUCCEEDED", "FAILED", "SKIPPED", "REASON"];
    let jobs =
        if list(&open).is_empty() { String::new() } else { table(&headings, rows(&open, &fields)) };
    let [id, status] = ["id", "status"].map(|field| plain(&text(rerun, field)));
    format!(
        "{jobs}rerun {id} is {status}: {} of {} succeeded, {} failed, {} skipped\n",
        rerun["succeeded"],
        counted(&rerun["total"], "run", "runs"),
        rerun["failed"],
        rerun["left_out"],
    )
}
