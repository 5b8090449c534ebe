//! Checks a store, compares it with others, and keeps track of its [`Gap`].

use crc32c::{crc32c, crc32c_append};
use redb::{Database, StorageBackend};
use serde::{Deserialize, Serialize};

use super::error::HistoryError;
use super::gap::Gap;
use super::transfer::View;
use super::{CACHE_LEN, Store, audit_log, clear_unfinished};
use crate::codec::encode;
use crate::history::retention::Limits;
use crate::id::{LogIndex, NodeId};

/// Reads all pages that the database in `backend` uses, and compares them with its own checksums,
/// which other reads ignore.
pub fn verify(backend: impl StorageBackend) -> Result<(), HistoryError> {
    clear_unfinished(&backend)?;
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_LEN / 8).set_check_integrity_on_open(true);
    Ok(builder.create_with_backend(backend).map(drop)?)
}

/// A digest of a history. Servers delete records by their own limits, so it covers only those that
/// were created while all had the same, and whose deletion does not depend on older ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    /// A hash of the limits.
    pub limits: u32,
    /// The digest covers what later entries than this one have created.
    pub after: LogIndex,
    /// The digest.
    pub digest: u32,
}

impl View {
    /// Returns a digest of what was created after the entry `after`, or after a later one if need
    /// be; `None` if the history has a gap.
    #[doc(hidden)]
    pub fn summary(&self, after: LogIndex) -> Result<Option<Summary>, HistoryError> {
        let (Some((limits, since)), true) = (self.meta.limited, self.meta.gap.is_empty()) else {
            return Ok(None);
        };
        let (mut after, mut digest) = (after.max(since), 0);
        // Servers that have had the same limits from the beginning have deleted the same records.
        if after > LogIndex::default() {
            after = after.max(self.meta.unsettled);
        }
        self.each_row(&mut |execution| {
            if execution.run().claim.min(execution.id.claim) > after {
                digest = crc32c_append(digest, &encode(execution));
            }
            Ok(())
        })?;
        audit_log::each(&self.txn, &mut |entry| {
            if entry.id.claim > after {
                digest = crc32c_append(digest, &encode(entry));
            }
            Ok(())
        })?;
        Ok(Some(Summary { limits, after, digest }))
    }
}

#[doc(hidden)]
impl Store {
    /// Returns the server that has written the store, if it has left its id.
    pub fn owner(&self) -> Option<NodeId> {
        self.meta.owner
    }

    /// Notes the server and its limits, with the next change.
    pub fn set_owner(&mut self, owner: NodeId) {
        let Limits { rows_per_job, bytes, age } = self.limits;
        let limits = crc32c(&[rows_per_job, bytes, age.as_secs()].map(u64::to_le_bytes).concat());
        self.meta.limited.take_if(|known| known.0 != limits);
        self.meta.limited.get_or_insert((limits, self.meta.upto.unwrap_or_default()));
        self.meta.owner = Some(owner);
    }

    /// Returns what may be missing after damage.
    pub fn gap(&self) -> &Gap {
        &self.meta.gap
    }

    /// Continues after the entry `upto`, durably, and notes that anything before may be missing.
    pub fn distrust(&mut self, upto: LogIndex) -> Result<(), HistoryError> {
        self.set_gap(upto, Gap::upto(upto))
    }

    pub(super) fn set_gap(&mut self, upto: LogIndex, gap: Gap) -> Result<(), HistoryError> {
        let mut meta = self.meta.clone();
        (meta.upto, meta.gap, meta.gap_at) = (Some(upto), gap, None);
        meta.limited = meta.limited.map(|(limits, _)| (limits, upto));
        self.sync(self.db.begin_write()?, meta)
    }

    /// Forgets a gap of which there is no copy, once its records would have been deleted for age.
    pub fn expire_gap(&mut self) {
        let meta = &mut self.meta;
        if !meta.gap.is_empty()
            && meta.rows > 0
            && meta.newest > *meta.gap_at.get_or_insert(meta.newest) + self.limits.age
        {
            (meta.gap, meta.gap_at, meta.dropped_until) = Default::default();
            meta.limited = meta.limited.map(|it| (it.0, meta.upto.unwrap_or_default()));
        }
    }
}
