//! Notes of people who have seen a problem: [`Acknowledge`].
//!
//! A note changes nothing about runs, notifications or metrics. It holds for a day, or until its
//! job recovers.

use std::sync::Arc;

use super::State;
use super::command_result::{Applied, Reject};
use super::turn::Turn;
use crate::id::JobName;
pub use crate::jobs::recent::Acknowledge;
use crate::jobs::recent::{ACKNOWLEDGED_FOR, Acknowledgement};
use crate::time::Wall;

/// The most characters of a note.
pub const NOTE_LEN_MAX: usize = 500;

/// The most jobs in one command.
pub const JOBS_MAX: usize = 10_000;

impl State {
    /// Returns the note that holds at `now` for a problem of a job, or with `None` of the cluster.
    pub fn acknowledgement(
        &self,
        job: Option<&JobName>,
        problem: &str,
        now: Wall,
    ) -> Option<&Arc<Acknowledgement>> {
        let all = match job {
            Some(job) => &self.job(job)?.recent.acknowledged,
            None => &self.acknowledged,
        };
        all.iter().find(|it| it.problem == problem && now < it.at + ACKNOWLEDGED_FOR)
    }

    pub(super) fn acknowledge(&mut self, turn: &Turn, it: &Acknowledge) -> Result<Applied, Reject> {
        if !it.jobs.iter().all(|job| self.jobs.contains_key(job)) {
            return Err(Reject::JobNotFound);
        }
        let by = turn.by.as_ref().map(|by| if by.name.is_empty() { &by.from } else { &by.name });
        let (problem, by, at) = (it.problem.clone(), by.cloned().unwrap_or_default(), turn.stamp);
        let new = it.note.clone().map(|note| Arc::new(Acknowledgement::new(problem, by, at, note)));
        let change = |all: &mut Vec<Arc<Acknowledgement>>| {
            all.retain(|old| old.problem != it.problem && at < old.at + ACKNOWLEDGED_FOR);
            all.extend(new.clone());
        };
        if it.jobs.is_empty() {
            change(&mut self.acknowledged);
        }
        for job in &it.jobs {
            if let Some(job) = self.jobs.get_mut(job) {
                Arc::make_mut(job).recent.edit(|recent| change(&mut recent.acknowledged));
            }
        }
        Ok(Applied::SettingsChanged)
    }

    /// Removes the notes about problems from which a job has recovered.
    pub(super) fn drop_acknowledgements(&mut self, job: &JobName, is_over: impl Fn(&str) -> bool) {
        let has_any = self.job(job).is_some_and(|job| !job.recent.acknowledged.is_empty());
        if has_any && let Some(job) = self.jobs.get_mut(job) {
            let recent = &mut Arc::make_mut(job).recent;
            recent.edit(|recent| recent.acknowledged.retain(|it| !is_over(&it.problem)));
        }
    }
}
