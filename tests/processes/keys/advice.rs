//! Follows the advice of `status`, of fatal messages and of the guides, in the situation that it is
//! for. Each case ends with [`assert_well`].

mod jobs;
mod nodes;
mod stalls;
mod storage;

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use super::{OLD_KEY, assert_has, run};
use crate::cluster::{Cluster, lines, wait, wait_for_phase};

/// The problems that need a set-up of their own.
const ELSEWHERE: [(&str, &str); 8] = [
    ("refusals.rs", "name_taken"),
    ("keys/old_cluster.rs", "old_leases"),
    ("survivors.rs", "lease_not_enforced process_survives"),
    ("keys/disasters.rs", "cluster_set_back times_unknown too_few_servers"),
    ("keys/years.rs", "certificate_ends"),
    ("confined.rs", "jobs_unconfined secrets_old_key teams_share_key"),
    ("damage.rs", "history_lost servers_differ storage_damaged storage_unchecked"),
    ("half-broken", "disk_stalled peer_port_blocked"),
];

/// Returns encrypted nodes that are not started. The last one is the agent `a0`.
fn prepare(servers: usize, more: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(servers, 1, more);
    for node in &mut cluster.nodes {
        node.args.extend([format!("--tag=name={}", node.name), format!("--encrypt={OLD_KEY}")]);
    }
    cluster
}

/// Starts the nodes, and a job on the agent that appends each scheduled time to a file.
fn start(mut cluster: Cluster) -> Cluster {
    let count = cluster.nodes.len();
    for node in 0..count {
        if !cluster.is_running(node) {
            cluster.spawn(node);
        }
    }
    cluster.settle(count - 1, 1);
    let command = format!("echo $CRONCLAVE_DUE >> {}", cluster.path("tick").display());
    save(&cluster, "tick", &command, json!({ "schedule": "* * * * * *" }));
    await_lines(&cluster, "tick");
    cluster
}

/// Saves a job. By default it runs on the agent, and only by hand.
fn save(cluster: &Cluster, name: &str, command: &str, more: Value) {
    let mut job = json!({
        "name": name, "schedule": "@manually", "tags": { "name": "a0" }, "executor": "shell",
        "executor_config": { "command": command, "shell": "true" },
    });
    if let (Value::Object(all), Value::Object(more)) = (&mut job, more) {
        all.extend(more);
    }
    cluster.put_job(0, &job);
}

#[track_caller]
fn await_lines(cluster: &Cluster, file: &str) {
    let before = lines(&cluster.path(file)).len();
    wait("more runs", || (lines(&cluster.path(file)).len() > before + 1).then_some(()));
}

fn problems(cluster: &Cluster, node: usize) -> Option<Vec<Value>> {
    cluster.get(node, "/health?verbose")?.json()["problems"].as_array().cloned()
}

/// Waits until the first server has a problem, and returns its remedy.
#[track_caller]
fn remedy(cluster: &Cluster, name: &str) -> String {
    let found = wait(name, || problems(cluster, 0)?.into_iter().find(|it| it["name"] == name));
    found["remedy"].as_str().expect("it is text").to_owned()
}

/// Runs the command in `advice` that begins with `start` on a node, and confirms it if it asks.
#[track_caller]
fn follow(cluster: &Cluster, node: usize, advice: &str, start: &str) -> String {
    assert_has(advice, &format!("cronclave {start}"));
    let mut commands = advice.rsplit("cronclave ").filter(|it| it.starts_with(start));
    let line = commands
        .find_map(|it| it.split(['`', ',', ';', '\n']).next()?.split(": ").next())
        .expect("it has one");
    let mut line = line.replace("DIR", "data").replace("FILE", "saved");
    if ["log repair", "log restore", "raft recover"].contains(&start) {
        line += &format!(" --yes {}", cluster.nodes[node].name);
    }
    run(cluster, node, &line).unwrap_or_else(|said| panic!("{line}: {said}"))
}

/// Lets `tick` have a scheduled time while no server runs.
fn let_a_time_pass() {
    [5, 0, 5].into_iter().for_each(wait_for_phase);
}

/// Ends the problem that a recovery leaves, after a look at the report.
#[track_caller]
fn accept_unknown_times(cluster: &Cluster) {
    let advice = remedy(cluster, "times_unknown");
    assert_has(&follow(cluster, 0, &advice, "report"), "tick");
    await_lines(cluster, "tick");
    follow(cluster, 0, &advice, "acknowledge");
}

/// Restarts a node without the arguments that begin with `old`, and with the `new` ones.
fn restart(cluster: &mut Cluster, node: usize, old: &str, new: &[String]) {
    cluster.kill_agent(node);
    cluster.nodes[node].args.retain(|it| !it.starts_with(old));
    cluster.nodes[node].args.extend_from_slice(new);
    cluster.spawn(node);
}

/// Checks that every node runs a job, that no time has run twice, and that no server has a problem.
#[track_caller]
fn assert_well(cluster: &Cluster) {
    let servers = cluster.running_servers();
    cluster.settle(servers.len(), 1);
    for node in servers.iter().map(|it| &*cluster.nodes[*it].name).chain(["a0"]) {
        save(cluster, node, ":", json!({ "tags": { "name": node } }));
        wait(node, || run(cluster, 0, &format!("job run {node} --wait 10s")).ok());
    }
    await_lines(cluster, "tick");
    let times = lines(&cluster.path("tick"));
    assert_eq!(BTreeSet::from_iter(&times).len(), times.len(), "{times:?}");
    for server in servers {
        let first = format!("the end of {:?}", problems(cluster, server));
        wait(&first, || problems(cluster, server).filter(Vec::is_empty));
    }
    wait("a status without problems", || run(cluster, 0, "status --check").ok());
}

#[test]
fn each_problem_of_the_runbooks_is_followed_or_listed() {
    let read = |path: &str| fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR")));
    let cases = ["jobs", "nodes", "stalls", "storage"];
    let cases = cases.map(|it| read(&format!("tests/processes/keys/advice/{it}.rs")).unwrap());
    let runbooks = read("docs/guides/runbooks.md").unwrap();
    let names = runbooks.lines().filter_map(|it| it.strip_prefix("### "));
    for name in names.filter(|it| it.starts_with(char::is_lowercase)) {
        let is_listed = ELSEWHERE.iter().any(|(_, all)| all.split(' ').any(|it| it == name));
        let is_followed = cases.concat().contains(&format!("remedy(cluster, \"{name}\")"));
        assert!(is_listed != is_followed, "{name}");
    }
}
