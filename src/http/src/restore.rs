//! `POST /v1/restore`: restores the jobs and settings of a [backup](super::backup), or the jobs of
//! a saved `GET /v1/jobs` of Dkron or Cronclave.
//!
//! Jobs of the cluster that are not in the file stay. The history in a backup is only for its
//! readers and is not restored.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{FromRequest, Multipart, Request as Call};
use axum::http::{StatusCode, header};
use axum::response::Response;
use cronclave_core::codec::backup::{File, ReadError, Reader};
use cronclave_core::dispatch::explain::next_after;
use cronclave_core::executors::plugins::Plugins;
use cronclave_core::jobs::access::Rank;
use cronclave_core::node::request::Write;
use cronclave_core::state::State;
use cronclave_core::state::command::Counts;
use cronclave_core::state::command_result::Applied;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;

use super::cluster::fetch_plugins;
use super::error::{ApiError, refused};
use super::restore_jobs::{Jobs, Rejected, SavedJob};
use super::restore_settings::{Scene, SetAgain, Setting, read_setting, set_all};
use super::{Api, Asked, DRAIN_LEN_MAX};

/// Time limit for the next piece of a file.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of jobs that are saved at a time.
const STORED_AT_ONCE: usize = 64;

/// The form field with the file, as in Dkron.
const FILE: &str = "file";

/// The content of a file.
#[derive(Default)]
struct Saved {
    jobs: Jobs,
    /// Settings that the jobs need, so they are restored first.
    before: Vec<Setting>,
    /// Settings that need the jobs, or that could lock out the caller, so they are restored last.
    after: Vec<Setting>,
    set_again: Vec<SetAgain>,
    missing: Vec<String>,
    executions: u64,
    changes: u64,
}

/// The result of a restore.
#[derive(JsonSchema, Serialize)]
#[serde(untagged)]
pub(super) enum Answer {
    /// The answer in Dkron's format: a text that contains a JSON list with a text for each job.
    Text(String),
    /// The result for each job and setting.
    Report(Report),
}

/// The result of a restore, or the expected result of a dry run.
#[derive(JsonSchema, Serialize)]
pub(super) struct Report {
    /// Whether this was a dry run, which saves nothing.
    dry_run: bool,
    /// Number of restored settings of the cluster: time zone, calendars, limits, pauses, secrets,
    /// notification rules, roles, tokens.
    settings: usize,
    /// The result for each job.
    jobs: Vec<Fate>,
    /// Settings that were not restored and have to be set by hand.
    set_again: Vec<SetAgain>,
    /// Data that the backup does not contain, according to the file itself.
    missing: Vec<String>,
    /// Number of executions in the file. They are not restored.
    executions_left_out: u64,
    /// Number of audit log entries in the file. They are not restored.
    changes_left_out: u64,
}

/// The result for one job, or the expected result of a dry run.
#[derive(JsonSchema, Serialize)]
pub(super) struct Fate {
    /// Name of the job.
    job: String,
    /// Result: `new`, `changed`, `same` or `failed`.
    result: &'static str,
    /// Whether the job was run now because a scheduled time had passed since the backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    caught_up: bool,
    /// Why the job failed, or which part of it was not restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Problems that do not keep the job from being saved, such as unknown settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// `POST /v1/restore`: restores a file, which is the form field `file` or the whole body. Invalid
/// jobs are left out and named. With `?strict`, nothing is saved if there is one.
pub(super) async fn restore(asked: Asked, call: Call) -> Result<Response, ApiError> {
    let file = file(&asked.api, call).await?;
    let is_backup = matches!(file, File::Backup(_));
    if is_backup && asked.caller.role.rank < Rank::Admin {
        let text = "restoring a backup needs the role admin, because it contains settings and \
                    tokens; a list of jobs needs the role editor";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    let view = asked.view(Asked::deadline()).await?;
    let saved = match file {
        File::Backup(backup) => {
            let vault = asked.api.config.vault.as_ref();
            let scene = Scene { state: &view.state, vault, cluster: &backup.header.cluster };
            let mut saved = read_lines(&scene, backup.lines)?;
            (saved.executions, saved.changes) = (backup.executions, backup.changes);
            saved.missing = backup.missing;
            saved
        }
        File::Text(text) => {
            Saved { jobs: read_list(&text, &fetch_plugins(&asked).await?)?, ..Saved::default() }
        }
    };
    let Saved { jobs, before, after, mut set_again, missing, executions, changes } = saved;
    let calendars = before.iter().filter_map(Setting::calendar).collect();
    let (levels, rejected) = jobs.in_order(&view.state, &calendars);
    let is_dry = asked.params.flag("dry_run");
    let is_report = is_backup || is_dry || asked.params.flag("report");
    // Scripts for Dkron often look only at the status.
    let saves_nothing = !is_report && levels.iter().all(Vec::is_empty);
    if !rejected.is_empty() && (saves_nothing || asked.params.flag("strict")) {
        return Err(refusal(&rejected));
    }
    let mut settings = before.len() + after.len();
    if !is_dry {
        settings -= set_all(&asked, before, &mut set_again).await?;
    }
    let mut fates = Vec::new();
    for level in levels {
        let stored = level.into_iter().map(|saved| store(&asked, &view.state, saved, is_dry));
        fates.extend(stream::iter(stored).buffered(STORED_AT_ONCE).collect::<Vec<_>>().await);
    }
    if !is_dry {
        settings -= set_all(&asked, after, &mut set_again).await?;
    }
    fates.extend(rejected.into_iter().map(Fate::of));
    let answer = match is_report {
        true => Answer::Report(Report {
            dry_run: is_dry,
            settings,
            jobs: fates,
            set_again,
            missing,
            executions_left_out: executions,
            changes_left_out: changes,
        }),
        false => {
            let told: Vec<String> = fates.iter().map(Fate::as_dkron).collect();
            Answer::Text(serde_json::to_string(&told).expect("a list of texts is JSON"))
        }
    };
    Ok(asked.answer(StatusCode::OK, &answer))
}

/// Reads the file from the body of a call.
async fn file(api: &Api, call: Call) -> Result<File, ApiError> {
    let kind = call.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if !kind.is_some_and(|kind| kind.starts_with("multipart/form-data")) {
        let pieces = call.into_body().into_data_stream();
        return read_file(pieces.map(|piece| piece.map_err(|error| error.to_string()))).await;
    }
    let wrong = |error: String| ApiError::Payload(error);
    let form = Multipart::from_request(call, api).await;
    let mut form = form.map_err(|error| wrong(error.body_text()))?;
    while let Some(part) = form.next_field().await.map_err(|error| wrong(error.body_text()))? {
        if part.name() == Some(FILE) {
            return read_file(part.map(|piece| piece.map_err(|error| error.body_text()))).await;
        }
    }
    Err(ApiError::NotFound(format!("the form has no part {FILE:?} with the jobs")))
}

async fn read_file(
    pieces: impl stream::Stream<Item = Result<Bytes, String>>,
) -> Result<File, ApiError> {
    let mut pieces = std::pin::pin!(pieces);
    let (mut reader, mut wrong, mut drained) = (Reader::default(), None, 0);
    loop {
        let piece = timeout(PIECE_TIMEOUT, pieces.next()).await;
        let piece = piece.map_err(|_| ApiError::BodyTimeout(PIECE_TIMEOUT))?;
        let Some(piece) = piece.transpose().map_err(ApiError::Payload)? else { break };
        // Some of the rest is read and dropped, so that the client can read its answer.
        if wrong.is_none() {
            wrong = reader.take(&piece).err();
        } else {
            drained += piece.len();
        }
        if drained > DRAIN_LEN_MAX {
            break;
        }
    }
    wrong.map_or_else(|| reader.finish(), Err).map_err(|error| match error {
        ReadError::TooLarge(len) => ApiError::TooLarge(len),
        ReadError::Invalid(text) => ApiError::Payload(text),
    })
}

fn read_list(text: &[u8], plugins: &Plugins) -> Result<Jobs, ApiError> {
    let list: Vec<Value> = serde_json::from_slice(text).map_err(|error| {
        ApiError::Payload(format!("{error}; expected a list of jobs, or a backup"))
    })?;
    let mut jobs = Jobs::default();
    list.iter().for_each(|job| jobs.add(job, plugins));
    Ok(jobs)
}

fn read_lines(scene: &Scene<'_>, lines: Vec<(String, Value)>) -> Result<Saved, ApiError> {
    let mut saved = Saved::default();
    for (key, value) in lines {
        if key == "job" {
            // A cluster has accepted the job, and the nodes with its plugins may join later.
            saved.jobs.add(&value, &Plugins::Any);
            continue;
        }
        match read_setting(scene, &key, &value)? {
            Some(Ok(setting)) if setting.comes_last() => saved.after.push(setting),
            Some(Ok(setting)) => saved.before.push(setting),
            Some(Err(again)) => saved.set_again.push(again),
            // Later versions may add other kinds of lines.
            None => {}
        }
    }
    Ok(saved)
}

/// Returns the error for a file of which nothing is saved because of these jobs.
fn refusal(rejected: &[Rejected]) -> ApiError {
    let mut reasons: Vec<&str> = rejected.iter().map(|job| job.reason.as_str()).collect();
    reasons.dedup();
    match rejected.iter().any(|job| job.is_unreadable) {
        true => ApiError::Payload(reasons.join("; ")),
        false => ApiError::Job(reasons.join("; ")),
    }
}

impl Fate {
    fn of(Rejected { job, reason, .. }: Rejected) -> Self {
        Self { job, result: "failed", caught_up: false, error: Some(reason), warnings: Vec::new() }
    }

    fn as_dkron(&self) -> String {
        match (self.result, &self.error) {
            ("failed", Some(error)) => format!("fail create {}: {error}", self.job),
            (_, Some(error)) => format!("success create {}, but {error}", self.job),
            (_, None) => format!("success create {}", self.job),
        }
    }
}

async fn store(asked: &Asked, state: &State, saved: SavedJob, is_dry: bool) -> Fate {
    let SavedJob { spec, counts, cursor, warnings } = saved;
    let name = spec.name.clone();
    let result = match state.job(&name) {
        None => "new",
        Some(job) if *job.spec == *spec => "same",
        Some(_) => "changed",
    };
    let mut fate = Fate { job: name.to_string(), result, caught_up: false, error: None, warnings };
    if is_dry {
        return fate;
    }
    let job = match asked.write(Asked::deadline(), Write::PutJob(spec)).await {
        Ok(Applied::Put { job, .. }) => job,
        other => {
            let error = other.map_or_else(|error| error, |it| refused(&name, &it));
            (fate.result, fate.error) = ("failed", Some(error.to_string()));
            return fate;
        }
    };
    if counts != Counts::default() {
        let counted = Write::Count(name.clone(), counts);
        if let Err(error) = asked.write(Asked::deadline(), counted).await {
            fate.error = Some(format!("its counters were not restored: {error}"));
        }
    }
    let is_wanted = asked.params.flag("catch_up") && result == "new" && !job.spec.disabled;
    let due = cursor.filter(|_| is_wanted).and_then(|cursor| next_after(state, &job, cursor));
    if due.is_some_and(|due| due <= job.cursor) {
        match asked.write(Asked::deadline(), Write::RunJob(name)).await {
            Ok(Applied::Claimed(_) | Applied::Repeated) => fate.caught_up = true,
            Ok(other) => fate.error = Some(format!("it did not run: {other:?}")),
            Err(error) => fate.error = Some(format!("it did not run: {error}")),
        }
    }
    fate
}
