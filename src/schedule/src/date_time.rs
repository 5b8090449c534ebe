//! Dates with times in the grammar of [`values`](crate::values): [`parse_time`].

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime};

use super::Zone;
use crate::time::Wall;

/// Parses a date with an optional time of day and offset. Without an offset it is a local time in
/// `zone`.
pub(crate) fn parse_time(text: &str, zone: &Zone) -> Option<Wall> {
    let text = text.to_ascii_uppercase().replace("UTC", "Z");
    let (date, rest) = NaiveDate::parse_and_remainder(&text, "%Y-%m-%d").ok()?;
    // This also rejects years of two digits, with which the order of the parts is not clear.
    if !(1970..9999).contains(&date.year()) {
        return None;
    }
    if rest.is_empty() {
        return zone.first_at(date.and_time(NaiveTime::MIN));
    }
    let rest = rest.strip_prefix(|c: char| c == 'T' || c.is_whitespace())?;
    let text = format!("{date} {rest}");
    ["%F %T%.f", "%F %R"].into_iter().find_map(|format| {
        match DateTime::parse_from_str(&text, &format!("{format} %#z")) {
            Ok(time) => Some(Wall::from_utc(&time)),
            Err(_) => zone.first_at(NaiveDateTime::parse_from_str(&text, format).ok()?),
        }
    })
}
