//! Jobs while the time zone rules of the cluster change.

use cronclave_schedule::fuzzing::zone_rules::fixed_offset;

use super::*;
use crate::dispatch::timing::Schedules;
use crate::planning::moved_runs::{command, moved_among, moved_runs};
use crate::schedule::{Replaces, ZoneUpdate};
use crate::state::command_result::Reject;

/// A zone that IANA does not have.
const ZONE: &str = "Europe/Atlantis";

fn update(version: &str, minutes: i32) -> ZoneUpdate {
    ZoneUpdate::new(fixed_offset(version, ZONE, minutes * 60), "a test".into(), Replaces::Older)
}

impl Bench {
    /// Returns a leader at 00:16:40 UTC, whose cluster has [`ZONE`] on UTC.
    fn with_zone() -> Self {
        let mut bench = Self::new(&[("a", &[])]);
        bench.update(&update("2026a", 0));
        bench
    }

    fn update(&mut self, update: &ZoneUpdate) -> Applied {
        self.apply(command(&self.state, update, self.now.wall).unwrap())
    }

    fn save(&mut self, name: &str, schedule: &str, zone: &str) {
        let mut other = Self::new(&[]);
        other.put("@daily", &[]);
        let (name, spec) = (JobName::new(name).unwrap(), JobSpec::clone(&other.job().spec));
        let spec = JobSpec { name, schedule: schedule.into(), timezone: zone.into(), ..spec };
        let anchor = self.now.wall;
        let next = crate::dispatch::timing::first_after(&self.state, &spec, anchor, anchor);
        let timing = Timing { anchor, next: next.unwrap() };
        self.apply(Command::PutJob { spec: spec.into(), timing });
    }

    /// Lets the leader compute what it is asked for, and returns the next times in seconds.
    fn next_times(&mut self) -> Vec<i64> {
        let claims = self.step().claims;
        self.apply(Command::Claim(claims));
        self.leader.on_claimed();
        self.state.jobs().map(|job| job.next.unwrap().as_secs()).collect()
    }
}

#[test]
fn new_rules_move_every_job_that_depends_on_the_zone() {
    let mut bench = Bench::with_zone();
    bench.apply(Command::Settings { timezone: ZONE.into() });
    bench.save("a-own", "0 9 * * *", ZONE);
    bench.save("b-default", "0 9 * * *", "");
    bench.save("c-prefix", &format!("TZ={ZONE} 0 9 * * *"), "UTC");
    bench.save("d-local", "TZ=Local 0 9 * * *", "UTC");
    bench.save("e-once", "@at 1970-01-01 09:00", ZONE);
    bench.save("f-other", "0 9 * * *", "UTC");
    bench.save("g-hourly", "@hourly", ZONE);
    bench.save("h-interval", "@every 1h", ZONE);
    let moved = moved_runs(&bench.state, &update("2026b", 60), bench.now.wall);
    let listed = moved.runs.iter().map(|run| (&run.job.as_str()[..1], run.from, run.to));
    let [eight, nine] = [8, 9].map(|hour| Some(Wall::from_secs(hour * 3_600)));
    let expected = ["a", "b", "c", "d", "e"].map(|job| (job, nine, eight));
    assert_eq!((listed.collect::<Vec<_>>(), moved.jobs), (expected.to_vec(), 6));
    bench.update(&update("2026b", 60));
    assert_eq!(bench.next_times(), [28_800, 28_800, 28_800, 28_800, 28_800, 32_400, 3_600, 4_600]);
}

#[test]
fn run_that_the_new_rules_put_into_the_past_is_due_at_once() {
    let mut bench = Bench::with_zone();
    bench.save("job", "0 1 * * *", ZONE);
    bench.update(&update("2026b", 60));
    assert_eq!(bench.next_times(), [1_001]);
}

#[test]
fn older_rules_change_nothing() {
    let mut bench = Bench::with_zone();
    bench.save("job", "0 9 * * *", ZONE);
    assert_eq!(bench.update(&update("2025a", 60)), Applied::Rejected(Reject::OlderZoneRules));
    assert_eq!(bench.next_times(), [32_400]);
}

#[test]
fn zone_that_new_rules_lack_keeps_its_rules() {
    let mut bench = Bench::with_zone();
    bench.save("job", "0 9 * * *", ZONE);
    let other = fixed_offset("2026b", "Europe/Berlin", 0);
    bench.update(&ZoneUpdate::new(other, String::new(), Replaces::Older));
    assert_eq!(bench.state.zones().version(), "2026b");
    assert!(bench.state.zones().get(ZONE).is_ok());
}

#[test]
fn old_offsets_do_not_outlast_a_clock_that_was_far_ahead() {
    let mut bench = Bench::with_zone();
    bench.save("job", "0 9 1 6 *", ZONE);
    let (right, expected) = (bench.now, bench.job().next.unwrap().as_secs() - 3_600);
    bench.now.wall = right.wall + Duration::from_secs(300 * 86_400);
    bench.update(&update("2026b", 60));
    bench.apply(Command::SetClock { to: right.wall });
    bench.now = right;
    assert_eq!(bench.next_times(), [expected]);
}

#[test]
fn long_list_of_moved_runs_says_what_it_leaves_out() {
    let mut bench = Bench::with_zone();
    (0..1_005).for_each(|number| bench.save(&format!("job-{number}"), "0 9 * * *", ZONE));
    let moved = moved_runs(&bench.state, &update("2026b", 60), bench.now.wall);
    assert_eq!((moved.jobs, moved.runs.len(), moved.unlisted), (1_005, 1_000, 5));
    bench.save("a-other", "0 9 * * *", "UTC");
    bench.save("job-999", "0 9 * * *", "UTC");
    let moved = moved_among(11, &bench.state, &update("2026b", 60), bench.now.wall);
    assert_eq!((moved.jobs, moved.runs.len(), moved.unlisted), (1_004, 10, 994));
}

#[test]
fn comments_and_prefixes_do_not_hide_a_job_from_a_new_default_zone() {
    let mut bench = Bench::with_zone();
    bench.save("a", "0 9 * * *\t# was @every 24h", "");
    bench.save("b", "TZ=Local 0 9 * * *", "Asia/Tokyo");
    bench.apply(Command::Settings { timezone: "Europe/Berlin".into() });
    assert_eq!(bench.next_times(), [28_800, 28_800]);
}

#[test]
fn interval_below_a_comment_keeps_its_distance_when_the_clock_is_set_back() {
    for schedule in ["# hourly\n@every 1h", "@every\n1h", "@every 1h\t# a; b"] {
        let mut bench = Bench::with_zone();
        bench.save("job", schedule, "");
        bench.now.wall = Wall::from_secs(4_600);
        bench.next_times();
        bench.apply(Command::SetClock { to: Wall::from_secs(2_000) });
        bench.now.wall = Wall::from_secs(2_000);
        let job = bench.job().clone();
        let next = Schedules::default().next_after(&bench.state, &job, job.cursor);
        assert_eq!(next, Some(Wall::from_secs(5_600)), "{schedule:?}");
    }
}
