//! A second implementation of the language, as simple as possible, to compare schedules with. Its
//! expressions consist of items that can each decide whether they match a day or a time, and it
//! checks the local time of the zone every minute.

use chrono::{Datelike, Days as DayCount, NaiveDate, TimeZone, Utc};
use chrono_tz::TZ_VARIANTS;
use proptest::prelude::*;

use super::random::config;
use super::*;

/// One item of a field's list.
#[derive(Clone, Debug)]
enum Item {
    Any,
    /// `*/3`
    Step(u32),
    /// `5`
    One(u32),
    /// `22-3/2`
    Range(u32, u32, u32),
    /// `5/2`
    From(u32, u32),
    /// `L-3`
    Last(u32),
    /// `W`
    Working,
    /// `15W`
    Near(u32),
    /// `L-3W`
    NearLast(u32),
    /// `5#2`
    Nth(u32, u32),
    /// `5L`
    LastWeekday(u32),
}

/// The smallest and the greatest number of a field.
type Range = (u32, u32);

const FIELDS: [Range; 5] = [(0, 59), (0, 23), (1, 31), (1, 12), (0, 6)];

impl Item {
    fn text(&self) -> String {
        match self {
            Self::Any => "*".to_owned(),
            Self::Step(step) => format!("*/{step}"),
            Self::One(value) => value.to_string(),
            Self::Range(a, b, 1) => format!("{a}-{b}"),
            Self::Range(a, b, step) => format!("{a}-{b}/{step}"),
            Self::From(a, step) => format!("{a}/{step}"),
            Self::Last(back) => format!("L-{back}"),
            Self::Working => "W".to_owned(),
            Self::Near(day) => format!("{day}W"),
            Self::NearLast(back) => format!("L-{back}W"),
            Self::Nth(weekday, week) => format!("{weekday}#{week}"),
            Self::LastWeekday(weekday) => format!("{weekday}L"),
        }
    }

    /// Returns whether the item matches `value`, a number of the field with this range.
    fn has(&self, (min, max): Range, value: u32) -> bool {
        match *self {
            Self::Any => true,
            Self::Step(step) => (value - min).is_multiple_of(step),
            Self::One(own) => own == value || (own, max, value) == (7, 6, 0),
            Self::From(a, step) => value >= a && (value - a).is_multiple_of(step),
            Self::Range(a, b, step) => {
                // Counts from a to b, continuing with the smallest number after the greatest, and
                // checks every step-th number.
                let (mut at, mut gone) = (a, 0);
                loop {
                    if gone % step == 0 && (at == value || (at, max, value) == (7, 6, 0)) {
                        return true;
                    }
                    if at == b {
                        return false;
                    }
                    (at, gone) = (if at >= max && b < a { min } else { at + 1 }, gone + 1);
                }
            }
            Self::Last(_)
            | Self::Working
            | Self::Near(_)
            | Self::NearLast(_)
            | Self::Nth(..)
            | Self::LastWeekday(_) => false,
        }
    }

    /// Returns whether the item is a word that matches the day `date`.
    fn has_date(&self, date: NaiveDate) -> bool {
        let weekday = date.weekday().num_days_from_sunday();
        let last = last_day(date);
        match *self {
            Self::Last(back) => date.day() + back == last,
            Self::Working => is_working(date),
            Self::Near(day) => date.with_day(day).map(nearest_working) == Some(date),
            Self::NearLast(back) => {
                last > back && date.with_day(last - back).map(nearest_working) == Some(date)
            }
            Self::Nth(own, week) => {
                let before = (1..date.day()).filter_map(|day| date.with_day(day));
                let same = before.filter(|other| other.weekday() == date.weekday()).count();
                own % 7 == weekday && same + 1 == week as usize
            }
            Self::LastWeekday(own) => own % 7 == weekday && date.day() + 7 > last,
            Self::Any | Self::Step(_) | Self::One(_) | Self::Range(..) | Self::From(..) => false,
        }
    }
}

fn last_day(date: NaiveDate) -> u32 {
    (28..=31).filter(|day| date.with_day(*day).is_some()).max().unwrap()
}

fn is_working(date: NaiveDate) -> bool {
    !["Sat", "Sun"].contains(&date.weekday().to_string().as_str())
}

/// Returns the nearest working day in the month of `date`. It checks the adjacent days first, then
/// those beside them.
fn nearest_working(date: NaiveDate) -> NaiveDate {
    let beside = |away| {
        [date.checked_sub_days(DayCount::new(away)), date.checked_add_days(DayCount::new(away))]
    };
    let days = (0..3).flat_map(beside).flatten();
    let mut same_month = days.filter(|day| day.month() == date.month());
    same_month.find(|day| is_working(*day)).unwrap()
}

/// Minute, hour, day, month and weekday.
#[derive(Clone, Debug)]
struct Expression([Vec<Item>; 5]);

impl Expression {
    fn text(&self) -> String {
        let field = |items: &Vec<Item>| items.iter().map(Item::text).collect::<Vec<_>>().join(",");
        self.0.iter().map(field).collect::<Vec<_>>().join(" ")
    }

    fn has(&self, field: usize, value: u32) -> bool {
        self.0[field].iter().any(|item| item.has(FIELDS[field], value))
    }

    fn has_date(&self, date: NaiveDate) -> bool {
        let weekday = date.weekday().num_days_from_sunday();
        let word = |field: usize| self.0[field].iter().any(|item| item.has_date(date));
        let (day, weekday) = (self.has(2, date.day()) || word(2), self.has(4, weekday) || word(4));
        let is_star = |field: usize| self.0[field].iter().any(|item| matches!(item, Item::Any));
        let is_day = if is_star(2) || is_star(4) { day && weekday } else { day || weekday };
        is_day && self.has(3, date.month())
    }

    /// Returns whether the expression matches a local minute, counted from 1970.
    fn has_minute(&self, shown: i64) -> bool {
        let number = |value: i64| u32::try_from(value).unwrap();
        self.has(0, number(shown.rem_euclid(60)))
            && self.has(1, number(shown.div_euclid(60).rem_euclid(24)))
            && self.has_date(Utc.timestamp_opt(shown * 60, 0).unwrap().date_naive())
    }

    /// Returns the scheduled minutes in `(from, to]`; `None` if the zone's offset is not in whole
    /// minutes there.
    fn scan(&self, zone: Tz, from: i64, to: i64) -> Option<Vec<i64>> {
        let is_every_hour = (0..24).all(|hour| self.has(1, hour));
        let mut latest = shown_minute(zone, from)?;
        let mut due = Vec::new();
        for at in from + 1..=to {
            let shown = shown_minute(zone, at)?;
            let is_due = if is_every_hour {
                self.has_minute(shown)
            } else {
                (latest + 1..=shown).any(|shown| self.has_minute(shown))
            };
            if is_due {
                due.push(at);
            }
            latest = latest.max(shown);
        }
        Some(due)
    }
}

/// Returns the local time in minutes since 1970; `None` if the zone's offset is not in whole
/// minutes.
fn shown_minute(zone: Tz, at_minute: i64) -> Option<i64> {
    let offset = clock_of(zone).show(at_minute * 60)?.0 - at_minute * 60;
    (offset % 60 == 0).then_some(at_minute + offset / 60)
}

/// Compares the scheduled minutes in `(from, to]` of a schedule with those of a scan. Returns how
/// many there are.
fn compare(expression: &Expression, zone: Tz, from: i64, to: i64) -> Option<usize> {
    let expected = expression.scan(zone, from, to)?;
    let schedule = parse(&expression.text(), zone.name());
    let until = Wall::from_secs(to * 60);
    let found = schedule.upcoming(Wall::from_secs(from * 60), Wall::EPOCH, until, usize::MAX);
    let found = found.iter().map(|next| next.at.as_secs() / 60).collect::<Vec<_>>();
    let from = Wall::from_secs(from * 60);
    assert_eq!(found, expected, "{} in {zone} after {from}", expression.text());
    let count = schedule.series(from, until, Wall::EPOCH).map_or(0, |series| series.count);
    assert_eq!(count, found.len() as u64, "{} in {zone} after {from}", expression.text());
    Some(found.len())
}

/// Returns `*/30 0-3,22-23 * * *` and other expressions with times around midnight.
fn night_schedules() -> [Expression; 5] {
    let expression = |minutes: Vec<Item>, hours: Vec<Item>| {
        Expression([minutes, hours, vec![Item::Any], vec![Item::Any], vec![Item::Any]])
    };
    [
        expression(vec![Item::Step(30)], vec![Item::Range(22, 3, 1)]),
        expression(vec![Item::One(17)], vec![Item::Any]),
        expression(vec![Item::One(0)], vec![Item::One(0)]),
        expression(vec![Item::One(15), Item::One(45)], vec![Item::One(1), Item::One(2)]),
        expression(vec![Item::Step(7)], vec![Item::Step(2)]),
    ]
}

/// Compares the times around each clock change of `zone` in the years from `first` to `last`.
/// Returns the number of changes.
fn compare_changes(zone: Tz, first: i32, last: i32, margin: i64) -> usize {
    let start = |year| Utc.with_ymd_and_hms(year, 1, 1, 0, 0, 0).unwrap().timestamp();
    let clock = clock_of(zone);
    let mut changes = 0;
    let mut from = start(first);
    while let Some(change) = clock.next_change(from, start(last + 1)).unwrap() {
        from = change;
        changes += 1;
        for expression in night_schedules() {
            let minute = change.div_euclid(60);
            compare(&expression, zone, minute - margin, minute + margin);
        }
    }
    changes
}

#[test]
fn around_every_change_of_every_zone_due_is_what_a_look_at_the_clock_says() {
    // Three hours before and after cover every clock change of these years.
    let changes = TZ_VARIANTS.iter().map(|&zone| compare_changes(zone, 2024, 2025, 180));
    assert!(changes.sum::<usize>() > 500);
}

/// Zones with unusual clock changes, and the years of these changes.
const ODD_ZONES: [(Tz, i32, i32); 16] = [
    (Tz::Pacific__Apia, 2010, 2013),
    (Tz::Pacific__Kwajalein, 1990, 1995),
    (Tz::Pacific__Chatham, 2010, 2014),
    (Tz::Australia__Lord_Howe, 1980, 1990),
    (Tz::America__Sao_Paulo, 2015, 2020),
    (Tz::America__Caracas, 2006, 2017),
    (Tz::America__St_Johns, 1986, 1990),
    (Tz::America__Scoresbysund, 2022, 2025),
    (Tz::Africa__Casablanca, 2010, 2026),
    (Tz::Africa__Cairo, 2010, 2014),
    (Tz::Antarctica__Casey, 2009, 2023),
    (Tz::Antarctica__Troll, 2005, 2009),
    (Tz::Asia__Pyongyang, 2014, 2019),
    (Tz::Asia__Kathmandu, 1985, 1987),
    (Tz::Asia__Gaza, 2009, 2026),
    (Tz::Europe__Dublin, 1975, 1979),
];

#[test]
fn since_1970_odd_zones_are_due_as_a_look_at_the_clock_says() {
    for (zone, first, last) in ODD_ZONES {
        assert!(compare_changes(zone, first, last, 1_800) > 0, "{zone}");
    }
}

fn item((min, max): Range) -> BoxedStrategy<Item> {
    // Sunday may also be 7.
    let top = if max == 6 { 7 } else { max };
    prop_oneof![
        2 => (min..=top).prop_map(Item::One),
        // A range from 7 means one from Sunday. A table tests that.
        2 => (min..=max, min..=top, 1..4_u32).prop_map(|(a, b, step)| Item::Range(a, b, step)),
        1 => (min..=max, 1..=9_u32).prop_map(|(a, step)| Item::From(a, step)),
        1 => (2..=9_u32).prop_map(Item::Step),
    ]
    .boxed()
}

fn day_word() -> BoxedStrategy<Item> {
    prop_oneof![
        (0..=30_u32).prop_map(Item::Last),
        Just(Item::Working),
        (1..=31_u32).prop_map(Item::Near),
        (0..=30_u32).prop_map(Item::NearLast),
    ]
    .boxed()
}

fn weekday_word() -> BoxedStrategy<Item> {
    prop_oneof![
        (0..=7_u32, 1..=5_u32).prop_map(|(weekday, week)| Item::Nth(weekday, week)),
        (0..=7_u32).prop_map(Item::LastWeekday),
    ]
    .boxed()
}

fn list(item: BoxedStrategy<Item>, stars: u32) -> BoxedStrategy<Vec<Item>> {
    let items = prop::collection::vec(item, 1..4);
    prop_oneof![stars => Just(vec![Item::Any]), 4 => items].boxed()
}

fn any_expression() -> impl Strategy<Value = Expression> {
    let day = prop_oneof![item(FIELDS[2]), day_word()].boxed();
    let weekday = prop_oneof![item(FIELDS[4]), weekday_word()].boxed();
    let fields = (
        list(item(FIELDS[0]), 1),
        list(item(FIELDS[1]), 2),
        list(day, 4),
        list(item(FIELDS[3]), 20),
        list(weekday, 4),
    );
    fields.prop_map(|(a, b, c, d, e)| Expression([a, b, c, d, e]))
}

proptest! {
    #![proptest_config(config())]

    /// Compares three days around a clock change, in unusual zones and in all others.
    #[test]
    fn random_schedules_are_due_as_a_look_at_the_clock_says(
        expression in any_expression(),
        (zone, first, last) in prop_oneof![
            prop::sample::select(ODD_ZONES.to_vec()),
            prop::sample::select(TZ_VARIANTS.to_vec()).prop_map(|zone| (zone, 1973, 2040)),
        ],
        place in 0.0..1.0_f64,
    ) {
        let start = |year| Utc.with_ymd_and_hms(year, 1, 1, 0, 0, 0).unwrap().timestamp();
        let years = start(last + 1) - start(first);
        let from = start(first) + (place * years as f64) as i64;
        let change = clock_of(zone).next_change(from, from + 400 * 86_400).unwrap();
        let minute = change.unwrap_or(from).div_euclid(60);
        compare(&expression, zone, minute - 2_160, minute + 2_160);
    }

    /// Compares two years, day by day.
    #[test]
    fn random_days_are_those_that_a_look_at_the_calendar_finds(
        expression in any_expression(),
        first in 0..40_000_u64,
    ) {
        let Expression([_, _, day, month, weekday]) = expression;
        let noon = Expression([vec![Item::One(0)], vec![Item::One(12)], day, month, weekday]);
        let begin = NaiveDate::from_ymd_opt(1971, 1, 1).unwrap() + DayCount::new(first);
        let days = begin.iter_days().take(731).filter(|date| noon.has_date(*date));
        let schedule = parse(&noon.text(), "");
        let start = Wall::from_secs(begin.and_hms_opt(0, 0, 0).unwrap().and_utc().timestamp());
        let until = start + Duration::from_secs(731 * 86_400 - 1);
        let found = schedule.upcoming(start, Wall::EPOCH, until, usize::MAX);
        let found = found.iter().map(|next| next.at.to_utc().unwrap().date_naive());
        prop_assert_eq!(
            found.collect::<Vec<_>>(), days.collect::<Vec<_>>(), "{} from {}", noon.text(), begin
        );
    }

    #[test]
    fn the_whole_language_reads_back(expression in any_expression()) {
        let schedule = parse(&expression.text(), "");
        prop_assert_eq!(&parse(&schedule.to_string(), ""), &schedule);
        prop_assert!(!schedule.describe().is_empty());
    }
}
