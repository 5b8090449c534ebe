//! Calls for many jobs and settings at once: plan, apply, export and diff.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the body of a plan or an apply, and its checks |
//! | `empty_lists` | finds empty lists that do not mean "none" |
//! | `entries` | converts between the entries of files and jobs and settings |
//! | `permissions` | the role that each entry needs |
//! | `history` | earlier values, from the audit log |
//! | `report` | the answer |
//!
//! All of them work on a copy of the state, in a thread of their own, so that neither the node nor
//! other calls wait for them.

mod empty_lists;
mod entries;
mod history;
mod permissions;
mod report;
mod request;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::codec::text_encoding;
use cronclave_core::dispatch::plan::edits::Plan;
use cronclave_core::dispatch::plan::owners::belongs_in_files;
use cronclave_core::dispatch::plan::runs::Durations;
use cronclave_core::dispatch::plan::{collisions, runs};
use cronclave_core::history::query::{Order, Select, Sort};
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::definitions::{Edit, Kind};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::node::request::{
    Consistency, MemberStatus, Reply, Request, RequestError, Write,
};
use cronclave_core::state::State;
use cronclave_core::state::command::{Command, Timing};
use cronclave_core::state::command_result::{Applied, Reject};
use cronclave_core::state::level::Level;
use cronclave_formats::{wording, yaml};
use futures_util::{StreamExt, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout, timeout_at};

use self::history::{Past, Undo};
use self::permissions::reads;
pub(super) use self::report::Report;
use self::report::{ChangeView, Remark};
use self::request::Context;
pub(super) use self::request::PlanBody;
use super::cluster::{fetch_members, fetch_plugins};
use super::error::ApiError;
use super::query::invalid;
use super::{Asked, NO_ANSWER, job_warnings, read_body};

/// Maximum length of a body, in bytes: enough for 100,000 jobs as `GET /v1/jobs` returns them.
const BODY_LEN_MAX: usize = 128 << 20;

/// The same for callers that cannot save jobs. A parsed body takes many times its length in memory.
const READER_BODY_LEN_MAX: usize = 16 << 20;

/// Time limit for the wait for a free slot, and for the arrival of the body.
const PATIENCE: Duration = Duration::from_secs(60);

/// How long a batch that was not confirmed in time is looked for. A large one takes a while on slow
/// links and disks.
const ARRIVAL: Duration = Duration::from_secs(15);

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
static SAVING: Semaphore = Semaphore::const_new(SLOTS);

/// The right to use a thread for a while.
struct Slot(Arc<SemaphorePermit<'static>>);

impl Slot {
    async fn of(slots: &'static Semaphore) -> Result<Self, ApiError> {
        let permit = timeout(PATIENCE, slots.acquire()).await.ok().and_then(Result::ok);
        Ok(Self(Arc::new(permit.ok_or(RequestError::Busy(SLOTS))?)))
    }

    /// Runs `work` in another thread. The slot stays taken meanwhile, even if the caller leaves.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || (work(), permit)).await;
        done.map(|(result, _)| result).map_err(|_| ApiError::Mismatch)
    }
}

/// `POST /v1/plan`: returns what an apply of the body would do.
pub(super) async fn plan(asked: Asked, body: Body) -> Result<Response, ApiError> {
    let days = asked.params.number("days")?.unwrap_or(DAYS);
    if days > DAYS_MAX {
        return Err(invalid("days", &days.to_string(), &format!("0 to {DAYS_MAX}")));
    }
    let mut writer = Role::clone(&asked.caller.role);
    if let Some(name) = asked.params.value("as") {
        let wrong = || invalid("as", name, "viewer, operator, editor or admin");
        writer.rank = Rank::of(&name.to_lowercase()).ok_or_else(wrong)?;
    }
    let (slot, layout) = (Slot::of(&READING).await?, asked.params.layout());
    let (Context { reader, nodes, .. }, mut plan, mut report) =
        prepare(&asked, &slot, body, writer).await?;
    if days == 0 || plan.edits.is_empty() || !report.errors.is_empty() {
        return slot.run(move || super::json(layout, StatusCode::OK, &report)).await;
    }
    let find_timed = move || {
        if reader.is_narrow() {
            (plan.before, plan.after) = (plan.before.seen_by(&reader), plan.after.seen_by(&reader));
        }
        let mut jobs = collisions::timed_jobs(&plan);
        jobs.retain(|name| plan.before.job(name).is_some_and(|job| job.success_count > 0));
        (plan, jobs)
    };
    let (plan, jobs) = slot.run(find_timed).await?;
    let (usual, unread) = durations(&asked, jobs).await;
    if unread > 0 {
        let jobs = wording::counted(unread, "job", "jobs");
        let text = format!("the usual duration of {jobs} was not read, and counts as 1s");
        report.warnings.push(Remark::general("warning", text));
    }
    let compare = move || {
        let until = plan.now + Duration::from_secs(days as u64 * 86_400);
        let runs = runs::compare(&plan, until, &usual);
        report.add_runs(
            &plan,
            until,
            &runs,
            &collisions::find(&plan, &runs, until, &usual, &nodes),
        );
        super::json(layout, StatusCode::OK, &report)
    };
    slot.run(compare).await
}

/// `POST /v1/apply`: saves and deletes the jobs and settings of the body, all of them or none.
pub(super) async fn apply(asked: Asked, body: Body) -> Result<Response, ApiError> {
    let (slot, layout) = (Slot::of(&SAVING).await?, asked.params.layout());
    let writer = Role::clone(&asked.caller.role);
    let (_, plan, mut report) = prepare(&asked, &slot, body, writer).await?;
    if report.errors.is_empty() {
        let writes = slot.run(move || writes(&plan)).await??;
        // In a task of its own, so that all parts are saved even if the caller leaves.
        let saving = tokio::spawn(async move { save(&asked, writes, report).await });
        report = saving.await.map_err(|_| ApiError::Mismatch)??;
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
    slot.run(move || super::json(layout, status, &report)).await
}

/// Returns the writes that save a plan: batches, or single writes while a cluster is upgraded.
fn writes(plan: &Plan) -> Result<Vec<Write>, ApiError> {
    if plan.before.level() >= Level::BATCHES {
        return Ok(plan.batches().iter().map(|it| Write::Batch(Arc::new(it.to_vec()))).collect());
    }
    let timing = Timing { anchor: plan.now, next: None };
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other command defines anything")]
    let single = |edit: &Edit| match Command::defining(&edit.after.definition, timing) {
        Command::PutJob { spec, .. } => Ok(Write::PutJob(spec)),
        Command::DeleteJob { name } => Ok(Write::DeleteJob(name)),
        Command::Settings { timezone } => Ok(Write::SetTimezone(timezone)),
        Command::Rule(rule) => Ok(Write::Rule(rule)),
        Command::Access(change) => Ok(Write::Access(change)),
        _ => Err(ApiError::Mismatch),
    };
    plan.edits.iter().map(single).collect()
}

/// Sends the writes one after the other, and adds the result to the report.
async fn save(asked: &Asked, writes: Vec<Write>, mut report: Report) -> Result<Report, ApiError> {
    let parts = writes.len();
    for (done, write) in writes.into_iter().enumerate() {
        let error = match asked.write(Asked::deadline(), write.clone()).await {
            Ok(Applied::Saved(index)) if parts == 1 => {
                report.change = Some(index.0.to_string());
                continue;
            }
            Ok(Applied::Rejected(Reject::Forgotten)) => RequestError::Unknown.into(),
            Ok(Applied::Rejected(reject)) if done == 0 => {
                report.errors.push(Remark::general("changed", format!("{reject}: plan again")));
                report.sum_up();
                return Ok(report);
            }
            Ok(Applied::Rejected(reject)) => ApiError::Conflict(reject.to_string()),
            Ok(_) => continue,
            Err(ApiError::Node(RequestError::Unknown)) if arrives(asked, &write).await => continue,
            Err(error) => error,
        };
        return Err(if done == 0 {
            error
        } else {
            ApiError::SavedInPart(done, parts, error.into())
        });
    }
    report.saved = parts > 0;
    Ok(report)
}

/// Returns whether a batch whose outcome is unknown shows in the state within [`ARRIVAL`].
async fn arrives(asked: &Asked, write: &Write) -> bool {
    let Write::Batch(edits) = write else { return false };
    let has_all =
        |state: State| edits.iter().all(|it| state.item(&it.after.definition) == it.after);
    let look = async {
        while !whole_state(asked).await.is_ok_and(has_all) {
            sleep(ARRIVAL / 30).await;
        }
    };
    timeout(ARRIVAL, look).await.is_ok()
}

/// Reads the body and the cluster, and plans the changes.
async fn prepare(
    asked: &Asked,
    slot: &Slot,
    body: Body,
    writer: Role,
) -> Result<(Context, Plan, Report), ApiError> {
    let (reader, is_yaml) = (Role::clone(&asked.caller.role), asked.is_yaml);
    let len_max = if reader.rank >= Rank::Editor { BODY_LEN_MAX } else { READER_BODY_LEN_MAX };
    let bytes = timeout(PATIENCE, read_body(body, len_max)).await;
    let bytes = bytes.map_err(|_| ApiError::BodyTimeout(PATIENCE))??;
    let parsed = slot.run(move || parse(&bytes, is_yaml)).await?;
    let (body, warnings) = parsed.map_err(ApiError::Payload)?;
    let members = fetch_members(asked, Asked::deadline()).await?;
    let alive = members.into_iter().filter(|member| member.status == MemberStatus::Alive);
    let context = Context {
        nodes: alive.map(|member| (member.name, member.tags)).collect(),
        plugins: fetch_plugins(asked).await?,
        state: whole_state(asked).await?,
        now: asked.begun,
        reader,
        writer,
        entry_len_max: asked.api.config.body_len_max,
    };
    let past = match &body.undo {
        Some(undo) => Past::read(asked, &context.state, undo).await?,
        None => Past::default(),
    };
    let plan = move || {
        let (plan, mut report) = request::plan(&context, &body, &past)?;
        report.warnings.extend(warnings.into_iter().map(|it| Remark::general("warning", it)));
        Ok((context, plan, report))
    };
    slot.run(plan).await?
}

/// Returns the body, with warnings about parts of it that are lost when it is read.
fn parse(bytes: &[u8], is_yaml: bool) -> Result<(PlanBody, Vec<String>), String> {
    let bytes = text_encoding::plain(bytes);
    let text = str::from_utf8(&bytes).map_err(|error| error.to_string())?;
    let body = match is_yaml {
        true => serde_json::from_value(yaml::parse(text).map_err(|error| error.to_string())?),
        false => serde_json::from_str(text),
    };
    let body = body.map_err(|error| error.to_string())?;
    let warnings = match is_yaml {
        true => job_warnings::of_yaml(&bytes),
        false => Vec::from_iter(job_warnings::repeated_key(&bytes)),
    };
    Ok((body, warnings))
}

/// Returns the present state with all jobs, whatever the role of the caller.
async fn whole_state(asked: &Asked) -> Result<State, ApiError> {
    let [linearizable, _] = &asked.api.reads;
    let view = timeout_at(Asked::deadline(), linearizable.read(&asked.api.backend)).await;
    let view = view.map_err(|_| RequestError::NoLeader(NO_ANSWER.to_owned()))??;
    Ok(view.ok_or(ApiError::Mismatch)?.state.clone())
}

/// Returns the median duration of the last successful executions of each job, and the number of
/// jobs whose history was not read.
async fn durations(asked: &Asked, jobs: Vec<JobName>) -> (Durations, usize) {
    let (sort, order, until) = (Sort::Id, Order::Descending, Asked::deadline());
    let select = Select::Part { sort, order, skip: 0, limit: SAMPLE, output_len_max: 0 };
    let (mut usual, mut unread) = (Durations::new(), jobs.len());
    let read = |job: JobName| async move {
        let request =
            Request::Executions { job: job.clone(), select, consistency: Consistency::Stale };
        (job, asked.ask(until, request).await)
    };
    let mut pages = stream::iter(jobs).take(TIMED_MAX).map(read).buffered(READS_MAX);
    while let Some((job, Ok(Reply::Executions(page)))) = pages.next().await {
        let succeeded = page.rows.iter().filter(|row| row.outcome == Outcome::Succeeded);
        let mut times: Vec<Duration> = succeeded
            .filter_map(|row| Some(row.finished_at?.saturating_since(row.started_at?)))
            .collect();
        times.sort_unstable();
        usual.extend(times.get(times.len() / 2).map(|median| (job, *median)));
        unread -= 1;
    }
    (usual, unread)
}

/// `GET /v1/export`: returns the jobs and settings that the caller may read, as a file has them.
pub(super) async fn export(asked: Asked) -> Result<Response, ApiError> {
    let (slot, layout) = (Slot::of(&READING).await?, asked.params.layout());
    let (state, role) = (whole_state(&asked).await?, Role::clone(&asked.caller.role));
    let owner = asked.params.value("owner").map(str::to_owned);
    let write = move || {
        let mut file = json!({});
        for item in state.items().filter(|it| belongs_in_files(it) && reads(&role, &state, it)) {
            let kind = item.key().kind;
            let item = match &owner {
                Some(owner) if item.owner() != owner => continue,
                Some(_) => item.owned_by(""),
                None => item,
            };
            let entry = entries::entry(&item).unwrap_or_default();
            let place = &mut file[kind.section()];
            match place.as_array_mut() {
                Some(list) => list.push(entry),
                None if Kind::LISTED.contains(&kind) => *place = json!([entry]),
                None => *place = entry,
            }
        }
        let secrets: Vec<Value> =
            state.secrets().map(|(name, _)| json!({ "name": name })).collect();
        if role.rank >= Rank::Editor && owner.is_none() && !secrets.is_empty() {
            file["secrets"] = secrets.into();
        }
        super::json(layout, StatusCode::OK, &file)
    };
    slot.run(write).await
}

/// The jobs and settings that differ from those at an earlier time.
#[derive(JsonSchema, Serialize)]
pub(super) struct Diff {
    /// The earlier time.
    at: String,
    /// The differences: `before` is the entry at that time, `after` the present one.
    changes: Vec<ChangeView>,
    /// Reasons why differences may be missing.
    warnings: Vec<Remark>,
}

/// `GET /v1/diff`: compares the present jobs and settings with those at the time `?at=`.
pub(super) async fn diff(asked: Asked) -> Result<Response, ApiError> {
    let since = Undo::At(asked.params.value("at").unwrap_or_default().to_owned());
    let (slot, layout) = (Slot::of(&READING).await?, asked.params.layout());
    let state = whole_state(&asked).await?;
    let past = Past::read(&asked, &state, &since).await?;
    let write = move || {
        let warnings = Vec::from_iter(past.gap().map(|text| Remark::general("warning", text)));
        let changes = past.items.into_values().filter_map(|(before, deed)| {
            let edit = Edit { after: state.item(&before.definition), before };
            (edit.before != edit.after).then(|| ChangeView::new(&state, &edit, Some(&deed)))
        });
        let at = past.at.unwrap_or_default().to_string();
        super::json(layout, StatusCode::OK, &Diff { at, changes: changes.collect(), warnings })
    };
    slot.run(write).await
}
