//! `GET /v1/backup`: jobs, settings and counters of a cluster as one file.
//!
//! The file has a JSON value on each line. The first is the [`Header`]. Each further one has a
//! single key that names its kind ([`Line`]). The last, `end`, has the number of lines before it
//! and the CRC32C of their bytes, so a truncated or changed file is detected. The first and the
//! last line list what is missing. All lines except the history show the same state of the cluster,
//! at the entry `index` of its log.
//!
//! The history (ended executions and the audit log) is read page by page while the file is written,
//! so that memory use does not grow with it.
//!
//! **Left out on purpose**
//! - Data that belongs to this cluster only: the current runs, and the number of executions that
//!   ended on each day. Its nodes are listed for rehearsals, and are not restored.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cronclave_base::collections::string_map::StringMap;
use cronclave_core::node::request::{Consistency, MemberStatus, RaftRole, Reply, Request, View};
use cronclave_formats::wording::counted;
use cronclave_jobs::backup::{EXPELLED_AGENTS, End, FORMAT, Header};
use cronclave_jobs::history::query::{Page, Select, Subject};
use cronclave_jobs::model::access::{Rank, Role, Token};
use cronclave_jobs::model::definitions::{DefinitionKind, Key};
use cronclave_jobs::model::job::{Job, JobSpec};
use cronclave_jobs::model::notifications::Notify;
use cronclave_jobs::model::options::table::MisfireView;
use cronclave_jobs::model::pause_scope::Scope;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_schedule::{ZoneRules, ZoneRulesJson, format_go_duration};
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::{ExecutionView, JobView};
use futures_util::stream;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::audit::AuditEntryView;
use super::rules::{PauseView, days};
use crate::api::access::tokens::RoleView;
use crate::api::access::{secrets, teams};
use crate::api::jobs::job_sources;
use crate::computing::compute;
use crate::error::ApiError;
use crate::{ANSWER_TIMEOUT, ApiCall, Backend, NO_ANSWER};

/// Length of the pieces in which the file is sent, in bytes.
const CHUNK_LEN: usize = 64 << 10;

/// Maximum number of pieces that wait for the client.
const CHUNKS_MAX: usize = 4;

/// Number of audit log entries that are read at a time. Each can contain a whole job.
const AUDIT_ENTRIES_AT_ONCE: u64 = 100;

/// Number of attempts to read a page of the history before the backup is aborted, and the first
/// pause between two attempts. The pause doubles each time.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(100);

/// The missing parts without `?history`.
const NO_HISTORY: &str = "the execution history and the audit log (add them with history)";

/// The missing parts for a role for some jobs only.
const OTHER_JOBS: &str = "jobs that the role of the caller does not cover, and the secrets and \
                          settings that are not its own";

/// Returns the missing parts for a caller who is not an admin of the whole cluster.
fn missing_without_admin(is_team_admin: bool) -> String {
    match is_team_admin {
        true => format!("roles, {EXPELLED_AGENTS} and the audit log (they belong to no team)"),
        false => format!(
            "notification rules, roles, tokens, {EXPELLED_AGENTS} and the audit log (they need the \
             role admin)"
        ),
    }
}

/// The lines between the first and the last.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Line<'a> {
    /// The time zone rules, unless they are built into this version.
    TimezoneRules(ZoneRulesJson),
    Timezone(&'a str),
    Misfire(MisfireView),
    /// A team, as in a file.
    Team(Value),
    Calendar {
        name: &'a str,
        days: Vec<String>,
    },
    Limit {
        label: &'a str,
        max: u32,
    },
    Pause {
        #[serde(flatten)]
        pause: PauseView<'a>,
        /// Whether jobs can be changed during the pause.
        edits: bool,
    },
    /// An encrypted secret. Only nodes with the same key can use it.
    Secret {
        name: &'a str,
        sealed: String,
        /// The id of that key.
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        jobs: &'a [String],
        #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
        users: Option<&'static str>,
        set: String,
    },
    Notification {
        name: &'a str,
        channel: &'a str,
        settings: &'a StringMap,
        on: Vec<&'static str>,
        jobs: &'a [String],
        labels: &'a [String],
        gap: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        after_failures: Option<u32>,
    },
    Role(RoleView),
    /// A token with the hash of its secret, so it still works for those who know the secret.
    Token {
        name: &'a str,
        hash: String,
        role: &'a str,
        created: String,
        expires: Option<String>,
        used: Option<String>,
    },
    Expelled {
        node: &'a str,
        until: String,
    },
    /// The id of a cluster that this one has replaced.
    Predecessor(String),
    /// A member of the cluster, as this server knows it.
    Node {
        name: &'a str,
        tags: &'a BTreeMap<String, String>,
        alive: bool,
        leader: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        team: Option<&'a str>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        runs_no_jobs: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        max_runs: Option<u32>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        drained: bool,
    },
    Job {
        #[serde(flatten)]
        job: Box<JobView<'a>>,
        /// The time up to which the schedule has been processed. Late runs before it can still be
        /// waiting.
        cursor: String,
        /// The time up to which all its scheduled times have ended, if that is before `cursor`.
        #[serde(skip_serializing_if = "Option::is_none")]
        decided_until: Option<String>,
        /// The first and the last of the open times of a child, or of those from a restore.
        #[serde(skip_serializing_if = "Option::is_none")]
        open_from: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        open_until: Option<String>,
        /// The time from which `@every` counts.
        anchor: String,
        /// Its YAML text.
        #[serde(skip_serializing_if = "Option::is_none")]
        source: Option<String>,
    },
    /// What a job has in progress, so that a restore can name it.
    Unfinished {
        job: &'a str,
        runs: Option<usize>,
        /// The number of times that its backfill has not begun.
        backfill_times: Option<usize>,
    },
    /// The times of `@at` and `@after` that have run under a name, which no job may have now.
    PastTimes {
        job: &'a str,
        times: Vec<String>,
    },
    Execution(Box<ExecutionView<'a>>),
    /// An entry of the audit log.
    Change(Box<AuditEntryView<'a>>),
    /// The reason why the file ends here, without its last line.
    Error(String),
    End {
        #[serde(flatten)]
        end: End,
        /// The ids of the keys that the secrets need.
        #[serde(skip_serializing_if = "BTreeSet::is_empty")]
        keys: BTreeSet<String>,
    },
}

impl<'a> Line<'a> {
    fn notification(name: &'a str, rule: &'a Notify) -> Self {
        Self::Notification {
            name,
            channel: &rule.channel,
            settings: &rule.settings,
            on: rule.on.iter().map(|occasion| occasion.as_str()).collect(),
            jobs: &rule.jobs,
            labels: &rule.labels,
            gap: format_go_duration(rule.gap),
            after_failures: rule.after_failures,
        }
    }

    fn unfinished(state: &State, job: &'a Job) -> Option<Self> {
        let runs: BTreeSet<ExecutionId> = state.open_of(job).map(|it| it.run()).collect();
        let runs = Some(runs.len()).filter(|count| *count > 0);
        let backfill = state.backfill_of(&job.spec.name).filter(|it| !it.status.has_ended());
        let (job, backfill_times) =
            (job.spec.name.as_str(), backfill.map(|it| it.remaining().len()));
        runs.or(backfill_times).is_some().then_some(Self::Unfinished { job, runs, backfill_times })
    }

    fn token(name: &'a str, token: &'a Token) -> Self {
        Self::Token {
            name,
            hash: STANDARD.encode(token.hash),
            role: &token.role,
            created: token.created.to_string(),
            expires: token.expires.map(|time| time.to_string()),
            used: token.used.map(|time| time.to_string()),
        }
    }
}

/// `GET /v1/backup`: returns the file. `?history` adds ended executions and the audit log.
pub(crate) async fn backup(asked: ApiCall) -> Result<Response, ApiError> {
    let view = asked.view(ApiCall::deadline()).await?;
    let name = format!("cronclave-{}.jsonl", view.applied.map_or(0, |index| index.0));
    let disposition = HeaderValue::from_str(&format!("attachment; filename={name}"));
    let (chunks, sent) = mpsc::channel(CHUNKS_MAX);
    let writer = Writer { chunks, buffer: Vec::new(), crc: 0, lines: 0 };
    tokio::spawn(async move {
        // Fails only if the client has disconnected.
        let _ = write(&asked, &view, writer).await;
    });
    let body = stream::unfold(sent, |mut sent| async move {
        let chunk: io::Result<Bytes> = sent.recv().await?;
        if chunk.is_err() {
            // The error closes the connection at once, so the data before it needs time to be sent.
            sleep(PAUSE).await;
        }
        Some((chunk, sent))
    });
    let kind = HeaderValue::from_static("application/x-ndjson");
    let mut response = (StatusCode::OK, Body::from_stream(body)).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response.headers_mut().extend(disposition.map(|value| (header::CONTENT_DISPOSITION, value)));
    Ok(response)
}

/// Why a backup was aborted.
enum Stop {
    /// The client has disconnected.
    Gone,
    /// Something cannot be read.
    Failed(String),
}

/// Writes the lines and sends them in pieces.
struct Writer {
    chunks: mpsc::Sender<io::Result<Bytes>>,
    buffer: Vec<u8>,
    crc: u32,
    lines: u64,
}

impl Writer {
    async fn line<T: Serialize>(&mut self, line: &T) -> Result<(), Stop> {
        let from = self.buffer.len();
        serde_json::to_writer(&mut self.buffer, line).expect("a line has text keys");
        self.buffer.push(b'\n');
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer[from..]);
        self.lines += 1;
        if self.buffer.len() >= CHUNK_LEN { self.send().await } else { Ok(()) }
    }

    async fn send(&mut self) -> Result<(), Stop> {
        let chunk = Bytes::from(std::mem::take(&mut self.buffer));
        self.chunks.send(Ok(chunk)).await.map_err(|_| Stop::Gone)
    }
}

async fn write(asked: &ApiCall, view: &View, mut to: Writer) -> Result<(), Stop> {
    let Err(Stop::Failed(reason)) = write_all(asked, view, &mut to).await else { return Ok(()) };
    tracing::warn!("a backup is incomplete: {reason}");
    to.line(&Line::Error(reason.clone())).await?;
    to.send().await?;
    to.chunks.send(Err(io::Error::other(reason))).await.map_err(|_| Stop::Gone)
}

async fn write_all(asked: &ApiCall, view: &View, to: &mut Writer) -> Result<(), Stop> {
    let (state, role) = (&view.state, &asked.caller.role);
    let has_history = asked.params.flag("history");
    let is_admin = role.rank >= Rank::Admin && !role.is_narrow();
    let has_access = is_admin || (role.rank >= Rank::Admin && role.is_of_teams());
    let of_admins = missing_without_admin(has_access);
    let mut missing: Vec<String> =
        [(!has_history, NO_HISTORY), (!is_admin, &*of_admins), (role.is_narrow(), OTHER_JOBS)]
            .into_iter()
            .filter(|(is_missing, _)| *is_missing)
            .map(|(_, what)| what.to_owned())
            .collect();
    to.line(&Header {
        cronclave_backup: FORMAT,
        version: asked.api.config.version.to_owned(),
        cluster: state.cluster().map(|id| id.to_string()).unwrap_or_default(),
        index: view.applied.map_or(0, |index| index.0),
        taken_at: state.last_stamp().to_string(),
        missing: Some(missing.clone()),
    })
    .await?;
    if let Some(rules) = state.zones().rules().filter(|rules| **rules != ZoneRules::built_in()) {
        to.line(&Line::TimezoneRules(ZoneRulesJson::from(&**rules))).await?;
    }
    to.line(&Line::Timezone(state.timezone())).await?;
    to.line(&Line::Misfire(state.misfire().into())).await?;
    write_settings(state, role, to).await?;
    let keys = write_secrets(asked, state, to).await?;
    if has_access {
        write_access(view, role, to).await?;
    }
    write_nodes(asked, state, to).await?;
    write_jobs(asked, state, to).await?;
    if has_history {
        missing.extend(write_executions(asked, view, to).await?);
        if is_admin {
            write_audit(asked, to).await?;
        }
    }
    let (lines, crc32c) = (to.lines, format!("{:08x}", to.crc));
    to.line(&Line::End { end: End { lines, crc32c, missing }, keys }).await?;
    to.send().await
}

async fn write_jobs(asked: &ApiCall, state: &State, to: &mut Writer) -> Result<(), Stop> {
    // The texts that were saved before level 12 are only in the audit log.
    let jobs = state.jobs().map(|job| Arc::clone(&job.spec)).collect();
    let whole = asked.with_sources(state).await;
    let mut texts = asked.readable_sources(&whole, jobs).await;
    for job in state.jobs() {
        let shown = Box::new(JobView::within(job, state));
        let (cursor, anchor) = (job.cursor.to_string(), job.anchor.to_string());
        let decided = Some(state.decided_until(job)).filter(|it| *it < job.cursor);
        let decided_until = decided.map(|it| it.to_string());
        // The view of a team has no gaps.
        let open = whole.other_open_times(job);
        let (open_from, open_until) = open.map(|it| (it.0.to_string(), it.1.to_string())).unzip();
        let mut source = None;
        if let Some(text) = texts.remove(&job.spec.name) {
            let spec = Arc::clone(&job.spec);
            let text = compute(move || job_sources::shown(&text, &spec)).await;
            source = Some(text.map_err(|error| Stop::Failed(error.to_string()))?);
        }
        let line =
            Line::Job { job: shown, cursor, decided_until, open_from, open_until, anchor, source };
        to.line(&line).await?;
        if let Some(line) = Line::unfinished(state, job) {
            to.line(&line).await?;
        }
    }
    for (job, times) in whole.past_times(&asked.caller.role) {
        let times = times.iter().map(ToString::to_string).collect();
        to.line(&Line::PastTimes { job: job.as_str(), times }).await?;
    }
    Ok(())
}

/// Writes teams, calendars, limits and pauses. A role by names or labels owns none of them, and
/// gets those that apply to its jobs.
async fn write_settings(state: &State, role: &Role, to: &mut Writer) -> Result<(), Stop> {
    let is_by_jobs = role.is_narrow() && !role.is_of_teams();
    let is_used = |uses: &(dyn Fn(&JobSpec) -> bool + Sync)| {
        !is_by_jobs || state.jobs().any(|job| uses(&job.spec))
    };
    for (name, team) in state.teams().iter().filter(|_| !is_by_jobs) {
        to.line(&Line::Team(teams::entry(name, team))).await?;
    }
    for (name, calendar) in state.calendars() {
        if is_used(&|job| job.rules().calendars.contains(name)) {
            to.line(&Line::Calendar { name, days: days(calendar) }).await?;
        }
    }
    for (label, max, _) in state.limits().iter() {
        if is_used(&|job| job.has_label(label)) {
            to.line(&Line::Limit { label, max }).await?;
        }
    }
    for pause in state.pauses().open() {
        if pause.scope == Scope::Cluster
            || is_used(&|job| pause.scope.covers_in(state.teams(), job))
        {
            to.line(&Line::Pause { pause: pause.into(), edits: pause.allows_edits }).await?;
        }
    }
    Ok(())
}

/// Writes the secrets that the caller owns. Returns the ids of their keys.
async fn write_secrets(
    asked: &ApiCall,
    state: &State,
    to: &mut Writer,
) -> Result<BTreeSet<String>, Stop> {
    let (role, vault) = (&asked.caller.role, asked.api.config.vault.as_ref());
    let mut keys = BTreeSet::new();
    for (name, secret) in state.secrets() {
        if !role.is_narrow() || (role.is_of_teams() && secrets::is_shown(state, role, name)) {
            let (sealed, set) = (STANDARD.encode(&secret.sealed), secret.set.to_string());
            let users = secret.users.map(|_| secrets::users(secret));
            let key = vault.and_then(|it| it.key_of(&secret.sealed)).map(|id| id.to_string());
            keys.extend(key.clone());
            to.line(&Line::Secret { name, sealed, key, jobs: &secret.jobs, users, set }).await?;
        }
    }
    Ok(keys)
}

/// Writes the members that have not left the cluster. A restricted role gets none that belongs to
/// somebody else's team.
async fn write_nodes(asked: &ApiCall, state: &State, to: &mut Writer) -> Result<(), Stop> {
    let members = teams::members(asked).await.map_err(|error| Stop::Failed(error.to_string()))?;
    let role = &asked.caller.role;
    for member in &members {
        let audience = &member.audience;
        let is_foreign = role.is_narrow() && !role.is_of_teams() && audience.team().is_some();
        if is_foreign && !state.jobs().any(|job| audience.takes(&job.spec.name)) {
            continue;
        }
        to.line(&Line::Node {
            name: member.name.as_str(),
            tags: &member.tags,
            alive: member.status == MemberStatus::Alive,
            leader: member.raft == RaftRole::Leader,
            team: audience.team(),
            runs_no_jobs: !audience.runs_jobs(),
            max_runs: member.work.max_runs,
            drained: member.work.drain.is_some(),
        })
        .await?;
    }
    Ok(())
}

/// Writes notification rules, roles, tokens and expelled agents.
async fn write_access(view: &View, role: &Role, to: &mut Writer) -> Result<(), Stop> {
    for (name, queue) in view.state.outlets() {
        let key = Key { kind: DefinitionKind::Notification, name: name.clone() };
        if view.state.shows_setting(role, &key) {
            to.line(&Line::notification(name, &queue.rule)).await?;
        }
    }
    let access = view.state.access();
    for (name, role) in &access.roles {
        to.line(&Line::Role(RoleView::new(name, role.clone()))).await?;
    }
    for (name, token) in &access.tokens {
        to.line(&Line::token(name, token)).await?;
    }
    for cluster in access.predecessors.clusters() {
        to.line(&Line::Predecessor(cluster.to_string())).await?;
    }
    for (node, until) in &access.expelled {
        to.line(&Line::Expelled { node: node.as_str(), until: until.to_string() }).await?;
    }
    Ok(())
}

/// Writes the ended executions of the jobs in `view`. Returns a text about missing ones.
async fn write_executions(
    asked: &ApiCall,
    view: &View,
    to: &mut Writer,
) -> Result<Option<String>, Stop> {
    let (mut job, mut after) = (JobName::least(), None);
    let shows = |job: &JobName| !asked.caller.role.is_narrow() || view.state.job(job).is_some();
    loop {
        let rows = page(asked, &job, Select::Ended { after }).await?.rows;
        let Some(last) = rows.last() else { break };
        (job, after) = (last.job.clone(), Some(last.id));
        for execution in &rows {
            let known = view.state.job(&execution.job);
            if known.is_some_and(|known| known.created == execution.job_created) {
                let shown = execution.without_hidden_calls(&shows);
                let shown = shown.as_ref().unwrap_or(&**execution);
                to.line(&Line::Execution(Box::new(shown.into()))).await?;
            }
        }
    }
    let now = asked.view(ApiCall::deadline()).await;
    let now = now.map_err(|error| Stop::Failed(error.to_string()))?;
    let is_there =
        |name: &JobName, created| now.state.job(name).is_some_and(|job| job.created == created);
    let gone = view.state.jobs().filter(|job| !is_there(&job.spec.name, job.created)).count();
    let jobs = counted(gone, "job that was", "jobs that were");
    Ok((gone > 0).then(|| format!("executions of {jobs} deleted during the backup")))
}

/// Writes the audit log, newest entry first.
async fn write_audit(asked: &ApiCall, to: &mut Writer) -> Result<(), Stop> {
    let mut before: Option<ExecutionId> = None;
    loop {
        let select = Select::Deeds { of: Subject::Anything, before, limit: AUDIT_ENTRIES_AT_ONCE };
        let entries = page(asked, &JobName::least(), select).await?.deeds;
        let Some(last) = entries.last() else { return Ok(()) };
        before = Some(last.id);
        for entry in &entries {
            to.line(&Line::Change(Box::new((&**entry).into()))).await?;
        }
    }
}

/// Reads a page of the history from this server, which has applied everything that the view shows.
/// The caller has to enforce a role for some jobs only.
async fn page(asked: &ApiCall, job: &JobName, select: Select) -> Result<Page, Stop> {
    let mut pause = PAUSE;
    let mut reason = String::new();
    for _ in 0..TRIES {
        let request =
            Request::Executions { job: job.clone(), select, consistency: Consistency::Stale };
        reason = match timeout(ANSWER_TIMEOUT, asked.api.backend.request(request)).await {
            Ok(Reply::Executions(page)) => return Ok(*page),
            Ok(Reply::Failed(error)) => error.to_string(),
            Ok(other) => return Err(Stop::Failed(crate::mismatch(&other).to_string())),
            Err(_) => NO_ANSWER.to_owned(),
        };
        sleep(pause).await;
        pause *= 2;
    }
    Err(Stop::Failed(reason))
}
