//! The file system of Linux.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Metadata, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use memmap2::MmapMut;
use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, SeekFrom, StatxAttributes, StatxFlags, fadvise,
    fallocate, seek, statvfs, statx,
};
use rustix::io::Errno;

use super::descriptors::with_descriptor;
use super::file::at;
use super::interface::{FileSystem, Lock, Mode, OpenFile, Stat};
use super::path::DiskPath;

/// Number of attempts to take a lock before its holder is reported. If a process is killed while
/// it starts another one, the lock stays with that one until it executes its program, which takes
/// milliseconds.
const LOCK_TRIES: u32 = 25;

/// Pause between two attempts.
const LOCK_PAUSE: Duration = Duration::from_millis(20);

impl DiskPath {
    /// Returns `path` in the file system of this machine.
    pub fn real(path: &Path) -> Self {
        Self::new(Arc::new(System), path.to_owned())
    }
}

#[derive(Debug)]
struct System;

impl FileSystem for System {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Arc<dyn OpenFile>> {
        Ok(Arc::new(SystemFile(open(path, mode)?)))
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        stat_of(&fs::metadata(path)?)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        with_descriptor(dir, || fs::read_dir(dir))?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_tree(&self, dir: &Path) -> io::Result<()> {
        with_descriptor(dir, || fs::remove_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        with_descriptor(dir, || File::open(dir))?.sync_all()
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let disk = statvfs(path)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn is_volume(&self, dir: &Path) -> bool {
        // Only the attribute shows a bind mount within one device, and old kernels lack it.
        let found = statx(CWD, dir, AtFlags::empty(), StatxFlags::empty());
        let device = |path: &Path| fs::metadata(path).map(|it| it.dev()).ok();
        dir.is_symlink()
            || found.is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
            || (dir.is_dir() && device(dir) != device(&dir.join("..")))
    }

    fn lock(&self, path: &Path) -> io::Result<Result<Lock, String>> {
        let file = open(path, Mode::Create)?;
        for left in (0..LOCK_TRIES).rev() {
            match file.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if left > 0 => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::WouldBlock) => return Ok(Err(process_in(path))),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        file.set_len(0)?;
        let written = file.write_all_at(format!("{}\n", std::process::id()).as_bytes(), 0);
        match written.as_ref().map_err(io::Error::kind) {
            // The lock holds without the id, which only messages show.
            Ok(()) | Err(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {}
            Err(_) => written?,
        }
        Ok(Ok(Arc::new(file)))
    }

    fn lock_holder(&self, path: &Path) -> io::Result<Option<String>> {
        match File::open(path).map(|file| file.try_lock_shared()) {
            Ok(Ok(())) => Ok(None),
            Ok(Err(TryLockError::WouldBlock)) => Ok(Some(process_in(path))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Ok(Err(TryLockError::Error(error))) | Err(error) => Err(error),
        }
    }

    fn random(&self) -> io::Result<u64> {
        let (path, mut bytes) = (Path::new("/dev/urandom"), [0; 8]);
        let read = File::open(path).and_then(|mut file| file.read_exact(&mut bytes));
        read.map(|()| u64::from_le_bytes(bytes)).map_err(|error| at(path, error))
    }

    fn now(&self) -> Duration {
        static BEGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        BEGIN.elapsed()
    }

    fn in_background(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        std::thread::Builder::new().spawn(work).map(drop)
    }
}

fn open(path: &Path, mode: Mode) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(mode != Mode::Read).create(mode == Mode::Create);
    options.truncate(false).mode(0o600);
    with_descriptor(path, || options.open(path))
}

fn stat_of(found: &Metadata) -> io::Result<Stat> {
    Ok(Stat {
        len: found.len(),
        allocated: found.blocks().saturating_mul(512),
        is_dir: found.is_dir(),
        id: (found.dev(), found.ino()),
        modified: found.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default(),
    })
}

/// Returns the process id in a lock file, or `unknown`.
fn process_in(path: &Path) -> String {
    let id = fs::read_to_string(path).ok().and_then(|text| text.trim().parse::<u32>().ok());
    id.map_or_else(|| "unknown".to_owned(), |id| id.to_string())
}

/// Marks the errors with which disks and file systems report data that they have lost.
fn read_error(error: io::Error) -> io::Error {
    match Errno::from_io_error(&error) {
        Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN | Errno::NODATA) => {
            io::Error::new(ErrorKind::InvalidData, error)
        }
        _ => error,
    }
}

#[derive(Debug)]
struct SystemFile(File);

impl SystemFile {
    /// Returns the end of the last part that is not a hole; `None` if the system cannot say.
    fn data_end(&self, len: u64) -> Option<u64> {
        let mut end = 0;
        while end < len {
            match seek(&self.0, SeekFrom::Data(end)) {
                Ok(data) => end = seek(&self.0, SeekFrom::Hole(data)).ok()?,
                Err(Errno::NXIO) => return Some(end),
                Err(_) => return None,
            }
        }
        Some(len)
    }
}

impl OpenFile for SystemFile {
    fn read_at(&self, out: &mut [u8], at: u64) -> io::Result<usize> {
        loop {
            match self.0.read_at(out, at) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => return read.map_err(read_error),
            }
        }
    }

    fn read_written(&self) -> io::Result<Bytes> {
        let len = self.0.metadata()?.len();
        let len = self.data_end(len).unwrap_or(len);
        // The allocator keeps freed memory for a second, in which a start reads many segments.
        let mut bytes = MmapMut::map_anon(usize::try_from(len).map_err(io::Error::other)?)?;
        self.0.read_exact_at(&mut bytes, 0).map_err(read_error)?;
        Ok(Bytes::from_owner(bytes))
    }

    fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, at)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        match fallocate(&self.0, FallocateFlags::empty(), 0, len) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(ErrorKind::Unsupported.into()),
            allocated => Ok(allocated?),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn stat(&self) -> io::Result<Stat> {
        stat_of(&self.0.metadata()?)
    }

    fn forget_cached(&self, at: u64, len: u64) -> io::Result<()> {
        match fadvise(&self.0, at, NonZeroU64::new(len), Advice::DontNeed) {
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) | Ok(()) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
