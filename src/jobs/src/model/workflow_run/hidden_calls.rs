//! Removes the errors of called jobs from a run, for a reader who cannot open these jobs.
//!
//! A step that calls a job takes over the reason and the error line of the called run. The reason
//! names each call on the way, as `run ID of job NAME: OUTCOME: REASON`.

use std::sync::Arc;

use super::WorkflowRun;
use crate::id::{ExecutionId, JobName};

/// Ends a reason with the outcome of the first called job that is not shown. Returns whether it
/// names such a job.
pub fn cut_at_hidden_call(reason: &mut String, shows: &dyn Fn(&JobName) -> bool) -> bool {
    let end = reason.match_indices(" of job ").find_map(|(at, words)| {
        reason[..at].rsplit_once("run ")?.1.parse::<ExecutionId>().ok()?;
        let (job, rest) = reason[at + words.len()..].split_once(": ")?;
        let outcome = rest.split_once(": ").map_or(rest, |(outcome, _)| outcome);
        (!shows(&JobName::new(job).ok()?)).then_some(reason.len() - rest.len() + outcome.len())
    });
    end.inspect(|end| reason.truncate(*end)).is_some()
}

impl WorkflowRun {
    /// Removes the errors of the called jobs that are not shown. Returns whether there were any.
    pub(crate) fn hide_calls(&mut self, shows: &dyn Fn(&JobName) -> bool) -> bool {
        let mut has_any = false;
        for progress in &mut self.steps {
            let progress = Arc::make_mut(progress);
            let mut is_hidden = cut_at_hidden_call(&mut progress.reason, shows);
            for part in &mut progress.parts {
                is_hidden |= cut_at_hidden_call(&mut part.reason, shows);
            }
            if let Some(output) = progress.output.as_mut().filter(|_| is_hidden) {
                output.text.clear();
            }
            has_any |= is_hidden;
        }
        has_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_ends_with_the_first_job_that_is_not_shown() {
        let first = "step a has failed: run 7-0 of job b: failed";
        let second = format!("{first}: step c has failed: run 9-0 of job d: lost");
        let whole = format!("{second}: no route to vault");
        for (hidden, left) in [("b", first), ("d", &second), ("e", &whole)] {
            let mut reason = whole.clone();
            let is_cut = cut_at_hidden_call(&mut reason, &|job| job.as_str() != hidden);
            assert_eq!((reason.as_str(), is_cut), (left, hidden != "e"));
        }
    }
}
