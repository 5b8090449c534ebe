//! What the data of commit `736cc118` adds: a team, a drain, a workflow in mid-run and a backfill.

use reqwest::Method;
use serde_json::{Value, json};

use super::data::{ask, shell};
use crate::cluster::{Cluster, this_year, wait};

/// What the servers say of these, by the names of the files in `answers`.
pub(super) const ANSWERS: [(&str, &str); 3] =
    [("teams", "/v1/teams"), ("runs", "/v1/jobs/flow/runs"), ("backfills", "/v1/backfills")];

/// Whether the step that waits for the drained node may be beyond the longest `misfire_grace`.
pub(super) fn is_overdue() -> bool {
    this_year().as_str() >= "2037"
}

pub(super) fn get(cluster: &Cluster, path: &str) -> Value {
    serde_json::from_str(&ask(cluster, 0, &Method::GET, path, &Value::Null)).expect("it is JSON")
}

pub(super) fn post(cluster: &Cluster, path: &str, body: &Value) {
    ask(cluster, 0, &Method::POST, path, body);
}

/// Returns the sorted outputs of the successful executions of a job that have one.
pub(super) fn outputs(cluster: &Cluster, job: &str) -> Vec<String> {
    let all = get(cluster, &format!("/v1/jobs/{job}/executions"));
    let good = all.as_array().into_iter().flatten().filter(|it| it["outcome"] == "succeeded");
    let texts = good.filter_map(|it| it["output"].as_str()?.strip_suffix('\n'));
    let mut texts: Vec<String> = texts.map(str::to_owned).collect();
    texts.sort();
    texts
}

/// Has the old version store all of it. Nothing waits for an approval, since that would expire.
pub(super) fn store(cluster: &Cluster) {
    let team = json!({ "prefixes": ["web-"], "account": "web", "quotas": { "jobs": 1 } });
    ask(cluster, 0, &Method::PUT, "/v1/teams/web", &team);
    let hook = json!({ "token": { "secret": "web-hook" }, "only": { "/ref": "main" } });
    post(cluster, "/v1/jobs", &shell("web-deploy", "true", json!({ "hook": hook })));
    post(cluster, "/v1/members/s2/drain?reason=disk", &Value::Null);
    let count = "echo counted; echo rows=7 > $CRONCLAVE_RESULT";
    let flow = json!({
        "name": "flow", "schedule": "@manually", "executor": "steps", "misfire_grace": "3660d",
        "params": { "mode": { "pattern": "[a-z]+" } },
        "steps": [
            { "name": "count", "results": ["rows"],
              "executor_config": { "shell": "true", "command": count } },
            { "name": "load", "parents": ["count"], "tags": { "seat": "2:1" },
              "executor_config": { "command": "echo ${param:mode} ${result:count.rows}" } },
        ],
    });
    post(cluster, "/v1/jobs", &flow);
    post(cluster, "/v1/jobs/flow/run", &json!({ "params": { "mode": "full" } }));
    wait("the first step", || (outputs(cluster, "flow") == ["counted"]).then_some(()));

    // Three failures in a row pause the backfill.
    let command = "echo $CRONCLAVE_DATE; case $CRONCLAVE_DATE in *-0[234]) exit 1; esac";
    let daily = json!({
        "schedule": "0 3 * * *", "starts_at": "2099-01-01T00:00:00Z", "tags": { "seat": "0:1" },
    });
    post(cluster, "/v1/jobs", &shell("daily", command, daily));
    post(cluster, "/v1/jobs/daily/backfills", &json!({ "from": "2024-01-01", "to": "2024-01-06" }));
    await_backfill(cluster, "paused");
}

fn await_backfill(cluster: &Cluster, status: &str) -> Value {
    wait(status, || {
        get(cluster, "/v1/backfills").get(0).filter(|it| it["status"] == status).cloned()
    })
}

/// Waits until the stored run of a workflow has succeeded. Repeats it if it was overdue.
pub(super) fn await_success(cluster: &Cluster, job: &str) {
    wait(&format!("the workflow {job} to end"), || {
        let run = get(cluster, &format!("/v1/jobs/{job}/runs"))[0].take();
        if run["outcome"] == "failed" && is_overdue() {
            let repeat = format!("/v1/jobs/{job}/runs/{}/repeat", run["id"].as_str()?);
            post(cluster, &repeat, &json!({ "version": "original" }));
        }
        (run["outcome"] == "succeeded").then_some(())
    });
}

/// Checks that the quota and the drain hold, and lets the workflow and the backfill end.
pub(super) fn finish(cluster: &Cluster) {
    let second = cluster.post(0, "/v1/jobs", &shell("web-b", "true", json!({})).to_string());
    assert_eq!(second.map(|answer| answer.status), Some(409));
    let paused = await_backfill(cluster, "paused");
    let id = paused["id"].as_str().expect("it has an id");
    post(cluster, &format!("/v1/backfills/{id}/resume"), &Value::Null);
    await_backfill(cluster, "done");
    assert_eq!(outputs(cluster, "daily"), ["2024-01-01", "2024-01-05", "2024-01-06"]);

    assert_eq!(get(cluster, "/v1/members")[2]["drain"]["reason"], "disk");
    assert_eq!(outputs(cluster, "flow"), ["counted"]);
    post(cluster, "/v1/members/s2/resume", &Value::Null);
    await_success(cluster, "flow");
    assert_eq!(
        outputs(cluster, "flow"),
        ["count: succeeded\nload: succeeded", "counted", "full 7"]
    );
}
