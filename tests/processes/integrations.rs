//! A server with the real programs of `make test-services`: mail servers, Vault and nginx.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, wait};

fn service(name: &str) -> String {
    std::env::var(format!("CRONCLAVE_TEST_{name}")).expect("make test-services sets it")
}

/// Saves and starts the job `a`, and returns the answer.
fn run(cluster: &Cluster, command: &str, owner: &str, query: &str) -> Value {
    let job = json!({ "name": "a", "schedule": "@manually", "owner_email": owner,
        "executor": "shell", "executor_config": { "command": command, "shell": "true" } });
    cluster.put_job(0, &job);
    cluster.post(0, &format!("/v1/jobs/a/run{query}"), "").expect("the server answers").json()
}

#[test]
#[ignore = "needs a server: make test-services"]
fn mail_reaches_each_good_address_once_whatever_the_others_do() {
    let place = service("MAIL_PLAIN");
    let (dir, port) = place.rsplit_once(':').unwrap();
    let flags = [
        "--mail-host=127.0.0.1",
        &format!("--mail-port={port}"),
        "--mail-payload={{.Report}}{{.Link}}",
        "--page-url=https://cron.example",
    ];
    let cluster = Cluster::start_with(1, 0, &flags);
    wait("the rule", || cluster.get(0, "/v1/notifications")?.json().get(0).map(drop));
    let owners = "unknown@a.test, no address; full@a.test,,grey@a.test, \"L, Ada\" <ada@a.test>";
    run(&cluster, "echo oh; false", owners, "?wait=20s");
    run(&cluster, "true", "ada@a.test", "?wait=20s");
    let read = |name| fs::read_to_string(format!("{dir}/{name}")).ok();
    wait("the deferred letter", || read("grey@a.test"));
    let letters = wait("both letters", || read("ada@a.test").filter(|it| it.contains("]Success")));
    let letters = letters.replace("=\r\n", "").replace('\r', "");
    for part in [
        "Subject: [Cronclave]Failed a execution report\n",
        "\nExecuted: a\nReporting node: s0\nStart time: 20",
        " +0000 UTC\nSuccess: false\nNode: s0\nOutput: ",
        "oh\n\nExecution group: 1",
        "\n\t[Node]: s0 [Start]: 20",
        "[Success]: false\nhttps://cron.example/jobs/a/runs/",
    ] {
        assert!(letters.contains(part), "{part}: {letters}");
    }
    let id = format!(
        "@{}.cronclave>",
        cluster.status(0).unwrap()["raft"]["cluster_id"].as_str().unwrap()
    );
    assert_eq!(letters.matches(&id).count(), 2, "{id}: {letters}");
    assert_eq!(read("recipients").unwrap().matches("unknown@").count(), 1);
    let rule = wait("the result for grey", || {
        let rule = cluster.get(0, "/v1/notifications")?.json()[0].clone();
        (rule["waiting"] == 1).then_some(rule)
    });
    assert_eq!((&rule["told"], &rule["dropped"]), (&json!(2), &json!(2)), "{rule}");
    assert!(rule["trouble"].as_str().unwrap().contains("to full@a.test"), "{rule}");

    let rule = json!({ "channel": "mail", "to": "unknown@a.test, ops@a.test" }).to_string();
    cluster.call(0, Method::PUT, "/v1/notifications/ops", rule.into_bytes()).unwrap();
    for _ in 0..2 {
        let text = cluster.post(0, "/v1/notifications/ops/test", "").unwrap().text;
        assert!(text.contains("unknown@a.test") && text.contains("550"), "{text}");
    }
    let letters = read("ops@a.test").unwrap();
    let ids: Vec<&str> = letters.lines().filter(|line| line.contains(&id)).collect();
    assert_ne!(ids[0], ids[1]);
}

#[test]
#[ignore = "needs a server: make test-services"]
fn postfix_of_debian_gets_letters_but_no_password() {
    let place = service("POSTFIX");
    let (log, port) = place.rsplit_once(':').unwrap();
    let send = |more: &[&str]| {
        let flags = ["--mail-host=127.0.25.1", &format!("--mail-port={port}")];
        let cluster = Cluster::start_with(1, 0, &[&flags, more].concat());
        let rule = json!({ "channel": "mail", "to": "ops@a.test" }).to_string();
        cluster.post(0, "/v1/notifications/ops/test?unsaved", &rule).unwrap().text
    };
    // Postfix logs the commands of each session.
    let logged = |text| wait(text, || fs::read_to_string(log).ok()?.contains(text).then_some(()));
    assert!(send(&[]).contains("\"sent\""));
    logged("ehlo=2 starttls=1 mail=1 rcpt=1 data=1");
    assert!(send(&["--mail-tls=off"]).contains("\"sent\""));
    logged("ehlo=1 mail=1 rcpt=1 data=1");
    for more in [&["--mail-tls=required"][..], &["--mail-username=a", "--mail-password=b"]] {
        let refused = send(more);
        assert!(refused.contains("needs TLS with a trusted certificate"), "{refused}");
    }
    assert!(!fs::read_to_string(log).unwrap().contains("auth="));
}

#[test]
#[ignore = "needs a server: make test-services"]
fn vault_gives_a_job_its_secret() {
    let token = tempfile::NamedTempFile::new().unwrap();
    let addr = format!("--secrets-vault-addr={}", service("VAULT"));
    let file = format!("--secrets-vault-token-file={}", token.path().display());
    let ca = format!("--secrets-vault-ca-file={}", std::env::var("SSL_CERT_FILE").unwrap());
    let cluster = Cluster::start_with(1, 0, &[&addr, &file, &ca]);
    let command = "test ${secret:db.password} = hunter2 && echo ${secret:db.password}";
    fs::write(&token, "expired").unwrap();
    let ran = run(&cluster, command, "", "?wait=20s").to_string();
    assert!(ran.contains("from Vault: secret/data/cronclave/db: status 403"), "{ran}");
    fs::write(&token, "root\r\n").unwrap();
    assert_eq!(run(&cluster, command, "", "?wait=20s")["executions"][0]["output"], "***\n");
}

/// A process that ends with the test.
struct Proxy(Child);

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Starts nginx on port 8081 of the first server. `UPSTREAM` in `locations` stands for that server.
fn nginx(program: &str, cluster: &Cluster, locations: &str) -> Proxy {
    let (addr, file) = (cluster.addr_of(0), cluster.path("nginx.conf"));
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temp = kinds.map(|kind| format!("{kind}_temp_path temp;")).concat();
    let locations = locations.replace("UPSTREAM", &cluster.url(0, ""));
    // Only root needs the user, since not every system has the default one.
    let config = format!(
        "user root; daemon off; master_process off; pid nginx.pid; events {{}}
         http {{ access_log off; {temp} server {{ listen {addr}:8081; {locations} }} }}"
    );
    fs::write(&file, config).expect("the directory is ours");
    let mut nginx = Command::new(program);
    nginx.args(["-e", "stderr", "-p"]).arg(cluster.path("")).arg("-c").arg(file);
    let proxy = Proxy(nginx.spawn().expect("nginx starts"));
    wait("nginx", || TcpStream::connect((addr, 8081)).ok());
    proxy
}

#[test]
#[ignore = "needs a server: make test-services"]
fn nginx_does_not_pass_for_a_local_caller() {
    let cluster = Cluster::start(1, 0);
    let kinds = [
        ("default", ""),
        ("new", "proxy_http_version 1.1;"),
        ("host", "proxy_set_header Host $host;"),
        ("both", "proxy_http_version 1.1; proxy_set_header Host $host;"),
        ("kept", "proxy_http_version 1.1; proxy_set_header Connection '';"),
    ];
    let locations =
        kinds.map(|(name, more)| format!("location /{name}/ {{ proxy_pass UPSTREAM/; {more} }}"));
    let token = fs::read_to_string(cluster.nodes[0].dir.join("data/local-token")).unwrap();
    let curl = |url: &str, token: &str| {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-H", &format!("X-Dkron-Token: {token}"), url]);
        String::from_utf8(curl.output().unwrap().stdout).unwrap()
    };
    for program in service("NGINX").split(':') {
        let _proxy = nginx(program, &cluster, &locations.concat());
        for (name, _) in kinds {
            let url = format!("http://{}:8081/{name}/v1/whoami", cluster.addr_of(0));
            let answer = curl(&url, "");
            assert!(answer.contains("pass no proxy"), "{program}, {name}: {answer}");
            assert!(curl(&url, &token).contains("admin"), "{program}, {name}");
        }
        assert!(curl(&cluster.url(0, "/v1/whoami"), "").contains("admin"), "{program}");
    }
}

#[test]
#[ignore = "needs a server: make test-services"]
fn nginx_passes_on_output_and_events_at_once() {
    let cluster = Cluster::start_with(1, 0, &["--http-open"]);
    let locations = "proxy_http_version 1.0; location / { proxy_pass UPSTREAM; }
        location /buffered/ { proxy_pass UPSTREAM/; proxy_ignore_headers X-Accel-Buffering; }";
    let _proxy = nginx(service("NGINX").split(':').next().unwrap(), &cluster, locations);
    let open = |path: &str, accept: &str, secs| {
        let mut stream = TcpStream::connect((cluster.addr_of(0), 8081)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(secs))).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\naccept: {accept}\r\n\r\n").unwrap();
        BufReader::new(stream).lines().map_while(Result::ok)
    };
    let mut events = open("/v1/events", "text/event-stream", 10);
    assert!(events.any(|line| line.eq_ignore_ascii_case("cache-control: no-cache")));
    // The loop ends with the server, which reads its output.
    run(&cluster, "for i in $(seq 300); do echo tick || exit; sleep 0.2; done", "", "");
    assert!(events.any(|line| line.starts_with("data:")));
    let id = cluster.get(0, "/v1/jobs/a/executions").unwrap().json()[0]["id"].clone();
    let path = format!("/v1/jobs/a/executions/{}/output?follow", id.as_str().unwrap());
    for accept in ["text/plain", "text/event-stream"] {
        assert!(open(&path, accept, 10).any(|line| line.contains("tick")), "{accept}");
    }
    let mut buffered = open(&format!("/buffered{path}"), "text/plain", 1);
    assert!(!buffered.any(|line| line.contains("tick")), "it is the header that does it");
}
