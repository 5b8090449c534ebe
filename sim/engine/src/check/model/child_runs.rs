//! Runs of child jobs in the reference model, from the level on at which they follow one run of
//! their first job: [`Workflows`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::executions::ExpectedExecution;
use super::joins::{Decision, End, Ending, Join, Parents, Runs, is_shared};
use super::state::Model;
use super::steps::EntryContext;

/// The most runs of one parent that wait for the other parents of a job.
const OPEN_MAX: usize = 256;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Workflows {
    /// The first jobs of each job that has parents.
    firsts: BTreeMap<JobName, BTreeSet<JobName>>,
    /// The jobs whose parents this entry has changed.
    pub(super) rewired: BTreeSet<JobName>,
    joins: BTreeMap<JobName, Join>,
    /// The newest ended run of each first job with children, and its time.
    newest: BTreeMap<JobName, (ExecutionId, Wall)>,
    /// The time of each run of a child, and the runs from which it descends.
    inherited: BTreeMap<ExecutionId, (Wall, Runs)>,
    /// The times that clients have chosen for runs.
    pub(super) asked: BTreeMap<ExecutionId, Wall>,
    /// For each run that has failed, the number of its executions that have not succeeded since.
    pub(super) failures: BTreeMap<ExecutionId, u32>,
    /// The executions that were lost when a lost one of their run started late.
    pub(super) late: BTreeSet<ExecutionId>,
    /// Ends of parents in this entry that have not reached the child yet.
    ends: VecDeque<(JobName, End)>,
}

impl Workflows {
    /// Returns the scheduled time that an execution is for.
    pub(crate) fn time_of(&self, row: &ExpectedExecution) -> Wall {
        let inherited = self.inherited.get(&row.group).map(|(time, _)| time);
        *self.asked.get(&row.group).or(inherited).unwrap_or(&row.due)
    }

    /// Returns whether runs of a job are remembered for its children.
    pub(super) fn knows(&self, job: &JobName) -> bool {
        self.newest.contains_key(job)
    }

    /// A job was deleted.
    pub(super) fn forget(&mut self, job: &JobName) {
        self.joins.remove(job);
        self.newest.remove(job);
    }

    fn firsts_of(&self, job: &JobName) -> BTreeSet<JobName> {
        self.firsts.get(job).cloned().unwrap_or_else(|| BTreeSet::from([job.clone()]))
    }

    fn join(&mut self, job: &JobName) -> &mut Join {
        self.joins.entry(job.clone()).or_default()
    }
}

impl Model {
    fn parents_of(&self, job: &JobName) -> &[JobName] {
        self.jobs.get(job).map_or(&[], |job| &job.spec.rules().parents)
    }

    fn parents(&self, job: &JobName) -> Parents {
        self.parents_of(job).iter().map(|it| (it.clone(), self.workflows.firsts_of(it))).collect()
    }

    fn run_on(&self, job: &JobName) -> RunOn {
        self.jobs.get(job).map_or(RunOn::Success, |job| job.spec.rules().run_on)
    }

    /// Returns all jobs before `job`.
    fn ancestors(&self, job: &JobName) -> BTreeSet<&JobName> {
        let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(self.parents_of(job)));
        while let Some(name) = open.pop() {
            if found.insert(name) {
                open.extend(self.parents_of(name));
            }
        }
        found
    }

    /// Returns the newest ended run of each first job of `job`.
    fn newest_runs(&self, job: &JobName) -> Runs {
        let newest = |first: JobName| {
            let last = self.jobs.get(&first).and_then(|job| job.last_group).map(|it| it.0);
            let run = self.workflows.newest.get(&first).map(|it| it.0).or(last);
            (first, run.unwrap_or_default())
        };
        self.workflows.firsts_of(job).into_iter().map(newest).collect()
    }

    fn end_of(&mut self, row: &ExpectedExecution, ending: Ending) -> End {
        let (job, run, time) = (row.job.clone(), row.group, self.workflows.time_of(row));
        let mut runs = self.newest_runs(&job);
        if self.parents_of(&job).is_empty() {
            let known = self.workflows.newest.get(&job);
            if known.map_or(!self.children_of(&job).is_empty(), |(newest, _)| *newest < run) {
                self.workflows.newest.insert(job.clone(), (run, time));
            }
            runs.insert(job.clone(), run);
        } else {
            // A run from before a change of its first jobs counts for no run that began after it.
            runs.values_mut().filter(|it| **it > run).for_each(|it| *it = ExecutionId::default());
            if let Some((_, own)) = self.workflows.inherited.get(&run) {
                runs.iter_mut().for_each(|(first, run)| *run = *own.get(first).unwrap_or(run));
            }
        }
        End { job, run, ending, time, runs }
    }

    fn pass_on(&mut self, end: &End) {
        for child in self.children_of(&end.job) {
            self.workflows.ends.push_back((child, end.clone()));
        }
    }

    /// The run of `row` has ended.
    pub(super) fn on_run_end(&mut self, row: &ExpectedExecution, is_well: bool) {
        let end = self.end_of(row, if is_well { Ending::Succeeded } else { Ending::Failed });
        self.pass_on(&end);
    }

    /// A waiting run has ended without a node. For a child that is a failure.
    pub(super) fn on_unbegun(&mut self, row: &ExpectedExecution) {
        if row.trigger == Trigger::Schedule || self.parents_of(&row.job).is_empty() {
            self.executions.unbegun.push(row.id);
        } else if self.level >= Level::JOINS {
            self.on_run_end(row, false);
        }
    }

    /// The run of `row` has succeeded after all.
    pub(super) fn on_late_success(&mut self, row: &ExpectedExecution) {
        let end = self.end_of(row, Ending::Succeeded);
        for child in self.children_of(&row.job) {
            self.workflows.join(&child).amend(end.run);
        }
        let mut children = self.children_of(&row.job);
        children.retain(|child| self.run_on(child) == RunOn::Success);
        self.reopen(&row.job, &children, &end.runs);
        self.workflows.ends.extend(children.into_iter().map(|child| (child, end.clone())));
    }

    /// A client has started the run `run` of `job`.
    pub(super) fn on_manual_run(&mut self, job: &JobName, run: ExecutionId, now: Wall) {
        if self.level >= Level::JOINS && !self.parents_of(job).is_empty() {
            let runs = self.newest_runs(job);
            let times = runs.keys().filter_map(|first| self.workflows.newest.get(first));
            let time = times.map(|(_, time)| *time).max().unwrap_or(now);
            self.reopen(job, &self.children_of(job), &runs);
            self.workflows.inherited.insert(run, (time, runs));
        }
    }

    /// `children` will get another end of `job`. So will the children of each job that then has
    /// the ends of all its parents.
    fn reopen(&mut self, job: &JobName, children: &[JobName], runs: &Runs) {
        let mut again = BTreeSet::new();
        for child in self.jobs_after(job) {
            let parents = self.parents_of(&child).to_vec();
            let comes =
                |it: &JobName| again.contains(it) || (it == job && children.contains(&child));
            let join = self.workflows.join(&child);
            parents.iter().filter(|it| comes(it)).for_each(|parent| join.reopen(parent, runs));
            if parents.iter().any(comes)
                && parents.iter().all(|it| comes(it) || join.has_open(it, runs))
            {
                again.insert(child);
            }
        }
    }

    /// Returns the jobs after `job`, each as soon as those of its parents are listed that are too.
    fn jobs_after(&self, job: &JobName) -> Vec<JobName> {
        let (mut all, mut open) = (BTreeSet::new(), vec![job.clone()]);
        while let Some(name) = open.pop() {
            if all.insert(name.clone()) {
                open.extend(self.children_of(&name));
            }
        }
        let (mut sorted, mut next) = (vec![job.clone()], 0);
        while let Some(name) = sorted.get(next).cloned() {
            all.remove(&name);
            let is_free = |it: &JobName| self.parents_of(it).iter().all(|it| !all.contains(it));
            sorted.extend(self.children_of(&name).into_iter().filter(is_free));
            next += 1;
        }
        sorted.split_off(1)
    }

    /// The cluster reaches the level. A run from before counts for the last ended run of a first
    /// job if it is newer than that, and else for one run before it.
    pub(super) fn begin_joins(&mut self) {
        let guess = |model: &Self, job: &JobName, run: ExecutionId| {
            let mut runs = model.newest_runs(job);
            runs.values_mut().filter(|it| **it > run).for_each(|it| *it = ExecutionId::default());
            runs
        };
        let rows = self.executions.all().filter(|row| !self.parents_of(&row.job).is_empty());
        let rows = rows.filter(|row| row.outcome.is_open() || row.outcome == Outcome::Lost);
        self.workflows.inherited =
            rows.map(|row| (row.group, (row.due, guess(self, &row.job, row.group)))).collect();
        for job in self.workflows.firsts.keys().cloned().collect::<Vec<_>>() {
            let (parents, mut runs) = (self.parents(&job), self.newest_runs(&job));
            runs.retain(|first, _| is_shared(&parents, first));
            self.workflows.join(&job).begin(runs);
        }
        for (child, ends) in std::mem::take(&mut self.met) {
            let has_failed = self.run_on(&child) == RunOn::Failure;
            let ending = if has_failed { Ending::Failed } else { Ending::Succeeded };
            for (job, run) in ends {
                let runs = guess(self, &job, run);
                let end = End { job, run, ending, time: Wall::EPOCH, runs };
                self.workflows.ends.push_back((child.clone(), end));
            }
        }
    }

    /// Adapts the joins to changed parents. Returns the jobs that this concerns.
    fn rewire(&mut self) -> BTreeSet<JobName> {
        let rewired = std::mem::take(&mut self.workflows.rewired);
        if rewired.is_empty() {
            return BTreeSet::new();
        }
        let joins = self.workflows.joins.iter().filter(|(_, join)| !join.is_empty());
        let before: Vec<_> = joins.map(|(job, _)| (job.clone(), self.parents(job))).collect();
        let firsts = |job: &JobName| {
            let all = self.ancestors(job).into_iter().filter(|it| self.parents_of(it).is_empty());
            (job.clone(), all.cloned().collect())
        };
        let children = self.jobs.keys().filter(|job| !self.parents_of(job).is_empty());
        self.workflows.firsts = children.map(firsts).collect();
        let mut changed = BTreeSet::new();
        for (job, before) in before {
            let (parents, is_own) = (self.parents(&job), rewired.contains(&job));
            if is_own || parents != before {
                let ends = self.workflows.join(&job).rewire(&parents, is_own);
                self.workflows.ends.extend(ends.into_iter().map(|end| (job.clone(), end)));
                changed.insert(job);
            }
        }
        changed
    }

    /// The command of an entry is carried out: decides about the jobs after those that have ended.
    pub(super) fn follow_all(&mut self, context: &mut EntryContext<'_>) {
        let mut changed = self.rewire();
        self.end_workflows(context);
        if self.level < Level::JOINS {
            return self.executions.unbegun.clear();
        }
        self.skip_after_unbegun(context);
        let mut touched = changed.clone();
        loop {
            while let Some((job, end)) = self.workflows.ends.pop_front() {
                let (parents, run_on) = (self.parents(&job), self.run_on(&job));
                let decision = self.workflows.join(&job).add(&parents, run_on, &end);
                self.decide_child(context, &job, decision);
                touched.insert(job);
            }
            self.end_workflows(context);
            if !self.workflows.ends.is_empty() {
                continue;
            }
            self.skip_after_unbegun(context);
            let Some(job) = touched.pop_first() else { return };
            let parents = self.parents(&job);
            let mut incomplete = self.workflows.join(&job).incomplete(changed.remove(&job));
            // A run is only behind if a newer one has arrived.
            let max =
                if incomplete.is_empty() { usize::MAX } else { limit(Limit::JoinRuns, OPEN_MAX) };
            incomplete.retain(|runs| !runs.values().any(|run| self.goes_on_before(&job, *run)));
            while let Some(runs) =
                incomplete.pop_first().or_else(|| self.workflows.join(&job).beyond(&parents, max))
            {
                let decision = self.workflows.join(&job).give_up(&parents, &runs);
                self.decide_child(context, &job, decision);
            }
        }
    }

    /// All jobs after a run that did not begin get a record.
    fn skip_after_unbegun(&mut self, context: &mut EntryContext<'_>) {
        for id in std::mem::take(&mut self.executions.unbegun) {
            let Some(row) = self.executions.get(id) else { continue };
            let time = row.span.map_or(self.workflows.time_of(row), |span| span.last);
            for job in self.jobs_after(&row.job) {
                let record = self.pass_child(context, &job, id, "its first job");
                self.workflows.inherited.insert(record, (time, Runs::new()));
            }
        }
    }

    /// Returns whether a job before `job` is active or undecided in this run of a first job.
    fn goes_on_before(&self, job: &JobName, run: ExecutionId) -> bool {
        let descends = |row: &ExpectedExecution| {
            let inherited = self.workflows.inherited.get(&row.group);
            inherited.is_some_and(|(_, runs)| runs.values().any(|own| *own == run))
        };
        self.ancestors(job).into_iter().any(|name| {
            self.jobs.get(name).is_some_and(|job| self.executions.open_of(job).any(descends))
                || self.workflows.joins.get(name).is_some_and(|join| join.waits_with(run))
        })
    }

    fn decide_child(
        &mut self,
        context: &mut EntryContext<'_>,
        job: &JobName,
        it: Option<Decision>,
    ) {
        let Some(Decision { may_run, cause }) = it.filter(|_| !self.declined.has(job)) else {
            return;
        };
        let run = match may_run {
            true => self.start_child(context, job, cause.run),
            false => self.pass_child(context, job, cause.run, "its parent"),
        };
        self.workflows.inherited.insert(run, (cause.time, cause.runs.clone()));
        if self.executions.get(run).is_some_and(|row| row.outcome == Outcome::Skipped) {
            self.pass_on(&End { job: job.clone(), run, ..cause });
        }
    }
}
