//! Tests of `GET /v1/report`. The verdicts themselves are tested in the core.

use super::access::Guarded;
use super::*;

/// The day after the one that the clock of the test node shows.
const DAY: &str = "/v1/report?from=2023-11-15&to=2023-11-15";

#[tokio::test]
async fn report_covers_whole_days_in_its_time_zone() {
    let bench = Bench::start().await;
    bench.put("-a", json!({ "schedule": "@hourly", "metadata": { "team": "db" } })).await;
    bench.put("b", json!({ "schedule": "@daily" })).await;
    let report = bench.get(&format!("{DAY}&timezone=Europe/Vienna&label=team=db")).await.json();
    assert_eq!(report["from"], "2023-11-15T00:00:00+01:00");
    assert_eq!(report["to"], "2023-11-15T23:59:59.999999+01:00");
    assert_eq!([&report["scheduled"], &report["counts"]["pending"]], [24, 24]);
    assert_eq!(report["jobs"][0]["times"], Value::Null);
    let csv = bench.get(&format!("{DAY}&format=csv&only=pending&job=-*")).await;
    assert_eq!(csv.header("content-type"), "text/csv; charset=utf-8");
    let lines: Vec<&str> = csv.text.lines().collect();
    assert_eq!(lines.len(), 25);
    assert!(lines[1].starts_with("'-a,2023-11-15T00:00:00Z,,1,pending,,,,0,,,"), "{}", lines[1]);
    let csv = bench.get(&format!("{DAY}&format=csv&job=b")).await.text;
    let line = "b,2023-11-15T00:00:00Z,2023-11-15T23:59:59.999999Z,UTC,1,0,0,0,0,0,0,0,0,0,1,0,0,";
    assert_eq!(csv.lines().nth(1), Some(line));
}

#[tokio::test]
async fn report_ends_now_by_the_clocks_of_the_other_servers() {
    let bench = Bench::start().await;
    let right = bench.get("/v1/report").await.json();
    bench.fake.feel(Mood::ClockIsBehind);
    let corrected = bench.get("/v1/report").await.json();
    assert!(corrected["to"].as_str() > right["to"].as_str(), "{corrected}");
}

#[tokio::test]
async fn list_of_runs_ends_now_by_the_clocks_of_the_other_servers() {
    let bench = Bench::start().await;
    let right = bench.get("/v1/executions?since=1h").await.json();
    bench.fake.feel(Mood::ClockIsBehind);
    let corrected = bench.get("/v1/executions?since=1h").await.json();
    assert!(corrected["since"].as_str() > right["since"].as_str(), "{corrected}");
}

#[tokio::test]
async fn report_rejects_what_cannot_be_meant() {
    let bench = Bench::start().await;
    for (query, text) in [
        ("from=monday", "monday"),
        ("to=31.12.", "31.12."),
        ("from=today&to=yesterday", "before its start"),
        ("from=2020-01-01", "370 days"),
        ("from=tomorrow", "future"),
        ("timezone=Mars", "Mars"),
        ("only=fine", "on_time, late"),
        ("late_after=soon", "soon"),
        ("format=xls", "json or csv"),
    ] {
        bench.get(&format!("/v1/report?{query}")).await.assert_error(400, "invalid_request", text);
    }
    bench.get("/v1/report?job=typo").await.assert_error(404, "not_found", "typo");
    bench.fake.feel(Mood::HistoryStalls);
    bench.get("/v1/report").await.assert_error(503, "history_unavailable", "slow");
}

#[tokio::test]
async fn report_has_only_the_jobs_of_the_role() {
    let server = Guarded::start().await;
    let call = async |role: &str, method, path: &str, body| {
        server.call(method, path, &server.tokens[role], body).await
    };
    for name in ["web-a", "web-gone", "db", "db-gone"] {
        call("admin", Method::POST, "/v1/jobs", Some(job(name))).await;
    }
    for name in ["web-gone", "db-gone"] {
        call("admin", Method::DELETE, &format!("/v1/jobs/{name}"), None).await;
    }
    let path = "/v1/report?from=2023-11-14&to=2023-11-15";
    let (_, all) = call("viewer", Method::GET, path, None).await;
    assert_eq!(all["jobs"].as_array().unwrap().len(), 4, "{all}");
    let (_, own) = call("web", Method::GET, path, None).await;
    let names: Vec<&Value> = own["jobs"].as_array().unwrap().iter().map(|it| &it["job"]).collect();
    assert_eq!(names, ["web-a", "web-gone"]);
    assert!(!own.to_string().contains("ephemeral"), "{own}");
    assert_eq!(call("web", Method::GET, &format!("{path}&job=db-*"), None).await.0, 404);
}
