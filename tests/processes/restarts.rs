//! Runs that survive the restart, upgrade or crash of their node.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::fcntl::OFlag;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};
use procfs::process::Process;
use serde_json::{Value, json};

use crate::cluster::{Cluster, kill_process, lines, wait};

/// The record of the starts, which stays in the folder of the supervisors.
const STARTS: &str = "node.starts";

/// A run that has started on the only server.
struct Run {
    /// The path of its execution in the API.
    path: String,
    process: Process,
    /// The run goes on when this file exists.
    gate: PathBuf,
}

impl Run {
    /// Starts a run that prints `before`, waits for its gate, and then runs `rest`.
    fn start(cluster: &Cluster, name: &str, rest: &str, more: &Value) -> Self {
        let (pid, gate) = (cluster.path(&format!("{name}.pid")), cluster.path(name));
        let command = format!(
            "echo before; echo $$ >> {}; until [ -e {} ]; do sleep 0.1; done; {rest}",
            pid.display(),
            gate.display()
        );
        let mut job = json!({
            "name": name, "schedule": "@manually", "executor": "shell",
            "executor_config": { "shell": "true", "command": command },
        });
        for (key, value) in more.as_object().into_iter().flatten() {
            let place = if key == "timeout" { &mut job["executor_config"] } else { &mut job };
            place[key] = value.clone();
        }
        let path = start(cluster, &job);
        let process = wait("the run", || Process::new(lines(&pid).pop()?.parse().ok()?).ok());
        Self { path, process, gate }
    }

    fn open_gate(&self) {
        fs::write(&self.gate, "").expect("the directory is ours");
    }
}

/// Saves and runs a job, and returns the path of its execution.
fn start(cluster: &Cluster, job: &Value) -> String {
    cluster.put_job(0, job);
    let path = format!("/v1/jobs/{}", job["name"].as_str().expect("it has a name"));
    assert_eq!(cluster.post(0, &format!("{path}/run"), "").map(|it| it.status), Some(200));
    wait("the execution", || {
        let all = cluster.get(0, &format!("{path}/executions"))?.json();
        Some(format!("{path}/executions/{}", all[0]["id"].as_str()?))
    })
}

fn ended(cluster: &Cluster, path: &str) -> Value {
    wait("the end of the run", || {
        let execution = cluster.get(0, path).filter(|answer| answer.status == 200)?.json();
        (execution["finished_at"] != "0001-01-01T00:00:00Z").then_some(execution)
    })
}

fn start_again(cluster: &mut Cluster) {
    cluster.spawn(0);
    cluster.settle(1, 0);
}

fn restart(cluster: &mut Cluster) {
    cluster.signal(0, Signal::SIGUSR2);
    assert_eq!(cluster.wait_exit(0).code(), Some(75));
    start_again(cluster);
}

fn folder(cluster: &Cluster) -> PathBuf {
    cluster.nodes[0].dir.join("data/supervisors")
}

/// Returns the files of supervisors and their results.
fn files(cluster: &Cluster) -> Vec<PathBuf> {
    let all = fs::read_dir(folder(cluster)).into_iter().flatten().flatten().map(|it| it.path());
    all.filter(|it| !it.ends_with(STARTS)).collect()
}

fn await_supervisors(cluster: &Cluster, count: usize) {
    wait("the number of supervisors", || (cluster.supervisors(0).len() == count).then_some(()));
}

#[test]
fn run_keeps_its_whole_output_and_exit_code_through_an_upgrade_and_two_crashes() {
    let mut cluster = Cluster::prepare(1, 0, &[]);
    // The path of a socket can have 108 bytes.
    let data = cluster.nodes[0].dir.join("long".repeat(30));
    cluster.nodes[0].args.extend(["--data-dir".to_owned(), data.display().to_string()]);
    let binary = cluster.path("cronclave");
    let install = || {
        let built = env!("CARGO_BIN_EXE_cronclave");
        fs::hard_link(built, &binary).or_else(|_| fs::copy(built, &binary).map(drop)).unwrap();
    };
    install();
    cluster.nodes[0].binary = Some(binary.clone());
    start_again(&mut cluster);
    let more = json!({ "output": "keep", "retries": 1 });
    let run = Run::start(&cluster, "long", "seq 100000; exit 0", &more);
    let logged = json!({ "processors": { "log": { "forward": "true" } } });
    let failing = Run::start(&cluster, "failing", "echo $((6 * 7))th line; exit 7", &logged);
    fs::remove_file(&binary).unwrap();
    install();
    restart(&mut cluster);
    for _ in 0..2 {
        cluster.kill_agent(0);
        start_again(&mut cluster);
    }
    let output = format!("{}/output", run.path);
    wait("its live output", || cluster.get(0, &output).filter(|it| it.text == "before\n"));
    let new = Run::start(&cluster, "new", "true", &json!({}));
    assert_eq!(cluster.supervisors(0).len(), 2, "new runs get the new program");

    [&run, &failing, &new].into_iter().for_each(Run::open_gate);
    let failed = ended(&cluster, &failing.path);
    assert_eq!(failed["exit_code"], 7, "{failed}");
    assert_eq!(failed["output"], "exit status 7\nbefore\n42th line\n");
    assert_eq!(ended(&cluster, &run.path)["outcome"], "succeeded");
    assert_eq!(lines(&cluster.path("long.pid")).len(), 1, "it has started once");
    wait("the line in the log", || cluster.log(0).contains("42th line").then_some(()));
    await_supervisors(&cluster, 1);
    let numbers: String = (1..=100_000).map(|number| format!("{number}\n")).collect();
    assert!(cluster.get(0, &output).unwrap().text == format!("before\n{numbers}"));

    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    assert_eq!(cluster.supervisors(0).len(), 0, "a stop leaves no supervisor");
    let left = fs::read_dir(data.join("supervisors")).unwrap().map(|it| it.unwrap().file_name());
    assert_eq!(Vec::from_iter(left), [STARTS]);
}

#[test]
fn result_and_log_wait_in_files_for_an_agent_that_returns_later() {
    let mut cluster = Cluster::start(1, 0);
    let logged = json!({ "processors": { "log": { "forward": "true" } } });
    let run = Run::start(&cluster, "a", "echo $((6 * 7))th line; exit 3", &logged);
    cluster.kill_agent(0);
    run.open_gate();
    await_supervisors(&cluster, 0);
    // A result for which the node does not ask is dropped.
    fs::write(folder(&cluster).join("999-0.result"), "").unwrap();
    start_again(&mut cluster);
    let execution = ended(&cluster, &run.path);
    assert_eq!(execution["output"], "exit status 3\nbefore\n42th line\n", "{execution}");
    wait("the line in the log", || cluster.log(0).contains("42th line").then_some(()));
    wait("an empty folder", || files(&cluster).is_empty().then_some(()));
}

#[test]
fn secret_is_masked_without_an_agent_and_written_to_no_file() {
    let mut cluster = Cluster::start_with(1, 0, &["--secrets-dir", "secrets"]);
    let dir = cluster.nodes[0].dir.clone();
    fs::create_dir(dir.join("secrets")).unwrap();
    fs::write(dir.join("secrets/db"), "hunter2-of-db").unwrap();
    let more = json!({ "output": "keep", "processors": { "log": { "forward": "true" } } });
    let run = Run::start(&cluster, "a", "echo is ${secret:db}", &more);
    cluster.kill_agent(0);
    run.open_gate();
    await_supervisors(&cluster, 0);
    let search = |text: &str| {
        let mut grep = Command::new("grep");
        grep.args(["-rq", text]).arg(dir.join("data")).status().unwrap().code()
    };
    assert_eq!((search(r"is \*\*\*"), search("hunter2")), (Some(0), Some(1)));
    start_again(&mut cluster);
    assert_eq!(ended(&cluster, &run.path)["output"], "before\nis ***\n");
}

#[test]
fn result_that_the_agent_has_not_synced_is_reported_by_the_next_one() {
    let mut cluster = Cluster::start(1, 0);
    let run = Run::start(&cluster, "a", "exit 3", &json!({}));
    cluster.signal(0, Signal::SIGSTOP);
    run.open_gate();
    wait("its end", || (!run.process.is_alive()).then_some(()));
    wait("its report", || (cluster.noted_commands(0) == 0).then_some(()));
    cluster.kill_agent(0);
    start_again(&mut cluster);
    assert_eq!(ended(&cluster, &run.path)["exit_code"], 3);
}

#[test]
fn run_that_has_not_reached_its_supervisor_starts_after_a_crash() {
    let mut cluster = Cluster::start_with(1, 0, &["--secrets-dir", "secrets"]);
    let _first = Run::start(&cluster, "first", "true", &json!({}));
    // The agent reads the secret after its journal has the execution, and waits at this pipe.
    let (secret, file) = (cluster.nodes[0].dir.join("secrets/db"), cluster.path("ran"));
    fs::create_dir(cluster.nodes[0].dir.join("secrets")).unwrap();
    mkfifo(&secret, Mode::S_IRWXU).unwrap();
    let command = format!("echo ${{secret:db}} >> {}", file.display());
    let job = json!({ "name": "a", "schedule": "@manually", "command": command });
    cluster.put_job(0, &job);
    // The answer may wait for the secret too.
    let mut request = TcpStream::connect((cluster.nodes[0].addr, 8080)).unwrap();
    let head = format!("Host: {}:8080\r\nContent-Length: 0", cluster.nodes[0].addr);
    write!(request, "POST /v1/jobs/a/run HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    let mut options = fs::File::options();
    options.write(true).custom_flags(OFlag::O_NONBLOCK.bits());
    let _pipe = wait("the lookup", || options.open(&secret).ok());
    cluster.kill_agent(0);
    fs::remove_file(&secret).and_then(|()| fs::write(&secret, "once")).unwrap();
    start_again(&mut cluster);
    let id = wait("the execution", || {
        Some(cluster.get(0, "/v1/jobs/a/executions")?.json()[0]["id"].as_str()?.to_owned())
    });
    assert_eq!(ended(&cluster, &format!("/v1/jobs/a/executions/{id}"))["outcome"], "succeeded");
    assert_eq!(lines(&file), ["once"]);
}

#[test]
fn run_is_lost_if_no_supervisor_can_say_that_it_never_started() {
    let mut cluster = Cluster::start(1, 0);
    let first = Run::start(&cluster, "first", "true", &json!({}));
    let supervisor = Pid::from_raw(cluster.supervisors(0)[0].pid);
    kill(supervisor, Signal::SIGSTOP).unwrap();
    let file = cluster.path("ran");
    let command = format!("echo >> {}", file.display());
    let path =
        start(&cluster, &json!({ "name": "a", "schedule": "@manually", "command": command }));
    // The journal shares the log, so this write is synced after the order.
    cluster.put_job(0, &json!({ "name": "b", "schedule": "@manually", "command": "true" }));
    cluster.kill(0);
    start_again(&mut cluster);
    assert_eq!(ended(&cluster, &path)["outcome"], "lost");
    assert_eq!(ended(&cluster, &first.path)["outcome"], "lost");
    assert_eq!((lines(&file).len(), lines(&cluster.path("first.pid")).len()), (0, 1));
}

#[test]
fn timeout_cancel_and_stop_work_after_a_restart() {
    let mut cluster = Cluster::start_with(1, 0, &["--drain-timeout", "2s"]);
    let cancelled = Run::start(&cluster, "cancelled", "true", &json!({}));
    let stopped = Run::start(&cluster, "stopped", "true", &json!({}));
    let slow = Run::start(&cluster, "slow", "true", &json!({ "timeout": "3s" }));
    restart(&mut cluster);
    let cancel = format!("{}/cancel", cancelled.path);
    wait("the cancel", || cluster.post(0, &cancel, "").filter(|answer| answer.status == 202));
    let execution = ended(&cluster, &cancelled.path);
    assert_eq!(execution["outcome"], "cancelled", "{execution}");
    assert_eq!(ended(&cluster, &slow.path)["reason"], "timeout after 3s");
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    assert!(![cancelled, stopped, slow].iter().any(|run| run.process.is_alive()));
    await_supervisors(&cluster, 0);
}

#[test]
fn http_request_survives_a_crash_and_is_sent_once() {
    let mut cluster = Cluster::start(1, 0);
    let listener = TcpListener::bind((cluster.nodes[0].addr, 0)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let config = json!({ "url": url, "timeout": "300", "expectCode": "200" });
    let job = json!({
        "name": "a", "schedule": "@manually", "executor": "http", "executor_config": config,
    });
    let path = start(&cluster, &job);
    let (mut request, _) = wait("the request", || listener.accept().ok());
    cluster.kill_agent(0);
    start_again(&mut cluster);
    assert!(request.read(&mut [0; 4_096]).unwrap() > 0);
    request.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nlate").unwrap();
    let execution = ended(&cluster, &path);
    assert_eq!((&execution["success"], &execution["output"]), (&json!(true), &json!("late")));
    assert!(listener.accept().is_err());
}

#[test]
fn runs_of_a_killed_supervisor_are_ended_and_lost_and_the_next_one_starts() {
    let cluster = Cluster::start(1, 0);
    let run = Run::start(&cluster, "a", "true", &json!({}));
    cluster.supervisors(0).iter().for_each(kill_process);
    let execution = ended(&cluster, &run.path);
    let reason = "its supervisor ended while it ran, and its remaining processes were ended";
    assert_eq!((&execution["outcome"], &execution["reason"]), (&json!("lost"), &json!(reason)));
    assert!(!run.process.is_alive());
    let next = Run::start(&cluster, "b", "true", &json!({}));
    next.open_gate();
    assert_eq!(ended(&cluster, &next.path)["outcome"], "succeeded");
    assert_eq!(files(&cluster).len(), 2, "one socket and one key");
}

#[test]
fn supervisor_without_an_agent_ends_its_runs_on_sigterm_or_without_its_data_directory() {
    let mut cluster = Cluster::start(1, 0);
    let run = Run::start(&cluster, "a", "true", &json!({}));
    cluster.kill_agent(0);
    wait("the end of the supervisor", || {
        let Some(supervisor) = cluster.supervisors(0).pop() else { return Some(()) };
        let _ = kill(Pid::from_raw(supervisor.pid), Signal::SIGTERM);
        None
    });
    start_again(&mut cluster);
    assert_eq!(ended(&cluster, &run.path)["reason"], "its node was stopped");

    let run = Run::start(&cluster, "b", "true", &json!({}));
    cluster.kill_agent(0);
    // The supervisor writes a file when its agent is gone.
    wait("the removal", || fs::remove_dir_all(cluster.nodes[0].dir.join("data")).ok());
    await_supervisors(&cluster, 0);
    assert!(!run.process.is_alive());
}

#[test]
fn runs_outlive_a_move_of_the_data_directory_until_another_one_takes_its_place() {
    let mut cluster = Cluster::start(1, 0);
    let [data, aside] = ["data", "aside"].map(|name| cluster.nodes[0].dir.join(name));
    let run = Run::start(&cluster, "a", "true", &json!({}));
    cluster.kill_agent(0);
    fs::rename(&data, &aside).unwrap();
    // The supervisor looks once a second.
    std::thread::sleep(Duration::from_millis(1_500));
    assert!(run.process.is_alive());
    // As in a copy from before the run, or after the start of a new node.
    fs::create_dir_all(folder(&cluster)).unwrap();
    wait("the end of the run", || (!run.process.is_alive()).then_some(()));
}

#[test]
fn supervisor_does_not_answer_a_wrong_key() {
    let mut cluster = Cluster::start(1, 0);
    let run = Run::start(&cluster, "a", "true", &json!({}));
    cluster.kill_agent(0);
    let socket = files(&cluster).into_iter().find(|it| it.extension().unwrap() == "socket");
    let mut stream = UnixStream::connect(socket.unwrap()).unwrap();
    // A struct is written as the length of its fields: the version, and the key.
    let hello = cronclave::codec::encode(&(7_u32, 1_u32, "wrong"));
    stream.write_all(&u32::try_from(hello.len()).unwrap().to_be_bytes()).unwrap();
    stream.write_all(&hello).unwrap();
    assert_eq!(stream.read(&mut [0; 64]).unwrap(), 0);
    start_again(&mut cluster);
    run.open_gate();
    assert_eq!(ended(&cluster, &run.path)["outcome"], "succeeded");
}

#[test]
fn restart_waits_for_runs_without_live_restore_or_if_no_supervisor_can_start() {
    for is_off in [true, false] {
        let mut cluster = Cluster::start_with(1, 0, &[&format!("--live-restore={}", !is_off)]);
        if !is_off {
            let _ = fs::remove_dir_all(folder(&cluster));
            // The folder cannot be created.
            std::os::unix::fs::symlink("nowhere/else", folder(&cluster)).unwrap();
        }
        let run = Run::start(&cluster, "a", "true", &json!({}));
        assert_eq!(cluster.supervisors(0).len(), 0);
        cluster.signal(0, Signal::SIGUSR2);
        wait("the stop", || cluster.log(0).contains("waiting for the runs").then_some(()));
        assert_eq!(cluster.log(0).contains("cannot start a supervisor"), !is_off);
        run.open_gate();
        assert_eq!(cluster.wait_exit(0).code(), Some(75));
        start_again(&mut cluster);
        assert_eq!(ended(&cluster, &run.path)["outcome"], "succeeded");
    }
}

#[test]
fn node_with_a_new_user_id_runs_jobs_with_a_lease_and_keeps_their_outputs() {
    if !nix::unistd::geteuid().is_root() {
        return crate::skip::skip("it needs root");
    }
    let (old, new) = (61_001, 61_002);
    let mut cluster = Cluster::prepare(1, 0, &[]);
    let (data, program) = (cluster.nodes[0].dir.join("data"), cluster.path("cronclave"));
    let folders = [("", 0o770), ("supervisors", 0o770), ("running", 0o700), ("outputs", 0o700)];
    for (name, mode) in folders {
        let dir = data.join(name);
        fs::create_dir_all(&dir).unwrap();
        chown(&dir, Some(old), Some(new)).unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(mode)).unwrap();
    }
    fs::write(data.join("running/1-0"), "").unwrap();
    for dir in [&cluster.path(""), &cluster.nodes[0].dir] {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
    }
    // The directory of the build may be closed to other accounts.
    let built = env!("CARGO_BIN_EXE_cronclave");
    let copy = |_| Command::new("cp").arg(built).arg(&program).status().map(drop);
    fs::hard_link(built, &program).or_else(copy).unwrap();
    (cluster.nodes[0].binary, cluster.nodes[0].account) = (Some(program), Some(new));
    start_again(&mut cluster);
    let job = json!({
        "name": "a", "schedule": "@manually", "command": "seq 60000", "lease": "60s",
        "output": "keep",
    });
    let path = start(&cluster, &job);
    let execution = ended(&cluster, &path);
    assert_eq!(execution["outcome"], "succeeded", "{}", execution["reason"]);
    let output = format!("{path}/output");
    wait("the whole output", || cluster.get(0, &output).filter(|it| it.text.starts_with("1\n2\n")));
    assert_eq!(fs::metadata(data.join("running")).unwrap().uid(), new);
}

#[test]
fn restarts_between_many_short_runs_lose_none_and_start_none_twice() {
    let mut cluster = Cluster::start(1, 1);
    let file = cluster.path("ran");
    let command = format!("echo $CRONCLAVE_EXECUTION >> {}; sleep 0.5", file.display());
    let names = ["a", "b", "c", "d"];
    for name in names {
        let mut job = crate::cluster::ticking(name, &file, ("kind", "agent"));
        job["executor_config"]["command"] = command.clone().into();
        cluster.put_job(0, &job);
    }
    for _ in 0..3 {
        let before = lines(&file).len();
        wait("another run", || (lines(&file).len() > before).then_some(()));
        cluster.signal(1, Signal::SIGUSR2);
        assert_eq!(cluster.wait_exit(1).code(), Some(75));
        cluster.spawn(1);
        let starts = cluster.log(1).matches("node stopped").count() + 1;
        wait("the start", || {
            (cluster.log(1).matches("node started").count() == starts).then_some(())
        });
    }
    let rows: Vec<_> = names.iter().flat_map(|name| cluster.finish_job(0, name)).collect();
    assert!(!rows.iter().any(|row| ["lost", "failed"].contains(&&*row.outcome)), "{rows:?}");
    let succeeded = rows.iter().filter(|row| row.outcome == "succeeded").count();
    let ran: std::collections::BTreeSet<String> = lines(&file).into_iter().collect();
    assert_eq!((ran.len(), lines(&file).len()), (succeeded, succeeded));
}
