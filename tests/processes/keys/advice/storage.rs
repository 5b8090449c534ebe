//! Advice about full, damaged and lost disks.

use super::*;
use crate::keys::lockouts::wipe;
use crate::small_disk::{SmallDisk, has_own_mounts};

#[test]
fn full_disk_gets_space() {
    if !has_own_mounts("keys::advice::storage::full_disk_gets_space") {
        return;
    }
    let cluster = prepare(1, &["--log-segment-size=1MiB"]);
    let disk = SmallDisk::mount(&cluster.nodes[0].dir.join("data"), 32);
    let cluster = &start(cluster);
    disk.fill();
    let mut number = 0;
    let mut write = |status| {
        number += 1;
        let command = format!(": {number:9000}");
        let job = json!({ "name": "large", "schedule": "@manually", "command": command });
        cluster.post(0, "/v1/jobs", &job.to_string()).filter(|it| it.status == status)
    };
    wait("a refusal", || write(507));
    assert_has(&remedy(cluster, "disk_full"), "no restart is needed");
    disk.free();
    wait("a write", || write(201));
    assert_well(cluster);
}

#[test]
fn single_server_continues_with_a_damaged_log_and_then_with_a_backup() {
    let cluster = &mut start(prepare(1, &[]));
    save(cluster, "damaged", ":", json!({}));
    await_lines(cluster, "tick");
    cluster.kill(0);
    let segment = cluster.nodes[0].dir.join("data/log/00000000000000000001.log");
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(7).position(|it| it == b"damaged").unwrap();
    bytes[at..][..7].fill(0);
    fs::write(segment, bytes).unwrap();
    cluster.spawn(0);
    assert_eq!(cluster.wait_exit(0).code(), Some(3));
    assert_has(&follow(cluster, 0, &cluster.log(0), "log inspect"), "DAMAGED");
    follow(cluster, 0, &cluster.log(0), "raft recover");
    cluster.spawn(0);
    accept_unknown_times(cluster);
    assert_well(cluster);

    run(cluster, 0, "backup saved").unwrap();
    await_lines(cluster, "tick");
    wipe(cluster, 0);
    cluster.spawn(0);
    follow(cluster, 0, &remedy(cluster, "agents_of_other_cluster"), "restore");
    accept_unknown_times(cluster);
    assert_well(cluster);
}

#[test]
fn cluster_without_a_key_is_recovered_and_gets_its_old_nodes_back() {
    let mut cluster = prepare(3, &[]);
    cluster.nodes.iter_mut().for_each(|node| drop(node.args.pop()));
    let cluster = &mut start(cluster);
    [1, 2].into_iter().for_each(|server| cluster.kill(server));
    let advice = remedy(cluster, "quorum_lost");
    cluster.kill(0);
    assert_has(&follow(cluster, 0, &advice, "raft show"), "last entry");
    follow(cluster, 0, &advice, "raft recover");
    let_a_time_pass();
    cluster.spawn(0);
    let advice = remedy(cluster, "agents_of_other_cluster");
    assert!(!run(cluster, 0, "status").unwrap().contains("separate_clusters"));
    cluster.kill(3);
    follow(cluster, 3, &advice, "log repair");
    [1, 3].into_iter().for_each(|node| cluster.spawn(node));
    let advice = remedy(cluster, "separate_clusters");
    cluster.kill(1);
    for server in [1, 2] {
        follow(cluster, server, &advice, "log repair");
        cluster.spawn(server);
    }
    accept_unknown_times(cluster);
    assert_well(cluster);
}

#[test]
fn servers_that_have_all_set_their_data_aside_are_recovered() {
    let cluster = &mut start(prepare(3, &[]));
    (0..3).for_each(|server| cluster.kill(server));
    for server in 0..3 {
        fs::remove_file(cluster.nodes[server].dir.join("data/superblock")).unwrap();
        cluster.spawn(server);
        wait("its start", || problems(cluster, server));
    }
    let advice = remedy(cluster, "no_leader");
    (0..3).for_each(|server| cluster.kill(server));
    let steps = follow(cluster, 0, &advice, "raft recover");
    (1..3).for_each(|server| drop(follow(cluster, server, &steps, "log repair")));
    let_a_time_pass();
    (0..3).for_each(|server| cluster.spawn(server));
    accept_unknown_times(cluster);
    assert_well(cluster);
}
