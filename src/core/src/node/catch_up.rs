//! How many late runs a cluster has to make up for, and how fast it does: [`CatchUp`].

use std::collections::VecDeque;
use std::time::Duration;

use crate::time::Mono;

/// Time between two counts of the late runs.
const COUNT_EVERY: Duration = Duration::from_secs(5);

/// The speed is measured over at most this time.
const WINDOW: Duration = Duration::from_secs(60);

/// Maximum number of late jobs to count. The runs of the others are estimated.
pub(super) const COUNTED_MAX: usize = 4_096;

/// Recent numbers of late runs, as one server has counted them.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    counts: VecDeque<(Mono, u64)>,
}

impl CatchUp {
    /// Calls `count` for the number of late runs, if that is due.
    pub(super) fn observe(&mut self, now: Mono, count: impl FnOnce() -> u64) {
        if self.counts.back().is_none_or(|(at, _)| now >= *at + COUNT_EVERY) {
            self.counts.retain(|(at, _)| now <= *at + WINDOW);
            self.counts.push_back((now, count()));
        }
    }

    /// Returns how long the late runs take at the speed since their recent peak; `None` if their
    /// number does not fall.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let &(since, peak) = self.counts.iter().rev().max_by_key(|(_, count)| *count)?;
        let &(now, left) = self.counts.back().filter(|(_, left)| *left > 0)?;
        let took = now.saturating_since(since).as_secs();
        took.saturating_mul(left).checked_div(peak - left).map(Duration::from_secs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_follows_the_speed_since_the_recent_peak() {
        let left = |counts: &[u64]| {
            let mut meter = CatchUp::default();
            for (step, count) in (0..).zip(counts) {
                meter.observe(Mono::ZERO + Duration::from_secs(20 * step), || *count);
            }
            meter.time_left().map(|left| left.as_secs())
        };
        assert_eq!(left(&[0, 500, 1_000]), None);
        assert_eq!(left(&[500, 1_000, 900, 800]), Some(160));
        assert_eq!(left(&[1_000, 800, 800, 800, 800]), None, "it has stalled");
    }
}
