//! The part of the [`Worker`] that stores what it fetches from another server.
//!
//! A history is merged in place, while new changes wait. Whatever cannot wait ends the transfer.
//! That loses nothing: the next one leaves out what has arrived.

use cronclave_core::id::LogIndex;
use cronclave_core::node::repair_io::{Chunk, RepairEvent, RepairTask, Wanted};
use cronclave_history::store::{Gap, HistoryError};

use super::{COMMIT_LEN, Worker, written_for};
use crate::files::is_full;
use crate::history::ArchiveEvent;
use crate::history::free_space::Room;
use crate::history::queue::Command;
use crate::history::transfers::{Merge, len_of};
use crate::replaced_data::remove_damaged;

/// With more bytes of changes in memory, a transfer ends, so that they can be applied.
const WAITING_LEN_MAX: u64 = 64 << 20;

impl Worker {
    pub(super) fn is_merging(&self) -> bool {
        self.repairs.as_ref().is_some_and(|it| it.merge.is_some())
    }

    /// Returns `command` if it can be carried out now. Otherwise it is kept for later.
    pub(super) fn unless_merging(&mut self, command: Command) -> Option<Command> {
        let Some(merge) = self.repairs.as_mut().and_then(|it| it.merge.as_mut()) else {
            return Some(command);
        };
        match command {
            Command::Apply { upto, changes } if merge.waiting_len < WAITING_LEN_MAX => {
                merge.waiting_len += len_of(&changes);
                merge.waiting.push_back((upto, changes));
                (self.report)(ArchiveEvent::Kept { upto });
            }
            Command::Apply { .. }
            | Command::View { .. }
            | Command::Replace { .. }
            | Command::Repair(RepairTask::Fetch(_) | RepairTask::DistrustHistory) => {
                self.held = Some(command);
                self.end_fetch();
            }
            Command::Read { .. }
            | Command::Refuse { .. }
            | Command::Repair(_)
            | Command::Conclude(_) => return Some(command),
        }
        None
    }

    pub(super) fn begin_fetch(&mut self, number: u64) {
        let Some(repairs) = &mut self.repairs else { return };
        let wanted = match (&repairs.snapshot, self.store.upto()) {
            (Some(snapshot), _) => snapshot.wanted(),
            (None, Some(upto)) if !self.store.gap().is_empty() => {
                (repairs.merge, repairs.accepts_gap) = (Some(Merge::default()), false);
                // A server may have records inside its gap, so the request names more than any gap.
                Wanted::History(upto, Gap::upto(LogIndex(u64::MAX)))
            }
            (None, _) => Wanted::Nothing,
        };
        repairs.fetching = Some(number);
        self.emit(RepairEvent::Wants(number, wanted));
    }

    /// Ends the transfer, and keeps what it has brought.
    pub(super) fn end_fetch(&mut self) {
        let Some(repairs) = &mut self.repairs else { return };
        let Some(number) = repairs.fetching.take() else { return };
        let waiting = repairs.merge.take().unwrap_or_default().waiting.into_iter();
        let waiting = waiting.map(|(upto, changes)| Command::Apply { upto, changes });
        self.queue.put_back(waiting.chain(self.held.take()));
        self.announce_gap();
        self.emit(RepairEvent::Wants(number, Wanted::Nothing));
    }

    pub(super) fn take(&mut self, number: u64, chunk: &Chunk) -> Result<(), HistoryError> {
        let Some(repairs) = self.repairs.as_mut().filter(|it| it.fetching == Some(number)) else {
            return Ok(());
        };
        let refusal = match repairs.snapshot.as_mut().map(|it| it.take(chunk)) {
            None => self.take_history(number, chunk)?,
            Some(Ok(())) => {
                self.emit(match chunk.is_last {
                    true => RepairEvent::SnapshotFetched,
                    false => RepairEvent::Wants(number, Wanted::More),
                });
                None
            }
            Some(Err(error)) if is_full(&error) => {
                remove_damaged(&repairs.files.dir)?;
                Some(error.to_string())
            }
            Some(Err(error)) => match HistoryError::from(error) {
                HistoryError::Damaged(reason) => Some(reason),
                error @ (HistoryError::Io(_)
                | HistoryError::NewerFormat { .. }
                | HistoryError::Block(_)
                | HistoryError::Stopped(_)) => return Err(error),
            },
        };
        if let Some(error) = refusal {
            tracing::warn!(%error, "cannot use the data of another server");
            self.end_fetch();
        }
        Ok(())
    }

    /// Merges a chunk, and asks for the next one. Returns the reason if it cannot be used.
    fn take_history(&mut self, number: u64, chunk: &Chunk) -> Result<Option<String>, HistoryError> {
        self.apply_waiting(chunk.upto)?;
        let Some(repairs) = &mut self.repairs else { return Ok(None) };
        let Some(Merge { import, .. }) = &mut repairs.merge else { return Ok(None) };
        if let Room::Short(reason) = self.space.room(written_for(chunk.bytes.len() as u64))? {
            // The other server has everything, so the copies here can make room.
            if import.is_whole() {
                remove_damaged(&repairs.files.dir)?;
                self.emit(RepairEvent::RewriteSnapshot);
            }
            return Ok(Some(reason));
        }
        let gap = self.store.gap().clone();
        match self.store.import(import, chunk.upto, &chunk.bytes) {
            Err(error @ (HistoryError::Block(_) | HistoryError::NewerFormat { .. })) => {
                return Ok(Some(error.to_string()));
            }
            Err(error) => return Err(error),
            Ok(false) => {
                let wanted = self.store.inventory(import)?.map_or(Wanted::More, Wanted::MoreExcept);
                self.emit(RepairEvent::Wants(number, wanted));
                self.uncommitted.len += chunk.bytes.len() as u64;
                if self.uncommitted.len >= COMMIT_LEN {
                    self.commit()?;
                }
            }
            Ok(true) => {
                if import.has_added() || gap != *self.store.gap() {
                    tracing::info!("fetched the execution history from another server");
                    // The snapshot may have a copy with the gap.
                    self.emit(RepairEvent::RewriteSnapshot);
                }
                self.commit()?;
                self.announce_gap();
                self.emit(RepairEvent::Merged(number));
                self.end_fetch();
            }
        }
        Ok(None)
    }

    /// Applies the waiting changes up to the entry `last`, of which the node has passed on all.
    fn apply_waiting(&mut self, last: LogIndex) -> Result<(), HistoryError> {
        let Some(merge) = self.repairs.as_ref().and_then(|it| it.merge.as_ref()) else {
            return Ok(());
        };
        if self.store.upto() >= Some(last) {
            return Ok(());
        }
        // They also stay in the list: the store skips them later.
        let all = merge.waiting.iter().flat_map(|it| &it.1);
        let changes = Vec::from_iter(all.take_while(|it| it.0 <= last).cloned());
        self.apply(last, &changes)
    }
}
