//! The edits of transactions, which take effect together or not at all, and their staged parts.

use crate::jobs::definitions::Edit;
use crate::state::State;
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

    /// Returns the number of staged parts of all transactions.
    pub fn staged_parts(&self) -> usize {
        self.writes.staged_parts()
    }
}
