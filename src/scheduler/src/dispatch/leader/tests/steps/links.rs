//! Steps that run other jobs or wait for them, and `depends_on_past`.

use super::*;
use crate::dispatch::repeats::plan;
use crate::model::backfill::{BackfillOptions, BackfillStatus};
use crate::model::options::steps::CALL_DEPTH_MAX;
use crate::model::workflow_run::RepeatFrom;
use crate::planning::backfills;

pub(super) const SILENCE: &str = "its node did not answer for 60 s";

pub(super) fn call(job: &str) -> Value {
    json!({ "name": "call", "executor": "job", "executor_config": { "job": job } })
}

impl Cluster {
    fn limit_label(&mut self, label: &str) {
        self.apply(Command::Rule(ClusterRule::Limit { label: label.into(), max: Some(1) }));
    }

    pub(super) fn pass_until(&mut self, text: &str) {
        self.pass(time(text).saturating_since(self.bench.now.wall));
    }

    #[track_caller]
    fn has_reason(&self, run: ExecutionId, part: &str) {
        let reason = &self.row(run).reason;
        assert!(reason.contains(part), "{reason}");
    }
}

#[test]
fn called_run_shares_the_place_of_its_caller_and_passes_a_run_that_waits_for_it() {
    let mut step = call("load");
    (step["parents"], step["for_each"]) = (json!(["first"]), json!([1, 2]));
    let labels = json!({ "db": "a" });
    let mut cluster =
        Cluster::new(json!({ "metadata": labels, "steps": [{ "name": "first" }, step] }));
    cluster.put(json!({ "name": "load", "metadata": labels, "tags": { "dc": "1:1" },
                        "schedule": "1 12 * * *", "concurrency": "forbid" }));
    cluster.limit_label("db");
    let run = cluster.run();
    cluster.pass(MINUTE);
    cluster.succeed("first");
    for _ in 0..2 {
        assert_eq!(cluster.active(), "load");
        cluster.succeed("load");
    }
    assert_eq!(cluster.outcome(run), "succeeded: succeeded succeeded");
    assert_eq!(cluster.active(), "load", "its scheduled run follows");
}

#[test]
fn waiting_run_yields_the_place_that_its_dependency_needs_and_takes_it_back() {
    let (labels, tags) = (json!({ "db": "a" }), json!({ "dc": "1:1" }));
    let config = json!({ "job": "load", "timeout": "3m" });
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": config });
    let steps = json!([wait, { "name": "beside" }, { "name": "build", "run_on": "always" }]);
    for (is_called, times_out) in [(false, false), (false, true), (true, false), (true, true)] {
        let own = if is_called { json!([call("inner")]) } else { steps.clone() };
        let mut cluster = Cluster::new(json!({ "metadata": labels, "steps": own }));
        cluster.put(json!({ "name": "inner", "steps": steps }));
        cluster.put(
            json!({ "name": "fetch", "metadata": labels, "tags": tags, "schedule": "1 12 * * *" }),
        );
        cluster.put(json!({ "name": "load", "tags": tags, "parents": ["fetch"] }));
        cluster.limit_label("db");
        cluster.run();
        cluster.pass(MINUTE);
        assert_eq!(cluster.active(), "beside", "a run that works keeps its place");
        cluster.succeed("beside");
        cluster.pass(MINUTE * if times_out { 3 } else { 1 });
        cluster.pass(MINUTE / 2);
        assert_eq!(cluster.active(), "fetch");
        cluster.succeed("fetch load");
        cluster.pass(MINUTE / 4);
        assert_eq!(cluster.active(), "build");
        assert_eq!(Vec::from_iter(cluster.bench.state.limits().iter()), [("db", 1, 1)]);
        cluster.succeed("build");
        assert_eq!(Vec::from_iter(cluster.bench.state.limits().iter()), [("db", 1, 0)]);
    }
}

#[test]
fn failed_call_alerts_once() {
    for (may_fail, jobs, alerted) in
        [(false, "*", "job"), (true, "*", "inner"), (false, "load", "load"), (false, "i*", "inner")]
    {
        let mut step = call("inner");
        step["may_fail"] = json!(may_fail);
        let mut cluster = Cluster::new(json!({ "steps": [step] }));
        cluster.put(json!({ "name": "inner", "steps": [call("load")] }));
        cluster.put(json!({ "name": "load", "tags": { "dc": "1:1" } }));
        let all = &cluster.bench.state.outlet("all").unwrap().rule;
        let (on, jobs) = (vec![Occasion::Failure, Occasion::Recovery], vec![jobs.to_owned()]);
        let rule = Some(Notify { on, jobs, ..Notify::clone(all) }.into());
        cluster.apply(Command::Rule(ClusterRule::Notify { name: "all".into(), rule }));
        cluster.run();
        cluster.fail("load");
        cluster.pass(MINUTE);
        cluster.run();
        cluster.succeed("load");
        let waiting = cluster.bench.state.outlet("all").unwrap().waiting.iter();
        let sent = Vec::from_iter(waiting.map(|it| (it.job.as_str(), it.occasion)));
        assert_eq!(sent, [(alerted, Occasion::Failure), (alerted, Occasion::Recovery)]);
    }
}

#[test]
fn missed_call_alerts_once() {
    for (may_fail, alert) in
        [(false, ("job", Occasion::Failure)), (true, ("load", Occasion::Missed))]
    {
        let mut step = call("load");
        step["may_fail"] = json!(may_fail);
        let mut cluster = Cluster::new(json!({ "steps": [step] }));
        cluster.put(json!({ "name": "load", "node_wait": "1m", "tags": { "dc": "none:1" } }));
        cluster.run();
        (0..3).for_each(|_| cluster.pass(MINUTE));
        let waiting = cluster.bench.state.outlet("all").unwrap().waiting.iter();
        let alerts = waiting.filter(|it| it.occasion != Occasion::Success);
        assert_eq!(Vec::from_iter(alerts.map(|it| (it.job.as_str(), it.occasion))), [alert]);
    }
}

#[test]
fn waiting_run_yields_a_limit_that_is_set_during_its_wait() {
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": { "job": "load" } });
    let mut cluster = Cluster::new(json!({ "metadata": { "db": "a" }, "steps": [wait] }));
    cluster.put(json!({ "name": "load", "metadata": { "db": "a" }, "schedule": "9 12 * * *" }));
    cluster.run();
    cluster.limit_label("db");
    cluster.pass(MINUTE);
    assert_eq!(Vec::from_iter(cluster.bench.state.limits().iter()), [("db", 1, 0)]);
}

#[test]
fn callers_do_not_begin_if_each_needs_the_limit_of_the_other() {
    let caller = |name: &str, label: &str, callee: &str| {
        json!({ "name": name, "schedule": "1 12 * * *", "metadata": { label: "" },
                "steps": [call(callee)] })
    };
    let mut cluster = Cluster::new(caller("job", "a", "b"));
    cluster.put(caller("other", "b", "a"));
    for name in ["a", "b"] {
        cluster.put(json!({ "name": name, "metadata": { name: "" }, "tags": { "dc": "1:1" } }));
        cluster.limit_label(name);
    }
    cluster.pass(MINUTE);
    cluster.succeed("b a");
    assert_eq!(cluster.bench.state.open_count(), 0);
}

#[test]
fn cancel_and_timeout_let_the_called_run_clean_up_first() {
    let mut step = call("inner");
    step["executor_config"]["timeout"] = json!("1m");
    let cleanup = |name: &str| json!({ "name": name, "run_on": "always" });
    let mut cluster = Cluster::new(json!({ "steps": [step, cleanup("outer")] }));
    cluster.put(json!({ "name": "inner", "steps": [{ "name": "work" }, cleanup("inner")] }));
    let run = cluster.run();
    cluster.pass(MINUTE);
    assert_eq!(cluster.active(), "inner");
    cluster.succeed("inner outer");
    cluster.has_reason(run, "step call has failed: timeout after 1m");
    let run = cluster.run();
    cluster.cancel(run);
    assert_eq!(cluster.active(), "inner");
    cluster.cancel(run);
    assert_eq!(cluster.outcome(run), "cancelled: failed blocked");
}

/// Returns a cluster whose job has `steps`, and a process that is lost because its node is silent.
fn silent_process(policy: &str, steps: &Value) -> (Cluster, ExecutionId, ExecutionId) {
    let tags = json!({ "dc": "1:1" });
    let mut cluster = Cluster::new(json!({ "name": "inner", "tags": tags }));
    cluster.put(json!({ "name": "middle", "steps": [call("inner")] }));
    let mut job = json!({ "concurrency": policy, "tags": tags });
    if !steps.is_null() {
        job["steps"] = steps.clone();
    }
    cluster.put(job);
    let run = cluster.run();
    let execution = cluster.running.remove(0).0.execution;
    let result = RunResult::new(Outcome::Lost, SILENCE.to_owned());
    cluster.apply(Command::Finished { execution, result });
    assert_eq!(cluster.row(run).outcome, Outcome::Lost);
    (cluster, run, execution)
}

fn runs_on(cluster: &Cluster, execution: ExecutionId) -> bool {
    cluster.bench.state.live_execution(execution).is_some_and(|it| it.course.cancelled.is_none())
}

#[test]
fn replace_ends_a_lost_process_that_turns_up_before_or_after_the_next_run() {
    let shapes =
        [Value::Null, json!([{ "name": "own" }]), json!([call("inner")]), json!([call("middle")])];
    for (steps, policy) in shapes.iter().flat_map(|it| [(it, "replace"), (it, "allow")]) {
        for is_found_first in [false, true] {
            let (mut cluster, run, execution) = silent_process(policy, steps);
            let reached = cluster.bench.state.unreported_below(run).map(|it| it.id);
            assert_eq!(Vec::from_iter(reached), [execution], "{steps}");
            let found = Command::Started { execution, at: cluster.bench.now.wall };
            if is_found_first {
                cluster.apply(found.clone());
                assert!(runs_on(&cluster, execution), "{steps}");
            }
            cluster.run();
            cluster.apply(found);
            let runs_on = runs_on(&cluster, execution);
            assert_eq!(runs_on, policy == "allow", "{steps} {policy} {is_found_first}");
        }
    }
}

#[test]
fn replace_ends_a_lost_process_that_turns_up_beside_a_rerun_of_its_workflow() {
    let shapes = [json!([{ "name": "own" }]), json!([call("inner")]), json!([call("middle")])];
    for (steps, policy) in shapes.iter().flat_map(|it| [(it, "replace"), (it, "allow")]) {
        let (mut cluster, run, execution) = silent_process(policy, steps);
        cluster.repeat(run, RepeatFrom::Failures, None);
        cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
        assert_eq!(runs_on(&cluster, execution), policy == "allow", "{steps} {policy}");
        let again = cluster.running.last().unwrap().0.execution;
        assert!(again != execution && runs_on(&cluster, again), "{steps} {policy}");
    }
}

#[test]
fn found_process_of_a_call_holds_back_the_next_run_and_the_rerun_of_its_workflow() {
    for (callee, is_rerun) in [("inner", false), ("inner", true), ("middle", false)] {
        for policy in ["allow", "forbid", "queue", "replace"] {
            let (mut cluster, run, execution) = silent_process(policy, &json!([call(callee)]));
            cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
            if is_rerun {
                let round = cluster.plan(run, RepeatFrom::Failures, None).unwrap();
                assert_eq!(cluster.command(round).is_err(), policy == "forbid");
            } else {
                cluster.run();
            }
            let case = format!("{callee} {policy} {is_rerun}");
            assert_eq!(cluster.running.len(), usize::from(policy == "allow"), "{case}");
            let result = RunResult::new(Outcome::Failed, String::new());
            cluster.apply(Command::Finished { execution, result });
            assert_eq!(cluster.running.len(), usize::from(policy != "forbid"), "{case}");
        }
    }
}

#[test]
fn call_of_a_later_run_waits_for_the_found_process_of_an_earlier_one() {
    for (callee, is_rerun) in [("inner", false), ("inner", true), ("middle", false)] {
        for policy in ["allow", "forbid", "queue"] {
            let (mut cluster, run, execution) = silent_process(policy, &json!([call(callee)]));
            let sessions =
                Vec::from_iter(cluster.bench.nodes.iter_mut().map(|it| it.session.take()));
            if is_rerun {
                cluster.repeat(run, RepeatFrom::Failures, None);
            } else {
                cluster.run();
            }
            cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
            cluster.bench.nodes.iter_mut().zip(sessions).for_each(|(it, own)| it.session = own);
            cluster.pass(Duration::from_secs(1));
            let case = format!("{callee} {policy} {is_rerun}");
            assert_eq!(cluster.running.len(), usize::from(policy == "allow"), "{case}");
            let result = RunResult::new(Outcome::Failed, String::new());
            cluster.apply(Command::Finished { execution, result });
            assert_eq!(cluster.running.len(), 1, "{case}");
        }
    }
}

#[test]
fn workflow_reaches_a_lost_process_after_a_rerun_of_the_run_between_them() {
    let (mut cluster, run, execution) = silent_process("replace", &json!([call("middle")]));
    let middle = cluster.bench.state.cancellable(execution).unwrap().caller().unwrap().run;
    let select = Select::One(middle);
    let query = Query { job: job_name("middle"), open: Vec::new(), select };
    let record = cluster.store.page(&query).unwrap().rows.remove(0);
    let round = plan(&cluster.bench.state, &record, &RepeatFrom::Failures, None).unwrap();
    cluster.command(RunCommand::Repeat(round)).unwrap();
    cluster.succeed("inner");
    let reached = cluster.bench.state.unreported_below(run).map(|it| it.id);
    assert_eq!(Vec::from_iter(reached), [execution]);
    cluster.run();
    cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
    assert!(!runs_on(&cluster, execution));
}

#[test]
fn called_job_replaces_its_lost_process_when_its_caller_is_rerun() {
    for steps in [Value::Null, json!([{ "name": "own" }])] {
        let mut inner =
            json!({ "name": "inner", "concurrency": "replace", "tags": { "dc": "1:1" } });
        if !steps.is_null() {
            inner["steps"] = steps.clone();
        }
        let mut cluster = Cluster::new(inner);
        cluster.put(json!({ "steps": [call("inner")] }));
        let run = cluster.run();
        let execution = cluster.running.remove(0).0.execution;
        let result = RunResult::new(Outcome::Lost, SILENCE.to_owned());
        cluster.apply(Command::Finished { execution, result });
        cluster.repeat(run, RepeatFrom::Failures, None);
        assert_eq!(cluster.running.len(), 1, "{steps}");
        cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
        assert!(!runs_on(&cluster, execution), "{steps}");
    }
}

#[test]
fn timeout_and_cancel_of_a_workflow_end_the_lost_process_of_a_call_that_has_ended() {
    let cases = [("inner", "success"), ("middle", "success"), ("inner", "always")];
    for ((callee, run_on), is_timeout) in cases.iter().flat_map(|it| [(*it, false), (*it, true)]) {
        let mut cluster = Cluster::new(json!({ "name": "inner", "tags": { "dc": "1:1" } }));
        cluster.put(json!({ "name": "middle", "steps": [call("inner")] }));
        let mut step = call(callee);
        step["run_on"] = json!(run_on);
        let steps = json!([{ "name": "first" }, step, { "name": "other", "run_on": run_on }]);
        cluster.put(json!({ "timeout": "1m", "steps": steps }));
        let run = cluster.run();
        cluster.succeed("first");
        let execution = cluster.order("inner").0.execution;
        cluster.end("inner", RunResult::new(Outcome::Lost, SILENCE.to_owned()));
        assert_eq!(cluster.active(), "other");
        if is_timeout {
            cluster.pass(MINUTE);
        } else {
            cluster.cancel(run);
        }
        cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
        assert_eq!(runs_on(&cluster, execution), run_on == "always", "{callee} {is_timeout}");
    }
}

#[test]
fn replace_ends_a_lost_call_after_a_retry_and_without_the_history_of_its_callers() {
    for (callee, retries) in [("inner", 0), ("inner", 1), ("middle", 0), ("middle", 1)] {
        for is_cleared in [false, true] {
            let inner = json!({ "name": "inner", "retries": retries, "tags": { "dc": "1:1" } });
            let mut cluster = Cluster::new(inner);
            cluster.put(json!({ "name": "middle", "steps": [call("inner")] }));
            cluster.put(json!({ "concurrency": "replace", "steps": [call(callee)] }));
            let run = cluster.run();
            let execution = cluster.order("inner").0.execution;
            cluster.end("inner", RunResult::new(Outcome::Lost, SILENCE.to_owned()));
            if retries > 0 {
                cluster.pass(MINUTE);
                cluster.succeed("inner");
                assert_eq!(cluster.row(run).outcome, Outcome::Succeeded);
            }
            for name in ["job", "middle"].map(job_name).into_iter().filter(|_| is_cleared) {
                cluster.apply(Command::ForgetRuns { name });
            }
            cluster.run();
            cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
            assert!(!runs_on(&cluster, execution), "{callee} {retries} {is_cleared}");
        }
    }
}

#[test]
fn replace_spares_a_lost_run_that_a_cleanup_has_called() {
    let mut cleanup = call("inner");
    cleanup["run_on"] = json!("always");
    let mut cluster = Cluster::new(json!({ "name": "inner", "tags": { "dc": "1:1" } }));
    cluster.put(json!({ "concurrency": "replace", "steps": [{ "name": "work" }, cleanup] }));
    cluster.run();
    cluster.succeed("work");
    let execution = cluster.running.remove(0).0.execution;
    let result = RunResult::new(Outcome::Lost, SILENCE.to_owned());
    cluster.apply(Command::Finished { execution, result });
    cluster.run();
    cluster.apply(Command::Started { execution, at: cluster.bench.now.wall });
    assert!(runs_on(&cluster, execution));
}

#[test]
fn call_fails_for_a_job_that_is_missing_disabled_more_trusted_deleted_or_too_deep() {
    let mut cluster = Cluster::new(json!({ "confined": true, "steps": [call("j0")] }));
    let others = [
        (json!({ "name": "other" }), "there is no job j0"),
        (json!({ "name": "j0" }), "there is no job j0 that this job may run"),
        (json!({ "name": "j0", "confined": true, "disabled": true }), "is disabled"),
    ];
    for (job, reason) in others {
        cluster.put(job);
        let run = cluster.run();
        cluster.has_reason(run, reason);
    }
    cluster.put(json!({ "name": "j0", "confined": true, "tags": { "dc": "none" } }));
    let run = cluster.run();
    cluster.apply(Command::DeleteJob { name: job_name("j0") });
    cluster.has_reason(run, "the job was deleted");
    for at in 0..=CALL_DEPTH_MAX {
        let steps = [call(&format!("j{}", at + 1))];
        cluster.put(json!({ "name": format!("j{at}"), "confined": true, "steps": steps }));
    }
    let (state, job) = (&cluster.bench.state, cluster.job());
    assert!(state.link_warnings(&job.spec).concat().contains("depth"));
    cluster.run();
    let failures = |at| cluster.bench.state.job(&job_name(&format!("j{at}"))).unwrap().error_count;
    assert_eq!([CALL_DEPTH_MAX - 1, CALL_DEPTH_MAX].map(failures), [1, 0]);
}

#[test]
fn wait_takes_the_run_of_its_own_day_and_outlasts_a_failure() {
    let mut cluster = Cluster::new(json!({ "schedule": "0 5 * * *", "tags": { "dc": "1:1" } }));
    cluster.put(json!({ "name": "report", "schedule": "0 4 * * *", "steps": [
        { "name": "wait", "executor": "wait",
          "executor_config": { "job": "job", "timeout": "3h" } },
        { "name": "send", "parents": ["wait"] },
    ] }));
    cluster.pass_until("2026-12-25T04:00:00Z");
    cluster.pass_until("2026-12-25T05:00:00Z");
    cluster.fail("job");
    cluster.pass(MINUTE);
    cluster.run();
    cluster.succeed("job");
    cluster.pass(MINUTE);
    let reason = &cluster.bench.state.waiting().next().unwrap().reason;
    assert_eq!(reason, "it waits for job job: its run for 2026-12-25T05:00:00Z has failed");
    cluster.ask(&json!({ "for": "2026-12-25" }));
    cluster.succeed("job");
    cluster.pass(MINUTE);
    cluster.succeed("send");
    for at in ["04", "05", "07"] {
        cluster.pass_until(&format!("2026-12-26T{at}:00:00Z"));
    }
    let (_, reason) = cluster.notices().pop().unwrap();
    assert!(reason.contains("timeout after 3h") && reason.ends_with("has not ended"), "{reason}");
}

#[test]
fn depends_on_past_holds_times_back_until_the_earlier_ones_are_made_up() {
    let mut cluster = Cluster::new(json!({
        "schedule": "0 5 * * *", "tags": { "dc": "1:1" }, "concurrency": "forbid",
        "depends_on_past": true, "misfire_grace": "30h",
    }));
    cluster.pass_until("2026-12-25T05:00:00Z");
    cluster.fail("job");
    cluster.pass_until("2026-12-26T05:00:00Z");
    cluster.pass_until("2026-12-27T05:00:00Z");
    assert_eq!(cluster.bench.state.open_count(), 0);
    let early = cluster.ask(&json!({ "for": "2026-12-26" })).first;
    cluster.has_reason(early, "depends_on_past: its run for 2026-12-25T05:00:00Z has failed");
    cluster.ask(&json!({ "for": "2026-12-25" }));
    for day in 25..=27 {
        assert_eq!(cluster.variable("job", "DATE"), format!("2026-12-{day}"));
        cluster.succeed("job");
        cluster.pass(MINUTE);
    }
}

#[test]
fn backfill_with_depends_on_past_runs_in_order_and_stops_at_a_failure() {
    let mut cluster = Cluster::new(
        json!({ "schedule": "0 5 * * *", "tags": { "dc": "1:1" }, "depends_on_past": true }),
    );
    let (from, to) = (time("2026-12-01T00:00:00Z"), time("2026-12-09T00:00:00Z"));
    let options = changed!(BackfillOptions::default(), from = from, to = to, at_once = 3);
    let plan =
        backfills::plan(&cluster.bench.state, &cluster.job(), options, &[], cluster.bench.now.wall);
    cluster.command(RunCommand::Backfill(plan.unwrap().runs)).unwrap();
    cluster.fail("job");
    let status = cluster.bench.state.backfills().next().unwrap().status;
    assert_eq!((cluster.active().as_str(), status), ("", BackfillStatus::Paused));
}

#[test]
fn called_runs_get_a_node_that_was_drained_after_their_caller_began() {
    for inner in [json!({}), json!({ "steps": [{ "name": "start" }] })] {
        let mut step = call("start");
        step["parents"] = json!(["stop"]);
        let mut cluster = Cluster::new(json!({ "steps": [{ "name": "stop" }, step] }));
        cluster.bench.nodes[0].tags.insert("db".to_owned(), "yes".to_owned());
        let mut job = inner;
        (job["name"], job["tags"]) = (json!("start"), json!({ "db": "yes:1" }));
        cluster.put(job);
        let run = cluster.run();
        let node = cluster.drain("a");
        assert!(cluster.bench.state.run_needs_node(&cluster.row(run), &node));
        cluster.succeed("stop");
        assert_eq!(cluster.order("start").1, "a");
        cluster.succeed("start");
        let later = cluster.run();
        assert!(!cluster.bench.state.run_needs_node(&cluster.row(later), &node));
        cluster.succeed("stop");
        assert_eq!(cluster.active(), "");
    }
}

#[test]
fn called_runs_use_the_place_of_their_caller_one_at_a_time() {
    for (max, is_in_step) in [(1, false), (2, false), (1, true)] {
        let (mut step, labels) = (call("load"), json!({ "db": "a" }));
        step["for_each"] = json!([1, 2, 3]);
        let mut cluster = Cluster::new(json!({ "metadata": labels, "steps": [step] }));
        let load = json!({ "name": "load", "metadata": labels, "tags": { "dc": "1:1" } });
        cluster.put(if is_in_step { json!({ "name": "load", "steps": [load] }) } else { load });
        cluster.apply(Command::Rule(ClusterRule::Limit { label: "db".into(), max: Some(max) }));
        let run = cluster.run();
        for left in [3, 2, 1] {
            cluster.pass(MINUTE * 2_000);
            assert_eq!(cluster.running.len(), left.min(max as usize));
            cluster.succeed("load");
        }
        assert_eq!(cluster.outcome(run), "succeeded: succeeded");
    }
}

#[test]
fn limit_that_is_set_during_a_called_run_holds_the_next_items() {
    let (mut step, labels) = (call("load"), json!({ "db": "a" }));
    step["for_each"] = json!([1, 2, 3]);
    let mut cluster = Cluster::new(json!({ "metadata": labels, "steps": [step] }));
    cluster.put(json!({ "name": "load", "metadata": labels, "tags": { "dc": "1:1" } }));
    cluster.limit_label("db=a");
    let run = cluster.run();
    cluster.pass(MINUTE);
    cluster.limit_label("db");
    cluster.apply(Command::Rule(ClusterRule::Limit { label: "db=a".into(), max: None }));
    for _ in 0..3 {
        cluster.pass(MINUTE);
        assert_eq!(cluster.running.len(), 1);
        cluster.succeed("load");
    }
    assert_eq!(cluster.outcome(run), "succeeded: succeeded");
}

#[test]
fn only_a_pause_that_spares_the_caller_holds_a_called_run() {
    use crate::model::pause_scope::Scope;
    for (scope, active) in [(Scope::Cluster, "start"), (Scope::Job(job_name("start")), "")] {
        let mut step = call("start");
        step["run_on"] = json!("always");
        let mut cluster = Cluster::new(json!({ "steps": [{ "name": "stop" }, step] }));
        cluster.put(json!({ "name": "start", "tags": { "dc": "1:1" } }));
        cluster.run();
        let pause = ClusterRule::Pause { scope, reason: String::new(), allows_edits: true };
        cluster.apply(Command::Rule(pause));
        cluster.succeed("stop");
        assert_eq!(cluster.active(), active);
    }
}

#[test]
fn called_job_recovers_only_with_its_last_item() {
    let mut step = call("load");
    step["for_each"] = json!([1, 2, 3]);
    let mut cluster = Cluster::new(json!({ "steps": [step] }));
    cluster.put(json!({ "name": "load", "tags": { "dc": "1:1" } }));
    let has_recovered =
        |it: &Cluster| it.bench.state.problems_of(&job_name("load"))[0].recovered_at.is_some();
    let run = cluster.run();
    (0..2).for_each(|_| cluster.fail("load"));
    cluster.succeed("load");
    cluster.repeat(run, Default::default(), None);
    for _ in 0..2 {
        assert!(!has_recovered(&cluster));
        cluster.succeed("load");
    }
    assert!(has_recovered(&cluster));
}

#[test]
fn approval_in_a_called_job_ends_with_the_timeout_of_its_caller() {
    let mut cluster = Cluster::new(json!({ "timeout": "1m", "steps": [call("inner")] }));
    cluster.put(json!({ "name": "inner", "steps": [{ "name": "ask", "executor": "approval" }] }));
    cluster.run();
    let state = &cluster.bench.state;
    let approval = state.waiting().find(|it| it.is_approval()).unwrap();
    assert_eq!(state.approval_deadline(approval), cluster.bench.now.wall + MINUTE);
}

#[test]
fn step_waits_until_there_are_places_for_itself_and_for_its_run() {
    let (labels, tags) = (json!({ "db": "a" }), json!({ "dc": "1:1" }));
    let config = json!({ "job": "load", "timeout": "2m" });
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": config });
    let build = json!({ "name": "build", "run_on": "always", "metadata": labels });
    let mut cluster = Cluster::new(json!({ "steps": [wait, build] }));
    cluster.put(json!({ "name": "load", "metadata": labels, "schedule": "9 12 * * *" }));
    cluster.put(
        json!({ "name": "other", "metadata": labels, "tags": tags, "schedule": "1 12 * * *" }),
    );
    cluster.run();
    // The active run now counts for the label of its job, and its old step for the same one.
    cluster.put(json!({ "metadata": labels, "tags": tags }));
    cluster.apply(Command::Rule(ClusterRule::Limit { label: "db".into(), max: Some(2) }));
    (0..5).for_each(|_| cluster.pass(MINUTE / 2));
    assert_eq!(cluster.active(), "other");
    cluster.succeed("other");
    cluster.pass(MINUTE / 4);
    assert_eq!(cluster.active(), "build");
    assert_eq!(Vec::from_iter(cluster.bench.state.limits().iter()), [("db", 2, 2)]);
}
