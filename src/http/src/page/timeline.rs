//! The page with a timeline of one day, or of the last and the next 24 hours: the number of runs in
//! each hour, and a lane for each job.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::http::HeaderMap;
use axum::response::Response;
use chrono::{Days, NaiveDate};
use cronclave_base::time::{TICK, Wall};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::Job;
use cronclave_scheduler::dispatch::timing::Schedules;
use cronclave_scheduler::state::State;

use super::formatting::{Pager, link};
use super::load::Load;
use super::local_time::{self, HOUR, Zone};
use super::{Frame, Look, history, page, scheduled};
use crate::ApiCall;
use crate::api::jobs::job_list::mentions;
use crate::error::ApiError;

/// Number of lanes on a page.
const LANES: usize = 60;

/// Number of slots in a lane. Runs in the same slot share a mark, which keeps the page small.
const SLOTS: u32 = 288;

#[derive(Template)]
#[template(path = "timeline.html")]
struct Timeline {
    frame: Frame,
    zone: Zone,
    /// The day that is shown, or empty for the 48 hours around now.
    day: String,
    heading: String,
    before: NaiveDate,
    after: NaiveDate,
    text: String,
    load: Load,
    lanes: Vec<Lane>,
    /// The position of the present as a percentage of the width, if it is in sight.
    now: Option<f64>,
    pager: Pager,
}

struct Lane {
    job: String,
    link: String,
    /// An SVG path for each outcome.
    paths: BTreeMap<&'static str, String>,
}

/// The period of the timeline.
#[derive(Clone, Copy)]
struct Axis {
    from: Wall,
    to: Wall,
    now: Wall,
}

impl Axis {
    fn slot_len(self) -> Duration {
        self.to.saturating_since(self.from) / SLOTS
    }

    fn slot(self, at: Wall) -> u32 {
        let slot = at.saturating_since(self.from).as_micros() / self.slot_len().as_micros();
        u32::try_from(slot).unwrap_or(SLOTS).min(SLOTS - 1)
    }

    /// Returns whether a job can have runs in the period.
    fn concerns(self, state: &State, job: &Job) -> bool {
        let last = job.last_success.max(job.last_error).max(Some(job.totals.missed_at));
        job.next.is_some_and(|next| next < self.to)
            || last >= Some(self.from)
            || state.pauses().of(&job.spec).is_some()
            || state.open_of(job).next().is_some()
    }

    fn lane(self, state: &State, job: &Job, mut rows: Vec<Arc<Execution>>) -> Lane {
        let mut slots = [""; SLOTS as usize];
        let mut parsed = Schedules::default();
        let mut from = scheduled::earliest(state, job, self.now).map(|at| at.max(self.from));
        while let Some(at) = from.and_then(|from| parsed.next_after(state, job, from - TICK))
            && at < self.to
        {
            slots[self.slot(at) as usize] = "scheduled";
            from = Some((self.from + self.slot_len() * (self.slot(at) + 1)).max(at + TICK));
        }
        rows.sort_by_key(|execution| history::weight(execution.outcome));
        for execution in rows {
            let (start, end) = match execution.started_at {
                Some(start) => (start, execution.finished_at.unwrap_or(self.now).max(start)),
                None => (
                    execution.due,
                    execution.span.map_or(execution.due, |span| span.last.max(execution.due)),
                ),
            };
            if start < self.to && end >= self.from {
                slots[self.slot(start) as usize..=self.slot(end) as usize]
                    .fill(execution.outcome.as_str());
            }
        }
        Lane { job: job.spec.name.to_string(), link: link(&job.spec.name), paths: paths(&slots) }
    }
}

/// Returns an SVG path for each outcome, with one line for each series of its slots.
pub(super) fn paths(slots: &[&'static str]) -> BTreeMap<&'static str, String> {
    let (mut paths, mut x) = (BTreeMap::new(), 0);
    for series in slots.chunk_by(|a, b| a == b) {
        let (path, end) = paths.entry(series[0]).or_insert((String::new(), 0));
        path.push_str(&format!("m{} 0h{}", x - *end, series.len()));
        x += series.len();
        *end = x;
    }
    paths.remove("");
    paths.into_iter().map(|(outcome, (path, _))| (outcome, path)).collect()
}

pub(super) async fn show(headers: HeaderMap, asked: ApiCall) -> Result<Response, ApiError> {
    let day = local_time::day(&asked.params)?;
    let look = Look::at(&asked).await?;
    let zone = Zone::of(&headers, &look.view.state);
    let (state, now) = (&look.view.state, look.now);
    let (from, to) = match day {
        Some(day) => (zone.start_of(day), zone.start_of(day + Days::new(1))),
        None => (zone.hour_of(now) - 23 * HOUR, zone.hour_of(now) + 25 * HOUR),
    };
    // A time zone can skip a whole day.
    let axis = Axis { from, to: to.max(from + HOUR), now };
    let hours = (0_u32..).map(|hour| from + hour * HOUR).take_while(|at| *at < axis.to);
    let bounds: Vec<Wall> = hours.chain([axis.to]).collect();

    let text = asked.params.value("q").unwrap_or_default().trim().to_owned();
    let lower = text.to_lowercase();
    let is_wanted = |job: &Job| mentions(&job.spec, &lower) || job.spec.has_label(&text);
    let mut jobs: Vec<&Arc<Job>> =
        state.jobs().filter(|job| is_wanted(job) && axis.concerns(state, job)).collect();
    // Jobs with failed or missed runs come first.
    jobs.sort_by_cached_key(|job| job.last_error.max(Some(job.totals.missed_at)) < Some(from));
    let pager = Pager::new("timeline", &asked.params, &["day", "q"], LANES, jobs.len())?;
    let mut lanes = Vec::new();
    for job in &jobs[pager.range.clone()] {
        let is_enough =
            |rows: &[Arc<Execution>]| rows.last().is_some_and(|execution| execution.due < from);
        let rows = history::newest_until(&asked, &job.spec.name, is_enough).await;
        lanes.push(axis.lane(state, job, rows));
    }
    let load = Load::of(&asked, &look, &bounds).await;
    let middle = day.unwrap_or_else(|| zone.local(now).date_naive());
    let part = now.saturating_since(from).div_duration_f64(axis.to.saturating_since(from));
    page(&Timeline {
        frame: look.frame("timeline", "Timeline", "timeline".to_owned()),
        heading: match day {
            Some(day) => day.format("%A, %-d %B %Y").to_string(),
            None => "The last and the next 24 hours".to_owned(),
        },
        day: day.map(|day| day.to_string()).unwrap_or_default(),
        before: middle - Days::new(1),
        after: middle + Days::new(1),
        now: (from..to).contains(&now).then_some((part * 1_000.0).round() / 10.0),
        zone,
        text,
        load,
        lanes,
        pager,
    })
}
