//! A run for one node gets that of its last success, a preferred one, or the least busy one.

use std::collections::BTreeMap;

use cronclave_core::id::{JobName, NodeName, Revision};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::job::Job;
use cronclave_core::jobs::node_tags::fits;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::state::State;

use super::failures::is_avoided;
use super::{Entry, Fleet, free, is_for_one_node, is_on, slots_at, suits};
use crate::check::violations::Judge;

#[derive(Debug, Default)]
pub(super) struct Choice {
    /// The node of the last success of each job, and the job's revision then.
    succeeded: BTreeMap<JobName, (Revision, NodeName)>,
}

impl Choice {
    pub(super) fn on_entry(&mut self, entry: &Entry<'_>) {
        for execution in entry.ended.iter().filter(|it| it.outcome == Outcome::Succeeded) {
            // A result that comes after its execution was given up may count or not.
            let is_plain = entry.before.open_execution(execution.id).is_some();
            match execution.node.as_ref().filter(|_| is_plain) {
                Some(it) => self
                    .succeeded
                    .insert(execution.job.clone(), (execution.revision, it.name.clone())),
                None => self.succeeded.remove(&execution.job),
            };
        }
    }
}

impl Fleet {
    /// Checks the node of a run that has started alone, by a decision on the state before it.
    pub(super) fn check_choice(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        let (before, [execution]) = (entry.before, &entry.started[..]) else { return };
        let is_alone = entry.model.actual.records.len() == 1
            && before.open().all(|it| it.id == execution.id || slots_at(it).is_some())
            && before.open_execution(execution.id).is_none_or(|it| it.node.is_none());
        let job = before.job(&execution.job).filter(|job| is_for_one_node(job));
        let chosen = before.known_nodes().find(|node| is_on(execution, node));
        let Some((job, chosen)) = job
            .zip(chosen)
            .filter(|_| is_alone && execution.attempt == 1 && execution.course.step.is_none())
        else {
            return;
        };
        let last = self.choice.succeeded.get(&execution.job).filter(|(it, _)| *it == job.revision);
        let last = match (job.spec.rules().sticky, last) {
            (true, None) => return,
            (is_sticky, last) => last.map(|(_, node)| node).filter(|_| is_sticky),
        };
        let others = before.known_nodes().filter(|node| {
            self.serving.contains(&node.profile.id)
                && suits(before, node, job)
                && execution.slots() <= free(before, node)
        });
        for other in others {
            let why = advantage(before, (job, last), other, chosen);
            self.count.check(judge, why.is_none(), || {
                let (chosen, other) = (&chosen.profile.name, &other.profile.name);
                let why = why.unwrap_or_default();
                format!("{} of {} gets {chosen}, though {other} {why}", execution.id, execution.job)
            });
        }
    }
}

/// Returns why `other` suits a job better than `chosen`, if it does. `last` is the node to which
/// the job sticks.
fn advantage(
    state: &State,
    (job, last): (&Job, Option<&NodeName>),
    other: &KnownNode,
    chosen: &KnownNode,
) -> Option<&'static str> {
    let merits = |node: &KnownNode| {
        [
            (!is_avoided(state, node, &job.spec.name), "is not avoided"),
            (last == Some(&node.profile.name), "had its last success"),
            (fits(&job.spec.rules().prefer, &node.profile.tags), "has the preferred tags"),
            (node.profile.max_runs.is_none(), "has no limit"),
        ]
    };
    let mut pairs = merits(other).into_iter().zip(merits(chosen));
    if let Some(((has_it, why), _)) = pairs.find(|(of_other, of_chosen)| of_other != of_chosen) {
        return has_it.then_some(why);
    }
    let share = |node: &KnownNode, more: u32| {
        let used = super::shown_slots(state, node.profile.id) + more;
        f64::from(used) / f64::from(node.profile.max_runs.unwrap_or(1))
    };
    let is_less = |more: u32| share(other, more) < share(chosen, more);
    (is_less(0) && is_less(job.spec.slots())).then_some("is less busy")
}
