//! Tests of warnings about jobs that are saved but may not be what the client meant.

use super::*;

#[tokio::test]
async fn run_on_create_runs_the_job_once_and_only_if_asked() {
    let bench = Bench::start().await;
    let rows = async |name: &str| {
        let answer = bench.get(&format!("/v1/jobs/{name}/executions")).await;
        answer.header("x-total-count").to_owned()
    };
    for (name, query, runs) in
        [("a", "?runoncreate", "1"), ("b", "?runoncreate=true", "1"), ("c", "", "0")]
    {
        let answer = bench.post(&format!("/v1/jobs{query}"), job(name).to_string()).await;
        assert_eq!(answer.status, StatusCode::CREATED);
        assert_eq!(rows(name).await, runs, "{query}");
    }
    bench.fake.feel(Mood::FailsAfter(1, RequestError::Unknown));
    let failed = bench.post("/v1/jobs?runoncreate", job("d").to_string()).await;
    failed.assert_error(503, "outcome_unknown", "the job was saved");
}

#[tokio::test]
async fn warnings_about_a_workflow_name_its_steps() {
    let bench = Bench::start().await;
    let job = |tags: Value, settings: Value| {
        let steps = json!([
            { "name": "ask", "executor": "approval", "executor_config": { "question": "Go?" } },
            { "name": "work", "tags": { "dc": "dc1" }, "executor_config": { "command": "a" } },
            { "name": "other", "tags": tags, "executor_config": settings },
        ]);
        // No step that needs a node inherits these tags.
        json!({ "jobs": [{ "name": "a", "schedule": "@manually", "tags": { "role": "none" },
                           "executor": "steps", "steps": steps }] })
    };
    let warnings = async |body: Value| {
        let plan = bench.post("/v1/plan", body.to_string()).await.json();
        assert_eq!(plan["changes"][0]["action"], "create", "{plan}");
        let all = plan["warnings"].as_array().unwrap().iter();
        all.map(|it| it["text"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let good = job(json!({ "dc": "dc1" }), json!({ "command": "b" }));
    assert_eq!(warnings(good).await, [""; 0]);
    let bad = job(json!({ "role": "db" }), json!({ "command": "b ${secret:s}", "tmeout": "1s" }));
    let found = warnings(bad).await;
    for part in ["unknown setting", "no live node", "there is no secret"] {
        assert!(found.iter().any(|it| it.starts_with(&format!("step other: {part}"))), "{found:?}");
    }
}

#[tokio::test]
async fn a_job_that_is_hardly_meant_so_is_stored_with_a_warning() {
    let bench = Bench::start().await;
    let sound = bench.put("a", json!({})).await;
    assert_eq!((sound.header("x-cronclave-warning"), sound.json().get("warnings")), ("", None));
    for (fields, text) in [
        (
            json!({ "shedule": "@daily" }),
            "unknown field \"shedule\" is ignored; did you mean schedule?",
        ),
        (json!({ "qqqq": 1 }), "unknown field \"qqqq\" is ignored"),
        (json!({ "mem_limit": "5M" }), "it belongs in executor_config"),
        (json!({ "schedule": NEVER }), "is never due"),
    ] {
        let stored = bench.put("b", fields).await;
        let warnings = &stored.json()["warnings"];
        assert!(warnings[0].as_str().unwrap().contains(text), "{warnings}");
        assert_eq!(warnings.as_array().unwrap().len(), 1, "{warnings}");
        assert!(!stored.header("x-cronclave-warning").is_empty());
    }
    let disabled = bench.put("c", json!({ "schedule": NEVER, "disabled": true })).await;
    assert_eq!(disabled.json().get("warnings"), None);
}

#[tokio::test]
async fn a_run_on_creation_that_no_node_can_take_leaves_a_warning() {
    let bench = Bench::start().await;
    let refusal = RequestError::Invalid("no node has the tag role=web".to_owned());
    bench.fake.feel(Mood::FailsAfter(1, refusal));
    let stored = bench.post("/v1/jobs?runoncreate", job("a").to_string()).await;
    assert_eq!(stored.status, StatusCode::CREATED);
    let text = "the job was saved, but did not run: no node has the tag role=web";
    assert_eq!(stored.json()["warnings"], json!([text]));
}

#[tokio::test]
async fn a_byte_order_mark_is_no_part_of_a_body() {
    let bench = Bench::start().await;
    let stored = bench.post("/v1/jobs", format!("\u{feff}{}", job("a"))).await;
    assert_eq!(stored.status, StatusCode::CREATED, "{}", stored.text);
}

#[tokio::test]
async fn unknown_settings_are_kept_with_a_warning() {
    let bench = Bench::start().await;
    let mut fields = json!({
        "executor_config": { "command": "date", "Timeout": "9s", "project": "" },
        "processors": { "log": { "type": "log" } },
    });
    let warnings = json!([
        "unknown setting \"Timeout\" of the executor shell is kept, but has no effect; did you \
         mean timeout?",
        "unknown setting \"type\" of the processor log is kept, but has no effect",
    ]);
    assert_eq!(bench.put("a", fields.clone()).await.json()["warnings"], warnings);
    let list = bench.get("/v1/jobs").await;
    assert_eq!(list.json()[0]["executor_config"], fields["executor_config"]);
    assert_eq!(list.json()[0]["processors"], fields["processors"]);
    let report = bench.post("/v1/restore?report", list.text).await.json();
    assert_eq!(report["jobs"][0]["warnings"], warnings);
    (0..500).for_each(|key| fields["executor_config"][key.to_string()] = json!("x"));
    assert_eq!(bench.put("a", fields).await.json()["warnings"].as_array().unwrap().len(), 17);
}

#[tokio::test]
async fn a_job_that_cannot_run_is_still_rejected() {
    let bench = Bench::start().await;
    for (field, value, text) in [
        ("executor", json!("shel"), "no node has the plugin dkron-executor-shel"),
        ("executor", json!("../sh"), "unknown executor"),
        ("processors", json!({ "fax": {} }), "no node has the plugin dkron-processor-fax"),
        ("executor_config", json!({ "comand": "a" }), "the unknown key \"comand\""),
        ("executor_config", json!({ "command": "a", "allowed_exitcodes": "256" }), "0 to 255"),
    ] {
        let mut job = job("a");
        job[field] = value;
        bench.post("/v1/jobs", job.to_string()).await.assert_error(400, "invalid_job", text);
    }
}

#[tokio::test]
async fn misread_schedule_and_command_are_named_wherever_a_job_is_saved_or_shown() {
    let bench = Bench::start().await;
    let fields = json!({ "schedule": "0 0 12 ? * 2-6", "executor_config": { "command": "a\nb" } });
    let saved = bench.put("a", fields).await;
    let list = bench.get("/v1/jobs").await.text;
    let plan = bench.post("/v1/plan?days=0", format!("{{\"jobs\": {list}}}")).await;
    let restored = bench.post("/v1/restore?report", list).await;
    for Answer { text, .. } in [saved, plan, restored, bench.get("/jobs/a").await] {
        assert!(text.contains("mon in Quartz") && text.contains("lines are one command"), "{text}");
    }
    let explained = bench.get("/v1/schedule?schedule=0+0+12+%3F+*+2-6").await.json();
    assert!(explained["warnings"][0].as_str().unwrap().contains("mon in Quartz"), "{explained}");
    let child = bench.put("b", json!({ "schedule": "*/45 * * * *", "parent_job": "a" })).await;
    let unused = "schedule has no effect, because the job runs after its parents";
    assert_eq!(child.json()["warnings"], json!([unused]));
}

#[tokio::test]
async fn repeated_key_in_a_body_gets_a_warning() {
    let bench = Bench::start().await;
    let body = job("a").to_string().replace("{\"command\"", "{\"command\":\"a\",\"command\"");
    let warnings = json!(["the key \"command\" comes twice: remove one"]);
    assert_eq!(bench.post("/v1/jobs", body).await.json()["warnings"], warnings);
}

#[tokio::test]
async fn misspelt_reference_and_value_for_an_inner_shell_get_a_warning() {
    let bench = Bench::start().await;
    let params = json!({ "p": "a", "n": 1, "word": { "default": "a", "pattern": "[a-z.]+" } });
    let misspelt = "${params:p},${parm:p},${Param:p},${param.p},${param: p},{{ params.p }},\
                    $(param:p),$param:p,{run:date},${secrets:db},${result:a.b}";
    let others = [
        ("$CRONCLAVE_PARAM_Q", "unknown parameter"),
        ("; ssh host load ${param:p}", "can get into code that"),
        ("; ssh host load ${param:n} ${param:word}", ""),
        ("${result:-a} ${param:1:2} $result.txt '{result: a}' \\${parm:p} ${secret:db}", ""),
    ];
    for (text, part) in misspelt.split(',').map(|it| (it, "looks like a reference")).chain(others) {
        let config = json!({ "shell": "true", "command": format!("echo {text}") });
        let saved = bench.put("a", json!({ "params": params, "executor_config": config })).await;
        let found = &saved.json()["warnings"];
        assert_eq!(found.as_array().map_or(0, Vec::len), part.len().min(1), "{text}: {found}");
        assert!(found.to_string().contains(part), "{text}: {found}");
    }
}
