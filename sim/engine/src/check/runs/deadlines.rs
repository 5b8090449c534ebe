//! The checker `never too late`: a scheduled run that has had to wait starts within its misfire
//! grace, counted from its scheduled time, or not at all. With `misfire: none` that is 5 seconds.
//!
//! It reads the states as users can, and does not ask admission.

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::{Concurrency, Job};
use cronclave_core::state::State;
use cronclave_core::time::Wall;

use crate::check::exemptions::Exemption;
use crate::check::model::cluster_rules::{ONE_DEADLINE, lateness_by};
use crate::check::violations::{Count, Judge, Verdict};

#[derive(Debug)]
pub(crate) struct Deadlines {
    count: Count,
    /// The longest grace that each waiting run has had. The leader may have decided by any of them.
    waiting: BTreeMap<ExecutionId, (Duration, Option<Exemption>)>,
}

impl Deadlines {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("never too late"), waiting: BTreeMap::new() }
    }

    /// An entry that the leader has decided at `stamp` has led to `state`.
    pub(crate) fn on_entry(&mut self, judge: &mut Judge, state: &State, stamp: Wall) {
        let before = std::mem::take(&mut self.waiting);
        for execution in state.open().filter(|run| run.trigger == Trigger::Schedule) {
            let known = before.get(&execution.id).copied();
            if execution.outcome == Outcome::Waiting || execution.course.awaits_slots {
                // The rerun of a workflow keeps its trigger, but its time is long past.
                let job = state.job(&execution.job).filter(|_| execution.course.workflow.is_none());
                // Further nodes and the steps of a run have waited as a part of it.
                let (grace, exemption) =
                    known.or(before.get(&execution.run()).copied()).unwrap_or_default();
                self.waiting.extend(job.map(|job| {
                    let grace = grace.max(lateness_by(state.misfire(), &job.spec).grace);
                    (
                        execution.id,
                        (grace, exemption.or_else(|| exemption_of(state, job, execution))),
                    )
                }));
            } else if let Some((grace, exemption)) = known {
                let (late, Execution { id, job, .. }) =
                    (stamp.saturating_since(execution.due), &**execution);
                self.count.check(
                    judge,
                    late <= grace || exemption.is_some_and(|it| it.allows(true)),
                    || {
                        format!(
                            "{id} of {job} starts {late:?} late, but may be at most {grace:?} late"
                        )
                    },
                );
            }
        }
    }

    /// Returns the verdict, if any run has started after a wait.
    pub(crate) fn verdict(&self, judge: &Judge) -> Option<Verdict> {
        Some(self.count.verdict(judge)).filter(|verdict| verdict.comparisons > 0)
    }
}

/// Returns why a waiting run may start after its grace, if it may.
fn exemption_of(state: &State, job: &Job, execution: &Execution) -> Option<Exemption> {
    let is_behind_rerun =
        job.spec.concurrency != Concurrency::Allow && state.open_of(job).any(|it| it.is_rerun());
    let all = [
        (state.level() < ONE_DEADLINE, Exemption::OlderLevel),
        (execution.course.in_turn.is_some(), Exemption::LateByTurns),
        (job.spec.concurrency == Concurrency::Replace, Exemption::LateReplacement),
        (
            is_behind_rerun || state.backfill_of(&execution.job).is_some(),
            Exemption::LateBesideRerun,
        ),
    ];
    all.into_iter().find(|it| it.0).map(|it| it.1)
}
