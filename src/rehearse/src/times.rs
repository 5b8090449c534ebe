//! Times and durations as people write and read them.

use std::time::Duration;

use cronclave_core::schedule::Zone;
use cronclave_core::time::Wall;
use cronclave_core::values;

/// Reads a time in `zone`. A time of day is the first one from `base` on, and `+90m` counts from
/// `start`.
pub(super) fn read_time(text: &str, zone: &Zone, start: Wall, base: Wall) -> Result<Wall, String> {
    let text = text.trim();
    if let Some(after) = text.strip_prefix('+') {
        return Ok(start + read_duration(after)?);
    }
    let read = |text: &str| values::time_in(text, Some(zone)).ok();
    let days = zone.local(base).date_naive().iter_days().take(2);
    let mut next = days.filter_map(|day| read(&format!("{day} {text}")));
    read(text).or_else(|| next.find(|at| *at >= base && !text.is_empty())).ok_or_else(|| {
        format!("{text:?} is not a time: use 02:00, 02:00:30, 2026-12-24 02:00 or +90m")
    })
}

/// Reads a duration such as `1h30m`.
pub(super) fn read_duration(text: &str) -> Result<Duration, String> {
    values::duration(text)
        .map_err(|_| format!("{text:?} is not a duration: use for example 90s or 1h30m"))
}

/// Returns `Thu 02:00`, with seconds if there are any.
pub(super) fn clock(at: Wall, zone: &Zone) -> String {
    let form = if at.as_secs() % 60 == 0 { "%a %H:%M" } else { "%a %H:%M:%S" };
    zone.local(at).format(form).to_string()
}

/// Returns a rounded duration, as options of jobs accept it: `80ms`, `4.2s`, `3m5s`, `2h`.
pub(super) fn length(duration: Duration) -> String {
    let both = |all: u64, large: &str, small: &str| match (all / 60, all % 60) {
        (whole, 0) => format!("{whole}{large}"),
        (whole, rest) => format!("{whole}{large}{rest}{small}"),
    };
    match duration.as_secs() {
        0 => format!("{}ms", duration.as_millis()),
        1..60 => format!("{:.1}s", duration.as_secs_f64()).replace(".0", ""),
        secs @ 60..3_600 => both(secs, "m", "s"),
        secs => both((secs + 30) / 60, "h", "m"),
    }
}
