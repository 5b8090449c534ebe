//! Commands and messages for an operator who looks into a failure.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::cluster::{Cluster, Role, wait};

const BINARY: &str = env!("CARGO_BIN_EXE_cronclave");
const OLD_KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";
const NEW_KEY: &str = "EBESExQVFhcYGRobHB0eHw==";

/// Returns a command that finds the first server by its data directory.
fn command(cluster: &Cluster, program: &str) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("CRONCLAVE_DATA_DIR", cluster.nodes[0].dir.join("data"));
    command.current_dir(cluster.path("")).stdin(Stdio::null());
    command
}

/// Runs a command line, and returns its standard output, or standard error too if it fails.
fn run(cluster: &Cluster, line: &str) -> Result<String, String> {
    let output = command(cluster, BINARY).args(line.split(' ')).output();
    let output = output.unwrap_or_else(|error| panic!("it does not start: {error}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.success() {
        true => Ok(text),
        false => Err(text + &String::from_utf8_lossy(&output.stderr)),
    }
}

#[track_caller]
fn says(cluster: &Cluster, line: &str, part: &str) -> String {
    let said = run(cluster, line).expect(line);
    assert!(said.contains(part), "{line}: {said}");
    said
}

#[track_caller]
fn fails(cluster: &Cluster, line: &str, part: &str) {
    let said = run(cluster, line).expect_err(line);
    assert!(said.contains(part), "{line}: {said}");
}

#[track_caller]
fn soon_says(cluster: &Cluster, line: &str, part: &str) -> String {
    wait(part, || Some(run(cluster, line).unwrap_or_else(|it| it)).filter(|it| it.contains(part)))
}

fn put(cluster: &Cluster, script: &str) {
    let job = json!({
        "name": "a", "schedule": "@manually", "concurrency": "forbid", "executor": "shell",
        "executor_config": { "shell": "true", "command": script },
    });
    cluster.put_job(0, &job);
}

#[test]
fn a_run_that_hangs_on_two_nodes_is_read_explained_and_cancelled() {
    let cluster = Cluster::start(1, 1);
    put(&cluster, "true");
    soon_says(&cluster, "job run a --wait 20s", "succeeded (run-");
    put(&cluster, "echo connecting; sleep 300");
    let started = says(&cluster, "job run a", "a has started (run-");
    let id = started.split(['(', ')']).nth(1).unwrap();
    fails(&cluster, "job run a", "not run");
    for node in ["a0 ", "s0 "] {
        soon_says(&cluster, &format!("job logs a {id}"), node);
        soon_says(&cluster, "running", node);
    }
    assert_eq!(run(&cluster, "job logs a").unwrap(), "connecting\n", "not the skipped run");
    says(&cluster, "job logs a --json", "connecting");
    for part in ["only manually", "s0 manually", "usual duration", "no timeout", "are skipped"] {
        says(&cluster, "job explain a", part);
    }
    let due = &cluster.rows(0, "a").unwrap()[0].due;
    let near = says(&cluster, &format!("job explain a --at {}Z", &due[..19]), "Z: it ");
    assert!(!near.contains("no schedule"), "{near}");
    says(&cluster, &format!("job explain a {id}"), "Z: it runs on");

    let file = cluster.path("followed");
    let mut follower = command(&cluster, BINARY);
    follower.args(["job", "logs", "a", "--next"]).stdout(File::create(&file).unwrap());
    let mut follower = follower.spawn().unwrap();
    let twice = |line: &str| {
        wait(line, || (fs::read_to_string(&file).ok()?.matches(line).count() == 2).then_some(()));
    };
    twice("| connecting\n");
    says(&cluster, &format!("job cancel a {id}"), ", ");
    says(&cluster, &format!("job logs a {id} --follow"), "| connecting\n");
    let history = says(&cluster, &format!("job history a {id}"), "cancelled");
    assert_eq!(history.lines().count(), 3, "{history}");
    fails(&cluster, &format!("job cancel a {id}"), "has already ended");
    says(&cluster, "job run a --set command=pwd", "started");
    twice("| /");
    follower.kill().unwrap();
    follower.wait().unwrap();
}

#[test]
fn rules_and_versions_have_commands() {
    let cluster = Cluster::start(1, 0);
    fs::write(cluster.path("days"), "\u{feff}12-25 # Christmas\r\n\r\nSUN\r\n").unwrap();
    put(&cluster, "echo one");
    put(&cluster, "echo two");
    let nightly = json!({
        "name": "nightly", "schedule": "0 2 * * *", "executor": "shell",
        "executor_config": { "command": "true" },
    });
    cluster.put_job(0, &nightly);
    for (line, part) in [
        ("calendar set off --file days", "2 entries"),
        ("calendar add off 01-01,12-25", "3 entries"),
        ("calendar list", "12-25, SUN, 01-01"),
        ("calendar delete off", "deleted"),
        ("limit set team=db 1", "1 run at"),
        ("limit list", "team=db  1"),
        ("limit delete team=db", "deleted"),
        ("misfire latest", "misfire: latest\n"),
        ("misfire --grace 5m", "misfire: latest\nmisfire_grace: 5m0s\n"),
        ("misfire --reset", "misfire: all (default)"),
        ("forecast", "T02:00:00Z  nightly"),
        ("pause --job nightly", "paused"),
        ("pauses", "job nightly"),
        ("job diff a", "-  command: echo one\n+  command: echo two\n"),
        ("job run a --wait 20s", "succeeded"),
        ("stats", "Z  1 "),
        ("job clear-history a", "deleted"),
        ("job history a", "none"),
        ("whoami", "admin"),
    ] {
        says(&cluster, line, part);
    }
    fails(&cluster, "calendar delete off", "calendar \"off\" not found");
    let versions = says(&cluster, "job versions a", "executor_config");
    let first = versions.lines().last().unwrap().split_whitespace().next().unwrap();
    says(&cluster, &format!("job versions a {first}"), "command: echo one");
    says(&cluster, &format!("job diff a {first} {first}"), "no differences");
    fails(&cluster, "job diff a 0-0", "has no version");
}

#[test]
fn only_a_terminal_gets_colours() {
    let cluster = Cluster::start(1, 0);
    let on_terminal = |no_color: &str| {
        let mut script = command(&cluster, "script");
        script.env("NO_COLOR", no_color).args(["-qec", &format!("'{BINARY}' members"), "screen"]);
        String::from_utf8(script.output().expect("util-linux has script").stdout).unwrap()
    };
    assert!(on_terminal("").contains("\x1b[32malive\x1b[0m"));
    let piped = says(&cluster, "members", " alive ");
    assert_eq!(on_terminal("1").replace('\r', ""), piped);
}

#[test]
fn servers_that_are_silent_or_outside_of_the_cluster_are_passed_over() {
    let mut cluster = Cluster::start(1, 0);
    let token = says(&cluster, "token create ops --role admin", "cronclave_");
    let new = cluster.add("new", Role::Server);
    cluster.spawn(new);
    wait("the new server", || cluster.get(new, "/health"));
    let (token, new, good) = (token.trim(), cluster.url(new, ""), cluster.url(0, ""));
    fails(&cluster, &format!("job list --token {token} --addr {new}"), "has not joined");
    // It accepts connections and never answers, like a frozen process.
    let silent = TcpListener::bind((cluster.addr_of(5), 8080)).unwrap();
    let all = format!("--addr {},{new},{good}", silent.local_addr().unwrap());
    soon_says(&cluster, &format!("pause --edits --reason disks --token {token} {all}"), "paused");
    fails(&cluster, &format!("job list --token wrong {all}"), "the token is unknown");

    // The local token also serves the details of problems, and requests with a streamed body.
    says(&cluster, "status", "disks");
    says(&cluster, "status", &cluster.url(0, "/docs/runbooks#paused"));
    says(&cluster, "backup saved", "");
    says(&cluster, "restore saved --dry-run", "can be restored");
}

#[test]
fn mistakes_with_https_are_named() {
    let mut cluster = Cluster::start(1, 0);
    let other = cluster.add("secure", Role::Server);
    let (plain, secure) = (cluster.addr_of(0), cluster.addr_of(other));
    let made = rcgen::generate_simple_self_signed([secure.to_string()]).unwrap();
    let file = cluster.path("https.pem");
    fs::write(&file, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
    let flags = ["cert", "key"].map(|part| format!("--http-{part}-file={}", file.display()));
    cluster.nodes[other].args.extend(flags);
    cluster.spawn(other);
    soon_says(&cluster, &format!("members --addr http://{secure}:8080"), "this port uses HTTPS");
    fails(&cluster, &format!("members --addr https://{secure}:8080"), "set CRONCLAVE_CA_FILE");
    fails(&cluster, &format!("members --addr https://{plain}:8080"), "does not use HTTPS");
    soon_says(&cluster, &format!("members --addr {plain}:6868"), "not the port of http-addr");
}

#[test]
fn an_agent_needs_its_token_once_and_is_shown_as_expelled() {
    let mut cluster = Cluster::start_with(1, 0, &["--encrypt", OLD_KEY]);
    let server = cluster.addr_of(0);
    let token = says(&cluster, &format!("init --bind-addr {server} --encrypt {OLD_KEY}"), "join");
    let agent = cluster.add("a0", Role::Agent);
    cluster.nodes[agent].args.push(format!("--join-token={}", token.trim()));
    cluster.spawn(agent);
    cluster.settle(1, 1);
    cluster.kill(agent);
    soon_says(&cluster, "status", "a0 does not answer");
    cluster.nodes[agent].args.pop();
    cluster.spawn(agent);
    cluster.settle(1, 1);
    soon_says(&cluster, "expel a0", "is revoked");
    says(&cluster, "members", "expelled");
    says(&cluster, "status --check", "1 of 1 server answers");
    assert!(cluster.get(0, "/cluster").unwrap().text.contains(">expelled<"));
    assert!(cluster.get(0, "/metrics").unwrap().text.contains("{status=\"expelled\"} 1"));

    let forgetful = cluster.add("s1", Role::Server);
    cluster.nodes[forgetful].args.push(format!("--retry-join={server}"));
    cluster.spawn(forgetful);
    let status = format!("status --token any --addr {}", cluster.url(forgetful, ""));
    soon_says(&cluster, &status, "encrypt or join-token is missing here");
}

#[test]
fn secrets_outlive_a_change_of_the_key() {
    let mut cluster = Cluster::start_with(1, 0, &["--encrypt", OLD_KEY]);
    let secret = json!({ "value": "hunter2" }).to_string().into_bytes();
    cluster.call(0, reqwest::Method::PUT, "/v1/secrets/db", secret).unwrap();
    put(&cluster, "test ${secret:db} = hunter2");
    let restart = |cluster: &mut Cluster, second: &str| {
        cluster.kill(0);
        let keys = [format!("--encrypt={NEW_KEY}"), format!("--encrypt-also={second}")];
        cluster.nodes[0].args.extend(keys);
        cluster.spawn(0);
        cluster.settle(1, 0);
    };
    restart(&mut cluster, "");
    fails(&cluster, "secret rekey", "no key of the server decrypts db");
    restart(&mut cluster, OLD_KEY);
    fails(&cluster, "status --check", "s0 accepts a second key");
    says(&cluster, "secret rekey", "1 secret encrypted again, 0 already");
    says(&cluster, "secret rekey", "0 secrets encrypted again, 1 already");
    restart(&mut cluster, "");
    soon_says(&cluster, "job run a --wait 20s", "succeeded");
}

#[test]
fn agent_with_only_the_new_key_gets_secrets_that_still_have_the_old_one() {
    let mut cluster = Cluster::start_with(1, 0, &["--encrypt", OLD_KEY]);
    let set = |cluster: &Cluster, flags: &str| {
        let mut command = command(cluster, "/bin/sh");
        command.args(["-c", &format!("echo hunter2 | {BINARY} secret set db {flags}")]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    set(&cluster, "--job b");
    assert_eq!(set(&cluster, ""), "secret db is saved for the jobs b\n");
    assert_eq!(set(&cluster, "--all-jobs"), "secret db is saved for all jobs\n");
    cluster.kill(0);
    let keys = [format!("--encrypt={NEW_KEY}"), format!("--encrypt-also={OLD_KEY}")];
    cluster.nodes[0].args.extend(keys);
    cluster.spawn(0);
    cluster.settle(1, 0);
    let agent = cluster.add("a0", Role::Agent);
    let server = format!("--retry-join={}", cluster.addr_of(0));
    cluster.nodes[agent].args.extend([server, format!("--encrypt={NEW_KEY}"), "--tag=a=b".into()]);
    cluster.spawn(agent);
    cluster.settle(1, 1);
    let job = json!({ "name": "a", "schedule": "@manually", "executor": "shell",
                      "tags": { "a": "b" },
                      "executor_config": { "command": "test ${secret:db} = hunter2" } });
    cluster.put_job(0, &job);
    says(&cluster, "job run a --wait 20s", "succeeded");
}
