//! The children of a job that has succeeded for a time without them.
//!
//! They have no record of a skip, so a report does not know that they lack this time. A backfill
//! with children tells its rerun about each job whose history shows that it has not run.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::past::Past;
use super::terms::Terms;
use super::work::Work;
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::verdict::Verdict;
use crate::verdict::recorded::{TimeRecords, results_of};

/// The most jobs that a note names.
const NAMED_MAX: usize = 5;

impl Past {
    /// Returns the jobs that may catch up with a time for which this one has succeeded, and a note
    /// about those that may lack it and do not follow.
    pub(crate) fn left_behind(&self, time: &TimeRecords) -> (BTreeSet<JobName>, Option<String>) {
        let (mut following, mut kept) = (BTreeSet::new(), Vec::new());
        let done = self.followers(time.account.time);
        if let Some(run) = success_without_children(time) {
            let common = self.obstacle_for_all(time, run);
            // Each job in turn is the only one that is not spared.
            let mut spared = Vec::from_iter(self.recorded.keys().chain(&done).cloned());
            for (at, job) in self.recorded.keys().enumerate() {
                spared.swap_remove(at);
                match common.clone().or_else(|| self.obstacle(time, job, &mut spared)) {
                    None => drop(following.insert(job.clone())),
                    Some(why) => kept.extend((!done.contains(job)).then_some((job, why))),
                }
                spared.push(job.clone());
                let last = spared.len() - 1;
                spared.swap(at, last);
            }
        } else {
            let children = self.own_children().filter(|job| self.lacks_record(job, time));
            let why = "no record shows whether it has run";
            kept.extend(children.map(|job| (&job.spec.name, why.to_owned())));
        }
        let note = kept.first().map(|(first, why)| {
            let names = Vec::from_iter(kept.iter().take(NAMED_MAX).map(|it| it.0.as_str()));
            let more = if kept.len() > NAMED_MAX { " and more" } else { "" };
            format!(
                "not following: {}{more} ({first}: {why}). For one that has not run, use \
                 cronclave job run {first} --for {}",
                names.join(", "),
                time.account.time
            )
        });
        (following, note)
    }

    /// Returns its children that are read.
    fn own_children(&self) -> impl Iterator<Item = &Arc<Job>> {
        let all = self.recorded.keys().filter_map(|it| self.state.job(it));
        all.filter(|it| it.spec.rules().parents.contains(&self.job.spec.name))
    }

    /// Returns whether a child should have a time, and neither a record nor the state has it.
    fn lacks_record(&self, child: &Job, TimeRecords { account, .. }: &TimeRecords) -> bool {
        let (state, name) = (&self.state, &child.spec.name);
        // A child has one record for a whole range in which its root job did not start.
        !matches!(account.regular_verdict(), Some(Verdict::Missed | Verdict::Skipped))
            && state.firsts_of(name).len() == 1
            && !self.recorded[name].contains(&account.time)
            && state.recalled(child).runs_for(account.time).next().is_none()
    }

    /// Returns why no job can follow the success `run` now.
    fn obstacle_for_all(&self, time: &TimeRecords, run: &Execution) -> Option<String> {
        let TimeRecords { account, records, .. } = time;
        // A run is asked for results only if its job has children.
        let was_asked = self.own_children().any(|it| it.revision.0 < run.id.claim.0);
        let why = if !account.is_uniform() {
            "its root job has run with different parameters"
        } else if !was_asked && results_of(account, records).is_none_or(|it| it.is_empty()) {
            "the children were saved since, so their parent may have kept no results"
        } else {
            return None;
        };
        Some(why.to_owned())
    }

    /// Returns why a job cannot follow now. `spared` has the others, and the jobs that have run.
    fn obstacle(
        &self,
        time: &TimeRecords,
        job: &JobName,
        spared: &mut Vec<JobName>,
    ) -> Option<String> {
        if self.state.firsts_of(job).len() > 1 {
            return Some("it has another root job too".to_owned());
        }
        let (mut work, at) = (Work::default(), (time.account.time, None));
        std::mem::swap(&mut work.request().spared, spared);
        self.check_cleared(&mut work, at, time.records.iter(), &Terms::new(false));
        std::mem::swap(&mut work.request().spared, spared);
        let own = format!("its child job {job} ");
        work.repeats.pop().map(|it| it.reason.replacen(&own, "it ", 1))
    }
}

/// Returns the first success of a time that only runs without children have done.
fn success_without_children(time: &TimeRecords) -> Option<&Arc<Execution>> {
    let is_alone =
        |it: &Arc<Execution>| it.course.request.as_ref().is_some_and(|it| it.is_without_children);
    let mut runs = time.records.iter().filter(|it| it.outcome == Outcome::Succeeded);
    let is_left = !time.account.has_regular_run() && runs.clone().all(is_alone);
    runs.next().filter(|_| is_left)
}
