//! The order in which waiting executions get nodes: [`State::next_to_place`].

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::id::{ExecutionId, JobName};
use crate::jobs::execution::Execution;
use crate::state::State;
use crate::state::run_queues::Rule;

type Queue<'a> = Box<dyn Iterator<Item = ExecutionId> + 'a>;

/// Iterates over the waiting executions that can get nodes now: see [`State::next_to_place`].
pub struct NextToPlace<'a> {
    state: &'a State,
    /// The next execution of each queue, with the labels of the queue and the rest of it.
    firsts: BTreeMap<ExecutionId, (&'a [String], Queue<'a>)>,
    /// The number of runs that may still start, by label.
    room: BTreeMap<&'a str, u32>,
    /// The labels of the execution that was returned last.
    labels: &'a [String],
}

impl State {
    /// Returns the waiting executions from `from` on that are not held back by a limit or an
    /// earlier run of their job. A pause, the time before a retry or a missing node may still hold
    /// them back.
    pub fn next_to_place(&self, from: ExecutionId) -> NextToPlace<'_> {
        let (mut firsts, mut room) = (BTreeMap::new(), BTreeMap::new());
        for (labels, queue) in &self.queues.queues {
            room.extend(labels.iter().map(|label| (label.as_str(), self.limits.room(label))));
            let mut queue: Queue<'_> = Box::new(queue.range(from..).copied());
            if let Some(first) = queue.next() {
                firsts.insert(first, (&labels[..], queue));
            }
        }
        NextToPlace { state: self, firsts, room, labels: &[] }
    }

    /// Sorts the waiting executions into new queues after the limited labels have changed.
    pub(super) fn sort_queues(&mut self) {
        let names: Vec<JobName> = self.queues.jobs.keys().cloned().collect();
        for name in names {
            let rule = Rule::new(self.jobs.get(&name), &self.limits);
            self.queues.set_rule(&name, || rule);
        }
        let apart = self.queues.apart.keys().filter_map(|id| self.open.get(id));
        for record in apart.cloned().collect::<Vec<_>>() {
            self.enqueue(&record);
        }
    }

    /// Puts a waiting execution into its queue.
    pub(super) fn enqueue(&mut self, record: &Execution) {
        if record.course.step.is_some() {
            let job = self.job_of(record).filter(|_| !self.limits.is_empty());
            let rule = Rule::new(job.as_ref(), &self.limits);
            self.queues.insert_apart(record, rule);
        } else if record.course.is_forced || record.course.in_turn.is_some() {
            self.queues.insert_apart(record, Rule::default());
        } else {
            let job = self.jobs.get(&record.job);
            self.queues.insert(record, || Rule::new(job, &self.limits));
        }
    }
}

impl<'a> NextToPlace<'a> {
    /// Returns the next execution, oldest first.
    pub fn pop(&mut self) -> Option<&'a Arc<Execution>> {
        while let Some((id, (labels, mut queue))) = self.firsts.pop_first() {
            if labels.iter().any(|label| self.room.get(label.as_str()) == Some(&0)) {
                continue;
            }
            if let Some(next) = queue.next() {
                self.firsts.insert(next, (labels, queue));
            }
            if let Some(record) = self.state.open_execution(id) {
                self.labels = labels;
                return Some(record);
            }
        }
        None
    }

    /// Counts the execution that was returned last toward its limits, because it starts.
    pub fn start(&mut self) {
        for label in self.labels {
            if let Some(room) = self.room.get_mut(label.as_str()) {
                *room = room.saturating_sub(1);
            }
        }
    }
}
