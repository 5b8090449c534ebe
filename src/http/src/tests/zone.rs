//! Tests of the calls for the default time zone.

use super::*;

#[tokio::test]
async fn the_clusters_time_zone_is_shown_and_changed() {
    let bench = Bench::start().await;
    assert_eq!(bench.get("/v1/timezone").await.json()["timezone"], "UTC");
    let put = |zone: &str| {
        let body = json!({ "timezone": zone }).to_string();
        bench.send(bench.request(Method::PUT, "/v1/timezone").body(body))
    };
    assert_eq!(put("Europe/Berlin").await.status, StatusCode::OK);
    assert_eq!(bench.get("/v1/timezone").await.json()["timezone"], "Europe/Berlin");
    put("Mars/Base").await.assert_error(400, "invalid_request", "Mars/Base");
    put("").await.assert_error(400, "invalid_request", "");
    assert_eq!(bench.fake.writes(), 1);
}

#[tokio::test]
async fn paused_jobs_have_the_same_next_times_everywhere_after_a_change_of_the_zone() {
    let bench = Bench::start().await;
    bench.apply_level();
    // On no day of the year are these in the order of their names.
    for (name, month) in [("a", 1), ("b", 9), ("c", 5)] {
        bench.put(name, json!({ "schedule": format!("0 0 9 1 {month} *") })).await;
        bench.call(Method::POST, &format!("/v1/pause?job={name}")).await;
    }
    bench.change(Method::PUT, "/v1/timezone", json!({ "timezone": "Asia/Tokyo" })).await;
    let list = bench.get("/v1/jobs?_sort=next").await.json();
    let times = list.as_array().unwrap().iter().map(|job| job["next"].as_str().unwrap());
    let times: Vec<&str> = times.collect();
    assert!(times.len() == 3 && times.is_sorted(), "{times:?}");
    let page = bench.get("/nodes/alpha").await.text;
    let places: Vec<_> = times.iter().map(|time| page.find(&time[..19])).collect();
    assert!(places[0].is_some() && places.is_sorted(), "{times:?}: {page}");
    let explained = bench.get("/v1/jobs/a/explain").await.text;
    assert!(explained.contains("paused"), "{explained}");
    let shown = bench.get("/v1/jobs/a").await.json();
    let cleared = bench.call(Method::DELETE, "/v1/jobs/a/executions").await.json();
    assert_eq!((&cleared["next"], &cleared["paused"]), (&shown["next"], &json!(true)));
}

#[tokio::test]
async fn explain_names_no_next_time_on_a_holiday_or_after_the_end_of_the_job() {
    let bench = Bench::start().await;
    bench.apply_level();
    bench.change(Method::PUT, "/v1/calendars/holidays", json!({ "days": ["12-25"] })).await;
    let end = "2089-12-27T00:00:00Z";
    let job = json!({ "schedule": "0 0 2 * * *", "calendars": ["holidays"], "expires_at": end });
    bench.put("a", job).await;
    for (day, expected) in [(24, "due next at 2089-12-26T02:00:00Z"), (26, "never due again")] {
        let path = format!("/v1/jobs/a/explain?at=2089-12-{day}T12:00:00Z");
        let text = bench.get(&path).await.text;
        assert!(text.contains(expected), "{text}");
    }
}
