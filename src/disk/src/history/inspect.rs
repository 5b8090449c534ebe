//! Reads the history of a stopped node without changing its file: [`inspect`].
//!
//! A database repairs itself when it is opened. Here it works on an [`Overlay`]: its writes stay in
//! memory, and the file is only read.

use std::io::ErrorKind;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use cronclave_core::history::retention::Limits;
use cronclave_core::id::LogIndex;
use cronclave_history::store::{HistoryError, Store, verify};

use super::super::names::HISTORY_DIR;
use super::checked_file::CheckedFile;
use super::overlay::Overlay;
use super::{ArchiveError, HISTORY_FILE};
use crate::fs::{DiskPath, File, Mode};

/// Summary of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistorySummary {
    /// Path of the file.
    pub path: PathBuf,
    /// Size of the file in bytes.
    pub len: u64,
    /// The last log entry whose changes it contains.
    pub upto: Option<LogIndex>,
    /// Number of executions.
    pub rows: u64,
    /// Description of the damage, if there is any.
    pub damage: Option<String>,
}

/// How much of a history is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only its summary.
    Summary,
    /// Every execution with its output.
    Whole,
}

/// Reads the history in the data directory `data_dir`; `None` if there is none.
///
/// # Errors
/// If it cannot be read, or a newer version has written it.
#[cfg(target_os = "linux")]
pub fn inspect(data_dir: &Path, depth: Depth) -> Result<Option<HistorySummary>, ArchiveError> {
    inspect_at(&DiskPath::real(data_dir), depth)
}

/// Like `inspect`, in any file system.
#[doc(hidden)]
pub fn inspect_at(
    data_dir: &DiskPath,
    depth: Depth,
) -> Result<Option<HistorySummary>, ArchiveError> {
    let path = data_dir.join(HISTORY_DIR).join(HISTORY_FILE);
    let io = ArchiveError::Io;
    let file = match path.open(Mode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(io(error)),
    };
    let len = file.stat().map_err(io)?.len;
    // The database panics on some damage.
    let read = catch_unwind(|| {
        let store = Store::open(overlay(&file, &path)?, Limits::default())?;
        if depth == Depth::Whole {
            verify(overlay(&file, &path)?)?;
            store.view()?.digest()?;
        }
        Ok((store.upto(), store.rows()))
    });

    let path = path.to_path_buf();
    let damaged = |reason| (None, 0, Some(reason));
    let (upto, rows, damage) = match read {
        Ok(Ok((upto, rows))) => (upto, rows, None),
        Ok(Err(HistoryError::NewerFormat { found, known })) => {
            return Err(ArchiveError::NewerFormat { path, found, known });
        }
        Ok(Err(HistoryError::Io(error))) => return Err(io(error)),
        Ok(Err(HistoryError::Damaged(reason))) => damaged(reason),
        Ok(Err(error @ (HistoryError::Block(_) | HistoryError::Stopped(_)))) => {
            damaged(error.to_string())
        }
        Err(_panic) => damaged("the database failed while it was read".to_owned()),
    };
    Ok(Some(HistorySummary { path, len, upto, rows, damage }))
}

/// Returns a backend that leaves `file` as it is, and checks its pages if they have checksums.
pub(super) fn overlay(file: &File, path: &DiskPath) -> std::io::Result<Overlay> {
    CheckedFile::read_only(file, path)?.map_or_else(|| Overlay::new(file.clone()), Overlay::new)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn looking_at_a_history_changes_nothing_and_finds_damage() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(inspect(dir.path(), Depth::Whole).unwrap(), None);
        let (mut store, _) = super::super::open(dir.path(), Limits::default()).unwrap();
        store.apply(LogIndex(7), &[]).unwrap();
        store.commit().unwrap();
        drop(store);
        let path = dir.path().join(HISTORY_DIR).join(HISTORY_FILE);
        let before = fs::read(&path).unwrap();
        let seen = inspect(dir.path(), Depth::Whole).unwrap().unwrap();
        assert_eq!((seen.upto, seen.rows, seen.damage), (Some(LogIndex(7)), 0, None));
        assert_eq!(seen.len, before.len() as u64);
        assert_eq!(fs::read(&path).unwrap(), before);
        fs::write(&path, &before[..100]).unwrap();
        let seen = inspect(dir.path(), Depth::Summary).unwrap().unwrap();
        assert!(seen.damage.is_some(), "{seen:?}");
        assert_eq!(fs::read(&path).unwrap(), &before[..100]);
    }
}
