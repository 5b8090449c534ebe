//! Signals that a node gets and sends, and what its jobs inherit from it.

use std::fs;

use nix::sys::signal::Signal;
use procfs::process::Process;
use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};

/// Starts the program with a terminal, open files, and ignored and blocked signals.
const CARELESS: &str = r#"
import fcntl, os, signal, sys, termios
main, side = os.openpty()
os.setsid()
fcntl.ioctl(side, termios.TIOCSCTTY, 0)
os.dup2(main, 77)
for name in "HUP INT QUIT CHLD USR1 TSTP WINCH".split():
    signal.signal(signal.Signals["SIG" + name], signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGALRM])
os.execv(PROGRAM, [PROGRAM] + sys.argv[1:])
"#;

/// Starts one server by [`CARELESS`].
fn started_carelessly() -> Cluster {
    let mut cluster = Cluster::prepare(1, 0, &[]);
    let script = CARELESS.replace("PROGRAM", &json!(env!("CARGO_BIN_EXE_cronclave")).to_string());
    fs::write(cluster.path("careless"), script).expect("the directory is ours");
    cluster.nodes[0].binary = Some("python3".into());
    let script = cluster.path("careless").display().to_string();
    cluster.nodes[0].args.insert(0, script);
    cluster.spawn(0);
    cluster.settle(1, 0);
    cluster
}

/// Saves a job with these settings, runs it, and returns the answer.
fn run(cluster: &Cluster, config: &Value, query: &str) -> Value {
    let job = json!({
        "name": "a", "schedule": "@manually", "executor": "shell", "executor_config": config,
    });
    cluster.put_job(0, &job);
    let run = cluster.post(0, &format!("/v1/jobs/a/run{query}"), "").expect("the server answers");
    assert_eq!(run.status, 200, "{run:?}");
    run.json()
}

#[test]
fn signals_without_a_meaning_do_not_end_a_node() {
    let mut cluster = Cluster::start(1, 0);
    use Signal::{SIGALRM, SIGIO, SIGPROF, SIGPWR, SIGUSR1, SIGVTALRM, SIGXCPU, SIGXFSZ};
    for signal in [SIGUSR1, SIGALRM, SIGVTALRM, SIGPROF, SIGIO, SIGPWR, SIGXCPU, SIGXFSZ] {
        cluster.signal(0, signal);
        wait("the log to name it", || cluster.log(0).contains(signal.as_str()).then_some(()));
    }
    let real_time = json!({ "shell": "true", "command": format!("kill -40 {}", cluster.pid(0)) });
    assert_eq!(run(&cluster, &real_time, "?wait=20s")["success"], true);
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
}

#[test]
fn a_job_inherits_no_terminal_no_files_and_no_signal_settings() {
    let mut cluster = started_carelessly();
    let output = |config: Value| {
        let ran = run(&cluster, &config, "?wait=20s");
        let id = ran["executions"][0]["id"].as_str().expect("it has run").to_owned();
        let row = cluster.get(0, &format!("/v1/jobs/a/executions/{id}")).expect("it answers");
        row.json()["output"].as_str().expect("it has an output").to_owned()
    };
    let masks = output(json!({ "command": "grep -E '^Sig(Blk|Ign)' /proc/self/status" }));
    let masks = masks.lines().map(|line| u64::from_str_radix(&line[8..], 16).unwrap());
    // The C library keeps the signals 32 and 33 for itself.
    assert_eq!(masks.map(|mask| mask & !(0b11 << 31)).collect::<Vec<_>>(), [0, 0]);
    // The last one is the directory that is being listed.
    assert_eq!(output(json!({ "command": "ls /proc/self/fd" })), "0\n1\n2\n3\n");
    let asked = output(json!({ "shell": "true", "command": "read answer < /dev/tty" }));
    assert!(asked.starts_with("exit status") && asked.contains("/dev/tty"), "{asked}");
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
}

#[test]
fn a_job_of_a_killed_agent_with_a_terminal_is_ended_at_the_next_start() {
    let mut cluster = started_carelessly();
    let file = cluster.path("pid");
    let command = format!("echo $$ > {}; exec sleep 60", file.display());
    run(&cluster, &json!({ "shell": "true", "command": command }), "");
    let id = wait("the run", || lines(&file).first()?.parse().ok());
    let process = Process::new(id).expect("it runs");
    wait("its note", || (cluster.noted_commands(0) == 1).then_some(()));
    cluster.kill(0);
    cluster.spawn(0);
    let row = wait("its end", || cluster.rows(0, "a")?.pop().filter(|row| row.has_ended()));
    assert!(row.reason.ends_with("its remaining processes were ended"), "{row:?}");
    assert!(!process.is_alive());
}

#[test]
fn a_stop_gives_a_job_its_kill_grace_within_the_drain_timeout() {
    let mut cluster = Cluster::start_with(1, 0, &["--drain-timeout", "9s"]);
    let file = cluster.path("steps");
    // It gets SIGTERM after 3 seconds, and SIGKILL after 8.
    let command = format!(
        "exec >> {}; trap 'sleep 2.5; echo clean; sleep 60' TERM; echo start; sleep 60 & wait",
        file.display()
    );
    run(&cluster, &json!({ "shell": "true", "command": command, "kill_grace": 600 }), "");
    wait("the run", || lines(&file).pop());
    let asked = std::time::Instant::now();
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    assert!(asked.elapsed().as_secs() < 30, "{:?}", asked.elapsed());
    assert_eq!(lines(&file), ["start", "clean"]);
}

#[test]
fn a_job_gets_sigterm_before_the_service_manager_kills_its_node() {
    let mut cluster = Cluster::prepare(1, 0, &["--drain-timeout", "1h"]);
    // This is how systemd prints a time.
    cluster.nodes[0].variables.push(("CRONCLAVE_STOP_TIMEOUT", "7s 500ms".into()));
    cluster.spawn(0);
    cluster.settle(1, 0);
    let file = cluster.path("steps");
    let command = format!(
        "exec >> {}; trap 'echo clean; exit' TERM; echo start; sleep 600 & wait",
        file.display()
    );
    run(&cluster, &json!({ "shell": "true", "command": command }), "");
    wait("the run", || lines(&file).pop());
    cluster.signal(0, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(0).code(), Some(0));
    assert_eq!(lines(&file), ["start", "clean"]);
}
