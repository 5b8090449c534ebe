//! Runs a model to its end, and judges the result.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Instant;

use stateright::{Checker, Expectation, HasDiscoveries, Model};

/// Number of steps after which a search fails, so that a wrong bound cannot use up the memory.
pub(crate) const STEPS_MAX: usize = 1_000_000_000;

/// The steps from an initial state to a state that has or violates a property.
pub(crate) struct Trace<M: Model> {
    pub(crate) property: &'static str,
    pub(crate) steps: Vec<M::Action>,
    pub(crate) end: M::State,
}

/// Result of a search.
pub(crate) struct Outcome<M: Model> {
    /// Number of different states that were found.
    pub(crate) states: usize,
    /// A violation. The search ends at the first one.
    pub(crate) counterexample: Option<Trace<M>>,
    /// A trace for each `sometimes` property that holds in some state.
    pub(crate) examples: BTreeMap<&'static str, Trace<M>>,
}

/// Visits all states of a model, breadth first, and prints their number. A counterexample is one of
/// the shortest.
pub(crate) fn search<M>(name: &str, model: impl Fn() -> M) -> Outcome<M>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    search_up_to(STEPS_MAX, name, model)
}

/// Like [`search`], but fails after `steps_max` steps.
pub(crate) fn search_up_to<M>(steps_max: usize, name: &str, model: impl Fn() -> M) -> Outcome<M>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let begun = Instant::now();
    let mut outcome = search_within(model(), usize::MAX, steps_max);
    let until = if outcome.counterexample.is_some() { ", up to a violation" } else { "" };
    println!("{name}: {} states in {:.1?}{until}", outcome.states, begun.elapsed());
    // Stateright goes on for a while after a violation, and keeps the last one.
    while let Some(len) = outcome.counterexample.as_ref().map(|it| it.steps.len())
        && let Some(shorter) = search_within(model(), len + 1, steps_max).counterexample
    {
        outcome.counterexample = Some(shorter);
    }
    outcome
}

/// Visits the states whose traces have fewer than `depth` states.
fn search_within<M>(model: M, depth: usize, steps_max: usize) -> Outcome<M>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let builder = model.checker().finish_when(HasDiscoveries::AnyFailures).target_max_depth(depth);
    let checker = builder.target_state_count(steps_max).spawn_bfs().join();
    let states = checker.unique_state_count();
    let mut outcome = Outcome { states, counterexample: None, examples: BTreeMap::new() };
    for (property, path) in BTreeMap::from_iter(checker.discoveries()) {
        let trace = Trace { property, end: path.last_state().clone(), steps: path.into_actions() };
        match checker.model().property(property).expectation {
            Expectation::Sometimes => drop(outcome.examples.insert(property, trace)),
            Expectation::Always | Expectation::Eventually => outcome.counterexample = Some(trace),
        }
    }
    assert!(
        checker.state_count() < steps_max || outcome.counterexample.is_some(),
        "the search is incomplete: it has reached its limit of {steps_max} steps after {states} \
         states, so the bounds have to be smaller"
    );
    outcome
}

impl<M: Model<Action: Debug, State: Debug>> Trace<M> {
    /// Returns the trace as text, with one step in a line.
    pub(crate) fn describe(&self) -> String {
        let steps: String = self.steps.iter().map(|step| format!("  {step:?}\n")).collect();
        format!("\"{}\", after\n{steps}{:?}", self.property, self.end)
    }
}

impl<M: Model<Action: Debug, State: Debug>> Outcome<M> {
    /// Fails if a property is violated, or if one of the `sometimes` properties has no example.
    pub(crate) fn assert_holds(&self, sometimes: &[&str]) {
        if let Some(trace) = &self.counterexample {
            panic!("violated: {}", trace.describe());
        }
        for property in sometimes {
            assert!(self.examples.contains_key(property), "no state shows that {property}");
        }
    }

    /// Returns the counterexample, and fails unless it violates `property`.
    pub(crate) fn expect_violation(self, property: &str) -> Trace<M> {
        let trace = self.counterexample.expect("the search finds no violation");
        assert!(trace.property == property, "violated instead: {}", trace.describe());
        trace
    }
}
