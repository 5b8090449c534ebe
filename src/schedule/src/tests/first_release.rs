//! Tests that texts stored by the first release, commit `8cb54e6`, keep their scheduled times for
//! ever.

use chrono::{DateTime, Utc};
use proptest::prelude::*;

use super::fields::{Days, Fields};
use super::random::{any_instant, config, expression};
use super::read::Reader;
use super::set::Set;
use super::*;

/// Texts with time zones, and the results of that release: the canonical text, and the next three
/// times after 2026-03-28T12:00:00Z with the anchor 2026-03-28T11:59:00.25Z.
const STORED: [(&str, &str, &str, [&str; 3]); 30] = [
    (
        "0 30 2 * * *",
        "Europe/Vienna",
        "CRON_TZ=Europe/Vienna 0 30 2 * * *",
        ["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z", "2026-03-31T00:30:00Z"],
    ),
    (
        "0 30 2 * * *",
        "",
        "CRON_TZ=UTC 0 30 2 * * *",
        ["2026-03-29T02:30:00Z", "2026-03-30T02:30:00Z", "2026-03-31T02:30:00Z"],
    ),
    (
        "*/10 30 2 * * *",
        "Europe/Vienna",
        "CRON_TZ=Europe/Vienna */10 30 2 * * *",
        ["2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z", "2026-03-30T00:30:10Z"],
    ),
    (
        "0 15 * * * *",
        "Europe/Vienna",
        "CRON_TZ=Europe/Vienna 0 15 * * * *",
        ["2026-03-28T12:15:00Z", "2026-03-28T13:15:00Z", "2026-03-28T14:15:00Z"],
    ),
    (
        "@hourly",
        "Asia/Kolkata",
        "CRON_TZ=Asia/Kolkata 0 0 * * * *",
        ["2026-03-28T12:30:00Z", "2026-03-28T13:30:00Z", "2026-03-28T14:30:00Z"],
    ),
    (
        "@daily",
        "America/New_York",
        "CRON_TZ=America/New_York 0 0 0 * * *",
        ["2026-03-29T04:00:00Z", "2026-03-30T04:00:00Z", "2026-03-31T04:00:00Z"],
    ),
    (
        "@midnight",
        "Asia/Beirut",
        "CRON_TZ=Asia/Beirut 0 0 0 * * *",
        ["2026-03-28T22:00:00Z", "2026-03-29T21:00:00Z", "2026-03-30T21:00:00Z"],
    ),
    (
        "@weekly",
        "Pacific/Apia",
        "CRON_TZ=Pacific/Apia 0 0 0 * * 0",
        ["2026-04-04T11:00:00Z", "2026-04-11T11:00:00Z", "2026-04-18T11:00:00Z"],
    ),
    (
        "@monthly",
        "",
        "CRON_TZ=UTC 0 0 0 1 * *",
        ["2026-04-01T00:00:00Z", "2026-05-01T00:00:00Z", "2026-06-01T00:00:00Z"],
    ),
    (
        "@yearly",
        "Asia/Tokyo",
        "CRON_TZ=Asia/Tokyo 0 0 0 1 1 *",
        ["2026-12-31T15:00:00Z", "2027-12-31T15:00:00Z", "2028-12-31T15:00:00Z"],
    ),
    (
        "@annually",
        "",
        "CRON_TZ=UTC 0 0 0 1 1 *",
        ["2027-01-01T00:00:00Z", "2028-01-01T00:00:00Z", "2029-01-01T00:00:00Z"],
    ),
    (
        "@minutely",
        "UTC",
        "CRON_TZ=UTC 0 * * * * *",
        ["2026-03-28T12:01:00Z", "2026-03-28T12:02:00Z", "2026-03-28T12:03:00Z"],
    ),
    (
        "0 0 0 13 * FRI",
        "",
        "CRON_TZ=UTC 0 0 0 13 * 5",
        ["2026-04-03T00:00:00Z", "2026-04-10T00:00:00Z", "2026-04-13T00:00:00Z"],
    ),
    (
        "0 0 0 */2 * 1",
        "",
        "CRON_TZ=UTC 0 0 0 */2 * 1",
        ["2026-03-29T00:00:00Z", "2026-03-30T00:00:00Z", "2026-03-31T00:00:00Z"],
    ),
    (
        "0 0 0 1-31 * 1",
        "",
        "CRON_TZ=UTC 0 0 0 1-31 * 1",
        ["2026-03-29T00:00:00Z", "2026-03-30T00:00:00Z", "2026-03-31T00:00:00Z"],
    ),
    (
        "? ? ? ? ? ?",
        "",
        "CRON_TZ=UTC * * * * * *",
        ["2026-03-28T12:00:01Z", "2026-03-28T12:00:02Z", "2026-03-28T12:00:03Z"],
    ),
    (
        "50/5 0 12/100 * dec 5/2",
        "",
        "CRON_TZ=UTC 50,55 0 12 * 12 5",
        ["2026-12-04T12:00:50Z", "2026-12-04T12:00:55Z", "2026-12-11T12:00:50Z"],
    ),
    (
        "~ ~ ~ ~ ~ ~",
        "",
        "CRON_TZ=UTC 54 54 6 15 7 0",
        ["2026-07-05T06:54:54Z", "2026-07-12T06:54:54Z", "2026-07-15T06:54:54Z"],
    ),
    (
        "0 ~/15 * * * *",
        "",
        "CRON_TZ=UTC 0 9/15 * * * *",
        ["2026-03-28T12:09:00Z", "2026-03-28T12:24:00Z", "2026-03-28T12:39:00Z"],
    ),
    (
        "0 0 0 1,2,5-9, * *",
        "",
        "CRON_TZ=UTC 0 0 0 1,2,5-9 * *",
        ["2026-04-01T00:00:00Z", "2026-04-02T00:00:00Z", "2026-04-05T00:00:00Z"],
    ),
    (
        "0 0 9-17/2 * JAN,MAR MON-FRI",
        "Europe/Vienna",
        "CRON_TZ=Europe/Vienna 0 0 9-17/2 * 1,3 1-5",
        ["2026-03-30T07:00:00Z", "2026-03-30T09:00:00Z", "2026-03-30T11:00:00Z"],
    ),
    (
        "CRON_TZ=Europe/Berlin  0 0 0 * * *",
        "Asia/Tokyo",
        "CRON_TZ=Europe/Berlin 0 0 0 * * *",
        ["2026-03-28T23:00:00Z", "2026-03-29T22:00:00Z", "2026-03-30T22:00:00Z"],
    ),
    (
        "TZ=Australia/Lord_Howe 0 15 2 * * *",
        "",
        "CRON_TZ=Australia/Lord_Howe 0 15 2 * * *",
        ["2026-03-28T15:15:00Z", "2026-03-29T15:15:00Z", "2026-03-30T15:15:00Z"],
    ),
    (
        "@every 1h30m",
        "",
        "@every 1h30m0s",
        ["2026-03-28T13:29:00.250Z", "2026-03-28T14:59:00.250Z", "2026-03-28T16:29:00.250Z"],
    ),
    (
        "@every 300ms",
        "",
        "@every 1s",
        ["2026-03-28T12:00:00.250Z", "2026-03-28T12:00:01.250Z", "2026-03-28T12:00:02.250Z"],
    ),
    (
        "@at 2026-03-28T15:04:00+01:00",
        "",
        "@at 2026-03-28T14:04:00Z",
        ["2026-03-28T14:04:00Z", "", ""],
    ),
    ("@at 2018-01-02T15:04:00+01:00", "", "@at 2018-01-02T14:04:00Z", ["", "", ""]),
    ("@manually", "", "@manually", ["", "", ""]),
    (
        "0 0 2 * *\n*",
        "",
        "CRON_TZ=UTC 0 0 2 * * *",
        ["2026-03-29T02:00:00Z", "2026-03-30T02:00:00Z", "2026-03-31T02:00:00Z"],
    ),
    (
        "0 0 0 29 2 *",
        "",
        "CRON_TZ=UTC 0 0 0 29 2 *",
        ["2028-02-29T00:00:00Z", "2032-02-29T00:00:00Z", "2036-02-29T00:00:00Z"],
    ),
];

#[test]
fn what_the_first_release_stored_is_due_when_it_was() {
    let (after, anchor) = (wall("2026-03-28T12:00:00Z"), wall("2026-03-28T11:59:00.25Z"));
    for (text, zone, canonical, instants) in STORED {
        let schedule = parse(text, zone);
        assert_eq!(schedule.to_string(), canonical, "{text}");
        let next = |at: Wall| schedule.next_after(at, anchor);
        let found = std::iter::successors(next(after), |at| next(*at)).take(3);
        let found = found.map(|at| at.to_string()).collect::<Vec<_>>();
        let expected = instants.iter().filter(|at| !at.is_empty()).collect::<Vec<_>>();
        assert_eq!(found.iter().collect::<Vec<_>>(), expected, "{text} in {zone}");
        assert!(!Schedule::is_newer(text, &name()), "{text}");
    }
}

#[test]
fn what_the_first_release_refuses_is_known() {
    for text in [
        "0 2 * * *",
        "0 0 2 * * 7",
        "0 0 22-3 * * *",
        "0 0 2 L * *",
        "0 0 2 W * *",
        "0 0 2 * * 5#2",
        "0 0 2 * * 5L",
        "0 H 2 * * *",
        "0 0 2 * * friday",
        "0 0 2 * * *; @daily",
        "@Daily",
        "@daily # at night",
        "@every 1d",
        "@at 2026-07-01 02:00",
        "@after 2026-07-01T02:00:00Z <PT2H",
    ] {
        assert!(Schedule::check(text, "", Tz::UTC, &name()).is_ok(), "{text}");
        assert!(Schedule::is_newer(text, &name()), "{text}");
    }
}

/// Computes the next time as the first release did, with the crate `cron`. That crate counts
/// weekdays from 1, and a day must match both day fields. If matching one of them suffices, two
/// schedules are used and the earlier time counts.
fn next_of_first_release(fields: &Fields, after: DateTime<Utc>) -> Option<DateTime<Utc>> {
    let numbers = |set: Set, shift: u32, count: u32| {
        if set.count() == count {
            return "*".to_owned();
        }
        set.iter().map(|value| (value + shift).to_string()).collect::<Vec<_>>().join(",")
    };
    let days = numbers(fields.days.dates, 0, 31);
    let weekdays = numbers(fields.weekdays.all, 1, 7);
    let next = |days: &str, weekdays: &str| {
        let text = format!(
            "{} {} {} {days} {} {weekdays}",
            numbers(fields.seconds, 0, 60),
            numbers(fields.minutes, 0, 60),
            numbers(fields.hours, 0, 24),
            numbers(fields.months, 0, 12),
        );
        text.parse::<::cron::Schedule>().unwrap().after(&after).next()
    };
    match fields.day_rule {
        Days::Both => next(&days, &weekdays),
        Days::Either => next(&days, "*").into_iter().chain(next("*", &weekdays)).min(),
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn the_calendar_is_that_of_the_first_release(
        (text, _) in expression(),
        after in any_instant(),
    ) {
        prop_assert!(!Schedule::is_newer(&text, &name()), "{}", text);
        let fields = Fields::parse(&text, &mut Reader::new(&name())).unwrap();
        let mut at = after;
        for _ in 0..3 {
            let expected = next_of_first_release(&fields, at.to_utc().unwrap());
            let due = parse(&text, "").next_after(at, Wall::EPOCH);
            prop_assert_eq!(due, expected.as_ref().map(Wall::from_utc), "{}", text);
            let Some(due) = due else { break };
            at = due;
        }
    }
}
