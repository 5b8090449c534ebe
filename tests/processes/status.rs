//! What operators are told of a cluster in which something is wrong, and how soon.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::{Cluster, Role, wait};

/// `cronclave status --check`, asked of `node`: its exit code, and all that it says.
fn check(cluster: &Cluster, node: usize) -> (Option<i32>, String) {
    let addr = cluster.url(node, "");
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    let output = command.args(["status", "--check", "--addr", &addr]).output();
    let output = output.expect("the binary starts");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// The names of the problems that the health of a node lists.
fn problems(cluster: &Cluster, node: usize) -> Vec<String> {
    let health = cluster.get(node, "/health?verbose").expect("it answers").json();
    let problems = health["problems"].as_array().expect("there is a list").iter();
    problems.map(|problem| problem["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn a_problem_is_the_same_wherever_it_is_shown() {
    let mut cluster = Cluster::start(3, 0);
    let leader = cluster.leader();
    let (asked, dead) = ((leader + 1) % 3, (leader + 2) % 3);
    wait("a cluster without problems", || (check(&cluster, asked).0 == Some(0)).then_some(()));
    cluster.post(asked, "/v1/pause?reason=forgotten", "").expect("it answers");
    let (code, said) = check(&cluster, asked);
    assert!(code == Some(1) && said.contains("forgotten"), "{said}");
    cluster.post(asked, "/v1/unpause", "").expect("it answers");

    cluster.kill(dead);
    let name = cluster.nodes[dead].name.clone();
    let wanted = format!("2 of 3 servers answer, {name} is missing; can lose 0 more");
    let said = wait("the dead one to be missed", || {
        let (code, said) = check(&cluster, asked);
        (code == Some(1) && said.contains(&wanted)).then_some(said)
    });
    assert!(said.contains(&format!("CRITICAL: {name} does not answer")), "{said}");
    assert_eq!(problems(&cluster, asked), ["server_missing"]);
    let figures = cluster.get(asked, "/metrics").expect("it answers").text;
    assert!(figures.contains("cronclave_problems{name=\"server_missing\"} 1"), "{figures}");
    assert!(figures.contains("cronclave_problems{name=\"paused\"} 0"), "{figures}");
    let page = cluster.get(asked, "/").expect("it answers").text;
    assert!(page.contains(&format!("{name} does not answer")), "{page}");
}

#[test]
fn servers_with_empty_disks_are_no_quorum_and_say_so() {
    let mut cluster = Cluster::start(3, 0);
    for node in [0, 2] {
        cluster.kill(node);
        fs::remove_dir_all(cluster.nodes[node].dir.join("data")).expect("the directory is ours");
    }
    // A leader that has not stepped down yet would send its log to the empty servers.
    wait("the loss of the leader", || check(&cluster, 1).1.starts_with("no leader").then_some(()));
    [0, 2].into_iter().for_each(|node| cluster.spawn(node));
    let said = wait("the servers to be seen", || {
        let (_, said) = check(&cluster, 1);
        said.contains("s0, s2 are back with an empty disk").then_some(said)
    });
    assert!(said.contains("1 of 3 servers answers, s0, s2 are missing; 2 are needed"), "{said}");
    assert_eq!(problems(&cluster, 1), ["quorum_lost"]);
    let (code, said) = check(&cluster, 0);
    assert!(code == Some(1) && said.contains("never with an empty one"), "{said}");
}

#[test]
fn the_cluster_with_jobs_is_the_one_to_be_kept() {
    // Each founds a cluster of its own, and the second one looks for the first.
    let mut cluster = Cluster::start(1, 0);
    let job = r#"{ "name": "kept", "schedule": "@manually", "executor": "shell",
                   "executor_config": { "command": "true" } }"#;
    cluster.put_job(0, &serde_json::from_str::<Value>(job).expect("it is JSON"));
    let other = cluster.add("other", Role::Server);
    cluster.nodes[other].args.extend(["--bootstrap-expect".into(), "1".into()]);
    cluster.spawn(other);
    wait("a second cluster", || {
        let leader = cluster.status(other)?["raft"]["leader"].as_str()?.to_owned();
        (leader == "other").then_some(())
    });
    cluster.kill(other);
    let join = cluster.addr_of(0).to_string();
    cluster.nodes[other].args.extend(["--retry-join".into(), join]);
    cluster.spawn(other);
    let ours = cluster.status(0).expect("it answers")["raft"]["cluster_id"].clone();
    let keeps = format!("log repair DIR --cluster {}", ours.as_str().expect("an id"));
    // The first one does not look for it, and lacks no server.
    let said = wait("the advice", || {
        let (_, said) = check(&cluster, other);
        said.contains("cronclave log repair DIR").then_some(said)
    });
    assert!(said.contains("has 0 jobs in ") && said.contains("has 1 job in "), "{said}");
    assert!(said.contains(&keeps), "{said}");
    assert_eq!(problems(&cluster, other), ["separate_clusters"]);
}

#[test]
fn problems_of_jobs_and_the_end_of_a_pause_outlast_a_restart() {
    let mut cluster = Cluster::start(3, 0);
    let job = |name: &str, command: &str| {
        json!({ "name": name, "schedule": "@manually", "tags": { "role": "cronclave:1" },
                "executor": "shell", "executor_config": { "command": command, "shell": "yes" } })
    };
    let (mut slow, mut never) = (job("slow", "sleep 0.2"), job("never", "true"));
    slow["expect_end_by"] = json!("10 ms");
    never["schedule"] = json!("@every 1s");
    never["tags"] = json!({ "rack": 7 });
    never["node_wait"] = json!(0.1);
    for job in [job("bad", "echo no space; exit 3"), slow, never] {
        cluster.put_job(0, &job);
    }
    let post = |path: &str| cluster.post(0, path, "").expect("it answers").json();
    post("/v1/jobs/bad/run?wait=1min");
    post("/v1/jobs/slow/run?wait=1min");
    let listed = |cluster: &Cluster, node| {
        cluster.get(node, "/v1/problems")?.json()["jobs"].as_array().cloned()
    };
    wait("a missed run", || listed(&cluster, 0)?.into_iter().find(|it| it["kind"] == "missed"));
    for query in ["for=30", "for=0s", "until=yesterday", "for=1h&until=tomorrow", "for=400d"] {
        assert!(post(&format!("/v1/pause?{query}"))["error"].is_string(), "{query}");
    }
    let until = post("/v1/pause?job=never&for=1h")["until"].clone();
    assert!(post("/v1/pause?for=1s&reason=repair")["until"].is_string());

    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.spawn(node));
    wait("the end of the short pause", || {
        let pauses = cluster.get(1, "/v1/pauses")?.json();
        (pauses.as_array()?.len() == 1 && pauses[0]["until"] == until).then_some(())
    });
    wait("the same list on all servers", || {
        let first = listed(&cluster, 0).filter(|all| all.len() == 3)?;
        (listed(&cluster, 1)? == first && listed(&cluster, 2)? == first).then_some(())
    });
    let (_, said) = check(&cluster, 2);
    for part in ["job bad failed", "output: no space", "slow did not end in time", "never missed"] {
        assert!(said.contains(part), "{said}");
    }
}
