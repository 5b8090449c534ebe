//! Decides when openraft's election timer runs: [`ElectionTimer`].
//!
//! The timer is stopped
//!
//! - while the server is in doubt about its log;
//! - while it hears a leader. After an early election has ended the lease of a leader that then
//!   comes back, openraft would wait only for its timeout, which is hardly longer than the interval
//!   of the heartbeats;
//! - while it syncs a vote, and with slow syncs for a while afterwards. The other side of an
//!   election has to sync too: a voter before it answers, and the winner before its first
//!   heartbeat. Syncs can take seconds, far longer than any election timeout. Without this wait,
//!   each election would be ended by the next one. Meanwhile the server also answers no pre-vote.
//!   So the next election begins when a quorum has waited, not when the fastest server has.

use std::time::Duration;

use crate::time::Mono;

/// Writes that take less than this are covered by the election timeout.
pub(super) const SLOW_WRITE: Duration = Duration::from_millis(50);

/// After a vote, a server waits for as long as this many of its own writes take, and at random for
/// up to one more. A vote is synced twice, and may have to wait for an earlier write.
const WRITES_AWAITED: u32 = 2;

/// Longest such wait.
const WAIT_MAX: Duration = Duration::from_secs(8);

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct ElectionTimer {
    pub(super) is_stopped: bool,
    /// The end of the wait after the last vote.
    waits_until: Mono,
    /// The time at which the last write began.
    flushed_at: Mono,
    /// Set from the end of a write to the next run: whether the write had a vote.
    persisted: Option<bool>,
    /// How long the write before that one took.
    earlier_write: Duration,
}

impl ElectionTimer {
    /// Records that a write begins.
    pub(super) fn on_flush(&mut self, now: Mono) {
        self.flushed_at = now;
    }

    /// Records that the write is durable.
    pub(super) fn on_persisted(&mut self, has_vote: bool) {
        self.persisted = Some(has_vote);
    }

    /// Measures the write that has become durable since the last run, if there is one.
    pub(super) fn time_write(&mut self, now: Mono, draw: impl FnOnce() -> u64) {
        let Some(has_vote) = self.persisted.take() else { return };
        let took = now.saturating_since(self.flushed_at);
        // A disk that has hung once says nothing about the next sync.
        let usual = took.min(std::mem::replace(&mut self.earlier_write, took));
        if has_vote && usual >= SLOW_WRITE {
            let spread = usual * (draw() % 1_000) as u32 / 1_000;
            self.waits_until = now + (usual * WRITES_AWAITED).min(WAIT_MAX) + spread.min(WAIT_MAX);
        }
    }

    /// Returns the end of the wait after the last vote, if it lies ahead.
    pub(super) fn poll_timeout(&self, now: Mono) -> Option<Mono> {
        (now < self.waits_until).then_some(self.waits_until)
    }
}
