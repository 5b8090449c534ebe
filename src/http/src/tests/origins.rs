//! Tests of calls from web pages of this and other origins.

use super::*;

#[tokio::test]
async fn pages_of_other_origins_may_read_and_nothing_else() {
    let bench = Bench::start().await;
    let from = async |method: Method, name: &str, value: &str| {
        let request = bench.request(method, "/v1/jobs").header(name, value);
        bench.send(request.body(job("a").to_string())).await
    };
    let read = from(Method::GET, "origin", "https://elsewhere.example").await;
    assert_eq!(read.header("access-control-allow-origin"), "*");
    for (name, value) in [
        ("origin", "https://elsewhere.example"),
        ("origin", "null"),
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
    ] {
        let write = from(Method::POST, name, value).await;
        write.assert_error(403, "cross_origin", "another origin");
    }
    assert_eq!(bench.fake.writes(), 0);
    for (name, value) in [("origin", bench.url.as_str()), ("sec-fetch-site", "same-origin")] {
        assert_eq!(from(Method::POST, name, value).await.status, StatusCode::CREATED);
    }
    let preflight = bench.call(Method::OPTIONS, "/v1/jobs").await;
    assert_eq!(preflight.status, StatusCode::NO_CONTENT);
    assert_eq!(preflight.header("access-control-allow-methods"), "GET, HEAD");
}

#[tokio::test]
async fn pages_of_a_listed_origin_may_do_everything() {
    let bench = Bench::start().await;
    let request = |method, origin| {
        let request = bench.request(method, "/v1/jobs").header("origin", origin);
        request.header("host", "127.0.0.1:8080").header("sec-fetch-site", "cross-site")
    };
    let stored = request(Method::POST, "https://cron.example").body(job("a").to_string());
    assert_eq!(bench.send(stored).await.status, StatusCode::CREATED);
    for (origin, methods) in [
        ("https://cron.example", "GET, HEAD, POST, PUT, PATCH, DELETE"),
        ("https://cron.example.elsewhere", "GET, HEAD"),
    ] {
        let preflight = request(Method::OPTIONS, origin);
        let preflight = preflight.header("access-control-request-method", "POST");
        let answer = bench.send(preflight).await;
        assert_eq!(answer.header("access-control-allow-methods"), methods, "{origin}");
    }
    let other = request(Method::POST, "http://cron.example").body(job("b").to_string());
    bench.send(other).await.assert_error(403, "cross_origin", "http-origins");
}
