//! Tests of the YAML texts of jobs: two users at once, undo, diff and backups.

use cronclave_formats::{job_merge, job_source, yaml};
use cronclave_scheduler::state::level::Level;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

/// The beginnings of the lines that users change: three fields and two comments.
const LINES: [&str; 5] = ["owner: ", "displayname: ", "description: ", "# First ", "# Last "];

const TEXT: &str = "# First v0\nname: a\nschedule: '@daily'\nowner: v0\ndisplayname: v0\n\
                    description: v0\nenabled: true\ncommand: date\n# Last v0\n";

impl Bench {
    async fn with_text(text: &str) -> Self {
        let bench = Self::start().await;
        bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
        assert_eq!(bench.save_text(text, None).await["saved"], true);
        bench
    }

    async fn send_json(&self, path: &str, body: Value) -> Value {
        self.post(path, body.to_string()).await.json()
    }

    /// Returns the text of a job, and its revision.
    async fn text_of(&self, job: &str) -> (String, u64) {
        let file = self.get(&format!("/v1/export?job={job}&sources&revisions")).await.json();
        (
            file["sources"][job].as_str().unwrap().to_owned(),
            file["revisions"][job].as_u64().unwrap(),
        )
    }

    async fn save_text(&self, text: &str, revision: Option<u64>) -> Value {
        let job = yaml::parse(text).unwrap();
        let name = job["name"].as_str().unwrap();
        let revisions = Value::from_iter(revision.map(|it| (name, it)));
        let body = json!({ "jobs": [job], "sources": { name: text }, "revisions": revisions });
        self.send_json("/v1/apply", body).await
    }
}

/// What the accepted changes have made of the job.
#[derive(Clone, Debug)]
struct Accepted {
    name: String,
    disabled: bool,
    /// The value in each of the [`LINES`].
    values: [String; 5],
}

/// The job as a user has opened it in an editor.
struct Opened {
    text: String,
    revision: u64,
    job: Accepted,
}

impl Accepted {
    fn line(&self, at: usize) -> String {
        format!("{}{}\n", LINES[at], self.values[at])
    }

    /// Checks that the shown text is the stored job, and that both have all accepted changes.
    async fn check(&self, bench: &Bench, steps: &[&str]) {
        let (text, _) = bench.text_of(&self.name).await;
        let job = bench.get(&format!("/v1/jobs/{}", self.name)).await.json();
        assert!(job_source::means(&text, &job), "{steps:?}: {text} is not {job}");
        assert_eq!(job["disabled"], self.disabled, "{steps:?}");
        for at in 0..LINES.len() {
            assert!(text.contains(&self.line(at)), "{steps:?}: {text} is not {self:?}");
        }
        assert_eq!(text.lines().count(), TEXT.lines().count(), "{steps:?}: {text}");
    }
}

/// Saves an edit as the web UI or `job edit` does. Returns false for a conflict.
async fn save_edit(bench: &Bench, name: &str, opened: &Opened, mine: &str, in_page: bool) -> bool {
    let report = bench.save_text(mine, Some(opened.revision)).await;
    if report["saved"] == true {
        return true;
    }
    assert_eq!(report["code"], "changed", "{report}");
    let (merged, revision) = if in_page {
        let body = json!({ "name": name, "base": opened.text, "yaml": mine });
        let answer = bench.send_json("/editor/merge", body).await;
        (answer["yaml"].as_str().unwrap().to_owned(), answer["saved"]["revision"].as_u64().unwrap())
    } else {
        let (theirs, revision) = bench.text_of(name).await;
        (job_merge::merge(&opened.text, &theirs, mine), revision)
    };
    if job_merge::has_conflict(&merged) {
        return false;
    }
    assert_eq!(bench.save_text(&merged, Some(revision)).await["saved"], true);
    true
}

/// Makes a change that needs no editor, and notes it in `job`. `at` is one of the [`LINES`].
async fn change(bench: &Bench, job: &mut Accepted, step: &str, (at, value): (usize, String)) {
    let path = format!("/v1/jobs/{}", job.name);
    let is_saved = match step {
        "apply" => {
            let (text, old) = (bench.text_of(&job.name).await.0, job.line(at));
            job.values[at] = value;
            bench.save_text(&text.replace(&old, &job.line(at)), None).await["saved"] == true
        }
        "api" => {
            let mut stored = bench.get(&path).await.json();
            stored[LINES[at % 3].trim_end_matches(": ")] = json!(value);
            job.values[at % 3] = value;
            bench.post("/v1/jobs", stored.to_string()).await.status.is_success()
        }
        "toggle" => {
            job.disabled = !job.disabled;
            bench.call(Method::POST, &format!("{path}/toggle")).await.status.is_success()
        }
        _ => {
            let old = std::mem::replace(&mut job.name, value);
            bench.send_json("/v1/apply", json!({ "rename": { old: job.name } })).await["saved"]
                == true
        }
    };
    assert!(is_saved, "{step}");
}

#[tokio::test]
async fn text_is_the_stored_job_and_no_accepted_change_of_two_users_disappears() {
    const STEPS: [&str; 9] =
        ["apply", "api", "toggle", "rename", "undo", "page", "page", "edit", "edit"];
    let (mut merges, mut conflicts) = (0, 0);
    for seed in 0..6 {
        let (bench, mut draws) = (Bench::with_text(TEXT).await, StdRng::seed_from_u64(seed));
        let values = LINES.map(|_| "v0".to_owned());
        let mut job = Accepted { name: "a".to_owned(), disabled: false, values };
        let (mut before, mut editors, mut steps) = (None, [None, None], Vec::new());
        for count in 1..=40 {
            let mut draw = |len: usize| draws.next_u32() as usize % len;
            let (step, at, value) =
                (STEPS[draw(STEPS.len())], draw(LINES.len()), format!("v{count}"));
            let editor: &mut Option<Opened> = &mut editors[draw(2)];
            steps.push(step);
            if step == "undo" {
                let Some(before) = &mut before else { continue };
                let report = bench.send_json("/v1/apply", json!({ "undo": "last" })).await;
                assert_eq!(report["saved"], true, "{steps:?}: {report}");
                std::mem::swap(before, &mut job);
            } else if !["page", "edit"].contains(&step) {
                before = Some(job.clone());
                change(&bench, &mut job, step, (at, value)).await;
            } else if let Some(opened) = editor.take() {
                let mine =
                    opened.text.replace(&opened.job.line(at), &format!("{}{value}\n", LINES[at]));
                let is_stale = bench.text_of(&job.name).await.1 != opened.revision;
                let is_saved = save_edit(&bench, &job.name, &opened, &mine, step == "page").await;
                assert_eq!(is_saved, opened.job.values[at] == job.values[at], "{steps:?}: {mine}");
                if is_saved {
                    before = Some(job.clone());
                    job.values[at] = value;
                }
                merges += usize::from(is_saved && is_stale);
                conflicts += usize::from(!is_saved);
            } else {
                let (text, revision) = bench.text_of(&job.name).await;
                *editor = Some(Opened { text, revision, job: job.clone() });
            }
            job.check(&bench, &steps).await;
        }
    }
    assert!(merges > 0 && conflicts > 0, "{merges} merges, {conflicts} conflicts");
}

#[tokio::test]
async fn removal_of_the_last_comment_is_a_change_like_any_other() {
    let plain = "name: a\nschedule: '@daily'\ncommand: date\n";
    let text = format!("# Ask first.\n{plain}");
    let bench = Bench::with_text(&text).await;
    let (backup, at) = (bench.get("/v1/backup").await.text, bench.fake.lock().stamp());
    let removal = bench.save_text(plain, None).await;
    let comments = json!({ "removed": ["# Ask first."], "added": [] });
    assert_eq!(removal["changes"][0]["comments"], comments, "{removal}");
    let diff = bench.get(&format!("/v1/diff?at={at}")).await.json();
    assert_eq!(diff["changes"][0]["comments"], comments, "{diff}");

    bench.save_text(&format!("# Later.\n{plain}"), None).await;
    let undo = json!({ "undo": { "change": removal["change"] } });
    assert_eq!(bench.send_json("/v1/apply", undo).await["code"], "changed");
    assert!(bench.restore("", &backup).await.status.is_success());
    assert_eq!(bench.text_of("a").await.0, text);

    bench.call(Method::DELETE, "/v1/jobs/a").await;
    bench.send_json("/v1/apply", json!({ "undo": "last" })).await;
    assert_eq!(bench.text_of("a").await.0, text);
}

#[tokio::test]
async fn text_of_another_job_is_not_stored() {
    let bench = Bench::with_text(TEXT).await;
    let body = json!({ "sources": { "a": TEXT.replace("date", "pwd") } });
    let report = bench.send_json("/v1/apply", body).await;
    assert!(report["warnings"][0]["text"].as_str().unwrap().contains("is not stored"), "{report}");
    assert_eq!(bench.text_of("a").await.0, TEXT);
}

#[tokio::test]
async fn backup_has_a_text_that_is_only_in_the_audit_log() {
    let bench = Bench::start().await;
    bench.fake.apply(Command::Raise { level: Level::SOURCES, by: "test".to_owned() });
    assert_eq!(bench.save_text(TEXT, None).await["saved"], true);
    bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
    assert!(bench.fake.lock().jobs.source(&JobName::new("a").unwrap()).is_none());
    assert!(bench.get("/v1/backup").await.text.contains("# First v0"));
}

#[tokio::test]
async fn text_that_is_only_in_the_audit_log_survives_changes_without_a_text() {
    let (undo, toggle) =
        (("/v1/apply", json!({ "undo": "last" })), ("/v1/jobs/a/toggle", json!({})));
    let apply = |body: Value| ("/v1/apply", body);
    let rename = |from: &str, to: &str| apply(json!({ "rename": { from: to } }));
    let delete = |job: &str| apply(json!({ "delete": { "jobs": [job] } }));
    for (name, calls) in [
        ("b", vec![rename("a", "b")]),
        ("a", vec![rename("a", "b"), undo.clone()]),
        ("c", vec![rename("a", "b"), rename("b", "c"), delete("c"), undo.clone()]),
        ("a", vec![toggle.clone(), delete("a"), undo.clone()]),
        ("b", vec![delete("a"), undo, toggle, rename("a", "b")]),
    ] {
        let bench = Bench::start().await;
        bench.fake.apply(Command::Raise { level: Level::SOURCES, by: "test".to_owned() });
        assert_eq!(bench.save_text(TEXT, None).await["saved"], true);
        bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
        for (path, body) in &calls {
            assert!(bench.post(path, body.to_string()).await.status.is_success(), "{body}");
        }
        let file = bench.get("/v1/export?sources").await.json();
        let text = file["sources"][name].as_str().unwrap_or_default();
        assert!(text.contains("# First v0"), "{calls:?}: {file}");
    }
}

#[tokio::test]
async fn empty_value_in_a_step_gets_a_warning_in_the_editor() {
    let text = "name: a\nschedule: '@daily'\nuser: ada\nsteps:\n\
                - name: s\n  command: date\n  user: ''\n";
    let checked = Bench::start().await.send_json("/editor/check", json!({ "yaml": text })).await;
    let remark = &checked["remarks"][0];
    assert!(remark["text"].as_str().unwrap().starts_with("step s: user is empty"), "{checked}");
    assert_eq!(remark["line"], 7);
}

#[tokio::test]
async fn versions_have_their_comments_also_after_a_change_without_a_text() {
    let bench = Bench::with_text(TEXT).await;
    assert_eq!(bench.save_text(&TEXT.replace("First v0", "First v1"), None).await["saved"], true);
    bench.send_json("/v1/jobs/a/toggle", json!({})).await;
    let versions = bench.get("/v1/jobs/a/versions").await.json();
    let (old, new) = (json!(["# First v0", "# Last v0"]), json!(["# First v1", "# Last v0"]));
    for (at, right) in [(&new, &new), (&old, &new), (&Value::Null, &old)].into_iter().enumerate() {
        assert_eq!((&versions[at]["comments_before"], &versions[at]["comments_after"]), right);
    }
}

#[tokio::test]
async fn versions_have_their_texts_on_request() {
    let bench = Bench::with_text(TEXT).await;
    bench.send_json("/v1/jobs/a/toggle", json!({})).await;
    let versions = bench.get("/v1/jobs/a/versions?sources").await.json();
    assert_eq!(versions[0]["source"], TEXT.replace("enabled: true", "enabled: false"));
    assert_eq!(versions[1]["source"], TEXT);
    assert!(bench.get("/v1/jobs/a/versions").await.json()[1]["source"].is_null());
}

#[tokio::test]
async fn other_order_of_comments_is_stored_as_layout() {
    let rest = "schedule: '@daily'\ncommand: date\n";
    let bench = Bench::with_text(&format!("# Head\nname: a # Beside\n{rest}")).await;
    let moved = format!("name: a # Beside\n# Head\n{rest}");
    let report = bench.save_text(&moved, None).await;
    assert!(report["changes"][0].is_null(), "{report}");
    assert_eq!(bench.text_of("a").await.0, moved);
}
