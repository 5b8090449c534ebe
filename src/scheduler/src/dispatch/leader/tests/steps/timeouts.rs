//! Tests of the `timeout` of a workflow.

use super::*;
use crate::dispatch::repeats;
use crate::model::workflow_run::RepeatFrom;

fn limited(timeout: &str) -> Value {
    json!({ "timeout": timeout, "retries": 2, "steps": [
        { "name": "work" },
        { "name": "ask", "executor": "approval" },
        { "name": "next", "parents": ["work"], "run_on": "completion" },
        { "name": "clean", "run_on": "always" },
    ] })
}

#[test]
fn timeout_stops_the_steps_runs_the_cleanup_and_fails_the_run() {
    let mut cluster = Cluster::new(limited("10min"));
    let run = cluster.run();
    cluster.put(limited("1min"));
    cluster.pass(MINUTE * 9);
    assert_eq!(cluster.active(), "work");
    cluster.pass(MINUTE);
    assert_eq!((&*cluster.active(), cluster.variable("clean", "OUTCOME")), ("clean", "failed"));
    cluster.pass(MINUTE * 20);
    cluster.cancel(run);
    cluster.succeed("clean");
    assert_eq!(cluster.outcome(run), "failed: failed failed blocked succeeded");
    let reason = "the run timed out after 10m0s in step work".to_owned();
    assert_eq!(cluster.notices().last(), Some(&(Occasion::Failure, reason)));

    let again = repeats::plan(&cluster.bench.state, &cluster.row(run), &RepeatFrom::Failures, None);
    cluster.command(RunCommand::Repeat(again.unwrap())).unwrap();
    assert_eq!(cluster.active(), "work");
    cluster.pass(MINUTE);
    assert_eq!(cluster.active(), "clean", "a rerun has the present timeout");
}

#[test]
fn result_that_arrives_after_the_timeout_starts_nothing_but_counts() {
    for (steps, outcome) in [
        (json!([{ "name": "a" }]), "succeeded: succeeded"),
        (json!([{ "name": "a" }, { "name": "b", "parents": "a" }]), "failed: succeeded blocked"),
    ] {
        let mut cluster = Cluster::new(json!({ "timeout": "1min", "steps": steps }));
        let run = cluster.run();
        cluster.bench.pass(MINUTE);
        cluster.succeed("a");
        assert_eq!(cluster.outcome(run), outcome);
    }
}

#[test]
fn failure_that_arrives_after_the_timeout_is_not_retried() {
    let mut cluster = Cluster::new(limited("1min"));
    let run = cluster.run();
    cluster.bench.pass(MINUTE);
    cluster.fail("work");
    cluster.succeed("clean");
    let reason = cluster.row(run).reason.clone();
    assert!(reason.starts_with("the run timed out") && reason.ends_with("exit code 1"), "{reason}");
}
