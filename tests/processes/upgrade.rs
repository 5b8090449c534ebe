//! Replacing the program of a cluster under load: one node after the other, and no client notices.
//! While the servers have two versions, the leader is killed too.
//!
//! `CRONCLAVE_UPGRADE_FROM` is the binary that the cluster begins with; `make upgrade FROM=REV`
//! builds that of a commit and sets it. Without it the nodes are restarted with the program that
//! they have. Data of format 1 says that peers of the old version do not speak to the new one: then
//! all nodes stop before the first starts again.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Http, lines, ticking, wait};
use crate::kills::assert_each_ran_once;

const SERVERS: usize = 3;

/// No server is about to stop.
const NOBODY: usize = usize::MAX;

/// Writes without a pause, to any server but the one that is about to stop.
struct Writer {
    /// Locked while a write is under way, so that none is when a server stops.
    resting: Arc<Mutex<usize>>,
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<DailyCounts>,
}

#[derive(Debug, Default)]
struct DailyCounts {
    written: usize,
    refused: Vec<String>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let urls: Vec<String> = (0..SERVERS).map(|i| cluster.url(i, "/v1/jobs")).collect();
        let resting = Arc::new(Mutex::new(NOBODY));
        let is_over = Arc::new(AtomicBool::new(false));
        let (rests, ends) = (Arc::clone(&resting), Arc::clone(&is_over));
        let thread = std::thread::spawn(move || {
            let (http, mut tally) = (Http::new(), DailyCounts::default());
            for number in 0.. {
                if ends.load(Ordering::Acquire) {
                    break;
                }
                let at = number % SERVERS;
                let rests = rests.lock().expect("no thread panics with it");
                if at == *rests {
                    continue;
                }
                let job = json!({
                    "name": "written",
                    "displayname": number.to_string(),
                    "schedule": "@manually",
                    "executor": "shell",
                    "executor_config": { "command": "true" },
                });
                let body = job.to_string().into_bytes();
                match http.call(reqwest::Method::POST, &urls[at], body) {
                    Some(answer) if answer.status == 201 => tally.written += 1,
                    answer => tally.refused.push(format!("write {number} to s{at}: {answer:?}")),
                }
            }
            tally
        });
        Self { resting, is_over, thread }
    }

    fn avoid(&self, server: usize) {
        *self.resting.lock().expect("no thread panics with it") = server;
    }

    fn stop(self) -> DailyCounts {
        self.is_over.store(true, Ordering::Release);
        self.thread.join().expect("the thread does not panic")
    }
}

fn facts(cluster: &Cluster, node: usize) -> Value {
    let text = fs::read(cluster.nodes[node].dir.join("data/node.json")).expect("the node has run");
    serde_json::from_slice(&text).expect("it is JSON")
}

fn stop(cluster: &mut Cluster, node: usize) {
    cluster.signal(node, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(node).code(), Some(0));
    cluster.nodes[node].binary = None;
}

fn is_voter(cluster: &Cluster, witness: usize, server: usize) -> Option<()> {
    let role = cluster.raft_role(witness, &cluster.nodes[server].name)?;
    ["voter", "leader"].contains(&role.as_str()).then_some(())
}

/// Kills the leader, and starts its program again when the others have elected one.
fn kill_leader(cluster: &mut Cluster, writer: &Writer) {
    let leader = cluster.leader();
    writer.avoid(leader);
    cluster.kill(leader);
    wait("another leader", || cluster.agreed_leader(SERVERS - 1).filter(|it| *it != leader));
    cluster.spawn(leader);
    cluster.settle(SERVERS, 1);
    writer.avoid(NOBODY);
}

#[test]
fn nodes_are_replaced_one_by_one_and_no_write_or_run_is_missed() {
    let old = std::env::var_os("CRONCLAVE_UPGRADE_FROM").map(PathBuf::from);
    let mut cluster = Cluster::prepare(SERVERS, 1, &[]);
    for node in 0..=SERVERS {
        cluster.nodes[node].binary.clone_from(&old);
        cluster.spawn(node);
    }
    cluster.settle(SERVERS, 1);
    let file = cluster.path("dues");
    cluster.put_job(0, &ticking("tick", &file, ("kind", "agent")));
    runs_more(&file, 1);
    if facts(&cluster, 0)["format"] == 1 {
        (0..=SERVERS).for_each(|node| stop(&mut cluster, node));
        (0..=SERVERS).for_each(|node| cluster.spawn(node));
        cluster.settle(SERVERS, 1);
        runs_more(&file, 3);
    } else {
        let writer = Writer::start(&cluster);
        for node in 0..=SERVERS {
            writer.avoid(node);
            stop(&mut cluster, node);
            cluster.spawn(node);
            cluster.settle(SERVERS, 1);
            if node < SERVERS {
                let witness = (node + 1) % SERVERS;
                wait("the server to vote again", || is_voter(&cluster, witness, node));
            }
            writer.avoid(NOBODY);
            offer_lease(&cluster, &file);
            if node < SERVERS - 1 {
                kill_leader(&mut cluster, &writer);
            }
        }
        let tally = writer.stop();
        eprintln!("upgrade: {} writes, {} refused", tally.written, tally.refused.len());
        assert!(tally.refused.is_empty(), "{:?}", tally.refused);
        assert!(tally.written > 0);
    }
    wait("the newest level on every disk", || {
        (0..SERVERS).all(|node| facts(&cluster, node)["level"].is_number()).then_some(())
    });
    let leader = cluster.leader();
    let rows = cluster.finish_job(leader, "tick");
    assert_each_ran_once(&rows, &file);
}

/// Tries to save a job with a lease for the agent, on a server that knows the option. Only a new
/// agent may run it.
fn offer_lease(cluster: &Cluster, ticks: &Path) {
    let file = cluster.path("leased");
    let mut job = ticking("leased", &file, ("kind", "agent"));
    job["lease"] = "1m".into();
    let save = || cluster.post(0, "/v1/jobs", &job.to_string());
    if cluster.nodes[SERVERS].binary.is_some() {
        // An old leader would drop the field, and an old agent would ignore it.
        let entries = json!({ "jobs": [&job] }).to_string();
        let answers = [save(), cluster.post(0, "/v1/apply", &entries)];
        eprintln!("upgrade: a lease beside an old agent: {:?}", answers.map(|it| Some(it?.status)));
        runs_more(ticks, 3);
        assert_eq!(lines(&file), [""; 0]);
    } else {
        wait("the level of leases", || save().filter(|it| it.status == 201));
        runs_more(&file, 1);
        runs_more(ticks, 1);
    }
}

fn runs_more(file: &Path, count: usize) {
    let before = lines(file).len();
    wait("more runs", || (lines(file).len() >= before + count).then_some(()));
}
