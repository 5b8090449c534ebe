//! Another round of a run that has ended: [`WorkflowRun::repeated`].

use std::collections::BTreeSet;
use std::sync::Arc;

use super::decisions::reads;
use super::{Part, StepProgress, StepStatus, WorkflowError, WorkflowRun};
use crate::jobs::options::steps::{Elements, Source, Step, StepRunOn};

/// The most rounds of one run.
pub const ROUNDS_MAX: u32 = 50;

/// The steps with which a repeat begins. All steps after them run again too, and so do those with
/// `run_on: always`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RepeatFrom {
    /// Those that have failed or were blocked. Of a `for_each`, only the failed elements.
    #[default]
    Failures,
    /// The step with this name.
    Step(String),
    /// All steps.
    Start,
}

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
        let definition = next.definition.clone();
        let steps = definition.all();
        let earlier = |at: usize| self.step(self.definition.find(&steps[at].name).ok()?);
        let before: Vec<BTreeSet<usize>> =
            (0..steps.len()).map(|at| definition.before(at)).collect();
        let chosen = if let RepeatFrom::Step(name) = from {
            Some(definition.find(name).map_err(WorkflowError::UnknownStep)?)
        } else {
            None
        };
        let is_first = |at: &usize| match (earlier(*at).map(|(_, it)| it.status), from) {
            (_, RepeatFrom::Start) | (None | Some(StepStatus::Pending | StepStatus::Active), _) => {
                true
            }
            (Some(status), RepeatFrom::Failures) => {
                matches!(status, StepStatus::Failed | StepStatus::Blocked)
            }
            (Some(_), RepeatFrom::Step(_)) => chosen == Some(*at),
        };
        let firsts: BTreeSet<usize> = (0..steps.len()).filter(is_first).collect();
        if firsts.is_empty() {
            return Err(WorkflowError::NothingFailed);
        }
        let follows = |at: usize| !before[at].is_disjoint(&firsts);
        let runs = |at: usize| {
            firsts.contains(&at) || follows(at) || steps[at].run_on == StepRunOn::Always
        };
        // Even an attempt that has failed may have undone something.
        let has_run = |at: usize| earlier(at).is_some_and(|(_, it)| !it.parts.is_empty());
        let undoing = steps.iter().enumerate().filter(|(at, _)| has_run(*at));
        let undone: BTreeSet<usize> =
            undoing.flat_map(|(_, it)| it.undoes.iter().copied()).collect();
        for (at, step) in steps.iter().enumerate() {
            next.steps[at] = Arc::new(match earlier(at) {
                Some((old, kept)) if !runs(at) && !undone.contains(&at) => {
                    let name = |at: usize| self.step(at).map(|(step, _)| &step.name);
                    let by = kept.blocked_by.and_then(|at| definition.find(name(at)?).ok());
                    let mut kept = kept.clone();
                    // A later round must not take these for the elements of the new definition.
                    let is_outdated = step.for_each.is_some() && !has_same_parts(step, old);
                    if is_outdated && kept.status != StepStatus::Succeeded {
                        kept.parts.clear();
                    }
                    StepProgress { blocked_by: by, also_after: Vec::new(), ..kept }
                }
                earlier => {
                    let goes_on =
                        *from == RepeatFrom::Failures && !follows(at) && !undone.contains(&at);
                    let parts = earlier.filter(|_| goes_on).map(|it| kept_parts(step, it));
                    let also_after = before[at].intersection(&undone).copied().collect();
                    StepProgress {
                        parts: parts.unwrap_or_default(),
                        also_after,
                        ..Default::default()
                    }
                }
            });
        }
        next.round = self.round.saturating_add(1);
        next.results_len = next.steps.iter().flat_map(|it| &it.parts).map(Part::len).sum();
        next.check_kept(self).map(|()| next)
    }

    /// Checks that the kept steps have given in `earlier` what the pending ones read.
    fn check_kept(&self, earlier: &Self) -> Result<(), WorkflowError> {
        for (step, _) in self.iter().filter(|(_, it)| it.status == StepStatus::Pending) {
            let is_single = |at: &usize| !self.definition.has_many_nodes(*at, &self.inherited);
            if let Some((other, _)) =
                step.same_node_as.filter(is_single).and_then(|at| self.step(at))
                && self.nodes_for(step).len() > 1
            {
                let (step, other) = (step.name.clone(), other.name.clone());
                return Err(WorkflowError::SeveralNodes { step, other });
            }
            let compared = step.conditions.iter().map(|it| (it.source.clone(), it.or.is_some()));
            let list = match &step.for_each {
                Some(Elements::Of(source)) => Some((source.clone(), false)),
                Some(Elements::Written(_)) | None => None,
            };
            for (source, has_default) in compared.chain(list).chain(reads(step)) {
                let Source::Result(giver, _) = &source else { continue };
                let kept = self.definition.find(giver).ok().and_then(|at| self.step(at));
                let is_kept = kept.is_some_and(|(_, it)| it.status == StepStatus::Succeeded);
                // The same result has another shape if its step has got or lost a `for_each`.
                let is_same = || match self.value(&source) {
                    Ok(value) => earlier.value(&source) == Ok(value),
                    Err(_) => has_default,
                };
                if is_kept && !is_same() {
                    let (step, giver) = (step.name.clone(), giver.clone());
                    return Err(WorkflowError::ResultNotKept { step, value: source, giver });
                }
            }
        }
        Ok(())
    }
}

/// Returns whether two versions of a step have the same elements and give the same results.
fn has_same_parts(step: &Step, earlier: &Step) -> bool {
    step.for_each == earlier.for_each && step.results == earlier.results
}

/// Returns the elements of a failed step, of which those that have not succeeded run again.
fn kept_parts(step: &Step, (earlier, progress): (&Step, &StepProgress)) -> Vec<Part> {
    let is_same = has_same_parts(step, earlier);
    if step.for_each.is_none() || !is_same || progress.status == StepStatus::Succeeded {
        return Vec::new();
    }
    let kept = |part: &Part| match part.status == StepStatus::Succeeded {
        true => part.clone(),
        false => Part { item: part.item.clone(), ..Part::default() },
    };
    progress.parts.iter().map(kept).collect()
}
