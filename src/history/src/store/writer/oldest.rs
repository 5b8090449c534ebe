//! Deletes the records that ended first, many at a time: [`Oldest`].
//!
//! Which record goes is decided after each change, so the result does not depend on how a server
//! groups its changes. But the records leave the tables together, with one pass over each
//! [period](crate::store::records), which costs a fraction of a search for each of them.
//!
//! **Invariants**
//! - Every record that has ended up to `listed_upto` is in `next`, unless it is deleted.
//! - Only the counters of the store leave out the `doomed` records. Whatever else could notice one
//!   in a table calls [`Writer::sweep`] first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use redb::ReadableTable as _;

use super::{Writer, lost};
use crate::id::JobName;
use crate::store::error::HistoryError;
use crate::store::tables::{BareRow, EndKey, RowKey, end_key};
use crate::time::Wall;

/// The number of keys that are read from `ends` at once, besides those with the same end.
const LISTED_MAX: usize = 256;

/// The records that are deleted next, and those that are about to leave the tables.
#[derive(Default)]
pub(super) struct Oldest {
    /// Keys of the records with the earliest ends, the next one to delete last.
    next: Vec<EndKey>,
    listed_upto: Option<i64>,
    doomed: BTreeMap<RowKey, Doomed>,
}

/// A record that counts as deleted.
struct Doomed {
    end: i64,
    job: JobName,
    weight: u64,
    has_output: bool,
}

impl Writer<'_> {
    /// Prepares for a record with this key in `ends`, which may replace a doomed one or be the
    /// oldest.
    pub(super) fn expect(&mut self, (end, job, claim, slot): EndKey) -> Result<(), HistoryError> {
        if Some(end) <= self.oldest.listed_upto {
            (self.oldest.next, self.oldest.listed_upto) = Default::default();
        } else if !self.oldest.doomed.contains_key(&(job, claim, slot)) {
            return Ok(());
        }
        self.sweep()
    }

    /// Returns the record that ended first. Of those with the same end, it is the one that was
    /// created first: `ends` sorts them by the numbers of their jobs, which differ between servers.
    pub(super) fn first_ended(&mut self) -> Result<Option<(EndKey, BareRow)>, HistoryError> {
        loop {
            if self.oldest.next.is_empty() {
                self.list_oldest()?;
            }
            let Some(&first @ (_, job, claim, slot)) = self.oldest.next.last() else {
                return Ok(None);
            };
            let key = (job, claim, slot);
            let row = self.rows.get(key)?.map(|it| BareRow::decode(key, it.value())).transpose()?;
            match row {
                Some(row) if end_key(&row.execution, key) == first => {
                    return Ok(Some((first, row)));
                }
                Some(_) | None if self.ends.get(first)?.is_some() => {
                    return Err(lost("the content"));
                }
                // It was replaced or deleted after it was listed.
                Some(_) | None => self.oldest.next.pop(),
            };
        }
    }

    fn list_oldest(&mut self) -> Result<(), HistoryError> {
        let Oldest { next, listed_upto, .. } = &mut self.oldest;
        let after = listed_upto.map(|end| (end, u64::MAX, u64::MAX, u32::MAX));
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        for item in self.ends.range::<EndKey>((after, Bound::Unbounded))? {
            let key = item?.0.value();
            if next.len() >= LISTED_MAX && Some(key.0) != *listed_upto {
                break;
            }
            *listed_upto = Some(key.0);
            next.push(key);
        }
        next.sort_unstable_by_key(|&(end, _, claim, slot)| Reverse((end, claim, slot)));
        Ok(())
    }

    /// Deletes the record that [`first_ended`](Self::first_ended) has returned.
    pub(super) fn drop_first(&mut self, first: EndKey, row: BareRow) -> Result<(), HistoryError> {
        let ((end, job, claim, slot), weight) = (first, row.weight());
        let (key, details) = ((job, claim, slot), &row.execution.course);
        self.oldest.next.pop();
        self.unsettle(row.execution.id.claim);
        self.meta.dropped_until = self.meta.dropped_until.map(|it| it.max(Wall::from_micros(end)));
        // These have indexes of their own, and take other records with them.
        if details.step.is_some() || details.workflow.is_some() || details.is_kept_as_rerun {
            self.sweep_job(job)?;
            return self.drop_run(key);
        }
        self.meta.rows = self.meta.rows.saturating_sub(1);
        self.meta.bytes = self.meta.bytes.saturating_sub(weight);
        let doomed = Doomed { end, job: row.execution.job, weight, has_output: row.output_len > 0 };
        self.oldest.doomed.insert(key, doomed);
        Ok(())
    }

    /// Sweeps if the job with this number has doomed records.
    pub(super) fn sweep_job(&mut self, job: u64) -> Result<(), HistoryError> {
        match self.oldest.doomed.range((job, 0, 0)..=(job, u64::MAX, u32::MAX)).next() {
            Some(_) => self.sweep(),
            None => Ok(()),
        }
    }

    /// Removes the doomed records from all tables.
    pub(super) fn sweep(&mut self) -> Result<(), HistoryError> {
        let doomed = Vec::from_iter(std::mem::take(&mut self.oldest.doomed));
        let mut ends = Vec::from_iter(doomed.iter().map(|(key, it)| (it.end, key.0, key.1, key.2)));
        ends.sort_unstable();
        let (Some(&first), Some(&last)) = (ends.first(), ends.last()) else { return Ok(()) };
        self.ends.retain_in(first..=last, |key, ()| ends.binary_search(&key).is_err())?;
        self.rows.remove_all(doomed.iter().map(|(key, it)| (*key, it.has_output)))?;
        for of_job in doomed.chunk_by(|a, b| a.0.0 == b.0.0) {
            let bytes = of_job.iter().map(|(_, it)| it.weight).sum();
            self.discount(&of_job[0].1.job, of_job.len() as u64, bytes)?;
        }
        Ok(())
    }
}
