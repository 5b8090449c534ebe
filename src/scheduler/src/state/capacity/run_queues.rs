//! Queues of waiting executions, to find those that can get a node next: [`Queues`]. They are
//! derived from the open executions, the jobs and the limits.
//!
//! Ten thousand runs may wait for one limit or one earlier run, so no change of the state may look
//! at all of them. Runs that need the same labels and nodes share a queue, which is skipped as a
//! whole while its limit is reached or its nodes are full. Of a job that runs one at a time, only
//! the oldest run is in a queue.
//!
//! **Invariants**
//! - `apart` holds the waiting executions of steps and forced runs, to which the concurrency policy
//!   does not apply, and those that wait for slots on their node. `jobs` holds all others. `queues`
//!   holds those of both that can be held back only by a limit, a pause, the time before a retry,
//!   or a missing or full node.

use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};

use super::limits::Limits;
use crate::collections::string_map::StringMap;
use crate::id::{ExecutionId, JobName, NodeId};
use crate::model::execution::Execution;
use crate::model::job::{Concurrency, Job};

/// Sorted labels.
type Labels = Arc<[String]>;

/// What the executions of one queue have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    /// The team of their jobs; empty for none.
    pub(crate) team: String,
    /// The limited labels of their jobs.
    pub(crate) labels: Labels,
    /// Whether they count for the quotas of their team when they start.
    pub(crate) uses_quota: bool,
    pub(crate) priority: i32,
    /// The misfire grace that their jobs set. So the oldest one is the first to be too late.
    pub(crate) grace: Option<Duration>,
    pub(crate) need: Need,
    pub(crate) are_retries: bool,
}

/// The nodes for which an execution waits.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// None: it is a workflow, or an approval.
    #[default]
    Nothing,
    /// Nodes with these tags, and this number of free slots.
    Tags(StringMap, u32),
    /// The node that it already has.
    Node(NodeId),
}

/// The waiting executions, by job and by set of limited labels.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Queues {
    pub(crate) queues: OrdMap<Lane, OrdSet<Place>>,
    pub(crate) jobs: OrdMap<JobName, Waiting>,
    pub(crate) apart: OrdMap<ExecutionId, (Rule, Place)>,
}

/// The waiting executions of one job.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Waiting {
    rule: Rule,
    runs: OrdSet<Place>,
}

/// Properties of a job that decide in which queue its runs wait.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rule {
    /// The queue of the job's first attempts.
    pub(super) lane: Lane,
    /// Whether only one run of the job can be in progress.
    is_alone: bool,
}

/// A waiting execution. The order keeps the executions of one run together, and puts older runs
/// first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// Its run or, for the first attempt of a later step, that step.
    run: ExecutionId,
    pub(crate) id: ExecutionId,
    /// Whether it is a retry. Its run has begun then, and already counts toward the limits.
    is_retry: bool,
}

impl Rule {
    pub(super) fn new(job: Option<&Arc<Job>>, limits: &Limits) -> Self {
        let Some(job) = job else { return Self::default() };
        let labels = limits.of(&job.spec).into_keys().map(str::to_owned).collect();
        let team = limits.teams.owner_of(job.spec.name.as_str()).unwrap_or_default().to_owned();
        let uses_quota = !team.is_empty() && !job.spec.is_workflow();
        let need = match job.spec.is_workflow() {
            true => Need::Nothing,
            false => Need::Tags(job.spec.tags.clone(), job.spec.slots()),
        };
        let (priority, grace) = (job.spec.rules().priority, job.spec.rules().misfire.grace);
        Self {
            lane: Lane { team, labels, uses_quota, priority, grace, need, are_retries: false },
            is_alone: job.spec.concurrency != Concurrency::Allow,
        }
    }

    /// Returns the rule for an execution that needs no places for these labels.
    pub(super) fn without_labels(mut self, lent: &[String]) -> Self {
        if !lent.is_empty() {
            self.lane.labels =
                self.lane.labels.iter().filter(|it| !lent.contains(it)).cloned().collect();
        }
        self
    }

    /// Returns the rule for an execution to which limits and quotas do not apply any more.
    pub(super) fn without_limits(self) -> Self {
        let lane = Lane { labels: Labels::default(), uses_quota: false, ..self.lane };
        Self { lane, is_alone: false }
    }
}

impl Place {
    /// A retry is as old as its run, so it does not get in line a second time. Neither does a run
    /// on its further nodes, or a first step of a workflow.
    pub(crate) fn of(execution: &Execution, is_first_step: bool) -> Self {
        let run =
            if execution.is_retry() || is_first_step { execution.run() } else { execution.group };
        Self { run, id: execution.id, is_retry: execution.is_retry() }
    }

    /// Returns the place ahead of all executions of a run.
    pub(crate) fn ahead_of(run: ExecutionId) -> Self {
        Self { run, ..Self::default() }
    }
}

impl Waiting {
    /// Returns the executions of the job that are in a queue.
    fn queued(&self) -> impl Iterator<Item = Place> {
        let first = self.runs.get_min().map(|place| place.run);
        let is_in = move |place: &&Place| !self.rule.is_alone || Some(place.run) == first;
        self.runs.iter().take_while(is_in).copied()
    }
}

impl Queues {
    /// Adds a waiting execution. `rule` is that of its job.
    pub(super) fn insert(&mut self, execution: &Execution, rule: impl FnOnce() -> Rule) {
        let new = || Waiting { rule: rule(), runs: OrdSet::new() };
        let mut waiting = self.jobs.remove(&execution.job).unwrap_or_else(new);
        self.change(&mut waiting, OrdSet::insert, Place::of(execution, false));
        self.jobs.insert(execution.job.clone(), waiting);
    }

    /// Adds a waiting execution that does not wait for other runs of its job.
    pub(super) fn insert_apart(&mut self, execution: &Execution, rule: Rule, place: Place) {
        self.remove(execution);
        self.enqueue(&rule, place);
        self.apart.insert(execution.id, (rule, place));
    }

    /// Removes an execution that does not wait any more.
    pub(super) fn remove(&mut self, execution: &Execution) {
        if let Some((rule, place)) = self.apart.remove(&execution.id) {
            return self.dequeue(&rule, place);
        }
        let Some(mut waiting) = self.jobs.remove(&execution.job) else { return };
        self.change(&mut waiting, |runs, place| runs.remove(&place), Place::of(execution, false));
        if !waiting.runs.is_empty() {
            self.jobs.insert(execution.job.clone(), waiting);
        }
    }

    fn change(
        &mut self,
        of: &mut Waiting,
        change: impl FnOnce(&mut OrdSet<Place>, Place) -> Option<Place>,
        place: Place,
    ) {
        if !of.rule.is_alone {
            change(&mut of.runs, place);
            return match of.runs.contains(&place) {
                true => self.enqueue(&of.rule, place),
                false => self.dequeue(&of.rule, place),
            };
        }
        let before: Vec<Place> = of.queued().collect();
        change(&mut of.runs, place);
        before.into_iter().for_each(|place| self.dequeue(&of.rule, place));
        of.queued().for_each(|place| self.enqueue(&of.rule, place));
    }

    /// Moves the executions of a job to other queues after a change of its options or limits.
    pub(super) fn set_rule(&mut self, job: &JobName, rule: impl FnOnce() -> Rule) {
        let Some(mut waiting) = self.jobs.get(job).cloned() else { return };
        let rule = rule();
        if waiting.rule == rule {
            return;
        }
        waiting.queued().for_each(|place| self.dequeue(&waiting.rule, place));
        waiting.rule = rule;
        waiting.queued().for_each(|place| self.enqueue(&waiting.rule, place));
        self.jobs.insert(job.clone(), waiting);
    }

    /// Returns the number of waiting executions of a job, and the oldest run among them.
    pub(crate) fn of(&self, job: &JobName) -> Option<(usize, ExecutionId)> {
        let runs = &self.jobs.get(job)?.runs;
        Some((runs.len(), runs.get_min()?.run))
    }

    fn enqueue(&mut self, rule: &Rule, place: Place) {
        self.queues.entry(queue_of(rule, place)).or_default().insert(place);
    }

    fn dequeue(&mut self, rule: &Rule, place: Place) {
        let lane = queue_of(rule, place);
        let Some(queue) = self.queues.get_mut(&lane) else { return };
        queue.remove(&place);
        if queue.is_empty() {
            self.queues.remove(&lane);
        }
    }
}

fn queue_of(rule: &Rule, place: Place) -> Lane {
    match place.is_retry {
        true => Lane { are_retries: true, ..rule.clone().without_limits().lane },
        false => rule.lane.clone(),
    }
}
