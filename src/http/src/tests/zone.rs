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
}
