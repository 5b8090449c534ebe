//! A job that another system starts by its webhook, in a cluster that requires tokens.

use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, plain_client, wait};

#[test]
fn delivery_starts_one_run_with_the_listed_fields_and_nothing_else() {
    let cluster = Cluster::start_with(1, 0, &["--encrypt", "kPpdjphiipNSsjd4QHWbkA=="]);
    let secret = json!({ "value": "s3cret-of-the-hook" }).to_string().into_bytes();
    assert!(cluster.call(0, Method::PUT, "/v1/secrets/deploy", secret).unwrap().status < 300);
    cluster.put_job(
        0,
        &json!({
            "name": "deploy", "schedule": "@manually", "executor": "shell",
            "executor_config": { "command": "echo ${param:commit} ${param:force}" },
            "params": { "commit": { "pattern": "[0-9a-f]+" }, "force": false },
            "hook": { "token": { "header": "X-Gitlab-Token", "secret": "deploy" }, "per_minute": 2,
                      "only": { "/ref": "main" }, "params": { "commit": "/after" } },
        }),
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let send = |job: &str, token: &str, id: &str, body: Value| {
        let request =
            plain_client().build().unwrap().post(cluster.url(0, &format!("/v1/hooks/{job}")));
        let request = request.header("X-Gitlab-Token", token).header("Idempotency-Key", id);
        runtime.block_on(async {
            let answer = request.body(body.to_string()).send().await.unwrap();
            (answer.status().as_u16(), answer.text().await.unwrap())
        })
    };
    let push = |commit: &str| json!({ "ref": "main", "after": commit, "force": true });
    let good = |id: &str, body: Value| send("deploy", "s3cret-of-the-hook", id, body);
    let wrong = send("deploy", "guess", "1", push("abc"));
    assert_eq!((wrong.0, &wrong), (404, &send("other", "guess", "1", push("abc"))));
    assert_eq!(good("1", json!({ "ref": "draft" })).0, 204);
    assert_eq!(good("1", push("abc; id")).0, 400);
    let (status, first) = good("1", push("abc"));
    assert_eq!((status, good("1", push("abc"))), (202, (200, first)));
    assert_eq!([good("", push("def")).0, good("", push("def")).0], [202, 429]);
    wait("both runs", || {
        let all = cluster.get(0, "/v1/jobs/deploy/executions")?.json();
        let outputs: Vec<&Value> = all.as_array()?.iter().map(|it| &it["output"]).collect();
        (outputs == ["def false\n", "abc false\n"]).then_some(())
    });
}

#[test]
fn github_and_gitlab_work_with_their_defaults() {
    let cluster = Cluster::start_with(1, 0, &["--encrypt", "kPpdjphiipNSsjd4QHWbkA=="]);
    let secret = json!({ "value": "s3cret-of-the-hook" }).to_string().into_bytes();
    assert!(cluster.call(0, Method::PUT, "/v1/secrets/deploy", secret).unwrap().status < 300);
    let save = |proof: &str, only: Value| {
        let job = json!({
            "name": "deploy", "schedule": "@manually", "executor": "shell",
            "executor_config": { "command": "true" }, "params": { "text": { "of": ["a b+c"] } },
            "hook": { proof: { "secret": "deploy" }, "only": only, "params": { "text": "/t" } },
        });
        cluster.put_job(0, &job);
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = plain_client().pool_max_idle_per_host(0).build().unwrap();
    let send = |headers: &[(&str, &str)], body: &'static str| {
        let request = client.post(cluster.url(0, "/v1/hooks/deploy")).body(body);
        let request = headers.iter().fold(request, |it, (name, text)| it.header(*name, *text));
        runtime.block_on(async {
            let answer = request.send().await.unwrap();
            (answer.status().as_u16(), answer.text().await.unwrap())
        })
    };
    let github = |event, id| {
        let sum = "sha256=405c31ee2f68d9236519dc011bfeabf5608ad699061dd44880fb8cf6b70f756a";
        let headers =
            [("X-GitHub-Event", event), ("X-GitHub-Delivery", id), ("X-Hub-Signature-256", sum)];
        send(&headers, "payload=%7B%22t%22%3A%22a+b%2Bc%22%7D").0
    };
    save("signature", json!({}));
    assert_eq!([github("ping", "1"), github("push", "2"), github("push", "2")], [204, 202, 200]);
    save("signature", json!({ "x-github-event": ["Release", "ping"] }));
    assert_eq!([github("push", "3"), github("release", "4"), github("ping", "5")], [204, 202, 202]);

    save("token", json!({ "X-Gitlab-Event": "Push Hook" }));
    let gitlab =
        |token, event, body| send(&[("X-Gitlab-Token", token), ("X-Gitlab-Event", event)], body);
    let (token, good) = ("s3cret-of-the-hook", r#"{"t":"a b+c"}"#);
    assert_eq!(gitlab("guess", "Push Hook", good).0, 404);
    assert_eq!(
        [gitlab(token, "Note Hook", good).0, gitlab(token, "Push Hook", good).0],
        [204, 202]
    );
    cluster.post(0, "/v1/jobs/deploy/toggle", "").unwrap();
    for (body, part) in [("{}", "is required"), (good, "disabled")] {
        let (status, text) = gitlab(token, "Push Hook", body);
        assert!(status == 200 && text.contains(part), "{status} {text}");
    }
    assert_eq!(wait("the runs", || cluster.rows(0, "deploy")).len(), 4);
}
