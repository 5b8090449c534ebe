//! The page of a job: past and future runs, the reason why it did not run, and its definition.

use std::collections::BTreeMap;
use std::iter::successors;
use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_base::collections::string_map::StringMap;
use cronclave_base::time::Wall;
use cronclave_core::node::job_problems;
use cronclave_formats::job_definition::{bare, yaml};
use cronclave_formats::job_warnings;
use cronclave_jobs::jobs::execution::Execution;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::dispatch::explain::{explain, next_after};
use cronclave_scheduler::dispatch::timing;
use cronclave_scheduler::view::JobView;

use super::approvals::Approvals;
use super::backfill_progress::Progress;
use super::formatting::{Moment, Run, address, lasted, link};
use super::frame::Paused;
use super::history::{Usual, newest};
use super::job_problem::Trouble;
use super::run_form::RunForm;
use super::step_grid::Grid;
use super::{Frame, Look, page, trend};
use crate::ApiCall;
use crate::error::ApiError;
use crate::job_in_path::{find, named};
use crate::problem_groups::Member;
use crate::schedules::time;

/// Maximum number of executions in the bar chart.
const STRIP_LEN: usize = 60;

/// Width of a bar and height of the highest bar, in pixels.
const BAR: usize = 14;
const HEIGHT: u64 = 60;

/// Number of executions in the list, at first and after "more".
const ROWS: usize = 10;
const ROWS_MAX: usize = 200;

/// Maximum number of executions that are searched for a scheduled time.
const LOOK_MAX: u64 = 1_000;

/// Number of future scheduled times that are shown.
const NEXT_MAX: usize = 10;

#[derive(Template)]
#[template(path = "job.html")]
struct Job {
    frame: Frame,
    name: String,
    link: String,
    displayname: String,
    description: String,
    owner: String,
    managed_by: String,
    standing: &'static str,
    is_disabled: bool,
    is_workflow: bool,
    /// The pause of the job, if no banner shows it.
    pause: Option<Paused>,
    troubles: Vec<Trouble>,
    usual: Option<Usual>,
    /// How the durations have changed, and the URL of their chart.
    trend: Option<String>,
    durations: String,
    /// Warnings about parts of the job that have no effect, or another than it seems.
    warnings: Vec<String>,
    /// Its slots, its priority and its choice of nodes, in words.
    placement: String,
    schedule: String,
    words: String,
    zone: String,
    waiting: String,
    parents: Vec<(String, String)>,
    children: Vec<(String, String)>,
    successes: u64,
    errors: u64,
    missed: u64,
    bars: Vec<Bar>,
    strip_width: usize,
    rows: Vec<Run>,
    has_more: bool,
    next: Vec<Moment>,
    /// The time to explain, which is that of the newest run by default.
    at: Moment,
    answer: Option<String>,
    grid: Option<Grid>,
    approvals: Approvals,
    form: RunForm,
    can_backfill: bool,
    backfill: Option<Progress>,
    yaml: String,
    /// The settings of the executor that can be overridden for one run.
    settings: Vec<(String, String)>,
}

/// An execution in the bar chart.
struct Bar {
    x: usize,
    y: u64,
    height: u64,
    link: String,
    outcome: &'static str,
    due: Moment,
    text: String,
}

/// Returns the bars, oldest first. The height of a bar grows with the square root of its duration,
/// so that one long run does not make all other bars flat.
fn strip(rows: &[Arc<Execution>], now: Wall) -> Vec<Bar> {
    let shown = || rows.iter().take(STRIP_LEN).rev();
    let root = |row: &Execution| lasted(row, now).map_or(0.0, |it| it.0.as_secs_f64().sqrt());
    let highest = shown().map(|row| root(row)).fold(0.001, f64::max);
    shown()
        .enumerate()
        .map(|(place, row)| {
            let ran = lasted(row, now);
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a part of a small height"
            )]
            let height = 6 + (root(row) / highest * (HEIGHT - 6) as f64) as u64;
            let run = Run::new(row, now);
            let took = ran.map_or_else(String::new, |took| format!(", {took}"));
            Bar {
                x: place * BAR,
                y: HEIGHT - height,
                height,
                outcome: run.outcome,
                text: format!("{}{took}", run.outcome),
                due: run.due,
                link: run.link,
            }
        })
        .collect()
}

/// Returns the settings of the job, and always `env`, which is overridden most often.
fn settings(config: &StringMap) -> Vec<(String, String)> {
    let mut settings: BTreeMap<String, String> = config.into();
    settings.entry("env".to_owned()).or_default();
    settings.into_iter().collect()
}

pub(super) async fn show(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let (state, now) = (&look.view.state, look.now);
    let job = find(state, &name)?;
    let spec = &job.spec;
    let (wanted, is_long) = (time(&asked, "at")?, asked.params.flag("runs"));
    // The record of a run with steps can be large.
    let is_short = spec.is_workflow() && wanted.is_none() && !is_long;
    let rows = newest(&asked, &name, if is_short { STRIP_LEN as u64 } else { LOOK_MAX }).await;
    let answer = wanted.map(|at| explain(state, job, &rows, at, now).answer);
    let next = successors(next_after(state, job, now), |last| next_after(state, job, *last));
    let next: Vec<Moment> = next.take(NEXT_MAX).map(Moment).collect();
    let schedule = timing::parse_in(state, spec);
    let shown = serde_json::to_value(JobView::within(job, state)).unwrap_or_default();
    let linked = |name: &JobName| (name.to_string(), link(name));
    let bars = strip(&rows, now);
    let listed = rows.iter().take(if is_long { ROWS_MAX } else { ROWS });
    let frame = look.frame("jobs", spec.name.as_str(), link(&name));
    let pause = state.pauses().of_job(spec).map(Paused::new);
    let pause = pause.filter(|own| frame.pauses.iter().all(|it| it.resume != own.resume));
    let problems = job_problems::of_job(state, job, &look.members, now);
    let zone = timing::time_zone_of(state, spec);
    let has_times = schedule.as_ref().is_ok_and(|it| !it.is_manual() && !it.has_interval());
    page(&Job {
        grid: Grid::new(spec.rules().steps.all(), &rows, &zone),
        approvals: Approvals::among(&look, state.open_of(job)),
        form: RunForm::new(spec, &zone, &next),
        can_backfill: has_times && !spec.is_child(),
        backfill: state.backfill_of(&name).map(|it| Progress::new(it)),
        frame,
        name: name.to_string(),
        link: link(&name),
        displayname: spec.displayname.to_string(),
        description: spec.rules().description.clone(),
        owner: spec.owner.to_string(),
        managed_by: spec.rules().managed_by.clone(),
        standing: look.standing(job),
        is_disabled: spec.disabled,
        is_workflow: spec.is_workflow(),
        warnings: [job_warnings::of(spec, &[]), state.placement_warnings(spec)].concat(),
        placement: super::placement::sentences(job),
        pause,
        troubles: problems
            .iter()
            .map(|it| Trouble::new(state, &Member::new(state, it, now)))
            .collect(),
        usual: Usual::of(&rows),
        trend: trend::in_words(rows.iter().take(STRIP_LEN).map(|row| &**row)),
        durations: address("history", &[("job", name.as_str()), ("since", "720h")]),
        missed: job.totals.missed,
        schedule: spec.schedule.trim().replace('\n', "; "),
        words: schedule.map(|schedule| schedule.describe()).unwrap_or_default(),
        zone: super::formatting::zone_of(state, job),
        waiting: job.late.reason.clone(),
        parents: spec.rules().parents.iter().map(linked).collect(),
        children: state.children_of(&name).map(linked).collect(),
        successes: job.success_count,
        errors: job.error_count,
        strip_width: bars.len().max(1) * BAR,
        bars,
        rows: listed.map(|row| look.run(row)).collect(),
        has_more: rows.len() > ROWS && !is_long,
        next,
        at: Moment(wanted.or_else(|| rows.first().map(|row| row.due)).unwrap_or(now)),
        answer,
        yaml: yaml(&bare(shown)),
        settings: settings(&spec.executor_config),
    })
}
