//! Tests of the runs of jobs that move to another team.

use cronclave_scheduler::state::command::Placement;
use cronclave_scheduler::state::level::Level;

use super::*;

const MOVED: &str = "the job has moved to another team";

const SETTINGS: &str = r#"{ "executor_config": { "command": "id" } }"#;

/// Returns a cluster with the teams `web` and `data`, and the job `web-a`.
async fn two_teams() -> Bench {
    let bench = Bench::start().await;
    bench.apply_level();
    for team in ["web", "data"] {
        let body = json!({ "prefixes": [format!("{team}-")] });
        bench.change(Method::PUT, &format!("/v1/teams/{team}"), body).await;
    }
    bench.put("web-a", json!({})).await;
    bench
}

async fn apply_file(bench: &Bench, file: Value) -> Answer {
    bench.post("/v1/apply", file.to_string()).await
}

/// Gives `web-a` to the team `data`, and returns its name there.
async fn move_job(bench: &Bench, is_renamed: bool) -> &'static str {
    if is_renamed {
        bench.change(Method::POST, "/v1/apply", json!({ "rename": { "web-a": "data-a" } })).await;
        return "data-a";
    }
    bench.change(Method::PUT, "/v1/teams/web?force", json!({ "prefixes": ["www-"] })).await;
    bench.change(Method::PUT, "/v1/teams/data", json!({ "prefixes": ["web-"] })).await;
    "web-a"
}

async fn start_run(bench: &Bench, job: &str, body: &'static str) -> ExecutionId {
    let answer = bench.post(&format!("/v1/jobs/{job}/run"), body).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text);
    answer.header("x-cronclave-run").parse().unwrap()
}

fn fail_run(bench: &Bench, execution: ExecutionId) {
    let at = bench.fake.lock().stamp();
    bench.fake.apply(Command::Started { execution, at });
    let result = RunResult::new(Outcome::Failed, "exit code 1".to_owned());
    bench.fake.apply(Command::Finished { execution, result });
}

/// Makes `web-a` a workflow with one step.
pub(super) async fn save_step(bench: &Bench, command: &str) {
    let steps = json!([{ "name": "s", "command": command }]);
    let job = json!({ "name": "web-a", "schedule": "@manually", "steps": steps });
    bench.change(Method::POST, "/v1/jobs", job).await;
}

/// Begins a run of the workflow `web-a`. Its step gets no node.
pub(super) async fn begin_workflow(bench: &Bench) -> ExecutionId {
    let execution = start_run(bench, "web-a", "").await;
    let (targets, reason, begins) = (Vec::new(), String::new(), Some(Box::default()));
    let placement = Placement { execution, targets, reason, begins, link: None };
    bench.fake.apply(Command::Place(vec![placement]));
    execution
}

async fn plan_round(bench: &Bench, job: &str, run: ExecutionId, version: &str) -> Answer {
    let path = format!("/v1/jobs/{job}/runs/{run}/repeat?dry_run");
    bench.post(&path, json!({ "version": version }).to_string()).await
}

#[tokio::test]
async fn old_steps_of_an_ended_run_do_not_run_in_another_team() {
    for is_renamed in [true, false] {
        let bench = two_teams().await;
        save_step(&bench, "id").await;
        let run = begin_workflow(&bench).await;
        bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
        save_step(&bench, "date").await;
        let answer = plan_round(&bench, "web-a", run, "original").await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.text);
        let job = move_job(&bench, is_renamed).await;
        plan_round(&bench, job, run, "original").await.assert_error(409, "conflict", MOVED);
        let answer = plan_round(&bench, job, run, "current").await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.text);
    }
}

#[tokio::test]
async fn settings_of_an_ended_run_are_not_used_in_another_team() {
    for is_renamed in [true, false] {
        let bench = two_teams().await;
        let run = start_run(&bench, "web-a", SETTINGS).await;
        fail_run(&bench, run);
        let job = move_job(&bench, is_renamed).await;
        for path in [format!("runs/{run}/repeat"), format!("run?again={run}")] {
            let answer = bench.post(&format!("/v1/jobs/{job}/{path}"), "").await;
            answer.assert_error(409, "conflict", MOVED);
        }
    }
}

#[tokio::test]
async fn team_takes_over_a_job_only_after_its_run_with_steps_has_ended() {
    let (bench, refusal) = (two_teams().await, "web-a: a team cannot take it over");
    save_step(&bench, "id").await;
    let run = begin_workflow(&bench).await;
    bench.change(Method::PUT, "/v1/teams/web?force", json!({ "prefixes": ["www-"] })).await;
    let team = json!({ "name": "data", "prefixes": ["web-"] });
    let put = bench.request(Method::PUT, "/v1/teams/data").body(team.to_string());
    bench.send(put).await.assert_error(409, "conflict", refusal);
    apply_file(&bench, json!({ "teams": [team] })).await.assert_error(422, "invalid", refusal);
    bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
    bench.change(Method::PUT, "/v1/teams/data", team).await;
}

#[tokio::test]
async fn undo_of_a_move_waits_for_a_run_with_settings_and_keeps_the_history() {
    let (bench, undo) = (two_teams().await, json!({ "undo": "last" }));
    let job = move_job(&bench, true).await;
    let run = start_run(&bench, job, SETTINGS).await;
    apply_file(&bench, undo.clone()).await.assert_error(409, "changed", "its old name back");
    fail_run(&bench, run);
    bench.change(Method::POST, "/v1/apply", undo).await;
    let executions = bench.get("/v1/jobs/web-a/executions").await.json();
    assert_eq!(executions.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn restore_and_undo_give_a_job_to_a_team_only_after_its_run_with_steps_has_ended() {
    let bench = two_teams().await;
    let backup = bench.get("/v1/backup").await.text;
    let (undo, refusal) = (json!({ "undo": "last" }), "while a run with steps");
    save_step(&bench, "id").await;
    let run = begin_workflow(&bench).await;
    bench.change(Method::PUT, "/v1/teams/web?force", json!({ "prefixes": ["www-"] })).await;
    apply_file(&bench, undo).await.assert_error(422, "invalid", refusal);
    let report = bench.restore("", &backup).await.json();
    assert!(report["set_again"].to_string().contains(refusal), "{report}");
    assert!(bench.fake.lock().jobs.teams().owner_of("web-a").is_none());
    bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
    bench.restore("", &backup).await;
    assert!(bench.fake.lock().jobs.teams().owner_of("web-a").is_some());
}

#[tokio::test]
async fn old_steps_from_before_the_upgrade_get_no_more_rights() {
    for is_open in [true, false] {
        let bench = Bench::start().await;
        bench.fake.apply(Command::Raise { level: Level(11), by: "test".to_owned() });
        let steps = json!([{ "name": "s", "command": "id" }]);
        let job =
            json!({ "name": "web-a", "schedule": "@manually", "confined": true, "steps": steps });
        bench.change(Method::POST, "/v1/jobs", job).await;
        let run = begin_workflow(&bench).await;
        if is_open {
            bench.apply_level();
            assert!(bench.fake.lock().jobs.open_execution(run).unwrap().course.is_confined);
        }
        bench.fake.apply(Command::Cancel { execution: run, reason: "no need".to_owned() });
        bench.apply_level();
        save_step(&bench, "date").await;
        let answer = plan_round(&bench, "web-a", run, "original").await;
        if is_open {
            assert_eq!(answer.status, StatusCode::OK, "{}", answer.text);
        } else {
            answer.assert_error(409, "conflict", "the job is no longer confined");
        }
    }
}
