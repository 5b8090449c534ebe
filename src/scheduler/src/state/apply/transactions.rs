//! Transactions: edits of any number of jobs and settings that take effect together, or not at all.
//!
//! A transaction that does not fit into one log entry is sent in [`Part`]s. The state keeps all but
//! the last aside, where no reader and no scheduler sees them. The last part commits: it checks the
//! condition and the permission of each edit against the state at that moment, and applies them
//! all.

use std::sync::Arc;

use super::turn::{Cause, Turn};
use crate::id::LogIndex;
use crate::model::access::Role;
use crate::model::definitions::{Definition, Edit};
use crate::model::execution::Trigger;
use crate::model::run_details::RunRequest;
use crate::model::run_values::Values;
use crate::state::command::{Command, Timing};
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::state::parts::Part;
use crate::state::{State, returns_child};
use crate::time::Wall;

impl State {
    pub(super) fn stage_or_commit(
        &mut self,
        turn: &mut Turn,
        part: &Part<(Edit, Timing)>,
    ) -> Result<Applied, Reject> {
        let Some(parts) = self.writes.stage(part, turn.stamp)? else { return Ok(Applied::Staged) };
        // A time that has passed since it was staged is not due. The leader calculates the next.
        let now = turn.stamp;
        let staged = parts.iter().flat_map(|edits| edits.iter()).map(|(edit, timing)| {
            (edit, Timing { next: timing.next.map(|next| next.max(now)), ..*timing })
        });
        let mut edits = staged.chain(part.edits.iter().map(|(edit, timing)| (edit, *timing)));
        turn.begin_change(edits.clone().map(|(edit, _)| edit));
        self.all_or_none(turn, |state, turn| {
            edits.try_for_each(|(edit, timing)| match state.meets_condition(edit) {
                true => state.edit(turn, edit, timing),
                false => Err(Reject::Changed),
            })
        })?;
        self.restore_single_times(turn);
        self.await_restored_leases(turn);
        self.continue_restored(turn);
        self.catch_up(turn);
        Ok(Applied::Saved(turn.index))
    }

    pub(super) fn all_or_none(
        &mut self,
        turn: &mut Turn,
        edit: impl FnOnce(&mut Self, &mut Turn) -> Result<(), Reject>,
    ) -> Result<(), Reject> {
        debug_assert!(turn.changes.is_empty(), "a rollback would drop earlier changes");
        let before = self.clone();
        let result = edit(self, turn).and_then(|()| {
            if self.call_cycles(turn.edits.iter()).next().is_some() {
                return Err(Reject::Circle);
            }
            // A run can have begun since the plan. The next plan names its job.
            if self.level >= Level::KEPT_RIGHTS
                && turn.edits.iter().any(|it| matches!(it.after.definition, Definition::Team(..)))
                && self.has_taken_over(&before)
            {
                return Err(Reject::Changed);
            }
            self.jobs_beyond_quotas(turn.edits.iter()).pop().map_or(Ok(()), |(_, it)| Err(it))
        });
        if result.is_err() {
            *self = before;
            turn.changes.clear();
            turn.edits.clear();
            turn.old_sources.clear();
            turn.rewired.clear();
            turn.rewired_early.clear();
            turn.backfills_to_advance.clear();
        }
        result
    }

    /// Creates one run for each restored job that was due since its backup and is not paused.
    fn catch_up(&mut self, turn: &mut Turn) {
        let asked = turn.edits.iter().filter_map(|edit| {
            let progress = edit.progress.as_ref().filter(|it| it.catches_up)?;
            Some((Arc::clone(self.job(&edit.after.job()?.name)?), progress.catches_up_for))
        });
        let asked = Vec::from_iter(asked.filter(|(job, _)| self.pauses().of(&job.spec).is_none()));
        for (job, time) in asked {
            let request = time.map(|time| {
                let mut request = RunRequest::default();
                (request.time, request.params) =
                    (Some(time), job.spec.rules().params.with_defaults(Values::new()));
                Arc::new(request)
            });
            self.open_waiting(
                turn,
                &job,
                Trigger::Manual,
                turn.stamp,
                Cause { request, ..Cause::default() },
            );
        }
    }

    /// Carries out edits at `stamp` outside of the log, also those after a rejected one, so that a
    /// plan can name every error at once. Returns the edits that were made, with those that follow
    /// from others, and the positions of the rejected ones. The change has made `earlier` before.
    pub(crate) fn try_edits(
        &mut self,
        (stamp, role): (Wall, &Role),
        earlier: &[Edit],
        edits: &[(Edit, Timing)],
    ) -> (Vec<Edit>, Vec<(usize, Reject)>) {
        let index = LogIndex(self.applied.map_or(0, |index| index.0).saturating_add(1));
        let mut turn = Turn::new(index, stamp, self.level);
        turn.role = Some(role.clone()).filter(Role::is_narrow);
        turn.begin_change(earlier.iter().chain(edits.iter().map(|(edit, _)| edit)));
        let results = edits.iter().map(|(edit, timing)| self.make_edit(&mut turn, edit, *timing));
        let rejected = results.enumerate().filter_map(|(at, result)| Some((at, result.err()?)));
        let rejected = rejected.collect();
        self.update_firsts(&mut turn);
        self.catalog.finish_pass(self.capacity.pauses());
        (turn.edits, rejected)
    }

    /// Returns whether the job or setting of an edit is as its client saw it.
    pub(super) fn meets_condition(&self, edit: &Edit) -> bool {
        self.item(&edit.before.definition) == edit.before
    }

    /// Carries out one edit, if the role of the client allows it.
    pub(super) fn edit(
        &mut self,
        turn: &mut Turn,
        edit: &Edit,
        timing: Timing,
    ) -> Result<(), Reject> {
        if let Some(role) = &turn.role
            && let Err(denial) = self.check_edit(role, edit)
            && !(self.level >= Level::WHOLE_CHANGES && returns_child(&turn.edits, edit))
        {
            return Err(Reject::Denied(denial));
        }
        if self.overwrites_source(turn, edit) {
            return Err(Reject::Changed);
        }
        self.make_edit(turn, edit, timing)
    }

    fn make_edit(&mut self, turn: &mut Turn, edit: &Edit, timing: Timing) -> Result<(), Reject> {
        if let Some((from, to)) = edit.renames() {
            return self.rename_job(turn, from, to);
        }
        let Edit { before, after, progress, source, .. } = edit;
        if before.definition != after.definition {
            let command = Command::defining(&after.definition, timing);
            if let Applied::Rejected(reject) = self.carry_out(turn, &command) {
                return Err(reject);
            }
        }
        if let Some(spec) = after.job() {
            progress.as_ref().map(|it| self.count_more(turn, &spec.name, it.counts)).transpose()?;
            if let Some(text) = source {
                self.set_source(turn, &spec.name, text);
            }
        } else {
            self.writes.set_owner(after.key(), after.owner());
            self.forget_owner(&after.definition);
        }
        turn.edits.push(edit.clone());
        Ok(())
    }

    /// Removes the owner of a setting that does not exist any more, so that a later one of the same
    /// name does not inherit it.
    pub(super) fn forget_owner(&mut self, setting: &Definition) {
        if !self.writes.owners().is_empty() && !self.item(setting).definition.exists() {
            self.writes.set_owner(setting.key(), "");
        }
    }
}
