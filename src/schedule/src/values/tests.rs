//! Tests of the grammar of values.

use proptest::prelude::*;

use super::*;
use crate::Schedule;
use crate::id::JobName;

#[test]
fn durations_and_sizes_are_read_as_people_write_them() {
    for text in
        ["90", " 90 s", "90.0", "1m30s", "1.5 MIN", "PT1M30S", "90000 ms", "1\u{a0}min, 30s"]
    {
        assert_eq!(duration(text), Ok(Duration::from_secs(90)), "{text}");
    }
    for text in ["1d", "P1D", "24 hours"] {
        assert_eq!(duration(text), Ok(Duration::from_secs(86_400)), "{text}");
    }
    assert_eq!(duration("PT0.5S"), Ok(Duration::from_millis(500)));
    for text in ["", "s", "-5", "1,5h", "1:30", "1h30", "1 month", "inf", "99999999 weeks"] {
        assert_eq!(duration(text), Err(ValueError::DURATION), "{text}");
    }
    assert!(duration_with_unit("90").is_err());
    for text in ["512 MB", "512Mi", "0.5G", "536_870_912"] {
        assert_eq!(size(text), Ok(512 << 20), "{text}");
    }
    for text in ["", "G", "1,5G", "-1", "99999999T"] {
        assert_eq!(size(text), Err(ValueError::SIZE), "{text}");
    }
}

#[test]
fn times_are_local_unless_they_have_an_offset() {
    let now = time("2026-12-23T23:30Z", None).unwrap();
    let read = |text| time_from(text, now, Tz::Europe__Berlin).map(|time| time.to_string());
    for (text, utc) in [
        ("2026-12-24T02:00", "2026-12-24T01:00"),
        ("2026-12-24 2:00:00", "2026-12-24T01:00"),
        ("2026-12-24 02:00 utc", "2026-12-24T02:00"),
        ("2026-12-24T02:00-0500", "2026-12-24T07:00"),
        ("2026-12-24", "2026-12-23T23:00"),
        ("2026-03-29 02:30", "2026-03-29T01:00"),
        ("2026-10-25 02:30", "2026-10-25T00:30"),
        ("2 days ago", "2026-12-21T23:30"),
        ("in 1h", "2026-12-24T00:30"),
        ("18:00", "2026-12-24T17:00"),
        ("Tomorrow at 06:00", "2026-12-25T05:00"),
    ] {
        assert_eq!(read(text), Ok(format!("{utc}:00Z")), "{text}");
    }
    for text in ["", "24-12-26", "01/02/2026", "2026-02-30", "6:00 pm", "2 ago", "1h"] {
        assert!(read(text).is_err(), "{text}");
    }
    assert_eq!(time("2026-12-24 02:00", None), Err(ValueError::OFFSET));
}

#[test]
fn schedules_with_new_spellings_need_new_servers_and_old_ones_keep_their_meaning() {
    let name = JobName::new("a").unwrap();
    for (text, meaning, is_new, is_ambiguous) in [
        ("@every 1.5 hours", "@every 90m", true, false),
        ("@at 2026-12-24T02:00Z", "@at 2026-12-24T02:00:00Z", true, false),
        ("@every 1 hour, 30 min", "@every 90m", false, false),
        ("@every 500 ms", "@every 500m", false, true),
        ("30, 45 2 * * *", "30 45 2 * * *", false, true),
        ("30,45 2 * * * # a, b", "0 30,45 2 * * *", false, false),
    ] {
        let parse = |text| Schedule::parse(text, "", Tz::UTC, &name).unwrap();
        assert_eq!(parse(text), parse(meaning));
        assert_eq!(Schedule::is_after_0_3(text, "", &name), is_new, "{text}");
        assert_eq!(Schedule::ambiguity(text, &name).is_some(), is_ambiguous, "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_unwinds_a_reader(text in "(2026-12-24|in |P)?[-+0-9.:,TZdhmsw\u{b5}\u{a0} ]{0,24}") {
        let _ = (duration(&text), size(&text), time_from(&text, Wall::EPOCH, Tz::Pacific__Apia));
    }
}

#[test]
fn a_period_ends_with_the_last_moment_of_its_day() {
    let zone = built_in(Tz::Europe__Vienna);
    let now = time("2026-10-26 12:00Z", None).unwrap();
    let hours = |day: &str| {
        let (first, last) = (time_from_in(day, now, &zone), end_from_in(day, now, &zone));
        (last.unwrap() + TICK).saturating_since(first.unwrap()).as_secs_f64() / 3_600.0
    };
    let days = ["2026-03-29", " 2026-10-25", "Yesterday", "today"];
    assert_eq!(days.map(hours), [23.0, 25.0, 25.0, 24.0]);
    for text in ["2026-03-29 00:00", "today 00:00", "2 days ago", "now"] {
        assert_eq!(end_from_in(text, now, &zone), time_from_in(text, now, &zone), "{text}");
    }
}
