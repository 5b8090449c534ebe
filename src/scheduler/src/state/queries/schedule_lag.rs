//! The schedule lag: [`State::late_since`].

use std::sync::Arc;

use crate::id::JobName;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::state::State;
use crate::state::admission::AdmissionView;
use crate::time::Wall;

impl State {
    /// Returns the number of late scheduled times that wait only for their turn, and the oldest of
    /// them. Beyond `most` late jobs, both are estimated from the first ones.
    #[doc(hidden)]
    pub fn late_backlog(&self, most: usize) -> Option<(u64, Wall)> {
        let (least, all) = (JobName::least(), self.catalog.late().len());
        let waits =
            |job: &&Arc<Job>| job.late.reason.is_empty() && self.pauses().of(&job.spec).is_none();
        let jobs = self.late_from(&least).take(most).filter(waits);
        let each = jobs.filter_map(|job| Some((job.late.count(), job.late.first()?)));
        let (runs, oldest) = each.reduce(|a, b| (a.0.saturating_add(b.0), a.1.min(b.1)))?;
        Some((runs.saturating_mul(all as u64) / all.min(most) as u64, oldest))
    }

    /// Returns when a run was last claimed, even if it has ended since.
    #[doc(hidden)]
    pub fn last_claim(&self) -> Wall {
        self.last_claim.0
    }

    /// Returns since when the oldest late run is late, or `None` if no run is late.
    ///
    /// A run that waits for a node is late. A run that a rule holds back is not: one that waits for
    /// the end of a pause, for a limit, for an earlier run of its job, or for the pause before a
    /// retry.
    ///
    /// At most `most` scheduled times, jobs with late ones, and waiting executions are checked
    /// each.
    pub fn late_since(&self, now: Wall, most: usize) -> Option<Wall> {
        if self.pauses().of_cluster().is_some() {
            return None;
        }
        let is_paused = |job: &Job, at: Wall| {
            self.pauses().of(&job.spec).is_some() || self.pauses().at(&job.spec, at).is_some()
        };
        // An entry at or before the cursor only asks the leader for the next scheduled time.
        let is_due = |(at, name): &(Wall, &JobName)| {
            self.job(name).is_some_and(|job| *at > job.cursor && !is_paused(job, *at))
        };
        let due = self.due_until(now).take(most).find(is_due).map(|(at, _)| at);
        let least = JobName::least();
        // Late runs of a job run one after the other, so the others do not count while one runs.
        let late = self.late_from(&least).take(most).filter(|job| !self.runs_late(job));
        let late = late.filter(|job| !job.spec.rules().depends_on_past);
        let late = late.filter_map(|job| job.late.first().filter(|at| !is_paused(job, *at)));
        let mut view = AdmissionView::new(self, self.last_stamp());
        let ready = |execution: &Arc<Execution>| {
            let (at, job) = (execution.ready_at(), self.job_of(execution)?);
            (at <= now && view.rule_hold(&job, execution).is_none()).then_some(at)
        };
        let waiting = self.waiting().take(most).filter(|it| it.link().is_none()).filter_map(ready);
        due.into_iter().chain(late).chain(waiting).min()
    }
}
