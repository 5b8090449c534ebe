//! Changes of the execution history: [`Change`].
//!
//! The replicated state holds no ended executions. `State::apply`
//! returns what a log entry changes in the history as [`Change`]s, and a store on disk carries them
//! out in the order of the log. A [`Query`](super::query::Query) reads a page from that store.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::history::audit_entry::AuditEntry;
use crate::id::JobName;
use crate::model::execution::Execution;

/// One change of the history. Changes are carried out in the order of the log, each once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds the record of an ended execution, or replaces the one with its id.
    Put(Arc<Execution>),
    /// Deletes all records of the job with exactly this name.
    Forget(JobName),
    /// Adds an entry to the audit log.
    Did(Arc<AuditEntry>),
    /// Moves all records of a job to its new name, which has none.
    Rename {
        /// The old name.
        from: JobName,
        /// The new name.
        to: JobName,
    },
}
