//! The page with the list of jobs: their last runs, search, filters, sorting, and actions for
//! several jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::run_status::JobStatus;
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::JobView;
use futures_util::future::join_all;

use super::formatting::{Moment, address, lasted, link, number, run_link, zone_of};
use super::frame::{Needs, Paused};
use super::{Frame, Look, aside, history, page};
use crate::ApiCall;
use crate::api::jobs::job_list::{Condition, Narrow, Wanted};
use crate::api::jobs::matching::Selector;
use crate::error::ApiError;
use crate::query::{Params, invalid};

/// Number of jobs that are loaded at a time.
const PAGE: usize = 50;

/// Maximum number of jobs that "Select all" selects. The page sends their names in one change.
const SELECTED_MAX: usize = 10_000;

/// Number of runs in the row of a job.
const MARKS: usize = 20;

/// Maximum number of labels in the row of a job.
const LABELS_MAX: usize = 4;

/// Maximum number of suggested nodes. Others can be typed.
const NODES_MAX: usize = 200;

/// The parameters that links to another order, state or page keep.
const KEPT: [&str; 9] =
    ["q", "label", "owner", "node", "status", "disabled", "is", "_sort", "_order"];

/// The columns: the field by which each one sorts, if it does, and its title.
const COLUMNS: [(&str, &str); 9] = [
    ("name", "Job"),
    ("status", "Status"),
    ("last_error", "Last 20 runs"),
    ("", "Last run"),
    ("", "Duration"),
    ("next", "Next run"),
    ("schedule", "Schedule"),
    ("", "Time zone"),
    ("owner", "Owner and labels"),
];

/// The values of the parameter `is`, with their titles.
const STATES: [(&str, &str, Condition); 7] = [
    ("", "All", |_, _| true),
    ("failed", "Failed", |_, job| {
        matches!(job.status, JobStatus::Failed | JobStatus::PartiallyFailed)
    }),
    ("missed", "Missed", |_, job| job.misses_runs()),
    ("running", "Running", |state, job| {
        state.live_of(job).any(|execution| execution.outcome == Outcome::Running)
    }),
    ("paused", "Paused", |state, job| state.pauses().of(&job.spec).is_some()),
    ("disabled", "Disabled", |_, job| job.spec.disabled),
    ("new", "Never ran", |state, job| {
        job.status == JobStatus::Untriggered && state.open_of(job).next().is_none()
    }),
];

#[derive(Template)]
#[template(path = "jobs.html")]
struct Jobs<'a> {
    frame: Frame,
    list: Rows,
    params: &'a Params,
    nodes: Vec<&'a str>,
    total: usize,
    /// Says that no job has the label of the filter, and suggests others.
    hint: Option<String>,
    is_filtered: bool,
    states: Vec<Choice>,
    columns: Vec<Column>,
}

impl Jobs<'_> {
    fn shown(&self) -> String {
        number(self.total as u64)
    }

    fn param(&self, key: &str) -> &str {
        self.params.value(key).unwrap_or_default()
    }
}

/// One page of the list.
#[derive(Template)]
#[template(path = "rows.html")]
struct Rows {
    rows: Vec<Row>,
    more: Option<String>,
}

struct Column {
    field: &'static str,
    title: &'static str,
    link: String,
    order: &'static str,
}

/// A link to the jobs in one state.
struct Choice {
    title: &'static str,
    link: String,
    count: String,
    is_chosen: bool,
}

struct Row {
    name: String,
    link: String,
    displayname: String,
    schedule: String,
    zone: String,
    /// The URL and the time of the last run, and its duration so far.
    last: Option<(String, Moment)>,
    took: String,
    next: Option<Moment>,
    state_label: &'static str,
    owner: String,
    /// Each label with the URL of its jobs.
    labels: Vec<(String, String)>,
    /// The outcomes of the last runs, oldest first.
    marks: Vec<&'static str>,
    /// Id, scheduled time and duration of these runs. A link for each would double the page.
    details: String,
    /// The number of these runs by outcome.
    summary: String,
    /// The attributes that disable its buttons, if the role does not allow them.
    needs: String,
    has_params: bool,
    /// The call that ends its own pause, if it has one.
    resume: Option<String>,
}

impl Row {
    async fn new(asked: &ApiCall, look: &Look, job: &Job) -> Self {
        let spec = &job.spec;
        let is_enough = |rows: &[Arc<Execution>]| history::runs(rows).len() > MARKS;
        let rows = history::newest_until(asked, &spec.name, is_enough).await;
        let runs = history::runs(&rows);
        let (mut marks, mut details, mut counts) = (Vec::new(), Vec::new(), BTreeMap::new());
        for execution in &runs[runs.len().saturating_sub(MARKS)..] {
            let took = lasted(execution, look.now).map(|took| took.to_string()).unwrap_or_default();
            details.push(format!("{},{},{took}", execution.id, execution.due.as_secs()));
            marks.push(execution.outcome.as_str());
            *counts.entry(execution.outcome.as_str()).or_insert(0) += 1;
        }
        let counts: Vec<String> = counts.iter().map(|(word, n)| format!("{n} {word}")).collect();
        let label = |(key, value): (&str, &str)| {
            let label = format!("{key}={value}");
            let link = address("jobs", &[("label", &label)]);
            (label, link)
        };
        // A scheduled time that was skipped or missed is no run.
        let last =
            runs.iter().rfind(|run| !matches!(run.outcome, Outcome::Skipped | Outcome::Missed));
        let took = last.and_then(|execution| lasted(execution, look.now));
        let parents: Vec<&str> = spec.rules().parents.iter().map(|name| name.as_str()).collect();
        let rank = look.role.rank_for_name(spec.name.as_str()).unwrap_or(look.role.rank);
        Self {
            needs: Needs::of(&look.whole_role, rank).operator,
            has_params: spec.rules().params.iter().next().is_some(),
            resume: look.view.state.pauses().of_job(spec).map(|it| Paused::new(it).resume),
            name: spec.name.to_string(),
            link: link(&spec.name),
            displayname: spec.displayname.to_string(),
            schedule: match parents.is_empty() {
                true => spec.schedule.trim().replace('\n', "; "),
                false => format!("after {}", parents.join(", ")),
            },
            zone: zone_of(&look.view.state, job),
            last: last.map(|run| {
                (run_link(&spec.name, run.id), Moment(run.started_at.unwrap_or(run.due)))
            }),
            took: took.map(|took| took.to_string()).unwrap_or_default(),
            next: JobView::next_of(job, &look.view.state, look.now).map(Moment),
            state_label: look.state_label(job),
            owner: spec.owner.to_string(),
            labels: spec.metadata.iter().take(LABELS_MAX).map(label).collect(),
            marks,
            details: details.join(";"),
            summary: counts.join(", "),
        }
    }
}

/// Returns the URL of the list with some parameters changed.
fn with(params: &Params, changed: &[(&str, &str)]) -> String {
    let kept = KEPT.into_iter().filter(|key| changed.iter().all(|(other, _)| other != key));
    let kept = kept.filter_map(|key| Some((key, params.value(key)?)));
    let mut all: Vec<(&str, &str)> = kept.collect();
    all.extend(changed);
    address("jobs", &all)
}

fn column(params: &Params, (field, title): (&'static str, &'static str)) -> Column {
    let is_down = params.value("_order").is_some_and(|order| order.eq_ignore_ascii_case("desc"));
    let (order, turned) = match (params.value("_sort").unwrap_or("name") == field, is_down) {
        (false, _) => ("none", if field == "last_error" { "DESC" } else { "ASC" }),
        (true, false) => ("ascending", "DESC"),
        (true, true) => ("descending", "ASC"),
    };
    Column { field, title, link: with(params, &[("_sort", field), ("_order", turned)]), order }
}

/// Reads the filters that only the web UI has.
fn filters(params: &Params, look: &Look) -> Result<Narrow, ApiError> {
    let text = |key: &str| params.value(key).unwrap_or_default().trim().to_owned();
    let node = params.value("node").map(|name| {
        let node = look.members.iter().find(|member| member.name.as_str() == name.trim());
        node.cloned().ok_or_else(|| invalid("node", name, "the name of a node"))
    });
    let condition = params.value("is").map(|name| {
        let known = STATES.iter().find(|(known, ..)| *known == name);
        let names = STATES.map(|(name, ..)| name)[1..].join(", ");
        known.map(|(.., condition)| *condition).ok_or_else(|| invalid("is", name, &names))
    });
    Ok(Narrow {
        text: text("q").to_lowercase(),
        label: text("label"),
        owner: text("owner"),
        node: node.transpose()?,
        condition: condition.transpose()?,
    })
}

/// Returns the number of jobs in each of the states.
fn counts(state: &State) -> [u64; STATES.len()] {
    let mut counts = [0; STATES.len()];
    for job in state.jobs() {
        for (count, (.., holds)) in counts.iter_mut().zip(&STATES) {
            *count += u64::from(holds(state, job));
        }
    }
    counts
}

/// Returns the names of all jobs that match the filters, as JSON.
async fn names(asked: &ApiCall, look: Look, mut wanted: Wanted) -> Result<Response, ApiError> {
    wanted.narrow(filters(&asked.params, &look)?, 0, SELECTED_MAX);
    let (names, total) = aside(move || {
        let (jobs, total) = wanted.pick(&look.view.state, look.now);
        (jobs.iter().map(|job| job.spec.name.to_string()).collect::<Vec<_>>(), total)
    })
    .await;
    if total > SELECTED_MAX {
        let (total, max) = (number(total as u64), number(SELECTED_MAX as u64));
        let text = format!("{total} jobs match, but at most {max} can be selected: add a filter");
        return Err(ApiError::BadRequest(text));
    }
    Ok(asked.answer(StatusCode::OK, &names))
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let params = &asked.params;
    let start = params.number("_start")?.unwrap_or(0);
    let mut wanted = Wanted::read(params)?;
    let look = Look::at(&asked).await?;
    if params.flag("names") {
        return names(&asked, look, wanted).await;
    }
    wanted.narrow(filters(params, &look)?, start, PAGE);
    let (view, is_whole) = (Arc::clone(&look.view), !params.flag("rows"));
    let (jobs, total, counts) = aside(move || {
        let (jobs, total) = wanted.pick(&view.state, asked.begun);
        let jobs: Vec<Arc<Job>> = jobs.into_iter().cloned().collect();
        (jobs, total, is_whole.then(|| counts(&view.state)))
    })
    .await;
    let rows = join_all(jobs.iter().map(|job| Row::new(&asked, &look, job))).await;
    let end = start + rows.len();
    let more = (end < total).then(|| with(params, &[("_start", &end.to_string())]));
    let list = Rows { rows, more };
    let Some(counts) = counts else { return page(&list) };
    let states = STATES.into_iter().zip(counts).map(|((name, title, _), count)| Choice {
        title,
        link: with(params, &[("is", name), ("status", ""), ("disabled", "")]),
        count: number(count),
        is_chosen: params.value("is").unwrap_or_default() == name,
    });
    let matches = match params.value("label").filter(|_| total == 0) {
        Some(label) => asked.matches(Selector::of_label(label.trim())).await,
        None => None,
    };
    page(&Jobs {
        hint: matches.and_then(|mut it| it.warnings.pop()),
        frame: look.frame("jobs", "Jobs", with(params, &[])),
        columns: COLUMNS.into_iter().map(|it| column(params, it)).collect(),
        states: states.collect(),
        nodes: look.members.iter().map(|member| member.name.as_str()).take(NODES_MAX).collect(),
        total,
        is_filtered: total < look.view.state.job_count(),
        list,
        params,
    })
}
