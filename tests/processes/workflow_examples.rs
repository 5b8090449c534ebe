//! The workflows of `docs/guides/workflows.md`, on real servers and agents.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};

const MANUAL: &str = include_str!("../../docs/guides/workflows.md");

/// Returns the job of the manual that has this name.
fn example(name: &str) -> &'static str {
    let mut blocks = MANUAL.split("```yaml\n").filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.starts_with(&format!("name: {name}\n"))).expect("the manual has it")
}

/// Runs a command against a server, and returns its exit code and all that it prints.
fn cronclave(url: &str, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    let output = command.args(args).args(["--addr", url]).output().expect("the binary starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

fn apply(cluster: &Cluster, text: &str) {
    let file = cluster.path("job.yml");
    fs::write(&file, text).expect("the file is written");
    let (code, said) =
        cronclave(&cluster.url(0, ""), &["job", "apply", file.to_str().expect("it is text")]);
    assert_eq!(code, Some(0), "{said}");
}

/// Runs a job to its end, and returns whether it has succeeded and its executions.
fn run(cluster: &Cluster, job: &str, body: &Value) -> (bool, Vec<Value>) {
    let path = format!("/v1/jobs/{job}/run");
    let answer = cluster.post(0, &path, &body.to_string()).expect("it answers");
    let id = answer.header("x-cronclave-run").unwrap_or_else(|| panic!("{}", answer.json()));
    let all = ended(cluster, job, id);
    (all.iter().any(|it| it["id"] == id && it["success"] == true), all)
}

/// Waits for the end of a run, and returns its executions.
fn ended(cluster: &Cluster, job: &str, run: &str) -> Vec<Value> {
    wait("the end of the run", || {
        let server = cluster.running_servers()[0];
        let all = cluster.get(server, &format!("/v1/jobs/{job}/executions"))?.json();
        let all: Vec<Value> =
            all.as_array()?.iter().filter(|it| it["run"] == run).cloned().collect();
        let has_ended = |it: &Value| {
            it["id"] == run
                && ["succeeded", "failed"].contains(&it["outcome"].as_str().unwrap_or_default())
        };
        all.iter().any(has_ended).then_some(all)
    })
}

fn field<'a>(executions: &'a [Value], step: &str, field: &str) -> &'a str {
    let found = executions.iter().find(|it| it["step"] == step);
    found.and_then(|it| it[field].as_str()).unwrap_or_else(|| panic!("{step}: {executions:#?}"))
}

#[test]
fn examples_of_the_manual_do_what_they_say() {
    let cluster = Cluster::start(1, 1);
    apply(&cluster, &["orders", "squares", "archive"].map(example).join("---\n"));
    let (_, orders) = run(&cluster, "orders", &json!({ "for": "2026-01-31" }));
    assert_eq!(field(&orders, "load", "output"), "2026-01-31 has orders for 123670 cents\n");
    let (_, squares) = run(&cluster, "squares", &json!({}));
    assert_eq!(field(&squares, "print", "output"), "[\"1\",\"4\",\"9\"]\n");
    let (_, none) = run(&cluster, "squares", &json!({ "params": { "last": 0 } }));
    assert_eq!(
        ["print", "nothing"].map(|it| field(&none, it, "outcome")),
        ["skipped", "succeeded"]
    );
    let missing = "/no such folder; echo $(id) ${param:folder}";
    let (is_good, archive) = run(&cluster, "archive", &json!({ "params": { "folder": missing } }));
    assert_eq!(field(&archive, "alarm", "output"), format!("cannot pack {missing}\n"));
    assert!(!is_good && field(&archive, "clean", "outcome") == "succeeded");
    assert_eq!(field(&archive, "clean", "node_name"), field(&archive, "prepare", "node_name"));
}

#[test]
fn branches_of_a_workflow_are_tested_without_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("nightly.yml");
    fs::write(&file, example("nightly")).unwrap();
    let test = |args: &str| {
        let args: Vec<&str> =
            ["job", "test", file.to_str().unwrap()].into_iter().chain(args.split(' ')).collect();
        // Nothing listens there.
        cronclave("http://127.0.0.1:1", &args)
    };
    let (code, said) =
        test("--result extract.rows=42 --fail transform:us --expect load=blocked --expect failed");
    assert!(code == Some(0) && said.contains("2 of 3 succeeded"), "{said}");
    let (code, said) = test("--result extract.rows=0 --expect load=succeeded");
    assert!(code == Some(1) && said.contains("load is left_out, not succeeded"), "{said}");
    let (code, said) = test("--fail transform");
    assert!(code == Some(2) && said.contains("depends on the result extract.rows"), "{said}");
}

/// Writes the programs of the nightly pipeline. Each call adds a line to `calls`. `extract` waits
/// while the file `hold` exists, and `transform` fails for the region in the file `broken`.
fn write_programs(folder: &Path) {
    let wait = "n=0; while [ -e hold ] && [ $n -lt 1200 ]; do sleep 0.1; n=$((n + 1)); done";
    for (name, body) in [
        ("warehouse", String::new()),
        ("extract", format!("{wait}; printf 'rows=42\\nurl=s3://a b' > \"$CRONCLAVE_RESULT\"")),
        (
            "transform",
            "[ \"$2\" != \"$(cat broken)\" ] && echo file=$2.csv > \"$CRONCLAVE_RESULT\""
                .to_owned(),
        ),
        ("load", String::new()),
    ] {
        let (file, folder) = (folder.join(name), folder.display());
        let text = format!("#!/bin/sh\ncd '{folder}'\necho \"{name} $*\" >> calls\n{body}\n");
        fs::write(&file, text).expect("the file is written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("it is ours");
    }
}

#[test]
fn nightly_pipeline_survives_its_leader_and_an_agent_and_is_repeated_and_backfilled() {
    let mut cluster = Cluster::start(3, 2);
    let folder = cluster.path("bin");
    fs::create_dir(&folder).unwrap();
    write_programs(&folder);
    let mut job = example("nightly").replace("role: etl", "kind: agent");
    for program in [" warehouse st", " extract --", " transform --", " load --"] {
        let (before, name) = program.split_at(1);
        job = job.replace(program, &format!("{before}{}/{name}", folder.display()));
    }
    // The scheduled time must not come during the test.
    apply(&cluster, &format!("{job}disabled: true\n"));
    fs::write(folder.join("broken"), "us").unwrap();
    fs::write(folder.join("hold"), "").unwrap();
    let answer = cluster.post(0, "/v1/jobs/nightly/run", r#"{"for": "2025-12-24"}"#).unwrap();
    let run = answer.header("x-cronclave-run").unwrap().to_owned();
    let agent = wait("extract", || {
        let busy = cluster.get(0, "/v1/busy")?.json();
        let [_, row] = &busy.as_array()?[..] else { return None };
        let name = row["node_name"].as_str().filter(|_| row["step"] == "extract")?;
        Some(if name == "a0" { 3 } else { 4 })
    });
    let leader = cluster.leader();
    cluster.kill(leader);
    cluster.kill(agent);
    cluster.spawn(agent);
    fs::remove_file(folder.join("hold")).unwrap();
    let night = ended(&cluster, "nightly", &run);
    assert!(
        night.iter().any(|it| it["step"] == "extract" && it["outcome"] == "lost"),
        "{night:#?}"
    );
    assert_eq!(field(&night, "load", "reason"), "blocked: transform has failed");

    let url = cluster.url(cluster.running_servers()[0], "");
    fs::write(folder.join("broken"), "").unwrap();
    fs::remove_file(folder.join("calls")).unwrap();
    let (code, said) = cronclave(&url, &["run", "repeat", &run]);
    assert_eq!(code, Some(0), "{said}");
    ended(&cluster, "nightly", &run);
    let mut calls = lines(&folder.join("calls"));
    calls[..2].sort();
    let load = r#"load --day 2025-12-24 --files ["eu.csv","us.csv","asia.csv"]"#;
    assert_eq!(
        calls,
        ["transform --region us --input s3://a b", "warehouse start", load, "warehouse stop"]
    );

    fs::remove_file(folder.join("calls")).unwrap();
    let (code, said) = cronclave(
        &url,
        &["job", "backfill", "nightly", "--from", "2025-10-01", "--to", "2025-10-30", "--yes"],
    );
    assert_eq!(code, Some(0), "{said}");
    let periods = lines(&folder.join("calls"));
    let periods =
        periods.iter().filter_map(|line| line.strip_prefix("extract --mode changes --since "));
    let periods: Vec<_> = periods.filter_map(|line| line.split_once(" --until ")).collect();
    assert!(periods.windows(2).all(|pair| pair[0].1 == pair[1].0), "{periods:?}");
    assert_eq!(
        (periods.len(), periods[0].1, periods[29].1),
        (30, "2025-10-01T02:30:00+02:00", "2025-10-30T02:30:00+01:00")
    );
}

const SHORT_FORMS: &str = r#"
notifications:
  - { name: patient, channel: mail, to: a@example.com, after_failures: 3 }
jobs:
  - { name: plain, schedule: "@manually", command: echo a | tr a b, description: Prints b. }
  - name: slow
    schedule: 30 0 1 1 *
    timezone: Europe/Vienna
    timeout: 1s
    step_defaults: { cwd: /, env: { HOSTS: "a,b", DAY: "${run:date|offset=-1d|format=%d %b %Y}" } }
    steps:
      - { name: hang, command: sleep 60, allow_failure: true }
      - name: clean
        run_on: always
        env: { OWN: 1 }
        command: echo "$CRONCLAVE_OUTCOME $PWD $HOSTS $DAY $OWN"
"#;

#[test]
fn short_forms_run_and_apply_again_without_a_change() {
    let cluster = Cluster::start(1, 0);
    let (url, paths) = (cluster.url(0, ""), ["all.yml", "export"].map(|it| cluster.path(it)));
    let [file, export] = paths.each_ref().map(|it| it.to_str().unwrap());
    let ok = |args: &[&str]| {
        let (code, said) = cronclave(&url, args);
        assert_eq!(code, Some(0), "{args:?}: {said}");
        said
    };
    fs::write(file, SHORT_FORMS).unwrap();
    ok(&["apply", "--yes", file]);
    ok(&["export", export]);
    ok(&["apply", "--dry-run", file]);
    ok(&["apply", "--dry-run", export]);
    assert!(ok(&["job", "list"]).contains("Prints b."));
    assert!(ok(&["notify", "list"]).contains("after 3 failures"));
    ok(&["job", "run", "plain", "--wait", "1m"]);
    assert!(ok(&["job", "logs", "plain"]).lines().any(|line| line == "b"));
    let (is_good, slow) = run(&cluster, "slow", &json!({ "for": "2026-01-01" }));
    assert_eq!(field(&slow, "clean", "output"), "failed / a,b 31 Dec 2025 1\n");
    assert_eq!((is_good, field(&slow, "hang", "reason")), (false, "the run timed out after 1s"));
}

/// Each file has commands in its first comment that walk through it.
#[test]
fn pipelines_of_other_schedulers_are_valid_and_end_as_their_comments_say() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/pipelines");
    let cluster = Cluster::start(1, 0);
    let url = cluster.url(0, "");
    let (code, said) = cronclave(&url, &["apply", "--dry-run", folder]);
    assert!(code == Some(2) && said.contains("11 to create"), "{said}");
    assert!(said.lines().all(|it| !it.contains("warning:") || it.contains("secret")), "{said}");
    for file in fs::read_dir(folder).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        let walks = Vec::from_iter(
            text.lines().filter_map(|it| it.strip_prefix("#   cronclave job test ")),
        );
        assert!(walks.len() > 1, "{text}");
        for (name, options) in walks.iter().map(|it| it.split_once(' ').unwrap()) {
            let path = format!("{folder}/{name}");
            let args = Vec::from_iter(["job", "test", &path].into_iter().chain(options.split(' ')));
            let (code, said) = cronclave(&url, &args);
            assert_eq!(code, Some(0), "{args:?}: {said}");
        }
    }
}
