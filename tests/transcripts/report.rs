//! The output of scripts, as an operator would tell it: [`Report`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, NaiveDate, Utc};
use cronclave::history::change::Change;
use cronclave::id::{ExecutionId, JobName};
use cronclave::jobs::execution::{Execution, Outcome, Trigger};
use cronclave::jobs::job::Job;
use cronclave::state::State;
use cronclave::state::command_result::Applied;
use cronclave::time::Wall;

/// Delays up to this length are not mentioned.
const LATE: Duration = Duration::from_secs(1);

/// Lines of output, and what they said before.
#[derive(Default)]
pub(crate) struct Report {
    lines: Vec<String>,
    /// The day of the last line. Another day gets a line of its own.
    day: Option<NaiveDate>,
    /// The executions so far, as they were last.
    known: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The last line about each execution that waits.
    waits: BTreeMap<ExecutionId, String>,
    /// The last line about the late runs of each job, with their number.
    late: BTreeMap<JobName, (u64, String)>,
}

impl Report {
    /// Returns the lines since the last call.
    pub(crate) fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    /// Returns the job of an execution.
    pub(crate) fn job_of(&self, id: ExecutionId) -> Option<&str> {
        self.known.get(&id).map(|row| row.job.as_str())
    }

    /// Returns the executions of a job, oldest first.
    pub(crate) fn of_job(&self, job: &JobName) -> Vec<Arc<Execution>> {
        self.known.values().filter(|row| row.job == *job).cloned().collect()
    }

    /// Adds a line with its time.
    pub(crate) fn say(&mut self, at: Wall, text: &str) {
        let now = utc(at);
        if self.day.replace(now.date_naive()) != Some(now.date_naive()) {
            self.lines.push(now.format("%A, %-d %B %Y").to_string());
        }
        self.lines.push(format!("{}  {text}", clock(at)));
    }

    /// Adds a line without a time.
    pub(crate) fn add(&mut self, line: String) {
        self.lines.push(line);
    }

    /// Tells what an entry of the log has changed.
    pub(crate) fn on_entry(
        &mut self,
        at: Wall,
        state: &State,
        changes: &[Change],
        applied: &Applied,
    ) {
        for change in changes {
            match change {
                Change::Put(execution) => self.on_end(at, execution),
                // Runs of a deleted job go on.
                Change::Forget(job) => self.known.retain(|_, execution| {
                    execution.job != *job
                        || matches!(execution.outcome, Outcome::Claimed | Outcome::Running)
                }),
                Change::Did(_) | Change::Rename { .. } => {}
            }
        }
        for execution in state.open() {
            let before = self.known.insert(execution.id, Arc::clone(execution));
            let was_running = before.is_some_and(|execution| execution.outcome == Outcome::Running);
            if execution.outcome == Outcome::Running && !was_running {
                self.on_start(at, execution);
            }
        }
        if let Applied::Marked(rows) = applied {
            for execution in rows {
                let marks = execution.course.marks;
                let what = if marks.is_overdue { "overdue" } else { "late" };
                self.say(at, &format!("{}: is marked as {what}", label(execution, at)));
            }
        }
    }

    fn on_start(&mut self, at: Wall, execution: &Execution) {
        self.waits.remove(&execution.id);
        let (what, node) = (attempt(execution), node(execution));
        let late = execution.lateness().filter(|late| *late > LATE && execution.attempt == 1);
        let how = match (execution.trigger, late) {
            (Trigger::Schedule, Some(late)) => format!(", {} late", length(late)),
            (Trigger::Manual, _) => ", by hand".to_owned(),
            (Trigger::Parent, _) => {
                let parent =
                    execution.course.after.and_then(|id| self.job_of(id)).unwrap_or("a parent");
                format!(", after {parent}")
            }
            (Trigger::Schedule | Trigger::Retry, _) => String::new(),
        };
        self.say(at, &format!("{}: {what}starts on {node}{how}", label(execution, at)));
    }

    fn on_end(&mut self, at: Wall, execution: &Arc<Execution>) {
        self.waits.remove(&execution.id);
        let before = self.known.insert(execution.id, Arc::clone(execution));
        let was_lost = before.is_some_and(|execution| execution.outcome == Outcome::Lost);
        let (node, what) = (node(execution), attempt(execution));
        let reason = self.shorten(&execution.reason, at);
        let text = match execution.outcome {
            Outcome::Succeeded if was_lost => format!("{what}has succeeded on {node} after all"),
            Outcome::Succeeded => format!("{what}succeeded on {node}"),
            Outcome::Failed if execution.node.is_none() => format!("{what}failed: {reason}"),
            Outcome::Failed => format!("{what}failed on {node}: {reason}"),
            Outcome::Lost => format!("{what}is lost on {node}: {reason}"),
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Waiting
            | Outcome::Missed
            | Outcome::Skipped
            | Outcome::Cancelled => format!("{what}{}: {reason}", execution.outcome.as_str()),
        };
        // The reason of a record for many scheduled times names the times and the outcome.
        let text = match execution.span {
            Some(_) => format!("{}: {reason}", execution.job),
            None => format!("{}: {text}", label(execution, at)),
        };
        self.say(at, &text);
    }

    /// Tells why executions wait, when the leader has nothing more to do for now.
    pub(crate) fn on_rest(&mut self, at: Wall, state: &State) {
        for execution in state.open() {
            let Some(job) = state.job(&execution.job) else { continue };
            let Some(text) = self.wait_of(at, state, job, execution) else { continue };
            if self.waits.insert(execution.id, text.clone()).as_ref() != Some(&text) {
                self.say(at, &format!("{}: {text}", label(execution, at)));
            }
        }
        for job in state.jobs() {
            let (name, count) = (&job.spec.name, job.late.count());
            let before = self.late.remove(name);
            let Some(first) = job.late.first() else { continue };
            let why = match job.late.reason.as_str() {
                "" => "waits: late runs start one after the other".to_owned(),
                reason => format!("is late: {reason}"),
            };
            let is_news = before.is_none_or(|(known, text)| known < count || text != why);
            self.late.insert(name.clone(), (count, why.clone()));
            let last = job.late.spans.last().map_or(first, |span| span.last);
            let which = match count {
                1 => due(first, at),
                _ => format!("{} to {}, {count} runs", due(first, at), due(last, at)),
            };
            if is_news {
                self.say(at, &format!("{name} {which}: {why}"));
            }
        }
    }

    fn wait_of(&self, at: Wall, state: &State, job: &Job, execution: &Execution) -> Option<String> {
        if execution.outcome == Outcome::Running {
            return None;
        }
        let on = execution.node.as_ref().map_or(String::new(), |node| format!(" on {}", node.name));
        if execution.not_before > at {
            return Some(format!(
                "{}follows{on} at {}",
                attempt(execution),
                clock(execution.not_before)
            ));
        }
        if execution.outcome == Outcome::Claimed {
            return Some(format!(
                "{}waits for {}, which does not answer",
                attempt(execution),
                node(execution)
            ));
        }
        let kept = state.kept_back(job, execution).map(|why| self.shorten(&why, at));
        let why = kept.unwrap_or_else(|| match &execution.node {
            Some(node) => format!("{} does not answer", node.name),
            None => "no node can take it".to_owned(),
        });
        Some(format!("{}waits: {why}", attempt(execution)))
    }

    /// Shortens a text of the product: times, and executions, whose ids say nothing here.
    pub(crate) fn shorten(&self, text: &str, now: Wall) -> String {
        let mut text = text.to_owned();
        for execution in self.known.values() {
            let run = format!("the run of {}", due(execution.due, now));
            text = text.replace(&format!("execution {}", execution.id), &run);
            let attempt = format!("attempt {}", execution.attempt);
            text = text.replace(&format!("attempt {}", execution.id), &attempt);
        }
        let shorten = |word: &str| {
            let time = word.trim_end_matches([':', ',', ';', ')']);
            let rest = &word[time.len()..];
            match time.parse::<DateTime<Utc>>().ok().map(|time| Wall::from_utc(&time)) {
                Some(time) => due(time, now) + rest,
                None => word.to_owned(),
            }
        };
        text.split(' ').map(shorten).collect::<Vec<String>>().join(" ")
    }
}

fn utc(at: Wall) -> DateTime<Utc> {
    at.to_utc().expect("scripts stay in this century")
}

/// Formats a time of day, with milliseconds if there are any.
pub(crate) fn clock(at: Wall) -> String {
    let has_millis = utc(at).timestamp_subsec_millis() > 0;
    utc(at).format(if has_millis { "%H:%M:%S%.3f" } else { "%H:%M:%S" }).to_string()
}

/// Formats a scheduled time: briefly if it is on the same day as `now`.
pub(crate) fn due(at: Wall, now: Wall) -> String {
    let (at, now) = (utc(at), utc(now));
    let time = if at.timestamp() % 60 == 0 { "%H:%M" } else { "%H:%M:%S" };
    let is_today = at.date_naive() == now.date_naive();
    at.format(&if is_today { time.to_owned() } else { format!("%Y-%m-%d {time}") }).to_string()
}

/// Formats a duration: `45 s`, `10 min`, `3 h`.
fn length(time: Duration) -> String {
    match time.as_secs() {
        secs @ 0..120 => format!("{secs} s"),
        secs @ 120..7_200 => format!("{} min", secs / 60),
        secs => format!("{} h", secs / 3_600),
    }
}

/// Names a run by its job and its scheduled time.
fn label(execution: &Execution, now: Wall) -> String {
    format!("{} {}", execution.job, due(execution.time(), now))
}

fn node(execution: &Execution) -> &str {
    execution.node.as_ref().map_or("no node", |node| node.name.as_str())
}

/// Names the attempt, unless it is the first one.
fn attempt(execution: &Execution) -> String {
    match execution.attempt {
        0 | 1 => String::new(),
        number => format!("retry {} ", number - 1),
    }
}
