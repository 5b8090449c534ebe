//! Tests of runs and reruns after the history of a job or of its child was deleted.

use super::access::Guarded;
use super::team_moves::{begin_workflow, save_step};
use super::*;

#[tokio::test]
async fn rerun_needs_consent_if_a_child_has_lost_its_history_since_the_run() {
    let bench = Bench::start().await;
    bench.apply_level();
    save_step(&bench, "id").await;
    bench.put("load", json!({ "parent_job": "web-a" })).await;
    let clear = || bench.change(Method::DELETE, "/v1/jobs/load/executions", json!({}));
    clear().await;
    let run = begin_workflow(&bench).await;
    bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
    let path = format!("/v1/jobs/web-a/runs/{run}/repeat?dry_run");
    bench.change(Method::POST, &path, json!({})).await;
    clear().await;
    bench.change(Method::POST, "/v1/apply", json!({ "rename": { "load": "copy" } })).await;
    bench.post(&path, "{}").await.assert_error(409, "conflict", "its child job copy may have run");
    bench.change(Method::POST, &path, json!({ "allow_repeats": true })).await;
}

#[tokio::test]
async fn rerun_needs_consent_if_a_child_was_deleted_and_has_come_back() {
    for (name, why) in [("load", "its history was deleted"), ("copy", "it was created since")] {
        let bench = Bench::start().await;
        bench.apply_level();
        save_step(&bench, "id").await;
        bench.put("load", json!({ "parent_job": "web-a" })).await;
        let run = begin_workflow(&bench).await;
        bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
        bench.change(Method::DELETE, "/v1/jobs/load", json!({})).await;
        bench.put(name, json!({ "parent_job": "web-a" })).await;
        let path = format!("/v1/jobs/web-a/runs/{run}/repeat?dry_run");
        bench.post(&path, "{}").await.assert_error(409, "conflict", why);
        bench.change(Method::POST, &path, json!({ "allow_repeats": true })).await;
    }
}

#[tokio::test]
async fn run_is_not_shown_as_a_success_if_results_of_its_other_nodes_were_deleted() {
    use crate::api::runs::{run_records::Run, run_view::RunView};
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let id = bench.started("a").await;
    let mut record = Arc::clone(bench.fake.lock().jobs.open_execution(id).unwrap());
    for (is_cleared, expected) in [(false, "succeeded"), (true, "lost")] {
        let left = Arc::make_mut(&mut record);
        (left.outcome, left.course.lacks_other_nodes) = (Outcome::Succeeded, is_cleared);
        let run = Run { record: Arc::clone(&record), others: Vec::new() };
        let zone = cronclave_schedule::Zone::UTC;
        let view = RunView::new(&run, &bench.fake.lock().jobs, &zone);
        assert_eq!(json!(view)["outcome"], expected);
    }
}

#[tokio::test]
async fn role_that_cannot_see_the_root_job_needs_consent_for_a_day_too() {
    let server = Guarded::start().await;
    let (mut root, mut child) = (job("load"), job("web-a"));
    (root["schedule"], child["parent_job"]) = (json!("@daily"), json!("load"));
    let admin = &server.tokens["admin"];
    for body in [root, child] {
        assert_eq!(server.call(Method::POST, "/v1/jobs", admin, Some(body)).await.0, 201);
    }
    server.call(Method::DELETE, "/v1/jobs/web-a/executions", admin, None).await;
    let day = Some(json!({ "for": "2020-01-01" }));
    let (status, answer) =
        server.call(Method::POST, "/v1/jobs/web-a/run", &server.tokens["web"], day).await;
    assert_eq!(status, 409, "{answer}");
    assert!(answer.to_string().contains("its history was deleted"), "{answer}");
}
