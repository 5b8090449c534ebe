//! A bad night and its repair, through the commands of real servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use chrono::{DateTime, Utc};
use reqwest::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};
use crate::notify::Receiver;

/// Runs a command line at a server. Returns whether it has succeeded, and all that it has printed.
fn run(cluster: &Cluster, node: usize, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().env("CRONCLAVE_ADDR", cluster.url(node, "")).stdin(Stdio::null());
    let output = command.args(line.split(' ')).output().expect("the binary starts");
    (
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

#[track_caller]
fn says(cluster: &Cluster, node: usize, line: &str, part: &str) -> String {
    let (is_good, said) = run(cluster, node, line);
    assert!(is_good && said.contains(part), "{line}: {said}");
    said
}

/// Returns the settings of a command that notes its work, unless `check` fails.
fn work(cluster: &Cluster, name: &str, check: &str) -> Value {
    let command = format!("{check} && echo {name} $CRONCLAVE_TIME >> done");
    json!({ "shell": "true", "cwd": cluster.path(""), "command": command })
}

/// Saves the jobs in one change. Those without parents get a daily time in a few seconds.
fn schedule(cluster: &Cluster, mut jobs: Vec<Value>) -> DateTime<Utc> {
    let mut ahead = Duration::from_millis(1_500);
    wait("jobs that are saved before their time", || {
        ahead *= 2;
        let due = DateTime::<Utc>::from(SystemTime::now() + ahead);
        for job in jobs.iter_mut().filter(|job| job["parents"].is_null()) {
            job["schedule"] = json!(due.format("%S %M %H * * *").to_string());
        }
        let file = cluster.path("jobs.json");
        fs::write(&file, json!(jobs).to_string()).expect("the directory is ours");
        says(cluster, 0, &format!("apply {} --yes --days 0", file.display()), "");
        let name = jobs[0]["name"].as_str()?;
        let next =
            wait("the job", || cluster.get(0, &format!("/v1/jobs/{name}"))).json()["next"].take();
        let is_next = next.as_str()?.starts_with(&due.format("%FT%T").to_string());
        (is_next || !wait("its runs", || cluster.rows(0, name)).is_empty()).then_some(due)
    })
}

/// Waits until the report has these counts, and no others.
fn await_report(cluster: &Cluster, node: usize, counts: &Value) -> Value {
    wait(&format!("the report {counts}"), || {
        let mut report = cluster.get(node, "/v1/report")?.json();
        report["counts"].as_object_mut()?.retain(|_, count| *count != 0);
        (report["counts"] == *counts).then_some(report)
    })
}

/// Waits until the overview and the pager name the jobs that have failed in the report.
fn await_agreement(cluster: &Cluster, node: usize, pager: &Receiver, report: &Value) {
    let names = |list: &Value, is_bad: fn(&Value) -> bool| -> BTreeSet<String> {
        let bad = list.as_array().into_iter().flatten().filter(|it| is_bad(it));
        bad.filter_map(|it| it["job"].as_str()).map(str::to_owned).collect()
    };
    let failed = names(&report["jobs"], |it| it["counts"]["failed"] != 0);
    let problems = wait("the problems", || cluster.get(node, "/v1/problems?limit=1000")).json();
    assert_eq!(
        names(&problems["jobs"], |it| it["kind"] == "failed" && it["recovered_at"].is_null()),
        failed,
        "{problems}"
    );
    let overview = wait("the overview", || cluster.get(node, "/")).text;
    assert_eq!(overview.contains(">Rerun</a>"), !failed.is_empty(), "{overview}");
    wait("the pager to agree", || {
        let heard = pager.heard.lock().expect("no holder of this lock panics").clone();
        let last: BTreeMap<_, _> =
            heard.into_iter().map(|it| (it["dedup_key"].to_string(), it)).collect();
        let open = Vec::from_iter(
            last.iter().filter(|it| it.1["event_action"] == "trigger").map(|it| it.0),
        );
        (open.len() == failed.len()
            && failed.iter().all(|job| open.iter().any(|key| key.contains(job))))
        .then_some(())
    });
}

/// Returns 60 plain jobs, a workflow, a job for four nodes and a join, with all their work.
fn bad_night(cluster: &Cluster) -> (Vec<Value>, Vec<String>) {
    let one = json!({ "kind": "agent:1" });
    let job = |name: &str, check: &str| {
        let config = work(cluster, name, check);
        json!({ "name": name, "tags": one, "executor": "shell", "executor_config": config })
    };
    let mut all = Vec::from_iter((10..70).map(|number| format!("job-{number}")));
    // From the thirtieth on, they hold the rerun up until the test lets them end.
    let held = "test -e fixed && for i in $(seq 600); do test -e go && break; sleep 0.1; done";
    let mut jobs = Vec::from_iter(
        all.iter()
            .enumerate()
            .map(|(at, name)| job(name, if at < 30 { "test -e fixed" } else { held })),
    );
    let (mut bill, mut rotate) = (job("bill", "true"), job("rotate", ""));
    bill["parents"] = json!(["job-10", "job-69"]);
    rotate["tags"] = json!({ "kind": "agent" });
    rotate["executor_config"] = work(cluster, "rotate-$(basename $HOME)", "! mkdir once");
    let step = |name: &str, parents: &[&str], check| {
        let config = work(cluster, name, check);
        json!({ "name": name, "parents": parents, "executor_config": config })
    };
    let steps = [
        step("pay", &[], "true"),
        step("book", &["pay"], "test -e fixed"),
        step("mail", &["book"], "true"),
    ];
    jobs.extend([bill, rotate, json!({ "name": "payroll", "tags": one, "steps": steps })]);
    all.extend(["bill", "pay", "book", "mail"].map(str::to_owned));
    all.extend(cluster.nodes[3..].iter().map(|node| format!("rotate-{}", node.name)));
    (jobs, all)
}

#[test]
fn one_rerun_does_each_missing_piece_of_a_night_once_through_a_leader_kill() {
    let (mut cluster, pager) = (Cluster::start(3, 4), Receiver::start());
    let rule = json!({ "channel": "pagerduty", "on": ["failure", "recovery"], "gap": "1s",
                       "settings": { "key": "k", "url": pager.url } });
    pager.listens.store(true, Ordering::Relaxed);
    let saved =
        cluster.call(0, Method::PUT, "/v1/notifications/pager", rule.to_string().into()).unwrap();
    assert_eq!(saved.status, 200, "{}", saved.text);
    let (jobs, mut all) = bad_night(&cluster);
    let due = schedule(&cluster, jobs).format("%FT%T").to_string();
    await_agreement(
        &cluster,
        0,
        &pager,
        &await_report(&cluster, 0, &json!({ "failed": 62, "skipped": 1 })),
    );

    let (leader, done) = (cluster.leader(), cluster.path("done"));
    fs::write(cluster.path("fixed"), "").unwrap();
    let plan = says(&cluster, leader, "rerun --since 12h --dry-run", "Plan: 63 runs of 63 jobs");
    assert!(plan.contains("steps book, mail") && plan.contains("after job-10, job-69"), "{plan}");
    assert!(!run(&cluster, leader, "rerun --since 12h").0, "it needs a confirmation");
    assert_eq!(lines(&done).len(), 4);
    let started: Value =
        serde_json::from_str(&says(&cluster, leader, "rerun --since 12h --yes --json", ""))
            .unwrap();
    wait("half of the work, and ten more runs", || {
        (lines(&done).len() == 34
            && cluster.get(leader, "/v1/busy")?.json().as_array()?.len() == 10)
            .then_some(())
    });
    cluster.kill(leader);
    fs::write(cluster.path("go"), "").unwrap();

    let (next, id) = (cluster.leader(), started["id"].as_str().unwrap());
    says(&cluster, next, &format!("rerun show {id} --wait 2m"), "63 of 63 runs succeeded");
    says(&cluster, next, "rerun --since 12h --yes", "there is nothing to run");
    says(&cluster, next, "rerun --since 12h --node wbe3", r#"with --node "wbe3"; other work"#);
    await_agreement(
        &cluster,
        next,
        &pager,
        &await_report(&cluster, next, &json!({ "made_up": 63 })),
    );
    let name = |line: String| line.split_once(&format!(" {due}")).unwrap().0.to_owned();
    let mut done = Vec::from_iter(lines(&done).into_iter().map(name));
    let place = |name| done.iter().position(|it| it == name);
    assert!(place("job-69") < place("bill"), "{done:?}");
    done.sort();
    all.sort();
    assert_eq!(done, all);
}

#[test]
fn step_and_time_that_are_marked_as_done_show_who_decided() {
    let cluster = Cluster::start(1, 0);
    let failing = work(&cluster, "never", "false");
    let steps = json!([{ "name": "pay", "results": ["receipt"], "executor_config": failing },
        { "name": "book", "parents": ["pay"],
          "executor_config": work(&cluster, "${result:pay.receipt}", "true") }]);
    let plain = json!({ "name": "plain", "executor": "shell", "executor_config": failing });
    let day =
        schedule(&cluster, vec![plain, json!({ "name": "flow", "steps": steps })]).date_naive();
    await_report(&cluster, 0, &json!({ "failed": 2 }));
    let runs = cluster.get(0, "/v1/jobs/flow/runs").unwrap().json();
    let step = format!("run mark-done {} pay --note by-phone", runs[0]["id"].as_str().unwrap());
    let time = format!("job mark-done plain --for {day} --note=");
    for (line, error) in [(&step, "receipt"), (&time, "note")] {
        let (is_good, said) = run(&cluster, 0, line);
        assert!(!is_good && said.contains(error), "{line}: {said}");
    }
    says(&cluster, 0, &format!("{step} --result receipt=R7"), "runs now: book");
    says(&cluster, 0, &format!("{time}not-needed"), "is marked as done");
    await_report(&cluster, 0, &json!({ "made_up": 2 }));
    assert!(matches!(&lines(&cluster.path("done"))[..], [only] if only.starts_with("R7 ")));
    for (line, by) in [("report --details", "marked as done by 127."), ("audit", "mark_done")] {
        let said = says(&cluster, 0, line, "by-phone");
        assert!(said.contains("not-needed") && said.matches(by).count() == 2, "{said}");
    }
}

#[test]
fn retry_names_its_run_after_the_history_has_deleted_the_first_attempt() {
    let cluster = Cluster::start_with(1, 0, &["--history-rows-per-job", "2"]);
    let config = work(&cluster, "job", "test -e fixed");
    let job = json!({ "name": "job", "schedule": "@manually", "retries": 2,
                      "executor": "shell", "executor_config": config });
    cluster.put_job(0, &job);
    run(&cluster, 0, "job run job --for yesterday --wait 1m");
    let last = wait("only the retries", || {
        let all = cluster.get(0, "/v1/jobs/job/executions")?.json();
        let all = all.as_array().filter(|all| all.iter().all(|it| it["attempt"] != 1))?;
        let last = all.iter().find(|it| it["attempt"] == 3 && it["outcome"] == "failed")?;
        last["id"].as_str().map(str::to_owned)
    });
    fs::write(cluster.path("fixed"), "").unwrap();
    says(&cluster, 0, &format!("rerun {last} --job job --lost --wait 1m"), "");
    assert_eq!(lines(&cluster.path("done")).len(), 1);
}

#[test]
fn rerun_of_a_manual_run_continues_its_earlier_reruns() {
    let cluster = Cluster::start_with(1, 0, &[]);
    let config = work(&cluster, "job", "test -e fixed");
    let job = json!({ "name": "job", "schedule": "0 0 1 1 *", "executor": "shell",
                      "executor_config": config });
    cluster.put_job(0, &job);
    run(&cluster, 0, "job run job --wait 1m");
    let all = cluster.get(0, "/v1/jobs/job/executions").unwrap().json();
    let rerun = format!("rerun {} --job job --wait 1m", all[0]["id"].as_str().unwrap());
    assert!(!run(&cluster, 0, &rerun).0);
    fs::write(cluster.path("fixed"), "").unwrap();
    says(&cluster, 0, &rerun, "");
    let (is_good, said) = run(&cluster, 0, &rerun);
    assert!(!is_good && said.contains("its work is done"), "{said}");
    assert_eq!(lines(&cluster.path("done")).len(), 1);
}
