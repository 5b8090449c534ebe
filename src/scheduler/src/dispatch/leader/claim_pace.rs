//! Slows down the claims of a leader whose execution history is behind: [`ClaimPace`].
//!
//! The pause after a batch depends on its size, so a few jobs are not held up.

use std::time::Duration;

use super::Leader;
use crate::time::Mono;

/// The last batch of claims, and the time that each of them takes.
#[derive(Debug, Default)]
pub(super) struct ClaimPace {
    each: Duration,
    last_at: Mono,
    last_len: u32,
}

impl ClaimPace {
    /// Records a batch of `len` claims.
    pub(super) fn on_batch(&mut self, now: Mono, len: usize) {
        (self.last_at, self.last_len) = (now, u32::try_from(len).unwrap_or(u32::MAX));
    }

    /// Returns the earliest time for the next batch.
    pub(super) fn next_at(&self) -> Mono {
        self.last_at + self.each.saturating_mul(self.last_len)
    }
}

impl Leader {
    /// Sets how long the leader waits after each claim of a scheduled run. It also applies to the
    /// last ones.
    #[doc(hidden)]
    pub fn set_claim_time(&mut self, each: Duration) {
        self.pace.each = each;
    }
}
