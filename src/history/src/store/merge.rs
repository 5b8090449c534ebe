//! Merges the history of another server into a store: [`Import`].
//!
//! Snapshots and repairs follow one rule, by which a [`Gap`] can only shrink: **the other history
//! decides outside its gap, and inside it can only add.** A history at an earlier log entry has
//! missed changes of any record, so all of it counts as its gap. Afterwards the store lacks only
//! what both have lacked.
//!
//! A merge works in place, and the rule holds after each block. So it needs no room for a second
//! copy, and can end anywhere.

use std::cmp::Ordering;
use std::io;

use bytes::Bytes;
use redb::WriteTransaction;

use super::Store;
use super::audit_log::AuditTables;
use super::error::HistoryError;
use super::gap::Gap;
use super::inventory::{Difference, Inventory};
use super::records::{Layout, PERIODS};
use super::rerun_index::{RERUN_COUNTS, RERUNS};
use super::step_index::{STEP_COUNTS, STEPS};
use super::tables::{ENDS, JOBS, Meta, OUTPUTS, ROWS, end_of};
use super::transfer::{
    AUDIT_BLOCK, DIFFERENCES, END, End, Export, HEAD, Head, Key, ROWS_BLOCK, Section, View, bad,
    decode, open_block,
};
use super::writer::Writer;
use crate::codec;
use crate::id::LogIndex;

impl Store {
    /// Replaces this history by that of another server, completely or not at all. If damage has
    /// left a gap in that one, the records that this store has of it stay. The new history is
    /// durable when this returns. `upto` is the value of [`View::upto`] when the blocks were
    /// created.
    ///
    /// # Errors
    /// [`HistoryError::Block`] if the blocks are not a complete history up to `upto`, and
    /// [`HistoryError::NewerFormat`] if a newer version created them; nothing is changed then.
    /// Other errors if reading a block, the backend or the store fails; the store must be opened
    /// again.
    pub fn replace(
        &mut self,
        upto: LogIndex,
        blocks: impl IntoIterator<Item = io::Result<Bytes>>,
    ) -> Result<(), HistoryError> {
        let mut blocks = blocks.into_iter();
        let mut next = || Ok::<_, HistoryError>(blocks.next().transpose()?);
        let missing = || bad("the last blocks are missing");
        let mut merge = Merge::begin(&next()?.ok_or_else(missing)?, upto, None)?;
        let own = (!merge.head.gap.is_empty()).then(|| self.view()).transpose()?;
        let txn = self.db.begin_write()?;
        // Without a gap nothing of this store stays, and whole tables are deleted much faster.
        let (layout, meta) = match own {
            Some(_) => (self.layout, self.meta.clone()),
            None => self.clear(&txn)?,
        };
        let mut writer = Writer::open(&txn, self.limits, layout, meta)?;
        while !merge.take(&mut writer, own.as_ref(), &next()?.ok_or_else(missing)?)? {}
        if next()?.is_some() {
            return Err(bad("there are blocks after the last one"));
        }
        let meta = merge.finish(writer.finish()?);
        self.sync(txn, meta)?;
        self.layout = layout;
        self.check_size(0);
        Ok(())
    }

    /// Deletes all records and audit entries in `txn`. Returns the layout and counters after that.
    fn clear(&self, txn: &WriteTransaction) -> Result<(Option<Layout>, Meta), HistoryError> {
        let layout = self.layout.map(Layout::migrated);
        if let Some(layout) = layout {
            layout.write(txn)?;
            txn.delete_table(PERIODS)?;
        }
        txn.delete_table(JOBS)?;
        txn.delete_table(ROWS)?;
        txn.delete_table(OUTPUTS)?;
        txn.delete_table(ENDS)?;
        txn.delete_table(STEPS)?;
        txn.delete_table(STEP_COUNTS)?;
        txn.delete_table(RERUNS)?;
        txn.delete_table(RERUN_COUNTS)?;
        AuditTables::clear(txn)?;
        let Meta { job_next, owner, limited, .. } = self.meta;
        Ok((layout, Meta { job_next, owner, limited, ..Meta::default() }))
    }

    /// Merges the next block of a history up to `upto`. Returns whether it was the last one, after
    /// which all is durable. No change may be applied between two blocks, and a store that is not
    /// new has to have reached `upto`. The errors are those of [`Store::replace`].
    #[doc(hidden)]
    pub fn import(
        &mut self,
        import: &mut Import,
        upto: LogIndex,
        block: &[u8],
    ) -> Result<bool, HistoryError> {
        let Some(merge) = &mut import.merge else {
            import.merge = Some(Merge::begin(block, upto, Some(&self.meta))?);
            return Ok(false);
        };
        let (own, mut is_last) = (self.view()?, false);
        self.edit(&mut |writer| merge.take(writer, Some(&own), block).map(|it| is_last = it))?;
        drop(own);
        if is_last {
            self.sync(self.db.begin_write()?, merge.finish(self.meta.clone()))?;
            self.check_size(0);
        }
        Ok(is_last)
    }

    /// Returns what this store has next, if the sender of `import` does not know that yet.
    #[doc(hidden)]
    pub fn inventory(&self, import: &mut Import) -> Result<Option<Inventory>, HistoryError> {
        let last = import.merge.as_ref().and_then(|it| it.last.as_ref());
        if import
            .listed_upto
            .as_ref()
            .is_some_and(|it| it.as_ref().is_none_or(|it| Some(it) > last))
        {
            return Ok(None);
        }
        let inventory = self.view()?.inventory(last)?;
        import.listed_upto = Some(inventory.end.clone());
        Ok(Some(inventory))
    }

    /// Fills the gap from `other`, which is not ahead of this store.
    #[doc(hidden)]
    pub fn fill_gap(&mut self, other: &View) -> Result<(), HistoryError> {
        let (mut export, mut import) = (Export::default(), Import::default());
        let upto = other.upto().unwrap_or_default();
        while !self.import(&mut import, upto, &other.next_block(&mut export)?)? {}
        Ok(())
    }
}

/// How far the blocks of a history have been read.
#[derive(Debug, Default)]
pub struct Import {
    /// `None` before the first block.
    merge: Option<Merge>,
    /// The end of the last inventory, once there was one.
    listed_upto: Option<Option<Key>>,
}

impl Import {
    /// Returns whether the first block has said that the history has no gap.
    pub fn is_whole(&self) -> bool {
        self.merge.as_ref().is_some_and(|it| it.head.gap.is_empty())
    }

    /// Returns whether the store has got a record or an audit entry.
    pub fn has_added(&self) -> bool {
        self.merge.as_ref().is_some_and(|it| it.has_added)
    }
}

#[derive(Debug)]
struct Merge {
    /// The first block, with the gap by which the rule goes.
    head: Head,
    /// The gap of the store, unless the other history is newer.
    own_gap: Option<Gap>,
    /// The merged part ends with this key.
    last: Option<Key>,
    read: End,
    has_added: bool,
}

impl Merge {
    /// Reads the first block. `own` are the counters of the store, if that may be up to date.
    fn begin(block: &[u8], upto: LogIndex, own: Option<&Meta>) -> Result<Self, HistoryError> {
        let (HEAD, content) = open_block(block)? else {
            return Err(bad("the first block is missing"));
        };
        let mut head: Head = decode("start of the execution history", content)?;
        if head.upto != Some(upto) {
            return Err(bad("it belongs to another log entry"));
        }
        let own = own.filter(|it| it.upto >= head.upto);
        if let Some(ahead) = own.and_then(|it| it.upto).filter(|it| *it > upto) {
            (head.upto, head.gap) = (Some(ahead), Gap::upto(ahead));
        }
        let own_gap = own.map(|it| it.gap.clone());
        Ok(Self { head, own_gap, last: None, read: End::default(), has_added: false })
    }

    /// Merges a later block. `own` shows the store as it is after `last`, unless it has nothing.
    /// Returns whether it was the last block.
    fn take(
        &mut self,
        writer: &mut Writer<'_>,
        own: Option<&View>,
        block: &[u8],
    ) -> Result<bool, HistoryError> {
        let (kind, mut content) = open_block(block)?;
        if kind == END {
            if self.read != decode::<End>("end of the execution history", content)? {
                return Err(bad("records are missing"));
            }
            return self.advance(writer, own, None).map(|_| true);
        }
        self.read.add_crc(block);
        loop {
            let read = match kind {
                ROWS_BLOCK => {
                    codec::value::read(content).map(|it| (Difference::Record(it.0), it.1))
                }
                AUDIT_BLOCK => {
                    codec::value::read(content).map(|it| (Difference::AuditEntry(it.0), it.1))
                }
                DIFFERENCES => codec::value::read(content),
                _ => return Err(bad("the blocks are out of order")),
            };
            let (difference, rest) = read.map_err(|error| bad(&error.to_string()))?;
            self.take_one(writer, own, difference)?;
            content = rest;
            if content.is_empty() {
                return Ok(false);
            }
        }
    }

    fn take_one(
        &mut self,
        writer: &mut Writer<'_>,
        own: Option<&View>,
        difference: Difference,
    ) -> Result<(), HistoryError> {
        let key = match &difference {
            Difference::Record(it) if it.outcome.is_open() => {
                return Err(bad("an execution has not ended"));
            }
            Difference::Record(it) if end_of(it) > self.head.newest => {
                return Err(bad("a record is newer than its summary says"));
            }
            Difference::Record(it) => (Section::Job(it.job.clone()), it.id),
            Difference::AuditEntry(it) => (Section::AuditLog, it.id),
            Difference::Same(key, _) | Difference::Reached(key) => key.clone(),
        };
        let exists = self.advance(writer, own, Some(&key))?;
        let is_known = !self.head.gap.contains(key.1.claim);
        let decides = is_known || self.own_gap.is_none();
        let adds = !exists && self.own_gap.as_ref().is_some_and(|it| it.contains(key.1.claim));
        match difference {
            Difference::Record(execution) => {
                self.read.add_row(&execution);
                match (decides, adds) {
                    (true, _) => writer.put(&execution)?,
                    (false, true) => writer.restore(&execution)?,
                    (false, false) => return Ok(()),
                }
                self.has_added = true;
            }
            Difference::AuditEntry(entry) => {
                self.read.audit_entries += 1;
                if decides || adds {
                    writer.remove(&key.0, key.1)?;
                    writer.put_audit_entry(&entry)?;
                    self.has_added = true;
                }
            }
            Difference::Same(_, last) => self.last = Some(last.max(key)),
            Difference::Reached(_) if exists && is_known => writer.remove(&key.0, key.1)?,
            Difference::Reached(_) => {}
        }
        Ok(())
    }

    /// Continues at the key `to`, or at the end. The other history has nothing on the way, so what
    /// the store has there is deleted, except in the gap. Returns whether the store has that key.
    fn advance(
        &mut self,
        writer: &mut Writer<'_>,
        own: Option<&View>,
        to: Option<&Key>,
    ) -> Result<bool, HistoryError> {
        if to.is_some() && to <= self.last.as_ref() {
            return Err(bad("the records are out of order"));
        }
        let (after, mut exists) = (std::mem::replace(&mut self.last, to.cloned()), false);
        let Some(own) = own else { return Ok(false) };
        own.keys_after(after.as_ref(), |key, _, _| {
            let order = to.map_or(Ordering::Less, |to| key.cmp(to));
            if order.is_lt() && !self.head.gap.contains(key.1.claim) {
                writer.remove(&key.0, key.1)?;
            }
            exists = order.is_eq();
            Ok(order.is_lt())
        })?;
        Ok(exists)
    }

    /// Returns the counters of the store after the last block.
    fn finish(&self, meta: Meta) -> Meta {
        let Head { upto, newest, gap } = &self.head;
        let gap = self.own_gap.as_ref().map_or_else(|| gap.clone(), |own| own.common(gap));
        let gap_at = if gap == meta.gap { meta.gap_at } else { None };
        // The sender may have other limits.
        let limited = meta.limited.map(|(limits, _)| (limits, upto.unwrap_or_default()));
        let newest = meta.newest.max(*newest);
        Meta { upto: *upto, newest, gap, gap_at, limited, dropped_until: None, ..meta }
    }
}
