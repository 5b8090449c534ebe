//! Tests of the executor `http` with a test server.

use std::future::pending;

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method as Verb, StatusCode};
use axum::routing::{any, get};
use cronclave_net::trust::Vault;
use tokio::net::TcpListener;

use super::*;

/// Starts a server that returns the request, returns an error, or does not answer. Returns its
/// address.
async fn serve() -> String {
    let echo = |verb: Verb, headers: HeaderMap, body: Bytes| async move {
        let header = |name: &str| headers.get(name).map_or("-", |value| value.to_str().unwrap());
        format!("{verb} {} {} {}", header("x-time"), header("authorization"), body.len())
    };
    let ids = |headers: HeaderMap| async move {
        let values = ["execution", "attempt", "run", "scheduled-time"].map(|name| {
            headers.get_all(format!("x-cronclave-{name}")).into_iter().collect::<Vec<_>>()
        });
        format!("{values:?}")
    };
    let router = Router::new()
        .route("/echo", any(echo))
        .route("/ids", get(ids))
        .route("/login", get(|| async { (StatusCode::UNAUTHORIZED, "who?") }))
        .route("/broken", get(|| async { (StatusCode::INTERNAL_SERVER_ERROR, "oh") }))
        .route("/long", get(|| async { "x".repeat(1 << 20) + "ok" }))
        .route("/silent", get(pending::<()>));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    url
}

async fn ask(config: &[(&str, &str)]) -> RunResult {
    let (executor, events) = executor();
    executor.launch(LaunchSpec { executor: "http".to_owned(), ..launch(config) });
    finished(events).await.0
}

#[tokio::test]
async fn a_request_is_sent_as_the_job_says_and_its_answer_is_the_output() {
    let url = format!("{}/echo", serve().await);
    let headers = r#"["X-Time: 10:30:00"]"#;
    let config = [("url", url.as_str()), ("method", "POST"), ("headers", headers), ("body", "abc")];
    let result = ask(&config).await;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Succeeded, ""));
    assert_eq!(result.output, "POST 10:30:00 - 3");
    let result = ask(&[("url", &url), ("expectBody", "^GET .* 0$")]).await;
    assert_eq!(result.outcome, Outcome::Succeeded, "{result:?}");
    let result = ask(&[("url", &url), ("expectBody", "POST")]).await;
    let right = "status 200 OK, but the response does not match expectBody POST";
    assert_eq!(result.reason, right);
    let result = ask(&[("url", &url), ("debug", "true")]).await;
    let sent = format!("> GET {url}\n> x-cronclave-execution: 7-1\n> x-cronclave-attempt: 2\n");
    assert!(result.output.starts_with(&format!("{sent}< 200 OK\n")), "{result:?}");
}

#[tokio::test]
async fn a_request_has_the_fencing_token() {
    let mut spec = launch(&[("url", &format!("{}/ids", serve().await)), ("debug", "true")]);
    spec.executor = "http".to_owned();
    spec.run.variables.insert("CRONCLAVE_FENCING_TOKEN".to_owned(), "77".to_owned());
    let (executor, events) = executor();
    executor.launch(spec);
    let output = finished(events).await.0.output;
    assert!(output.contains("> x-cronclave-fencing-token: 77\n"), "{output}");
}

#[tokio::test]
async fn a_request_names_its_execution_and_run_unless_the_job_sets_such_a_header() {
    let url = format!("{}/ids", serve().await);
    let mut spec = launch(&[("url", &url), ("headers", "X-Cronclave-Attempt: mine")]);
    (spec.executor, spec.time) = ("http".to_owned(), "2026-12-24T02:30:00+01:00".to_owned());
    spec.run.variables.insert("CRONCLAVE_RUN".to_owned(), "5-0".to_owned());
    let (executor, events) = executor();
    executor.launch(spec);
    let right = r#"[["7-1"], ["mine"], ["5-0"], ["2026-12-24T02:30:00+01:00"]]"#;
    assert_eq!(finished(events).await.0.output, right);
    assert_eq!(ask(&[("url", &url)]).await.output, r#"[["7-1"], ["2"], [], []]"#);
}

#[tokio::test]
async fn requests_to_a_silent_server_do_not_hold_up_another_one() {
    let url = serve().await;
    let (executor, mut events) = executor();
    for slot in 0..=200 {
        let url = format!("{url}/{}", if slot < 200 { "silent" } else { "echo" });
        let spec = launch(&[("url", &url), ("timeout", "600")]);
        let execution = ExecutionId { slot, ..spec.execution };
        executor.launch(LaunchSpec { execution, executor: "http".to_owned(), ..spec });
    }
    while let Some(event) = events.recv().await {
        if let ExecEvent::Finished { execution, result } = event {
            return assert_eq!((execution.slot, result.outcome), (200, Outcome::Succeeded));
        }
    }
    panic!("no request has ended");
}

#[tokio::test]
async fn each_way_to_fail_has_its_reason() {
    let url = serve().await;
    let closed = {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        format!("http://{}", listener.local_addr().unwrap())
    };
    for (url, reason, output) in [
        (format!("{url}/broken"), "status 500 Internal Server Error; expected 200 to 299", "oh"),
        (format!("{url}/login"), "status 401 Unauthorized, login rejected; ", "who?"),
        (format!("{url}/silent"), "timeout: no complete answer within 1s", ""),
        (closed, "cannot connect: Connection refused", ""),
        ("http://[".to_owned(), "invalid request: ", ""),
    ] {
        let result = ask(&[("url", &url), ("timeout", "1")]).await;
        assert!(result.reason.starts_with(reason), "{result:?}");
        assert_eq!((result.outcome, result.output.as_str()), (Outcome::Failed, output));
    }
    let result = ask(&[("url", &format!("{url}/broken")), ("expectCode", "500, 404")]).await;
    assert_eq!(result.outcome, Outcome::Succeeded);
}

#[tokio::test]
async fn killed_request_ends() {
    let url = format!("{}/silent", serve().await);
    let (executor, mut events) = executor();
    let spec = LaunchSpec { executor: "http".to_owned(), ..launch(&[("url", &url)]) };
    let execution = spec.execution;
    executor.launch(spec);
    assert_eq!(events.recv().await, Some(ExecEvent::Started { execution }));
    executor.kill(execution, "enough".to_owned());
    assert_eq!(finished(events).await.0.reason, "enough");
}

#[tokio::test]
async fn a_secret_is_sent_and_not_shown() {
    let (url, vault) = (format!("{}/echo", serve().await), Vault::draw());
    let secrets = BTreeMap::from([("api".to_owned(), vault.close("api", "hunter2"))]);
    let headers = r#"{"Authorization": "Bearer ${secret:api}"}"#;
    let config = [("url", url.as_str()), ("headers", headers), ("debug", "true")];
    let spec = LaunchSpec { executor: "http".to_owned(), secrets, ..launch(&config) };
    let (events, receiver) = mpsc::channel(16);
    let secrets = Secrets { vault: Some(vault), dir: None };
    let terms = Terms { secrets, ..Terms::default() };
    Executor::with(events, Handle::current(), terms, Outputs::default()).launch(spec);
    let result = finished(receiver).await.0;
    assert!(result.output.contains("> Authorization: Bearer ***\n"), "{result:?}");
    assert!(result.output.ends_with("GET - Bearer *** 0"), "{result:?}");
}

/// Runs a job whose server redirects to `place`. All other paths return the request.
async fn redirected(status: u16, place: &str, config: &[(&str, &str)]) -> RunResult {
    let echo = |verb: Verb, headers: HeaderMap, body: String| async move {
        let has_secret = format!("{headers:?}").contains("hunter2");
        format!("{verb} {body} {has_secret}")
    };
    let other = secret_stores::serve(Router::new().fallback(echo)).await;
    let place = [("location", place.replace("OTHER", &other))];
    let answer = (StatusCode::from_u16(status).unwrap(), place);
    let router = Router::new().route("/", any(|| async { answer })).fallback(echo);
    let url = secret_stores::serve(router).await + "/?key=${secret:api}";
    let headers = "X-Api-Key: ${secret:api}\nUser-Agent: ${secret:api}";
    let config = [&[("url", url.as_str()), ("headers", headers)], config].concat();
    let (vault, (events, receiver)) = (Vault::draw(), mpsc::channel(16));
    let secrets = BTreeMap::from([("api".to_owned(), vault.close("api", "hunter2"))]);
    let spec = LaunchSpec { executor: "http".to_owned(), secrets, ..launch(&config) };
    let terms = Terms { secrets: Secrets { vault: Some(vault), dir: None }, ..Terms::default() };
    Executor::with(events, Handle::current(), terms, Outputs::default()).launch(spec);
    finished(receiver).await.0
}

#[tokio::test]
async fn a_redirect_neither_drops_a_post_nor_passes_a_secret_on() {
    let post = |body| [("method", "POST"), ("body", body)];
    for (status, place, config, output, reason) in [
        (301, "/new", &post("a")[..], Some("POST a true"), ""),
        (302, "/login", &post("a"), None, "was not followed"),
        (303, "/result", &post("a"), Some("GET  true"), "is that of a GET"),
        (302, "OTHER", &[], Some("GET  false"), ""),
        (302, "OTHER", &[("expectCode", "302")], Some(""), ""),
        (302, "OTHER", &[("expectCode", "204")], None, "without the headers of the job"),
        (307, "OTHER", &post("a"), Some("POST a false"), ""),
        (307, "OTHER", &post("${secret:api}"), None, "to another host"),
        (302, "/", &[], None, "too many redirects"),
    ] {
        let result = redirected(status, place, config).await;
        let found = (result.outcome == Outcome::Succeeded).then_some(&*result.output);
        assert!(found == output && result.reason.contains(reason), "{status} {place}: {result:?}");
    }
}

#[tokio::test]
async fn a_program_can_be_an_executor() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("executor");
    let script = r#"read -r job; printf '%s\n' "$job" '{"output":"half\n"}' \
                    '{"result":"failed","reason":"no room"}'"#;
    std::fs::write(&path, script).unwrap();
    let command = format!("sh {}", path.display());
    let config = [("command", command.as_str()), ("to", "a \"b\"")];
    let (executor, events) = executor();
    executor.launch(LaunchSpec { executor: "exec".to_owned(), ..launch(&config) });
    let result = finished(events).await.0;
    assert_eq!((result.outcome, result.reason.as_str()), (Outcome::Failed, "no room"));
    let (received, output) = result.output.split_once('\n').unwrap();
    let received: serde_json::Value = serde_json::from_str(received).unwrap();
    assert_eq!(received["job"], "nightly");
    assert_eq!((&received["attempt"], &received["config"]["to"]), (&2.into(), &"a \"b\"".into()));
    assert_eq!(output, "half\n");
}

#[tokio::test]
async fn an_empty_body_has_a_length_where_a_body_is_expected() {
    let lengths = |headers: HeaderMap| async move {
        headers.get_all("content-length").iter().map(|it| it.to_str().unwrap()).collect::<String>()
    };
    let url = secret_stores::serve(Router::new().fallback(lengths)).await;
    for (method, right) in [("POST", "0"), ("PUT", "0"), ("PATCH", "0"), ("GET", "")] {
        assert_eq!(ask(&[("url", &url), ("method", method)]).await.output, right, "{method}");
    }
}

#[tokio::test]
async fn pattern_beyond_the_searched_part_fails_with_the_limit_in_the_reason() {
    let url = format!("{}/long", serve().await);
    let result = ask(&[("url", &url), ("expectBody", "ok")]).await;
    assert!(result.reason.ends_with("expectBody ok in its first 1 MiB"), "{}", result.reason);
}

#[tokio::test]
async fn a_lease_does_not_claim_to_have_ended_a_request() {
    let url = secret_stores::serve(Router::new().fallback(pending::<()>)).await;
    let (executor, events) = executor();
    executor
        .launch(leased(LaunchSpec { executor: "http".to_owned(), ..launch(&[("url", &url)]) }, 4));
    let reason = "its lease of 4s expired before the answer: the server may still be at work";
    assert_eq!(finished(events).await.0.reason, reason);
}
