//! An open file whose errors name its path: [`File`].

use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::interface::{OpenFile, Stat};
use super::observer;

/// Adds `path` to an error of the system, which does not contain it.
pub(crate) fn at(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// An open file. Clones share it.
#[derive(Clone, Debug)]
pub struct File {
    pub(super) open: Arc<dyn OpenFile>,
    pub(super) path: Arc<Path>,
}

impl File {
    fn named<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect(|_| observer::notify()).map_err(|error| at(&self.path, error))
    }

    /// Returns the same file with the path that a rename has given it.
    pub(crate) fn renamed(self, path: &Path) -> Self {
        Self { path: path.into(), ..self }
    }

    pub(crate) fn read_exact_at(&self, mut out: &mut [u8], mut at: u64) -> io::Result<()> {
        while !out.is_empty() {
            match self.named(self.open.read_at(out, at))? {
                0 => return self.named(Err(ErrorKind::UnexpectedEof.into())),
                len => (out, at) = (&mut out[len..], at + len as u64),
            }
        }
        Ok(())
    }

    /// Reads `len` bytes from the disk and not from the page cache, if the file is read in order.
    pub(crate) fn read_uncached(&self, at: u64, len: u64) -> io::Result<Vec<u8>> {
        // The system drops only whole pages, which it keeps in groups of up to this size.
        const GROUP_LEN: u64 = 2 << 20;
        let first = at.next_multiple_of(GROUP_LEN);
        if first < at + len {
            self.forget_cached(first, (at + len - first).next_multiple_of(GROUP_LEN))?;
        }
        self.read_part(at, len)
    }

    pub(crate) fn read_part(&self, at: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        self.read_exact_at(&mut bytes, at).map(|()| bytes)
    }

    /// Reads the file, possibly without the zeros at its end that were never written.
    pub fn read_written(&self) -> io::Result<Bytes> {
        self.named(self.open.read_written())
    }

    /// Writes `bytes` at the offset `at`.
    pub fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.named(self.open.write_all_at(bytes, at))
    }

    /// Cuts the file, or extends it with zeros.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.named(self.open.set_len(len))
    }

    pub(crate) fn allocate(&self, len: u64) -> io::Result<()> {
        self.named(self.open.allocate(len))
    }

    pub(crate) fn sync_data(&self) -> io::Result<()> {
        self.named(self.open.sync_data())
    }

    pub(crate) fn sync_all(&self) -> io::Result<()> {
        self.named(self.open.sync_all())
    }

    pub(crate) fn stat(&self) -> io::Result<Stat> {
        self.named(self.open.stat())
    }

    pub(crate) fn forget_cached(&self, at: u64, len: u64) -> io::Result<()> {
        self.named(self.open.forget_cached(at, len))
    }

    /// Returns a reader and writer that begins at the offset `at`.
    pub(crate) fn stream(&self, at: u64) -> Stream {
        Stream { file: self.clone(), at }
    }
}

/// A file with a position.
#[derive(Debug)]
pub(crate) struct Stream {
    file: File,
    at: u64,
}

impl Read for Stream {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = self.file.named(self.file.open.read_at(out, self.at))?;
        self.at += len as u64;
        Ok(len)
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
