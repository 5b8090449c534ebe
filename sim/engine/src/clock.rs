//! The clocks of one machine, which may be wrong: [`Clock`].

use std::time::Duration;

use cronclave_core::time::{Mono, Now, Wall};

/// 2026-11-23T02:00:00Z, the start of every simulation.
pub(crate) const BEGIN: Wall = Wall::from_secs(1_795_399_200);

/// Monotonic clocks do not start at zero, as in production.
pub(crate) const MONO_BEGIN: Mono = Mono::from_micros(1_000_000);

/// The drift that leases tolerate according to the manual, in parts in a million.
const LEASE_DRIFT_MAX: i32 = 100_000;

/// Returns the true wall-clock time at a time of the simulation.
pub(crate) fn true_wall(at: Mono) -> Wall {
    BEGIN + at.saturating_since(MONO_BEGIN)
}

/// Returns the time since the start of the run, as plans count it.
pub(crate) fn since_begin(at: Mono) -> Mono {
    Mono::ZERO + at.saturating_since(MONO_BEGIN)
}

/// A monotonic clock that may run fast or slow, and a wall clock that may also be wrong.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// By how many parts in a million both run fast.
    drift: i32,
    /// When the drift last changed, and what the monotonic clock showed then.
    since: Mono,
    shown: Mono,
    /// How far the wall clock is ahead of the start of the simulation plus the monotonic clock, in
    /// microseconds.
    ahead: i64,
    /// The same without faults.
    skew: i64,
    /// Until when they have last been too slow, and too fast, for a lease.
    unfit_until: [Option<Mono>; 2],
}

impl Clock {
    /// Creates clocks that show the true time, except for `skew` microseconds.
    pub(crate) fn new(skew: i64) -> Self {
        Self {
            drift: 0,
            since: MONO_BEGIN,
            shown: MONO_BEGIN,
            ahead: skew,
            skew,
            unfit_until: [None; 2],
        }
    }

    /// Returns the monotonic clock at a true time.
    pub(crate) fn mono(&self, at: Mono) -> Mono {
        let passed = i128::from(at.as_micros()) - i128::from(self.since.as_micros());
        let run = passed * i128::from(1_000_000 + self.drift) / 1_000_000;
        Mono::from_micros(saturate(i128::from(self.shown.as_micros()) + run))
    }

    /// Returns both clocks at a true time.
    pub(crate) fn now(&self, at: Mono) -> Now {
        let mono = self.mono(at);
        let wall = (BEGIN + mono.saturating_since(MONO_BEGIN)).as_micros();
        Now { mono, wall: Wall::from_micros(wall.saturating_add(self.ahead)) }
    }

    /// Returns the true time at which the monotonic clock shows `shown`, at most a microsecond
    /// late. A clock that is stopped never does.
    pub(crate) fn when(&self, shown: Mono) -> Mono {
        let rate = i128::from(1_000_000 + self.drift);
        if rate == 0 {
            return Mono::from_micros(u64::MAX);
        }
        let run = i128::from(shown.as_micros()) - i128::from(self.shown.as_micros());
        let passed = (run * 1_000_000).div_euclid(rate) + i128::from(run * 1_000_000 % rate != 0);
        Mono::from_micros(saturate(i128::from(self.since.as_micros()) + passed))
    }

    /// Makes the wall clock jump.
    pub(crate) fn jump(&mut self, by: i64) {
        self.ahead = self.ahead.saturating_add(by);
    }

    /// Moves the wall clock, and the time to which it is corrected, by `by` microseconds.
    pub(crate) fn shift(&mut self, by: i64) {
        self.jump(by);
        self.skew = self.skew.saturating_add(by);
    }

    /// Makes both clocks run fast by this many parts in a million.
    pub(crate) fn set_drift(&mut self, at: Mono, ppm: i32) {
        if self.drift.abs() > LEASE_DRIFT_MAX {
            self.unfit_until[usize::from(self.drift > 0)] = Some(at);
        }
        self.shown = self.mono(at);
        self.since = at;
        self.drift = ppm;
    }

    /// Stops both clocks until they are corrected.
    pub(crate) fn stop(&mut self, at: Mono) {
        self.set_drift(at, -1_000_000);
    }

    /// Corrects the wall clock and ends the drift. The monotonic clock keeps its value.
    pub(crate) fn set_right(&mut self, at: Mono) {
        self.set_drift(at, 0);
        let fast = i128::from(self.shown.as_micros()) - i128::from(self.since.as_micros());
        self.ahead = self.skew.saturating_sub(i64::try_from(fast).unwrap_or(i64::MAX));
    }

    /// Returns how far the wall clock is off the true time.
    pub(crate) fn off(&self, at: Mono) -> Duration {
        let shown = self.now(at).wall;
        let is = true_wall(at);
        shown.saturating_since(is).max(is.saturating_since(shown))
    }

    /// Returns whether the clocks have stood still, or been too slow for a lease, since then.
    pub(crate) fn was_too_slow_since(&self, since: Mono) -> bool {
        self.drift < -LEASE_DRIFT_MAX || self.unfit_until[0] >= Some(since)
    }

    /// Returns whether the clocks have been too fast for a lease since a true time.
    pub(crate) fn was_too_fast_since(&self, since: Mono) -> bool {
        self.drift > LEASE_DRIFT_MAX || self.unfit_until[1] >= Some(since)
    }

    /// Returns whether the clocks run fast or slow.
    pub(crate) fn drifts(&self) -> bool {
        self.drift != 0
    }
}

fn saturate(micros: i128) -> u64 {
    u64::try_from(micros.max(0)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Mono {
        MONO_BEGIN + SECOND * seconds
    }

    #[test]
    fn a_clock_that_runs_fast_is_ahead_and_its_deadlines_come_early() {
        let mut clock = Clock::new(0);
        clock.set_drift(at(10), 100_000);
        assert_eq!(clock.mono(at(20)), at(21));
        assert_eq!(clock.when(at(21)), at(20));
        assert_eq!(clock.when(clock.mono(at(15)) + Duration::from_micros(1)).as_micros(), {
            at(15).as_micros() + 1
        });
        assert_eq!(clock.off(at(20)), SECOND);
        clock.set_right(at(20));
        assert_eq!((clock.mono(at(20)), clock.off(at(30))), (at(21), Duration::ZERO));
    }

    #[test]
    fn a_jump_moves_the_civil_clock_alone() {
        let mut clock = Clock::new(5_000);
        clock.jump(-3_600_000_000);
        assert_eq!(clock.mono(at(3)), at(3));
        assert_eq!(clock.off(at(3)), SECOND * 3_600 - Duration::from_micros(5_000));
        clock.set_right(at(4));
        assert_eq!(clock.off(at(4)), Duration::from_micros(5_000));
    }

    #[test]
    fn clocks_that_stood_still_go_on_and_the_civil_one_is_right_then() {
        let mut clock = Clock::new(0);
        clock.stop(at(10));
        assert_eq!((clock.mono(at(3_610)), clock.off(at(3_610))), (at(10), SECOND * 3_600));
        assert_eq!(clock.when(at(11)).as_micros(), u64::MAX);
        clock.set_right(at(3_610));
        assert_eq!((clock.mono(at(3_611)), clock.off(at(3_611))), (at(11), Duration::ZERO));
    }

    #[test]
    fn a_deadline_is_never_early_by_the_clock_itself() {
        for ppm in [-300_000, -7, 0, 3, 999_999] {
            let mut clock = Clock::new(0);
            clock.set_drift(at(1), ppm);
            for micros in [1, 2, 3, 1_000, 123_457] {
                let deadline = clock.mono(at(2)) + Duration::from_micros(micros);
                assert!(clock.mono(clock.when(deadline)) >= deadline, "{ppm} {micros}");
            }
        }
    }
}
