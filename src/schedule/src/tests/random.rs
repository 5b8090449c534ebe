//! Tests with random schedules: comparisons with `croner`, an independent implementation, and
//! general properties.
//!
//! The cases are the same in each run. `PROPTEST_CASES=100000` runs more of them.

use chrono::Timelike;
use chrono_tz::TZ_VARIANTS;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// Returns the number of cases for each test, and the seed.
pub(super) fn config() -> ProptestConfig {
    let default = ProptestConfig::default();
    let rng_seed = match default.rng_seed {
        RngSeed::Random => RngSeed::Fixed(19),
        RngSeed::Fixed(seed) => RngSeed::Fixed(seed),
    };
    ProptestConfig { rng_seed, failure_persistence: None, ..default }
}

/// Returns an item of a list in two syntaxes: this program's, and plain ranges for `croner`. Its
/// numbers go up to `top`, and its open ranges up to `max`.
fn item(min: u32, top: u32, max: u32) -> impl Strategy<Value = (String, String)> {
    (0..4_u8, min..=top, min..=top, 1..=9_u32).prop_map(move |(kind, a, b, step)| {
        let (low, high) = (a.min(b), a.max(b));
        match kind {
            0 => (low.to_string(), low.to_string()),
            1 => (format!("{low}-{high}"), format!("{low}-{high}")),
            2 => (format!("{low}-{high}/{step}"), format!("{low}-{high}/{step}")),
            3.. => (format!("{low}/{step}"), format!("{low}-{max}/{step}")),
        }
    })
}

fn field(min: u32, top: u32, max: u32) -> impl Strategy<Value = (String, String)> {
    let list = prop::collection::vec(item(min, top, max), 1..4).prop_map(|items| {
        let (ours, theirs): (Vec<_>, Vec<_>) = items.into_iter().unzip();
        (ours.join(","), theirs.join(","))
    });
    prop_oneof![
        1 => Just(("*".to_owned(), "*".to_owned())),
        1 => Just(("?".to_owned(), "*".to_owned())),
        1 => (2..=7_u32).prop_map(move |n| (format!("*/{n}"), format!("{min}-{max}/{n}"))),
        3 => list,
    ]
}

pub(super) fn expression() -> impl Strategy<Value = (String, String)> {
    let fields = (
        field(0, 59, 59),
        field(0, 59, 59),
        field(0, 23, 23),
        // Days that every month has, so that there always is a match.
        field(1, 28, 31),
        field(1, 12, 12),
        field(0, 6, 6),
    );
    fields.prop_map(|(a, b, c, d, e, f)| {
        let all = [a, b, c, d, e, f];
        let ours = all.iter().map(|(ours, _)| ours.as_str()).collect::<Vec<_>>().join(" ");
        let theirs = all.iter().map(|(_, theirs)| theirs.as_str()).collect::<Vec<_>>().join(" ");
        (ours, theirs)
    })
}

/// Returns days of the month in both syntaxes, with words that `croner` and this program accept,
/// but not its first release.
fn special_days() -> impl Strategy<Value = (String, String)> {
    let both = |text: String| (text.clone(), text);
    let day = prop_oneof![
        Just("L".to_owned()),
        (1..=28_u32).prop_map(|day| format!("{day}W")),
        (1..=28_u32).prop_map(|day| day.to_string()),
    ];
    let weekday = prop_oneof![
        (0..=7_u32, 1..=5_u32).prop_map(|(day, week)| format!("{day}#{week}")),
        (0..=7_u32).prop_map(|day| format!("{day}#L")),
        (1..=6_u32).prop_map(|day| day.to_string()),
    ];
    let day = prop_oneof![Just("*".to_owned()), day];
    let weekday = prop_oneof![Just("*".to_owned()), weekday];
    (day, weekday, 0..24_u32)
        .prop_map(move |(day, weekday, hour)| both(format!("0 0 {hour} {day} * {weekday}")))
}

/// Returns one time of day in numbers, or one minute of every hour. For these, `croner` treats
/// clock changes in the same way.
fn plain_times() -> impl Strategy<Value = String> {
    (0..60_u32, prop::option::of(0..24_u32)).prop_map(|(minute, hour)| {
        let hour = hour.map_or_else(|| "*".to_owned(), |hour| hour.to_string());
        format!("0 {minute} {hour} * * *")
    })
}

fn croner_next(text: &str, zone: Tz, after: Wall) -> Wall {
    let oracle = croner::parser::CronParser::builder()
        .seconds(croner::parser::Seconds::Required)
        .build()
        .parse(text)
        .unwrap();
    let start = after.to_utc().unwrap().with_nanosecond(0).unwrap().with_timezone(&zone);
    Wall::from_utc(&oracle.find_next_occurrence(&start, false).unwrap())
}

pub(super) fn any_zone() -> impl Strategy<Value = Tz> {
    prop::sample::select(TZ_VARIANTS.to_vec())
}

/// Returns a time from 1975 to 2065. The numbers are microseconds.
pub(super) fn any_instant() -> impl Strategy<Value = Wall> {
    (157_766_400_000_000..2_997_000_000_000_000_i64).prop_map(Wall::from_micros)
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn due_instants_agree_with_croner_where_no_clock_is_changed(
        (ours, theirs) in expression(),
        zone in prop::sample::select(vec![Tz::UTC, Tz::Asia__Kolkata, Tz::America__Phoenix]),
        after in any_instant(),
    ) {
        let expected = croner_next(&theirs, zone, after);
        let due = parse(&ours, zone.name()).next_after(after, Wall::EPOCH);
        prop_assert_eq!(due, Some(expected), "{} in {}", ours, zone);
    }

    #[test]
    fn counted_days_agree_with_croner((ours, theirs) in special_days(), after in any_instant()) {
        let expected = croner_next(&theirs, Tz::UTC, after);
        let due = parse(&ours, "").next_after(after, Wall::EPOCH);
        prop_assert_eq!(due, Some(expected), "{}", ours);
    }

    #[test]
    fn changed_clocks_agree_with_croner(
        text in plain_times(),
        zone in any_zone(),
        after in any_instant(),
    ) {
        let (clock, schedule) = (clock_of(zone), parse(&text, zone.name()));
        // The times before a clock change and after it are compared.
        let change = clock.next_change(after.as_secs(), after.as_secs() + 400 * 86_400).unwrap();
        let change = change.unwrap_or(after.as_secs());
        let leap = clock.show(change).unwrap().0 - clock.show(change - 1).unwrap().0;
        // `croner` finds nothing where a whole day is skipped, as in Apia.
        prop_assume!(leap < 86_400);
        let mut at = Wall::from_secs(change - 86_400);
        for _ in 0..60 {
            let expected = croner_next(&text, zone, at);
            let due = schedule.next_after(at, Wall::EPOCH);
            prop_assert_eq!(due, Some(expected), "{} in {}", text, zone);
            at = expected;
        }
    }

    #[test]
    fn the_next_instant_is_later_the_same_until_it_comes_and_never_goes_back(
        (text, _) in expression(),
        zone in any_zone(),
        after in any_instant(),
        parts in (0..=1_000_000_i64, 0..=40_000_000_000_000_i64),
    ) {
        let schedule = parse(&text, zone.name());
        let next = |after| schedule.next_after(after, Wall::EPOCH);
        let due = next(after).unwrap();
        prop_assert!(due > after);
        let wait = due.as_micros() - after.as_micros();
        let between = after.as_micros() + wait / 1_000_000 * parts.0;
        if between < due.as_micros() {
            prop_assert_eq!(next(Wall::from_micros(between)), Some(due));
        }
        let later = Wall::from_micros(after.as_micros() + parts.1);
        prop_assert!(next(later).unwrap() >= due);
    }

    #[test]
    fn the_canonical_text_reads_back((text, _) in expression(), zone in any_zone()) {
        let schedule = parse(&text, zone.name());
        prop_assert_eq!(&parse(&schedule.to_string(), ""), &schedule);
    }

    #[test]
    fn no_text_unwinds_the_parser(
        head in "(CRON_TZ=|TZ=)?[ A-Za-z/]{0,9}",
        text in r"(@every |@at |@)?[-0-9*?~/,a-z@+:. \t\u{a0}\u{e9}]{0,40}",
        wild in ".{0,20}",
    ) {
        for text in [&head, &text, &wild, &format!("{head}{text}"), &format!("TZ=UTC {text}")] {
            if let Ok(schedule) = Schedule::parse(text, "", Tz::UTC, &name()) {
                let _ = schedule.next_after(wall("2026-11-23T02:00:00Z"), Wall::EPOCH);
            }
        }
    }

    #[test]
    fn the_fuzz_body_holds_for_random_bytes(
        bytes in prop::collection::vec(any::<u8>(), 18),
        text in "[0-9*/, ]{11,30}|@every [0-9.]{1,6}[hms]",
    ) {
        fuzzing::schedule::fuzz_schedule(&[bytes.as_slice(), text.as_bytes()].concat());
    }
}
