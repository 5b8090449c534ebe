//! What the comparison does not show: the filter `?team=`, and roles by name or label.

use serde_json::{Value, json};

use super::plan::{ROOT, job, with_two_teams};
use super::world::World;

async fn call(world: &mut World, token: &str, line: &str, body: &Value) -> (u16, String) {
    let call = line.split_once(' ').expect("a method and a path");
    let answer = world.call(token, call, &body.to_string()).await;
    (answer.status, answer.body)
}

async fn get(world: &mut World, token: &str, target: &str) -> (u16, String) {
    call(world, token, &format!("GET {target}"), &Value::Null).await
}

#[tokio::test]
async fn the_filter_shows_what_a_member_sees() {
    let world = &mut with_two_teams().await;
    for path in ["jobs", "busy", "members", "problems", "stats", "audit", "report", "export"] {
        let filtered = get(world, ROOT, &format!("/v1/{path}?team=web")).await;
        assert_eq!(filtered.0, 200, "{path}");
        assert_eq!(filtered, get(world, "web/admin", &format!("/v1/{path}")).await, "{path}");
        assert_ne!(filtered, get(world, ROOT, &format!("/v1/{path}")).await, "{path}");
    }
    assert_eq!(get(world, "two", "/v1/jobs?team=shop").await, (200, "[]".to_owned()));
    assert_eq!(get(world, "two", "/v1/jobs?team=data").await.0, 404);
    assert_eq!(get(world, ROOT, "/v1/jobs?team=none").await.0, 404);
    // It is an admin only in the other team.
    assert!(!get(world, "two", "/v1/audit").await.1.contains("web-"));
    let without = get(world, "", "/health?verbose").await;
    assert_eq!(get(world, "", "/health?verbose&team=none").await, without);
}

#[tokio::test]
async fn a_role_by_label_reads_only_the_versions_that_it_covers() {
    let world = &mut with_two_teams().await;
    let role = json!({ "rank": "admin", "labels": ["ours"] });
    assert_eq!(call(world, ROOT, "PUT /v1/roles/ours", &role).await.0, 200);
    let token = json!({ "name": "ours", "role": "ours" });
    let made: Value =
        serde_json::from_str(&call(world, ROOT, "POST /v1/tokens", &token).await.1).unwrap();
    let token = made["token"].as_str().unwrap();
    for (command, label) in
        [("echo before", "theirs"), ("echo own", "ours"), ("echo later", "theirs")]
    {
        let job = job("moved", command, "shared", &json!({ "metadata": { label: "x" } }));
        assert_eq!(call(world, ROOT, "POST /v1/jobs", &job).await.0, 201);
    }
    assert_eq!(call(world, ROOT, "DELETE /v1/jobs/moved", &Value::Null).await.0, 200);
    for target in ["/v1/jobs/moved/versions", "/jobs/moved/versions", "/v1/audit"] {
        let (_, text) = get(world, token, target).await;
        let has = ["echo own", "echo before", "echo later", "apple"].map(|it| text.contains(it));
        assert_eq!(has, [true, false, false, false], "{target}: {text}");
    }
    assert_eq!(get(world, token, "/v1/jobs/web-gone/versions").await, (200, "[]".to_owned()));
    for line in ["POST /v1/leave", "POST /v1/leader", "POST /v1/members/n1/remove?force"] {
        assert_eq!(call(world, token, line, &Value::Null).await.0, 403, "{line}");
    }
    assert_eq!(get(world, token, "/debug/vars").await.0, 200);
}
