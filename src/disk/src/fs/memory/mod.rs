//! A simulated file system in memory: [`MemoryFs`].
//!
//! It promises no more than POSIX does. A power failure can come at any operation, and keeps any
//! part of what was not synced: bytes of a sector, the length of a file, a change of a name.
//! The page cache can differ from the disk, as on Linux: it has what is not synced yet, what a
//! failed sync has dropped, and the good copy of a damaged page.
//!
//! Operations take no time: the owner decides when the storage does its next piece of work. An
//! operation on a hanging volume is only noted, and the owner stops the thread that has called it.

mod content;
mod names;
mod state;

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;

use self::content::Content;
pub use self::content::Harm;
use self::names::Inode;
pub use self::state::{Faults, Incidents};
use self::state::{State, covers};
use super::interface::{FileSystem, Lock, Mode, OpenFile, Stat};
use super::path::DiskPath;

/// A simulated disk. Clones share it.
#[derive(Clone, Default)]
pub struct MemoryFs(Arc<Mutex<State>>);

impl std::fmt::Debug for MemoryFs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemoryFs")
    }
}

impl MemoryFs {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a path on this disk.
    pub fn path(&self, path: impl Into<PathBuf>) -> DiskPath {
        DiskPath::new(Arc::new(self.clone()), path.into())
    }

    /// Returns another disk with the same content, synced or not, and without faults.
    pub fn copy(&self) -> Self {
        let mut state = self.state().clone();
        (state.faults, state.power_left, state.is_off) = Default::default();
        let copy = Self(Arc::new(Mutex::new(state)));
        copy.end_process();
        copy
    }

    /// Sets the next random number, from which the later ones follow.
    pub fn seed(&self, next: u64) {
        self.state().random = next;
    }

    /// Sets the clock.
    pub fn set_now(&self, now: Duration) {
        self.state().now = now;
    }

    /// Replaces the faults.
    pub fn set_faults(&self, faults: Faults) {
        self.state().faults = faults;
    }

    /// Makes the directory `dir` a mount point, and creates it if necessary.
    pub fn mount(&self, dir: &Path) -> io::Result<()> {
        let all = Vec::from_iter(dir.ancestors().filter(|it| it.parent().is_some()));
        for path in all.into_iter().rev().map(|it| self.path(it)).filter(|it| !it.is_dir()) {
            path.create_dir()?;
            path.parent().sync_dir()?;
        }
        self.state().volumes.insert(dir.to_owned());
        Ok(())
    }

    /// Makes the mount point `dir` an ordinary directory, with the same files.
    #[cfg(test)]
    pub(crate) fn unmount(&self, dir: &Path) {
        self.state().volumes.remove(dir);
    }

    /// Returns whether an operation has met the hanging volume since [`MemoryFs::take_blocked`].
    /// It has taken effect, but its caller would still wait. So the owner has to hold back all that
    /// this thread reports from there on, and give it no more work, until the volume responds.
    pub fn has_blocked(&self) -> bool {
        self.state().has_blocked
    }

    /// Returns [`MemoryFs::has_blocked`], and resets it for the work of the next thread.
    pub fn take_blocked(&self) -> bool {
        std::mem::take(&mut self.state().has_blocked)
    }

    /// Returns the bytes that the files take.
    pub fn used(&self) -> u64 {
        self.state().used(None)
    }

    /// Returns the bytes that the files of the volume `dir` take.
    pub fn used_in(&self, dir: &Path) -> u64 {
        self.state().used(Some(dir))
    }

    /// Returns whether a failed sync has dropped data that can still be read.
    pub fn has_dropped_pages(&self) -> bool {
        self.state().files.values().any(Content::has_dropped_pages)
    }

    /// Returns whether the file `path` has writes that are only in the page cache.
    pub fn has_unsynced_pages(&self, path: &Path) -> bool {
        let mut state = self.state();
        state.names.find(path).and_then(|inode| state.file(inode)).is_ok_and(|it| it.is_dirty())
    }

    /// Returns the rare events since the last call.
    pub fn take_incidents(&self) -> Incidents {
        std::mem::take(&mut self.state().incidents)
    }

    /// Damages the file `path` at the offset `at`, if it has such a byte.
    pub fn harm(&self, path: &Path, at: u64, harm: Harm) {
        self.harm_file(path, at, harm, false);
    }

    /// Like [`MemoryFs::harm`], but only on the disk. Reads return the good page until it leaves
    /// the page cache, and a write that is synced before that repairs it.
    pub fn harm_behind_cache(&self, path: &Path, at: u64, harm: Harm) {
        self.harm_file(path, at, harm, true);
    }

    fn harm_file(&self, path: &Path, at: u64, harm: Harm, is_hidden: bool) {
        let mut state = self.state();
        if let Ok(file) = state.names.find(path).and_then(|inode| state.file(inode)) {
            file.harm(at as usize, harm, is_hidden);
        }
    }

    /// Removes all clean pages from the page cache, as a system does that needs the memory.
    pub fn evict(&self) {
        let State { files, incidents, .. } = &mut *self.state();
        for file in files.values_mut() {
            incidents.has_shown_damage |= file.evict(0..usize::MAX, false);
        }
    }

    /// Lets this many more changes and syncs succeed, and all later ones fail. `None` cancels that.
    pub fn fail_power_after(&self, operations: Option<u64>) {
        self.state().power_left = operations;
    }

    /// Returns whether an operation has failed for lack of power. [`MemoryFs::lose_power`] has to
    /// follow.
    pub fn is_off(&self) -> bool {
        self.state().is_off
    }

    /// Closes all files, and releases the lock. What was written stays in the page cache.
    pub fn end_process(&self) {
        let mut state = self.state();
        state.process += 1;
        state.has_blocked = false;
        state.open.clear();
        state.lock = Weak::new();
    }

    /// Ends the process, and loses the page cache. For each unsynced sector, `keep` gets the number
    /// of new bytes, and returns the range that is on the disk anyway. It gets 1 for each unsynced
    /// name or length.
    pub fn lose_power(&self, keep: &mut dyn FnMut(usize) -> Range<usize>) {
        self.end_process();
        let mut state = self.state();
        if std::mem::take(&mut state.is_off) {
            state.power_left = None;
        }
        state.names.lose_power(keep);
        state.forget_unreachable();
        state.files.values_mut().for_each(|file| file.lose_power(keep));
    }
}

impl FileSystem for MemoryFs {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn OpenFile>> {
        let mut state = self.state();
        let inode = match state.names.find(path) {
            Err(_) if mode == Mode::Create => state.create(path, Some(Content::default()))?,
            found => found?,
        };
        *state.open.entry(inode).or_default() += 1;
        let (fs, path) = (self.clone(), path.to_owned());
        Ok(Arc::new(MemoryFile { fs, path, inode, mode, process: state.process }))
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let state = self.state();
        Ok(state.stat(state.names.find(path)?, path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let state = self.state();
        Ok(state.names.list(state.names.find(dir)?).map(OsString::from).collect())
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.state().create(dir, None).map(drop)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state().rename(from, Some(to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.names.find(path).and_then(|inode| state.file(inode))?;
        state.rename(path, None)
    }

    fn remove_tree(&self, dir: &Path) -> io::Result<()> {
        self.list(dir)?.iter().try_for_each(|name| self.remove_tree(&dir.join(name)))?;
        self.state().rename(dir, None)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.names.find(dir).and_then(|inode| state.sync(inode, dir))
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        Ok(self.state().free(path))
    }

    fn is_volume(&self, dir: &Path) -> bool {
        self.state().volumes.contains(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Result<Lock, String>> {
        if let Some(holder) = self.lock_holder(path)? {
            return Ok(Err(holder));
        }
        self.open(path, Mode::Create)?;
        let lock = Arc::new(());
        self.state().lock = Arc::downgrade(&lock);
        Ok(Ok(lock))
    }

    fn lock_holder(&self, _path: &Path) -> io::Result<Option<String>> {
        let state = self.state();
        Ok(state.lock.upgrade().map(|_| state.process.to_string()))
    }

    fn random(&self) -> io::Result<u64> {
        Ok(self.state().draw())
    }

    fn now(&self) -> Duration {
        self.state().now
    }

    fn in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        work();
        Ok(())
    }
}

#[derive(Debug)]
struct MemoryFile {
    fs: MemoryFs,
    path: PathBuf,
    inode: Inode,
    mode: Mode,
    process: u64,
}

impl MemoryFile {
    /// Returns the disk, unless the process has ended: a database writes when it is dropped.
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.fs.state();
        if state.process == self.process { Ok(state) } else { Err(ErrorKind::BrokenPipe.into()) }
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, State>> {
        if self.mode == Mode::Read { Err(ErrorKind::PermissionDenied.into()) } else { self.state() }
    }
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        if let Ok(mut state) = self.state()
            && let Some(handles @ 2..) = state.open.remove(&self.inode)
        {
            state.open.insert(self.inode, handles - 1);
        }
    }
}

impl OpenFile for MemoryFile {
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<usize> {
        let mut state = self.state()?;
        state.wait_for(&self.path);
        if covers(state.faults.failing_reads.as_ref(), &self.path) {
            return Err(io::Error::other("the disk cannot be read"));
        }
        let read = state.file(self.inode)?.read(out, at as usize);
        read.ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "a sector cannot be read"))
    }

    fn read_written(&self) -> io::Result<Bytes> {
        let mut bytes = vec![0; self.state()?.file(self.inode)?.written()];
        self.read_at(&mut bytes, 0).map(|_| bytes.into())
    }

    fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        let at = at as usize;
        self.writable()?.write_to(self.inode, &self.path, at..at + bytes.len())?.write(bytes, at);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.writable()?;
        state.operate()?;
        state.wait_for(&self.path);
        state.file(self.inode).map(|file| file.set_len(len as usize))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.writable()?.allocate(self.inode, &self.path, len as usize)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.state()?.sync(self.inode, &self.path)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn stat(&self) -> io::Result<Stat> {
        Ok(self.state()?.stat(self.inode, &self.path))
    }

    fn forget_cached(&self, at: u64, len: u64) -> io::Result<()> {
        let mut state = self.state()?;
        let range = at as usize..if len == 0 { usize::MAX } else { (at + len) as usize };
        let keeps_dropped = covers(state.faults.stays_cached.as_ref(), &self.path);
        let shows_damage = state.file(self.inode)?.evict(range, keeps_dropped);
        state.incidents.has_shown_damage |= shows_damage;
        Ok(())
    }
}
