//! The records of one round of a run, by step and element: [`Round`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::id::{ExecutionId, NodeName, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::options::steps::{Step, StepRunOn, Steps};
use cronclave_core::jobs::workflow_run::{Part, StepStatus, WorkflowRun};
use serde_json::Value;

use super::timeouts::Timeout;

#[derive(Debug)]
pub(super) struct Round {
    /// The version with which it began.
    pub(super) definition: Steps,
    pub(super) revision: Revision,
    /// The records of each step, by its name.
    pub(super) steps: BTreeMap<String, StepRecords>,
    /// The records of the steps that only earlier rounds had.
    removed: BTreeMap<String, StepRecords>,
    pub(super) is_cancelled: bool,
    pub(super) is_cancelled_twice: bool,
    /// Whether its version is known to have `step_defaults`.
    pub(super) has_defaults: bool,
    /// Whether the tags that its steps inherit from the job select several nodes.
    pub(super) has_many_nodes: bool,
    pub(super) has_timed_out: bool,
    /// Whether a cancel or the timeout came before the turn of the cleanup.
    pub(super) is_stopped_early: bool,
    pub(super) timeout: Timeout,
    /// Whether it has begun at level 10.
    pub(super) has_details: bool,
    pub(super) has_ended: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct StepRecords {
    /// Whether these are the records of an earlier round, which a repeat has kept.
    pub(super) is_kept: bool,
    /// Whether they were kept from another version, whose results may have another shape.
    pub(super) is_of_other_version: bool,
    /// The only record of a step that has ended without an execution.
    pub(super) passed: Option<Arc<Execution>>,
    /// The number of its elements, or 1.
    pub(super) part_count: usize,
    pub(super) parts: BTreeMap<usize, PartRecords>,
    /// The parts that have failed in an earlier round, until they begin again.
    pub(super) unfinished: BTreeMap<usize, PartRecords>,
    /// The parts of earlier rounds whose items the list does not have now.
    unlisted: Vec<PartRecords>,
    /// Whether a person has marked it as done.
    pub(super) is_marked: bool,
    /// Whether that was in an earlier round, in which it may have been another kind of step.
    pub(super) was_marked: bool,
    /// Whether a success has arrived after the end of its part, when others may have read it.
    pub(super) is_corrected: bool,
    /// Whether it gives the results of its good parts if others fail.
    pub(super) is_tolerant: bool,
}

/// The executions of one element, or of a step without `for_each`.
#[derive(Clone, Debug, Default)]
pub(super) struct PartRecords {
    item: Option<String>,
    /// Whether it has succeeded in an earlier round.
    pub(super) is_kept: bool,
    /// Whether its last execution has ended.
    pub(super) has_ended: bool,
    /// The first attempt of each attempt. A step has one first attempt for each of its nodes.
    pub(super) firsts: BTreeMap<ExecutionId, ExecutionId>,
    pub(super) open: BTreeSet<ExecutionId>,
    /// For each first attempt, the one whose success was recorded first.
    successes: BTreeMap<ExecutionId, Arc<Execution>>,
    /// The nodes on which a first attempt has succeeded in an earlier round.
    pub(super) done_on: BTreeSet<NodeName>,
}

impl Round {
    pub(super) fn first(definition: Steps, revision: Revision) -> Self {
        let steps = definition.all().iter().map(|it| (it.name.clone(), StepRecords::default()));
        Self {
            steps: steps.collect(),
            removed: BTreeMap::new(),
            definition,
            revision,
            is_cancelled: false,
            is_cancelled_twice: false,
            has_defaults: false,
            has_many_nodes: false,
            has_timed_out: false,
            is_stopped_early: false,
            timeout: Timeout::default(),
            has_details: false,
            has_ended: false,
        }
    }

    /// Returns the next round, with the records of what `next` shows its client as kept.
    pub(super) fn repeated(&self, next: &WorkflowRun) -> Self {
        let mut round = Self::first(next.definition.clone(), next.revision);
        let removed = self.steps.iter().filter(|it| !round.steps.contains_key(it.0));
        round.removed = self
            .removed
            .iter()
            .chain(removed)
            .map(|(name, it)| (name.clone(), it.clone()))
            .collect();
        for (step, progress) in next.iter() {
            let earlier = self.steps.get(&step.name).cloned();
            let Some(mut kept) = earlier.or_else(|| round.removed.remove(&step.name)) else {
                continue;
            };
            kept.is_kept = progress.status.has_ended();
            if !kept.is_kept {
                kept.continue_with(&progress.parts);
            }
            let is_marked = next.marks().any(|it| it.step == step.name);
            (kept.was_marked, kept.is_marked) = (kept.is_marked && is_marked, is_marked);
            kept.parts
                .values_mut()
                .chain(kept.unfinished.values_mut())
                .for_each(|part| part.is_kept = true);
            kept.is_of_other_version = (kept.is_kept || !kept.successes().is_empty())
                && (kept.is_of_other_version || next.revision != self.revision);
            round.steps.insert(step.name.clone(), kept);
        }
        // A step that follows the nodes of such a step has them too.
        for (step, _) in next.iter() {
            let anchor = |at: &usize| round.at(*at)?.0.same_node_as;
            let mut anchors = std::iter::successors(step.same_node_as, anchor);
            if anchors.any(|at| round.at(at).is_some_and(|it| it.1.is_of_other_version))
                && let Some(records) = round.steps.get_mut(&step.name)
            {
                records.is_of_other_version = true;
            }
        }
        round
    }

    /// The record of the run has changed.
    pub(super) fn on_progress(&mut self, execution: &Execution, progress: &WorkflowRun) {
        self.is_cancelled = execution.course.cancelled.is_some();
        self.has_timed_out = progress.has_timed_out;
        self.has_ended = !execution.outcome.is_open();
        self.has_details = progress.start.is_some();
        for (step, progress) in progress.iter() {
            let Some(records) = self.steps.get_mut(&step.name) else { continue };
            let has_work = step.run_on != StepRunOn::Always && !progress.status.has_ended();
            self.is_stopped_early |= has_work && (self.is_cancelled || self.has_timed_out);
            records.is_tolerant = step.may_fail && self.has_details;
            if !records.is_kept {
                records.part_count = progress.parts.len();
            }
        }
    }

    /// Returns each step with its records.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Step, &StepRecords)> {
        (0..self.steps.len()).filter_map(|at| self.at(at))
    }

    pub(super) fn at(&self, at: usize) -> Option<(&Step, &StepRecords)> {
        let step = self.definition.all().get(at)?;
        Some((step, self.steps.get(&step.name)?))
    }

    pub(super) fn named(&self, name: &str) -> Option<(&Step, &StepRecords)> {
        self.at(self.definition.find(name).ok()?)
    }
}

impl StepRecords {
    /// Gives the records of each item the position that it has among the parts of the next round.
    fn continue_with(&mut self, next: &[Part]) {
        self.parts.append(&mut self.unfinished);
        let mut earlier = Vec::from_iter(std::mem::take(&mut self.parts).into_values());
        earlier.append(&mut self.unlisted);
        for (at, shown) in next.iter().enumerate() {
            let item = shown.item.as_ref().map(|it| it.text());
            let Some(found) = earlier.iter().position(|it| it.item == item) else { continue };
            let mut part = earlier.remove(found);
            if shown.status == StepStatus::Succeeded {
                self.parts.insert(at, part);
                continue;
            }
            if shown.results.is_empty() {
                part.successes.clear();
            }
            self.unfinished.insert(at, part);
        }
        (self.unlisted, self.passed) = (earlier, None);
    }

    /// Returns its newest execution, unless a person has done its work.
    pub(super) fn newest(&self) -> Option<ExecutionId> {
        let all = self.parts.values().filter_map(|it| it.firsts.keys().next_back().copied());
        all.chain(self.passed.iter().filter(|_| !self.is_marked).map(|it| it.id)).max()
    }

    /// A lost execution has succeeded.
    pub(super) fn correct(&mut self, execution: &Arc<Execution>) -> Option<()> {
        let mut all = self.parts.iter().chain(&self.unfinished);
        let at = *all.find(|it| it.1.firsts.contains_key(&execution.id))?.0;
        let part =
            self.parts.get_mut(&at).or(self.unfinished.get_mut(&at)).filter(|it| it.has_ended)?;
        part.successes
            .entry(*part.firsts.get(&execution.id)?)
            .or_insert_with(|| Arc::clone(execution));
        self.is_corrected = true;
        if part.has_succeeded() {
            self.parts.extend(self.unfinished.remove_entry(&at));
        }
        Some(())
    }

    pub(super) fn has_ended(&self) -> bool {
        let has_run = self.parts.values().any(|part| !part.is_kept);
        self.is_kept
            || self.passed.is_some()
            || (has_run && self.parts.values().all(|part| part.has_ended))
    }

    pub(super) fn has_succeeded(&self) -> bool {
        let is_good = |at| self.parts.get(&at).is_some_and(PartRecords::has_succeeded);
        match &self.passed {
            _ if self.is_marked => true,
            Some(execution) => execution.outcome == Outcome::Succeeded,
            None => self.has_ended() && (0..self.part_count).all(is_good),
        }
    }

    pub(super) fn is_skipped(&self) -> bool {
        self.passed.as_ref().is_some_and(|execution| execution.outcome == Outcome::Skipped)
    }

    /// Returns whether its record says that a failure or a cancel has kept it from running.
    pub(super) fn is_blocked(&self) -> bool {
        self.is_skipped() && self.passed.iter().any(|it| it.reason.starts_with("blocked"))
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_ended() && !self.has_succeeded() && !self.is_skipped()
    }

    /// Returns the attempts that have succeeded, in the order of the elements and the nodes.
    pub(super) fn successes(&self) -> Vec<&Arc<Execution>> {
        let all = self.parts.iter().chain(&self.unfinished);
        let all = all.flat_map(|(at, part)| part.successes.values().map(move |it| (*at, it)));
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(at, it)| (*at, it.node.as_ref().map(|node| &node.name)));
        all.into_iter().map(|(_, it)| it).collect()
    }

    /// Returns the texts in the result `name` of these attempts.
    pub(super) fn results(&self, name: &str) -> Vec<String> {
        let all = self.successes().into_iter();
        let all = all.filter_map(|it| it.course.results.as_ref()?.get(name));
        all.flat_map(|datum| texts(&datum.text())).collect()
    }

    /// Returns whether the order of the results is known. It is not if a retry has moved to a node
    /// on which the step has succeeded too.
    pub(super) fn has_exact_results(&self) -> bool {
        let is_spread = |part: &PartRecords| {
            let nodes = part.successes.values().map(|it| it.node.as_ref().map(|node| &node.name));
            nodes.collect::<BTreeSet<_>>().len() == part.successes.len()
        };
        !self.is_of_other_version && !self.is_corrected && self.parts.values().all(is_spread)
    }
}

impl PartRecords {
    /// Returns a part that begins, with the successes that an earlier round has left.
    pub(super) fn after(earlier: Option<Self>) -> Self {
        let successes = earlier.map(|it| it.successes).unwrap_or_default();
        let nodes = successes.values().filter(|it| it.attempt == 1).flat_map(|it| &it.node);
        Self { done_on: nodes.map(|it| it.name.clone()).collect(), successes, ..Self::default() }
    }

    /// One of its records is new or has changed.
    pub(super) fn add(&mut self, execution: &Arc<Execution>) {
        if self.has_ended {
            return;
        }
        self.item = execution.course.step.as_ref().and_then(|it| Some(it.item.as_ref()?.text()));
        let before = execution.course.after.filter(|_| execution.attempt > 1);
        let first = before.and_then(|it| self.firsts.get(&it).copied()).unwrap_or(execution.id);
        self.firsts.insert(execution.id, first);
        match execution.outcome.is_open() {
            true => self.open.insert(execution.id),
            false => self.open.remove(&execution.id),
        };
        if execution.outcome == Outcome::Succeeded {
            self.successes.entry(first).or_insert_with(|| Arc::clone(execution));
        } else if execution.is_left_out() {
            // Its node was away, so the other nodes decide.
            self.firsts.remove(&execution.id);
        }
    }

    fn has_succeeded(&self) -> bool {
        self.has_ended && self.firsts.values().all(|first| self.successes.contains_key(first))
    }
}

/// Returns the elements of a JSON list, or else the text alone.
pub(super) fn texts(text: &str) -> Vec<String> {
    let plain = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let list = serde_json::from_str::<Vec<Value>>(text);
    list.map_or_else(|_| vec![text.to_owned()], |all| all.iter().map(plain).collect())
}
