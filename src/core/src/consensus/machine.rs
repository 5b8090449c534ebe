//! The replicated state machine, as the engine sees it: [`Machine`].

use bytes::Bytes;

use crate::codec::DecodeError;
use crate::id::{LogIndex, Term};

/// The state that the engine replicates. Cheap to clone.
pub trait Machine: Clone + Default + Send + Sync + 'static {
    /// Result of applying one entry.
    type Reply: Send + 'static;

    /// Applies one committed entry. It accepts every payload, and does the same on every server.
    fn apply(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Self::Reply;

    /// Applies an entry whose reply was already delivered before a restart. Returns a reply only if
    /// it has to be delivered again.
    fn replay(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Option<Self::Reply> {
        Some(self.apply(index, term, payload))
    }

    /// Returns the whole state as bytes.
    fn snapshot(&self) -> Bytes;

    /// Restores the state from bytes that [`Machine::snapshot`] wrote.
    ///
    /// # Errors
    /// If the bytes are not a valid snapshot.
    fn restore(data: &[u8]) -> Result<Self, DecodeError>;
}
