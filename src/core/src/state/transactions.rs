//! Transactions: edits of any number of jobs and settings that take effect together, or not at all.
//!
//! A transaction that does not fit into one log entry is sent in [`Part`]s. The state keeps all but
//! the last aside, where no reader and no scheduler sees them. The last part commits: it checks the
//! condition and the permission of each edit against the state at that moment, and applies them all.
//!
//! **Invariants**
//! - The staged parts of a transaction are its first ones, without a gap.
//! - Their [`Timing`]s hold for the present time zone, calendars and clock. A command that changes
//!   one of these drops all staged parts.
//! - No part stays longer than [`ABANDONED_AFTER`] without a next one, if the log grows at all.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::command::{Command, Timing};
use super::command_properties::ChangedTimes;
use super::command_result::{Applied, Reject};
use super::turn::{Cause, Turn};
use crate::collections::persistent_map;
use crate::id::CommandId;
use crate::jobs::definitions::Edit;
use crate::jobs::execution::Trigger;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::time::Wall;

/// The most parts of one transaction, and the most staged parts of all together. At their greatest
/// size they fill half of a snapshot.
pub(crate) const PARTS_MAX: usize = 512;

/// How long staged parts wait for the next one. A server gives up a part long before.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// Some edits of a transaction. `T` is an [`Edit`], in the log with its [`Timing`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Part<T> {
    /// Identifies the transaction: the id of the write with its first part.
    pub transaction: CommandId,
    /// The number of parts before this one.
    pub number: u32,
    /// Whether this part commits the transaction.
    pub is_last: bool,
    /// The edits, in the order in which they are made.
    pub edits: Arc<Vec<T>>,
}

impl<T> Part<T> {
    /// Returns the same part with other edits.
    pub fn with<U>(&self, edits: Vec<U>) -> Part<U> {
        let Self { transaction, number, is_last, .. } = *self;
        Part { transaction, number, is_last, edits: Arc::new(edits) }
    }
}

impl<T> fmt::Display for Part<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, number) = (self.edits.len(), u64::from(self.number) + 1);
        match (self.number, self.is_last) {
            (0, true) => write!(f, "change {count} jobs and settings"),
            (_, true) => write!(f, "commit a change with {count} edits in part {number}"),
            (_, false) => write!(f, "stage {count} edits in part {number} of a change"),
        }
    }
}

/// The transactions whose last parts have not come yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Staged {
    #[serde(with = "persistent_map")]
    open: OrdMap<CommandId, Uncommitted>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Uncommitted {
    parts: Vec<Arc<Vec<(Edit, Timing)>>>,
    /// When the newest part was staged.
    touched: Wall,
}

impl Staged {
    /// Drops the parts that a dead server has left.
    pub(super) fn drop_abandoned(&mut self, now: Wall) {
        let is_old = |it: &Uncommitted| now.saturating_since(it.touched) > ABANDONED_AFTER;
        if !self.open.is_empty() && self.open.values().any(is_old) {
            let open = std::mem::take(&mut self.open).into_iter();
            self.open = open.filter(|(_, it)| !is_old(it)).collect();
        }
    }

    /// Drops all parts if their scheduled times may be wrong after `command`.
    pub(super) fn drop_outdated_by(&mut self, command: &Command) {
        if !self.open.is_empty()
            && (matches!(command, Command::SetClock { .. })
                || command.changed_times() == Some(ChangedTimes::OfCluster))
        {
            self.open.clear();
        }
    }
}

impl State {
    /// Returns the staged edits that come before `part`.
    pub(crate) fn staged_before<'a, T>(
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
