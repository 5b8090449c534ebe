//! Jobs with a lease, whose processes have to end without the help of their agent.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use procfs::process::Process;
use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};

/// Starts a job on one agent. Each attempt notes its process, token and lock, and then ignores
/// SIGTERM. Returns the node and the process of the first attempt.
fn start(cluster: &Cluster, lease: &str) -> (usize, Process) {
    let dir = cluster.path("").display().to_string();
    let command = format!(
        "cd {dir}; exec 9>>lock; flock -n 9 && lock=free || lock=taken
        trap 'echo $$ >>terms' TERM; echo $$ $CRONCLAVE_FENCING_TOKEN $lock >>starts
        for _ in $(seq 3000); do [ -e gate ] && exit; sleep 0.1; done"
    );
    let job = json!({
        "name": "a", "schedule": "@manually", "command": command, "lease": lease,
        "tags": { "kind": "agent:1" }, "concurrency": "forbid", "retries": 5, "retry_on": "other",
    });
    cluster.put_job(0, &job);
    wait("the start", || cluster.post(0, "/v1/jobs/a/run", "").filter(|it| it.status == 200));
    let process = wait("the run", || Process::new(starts(cluster).first()?[0].parse().ok()?).ok());
    let name = attempt(cluster, 1)["node_name"].clone();
    (cluster.nodes.iter().position(|it| it.name == name).expect("it is ours"), process)
}

fn starts(cluster: &Cluster) -> Vec<Vec<String>> {
    let words = |line: &String| line.split(' ').map(str::to_owned).collect();
    lines(&cluster.path("starts")).iter().map(words).collect()
}

fn attempt(cluster: &Cluster, number: u32) -> Value {
    wait("the execution", || {
        let all = cluster.get(0, "/v1/jobs/a/executions")?.json();
        all.as_array()?.iter().find(|it| it["attempt"] == number).cloned()
    })
}

/// Waits for the retry, which has to find the lock free, and has a greater token.
fn assert_no_overlap(cluster: &Cluster) {
    let all = wait("the retry", || Some(starts(cluster)).filter(|it| it.len() > 1));
    fs::write(cluster.path("gate"), "").expect("the directory is ours");
    let token = |index: usize| all[index][1].parse::<u64>().expect("it is a number");
    assert!(all[1][2] == "free" && token(0) < token(1), "{all:?}");
}

#[test]
fn supervisor_ends_the_run_of_a_stopped_agent_before_the_retry() {
    // A lease needs a supervisor even without live restore.
    let cluster = Cluster::start_with(1, 2, &["--live-restore=false"]);
    let (node, process) = start(&cluster, "8s");
    cluster.signal(node, Signal::SIGSTOP);
    assert_no_overlap(&cluster);
    assert!(lines(&cluster.path("terms")).contains(&process.pid.to_string()), "SIGTERM came first");
    let lost = attempt(&cluster, 1);
    assert!(lost["reason"].as_str().unwrap().contains("its lease has expired"), "{lost}");
    cluster.signal(node, Signal::SIGCONT);
    let ended =
        wait("its result", || Some(attempt(&cluster, 1)).filter(|it| it["outcome"] != "lost"));
    assert!(ended["reason"].as_str().unwrap().contains("lease of 8s has ended"), "{ended}");
}

#[test]
fn run_ends_with_its_agent_and_its_supervisor() {
    let mut cluster = Cluster::start(1, 2);
    let (node, _) = start(&cluster, "8s");
    cluster.kill(node);
    assert_no_overlap(&cluster);
}

#[test]
fn run_outlasts_its_lease_through_an_election_and_a_restart_of_its_agent() {
    let mut cluster = Cluster::start(3, 1);
    let (node, process) = start(&cluster, "30s");
    let leader = cluster.leader();
    cluster.kill_agent(leader);
    cluster.kill_agent(node);
    let killed = Instant::now();
    cluster.spawn(node);
    cluster.spawn(leader);
    let index_after = |secs| {
        wait("the time", || (killed.elapsed() > Duration::from_secs(secs)).then_some(()));
        wait("a read", || cluster.get(0, "/v1/jobs")?.header("x-cronclave-index")?.parse().ok())
    };
    let [first, last]: [u64; 2] = [16, 31].map(index_after);
    assert!(last < first + 4, "five renewals write nothing to the log: {first}, {last}");
    assert!(process.is_alive() && lines(&cluster.path("terms")).is_empty());
    fs::write(cluster.path("gate"), "").unwrap();
    wait("its success", || (attempt(&cluster, 1)["outcome"] == "succeeded").then_some(()));
}

/// Runs a job once, and returns outcome, reason and output.
fn run_once(cluster: &Cluster, name: &str, mut job: Value, lease: Option<&str>) -> [Value; 3] {
    (job["name"], job["schedule"]) = (json!(name), json!("@manually"));
    if let Some(lease) = lease {
        job["lease"] = json!(lease);
    }
    cluster.put_job(0, &job);
    let path = format!("/v1/jobs/{name}");
    wait("the start", || cluster.post(0, &format!("{path}/run"), "").filter(|it| it.status == 200));
    let execution = wait("the end", || {
        let first = cluster.get(0, &format!("{path}/executions"))?.json().get(0)?.clone();
        ["succeeded", "failed", "lost"].contains(&first["outcome"].as_str()?).then_some(first)
    });
    ["outcome", "reason", "output"].map(|field| execution[field].clone())
}

#[test]
fn command_behaves_the_same_below_a_guard() {
    let cluster = Cluster::start(1, 0);
    let state = "grep -E '^(Uid|Gid|Groups|SigBlk|SigIgn|THP_enabled):' /proc/self/status; \
                 ulimit -n; pwd; cat; ls /proc/self/fd; env | cut -d= -f1 | sort; exit 3";
    let filter = "exec > >(sleep 1; sed s/^/seen:/); echo last";
    let jobs = [
        json!({ "command": state, "shell": "true", "cwd": "/tmp", "payload": "aW4K" }),
        json!({ "command": state, "shell": "true", "su": "nobody" }),
        json!({ "command": "no-such-program" }),
        json!({ "command": "kill -s USR1 $PPID; sleep 0.2", "shell": "true" }),
        json!({ "command": "kill -s USR1 $$", "shell": "true" }),
        json!({ "command": format!("bash -c '{filter}'"), "wait_for": "output" }),
    ];
    for (number, mut config) in jobs.into_iter().enumerate() {
        let job = |config: &Value| json!({ "executor": "shell", "executor_config": config });
        let plain = run_once(&cluster, &format!("plain-{number}"), job(&config), None);
        // With a lease, the filter gets its time without this setting.
        config.as_object_mut().unwrap().remove("wait_for");
        let leased = run_once(&cluster, &format!("leased-{number}"), job(&config), Some("1m"));
        assert_eq!(leased, plain);
    }
}

#[test]
fn processes_of_a_run_end_when_its_guard_is_killed() {
    let cluster = Cluster::start(1, 0);
    let lock = cluster.path("lock").display().to_string();
    let command = format!(
        "exec 9>{lock}; flock 9; (setsid sleep 60 &); (env -i timeout 60 sleep 60 &)
        kill -s KILL $PPID; sleep 60"
    );
    let [outcome, reason, _] = run_once(&cluster, "a", json!({ "command": command }), Some("1m"));
    assert!(fs::File::open(lock).unwrap().try_lock().is_ok());
    assert!(outcome == "lost" && reason.as_str().unwrap().contains("guard"), "{reason}");
}

#[test]
fn run_ends_although_its_guard_is_stopped() {
    let cluster = Cluster::start(1, 0);
    let job = json!({ "command": "kill -s STOP $PPID; echo done" });
    let [outcome, reason, output] = run_once(&cluster, "a", job, Some("1m"));
    assert!(outcome == "succeeded" && output == "done\n", "{outcome}: {reason}: {output}");
}

#[test]
fn work_that_its_guard_has_killed_is_no_success() {
    let cluster = Cluster::start(1, 0);
    // The supervisor is stopped until the guard has killed the process in the background.
    let command = "supervisor=$(cut -d ' ' -f 4 /proc/$PPID/stat)
        (sleep 0.5; kill -s STOP $supervisor; echo $$ > \"$STOPPED\"; sleep 60) &";
    let (file, config) = (cluster.path("stopped"), json!({ "wait_for": "output" }));
    let job = json!({ "command": command, "executor_config": config, "env": { "STOPPED": file } });
    let [outcome, reason, _] = std::thread::scope(|scope| {
        scope.spawn(|| {
            let group = wait("the stop", || lines(&file).first()?.parse().ok());
            wait("the kill", || killpg(Pid::from_raw(group), None).err());
            let supervisor = Pid::from_raw(cluster.supervisors(0)[0].pid);
            kill(supervisor, Signal::SIGCONT).unwrap();
        });
        run_once(&cluster, "a", job, Some("8s"))
    });
    assert!(outcome == "failed" && reason.as_str().unwrap().contains("lease"), "{reason}");
}

#[test]
fn save_says_what_a_lease_cannot_do() {
    let cluster = Cluster::start(1, 0);
    let save = |more: Value| {
        let mut job = json!({ "name": "a", "schedule": "@manually", "lease": "20s" });
        job.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let answer = cluster.post(0, "/v1/jobs", &job.to_string()).unwrap();
        format!("{} {:?} {}", answer.status, answer.headers, answer.text)
    };
    let http = json!({ "url": cluster.url(0, "/health"), "method": "GET" });
    for (more, expected) in [
        (json!({ "command": "true", "lease": "4s" }), "5s"),
        (json!({ "command": "true", "lease": "25h" }), "24h"),
        (json!({ "command": "true", "executor_config": { "kill_grace": "11s" } }), "at least 22s"),
        (json!({ "command": "true" }), "add concurrency: forbid"),
        (json!({ "executor": "docker", "image": "busybox" }), "cannot end a container"),
        (json!({ "executor": "http", "executor_config": http }), "only its fencing token"),
    ] {
        let answer = save(more);
        assert!(answer.contains(expected), "{answer}");
    }
}

#[test]
#[ignore = "needs a server: make test-services"]
fn postgres_refuses_the_token_of_an_earlier_run() {
    let page = include_str!("../../docs/guides/leases.md");
    let block = |kind: &str| page.rsplit_once(kind).unwrap().1.split_once("```").unwrap().0;
    let address = std::env::var("CRONCLAVE_TEST_POSTGRES").expect("make test-services sets it");
    let url = format!("postgresql://postgres@{address}");
    let cluster = Cluster::start(1, 0);
    let shell = |command: &str, token: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", command]).current_dir(cluster.path("")).env("DATABASE", &url);
        shell.env("CRONCLAVE_FENCING_TOKEN", token).output().unwrap()
    };
    let tables = format!("{} CREATE TABLE bills (token bigint);", block("```sql"));
    fs::write(cluster.path("tables.sql"), tables).unwrap();
    let create = r#"psql "$DATABASE" -v ON_ERROR_STOP=1 -f tables.sql"#;
    wait("the tables", || shell(create, "").status.success().then_some(()));
    fs::write(cluster.path("bill.sql"), "INSERT INTO bills SELECT token FROM fences;").unwrap();
    let command = block("```sh");
    let job = json!({
        "name": "billing", "schedule": "@manually", "concurrency": "forbid", "lease": "1m",
        "command": command, "cwd": cluster.path(""), "env": { "DATABASE": url },
    });
    cluster.put_job(0, &job);
    let bills = || {
        let listed = shell(r#"psql "$DATABASE" -Atc 'SELECT token FROM bills ORDER BY 1'"#, "");
        Vec::from_iter(String::from_utf8(listed.stdout).unwrap().lines().map(str::to_owned))
    };
    for count in 1..=2 {
        assert_eq!(cluster.post(0, "/v1/jobs/billing/run?wait=25s", "").unwrap().status, 200);
        wait("the bill", || (bills().len() == count).then_some(()));
    }
    // The first run goes on, as on a machine that was frozen.
    let tokens = bills();
    let late = shell(command, &tokens[0]);
    assert!(String::from_utf8_lossy(&late.stderr).contains("is outdated"), "{late:?}");
    assert!(!late.status.success() && bills() == tokens);
    assert!(shell(command, &tokens[1]).status.success(), "a run can use its token again");
}
