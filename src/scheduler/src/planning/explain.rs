//! Explains why a job ran or did not run at a given time: [`explain`].
//!
//! The answer comes from the data that decides when jobs run: the job's executions, the rules of
//! the cluster, and the schedule, in this order.

use std::sync::Arc;
use std::time::Duration;

use crate::dispatch::timing::{self, Schedules};
use crate::executors::{Executor, kill_grace};
use crate::id::NodeName;
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::{Concurrency, Job};
use crate::schedule::format_go_duration;
use crate::state::State;
use crate::state::admission::AdmissionView;
use crate::time::{TICK, Wall};

/// Delays up to this length are not mentioned.
const LATENESS_SHOWN: Duration = Duration::from_secs(1);

/// Maximum number of active executions that are described one by one.
const ACTIVE_MAX: usize = 5;

/// Number of the latest successful executions from which the usual duration is taken.
const USUAL_COUNT: usize = 20;

/// The explanation for one job and one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Whether the job was due at that time, or will be.
    pub is_due: bool,
    /// The answer for users: a sentence without a full stop.
    pub answer: String,
    /// The executions of that scheduled time.
    pub rows: Vec<Arc<Execution>>,
}

/// Explains why `job` ran or did not run at `at`. `rows` are its executions, and `now` is the
/// present time of the node that answers.
pub fn explain(
    state: &State,
    job: &Job,
    rows: &[Arc<Execution>],
    at: Wall,
    now: Wall,
) -> Explanation {
    let is_of = |execution: &&Arc<Execution>| match execution.span {
        Some(span) => (span.first..=span.last).contains(&at),
        None => execution.due == at || execution.time() == at,
    };
    let of_rows = |is_due, rows: Vec<Arc<Execution>>| {
        let view = &mut AdmissionView::new(state, now);
        let texts: Vec<String> =
            rows.iter().map(|execution| row_text(view, job, execution)).collect();
        Explanation { is_due, answer: texts.join("; "), rows }
    };
    let is_ahead = at > now.max(job.cursor);
    let holds = |execution: &&Arc<Execution>| !is_ahead || !is_outdated_miss(job, execution, at);
    let exact: Vec<_> = rows.iter().filter(is_of).filter(holds).cloned().collect();
    if !exact.is_empty() {
        return of_rows(true, exact);
    }
    let (is_due, answer) = without_rows(state, job, at, now);
    // Runs without a schedule have times with microseconds. Users name the second or the minute.
    let end = at + Duration::from_secs(if at.as_secs() % 60 == 0 { 60 } else { 1 });
    let is_near = |execution: &&Arc<Execution>| {
        matches!(execution.trigger, Trigger::Manual | Trigger::Parent)
            && [execution.due, execution.time()].iter().any(|time| (at..end).contains(time))
    };
    match rows.iter().find(is_near).filter(|_| !is_due) {
        Some(near) => of_rows(
            false,
            rows.iter().filter(|execution| execution.group == near.group).cloned().collect(),
        ),
        None => Explanation { is_due, answer, rows: Vec::new() },
    }
}

/// Returns whether a record is the miss of a scheduled time `at` that is due again, given that the
/// clock was set back to before it.
fn is_outdated_miss(job: &Job, execution: &Execution, at: Wall) -> bool {
    let is_due_again = match execution.trigger {
        // A run that has waited has used up its time, and may end after the clock was set back.
        Trigger::Schedule => {
            job.served.until(at).is_none() && execution.finished_at >= Some(execution.due)
        }
        // The time of the request is no scheduled time, but the time of a rerun is.
        Trigger::Manual => execution.due != at,
        Trigger::Retry | Trigger::Parent => false,
    };
    execution.outcome == Outcome::Missed && is_due_again
}

/// Describes the active executions of a job, and the last one that has ended. `rows` are its
/// executions, newest first, and `silent` are the nodes that do not answer.
pub fn activity(
    state: &State,
    job: &Job,
    rows: &[Arc<Execution>],
    silent: &[NodeName],
    now: Wall,
) -> Vec<String> {
    let (view, usual) = (&mut AdmissionView::new(state, now), usual_duration(rows));
    let mut active = state.open_of(job);
    let mut lines = Vec::new();
    for execution in active.by_ref().take(ACTIVE_MAX) {
        let mut parts = vec![row_text(view, job, execution)];
        if execution.node.as_ref().is_some_and(|node| silent.contains(&node.name)) {
            parts.push("its node does not answer".to_owned());
        }
        if let Some(started) = execution.started_at {
            // A step has its own timeout, and the usual duration is that of the whole run.
            let step = execution.course.step.as_ref().and_then(|_| state.job_of(execution));
            let (job, usual) = step.as_deref().map_or((job, usual), |step| (step, None));
            parts.extend(running_for(job, execution, now.saturating_since(started), usual));
        }
        lines.push(format!("now: {}", parts.join("; ")));
    }
    if let more @ 1.. = active.count() {
        lines.push(format!("further active executions: {more}"));
    }
    lines.extend(awaited_parents(state, job, None).map(|text| format!("now: {text}")));
    if let Some(first) = job.late.first().filter(|_| job.spec.rules().depends_on_past) {
        lines.push(format!("now, {first}: {}", without_rows(state, job, first, now).1));
    }
    let last = rows.iter().find(|execution| !execution.outcome.is_open());
    lines.extend(last.map(|execution| {
        format!("last, {}: {}", execution.time(), row_text(view, job, execution))
    }));
    lines
}

/// Says which parents a job waits for: in its run for `time`, or else in its oldest one.
fn awaited_parents(state: &State, job: &Job, time: Option<Wall>) -> Option<String> {
    let (time, parents) = state.awaited_parents(&job.spec.name, time)?;
    let parents: Vec<&str> = parents.iter().map(|name| name.as_str()).collect();
    Some(format!("its run for {time} waits for {}", parents.join(", ")))
}

/// Returns the median duration of the latest successful executions.
fn usual_duration(rows: &[Arc<Execution>]) -> Option<Duration> {
    let good =
        rows.iter().filter(|execution| execution.outcome == Outcome::Succeeded).take(USUAL_COUNT);
    let mut durations: Vec<Duration> = good
        .filter_map(|execution| {
            Some(execution.finished_at?.saturating_since(execution.started_at?))
        })
        .collect();
    durations.sort_unstable();
    durations.get(durations.len() / 2).copied()
}

/// Describes an execution that has run for `elapsed`: what ends it, and what it holds up.
fn running_for(
    job: &Job,
    execution: &Execution,
    elapsed: Duration,
    usual: Option<Duration>,
) -> Vec<String> {
    let shown = |duration: Duration| match duration.as_secs() {
        0 => "less than 1s".to_owned(),
        secs => format_go_duration(Duration::from_secs(secs)),
    };
    let mut parts = vec![format!("running for {}", shown(elapsed))];
    parts.extend(usual.map(|usual| format!("usual duration {}", shown(usual))));
    if execution.course.marks.is_overdue {
        parts.push("it is overdue".to_owned());
    }
    let own = execution.course.with.as_ref().and_then(|settings| settings.get("timeout"));
    let run = execution.course.workflow.as_ref();
    let of_run = run.and_then(|run| run.timeout).map(format_go_duration);
    parts.push(
        match of_run.as_deref().or(own).or_else(|| job.spec.executor_config.get("timeout")) {
            _ if run.is_some_and(|run| run.has_timed_out) => "it has timed out".to_owned(),
            _ if execution.course.cancelled.is_some() => "it is being cancelled".to_owned(),
            Some(timeout) => format!("timeout {timeout}"),
            None => "the job sets no timeout".to_owned(),
        },
    );
    let own = execution.course.with.as_ref().and_then(|settings| settings.get(kill_grace::KEY));
    let grace = match own {
        Some(text) => Executor::of(&job.spec.executor).kill_grace(text),
        None => job.spec.kill_grace(),
    };
    parts.extend(grace.map(|grace| format!("SIGKILL {} after SIGTERM", format_go_duration(grace))));
    match job.spec.concurrency {
        Concurrency::Forbid => parts.push("new runs are skipped until it ends".to_owned()),
        Concurrency::Queue => parts.push("new runs wait until it ends".to_owned()),
        Concurrency::Allow | Concurrency::Replace => {}
    }
    parts
}

fn row_text(view: &mut AdmissionView<'_>, job: &Job, execution: &Execution) -> String {
    let (id, reason) = (execution.id, &execution.reason);
    if let Some(reason) = view.reason(execution) {
        return format!("{reason} (execution {id})");
    }
    let node = execution.node.as_ref().map_or("no node", |node| node.name.as_str());
    let on = if execution.course.workflow.is_some() {
        "its steps".to_owned()
    } else {
        format!("on {node}")
    };
    let late = execution.lateness().filter(|late| *late > LATENESS_SHOWN);
    let late = late.map_or_else(String::new, |late| format!(", {} s late", late.as_secs()));
    let late = if execution.trigger == Trigger::Manual { format!(" manually{late}") } else { late };
    match execution.outcome {
        Outcome::Succeeded if execution.mark().is_some() && execution.course.workflow.is_none() => {
            format!("it was {reason} (execution {id})")
        }
        Outcome::Succeeded => format!("it ran {on}{late}, and succeeded (execution {id})"),
        Outcome::Running => format!("it runs {on}{late} (execution {id})"),
        Outcome::Claimed if execution.course.cancelled.is_some() => {
            format!("it is being cancelled on {node} (execution {id})")
        }
        Outcome::Claimed => format!("it is about to start on {node} (execution {id})"),
        Outcome::Waiting if execution.link().is_some() => {
            format!("it waits for {reason} (execution {id})")
        }
        Outcome::Waiting => format!("it is about to start (execution {id})"),
        Outcome::Failed => format!("it ran {on}{late}, and failed: {reason} (execution {id})"),
        Outcome::Lost => {
            let is_final = job.spec.retries > 0 && job.spec.rules().retry.never_lost;
            let why = if is_final { "; retry_lost is false, so it is not tried again" } else { "" };
            format!("it was started on {node}, but its result is unknown: {reason}{why}")
        }
        Outcome::Cancelled => format!("it was cancelled: {reason}"),
        Outcome::Skipped | Outcome::Missed => format!("it did not run: {reason}"),
    }
}

fn without_rows(state: &State, job: &Job, at: Wall, now: Wall) -> (bool, String) {
    let spec = &job.spec;
    if let Some(text) = awaited_parents(state, job, Some(at)) {
        return (true, text);
    }
    if spec.is_child() {
        let parents: Vec<&str> = spec.rules().parents.iter().map(|name| name.as_str()).collect();
        let on = spec.rules().run_on.as_str();
        return (false, format!("it has no schedule: it runs after {} ({on})", parents.join(", ")));
    }
    let Ok(schedule) = timing::parse_in(state, spec) else {
        return (false, "its schedule is not valid".to_owned());
    };
    if schedule.is_manual() {
        return (false, "it has no schedule: it runs only manually".to_owned());
    }
    if schedule.next_after(at - TICK, job.anchor) != Some(at) {
        let next = match timing::first_after(state, spec, at, job.anchor).unwrap_or_default() {
            _ if spec.disabled => "the job is also disabled".to_owned(),
            Some(next) => format!("it is due next at {next}"),
            None => "it is never due again".to_owned(),
        };
        return (false, format!("its schedule does not include this time: {next}"));
    }
    if let Some(starts) = spec.starts_at.filter(|starts| at < *starts) {
        return (false, format!("the job starts at {starts}"));
    }
    if let Some(expired) = spec.expires_at.filter(|expired| *expired < at) {
        return (false, format!("the job has expired at {expired}"));
    }
    if let Some(calendar) = timing::rests_at(state, spec, at) {
        return (false, format!("it does not run on that day, because of the calendar {calendar}"));
    }
    if spec.disabled {
        return (false, "the job is disabled".to_owned());
    }
    if let Some(pause) = state.pauses().at(spec, at) {
        return (true, format!("it does not run: {}", pause.explain()));
    }
    if let Some(span) = job.late.spans.iter().find(|span| (span.first..=span.last).contains(&at)) {
        let late = match span.count {
            1 => "it is late, and waits".to_owned(),
            count => format!("it is one of {count} late runs that wait"),
        };
        let why = match job.late.reason.as_str() {
            "" => "earlier runs come first".to_owned(),
            reason => reason.to_owned(),
        };
        return (true, format!("{late}: {why}"));
    }
    if at > job.cursor && job.served.until(at).is_some() {
        let text = "it does not run: the clock was set back, and the job has run in that period";
        return (true, text.to_owned());
    }
    if at > now {
        return (true, "it will be due at that time".to_owned());
    }
    if job.next.is_some_and(|next| next <= at) {
        return (true, "it is due, but the leader has not started it yet".to_owned());
    }
    let text = "there is no record of it: it was deleted from the execution history, or the job \
                was created, enabled or changed later";
    (true, text.to_owned())
}

/// Returns the first scheduled time of a job after `after`, as the leader calculates it.
pub fn next_after(state: &State, job: &Job, after: Wall) -> Option<Wall> {
    Schedules::default().next_after(state, job, after)
}
