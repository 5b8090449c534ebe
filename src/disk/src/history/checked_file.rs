//! The file of the history, with a checksum for each page that is read: [`CheckedFile`].
//!
//! The database compares its own checksums only in a repair. So a wrong bit in a key would hide
//! records, and its next write would give that page a new, right checksum. The [`Checksums`] are in
//! a second file, which older versions ignore. If that is missing, damaged or belongs to another
//! header, the database checks itself once, and the file is written anew.
//!
//! **Invariants**
//! - The header is written only after all pages and their checksums are synced. The database never
//!   overwrites a page that its header leads to, so after a crash all of those are right.
//! - After a failed sync, no header is written any more: the system may have dropped its pages.
//! - Unused pages can have wrong checksums after a crash.

use std::io;
use std::sync::{Arc, Mutex};

use cronclave_history::store::{HistoryError, verify};
use redb::StorageBackend;

use super::checksums::{Checksums, PAGE_LEN, UNUSED, sum_of};
use super::overlay::Overlay;
use super::waiting_file::{Patience, WaitingFile};
use crate::files::{self, damage, is_damage, is_full};
use crate::findings::locked;
use crate::fs::{DiskPath, File, Mode};

/// Extension of the file with the checksums.
pub(super) const SUMS: &str = "sums";

/// The number of pages that a check reads at once.
const PAGES_AT_ONCE: usize = 64;

/// A storage backend that returns no wrong page. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct CheckedFile {
    pages: File,
    /// `None` if the files are only read.
    sums: Option<File>,
    patience: Patience,
    /// Never locked during a file operation, which may hang.
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    sums: Checksums,
    /// The first page, as the database has written it and as it is in the file.
    header: Vec<u8>,
    synced_header: Vec<u8>,
    has_unsynced_pages: bool,
    has_failed_sync: bool,
    damage: Option<String>,
}

impl CheckedFile {
    /// Opens the database `path` for reading; `None` if it has no checksums that can be trusted.
    pub(super) fn read_only(pages: &File, path: &DiskPath) -> io::Result<Option<Self>> {
        let stored = files::read_start(&path.with_extension(SUMS), u64::MAX)?;
        let file = Self::new(pages.clone())?;
        let sums = stored.and_then(|it| Checksums::decode(&it));
        let Some(sums) = sums.filter(|it| it.belong_to(&locked(&file.state).header)) else {
            return Ok(None);
        };
        locked(&file.state).sums = sums;
        Ok(Some(file))
    }

    fn new(pages: File) -> io::Result<Self> {
        let mut header = pages.read_part(0, pages.stat()?.len.min(PAGE_LEN as u64))?;
        header.resize(PAGE_LEN, 0);
        let state = State { synced_header: header.clone(), header, ..State::default() };
        Ok(Self {
            pages,
            sums: None,
            patience: Patience::default(),
            state: Arc::new(Mutex::new(state)),
        })
    }

    /// Opens the database `path`, or creates its files.
    pub(super) fn open(path: &DiskPath, patience: &Patience) -> Result<Self, HistoryError> {
        files::create_dir(&path.parent())?;
        let (pages, sums) =
            (path.open(Mode::Create)?, path.with_extension(SUMS).open(Mode::Create)?);
        path.parent().sync_dir()?;
        [&pages, &sums].into_iter().try_for_each(files::forget_cached)?;
        let file = match Self::read_only(&pages, path)? {
            Some(file) => file,
            None => {
                sums.set_len(0).and_then(|()| sums.sync_all())?;
                Self::adopt(pages)?
            }
        };
        Ok(Self { sums: Some(sums), patience: patience.clone(), ..file })
    }

    /// Calculates the checksums of a database, after it has checked itself.
    fn adopt(pages: File) -> Result<Self, HistoryError> {
        if pages.stat()?.len > 0 {
            verify(pages.clone())?;
        }
        let file = Self::new(pages)?;
        let count = file.pages.stat()?.len as usize / PAGE_LEN;
        for first in (1..count).step_by(PAGES_AT_ONCE) {
            for (page, sum) in file.sums_on_disk(first, count)? {
                locked(&file.state).sums.set(page, sum);
            }
        }
        Ok(file)
    }

    /// Reads some pages from `first` on and below `end`, and returns their checksums.
    fn sums_on_disk(&self, first: usize, end: usize) -> io::Result<Vec<(usize, u32)>> {
        let pages = first..end.min(first + PAGES_AT_ONCE);
        match self.pages.read_uncached((first * PAGE_LEN) as u64, (pages.len() * PAGE_LEN) as u64) {
            Ok(bytes) => Ok(pages.zip(bytes.chunks(PAGE_LEN).map(sum_of)).collect()),
            Err(error) if !is_damage(&error) => Err(error),
            Err(_) if pages.len() == 1 => Ok(vec![(first, UNUSED)]),
            Err(_) => pages.map(|page| Ok(self.sums_on_disk(page, page + 1)?[0])).collect(),
        }
    }

    /// Returns those of the same pages that are not as they were written.
    fn wrong_pages(&self, first: usize, end: usize) -> io::Result<Vec<usize>> {
        let (found, state) = (self.sums_on_disk(first, end)?, locked(&self.state));
        let wrong = found
            .into_iter()
            .filter(|(page, sum)| ![*sum, UNUSED].contains(&state.sums.get(*page)));
        Ok(wrong.map(|(page, _)| page).collect())
    }

    /// Returns the damage that a read has found. The database refuses all work after that.
    pub(super) fn damage(&self) -> Option<String> {
        locked(&self.state).damage.clone()
    }

    pub(super) fn note_damage(&self, reason: String) {
        locked(&self.state).damage.get_or_insert(reason);
    }

    fn waiting(&self, file: &File) -> WaitingFile<File> {
        WaitingFile::new(file.clone(), self.patience.clone())
    }

    /// Makes the checksums durable, and then the header.
    fn write_header(&self) -> io::Result<()> {
        let file = self.sums.as_ref().ok_or(io::ErrorKind::ReadOnlyFilesystem)?;
        let (changes, header) = {
            let State { sums, header, synced_header, .. } = &mut *locked(&self.state);
            sums.set_headers(synced_header, header);
            synced_header.clone_from(header);
            (sums.take_changes(), header.clone())
        };
        let write = |changes: Vec<(u64, Vec<u8>)>| {
            changes.iter().try_for_each(|(at, bytes)| self.waiting(file).write(*at, bytes))
        };
        write(changes).or_else(|error| {
            if is_full(&error) {
                return Err(error);
            }
            // A bad sector fails a write to a part of its page, but not one of the whole file.
            tracing::warn!(%error, "writes all checksums of the execution history again");
            locked(&self.state).sums.change_all();
            let all = locked(&self.state).sums.take_changes();
            write(all)
        })?;
        self.sync(file)?;
        self.waiting(&self.pages).write(0, &header)?;
        self.sync(&self.pages)
    }

    /// Syncs one of the two files, unless an earlier sync has failed.
    fn sync(&self, file: &File) -> io::Result<()> {
        if locked(&self.state).has_failed_sync {
            return Err(io::Error::other("an earlier sync of the execution history has failed"));
        }
        file.sync_data().inspect_err(|_| locked(&self.state).has_failed_sync = true)
    }
}

/// Returns the number of the first of whole pages.
fn first_page(offset: u64, len: usize) -> io::Result<usize> {
    match offset > 0 && offset.is_multiple_of(PAGE_LEN as u64) && len.is_multiple_of(PAGE_LEN) {
        true => Ok((offset / PAGE_LEN as u64) as usize),
        false => Err(io::Error::other(format!("{len} bytes at {offset} are no whole pages"))),
    }
}

impl StorageBackend for CheckedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.pages.stat()?.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if offset + out.len() as u64 <= PAGE_LEN as u64 {
            out.copy_from_slice(&locked(&self.state).header[offset as usize..][..out.len()]);
            return Ok(());
        }
        let first = first_page(offset, out.len())?;
        let read = self.pages.read_exact_at(out, offset).and_then(|()| {
            let mut sums = (first..).zip(out.chunks(PAGE_LEN).map(sum_of));
            let wrong = sums.find(|(page, sum)| locked(&self.state).sums.get(*page) != *sum);
            wrong.map_or(Ok(()), |(page, _)| {
                Err(damage(format!("page {page} has a wrong checksum")))
            })
        });
        if let Err(error) = &read
            && is_damage(error)
        {
            self.note_damage(error.to_string());
        }
        read
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.waiting(&self.pages).set_len(len)?;
        let mut state = locked(&self.state);
        state.sums.truncate(len as usize / PAGE_LEN);
        state.header[(len as usize).min(PAGE_LEN)..].fill(0);
        state.has_unsynced_pages = true;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let has_unsynced_pages = std::mem::take(&mut locked(&self.state).has_unsynced_pages);
        if has_unsynced_pages {
            self.sync(&self.pages)?;
        }
        self.write_header()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if offset + data.len() as u64 <= PAGE_LEN as u64 {
            locked(&self.state).header[offset as usize..][..data.len()].copy_from_slice(data);
            return Ok(());
        }
        let first = first_page(offset, data.len())?;
        self.waiting(&self.pages).write(offset, data)?;
        let mut state = locked(&self.state);
        (first..)
            .zip(data.chunks(PAGE_LEN))
            .for_each(|(page, it)| state.sums.set(page, sum_of(it)));
        state.has_unsynced_pages = true;
        Ok(())
    }
}

/// Compares all pages with their checksums, beside the thread that writes them.
#[derive(Debug)]
pub(crate) struct PageCheck {
    file: CheckedFile,
    next: usize,
    suspects: Vec<usize>,
}

impl PageCheck {
    pub(super) fn new(file: CheckedFile) -> Self {
        Self { file, next: 0, suspects: Vec::new() }
    }

    /// Checks the next pages, and returns their size; `None` at the end.
    pub(crate) fn advance(&mut self) -> io::Result<Option<u64>> {
        let (first, end) = (self.next, locked(&self.file.state).sums.pages());
        if first >= end {
            let read = |file: &File| file.read_uncached(0, file.stat()?.len);
            let sums = self.file.sums.as_ref().and_then(|it| Checksums::decode(&read(it).ok()?));
            // The checksums are written together with the header.
            self.suspects.extend(sums.is_none().then_some(0));
            return Ok(None);
        }
        self.suspects.extend(self.file.wrong_pages(first, end)?);
        self.next = end.min(first + PAGES_AT_ONCE);
        Ok(Some(((self.next - first) * PAGE_LEN) as u64))
    }

    pub(super) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    /// Finds out whether the suspects are damage: they may have been written during the check, or
    /// be unused. All changes of `file` have to be synced, and none may be made meanwhile.
    pub(super) fn conclude(&self, file: &CheckedFile) -> Result<(), HistoryError> {
        if !Arc::ptr_eq(&file.state, &self.file.state) {
            return Ok(());
        }
        let mut wrong = Vec::new();
        let end = locked(&file.state).sums.pages();
        for &page in self.suspects.iter().filter(|page| (1..end).contains(*page)) {
            wrong.extend(file.wrong_pages(page, page + 1)?);
        }
        if !wrong.is_empty() {
            verify(Overlay::new(file.clone())?)?;
        }
        {
            let sums = &mut locked(&file.state).sums;
            wrong.into_iter().for_each(|page| sums.set(page, UNUSED));
            sums.change_all();
        }
        file.sync_data()?;
        if self.suspects.contains(&0) {
            // The header and the checksums have fixed places. If a sector there stays bad, only new
            // files help.
            file.pages.read_uncached(0, PAGE_LEN as u64)?;
            if let Some(sums) = &file.sums {
                sums.read_uncached(0, sums.stat()?.len)?;
            }
        }
        Ok(())
    }
}
