//! Lets a database work on a file that must not change: [`Overlay`].

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, MutexGuard, PoisonError};

use redb::StorageBackend;

/// Size of the pages that are kept in memory after a write, in bytes.
const PAGE_LEN: u64 = 4_096;

/// A file counts as cut if its header notes at most this many times its length. A larger number
/// is taken for damage of the header, and would cost memory.
const CUT_FACTOR_MAX: u64 = 64;

/// A file that is only read. Writes to it stay in memory.
#[derive(Debug)]
pub(super) struct Overlay {
    file: Box<dyn StorageBackend>,
    written: Mutex<Written>,
}

/// Differences from the file.
#[derive(Debug)]
struct Written {
    len: u64,
    /// Bytes of the file after this length are ignored, because the file was truncated to it.
    file_len: u64,
    pages: BTreeMap<u64, Vec<u8>>,
}

impl Overlay {
    pub(super) fn new(file: impl StorageBackend) -> io::Result<Self> {
        let len = file.len()?;
        let written = Written { len, file_len: len, pages: BTreeMap::new() };
        Ok(Self { file: Box::new(file), written: Mutex::new(written) })
    }

    /// As [`Self::new`], but with a length that the database accepts, even if the file was cut or
    /// extended. What is missing reads as zeros.
    pub(super) fn with_valid_len(file: impl StorageBackend) -> io::Result<Self> {
        let (overlay, mut header) = (Self::new(file)?, [0; 32]);
        overlay.read(0, &mut header)?;
        let [region_header, region, full_regions, last_region] = [16, 20, 24, 28]
            .map(|at| u64::from(u32::from_le_bytes(std::array::from_fn(|it| header[at + it]))));
        let rest = if last_region > 0 { region_header + last_region } else { 0 };
        let pages = full_regions.saturating_mul(region_header + region).saturating_add(1 + rest);
        let (noted, len) = (pages.saturating_mul(PAGE_LEN), overlay.len()?);
        let is_cut = (len..=len.saturating_mul(CUT_FACTOR_MAX)).contains(&noted);
        overlay.set_len(if is_cut { noted } else { len - len % PAGE_LEN })?;
        Ok(overlay)
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        // Each call leaves the state consistent, even if it panics.
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the current content of a page.
    fn page(&self, written: &Written, number: u64) -> io::Result<Vec<u8>> {
        if let Some(page) = written.pages.get(&number) {
            return Ok(page.clone());
        }
        let start = number.saturating_mul(PAGE_LEN);
        let mut page = vec![0; usize::try_from(PAGE_LEN).unwrap_or(0)];
        let there = written.file_len.saturating_sub(start).min(PAGE_LEN);
        let there = usize::try_from(there).unwrap_or(0);
        if there > 0 {
            self.file.read(start, &mut page[..there])?;
        }
        Ok(page)
    }
}

/// Returns the pages that `len` bytes at `offset` touch: the number of the page, the start of the
/// bytes in it, and their count.
fn touched(offset: u64, len: u64) -> impl Iterator<Item = (u64, usize, usize)> {
    let end = offset.saturating_add(len);
    let mut at = offset;
    std::iter::from_fn(move || {
        if at >= end {
            return None;
        }
        let (number, start) = (at / PAGE_LEN, at % PAGE_LEN);
        let count = (PAGE_LEN - start).min(end - at);
        at += count;
        let small = |number: u64| usize::try_from(number).unwrap_or(0);
        Some((number, small(start), small(count)))
    })
}

impl StorageBackend for Overlay {
    fn len(&self) -> io::Result<u64> {
        Ok(self.written().len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let written = self.written();
        let len = out.len() as u64;
        if offset.checked_add(len).is_none_or(|end| end > written.len) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let mut done = 0;
        for (number, start, count) in touched(offset, len) {
            let page = self.page(&written, number)?;
            out[done..done + count].copy_from_slice(&page[start..start + count]);
            done += count;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut written = self.written();
        if len < written.len {
            let (number, rest) = (len / PAGE_LEN, usize::try_from(len % PAGE_LEN).unwrap_or(0));
            written.pages.retain(|page, _| *page <= number);
            if let Some(page) = written.pages.get_mut(&number) {
                page[rest..].fill(0);
            }
            written.file_len = written.file_len.min(len);
        }
        written.len = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut written = self.written();
        let mut done = 0;
        for (number, start, count) in touched(offset, data.len() as u64) {
            // The old content of an unused page may be unreadable.
            let mut page = if count as u64 == PAGE_LEN {
                vec![0; count]
            } else {
                self.page(&written, number)?
            };
            page[start..start + count].copy_from_slice(&data[done..done + count]);
            written.pages.insert(number, page);
            done += count;
        }
        written.len = written.len.max(offset.saturating_add(data.len() as u64));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::fs::{DiskPath, Mode};

    fn overlay(content: &[u8]) -> (tempfile::TempDir, Overlay) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, content).unwrap();
        let file = DiskPath::real(&path).open(Mode::Read).unwrap();
        (dir, Overlay::new(file).unwrap())
    }

    fn all(overlay: &Overlay) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(overlay.len().unwrap()).unwrap()];
        overlay.read(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn an_overlay_is_as_a_file_that_was_written() {
        let content: Vec<u8> = (0..20_000_u32).map(|n| n.to_le_bytes()[1]).collect();
        let (dir, overlay) = overlay(&content);
        let mut wanted = content.clone();
        assert_eq!(all(&overlay), wanted);
        for (offset, len) in [(0, 1), (4_090, 12), (100, 9_000), (19_990, 10), (20_000, 5_000)] {
            let data = vec![0xee; len];
            overlay.write(offset as u64, &data).unwrap();
            wanted.resize(wanted.len().max(offset + len), 0);
            wanted[offset..offset + len].copy_from_slice(&data);
            assert_eq!(all(&overlay), wanted, "{offset}");
        }
        for len in [24_000, 5_000, 5_000, 30_000, 4_096, 8_192, 0, 10] {
            overlay.set_len(len as u64).unwrap();
            wanted.resize(len, 0);
            assert_eq!(all(&overlay), wanted, "{len}");
        }
        assert!(overlay.read(9, &mut [0; 2]).is_err());
        assert_eq!(fs::read(dir.path().join("file")).unwrap(), content);
    }
}
