//! Keeps the leader's log entries small enough to be replicated.
//!
//! A claim or placement names each of its nodes, and its reason can quote the tags of its job. So
//! [`CLAIMS_MAX`] of them can be larger than a frame, which would stop the log for good.

use serde::Serialize;

use super::CLAIMS_MAX;
use crate::codec::with_encoded;
use crate::planted::stress::{Limit, limit};
use crate::state::claim::Claim;

/// Number of bytes from which on an entry gets no more claims or placements. The rest of a frame
/// has room for the largest ones that one job can have.
const ENTRY_LEN_MAX: usize = 2 << 20;

/// The size of a growing list of claims or placements.
#[derive(Default)]
pub(super) struct EntrySize {
    count: usize,
    bytes: usize,
}

impl EntrySize {
    /// Returns whether nothing may be added to `items`, which begins with those of the last call.
    pub(super) fn is_full<T: Serialize>(&mut self, items: &[T]) -> bool {
        self.bytes +=
            items[self.count..].iter().map(|item| with_encoded(item, <[u8]>::len)).sum::<usize>();
        self.count = items.len();
        self.count >= limit(Limit::Claims, CLAIMS_MAX) || self.bytes >= ENTRY_LEN_MAX
    }
}

/// Splits claims into the lists of several log entries.
pub fn in_entries(claims: Vec<Claim>) -> Vec<Vec<Claim>> {
    let (mut entries, mut size) = (Vec::<Vec<Claim>>::new(), EntrySize::default());
    for claim in claims {
        match entries.last_mut().filter(|entry| !size.is_full(entry)) {
            Some(entry) => entry.push(claim),
            None => {
                size = EntrySize::default();
                entries.push(vec![claim]);
            }
        }
    }
    entries
}
