//! The identity of a part across the rounds of a run: the name of its step, and its [`ItemKey`].
//!
//! Both are recorded when the part is created. Positions, commands, tags and the rest of a list are
//! no part of the identity, so an edit does not change it.

use std::collections::{BTreeMap, VecDeque};

use super::decisions::{decision_inputs, reads};
use super::{Part, StepProgress, StepStatus, WorkflowRun};
use crate::model::options::steps::{Source, Step};
use crate::model::run_values::{Datum, ValueRules};

/// The value of an item, and how many equal ones stand before it; `None` without `for_each`.
pub type ItemKey = Option<(String, usize)>;

#[doc(hidden)]
impl Part {
    /// Returns each of the parts of one step with its key.
    pub fn keyed<'a>(parts: impl Iterator<Item = &'a Self>) -> Vec<(ItemKey, &'a Self)> {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        let mut key = |value: String| {
            let count = counts.entry(value.clone()).or_default();
            (value, std::mem::replace(count, *count + 1))
        };
        parts.map(|part| (part.item.as_ref().map(|it| key(it.text())), part)).collect()
    }

    /// Returns the key of the part `at` among the `parts` of one step.
    pub fn key_of(parts: &[Self], at: usize) -> ItemKey {
        let text = |part: &Self| part.item.as_ref().map(Datum::text);
        let own = text(parts.get(at)?)?;
        let count = parts[..at].iter().filter(|it| text(it).as_ref() == Some(&own)).count();
        Some((own, count))
    }

    /// Returns whether it has done work, or may have done some.
    pub fn has_effect(&self) -> bool {
        self.status == StepStatus::Succeeded
            || !self.results.is_empty()
            || self.called.is_some()
            || self.failed_on().any(|(_, is_lost)| is_lost)
    }
}

#[doc(hidden)]
impl StepProgress {
    /// Returns whether a person has marked the step as done.
    pub fn is_marked(&self) -> bool {
        self.mark.is_some()
    }
}

#[doc(hidden)]
impl Step {
    /// Returns whether it can change anything, unlike an approval or a wait.
    pub fn does_work(&self) -> bool {
        self.approval().is_none() && self.link().is_none_or(|it| it.is_call)
    }
}

#[doc(hidden)]
impl WorkflowRun {
    /// Returns the step with this name, and its position.
    pub fn named(&self, name: &str) -> Option<(usize, &Step, &StepProgress)> {
        let mut all = self.iter().enumerate().map(|(at, (step, progress))| (at, step, progress));
        all.find(|it| it.1.name.eq_ignore_ascii_case(name))
    }

    /// Returns all parts that the run has had under the name of a step.
    pub fn parts_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Part> {
        let own = self.named(name).into_iter().flat_map(|(_, _, progress)| &progress.parts);
        let aside = self.set_aside.iter().filter(move |it| it.0.eq_ignore_ascii_case(name));
        own.chain(aside.map(|it| &it.1))
    }

    /// Returns whether a step that names the one at `at` in `undoes` has begun after it.
    pub fn is_undone(&self, at: usize) -> bool {
        self.steps.get(at).is_some_and(|it| it.is_undone)
            || self.iter().any(|(step, it)| !it.parts.is_empty() && step.undoes.contains(&at))
    }

    /// Returns the positions of the steps whose results or nodes a step gets.
    pub fn inputs_of(&self, step: &Step) -> Vec<usize> {
        let givers = decision_inputs(step).chain(reads(step)).filter_map(|(source, _)| {
            if let Source::Result(giver, _) = source {
                self.definition.find(&giver).ok()
            } else {
                None
            }
        });
        let has_results = |at: &usize| self.step(*at).is_some_and(|it| !it.0.results.is_empty());
        let only = <[usize; 1]>::try_from(&step.parents[..]).into_iter().flatten();
        givers.chain(step.same_node_as).chain(only.filter(has_results)).collect()
    }
}

/// The parts that one round takes over from the round before it.
impl WorkflowRun {
    /// Returns the parts with which the pending step at `at` continues its `earlier` ones, and the
    /// earlier ones for which it has no place.
    pub(super) fn continued_parts<'a>(
        &self,
        at: usize,
        earlier: impl Iterator<Item = &'a Part>,
    ) -> (Vec<Part>, Vec<&'a Part>) {
        let (step, mut by_item) = (&self.definition.all()[at], BTreeMap::<_, VecDeque<_>>::new());
        let value = |part: &Part| part.item.as_ref().map(|it| it.text());
        // The success of a command that had this name is no decision of a person.
        let (mut rest, earlier): (Vec<_>, Vec<_>) =
            earlier.partition(|it| step.approval().is_some() && it.status == StepStatus::Succeeded);
        // A step that has got or lost its `for_each` has other pieces, and begins anew.
        for part in earlier.into_iter().filter(|it| it.item.is_some() == step.for_each.is_some()) {
            by_item.entry(value(part)).or_default().push_back(part);
        }
        // A list that cannot be read lets the step fail when its turn comes.
        let fresh = if by_item.is_empty() {
            Ok(Vec::new())
        } else {
            self.parts(step, at, ValueRules::Exact)
        };
        let parts = fresh.unwrap_or_default().into_iter().filter_map(|new| {
            match by_item.get_mut(&value(&new)).and_then(VecDeque::pop_front) {
                Some(old) => old.continued(),
                None => Some(new),
            }
        });
        let parts = parts.collect();
        rest.extend(by_item.into_values().flatten().filter(|it| it.has_effect()));
        (parts, rest)
    }

    /// Returns the work of the steps that `next` lacks, unless it was undone.
    pub(super) fn removed_in(&self, next: &Self) -> Vec<(String, Part)> {
        let mut removed = Vec::new();
        for (at, (step, progress)) in self.iter().enumerate() {
            if next.named(&step.name).is_some() || !step.does_work() || self.is_undone(at) {
                continue;
            }
            let done = [Part { status: StepStatus::Succeeded, ..Part::default() }];
            let parts = if progress.is_marked() { &done[..] } else { &progress.parts[..] };
            let parts = parts.iter().filter(|it| it.has_effect());
            removed.extend(parts.map(|part| (step.name.clone(), part.clone())));
        }
        removed
    }

    pub(super) fn set_aside_len(&self) -> usize {
        self.set_aside.iter().map(|(name, part)| 64 + name.len() + part.len()).sum()
    }
}

impl Part {
    /// Returns this part of a failed step for the next round, if there is something to keep of it.
    fn continued(&self) -> Option<Self> {
        if self.status == StepStatus::Succeeded {
            return Some(self.clone());
        }
        let (item, failures) = (self.item.clone(), self.failures.clone());
        let mut next = Self { item, failures, called: self.called, ..Self::default() };
        if self.item.is_none() {
            // An execution that got no node stands for all on which the part was to run.
            let nodes = self.failures.iter().map(|it| it.node.clone()).collect::<Option<_>>();
            next.only_on = nodes.unwrap_or_else(|| self.only_on.clone());
        }
        if !next.only_on.is_empty() {
            next.results.clone_from(&self.results);
        }
        (next != Self::default()).then_some(next)
    }
}
