//! Tests of backup and restore.

use std::time::Duration;

use cronclave_base::id::ClusterId;
use cronclave_jobs::model::access::AccessChange;
use cronclave_jobs::model::json::parse_job;
use cronclave_net::trust::Vault;
use cronclave_scheduler::state::level::Level;

use super::*;

impl Bench {
    /// Raises the cluster's feature level, so that it counts the ended executions of each day.
    pub(super) fn apply_level(&self) {
        self.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
    }

    pub(super) async fn restore(&self, query: &str, file: &str) -> Answer {
        self.post(&format!("/v1/restore?{query}"), file.to_owned()).await
    }

    pub(super) async fn change(&self, method: Method, path: &str, body: Value) -> Answer {
        let answer = self.send(self.request(method, path).body(body.to_string())).await;
        assert!(answer.status.is_success(), "{path}: {}", answer.text);
        answer
    }

    pub(super) async fn start_with_vault(vault: &Vault) -> Self {
        let config = HttpConfig { vault: Some(vault.clone()), ..HttpConfig::new(node_name()) };
        let bench = Self::start_with(config).await;
        bench.apply_level();
        bench
    }
}

/// Returns the values on the lines of a backup that have this key.
fn lines_of(backup: &str, key: &str) -> Vec<Value> {
    let lines = backup.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.filter_map(|line| line.get(key).cloned()).collect()
}

#[tokio::test]
async fn a_backup_makes_another_cluster_what_this_one_was() {
    let (old, new) = (Bench::start().await, Bench::start().await);
    new.apply_level();
    let set = |path: &'static str, body: Value| {
        old.send(old.request(Method::PUT, path).body(body.to_string()))
    };
    set("/v1/timezone", json!({ "timezone": "Europe/Vienna" })).await;
    set("/v1/calendars/holidays", json!({ "days": ["12-25"] })).await;
    set("/v1/limits/db", json!({ "max": 2 })).await;
    old.put("first", json!({ "calendars": ["holidays"] })).await;
    old.put("after", json!({ "schedule": "@manually", "parents": ["first"] })).await;
    old.ran("first", Outcome::Succeeded, "done").await;
    old.call(Method::POST, "/v1/pause?label=db&reason=disks").await;
    let backup = old.get("/v1/backup?history").await;
    assert_eq!(backup.header("content-type"), "application/x-ndjson");
    assert_eq!(backup.text.matches("{\"execution\":").count(), 1);
    assert_eq!(lines_of(&backup.text, "node").len(), 1);

    let dry = new.restore("dry_run", &backup.text).await.json();
    let result_of = |name: &str, result: &str| json!({ "job": name, "result": result });
    assert_eq!(dry["jobs"], json!([result_of("first", "new"), result_of("after", "new")]));
    assert!(new.get("/v1/jobs").await.names().is_empty());

    let report = new.restore("", &backup.text).await;
    assert_eq!(report.status, StatusCode::OK, "{}", report.text);
    assert_eq!((&report.json()["dry_run"], &report.json()["settings"]), (&json!(false), &json!(5)));
    for path in ["/v1/timezone", "/v1/calendars", "/v1/limits", "/v1/misfire"] {
        assert_eq!(new.get(path).await.json(), old.get(path).await.json(), "{path}");
    }
    assert_eq!(new.get("/v1/pauses").await.json()[0]["reason"], "disks");
    let first = new.get("/v1/jobs/first").await.json();
    assert_eq!((&first["success_count"], &first["dependent_jobs"]), (&json!(1), &json!(["after"])));
    let again = new.restore("", &backup.text).await.json();
    assert_eq!(again["jobs"], json!([result_of("first", "same"), result_of("after", "same")]));
}

#[tokio::test]
async fn a_backup_that_is_not_whole_changes_nothing() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let backup = bench.get("/v1/backup").await.text;
    let writes = bench.fake.writes();
    let cut = &backup[..backup.rfind("{\"end").unwrap()];
    bench.restore("", cut).await.assert_error(400, "invalid_payload", "incomplete");
    let changed = backup.replace("\"a\"", "\"b\"");
    bench.restore("", &changed).await.assert_error(400, "invalid_payload", "checksum");
    assert_eq!(bench.fake.writes(), writes);
    // Editors on Windows save text in this encoding.
    let utf16: Vec<u8> =
        "\u{feff}".encode_utf16().chain(backup.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    assert_eq!(bench.post("/v1/restore", utf16).await.json()["jobs"][0]["result"], "same");
}

#[tokio::test]
async fn what_was_due_since_the_backup_runs_once_if_it_is_asked_for() {
    let (old, new) = (Bench::start().await, Bench::start().await);
    old.put("often", json!({ "schedule": "@every 1s" })).await;
    old.put("rare", json!({ "schedule": "@at 2099-01-01T00:00:00Z" })).await;
    let backup = old.get("/v1/backup").await.text;
    for _ in 0..5 {
        new.put("other", json!({ "owner": "x" })).await;
        new.put("other", json!({ "owner": "y" })).await;
    }
    let report = new.restore("catch_up", &backup).await.json();
    let caught: Vec<&Value> =
        report["jobs"].as_array().unwrap().iter().map(|job| &job["caught_up"]).collect();
    assert_eq!(caught, [&json!(true), &Value::Null], "{report}");
    assert_eq!(new.get("/v1/jobs/often/executions").await.json().as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn past_times_of_a_restored_job_need_consent_except_the_one_that_is_caught_up() {
    for query in ["catch_up", "catch_up&job=often"] {
        let (old, new) = (Bench::start().await, Bench::start().await);
        new.apply_level();
        old.put("often", json!({ "schedule": "* * * * * *" })).await;
        let backup = old.get("/v1/backup").await.text;
        for owner in 0..10 {
            new.put("other", json!({ "owner": owner.to_string() })).await;
        }
        assert!(new.restore(query, &backup).await.status.is_success());
        let caught_up = new.fake.lock().jobs.open().next().and_then(|it| it.chosen_time());
        assert!(caught_up.is_some(), "{query}");
        let earlier = json!({ "for": "2020-01-01T00:00:00Z" }).to_string();
        let refused = new.post("/v1/jobs/often/run", earlier).await;
        assert!(refused.text.contains("add --lost"), "{query}: {}", refused.text);
    }
}

/// Returns a new cluster into which a file was restored.
async fn restored(query: &str, file: &str) -> Bench {
    let bench = Bench::start().await;
    (0..30).for_each(|_| bench.apply_level());
    assert!(bench.restore(query, file).await.status.is_success());
    bench
}

#[tokio::test]
async fn past_times_of_a_child_or_a_disabled_job_that_is_restored_alone_need_consent() {
    let old = Bench::start().await;
    old.put("a", json!({ "schedule": "@hourly" })).await;
    old.put("kid", json!({ "schedule": "", "parent_job": "a" })).await;
    old.put("off", json!({ "schedule": "@hourly", "disabled": true })).await;
    let backup = old.get("/v1/backup").await.text;
    let new = restored("job=a", &backup).await;
    for query in ["job=kid", "job=off"] {
        assert!(new.restore(query, &backup).await.status.is_success());
    }
    assert!(new.call(Method::POST, "/v1/jobs/off/toggle").await.status.is_success());
    for name in ["kid", "off"] {
        let earlier = json!({ "for": "2020-01-01T00:00:00Z" }).to_string();
        let refused = new.post(&format!("/v1/jobs/{name}/run"), earlier).await;
        assert!(refused.text.contains("add --lost"), "{name}: {}", refused.text);
    }
}

/// Restores a file into a new cluster. Returns whether the report of its job has a gap.
async fn has_gap_after_restore(file: &str) -> bool {
    let bench = restored("", file).await;
    let report = bench.get("/v1/report?from=2023-11-14&to=2023-11-14&timezone=UTC").await.json();
    assert_eq!(report["jobs"][0]["job"], "a", "{report}");
    report["jobs"][0]["gaps"][0].is_object()
}

#[tokio::test]
async fn open_times_of_a_backup_are_a_gap_unless_there_is_one_that_the_schedule_has() {
    for (schedule, decided, cursor, has_gap) in [
        ("@hourly", "19:59:59.999999", "20:00:00", false),
        ("@hourly", "19:59:59.999999", "20:45:00", true),
        ("@hourly", "20:29:59.999999", "20:30:00", true),
        ("@every 1h", "20:29:59.999999", "20:45:00", true),
    ] {
        let (mut job, at) = (job("a"), |time: &str| json!(format!("2023-11-14T{time}Z")));
        (job["schedule"], job["timezone"]) = (json!(schedule), json!("UTC"));
        job["anchor"] = at("10:00:30");
        (job["decided_until"], job["cursor"]) = (at(decided), at(cursor));
        let found = has_gap_after_restore(&json!([job]).to_string()).await;
        assert_eq!(found, has_gap, "{schedule} {decided} {cursor}");
    }
}

/// Returns a list with an hourly job whose only open time is at this minute.
fn hourly_job_with_open_time(minute: u32, is_disabled: bool) -> String {
    let (mut job, at) = (job("a"), |time: &str| json!(format!("2023-11-14T20:{time}Z")));
    (job["schedule"], job["timezone"]) = (json!("0 10 * * * *"), json!("UTC"));
    (job["anchor"], job["disabled"]) = (at("00:30"), json!(is_disabled));
    job["decided_until"] = at(&format!("{:02}:59.999999", minute - 1));
    job["cursor"] = at(&format!("{minute:02}:00"));
    json!([job]).to_string()
}

#[tokio::test]
async fn open_time_of_a_disabled_job_is_a_gap_unless_the_schedule_has_it() {
    for (minute, has_gap) in [(10, false), (30, true)] {
        let file = hourly_job_with_open_time(minute, true);
        assert_eq!(has_gap_after_restore(&file).await, has_gap, "{minute}");
    }
}

#[tokio::test]
async fn second_backup_passes_on_the_open_times_until_they_are_decided() {
    for (minute, is_disabled, has_gap) in [(10, false, false), (30, false, true), (30, true, true)]
    {
        let bench = restored("paused", &hourly_job_with_open_time(minute, is_disabled)).await;
        let second = bench.get("/v1/backup").await.text;
        assert_eq!(has_gap_after_restore(&second).await, has_gap, "{minute} {is_disabled}");
        assert!(bench.call(Method::POST, "/v1/jobs/a/toggle").await.status.is_success());
        let third = bench.get("/v1/backup").await.text;
        assert!(second.contains("open_from") && !third.contains("open_from"), "{second}{third}");
    }
}

/// Returns a list with the job of [`hourly_job_with_open_time`] and a child with these fields.
fn with_child(minute: u32, fields: &Value) -> String {
    let list = hourly_job_with_open_time(minute, false);
    let (mut list, mut kid) = (serde_json::from_str::<Vec<Value>>(&list).unwrap(), job("kid"));
    (kid["schedule"], kid["parent_job"]) = (json!(""), json!("a"));
    (kid["anchor"], kid["cursor"]) = (list[0]["anchor"].clone(), list[0]["anchor"].clone());
    kid.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    list.push(kid);
    json!(list).to_string()
}

async fn child_has_gap(bench: &Bench) -> bool {
    let report = bench.get("/v1/report?from=2023-11-14&to=2023-11-14&timezone=UTC").await.json();
    assert_eq!(report["jobs"][1]["job"], "kid", "{report}");
    report["jobs"][1]["gaps"][0].is_object()
}

#[tokio::test]
async fn restored_child_has_the_gap_for_the_open_time_of_its_root_job() {
    for (minute, has_gap) in [(10, false), (30, true)] {
        let bench = restored("", &with_child(minute, &json!({}))).await;
        assert_eq!(child_has_gap(&bench).await, has_gap, "{minute}");
    }
}

#[tokio::test]
async fn second_backup_passes_on_the_open_time_of_a_child() {
    for (at, has_gap) in [("2023-11-14T20:10:00Z", false), ("2023-11-14T20:30:00Z", true)] {
        let first = with_child(10, &json!({ "open_from": at, "open_until": at }));
        let second = restored("paused", &first).await.get("/v1/backup").await.text;
        assert_eq!(child_has_gap(&restored("", &second).await).await, has_gap, "{at}");
    }
}

#[tokio::test]
async fn due_time_of_an_earlier_default_zone_is_a_gap_after_a_restore() {
    for (zone, has_gap) in [("Etc/UTC", false), ("Asia/Tokyo", true)] {
        let (old, mut job) = (Bench::start().await, job("a"));
        job["schedule"] = json!("30 13 22 * * *");
        let spec = Arc::new(parse_job(job.to_string().as_bytes(), &|_| Ok(())).unwrap());
        let anchor = Wall::from_secs(1_700_000_000);
        let timing = Timing { anchor, next: Some(anchor + Duration::from_secs(10)) };
        old.fake.apply(Command::PutJob { spec, timing });
        (0..15).for_each(|_| old.apply_level());
        old.fake.apply(Command::Settings { timezone: zone.to_owned() });
        let backup = old.get("/v1/backup").await.text;
        assert_eq!(has_gap_after_restore(&backup).await, has_gap, "{zone}");
    }
}

#[tokio::test]
async fn restore_of_one_job_warns_of_the_settings_that_it_had_and_lacks_here() {
    let (old, new) = (Bench::start_with_vault(&Vault::draw()).await, Bench::start().await);
    new.apply_level();
    let rule = json!({ "channel": "webhook", "to": "http://127.0.0.1:9/x", "on": ["lost"],
                       "labels": ["db"] });
    for (path, body) in [
        ("/v1/timezone", json!({ "timezone": "Asia/Tokyo" })),
        ("/v1/misfire", json!({ "misfire": "none" })),
        ("/v1/calendars/off", json!({ "days": ["12-25"] })),
        ("/v1/limits/db", json!({ "max": 1 })),
        ("/v1/secrets/pw", json!({ "value": "hunter2" })),
        ("/v1/notifications/ops", rule),
    ] {
        old.change(Method::PUT, path, body).await;
    }
    new.change(Method::PUT, "/v1/calendars/off", json!({ "days": ["12-24"] })).await;
    let config = json!({ "command": "date", "env": "P=${secret:pw}" });
    let fields = json!({ "schedule": "@daily", "calendars": ["off"], "metadata": { "db": "x" },
                         "executor_config": config });
    old.put("a", fields).await;
    old.put("b", json!({ "timezone": "UTC", "misfire": "all" })).await;
    old.call(Method::POST, "/v1/pause?label=db").await;
    let backup = old.get("/v1/backup").await.text;

    let report = new.restore("job=a,b", &backup).await.json();
    let warnings = report["jobs"][0]["warnings"].to_string();
    for part in
        ["Asia/Tokyo", "late runs", "calendar off", "limit db", "secret pw", "rule ops", "label db"]
    {
        assert!(warnings.contains(part), "{part}: {report}");
    }
    assert_eq!(report["jobs"][1], json!({ "job": "b", "result": "new" }));
    old.call(Method::DELETE, "/v1/jobs/a").await;
    let report = old.restore("job=a", &backup).await.json();
    assert_eq!(report["jobs"][0], json!({ "job": "a", "result": "new" }));
}

#[tokio::test]
async fn restore_of_one_job_warns_of_new_limits_and_pauses_and_of_other_rules() {
    let (old, new) = (Bench::start().await, Bench::start().await);
    old.apply_level();
    new.apply_level();
    for (bench, name, on, to) in [
        (&old, "events", "failure", "x"),
        (&new, "events", "lost", "x"),
        (&old, "receiver", "lost", "x"),
        (&new, "receiver", "lost", "y"),
    ] {
        let to = format!("http://127.0.0.1:9/{to}");
        let rule = json!({ "channel": "webhook", "to": to, "on": [on], "labels": ["db"] });
        bench.change(Method::PUT, &format!("/v1/notifications/{name}"), rule).await;
    }
    old.change(Method::PUT, "/v1/timezone", json!({ "timezone": "Asia/Tokyo" })).await;
    old.put("a", json!({ "metadata": { "db": "x" } })).await;
    let mut step = job("load");
    step.as_object_mut().unwrap().remove("schedule");
    step["metadata"] = json!({ "disk": "x" });
    let flow = json!({ "name": "b", "schedule": "@daily", "steps": [step] });
    old.change(Method::POST, "/v1/jobs", flow).await;
    old.put("c", json!({ "schedule": "TZ=UTC 0 0 2 * * *" })).await;
    old.call(Method::POST, "/v1/pause?label=disk").await;
    new.change(Method::PUT, "/v1/limits/db", json!({ "max": 1 })).await;
    new.call(Method::POST, "/v1/pause?label=db").await;

    let report = new.restore("job=a,b,c", &old.get("/v1/backup").await.text).await.json();
    for (at, part) in [
        (0, "limit db"),
        (0, "label db"),
        (0, "rule events"),
        (0, "rule receiver"),
        (1, "label disk"),
    ] {
        assert!(report["jobs"][at]["warnings"].to_string().contains(part), "{part}: {report}");
    }
    assert_eq!(report["jobs"][2], json!({ "job": "c", "result": "new" }));
}

#[tokio::test]
async fn only_a_whole_restore_takes_over_the_agents_of_the_backup() {
    let (old, new) = (Bench::start().await, Bench::start().await);
    old.apply_level();
    new.apply_level();
    old.fake.apply(Command::Found { cluster: ClusterId(7) });
    old.fake.apply(Command::Refound { cluster: ClusterId(0xab), fork: None });
    old.put("a", json!({})).await;
    let backup = old.get("/v1/backup").await.text;
    for (query, ids) in [("dry_run", &[][..]), ("job=a", &[]), ("", &[7, 0xab])] {
        assert!(new.restore(query, &backup).await.status.is_success());
        let taken = new.fake.lock().jobs.access().predecessors.clone();
        assert_eq!(taken.clusters().map(|id| id.0).collect::<Vec<u64>>(), ids, "{query}");
    }
}

#[tokio::test]
async fn all_settings_come_back_and_what_cannot_is_named() {
    let vault = Vault::draw();
    let old = Bench::start_with_vault(&vault).await;
    old.fake.apply(Command::Found { cluster: ClusterId(7) });
    let rule = json!({ "channel": "webhook", "to": "http://127.0.0.1:9/x", "on": ["lost"],
                       "labels": ["team=db"], "gap": "5m" });
    old.change(Method::PUT, "/v1/notifications/ops", rule).await;
    old.change(Method::PUT, "/v1/roles/web", json!({ "rank": "editor", "jobs": ["web-*"] })).await;
    let token = json!({ "name": "ci", "role": "web", "expires_in": "90d" });
    let token = old.change(Method::POST, "/v1/tokens", token).await.json()["token"].clone();
    let (node, at) = (NodeName::new("agent-1").unwrap(), old.fake.lock().stamp());
    old.fake.apply(Command::Access(AccessChange::Expel { node, at }));
    old.change(Method::PUT, "/v1/secrets/db", json!({ "value": "hunter2" })).await;
    old.put("a", json!({})).await;
    old.ran("a", Outcome::Failed, "").await;
    old.change(Method::POST, "/v1/pause?edits=true&reason=move", json!({})).await;
    let backup = old.get("/v1/backup").await.text;
    assert!(!backup.contains(token.as_str().unwrap()) && !backup.contains("hunter2"));

    let new = Bench::start_with_vault(&vault).await;
    let dry = new.restore("dry_run", &backup).await.json();
    let report = new.restore("", &backup).await.json();
    assert_eq!((&report["set_again"], &dry["set_again"]), (&json!([]), &json!([])), "{report}");
    assert_eq!(report["settings"], dry["settings"]);
    for path in
        ["/v1/notifications", "/v1/roles", "/v1/tokens", "/v1/secrets", "/v1/pauses", "/v1/jobs/a"]
    {
        let (mut ours, mut theirs) = (new.get(path).await.json(), old.get(path).await.json());
        for it in [&mut ours, &mut theirs] {
            // The pause begins when it is restored, and the next scheduled time is calculated anew.
            if let Some(job) = it.as_object_mut() {
                job.remove("next");
            } else if let Some(pause) = it.get_mut(0).and_then(Value::as_object_mut) {
                pause.remove("since");
            }
        }
        assert_eq!(ours, theirs, "{path}");
    }
    assert_eq!(new.get("/v1/jobs/a").await.json()["status"], "failed");
    assert!(new.fake.lock().jobs.pauses().of_cluster().unwrap().allows_edits);
    assert_eq!(new.fake.lock().jobs.access().expelled, old.fake.lock().jobs.access().expelled);

    // A token that was revoked since the backup stays revoked.
    old.call(Method::DELETE, "/v1/tokens/ci").await;
    let report = old.restore("", &backup).await.json();
    assert_eq!(report["set_again"][0]["setting"], "token ci");
    assert_eq!(old.get("/v1/tokens").await.json(), json!([]));
    // A secret that no node can decrypt is not listed as set.
    let other = Bench::start_with_vault(&Vault::draw()).await;
    let report = other.restore("", &backup).await.json();
    assert_eq!(report["set_again"][0]["setting"], "secret db", "{report}");
    assert_eq!(other.get("/v1/secrets").await.json(), json!([]));
}

#[tokio::test]
async fn a_backup_with_history_has_all_of_it_and_none_stops_a_restore() {
    let bench = Bench::start().await;
    bench.apply_level();
    bench.put("many", json!({})).await;
    bench.put("long", json!({})).await;
    let claim = {
        let node = bench.fake.lock();
        let revision = node.jobs.job(&JobName::new("many").unwrap()).unwrap().revision;
        let (trigger, due) = (Trigger::Manual, node.stamp());
        let plan = Plan::Skip("a test".to_owned());
        let job = JobName::new("many").unwrap();
        Claim { job, revision, trigger, due, next: None, plan }
    };
    bench.fake.apply(Command::Claim(vec![claim; 2_500]));
    let output = "x".repeat(250_000);
    for _ in 0..40 {
        bench.ran("long", Outcome::Succeeded, &output).await;
    }
    let backup = bench.get("/v1/backup?history").await.text;
    let runs = lines_of(&backup, "execution");
    let of = |name: &str| runs.iter().filter(|run| run["job_name"] == name).count();
    assert_eq!((of("many"), of("long")), (2_500, 40));
    assert!(runs.iter().all(|run| run["output_truncated"] == false));
    let whole = |run: &&Value| run["output"].as_str().unwrap().len() == output.len();
    assert_eq!(runs.iter().filter(whole).count(), 40);
    assert_eq!(lines_of(&backup, "end")[0]["missing"], json!([]));
    let report = bench.restore("", &backup).await.json();
    assert_eq!((&report["executions_left_out"], &report["missing"]), (&json!(2_540), &json!([])));

    let without = bench.get("/v1/backup").await.text;
    let first: Value = serde_json::from_str(without.lines().next().unwrap()).unwrap();
    assert!(first["missing"][0].as_str().unwrap().contains("execution history"), "{first}");
    assert_eq!(lines_of(&without, "end")[0]["missing"], first["missing"]);
}

#[tokio::test]
async fn a_history_that_cannot_be_read_leaves_no_whole_backup() {
    let bench = Bench::start().await;
    bench.put("a", json!({})).await;
    let full = RequestError::HistoryUnavailable("the disk is full".to_owned());
    // The read of the state succeeds, and everything after it fails.
    bench.fake.feel(Mood::FailsAfter(1, full));
    let request = bench.request(Method::GET, "/v1/backup?history").timeout(Duration::from_secs(30));
    let mut response = request.send().await.unwrap();
    let mut text = Vec::new();
    let end = loop {
        match response.chunk().await {
            Ok(Some(chunk)) => text.extend(chunk),
            end => break end,
        }
    };
    assert!(end.is_err(), "the connection breaks off");
    let text = String::from_utf8(text).unwrap();
    assert!(lines_of(&text, "error")[0].as_str().unwrap().contains("the disk is full"), "{text}");
    bench.fake.feel(Mood::Works);
    bench.restore("", &text).await.assert_error(400, "invalid_payload", "the disk is full");
}

#[tokio::test]
async fn a_restore_saves_what_it_can_with_its_status_and_names_the_rest() {
    let bench = Bench::start().await;
    bench.fake.apply(Command::Raise { level: Level::KNOWN, by: String::new() });
    let list = [
        ("good", "owner", json!("replaced")),
        ("good", "status", json!("failed")),
        ("child", "parent_job", json!("good")),
        ("bad", "schedule", json!("soon")),
        ("orphan", "parent_job", json!("bad")),
        ("typed", "retries", json!("two")),
        ("plugin", "executor", json!("ssh")),
        ("holiday", "calendar", json!("none")),
        ("one", "parent_job", json!("two")),
        ("two", "parent_job", json!("one")),
    ];
    let list = list.map(|(name, field, value)| {
        let mut job = job(name);
        job[field] = value;
        job
    });
    let list = json!(list).to_string();
    let dry = bench.restore("dry_run", &list).await.json();
    let report = bench.restore("report", &list).await.json();
    assert_eq!(dry["jobs"], report["jobs"]);
    let failed = report["jobs"].as_array().unwrap().iter().filter(|it| it["result"] == "failed");
    let failed: Vec<&str> = failed.map(|it| it["job"].as_str().unwrap()).collect();
    assert_eq!(failed, ["good", "bad", "typed", "plugin", "holiday", "one", "orphan", "two"]);
    assert_eq!(bench.get("/v1/jobs").await.names(), ["child", "good"]);
    assert_eq!(bench.get("/v1/jobs?status=failed").await.names(), ["good"]);
    let text = bench.restore("", &list).await.text;
    assert!(text.contains("success create good") && text.contains("fail create bad"), "{text}");
}
