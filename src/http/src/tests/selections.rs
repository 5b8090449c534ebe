//! Tests that no empty value and no partial change widens a right, or drops the rest in silence.

use cronclave_net::trust::Vault;
use cronclave_scheduler::state::level::Level;

use super::*;

impl Bench {
    async fn with_vault() -> Self {
        let config = HttpConfig { vault: Some(Vault::draw()), ..HttpConfig::new(node_name()) };
        let bench = Self::start_with(config).await;
        bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
        bench
    }

    async fn save(&self, path: &str, body: Value) -> Answer {
        self.send(self.request(Method::PUT, path).body(body.to_string())).await
    }

    /// Returns the errors and the warnings of the plan for a file.
    async fn remarks(&self, yaml: &str) -> [String; 2] {
        let request = self.request(Method::POST, "/v1/plan?days=0").body(yaml.to_owned());
        let plan = self.send(request.header("content-type", "application/yaml")).await.json();
        ["errors", "warnings"].map(|key| {
            let all = plan[key].as_array().unwrap_or_else(|| panic!("{plan}"));
            all.iter().filter_map(|it| it["text"].as_str()).collect()
        })
    }
}

#[tokio::test]
async fn secret_keeps_its_jobs_until_the_body_has_others() {
    let bench = Bench::with_vault().await;
    for (body, jobs) in [
        (json!({ "value": "a", "jobs": ["data-*, db"] }), json!(["data-*", "db"])),
        (json!({ "value": "b" }), json!(["data-*", "db"])),
        (json!({ "value": "c", "jobs": [] }), json!([])),
    ] {
        assert_eq!(bench.save("/v1/secrets/db", body).await.json()["jobs"], jobs);
        assert_eq!(bench.get("/v1/secrets").await.json()[0]["jobs"], jobs);
    }
}

#[tokio::test]
async fn role_keeps_each_list_that_the_body_leaves_out() {
    let bench = Bench::with_vault().await;
    for (body, right) in [
        (json!({ "rank": "viewer", "jobs": ["web-*"] }), json!([["web-*"], []])),
        (json!({ "rank": "editor" }), json!([["web-*"], []])),
        (json!({ "rank": "editor", "labels": ["a"] }), json!([["web-*"], ["a"]])),
        (json!({ "rank": "editor", "jobs": [] }), json!([[], ["a"]])),
    ] {
        let role = bench.save("/v1/roles/web", body).await.json();
        assert_eq!(json!([role["jobs"], role["labels"]]), right);
    }
}

#[tokio::test]
async fn blank_or_misspelt_selection_is_refused() {
    let bench = Bench::with_vault().await;
    let writes = bench.fake.writes();
    for path in ["/v1/secrets/a", "/v1/roles/a", "/v1/notifications/a"] {
        for (key, value, text) in [
            ("jobs", json!([" "]), "jobs has only empty entries"),
            ("jobs", Value::Null, "jobs has no value"),
            ("job", json!(["a"]), "unknown field job"),
            ("Labels", json!(["a"]), "unknown field Labels"),
        ] {
            let body = json!({ "value": "a", "rank": "editor", "channel": "mail", key: value });
            bench.save(path, body).await.assert_error(400, "invalid_request", text);
        }
    }
    for query in ["pause?job=", "unpause?label=", "pause?jobs=a", "pause?label=a&label=b"] {
        let answer = bench.call(Method::POST, &format!("/v1/{query}")).await;
        answer.assert_error(400, "invalid_request", "one job or one label");
    }
    let answer = bench.save("/v1/misfire", json!({ "grace": "1h" })).await;
    answer.assert_error(400, "invalid_request", "expected only the keys");
    assert_eq!(bench.fake.writes(), writes);
}

#[tokio::test]
async fn empty_list_in_a_file_never_widens_a_role() {
    let bench = Bench::with_vault().await;
    bench.save("/v1/roles/web", json!({ "rank": "editor", "jobs": ["web-*"] })).await;
    bench.save("/v1/roles/all", json!({ "rank": "editor" })).await;
    for (name, lists, error, warning) in [
        ("web", "jobs: ", "jobs is empty", ""),
        ("web", "jobs: [], labels: [a]", "jobs is empty", ""),
        ("new", "jobs: []", "jobs is empty", ""),
        ("new", "jobs: [a], labels: [~]", "labels is empty", ""),
        ("new", "jobs: ''", "only empty entries", ""),
        ("new", "jobs: [a], JOBS: [b]", "comes twice", ""),
        ("new", "jobs: [a], labels: []", "", "no job has a name like a"),
        ("all", "jobs: []", "", "jobs is empty"),
        ("web", "", "", "all jobs from now on"),
    ] {
        let file = format!("roles: [{{name: {name}, rank: editor, {lists}}}]");
        for (found, part) in bench.remarks(&file).await.iter().zip([error, warning]) {
            assert!(found.contains(part) && found.is_empty() == part.is_empty(), "{file}: {found}");
        }
    }
}

#[tokio::test]
async fn plan_warns_of_other_empty_lists_and_of_the_text() {
    let bench = Bench::with_vault().await;
    bench.put("a", json!({ "tags": { "role": "web" } })).await;
    let job = "jobs:\n- name: a\n  schedule: '@daily'\n  executor: shell\n  executor_config:";
    for (file, part) in [
        ("notifications: [{name: a, channel: mail, jobs: }]".to_owned(), "jobs is empty"),
        ("notifications: [{name: a, channel: mail, on: []}]".to_owned(), "default events"),
        ("misfire: {misfire_max: 0}".to_owned(), "counts as not set"),
        ("calendars: [{name: a, days: }]".to_owned(), "has no days"),
        (format!("{job} {{command: a}}\n  tags:\n"), "on all nodes"),
        (format!("{job} {{command: a}}\n  Schedule: '@hourly'\n"), "comes twice"),
        (format!("{job}\n    command: a #1\n"), "line 6:5: the value ends before"),
    ] {
        let [errors, warnings] = bench.remarks(&file).await;
        assert!(errors.is_empty() && warnings.contains(part), "{file}: {errors} {warnings}");
    }
}

#[tokio::test]
async fn replaced_rule_and_patched_job_name_what_they_lose() {
    let bench = Bench::with_vault().await;
    let rule = json!({
        "channel": "mail", "on": ["late"], "jobs": ["a"], "gap": "5m",
        "settings": { "subject": "b" },
    });
    for _ in 0..2 {
        assert_eq!(
            bench.save("/v1/notifications/a", rule.clone()).await.json().get("warning"),
            None
        );
    }
    let saved = bench.save("/v1/notifications/a", json!({ "channel": "mail" })).await.json();
    assert!(saved["warning"].as_str().unwrap().contains("on, jobs, gap, subject"), "{saved}");

    let config = json!({ "command": "date", "cwd": "/" });
    bench.put("a", json!({ "retries": 2, "disabled": true, "executor_config": config })).await;
    let mut body = job("a");
    body["disabled"] = json!(false);
    let request = bench.request(Method::PATCH, "/v1/jobs/a").body(body.to_string());
    let saved = bench.send(request).await.json();
    let warning = saved["warnings"][0].as_str().unwrap();
    assert!(warning.ends_with("lost executor_config.cwd, retries"), "{warning}");
}
