//! Nodes of teams: their join tokens, their names, the keys that they get, and `run-jobs`.

use std::process::{Command, Output};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave::id::NodeName;
use cronclave::shell::trust::{self, Trust, TrustConfig, Vault};
use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::{Value, json};

use super::{KEY, job, problem, run, run_saved, script, send, token};
use crate::cluster::{Cluster, Role, wait};

fn init(cluster: &Cluster, more: &[&str]) -> Output {
    let server = &cluster.nodes[0];
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().env("HOME", &server.dir).current_dir(&server.dir);
    command.args(["init", "--data-dir", "data", "--bind-addr", &server.addr.to_string()]);
    command.args(more).output().expect("the binary starts")
}

/// Starts a server with this name that runs no jobs, with the teams `web` and `data`.
fn server(name: &str) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.is_admin = true;
    cluster.add(name, Role::Server);
    cluster.nodes[0].args.extend(["--bootstrap-expect=1", "--run-jobs=false"].map(String::from));
    assert!(init(&cluster, &[]).status.success());
    cluster.spawn(0);
    cluster.settle(1, 0);
    token(&cluster, "ada", "admin");
    send(&cluster, Method::PUT, "/v1/teams/web", &json!({ "prefixes": ["web-"] }));
    let data = json!({ "prefixes": ["data-"], "nodes": ["web-db*"] });
    send(&cluster, Method::PUT, "/v1/teams/data", &data);
    cluster
}

/// Starts an agent with a token from `cronclave init` with the flags `more`.
fn join(cluster: &mut Cluster, name: &str, more: &[&str]) -> usize {
    let token = String::from_utf8_lossy(&init(cluster, more).stdout).trim().to_owned();
    let agent = cluster.add(&format!("n{}", cluster.nodes.len()), Role::Agent);
    cluster.nodes[agent].args[2] = name.to_owned();
    cluster.nodes[agent].args.extend(["--join-token".to_owned(), token]);
    cluster.spawn(agent);
    agent
}

fn restart(cluster: &mut Cluster, node: usize) {
    cluster.signal(node, Signal::SIGTERM);
    cluster.wait_exit(node);
    cluster.spawn(node);
}

/// Returns the vault that the files of a node give.
fn vault(cluster: &Cluster, node: usize) -> Vault {
    let (dir, name) = (cluster.nodes[node].dir.join("data"), NodeName::new("any").expect("valid"));
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let config = TrustConfig::default();
    let opened = runtime.block_on(Trust::open(&config, &dir, (&name, trust::Role::Agent)));
    opened.expect("the node has keys").vault().expect("and a vault").clone()
}

/// Returns a backup, and the only secret in it, in base64.
fn stored(cluster: &Cluster) -> (String, String) {
    let backup = cluster.get(0, "/v1/backup").expect("the server answers").text;
    let rest = backup.split_once("\"sealed\":\"").expect("it has a secret").1;
    let sealed = rest.split('"').next().unwrap_or_default().to_owned();
    (backup, sealed)
}

#[test]
fn join_token_of_a_team_gives_a_node_to_that_team_for_good() {
    let mut cluster = server("s0");
    let agent = join(&mut cluster, "web-1", &["--team", "web"]);
    cluster.settle(1, 1);
    let call = |name| job(name, "http", &json!({ "url": cluster.url(0, "/health") }));
    for name in ["data-a", "plain"] {
        cluster.put_job(0, &call(name));
    }
    assert_eq!(run(&cluster, &call("web-a"))["node_name"], "web-1");
    assert_eq!(problem(&cluster, "teams_share_key"), None);

    // That renews its certificate.
    crate::keys::rotate(&cluster);
    let args = &mut cluster.nodes[agent].args;
    args.truncate(args.len() - 2);
    restart(&mut cluster, agent);
    cluster.settle(1, 1);
    assert_eq!(run_saved(&cluster, "web-a")["node_name"], "web-1");
    for name in ["data-a", "plain"] {
        let answer = cluster.post(0, &format!("/v1/jobs/{name}/run"), "").unwrap();
        assert_eq!(answer.status, 400, "neither the server nor the agent runs it: {answer:?}");
    }
}

#[test]
fn join_token_of_a_team_gives_no_name_of_others() {
    let mut cluster = server("web-server");
    for (name, team, reason) in [
        ("data-1", "web", "cannot be called data-1"),
        ("web-db1", "web", "cannot be called web-db1"),
        ("shared", "web", "cannot be called shared"),
        ("web-server", "web", "cannot be called web-server"),
        ("shop-1", "shop", "there is no team shop"),
    ] {
        let agent = join(&mut cluster, name, &["--team", team]);
        assert!(!cluster.wait_exit(agent).success());
        let log = cluster.log(agent);
        assert!(log.contains(reason), "{log}");
    }
    assert_eq!(init(&cluster, &["--team", "web", "--for", "server"]).status.code(), Some(2));
    assert_eq!(init(&cluster, &["--team", "Web"]).status.code(), Some(2));

    // A node that has joined without a team does not silently stay a shared one.
    let agent = join(&mut cluster, "web-1", &[]);
    cluster.settle(1, 1);
    let token = String::from_utf8(init(&cluster, &["--team", "web"]).stdout).unwrap();
    *cluster.nodes[agent].args.last_mut().unwrap() = token.trim().to_owned();
    restart(&mut cluster, agent);
    assert!(!cluster.wait_exit(agent).success());
    assert!(cluster.log(agent).contains("this node has other keys"));
}

#[test]
fn agent_that_joined_by_token_cannot_open_stored_secrets() {
    let mut cluster = server("s0");
    let agent = join(&mut cluster, "a0", &[]);
    cluster.settle(1, 1);
    send(&cluster, Method::PUT, "/v1/secrets/db", &json!({ "value": "hunter2" }));
    let opens =
        |node| vault(&cluster, node).open("db", &STANDARD.decode(stored(&cluster).1).unwrap());
    assert_eq!((opens(0).as_deref(), opens(agent)), (Some("hunter2"), None));
    let uses = script("a", "test ${secret:db} = hunter2");
    assert_eq!(run(&cluster, &uses)["outcome"], "succeeded");
    assert_eq!(problem(&cluster, "secrets_old_key"), None);

    // Earlier versions have stored secrets with the key that the agent has. A restore changes that.
    let (backup, sealed) = stored(&cluster);
    let old = STANDARD.encode(vault(&cluster, agent).close("db", "hunter2"));
    send(&cluster, Method::DELETE, "/v1/secrets/db", &Value::Null);
    let (lines, _) = backup.split_once("{\"end\":").unwrap();
    let lines = lines.replace(&sealed, &old);
    let checksum = format!("{:08x}", crc32c::crc32c(lines.as_bytes()));
    let end = json!({ "end": { "lines": lines.lines().count(), "crc32c": checksum } });
    let restored = cluster.post(0, "/v1/restore", &format!("{lines}{end}\n")).unwrap();
    assert!(restored.status == 200 && opens(agent).is_none(), "{restored:?}");
    assert_eq!(run_saved(&cluster, "a")["outcome"], "succeeded");
    assert_eq!(send(&cluster, Method::POST, "/v1/rekey", &json!({}))["changed"], 0);
    assert_eq!((opens(agent), problem(&cluster, "secrets_old_key")), (None, None));
    assert_eq!(run_saved(&cluster, "a")["outcome"], "succeeded");
}

#[test]
fn status_says_if_nodes_of_teams_can_take_any_name() {
    for (key, cause) in [(None, "need not prove"), (Some(KEY), "a0 has the key")] {
        let mut cluster = Cluster::prepare(1, 1, &[]);
        for node in 0..2 {
            cluster.nodes[node].args.extend(key.map(|key| format!("--encrypt={key}")));
            cluster.spawn(node);
        }
        cluster.settle(1, 1);
        assert_eq!(problem(&cluster, "teams_share_key"), None);
        send(&cluster, Method::PUT, "/v1/teams/web", &json!({ "prefixes": ["web-"] }));
        let text = wait("the problem", || problem(&cluster, "teams_share_key"));
        assert!(text.contains(cause), "{text}");
    }
}
