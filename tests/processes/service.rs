//! What other systems are told of a node: systemd, which is played by the test, and a receiver of
//! traces.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE, Role, wait};

#[test]
fn systemd_hears_that_the_node_is_there_that_it_lives_and_that_it_stops() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let heard = || {
        let mut bytes = [0; 4_096];
        let len = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..len]).into_owned()
    };
    let mut node = Command::new(env!("CARGO_BIN_EXE_cronclave"))
        .args(["agent", "--dev"])
        .env("NOTIFY_SOCKET", &path)
        // It is to be heard of every half a second.
        .env("WATCHDOG_USEC", "1500000")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let first = heard();
    assert!(first.contains("READY=1") && first.contains("WATCHDOG=1"), "{first}");
    wait("it to lead", || {
        heard().contains("STATUS=leader; 1 of 1 server answers; 0 active runs").then_some(())
    });
    kill(Pid::from_raw(node.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
    assert!(node.wait().unwrap().success());
}

/// The values of this metric on a server, by their labels.
fn metric(cluster: &Cluster, node: usize, name: &str) -> Option<BTreeMap<String, f64>> {
    let text = cluster.get(node, "/metrics")?.text;
    let lines = text.lines().filter_map(|line| line.strip_prefix(name)?.rsplit_once(' '));
    Some(
        lines
            .map(|(labels, value)| (labels.to_owned(), value.parse().expect("a number")))
            .collect(),
    )
}

#[test]
fn what_has_ended_is_counted_once_whatever_is_started_again() {
    let mut cluster = Cluster::start(3, 0);
    for (job, command) in [("good", "true"), ("bad", "false")] {
        cluster.put_job(
            0,
            &json!({ "name": job, "schedule": "@manually", "executor": "shell",
            "executor_config": { "command": command }, "tags": { "server": "true:1" } }),
        );
    }
    for job in ["good", "bad", "good"] {
        let ran = cluster.post(1, &format!("/v1/jobs/{job}/run?wait=20s"), "").unwrap();
        assert_eq!(ran.status, 200, "{}", ran.text);
    }
    let is_right = |cluster: &Cluster, node| {
        let all = metric(cluster, node, "cronclave_ended_runs_total")?;
        let of_jobs = metric(cluster, node, "cronclave_job_ended_runs_total")?;
        let good = of_jobs.get("{job_name=\"good\",outcome=\"succeeded\"}")?;
        let counts = (all["{outcome=\"succeeded\"}"], all["{outcome=\"failed\"}"], *good);
        (counts == (2.0, 1.0, 2.0)).then_some(())
    };
    for node in 0..3 {
        wait("each server to have counted them", || is_right(&cluster, node));
    }
    for node in 0..3 {
        cluster.signal(node, Signal::SIGKILL);
        cluster.wait_exit(node);
    }
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.settle(3, 0);
    for node in 0..3 {
        wait("each server to count them no more and no less", || is_right(&cluster, node));
    }
}

/// The value of an attribute, which has its type for a key.
fn attribute<'a>(span: &'a Value, name: &str) -> &'a Value {
    let mut all = span["attributes"].as_array().into_iter().flatten();
    let found = all.find(|attribute| attribute["key"] == name);
    found.and_then(|found| found["value"].as_object()?.values().next()).unwrap_or(&Value::Null)
}

#[test]
#[ignore = "needs a server: make test-services"]
fn runs_are_exported_as_traces() {
    let http =
        std::thread::spawn(|| check_traces("CRONCLAVE_TEST_OTLP_HTTP", "http", "/v1/traces"));
    check_traces("CRONCLAVE_TEST_OTLP", "grpc", "");
    http.join().unwrap();
}

#[cfg(test)]
fn check_traces(variable: &str, protocol: &str, path: &str) {
    let place = std::env::var(variable).expect("make test-services sets it");
    let (file, port) = place.rsplit_once(':').unwrap();
    let endpoint = format!("http://127.0.0.1:{port}{path}");
    let cluster = Cluster::start_with(1, 0, &["--otel-endpoint", &endpoint]);
    let command = "echo $TRACEPARENT; exit 3";
    cluster.put_job(
        0,
        &json!({ "name": "bad", "schedule": "@manually", "executor": "shell",
        "executor_config": { "command": command, "shell": "true" }, "retries": 1 }),
    );
    cluster.post(0, "/v1/jobs/bad/run", "").unwrap();
    let mut spans: Vec<Value> = wait("the call and both attempts to be told", || {
        let lines = fs::read_to_string(file).ok()?;
        let received = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let spans = received.filter(|it| it["protocol"] == protocol).flat_map(|it| {
            let spans = it["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().cloned();
            spans.unwrap_or_default()
        });
        Some(spans.collect::<Vec<_>>()).filter(|spans| spans.len() == 3)
    });
    let call = spans.iter().position(|span| span["kind"] == "SPAN_KIND_SERVER").unwrap();
    let call = spans.remove(call);
    assert_eq!(call["links"][0]["spanId"], spans[0]["spanId"]);
    assert_eq!(spans[0]["traceId"], spans[1]["traceId"]);
    assert_eq!(
        (&spans[0]["parentSpanId"], &spans[1]["parentSpanId"]),
        (&Value::Null, &spans[0]["spanId"])
    );
    assert_eq!(
        spans[1]["status"],
        json!({ "code": "STATUS_CODE_ERROR", "message": "exit code 3" })
    );
    assert_eq!(attribute(&spans[1], "cronclave.trigger"), "retry");
    // The process was told where it belongs.
    let rows = cluster.get(0, "/v1/jobs/bad/executions").unwrap().json();
    let received = rows[0]["output"].as_str().unwrap().trim();
    let hex = |id: &Value| {
        let bytes = STANDARD.decode(id.as_str().unwrap()).unwrap();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let span = spans.iter().find(|span| attribute(span, "cronclave.execution") == &rows[0]["id"]);
    let span = span.unwrap();
    assert_eq!(
        received,
        format!("exit status 3\n00-{}-{}-01", hex(&span["traceId"]), hex(&span["spanId"]))
    );
}

#[test]
fn agent_that_waits_for_a_server_is_alive_but_not_ready() {
    let mut cluster = Cluster::start_with(1, 0, &["--encrypt", "AAECAwQFBgcICQoLDA0ODw=="]);
    let token = crate::keys::run(&cluster, 0, "join-token create").unwrap();
    cluster.kill(0);
    let (agent, path) = (cluster.add("a0", Role::Agent), cluster.path("notify"));
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let addr = format!("{}:9422", cluster.addr_of(agent));
    let node = &mut cluster.nodes[agent];
    node.args.extend([format!("--join-token={token}"), format!("--metrics-addr={addr}")]);
    node.variables.push(("NOTIFY_SOCKET", path.into()));
    cluster.spawn(agent);
    let mut bytes = [0; 4_096];
    socket.recv(&mut bytes).unwrap();
    assert!(String::from_utf8_lossy(&bytes).contains("READY=1"));
    let status = |path| wait(path, || cluster.ask(&format!("http://{addr}{path}"))).status;
    assert_eq!(["/health", "/health?ready"].map(status), [200, 503]);
}

#[test]
fn stop_sends_the_last_traces() {
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}/v1/traces", collector.local_addr().unwrap());
    let mut cluster = Cluster::start_with(1, 0, &["--otel-endpoint", &endpoint]);
    cluster.put_job(0, &json!({ "name": "last-job", "schedule": "@manually", "command": "true" }));
    cluster.post(0, "/v1/jobs/last-job/run?wait=30s", "").unwrap();
    cluster.signal(0, Signal::SIGTERM);
    // A collector that does not answer must not prevent the stop.
    assert!(cluster.wait_exit(0).success());
    collector.set_nonblocking(true).unwrap();
    let mut request = Vec::new();
    collector.accept().unwrap().0.read_to_end(&mut request).unwrap();
    assert!(String::from_utf8_lossy(&request).contains("last-job"));
}
