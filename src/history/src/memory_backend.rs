//! A simulated file that loses unsynced writes in a crash: [`MemoryBackend`].
//!
//! Tests use it for the file of the history store. The simulator uses `MemoryFs` instead.
//! After a crash the file has everything that was synced. Of each page that was written since then,
//! it has a beginning whose length the test chooses. So writes can be lost, torn, or reordered. The
//! length of the file is one that it has had since the last sync, because file systems change a
//! length in one step.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use redb::StorageBackend;

/// Size of a page in bytes. Writes are torn within a page.
const PAGE_LEN: usize = 4_096;

/// A page, or `None` for one of zeros. The database makes its file much longer than it needs.
type Page = Option<Arc<[u8]>>;

/// A simulated file. Clones share the same content. See the [module](self).
#[derive(Clone, Debug, Default)]
pub struct MemoryBackend {
    file: Arc<Mutex<File>>,
    /// The number of the simulated process that opened the file.
    life: u64,
}

#[derive(Debug, Default)]
struct File {
    /// The content. Bytes of the last page beyond `len` are zero.
    pages: Vec<Page>,
    len: usize,
    /// The synced content of each page that was written since the last sync.
    undo: BTreeMap<usize, Page>,
    synced_len: usize,
    /// The lengths that the file has had since the last sync.
    lens: Vec<usize>,
    /// The number of the current process. A crash raises it, so that earlier processes get errors.
    life: u64,
    syncs: u64,
    sync_last: Option<u64>,
}

impl MemoryBackend {
    /// Creates an empty file.
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a power failure, and returns the file as the restarted machine finds it. `keep` is
    /// called with the number of length changes since the last sync, and returns how many of them
    /// reached the disk. Then it is called for each unsynced page with the number of its bytes, and
    /// returns how many bytes at its beginning did. Whoever had the file open gets errors from then
    /// on.
    #[must_use]
    pub fn crash(&self, mut keep: impl FnMut(usize) -> usize) -> Self {
        let mut file = self.file();
        let file = &mut *file;
        let lens = std::mem::take(&mut file.lens);
        let kept = if lens.is_empty() { 0 } else { keep(lens.len()).min(lens.len()) };
        let len = kept.checked_sub(1).map_or(file.synced_len, |last| lens[last]);
        file.resize(file.synced_len.max(file.len));
        for (page, old) in std::mem::take(&mut file.undo) {
            let end = file.len.saturating_sub(page * PAGE_LEN).min(PAGE_LEN);
            let lost = keep(end).min(end)..end;
            match old {
                _ if lost.is_empty() => {}
                None if file.pages[page].is_none() => {}
                None => file.page_mut(page)[lost].fill(0),
                Some(old) => file.page_mut(page)[lost.clone()].copy_from_slice(&old[lost]),
            }
        }
        file.resize(len);
        file.synced_len = len;
        file.life += 1;
        file.sync_last = None;
        Self { file: Arc::clone(&self.file), life: file.life }
    }

    /// Returns another file with the present content of this one.
    #[doc(hidden)]
    #[must_use]
    pub fn copy(&self) -> Self {
        let file = self.file();
        let copy = File {
            pages: file.pages.clone(),
            len: file.len,
            synced_len: file.len,
            ..File::default()
        };
        Self { file: Arc::new(Mutex::new(copy)), life: 0 }
    }

    /// Returns how often the file was synced.
    pub fn syncs(&self) -> u64 {
        self.file().syncs
    }

    /// Makes all syncs after the first `syncs` fail, until a crash. This chooses the moment for the
    /// crash.
    pub fn fail_after(&self, syncs: u64) {
        self.file().sync_last = Some(syncs);
    }

    /// Flips the bits of `mask` in one byte, as a failing disk may do. Does nothing if the byte
    /// does not exist.
    pub fn rot(&self, offset: usize, mask: u8) {
        let mut file = self.file();
        if offset < file.len {
            file.page_mut(offset / PAGE_LEN)[offset % PAGE_LEN] ^= mask;
        }
    }

    /// Returns the length of the file in bytes.
    pub fn file_len(&self) -> usize {
        self.file().len
    }

    fn file(&self) -> MutexGuard<'_, File> {
        // No code panics while it holds the lock.
        self.file.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Returns the file, or an error if the process that opened it has crashed.
    fn living(&self) -> io::Result<MutexGuard<'_, File>> {
        let file = self.file();
        if file.life == self.life { Ok(file) } else { Err(ErrorKind::BrokenPipe.into()) }
    }
}

impl File {
    /// Saves the synced content of the pages from `start` to `end` before they change.
    fn remember(&mut self, start: usize, end: usize) {
        for page in start / PAGE_LEN..end.div_ceil(PAGE_LEN) {
            self.undo.entry(page).or_insert_with(|| self.pages.get(page).cloned().flatten());
        }
    }

    fn resize(&mut self, len: usize) {
        self.pages.resize(len.div_ceil(PAGE_LEN), None);
        if len < self.len && !len.is_multiple_of(PAGE_LEN) {
            self.page_mut(len / PAGE_LEN)[len % PAGE_LEN..].fill(0);
        }
        self.len = len;
    }

    fn page_mut(&mut self, page: usize) -> &mut [u8] {
        Arc::make_mut(self.pages[page].get_or_insert_with(|| Arc::from([0; PAGE_LEN])))
    }
}

/// Splits `len` bytes from `start` on by pages. Returns for each part its page, its place in the
/// page, and its place among these bytes.
fn parts(start: usize, len: usize) -> impl Iterator<Item = (usize, Range<usize>, Range<usize>)> {
    (start / PAGE_LEN..(start + len).div_ceil(PAGE_LEN)).map(move |page| {
        let base = page * PAGE_LEN;
        let (from, to) = (start.max(base), (start + len).min(base + PAGE_LEN));
        (page, from - base..to - base, from - start..to - start)
    })
}

impl StorageBackend for MemoryBackend {
    fn len(&self) -> io::Result<u64> {
        Ok(self.living()?.len as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let file = self.living()?;
        let start = usize::try_from(offset).map_err(|_| ErrorKind::UnexpectedEof)?;
        if start.saturating_add(out.len()) > file.len {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        for (page, inside, part) in parts(start, out.len()) {
            match &file.pages[page] {
                Some(page) => out[part].copy_from_slice(&page[inside]),
                None => out[part].fill(0),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut file = self.living()?;
        let len = usize::try_from(len).map_err(|_| ErrorKind::FileTooLarge)?;
        let (least, most) = (len.min(file.len), len.max(file.len));
        file.remember(least, most);
        file.resize(len);
        file.lens.push(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut file = self.living()?;
        if file.sync_last.is_some_and(|last| file.syncs >= last) {
            return Err(io::Error::other("the disk stopped"));
        }
        file.syncs += 1;
        file.undo.clear();
        file.lens.clear();
        file.synced_len = file.len;
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut file = self.living()?;
        let start = usize::try_from(offset).map_err(|_| ErrorKind::FileTooLarge)?;
        let end = start + data.len();
        file.remember(start, end);
        if file.len < end {
            file.resize(end);
            file.lens.push(end);
        }
        for (page, inside, part) in parts(start, data.len()) {
            match inside.len() {
                PAGE_LEN => file.pages[page] = Some(Arc::from(&data[part])),
                _ => file.page_mut(page)[inside].copy_from_slice(&data[part]),
            }
        }
        Ok(())
    }
}
