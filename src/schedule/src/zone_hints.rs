//! Suggests the name of a time zone for a text that is none: [`suggest`].

use chrono_tz::{TZ_VARIANTS, Tz};

/// The zones of Windows, without the words "Standard Time", each with the IANA zone that the
/// Unicode CLDR assigns to it.
const WINDOWS: &str = include_str!("windows_zones.txt");

/// Returns the IANA name that `text` probably stands for.
pub(super) fn suggest(text: &str) -> Option<&'static str> {
    let text = text.trim().to_ascii_lowercase();
    by_offset(&text).or_else(|| by_name(&text.replace(' ', "_"))).or_else(|| of_windows(&text))
}

/// Reads `gmt+1`, `utc-05:00` or `+0100`. The names under `Etc` have the opposite sign.
fn by_offset(text: &str) -> Option<&'static str> {
    let text = text.replace(' ', "");
    let offset = text.strip_prefix("gmt").or_else(|| text.strip_prefix("utc")).unwrap_or(&text);
    let digits = offset.strip_prefix(['+', '-'])?;
    let hours = digits.strip_suffix("00").filter(|hours| !hours.is_empty()).unwrap_or(digits);
    let hours: u8 = hours.trim_end_matches(':').parse().ok()?;
    let sign = if offset.starts_with('+') { '-' } else { '+' };
    format!("Etc/GMT{sign}{hours}").parse().ok().map(Tz::name)
}

/// Finds a name that differs only in case, or in the missing region.
fn by_name(text: &str) -> Option<&'static str> {
    TZ_VARIANTS.iter().map(|zone| zone.name()).find(|full| {
        let city = full.rsplit('/').next().filter(|city| !city.starts_with("GMT")).unwrap_or(full);
        full.eq_ignore_ascii_case(text) || city.eq_ignore_ascii_case(text)
    })
}

fn of_windows(text: &str) -> Option<&'static str> {
    let short = text.replace(" standard time", "").replace(" daylight time", "");
    let mut zones = WINDOWS.lines().filter_map(|line| line.split_once('='));
    zones.find(|(name, _)| name.eq_ignore_ascii_case(&short)).map(|(_, zone)| zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggestions_have_the_meant_offset() {
        for (text, zone) in [
            ("GMT+1", Some("Etc/GMT-1")),
            ("UTC-05:00", Some("Etc/GMT+5")),
            ("+1000", Some("Etc/GMT-10")),
            ("GMT-13", None),
            ("UTC+05:30", None),
            ("new york ", Some("America/New_York")),
            ("W. Europe Standard Time", Some("Europe/Berlin")),
            ("GMT Standard Time", Some("Europe/London")),
        ] {
            assert_eq!(suggest(text), zone, "{text}");
        }
        for line in WINDOWS.lines() {
            assert!(line.split_once('=').unwrap().1.parse::<Tz>().is_ok(), "{line}");
        }
    }
}
