//! Performs the writer's steps on the files of the log: [`LogFiles`].

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use bytes::Bytes;
use cronclave_consensus::codec::log::LogReader;
use cronclave_core::codec::log::{LogLimits, LogWriter, SegmentNumber, Step};
use cronclave_core::codec::record::Record;
use cronclave_core::id::{Boot, ClusterId};
#[cfg(target_os = "linux")]
use cronclave_handle::counters::Counters;

use super::files::{self, SEGMENT, TEMPORARY, file_path, is_full};
use super::findings::Findings;
use super::fs::{DiskPath, File, Lock, Mode};
use super::held_files::HeldFiles;
use super::names::SUPERBLOCK_FILE;
use super::segment_reader::OpenSegments;
use super::superblock_file::SuperblockFile;

/// Extension of files that were segments, or are prepared to become one. Their content is ignored.
pub(super) const SPARE: &str = "spare";

/// Bytes that the log takes once after a start if the disk has no space for a whole segment. They
/// are enough for an election, without which a server could not answer reads.
const ADVANCE_LEN: u64 = 64 << 10;

/// The files of a log, and the writer that continues it.
#[derive(Debug)]
pub struct LogFiles {
    log_dir: DiskPath,
    writer: LogWriter,
    reader: LogReader,
    readable: Arc<OpenSegments>,
    /// Steps of the writer that are not done, beginning with the one for which there was no space.
    steps: VecDeque<Step>,
    /// The segment that was last written.
    open: Option<(SegmentNumber, File)>,
    /// Whether records that are more than hints may lack their sync.
    owes_sync: bool,
    /// A segment, and a length that its file is known to have.
    allocated: Option<(SegmentNumber, u64)>,
    /// Whether [`ADVANCE_LEN`] was not taken yet.
    has_advance: bool,
    spares: Spares,
    /// What protects the log of a node against other programs; `None` for that of a tool.
    guards: Option<(HeldFiles, SuperblockFile)>,
    findings: Arc<Findings>,
    #[cfg(target_os = "linux")]
    counters: Arc<Counters>,
    /// Held as long as something may be written.
    _lock: Lock,
}

/// Files that will become segments.
#[derive(Debug, Default)]
struct Spares {
    count_max: usize,
    ready: VecDeque<DiskPath>,
    /// Spares whose new names are not synced. A crash could bring them back as the segments that
    /// they were, so nothing may be written to them until then.
    renamed: VecDeque<DiskPath>,
    /// The segment during which a spare was created or failed to be. Each segment has one attempt.
    made_in: Option<SegmentNumber>,
}

/// Reason why a write is not durable.
#[derive(Debug)]
#[non_exhaustive]
pub enum WriteError {
    /// The disk is full, and nothing is lost: [`LogFiles::go_on`] retries the write.
    Full(String),
    /// The write has failed for good. It is unknown what is on the disk.
    Failed(io::Error),
}

impl WriteError {
    /// Returns the error of an operation that can be repeated when there is space.
    fn repeatable(error: io::Error) -> Self {
        if is_full(&error) { Self::Full(error.to_string()) } else { Self::Failed(error) }
    }
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl From<WriteError> for io::Error {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Full(reason) => Self::new(ErrorKind::StorageFull, reason),
            WriteError::Failed(error) => error,
        }
    }
}

impl LogFiles {
    pub(super) fn new(
        log_dir: DiskPath,
        writer: LogWriter,
        limits: LogLimits,
        lock: Lock,
    ) -> io::Result<Self> {
        let spares = Spares { count_max: limits.spare_segments, ..Spares::default() };
        let (steps, open) = (VecDeque::new(), None);
        let readable = Arc::new(OpenSegments::new(log_dir.clone()));
        let mut new = Self {
            reader: LogReader::new(readable.clone()),
            readable,
            log_dir,
            writer,
            steps,
            open,
            owes_sync: false,
            allocated: None,
            has_advance: true,
            guards: None,
            findings: Arc::default(),
            spares,
            #[cfg(target_os = "linux")]
            counters: Arc::default(),
            _lock: lock,
        };
        for path in files::list(&new.log_dir, SPARE)?.into_values() {
            new.spares.renamed.push_back(path);
        }
        // A new log has no record of an earlier one, and could not recognize the remains of one in
        // a spare.
        let kept = new.writer.end().map_or(0, |_| new.spares.count_max);
        while new.spares.renamed.len() > kept {
            let path = new.spares.renamed.pop_back();
            path.map_or(Ok(()), |path| files::remove_if_there(&path))?;
        }
        Ok(new)
    }

    /// Writes the superblock of the data directory `dir`, and keeps it up to date from now on.
    pub(super) fn guard(
        &mut self,
        dir: &DiskPath,
        boot: Boot,
        findings: &Arc<Findings>,
    ) -> io::Result<()> {
        self.findings = Arc::clone(findings);
        let held = HeldFiles::open(dir, Arc::clone(&self.readable))?;
        let superblock =
            SuperblockFile::create(dir.join(SUPERBLOCK_FILE), boot, &self.writer, held.last_len())?;
        self.guards = Some((held, superblock));
        Ok(())
    }

    /// Does the periodic work: repairs files, and leaves a damaged segment for a new one.
    #[doc(hidden)]
    pub fn maintain(&mut self) -> Result<(), WriteError> {
        let is_due = std::mem::take(&mut self.findings.get().is_superblock_due);
        if is_due && self.guards.as_mut().is_some_and(|(_, superblock)| superblock.check()) {
            self.findings.note(&"the superblock is not as it was written");
        }
        self.restore()?;
        let Some((damaged, _)) = self.reader.damage() else { return Ok(()) };
        let steps = self.writer.leave(damaged);
        self.perform(steps)
    }

    /// Restores the files that another program has deleted, and syncs the superblock.
    fn restore(&mut self) -> Result<(), WriteError> {
        let Some((held, superblock)) = &mut self.guards else { return Ok(()) };
        let restored = held.restore();
        if self.open.as_ref().is_some_and(|(segment, file)| !held.holds(*segment, file)) {
            self.open = None;
        }
        restored.map_err(WriteError::repeatable)?;
        if self.steps.is_empty() {
            superblock.maintain(&self.writer, held.last_len()).map_err(WriteError::repeatable)?;
        }
        Ok(())
    }

    /// Returns a reader of the entries that are written, now or later.
    #[doc(hidden)]
    pub fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// Returns the counters for writes. The rest of the node may use them too.
    #[cfg(target_os = "linux")]
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Writes and syncs `batch`. An empty one waits for the disk too.
    pub(super) fn write(&mut self, batch: &[Record]) -> Result<(), WriteError> {
        self.begin_write(batch)?;
        self.go_on()
    }

    /// Queues the steps that make `batch` durable.
    #[doc(hidden)]
    pub fn begin_write(&mut self, batch: &[Record]) -> Result<(), WriteError> {
        let steps = self.writer.encode(batch);
        let steps = steps.map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        if let (Some((_, superblock)), true) = (&mut self.guards, steps.is_empty()) {
            superblock.probe().map_err(WriteError::repeatable)?;
        }
        self.steps.extend(steps);
        self.owes_sync |= !batch.iter().all(Record::is_hint);
        Ok(())
    }

    /// Marks everything that was written so far as synced. See [`LogWriter::seal`].
    pub(super) fn seal(&mut self) -> Result<(), WriteError> {
        self.begin_seal();
        self.go_on()
    }

    /// Queues the steps of [`LogFiles::seal`].
    #[doc(hidden)]
    pub fn begin_seal(&mut self) {
        self.steps.extend(self.writer.seal());
    }

    /// Returns the steps that are not done.
    #[doc(hidden)]
    pub fn steps(&self) -> &VecDeque<Step> {
        &self.steps
    }

    /// Performs the next step, if there is one.
    #[doc(hidden)]
    pub fn step(&mut self) -> Result<(), WriteError> {
        let Some(step) = self.steps.pop_front() else { return Ok(()) };
        match (self.perform_one(&step), needs_space(&step)) {
            (Err(error), Some(len)) if is_full(&error) => {
                self.steps.push_front(step);
                Err(WriteError::Full(format!("{error}; {len} bytes are needed")))
            }
            (done, _) => Ok(done?),
        }
    }

    /// Whether everything is already marked as synced.
    pub(super) fn is_sealed(&self) -> bool {
        self.writer.is_sealed()
    }

    /// Sets the cluster of the node. See [`LogWriter::set_cluster`].
    #[doc(hidden)]
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        self.writer.set_cluster(cluster);
    }

    /// Performs `steps` in order, after those that are waiting.
    pub(super) fn perform(&mut self, steps: Vec<Step>) -> Result<(), WriteError> {
        self.steps.extend(steps);
        self.go_on()
    }

    /// Performs the waiting steps. A step for which there is no space is retried by the next call.
    /// Each step writes to fixed positions, so it can be repeated.
    #[doc(hidden)]
    pub fn go_on(&mut self) -> Result<(), WriteError> {
        if self.guards.as_mut().is_some_and(|(held, _)| !held.is_last_intact()) {
            self.restore()?;
        }
        while !self.steps.is_empty() {
            self.step()?;
        }
        assert!(!self.owes_sync, "votes, entries and starts are confirmed only after a sync");
        self.reader.follow(&self.writer);
        let Some((held, superblock)) = &mut self.guards else { return Ok(()) };
        superblock.follow(&self.writer, held.last_len()).map_err(WriteError::repeatable)
    }

    /// Prepares a file for the next segment, so that no group has to wait for it. Called when the
    /// disk is idle. If the file cannot be created now, it is created when the segment begins.
    ///
    /// # Errors
    /// If a sync fails. It must not be retried, since a second sync could succeed without writing
    /// what the first one dropped.
    #[doc(hidden)]
    pub fn prepare(&mut self) -> io::Result<()> {
        if !self.spares.renamed.is_empty() {
            self.sync_dir()?;
        }
        let Some((segment, end)) = self.writer.end() else { return Ok(()) };
        let (is_due, len) = match self.open.as_ref().map(|(_, file)| file.stat()) {
            Some(Ok(metadata)) => (end > metadata.len / 2, metadata.len),
            Some(Err(_)) | None => return Ok(()),
        };
        let has_one = !self.spares.ready.is_empty() || self.spares.count_max == 0;
        if !is_due || has_one || self.spares.made_in == Some(segment) {
            return Ok(());
        }
        self.spares.made_in = Some(segment);
        let path = file_path(&self.log_dir, segment.next().0, SPARE);
        match make_file(&path, len) {
            Ok(_) => self.spares.ready.push_back(path),
            Err(error) => tracing::debug!(%error, "cannot create a log segment in advance"),
        }
        Ok(())
    }

    fn perform_one(&mut self, step: &Step) -> io::Result<()> {
        match step {
            Step::Create { segment, len, header } => {
                self.take_space(*len, 0, |files, len| files.create(*segment, len))?;
                self.write_at(*segment, header, 0)
            }
            // One buffer and one call: a group has hundreds of records with some hundred bytes
            // each. Their checksums read all bytes anyway, so copying them into one buffer costs
            // less than a system call with so many slices.
            Step::Write { segment, at, bytes } => {
                self.extend(*segment, at + bytes.len() as u64)?;
                self.write_at(*segment, bytes, *at)?;
                #[cfg(target_os = "linux")]
                self.counters.log.bytes.add(bytes.len() as u64);
                Ok(())
            }
            Step::Sync { segment } => {
                let begun = self.log_dir.fs().now();
                self.on_file(*segment, File::sync_data)?;
                self.owes_sync &= self.steps.iter().any(|it| matches!(it, Step::Write { .. }));
                #[cfg(target_os = "linux")]
                {
                    let took = self.log_dir.fs().now().saturating_sub(begun).as_micros();
                    self.counters.log.syncs.add(1);
                    self.counters.log.sync_micros.add(u64::try_from(took).unwrap_or(u64::MAX));
                }
                Ok(())
            }
            Step::SyncDir => self.sync_dir(),
            Step::Remove { segment } => self.remove(*segment),
        }
    }

    /// Writes to a segment. A bad sector there is damage like any other: the node has its records
    /// in memory, and a halt would lose them.
    fn write_at(&mut self, segment: SegmentNumber, bytes: &[u8], at: u64) -> io::Result<()> {
        let is_damaged = self.on_file(segment, |file| files::write_over_damage(file, bytes, at))?;
        if is_damaged
            && self.reader.damage().is_none_or(|known| known.0 < segment)
            && self.reader.note_damage(segment)
        {
            self.findings.note(&format_args!("segment {} has a bad sector", segment.0));
        }
        Ok(())
    }

    /// Calls `take` with the length `whole`. If the disk is too full for that, tries the advance
    /// beyond the length `least`.
    fn take_space(
        &mut self,
        whole: u64,
        least: u64,
        take: impl Fn(&mut Self, u64) -> io::Result<()>,
    ) -> io::Result<()> {
        match take(self, whole) {
            Err(error) if is_full(&error) && self.has_advance => {
                take(self, whole.min(least + ADVANCE_LEN))?;
                self.has_advance = false;
                Ok(())
            }
            result => result,
        }
    }

    /// Allocates the rest of a segment that was begun on a full disk, if it ends before `end`.
    fn extend(&mut self, segment: SegmentNumber, end: u64) -> io::Result<()> {
        if self.allocated.is_some_and(|(known, len)| known == segment && len >= end) {
            return Ok(());
        }
        let len = self.on_file(segment, File::stat)?.len;
        self.allocated = Some((segment, len));
        if len >= end {
            return Ok(());
        }
        let whole = self.writer.limits().segment_len.max(end);
        self.take_space(whole, end, |files, len| files.on_file(segment, |file| allocate(file, len)))
    }

    /// Opens the segment. If it does not exist, creates it from a spare or as a new file.
    fn create(&mut self, segment: SegmentNumber, len: u64) -> io::Result<()> {
        let path = file_path(&self.log_dir, segment.0, SEGMENT);
        self.open = None;
        let file = match path.open(Mode::Write) {
            Ok(file) => file,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Err(_) => {
                if self.spares.ready.is_empty() && !self.spares.renamed.is_empty() {
                    self.sync_dir()?;
                }
                self.spares.ready.retain(|spare| spare.exists());
                match self.spares.ready.front() {
                    Some(spare) => {
                        let file = spare.open(Mode::Write)?;
                        spare.rename(&path)?;
                        self.spares.ready.pop_front();
                        file
                    }
                    None => make_file(&path, len)?,
                }
            }
        };
        allocate(&file, len)?;
        self.open = Some((segment, file.renamed(path.as_path())));
        self.guards.as_mut().map_or(Ok(()), |(held, _)| held.hold(segment))
    }

    fn on_file<T>(
        &mut self,
        segment: SegmentNumber,
        run: impl FnOnce(&File) -> io::Result<T>,
    ) -> io::Result<T> {
        let file = match self.open.take() {
            Some((number, file)) if number == segment => file,
            Some(_) | None => file_path(&self.log_dir, segment.0, SEGMENT).open(Mode::Write)?,
        };
        let (_, file) = self.open.insert((segment, file));
        run(file)
    }

    /// Keeps the segment as a spare if there are few, otherwise removes it.
    fn remove(&mut self, segment: SegmentNumber) -> io::Result<()> {
        let path = file_path(&self.log_dir, segment.0, SEGMENT);
        if let Some((held, _)) = &mut self.guards {
            held.release(segment);
        }
        if self.reader.damage().is_some_and(|(damaged, _)| segment <= damaged) {
            // Its sectors may be bad, and no crash must bring it back.
            return files::remove_if_there(&path).and_then(|()| self.sync_dir());
        }
        if self.spares.ready.len() + self.spares.renamed.len() >= self.spares.count_max {
            return files::remove_if_there(&path);
        }
        let spare = file_path(&self.log_dir, segment.0, SPARE);
        match path.rename(&spare) {
            Ok(()) => self.spares.renamed.push_back(spare),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.log_dir.sync_dir()?;
        self.spares.ready.append(&mut self.spares.renamed);
        Ok(())
    }
}

/// Reads a segment in `dir`, without the unwritten end of its file.
pub(super) fn read_segment(dir: &DiskPath, number: SegmentNumber) -> io::Result<Bytes> {
    file_path(dir, number.0, SEGMENT).open(Mode::Read)?.read_written()
}

/// Drops a segment in `dir` from the page cache. See [`files::forget_cached`].
pub(super) fn forget_cached(dir: &DiskPath, number: SegmentNumber) -> io::Result<()> {
    let path = file_path(dir, number.0, SEGMENT);
    files::forget_cached(&path.open(Mode::Write)?)
}

/// Creates a file of `len` bytes. It gets its name only after its space is allocated.
fn make_file(path: &DiskPath, len: u64) -> io::Result<File> {
    let beside = path.with_extension(TEMPORARY);
    let made = files::create_file(&beside).and_then(|file| {
        let file = file.renamed(path.as_path());
        allocate(&file, len)?;
        beside.rename(path)?;
        Ok(file)
    });
    if made.is_err() {
        // The incomplete file would take space that something else may need.
        let _ = files::remove_if_there(&beside);
    }
    made
}

/// Allocates `len` bytes of space for a file, if it has fewer. If the file system does not support
/// that, only the length is set, and a later write may find the disk full.
fn allocate(file: &File, len: u64) -> io::Result<()> {
    if file.stat()?.len >= len {
        return Ok(());
    }
    match file.allocate(len) {
        Err(error) if error.kind() == ErrorKind::Unsupported => file.set_len(len),
        allocated => allocated,
    }
}

/// Returns how many bytes a step needs, if it can be retried when there is space. A sync cannot:
/// the system may have dropped what it could not write.
fn needs_space(step: &Step) -> Option<u64> {
    match step {
        Step::Create { len, .. } => Some(*len),
        Step::Write { bytes, .. } => Some(u64::try_from(bytes.len()).unwrap_or(u64::MAX)),
        Step::Sync { .. } | Step::SyncDir | Step::Remove { .. } => None,
    }
}
