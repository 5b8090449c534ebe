//! The command line against real servers: the first hour of an operator.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::cluster::{Cluster, wait};

mod backups;
mod first_job;
mod jobs;
mod reruns;

/// A shell of an operator who has named the servers once.
struct Shell {
    addr: String,
}

impl Shell {
    fn of(cluster: &Cluster) -> Self {
        // The first of them answers nothing.
        let nobody = format!("http://{}:8080", cluster.addr_of(7));
        Self { addr: format!("{nobody},{}", cluster.url(0, "")) }
    }

    fn run(&self, args: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        command.env_clear().env("CRONCLAVE_ADDR", &self.addr).args(args);
        command.output().expect("the binary starts")
    }

    /// What a command prints that succeeds.
    #[track_caller]
    fn say(&self, args: &[&str]) -> String {
        let output = self.run(args);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{args:?}: {text}{output:?}");
        text
    }

    /// Why a command fails.
    #[track_caller]
    fn fail(&self, args: &[&str], code: i32) -> String {
        let output = self.run(args);
        assert_eq!(output.status.code(), Some(code), "{args:?}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

fn write(folder: &Path, name: &str, text: &str) {
    fs::create_dir_all(folder).expect("the directory is ours");
    fs::write(folder.join(name), text).expect("the directory is ours");
}

const HELLO: &str = "
name: hello
schedule: 30 2 * * MON-FRI
timezone: Europe/Vienna
executor: shell
executor_config:
  command: echo hello
";

const CHAIN: &str = r#"
[[jobs]]
name = "after"
parents = ["hello"]
executor = "shell"
executor_config = { command = "echo after" }

[[jobs]]
name = "broken"
schedule = "@manually"
executor = "shell"
executor_config = { shell = "true", command = "echo oops; exit 3" }
"#;

#[test]
fn a_folder_of_jobs_is_applied_run_and_looked_at() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    let folder = cluster.path("jobs");
    write(&folder, "hello.yaml", HELLO);
    write(&folder, "chain.toml", CHAIN);
    let path = folder.display().to_string();
    let dry = shell.say(&["job", "apply", "--dry-run", &path]);
    assert!(dry.contains("+ hello is new") && dry.contains("nothing was changed"), "{dry}");
    assert!(shell.say(&["job", "apply", &path]).contains("3 jobs saved, 0 deleted"));
    assert_eq!(shell.say(&["job", "apply", &path]), "3 jobs are up to date\n");
    let list = shell.say(&["job", "list"]);
    assert!(list.contains("after hello") && list.contains("30 2 * * MON-FRI"), "{list}");

    let ran = wait("a run that succeeds", || {
        let ran = shell.run(&["job", "run", "hello", "--wait", "10s"]);
        ran.status.success().then(|| String::from_utf8_lossy(&ran.stdout).into_owned())
    });
    assert!(ran.starts_with("hello has succeeded ("), "{ran}");
    assert_eq!(shell.say(&["job", "logs", "hello"]), "hello\n");
    assert_eq!(shell.say(&["job", "logs", "hello", "--follow"]), "hello\n");
    let failed = shell.fail(&["job", "run", "broken", "--wait", "10s"], 1);
    assert!(failed.contains("broken has failed"), "{failed}");
    let history = shell.say(&["job", "history", "broken"]);
    assert!(history.contains("failed") && history.contains("exit code 3"), "{history}");
    let rows: Value = serde_json::from_str(&shell.say(&["job", "history", "broken", "--json"]))
        .expect("it is JSON");
    assert_eq!(rows[0]["exit_code"], 3);

    write(&folder, "hello.yaml", &HELLO.replace("echo hello", "echo hi"));
    fs::remove_file(folder.join("chain.toml")).expect("it is there");
    let changed = shell.say(&["job", "apply", "--prune", "--yes", &path]);
    for line in
        ["~ hello", "-   command: echo hello", "+   command: echo hi", "- after will be deleted"]
    {
        assert!(changed.contains(line), "{changed} lacks {line}");
    }
    assert!(changed.contains("- after will be deleted (last changed"), "{changed}");
    assert!(!shell.say(&["job", "list"]).contains("broken"));

    // Another folder has another owner, and an empty one deletes nothing.
    let (others, none) = (cluster.path("others"), cluster.path("none").display().to_string());
    write(&others, "b.yaml", &HELLO.replace("name: hello", "name: other"));
    fs::create_dir(&none).expect("it is ours");
    let others = others.display().to_string();
    shell.say(&["job", "apply", "--owner", "others", "--yes", &others]);
    let kept = shell.say(&["job", "apply", "--prune", "--yes", &path]);
    assert!(kept.contains("1 job is in none of the files"), "{kept}");
    for owner in [&[][..], &["--owner", "others"]] {
        let prune = [&["job", "apply", "--prune", "--yes", &none][..], owner].concat();
        assert!(shell.fail(&prune, 1).contains("contains no jobs"));
    }
    assert!(shell.say(&["job", "list"]).contains("other"));
    assert!(shell.fail(&["job", "show", "none"], 1).contains("job \"none\" not found (404)"));
}

#[test]
fn the_cluster_is_looked_at_paused_and_left_for_another() {
    let cluster = Cluster::start(3, 0);
    let shell = Shell::of(&cluster);
    let status = shell.say(&["status"]);
    let rest = "; 3 of 3 servers answer; can lose 1 more\ntime zone rules: 20";
    assert!(status.contains(rest) && status.lines().count() == 2, "{status}");
    assert!(shell.say(&["members"]).contains("voter"));
    shell.say(&["pause", "--reason", "move", "--edits"]);
    write(&cluster.path("jobs"), "a.yml", HELLO);
    let file = cluster.path("jobs/a.yml").display().to_string();
    shell.say(&["job", "apply", &file]);
    assert!(shell.fail(&["job", "run", "hello"], 1).contains("the cluster was paused"));
    shell.say(&["resume"]);
    let why = shell.say(&["job", "explain", "hello", "--at", "2026-12-19T01:30:00Z"]);
    assert!(why.contains("its schedule does not include this time"), "{why}");
    let said = shell.say(&["schedule", "30 2 * * MON-FRI", "--tz", "Europe/Vienna"]);
    assert!(said.starts_with("at 02:30 every weekday, Europe/Vienna\n"), "{said}");

    // Another cluster takes the jobs of this one over the API of Dkron.
    let other = Cluster::start(1, 0);
    let there = Shell::of(&other);
    let from = cluster.url(1, "");
    let looked = there.say(&["import", "dkron", &from]);
    assert!(looked.contains("1 job can be imported, 0 cannot"), "{looked}");
    assert!(!there.say(&["job", "list"]).contains("hello"));
    there.say(&["import", "dkron", &from, "--apply", "--paused"]);
    assert!(there.say(&["job", "list"]).contains("paused"));
    there.say(&["import", "start"]);
    assert!(!there.say(&["job", "list"]).contains("paused"));
    write(&cluster.path("cron"), "root", "*/5 * * * * /bin/true\n@daily /bin/backup %x\n");
    let crontab = cluster.path("cron/root").display().to_string();
    let import = ["import", "crontab", &crontab, "--tz", "UTC", "--cron", "cronie", "--apply"];
    there.say(&import);
    assert!(there.say(&["job", "list"]).contains("root-backup"));
    // Another machine has a crontab with the same lines, and the first one is imported again.
    write(&cluster.path("cron2"), "root", "*/5 * * * * /bin/true\n@daily /bin/backup %x\n");
    let second = cluster.path("cron2/root").display().to_string();
    let said =
        there.say(&["import", "crontab", &second, "--tag=host=web2", "--cron=cronie", "--apply"]);
    assert!(said.contains("root-backup-web2") && said.contains("2 jobs imported"), "{said}");
    there.say(&["job", "toggle", "root-backup"]);
    let again = there.say(&import);
    assert!(again.contains("0 jobs imported, 2 unchanged"), "{again}");
    assert!(again.contains("stays disabled"), "{again}");
}

#[test]
fn directory_of_crontabs_is_imported_as_its_files_would_be() {
    let cluster = Cluster::start(1, 0);
    let (shell, dir) = (Shell::of(&cluster), cluster.path("copied"));
    for name in ["a", "A", "b", "b.dpkg-old", ".placeholder"] {
        write(&dir, name, "@yearly root /bin/true\n");
    }
    let import = |path: &str, flags: &[&str], expected: &str| {
        let path = dir.join(path).display().to_string();
        let said = shell.say(&[&["import", "crontab", &path], flags].concat());
        assert!(said.contains(expected), "{said}");
    };
    import("a", &[], "looks like a system crontab");
    import("b", &["--system", "--apply"], "1 job imported");
    import("", &["--system", "--apply"], "2 jobs imported, 1 unchanged, 0 left out");
    fs::remove_file(dir.join("b")).unwrap();
    import("", &["--system"], "b-true was imported earlier");
    write(&dir, "README", "Our jobs\n");
    import("", &["--system"], "2 jobs can be imported, 1 cannot");
}

#[test]
fn an_import_keeps_the_status_and_fails_if_it_leaves_out_a_job() {
    let cluster = Cluster::start(1, 0);
    let shell = Shell::of(&cluster);
    let job = |name: &str, schedule: &str, status: &str| {
        serde_json::json!({
            "name": name, "schedule": schedule, "status": status, "error_count": 1,
            "last_success": "2026-01-01T00:00:00Z", "last_error": "2026-01-02T00:00:00Z",
            "executor": "shell", "executor_config": { "command": "echo a | tr a b" },
        })
    };
    let jobs = [
        job("a", "TZ=Local @yearly", "failed"),
        job("b", "@at 2099-01-01T3:00:00Z", "running"),
        job("c", "@manually", "success"),
        job("d", "@reboot", "failed"),
    ];
    write(&cluster.path("old"), "jobs.json", &Value::from(jobs).to_string());
    let file = cluster.path("old/jobs.json").display().to_string();
    for (flag, output) in [("--json", "a\n"), ("--shell", "b\n")] {
        let said = shell.fail(&["import", "dkron", &file, "--apply", flag], 1);
        assert!(said.contains("1 job was left out"), "{said}");
        let failed = cluster.get(0, "/v1/jobs?status=failed").unwrap().json();
        let names: Vec<&Value> = failed.as_array().unwrap().iter().map(|it| &it["name"]).collect();
        assert_eq!(names, ["a", "b"]);
        shell.say(&["job", "run", "c", "--wait", "30s"]);
        assert_eq!(shell.say(&["job", "logs", "c"]), output);
    }

    let (etc, lib) = (cluster.path("etc"), cluster.path("lib"));
    write(&lib, "tidy.timer", "[Timer]\nOnCalendar=daily\n");
    write(&lib, "tidy.service", "[Service]\nExecStart=true\n");
    write(&etc, "tidy.timer", "[Timer]\nOnCalendar=Fri *-*-13\n");
    write(&etc.join("tidy.service.d"), "user.conf", "[Service]\nUser=nobody\n");
    let import = ["import", "systemd", etc.to_str().unwrap(), lib.to_str().unwrap(), "--apply"];
    let said = shell.say(&import);
    assert!(said.contains("0 0 13 * +fri") && said.contains("nobody"), "{said}");
    assert!(shell.say(&import).ends_with("0 jobs imported, 1 unchanged, 0 left out\n"));
    write(&etc.join("tidy.service.d"), "user.conf", "[Service]\nPrivateTmp=yes\nRestart=always\n");
    assert!(shell.fail(&import, 1).contains("1 job was left out"));
    let said = shell.say(&[&import[..], &["--accept", "PrivateTmp,Restart"]].concat());
    assert!(said.contains("changes executor_config.su"), "{said}");
}

#[test]
fn a_cluster_is_backed_up_edited_and_handed_over() {
    let cluster = Cluster::start(3, 0);
    let shell = Shell::of(&cluster);
    write(&cluster.path("jobs"), "a.yml", HELLO);
    shell.say(&["job", "apply", &cluster.path("jobs").display().to_string()]);
    let backup = cluster.path("backup.jsonl").display().to_string();
    shell.say(&["backup", &backup, "--history"]);
    assert!(shell.say(&["backup"]).contains("\"job\":{\"id\":\"hello\""));

    // An editor is any program that changes a file.
    let editor = cluster.path("editor");
    fs::write(&editor, "#!/bin/sh\nsed -i \"s/echo hello/$1/\" \"$2\"\n").expect("it is ours");
    let edit = |change: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
        command.env_clear().env("PATH", "/usr/bin:/bin").env("CRONCLAVE_ADDR", &shell.addr);
        command.env("EDITOR", format!("sh {} {change}", editor.display()));
        command.args(["job", "edit", "hello"]).output().expect("the binary starts")
    };
    let stays = edit("'echo hello'");
    assert_eq!(String::from_utf8_lossy(&stays.stdout), "hello is unchanged\n");
    let edited = edit("'echo hi'");
    assert_eq!(String::from_utf8_lossy(&edited.stdout), "hello is saved\n", "{edited:?}");
    assert!(shell.say(&["job", "show", "hello"]).contains("command: echo hi"));
    let dry = shell.say(&["restore", &backup, "--dry-run"]);
    assert!(dry.contains("hello  changed") && dry.contains("1 job and"), "{dry}");
    shell.say(&["restore", &backup]);
    assert!(shell.say(&["job", "show", "hello"]).contains("command: echo hello"));
    fs::write(&backup, "{\"cronclave_backup\":1}\n").expect("it is ours");
    assert!(shell.fail(&["restore", &backup], 1).contains("the backup is incomplete"));

    let leader = cluster.leader();
    let heir = format!("s{}", (leader + 1) % 3);
    assert_eq!(shell.say(&["raft", "transfer", &heir]), format!("leader: {heir}\n"));
    let peers = shell.say(&["raft", "list-peers"]);
    let row = peers.lines().find(|line| line.trim().starts_with(&heir)).expect("it votes");
    assert!(row.contains("leader") && row.ends_with("true"), "{peers}");
    assert!(shell.fail(&["raft", "transfer", "nobody"], 1).contains("is not in the Raft"));
    assert!(shell.fail(&["raft", "remove", "nobody"], 1).contains("(404)"));
    let vienna = "{\"timezone\":\"Europe/Vienna\"}\n";
    assert_eq!(shell.say(&["timezone", "Europe/Vienna"]), vienna);
    assert_eq!(shell.say(&["timezone"]), vienna);
}

#[test]
fn shells_and_man_are_served() {
    let cluster = Cluster::empty();
    let shell = Shell { addr: String::new() };
    assert!(shell.say(&["completions", "bash"]).contains("_cronclave"));
    let pages = cluster.path("man").display().to_string();
    shell.say(&["man", &pages]);
    assert!(cluster.path("man/cronclave-job-apply.1").exists());
    let none = Shell { addr: format!("http://{}:8080", cluster.addr_of(0)) };
    let text = none.fail(&["status"], 1);
    assert!(
        text.contains("Connection refused") && text.contains("--addr or CRONCLAVE_ADDR"),
        "{text}"
    );
}
