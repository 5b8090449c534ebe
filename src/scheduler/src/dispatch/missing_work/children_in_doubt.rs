//! The child jobs that a lost cluster had still to run: [`ChildrenInDoubt`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::former_days::FormerDays;
use crate::id::JobName;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::state::State;
use crate::time::Wall;

/// The times for which child jobs may have run, whatever their records from before a recovery say.
#[derive(Debug, Default)]
pub(super) struct ChildrenInDoubt {
    /// The times of each job, and the end of their gap.
    periods: Vec<(JobName, RangeInclusive<Wall>, Wall)>,
    /// When each time of a job was last run again on all nodes, or marked as done.
    decided: BTreeMap<(Wall, JobName), Wall>,
    /// The days on which they had other times than their parents.
    pub(super) former_days: FormerDays,
}

impl ChildrenInDoubt {
    pub(super) fn add_job(&mut self, state: &State, job: &Job) {
        let name = &job.spec.name;
        self.former_days.add_job(state, job);
        for gap in state.gaps_of(job) {
            self.periods.extend(gap.unfinished(name).map(|it| (name.clone(), it, gap.until)));
        }
    }

    /// Notes a record that shows the consent of a user, if it is from after a recovery.
    pub(super) fn add_record(&mut self, record: &Execution) {
        self.former_days.add_record(record);
        let details = &record.course;
        let at = match record.mark() {
            Some(_) => record.finished_at.filter(|_| details.workflow.is_none()),
            None => record.started_at,
        };
        if let Some(at) = at
            && record.is_rerun()
            && !details.is_in_doubt
            && details.step.is_none()
            && record.caller().is_none()
            && details.request.as_ref().is_none_or(|it| it.nodes.is_empty())
        {
            let last = self.decided.entry((record.time(), record.job.clone())).or_insert(at);
            *last = at.max(*last);
        }
    }

    /// Returns the jobs that need the consent for lost work to run for a time.
    pub(super) fn at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        let open = self.periods.iter().filter(move |(job, period, until)| {
            period.contains(&time) && self.decided.get(&(time, job.clone())) <= Some(until)
        });
        open.map(|it| &it.0).chain(self.former_days.lost_at(time))
    }
}
