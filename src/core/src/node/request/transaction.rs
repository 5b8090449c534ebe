//! A change of any size, as a client hands it to a server: [`Transaction`].

use std::collections::VecDeque;
use std::time::Duration;

use cronclave_scheduler::state::transactions::PARTS_MAX;

use super::{Write, old_levels};
use crate::dispatch::plan::edits::Plan;
use crate::jobs::definitions::Edit;
use crate::state::level::Level;
use crate::state::parts::Part;

/// How long a server tries to get one part into the log. That is enough for some elections, and for
/// a large part on slow links and disks.
pub(in crate::node) const PART_TIMEOUT: Duration = Duration::from_secs(15);

/// The writes that save some edits. The server that gets them sends one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub(in crate::node) writes: VecDeque<Write>,
}

impl Transaction {
    /// Returns the transaction that saves a plan.
    ///
    /// # Errors
    /// If the plan is too large.
    pub fn of(plan: &Plan) -> Result<Self, String> {
        let (level, parts) = (plan.before.level(), plan.batches());
        if level < Level::TRANSACTIONS {
            return Ok(Self { writes: old_levels::separate_writes(level, &parts) });
        }
        if parts.len() > PARTS_MAX {
            let count = parts.len();
            return Err(format!(
                "the change needs {count} log entries, but {PARTS_MAX} is the maximum: divide it"
            ));
        }
        Ok(Self::in_parts(&parts))
    }

    /// Returns a transaction with these parts, for a cluster of level 9 or later.
    pub fn in_parts(parts: &[&[Edit]]) -> Self {
        let write = |(number, edits): (u32, &&[Edit])| {
            Write::Part(Part::new(number, parts.len(), edits.to_vec()))
        };
        Self { writes: (0..).zip(parts).map(write).collect() }
    }

    /// Returns the writes, in the order in which they are sent.
    pub fn writes(&self) -> impl ExactSizeIterator<Item = &Write> {
        self.writes.iter()
    }

    /// Returns whether all edits take effect together. Below level 9 those of a large change do
    /// not.
    pub fn is_atomic(&self) -> bool {
        self.writes.len() <= 1 || matches!(self.writes.front(), Some(Write::Part(_)))
    }

    /// Returns the longest time until the transaction is answered.
    pub fn timeout(&self) -> Duration {
        PART_TIMEOUT.saturating_mul(u32::try_from(self.writes.len()).unwrap_or(u32::MAX))
    }
}
