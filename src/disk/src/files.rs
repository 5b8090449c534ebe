//! Helper functions for numbered files, atomic writes, and errors that contain the path.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;

/// Extension of files that are not complete.
pub(super) const TEMPORARY: &str = "tmp";

/// Extension of segments.
pub(super) const SEGMENT: &str = "log";

/// Creates the directory `path` and its parents with access for the owner only, and syncs its name.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|error| at(path, error))?;
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        Some(_) | None => sync_dir(Path::new(".")),
    }
}

/// Writes the file `path` atomically: after a crash there is either the old or the new file,
/// complete.
pub(super) fn write_beside(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(TEMPORARY);
    let beside = PathBuf::from(name);
    let mut file = create_file(&beside)?;
    for part in parts {
        file.write_all(part).map_err(|error| at(&beside, error))?;
    }
    file.sync_all().map_err(|error| at(&beside, error))?;
    fs::rename(&beside, path).map_err(|error| at(path, error))?;
    sync_dir(path.parent().unwrap_or(Path::new(".")))
}

/// Removes incomplete files in `dir`, which a crash has left.
pub(super) fn remove_temporary(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir).map_err(|error| at(dir, error))? {
        let path = entry.map_err(|error| at(dir, error))?.path();
        if path.extension().is_some_and(|extension| extension == TEMPORARY) {
            fs::remove_file(&path).map_err(|error| at(&path, error))?;
        }
    }
    Ok(())
}

/// Removes the file `path`. It need not exist.
pub(super) fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(at(path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Adds `path` to an error of the system, which does not contain it.
pub(super) fn at(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Whether a write has failed because the disk or the quota of the user is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Creates the file `path` with access for the owner only, or empties it.
pub(super) fn create_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(true).mode(0o600).open(path);
    file.map_err(|error| at(path, error))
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
    match fadvise(file, 0, None, Advice::DontNeed) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) | Ok(()) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Syncs the directory `path`, so that new names in it are durable.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(|error| at(path, error))
}

/// Returns the path of a numbered file. Twenty digits are enough for every number, and sort like
/// the numbers.
pub(super) fn file_path(dir: &Path, number: u64, extension: &str) -> PathBuf {
    dir.join(format!("{number:020}.{extension}"))
}

/// Returns the files in `dir` that are named by a number and have this extension.
pub(super) fn list(dir: &Path, extension: &str) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).map_err(|error| at(dir, error))? {
        let path = entry.map_err(|error| at(dir, error))?.path();
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        let Some(number) = stem.and_then(|stem| stem.parse().ok()) else { continue };
        if path == file_path(dir, number, extension) {
            files.insert(number, path);
        }
    }
    Ok(files)
}
