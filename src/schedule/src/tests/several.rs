//! Tests of several schedules in one text.

use proptest::prelude::*;

use super::random::{any_instant, any_zone, config, expression};
use super::*;

#[test]
fn schedules_stand_on_lines_or_between_semicolons() {
    let both = "CRON_TZ=UTC 0 0 2 * * *; CRON_TZ=Asia/Tokyo 0 0 12 * * 0";
    for text in [
        "0 2 * * *; TZ=Asia/Tokyo 0 12 * * sun",
        "0 2 * * *\nTZ=Asia/Tokyo 0 12 * * sun",
        "# backup\r\n 0 2 * * *  # at night; really\r\n\r\nTZ=Asia/Tokyo 0 12 * * 7;\r\n",
        "0 2 * * *;0 0 2 * * ?;TZ=Asia/Tokyo 0 12 * * 0",
        both,
    ] {
        assert_eq!(parse(text, "").to_string(), both, "{text:?}");
    }
    // An earlier version read each of these as a single schedule.
    assert_eq!(parse("0 0 2 * *\n*", ""), parse("0 0 2 * * *", ""));
    assert_eq!(parse("TZ=UTC\n@daily", ""), parse("@daily", ""));
}

#[test]
fn the_earliest_counts_and_equal_instants_are_one() {
    check(
        "Europe/Vienna",
        "30 2 * * *; 0 12 * * sun; 30 2 29 3 *; @at 2026-03-30T08:00:00+02:00",
        "2026-03-28T12:00:00",
        &[
            "2026-03-29T01:00:00",
            "2026-03-29T10:00:00",
            "2026-03-30T00:30:00",
            "2026-03-30T06:00:00",
            "2026-03-31T00:30:00",
        ],
    );
}

#[test]
fn their_number_is_limited() {
    let text = |count| (0..count).map(|hour| format!("0 {hour} * * *;")).collect::<String>();
    assert!(Schedule::check(&text(SCHEDULES_MAX), "", Tz::UTC, &name()).is_ok());
    let error = Schedule::check(&text(SCHEDULES_MAX + 1), "", Tz::UTC, &name()).unwrap_err();
    assert_eq!(error.to_string(), "17 schedules, at most 16 are allowed for one job");
    let long = "#\n".repeat(SCHEDULE_LEN_MAX * SCHEDULES_MAX);
    assert!(Schedule::check(&long, "", Tz::UTC, &name()).is_err());
}

/// Returns the series by computing each scheduled time.
fn visit(schedule: &Schedule, after: Wall, until: Wall, anchor: Wall) -> Option<Series> {
    let next = |at| schedule.next_after(at, anchor).filter(|next| *next <= until);
    let instants = std::iter::successors(next(after), |at| next(*at));
    instants.fold(None, |found: Option<Series>, last| {
        Some(Series { last, count: found.map_or(0, |found| found.count) + 1 })
    })
}

#[test]
fn years_of_two_dense_schedules_are_counted() {
    let schedule = parse("* * 8-11 * * *; * 30-59 10-15 * * *; @every 1s", "");
    let (after, until) = (wall("2024-01-01T00:00:00Z"), wall("2025-01-01T00:00:00Z"));
    let all = Series { last: until, count: 366 * 86_400 };
    assert_eq!(schedule.series(after, until, after), Some(all));
    let anchor = wall("2024-01-01T00:00:00.5Z");
    let hours = 4 * 3_600 + 4 * 1_800;
    let last = wall("2024-12-31T23:59:59.5Z");
    let all = Series { last, count: 366 * (86_400 + hours) - 1 };
    assert_eq!(schedule.series(after, until, anchor), Some(all));
}

/// Returns a schedule of any kind. Times in it are near 2024.
fn any_schedule() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => (expression(), any_zone()).prop_map(|((text, _), zone)| format!("TZ={zone} {text}")),
        2 => (any_zone(), 0..60_u32, 0..3_u32)
            .prop_map(|(zone, minute, hour)| format!("TZ={zone} {minute} {hour} * * *")),
        2 => (1..5_000_u32).prop_map(|secs| format!("@every {secs}s")),
        1 => (0..60_u32).prop_map(|minute| format!("@at 2024-03-31T00:{minute:02}:00Z")),
    ]
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_union_is_the_union_of_what_each_names(
        texts in prop::collection::vec(any_schedule(), 2..5),
        after in prop_oneof![any_instant(), Just(wall("2024-03-30T18:00:00Z"))],
        whole in any::<bool>(),
        secs in 1..20_000_u64,
    ) {
        let all = parse(&texts.join("\n"), "");
        let part = Duration::from_millis(if whole { 0 } else { 250 });
        let anchor = Wall::from_secs(after.as_secs() - 77) + part;
        let mut at = after;
        for _ in 0..20 {
            let each = texts.iter().filter_map(|text| parse(text, "").next_after(at, anchor));
            let next = all.next_after(at, anchor);
            prop_assert_eq!(next, each.min());
            let Some(next) = next else { break };
            at = next;
        }
        let until = after + Duration::from_secs(secs);
        prop_assert_eq!(all.series(after, until, anchor), visit(&all, after, until, anchor));
        prop_assert_eq!(&parse(&all.to_string(), ""), &all);
    }
}
