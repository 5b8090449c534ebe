//! Nodes and backups that have another key than the one in use.

use std::fs;

use super::{NEW_KEY, OLD_KEY, assert_has, assert_works, invite, rotate, run, set_secret};
use crate::cluster::{Cluster, Role, wait};

const WRONG_KEY: &str = "ICEiIyQlJicoKSorLC0uLw==";

pub(super) fn start_with_key(cluster: &mut Cluster, node: usize, key: &str) {
    let args = &mut cluster.nodes[node].args;
    args.retain(|it| !it.starts_with("--encrypt="));
    args.push(format!("--encrypt={key}"));
    cluster.spawn(node);
}

pub(super) fn start(servers: usize, agents: usize) -> Cluster {
    let mut cluster = Cluster::prepare(servers, agents, &[]);
    for node in 0..servers + agents {
        let tag = format!("--tag=name={}", cluster.nodes[node].name);
        cluster.nodes[node].args.push(tag);
        start_with_key(&mut cluster, node, OLD_KEY);
    }
    cluster.settle(servers, agents);
    set_secret(&cluster);
    cluster
}

pub(super) fn wipe(cluster: &mut Cluster, node: usize) {
    cluster.kill(node);
    fs::remove_dir_all(cluster.nodes[node].dir.join("data")).expect("it is ours");
}

/// Waits until the answer of the first server has this text, and returns the answer.
#[track_caller]
pub(super) fn await_text(cluster: &Cluster, path: &str, text: &str) -> String {
    wait(text, || Some(cluster.get(0, path)?.json().to_string()).filter(|it| it.contains(text)))
}

/// Begins a rotation that has to wait.
fn begin_rotation(cluster: &Cluster) {
    let body = format!(r#"{{"key":"{NEW_KEY}"}}"#);
    wait("a rotation", || cluster.post(0, "/v1/keys/rotate", &body).filter(|it| it.status == 202));
    let stored = cluster.nodes[0].dir.join("data/trust/secret");
    wait("its keys", || stored.exists().then_some(()));
}

#[test]
fn nodes_join_a_rotation_with_only_the_new_key_and_without_a_quorum() {
    let cluster = &mut start(3, 1);
    assert_works(cluster, "a0");
    [2, 3].into_iter().for_each(|node| cluster.kill(node));
    begin_rotation(cluster);
    wipe(cluster, 1);
    [1, 2, 3].into_iter().for_each(|node| start_with_key(cluster, node, NEW_KEY));
    await_text(cluster, "/v1/keys", r#""rotation":null"#);
    ["s1", "s2", "a0"].into_iter().for_each(|node| assert_works(cluster, node));
    assert!(!cluster.nodes[3].dir.join("data/trust/secret").exists());
}

#[test]
fn server_with_a_wrong_key_is_not_reported_as_down() {
    let cluster = &mut start(3, 0);
    cluster.kill(2);
    begin_rotation(cluster);
    start_with_key(cluster, 2, WRONG_KEY);
    let said = await_text(cluster, "/v1/problems", "s2 is running with another key");
    assert_has(&said, "restart s2 with the newest key");
    assert!(!said.contains("start it again") && !said.contains("not answer"), "{said}");
    assert_has(&run(cluster, 0, "key status").unwrap(), "s2 runs with another key");
    cluster.kill(2);
    start_with_key(cluster, 2, NEW_KEY);
    await_text(cluster, "/v1/keys", r#""rotation":null"#);
    wait("no problem", || run(cluster, 0, "status --check").ok());
}

#[test]
fn server_without_encrypt_refuses_a_random_key_for_the_others() {
    let cluster = &mut start(1, 0);
    let token = run(cluster, 0, "join-token create --for server").unwrap();
    let joined = invite(cluster, "s1", Role::Server, &token);
    cluster.spawn(joined);
    cluster.settle(2, 0);
    assert_has(&run(cluster, joined, "key rotate").unwrap_err(), "s0 has the setting encrypt");
}

/// Makes a backup, rotates the key, and replaces the server by an empty one with `key`.
fn lose_server_after_rotation(key: &str) -> Cluster {
    let mut cluster = start(1, 0);
    let token = run(&cluster, 0, "join-token create").expect("a token");
    let agent = invite(&mut cluster, "a0", Role::Agent, &token);
    cluster.spawn(agent);
    assert_works(&cluster, "a0");
    run(&cluster, 0, "backup saved").expect("a backup");
    rotate(&cluster);
    let given = cluster.nodes[agent].dir.join("data/trust/given.json");
    wait("the agent to retire the key", || fs::read_to_string(&given).ok()?.find(r#""also":null"#));
    let dir = &cluster.nodes[0].dir;
    let saved = fs::read_to_string(dir.join("saved")).expect("it was written");
    let (_, needed) = saved.split_once(r#""keys":[""#).expect("the backup names its key");
    fs::copy(dir.join("data/trust/keys").join(&needed[..16]), dir.join("old")).expect("its file");
    wipe(&mut cluster, 0);
    start_with_key(&mut cluster, 0, key);
    cluster.leader();
    cluster
}

#[test]
fn restore_after_a_rotation_takes_the_old_key_only_for_the_secrets() {
    let cluster = &lose_server_after_rotation(NEW_KEY);
    for line in ["restore saved --dry-run", "restore saved", "restore saved --key-file new"] {
        assert_has(&run(cluster, 0, line).unwrap_err(), "1 secret cannot be restored");
    }
    run(cluster, 0, "restore saved --key-file new --key-file old").unwrap();
    assert_works(cluster, "a0");
    assert_has(&run(cluster, 0, "restore saved").unwrap_err(), "--key-file");
    // A newer value is no loss, and the key can also be the former value of `encrypt`.
    set_secret(cluster);
    fs::write(cluster.nodes[0].dir.join("old"), format!("{OLD_KEY}\r\n")).unwrap();
    assert_has(&run(cluster, 0, "restore saved --key-file old").unwrap(), "newer value");
}

#[test]
fn cluster_that_is_restored_with_a_retired_key_says_how_its_agents_return() {
    let cluster = &mut lose_server_after_rotation(OLD_KEY);
    run(cluster, 0, "restore saved").unwrap();
    await_text(cluster, "/v1/problems", "cronclave key rotate --key-file");
    assert_eq!(cluster.members(0).unwrap().len(), 1);
    // A running agent that cannot read the answer in the first step gets the next a minute later.
    cluster.kill(1);
    rotate(cluster);
    cluster.spawn(1);
    assert_works(cluster, "a0");
    wait("no problem", || run(cluster, 0, "status --check").ok());
}
