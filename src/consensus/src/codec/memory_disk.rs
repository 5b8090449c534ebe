//! A simulated disk in memory that loses unsynced data in a crash: [`MemoryDisk`].
//!
//! It carries out the same [`Step`]s as the shell does on real files, one at a time, so a
//! simulation can let a node die between any two of them. Files consist of sectors. Of the bytes
//! written to a sector and not synced, a crash keeps as much as the simulation decides: none, all,
//! or some of them, independently of other sectors. A file whose name was not synced may be gone,
//! and one whose removal was not synced may be back. A removed segment is kept as a spare with all
//! its bytes, and is reused for a new one.
//!
//! A failed sync drops the data that it should have written, as Linux does: reads return this data
//! until the machine loses power, but no later sync writes it unless it is written again.
//!
//! **Left out on purpose**
//! - Time: the owner of the disk decides when the next step is done.
//! - The files of snapshots: [`MemorySnapshots`](super::memory_snapshots::MemorySnapshots).
//! - Disks that lose data after they have confirmed its sync, or that change bytes without a write.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::log::{
    EncodeError, LogDamage, LogLimits, LogWriter, Owner, Recovery, SegmentNumber, Step,
    recover_loaded,
};
use super::record::{Record, Recovered, Snapshot};
use crate::id::{ClusterId, LogIndex, NodeId};

/// Length of a sector, in bytes.
const SECTOR_LEN: usize = 512;

/// The log of one node in memory, and the newest snapshot. See the module's documentation.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    owner: Owner,
    limits: LogLimits,
    sector_len: usize,
    writer: LogWriter,
    files: BTreeMap<FileId, MemoryFile>,
    file_last: u64,
    /// The existing segments.
    names: BTreeMap<SegmentNumber, FileId>,
    /// The segments that exist after a crash.
    synced_names: BTreeMap<SegmentNumber, FileId>,
    /// Changes of names since the last sync of the directory.
    renames: Vec<Rename>,
    spares: VecDeque<FileId>,
    /// Spare files that a crash may turn back into segments.
    unsynced_spares: VecDeque<FileId>,
    snapshot: Option<Snapshot>,
    pending: VecDeque<Task>,
}

/// Id of a file, independent of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FileId(u64);

/// A file as it is read, and as it is on the disk.
#[derive(Clone, Debug, Default)]
struct MemoryFile {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    /// The sectors that the next sync writes, with the range of changed bytes in each.
    unsynced: BTreeMap<usize, Range<usize>>,
    /// Sectors that a failed sync has dropped, with the range of bytes in each. No later sync
    /// writes them.
    dropped: BTreeMap<usize, Range<usize>>,
}

/// Change of a file name by a step.
#[derive(Clone, Copy, Debug)]
enum Rename {
    Appears(SegmentNumber, FileId),
    Goes(SegmentNumber),
}

/// A queued task of the disk.
#[derive(Clone, Debug)]
enum Task {
    Step(Step),
    Snapshot(Snapshot),
}

impl MemoryDisk {
    /// Returns the empty disk of the node `node`.
    pub fn new(node: NodeId) -> Self {
        let (owner, limits) = (Owner { node, cluster: None }, LogLimits::default());
        Self {
            owner,
            limits,
            sector_len: SECTOR_LEN,
            writer: LogWriter::new(owner, limits),
            files: BTreeMap::new(),
            file_last: 0,
            names: BTreeMap::new(),
            synced_names: BTreeMap::new(),
            renames: Vec::new(),
            spares: VecDeque::new(),
            unsynced_spares: VecDeque::new(),
            snapshot: None,
            pending: VecDeque::new(),
        }
    }

    /// Sets the length of segments to `len` bytes, so that a short run has many of them.
    pub fn with_segment_len(mut self, len: u64) -> Self {
        self.limits.segment_len = len;
        self.writer = LogWriter::new(self.owner, self.limits);
        self
    }

    /// Sets the length of sectors to `len` bytes, at least 1, so that a short record has several.
    pub fn with_sector_len(mut self, len: usize) -> Self {
        self.sector_len = len.max(1);
        self
    }

    /// Sets the node's cluster; see [`LogWriter::set_cluster`].
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        self.owner.cluster = Some(cluster);
        self.writer.set_cluster(cluster);
    }

    /// Queues a snapshot, if there is one, and then the steps that make `batch` durable.
    ///
    /// # Errors
    /// As [`LogWriter::encode`]. Nothing is queued then.
    pub fn write(
        &mut self,
        batch: &[Record],
        snapshot: Option<&Snapshot>,
    ) -> Result<(), EncodeError> {
        let steps = self.writer.encode(batch)?;
        self.pending.extend(snapshot.cloned().map(Task::Snapshot));
        self.pending.extend(steps.into_iter().map(Task::Step));
        Ok(())
    }

    /// Sets the newest snapshot for the next recovery.
    pub fn set_snapshot(&mut self, snapshot: Option<Snapshot>) {
        self.snapshot = snapshot;
    }

    /// Queues the steps that mark everything written as synced; see [`LogWriter::seal`].
    pub fn seal(&mut self) {
        self.pending.extend(self.writer.seal().into_iter().map(Task::Step));
    }

    /// Returns the index that the next entry must have; see [`LogWriter::next_index`].
    pub fn next_index(&self) -> Option<LogIndex> {
        self.writer.next_index()
    }

    /// Returns the end of the log once nothing is queued; see [`LogWriter::end`].
    pub fn end(&self) -> Option<(SegmentNumber, u64)> {
        self.writer.end()
    }

    /// Returns the number of queued steps. When it is 0, everything written before is durable.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Carries out the next queued step. Returns the number of remaining ones.
    pub fn step(&mut self) -> usize {
        match self.pending.pop_front() {
            Some(Task::Step(step)) => self.perform(step),
            Some(Task::Snapshot(snapshot)) => self.snapshot = Some(snapshot),
            None => {}
        }
        self.pending.len()
    }

    /// Carries out everything that is queued up to the next sync, as a disk does while a sync runs.
    pub fn run_to_sync(&mut self) {
        let is_sync = |task: &Task| matches!(task, Task::Step(Step::Sync { .. }));
        while self.pending.front().is_some_and(|task| !is_sync(task)) {
            self.step();
        }
    }

    /// Lets the next sync fail, and drops the steps queued after it. For each unsynced sector,
    /// `keep` gets the number of new bytes and returns the range that is on the disk anyway. The
    /// other bytes are dropped: they can be read until the next [`MemoryDisk::crash`].
    pub fn fail_sync(&mut self, mut keep: impl FnMut(usize) -> Range<usize>) {
        self.run_to_sync();
        if let Some(Task::Step(Step::Sync { segment })) = self.pending.front() {
            let file = self.files.get_mut(&self.names[segment]);
            file.expect("a name has a file").fail_sync(&mut keep);
        }
        self.pending.clear();
    }

    /// Carries out everything that is queued.
    pub fn finish(&mut self) {
        while self.step() > 0 {}
    }

    /// Simulates a loss of power. For each unsynced sector, `keep` gets the number of new bytes and
    /// returns the range that is on the disk anyway; the others are as before. `keep` is also
    /// called with 1 for each unsynced change of a name: an empty range means that the change is
    /// lost.
    pub fn crash(&mut self, mut keep: impl FnMut(usize) -> Range<usize>) {
        self.pending.clear();
        for rename in std::mem::take(&mut self.renames) {
            if keep(1).is_empty() {
                continue;
            }
            match rename {
                Rename::Appears(segment, file) => self.synced_names.insert(segment, file),
                Rename::Goes(segment) => self.synced_names.remove(&segment),
            };
        }
        self.names = self.synced_names.clone();
        for file in self.files.values_mut() {
            file.crash(&mut keep);
        }
        self.unsynced_spares.clear();
        let named: BTreeSet<FileId> = self.names.values().copied().collect();
        self.spares = self.files.keys().filter(|file| !named.contains(file)).copied().collect();
        self.forget_files();
    }

    /// Restarts from the data on the disk, and carries out the repairs. To simulate a crash during
    /// the repairs, use [`MemoryDisk::recover_unrepaired`].
    ///
    /// # Errors
    /// If the log is damaged.
    pub fn recover(&mut self) -> Result<Recovered, LogDamage> {
        let recovered = self.recover_unrepaired()?;
        self.finish();
        Ok(recovered)
    }

    /// Restarts from the data on the disk, and queues the repairs.
    ///
    /// # Errors
    /// If the log is damaged.
    pub fn recover_unrepaired(&mut self) -> Result<Recovered, LogDamage> {
        let Recovery { recovered, writer, repairs, .. } = self.read()?;
        self.writer = writer;
        // A new log does not know about earlier lives, and could not recognize their remains.
        if self.names.is_empty() {
            self.spares.clear();
            self.forget_files();
        }
        self.pending = repairs.into_iter().map(Task::Step).collect();
        Ok(recovered)
    }

    /// Returns the result of [`recover()`](super::log::recover()) for the current files. Changes
    /// nothing.
    ///
    /// # Errors
    /// If the log is damaged.
    pub fn read(&self) -> Result<Recovery, LogDamage> {
        let bytes_of = |file: &FileId| Bytes::copy_from_slice(&self.files[file].bytes);
        let segments = self.names.iter().map(|(&number, file)| (number, bytes_of(file))).collect();
        recover_loaded(self.owner, self.limits, &segments, self.snapshot.clone())
    }

    /// Returns the existing segments and the lengths of their files in bytes.
    pub fn segments(&self) -> impl Iterator<Item = (SegmentNumber, usize)> {
        self.names.iter().map(|(&number, file)| (number, self.files[file].bytes.len()))
    }

    /// Returns the bytes in the file of a segment, up to the last one that was ever written.
    pub fn file(&self, segment: SegmentNumber) -> Option<&[u8]> {
        let file = self.names.get(&segment)?;
        self.files.get(file).map(|file| &file.bytes[..])
    }

    /// Returns the writer of the log.
    #[doc(hidden)]
    pub fn writer(&self) -> &LogWriter {
        &self.writer
    }

    /// Simulates another program that replaces the file of a segment, or with `None` deletes it.
    #[doc(hidden)]
    pub fn replace_file(&mut self, segment: SegmentNumber, bytes: Option<Vec<u8>>) {
        match (self.names.get(&segment), bytes) {
            (Some(&id), Some(bytes)) => {
                let file = MemoryFile { synced: bytes.clone(), bytes, ..MemoryFile::default() };
                self.files.insert(id, file);
            }
            (_, None) | (None, _) => drop(self.names.remove(&segment)),
        }
        self.sync_names();
    }

    /// Simulates bit rot: flips the bits of `mask` in one byte of a segment. Does nothing if there
    /// is no such byte.
    pub fn rot(&mut self, segment: SegmentNumber, offset: usize, mask: u8) {
        let file = self.names.get(&segment).and_then(|file| self.files.get_mut(file));
        let Some(file) = file else { return };
        for bytes in [&mut file.bytes, &mut file.synced] {
            if let Some(byte) = bytes.get_mut(offset) {
                *byte ^= mask;
            }
        }
    }

    fn perform(&mut self, step: Step) {
        match step {
            Step::Create { segment, len: _, header } => {
                let file = match self.names.get(&segment) {
                    Some(&file) => file,
                    None => self.begin_file(segment),
                };
                self.write_file(file, 0, &header);
            }
            Step::Write { segment, at, bytes } => {
                let at = usize::try_from(at).expect("a file in memory has offsets of memory");
                self.write_file(self.names[&segment], at, &bytes);
            }
            Step::Sync { segment } => {
                let file = self.files.get_mut(&self.names[&segment]);
                file.expect("a name has a file").sync();
            }
            Step::SyncDir => self.sync_names(),
            Step::Remove { segment } => {
                if let Some(file) = self.names.remove(&segment) {
                    self.renames.push(Rename::Goes(segment));
                    self.unsynced_spares.push_back(file);
                }
            }
        }
    }

    /// Gives `segment` a spare file if there is one, otherwise a new one.
    fn begin_file(&mut self, segment: SegmentNumber) -> FileId {
        let file = self.spares.pop_front().unwrap_or_else(|| {
            self.file_last += 1;
            self.files.insert(FileId(self.file_last), MemoryFile::default());
            FileId(self.file_last)
        });
        self.names.insert(segment, file);
        self.renames.push(Rename::Appears(segment, file));
        file
    }

    fn write_file(&mut self, file: FileId, at: usize, bytes: &[u8]) {
        let file = self.files.get_mut(&file).expect("a name has a file");
        file.write(at, bytes, self.sector_len);
    }

    fn sync_names(&mut self) {
        self.renames.clear();
        self.synced_names = self.names.clone();
        self.spares.append(&mut self.unsynced_spares);
        self.forget_files();
    }

    /// Keeps as many spare files as the limits allow, and deletes other files without a name.
    fn forget_files(&mut self) {
        self.spares.truncate(self.limits.spare_segments);
        let used: BTreeSet<FileId> =
            self.names.values().chain(self.spares.iter()).copied().collect();
        self.files.retain(|file, _| used.contains(file));
    }
}

/// Appends zeros up to `len`. Without optimisation, `Vec::resize` takes much of the time of a test.
fn grow(bytes: &mut Vec<u8>, len: usize) {
    bytes.extend_from_slice(&vec![0; len.saturating_sub(bytes.len())]);
}

impl MemoryFile {
    fn write(&mut self, at: usize, bytes: &[u8], sector_len: usize) {
        let end = at + bytes.len();
        grow(&mut self.bytes, end);
        self.bytes[at..end].copy_from_slice(bytes);
        for sector in at / sector_len..end.div_ceil(sector_len) {
            let new = at.max(sector * sector_len)..end.min((sector + 1) * sector_len);
            // A sector is written as a whole, including the bytes of it that were dropped.
            let dropped = self.dropped.remove(&sector).unwrap_or_else(|| new.clone());
            let known = self.unsynced.entry(sector).or_insert_with(|| new.clone());
            let start = known.start.min(new.start).min(dropped.start);
            *known = start..known.end.max(new.end).max(dropped.end);
        }
    }

    fn sync(&mut self) {
        self.write_back(&mut |len| 0..len);
    }

    fn fail_sync(&mut self, keep: &mut impl FnMut(usize) -> Range<usize>) {
        for (sector, new) in self.write_back(keep) {
            let known = self.dropped.entry(sector).or_insert_with(|| new.clone());
            *known = known.start.min(new.start)..known.end.max(new.end);
        }
    }

    /// Keeps the range of new bytes in each sector that `keep` returns, and none of the dropped
    /// bytes.
    fn crash(&mut self, keep: &mut impl FnMut(usize) -> Range<usize>) {
        let lost = self.write_back(keep).into_values();
        for new in lost.chain(std::mem::take(&mut self.dropped).into_values()) {
            self.bytes[new.clone()].copy_from_slice(&self.synced[new]);
        }
    }

    /// Writes to the disk the range of new bytes in each sector that `keep` returns. Returns all
    /// new ranges.
    fn write_back(
        &mut self,
        keep: &mut impl FnMut(usize) -> Range<usize>,
    ) -> BTreeMap<usize, Range<usize>> {
        // The length of a file is set ahead of time, so lost bytes of it read as zeros.
        grow(&mut self.synced, self.bytes.len());
        let unsynced = std::mem::take(&mut self.unsynced);
        for new in unsynced.values() {
            let (start, len) = (new.start, new.len());
            let kept = keep(len);
            let kept = start + kept.start.min(len)..start + kept.end.min(len);
            if !kept.is_empty() {
                self.synced[kept.clone()].copy_from_slice(&self.bytes[kept]);
            }
        }
        unsynced
    }
}
