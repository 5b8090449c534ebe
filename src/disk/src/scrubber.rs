//! Reads all files of a running node again and again, past the page cache: [`Scrubber`].
//!
//! While a node runs, its memory is a second copy of everything except the history. So damage that
//! is found before the next start costs neither a vote nor the help of another server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use cronclave_consensus::codec::log::{LogReader, SegmentCheck, SegmentNumber};
use cronclave_core::node::repair_io::{FileReport, RepairEvent, StorageWork};

use super::files::{self, SEGMENT, is_damage};
use super::findings::{Findings, Reporter};
use super::fs::{DiskPath, Mode};
use super::heartbeat::{Announced, Heartbeat};
use super::history::{ArchiveSnapshots, PageCheck};
use super::names::{LOG_DIR, SNAPSHOT_DIR};
use super::node_file;
use super::snapshot_files::{Keep, SNAPSHOT, SnapshotCheck};

/// Bytes that are read in a second, at most.
const RATE: u64 = 8 << 20;

/// Bytes of the log that are read at once, unless a record has more.
const WINDOW_LEN: u64 = 256 << 10;

/// The first pass begins after this time at the latest: a start does not read the whole history.
/// So does the pass after one that has failed.
const FIRST_AFTER: Duration = Duration::from_secs(60);

/// Interval at which the findings of other threads are passed on.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// The position of a pass.
enum Stage {
    /// The next pass begins at this time.
    Waiting(Duration),
    /// The log is checked up to this end, with reads of this length.
    Log(SegmentCheck, (SegmentNumber, u64), u64),
    /// The last segment is read from this offset on, behind its records.
    LogRest(SegmentNumber, u64),
    /// The snapshot with this number is checked.
    Snapshot(Option<(u64, Box<SnapshotCheck>)>),
    History(Option<PageCheck>),
}

/// Finds damage, and reports the condition of the files. See the module's documentation.
pub struct Scrubber {
    dir: DiskPath,
    log: LogReader,
    history: Option<ArchiveSnapshots>,
    findings: Arc<Findings>,
    report: Reporter,
    /// The pause between two passes; zero for no passes.
    interval: Duration,
    stage: Stage,
    heartbeat: Heartbeat,
    /// Set during a pass.
    pass: Option<Announced>,
    /// Whether this pass has had to leave out a file.
    has_failed: bool,
    /// The bytes that were read so far.
    bytes: u64,
    files: FileReport,
    reported: FileReport,
    /// The earliest time to ask for a new snapshot again.
    rewrite_at: Duration,
}

impl Scrubber {
    pub(super) fn new(
        dir: DiskPath,
        log: LogReader,
        history: Option<ArchiveSnapshots>,
        findings: Arc<Findings>,
        interval: Duration,
        report: Reporter,
    ) -> Self {
        let stage = Stage::Waiting(dir.fs().now() + interval.min(FIRST_AFTER));
        let (bytes, files, reported, rewrite_at) = Default::default();
        Self {
            heartbeat: Heartbeat::new(StorageWork::Check, &dir, Arc::clone(&report)),
            pass: None,
            has_failed: false,
            dir,
            log,
            history,
            findings,
            report,
            interval,
            stage,
            bytes,
            files,
            reported,
            rewrite_at,
        }
    }

    /// Reads the next part of a file, if a pass is due. Returns the pause before the next call.
    pub fn step(&mut self) -> Duration {
        let (now, before) = (self.dir.fs().now(), self.bytes);
        let _observing = self.heartbeat.resume();
        self.stage = match std::mem::replace(&mut self.stage, Stage::Waiting(now)) {
            Stage::Waiting(at) if now < at || self.interval.is_zero() => Stage::Waiting(at),
            Stage::Waiting(_) => self.begin_pass(),
            Stage::Log(check, end, window) => self.check_log(check, end, window),
            Stage::LogRest(segment, at) => self.check_log_rest(segment, at),
            Stage::Snapshot(check) => {
                let next = self.check_snapshot(check);
                self.or_failure(next).unwrap_or(Stage::History(None))
            }
            Stage::History(check) => {
                self.check_history(check).unwrap_or_else(|| self.end_pass(now))
            }
        };
        self.publish(now);
        if self.is_checking() {
            return Duration::from_micros((self.bytes - before) * 1_000_000 / RATE);
        }
        self.heartbeat.rest();
        REPORT_EVERY
    }

    /// Returns whether a pass has begun and not ended.
    pub fn is_checking(&self) -> bool {
        self.pass.is_some()
    }

    fn begin_pass(&mut self) -> Stage {
        (self.pass, self.has_failed) = (self.heartbeat.announce(StorageWork::Check), false);
        self.findings.get().is_superblock_due = true;
        if self.or_failure(node_file::is_intact(&self.dir)) == Some(false) {
            self.findings.note(&"node.json has a wrong checksum");
            self.findings.get().is_node_file_damaged = true;
        }
        let begin = |(first, end)| Stage::Log(SegmentCheck::new(first), end, WINDOW_LEN);
        self.log.span().map_or(Stage::Snapshot(None), begin)
    }

    fn end_pass(&mut self, now: Duration) -> Stage {
        (self.pass, self.files.is_unchecked) = (None, self.has_failed);
        if self.has_failed {
            return Stage::Waiting(now + self.interval.min(FIRST_AFTER));
        }
        (self.files.passes, self.files.bytes) = (self.files.passes + 1, self.bytes);
        Stage::Waiting(now.saturating_add(self.interval))
    }

    /// Returns the value of `result`, or notes that a file cannot be checked. The pass continues
    /// with the next file.
    fn or_failure<T>(&mut self, result: io::Result<T>) -> Option<T> {
        if let Err(error) = &result
            && !std::mem::replace(&mut self.has_failed, true)
        {
            self.files.is_unchecked = true;
            tracing::warn!(%error, "cannot check a file for damage");
        }
        result.ok()
    }

    fn check_log(
        &mut self,
        mut check: SegmentCheck,
        end: (SegmentNumber, u64),
        window: u64,
    ) -> Stage {
        let from @ (segment, at) = (check.segment, check.at);
        if from >= end {
            return Stage::LogRest(end.0, end.1);
        }
        let mut advance = || {
            let file = self.segment_path(segment).open(Mode::Read)?;
            let rest = if segment == end.0 { end.1 } else { file.stat()?.len }.saturating_sub(at);
            let bytes = file.read_uncached(at, rest.min(window))?;
            self.bytes += bytes.len() as u64;
            check.advance(&bytes.into(), rest <= window).map_err(files::damage)
        };
        match advance() {
            // A record can be longer than a read.
            Ok(()) if (check.segment, check.at) == from => {
                return Stage::Log(check, end, window * 2);
            }
            Ok(()) => return Stage::Log(check, end, WINDOW_LEN),
            // The end marker is left out, since the writer replaces it.
            Err(_) if (check.segment, check.at) == end => {}
            Err(error) => self.on_log_error(segment, error),
        }
        Stage::Log(SegmentCheck::new(segment.next()), end, WINDOW_LEN)
    }

    /// Looks for bad sectors in the unused part of a segment. A start reads that too, since it does
    /// not know where the records end, and would give up the whole log for one.
    fn check_log_rest(&mut self, segment: SegmentNumber, at: u64) -> Stage {
        let read = self.segment_path(segment).open(Mode::Read).and_then(|file| {
            file.read_uncached(at, file.stat()?.len.saturating_sub(at).min(WINDOW_LEN))
        });
        match read {
            // A file that is reused is full of old records. Zeros were never written.
            Ok(bytes) if bytes.iter().any(|byte| *byte != 0) => {
                self.bytes += bytes.len() as u64;
                return Stage::LogRest(segment, at + bytes.len() as u64);
            }
            Ok(_) => {}
            Err(error) => self.on_log_error(segment, error),
        }
        Stage::Snapshot(None)
    }

    fn segment_path(&self, segment: SegmentNumber) -> DiskPath {
        files::file_path(&self.dir.join(LOG_DIR), segment.0, SEGMENT)
    }

    /// Notes the damage of a segment, or that it cannot be checked.
    fn on_log_error(&mut self, segment: SegmentNumber, error: io::Error) {
        if !is_damage(&error) {
            // The segment may be purged, or the writer may be about to restore its name.
            if error.kind() != io::ErrorKind::NotFound {
                self.or_failure::<()>(Err(error));
            }
        } else if self.log.damage().is_none_or(|known| known.0 < segment)
            && self.log.note_damage(segment)
        {
            self.findings.note(&error);
        }
    }

    fn check_snapshot(&mut self, check: Option<(u64, Box<SnapshotCheck>)>) -> io::Result<Stage> {
        let known = *self.findings.get();
        let (number, check) = check.map_or((known.snapshots_named, None), |it| (it.0, Some(it.1)));
        let (Some(file), false) = (known.snapshot, known.is_snapshot_damaged) else {
            return Ok(Stage::History(None));
        };
        let path = files::file_path(&self.dir.join(SNAPSHOT_DIR), file.index.0, SNAPSHOT);
        let mut check = match check
            .map_or_else(|| SnapshotCheck::open(&path, Keep::NoState).map(Box::new), Ok)
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Stage::History(None));
            }
            check => check?,
        };
        let before = check.at;
        let verdict = check.advance(true)?;
        self.bytes += check.at - before;
        let damage = match verdict {
            None => return Ok(Stage::Snapshot(Some((number, check)))),
            Some(Ok(found)) if found.file == file => return Ok(Stage::History(None)),
            Some(Ok(_)) => "the file contains another snapshot".to_owned(),
            Some(Err(damage)) => damage.to_string(),
        };
        if let Ok(_naming) = self.findings.naming.try_lock()
            && self.findings.get().snapshots_named == number
        {
            self.findings.get().is_snapshot_damaged = true;
            self.findings.note(&format_args!("{}: {damage}", path.display()));
        }
        Ok(Stage::History(None))
    }

    /// Checks the next pages. Returns `None` at the end.
    fn check_history(&mut self, check: Option<PageCheck>) -> Option<Stage> {
        let history = self.history.clone()?;
        let mut check = check.or_else(|| history.begin_check())?;
        let Some(len) = self.or_failure(check.advance()).flatten() else {
            history.end_check(check);
            return None;
        };
        self.bytes += len;
        Some(Stage::History(Some(check)))
    }

    fn publish(&mut self, now: Duration) {
        let (known, log, files) = (*self.findings.get(), self.log.damage(), &mut self.files);
        files.is_damaged = log.is_some() || known.is_snapshot_damaged;
        files.damaged_upto = log.and_then(|(_, last)| last);
        (files.lacks_room, files.found) = (known.lacks_room, known.found);
        if std::mem::replace(&mut self.reported, *files) != *files {
            (self.report)(RepairEvent::Files(*files));
        }
        if known.is_snapshot_damaged && !known.is_building && now >= self.rewrite_at {
            self.rewrite_at = now + 2 * REPORT_EVERY;
            (self.report)(RepairEvent::RewriteSnapshot);
        }
    }
}
