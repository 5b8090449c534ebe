//! What the state counts for each team, for its [quotas](super::quotas): [`Accounts`].
//!
//! **Invariants**
//! - `held` is derived from the jobs and the open executions, and has no empty entries.

use std::collections::BTreeMap;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::run_counts::Day;
use crate::id::ExecutionId;
use crate::jobs::execution_totals::Totals;

/// What all teams use, by their names. The empty name has the turns of the jobs without a team.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Accounts {
    pub(super) spent: OrdMap<String, Spent>,
    pub(super) held: OrdMap<String, Held>,
}

/// What a team has used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Spent {
    /// The number of a minute, and the runs that have started in it.
    pub(super) starts: (i64, u32),
    /// The number of a day, and the bytes of output that were stored in it.
    pub(super) output: (i64, u64),
    /// When the team has last got a place in each limit: the entry, and the number in it.
    pub(super) turns: BTreeMap<String, ExecutionId>,
    pub(super) days: Vec<Day>,
    pub(super) totals: Totals,
    /// When the team has last got slots of a shared node, like `turns`.
    #[serde(default, rename = "slot_turn@2")]
    pub(super) slot_turn: ExecutionId,
}

/// What a team uses now.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Held {
    pub(super) jobs: u32,
    /// The open executions of each run in progress.
    pub(super) runs: OrdMap<ExecutionId, OrdSet<ExecutionId>>,
    /// The first attempts that have no node yet.
    pub(super) waiting: OrdSet<ExecutionId>,
}

impl Accounts {
    pub(super) fn change_held(&mut self, team: &str, change: impl FnOnce(&mut Held)) {
        let held = self.held.entry(team.to_owned()).or_default();
        change(held);
        if held.jobs == 0 && held.runs.is_empty() && held.waiting.is_empty() {
            self.held.remove(team);
        }
    }
}
