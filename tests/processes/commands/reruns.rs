//! Each command that repairs a day starts only the work that the day lacks.

use std::fs;

use serde_json::{Value, json};

use super::Shell;
use crate::cluster::{Cluster, wait};

/// Jobs whose processes note their start, and fail while a file with their name exists.
struct Nights {
    cluster: Cluster,
    shell: Shell,
}

impl Nights {
    fn start() -> Self {
        let cluster = Cluster::start(1, 0);
        Self { shell: Shell::of(&cluster), cluster }
    }

    fn work(&self, name: &str, notes: &str) -> Value {
        let (log, broken) = (self.cluster.path("starts"), self.cluster.path(name));
        let (log, broken) = (log.display(), broken.display());
        let command = format!("echo {name} {notes} >> {log}; test ! -e {broken}");
        json!({ "shell": "true", "command": command })
    }

    fn save(&self, job: &Value) {
        let answer = self.cluster.post(0, "/v1/jobs", &job.to_string()).expect("it answers");
        assert_eq!(answer.status, 201, "{job}");
    }

    fn set_broken(&self, name: &str, is_broken: bool) {
        let path = self.cluster.path(name);
        let done = if is_broken { fs::write(path, "") } else { fs::remove_file(path) };
        done.expect("the directory is ours");
    }

    /// Runs a command, and checks its exit code and the processes that start because of it.
    #[track_caller]
    fn check(&self, line: &str, code: i32, starts: &[&str]) -> String {
        let log = self.cluster.path("starts");
        fs::write(&log, "").expect("the directory is ours");
        let errors = self.shell.fail(&Vec::from_iter(line.split(' ')), code);
        let read = || fs::read_to_string(&log).expect("it was written");
        wait(line, || {
            let is_idle =
                || self.cluster.get(0, "/v1/busy").is_some_and(|it| it.text.trim() == "[]");
            (read().lines().count() >= starts.len() && is_idle()).then_some(())
        });
        assert_eq!(Vec::from_iter(read().lines()), starts, "{line}");
        errors
    }

    /// Returns the id of the newest record in a list of the API.
    fn newest(&self, path: &str) -> String {
        let list = self.cluster.get(0, path).expect("it answers").text;
        let list: Value = serde_json::from_str(&list).expect("it is JSON");
        list[0]["id"].as_str().expect("there is one").to_owned()
    }
}

#[test]
fn a_workflow_keeps_its_finished_steps_whichever_command_asks() {
    let nights = Nights::start();
    nights.save(&json!({
        "name": "flow", "schedule": "@yearly", "executor": "steps",
        "steps": [
            { "name": "pay", "executor_config": nights.work("pay", "") },
            { "name": "mail", "parents": ["pay"], "executor_config": nights.work("mail", "") },
        ],
    }));
    nights.set_broken("mail", true);
    let day = "job run flow --for 2026-01-01 --wait 20s";
    nights.check(day, 1, &["pay", "mail"]);
    nights.check(day, 1, &["mail"]);
    nights.check("job backfill flow --from 2026-01-01 --to 2026-01-01 --yes", 1, &["mail"]);
    nights.check(&format!("{day} --whole"), 1, &["pay", "mail"]);
    nights.set_broken("mail", false);
    let rerun = format!("rerun {} --yes", nights.newest("/v1/jobs/flow/runs"));
    nights.check(&rerun, 0, &["mail"]);
    nights.check("job backfill flow --from 2026-01-01 --to 2026-01-01 --yes", 0, &[]);
}

#[test]
fn a_child_is_repaired_alone_and_never_gets_an_empty_result() {
    let nights = Nights::start();
    let (fetch, load) = (nights.work("fetch", ""), nights.work("load", "$CRONCLAVE_IN_FILE"));
    nights.save(&json!({
        "name": "fetch", "schedule": "@yearly", "executor": "shell", "executor_config": fetch,
    }));
    nights.save(&json!({
        "name": "load", "parents": ["fetch"], "executor": "shell", "executor_config": load,
    }));
    let backfill = |day| format!("job backfill fetch --from {day} --to {day} --children --yes");
    nights.set_broken("load", true);
    nights.check(&backfill("2025-01-01"), 1, &["fetch", "load"]);
    nights.set_broken("load", false);
    nights.check(&backfill("2025-01-01"), 0, &["load"]);

    nights.set_broken("fetch", true);
    nights.check(&backfill("2026-01-01"), 1, &["fetch"]);
    let failed = nights.newest("/v1/jobs/fetch/executions?_sort=id&_order=DESC");
    nights.check(&format!("rerun {failed} --yes"), 0, &["fetch"]);
    let mark = "job mark-done fetch --for 2026-01-01 --note copied";
    let refusal = nights.check(mark, 1, &[]);
    assert!(refusal.contains("--result"), "{refusal}");
    assert_eq!(nights.check(&format!("{mark} --result file=a.csv"), 0, &["load a.csv"]), "");

    nights.check(&backfill("2024-01-01"), 1, &["fetch"]);
    nights.shell.say(&["job", "clear-history", "load"]);
    let mark = "job mark-done fetch --for 2024-01-01 --note copied --result file=b.csv";
    let warning = nights.check(mark, 0, &[]);
    let advice = warning.split_once("use cronclave ").expect("it warns").1;
    nights.check(advice.trim(), 0, &["load b.csv"]);

    let refusal = nights.check("job mark-done fetch --for 2200-01-01 --note early", 1, &[]);
    assert!(refusal.contains("this time has not come yet"), "{refusal}");
}

#[test]
fn a_skipped_child_gets_the_results_of_its_parent_and_repeats_nothing() {
    let nights = Nights::start();
    let mut fetch = nights.work("fetch", "");
    fetch["command"] = format!(
        "echo file=a.csv > ${{CRONCLAVE_RESULT:-/dev/null}}; {}",
        fetch["command"].as_str().unwrap()
    )
    .into();
    nights.save(&json!({
        "name": "fetch", "schedule": "@yearly", "executor": "shell", "executor_config": fetch,
    }));
    nights.check("job run fetch --for 2024-01-01 --wait 20s", 0, &["fetch"]);
    let load = nights.work("load", "$CRONCLAVE_IN_FILE");
    nights.save(&json!({
        "name": "load", "parents": ["fetch"], "executor": "shell", "executor_config": load,
    }));
    for _ in 0..2 {
        let warning = nights.check("job run load --for 2024-01-01", 0, &["load"]);
        assert!(warning.contains("may lack CRONCLAVE_IN_"), "{warning}");
    }

    let last = || {
        format!("rerun {} --yes", nights.newest("/v1/jobs/load/executions?_sort=id&_order=DESC"))
    };
    nights.set_broken("load", true);
    nights.check("job run load --for 2023-01-01", 0, &["load"]);
    nights.set_broken("load", false);
    nights.check("job backfill fetch --from 2023-01-01 --to 2023-01-01 --yes", 0, &["fetch"]);
    nights.check(&last(), 0, &["load a.csv"]);

    let skip = || {
        nights.set_broken("fetch", true);
        nights.check("job run fetch --for 2025-01-01 --wait 20s", 1, &["fetch"]);
        nights.set_broken("fetch", false);
        last()
    };
    let rerun = skip();
    assert!(nights.check(&rerun, 1, &[]).contains("no record has the results"));
    nights.check("job backfill fetch --from 2025-01-01 --to 2025-01-01 --yes", 0, &["fetch"]);
    nights.check(&rerun, 0, &["load a.csv"]);
    let rerun = skip();
    assert!(nights.check(&rerun, 1, &[]).contains("--allow-repeats"));
    nights.check(&format!("{rerun} --allow-repeats"), 0, &["load a.csv"]);
    let warning =
        nights.check("job run load --for 2025-01-01 --set timeout=1h", 0, &["load a.csv"]);
    assert!(warning.contains("all work of that time runs again"), "{warning}");
}

#[test]
fn a_workflow_that_has_run_before_its_parent_gets_the_results_in_its_next_round() {
    let nights = Nights::start();
    let fetch = json!({ "shell": "true", "command": "echo file=a.csv > $CRONCLAVE_RESULT" });
    nights.save(&json!({
        "name": "fetch", "schedule": "@yearly", "executor": "shell", "executor_config": fetch,
    }));
    let load = nights.work("load", "$CRONCLAVE_IN_FILE");
    nights.save(&json!({
        "name": "flow", "parents": ["fetch"], "executor": "steps",
        "steps": [
            { "name": "ping", "executor_config": { "command": "true" } },
            { "name": "load", "executor_config": load },
        ],
    }));
    let repairs = [("2024-01-01", "rerun RUN --yes"), ("2025-01-01", "job run flow --for DAY")];
    for (day, repair) in repairs {
        nights.set_broken("load", true);
        nights.check(&format!("job run flow --for {day} --wait 20s"), 1, &["load"]);
        nights.set_broken("load", false);
        nights.check(&format!("job backfill fetch --from {day} --to {day} --yes"), 0, &[]);
        let repair = repair.replace("RUN", &nights.newest("/v1/jobs/flow/runs"));
        nights.check(&repair.replace("DAY", day), 0, &["load a.csv"]);
    }
}

#[test]
fn a_backfill_with_children_runs_those_that_an_earlier_one_has_left_behind() {
    let nights = Nights::start();
    let (fetch, load) = (nights.work("fetch", ""), nights.work("load", "$CRONCLAVE_DATE"));
    nights.save(&json!({
        "name": "fetch", "schedule": "@yearly", "executor": "shell", "executor_config": fetch,
    }));
    nights.save(&json!({
        "name": "load", "parents": ["fetch"], "executor": "shell", "executor_config": load,
    }));
    let backfill = "job backfill fetch --from 2024-01-01 --to 2024-01-01 --yes";
    nights.check(backfill, 0, &["fetch"]);
    let with_children = format!("{backfill} --children");
    nights.shell.say(&["pause", "--job", "load"]);
    let plan = nights.shell.say(&Vec::from_iter(with_children.split(' ')));
    assert!(plan.contains("LEFT OUT BECAUSE") && plan.contains("paused"), "{plan}");
    nights.shell.say(&["resume", "--job", "load"]);
    nights.check(&with_children, 0, &["load 2024-01-01"]);
    nights.check(&with_children, 0, &[]);
}

#[test]
fn a_wait_learns_of_the_success_that_deletes_an_ephemeral_job() {
    let nights = Nights::start();
    let work = nights.work("once", "");
    let plain = json!({ "executor": "shell", "executor_config": work });
    let steps = json!({ "executor": "steps", "steps": [{ "name": "a", "executor_config": work }] });
    for mut job in [plain, steps] {
        (job["name"], job["schedule"]) = ("once".into(), "@manually".into());
        job["ephemeral"] = true.into();
        nights.save(&job);
        nights.set_broken("once", true);
        assert!(nights.check("job run once --wait 20s", 1, &["once"]).contains("has failed"));
        nights.set_broken("once", false);
        nights.check("job run once --wait 20s", 0, &["once"]);
    }
}

#[test]
fn times_behind_a_failed_one_are_shown_with_their_cause() {
    let nights = Nights::start();
    nights.set_broken("book", true);
    nights.save(&json!({
        "name": "book", "schedule": "@every 2s", "depends_on_past": true, "concurrency": "forbid",
        "executor": "shell", "executor_config": nights.work("book", ""),
    }));
    wait("held times", || nights.shell.say(&["running"]).contains("depends_on_past").then_some(()));
    let status = nights.shell.say(&["status"]);
    assert!(status.contains("runs waiting for an earlier one"), "{status}");
    assert!(status.contains("-> rerun the earlier time"), "{status}");
}

#[test]
fn night_is_repaired_after_a_new_schedule_and_a_renamed_step_needs_consent() {
    let nights = Nights::start();
    let flow = |schedule: &str, first: &str| {
        let steps =
            [first, "mail"].map(|it| json!({ "name": it, "executor_config": nights.work(it, "") }));
        json!({ "name": "flow", "schedule": schedule, "executor": "steps", "steps": steps })
    };
    let plain = |schedule: &str| {
        let work = nights.work("plain", "$CRONCLAVE_TIME");
        json!({ "name": "plain", "schedule": schedule, "executor": "shell",
                "executor_config": work })
    };
    let (night, day) = (["plain 2026-01-01T00:00:00Z"], "--for 2026-01-01 --wait 20s");
    nights.save(&plain("@yearly"));
    nights.set_broken("plain", true);
    nights.check(&format!("job run plain {day}"), 1, &night);
    nights.save(&plain("0 5 1 1 *"));
    nights.check(&format!("job run plain {day} --whole"), 1, &night);
    nights.set_broken("plain", false);
    let failed = nights.newest("/v1/jobs/plain/runs");
    nights.check(&format!("run rerun {failed} --wait 20s"), 0, &night);
    assert!(nights.shell.say(&["run", "list", "plain"]).contains(&failed));

    let mut first = flow("@yearly", "pay");
    first["steps"][1]["parents"] = json!(["pay"]);
    nights.save(&first);
    nights.set_broken("mail", true);
    nights.check(&format!("job run flow {day}"), 1, &["pay", "mail"]);
    let mut renamed = flow("0 5 1 1 *", "payment");
    renamed["steps"][1]["parents"] = json!(["payment"]);
    nights.save(&renamed);
    let refusal = nights.check(&format!("job run flow {day}"), 1, &[]);
    assert!(refusal.contains("the finished step pay, which is gone"), "{refusal}");
    nights.check(&format!("job run flow {day} --allow-repeats"), 1, &["payment", "mail"]);
}
