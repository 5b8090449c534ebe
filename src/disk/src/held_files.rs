//! Keeps the files of a running node open, and restores those that another program deletes.
//!
//! Segments are named `*.log`, so clean-up scripts delete or rotate them, usually on all servers at
//! once. An open file keeps its data without a name, and can be copied back. A truncated one has
//! lost data, so the node stops, and its next start [decides](cronclave_core::codec::startup).

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use cronclave_core::codec::log::SegmentNumber;

use super::files::{self, SEGMENT, TEMPORARY};
use super::fs::{DiskPath, File, Mode, Stat};
use super::names::{LOCK_FILE, LOG_DIR, NODE_FILE, SNAPSHOT_DIR};
use super::segment_reader::OpenSegments;
use super::snapshot_files::SNAPSHOT;

/// Maximum number of segments that are kept open. The default settings need about twenty.
const SEGMENTS_MAX: usize = 256;

/// The open files of a data directory.
#[derive(Debug)]
pub(super) struct HeldFiles {
    dir: DiskPath,
    lock: HeldFile,
    node: HeldFile,
    snapshot: Option<HeldFile>,
    segments: BTreeMap<SegmentNumber, HeldFile>,
    /// Segments that are part of the log, but were closed because there are too many.
    closed: BTreeMap<SegmentNumber, DiskPath>,
    readable: Arc<OpenSegments>,
}

impl HeldFiles {
    /// Opens the files of the data directory `dir`.
    pub(super) fn open(dir: &DiskPath, readable: Arc<OpenSegments>) -> io::Result<Self> {
        let mut held = Self {
            dir: dir.to_owned(),
            lock: HeldFile::open(dir.join(LOCK_FILE))?,
            node: HeldFile::open(dir.join(NODE_FILE))?,
            snapshot: None,
            segments: BTreeMap::new(),
            closed: BTreeMap::new(),
            readable,
        };
        for number in files::list(&dir.join(LOG_DIR), SEGMENT)?.into_keys() {
            held.hold(SegmentNumber(number))?;
        }
        held.follow_snapshot();
        Ok(held)
    }

    /// Opens a new segment.
    pub(super) fn hold(&mut self, segment: SegmentNumber) -> io::Result<()> {
        let path = files::file_path(&self.dir.join(LOG_DIR), segment.0, SEGMENT);
        let held = HeldFile::open(path)?;
        self.readable.share(segment, &held.file);
        self.segments.insert(segment, held);
        if self.segments.len() > SEGMENTS_MAX {
            self.closed.extend(self.segments.pop_first().map(|(number, it)| (number, it.path)));
        }
        Ok(())
    }

    /// Closes a segment that the log no longer needs.
    pub(super) fn release(&mut self, segment: SegmentNumber) {
        self.segments.remove(&segment);
        self.closed.remove(&segment);
    }

    /// Returns whether `file` is still that of the segment, and has not been replaced by a copy.
    pub(super) fn holds(&self, segment: SegmentNumber, file: &File) -> bool {
        let both = self.segments.get(&segment).zip(file.stat().ok());
        both.is_some_and(|(held, file)| held.seen.id == file.id)
    }

    /// Returns the length of the last segment's file, as it was seen last.
    pub(super) fn last_len(&self) -> u64 {
        self.segments.values().next_back().map_or(0, |it| it.seen.len)
    }

    /// Returns whether a write to the last segment would be found by the next start.
    pub(super) fn is_last_intact(&mut self) -> bool {
        let last = self.segments.values_mut().next_back();
        last.is_none_or(|it| matches!(it.condition(), Ok(Condition::Intact)))
    }

    /// Restores all files that have lost their names. The last segment may be a new file then.
    ///
    /// # Errors
    /// If the log has lost data, or the directory is no longer the one that this process locked.
    pub(super) fn restore(&mut self) -> io::Result<()> {
        let is_ours = !matches!(self.lock.condition()?, Condition::Missing | Condition::Replaced);
        let restore = |file: &mut HeldFile| match is_ours {
            true => file.restore(),
            false => Err(lost(&file.path, "deleted or moved with its data directory")),
        };
        for (number, segment) in &mut self.segments {
            match segment.condition()? {
                Condition::Intact => {}
                Condition::Missing | Condition::Replaced => {
                    restore(segment)?;
                    self.readable.share(*number, &segment.file);
                }
                Condition::Truncated => return Err(lost(&segment.path, "truncated")),
            }
        }
        if let Some(path) = self.closed.values().find(|path| !path.exists()) {
            return Err(lost(path, "deleted"));
        }
        match self.node.condition()? {
            Condition::Intact => {}
            Condition::Missing => restore(&mut self.node)?,
            Condition::Replaced => self.node = HeldFile::open(self.node.path.clone())?,
            Condition::Truncated => return Err(lost(&self.node.path, "truncated")),
        }
        // A snapshot is removed only after its successor has a name, so the order matters.
        let condition = self.snapshot.as_mut().map(HeldFile::condition).transpose()?;
        if condition != Some(Condition::Intact)
            && !self.follow_snapshot()
            && let Some(snapshot) = &mut self.snapshot
        {
            restore(snapshot)?;
        }
        if condition == Some(Condition::Truncated) {
            tracing::error!(
                "another program has truncated the snapshot: if this server is alone, run \
                 cronclave backup before it restarts"
            );
        }
        Ok(())
    }

    /// Opens the newest snapshot, unless it is older than the one that is open. Returns whether
    /// there is such a snapshot.
    fn follow_snapshot(&mut self) -> bool {
        let mut all = files::list(&self.dir.join(SNAPSHOT_DIR), SNAPSHOT).unwrap_or_default();
        let is_current =
            |path: &DiskPath| self.snapshot.as_ref().is_none_or(|it| path.name() >= it.path.name());
        let Some(path) = all.pop_last().map(|(_, path)| path).filter(is_current) else {
            return false;
        };
        if let Some(old) = std::mem::replace(&mut self.snapshot, HeldFile::open(path).ok()) {
            // Closing a large deleted file frees its blocks, for which the log must not wait.
            drop(self.dir.fs().in_background(Box::new(move || drop(old))));
        }
        true
    }
}

fn lost(path: &DiskPath, how: &str) -> io::Error {
    io::Error::other(format!("{} was {how} by another program", path.display()))
}

/// A file that is open for reading.
#[derive(Debug)]
pub(super) struct HeldFile {
    pub(super) path: DiskPath,
    file: Arc<File>,
    seen: Stat,
}

/// What has become of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    Missing,
    /// Another file has its name.
    Replaced,
    Truncated,
}

impl HeldFile {
    pub(super) fn open(path: DiskPath) -> io::Result<Self> {
        let file = path.open(Mode::Read)?;
        Ok(Self { seen: file.stat()?, file: Arc::new(file), path })
    }

    pub(super) fn condition(&mut self) -> io::Result<Condition> {
        Ok(match self.path.stat() {
            Err(error) if error.kind() == ErrorKind::NotFound => Condition::Missing,
            Err(error) => return Err(error),
            Ok(now) if now.id != self.seen.id => Condition::Replaced,
            Ok(now) if now.len < self.seen.len => Condition::Truncated,
            Ok(now) => {
                self.seen = now;
                Condition::Intact
            }
        })
    }

    /// Restores a deleted file whose writer cannot change to the copy, and then returns an error.
    /// Its directory is restored too, but not the data directory above that.
    pub(super) fn fail_if_deleted(&mut self) -> io::Result<()> {
        if self.condition()? != Condition::Missing {
            return Ok(());
        }
        if self.path.parent().parent().join(LOCK_FILE).exists() {
            // Its own writer may have shortened it.
            self.seen = self.file.stat()?;
            self.restore()?;
        }
        Err(lost(&self.path, "deleted"))
    }

    /// Gives its name to a synced copy of the file.
    fn restore(&mut self) -> io::Result<()> {
        if self.file.stat()?.len < self.seen.len {
            return Err(lost(&self.path, "truncated"));
        }
        let dir = &self.path.parent();
        files::create_dir(dir)?;
        let beside = self.path.with_extension(&format!("restored.{TEMPORARY}"));
        let copy = files::create_file(&beside)?;
        let copied = io::copy(&mut self.file.stream(0), &mut copy.stream(0));
        if let Err(error) = copied.and_then(|_| copy.sync_all()) {
            files::remove_if_there(&beside)?;
            return Err(error);
        }
        // Opened before it has the name, which the same clean-up may delete again.
        let copy = Self::open(beside)?;
        copy.path.rename(&self.path)?;
        dir.sync_dir()?;
        (self.file, self.seen) =
            (Arc::new(File::clone(&copy.file).renamed(self.path.as_path())), copy.seen);
        tracing::warn!(
            path = %self.path.display(),
            "restored a file that another program has deleted or replaced: exclude the data \
             directory from clean-ups and log rotation"
        );
        Ok(())
    }
}
