//! `cronclave report`: a verdict for each scheduled time of a period.

use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use cronclave_formats::report_csv;
use cronclave_process::exit::ExitError;
use cronclave_scheduler::planning::report::result::{JobReport, Line, Report, Verdict};
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::cluster_client::{ClusterClient, Format, TeamFilter, plain, table};
use crate::terminal::{Goal, Progress};
use crate::{complain, say};

/// Time within which a server has to answer: more than its own limit for a report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(90);

/// The verdicts that have a column in the table even if no scheduled time has them.
const ALWAYS_SHOWN: [Verdict; 5] =
    [Verdict::OnTime, Verdict::Late, Verdict::Failed, Verdict::Missed, Verdict::Unknown];

/// The arguments of `cronclave report`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReportArgs {
    /// First day or time, such as 2026-11-01 or "7 days ago" (default: yesterday)
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Last day or time, which is included (default: now)
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Time zone of the days and times, such as Europe/Vienna (default: that of the cluster)
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Only jobs with this name, in which * matches any text; repeatable
    #[arg(long, value_name = "PATTERN")]
    job: Vec<String>,
    /// Only jobs with this label in their metadata; repeatable
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    label: Vec<String>,
    /// Delay beyond which a run is late (default: the job's expect_start_within, or 1m)
    #[arg(long, value_name = "DURATION")]
    late_after: Option<String>,
    /// Also list each scheduled time, with the reason for its verdict
    #[arg(long)]
    details: bool,
    /// List the scheduled times with these verdicts: on_time, late, made_up, failed, lost,
    /// cancelled, missed, skipped, disabled, pending, unknown
    #[arg(long, value_name = "VERDICT,...", value_delimiter = ',')]
    only: Vec<Verdict>,
    /// Print CSV: a line for each job, or with --details or --only for each scheduled time
    #[arg(long, conflicts_with_all = ["json", "output"])]
    csv: bool,
    /// Exit with 1 unless there are scheduled times and all of them are on_time on all nodes
    #[arg(long)]
    check: bool,
    /// Further verdicts that --check accepts, such as late,skipped; left_out accepts runs that
    /// went on without an absent node
    #[arg(long, value_name = "VERDICT,...", value_delimiter = ',', requires = "check")]
    allow: Vec<Allowed>,
    #[command(flatten)]
    team: TeamFilter,
    #[command(flatten)]
    client: ClusterClient,
}

/// A value of `--allow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allowed {
    Verdict(Verdict),
    LeftOut,
}

impl FromStr for Allowed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().replace(['-', ' '], "_").eq_ignore_ascii_case("left_out") {
            return Ok(Self::LeftOut);
        }
        text.parse().map(Self::Verdict).map_err(|names| format!("{names}, left_out"))
    }
}

/// Prints the report.
pub(crate) fn run(args: &ReportArgs) -> Result<(), ExitError> {
    let value = fetch(args)?;
    let report = Report::deserialize(&value).map_err(|cause| {
        ExitError::Environment(format!("cannot read the report of the server: {cause}"))
    })?;
    let has_details = args.details || !args.only.is_empty();
    if args.csv {
        say(&report_csv::write(&report, has_details));
        report.notes.iter().for_each(|note| complain(&format!("note: {}\n", plain(note))));
    } else {
        args.client.show(&value, || text(&report, has_details));
        let is_table = args.client.format() == Format::Table;
        let found: Vec<&str> = others(&report, &[]).map(|(verdict, _)| verdict.as_str()).collect();
        if is_table && !has_details && !found.is_empty() {
            complain(&format!("--only {} lists the times and the reasons\n", found.join(",")));
        }
    }
    if args.check { check(&report, &args.allow) } else { Ok(()) }
}

fn fetch(args: &ReportArgs) -> Result<Value, ExitError> {
    let only = args.only.iter().map(|verdict| verdict.as_str()).collect::<Vec<_>>().join(",");
    let jobs = args.job.join(",");
    let mut query = vec![("only", only.as_str()), ("job", jobs.as_str())];
    query.extend(args.details.then_some(("details", "true")));
    query.extend(args.label.iter().map(|label| ("label", label.as_str())));
    let optional = [
        ("from", &args.from),
        ("to", &args.to),
        ("timezone", &args.timezone),
        ("late_after", &args.late_after),
    ];
    query.extend(optional.into_iter().filter_map(|(key, value)| Some((key, value.as_deref()?))));
    // The API ignores empty values. Here they come from variables that are not set.
    let mut given = query[2..].iter().copied().chain(args.job.iter().map(|it| ("job", &**it)));
    if let Some((key, _)) = given.find(|(_, value)| value.trim().is_empty()) {
        let flag = key.replace('_', "-");
        return Err(ExitError::Usage(format!("--{flag} is empty: give it a value, or omit it")));
    }
    let _progress = Progress::start("reading the history", Goal::Unknown);
    Ok(args
        .team
        .on(&args.client)
        .call(&Method::GET, &["v1", "report"], &query, None, REPORT_TIMEOUT)?
        .good()?
        .body)
}

/// Returns the verdicts that occur and are neither `on_time` nor allowed, with their numbers.
fn others(report: &Report, allowed: &[Allowed]) -> impl Iterator<Item = (Verdict, u64)> {
    let counts = report.counts.iter().map(|(verdict, count)| (*verdict, *count));
    counts.filter(|(it, count)| {
        *count > 0 && *it != Verdict::OnTime && !allowed.contains(&Allowed::Verdict(*it))
    })
}

fn check(report: &Report, allowed: &[Allowed]) -> Result<(), ExitError> {
    let counted = others(report, allowed).map(|(it, count)| format!("{count} {}", it.as_str()));
    let mut problems: Vec<String> = counted.collect();
    if report.jobs.iter().any(|job| !job.gaps.is_empty())
        && !allowed.contains(&Allowed::Verdict(Verdict::Unknown))
    {
        problems.push("a part of the period is unknown".to_owned());
    }
    let left_out: u64 = report.jobs.iter().map(|job| job.left_out).sum();
    if left_out > 0 && !allowed.contains(&Allowed::LeftOut) {
        problems.push(format!("{left_out} left_out (a node was away: see --details)"));
    }
    if report.scheduled == 0 {
        problems.push("there are no scheduled times in the period".to_owned());
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(ExitError::Environment(format!("the check failed: {}", problems.join(", ")))),
    }
}

/// Returns the report as tables and sentences.
fn text(report: &Report, has_details: bool) -> String {
    let Report { from, to, timezone, .. } = report;
    let period = format!("From {} to {} ({timezone})", short(from), short(to));
    let mut text = format!("{}\n\n", plain(&period));
    if has_details {
        text += &details(report);
        text.push('\n');
    }
    text += &counts(report);
    let gaps = report.jobs.iter().flat_map(|job| {
        job.gaps.iter().map(|gap| {
            let (from, to) = (short(&gap.from), short(&gap.to));
            format!("{}: unknown from {from} to {to}: {}", job.job, gap.reason)
        })
    });
    let noted = report.jobs.iter().filter(|job| !job.notes.is_empty());
    let notes = noted.map(|job| format!("{}: {}", job.job, job.notes.join("; ")));
    let lines = gaps.chain(notes).chain(report.notes.iter().cloned());
    let lines: String = lines.map(|line| plain(&line) + "\n").collect();
    if lines.is_empty() { text } else { format!("{text}\n{lines}") }
}

fn counts(report: &Report) -> String {
    let mut shown = report.counts.clone();
    shown.retain(|verdict, count| *count > 0 || ALWAYS_SHOWN.contains(verdict));
    let names: Vec<_> =
        shown.keys().map(|it| it.as_str().replace('_', " ").to_uppercase()).collect();
    let headings: Vec<&str> =
        ["JOB", "SCHEDULED"].into_iter().chain(names.iter().map(String::as_str)).collect();
    let row = |name: String, scheduled: u64, has_gaps: bool, count: &dyn Fn(Verdict) -> u64| {
        // More times than these may lie in the gaps.
        let more = |is_open: bool| if has_gaps && is_open { "+" } else { "" };
        let cell = |it: &Verdict| format!("{}{}", count(*it), more(*it == Verdict::Unknown));
        let start = [name, format!("{scheduled}{}", more(true))];
        start.into_iter().chain(shown.keys().map(cell)).collect::<Vec<_>>()
    };
    let of_job = |job: &JobReport| {
        row(name(job), job.scheduled, !job.gaps.is_empty(), &|verdict| job.count(verdict))
    };
    let has_gaps = report.jobs.iter().any(|job| !job.gaps.is_empty());
    let all = (report.jobs.len() > 1)
        .then(|| row("(all)".to_owned(), report.scheduled, has_gaps, &|verdict| shown[&verdict]));
    table(&headings, report.jobs.iter().map(of_job).chain(all))
}

fn details(report: &Report) -> String {
    let row = |job: &JobReport, line: &Line| {
        let range = line
            .due_last
            .as_ref()
            .map(|last| format!("{} times until {}: ", line.count, short(last)));
        let time = |time: &Option<String>| time.as_deref().map(short).unwrap_or_default();
        vec![
            name(job),
            short(&line.due),
            line.verdict.as_str().to_owned(),
            line.delay_seconds.map(|delay| format!("{delay:.1}s")).unwrap_or_default(),
            time(&line.finished_at),
            line.run.as_ref().map(|id| format!("run-{id}")).unwrap_or_default(),
            range.unwrap_or_default() + &line.reason,
        ]
    };
    let rows = report.jobs.iter().flat_map(|job| job.times.iter().flatten().map(|it| row(job, it)));
    table(&["JOB", "SCHEDULED", "RESULT", "DELAY", "ENDED", "RUN", "REASON"], rows)
}

fn name(job: &JobReport) -> String {
    if job.deleted { format!("{} (deleted)", job.job) } else { job.job.clone() }
}

/// Returns a time in RFC 3339 without the fraction of its second.
fn short(time: &str) -> String {
    match time.split_once('.') {
        Some((whole, rest)) => whole.to_owned() + rest.trim_start_matches(char::is_numeric),
        None => time.to_owned(),
    }
}
