//! Local time in a time zone, whose clock can skip forward and go back.
//!
//! In this module, moments are seconds since the Unix epoch, and local times are [`Civil`].
//!
//! **Left out on purpose**
//! - Leap seconds: neither Unix time nor the time zone database contains them.

use chrono::{LocalResult, Offset, TimeZone};
use chrono_tz::Tz;

use super::ScheduleError;
use super::calendar::Civil;
use super::zone_hints::suggest;

/// Interval at which a zone is checked for a change of its offset. Two changes that cancel each
/// other are never closer: the closest ones in the database since 1970 are almost seven days apart.
const PROBE_SECS: i64 = 86_400;

/// Upper limit for the offset from UTC: the widest ones since 1970 are -12 h and +14 h.
const OFFSET_SECS_MAX: i64 = 16 * 3_600;

/// Finds a time zone of the IANA database by its name.
///
/// # Errors
/// If there is no zone of that name. The error suggests one for another case, a city, an offset
/// such as `GMT+1`, or a name of Windows.
pub fn parse_zone(name: &str) -> Result<Tz, ScheduleError> {
    let unknown = |_| ScheduleError::UnknownZone { name: name.to_owned(), near: suggest(name) };
    name.parse().map_err(unknown)
}

/// The clock of a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Clock {
    pub(super) zone: Tz,
}

impl Clock {
    /// Returns the local time at the moment `at`.
    pub(super) fn show(self, at: i64) -> Option<Civil> {
        Some(Civil(at + self.offset(at)?))
    }

    /// Returns the latest local time shown up to the moment `at`. If the clock was set back shortly
    /// before, this is later than the current local time.
    pub(super) fn latest_shown(self, at: i64) -> Option<Civil> {
        let shown = self.show(at)?;
        match self.zone.offset_from_local_datetime(&shown.to_naive()?) {
            LocalResult::Ambiguous(first, _) => {
                let first = shown.0 - seconds(&first);
                if first >= at {
                    return Some(shown);
                }
                let change = self.next_change(first, at)?.unwrap_or(at);
                Some(self.show(change - 1)?.max(shown))
            }
            LocalResult::Single(_) | LocalResult::None => Some(shown),
        }
    }

    /// Returns the first moment at which the clock has reached `civil`. If the clock skips `civil`,
    /// this is the moment of the change.
    pub(super) fn reach(self, civil: Civil) -> Option<i64> {
        match self.zone.offset_from_local_datetime(&civil.to_naive()?) {
            LocalResult::Single(offset) | LocalResult::Ambiguous(offset, _) => {
                Some(civil.0 - seconds(&offset))
            }
            LocalResult::None => {
                let (mut before, mut reached) =
                    (civil.0 - OFFSET_SECS_MAX, civil.0 + OFFSET_SECS_MAX);
                while reached - before > 1 {
                    let middle = before + (reached - before) / 2;
                    if self.show(middle)? < civil {
                        before = middle;
                    } else {
                        reached = middle;
                    }
                }
                Some(reached)
            }
        }
    }

    /// Returns the first moment after `from`, and not after `to`, at which the offset differs from
    /// that at `from`. The outer `None` stands for times outside chrono's range.
    pub(super) fn next_change(self, from: i64, to: i64) -> Option<Option<i64>> {
        let offset = self.offset(from)?;
        let mut same = from;
        while same < to {
            let mut other = (same + PROBE_SECS).min(to);
            if self.offset(other)? == offset {
                same = other;
                continue;
            }
            while other - same > 1 {
                let middle = same + (other - same) / 2;
                if self.offset(middle)? == offset {
                    same = middle;
                } else {
                    other = middle;
                }
            }
            return Some(Some(other));
        }
        Some(None)
    }

    fn offset(self, at: i64) -> Option<i64> {
        let time = chrono::DateTime::from_timestamp(at, 0)?;
        Some(seconds(&self.zone.offset_from_utc_datetime(&time.naive_utc())))
    }
}

fn seconds(offset: &impl Offset) -> i64 {
    i64::from(offset.fix().local_minus_utc())
}
