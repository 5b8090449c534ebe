//! `cronclave runs`: the runs of all jobs that ended in a period.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use cronclave_formats::failure_cause::Cause;
use cronclave_formats::wording::counted;
use cronclave_process::exit::ExitError;
use serde_json::Value;

use crate::cluster_client::{ClusterClient, Format, TeamFilter, list, plain, table, text, warn};
use crate::complain;
use crate::job_problems::in_seconds;
use crate::local_time::{elapsed, in_zone, scheduled_for};

/// The outcomes of ended executions. The first three are failures.
const OUTCOMES: [&str; 6] = ["failed", "lost", "missed", "cancelled", "skipped", "succeeded"];

/// The arguments of `cronclave runs`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RunsArgs {
    /// List each execution of these jobs, as --job with --each does
    #[arg(value_name = "JOB", value_parser = NonEmptyStringValueParser::new())]
    names: Vec<String>,
    /// Start: a duration before now, such as 12h, or a time in the time zone of the cluster, such
    /// as 'yesterday 18:00' (default: 12h before the end)
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    since: Option<String>,
    /// End, in the same form (default: now)
    #[arg(long, value_name = "TIME", value_parser = NonEmptyStringValueParser::new())]
    until: Option<String>,
    /// Only runs that failed, were lost or were missed
    #[arg(long, conflicts_with = "outcome")]
    failed: bool,
    /// Only runs with these outcomes
    #[arg(long, value_name = "OUTCOME,...", value_delimiter = ',', value_parser = OUTCOMES)]
    outcome: Vec<String>,
    /// Only jobs with this name, in which * matches any text; repeatable
    #[arg(long, value_name = "PATTERN", value_parser = NonEmptyStringValueParser::new())]
    job: Vec<String>,
    /// Only jobs with this label in their metadata; repeatable
    #[arg(long, short, value_name = "KEY[=VALUE]", value_parser = NonEmptyStringValueParser::new())]
    label: Vec<String>,
    /// Only runs on this node
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// List each execution, newest first, instead of one line for each job
    #[arg(long)]
    each: bool,
    /// Maximum number of lines
    #[arg(long, short = 'n', default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1_000))]
    count: u16,
    #[command(flatten)]
    team: TeamFilter,
}

/// Prints the runs, and warns of all that the list may lack.
pub(crate) fn run(args: &RunsArgs, client: &ClusterClient) -> Result<(), ExitError> {
    let outcomes = if args.failed { OUTCOMES[..3].join(",") } else { args.outcome.join(",") };
    let (jobs, count) =
        ([&args.names[..], &args.job[..]].concat().join(","), args.count.to_string());
    let mut query = vec![("outcome", &*outcomes), ("job", &*jobs), ("limit", &*count)];
    query.extend((!args.each && args.names.is_empty()).then_some(("by_job", "true")));
    query.extend(args.label.iter().map(|label| ("label", label.as_str())));
    let optional = [("since", &args.since), ("until", &args.until), ("node", &args.node)];
    query.extend(optional.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?))));
    let found = args.team.on(client).get(&["v1", "executions"], &query)?;
    let entries = list(&found["executions"]);
    client.show(&found, || {
        let headings =
            ["JOB", "COUNT", "ENDED", "OUTCOME", "DURATION", "NODE", "ID", "SCHEDULED", "REASON"];
        let rows = if entries.is_empty() {
            String::new()
        } else {
            table(&headings, entries.iter().map(row))
        };
        summary(&found) + &rows
    });
    warn(&found);
    if found["complete"] == false {
        let [since, end] = ["since", "searched_since"].map(|it| plain(&text(&found, it)));
        complain(&format!(
            "warning: the period has too many runs for one search, so those before {end} are not \
             counted; for these, use --since {since} --until {end}\n"
        ));
    }
    let more = found["executions_total"].as_u64().unwrap_or(0).saturating_sub(entries.len() as u64);
    if more > 0 && client.format() == Format::Table {
        complain(&format!("and {more} more: raise --count, or add a filter\n"));
    }
    Ok(())
}

/// Returns a line with the period that was searched, and the number for each outcome.
fn summary(found: &Value) -> String {
    let [since, until] = ["searched_since", "until"].map(|it| in_seconds(&text(found, it)));
    let count = |name: &&str| Some(format!("{} {name}", found["outcomes"][*name].as_u64()?));
    let counts = Vec::from_iter(OUTCOMES.iter().filter_map(count)).join(", ");
    match found["jobs_total"].as_u64().unwrap_or(0) {
        0 => format!("{since} to {until}: no runs match\n"),
        jobs => format!("{since} to {until}: {counts} in {}\n", counted(jobs, "job", "jobs")),
    }
}

fn row(entry: &Value) -> Vec<String> {
    let [job, count, failures, outcome, node, id] =
        ["job", "count", "failures", "outcome", "node", "id"].map(|field| text(entry, field));
    let is_mixed = failures != "0" && failures != count;
    let count = if is_mixed { format!("{failures} of {count}") } else { count };
    let reason = [Cause::of(&text(entry, "reason")).to_string(), text(entry, "error_line")];
    let reason = Vec::from_iter(reason.into_iter().filter(|part| !part.is_empty())).join(": ");
    let zone = text(entry, "timezone");
    let (ended, time) = (in_zone(entry, "finished_at", &zone), scheduled_for(entry, &zone));
    vec![job, count, ended, outcome, elapsed(entry), node, id, time, reason]
}
