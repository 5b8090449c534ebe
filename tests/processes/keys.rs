//! Join tokens, renewal of certificates, and rotation of the key.

mod advice;
mod clock;
mod disasters;
mod https;
mod lockouts;
mod old_cluster;
mod years;

use std::fs;
use std::process::Command;

use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Role, wait};

const OLD_KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";
const NEW_KEY: &str = "EBESExQVFhcYGRobHB0eHw==";

/// Runs a command on the machine of a server. Returns its output, or its messages if it fails.
pub(crate) fn run(cluster: &Cluster, server: usize, line: &str) -> Result<String, String> {
    let (mut command, dir) =
        (Command::new(env!("CARGO_BIN_EXE_cronclave")), &cluster.nodes[server].dir);
    command.env_clear().env("HOME", dir).env("DKRON_DATA_DIR", dir.join("data")).current_dir(dir);
    command.env("CRONCLAVE_ADDR", cluster.url(server, ""));
    let output = command.args(line.split(' ')).output().map_err(|error| error.to_string())?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in:\n{text}");
}

/// Rotates the key of a cluster, and waits for the end.
pub(crate) fn rotate(cluster: &Cluster) {
    fs::write(cluster.nodes[0].dir.join("new"), NEW_KEY).expect("the directory is ours");
    run(cluster, 0, "key rotate --key-file new").expect("the rotation ends");
}

fn init(cluster: &Cluster, more: &str) -> String {
    run(cluster, 0, &format!("init --bind-addr {} {more}", cluster.addr_of(0))).expect("a token")
}

/// Adds a node with a join token, and with its name as a tag.
fn invite(cluster: &mut Cluster, name: &str, role: Role, token: &str) -> usize {
    let node = cluster.add(name, role);
    cluster.nodes[node]
        .args
        .extend([format!("--tag=name={name}"), format!("--join-token={token}")]);
    node
}

fn set_secret(cluster: &Cluster) {
    let put = cluster.call(0, Method::PUT, "/v1/secrets/db", br#"{"value":"hunter2"}"#.to_vec());
    assert_eq!(put.map(|it| it.status), Some(200));
}

/// Returns a job for one node, which fails unless it gets the secret.
fn job_on(node: &str, schedule: &str) -> Value {
    json!({ "name": node, "schedule": schedule, "tags": { "name": node }, "executor": "shell",
            "executor_config": { "command": "test ${secret:db} = hunter2" } })
}

#[track_caller]
fn assert_works(cluster: &Cluster, node: &str) {
    let leader = cluster.leader();
    cluster.put_job(leader, &job_on(node, "@manually"));
    let path = format!("/v1/jobs/{node}/run?wait=10s");
    let ran = wait(&path, || cluster.post(leader, &path, "").filter(|it| it.status == 200));
    assert_eq!(ran.json()["success"], true, "{ran:?}");
}

#[track_caller]
fn assert_refused(cluster: &mut Cluster, name: &str, token: &str, reason: &str) {
    let node = invite(cluster, name, Role::Agent, token);
    cluster.spawn(node);
    assert!(!cluster.wait_exit(node).success());
    assert_has(&cluster.log(node), reason);
}

#[test]
fn join_tokens_end_by_use_revocation_and_expulsion() {
    let cluster = &mut Cluster::start_with(1, 0, &["--encrypt", OLD_KEY]);
    set_secret(cluster);
    let once = run(cluster, 0, "join-token create --uses 1 --expires-in never").unwrap();
    let agent = invite(cluster, "a0", Role::Agent, &once);
    cluster.spawn(agent);
    assert_works(cluster, "a0");
    assert_refused(cluster, "second", &once, "is used up");
    assert_has(&run(cluster, 0, "join-token list").unwrap(), "used up");
    assert_has(&run(cluster, 0, "audit").unwrap(), "node a0 joined with join token");

    let unused = init(cluster, &format!("--encrypt {OLD_KEY}"));
    run(cluster, 0, &format!("join-token revoke {unused}")).unwrap();
    assert_refused(cluster, "third", &unused, "was revoked");
    assert_has(&run(cluster, 0, "join-token revoke abc").unwrap_err(), "no join token has this id");
    assert_has(&run(cluster, 0, "join-token create --team web").unwrap_err(), "does not exist");

    run(cluster, 0, "expel a0").unwrap();
    assert_refused(cluster, "renamed", &once, "was revoked");
    cluster.kill(agent);
    fs::remove_dir_all(cluster.nodes[agent].dir.join("data/trust")).unwrap();
    let token = run(cluster, 0, "join-token create").unwrap();
    *cluster.nodes[agent].args.last_mut().unwrap() = format!("--join-token={token}");
    cluster.spawn(agent);
    assert_works(cluster, "a0");
    // The cluster remembers it like any other member.
    [agent, 0].into_iter().for_each(|node| cluster.kill(node));
    cluster.spawn(0);
    wait("a0 to be listed", || cluster.members(0)?.into_iter().find(|it| it["Name"] == "a0"));
}

#[test]
fn cluster_with_encrypt_rotates_to_the_key_of_its_operator() {
    let cluster = &mut Cluster::prepare(1, 2, &[]);
    for node in 0..3 {
        let tag = format!("--tag=name={}", cluster.nodes[node].name);
        cluster.nodes[node].args.extend([tag, format!("--encrypt={OLD_KEY}")]);
        cluster.spawn(node);
    }
    cluster.settle(1, 2);
    set_secret(cluster);
    assert_works(cluster, "a1");
    let stored = run(cluster, 0, "join-token create").unwrap();
    let signed = init(cluster, &format!("--encrypt {OLD_KEY}"));
    assert_has(&run(cluster, 0, "key rotate").unwrap_err(), "--key-file");
    fs::write(cluster.nodes[0].dir.join("new"), format!("\u{feff}{NEW_KEY}\r\n")).unwrap();
    cluster.kill(2);
    wait("the rotation to name the missing agent", || {
        let said = run(cluster, 0, "key rotate --key-file new --wait 1s").unwrap_err();
        said.contains("a1 does not answer").then_some(())
    });
    cluster.spawn(2);
    assert_has(&run(cluster, 0, "key rotate --key-file new").unwrap(), "need the old key");
    assert_eq!(cluster.post(0, "/v1/rekey", "").unwrap().json()["unchanged"], 1);
    assert_refused(cluster, "late", &signed, "retired key");
    run(cluster, 0, "expel a1").unwrap();

    // The old key in the settings works only together with the data directory.
    let (new, old) = (
        invite(cluster, "new", Role::Agent, &stored),
        invite(cluster, "old", Role::Agent, &stored),
    );
    cluster.nodes[old].args.push(format!("--encrypt={OLD_KEY}"));
    [0, 1, 2].into_iter().for_each(|node| cluster.kill(node));
    [new, 0, 1, old].into_iter().for_each(|node| cluster.spawn(node));
    ["a0", "new"].into_iter().for_each(|node| assert_works(cluster, node));
    wait("the old key to be rejected", || cluster.log(old).find("another encryption key"));
    cluster.kill(old);
    *cluster.nodes[old].args.last_mut().unwrap() = format!("--encrypt={NEW_KEY}");
    cluster.spawn(old);
    assert_works(cluster, "old");
}
