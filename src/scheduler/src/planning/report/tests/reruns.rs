//! Tests of reruns: the report, the problems, the status and a pager have to agree.

use super::*;
use crate::dispatch::timing::Schedules;
use crate::model::execution::Outcome::{Failed, Lost, Succeeded};
use crate::model::nodes::{NodeNews, NodeProfile};
use crate::model::notifications::{Notify, Occasion};
use crate::model::run_details::RunRequest;
use crate::model::run_status::JobStatus;
use crate::model::run_values::{Datum, Values};
use crate::state::claim::{Asked, Plan};
use crate::verdict::Accounts;

/// Returns a world with the job `a`, which is due every ten minutes, and a pager.
fn world_with(limits: Limits, mut fields: Value) -> World {
    let mut world = World::new(limits);
    fields["schedule"] = json!("0 */10 * * * *");
    world.put("a", &fields);
    let (jobs, labels, settings, gap) = Default::default();
    let (on, channel) = (vec![Occasion::Failure, Occasion::Missed], "pagerduty".to_owned());
    let rule =
        Some(Arc::new(Notify { on, jobs, labels, channel, settings, gap, after_failures: None }));
    world.apply(Command::Rule(ClusterRule::Notify { name: "pager".to_owned(), rule }));
    world
}

fn world(fields: Value) -> World {
    world_with(Limits::default(), fields)
}

impl World {
    fn end_at(&mut self, at: i64, outcome: Outcome) {
        self.wall = minute(at);
        self.work(&mut |_| Some(outcome));
    }

    fn ask(&mut self, job: &str, time: i64, mut request: RunRequest) {
        request.time = Some(minute(time));
        let job = self.state.job(&name(job)).unwrap();
        let mut claim = self.leader.claim_manual(self.wall, job, &self.nodes).unwrap();
        let Plan::Run(mut targets) = claim.plan else { panic!("{claim:?}") };
        targets.retain(|it| request.nodes.is_empty() || request.nodes.contains(&it.name));
        let asked = Asked::new(targets, false, None, Arc::new(request), String::new(), false);
        claim.plan = Plan::Asked(Box::new(asked));
        self.apply(Command::Claim(vec![claim]));
    }

    fn rerun(&mut self, job: &str, time: i64, outcome: Outcome) {
        self.ask(job, time, RunRequest::default());
        self.work(&mut |_| Some(outcome));
    }

    /// Returns the counts of the report, the number of undone times in the overview, and the last
    /// news at the pager.
    fn shown(&self) -> String {
        let undone: u64 =
            self.state.problems_of(&name("a")).iter().map(|it| it.arrears.count).sum();
        let pager = self.state.outlet("pager").unwrap().waiting.back().unwrap().occasion;
        format!("{}; {undone} undone; {pager}", counts(&self.report(1, 999).jobs[0]))
    }

    fn job_a(&self) -> &crate::model::job::Job {
        self.state.job(&name("a")).unwrap()
    }
}

#[test]
fn recovery_and_making_up_are_two_facts() {
    let mut world = world(json!({}));
    world.end_at(10, Failed);
    world.wall = minute(11);
    world.run_by_hand("a");
    world.end_at(11, Succeeded);
    assert_eq!(world.shown(), "failed 1; 1 undone; recovery");
    world.rerun("a", 10, Succeeded);
    assert_eq!(world.shown(), "made_up 1; 0 undone; recovery");
    world.rerun("a", 10, Failed);
    assert_eq!(world.shown(), "made_up 1; 0 undone; failure");
}

#[test]
fn only_a_rerun_of_the_latest_time_changes_the_status() {
    let mut world = world(json!({ "pause_after_failures": 5 }));
    world.end_at(10, Failed);
    world.end_at(20, Failed);
    world.rerun("a", 10, Succeeded);
    assert_eq!(world.shown(), "made_up 1, failed 1; 1 undone; failure");
    assert_eq!((world.job_a().status, world.job_a().recent.failures), (JobStatus::Failed, 2));
    world.wall = minute(21);
    world.run_by_hand("a");
    world.end_at(21, Failed);
    world.rerun("a", 20, Succeeded);
    assert_eq!(world.shown(), "made_up 2; 0 undone; recovery");
    assert_eq!(world.job_a().status, JobStatus::Success);
}

#[test]
fn run_with_other_parameters_makes_up_for_nothing() {
    let mut world = world(json!({ "params": { "dry": false } }));
    world.put("b", &json!({ "parents": ["a"] }));
    world.end_at(10, Failed);
    let params = [("dry".to_owned(), Datum::from(&json!(true)))].into();
    world.ask("a", 10, changed!(RunRequest::default(), params = params));
    world.end_at(11, Succeeded);
    assert_eq!(world.shown(), "failed 1; 1 undone; failure");
    assert!(lines(&world.report(0, 11).jobs[0])[0].ends_with("another value of the parameter dry"));
    assert_eq!(counts(&world.report(0, 11).jobs[1]), "skipped 1");
}

#[test]
fn skipped_manual_run_keeps_its_request_and_changes_no_verdict() {
    let mut world = world(json!({ "params": { "dry": false } }));
    world.end_at(10, Failed);
    let before = lines(&world.report(0, 11).jobs[0]);
    world.set_paused("a", true);
    let params = [("dry".to_owned(), Datum::from(&json!(true)))].into();
    let request = changed!(RunRequest::default(), params = params, time = Some(minute(10)));
    world.ask("a", 10, request.clone());
    let id = ExecutionId { claim: LogIndex(world.index), slot: 0 };
    let execution = &world.page(name("a"), Select::One(id)).rows[0];
    assert_eq!(execution.outcome, Outcome::Skipped);
    assert_eq!(execution.course.request.as_deref(), Some(&request));
    assert_eq!(lines(&world.report(0, 11).jobs[0]), before);
    assert_eq!(world.shown(), "failed 1; 1 undone; failure");
}

#[test]
fn late_failure_that_outlives_its_rerun_in_the_history_is_unknown() {
    for (minutes, expected) in [(5, "unknown 1"), (60, "made_up 1")] {
        let age = Duration::from_secs(minutes * 60);
        let mut world = world_with(Limits { age, ..Limits::default() }, json!({}));
        world.wall = minute(10);
        world.work(&mut |_| None);
        let execution = world.state.open().next().unwrap().id;
        let result = RunResult::new(Lost, "its node did not answer for 60 s".to_owned());
        world.apply(Command::Finished { execution, result });
        world.wall = minute(11);
        world.ask("a", 10, RunRequest::default());
        let rerun = world.state.open().next().unwrap().id;
        world.finish(rerun, Succeeded);
        world.wall = minute(19);
        world.finish(execution, Failed);
        assert_eq!(counts(&world.report(10, 10).jobs[0]), "made_up 1");
        crate::state::tests::forget_accounts(&mut world.state);
        assert_eq!(counts(&world.report(10, 10).jobs[0]), expected);
    }
}

#[test]
fn failure_under_a_fast_clock_that_outlives_its_rerun_is_unknown() {
    let cases = [(15, "1h", "unknown 1"), (15, "1m", "unknown 1"), (60, "1h", "made_up 1")];
    for (minutes, grace, expected) in cases {
        let limits = Limits { age: Duration::from_secs(minutes * 60), ..Limits::default() };
        let mut world = world_with(limits, json!({ "misfire_grace": grace }));
        world.put("b", &json!({ "schedule": "0 17 * * * *", "misfire_grace": "1m" }));
        world.end_at(19, Failed);
        world.apply(Command::SetClock { to: minute(11) });
        world.wall = minute(11);
        world.ask("a", 10, RunRequest::default());
        world.succeed_at([11, 17, 30]);
        crate::state::tests::forget_accounts(&mut world.state);
        assert_eq!(counts(&world.report(10, 10).jobs[0]), expected);
    }
}

#[test]
fn time_stays_done_if_an_interval_misses_it_after_the_clock_went_back_and_forward() {
    let mut world = World::new(Limits::default());
    world.put("a", &json!({ "schedule": "@every 10m", "misfire": "latest" }));
    world.succeed_at([10, 20, 30, 35]);
    for to in [-25, 45] {
        world.apply(Command::SetClock { to: minute(to) });
        world.succeed_at([to]);
    }
    let select = Select::Scheduled { from: minute(20), to: minute(20), after: None };
    let page = world.page(name("a"), select);
    let outcomes = Vec::from_iter(page.rows.iter().map(|it| it.outcome));
    assert_eq!(outcomes, [Succeeded, Outcome::Missed]);
    let accounts = Accounts::of(&[page], std::iter::empty(), Values::new());
    assert_eq!(accounts.at(minute(20)).verdict(), Verdict::OnTime);
}

#[test]
fn failure_of_a_child_that_outlives_its_earlier_success_is_unknown() {
    for (minutes, expected) in [(5, "unknown 1"), (60, "on_time 1")] {
        let age = Duration::from_secs(minutes * 60);
        let mut world = world_with(Limits { age, ..Limits::default() }, json!({}));
        world.put("b", &json!({ "parents": ["a"] }));
        world.end_at(10, Succeeded);
        world.wall = minute(19);
        world.ask("a", 10, RunRequest::default());
        world.work(&mut |it| Some(if it.job == name("a") { Succeeded } else { Failed }));
        assert_eq!(counts(&world.report(10, 10).jobs[1]), expected);
    }
}

#[test]
fn late_result_makes_a_run_late_only_if_no_retry_has_done_its_work() {
    for (retry, late, expected) in [
        (Succeeded, Succeeded, "on_time 1"),
        (Succeeded, Failed, "on_time 1"),
        (Failed, Succeeded, "late 1"),
    ] {
        let mut world = world(json!({ "retries": 1, "expect_end_by": "5m" }));
        world.wall = minute(10);
        world.work(&mut |_| None);
        let execution = world.state.open().next().unwrap().id;
        let result = RunResult::new(Lost, "its node did not answer for 60 s".to_owned());
        world.apply(Command::Finished { execution, result });
        world.end_at(11, retry);
        world.wall = minute(19);
        world.finish(execution, late);
        assert_eq!(counts(&world.report(10, 10).jobs[0]), expected);
    }
}

#[test]
fn nodes_add_up_and_children_wait_for_the_last() {
    let mut world = world(json!({ "tags": {} }));
    world.put("b", &json!({ "parents": ["a"] }));
    world.wall = minute(10);
    world.work(&mut |it| Some(if it.node.as_ref()?.name.as_str() == "n1" { Failed } else { Lost }));
    let expected = [
        ("n1", "lost 1; 1 undone; failure", "skipped 1"),
        ("n2", "made_up 1; 0 undone; recovery", "made_up 1"),
    ];
    for (node, shown, child) in expected {
        let nodes = vec![NodeName::new(node).unwrap()];
        world.ask("a", 10, changed!(RunRequest::default(), nodes = nodes));
        world.end_at(11, Succeeded);
        assert_eq!([world.shown(), counts(&world.report(0, 11).jobs[1])], [shown, child]);
    }
}

#[test]
fn late_success_of_an_old_run_counts() {
    let (mut world, mut lost) = (world(json!({})), None);
    world.wall = minute(10);
    world.work(&mut |it| lost.replace(it.id).is_none().then_some(Lost));
    world.end_at(20, Failed);
    world.finish(lost.unwrap(), Succeeded);
    assert_eq!(world.shown(), "on_time 1, failed 1; 1 undone; failure");
}

#[test]
fn missed_range_is_made_up_time_by_time() {
    let mut world = world(json!({ "misfire": "none" }));
    world.succeed_at([305]);
    (1..30).chain([7]).for_each(|at| world.rerun("a", at * 10, Succeeded));
    assert_eq!(world.shown(), "made_up 29, missed 1; 1 undone; missed");
    world.rerun("a", 300, Succeeded);
    assert_eq!(world.shown(), "made_up 30; 0 undone; recovery");
}

#[test]
fn state_says_that_it_has_forgotten_times() {
    let mut world = world(json!({}));
    (1..=12).for_each(|at| world.end_at(at * 10, Failed));
    let text = |world: &World| world.state.problems_of(&name("a"))[0].arrears.text().unwrap();
    assert!(text(&world).starts_with("at least 10 "));
    (3..=12).for_each(|at| world.rerun("a", at * 10, Succeeded));
    assert!(text(&world).starts_with("only cronclave report knows"));
}

#[test]
fn reruns_do_not_displace_regular_runs_from_the_history() {
    let mut world = world_with(Limits { rows_per_job: 4, ..Limits::default() }, json!({}));
    (1..=3).for_each(|at| world.end_at(at * 10, Failed));
    (1..=9).for_each(|at| world.rerun("a", -10 * at, Succeeded));
    assert_eq!(counts(&world.report(1, 30).jobs[0]), "failed 3");
    [10, 20, 20, 20, 20].into_iter().for_each(|at| world.rerun("a", at, Succeeded));
    assert_eq!(counts(&world.report(1, 30).jobs[0]), "made_up 2, failed 1");
    crate::state::tests::forget_accounts(&mut world.state);
    assert_eq!(counts(&world.report(1, 30).jobs[0]), "made_up 1, failed 1, unknown 1");
}

#[test]
fn missed_time_is_not_missed_again_when_its_account_and_its_rerun_are_deleted() {
    let mut world = world(json!({ "misfire": "none" }));
    world.wall = minute(205);
    world.work(&mut |_| None);
    (1..=12).for_each(|at| world.rerun("a", at * 10, Succeeded));
    assert_eq!(counts(&world.report(1, 200).jobs[0]), "made_up 12, missed 8");
    world.store = World::new(Limits::default()).store;
    let shown = |at| counts(&world.report(at, at).jobs[0]);
    assert_eq!([10, 120, 130].map(shown), ["unknown 1", "made_up 1", "missed 1"]);
}

#[test]
fn regular_run_waits_for_a_rerun_instead_of_being_skipped() {
    let mut world = world(json!({ "concurrency": "forbid", "misfire": "none" }));
    world.ask("a", -10, RunRequest::default());
    for at in [10, 15] {
        world.wall = minute(at);
        world.work(&mut |_| None);
    }
    world.succeed_at([16, 17]);
    assert_eq!(counts(&world.report(1, 17).jobs[0]), "late 1");
}

#[test]
fn join_takes_a_repair_and_no_older_rerun() {
    let mut world = world(json!({}));
    world.put("b", &json!({ "schedule": "0 5/10 * * * *", "starts_at": minute(9).to_string() }));
    world.put("join", &json!({ "parents": ["a", "b"] }));
    let runs = |world: &World| world.state.job(&name("join")).unwrap().success_count;
    world.end_at(10, Failed);
    world.end_at(15, Succeeded);
    world.rerun("a", -10, Succeeded);
    world.rerun("b", -5, Failed);
    assert_eq!(runs(&world), 0);
    world.rerun("a", 10, Succeeded);
    assert_eq!(counts(&world.report(1, 15).jobs[2]), "on_time 1, made_up 1");
    world.rerun("b", 15, Succeeded);
    world.end_at(20, Succeeded);
    assert_eq!(runs(&world), 1);
    ["a", "b"].into_iter().for_each(|job| world.rerun(job, -30, Succeeded));
    assert_eq!(runs(&world), 2);
    world.end_at(25, Succeeded);
    assert_eq!(runs(&world), 3);
}

#[test]
fn periods_join_up_across_changes_of_the_schedule() {
    let mut world = world(json!({}));
    world.succeed_at([10, 20, 24]);
    world.put("a", &json!({ "schedule": "@yearly" }));
    world.put("a", &json!({ "schedule": "0 3/10 * * * *" }));
    world.succeed_at([33, 43]);
    let select = Select::Scheduled { from: minute(0), to: minute(43), after: None };
    let start = |it: &Arc<Execution>| {
        let times = Schedules::default().run_times(&world.state, world.job_a(), it);
        times.previous.unwrap()[14..16].to_owned()
    };
    let starts: Vec<String> = world.page(name("a"), select).rows.iter().map(start).collect();
    assert_eq!(starts, ["00", "10", "20", "33"]);
}

#[test]
fn time_counts_as_left_out_until_a_rerun_succeeds_on_the_absent_node() {
    let steps = json!([{ "name": "step", "executor_config": { "command": "true" } }]);
    let tags = json!({ "role": "any" });
    let workflow = json!({ "tags": tags, "steps": steps, "executor": "", "executor_config": {} });
    for mut world in [json!({ "tags": tags }), workflow].map(world) {
        let learn = |world: &mut World, news| world.apply(Command::Nodes(Box::new(news)));
        let profiles = world
            .nodes
            .iter()
            .map(|it| changed!(NodeProfile::new(it.name.clone(), it.id), tags = it.tags.clone()));
        let all = changed!(NodeNews::default(), described = profiles.map(Arc::new).collect());
        let left_out = |world: &World| world.report(0, 60).jobs[0].left_out;
        learn(&mut world, all.clone());
        world.succeed_at([10]);
        let absent = world.nodes.pop().unwrap();
        let gone = vec![(absent.name.clone(), world.wall)];
        learn(&mut world, changed!(NodeNews::default(), gone = gone));
        world.succeed_at([20]);
        world.end_at(30, Failed);
        assert_eq!(left_out(&world), 1);
        world.rerun("a", 30, Succeeded);
        assert_eq!(left_out(&world), 2);
        world.nodes.push(absent);
        learn(&mut world, all);
        for (time, outcome, rest) in [(20, Failed, 2), (20, Succeeded, 1), (30, Succeeded, 0)] {
            world.rerun("a", time, outcome);
            assert_eq!(left_out(&world), rest, "{time} {outcome:?}");
        }
    }
}
