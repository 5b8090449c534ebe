//! The parts of [transactions](crate::state::transactions) that are not committed yet: [`Staged`].
//!
//! **Invariants**
//! - The staged parts of a transaction are its first ones, without a gap.
//! - Their [`Timing`]s hold for the present time zone, calendars and clock. A command that changes
//!   one of these drops all staged parts.
//! - No part stays longer than [`ABANDONED_AFTER`] without a next one, if the log grows at all.

use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::Writes;
use crate::collections::persistent_map;
use crate::id::CommandId;
use crate::model::definitions::Edit;
use crate::state::command::{Command, Timing};
use crate::state::command_properties::ChangedTimes;
use crate::state::command_result::Reject;
use crate::state::parts::Part;
use crate::time::Wall;

/// How long staged parts wait for the next one. A server gives up a part long before.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The most parts of one transaction, and the most staged parts of all together. At their greatest
/// size they fill half of a snapshot.
pub const PARTS_MAX: usize = 512;

/// The edits of one part.
type Edits = Arc<Vec<(Edit, Timing)>>;

/// The transactions whose last parts have not come yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Staged {
    #[serde(with = "persistent_map")]
    pub(super) open: OrdMap<CommandId, Uncommitted>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Uncommitted {
    pub(super) parts: Vec<Edits>,
    /// When the newest part was staged.
    pub(super) touched: Wall,
}

impl Writes {
    /// Returns the staged parts of a transaction.
    pub(crate) fn parts_of(&self, transaction: CommandId) -> &[Edits] {
        self.staged.open.get(&transaction).map_or(&[], |it| &it.parts)
    }

    pub(crate) fn staged_parts(&self) -> usize {
        self.staged.open.values().map(|it| it.parts.len()).sum()
    }

    /// Stages a part. For the last one, it removes the parts before it instead and returns them.
    pub(crate) fn stage(
        &mut self,
        part: &Part<(Edit, Timing)>,
        now: Wall,
    ) -> Result<Option<Vec<Edits>>, Reject> {
        let mut parts = self.staged.open.remove(&part.transaction).unwrap_or_default().parts;
        if parts.len() != part.number as usize {
            return Err(Reject::PartsDropped);
        }
        if part.is_last {
            return Ok(Some(parts));
        }
        if self.staged_parts() + parts.len() >= PARTS_MAX {
            return Err(Reject::TooManyParts);
        }
        parts.push(Arc::clone(&part.edits));
        self.staged.open.insert(part.transaction, Uncommitted { parts, touched: now });
        Ok(None)
    }

    /// Drops the parts that a dead server has left.
    pub(crate) fn drop_abandoned(&mut self, now: Wall) {
        let is_old = |it: &Uncommitted| now.saturating_since(it.touched) > ABANDONED_AFTER;
        if !self.staged.open.is_empty() && self.staged.open.values().any(is_old) {
            let open = std::mem::take(&mut self.staged.open).into_iter();
            self.staged.open = open.filter(|(_, it)| !is_old(it)).collect();
        }
    }

    /// Drops all parts if their scheduled times may be wrong after `command`.
    pub(crate) fn drop_outdated_by(&mut self, command: &Command) {
        if !self.staged.open.is_empty()
            && (matches!(command, Command::SetClock { .. })
                || command.changed_times() == Some(ChangedTimes::OfCluster))
        {
            self.staged.open.clear();
        }
    }
}
