//! Tests of outputs that are copied to other targets.

use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use cronclave_jobs::executors::Named;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;

async fn run(command: &str, processors: Vec<Named>) -> RunResult {
    let (executor, events) = executor();
    let config = [("command", command), ("shell", "true")];
    executor.launch(LaunchSpec { processors, ..launch(&config) });
    finished(events).await.0
}

fn named(name: &str, config: &[(&str, &str)]) -> Named {
    let config = config.iter().map(|&(key, text)| (key.to_owned(), text.to_owned()));
    Named { name: name.to_owned(), config: config.collect() }
}

/// Receives a line of syslog. The end of any child process interrupts a read that has a timeout.
fn line(log: &UnixDatagram) -> String {
    let mut bytes = [0; 200];
    let len = rustix::io::retry_on_intr(|| rustix::io::read(log, &mut bytes)).unwrap();
    String::from_utf8_lossy(&bytes[..len]).into_owned()
}

/// Waits until a condition is true, since a sink may be behind.
async fn until(is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !is_so() {
        assert!(Instant::now() < deadline, "the sink does not get there");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn an_output_goes_into_a_file_and_a_marker_into_the_row() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("new").to_str().unwrap().to_owned();
    let result = run("echo one; echo two", vec![named("files", &[("log_dir", &place)])]).await;
    let file = format!("{place}/7-1.log");
    assert_eq!(result.output, format!("The output is in {file}\n"));
    let read = || std::fs::read_to_string(&file).unwrap_or_default();
    until(|| read() == "one\ntwo\n").await;

    // The file exists by now, and must not be changed.
    let both = [("log_dir", place.as_str()), ("forward", "true")];
    let result = run("echo three", vec![named("files", &both)]).await;
    assert_eq!((result.outcome, result.output.as_str()), (Outcome::Succeeded, "three\n"));
    assert_eq!(read(), "one\ntwo\n");
}

#[tokio::test]
async fn each_line_goes_to_syslog_as_text() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let log = UnixDatagram::bind(&path).unwrap();
    log.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let config = [("socket", path.to_str().unwrap()), ("forward", "true")];
    let result = run("printf 'a\\033[31m\\nb'", vec![named("syslog", &config)]).await;
    assert_eq!(result.output, "a\u{1b}[31m\nb");

    assert_eq!(line(&log), "<78>cronclave[7-1]: nightly: a [31m");
    assert_eq!(line(&log), "<78>cronclave[7-1]: nightly: b");
}

#[tokio::test]
async fn a_syslog_that_starts_again_has_the_lines_that_follow() {
    let dir = tempfile::tempdir().unwrap();
    let (path, go) = (dir.path().join("log"), dir.path().join("go"));
    let log = UnixDatagram::bind(&path).unwrap();
    log.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    let command = format!("echo one; until [ -e {} ]; do sleep 0.05; done; echo two", go.display());
    let config = [("socket", path.to_str().unwrap().to_owned())];
    let config = config.map(|(key, text)| (key.to_owned(), text));
    let named = Named { name: "syslog".to_owned(), config: config.into_iter().collect() };
    let ended = tokio::spawn(async move { run(&command, vec![named]).await });

    assert!(spawn_blocking(move || line(&log)).await.unwrap().ends_with("nightly: one"));
    std::fs::remove_file(&path).unwrap();
    let log = UnixDatagram::bind(&path).unwrap();
    log.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    std::fs::write(&go, "").unwrap();
    assert!(spawn_blocking(move || line(&log)).await.unwrap().ends_with("nightly: two"));
    ended.await.unwrap();
}

#[tokio::test]
async fn a_sink_that_is_not_there_changes_no_run() {
    let none = named("syslog", &[("socket", "/no/such/socket"), ("forward", "true")]);
    let result = run("echo still", vec![none, named("log", &[("forward", "true")])]).await;
    assert_eq!((result.outcome, result.output.as_str()), (Outcome::Succeeded, "still\n"));
}

/// Starts a server that stores documents like Elasticsearch. Returns its documents and its address.
async fn serve_documents() -> (Arc<Mutex<Vec<Value>>>, String) {
    let (stored, calls) = (Arc::<Mutex<Vec<Value>>>::default(), Arc::new(AtomicUsize::new(0)));
    let documents = Arc::clone(&stored);
    let take = move |body: String| {
        let (stored, call) = (Arc::clone(&documents), calls.fetch_add(1, Ordering::Relaxed));
        async move {
            if call == 0 {
                return (StatusCode::SERVICE_UNAVAILABLE, Json(json!({})));
            }
            let lines: Vec<Value> =
                body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
            let mut items = Vec::new();
            for (at, pair) in lines.chunks(2).enumerate() {
                // The server is too busy for the second document of the first request.
                let status = if call == 1 && at == 1 { 429 } else { 201 };
                items.push(json!({ "create": { "status": status, "error": {} } }));
                if status == 201 {
                    let mut document = pair[1].clone();
                    document["id"] = pair[0]["create"]["_id"].clone();
                    stored.lock().unwrap().push(document);
                }
            }
            (StatusCode::OK, Json(json!({ "errors": call == 1, "items": items })))
        }
    };
    let router = Router::new().route("/logs/_bulk", post(take));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    (stored, url)
}

#[tokio::test]
async fn each_line_becomes_a_document_once() {
    let (stored, url) = serve_documents().await;
    let config = [("url", url.as_str()), ("index", "logs")];
    let result = run("echo one; echo two; echo three", vec![named("elasticsearch", &config)]).await;
    assert_eq!(result.output, "The output is in Elasticsearch, index logs\n");
    until(|| stored.lock().unwrap().len() == 3).await;
    let stored = stored.lock().unwrap().clone();
    let all: Vec<_> = stored.iter().map(|it| it["message"].as_str().unwrap()).collect();
    assert_eq!(all, ["one", "three", "two"]);
    assert_eq!(stored[0]["job_name"], "nightly");
    let id = stored[2]["id"].as_str().unwrap();
    assert!(id.starts_with("nightly/1970-01-01T00:01:00Z/7-1/") && id.ends_with("/1"), "{id}");
}

#[tokio::test]
async fn lines_go_to_the_next_server_if_an_answer_does_not_confirm_them() {
    let (stored, url) = serve_documents().await;
    let router = Router::new()
        .route("/logs/_bulk", post(async || axum::response::Redirect::to("/")))
        .fallback(async || Json(json!({ "tagline": "welcome" })));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let urls = format!("{url}/?pipeline=a,http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    run("echo one", vec![named("elasticsearch", &[("url", &urls), ("index", "logs")])]).await;
    until(|| stored.lock().unwrap().len() == 1).await;
}

#[tokio::test]
async fn lines_are_sent_as_fluentd_has_them_until_they_are_taken() {
    type Message = (String, Vec<(i64, BTreeMap<String, String>)>, BTreeMap<String, String>);
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port().to_string();
    let server = spawn_blocking(move || {
        // The first connection breaks off before the lines are accepted.
        drop(server.accept().unwrap());
        let (mut stream, _) = server.accept().unwrap();
        let message: Message = rmp_serde::from_read(&mut stream).unwrap();
        let answer = BTreeMap::from([("ack", &message.2["chunk"])]);
        std::io::Write::write_all(&mut stream, &rmp_serde::to_vec(&answer).unwrap()).unwrap();
        // Lines that were accepted are not sent again.
        assert_eq!(std::io::Read::read(&mut stream, &mut [0]).unwrap(), 0);
        message
    });
    let config = [("host", "127.0.0.1"), ("port", &port), ("tag", "jobs"), ("forward", "true")];
    let result = run("echo one; printf two", vec![named("fluent", &config)]).await;
    assert_eq!(result.output, "one\ntwo");
    let (tag, entries, _) = server.await.unwrap();
    let texts: Vec<_> = entries.iter().map(|(_, record)| record["message"].as_str()).collect();
    assert_eq!((tag.as_str(), texts), ("jobs", vec!["one", "two"]));
    assert_eq!(entries[0].1["job_name"], "nightly");
}

#[tokio::test]
#[ignore = "needs a server: make test-services"]
async fn syslog_has_each_line() {
    let dir = std::env::var("CRONCLAVE_TEST_SYSLOG").expect("make test-services names it");
    let socket = format!("{dir}/socket");
    until(|| std::path::Path::new(&socket).exists()).await;
    run("echo one; echo two", vec![named("syslog", &[("socket", &socket)])]).await;
    let lines = || std::fs::read_to_string(format!("{dir}/lines")).unwrap_or_default();
    let right = "cron cronclave  nightly: one\ncron cronclave  nightly: two\n";
    until(|| lines().ends_with(right)).await;
}
