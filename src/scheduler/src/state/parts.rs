//! The parts in which a [transaction](super::transactions) is sent and logged: [`Part`].

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::CommandId;

/// Some edits of a transaction. `T` is an edit, in the log with its first scheduled time.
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
    /// Returns the part `number` of `count`. Its transaction has no id yet.
    #[doc(hidden)]
    pub fn new(number: u32, count: usize, edits: Vec<T>) -> Self {
        let is_last = number as usize + 1 == count;
        Self { transaction: CommandId::default(), number, is_last, edits: Arc::new(edits) }
    }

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
