//! Reads the reason of a failed run with steps, and says its cause in one sentence: [`Cause`].
//!
//! A stored reason has one part for each step, item and called run on the way to the failure. The
//! API returns it as it is, and all servers have to store the same, so it is reworded for display.

use std::fmt;

use cronclave_schedule::id::{ExecutionId, JobName};

/// The way from a run to what has really failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cause<'a> {
    /// The steps on that way. Each but the last has called the run of the next one.
    pub way: Vec<FailedStep<'a>>,
    /// The reason of the execution at the end of the way.
    pub error: &'a str,
}

/// A step on the way to a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedStep<'a> {
    /// The name of the step; empty for the step whose own reason was read.
    pub name: &'a str,
    /// How it has ended, such as `was lost`.
    ending: &'a str,
    /// The first item of its `for_each` that has failed, and the number of further ones.
    item: Option<(&'a str, usize)>,
    /// The run of another job that it has started.
    pub called: Option<(JobName, ExecutionId)>,
}

impl<'a> Cause<'a> {
    /// Reads the reason of a run, a step or an execution. Any other text is an error without a way.
    pub fn of(reason: &'a str) -> Self {
        let (mut way, mut error) = (Vec::new(), reason);
        loop {
            let (mut step, before) = (FailedStep::default(), error.len());
            if let Some((name, ending, rest)) = after_step(error) {
                (step.name, step.ending, error) = (name, ending, rest);
            }
            if let Some((item, rest)) = after_item(error) {
                (step.item, error) = (Some(item), rest);
            }
            if let Some((called, ending, rest)) = after_call(error) {
                (step.called, error) = (Some(called), rest);
                step.ending = if step.ending.starts_with("and ") { step.ending } else { ending };
            }
            let is_last = step.called.is_none();
            way.extend((error.len() < before).then_some(step));
            if is_last {
                return Self { way, error };
            }
        }
    }
}

/// Reads `step NAME has failed: `.
fn after_step(text: &str) -> Option<(&str, &str, &str)> {
    let (head, rest) = text.strip_prefix("step ")?.split_once(": ")?;
    let (name, ending) = head.split_once(' ')?;
    let is_known = ["has failed", "was lost", "was cancelled"].contains(&ending)
        || (ending.starts_with("and ") && ending.ends_with(" more have failed"));
    is_known.then_some((name, ending, rest))
}

/// Reads `2 of 3 succeeded; ITEM: `.
fn after_item(text: &str) -> Option<((&str, usize), &str)> {
    let (counts, rest) = text.split_once(" succeeded; ")?;
    let (good, all) = counts.split_once(" of ")?;
    let failed = all.parse::<usize>().ok()?.checked_sub(good.parse().ok()?)?;
    let (item, rest) = rest.split_once(": ")?;
    Some(((item, failed.checked_sub(1)?), rest))
}

/// Reads `run ID of job NAME: OUTCOME: `.
fn after_call(text: &str) -> Option<((JobName, ExecutionId), &'static str, &str)> {
    let (id, rest) = text.strip_prefix("run ")?.split_once(" of job ")?;
    let (job, rest) = rest.split_once(": ")?;
    let (outcome, rest) = rest.split_once(": ").unwrap_or((rest, ""));
    let ending = match outcome {
        "failed" => "has failed",
        "lost" => "was lost",
        "cancelled" => "was cancelled",
        "skipped" => "was skipped",
        "missed" => "was missed",
        _ => return None,
    };
    Some(((JobName::new(job).ok()?, id.parse().ok()?), ending, rest))
}

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(last) = self.way.last() else { return f.write_str(self.error) };
        let job = self.way.iter().rev().find_map(|step| step.called.as_ref());
        let (ending, name) = (last.ending, last.name);
        let others = ending.strip_suffix(" have failed");
        match (job, &last.called, others) {
            (Some((job, _)), Some(_), _) => {
                write!(f, "job {job} {}", others.map_or(ending, |_| "has failed"))?;
            }
            (Some((job, _)), None, Some(others)) => {
                write!(f, "step {name} {others} of job {job} have failed")?;
            }
            (Some((job, _)), None, None) => write!(f, "step {name} of job {job} {ending}")?,
            (None, ..) if name.is_empty() => f.write_str("failed")?,
            (None, ..) => write!(f, "step {name} {ending}")?,
        }
        for (at, (item, more)) in self.way.iter().filter_map(|step| step.item).enumerate() {
            write!(f, "{} {item}", if at == 0 { " for" } else { "," })?;
            if more > 0 {
                write!(f, " and {more} more")?;
            }
        }
        if self.error.is_empty() { Ok(()) } else { write!(f, ": {}", self.error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_names_what_has_really_failed() {
        let call = "run 61-1 of job load-region: failed";
        for (reason, sentence) in [
            (
                format!(
                    "step load has failed: 2 of 3 succeeded; us: {call}: step insert has failed: \
                     exit code 19"
                ),
                "step insert of job load-region has failed for us: exit code 19",
            ),
            (
                format!("step a has failed: {call}: exit code 1"),
                "job load-region has failed: exit code 1",
            ),
            ("run 7-0 of job b: cancelled".to_owned(), "job b was cancelled"),
            (
                format!("{call}: step x and 2 more have failed: timeout"),
                "step x and 2 more of job load-region have failed: timeout",
            ),
            ("0 of 3 succeeded; eu: a: b".to_owned(), "failed for eu and 2 more: a: b"),
        ] {
            assert_eq!(Cause::of(&reason).to_string(), sentence);
        }
        for same in ["", "exit code 1", "step a was lost: no node", "run 1-0 of job a", "step a: b"]
        {
            assert_eq!(Cause::of(same).to_string(), same);
        }
    }
}
