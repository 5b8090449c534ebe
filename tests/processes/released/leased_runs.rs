//! What the data of commit `e7f16d68` adds to the runs: two with a lease, which are in progress on
//! an agent that never comes back. A new leader counts a lease from its own election, so the age
//! of the data does not matter.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::data::shell;
use super::keys::{NEW_KEY, add_agent};
use super::under_way::{get, outputs, post};
use crate::cluster::{Cluster, lines, wait};

/// The job whose lease outlasts a test. Its run starts before the last snapshot.
const LONG: &str = "long-lease";

/// The job whose lease expires during a test. Its run starts after the last snapshot.
pub(super) const SHORT: &str = "short-lease";

/// What the servers say of the first, by the name of the file in `answers`.
pub(super) const ANSWERS: [(&str, &str); 1] = [(LONG, "/v1/jobs/long-lease/executions")];

const AGENT: &str = "worker";

/// The file with the fencing token of the run of [`SHORT`].
const TOKEN_FILE: &str = "fencing-token";

fn job(name: &str, command: &str, lease: &str, tags: &Value) -> Value {
    shell(name, command, json!({ "lease": lease, "concurrency": "forbid", "tags": tags }))
}

/// Starts a run on the agent, and returns its fencing token.
fn start(cluster: &Cluster, name: &str, lease: &str) -> String {
    let command = format!("echo $CRONCLAVE_FENCING_TOKEN > \"$HOME/../{name}\"; sleep 900");
    post(cluster, "/v1/jobs", &job(name, &command, lease, &json!({ "name": AGENT })));
    post(cluster, &format!("/v1/jobs/{name}/run"), &Value::Null);
    wait("the run", || (executions(cluster, name)[0]["outcome"] == "running").then_some(()));
    wait("its fencing token", || lines(&cluster.path(name)).pop())
}

fn executions(cluster: &Cluster, name: &str) -> Value {
    get(cluster, &format!("/v1/jobs/{name}/executions?_sort=due&_order=ASC"))
}

/// Adds an agent of the old version, and has it start the run of [`LONG`].
pub(super) fn store_long(cluster: &mut Cluster, binary: &Path) {
    let agent = add_agent(cluster, AGENT, format!("--encrypt={NEW_KEY}"));
    cluster.nodes[agent].binary = Some(binary.to_owned());
    cluster.spawn(agent);
    cluster.settle(3, 1);
    start(cluster, LONG, "24h");
    // The run keeps its lease. That of the job would hold up other jobs for a day after the
    // recovery, whenever a leader is elected.
    post(cluster, "/v1/jobs", &job(LONG, "true", "10s", &json!({ "name": AGENT })));
}

/// Has that agent start the run of [`SHORT`].
pub(super) fn store_short(cluster: &Cluster, golden: &Path) {
    let token = start(cluster, SHORT, "10s");
    fs::write(golden.join(TOKEN_FILE), token + "\n").expect("it can be written");
}

/// Checks that the short lease ends its run, that fencing tokens go on rising, and that the run
/// with the long lease is still in progress and keeps a second one from starting.
pub(super) fn check(cluster: &Cluster, golden: &Path) {
    let lost = wait("the short lease to expire", || {
        Some(executions(cluster, SHORT)[0].take()).filter(|it| it["outcome"] != "running")
    });
    assert_eq!((&lost["outcome"], &lost["node_name"]), (&json!("lost"), &json!(AGENT)), "{lost:#}");
    assert!(lost["reason"].as_str().is_some_and(|it| it.contains("lease")), "{lost:#}");

    let on_server = json!({ "seat": "0:1" });
    for name in [LONG, SHORT] {
        post(cluster, "/v1/jobs", &job(name, "echo $CRONCLAVE_FENCING_TOKEN", "20s", &on_server));
        cluster.post(0, &format!("/v1/jobs/{name}/run"), "").expect("the server answers");
    }
    let new = wait("the next run", || outputs(cluster, SHORT).pop());
    let old = lines(&golden.join(TOKEN_FILE)).remove(0);
    let [old, new] = [old, new].map(|it| it.parse::<u64>().expect("it is a number"));
    assert!(old < new, "the fencing token {new} follows {old}");

    let all = executions(cluster, LONG);
    assert_eq!((&all[0]["outcome"], &all[0]["node_name"]), (&json!("running"), &json!(AGENT)));
    let mut later = all.as_array().into_iter().flatten().skip(1);
    assert!(later.all(|it| it["outcome"] == "skipped"), "{all:#}");
}
