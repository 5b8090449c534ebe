//! `cronclave import`: imports jobs from Dkron, a crontab or Kubernetes.
//!
//! A [`Plan`] works out the result for each job, with and without `--apply`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Value, json};

use self::kubernetes::Way;
use self::plan::{Fate, Plan, Source};
use crate::cli::cluster_client::{ANSWER_TIMEOUT, Asking, plain, table, text};
use crate::cli::http_client::{http, wait_for};
use crate::cli::job_definitions::{check_owner, store, stored};
use crate::cli::{complain, config_file, say};
use crate::executors::Executor;
use crate::jobs::options::MANAGER_LEN_MAX;
use crate::shell::exit::ExitError;
use crate::shell::text_encoding;

mod crontab;
mod kubernetes;
mod plan;

/// The label of jobs that were imported with `--paused`. Its value identifies the import.
const LABEL: &str = "imported";

/// Maximum length of a saved list of jobs, in bytes.
const LIST_LEN_MAX: u64 = 256 << 20;

/// Maximum number of characters shown of a job's command.
const RUNS_LEN_MAX: usize = 100;

/// The subcommands of `cronclave import`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Import from a running Dkron, or from a saved answer of its `GET /v1/jobs`
    Dkron {
        /// The address of Dkron, such as http://HOST:8080, or a file
        from: String,
        #[command(flatten)]
        how: How,
    },
    /// Import a crontab of a user, or of the system (with a column for the user)
    Crontab {
        /// The crontab
        file: PathBuf,
        /// Time zone of the schedules, unless the crontab sets CRON_TZ
        #[arg(long, visible_alias = "tz", value_name = "ZONE")]
        timezone: Option<String>,
        /// Run the jobs on one node with this tag; repeatable (default: any one node)
        #[arg(long, value_name = "KEY=VALUE")]
        tag: Vec<String>,
        #[command(flatten)]
        how: How,
    },
    /// Import the CronJobs of Kubernetes manifests; they still run as pods
    Kubernetes {
        /// A file with manifests, such as the output of `kubectl get cronjobs -A -o yaml`
        file: PathBuf,
        /// Run the commands of the containers as processes on nodes, not in pods
        #[arg(long)]
        processes: bool,
        /// Run the jobs, or start their pods, from one node with this tag; repeatable (default: any
        /// one node, or with --processes one that matches the nodeSelector of the CronJob)
        #[arg(long, value_name = "KEY=VALUE")]
        tag: Vec<String>,
        #[command(flatten)]
        how: How,
    },
    /// Start the jobs that were imported with --paused
    Start,
}

/// The flags that all sources have.
#[derive(Clone, Debug, Args)]
pub(crate) struct How {
    /// Save the jobs; without this flag, only show the result for each job
    #[arg(long)]
    apply: bool,
    /// Save the jobs paused, until `cronclave import start`
    #[arg(long)]
    paused: bool,
    /// Owner of the imported jobs: an import changes only jobs with the same owner (default: the
    /// kind and the place of the source, such as crontab web1:/etc/crontab)
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
}

/// A job that was read from a source, with notes on what will be different here.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) job: Value,
    pub(super) notes: Vec<String>,
    /// An alternative name, for when several jobs of the source have the same name.
    pub(super) other_name: Option<String>,
    /// What the job runs, as text for the user.
    pub(super) runs: String,
}

impl Found {
    /// The names that the job can get, the preferred one first.
    fn names(&self, is_alone: bool) -> impl Iterator<Item = String> {
        let own = self.job["name"].as_str().unwrap_or_default().to_owned();
        let other = self.other_name.clone();
        let first = other.clone().filter(|_| !is_alone);
        let base = first.clone().unwrap_or_else(|| own.clone());
        let rest = (2_u32..).map(move |number| format!("{base}-{number}"));
        let last = if is_alone { other } else { None };
        first.or(Some(own)).into_iter().chain(last).chain(rest)
    }

    /// Whether an earlier import may have given the job this name.
    fn may_be(&self, name: &str) -> bool {
        let own = self.job["name"].as_str();
        own.into_iter().chain(self.other_name.as_deref()).any(|base| {
            let is_number = |text: &str| text.chars().all(|c| c.is_ascii_digit());
            let rest = name.strip_prefix(base);
            rest.is_some_and(|rest| {
                rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number)
            })
        })
    }
}

/// Runs a subcommand of `cronclave import`.
pub(crate) fn run(command: &ImportCommand, asking: &Asking) -> Result<(), ExitError> {
    match command {
        ImportCommand::Dkron { from, how } => {
            let is_file = !from.contains("://");
            let place = if is_file { place(Path::new(from), &[]) } else { from.clone() };
            let source = source("dkron", &place, false, &[]);
            take(of_dkron(from)?, source, how, asking)
        }
        ImportCommand::Crontab { file, timezone, tag, how } => {
            let text = std::fs::read(file).map_err(|cause| {
                ExitError::Environment(format!("cannot read {}: {cause}", file.display()))
            })?;
            let stem = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or("crontab");
            let text = String::from_utf8_lossy(&text_encoding::plain(&text)).into_owned();
            let found = crontab::read(&text, stem, timezone.as_deref(), tag)
                .map_err(|text| ExitError::Environment(format!("{}: {text}", file.display())))?;
            let source = source("crontab", &place(file, tag), true, crontab::TRAITS);
            take(found, source, how, asking)
        }
        ImportCommand::Kubernetes { file, processes, tag, how } => {
            let documents = config_file::read_values(file, LIST_LEN_MAX)?;
            let found = kubernetes::read(documents, Way::of(*processes), tag);
            let source = source("kubernetes", &place(file, tag), true, kubernetes::TRAITS);
            take(found, source, how, asking)
        }
        ImportCommand::Start => start(asking),
    }
}

fn source(kind: &str, place: &str, is_free: bool, traits: &'static [&'static str]) -> Source {
    let owner: String = plain(&format!("{kind} {place}")).chars().take(MANAGER_LEN_MAX).collect();
    Source { owner, is_free, traits }
}

/// Names a file on this machine as a source. The tags are a part of it, because crontabs of several
/// machines may be copied to the same path, one after the other.
fn place(file: &Path, tags: &[String]) -> String {
    let host = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let path = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let tags: String = tags.iter().map(|tag| format!(" {tag}")).collect();
    format!("{host}:{}{tags}", path.display())
}

/// Ends the pauses of all imports.
fn start(asking: &Asking) -> Result<(), ExitError> {
    let pauses = asking.get(&["v1", "pauses"], &[])?;
    let labels = pauses.as_array().into_iter().flatten().filter_map(|it| it["label"].as_str());
    let mut count = 0;
    for label in labels.filter(|label| label.split('=').next() == Some(LABEL)) {
        let query = [("label", label)];
        let path = ["v1", "unpause"];
        asking.call(&Method::POST, &path, &query, None, ANSWER_TIMEOUT)?.good()?;
        count += 1;
    }
    say(match count {
        0 => "there are no paused imported jobs\n",
        _ => "the imported jobs are no longer paused\n",
    });
    Ok(())
}

fn of_dkron(from: &str) -> Result<Vec<Found>, ExitError> {
    let jobs = if from.contains("://") {
        let url = format!("{}/v1/jobs", from.trim_end_matches('/').trim_end_matches("/v1/jobs"));
        let fail = |cause: reqwest::Error| {
            ExitError::Environment(format!("cannot get the jobs from {url}: {cause}"))
        };
        let client = http()?;
        wait_for(async {
            let answer = client.get(&url).timeout(ANSWER_TIMEOUT * 6).send().await.map_err(fail)?;
            answer.error_for_status().map_err(fail)?.json::<Value>().await.map_err(fail)
        })?
    } else {
        config_file::read_value(&PathBuf::from(from), LIST_LEN_MAX)?
    };
    let Value::Array(jobs) = jobs else {
        return Err(ExitError::Environment(format!("{from} does not contain a list of jobs")));
    };
    Ok(jobs.into_iter().map(as_it_ran).collect())
}

/// Returns a job of Dkron with the settings that it lacks to run here as it ran there.
fn as_it_ran(mut job: Value) -> Found {
    let notes = notes_of(&job);
    let executor = job["executor"].as_str().and_then(|name| name.parse::<Executor>().ok());
    let added = executor.and_then(Executor::added_to_dkron).unwrap_or_default();
    if let Some(config) = job["executor_config"].as_object_mut() {
        for (key, value) in added {
            config.entry(*key).or_insert_with(|| json!(value));
        }
    }
    let main = executor.map_or("command", Executor::main_setting);
    let runs = text(&job["executor_config"], main);
    Found { job, notes, other_name: None, runs }
}

/// Returns notes on what a job of Dkron does differently here.
fn notes_of(job: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    let text = |field: &str| job[field].as_str().unwrap_or_default();
    if text("schedule").starts_with('@') && !text("timezone").is_empty() {
        notes.push(format!("uses the time zone {}, not that of the server", text("timezone")));
    } else if text("timezone").is_empty() && !text("schedule").starts_with("@every") {
        notes.push("uses the time zone of the cluster".to_owned());
    }
    if job["concurrency"] == "forbid" {
        notes.push("forbid also applies to runs by hand".to_owned());
    }
    notes
}

fn take(
    found: Vec<Found>,
    mut source: Source,
    how: &How,
    asking: &Asking,
) -> Result<(), ExitError> {
    if let Some(owner) = &how.owner {
        check_owner(owner)?.clone_into(&mut source.owner);
    }
    let stored = match stored(asking) {
        Ok(stored) => Some(stored),
        // A dry run works without a cluster.
        Err(error) if !how.apply => {
            say(&format!("cannot compare with the jobs of the cluster: {error}\n\n"));
            None
        }
        Err(error) => return Err(error),
    };
    // Each import has its own label value, so jobs of earlier imports that were started keep
    // running.
    let label = how.paused.then(|| chrono::Utc::now().format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string());
    let plan = Plan::new(found, &source, &stored.unwrap_or_default(), label.as_deref());
    show(&plan, &source);
    let (left_out, jobs) = (plan.left_out(), plan.jobs().cloned().collect::<Vec<_>>());
    let taken = plan.entries.len() - left_out;
    if !how.apply {
        say(&format!(
            "\n{taken} jobs can be imported, {left_out} cannot; to import them, add --apply\n"
        ));
        return Ok(());
    }
    let (new, same) = (jobs.len(), taken - jobs.len());
    if !jobs.is_empty() {
        if let Some(label) = &label {
            let label = format!("{LABEL}={label}");
            let query = [("label", label.as_str()), ("reason", "imported with --paused")];
            asking.call(&Method::POST, &["v1", "pause"], &query, None, ANSWER_TIMEOUT)?.good()?;
        }
        store(asking, jobs)?;
    }
    say(&format!("\n{new} jobs imported, {same} unchanged\n"));
    if left_out > 0 {
        complain(&format!("cronclave: {left_out} jobs were not imported: see their notes\n"));
    }
    Ok(())
}

/// Prints the result for each entry.
fn show(plan: &Plan, source: &Source) {
    let rows = plan.entries.iter().map(|entry| {
        let mut notes = entry.notes.clone();
        let fate = match &entry.fate {
            Fate::New => "new",
            Fate::Updated => "updated",
            Fate::Same => "unchanged",
            Fate::LeftOut(why) => {
                notes.insert(0, why.clone());
                "left out"
            }
        };
        let runs: String = entry.runs.chars().take(RUNS_LEN_MAX).collect();
        let (name, schedule) = (text(&entry.job, "name"), text(&entry.job, "schedule"));
        vec![name, schedule, fate.to_owned(), runs, notes.join("; ")]
    });
    say(&table(&["JOB", "SCHEDULE", "RESULT", "RUNS", "NOTE"], rows));
    for name in &plan.gone {
        let from = &source.owner;
        say(&format!("{name} was imported earlier from {from}, which no longer has it\n"));
    }
}

/// Returns the jobs that each importer makes of `bytes`, for the fuzz target `imports`.
pub(super) fn read_with_each_importer(bytes: &[u8]) -> Vec<Result<Vec<Value>, String>> {
    let text = String::from_utf8_lossy(&text_encoding::plain(bytes)).into_owned();
    let documents = serde_saphyr::from_multiple(&text).map_err(|error| error.to_string());
    let cron_jobs = |way| documents.clone().map(|all| kubernetes::read(all, Way::of(way), &[]));
    let results = [crontab::read(&text, "a", None, &[]), cron_jobs(false), cron_jobs(true)];
    let (source, stored) = (source("file", "a", true, &[]), Default::default());
    let jobs = |found| Plan::new(found, &source, &stored, None).jobs().cloned().collect();
    results.into_iter().map(|found| found.map(jobs)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::json::parse_job;

    /// The settings of a job for each executor that Dkron has, from the docs of Dkron, and what the
    /// list of jobs shows of it.
    fn samples() -> [(&'static str, Value, &'static str); 9] {
        [
            ("shell", json!({ "shell": "true", "command": "date" }), "date"),
            ("http", json!({ "method": "GET", "url": "http://a.example/b" }), "http://a.example/b"),
            ("grpc", json!({ "url": "127.0.0.1:9000/demo.Hi/Say", "body": "{}" }), "127.0.0.1"),
            ("docker", json!({ "image": "alpine", "command": "echo, Hello from dkron" }), "alpine"),
            ("ecs", json!({ "taskdefName": "family", "cluster": "default" }), "family"),
            (
                "kafka",
                json!({ "brokerAddress": "a:9092", "topic": "orders", "debug": "1" }),
                "orders",
            ),
            (
                "nats",
                json!({ "url": "nats://a:4222", "subject": "orders", "message": "a" }),
                "orders",
            ),
            ("rabbitmq", json!({ "url": "amqp://a:5672/", "queue.name": "orders" }), "orders"),
            ("gcppubsub", json!({ "project": "p", "topic": "orders", "data": "YQ==" }), "orders"),
        ]
    }

    #[test]
    fn jobs_of_dkron_are_taken_with_each_executor_that_it_has() {
        for executor in Executor::ALL {
            let name = executor.name();
            let sample = samples().into_iter().find(|(of, ..)| *of == name);
            assert_eq!(sample.is_some(), executor.added_to_dkron().is_some(), "{name}");
            let Some((_, config, runs)) = sample else { continue };
            let job = json!({ "name": "a", "executor": name, "executor_config": config });
            let found = as_it_ran(job);
            assert!(found.runs.starts_with(runs), "{name}: {}", found.runs);
            let spec = parse_job(found.job.to_string().as_bytes(), &|_| Ok(()));
            assert!(spec.is_ok(), "{name}: {spec:?}");
        }
    }

    #[test]
    fn a_command_of_dkron_ends_with_its_output_unless_it_says_otherwise() {
        let waits = |config: Value| {
            let job = as_it_ran(json!({ "executor": "shell", "executor_config": config })).job;
            text(&job["executor_config"], "wait_for")
        };
        assert_eq!(waits(json!({ "command": "a" })), "output");
        assert_eq!(waits(json!({ "command": "a", "wait_for": "process" })), "process");
    }
}
