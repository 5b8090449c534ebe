//! Disk space that a node sets aside, so that it can start on a full disk: [`Reserve`].

use std::io;
use std::path::Path;

use super::fs::{DiskPath, Mode};
use super::history::RESERVE_LEN;
use super::names::RESERVE_FILE;

/// Bytes that are released at a time: more than a start usually needs.
const PART_LEN: u64 = 512 << 10;

/// Size of the whole reserve: eight starts, even if other programs take what each one leaves.
const WHOLE_LEN: u64 = 8 * PART_LEN;

/// A file in the data directory that only takes space.
#[derive(Clone, Debug)]
pub struct Reserve {
    dir: DiskPath,
}

impl Reserve {
    /// Returns the reserve of the data directory `dir`, which need not exist.
    #[cfg(target_os = "linux")]
    pub fn of(dir: &Path) -> Self {
        Self::at(&DiskPath::real(dir))
    }

    /// Like `of`, in any file system.
    #[doc(hidden)]
    pub fn at(dir: &DiskPath) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Gives a part of the space back to the file system. Returns false if none is left.
    pub fn release_part(&self) -> bool {
        let release = || {
            let file = self.dir.join(RESERVE_FILE).open(Mode::Write)?;
            let len = file.stat()?.len;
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
        let has_room = self.dir.free_space()? >= WHOLE_LEN + 2 * RESERVE_LEN;
        if !has_room || path.stat().is_ok_and(|file| file.len >= WHOLE_LEN) {
            return Ok(());
        }
        let file = path.open(Mode::Create)?;
        file.allocate(WHOLE_LEN)?;
        file.sync_all()
    }
}
