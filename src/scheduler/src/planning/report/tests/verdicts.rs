//! Tests of the verdicts, each about one kind of history.

use super::*;
use crate::history::change::Change;
use crate::history::query::{Order, Sort};
use crate::model::definitions::Definition;
use crate::model::execution::Trigger;
use crate::model::lineage::Lineage;
use crate::state::parts::Part;

const TEN_MINUTES: &str = "0 */10 * * * *";

fn world_with(fields: &Value) -> World {
    let mut world = World::new(Limits::default());
    world.put("a", fields);
    world
}

impl World {
    /// Makes the newest record of a job one for the scheduled time at this minute.
    fn name_time_of_last(&mut self, job: &str, time: i64) {
        let (sort, order) = (Sort::Id, Order::Descending);
        let select = Select::Part { sort, order, skip: 0, limit: 1, output_len_max: 0 };
        let mut execution = Execution::clone(&self.page(name(job), select).rows[0]);
        let lineage = changed!(Lineage::default(), time = minute(time));
        execution.course.lineage = Some(Arc::new(lineage));
        self.index += 1;
        let index = LogIndex(self.index);
        self.store.apply(index, &[(index, Change::Put(Arc::new(execution)))]).unwrap();
    }
}

fn is_on(execution: &Execution, node: &str) -> bool {
    execution.node.as_ref().is_some_and(|it| it.name.as_str() == node)
}

fn fail_if(is_bad: bool) -> Option<Outcome> {
    Some(Outcome::Succeeded).filter(|_| !is_bad).or(Some(Outcome::Failed))
}

#[test]
fn run_has_one_verdict_for_all_its_nodes_and_attempts() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "tags": {}, "retries": 1 }));
    world.wall = minute(10);
    world.work(&mut |it| fail_if(is_on(it, "n2") && it.attempt == 1));
    world.wall = minute(20);
    world.work(&mut |it| fail_if(is_on(it, "n2")));
    world.succeed_at([32]);
    world.wall = minute(40);
    world.work(&mut |it| is_on(it, "n1").then_some(Outcome::Succeeded));
    let expected = [
        "00:10 on_time: it took 2 attempts",
        "00:20 failed: on 1 of 2 nodes: bad",
        "00:30 late: it started 2m0s late",
        "00:40 pending: on 1 of 2 nodes: it is running",
    ];
    assert_eq!(lines(&world.report(0, 60).jobs[0]), expected);
    let options = Options { late_after: Some(Duration::from_secs(120)), ..World::options(30, 30) };
    assert_eq!(counts(&world.report_on(&world.state, options).unwrap().jobs[0]), "on_time 1");
}

#[test]
fn run_is_late_by_the_expectations_of_its_job() {
    let expects = json!({ "schedule": TEN_MINUTES, "expect_start_within": "3m",
                          "expect_end_by": "5m" });
    let mut world = world_with(&expects);
    world.succeed_at([12, 24]);
    world.wall = minute(30);
    world.work(&mut |_| None);
    world.succeed_at([36]);
    let expected = [
        "00:10 on_time",
        "00:20 late: it started 4m0s late",
        "00:30 late: it ended 1m0s after its expect_end_by",
    ];
    assert_eq!(lines(&world.report(0, 60).jobs[0]), expected);
}

#[test]
fn workflow_without_a_process_is_as_late_as_its_beginning() {
    let step = json!({ "name": "step", "if": { "param": "mode", "is": "full" },
                       "executor_config": { "command": "true" } });
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "params": { "mode": "quick" },
                                        "steps": [step], "executor": "", "executor_config": {} }));
    world.succeed_at([10, 24]);
    let expected = ["00:10 on_time", "00:20 late: it started 4m0s late"];
    assert_eq!(lines(&world.report(0, 60).jobs[0]), expected);
}

#[test]
fn lost_run_counts_by_its_real_result_once_that_arrives() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES }));
    let mut lost = None;
    world.wall = minute(10);
    world.work(&mut |it| lost.replace(it.id).is_none().then_some(Outcome::Lost));
    assert_eq!(lines(&world.report(0, 60).jobs[0]), ["00:10 lost: bad"]);
    world.finish(lost.unwrap(), Outcome::Succeeded);
    assert_eq!(lines(&world.report(0, 60).jobs[0]), ["00:10 on_time"]);
}

#[test]
fn missed_range_is_divided_at_the_ends_of_days_of_any_length() {
    let mut world = world_with(&json!({ "schedule": "* * * * * *", "misfire": "none" }));
    world.succeed_at([5 * 1_440]);
    let zone = world.state.zones().get("Europe/Vienna").unwrap();
    let day = |text| {
        let from = crate::values::time_from_in(text, world.wall, &zone).unwrap();
        let to = crate::values::end_from_in(text, world.wall, &zone).unwrap();
        let options = Options { from, to, zone: zone.clone(), ..World::options(0, 0) };
        world.report_on(&world.state, options).unwrap().jobs.remove(0)
    };
    let (long, usual) = (day("2026-10-25"), day("2026-10-26"));
    assert_eq!([counts(&long), counts(&usual)], ["missed 90000", "missed 86400"]);
    let [line] = long.times.as_deref().unwrap() else { panic!("{long:?}") };
    assert_eq!(line.due, "2026-10-25T00:00:00+02:00");
    assert_eq!(line.due_last.as_deref(), Some("2026-10-25T23:59:59+01:00"));
}

#[test]
fn times_that_the_history_has_dropped_are_unknown() {
    let mut world = World::new(Limits { rows_per_job: 3, ..Limits::default() });
    world.put("a", &json!({ "schedule": TEN_MINUTES, "tags": {} }));
    world.succeed_at([10]);
    world.wall = minute(20);
    let mut is_first = true;
    world.work(&mut |_| fail_if(std::mem::take(&mut is_first)));
    world.succeed_at([30]);
    assert_eq!(counts(&world.report(20, 20).jobs[0]), "failed 1");
    crate::state::tests::forget_accounts(&mut world.state);
    let lines = lines(&world.report(0, 60).jobs[0]);
    assert!(lines[0].starts_with("00:10 unknown: the history no longer reaches"), "{lines:?}");
    assert!(lines[1].starts_with("00:20 unknown: the executions that"), "{lines:?}");
    assert_eq!(lines[2..], ["00:30 on_time"]);
}

#[test]
fn run_is_unknown_if_its_failure_may_have_aged_out() {
    let mut world = World::new(Limits { age: Duration::from_secs(300), ..Limits::default() });
    world.put("a", &json!({ "schedule": "@hourly", "tags": {} }));
    world.wall = minute(60);
    world.work(&mut |it| (it.id != it.group).then_some(Outcome::Failed));
    world.succeed_at([70]);
    assert_eq!(counts(&world.report(0, 90).jobs[0]), "failed 1");
    crate::state::tests::forget_accounts(&mut world.state);
    assert_eq!(counts(&world.report(0, 90).jobs[0]), "unknown 1");
}

#[test]
fn deleted_history_and_deleted_jobs_are_stated() {
    let mut world = world_with(&json!({ "schedule": "@every 10m" }));
    world.succeed_at([10, 15]);
    world.apply(Command::DeleteJob { name: name("a") });
    world.put("a", &json!({ "schedule": "@every 10m" }));
    world.succeed_at([25, 30]);
    world.apply(Command::ForgetRuns { name: name("a") });
    world.succeed_at([35]);
    let report = world.report(5, 60);
    let [old, new] = &report.jobs[..] else { panic!("{report:?}") };
    let deleted =
        "00:10 unknown: the job was deleted at 2026-10-24T00:15:00Z, and its history with it";
    assert!(old.deleted && !new.deleted);
    assert_eq!(lines(old), [deleted]);
    let cleared = "00:25 unknown: the job's history was deleted at 2026-10-24T00:30:00Z";
    assert_eq!(lines(new), [cleared, "00:35 on_time"]);
}

#[test]
fn times_before_the_audit_log_are_a_gap() {
    let mut world = World::new(Limits::default());
    let by = world.by.take();
    world.put("a", &json!({ "schedule": "@hourly" }));
    world.put("b", &json!({ "schedule": "@hourly" }));
    world.succeed_at([60, 65]);
    world.put("a", &json!({ "schedule": TEN_MINUTES }));
    world.succeed_at([70, 75]);
    world.by = by;
    world.set_calendar(&[]);
    world.succeed_at([80]);
    let report = world.report(0, 90);
    let [changed, unchanged] = &report.jobs[..] else { panic!("{report:?}") };
    assert_eq!(lines(changed), ["01:00 on_time", "01:10 on_time", "01:20 on_time"]);
    assert_eq!(changed.gaps[0].to, "2026-10-24T01:15:00Z");
    assert_eq!((counts(unchanged).as_str(), unchanged.gaps.len()), ("on_time 1", 0));
    assert!(report.notes[0].contains("begins at 2026-10-24T01:15:00Z"), "{report:?}");
    assert!(world.report(76, 90).jobs[0].gaps.is_empty());
}

#[test]
fn interval_before_a_clock_was_set_back_is_a_gap() {
    let mut world = world_with(&json!({ "schedule": "@every 10m" }));
    world.succeed_at([10, 20, 25]);
    world.apply(Command::SetClock { to: minute(18) });
    world.succeed_at([18, 23, 33]);
    let job = world.report(5, 40).jobs.remove(0);
    assert_eq!((counts(&job).as_str(), job.gaps.len()), ("on_time 4", 1));
}

#[test]
fn changes_under_a_wrong_date_count_at_their_real_time() {
    const YEAR: i64 = 365 * 1_440;
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES }));
    world.apply(Command::SetClock { to: minute(YEAR) });
    world.wall = minute(YEAR + 12);
    world.apply(Command::DeleteJob { name: name("a") });
    world.put("b", &json!({ "schedule": "@every 10m" }));
    world.apply(Command::SetClock { to: minute(12) });
    world.succeed_at([22, 32]);
    let report = world.report(0, 40);
    let deleted =
        "00:10 unknown: the job was deleted at 2026-10-24T00:12:00Z, and its history with it";
    let all = Vec::from_iter(report.jobs.iter().flat_map(lines));
    assert_eq!(all, [deleted, "00:22 on_time", "00:32 on_time"]);
}

#[test]
fn restored_job_has_unknown_times_before_its_restore() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES }));
    let spec =
        JobSpec { name: name("b"), ..JobSpec::clone(&world.state.jobs().next().unwrap().spec) };
    world.succeed_at([25]);
    let timing = Timing { anchor: minute(15), next: Some(minute(30)) };
    world.apply(Command::PutJob { spec: Arc::new(spec), timing });
    world.succeed_at([30]);
    let restored =
        "00:20 unknown: the job was restored at 2026-10-24T00:25:00Z, without its history";
    assert_eq!(lines(&world.report(0, 60).jobs[1]), [restored, "00:30 on_time"]);
}

#[test]
fn new_window_of_after_adds_no_time() {
    let after = |window| json!({ "schedule": format!("@after {} <PT{window}H", minute(10)) });
    let mut world = world_with(&after(1));
    let spec =
        JobSpec { name: name("b"), ..JobSpec::clone(&world.state.jobs().next().unwrap().spec) };
    world.succeed_at([10, 25]);
    let mut edit = Edit::new(Definition::Job(name("b"), None).into(), Arc::new(spec).into());
    edit.progress.get_or_insert_default().cursor = Some(minute(10));
    let timing = Timing { anchor: minute(1), next: None };
    world.apply(Command::Transaction(Part::new(0, 1, vec![(edit, timing)])));
    for window in [2, 3] {
        world.succeed_at([25 + window]);
        world.put("a", &after(window));
        world.put("b", &after(window));
    }
    world.succeed_at([40]);
    let times = Vec::from_iter(world.report(20, 40).jobs.iter().flat_map(lines));
    assert!(times.is_empty(), "{times:?}");
}

#[test]
fn job_that_is_restored_as_disabled_may_have_run_before() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "disabled": true }));
    let spec =
        JobSpec { name: name("b"), ..JobSpec::clone(&world.state.jobs().next().unwrap().spec) };
    world.wall = minute(25);
    let timing = Timing { anchor: minute(15), next: None };
    world.apply(Command::PutJob { spec: Arc::new(spec), timing });
    world.wall = minute(35);
    assert_eq!(counts(&world.report(0, 35).jobs[1]), "disabled 1, unknown 1");
}

#[test]
fn restored_job_has_a_gap_for_the_active_run_of_an_earlier_schedule_under_any_name() {
    for (cursor, gaps) in [(10, 1), (15, 0)] {
        let mut world = world_with(&json!({ "schedule": "@manually" }));
        let mut spec = JobSpec::clone(&world.state.jobs().next().unwrap().spec);
        (spec.name, spec.schedule) = (name("b"), TEN_MINUTES.into());
        let mut edit = Edit::new(Definition::Job(name("b"), None).into(), Arc::new(spec).into());
        edit.progress.get_or_insert_default().cursor = Some(minute(cursor));
        let timing = Timing { anchor: minute(15), next: Some(minute(30)) };
        world.wall = minute(25);
        world.apply(Command::Transaction(Part::new(0, 1, vec![(edit, timing)])));
        world.rename("b", "c");
        let found: usize = world.report(5, 12).jobs.iter().map(|it| it.gaps.len()).sum();
        assert_eq!(found, gaps, "{cursor}");
    }
}

#[test]
fn restored_job_has_a_gap_for_the_active_run_on_a_new_holiday() {
    for (day, gaps) in [("SAT", 1), ("MON", 0)] {
        let mut world = World::new(Limits::default());
        world.set_calendar(&[day]);
        world.put("a", &json!({ "schedule": "@hourly", "calendars": ["off"] }));
        let mut spec = JobSpec::clone(&world.state.jobs().next().unwrap().spec);
        (spec.name, spec.schedule) = (name("b"), TEN_MINUTES.into());
        let mut edit = Edit::new(Definition::Job(name("b"), None).into(), Arc::new(spec).into());
        let progress = edit.progress.get_or_insert_default();
        progress.cursor = Some(minute(10) - crate::time::TICK);
        progress.open_times = Some((minute(10), minute(10)));
        let timing = Timing { anchor: minute(1), next: Some(minute(30)) };
        world.wall = minute(25);
        world.apply(Command::Transaction(Part::new(0, 1, vec![(edit, timing)])));
        let found: usize = world.report(5, 22).jobs.iter().map(|it| it.gaps.len()).sum();
        assert_eq!(found, gaps, "{day}");
    }
}

#[test]
fn schedule_that_is_restored_over_another_begins_at_the_restore() {
    use crate::planning::plan::edits::with_timings_after;
    for (schedule, begin) in [(TEN_MINUTES, 25), ("@every 10m", 1)] {
        let world = world_with(&json!({ "schedule": "@manually" }));
        let old = Arc::clone(&world.state.jobs().next().unwrap().spec);
        let mut spec = JobSpec::clone(&old);
        spec.schedule = schedule.into();
        let mut edit = Edit::new(old.into(), Arc::new(spec).into());
        edit.progress.get_or_insert_default().anchor = Some(minute(1));
        let edits = [edit];
        let timed = with_timings_after(&world.state, std::iter::empty(), &edits, minute(25));
        assert_eq!(timed.unwrap()[0].1.anchor, minute(begin), "{schedule}");
    }
}

#[test]
fn restored_job_has_its_earlier_times_in_the_restored_time_zone() {
    let mut world = world_with(&json!({ "schedule": "@manually" }));
    let mut spec = JobSpec::clone(&world.state.jobs().next().unwrap().spec);
    (spec.name, spec.schedule, spec.timezone) =
        (name("b"), "0 0 2 * * *".into(), Default::default());
    world.wall = minute(100);
    world.apply(Command::Settings { timezone: "Etc/GMT-1".to_owned() });
    let timing = Timing { anchor: minute(15), next: Some(minute(25 * 60)) };
    world.apply(Command::PutJob { spec: Arc::new(spec), timing });
    let report = world.report(0, 100);
    assert_eq!(counts(report.jobs.iter().find(|it| it.job == "b").unwrap()), "unknown 1");
}

#[test]
fn child_has_the_scheduled_times_of_its_first_job() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "misfire": "latest" }));
    world.put("b", &json!({ "parents": ["a"] }));
    world.put("c", &json!({ "parents": ["b"] }));
    world.succeed_at([10, 13]);
    world.run_by_hand("a");
    world.succeed_at([13, 42]);
    world.wall = minute(50);
    world.work(&mut |it| fail_if(it.job == name("b")));
    world.wall = minute(51);
    world.run_by_hand("b");
    world.succeed_at([51]);
    world.wall = minute(60);
    world.work(&mut |it| (it.job == name("a")).then_some(Outcome::Succeeded));
    let options = Options { jobs: vec!["c".to_owned()], ..World::options(0, 90) };
    let report = world.report_on(&world.state, options).unwrap();
    let [child] = &report.jobs[..] else { panic!("{report:?}") };
    assert_eq!(
        counts(child),
        "on_time 1, late 1, made_up 1, skipped 2, pending 1",
        "{:?}",
        lines(child)
    );
    assert_eq!(lines(child)[5], "01:00 pending: it waits for its parent jobs");
}

#[test]
fn run_by_hand_makes_up_only_for_the_time_that_it_names() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "misfire": "latest" }));
    world.succeed_at([40, 41]);
    world.run_by_hand("a");
    world.succeed_at([41]);
    assert_eq!(counts(&world.report(0, 60).jobs[0]), "on_time 1, missed 3");
    world.name_time_of_last("a", 25);
    assert_eq!(counts(&world.report(0, 40).jobs[0]), "on_time 1, missed 3");
    world.name_time_of_last("a", 20);
    assert_eq!(counts(&world.report(0, 40).jobs[0]), "on_time 1, made_up 1, missed 2");
}

#[test]
fn child_is_made_up_only_if_it_follows_the_run_that_makes_up() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "misfire": "latest" }));
    world.put("b", &json!({ "parents": ["a"], "run_on": "completion" }));
    world.wall = minute(40);
    world.work(&mut |it| fail_if(it.job == name("a")));
    for (at, time) in [(41, 10), (42, 40)] {
        world.wall = minute(at);
        world.run_by_hand("a");
        world.succeed_at([at]);
        world.name_time_of_last("a", time);
        world.name_time_of_last("b", time);
    }
    let report = world.report(0, 40);
    assert_eq!(counts(&report.jobs[0]), "made_up 2, missed 2");
    assert_eq!(counts(&report.jobs[1]), "on_time 1, made_up 1, skipped 2");
}

#[test]
fn report_shows_one_state_while_the_history_goes_on() {
    let mut world = world_with(&json!({ "schedule": TEN_MINUTES, "retries": 1 }));
    world.wall = minute(10);
    world.work(&mut |_| None);
    let state = world.state.clone();
    world.work(&mut |it| (it.attempt == 1).then_some(Outcome::Failed));
    let report = world.report_on(&state, World::options(0, 10)).unwrap();
    assert_eq!(lines(&report.jobs[0]), ["00:10 pending: it is running"]);
}

#[test]
fn long_history_is_read_in_pages() {
    let mut world = World::new(Limits { rows_per_job: 10_000, ..Limits::default() });
    world.put("a", &json!({ "schedule": "0 * * * * *" }));
    world.wall = minute(2_100);
    let job = Arc::clone(world.state.job(&name("a")).unwrap());
    let skip = |at| crate::state::claim::Claim {
        job: name("a"),
        revision: job.revision,
        trigger: Trigger::Schedule,
        due: minute(at),
        next: Some(minute(at + 1)),
        plan: crate::state::claim::Plan::Skip(String::new()),
    };
    world.apply(Command::Claim((1..=2_100).map(skip).collect()));
    assert_eq!(counts(&world.report(0, 2_100).jobs[0]), "skipped 2100");
    assert_eq!(counts(&world.report(2_050, 2_059).jobs[0]), "skipped 10");
}

#[test]
fn wrong_periods_and_names_are_refused() {
    let mut world = world_with(&json!({ "schedule": "@daily" }));
    world.wall = minute(600_000);
    let refusal = |options| world.report_on(&world.state, options).unwrap_err();
    assert!(matches!(refusal(World::options(10, 5)), ReportError::Reversed(..)));
    assert!(matches!(refusal(World::options(600_001, 600_002)), ReportError::Future(_)));
    assert_eq!(refusal(World::options(0, 600_000)), ReportError::TooLong);
    let options = Options { jobs: vec!["a".to_owned(), "b*".to_owned()], ..World::options(0, 5) };
    assert_eq!(refusal(options), ReportError::NoJob("b*".to_owned()));
}
