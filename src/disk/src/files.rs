//! Helper functions for numbered files and atomic writes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::fs::{DiskPath, File, Mode};

/// Extension of files that are not complete.
pub(super) const TEMPORARY: &str = "tmp";

/// Extension of segments.
pub(super) const SEGMENT: &str = "log";

/// The unit in which the system reads and writes a file.
const PAGE_LEN: u64 = 4_096;

/// Creates the directory `path` and its parents with access for the owner only, and syncs its name.
pub(super) fn create_dir(path: &DiskPath) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent();
    if parent.as_path() != path.as_path() && parent.stat().is_err() {
        create_dir(&parent)?;
    }
    match path.create_dir() {
        Err(error) if !path.is_dir() => Err(error),
        // Another node may have created a common parent meanwhile.
        Ok(()) | Err(_) => parent.sync_dir(),
    }
}

/// Writes the file `path` atomically: after a crash there is either the old or the new file,
/// complete.
pub(super) fn write_beside(path: &DiskPath, bytes: &[u8]) -> io::Result<()> {
    let beside = path.parent().join(format!("{}.{TEMPORARY}", path.name()));
    let file = create_file(&beside)?;
    file.write_all_at(bytes, 0)?;
    file.sync_all()?;
    beside.rename(path)?;
    path.parent().sync_dir()
}

/// Removes incomplete files in `dir`, which a crash has left.
pub(super) fn remove_temporary(dir: &DiskPath) -> io::Result<()> {
    for path in dir.list()? {
        if path.as_path().extension().is_some_and(|it| it == TEMPORARY) && !path.is_dir() {
            path.remove_file()?;
        }
    }
    Ok(())
}

/// Removes the file `path`. It need not exist.
pub(super) fn remove_if_there(path: &DiskPath) -> io::Result<()> {
    match path.remove_file() {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Whether a write has failed because the disk or the quota of the user is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Returns whether a read has failed because the data is wrong or gone.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
}

/// Returns such an error.
pub(super) fn damage(reason: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.to_string())
}

/// Reads the start of a file; `None` if it does not exist. With a bad sector there, it is empty.
pub(super) fn read_start(path: &DiskPath, len_max: u64) -> io::Result<Option<Vec<u8>>> {
    path.read(len_max)
        .or_else(|error| if is_damage(&error) { Ok(Some(Vec::new())) } else { Err(error) })
}

/// Writes `bytes` at the offset `at`, also into a page that cannot be read. Returns whether there
/// was such a page. Its other bytes are zeros then.
///
/// The system reads a page before it changes a part of it, so a bad sector fails that write. A
/// whole page needs no read, and lets the disk replace the sector.
pub(super) fn write_over_damage(file: &File, bytes: &[u8], at: u64) -> io::Result<bool> {
    let error = match file.write_all_at(bytes, at) {
        Err(error) if !is_full(&error) && !bytes.is_empty() => error,
        written => return written.map(|()| false),
    };
    let (file_len, mut has_damage) = (file.stat()?.len, false);
    for start in [at, at + bytes.len() as u64 - 1].map(|it| it - it % PAGE_LEN) {
        let len = file_len.saturating_sub(start).min(PAGE_LEN);
        if file.read_part(start, len).is_err_and(|error| is_damage(&error)) {
            file.write_all_at(&vec![0; len as usize], start)?;
            has_damage = true;
        }
    }
    if has_damage { file.write_all_at(bytes, at).map(|()| true) } else { Err(error) }
}

/// Creates the file `path` with access for the owner only, or empties it.
pub(super) fn create_file(path: &DiskPath) -> io::Result<File> {
    let file = path.open(Mode::Create)?;
    if file.stat()?.len > 0 {
        file.set_len(0)?;
    }
    Ok(file)
}

/// Drops a file from the page cache, so that it is read from the disk again.
///
/// After a failed sync in an earlier process, the cache may still contain data that was never
/// written. No later sync would write it, and ext4 may even lose new data at the same place,
/// because it takes that place for already written.
pub(super) fn forget_cached(file: &File) -> io::Result<()> {
    // Only written pages can be dropped. An error here is one of an earlier process, or means that
    // these pages are lost: what is read afterwards is what the disk has.
    if let Err(error) = file.sync_all() {
        tracing::warn!(%error, "lost the last writes before this start");
    }
    file.forget_cached(0, 0)
}

/// Returns the path of a numbered file. Twenty digits are enough for every number, and sort like
/// the numbers.
pub(super) fn file_path(dir: &DiskPath, number: u64, extension: &str) -> DiskPath {
    dir.join(format!("{number:020}.{extension}"))
}

/// Returns the files in `dir` that are named by a number and have this extension.
pub(super) fn list(dir: &DiskPath, extension: &str) -> io::Result<BTreeMap<u64, DiskPath>> {
    let mut files = BTreeMap::new();
    for path in dir.list()? {
        let Some((stem, found)) = path.name().split_once('.') else { continue };
        if found == extension
            && stem.len() == 20
            && !stem.starts_with('+')
            && let Ok(number) = stem.parse()
        {
            files.insert(number, path);
        }
    }
    Ok(files)
}
