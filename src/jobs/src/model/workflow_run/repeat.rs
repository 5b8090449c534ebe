//! Another round of a run that has ended: [`WorkflowRun::repeated`].

use std::sync::Arc;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use super::decisions::{decision_inputs, reads};
use super::selection::{Facts, Selection};
use super::{Edition, Part, StepProgress, StepStatus, WorkflowError, WorkflowRun};
use crate::collections::string_map::StringMap;
use crate::model::options::steps::{Source, Step, StepRunOn};
use crate::model::run_values::{self, Datum, ValueRules, Values};

/// The most bytes of the note of a [`DoneMark`].
const NOTE_LEN_MAX: usize = 1_024;

/// The most rounds of one run.
pub const ROUNDS_MAX: u32 = 50;

/// The steps with which a repeat begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepeatFrom {
    /// Those that have failed or were blocked. Of each, only the failed items or nodes.
    #[default]
    Failures,
    /// The step with this name, and all after it.
    Step(String),
    /// All steps.
    Start,
    /// Those that a failed step has blocked, which counts as a success from now on.
    Done(DoneMark),
}

/// The decision of a person that the work of a failed step is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DoneMark {
    /// The name of the step.
    pub step: String,
    /// The name of the person; may be empty.
    pub by: String,
    /// Why the step counts as done.
    pub note: String,
    /// Results of the step, as later steps read them.
    pub results: Values,
}

constructor!(DoneMark { step: String, by: String, note: String, results: Values });

impl WorkflowRun {
    /// Returns the next round of this run. `next` is a new run with the definition for that round.
    /// Its steps get the progress of those with the same name, or stay pending to run again.
    ///
    /// # Errors
    /// If nothing would run, or a step would lack a value.
    #[doc(hidden)]
    pub fn repeated(&self, mut next: Self, from: &RepeatFrom) -> Result<Self, WorkflowError> {
        if self.round >= ROUNDS_MAX {
            return Err(WorkflowError::TooManyRounds(ROUNDS_MAX));
        }
        next.round = self.round.saturating_add(1);
        let is_marked = matches!(from, RepeatFrom::Done(_));
        next.edition = if is_marked { Edition::Level10 } else { self.edition };
        let selection = Selection::new(self, &next, from)?;
        let progress = |(at, facts): (usize, &Facts<'_>)| match (facts.earlier, from) {
            (_, RepeatFrom::Done(mark)) if selection.marked == Some(at) => next.marked(facts, mark),
            (Some((_, earlier)), _) if !selection.again.contains(&at) => {
                Ok(self.kept(&next, facts, earlier))
            }
            _ => Ok(StepProgress {
                also_after: selection.hidden_parents(at),
                ..StepProgress::default()
            }),
        };
        let steps = selection.steps.iter().enumerate().map(|it| progress(it).map(Arc::new));
        let steps = steps.collect::<Result<_, _>>()?;
        let continuing =
            Vec::from_iter(selection.again.iter().copied().filter(|at| selection.continues(*at)));
        next.steps = steps;
        self.hand_parts_to(&mut next, &continuing);
        let marks = next.marks().map(|mark| run_values::len_of(&mark.results));
        next.results_len =
            next.steps.iter().flat_map(|it| &it.parts).map(Part::len).chain(marks).sum();
        next.check_room(next.set_aside_len())?;
        next.check_kept(self).map(|()| next)
    }

    /// Gives the `continuing` steps of `next` their earlier parts, and sets aside those that it has
    /// no place for. Its other pending steps begin anew.
    fn hand_parts_to(&self, next: &mut Self, continuing: &[usize]) {
        let is_pending =
            |name| next.named(name).is_some_and(|it| it.2.status == StepStatus::Pending);
        let mut aside = self.removed_in(next);
        aside.extend(self.set_aside.iter().filter(|it| !is_pending(&it.0)).cloned());
        for &at in continuing {
            let name = next.definition.all()[at].name.clone();
            let (parts, rest) = next.continued_parts(at, self.parts_of(&name));
            aside.extend(rest.into_iter().map(|part| (name.clone(), part.clone())));
            Arc::make_mut(&mut next.steps[at]).parts = parts;
        }
        next.set_aside = aside;
    }

    /// Returns the decisions by which failed steps of this run count as done.
    pub fn marks(&self) -> impl Iterator<Item = &DoneMark> {
        self.steps.iter().filter_map(|it| it.mark.as_deref())
    }

    /// Returns the position that the step at `at` has in another round.
    pub(super) fn position_in(&self, other: &Self, at: usize) -> Option<usize> {
        let name = &self.step(at)?.0.name;
        other.iter().position(|(step, _)| step.name == *name)
    }

    /// Returns the tags of a step, and the name in its `same_node_as`.
    #[doc(hidden)]
    pub fn placement_of(&self, step: &Step) -> (StringMap, Option<&String>) {
        let other = step.same_node_as.and_then(|at| self.step(at));
        (step.options(&self.inherited).tags, other.map(|(it, _)| &it.name))
    }

    /// Returns the progress of a step that does not run in the round `next`.
    fn kept(&self, next: &Self, facts: &Facts<'_>, progress: &StepProgress) -> StepProgress {
        let blocked_by = progress.blocked_by.and_then(|at| self.position_in(next, at));
        let mut kept = StepProgress { blocked_by, also_after: Vec::new(), ..progress.clone() };
        if next.edition == Edition::Level10 {
            (kept.is_undone, kept.is_outdated) = (facts.is_undone, facts.is_outdated);
        }
        kept
    }

    /// Returns the progress of the step that is marked as done in this round.
    fn marked(&self, facts: &Facts<'_>, mark: &DoneMark) -> Result<StepProgress, WorkflowError> {
        let step = facts.step.name.clone();
        let refuse = |why: String| WorkflowError::NotMarkable { step: step.clone(), why };
        let failed = facts.earlier.filter(|(_, it)| it.status == StepStatus::Failed);
        let (_, failed) = failed.ok_or_else(|| refuse("it has not failed".to_owned()))?;
        if facts.step.approval().is_some() {
            return Err(refuse("it is an approval: rerun it, and approve it then".to_owned()));
        }
        if mark.note.len() > NOTE_LEN_MAX {
            return Err(refuse(format!("the note has more than {NOTE_LEN_MAX} bytes")));
        }
        run_values::check_results(&mark.results).map_err(refuse)?;
        if let Some(name) = mark.results.keys().find(|it| !facts.step.results.contains_key(*it)) {
            return Err(refuse(format!("it has no result {name:?}")));
        }
        let results = self.whole_results(facts.step, failed, mark).map_err(refuse)?;
        let by = if mark.by.is_empty() { String::new() } else { format!(" by {}", mark.by) };
        let colon = if mark.note.is_empty() { "" } else { ": " };
        Ok(StepProgress {
            status: StepStatus::Succeeded,
            reason: format!("marked as done{by}{colon}{}", mark.note),
            round: self.round,
            parts: failed.parts.clone(),
            mark: Some(Box::new(DoneMark { step, results, ..mark.clone() })),
            ..StepProgress::default()
        })
    }

    /// Returns the results of a mark, if no later step would silently get too few.
    fn whole_results(
        &self,
        step: &Step,
        failed: &StepProgress,
        mark: &DoneMark,
    ) -> Result<Values, String> {
        let (mut results, steps) = (mark.results.clone(), self.definition.all());
        let done: usize = failed.parts.iter().map(|it| it.results.len()).sum();
        let all = failed
            .parts
            .len()
            .max(done + failed.parts.iter().map(|it| it.failures.len()).sum::<usize>());
        for name in step.results.keys() {
            let source = Source::Result(step.name.clone(), name.clone());
            // The process of an only child gets all results as variables, and may read any.
            let gets_variable = |it: &&Step| {
                matches!(it.parents[..], [at] if steps[at].name == step.name)
                    && it.needs_node()
                    && it.run_on != StepRunOn::Failure
                    && !reads(it).chain(decision_inputs(it)).any(|it| it.0 == source)
            };
            if done > 0 {
                let list = results
                    .get(name)
                    .and_then(|it| it.items(ValueRules::Exact))
                    .filter(|it| it.len() == all);
                let list = list.ok_or_else(|| {
                    format!("give the result {name} as a JSON list for all {all} items or nodes")
                })?;
                results.insert(name.clone(), Datum::list(list.iter()));
            } else if !results.contains_key(name)
                && let Some(child) = steps.iter().find(gets_variable)
            {
                return Err(format!("step {} needs {source}: give it a value", child.name));
            }
        }
        Ok(results)
    }

    /// Checks that a pending step can run on the nodes of the step in its `same_node_as`.
    fn check_same_node(&self, step: &Step, progress: &StepProgress) -> Result<(), WorkflowError> {
        let Some(at) = step.same_node_as else { return Ok(()) };
        let mut nodes = self.nodes_for(step);
        if self.steps[at].status == StepStatus::Pending {
            nodes.extend(self.steps[at].parts.iter().flat_map(Part::missing_nodes).cloned());
        }
        let (step, other) = (step.name.clone(), self.definition.all()[at].name.clone());
        if nodes.len() > 1 && !self.definition.has_many_nodes(at, &self.inherited) {
            return Err(WorkflowError::SeveralNodes { step, other });
        }
        // Without any node, the step fails when its turn comes.
        let mut missing = progress.parts.iter().flat_map(Part::missing_nodes);
        match missing.find(|it| !nodes.is_empty() && !nodes.contains(it)) {
            Some(node) => Err(WorkflowError::OtherNode { step, node: node.clone(), other }),
            None => Ok(()),
        }
    }

    /// Checks that the kept steps have given in `earlier` what the pending ones read.
    fn check_kept(&self, earlier: &Self) -> Result<(), WorkflowError> {
        for (step, progress) in self.iter().filter(|(_, it)| it.status == StepStatus::Pending) {
            self.check_same_node(step, progress)?;
            for (source, has_default) in decision_inputs(step).chain(reads(step)) {
                let Source::Result(giver, name) = &source else { continue };
                let kept = self.definition.find(giver).ok().and_then(|at| self.step(at));
                if kept.is_some_and(|(_, it)| it.mark.is_some()) {
                    if has_default || self.value(&source).is_ok() {
                        continue;
                    }
                    let why = format!("step {} needs {source}: give it a value", step.name);
                    return Err(WorkflowError::NotMarkable { step: giver.clone(), why });
                }
                let is_kept = kept.is_some_and(|(_, it)| it.status == StepStatus::Succeeded);
                // The same result has another shape if its step has got or lost a `for_each`.
                let is_same = || match self.value(&source) {
                    Ok(value) => earlier.value(&source) == Ok(value),
                    Err(_) => has_default,
                };
                let mut kept_parts =
                    kept.into_iter().flat_map(|it| &it.1.parts).flat_map(|it| &it.results);
                let is_pending = kept.is_some_and(|(_, it)| it.status == StepStatus::Pending);
                let is_lacking =
                    is_pending && !has_default && kept_parts.any(|it| !it.1.contains_key(name));
                if is_lacking || (is_kept && !is_same()) {
                    let (step, giver) = (step.name.clone(), giver.clone());
                    return Err(WorkflowError::ResultNotKept { step, value: source, giver });
                }
            }
        }
        Ok(())
    }
}
