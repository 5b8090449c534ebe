//! Tests of the nodes that the retries of a run on several nodes get.

use super::reruns::night;
use super::*;

/// Starts a run on the nodes with `dc`, as a plain job or as a step, and returns its nodes.
fn begin(dc: &str, retry_on: &str, has_steps: bool) -> (Cluster, Vec<String>) {
    let mut job =
        json!({ "tags": { "dc": dc }, "retries": 1, "retry_backoff": "1m", "retry_on": retry_on });
    if has_steps {
        job["name"] = json!("job");
        job = json!({ "steps": [job] });
    }
    (job["schedule"], job["concurrency"]) = (json!("0 13 * * *"), json!("forbid"));
    let cluster = night(&[job]);
    let nodes = cluster.busy_nodes();
    (cluster, nodes)
}

/// Returns each of these values of `retry_on` for a plain job and for a step.
fn shapes<const N: usize>(values: [&str; N]) -> impl Iterator<Item = (&str, bool)> {
    values.into_iter().flat_map(|on| [(on, false), (on, true)])
}

fn spare_node(used: &[String]) -> &'static str {
    ["a", "b", "c"].into_iter().find(|node| used.iter().all(|it| it != node)).unwrap()
}

impl Cluster {
    /// Gives the waiting retry a node that has its own execution, as leaders of 0.7.0 did.
    pub(super) fn retry_on_finished(&mut self, node: &str) {
        let retry = self.bench.state.waiting().next().unwrap().id;
        let node = self.bench.nodes.iter().find(|it| it.name.as_str() == node).unwrap();
        let target = Target { id: node.id, name: node.name.clone() };
        self.apply(Command::Place(vec![Placement::on(retry, vec![target])]));
    }

    pub(super) fn busy_nodes(&self) -> Vec<String> {
        let mut nodes = Vec::from_iter(self.running.iter().map(|it| it.1.clone()));
        nodes.sort();
        nodes
    }
}

#[test]
fn retry_stays_on_its_node_if_all_others_have_a_part_of_the_run() {
    for (on, has_steps) in shapes(["other", "any"]) {
        for (dc, failed) in ["1", "1:3"].iter().flat_map(|dc| ["a", "b", "c"].map(|it| (dc, it))) {
            let (mut cluster, nodes) = begin(dc, on, has_steps);
            for node in nodes {
                let outcome = if node == failed { Outcome::Failed } else { Outcome::Succeeded };
                cluster.end_on(&node, outcome);
            }
            cluster.pass(MINUTE * 2);
            assert_eq!(cluster.busy_nodes(), [failed], "{dc} {on} {has_steps}");
        }
    }
}

#[test]
fn retry_waits_for_a_node_without_a_part_of_the_run() {
    for (on, has_steps) in shapes(["same", "other", "any"]) {
        let (mut cluster, nodes) = begin("1:2", on, has_steps);
        cluster.end_on(&nodes[0], Outcome::Succeeded);
        cluster.end_on(&nodes[1], Outcome::Failed);
        cluster.connect(&nodes[1], false);
        cluster.connect(spare_node(&nodes), false);
        cluster.pass(MINUTE * 2);
        assert_eq!(cluster.active(), "", "{on} {has_steps}");
        cluster.connect(spare_node(&nodes), true);
        assert_eq!(cluster.busy_nodes(), [spare_node(&nodes)], "{on} {has_steps}");
    }
}

#[test]
fn retries_that_are_due_together_do_not_share_a_node() {
    for (on, has_steps) in shapes(["same", "other", "any"]) {
        let (mut cluster, nodes) = begin("1:2", on, has_steps);
        for node in &nodes {
            cluster.end_on(node, Outcome::Failed);
            cluster.connect(node, false);
        }
        cluster.pass(MINUTE * 2);
        assert_eq!(cluster.busy_nodes(), [spare_node(&nodes)], "{on} {has_steps}");
    }
}

#[test]
fn retry_leaves_a_node_to_the_retry_that_returns_there() {
    let (mut cluster, nodes) = begin("1:2", "same", false);
    cluster.connect(spare_node(&nodes), false);
    cluster.end_on(&nodes[0], Outcome::Failed);
    cluster.connect(&nodes[0], false);
    cluster.pass(MINUTE / 2);
    cluster.end_on(&nodes[1], Outcome::Failed);
    cluster.pass(MINUTE * 3 / 4);
    assert_eq!(cluster.active(), "");
    cluster.pass(MINUTE / 2);
    assert_eq!(cluster.busy_nodes(), nodes[1..]);
}

#[test]
fn retry_avoids_the_node_of_a_lost_execution_whatever_its_result() {
    for late in [None, Some(Outcome::Succeeded), Some(Outcome::Failed)] {
        let (mut cluster, nodes) = begin("1:2", "other", false);
        let lost = cluster.running.iter().find(|it| it.1 == nodes[0]).unwrap().0.execution;
        cluster.end_on(&nodes[0], Outcome::Lost);
        cluster.pass(MINUTE * 2);
        assert_eq!(cluster.busy_nodes().len(), 2);
        if let Some(outcome) = late {
            let result = RunResult::new(outcome, String::new());
            cluster.apply(Command::Finished { execution: lost, result });
        }
        cluster.end_on(spare_node(&nodes), Outcome::Succeeded);
        cluster.end_on(&nodes[1], Outcome::Failed);
        cluster.pass(MINUTE * 2);
        assert_eq!(cluster.busy_nodes(), nodes[1..], "{late:?}");
    }
}

#[test]
fn retry_without_a_free_node_gives_way_to_the_next_run_and_says_why() {
    let (mut cluster, _) = begin("1:3", "any", false);
    cluster.end_on("a", Outcome::Failed);
    cluster.connect("a", false);
    cluster.succeed("job job");
    let retry = cluster.bench.state.waiting().next().unwrap().id;
    cluster.put(json!({ "schedule": "5 13 * * *", "tags": { "dc": "1:3" }, "retries": 1,
                        "concurrency": "forbid" }));
    cluster.pass(MINUTE * 2);
    cluster.pass(MINUTE * 3 - Duration::from_millis(500));
    let why = "each available node that matches has its own execution in this run";
    assert_eq!(cluster.row(retry).reason, format!("it gave way to another run: {why}"));
}

#[test]
fn rerun_after_moved_retries_repeats_no_work() {
    for has_steps in [false, true] {
        let (mut cluster, nodes) = begin("1:2", "other", has_steps);
        cluster.end_on(&nodes[0], Outcome::Failed);
        cluster.pass(MINUTE * 2);
        cluster.end_on(&nodes[1], Outcome::Failed);
        cluster.pass(MINUTE * 2);
        cluster.end_on(spare_node(&nodes), Outcome::Failed);
        let done = cluster.busy_nodes();
        cluster.succeed("job");
        cluster.rerun(|_| ());
        assert_eq!(
            (&done[..], &cluster.busy_nodes()[..]),
            (&nodes[1..], &nodes[..1]),
            "{has_steps}"
        );
    }
}

#[test]
fn rerun_needs_consent_for_a_node_on_which_a_moved_retry_has_succeeded() {
    let (mut cluster, nodes) = begin("1:2", "other", false);
    cluster.end_on(&nodes[0], Outcome::Failed);
    cluster.end_on(&nodes[1], Outcome::Failed);
    cluster.retry_on_finished(&nodes[1]);
    cluster.pass(MINUTE * 2);
    cluster.end_on(&nodes[1], Outcome::Succeeded);
    cluster.fail("job");
    assert_eq!(cluster.missing(|_| ()).total, 0);
    assert_eq!(cluster.missing(|it| it.allows_repeats = true).total, 1);
}

#[test]
fn rerun_needs_consent_if_the_result_of_a_node_was_deleted_during_the_run() {
    for (last, deleted) in
        [0, 1].into_iter().flat_map(|it| [(it, Outcome::Succeeded), (it, Outcome::Failed)])
    {
        let mut cluster = night(&[json!({ "schedule": "0 13 * * *", "tags": { "dc": "1:2" } })]);
        let nodes = cluster.busy_nodes();
        cluster.end_on(&nodes[1 - last], deleted);
        cluster.apply(Command::ForgetRuns { name: job_name("job") });
        cluster.fail("job");
        let known = if deleted == Outcome::Succeeded { &nodes[last..=last] } else { &[] };
        assert_eq!(cluster.missing(|_| ()).runs[0].nodes, known, "{last} {deleted:?}");
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(cluster.missing(|_| ()).total, 0, "{last} {deleted:?}");
        cluster.rerun(|it| it.includes_lost = true);
        assert_eq!(cluster.busy_nodes().len(), 2, "{last} {deleted:?}");
    }
}

#[test]
fn success_of_one_node_does_not_hide_a_failure_that_was_deleted_during_the_run() {
    for failed in [0, 1] {
        let mut cluster = night(&[json!({ "schedule": "0 13 * * *", "tags": { "dc": "1:2" } })]);
        let nodes = cluster.busy_nodes();
        cluster.end_on(&nodes[failed], Outcome::Failed);
        cluster.apply(Command::ForgetRuns { name: job_name("job") });
        cluster.succeed("job");
        assert_eq!(cluster.reported("job"), crate::verdict::Verdict::Failed, "{failed}");
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(cluster.reported("job"), crate::verdict::Verdict::Unknown, "{failed}");
    }
}

#[test]
fn deleted_results_need_consent_whatever_number_of_nodes_the_job_has_now() {
    for ended in [0, 1, 2] {
        let job = |dc| json!({ "schedule": "0 13 * * *", "tags": { "dc": dc } });
        let mut cluster = night(&[job("1:2")]);
        if let Some(node) = cluster.busy_nodes().get(ended) {
            cluster.end_on(node, Outcome::Failed);
        }
        cluster.apply(Command::ForgetRuns { name: job_name("job") });
        cluster.finish(|_| Outcome::Failed);
        crate::state::tests::forget_accounts(&mut cluster.bench.state);
        assert_eq!(cluster.missing(|_| ()).total, usize::from(ended == 2), "{ended}");
        cluster.put(job("1:1"));
        assert_eq!(cluster.missing(|_| ()).total, usize::from(ended == 2), "{ended}");
    }
}

#[test]
fn second_rerun_continues_the_first_if_that_has_succeeded_on_a_new_node() {
    let mut cluster = night(&[json!({ "schedule": "0 13 * * *", "tags": { "dc": "1:2" } })]);
    let nodes = cluster.busy_nodes();
    cluster.finish(|_| Outcome::Failed);
    cluster.connect(&nodes[0], false);
    cluster.rerun(|_| ());
    cluster.connect(&nodes[0], true);
    cluster.end_on(spare_node(&nodes), Outcome::Succeeded);
    cluster.fail("job");
    cluster.rerun(|_| ());
    assert_eq!(cluster.busy_nodes(), nodes[1..]);
    cluster.succeed("job");
    cluster.assert_repaired();
}

#[test]
fn retry_passes_a_drain_only_if_it_has_no_other_node() {
    for (on, has_steps) in shapes(["same", "other", "any"]) {
        for (dc, has_spare) in [("1:3", false), ("1:2", true)] {
            let (mut cluster, nodes) = begin(dc, on, has_steps);
            cluster.drain(&nodes[0]);
            cluster.end_on(&nodes[0], Outcome::Failed);
            let (state, name) = (&cluster.bench.state, NodeName::new(&nodes[0]).unwrap());
            let is_awaited = state.waiting().any(|it| state.run_needs_node(it, &name));
            assert_eq!(is_awaited, !has_spare, "{dc} {on} {has_steps}");
            cluster.finish(|_| Outcome::Succeeded);
            cluster.pass(MINUTE * 2);
            let expected = if has_spare { spare_node(&nodes) } else { &nodes[0] };
            assert_eq!(cluster.busy_nodes(), [expected], "{dc} {on} {has_steps}");
        }
    }
}
