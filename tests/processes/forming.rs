//! How one server becomes a cluster of three.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::cluster::{Cluster, Role, lines, ticking, wait};

/// The first file of Dkron's page on clustering.
const ALONE: &str = "# dkron.yml\nserver: true\nbootstrap-expect: 1\n";

/// The second file, with these addresses.
fn together(addrs: &[String]) -> String {
    let mut text = "# dkron.yml\nserver: true\nbootstrap-expect: 3\nretry-join:\n".to_owned();
    for addr in addrs {
        writeln!(text, "- {addr}").expect("a string takes it");
    }
    text
}

#[test]
fn a_lone_server_becomes_a_cluster_of_three_with_its_jobs() {
    let mut cluster = Cluster::empty();
    let first = cluster.add("first", Role::Server);
    configure(&mut cluster, first, ALONE);
    cluster.spawn(first);
    wait("a leader", || cluster.agreed_leader(1));
    let file = cluster.path("dues");
    cluster.put_job(first, &ticking("tick", &file, ("dc", "dc1")));
    wait("a run", || (!lines(&file).is_empty()).then_some(()));
    let founded = wait("its status", || cluster.status(first))["raft"]["cluster_id"].clone();
    cluster.signal(first, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(first).code(), Some(0));

    let others = [cluster.add("second", Role::Server), cluster.add("third", Role::Server)];
    let all = [first, others[0], others[1]];
    let addrs = all.map(|node| cluster.addr_of(node).to_string());
    for node in all {
        configure(&mut cluster, node, &together(&addrs));
        cluster.spawn(node);
    }
    cluster.settle(3, 0);
    for node in all {
        wait("three voters", || {
            let status = cluster.status(node)?;
            let voters = status["raft"]["voters"].as_str()?.split(',').count();
            (voters == 3).then_some(())
        });
        let status = wait("its status", || cluster.status(node));
        assert_eq!(status["raft"]["cluster_id"], founded);
        let job = wait("its job", || cluster.get(node, "/v1/jobs/tick"));
        assert_eq!(job.status, 200, "{job:?}");
    }
    // The quorum is that of three: the first server is not needed any more.
    cluster.kill(first);
    cluster.leader();
    let ran = lines(&file).len();
    wait("two more runs", || (lines(&file).len() >= ran + 2).then_some(()));
}

/// Writes the node's `dkron.yml` where it is found without being named; the command line says only
/// what the page leaves to the machine: its addresses.
fn configure(cluster: &mut Cluster, node: usize, text: &str) {
    let node = &mut cluster.nodes[node];
    let config = node.dir.join("config");
    fs::create_dir_all(&config).expect("the directory is ours");
    fs::write(config.join("dkron.yml"), text).expect("the directory is ours");
    node.args.retain(|arg| arg != "--server");
}

/// The first file of that page on each of three servers, and then the second.
#[test]
fn servers_that_each_bootstrapped_a_cluster_report_it_and_the_remedy_works() {
    let mut cluster = Cluster::empty();
    let all = ["one", "two", "three"].map(|name| cluster.add(name, Role::Server));
    let addrs = all.map(|node| cluster.addr_of(node).to_string());
    for node in all {
        configure(&mut cluster, node, ALONE);
        cluster.spawn(node);
    }
    for node in all {
        wait("it to lead alone", || {
            cluster.get(node, "/health?ready").filter(|ready| ready.status == 200)
        });
        cluster.signal(node, Signal::SIGTERM);
        assert_eq!(cluster.wait_exit(node).code(), Some(0));
        configure(&mut cluster, node, &together(&addrs));
    }
    all.into_iter().for_each(|node| cluster.spawn(node));
    let said = "bootstrap-expect is 3, but this cluster has 1 voter";
    for node in all {
        wait("what is wrong", || {
            let health = cluster.get(node, "/health?ready")?.json();
            let warning = health["warning"].as_str()?;
            let strangers = addrs.iter().filter(|addr| warning.contains(*addr)).count();
            (warning.starts_with(said) && strangers == 2).then_some(())
        });
        let members = wait("its members", || cluster.members(node));
        let warning = members[0]["warning"].as_str().unwrap_or_default();
        assert!(warning.starts_with(said), "{members:?}");
        wait("the log to say so", || cluster.log(node).contains(said).then_some(()));
    }
    // All advise to keep the same cluster.
    let advised = |node: usize| {
        let log = cluster.log(node);
        let (_, id) = log.rsplit_once("log repair DIR --cluster ")?;
        Some(id.split_once('`')?.0.to_owned())
    };
    let kept = wait("one advice", || {
        let advice = all.map(advised);
        let first = advice[0].clone()?;
        advice.iter().all(|it| it.as_ref() == Some(&first)).then_some(first)
    });
    let belongs = |node: &usize| {
        let status = wait("its status", || cluster.status(*node));
        status["raft"]["cluster_id"] == kept.as_str()
    };
    let (keeper, others): (Vec<usize>, Vec<usize>) = all.into_iter().partition(belongs);
    assert_eq!((keeper.len(), others.len()), (1, 2));
    for node in others {
        cluster.signal(node, Signal::SIGTERM);
        assert_eq!(cluster.wait_exit(node).code(), Some(0));
        let (name, data) = (&cluster.nodes[node].name, cluster.nodes[node].dir.join("data"));
        let mut repair = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        repair.args(["log", "repair", "--cluster", &kept, "--yes", name]).arg(data);
        let done = repair.output().expect("the binary starts");
        assert!(done.status.success(), "{done:?}");
        cluster.spawn(node);
    }
    cluster.settle(3, 0);
    for node in all {
        wait("no more warnings", || {
            let ready = cluster.get(node, "/health?ready")?;
            (ready.status == 200 && ready.json().get("warning").is_none()).then_some(())
        });
    }
}

/// Whom `retry-join` names has left for good; another server is known from before the restart.
#[test]
fn an_agent_finds_its_cluster_although_the_server_that_it_names_is_gone() {
    let mut cluster = Cluster::prepare(2, 0, &[]);
    let agent = cluster.add("agent", Role::Agent);
    let named = cluster.addr_of(0).to_string();
    cluster.nodes[agent].args.extend(["--retry-join".into(), named]);
    (0..=agent).for_each(|node| cluster.spawn(node));
    cluster.settle(2, 1);
    wait("the first server to leave", || {
        cluster.post(0, "/v1/leave", "").filter(|answer| answer.status == 200)
    });
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    cluster.kill(1);
    wait("the agent to say that it is alone", || {
        let log = cluster.log(agent);
        let line = log.lines().find(|line| line.contains("no answer from other known servers"))?;
        line.contains(&cluster.addr_of(1).to_string()).then_some(())
    });
    let finds_the_leader_after = |cluster: &Cluster, start: &str, count: usize| {
        wait("the agent to know the leader again", || {
            let log = cluster.log(agent);
            let (_, last) =
                log.rsplit_once(start).filter(|_| log.matches(start).count() >= count)?;
            last.contains("s1 is the leader").then_some(())
        });
    };
    cluster.spawn(1);
    finds_the_leader_after(&cluster, "no answer from other known servers", 1);
    cluster.kill(agent);
    cluster.spawn(agent);
    finds_the_leader_after(&cluster, "node started", 2);
}
