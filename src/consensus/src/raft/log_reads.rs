//! Reads of entries that have left memory: [`Missing`].
//!
//! A follower that is far behind needs old entries, and so does a server that applies a long
//! backlog. A disk can take seconds for them, so they are [work](super::work) for the driver.
//!
//! Each task has at most one read under way, of about [`READ_BYTES`].

use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::work::{WorkKind, WorkQueue};
use crate::codec::log::LogReader;
use crate::id::{LogIndex, Term};

/// Bytes of entries that are read at once, unless a single entry has more.
pub(super) const READ_BYTES: u64 = 1 << 20;

/// Index, term and body of consecutive entries, or the reason why the first cannot be read.
type Found = io::Result<Vec<(LogIndex, Term, Bytes)>>;

/// The first entries of a range that are only on the disk.
pub(super) struct Missing {
    pub(super) reader: LogReader,
    pub(super) entries: Range<u64>,
    pub(super) bytes: u64,
}

impl Missing {
    /// Has the entries read outside of the turn.
    pub(super) async fn fetch(self, work: &WorkQueue) -> Found {
        let kind = WorkKind::ReadLog { entries: self.entries.clone(), bytes: self.bytes };
        work.run(kind, move || self.read()).await?
    }

    fn read(&self) -> Found {
        let mut found = Vec::new();
        while let next = self.entries.start + found.len() as u64
            && next < self.entries.end
        {
            match self.reader.read(next) {
                Ok(more) => found.extend(more),
                Err(error) if found.is_empty() => return Err(io::Error::other(error.to_string())),
                // The next read begins here, if these entries are still needed.
                Err(_) => break,
            }
        }
        Ok(found)
    }
}
