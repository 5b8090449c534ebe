//! Errors of the history store: [`HistoryError`].

use std::io::{self, ErrorKind};

/// Why the history cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The disk reported an error.
    #[error("the disk failed: {0}")]
    Io(#[source] io::Error),
    /// The file is damaged, or is not a history.
    #[error("the execution history is damaged: {0}")]
    Damaged(String),
    /// A newer version wrote the history. No record was changed.
    #[error(
        "the execution history has format {found}, but this version supports only format {known}"
    )]
    NewerFormat {
        /// The format of the history.
        found: u32,
        /// The newest format that this version supports.
        known: u32,
    },
    /// Blocks from another server are not a complete history. The server's own history is
    /// unchanged.
    #[error("the received execution history is not valid: {0}")]
    Block(String),
    /// The database does not work any more after an earlier error, or there is a bug.
    #[error("the database has stopped: {0}")]
    Stopped(String),
}

impl From<io::Error> for HistoryError {
    fn from(error: io::Error) -> Self {
        // redb returns these errors for a file of another kind, and for one that was cut off.
        if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) {
            Self::Damaged(error.to_string())
        } else {
            Self::Io(error)
        }
    }
}

impl From<redb::Error> for HistoryError {
    fn from(error: redb::Error) -> Self {
        if let redb::Error::Io(error) = error {
            return Self::from(error);
        }
        if let redb::Error::Corrupted(reason) = error {
            return Self::Damaged(reason);
        }
        if let redb::Error::UpgradeRequired(format) = error {
            return Self::Damaged(format!("the database has the unsupported format {format}"));
        }
        Self::Stopped(error.to_string())
    }
}

macro_rules! from_redb {
    ($($error:ty),*) => {
        $(impl From<$error> for HistoryError {
            fn from(error: $error) -> Self {
                Self::from(redb::Error::from(error))
            }
        })*
    };
}

from_redb!(
    redb::StorageError,
    redb::DatabaseError,
    redb::TransactionError,
    redb::CommitError,
    redb::SetDurabilityError
);

impl From<redb::TableError> for HistoryError {
    fn from(error: redb::TableError) -> Self {
        if let redb::TableError::Storage(error) = error {
            return Self::from(error);
        }
        // All tables are created in one transaction with their right types, so any other error
        // means damage.
        Self::Damaged(error.to_string())
    }
}
