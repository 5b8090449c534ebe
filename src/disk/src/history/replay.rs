//! Calculates a history again from a snapshot and the log, of which it is a function.

use std::io;

use cronclave_consensus::codec::log::LogReader;
use cronclave_consensus::raft::stored_log::command_in;
use cronclave_core::decoding::decode_entry;
use cronclave_core::history::store::{HistoryError, Store};
use cronclave_core::id::{LogIndex, Term};
use cronclave_core::state::State;
use cronclave_history::store::Import;

use crate::files::damage;
use crate::fs::DiskPath;
use crate::snapshot_files::{self, Keep};

/// The changes of about this many bytes of entries are applied and synced together.
const GROUP_LEN: usize = 4 << 20;

/// Merges the history in the snapshot `path` into `store`. If that is newer, the log then takes it
/// to the entry `upto`.
pub(super) fn from_snapshot(
    store: &mut Store,
    path: &DiskPath,
    log: &LogReader,
    upto: Option<LogIndex>,
) -> Result<(), HistoryError> {
    let read = || -> io::Result<_> {
        let file = snapshot_files::read(path, Keep::NoState)?.map_err(damage)?.file;
        Ok((
            file.index,
            snapshot_files::history(&path.parent(), file)?,
            snapshot_files::state(path)?,
        ))
    };
    let (index, blocks, mut state) = read().map_err(damage)?;
    let copied = blocks.upto().ok_or_else(|| damage("the snapshot has no history"))?;
    if store.upto() >= Some(copied) {
        let (import, has_gap) = (&mut Import::default(), !store.gap().is_empty());
        let mut wanted = blocks.take_while(|_| has_gap);
        return wanted.try_for_each(|block| store.import(import, copied, &block?).map(drop));
    }
    store.replace(copied, blocks)?;
    if let Some(upto) = upto.filter(|it| *it > copied) {
        apply(store, State::read_pieces(&mut state).map_err(damage)?, log, index.0 + 1, upto)?;
    }
    Ok(())
}

/// Applies the entries from `next` to `upto` to `state` and `store`. Returns the term of the last.
pub(super) fn apply(
    store: &mut Store,
    mut state: State,
    log: &LogReader,
    mut next: u64,
    upto: LogIndex,
) -> Result<Term, HistoryError> {
    let (mut changes, mut len, mut last) = (Vec::new(), 0, Term(0));
    while next <= upto.0 {
        for (index, term, body) in
            log.read(next).map_err(damage)?.into_iter().take_while(|it| it.0 <= upto)
        {
            // All servers skip an entry that cannot be decoded.
            if let Some(Ok(entry)) = command_in(&body).map_err(damage)?.map(|it| decode_entry(&it))
            {
                changes.extend(state.apply(index, &entry).1.into_iter().map(|it| (index, it)));
            }
            (next, len, last) = (index.0 + 1, len + body.len(), term);
        }
        if len >= GROUP_LEN || next > upto.0 {
            store.apply(LogIndex(next - 1), &std::mem::take(&mut changes))?;
            store.commit()?;
            len = 0;
        }
    }
    Ok(last)
}
