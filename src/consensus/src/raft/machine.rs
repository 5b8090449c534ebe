//! The replicated state machine, as the engine sees it: [`Machine`].

use std::io::{self, ErrorKind, Read};

use bytes::Bytes;

use crate::codec::DecodeError;
use crate::id::{LogIndex, Term};

/// The state that the engine replicates. Cheap to clone.
pub trait Machine: Clone + Default + Send + Sync + 'static {
    /// Result of applying one entry.
    type Reply: Send + 'static;

    /// Applies one committed entry. It accepts every payload, and does the same on every server.
    fn apply(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Self::Reply;

    /// Like [`Machine::apply`], but may decline an entry that would make a turn too long, and then
    /// changes nothing. The engine applies such an entry to a clone, as [`Work`](super::Work) for
    /// another thread. Until that is done, readers see the state before it, and later entries wait.
    fn try_apply(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Option<Self::Reply> {
        Some(self.apply(index, term, payload))
    }

    /// Applies an entry whose reply was already delivered before a restart. Returns a reply only if
    /// it has to be delivered again.
    fn replay(&mut self, index: LogIndex, term: Term, payload: &[u8]) -> Option<Self::Reply> {
        Some(self.apply(index, term, payload))
    }

    /// Returns whether all servers can start from a snapshot without the history. See
    /// [`SnapshotSource::needs_history`](super::SnapshotSource::needs_history).
    fn may_omit_history(&self) -> bool {
        false
    }

    /// Returns the whole state as bytes.
    fn snapshot(&self) -> Bytes;

    /// Restores the state from bytes that [`Machine::snapshot`] wrote.
    ///
    /// # Errors
    /// If the bytes are not a valid snapshot.
    fn restore(data: &[u8]) -> Result<Self, DecodeError>;

    /// Passes the bytes of [`Machine::snapshot`] to `put`, in pieces of any size.
    ///
    /// # Errors
    /// The error of `put`.
    fn write_snapshot(&self, put: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        put(&self.snapshot())
    }

    /// Like [`Machine::restore`], for the bytes up to the end of `source`.
    ///
    /// # Errors
    /// The error of `source`, or [`ErrorKind::InvalidData`] if the bytes are not a valid snapshot.
    fn read_snapshot(source: &mut dyn Read) -> io::Result<Self> {
        let mut data = Vec::new();
        source.read_to_end(&mut data)?;
        Self::restore(&data).map_err(|error| io::Error::new(ErrorKind::InvalidData, error.reason))
    }
}
