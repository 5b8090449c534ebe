//! Disk space that a node sets aside, so that it can start on a full disk: [`Reserve`].

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::history::RESERVE_LEN;
use super::names::RESERVE_FILE;

/// Bytes that are released at a time: more than a start usually needs.
const PART_LEN: u64 = 512 << 10;

/// Size of the whole reserve: eight starts, even if other programs take what each one leaves.
const WHOLE_LEN: u64 = 8 * PART_LEN;

/// A file in the data directory that only takes space.
#[derive(Clone, Debug)]
pub struct Reserve {
    dir: PathBuf,
}

impl Reserve {
    /// Returns the reserve of the data directory `dir`, which need not exist.
    pub fn of(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Gives a part of the space back to the file system. Returns false if none is left.
    pub fn release_part(&self) -> bool {
        let release = || {
            let file = File::options().write(true).open(self.dir.join(RESERVE_FILE))?;
            let len = file.metadata()?.len();
            file.set_len(len.saturating_sub(PART_LEN))?;
            // A file system with a journal reuses the space only after a sync.
            file.sync_all().map(|()| len > 0)
        };
        release().unwrap_or(false)
    }

    /// Takes the whole space again, unless the execution history would then have too little.
    ///
    /// # Errors
    /// If the file cannot be written, or the file system cannot allocate space in advance.
    pub fn refill(&self) -> io::Result<()> {
        let path = self.dir.join(RESERVE_FILE);
        let disk = statvfs(&self.dir)?;
        let has_room = disk.f_bavail.saturating_mul(disk.f_frsize) >= WHOLE_LEN + 2 * RESERVE_LEN;
        if !has_room || path.metadata().is_ok_and(|file| file.len() >= WHOLE_LEN) {
            return Ok(());
        }
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).mode(0o600).open(path)?;
        fallocate(&file, FallocateFlags::empty(), 0, WHOLE_LEN)?;
        file.sync_all()
    }
}
