//! Time zone rules: their agreement with Python's reader of TZif, and their replacement.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;

use super::*;
use crate::fuzzing::zone_rules::{fixed_offset, tzif};

const VANCOUVER: &str = "America/Vancouver";

/// Reads rules in JSON. Prints for each file the moments at which 09:00 is first reached on the
/// days around each change of its offset, and the changes themselves, for ten years.
const PYTHON: &str = "
import base64, datetime as dt, io, json, sys, zoneinfo
begin = 1767225600
for file in json.load(sys.stdin)['files']:
    zone = zoneinfo.ZoneInfo.from_file(io.BytesIO(base64.b64decode(file['tzif'])))
    offset = lambda at: int(dt.datetime.fromtimestamp(at, zone).utcoffset().total_seconds())
    found = [(begin, offset(begin))]
    for low in range(begin, begin + 3655 * 86400, 5 * 86400):
        high = low + 5 * 86400
        if offset(high) == found[-1][1]:
            continue
        while high - low > 1:
            middle = (low + high) // 2
            low, high = (middle, high) if offset(middle) == found[-1][1] else (low, middle)
        found.append((high, offset(high)))
    days = [dt.datetime.fromtimestamp(at, zone).date() for at, _ in found]
    days = [day + dt.timedelta(more) for day in days for more in (-1, 0, 1)]
    nines = [int(dt.datetime.combine(day, dt.time(9), zone).timestamp()) for day in days]
    print(json.dumps([file['names'], found, nines]))
";

#[test]
fn all_zones_agree_with_python_for_ten_years() {
    let json = serde_json::to_vec(&ZoneRulesJson::from(&*ZoneRules::built_in())).unwrap();
    let mut python = Command::new("python3");
    let python = python.args(["-c", PYTHON]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut python = python.spawn().expect("this test needs python3");
    python.stdin.take().unwrap().write_all(&json).unwrap();
    let output = python.wait_with_output().unwrap();
    assert!(output.status.success());
    let (mut zones, begin) = (0, 1_767_225_600);
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        type Line = (Vec<String>, Vec<(i64, i64)>, Vec<i64>);
        let (names, changes, nines): Line = serde_json::from_str(line).unwrap();
        for name in names {
            let zone = Zones::built_in().get(&name).unwrap();
            let next = |at: &i64| zone.next_change(*at, begin + 3_655 * 86_400).unwrap();
            let ours = std::iter::successors(Some(begin), next);
            let ours: Vec<_> = ours.map(|at| (at, zone.offset(at).unwrap())).collect();
            assert_eq!(ours, changes, "{name}");
            let daily = parse("0 9 * * *", &name);
            for nine in &nines {
                let due = daily.next_after(Wall::from_secs(nine - 12 * 3_600), Wall::EPOCH);
                assert_eq!(due, Some(Wall::from_secs(*nine)), "{name}");
            }
            zones += 1;
        }
    }
    assert!(zones > 590, "{zones}");
}

#[test]
fn cluster_without_rules_keeps_those_of_earlier_versions() {
    let nine = |zones: &Zones| {
        let schedule = Schedule::parse_in("0 9 * * *", VANCOUVER, (zones, ""), &name()).unwrap();
        schedule.next_after(wall("2027-01-15T00:00:00Z"), Wall::EPOCH).unwrap().to_string()
    };
    assert_eq!(Zones::default().version(), "2025b", "servers of 0.4.0 have this release");
    assert_eq!(nine(&Zones::default()), "2027-01-15T17:00:00Z");
    assert_eq!(nine(Zones::built_in()), "2027-01-15T16:00:00Z");
}

fn updated(zones: &Zones, version: &str, secs: i32, at: Wall) -> Zones {
    let update = ZoneUpdate::new(fixed_offset(version, VANCOUVER, secs), "".into(), Replaces::Any);
    zones.updated(&update, at, &BTreeSet::from([VANCOUVER.to_owned()])).0
}

/// Whenever the update comes and whichever way the clocks move, a daily job runs once a day.
#[test]
fn update_at_any_minute_neither_doubles_nor_loses_a_daily_run() {
    let begin = wall("2027-01-14T08:00:00Z");
    let end = begin + Duration::from_secs(3 * 86_400);
    for text in ["0 9 * * *", "@at 2027-01-15 09:00"] {
        for shift in [-3_600, -1_800, 1_800, 3_600] {
            for minute in (0..180).step_by(10) {
                let at = wall("2027-01-15T15:30:00Z") + Duration::from_secs(minute * 60);
                let old = Zones::of(fixed_offset("2026a", VANCOUVER, -8 * 3_600));
                let new = updated(&old, "2026b", -8 * 3_600 + shift, at);
                let runs = |zones: &Zones, after, until| {
                    let schedule = Schedule::parse_in(text, VANCOUVER, (zones, ""), &name());
                    let schedule = schedule.unwrap();
                    let runs = schedule.upcoming(after, after, until, 9).len();
                    let counted = schedule.series(after, until, after).map_or(0, |it| it.count);
                    assert_eq!(counted, runs as u64);
                    runs
                };
                let all = runs(&old, begin, at) + runs(&new, at, end);
                assert_eq!(all, runs(&old, begin, end), "{text}, {shift} s at {at}");
                assert_eq!(runs(&new, begin, at), runs(&old, begin, at), "the past stays");
            }
        }
    }
}

#[test]
fn update_that_is_taken_back_does_not_repeat_a_run() {
    let old = Zones::of(fixed_offset("2026a", VANCOUVER, -8 * 3_600));
    let new = updated(&old, "2026b", -7 * 3_600, wall("2027-01-15T16:30:00Z"));
    let back = updated(&new, "2026a", -8 * 3_600, wall("2027-01-15T16:40:00Z"));
    let schedule = Schedule::parse_in("0 9 * * *", VANCOUVER, (&back, ""), &name()).unwrap();
    let (from, to) = (wall("2027-01-15T00:00:00Z"), wall("2027-01-17T00:00:00Z"));
    let runs = schedule.upcoming(from, from, to, 9);
    let runs: Vec<String> = runs.iter().map(|run| run.at.to_string()).collect();
    assert_eq!(runs, ["2027-01-15T16:30:01Z", "2027-01-16T17:00:00Z"]);
}

#[test]
fn servers_do_not_take_back_an_older_release_that_an_operator_chose() {
    let chosen =
        updated(&updated(&Zones::default(), "2026z", 0, Wall::EPOCH), "2026b", 0, Wall::EPOCH);
    let accepts = |version, replaces| {
        chosen.accepts(&ZoneUpdate::new(fixed_offset(version, VANCOUVER, 0), "".into(), replaces))
    };
    let versions = ["2026a", "2026b", "2026z", "2026z-rearguard", "2026za", "2027a"];
    assert_eq!(
        versions.map(|it| accepts(it, Replaces::Older)),
        [0, 0, 0, 0, 1, 1].map(|it| it == 1)
    );
    assert_eq!(
        versions.map(|it| accepts(it, Replaces::NotNewer)),
        [0, 1, 1, 1, 1, 1].map(|it| it == 1)
    );
    assert!(accepts("2020a", Replaces::Any));
}

#[test]
fn release_is_old_a_year_after_it_came_or_after_its_year() {
    let early = updated(&Zones::default(), "2026a", 0, wall("2026-03-01T00:00:00Z"));
    let late = updated(&Zones::default(), "2026a", 0, wall("2027-11-01T00:00:00Z"));
    let by_a_wrong_clock = updated(&Zones::default(), "2026a", 0, Wall::EPOCH);
    for (now, expected) in [
        ("2027-02-01T00:00:00Z", [false, false, false]),
        ("2027-12-01T00:00:00Z", [true, false, false]),
        ("2028-01-02T00:00:00Z", [true, true, true]),
    ] {
        assert_eq!([&early, &late, &by_a_wrong_clock].map(|it| it.is_old(wall(now))), expected);
    }
}

#[test]
fn invalid_rules_are_refused_with_their_cause() {
    let error = |version: &str, zones: Vec<(String, Vec<u8>)>| {
        let zones = zones.into_iter().map(|(name, file)| (name, file.into()));
        ZoneRules::new(version, zones.collect()).unwrap_err()
    };
    let one = |name: &str, file| vec![(name.to_owned(), file)];
    assert!(error("latest", one("A/B", tzif(0))).contains("not one such as"));
    assert!(error("2026a", one("A/\u{1b}[1m", tzif(0))).contains("not the name"));
    assert!(error("2026a", one("A/B", tzif(0)[..50].to_vec())).contains("A/B is damaged"));
    assert!(error("2026a", one("A/B", vec![0; ZONE_RULES_LEN_MAX + 1])).contains("at most"));
    assert!(
        error("2026a", (0..2_001).map(|n| (format!("A/{n}"), tzif(0))).collect()).contains("2000")
    );
    assert!(error("2026a", Vec::new()).contains("no time zones"));
}

#[test]
fn rules_survive_json_and_the_log() {
    let rules = ZoneRules::built_in();
    assert_eq!(ZoneRules::try_from(ZoneRulesJson::from(&*rules)).unwrap(), *rules);
    let bytes = cronclave_base::codec::value::write(&rules).unwrap();
    let (read, _) = cronclave_base::codec::value::read::<Arc<ZoneRules>>(&bytes).unwrap();
    assert_eq!(read, rules);
    assert!(read.get(VANCOUVER).is_some());
}
