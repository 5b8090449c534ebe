//! Parses any text as a schedule, at any time, in any time zone.

use chrono_tz::TZ_VARIANTS;

use crate::Schedule;
use crate::id::JobName;
use crate::time::Wall;

/// Number of scheduled times that are computed in a row.
const STEPS: usize = 3;

/// Reads `after` (8 bytes, microseconds), the anchor (8), the number of a time zone (2) and the
/// schedule as text (the rest). The scheduled times have to rise, and the schedule has to stay the
/// same when it is formatted and parsed again.
pub fn fuzz_schedule(bytes: &[u8]) {
    let Some((after, rest)) = bytes.split_first_chunk::<8>() else { return };
    let Some((anchor, rest)) = rest.split_first_chunk::<8>() else { return };
    let Some((zone, rest)) = rest.split_first_chunk::<2>() else { return };
    let Ok(text) = std::str::from_utf8(rest) else { return };
    let zone = TZ_VARIANTS[usize::from(u16::from_le_bytes(*zone)) % TZ_VARIANTS.len()];
    let name = JobName::new("fuzz").expect("fuzz is a valid name");
    let Ok(schedule) = Schedule::parse(text, "", zone, &name) else { return };

    let again = Schedule::parse(&schedule.to_string(), "", chrono_tz::UTC, &name);
    assert_eq!(again.as_ref(), Ok(&schedule), "the formatted schedule can be parsed");

    let anchor = Wall::from_micros(i64::from_le_bytes(*anchor));
    let mut after = Wall::from_micros(i64::from_le_bytes(*after));
    for _ in 0..STEPS {
        let Some(due) = schedule.next_after(after, anchor) else { return };
        assert!(due > after, "each scheduled time is after the previous one");
        after = due;
    }
}
