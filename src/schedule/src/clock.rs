//! Local time in a time zone, whose clock can skip forward and go back.
//!
//! In this module, moments are seconds since the Unix epoch, and local times are [`Civil`].
//!
//! **Left out on purpose**
//! - Leap seconds: neither Unix time nor the time zone database contains them.

use chrono_tz::Tz;

use super::ScheduleError;
use super::calendar::Civil;
use super::zone::{OFFSET_SECS_MAX, Zone};
use super::zone_hints::suggest;

/// The most seconds by which a clock can be set back.
const BACK_SECS_MAX: i64 = 2 * OFFSET_SECS_MAX;

/// Finds a time zone of the IANA database by its name. The offsets of the result are those of
/// release 2025b; [`Zones::get`](super::Zones::get) has the ones that are in effect.
///
/// # Errors
/// If there is no zone of that name. The error suggests one for another case, a city, an offset
/// such as `GMT+1`, or a name of Windows.
pub fn parse_zone(name: &str) -> Result<Tz, ScheduleError> {
    let unknown = |_| ScheduleError::UnknownZone { name: name.to_owned(), near: suggest(name) };
    name.parse().map_err(unknown)
}

/// The clock of a time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Clock {
    pub(super) zone: Zone,
}

impl Clock {
    /// Returns the local time at the moment `at`.
    pub(super) fn show(&self, at: i64) -> Option<Civil> {
        Some(Civil(at + self.zone.offset(at)?))
    }

    /// Returns the latest local time shown up to the moment `at`. If the clock was set back shortly
    /// before, this is later than the current local time.
    pub(super) fn latest_shown(&self, at: i64) -> Option<Civil> {
        let (mut latest, mut from) = (self.show(at)?, at - BACK_SECS_MAX);
        while let Some(change) = self.next_change(from, at)? {
            (latest, from) = (latest.max(self.show(change - 1)?), change);
        }
        Some(latest)
    }

    /// Returns whether the clock is set back after the moment `at`, so that it shows the local time
    /// of that moment again.
    pub(super) fn shows_again(&self, at: i64) -> Option<bool> {
        let (shown, mut from) = (self.show(at)?, at);
        while let Some(change) = self.next_change(from, at + BACK_SECS_MAX)? {
            if self.show(change)? <= shown {
                return Some(true);
            }
            from = change;
        }
        Some(false)
    }

    /// Returns the first moment at which the clock has reached `civil`. If the clock skips `civil`,
    /// this is the moment of the change.
    pub(super) fn reach(&self, civil: Civil) -> Option<i64> {
        self.zone.reach(civil.0)
    }

    /// Returns the first moment after `from`, and not after `to`, at which the offset differs from
    /// that at `from`. The outer `None` stands for times outside the range of the rules.
    pub(super) fn next_change(&self, from: i64, to: i64) -> Option<Option<i64>> {
        self.zone.next_change(from, to)
    }
}
