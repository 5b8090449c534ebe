//! Advice about missing nodes, keys, clocks and versions.

use std::path::PathBuf;

use cronclave::fuzzing::zone_rules::tzif;
use nix::sys::signal::Signal;

use super::*;
use crate::keys::disasters::copy;
use crate::keys::lockouts::wipe;
use crate::keys::{NEW_KEY, clock};

#[test]
fn servers_are_started_removed_and_replaced() {
    let mut cluster = prepare(3, &[]);
    {
        let cluster = &mut cluster;
        cluster.spawn(0);
        assert_has(&remedy(cluster, "not_founded"), "start the other servers");
    }
    let cluster = &mut start(cluster);
    [1, 2].into_iter().for_each(|server| cluster.kill(server));
    assert_has(&remedy(cluster, "quorum_lost"), "start the missing servers");
    cluster.spawn(1);
    cluster.leader();
    assert_has(&remedy(cluster, "server_missing"), "cronclave raft remove s");
    // A new leader needs some seconds to be sure of the death.
    wait("the removal", || run(cluster, 0, "raft remove s2").ok());
    assert_well(cluster);
    fs::remove_dir_all(cluster.nodes[2].dir.join("data")).unwrap();
    cluster.spawn(2);
    assert_well(cluster);
    run(cluster, 0, "raft transfer").unwrap();
    wipe(cluster, 1);
    assert_has(&remedy(cluster, "server_missing"), "start a new server");
    cluster.spawn(1);
    assert_well(cluster);
}

#[test]
fn agent_is_forgotten_and_a_stopping_server_is_kept() {
    let cluster = &mut start(prepare(1, &[]));
    cluster.kill_agent(1);
    follow(cluster, 0, &remedy(cluster, "node_gone"), "node forget");
    wait("no problem", || problems(cluster, 0).filter(Vec::is_empty));
    cluster.spawn(1);
    let begun = cluster.path("begun");
    let command = format!("echo $CRONCLAVE_RUN > {}; sleep 100", begun.display());
    save(cluster, "long", &command, json!({ "tags": { "name": "s0" } }));
    run(cluster, 0, "job run long").unwrap();
    let id = wait("the run", || lines(&begun).pop());
    cluster.signal(0, Signal::SIGTERM);
    assert_has(&remedy(cluster, "stopping"), "start it again");
    // The server can end before it has answered.
    drop(run(cluster, 0, &format!("job cancel long {id}")));
    assert!(cluster.wait_exit(0).success());
    cluster.spawn(0);
    assert_well(cluster);
}

#[test]
fn key_is_changed_by_restarts_after_an_agent_got_it_too_early() {
    let cluster = &mut start(prepare(1, &[]));
    let keys = |own, also| [format!("--encrypt={own}"), format!("--encrypt-also={also}")];
    restart(cluster, 1, "--encrypt", &keys(NEW_KEY, "")[..1]);
    assert_has(&remedy(cluster, "key_mismatch"), "restart a0 with");
    for step in [keys(OLD_KEY, NEW_KEY), keys(NEW_KEY, OLD_KEY)] {
        (0..2).for_each(|node| restart(cluster, node, "--encrypt", &step));
        cluster.settle(1, 1);
    }
    follow(cluster, 0, &remedy(cluster, "encryption_unfinished"), "secret rekey");
    (0..2).for_each(|node| restart(cluster, node, "--encrypt-also", &[]));
    assert_well(cluster);
}

#[test]
fn wrong_clock_is_corrected() {
    let mut cluster = prepare(3, &[]);
    clock::install(&mut cluster, 2);
    let cluster = &mut start(cluster);
    clock::set_ahead(cluster, 30);
    assert_has(&remedy(cluster, "clock_off"), "synchronize it");
    clock::set_ahead(cluster, 0);
    assert_well(cluster);
}

#[test]
fn old_time_zone_rules_are_updated() {
    let mut cluster = prepare(1, &[]);
    let rules = cluster.path("zoneinfo");
    fs::create_dir(&rules).unwrap();
    cluster.nodes[0].variables.push(("TZDIR", rules.clone().into()));
    (0..2).for_each(|node| clock::install(&mut cluster, node));
    let ahead = chrono::TimeDelta::days(900);
    clock::set_ahead(&cluster, ahead.num_seconds());
    let cluster = &start(cluster);
    assert_has(&remedy(cluster, "timezone_rules_old"), "SIGHUP");
    fs::write(rules.join("GMT0"), tzif(0)).unwrap();
    let version = (chrono::Utc::now() + ahead).format("%Ya").to_string();
    fs::write(rules.join("+VERSION"), version).unwrap();
    cluster.signal(0, Signal::SIGHUP);
    assert_well(cluster);
}

/// Without `CRONCLAVE_UPGRADE_FROM`, `upgrade-hold` stands for the old version.
#[test]
fn upgrade_is_finished_and_taken_back() {
    let old = std::env::var_os("CRONCLAVE_UPGRADE_FROM").map(PathBuf::from);
    let hold = ["--upgrade-hold".to_owned()];
    let as_old = &hold[..usize::from(old.is_none())];
    let mut cluster = prepare(3, &Vec::from_iter(as_old.iter().map(String::as_str)));
    cluster.nodes.iter_mut().for_each(|node| node.binary.clone_from(&old));
    let cluster = &mut start(cluster);
    cluster.kill(0);
    // Before 0.7.0, a recovery always pauses the cluster, and no times are unknown.
    let has_unknown_times = crate::upgrade::version(cluster) >= (0, 7);
    copy(cluster, "data", "copy");
    cluster.spawn(0);
    for node in 0..4 {
        cluster.nodes[node].binary = None;
        restart(cluster, node, &hold[0], &hold[..usize::from(node == 0)]);
        cluster.settle(3, 1);
    }
    assert_has(&remedy(cluster, "upgrade_unfinished"), "remove upgrade-hold");
    restart(cluster, 0, &hold[0], &[]);
    assert_well(cluster);

    (0..3).for_each(|server| cluster.kill(server));
    // A cluster that was held from its first start has no level that can be paused.
    if old.is_some() {
        copy(cluster, "copy", "data");
    }

    let paused = if has_unknown_times { " --paused" } else { "" };
    let recover = format!("raft recover data --unsafe --older-copy --yes s0{paused}");
    let steps = run(cluster, 0, &recover).unwrap();
    (1..3).for_each(|server| drop(follow(cluster, server, &steps, "log repair")));
    let_a_time_pass();
    for server in 0..3 {
        cluster.nodes[server].binary.clone_from(&old);
        cluster.spawn(server);
    }
    cluster.settle(3, 1);
    follow(cluster, 0, &remedy(cluster, "paused"), "resume");
    if has_unknown_times {
        accept_unknown_times(cluster);
    }
    assert_well(cluster);
}
