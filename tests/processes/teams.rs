//! The recommended set-up of `docs/security.md` and its recipe for two teams, word for word.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::{Cluster, Role, wait};
use crate::skip::skip;

const MANUAL: &str = include_str!("../../docs/security.md");

/// The machines of the manual. They share a folder, which stands for the copying of files.
struct Machines {
    cluster: Cluster,
    /// The machine on which commands run.
    current: usize,
    /// The variables that were exported there, as lines of a script.
    exports: String,
    /// Whether a job has failed because this machine cannot confine it.
    cannot_confine: bool,
}

impl Machines {
    /// Follows the blocks of the sections from one heading up to another.
    fn follow(&mut self, from: &str, to: &str) {
        let text = MANUAL.split_once(from).and_then(|(_, rest)| rest.split_once(to));
        for block in text.expect("the manual has the headings").0.split("```").skip(1).step_by(2) {
            let (language, text) = block.split_once('\n').expect("a block has lines");
            if language == "yaml" {
                let name = text.lines().next().and_then(|line| line.strip_prefix("# "));
                let file = self.cluster.path(name.expect("a file begins with its name"));
                fs::write(file, text).expect("the folder is ours");
            } else {
                text.lines().filter(|line| !line.is_empty()).for_each(|line| self.enter(line));
            }
        }
    }

    fn enter(&mut self, line: &str) {
        if let Some(place) = line.strip_prefix("# on ") {
            self.go_to(&place.split(',').next().unwrap_or_default().replace(' ', "-"));
        } else if line.starts_with("export ") {
            self.exports += &format!("{line}\n");
        } else if line.starts_with("cronclave agent ") {
            self.start(line);
        } else {
            self.run(line);
        }
    }

    /// Changes to a machine. Its name, address and data directory are in its environment.
    fn go_to(&mut self, name: &str) {
        let known = self.cluster.nodes.iter().position(|node| node.name == name);
        self.current = known.unwrap_or_else(|| self.cluster.add(name, Role::Agent));
        self.exports.clear();
        let binary = Path::new(env!("CARGO_BIN_EXE_cronclave"));
        let path = format!("{}:/usr/bin:/bin", binary.parent().expect("it has one").display());
        let server = self.cluster.url(0, "");
        let node = &mut self.cluster.nodes[self.current];
        self.exports = format!("PATH='{path}'\n");
        node.variables = vec![
            ("DKRON_NODE_NAME", name.into()),
            ("DKRON_BIND_ADDR", node.addr.to_string().into()),
            ("DKRON_HTTP_ADDR", format!("{}:8080", node.addr).into()),
            ("DKRON_DATA_DIR", node.dir.join("data").into()),
            ("CRONCLAVE_ADDR", server.into()),
        ];
    }

    fn script(&self, line: &str) -> String {
        format!("cd '{}'\n{}{line}", self.cluster.path("").display(), self.exports)
    }

    /// Starts a node, and waits until it has joined.
    fn start(&mut self, line: &str) {
        let script = self.script(&format!("exec {line}"));
        let node = &mut self.cluster.nodes[self.current];
        (node.binary, node.args) = (Some(PathBuf::from("/bin/sh")), vec!["-c".into(), script]);
        // The address of the first server is only for commands.
        node.variables.retain(|(name, _)| *name != "CRONCLAVE_ADDR");
        let name = node.name.clone();
        self.cluster.spawn(self.current);
        wait(&format!("{name} to join"), || {
            self.cluster.get(0, "/v1/jobs").filter(|answer| answer.status == 200)?;
            let members = self.cluster.members(0)?;
            members
                .iter()
                .any(|it| it["Name"] == *name && it["statusText"] == "alive")
                .then_some(())
        });
        self.go_to(&name);
    }

    /// Runs a command. It has to succeed, or to do what its comment says.
    fn run(&mut self, line: &str) {
        let node = &self.cluster.nodes[self.current];
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().env("HOME", &node.dir).envs(node.variables.iter().cloned());
        let output = shell.args(["-c", &self.script(line)]).output().expect("the shell starts");
        let (out, err) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        let is_right = if let Some((_, reason)) = line.split_once("# fails: ") {
            !output.status.success() && err.contains(reason)
        } else {
            let printed = line.split_once("# prints: ").map(|(_, text)| text);
            output.status.success() && printed.is_none_or(|text| out.trim() == text)
        };
        let says = |text: &&str| out.contains(text) || err.contains(text);
        self.cannot_confine |= !is_right && ["Landlock", "could use the socket"].iter().any(says);
        assert!(is_right || self.cannot_confine, "{line}\n{out}{err}");
    }
}

#[test]
fn the_recipe_of_the_manual_keeps_two_teams_apart() {
    let mut cluster = Cluster::empty();
    cluster.is_admin = true;
    let mut machines =
        Machines { cluster, current: 0, exports: String::new(), cannot_confine: false };
    machines.follow("\n## Recommended set-up\n", "\n## Encryption between nodes\n");
    if machines.cannot_confine {
        return skip("it needs Landlock, and an account without sockets of its own");
    }
    let cluster = &machines.cluster;
    let runs = cluster.get(0, "/v1/jobs/data-load/executions").unwrap().json();
    let [run] = &runs.as_array().unwrap()[..] else { panic!("{runs:#}") };
    assert!(run["node_name"] == "data-1" && run["output"] == "logging in with ***\n", "{run:#}");
    let tokens = cluster.get(0, "/v1/tokens").unwrap().json();
    let tokens: Vec<String> = tokens
        .as_array()
        .unwrap()
        .iter()
        .map(|it| format!("{} {}", it["name"], it["role"]))
        .collect();
    let expected = "ada admin, data/ci data:editor, data/lead data:admin, web/lead web:admin";
    assert_eq!(tokens.join(", ").replace('"', ""), expected);
    // A job without a team and without tags runs on every node that may run it.
    let job = serde_json::json!({ "name": "all", "schedule": "@manually", "executor": "shell",
                                  "executor_config": { "command": "true" } });
    cluster.put_job(0, &job);
    let ran = cluster.post(0, "/v1/jobs/all/run?wait=4s", "").unwrap().json();
    let nodes: Vec<_> =
        ran["executions"].as_array().unwrap().iter().map(|it| &it["node_name"]).collect();
    assert_eq!(nodes, ["worker-1"], "{ran:#}");
}
