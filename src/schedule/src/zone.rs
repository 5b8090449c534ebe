//! One time zone: its offset from UTC at each moment. See [`Zone`].
//!
//! In this module, moments are seconds since the Unix epoch. `None` stands for a moment outside the
//! years that the rules cover.

use std::fmt;
use std::sync::Arc;

use chrono::{DateTime, FixedOffset, NaiveDateTime, Offset, TimeZone};
use chrono_tz::Tz;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::time::Wall;

/// Interval at which a compiled zone is checked for a change of its offset. Two changes that cancel
/// each other are never closer: the closest ones since 1970 are almost seven days apart.
const PROBE_SECS: i64 = 86_400;

/// Upper limit for the offset from UTC in a TZif file.
pub(super) const OFFSET_SECS_MAX: i64 = 26 * 3_600;

/// A time zone under the rules of a cluster. Zones with the same name are equal.
#[derive(Clone)]
#[non_exhaustive]
pub struct Zone {
    rules: Rules,
    past: Option<Arc<PastOffsets>>,
}

/// The source of a zone's offsets.
#[derive(Clone)]
enum Rules {
    /// Release 2025b, which the versions up to 0.4.0 have compiled in.
    Compiled(Tz),
    /// A TZif file, and the name of the zone.
    Tzif(Arc<str>, jiff::tz::TimeZone),
}

/// The offsets that a zone had in a cluster before its rules were replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PastOffsets {
    /// Each offset in seconds, after the moment from which it applies. Sorted by that moment.
    offsets: Vec<(i64, i32)>,
    /// The first moment at which the new rules apply.
    pub(super) until: i64,
}

impl PastOffsets {
    /// Returns the offsets of `zone` from `from` on and before `until`.
    pub(super) fn of(zone: &Zone, from: i64, until: i64) -> Self {
        let changes = std::iter::successors(Some(from), |at| zone.next_change(*at, until - 1)?);
        let offsets = changes.map_while(|at| Some((at, zone.offset(at)?.try_into().ok()?)));
        Self { offsets: offsets.collect(), until }
    }

    fn offset(&self, at: i64) -> Option<i64> {
        let (_, offset) = self.offsets.iter().rfind(|(from, _)| *from <= at)?;
        (at < self.until).then_some(i64::from(*offset))
    }

    /// Returns the first moment after `at` at which one of the offsets begins or ends.
    fn next_edge(&self, at: i64) -> Option<i64> {
        self.offsets.iter().map(|(from, _)| *from).chain([self.until]).find(|edge| *edge > at)
    }
}

impl Zone {
    /// Coordinated Universal Time.
    pub const UTC: Self = Self::compiled(Tz::UTC);

    pub(super) const fn compiled(zone: Tz) -> Self {
        Self { rules: Rules::Compiled(zone), past: None }
    }

    pub(super) fn of_tzif(name: Arc<str>, file: jiff::tz::TimeZone) -> Self {
        Self { rules: Rules::Tzif(name, file), past: None }
    }

    pub(super) fn with_past(self, past: Option<Arc<PastOffsets>>) -> Self {
        Self { past, ..self }
    }

    /// Returns the IANA name.
    pub fn name(&self) -> &str {
        match &self.rules {
            Rules::Compiled(zone) => zone.name(),
            Rules::Tzif(name, _) => name,
        }
    }

    /// Returns the local time at `at`. A time outside the years that the rules cover is in UTC.
    pub fn local(&self, at: Wall) -> DateTime<FixedOffset> {
        let offset = self.offset(at.as_secs()).and_then(|secs| i32::try_from(secs).ok());
        let offset = offset.and_then(FixedOffset::east_opt).unwrap_or_else(|| chrono::Utc.fix());
        at.to_utc().unwrap_or_default().with_timezone(&offset)
    }

    /// Returns the first moment at which the clocks have reached `time`, in whole seconds. If they
    /// skip `time`, this is the moment of the change.
    pub fn first_at(&self, time: NaiveDateTime) -> Option<Wall> {
        self.reach(time.and_utc().timestamp()).map(Wall::from_secs)
    }

    /// Returns the short name of the local time at `at`, such as `CET` or `-07:00`.
    pub fn abbreviation(&self, at: Wall) -> String {
        let name = match &self.rules {
            _ if self.past.as_ref().is_some_and(|past| past.offset(at.as_secs()).is_some()) => None,
            Rules::Compiled(zone) => {
                at.to_utc().map(|at| at.with_timezone(zone).offset().to_string())
            }
            Rules::Tzif(_, file) => Timestamp::from_second(at.as_secs())
                .ok()
                .map(|at| file.to_offset_info(at).abbreviation().to_owned()),
        };
        name.unwrap_or_else(|| self.local(at).offset().to_string())
    }

    /// Returns how many seconds the clocks are ahead of UTC at `at`.
    pub(super) fn offset(&self, at: i64) -> Option<i64> {
        self.past.as_ref().and_then(|past| past.offset(at)).or_else(|| self.rules.offset(at))
    }

    /// As [`Zone::first_at`], for a local time in seconds since 1970.
    pub(super) fn reach(&self, local: i64) -> Option<i64> {
        let mut start = local - OFFSET_SECS_MAX;
        loop {
            let reached = (local - self.offset(start)?).max(start);
            match self.next_change(start, reached)? {
                Some(change) => start = change,
                None => return Some(reached),
            }
        }
    }

    /// Returns the first moment after `from`, and not after `to`, at which the offset differs from
    /// that at `from`. The inner `None` means that there is none.
    pub(super) fn next_change(&self, from: i64, to: i64) -> Option<Option<i64>> {
        let (offset, mut at) = (self.offset(from)?, from);
        loop {
            let edge = self.past.as_ref().and_then(|past| past.next_edge(at));
            let edge = edge.filter(|edge| *edge <= to);
            let Some(next) = self.rules.next_transition(at, edge.unwrap_or(to))?.or(edge) else {
                return Some(None);
            };
            if self.offset(next)? != offset {
                return Some(Some(next));
            }
            at = next;
        }
    }

    /// Returns the first moment from `from` to `to` at which `other` has another offset.
    pub(super) fn first_difference(&self, other: &Self, from: i64, to: i64) -> Option<i64> {
        let mut at = from;
        while self.offset(at) == other.offset(at) {
            let own = self.next_change(at, to)?;
            at = other.next_change(at, own.unwrap_or(to))?.or(own)?;
        }
        Some(at)
    }
}

impl Rules {
    fn offset(&self, at: i64) -> Option<i64> {
        let secs = match self {
            Self::Compiled(zone) => {
                let time = DateTime::from_timestamp(at, 0)?.naive_utc();
                zone.offset_from_utc_datetime(&time).fix().local_minus_utc()
            }
            Self::Tzif(_, file) => file.to_offset(Timestamp::from_second(at).ok()?).seconds(),
        };
        Some(secs.into())
    }

    /// Returns the first moment after `from`, and not after `to`, at which the offset may change.
    fn next_transition(&self, from: i64, to: i64) -> Option<Option<i64>> {
        match self {
            Self::Compiled(Tz::UTC) => Some(None),
            Self::Compiled(_) => self.probe(from, to),
            Self::Tzif(_, file) => {
                let later = file.following(Timestamp::from_second(from).ok()?);
                let next = later.map(|it| it.timestamp().as_second()).next();
                Some(next.filter(|next| from < *next && *next <= to))
            }
        }
    }

    /// Searches for the next change of a zone that does not list its changes.
    fn probe(&self, from: i64, to: i64) -> Option<Option<i64>> {
        let (offset, mut same) = (self.offset(from)?, from);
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
}

impl PartialEq for Zone {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for Zone {}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
