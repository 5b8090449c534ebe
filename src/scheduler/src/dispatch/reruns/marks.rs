//! Prepares the commands that mark a step or a scheduled time as done: [`Decision`].

use std::sync::Arc;

use super::times::Times;
use crate::id::JobName;
use crate::jobs::run_details::{Mark, RunRequest};
use crate::jobs::run_values::Values;
use crate::jobs::workflow_run::{DoneMark, RepeatFrom};
use crate::state::run_command::MarkDone;
use crate::verdict::Verdict;

/// The most bytes of a note.
pub const NOTE_LEN_MAX: usize = 500;

/// The decision of a person that some work is done.
#[derive(Clone, Debug)]
pub struct Decision(Mark);

impl Decision {
    /// Returns `None` unless the note is one line that is neither empty nor too long.
    pub fn new(by: String, note: &str) -> Option<Self> {
        let note = note.trim();
        let is_valid = (1..=NOTE_LEN_MAX).contains(&note.len()) && !note.contains(char::is_control);
        is_valid.then(|| Self(Mark::new(by, note.to_owned())))
    }

    /// Returns the start of a [repeat](crate::dispatch::repeats) in which a step counts as done.
    pub fn about_step(self, step: String, results: Values) -> RepeatFrom {
        RepeatFrom::Done(DoneMark::new(step, self.0.by, self.0.note, results))
    }

    pub(super) fn about_time(self, times: &Times, name: &JobName) -> Result<MarkDone, String> {
        let (state, mut missing) = (&times.state, times.missing(name).map(|it| &it.account));
        let job = state.job(name).ok_or("the job was deleted")?;
        let account = match (missing.next(), missing.next()) {
            (Some(only), None) => only,
            (Some(one), Some(other)) => {
                let (one, other) = (one.time, other.time);
                return Err(format!(
                    "several times are not done: name one, such as {one} or {other}"
                ));
            }
            (None, _) if times.count(name, Verdict::Pending) > 0 => {
                return Err("the run for this time has not ended: wait, or cancel it".to_owned());
            }
            (None, _) => {
                return Err("the job was not scheduled then, or that time is done".to_owned());
            }
        };
        let mut request = RunRequest::new(account.params.clone(), Values::new());
        (request.time, request.mark) = (Some(account.time), Some(self.0));
        // A child that has run by itself does not follow once more.
        let is_decided = |child: &&JobName| {
            let skipped = times.at(child, account.time).map(|it| &it.account);
            let is_blocked = skipped
                .is_some_and(|it| it.verdict() == Verdict::Skipped && it.last_run().is_none());
            !state.hides(&times.role, child) && !is_blocked
        };
        Ok(MarkDone {
            job: name.clone(),
            revision: job.revision,
            request: Arc::new(request),
            decided: state.children_of(name).filter(is_decided).cloned().collect(),
            read_at: state.applied().unwrap_or_default(),
        })
    }
}
