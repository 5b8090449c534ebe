//! Others are told of runs, whatever becomes of the leader.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, wait};

/// Somebody who wants to be told, and does not listen at first.
pub(crate) struct Receiver {
    pub(crate) url: String,
    pub(crate) listens: Arc<AtomicBool>,
    pub(crate) heard: Arc<Mutex<Vec<Value>>>,
}

impl Receiver {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
        let (listens, heard) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Vec<Value>>>::default());
        let (open, notes) = (Arc::clone(&listens), Arc::clone(&heard));
        // It ends with the process.
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let body = read_body(&mut stream);
                let is_open = open.load(Ordering::Relaxed);
                let status = if is_open { "200 OK" } else { "503 Service Unavailable" };
                // A sender that is killed may have sent only its headers.
                if is_open && !body.is_empty() {
                    let said = serde_json::from_slice(&body).expect("a message is JSON");
                    notes.lock().expect("no holder of this lock panics").push(said);
                }
                let end = "content-length: 0\r\nconnection: close\r\n\r\n";
                // Whoever is killed meanwhile hears no answer.
                let _ = write!(stream, "HTTP/1.1 {status}\r\n{end}");
            }
        });
        Self { url, listens, heard }
    }

    /// Of which executions it has heard.
    fn executions(&self) -> Vec<String> {
        let heard = self.heard.lock().expect("no holder of this lock panics");
        let notices = heard.iter().flat_map(|said| said["notices"].as_array().expect("a list"));
        notices.map(|notice| notice["execution"].as_str().expect("a text").to_owned()).collect()
    }
}

fn read_body(stream: &mut impl Read) -> Vec<u8> {
    let (mut text, mut bytes) = (Vec::new(), [0; 4_096]);
    loop {
        let head = text.windows(4).position(|part| part == b"\r\n\r\n");
        if let Some(head) = head {
            let words = String::from_utf8_lossy(&text[..head]).to_lowercase();
            let len = words.lines().find_map(|line| line.strip_prefix("content-length:"));
            let len: usize = len.map_or(0, |len| len.trim().parse().expect("a length"));
            if text.len() >= head + 4 + len {
                return text.split_off(head + 4);
            }
        }
        match stream.read(&mut bytes) {
            Ok(len @ 1..) => text.extend_from_slice(&bytes[..len]),
            Ok(0) | Err(_) => return Vec::new(),
        }
    }
}

#[test]
fn undelivered_notifications_are_sent_by_the_next_leader() {
    let mut cluster = Cluster::start(3, 0);
    let receiver = Receiver::start();
    let rule = json!({ "channel": "webhook", "to": receiver.url, "on": ["failure"], "gap": "1s" });
    let path = "/v1/notifications/ops";
    let set = cluster.call(0, Method::PUT, path, rule.to_string().into_bytes()).unwrap();
    assert_eq!(set.status, 200);
    let job = json!({ "name": "bad", "schedule": "@manually", "executor": "shell",
                      "tags": { "server": "true:1" }, "executor_config": { "command": "false" } });
    cluster.put_job(0, &job);
    let mut failed = Vec::new();
    for _ in 0..4 {
        let ran = cluster.post(1, "/v1/jobs/bad/run?wait=10s", "").unwrap().json();
        failed.push(ran["executions"][0]["id"].as_str().unwrap().to_owned());
    }
    let rules = || {
        cluster.get(2, "/v1/notifications").and_then(|answer| answer.json()[0].as_object().cloned())
    };
    wait("a message to be refused", || {
        let trouble = rules()?["trouble"].as_str()?.to_owned();
        trouble.contains("503").then_some(())
    });
    let leader = cluster.leader();
    cluster.kill(leader);
    receiver.listens.store(true, Ordering::Relaxed);
    wait("all failures to be heard of", || {
        let heard = receiver.executions();
        failed.iter().all(|id| heard.contains(id)).then_some(())
    });
    assert_eq!(receiver.executions().len(), failed.len(), "each once");
}

#[test]
fn rule_of_a_removed_setting_is_deleted() {
    let receiver = Receiver::start();
    let kinds = ["webhook", "pre-webhook", "cronitor"];
    let flags = kinds.map(|kind| format!("--{kind}-endpoint={}", receiver.url));
    let mut cluster = Cluster::start_with(1, 0, &[&flags[0], &flags[1], &flags[2]]);
    let put = |cluster: &Cluster, name: &str| {
        let rule = json!({ "channel": "webhook", "to": receiver.url }).to_string().into_bytes();
        let path = format!("/v1/notifications/{name}");
        assert_eq!(cluster.call(0, Method::PUT, &path, rule).unwrap().status, 200);
    };
    let has_only = |cluster: &Cluster, right: &[&str]| {
        wait("the rules", || {
            let rules = cluster.get(0, "/v1/notifications")?.json();
            rules.as_array()?.iter().map(|rule| &rule["name"]).eq(right).then_some(())
        });
    };
    put(&cluster, "ops");
    let all = ["from cronitor-endpoint", "from pre-webhook-endpoint", "from webhook-endpoint"];
    has_only(&cluster, &[all[0], all[1], all[2], "ops"]);
    cluster.kill(0);
    cluster.nodes[0].args.retain(|flag| !flags[..2].contains(flag));
    cluster.spawn(0);
    has_only(&cluster, &[all[0], "ops"]);
    // A restore saves the rules of its backup like this.
    put(&cluster, "from mail-host");
    has_only(&cluster, &[all[0], "ops"]);
}
