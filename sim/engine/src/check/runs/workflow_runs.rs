//! The checker `workflows`: what users expect of the jobs after a first job.
//!
//! It reads only the records of the product and the parents of the jobs.
//! A run of a workflow is known by its time, as it is to the processes.
//!
//! - A job reads one run: when it starts for a time, each of its parents has ended for that time,
//!   and has succeeded if the job runs on success.
//! - Every job after a run has a record of it, as soon as none of them is active for its time.
//! - A job that waits for the success of its parents is not skipped for them if all have succeeded.
//!
//! This holds for jobs with one first job, and for runs that began after the last change of the
//! parents between the two. [`ends`] has the rules for each single end of a parent.

mod ends;

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::change::Change;
use cronclave_core::id::{JobName, LogIndex};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use crate::check::applied_entry::AppliedEntry;
use crate::check::model::actual::Actual;
use crate::check::model::child_runs::blamed_job;
use crate::check::terms::{parents_of, reached};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct WorkflowRuns {
    count: Count,
    /// The parents of each job that has or had some, and the entry that has set them.
    parents: BTreeMap<JobName, (Vec<JobName>, LogIndex)>,
    /// The last entry before the cluster could keep runs apart.
    upgraded: LogIndex,
    /// The times for which each job has ended, and whether it has succeeded.
    ended: BTreeMap<(JobName, Wall), bool>,
    /// The entry in which each first job began its run for a time.
    begun: BTreeMap<(JobName, Wall), LogIndex>,
    /// Those of these runs that have ended, and whose records are not checked yet.
    unchecked: BTreeSet<(JobName, Wall)>,
    /// The times for which each job has a record other than a success.
    troubled: BTreeSet<(JobName, Wall)>,
    children: BTreeMap<JobName, BTreeSet<JobName>>,
    ends: ends::Ends,
}

impl WorkflowRuns {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("workflows"),
            parents: BTreeMap::new(),
            upgraded: LogIndex(0),
            ended: BTreeMap::new(),
            begun: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            troubled: BTreeSet::new(),
            children: BTreeMap::new(),
            ends: ends::Ends::default(),
        }
    }

    /// A log entry was applied. It has created, changed or deleted the jobs `defined`.
    pub(crate) fn on_entry<'a>(
        &mut self,
        judge: &mut Judge,
        (actual, applied): (&Actual, &AppliedEntry<'_>),
        defined: impl Iterator<Item = &'a JobName>,
    ) {
        let state = applied.state;
        let mut named = BTreeSet::new();
        for job in defined {
            let parents = parents_of(state, job);
            // One change can delete a job and give its name to another.
            let is_replaced = !named.insert(job) && !parents.is_empty();
            if is_replaced || self.parents.get(job).map_or(&[][..], |it| &it.0) != parents {
                self.set_parents(job, parents, applied.index);
            }
        }
        self.check_ends(judge, actual, applied.index);
        if state.level() < Level::JOINS {
            self.upgraded = applied.index;
            return;
        }
        for change in applied.changes {
            if let Change::Put(execution) = change
                && execution.course.step.is_none()
            {
                self.on_record(state, execution);
            }
        }
        for execution in state.waiting().filter(|execution| execution.id.claim == applied.index) {
            if execution.trigger == Trigger::Parent && execution.course.step.is_none() {
                self.check_start(judge, state, execution);
            }
        }
        for execution in actual.records.values().filter(|it| blamed_job(it).is_some()) {
            self.check_skip(judge, state, execution);
        }
        if !applied.changes.is_empty() {
            self.check_records(judge, state);
        }
    }

    fn on_record(&mut self, state: &State, execution: &Execution) {
        if self.children_of(&execution.job).next().is_none()
            && parents_of(state, &execution.job).is_empty()
        {
            return;
        }
        let key =
            (execution.job.clone(), execution.span.map_or(execution.time(), |span| span.last));
        *self.ended.entry(key.clone()).or_default() |= execution.outcome == Outcome::Succeeded;
        self.troubled.extend((execution.outcome != Outcome::Succeeded).then(|| key.clone()));
        // A run by hand that is refused is an answer to its client, and no run of the workflow.
        let is_refused = execution.trigger == Trigger::Manual && execution.node.is_none();
        // A rerun continues the run of its time, which owes nothing to children that came later.
        let request = execution.course.request.as_ref();
        let is_refused =
            is_refused || request.is_some_and(|it| it.is_without_children || it.rerun.is_some());
        if parents_of(state, &execution.job).is_empty()
            && !is_refused
            && !self.begun.contains_key(&key)
        {
            self.begun.insert(key.clone(), execution.group.claim);
            self.unchecked.insert(key);
        }
    }

    fn children_of(&self, job: &JobName) -> impl Iterator<Item = &JobName> + use<'_> {
        self.children.get(job).into_iter().flatten()
    }

    fn set_parents(&mut self, job: &JobName, parents: &[JobName], index: LogIndex) {
        let old = self.parents.insert(job.clone(), (parents.to_vec(), index));
        for parent in old.into_iter().flat_map(|it| it.0) {
            self.children.entry(parent).or_default().remove(job);
        }
        for parent in parents {
            self.children.entry(parent.clone()).or_default().insert(job.clone());
        }
    }

    /// Returns the first job of `job` if it has only one, and the last entry that changed the way
    /// from there.
    fn only_first<'a>(
        &self,
        state: &'a State,
        job: &'a JobName,
    ) -> Option<(&'a JobName, LogIndex)> {
        let before = reached(job, |job| parents_of(state, job).iter());
        let changes = before.iter().filter_map(|job| self.parents.get(*job)).map(|(_, at)| *at);
        let changed = changes.fold(self.upgraded, LogIndex::max);
        let mut firsts = before.into_iter().filter(|job| parents_of(state, job).is_empty());
        firsts.next().filter(|_| firsts.next().is_none()).map(|first| (first, changed))
    }

    /// Returns whether the rules hold for the run of `job` for `time`.
    fn covers(&self, state: &State, job: &JobName, time: Wall) -> bool {
        self.only_first(state, job).is_some_and(|(first, changed)| {
            self.begun.get(&(first.clone(), time)).is_some_and(|begun| *begun > changed)
        })
    }

    fn check_start(&mut self, judge: &mut Judge, state: &State, execution: &Execution) {
        let (job, time) = (&execution.job, execution.time());
        let Some(spec) = state.job(job).map(|job| &job.spec) else { return };
        if !self.covers(state, job, time) {
            return;
        }
        for parent in &spec.rules().parents {
            let has_succeeded = self.ended.get(&(parent.clone(), time));
            let holds =
                has_succeeded.is_some_and(|it| *it || spec.rules().run_on != RunOn::Success);
            self.count.check(judge, holds, || {
                let what = if has_succeeded.is_some() { "succeeded" } else { "ended" };
                format!("{job} starts for {time}, but its parent {parent} has not {what} for it")
            });
        }
    }

    fn check_skip(&mut self, judge: &mut Judge, state: &State, execution: &Execution) {
        let (job, time) = (&execution.job, execution.time());
        let Some(rules) = state.job(job).map(|job| job.spec.rules()) else { return };
        if rules.run_on == RunOn::Success
            && execution.course.step.is_none()
            && self.covers(state, job, time)
        {
            let mut all = rules.parents.iter().map(|parent| (parent.clone(), time));
            let has_cause =
                all.any(|key| self.troubled.contains(&key) || !self.ended.contains_key(&key));
            self.count.check(judge, has_cause, || {
                format!("{job} is skipped for {time}, but all its parents have succeeded")
            });
        }
    }

    fn check_records(&mut self, judge: &mut Judge, state: &State) {
        for (first, time) in self.unchecked.clone() {
            let jobs = reached(&first, |job| self.children_of(job));
            let open = jobs.iter().filter_map(|job| state.job(job)).map(|job| state.open_of(job));
            if open.flatten().any(|execution| execution.time() == time) {
                continue;
            }
            for job in &Vec::from_iter(jobs.into_iter().filter(|job| **job != first).cloned()) {
                if parents_of(state, &first).is_empty() && self.covers(state, job, time) {
                    self.count.check(judge, self.ended.contains_key(&(job.clone(), time)), || {
                        format!("the run of {first} for {time} is over, and {job} has no record")
                    });
                }
            }
            self.unchecked.remove(&(first, time));
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
