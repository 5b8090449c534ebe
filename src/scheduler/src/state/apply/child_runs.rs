//! Runs of child jobs from [`Level::JOINS`] on: what follows when a job ends or does not run.
//!
//! A command only lists the runs that it ends. At the end of the log entry each end goes to the
//! [`Join`] of each child. A child that is skipped has ended too, so the same entry reaches all
//! jobs after it, in a loop and not by recursion.
//!
//! **Invariants**
//! - A workflow with one first job gives each of its jobs one record for each run of that job.
//!   Only runs by hand, results that arrive after a skip, and changed parents add further ones.
//! - `joins` has no empty entry. `newest_runs` holds only jobs that have or had children.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::jobs::execution::{Execution, Outcome, Trigger};
use crate::jobs::lineage::{Lineage, Origins};
use crate::jobs::options::RunOn;
use crate::jobs::run_details::RunRequest;
use crate::jobs::run_status::{Group, JobStatus};
use crate::jobs::run_values::Values;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::command_result::Rows;
use crate::state::joins::{Decision, End, Ending, Join, OPEN_RUNS_MAX};
use crate::state::level::Level;
use crate::state::turn::{Cause, Turn};
use crate::time::Wall;

/// Ends of runs, as commands report them.
impl State {
    /// Notes the end of the run `group`, of which `row` is an execution.
    pub(super) fn follow(&mut self, turn: &mut Turn, row: &Execution, group: Group) {
        if self.level < Level::JOINS {
            return self.follow_unmatched(turn, &row.job, group);
        }
        if !self.end_for_backfill(row, group.status() == JobStatus::Success) {
            return;
        }
        note_results(turn, row, group);
        let ending = match group.status() {
            JobStatus::Success => Ending::Succeeded,
            JobStatus::PartiallyFailed => Ending::PartiallyFailed,
            JobStatus::Failed | JobStatus::Untriggered => Ending::Failed,
        };
        if let Some(end) = self.end_of(row, ending) {
            self.pass_on(turn, &end);
        }
    }

    /// Notes that the run of `row`, which had counted as failed, has succeeded. Children that
    /// require a success are decided again; others keep a decision that was made.
    pub(super) fn follow_late(&mut self, turn: &mut Turn, row: &Execution, group: Group) {
        if self.level < Level::JOINS {
            return self.follow_late_unmatched(turn, &row.job, group);
        }
        if !self.end_for_backfill(row, true) {
            return;
        }
        note_results(turn, row, group);
        let Some(end) = self.end_of(row, Ending::Succeeded) else { return };
        let (again, others): (Vec<JobName>, Vec<JobName>) =
            self.children_of(&row.job).cloned().partition(|it| self.run_on(it) == RunOn::Success);
        for child in &others {
            self.edit_join(child, |join| join.amend(end.run));
        }
        if !is_planted(Fault::LateSuccessStartsNoChild) {
            self.reopen(&row.job, &again, &end.lineage.origins);
            turn.ends.extend(again.into_iter().map(|child| (child, end.clone())));
        }
    }

    /// Notes that a waiting run has ended before it got a node. For a child that is a failure,
    /// since jobs before it have run.
    pub(super) fn follow_unstarted(&mut self, turn: &mut Turn, row: &Execution, ending: Ending) {
        // `follow_all` finds scheduled times that did not run by their records.
        if self.level < Level::JOINS || row.trigger == Trigger::Schedule {
            return;
        }
        // The children of a repeat have been decided in an earlier round.
        if !self.end_for_backfill(row, false) || row.course.workflow.is_some() {
            return;
        }
        if self.parents_of(&row.job).is_empty() {
            turn.unstarted.insert(row.id);
        } else if let Some(end) = self.end_of(row, ending) {
            self.pass_on(turn, &end);
        }
    }

    /// Lets a run by hand of a child count for the newest runs of its first jobs.
    pub(super) fn join_newest(&mut self, turn: &Turn, job: &JobName, rows: Rows) {
        if self.level < Level::JOINS || self.is_first(job) || !self.open.contains_key(&rows.first) {
            return;
        }
        let lineage = Arc::new(self.newest_lineage(job, turn.stamp));
        for id in rows.ids() {
            if let Some(row) = self.open.get_mut(&id) {
                Arc::make_mut(row).course.lineage = Some(Arc::clone(&lineage));
            }
        }
        let children: Vec<JobName> = self.children_of(job).cloned().collect();
        self.reopen(job, &children, &lineage.origins);
    }

    /// Returns the end of a run for the children of its job; `None` if no job ever needed it.
    fn end_of(&mut self, row: &Execution, ending: Ending) -> Option<End> {
        let (job, run, time) = (&row.job, row.group, row.time());
        if !self.children.contains_key(job) && !self.newest_runs.contains_key(job) {
            return None;
        }
        // The job may have got other first jobs since the run began.
        let own = row.course.lineage.as_ref().map(|lineage| &lineage.origins);
        let origin = |first: &JobName| {
            let known = own.and_then(|own| own.get(first).copied());
            (first.clone(), known.unwrap_or_else(|| self.run_before(first, run)))
        };
        let lineage = Lineage::new(time, self.firsts_of(job).iter().map(origin).collect());
        Some(self.end(job, run, ending, Arc::new(lineage)))
    }

    /// Returns the run of `first` for which `run` counts if it does not descend from one: the last
    /// ended run, unless that began later. All such older runs count for one without an id.
    fn run_before(&self, first: &JobName, run: ExecutionId) -> ExecutionId {
        Some(self.newest_run(first).0).filter(|newest| *newest <= run).unwrap_or_default()
    }

    /// Returns an end. That of a first job begins a run of its workflows.
    fn end(&mut self, job: &JobName, run: ExecutionId, ending: Ending, of: Arc<Lineage>) -> End {
        if !self.is_first(job) {
            return End { job: job.clone(), run, ending, lineage: of };
        }
        if self.newest_runs.get(job).is_none_or(|(newest, _)| *newest < run) {
            self.newest_runs.insert(job.clone(), (run, of.time));
        }
        End { job: job.clone(), run, ending, lineage: Arc::new(Lineage::first(job, run, of.time)) }
    }

    fn pass_on(&self, turn: &mut Turn, end: &End) {
        turn.ends.extend(self.children_of(&end.job).map(|child| (child.clone(), end.clone())));
    }

    /// Makes the joins after `job` wait for another end of it, which goes to `children`, and for
    /// the jobs that will be decided again because of that end.
    fn reopen(&mut self, job: &JobName, children: &[JobName], origins: &Origins) {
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
            if self.parents_of(&child).iter().all(will_end) && again.insert(child.clone()) {
                edges.extend(self.children_of(&child).map(|next| (child.clone(), next.clone())));
            }
        }
    }

    /// Returns the run of a child for `time` that waits for parents, or else the oldest one: its
    /// time, and these parents.
    pub(crate) fn awaited_parents(
        &self,
        job: &JobName,
        time: Option<Wall>,
    ) -> Option<(Wall, Vec<JobName>)> {
        self.joins.get(job)?.awaited(&self.parents(job), time)
    }

    fn run_on(&self, job: &JobName) -> RunOn {
        self.jobs.get(job).map(|job| job.spec.rules().run_on).unwrap_or_default()
    }

    fn edit_join<T>(&mut self, job: &JobName, edit: impl FnOnce(&mut Join) -> T) -> T {
        let mut join = self.joins.remove(job).unwrap_or_default();
        let result = edit(Arc::make_mut(&mut join));
        if !join.is_empty() {
            self.joins.insert(job.clone(), join);
        }
        result
    }
}

/// Keeps the results of a run on one node for the children of its job.
fn note_results(turn: &mut Turn, row: &Execution, group: Group) {
    if let (Some(results), (1, 0)) = (&row.course.results, (group.succeeded, group.failed)) {
        turn.results.insert(row.group, Arc::clone(results));
    }
}

/// Decisions about children, at the end of a log entry.
impl State {
    /// Decides about the children of all jobs that have ended or changed in this entry.
    pub(super) fn follow_all(&mut self, turn: &mut Turn) {
        // The joins to look through, and whether their newest run may be incomplete too.
        let mut touched = BTreeMap::new();
        for (job, has_other_parents) in self.update_firsts() {
            if self.joins.contains_key(&job) {
                let parents = self.parents(&job);
                let ends = self.edit_join(&job, |join| join.rewire(&parents, has_other_parents));
                turn.ends.extend(ends.into_iter().map(|end| (job.clone(), end)));
                touched.insert(job, true);
            }
        }
        self.advance_runs(turn);
        if self.level < Level::JOINS || self.children.is_empty() {
            return;
        }
        let mut seen = self.skip_after_unstarted(turn, 0);
        loop {
            while let Some((child, end)) = turn.ends.pop_front() {
                let (parents, run_on) = (self.parents(&child), self.run_on(&child));
                if let Some(decision) = self.edit_join(&child, |it| it.add(&parents, run_on, end)) {
                    self.carry_out_decision(turn, &child, decision);
                }
                if !parents.shared().is_empty() {
                    touched.entry(child).or_insert(false);
                }
            }
            // A child that starts can replace a run of its own, which ends it.
            self.advance_runs(turn);
            if !turn.ends.is_empty() {
                continue;
            }
            // A child that starts can replace a waiting run from before it had parents.
            seen = self.skip_after_unstarted(turn, seen);
            let Some((job, all)) = touched.pop_first() else { return };
            self.give_up_runs(turn, &job, all);
        }
    }

    /// Gives a record to all jobs after a first job that did not start. Nothing has run, so nothing
    /// follows, whatever `run_on` says. Reads the changes of the history after the first `seen`,
    /// and returns how many are seen then.
    fn skip_after_unstarted(&self, turn: &mut Turn, seen: usize) -> usize {
        let unstarted = turn.changes[seen..].iter().filter_map(|change| {
            let Change::Put(row) = change else { return None };
            let is_scheduled = row.trigger == Trigger::Schedule
                && row.node.is_none()
                && row.course.workflow.is_none()
                && matches!(row.outcome, Outcome::Skipped | Outcome::Missed | Outcome::Cancelled);
            let counts = is_scheduled || turn.unstarted.contains(&row.id);
            (counts && self.children.contains_key(&row.job)).then(|| Arc::clone(row))
        });
        for row in unstarted.collect::<Vec<_>>() {
            let times = row.span.map(|span| format!(" {} times", span.count)).unwrap_or_default();
            let reason = format!("its first job {} was {}{times}", row.job, row.outcome.as_str());
            let time = row.span.map_or(row.time(), |span| span.last);
            let lineage = Some(Arc::new(Lineage::new(time, Origins::new())));
            let cause = Cause { after: Some(row.id), lineage, request: None };
            for name in self.parents_first(std::iter::once(&row.job)).iter().skip(1) {
                if let Some(job) = self.jobs.get(name) {
                    turn.pass_child(
                        self.retimed(job).as_ref().unwrap_or(job),
                        cause.clone(),
                        &reason,
                    );
                }
            }
        }
        turn.changes.len()
    }

    /// Starts or skips a child.
    fn carry_out_decision(&mut self, turn: &mut Turn, child: &JobName, decision: Decision) {
        self.update_times(child);
        let Some(job) = self.jobs.get(child).cloned() else { return };
        let Decision { refusal, after, lineage, if_skipped } = decision;
        let inherited = Some(Arc::clone(&lineage)).filter(|_| !is_planted(Fault::TimeNotInherited));
        let rules = job.spec.rules();
        let request = turn.results.get(&after).filter(|_| rules.parents.len() == 1).map(|inputs| {
            let (params, inputs) =
                (rules.params.with_defaults(Values::new()), Values::clone(inputs));
            Arc::new(RunRequest::new(params, inputs))
        });
        let cause = Cause { after: Some(after), lineage: inherited, request };
        let record = match refusal {
            Some(reason) => Some(turn.pass_child(&job, cause, &reason)),
            None => self.start_child(turn, &job, cause),
        };
        if let Some(record) = record.filter(|_| !is_planted(Fault::SkipNotPassedOn)) {
            let end = self.end(child, record, if_skipped, lineage);
            self.pass_on(turn, &end);
        }
    }

    /// Skips the runs of a child for which a parent cannot end any more, and those beyond
    /// [`OPEN_RUNS_MAX`].
    fn give_up_runs(&mut self, turn: &mut Turn, job: &JobName, all: bool) {
        let overtaken = self.joins.get(job).map(|join| join.overtaken(all)).unwrap_or_default();
        if overtaken.is_empty() {
            return;
        }
        let parents = self.parents(job);
        for key in self.finished_before(job, overtaken) {
            let reason = |parent: &JobName| {
                let firsts: Vec<&str> = key.keys().map(JobName::as_str).collect();
                format!("its parent {parent} has no result for this run of {}", firsts.join(", "))
            };
            if let Some(decision) = self.edit_join(job, |it| it.give_up(&parents, &key, reason)) {
                self.carry_out_decision(turn, job, decision);
            }
        }
        while let Some(key) = self.joins.get(job).and_then(|join| join.surplus(&parents)) {
            let reason = |parent: &JobName| {
                format!("its parent {parent} is more than {OPEN_RUNS_MAX} runs behind the others")
            };
            if let Some(decision) = self.edit_join(job, |it| it.give_up(&parents, &key, reason)) {
                self.carry_out_decision(turn, job, decision);
            }
        }
    }

    /// Returns those of the runs `keys` for which no job before `job` is active or undecided. The
    /// search goes upwards, and ends as soon as it has found them all.
    fn finished_before(&self, job: &JobName, mut keys: Vec<Origins>) -> Vec<Origins> {
        let mut earlier: Vec<&JobName> = self.parents_of(job).iter().collect();
        let mut seen: BTreeSet<&JobName> = earlier.iter().copied().collect();
        let mut next = 0;
        while let Some(name) = earlier.get(next).copied().filter(|_| !keys.is_empty()) {
            next += 1;
            let rows = self.jobs.get(name).into_iter().flat_map(|job| self.open_of(job));
            let lineages = rows.filter_map(|row| row.course.lineage.as_ref());
            let active: BTreeSet<ExecutionId> = lineages
                .flat_map(|lineage| lineage.origins.values().copied())
                .chain(self.joins.get(name).into_iter().flat_map(|join| join.pending()))
                .collect();
            keys.retain(|key| !key.values().any(|run| active.contains(run)));
            earlier.extend(self.parents_of(name).iter().filter(|parent| seen.insert(parent)));
        }
        keys
    }
}

/// The upgrade of a cluster.
impl State {
    /// Converts the workflows in progress when the cluster reaches [`Level::JOINS`].
    ///
    /// Runs from before have no lineage. One that was created after the last ended run of a first
    /// job counts for that run, and all older ones for one run before it. So ends that an earlier
    /// failure has left behind never meet the next run, and a workflow in progress continues.
    pub(super) fn begin_joins(&mut self, turn: &mut Turn) {
        let is_of_child = |row: &&Arc<Execution>| !self.is_first(&row.job);
        let rows = self.open.values().chain(self.lost.values()).filter(is_of_child);
        let guess = |row: &Arc<Execution>| (row.id, self.guess(&row.job, row.group, row.due));
        for (id, lineage) in rows.map(guess).collect::<Vec<_>>() {
            if let Some(row) = self.open.get_mut(&id).or_else(|| self.lost.get_mut(&id)) {
                Arc::make_mut(row).course.lineage = Some(lineage);
            }
        }
        for job in self.firsts.keys().cloned().collect::<Vec<_>>() {
            let newest = |first: &JobName| (first.clone(), self.newest_run(first).0);
            let decided = self.parents(&job).shared().iter().map(newest).collect();
            self.edit_join(&job, |join| *join = Join::after(decided));
        }
        for (child, ends) in std::mem::take(&mut self.met) {
            let has_failed = self.run_on(&child) == RunOn::Failure;
            for (job, run) in ends {
                let ending = if has_failed { Ending::Failed } else { Ending::Succeeded };
                // The child gets the time of a parent that ends later.
                let lineage = self.guess(&job, run, Wall::EPOCH);
                turn.ends.push_back((child.clone(), End { job, run, ending, lineage }));
            }
        }
    }

    /// Returns the lineage of a run from before the upgrade.
    fn guess(&self, job: &JobName, run: ExecutionId, time: Wall) -> Arc<Lineage> {
        let origin = |first: &JobName| (first.clone(), self.run_before(first, run));
        Arc::new(Lineage::new(time, self.firsts_of(job).iter().map(origin).collect()))
    }
}
