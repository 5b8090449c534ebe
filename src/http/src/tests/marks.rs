//! Tests of the roles that may mark work as done.

use super::access::Guarded;
use super::*;

#[tokio::test]
async fn mark_needs_the_role_of_each_approval_that_it_would_pass() {
    let server = Guarded::start().await;
    let post = async |role: &str, path: &str, body: Value| {
        server.call(Method::POST, path, &server.tokens[role], Some(body)).await
    };
    for (name, executor, config) in [
        ("web-asks", "approval", json!({ "role": "web" })),
        ("web-calls", "job", json!({ "job": "web-asks" })),
        ("web-nested", "job", json!({ "job": "web-calls" })),
        ("web-waits", "wait", json!({ "job": "web-asks" })),
    ] {
        let gate = json!({ "name": "gate", "executor": executor, "executor_config": config });
        let steps = json!([gate, { "name": "ship", "parents": ["gate"], "command": "date" }]);
        let job = json!({ "name": name, "schedule": "@daily", "steps": steps });
        let (status, answer) = post("admin", "/v1/jobs", job).await;
        assert!(status < 300, "{answer}");
        let note = json!({ "note": "by phone" });
        for (path, body, has_approval) in [
            ("done", json!({ "for": "2020-01-01", "note": "by phone" }), true),
            ("runs/1-0/steps/gate/done", note.clone(), executor != "approval"),
            ("runs/1-0/steps/ship/done", note, false),
        ] {
            let path = format!("/v1/jobs/{name}/{path}");
            for role in ["operator", "web", "admin"] {
                let (status, answer) = post(role, &path, body.clone()).await;
                let is_refused = has_approval && role == "operator";
                assert_eq!(status == 403, is_refused, "{role}, {path}: {answer}");
            }
        }
    }
}
