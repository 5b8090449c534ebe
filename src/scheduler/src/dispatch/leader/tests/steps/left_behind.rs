//! A backfill with children lets them catch up with the times that their root job has done alone.

use super::reruns::{child, daily};
use super::*;
use crate::dispatch::missing_work::{ClearedChildren, Past, Terms};
use crate::model::access::{Rank, Role};
use crate::model::backfill::BackfillOptions;

const DAY: &str = "2026-12-01T13:00:00Z";

impl Cluster {
    /// Starts a backfill of one day as the API does, and returns its notes.
    fn backfill_like_api(&mut self, has_children: bool) -> String {
        let (at, role) = (time(DAY), Role::whole(Rank::Admin));
        let options =
            changed!(BackfillOptions::default(), from = at, to = at, has_children = has_children);
        let (state, mut past) = (&self.bench.state, self.past((at, at)));
        past.cleared = ClearedChildren::new(state, &role, &job_name("job"), at);
        let plan = past.backfill(options, None, self.bench.now.wall).unwrap();
        let children = plan.children(state, &role).map(|it| self.planner(it).finish());
        if let Some(rerun) = children.filter(|it| it.total > 0) {
            self.command(RunCommand::Rerun(rerun.command)).unwrap();
        }
        if !plan.runs.times.is_empty() {
            self.command(RunCommand::Backfill(plan.runs)).unwrap();
        }
        plan.notes.into_values().collect()
    }

    /// Runs the child `left` for that day by hand.
    fn run_left(&mut self) {
        let (state, at) = (&self.bench.state, time(DAY));
        let job = Arc::clone(state.job(&job_name("left")).unwrap());
        let past = self.read(Past::new(state, &job, (at, at)));
        let rest = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap().rest;
        self.ask_job_for(&job, &json!({}), Some(Arc::new(rest))).unwrap();
    }
}

/// Returns a cluster in which `job` has done the day without the four jobs after it.
fn after_backfill_alone() -> Cluster {
    let mut cluster = Cluster::new(daily("job", 13));
    let mut always = child("right", &["job"]);
    always["run_on"] = json!("completion");
    let mut handler = child("handler", &["job"]);
    handler["run_on"] = json!("failure");
    for job in [child("left", &["job"]), always, child("join", &["left", "right"]), handler] {
        cluster.put(job);
    }
    cluster.backfill_like_api(false);
    cluster.give("job", json!({ "dir": "7" }));
    assert_eq!(cluster.active(), "");
    cluster
}

#[test]
fn children_run_once_with_the_results_of_their_parent() {
    let mut cluster = after_backfill_alone();
    assert_eq!(cluster.backfill_like_api(true), "");
    assert_eq!(["IN_DIR", "DATE"].map(|it| cluster.variable("left", it)), ["7", &DAY[..10]]);
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["join", "left", "right"]);
    assert_eq!((&*cluster.backfill_like_api(true), &*cluster.active()), ("", ""));
}

#[test]
fn child_that_was_run_by_hand_runs_again_only_if_it_has_failed() {
    let cases: [(_, &[&str]); 3] = [
        (Outcome::Succeeded, &["join", "right"]),
        (Outcome::Failed, &["join", "left", "right"]),
        (Outcome::Lost, &["right"]),
    ];
    for (outcome, expected) in cases {
        let mut cluster = after_backfill_alone();
        cluster.run_left();
        assert_eq!(cluster.finish(|_| outcome), ["left"]);
        cluster.backfill_like_api(true);
        assert_eq!(cluster.finish(|_| Outcome::Succeeded), expected, "{outcome:?}");
    }
}

#[test]
fn child_whose_history_was_deleted_is_only_named() {
    let mut cluster = after_backfill_alone();
    cluster.run_left();
    cluster.succeed("left");
    cluster.apply(Command::ForgetRuns { name: job_name("left") });
    let note = cluster.backfill_like_api(true);
    assert!(note.contains("history was deleted") && note.contains("job run left --for"), "{note}");
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["right"]);
}

#[test]
fn plan_is_outdated_if_a_child_loses_its_history_while_that_is_read() {
    let (mut cluster, at, role) = (after_backfill_alone(), time(DAY), Role::whole(Rank::Admin));
    let options = changed!(BackfillOptions::default(), from = at, to = at, has_children = true);
    let plan = cluster.past((at, at)).backfill(options, None, cluster.bench.now.wall).unwrap();
    let mut children = plan.children(&cluster.bench.state, &role).unwrap();
    children.jobs = vec!["right".to_owned()];
    let rerun = cluster.planner(children).finish();
    assert_eq!(rerun.total, 1);
    cluster.apply(Command::ForgetRuns { name: job_name("right") });
    assert_eq!(cluster.command(RunCommand::Rerun(rerun.command)), Err(Reject::Changed));
}

#[test]
fn child_that_has_run_is_spared_although_its_parent_has_failed_with_an_earlier_default() {
    let mut job = daily("job", 13);
    job["params"] = json!({ "mode": "old" });
    let mut cluster = Cluster::new(job.clone());
    cluster.put(child("left", &["job"]));
    cluster.backfill_like_api(true);
    cluster.fail("job");
    cluster.run_left();
    cluster.succeed("left");
    job["params"]["mode"] = json!("new");
    cluster.put(job);
    cluster.backfill_like_api(true);
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["job"]);
}

#[test]
fn child_that_catches_up_with_a_time_before_its_history_is_named_in_a_warning() {
    let limits = Limits { age: Duration::from_secs(7 * 86_400), ..Limits::default() };
    let mut cluster = Cluster::keeping(daily("job", 13), limits);
    cluster.put(child("left", &["job"]));
    // Only a history that has a record says how far it reaches back.
    cluster.run();
    cluster.finish(|_| Outcome::Succeeded);
    cluster.backfill_like_api(false);
    cluster.succeed("job");
    let note = cluster.backfill_like_api(true);
    assert!(note.contains("left may have run, because its history no longer reaches"), "{note}");
    assert_eq!(cluster.active(), "left");
}

#[test]
fn child_does_not_catch_up_with_a_time_that_only_a_call_has_done() {
    let mut cluster = Cluster::new(daily("job", 13));
    cluster.put(child("left", &["job"]));
    cluster.put(json!({ "name": "caller", "steps": [links::call("job")] }));
    let caller = Arc::clone(cluster.bench.state.job(&job_name("caller")).unwrap());
    cluster.ask_job_for(&caller, &json!({ "for": DAY }), None).unwrap();
    cluster.succeed("job");
    let note = cluster.backfill_like_api(true);
    assert!(note.contains("only called by a step"), "{note}");
    assert_eq!(cluster.active(), "");
}

#[test]
fn new_child_keeps_no_sibling_from_following() {
    let mut cluster = after_backfill_alone();
    cluster.put(child("new", &["job"]));
    let note = cluster.backfill_like_api(true);
    assert!(note.starts_with("not following: new (new: it may have run"), "{note}");
    assert_eq!(cluster.finish(|_| Outcome::Succeeded), ["join", "left", "right"]);
}

#[test]
fn run_of_a_branch_warns_of_a_join_that_has_no_record() {
    let (cluster, at) = (after_backfill_alone(), time(DAY));
    let state = &cluster.bench.state;
    let past = cluster.read(Past::new(state, state.job(&job_name("left")).unwrap(), (at, at)));
    let work = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap();
    assert!(work.warning.is_some_and(|it| it.contains("job run join --for")));
}

#[test]
fn child_that_was_added_later_is_only_named() {
    for had_children in [false, true] {
        let mut cluster = Cluster::new(daily("job", 13));
        cluster.backfill_like_api(had_children);
        cluster.succeed("job");
        cluster.put(child("left", &["job"]));
        let note = cluster.backfill_like_api(true);
        assert!(note.contains("job run left --for"), "{note}");
        assert_eq!(cluster.active(), "");
    }
}
