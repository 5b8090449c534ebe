//! `GET /v1/jobs`: filters, sorts and pages the list of jobs.
//!
//! The list refers to the jobs in the shared state instead of copying them. A long list is
//! serialized while it is sent, so it needs no more memory than a short one.

use std::cmp::Ordering;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::http::{HeaderValue, header};
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::Member;
use cronclave_jobs::model::execution::Outcome;
use cronclave_jobs::model::job::{Job, JobSpec};
use cronclave_jobs::model::run_status::JobStatus;
use cronclave_net::url::escape;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::JobView;
use futures_util::{StreamExt as _, stream};
use serde::{Serialize, Serializer};

use crate::computing::compute;
use crate::error::ApiError;
use crate::query::{Order, Page, Params, invalid};
use crate::{ApiCall, X_NEXT, with_total};

/// A list with more jobs than this is serialized while it is sent.
const WHOLE_MAX: usize = 2_000;

/// Up to this number of jobs to examine, a list is created on the current thread, because moving
/// the work to another thread would take longer.
const BRIEF_MAX: usize = 250;

/// Number of jobs in each piece of a long list.
const PIECE: usize = 200;

/// `GET /v1/jobs`: returns one page of the jobs that match the filters, sorted.
pub(crate) async fn list(mut asked: ApiCall) -> Result<Response, ApiError> {
    let wanted = Wanted::read(&asked.params)?;
    asked.change(None).await?;
    let view = asked.view(ApiCall::deadline()).await?;
    if wanted.effort(&view.state) <= BRIEF_MAX {
        return Ok(answer(&asked, &wanted, &view.state));
    }
    // This runs on another thread, because other calls wait for the current one.
    let work = compute(move || answer(&asked, &wanted, &view.state));
    Ok(work.await.expect("a list is only ever read"))
}

fn answer(asked: &ApiCall, wanted: &Wanted, state: &State) -> Response {
    let now = asked.begun;
    let (jobs, total, next) = match &wanted.cursor {
        Some(cursor) => {
            let (jobs, has_more) = wanted.follow(state, cursor);
            let last = jobs.last().filter(|_| has_more);
            let next = last.map(|job| escape(job.spec.name.as_str()));
            (jobs, None, next.and_then(|name| HeaderValue::from_str(&name).ok()))
        }
        None => {
            let (jobs, total) = wanted.pick(state, now);
            (jobs, Some(total), None)
        }
    };
    let mut answer = match jobs.len() > WHOLE_MAX {
        true => {
            let jobs: Vec<Arc<Job>> = jobs.into_iter().cloned().collect();
            // The headers are taken from the answer with an empty list.
            let mut answer = asked.answer_read(&());
            *answer.body_mut() = in_pieces(state.clone(), jobs, now);
            answer.headers_mut().remove(header::CONTENT_LENGTH);
            answer
        }
        false => asked.answer_read(&Shown { jobs: &jobs, state, now }),
    };
    answer.headers_mut().extend(next.map(|name| (X_NEXT, name)));
    match total {
        Some(total) => with_total(answer, total),
        None => answer,
    }
}

/// A list of jobs. Each job is converted only when it is serialized.
struct Shown<'a> {
    jobs: &'a [&'a Arc<Job>],
    state: &'a State,
    now: Wall,
}

impl Serialize for Shown<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.jobs.iter().map(|job| JobView::at(job, self.state, self.now)))
    }
}

/// Returns the list as JSON, one job on each line. It is serialized as fast as the client reads it.
fn in_pieces(state: State, jobs: Vec<Arc<Job>>, now: Wall) -> Body {
    let starts = stream::iter((0..jobs.len()).step_by(PIECE));
    let all = Arc::new((state, jobs));
    let pieces = starts.map(move |start| {
        let all = Arc::clone(&all);
        compute(move || {
            let ((state, jobs), mut piece) = (&*all, Vec::new());
            for (at, job) in jobs.iter().enumerate().skip(start).take(PIECE) {
                piece.extend(if at == 0 { b"[\n" } else { b",\n" });
                let view = JobView::at(job, state, now);
                serde_json::to_writer(&mut piece, &view).expect("views have text keys");
            }
            Bytes::from(piece)
        })
    });
    // A task finishes its piece, so a client that stops reading keeps no place among the threads.
    let pieces = pieces.then(|piece| async { tokio::spawn(piece).await? });
    Body::from_stream(pieces.chain(stream::iter([Ok(Bytes::from_static(b"\n]"))])))
}

/// A condition that a job meets or not.
pub(crate) type Condition = fn(&State, &Job) -> bool;

/// Returns whether the name or the display name of a job contains a lowercase text, in any case.
pub(crate) fn mentions(spec: &JobSpec, text: &str) -> bool {
    spec.name.as_str().contains(text) || spec.displayname.to_lowercase().contains(text)
}

/// Filters that only the web UI uses. Empty texts are ignored.
#[derive(Default)]
pub(crate) struct Narrow {
    /// The search text in lowercase. It replaces that of the API, which minds case as Dkron does.
    pub(crate) text: String,
    /// The state of the job.
    pub(crate) condition: Option<Condition>,
    /// Label of the job, as `key` or `key=value`.
    pub(crate) label: String,
    /// A part of the owner's name or email address.
    pub(crate) owner: String,
    /// A node on which the job can run.
    pub(crate) node: Option<Member>,
}

impl Narrow {
    fn admits(&self, state: &State, job: &Job) -> bool {
        let spec = &job.spec;
        let owns = |text: &str| text.to_lowercase().contains(&self.owner.to_lowercase());
        (self.label.is_empty() || spec.has_label(&self.label))
            && (self.owner.is_empty() || owns(&spec.owner) || owns(&spec.owner_email))
            && mentions(spec, &self.text)
            && self.condition.is_none_or(|holds| holds(state, job))
            && self.node.as_ref().is_none_or(|node| spec.tasks().any(|(_, task)| node.suits(&task)))
    }
}

/// The parameters of `GET /v1/jobs`.
pub(crate) struct Wanted {
    narrow: Option<Narrow>,
    metadata: Vec<(String, String)>,
    text: Option<String>,
    status: Option<StatusFilter>,
    disabled: Option<bool>,
    sort: Sort,
    order: Order,
    page: Page,
    cursor: Option<Cursor>,
}

/// The filter for the status of a job.
#[derive(Clone, Copy)]
enum StatusFilter {
    /// An execution of the job is running.
    Runs,
    /// The last run has ended with this status.
    Ended(JobStatus),
}

/// A page in the order of names. Without filters, its cost depends only on its own length.
struct Cursor {
    after: JobName,
    limit: usize,
}

/// The values of the parameter `status`.
pub(crate) const STATUSES: &[&str] =
    &["success", "failed", "partially_failed", "untriggered", "running"];

/// The values of the parameter `_sort`.
pub(crate) const SORTS: &[&str] = &[
    "id",
    "name",
    "displayname",
    "schedule",
    "success_count",
    "error_count",
    "last_success",
    "last_error",
    "next",
    "status",
    "owner",
];

/// The field by which jobs are sorted. Jobs with equal values are sorted by name.
#[derive(Clone, Copy)]
enum Sort {
    Name,
    DisplayName,
    Schedule,
    SuccessCount,
    ErrorCount,
    LastSuccess,
    LastError,
    Next,
    Status,
    Owner,
}

impl Wanted {
    pub(crate) fn read(params: &Params) -> Result<Self, ApiError> {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let cursor = cursor(params)?;
        Ok(Self {
            cursor,
            narrow: None,
            metadata: params.metadata()?.into_iter().map(owned).collect(),
            text: params.value("q").map(str::to_owned),
            status: params.value("status").map(read_status).transpose()?,
            disabled: params.choice("disabled")?,
            sort: params.value("_sort").map_or(Ok(Sort::Name), Sort::read)?,
            order: params.order(Order::Ascending)?,
            page: params.page()?,
        })
    }

    /// Adds the filters of the web UI, and selects `len` jobs from `start` on.
    pub(crate) fn narrow(&mut self, narrow: Narrow, start: usize, len: usize) {
        let Narrow { text, condition, label, owner, node } = &narrow;
        let is_any = [text, label, owner].iter().all(|it| it.is_empty())
            && node.is_none()
            && condition.is_none();
        self.text = None;
        self.narrow = (!is_any).then_some(narrow);
        self.page = Page::of(start, len);
    }

    /// Returns the number of jobs that have to be examined.
    fn effort(&self, state: &State) -> usize {
        let all = state.job_count();
        match &self.cursor {
            Some(cursor) if self.admits_all() => all.min(cursor.limit),
            None if self.is_plain() => self.page.range(all).end,
            Some(_) | None => all,
        }
    }

    /// Whether the list is in the order of the state and has no filters.
    fn is_plain(&self) -> bool {
        self.admits_all() && matches!((self.sort, self.order), (Sort::Name, Order::Ascending))
    }

    /// Returns the page, and the number of all jobs that match the filters.
    pub(crate) fn pick<'a>(&self, state: &'a State, now: Wall) -> (Vec<&'a Arc<Job>>, usize) {
        let jobs = state.jobs();
        if self.is_plain() {
            let (total, page) = (state.job_count(), self.page.range(state.job_count()));
            return (jobs.skip(page.start).take(page.len()).collect(), total);
        }
        let mut jobs: Vec<&Arc<Job>> = jobs.filter(|job| self.admits(state, job)).collect();
        let total = jobs.len();
        let page = self.page.range(total);
        if let Sort::Name = self.sort {
            // The jobs in the state are already sorted by name.
            if let Order::Descending = self.order {
                jobs.reverse();
            }
            return (jobs[page].to_vec(), total);
        }
        // A next time can need a calculation, so each job gets it once.
        let next = |job: &Job| {
            matches!(self.sort, Sort::Next).then(|| JobView::next_of(job, state, now))?
        };
        let mut jobs: Vec<Sorted<'_>> = jobs.into_iter().map(|job| (job, next(job))).collect();
        let compare = |a: &Sorted<'_>, b: &Sorted<'_>| {
            let ordering = self.sort.compare(a, b).then_with(|| a.0.spec.name.cmp(&b.0.spec.name));
            self.order.apply(ordering)
        };
        // Jobs after the page need not be sorted.
        if page.end < total {
            jobs.select_nth_unstable_by(page.end, compare);
            jobs.truncate(page.end);
        }
        jobs.sort_unstable_by(compare);
        (jobs[page].iter().map(|(job, _)| *job).collect(), total)
    }

    /// Returns the jobs after the cursor, and whether there are more.
    fn follow<'a>(&self, state: &'a State, cursor: &'a Cursor) -> (Vec<&'a Arc<Job>>, bool) {
        let jobs = state.jobs_after(&cursor.after);
        let mut jobs = jobs.filter(|job| self.admits(state, job));
        let page = jobs.by_ref().take(cursor.limit).collect();
        (page, jobs.next().is_some())
    }

    fn admits_all(&self) -> bool {
        self.metadata.is_empty()
            && self.narrow.is_none()
            && self.text.is_none()
            && self.status.is_none()
            && self.disabled.is_none()
    }

    fn admits(&self, state: &State, job: &Job) -> bool {
        let spec = &job.spec;
        let holds =
            |(key, value): &(String, String)| spec.metadata.get(key) == Some(value.as_str());
        let says =
            |text: &String| spec.name.as_str().contains(text) || spec.displayname.contains(text);
        self.metadata.iter().all(holds)
            && self.narrow.as_ref().is_none_or(|narrow| narrow.admits(state, job))
            && self.text.as_ref().is_none_or(says)
            && self.status.is_none_or(|status| match status {
                StatusFilter::Runs => {
                    state.live_of(job).any(|execution| execution.outcome == Outcome::Running)
                }
                StatusFilter::Ended(status) => status == job.status,
            })
            && self.disabled.is_none_or(|disabled| disabled == spec.disabled)
    }
}

/// A job, with its next time if the list is sorted by that.
type Sorted<'a> = (&'a Arc<Job>, Option<Wall>);

impl Sort {
    fn read(text: &str) -> Result<Self, ApiError> {
        match text {
            "id" | "name" => Ok(Self::Name),
            "displayname" => Ok(Self::DisplayName),
            "schedule" => Ok(Self::Schedule),
            "success_count" => Ok(Self::SuccessCount),
            "error_count" => Ok(Self::ErrorCount),
            "last_success" => Ok(Self::LastSuccess),
            "last_error" => Ok(Self::LastError),
            "next" => Ok(Self::Next),
            "status" => Ok(Self::Status),
            "owner" => Ok(Self::Owner),
            _ => Err(invalid("_sort", text, &SORTS.join(", "))),
        }
    }

    fn compare(self, (a, next_a): &Sorted<'_>, (b, next_b): &Sorted<'_>) -> Ordering {
        match self {
            Self::Name => Ordering::Equal,
            Self::DisplayName => {
                a.spec.displayname.to_lowercase().cmp(&b.spec.displayname.to_lowercase())
            }
            Self::Schedule => a.spec.schedule.cmp(&b.spec.schedule),
            Self::SuccessCount => a.success_count.cmp(&b.success_count),
            Self::ErrorCount => a.error_count.cmp(&b.error_count),
            Self::LastSuccess => a.last_success.cmp(&b.last_success),
            Self::LastError => a.last_error.cmp(&b.last_error),
            Self::Next => next_a.cmp(next_b),
            Self::Status => health(a).cmp(&health(b)),
            Self::Owner => a.spec.owner.to_lowercase().cmp(&b.spec.owner.to_lowercase()),
        }
    }
}

/// Returns the position of a job in the order by status, which has the worst first.
fn health(job: &Job) -> u8 {
    match job.status {
        _ if job.spec.disabled => 5,
        _ if job.misses_runs() => 2,
        JobStatus::Failed => 0,
        JobStatus::PartiallyFailed => 1,
        JobStatus::Untriggered => 3,
        JobStatus::Success => 4,
    }
}

fn read_status(text: &str) -> Result<StatusFilter, ApiError> {
    Ok(StatusFilter::Ended(match text {
        "success" => JobStatus::Success,
        "failed" => JobStatus::Failed,
        "partially_failed" => JobStatus::PartiallyFailed,
        "untriggered" => JobStatus::Untriggered,
        "running" => return Ok(StatusFilter::Runs),
        _ => {
            return Err(invalid("status", text, &STATUSES.join(", ")));
        }
    }))
}

/// Reads the parameters `after` and `limit`.
fn cursor(params: &Params) -> Result<Option<Cursor>, ApiError> {
    let (after, limit) = (params.value("after"), params.number("limit")?);
    if after.is_none() && limit.is_none() {
        return Ok(None);
    }
    if ["_sort", "_order", "_start", "_end"].iter().any(|key| params.value(key).is_some()) {
        let text = "after and limit work only with the order of names: remove _sort, _order, \
                    _start and _end";
        return Err(ApiError::BadRequest(text.to_owned()));
    }
    let after = match after {
        None => JobName::least(),
        Some(text) => JobName::new(text)
            .map_err(|error| ApiError::BadRequest(format!("invalid after {text:?}: {error}")))?,
    };
    Ok(Some(Cursor { after, limit: limit.unwrap_or(usize::MAX) }))
}
