//! Nodes that prove to each other who they are, and callers that show a token.

use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::json;

use crate::cluster::{Cluster, Role, Row, slowness, wait};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";

/// What a command of the program prints, run as by the account of the node.
fn run_on(cluster: &Cluster, node: usize, args: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    let dir = &cluster.nodes[node].dir;
    command.env_clear().env("HOME", dir).env("DKRON_DATA_DIR", dir.join("data")).current_dir(dir);
    let output = command.args(args).output().expect("the binary starts");
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    (output.status.success(), text)
}

fn job(schedule: &str, tag: (&str, &str)) -> serde_json::Value {
    json!({ "name": "tick", "schedule": schedule, "executor": "shell", "tags": { tag.0: tag.1 },
            "executor_config": { "command": "true" } })
}

#[test]
fn whoever_lacks_the_key_takes_no_part() {
    let mut cluster = Cluster::prepare(3, 1, &[]);
    for node in &mut cluster.nodes {
        node.args.extend(["--encrypt".into(), KEY.into()]);
    }
    (0..4).for_each(|node| cluster.spawn(node));
    cluster.settle(3, 1);
    let stranger = cluster.add("stranger", Role::Agent);
    let server = cluster.addr_of(0).to_string();
    let more = ["--retry-join".into(), server, "--tag".into(), "kind=agent".into()];
    cluster.nodes[stranger].args.extend(more);
    cluster.spawn(stranger);
    wait("a server to refuse the stranger", || {
        cluster.log(0).contains("not encrypted with the key of this cluster").then_some(())
    });
    cluster.put_job(0, &job("@manually", ("kind", "agent")));
    let ran = cluster.post(1, "/v1/jobs/tick/run?wait=10s", "").unwrap().json();
    assert_eq!(ran["executions"].as_array().unwrap().len(), 1, "{ran}");
    assert_eq!((&ran["success"], &ran["executions"][0]["node_name"]), (&json!(true), &json!("a0")));
    assert_eq!(cluster.members(2).unwrap().len(), 4);
}

#[test]
fn a_running_cluster_changes_over_to_encryption_without_a_gap() {
    let mut cluster = Cluster::start(3, 0);
    cluster.put_job(0, &job("@every 1s", ("server", "true:1")));
    for mode in ["accept", "send", "require"] {
        for node in 0..3 {
            cluster.signal(node, Signal::SIGTERM);
            cluster.wait_exit(node);
            let args = &mut cluster.nodes[node].args;
            args.retain(|arg| !arg.starts_with("--encrypt"));
            args.extend([format!("--encrypt={KEY}"), format!("--encrypt-mode={mode}")]);
            cluster.spawn(node);
            cluster.settle(3, 0);
        }
    }
    // A new leader waits for its nodes, and what is late then does not outlive a change of its job.
    let restarted = chrono::Utc::now();
    wait("the late runs", || {
        let is_new = |row: &Row| {
            let due = chrono::DateTime::parse_from_rfc3339(&row.due);
            row.outcome == "succeeded" && due.is_ok_and(|due| due > restarted)
        };
        let has_run = cluster.rows(0, "tick")?.iter().any(is_new);
        let late = cluster.get(0, "/v1/jobs/tick")?.json()["late"].as_u64()?;
        (has_run && late == 0).then_some(())
    });
    let rows = cluster.finish_job(0, "tick");
    let bad: Vec<_> = rows.iter().filter(|row| row.outcome != "succeeded").collect();
    assert!(!rows.is_empty() && bad.is_empty(), "{bad:?}");
    let due = |row: &Row| chrono::DateTime::parse_from_rfc3339(&row.due).unwrap().timestamp();
    let is_next = |pair: &[Row]| due(&pair[1]) == due(&pair[0]) + 1;
    assert!(rows.windows(2).all(is_next), "{rows:?}");
}

#[test]
fn a_token_of_the_first_server_lets_an_agent_in() {
    let mut cluster = Cluster::empty();
    let server = cluster.add("s0", Role::Server);
    cluster.nodes[server].args.extend(["--bootstrap-expect".into(), "1".into()]);
    let bind = cluster.addr_of(server).to_string();
    let (done, token) = run_on(&cluster, server, &["init", "--bind-addr", &bind]);
    assert!(done && token.starts_with("cronclave_join_"), "{token}");
    cluster.spawn(server);
    cluster.settle(1, 0);
    let agent = cluster.add("a0", Role::Agent);
    let more = ["--join-token".into(), token, "--tag".into(), "kind=agent".into()];
    cluster.nodes[agent].args.extend(more);
    cluster.spawn(agent);
    cluster.settle(1, 1);
    cluster.put_job(server, &job("@manually", ("kind", "agent")));
    let run = || cluster.post(server, "/v1/jobs/tick/run?wait=10s", "").unwrap();
    // The agent has just joined: the run waits until it takes orders.
    let ran = run().json();
    assert_eq!(ran["success"], true, "{ran}");

    // An agent has a key by which it opens the secrets that its runs name.
    let secret = json!({ "value": "hunter2", "jobs": ["t*"] }).to_string().into_bytes();
    let put = cluster.call(server, Method::PUT, "/v1/secrets/api", secret);
    assert_eq!(put.unwrap().status, 200);
    let mut outgoing = job("@manually", ("kind", "agent"));
    let command = "test '${secret:api}' = hunter2 && echo ${secret:api}";
    outgoing["executor_config"] = json!({ "shell": "true", "command": command });
    cluster.put_job(server, &outgoing);
    let ran = run().json();
    assert_eq!(ran["success"], true, "{ran}");
    assert_eq!(ran["executions"][0]["output"], "***\n", "{ran}");

    // What it has proved counts no more from the moment in which it is expelled.
    let addr = cluster.url(server, "");
    let (done, said) = run_on(&cluster, server, &["expel", "a0", "--addr", &addr]);
    assert!(done, "{said}");
    wait("the agent to be refused", || {
        cluster.log(agent).contains("its certificate was revoked").then_some(())
    });
    assert_eq!(run().status, 400, "no node is left to run it on");
}

#[test]
fn a_revoked_token_is_refused_by_every_server_at_once() {
    let cluster = Cluster::start(3, 0);
    let servers: Vec<String> = (0..3).map(|node| cluster.url(node, "")).collect();
    let addr = |node: usize| ["--addr".to_owned(), servers[node].clone()];
    let asks = |node: usize, args: &[&str]| {
        let addr = addr(node);
        run_on(&cluster, node, &[args, &[&*addr[0], &*addr[1]]].concat())
    };
    let (done, token) = asks(0, &["token", "create", "ci", "--role", "viewer"]);
    assert!(done && token.starts_with("cronclave_"), "{token}");
    let listed = |node: usize| asks(node, &["job", "list", "--token", &token]).0;
    (0..3).for_each(|node| wait("the token to be known", || listed(node).then_some(())));
    for node in 0..3 {
        assert_eq!(cluster.get(node, "/v1/jobs").unwrap().status, 401, "nobody is let in without");
        assert_eq!(cluster.get(node, "/health").unwrap().status, 200);
    }
    let (done, text) = asks(1, &["token", "revoke", "ci"]);
    assert!(done, "who may read the data directory may do everything: {text}");
    let revoked = Instant::now();
    (0..3).for_each(|node| wait("the token to be refused", || (!listed(node)).then_some(())));
    let most = Duration::from_secs(10).mul_f64(slowness());
    assert!(revoked.elapsed() < most, "{:?}", revoked.elapsed());
    let (_, audit_log) = asks(2, &["audit"]);
    assert!(audit_log.contains("token ci revoked") && audit_log.contains("local"), "{audit_log}");
}
