//! The page with the runs of an hour or a day: past ones from the history, future ones from the
//! schedules.

use std::sync::Arc;

use askama::Template;
use axum::http::HeaderMap;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::late_times::Span;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;

use super::formatting::{Moment, Pager, Run, address, counted, link, zone_of};
use super::local_time::{HOUR, Zone};
use super::{Frame, Look, aside, history, page, scheduled};
use crate::ApiCall;
use crate::error::ApiError;

/// Number of rows of each list on a page.
const ROWS: usize = 100;

/// Longest period, in days. The time to count runs grows with it.
const DAYS_MAX: u32 = 31;

/// Maximum number of child jobs that are named beside a job.
const CHILDREN_MAX: usize = 3;

#[derive(Template)]
#[template(path = "period.html")]
struct Period {
    frame: Frame,
    zone: Zone,
    day: String,
    /// The only job that is shown, or empty.
    job: String,
    /// The URLs of the period before, of this one for all jobs, and of the period after.
    links: [String; 3],
    runs: Vec<Run>,
    /// The number of past executions, if the period has begun.
    past: Option<String>,
    /// Whether there are more past executions than one read returns.
    is_cut: bool,
    due: Vec<Due>,
    /// The numbers of future runs and of their jobs, if the period has not ended.
    future: Option<String>,
    pager: Pager,
}

/// The future runs of a job.
struct Due {
    job: String,
    link: String,
    first: Moment,
    count: u64,
    schedule: String,
    children: String,
}

impl Due {
    fn new(state: &State, job: &Job, span: Span) -> Self {
        let name = &job.spec.name;
        let mut all = state.children_of(name).map(JobName::as_str);
        let mut children: Vec<&str> = all.by_ref().take(CHILDREN_MAX).collect();
        children.extend(all.next().map(|_| "and others"));
        Self {
            job: name.to_string(),
            link: link(name),
            first: Moment(span.first),
            count: span.count,
            schedule: format!("{} {}", job.spec.schedule.replace('\n', "; "), zone_of(state, job)),
            children: children.join(", "),
        }
    }
}

/// Returns the executions of a period by their start, and how many more there are.
async fn executions(
    asked: &ApiCall,
    state: &State,
    job: &str,
    (from, to): (Wall, Wall),
) -> (Vec<Arc<Execution>>, u64) {
    let (mut rows, more) = if let Ok(name) = JobName::new(job) {
        let is_enough =
            |rows: &[Arc<Execution>]| rows.last().is_some_and(|execution| execution.due < from);
        (history::newest_until(asked, &name, is_enough).await, 0)
    } else {
        let mut found = history::during(asked, state, from, to).await;
        let more = found.total - found.rows.len() as u64;
        found.rows.extend(state.open().cloned());
        (found.rows, more)
    };
    let start = |execution: &Execution| execution.started_at.unwrap_or(execution.due);
    rows.retain(|execution| {
        start(execution) < to && execution.finished_at.is_none_or(|end| end >= from)
    });
    rows.sort_by_key(|row| (start(row), row.id));
    rows.dedup_by_key(|row| row.id);
    (rows, more)
}

fn title(zone: &Zone, from: Wall, to: Wall) -> String {
    let (start, end) = (zone.local(from), zone.local(to));
    let (day, next) = (start.format("%A, %-d %B %Y"), start.date_naive().succ_opt());
    let midnight = next.map(|next| zone.start_of(next));
    if from == zone.start_of(start.date_naive()) && Some(to) == midnight {
        return day.to_string();
    }
    let end = end.format(if Some(to) <= midnight { "%H:%M" } else { "%-d %B, %H:%M" });
    format!("{day}, {} to {end}", start.format("%H:%M"))
}

pub(super) async fn show(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let zone = Zone::of(&headers, &look.view.state);
    let (params, now) = (&asked.params, look.now);
    let from = params.time("from", now, &zone.0)?.unwrap_or_else(|| zone.hour_of(now));
    let to = params.time("to", now, &zone.0)?.unwrap_or(from + HOUR);
    let len = to.saturating_since(from);
    if len.is_zero() || len > DAYS_MAX * 24 * HOUR {
        let text = format!("to {to} has to be after from {from}, by at most {DAYS_MAX} days");
        return Err(ApiError::BadRequest(text));
    }
    let job = params.value("job").unwrap_or_default().to_owned();
    let (rows, more) = match from < now {
        true => executions(&asked, &look.view.state, &job, (from, to)).await,
        false => (Vec::new(), 0),
    };
    aside(move || {
        let state = &look.view.state;
        let jobs = state.jobs().map(|it| &**it).take_while(|_| to > now);
        let jobs = jobs.filter(|it| job.is_empty() || it.spec.name.as_str() == job);
        let due = scheduled::between(state, jobs, (from, to), now);
        let longest = due.len().max(rows.len());
        let pager = Pager::new("runs", &asked.params, &["from", "to", "job"], ROWS, longest)?;
        let starts = counted(due.iter().map(|(_, span)| span.count).sum(), "run");
        let of = |from: Wall, job: &str| {
            let (from, to) = (from.to_string(), (from + len).to_string());
            address("runs", &[("from", &from), ("to", &to), ("job", job)])
        };
        let listed = due.iter().skip(pager.range.start).take(ROWS);
        let runs = rows.iter().skip(pager.range.start).take(ROWS);
        page(&Period {
            frame: look.frame("timeline", &title(&zone, from, to), of(from, &job)),
            day: zone.local(from).date_naive().to_string(),
            links: [of(from - len, &job), of(from, ""), of(to, &job)],
            runs: runs.map(|row| look.run(row)).collect(),
            past: (from < now).then(|| counted(rows.len() as u64 + more, "execution")),
            is_cut: more > 0,
            due: listed.map(|(job, span)| Due::new(state, job, *span)).collect(),
            future: (to > now).then(|| format!("{starts} of {}", counted(due.len() as u64, "job"))),
            zone,
            job,
            pager,
        })
    })
    .await
}
