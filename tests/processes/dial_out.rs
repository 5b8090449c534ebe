//! An agent that listens on no port, and reaches three servers through a proxy.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::{fs, io, thread};

use procfs::process::{FDTarget, Process};
use reqwest::Method;
use serde_json::json;

use crate::cluster::{Cluster, Role, wait};
use crate::runs::{run, shell};

const KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";

/// Starts a proxy that wants the login `me:p@ss`, and alone knows the host `cron.invalid`: its
/// ports 1, 2 and 3 are the servers. Returns its address.
fn proxy(cluster: &Cluster) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let addr = listener.local_addr().expect("it is bound").to_string();
    let servers = [0, 1, 2].map(|node| cluster.addr_of(node));
    let serve = move |mut client: TcpStream| -> io::Result<()> {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        if !head.iter().any(|line| line.ends_with(": Basic bWU6cEBzcw==")) {
            return client.write_all(b"HTTP/1.1 407 No\r\ncontent-length: 0\r\n\r\n");
        }
        let asks = |port: &usize| head[0] == format!("CONNECT cron.invalid:{port} HTTP/1.1");
        let port = (1..=3).find(asks).ok_or(io::ErrorKind::NotFound)?;
        let server = TcpStream::connect((servers[port - 1], 8080))?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let pass = |mut from: &TcpStream, mut to: &TcpStream| {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        };
        thread::scope(|scope| {
            scope.spawn(|| pass(&client, &server));
            pass(&server, &client)
        })
    };
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|it| drop(thread::spawn(move || serve(it))));
    });
    addr
}

/// Adds and starts an agent with a new join token, whose addresses lead nowhere.
fn add_agent(cluster: &mut Cluster, name: &str, proxy: &str, init: &[&str]) -> usize {
    let agent = cluster.add(name, Role::Agent);
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().current_dir(&cluster.nodes[agent].dir);
    command.args(["init", "--encrypt", KEY, "--bind-addr", "127.0.0.1:1", "--rpc-port", "1"]);
    let output = command.args(init).output().expect("the binary starts");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--connect https://"));
    let token = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let node = &mut cluster.nodes[agent];
    node.args.extend((1..=3).map(|port| format!("--connect=http://cron.invalid:{port}/")));
    node.args.extend([format!("--join-token={token}"), "--tag=kind=agent".into()]);
    node.args.push("--max-runs=1".into());
    node.variables.push(("HTTP_PROXY", format!("http://{proxy}").into()));
    cluster.spawn(agent);
    agent
}

fn start() -> (Cluster, String) {
    let cluster = Cluster::start_with(3, 0, &["--encrypt", KEY]);
    let proxy = proxy(&cluster);
    (cluster, format!("me:p%40ss@{proxy}"))
}

fn until_row(cluster: &Cluster, node: usize, path: &str, outcome: &str) -> serde_json::Value {
    wait(outcome, || Some(cluster.get(node, path)?.json()).filter(|it| it["outcome"] == outcome))
}

fn until_logged(cluster: &Cluster, node: usize, text: &str) {
    wait(text, || cluster.log(node).contains(text).then_some(()));
}

/// Returns the number of TCP sockets of a process, of those that listen, and of UDP sockets.
fn sockets(pid: u32) -> Option<[usize; 3]> {
    let process = Process::new(pid.try_into().ok()?).ok()?;
    let targets: Vec<FDTarget> = process.fd().ok()?.flatten().map(|file| file.target).collect();
    let has = |inode| targets.iter().any(|it| matches!(it, FDTarget::Socket(own) if *own == inode));
    let tcp = [process.tcp(), process.tcp6()].into_iter().flatten().flatten();
    let tcp: Vec<_> = tcp.filter(|it| has(it.inode)).collect();
    let udp = [process.udp(), process.udp6()].into_iter().flatten().flatten();
    let listening = tcp.iter().filter(|it| it.state == procfs::net::TcpState::Listen);
    Some([tcp.len(), listening.count(), udp.filter(|it| has(it.inode)).count()])
}

#[test]
fn agent_without_ports_is_a_full_member_until_it_is_expelled() {
    let (mut cluster, proxy) = start();
    let agent = add_agent(&mut cluster, "a0", &proxy, &[]);
    cluster.settle(3, 1);
    wait("one connection", || (sockets(cluster.pid(agent))? == [1, 0, 0]).then_some(()));

    let secret = json!({ "value": "hunter2", "jobs": ["*"] }).to_string().into_bytes();
    assert_eq!(cluster.call(0, Method::PUT, "/v1/secrets/api", secret).unwrap().status, 200);
    let command = "test '${secret:api}' = hunter2 && echo begun; sleep 100";
    cluster.put_job(0, &shell("long", command, json!({})));
    cluster.put_job(0, &shell("loud", "head -c 2000000 /dev/zero | tr '\\0' x", json!({})));
    let long = run(&cluster, 0, "long");
    for server in 0..3 {
        let output = || Some(cluster.get(server, &format!("{long}/output"))?.text);
        wait("the live output", || (output()? == "begun\n").then_some(()));
    }
    run(&cluster, 1, "loud");
    assert!(cluster.rows(1, "loud").unwrap().iter().all(|row| !row.has_ended()), "no free slot");
    assert!(cluster.post(2, &format!("{long}/cancel"), "").unwrap().status < 300);
    wait("the run that has waited", || {
        cluster.rows(1, "loud")?.iter().any(|row| row.outcome == "succeeded").then_some(())
    });

    let team = json!({ "prefixes": ["web-"] }).to_string().into_bytes();
    assert!(cluster.call(0, Method::PUT, "/v1/teams/web", team).unwrap().status < 300);
    (0..3).for_each(|server| assert_eq!(cluster.get(server, "/v1/teams/web").unwrap().status, 200));
    let misnamed = add_agent(&mut cluster, "other", &proxy, &["--team", "web"]);
    assert_eq!(cluster.wait_exit(misnamed).code(), Some(1));
    until_logged(&cluster, misnamed, "a node of the team web cannot be called other");
    add_agent(&mut cluster, "web-1", &proxy, &["--team", "web"]);
    cluster.settle(3, 2);

    assert_eq!(cluster.post(0, "/v1/members/a0/expel", "").unwrap().status, 200);
    until_logged(&cluster, agent, "its certificate was revoked");
    let stranger = add_agent(&mut cluster, "a1", &proxy.replace("me:", "you:"), &[]);
    assert_eq!(cluster.wait_exit(stranger).code(), Some(1));
    until_logged(&cluster, stranger, "it needs a valid user and password in HTTP_PROXY");
    assert!(!cluster.log(stranger).contains("p%40ss"));
}

#[test]
fn run_of_an_agent_without_ports_survives_its_entry_server_and_the_leader() {
    let (mut cluster, proxy) = start();
    let agent = add_agent(&mut cluster, "a0", &proxy, &[]);
    cluster.settle(3, 1);
    for is_leader in [false, true] {
        let go = cluster.path(&format!("go-{is_leader}"));
        let command = format!("while ! [ -e {} ]; do sleep 0.05; done; echo end", go.display());
        cluster.put_job(0, &shell("long", &command, json!({})));
        let long = run(&cluster, 0, "long");
        until_row(&cluster, 0, &long, "running");
        let log = cluster.log(agent);
        let (_, last) = log.rsplit_once("connected to http://cron.invalid:").unwrap();
        let entry = last[..1].parse::<usize>().unwrap() - 1;
        let victim = if is_leader { cluster.leader() } else { entry };
        cluster.kill(victim);
        fs::write(go, "").unwrap();
        assert_eq!(until_row(&cluster, (victim + 1) % 3, &long, "succeeded")["output"], "end\n");
        cluster.spawn(victim);
        cluster.settle(3, 1);
    }

    // It gets a new certificate through the proxy, and starts with that.
    crate::keys::rotate(&cluster);
    cluster.signal(agent, nix::sys::signal::Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(agent).code(), Some(0));
    cluster.spawn(agent);
    cluster.settle(3, 1);
}
