//! Rehearsals of small backups, through the library and the program.

use std::process::Command;

use cronclave_rehearse::{Report, rehearse};
use serde_json::{Value, json};

const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../sim/scenarios/shop.jsonl");

/// Returns a backup with three servers in two sites, the agent `db`, and these lines. It was taken
/// just before 2026-12-24 00:00 UTC.
fn backup(more: &[Value]) -> String {
    let node = |name: &str, tags: Value| {
        let leader = name == "s2";
        json!({ "node": { "name": name, "tags": tags, "alive": true, "leader": leader } })
    };
    let mut lines = vec![json!({ "cronclave_backup": 1, "taken_at": "2026-12-23T23:59:30Z" })];
    for (name, site) in [("s1", "a"), ("s2", "a"), ("s3", "b")] {
        lines.push(node(name, json!({ "server": "true", "site": site })));
    }
    lines.push(node("db", json!({ "role": "db", "site": "b", "port": "7000" })));
    lines.extend_from_slice(more);
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    let crc = format!("{:08x}", crc32c::crc32c(text.as_bytes()));
    format!("{text}{}\n", json!({ "end": { "lines": lines.len(), "crc32c": crc } }))
}

/// Returns the line of a job for `db`.
fn job(name: &str, schedule: &str, more: Value) -> Value {
    let mut job = json!({ "name": name, "schedule": schedule, "tags": { "role": "db:1" } });
    job["executor"] = json!("shell");
    job["executor_config"] = json!({ "command": "work" });
    for (key, value) in more.as_object().expect("the fields are an object") {
        job[key] = value.clone();
    }
    json!({ "job": job })
}

fn try_run(backup: &[u8], options: Value) -> Result<Report, String> {
    let options = serde_json::from_value(options).map_err(|error| error.to_string())?;
    rehearse(backup, &options, &mut |_| {})
}

fn run(lines: &[Value], options: Value) -> Report {
    try_run(backup(lines).as_bytes(), options).expect("the input is valid")
}

fn scenario(report: &Report, name: &str) -> Value {
    let data = json!(report);
    let mut all = data["scenarios"].as_array().into_iter().flatten();
    all.find(|it| it["name"] == name).unwrap_or_else(|| panic!("{}", report.text())).clone()
}

/// Returns the incidents of a scenario as `job kind 02:00:00`, sorted.
fn incidents(report: &Report, name: &str) -> Vec<String> {
    let line = |it: &Value| {
        let [job, kind, due] = ["job", "kind", "due"].map(|key| it[key].as_str().unwrap_or(""));
        format!("{job} {kind} {}", &due[11..19])
    };
    let scenario = scenario(report, name);
    let mut all: Vec<_> =
        scenario["incidents"].as_array().into_iter().flatten().map(line).collect();
    all.sort();
    all
}

#[track_caller]
fn says(report: &Report, part: &str) {
    assert!(report.text().contains(part), "{part:?} is not in:\n{}", report.text());
}

#[test]
fn both_remedies_for_a_missed_run_work() {
    let mut options = json!({ "down": ["site=b@01:00..03:30"] });
    let export = [job("export", "0 2 * * *", json!({}))];
    let report = run(&export, options.clone());
    assert!(!report.is_fine());
    says(&report, "export: the run of Thu 02:00 is missed, because db is unavailable.");
    says(&report, "Add another node with role=db, or set misfire_grace to 2h.");

    let patient =
        run(&[job("export", "0 2 * * *", json!({ "misfire_grace": "2h" }))], options.clone());
    assert!(patient.is_fine());
    says(&patient, "is 1h30m late");
    options["agent"] = json!(["db2, role=db,", ""]);
    assert_eq!(incidents(&run(&export, options), "your faults"), [""; 0]);
}

#[test]
fn skipping_idle_time_changes_no_result() {
    let lines = [
        json!({ "limit": { "label": "io", "max": 1 } }),
        job("again", "0 * * * *", json!({ "retries": 1 })),
        job("once", "0 * * * *", json!({ "tags": { "port": "7000" } })),
        job("child", "", json!({ "parents": ["once"] })),
        job("hasty", "* * * * *", json!({ "node_wait": "45s", "tags": { "role": "db" } })),
        job("alone", "*/20 * * * * *", json!({ "concurrency": "forbid" })),
        job("all", "* * * * *", json!({ "tags": {}, "max_runtime": "10s" })),
        job("io1", "5 * * * *", json!({ "metadata": { "io": "" } })),
        job("io2", "5 * * * *", json!({ "metadata": { "io": "" } })),
    ];
    let [fast, slow] = [false, true].map(|every_heartbeat| {
        let mut options = json!({ "hours": 0.1, "duration": ["25s"], "down": ["db@+10s..+3m10s"] });
        options["kill"] = json!(["leader@00:04:30"]);
        options["every_heartbeat"] = json!(every_heartbeat);
        run(&lines, options)
    });
    for name in ["no faults", "your faults"] {
        assert_eq!(incidents(&fast, name), incidents(&slow, name));
        assert_eq!(scenario(&fast, name)["started"], scenario(&slow, name)["started"]);
    }
    let found = incidents(&fast, "your faults").join("\n");
    for part in [
        "again twice",
        "once lost",
        "child skipped 00:01:1",
        "hasty missed 00:02:00",
        "hasty late 00:03:00",
        "alone skipped",
        "all partial",
        "all overdue",
    ] {
        assert!(found.contains(part), "{part} is not in:\n{found}");
    }
    says(&fast, "Add another node with role=db and tag the job role=db:1, or set node_wait");
    says(&fast, "s2 (the leader) is killed");
    says(&fast, "25.5s late, because the limit of io is reached");
}

#[test]
fn all_jobs_after_a_missed_or_lost_run_are_listed_and_a_clean_up_runs() {
    let after = |name: &str, parent: &str, run_on: &str| {
        job(name, "", json!({ "parents": [parent], "run_on": run_on }))
    };
    let lines = [
        job("export", "1 0 * * *", json!({ "tags": { "role": "db" }, "node_wait": "30s" })),
        after("load", "export", "success"),
        after("report", "load", "success"),
        after("clean", "report", "completion"),
    ];
    let (load, report) = ("load skipped", "report skipped");
    for (down, expected) in [
        ("db@00:00:10..00:05:00", &["clean skipped", "export missed", load, report][..]),
        ("db@00:01:10..00:05:00", &["clean late", "export lost", load, report]),
    ] {
        let report = run(&lines, json!({ "hours": 0.1, "duration": ["25s"], "down": [down] }));
        let found = incidents(&report, "your faults");
        let kinds: Vec<_> = found.iter().filter_map(|it| Some(it.rsplit_once(' ')?.0)).collect();
        assert_eq!(kinds, expected);
    }
}

#[test]
fn history_intervals_calendars_and_pauses_come_from_the_backup() {
    let ran = |minutes: u32| {
        let mut row = json!({ "job_name": "sync", "outcome": "succeeded" });
        row["started_at"] = json!("2026-12-23T10:00:00Z");
        row["finished_at"] = json!(format!("2026-12-23T10:{minutes:02}:00Z"));
        json!({ "execution": row })
    };
    for anchor in ["2025-03-01T00:07:00.5Z", "2027-03-01T00:07:00.5Z"] {
        let lines = [
            json!({ "calendar": { "name": "eve", "days": ["12-24"] } }),
            json!({ "pause": { "job": "paused", "until": "2026-12-24T00:58:30Z" } }),
            job("sync", "@every 30m", json!({ "anchor": anchor })),
            job("rests", "* * * * *", json!({ "calendars": ["eve"] })),
            job("paused", "* * * * *", json!({})),
            job("expired", "* * * * *", json!({ "expires_at": "2026-01-01T00:00:00Z" })),
            ran(1),
            ran(35),
            ran(40),
        ];
        let report = run(&lines, json!({ "hours": 1 }));
        assert_eq!(incidents(&report, "no faults"), ["sync overlap 00:37:00"]);
        assert_eq!(scenario(&report, "no faults")["started"], 3);
    }
}

#[test]
fn the_loss_of_each_node_and_site_is_rehearsed() {
    let lines = [job("export", "0 2 * * *", json!({}))];
    let report = run(&lines, json!({ "each_server_once": true, "each_site_once": true }));
    assert_eq!(incidents(&report, "without s2"), [""; 0]);
    assert_eq!(incidents(&report, "without db"), ["export missed 02:00:00"]);
    assert_eq!(incidents(&report, "db down for 10m"), ["export lost 02:00:00"]);
    assert_eq!(incidents(&report, "without site=a"), ["export blocked 02:00:00"]);
    assert_eq!(scenario(&report, "without site=a")["longest_without_leader"], 86_400.0);
}

#[test]
fn upgrade_clock_change_and_double_load_are_rehearsed() {
    let lines = [
        job("long", "0 * * * *", json!({})),
        job("short", "30 2 * * *", json!({ "timezone": "Europe/Berlin" })),
    ];
    let mut options = json!({ "upgrade": true, "clock_change": true, "double_load": true });
    (options["hours"], options["duration"]) = (json!(2), json!(["long=40m"]));
    let report = run(&lines, options);
    says(&report, "Thu 01:40:05 db is started again");
    assert!(report.is_fine());
    assert_eq!(incidents(&report, "clock change in Europe/Berlin"), ["short shifted 01:00:00"]);
    assert_eq!(incidents(&report, "runs twice as long"), ["long overlap 01:00:00"]);
    assert_eq!(scenario(&report, "each job twice")["started"], 6);
}

#[test]
fn a_plan_names_nodes_and_times_of_day() {
    let plan = "\u{feff}plan 1\r\nclients 0\r\nt=01:50 partition s1,s2,s3 db\r\nt=9000 end\r\n";
    let report = run(&[job("export", "0 2 * * *", json!({}))], json!({ "plan": plan }));
    assert_eq!(incidents(&report, "your faults"), ["export late 02:00:00"]);
    says(&report, "is 30m");
}

#[test]
fn a_cluster_without_any_node_left_is_reported() {
    let lines = [job("hourly", "0 * * * *", json!({}))];
    let report = run(&lines, json!({ "down": ["site=a,site=b@20:30"] }));
    says(&report, "3 runs from Thu 21:00 to Thu 23:00 are still waiting at the end");
}

#[test]
fn wrong_input_is_named() {
    let good = backup(&[]);
    for (options, part) in [
        (json!({ "kill": ["db"] }), "expected nodes and a time"),
        (json!({ "kill": ["db9@02:00"] }), "the nodes are s1, s2, s3, db"),
        (json!({ "down": ["db@25:00"] }), "is not a time"),
        (json!({ "down": ["db@+2h..+1h"] }), "after the start"),
        (json!({ "stop": ["db@02:00"], "hours": 1 }), "change --from or --hours"),
        (json!({ "hours": 1e30 }), "expected 0.001 to 168"),
        (json!({ "from": "1999-01-01" }), "2000 to 2099"),
        (json!({ "duration": ["nope=1s"] }), "no job \"nope\""),
        (json!({ "agent": ["role=db"] }), "is not a node"),
        (json!({ "each_site_once": true, "site_tag": "rack" }), "do not differ in the tag rack"),
        (json!({ "plan": "plan 1\nt=1 kill n9" }), "line 2 of the plan: no node"),
        (json!({ "plan": "kill db" }), "line 1 of the plan"),
    ] {
        let error = try_run(good.as_bytes(), options).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
    for (file, part) in [("[]", "not a backup"), (&good.replace("s3", "s4"), "checksum")] {
        assert!(try_run(file.as_bytes(), json!({})).unwrap_err().contains(part));
    }
}

#[test]
fn text_of_a_backup_stays_text_however_it_was_saved() {
    let text = backup(&[job("a", "@daily", json!({ "tags": { "x": "<img>\u{1b}" } }))]);
    let utf16: Vec<u8> =
        text.replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let report = try_run(&utf16, json!({})).unwrap();
    says(&report, "no node has x=<img> .");
    assert!(report.page().contains("&lt;img&gt;") && !report.page().contains("<img>"));
}

#[test]
fn the_exit_code_is_the_verdict() {
    for (more, code) in [("--seed=2", 0), ("--down=db2@02:01", 1), ("--down=db2", 2)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave-rehearse"));
        let done = command.args([SHOP, "--from=02:00", "--hours=0.1", more]).output().unwrap();
        assert_eq!(done.status.code(), Some(code), "{done:?}");
    }
}

#[test]
fn the_example_in_the_docs_has_these_findings() {
    let options = json!({ "down": ["site=b@01:00..03:30"], "kill": ["leader@04:00"] });
    let report = try_run(&std::fs::read(SHOP).unwrap(), options).unwrap();
    let docs = include_str!("../../../docs/guides/rehearsal.md").lines();
    let findings: Vec<&str> = docs.filter(|line| line.starts_with("  ! ")).collect();
    assert_eq!(findings.len(), 2);
    // Without faults, its three jobs take 45, 40 and 15 minutes.
    says(&report, "The limit of heavy is reached for 1h40m");
    findings.iter().for_each(|line| says(&report, line));
}

#[test]
fn workflow_ends_later_if_the_node_of_a_step_is_down() {
    let ask = json!({ "name": "ask", "parents": ["extract"], "executor": "approval" });
    let steps = json!([
        { "name": "extract", "tags": { "site": "a:1" }, "results": ["files"],
          "executor_config": { "command": "extract ${run:date}" } },
        ask,
        { "name": "load", "parents": ["ask"], "for_each": { "result": "extract.files" },
          "executor_config": { "command": "load ${run:item}" } },
    ]);
    let more = json!({ "executor": "steps", "executor_config": {}, "steps": steps,
                       "misfire_grace": "3h" });
    let durations = ["nightly.extract=10m", "nightly.load=40m"];
    let options = json!({ "hours": 6, "duration": durations, "down": ["db@02:05..03:30"] });
    let report = run(&[job("nightly", "0 2 * * *", more)], options);
    assert_eq!(incidents(&report, "no faults"), [] as [&str; 0]);
    assert_eq!(scenario(&report, "no faults")["started"], 1);
    says(
        &report,
        "nightly, step load: the run of Thu 02:00 is 1h20m late, because db is unavailable",
    );
    says(&report, "The run ends at Thu 04:10");
}

#[test]
fn runs_wait_for_slots_by_their_priority() {
    let jobs = [
        job("first", "0 1 * * *", json!({ "slots": 2 })),
        job("low", "5 1 * * *", json!({ "slots": 2 })),
        job("urgent", "10 1 * * *", json!({ "slots": 2, "priority": 9 })),
    ];
    // The limit also holds after a restart of the node.
    let options = json!({ "hours": 3, "duration": ["20m"], "max_runs": ["role=db=2"],
                          "kill": ["db@00:30..00:35"] });
    let report = run(&jobs, options);
    // In the order of their times, the longest delay would be 30 minutes.
    says(&report, "Thu 01:10 are up to 35m late, because no slots are free on db");
    says(&report, "All slots of db are in use for 1h in all");
    assert!(incidents(&report, "your faults").contains(&"low late 01:05:00".to_owned()));
    let large = run(
        &[job("huge", "5 0 * * *", json!({ "slots": 3 }))],
        json!({ "hours": 2, "max_runs": ["2"] }),
    );
    says(&large, "is missed, because it takes 3 slots, more than max-runs of db");
    let wrong = try_run(backup(&[]).as_bytes(), json!({ "max_runs": ["db=many"] }));
    assert!(wrong.unwrap_err().starts_with("--max-runs db=many: expected a number"));
}
