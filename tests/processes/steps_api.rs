//! Runs of workflows and backfills, through the commands and the API of a real server.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, plain_client, wait};

/// Runs a command line, and returns whether it has succeeded and all that it has printed.
fn run(cluster: &Cluster, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().env("CRONCLAVE_DATA_DIR", cluster.nodes[0].dir.join("data"));
    command.current_dir(cluster.path("")).stdin(Stdio::null());
    let output = command.args(line.split(' ')).output().expect("the binary starts");
    let printed = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
}

#[track_caller]
fn says(cluster: &Cluster, line: &str, part: &str) -> String {
    let (is_good, said) = run(cluster, line);
    assert!(is_good && said.contains(part), "{line}: {said}");
    said
}

#[track_caller]
fn fails(cluster: &Cluster, line: &str, part: &str) -> String {
    let (is_good, said) = run(cluster, line);
    assert!(!is_good && said.contains(part), "{line}: {said}");
    said
}

#[track_caller]
fn soon_says(cluster: &Cluster, line: &str, part: &str) -> String {
    wait(part, || Some(run(cluster, line).1).filter(|said| said.contains(part)))
}

/// Returns the word after the first `start` in a text.
fn word_after<'a>(text: &'a str, start: &str) -> &'a str {
    let rest = text.split_once(start).expect("the text has it").1;
    rest.split([' ', ')', '\n']).next().unwrap_or_default()
}

fn shell(script: &str) -> Value {
    json!({ "shell": "true", "command": script })
}

/// Returns a workflow whose step `load` fails until the file `ready` exists.
fn nightly(cluster: &Cluster, greeting: &str) -> Value {
    let (ready, log) = (cluster.path("ready"), cluster.path("log"));
    let note = |word: &str| shell(&format!("echo {word} >> {}", log.display()));
    json!({
        "name": "nightly", "schedule": "0 30 2 1 1 *", "timezone": "Europe/Vienna",
        "executor": "steps",
        "params": { "mode": { "of": ["changes", "full"], "default": "changes" } },
        "steps": [
            { "name": "extract", "executor_config": note("extract") },
            { "name": "each", "for_each": ["eu", "us"],
              "executor_config": shell(&format!("echo {greeting}")) },
            { "name": "confirm", "parents": ["extract"], "if": { "param": "mode", "is": "full" },
              "executor": "approval",
              "executor_config": { "role": "leads", "question": "Replace\u{1b}[31m all?" } },
            { "name": "load", "parents": ["each", "confirm"],
              "executor_config": shell(&format!("test -e {}", ready.display())) },
            { "name": "stop", "run_on": "always", "executor_config": note("stop") },
        ],
    })
}

/// Creates a role and a token of the same name, and returns the flag for that token.
fn token(cluster: &Cluster, name: &str, role: &str) -> String {
    says(cluster, &format!("role set {name} {role}"), "");
    let made = says(cluster, &format!("token create {name} --role {name} --json"), "token");
    format!("--token cronclave_{}", word_after(&made, "\"cronclave_").trim_end_matches(['"', ',']))
}

#[test]
fn run_of_a_workflow_is_approved_repeated_and_cancelled() {
    let cluster = Cluster::start(1, 0);
    cluster.put_job(0, &nightly(&cluster, "hello"));
    for body in [r#"{"params": {"mode": "full"}"#, r#"{"mode": "full"}"#, r#"{"params": [1]}"#] {
        assert_eq!(cluster.post(0, "/v1/jobs/nightly/run", body).unwrap().status, 400, "{body}");
    }
    fails(&cluster, "job run nightly --param mode=half", "one of changes, full");
    fails(&cluster, "job run nightly --for 2024-01-02", "nearest");
    let started = says(&cluster, "job run nightly --param mode=full --for 2024-01-01", "(run-");
    let id = word_after(&started, "(");
    let shown = soon_says(&cluster, &format!("run show {id}"), "to decide");
    assert!(shown.starts_with("nightly for Mon 2024-01-01 02:30 CET: running"), "{shown}");
    assert!(shown.contains("mode=full") && !shown.contains('\u{1b}'), "{shown}");
    fails(&cluster, "job delete nightly", "(409)");

    says(&cluster, "token create root --role admin", "");
    let lead = token(&cluster, "leads", "--rank viewer");
    let operator = token(&cluster, "ops", "--rank operator");
    let stranger = token(&cluster, "web", "--rank operator --job web-*");
    fails(&cluster, &format!("run show {id} {stranger}"), "(404)");
    fails(&cluster, &format!("run cancel {id} --job nightly {stranger}"), "(404)");
    fails(&cluster, &format!("run approve {id} confirm {operator}"), "(403)");
    says(&cluster, &format!("run approve {id} confirm --reason checked {lead}"), "is approved");
    fails(&cluster, &format!("run reject {id} confirm {lead}"), "already decided");
    let shown = soon_says(&cluster, &format!("run show {id}"), "to continue");
    assert!(shown.contains("approved by leads: checked"), "{shown}");
    assert_eq!(
        says(&cluster, &format!("job logs nightly {id} --step each --item us"), ""),
        "hello\n"
    );

    says(&cluster, "job explain nightly", "failed: step load has failed");
    says(&cluster, "job logs nightly", "each[eu] s0 ");

    fs::write(cluster.path("ready"), "").unwrap();
    fs::write(cluster.path("job.json"), nightly(&cluster, "goodbye").to_string()).unwrap();
    says(&cluster, "job apply job.json", "step each:");
    let asked = fails(&cluster, &format!("run repeat {id}"), "--version");
    assert!(asked.contains("goodbye"), "{asked}");
    says(&cluster, &format!("run repeat {id} --version current --dry-run"), "runs: load, stop\n");
    says(&cluster, &format!("run repeat {id} --version original {operator}"), "round 2");
    soon_says(&cluster, &format!("run show {id}"), ": succeeded");
    assert_eq!(lines(&cluster.path("log")), ["extract", "stop", "stop"]);
    assert_eq!(says(&cluster, "job history nightly", "succeeded").lines().count(), 2);
    says(&cluster, &format!("job history nightly {id}"), "load round 2");

    let second = says(&cluster, "job run nightly --param mode=full", "(run-");
    let second = word_after(&second, "(");
    soon_says(&cluster, &format!("run show {second}"), "to decide");
    says(&cluster, &format!("run cancel {second} {operator}"), "cancelling");
    soon_says(&cluster, &format!("run show {second}"), ": cancelled");
    assert_eq!(lines(&cluster.path("log"))[3..], ["extract", "stop"]);
    says(&cluster, "job run nightly --wait 60s", "has succeeded (run-");
}

/// Sends a request to run the job `daily` with an `Idempotency-Key`, and waits for the run.
fn run_once(cluster: &Cluster, key: &str) -> Option<Value> {
    let url = cluster.url(0, "/v1/jobs/daily/run?wait=60s");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let client = plain_client().build().ok()?;
    let body = json!({ "for": "2024-01-02", "params": { "size": 7 } }).to_string();
    let request = client.post(url).header("idempotency-key", key).body(body);
    let text = runtime.block_on(async { request.send().await.ok()?.text().await.ok() })?;
    serde_json::from_str(&text).ok()
}

#[test]
fn backfill_runs_the_times_that_have_not_succeeded() {
    let cluster = Cluster::start(1, 0);
    let (ready, log) = (cluster.path("ready"), cluster.path("log"));
    let script = format!("test -e {} && echo ran >> {}", ready.display(), log.display());
    let job = json!({ "name": "daily", "schedule": "0 0 3 1-6 1 *", "timezone": "Asia/Tokyo",
                      "params": { "size": 1 }, "executor": "shell",
                      "executor_config": shell(&script) });
    cluster.put_job(0, &job);
    fs::write(&ready, "").unwrap();
    let (first, second) = (run_once(&cluster, "a").unwrap(), run_once(&cluster, "a").unwrap());
    assert_eq!((&first["success"], &first, lines(&log).len()), (&json!(true), &second, 1));
    let id = first["executions"][0]["id"].as_str().unwrap();
    let again = cluster.post(0, &format!("/v1/jobs/daily/run?again={id}&wait=60s"), "").unwrap();
    assert_eq!(again.json()["success"], true);
    let runs = cluster.get(0, "/v1/jobs/daily/runs").unwrap().json();
    assert_eq!((&runs[1]["id"], &runs[1]["outcome"]), (&json!(id), &json!("succeeded")));
    assert_eq!(runs[0]["time"], "2024-01-01T18:00:00Z");
    assert_eq!(runs[0]["params"], json!({ "size": 7 }));

    fs::remove_file(&ready).unwrap();
    let backfill = "job backfill daily --from 2024-01-01 --to 2024-01-06";
    // The runs so far count only for a backfill with their parameters.
    says(&cluster, &format!("{backfill} --dry-run"), "6 runs of daily");
    let backfill = &format!("{backfill} --param size=7");
    says(&cluster, &format!("{backfill} --dry-run"), "5 runs of daily for 6 scheduled times");
    fails(&cluster, backfill, "--yes");
    let paused = fails(&cluster, &format!("{backfill} --yes"), "3 runs in a row have failed");
    let id = word_after(&paused, "backfill resume ");
    fails(&cluster, &format!("{backfill} --yes"), "(409)");
    says(&cluster, "backfill list", "paused");
    fs::write(&ready, "").unwrap();
    fails(&cluster, &format!("backfill resume {id} --yes"), "2 of 5 runs succeeded, 3 failed");
    says(&cluster, &format!("{backfill} --yes"), "3 of 3 runs succeeded");
    says(&cluster, &format!("{backfill} --yes"), "nothing to run");
    assert_eq!(lines(&log).len(), 7);

    says(&cluster, "pause --job daily", "");
    let waiting = says(&cluster, &format!("{backfill} --redo all --yes --detach"), "of 6 runs");
    let id = word_after(&waiting, "\nbackfill ");
    says(&cluster, &format!("backfill cancel {id}"), "is cancelled");
    fails(&cluster, &format!("backfill pause {id}"), "has ended");
}

/// Returns a manual job whose only step runs `other`, or waits for it.
fn linked(name: &str, executor: &str, other: &str) -> Value {
    let step = json!({ "name": "link", "executor": executor, "executor_config": { "job": other } });
    json!({ "name": name, "schedule": "@manually", "executor": "steps", "steps": [step] })
}

#[test]
fn step_runs_another_job_and_a_repeat_continues_it() {
    let cluster = Cluster::start(1, 0);
    let (ready, log) = (cluster.path("ready"), cluster.path("log"));
    let note = |words: &str| shell(&format!("echo {words} >> {}", log.display()));
    let count = shell(&format!("test -e {} && echo rows=7 > $CRONCLAVE_RESULT", ready.display()));
    let inner = json!({
        "name": "inner", "schedule": "@manually", "executor": "steps", "params": { "to": "none" },
        "steps": [
            { "name": "pay", "executor_config": note("${param:to} ${run:date}") },
            { "name": "count", "parents": ["pay"], "results": ["rows"], "executor_config": count },
        ],
    });
    let outer = json!({
        "name": "outer", "schedule": "@manually", "executor": "steps",
        "steps": [
            { "name": "call", "executor": "job", "for_each": ["a\"b"], "results": ["rows"],
              "executor_config": { "job": "inner", "params": { "to": "${run:item}" } } },
            { "name": "use", "parents": ["call"], "executor_config": note("${result:call.rows}") },
        ],
    });
    for job in [inner, outer, linked("after", "wait", "outer")] {
        cluster.put_job(0, &job);
    }
    let [after, outer] = ["after", "outer"].map(|job| {
        word_after(&says(&cluster, &format!("job run {job} --for 2024-01-01"), "(run-"), "(")
            .to_owned()
    });
    soon_says(&cluster, &format!("run show {after} --json"), "has failed");
    fs::write(ready, "").unwrap();
    says(&cluster, &format!("run repeat {outer}"), "");
    soon_says(&cluster, &format!("run show {after}"), ": succeeded");
    assert_eq!(lines(&log), ["a\"b 2024-01-01", "[\"7\"]"]);
}

#[test]
fn steps_follow_a_rename_and_cannot_form_a_cycle_or_leave_their_team() {
    let cluster = Cluster::start(1, 0);
    let file = |jobs: &[Value]| fs::write(cluster.path("f.json"), json!(jobs).to_string()).unwrap();
    file(&[linked("a", "job", "b"), linked("b", "job", "c")]);
    says(&cluster, "job apply -f f.json", "there is no job c");
    let answer = cluster.post(0, "/v1/jobs", &linked("c", "job", "a").to_string()).unwrap();
    assert_eq!(answer.status, 409);
    file(&[linked("c", "job", "a")]);
    fails(&cluster, "job apply -f f.json", "c runs a runs b runs c");
    fails(&cluster, "job rename a c", "would run itself");
    says(&cluster, "job rename b z", "");
    assert!(says(&cluster, "job show a --json", "").contains("\"z\""));
    // Only the result of a change counts.
    file(&[linked("c", "job", "a"), linked("z", "wait", "c")]);
    says(&cluster, "job apply -f f.json", "");

    says(&cluster, "token create root --role admin", "");
    let editor = token(&cluster, "web", "--rank editor --job web-*");
    file(&[linked("web-a", "job", "a")]);
    fails(&cluster, &format!("job apply -f f.json {editor}"), "another team or role");
    says(&cluster, "team set shop --prefix shop-", "");
    file(&[linked("shop-a", "wait", "a")]);
    says(&cluster, "job apply -f f.json", "no job a that this job may wait for");
}
