//! Runs that go through their nodes in turns, as `at_once` asks: [`Turns`].
//!
//! All executions of such a run have their nodes from its start. The leader orders only the first
//! ones of those that are open. An execution never falls back in that line, so the limit holds
//! through changes of the leader.

use std::collections::BTreeMap;

use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::state::State;

/// For each run that was looked at, the first place that has no turn yet.
#[derive(Debug, Default)]
pub(crate) struct Turns(BTreeMap<ExecutionId, Option<u32>>);

impl Turns {
    /// Returns whether an execution has to wait for the end of others of its run.
    pub(crate) fn waits(&mut self, state: &State, execution: &Execution) -> bool {
        let Some(own) = execution.course.in_turn.filter(|_| execution.outcome == Outcome::Claimed)
        else {
            return false;
        };
        let first_waiting = self.0.entry(execution.group).or_insert_with(|| {
            let run =
                state.open_of(state.job(&execution.job)?).filter(|it| it.group == execution.group);
            let mut places: Vec<u32> =
                run.filter_map(|it| Some(it.course.in_turn?.place)).collect();
            places.sort_unstable();
            places.get(own.at_once as usize).copied()
        });
        first_waiting.is_some_and(|first| own.place >= first)
    }
}
