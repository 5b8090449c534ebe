//! The places of a workflow in limits while it waits for another job.
//!
//! - A wait does not fail while its idle run keeps that job out of a limit.
//! - A run that has given up a place has it back before any of its steps gets a node.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::StepRuns;
use crate::check::model::actual::Actual;
use crate::check::terms::{labels, reaches};
use crate::check::violations::Judge;

impl StepRuns {
    pub(super) fn check_places(&mut self, judge: &mut Judge, actual: &Actual) {
        let (before, after) = (&actual.before, &actual.after);
        self.places.retain(|(run, label)| {
            after.open_execution(*run).is_some() && after.limits().max_of(label).is_some()
        });
        for (label, ..) in after.limits().iter() {
            let label = label.to_owned();
            let holders = self.active.iter().filter(|run| after.has_own_place(**run, &label));
            self.places.extend(holders.map(|run| (*run, label.clone())));
        }
        for execution in actual.records.values() {
            let runs = [Some(execution.run()), execution.caller().map(|it| it.run)];
            let mut own = self.places.iter().filter(|(run, _)| runs.contains(&Some(*run)));
            let wrong = if execution.outcome == Outcome::Claimed {
                own.find(|(run, label)| !after.has_own_place(*run, label))
                    .map(|it| format!("gets a node without the place {it:?}"))
            } else {
                withheld_label(before, execution, &self.single_limits).map(|it| {
                    format!("fails while its idle run keeps the job out of the limit {it}")
                })
            };
            self.report(judge, execution, wrong);
        }
        self.single_limits.retain(|label, _| after.limits().max_of(label) == Some(1));
        for (label, ..) in after.limits().iter().filter(|it| it.1 == 1) {
            self.single_limits.entry(label.to_owned()).or_insert(after.last_stamp());
        }
    }
}

/// Returns a limit that the job of a failed wait needs, and that only the waiting run fills.
fn withheld_label(
    state: &State,
    step: &Execution,
    single_limits: &BTreeMap<String, Wall>,
) -> Option<String> {
    let old = state
        .open_execution(step.id)
        .filter(|_| step.outcome == Outcome::Failed && state.level() >= Level(11))?;
    let link = state.step_of(old)?.link().filter(|it| !it.is_call)?;
    let (own, other) = state.job(&step.job).zip(state.job(&link.job))?;
    let is_idle = state.live().all(|it| {
        it.job != own.spec.name || it.run() != step.run() || [step.id, step.run()].contains(&it.id)
    });
    // The leader has had time to look at the wait.
    let is_known = old.link()?.is_blocked && step.due + Duration::from_secs(3) < state.last_stamp();
    // It has also had time to see the limit before the timeout.
    let end = old.not_before.min(state.last_stamp());
    let is_in_time = |since: &Wall| *since + Duration::from_secs(1) < end;
    let is_held_up = state.open_of(other).any(|it| it.outcome == Outcome::Waiting);
    labels(&other.spec).find(|label| {
        is_idle
            && is_known
            && is_held_up
            && reaches(state.teams(), label, &link.job)
            && single_limits.get(label).is_some_and(is_in_time)
            && state.has_own_place(step.run(), label)
    })
}
