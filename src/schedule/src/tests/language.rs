//! Tests of the schedule language. Each text is compared by its canonical text, which has six
//! fields and only numbers.

use super::*;

/// Checks that the canonical text of `text` in UTC is `canonical`.
fn means(text: &str, canonical: &str) {
    let schedule = parse(text, "");
    assert_eq!(schedule.to_string(), canonical, "{text}");
    assert_eq!(parse(canonical, ""), schedule, "{text}");
}

/// Checks the canonical text of a cron expression, given without its time zone.
fn fields(text: &str, canonical: &str) {
    means(text, &format!("CRON_TZ=UTC {canonical}"));
}

fn error(text: &str, timezone: &str) -> String {
    Schedule::parse(text, timezone, Tz::UTC, &name()).unwrap_err().to_string()
}

#[test]
fn expressions_have_one_canonical_text() {
    fields("0 30 2 * * *", "0 30 2 * * *");
    fields("? ? ? ? ? ?", "* * * * * *");
    fields("0-59 00 0-23 1-31 1-12 *", "* 0 * * * *");
    fields("*/15 5,10,15 8-18/2 1-7 JAN,Feb-apr mon-FRI", "*/15 5-15/5 8-18/2 1-7 1-4 1-5");
    fields("0 0 0 1,2,5-9, * *", "0 0 0 1,2,5-9 * *");
    fields("50/5 0 12/100 * dec 5/2", "50,55 0 12 * 12 5");
    fields("0 0 0 * * */1", "0 0 0 * * *");
}

#[test]
fn a_step_on_a_star_is_a_restriction_and_a_full_range_is_one_too() {
    fields("0 0 0 */2 * 1", "0 0 0 */2 * 1");
    fields("0 0 0 1-31 * 1", "0 0 0 1-31 * 1");
    fields("0 0 0 1,* * 1", "0 0 0 * * 1");
    fields("0 0 0 ? * 1", "0 0 0 * * 1");
    assert_ne!(parse("0 0 0 1-31 * 1", ""), parse("0 0 0 * * 1", ""));
}

#[test]
fn the_tilde_takes_its_number_from_the_name() {
    // The code points of `abc` add up to 294, which is 54 modulo 60, 6 modulo 24, 14 modulo 28, 6
    // modulo 12 and 0 modulo 7.
    fields("~ ~ ~ ~ ~ ~", "54 54 6 15 7 0");
    fields("0 ~/15 * * * *", "0 9/15 * * * *");
    fields("0 0 ~/5 * * *", "0 0 4/5 * * *");
    fields("0 0 0 ~/10 * *", "0 0 0 5/10 * *");
    fields("0 ~/100 ~-8 * * *", "0 54 6-8 * * *");
    fields("0 0 0 * * ~/1", "0 0 0 * * *");
}

#[test]
fn five_fields_begin_with_the_minute() {
    fields("30 2 * * *", "0 30 2 * * *");
    fields("*/5 8-18 * * mon-fri", "0 */5 8-18 * * 1-5");
    fields("* * * * *", "0 * * * * *");
    fields("  0\t2  * * *  ", "0 0 2 * * *");
    means("TZ=Europe/Vienna 0 2 * * *", "CRON_TZ=Europe/Vienna 0 0 2 * * *");
}

#[test]
fn ranges_wrap_around() {
    fields("0 22-3 * * *", "0 0 0-3,22,23 * * *");
    fields("0 22-3/2 * * *", "0 0 0,2,22 * * *");
    fields("50-10/10 * * * *", "0 0,10,50 * * * *");
    fields("0 0 * nov-feb *", "0 0 0 * 1,2,11,12 *");
    fields("0 0 30-2 * *", "0 0 0 1,2,30,31 * *");
    fields("0 0 * * FRI-MON", "0 0 0 * * 0,1,5,6");
}

#[test]
fn sunday_is_0_and_7() {
    for (weekday, canonical) in [
        ("7", "0"),
        ("0", "0"),
        ("5-7", "0,5,6"),
        ("fri-sun", "0,5,6"),
        ("7-2", "0-2"),
        ("sun-tue", "0-2"),
        ("7-7", "0"),
        ("1,7", "0,1"),
        ("0-7", "*"),
        ("1-7", "*"),
        ("1-7/2", "0,1,3,5"),
        ("7/3", "*/3"),
        ("7#1", "0#1"),
        ("7L", "0L"),
    ] {
        fields(&format!("0 0 * * {weekday}"), &format!("0 0 0 * * {canonical}"));
    }
}

#[test]
fn names_may_be_written_out_and_in_any_case() {
    fields("0 0 * January-MAR Monday,tues,THURSDAY", "0 0 0 * 1-3 1,2,4");
    fields("0 0 * sept *", "0 0 0 * 9 *");
}

#[test]
fn days_may_be_counted_from_the_end_and_moved_to_weekdays() {
    for day in ["L", "L-3", "W", "15W", "LW", "L-3W", "1,15W,31W,L-1,L"] {
        let canonical = if day.len() > 5 { "1,15W,31W,L,L-1" } else { day };
        fields(&format!("0 0 {day} * *"), &format!("0 0 0 {canonical} * *"));
        fields(&format!("0 0 {} * *", day.to_lowercase()), &format!("0 0 0 {canonical} * *"));
    }
    fields("0 0 WL * *", "0 0 0 LW * *");
    fields("0 0 L-0 * *", "0 0 0 L * *");
    fields("0 0 1-31,L * *", "0 0 0 * * *");
    for weekday in ["5L", "5#L", "FRIL", "fri#l", "FridayL"] {
        fields(&format!("0 0 * * {weekday}"), "0 0 0 * * 5L");
    }
    fields("0 0 * * FRI#2,1#1,3", "0 0 0 * * 3,1#1,5#2");
    fields("0 0 * * 5,5#2,5L", "0 0 0 * * 5");
    fields("0 0 13 * 5L", "0 0 0 13 * 5L");
}

#[test]
fn h_spreads_within_its_range_and_its_step() {
    // These numbers must never change, since the times of existing jobs depend on them.
    fields("H H H H H H", "24 33 0 15 3 0");
    fields("H/15 H(8-17) * * *", "0 3/15 14 * * *");
    fields("H(0-29)/10 H(22-3) * * H(mon-fri)", "0 3-23/10 22 * * 5");
    let minutes = |text: &str| {
        let of_job = |number| {
            let name = JobName::new(&format!("job-{number}")).unwrap();
            let text = Schedule::parse(text, "", Tz::UTC, &name).unwrap().to_string();
            text.split(' ').nth(2).unwrap().to_owned()
        };
        let mut counts = std::collections::BTreeMap::<String, u32>::new();
        for minute in (0..6_000).map(of_job) {
            *counts.entry(minute).or_default() += 1;
        }
        counts
    };
    for (text, kinds) in [("H * * * *", 60), ("H/15 * * * *", 15), ("H(10-19) * * * *", 10)] {
        let counts = minutes(text);
        assert_eq!(counts.len(), kinds, "{text}: {counts:?}");
        let even = 6_000 / u32::try_from(kinds).unwrap();
        let is_even = |count: &u32| (even / 2..even * 2).contains(count);
        assert!(counts.values().all(is_even), "{text}: {counts:?}");
    }
}

#[test]
fn descriptors_are_read_in_any_case_with_spaces_and_comments() {
    means(" @Daily ", "CRON_TZ=UTC 0 0 0 * * *");
    means("@HOURLY # on the hour", "CRON_TZ=UTC 0 0 * * * *");
    means("@every\t5 minutes", "@every 5m0s");
    means("@EVERY 1d", "@every 24h0m0s");
    means("@every hour", "@every 1h0m0s");
    means("0 0 * * FRI#2 # the second", "CRON_TZ=UTC 0 0 0 * * 5#2");
}

#[test]
fn at_takes_a_time_of_the_zone_as_well() {
    means("@at 2026-07-01 02:00", "@at 2026-07-01T02:00:00Z");
    let vienna = |text| parse(text, "Europe/Vienna").to_string();
    assert_eq!(vienna("@at 2026-07-01T02:00"), "@at 2026-07-01T00:00:00Z");
    assert_eq!(vienna("@at 2026-07-01 02:00:30"), "@at 2026-07-01T00:00:30Z");
    assert_eq!(vienna("@at 2026-03-29 02:30"), "@at 2026-03-29T01:00:00Z");
    assert_eq!(vienna("TZ=Asia/Tokyo @at 2026-07-01 09:00"), "@at 2026-07-01T00:00:00Z");
}

#[test]
fn after_runs_once_and_late_if_it_is_stored_late() {
    let schedule = parse("@after 2026-01-01T00:00:00Z <PT2H", "");
    assert_eq!(schedule.grace(), Some(Duration::from_secs(7_200)));
    for (stored, due) in [
        ("2025-12-31T23:00:00Z", Some("2026-01-01T00:00:00Z")),
        ("2026-01-01T00:00:00Z", Some("2026-01-01T00:00:01Z")),
        ("2026-01-01T01:00:00.5Z", Some("2026-01-01T01:00:01Z")),
        ("2026-01-01T02:00:00Z", Some("2026-01-01T02:00:01Z")),
        ("2026-01-01T02:00:00.000001Z", None),
    ] {
        let (stored, due) = (wall(stored), due.map(wall));
        assert_eq!(schedule.next_after(stored, stored), due, "{stored}");
        if let Some(due) = due {
            assert_eq!(schedule.next_after(due, stored), None, "{stored}");
        }
    }
    for text in ["<P2H", "PT2H", "2h", "< 2 hours", "<PT120M"] {
        means(&format!("@after 2026-01-01T00:00:00Z {text}"), "@after 2026-01-01T00:00:00Z <PT2H");
    }
    assert_eq!(parse("@at 2026-01-01T00:00:00Z", "").grace(), None);
}

#[test]
fn an_error_says_what_is_wrong_and_what_would_be_right() {
    assert_eq!(error("", ""), "empty spec string");
    assert_eq!(error("# nothing", ""), "empty spec string");
    for text in ["TZ=UTC  ", "TZ=x"] {
        let text = text.trim();
        assert_eq!(
            error(text, ""),
            format!(
                "no schedule after the time zone in {text}; \
                 expected for example TZ=UTC 0 0 2 * * *"
            )
        );
    }
    assert_eq!(
        error("TZ=Mars/Olympus @daily", ""),
        "provided bad location Mars/Olympus: unknown time zone Mars/Olympus"
    );
    assert_eq!(
        error("@daily", "berlin"),
        "provided bad location berlin: unknown time zone berlin; did you mean Europe/Berlin?"
    );
    assert_eq!(
        error("@every 3", ""),
        "failed to parse duration @every 3: time: missing unit in duration \"3\"; \
        expected for example @every 1h30m"
    );
    assert!(error("@every -1h", "").contains("negative"));
    assert!(error("@at tomorrow", "").starts_with("failed to parse date @at tomorrow: "));
    assert!(error("@at 9999-12-31T23:59:59-01:00", "").contains("four digits"));
    assert!(error("@fortnightly", "").starts_with("unrecognized descriptor: @fortnightly; "));
    assert!(error("@every", "").starts_with("unrecognized descriptor: @every; "));
    assert!(error("@daily 2", "").starts_with("unrecognized descriptor: @daily 2; "));
    assert!(error(&"1,".repeat(SCHEDULE_LEN_MAX), "").contains("at most 2048"));
    assert!(error("@reboot", "").contains("@manually and ?runoncreate"));
    for text in ["@after 2026-01-01T00:00:00Z", "@after soon <PT2H", "@after"] {
        let error = error(text, "");
        assert!(error.contains("example @after 2026-11-23T02:00:00Z <PT2H"), "{error}");
    }
}

#[test]
fn errors_name_the_field_the_value_and_an_example() {
    for (text, message, example) in [
        ("60 * * * * *", "second: end of range (60) above maximum (59): 60; expected 0-59", "*/10"),
        ("5-70 * * * *", "minute: end of range (70) above maximum (59): 5-70", "*/15"),
        ("70-5 * * * *", "minute: end of range (70) above maximum (59): 70-5", "*/15"),
        ("L * * * *", "minute: failed to parse int from L: L", "*/15"),
        ("* * x * * *", "hour: failed to parse int from x: x; expected 0-23", "8-17"),
        ("0 0 0 * *", "day of month: beginning of range (0) below minimum (1): 0", "15W"),
        ("0 0 32W * *", "day of month: end of range (32) above maximum (31): 32W", "15W"),
        ("0 0 0W * *", "day of month: beginning of range (0) below minimum (1): 0W", "15W"),
        ("0 0 L-31 * *", "day of month: end of range (31) above maximum (30): L-31", "15W"),
        ("0 0 * 13 *", "month: end of range (13) above maximum (12): 13", "nov-feb"),
        ("0 0 * * 8", "day of week: end of range (8) above maximum (7): 8", "fri#2"),
        ("0 0 * * L", "day of week: L needs a weekday, such as friL: L", "friL"),
        ("0 0 * * fri#6", "day of week: end of range (6) above maximum (5): fri#6", "fri#2"),
        ("* */0 * * * *", "minute: step of range should be a positive number: */0", "*/15"),
        ("* 1/2/3 * * * *", "minute: too many slashes: 1/2/3; expected 0-59", "*/15"),
        ("* 1-2-3 * * * *", "minute: too many hyphens: 1-2-3; expected 0-59", "*/15"),
        ("H5 * * * *", "minute: H takes a range in parentheses", "H(0-29)"),
        (", * * * * *", "second: empty list: ,; expected 0-59", "*/10"),
        ("0 2 * *", "expected 5 or 6 fields, found 4: [0 2 * *]; ", "30 2 * * 1-5"),
        ("0 0 12 * * ? 2026", "expected 5 or 6 fields, found 7: ", "write 0 0 12 * * ?, and"),
        ("0 0 * * FRI #2", "day of week: failed to parse int from : #2; ", "fri#2"),
        ("0 0 2 * * * backup.sh", "expected 5 or 6 fields, found 7: ", "30 2 * * 1-5"),
    ] {
        let error = error(text, "");
        assert!(error.starts_with(message), "{text}: {error}");
        assert!(error.contains(example), "{text}: {error}");
    }
}

#[test]
fn words_of_one_field_are_refused_in_the_others() {
    let words = [("L", "2"), ("15W", "2"), ("1#2", "4"), ("5L", "4")];
    for (word, home) in words {
        for place in 0..5 {
            let mut parts = ["*"; 5];
            parts[place] = word;
            let is_read = Schedule::check(&parts.join(" "), "", Tz::UTC, &name()).is_ok();
            assert_eq!(is_read, place.to_string() == home, "{word} in place {place}");
        }
    }
    for item in ["++5", "-5", "5-", "*-5", "1/", "H-5", "H()", "H(5)", "H(1-2", "fr", "L5", "#1"] {
        for place in 0..5 {
            let mut parts = ["*"; 5];
            parts[place] = item;
            assert!(Schedule::check(&parts.join(" "), "", Tz::UTC, &name()).is_err(), "{item}");
        }
    }
}

#[test]
fn with_a_plus_day_and_weekday_both_have_to_match() {
    fields("0 0 13 * +fri", "0 0 0 13 * +5");
    fields("0 0 1-31 * +fri", "0 0 0 * * 5");
    let fridays = ["2026-02-13T00:00:00", "2026-03-13T00:00:00", "2026-11-13T00:00:00"];
    check("", "0 0 13 * +fri", "2026-01-01T00:00:00", &fridays);
    // The longest gap in the calendar.
    check("", "0 0 29 2 +mon", "2016-03-01T00:00:00", &["2044-02-29T00:00:00"]);
    let words = parse("0 0 13 * +mon,fri", "").describe();
    assert!(words.contains("the 13th of every month if that is a Monday or Friday"), "{words}");
}

#[test]
fn times_and_zones_of_go_are_accepted() {
    means("@at 2027-01-02T3:04:05+01:00", "@at 2027-01-02T02:04:05Z");
    assert_eq!(parse("@at 2027-01-02T3:04:05,5Z", ""), parse("@at 2027-01-02T03:04:05.5Z", ""));
    for (text, zone) in
        [("TZ=Local @daily", ""), ("CRON_TZ=Local @daily", "UTC"), ("@daily", "Local")]
    {
        let schedule = Schedule::parse(text, zone, Tz::Asia__Tokyo, &name()).unwrap();
        assert_eq!(schedule.zone(), Some(Tz::Asia__Tokyo), "{text}");
        assert!(Schedule::is_after_0_3(text, zone, &name()), "{text}");
    }
    let is_new = |text| Schedule::is_after_0_3(text, "", &name());
    assert!(is_new("@daily; 0 0 1 * +1") && is_new("@at 2027-01-02T3:04:05Z"));
    assert!(!is_new("0 0 1 * 1") && !is_new("@at 2027-01-02 3:04"));
}
