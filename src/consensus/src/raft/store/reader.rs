//! openraft's reader of the log: [`EntryReader`].
//!
//! An entry from the disk is used only if the log still has its id, since the log may have been
//! truncated or purged during the read.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Range, RangeBounds};
use std::time::Duration;

use openraft::OptionalSend;
use openraft::rt::AsyncRuntime as _;
use openraft::storage::RaftLogReader;

use super::{LogError, LogStore, decode_entry};
use crate::raft::runtime::Host;
use crate::raft::types::{Entry, TypeConfig, Vote};

/// Pause before an unreadable entry is tried again.
const UNREADABLE_PAUSE: Duration = Duration::from_millis(500);

/// Reads the log for one task of openraft.
pub(crate) struct EntryReader {
    store: LogStore,
    /// Entries from the disk that have not been asked for yet. A read brings more than a message
    /// takes.
    ahead: VecDeque<Entry>,
    /// The first entry of the last read from the disk.
    reading: u64,
}

impl EntryReader {
    pub(super) fn new(store: LogStore) -> Self {
        Self { store, ahead: VecDeque::new(), reading: 0 }
    }

    /// Returns the entries of `wanted`, as far as the log has them without a gap. A read from the
    /// disk may go on to the index `until`.
    async fn read(&mut self, wanted: Range<u64>, until: u64) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        loop {
            let next = wanted.start + entries.len() as u64;
            let missing =
                self.store.collect(next..wanted.end, until, &mut self.ahead, &mut entries);
            let Some(missing) = missing else { return Ok(entries) };
            let index = missing.entries.start;
            let asked = self.store.only_on_disk(index);
            self.reading = index;
            let found = missing.fetch(&self.store.work).await;
            if self.store.only_on_disk(index) != asked {
                // The entry was truncated or purged meanwhile, so a failure means nothing.
                continue;
            }
            let decoded = found?.iter().map(decode_entry).collect::<Result<_, _>>();
            self.ahead = decoded.map_err(io::Error::other)?;
            if self.ahead.front().map(|first| first.log_id) != asked {
                return Err(io::Error::other(LogError::Mislabelled(index)));
            }
        }
    }
}

impl RaftLogReader<TypeConfig> for EntryReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let wanted = self.store.kept(&range);
        self.read(wanted.clone(), wanted.end).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.store.vote())
    }

    /// Returns the entries for one message to a follower.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        match self.read(start..self.store.batch_end(start..end), end).await {
            // An error would stop Raft. The follower gets empty messages until the entry is purged.
            Err(_) if self.store.note_unreadable(self.reading) => {
                Host::sleep(UNREADABLE_PAUSE).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }
}
