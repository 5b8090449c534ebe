//! Formats times, durations and outcomes for the web UI.

use std::fmt;
use std::ops::Range;
use std::time::Duration as Span;

use cronclave_base::time::Wall;
use cronclave_formats::failure_cause::Cause;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::run_status::JobStatus;
use cronclave_jobs::model::run_values::Values;
use cronclave_net::url::escape;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::dispatch::timing;
use cronclave_scheduler::state::State;

use crate::error::ApiError;
use crate::query::{Page, Params};

/// Maximum number of characters of an element or a result in a list.
pub(super) const VALUE_LEN: usize = 80;

/// A point in time. A script converts it to the time zone of the browser.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment(pub(super) Wall);

impl Moment {
    /// Returns the time in ISO 8601.
    pub(super) fn iso(&self) -> String {
        self.0.to_string()
    }

    /// Returns the time in the format of an input field, in UTC.
    pub(super) fn local(&self) -> String {
        self.0
            .to_utc()
            .map_or_else(String::new, |time| time.format("%Y-%m-%dT%H:%M:%S").to_string())
    }

    /// Returns the time as an HTML element.
    pub(super) fn html(&self) -> String {
        format!(r#"<time datetime="{}">{self}</time>"#, self.0)
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.to_utc() {
            Some(time) => write!(f, "{} UTC", time.format("%Y-%m-%d %H:%M:%S")),
            None => self.0.fmt(f),
        }
    }
}

/// The duration of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duration(pub(super) Span);

impl Duration {
    /// Returns this duration as a percentage of `whole`, but at most 100.
    pub(super) fn percent_of(self, whole: Self) -> u128 {
        (self.0.as_micros() * 100 / whole.0.as_micros().max(1)).min(100)
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secs = self.0.as_secs();
        match secs {
            0 => write!(f, "{} ms", self.0.as_millis()),
            1..60 => write!(f, "{:.1} s", self.0.as_secs_f64()),
            60..3_600 => write!(f, "{} min {} s", secs / 60, secs % 60),
            3_600..86_400 => write!(f, "{} h {} min", secs / 3_600, secs / 60 % 60),
            _ => write!(f, "{} d {} h", secs / 86_400, secs / 3_600 % 24),
        }
    }
}

/// Returns a number with commas between its thousands.
pub(super) fn number(count: u64) -> String {
    match count {
        0..1_000 => count.to_string(),
        _ => format!("{},{:03}", number(count / 1_000), count % 1_000),
    }
}

/// Returns a number with its noun, such as "1 job" or "2 jobs".
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

/// Returns a URL with those of the parameters that are not empty.
pub(super) fn address(path: &str, params: &[(&str, &str)]) -> String {
    let pairs = params.iter().filter(|(_, value)| !value.is_empty());
    let pairs: Vec<String> = pairs.map(|(key, value)| format!("{key}={}", escape(value))).collect();
    if pairs.is_empty() { path.to_owned() } else { format!("{path}?{}", pairs.join("&")) }
}

/// The part of a long list that is shown, with the URLs of its neighbours.
pub(super) struct Pager {
    pub(super) range: Range<usize>,
    pub(super) total: String,
    pub(super) before: Option<String>,
    pub(super) after: Option<String>,
}

impl Pager {
    /// Reads the parameter `_start`. The URLs keep the parameters `kept`.
    pub(super) fn new(
        path: &str,
        params: &Params,
        kept: &[&str],
        len: usize,
        total: usize,
    ) -> Result<Self, ApiError> {
        let range = Page::of(params.number("_start")?.unwrap_or(0), len).range(total);
        let from = |start: usize| {
            let start = start.to_string();
            let kept = kept.iter().filter_map(|key| Some((*key, params.value(key)?)));
            address(path, &kept.chain([("_start", start.as_str())]).collect::<Vec<_>>())
        };
        Ok(Self {
            before: (range.start > 0).then(|| from(range.start.saturating_sub(len))),
            after: (range.end < total).then(|| from(range.end)),
            total: number(total as u64),
            range,
        })
    }
}

/// Returns the URL of a job's page.
pub(super) fn link(job: &JobName) -> String {
    format!("jobs/{}", escape(job.as_str()))
}

/// Returns the URL of the page of an execution, or of a run with steps.
pub(super) fn run_link(job: &JobName, id: ExecutionId) -> String {
    format!("{}/runs/{id}", link(job))
}

/// Returns the first `max` characters of a text, and marks it if it has more.
pub(super) fn clipped(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}\u{2026}", &text[..end]),
        None => text.to_owned(),
    }
}

/// Returns parameters or results as `name=value`, each value with at most `max` characters.
pub(super) fn assignments(values: &Values, max: usize) -> Vec<String> {
    values.iter().map(|(name, datum)| format!("{name}={}", clipped(&datum.text(), max))).collect()
}

/// Returns the duration of an execution, until `now` if it is still running.
pub(super) fn lasted(execution: &Execution, now: Wall) -> Option<Duration> {
    let start = execution.started_at?;
    Some(Duration(execution.finished_at.unwrap_or(now).saturating_since(start)))
}

/// An execution, or a scheduled time that was missed or skipped.
pub(super) struct Run {
    pub(super) job: String,
    pub(super) job_link: String,
    pub(super) id: String,
    pub(super) link: String,
    /// The name of its step, with the element; empty if it belongs to none.
    pub(super) step: String,
    pub(super) due: Moment,
    /// The time that the run is for, if that is not `due`.
    pub(super) time: Option<Moment>,
    pub(super) node: String,
    pub(super) outcome: &'static str,
    pub(super) lasted: Option<Duration>,
    pub(super) exit_code: Option<i32>,
    /// The cause of its outcome, in one sentence.
    pub(super) reason: String,
    pub(super) attempt: u32,
    pub(super) trigger: &'static str,
    pub(super) node_link: String,
    pub(super) started: Option<Moment>,
    pub(super) is_late: bool,
    pub(super) is_overdue: bool,
    /// The expected times that the execution did not meet, in words.
    pub(super) delays: String,
    /// Whether the execution is open on a node that does not answer.
    pub(super) is_silent: bool,
    /// What its node has failed to end, while it is active.
    pub(super) survivor: Option<String>,
    pub(super) is_open: bool,
}

impl Run {
    pub(super) fn new(execution: &Execution, now: Wall) -> Self {
        let job_link = link(&execution.job);
        let node = execution.node.as_ref().map_or("", |node| node.name.as_str());
        let step = execution.course.step.as_ref().map(|step| match &step.item {
            Some(item) => format!("{} ({})", step.name, clipped(&item.text(), VALUE_LEN)),
            None => step.name.clone(),
        });
        Self {
            job: execution.job.to_string(),
            id: execution.id.to_string(),
            link: run_link(&execution.job, execution.id),
            job_link,
            step: step.unwrap_or_default(),
            due: Moment(execution.due),
            time: (execution.time() != execution.due).then(|| Moment(execution.time())),
            node: node.to_owned(),
            node_link: format!("nodes/{}", escape(node)),
            started: execution.started_at.map(Moment),
            outcome: execution.outcome.as_str(),
            lasted: lasted(execution, now),
            exit_code: execution.exit_code,
            reason: Cause::of(&execution.reason).to_string(),
            attempt: execution.attempt,
            trigger: match (&execution.course.step, execution.backfill()) {
                (Some(_), _) if execution.attempt == 1 => "step",
                (None, _) if execution.attempt == 1 && execution.caller().is_some() => "call",
                (None, Some(_)) if execution.attempt == 1 => {
                    let rerun = execution.course.request.as_ref().and_then(|it| it.rerun);
                    if rerun.is_some() { "rerun" } else { "backfill" }
                }
                _ => execution.trigger.as_str(),
            },
            is_late: execution.course.marks.is_late,
            is_overdue: execution.course.marks.is_overdue,
            delays: delays(execution, now),
            is_silent: false,
            survivor: (execution.course.survivor.as_ref())
                .filter(|_| execution.outcome.is_open())
                .map(|it| it.what.clone()),
            is_open: execution.outcome.is_open(),
        }
    }
}

/// Explains why an execution is marked as late or overdue.
fn delays(execution: &Execution, now: Wall) -> String {
    let (expect, marks) = (execution.course.expect, execution.course.marks);
    let end = execution.finished_at.unwrap_or(now);
    let start = execution.started_at.unwrap_or(end);
    let over = |max: Option<Span>, is_marked: bool, from: Wall, to: Wall| {
        max.filter(|max| is_marked && to.saturating_since(from) > *max).map(Duration)
    };
    let delays = [
        over(expect.start_within, marks.is_late, execution.due, start)
            .map(|max| format!("Should start within {max} of its scheduled time.")),
        over(expect.end_within, marks.is_overdue, execution.due, end)
            .map(|max| format!("Should end within {max} of its scheduled time.")),
        over(expect.max_runtime, marks.is_overdue, start, end)
            .map(|max| format!("Should run for at most {max}.")),
    ];
    delays.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Returns the time zone of a job's schedule; empty if its times do not depend on one.
pub(super) fn zone_of(state: &State, job: &Job) -> String {
    let schedule = timing::parse_in(state, &job.spec).ok().filter(|_| !job.spec.is_child());
    schedule.and_then(|it| it.time_zone().map(ToString::to_string)).unwrap_or_default()
}

/// Returns the status of a job as one word.
pub(super) fn state_label(state: &State, job: &Job) -> &'static str {
    let has_stopped = job.misses_runs() && job.recent.skips.is_some_and(|it| it.reported.is_some());
    if !has_stopped && state.live_of(job).any(|execution| execution.outcome == Outcome::Running) {
        "running"
    } else if job.spec.disabled {
        "disabled"
    } else if state.pauses().of_job(&job.spec).is_some() {
        "paused"
    } else if job.misses_runs() {
        "missed"
    } else if !job.late.reason.is_empty() {
        "waiting"
    } else if job.is_skipped_child() {
        "skipped"
    } else {
        match job.status {
            JobStatus::Untriggered => "new",
            JobStatus::Success => "succeeded",
            JobStatus::Failed => "failed",
            JobStatus::PartiallyFailed => "partly failed",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_short_whatever_their_size() {
        let shown = |secs: f64| Duration(Span::from_secs_f64(secs)).to_string();
        assert_eq!(shown(0.25), "250 ms");
        assert_eq!(shown(2.34), "2.3 s");
        assert_eq!(shown(125.0), "2 min 5 s");
        assert_eq!(shown(7_260.0), "2 h 1 min");
        assert_eq!(shown(90_000.0), "1 d 1 h");
    }
}
