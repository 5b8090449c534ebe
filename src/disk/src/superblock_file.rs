//! The file of the [superblock](cronclave_core::codec::superblock): [`SuperblockFile`].

use std::io;
use std::ops::Range;

use cronclave_core::codec::log::LogWriter;
use cronclave_core::codec::superblock::{SuperblockWrite, SuperblockWriter};
use cronclave_core::id::Boot;

use super::files;
use super::fs::{DiskPath, File, Mode};
use super::held_files::{Condition, HeldFile};

/// The superblock of a running node. All methods that take a log need its steps to be done.
#[derive(Debug)]
pub(super) struct SuperblockFile {
    file: File,
    held: HeldFile,
    boot: Boot,
    writer: SuperblockWriter,
    /// The bytes that the file has to have.
    bytes: Vec<u8>,
    /// The part of `bytes` that was written last.
    last: Range<usize>,
    /// Whether the last sync has failed, so that the system may have dropped that part.
    has_failed_sync: bool,
    is_damaged: bool,
}

impl SuperblockFile {
    /// Replaces the file `path`. `file_len` is the length of the file of the log's last segment.
    pub(super) fn create(
        path: DiskPath,
        boot: Boot,
        log: &LogWriter,
        file_len: u64,
    ) -> io::Result<Self> {
        let (writer, bytes) = SuperblockWriter::new(log, boot, file_len);
        files::write_beside(&path, &bytes)?;
        let file = path.open(Mode::Write)?;
        let (held, last) = (HeldFile::open(path)?, 0..0);
        Ok(Self {
            file,
            held,
            boot,
            writer,
            bytes,
            last,
            has_failed_sync: false,
            is_damaged: false,
        })
    }

    /// Records how far the log is synced.
    pub(super) fn follow(&mut self, log: &LogWriter, file_len: u64) -> io::Result<()> {
        // The writer advances only with a write that succeeds, so a full disk can be waited for.
        let mut writer = self.writer.clone();
        writer.follow(log, file_len).map_or(Ok(()), |write| self.write(writer, &write))
    }

    /// Writes and syncs the same position again, which returns only if the disk responds.
    pub(super) fn probe(&mut self) -> io::Result<()> {
        let mut writer = self.writer.clone();
        let write = writer.repeat();
        self.write(writer, &write)
    }

    /// Compares the disk with what was written. Returns whether the file is damaged.
    pub(super) fn check(&mut self) -> bool {
        self.is_damaged = !self.has_failed_sync
            && !self
                .file
                .read_uncached(0, self.bytes.len() as u64)
                .is_ok_and(|it| it == self.bytes);
        self.is_damaged
    }

    /// Syncs the file, and creates it again if it is damaged, deleted or truncated.
    pub(super) fn maintain(&mut self, log: &LogWriter, file_len: u64) -> io::Result<()> {
        if self.is_damaged || self.held.condition()? != Condition::Intact {
            *self = Self::create(self.held.path.clone(), self.boot, log, file_len)?;
        }
        if !self.writer.is_synced() {
            self.sync()?;
            self.writer.on_synced();
        }
        Ok(())
    }

    fn write(&mut self, mut writer: SuperblockWriter, write: &SuperblockWrite) -> io::Result<()> {
        // A slot has a page of its own, whose rest is zeros.
        files::write_over_damage(&self.file, &write.bytes, write.at as u64)?;
        self.last = write.at..write.at + write.bytes.len();
        self.bytes[self.last.clone()].copy_from_slice(&write.bytes);
        if write.needs_sync {
            self.sync()?;
            writer.on_synced();
        }
        self.writer = writer;
        Ok(())
    }

    /// Syncs the last write. A sync that has found the disk full is tried again later, and would
    /// then succeed without writing anything. So the write is repeated first.
    fn sync(&mut self) -> io::Result<()> {
        if self.has_failed_sync {
            let (bytes, at) = (&self.bytes[self.last.clone()], self.last.start as u64);
            files::write_over_damage(&self.file, bytes, at)?;
        }
        let synced = self.file.sync_data();
        self.has_failed_sync = synced.is_err();
        synced
    }
}
