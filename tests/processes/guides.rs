//! The tutorial and the guides of the manual, typed into a shell against real servers.
//!
//! A block `yaml` is the file that its first line names. In a block `console`, a command follows
//! `$ `, and has to print the lines below it, in which `...` matches any text. It has to succeed,
//! unless one of these lines is an error.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

use chrono::{DateTime, Days, Utc};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;

use crate::cluster::{Cluster, has_patience, lines, ticking, wait};
use crate::kills::assert_each_ran_once;

const OLD_KEY: &str = "AAECAwQFBgcICQoLDA0ODw==";
const NEW_KEY: &str = "EBESExQVFhcYGRobHB0eHw==";

/// Commands that only read, and that a reader repeats until the cluster is ready.
const REPEATED: [&str; 3] = ["cronclave status", "cronclave job logs", "cronclave report"];

/// The one command that the test carries out itself, because its nodes are no services.
const RESTART: &str = "systemctl restart cronclave";

fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/guides").join(name);
    fs::read_to_string(path).expect("the manual has the page")
}

/// Returns the sections of a page that have commands or files.
fn sections<const N: usize>(page: &str) -> [&str; N] {
    let sections: Vec<&str> = page.split("\n## ").filter(|it| it.contains("```")).collect();
    sections.try_into().expect("the test follows each section that has a block")
}

/// Whether a line of output is the one that the manual shows. Blanks count as one.
fn is_like(line: &str, shown: &str) -> bool {
    let plain =
        |text: &str| format!("^ {} $", text.split_whitespace().collect::<Vec<_>>().join(" "));
    let (line, shown) = (plain(line), plain(shown));
    let rest = shown.split("...").try_fold(line.as_str(), |rest, part| {
        rest.find(part.trim()).map(|at| &rest[at + part.trim().len()..])
    });
    rest.is_some()
}

/// The shell of a reader. All that it has started ends with it.
struct Terminal {
    shell: Child,
    dir: PathBuf,
}

impl Terminal {
    /// Opens a shell in the directory of a cluster. Its commands ask the servers of that cluster.
    fn open(cluster: &Cluster) -> Self {
        let bin = Path::new(env!("CARGO_BIN_EXE_cronclave")).parent().expect("it has one");
        let servers: Vec<String> =
            cluster.running_servers().into_iter().map(|it| cluster.url(it, "")).collect();
        let (mut shell, dir) = (Command::new("bash"), cluster.path(""));
        shell.env_clear().env("HOME", &dir).env("PATH", format!("{}:/usr/bin:/bin", bin.display()));
        shell.envs((!servers.is_empty()).then(|| ("CRONCLAVE_ADDR", servers.join(","))));
        shell.current_dir(&dir).process_group(0).stdin(Stdio::piped()).stderr(Stdio::null());
        Self { shell: shell.spawn().expect("bash starts"), dir }
    }

    /// Runs a command, and returns whether it has succeeded and all that it has printed.
    fn enter(&mut self, command: &str) -> (bool, String) {
        let input = self.shell.stdin.as_mut().expect("it is a pipe");
        writeln!(input, "{{ {command}\n}} < /dev/null > .said 2>&1; echo $? > .code")
            .expect("bash reads");
        let code = wait(command, || lines(&self.dir.join(".code")).pop());
        let said = fs::read_to_string(self.dir.join(".said")).expect("bash has written it");
        for file in [".code", ".said"] {
            fs::remove_file(self.dir.join(file)).expect("it is ours");
        }
        (code == "0", said)
    }

    /// Runs a command, and compares what it prints with the lines that are shown.
    fn expect(&mut self, command: &str, shown: &[&str]) {
        let (start, is_error) =
            (Instant::now(), shown.iter().any(|it| it.starts_with("cronclave: ")));
        loop {
            let (is_good, said) = self.enter(command);
            let mut said_lines = said.lines();
            if is_good != is_error
                && shown.iter().all(|it| said_lines.any(|line| is_like(line, it)))
            {
                return;
            }
            let is_repeated = REPEATED.iter().any(|it| command.starts_with(it));
            assert!(is_repeated && has_patience(start), "$ {command}\n{said}\nlacks {shown:#?}");
            std::thread::park_timeout(Duration::from_millis(250));
        }
    }

    fn follow(&mut self, text: &str) {
        self.follow_with(text, &mut || panic!("this guide restarts nothing"));
    }

    /// Follows the blocks of a text. `restart` stands for systemd.
    fn follow_with(&mut self, text: &str, restart: &mut dyn FnMut()) {
        for block in text.split("```").skip(1).step_by(2) {
            if let Some(yaml) = block.strip_prefix("yaml\n# ") {
                let (name, content) = yaml.split_once('\n').expect("a file has lines");
                let file = self.dir.join(name);
                fs::create_dir_all(file.parent().expect("it has one")).expect("it is ours");
                fs::write(file, content).expect("it is ours");
                continue;
            }
            let block = block.strip_prefix("console\n$ ").expect("a block is a file or commands");
            for step in block.split("\n$ ") {
                let lines: Vec<&str> = step.lines().collect();
                let loop_end = lines.iter().position(|line| line.trim() == "done");
                let (command, shown) = lines.split_at(loop_end.unwrap_or_default() + 1);
                match command {
                    [RESTART] => restart(),
                    _ => self.expect(&command.join("\n"), shown),
                }
            }
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let group = Pid::from_raw(i32::try_from(self.shell.id()).expect("a pid is positive"));
        // The shell is not reaped yet, so the group is still its own.
        let _ = killpg(group, Signal::SIGKILL);
        let _ = self.shell.wait();
    }
}

#[test]
fn shown_output_matches_whole_lines() {
    assert!(is_like(" a  12 b", "a ... b") && is_like("a b", "... a ... b ..."));
    assert!(
        !is_like("12 of 3", "2 of 3") && !is_like("a b c", "a b") && !is_like("b a", "a ... b")
    );
}

#[test]
fn tutorial_survives_its_leader_and_ends_its_servers() {
    let cluster = Cluster::empty();
    // 127.0.0.1 becomes the first address of this cluster's own network, and so on.
    let first = cluster.addr_of(0).to_string();
    let text = page("tutorial.md").replace("127.0.0.", first.strip_suffix('1').unwrap());
    let mut terminal = Terminal::open(&cluster);
    terminal.follow(&text);
    terminal.expect("wait; jobs -r | wc -l", &["0"]);
}

#[test]
fn new_cluster_gets_the_jobs_secrets_and_tokens_of_a_backup() {
    let text = page("restore.md");
    let [backup, restore, finish] = sections(&text);
    let old = Cluster::start_with(1, 0, &["--encrypt", OLD_KEY]);
    let mut terminal = Terminal::open(&old);
    terminal.expect("printf horse | cronclave secret set db", &[]);
    let job = json!({ "name": "backup", "schedule": "@manually", "executor": "shell",
                      "executor_config": { "command": "test ${secret:db} = horse" } });
    old.put_job(0, &job);
    terminal.expect("cronclave token create ada --role admin > ada.token", &[]);
    terminal.follow(backup);

    let mut new = Cluster::start_with(1, 0, &["--encrypt", NEW_KEY, "--encrypt-also", OLD_KEY]);
    for file in ["saved.jsonl", "ada.token"] {
        fs::copy(old.path(file), new.path(file)).unwrap();
    }
    drop((terminal, old));
    let mut terminal = Terminal::open(&new);
    terminal.follow(restore);
    terminal.follow(finish);
    assert_eq!(new.get(0, "/v1/jobs").unwrap().status, 401);
    new.nodes[0].args.retain(|arg| !["--encrypt-also", OLD_KEY].contains(&arg.as_str()));
    restart(&mut new, 0);
    terminal.expect("export CRONCLAVE_TOKEN=$(cat ada.token)", &[]);
    terminal.expect("cronclave status", &["leader: s0; ..."]);
    terminal.expect("cronclave job run backup --wait 30s", &["backup has succeeded (...)"]);
}

#[test]
fn missed_night_is_found_and_made_up_with_its_own_date() {
    let mut cluster = Cluster::prepare(1, 1, &[]);
    cluster.spawn(0);
    cluster.settle(1, 0);
    let dates = cluster.path("dates");
    let due = wait("a job that is saved before its time", || {
        let due = DateTime::<Utc>::from(SystemTime::now() + Duration::from_secs(2));
        let command = format!("echo $CRONCLAVE_DATE >> {}", dates.display());
        let job = json!({ "name": "nightly", "schedule": due.format("%S %M %H * * *").to_string(),
                          "tags": { "role": "db" }, "node_wait": "1s", "executor": "shell",
                          "executor_config": { "shell": "true", "command": command } });
        cluster.put_job(0, &job);
        (DateTime::<Utc>::from(SystemTime::now()).timestamp() < due.timestamp()).then_some(due)
    });
    let day = |before: u64| (due - Days::new(before)).date_naive().to_string();
    let guide = page("rerun.md");
    let text = guide.split("\n## ").find(|it| it.starts_with("Run a missed night again")).unwrap();
    let text = text.replace("\n### ", "\n## ");
    // The guide's dates are replaced in two steps, because a real one can equal the other.
    let text = text.replace("2026-12-16", "FIRST").replace("2026-12-18", &day(0));
    let text = text.replace("FIRST", &day(2)).replace("02:30:00", &due.format("%T").to_string());
    let [find, one, several, prevent] = sections(&text);
    let mut terminal = Terminal::open(&cluster);
    terminal.follow(find);
    cluster.nodes[1].args.extend(["--tag".into(), "role=db".into()]);
    cluster.spawn(1);
    cluster.settle(1, 1);
    wait("the agent to take runs", || {
        let probe = json!({ "name": "probe", "schedule": "@manually", "tags": { "role": "db" },
                            "executor": "shell", "executor_config": { "command": "true" } });
        cluster.put_job(0, &probe);
        terminal.enter("cronclave job run probe --wait 30s").0.then_some(())
    });
    [one, several, prevent].into_iter().for_each(|section| terminal.follow(section));
    assert_eq!(lines(&dates), [day(0), day(2), day(1)]);
    assert_eq!(cluster.get(0, "/v1/misfire").unwrap().json()["misfire"], "latest");
}

fn restart(cluster: &mut Cluster, node: usize) {
    cluster.signal(node, Signal::SIGTERM);
    assert_eq!(cluster.wait_exit(node).code(), Some(0));
    cluster.spawn(node);
    // systemd waits for the start too.
    let is_server = cluster.running_servers().contains(&node);
    wait("the node to start", || {
        (!is_server || cluster.get(node, "/health").is_some()).then_some(())
    });
}

#[test]
fn fleet_is_upgraded_without_a_missed_run() {
    let text = page("upgrade.md");
    let [prepare, server, agents, finish] = sections(&text);
    let mut cluster = Cluster::prepare(3, 1, &[]);
    for node in 0..4 {
        cluster.nodes[node].args.extend(["--encrypt".into(), OLD_KEY.into()]);
        cluster.spawn(node);
    }
    cluster.settle(3, 1);
    let file = cluster.path("dues");
    cluster.put_job(0, &ticking("tick", &file, ("kind", "agent")));
    let runs_again = || {
        let before = lines(&file).len();
        wait("another run", || (lines(&file).len() > before).then_some(()));
    };
    let mut terminal = Terminal::open(&cluster);
    terminal.follow(prepare);
    for (node, section) in [server, server, server, agents].into_iter().enumerate() {
        runs_again();
        let before = cluster.pid(node);
        terminal.follow_with(section, &mut || restart(&mut cluster, node));
        assert_ne!(cluster.pid(node), before);
    }
    runs_again();
    terminal.follow(finish);
    assert_each_ran_once(&cluster.finish_job(0, "tick"), &file);
}

#[test]
fn servers_back_up_their_cluster_by_a_job() {
    let mut cluster = Cluster::prepare(1, 0, &[]);
    let (data, dir) = (cluster.nodes[0].dir.join("data"), cluster.path("backups"));
    cluster.spawn(0);
    cluster.settle(1, 0);
    let text = page("backups.md")
        .replace("/var/lib/cronclave", &data.display().to_string())
        .replace("/var/backups/cronclave", &dir.display().to_string())
        .replace("/usr/bin/cronclave", env!("CARGO_BIN_EXE_cronclave"));
    let [directory, job, age] = sections(&text);
    let mut terminal = Terminal::open(&cluster);
    assert!(!cluster.get(0, "/metrics").unwrap().text.contains("backup_age"));
    [job, age, directory].into_iter().for_each(|section| terminal.follow(section));
    assert!(cluster.get(0, "/metrics").unwrap().text.contains("\ncronclave_backup_age_seconds "));
    let command = format!("cronclave backup --dir {} --keep 1", dir.display());
    terminal.expect(&command, &["2 older backups deleted"]);
    let restore = format!("cronclave restore {}/* --dry-run", dir.display());
    terminal.expect(&restore, &["1 job and ... can be restored"]);
}
