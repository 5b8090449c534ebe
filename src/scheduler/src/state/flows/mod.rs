//! What links runs to each other: dependencies between jobs, reruns and backfills: [`Flows`].
//!
//! The progress of the steps of a run is in its record, and so in [`Runs`](super::runs::Runs).

pub(super) mod amended_times;
mod check;
pub(crate) mod joins;
mod old_levels;
pub(super) mod root_jobs;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use self::amended_times::AmendedTimes;
use self::joins::{End, Ending, Join};
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::backfill::Backfill;
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::model::lineage::{Lineage, Origins, Purpose, Rename};
use crate::model::run_values::Values;
use crate::state::catalog::Catalog;
use crate::state::collections::{only, readers, under};
use crate::time::Wall;

/// The time of a run, and its results.
pub(crate) type TimedResults = (Wall, Arc<Values>);

/// The graph of the jobs, and what their runs wait for in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Flows {
    /// The ends of its parents that each child remembers. No entry is empty.
    joins: OrdMap<JobName, Arc<Join>>,
    /// What clusters at [`old_levels`] have instead of joins.
    met: OrdMap<JobName, Vec<(JobName, ExecutionId)>>,
    /// The newest ended run of each first job that has or had children, with its time.
    newest_runs: OrdMap<JobName, (ExecutionId, Wall)>,
    backfills: OrdMap<JobName, Arc<Backfill>>,
    /// The last entry that has ended a repeat of a run.
    repeat_ended: LogIndex,
    /// The last entry that has given a past time of each job another result.
    amended: OrdMap<JobName, LogIndex>,
    amended_times: Arc<AmendedTimes>,
    /// The results of parents in the newest runs of their first jobs, for manual runs of children.
    results: OrdMap<JobName, TimedResults>,
    // The rest is derived from the jobs.
    /// For each name, the jobs with steps that run that job or wait for it.
    linked_by: OrdMap<JobName, OrdSet<JobName>>,
    children: OrdMap<JobName, OrdSet<JobName>>,
    firsts: OrdMap<JobName, Arc<[JobName]>>,
}

impl Flows {
    readers! {
        joins: OrdMap<JobName, Arc<Join>>,
        met: OrdMap<JobName, Vec<(JobName, ExecutionId)>>,
        newest_runs: OrdMap<JobName, (ExecutionId, Wall)>,
        backfills: OrdMap<JobName, Arc<Backfill>>,
        repeat_ended: LogIndex,
        amended: OrdMap<JobName, LogIndex>,
        amended_times: Arc<AmendedTimes>,
        results: OrdMap<JobName, TimedResults>,
        children: OrdMap<JobName, OrdSet<JobName>>,
        firsts: OrdMap<JobName, Arc<[JobName]>>,
    }

    /// Takes the data of a snapshot, after its jobs were [related](Self::relate).
    pub(crate) fn restore(
        &mut self,
        joins: Vec<(JobName, Arc<Join>)>,
        met: Vec<(JobName, Vec<(JobName, ExecutionId)>)>,
        newest_runs: Vec<(JobName, (ExecutionId, Wall))>,
        (backfills, repeat_ended): (Vec<Arc<Backfill>>, LogIndex),
        amended_times: Arc<AmendedTimes>,
    ) {
        (self.joins, self.met, self.newest_runs) = (joins.into(), met.into(), newest_runs.into());
        backfills.into_iter().for_each(|it| self.store_backfill(it));
        (self.repeat_ended, self.amended_times) = (repeat_ended, amended_times);
    }

    pub(crate) fn children_of(&self, job: &JobName) -> impl Iterator<Item = &JobName> {
        self.children.get(job).into_iter().flatten()
    }

    pub(crate) fn linked_by(&self, job: &JobName) -> impl Iterator<Item = &JobName> {
        self.linked_by.get(job).into_iter().flatten()
    }

    /// Updates the graph after a job was saved or deleted. Returns whether it has other parents
    /// now, so that [`Self::update_firsts`] has to follow.
    pub(crate) fn relate(&mut self, old: Option<&JobSpec>, new: Option<&JobSpec>) -> bool {
        fn of(spec: Option<&JobSpec>) -> &[JobName] {
            spec.map_or(&[], |spec| &spec.rules().parents)
        }
        let Some(name) = new.or(old).map(|spec| &spec.name) else { return false };
        for parent in of(old).iter().filter(|parent| !of(new).contains(parent)) {
            if let Some(names) = self.children.get_mut(parent) {
                names.remove(name);
                if names.is_empty() {
                    self.children.remove(parent);
                }
            }
        }
        for parent in of(new).iter().filter(|parent| !of(old).contains(parent)) {
            self.children.entry(parent.clone()).or_default().insert(name.clone());
        }
        for link in old.iter().flat_map(|it| it.rules().steps.links()) {
            let rest = self.linked_by.remove(&link.job).unwrap_or_default().without(name);
            self.linked_by.extend((!rest.is_empty()).then_some((link.job, rest)));
        }
        for link in new.iter().flat_map(|it| it.rules().steps.links()) {
            self.linked_by.entry(link.job).or_default().insert(name.clone());
        }
        if of(old) != of(new) {
            self.met.remove(name);
        }
        of(old) != of(new)
    }

    /// Removes what is known about a deleted job.
    pub(crate) fn forget_job(&mut self, spec: &JobSpec) {
        self.relate(Some(spec), None);
        self.joins.remove(&spec.name);
        self.newest_runs.remove(&spec.name);
        self.backfills.remove(&spec.name);
        self.amended.remove(&spec.name);
        self.results.remove(&spec.name);
    }

    /// Sets or removes the results that manual runs of the children of `job` get.
    pub(crate) fn set_results(&mut self, job: &JobName, results: Option<TimedResults>) {
        self.results.remove(job);
        self.results.extend(results.map(|it| (job.clone(), it)));
    }

    /// Renames a job in what it and the jobs after it remember of their workflows.
    pub(crate) fn rename(&mut self, rename: Rename<'_>) {
        for job in self.parents_first(std::iter::once(rename.from)) {
            if let Some(mut firsts) = self.firsts.remove(&job) {
                if firsts.contains(rename.from) {
                    let mut names: Vec<JobName> = firsts.iter().map(|it| rename.of(it)).collect();
                    names.sort_unstable();
                    firsts = names.into();
                }
                self.firsts.insert(rename.of(&job), firsts);
            }
            if let Some(mut join) = self.joins.remove(&job) {
                Arc::make_mut(&mut join).rename(rename);
                self.joins.insert(rename.of(&job), join);
            }
        }
        if let Some(run) = self.newest_runs.remove(rename.from) {
            self.newest_runs.insert(rename.to.clone(), run);
        }
        let results = self.results.remove(rename.from);
        self.set_results(rename.to, results);
        let parts = self.backfills.values().filter(|it| it.rerun.is_some() && it.is_busy());
        for mut backfill in parts.cloned().collect::<Vec<_>>() {
            Arc::make_mut(&mut backfill).rerun.iter_mut().for_each(|part| part.rename(rename));
            self.store_backfill(backfill);
        }
        if let Some(mut backfill) = self.backfills.remove(rename.from) {
            Arc::make_mut(&mut backfill).plan.job = rename.to.clone();
            self.store_backfill(backfill);
        }
    }

    pub(crate) fn edit_join<T>(&mut self, job: &JobName, edit: impl FnOnce(&mut Join) -> T) -> T {
        let mut join = self.joins.remove(job).unwrap_or_default();
        let result = edit(Arc::make_mut(&mut join));
        if !join.is_empty() {
            self.joins.insert(job.clone(), join);
        }
        result
    }

    /// Returns an end. That of a first job begins a run of its workflows.
    pub(crate) fn end(
        &mut self,
        job: &JobName,
        run: ExecutionId,
        ending: Ending,
        of: Arc<Lineage>,
    ) -> End {
        if !self.is_first(job) {
            return End::new(job.clone(), run, ending, of);
        }
        let is_newer = |(newest, _): &(ExecutionId, Wall)| *newest < run;
        let newest = self.newest_runs.get(job);
        // A rerun counts only in place of a run for the same time.
        let is_old =
            of.purpose == Purpose::Rerun && newest.is_none_or(|(_, time)| *time != of.time);
        if newest.is_none_or(is_newer) && !is_old {
            self.newest_runs.insert(job.clone(), (run, of.time));
        }
        let lineage = Arc::new(of.with_origins(Origins::from([(job.clone(), run)])));
        End::new(job.clone(), run, ending, lineage)
    }

    /// Makes the joins after `job` wait for another end of it, which goes to `children`, and for
    /// the jobs that will be decided again because of that end.
    pub(crate) fn reopen(
        &mut self,
        job: &JobName,
        children: &[JobName],
        origins: &Origins,
        catalog: &Catalog,
    ) {
        let mut again = BTreeSet::new();
        let mut edges: Vec<_> = children.iter().map(|it| (job.clone(), it.clone())).collect();
        let mut reached = BTreeSet::new();
        while let Some((parent, child)) = edges.pop() {
            self.edit_join(&child, |join| join.reopen(&parent, origins));
            reached.insert((parent, child.clone()));
            let will_end = |parent: &JobName| {
                reached.contains(&(parent.clone(), child.clone()))
                    || self.joins.get(&child).is_some_and(|join| join.has_open(parent, origins))
            };
            if catalog.parents_of(&child).iter().all(will_end) && again.insert(child.clone()) {
                edges.extend(self.children_of(&child).map(|next| (child.clone(), next.clone())));
            }
        }
    }

    /// Notes that the entry at `index` has stored this record in the history.
    pub(crate) fn note_round(&mut self, index: LogIndex, execution: &Execution) {
        if execution.course.workflow.as_ref().is_some_and(|run| run.round > 1) {
            self.repeat_ended = index;
        }
    }

    /// Notes that the entry at `index` has given a past time of a job another result.
    pub(crate) fn amend(&mut self, job: &JobName, index: LogIndex) {
        self.amended.insert(job.clone(), index);
    }

    /// Returns whether a past time of a job has got another result after the entry at `index`.
    pub(crate) fn is_amended(&self, job: &JobName, index: LogIndex) -> bool {
        self.last_amendment(job) > index
    }

    /// Notes which times the entry at `index` amends with a record. Precedes [`Self::amend`].
    pub(crate) fn amend_times(&mut self, execution: &Execution, index: LogIndex) {
        let times = Arc::make_mut(&mut self.amended_times);
        if times.is_empty() {
            // The amendments from before level 12.
            times.add_unlisted(self.amended.values().copied().max().unwrap_or_default());
        }
        // These records do not list all their times.
        if execution.span.is_some() || execution.course.step.is_some() {
            times.add_unlisted(index);
        }
        execution.times().for_each(|time| times.add(time, index));
    }

    /// Returns whether one time of a job may have got another result after the entry at `index`.
    pub(crate) fn is_amended_at(&self, job: &JobName, time: Option<Wall>, index: LogIndex) -> bool {
        self.is_amended(job, index) && time.is_none_or(|it| self.amended_times.may_have(it, index))
    }

    pub(crate) fn last_amendment(&self, job: &JobName) -> LogIndex {
        self.amended.get(job).copied().unwrap_or_default()
    }

    /// Notes that the entry at `index` has changed the record of a workflow after its end.
    pub(crate) fn note_changed_run(&mut self, index: LogIndex) {
        self.repeat_ended = index;
    }

    /// Saves a backfill in place of the last one of its job.
    pub(crate) fn store_backfill(&mut self, backfill: Arc<Backfill>) {
        self.backfills.insert(backfill.plan.job.clone(), backfill);
    }

    /// Returns the view of a role by names or labels. `own` has the graph of its jobs.
    pub(crate) fn only(&self, own: &Self, shows: impl Fn(&JobName) -> bool + Copy) -> Self {
        Self {
            joins: only(&self.joins, shows),
            met: only(&self.met, shows),
            newest_runs: only(&self.newest_runs, shows),
            backfills: only(&self.backfills, shows),
            amended: OrdMap::new(),
            amended_times: Arc::default(),
            children: own.children.clone(),
            linked_by: own.linked_by.clone(),
            results: OrdMap::new(),
            ..self.clone()
        }
    }

    /// Returns the view of the teams with these prefixes. `own` has the graph of their jobs.
    pub(crate) fn under(&self, own: &Self, prefixes: &[String]) -> Self {
        Self {
            joins: under(&self.joins, prefixes),
            met: OrdMap::new(),
            newest_runs: under(&self.newest_runs, prefixes),
            backfills: under(&self.backfills, prefixes),
            repeat_ended: self.repeat_ended,
            amended: OrdMap::new(),
            amended_times: Arc::default(),
            children: own.children.clone(),
            linked_by: own.linked_by.clone(),
            results: OrdMap::new(),
            firsts: under(&self.firsts, prefixes),
        }
    }
}
