//! Tests of runs on several nodes of which the history has deleted some records.

use super::missing_work::NIGHT;
use super::reruns::{child, daily, night, shown};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::id::NodeName;
use crate::model::access::AccessChange;
use crate::model::backfill::BackfillOptions;
use crate::model::pause_scope::Scope;
use crate::model::teams::Team;
use crate::planning::reruns::Selection;
use crate::verdict::{MissingPiece, Verdict};

const DAY: Duration = Duration::from_secs(86_400);

/// The commands that need no record to find a time.
const BY_TIME: [&str; 3] = ["rerun", "backfill", "run --for"];

fn keep_one_record(cluster: &mut Cluster) {
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
}

/// Lets something happen of which the history keeps no record.
fn unrecorded(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) {
    let other = Store::open(MemoryBackend::new(), Limits::default()).unwrap();
    let kept = std::mem::replace(&mut cluster.store, other);
    act(cluster);
    cluster.store = kept;
}

/// Lets a manual run push all records of the night out of the history.
fn displace(cluster: &mut Cluster) {
    cluster.pass(MINUTE);
    cluster.run();
    cluster.finish(|_| Outcome::Succeeded);
    let at = time(NIGHT);
    let past = cluster.past((at, at));
    assert!(past.pages.iter().flat_map(|it| &it.rows).all(|it| it.is_for_now()));
}

fn skip_a_day(cluster: &mut Cluster) {
    let (scope, reason) = (Scope::Job(job_name("job")), String::new());
    let pause = ClusterRule::Pause { scope: scope.clone(), reason, allows_edits: true };
    cluster.apply(Command::Rule(pause));
    cluster.pass(DAY + MINUTE);
    cluster.apply(Command::Rule(ClusterRule::Resume { scope }));
}

/// Ends the run on all nodes, of which only the one at `failed` fails. With `clears`, the history
/// is deleted before the last node ends.
fn end_run(cluster: &mut Cluster, failed: Option<usize>, clears: bool) {
    let nodes = cluster.busy_nodes();
    for (at, node) in nodes.iter().enumerate() {
        if clears && at + 1 == nodes.len() {
            cluster.apply(Command::ForgetRuns { name: job_name("job") });
        }
        cluster.end_on(node, if failed == Some(at) { Outcome::Failed } else { Outcome::Succeeded });
    }
}

#[test]
fn rerun_includes_the_failed_nodes_whose_records_are_deleted() {
    let mut cluster = night(&[json!({ "schedule": "0 13 * * *" })]);
    keep_one_record(&mut cluster);
    cluster.end_on("a", Outcome::Failed);
    cluster.end_on("b", Outcome::Succeeded);
    cluster.end_on("c", Outcome::Failed);
    assert_eq!(cluster.rerun(|_| ()), ["job: on a, c"]);
    assert_eq!(cluster.busy_nodes(), ["a", "c"]);
}

#[test]
fn rerun_needs_consent_once_nothing_knows_the_results_of_the_deleted_nodes() {
    for (dc, expected) in [("1", "Lost job: whole run"), ("1:1", "job: whole run")] {
        let mut cluster = night(&[json!({ "schedule": "0 13 24 12 *", "tags": { "dc": dc } })]);
        keep_one_record(&mut cluster);
        cluster.finish(|_| Outcome::Failed);
        cluster.pass(DAY * 8);
        // The end of a later run drops the old account.
        unrecorded(&mut cluster, |it| {
            it.run();
            it.finish(|_| Outcome::Succeeded);
        });
        assert_eq!(shown(&cluster.missing(|_| ())), [expected], "{dc}");
    }
}

#[test]
fn each_command_runs_only_the_failed_node_whichever_records_are_deleted() {
    let edits = [json!({ "dc": "1" }), json!({ "dc": "1:1" })];
    for (command, is_displaced) in BY_TIME.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        for (failed, tags) in (0..3).flat_map(|it| edits.iter().map(move |tags| (it, tags))) {
            let case = format!("{command} {is_displaced} {failed} {tags}");
            let mut cluster = night(&[json!({ "schedule": "0 13 * * *" })]);
            keep_one_record(&mut cluster);
            let node = cluster.busy_nodes()[failed].clone();
            end_run(&mut cluster, Some(failed), false);
            cluster.put(json!({ "schedule": "0 13 * * *", "tags": tags }));
            if is_displaced {
                displace(&mut cluster);
            }
            assert_eq!(cluster.reported("job"), Verdict::Failed, "{case}");
            cluster.repair(command, time(NIGHT), false).expect(&case);
            assert_eq!(cluster.busy_nodes(), [node], "{case}");
            cluster.finish(|_| Outcome::Succeeded);
            assert_eq!(cluster.reported("job"), Verdict::MadeUp, "{case}");
            cluster.repair(command, time(NIGHT), true);
            assert_eq!(cluster.active(), "", "{case}");
        }
    }
}

#[test]
fn node_whose_record_is_deleted_can_be_selected_also_by_a_team() {
    let mut cluster = night(&[json!({ "schedule": "0 13 * * *" })]);
    keep_one_record(&mut cluster);
    cluster.end_on("a", Outcome::Failed);
    cluster.end_on("b", Outcome::Failed);
    cluster.end_on("c", Outcome::Succeeded);
    let plan = cluster.missing(|it| it.nodes = vec![NodeName::new("a").unwrap()]);
    assert_eq!(shown(&plan), ["job: on a"]);
    assert!(plan.runs[0].reason.starts_with("on 2 of at least 3 nodes: the history has deleted"));
    let (prefixes, nodes) = (vec!["job".to_owned()], vec!["*".to_owned()]);
    let team = Some(Arc::new(changed!(Team::default(), prefixes = prefixes, nodes = nodes)));
    cluster.apply(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
    let (state, at) = (&cluster.bench.state, time(NIGHT));
    let state = state.seen_by(&state.access().role("web:operator").unwrap());
    let past = cluster.read(Past::new(&state, &cluster.job(), (at, at)));
    let work = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap();
    assert_eq!(MissingPiece::describe(&work.pieces), "node a, node b");
}

#[test]
fn run_is_known_to_have_failed_although_only_a_success_has_a_record() {
    for schedule in ["0 13 * * *", "@manually"] {
        for (failed, expected) in [(Some(0), Some(Outcome::Failed)), (None, None)] {
            let mut cluster = night(&[json!({ "schedule": schedule })]);
            keep_one_record(&mut cluster);
            if schedule == "@manually" {
                cluster.run();
            }
            end_run(&mut cluster, failed, false);
            let rows = cluster.page(Select::WithoutSteps { skip: 0, limit: 9 }).rows;
            let records = Vec::from_iter(rows.iter().map(|it| &**it));
            assert!(matches!(records[..], [only] if only.outcome == Outcome::Succeeded));
            assert_eq!(cluster.bench.state.deleted_failure(&records), expected, "{schedule}");
        }
    }
}

#[test]
fn unchanged_job_for_one_node_may_get_another_one_after_its_record_is_deleted() {
    let mut cluster = night(&[daily("job", 13)]);
    keep_one_record(&mut cluster);
    cluster.fail("job");
    displace(&mut cluster);
    assert_eq!(cluster.rerun(|_| ()), ["job: whole run"]);
}

#[test]
fn steps_of_a_failed_time_without_any_record_need_consent_also_after_an_edit() {
    let steps = json!([{ "name": "pay" }, { "name": "mail", "parents": ["pay"] }]);
    let none = Value::Null;
    for (command, later) in BY_TIME.into_iter().flat_map(|it| [(it, &steps), (it, &none)]) {
        let mut job = daily("job", 13);
        job["steps"] = steps.clone();
        let mut cluster = night(&[job.clone()]);
        keep_one_record(&mut cluster);
        cluster.succeed("pay");
        cluster.fail("mail");
        cluster.put(if later.is_null() { daily("job", 13) } else { job });
        displace(&mut cluster);
        cluster.repair(command, time(NIGHT), true);
        assert_eq!(cluster.active(), "", "{command} {later}");
        cluster.repair_with(command, time(NIGHT), &Terms::new(false).with_repeats(true));
        assert_ne!(cluster.active(), "", "{command} {later}");
    }
}

#[test]
fn child_without_any_record_gets_the_results_of_its_parent_or_is_left_out() {
    for has_parent_record in [true, false] {
        let mut cluster = night(&[daily("root", 13), child("job", &["root"])]);
        cluster.give("root", json!({ "dir": "7" }));
        unrecorded(&mut cluster, |it| it.fail("job"));
        if !has_parent_record {
            cluster.apply(Command::ForgetRuns { name: job_name("root") });
        }
        let plan = cluster.rerun(|_| ());
        if has_parent_record {
            assert_eq!(cluster.variable("job", "IN_DIR"), "7", "{plan:?}");
        } else {
            assert!(plan.contains(&"Blocked job: whole run".to_owned()), "{plan:?}");
        }
    }
}

#[test]
fn child_does_not_repeat_its_work_unasked_when_no_record_of_the_night_is_left() {
    for (failed, is_spared) in [(0, true), (2, false)] {
        let after = json!({ "name": "after", "parents": ["job"], "run_on": "completion" });
        let mut cluster = night(&[daily("job", 13), after]);
        keep_one_record(&mut cluster);
        cluster.fail("job");
        end_run(&mut cluster, Some(failed), false);
        displace(&mut cluster);
        assert_eq!(cluster.reported("after"), Verdict::Failed);
        // The state lacks the successes that came before the failure.
        assert_eq!(cluster.repair("run --for", time(NIGHT), false).is_some(), is_spared);
        assert!(!cluster.finish(|_| Outcome::Succeeded).contains(&"after".to_owned()));
        assert_eq!(cluster.reported("after"), Verdict::Failed, "{failed}");
        if is_spared {
            assert_eq!(cluster.rerun(|_| ()), ["after: on a"]);
        }
    }
}

#[test]
fn failed_reruns_that_fill_the_history_leave_the_time_failed() {
    let mut cluster = night(&[daily("job", 13)]);
    keep_one_record(&mut cluster);
    for _ in 0..3 {
        cluster.fail("job");
        assert_eq!(cluster.reported("job"), Verdict::Failed);
        assert_eq!(cluster.rerun(|_| ()), ["job: whole run"]);
    }
}

#[test]
fn time_needs_consent_once_after_the_history_was_deleted() {
    let name = || job_name("job");
    for command in ["backfill", "run --for"] {
        for deletion in [Command::ForgetRuns { name: name() }, Command::DeleteJob { name: name() }]
        {
            let (job, case) =
                (json!({ "schedule": "0 13 * * *" }), format!("{command} {deletion}"));
            let mut cluster = night(std::slice::from_ref(&job));
            end_run(&mut cluster, Some(0), false);
            cluster.apply(deletion);
            cluster.put(job);
            cluster.repair(command, time(NIGHT), true);
            assert_eq!(cluster.active(), "", "{case}");
            cluster.repair_with(command, time(NIGHT), &Terms::new(false).with_repeats(true));
            assert_eq!(cluster.busy_nodes().len(), 3, "{case}");
            end_run(&mut cluster, Some(1), false);
            cluster.repair(command, time(NIGHT), false).expect(&case);
            assert_eq!(cluster.busy_nodes(), ["b"], "{case}");
        }
    }
}

#[test]
fn call_after_the_history_was_deleted_does_not_stand_for_the_regular_run() {
    let call = json!({ "name": "call", "executor": "job", "executor_config": { "job": "job" } });
    let mut caller = daily("caller", 13);
    caller["steps"] = json!([{ "name": "first" }, call]);
    caller["steps"][1]["parents"] = json!(["first"]);
    let mut cluster = night(&[daily("job", 13), caller]);
    cluster.succeed("job");
    cluster.apply(Command::ForgetRuns { name: job_name("job") });
    cluster.succeed("first");
    cluster.fail("job");
    assert_eq!(cluster.repair("run --for", time(NIGHT), true), None);
    cluster.repair_with("run --for", time(NIGHT), &Terms::new(false).with_repeats(true)).unwrap();
}

#[test]
fn plan_is_outdated_if_the_history_was_deleted_while_it_was_read() {
    let (mut cluster, at) = (night(&[daily("job", 13)]), time(NIGHT));
    cluster.succeed("job");
    let before = Past::new(&cluster.bench.state, &cluster.job(), (at, at));
    cluster.apply(Command::ForgetRuns { name: job_name("job") });
    let past = cluster.read(before);
    let options = changed!(BackfillOptions::default(), from = at, to = at);
    let plan = past.backfill(options, None, cluster.bench.now.wall).unwrap();
    assert_eq!(cluster.command(RunCommand::Backfill(plan.runs)), Err(Reject::Changed));
    let work = past.of_time(at, &Values::new(), &Terms::new(false)).unwrap().unwrap();
    assert_eq!(cluster.try_ask_for(&json!({}), Some(Arc::new(work.rest))), Err(Reject::Changed));
}

#[test]
fn time_that_is_missed_after_the_history_was_deleted_needs_no_consent() {
    let mut cluster = Cluster::new(daily("job", 13));
    cluster.bench.pass(DAY / 2);
    cluster.apply(Command::ForgetRuns { name: job_name("job") });
    cluster.pass(MINUTE);
    assert_eq!(cluster.reported("job"), Verdict::Missed);
    cluster.repair("run --for", time(NIGHT), false).unwrap();
    assert_eq!(cluster.active(), "job");
}

#[test]
fn parent_has_no_results_if_only_its_failure_has_a_record() {
    for is_marked in [true, false] {
        let mut cluster = night(&[daily("job", 13)]);
        cluster.fail("job");
        let (at, mark) = (time(NIGHT), cluster.mark_of("job").unwrap());
        let rerun = RunCommand::Rerun(cluster.planner(Selection::new(at, at)).finish().command);
        unrecorded(&mut cluster, |it| {
            it.command(if is_marked { mark } else { rerun }).unwrap();
            it.finish(|_| Outcome::Succeeded);
        });
        assert_eq!(cluster.reported("job"), Verdict::MadeUp, "{is_marked}");
        assert_eq!(cluster.past((at, at)).results_at(at), None, "{is_marked}");
    }
}

#[test]
fn parent_has_the_results_of_its_newest_success() {
    let (mut cluster, at) = (night(&[daily("job", 13)]), time(NIGHT));
    let results = |cluster: &Cluster| cluster.past((at, at)).results_at(at);
    cluster.fail("job");
    cluster.command(cluster.mark_of("job").unwrap()).unwrap();
    assert_eq!(results(&cluster), Some(Values::new()));
    cluster.ask(&json!({ "for": NIGHT }));
    cluster.give("job", json!({ "dir": "7" }));
    assert_eq!(results(&cluster), Some(values(&json!({ "dir": "7" }))));
    cluster.ask(&json!({ "for": NIGHT }));
    cluster.fail("job");
    assert_eq!(results(&cluster), Some(values(&json!({ "dir": "7" }))));
}

#[test]
fn depends_on_past_follows_a_deleted_failure_instead_of_a_later_manual_run() {
    let skips = [None, Some(false), Some(true)];
    for (is_made_up, skips_first) in skips.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        let mut job = daily("job", 13);
        (job["concurrency"], job["depends_on_past"]) = (json!("forbid"), json!(true));
        job["misfire_grace"] = json!("30h");
        let mut cluster = night(&[job]);
        keep_one_record(&mut cluster);
        cluster.fail("job");
        if is_made_up {
            cluster.rerun(|_| ());
            cluster.succeed("job");
        }
        if skips_first == Some(true) {
            skip_a_day(&mut cluster);
        }
        cluster.pass(MINUTE);
        cluster.run();
        cluster.finish(|_| if is_made_up { Outcome::Failed } else { Outcome::Succeeded });
        if skips_first == Some(false) {
            skip_a_day(&mut cluster);
        }
        cluster.pass(DAY - MINUTE * 10);
        (0..12).for_each(|_| cluster.pass(MINUTE));
        assert_eq!(cluster.active() == "job", is_made_up, "{skips_first:?}");
    }
}

#[test]
fn day_means_the_failed_time_of_the_former_schedule_after_its_record_is_deleted() {
    for command in ["backfill", "run --for"] {
        let mut cluster = night(&[json!({ "schedule": "0 13 * * *" })]);
        keep_one_record(&mut cluster);
        end_run(&mut cluster, Some(2), false);
        cluster.put(json!({ "schedule": "0 9 * * *" }));
        displace(&mut cluster);
        cluster.repair(command, time(NIGHT), false).expect(command);
        assert_eq!(cluster.busy_nodes(), ["c"], "{command}");
    }
}

#[test]
fn wait_ends_only_if_the_nodes_whose_records_are_deleted_have_succeeded() {
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": { "job": "job" } });
    let causes = [false, true].map(|clears| [None, Some(0), Some(1)].map(|it| (clears, it)));
    for schedule in ["@manually", "1 12 * * *"] {
        for (clears, failed) in causes.into_iter().flatten() {
            let mut cluster = Cluster::new(json!({ "schedule": schedule }));
            if !clears {
                keep_one_record(&mut cluster);
            }
            cluster.put(json!({ "name": "report", "schedule": "2 12 * * *", "steps": [wait] }));
            if schedule == "@manually" {
                cluster.run();
            }
            cluster.pass(MINUTE);
            cluster.pass(MINUTE);
            assert_eq!(cluster.bench.state.waiting().count(), 1, "the step waits");
            end_run(&mut cluster, failed, clears);
            cluster.pass(MINUTE);
            let waits = cluster.bench.state.waiting().count();
            assert_eq!(waits, usize::from(failed.is_some()), "{schedule} {clears} {failed:?}");
        }
    }
}

#[test]
fn wait_ends_when_a_rerun_has_repaired_the_nodes_whose_records_are_deleted() {
    let wait = json!({ "name": "wait", "executor": "wait", "executor_config": { "job": "job" } });
    let report = json!({ "name": "report", "schedule": "0 13 * * *", "steps": [wait] });
    let mut cluster = night(&[json!({ "schedule": "0 13 * * *" }), report]);
    keep_one_record(&mut cluster);
    cluster.finish(|_| Outcome::Failed);
    cluster.rerun(|_| ());
    cluster.pass(MINUTE);
    assert_eq!(cluster.bench.state.waiting().count(), 1);
    end_run(&mut cluster, None, false);
    cluster.pass(MINUTE);
    assert_eq!(cluster.bench.state.waiting().count(), 0);
}

#[test]
fn depends_on_past_holds_after_a_failed_node_that_was_deleted_from_the_history() {
    for (failed, next) in [(Some(0), 0), (None, 3)] {
        let mut cluster = Cluster::new(json!({
            "schedule": "0 5 * * *", "concurrency": "forbid", "depends_on_past": true,
            "misfire_grace": "30h",
        }));
        cluster.pass_until("2026-12-25T05:00:00Z");
        end_run(&mut cluster, failed, true);
        cluster.pass_until("2026-12-26T05:00:00Z");
        cluster.pass(MINUTE);
        assert_eq!(cluster.busy_nodes().len(), next, "{failed:?}");
    }
}
