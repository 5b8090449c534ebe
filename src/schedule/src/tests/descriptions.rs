//! Tests of the descriptions of schedules, and of the notes about clock changes.

use chrono::NaiveDate;

use super::*;

#[test]
fn schedules_are_described_in_plain_english() {
    let vienna = |text: &str| parse(text, "Europe/Vienna").describe();
    for (text, description) in [
        ("30 2 * * 1-5", "at 02:30 every weekday"),
        ("@daily", "at 00:00 every day"),
        ("@hourly", "every hour"),
        ("@weekly", "at 00:00 every Sunday"),
        ("@monthly", "at 00:00 on the 1st of every month"),
        ("@yearly", "at 00:00 on the 1st of January"),
        ("15 0 2 * * *", "at 02:00:15 every day"),
        ("0,30 8,17 * * *", "at 08:00, 08:30, 17:00 and 17:30 every day"),
        ("15 * * * *", "at minute 15 of every hour"),
        ("15,45 * * * mon", "at minutes 15 and 45 of every hour every Monday"),
        ("*/15 8-17 * * 1-5", "every 15 minutes from 08:00 to 17:59 every weekday"),
        ("*/15 8,12,20 * * *", "every 15 minutes of hours 8, 12 and 20"),
        ("*/7 * * * *", "at minutes 0, 7, 14, 21, 28, 35, 42, 49 and 56 of every hour"),
        ("0 */2 * * *", "every 2 hours"),
        ("5 */2 * * *", "at minute 5 of every 2nd hour"),
        ("5 1-20 * * *", "at minute 5 of hours 1 to 20"),
        ("15 * 8 * * *", "at second 15 of every minute of hour 8"),
        ("0 12 * * fri-mon", "at 12:00 every Monday and Friday to Sunday"),
        ("0 12 * * sat,sun", "at 12:00 every Saturday and Sunday"),
        ("0 12 L * *", "at 12:00 on the last day of every month"),
        (
            "0 12 L-1,L-3 * *",
            "at 12:00 on the day before the last and the 3rd day before the last of every month",
        ),
        ("0 12 LW 1,7 *", "at 12:00 on the last weekday of January and July"),
        (
            "0 12 1,15W * *",
            "at 12:00 on the 1st and the weekday nearest to the 15th of every month",
        ),
        ("0 12 W * *", "at 12:00 every weekday"),
        ("0 12 * * fri#2,5L", "at 12:00 on the second Friday and the last Friday of every month"),
        ("0 12 * nov-feb mon", "at 12:00 every Monday in January, February, November and December"),
        ("0 12 * 6-8 *", "at 12:00 every day in June to August"),
        ("0 0 13 * fri", "at 00:00 on the 13th of every month and every Friday"),
        ("0 0 1-7,22 * *", "at 00:00 on the 1st to the 7th and the 22nd of every month"),
    ] {
        assert_eq!(vienna(text), format!("{description}, Europe/Vienna"), "{text}");
    }
    for (text, description) in [
        ("* * * * * *", "every second"),
        ("* * * * *", "every minute"),
        ("*/5 * * * *", "every 5 minutes"),
        ("*/10 * * * * *", "every 10 seconds"),
        ("*/10 */5 * * * *", "every 10 seconds of every 5th minute"),
        ("15 * * * * *", "at second 15 of every minute"),
        ("@every 1h30m", "every 1 hour and 30 minutes"),
        ("@every 1h", "every hour"),
        ("@every 45s", "every 45 seconds"),
        ("@every 1d", "every day"),
        ("@manually", "only manually"),
        ("@at 2026-11-23T02:00:00Z", "once, at 2026-11-23T02:00:00Z"),
        (
            "@after 2026-11-23T02:00:00Z <PT2H",
            "once, at 2026-11-23T02:00:00Z, or immediately if it is saved up to 2 hours late",
        ),
        (
            "0 2 * * *; TZ=Asia/Tokyo 0 12 * * 7",
            "at 02:00 every day, Europe/Vienna; at 12:00 every Sunday, Asia/Tokyo",
        ),
    ] {
        assert_eq!(vienna(text), description, "{text}");
    }
}

/// Returns the scheduled times of two days, with the effects of clock changes.
fn changes(text: &str, zone: &str, after: &str) -> Vec<(String, Option<ClockChange>)> {
    let after = wall(after);
    let until = after + Duration::from_secs(2 * 86_400);
    let found = parse(text, zone).upcoming(after, after, until, 100);
    found.iter().map(|next| (next.at.to_string(), next.change)).collect()
}

#[test]
fn upcoming_instants_say_where_the_clock_is_changed() {
    let named = NaiveDate::from_ymd_opt(2024, 3, 31).unwrap().and_hms_opt(2, 10, 0).unwrap();
    let skipped = ClockChange::Skipped { named };
    assert_eq!(skipped.to_string(), "the clock skips 02:10:00");
    let vienna = "Europe/Vienna";
    assert_eq!(
        changes("10,20 2 * * *", vienna, "2024-03-30T12:00:00Z"),
        [
            ("2024-03-31T01:00:00Z".to_owned(), Some(skipped)),
            ("2024-04-01T00:10:00Z".to_owned(), None),
            ("2024-04-01T00:20:00Z".to_owned(), None),
        ]
    );
    assert_eq!(
        changes("30 2 * * *; 0 12 * * *", vienna, "2024-10-26T12:00:00Z"),
        [
            ("2024-10-27T00:30:00Z".to_owned(), Some(ClockChange::First)),
            ("2024-10-27T11:00:00Z".to_owned(), None),
            ("2024-10-28T01:30:00Z".to_owned(), None),
            ("2024-10-28T11:00:00Z".to_owned(), None),
        ]
    );
    let hourly = changes("30 * 27 * *", vienna, "2024-10-26T23:45:00Z");
    let marks = hourly.iter().take(4).map(|(_, change)| *change).collect::<Vec<_>>();
    assert_eq!(marks, [Some(ClockChange::First), Some(ClockChange::Second), None, None]);
    let apia = changes("0 9 * * *", "Pacific/Apia", "2011-12-29T20:00:00Z");
    let named = NaiveDate::from_ymd_opt(2011, 12, 30).unwrap().and_hms_opt(9, 0, 0).unwrap();
    assert_eq!(apia[0].1, Some(ClockChange::Skipped { named }));
    assert_eq!(apia[1].1, None);
}

#[test]
fn upcoming_stops_at_its_limit() {
    let after = wall("2026-01-01T00:00:00Z");
    let upcoming = |max, secs| {
        let until = after + Duration::from_secs(secs);
        parse("* * * * *; @every 90s", "").upcoming(after, after, until, max).len()
    };
    assert_eq!(upcoming(3, 86_400), 3);
    assert_eq!(upcoming(100, 180), 4);
    assert_eq!(upcoming(100, 59), 0);
}
