//! Durations after `@every` and `@after`, in the forms that people use.
//!
//! In addition to Go's durations (`1h30m`), there are words and days (`5 minutes`, `1d`, `hour`)
//! and the durations of ISO 8601 (`PT2H30M`), which Dkron expects after `@after`. As in Dkron, a
//! day has 24 hours, a month 30 days and a year 365 days.

use std::time::Duration;

use super::duration::{DurationError, GO_DURATION_NANOS_MAX, parse_go_duration};

/// Maximum duration in seconds; it is the same as in Go.
const SECS_MAX: u64 = (GO_DURATION_NANOS_MAX / 1_000_000_000) as u64;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Names of units in the singular.
const WORDS: [(&str, u64); 13] = [
    ("s", 1),
    ("sec", 1),
    ("second", 1),
    ("m", MINUTE),
    ("min", MINUTE),
    ("minute", MINUTE),
    ("h", HOUR),
    ("hr", HOUR),
    ("hour", HOUR),
    ("d", DAY),
    ("day", DAY),
    ("w", 7 * DAY),
    ("week", 7 * DAY),
];

/// The units of ISO 8601, beginning with those of the date part. `M` is a month before the `T` and
/// a minute after it.
const ISO_UNITS: [(char, u64); 7] = [
    ('Y', 365 * DAY),
    ('M', 30 * DAY),
    ('W', 7 * DAY),
    ('D', DAY),
    ('H', HOUR),
    ('M', MINUTE),
    ('S', 1),
];

/// Number of units in [`ISO_UNITS`] that belong to the date part.
const ISO_DATE_UNITS: usize = 4;

/// Parses a duration.
///
/// # Errors
/// If `text` is not a duration. The error is that of the Go syntax.
pub(super) fn parse_length(text: &str) -> Result<Duration, DurationError> {
    let error = match parse_go_duration(text) {
        Ok(duration) => return Ok(duration),
        Err(error) => error,
    };
    let secs = parse_iso(text).or_else(|| parse_words(text)).filter(|secs| *secs <= SECS_MAX);
    secs.map(Duration::from_secs).ok_or(error)
}

/// Parses a duration in the grammar of [`values`](crate::values). Beyond [`parse_length`], which
/// stored schedules depend on, it has fractions and milliseconds together with words.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    if let Ok(duration) = parse_go_duration(text) {
        return Some(duration);
    }
    let text = text.to_ascii_lowercase();
    let duration = parse_parts(text.strip_prefix("pt").unwrap_or(&text));
    let duration = duration.or_else(|| parse_iso(&text).map(Duration::from_secs))?;
    (duration.as_secs() < SECS_MAX).then_some(duration)
}

/// Parses numbers that each have a unit, in lower case: `1.5 hours`, `1 min and 500 ms`.
fn parse_parts(mut rest: &str) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let count = parse_go_duration(&format!("{number}s")).ok()?;
        let tail = tail.trim_start();
        let end = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
        let part = match &tail[..end] {
            "ms" | "msec" | "millisecond" | "milliseconds" => count / 1_000,
            unit => count.checked_mul(u32::try_from(unit_secs(unit)?).ok()?)?,
        };
        sum = sum.checked_add(part)?;
        let tail = tail[end..].trim_start_matches(|c: char| c == ',' || c.is_whitespace());
        if tail.is_empty() {
            return Some(sum);
        }
        rest = tail.strip_prefix("and ").unwrap_or(tail).trim_start();
    }
}

/// Writes `secs` as ISO 8601 does: `PT1H30M`, `PT0S`.
pub(super) fn iso_text(secs: u64) -> String {
    let parts = [(secs / HOUR, 'H'), (secs / MINUTE % 60, 'M'), (secs % MINUTE, 'S')];
    let texts = parts.iter().filter(|(count, _)| *count > 0);
    let text = texts.map(|(count, unit)| format!("{count}{unit}")).collect::<String>();
    if text.is_empty() { "PT0S".to_owned() } else { format!("PT{text}") }
}

/// Parses `P1DT2H30M`. The `T` may be omitted where the meaning is clear, as in `P2H`.
fn parse_iso(text: &str) -> Option<u64> {
    let mut rest = text.strip_prefix(['P', 'p']).filter(|rest| !rest.is_empty())?;
    let mut secs = 0_u64;
    let mut next = 0;
    while !rest.is_empty() {
        if let Some(time) = rest.strip_prefix(['T', 't']).filter(|time| !time.is_empty()) {
            next = ISO_DATE_UNITS.max(next);
            rest = time;
        }
        let (count, tail) = split_number(rest)?;
        // Fractions of a second are cut off, as for `@every`.
        let tail = match tail.strip_prefix('.') {
            Some(fraction) => {
                let tail = fraction.trim_start_matches(|c: char| c.is_ascii_digit());
                Some(tail).filter(|tail| tail.eq_ignore_ascii_case("S"))?
            }
            None => tail,
        };
        let letter = tail.chars().next()?.to_ascii_uppercase();
        let place = next + ISO_UNITS[next..].iter().position(|(unit, _)| *unit == letter)?;
        secs = secs.checked_add(count.checked_mul(ISO_UNITS[place].1)?)?;
        next = place + 1;
        rest = &tail[letter.len_utf8()..];
    }
    Some(secs)
}

/// Parses `5 minutes`, `1d 12h` or `1 hour and 30 minutes`. `hour` alone is one hour.
fn parse_words(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    if let Some(unit) = unit_secs(&text) {
        return Some(unit);
    }
    let mut rest = text.as_str();
    let mut secs = 0_u64;
    while !rest.is_empty() {
        let (count, tail) = split_number(rest)?;
        let tail = tail.trim_start();
        let end = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
        secs = secs.checked_add(count.checked_mul(unit_secs(&tail[..end])?)?)?;
        let tail = tail[end..].trim_start_matches(|c: char| c == ',' || c.is_whitespace());
        rest = tail.strip_prefix("and ").unwrap_or(tail).trim_start();
    }
    (!text.is_empty()).then_some(secs)
}

fn unit_secs(word: &str) -> Option<u64> {
    let singular = word.strip_suffix('s').filter(|word| !word.is_empty()).unwrap_or(word);
    WORDS.iter().find(|(name, _)| *name == word || *name == singular).map(|(_, secs)| *secs)
}

fn split_number(text: &str) -> Option<(u64, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    Some((digits.parse().ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_read_as_people_write_them() {
        for (text, secs) in [
            ("1h30m", 5_400),
            ("90m", 5_400),
            ("1d", 86_400),
            ("1d12h", 129_600),
            ("2w", 1_209_600),
            ("5 minutes", 300),
            ("1 hour and 30 minutes", 5_400),
            ("1 Hour, 30 min", 5_400),
            ("10 secs", 10),
            ("minute", 60),
            ("day", 86_400),
            ("PT2H30M", 9_000),
            ("PT5M", 300),
            ("P5M", 12_960_000),
            ("P2H", 7_200),
            ("P1DT2H", 93_600),
            ("P1Y", 31_536_000),
            ("P2W", 1_209_600),
            ("pt1.9s", 1),
        ] {
            assert_eq!(parse_length(text), Ok(Duration::from_secs(secs)), "{text}");
        }
    }

    #[test]
    fn what_is_no_length_is_refused() {
        let texts = ["", "3", "5 parsecs", "-1d", "P", "PT", "PT5", "PT1M1H", "P1.5H", "1 h and"];
        for text in texts {
            assert!(parse_length(text).is_err(), "{text}");
        }
        assert!(parse_length("9999999999999999999 weeks").is_err());
        assert!(parse_length("300y").is_err());
        assert!(parse_length("P300Y").is_err());
    }

    #[test]
    fn what_is_written_reads_back() {
        for (secs, text) in [(0, "PT0S"), (7_200, "PT2H"), (5_401, "PT1H30M1S"), (59, "PT59S")] {
            assert_eq!(iso_text(secs), text);
            assert_eq!(parse_length(text), Ok(Duration::from_secs(secs)));
        }
    }
}
