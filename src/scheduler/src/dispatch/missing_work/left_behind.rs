//! The children of a job that has succeeded for a time without them.
//!
//! They have no record of a skip, so a report does not know that they lack this time. A backfill
//! with children tells its rerun about each job whose history shows that it has not run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::past::Past;
use super::uncovered::Uncovered;
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::verdict::Verdict;
use crate::verdict::recorded::{TimeRecords, is_called, results_of};

/// The most jobs that a note names.
const NAMED_MAX: usize = 5;

impl Past {
    /// Returns the jobs that may catch up with a time for which this one has succeeded, and a note
    /// about those that may lack it and do not follow, or follow and may have run.
    pub(crate) fn left_behind(&self, time: &TimeRecords) -> (BTreeSet<JobName>, Option<String>) {
        let (mut following, mut kept) = (BTreeSet::new(), Vec::new());
        let done = BTreeSet::from_iter(self.followers(time.account.time));
        if let Some(run) = success_without_children(time) {
            let at = (time.account.time, None);
            let mut uncovered = BTreeMap::new();
            for it in self.uncovered(at, time.records.iter()).filter(|it| !done.contains(it.job)) {
                uncovered.entry(it.job).or_insert(it);
            }
            // A hidden job would follow any of the others.
            let hidden = uncovered.values().find(|it| it.is_hidden).map(ToString::to_string);
            let common = self.obstacle_for_all(time, run).or(hidden);
            for job in self.recorded.keys() {
                let own = || match self.state.firsts_of(job).len() {
                    0 | 1 => {
                        uncovered.get(job).map(|it| format!("it may have run, because {}", it.why))
                    }
                    _ => Some("it has another root job too".to_owned()),
                };
                match common.clone().or_else(own) {
                    None => drop(following.insert(job.clone())),
                    Some(why) => kept.extend((!done.contains(job)).then_some((job, why))),
                }
            }
        } else {
            let children = self.own_children().filter(|job| self.lacks_record(job, time));
            let why = "no record shows whether it has run";
            kept.extend(children.map(|job| (&job.spec.name, why.to_owned())));
        }
        // The advice is for a job that can run first.
        kept.sort_by_cached_key(|(job, _)| !self.is_own_child(job));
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
        let follows = |it: &Uncovered<'_>| {
            (it.is_hidden || following.contains(it.job)) && !done.contains(it.job)
        };
        let old = self.younger_than(time.account.time).find(follows);
        let warning = old.filter(|_| !following.is_empty()).map(|it| it.to_string());
        (following, warning.into_iter().chain(note).reduce(|one, other| format!("{one}; {other}")))
    }

    /// Returns its children that are read.
    fn own_children(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.recorded.keys().filter(|it| self.is_own_child(it)).filter_map(|it| self.state.job(it))
    }

    fn is_own_child(&self, job: &JobName) -> bool {
        self.state.job(job).is_some_and(|it| it.spec.rules().parents.contains(&self.job.spec.name))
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
        } else if records.iter().all(|it| it.outcome != Outcome::Succeeded || is_called(it)) {
            "its root job was only called by a step, which keeps no results for children"
        } else if !was_asked && results_of(account, records).is_none_or(|it| it.is_empty()) {
            "the children were saved since, so their parent may have kept no results"
        } else {
            return None;
        };
        Some(why.to_owned())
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
