//! Slots, drains, and nodes that are gone or broken, as operators see them.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use crate::cluster::{Cluster, lines, wait};
use crate::notify::Receiver;

/// Starts servers, and an agent with each of these values of `max-runs`.
fn start(servers: usize, slots: &[u32]) -> Cluster {
    let mut cluster = Cluster::prepare(servers, slots.len(), &[]);
    for (agent, slots) in cluster.nodes[servers..].iter_mut().zip(slots) {
        agent.args.extend(["--max-runs".into(), slots.to_string()]);
    }
    (0..cluster.nodes.len()).for_each(|node| cluster.spawn(node));
    cluster.settle(servers, slots.len());
    cluster
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().current_dir(cluster.path("")).stdin(Stdio::null());
    command.args(line.split(' ')).args(["--addr", &cluster.url(0, "")]);
    command
}

/// Returns the exit code of a command, and all that it prints.
fn run(cluster: &Cluster, line: &str) -> (Option<i32>, String) {
    let output = command(cluster, line).output().expect("the binary starts");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

#[track_caller]
fn says(cluster: &Cluster, line: &str, code: i32, part: &str) -> String {
    let (found, said) = run(cluster, line);
    assert!(found == Some(code) && said.contains(part), "{line}: {found:?} {said}");
    said
}

#[track_caller]
fn will_say(cluster: &Cluster, line: &str, part: &str) {
    wait(&format!("{line} to say {part}"), || run(cluster, line).1.contains(part).then_some(()));
}

#[track_caller]
fn shows(cluster: &Cluster, path: &str, part: &str) {
    let text = cluster.get(0, path).expect("the server answers").text;
    assert!(text.contains(part), "{path} lacks {part}: {text}");
}

/// Returns a job for one agent, with `more` fields.
fn job(name: &str, command: &str, more: &Value) -> Value {
    let mut job = json!({
        "name": name, "schedule": "@manually", "tags": { "kind": "agent:1" },
        "executor": "shell", "executor_config": { "shell": "true", "command": command },
    });
    for (key, value) in more.as_object().into_iter().flatten() {
        job[key] = value.clone();
    }
    job
}

/// Returns a command that runs until a file exists, but for two minutes at most.
fn until_there(cluster: &Cluster, file: &str) -> String {
    let file = cluster.path(file);
    format!("for i in $(seq 600); do test -e {} && break; sleep 0.2; done", file.display())
}

#[test]
fn waits_for_slots_are_shown_and_a_drain_waits_for_the_executions() {
    let cluster = start(1, &[2]);
    cluster.put_job(0, &job("long", &until_there(&cluster, "end"), &json!({ "slots": 2 })));
    cluster.put_job(0, &job("one", "true", &json!({ "priority": 5, "sticky": true })));
    cluster.put_job(0, &job("each", "true", &json!({ "tags": { "kind": "agent" } })));
    let large =
        cluster.post(0, "/v1/jobs", &job("large", "true", &json!({ "slots": 3 })).to_string());
    assert!(large.unwrap().text.contains("it needs 3 slots, but max-runs is at most 2"));
    says(&cluster, "job run long", 0, "long has started");
    for name in ["one", "each"] {
        says(&cluster, &format!("job run {name}"), 0, &format!("{name} waits ("));
    }
    will_say(&cluster, "running", "running");
    let running = says(&cluster, "running", 0, "it waits for free slots on a0");
    assert!(running.contains("it waits: its nodes have no free slots"), "{running}");
    assert!(!says(&cluster, "running --json", 0, "long").contains("each"));
    says(&cluster, "job explain one", 0, "no free slots");
    says(&cluster, "job history each", 0, "free slots on a0");
    says(&cluster, "status", 0, "slots: 2 of 2 in use");
    says(&cluster, "members", 0, "2 of 2");
    shows(&cluster, "/v1/jobs/each/runs", r#""trigger":"manual","outcome":"waiting""#);
    shows(&cluster, "/metrics", "cronclave_node_slots_in_use{node_name=\"a0\"} 2\n");
    shows(&cluster, "/metrics", "cronclave_waiting_for_slots 2\n");
    shows(&cluster, "/v1/backup", r#""max_runs":2"#);
    shows(&cluster, "/v1/export", r#""sticky":true"#);
    shows(&cluster, "/jobs/one", "Priority 5.");
    let often = job("often", "true", &json!({ "schedule": "0 3 * * *", "slots": 2 }));
    let other = job("other", "true", &json!({ "schedule": "0 3 * * *" }));
    let plan = cluster.post(0, "/v1/plan", &json!({ "jobs": [often, other] }).to_string());
    assert!(plan.unwrap().text.contains("the 2 slots of the nodes of"));

    says(&cluster, "node drain a00", 1, "did you mean a0?");
    says(&cluster, "node drain a0 --for 2", 1, "for");
    let preview = says(&cluster, "node drain a0 --dry-run", 0, "2 executions go on there");
    assert!(preview.contains("waiting") && !preview.contains("claimed"), "{preview}");
    says(&cluster, "node drain a0", 2, "3 jobs would have no node left");
    shows(&cluster, "/metrics", "cronclave_nodes_drained 0\n");
    let mut drain = command(&cluster, "node drain a0 --yes --wait --reason <b>");
    let mut drain = drain.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    will_say(&cluster, "status", "a0 is drained since");
    shows(&cluster, "/nodes/a0", ": &#60;b&#62;");
    shows(&cluster, "/cluster", "v1/members/a0/resume");
    assert_eq!(drain.try_wait().unwrap(), None);
    fs::write(cluster.path("end"), "").unwrap();
    assert!(wait("the drain to end its wait", || drain.try_wait().unwrap()).success());
    assert_eq!(cluster.rows(0, "each").unwrap()[0].outcome, "succeeded");
    says(&cluster, "running", 0, "it waits: a0 is drained");
    says(&cluster, "node drain a0 --yes --for 1s", 0, "a0 is drained until");
    will_say(&cluster, "job history one", "succeeded");
    assert!(!says(&cluster, "node list", 0, "0 of 2").contains("drained"));
    says(&cluster, "audit", 0, "a0: drain for 1s");
}

#[test]
fn everything_that_waits_shows_one_reason_everywhere() {
    let (cluster, node) = (start(1, &[8]), "a0");
    let (long, elsewhere) = (until_there(&cluster, "end"), json!({ "server": "true" }));
    let step = |name: &str, mut more: Value| {
        (more["name"], more["executor"]) = (json!(name), json!("shell"));
        more["executor_config"] = json!({ "shell": "true", "command": long });
        more
    };
    let steps = json!([
        step("first", json!({ "tags": { "kind": "agent:1" } })),
        step("items", json!({ "for_each": [1, 2], "metadata": { "<db>": "" }, "tags": elsewhere })),
        { "name": "ask", "executor": "approval" },
    ]);
    cluster.put_job(0, &json!({ "name": "flow", "schedule": "@manually", "steps": steps }));
    let retries = json!({ "retries": 1, "retry_backoff": "30m", "tags": elsewhere });
    cluster.put_job(0, &job("retry", "false", &retries));
    cluster.put_job(0, &job("queue", &long, &json!({ "concurrency": "queue", "tags": elsewhere })));
    says(&cluster, "limit set <db> 1", 0, "");
    will_say(&cluster, &format!("node drain {node} --yes"), "is drained");
    for name in ["flow", "retry", "queue", "queue"] {
        says(&cluster, &format!("job run {name}"), 0, name);
    }
    let item = wait("the first item", || {
        let busy: Vec<Value> = serde_json::from_str(&cluster.get(0, "/v1/busy")?.text).ok()?;
        busy.into_iter().find(|it| it["step"] == "items")
    });
    let id = item["run"].as_str().unwrap();

    let (drained, page) = (format!("it waits: {node} is drained"), format!("/jobs/flow/runs/{id}"));
    for (job, kind, reason, page) in [
        ("flow", "drained", &*drained, &*page),
        ("flow", "limit", "it waits: the limit of 1 run with the label <db> is reached", &page),
        ("flow", "approval", "step ask waits for an approval", &page),
        ("retry", "backoff", "it waits: the backoff before its retry ends at", "/jobs/retry"),
        ("queue", "earlier_run", "it waits: concurrency queue: execution", "/jobs/queue"),
    ] {
        will_say(&cluster, "running", reason);
        says(&cluster, &format!("job explain {job}"), 0, reason);
        says(&cluster, "status", 0, &format!("waiting ({kind}): 1, first {job}: {reason}"));
        shows(&cluster, &format!("/v1/jobs/{job}/executions"), reason);
        shows(&cluster, "/metrics", &format!("cronclave_waiting{{reason=\"{kind}\"}} 1\n"));
        let html = reason.replace("<db>", "&#60;db&#62;");
        shows(&cluster, page, &html);
        shows(&cluster, "/", if kind == "approval" { "Approve ask of flow" } else { &html });
    }
    says(&cluster, &format!("run show run-{id}"), 0, "0 of 2 succeeded; it waits: the limit");
    shows(&cluster, "/metrics", "cronclave_waiting_for_slots 0\n");
    says(&cluster, &format!("node resume {node}"), 0, "");
    fs::write(cluster.path("end"), "").unwrap();
    wait("the end of these waits", || {
        (run(&cluster, "status").1.matches("waiting (").count() == 2).then_some(())
    });
}

#[test]
fn a_dead_agent_is_remembered_through_a_restart_until_it_is_forgotten() {
    let mut cluster = start(1, &[4]);
    wait("the record of the agent", || {
        (run(&cluster, "node resume a0").0 == Some(0)).then_some(())
    });
    says(&cluster, "node forget a0", 1, "a0 still answers");
    cluster.kill(1);
    cluster.kill(0);
    cluster.spawn(0);
    will_say(&cluster, "status --check", "cronclave node forget a0");
    shows(&cluster, "/cluster", "v1/members/a0/forget");
    says(&cluster, "members forget a0", 0, "a0 is forgotten");
    assert!(!says(&cluster, "members", 0, "s0").contains("a0"));
    says(&cluster, "status --check", 0, "leader: s0");
    cluster.spawn(1);
    will_say(&cluster, "members", "0 of 4");
}

#[test]
fn a_node_on_which_jobs_fail_to_start_is_avoided_and_named() {
    let mut cluster = Cluster::prepare(1, 2, &[]);
    cluster.nodes[1].args.extend(["--tag".into(), "disk=fast".into()]);
    // Only this agent does not find the program of the jobs.
    let script = cluster.path("without-path");
    let text =
        format!("#!/bin/sh\nPATH=/nowhere exec {} \"$@\"\n", env!("CARGO_BIN_EXE_cronclave"));
    fs::write(&script, text).unwrap();
    cluster.nodes[1].args.insert(0, script.display().to_string());
    cluster.nodes[1].binary = Some("/bin/sh".into());
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.settle(1, 2);
    let more = json!({ "prefer": { "disk": "fast" }, "executor_config": { "command": "true" } });
    for name in ["x", "y", "z"] {
        cluster.put_job(0, &job(name, "", &more));
    }
    // The first runs can come before the preferred agent takes orders.
    wait("the problem", || {
        for name in ["x", "y", "z"] {
            run(&cluster, &format!("job run {name} --wait 10s"));
        }
        run(&cluster, "status").1.contains("a0 is avoided, because").then_some(())
    });
    says(&cluster, "job run x --wait 20s", 0, "x has succeeded");
    says(&cluster, "node list", 0, "avoided until");
    says(&cluster, "node resume a0", 0, "a0");
    says(&cluster, "status --check", 0, "leader: s0");
    says(&cluster, "job run x --wait 20s", 1, "x has failed");
}

#[test]
fn a_job_that_keeps_failing_is_paused_with_one_message_and_no_apply_resumes_it() {
    let (cluster, receiver) = (start(1, &[]), Receiver::start());
    receiver.listens.store(true, Ordering::Relaxed);
    let more = json!({ "schedule": "@every 1s", "pause_after_failures": 2, "tags": {},
                       "concurrency": "forbid" });
    let rule = json!({ "name": "ops", "channel": "webhook", "to": receiver.url, "gap": "0s" });
    let mut file =
        json!({ "jobs": [job("bad", "false", &more)], "notifications": [rule], "pauses": [] });
    fs::write(cluster.path("all.json"), file.to_string()).unwrap();
    wait("the level", || (run(&cluster, "node resume s0").0 == Some(0)).then_some(()));
    says(&cluster, "apply all.json --yes --days 0", 0, "bad");
    will_say(&cluster, "pauses", "2 runs in a row have failed");
    says(&cluster, "status", 0, "cronclave resume --job bad");
    shows(&cluster, "/jobs/bad", "2 runs in a row have failed");
    assert!(!cluster.get(0, "/v1/export").unwrap().text.contains("in a row"));
    file["jobs"][0]["owner"] = "ada".into();
    fs::write(cluster.path("all.json"), file.to_string()).unwrap();
    says(&cluster, "apply all.json --yes --prune --days 0", 0, "it stays paused");
    says(&cluster, "job list", 0, "paused");
    // This message follows all earlier ones.
    cluster.put_job(0, &job("last", "false", &json!({ "tags": {} })));
    says(&cluster, "job run last", 0, "last");
    let titles = wait("the messages", || {
        let heard = receiver.heard.lock().unwrap();
        let mut titles: Vec<String> = heard.iter().map(|it| it["title"].to_string()).collect();
        titles.sort();
        (titles.len() >= 3 && titles.last()?.contains("last")).then_some(titles)
    });
    let paused = "bad keeps failing, and is paused: 2 runs in a row have failed";
    assert!(titles.len() == 3 && titles[1].contains(paused), "{titles:?}");
}

/// Runs 100 jobs on five agents while two leaders are killed, and judges by the files of the jobs.
pub(crate) fn share_slots_through_kills() {
    const SLOTS: [u32; 5] = [2, 4, 6, 8, 10];
    let mut cluster = Cluster::prepare(3, 5, &[]);
    for (agent, slots) in cluster.nodes[3..].iter_mut().zip(SLOTS) {
        agent.args.extend(["--max-runs".into(), slots.to_string()]);
        agent.variables.push(("MARKS", agent.dir.join("marks").into()));
    }
    (0..8).for_each(|node| cluster.spawn(node));
    cluster.settle(3, 5);
    for agent in 0..5 {
        will_say(&cluster, &format!("node resume a{agent}"), "neither");
    }
    // Half of the slots are filled first, and stay in use until the shares are counted.
    let hold = until_there(&cluster, "counted");
    let work = format!("echo +$CRONCLAVE_JOB >> $MARKS; {hold}; sleep 3; echo - >> $MARKS");
    let jobs: Vec<Value> = (0..100).map(|at| job(&format!("j{at}"), &work, &Value::Null)).collect();
    assert_eq!(
        cluster
            .post(0, "/v1/apply", &json!({ "jobs": jobs }).to_string())
            .expect("it answers")
            .status,
        200
    );
    let files: Vec<_> = cluster.nodes[3..].iter().map(|it| it.dir.join("marks")).collect();
    let starts = || files.iter().map(|it| lines(it).into_iter().filter(|line| line != "-"));
    let counts = || starts().map(Iterator::count).collect::<Vec<_>>();
    let await_starts =
        |all| wait("starts", || (counts().iter().sum::<usize>() >= all).then(counts));
    let run_jobs = |numbers: std::ops::Range<usize>| {
        for at in numbers {
            assert_eq!(
                cluster.post(0, &format!("/v1/jobs/j{at}/run"), "").expect("it answers").status,
                200
            );
        }
    };
    run_jobs(0..15);
    assert_eq!(await_starts(15), [1, 2, 3, 4, 5]);
    run_jobs(15..100);
    fs::write(cluster.path("counted"), "").expect("the directory is ours");
    for started in [35, 65] {
        await_starts(started);
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.spawn(leader);
    }
    await_starts(100);
    wait("all ends", || (cluster.get(0, "/v1/busy?waiting")?.text == "[]").then_some(()));
    let peak = |file| {
        let running = lines(file).into_iter().scan(0, |running, line| {
            *running = if line == "-" { *running - 1 } else { *running + 1 };
            Some(*running)
        });
        running.max().unwrap_or(0)
    };
    let peaks: Vec<u32> = files.iter().map(|file| peak(file)).collect();
    eprintln!("max-runs {SLOTS:?}, most at once {peaks:?}, runs {:?}", counts());
    assert_eq!(peaks, SLOTS);
    let names: std::collections::BTreeSet<String> = starts().flatten().collect();
    assert_eq!((names.len(), starts().flatten().count()), (100, 100));
    for (runs, slots) in counts().into_iter().zip(SLOTS.map(|it| it as usize)) {
        assert!((2 * slots..=5 * slots).contains(&runs), "{runs} runs on {slots} slots");
    }
}
