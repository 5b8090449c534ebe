//! Which steps run in the next round of a run: [`Selection`].
//!
//! A round begins with the steps that have failed or that the user names, and with those that were
//! undone. A step that has succeeded joins them only if it has [used](Facts::uses) one of them.
//! Standing after one of them is not enough: that step may be a payment.

use std::collections::BTreeSet;

use super::decisions::{decision_inputs, reads};
use super::{RepeatFrom, StepProgress, StepStatus, WorkflowError, WorkflowRun};
use crate::collections::insertion::InsertAll as _;
use crate::model::options::steps::{Source, Step, StepRunOn};

/// Positions of steps in the next round.
type Positions = BTreeSet<usize>;

/// What is known of one step of the next round.
pub(super) struct Facts<'a> {
    pub(super) step: &'a Step,
    /// The step of the same name in the last round.
    pub(super) earlier: Option<(&'a Step, &'a StepProgress)>,
    /// Its status there; pending if it is new.
    status: StepStatus,
    /// The steps that have ended when it is decided.
    before: Positions,
    /// The steps whose results or nodes it gets.
    uses: Positions,
    /// Those of them without which it fails at once.
    needs: Positions,
    /// Whether a step has taken back its effect.
    pub(super) is_undone: bool,
    /// Whether it is an approval that was given for other steps than now follow it.
    pub(super) is_outdated: bool,
}

/// The steps that are decided again.
pub(super) struct Selection<'a> {
    pub(super) steps: Vec<Facts<'a>>,
    /// Those that the user wants to run as a whole.
    asked: Positions,
    /// The one that the user marks as done.
    pub(super) marked: Option<usize>,
    pub(super) again: Positions,
}

impl<'a> Facts<'a> {
    fn new(last: &'a WorkflowRun, next: &'a WorkflowRun, at: usize) -> Self {
        let (steps, step) = (next.definition.all(), &next.definition.all()[at]);
        let earlier = last.definition.find(&step.name).ok().and_then(|at| last.step(at));
        let mut needs = step.same_node_as.into_iter().insert_all::<Positions>();
        let mut uses = needs.clone();
        // A kept step has used what its earlier version names.
        let of_earlier = earlier.into_iter().flat_map(|(it, _)| reads(it).map(|it| (it.0, true)));
        for (source, has_default) in decision_inputs(step).chain(reads(step)).chain(of_earlier) {
            if let Source::Result(giver, _) = source
                && let Ok(giver) = next.definition.find(&giver)
            {
                uses.insert(giver);
                needs.extend((!has_default).then_some(giver));
            }
        }
        // Its process gets these as variables, and may read them anywhere.
        if let [parent] = step.parents[..]
            && !steps[parent].results.is_empty()
        {
            uses.insert(parent);
        }
        let before = next.definition.before(at);
        uses.retain(|it| before.contains(it));
        let status = earlier.map_or(StepStatus::Pending, |(_, it)| it.status);
        let (is_undone, is_outdated) =
            earlier.map_or((false, false), |(_, it)| (it.is_undone, it.is_outdated));
        Self { step, earlier, status, before, uses, needs, is_undone, is_outdated }
    }

    fn is_cleanup(&self) -> bool {
        self.step.run_on == StepRunOn::Always
    }

    /// Returns whether it is a regular step after the one at `at`.
    fn follows(&self, at: usize) -> bool {
        !self.is_cleanup() && self.before.contains(&at)
    }

    fn has_run(&self) -> bool {
        self.earlier.is_some_and(|(_, it)| !it.parts.is_empty())
    }

    /// Returns whether it has succeeded, at least for one item or on one node.
    fn has_success(&self) -> bool {
        let mut parts = self.earlier.iter().flat_map(|(_, it)| &it.parts);
        self.status == StepStatus::Succeeded || parts.any(|part| !part.results.is_empty())
    }

    /// Returns whether it would do something else than in the last round, or somewhere else.
    fn has_changed(&self, last: &WorkflowRun, next: &WorkflowRun) -> bool {
        let (new, Some((old, _))) = (self.step, self.earlier) else { return true };
        (&new.executor, &new.executor_config, &new.for_each, &new.conditions, &next.params)
            != (&old.executor, &old.executor_config, &old.for_each, &old.conditions, &last.params)
            || new.run_on != old.run_on
            || next.placement_of(new) != last.placement_of(old)
    }
}

impl<'a> Selection<'a> {
    /// Selects among the steps of `next`, the round after `last`.
    pub(super) fn new(
        last: &'a WorkflowRun,
        next: &'a WorkflowRun,
        from: &RepeatFrom,
    ) -> Result<Self, WorkflowError> {
        let steps = (0..next.steps.len()).map(|at| Facts::new(last, next, at)).collect();
        let mut it = Self { steps, asked: Positions::new(), marked: None, again: Positions::new() };
        it.find_undone(last, next);
        it.find_outdated(last, next);
        let find = |name| next.definition.find(name).map_err(WorkflowError::UnknownStep);
        it.again = it.all(|_, facts| !facts.status.has_ended());
        it.again.extend(last.rolled_back_by.and_then(|at| last.position_in(next, at)));
        match from {
            RepeatFrom::Start => it.asked = it.all(|_, _| true),
            RepeatFrom::Step(name) => {
                let first = find(name)?;
                it.asked = it.all(|at, facts| at == first || facts.before.contains(&first));
            }
            RepeatFrom::Failures => it.add_failures().map_err(|nothing| {
                let removed = last.failures().next().map(|(step, _)| step.name.clone());
                removed.map_or(nothing, WorkflowError::FailedStepRemoved)
            })?,
            RepeatFrom::Done(mark) => {
                let done = *it.marked.insert(find(&mark.step)?);
                it.again.remove(&done);
                it.again
                    .extend(it.all(|_, it| it.status == StepStatus::Blocked && it.follows(done)));
            }
        }
        it.again.extend(it.asked.clone());
        // A cleanup that has failed needs no new work to clean up after.
        if it.again.iter().any(|at| !it.steps[*at].is_cleanup()) {
            it.add_consequences();
        }
        Ok(it)
    }

    fn all(&self, test: impl Fn(usize, &Facts<'_>) -> bool) -> Positions {
        (0..self.steps.len()).filter(|at| test(*at, &self.steps[*at])).insert_all()
    }

    /// Even an attempt that has failed may have undone something, by either version of its step.
    fn find_undone(&mut self, last: &WorkflowRun, next: &WorkflowRun) {
        let old = last.iter().filter(|(_, it)| !it.parts.is_empty()).flat_map(|it| &it.0.undoes);
        let mut undone: Positions = old.filter_map(|at| last.position_in(next, *at)).insert_all();
        undone.extend(self.steps.iter().filter(|it| it.has_run()).flat_map(|it| &it.step.undoes));
        for at in undone {
            self.steps[at].is_undone |= self.steps[at].has_success();
        }
    }

    fn find_outdated(&mut self, last: &WorkflowRun, next: &WorkflowRun) {
        let approvals = self.all(|_, it| it.step.approval().is_some());
        for at in self.all(|at, it| !it.is_cleanup() || approvals.contains(&at)) {
            let mut covered = Positions::new();
            if !self.steps[at].has_changed(last, next) {
                let before = next.position_in(last, at).map(|it| last.definition.before(it));
                let before = before.into_iter().flatten();
                covered.extend(before.filter_map(|it| last.position_in(next, it)).chain([at]));
            }
            for approval in approvals.difference(&covered).copied() {
                if approval == at || self.steps[at].follows(approval) {
                    self.steps[approval].is_outdated = true;
                }
            }
        }
    }

    /// A tolerated failure stays if the run has built on it, unless nothing else is left to repeat.
    fn add_failures(&mut self) -> Result<(), WorkflowError> {
        let is_built_on = |at| self.steps.iter().any(|it| it.follows(at) && it.has_success());
        let failed = self.all(|_, it| it.status == StepStatus::Failed);
        let is_open = |at, it: &Facts<'_>| {
            it.status == StepStatus::Blocked || (failed.contains(&at) && !it.step.may_fail)
        };
        let mut again = &self.again | &self.all(is_open);
        if again.is_empty() {
            again.clone_from(&failed);
        } else if again.iter().any(|at| !self.steps[*at].is_cleanup()) {
            again.extend(failed.iter().filter(|at| !is_built_on(**at)));
        }
        self.again = again;
        if self.again.is_empty() { Err(WorkflowError::NothingFailed) } else { Ok(()) }
    }

    fn add_consequences(&mut self) {
        loop {
            let more = self.all(|at, it| !self.again.contains(&at) && self.has_to_join(at, it));
            if more.is_empty() {
                return;
            }
            self.again.extend(more);
        }
    }

    fn has_any(&self, positions: &[usize]) -> bool {
        positions.iter().any(|at| self.again.contains(at))
    }

    fn selected(&self) -> impl Iterator<Item = &Facts<'a>> {
        self.again.iter().map(|at| &self.steps[*at])
    }

    /// Returns whether the steps that are selected so far make another one necessary.
    fn has_to_join(&self, at: usize, it: &Facts<'_>) -> bool {
        if self.marked == Some(at) {
            return false;
        }
        if it.is_cleanup() || self.needs_new_approval(at, it) {
            return true;
        }
        match it.status {
            // The work of a person does not depend on the values of the run.
            _ if it.earlier.is_some_and(|(_, it)| it.mark.is_some()) => it.is_undone,
            _ if self.loses_work(it) && (it.has_success() || self.has_any(&it.step.undoes)) => true,
            StepStatus::LeftOut => self.may_run_now(it),
            StepStatus::Failed => {
                let is_needed = self.selected().any(|other| other.needs.contains(&at));
                (it.step.may_fail && !it.has_success() && is_needed) || self.handles_again(it)
            }
            StepStatus::Pending
            | StepStatus::Active
            | StepStatus::Succeeded
            | StepStatus::Blocked => false,
        }
    }

    /// Returns whether a step is a handler, and one of its parents can end in another way.
    fn handles_again(&self, it: &Facts<'_>) -> bool {
        let parents = &it.step.parents;
        it.step.run_on == StepRunOn::Failure
            && (self.has_any(parents) || self.marked.is_some_and(|at| parents.contains(&at)))
    }

    /// Returns whether the work of a step is gone, or was for something that is replaced.
    fn loses_work(&self, it: &Facts<'_>) -> bool {
        it.is_undone
            || !it.uses.is_disjoint(&self.again)
            || self.has_any(&it.step.undoes)
            || self.handles_again(it)
            || (it.is_cleanup() && self.selected().any(|other| !other.is_cleanup()))
    }

    /// Returns whether the reason for which a step was left out can go away.
    fn may_run_now(&self, it: &Facts<'_>) -> bool {
        let is_replaced = |name: &String| {
            let mut replaced = self.again.iter().chain(&self.marked);
            replaced.any(|at| self.steps[*at].step.name == *name)
        };
        let mut compared = it.step.conditions.iter().map(|it| &it.source);
        let none_ran =
            it.step.parents.iter().all(|at| self.steps[*at].status == StepStatus::LeftOut);
        self.handles_again(it)
            || (none_ran && self.has_any(&it.step.parents))
            || compared.any(|it| matches!(it, Source::Result(giver, _) if is_replaced(giver)))
    }

    /// An approval covers the steps after it as they were, with the values that existed then.
    fn needs_new_approval(&self, at: usize, it: &Facts<'_>) -> bool {
        let gets_new_input = |other: &Facts<'_>| {
            other.uses.intersection(&self.again).any(|giver| it.before.contains(giver))
        };
        it.step.approval().is_some()
            && matches!(it.status, StepStatus::Succeeded | StepStatus::LeftOut)
            && (self.selected().filter(|other| other.follows(at))).any(|other| {
                it.is_outdated || (it.status == StepStatus::Succeeded && gets_new_input(other))
            })
    }

    /// Returns whether a selected step keeps the items and nodes with which it has succeeded.
    pub(super) fn continues(&self, at: usize) -> bool {
        let it = &self.steps[at];
        !self.asked.contains(&at) && it.status != StepStatus::Succeeded && !self.loses_work(it)
    }

    /// Returns the selected steps whose failure would reach the one at `at` if no kept step stood
    /// between them, and those behind kept steps that it uses.
    pub(super) fn hidden_parents(&self, at: usize) -> Vec<usize> {
        let own = &self.steps[at];
        let kept = || own.step.parents.iter().copied().filter(|it| !self.again.contains(it));
        let (mut found, mut open) = (Positions::new(), Vec::from_iter(kept()));
        while let Some(next) = open.pop() {
            let step = self.steps[next].step;
            if !self.again.contains(&next) && step.run_on == StepRunOn::Success {
                open.extend(step.parents.iter().filter(|it| found.insert(**it)));
            }
        }
        found.extend(kept().flat_map(|it| self.steps[it].before.intersection(&own.needs)));
        found.intersection(&self.again).copied().collect()
    }
}
