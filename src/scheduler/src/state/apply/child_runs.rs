//! Runs of child jobs from [`Level::JOINS`] on: what follows when a job ends or does not run.
//!
//! A command only lists the runs that it ends. At the end of the log entry each end goes to the
//! join of each child. A child that is skipped has ended too, so the same entry reaches all
//! jobs after it, in a loop and not by recursion.
//!
//! **Invariants**
//! - A workflow with one first job gives each of its jobs one record for each run of that job.
//!   Only runs by hand, results that arrive after a skip, and changed parents add further ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::{Concurrency, Job};
use crate::model::lineage::{Lineage, Origins, Purpose};
use crate::model::options::RunOn;
use crate::model::run_details::RunRequest;
use crate::model::run_status::{Group, JobStatus};
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::admission::Admission;
use crate::state::command_result::{Fate, Rows};
use crate::state::flows::joins::{Decision, End, Ending, OPEN_RUNS_MAX};
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::level::Level;
use crate::time::Wall;

/// Ends of runs, as commands report them.
impl State {
    /// Notes the end of the run `group`, of which `execution` is an execution.
    pub(super) fn follow(&mut self, turn: &mut Turn, execution: &Execution, group: Group) {
        if self.level < Level::JOINS {
            return self.follow_unmatched(turn, &execution.job, group);
        }
        note_results(turn, execution, group);
        // No child may follow this run, and then it gets no end.
        self.keep_results(turn, execution);
        // A rerun for some nodes has done its part, even if the other nodes are still missing.
        let has_done_part =
            (1..=group.succeeded as usize).contains(&execution.required_nodes().len());
        if !self.end_for_backfill(
            turn,
            execution,
            has_done_part || group.status() == JobStatus::Success,
        ) {
            return;
        }
        let ending = match group.status() {
            JobStatus::Success => Ending::Succeeded,
            JobStatus::PartiallyFailed => Ending::PartiallyFailed,
            JobStatus::Failed | JobStatus::Untriggered => Ending::Failed,
        };
        if let Some(end) = self.end_of(turn, execution, ending) {
            self.pass_on(turn, &end);
        }
    }

    /// Notes that the run of `execution`, which had counted as failed, has succeeded. Children that
    /// require a success are decided again; others keep a decision that was made.
    pub(super) fn follow_late(&mut self, turn: &mut Turn, execution: &Execution, group: Group) {
        if self.level < Level::JOINS {
            return self.follow_late_unmatched(turn, &execution.job, group);
        }
        if !self.end_for_backfill(turn, execution, true) {
            return;
        }
        note_results(turn, execution, group);
        let Some(end) = self.end_of(turn, execution, Ending::Succeeded) else { return };
        let (again, others): (Vec<JobName>, Vec<JobName>) = self
            .children_of(&execution.job)
            .cloned()
            .partition(|it| self.run_on(it) == RunOn::Success);
        for child in &others {
            self.flows.edit_join(child, |join| join.amend(end.run));
        }
        self.flows.reopen(&execution.job, &again, &end.lineage.origins, &self.catalog);
        turn.ends.extend(again.into_iter().map(|child| (child, end.clone())));
    }

    /// Notes that a waiting run has ended before it got a node. For a child that is a failure,
    /// since jobs before it have run.
    pub(super) fn follow_unstarted(
        &mut self,
        turn: &mut Turn,
        execution: &Execution,
        ending: Ending,
    ) {
        // `follow_all` finds scheduled times that did not run by their records. The round that a
        // rerun begins keeps the trigger of its run, but has to be counted.
        let is_scheduled = execution.trigger == Trigger::Schedule && execution.backfill().is_none();
        if self.level < Level::JOINS || is_scheduled {
            return;
        }
        // The children of a repeat have been decided in an earlier round.
        if !self.end_for_backfill(turn, execution, false) || execution.course.workflow.is_some() {
            return;
        }
        if self.catalog.parents_of(&execution.job).is_empty() {
            turn.unstarted.insert(execution.id);
        } else if let Some(end) = self.end_of(turn, execution, ending) {
            self.pass_on(turn, &end);
        }
    }

    /// Lets a run by hand of a child count for the newest runs of its first jobs.
    pub(super) fn join_newest(&mut self, turn: &Turn, job: &JobName, rows: Rows) {
        if self.level < Level::JOINS
            || self.flows.is_first(job)
            || !self.runs.open().contains_key(&rows.first)
        {
            return;
        }
        let lineage = Arc::new(self.newest_lineage(job, turn.stamp));
        rows.ids().for_each(|id| self.runs.set_lineage(id, Arc::clone(&lineage)));
        self.give_results(job, rows);
        let children: Vec<JobName> = self.children_of(job).cloned().collect();
        self.flows.reopen(job, &children, &lineage.origins, &self.catalog);
    }

    /// Gives a manual run of a child the kept results of its only parent, if they are of its time.
    pub(super) fn give_results(&mut self, job: &JobName, rows: Rows) {
        let [parent] = self.catalog.parents_of(job) else { return };
        let Some((time, results)) = self.flows.results().get(parent).cloned() else { return };
        for id in rows.ids() {
            self.runs.edit(id, |execution: &mut Execution| {
                let request = execution.course.request.as_ref();
                if execution.time() == time && request.is_none_or(|it| it.inputs.is_empty()) {
                    let request = Arc::make_mut(execution.course.request.get_or_insert_default());
                    request.inputs = Values::clone(&results);
                }
            });
        }
    }

    /// Keeps the results of an ended run, if a manual run of a child would now be for its time.
    fn keep_results(&mut self, turn: &Turn, execution: &Execution) {
        let (job, time) = (&execution.job, execution.time());
        let has_one_parent = |child: &JobName| self.catalog.parents_of(child).len() == 1;
        let results = turn.results.get(&execution.group);
        let results = results.filter(|_| self.children_of(job).any(has_one_parent));
        if self.level >= Level::KEPT_RESULTS
            && (results.is_some() || self.flows.results().contains_key(job))
            && self.job_of(execution).is_some()
            && self.newest_lineage(job, turn.stamp).time == time
        {
            self.flows.set_results(job, results.map(|it| (time, Arc::clone(it))));
        }
    }

    /// Returns the time of a child's run by hand, if it could replace a run for a later one.
    pub(super) fn time_of_manual_child(
        &self,
        turn: &Turn,
        job: &Job,
        trigger: Trigger,
    ) -> Option<Wall> {
        let replaces = trigger == Trigger::Manual && job.spec.concurrency == Concurrency::Replace;
        (replaces && job.spec.is_child())
            .then(|| self.newest_lineage(&job.spec.name, turn.stamp).time)
    }

    /// Returns the end of a run for the children of its job; `None` if no job ever needed it.
    fn end_of(&mut self, turn: &Turn, execution: &Execution, ending: Ending) -> Option<End> {
        let (job, run, time) = (&execution.job, execution.group, execution.time());
        if !self.flows.children().contains_key(job) && !self.flows.newest_runs().contains_key(job) {
            return None;
        }
        // The job may have got other first jobs since the run began.
        let own = execution.course.lineage.as_ref().map(|lineage| &lineage.origins);
        let origin = |first: &JobName| {
            let known = own.and_then(|own| own.get(first).copied());
            // A child that is rerun for an old time belongs to no run of its first job.
            let is_apart =
                self.rerun_time(execution).is_some() && self.newest_run(first).1 != Some(time);
            (
                first.clone(),
                known.unwrap_or_else(|| if is_apart { run } else { self.run_before(first, run) }),
            )
        };
        let mut lineage = Lineage::new(time, self.firsts_of(job).iter().map(origin).collect());
        lineage.purpose = self.purpose_for_children(turn, execution);
        lineage.is_variant = self.is_variant(execution);
        let inherited = execution.course.lineage.iter().flat_map(|it| &it.spared);
        lineage.spared.extend(
            execution.course.request.iter().flat_map(|it| &it.spared).chain(inherited).cloned(),
        );
        self.spare_in_doubt(execution, &mut lineage.spared);
        lineage.also_for = execution.times().skip(1).collect();
        let end = self.flows.end(job, run, ending, Arc::new(lineage));
        self.keep_results(turn, execution);
        Some(end)
    }

    /// Spares the jobs after a run that a lost cluster may have run for its time. The plans of
    /// other runs have done so already, or have the consent of their user.
    fn spare_in_doubt(&self, execution: &Execution, spared: &mut Vec<JobName>) {
        let lacks_consent = match execution.course.request.as_deref() {
            // The plan of a rerun leaves out the children that its role cannot run.
            Some(request) if request.rerun.is_some() => request.spares_lost,
            _ => execution.purpose() == Purpose::Manual,
        };
        let time = execution.time();
        if !lacks_consent || self.gaps().iter().all(|gap| gap.until < time) {
            return;
        }
        let is_in_doubt = |job: &Arc<Job>| {
            let is_done = job.status == JobStatus::Success && job.status_time == time;
            !is_done && self.gaps_of(job).any(|gap| gap.is_unfinished(&job.spec.name, time))
        };
        let known = BTreeSet::from_iter(spared.iter().cloned());
        let later = self.with_descendants([&execution.job].into_iter()).into_iter().skip(1);
        // A handler follows each failure.
        spared.extend(later.filter(|it| {
            !known.contains(it)
                && self.run_on(it) != RunOn::Failure
                && self.job(it).is_some_and(is_in_doubt)
        }));
    }

    fn purpose_for_children(&self, turn: &Turn, execution: &Execution) -> Purpose {
        match (execution.is_rerun(), turn.repairs.contains(&execution.group)) {
            _ if self.level < Level::VERDICTS => Purpose::default(),
            (true, true) => Purpose::Repair,
            (true, false) => Purpose::Rerun,
            (false, _) => execution.purpose(),
        }
    }

    /// Returns the newest run of a first job that has ended, with its time if that is known.
    pub(crate) fn newest_run(&self, first: &JobName) -> (ExecutionId, Option<Wall>) {
        if let Some((run, time)) = self.flows.newest_runs().get(first) {
            return (*run, Some(*time));
        }
        let last = self.job(first).and_then(|job| job.last_group);
        (last.map(|group| group.id).unwrap_or_default(), None)
    }

    /// Returns whether `job` can still match the end of `parent` from one run of a first job.
    pub(crate) fn join_holds(
        &self,
        (job, parent): (&JobName, &JobName),
        origin: (&JobName, ExecutionId),
    ) -> bool {
        self.flows.joins().get(job).is_some_and(|join| join.holds(parent, origin, self.run_on(job)))
    }

    /// Returns the lineage of a run of `job` that counts for the newest runs of its first jobs.
    fn newest_lineage(&self, job: &JobName, now: Wall) -> Lineage {
        let firsts = self.firsts_of(job);
        let runs = || firsts.iter().map(|first| (first, self.newest_run(first)));
        Lineage::new(
            runs().filter_map(|(_, (_, time))| time).max().unwrap_or(now),
            runs().map(|(first, (run, _))| (first.clone(), run)).collect(),
        )
    }

    /// Returns the run of `first` for which `run` counts if it does not descend from one: the last
    /// ended run, unless that began later. All such older runs count for one without an id.
    pub(super) fn run_before(&self, first: &JobName, run: ExecutionId) -> ExecutionId {
        Some(self.newest_run(first).0).filter(|newest| *newest <= run).unwrap_or_default()
    }

    fn pass_on(&self, turn: &mut Turn, end: &End) {
        let only = turn.followers.remove(&end.run);
        let children = only.unwrap_or_else(|| self.children_of(&end.job).cloned().collect());
        turn.ends.extend(children.into_iter().map(|child| (child, end.clone())));
    }

    pub(super) fn run_on(&self, job: &JobName) -> RunOn {
        self.job(job).map(|job| job.spec.rules().run_on).unwrap_or_default()
    }
}

/// Keeps the results of a run on one node for the children of its job.
fn note_results(turn: &mut Turn, execution: &Execution, group: Group) {
    if let (Some(results), (1, 0)) = (&execution.course.results, (group.succeeded, group.failed)) {
        turn.results.insert(execution.group, Arc::clone(results));
    }
}

/// Decisions about children, at the end of a log entry.
impl State {
    /// Decides about the children of all jobs that have ended or changed in this entry.
    pub(super) fn follow_all(&mut self, turn: &mut Turn) {
        // The joins to look through, and whether their newest run may be incomplete too.
        let mut touched = BTreeMap::new();
        for (job, has_other_parents) in self.update_firsts(turn) {
            if self.flows.joins().contains_key(&job) {
                let parents = self.parents(&job);
                let ends =
                    self.flows.edit_join(&job, |join| join.rewire(&parents, has_other_parents));
                turn.ends.extend(ends.into_iter().map(|end| (job.clone(), end)));
                touched.insert(job, true);
            }
        }
        self.advance_runs(turn);
        if self.level < Level::JOINS || self.flows.children().is_empty() {
            return;
        }
        let mut seen = self.skip_after_unstarted(turn, 0);
        loop {
            while let Some((child, mut end)) = turn.ends.pop_front() {
                let (parents, run_on) = (self.parents(&child), self.run_on(&child));
                let in_doubt = Some(end.run).filter(|run| {
                    self.level >= Level::RECORDED_WORK && turn.in_doubt.contains(run)
                });
                end.is_in_doubt |= in_doubt.is_some();
                if let Some(mut decision) =
                    self.flows.edit_join(&child, |it| it.add(&parents, run_on, end))
                {
                    // A skip can name a parent that has ended in an earlier entry. The lost cluster
                    // may have decided this run all the same, and started the jobs after it.
                    decision.after = in_doubt.unwrap_or(decision.after);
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
            let Change::Put(execution) = change else { return None };
            let is_scheduled = execution.trigger == Trigger::Schedule
                && execution.node.is_none()
                && execution.course.workflow.is_none()
                && matches!(
                    execution.outcome,
                    Outcome::Skipped | Outcome::Missed | Outcome::Cancelled
                );
            let counts = is_scheduled || turn.unstarted.contains(&execution.id);
            (counts && self.flows.children().contains_key(&execution.job))
                .then(|| Arc::clone(execution))
        });
        for execution in unstarted.collect::<Vec<_>>() {
            let times =
                execution.span.map(|span| format!(" {} times", span.count)).unwrap_or_default();
            let reason = format!(
                "its first job {} was {}{times}",
                execution.job,
                execution.outcome.as_str()
            );
            let time = execution.span.map_or(execution.time(), |span| span.last);
            let mut lineage = Lineage::new(time, Origins::new());
            lineage.purpose = self.purpose_for_children(turn, &execution);
            let lineage = Some(Arc::new(lineage));
            let cause = Cause { after: Some(execution.id), lineage, request: None };
            for name in self.flows.parents_first(std::iter::once(&execution.job)).iter().skip(1) {
                if let Some(job) = self.job(name) {
                    turn.pass_child(
                        self.catalog.retimed(job).as_ref().unwrap_or(job),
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
        let Some(job) = self.job(child).cloned() else { return };
        let Decision { refusal, mut after, lineage, if_skipped, in_doubt } = decision;
        let rules = job.spec.rules();
        // The lost cluster cannot have run the job for a time after the recovery.
        if let Some(run) = in_doubt
            && Some(lineage.time) <= self.in_doubt_until(&job)
        {
            if !turn.in_doubt.contains(&after) {
                turn.in_doubt.insert(run);
                after = run;
            }
            // A rerun of another parent may have been planned while the job had no record.
            if rules.parents.len() > 1 && self.has_reruns() {
                self.spare(turn, child, lineage.time);
            }
        }
        let request = turn.results.get(&after).filter(|_| rules.parents.len() == 1).map(|inputs| {
            let (params, inputs) =
                (rules.params.with_defaults(Values::new()), Values::clone(inputs));
            Arc::new(RunRequest::new(params, inputs))
        });
        let cause = Cause { after: Some(after), lineage: Some(Arc::clone(&lineage)), request };
        let execution = match refusal {
            Some(reason) => Some(turn.pass_child(&job, cause, &reason)),
            None => self.start_child(turn, &job, cause),
        };
        if let Some(execution) = execution {
            let end = self.flows.end(child, execution, if_skipped, lineage);
            self.pass_on(turn, &end);
        }
    }

    /// Skips the runs of a child for which a parent cannot end any more, and those beyond
    /// [`OPEN_RUNS_MAX`].
    fn give_up_runs(&mut self, turn: &mut Turn, job: &JobName, all: bool) {
        let overtaken =
            self.flows.joins().get(job).map(|join| join.overtaken(all)).unwrap_or_default();
        if overtaken.is_empty() {
            return;
        }
        let parents = self.parents(job);
        for key in self.finished_before(job, overtaken) {
            let reason = |parent: &JobName| {
                let firsts: Vec<&str> = key.keys().map(JobName::as_str).collect();
                format!("its parent {parent} has no result for this run of {}", firsts.join(", "))
            };
            if let Some(decision) =
                self.flows.edit_join(job, |it| it.give_up(&parents, &key, reason))
            {
                self.carry_out_decision(turn, job, decision);
            }
        }
        while let Some(key) = self.flows.joins().get(job).and_then(|join| join.surplus(&parents)) {
            let reason = |parent: &JobName| {
                format!("its parent {parent} is more than {OPEN_RUNS_MAX} runs behind the others")
            };
            if let Some(decision) =
                self.flows.edit_join(job, |it| it.give_up(&parents, &key, reason))
            {
                self.carry_out_decision(turn, job, decision);
            }
        }
    }

    /// Returns those of the runs `keys` for which no job before `job` is active or undecided. The
    /// search goes upwards, and ends as soon as it has found them all.
    fn finished_before(&self, job: &JobName, mut keys: Vec<Origins>) -> Vec<Origins> {
        let mut earlier: Vec<&JobName> = self.catalog.parents_of(job).iter().collect();
        let mut seen: BTreeSet<&JobName> = earlier.iter().copied().collect();
        let mut next = 0;
        while let Some(name) = earlier.get(next).copied().filter(|_| !keys.is_empty()) {
            next += 1;
            let rows = self.job(name).into_iter().flat_map(|job| self.open_of(job));
            let lineages = rows.filter_map(|execution| execution.course.lineage.as_ref());
            let active: BTreeSet<ExecutionId> = lineages
                .flat_map(|lineage| lineage.origins.values().copied())
                .chain(self.flows.joins().get(name).into_iter().flat_map(|join| join.pending()))
                .collect();
            keys.retain(|key| !key.values().any(|run| active.contains(run)));
            earlier
                .extend(self.catalog.parents_of(name).iter().filter(|parent| seen.insert(parent)));
        }
        keys
    }

    /// Creates the run of a child whose parents allow it. Returns the record if its own rules skip
    /// it.
    pub(super) fn start_child(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        cause: Cause,
    ) -> Option<ExecutionId> {
        let spec = &job.spec;
        let rerun_for = cause.lineage.as_ref().filter(|it| it.purpose.is_rerun()).map(|it| it.time);
        let reason = if turn.follows_doubt(&cause) {
            MAY_HAVE_RUN.to_owned()
        } else if cause.lineage.as_ref().is_some_and(|it| it.spared.contains(&spec.name)) {
            let has = if self.level >= Level::SPARED_CHILDREN { "may have" } else { "has" };
            format!("it {has} run for this time before: cronclave rerun does what is missing")
        } else if spec.disabled {
            "the job is disabled".to_owned()
        } else if let Some(starts) = spec.starts_at.filter(|at| *at > turn.stamp) {
            format!("the job starts at {starts}")
        } else if let Some(expired) = spec.expires_at.filter(|at| *at < turn.stamp) {
            format!("the job has expired at {expired}")
        } else if let Some(rows) = self.open_child_of_backfill(turn, job, &cause) {
            return (rows.fate == Fate::Ends).then_some(rows.first);
        } else if let Admission::Skip(hold) = self.admit_run(turn, job, rerun_for) {
            hold.to_string()
        } else {
            let rows = self.open_waiting(turn, job, Trigger::Parent, turn.stamp, cause);
            return (rows.fate == Fate::Ends).then_some(rows.first);
        };
        Some(turn.pass_child(job, cause, &reason))
    }
}
