//! `POST /v1/restore`: restores the jobs and settings of a [backup](super::backup), or the jobs of
//! a saved `GET /v1/jobs` of Dkron or Cronclave.
//!
//! The core [plans](cronclave_scheduler::planning::plan::restore) the restore, and it is saved as
//! one transaction. The history in a backup is only for its readers and is not restored.

mod backup_keys;
mod lines;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Multipart, Request as Call};
use axum::http::{StatusCode, header};
use axum::response::Response;
use cronclave_base::id::ClusterId;
use cronclave_core::node::request::{Consistency, RequestError, Transaction, Write};
use cronclave_jobs::backup::{File, ReadError, Reader, lacks_expelled_agents};
use cronclave_jobs::model::access::{AccessChange, Rank, Role};
use cronclave_jobs::model::definitions::{DefinitionKind, Edit, Key};
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::predecessors::Extent;
use cronclave_net::trust::Vault;
use cronclave_schedule::id::JobName;
use cronclave_schedule::values;
use cronclave_scheduler::planning::plan::placements::{self, PlacementChange};
use cronclave_scheduler::planning::plan::restore::Restore;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::level::Level;
use cronclave_scheduler::state::saved_rules::zone_rules;
use cronclave_scheduler::state::workflows::in_levels;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::time::timeout;

use self::lines::{Content, unreadable};
use super::members::fetch_plugins;
use crate::api::access::teams;
use crate::api::jobs::plan::{self, SAVING, Slot};
use crate::api::jobs::transactions::ATTEMPTS;
use crate::error::ApiError;
use crate::query::invalid;
use crate::{Api, ApiCall, DRAIN_LEN_MAX};

/// Time limit for the next piece of a file.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

/// The form field with the file, as in Dkron.
const FILE: &str = "file";

/// The result of a restore.
#[derive(JsonSchema, Serialize)]
#[serde(untagged)]
pub(crate) enum Answer {
    /// The answer in Dkron's format: a text that contains a JSON list with a text for each job.
    Text(String),
    /// The result for each job and setting.
    Report(Box<Report>),
}

/// The result of a restore, or the expected result of a dry run.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct Report {
    /// Whether this was a dry run, which saves nothing.
    dry_run: bool,
    /// Number of restored settings of the cluster: time zone, calendars, limits, pauses, secrets,
    /// notification rules, roles, tokens, teams.
    settings: usize,
    /// The result for each job.
    jobs: Vec<JobResult>,
    /// Settings that were not restored and have to be set by hand.
    set_again: Vec<SetAgain>,
    /// What was in progress at the time of the backup, and is not brought back: drains, backfills
    /// and runs.
    not_restored: Vec<String>,
    /// Data that the backup does not contain, according to the file itself.
    missing: Vec<String>,
    /// Number of executions in the file. They are not restored.
    executions_left_out: u64,
    /// Number of audit log entries in the file. They are not restored.
    changes_left_out: u64,
    /// Id of the saved change, with which it can be undone.
    change: Option<String>,
    /// For a dry run: what would change, as `POST /v1/plan` shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<plan::Report>,
}

/// A setting that was not restored and has to be set by hand.
#[derive(JsonSchema, Serialize)]
struct SetAgain {
    /// Name of the setting, for example `secret db`.
    setting: String,
    /// Why it was not restored.
    reason: String,
}

/// The result for one job, or the expected result of a dry run.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Fate")]
struct JobResult {
    /// Name of the job.
    job: String,
    /// Result: `new`, `changed`, `same` or `failed`.
    result: &'static str,
    /// Whether the job runs now because a scheduled time had passed since the backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    caught_up: bool,
    /// Why the job failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// Problems that do not keep the job from being saved, such as unknown settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// `POST /v1/restore`: restores a file, which is the form field `file` or the whole body. Invalid
/// jobs are left out and named. With `?strict`, nothing is saved if there is one.
pub(crate) async fn restore(mut asked: ApiCall, call: Call) -> Result<Response, ApiError> {
    let vault = backup_keys::vault(asked.api.config.vault.as_ref(), call.headers());
    let file = file(&asked.api, call).await?;
    let (is_backup, is_dry) = (matches!(file, File::Backup(_)), asked.params.flag("dry_run"));
    let (selected, days) = (selected(&asked)?, plan::days(&asked)?);
    if is_backup && selected.is_empty() && asked.caller.role.rank < Rank::Admin {
        let text = "restoring a backup needs the role admin, because it contains settings and \
                    tokens; a list of jobs, or single jobs of a backup, need the role editor";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    let is_report = is_backup || is_dry || asked.params.flag("report");
    let (slot, layout) = (Slot::of(&SAVING).await?, asked.params.layout());
    let mut report = Report { dry_run: is_dry, ..Report::default() };
    let content = Arc::new(read(&asked, &slot, (file, vault?), &selected, &mut report).await?);
    let (strict, catches_up) = (asked.params.flag("strict"), asked.params.flag("catch_up"));
    let continues = selected.is_empty() && !asked.caller.role.is_narrow();
    for attempt in 1.. {
        let (whole, now) = (asked.whole_state(Consistency::Linearizable).await?, asked.begun);
        let (content, role) = (Arc::clone(&content), Arc::clone(&asked.caller.role));
        let prepare = move || {
            let state = whole.for_plans_of(&role);
            let restore = content.backup.plan(&state, now, &role, catches_up);
            let mut restore = restore.map_err(ApiError::BadRequest)?;
            if continues || state.level() >= Level::RECORDED_WORK {
                content.backup.continue_in(&mut restore.plan);
            }
            let extent = if continues { Extent::Cluster } else { Extent::Jobs };
            content.backup.await_leases(&mut restore.plan, extent);
            report.describe(&state, &content, &restore, &role, catches_up);
            let placements = placements::compare(&state, &restore.plan, &role);
            report.warn_of(&placements);
            // Scripts for Dkron often look only at the status.
            report.refusal(&content, strict, !is_report).map_or(Ok(()), Err)?;
            report.plan = is_dry.then(|| plan::Report::of(&state, &restore.plan, &placements));
            content.add_sources(&mut restore, &whole, &role);
            restore.plan.add_past_times(&content.past_times, &whole, &role);
            let transaction = Transaction::of(&restore.plan).map_err(ApiError::BadRequest)?;
            Ok::<_, ApiError>((report, restore.plan, transaction))
        };
        let (planned, plan, transaction) = slot.run(prepare).await??;
        report = planned;
        if let Some(shown) = report.plan.take() {
            let nodes = plan::live_nodes(teams::members(&asked).await?);
            report.plan = Some(plan::with_runs(&asked, &slot, (plan, shown), nodes, days).await?);
            break;
        }
        let can_undo = plan.edits.iter().any(|it| it.before != it.after || it.source.is_some());
        match asked.commit(transaction).await? {
            Ok(change) => report.change = change.filter(|_| can_undo),
            Err(Reject::Changed | Reject::PartsDropped) if attempt < ATTEMPTS => continue,
            Err(reject @ Reject::Denied(_)) => return Err(reject.into()),
            Err(reject) => return Err(ApiError::Conflict(format!("{reject}: try again"))),
        }
        break;
    }
    // The restore was allowed, but its tokens may have replaced the credential of the caller.
    asked.caller.credential = None;
    // A backup of a restricted role does not say which agents were expelled.
    if !lacks_expelled_agents(&report.missing)
        && continues
        && !is_dry
        && let Err(error) = take_over_agents(&asked, &content).await
    {
        let reason = format!("{error}: restore the backup again");
        report.set_again.push(SetAgain { setting: "agents of the old cluster".into(), reason });
    }
    slot.run(move || crate::json(layout, StatusCode::OK, &answer(report, is_report))).await
}

/// Returns the report, or else the list of texts that Dkron answers with.
fn answer(report: Report, is_report: bool) -> Answer {
    if is_report {
        return Answer::Report(Box::new(report));
    }
    let lines: Vec<String> = report.jobs.iter().map(JobResult::as_dkron).collect();
    Answer::Text(serde_json::to_string(&lines).expect("a list of texts is JSON"))
}

/// Lets the agents of the backup's cluster join this one. It follows the restore, so that they find
/// their teams, and expelled ones stay out.
async fn take_over_agents(asked: &ApiCall, content: &Content) -> Result<(), ApiError> {
    let ids = content.predecessors.iter().chain([&content.backup.cluster]);
    for old in ids.filter_map(|id| u64::from_str_radix(id, 16).ok()).map(ClusterId) {
        let state = asked.own_state(Consistency::Linearizable).await?;
        let is_known = state.cluster() == Some(old) || state.access().predecessors.contains(old);
        if !is_known && state.level() >= Level::SUCCESSION {
            let write = Write::Access(AccessChange::Succeed(old));
            if let Applied::Rejected(reject) = asked.write(ApiCall::deadline(), write).await? {
                return Err(reject.into());
            }
        }
    }
    Ok(())
}

/// Returns the jobs that `?job=` names; none if the whole file is meant.
fn selected(asked: &ApiCall) -> Result<Vec<JobName>, ApiError> {
    // An empty or repeated parameter must not stand for the whole file, or for one of the jobs.
    let list = match asked.params.keys().filter(|key| *key == "job").count() {
        0 => return Ok(Vec::new()),
        1 => asked.params.value("job").unwrap_or_default(),
        _ => {
            return Err(ApiError::BadRequest(
                "job is given twice: separate names by commas".into(),
            ));
        }
    };
    let wrong = |_| invalid("job", list, "names of jobs, separated by commas");
    list.split(',').map(|name| JobName::new(name.trim()).map_err(wrong)).collect()
}

/// Parses a file, or the `selected` jobs in it. Newer time zone rules are saved at once, because
/// the jobs may need them.
async fn read(
    asked: &ApiCall,
    slot: &Slot,
    (file, vault): (File, Option<Vault>),
    selected: &[JobName],
    report: &mut Report,
) -> Result<Content, ApiError> {
    let (state, plugins) =
        (asked.own_state(Consistency::Linearizable).await?, fetch_plugins(asked).await?);
    let (mut content, mut rules) = (Content::default(), None);
    if let File::Backup(backup) = &file {
        if selected.is_empty() {
            (report.executions_left_out, report.changes_left_out) =
                (backup.executions, backup.changes);
            report.missing.clone_from(&backup.missing);
        }
        if let Some((key, value)) = backup.lines.iter().find(|(key, _)| key == "timezone_rules") {
            rules = Some(zone_rules(value).ok_or_else(|| unreadable(key, value))?);
        }
    }
    let parse = move || {
        match file {
            File::Backup(backup) => {
                content.taken_at = values::time(&backup.header.taken_at, None).ok();
                content.backup.cluster = backup.header.cluster;
                for (key, value) in backup.lines {
                    content.add_line(&key, &value, vault.as_ref())?;
                }
            }
            File::Text(text) => {
                let list: Vec<Value> = serde_json::from_slice(&text).map_err(|error| {
                    ApiError::Payload(format!("{error}; expected a list of jobs, or a backup"))
                })?;
                list.iter().for_each(|job| content.add_job(job, &plugins));
            }
        }
        Ok::<_, ApiError>(content)
    };
    let mut content = slot.run(parse).await??;
    if !selected.is_empty() {
        content.select(&state, selected)?;
    }
    if report.dry_run {
        // Their edits would appear in the plan that is shown.
        content.past_times.clear();
    }
    let role = &asked.caller.role;
    if role.is_of_teams() {
        content.backup.select_settings_of(role);
    }
    if asked.params.flag("paused") {
        if role.is_narrow() {
            return Err(ApiError::Forbidden("paused needs a role for all jobs".to_owned()));
        }
        content.backup.pause();
    }
    if let Some(rules) = rules.filter(|rules| state.zones().accepts(rules)) {
        let key = Key { kind: DefinitionKind::Timezone, name: "rules".to_owned() };
        if !selected.is_empty() || role.is_of_teams() {
            let reason = "the backup has newer ones, which only a whole restore saves";
            content.unusable.push((key, reason.to_owned()));
        } else if !report.dry_run {
            match asked.write(ApiCall::deadline(), Write::ZoneRules(rules)).await {
                Err(ApiError::Node(RequestError::Invalid(reason))) => {
                    content.unusable.push((key, reason));
                }
                other => drop(other?),
            }
        }
    }
    Ok(content)
}

/// Reads the file from the body of a call.
async fn file(api: &Api, mut call: Call) -> Result<File, ApiError> {
    let kind = call.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if !kind.is_some_and(|kind| kind.starts_with("multipart/form-data")) {
        let pieces = call.into_body().into_data_stream();
        return read_file(pieces.map(|piece| piece.map_err(|error| error.to_string()))).await;
    }
    let wrong = |error: String| ApiError::Payload(error);
    // `read_file` has its own limits.
    DefaultBodyLimit::disable().apply(&mut call);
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

impl Report {
    /// Writes the result of each job and setting of the file.
    fn describe(
        &mut self,
        state: &State,
        content: &Content,
        restore: &Restore,
        role: &Role,
        catches_up: bool,
    ) {
        let Restore { plan, left_out, settings, .. } = restore;
        let differences = content.backup.warnings(plan, role);
        let times = content.backup.times_not_restored(plan, catches_up);
        let key = |job: &JobName| Key { kind: DefinitionKind::Job, name: job.to_string() };
        let edits: BTreeMap<&JobName, &Edit> =
            plan.edits.iter().filter_map(|edit| Some((&edit.after.job()?.name, edit))).collect();
        let jobs = content.backup.jobs.iter().filter(|(job, _)| !left_out.contains_key(&key(job)));
        let jobs = jobs.map(|(job, saved)| (job.clone(), &*saved.spec)).collect();
        let parents_first = in_levels(jobs, |spec: &&JobSpec| spec).unwrap_or_default();
        let saved = parents_first.into_iter().flatten().map(|JobSpec { name, .. }| {
            let edit = edits.get(name);
            let result = match edit.filter(|edit| edit.before != edit.after) {
                None => "same",
                Some(_) if state.job(name).is_none() => "new",
                Some(_) => "changed",
            };
            let progress = edit.and_then(|edit| edit.progress.as_ref());
            let caught_up = progress.is_some_and(|progress| progress.catches_up);
            let warnings = content.warnings.get(name).into_iter().chain(differences.get(name));
            let warnings = warnings.flatten().chain(times.get(name)).cloned().collect();
            JobResult { job: name.to_string(), result, caught_up, error: None, warnings }
        });
        let invalid = content.invalid_jobs.iter().map(|it| JobResult::failed(&it.job, &it.reason));
        let (jobs, others): (Vec<_>, Vec<_>) =
            left_out.iter().partition(|(key, _)| key.kind == DefinitionKind::Job);
        let refused = jobs.into_iter().map(|(key, reason)| JobResult::failed(&key.name, reason));
        self.jobs = saved.chain(invalid).chain(refused).collect();
        let unusable = content.unusable.iter().map(|(key, reason)| (key, reason));
        let set_again = unusable.chain(others).map(|(key, reason)| SetAgain {
            setting: match key.kind == DefinitionKind::Notification {
                true => format!("notification rule {}", key.name),
                false => key.to_string(),
            },
            reason: reason.clone(),
        });
        (self.set_again, self.settings) = (set_again.collect(), *settings);
        let is_same = state.cluster().is_some_and(|id| id.to_string() == content.backup.cluster);
        self.not_restored =
            content.unfinished.iter().filter_map(|it| it.loss(state, is_same)).collect();
    }

    /// Adds the warnings about the nodes and the rights of the restored jobs.
    fn warn_of(&mut self, placements: &[PlacementChange]) {
        let mut jobs: BTreeMap<_, _> =
            self.jobs.iter_mut().map(|it| (it.job.as_str(), &mut it.warnings)).collect();
        for change in placements {
            if let Some(warnings) = jobs.get_mut(change.job.as_str()) {
                warnings.extend(change.warnings());
            }
        }
    }

    /// Returns the error for a file of which nothing is saved: with `is_strict` because a job has
    /// failed, and with `needs_one` because all have.
    fn refusal(&self, content: &Content, is_strict: bool, needs_one: bool) -> Option<ApiError> {
        let failed = self.jobs.iter().filter_map(|it| Some((&it.job, it.error.as_ref()?)));
        // The reasons of invalid jobs have their names.
        let reasons =
            failed.enumerate().map(|(at, (job, error))| match at < content.invalid_jobs.len() {
                true => error.clone(),
                false => format!("job {job}: {error}"),
            });
        let reasons: Vec<String> = reasons.collect();
        let is_refused = is_strict || (needs_one && reasons.len() == self.jobs.len());
        let reasons = Some(reasons.join("; ")).filter(|text| is_refused && !text.is_empty())?;
        Some(match content.invalid_jobs.iter().any(|job| job.is_unreadable) {
            true => ApiError::Payload(reasons),
            false => ApiError::Job(reasons),
        })
    }
}

impl JobResult {
    fn failed(job: &str, reason: &str) -> Self {
        let (job, error) = (job.to_owned(), Some(reason.to_owned()));
        Self { job, result: "failed", caught_up: false, error, warnings: Vec::new() }
    }

    fn as_dkron(&self) -> String {
        match &self.error {
            Some(error) => format!("fail create {}: {error}", self.job),
            None => format!("success create {}", self.job),
        }
    }
}
