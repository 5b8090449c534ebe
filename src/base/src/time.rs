//! The two clocks: [`Mono`] for timeouts and deadlines, [`Wall`] for schedules, and [`Now`] with
//! both.
//!
//! The modules without I/O never read a clock. A driver reads both clocks once per turn and passes
//! them to `Node` as [`Now`]; the simulator makes up their values.
//!
//! **Invariants**
//! - Every duration and deadline is measured with `Mono`, which never goes back.
//! - `Wall` reaches the replicated state only as the time stamp of a log entry, and as the start
//!   time that a node reports for an execution, which that stamp limits.

use std::cmp::Ordering;
use std::fmt;
use std::num::NonZeroU64;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The smallest step of a clock.
pub const TICK: Duration = Duration::from_micros(1);

/// A point on the node's monotonic clock: microseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono(u64);

impl Mono {
    /// The start of the clock.
    pub const ZERO: Self = Self(0);

    /// Returns the point `micros` microseconds after the start.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the microseconds since the start.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to this point, or zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Mono {
    type Output = Self;

    /// Saturates at the end of the clock, 584,000 years away.
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(micros(duration)))
    }
}

impl Sub<Duration> for Mono {
    type Output = Self;

    /// Saturates at the start of the clock.
    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(micros(duration)))
    }
}

impl fmt::Display for Mono {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// A point in civil time (UTC): microseconds since 1970-01-01T00:00:00 UTC, without leap seconds.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Wall(
    /// Microseconds since `i64::MIN`. That time itself counts as the one after it, so an
    /// `Option<Wall>` takes no more memory than a `Wall`. Each job has five.
    NonZeroU64,
);

impl PartialOrd for Wall {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

// If Rust 1.95 inlines `min` of a `NonZeroU64`, it can turn `None.map(|at| at.min(now))` into the
// earliest time: it passes the zero of `None` on, and still assumes that the result is not zero.
impl Ord for Wall {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }

    #[inline(never)]
    fn min(self, other: Self) -> Self {
        Self(self.0.min(other.0))
    }

    #[inline(never)]
    fn max(self, other: Self) -> Self {
        Self(self.0.max(other.0))
    }
}

impl Wall {
    /// 1970-01-01T00:00:00 UTC.
    pub const EPOCH: Self = Self::from_micros(0);

    /// Returns the time `micros` microseconds after the Unix epoch.
    pub const fn from_micros(micros: i64) -> Self {
        match NonZeroU64::new(micros.abs_diff(i64::MIN)) {
            Some(since) => Self(since),
            None => Self(NonZeroU64::MIN),
        }
    }

    /// Returns the time `secs` seconds after the Unix epoch; saturates.
    pub const fn from_secs(secs: i64) -> Self {
        Self::from_micros(secs.saturating_mul(1_000_000))
    }

    /// Returns the microseconds since the Unix epoch.
    pub const fn as_micros(self) -> i64 {
        i64::MIN.wrapping_add_unsigned(self.0.get())
    }

    /// Returns the whole seconds since the Unix epoch, rounded down.
    pub const fn as_secs(self) -> i64 {
        self.as_micros().div_euclid(1_000_000)
    }

    /// Returns the time from `earlier` to this point, or zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        let micros = self.as_micros().saturating_sub(earlier.as_micros());
        Duration::from_micros(u64::try_from(micros).unwrap_or(0))
    }

    /// Converts to a `chrono` value; `None` outside chrono's range of years.
    pub fn to_utc(self) -> Option<chrono::DateTime<chrono::Utc>> {
        chrono::DateTime::from_timestamp_micros(self.as_micros())
    }

    /// Converts from a `chrono` value, cut to microseconds.
    pub fn from_utc<Tz: chrono::TimeZone>(time: &chrono::DateTime<Tz>) -> Self {
        Self::from_micros(time.timestamp_micros())
    }
}

impl Default for Wall {
    fn default() -> Self {
        Self::EPOCH
    }
}

impl Serialize for Wall {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i64(self.as_micros())
    }
}

impl<'de> Deserialize<'de> for Wall {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        i64::deserialize(deserializer).map(Self::from_micros)
    }
}

impl fmt::Debug for Wall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Wall").field(&self.as_micros()).finish()
    }
}

impl Add<Duration> for Wall {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let micros = i64::try_from(micros(duration)).unwrap_or(i64::MAX);
        Self::from_micros(self.as_micros().saturating_add(micros))
    }
}

impl Sub<Duration> for Wall {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        let micros = i64::try_from(micros(duration)).unwrap_or(i64::MAX);
        Self::from_micros(self.as_micros().saturating_sub(micros))
    }
}

/// Formats as RFC 3339 in UTC, with a fraction of the second if there is one:
/// `2026-11-23T02:00:00Z`.
impl fmt::Display for Wall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to_utc() {
            Some(utc) => {
                write!(f, "{}", utc.to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true))
            }
            None => write!(f, "{}us", self.as_micros()),
        }
    }
}

/// Both clocks, read at the same moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock.
    pub mono: Mono,
    /// The machine's civil clock, which may be wrong and may jump.
    pub wall: Wall,
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_is_shown_as_rfc_3339_in_utc() {
        assert_eq!(Wall::from_secs(0).to_string(), "1970-01-01T00:00:00Z");
        assert_eq!(Wall::from_micros(1_500_000).to_string(), "1970-01-01T00:00:01.500Z");
        assert_eq!(Wall::from_micros(i64::MAX).to_string(), "9223372036854775807us");
    }

    #[test]
    fn wall_keeps_its_value_and_its_order_and_leaves_room_for_none() {
        let micros = [i64::MIN + 1, -1, 0, 1, i64::MAX];
        let walls = micros.map(Wall::from_micros);
        assert!(walls.is_sorted() && walls.map(Wall::as_micros) == micros);
        assert_eq!(Wall::from_micros(i64::MIN), walls[0]);
        assert_eq!(size_of::<Option<Wall>>(), size_of::<i64>());
    }

    #[test]
    fn differences_never_go_below_zero() {
        let (early, late) = (Mono::from_micros(3), Mono::from_micros(10));
        assert_eq!(late.saturating_since(early), Duration::from_micros(7));
        assert_eq!(early.saturating_since(late), Duration::ZERO);
        assert_eq!(Wall::EPOCH.saturating_since(Wall::from_secs(1)), Duration::ZERO);
    }
}
