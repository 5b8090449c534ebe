//! Tests of workflows whose jobs follow one run of their first job. A "night" is such a run; night
//! `n` is for the time `n` days after 1970.

use super::rules::child;
use super::*;
use crate::model::execution::Outcome::{Failed, Lost, Missed, Skipped, Succeeded, Waiting};
use crate::model::options::RunOn::{Completion, Failure, Success};
use crate::model::pause_scope::Scope;
use crate::planning::explain::{activity, explain};
use crate::state::command::{ClusterRule, Placement};
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::joins::{OPEN_RUNS_MAX, RECORDED_RUNS_MAX};
use crate::state::level::Level;

const DAY: i64 = 86_400;

impl Bench {
    pub(super) fn raise_to(&mut self, level: Level) {
        self.run(Command::Raise { level, by: String::new() });
    }

    /// Runs a first job by hand at the beginning of a day, up to this outcome.
    fn night(&mut self, job: &str, night: i64, outcome: Outcome) {
        let run = self.at(night * DAY).fire(job, &["n1"])[0];
        self.at(night * DAY + 60).finish(run, outcome);
    }

    fn open_in(&self, job: &str, night: i64) -> ExecutionId {
        let execution = self
            .state
            .open_of(self.job(job))
            .find(|execution| execution.time().as_secs() / DAY == night);
        execution.unwrap_or_else(|| panic!("{job} is not open in night {night}")).id
    }

    fn end(&mut self, job: &str, night: i64, outcome: Outcome) {
        self.finish(self.open_in(job, night), outcome);
    }

    fn succeed(&mut self, jobs: &[&str], night: i64) {
        jobs.iter().for_each(|job| self.end(job, night, Succeeded));
    }

    /// Returns night and outcome of the records of a job, oldest first.
    fn nights(&self, job: &str) -> Vec<(i64, Outcome)> {
        let mut rows = self.rows_of(job);
        rows.sort_by_key(|execution| execution.id);
        rows.iter().map(|execution| (execution.time().as_secs() / DAY, execution.outcome)).collect()
    }

    /// Checks that `load` waits for both of its parents in this night.
    fn check_good_night(&mut self, night: i64) {
        let before = self.nights("load");
        self.night("extract", night, Succeeded);
        self.succeed(&["fast"], night);
        assert_eq!(self.nights("load"), before, "slow has not ended");
        self.succeed(&["slow"], night);
        assert_eq!(self.nights("load")[before.len()..], [(night, Waiting)]);
        self.succeed(&["load", "report", "clean"], night);
        self.check_image();
    }
}

/// Returns `extract`, then `fast` and `slow`, then `load`, `report`, and `clean` on completion.
fn pipeline_at(level: Level) -> Bench {
    let mut bench = Bench::default();
    bench.raise_to(level);
    bench.put(spec("extract"));
    bench.put_idle(child("fast", &["extract"], Success));
    bench.put_idle(child("slow", &["extract"], Success));
    bench.put_idle(child("load", &["slow", "fast"], Success));
    bench.put_idle(child("report", &["load"], Success));
    bench.put_idle(child("clean", &["report"], Completion));
    bench
}

fn pipeline() -> Bench {
    pipeline_at(Level::JOINS)
}

/// Returns the pipeline after a night in which `fast` has failed.
fn failed_night() -> Bench {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.end("fast", 1, Failed);
    assert_eq!(bench.nights("clean"), [], "the clean-up waits for slow");
    bench.succeed(&["slow", "clean"], 1);
    bench
}

#[test]
fn failure_gives_each_later_job_a_record_and_leaves_the_next_night_in_order() {
    let mut bench = failed_night();
    assert_eq!(bench.newest("load").1, "its parent fast ended as failed, and it runs on success");
    let reason = "its parent load was skipped after a failure of fast, and it runs on success";
    assert_eq!(bench.newest("report"), (Skipped, reason));
    bench.check_image();
    bench.check_good_night(2);
    assert_eq!(bench.nights("load"), [(1, Skipped), (2, Succeeded)]);
}

#[test]
fn skip_at_a_join_passes_on_the_doubt_of_a_recovery() {
    let mut bench = pipeline_at(Level::RECORDED_WORK);
    bench.night("extract", 1, Succeeded);
    bench.place("n1");
    for job in ["fast", "slow"] {
        bench.run(Command::Started { execution: bench.open_in(job, 1), at: bench.now });
    }
    bench.run(Command::Refound { cluster: ClusterId(8), fork: None });
    bench.at(DAY + 120).end("fast", 1, Failed);
    bench.succeed(&["slow"], 1);
    for job in ["load", "report", "clean"] {
        assert_eq!(bench.newest(job), (Skipped, MAY_HAVE_RUN), "{job}");
    }
}

#[test]
fn job_on_failure_runs_below_a_failure_and_stops_its_children_otherwise() {
    let mut bench = pipeline();
    bench.put_idle(child("alert", &["report"], Failure));
    bench.put_idle(child("page", &["alert"], Completion));
    bench.check_good_night(1);
    assert_eq!(bench.newest("page"), (Skipped, "its parent alert was skipped"));
    bench.night("extract", 2, Failed);
    assert_eq!(bench.waiting(), ["alert", "clean"]);
}

#[test]
fn job_on_completion_runs_after_either_of_two_branches() {
    let mut bench = pipeline();
    bench.put_idle(child("alert", &["extract"], Failure));
    bench.put_idle(child("both", &["alert", "fast"], Completion));
    bench.check_good_night(1);
    bench.night("extract", 2, Failed);
    bench.succeed(&["alert"], 2);
    assert_eq!(bench.nights("both"), [(1, Waiting), (2, Waiting)]);
}

#[test]
fn child_inherits_the_latest_time_also_in_retries_and_is_due_when_it_is_created() {
    let mut bench = pipeline();
    bench.put_idle(spec("rates"));
    bench.put_idle(JobSpec { retries: 1, ..child("sum", &["rates", "fast"], Success) });
    bench.night("extract", 1, Succeeded);
    bench.night("rates", 2, Succeeded);
    bench.at(3 * DAY).succeed(&["fast"], 1);
    bench.place("n1");
    bench.at(4 * DAY).end("sum", 2, Failed);
    let times: Vec<_> =
        bench.rows_of("sum").iter().map(|execution| (execution.time(), execution.due)).collect();
    assert_eq!(times, [(secs(2 * DAY), secs(3 * DAY)); 2]);
}

#[test]
fn overlapping_nights_are_kept_apart_in_any_order() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast"], 1);
    bench.succeed(&["fast"], 2);
    bench.check_image();
    bench.succeed(&["slow"], 2);
    assert_eq!(bench.nights("load"), [(2, Waiting)]);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("load"), [(2, Waiting), (1, Waiting)]);
}

#[test]
fn first_job_that_does_not_start_gives_each_later_job_one_record_and_starts_none() {
    let mut bench = pipeline();
    bench.at(10).claim("extract", Trigger::Schedule, Plan::Miss("no node".into())).unwrap();
    assert_eq!(bench.newest("clean"), (Skipped, "its first job extract was missed"));
    let paused = Plan::SkipAll { last: secs(DAY), count: 9, reason: "paused".into() };
    bench.at(DAY).claim("extract", Trigger::Schedule, paused).unwrap();
    assert_eq!(bench.newest("clean").1, "its first job extract was skipped 9 times");
    bench.put(JobSpec { concurrency: Concurrency::Queue, ..spec("extract") });
    bench.at(2 * DAY).fire("extract", &["n1"]);
    let execution = bench.fire("extract", &["n1"])[0];
    bench.run(Command::Cancel { execution, reason: String::new() });
    assert_eq!(bench.newest("clean").1, "its first job extract was cancelled");
    bench.put(JobSpec { concurrency: Concurrency::Forbid, ..spec("extract") });
    bench.fire("extract", &["n1"]);
    for job in ["fast", "slow", "load", "report", "clean"] {
        assert_eq!(bench.nights(job), [(0, Skipped), (1, Skipped), (2, Skipped)], "{job}");
    }
}

#[test]
fn child_that_is_missed_or_cancelled_while_it_waits_counts_as_failed() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    let (execution, reason) = (bench.open_in("fast", 1), "no node".to_owned());
    bench.run(Command::Place(vec![Placement {
        execution,
        targets: Vec::new(),
        reason,
        begins: None,
        link: None,
    }]));
    bench.run(Command::Cancel { execution: bench.open_in("slow", 1), reason: String::new() });
    assert_eq!(bench.nights("fast"), [(1, Missed)]);
    assert_eq!(bench.newest("load").1, "its parent slow was cancelled, and it runs on success");
    assert_eq!(bench.waiting(), ["clean"]);
}

#[test]
fn disabled_or_paused_job_stops_all_jobs_after_it() {
    for is_disabled in [true, false] {
        let mut bench = pipeline();
        let (scope, reason) = (Scope::Job(name("slow")), String::new());
        match is_disabled {
            true => {
                bench.put_idle(JobSpec { disabled: true, ..child("slow", &["extract"], Success) })
            }
            false => bench.rule(ClusterRule::Pause { scope, reason, allows_edits: false }),
        };
        bench.night("extract", 1, Succeeded);
        bench.succeed(&["fast"], 1);
        assert_eq!(bench.newest("load"), (Skipped, "its parent slow was skipped"));
        assert_eq!(bench.nights("clean"), [(1, Skipped)]);
    }
}

#[test]
fn lost_parent_that_has_succeeded_continues_its_night() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    let fast = bench.open_in("fast", 1);
    bench.finish(fast, Lost);
    bench.succeed(&["slow"], 1);
    bench.check_image();
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["slow"], 2);
    bench.finish(fast, Succeeded);
    assert_eq!(bench.nights("load"), [(1, Skipped), (1, Waiting)]);
}

#[test]
fn lost_first_job_that_has_succeeded_lets_the_join_wait_for_both_parents() {
    let mut bench = pipeline();
    let run = bench.at(DAY).fire("extract", &["n1"])[0];
    bench.finish(run, Lost);
    bench.finish(run, Succeeded);
    bench.succeed(&["fast"], 1);
    assert_eq!(bench.nights("load"), [(1, Skipped)]);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("load"), [(1, Skipped), (1, Waiting)]);
}

#[test]
fn failed_parent_that_is_run_by_hand_completes_its_night() {
    let mut bench = failed_night();
    // The next night has begun, but its first job has not ended.
    let next = bench.at(2 * DAY).fire("extract", &["n1"])[0];
    bench.fire("fast", &["n1"]);
    bench.finish(next, Succeeded);
    bench.succeed(&["slow"], 2);
    bench.succeed(&["fast", "load", "report", "clean"], 1);
    assert_eq!(bench.nights("load"), [(1, Skipped), (1, Succeeded)]);
}

#[test]
fn join_waits_for_a_repair_that_begins_before_the_other_parent_ends() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.end("fast", 1, Failed);
    bench.fire("fast", &["n1"]);
    bench.succeed(&["slow", "fast"], 1);
    assert_eq!(bench.nights("load"), [(1, Waiting)]);
}

#[test]
fn job_above_a_join_that_is_run_by_hand_lets_it_wait_for_both_parents() {
    let mut bench = pipeline();
    bench.put_idle(spec("top"));
    bench.put_idle(child("extract", &["top"], Success));
    bench.night("top", 1, Succeeded);
    bench.succeed(&["extract", "slow"], 1);
    bench.end("fast", 1, Failed);
    bench.fire("extract", &["n1"]);
    bench.succeed(&["extract", "fast"], 1);
    assert_eq!(bench.nights("load"), [(1, Skipped)]);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("load"), [(1, Skipped), (1, Waiting)]);
}

#[test]
fn parent_that_is_run_by_hand_after_a_good_night_does_not_count_for_the_next() {
    let mut bench = pipeline();
    bench.check_good_night(1);
    bench.fire("slow", &["n1"]);
    bench.succeed(&["slow"], 1);
    bench.check_good_night(2);
    assert_eq!(bench.nights("load"), [(1, Succeeded), (2, Succeeded)]);
}

#[test]
fn stuck_parent_that_is_cancelled_after_a_run_by_hand_adds_no_record() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    let by_hand = bench.fire("slow", &["n1"])[0];
    bench.finish(by_hand, Succeeded);
    bench.succeed(&["fast", "load", "report", "clean"], 1);
    bench.end("slow", 1, Failed);
    bench.check_good_night(2);
    assert_eq!(bench.nights("clean"), [(1, Succeeded), (2, Succeeded)]);
}

#[test]
fn independent_parent_counts_with_its_last_run_beside_related_ones() {
    let mut bench = pipeline();
    bench.put_idle(spec("rates"));
    bench.put_idle(child("sum", &["rates", "fast"], Success));
    bench.put_idle(child("all", &["sum", "slow"], Success));
    for night in 1..=3 {
        bench.night("extract", night, Succeeded);
        bench.succeed(&["fast", "slow"], night);
    }
    bench.night("rates", 3, Succeeded);
    bench.succeed(&["sum"], 3);
    assert_eq!(bench.nights("sum"), [(3, Succeeded)]);
    assert_eq!(bench.nights("all"), [(1, Skipped), (2, Skipped), (3, Waiting)]);
    let reason = &bench.history.of("all").next().unwrap().reason;
    assert_eq!(reason, "its parent sum has no result for this run of extract");
}

#[test]
fn changed_parents_take_effect_in_the_night_in_progress() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.succeed(&["fast"], 1);
    bench.put_idle(child("load", &["fast", "slow"], Success));
    bench.put_idle(JobSpec { retries: 3, ..child("slow", &["extract"], Success) });
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("load"), [(1, Waiting)], "another order changes nothing");
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast"], 2);
    bench.put_idle(child("load", &["fast"], Success));
    assert_eq!(bench.nights("load")[1..], [(2, Waiting)], "it waits for nothing else");
    bench.check_image();
}

#[test]
fn end_from_before_a_change_of_the_first_job_counts_for_no_later_night() {
    let mut bench = pipeline();
    bench.put(spec("top"));
    bench.put_idle(child("extract", &["top"], Success));
    bench.night("top", 1, Succeeded);
    bench.succeed(&["extract", "slow"], 1);
    bench.put_idle(spec("extract"));
    bench.check_good_night(2);
}

#[test]
fn run_that_began_before_a_change_of_its_first_job_counts_for_no_later_night() {
    let mut bench = pipeline();
    bench.put_idle(spec("slow"));
    let old = bench.at(DAY).fire("slow", &["n1"])[0];
    bench.put_idle(child("slow", &["extract"], Success));
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast"], 2);
    bench.finish(old, Succeeded);
    assert_eq!(bench.nights("load"), [(1, Skipped)]);
    bench.succeed(&["slow"], 2);
    assert_eq!(bench.nights("load"), [(1, Skipped), (2, Waiting)]);
}

#[test]
fn new_parent_that_has_missed_the_night_leaves_a_record() {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.succeed(&["fast"], 1);
    bench.put_idle(child("new", &["extract"], Success));
    bench.put_idle(child("load", &["fast", "new"], Success));
    assert_eq!(bench.newest("load").1, "its parent new has no result for this run of extract");
    assert_eq!(bench.nights("clean"), [(1, Skipped)]);
}

#[test]
fn deleted_workflow_leaves_nothing_in_the_state() {
    let mut bench = failed_night();
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast"], 2);
    bench.run(Command::DeleteTree { name: name("extract") });
    assert_eq!(bench.state.flows, Default::default());
}

#[test]
fn oldest_nights_are_skipped_once_if_a_parent_is_too_far_behind() {
    let mut bench = pipeline();
    for night in 1..=i64::try_from(OPEN_RUNS_MAX).unwrap() + 2 {
        bench.night("extract", night, Succeeded);
        bench.succeed(&["fast"], night);
    }
    assert_eq!(bench.newest("load").1, "its parent slow is more than 256 runs behind the others");
    assert_eq!(bench.nights("clean"), [(1, Skipped), (2, Skipped)]);
    bench.succeed(&["slow"], 1);
    bench.succeed(&["slow"], 3);
    assert_eq!(bench.nights("load"), [(1, Skipped), (2, Skipped), (3, Waiting)]);
}

/// Returns the pipeline after night 2, which has overtaken night 1. Of that, `fast` has ended.
fn overtaken_night() -> Bench {
    let mut bench = pipeline();
    bench.night("extract", 1, Succeeded);
    bench.check_good_night(2);
    bench.succeed(&["fast"], 1);
    bench
}

#[test]
fn overtaken_night_gets_a_record_if_a_parent_is_too_far_behind() {
    let mut bench = overtaken_night();
    for night in 3..i64::try_from(OPEN_RUNS_MAX).unwrap() + 3 {
        bench.night("extract", night, Succeeded);
        bench.succeed(&["fast"], night);
    }
    assert_eq!(bench.nights("load"), [(2, Succeeded), (1, Skipped)]);
}

#[test]
fn overtaken_night_names_its_missing_parent_and_outlasts_a_change_of_parents() {
    let mut bench = overtaken_night();
    let awaited = bench.state.awaited_parents(&name("load"), None);
    assert_eq!(awaited, Some((secs(DAY), vec![name("slow")])));
    bench.put_idle(child("load", &["fast"], Success));
    assert_eq!(bench.nights("load"), [(2, Succeeded), (1, Waiting)]);
}

#[test]
fn overtaken_night_gets_a_record_if_the_other_parent_has_passed_it_over() {
    let mut bench = pipeline();
    bench.put_idle(spec("rates"));
    bench.put_idle(child("sum", &["rates", "fast"], Success));
    bench.put_idle(child("all", &["sum", "slow"], Success));
    for night in 1..=2 {
        bench.night("extract", night, Succeeded);
        bench.succeed(&["fast"], night);
    }
    bench.night("rates", 2, Succeeded);
    bench.succeed(&["sum", "slow"], 2);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("all"), [(2, Waiting), (1, Skipped)]);
}

#[test]
fn late_end_adds_a_record_only_if_its_decided_night_is_forgotten() {
    let mut bench = pipeline();
    for night in 1..=i64::try_from(OPEN_RUNS_MAX + RECORDED_RUNS_MAX).unwrap() + 1 {
        bench.night("extract", night, Succeeded);
        bench.succeed(&["fast"], night);
    }
    bench.succeed(&["slow"], 2);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("load")[RECORDED_RUNS_MAX + 1..], [(1, Skipped)]);
}

#[test]
fn job_with_too_many_first_jobs_gets_a_warning_and_keeps_later_joins_in_order() {
    let mut bench = Bench::default();
    bench.raise_to(Level::JOINS);
    bench.put_idle(spec("j0"));
    for n in 1..=256 {
        let (first, before) = (format!("first{n}"), format!("j{}", n - 1));
        assert_eq!(bench.state.too_many_first_jobs(&bench.job(&before).spec), None);
        bench.put_idle(spec(&first));
        bench.put_idle(child(&format!("j{n}"), &[&first, &before], Success));
    }
    assert!(bench.state.too_many_first_jobs(&bench.job("j256").spec).is_some());
    bench.put_idle(child("fast", &["j256"], Success));
    bench.put_idle(child("load", &["j256", "fast"], Success));
    bench.night("j256", 1, Succeeded);
    bench.night("j256", 2, Succeeded);
    bench.succeed(&["fast"], 1);
    assert_eq!(bench.nights("load"), [(1, Waiting)]);
}

#[test]
fn failure_reaches_each_of_10_000_jobs_in_diamonds_once() {
    let mut bench = Bench::default();
    bench.raise_to(Level::JOINS);
    bench.put_idle(spec("j0"));
    for n in 1..=3_333 {
        let (top, left, right) = (format!("j{}", n - 1), format!("l{n}"), format!("r{n}"));
        bench.put_idle(child(&left, &[&top], Success));
        bench.put_idle(child(&right, &[&top], Success));
        bench.put_idle(child(&format!("j{n}"), &[&left, &right], Success));
    }
    bench.night("j0", 1, Failed);
    assert_eq!(bench.history.0.len(), 10_000);
    bench.fire("l1", &["n1"]);
    bench.end("l1", 1, Failed);
    assert_eq!(bench.history.0.len(), 10_000 + 9_998);
}

#[test]
fn explanation_names_the_parent_that_a_night_waits_for_and_finds_a_run_by_its_time() {
    let mut bench = failed_night();
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast"], 2);
    let rows: Vec<_> = bench.history.of("load").cloned().collect();
    let (state, job) = (&bench.state, bench.job("load"));
    let answer = |night| explain(state, job, &rows, secs(night * DAY), bench.now).answer;
    assert!(answer(1).starts_with("it did not run: its parent fast ended as failed"));
    assert_eq!(answer(2), "its run for 1970-01-03T00:00:00Z waits for slow");
    assert_eq!(activity(state, job, &rows, &[], bench.now)[0], format!("now: {}", answer(2)));
}

/// Returns a cluster of the level before, in which `load` no longer waits for `slow`.
fn out_of_step() -> Bench {
    let mut bench = pipeline_at(Level(8));
    bench.night("extract", 1, Succeeded);
    bench.end("fast", 1, Failed);
    bench.succeed(&["slow"], 1);
    assert_eq!(bench.nights("report"), [], "old entries are applied as before");
    bench.night("extract", 2, Succeeded);
    bench.succeed(&["fast", "load", "report", "clean", "slow"], 2);
    bench
}

#[test]
fn cluster_that_is_out_of_step_is_right_in_its_first_night_after_the_upgrade() {
    let mut bench = out_of_step();
    bench.raise_to(Level::JOINS);
    bench.check_image();
    bench.check_good_night(3);
}

#[test]
fn upgrade_at_any_point_of_a_night_loses_no_run() {
    let jobs = ["extract", "fast", "slow", "load", "report", "clean"];
    for (is_in_step, point) in (0..jobs.len()).flat_map(|point| [(true, point), (false, point)]) {
        let mut bench = if is_in_step { pipeline_at(Level(8)) } else { out_of_step() };
        bench.at(3 * DAY).fire("extract", &["n1"]);
        for (step, job) in jobs.iter().enumerate() {
            if step == point {
                bench.raise_to(Level::JOINS);
            }
            let has_begun = bench.waiting().contains(&"load");
            assert!(*job != "slow" || has_begun == (!is_in_step && point == 2) || point > 2);
            bench.succeed(&[job], 3);
        }
        bench.check_good_night(4);
        let nights = bench.nights("load").into_iter().filter(|(night, _)| *night >= 3);
        assert!(nights.eq([(3, Succeeded), (4, Succeeded)]), "{is_in_step} {point}");
    }
}

#[test]
fn upgrade_keeps_the_end_of_an_independent_parent() {
    let mut bench = pipeline_at(Level(8));
    bench.put_idle(spec("rates"));
    bench.put_idle(child("sum", &["rates", "fast"], Success));
    bench.night("rates", 1, Succeeded);
    bench.raise_to(Level::JOINS);
    bench.check_good_night(2);
    assert_eq!(bench.nights("sum"), [(2, Waiting)]);
}
