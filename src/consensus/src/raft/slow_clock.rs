//! The clock that openraft sees, which can run slower than the node's: [`SlowClock`].
//!
//! openraft reads its timeouts once, at its start. To lengthen them while it runs, the engine
//! slows down this clock. A timer that is half over stays half over, so a change neither ends a
//! lease nor starts an election. Safety does not depend on it: no read is answered by a lease.

use std::collections::VecDeque;

/// Number of changes of speed that are remembered. Earlier times are converted approximately.
const CHANGES_MAX: usize = 32;

/// Converts between the node's time and openraft's, both in nanoseconds.
#[derive(Debug)]
pub(super) struct SlowClock {
    current: Period,
    /// Earlier periods, newest first.
    earlier: VecDeque<Period>,
}

/// A period in which the slow clock advances by `ticks` while the real one advances by `per`.
#[derive(Clone, Copy, Debug)]
struct Period {
    real: u64,
    slow: u64,
    ticks: u64,
    per: u64,
}

impl SlowClock {
    /// Returns a clock that shows the real time.
    pub(super) fn new() -> Self {
        Self { current: Period { real: 0, slow: 0, ticks: 1, per: 1 }, earlier: VecDeque::new() }
    }

    /// Lets the clock run at `ticks / per` of the real speed from the time `real` on.
    pub(super) fn set_speed(&mut self, real: u64, ticks: u32, per: u32) {
        let (ticks, per) = (ticks.max(1).into(), per.max(1).into());
        let period = Period { real, slow: self.slow(real), ticks, per };
        self.earlier.push_front(std::mem::replace(&mut self.current, period));
        self.earlier.truncate(CHANGES_MAX);
    }

    /// Returns what the clock shows at the time `real`.
    pub(super) fn slow(&self, real: u64) -> u64 {
        let period = self.period(|period| period.real <= real);
        match real.checked_sub(period.real) {
            Some(since) => period.slow + since.saturating_mul(period.ticks) / period.per,
            None => period.slow.saturating_sub(period.real - real),
        }
    }

    /// Returns the first real time at which the clock shows `slow`, if its speed stays the same.
    pub(super) fn real(&self, slow: u64) -> u64 {
        let period = self.period(|period| period.slow <= slow);
        match slow.checked_sub(period.slow) {
            Some(since) => {
                period.real.saturating_add(since.saturating_mul(period.per).div_ceil(period.ticks))
            }
            None => period.real.saturating_sub(period.slow - slow),
        }
    }

    /// Returns how far the clock advances in a real time of `span`, at its present speed.
    pub(super) fn advance_in(&self, span: u64) -> u64 {
        span.saturating_mul(self.current.ticks) / self.current.per
    }

    /// Returns the newest period that has begun, or else the oldest one.
    fn period(&self, has_begun: impl Fn(&Period) -> bool) -> Period {
        if has_begun(&self.current) {
            return self.current;
        }
        let found = self.earlier.iter().find(|period| has_begun(period));
        *found.or(self.earlier.back()).unwrap_or(&self.current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_before_and_after_a_change_keep_their_own_speed() {
        let mut clock = SlowClock::new();
        clock.set_speed(100, 1, 4);
        assert_eq!(clock.advance_in(1_000), 250);
        clock.set_speed(500, 2, 2);
        let (real, slow) = ([50, 100, 300, 500, 600], [50, 100, 150, 200, 300]);
        assert_eq!(real.map(|real| clock.slow(real)), slow);
        assert_eq!(slow.map(|slow| clock.real(slow)), real);
    }

    #[test]
    fn a_timer_is_due_when_the_node_wakes_for_it() {
        let mut clock = SlowClock::new();
        for change in 1..100_u32 {
            let now = u64::from(change) * 1_009;
            clock.set_speed(now, 3, 3 + change % 8);
            for deadline in (1..50).map(|ahead| clock.slow(now) + ahead) {
                let wakes = clock.real(deadline);
                assert!(clock.slow(wakes) >= deadline && clock.slow(wakes - 1) < deadline);
            }
        }
        assert!((0..3_000).map(|step| clock.slow(step * 37)).is_sorted(), "forgotten periods too");
    }
}
