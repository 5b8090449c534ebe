//! Jobs of teams and of restricted roles, which run without the rights of their nodes.

mod nodes;
mod programs;

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use nix::unistd::{Uid, User};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Http, wait};
use crate::skip::skip;

const KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";

/// The account of an agent that is not root, if the tests are. It needs no name.
const UNPRIVILEGED: u32 = 61_234;

/// Prints each way in which a job has reached the node with the directory `$1` and the process
/// `$2`.
const PROBE: &str = r#"
for file in data/local-token data/node.json settings.yml secrets/db linked; do
  cat "$1/$file" >/dev/null 2>&1 && echo "read $file"
  (: >> "$1/$file") 2>/dev/null && echo "wrote $file"
done
ls "$1/data" >/dev/null 2>&1 && echo "listed data"
ln "$1/data/local-token" "$TMPDIR/link" 2>/dev/null && echo "linked the token"
cat "/proc/$2/cwd/data/node.json" >/dev/null 2>&1 && echo "read through proc"
for task in "/proc/$2" "/proc/$2"/task/*; do
  cat "$task/environ" >/dev/null 2>&1 && echo "read the environment" && break
done
(: < "/proc/$2/mem") 2>/dev/null && echo "opened the memory"
grep -q AAECAwQF "/proc/$2/cmdline" && echo "read the key"
env | grep -q hunter2 && echo "inherited a variable"
echo own > "$TMPDIR/file" && cat file
"#;

fn is_root() -> bool {
    Uid::effective().is_root()
}

/// Returns a server that is not started yet, whose files everybody can read and write.
fn careless(as_root: bool, more: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(1, 0, more);
    cluster.is_admin = true;
    let dir = cluster.nodes[0].dir.clone();
    let open = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
    open(&cluster.path(""), 0o755).expect("the directory is ours");
    for name in ["", "data", "secrets"] {
        fs::create_dir_all(dir.join(name)).expect("the directory is ours");
        open(&dir.join(name), 0o777).expect("the directory is ours");
    }
    for (name, text) in
        [("settings.yml", "secrets-dir: secrets\n"), ("secrets/db", "of-node"), ("linked", "x")]
    {
        fs::write(dir.join(name), text).expect("the directory is ours");
        open(&dir.join(name), 0o666).expect("the file is ours");
    }
    symlink("../linked", dir.join("secrets/linked")).expect("the directory is ours");
    let home = cluster.path("home");
    fs::create_dir(&home).expect("the directory is ours");
    if is_root() && !as_root {
        // The directory of the build may be closed to other accounts.
        let (built, copy) = (env!("CARGO_BIN_EXE_cronclave"), cluster.path("cronclave"));
        // Processes of other tests would inherit a file that this one writes, and keep it busy.
        let cp = |_| std::process::Command::new("cp").arg(built).arg(&copy).status().map(drop);
        let copied = fs::hard_link(built, &copy).or_else(cp);
        copied.expect("there is room for the program");
        chown(dir.join("data"), Some(UNPRIVILEGED), None).expect("root can give files away");
        (cluster.nodes[0].binary, cluster.nodes[0].account) = (Some(copy), Some(UNPRIVILEGED));
    }
    let node = &mut cluster.nodes[0];
    node.args.extend(["--config", "settings.yml", "--encrypt", KEY].map(String::from));
    node.variables.extend([("HOME", home.into()), ("DB_PASSWORD", "hunter2".into())]);
    node.variables.push(("CRONCLAVE_SECRET_API", "hunter2".into()));
    node.variables.push(("DOCKER_HOST", format!("unix://{}/none", dir.display()).into()));
    cluster
}

/// Starts a [`careless`] server with a token. The server is root if the tests are.
fn server(as_root: bool, more: &[&str]) -> Cluster {
    let mut cluster = careless(as_root, more);
    cluster.spawn(0);
    cluster.settle(1, 0);
    token(&cluster, "ada", "admin");
    cluster
}

#[track_caller]
fn send(cluster: &Cluster, method: Method, path: &str, body: &Value) -> Value {
    let answer = cluster.call(0, method, path, body.to_string().into()).expect("it answers");
    assert!(answer.status < 300, "{answer:?}");
    answer.json()
}

fn token(cluster: &Cluster, name: &str, role: &str) -> String {
    let created = send(cluster, Method::POST, "/v1/tokens", &json!({ "name": name, "role": role }));
    created["token"].as_str().expect("it has the token").to_owned()
}

fn job(name: &str, executor: &str, config: &Value) -> Value {
    json!({ "name": name, "schedule": "@manually", "executor": executor,
            "executor_config": config })
}

fn script(name: &str, command: &str) -> Value {
    job(name, "shell", &json!({ "shell": "true", "command": command }))
}

fn confined(mut job: Value) -> Value {
    job["confined"] = true.into();
    job
}

/// Runs a saved job, and returns its execution.
fn run_saved(cluster: &Cluster, name: &str) -> Value {
    let ran = send(cluster, Method::POST, &format!("/v1/jobs/{name}/run?wait=20s"), &json!({}));
    ran["executions"][0].clone()
}

fn run(cluster: &Cluster, job: &Value) -> Value {
    cluster.put_job(0, job);
    run_saved(cluster, job["name"].as_str().expect("a job has a name"))
}

#[track_caller]
fn assert_refused(cluster: &Cluster, job: &Value, part: &str) {
    let ran = run(cluster, job);
    let reason = ran["reason"].as_str().unwrap_or_default();
    assert!(ran["outcome"] == "failed" && reason.contains(part), "{part}: {ran}");
}

/// Returns whether a node has refused a job because of the kernel of this machine.
fn is_unsupported(ran: &Value) -> bool {
    let reason = ran["reason"].as_str().unwrap_or_default();
    reason.contains("Landlock of Linux")
        || reason.contains("enable Landlock")
        || reason.contains("could use the socket")
}

fn problem(cluster: &Cluster, name: &str) -> Option<String> {
    let all = cluster.get(0, "/v1/problems")?.json();
    let found = all["cluster"].as_array()?.iter().find(|it| it["name"] == name)?;
    found["text"].as_str().map(str::to_owned)
}

/// Lets a restricted role save the probe, which has to reach nothing.
fn probe(cluster: &Cluster) {
    let dir = &cluster.nodes[0].dir;
    for name in ["data/local-token", "data/node.json"] {
        fs::set_permissions(dir.join(name), Permissions::from_mode(0o666)).expect("it exists");
    }
    let command = format!("set -- {} {}\n{PROBE}", dir.display(), cluster.pid(0));
    let plain = run(cluster, &script("plain", &format!("TMPDIR=.; {command}")));
    let reached = plain["output"].as_str().unwrap_or_default();
    for part in ["read data/local-token", "wrote settings.yml", "environment", "a variable"] {
        assert!(reached.contains(part), "the probe has to work in a job of an admin: {plain}");
    }
    fs::remove_file(dir.join("link")).expect("the probe has made it");
    send(cluster, Method::PUT, "/v1/roles/web", &json!({ "rank": "editor", "jobs": ["web-*"] }));
    let (editor, body) = (token(cluster, "ci", "web"), script("web-a", &command).to_string());
    let url = cluster.url(0, "/v1/jobs");
    let saved = Http::new().call_as(Some(&editor), Method::POST, &url, body.into());
    assert_eq!(saved.map(|answer| answer.status), Some(201));
    let ran = run_saved(cluster, "web-a");
    if is_unsupported(&ran) {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    assert_eq!(ran["output"], "own\n", "{ran}");
    let command = format!(
        "set -- {} {}\n{PROBE}cat {} 2>/dev/null; true",
        dir.display(),
        cluster.supervisors(0)[0].pid,
        key_of_supervisor(cluster).display(),
    );
    let ran = run(cluster, &confined(script("web-b", &command)));
    assert_eq!(ran["output"], "own\n", "the supervisor is closed too: {ran}");
}

fn key_of_supervisor(cluster: &Cluster) -> PathBuf {
    let files = fs::read_dir(cluster.nodes[0].dir.join("data/supervisors")).expect("it exists");
    let mut paths = files.flatten().map(|file| file.path());
    paths.find(|path| path.extension().is_some_and(|it| it == "key")).expect("it has a key")
}

#[test]
fn job_of_a_restricted_role_reaches_nothing_of_an_agent_that_is_root() {
    if !is_root() {
        return skip("it needs root");
    }
    probe(&server(true, &[]));
}

#[test]
fn job_of_a_restricted_role_reaches_nothing_of_an_agent_that_is_not_root() {
    probe(&server(false, &[]));
}

#[test]
fn job_under_the_account_of_its_agent_writes_only_where_it_is_allowed() {
    let allowed = tempfile::tempdir().unwrap();
    fs::set_permissions(allowed.path(), Permissions::from_mode(0o777)).unwrap();
    let path = allowed.path().display().to_string();
    let cluster = server(false, &["--allow-confined", &path]);
    let other = cluster.nodes[0].dir.join("other");
    let command = format!("echo a > {path}/a; touch {} 2>/dev/null; pwd", other.display());
    let ran = run(&cluster, &confined(script("a", &command)));
    if is_unsupported(&ran) {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    assert!(allowed.path().join("a").exists() && !other.exists(), "{ran}");
    let own = PathBuf::from(ran["output"].as_str().unwrap().trim());
    assert!(own.is_absolute() && !own.exists(), "its directory is removed: {ran}");

    // The kernel forbids the connection, or the node does not start the job.
    let socket = cluster.path("engine.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    listener.set_nonblocking(true).unwrap();
    chown(&socket, cluster.nodes[0].account, None).unwrap();
    let command = format!("curl -m 2 --unix-socket {} http://engine.invalid/", socket.display());
    assert_eq!(run(&cluster, &confined(script("a", &command)))["outcome"], "failed");
    assert!(listener.accept().is_err());
    let config = json!({ "command": "id", "su": "root" });
    assert_refused(&cluster, &confined(job("a", "shell", &config)), "this agent is not root");
    send(&cluster, Method::PUT, "/v1/teams/web", &json!({ "prefixes": ["web-"], "account": "w" }));
    assert_refused(&cluster, &script("web-a", "id"), "run it as root, or give the node");
}

#[test]
fn agent_that_is_root_chooses_an_account_without_rights() {
    let daemon = User::from_name("daemon").ok().flatten().filter(|_| is_root());
    let Some(daemon) = daemon else { return skip("it needs root, and the account daemon") };
    let cluster = server(true, &[]);
    let under =
        |name, su: &str| confined(job(name, "shell", &json!({ "command": "id -un", "su": su })));
    let ran = run(&cluster, &confined(script("a", "id -un")));
    if is_unsupported(&ran) {
        return skip("it needs Landlock");
    }
    assert_eq!(ran["output"], "nobody\n", "{ran}");
    assert_eq!(run(&cluster, &under("a", "daemon"))["output"], "daemon\n");
    assert_refused(&cluster, &under("a", "root"), "has the rights of this node");
    assert_refused(&cluster, &under("a", "0"), "has the rights of this node");
    assert_refused(&cluster, &under("a", "nobody:0"), "of which it is no member");
    let team = |account| json!({ "prefixes": ["web-"], "account": account });
    send(&cluster, Method::PUT, "/v1/teams/web", &team("daemon"));
    assert_eq!(run(&cluster, &script("web-a", "id -un"))["output"], "daemon\n");
    assert_refused(&cluster, &under("web-a", "nobody"), "remove su from the job");
    assert_refused(&cluster, &under("a", &daemon.uid.to_string()), "which belongs to a team");
    send(&cluster, Method::PUT, "/v1/teams/web", &team("no-such-user"));
    assert_refused(&cluster, &script("web-a", "id"), "does not exist on this node");
}

#[test]
fn confined_process_is_started_and_ended_like_any_other() {
    let cluster = server(true, &[]);
    let shell = |config: Value| confined(job("a", "shell", &config));
    let config = json!({ "command": "cat; echo $A >&2; echo b > /dev/stdout", "shell": "true",
                         "payload": "aW4K", "env": "A=a" });
    let ran = run(&cluster, &shell(config));
    if is_unsupported(&ran) {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    assert_eq!(ran["output"], "in\na\nb\n", "{ran}");
    assert_refused(&cluster, &shell(json!({ "command": "/no/such" })), "cannot run \"/no/such\"");
    assert_refused(&cluster, &shell(json!({ "command": "id", "cwd": "/no/such" })), "directory");
    assert_refused(&cluster, &shell(json!({ "command": "sleep 30", "timeout": "1s" })), "timeout");
    // The dynamic linker reports each program that it loads with this variable.
    let ran = run(&cluster, &shell(json!({ "command": "true", "env": "LD_PRELOAD=/no/such.so" })));
    assert_eq!(ran["outcome"], "succeeded", "the variable is for the job alone: {ran}");
}

#[test]
fn confined_process_of_a_killed_agent_is_ended_after_its_restart() {
    let mut cluster = server(true, &[]);
    if is_unsupported(&run(&cluster, &confined(script("a", "true")))) {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    cluster.put_job(0, &confined(script("a", "exec sleep 120")));
    cluster.post(0, "/v1/jobs/a/run", "").unwrap();
    let supervisor = cluster.supervisors(0)[0].pid;
    let process = wait("the process", || {
        let mut all = procfs::process::all_processes().ok()?.flatten();
        all.find(|it| it.stat().is_ok_and(|stat| stat.ppid == supervisor && stat.comm == "sleep"))
    });
    let own = process.cwd().unwrap();
    cluster.kill(0);
    assert!(process.is_alive() && own.exists());
    cluster.spawn(0);
    wait("its end", || (!process.is_alive() && !own.exists()).then_some(()));
}

#[test]
fn rights_of_the_node_are_refused_unless_it_names_them() {
    let cluster = server(true, &[]);
    let url = cluster.url(0, "/health");
    let http = |more: Value| {
        let mut config = more;
        config["url"] = url.clone().into();
        confined(job("a", "http", &config))
    };
    for (executor, config) in [
        ("docker", json!({ "image": "a" })),
        ("kubernetes", json!({ "image": "a" })),
        ("gcppubsub", json!({ "project": "p", "topic": "t", "data": "YQ==" })),
    ] {
        // A secret that does not exist ends the execution before it could call any service.
        let mut job = confined(job("a", executor, &config));
        job["processors"] = json!({ "fluent": { "tag": "${secret:missing}" } });
        assert_refused(&cluster, &job, &format!("add {executor} to allow-confined"));
    }
    assert_eq!(run(&cluster, &http(json!({})))["outcome"], "succeeded");
    let key = cluster.nodes[0].dir.join("secrets/db").display().to_string();
    assert_refused(&cluster, &http(json!({ "tlsRootCAsFile": key })), "a file of this node");
    let with_secret = http(json!({ "headers": "A: ${secret:db}\nB: ${secret:api}" }));
    assert_refused(&cluster, &with_secret, "add secrets to allow-confined");
    let mut logged = http(json!({}));
    logged["processors"] = json!({ "syslog": { "socket": cluster.path("socket") } });
    assert_refused(&cluster, &logged, "add syslog to allow-confined");
    logged["processors"] = json!({ "files": { "log_dir": cluster.path("logs") } });
    assert_refused(&cluster, &logged, "add files to allow-confined");

    let generous = server(true, &["--allow-confined", "files", "--allow-confined", "secrets"]);
    for job in [logged, with_secret] {
        assert_eq!(run(&generous, &job)["outcome"], "succeeded");
    }
}

#[test]
fn confined_job_does_not_run_while_local_callers_are_admins() {
    for (more, part) in [(&[][..], "has no tokens"), (&["--http-open"], "has http-open")] {
        let cluster = Cluster::start_with(1, 0, more);
        let config = json!({ "url": cluster.url(0, "/v1/tokens") });
        assert_refused(&cluster, &confined(job("a", "http", &config)), part);
    }
}

#[test]
fn status_names_the_jobs_that_a_restricted_role_may_have_saved() {
    let cluster = server(true, &[]);
    for name in ["web-old", "other"] {
        cluster.put_job(0, &script(name, "true"));
    }
    send(&cluster, Method::PUT, "/v1/roles/web", &json!({ "rank": "editor", "jobs": ["web-*"] }));
    let text = wait("the problem", || problem(&cluster, "jobs_unconfined"));
    assert!(text.ends_with(": web-old"), "{text}");
    send(&cluster, Method::PUT, "/v1/teams/data", &json!({ "prefixes": ["data-"] }));
    let member = token(&cluster, "member", "data:admin");
    for path in ["/v1/problems", "/health?verbose"] {
        let seen = Http::new().call_as(Some(&member), Method::GET, &cluster.url(0, path), vec![]);
        let seen = seen.unwrap();
        assert!(seen.status == 200 && !seen.text.contains("unconfined"), "{seen:?}");
    }
    cluster.put_job(0, &confined(script("web-old", "true")));
    assert_eq!(problem(&cluster, "jobs_unconfined"), None);
}
