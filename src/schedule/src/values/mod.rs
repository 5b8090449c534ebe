//! The grammar of durations, sizes, times and booleans in settings, jobs, commands and queries.
//!
//! Case and surrounding white space do not matter. `docs/reference/values.md` describes it for
//! users.
//!
//! **Left out on purpose**
//! - Texts with two readings: `01/02/2026`, `1,500`, `1:30` as a duration.

use std::time::Duration;

use chrono::{NaiveDate, NaiveTime};
use chrono_tz::Tz;
pub use cronclave_base::UnknownValue;
use serde_json::Value;

use crate::time::{TICK, Wall};
use crate::{Zone, Zones, parse_duration, parse_time};

#[cfg(test)]
mod tests;

/// The error for a text that is not a value of the wanted kind. It says what is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {0}")]
pub struct ValueError(&'static str);

impl ValueError {
    /// The error for a duration.
    pub const DURATION: Self = Self("a duration such as 30s, 5min, 1h30m, 1d or PT5M");
    /// The error for a size.
    pub const SIZE: Self = Self("a size such as 512KiB, 64 MB or 1.5G");
    /// The error for a boolean.
    pub const BOOLEAN: Self = Self("true or false (also yes, no, on, off)");
    const NUMBER: Self = Self("a whole number");
    const TIME: Self = Self("a time such as 2026-11-23T02:00:00Z or 2026-11-23 02:00+01:00");
    const OFFSET: Self = Self("a time with Z or an offset, such as 2026-11-23 02:00+01:00");
    const RELATIVE_TIME: Self =
        Self("a time such as 2026-11-23T02:00:00Z, 18:00, tomorrow 06:00, in 1h or 2 days ago");

    /// Returns what is accepted, to follow the word "expected".
    pub fn expected(self) -> &'static str {
        self.0
    }
}

/// Reads a duration. A number without a unit is seconds.
///
/// # Errors
/// If `text` is no duration, is negative, or is longer than 292 years.
pub fn duration(text: &str) -> Result<Duration, ValueError> {
    let text = text.trim();
    let secs = whole_number(text).map(|secs| secs as f64).or_else(|_| text.parse::<f64>());
    secs.map_or_else(|_| duration_with_unit(text), |secs| duration_with_unit(&format!("{secs}s")))
}

/// Reads a duration for which a number alone could as well mean minutes or days. Only 0 needs no
/// unit.
///
/// # Errors
/// As [`duration`], and if the unit is missing.
pub fn duration_with_unit(text: &str) -> Result<Duration, ValueError> {
    parse_duration(text.trim()).ok_or(ValueError::DURATION)
}

/// Reads a number of bytes. Each unit is 1,024 times the previous one, however it is spelled.
///
/// # Errors
/// If `text` is no size, or does not fit into 64 bits.
pub fn size(text: &str) -> Result<u64, ValueError> {
    whole_number(text).ok().or_else(|| size_with_unit(text.trim())).ok_or(ValueError::SIZE)
}

fn size_with_unit(text: &str) -> Option<u64> {
    let number_len = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(number_len);
    let factor: u128 = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "ki" | "kib" => 1 << 10,
        "m" | "mb" | "mi" | "mib" => 1 << 20,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        "t" | "tb" | "ti" | "tib" => 1 << 40,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    // Nine digits are precise to less than a byte in every unit for which fractions are useful.
    let fraction = &fraction[..fraction.len().min(9)];
    let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    let part = u128::from(fraction.parse::<u64>().ok()?) * factor / scale;
    u64::try_from(u128::from(whole.parse::<u64>().ok()?) * factor + part).ok()
}

/// Reads a boolean, in the words of Go and of YAML.
///
/// # Errors
/// If `text` is none of them.
pub fn boolean(text: &str) -> Result<bool, ValueError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false),
        _ => Err(ValueError::BOOLEAN),
    }
}

/// Reads a whole number from 0, in the forms of YAML: `1000`, `1_000`, `0x3e8`.
///
/// # Errors
/// If `text` is no such number.
pub fn whole_number(text: &str) -> Result<u64, ValueError> {
    let text = text.trim().replace('_', "").to_ascii_lowercase();
    let mut prefixes = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter();
    let found = prefixes.find_map(|(prefix, radix)| Some((text.strip_prefix(prefix)?, radix)));
    let (digits, radix) = found.unwrap_or((&text, 10));
    u64::from_str_radix(digits, radix).map_err(|_| ValueError::NUMBER)
}

/// Reads a date with an optional time of day and offset. Without an offset it is a local time in
/// `zone`: the first of two that look the same, or the clock change that skips it. The time zone
/// rules are those that are built in.
///
/// # Errors
/// If `text` is no time, or there is neither an offset nor a zone.
pub fn time(text: &str, zone: Option<Tz>) -> Result<Wall, ValueError> {
    time_in(text, zone.map(built_in).as_ref())
}

fn built_in(zone: Tz) -> Zone {
    Zones::built_in().get_or_utc(zone.name())
}

/// As [`time`], in a time zone with the rules of a cluster.
///
/// # Errors
/// As [`time`].
pub fn time_in(text: &str, zone: Option<&Zone>) -> Result<Wall, ValueError> {
    let text = text.trim();
    if let Ok(time) = chrono::DateTime::parse_from_rfc3339(text) {
        return Ok(Wall::from_utc(&time));
    }
    let time = parse_time(text, zone.unwrap_or(&Zone::UTC)).ok_or(ValueError::TIME)?;
    let has_offset = || parse_time(text, &built_in(Tz::Etc__GMTPlus1)) == Some(time);
    if zone.is_some() || has_offset() { Ok(time) } else { Err(ValueError::OFFSET) }
}

/// Reads a time as [`time`] does, or one that counts from `now`: `2 days ago`, `in 1h`, `now`,
/// `yesterday`, `tomorrow 06:00`, or `18:00` for today.
///
/// # Errors
/// If `text` is none of these.
pub fn time_from(text: &str, now: Wall, zone: Tz) -> Result<Wall, ValueError> {
    time_from_in(text, now, &built_in(zone))
}

/// As [`time_from`], in a time zone with the rules of a cluster.
///
/// # Errors
/// As [`time_from`].
pub fn time_from_in(text: &str, now: Wall, zone: &Zone) -> Result<Wall, ValueError> {
    let from_now = || relative_time(&text.trim().to_ascii_lowercase(), now, zone);
    time_in(text, Some(zone)).ok().or_else(from_now).ok_or(ValueError::RELATIVE_TIME)
}

/// Reads the end of a period as [`time_from_in`] does, except that a day without a time of day
/// means its last moment.
///
/// # Errors
/// As [`time_from`].
pub fn end_from_in(text: &str, now: Wall, zone: &Zone) -> Result<Wall, ValueError> {
    let (time, text) = (time_from_in(text, now, zone)?, text.trim().to_ascii_lowercase());
    let is_word = matches!(text.as_str(), "yesterday" | "today" | "tomorrow");
    let day = is_word.then(|| zone.local(time).date_naive());
    let Some(day) = day.or_else(|| NaiveDate::parse_from_str(&text, "%Y-%m-%d").ok()) else {
        return Ok(time);
    };
    let next = day.succ_opt().and_then(|next| zone.first_at(next.and_time(NaiveTime::MIN)));
    next.map(|next| next - TICK).ok_or(ValueError::RELATIVE_TIME)
}

fn relative_time(text: &str, now: Wall, zone: &Zone) -> Option<Wall> {
    if let Some(duration) = text.strip_suffix(" ago") {
        return Some(now - duration_with_unit(duration).ok()?);
    }
    let today = zone.local(now).date_naive();
    let (day, clock) = match text.split_once(char::is_whitespace).unwrap_or((text, "")) {
        ("", _) => return None,
        ("now", "") => return Some(now),
        ("in", duration) => return Some(now + duration_with_unit(duration).ok()?),
        ("yesterday", clock) => (today.pred_opt()?, clock),
        ("today", clock) => (today, clock),
        ("tomorrow", clock) => (today.succ_opt()?, clock),
        _ => (today, text),
    };
    time_in(&format!("{day} {}", clock.strip_prefix("at ").unwrap_or(clock)), Some(zone)).ok()
}

/// Returns a string, a whole number or a boolean as text. A fraction has none, because the `1.10`
/// of a JSON file would become `1.1`.
pub fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        Value::Null | Value::Number(_) | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Replaces all whole numbers and booleans in `value` by their texts.
pub fn as_texts(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(as_texts),
        Value::Object(fields) => fields.values_mut().for_each(as_texts),
        Value::Bool(_) | Value::Number(_) => {
            *value = text_of(value).map_or_else(|| value.take(), Value::String);
        }
        Value::Null | Value::String(_) => {}
    }
}
