//! Advice about nodes that answer, but do not get on with their work.

use std::path::PathBuf;

use nix::sys::signal::Signal;

use super::*;
use crate::keys::clock;
use crate::keys::lockouts::wipe;

/// Starts a cluster. While the returned file exists, syncs hang in one folder of one node.
fn with_bad_disk(servers: usize, node: usize, folder: &str) -> (Cluster, PathBuf) {
    let mut cluster = prepare(servers, &[]);
    (0..=servers).for_each(|node| clock::install(&mut cluster, node));
    let switch = cluster.path("hang");
    cluster.nodes[node]
        .variables
        .extend([("HANG_WHILE", switch.clone().into()), ("HANG_IN", folder.into())]);
    (start(cluster), switch)
}

#[test]
fn slow_history_is_relieved_and_the_schedule_catches_up() {
    let (cluster, switch) = &with_bad_disk(1, 0, "data/history");
    save(cluster, "loud", "seq 50000", json!({}));
    fs::write(switch, "").unwrap();
    wait("a full backlog", || {
        (0..10).for_each(|_| drop(cluster.post(0, "/v1/jobs/loud/run", "")));
        problems(cluster, 0)?.into_iter().find(|it| it["name"] == "history_behind")
    });
    assert_has(&remedy(cluster, "history_behind"), "what else uses the disk");
    clock::set_ahead(cluster, 65);
    assert_has(&remedy(cluster, "schedule_late"), "disk");
    fs::remove_file(switch).unwrap();
    assert_well(cluster);
}

#[test]
fn node_that_starts_nothing_is_named_and_late_runs_are_dropped() {
    let (cluster, switch) = &with_bad_disk(1, 1, "data/log");
    let items =
        json!({ "name": "a", "command": ":", "for_each": Vec::from_iter(0..520), "at_once": 520 });
    let job = json!({ "name": "many", "schedule": "@manually", "tags": { "name": "a0:1" },
                      "steps": [items] });
    cluster.put_job(0, &job);
    fs::write(switch, "").unwrap();
    run(cluster, 0, "job run many").unwrap();
    let_a_time_pass();
    clock::set_ahead(cluster, 65);
    assert_has(&follow(cluster, 0, &remedy(cluster, "runs_not_started"), "running"), "a0");
    follow(cluster, 0, &remedy(cluster, "overloaded"), "misfire");
    fs::remove_file(switch).unwrap();
    assert_well(cluster);
}

#[test]
fn server_gets_its_vote_when_its_disk_works_and_when_its_peers_are_back() {
    let (cluster, switch) = &mut with_bad_disk(3, 2, "data/log");
    wipe(cluster, 2);
    (0..2).for_each(|server| cluster.signal(server, Signal::SIGSTOP));
    cluster.spawn(2);
    wait("its start", || problems(cluster, 2));
    fs::write(&switch, "").unwrap();
    (0..2).for_each(|server| cluster.signal(server, Signal::SIGCONT));
    assert_has(&remedy(cluster, "server_without_vote"), "when it has fetched all data");
    fs::remove_file(switch).unwrap();
    assert_well(cluster);

    (0..3).for_each(|server| cluster.kill(server));
    let segment = cluster.nodes[0].dir.join("data/log/00000000000000000001.log");
    let mut bytes = fs::read(&segment).unwrap();
    let end = bytes.iter().rposition(|it| *it != 0).unwrap();
    // The next write would have begun in the end frame.
    bytes[end] ^= 0xff;
    fs::write(segment, bytes).unwrap();
    cluster.spawn(0);
    assert_has(&remedy(cluster, "log_in_doubt"), "start the servers");
    (1..3).for_each(|server| cluster.spawn(server));
    assert_well(cluster);
}
