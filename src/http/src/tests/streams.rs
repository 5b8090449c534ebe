//! Tests of long-running calls: when they end, and that they leave connections for other calls.

use cronclave_core::node::io::Event;
use cronclave_process::process_limits::connections_max;

use super::access::Guarded;
use super::*;

/// Time limit for the end of an answer after its caller has lost access.
const SOON: Duration = Duration::from_secs(1);

impl Guarded {
    /// Opens a stream that does not end by itself.
    async fn open(&self, role: &str, path: &str, accept: &str) -> reqwest::Response {
        let request = self.bench.request(Method::GET, path).header("accept", accept);
        let response = request.bearer_auth(&self.tokens[role]).send().await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        response
    }

    /// Changes tokens or roles as an administrator.
    async fn change(&self, method: Method, path: &str, body: Option<Value>) {
        let (status, said) = self.call(method, path, &self.tokens["admin"], body).await;
        assert!(status < 300, "{path}: {status} {said}");
        self.learn();
    }
}

/// Returns the rest of an answer, and whether it ended regularly.
async fn rest(mut response: reqwest::Response) -> (String, bool) {
    let mut text = String::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) => text.push_str(&String::from_utf8_lossy(&chunk)),
            Ok(None) => return (text, true),
            Err(_) => return (text, false),
        }
    }
}

#[tokio::test]
async fn whoever_loses_a_token_hears_nothing_more() {
    let server = Guarded::start().await;
    let admin = &server.tokens["admin"];
    assert_eq!(server.call(Method::POST, "/v1/jobs", admin, Some(job("a"))).await.0, 201);
    let (_, ran) = server.call(Method::POST, "/v1/jobs/a/run", admin, None).await;
    assert_eq!(ran["name"], "a");
    let (_, rows) = server.call(Method::GET, "/v1/jobs/a/executions", admin, None).await;
    let output = format!("/v1/jobs/a/executions/{}/output?follow", rows[0]["id"].as_str().unwrap());
    let events = server.open("viewer", "/v1/events", "*/*").await;
    let output_events = server.open("viewer", &output, "text/event-stream").await;
    let text = server.open("viewer", &output, "*/*").await;
    let others = server.open("operator", "/v1/events", "*/*").await;
    let viewer = server.tokens["viewer"].clone();
    let (_, jobs) = server.call(Method::GET, "/v1/jobs", &viewer, None).await;
    assert_eq!(jobs.as_array().unwrap().len(), 1);
    let index = server.bench.fake.lock().index;
    let path = format!("/v1/jobs?index={index}&wait=30s");
    let poll = server.call(Method::GET, &path, &viewer, None);
    let revoke = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        server.change(Method::DELETE, "/v1/tokens/viewer", None).await;
        Instant::now()
    };
    let ((status, _), revoked) = tokio::join!(poll, revoke);
    assert_eq!(status, 401);
    for stream in [events, output_events] {
        let (said, is_whole) = rest(stream).await;
        assert!(said.contains("event: closed\ndata: {\"code\":\"unauthorized\""), "{said}");
        assert!(is_whole);
    }
    let (said, is_whole) = rest(text).await;
    assert!(said.contains("[the output ends here: the token is unknown"), "{said}");
    assert!(!is_whole, "programs notice as well");
    assert!(revoked.elapsed() < SOON, "{:?}", revoked.elapsed());
    assert!(timeout(Duration::from_millis(200), rest(others)).await.is_err(), "others go on");
}

#[tokio::test]
async fn a_role_that_becomes_narrower_ends_what_it_had_opened() {
    let server = Guarded::start().await;
    let events = server.open("web", "/v1/events", "*/*").await;
    let wider = json!({ "rank": "editor", "jobs": [], "labels": [] });
    server.change(Method::PUT, "/v1/roles/web", Some(wider)).await;
    let all = server.open("web", "/v1/events", "*/*").await;
    assert!(timeout(Duration::from_millis(200), rest(events)).await.is_err(), "it may see more");
    let narrower = json!({ "rank": "editor", "jobs": ["b"], "labels": [] });
    server.change(Method::PUT, "/v1/roles/web", Some(narrower)).await;
    let (said, _) = timeout(SOON, rest(all)).await.unwrap();
    assert!(said.contains("\"code\":\"role_changed\""), "{said}");
}

#[tokio::test]
async fn waiting_caller_without_a_token_learns_nothing_of_the_run() {
    let server = Guarded::start().await;
    let (admin, operator) = (&server.tokens["admin"], &server.tokens["operator"]);
    assert_eq!(server.call(Method::POST, "/v1/jobs", admin, Some(job("a"))).await.0, 201);
    let run = server.call(Method::POST, "/v1/jobs/a/run?wait=30s", operator, None);
    let revoke = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        server.change(Method::DELETE, "/v1/tokens/operator", None).await;
    };
    let ((status, said), ()) =
        timeout(SOON * 3, async { tokio::join!(run, revoke) }).await.unwrap();
    assert_eq!((status, &said["executions"]), (202, &Value::Null), "the run itself goes on");
}

#[tokio::test]
async fn waiting_caller_gets_202_if_the_run_goes_on_or_its_result_cannot_be_read() {
    for (mood, status) in [(Mood::Works, 200_u16), (Mood::HistoryStalls, 202)] {
        let bench = Bench::start().await;
        bench.put("a", json!({})).await;
        let open = || bench.fake.lock().jobs.open().next().cloned();
        let end = async {
            while open().is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let execution = open().unwrap();
            let result = RunResult::new(Outcome::Succeeded, String::new());
            bench.fake.feel(mood);
            bench.fake.apply(Command::Finished { execution: execution.id, result });
            bench.feed.publish(Event::RunEnded(execution));
        };
        let run = bench.call(Method::POST, "/v1/jobs/a/run?wait=60s");
        let (answer, ()) = timeout(SOON * 20, async { tokio::join!(run, end) }).await.unwrap();
        assert_eq!(answer.status.as_u16(), status, "{}", answer.text);
        let unfinished = bench.call(Method::POST, "/v1/jobs/a/run?wait=50ms").await;
        assert_eq!(unfinished.status.as_u16(), 202, "{}", unfinished.text);
    }
}

#[tokio::test]
async fn streams_leave_connections_for_all_other_calls() {
    cronclave_process::process_limits::raise();
    let bench = Bench::start().await;
    let max = connections_max() / OPEN_PART;
    let mut streams = Vec::new();
    for _ in 0..max {
        let stream = bench.request(Method::GET, "/v1/events").send().await.unwrap();
        assert_eq!(stream.status(), 200);
        streams.push(stream);
    }
    bench.get("/v1/events").await.assert_error(503, "busy", "are open on this server");
    bench.get("/v1/jobs?index=0&wait=1s").await.assert_error(503, "busy", "use another server");
    assert_eq!(bench.get("/health").await.status, 200);
    bench.put("a", json!({})).await;
    streams.pop();
    // The server notices the end of a connection a moment later.
    let mut again = bench.request(Method::GET, "/v1/events").send().await.unwrap();
    for _ in 0..100 {
        if again.status() == 200 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
        again = bench.request(Method::GET, "/v1/events").send().await.unwrap();
    }
    assert_eq!(again.status(), 200);
}

#[tokio::test]
async fn connections_without_a_call_make_room() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let fake = Fake(Arc::new(Mutex::new(FakeNode::new())));
    let router = router(fake, HttpConfig::new(node_name()));
    tokio::spawn(listener::serve_at_most(2, listener, router, pending(), None));
    let mut open = Vec::new();
    for _ in 0..6 {
        let mut stream = TcpStream::connect(addr).await.unwrap();
        stream.write_all(b"GET /health HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let mut answer = [0; 12];
        timeout(SOON * 3, stream.read_exact(&mut answer)).await.unwrap().unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200");
        open.push(stream);
    }
}
