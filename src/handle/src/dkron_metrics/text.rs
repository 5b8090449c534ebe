//! Writes Dkron's metrics as text for Prometheus: [`of`]. Names of jobs need no escaping there.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use cronclave_process::system::all_processes;
use cronclave_schedule::id::JobName;

use super::{JobCounters, Recorded, Timer};

/// How long a duration counts for the quantiles of its timer.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(60);

/// Resources that the running commands of a job use.
#[derive(Default)]
struct Usage {
    processor: Duration,
    memory: u64,
    /// Duration so far of the command that started first.
    time: Duration,
}

/// Returns the text. `counter` is the type of counters.
pub(super) fn of(recorded: &Recorded, counter: &str) -> String {
    let timers = recorded.timers.iter();
    let mut text: String = timers.map(|(name, timer)| summary(name, timer)).collect();
    text += &family("scheduler_start", counter, [(String::new(), recorded.elections_won)]);
    let changes = |count: fn(&JobCounters) -> u64| {
        let all = recorded.jobs.iter().filter(move |(_, counters)| count(counters) > 0);
        all.map(move |(job, counters)| (format!("{{job=\"{job}\"}}"), count(counters)))
    };
    text += &family("scheduler_job_add", counter, changes(|counters| counters.saved));
    text += &family("scheduler_job_delete", counter, changes(|counters| counters.deleted));
    text + &commands(recorded, counter)
}

fn commands(recorded: &Recorded, counter: &str) -> String {
    let label = |job: &JobName| format!("{{job_name=\"{job}\"}}");
    let ended = recorded.jobs.iter().flat_map(|(job, counters)| {
        let labels = move |code| format!("{{exit_code=\"{code}\",job_name=\"{job}\"}}");
        counters.ended.iter().map(move |(code, count)| (labels(*code), count))
    });
    let codes = recorded.jobs.iter().filter_map(|(job, it)| Some((label(job), it.last_exit_code?)));
    let usage = usage(recorded);
    let each = || usage.iter().map(|(job, usage)| (label(job), usage));
    let processor = each().map(|(job, usage)| (job, usage.processor.as_secs_f64()));
    let times = each().map(|(job, usage)| (job, usage.time.as_secs_f64()));
    [
        family("job_execution_done_count", counter, ended),
        family("job_exit_code", "gauge", codes),
        family("job_cpu_usage", "gauge", processor),
        family("job_mem_usage_bytes", "gauge", each().map(|(job, usage)| (job, usage.memory))),
        family("job_execution_time_seconds", "gauge", times),
    ]
    .concat()
}

/// Measures the running commands. Jobs whose commands have all ended use nothing.
fn usage(Recorded { jobs, running, .. }: &Recorded) -> BTreeMap<&JobName, Usage> {
    let ran = jobs.iter().filter(|(_, counters)| counters.last_exit_code.is_some());
    let mut all: BTreeMap<_, _> = ran.map(|(job, _)| (job, Usage::default())).collect();
    if running.is_empty() {
        return all;
    }
    for (job, begun) in running.values().filter(|(job, _)| jobs.contains_key(job)) {
        let usage = all.entry(job).or_default();
        usage.time = usage.time.max(begun.elapsed());
    }
    for process in all_processes() {
        if let Some(usage) = running.get(&process.group).and_then(|(job, _)| all.get_mut(job)) {
            usage.processor += process.processor;
            usage.memory += process.memory;
        }
    }
    all
}

fn summary(name: &str, timer: &Timer) -> String {
    let millis = |time: &Duration| (time.as_secs_f64() * 1_000.0).to_string();
    let recent = timer.recent.iter().filter(|(end, _)| end.elapsed() < SAMPLE_AGE_MAX);
    let mut recent: Vec<Duration> = recent.map(|(_, took)| *took).collect();
    recent.sort_unstable();
    let quantiles = [("0.5", 50), ("0.9", 90), ("0.99", 99)].map(|(quantile, percent)| {
        let found = recent.get((recent.len() * percent).div_ceil(100).saturating_sub(1));
        (format!("{{quantile=\"{quantile}\"}}"), found.map_or("NaN".to_owned(), millis))
    });
    let totals =
        [("_sum".to_owned(), millis(&timer.sum)), ("_count".to_owned(), timer.count.to_string())];
    family(&format!("grpc_{name}"), "summary", quantiles.into_iter().chain(totals))
}

/// Returns the lines of a metric. Each value comes with the text that follows the metric's name.
fn family<T: Display>(
    name: &str,
    kind: &str,
    values: impl IntoIterator<Item = (String, T)>,
) -> String {
    let mut text = format!("# HELP dkron_{name} Same as in Dkron.\n# TYPE dkron_{name} {kind}\n");
    text.extend(values.into_iter().map(|(rest, value)| format!("dkron_{name}{rest} {value}\n")));
    text
}
