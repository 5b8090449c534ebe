//! The runs of child jobs in a backfill with children.
//!
//! The joins decide which children follow, as after any run. A time of the backfill is finished
//! when all these runs have ended, and has succeeded only if all of them have.
//!
//! **Left out on purpose**
//! - Children in other teams. They run, but the progress of a backfill must not show their results.

use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::id::{ExecutionId, JobName};
use crate::model::backfill::Backfill;
use crate::model::execution::{Execution, Trigger};
use crate::model::job::Job;
use crate::model::lineage::Lineage;
use crate::model::run_details::RunRequest;
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::command_result::{Fate, Rows};

impl State {
    /// Returns the backfill that waits for the runs with this lineage, and its own run before them.
    fn backfill_before(&self, lineage: &Lineage) -> Option<(&Arc<Backfill>, ExecutionId)> {
        self.backfills_above(lineage).find_map(|backfill| {
            let is_its = |run: &&ExecutionId| {
                backfill.followed.get(run).is_some_and(|it| it.time == lineage.time)
            };
            Some((backfill, *lineage.origins.values().find(is_its)?))
        })
    }

    /// Returns the backfills that runs with this lineage may follow: those of their first jobs, and
    /// then all that wait for children, because a job may have got parents during its backfill.
    fn backfills_above(&self, lineage: &Lineage) -> impl Iterator<Item = &Arc<Backfill>> {
        let all = lineage.purpose.is_rerun().then(|| self.flows.backfills().values());
        let others = all.into_iter().flatten().filter(|it| !it.followed.is_empty());
        lineage.origins.keys().filter_map(|first| self.backfill_of(first)).chain(others)
    }

    /// Creates the run of a child if it follows a backfill. Like the backfill's own runs, it waits
    /// for a pause or an earlier run, and is not skipped.
    pub(super) fn open_child_of_backfill(
        &mut self,
        turn: &mut Turn,
        job: &Job,
        cause: &Cause,
    ) -> Option<Rows> {
        let (backfill, run) = self.backfill_before(cause.lineage.as_deref()?)?;
        let (mut backfill, mut cause) = (Backfill::clone(backfill), cause.clone());
        if self.is_of_other_team(&job.spec.name, &backfill.plan.job) {
            return Some(self.open_waiting(turn, job, Trigger::Parent, turn.stamp, cause));
        }
        let children = backfill.followed.get_mut(&run)?;
        let params = job.spec.rules().params.with_defaults(Values::new());
        let defaults = || Arc::new(RunRequest::new(params, Values::new()));
        Arc::make_mut(cause.request.get_or_insert_with(defaults)).backfill = Some(backfill.id);
        let rows = self.open_waiting(turn, job, Trigger::Parent, turn.stamp, cause);
        children.active.insert(rows.first);
        if rows.fate == Fate::Ends {
            backfill.count_child(rows.first, false);
        }
        self.flows.store_backfill(Arc::new(backfill));
        Some(rows)
    }

    fn is_of_other_team(&self, one: &JobName, other: &JobName) -> bool {
        self.teams().owner_of(one.as_str()) != self.teams().owner_of(other.as_str())
    }

    /// Returns the backfill that waits for this execution of a child.
    pub(super) fn backfill_awaiting(&self, execution: &Execution) -> Option<&Arc<Backfill>> {
        let (id, lineage) = (execution.backfill()?, execution.course.lineage.as_deref()?);
        self.backfills_above(lineage).find(|it| it.id == id)
    }

    /// Counts the end of a child's run in its backfill, if it has one.
    pub(super) fn end_child_of_backfill(&mut self, execution: &Execution, has_succeeded: bool) {
        if let Some(backfill) = self.backfill_awaiting(execution) {
            let mut backfill = Backfill::clone(backfill);
            backfill.count_child(execution.group, has_succeeded);
            self.flows.store_backfill(Arc::new(backfill));
        }
    }

    /// Counts the times of a backfill whose children have all ended.
    pub(super) fn count_followed_times(&self, backfill: &mut Backfill) {
        // The run of a deleted job ends without a result.
        let gone = backfill.child_runs().filter(|run| !self.runs.groups().contains_key(run));
        for run in gone.collect::<Vec<_>>() {
            backfill.count_child(run, false);
        }
        let finished = backfill.followed.extract_if(.., |_, it| it.active.is_empty());
        for (_, children) in finished.collect::<Vec<_>>() {
            backfill.count(children.time, children.have_succeeded);
        }
    }
}
