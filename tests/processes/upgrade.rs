//! Replacing the program of a cluster under load: one node after the other, and no client notices.
//! While the servers have two versions, the leader is killed too.
//!
//! `CRONCLAVE_UPGRADE_FROM` is the binary that the cluster begins with; `make upgrade FROM=REV`
//! builds that of a commit and sets it. Without it the nodes are restarted with the program that
//! they have. Data of format 1 says that peers of the old version do not speak to the new one: then
//! all nodes stop before the first starts again.
//!
//! A cluster of 0.6.0 or later is first upgraded with `upgrade-hold` and taken back. A command and
//! a workflow that each version has started stay in progress until the end, from 0.7.0 on with a
//! lease.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cronclave::jobs::level::Level;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Http, Row, lines, ticking, wait};
use crate::kills::assert_each_ran_once;

const SERVERS: usize = 3;

/// The index of the only agent.
const AGENT: usize = SERVERS;

/// The lease of long runs. It has to outlast an election or a restart on a busy machine.
const LEASE: Duration = Duration::from_secs(40);

/// The end of the name of a long run that is a workflow.
const WORKFLOW: &str = "-workflow";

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

/// Returns the major and minor version of the program that the first server has run last.
pub(crate) fn version(cluster: &Cluster) -> (u32, u32) {
    let version = facts(cluster, 0)["version"].take();
    let mut numbers = version.as_str().expect("it has a version").split('.');
    let mut next = || numbers.next().and_then(|it| it.parse().ok()).expect("it is a number");
    (next(), next())
}

/// Waits until each of three servers has noted the newest level in its data directory.
pub(crate) fn await_newest_level(cluster: &Cluster) {
    let is_newest = |node| facts(cluster, node)["level"].as_u64() >= Some(Level::KNOWN.0.into());
    wait("the newest level on every disk", || (0..SERVERS).all(is_newest).then_some(()));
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

/// Replaces the program of each server, and then that of the agent. `None` is the program under
/// test. `after_each` is called when a node is back.
fn replace_all(
    cluster: &mut Cluster,
    writer: &Writer,
    binary: Option<&Path>,
    mut after_each: impl FnMut(&mut Cluster, usize),
) {
    for node in 0..=SERVERS {
        writer.avoid(node);
        if node == AGENT && !long_runs(cluster).is_empty() {
            cluster.signal(node, Signal::SIGUSR2);
            assert_eq!(cluster.wait_exit(node).code(), Some(75));
        } else {
            stop(cluster, node);
        }
        cluster.nodes[node].binary = binary.map(Path::to_owned);
        cluster.spawn(node);
        cluster.settle(SERVERS, 1);
        if node < SERVERS {
            let witness = (node + 1) % SERVERS;
            wait("the server to vote again", || is_voter(cluster, witness, node));
        }
        writer.avoid(NOBODY);
        after_each(cluster, node);
    }
}

/// Upgrades all nodes while one server holds the level, and takes them back to the old version.
fn upgrade_and_go_back(cluster: &mut Cluster, writer: &Writer, old: &Path, has_leases: bool) {
    let (ticks, level) = (cluster.path("dues"), facts(cluster, 0)["level"].take());
    cluster.nodes[0].args.push("--upgrade-hold".into());
    replace_all(cluster, writer, None, |_, _| runs_more(&ticks, 1));
    start_long_runs(cluster, "before-the-way-back", has_leases);
    cluster.nodes[0].args.pop();
    replace_all(cluster, writer, Some(old), |cluster, node| {
        runs_more(&ticks, 1);
        if node < SERVERS - 1 {
            kill_leader(cluster, writer);
        }
    });
    (0..SERVERS).for_each(|node| assert_eq!(facts(cluster, node)["level"], level));
}

/// Starts a command and a workflow on the agent that last until [`finish_long_runs`], or for half
/// an hour. The last step of the workflow prints a result of its first.
fn start_long_runs(cluster: &Cluster, name: &str, has_lease: bool) {
    let dir = cluster.path("").display().to_string();
    let shell = |command: &str| json!({ "shell": "true", "command": command });
    let long = shell(&format!(
        "cd {dir}; echo $CRONCLAVE_JOB >> long-runs
        for _ in $(seq 1800); do [ -e gate ] && echo finished && exit; sleep 1; done; exit 1"
    ));
    let steps = json!([
        { "name": "count", "results": ["rows"],
          "executor_config": shell("echo counted; echo rows=7 > $CRONCLAVE_RESULT") },
        { "name": "load", "parents": ["count"], "executor_config": long },
        { "name": "sum", "parents": ["load"],
          "executor_config": { "command": "echo rows ${result:count.rows}" } },
    ]);
    let command = json!({ "executor": "shell", "executor_config": long });
    start_long_run(cluster, name, command, has_lease);
    let workflow = json!({ "executor": "steps", "steps": steps });
    start_long_run(cluster, &format!("{name}{WORKFLOW}"), workflow, has_lease);
}

fn start_long_run(cluster: &Cluster, name: &str, mut job: Value, has_lease: bool) {
    job["name"] = name.into();
    job["schedule"] = "@manually".into();
    job["tags"] = json!({ "kind": "agent:1" });
    job["concurrency"] = "forbid".into();
    if has_lease {
        job["lease"] = format!("{}s", LEASE.as_secs()).into();
    }
    cluster.put_job(0, &job);
    let path = format!("/v1/jobs/{name}");
    let saved = wait("the job", || cluster.get(0, &path).filter(|it| it.status == 200)).json();
    assert_eq!(saved["lease"], job["lease"]);
    wait("the start", || cluster.post(0, &format!("{path}/run"), "").filter(|it| it.status < 300));
    wait("the long run", || long_runs(cluster).iter().any(|it| it == name).then_some(()));
}

/// Returns the name of the job for each process that a long run has started.
fn long_runs(cluster: &Cluster) -> Vec<String> {
    lines(&cluster.path("long-runs"))
}

/// Lets the long runs end. Each command and each step has to run once, and has to succeed.
fn finish_long_runs(cluster: &Cluster) {
    fs::write(cluster.path("gate"), "").expect("the directory is ours");
    let names = long_runs(cluster);
    let summary = "count: succeeded\nload: succeeded\nsum: succeeded\n";
    for name in &names {
        assert_eq!(names.iter().filter(|it| *it == name).count(), 1, "{names:?}");
        let expected: &[&str] = if name.ends_with(WORKFLOW) {
            &[summary, "counted\n", "finished\n", "rows 7\n"]
        } else {
            &["finished\n"]
        };
        let all = wait("the long run to end", || {
            let all = cluster.get(0, &format!("/v1/jobs/{name}/executions"))?.json();
            let all = all.as_array()?.clone();
            let has_ended = all.iter().all(|it| Row::read(it).has_ended());
            (has_ended && all.len() >= expected.len()).then_some(all)
        });
        assert!(all.iter().all(|it| it["outcome"] == "succeeded"), "{all:#?}");
        let mut outputs: Vec<&str> = all.iter().filter_map(|it| it["output"].as_str()).collect();
        outputs.sort_unstable();
        assert_eq!(outputs, expected, "{all:#?}");
    }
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
        let (writer, from) = (Writer::start(&cluster), version(&cluster));
        let has_leases = from >= (0, 7);
        if from >= (0, 6) {
            start_long_runs(&cluster, "before-the-upgrade", has_leases);
            if let Some(old) = &old {
                upgrade_and_go_back(&mut cluster, &writer, old, has_leases);
            }
        }
        replace_all(&mut cluster, &writer, None, |cluster, node| {
            offer_lease(cluster, &file, has_leases || node == AGENT);
            if node < SERVERS - 1 {
                kill_leader(cluster, &writer);
            }
        });
        let tally = writer.stop();
        eprintln!("upgrade: {} writes, {} refused", tally.written, tally.refused.len());
        assert!(tally.refused.is_empty(), "{:?}", tally.refused);
        assert!(tally.written > 0);
        if old.is_some() && has_leases {
            // The long runs outlast these seconds only if the new version renews their leases.
            let start = Instant::now();
            while start.elapsed() <= LEASE {
                runs_more(&file, 1);
            }
        }
    }
    await_newest_level(&cluster);
    finish_long_runs(&cluster);
    let leader = cluster.leader();
    let rows = cluster.finish_job(leader, "tick");
    assert_each_ran_once(&rows, &file);
}

/// Tries to save a job with a lease for the agent, on a server that knows the option. Only an agent
/// that knows leases may run it.
fn offer_lease(cluster: &Cluster, ticks: &Path, agent_knows_leases: bool) {
    let file = cluster.path("leased");
    let mut job = ticking("leased", &file, ("kind", "agent"));
    job["lease"] = "1m".into();
    let save = || cluster.post(0, "/v1/jobs", &job.to_string());
    if !agent_knows_leases {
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
