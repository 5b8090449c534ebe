//! A cluster that is kept in files: `apply`, `export`, `diff` and `undo` against real servers.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::cluster::{Cluster, wait};

/// A working directory, and a shell in it that knows a cluster.
struct Repository(Cluster);

impl Repository {
    fn new() -> Self {
        let cluster = Cluster::start(1, 0);
        cluster.put_job(
            0,
            &json!({ "name": "by-hand", "schedule": "@manually", "executor": "shell",
            "executor_config": { "command": "sleep 1.1" } }),
        );
        Self(cluster)
    }

    /// Runs a line of shell, which has to end with `code` and to print all of `parts`.
    #[track_caller]
    fn run(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let bin = Path::new(env!("CARGO_BIN_EXE_cronclave")).with_file_name("");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &format!("exec 2>&1; {line}")]).current_dir(self.0.path(""));
        command.env_clear().env("CRONCLAVE_ADDR", self.0.url(0, ""));
        let output = command.env("PATH", format!("{}:/usr/bin:/bin", bin.display())).output();
        let output = output.expect("the shell starts");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        parts.iter().for_each(|part| assert!(text.contains(part), "{line}: no {part} in {text}"));
        text
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path(name);
        fs::create_dir_all(path.with_file_name("")).expect("the directory is ours");
        fs::write(path, text).expect("the directory is ours");
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path(name)).expect("it is there")
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        self.0.post(0, path, &body.to_string()).expect("the server answers").json()
    }

    /// Creates a token for each role, in a file with its name. The first role is `admin`.
    fn tokens(&self, roles: &[&str]) {
        for role in roles {
            let create = format!("cronclave token create {role} --role {role} 2>/dev/null >{role}");
            self.run(&format!("touch admin; CRONCLAVE_TOKEN=$(cat admin) {create}"), 0, &[]);
        }
    }
}

fn job(name: &str, more: &str) -> String {
    format!(
        "name: {name}\nschedule: 0 3 * * *\nexecutor: shell\n\
         executor_config: {{command: ls}}\n{more}"
    )
}

const SETTINGS: &str = "\
# Ask the operations team first.
timezone: Europe/Vienna # head office
misfire: {misfire: latest, misfire_grace: 600s}
calendars:
  - name: holidays
    days:
      # Winter
      - 2020-12-25 # Christmas
      - 2020-12-26
limits:
- max: 2   # licences
  label: db
pauses:
  - {label: old, reason: retired}
notifications:
  - {name: chat, channel: slack, to: 'https://chat.invalid/T0KEN', on: failure, jobs: [none]}
roles:
  - {name: web, rank: editor, jobs: [web-*]}
";

#[test]
fn a_whole_cluster_is_planned_applied_exported_and_undone() {
    let it = Repository::new();
    it.write("c/settings.yaml", SETTINGS);
    it.write("c/a.yaml", &job("a", "calendar: holidays\nretry_lost: no\ntags: {region: NO}\n"));
    let parts =
        ["c/a.yaml:1: job a: no live node has", "Plan: 6 to create, 2 to change, 0 to delete"];
    assert!(!it.run("cronclave apply c --dry-run", 2, &parts).contains("T0KEN"));
    it.run("cronclave apply c --no-such-flag", 1, &[]);
    it.run("cronclave job apply c", 1, &["use cronclave apply"]);
    it.run("cronclave apply -f c", 0, &["8 entries saved"]);
    it.run("cronclave apply c --dry-run", 0, &["8 entries are up to date"]);
    it.run("cronclave export new && ! grep -r T0KEN new", 0, &["9 entries exported, 3 files"]);
    it.run("cronclave export new && cronclave apply new --prune --dry-run", 0, &[" 0 files"]);
    it.run("cronclave export - | cronclave apply -f - --dry-run", 0, &["9 entries are up to date"]);

    it.write("moved.yaml", &it.read("c/a.yaml").replace("0 3", "0 4"));
    it.run(
        "cronclave job apply moved.yaml --dry-run",
        0,
        &["runs move, the first from", "04:00 CE"],
    );
    it.run("cronclave job apply moved.yaml --dry-run --detailed-exitcode --json", 2, &["\"move\""]);

    let time = it.run("date -u +%FT%T.%6NZ", 0, &[]);
    let zone = it.post("/v1/apply", &json!({ "timezone": "Asia/Tokyo" }));
    it.run("cronclave timezone UTC && cronclave job delete a", 0, &[]);
    let parts = ["- Europe/Vienna", "+ UTC", "- a was deleted", "2 jobs and settings differ"];
    it.run(&format!("cronclave diff --at {time}"), 0, &parts);
    let parts = ["changed again by change", " by 127."];
    it.run(&format!("cronclave undo {}", zone["change"]), 1, &parts);
    it.run("cronclave undo", 0, &["+ a is new", "1 entry saved"]);
    it.run(&format!("cronclave undo --at {time}cronclave apply c --dry-run"), 0, &[]);
    it.run("cronclave undo --at '2 days ago' --yes", 0, &["2 entries saved, 7 deleted"]);
    it.run("cronclave undo && cronclave apply new --dry-run", 0, &["9 entries are up to date"]);
}

#[test]
fn an_export_changes_only_the_lines_that_differ() {
    let it = Repository::new();
    let script =
        "executor_config:\n  command: |\n    # no comment\n    ls\n\n  shell: yes # pipes\n";
    let jobs =
        format!("{}---\n# Second\nname: b\nparents: [a]\nexecutor: shell\n{script}", job("a", ""));
    it.write("c/settings.yaml", SETTINGS);
    it.write("c/jobs.yml", &jobs.replace('\n', "\r\n"));
    it.write("c/gone.yaml", &job("gone", ""));
    it.run("cronclave apply c --owner git", 0, &[]);
    let changed = SETTINGS
        .replace("Europe/Vienna", "Asia/Tokyo")
        .replace("      - 2020-12-26\n", "      - SUN\n")
        .replace(
            "max: 2   # licences\n  label: db\n",
            "max: 3 # licences\n  label: db\n- label: x\n  max: 1\n",
        );
    let jobs = jobs.replace("    ls\n", "    pwd\n") + "retries: 2\n";
    it.write("other.yaml", &format!("{changed}---\n{jobs}"));
    it.run("cronclave apply other.yaml --owner git --prune --yes", 0, &["1 deleted"]);
    it.run("cronclave export c --owner git", 0, &["c/gone.yaml:1: gone: not in the cluster"]);
    assert_eq!(it.read("c/settings.yaml"), changed);
    assert_eq!(it.read("c/jobs.yml"), jobs.replace('\n', "\r\n"));
    assert!(
        it.run("cronclave export c --owner git --prune; ls c", 0, &[])
            .ends_with("d\njobs.yml\nsettings.yaml\n")
    );
}

#[test]
fn commented_files_come_back_from_an_export_while_they_mean_their_jobs() {
    let it = Repository::new();
    let own =
        "\u{feff}# Ask first.\r\nschedule: '@yearly' # rare\r\nname: web-a\r\ncommand: ls\r\n";
    let listed = "name: b\n# Second\nschedule: '@yearly'\ncommand: |\n  ls\n\n  pwd\n";
    let entry = listed.replace('\n', "\n    ").replace("name:", "- name:");
    it.write("c/a.yaml", own);
    it.write(
        "c/b.yaml",
        &format!("jobs:\n  {entry}\n  # Third\n  - {{name: c, parents: b, command: ls}}"),
    );
    let exported = |options: &str, job: &str| {
        it.run(&format!("rm -rf out; cronclave export out {options}"), 0, &[]);
        it.read(&format!("out/jobs/{job}.yaml"))
    };
    it.run("cronclave apply c --owner git", 0, &["3 entries saved"]);
    assert_eq!([exported("--owner git", "web-a"), exported("--owner git", "b")], [own, listed]);
    assert_eq!(exported("", "web-a"), format!("{own}managed_by: git\r\n"));
    assert_eq!(exported("--owner git", "c"), "{name: c, parents: b, command: ls}");

    let own = own.replace("first", "Ada");
    it.write("c/a.yaml", &own);
    it.run("cronclave apply c --dry-run", 2, &["~ web-a\n    - # Ask first.\n    + # Ask Ada.\n"]);
    it.run("cronclave apply c", 0, &["1 entry saved"]);
    let own = own.replace("' #", "'   #");
    it.write("c/a.yaml", &own);
    it.run("cronclave apply c --dry-run", 0, &["up to date\n"]);
    it.run("cronclave apply c", 0, &["up to date; stored the comments and layout of 1 job"]);
    it.run("cronclave apply c", 0, &["up to date\n"]);
    it.run("cronclave job disable web-a", 0, &[]);
    assert_eq!(exported("--owner git", "web-a"), format!("{own}disabled: true\r\n"));
    it.run("cronclave job enable web-a", 0, &[]);
    assert_eq!(exported("--owner git", "web-a"), own);
    it.run("EDITOR='sed -i s/pwd/date/' cronclave job edit b", 0, &["b is saved"]);
    assert_eq!(exported("", "b"), listed.replace("pwd", "date") + "managed_by: git\n");

    let long = format!("{own}# {}\n", "x".repeat(256 << 10));
    it.write("long.yaml", &long);
    it.run(
        "cronclave apply long.yaml",
        0,
        &["long.yaml:2: job web-a is saved without its comments"],
    );
    let plan = it.post("/v1/plan", &json!({ "sources": { "web-a": long } }));
    assert!(plan["errors"][0]["text"].as_str().unwrap().contains("at most 256 KiB"), "{plan}");

    it.write("role.yaml", "roles: [{name: web, rank: viewer, jobs: ['web-*']}]");
    it.run("cronclave apply role.yaml", 0, &["1 entry saved"]);
    it.tokens(&["admin", "operator", "web"]);
    it.write("c/a.yaml", &own.replace("Ada", "nobody"));
    let refusal = "comments needs the role editor";
    it.run("CRONCLAVE_TOKEN=$(cat operator) cronclave apply c/a.yaml", 1, &[refusal]);
    let line = "rm -rf out; CRONCLAVE_TOKEN=$(cat web) cronclave export out && cat out/jobs/*";
    let seen = it.run(line, 0, &[]);
    assert!(seen.contains("Ask Ada") && !seen.contains("Second"), "{seen}");
}

#[test]
fn export_brings_the_comments_of_a_colleague_into_existing_files() {
    let it = Repository::new();
    let own = format!("# Old\n{}", job("a", ""));
    let listed = "x-usual: &usual { schedule: '@yearly' }\njobs:\n  # Ours\n  \
                  - name: b # Old\n    schedule: '@yearly'\n    command: ls\n  \
                  - name: c # Kept\n    <<: *usual\n    command: ls\n";
    it.write("c/a.yaml", &own);
    it.write("c/b.yaml", listed);
    it.run("cronclave apply c --owner git", 0, &["3 entries saved"]);
    it.write("new/a.yaml", &own.replace("Old", "New"));
    it.write("new/b.yaml", &listed.replace("Old", "New").replace("Kept", "Other"));
    it.run("cronclave apply new --owner git", 0, &["3 entries saved"]);
    it.run("cronclave export c --owner git", 0, &["c: the cluster has other comments", "2 files"]);
    assert_eq!(it.read("c/a.yaml"), own.replace("Old", "New"));
    assert_eq!(it.read("c/b.yaml"), listed.replace("Old", "New"));
    it.run("cronclave export c --owner git", 0, &[" 0 files"]);

    it.write("c/a.yaml", &own.replace("Old", "New\n# Never applied"));
    let warning = ["c/a.yaml: these comments were removed", "file:\n    # Never applied\n"];
    it.run("cronclave export c --owner git", 0, &warning);
}

#[test]
fn export_keeps_the_comments_of_jobs_in_a_file_that_loses_its_anchors() {
    let it = Repository::new();
    let file = "x-usual: &usual { retries: 1 }\njobs:\n  - name: a # Ask Ada\n    \
                schedule: '@yearly'\n    command: ls\n  - <<: *usual\n    name: b\n    \
                schedule: '@yearly'\n    command: ls\n";
    it.write("c/all.yaml", file);
    it.run("cronclave apply c --owner git", 0, &["2 entries saved"]);
    it.write("new/all.yaml", &file.replace("<<: *usual\n    ", ""));
    it.run("cronclave apply new --owner git && cronclave export c --owner git", 0, &["1 file"]);
    it.run("cronclave apply c --owner git --dry-run", 0, &[]);
}

#[test]
fn job_gets_no_line_of_a_document_that_is_commented_out() {
    let it = Repository::new();
    it.write("a.yaml", &format!("{}---\n# name: hr\n# command: pay bonus\n", job("a", "")));
    it.write("b.yaml", &format!("# name: hr\n# command: pay bonus\n---\n{}", job("b", "")));
    it.write("c.yaml", &format!("---\n# Ours\n{}", job("c", "")));
    it.run("cronclave apply a.yaml b.yaml c.yaml && cronclave export out", 0, &[]);
    assert!(!it.run("cat out/jobs/*", 0, &["# Ours"]).contains("bonus"));
}

#[test]
fn values_without_effect_are_refused_or_named() {
    let it = Repository::new();
    let http = "schedule: '@yearly'\nexecutor: http\nexecutor_config: { url: 'http://a' }\n";
    it.write("a.yaml", &format!("name: a\nnodes:\n{http}"));
    it.run("cronclave apply a.yaml", 1, &["nodes must be a number from 1"]);
    it.write("a.yaml", &format!("name: a\nid: a\npaused: true\nat_once: 0\n{http}"));
    it.run("cronclave apply a.yaml", 0, &["paused is ignored beside id", "at_once is 0"]);
    it.write("b.yaml", &job("b", "env: [{ key: A }, { key: B, value: 1 }]\n"));
    let shown = it.run("cronclave apply b.yaml && cronclave job show b --json", 0, &["B=1"]);
    assert!(!shown.contains("key=A"), "{shown}");
    it.run(
        "cronclave job create c --schedule @yearly --user '' -- ls; true",
        0,
        &["--user is empty"],
    );
}

#[test]
fn job_edit_merges_the_change_of_a_colleague_into_a_job_with_shared_defaults() {
    let it = Repository::new();
    let file = "x-usual: &usual { nodes: 1 }\njobs:\n  - <<: *usual\n    name: a # Ours\n    \
                schedule: '@yearly'\n    command: ls\n";
    it.write("a.yaml", file);
    it.run("cronclave apply a.yaml", 0, &["1 entry saved"]);
    it.write("b.yaml", &file.replace("Ours", "Theirs").replace("ls", "pwd"));
    it.write("edit", "cronclave apply b.yaml; cronclave job disable a; sed -i s/year/month/ $1");
    it.run("EDITOR='sh edit' cronclave job edit a", 0, &["merging both changes", "a is saved"]);
    let both = "name: a # Theirs\nschedule: '@monthly'\ncommand: pwd\nnodes: 1\ndisabled: true\n";
    it.run("cronclave export out; cat out/jobs/a.yaml", 0, &[both]);
    it.write("edit", "grep -q '^<<<' $1 && exit; cronclave apply a.yaml; sed -i s/pwd/id/ $1");
    it.run("EDITOR='sh edit' cronclave job edit a", 1, &["command: ls\n", "command: id\n"]);
}

#[test]
fn restricted_viewer_does_not_see_the_error_of_a_called_job() {
    let it = Repository::new();
    let file = "roles: [{ name: web, rank: viewer, jobs: ['web-*'] }]\njobs:\n\
        - { name: pay, schedule: '@manually', command: 'echo error: bonus; exit 1' }\n\
        - name: web-a\n  schedule: '@manually'\n  \
          steps: [{ name: s, executor: job, executor_config: { job: pay } }]\n";
    it.write("a.yaml", file);
    it.run("cronclave apply a.yaml && cronclave job run web-a", 0, &[]);
    let has_failed = || it.run("cronclave runs --json", 0, &[]).matches("bonus").count() > 1;
    wait("the run has failed", || has_failed().then_some(()));
    it.tokens(&["admin", "web"]);
    for line in ["status --json", "runs --json", "job logs web-a", "backup --history"] {
        let seen = |role: &str| {
            it.run(&format!("CRONCLAVE_TOKEN=$(cat {role}) cronclave {line}; true"), 0, &[])
        };
        assert!(seen("admin").contains("bonus"), "{line}: {}", seen("admin"));
        assert!(!seen("web").contains("bonus"), "{line}: {}", seen("web"));
    }
}

#[test]
fn a_refused_entry_saves_nothing_and_is_named_with_file_and_line() {
    let it = Repository::new();
    it.write("c/a.yaml", &format!("{}---\n{}", job("good", ""), job("b", "calendar: ferien\n")));
    it.write(
        "c/b.json",
        "{\"limits\": [\n{\"label\": \"a\", \"max\": 1},\n{\"label\": \"b\", \"max\": -1}]}",
    );
    it.write("c/c.toml", "[[secrets]]\nname = 'db'\n\n[[pauses]]\nlable = 'x'\n");
    it.run(
        "cronclave apply c --yes",
        1,
        &[
            "c/a.yaml:6: job b: there is no calendar \"ferien\"",
            "c/b.json:3: limit b: invalid max",
            "c/c.toml:1: secret db: it does not exist",
            "c/c.toml:4: pause cluster: unknown field `lable`",
        ],
    );
    it.run("cronclave job show good", 1, &[]);
    it.run(
        "cp c/a.yaml d.yml; cronclave apply c d.yml",
        1,
        &["c/a.yaml:1 and d.yml:1 both define"],
    );
    it.run("mkdir e; ln -s /nowhere e/team; cronclave apply e", 1, &["cannot read e/team"]);

    let mut body = json!({ "delete": { "jobs": ["by-hand"] } });
    let plan = it.post("/v1/plan", &body);
    it.run("cronclave job toggle by-hand", 0, &[]);
    body["expect"] = plan["digest"].clone();
    assert_eq!(it.post("/v1/apply", &body)["code"], "changed");
    (body["expect"], body["revisions"]) =
        (Value::Null, json!({ "by-hand": plan["changes"][0]["revision"] }));
    assert_eq!(it.post("/v1/apply", &body)["code"], "changed");
    assert_eq!(it.post("/v1/apply", &json!({ "job": [] }))["code"], "invalid_payload");
    assert_eq!(it.post("/v1/apply", &json!({ "prune": ["jobs"] }))["code"], "invalid_request");

    it.write("a.yaml", &job("a", ""));
    it.run(
        "cronclave pause; cronclave apply a.yaml",
        1,
        &["a.yaml:1: job a: the cluster is paused"],
    );
    it.run("cronclave job show by-hand", 0, &[]);
}

#[test]
fn a_plan_knows_the_usual_duration_from_the_history() {
    let it = Repository::new();
    wait("a run", || {
        let text = it.run("cronclave job run by-hand --wait 30s; true", 0, &[]);
        text.contains("succeeded").then_some(())
    });
    it.write("a.yaml", &job("by-hand", "").replace("0 3", "0,1 0 3"));
    it.run("cronclave apply a.yaml --dry-run", 2, &["by-hand usually takes", "would overlap"]);
}

#[test]
fn owners_and_roles_change_only_what_is_theirs() {
    let it = Repository::new();
    it.write("one/settings.yaml", SETTINGS);
    it.write("one/a.yaml", &job("a", ""));
    it.write("two/a.yaml", &job("web-a", "parents: [a]\n"));
    it.write("two/limit.yaml", "limits: [{label: web, max: 1}]");
    it.run("cronclave apply one --owner one && cronclave apply two --owner two --prune", 0, &[]);
    it.run("cronclave apply two --owner one", 1, &["limit web: it has another owner", "job web-a"]);
    it.run(
        "cronclave apply two --owner one --take-over && cronclave undo",
        0,
        &["managed_by: one"],
    );
    it.run("cronclave apply two --dry-run", 0, &[]);
    it.run("cronclave apply one/settings.yaml --owner one --prune -y", 1, &["this one: web-a"]);
    it.run("cronclave job apply two/a.yaml --owner two --prune", 0, &["up to date"]);
    it.run("cronclave apply two/a.yaml --owner two --prune", 1, &["- limit web", "1 entry would"]);
    // A pause that was made by hand does not inherit the owner of an earlier one.
    it.run("cronclave resume --label old; cronclave pause --label old", 0, &[]);
    it.run("cronclave apply one/a.yaml --owner one --prune --dry-run", 2, &["1 pause is in none"]);

    it.tokens(&["admin", "editor", "operator", "web"]);
    let by = |role: &str, line: &str, code, parts: &[&str]| {
        it.run(&format!("export CRONCLAVE_TOKEN=$(cat {role}); cronclave {line}"), code, parts)
    };
    it.write("two/b.yaml", &job("web-b", ""));
    by("operator", "apply two", 1, &["two/b.yaml:1: job web-b: this change needs the role editor"]);
    by("web", "apply two --prune", 0, &["1 entry saved, 0 deleted"]);
    it.write("two/b.yaml", &job("web-b", "disabled: true\n"));
    by("operator", "apply two", 0, &["1 entry saved"]);
    by("web", "apply one/a.yaml --dry-run --as admin", 1, &["does not cover it"]);
    it.write("two/limit.yaml", "limits: [{label: web, max: 2}]");
    by("editor", "apply two", 1, &["limit web: this change needs the role admin"]);
    for line in ["export -", "diff --at '1h ago'"] {
        let text = by("web", line, 0, &["web-a"]);
        assert!(!text.contains("by-hand") && !text.contains("slack"), "{text}");
    }
}

#[test]
fn the_examples_for_pipelines_plan_with_a_viewer_and_apply_with_an_admin() {
    let it = Repository::new();
    it.tokens(&["admin", "viewer"]);
    it.write("ci/cronclave.sh", include_str!("../../contrib/ci/cronclave.sh"));
    it.write("cluster/settings.yaml", SETTINGS);
    let github = include_str!("../../contrib/ci/github.yml");
    for (name, file) in [("a", github), ("b", include_str!("../../contrib/ci/gitlab.yml"))] {
        let steps: Vec<&str> =
            file.lines().filter_map(|it| Some(&it[it.find("sh ci/")?..])).collect();
        let step = |number: usize, role: &str| {
            let variables = "GITHUB_REPOSITORY=a/b CI_PROJECT_PATH=a/b GITHUB_STEP_SUMMARY=summary";
            format!("export {variables} CRONCLAVE_TOKEN=$(cat {role}); {}", steps[number])
        };
        it.write("cluster/job.yaml", &job(name, "calendar: none\n"));
        it.run(&step(0, "viewer"), 1, &["cluster/job.yaml:1"]);
        it.write("cluster/job.yaml", &job(name, ""));
        it.run(&step(0, "viewer"), 0, &["runs appear"]);
        assert!(it.read("summary").contains(&format!("    + {name} is new")));
        it.run(&step(1, "viewer"), 1, &["needs the role"]);
        it.run(&step(1, "admin"), 0, &[" saved, "]);
        it.run(&step(0, "viewer"), 0, &["up to date"]);
    }
}

pub(crate) fn save_a_change_in_parts() {
    let repository = Repository::new();
    let more = format!("metadata: {{note: {}}}\n", "x".repeat(1_000));
    let jobs: Vec<String> = (0..4_500).map(|number| job(&format!("j{number}"), &more)).collect();
    repository.write("cron/jobs.yaml", &jobs.join("---\n"));
    repository.run("cronclave apply cron", 0, &["4500 entries saved", "cronclave undo"]);
    repository.run("cronclave apply cron --dry-run", 0, &[]);
    repository.run("cronclave job show j4499", 0, &["j4499"]);
    repository.run("cronclave undo --yes --days 0 | tail -n 1", 0, &["4500 deleted"]);
}

#[test]
fn file_that_would_be_misread_is_refused_or_gets_a_warning() {
    let repo = Repository::new();
    let job = "name: a\nschedule: '@manually'\nexecutor: shell\nexecutor_config:\n  command:";
    repo.write("tag.yaml", &format!("{job} ! test -e stop\n"));
    repo.run("cronclave apply tag.yaml", 1, &["tag.yaml:5:12: a value that begins with !"]);
    repo.write("twice.json", "{\"jobs\": [],\n\"jobs\": []}");
    repo.run("cronclave apply twice.json", 1, &["twice.json:2:", "\"jobs\" comes twice"]);
    repo.write("cut.yaml", &format!("{job} echo #ops\n"));
    repo.run("cronclave apply cut.yaml", 0, &["warning: cut.yaml:5: the value ends before"]);
    let edit = "EDITOR=\"sed -i 's/command: echo/& ~ #a/'\" cronclave job edit a";
    repo.run(edit, 0, &["the value ends before", "warning: the command runs without a shell"]);
    repo.run("cronclave schedule '*/45 * * * *'", 0, &["warning: the step /45"]);
}

#[test]
fn change_of_one_value_keeps_the_others() {
    let repo = Repository::new();
    let config = json!({ "shell": "true", "command": "echo $A-$B-$C.", "env": "A=1,B=2" });
    let job = json!({ "name": "a", "schedule": "@manually", "executor": "shell",
                      "executor_config": config });
    repo.0.put_job(0, &job);
    let run = |flags| format!("cronclave job run a --wait 20s {flags} && cronclave job logs a");
    repo.run(&run("--set env=B=3 --set env=C=4"), 0, &["1-3-4."]);
    repo.run(&run("--set env=B=3 --replace"), 0, &["\n-3-."]);
    repo.run(&run("--set cwd=/ --set cwd=/tmp"), 2, &["given twice"]);

    let role = "cronclave role set web --rank editor";
    repo.run(&format!("{role} --job 'web-*'; {role} --label a"), 0, &["web-* with the label a"]);
    repo.run(&format!("{role} --job ''"), 1, &["only empty entries"]);
    repo.run(&format!("{role} --all-jobs"), 0, &["saved for all jobs\n"]);
    let rule = "cronclave notify set a --by mail";
    repo.run(&format!("{rule} --on late; {rule}"), 0, &["have their defaults again: on"]);
    repo.run("cronclave pause --job ''", 2, &["a value is required"]);
    repo.run("cronclave token create a --role admin --expires-in ''", 2, &["a value is required"]);
}

#[test]
fn job_is_renamed_while_it_runs_and_restored_alone_after_its_deletion() {
    let repo = Repository::new();
    repo.run(
        "cronclave job run by-hand && cronclave job rename by-hand slow",
        0,
        &["is renamed to slow"],
    );
    wait("the run has ended under the new name", || {
        let executions = repo.0.rows(0, "slow")?;
        executions.first().is_some_and(|execution| execution.has_ended()).then_some(())
    });
    repo.run("cronclave job history slow", 0, &["succeeded"]);
    repo.run("cronclave backup saved && cronclave job delete slow", 0, &[]);
    repo.run("cronclave restore saved --job none", 1, &["the file has no job none"]);
    repo.run("cronclave restore saved --job slow --dry-run", 0, &["+ slow is new", "runs on s0"]);
    repo.run(
        "cronclave restore saved --job slow",
        0,
        &["1 job and 0 settings restored; to go back"],
    );
    repo.run("cronclave export - --stale", 0, &["name: slow"]);
}
