//! The page of a job's backfill: a calendar with the plan of a new one, or with the progress of the
//! one that has not ended.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use chrono::{Datelike, Days, Months, NaiveDate};
use cronclave_base::time::Wall;
use cronclave_jobs::model::backfill::{Backfill, BackfillOptions, BackfillStatus, Redo};
use cronclave_jobs::model::job::{Concurrency, Job};
use cronclave_schedule::Zone;
use cronclave_schedule::id::{ExecutionId, Revision};
use cronclave_scheduler::dispatch::missing_work::Past;
use cronclave_scheduler::dispatch::{run_times, timing};
use cronclave_scheduler::planning::backfills::{BackfillPlan, Earlier};
use serde_json::json;

use super::backfill_progress::Progress;
use super::formatting::{counted, link, number, run_link};
use super::{Frame, Look, aside, page};
use crate::ApiCall;
use crate::api::jobs::job_in_path::{find, named};
use crate::api::runs::missing_work::read_period;
use crate::api::runs::run_view::local_text;
use crate::error::ApiError;
use crate::query::{Params, invalid};

/// Number of days of the period that the form suggests.
const SUGGESTED_DAYS: u64 = 7;

/// Maximum number of months in the calendar.
const MONTHS_MAX: usize = 24;

/// Maximum number of times whose work is described.
const NOTES_MAX: usize = 20;

/// What the history can know about a time, with the class of its mark and in words. A day shows the
/// first one that any of its times has.
const STATES: [(Earlier, &str, &str); 5] = [
    (Earlier::Active, "running", "active"),
    (Earlier::Failed, "failed", "failed"),
    (Earlier::NotRun, "missed", "not run"),
    (Earlier::Unknown, "pending", "unknown"),
    (Earlier::Succeeded, "succeeded", "succeeded"),
];

#[derive(Template)]
#[template(path = "backfill.html")]
struct Shown {
    frame: Frame,
    name: String,
    link: String,
    zone: Zone,
    /// The last backfill of the job.
    backfill: Option<Progress>,
    /// Whether that has not ended, so that the calendar is about it.
    is_active: bool,
    form: Form,
    is_concurrent: bool,
    revision: Revision,
    /// The calendar, or why there is none.
    calendar: Result<Calendar, String>,
}

/// The options of a new backfill, as the form has them.
struct Form {
    from: String,
    to: String,
    at_once: u32,
    redo: Redo,
}

struct Calendar {
    months: Vec<Month>,
    has_more: bool,
    /// The number of times that are still to run, and that number with its noun.
    count: usize,
    runs: String,
    /// The number of the period's times in each of the states that occur, with class and word.
    states: Vec<(String, &'static str, &'static str)>,
    has_unknown: bool,
    /// The first times that have run before, each with its work, or why it is left out.
    notes: Vec<String>,
}

struct Month {
    first: NaiveDate,
    /// Number of days from Monday to the first of the month.
    blanks: u32,
    days: Vec<(u32, Option<Day>)>,
}

/// A day with scheduled times.
struct Day {
    class: &'static str,
    /// The numbers of its times by state, and of those that will run.
    text: String,
    will_run: bool,
    /// The URL of the last run for one of its times with that class.
    link: Option<String>,
}

impl Form {
    /// Reads the form. Without a period it has that of the last backfill, or else the last days.
    fn read(
        params: &Params,
        last: Option<&Backfill>,
        zone: &Zone,
        now: Wall,
    ) -> Result<Self, ApiError> {
        let day = |at: Wall| zone.local(at).date_naive();
        let recent = (day(now) - Days::new(SUGGESTED_DAYS), day(now) - Days::new(1));
        let (from, to) =
            last.map_or(recent, |it| (day(it.plan.options.from), day(it.plan.options.to)));
        let text = |key, day: NaiveDate| params.value(key).map_or(day.to_string(), str::to_owned);
        let redo = params.value("redo").map(|word| {
            let redo = Redo::ALL.into_iter().find(|redo| redo.as_str() == word);
            redo.ok_or_else(|| invalid("redo", word, "failed, none or all"))
        });
        let at_once = params.number("at_once")?.unwrap_or(1).max(1);
        Ok(Self {
            from: text("from", from),
            to: text("to", to),
            at_once: u32::try_from(at_once).unwrap_or(u32::MAX),
            redo: redo.transpose()?.unwrap_or_default(),
        })
    }

    fn options(&self, zone: &Zone, now: Wall) -> Result<BackfillOptions, String> {
        let mut options = BackfillOptions::default();
        options.from = run_times::period(&self.from, zone, now)?.0;
        options.to = run_times::period(&self.to, zone, now)?.1;
        (options.at_once, options.redo) = (self.at_once, self.redo);
        Ok(options)
    }

    fn is_redo(&self, word: &str) -> bool {
        self.redo.as_str() == word
    }

    /// Returns the body of the call that starts the backfill, unless the job has changed.
    fn body(&self, revision: &Revision) -> String {
        let (Self { from, to, at_once, .. }, redo) = (self, self.redo.as_str());
        json!({ "from": from, "to": to, "at_once": at_once, "redo": redo, "revision": revision })
            .to_string()
    }
}

impl Calendar {
    /// Returns the calendar for a new backfill with these options, or for the `active` one.
    fn of(
        (look, job, zone): (&Look, &Job, &Zone),
        mut options: BackfillOptions,
        active: Option<&Backfill>,
        past: &Past,
    ) -> Result<Self, String> {
        let (state, now) = (&look.view.state, look.now);
        // The job may have lost a parameter since the backfill began.
        options.params.retain(|name, _| job.spec.rules().params.get(name).is_ok());
        let BackfillPlan { runs, all, notes, .. } = past.backfill(options.clone(), None, now)?;
        let to_run: BTreeSet<Wall> = match active {
            None => runs.times.iter().copied().collect(),
            Some(it) if it.status == BackfillStatus::Paused => {
                let rest = past.backfill(options, Some(it), now)?;
                rest.runs.times.iter().copied().collect()
            }
            Some(it) => it.remaining().iter().copied().collect(),
        };
        let rows = past.pages.iter().flat_map(|page| &page.rows).chain(state.open_of(job));
        let last: BTreeMap<Wall, ExecutionId> = rows
            .filter(|execution| execution.course.step.is_none())
            .map(|row| (row.time(), row.id))
            .collect();
        let mut days: BTreeMap<NaiveDate, Vec<(Wall, Earlier)>> = BTreeMap::new();
        for time in &all {
            days.entry(zone.local(time.0).date_naive()).or_default().push(*time);
        }
        let day = |date: NaiveDate| {
            let times = days.get(&date)?;
            let states = states(times);
            let (first, class, _) = STATES.iter().find(|it| times.iter().any(|at| at.1 == it.0))?;
            let count = times.iter().filter(|(time, _)| to_run.contains(time)).count();
            let mut words: Vec<String> =
                states.iter().map(|(n, _, word)| format!("{n} {word}")).collect();
            words.extend((count > 0).then(|| format!("{count} to run")));
            let id = times.iter().filter(|it| it.1 == *first).find_map(|it| last.get(&it.0));
            let link = id.map(|id| run_link(&job.spec.name, *id));
            Some(Day { class, text: words.join(", "), will_run: count > 0, link })
        };
        let (start, end) = (days.keys().next(), days.keys().next_back());
        let firsts = start.and_then(|day| day.with_day(1));
        let firsts = successors(firsts, |first| first.checked_add_months(Months::new(1)));
        let mut firsts = firsts.take_while(|first| Some(first) <= end);
        let months = firsts.by_ref().take(MONTHS_MAX).map(|first| {
            let dates = first.iter_days().take_while(|date| date.month() == first.month());
            let blanks = first.weekday().num_days_from_monday();
            Month { first, blanks, days: dates.map(|date| (date.day(), day(date))).collect() }
        });
        let note = |(time, text): (&Wall, &String)| {
            let action = if to_run.contains(time) { "runs" } else { "is left out" };
            format!("{} {action}: {text}", local_text(*time, zone))
        };
        Ok(Self {
            months: months.collect(),
            has_more: firsts.next().is_some(),
            count: to_run.len(),
            runs: counted(to_run.len() as u64, "run"),
            states: states(&all),
            notes: notes.iter().take(NOTES_MAX).map(note).collect(),
            has_unknown: all.iter().any(|it| it.1 == Earlier::Unknown && to_run.contains(&it.0)),
        })
    }
}

/// Returns the number of times in each of the states that occur, with its class and its word.
fn states(times: &[(Wall, Earlier)]) -> Vec<(String, &'static str, &'static str)> {
    let counted = STATES.into_iter().filter_map(|(state, class, word)| {
        let count = times.iter().filter(|time| time.1 == state).count();
        (count > 0).then(|| (number(count as u64), class, word))
    });
    counted.collect()
}

pub(super) async fn show(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let job = Arc::clone(find(&look.view.state, &name)?);
    let zone = timing::time_zone_of(&look.view.state, &job.spec);
    let last = look.view.state.backfill_of(&name).cloned();
    let active = last.clone().filter(|it| !it.status.has_ended());
    let form = Form::read(&asked.params, last.as_deref(), &zone, look.now)?;
    let options = match &active {
        Some(active) => Ok(active.plan.options.clone()),
        None => form.options(&zone, look.now),
    };
    let past = match &options {
        Ok(it) => {
            read_period(&asked, &look.view.state, &job, it).await.map_err(|it| it.to_string())
        }
        Err(why) => Err(why.clone()),
    };
    aside(move || {
        let calendar = options.and_then(|options| {
            Calendar::of((&look, &job, &zone), options, active.as_deref(), &past?)
        });
        page(&Shown {
            frame: look.frame(
                "jobs",
                &format!("Backfill {name}"),
                format!("{}/backfill", link(&name)),
            ),
            name: name.to_string(),
            link: link(&name),
            backfill: last.as_deref().map(Progress::new),
            is_active: active.is_some(),
            is_concurrent: job.spec.concurrency == Concurrency::Allow,
            revision: job.revision,
            zone,
            form,
            calendar,
        })
    })
    .await
}
