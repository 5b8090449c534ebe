//! The children of a job that has succeeded for a time without them.
//!
//! They have no record of a skip, so a report does not know that they lack this time. A backfill
//! with children tells its rerun, if the history shows that they have not run.

use std::sync::Arc;

use super::past::Past;
use super::terms::Terms;
use super::work::Work;
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::verdict::Verdict;
use crate::verdict::recorded::{TimeRecords, results_of};

impl Past {
    /// Returns whether the children can catch up with a time that has succeeded without them, and
    /// what the user has to know about them.
    pub(crate) fn left_behind(&self, time: &TimeRecords) -> (bool, Option<String>) {
        let at = time.account.time;
        let (child, why) = match (self.success_without_children(time), self.unrecorded_child(time))
        {
            (None, None) => return (false, None),
            (None, Some(child)) => (Some(child), "it has no record of this time".to_owned()),
            (Some(run), child) => match self.check_catch_up(time, run) {
                Ok(warning) => return (true, warning),
                Err(why) => (child.or(self.children.keys().next()), why),
            },
        };
        let note = |job| {
            format!(
                "the child job {job} does not follow: {why}. If it has not run, use cronclave job \
                 run {job} --for {at}"
            )
        };
        (false, child.map(note))
    }

    /// Returns the first success of a time that only runs without children have done.
    fn success_without_children<'a>(&self, time: &'a TimeRecords) -> Option<&'a Arc<Execution>> {
        let is_alone = |it: &Arc<Execution>| {
            it.course.request.as_ref().is_some_and(|it| it.is_without_children)
        };
        let mut runs = time.records.iter().filter(|it| it.outcome == Outcome::Succeeded);
        let is_left = !time.account.has_regular_run() && runs.clone().all(is_alone);
        runs.next().filter(|_| is_left && !self.children.is_empty())
    }

    /// Returns a child of which neither a record nor the state has a time.
    fn unrecorded_child(&self, time: &TimeRecords) -> Option<&JobName> {
        // A child has one record for a whole range in which its root job did not start.
        if matches!(time.account.regular_verdict(), Some(Verdict::Missed | Verdict::Skipped)) {
            return None;
        }
        let (state, at) = (&self.state, time.account.time);
        let is_recalled = |name| {
            state.job(name).is_some_and(|job| state.recalled(job).runs_for(at).next().is_some())
        };
        let mut all = self.children.iter();
        all.find(|(job, times)| !times.contains(&at) && !is_recalled(job)).map(|(job, _)| job)
    }

    /// Returns a warning if the children can follow the success `run` now, and otherwise why not.
    fn check_catch_up(
        &self,
        time: &TimeRecords,
        run: &Execution,
    ) -> Result<Option<String>, String> {
        let TimeRecords { account, records, .. } = time;
        if !account.is_uniform() {
            return Err("its parent has run with different parameters".to_owned());
        }
        // A run is asked for results only if its job has children.
        let mut children = self.children.keys().filter_map(|it| self.state.job(it));
        let was_asked = children.any(|it| it.revision.0 < run.id.claim.0);
        if !was_asked && results_of(account, records).is_none_or(|it| it.is_empty()) {
            return Err("it was saved since, and its parent may have kept no results".to_owned());
        }
        let (mut work, terms) = (Work::default(), Terms::new(false));
        work.request().spared = self.followers(account.time);
        self.check_cleared(&mut work, (account.time, None), records.iter(), &terms);
        work.repeats.pop().map_or(Ok(work.warning), |it| Err(it.reason))
    }
}
