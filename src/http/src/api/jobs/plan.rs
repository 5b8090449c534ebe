//! Calls for many jobs and settings at once: plan, apply, export and diff.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the body of a plan or an apply, and its checks |
//! | `empty_lists` | finds empty lists that do not mean "none" |
//! | `entries` | converts between the entries of files and jobs and settings |
//! | `history` | reads the audit log for an undo or a diff |
//! | `texts` | the YAML texts of jobs in a change |
//! | `report` | the answer |
//!
//! All of them work on a copy of the state, in a thread of their own, so that neither the node nor
//! other calls wait for them.

mod empty_lists;
mod entries;
mod history;
mod report;
mod request;
mod texts;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::codec::text_encoding;
use cronclave_core::node::request::{
    Consistency, Member, MemberStatus, Reply, Request, RequestError, Transaction,
};
use cronclave_formats::cluster_file::ClusterFile;
use cronclave_formats::{job_source, job_warnings, wording, yaml};
use cronclave_jobs::history::query::Select;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{Edit, Item};
use cronclave_jobs::model::execution::Outcome;
use cronclave_jobs::model::json::ShortKey;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::planning::plan::edits::{Plan, old_names};
use cronclave_scheduler::planning::plan::owners::belongs_in_files;
use cronclave_scheduler::planning::plan::runs::Durations;
use cronclave_scheduler::planning::plan::undo::Past;
use cronclave_scheduler::planning::plan::{collisions, runs};
use cronclave_scheduler::state::command_result::Reject;
use cronclave_scheduler::state::level::Level;
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

pub(crate) use self::entries::entry;
use self::history::Undo;
pub(crate) use self::report::Report;
use self::report::{ChangeView, Remark};
pub(crate) use self::request::PlanBody;
use self::request::{Context, Nodes};
use self::texts::Texts;
use super::job_sources::{CommentChanges, Sources, shown};
use crate::api::access::{secrets, teams};
use crate::api::cluster::failure_pauses;
use crate::api::cluster::members::fetch_plugins;
use crate::error::ApiError;
use crate::query::invalid;
use crate::{ApiCall, read_body};

/// Maximum length of a body, in bytes: enough for 100,000 jobs as `GET /v1/jobs` returns them.
const BODY_LEN_MAX: usize = 128 << 20;

/// The same for callers that cannot save jobs. A parsed body takes many times its length in memory.
const READER_BODY_LEN_MAX: usize = 16 << 20;

/// Time limit for the wait for a free slot, and for the arrival of the body.
const PATIENCE: Duration = Duration::from_secs(60);

/// Number of days for which runs are compared, by default and at most.
const DAYS: usize = 30;
const DAYS_MAX: usize = 366;

/// Maximum number of jobs whose usual durations are read from the history.
const TIMED_MAX: usize = 1_000;

/// Number of executions from which the usual duration of a job is calculated.
const SAMPLE: u64 = 20;

/// Number of concurrent reads of the history, which leaves most of its capacity to other calls.
const READS_MAX: usize = 4;

/// Number of applies that a server works on at once, and of the other calls together.
const SLOTS: usize = 2;

static READING: Semaphore = Semaphore::const_new(SLOTS);
pub(crate) static SAVING: Semaphore = Semaphore::const_new(SLOTS);

/// The right to use a thread for a while.
pub(crate) struct Slot(Arc<SemaphorePermit<'static>>);

impl Slot {
    pub(crate) async fn of(slots: &'static Semaphore) -> Result<Self, ApiError> {
        let permit = timeout(PATIENCE, slots.acquire()).await.ok().and_then(Result::ok);
        Ok(Self(Arc::new(permit.ok_or(RequestError::Busy(SLOTS))?)))
    }

    /// Runs `work` in another thread. The slot stays taken meanwhile, even if the caller leaves.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || (work(), permit)).await;
        done.map(|(result, _)| result).map_err(|_| ApiError::Mismatch)
    }
}

/// `POST /v1/plan`: returns what an apply of the body would do.
pub(crate) async fn plan(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let mut writer = Role::clone(&asked.caller.role);
    if let Some(name) = asked.params.value("as") {
        let wrong = || invalid("as", name, "viewer, operator, editor or admin");
        writer.rank = Rank::of(&name.to_lowercase()).ok_or_else(wrong)?;
        writer.teams.iter_mut().for_each(|team| team.rank = writer.rank);
    }
    let (days, layout) = (days(&asked)?, asked.params.layout());
    let (slot, consistency) = (Slot::of(&READING).await?, asked.params.consistency());
    let Prepared { context, plan, report, .. } =
        prepare(&asked, &slot, body, (writer, consistency)).await?;
    let report =
        with_runs(&asked, &slot, (plan, report), live_nodes(context.members), days).await?;
    slot.run(move || crate::json(layout, StatusCode::OK, &report)).await
}

/// Returns the number of days for which the call wants runs compared.
pub(crate) fn days(asked: &ApiCall) -> Result<usize, ApiError> {
    match asked.params.number("days")?.unwrap_or(DAYS) {
        days @ ..=DAYS_MAX => Ok(days),
        days => Err(invalid("days", &days.to_string(), &format!("0 to {DAYS_MAX}"))),
    }
}

/// Adds to a report the runs that its plan changes in the next `days`, and their collisions.
pub(crate) async fn with_runs(
    asked: &ApiCall,
    slot: &Slot,
    (mut plan, mut report): (Plan, Report),
    nodes: Nodes,
    days: usize,
) -> Result<Report, ApiError> {
    if days == 0 || plan.edits.is_empty() || !report.errors.is_empty() {
        return Ok(report);
    }
    let reader = Arc::clone(&asked.caller.role);
    let find_timed = move || {
        if reader.is_narrow() {
            (plan.before, plan.after) = (plan.before.seen_by(&reader), plan.after.seen_by(&reader));
        }
        let old_names = old_names(plan.edits.iter());
        let jobs = collisions::timed_jobs(&plan).into_iter();
        let jobs = jobs.filter(|name| plan.before.job(name).is_some_and(|it| it.success_count > 0));
        let stored = |name: &JobName| old_names.get(name).copied().unwrap_or(name).clone();
        let jobs: Vec<_> = jobs.map(|name| (stored(&name), name)).collect();
        (plan, jobs)
    };
    let (plan, jobs) = slot.run(find_timed).await?;
    let (usual, unread) = durations(asked, jobs).await;
    if unread > 0 {
        let jobs = wording::counted(unread, "job", "jobs");
        let text = format!("the usual duration of {jobs} was not read, and counts as 1s");
        report.warnings.push(Remark::general("warning", text));
    }
    let compare = move || {
        let until = plan.now + Duration::from_secs(days as u64 * 86_400);
        let runs = runs::compare(&plan, until, &usual);
        let collisions =
            collisions::find_with_teams(&plan, &runs, until, &usual, (&nodes.0, &nodes.1));
        report.add_runs(&plan, until, &runs, &collisions);
        report
    };
    slot.run(compare).await
}

/// `POST /v1/apply`: saves and deletes the jobs and settings of the body, all of them or none.
pub(crate) async fn apply(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let (slot, layout) = (Slot::of(&SAVING).await?, asked.params.layout());
    let how = (Role::clone(&asked.caller.role), Consistency::Linearizable);
    let Prepared { mut plan, mut report, past, .. } = prepare(&asked, &slot, body, how).await?;
    if report.errors.is_empty() && !plan.edits.is_empty() {
        let complete = move || {
            if let Some(past) = past {
                past.return_foreign_children(&mut plan);
            }
            Transaction::of(&plan)
        };
        let transaction = slot.run(complete).await?;
        match asked.commit(transaction.map_err(ApiError::BadRequest)?).await? {
            Ok(change) => (report.saved, report.change) = (true, change),
            Err(reject) => {
                report.errors.push(match matches!(reject, Reject::Denied(_)) {
                    true => Remark::general("forbidden", reject.to_string()),
                    false => Remark::general("changed", format!("{reject}: plan again")),
                });
                report.sum_up();
            }
        }
    }
    if let Some(Remark { kind, name, code, text, .. }) = report.errors.first() {
        let text = format!("{}: {text}", format!("{kind} {name}").trim());
        (report.error, report.code) = (Some(text.trim_start_matches(": ").to_owned()), Some(*code));
    }
    let status = match report.code {
        None => StatusCode::OK,
        Some("changed") => StatusCode::CONFLICT,
        Some("forbidden") => StatusCode::FORBIDDEN,
        Some(_) => StatusCode::UNPROCESSABLE_ENTITY,
    };
    slot.run(move || crate::json(layout, status, &report)).await
}

/// Returns those of the members that are alive and run jobs, with their tags.
pub(crate) fn live_nodes(members: Vec<Member>) -> Nodes {
    let runs = |it: &Member| it.status == MemberStatus::Alive && it.audience.runs_jobs();
    members.into_iter().filter(runs).map(|it| ((it.name, it.tags), it.audience)).unzip()
}

/// A change that is planned.
struct Prepared {
    context: Context,
    plan: Plan,
    report: Report,
    /// The earlier changes that an undo reverts.
    past: Option<Past>,
}

/// Reads the body and the cluster, and plans the changes.
async fn prepare(
    asked: &ApiCall,
    slot: &Slot,
    body: Body,
    (writer, consistency): (Role, Consistency),
) -> Result<Prepared, ApiError> {
    let (reader, is_yaml) = (Role::clone(&asked.caller.role), asked.is_yaml);
    let len_max = if reader.rank >= Rank::Editor { BODY_LEN_MAX } else { READER_BODY_LEN_MAX };
    let bytes = timeout(PATIENCE, read_body(body, len_max)).await;
    let bytes = bytes.map_err(|_| ApiError::BodyTimeout(PATIENCE))??;
    let parsed = slot.run(move || parse(&bytes, is_yaml)).await?;
    let (body, warnings) = parsed.map_err(ApiError::Payload)?;
    let (members, plugins) = (teams::members(asked).await?, fetch_plugins(asked).await?);
    let whole = asked.whole_state(consistency).await?;
    let context = Context {
        members,
        plugins,
        state: whole.for_plans_of(&reader),
        now: asked.begun,
        reader,
        writer,
        entry_len_max: asked.api.config.body_len_max,
    };
    let past = match &body.undo {
        Some(undo) => Some(history::read(asked, &whole, undo).await?.1),
        None => None,
    };
    let sent = body.sources.iter();
    let sent: Sources =
        sent.filter_map(|(name, it)| Some((JobName::new(name).ok()?, (**it).into()))).collect();
    let earlier =
        asked.earlier_sources(past.as_ref().map(Past::sources).unwrap_or_default()).await?;
    let jobs = sent.keys().chain(earlier.keys()).filter_map(|name| Some(&whole.job(name)?.spec));
    let jobs = jobs.filter(|spec| context.reader.covers(spec)).cloned().collect();
    let texts = Texts { stored: asked.readable_sources(&whole, jobs).await, sent, earlier };
    let plan = move || {
        let (mut plan, mut report) = request::plan(&context, body, past.as_ref())?;
        report.warnings.extend(warnings.into_iter().map(|it| Remark::general("warning", it)));
        texts.add((&mut plan, &mut report), &whole, (&context.reader, &context.writer));
        Ok(Prepared { context, plan, report, past })
    };
    slot.run(plan).await?
}

/// Returns the body, with warnings about parts of it that are lost when it is read.
fn parse(bytes: &[u8], is_yaml: bool) -> Result<(PlanBody, Vec<String>), String> {
    let bytes = text_encoding::plain(bytes);
    let text = str::from_utf8(&bytes).map_err(|error| error.to_string())?;
    let body = match is_yaml {
        true => {
            let mut file = yaml::parse(text).map_err(|error| error.to_string())?;
            if let Value::Object(keys) = &mut file {
                keys.retain(|key, _| ShortKey::of(key) != Some(ShortKey::Extension));
            }
            serde_json::from_value(file)
        }
        false => serde_json::from_str(text),
    };
    let body = body.map_err(|error| error.to_string())?;
    let warnings = match is_yaml {
        true => job_warnings::of_yaml(&bytes),
        false => Vec::from_iter(job_warnings::repeated_key(&bytes)),
    };
    Ok((body, warnings))
}

/// Returns the median duration of the last successful executions of each job, and the number of
/// jobs whose history was not read. Each job has its present name, and that in the plan.
async fn durations(asked: &ApiCall, jobs: Vec<(JobName, JobName)>) -> (Durations, usize) {
    let (select, until) = (Select::WithoutSteps { skip: 0, limit: SAMPLE }, ApiCall::deadline());
    let (mut usual, mut unread) = (Durations::new(), jobs.len());
    let read = |(job, planned): (JobName, JobName)| async move {
        let request = Request::Executions { job, select, consistency: Consistency::Stale };
        (planned, asked.ask(until, request).await)
    };
    let mut pages = stream::iter(jobs).take(TIMED_MAX).map(read).buffered(READS_MAX);
    while let Some((job, Ok(Reply::Executions(page)))) = pages.next().await {
        let succeeded =
            page.rows.iter().filter(|execution| execution.outcome == Outcome::Succeeded);
        let mut times: Vec<Duration> = succeeded
            .filter_map(|execution| {
                Some(execution.finished_at?.saturating_since(execution.started_at?))
            })
            .collect();
        times.sort_unstable();
        usual.extend(times.get(times.len() / 2).map(|median| (job, *median)));
        unread -= 1;
    }
    (usual, unread)
}

/// Jobs and settings of a cluster.
#[derive(JsonSchema)]
#[schemars(rename = "ClusterFile", deny_unknown_fields)]
#[expect(dead_code, reason = "it describes the answer, which is built entry by entry")]
pub(crate) struct Export {
    #[schemars(flatten)]
    file: ClusterFile,
    /// The YAML text of each job that has one, if the query has `sources=true`.
    sources: Option<BTreeMap<String, String>>,
    /// The revision of each job, if the query has `revisions=true`.
    revisions: Option<BTreeMap<String, u64>>,
}

/// `GET /v1/export`: returns the jobs and settings that the caller may read, as a file has them.
pub(crate) async fn export(asked: ApiCall) -> Result<Response, ApiError> {
    let (slot, layout) = (Slot::of(&READING).await?, asked.params.layout());
    let state = asked.whole_state(asked.params.consistency()).await?;
    let role = Role::clone(&asked.caller.role);
    let owner = asked.params.value("owner").map(str::to_owned);
    let job = asked.params.value("job").map(str::to_owned);
    let is_whole = owner.is_none() && job.is_none();
    let whole = state.clone();
    let select = move || {
        let is_named =
            |it: &Item| it.job().is_some_and(|it| job.as_deref() == Some(it.name.as_str()));
        let items = state.items().filter(|it| belongs_in_files(it) && !failure_pauses::is_one(it));
        let items = items.filter(|it| job.is_none() || is_named(it));
        let items = items.filter(|it| owner.as_ref().is_none_or(|owner| it.owner() == owner));
        let items: Vec<Item> = items.filter(|it| state.has_in_files(&role, it)).collect();
        let secrets = state.secrets().filter(|(name, _)| secrets::is_shown(&state, &role, name));
        let secrets: Vec<Value> = secrets.map(|(name, _)| json!({ "name": name })).collect();
        (items, secrets, owner.is_some())
    };
    let (items, secrets, drops_owners) = slot.run(select).await?;
    let jobs = || items.iter().filter_map(Item::job).cloned().collect();
    let sources = match asked.params.flag("sources") {
        true => Some(asked.stored_sources(&whole, jobs()).await?),
        false => None,
    };
    let has_revisions = asked.params.flag("revisions");
    let write = move || {
        let revisions = has_revisions.then(|| {
            let jobs = items.iter().filter_map(|it| whole.job(&it.job()?.name));
            Value::from_iter(jobs.map(|job| (job.spec.name.as_str(), job.revision.0)))
        });
        let items = items.into_iter().map(|it| if drops_owners { it.owned_by("") } else { it });
        let mut file = exported(items, sources.as_ref());
        if let Some(revisions) = revisions {
            file["revisions"] = revisions;
        }
        if is_whole && !secrets.is_empty() {
            file["secrets"] = secrets.into();
        }
        crate::json(layout, StatusCode::OK, &file)
    };
    Ok(asked.as_read(slot.run(write).await?))
}

/// Returns items as a file has them, and the `sources` of these jobs.
fn exported(items: impl Iterator<Item = Item>, sources: Option<&Sources>) -> Value {
    let mut file = if sources.is_some() { json!({ "sources": {} }) } else { json!({}) };
    for item in items {
        let (kind, entry) = (item.key().kind, entry(&item).unwrap_or_default());
        if let Some((name, text)) = item.job().and_then(|it| sources?.get_key_value(&it.name)) {
            file["sources"][name.as_str()] = job_source::rewritten(text, &entry).into();
        }
        let place = &mut file[kind.section()];
        match place.as_array_mut() {
            Some(list) => list.push(entry),
            None if kind.has_owners() => *place = json!([entry]),
            None => *place = entry,
        }
    }
    file
}

/// The jobs and settings that differ from those at an earlier time.
#[derive(JsonSchema, Serialize)]
pub(crate) struct Diff {
    /// The earlier time.
    at: String,
    /// The differences: `before` is the entry at that time, `after` the present one.
    changes: Vec<ChangeView>,
    /// Reasons why differences may be missing.
    warnings: Vec<Remark>,
}

/// `GET /v1/diff`: compares the present jobs and settings with those at the time `?at=`.
pub(crate) async fn diff(asked: ApiCall) -> Result<Response, ApiError> {
    let since = Undo::At(asked.params.value("at").unwrap_or_default().to_owned());
    let (slot, layout) = (Slot::of(&READING).await?, asked.params.layout());
    let state = asked.whole_state(asked.params.consistency()).await?;
    let (at, past) = history::read(&asked, &state, &since).await?;
    let earlier = asked.earlier_sources(past.sources()).await?;
    let write = move || {
        let warnings = Vec::from_iter(past.gap().map(|text| Remark::general("warning", text)));
        let changes = past.items().filter_map(|(before, entry)| {
            let edit = Edit::new(before.clone(), state.item(&before.definition));
            let comments = edit.before.job().zip(edit.after.job()).and_then(|(old, new)| {
                let (then, now) = (earlier.get(&old.name)?, state.source(&new.name));
                let now = now.map(|text| shown(text, new)).unwrap_or_default();
                let is_known = state.level() >= Level::REVISED_SOURCES;
                if is_known { CommentChanges::between(&shown(then, old), &now) } else { None }
            });
            let mut change = ChangeView::new(&state, &edit, Some(entry));
            change.comments = comments;
            (edit.before != edit.after || change.comments.is_some()).then_some(change)
        });
        let at = at.unwrap_or_default().to_string();
        crate::json(layout, StatusCode::OK, &Diff { at, changes: changes.collect(), warnings })
    };
    Ok(asked.as_read(slot.run(write).await?))
}
