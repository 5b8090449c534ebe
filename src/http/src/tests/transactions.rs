//! Tests of renames, and of restores as changes with a plan and an undo.

use cronclave_net::trust::Vault;

use super::*;

impl Bench {
    async fn apply_body(&self, body: Value) -> Value {
        self.post("/v1/apply", body.to_string()).await.json()
    }

    async fn undo(&self) -> Value {
        let report = self.apply_body(json!({ "undo": "last" })).await;
        assert_eq!(report["saved"], true, "{report}");
        report
    }

    async fn executions_of(&self, job: &str) -> usize {
        self.get(&format!("/v1/jobs/{job}/executions")).await.json().as_array().unwrap().len()
    }

    /// Returns a cluster with `extract`, which has run, its child `load`, and a rule that names it.
    async fn with_workflow() -> Self {
        let bench = Self::start_with_vault(&Vault::draw()).await;
        bench.put("extract", json!({})).await;
        bench.ran("extract", Outcome::Succeeded, "done").await;
        bench.put("load", json!({ "parents": ["extract"] })).await;
        let rule =
            json!({ "channel": "webhook", "to": "http://127.0.0.1:9/", "jobs": ["extract"] });
        bench.change(Method::PUT, "/v1/notifications/ops", rule).await;
        bench
    }
}

fn job_with(name: &str, key: &str, value: Value) -> Value {
    let mut job = job(name);
    job[key] = value;
    job
}

#[tokio::test]
async fn renamed_job_keeps_everything_and_one_undo_gives_it_its_name_back() {
    let bench = Bench::with_workflow().await;
    bench.call(Method::POST, "/v1/pause?job=extract").await;
    let before = bench.get("/v1/export").await.json();
    let report = bench.apply_body(json!({ "rename": { "extract": "pull" } })).await;
    assert_eq!(report["changes"][0]["renamed_from"], "extract", "{report}");
    let job = bench.get("/v1/jobs/pull").await.json();
    assert_eq!((&job["success_count"], &job["paused"]), (&json!(1), &json!(true)));
    assert_eq!(job["dependent_jobs"], json!(["load"]));
    assert_eq!(bench.executions_of("pull").await, 1);
    assert_eq!(bench.get("/v1/notifications").await.json()[0]["jobs"], json!(["pull"]));
    bench.undo().await;
    assert_eq!(bench.get("/v1/export").await.json(), before);
    assert_eq!(bench.executions_of("extract").await, 1);
}

#[tokio::test]
async fn undo_of_a_rename_leaves_a_rule_that_had_the_new_name_before() {
    let bench = Bench::with_workflow().await;
    let rule = json!({ "channel": "webhook", "to": "http://127.0.0.1:9/", "jobs": ["pull"] });
    bench.change(Method::PUT, "/v1/notifications/later", rule).await;
    let before = bench.get("/v1/export").await.json();
    bench.apply_body(json!({ "rename": { "extract": "pull" } })).await;
    let report = bench.undo().await;
    assert_eq!(bench.get("/v1/export").await.json(), before);
    assert!(!report["changes"].to_string().contains("later"), "{report}");
}

#[tokio::test]
async fn undo_of_a_rename_and_a_pause_lists_no_new_pause() {
    let bench = Bench::with_workflow().await;
    let before = bench.get("/v1/export").await.json();
    let change = json!({ "rename": { "extract": "pull" }, "pauses": [{ "job": "pull" }] });
    assert_eq!(bench.apply_body(change).await["saved"], true);
    let report = bench.undo().await;
    assert_eq!(bench.get("/v1/export").await.json(), before);
    let pauses = report["changes"].as_array().unwrap().iter().filter(|it| it["kind"] == "pause");
    let actions: Vec<&Value> = pauses.map(|it| &it["action"]).collect();
    assert_eq!(actions, ["delete"], "{report}");
}

#[tokio::test]
async fn renamed_from_in_a_file_renames_once_and_prunes_nothing() {
    let bench = Bench::with_workflow().await;
    let mut pull = job_with("pull", "Renamed_From", json!(" extract "));
    pull["retries"] = json!(3);
    let mut load = job_with("load", "parents", json!(["pull"]));
    load["schedule"] = json!("@manually");
    let file = json!({ "jobs": [load, pull], "prune": ["jobs"] });
    let report = bench.apply_body(file.clone()).await;
    assert_eq!((&report["saved"], &report["warnings"]), (&json!(true), &json!([])), "{report}");
    assert_eq!(bench.get("/v1/jobs/pull").await.json()["retries"], 3);
    assert_eq!(bench.executions_of("pull").await, 1);
    assert_eq!(bench.apply_body(file).await["summary"], "no changes");
}

#[tokio::test]
async fn plan_names_the_history_and_the_rule_that_a_job_under_a_new_name_would_lose() {
    let bench = Bench::with_workflow().await;
    let jobs = [job("pull"), job_with("load", "parents", json!(["pull"]))];
    let file = json!({ "jobs": jobs, "prune": ["jobs"] });
    let warnings = bench.post("/v1/plan", file.to_string()).await.json()["warnings"].to_string();
    assert!(warnings.contains("write renamed_from: extract"), "{warnings}");
    assert!(warnings.contains("the notification rule ops names extract"), "{warnings}");
}

#[tokio::test]
async fn rename_to_a_taken_or_invalid_name_saves_nothing() {
    let bench = Bench::with_workflow().await;
    for (from, to, error) in [
        ("extract", "load", "another job has this name"),
        ("none", "other", "there is no job none"),
        ("extract", "A b", "illegal character"),
    ] {
        let report = bench.apply_body(json!({ "rename": { from: to } })).await;
        assert!(report["error"].as_str().unwrap().contains(error), "{report}");
    }
    assert_eq!(bench.get("/v1/jobs").await.names(), ["extract", "load"]);
}

#[tokio::test]
async fn renames_that_swap_or_share_a_name_save_nothing() {
    let bench = Bench::with_workflow().await;
    for (renames, error) in [
        ([("load", "extract"), ("extract", "load")], "cannot swap names"),
        ([("a", "load"), ("b", "load")], "load is already renamed to a"),
    ] {
        let jobs = renames.map(|(to, from)| job_with(to, "renamed_from", json!(from)));
        let report = bench.apply_body(json!({ "jobs": jobs })).await;
        assert!(report["error"].as_str().unwrap().contains(error), "{report}");
    }
    assert_eq!(bench.get("/v1/jobs").await.names(), ["extract", "load"]);
}

#[tokio::test]
async fn one_undo_takes_back_a_restore_with_its_secrets_and_tokens() {
    let vault = Vault::draw();
    let (old, new) = (Bench::start_with_vault(&vault).await, Bench::start_with_vault(&vault).await);
    old.put("a", json!({})).await;
    old.change(Method::PUT, "/v1/roles/web", json!({ "rank": "editor", "jobs": ["a"] })).await;
    old.change(Method::PUT, "/v1/secrets/db", json!({ "value": "hunter2" })).await;
    old.change(Method::POST, "/v1/tokens", json!({ "name": "ci", "role": "web" })).await;
    let backup = old.get("/v1/backup").await.text;
    let dry = new.restore("dry_run", &backup).await.json();
    assert_eq!(
        dry["plan"]["summary"].as_str().unwrap().split(';').next(),
        Some("4 to create, 0 to change, 0 to delete")
    );
    let before = new.get("/v1/export").await.json();
    assert!(new.restore("", &backup).await.json()["change"].is_string());
    new.undo().await;
    assert_eq!(new.get("/v1/export").await.json(), before);
    assert_eq!(new.get("/v1/tokens").await.json(), json!([]));
}

#[tokio::test]
async fn restore_keeps_a_secret_that_was_set_since_and_names_it() {
    let bench = Bench::start_with_vault(&Vault::draw()).await;
    bench.change(Method::PUT, "/v1/secrets/db", json!({ "value": "leaked" })).await;
    let backup = bench.get("/v1/backup").await.text;
    bench.change(Method::PUT, "/v1/secrets/db", json!({ "value": "new", "jobs": ["a"] })).await;
    assert_eq!(bench.restore("", &backup).await.json()["set_again"][0]["setting"], "secret db");
    assert_eq!(bench.get("/v1/secrets").await.json()[0]["jobs"], json!(["a"]));
}

#[tokio::test]
async fn restore_of_one_job_brings_its_pause_and_its_calendar_and_nothing_else() {
    let (old, new) = (Bench::start().await, Bench::start().await);
    [&old, &new].into_iter().for_each(Bench::apply_level);
    old.change(Method::PUT, "/v1/calendars/holidays", json!({ "days": ["12-25"] })).await;
    old.change(Method::PUT, "/v1/limits/db", json!({ "max": 2 })).await;
    old.put("a", json!({ "calendars": ["holidays"] })).await;
    old.put("b", json!({})).await;
    old.call(Method::POST, "/v1/pause?job=a").await;
    let backup = old.get("/v1/backup").await.text;
    new.restore("job=c", &backup).await.assert_error(404, "not_found", "no job c");
    new.restore("job=", &backup).await.assert_error(400, "invalid_request", "names of jobs");
    let report = new.restore("job=a&catch_up", &backup).await.json();
    assert_eq!(report["jobs"], json!([{ "job": "a", "result": "new" }]));
    assert_eq!(new.get("/v1/jobs/a").await.json()["paused"], true);
    assert_eq!(new.get("/v1/limits").await.json(), json!([]));
}

#[tokio::test]
async fn undo_of_a_deletion_brings_a_paused_job_back_paused() {
    let bench = Bench::with_workflow().await;
    bench.call(Method::POST, "/v1/pause?job=load").await;
    bench.call(Method::DELETE, "/v1/jobs/extract?cascade").await;
    bench.undo().await;
    assert_eq!(bench.get("/v1/jobs/load").await.json()["paused"], true);
}

#[tokio::test]
async fn undo_warns_of_a_newer_change_that_it_skips() {
    let bench = Bench::with_workflow().await;
    bench.change(Method::PUT, "/v1/secrets/db", json!({ "value": "hunter2" })).await;
    let is_warned = |report: Value| {
        let mut warnings = report["warnings"].as_array().into_iter().flatten();
        warnings.any(|it| it["name"] == "db" && it.to_string().contains("an older change"))
    };
    assert!(is_warned(bench.post("/v1/plan", r#"{ "undo": "last" }"#).await.json()));
    assert!(is_warned(bench.undo().await));
    assert!(!is_warned(bench.undo().await));
}
