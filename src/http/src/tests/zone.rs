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
