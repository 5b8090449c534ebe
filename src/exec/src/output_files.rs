//! Full outputs that are stored on this node: [`OutputFiles`], one file for each execution.
//!
//! An output that fits into the execution history gets no file. Old files are removed, and the
//! oldest ones first if all files together are too large.
//!
//! **Invariants**
//! - The disk never fills up: [`FREE_MIN`] bytes stay free for the log and the history.
//! - If an output cannot be stored, its file is removed, and the execution continues.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use cronclave_schedule::id::ExecutionId;

/// Number of bytes that outputs leave free on the disk: several segments of the log.
const FREE_MIN: u64 = 256 << 20;

/// Limits for stored outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepLimits {
    /// Largest size of all files together, in bytes.
    pub bytes: u64,
    /// How long a file is kept after the end of its execution.
    pub age: Duration,
}

/// The output files of a node. See the [module](self).
#[derive(Debug)]
pub struct OutputFiles {
    dir: PathBuf,
    limits: KeepLimits,
    files: Mutex<Files>,
}

#[derive(Debug, Default)]
struct Files {
    /// The last time by which files were removed, and since when the clock is far ahead of it.
    clock: (Option<SystemTime>, Option<Instant>),
    all: BTreeMap<ExecutionId, Entry>,
    bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// Size of the file.
    len: u64,
    /// Size that counts towards the limit: `len`, and what is being written.
    taken: u64,
    /// When the last byte was written; `None` while more may follow.
    ended: Option<SystemTime>,
}

/// State of a stored output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Found {
    /// Number of bytes that can be read.
    pub(super) len: u64,
    /// Whether more may follow.
    pub(super) is_growing: bool,
}

impl Files {
    /// Returns the time from which the age of files counts. A clock that has jumped by days may be
    /// wrong, so it has to run for a day first.
    fn proven_time(&mut self, now: SystemTime, real: Instant) -> SystemTime {
        const DAY: Duration = Duration::from_secs(86_400);
        let newest = || self.all.values().filter_map(|entry| entry.ended).max();
        let (last, since) =
            (self.clock.0.or_else(newest).unwrap_or(now), self.clock.1.unwrap_or(real));
        let has_jumped = now.duration_since(last).is_ok_and(|jump| jump > 3 * DAY);
        let waits = has_jumped && real < since + DAY;
        let time = if waits { last } else { now };
        self.clock = (Some(time), waits.then_some(since));
        time
    }
}

impl OutputFiles {
    /// Opens the files in `dir`, which is created when it is needed. Files that cannot be read are
    /// ignored.
    pub fn open(dir: PathBuf, limits: KeepLimits) -> Self {
        Self::open_beside(dir, limits, &BTreeSet::new())
    }

    /// Like [`open`](Self::open), without the files of `others`, which other processes still write.
    pub(super) fn open_beside(
        dir: PathBuf,
        limits: KeepLimits,
        others: &BTreeSet<ExecutionId>,
    ) -> Self {
        let kept = Self { dir, limits, files: Mutex::default() };
        kept.rescan(others);
        kept.remove_old(SystemTime::now());
        kept
    }

    /// Reads the directory again, except for the files of `others` and those that this process
    /// writes.
    pub(super) fn rescan(&self, others: &BTreeSet<ExecutionId>) {
        let is_open = |(id, entry): (&ExecutionId, &Entry)| entry.ended.is_none().then_some(*id);
        let own: BTreeSet<ExecutionId> = self.files().all.iter().filter_map(is_open).collect();
        let found = found_in(&self.dir);
        let Files { all, bytes, .. } = &mut *self.files();
        all.retain(|execution, entry| {
            let stays = entry.ended.is_none() || own.contains(execution);
            *bytes -= if stays { 0 } else { entry.taken };
            stays
        });
        for (execution, len, ended) in found {
            if !others.contains(&execution) && !all.contains_key(&execution) {
                *bytes += len;
                all.insert(execution, Entry { len, taken: len, ended: Some(ended) });
            }
        }
    }

    /// Starts the output of an execution.
    pub(super) fn begin(&self, execution: ExecutionId) {
        // If the ID was used before, that was in another cluster, whose data was in this directory.
        self.remove(execution);
        self.files().all.insert(execution, Entry { len: 0, taken: 0, ended: None });
    }

    /// Appends to an output. `file` is the result of the previous call.
    ///
    /// # Errors
    /// If there is no space, or the output was removed.
    pub(super) fn append(
        &self,
        execution: ExecutionId,
        file: Option<File>,
        parts: &[Bytes],
    ) -> io::Result<File> {
        let len = parts.iter().map(|part| part.len() as u64).sum();
        let mut file = match file {
            Some(file) => file,
            None => self.create(execution)?,
        };
        self.make_room(execution, len)?;
        parts.iter().try_for_each(|part| file.write_all(part))?;
        let mut files = self.files();
        match files.all.get_mut(&execution) {
            Some(entry) => entry.len += len,
            None => return Err(given_up()),
        }
        Ok(file)
    }

    fn create(&self, execution: ExecutionId) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(self.path(execution))
    }

    /// Reserves `len` bytes of the limit, and removes older files if necessary.
    fn make_room(&self, execution: ExecutionId, len: u64) -> io::Result<()> {
        let disk = rustix::fs::statvfs(&self.dir)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free < FREE_MIN.saturating_add(len) {
            let text =
                format!("only {free} bytes of the disk are free, and {FREE_MIN} have to stay free");
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        loop {
            let mut files = self.files();
            if files.bytes + len <= self.limits.bytes {
                let entry = files.all.get_mut(&execution);
                entry.ok_or_else(given_up)?.taken += len;
                files.bytes += len;
                return Ok(());
            }
            let ended = files.all.iter().filter_map(|(id, entry)| Some((entry.ended?, *id)));
            let Some((_, oldest)) = ended.min() else {
                let text = format!("output-bytes is only {}", self.limits.bytes);
                return Err(io::Error::new(io::ErrorKind::QuotaExceeded, text));
            };
            drop(files);
            self.remove(oldest);
        }
    }

    /// Marks an output as complete.
    pub(super) fn finish(&self, execution: ExecutionId) {
        let mut files = self.files();
        match files.all.get_mut(&execution) {
            // The execution history contains all of it.
            Some(Entry { len: 0, .. }) => drop(files.all.remove(&execution)),
            Some(entry) => entry.ended = Some(SystemTime::now()),
            None => {}
        }
    }

    /// Removes an output.
    pub(super) fn remove(&self, execution: ExecutionId) {
        // No lock is held during disk access, which may take long.
        let Some(entry) = self.files().all.remove(&execution) else { return };
        if let Err(error) = fs::remove_file(self.path(execution))
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%execution, %error, "cannot delete a stored output");
        }
        self.files().bytes -= entry.taken;
    }

    /// Removes the files that are older than the limit.
    pub(super) fn remove_old(&self, now: SystemTime) {
        let now = self.files().proven_time(now, Instant::now());
        let is_old = |ended: SystemTime| {
            now.duration_since(ended).is_ok_and(|passed| passed > self.limits.age)
        };
        let old: Vec<ExecutionId> = {
            let files = self.files();
            let ended = files.all.iter().filter(|(_, entry)| entry.ended.is_some_and(is_old));
            ended.map(|(id, _)| *id).collect()
        };
        old.into_iter().for_each(|execution| self.remove(execution));
    }

    /// Returns the state of an output, if it is stored.
    pub(super) fn find(&self, execution: ExecutionId) -> Option<Found> {
        let entry = self.files().all.get(&execution).copied()?;
        Some(Found { len: entry.len, is_growing: entry.ended.is_none() })
    }

    /// Reads up to `len` bytes.
    ///
    /// # Errors
    /// If the file is gone, or cannot be read.
    pub(super) fn read(&self, execution: ExecutionId, from: u64, len: usize) -> io::Result<Bytes> {
        let file = File::open(self.path(execution))?;
        let mut bytes = vec![0; len];
        let read = file.read_at(&mut bytes, from)?;
        bytes.truncate(read);
        Ok(bytes.into())
    }

    fn path(&self, execution: ExecutionId) -> PathBuf {
        self.dir.join(execution.to_string())
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().expect("no holder of this lock panics")
    }
}

fn given_up() -> io::Error {
    io::Error::other("it was cancelled")
}

/// Returns the outputs in a directory: execution, size, and time of the last write.
fn found_in(dir: &Path) -> Vec<(ExecutionId, u64, SystemTime)> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            tracing::warn!(dir = %dir.display(), %error, "cannot read the stored outputs");
            return Vec::new();
        }
    };
    let found = entries.filter_map(|entry| {
        let entry = entry.ok()?;
        let execution = entry.file_name().to_str()?.parse().ok()?;
        let facts = entry.metadata().ok()?;
        Some((execution, facts.len(), facts.modified().ok()?))
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use cronclave_base::id::LogIndex;

    use super::*;

    const AGE: Duration = Duration::from_secs(60);

    fn id(claim: u64) -> ExecutionId {
        ExecutionId { claim: LogIndex(claim), slot: 0 }
    }

    fn keep(kept: &OutputFiles, claim: u64, len: usize) -> io::Result<()> {
        kept.begin(id(claim));
        kept.append(id(claim), None, &[vec![b'x'; len].into()])?;
        kept.finish(id(claim));
        Ok(())
    }

    #[test]
    fn the_oldest_go_when_all_are_too_large() {
        let dir = tempfile::tempdir().unwrap();
        let limits = KeepLimits { bytes: 100, age: AGE };
        let kept = OutputFiles::open(dir.path().join("outputs"), limits);
        keep(&kept, 1, 40).unwrap();
        keep(&kept, 2, 40).unwrap();
        keep(&kept, 3, 40).unwrap();
        assert_eq!(kept.find(id(1)), None);
        assert!(!kept.path(id(1)).exists());
        assert_eq!(kept.find(id(2)), Some(Found { len: 40, is_growing: false }));
        assert_eq!(kept.read(id(3), 30, 100).unwrap(), vec![b'x'; 10]);
        let error = keep(&kept, 4, 101).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::QuotaExceeded);
        // The writer does the same after this error.
        kept.remove(id(4));
        assert!(!kept.path(id(4)).exists());
        keep(&kept, 5, 100).expect("what was given up takes no room");
    }

    #[test]
    fn files_are_found_again_and_removed_when_they_are_old() {
        let dir = tempfile::tempdir().unwrap();
        let limits = KeepLimits { bytes: 100, age: AGE };
        keep(&OutputFiles::open(dir.path().into(), limits), 7, 9).unwrap();
        fs::write(dir.path().join("something-else"), "").unwrap();
        let kept = OutputFiles::open(dir.path().into(), limits);
        assert_eq!(kept.find(id(7)), Some(Found { len: 9, is_growing: false }));
        kept.remove_old(SystemTime::now() + AGE / 2);
        kept.remove_old(SystemTime::now() + Duration::from_secs(400 * 86_400));
        assert!(kept.find(id(7)).is_some());
        kept.remove_old(SystemTime::now() + 2 * AGE);
        assert_eq!((kept.find(id(7)), kept.path(id(7)).exists()), (None, false));
        assert!(dir.path().join("something-else").exists());
    }
}
