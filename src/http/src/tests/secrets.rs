//! Tests of the calls for secrets.

use cronclave_net::trust::Vault;
use cronclave_scheduler::state::level::Level;

use super::*;

#[tokio::test]
async fn a_secret_is_kept_sealed_and_never_shown() {
    let vault = Vault::draw();
    let config = HttpConfig { vault: Some(vault.clone()), ..HttpConfig::new(node_name()) };
    let bench = Bench::start_with(config).await;
    bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
    let put = |name: &str, body: Value| {
        let request = bench.request(Method::PUT, &format!("/v1/secrets/{name}"));
        bench.send(request.body(body.to_string()))
    };
    let set = put("db.main", json!({ "value": "hunter2", "jobs": ["web-*"] })).await;
    assert_eq!(set.status, StatusCode::OK, "{}", set.text);
    let list = bench.get("/v1/secrets").await;
    assert_eq!(list.json()[0]["name"], "db.main");
    assert_eq!(list.json()[0]["jobs"], json!(["web-*"]));
    let backup = bench.get("/v1/backup").await;
    assert!(![&set, &list, &backup].iter().any(|answer| answer.text.contains("hunter2")));
    let sealed_for = |job: &str| {
        let texts = ["P=${secret:db.main}"].into_iter();
        bench.fake.lock().jobs.secrets_for(&JobName::new(job).unwrap(), texts)
    };
    assert_eq!(vault.open("db.main", &sealed_for("web-a")["db.main"]).unwrap(), "hunter2");
    assert!(sealed_for("other").is_empty());

    // A backup restores the secret on nodes with the same key.
    let gone = bench.call(Method::DELETE, "/v1/secrets/db.main").await;
    assert_eq!(gone.status, StatusCode::OK);
    assert!(sealed_for("web-a").is_empty());
    assert_eq!(bench.call(Method::DELETE, "/v1/secrets/db.main").await.status, 404);
    let restored = bench.post("/v1/restore", backup.text).await;
    assert_eq!(restored.status, StatusCode::OK, "{}", restored.text);
    assert_eq!(vault.open("db.main", &sealed_for("web-a")["db.main"]).unwrap(), "hunter2");

    for (name, body) in [("a%20b", json!({ "value": "a" })), ("a", json!({ "value": "" }))] {
        put(name, body).await.assert_error(400, "invalid_request", "expected 1 to ");
    }
}

#[tokio::test]
async fn without_a_key_in_common_there_is_no_secret() {
    let bench = Bench::start().await;
    let request = bench.request(Method::PUT, "/v1/secrets/a").body("{\"value\":\"b\"}");
    bench.send(request).await.assert_error(409, "conflict", "set encrypt");
}
