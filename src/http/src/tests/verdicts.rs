//! A property test: a job gets the same verdict in a file, in the API and in the editor.

use cronclave_formats::job_definition::{self, bare};
use cronclave_formats::yaml;
use cronclave_jobs::executors::Executor;
use cronclave_scheduler::state::level::Level;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

/// Returns keys with the values that are drawn for them: valid, empty and wrong ones.
fn choices() -> [(&'static str, Value); 14] {
    [
        ("nodes", json!([1, "2", "all", 0, "", null])),
        ("tags", json!([{ "dc": "dc1" }, { "dc": "dc1:2" }, {}, null, ["dc1"]])),
        ("user", json!(["ada", "bob", "", null])),
        ("retry", json!([2, 0, "never"])),
        ("retries", json!([0, 1, []])),
        ("env", json!([{ "A": 1 }, ["A=1"], {}])),
        ("timeout", json!(["5min", "", "soon"])),
        ("labels", json!([{ "a": "b" }, {}])),
        ("max_parallel", json!([1, 0])),
        // Steps have none of the following keys.
        ("enabled", json!([true, false, "no", "by Ada"])),
        ("disabled", json!([true, false])),
        ("paused", json!([true, false])),
        ("Suspend", json!([true, false, null])),
        ("tz", json!(["Asia/Tokyo", "Mars", ""])),
    ]
}

/// The number of [`choices`] that steps have.
const OF_STEPS: usize = 9;

/// Returns the least that a job or a step of this executor needs.
fn action(executor: Executor, is_short: bool) -> Value {
    let mut fields = json!({ "executor": executor.name() });
    for field in executor.fields() {
        let value = match field.name {
            "image" | "taskdefName" | "data" | "message.body" => "abcd",
            _ if field.is_required => field.example,
            _ => continue,
        };
        match is_short && ["command", "image"].contains(&field.name) {
            true => fields[field.name] = json!(value),
            false => fields["executor_config"][field.name] = json!(value),
        }
    }
    fields
}

fn draw_job(executor: Executor, draws: &mut StdRng) -> Value {
    let mut draw = |len: usize| draws.next_u32() as usize % len;
    let (mut job, has_steps) = (action(executor, draw(2) == 0), draw(3) == 0);
    let (choices, counts) = (choices(), [draw(3), 1 + draw(3)]);
    let mut add = |fields: &mut Value, keys: usize, count: usize| {
        for _ in 0..count {
            let (key, values) = &choices[draw(keys)];
            fields[*key] = values[draw(list(values).len())].clone();
        }
    };
    if has_steps {
        job["name"] = json!("s");
        add(&mut job, OF_STEPS, counts[0]);
        job = json!({ "steps": [job] });
    }
    add(&mut job, choices.len(), counts[1]);
    (job["name"], job["schedule"]) = (json!("a"), json!("@manually"));
    job
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

impl Bench {
    /// Returns the job that an apply of this entry would store, or `None` for an error.
    async fn planned(&self, job: &Value) -> Option<Value> {
        let plan = self.post("/v1/plan", json!({ "jobs": [job] }).to_string()).await.json();
        list(&plan["errors"]).is_empty().then(|| plan["changes"][0]["after"].clone())
    }

    /// Returns the job that the API stores, or `None` for an error.
    async fn posted(&self, job: &Value) -> Option<Value> {
        let answer = self.post("/v1/jobs", job.to_string()).await;
        if answer.status == StatusCode::BAD_REQUEST {
            return None;
        }
        assert_eq!(answer.status, StatusCode::CREATED, "{job}: {}", answer.text);
        Some(bare(self.call(Method::DELETE, "/v1/jobs/a").await.json()))
    }

    /// Returns whether the editor marks no error in a text, and the job that it would store.
    async fn edited(&self, text: &str) -> (bool, Option<Value>) {
        let checked = self.post("/editor/check", json!({ "yaml": text }).to_string()).await.json();
        let is_good = list(&checked["remarks"]).iter().all(|it| it["severity"] != "error");
        let convert = self.request(Method::POST, "/editor/convert").body(text.to_owned());
        let converted = self.send(convert.header("content-type", "application/yaml")).await.json();
        (is_good, self.planned(&converted["job"]).await)
    }
}

#[tokio::test]
async fn job_has_the_same_verdict_in_a_file_in_the_api_and_in_the_editor() {
    let (bench, mut draws) = (Bench::start().await, StdRng::seed_from_u64(130));
    bench.fake.apply(Command::Raise { level: Level::KNOWN, by: "test".to_owned() });
    let mut rejected = 0;
    for &executor in Executor::ALL {
        let mut accepted = 0;
        for _ in 0..10 {
            let job = draw_job(executor, &mut draws);
            let (text, stored) = (job_definition::yaml(&job), bench.posted(&job).await);
            assert_eq!(bench.planned(&yaml::parse(&text).unwrap()).await, stored, "{text}");
            assert_eq!(bench.edited(&text).await, (stored.is_some(), stored.clone()), "{text}");
            if let Some(stored) = stored.as_ref().filter(|_| job["enabled"].is_boolean()) {
                assert_ne!(stored["disabled"] == true, job["enabled"] == true, "{text}");
            }
            accepted += usize::from(stored.is_some());
            rejected += usize::from(stored.is_none());
        }
        assert!(accepted > 0, "no job of {} was stored", executor.name());
    }
    assert!(rejected > 0, "no job was rejected");
}
