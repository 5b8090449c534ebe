//! What the data of commit `f282292f` adds to the runs: a step whose called job is in mid-run.

use serde_json::json;

use super::under_way::{await_success, get, is_overdue, outputs, post};
use crate::cluster::{Cluster, wait};

/// What the servers say of both jobs, by the names of the files in `answers`.
pub(super) const ANSWERS: [(&str, &str); 2] =
    [("caller-runs", "/v1/jobs/caller/runs"), ("called-runs", "/v1/jobs/called/runs")];

/// Has the old version start the call. The second step of the called job waits for the node that
/// [`under_way`](super::under_way) has drained.
pub(super) fn store(cluster: &Cluster) {
    let copy = "echo copied ${param:region}; echo rows=9 > $CRONCLAVE_RESULT";
    let called = json!({
        "name": "called", "schedule": "@manually", "executor": "steps", "misfire_grace": "3660d",
        "params": { "region": { "pattern": "[a-z]+" } },
        "steps": [
            { "name": "open", "executor_config": { "command": "echo opened" } },
            { "name": "copy", "parents": ["open"], "tags": { "seat": "2:1" }, "results": ["rows"],
              "executor_config": { "shell": "true", "command": copy } },
        ],
    });
    let caller = json!({
        "name": "caller", "schedule": "@manually", "executor": "steps", "misfire_grace": "3660d",
        "steps": [
            { "name": "call", "executor": "job", "results": ["rows"],
              "executor_config": { "job": "called", "params": { "region": "eu" } } },
            { "name": "sum", "parents": ["call"],
              "executor_config": { "command": "echo sum ${result:call.rows}" } },
        ],
    });
    post(cluster, "/v1/jobs", &called);
    post(cluster, "/v1/jobs", &caller);
    post(cluster, "/v1/jobs/caller/run", &json!({}));
    wait("the first called step", || (outputs(cluster, "called") == ["opened"]).then_some(()));
}

/// Checks that both runs are still open, before the drain ends.
pub(super) fn check_waiting(cluster: &Cluster) {
    assert_eq!(outputs(cluster, "called"), ["opened"]);
    if is_overdue() {
        return;
    }
    for (_, path) in ANSWERS {
        let runs = get(cluster, path);
        assert_eq!(runs[0]["outcome"], "running", "{path}: {runs:#}");
    }
}

/// Checks that the called run goes on where it was, and returns its result to its caller.
pub(super) fn finish(cluster: &Cluster) {
    await_success(cluster, "caller");
    let steps = "open: succeeded\ncopy: succeeded";
    assert_eq!(outputs(cluster, "called"), ["copied eu", steps, "opened"]);
    let of_caller = outputs(cluster, "caller");
    assert!(of_caller.iter().any(|it| it == "sum 9"), "{of_caller:?}");
    let runs = get(cluster, "/v1/jobs/called/runs");
    assert_eq!(runs.as_array().map(Vec::len), Some(1), "{runs:#}");
}

/// Checks that a recovery has ended both runs, and that a rerun with other tags keeps their work.
pub(super) fn rerun_after_recovery(cluster: &Cluster, outcome: &str) {
    let run = wait(outcome, || {
        Some(get(cluster, ANSWERS[0].1)[0].take()).filter(|run| run["outcome"] == outcome)
    });
    let repeat = format!("/v1/jobs/caller/runs/{}/repeat", run["id"].as_str().expect("it has one"));
    let unasked = cluster.post(0, &format!("{repeat}?dry_run"), "{}").expect("it answers");
    assert_eq!(unasked.text.contains("step sum: lost"), outcome == "lost", "{}", unasked.text);
    let mut called = get(cluster, "/v1/jobs/called");
    called["steps"][1]["tags"] = json!({ "seat": "0:1" });
    post(cluster, "/v1/jobs", &called);
    post(cluster, "/v1/unpause", &json!({}));
    post(cluster, &repeat, &json!({ "lost": true }));
    finish(cluster);
}
