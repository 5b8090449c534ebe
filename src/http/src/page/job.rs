//! The pages of a job: its overview, its runs and its definition.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Redirect, Response};
use cronclave_base::time::Wall;
use cronclave_core::node::job_problems;
use cronclave_formats::{job_source, job_warnings};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::options::steps::Step;
use cronclave_scheduler::planning::explain::explain;

use super::approvals::Approvals;
use super::backfill_progress::Progress;
use super::formatting::{Moment, Run, VALUE_LEN, address, assignments, lasted, link, run_link};
use super::graph::{Graph, Label, WHOLE};
use super::history::{self, Usual, newest};
use super::job_head::Head;
use super::job_problem::Trouble;
use super::local_time::Zone;
use super::reason::Reason;
use super::step_graph::{self, Mark};
use super::step_grid::Grid;
use super::{Frame, Look, page, trend};
use crate::ApiCall;
use crate::api::cluster::audit::written;
use crate::api::cluster::problem_groups::Member;
use crate::api::jobs::job_in_path::{find, named};
use crate::error::ApiError;

/// Maximum number of executions in the bar chart.
const STRIP_LEN: usize = 60;

/// Width of a bar and height of the highest bar, in pixels.
const BAR: usize = 14;
const HEIGHT: u64 = 60;

/// Number of executions in the overview, and in the tab of the runs.
const ROWS: usize = 5;
const ROWS_MAX: usize = 200;

/// Maximum number of executions that are searched for a scheduled time.
const LOOK_MAX: u64 = 1_000;

#[derive(Template)]
#[template(path = "job.html")]
struct Overview {
    frame: Frame,
    head: Head,
    description: String,
    /// The problems that need somebody, and those from which the job has recovered.
    troubles: Vec<Trouble>,
    recovered: Vec<Trouble>,
    /// Warnings about parts of the job that have no effect, or another than it seems.
    warnings: Vec<String>,
    /// Its slots, its priority and its choice of nodes, in words.
    placement: String,
    zone: String,
    waiting: String,
    last: Option<Run>,
    /// The graph of its steps, and the run whose states it shows.
    graph: Option<(Graph, Option<Run>)>,
    past: Past,
    /// The time to explain, which is that of the newest run by default.
    at: Moment,
    answer: Option<String>,
    approvals: Approvals,
    backfill: Option<Progress>,
}

#[derive(Template)]
#[template(path = "job_runs.html")]
struct Runs {
    frame: Frame,
    head: Head,
    grid: Option<Grid>,
    past: Past,
}

#[derive(Template)]
#[template(path = "job_definition.html")]
struct Definition {
    frame: Frame,
    head: Head,
    yaml: String,
    /// Whether that is the text of its author.
    is_source: bool,
}

/// The past runs of a job: numbers, a bar chart and a list.
struct Past {
    successes: u64,
    errors: u64,
    missed: u64,
    usual: Option<Usual>,
    /// How the durations have changed, and the URL of their chart.
    trend: Option<String>,
    durations: String,
    bars: Vec<Bar>,
    strip_width: usize,
    /// Each execution with its reason, and with its parameters if a step has called it.
    rows: Vec<(Run, Reason, Vec<String>)>,
    /// The URL of more runs, if there are any.
    more: Option<String>,
}

impl Past {
    /// Lists the first `count` of the `rows`. `more` is the URL of the others.
    fn new(look: &Look, job: &Job, rows: &[Arc<Execution>], count: usize, more: String) -> Self {
        let row = |execution: &Arc<Execution>| {
            let request = execution.course.request.as_ref().filter(|it| it.caller.is_some());
            let params = request.map(|it| assignments(&it.params, VALUE_LEN));
            (look.run(execution), Reason::of(execution), params.unwrap_or_default())
        };
        let bars = strip(rows, look.now);
        Self {
            successes: job.success_count,
            errors: job.error_count,
            missed: job.totals.missed,
            usual: Usual::of(rows),
            trend: trend::in_words(rows.iter().take(STRIP_LEN).map(|row| &**row)),
            durations: history_link(job),
            strip_width: bars.len().max(1) * BAR,
            bars,
            rows: rows.iter().take(count).map(row).collect(),
            more: (rows.len() > count).then_some(more),
        }
    }
}

fn history_link(job: &Job) -> String {
    address("history", &[("job", job.spec.name.as_str()), ("since", "720h")])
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
    let root =
        |execution: &Execution| lasted(execution, now).map_or(0.0, |it| it.0.as_secs_f64().sqrt());
    let highest = shown().map(|row| root(row)).fold(0.001, f64::max);
    shown()
        .enumerate()
        .map(|(place, execution)| {
            let ran = lasted(execution, now);
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a part of a small height"
            )]
            let height = 6 + (root(execution) / highest * (HEIGHT - 6) as f64) as u64;
            let run = Run::new(execution, now);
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

/// Returns the graph of the present steps of a job, with their states in the run `execution`.
fn graph(look: &Look, job: &Job, execution: Option<&Execution>) -> Graph {
    let (name, steps) = (&job.spec.name, job.spec.rules().steps.all());
    let open = look.view.state.open_of(job).map(|row| &**row);
    let open = Vec::from_iter(open.filter(|row| execution.is_some_and(|it| it.id == row.run())));
    let label = |step: &Step| {
        let mut own = open.clone();
        own.retain(|execution| {
            execution.course.step.as_ref().is_some_and(|it| it.name == step.name)
        });
        let found = execution.and_then(|execution| {
            let run = execution.course.workflow.as_ref()?;
            Some((execution.id, run.step(run.definition.find(&step.name).ok()?)?))
        });
        let (to, Mark { class, word }) = match found {
            Some((run, (step, progress))) => (
                format!("{}?step={}", run_link(name, run), step.name),
                Mark::of(step, progress.status).or_lost(progress.is_lost()).with(&own),
            ),
            None => (link(name) + "/definition", Mark { class: "pending", word: "no run yet" }),
        };
        let opens = step_graph::linked(step, found.map(|(_, (_, progress))| progress));
        Label { link: Some(to), opens, is_chosen: false, class, text: word.to_owned() }
    };
    step_graph::draw(steps, steps.iter().map(label), WHOLE)
}

pub(super) async fn show(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    // The address of the runs up to version 0.6.
    if asked.params.flag("runs") {
        return Ok(Redirect::temporary(&format!("../{}/runs", link(&name))).into_response());
    }
    let look = Look::at(&asked).await?;
    let (state, now) = (&look.view.state, look.now);
    let job = find(state, &name)?;
    let (spec, wanted) = (&job.spec, asked.params.time("at", now, &cronclave_schedule::Zone::UTC)?);
    // The record of a run with steps can be large.
    let is_short = spec.is_workflow() && wanted.is_none();
    let rows = newest(&asked, &name, if is_short { STRIP_LEN as u64 } else { LOOK_MAX }).await;
    let (mut troubles, mut recovered) = (Vec::new(), Vec::new());
    for problem in job_problems::of_job(state, job, &look.members, now) {
        let mut trouble = Trouble::new(state, &Member::new(state, &problem, now));
        trouble.count_runs(&asked).await;
        let is_over = trouble.recovered.is_some() && trouble.arrears.count == 0;
        if is_over { &mut recovered } else { &mut troubles }.push(trouble);
    }
    let has_run =
        |execution: &&Execution| !matches!(execution.outcome, Outcome::Skipped | Outcome::Missed);
    let with_steps =
        rows.iter().find(|execution| execution.course.workflow.is_some()).map(|row| &**row);
    let (frame, head) = Head::new(&look, job, "Overview");
    page(&Overview {
        frame,
        head,
        description: spec.rules().description.clone(),
        troubles,
        recovered,
        warnings: [job_warnings::of(spec, &[]), state.placement_warnings(spec)].concat(),
        placement: super::placement::sentences(job),
        zone: super::formatting::zone_of(state, job),
        waiting: job.late.reason.clone(),
        last: history::runs(&rows).into_iter().rfind(has_run).map(|row| look.run(row)),
        graph: spec
            .is_workflow()
            .then(|| (graph(&look, job, with_steps), with_steps.map(|it| look.run(it)))),
        past: Past::new(&look, job, &rows, ROWS, link(&name) + "/runs"),
        at: Moment(wanted.or_else(|| rows.first().map(|execution| execution.due)).unwrap_or(now)),
        answer: wanted.map(|at| explain(state, job, &rows, at, now).answer),
        approvals: Approvals::among(&look, state.open_of(job)),
        backfill: state.backfill_of(&name).map(|it| Progress::new(it)),
    })
}

pub(super) async fn runs(
    path: Result<Path<String>, PathRejection>,
    headers: HeaderMap,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let (state, job) = (&look.view.state, find(&look.view.state, &name)?);
    let rows = newest(&asked, &name, ROWS_MAX as u64 + 1).await;
    let (frame, head) = Head::new(&look, job, "Runs");
    page(&Runs {
        frame,
        head,
        grid: Grid::new(job.spec.rules().steps.all(), &rows, &Zone::of(&headers, state).0),
        past: Past::new(&look, job, &rows, ROWS_MAX, history_link(job)),
    })
}

pub(super) async fn definition(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let job = find(&look.view.state, &name)?;
    let source = asked.source_of(&look.view.state, &job.spec).await;
    let (frame, head) = Head::new(&look, job, "Definition");
    let yaml = match &source {
        Some(text) => text.trim_start_matches('\u{feff}').to_owned(),
        None => job_source::generated(&written(&job.spec)),
    };
    page(&Definition { frame, head, yaml, is_source: source.is_some() })
}
