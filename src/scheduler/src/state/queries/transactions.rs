//! The edits of transactions, which take effect together or not at all, and their staged parts.

use crate::model::definitions::Edit;
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::catalog::passes::PASS_JOBS_MAX;
use crate::state::command::{Command, Timing};
use crate::state::parts::Part;
pub use crate::state::writes::staged_parts::PARTS_MAX;

impl State {
    /// Returns the staged edits that come before `part`.
    #[doc(hidden)]
    pub fn staged_before<'a, T>(
        &'a self,
        part: &Part<T>,
    ) -> impl Iterator<Item = &'a (Edit, Timing)> + Clone + use<'a, T> {
        let parts = self.writes.parts_of(part.transaction);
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

    /// Returns whether `command` changes so many jobs in one step that a node should apply it
    /// outside of its turn. The answer has no effect on the result.
    #[doc(hidden)]
    pub fn is_slow(&self, command: &Command) -> bool {
        let most = limit(Limit::PassJobs, PASS_JOBS_MAX);
        if let Command::SetClock { .. } = command {
            return self.job_count() > most;
        }
        self.edits_of(command).nth(most).is_some()
    }

    /// Returns the number of staged parts of all transactions.
    pub fn staged_parts(&self) -> usize {
        self.writes.staged_parts()
    }
}
