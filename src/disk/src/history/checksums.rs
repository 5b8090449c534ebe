//! The checksums of the pages of a history, and the format of their file: [`Checksums`].
//!
//! The file is a list of 32-bit numbers. Each sector has 127 of them, and then its own CRC-32C. The
//! first two are for the old and the new header of the database. One for each later page follows.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crc32c::{crc32c, crc32c_append};

pub(super) const PAGE_LEN: usize = 4_096;
const SECTOR_LEN: usize = 512;
const PER_SECTOR: usize = SECTOR_LEN / 4 - 1;

/// Stands for a page with unknown content, which the database does not use.
pub(super) const UNUSED: u32 = 1;

/// Returns the checksum of a page. It is 0 for a page that was never written.
pub(super) fn sum_of(page: &[u8]) -> u32 {
    static OF_ZEROS: LazyLock<u32> = LazyLock::new(|| crc32c(&[0; PAGE_LEN]));
    crc32c(page) ^ *OF_ZEROS
}

#[derive(Debug, Default)]
pub(super) struct Checksums {
    sums: Vec<u32>,
    /// The sectors that the file does not have yet.
    dirty: BTreeSet<usize>,
}

impl Checksums {
    /// Reads the file; `None` if it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut sums = Vec::new();
        for (number, sector) in bytes.chunks(SECTOR_LEN).enumerate() {
            let (body, crc) = sector.split_at_checked(SECTOR_LEN - 4)?;
            (crc32c_append(number as u32, body).to_le_bytes() == crc).then_some(())?;
            sums.extend(body.as_chunks().0.iter().map(|it| u32::from_le_bytes(*it)));
        }
        Some(Self { sums, dirty: BTreeSet::new() })
    }

    /// Returns the changed parts of the file with their offsets.
    pub(super) fn take_changes(&mut self) -> Vec<(u64, Vec<u8>)> {
        let mut changes: Vec<(u64, Vec<u8>)> = Vec::new();
        for number in std::mem::take(&mut self.dirty) {
            let sums = &self.sums[number * PER_SECTOR..][..PER_SECTOR];
            let mut sector: Vec<u8> = sums.iter().flat_map(|it| it.to_le_bytes()).collect();
            sector.extend(crc32c_append(number as u32, &sector).to_le_bytes());
            let at = (number * SECTOR_LEN) as u64;
            match changes.last_mut() {
                Some((start, bytes)) if *start + bytes.len() as u64 == at => bytes.extend(sector),
                Some(_) | None => changes.push((at, sector)),
            }
        }
        changes
    }

    /// Has the whole file written again.
    pub(super) fn change_all(&mut self) {
        self.dirty = (0..self.sums.len() / PER_SECTOR).collect();
    }

    /// Returns whether these are the checksums of the database with this header.
    pub(super) fn belong_to(&self, header: &[u8]) -> bool {
        self.sums.get(..2).is_some_and(|sums| sums.contains(&sum_of(header)))
    }

    /// Accepts both headers, since a crash may leave either.
    pub(super) fn set_headers(&mut self, old: &[u8], new: &[u8]) {
        self.set(0, sum_of(new));
        self.sums[0] = sum_of(old);
    }

    pub(super) fn get(&self, page: usize) -> u32 {
        self.sums.get(page + 1).copied().unwrap_or(0)
    }

    pub(super) fn set(&mut self, page: usize, sum: u32) {
        let sector = (page + 1) / PER_SECTOR;
        self.dirty.extend((self.sums.len() / PER_SECTOR).min(sector)..=sector);
        self.sums.resize(self.sums.len().max((sector + 1) * PER_SECTOR), 0);
        self.sums[page + 1] = sum;
    }

    /// Forgets the pages from `first` on.
    pub(super) fn truncate(&mut self, first: usize) {
        for page in first.max(1)..self.sums.len() {
            if self.get(page) != 0 {
                self.set(page, 0);
            }
        }
    }

    /// Returns the number of pages up to the last one that was written.
    pub(super) fn pages(&self) -> usize {
        self.sums.iter().rposition(|sum| *sum != 0).unwrap_or(0)
    }
}
