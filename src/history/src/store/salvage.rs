//! Copies what can still be read of a damaged store: [`Store::salvage`].
//!
//! Two tables list the keys of all records, and each is read from both ends. So a damaged page
//! costs only the records below it, and their ids are known.

use std::panic::{AssertUnwindSafe, catch_unwind};

use redb::ReadableTable;

use super::Store;
use super::audit_log::{self, AUDIT_ENTRIES};
use super::error::HistoryError;
use super::gap::Gap;
use super::page::read_output;
use super::records::Records;
use super::tables::{BareRow, ENDS, Meta, RowKey};
use super::transfer::View;
use super::writer::Writer;
use crate::id::LogIndex;
use crate::model::execution::Execution;

/// After this many failed reads in a row, records are skipped in growing numbers. Each failure
/// costs as much as opening the database.
const FAILURES_MAX: usize = 64;

type Open<'a> = &'a dyn Fn() -> Result<Store, HistoryError>;

/// A damaged store. A database refuses all work after an error, so it is then opened again.
struct Source<'a> {
    open: Open<'a>,
    opened: Option<(View, Store)>,
    /// The gap of the store that gets the records; `None` if that is new.
    wanted: Option<Gap>,
}

impl Drop for Source<'_> {
    fn drop(&mut self) {
        // A database that is closed reads pages of its own, and can panic on their damage too.
        let opened = self.opened.take();
        let _ = catch_unwind(AssertUnwindSafe(|| drop(opened)));
    }
}

impl Source<'_> {
    fn read<T>(&mut self, read: impl FnOnce(&View) -> Result<T, HistoryError>) -> Option<T> {
        // The database panics on damage that no checksum of a page has caught.
        let result = catch_unwind(AssertUnwindSafe(|| {
            let open = || (self.open)().and_then(|store| Ok((store.view()?, store))).ok();
            let opened = self.opened.take().or_else(open)?;
            let found = read(&opened.0).ok()?;
            self.opened = Some(opened);
            Some(found)
        }));
        result.ok().flatten()
    }

    /// Returns the keys that can be found, of `count`.
    fn keys(&mut self, count: u64) -> Vec<RowKey> {
        let mut keys = Vec::new();
        for (by_end, is_reversed) in [(false, false), (true, false), (false, true), (true, true)] {
            self.read(|view| match by_end {
                true => {
                    let table = view.txn.open_table(ENDS)?;
                    let all = table.iter()?.map(|item| {
                        let (_, job, claim, slot) = item?.0.value();
                        Ok((job, claim, slot))
                    });
                    collect(all, is_reversed, &mut keys)
                }
                false => collect(Records::read(&view.txn)?.keys()?, is_reversed, &mut keys),
            });
            keys.sort_unstable_by_key(|&(job, claim, slot)| (claim, slot, job));
            keys.dedup();
            if keys.len() as u64 >= count {
                break;
            }
        }
        keys
    }

    fn record(&mut self, key: RowKey) -> Option<Execution> {
        self.read(|view| {
            let records = Records::read(&view.txn)?;
            let value = records.get(key)?;
            let bare = BareRow::decode(key, value.as_ref().map_or(&[], |it| it.value()))?;
            read_output(&records, key, bare, usize::MAX)
        })
    }

    fn copy_records(&mut self, old: &mut Meta, to: &mut Writer<'_>) -> Result<(), HistoryError> {
        let mut keys = self.keys(old.rows);
        if keys.len() as u64 != old.rows {
            old.gap = Gap::upto(old.upto.unwrap_or_default());
        }
        keys.retain(|key| self.is_wanted(LogIndex(key.1)));
        let mut failures = 0;
        for key in keys {
            let is_tried = failures % (1 + failures / FAILURES_MAX).next_power_of_two() == 0;
            match if is_tried { self.record(key) } else { None } {
                Some(execution) => {
                    failures = 0;
                    match self.wanted {
                        Some(_) => to.restore(&execution)?,
                        None => to.put(&execution)?,
                    }
                }
                None => {
                    failures += 1;
                    old.gap.add(key.1, key.1);
                }
            }
        }
        Ok(())
    }

    fn copy_audit_log(&mut self, old: &mut Meta, to: &mut Writer<'_>) -> Result<(), HistoryError> {
        let [mut first, mut last] = [Vec::new(), Vec::new()];
        for (is_reversed, found) in [(false, &mut first), (true, &mut last)] {
            let whole = self.read(|view| {
                let table = view.txn.open_table(AUDIT_ENTRIES)?;
                collect(
                    table.iter()?.map(|item| audit_log::decode(item?.1.value())),
                    is_reversed,
                    found,
                )
            });
            if whole.is_some() {
                break;
            }
        }
        if ((first.len() + last.len()) as u64) < old.audit_entries {
            let end = last.last().map(|it| it.id.claim).or(old.upto).unwrap_or_default();
            old.gap.add(first.last().map_or(0, |it| it.id.claim.0), end.0);
        }
        let found = first.iter().chain(last.iter().rev());
        found.filter(|it| self.is_wanted(it.id.claim)).try_for_each(|it| to.restore_audit_entry(it))
    }

    fn is_wanted(&self, index: LogIndex) -> bool {
        self.wanted.as_ref().is_none_or(|gap| gap.contains(index))
    }
}

/// Adds `items` to `found`, up to the first error.
fn collect<T>(
    mut items: impl DoubleEndedIterator<Item = Result<T, HistoryError>>,
    is_reversed: bool,
    found: &mut Vec<T>,
) -> Result<(), HistoryError> {
    while let Some(item) = if is_reversed { items.next_back() } else { items.next() } {
        found.push(item?);
    }
    Ok(())
}

impl Store {
    /// Fills this new store from the damaged one that `open` returns, and notes the gap. It stays
    /// empty if that cannot be opened at all. A store that has taken the place of the damaged one
    /// earlier gets what that has of its gap, which stays as it is.
    ///
    /// # Errors
    /// If this store cannot be written.
    #[doc(hidden)]
    pub fn salvage(&mut self, open: Open<'_>) -> Result<(), HistoryError> {
        self.salvage_since(open, self.meta.gap.last())
    }

    /// As [`Self::salvage`], for a damaged store that is known to have left the gap. Later damage
    /// may have extended that beyond its end.
    ///
    /// # Errors
    /// If this store cannot be written.
    #[doc(hidden)]
    pub fn salvage_unread(&mut self, open: Open<'_>) -> Result<(), HistoryError> {
        self.salvage_since(open, None)
    }

    fn salvage_since(
        &mut self,
        open: Open<'_>,
        least: Option<LogIndex>,
    ) -> Result<(), HistoryError> {
        let wanted = self.upto().map(|_| self.meta.gap.clone());
        let mut source = Source { open, opened: None, wanted };
        let Some(mut old @ Meta { upto: Some(upto), .. }) = source.read(|it| Ok(it.meta.clone()))
        else {
            return Ok(());
        };
        // A store that is ahead has other names for renamed jobs, and one from before the gap is
        // left from earlier damage.
        if self.upto().is_some() && !(least..=self.upto()).contains(&Some(upto)) {
            return Ok(());
        }
        self.edit(&mut |writer| {
            source.copy_records(&mut old, writer)?;
            source.copy_audit_log(&mut old, writer)
        })?;
        (self.meta.newest, self.meta.dropped_until) = (self.meta.newest.max(old.newest), None);
        match source.wanted {
            Some(_) => self.commit().map(drop),
            None => self.set_gap(upto, old.gap),
        }
    }
}
