//! The filters of references that move and format a date: `|offset=-1d`, `|utc`, `|format=%Y%m%d`.

use std::fmt::Write;

use chrono::{
    DateTime, FixedOffset, Months, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, TimeDelta,
    Timelike,
};

use super::values::Quoted;
use crate::schedule::Zone;
use crate::time::Wall;

/// The most years in each unit of an offset, so that a year keeps its four digits.
const OFFSET_YEARS_MAX: i64 = 100;

/// The letters after `%` in a format. Those for numbers can have a `-` before them.
const NUMBERS: &str = "YymdHIMSjGVUWuwq";
const OTHERS: &str = "aAbBpFTsz";

/// The signs that a format can have. With others, a date would not be harmless in any text.
const SIGNS: &str = " -_./:+,=";

/// The filters of one reference. They apply in the order of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DateFilters<'a> {
    offset: Option<Offset>,
    is_utc: bool,
    pub(super) format: Option<&'a str>,
}

/// Months and days move the date and keep the local time. Seconds are elapsed time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Offset {
    months: i64,
    days: i64,
    seconds: i64,
}

impl<'a> DateFilters<'a> {
    /// Adds a filter. The error continues a sentence about the reference.
    pub(super) fn add(&mut self, filter: &'a str) -> Result<(), String> {
        let (name, value) = filter.split_once('=').unwrap_or((filter, ""));
        let is_twice = match (name.trim().to_ascii_lowercase().as_str(), value.trim()) {
            ("offset", text) => {
                let offset = Offset::read(text).ok_or_else(|| format!(
                    "has no valid offset: use y, mo, w, d, h, min and s, as in -1d or +1mo-1d, up \
                     to {OFFSET_YEARS_MAX} years"
                ))?;
                self.offset.replace(offset).is_some()
            }
            ("format", text) => self.format.replace(checked_format(text)?).is_some(),
            ("utc", "") => std::mem::replace(&mut self.is_utc, true),
            _ => {
                let known = "|json, |raw, |offset=, |utc, |format= or |or=";
                return Err(format!("has an unknown filter: use {known}"));
            }
        };
        if is_twice { Err(format!("has the filter {} twice", name.trim())) } else { Ok(()) }
    }

    /// Returns whether the format shows a time of day.
    pub(super) fn shows_time(&self) -> bool {
        let mut fields = self.format.unwrap_or_default().split('%').skip(1);
        fields.any(|it| it.trim_start_matches('-').starts_with(|c| "HIMSpTs".contains(c)))
    }

    /// Applies the filters to a date, or to a time in RFC 3339. Without a format the result has the
    /// form of `text`, or is a date if `wants_date` is set. Without a zone, a time keeps its
    /// offset.
    pub(super) fn apply(
        &self,
        text: &str,
        wants_date: bool,
        zone: Option<&Zone>,
    ) -> Result<String, String> {
        let date = text.trim().parse::<NaiveDate>().ok();
        let time = match date {
            Some(date) => zone.and_then(|zone| in_zone(date.and_time(NaiveTime::MIN), zone)),
            None => DateTime::parse_from_rfc3339(text.trim())
                .ok()
                .map(|it| zone.map_or(it, |zone| zone.local(Wall::from_utc(&it)))),
        };
        let wrong = || {
            format!("{} is not a date such as 2026-12-24, or a time in RFC 3339", Quoted::new(text))
        };
        // A day without a midnight begins later, and that must not carry over to other days.
        let start = date.map(|date| date.and_time(NaiveTime::MIN));
        let time = time
            .and_then(|it| {
                self.offset.unwrap_or_default().moved(it, start.unwrap_or(it.naive_local()), zone)
            })
            .ok_or_else(wrong)?;
        let time = if self.is_utc { time.to_utc().fixed_offset() } else { time };
        let Some(format) = self.format.or((wants_date || date.is_some()).then_some("%F")) else {
            return Ok(time.to_rfc3339_opts(SecondsFormat::AutoSi, true));
        };
        let mut shown = String::new();
        write!(shown, "{}", time.format(format)).map_err(|_| wrong())?;
        Ok(shown)
    }
}

/// Returns whether `text` has no offset, or the one that `zone` has at that time.
pub(super) fn is_local_time(text: &str, zone: &Zone) -> bool {
    let time = DateTime::parse_from_rfc3339(text.trim()).ok();
    time.is_none_or(|it| zone.local(Wall::from_utc(&it)).offset() == it.offset())
}

fn checked_format(format: &str) -> Result<&str, String> {
    let mut parts = format.split('%');
    let is_text = |text: &str| text.chars().all(|c| c.is_alphanumeric() || SIGNS.contains(c));
    let is_field = |part: &str| {
        let number = part.strip_prefix('-').unwrap_or(part).strip_prefix(|c| NUMBERS.contains(c));
        let other = part.strip_prefix(|c| OTHERS.contains(c)).or(part.strip_prefix(":z"));
        number.or(other).is_some_and(is_text)
    };
    if format.contains('%') && parts.next().is_some_and(is_text) && parts.all(is_field) {
        return Ok(format);
    }
    Err(format!(
        "has no valid format: use % with one of {NUMBERS}{OTHERS}, as in %Y%m%d, and between \
         them letters, digits, spaces or{SIGNS}"
    ))
}

/// Returns the first moment with this local time. If the clocks skip it, that is the moment of the
/// change, or the second before it if the change ends the day.
fn in_zone(local: NaiveDateTime, zone: &Zone) -> Option<DateTime<FixedOffset>> {
    let first = zone.first_at(local)?;
    let is_next_day = zone.local(first).date_naive() > local.date();
    zone.local(Wall::from_secs(first.as_secs() - i64::from(is_next_day)))
        .with_nanosecond(local.nanosecond())
}

impl Offset {
    /// Reads numbers with units. A sign holds until the next one. `m` could be months or minutes.
    fn read(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase().replace(' ', "");
        let (mut rest, mut sign, mut offset) = (text.as_str(), 1, Self::default());
        loop {
            if let Some(after) = rest.strip_prefix(['+', '-']) {
                (sign, rest) = (if rest.starts_with('-') { -1 } else { 1 }, after);
            }
            let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
            rest = after.trim_start_matches(|c: char| c.is_ascii_lowercase());
            let (sum, factor, per_year) = match &after[..after.len() - rest.len()] {
                "y" | "year" | "years" => (&mut offset.months, 12, 12),
                "mo" | "month" | "months" => (&mut offset.months, 1, 12),
                "w" | "week" | "weeks" => (&mut offset.days, 7, 366),
                "d" | "day" | "days" => (&mut offset.days, 1, 366),
                "h" | "hour" | "hours" => (&mut offset.seconds, 3_600, 366 * 86_400),
                "min" | "minute" | "minutes" => (&mut offset.seconds, 60, 366 * 86_400),
                "s" | "second" | "seconds" => (&mut offset.seconds, 1, 366 * 86_400),
                _ => return None,
            };
            *sum += sign * factor * i64::from(number.parse::<u32>().ok()?);
            if sum.abs() > OFFSET_YEARS_MAX * per_year {
                return None;
            }
            if rest.is_empty() {
                return Some(offset);
            }
        }
    }

    /// Moves `time`. Months and days count from `local`.
    fn moved(
        self,
        mut time: DateTime<FixedOffset>,
        local: NaiveDateTime,
        zone: Option<&Zone>,
    ) -> Option<DateTime<FixedOffset>> {
        if (self.months, self.days) != (0, 0) {
            let months = Months::new(u32::try_from(self.months.abs()).ok()?);
            let local = match self.months < 0 {
                true => local.checked_sub_months(months)?,
                false => local.checked_add_months(months)?,
            };
            let local = local.checked_add_signed(TimeDelta::days(self.days))?;
            time = match zone {
                Some(zone) => in_zone(local, zone)?,
                None => local.and_local_timezone(*time.offset()).single()?,
            };
        }
        let time = time.checked_add_signed(TimeDelta::seconds(self.seconds))?;
        Some(zone.map_or(time, |zone| zone.local(Wall::from_utc(&time))))
    }
}

#[cfg(test)]
mod tests {
    use crate::executors::references::{Kinds, at_start};
    use crate::schedule::Zones;

    fn value(zone: &str, text: &str, reference: &str) -> Result<String, String> {
        let reference = format!("${{{reference}}}");
        at_start(&reference, Kinds::ALL)
            .unwrap()?
            .filtered(text, &Zones::built_in().get_or_utc(zone))
    }

    #[test]
    fn days_keep_the_local_time_and_hours_are_elapsed_time() {
        for (text, reference, right) in [
            ("2026-03-30T00:30:00+02:00", "run:date|offset=-1d", "2026-03-29"),
            ("2026-03-30T00:30:00+02:00", "run:time|offset=-1d", "2026-03-29T00:30:00+01:00"),
            ("2026-03-30T00:30:00+02:00", "run:time|offset=-24h", "2026-03-28T23:30:00+01:00"),
            ("2026-03-30T02:30:00+02:00", "run:time|offset=-1d", "2026-03-29T03:00:00+02:00"),
            ("2026-10-26T02:30:00+01:00", "run:time|offset=-1d", "2026-10-25T02:30:00+02:00"),
            ("2026-10-25T02:30:00+01:00", "run:time|offset=1min", "2026-10-25T02:31:00+01:00"),
            ("2026-01-01T00:30:00+01:00", "run:date|utc", "2025-12-31"),
            ("2026-01-01T00:30:00+01:00", "run:time|format=%-d %b, %T%:z", "1 Jan, 00:30:00+01:00"),
            ("2028-03-31", "param:day | Offset = -1 Month", "2028-02-29"),
            ("2026-02-01", "run:item|format=%Y%m%d|offset=+1mo-1d", "20260228"),
            ("2027-01-09", "result:a.b|offset=-1w1d|format=%G-W%V Q%q", "2026-W53 Q1"),
        ] {
            assert_eq!(value("Europe/Vienna", text, reference).unwrap(), right, "{reference}");
        }
        let start = value("America/Santiago", "2026-09-06", "param:a|offset=-1d|format=%FT%T");
        assert_eq!(start.unwrap(), "2026-09-05T00:00:00");
        let skipped = value("America/Nuuk", "2026-03-29T23:30:00-01:00", "run:date|offset=-1d");
        assert_eq!(skipped.unwrap(), "2026-03-28");
    }

    #[test]
    fn run_keeps_its_day_when_the_rules_of_its_zone_change() {
        let day_before = |of| value("Europe/Vienna", "2026-12-02T00:30:00+02:00", of).unwrap();
        assert_eq!(day_before("run:date|offset=-1d"), "2026-12-01");
        assert_eq!(day_before("param:at|offset=-1d|format=%F"), "2026-11-30");
    }

    #[test]
    fn mistakes_are_named() {
        for (filters, error) in [
            (
                "offset=-1m offset=-1 offset= offset=101y offset=1.5d offset=\u{e4}",
                "no valid offset",
            ),
            ("format=YYYYMMDD format=%Y% format=%n format=%-b format=%Y;a", "no valid format"),
            ("offset=1d|offset=1d json|raw", "twice"),
            ("utc", "\"soon\" is not a date"),
        ] {
            for filter in filters.split(' ') {
                let found = value("UTC", "soon", &format!("param:a|{filter}")).unwrap_err();
                assert!(found.contains(error), "{found}");
            }
        }
        assert!(value("UTC", "2026-01-01", "run:id|utc").unwrap_err().contains("no date"));
    }
}
