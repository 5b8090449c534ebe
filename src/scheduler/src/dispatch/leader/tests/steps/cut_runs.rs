//! Tests of runs on several nodes of which the history has deleted some records.

use super::missing_work::NIGHT;
use super::reruns::{night, shown};
use super::*;
use crate::dispatch::missing_work::{Past, Terms};
use crate::model::access::AccessChange;
use crate::model::teams::Team;

const DAY: Duration = Duration::from_secs(86_400);

fn keep_one_record(cluster: &mut Cluster) {
    let limits = Limits { rows_per_job: 1, ..Limits::default() };
    cluster.store = Store::open(MemoryBackend::new(), limits).unwrap();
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
        // The end of a later run drops the old account. Its records go elsewhere.
        let other = Store::open(MemoryBackend::new(), Limits::default()).unwrap();
        let kept = std::mem::replace(&mut cluster.store, other);
        cluster.run();
        cluster.finish(|_| Outcome::Succeeded);
        cluster.store = kept;
        assert_eq!(shown(&cluster.missing(|_| ())), [expected], "{dc}");
    }
}

#[test]
fn failed_time_without_any_record_needs_consent_if_a_node_may_have_succeeded() {
    for (dc, needs_consent) in [("1", true), ("1:1", false)] {
        let mut cluster = night(&[json!({ "schedule": "0 13 * * *", "tags": { "dc": dc } })]);
        let last = cluster.busy_nodes().len() - 1;
        end_run(&mut cluster, Some(last), false);
        let team = Some(Arc::new(changed!(Team::default(), prefixes = vec!["job".to_owned()])));
        cluster.apply(Command::Access(AccessChange::SetTeam { name: "web".to_owned(), team }));
        cluster.store = Store::open(MemoryBackend::new(), Limits::default()).unwrap();
        let (state, at) = (&cluster.bench.state, time(NIGHT));
        for state in [state, &state.seen_by(&state.access().role("web:operator").unwrap())] {
            let past = cluster.read(Past::new(state, &cluster.job(), (at, at)));
            let plan =
                |terms| past.of_time(at, &Values::new(), &terms).map_err(|it| it.to_string());
            let refusal = plan(Terms::new(false)).err();
            assert_eq!(refusal.is_some_and(|it| it.contains("--allow-repeats")), needs_consent);
            assert!(plan(Terms::new(false).with_repeats(true)).is_ok());
        }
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
