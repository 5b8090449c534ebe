//! What is left of an old cluster after a recovery or a restore: its leases, runs and servers.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::lockouts::{await_text, start, start_with_key, wipe};
use super::{NEW_KEY, OLD_KEY, assert_has, assert_works, run};
use crate::cluster::{Cluster, Role, lines, wait};

/// Saves a job on the agent, which notes its start and runs until the file `end` exists.
fn save(cluster: &Cluster, name: &str, lease: Option<&str>) {
    let [starts, end] = [name, "end"].map(|it| cluster.path(it).display().to_string());
    let command =
        format!("echo >> {starts}; for i in $(seq 900); do test -e {end} && break; sleep .2; done");
    let job = json!({ "name": name, "schedule": "@manually", "tags": { "name": "a0" },
                      "concurrency": "forbid", "command": command, "lease": lease });
    cluster.put_job(0, &job);
}

fn await_starts(cluster: &Cluster, job: &str, count: usize) {
    wait("a start", || (lines(&cluster.path(job)).len() == count).then_some(()));
}

#[test]
fn after_a_restore_only_what_could_collide_waits() {
    let cluster = &mut start(1, 1);
    save(cluster, "long", None);
    save(cluster, "leased", Some("2h"));
    run(cluster, 0, "backup saved").unwrap();
    // Its id is beyond all that the new cluster reaches in this test.
    (0..60).for_each(|_| save(cluster, "long", None));
    run(cluster, 0, "job run long").unwrap();
    await_starts(cluster, "long", 1);
    wipe(cluster, 0);
    start_with_key(cluster, 0, OLD_KEY);
    cluster.leader();
    run(cluster, 0, "restore saved").unwrap();
    cluster.settle(1, 1);
    assert_works(cluster, "a0");

    for (job, reason) in [("long", "is still active on a0"), ("leased", "may be valid until")] {
        run(cluster, 0, &format!("job run {job}")).unwrap();
        assert_has(&run(cluster, 0, &format!("job explain {job}")).unwrap(), reason);
    }
    let status = run(cluster, 0, "status").unwrap();
    assert_has(&status, "waiting (old_cluster): 2");
    assert_has(&status, "cronclave resume --old-leases");
    assert_eq!(["long", "leased"].map(|it| lines(&cluster.path(it)).len()), [1, 0]);

    assert_has(&run(cluster, 0, "resume --old-leases --job long").unwrap(), "nothing changed");
    assert_has(&run(cluster, 0, "resume --old-leases").unwrap(), "of 1 job has ended");
    await_starts(cluster, "leased", 1);
    assert!(!run(cluster, 0, "status").unwrap().contains("old_leases"));
    fs::write(cluster.path("end"), "").unwrap();
    await_starts(cluster, "long", 2);
}

fn remedy(cluster: &Cluster, server: usize) -> Option<String> {
    let health = cluster.get(server, "/health?verbose")?.json();
    let is_it = |it: &&Value| it["name"] == "separate_clusters";
    Some(health["problems"].as_array()?.iter().find(is_it)?["remedy"].as_str()?.to_owned())
}

#[test]
fn replaced_servers_stand_down_and_give_the_advice_of_their_successor() {
    let cluster = &mut start(3, 0);
    // The other two can commit the secret before s0 has written it, so s0 gets time for that.
    (1..3).for_each(|server| cluster.kill(server));
    cluster.signal(0, Signal::SIGTERM);
    cluster.wait_exit(0);
    run(cluster, 0, "raft recover data --unsafe --yes s0").unwrap();
    cluster.spawn(0);
    await_text(cluster, "/v1/problems", "s1, s2 are lost");
    (1..3).for_each(|server| cluster.spawn(server));
    let advice = wait("the same advice", || {
        remedy(cluster, 0).filter(|it| (1..3).all(|old| remedy(cluster, old).as_ref() == Some(it)))
    });
    let command =
        advice.split('`').nth(1).unwrap().replace("cronclave ", "").replace("DIR", "data");
    for server in 1..3 {
        assert_has(&run(cluster, server, "status").unwrap_err(), "no leader");
    }
    for server in 1..3 {
        cluster.kill(server);
        run(cluster, server, &format!("{command} --yes s{server}")).unwrap();
        cluster.spawn(server);
    }
    cluster.settle(3, 0);
    assert_works(cluster, "s2");
}

#[test]
fn replaced_server_stands_down_for_a_successor_that_has_its_key_as_the_second_one() {
    let cluster = &mut start(1, 0);
    run(cluster, 0, "backup ../saved").unwrap();
    cluster.kill(0);
    let new = cluster.add("s1", Role::Server);
    let flags = ["--bootstrap-expect=1".to_owned(), format!("--encrypt-also={OLD_KEY}")];
    cluster.nodes[new].args.extend(flags);
    start_with_key(cluster, new, NEW_KEY);
    wait("the restore", || run(cluster, new, "restore ../saved").ok());
    let join = format!("--retry-join={}", cluster.addr_of(new));
    cluster.nodes[0].args.push(join);
    cluster.spawn(0);
    wait("the advice", || remedy(cluster, 0).filter(|it| it.starts_with("stop each server of")));
    wait("no leader", || run(cluster, 0, "status").err().filter(|it| it.contains("no leader")));
    run(cluster, new, "status").unwrap();
}
