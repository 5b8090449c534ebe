//! Tests that a day keeps its work and its date when its job gets its times in another way.

use super::doubt_by_name::{scheduled, with_lost_backfill};
use super::links::call;
use super::missing_work::NIGHT;
use super::reruns::{HOUR, child, daily, night};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::dispatch::run_times::period;
use crate::dispatch::timing::time_zone_of;
use crate::model::backfill::{BackfillOptions, Redo};
use crate::verdict::Verdict;

const DAYS: [&str; 3] = ["2026-12-01", "2026-12-02", "2026-12-03"];

fn at(day: &str, hour: u32) -> Wall {
    time(&format!("{day}T{hour:02}:00:00Z"))
}

fn with(mut job: Value, key: &str, value: Value) -> Value {
    job[key] = value;
    job
}

fn follower(zone: &str) -> Value {
    with(scheduled("", zone), "parents", json!(["root"]))
}

impl Cluster {
    fn set_zone(&mut self, zone: &str) {
        self.pass(MINUTE);
        self.apply(Command::Settings { timezone: zone.to_owned() });
        self.pass(MINUTE);
    }

    /// Backfills one day of a job with its children, and returns what has started.
    fn backfill_day(&mut self, name: &str, day: &str, edit: fn(&mut BackfillOptions)) -> String {
        let (state, from, to) = (&self.bench.state, at(day, 0), at(day, 23));
        let mut options = changed!(BackfillOptions::default(), from = from, to = to);
        options.has_children = true;
        edit(&mut options);
        let job = state.job(&job_name(name)).unwrap();
        let past = self.read(Past::new(state, job, (from, to)));
        let plan = past.backfill(options, None, self.bench.now.wall).unwrap();
        self.command(RunCommand::Backfill(plan.runs)).unwrap();
        self.active()
    }

    /// Runs the missing work of a day, and returns the date that it gets.
    fn date_of_repair(&mut self, day: &str, lost: bool) -> Option<String> {
        self.repair("run --for", at(day, 0), lost)?;
        let date = self.variable("job", "DATE").to_owned();
        self.finish(|_| Outcome::Succeeded);
        Some(date)
    }
}

#[test]
fn lost_days_need_consent_when_their_job_has_no_schedule_any_more() {
    for job in [scheduled("@manually", ""), follower(""), follower("Pacific/Auckland")] {
        let mut cluster = with_lost_backfill("a");
        cluster.put(daily("root", 1));
        cluster.put(job.clone());
        for day in &DAYS[1..] {
            assert_eq!(cluster.assert_lost(day), at(day, 13), "{job}");
            assert_eq!(cluster.reported_at("job", at(day, 13)), Verdict::Unknown);
        }
        assert_eq!(cluster.date_of_repair(DAYS[2], true).as_deref(), Some(DAYS[2]));
    }
}

#[test]
fn lost_days_need_consent_when_a_child_gets_a_schedule() {
    let mut cluster = night(&[scheduled("@manually", ""), daily("root", 13), follower("")]);
    cluster.finish(|_| Outcome::Succeeded);
    cluster.backfill_day("root", DAYS[0], |it| it.to = at(DAYS[2], 23));
    cluster.recover(HOUR);
    cluster.finish(|_| Outcome::Succeeded);
    cluster.put(scheduled("0 20 * * *", ""));
    assert_eq!(cluster.reported_at("job", at(DAYS[2], 13)), Verdict::Unknown);
    assert_eq!(cluster.assert_lost(DAYS[2]), at(DAYS[2], 13));
}

#[test]
fn new_parent_spares_the_lost_days_of_its_child() {
    for (day, lost, follows) in
        [(DAYS[2], false, false), (DAYS[2], true, true), ("2026-11-20", false, true)]
    {
        let mut cluster = with_lost_backfill("a");
        cluster.put(daily("root", 20));
        cluster.put(follower(""));
        let edit: fn(&mut BackfillOptions) =
            if lost { |it| it.includes_lost = true } else { |_| () };
        assert_eq!(cluster.backfill_day("root", day, edit), "root");
        let ran = cluster.finish(|_| Outcome::Succeeded);
        assert_eq!(ran.contains(&"job".to_owned()), follows, "{day} {lost}");
    }
}

#[test]
fn new_parent_spares_the_days_that_its_child_has_run() {
    for schedule in ["0 5 * * *", "0 20 * * *"] {
        let mut cluster =
            night(&[daily("job", 13), with(daily("root", 0), "schedule", json!(schedule))]);
        cluster.succeed("job");
        cluster.backfill_day("job", DAYS[1], |_| ());
        cluster.succeed("job");
        cluster.pass(MINUTE);
        cluster.put(follower(""));
        for (day, ran) in
            [(DAYS[0], &["job", "root"][..]), (DAYS[1], &["root"]), (DAYS[2], &["job", "root"])]
        {
            cluster.backfill_day("root", day, |_| ());
            assert_eq!(cluster.finish(|_| Outcome::Succeeded), ran, "{schedule} {day}");
        }
    }
}

#[test]
fn failed_day_continues_when_its_job_has_no_schedule_any_more() {
    let steps = json!([{ "name": "a" }, { "name": "b", "parents": ["a"] }]);
    for job in [scheduled("@manually", ""), follower(""), follower("America/New_York")] {
        for command in ["backfill", "run --for"] {
            let mut cluster = night(&[with(scheduled("0 13 * * *", ""), "steps", steps.clone())]);
            cluster.finish(|_| Outcome::Succeeded);
            cluster.put(daily("root", 4));
            cluster.repair(command, at(DAYS[1], 0), false).unwrap();
            cluster.succeed("a");
            cluster.fail("b");
            cluster.pass(MINUTE);
            cluster.put(with(job.clone(), "steps", steps.clone()));
            cluster.repair("run --for", at(DAYS[1], 0), false).unwrap();
            assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["b"], "{job} {command}");
        }
    }
}

#[test]
fn job_without_a_schedule_keeps_its_dates_in_a_new_zone() {
    let caller = with(daily("root", 2), "steps", json!([call("job")]));
    for (is_called, is_of_cluster) in [(true, false), (true, true), (false, false), (false, true)] {
        let job = |zone| if is_called { scheduled("@manually", zone) } else { follower(zone) };
        let root = if is_called { caller.clone() } else { daily("root", 2) };
        let mut cluster =
            night(&[scheduled("@manually", ""), with(root, "timezone", json!("UTC"))]);
        cluster.put(job(""));
        cluster.backfill_day("root", DAYS[1], |_| ());
        cluster.finish(|it| if it == "root" { Outcome::Succeeded } else { Outcome::Failed });
        cluster.pass(MINUTE);
        match is_of_cluster {
            true => cluster.set_zone("America/Los_Angeles"),
            false => cluster.put(job("America/Los_Angeles")),
        }
        cluster.pass(MINUTE);
        assert_eq!(cluster.meant(DAYS[1]).1, at(DAYS[1], 2), "{is_called} {is_of_cluster}");
        assert_eq!(cluster.date_of_repair(DAYS[1], false).as_deref(), Some(DAYS[1]));
        assert_eq!(cluster.date_of_repair(DAYS[1], false), None);
        assert_eq!(cluster.meant(DAYS[1]).0.kept_zone(at(DAYS[1], 2)), "UTC");
        // A day that has not run gets its date from the new zone.
        cluster.backfill_day("root", "2026-11-20", |_| ());
        if !is_called {
            cluster.succeed("root");
        }
        assert_eq!(cluster.variable("job", "DATE"), "2026-11-19");
    }
}

#[test]
fn day_of_a_job_that_was_never_due_keeps_its_date_in_a_new_zone() {
    for is_whole in [false, true] {
        let mut cluster = Cluster::new(scheduled("0 23 * * *", ""));
        cluster.repair("run --for", at(DAYS[1], 0), false).unwrap();
        cluster.fail("job");
        cluster.pass(MINUTE);
        cluster.put(scheduled("0 23 * * *", "Asia/Tokyo"));
        cluster.backfill_day(
            "job",
            DAYS[1],
            if is_whole { |it| it.redo = Redo::All } else { |_| () },
        );
        assert_eq!(cluster.variable("job", "DATE"), DAYS[1], "{is_whole}");
        assert_eq!(cluster.row(cluster.order("job").0.execution).time(), at(DAYS[1], 23));
    }
}

#[test]
fn days_keep_their_work_when_a_new_zone_moves_their_times_over_midnight() {
    let (east, west) = (scheduled("0 2 * * *", "UTC"), scheduled("0 21 * * *", "America/New_York"));
    let (before, after) = ("2026-11-30", "2026-12-04");
    for (old, new, taken, free) in [(&east, &west, before, after), (&west, &east, after, before)] {
        let mut cluster = Cluster::new(old.clone());
        for (day, outcome) in DAYS.into_iter().zip([Outcome::Failed, Outcome::Succeeded].repeat(2))
        {
            cluster.repair("backfill", at(day, 0), false).unwrap();
            cluster.finish(|_| outcome);
        }
        cluster.pass(MINUTE);
        cluster.put(new.clone());
        for (day, runs) in [(DAYS[0], 1), (DAYS[1], 0), (DAYS[2], 1), (free, 1)] {
            cluster.repair("backfill", at(day, 0), false);
            assert!(runs == 0 || cluster.variable("job", "DATE") == day, "{day}");
            assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), runs, "{day}");
        }
        let (state, job, now) = (&cluster.bench.state, &cluster.job(), cluster.bench.now.wall);
        let (from, to) = period(taken, &time_zone_of(state, &job.spec), now).unwrap();
        let options = changed!(BackfillOptions::default(), from = from, to = to);
        let backfill = cluster.read(Past::new(state, job, (from, to))).backfill(options, None, now);
        let past = cluster.read(Past::for_text(state, job, taken, now).unwrap());
        for refusal in [backfill.unwrap_err(), past.meant_by(taken, now).unwrap_err()] {
            assert!(refusal.contains("in an earlier time zone"), "{refusal}");
        }
    }
}

#[test]
fn day_without_a_record_is_that_of_the_child_and_not_of_its_parent() {
    let root = with(scheduled("0 23 * * *", "America/New_York"), "name", json!("root"));
    let mut cluster = Cluster::new(scheduled("@manually", "UTC"));
    cluster.put(root);
    cluster.put(follower("UTC"));
    for text in [DAYS[1], "2026-12-02 04:00", "2026-12-01 23:00"] {
        assert_eq!(cluster.meant(text).1, at(DAYS[1], 4), "{text}");
    }
}

#[test]
fn days_keep_their_dates_in_a_new_zone_of_the_cluster() {
    let mut cluster = Cluster::new(scheduled("0 23 * * *", ""));
    for (day, outcome) in DAYS.into_iter().zip([Outcome::Succeeded, Outcome::Failed].repeat(2)) {
        cluster.repair("backfill", at(day, 0), false).unwrap();
        cluster.finish(|_| outcome);
    }
    cluster.set_zone("Asia/Tokyo");
    cluster.set_zone("Asia/Seoul");
    for (day, runs) in
        [("2026-11-30", 1), (DAYS[0], 0), (DAYS[1], 1), (DAYS[2], 0), ("2026-12-04", 1)]
    {
        cluster.repair("backfill", at(day, 0), false);
        assert!(runs == 0 || cluster.variable("job", "DATE") == day, "{day}");
        assert_eq!(cluster.finish(|_| Outcome::Succeeded).len(), runs, "{day}");
    }
}

#[test]
fn day_in_the_gap_needs_consent_in_a_new_zone_of_the_cluster() {
    let mut cluster = Cluster::new(daily("job", 13));
    cluster.recover(HOUR * 2);
    cluster.set_zone("Pacific/Auckland");
    assert_eq!(cluster.assert_lost(&NIGHT[..10]), time(NIGHT));
    assert_eq!(cluster.date_of_repair(&NIGHT[..10], true).as_deref(), Some(&NIGHT[..10]));
}

#[test]
fn child_keeps_the_time_of_its_day_when_its_parent_gets_another_schedule() {
    let mut cluster = night(&[scheduled("@manually", ""), daily("root", 13), follower("")]);
    cluster.finish(|_| Outcome::Succeeded);
    cluster.backfill_day("root", DAYS[1], |_| ());
    cluster.finish(|_| Outcome::Succeeded);
    cluster.put(daily("root", 5));
    assert_eq!(cluster.date_of_repair(DAYS[1], false), None);
    assert_eq!(cluster.meant(DAYS[0]).1, at(DAYS[0], 5));
}

#[test]
fn spared_day_of_a_new_child_stays_with_its_own_time() {
    for outcome in [Outcome::Succeeded, Outcome::Failed] {
        let mut cluster = night(&[daily("job", 13), daily("root", 14)]);
        cluster.finish(|_| outcome);
        cluster.pass(HOUR);
        cluster.fail("root");
        cluster.pass(MINUTE);
        cluster.put(follower(""));
        let day = &NIGHT[..10];
        cluster.backfill_day("root", day, |_| ());
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["root"], "{outcome:?}");
        assert_eq!(cluster.meant(day).1, time(NIGHT));
        cluster.repair("rerun", at(day, 14), false);
        assert_eq!(cluster.active(), "");
        cluster.repair_with("rerun", at(day, 14), &Terms::new(false).with_repeats(true));
        assert_eq!(cluster.active(), "job");
    }
}

#[test]
fn child_follows_a_rerun_with_the_date_of_its_parent_in_a_new_zone_of_the_cluster() {
    for day in [DAYS[1], &NIGHT[..10]] {
        let mut cluster = night(&[daily("job", 13), child("next", &["job"])]);
        cluster.fail("job");
        cluster.backfill_day("job", DAYS[1], |it| it.has_children = false);
        cluster.fail("job");
        cluster.set_zone("Pacific/Auckland");
        cluster.repair("run --for", at(day, 0), false).unwrap();
        assert_eq!(cluster.variable("job", "DATE"), day);
        cluster.succeed("job");
        assert_eq!(cluster.variable("next", "DATE"), day);
    }
}
