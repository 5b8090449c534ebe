//! The page with jobs that have steps, dependencies between jobs, and the status of each job.

use std::collections::BTreeMap;

use askama::Template;
use axum::response::Response;
use cronclave_jobs::jobs::job::Job;
use cronclave_schedule::id::JobName;

use super::formatting::{link, standing};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::error::ApiError;

/// Maximum number of jobs in the graph, and in the list of jobs with steps.
const JOBS_MAX: usize = 400;

/// Distances between the boxes of the jobs, and their size, in pixels.
const ACROSS: usize = 260;
const DOWN: usize = 52;
const WIDTH: usize = 200;
const HEIGHT: usize = 36;

/// Maximum number of characters of a name that fit into a box.
const LETTERS_MAX: usize = 24;

#[derive(Template)]
#[template(path = "chains.html")]
struct Chains {
    frame: Frame,
    boxes: Vec<Shown>,
    lines: Vec<Line>,
    width: usize,
    height: usize,
    left_out: usize,
    workflows: Vec<Workflow>,
    workflow_count: usize,
}

/// A job with steps.
struct Workflow {
    name: String,
    link: String,
    steps: usize,
    standing: &'static str,
}

impl Workflow {
    fn new(look: &Look, job: &Job) -> Self {
        let (name, steps) = (&job.spec.name, job.spec.rules().steps.all().len());
        Self { name: name.to_string(), link: link(name), steps, standing: look.standing(job) }
    }
}

struct Shown {
    x: usize,
    y: usize,
    name: String,
    /// The part of the name that fits into the box.
    short: String,
    link: String,
    standing: &'static str,
}

/// A line from the right side of a parent job to the left side of a child job.
struct Line {
    path: String,
    run_on: &'static str,
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    let state = &look.view.state;
    let is_in_one =
        |job: &&Job| job.spec.is_child() || state.children_of(&job.spec.name).next().is_some();
    let mut jobs: Vec<&Job> = state.jobs().map(|job| &**job).filter(is_in_one).collect();
    let left_out = jobs.len().saturating_sub(JOBS_MAX);
    jobs.truncate(JOBS_MAX);

    // Places each job to the right of all its parent jobs. This ends, because dependencies are
    // never circular.
    let mut columns: BTreeMap<&JobName, usize> =
        jobs.iter().map(|job| (&job.spec.name, 0)).collect();
    let mut moved = true;
    while moved {
        moved = false;
        for job in &jobs {
            let parents = job.spec.rules().parents.iter();
            let right = parents.filter_map(|name| Some(columns.get(name)? + 1)).max().unwrap_or(0);
            if right > columns[&job.spec.name] {
                columns.insert(&job.spec.name, right);
                moved = true;
            }
        }
    }
    // Places related jobs next to each other: each job at the height of its first parent or below.
    let mut rows = vec![0; JOBS_MAX + 1];
    let mut places: BTreeMap<&JobName, (usize, usize)> = BTreeMap::new();
    jobs.sort_by_key(|job| columns[&job.spec.name]);
    for job in &jobs {
        let column = columns[&job.spec.name];
        let parent = job.spec.rules().parents.iter().find_map(|name| places.get(name));
        let row = rows[column].max(parent.map_or(0, |(_, row)| *row));
        rows[column] = row + 1;
        places.insert(&job.spec.name, (column, row));
    }
    let boxes = jobs.iter().map(|job| {
        let (column, row) = places[&job.spec.name];
        Shown {
            x: column * ACROSS,
            y: row * DOWN,
            name: job.spec.name.to_string(),
            short: job.spec.name.as_str().chars().take(LETTERS_MAX).collect(),
            link: link(&job.spec.name),
            standing: standing(state, job),
        }
    });
    let mut lines = Vec::new();
    for job in &jobs {
        let (column, row) = places[&job.spec.name];
        let (x, y) = (column * ACROSS, row * DOWN + HEIGHT / 2);
        for (parent, above) in
            job.spec.rules().parents.iter().filter_map(|name| places.get(name)).copied()
        {
            let (from, start) = (parent * ACROSS + WIDTH, above * DOWN + HEIGHT / 2);
            let middle = from + (x - from) / 2;
            let path = format!("M{from} {start}C{middle} {start} {middle} {y} {x} {y}");
            lines.push(Line { path, run_on: job.spec.rules().run_on.as_str() });
        }
    }
    let workflows = || state.jobs().filter(|job| job.spec.is_workflow());
    page(&Chains {
        workflows: workflows().take(JOBS_MAX).map(|job| Workflow::new(&look, job)).collect(),
        workflow_count: workflows().count(),
        frame: look.frame("chains", "Workflows", "chains".to_owned()),
        width: columns.values().max().map_or(0, |column| column * ACROSS + WIDTH) + 2,
        height: rows.iter().max().map_or(0, |row| row * DOWN) + 2,
        boxes: boxes.collect(),
        lines,
        left_out,
    })
}
