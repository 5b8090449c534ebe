//! Dates with times in the grammar of [`values`](crate::values): [`parse_time`].

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime};
use chrono_tz::Tz;

use super::calendar::Civil;
use super::clock::Clock;
use crate::time::Wall;

/// Parses a date with an optional time of day and offset. Without an offset it is a local time in
/// `zone`.
pub(crate) fn parse_time(text: &str, zone: Tz) -> Option<Wall> {
    let text = text.to_ascii_uppercase().replace("UTC", "Z");
    let (date, rest) = NaiveDate::parse_and_remainder(&text, "%Y-%m-%d").ok()?;
    // This also rejects years of two digits, with which the order of the parts is not clear.
    if !(1970..9999).contains(&date.year()) {
        return None;
    }
    if rest.is_empty() {
        return local(date.and_time(NaiveTime::MIN), zone);
    }
    let rest = rest.strip_prefix(|c: char| c == 'T' || c.is_whitespace())?;
    let text = format!("{date} {rest}");
    ["%F %T%.f", "%F %R"].into_iter().find_map(|format| {
        match DateTime::parse_from_str(&text, &format!("{format} %#z")) {
            Ok(time) => Some(Wall::from_utc(&time)),
            Err(_) => local(NaiveDateTime::parse_from_str(&text, format).ok()?, zone),
        }
    })
}

/// Returns the first moment at which the clocks of `zone` have reached `time`, in whole seconds.
fn local(time: NaiveDateTime, zone: Tz) -> Option<Wall> {
    Clock { zone }.reach(Civil(time.and_utc().timestamp())).map(Wall::from_secs)
}
