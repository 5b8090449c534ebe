//! Writes a file that the user names, without harm to what is there: [`OutputFile`].

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// The most symbolic links that are followed, as in Linux.
const LINKS_MAX: usize = 40;

/// A file that is being written. Symbolic links are followed, and stay.
pub(crate) enum OutputFile {
    /// A private file that replaces the one at this path when it is complete.
    Replacement(NamedTempFile, PathBuf),
    /// A pipe, a device or an open descriptor such as `/dev/stdout`, which gets the data at once.
    Stream(File),
}

impl OutputFile {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let stream = || OpenOptions::new().append(true).open(path).map(Self::Stream);
        // The kernel follows the links first, and refuses those of others in a shared folder.
        match fs::metadata(path) {
            Ok(found) if !found.is_file() => return stream(),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let mut target = std::path::absolute(path)?;
        for _ in 0..=LINKS_MAX {
            let folder = target.parent().ok_or(ErrorKind::IsADirectory)?.canonicalize()?;
            if folder.starts_with("/proc") || folder == Path::new("/dev/fd") {
                return stream();
            }
            match fs::read_link(&target) {
                Ok(next) => target = folder.join(next),
                Err(_) => return Ok(Self::Replacement(NamedTempFile::new_in(folder)?, target)),
            }
        }
        Err(io::Error::other("too many levels of symbolic links"))
    }

    pub(crate) fn file(&self) -> &File {
        match self {
            Self::Replacement(new, _) => new.as_file(),
            Self::Stream(file) => file,
        }
    }

    /// Syncs a replacement, and gives it its name.
    pub(crate) fn finish(self) -> io::Result<()> {
        let Self::Replacement(new, path) = self else { return Ok(()) };
        new.as_file().sync_all()?;
        Ok(new.persist(path).map(drop)?)
    }
}
