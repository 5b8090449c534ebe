//! Tests of scheduled times, with tables. The submodules test the language, the texts of the first
//! release, and the agreement with other programs.

use chrono::DateTime;

use super::*;

mod descriptions;
mod first_release;
mod language;
mod oracle;
mod random;
mod recurrences;
mod several;
mod zones;

fn name() -> JobName {
    JobName::new("abc").unwrap()
}

fn clock_of(zone: Tz) -> clock::Clock {
    clock::Clock { zone: Zones::built_in().get(zone.name()).unwrap() }
}

fn parse(text: &str, zone: &str) -> Schedule {
    Schedule::parse(text, zone, Tz::UTC, &name()).unwrap()
}

fn wall(text: &str) -> Wall {
    Wall::from_utc(&DateTime::parse_from_rfc3339(text).unwrap())
}

/// Checks the scheduled times after `after`. All times are in UTC, without the final `Z`.
fn check(zone: &str, text: &str, after: &str, expected: &[&str]) {
    let schedule = parse(text, zone);
    let mut after = wall(&format!("{after}Z"));
    for expected in expected {
        let due = schedule.next_after(after, Wall::EPOCH).unwrap();
        assert_eq!(due.to_string(), format!("{expected}Z"), "{text} in {zone} after {after}");
        after = due;
    }
}

#[test]
fn a_fixed_time_in_a_gap_runs_once_at_the_first_valid_instant() {
    let after = "2024-03-30T12:00:00";
    let berlin = "Europe/Berlin";
    check(berlin, "0 30 2 * * *", after, &["2024-03-31T01:00:00", "2024-04-01T00:30:00"]);
    check(berlin, "0 0 3 * * *", after, &["2024-03-31T01:00:00", "2024-04-01T01:00:00"]);
    check(
        berlin,
        "*/10 30 2 * * *",
        after,
        &["2024-03-31T01:00:00", "2024-04-01T00:30:00", "2024-04-01T00:30:10"],
    );
    check(
        berlin,
        "0 0,30 2,3 * * *",
        after,
        &["2024-03-31T01:00:00", "2024-03-31T01:30:00", "2024-04-01T00:00:00"],
    );
    check("Antarctica/Troll", "0 30 1 * * *", after, &["2024-03-31T01:00:00"]);
}

#[test]
fn a_fixed_time_in_an_overlap_runs_once_at_its_first_instant() {
    let berlin = "Europe/Berlin";
    let fixed = "0 30 2 * * *";
    check(berlin, fixed, "2024-10-26T12:00:00", &["2024-10-27T00:30:00", "2024-10-28T01:30:00"]);
    check(berlin, fixed, "2024-10-27T01:10:00", &["2024-10-28T01:30:00"]);
    check(berlin, "0 0 3 * * *", "2024-10-27T01:10:00", &["2024-10-27T02:00:00"]);
    check(
        berlin,
        "0 */20 2 * * *",
        "2024-10-27T00:20:00",
        &["2024-10-27T00:40:00", "2024-10-28T01:00:00"],
    );
}

#[test]
fn every_real_hour_runs_where_the_hour_is_not_restricted() {
    let berlin = "Europe/Berlin";
    let spring = ["2024-03-31T00:30:00", "2024-03-31T01:30:00", "2024-03-31T02:30:00"];
    let autumn = ["2024-10-27T00:30:00", "2024-10-27T01:30:00", "2024-10-27T02:30:00"];
    for text in ["0 30 * * * *", "0 30 */1 * * *", "0 30 0-23 * * *"] {
        check(berlin, text, "2024-03-31T00:00:00", &spring);
        check(berlin, text, "2024-10-26T23:45:00", &autumn);
    }
    // The schedule matches only the last Sunday of October. The search begins a year before, so the
    // clock change lies between.
    check(
        berlin,
        "0 30 * 27 10 *",
        "2023-10-28T12:00:00",
        &["2024-10-26T22:30:00", "2024-10-26T23:30:00", autumn[0], autumn[1], autumn[2]],
    );
}

#[test]
fn a_clock_that_moves_by_half_an_hour_is_no_exception() {
    let lord_howe = "Australia/Lord_Howe";
    check(
        lord_howe,
        "0 45 1 * * *",
        "2024-04-06T00:00:00",
        &["2024-04-06T14:45:00", "2024-04-07T15:15:00"],
    );
    check(
        lord_howe,
        "0 45 * * * *",
        "2024-04-06T14:00:00",
        &["2024-04-06T14:45:00", "2024-04-06T15:15:00", "2024-04-06T16:15:00"],
    );
    check(
        lord_howe,
        "0 15 2 * * *",
        "2024-10-05T00:00:00",
        &["2024-10-05T15:30:00", "2024-10-06T15:15:00"],
    );
}

#[test]
fn midnight_may_be_missing_or_come_twice() {
    check(
        "America/Sao_Paulo",
        "@daily",
        "2018-11-03T12:00:00",
        &["2018-11-04T03:00:00", "2018-11-05T02:00:00"],
    );
    check("America/Sao_Paulo", "@daily", "2018-02-17T12:00:00", &["2018-02-18T03:00:00"]);
    check(
        "America/Sao_Paulo",
        "0 30 23 * * *",
        "2018-02-17T12:00:00",
        &["2018-02-18T01:30:00", "2018-02-19T02:30:00"],
    );
    check(
        "Asia/Beirut",
        "@midnight",
        "2024-03-30T12:00:00",
        &["2024-03-30T22:00:00", "2024-03-31T21:00:00"],
    );
}

#[test]
fn a_day_that_a_country_skips_runs_at_the_midnight_that_follows() {
    let apia = "Pacific/Apia";
    let after = "2011-12-29T12:00:00";
    check(apia, "@daily", after, &["2011-12-30T10:00:00", "2011-12-31T10:00:00"]);
    check(
        apia,
        "0 0 9 * * *",
        after,
        &["2011-12-29T19:00:00", "2011-12-30T10:00:00", "2011-12-30T19:00:00"],
    );
    check(
        apia,
        "@hourly",
        "2011-12-30T08:30:00",
        &["2011-12-30T09:00:00", "2011-12-30T10:00:00", "2011-12-30T11:00:00"],
    );
}

#[test]
fn two_restricted_day_fields_are_an_or() {
    check(
        "",
        "0 0 0 13 * 5",
        "2026-11-10T00:00:00",
        &["2026-11-13T00:00:00", "2026-11-20T00:00:00", "2026-11-27T00:00:00"],
    );
    check(
        "",
        "0 0 0 13 * fri",
        "2026-12-11T00:00:00",
        &["2026-12-13T00:00:00", "2026-12-18T00:00:00"],
    );
    check("", "0 0 0 */31 * 0", "2026-11-23T00:00:00", &["2026-11-29T00:00:00"]);
}

#[test]
fn the_search_ends_after_five_years() {
    check("", "0 0 0 29 2 *", "2024-03-01T00:00:00", &["2028-02-29T00:00:00"]);
    for (text, after) in [
        ("0 0 0 30 2 *", "2024-01-01T00:00:00Z"),
        ("* * * 31 4,6,9,11 *", "2024-01-01T00:00:00Z"),
        ("0 0 0 29 2 *", "2096-03-01T00:00:00Z"),
        ("* * * * * *", "2101-01-01T00:00:00Z"),
    ] {
        assert_eq!(parse(text, "").next_after(wall(after), Wall::EPOCH), None, "{text}");
    }
    let last = Wall::from_micros(i64::MAX);
    assert_eq!(parse("* * * * * *", "").next_after(last, last), None);
    let first = Wall::from_micros(i64::MIN);
    let due = parse("* * * * * *", "Europe/Berlin").next_after(first, first);
    assert_eq!(due, Some(wall("1970-01-01T00:00:00+01:00")));
}

#[test]
fn fractions_of_a_second_neither_skip_nor_repeat_an_instant() {
    let schedule = parse("* * * * * *", "");
    let second = wall("2026-11-23T02:00:00Z").as_micros();
    let next = |micros| schedule.next_after(Wall::from_micros(micros), Wall::EPOCH);
    assert_eq!(next(second - 1), Some(Wall::from_micros(second)));
    assert_eq!(next(second), Some(Wall::from_micros(second + 1_000_000)));
    assert_eq!(next(second + 999_999), Some(Wall::from_micros(second + 1_000_000)));
}

#[test]
fn every_counts_from_its_anchor_whenever_it_is_asked() {
    let schedule = parse("@every 1h30m", "");
    let anchor = wall("2026-11-23T00:10:00.250Z");
    let next = |after: &str| schedule.next_after(wall(after), anchor).unwrap().to_string();
    assert_eq!(next("2026-11-22T00:00:00Z"), "2026-11-23T01:40:00.250Z");
    assert_eq!(next("2026-11-23T00:10:00.250Z"), "2026-11-23T01:40:00.250Z");
    assert_eq!(next("2026-11-23T01:40:00.250Z"), "2026-11-23T03:10:00.250Z");
    assert_eq!(next("2026-11-24T00:00:00Z"), "2026-11-24T00:10:00.250Z");
    let end = Wall::from_micros(i64::MAX);
    assert_eq!(schedule.next_after(end, Wall::from_micros(i64::MIN)), None);
}

#[test]
fn every_is_whole_seconds_and_at_least_one() {
    assert_eq!(parse("@every 300ms", "").to_string(), "@every 1s");
    assert_eq!(parse("@every 0", "").to_string(), "@every 1s");
    assert_eq!(parse("@every 2.9s", "").to_string(), "@every 2s");
    assert_eq!(parse("@every  90m", "").to_string(), "@every 1h30m0s");
}

#[test]
fn at_is_due_once_even_if_it_is_past() {
    let schedule = parse("@at 2018-01-02T15:04:00+01:00", "");
    let at = wall("2018-01-02T14:04:00Z");
    assert_eq!(schedule.next_after(Wall::EPOCH, wall("2026-01-01T00:00:00Z")), Some(at));
    assert_eq!(schedule.next_after(at, Wall::EPOCH), None);
    assert_eq!(schedule.to_string(), "@at 2018-01-02T14:04:00Z");
}

#[test]
fn manually_is_never_due() {
    assert_eq!(parse("@manually", "").next_after(Wall::EPOCH, Wall::EPOCH), None);
}

#[test]
fn the_prefix_wins_over_the_job_and_the_job_over_the_cluster() {
    let text = |text: &str, timezone: &str| {
        Schedule::parse(text, timezone, Tz::Asia__Tokyo, &name()).unwrap().to_string()
    };
    let tokyo = "CRON_TZ=Asia/Tokyo 0 0 0 * * *";
    let berlin = "CRON_TZ=Europe/Berlin 0 0 0 * * *";
    assert_eq!(text("@daily", ""), tokyo);
    assert_eq!(text("@daily", "Europe/Berlin"), berlin);
    assert_eq!(text("TZ=Europe/Berlin @daily", "America/New_York"), berlin);
    assert_eq!(text("CRON_TZ=Europe/Berlin  0 0 0 * * *", ""), berlin);
    assert_eq!(text("TZ=Europe/Berlin @manually", ""), "@manually");
}

#[test]
fn descriptors_are_abbreviations() {
    for (text, fields) in [
        ("@yearly", "0 0 0 1 1 *"),
        ("@annually", "0 0 0 1 1 *"),
        ("@monthly", "0 0 0 1 * *"),
        ("@weekly", "0 0 0 * * 0"),
        ("@midnight", "0 0 0 * * *"),
        ("@hourly", "0 0 * * * *"),
        ("@minutely", "0 * * * * *"),
    ] {
        assert_eq!(parse(text, ""), parse(fields, ""), "{text}");
    }
}
