//! Free disk space for the history: [`Space`].

use std::{fmt, io};

use cronclave_core::history::store::CACHE_LEN;

use super::super::held_files::HeldFile;
use super::checked_file::CheckedFile;
use super::waiting_file::Patience;
use crate::files::{is_full, remove_if_there};
use crate::fs::{DiskPath, Mode};

/// Number of bytes that stay free on the disk: the log and the history's own bookkeeping need them.
pub const RESERVE_LEN: u64 = 8 << 20;

/// Number of files that a repair creates: its marker, a history, and the checksums of that.
const REPAIR_FILES: usize = 3;

/// Whether something fits on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Room {
    /// There is enough space.
    Enough,
    /// There is too little space, for this reason.
    Short(String),
}

/// Checks the free space of a disk.
pub struct Space {
    room: Box<dyn FnMut(u64) -> io::Result<Room> + Send>,
    patience: Patience,
    /// The file that takes the space.
    pub(super) file: Option<CheckedFile>,
    /// Its directory.
    dir: Option<DiskPath>,
}

impl Space {
    /// Returns a check that calls `room` with a number of bytes, to find out whether they fit.
    pub fn new(room: impl FnMut(u64) -> io::Result<Room> + Send + 'static) -> Self {
        Self { room: Box::new(room), patience: Patience::default(), file: None, dir: None }
    }

    /// Returns a check for the disk that holds the file `path`. That file waits for space as
    /// `patience` says. The check fails if the file was deleted, but puts it back for the next
    /// start: it may be the server's only copy.
    pub(super) fn of_file(
        path: DiskPath,
        checked: CheckedFile,
        patience: Patience,
    ) -> io::Result<Self> {
        let (dir, mut file) = (Some(path.parent()), HeldFile::open(path)?);
        let check = move |len| file.fail_if_deleted().and_then(|()| room(&file.path, len));
        Ok(Self { patience, file: Some(checked), dir, ..Self::new(check) })
    }

    /// Returns the setting of whether the file waits for space.
    pub(super) fn patience(&self) -> Patience {
        self.patience.clone()
    }

    /// Checks whether `len` more bytes fit.
    pub(super) fn room(&mut self, len: u64) -> io::Result<Room> {
        (self.room)(len)
    }

    /// Checks whether the files of a repair can be created. That takes inodes, which can run out
    /// while there is free space, and only an attempt shows a quota.
    pub(super) fn room_for_files(&self) -> io::Result<Room> {
        let Some(dir) = &self.dir else { return Ok(Room::Enough) };
        let probes =
            Vec::from_iter((0..REPAIR_FILES).map(|it| dir.join(format!("probe-{it}.tmp"))));
        let created = probes.iter().try_for_each(|it| it.open(Mode::Create).map(drop));
        probes.iter().try_for_each(remove_if_there)?;
        match created {
            Err(error) if is_full(&error) => Ok(Room::Short(format!("cannot create {error}"))),
            created => created.map(|()| Room::Enough),
        }
    }
}

impl fmt::Debug for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Space")
    }
}

fn room(path: &DiskPath, len: u64) -> io::Result<Room> {
    let meta = path.stat()?;
    // The database delays its writes, and its file is longer than the space that the disk has
    // allocated.
    let holes = meta.len.saturating_sub(meta.allocated);
    let unwritten = holes.min(CACHE_LEN as u64);
    let free = path.free_space()?;
    let wanted = RESERVE_LEN + unwritten + len;
    Ok(if free >= wanted {
        Room::Enough
    } else {
        Room::Short(format!("{free} bytes are free, but {wanted} are needed"))
    })
}
