//! The parts of [transactions](super::transactions) that are not committed yet: [`Staged`].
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

use super::command::{Command, Timing};
use super::command_properties::ChangedTimes;
use crate::collections::persistent_map;
use crate::id::CommandId;
use crate::jobs::definitions::Edit;
use crate::time::Wall;

/// How long staged parts wait for the next one. A server gives up a part long before.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The transactions whose last parts have not come yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Staged {
    #[serde(with = "persistent_map")]
    pub(super) open: OrdMap<CommandId, Uncommitted>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Uncommitted {
    pub(super) parts: Vec<Arc<Vec<(Edit, Timing)>>>,
    /// When the newest part was staged.
    pub(super) touched: Wall,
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
