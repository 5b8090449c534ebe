//! Processes that their node may not kill. The tests need root, to give an agent and its jobs
//! different accounts.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

use nix::sys::signal::Signal;
use nix::unistd::Uid;
use procfs::process::Process;
use serde_json::{Value, json};

use crate::cluster::{Cluster, kill_process, lines, wait};

/// The account of the agent, and the one to which its jobs change.
const AGENT: u32 = 61_234;
const OTHER: u32 = 61_235;

/// Starts a server under the account [`AGENT`], with a program `sudo` that changes to [`OTHER`].
/// Returns `None` if this machine does not allow that.
fn start() -> Option<Cluster> {
    Uid::effective().is_root().then_some(())?;
    let mut cluster = Cluster::prepare(1, 0, &[]);
    let (dir, built) = (cluster.nodes[0].dir.clone(), env!("CARGO_BIN_EXE_cronclave"));
    let (program, sudo) = (cluster.path("cronclave"), cluster.path("sudo"));
    // Processes of other tests would inherit a file that this one writes, and keep it busy.
    let copy =
        |from, to| Command::new("cp").arg(from).arg(to).status().is_ok_and(|it| it.success());
    (fs::hard_link(built, &program).is_ok() || copy(built, &program)).then_some(())?;
    copy("/usr/bin/setpriv", &sudo).then_some(())?;
    chown(&sudo, Some(OTHER), Some(AGENT)).ok()?;
    chown(&dir, Some(AGENT), None).ok()?;
    for (path, mode) in [(&cluster.path(""), 0o755), (&sudo, 0o4750)] {
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("root may do that");
    }
    // The file system may ignore the bit that changes the account.
    let mut trial = Command::new("setpriv");
    trial.args([format!("--reuid={AGENT}"), format!("--regid={AGENT}")]).arg("--clear-groups");
    trial
        .arg(&sudo)
        .arg(format!("--reuid={OTHER}"))
        .arg("true")
        .status()
        .ok()?
        .success()
        .then_some(())?;
    (cluster.nodes[0].binary, cluster.nodes[0].account) = (Some(program), Some(AGENT));
    cluster.spawn(0);
    cluster.settle(1, 0);
    Some(cluster)
}

/// Returns all that a command prints.
fn run(cluster: &Cluster, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cronclave"));
    command.env_clear().args(line.split(' ')).args(["--addr", &cluster.url(0, "")]);
    let output = command.output().expect("the binary starts");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into()
}

fn problem(cluster: &Cluster, name: &str) -> Option<Value> {
    let all = cluster.get(0, "/health?verbose")?.json();
    all["problems"].as_array()?.iter().find(|it| it["name"] == name).cloned()
}

/// Ends a process when the test does, because no node can.
struct Survivor(Process);

impl Drop for Survivor {
    fn drop(&mut self) {
        kill_process(&self.0);
    }
}

#[test]
fn run_stays_active_through_a_restart_until_it_is_given_up() {
    let Some(mut cluster) = start() else { return };
    let save = |command: &str| {
        let job = json!({
            "name": "a", "schedule": "@manually", "command": command, "lease": "20s", "nodes": 1,
            "concurrency": "forbid", "retries": 1, "executor_config": { "kill_grace": "1s" },
        });
        let saved = || cluster.post(0, "/v1/jobs", &job.to_string()).filter(|it| it.status == 201);
        wait("the save", saved).json()["warnings"].to_string()
    };
    assert_eq!((save("sleep 1"), problem(&cluster, "lease_not_enforced")), ("null".into(), None));
    let sudo = cluster.path("sudo").display().to_string();
    let warnings = save(&format!("echo $$ >>starts; exec {sudo} --reuid={OTHER} sleep 300"));
    assert!(warnings.contains("s0 may not kill what runs under sudo"), "{warnings}");
    wait("the warning", || problem(&cluster, "lease_not_enforced"));

    run(&cluster, "job run a");
    let starts = cluster.nodes[0].dir.join("starts");
    let process = wait("the run", || Process::new(lines(&starts).first()?.parse().ok()?).ok());
    let Survivor(process) = &Survivor(process);
    wait("the other account", || (process.status().ok()?.ruid == OTHER).then_some(()));
    let id = wait("the record of its start", || {
        Some(cluster.get(0, "/v1/busy")?.json()[0]["id"].as_str()?.to_owned())
    });
    let early = run(&cluster, &format!("run cancel {id} --give-up"));
    assert!(early.contains("is known to survive"), "{early}");
    run(&cluster, &format!("run cancel {id}"));
    let found = wait("the problem", || problem(&cluster, "process_survives"));
    let name = format!("s0 cannot end process {}", process.pid);
    assert!(found["text"].as_str().unwrap().starts_with(&name), "{found}");
    assert!(run(&cluster, &format!("run show {id}")).contains(&name));

    cluster.signal(0, Signal::SIGTERM);
    cluster.wait_exit(0);
    cluster.spawn(0);
    cluster.settle(1, 0);
    let refused = run(&cluster, "job run a");
    assert!(refused.contains(&format!("{id} is still open")), "{refused}");
    let advice = found["remedy"].as_str().unwrap().split_once("cronclave ").unwrap().1;
    assert!(run(&cluster, advice).starts_with("giving up"), "{advice}");
    let path = format!("/v1/jobs/a/executions/{id}");
    let ended = || Some(cluster.get(0, &path)?.json()).filter(|it| it["outcome"] != "running");
    let ended = wait("its end", ended);
    let reason = ended["reason"].as_str().unwrap();
    assert!(ended["outcome"] == "lost" && reason.contains(&process.pid.to_string()), "{ended}");
    assert!(process.is_alive() && lines(&starts).len() == 1);
    assert_eq!(problem(&cluster, "process_survives"), None);
    assert!(cluster.get(0, "/v1/audit").unwrap().text.contains("given up by a client"));
}

#[test]
fn run_of_a_deleted_job_is_shown_and_given_up() {
    let Some(cluster) = start() else { return };
    let sudo = cluster.path("sudo").display().to_string();
    let job = json!({
        "name": "a", "schedule": "@manually", "executor_config": { "kill_grace": "1s" },
        "command": format!("echo $$ >>starts; exec {sudo} --reuid={OTHER} sleep 300"),
    });
    cluster.put_job(0, &job);
    run(&cluster, "job run a");
    let starts = cluster.nodes[0].dir.join("starts");
    let process = wait("the run", || Process::new(lines(&starts).first()?.parse().ok()?).ok());
    let Survivor(process) = &Survivor(process);
    wait("the other account", || (process.status().ok()?.ruid == OTHER).then_some(()));
    let id = wait("the record of its start", || {
        Some(cluster.get(0, "/v1/busy")?.json()[0]["id"].as_str()?.to_owned())
    });
    run(&cluster, "job delete a --yes");
    for cancel in [format!("job cancel a run-{id}"), format!("run cancel {id}")] {
        let said = run(&cluster, &cancel);
        assert!(said.starts_with("cancelling"), "{cancel}: {said}");
    }
    wait("the problem", || problem(&cluster, "process_survives"));
    let said = run(&cluster, &format!("run show {id} --job a"));
    assert!(said.contains(&format!("cannot end process {}", process.pid)), "{said}");

    // A new job of that name does not have the run either.
    cluster.put_job(0, &job);
    let said = run(&cluster, &format!("run cancel {id} --give-up"));
    assert!(said.starts_with("giving up"), "{said}");
    wait("its end", || problem(&cluster, "process_survives").is_none().then_some(()));
    assert!(run(&cluster, &format!("run show {id}")).contains("not found"));
}
