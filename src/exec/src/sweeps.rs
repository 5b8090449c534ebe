//! Whether a process may search for containers, pods and tasks of lost executions: [`Sweeps`].
//!
//! All processes of a node mark them in the same way. So a search would also find those that
//! another supervisor runs. Those with a note are ended in any case when their execution is lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The permission to end what a search has found. It has to be checked after the search.
#[derive(Clone, Debug, Default)]
pub(super) struct Sweeps {
    is_forbidden: Arc<AtomicBool>,
}

impl Sweeps {
    pub(super) fn forbid(&self) {
        self.is_forbidden.store(true, Ordering::SeqCst);
    }

    pub(super) fn are_allowed(&self) -> bool {
        !self.is_forbidden.load(Ordering::SeqCst)
    }
}
