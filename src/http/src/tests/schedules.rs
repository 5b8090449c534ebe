//! Tests of the calls for schedules.

use super::*;

#[tokio::test]
async fn job_explains_why_it_ran_or_did_not() {
    let bench = Bench::start().await;
    bench.put("a", json!({"schedule": "0 0 2 * * *", "concurrency": "forbid"})).await;
    let id = bench.ran("a", Outcome::Failed, "").await;
    let row = bench.get(&format!("/v1/jobs/a/executions/{id}")).await.json();
    let at = row["due"].as_str().unwrap();
    let ran = bench.get(&format!("/v1/jobs/a/explain?at={at}")).await.json();
    let said = ran["answer"].as_str().unwrap();
    assert!(said.starts_with("it ran on alpha manually, and failed"), "{ran}");
    assert_eq!(ran["executions"][0]["id"], row["id"]);
    let answer = async |at: &str| {
        let explained = bench.get(&format!("/v1/jobs/a/explain?at={at}")).await.json();
        (explained["due"] == true, explained["answer"].as_str().unwrap().to_owned())
    };
    let (due, text) = answer("2089-05-01T01:00:00Z").await;
    assert!(!due && text.contains("due next at 2089-05-01T02:00:00Z"), "{text}");
    assert_eq!(answer("2089-05-01T02:00").await, (true, "it will be due at that time".to_owned()));
    bench
        .send(bench.request(Method::PUT, "/v1/calendars/feast").body(r#"{"days":["05-01"]}"#))
        .await;
    bench.put("a", json!({"schedule": "0 0 2 * * *", "calendar": "feast"})).await;
    let (due, text) = answer("2099-05-01T02:00:00Z").await;
    assert!(!due && text.ends_with("of the calendar feast"), "{text}");
    bench.call(Method::POST, "/v1/pause?reason=move").await;
    let (_, text) = answer("2099-05-02T02:00:00Z").await;
    assert!(text.starts_with("it does not run: the cluster was paused"), "{text}");
    bench.put("c", json!({"parent_job": "a"})).await;
    let explained = bench.get("/v1/jobs/c/explain?at=2099-05-02T02:00:00Z").await.json();
    assert_eq!(explained["answer"], "it has no schedule: it runs after a (success)");
    bench.get("/v1/jobs/a/explain?at=noon").await.assert_error(400, "invalid_request", "noon");
    bench.get("/v1/jobs/b/explain").await.assert_error(404, "not_found", "b");
}

#[tokio::test]
async fn the_forecast_lists_what_is_due_and_how_far_it_goes() {
    let bench = Bench::start().await;
    bench.put("hourly", json!({"schedule": "0 0 * * * *"})).await;
    bench.put("night", json!({"schedule": "0 30 2 * * *", "timezone": "Europe/Berlin"})).await;
    let path = "/v1/forecast?from=2099-03-28T23:00:00Z&to=2099-03-29T03:00:00Z";
    let forecast = bench.get(path).await.json();
    let due = forecast["due"].as_array().unwrap();
    let of = |job: &str| due.iter().filter(|due| due["job"] == job).count();
    assert_eq!((of("hourly"), of("night")), (5, 1));
    let skipped = due.iter().find(|due| due["job"] == "night").unwrap();
    assert_eq!(skipped["note"], "the clock skips 02:30:00");
    assert_eq!(skipped["due"], "2099-03-29T01:00:00Z");
    let cut = bench.get(&format!("{path}&limit=2")).await.json();
    assert_eq!(cut["due"].as_array().unwrap().len(), 2);
    assert_eq!(cut["to"], "2099-03-29T00:59:59.999999Z");
    let wrong = bench.get("/v1/forecast?from=2099-03-28&to=2098-01-01T00:00Z").await;
    wrong.assert_error(400, "invalid_request", "from");
}

#[tokio::test]
async fn a_schedule_is_explained_before_it_is_stored() {
    let bench = Bench::start().await;
    let path = "/v1/schedule?schedule=30+2+*+*+MON-FRI&timezone=Europe/Vienna";
    let explained = bench.get(path).await.json();
    assert_eq!(explained["description"], "at 02:30 every weekday, Europe/Vienna");
    assert_eq!(explained["next"].as_array().unwrap().len(), 10);
    let wrong = bench.get("/v1/schedule?schedule=soon").await;
    wrong.assert_error(400, "invalid_request", "can't parse job schedule");
    bench.get("/v1/schedule").await.assert_error(
        400,
        "invalid_request",
        "the parameter schedule is missing",
    );
}
