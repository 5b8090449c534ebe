//! Reads of entries that have left memory: [`LogRead`], answered by [`LogEntries`].
//!
//! A follower that is far behind needs old entries, and so does a server that applies a long
//! backlog. A disk can take seconds for them, in which a leader would send no heartbeat. So only
//! the task of openraft that needs the entries waits, and the driver reads them outside of the
//! turn. Only a boot reads directly.
//!
//! Each task has at most one read under way, of about [`READ_BYTES`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use openraft::rt::OneshotSender as _;

use super::channels::{lock, oneshot};
use crate::codec::log::LogReader;
use crate::id::{LogIndex, Term};

/// Bytes of entries that are read at once, unless a single entry has more.
pub(super) const READ_BYTES: u64 = 1 << 20;

/// Index, term and body of consecutive entries, or the reason why the first cannot be read.
pub(super) type Found = Result<Vec<(LogIndex, Term, Bytes)>, String>;

/// A request to read old entries from the log on disk.
#[derive(Debug)]
#[non_exhaustive]
pub struct LogRead {
    id: u64,
    reader: LogReader,
    /// Indexes of the entries.
    pub entries: Range<u64>,
    /// Approximate size of the entries.
    pub bytes: u64,
}

/// The result of a [`LogRead`].
#[derive(Debug)]
#[non_exhaustive]
pub struct LogEntries {
    id: u64,
    found: Found,
}

impl LogRead {
    /// Reads the entries. This waits for the disk, so it must not run on the engine's thread.
    pub fn perform(self) -> LogEntries {
        let mut found = Vec::new();
        while let next = self.entries.start + found.len() as u64
            && next < self.entries.end
        {
            match self.reader.read(next) {
                Ok(more) => found.extend(more),
                Err(error) if found.is_empty() => {
                    return LogEntries { id: self.id, found: Err(error.to_string()) };
                }
                // The next read begins here, if these entries are still needed.
                Err(_) => break,
            }
        }
        LogEntries { id: self.id, found: Ok(found) }
    }
}

/// The reads of one engine. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LogReads {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    has_booted: bool,
    last_id: u64,
    /// Reads that have not been given out yet.
    queue: VecDeque<LogRead>,
    waiting: BTreeMap<u64, oneshot::Sender<Found>>,
}

impl LogReads {
    /// Leaves all further reads to the driver.
    pub(super) fn end_boot(&self) {
        lock(&self.inner).has_booted = true;
    }

    /// Returns the next read for the driver.
    pub(super) fn poll(&self) -> Option<LogRead> {
        lock(&self.inner).queue.pop_front()
    }

    /// Passes the result of a read to the task that waits for it.
    pub(super) fn on_done(&self, LogEntries { id, found }: LogEntries) {
        let waiting = lock(&self.inner).waiting.remove(&id);
        // The task may have ended meanwhile.
        let _dropped = waiting.map(|waiting| waiting.send(found));
    }

    /// Reads `entries`, which have about `bytes`.
    pub(super) async fn read(&self, reader: LogReader, entries: Range<u64>, bytes: u64) -> Found {
        let (done, found) = oneshot::channel();
        {
            let mut inner = lock(&self.inner);
            inner.last_id += 1;
            let read = LogRead { id: inner.last_id, reader, entries, bytes };
            if !inner.has_booted {
                return read.perform().found;
            }
            inner.waiting.insert(read.id, done);
            inner.queue.push_back(read);
        }
        found.await.unwrap_or_else(|dropped| Err(dropped.to_string()))
    }
}

/// The first entries of a range that are only on the disk.
pub(super) struct Missing {
    pub(super) reader: LogReader,
    pub(super) entries: Range<u64>,
    pub(super) bytes: u64,
}
