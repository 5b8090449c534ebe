//! The operations that the storage needs from its machine: [`FileSystem`] and [`OpenFile`].

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::panic::RefUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// Like `Write`, but a missing file is created, with access for the owner only.
    Create,
}

/// The metadata of a file or a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stat {
    /// Length in bytes.
    pub len: u64,
    /// Bytes that the file takes on the disk.
    pub allocated: u64,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Device and inode, which a rename does not change.
    pub id: (u64, u64),
    /// Time of the last change, to compare with that of other files.
    pub modified: Duration,
}

/// The lock of a data directory, which is held until all its clones are dropped.
pub(crate) type Lock = Arc<dyn Debug + Send + Sync + RefUnwindSafe>;

/// A file system, with the clock, the randomness and the threads of its machine.
pub(crate) trait FileSystem: Debug + Send + Sync + RefUnwindSafe {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn OpenFile>>;
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with its content. Links are not followed.
    fn remove_tree(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    fn free_space(&self, path: &Path) -> io::Result<u64>;
    /// Returns whether `dir` is a mount point or a link. Its files cannot be renamed out of it.
    fn is_volume(&self, dir: &Path) -> bool;
    /// Locks the file `path`. The inner error is the id of the process that has the lock.
    fn lock(&self, path: &Path) -> io::Result<Result<Lock, String>>;
    /// Returns the id of the process that has locked the file `path`.
    fn lock_holder(&self, path: &Path) -> io::Result<Option<String>>;
    fn random(&self) -> io::Result<u64>;
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Duration;
    /// Begins work for which the caller must not wait.
    fn in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()>;
}

/// An open file. It keeps its data when its name is removed.
pub(crate) trait OpenFile: Debug + Send + Sync + RefUnwindSafe {
    /// Reads some bytes; none at the end. A bad sector gives [`io::ErrorKind::InvalidData`].
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<usize>;
    /// Reads the file, possibly without the zeros at its end that were never written.
    fn read_written(&self) -> io::Result<Bytes>;
    fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Takes the space for `len` bytes, or fails with [`io::ErrorKind::Unsupported`].
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Makes content and length durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes all metadata durable too.
    fn sync_all(&self) -> io::Result<()>;
    fn stat(&self) -> io::Result<Stat>;
    /// Asks that `len` bytes, or with 0 all the rest, are next read from the disk and not from the
    /// page cache.
    fn forget_cached(&self, at: u64, len: u64) -> io::Result<()>;
}
