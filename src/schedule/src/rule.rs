//! A single rule of a [`Schedule`](super::Schedule): a cron expression, an interval, or one time.

use std::fmt;
use std::time::Duration;

use super::cron::Cron;
use super::duration::format_go_duration;
use super::length::iso_text;
use super::recurrence::Recurrence;
use crate::time::Wall;

const SECOND_MICROS: i64 = 1_000_000;

/// A rule that determines scheduled times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// A cron expression, or a time of day on the days of a [`Recurrence`].
    Cron(Cron),
    /// Every `secs` seconds after the anchor; at least 1.
    Every { secs: u64 },
    /// Once, at this time.
    At(Wall),
    /// Once. If the job is stored too late, but by at most `grace_secs` seconds, it runs at once.
    After { at: Wall, grace_secs: u64 },
    /// Never by itself: only a client starts the job.
    Manually,
}

impl Rule {
    /// As [`Schedule::next_after`](super::Schedule::next_after).
    pub(super) fn next_after(&self, after: Wall, anchor: Wall) -> Option<Wall> {
        match self {
            Self::Cron(cron) => cron.next_after(after),
            Self::Every { secs } => next_step(*secs, after, anchor),
            Self::At(at) => Some(*at).filter(|at| *at > after),
            Self::After { at, grace_secs } => {
                once_after(*at, *grace_secs, anchor).filter(|due| *due > after)
            }
            Self::Manually => None,
        }
    }

    /// Returns whether `at` is a scheduled time of this rule.
    pub(super) fn is_due(&self, at: Wall, anchor: Wall) -> bool {
        let before = at.as_micros().checked_sub(1).map(Wall::from_micros);
        before.is_some_and(|before| self.next_after(before, anchor) == Some(at))
    }
}

/// Writes the canonical text: `CRON_TZ=UTC 0 0 2 * * *`, `@every 1h30m0s`, `@at ...`, `@manually`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cron(Cron { fields, clock }) => {
                write!(f, "CRON_TZ={} ", clock.zone.name())?;
                let Some(Recurrence { first, days }) = fields.recurrence else {
                    return write!(f, "{fields}");
                };
                let time = [fields.hours, fields.minutes, fields.seconds];
                let [hour, minute, second] = time.map(|set| set.first().unwrap_or(0));
                write!(f, "@every {days}d from {first} {hour:02}:{minute:02}:{second:02}")
            }
            Self::Every { secs } => {
                write!(f, "@every {}", format_go_duration(Duration::from_secs(*secs)))
            }
            Self::At(at) => write!(f, "@at {at}"),
            Self::After { at, grace_secs } => write!(f, "@after {at} <{}", iso_text(*grace_secs)),
            Self::Manually => f.write_str("@manually"),
        }
    }
}

/// Returns the first time after `after` among `anchor` + k * `secs`, with k from 1.
pub(super) fn next_step(secs: u64, after: Wall, anchor: Wall) -> Option<Wall> {
    assert!(secs > 0, "@every is at least a second");
    let step = i128::from(secs) * i128::from(SECOND_MICROS);
    let gone = i128::from(after.as_micros()) - i128::from(anchor.as_micros());
    let steps = if gone < step { 1 } else { gone / step + 1 };
    let due = i128::from(anchor.as_micros()) + steps * step;
    i64::try_from(due).ok().map(Wall::from_micros)
}

/// Returns the only scheduled time of `@after`. A job that is stored after `at` runs in the next
/// whole second.
fn once_after(at: Wall, grace_secs: u64, anchor: Wall) -> Option<Wall> {
    if anchor < at {
        return Some(at);
    }
    let late = i128::from(anchor.as_micros()) - i128::from(at.as_micros());
    if late > i128::from(grace_secs) * i128::from(SECOND_MICROS) {
        return None;
    }
    let second = anchor.as_micros().div_euclid(SECOND_MICROS).checked_add(1)?;
    second.checked_mul(SECOND_MICROS).map(Wall::from_micros)
}
