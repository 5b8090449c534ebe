//! The rules of the checker `workflows` for each end of a parent.
//!
//! - A run has succeeded if one attempt has succeeded on each of its nodes.
//! - A child with one parent, or with several root jobs as parents, is decided when a run of a
//!   parent ends. It is skipped if that end is not as its `run_on` says. Otherwise it runs once
//!   each parent has ended like that since its last run, and not before.
//! - A late success makes up for the failure of a job's last run. One that has started late does so
//!   for an older run too. The children of a time that is marked as done have followed the mark.
//! - No child starts without the end of a parent, or twice for one.
//!
//! The checker `steps` judges the children of reruns and backfills.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::{ExecutionId, JobName, LogIndex, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::WorkflowRuns;
use crate::check::model::actual::Actual;
use crate::check::model::child_runs::blamed_job;
use crate::check::terms::parents_of;
use crate::check::violations::Judge;

/// What the rules remember of earlier entries.
#[derive(Debug, Default)]
pub(super) struct Ends {
    runs: BTreeMap<ExecutionId, Run>,
    /// The run of each job that has ended last.
    last: BTreeMap<JobName, ExecutionId>,
    /// For a child with several parents: the entry of its last run, and the parents that have ended
    /// as it requires since. A child is missing while that is not known.
    met: BTreeMap<JobName, (LogIndex, BTreeSet<JobName>)>,
    /// The runs after which each version of a child has started.
    followed: BTreeSet<(JobName, Revision, ExecutionId)>,
    /// The times that were marked as done.
    marked: BTreeSet<(JobName, Wall)>,
}

/// The ended executions of one run.
#[derive(Debug, Default)]
struct Run {
    /// The first attempt of each.
    firsts: BTreeMap<ExecutionId, ExecutionId>,
    /// For each first attempt: whether it or one of its retries has succeeded.
    nodes: BTreeMap<ExecutionId, bool>,
    /// The times at which its lost executions were given up.
    lost: BTreeMap<ExecutionId, Wall>,
    has_begun: bool,
    has_late_start: bool,
    has_retry: bool,
    is_repair: bool,
    /// Whether it has succeeded, once it is over.
    result: Option<bool>,
}

/// What an entry has done to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Succeeded,
    Failed,
    LateSuccess,
    /// Any other change, for which these rules expect nothing.
    Other,
}

/// Returns whether an execution belongs to a rerun or a backfill, or is asked to have no children.
fn is_repair(execution: &Execution) -> bool {
    execution.is_rerun()
        || execution.backfill().is_some()
        || execution
            .course
            .request
            .as_ref()
            .is_some_and(|it| it.is_without_children || it.rerun.is_some() || !it.spared.is_empty())
        || execution.course.workflow.as_ref().is_some_and(|it| it.round > 1)
}

impl Run {
    fn add(&mut self, execution: &Execution) {
        let earlier = execution.course.after.filter(|_| execution.attempt > 1);
        let first = earlier.and_then(|it| self.firsts.get(&it).copied()).unwrap_or(execution.id);
        self.firsts.insert(execution.id, first);
        // A node that is left out does not fail its run.
        if execution.outcome != Outcome::Skipped {
            *self.nodes.entry(first).or_default() |= execution.outcome == Outcome::Succeeded;
        }
        self.has_late_start |=
            self.lost.get(&execution.id).is_some_and(|at| execution.not_before > *at);
        if execution.outcome == Outcome::Lost {
            self.lost.extend(execution.finished_at.map(|at| (execution.id, at)));
        }
        self.has_begun |= execution.node.is_some() || execution.started_at.is_some();
        self.has_retry |= execution.attempt > 1;
        self.is_repair |= is_repair(execution);
    }
}

impl Ends {
    /// No execution of a run is open any more.
    fn close(&mut self, job: &JobName, id: ExecutionId, level: Level) -> End {
        let Some(run) = self.runs.get_mut(&id).filter(|it| it.has_begun) else { return End::Other };
        let is_good = run.nodes.values().all(|it| *it);
        let earlier = run.result.replace(is_good);
        if earlier.is_none() || run.is_repair {
            self.last.insert(job.clone(), id);
        }
        let counts = self.last.get(job) == Some(&id)
            || (run.has_late_start && !run.has_retry && level >= Level::VERDICTS);
        match (earlier, is_good) {
            _ if run.is_repair || run.nodes.is_empty() => End::Other,
            (None, true) => End::Succeeded,
            (None, false) => End::Failed,
            (Some(false), true) if counts => End::LateSuccess,
            (Some(_), _) => End::Other,
        }
    }
}

impl WorkflowRuns {
    pub(super) fn check_ends(&mut self, judge: &mut Judge, actual: &Actual, index: LogIndex) {
        let (state, level) = (&actual.after, actual.before.level());
        let own = || actual.records.values().filter(|it| it.course.step.is_none());
        let mut changed = BTreeMap::new();
        for execution in own().filter(|it| !it.outcome.is_open()) {
            self.ends.runs.entry(execution.group).or_default().add(execution);
            self.ends
                .marked
                .extend(execution.mark().map(|_| (execution.job.clone(), execution.time())));
            changed.insert(execution.group, execution);
        }
        let mut ends: BTreeMap<JobName, Vec<(&Execution, End)>> = BTreeMap::new();
        for (run, execution) in changed {
            let job = state.job(&execution.job).filter(|it| it.created == execution.job_created);
            let is_open = job.is_some_and(|job| state.open_of(job).any(|it| it.group == run));
            let end = if is_open || job.is_none() {
                End::Other
            } else {
                let is_marked =
                    self.ends.marked.contains(&(execution.job.clone(), execution.time()));
                match self.ends.close(&execution.job, run, level) {
                    End::LateSuccess if is_marked => End::Other,
                    end @ (End::Succeeded | End::Failed | End::LateSuccess | End::Other) => end,
                }
            };
            for child in self.children_of(&execution.job) {
                ends.entry(child.clone()).or_default().push((execution, end));
            }
        }
        let is_new = |it: &Execution| {
            it.trigger == Trigger::Parent && it.id == it.group && it.id.claim == index
        };
        let new = Vec::from_iter(own().map(|it| &**it).filter(|it| is_new(it)));
        for execution in new.iter().filter(|it| it.outcome.is_open() && !is_repair(it)) {
            // A change of parents, or an upgrade, lets earlier ends count anew.
            let has_cause = ends.contains_key(&execution.job)
                || level != state.level()
                || self.parents.values().any(|it| it.1 == index);
            let after = execution.course.after.unwrap_or_default();
            let is_first =
                self.ends.followed.insert((execution.job.clone(), execution.revision, after));
            self.count.check(
                judge,
                has_cause && (is_first || parents_of(state, &execution.job).len() > 1),
                || {
                    format!(
                        "{} of {} starts after {after}, which has not just ended, or again",
                        execution.id, execution.job
                    )
                },
            );
        }
        for (child, ends) in ends {
            let new = Vec::from_iter(new.iter().copied().filter(|it| it.job == child));
            self.check_child(judge, (actual, index), (&child, &new), &ends);
        }
    }

    /// Judges the `new` records of a child, after an entry has changed these runs of its parents.
    fn check_child(
        &mut self,
        judge: &mut Judge,
        (actual, index): (&Actual, LogIndex),
        (child, new): (&JobName, &[&Execution]),
        ends: &[(&Execution, End)],
    ) {
        let state = &actual.after;
        let Some(rules) = state.job(child).map(|it| it.spec.rules()) else { return };
        let graph = rules.parents.iter().chain([child]);
        let changed = graph.filter_map(|it| self.parents.get(it)).map(|it| it.1).max();
        let met = self.ends.met.remove(child).filter(|it| Some(it.0) > changed && ends.len() == 1);
        let is_single = rules.parents.len() == 1;
        let has_roots = rules.parents.iter().all(|it| parents_of(state, it).is_empty());
        let is_edited = actual.before.job(child).is_none_or(|it| it.spec.rules() != rules);
        if is_edited
            || changed == Some(index)
            || actual.before.level() != state.level()
            || !(is_single || has_roots)
        {
            return;
        }
        let mut met = met.filter(|_| !is_single);
        for &(parent, end) in ends {
            let is_wanted = match (end, rules.run_on) {
                (End::Other, _) | (End::LateSuccess, RunOn::Failure | RunOn::Completion) => {
                    met = None;
                    continue;
                }
                (End::Succeeded, RunOn::Failure) | (End::Failed, RunOn::Success) => false,
                (End::Succeeded | End::Failed | End::LateSuccess, _) => true,
            };
            if let Some((_, met)) = &mut met {
                met.remove(&parent.job);
                met.extend(is_wanted.then(|| parent.job.clone()));
            }
            let is_complete = met.as_ref().map(|it| it.1.len() == rules.parents.len());
            let expected: &[bool] = match is_complete.or(is_single.then_some(true)) {
                _ if !is_wanted => &[false],
                Some(true) => &[true],
                Some(false) => &[],
                None => continue,
            };
            let own = new.iter().filter(|it| it.course.after == Some(parent.group));
            let may_run = Vec::from_iter(own.map(|it| blamed_job(it).is_none()));
            self.count.check(judge, may_run == expected, || {
                let (run, job, run_on) = (parent.group, &parent.job, rules.run_on);
                format!("{run} of {job}: {end:?}; {child} ({run_on:?}, {met:?}) gets {new:?}")
            });
        }
        if let ([execution], [_]) = (new, ends)
            && blamed_job(execution).is_none()
            && !is_repair(execution)
        {
            met = Some((index, BTreeSet::new()));
        }
        self.ends.met.extend(met.map(|it| (child.clone(), it)));
    }
}
