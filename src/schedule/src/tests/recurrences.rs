//! Tests of `@every` with a first date.

use super::*;

const MONDAYS: &str = "@every other Monday from 2027-03-15 09:00";

#[test]
fn days_are_counted_from_the_first_date_and_keep_their_local_time() {
    let berlin = "Europe/Berlin";
    let spring = ["2027-03-15T08:00:00", "2027-03-29T07:00:00", "2027-04-12T07:00:00"];
    check(berlin, MONDAYS, "2019-01-01T00:00:00", &spring);
    check(berlin, MONDAYS, "2027-12-20T08:00:00", &["2028-01-03T08:00:00"]);
    let tenth = ["2028-03-01T00:00:00", "2028-03-11T00:00:00"];
    check("UTC", "@every 10 days from 2028-02-20", "2028-02-20T00:00:00", &tenth);
    // The clocks skip this time on March 28, and repeat it on October 31.
    let night = "@every 217d from 2027-03-28 02:30";
    let changes = ["2027-03-28T01:00:00", "2027-10-31T00:30:00", "2028-06-04T00:30:00"];
    check(berlin, night, "2027-01-01T00:00:00", &changes);
}

#[test]
fn spellings_are_equal_and_the_canonical_text_reads_back() {
    let schedule = parse(MONDAYS, "Asia/Tokyo");
    let canonical = "CRON_TZ=Asia/Tokyo @every 14d from 2027-03-15 09:00:00";
    assert_eq!(schedule.to_string(), canonical);
    assert_eq!(schedule.describe(), "at 09:00 every other Monday from 2027-03-15, Asia/Tokyo");
    for text in [
        canonical,
        "@every 2 weeks from 2027-03-15T09:00",
        "@EVERY 2w FROM 2027-03-15 at 9:00\r\n",
        "@every other week  starting on 2027-03-15 09:00 # payroll",
        "@every other mon at 09:00 from 2027-03-15",
        "@every 2 weeks on monday at 09:00 starting from 2027-03-15",
    ] {
        assert_eq!(parse(text, "Asia/Tokyo"), schedule, "{text}");
        assert!(Schedule::has_first_date(text, &name()), "{text}");
    }
    assert!(!schedule.has_interval() && !Schedule::has_first_date("@every 2w", &name()));
}

#[test]
fn errors_name_their_cause() {
    for (text, cause) in [
        ("other monday at 09:00", "the first date is missing"),
        ("2 weeks from", "the first date is missing"),
        ("other friday from 2027-03-15", "2027-03-15 is a Monday"),
        ("10 days on monday from 2027-03-15", "not always the same weekday"),
        ("48h from 2027-03-15", "whole days or weeks"),
        ("0 days from 2027-03-15", "whole days or weeks"),
        ("1831 days from 2027-03-15", "from 1 to 1830 days"),
        ("2 months from 2027-03-15", "whole days or weeks"),
        ("2w from 2027-02-30", "YYYY-MM-DD"),
        ("2w from 27-03-15", "YYYY-MM-DD"),
        ("2w from 2027-03-15T09:00:00Z", "without an offset"),
        ("2w at 8:00 from 2027-03-15 09:00", "one HH:MM"),
    ] {
        let text = format!("@every {text}");
        let error = Schedule::check(&text, "", Tz::UTC, &name()).unwrap_err().to_string();
        assert!(error.contains(cause) && error.ends_with("from 2027-01-04 09:00"), "{error}");
    }
}

#[test]
fn times_are_counted_alone_and_with_other_schedules() {
    let (after, until) = (wall("2027-01-01T00:00:00Z"), wall("2027-04-27T00:00:00Z"));
    let last = wall("2027-04-26T07:00:00Z");
    for (text, count) in [(MONDAYS.to_owned(), 4), (format!("{MONDAYS}; 0 9 15 * *"), 7)] {
        let series = parse(&text, "Europe/Berlin").series(after, until, Wall::EPOCH);
        assert_eq!(series, Some(Series { last, count }), "{text}");
    }
}
