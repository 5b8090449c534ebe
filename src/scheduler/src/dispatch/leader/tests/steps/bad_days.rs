//! Tests of workflows beside lost nodes, drains and full limits.

use super::*;
use crate::model::nodes::{NodeChange, NodeNews, NodeProfile};
use crate::model::workflow_run::{DoneMark, RepeatFrom};
use crate::state::admission::AdmissionView;

impl Cluster {
    /// Records a process as lost. It can still report its result.
    fn lose(&mut self, name: &str) {
        let (execution, reason) = (self.order(name).0.execution, "no answer".to_owned());
        self.apply(Command::Finished { execution, result: RunResult::new(Outcome::Lost, reason) });
    }

    fn limit_to_one(&mut self, label: &str) {
        self.apply(Command::Rule(ClusterRule::Limit { label: label.to_owned(), max: Some(1) }));
    }

    pub(super) fn drain(&mut self, name: &str) -> NodeName {
        let (mut news, name) = (NodeNews::default(), NodeName::new(name).unwrap());
        for node in &mut self.bench.nodes {
            let mut profile = NodeProfile::new(node.name.clone(), node.id);
            profile.tags = node.tags.clone();
            news.described.push(Arc::new(profile));
            node.limits.is_drained |= node.name == name;
        }
        self.record(Command::Nodes(Box::new(news)));
        let drain = NodeChange::Drain { lasts: None, reason: String::new() };
        self.apply(Command::Node(name.clone(), drain));
        self.pass(MINUTE);
        name
    }
}

fn payment() -> Value {
    let config = json!({ "command": "mail ${result:pay.id}" });
    json!({ "steps": [
        { "name": "pay", "results": "id" },
        { "name": "mail", "parents": "pay", "same_node_as": "pay", "executor_config": config },
    ] })
}

#[test]
fn each_time_counts_once_for_the_failures_in_a_row() {
    let mut cluster = Cluster::new(json!({ "tags": { "dc": "1:1" } }));
    for (day, is_good, count) in
        [(2, false, 1), (2, false, 1), (3, false, 2), (1, true, 2), (3, true, 0)]
    {
        cluster.ask(&json!({ "for": format!("2026-12-0{day}") }));
        if is_good {
            cluster.succeed("job")
        } else {
            cluster.fail("job")
        }
        assert_eq!(cluster.job().recent.failed_in_row, count, "{day}");
    }
}

#[test]
fn run_whose_start_is_known_only_from_a_late_result_reports_its_start() {
    let steps = json!([{ "name": "pay" }, { "name": "pack" }]);
    let mut cluster = Cluster::new(json!({ "tags": { "dc": "1:1" }, "steps": steps }));
    let mut rule = Notify::clone(&cluster.bench.state.outlet("all").unwrap().rule);
    rule.on = vec![Occasion::Start];
    let (name, rule) = ("all".to_owned(), Some(rule.into()));
    cluster.apply(Command::Rule(ClusterRule::Notify { name, rule }));
    let (job, now) = (cluster.job(), cluster.bench.now.wall);
    let claim = cluster.bench.leader.claim_manual(now, &job, &cluster.bench.nodes).unwrap();
    cluster.record(Command::Claim(vec![claim]));
    for _ in 0..2 {
        let placements = cluster.bench.step().placements;
        cluster.record(Command::Place(placements));
        cluster.bench.leader.on_placed();
    }
    let execution = cluster.bench.state.open().find(|it| it.node.is_some()).unwrap().id;
    for (outcome, starts) in [(Outcome::Lost, 0), (Outcome::Succeeded, 1)] {
        let result = RunResult::new(outcome, String::new());
        cluster.record(Command::Finished { execution, result });
        assert_eq!(cluster.notices().len(), starts);
    }
}

#[test]
fn late_success_corrects_the_ended_run_and_a_repeat_continues_behind_it() {
    let mut cluster = Cluster::new(payment());
    let run = cluster.run();
    cluster.lose("pay");
    assert_eq!(cluster.outcome(run), "lost: failed blocked");
    let stale = cluster.plan(run, RepeatFrom::Failures, None).unwrap();
    cluster.give("pay", json!({ "id": 7 }));
    assert_eq!(cluster.outcome(run), "failed: succeeded blocked");
    assert_eq!(cluster.command(stale), Err(Reject::Changed), "it would pay twice");
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!(cluster.variable("mail", "IN_ID"), "7");
    cluster.lose("mail");
    cluster.succeed("mail");
    assert_eq!(cluster.outcome(run), "succeeded: succeeded succeeded");
    assert!(!cluster.bench.state.awaits_end(run), "the run is still remembered");
}

#[test]
fn late_success_counts_for_a_repeat_that_has_not_reached_its_step() {
    let mut cluster = Cluster::new(json!({ "steps": [
        { "name": "up" }, { "name": "pay", "parents": "up" },
        { "name": "down", "run_on": "always", "undoes": "up" },
    ] }));
    let run = cluster.run();
    cluster.succeed("up");
    cluster.lose("pay");
    cluster.succeed("down");
    cluster.repeat(run, RepeatFrom::Failures, None);
    cluster.succeed("pay up");
    assert_eq!(cluster.active(), "down");
}

#[test]
fn late_result_of_an_earlier_round_is_not_the_start_of_a_repeat() {
    let steps = json!([{ "name": "pay" }, { "name": "mail" }]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    let run = cluster.run();
    cluster.succeed("pay");
    cluster.lose("mail");
    cluster.bench.nodes.iter_mut().for_each(|node| node.session = None);
    cluster.repeat(run, RepeatFrom::Step("pay".to_owned()), None);
    cluster.fail("mail");
    let start = cluster.bench.state.open_execution(run).unwrap().work_start().unwrap();
    assert_eq!(start.latest, None);
}

#[test]
fn late_success_beside_a_real_failure_does_not_count_the_run_again() {
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "a" }, { "name": "b" }] }));
    let run = cluster.run();
    cluster.lose("a");
    cluster.fail("b");
    let before = (cluster.job(), cluster.notices());
    cluster.succeed("a");
    assert_eq!(cluster.outcome(run), "failed: succeeded failed");
    assert_eq!((cluster.job(), cluster.notices()), before);
}

#[test]
fn rerun_stays_a_rerun_after_a_late_result() {
    let steps = json!([{ "name": "a" }, { "name": "b" }]);
    let mut cluster = Cluster::new(json!({ "schedule": "@daily", "steps": steps }));
    let run = cluster.ask(&json!({ "for": "2026-12-20" })).first;
    cluster.lose("a");
    cluster.fail("b");
    cluster.succeed("a");
    assert_eq!(cluster.outcome(run), "failed: succeeded failed");
    assert!(cluster.row(run).course.is_kept_as_rerun);
}

#[test]
fn late_success_does_not_hide_a_rollback() {
    let refund =
        json!({ "name": "refund", "parents": "pay", "run_on": "failure", "undoes": "pay" });
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "pay" }, refund] }));
    let run = cluster.run();
    cluster.lose("pay");
    cluster.succeed("refund pay");
    assert_eq!(cluster.outcome(run), "failed: succeeded succeeded");
    cluster.repeat(run, RepeatFrom::Failures, None);
    cluster.succeed("pay");
    assert_eq!(cluster.outcome(run), "succeeded: succeeded left_out");
}

#[test]
fn marked_step_passes_on_its_node_and_the_given_results() {
    let mut cluster = Cluster::new(payment());
    let run = cluster.run();
    let node = cluster.order("pay").1.clone();
    cluster.fail("pay");
    let mark = |step: &str, results| {
        RepeatFrom::Done(DoneMark::new(step.into(), "ann".into(), "cash".into(), values(&results)))
    };
    for (step, results, why) in [
        ("pay", json!({}), "give it a value"),
        ("pay", json!({ "other": 1 }), "no result \"other\""),
        ("mail", json!({}), "it has not failed"),
    ] {
        let error = cluster.plan(run, mark(step, results), None).unwrap_err().to_string();
        assert!(error.ends_with(why), "{error}");
    }
    cluster.repeat(run, mark("pay", json!({ "id": 7 })), None);
    assert_eq!((cluster.variable("mail", "IN_ID"), &cluster.order("mail").1), ("7", &node));
    cluster.fail("mail");
    cluster.repeat(run, mark("mail", json!({})), None);
    assert_eq!(cluster.outcome(run), "succeeded: succeeded succeeded");
    let rows = cluster.page(Select::StepsOf { run, skip: 0, limit: 99 }).rows;
    assert_eq!(rows.iter().filter(|it| it.reason == "marked as done by ann: cash").count(), 2);
}

#[test]
fn repeat_runs_a_step_only_on_the_node_that_failed() {
    let all = json!({ "name": "all", "tags": { "dc": "1" }, "results": "n" });
    let mut cluster = Cluster::new(json!({ "steps": [all, { "name": "sum", "parents": "all" }] }));
    let run = cluster.run();
    cluster.give("all", json!({ "n": 1 }));
    cluster.fail("all");
    cluster.give("all", json!({ "n": 3 }));
    cluster.repeat(run, RepeatFrom::Failures, None);
    assert_eq!((&*cluster.active(), &*cluster.order("all").1), ("all", "b"));
    cluster.give("all", json!({ "n": 2 }));
    assert_eq!(cluster.variable("sum", "IN_N"), "[1,2,3]");
}

#[test]
fn run_shows_the_error_of_its_step_from_far_up_in_the_output() {
    let mut cluster = Cluster::new(payment());
    let run = cluster.run();
    let output = format!("error: quota exceeded\n{}", "cleaning up\n".repeat(500));
    let failed = RunResult::new(Outcome::Failed, "exit code 3".to_owned());
    cluster.end("pay", RunResult { output, exit_code: Some(3), ..failed });
    let execution = cluster.row(run);
    assert_eq!((&*execution.error_line(), execution.exit_code), ("error: quota exceeded", Some(3)));
    assert!(execution.output.contains("quota exceeded") && execution.output.len() < 2_500);
}

#[test]
fn drained_node_serves_only_the_runs_that_had_begun_and_need_it() {
    let mut cluster = Cluster::new(json!({ "steps": [
        { "name": "stop", "tags": { "db": "yes:1" } },
        { "name": "copy", "parents": "stop", "same_node_as": "stop" },
        { "name": "start", "parents": "copy", "tags": { "db": "yes:1" } },
        { "name": "mail", "parents": "start" },
    ] }));
    cluster.bench.nodes[0].tags.insert("db".to_owned(), "yes".to_owned());
    let run = cluster.run();
    let node = cluster.drain("a");
    assert!(cluster.bench.state.run_needs_node(&cluster.row(run), &node));
    let later = cluster.run();
    cluster.succeed("stop copy start");
    assert!(!cluster.bench.state.run_needs_node(&cluster.row(run), &node));
    assert_ne!(cluster.order("mail").1, "a");
    cluster.succeed("mail");
    cluster.repeat(run, RepeatFrom::Step("copy".to_owned()), None);
    assert_eq!((&*cluster.active(), cluster.row(later).outcome), ("", Outcome::Waiting));
    let mut view = AdmissionView::new(&cluster.bench.state, cluster.bench.now.wall);
    let reason = view.reason(&cluster.row(run)).unwrap();
    assert!(reason.starts_with("step copy: it waits") && reason.contains("drained"), "{reason}");
}

#[test]
fn items_wait_for_each_other_beyond_the_misfire_grace() {
    let step = json!({ "name": "a", "for_each": [1, 2, 3], "metadata": { "db": "x" } });
    let mut cluster = Cluster::new(json!({ "misfire_grace": "1m", "steps": [step] }));
    cluster.limit_to_one("db");
    let run = cluster.run();
    for item in ["a[1]", "a[2]", "a[3]"] {
        cluster.pass(MINUTE * 2);
        cluster.succeed(item);
    }
    assert_eq!(cluster.outcome(run), "succeeded: succeeded");
}

#[test]
fn workflow_that_would_close_a_cycle_of_limits_begins_later() {
    let mut cluster = Cluster::new(json!({}));
    for (holds, needs) in [("x", "y"), ("y", "z"), ("z", "x")] {
        let late = json!({ "name": "late", "parents": holds, "metadata": { needs: "1" } });
        cluster.limit_to_one(holds);
        cluster.put(json!({ "metadata": { holds: "1" }, "steps": [{ "name": holds }, late] }));
        cluster.run();
    }
    assert_eq!(cluster.active(), "x y");
    cluster.succeed("x y late late z late");
    assert_eq!(cluster.job().success_count, 3);
}

#[test]
fn forced_workflow_exceeds_a_limit_but_closes_no_cycle() {
    let mut cluster = Cluster::new(json!({}));
    for (holds, needs) in [("x", "y"), ("x", "y"), ("y", "x")] {
        let late = json!({ "name": "late", "parents": holds, "metadata": { needs: "1" } });
        cluster.limit_to_one(holds);
        cluster.limit_to_one(needs);
        cluster.put(json!({ "metadata": { holds: "1" }, "steps": [{ "name": holds }, late] }));
        cluster.ask(&json!({ "force": true }));
    }
    assert_eq!(cluster.active(), "x x");
    cluster.succeed("x x late late y late");
    assert_eq!(cluster.job().success_count, 3);
}

#[test]
fn cancelled_run_is_no_success_while_an_optional_step_is_lost() {
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "a", "may_fail": true }] }));
    let run = cluster.run();
    cluster.record(Command::Cancel { execution: run, reason: "no need".to_owned() });
    cluster.lose("a");
    assert_eq!(cluster.row(run).outcome, Outcome::Lost);
    cluster.fail("a");
    assert_eq!(cluster.row(run).outcome, Outcome::Cancelled);
}

#[test]
fn cleanup_sees_a_success_only_if_the_run_has_succeeded() {
    let ends: [fn(&mut Cluster, &str); 3] = [Cluster::succeed, Cluster::fail, Cluster::lose];
    let steps = json!([{ "name": "a", "may_fail": true }, { "name": "z", "run_on": "always" }]);
    for (is_cancelled, end) in [false, true].into_iter().flat_map(|it| ends.map(|end| (it, end))) {
        let mut cluster = Cluster::new(json!({ "steps": steps }));
        let run = cluster.run();
        if is_cancelled {
            cluster.record(Command::Cancel { execution: run, reason: "no need".to_owned() });
        }
        end(&mut cluster, "a");
        let passed = cluster.variable("z", "OUTCOME").to_owned();
        cluster.succeed("z");
        let outcome = cluster.row(run).outcome;
        assert_eq!(passed == "succeeded", outcome == Outcome::Succeeded, "{passed}, {outcome:?}");
    }
}

#[test]
fn tolerated_failure_of_one_item_does_not_hide_the_stop_of_the_others() {
    let succeed: fn(&mut Cluster, &str) = Cluster::succeed;
    let outcomes =
        [(2, succeed), (3, succeed), (2, Cluster::fail), (2, Cluster::lose)].map(|(count, end)| {
            let items = &["x", "y", "z"][..count];
            let step = json!({ "name": "a", "may_fail": true, "for_each": items, "at_once": 1 });
            let mut cluster = Cluster::new(json!({ "steps": [step] }));
            let run = cluster.run();
            cluster.fail("a[x]");
            cluster.record(Command::Cancel { execution: run, reason: "no need".to_owned() });
            end(&mut cluster, "a[y]");
            cluster.row(run).outcome
        });
    assert_eq!(
        outcomes,
        [Outcome::Succeeded, Outcome::Cancelled, Outcome::Cancelled, Outcome::Lost]
    );
}

#[test]
fn only_a_second_cancel_reaches_a_lost_cleanup() {
    let cleanup = |name: &str| json!({ "name": name, "run_on": "always" });
    let steps = json!([{ "name": "work" }, cleanup("start"), cleanup("mail")]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    let run = cluster.run();
    cluster.succeed("work");
    let lost = cluster.order("start").0.execution;
    let result = RunResult::new(Outcome::Lost, "its node did not answer for 60 s".to_owned());
    cluster.record(Command::Finished { execution: lost, result });
    for is_second in [false, true] {
        cluster.record(Command::Cancel { execution: run, reason: "no need".to_owned() });
        let execution = cluster.bench.state.cancellable(lost).unwrap();
        assert_eq!(execution.course.cancelled.is_some(), is_second);
    }
}

#[test]
fn retry_without_a_node_does_not_give_way_to_a_forced_run() {
    let step = json!({ "name": "a", "retries": 1, "tags": { "db": "yes" } });
    let mut cluster = Cluster::new(json!({ "metadata": { "db": "x" }, "steps": [step] }));
    cluster.bench.nodes[0].tags.insert("db".to_owned(), "yes".to_owned());
    cluster.limit_to_one("db");
    let run = cluster.run();
    cluster.bench.nodes[0].session = None;
    cluster.lose("a");
    (0..2).for_each(|_| cluster.pass(MINUTE));
    assert_eq!(cluster.row(run).outcome, Outcome::Running);
    let (job, revision, due) = (job_name("job"), cluster.job().revision, cluster.bench.now.wall);
    let (trigger, plan) = (Trigger::Manual, Plan::Force(Vec::new()));
    cluster.apply(Command::Claim(vec![Claim { job, revision, trigger, due, next: None, plan }]));
    assert_eq!(cluster.row(run).outcome, Outcome::Running);
}

#[test]
fn cancel_of_a_repeat_with_other_steps_ends_a_lost_step_and_spares_a_lost_cleanup() {
    use crate::dispatch::repeats::Version;
    let steps = json!([{ "name": "tidy", "run_on": "always" }, { "name": "work" }]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    let run = cluster.run();
    let lost = ["work", "tidy"].map(|name| {
        let execution = cluster.order(name).0.execution;
        let result = RunResult::new(Outcome::Lost, "its node did not answer for 60 s".to_owned());
        cluster.end(name, result);
        execution
    });
    cluster.put(json!({ "steps": [{ "name": "new" }, { "name": "last", "run_on": "always" }] }));
    cluster.repeat(run, RepeatFrom::Start, Some(Version::Current));
    cluster.cancel(run);
    let state = &cluster.bench.state;
    let is_cancelled = lost.map(|id| state.cancellable(id).unwrap().course.cancelled.is_some());
    assert_eq!(is_cancelled, [true, false]);
}

#[test]
fn start_with_a_wrong_date_ends_no_drain_and_forgets_no_request() {
    let mut cluster = Cluster::new(json!({ "tags": { "dc": "1:1" } }));
    let (name, right) = (cluster.drain("a"), cluster.bench.now.wall);
    let drain = NodeChange::Drain { lasts: Some(MINUTE), reason: String::new() };
    cluster.record(Command::Node(name.clone(), drain));
    let run = cluster.ask(&json!({ "id": "first" })).first;
    cluster.bench.now.wall = right + MINUTE * 500_000;
    let (id, boot, role) = (NodeId(99), crate::id::Boot(1), crate::state::command::Role::Server);
    cluster.record(Command::Admit { name: NodeName::new("s").unwrap(), id, boot, role });
    cluster.record(Command::Nodes(Box::default()));
    cluster.ask(&json!({ "id": "second" }));
    cluster.record(Command::SetClock { to: right });
    cluster.bench.now.wall = right;
    let drain = cluster.bench.state.known_node(&name).unwrap().drain.as_ref();
    assert_eq!(drain.and_then(|it| it.until), Some(right + MINUTE));
    assert_eq!(cluster.ask(&json!({ "id": "first" })).first, run);
}
