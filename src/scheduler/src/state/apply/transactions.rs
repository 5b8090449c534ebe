//! Transactions: edits of any number of jobs and settings that take effect together, or not at all.
//!
//! A transaction that does not fit into one log entry is sent in [`Part`]s. The state keeps all but
//! the last aside, where no reader and no scheduler sees them. The last part commits: it checks the
//! condition and the permission of each edit against the state at that moment, and applies them
//! all.

use std::sync::Arc;

use super::command::{Command, Timing};
use super::command_result::{Applied, Reject};
use super::parts::Part;
use super::staged_parts::Uncommitted;
use super::turn::{Cause, Turn};
use crate::jobs::definitions::Edit;
use crate::jobs::execution::Trigger;
use crate::planted::{Fault, is_planted};
use crate::state::State;

/// The most parts of one transaction, and the most staged parts of all together. At their greatest
/// size they fill half of a snapshot.
pub const PARTS_MAX: usize = 512;

impl State {
    /// Returns the staged edits that come before `part`.
    #[doc(hidden)]
    pub fn staged_before<'a, T>(
        &'a self,
        part: &Part<T>,
    ) -> impl Iterator<Item = &'a (Edit, Timing)> + Clone + use<'a, T> {
        let parts = self.staged.open.get(&part.transaction).map_or(&[][..], |it| &it.parts);
        parts.iter().take(part.number as usize).flat_map(|edits| edits.iter())
    }

    /// Returns all edits that `command` makes together if it is accepted; none for other commands.
    pub fn edits_of<'a>(
        &'a self,
        command: &'a Command,
    ) -> impl Iterator<Item = &'a (Edit, Timing)> + Clone {
        let (staged, own) = if let Command::Batch(edits) = command {
            (None, &edits[..])
        } else if let Command::Transaction(part @ Part { is_last: true, .. }) = command {
            (Some(self.staged_before(part)), &part.edits[..])
        } else {
            (None, &[][..])
        };
        staged.into_iter().flatten().chain(own)
    }

    /// Returns the number of staged parts of all transactions.
    pub fn staged_parts(&self) -> usize {
        self.staged.open.values().map(|it| it.parts.len()).sum()
    }

    pub(super) fn stage_or_commit(
        &mut self,
        turn: &mut Turn,
        part: &Part<(Edit, Timing)>,
    ) -> Result<Applied, Reject> {
        let mut parts = self.staged.open.remove(&part.transaction).unwrap_or_default().parts;
        if parts.len() != part.number as usize && !is_planted(Fault::CommitWithoutDroppedParts) {
            return Err(Reject::PartsDropped);
        }
        if !part.is_last {
            if self.staged_parts() + parts.len() >= PARTS_MAX {
                return Err(Reject::TooManyParts);
            }
            parts.push(Arc::clone(&part.edits));
            self.staged.open.insert(part.transaction, Uncommitted { parts, touched: turn.stamp });
            return Ok(Applied::Staged);
        }
        // A time that has passed since it was staged is not due. The leader calculates the next.
        let now = turn.stamp;
        let staged = parts.iter().flat_map(|edits| edits.iter()).map(|(edit, timing)| {
            (edit, Timing { next: timing.next.map(|next| next.max(now)), ..*timing })
        });
        let mut edits = staged.chain(part.edits.iter().map(|(edit, timing)| (edit, *timing)));
        self.all_or_none(turn, |state, turn| {
            edits.try_for_each(|(edit, timing)| match state.meets_condition(edit) {
                true => state.edit(turn, edit, timing),
                false => Err(Reject::Changed),
            })
        })?;
        self.catch_up(turn);
        Ok(Applied::Saved(turn.index))
    }

    /// Applies a batch of level 8, whose conditions are about the state before all of its edits.
    pub(super) fn batch(
        &mut self,
        turn: &mut Turn,
        edits: &[(Edit, Timing)],
    ) -> Result<Applied, Reject> {
        if !edits.iter().all(|(edit, _)| self.meets_condition(edit)) {
            return Err(Reject::Changed);
        }
        self.all_or_none(turn, |state, turn| {
            edits.iter().try_for_each(|(edit, timing)| state.edit(turn, edit, *timing))
        })?;
        Ok(Applied::Saved(turn.index))
    }

    fn all_or_none(
        &mut self,
        turn: &mut Turn,
        edit: impl FnOnce(&mut Self, &mut Turn) -> Result<(), Reject>,
    ) -> Result<(), Reject> {
        let before = self.clone();
        let result = edit(self, turn);
        if result.is_err() && !is_planted(Fault::BatchSavedInPart) {
            *self = before;
            turn.changes.clear();
            turn.edits.clear();
        }
        result
    }

    /// Creates one run for each restored job that was due since its backup and is not paused.
    fn catch_up(&mut self, turn: &mut Turn) {
        let asks = |edit: &&Edit| edit.progress.as_ref().is_some_and(|it| it.catches_up);
        let jobs = turn.edits.iter().filter(asks).filter_map(|it| self.job(&it.after.job()?.name));
        let jobs: Vec<_> =
            jobs.filter(|job| self.pauses.of(&job.spec).is_none()).cloned().collect();
        for job in jobs {
            self.open_waiting(turn, &job, Trigger::Manual, turn.stamp, Cause::default());
        }
    }
}
