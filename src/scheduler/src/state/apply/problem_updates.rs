//! Keeps the [problems of jobs](super::run_problems) up to date when executions end.

use std::sync::Arc;

use crate::history::change::Change;
use crate::id::JobName;
use crate::jobs::execution::Execution;
use crate::state::State;
use crate::state::level::Level;
use crate::state::run_problems::{JobProblem, Kind};
use crate::time::Wall;

impl State {
    /// Returns the recorded problems of a job.
    pub fn problems_of(&self, job: &JobName) -> &[JobProblem] {
        self.problems.get(job).map_or(&[], |problems| problems.as_slice())
    }

    /// Returns the names of the jobs with recorded problems.
    #[doc(hidden)]
    pub fn jobs_with_problems(&self) -> impl Iterator<Item = &JobName> {
        self.problems.keys()
    }

    /// Records the problems and recoveries of the executions that ended with one log entry.
    pub(super) fn record_problems(&mut self, now: Wall, changes: &[Change]) {
        if self.level < Level::PROBLEMS {
            return;
        }
        for change in changes {
            match change {
                Change::Put(record) if record.course.step.is_none() => self.record_end(now, record),
                Change::Forget(job) => drop(self.problems.remove(job)),
                Change::Put(_) | Change::Did(_) | Change::Rename { .. } => {}
            }
        }
    }

    fn record_end(&mut self, now: Wall, record: &Execution) {
        if let Some(job) = self.job(&record.job).filter(|it| !it.recent.acknowledged.is_empty()) {
            let is_over = |kind: &Kind| {
                kind.is_ended_by(job, record) && Kind::all_of(record).all(|it| it != *kind)
            };
            let over: Vec<&str> = Kind::ALL.into_iter().filter(is_over).map(Kind::as_str).collect();
            self.drop_acknowledgements(&record.job, |problem| over.contains(&problem));
        }
        let before = self.problems_of(&record.job);
        if before.is_empty() && Kind::all_of(record).next().is_none() {
            return;
        }
        let job = self.jobs.get(&record.job).filter(|job| job.created == record.job_created);
        let Some(job) = job else { return };
        let mut problems = before.to_vec();
        problems.retain(|problem| problem.recovered_at.is_none() || !problem.is_old(now));
        for problem in problems.iter_mut().filter(|it| it.kind.is_ended_by(job, record)) {
            problem.recovered_at.get_or_insert(now);
        }
        for kind in Kind::all_of(record) {
            let mut problem = JobProblem::of(record, kind, now);
            // Older servers, which apply the same log, do not keep that line.
            if self.level < Level::ACKNOWLEDGEMENTS {
                problem.error_line = String::new();
            }
            problem.add_to(&mut problems);
        }
        if problems.is_empty() {
            self.problems.remove(&record.job);
        } else if problems != before {
            problems.shrink_to_fit();
            self.problems.insert(record.job.clone(), Arc::new(problems));
        }
    }
}
