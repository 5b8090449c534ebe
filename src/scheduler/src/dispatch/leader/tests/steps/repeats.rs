//! Tests of further rounds of a run that has ended.

use super::*;
use crate::dispatch::repeats::{RepeatError, Version, plan};
use crate::model::access::AccessChange;
use crate::model::teams::Team;
use crate::model::workflow_run::RepeatFrom;

impl Cluster {
    pub(super) fn plan(
        &self,
        run: ExecutionId,
        from: RepeatFrom,
        version: Option<Version>,
    ) -> Result<RunCommand, RepeatError> {
        plan(&self.bench.state, &self.row(run), &from, version).map(RunCommand::Repeat)
    }

    pub(super) fn repeat(&mut self, run: ExecutionId, from: RepeatFrom, version: Option<Version>) {
        self.command(self.plan(run, from, version).unwrap()).unwrap();
    }

    /// Returns a cluster in which the run of [`nightly`] for 20 December has failed in `us`.
    fn after_a_bad_night() -> (Self, ExecutionId) {
        let mut cluster = Self::new(nightly());
        let run = cluster.ask(&json!({ "for": "2026-12-20" })).first;
        cluster.transform("us");
        cluster.succeed("stop-db");
        (cluster, run)
    }
}

#[test]
fn rerun_of_a_job_that_has_lost_its_steps_counts_only_those_for_the_quota() {
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "a" }] }));
    let run = cluster.ask(&json!({})).first;
    cluster.fail("a");
    cluster.put(json!({}));
    let team = changed!(Team::default(), prefixes = vec!["job".to_owned()]);
    let (name, team) = ("t".to_owned(), Some(Arc::new(team)));
    cluster.apply(Command::Access(AccessChange::SetTeam { name, team }));
    cluster.repeat(run, RepeatFrom::Failures, Some(Version::Original));
    assert_eq!(cluster.bench.state.open_execution(run).unwrap().outcome, Outcome::Running);
    let steps = cluster.bench.state.assigned().filter(|it| it.course.step.is_some());
    assert_eq!(steps.count(), 1);
    assert_eq!(cluster.bench.state.usage("t", cluster.bench.now.wall).runs_this_minute, 1);
}

#[test]
fn repeat_runs_the_failed_element_and_what_was_undone() {
    let (mut cluster, run) = Cluster::after_a_bad_night();
    assert!(cluster.row(run).reason.ends_with("2 of 3 succeeded; us: exit code 1"));
    let stale = cluster.plan(run, RepeatFrom::Failures, None).unwrap();
    cluster.pass(MINUTE * 600);
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!(cluster.active(), "start-db transform[us]");
    assert_eq!(cluster.plan(run, RepeatFrom::Start, None), Err(RepeatError::Active));
    assert_eq!(cluster.command(stale.clone()), Err(Reject::RunIsActive));
    assert_eq!(cluster.variable("transform[us]", "IN_URL"), "s3://a");
    cluster.give("transform[us]", json!({ "file": "again" }));
    cluster.succeed("start-db");
    assert_eq!(
        cluster.order("load").0.run.values["${result:transform.file}"],
        r#"["eu","again","asia"]"#
    );
    assert_eq!(cluster.variable("load", "DATE"), "2026-12-20");
    cluster.succeed("load report stop-db");
    assert_eq!(cluster.row(run).outcome, Outcome::Succeeded);
    assert_eq!(cluster.command(stale), Err(Reject::Changed), "it would load the night twice");
    let rounds = cluster.page(Select::StepsOf { run, skip: 0, limit: 99 }).rows;
    let rounds =
        rounds.iter().filter_map(|execution| execution.course.step.as_ref()).map(|step| step.round);
    assert_eq!(rounds.filter(|round| *round == 1).count(), 9);
    assert!(matches!(
        cluster.plan(run, RepeatFrom::Failures, None),
        Err(RepeatError::Impossible(_))
    ));
}

#[test]
fn repeat_from_a_step_waits_for_what_was_undone_before_its_parents() {
    let steps = json!([
        { "name": "up" }, { "name": "a", "parents": "up" }, { "name": "b", "parents": "a" },
        { "name": "down", "run_on": "always", "undoes": "up" },
    ]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    let run = cluster.run();
    cluster.succeed("up a b down");
    cluster.repeat(run, RepeatFrom::Step("b".to_owned()), None);
    assert_eq!(cluster.active(), "up");
    cluster.fail("up");
    cluster.succeed("down");
    assert_eq!(cluster.outcome(run), "failed: failed succeeded blocked succeeded");
}

#[test]
fn repeat_does_not_succeed_while_it_keeps_a_blocked_step() {
    let steps = json!([{ "name": "a" }, { "name": "b" }, { "name": "c", "parents": "b" }]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    let run = cluster.run();
    cluster.succeed("a");
    cluster.fail("b");
    let mut steps = steps;
    steps[1]["may_fail"] = json!(true);
    cluster.put(json!({ "steps": steps }));
    cluster.repeat(run, RepeatFrom::Step("a".to_owned()), Some(Version::Current));
    cluster.succeed("a");
    assert_eq!(cluster.outcome(run), "failed: succeeded failed blocked");
    assert_eq!(cluster.row(run).reason, "step c has not run: repeat the run from that step");
}

#[test]
fn repeat_after_a_change_needs_a_version_and_the_results_that_it_reads() {
    let (mut cluster, run) = Cluster::after_a_bad_night();
    let mut job = nightly();
    job["steps"][1]["results"] = json!(["rows", "url", "size"]);
    job["steps"][5]["executor_config"] = json!({ "command": "report ${result:extract.size}" });
    cluster.put(job);
    assert_eq!(cluster.plan(run, RepeatFrom::Failures, None), Err(RepeatError::Changed));
    let error = cluster.plan(run, RepeatFrom::Failures, Some(Version::Current)).unwrap_err();
    assert!(error.to_string().ends_with("rerun from extract"), "{error}");
    cluster.repeat(run, RepeatFrom::Failures, Some(Version::Original));
    cluster.give("transform[us]", json!({ "file": "" }));
    cluster.succeed("start-db load");
    assert_eq!(cluster.order("report").0.config["command"], "true");
}

#[test]
fn repeat_does_not_pass_one_element_of_a_kept_list_for_the_whole_result() {
    let config = json!({ "command": "echo ${result:a.n|or=0}" });
    let b = json!({ "name": "b", "parents": "a", "executor_config": config });
    let a = json!({ "name": "a", "results": "n", "for_each": ["eu", "us"] });
    let mut cluster = Cluster::new(json!({ "steps": [a, b] }));
    let run = cluster.run();
    cluster.give("a[eu]", json!({ "n": 1 }));
    cluster.give("a[us]", json!({ "n": 2 }));
    cluster.fail("b");
    cluster.put(json!({ "steps": [{ "name": "a", "results": "n" }, b] }));
    let error = cluster.plan(run, RepeatFrom::Failures, Some(Version::Current)).unwrap_err();
    assert!(error.to_string().ends_with("rerun from a"), "{error}");
}

#[test]
fn repeat_does_not_run_a_step_for_one_node_on_all_nodes_of_a_kept_step() {
    let job = |tags: &str| {
        let b = json!({ "name": "b", "parents": "a", "same_node_as": "a" });
        json!({ "steps": [{ "name": "a", "tags": { "dc": tags } }, b] })
    };
    let mut cluster = Cluster::new(job("1:2"));
    let run = cluster.run();
    cluster.succeed("a a b");
    cluster.fail("b");
    cluster.put(job("1:1"));
    let error = cluster.plan(run, RepeatFrom::Failures, Some(Version::Current)).unwrap_err();
    assert!(error.to_string().ends_with("rerun from a"), "{error}");
}

#[test]
fn repeat_does_not_run_a_step_for_one_node_after_a_step_that_continues_on_a_second() {
    let job = |tags: &str| {
        let b = json!({ "name": "b", "parents": "a", "same_node_as": "a" });
        json!({ "steps": [{ "name": "a", "tags": { "dc": tags } }, b] })
    };
    let mut cluster = Cluster::new(job("1:2"));
    let run = cluster.run();
    cluster.succeed("a");
    cluster.fail("a");
    cluster.put(job("1:1"));
    let error = cluster.plan(run, RepeatFrom::Failures, Some(Version::Current)).unwrap_err();
    assert!(error.to_string().ends_with("rerun from a"), "{error}");
}

#[test]
fn step_that_has_got_same_node_as_does_not_continue_on_another_node() {
    let job = |b: Value| json!({ "steps": [{ "name": "a", "tags": { "dc": "1:1" } }, b] });
    let (fail, succeed) = (Cluster::fail as fn(&mut Cluster, &str), Cluster::succeed as _);
    let refusals = [[fail, succeed], [succeed, fail]].into_iter().filter_map(|ends| {
        let mut cluster =
            Cluster::new(job(json!({ "name": "b", "parents": "a", "tags": { "dc": "1:2" } })));
        let run = cluster.run();
        cluster.succeed("a");
        ends.iter().for_each(|end| end(&mut cluster, "b"));
        cluster.put(job(json!({ "name": "b", "parents": "a", "same_node_as": "a" })));
        cluster.plan(run, RepeatFrom::Step("b".to_owned()), Some(Version::Current)).unwrap();
        cluster.plan(run, RepeatFrom::Failures, Some(Version::Current)).err()
    });
    let [refusal] = &Vec::from_iter(refusals)[..] else { panic!("a has run on one of two nodes") };
    assert!(refusal.to_string().ends_with("where a has not succeeded: rerun from b"), "{refusal}");
}

#[test]
fn failed_step_that_got_a_list_while_it_was_kept_runs_for_that_list() {
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "a" }, { "name": "b" }] }));
    let run = cluster.run();
    cluster.succeed("a");
    cluster.fail("b");
    cluster.put(json!({ "steps": [{ "name": "a" }, { "name": "b", "for_each": ["eu", "us"] }] }));
    cluster.repeat(run, RepeatFrom::Step("a".to_owned()), Some(Version::Current));
    cluster.succeed("a");
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!(cluster.active(), "b[eu] b[us]");
}

#[test]
fn repeat_obeys_the_concurrency_policy_and_starts_the_children_that_were_blocked() {
    let (mut cluster, run) = Cluster::after_a_bad_night();
    cluster.put(json!({ "name": "child", "parents": ["job"], "tags": { "dc": "1:1" } }));
    let other = cluster.run();
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!(cluster.row(run).outcome, Outcome::Waiting);
    cluster.cancel(other);
    cluster.succeed("stop-db");
    cluster.give("transform[us]", json!({ "file": "" }));
    cluster.succeed("start-db load report stop-db");
    assert_eq!(cluster.variable("child", "DATE"), "2026-12-20");
}
