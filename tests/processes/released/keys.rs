//! What the data of commit `f282292f` adds to the trust between nodes: join tokens and a rotated
//! key. The setting `encrypt` of the servers keeps the retired key, so the new one is only in their
//! data directories.

use std::fs;
use std::path::Path;

use cronclave::shell::trust::JoinToken;
use nix::sys::signal::Signal;
use reqwest::Method;
use serde_json::{Value, json};

use super::data::{ask, shell};
use super::under_way::{get, post};
use crate::cluster::{Cluster, Role, wait};

/// What the servers say of these, by the names of the files in `answers`.
pub(super) const ANSWERS: [(&str, &str); 2] =
    [("join-tokens", "/v1/join-tokens"), ("keys", "/v1/keys")];

/// The key after the rotation.
pub(super) const NEW_KEY: &str = "cm90YXRlZCBrZXkgb2YgYSB0ZXN0LCAzMiBieXRlcy4=";

/// The file with the texts of the tokens, of which the servers store only hashes.
const TOKENS_FILE: &str = "join-tokens.json";

/// Has the old version create join tokens and rotate the key, which revokes the one for servers.
pub(super) fn store(cluster: &mut Cluster, binary: &Path, golden: &Path) {
    let create = |mut terms: Value| -> Value {
        terms["expires_in"] = "never".into();
        let text = ask(cluster, 0, &Method::POST, "/v1/join-tokens", &terms);
        serde_json::from_str(&text).expect("it is JSON")
    };
    let [valid, used, revoked, server] =
        [json!({ "uses": 2 }), json!({ "uses": 1 }), json!({}), json!({ "for": "server" })]
            .map(create);
    let id = revoked["id"].as_str().expect("it has an id");
    ask(cluster, 0, &Method::DELETE, &format!("/v1/join-tokens/{id}"), &Value::Null);

    // The agent does not stay, because its certificate would expire.
    let token = format!("--join-token={}", used["token"].as_str().expect("it is a text"));
    let agent = add_agent(cluster, "visitor", token);
    cluster.nodes[agent].binary = Some(binary.to_owned());
    cluster.spawn(agent);
    cluster.settle(3, 1);
    cluster.signal(agent, Signal::SIGTERM);
    cluster.wait_exit(agent);
    wait("the agent to be forgotten", || {
        cluster.post(0, "/v1/members/visitor/forget", "").filter(|it| it.status == 200)
    });

    post(cluster, "/v1/keys/rotate", &json!({ "key": NEW_KEY }));
    wait("the rotation to end", || {
        (statuses(&get(cluster, "/v1/keys")["keys"]) == ["retired", "in use"]).then_some(())
    });
    let texts = json!({
        "valid": valid["token"], "used up": used["token"], "revoked": revoked["token"],
        "for servers": server["token"],
    });
    fs::write(golden.join(TOKENS_FILE), format!("{texts:#}\n")).expect("it can be written");
}

fn statuses(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(|it| it["status"].as_str()).collect()
}

/// Adds an agent with one more flag, and with its name as a tag.
pub(super) fn add_agent(cluster: &mut Cluster, name: &str, flag: String) -> usize {
    let (agent, server) = (cluster.add(name, Role::Agent), cluster.addr_of(0));
    let flags = [format!("--tag=name={name}"), format!("--retry-join={server}"), flag];
    cluster.nodes[agent].args.extend(flags);
    agent
}

/// Returns the flag for a stored token, with the addresses that the servers have now.
fn token_flag(cluster: &Cluster, text: &Value) -> String {
    let token: JoinToken = text.as_str().and_then(|it| it.parse().ok()).expect("it is a token");
    let mut fields = serde_json::to_value(token).expect("it has plain fields");
    fields["server"] = format!("{}:6868", cluster.addr_of(0)).into();
    fields["gossip"] = format!("{}:8946", cluster.addr_of(0)).into();
    fields["others@2"] = json!([]);
    let token: JoinToken = serde_json::from_value(fields).expect("it is still a token");
    format!("--join-token={token}")
}

/// Checks that only the valid token and the new key admit a node, which then gets a secret from
/// before the rotation.
pub(super) fn check(cluster: &mut Cluster, golden: &Path) {
    assert_eq!(statuses(&get(cluster, "/v1/keys")["keys"]), ["retired", "in use"]);
    let listed = get(cluster, "/v1/join-tokens");
    assert_eq!(statuses(&listed), ["valid", "used up", "revoked", "revoked"]);
    let texts = fs::read(golden.join(TOKENS_FILE)).expect("it is part of the sources");
    let texts: Value = serde_json::from_slice(&texts).expect("it is JSON");

    for (name, role, token, reason) in [
        ("second", Role::Agent, "used up", "is used up"),
        ("late", Role::Agent, "revoked", "was revoked"),
        ("s3", Role::Server, "for servers", "was revoked"),
    ] {
        let (node, flag) = (cluster.add(name, role), token_flag(cluster, &texts[token]));
        cluster.nodes[node].args.push(flag);
        cluster.spawn(node);
        assert!(!cluster.wait_exit(node).success(), "{name} has joined");
        assert!(cluster.log(node).contains(reason), "{name}: {}", cluster.log(node));
    }

    let flags = [token_flag(cluster, &texts["valid"]), format!("--encrypt={NEW_KEY}")];
    for (name, flag) in ["invited", "with-key"].into_iter().zip(flags) {
        let agent = add_agent(cluster, name, flag);
        cluster.spawn(agent);
        let mut job = shell("sealed", "test \"$PASSWORD\" = hunter2", json!({}));
        job["executor_config"]["env"] = "PASSWORD=${secret:db}".into();
        job["tags"] = json!({ "name": name });
        post(cluster, "/v1/jobs", &job);
        let run = "/v1/jobs/sealed/run?wait=10s";
        let ran = wait(run, || cluster.post(0, run, "").filter(|it| it.status == 200));
        assert_eq!(ran.json()["success"], true, "{name}: {ran:?}");
    }
    assert_eq!(get(cluster, "/v1/join-tokens")[0]["used"], 1);
}
