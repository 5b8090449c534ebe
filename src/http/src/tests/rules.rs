//! Tests of the calls for rules of jobs and of the cluster.

use cronclave_core::node::io::Event;

use super::*;

impl Bench {
    async fn delete(&self, path: &str) -> Answer {
        self.call(Method::DELETE, path).await
    }

    async fn set(&self, path: &str, body: Value) -> Answer {
        self.send(self.request(Method::PUT, path).body(body.to_string())).await
    }
}

#[tokio::test]
async fn the_rules_of_a_job_come_back_as_they_were_written() {
    let bench = Bench::start().await;
    bench.put("root", json!({})).await;
    let rules = json!({
        "schedule": "@manually", "retries": 1,
        "parents": ["root"], "run_on": "completion", "retry_backoff": "10s",
        "retry_max_interval": "5m0s", "retry_jitter": true, "retry_on": "other",
        "retry_lost": false, "node_wait": "30s", "managed_by": "git: infra/jobs",
        "misfire": "all", "misfire_grace": "2h0m0s", "misfire_max": 3,
        "expect_start_within": "1m0s", "expect_end_by": "3h0m0s", "max_runtime": "1h30m0s",
    });
    bench.put("leaf", rules.clone()).await;
    let stored = bench.get("/v1/jobs/leaf").await.json();
    for (field, value) in rules.as_object().unwrap() {
        assert_eq!(&stored[field], value, "{field}");
    }
    assert_eq!(stored["parent_job"], "root");
    assert_eq!(bench.get("/v1/jobs/root").await.json()["dependent_jobs"], json!(["leaf"]));
    // A client that reads a job and saves it again changes nothing, and gets no warning.
    let again = bench.post("/v1/jobs", stored.to_string()).await;
    assert_eq!((again.status, again.header("x-cronclave-warning")), (StatusCode::CREATED, ""));
    assert_eq!(bench.get("/v1/jobs/leaf").await.json(), stored);
    for (field, value, text) in [
        ("retry_on", json!("nowhere"), "retry_on \"nowhere\" must be one of same, other, any"),
        ("misfire", json!("some"), "must be one of all, latest, none"),
        ("max_runtime", json!("soon"), "for example 90s, 5min"),
        ("managed_by", json!("a\nb"), "has a control character"),
        ("parents", json!(["leaf"]), "can not have itself as parent"),
        ("parents", json!(["Bad"]), "parent \"Bad\""),
    ] {
        let mut body = job("leaf");
        body[field] = value;
        bench.post("/v1/jobs", body.to_string()).await.assert_error(400, "invalid_job", text);
    }
    let mut body = job("leaf");
    body["retry_lost"] = json!("maybe");
    let answer = bench.post("/v1/jobs", body.to_string()).await;
    answer.assert_error(400, "invalid_payload", "true or false");
}

#[tokio::test]
async fn a_chain_is_refused_by_name_where_it_has_no_beginning() {
    let bench = Bench::start().await;
    let child = |name: &str, parent: &str| {
        let mut body = job(name);
        body["parent_job"] = json!(parent);
        body.to_string()
    };
    let missing = bench.post("/v1/jobs", child("b", "a")).await;
    missing.assert_error(404, "not_found", "specified parent job not found: a");
    bench.put("a", json!({})).await;
    bench.post("/v1/jobs", child("b", "a")).await;
    let circle = bench.post("/v1/jobs", child("a", "b")).await;
    circle.assert_error(409, "conflict", "the job would run after itself: a after b after a");
    let refused = bench.delete("/v1/jobs/a").await;
    refused.assert_error(409, "conflict", "other jobs run after this one: b");
    assert_eq!(bench.delete("/v1/jobs/a?cascade").await.status, StatusCode::OK);
    assert_eq!(bench.get("/v1/jobs").await.json(), json!([]));
}

#[tokio::test]
async fn a_run_that_a_rule_forbids_says_so_and_force_starts_it() {
    let bench = Bench::start().await;
    bench.put("a", json!({"concurrency": "forbid"})).await;
    let first = bench.started("a").await;
    let run = |query: &str| format!("/v1/jobs/a/run{query}");
    let refused = bench.call(Method::POST, &run("")).await;
    let text = format!("not run: concurrency forbid: execution {first} is still open");
    refused.assert_error(409, "skipped", &text);
    let row = bench.get(refused.header("location")).await.json();
    assert_eq!((&row["outcome"], &row["trigger"]), (&json!("skipped"), &json!("manual")));
    assert_eq!(bench.call(Method::POST, &run("?force")).await.status, StatusCode::OK);
}

#[tokio::test]
async fn an_execution_is_cancelled_once_and_only_while_it_is_open() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let id = bench.started("a").await;
    let path = format!("/v1/jobs/a/executions/{id}/cancel");
    let cancelled = bench.call(Method::POST, &format!("{path}?reason=too+slow")).await;
    assert_eq!(cancelled.status, StatusCode::ACCEPTED);
    assert_eq!(cancelled.json()["cancelled"], true);
    let result = RunResult {
        outcome: Outcome::Failed,
        reason: "killed".to_owned(),
        exit_code: None,
        output: String::new(),
        output_truncated: false,
        results: Default::default(),
    };
    bench.fake.apply(Command::Finished { execution: id, result });
    let row = bench.get(&format!("/v1/jobs/a/executions/{id}")).await.json();
    assert_eq!(row["outcome"], "cancelled");
    assert_eq!(row["reason"], "cancelled by a client: too slow");
    bench.call(Method::POST, &path).await.assert_error(409, "conflict", "has already ended");
    let none = bench.call(Method::POST, "/v1/jobs/a/executions/77-0/cancel").await;
    none.assert_error(404, "not_found", "77-0");
}

#[tokio::test]
async fn pauses_are_those_of_the_cluster_a_label_or_a_job() {
    let bench = Bench::start().await;
    bench.put("a", json!({"metadata": {"team": "ops"}})).await;
    for query in ["", "?label=team%3Dops", "?job=a"] {
        let paused = |path: &str| format!("/v1/{path}{query}");
        assert_eq!(bench.get(&paused("pause")).await.json(), json!({"paused": false}));
        let pause = bench.call(Method::POST, &paused("pause")).await;
        let answer = match query.starts_with("?label") {
            true => json!({"paused": true, "matching_jobs": 1}),
            false => json!({"paused": true}),
        };
        assert_eq!((pause.status, pause.json()), (StatusCode::OK, answer));
        assert_eq!(bench.get(&paused("pause")).await.json(), json!({"paused": true}));
        assert_eq!(bench.get("/v1/jobs/a").await.json()["paused"], true);
        assert_eq!(bench.get("/v1/pauses").await.json().as_array().unwrap().len(), 1);
        let refused = bench.call(Method::POST, "/v1/jobs/a/run").await;
        refused.assert_error(409, "skipped", "paused at");
        let resumed = bench.call(Method::POST, &paused("unpause")).await;
        assert_eq!(resumed.json(), json!({"paused": false}));
        let again = bench.call(Method::POST, &paused("unpause")).await.json();
        assert_eq!(again["paused"], false);
        assert_eq!(again["warning"].is_string(), query.starts_with("?label"), "{again}");
    }
    bench.call(Method::POST, "/v1/pause?job=b").await.assert_error(404, "not_found", "job");
    bench.call(Method::POST, "/v1/pause?job=a&label=b").await.assert_error(
        400,
        "invalid_request",
        "not both",
    );
}

#[tokio::test]
async fn limits_and_calendars_are_set_listed_and_removed() {
    let bench = Bench::start().await;
    bench.put("a", json!({"metadata": {"db": ""}})).await;
    assert_eq!(bench.set("/v1/limits/db", json!({"max": 2})).await.status, StatusCode::OK);
    bench.started("a").await;
    let limits = bench.get("/v1/limits").await.json();
    assert_eq!(limits, json!([{"label": "db", "max": 2, "running": 1}]));
    assert_eq!(bench.delete("/v1/limits/db").await.status, StatusCode::OK);
    assert_eq!(bench.get("/v1/limits").await.json(), json!([]));
    let days = json!({"days": ["2026-12-24..2027-01-06", "05-01", "sunday"]});
    let stored = bench.set("/v1/calendars/feast", days).await.json();
    assert_eq!(stored["days"], json!(["2026-12-24..2027-01-06", "05-01", "SUN"]));
    let wrong = bench.set("/v1/calendars/feast", json!({"days": ["tomorrow"]})).await;
    wrong.assert_error(400, "invalid_request", "\"tomorrow\" is not a valid day");
    bench.put("b", json!({"calendar": "feast"})).await;
    bench.delete("/v1/calendars/feast").await.assert_error(409, "conflict", "jobs use this");
    let mut body = job("c");
    body["calendars"] = json!(["none"]);
    let refused = bench.post("/v1/jobs", body.to_string()).await;
    refused.assert_error(404, "not_found", "calendar \"none\" does not exist");
    let misfire = json!({"misfire": "latest", "misfire_grace": "10m0s"});
    assert_eq!(bench.set("/v1/misfire", misfire.clone()).await.json(), misfire);
    assert_eq!(bench.get("/v1/misfire").await.json(), misfire);
}

#[tokio::test]
async fn events_are_streamed_and_missed_ones_are_sent_again() {
    let bench = Bench::start().await;
    let mut stream = bench.request(Method::GET, "/v1/events").send().await.unwrap();
    assert_eq!(stream.headers()["content-type"], "text/event-stream");
    bench.feed.publish(Event::Launching(ExecutionId::default()));
    bench.feed.publish(Event::MemberDown { name: node_name() });
    let first = String::from_utf8(stream.chunk().await.unwrap().unwrap().to_vec()).unwrap();
    assert!(first.contains("event: member\n"), "{first}");
    assert!(first.contains(r#""member":"alpha""#), "{first}");
    let id = first.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
    drop(stream);
    bench.feed.publish(Event::DiskFree);
    let request = bench.request(Method::GET, "/v1/events").header("last-event-id", id);
    let missed = request.send().await.unwrap().chunk().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&missed).contains("the disk has space again"));
    let request = bench.request(Method::GET, "/v1/events").header("last-event-id", "7-1");
    let gap = request.send().await.unwrap().chunk().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&gap).contains("event: gap"), "it is another process");
}

#[tokio::test]
async fn a_saved_list_of_jobs_is_restored_with_parents_first_and_counters() {
    let bench = Bench::start().await;
    bench.apply_level();
    let saved = json!([
        { "name": "leaf", "parent_job": "root", "executor": "shell",
          "executor_config": { "command": "date" }, "success_count": 7, "error_count": 2,
          "last_success": "2026-12-01T02:00:00Z", "last_error": null, "status": "success",
          "dependent_jobs": null, "next": "0001-01-01T00:00:00Z", "id": "leaf" },
        job("root"),
    ]);
    let form = format!(
        "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"jobs.json\"\r\n\r\n\
         {saved}\r\n--x--\r\n"
    );
    let request = bench.request(Method::POST, "/v1/restore").body(form);
    let request = request.header("content-type", "multipart/form-data; boundary=x");
    let restored = bench.send(request).await;
    assert_eq!(restored.status, StatusCode::OK, "{}", restored.text);
    let results: Vec<String> = serde_json::from_str(restored.json().as_str().unwrap()).unwrap();
    assert_eq!(results, ["success create root", "success create leaf"]);
    let leaf = bench.get("/v1/jobs/leaf").await.json();
    assert_eq!((&leaf["success_count"], &leaf["error_count"]), (&json!(7), &json!(2)));
    assert_eq!(leaf["last_success"], "2026-12-01T02:00:00Z");
    // The same list as the whole body. Counts since then are kept.
    bench.ran("root", Outcome::Succeeded, "").await;
    let list = bench.get("/v1/jobs").await.text;
    assert_eq!(bench.post("/v1/restore", list).await.status, StatusCode::OK);
    assert_eq!(bench.get("/v1/jobs/root").await.json()["success_count"], 1);
    let writes = bench.fake.writes();
    let circle = json!([
        { "name": "a", "parent_job": "b", "executor": "shell",
          "executor_config": { "command": "x" } },
        { "name": "b", "parent_job": "a", "executor": "shell",
          "executor_config": { "command": "x" } },
    ]);
    let refused = bench.post("/v1/restore", circle.to_string()).await;
    refused.assert_error(400, "invalid_job", "circular dependency between the jobs a, b");
    let missing = json!([{ "name": "a", "parent_job": "x", "executor": "shell",
        "executor_config": { "command": "x" } }]);
    let refused = bench.post("/v1/restore", missing.to_string()).await;
    refused.assert_error(400, "invalid_job", "job a: specified parent job not found: x");
    let wrong = json!([job("a"), { "name": "b", "schedule": "soon" }]).to_string();
    bench.post("/v1/restore?strict", wrong).await.assert_error(400, "invalid_job", "job 2 (b)");
    assert_eq!(bench.fake.writes(), writes);
}

#[tokio::test]
async fn the_executions_of_a_job_are_dropped_and_its_status_stays() {
    let bench = Bench::start().await;
    bench.put("foo", json!({})).await;
    bench.put("foobar", json!({})).await;
    bench.ran("foo", Outcome::Failed, "").await;
    bench.ran("foobar", Outcome::Succeeded, "").await;
    let job = bench.delete("/v1/jobs/foo/executions").await.json();
    assert_eq!((&job["error_count"], &job["last_error"]), (&json!(0), &Value::Null));
    assert_eq!(job["status"], "failed");
    assert_eq!(bench.get("/v1/jobs/foo/executions").await.json(), json!([]));
    assert_eq!(bench.get("/v1/jobs/foobar/executions").await.json().as_array().unwrap().len(), 1);
    bench.delete("/v1/jobs/none/executions").await.assert_error(404, "not_found", "none");
}
