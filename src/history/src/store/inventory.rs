//! Lets a transfer leave out what its receiver has: [`Inventory`].
//!
//! The receiver lists the ids and checksums of its next records, and the sender answers with the
//! [`Difference`]s. So a repair costs only what is missing, and a transfer that was interrupted
//! continues with any server, also after a restart.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use crc32c::crc32c;
use serde::{Deserialize, Serialize};

use super::audit_log;
use super::error::HistoryError;
use super::page::read_output;
use super::transfer::{DIFFERENCES, Export, Key, OpenBlock, Section, View, last_audit_entry};
use crate::codec::encode;
use crate::history::audit_entry::AuditEntry;
use crate::id::ExecutionId;
use crate::model::execution::Execution;
use crate::planted::stress::{Limit, limit};

/// Approximate size of an inventory in bytes. It fits into one frame between two heartbeats.
const INVENTORY_LEN: usize = 30 << 10;

/// Approximate size of an id with its checksum.
const ITEM_LEN: usize = 12;

/// The records and audit entries that a store has, from some position of a transfer on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Ids and checksums, in the order of a transfer.
    sections: Vec<(Section, Vec<(ExecutionId, u32)>)>,
    /// The last listed key, if the store has more after it.
    pub(super) end: Option<Key>,
}

/// An item of a block of differences. The sender has nothing between two of them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Difference {
    Record(Box<Execution>),
    AuditEntry(Box<AuditEntry>),
    /// The receiver has the same as the sender, from the first of these keys to the second.
    Same(Key, Key),
    /// The sender has nothing else up to this key, with which the inventory ends.
    Reached(Key),
}

/// Reads a record with its output, or an audit entry.
type Read<'a> = Box<dyn FnOnce() -> Result<Difference, HistoryError> + 'a>;

impl View {
    /// Passes the key and the checksum of everything after `after` to `take`, until it returns
    /// false. The checksum is that of today's encoding, since older versions have stored others.
    pub(super) fn keys_after(
        &self,
        after: Option<&Key>,
        mut take: impl FnMut(Key, u32, Read<'_>) -> Result<bool, HistoryError>,
    ) -> Result<(), HistoryError> {
        let wants_more = self.bare_rows_after(after, &mut |rows, place, bare| {
            let key = (Section::Job(bare.execution.job.clone()), bare.execution.id);
            let sum = bare.checksum();
            let read = move || read_output(rows, place, bare, usize::MAX);
            take(key, sum, Box::new(|| Ok(Difference::Record(Box::new(read()?)))))
        })?;
        if !wants_more {
            return Ok(());
        }
        audit_log::each_encoded(&self.txn, last_audit_entry(after), &mut |id, bytes| {
            let entry = Box::new(audit_log::decode_checked(bytes)?);
            let sum = crc32c(&encode(&entry));
            take((Section::AuditLog, id), sum, Box::new(|| Ok(Difference::AuditEntry(entry))))
        })
    }

    pub(super) fn inventory(&self, after: Option<&Key>) -> Result<Inventory, HistoryError> {
        let (mut inventory, mut len) = (Inventory::default(), 0);
        self.keys_after(after, |(section, id), sum, _| {
            len += ITEM_LEN;
            if len >= limit(Limit::BlockBytes, INVENTORY_LEN).min(INVENTORY_LEN) {
                inventory.end = Some((section.clone(), id));
            }
            match inventory.sections.last_mut() {
                Some((last, items)) if *last == section => items.push((id, sum)),
                Some(_) | None => {
                    len += encode(&section).len();
                    inventory.sections.push((section, vec![(id, sum)]));
                }
            }
            Ok(inventory.end.is_none())
        })?;
        Ok(inventory)
    }

    /// Returns the next block of an export that has begun, without what `inventory` lists.
    #[doc(hidden)]
    pub fn next_differences(
        &self,
        export: &mut Export,
        inventory: &Inventory,
    ) -> Result<Bytes, HistoryError> {
        let listed: BTreeMap<Key, u32> = (inventory.sections.iter())
            .flat_map(|(section, items)| items.iter().map(|it| ((section.clone(), it.0), it.1)))
            .collect();
        let follows = |last: &Key, key: &Key| {
            let next = listed.range((Bound::Excluded(last), Bound::Unbounded)).next();
            next.is_some_and(|it| it.0 == key)
        };
        let (mut open, mut same) = (OpenBlock::new(DIFFERENCES), None::<(Key, Key)>);
        let close = |open: &mut OpenBlock, same: Option<(Key, Key)>| {
            same.into_iter().for_each(|it| open.extend(&encode(&Difference::Same(it.0, it.1))));
        };
        let Export { last, end, .. } = export;
        let listed_upto = inventory.end.as_ref().filter(|it| Some(*it) > last.as_ref());
        self.keys_after(last.clone().as_ref(), |key, sum, read| {
            if let Some(upto) = listed_upto.filter(|it| key > **it) {
                close(&mut open, same.take());
                if last.replace(upto.clone()).as_ref() != Some(upto) {
                    open.extend(&encode(&Difference::Reached(upto.clone())));
                }
                return Ok(false);
            }
            let is_same = listed.get(&key) == Some(&sum);
            close(&mut open, same.take_if(|it| !is_same || !follows(&it.1, &key)));
            if is_same {
                same = Some((same.take().map_or_else(|| key.clone(), |it| it.0), key.clone()));
            } else {
                let difference = read()?;
                if !open.push(&encode(&difference)) {
                    return Ok(false);
                }
                match &difference {
                    Difference::Record(execution) => end.add_row(execution),
                    Difference::AuditEntry(_) => end.audit_entries += 1,
                    Difference::Same(..) | Difference::Reached(_) => {}
                }
            }
            *last = Some(key);
            Ok(true)
        })?;
        close(&mut open, same);
        Ok(open.finish(end).unwrap_or_else(|| export.finish()))
    }
}
