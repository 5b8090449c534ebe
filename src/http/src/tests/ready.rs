//! Tests of the health checks for load balancers.

use std::collections::BTreeSet;

use cronclave_scheduler::state::level::Level;

use super::*;

#[tokio::test]
async fn without_a_leader_the_process_lives_and_is_not_ready() {
    let bench = Bench::start().await;
    assert_eq!(bench.get("/health?ready").await.json()["warning"], "apart");
    bench.fake.feel(Mood::Leaderless);
    let health = bench.get("/health").await;
    let alive = json!({"status": "healthy", "leader": false});
    assert_eq!((health.status, health.json()), (StatusCode::OK, alive));
    let missing = "no leader: 3 servers, know 1";
    bench.get("/health?ready").await.assert_error(503, "no_leader", missing);
    bench.get("/v1/leader").await.assert_error(503, "no_leader", missing);
    let is_leader = bench.get("/v1/isleader").await;
    assert_eq!(is_leader.status, StatusCode::NOT_FOUND);
    assert_eq!(is_leader.json(), "I am a follower");
    assert_eq!(bench.get("/v1").await.json()["raft"]["state"], "NoLeader");
}

#[tokio::test]
async fn load_balancer_gets_the_same_status_with_each_method() {
    let bench = Bench::start().await;
    for (mood, status) in [(Mood::Works, 200), (Mood::Leaderless, 503), (Mood::Stops, 503)] {
        bench.fake.feel(mood);
        for method in [Method::GET, Method::HEAD, Method::OPTIONS] {
            let ready = bench.call(method.clone(), "/health?ready").await;
            assert_eq!(ready.status.as_u16(), status, "{method}");
            assert_eq!(bench.call(method, "/health").await.status, StatusCode::OK);
        }
    }
    bench.get("/health?ready").await.assert_error(503, "stopping", "stopping");
    assert_eq!(bench.get("/v1/jobs").await.status, StatusCode::OK, "it serves meanwhile");
}

#[tokio::test]
async fn a_server_that_knows_a_leader_is_not_ready_while_its_reads_fail() {
    let bench = Bench::start().await;
    assert_eq!(bench.post("/v1/jobs", job("a").to_string()).await.status, 201);
    for (mood, code) in [
        (Mood::Lags(RequestError::DiskFull("the disk is full".to_owned())), "disk_full"),
        (Mood::Lags(RequestError::NoLeader("it did not answer".to_owned())), "no_leader"),
        (Mood::HistoryStalls, "history_unavailable"),
    ] {
        bench.fake.feel(mood);
        for path in ["/health?ready", "/health?ready&stale"] {
            bench.get(path).await.assert_error(503, code, "cannot answer reads");
        }
        assert_eq!(bench.get("/health?verbose").await.status, StatusCode::OK);
    }
}

#[tokio::test]
async fn each_part_says_what_is_wrong_with_it() {
    let bench = Bench::start().await;
    let health = bench.get("/health?verbose").await.json();
    assert_eq!(
        (&health["status"], &health["parts"]["disk"]["ok"]),
        (&json!("degraded"), &json!(true))
    );
    assert_eq!(health["parts"]["cluster"], json!({"ok": false, "about": "apart"}));
    assert_eq!(health["parts"]["servers"]["about"], "1 of 1 answers; can lose 0 more");
    bench.fake.feel(Mood::Leaderless);
    let health = bench.get("/health?verbose").await;
    assert_eq!(health.status, StatusCode::OK);
    let leader = json!({"ok": false, "about": "3 servers, know 1"});
    assert_eq!(health.json()["parts"]["leader"], leader);
    bench.get("/health?verbose&ready").await.assert_error(503, "no_leader", "know 1");
}

#[tokio::test]
async fn metrics_may_have_a_listener_of_their_own() {
    cronclave_net::tls::install();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let fake = Fake(Arc::new(Mutex::new(FakeNode::new())));
    let config = HttpConfig { has_dkron_names: true, ..HttpConfig::new(node_name()) };
    tokio::spawn(serve(listener, gauges(fake.clone(), config), pending()));
    fake.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
    let text = async |path: &str| {
        let answer = reqwest::get(format!("{url}{path}")).await.unwrap();
        (answer.status().as_u16(), answer.text().await.unwrap())
    };
    let (status, figures) = text("/metrics").await;
    assert_eq!(status, 200);
    assert!(figures.contains("# TYPE dkron_job_executions_succeeded counter"), "{figures}");
    assert_eq!(text("/health").await.0, 200);
    assert_eq!(text("/v1/jobs").await.0, 404);
}

#[tokio::test]
async fn the_manual_has_every_metric_and_no_other() {
    let bench = Bench::start().await;
    bench.fake.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
    bench.fake.apply(Command::BackupSaved);
    assert_eq!(bench.post("/v1/jobs", job("a").to_string()).await.status, 201);
    let figures = bench.get("/metrics").await.text;
    let shown = figures.lines().filter_map(|line| {
        let (name, kind) = line.strip_prefix("# TYPE ")?.split_once(' ')?;
        Some(if kind == "counter" { format!("{name}_total") } else { name.to_owned() })
    });
    // No certificate expires here. A test with real processes reads this metric.
    let shown = shown.chain(["cronclave_certificate_expiry_seconds".to_owned()]);
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/operating.md");
    let manual = std::fs::read_to_string(manual).unwrap();
    let rows = manual
        .lines()
        .filter(|line| line.starts_with("| `cronclave_") || line.starts_with("| `process_"));
    let returned = rows.flat_map(|row| {
        let names = row.split('|').nth(1).unwrap_or_default().split('`').skip(1).step_by(2);
        names.map(|name| name.split('{').next().unwrap_or_default().to_owned())
    });
    assert_eq!(returned.collect::<BTreeSet<_>>(), shown.collect::<BTreeSet<_>>());
}

#[tokio::test]
async fn metrics_have_the_format_that_the_client_prefers() {
    let bench = Bench::start().await;
    for (accept, is_plain) in [
        ("*/*", false),
        ("Text/Plain; version=0.0.4", true),
        ("application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3", false),
        ("application/openmetrics-text; q=0.2, text/plain; q=0.3", true),
    ] {
        let got = bench.send(bench.request(Method::GET, "/metrics").header("accept", accept)).await;
        assert_eq!(got.header("content-type").contains("version=0.0.4"), is_plain, "{accept}");
        assert_eq!(got.text.contains("# TYPE cronclave_writes_total counter\n"), is_plain);
        assert_eq!(got.text.contains("# EOF"), !is_plain);
        assert!(got.text.contains("\ncronclave_writes_total 0\n"));
    }
}
