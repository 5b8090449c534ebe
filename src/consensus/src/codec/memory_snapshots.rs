//! Snapshot files in memory: [`MemorySnapshots`], the counterpart of the shell's real files.
//!
//! A file is synced before it gets its name, so a crash removes only a partly received one.
//!
//! **Left out on purpose**
//! - Time: the owner of the files decides when a task is done.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::record::Snapshot;
use super::snapshot::{self, History, Origin, SnapshotDamage, SnapshotFile};
use crate::id::LogIndex;

/// The snapshot files of one node, in memory. See the module's documentation.
#[derive(Clone, Debug, Default)]
pub struct MemorySnapshots {
    origin: Origin,
    newest: Option<Parts>,
    /// Files that are being read. An old one has already lost its name.
    open: BTreeMap<SnapshotFile, Bytes>,
    incoming: Option<(SnapshotFile, Vec<u8>)>,
}

/// The parts of a file. They are only joined for a reader, because most files never have one.
#[derive(Clone, Debug)]
struct Parts {
    snapshot: Snapshot,
    history: History,
    origin: Origin,
}

impl Parts {
    fn of(file: &Bytes) -> Result<Self, SnapshotDamage> {
        let origin = snapshot::Header::decode(file)?.origin;
        Ok(Self { snapshot: snapshot::decode(file)?, history: snapshot::history(file)?, origin })
    }

    fn join(&self) -> Bytes {
        let Snapshot { file, meta, data } = &self.snapshot;
        snapshot::encode(file.index, meta, data, &self.history, self.origin).1
    }
}

impl MemorySnapshots {
    /// Returns an empty set of files for a node that writes `origin` into them.
    pub fn new(origin: Origin) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Builds a snapshot and makes it the newest one, unless a later one was installed meanwhile.
    pub fn build(
        &mut self,
        index: LogIndex,
        meta: &[u8],
        state: &[u8],
        history: &History,
    ) -> SnapshotFile {
        let mut encoder = snapshot::Encoder::new(index, meta, state);
        for block in &history.blocks {
            encoder.block(block);
        }
        let file = encoder.finish(self.origin, history.upto).file();
        let (meta, data) = (Bytes::copy_from_slice(meta), Bytes::copy_from_slice(state));
        let snapshot = Snapshot { file, meta, data };
        self.keep_newest(Parts { snapshot, history: history.clone(), origin: self.origin });
        file
    }

    /// Keeps the file if no snapshot covers a later entry. Files are named after their last entry.
    fn keep_newest(&mut self, file: Parts) {
        let index = file.snapshot.index();
        if self.newest.as_ref().is_none_or(|newest| newest.snapshot.index() <= index) {
            self.newest = Some(file);
        }
    }

    /// Reads a part of a file, which may be shorter at the end; `None` if the file is gone. The
    /// file stays readable until [`MemorySnapshots::close`].
    pub fn read(&mut self, file: SnapshotFile, offset: u64, len: usize) -> Option<Bytes> {
        if let Some(newest) = &self.newest
            && newest.snapshot.file == file
        {
            self.open.entry(file).or_insert_with(|| newest.join());
        }
        let bytes = self.open.get(&file)?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let end = start.saturating_add(len).min(bytes.len());
        Some(bytes.slice(start..end))
    }

    /// Ends the reading of `file`.
    pub fn close(&mut self, file: SnapshotFile) {
        self.open.remove(&file);
    }

    /// Adds a part to the snapshot that is being received. A part at offset 0 replaces any other
    /// one.
    ///
    /// # Errors
    /// If the part before it is missing.
    pub fn receive(&mut self, file: SnapshotFile, offset: u64, data: &[u8]) -> Result<(), String> {
        if offset == 0 {
            self.incoming = Some((file, Vec::new()));
        }
        match &mut self.incoming {
            Some((known, bytes)) if *known == file && bytes.len() as u64 == offset => {
                bytes.extend_from_slice(data);
                Ok(())
            }
            Some(_) | None => Err(format!("the part before byte {offset} is missing")),
        }
    }

    /// Checks the received snapshot. Returns the description of what it covers, and its state.
    ///
    /// # Errors
    /// If it is incomplete or not the announced one.
    pub fn verify(&self, file: SnapshotFile) -> Result<Snapshot, SnapshotDamage> {
        let incoming = self.incoming.as_ref().filter(|(known, _)| *known == file);
        let (_, bytes) = incoming.ok_or(SnapshotDamage::Checksum)?;
        let read = snapshot::decode(bytes)?;
        if read.file == file { Ok(read) } else { Err(SnapshotDamage::Checksum) }
    }

    /// Makes the received snapshot the newest one. Does nothing if there is none.
    pub fn install(&mut self, file: SnapshotFile) {
        if let Some((_, bytes)) = self.incoming.take_if(|(known, _)| *known == file) {
            let file = Parts::of(&Bytes::from(bytes));
            self.keep_newest(file.expect("it was verified before it got its name"));
        }
    }

    /// Drops the received part of `file`.
    pub fn discard(&mut self, file: SnapshotFile) {
        self.incoming.take_if(|(known, _)| *known == file);
    }

    /// Returns the newest snapshot, without its history.
    pub fn newest(&self) -> Option<Snapshot> {
        self.newest.as_ref().map(|newest| newest.snapshot.clone())
    }

    /// Returns the history in the newest snapshot.
    pub fn history(&self) -> History {
        self.newest.as_ref().map(|newest| newest.history.clone()).unwrap_or_default()
    }

    /// Simulates a loss of power or the death of the node.
    pub fn crash(&mut self) {
        self.open.clear();
        self.incoming = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(from: &mut MemorySnapshots, file: SnapshotFile, to: &mut MemorySnapshots) {
        let mut offset = 0;
        while offset < file.len {
            let data = from.read(file, offset, 50).unwrap();
            to.receive(file, offset, &data).unwrap();
            offset += data.len() as u64;
        }
    }

    #[test]
    fn a_snapshot_is_copied_in_parts_and_installed_with_its_history() {
        let (mut from, mut to) = (MemorySnapshots::default(), MemorySnapshots::default());
        let blocks = vec![Bytes::from_static(b"rows")];
        let history = History { upto: Some(LogIndex(6)), blocks };
        let file = from.build(LogIndex(4), b"meta", b"state", &history);
        copy(&mut from, file, &mut to);
        assert_eq!(to.newest(), None);
        assert_eq!(to.verify(file).unwrap(), from.newest().unwrap());
        to.install(file);
        assert_eq!((to.newest(), to.history()), (from.newest(), history));
        assert_eq!(to.verify(file), Err(SnapshotDamage::Checksum), "it came in and is no more");
    }

    #[test]
    fn what_is_built_late_does_not_take_the_place_of_a_later_snapshot() {
        let (mut from, mut to) = (MemorySnapshots::default(), MemorySnapshots::default());
        let file = from.build(LogIndex(5), b"", b"state", &History::default());
        copy(&mut from, file, &mut to);
        to.install(file);
        to.build(LogIndex(4), b"", b"late", &History::default());
        assert_eq!(to.newest(), from.newest());
    }

    #[test]
    fn an_old_file_is_readable_as_long_as_somebody_reads_it() {
        let mut disk = MemorySnapshots::default();
        let old = disk.build(LogIndex(4), b"", b"old", &History::default());
        let begun = disk.read(old, 0, 9);
        disk.build(LogIndex(5), b"", b"new", &History::default());
        assert_eq!(disk.read(old, 0, 9), begun);
        disk.close(old);
        assert_eq!(disk.read(old, 0, 9), None);
    }

    #[test]
    fn parts_that_do_not_follow_and_other_snapshots_are_refused() {
        let (mut from, mut to) = (MemorySnapshots::default(), MemorySnapshots::default());
        let file = from.build(LogIndex(4), b"", b"state", &History::default());
        assert!(to.receive(file, 9, b"x").is_err());
        copy(&mut from, file, &mut to);
        let other = SnapshotFile { crc: file.crc ^ 1, ..file };
        assert!(to.verify(other).is_err());
        to.crash();
        assert!(to.verify(file).is_err());
    }
}
