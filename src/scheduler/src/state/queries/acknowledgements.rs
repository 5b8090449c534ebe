//! Problems of jobs, and notes of people who have seen one: [`Acknowledge`].
//!
//! A note changes nothing about runs, notifications or metrics. It holds for a day, or until its
//! job recovers.

use std::sync::Arc;

use crate::id::JobName;
pub use crate::model::recent::Acknowledge;
use crate::model::recent::{ACKNOWLEDGED_FOR, Acknowledgement};
use crate::state::State;
use crate::state::alerts::run_problems::JobProblem;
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
            // Its acknowledgement ends this problem, so one that exists is new.
            None if problem == Self::TIMES_UNKNOWN => return None,
            None => self.alerts.acknowledged(),
        };
        all.iter().find(|it| it.problem == problem && now < it.at + ACKNOWLEDGED_FOR)
    }

    /// Returns the recorded problems of a job.
    pub fn problems_of(&self, job: &JobName) -> &[JobProblem] {
        self.alerts.problems().get(job).map_or(&[], |problems| problems.as_slice())
    }

    /// Returns the names of the jobs with recorded problems.
    #[doc(hidden)]
    pub fn jobs_with_problems(&self) -> impl Iterator<Item = &JobName> {
        self.alerts.problems().keys()
    }
}
