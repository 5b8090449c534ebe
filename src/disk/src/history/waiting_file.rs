//! A file that waits for disk space: [`WaitingFile`].
//!
//! The database delays its writes, and its file is longer than the space that the disk has
//! allocated. Another program may have used that space by then, and a database cannot continue
//! after an error in the middle of its work. So the thread waits here until there is space, or
//! until it is stopped.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redb::StorageBackend;

use super::super::files::is_full;
use crate::fs::File;

/// Pause before a write to a full disk is tried again.
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// Whether a file waits for space or returns the error. Initially it returns the error.
#[derive(Clone, Debug, Default)]
pub(super) struct Patience(Arc<AtomicBool>);

impl Patience {
    /// Makes the file wait for space from now on.
    pub(super) fn begin(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Makes the file return the error from now on, even for a write that is waiting.
    pub(super) fn end(&self) {
        self.0.store(false, Ordering::Relaxed);
    }

    fn lasts(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A storage backend that waits for space. Each write has a fixed position, so it can be repeated.
#[derive(Debug)]
pub(super) struct WaitingFile<B> {
    inner: B,
    patience: Patience,
}

impl<B> WaitingFile<B> {
    pub(super) fn new(inner: B, patience: Patience) -> Self {
        Self { inner, patience }
    }

    fn retry(&self, run: impl Fn(&B) -> io::Result<()>) -> io::Result<()> {
        let mut has_logged = false;
        loop {
            let error = match run(&self.inner) {
                Err(error) if is_full(&error) && self.patience.lasts() => error,
                result => return result,
            };
            if !has_logged {
                tracing::warn!(%error, "the disk is full: the execution history waits for space");
                has_logged = true;
            }
            std::thread::sleep(FULL_PAUSE);
        }
    }
}

impl<B: StorageBackend> StorageBackend for WaitingFile<B> {
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.retry(|inner| inner.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        // A sync is not repeated after an error: the system may have dropped what it could not
        // write.
        self.inner.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.retry(|inner| inner.write(offset, data))
    }

    fn close(&self) -> io::Result<()> {
        self.inner.close()
    }
}

impl StorageBackend for File {
    fn len(&self) -> io::Result<u64> {
        Ok(self.stat()?.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Self::set_len(self, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Self::sync_data(self)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_all_at(data, offset)
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::{Mutex, MutexGuard};

    use super::*;

    fn held<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap()
    }

    /// A test disk that has no space for some writes, and then has space.
    #[derive(Debug)]
    struct Full {
        left: Mutex<usize>,
        patience: Patience,
        /// The number of remaining failures at which waiting is switched off.
        ends: usize,
    }

    impl StorageBackend for Full {
        fn len(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn read(&self, _offset: u64, _out: &mut [u8]) -> io::Result<()> {
            Ok(())
        }

        fn set_len(&self, _len: u64) -> io::Result<()> {
            Ok(())
        }

        fn sync_data(&self) -> io::Result<()> {
            Err(ErrorKind::StorageFull.into())
        }

        fn write(&self, _offset: u64, _data: &[u8]) -> io::Result<()> {
            let mut left = held(&self.left);
            if *left == 0 {
                return Ok(());
            }
            *left -= 1;
            if *left == self.ends {
                self.patience.end();
            }
            Err(ErrorKind::StorageFull.into())
        }
    }

    fn file(left: usize, ends: usize) -> (WaitingFile<Full>, Patience) {
        let patience = Patience::default();
        let full = Full { left: Mutex::new(left), patience: patience.clone(), ends };
        (WaitingFile::new(full, patience.clone()), patience)
    }

    #[test]
    fn a_write_waits_for_space_and_a_sync_is_never_done_again() {
        let (file, patience) = file(3, usize::MAX);
        patience.begin();
        file.write(0, b"row").unwrap();
        assert_eq!(*file.inner.left.lock().unwrap(), 0);
        assert_eq!(file.sync_data().unwrap_err().kind(), ErrorKind::StorageFull);
    }

    #[test]
    fn nobody_waits_at_the_start_and_after_the_end() {
        let (file, patience) = file(9, 6);
        assert_eq!(file.write(0, b"row").unwrap_err().kind(), ErrorKind::StorageFull);
        patience.begin();
        assert_eq!(file.write(0, b"row").unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(*file.inner.left.lock().unwrap(), 6);
    }
}
