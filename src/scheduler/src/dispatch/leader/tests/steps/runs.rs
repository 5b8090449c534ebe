//! Tests of single runs of workflows.

use super::*;
use crate::model::pause_scope::Scope;
use crate::state::command_result::Fate;

const HOUR: Duration = Duration::from_secs(3_600);

#[test]
fn pipeline_passes_its_time_and_results_from_step_to_step() {
    let mut cluster = Cluster::new(nightly());
    cluster.pass(HOUR * 27 / 2);
    assert_eq!(cluster.active(), "start-db extract");
    let run = cluster.variable("extract", "RUN").parse().unwrap();
    assert_eq!(cluster.order("extract").0.time, "2026-12-25T02:30:00+01:00");
    assert_eq!(cluster.variable("extract", "PREVIOUS_TIME"), "2026-12-24T02:30:00+01:00");
    cluster.give("extract", json!({ "rows": "42", "url": "${secret:a}", "other": 1 }));
    assert_eq!(cluster.active(), "start-db transform[eu] transform[us]");
    assert_eq!(cluster.order("transform[us]").0.run.values["${result:extract.url}"], "${secret:a}");
    assert_eq!(["IN_ROWS", "IN_OTHER"].map(|it| cluster.variable("transform[us]", it)), ["42", ""]);
    for region in ["us", "asia", "eu"] {
        cluster.give(&format!("transform[{region}]"), json!({ "file": region }));
    }
    cluster.pass(HOUR * 23);
    cluster.succeed("start-db");
    let values = &cluster.order("load").0.run.values;
    assert_eq!(values["${result:transform.file}"], r#"["eu","us","asia"]"#);
    assert_eq!(values["${run:date}"], "2026-12-25");
    cluster.succeed("load");
    cluster.fail("report");
    assert_eq!(cluster.variable("stop-db", "OUTCOME"), "succeeded");
    cluster.succeed("stop-db");
    let steps = "succeeded succeeded succeeded left_out succeeded failed succeeded";
    assert_eq!(cluster.outcome(run), format!("succeeded: {steps}"));
    assert_eq!(cluster.page(Select::StepsOf { run, skip: 0, limit: 99 }).total, 9);
    assert_eq!((cluster.job().success_count, cluster.job().error_count), (1, 0));
    assert_eq!(cluster.notices(), [(Occasion::Success, String::new())]);
}

#[test]
fn cleanup_does_not_hide_a_failure_and_a_missing_result_is_one() {
    let mut cluster = Cluster::new(nightly());
    let run = cluster.run();
    cluster.succeed("start-db");
    cluster.give("extract", json!({ "rows": 1 }));
    assert_eq!(cluster.variable("stop-db", "OUTCOME"), "failed");
    cluster.succeed("stop-db");
    assert_eq!(
        cluster.outcome(run),
        "failed: succeeded failed blocked blocked blocked blocked succeeded"
    );
    let reason = "step extract has failed: it has not given its result url".to_owned();
    assert_eq!(cluster.notices(), [(Occasion::Failure, reason)]);
}

#[test]
fn reader_of_a_step_that_was_left_out_fails_unless_it_has_a_default() {
    let reader = |name: &str, reference: &str| {
        json!({ "name": name, "parents": "a", "run_on": "completion",
                "executor_config": { "command": reference } })
    };
    let a = json!({ "name": "a", "results": ["n"], "if": { "param": "on", "is": true } });
    let steps = [a, reader("b", "x ${result:a.n}"), reader("c", "x ${result:a.n|json|or=0}")];
    let mut cluster = Cluster::new(json!({ "params": { "on": false }, "steps": steps }));
    let run = cluster.run();
    assert_eq!(cluster.order("c").0.run.values["${result:a.n|json|or=0}"], "0");
    cluster.succeed("c");
    assert_eq!(
        cluster.row(run).reason,
        "step b has failed: the result a.n is missing: a was left out"
    );
}

#[test]
fn cancel_runs_the_cleanup_and_a_second_one_ends_it() {
    let mut cluster = Cluster::new(nightly());
    let run = cluster.run();
    cluster.give("extract", json!({ "rows": 1, "url": "" }));
    assert_eq!(
        cluster.apply(Command::DeleteJob { name: job_name("job") }),
        Applied::Rejected(Reject::RunIsActive)
    );
    cluster.cancel(run);
    assert_eq!(
        (cluster.active().as_str(), cluster.variable("stop-db", "OUTCOME")),
        ("stop-db", "cancelled")
    );
    cluster.cancel(run);
    assert_eq!(
        cluster.outcome(run),
        "cancelled: failed succeeded failed blocked blocked blocked failed"
    );
    assert_eq!((cluster.bench.state.open_count(), cluster.notices()), (0, Vec::new()));
}

#[test]
fn approval_waits_for_a_decision_and_fails_at_its_timeout() {
    for verdict in [Some(true), Some(false), None] {
        let mut cluster = Cluster::new(nightly());
        let run = cluster.ask(&json!({ "params": { "mode": "full" } })).first;
        cluster.transform("");
        cluster.pass(HOUR * 7);
        assert_eq!(cluster.notices(), [(Occasion::Approval, "step confirm: Replace?".into())]);
        let execution = cluster.bench.state.waiting().find(|it| it.is_approval()).unwrap().id;
        let decide = |is_approved| RunCommand::Approve {
            job: job_name("job"),
            execution,
            is_approved,
            reason: String::new(),
        };
        match verdict {
            Some(is_approved) => cluster.command(decide(is_approved)).unwrap(),
            None => cluster.pass(HOUR),
        }
        assert_eq!(cluster.command(decide(true)), Err(Reject::Ended));
        assert_eq!(cluster.active(), if verdict == Some(true) { "load" } else { "stop-db" });
        assert!(cluster.outcome(run).starts_with("running"));
    }
}

#[test]
fn concurrency_pause_and_change_apply_to_whole_runs() {
    let job = |policy: &str, second: &str| {
        json!({ "concurrency": policy, "steps": [
            { "name": "a" }, { "name": second, "parents": "a" },
            { "name": "z", "run_on": "always" },
        ] })
    };
    let mut cluster = Cluster::new(job("queue", "b"));
    let [_, second] = [cluster.run(), cluster.run()];
    cluster.put(job("queue", "new"));
    let scope = Scope::Job(job_name("job"));
    cluster.apply(Command::Rule(ClusterRule::Pause {
        scope: scope.clone(),
        reason: String::new(),
        allows_edits: true,
    }));
    cluster.succeed("a b z");
    assert_eq!(cluster.outcome(second), "waiting: ");
    cluster.ask(&json!({ "force": true }));
    cluster.succeed("a new z");
    cluster.apply(Command::Rule(ClusterRule::Resume { scope }));
    cluster.put(job("replace", "new"));
    let [third, fourth] = [cluster.run(), cluster.run()];
    assert_eq!(cluster.active(), "z", "a later run does not end the cleanup");
    cluster.succeed("z a new z");
    let outcomes = [second, third, fourth].map(|run| cluster.row(run).outcome);
    assert_eq!(outcomes, [Outcome::Cancelled, Outcome::Cancelled, Outcome::Succeeded]);
}

#[test]
fn label_of_a_step_takes_a_place_for_each_element() {
    let step = json!({ "name": "a", "for_each": [1, 2, 3], "metadata": { "db": "" } });
    let mut cluster = Cluster::new(json!({ "concurrency": "forbid", "steps": [step] }));
    let limit = |max| Command::Rule(ClusterRule::Limit { label: "db".to_owned(), max });
    cluster.apply(limit(Some(1)));
    cluster.run();
    cluster.succeed("a[1]");
    assert_eq!(cluster.active(), "a[2]");
    cluster.apply(limit(None));
    assert_eq!(cluster.active(), "a[2] a[3]");
}

#[test]
fn new_limit_counts_an_active_run_once_and_its_steps_by_their_labels() {
    let step = json!({ "name": "a", "for_each": [1, 2], "metadata": { "db": "" } });
    let mut cluster = Cluster::new(json!({ "metadata": { "api": "" }, "steps": [step] }));
    cluster.run();
    for label in ["api", "db"] {
        cluster.apply(Command::Rule(ClusterRule::Limit { label: label.to_owned(), max: Some(2) }));
    }
    let limits: Vec<_> = cluster.bench.state.limits().iter().collect();
    assert_eq!(limits, [("api", 2, 1), ("db", 2, 2)]);
}

#[test]
fn late_success_of_a_lost_attempt_gives_the_results() {
    let steps = json!([
        { "name": "a", "results": ["n"], "retries": 1 },
        { "name": "b", "parents": "a", "same_node_as": "a" },
    ]);
    let mut cluster = Cluster::new(json!({ "steps": steps }));
    cluster.run();
    let node = cluster.order("a").1.clone();
    cluster.connect(&node, false);
    cluster.pass(MINUTE);
    cluster.pass(MINUTE);
    assert_eq!(cluster.active(), "a a");
    cluster.give("a", json!({ "n": "lost" }));
    cluster.give("a", json!({ "n": "retry" }));
    assert_eq!(cluster.active(), "", "its files are on the node that is away");
    cluster.connect(&node, true);
    assert_eq!((cluster.variable("b", "IN_N"), &cluster.order("b").1), ("lost", &node));
}

#[test]
fn job_and_step_go_through_their_nodes_in_turns() {
    let of_step = json!({ "retries": 1, "steps": [
        { "name": "job", "tags": { "dc": "1" }, "at_once": 1, "results": ["n"] },
    ] });
    for job in [json!({ "at_once": 1, "retries": 1 }), of_step] {
        let mut cluster = Cluster::new(job);
        let run = cluster.run();
        cluster.fail("job");
        assert_eq!(cluster.active(), "", "the retry keeps the turn of its node");
        cluster.pass(MINUTE * 2);
        for node in ["a", "b", "c"] {
            assert_eq!((cluster.active().as_str(), cluster.order("job").1.as_str()), ("job", node));
            cluster.give("job", json!({ "n": node }));
        }
        let lists =
            cluster.row(run).course.workflow.as_ref().map(|run| run.results_of(0)["n"].value());
        assert!(lists.is_none_or(|list| list == json!(["a", "b", "c"])));
        assert_eq!(cluster.bench.state.open_count(), 0);
    }
}

#[test]
fn overlapping_runs_in_turns_do_not_wait_for_each_other_when_their_job_gets_a_queue() {
    let job = |how| {
        json!({ "tags": { "dc": "1:3" }, "at_once": 1, "retries": 1, "retry_on": "other",
                "concurrency": how })
    };
    let mut cluster = Cluster::new(job("allow"));
    let runs = [cluster.run(), cluster.run()];
    cluster.fail("job");
    cluster.fail("job");
    cluster.put(job("queue"));
    cluster.pass(Duration::from_secs(5));
    for run in runs {
        for attempt in [2, 1, 1] {
            assert_eq!(cluster.active(), "job");
            let execution = cluster.row(cluster.order("job").0.execution);
            assert_eq!((execution.group, execution.attempt), (run, attempt));
            cluster.succeed("job");
        }
    }
    assert_eq!(cluster.bench.state.open_count(), 0);
}

#[test]
fn forced_run_in_turns_ends_before_an_earlier_run_that_has_not_begun() {
    let job = json!({ "tags": { "dc": "1:3" }, "at_once": 1, "retries": 1, "retry_on": "other",
                      "concurrency": "queue" });
    let mut cluster = Cluster::new(job);
    cluster.run();
    let (queued, forced) = (cluster.run(), cluster.ask(&json!({ "force": true })).first);
    cluster.running.swap(0, 1);
    cluster.fail("job");
    (0..3).for_each(|_| cluster.succeed("job"));
    cluster.pass(Duration::from_secs(5));
    for run in [forced, forced, forced, queued] {
        assert_eq!(cluster.active(), "job");
        assert_eq!(cluster.row(cluster.order("job").0.execution).group, run);
        cluster.succeed("job");
    }
}

#[test]
fn retry_on_a_node_that_has_succeeded_adds_its_result_to_the_list() {
    let mut cluster = Cluster::new(json!({ "steps": [
        { "name": "a", "tags": { "dc": "1:2" }, "retries": 1, "retry_on": "other", "results": "n" },
        { "name": "b", "parents": "a", "same_node_as": "a" },
    ] }));
    cluster.bench.nodes.truncate(2);
    let run = cluster.run();
    let first = cluster.order("a").1.clone();
    cluster.give("a", json!({ "n": 1 }));
    cluster.fail("a");
    cluster.retry_on_finished(&first);
    cluster.pass(MINUTE * 2);
    assert_eq!(cluster.order("a").1, first);
    cluster.give("a", json!({ "n": 2 }));
    assert_eq!(cluster.active(), "b");
    let progress = cluster.row(run).course.workflow.clone().unwrap();
    assert_eq!(progress.results_of(0)["n"].value(), json!([1, 2]));
}

#[test]
fn elements_of_a_result_are_checked_before_any_starts() {
    for (list, outcome) in [
        (json!([]), "succeeded: succeeded succeeded"),
        (json!("a,b"), "failed: succeeded failed"),
        (json!(vec![0; 1_001]), "failed: succeeded failed"),
    ] {
        let steps = json!([
            { "name": "a", "results": ["all"] },
            { "name": "b", "parents": "a", "for_each": { "result": "a.all" } },
        ]);
        let mut cluster = Cluster::new(json!({ "steps": steps }));
        let run = cluster.run();
        cluster.give("a", json!({ "all": list }));
        assert_eq!(cluster.outcome(run), outcome);
        assert_eq!(cluster.page(Select::StepsOf { run, skip: 0, limit: 9 }).total, 2);
    }
}

#[test]
fn child_job_gets_the_time_and_the_results_of_its_parent() {
    let mut cluster = Cluster::new(json!({ "schedule": "0 3 * * 1-5", "tags": { "dc": "1:1" } }));
    cluster.put(json!({ "name": "child", "parents": ["job"], "steps": [{ "name": "first" }] }));
    cluster.put(json!({ "name": "last", "parents": ["child"], "tags": { "dc": "1:1" } }));
    cluster.ask(&json!({ "for": "2026-12-21" }));
    cluster.give("job", json!({ "rows": 7 }));
    let got = ["DATE", "PREVIOUS_DATE", "IN_ROWS"].map(|name| cluster.variable("first", name));
    assert_eq!(got, ["2026-12-21", "2026-12-18", "7"]);
    cluster.succeed("first");
    assert_eq!(cluster.variable("last", "DATE"), "2026-12-21");
}

#[test]
fn chosen_time_is_a_scheduled_one_or_the_error_names_the_nearest() {
    let of = |schedule: &str, text: &str| {
        let cluster = Cluster::new(json!({ "schedule": schedule, "timezone": "Europe/Vienna" }));
        meant_by(&cluster.bench.state, &cluster.job(), text, cluster.bench.now.wall)
    };
    assert_eq!(of("30 2 * * *", "Yesterday"), Ok(time("2026-12-23T01:30:00Z")));
    assert_eq!(of("@hourly", "2026-12-01 05:00"), Ok(time("2026-12-01T04:00:00Z")));
    assert_eq!(of("@manually", "2026-12-01"), Ok(time("2026-11-30T23:00:00Z")));
    assert!(of("@hourly", "2026-12-01").unwrap_err().contains("several scheduled times"));
    let error = of("0 3 * * 1-5", "2026-12-20").unwrap_err();
    assert!(error.ends_with("2026-12-18T03:00:00+01:00 and 2026-12-21T03:00:00+01:00"), "{error}");
}

#[test]
fn periods_of_successive_runs_have_no_gap_and_no_overlap() {
    for schedule in ["30 2 * * *", "*/20 1-3 * * *", "0 0 29 2 *", "*/7 * 0 1 * *", "@every 90m"] {
        let cluster = Cluster::new(json!({ "schedule": schedule, "timezone": "Europe/Vienna" }));
        let (state, job, mut schedules) =
            (&cluster.bench.state, cluster.job(), Schedules::default());
        for from in ["2027-03-26T00:00:00Z", "2027-10-29T00:00:00Z"] {
            let mut last = schedules.next_after(state, &job, time(from)).unwrap();
            for _ in 0..15 {
                let Some(next) = schedules.next_after(state, &job, last) else { break };
                let times =
                    [last, next].map(|time| schedules.times_for(state, &job, time, (false, None)));
                assert_eq!(times[1].previous.as_ref(), Some(&times[0].time), "{schedule}");
                last = next;
            }
        }
    }
}

#[test]
fn request_with_the_same_id_gets_the_first_run_for_a_day() {
    let mut cluster = Cluster::new(json!({ "steps": [{ "name": "a" }] }));
    let first = cluster.ask(&json!({ "id": "x" })).first;
    cluster.succeed("a");
    assert_eq!(cluster.ask(&json!({ "id": "x" })), Rows { first, count: 1, fate: Fate::Known });
    cluster.pass(HOUR * 24);
    assert_ne!(cluster.ask(&json!({ "id": "x" })).first, first);
}

#[test]
fn step_runs_only_on_a_node_that_knows_steps() {
    let mut cluster = Cluster::new(json!({ "node_wait": "1m", "steps": [{ "name": "a" }] }));
    cluster.bench.nodes.iter_mut().for_each(|node| node.level = Level(8));
    let run = cluster.run();
    cluster.pass(MINUTE);
    assert!(cluster.row(run).reason.contains("a has an older version"), "{:?}", cluster.row(run));
}

#[test]
fn history_counts_a_run_once_and_deletes_it_as_a_whole() {
    let job = json!({ "steps": [{ "name": "a", "for_each": [1, 2, 3] }] });
    let mut cluster = Cluster::keeping(job, Limits { rows_per_job: 2, ..Limits::default() });
    let runs = [(); 3].map(|()| {
        let run = cluster.run();
        cluster.succeed("a[1] a[2] a[3]");
        run
    });
    let steps = runs.map(|run| cluster.page(Select::StepsOf { run, skip: 0, limit: 9 }).total);
    let listed = cluster.page(Select::WithoutSteps { skip: 0, limit: 9 }).rows;
    assert_eq!((steps, cluster.store.rows()), ([0, 3, 3], 8));
    assert_eq!(Vec::from_iter(listed.iter().map(|execution| execution.id)), [runs[2], runs[1]]);
}

#[test]
fn items_and_conditions_have_all_digits_and_each_item_has_its_own_id() {
    let mut cluster = Cluster::new(json!({ "retries": 1, "steps": [
        { "name": "a", "results": ["all", "id"] },
        { "name": "b", "parents": "a", "for_each": { "result": "a.all" },
          "if": { "result": "a.id", "above": 9_007_199_254_740_992_u64 } },
    ] }));
    let run = cluster.run();
    cluster.give("a", json!({ "all": "[3.10, 123456789012345678901]", "id": "9007199254740993" }));
    assert_eq!(cluster.active(), "b[3.10] b[123456789012345678901]");
    assert_eq!(cluster.variable("b[123456789012345678901]", "STEP_ID"), format!("{run}.1.b.1"));
    cluster.fail("b[3.10]");
    cluster.pass(MINUTE);
    assert_eq!(cluster.variable("b[3.10]", "STEP_ID"), format!("{run}.1.b.0"));
}

#[test]
fn step_fails_if_it_names_a_variable_that_is_too_long() {
    let mut cluster = Cluster::new(json!({ "steps": [
        { "name": "a", "for_each": [1, 2], "results": ["n"] },
        { "name": "b", "parents": "a", "executor_config": { "command": "x $CRONCLAVE_IN_N" } },
    ] }));
    let run = cluster.run();
    for item in ["a[1]", "a[2]"] {
        cluster.give(item, json!({ "n": "n".repeat(60_000) }));
    }
    assert!(cluster.row(run).reason.contains("too many for the variable CRONCLAVE_IN_N"));
}

#[test]
fn time_with_a_fraction_never_means_the_next_second() {
    let cluster = Cluster::new(json!({ "schedule": "* * * * * *" }));
    let (state, job, now) = (&cluster.bench.state, cluster.job(), cluster.bench.now.wall);
    let meant = |text: &str| meant_by(state, &job, text, now);
    assert_eq!(meant("2026-12-01T02:00:17Z"), Ok(time("2026-12-01T02:00:17Z")));
    let error = meant("2026-12-01T02:00:17.030637Z").unwrap_err();
    assert!(error.contains("is not scheduled for"), "{error}");
}

#[test]
fn time_with_a_fraction_never_means_another_one_in_its_second() {
    let cluster = Cluster::new(json!({ "schedule": "@at 2026-12-25T02:00:07.969544Z" }));
    let (state, job, now) = (&cluster.bench.state, cluster.job(), cluster.bench.now.wall);
    let meant = |text: &str| meant_by(state, &job, &format!("2026-12-25T02:00:{text}Z"), now);
    for text in ["07", "07.969", "07.969544"] {
        assert_eq!(meant(text), Ok(time("2026-12-25T02:00:07.969544Z")), "{text}");
    }
    for text in ["07.158", "07.158243"] {
        assert!(meant(text).unwrap_err().contains("is not scheduled for"), "{text}");
    }
}
