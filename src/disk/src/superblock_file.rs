//! The file of the [superblock](cronclave_core::codec::superblock): [`SuperblockFile`].

use std::io;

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
        Ok(Self { file, held: HeldFile::open(path)?, boot, writer, bytes, is_damaged: false })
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
        self.is_damaged =
            !self.file.read_uncached(0, self.bytes.len() as u64).is_ok_and(|it| it == self.bytes);
        self.is_damaged
    }

    /// Syncs the file, and creates it again if it is damaged, deleted or truncated.
    pub(super) fn maintain(&mut self, log: &LogWriter, file_len: u64) -> io::Result<()> {
        if self.is_damaged || self.held.condition()? != Condition::Intact {
            *self = Self::create(self.held.path.clone(), self.boot, log, file_len)?;
        }
        if !self.writer.is_synced() {
            self.file.sync_data()?;
            self.writer.on_synced();
        }
        Ok(())
    }

    fn write(&mut self, mut writer: SuperblockWriter, write: &SuperblockWrite) -> io::Result<()> {
        self.file.write_all_at(&write.bytes, write.at as u64)?;
        self.bytes[write.at..][..write.bytes.len()].copy_from_slice(&write.bytes);
        if write.needs_sync {
            self.file.sync_data()?;
            writer.on_synced();
        }
        self.writer = writer;
        Ok(())
    }
}
