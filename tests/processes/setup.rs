//! The recommended set-up of `docs/guides/security.md` and its recipe for two teams, word for word,
//! and what becomes of such a cluster when disks are lost.
//!
//! Only addresses are replaced: the machines have no host names, and share their ports.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::cluster::{self, Cluster, Role, lines};
use crate::skip::skip;

const MANUAL: &str = include_str!("../../docs/guides/security.md");
const SET_UP: &str = "Recommended set-up";
const TEAMS: &str = "Two teams on one cluster";
const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const LAPTOP: &str = "your laptop";

/// Like [`cluster::wait`], with longer pauses, because each attempt starts processes.
#[track_caller]
fn wait<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    cluster::wait(what, || {
        std::thread::park_timeout(Duration::from_millis(400));
        ask()
    })
}

/// The machines of the manual. They share a folder, which stands for the copying of files.
struct Machines {
    cluster: Cluster,
    /// Whether a job has failed because this machine cannot confine it.
    cannot_confine: bool,
}

impl Machines {
    /// Follows these sections of the manual.
    fn set_up(sections: &[&str]) -> Self {
        let mut machines = Self { cluster: Cluster::empty(), cannot_confine: false };
        for server in SERVERS {
            machines.index(server);
        }
        for heading in sections {
            let text = MANUAL.split("\n## ").find(|it| it.starts_with(heading));
            for block in text.expect("the manual has it").split("```").skip(1).step_by(2) {
                machines.follow(&block.replace("\\\n", ""));
            }
        }
        machines
    }

    fn follow(&mut self, block: &str) {
        if let Some((name, text)) =
            block.strip_prefix("yaml\n# ").and_then(|it| it.split_once('\n'))
        {
            return fs::write(self.cluster.path(name), text).expect("the folder is ours");
        }
        for part in block.split("\n# on ").skip(1) {
            let (place, commands) = part.split_once('\n').expect("a machine has commands");
            let place = place.split(',').next().unwrap_or_default();
            let names =
                place.strip_prefix("each of ").map_or(vec![place], |it| it.split(' ').collect());
            for line in commands.lines().filter(|line| !line.is_empty()) {
                if line.contains("cronclave agent ") {
                    names.iter().for_each(|name| self.start(name, line));
                    self.await_members(&names);
                } else {
                    self.run(place, line);
                }
            }
        }
    }

    /// Returns the index of a machine. Its name, address and data directory are in its environment.
    fn index(&mut self, name: &str) -> usize {
        let name = name.replace(' ', "-");
        self.cluster.nodes.iter().position(|node| node.name == name).unwrap_or_else(|| {
            let index = self.cluster.add(&name, Role::Agent);
            let node = &mut self.cluster.nodes[index];
            node.variables = vec![
                ("DKRON_NODE_NAME", name.into()),
                ("DKRON_BIND_ADDR", node.addr.to_string().into()),
                ("DKRON_DATA_DIR", node.dir.join("data").into()),
            ];
            index
        })
    }

    fn script(&self, index: usize, line: &str) -> String {
        let addr = |index| self.cluster.addr_of(index).to_string();
        let line = line.replace("s1,s2,s3", &[0, 1, 2].map(addr).join(","));
        let bin = Path::new(env!("CARGO_BIN_EXE_cronclave")).parent().expect("it has one");
        let (bin, shared) = (bin.display(), self.cluster.path(""));
        let line = line.replace("0.0.0.0", &addr(index));
        format!("cd '{}'; PATH='{bin}:/usr/bin:/bin'\n{line}", shared.display())
    }

    fn start(&mut self, name: &str, line: &str) {
        let index = self.index(name);
        // The cluster finds the supervisors of a node by their working directory.
        let script = self.script(index, &format!("set -- {line}; cd; exec env \"$@\""));
        let node = &mut self.cluster.nodes[index];
        (node.binary, node.args) = (Some(PathBuf::from("/bin/sh")), vec!["-c".into(), script]);
        self.cluster.spawn(index);
    }

    /// Kills machines, and deletes their data directories.
    fn wipe(&mut self, names: &[&str]) {
        for name in names {
            let index = self.index(name);
            self.cluster.kill(index);
            fs::remove_dir_all(self.cluster.nodes[index].dir.join("data")).expect("it is ours");
        }
    }

    /// Starts machines with the commands of their first start, and waits until they have joined.
    fn start_again(&mut self, names: &[&str]) {
        for name in names {
            let index = self.index(name);
            self.cluster.spawn(index);
        }
        self.await_members(names);
    }

    /// Waits until `s1` answers reads, and knows these machines as live agents or voters.
    fn await_members(&mut self, names: &[&str]) {
        let ask = "cronclave job list --data-dir ~/data >&2 && cronclave members --json";
        wait(&format!("{names:?} to join"), || {
            let members: Vec<Value> = serde_json::from_str(&self.attempt("s1", ask).ok()?).ok()?;
            let has_joined = |name: &&str| {
                let mut alive =
                    members.iter().filter(|it| it["Name"] == *name && it["Status"] == 1);
                alive.any(|it| {
                    !SERVERS.contains(name) || it["raft"] == "voter" || it["raft"] == "leader"
                })
            };
            names.iter().all(has_joined).then_some(())
        });
    }

    /// Returns the output of a command, or all that it has printed if it fails.
    fn attempt(&mut self, machine: &str, line: &str) -> Result<String, String> {
        let index = self.index(machine);
        let (node, mut shell) = (&self.cluster.nodes[index], Command::new("/bin/sh"));
        shell.env_clear().env("HOME", &node.dir).envs(node.variables.iter().cloned());
        let done =
            shell.args(["-c", &self.script(index, line)]).output().map_err(|it| it.to_string())?;
        let [out, err] =
            [done.stdout, done.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        if done.status.success() { Ok(out) } else { Err(out + &err) }
    }

    /// Runs a command. It has to succeed, or to do what its comment says.
    #[track_caller]
    fn run(&mut self, machine: &str, line: &str) -> String {
        let comment = |word| line.split_once(word).map(|(_, text)| text);
        let (is_right, said) = match (self.attempt(machine, line), comment("# fails: ")) {
            (Ok(out), None) => (comment("# prints: ").is_none_or(|it| out.trim() == it), out),
            (Err(said), Some(reason)) => (said.contains(reason), said),
            (Ok(said) | Err(said), _) => (false, said),
        };
        let cannot_confine =
            ["Landlock", "could use the socket"].iter().any(|it| said.contains(it));
        self.cannot_confine |= !is_right && cannot_confine;
        assert!(is_right || cannot_confine, "{line}\n{said}");
        said
    }

    /// Returns the answer to the admin's curl, which trusts only the cluster's authority.
    fn curl(&mut self, path: &str, flags: &str) -> Value {
        let line = format!(
            "cronclave ca > ca.pem && curl -sS --cacert ca.pem --oauth2-bearer $(cat ada.token) \
             {flags} 'https://{}:8080/v1/{path}'",
            self.cluster.addr_of(0)
        );
        serde_json::from_str(&self.run(LAPTOP, &line)).expect("the API answers JSON")
    }

    /// Saves a job without a team and without tags.
    fn save(&mut self, name: &str, command: &str) {
        let job = json!({ "name": name, "schedule": "@manually", "executor": "shell",
                          "executor_config": { "shell": "true", "command": command } });
        assert_eq!(self.curl("jobs", &format!("-d '{job}'"))["name"], name);
    }

    fn await_success(&mut self, job: &str) {
        let line = format!("cronclave job run {job} --wait 10s");
        wait(&line, || self.attempt(LAPTOP, &line).ok());
    }
}

#[test]
fn the_recipe_of_the_manual_keeps_two_teams_apart() {
    let mut machines = Machines::set_up(&[SET_UP, TEAMS]);
    if machines.cannot_confine {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    let runs = machines.curl("jobs/data-load/executions", "");
    let [run] = &runs.as_array().unwrap()[..] else { panic!("{runs:#}") };
    assert!(run["node_name"] == "data-1" && run["output"] == "logging in with ***\n", "{run:#}");
    let tokens = machines.curl("tokens", "");
    let tokens = tokens.as_array().unwrap().iter();
    let tokens: Vec<String> = tokens.map(|it| format!("{} {}", it["name"], it["role"])).collect();
    let expected = "ada admin, data/ci data:editor, data/lead data:admin, web/lead web:admin";
    assert_eq!(tokens.join(", ").replace('"', ""), expected);
    // Such a job runs on every node that may run it.
    machines.save("all", "true");
    let ran = machines.curl("jobs/all/run?wait=20s", "-X POST");
    let nodes: Vec<_> =
        ran["executions"].as_array().unwrap().iter().map(|it| &it["node_name"]).collect();
    assert_eq!(nodes, ["worker-1"], "{ran:#}");
}

#[test]
fn same_commands_work_on_empty_disks_and_after_a_change_of_the_key() {
    let mut machines = Machines::set_up(&[SET_UP]);
    machines.save("work", "true");
    machines.run("worker-1", "cronclave init # fails: nothing was created");
    machines.run(
        LAPTOP,
        "cronclave keygen > cluster.key && cronclave key rotate --key-file cluster.key",
    );
    machines.run(LAPTOP, "cronclave ca --fingerprint | cmp - ca.fingerprint # fails: differ");
    machines.wipe(&["s1", "worker-1"]);
    machines.start_again(&["s1", "worker-1"]);
    machines.run("s1", "cronclave job show work");
    machines.await_success("work");
}

#[test]
fn login_trusts_only_the_confirmed_authority_and_keeps_its_token_to_its_servers() {
    let mut machines = Machines::set_up(&[SET_UP]);
    let [s1, s2] = [0, 1].map(|server| machines.cluster.addr_of(server));
    let login = format!("cronclave login {s1} --fingerprint $(cat ca.fingerprint)");
    let curl = "curl -si --cacert ca.pem -d token=$(cat ada.token)";
    for line in [
        // No real laptop can read these.
        "rm s?/data/https-ca.pem s?/data/local-token".to_owned(),
        format!("cronclave status --addr https://{s1}:8080 # fails: run cronclave login"),
        format!("cronclave login {s1} < ada.token # fails: pass it as --fingerprint"),
        format!("cronclave login {s1} --fingerprint {:064} < ada.token # fails: not sha256:0", 0),
        format!("echo cronclave_wrong | {login} # fails: 401"),
        format!("{login} # fails: no token was given"),
        "cronclave logout # prints: not logged in".to_owned(),
        format!(r"printf '\357\273\277%s\r\n' $(cat ada.token) | {login}"),
        "stat -c %a ~/.config/cronclave/login.json # prints: 600".to_owned(),
        format!("cronclave login {s1} && cronclave whoami | grep ada && cronclave ca > ca.pem"),
        format!("CRONCLAVE_CA_FILE=ca.pem cronclave whoami --addr https://{s2}:8080 # fails: 401"),
        format!("{curl} https://{s2}:8080/login | grep '; Secure'"),
        "cronclave logout # prints: logged out".to_owned(),
    ] {
        machines.run("another laptop", &line);
    }
}

mod long {
    use super::*;

    #[test]
    fn agents_follow_a_recovery_with_their_runs_and_then_a_restore() {
        let mut machines = Machines::set_up(&[SET_UP, TEAMS]);
        let (s1, agents) = (machines.cluster.addr_of(0), ["worker-1", "data-1", "web-2"]);
        machines.run(LAPTOP, "cronclave join-token create --team web > web-2.join");
        let dial =
            format!("cronclave agent --connect https://{s1}:8080 --join-token $(cat web-2.join)");
        machines.start("web-2", &dial);
        machines.await_members(&agents);
        machines.save("long", "echo run >> ~/runs; until test -e ~/go; do sleep 0.2; done");
        machines.run(LAPTOP, "cronclave expel web-1 && cronclave job run long");
        let runs = machines.cluster.path("worker-1/runs");
        wait("the run", || lines(&runs).pop());
        // After this read, s1 has the whole log.
        machines.run("s1", "cronclave job list");

        machines.cluster.signal(0, Signal::SIGTERM);
        machines.cluster.wait_exit(0);
        machines.wipe(&["s2", "s3"]);
        machines.run("s1", "cronclave raft recover ~/data --unsafe --yes s1");
        machines.start_again(&["s1"]);
        machines.start_again(&["s2", "s3"]);
        machines.await_members(&agents);
        machines.run("worker-1", "touch ~/go");
        wait("the result of the run", || {
            (machines.curl("jobs/long/executions", "")[0]["outcome"] == "succeeded").then_some(())
        });
        assert_eq!(lines(&runs).len(), 1);

        machines.run(LAPTOP, "cronclave backup saved.jsonl");
        let switched_off = machines.index("data-1");
        machines.cluster.kill(switched_off);
        machines.wipe(&SERVERS);
        machines.start_again(&SERVERS);
        wait("the problem", || {
            let said = machines.attempt("s1", "cronclave status --check").err()?;
            said.contains("restore its backup").then_some(())
        });
        machines.run("s1", "cronclave restore saved.jsonl");
        machines.cluster.spawn(switched_off);
        machines.await_members(&agents);
        machines.await_success("long");
        if !machines.cannot_confine {
            machines.await_success("data-load");
        }
        machines.run(LAPTOP, "cronclave members > members && ! grep 'web-1.*alive' members");
    }
}
