//! The state of a simulated disk, and the faults of its operations: [`State`].

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::content::Content;
use super::names::{Inode, NameChange, Names};
use crate::fs::interface::Stat;

/// Free space of a disk without a capacity.
const UNLIMITED: u64 = 1 << 40;

/// The faults of a simulated disk.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Faults {
    /// The size of the disk in bytes.
    pub capacity: Option<u64>,
    /// Whether even allocated space cannot be written, as on a full copy-on-write file system.
    pub is_full: bool,
    /// The file or directory in which reads fail.
    pub failing_reads: Option<PathBuf>,
    /// The file or directory in which writes fail.
    pub failing_writes: Option<PathBuf>,
    /// The file or directory in which syncs fail, and drop a part of their data.
    pub failing_syncs: Option<PathBuf>,
    /// The file or directory in which the pages that a failed sync has dropped stay in the page
    /// cache against advice, as those of a mapped file do.
    pub stays_cached: Option<PathBuf>,
    /// The volumes that have a size of their own, in bytes.
    pub sizes: BTreeMap<PathBuf, u64>,
    /// The volume or file in which reads, writes and syncs block. Names and lengths are cached.
    /// See [`MemoryFs::has_blocked`](super::MemoryFs::has_blocked).
    pub hanging: Option<PathBuf>,
    /// Whether no file or directory can be created, although there may be free space.
    pub has_no_inodes: bool,
    /// Whether a write takes its space only when it is synced, as on NFS or a thin volume. On a
    /// full disk, writes then succeed, and their sync fails and drops a part of them.
    pub allocates_late: bool,
}

/// Rare events that a simulated disk has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incidents {
    /// Whether a sync has failed for lack of space.
    pub has_synced_without_space: bool,
    /// Whether a write has failed at an unreadable sector.
    pub has_refused_write: bool,
    /// Whether a page that hid damage has left the page cache.
    pub has_shown_damage: bool,
}

fn no_space() -> io::Error {
    io::Error::new(ErrorKind::StorageFull, "no space is left on a simulated disk")
}

/// Returns whether a fault with this scope concerns `path`.
pub(super) fn covers(scope: Option<&PathBuf>, path: &Path) -> bool {
    scope.is_some_and(|scope| path.starts_with(scope))
}

#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) names: Names,
    /// The files. All other inodes are directories.
    pub(super) files: BTreeMap<Inode, Content>,
    /// The path at which each file was created. No rename takes it off that volume.
    origins: BTreeMap<Inode, Arc<Path>>,
    last_inode: Inode,
    /// The number of handles of each open file.
    pub(super) open: BTreeMap<Inode, usize>,
    pub(super) volumes: BTreeSet<PathBuf>,
    pub(super) lock: Weak<()>,
    /// The number of the running process. The files of earlier ones are closed.
    pub(super) process: u64,
    pub(super) faults: Faults,
    /// The number of changes and syncs that succeed before the power fails.
    pub(super) power_left: Option<u64>,
    pub(super) is_off: bool,
    /// Whether an operation has met the hanging volume.
    pub(super) has_blocked: bool,
    pub(super) incidents: Incidents,
    pub(super) random: u64,
    pub(super) now: Duration,
}

impl State {
    /// Begins an operation that changes or syncs something.
    pub(super) fn operate(&mut self) -> io::Result<()> {
        self.is_off |= self.power_left == Some(0);
        self.power_left = self.power_left.map(|left| left.saturating_sub(1));
        if self.is_off { Err(io::Error::other("the power has failed")) } else { Ok(()) }
    }

    /// Begins an operation that needs the device of `path`.
    pub(super) fn wait_for(&mut self, path: &Path) {
        self.has_blocked |= covers(self.faults.hanging.as_ref(), path);
    }

    pub(super) fn draw(&mut self) -> u64 {
        let next = (self.random ^ (self.random >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        std::mem::replace(&mut self.random, next.wrapping_add(0x2545_f491_4f6c_dd1d))
    }

    pub(super) fn file(&mut self, inode: Inode) -> io::Result<&mut Content> {
        self.files.get_mut(&inode).ok_or_else(|| ErrorKind::IsADirectory.into())
    }

    pub(super) fn stat(&self, inode: Inode, path: &Path) -> Stat {
        let file = self.files.get(&inode);
        let [len, allocated] =
            [Content::len, Content::allocated].map(|of| file.map_or(0, of) as u64);
        let modified = Duration::from_micros(inode);
        let volume = self.volumes.iter().position(|dir| path.starts_with(dir));
        let device = volume.map_or(0, |it| it as u64 + 1);
        Stat { len, allocated, is_dir: file.is_none(), id: (device, inode), modified }
    }

    /// Returns the bytes that the files of a volume take, or without one those of all files.
    pub(super) fn used(&self, volume: Option<&Path>) -> u64 {
        let named = self.names.named();
        let counts = |inode| {
            let is_in = |dir| self.origins.get(inode).is_some_and(|it| it.starts_with(dir));
            (named.contains(inode) || self.open.contains_key(inode)) && volume.is_none_or(is_in)
        };
        let used = self.files.iter().filter(|it| counts(it.0));
        used.map(|(_, file)| file.allocated() as u64).sum()
    }

    /// Returns the size and the used bytes of the volume that has `path`, if it has a size.
    fn size_and_use(&self, path: &Path) -> Option<(u64, u64)> {
        let own = self.faults.sizes.iter().rfind(|(dir, _)| path.starts_with(dir));
        let size = own.map(|(_, size)| *size).or(self.faults.capacity)?;
        Some((size, self.used(own.map(|(dir, _)| dir.as_path()))))
    }

    /// Returns the free space of the volume that has `path`.
    pub(super) fn free(&self, path: &Path) -> u64 {
        if self.faults.is_full {
            return 0;
        }
        self.size_and_use(path).map_or(UNLIMITED, |(size, used)| size.saturating_sub(used))
    }

    /// Returns whether the volume has no space for the next sync of a file.
    fn lacks_space_to_sync(&self, inode: Inode, path: &Path) -> bool {
        let Some(file) = self.files.get(&inode) else { return false };
        let is_overfull = || self.size_and_use(path).is_some_and(|(size, used)| used > size);
        self.faults.allocates_late
            && file.is_dirty()
            && (self.faults.is_full || (file.syncs_new_pages() && is_overfull()))
    }

    /// Begins a write to `range` of a file, and returns the file.
    pub(super) fn write_to(
        &mut self,
        inode: Inode,
        path: &Path,
        range: Range<usize>,
    ) -> io::Result<&mut Content> {
        self.begin_write(path)?;
        if !self.faults.allocates_late {
            self.check_space(inode, path, range.clone())?;
        }
        if self.file(inode)?.refuses(range) {
            self.incidents.has_refused_write = true;
            return Err(io::Error::other("the rest of a page with a bad sector cannot be read"));
        }
        self.file(inode)
    }

    /// Takes the space for the first `len` bytes of a file at once.
    pub(super) fn allocate(&mut self, inode: Inode, path: &Path, len: usize) -> io::Result<()> {
        self.begin_write(path)?;
        self.check_space(inode, path, 0..len)?;
        self.file(inode).map(|file| file.allocate(len))
    }

    fn begin_write(&mut self, path: &Path) -> io::Result<()> {
        self.operate()?;
        self.wait_for(path);
        if covers(self.faults.failing_writes.as_ref(), path) {
            return Err(io::Error::other("a simulated write failed"));
        }
        Ok(())
    }

    fn check_space(&mut self, inode: Inode, path: &Path, range: Range<usize>) -> io::Result<()> {
        let needed = self.file(inode)?.space_for(range) as u64;
        if self.faults.is_full || (needed > 0 && needed > self.free(path)) {
            return Err(no_space());
        }
        Ok(())
    }

    pub(super) fn sync(&mut self, inode: Inode, path: &Path) -> io::Result<()> {
        self.operate()?;
        self.wait_for(path);
        let lacks_space = self.lacks_space_to_sync(inode, path);
        self.incidents.has_synced_without_space |= lacks_space;
        if lacks_space || covers(self.faults.failing_syncs.as_ref(), path) {
            let mut bits = self.draw();
            if let Some(file) = self.files.get_mut(&inode) {
                file.fail_sync(&mut |len| {
                    bits = bits.rotate_left(7);
                    0..[0, (bits >> 40) as usize % (len + 1), len][(bits % 3) as usize]
                });
            }
            let other = || io::Error::other("a simulated sync failed");
            return Err(if lacks_space { no_space() } else { other() });
        }
        match self.files.get_mut(&inode) {
            Some(file) => file.sync(),
            None => {
                self.names.sync(inode);
                self.forget_unreachable();
            }
        }
        Ok(())
    }

    pub(super) fn forget_unreachable(&mut self) {
        let recoverable = self.names.recoverable();
        self.files.retain(|it, _| recoverable.contains(it) || self.open.contains_key(it));
        self.origins.retain(|it, _| self.files.contains_key(it));
    }

    /// Creates a file with this content, or without one a directory.
    pub(super) fn create(&mut self, path: &Path, content: Option<Content>) -> io::Result<Inode> {
        if self.names.find(path).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let to = Some(self.names.entry(path)?);
        self.operate()?;
        if self.faults.has_no_inodes {
            let text = "no inode is left on a simulated disk";
            return Err(io::Error::new(ErrorKind::StorageFull, text));
        }
        self.last_inode += 1;
        self.origins.insert(self.last_inode, path.into());
        self.files.extend(content.map(|content| (self.last_inode, content)));
        self.names.change(NameChange { inode: self.last_inode, from: None, to });
        Ok(self.last_inode)
    }

    /// Renames a file or a directory, or without a new name removes it.
    pub(super) fn rename(&mut self, from: &Path, to: Option<&Path>) -> io::Result<()> {
        let inode = self.names.find(from)?;
        if self.volumes.contains(from) || to.is_some_and(|to| self.volumes.contains(to)) {
            return Err(ErrorKind::ResourceBusy.into());
        }
        let volume = |path: &Path| self.volumes.iter().rfind(|it| path.starts_with(it));
        if to.is_some_and(|to| volume(to) != volume(from)) {
            return Err(ErrorKind::CrossesDevices.into());
        }
        let replaced = to.and_then(|to| self.names.find(to).ok());
        if replaced.is_some_and(|it| self.names.list(it).next().is_some()) {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        let from = Some(self.names.entry(from)?);
        let to = to.map(|to| self.names.entry(to)).transpose()?;
        self.operate()?;
        self.names.change(NameChange { inode, from, to });
        Ok(())
    }
}
