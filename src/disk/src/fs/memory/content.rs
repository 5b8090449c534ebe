//! The bytes of a simulated file, in the page cache and on the disk: [`Content`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

const PAGE_LEN: usize = 4_096;
const SECTOR_LEN: usize = 512;

/// Gets a number of unsynced bytes, and returns the range of them that has reached the disk.
pub(super) type Keep<'a> = &'a mut dyn FnMut(usize) -> Range<usize>;

/// Damage to synced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Harm {
    /// This bit of a byte is flipped.
    Bit(u8),
    /// A sector has only zeros.
    ZeroedSector,
    /// A sector cannot be read until it is written again.
    BadSector,
    /// A sector makes its whole page unreadable, until that page is written and synced. A write to
    /// a part of the page fails unless the page is cached, because the system has to read the rest.
    PendingSector,
    /// Like `PendingSector`, but no write heals it, although the disk confirms each one. It ends
    /// when the file is cut before it, or removed.
    DeadSector,
}

/// A sparse file. Copies share the pages that they have not changed.
#[derive(Clone, Debug, Default)]
struct Pages {
    pages: Vec<Option<Arc<[u8; PAGE_LEN]>>>,
    len: usize,
}

impl Pages {
    fn get(&self, page: usize) -> &[u8; PAGE_LEN] {
        self.pages.get(page).and_then(Option::as_deref).unwrap_or(&[0; PAGE_LEN])
    }

    fn slot(&mut self, page: usize) -> &mut Option<Arc<[u8; PAGE_LEN]>> {
        if self.pages.len() <= page {
            self.pages.resize(page + 1, None);
        }
        &mut self.pages[page]
    }

    fn get_mut(&mut self, page: usize) -> &mut [u8; PAGE_LEN] {
        Arc::make_mut(self.slot(page).get_or_insert_with(|| Arc::new([0; PAGE_LEN])))
    }

    fn set_len(&mut self, len: usize) {
        if len < self.len {
            self.pages.truncate(len.div_ceil(PAGE_LEN));
            if let Some(Some(page)) = self.pages.get_mut(len / PAGE_LEN) {
                Arc::make_mut(page)[len % PAGE_LEN..].fill(0);
            }
        }
        self.len = len;
    }
}

/// Splits `range` at the multiples of `unit`.
fn split(range: Range<usize>, unit: usize) -> impl Iterator<Item = Range<usize>> {
    let units = range.start / unit..range.end.div_ceil(unit);
    let parts = units.map(move |it| range.start.max(it * unit)..range.end.min((it + 1) * unit));
    parts.filter(|part| !part.is_empty())
}

/// A file as it is read, and as it is on the disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    cache: Pages,
    disk: Pages,
    /// The pages that the next sync writes, with the range of changed bytes in each.
    dirty: BTreeMap<usize, Range<usize>>,
    /// Pages that a failed sync has dropped. As on Linux, reads still return them, but no later
    /// sync writes them.
    dropped: BTreeSet<usize>,
    /// The shortest length to which the file was cut since the last sync.
    cut_to: Option<usize>,
    bad_sectors: BTreeSet<usize>,
    /// The pages with a pending or a dead sector, each with that harm.
    bad_pages: BTreeMap<usize, Harm>,
    /// Cached pages that hide damage on the disk.
    hiding: BTreeSet<usize>,
    /// The number of pages at the start whose space was taken in advance.
    reserved: usize,
    /// The end of the last byte that was ever written.
    written: usize,
}

impl Content {
    pub(super) fn len(&self) -> usize {
        self.cache.len
    }

    pub(super) fn written(&self) -> usize {
        self.written.min(self.len())
    }

    /// Returns the bytes that the file takes on the disk.
    pub(super) fn allocated(&self) -> usize {
        (self.reserved + self.cache.pages.iter().skip(self.reserved).flatten().count()) * PAGE_LEN
    }

    /// Returns the new space that a write to `range` takes.
    pub(super) fn space_for(&self, range: Range<usize>) -> usize {
        let pages = (range.start / PAGE_LEN).max(self.reserved)..range.end.div_ceil(PAGE_LEN);
        pages.filter(|it| self.cache.pages.get(*it).is_none_or(Option::is_none)).count() * PAGE_LEN
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Returns whether the next sync needs space that the file does not have on the disk.
    pub(super) fn syncs_new_pages(&self) -> bool {
        let mut pages = self.dirty.range(self.reserved..).map(|it| *it.0);
        pages.any(|it| self.disk.pages.get(it).is_none_or(Option::is_none))
    }

    /// Returns whether a page has to come from the disk, which cannot read it.
    fn is_unreadable(&self, page: usize) -> bool {
        self.bad_pages.contains_key(&page)
            && !self.dirty.contains_key(&page)
            && !self.dropped.contains(&page)
            && !self.hiding.contains(&page)
    }

    /// Returns whether a write to `range` would have to keep a part of an unreadable page.
    pub(super) fn refuses(&self, range: Range<usize>) -> bool {
        split(range, PAGE_LEN).any(|part| {
            let is_whole = part.len() == PAGE_LEN
                || (part.start.is_multiple_of(PAGE_LEN) && part.end >= self.len());
            !is_whole && self.is_unreadable(part.start / PAGE_LEN)
        })
    }

    /// Returns the number of bytes that were read; `None` at a bad sector.
    pub(super) fn read(&self, out: &mut [u8], at: usize) -> Option<usize> {
        let end = self.len().min(at + out.len()).max(at);
        let mut bad = self.bad_sectors.range(at / SECTOR_LEN..end.div_ceil(SECTOR_LEN));
        if at < end && bad.next().is_some() {
            return None;
        }
        for part in split(at..end, PAGE_LEN) {
            if self.is_unreadable(part.start / PAGE_LEN) {
                return None;
            }
            let page = &self.cache.get(part.start / PAGE_LEN)[part.start % PAGE_LEN..];
            out[part.start - at..part.end - at].copy_from_slice(&page[..part.len()]);
        }
        Some(end - at)
    }

    pub(super) fn write(&mut self, bytes: &[u8], at: usize) {
        for part in split(at..at + bytes.len(), PAGE_LEN) {
            let (page, start) = (part.start / PAGE_LEN, part.start % PAGE_LEN);
            let new = start..start + part.len();
            self.cache.get_mut(page)[new.clone()]
                .copy_from_slice(&bytes[part.start - at..part.end - at]);
            let known = self.dirty.entry(page).or_insert(new.clone());
            *known = known.start.min(new.start)..known.end.max(new.end);
            self.dropped.remove(&page);
            self.bad_sectors.retain(|sector| sector * SECTOR_LEN / PAGE_LEN != page);
            self.cache.len = self.cache.len.max(part.end);
            self.written = self.written.max(part.end);
        }
    }

    pub(super) fn set_len(&mut self, len: usize) {
        if len < self.len() {
            self.cut_to = Some(self.cut_to.map_or(len, |known| known.min(len)));
            self.dirty.retain(|page, _| page * PAGE_LEN < len);
            self.bad_sectors.retain(|sector| sector * SECTOR_LEN < len);
            self.bad_pages.retain(|page, _| page * PAGE_LEN < len);
            self.hiding.retain(|page| page * PAGE_LEN < len);
            self.reserved = self.reserved.min(len.div_ceil(PAGE_LEN));
        }
        self.cache.set_len(len);
    }

    pub(super) fn allocate(&mut self, len: usize) {
        self.reserved = self.reserved.max(len.div_ceil(PAGE_LEN));
        self.cache.len = self.len().max(len);
    }

    fn sync_len(&mut self) {
        self.cut_to.take().into_iter().for_each(|len| self.disk.set_len(len));
        self.disk.set_len(self.cache.len);
    }

    pub(super) fn sync(&mut self) {
        self.sync_len();
        for page in std::mem::take(&mut self.dirty).into_keys() {
            self.disk.slot(page).clone_from(self.cache.slot(page));
            if self.bad_pages.get(&page) == Some(&Harm::DeadSector) {
                self.hiding.insert(page);
            } else {
                self.bad_pages.remove(&page);
                self.hiding.remove(&page);
            }
        }
    }

    /// Writes what `keep` selects of each unsynced sector, and drops the rest.
    fn write_back(&mut self, keep: Keep<'_>) {
        for (page, new) in std::mem::take(&mut self.dirty) {
            let end = new.end.min(self.disk.len.saturating_sub(page * PAGE_LEN));
            for sector in split(new.start..end, SECTOR_LEN) {
                let kept = keep(sector.len());
                let kept = sector.start + kept.start..sector.end.min(sector.start + kept.end);
                if !kept.is_empty() {
                    self.disk.get_mut(page)[kept.clone()]
                        .copy_from_slice(&self.cache.get(page)[kept]);
                }
            }
            self.dropped.insert(page);
        }
    }

    pub(super) fn fail_sync(&mut self, keep: Keep<'_>) {
        self.sync_len();
        self.write_back(keep);
    }

    pub(super) fn has_dropped_pages(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// Removes the clean pages that begin in `range` from the cache. Returns whether one of them
    /// has hidden damage.
    pub(super) fn evict(&mut self, range: Range<usize>, keeps_dropped: bool) -> bool {
        let differing = self.dropped.union(&self.hiding).copied();
        let evicted = Vec::from_iter(differing.filter(|page| {
            let stays = keeps_dropped && self.dropped.contains(page);
            range.contains(&(page * PAGE_LEN)) && !self.dirty.contains_key(page) && !stays
        }));
        let mut shows_damage = false;
        for page in evicted {
            self.dropped.remove(&page);
            shows_damage |= self.hiding.remove(&page);
            self.cache.slot(page).clone_from(self.disk.slot(page));
        }
        shows_damage
    }

    pub(super) fn lose_power(&mut self, keep: Keep<'_>) {
        if (self.cut_to.is_some() || self.disk.len != self.len()) && !keep(1).is_empty() {
            self.sync_len();
        }
        self.write_back(keep);
        (self.cache, self.cut_to) = (self.disk.clone(), None);
        self.reserved = self.reserved.min(self.len().div_ceil(PAGE_LEN));
        self.dropped.clear();
        self.hiding.clear();
    }

    /// Damages the byte `at`. If that `is_hidden`, the cache keeps the page as it was.
    pub(super) fn harm(&mut self, at: usize, harm: Harm, is_hidden: bool) {
        let copies = [&mut self.cache, &mut self.disk].into_iter().skip(usize::from(is_hidden));
        for pages in copies.filter(|it| at < it.len) {
            let (page, at) = (pages.get_mut(at / PAGE_LEN), at % PAGE_LEN);
            match harm {
                Harm::Bit(bit) => page[at] ^= 1 << (bit % 8),
                Harm::ZeroedSector | Harm::BadSector | Harm::PendingSector | Harm::DeadSector => {
                    page[at - at % SECTOR_LEN..][..SECTOR_LEN].fill(0);
                }
            }
        }
        if at >= self.len() {
            return;
        }
        match harm {
            Harm::Bit(_) | Harm::ZeroedSector => {}
            Harm::BadSector if !is_hidden => _ = self.bad_sectors.insert(at / SECTOR_LEN),
            Harm::BadSector | Harm::PendingSector | Harm::DeadSector => {
                self.bad_pages.insert(at / PAGE_LEN, harm);
            }
        }
        if is_hidden {
            self.hiding.insert(at / PAGE_LEN);
        }
    }
}
