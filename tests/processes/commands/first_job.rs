//! The files and commands that a new user tries do what they say.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::sync::mpsc::{Sender, channel};

use serde_json::json;

use super::{Shell, write};
use crate::cluster::{Cluster, wait};

/// Runs a command that succeeds, and returns its warnings and its output.
#[track_caller]
fn said(shell: &Shell, line: &str) -> String {
    let output = shell.run(&Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned()
}

#[test]
fn job_runs_on_one_node_or_the_save_says_that_it_runs_on_all() {
    let cluster = Cluster::start(1, 1);
    let shell = &Shell::of(&cluster);
    let create =
        |more: &str| said(shell, &format!("job create a --schedule @yearly {more} -- true"));
    wait("both nodes", || create("--dry-run").contains("all 2 matching nodes").then_some(()));
    assert!(!create("--dry-run --nodes all").contains("warning"));
    let plan = create("--nodes 1");
    let [_, place, times, _] = Vec::from_iter(plan.lines())[..] else { panic!("{plan}") };
    assert!(place.contains("runs on 1 of") && times.contains("-01-01 00:00"), "{plan}");
    said(shell, "job run a --wait 30s");
    assert_eq!(cluster.rows(0, "a").unwrap().len(), 1);
    assert!(said(shell, "run list").contains("1 succeeded"));

    let often = ["job", "create", "b", "--schedule", "@every 1s", "--nodes", "1", "--dry-run"];
    assert_eq!(shell.fail(&[&often[..], &["--", "true"]].concat(), 0), "");
    let short = json!({ "name": "c", "schedule": "@manually", "command": "true" });
    let saved = cluster.post(0, "/v1/jobs", &short.to_string()).unwrap().json();
    assert!(saved["warnings"][0].as_str().unwrap().contains("nodes: 1"), "{saved}");
}

#[test]
fn commands_report_what_they_have_done() {
    let cluster = Cluster::start(1, 0);
    let shell = &Shell::of(&cluster);
    said(shell, "job create a --schedule @manually -l db=main -- sleep 3");
    said(shell, "job pause a --for 1h");
    assert!(said(shell, "resume").ends_with("nothing changed\nstill paused: job a\n"));
    said(shell, "pause --label db");
    assert_eq!(said(shell, "job resume a"), "the pause has ended\nstill paused: label db\n");
    assert_eq!(said(shell, "resume --label db"), "the pause has ended\n");
    assert!(shell.fail(&["job", "run", "a", "--wait", "100ms"], 1).contains("the run continues"));

    symlink("target", cluster.path("link")).unwrap();
    symlink("/proc/self/fd/1", cluster.path("out")).unwrap();
    said(shell, &format!("backup {}", cluster.path("link").display()));
    assert!(fs::read_to_string(cluster.path("target")).unwrap().contains("sleep 3"));
    assert!(said(shell, &format!("backup {}", cluster.path("out").display())).contains("sleep 3"));

    let call = json!({ "name": "s", "executor": "job", "executor_config": { "job": "a" } });
    cluster.put_job(0, &json!({ "name": "caller", "schedule": "@manually", "steps": [call] }));
    assert!(said(shell, "job delete a").contains("steps of caller run a"));
    assert!(shell.fail(&["rollback", "a"], 2).contains("'cronclave undo --help'"));
    assert!(!shell.fail(&["run", "logs"], 2).contains("job run"));
}

const FLOW: &str = r#"
name: flow
schedule: "@manually"
params: { who: { default: [Ada King], trusted: yes } }
steps:
  - name: check
    command: printf 'changed=True\ntitle=May report\n' > "$CRONCLAVE_RESULT"
    results: { changed: "", title: { trusted: true } }
  - name: load
    parents: [check]
    if: { result: check.changed, is: true }
    for_each: { param: who }
    command: eval echo ${run:item} ${result:check.title} "$CRONCLAVE_IN_TITLE"
"#;

#[test]
fn trusted_values_and_booleans_reach_a_step() {
    let cluster = Cluster::start(1, 0);
    let (shell, folder) = (&Shell::of(&cluster), cluster.path("jobs"));
    let apply = |text: &str| {
        write(&folder, "flow.yml", text);
        said(shell, &format!("apply {}", folder.display()))
    };
    assert!(!apply(FLOW).contains("warning"));
    said(shell, "job run flow --wait 30s");
    assert!(said(shell, "logs flow").contains("Ada King May report May report"));
    assert!(apply(&said(shell, "job show flow")).contains("up to date"));
    assert!(apply(&FLOW.replace("trusted: true", "trusted: no")).contains("set trusted: true"));
    shell.fail(&["job", "run", "flow", "--wait", "30s"], 1);
}

#[test]
fn test_run_has_the_previous_date_of_its_schedule() {
    let cluster = Cluster::start(1, 0);
    let shell = &Shell::of(&cluster);
    said(shell, "job create root --schedule @yearly -- true");
    for (field, value) in [("schedule", "@yearly"), ("parents", "root")] {
        let job = json!({ field: value, "command": "echo $CRONCLAVE_PREVIOUS_DATE" });
        let saved = cluster.post(0, "/editor/test-run", &job.to_string()).unwrap().json();
        let name = saved["name"].as_str().unwrap();
        said(shell, &format!("job run {name} --wait 30s"));
        assert!(said(shell, &format!("logs {name}")).ends_with("-01-01\n"), "{field}");
        assert_eq!(saved["disabled"], true);
    }
}

#[test]
fn validate_names_each_mistake_without_a_cluster() {
    let (shell, folder) = (Shell { addr: String::new() }, tempfile::tempdir().unwrap());
    for (more, code, part) in [
        ("retries: 1\nretry_backoff: 1m", 0, ""),
        ("retry_backoff: 1m", 1, "a.yml:1: job a: retry_backoff has no effect"),
        ("max_parallel: 1", 1, "concurrency: forbid"),
        ("run_on: failure", 1, "the job has no parents"),
        ("parents: [b]", 1, "schedule has no effect"),
        ("workingDir: /srv", 1, "write cwd"),
        ("params: { p: a }\nhook: { token: { secret: s }, params: { p: /p } }", 1, "a pattern"),
        ("tz: Mars/Olympus", 1, "1 error"),
    ] {
        let job = format!("name: a\nschedule: 0 2 * * *\nnodes: 1\ncommand: a\n{more}");
        write(folder.path(), "a.yml", &job);
        let errors = shell.fail(&["validate", "--strict", folder.path().to_str().unwrap()], code);
        assert!(errors.contains(part), "{more}: {errors}");
    }
}

#[test]
fn logs_waits_for_the_first_run_if_it_is_near() {
    let cluster = Cluster::start(1, 0);
    let shell = &Shell { addr: cluster.url(0, "") };
    shell.say(&["job", "create", "hello", "--schedule", "@every 2s", "--", "echo", "hello"]);
    assert_eq!(shell.say(&["logs", "hello"]), "hello\n");
    shell.say(&["job", "create", "later", "--schedule", "@every 24h", "--", "true"]);
    assert!(shell.fail(&["logs", "later"], 1).contains("later has never run"));
}

/// Answers requests as a server would answer `whoami`, and reports the head of each.
fn stand_in(listener: &TcpListener, heads: &Sender<String>) {
    for mut stream in listener.incoming().flatten() {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        if heads.send(head.join("\n")).is_err() {
            return;
        }
        let body = r#"{"name":"ada","role":"admin"}"#;
        let _ = write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    }
}

#[test]
fn requests_and_the_token_of_a_login_stay_below_the_path_of_the_address() {
    let (listener, home) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let (host, (sender, heads)) = (listener.local_addr().unwrap(), channel());
    std::thread::spawn(move || stand_in(&listener, &sender));
    let sent = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        command.env_clear().env("HOME", home.path()).args(line.split(' ')).output().unwrap();
        let all: Vec<String> = heads.try_iter().collect();
        assert!(!all.is_empty(), "{line}");
        all
    };
    for line in [&format!("login http://{host}/cron/ --token example"), "whoami", "status"] {
        for head in sent(line) {
            assert!(head.starts_with("GET /cron/") && head.contains("Bearer example"), "{head}");
        }
    }
    for path in ["", "/other"] {
        for head in sent(&format!("status --addr http://{host}{path}")) {
            assert!(head.starts_with(&format!("GET {path}/")), "{head}");
            assert!(!head.contains("example"), "{head}");
        }
    }
}
