//! The page with the jobs that have steps, and the graph of the jobs that run after, run or wait
//! for each other.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::response::Response;
use cronclave_jobs::model::job::Job;
use cronclave_schedule::id::JobName;

use super::formatting::{counted, link};
use super::graph::{Graph, Label, Node, NodeKind, WHOLE};
use super::{Frame, Look, aside, page};
use crate::ApiCall;
use crate::error::ApiError;

/// Maximum number of jobs in the graph, and in the list of jobs with steps.
const JOBS_MAX: usize = 400;

#[derive(Template)]
#[template(path = "workflows.html")]
struct Workflows {
    frame: Frame,
    graph: Graph,
    left_out: usize,
    workflows: Vec<Workflow>,
    workflow_count: usize,
}

/// A job with steps.
struct Workflow {
    name: String,
    link: String,
    steps: usize,
    state_label: &'static str,
    /// The name and the URL of each job that its steps run, and of each that they wait for.
    linked: [BTreeMap<String, String>; 2],
}

impl Workflow {
    fn new(look: &Look, job: &Job) -> Self {
        let (name, steps) = (&job.spec.name, &job.spec.rules().steps);
        let linked = [true, false].map(|is_call| {
            let links = steps.links().filter(|it| it.is_call == is_call);
            links.map(|it| (it.job.to_string(), link(&it.job))).collect()
        });
        let (steps, state_label) = (steps.all().len(), look.state_label(job));
        Self { name: name.to_string(), link: link(name), steps, state_label, linked }
    }
}

/// For each job, the positions of the jobs before it, with the classes of their lines.
struct Lines(Vec<Vec<(usize, &'static str)>>);

impl Lines {
    fn of(jobs: &[&Job]) -> Self {
        let places: BTreeMap<&JobName, usize> =
            jobs.iter().enumerate().map(|(at, job)| (&job.spec.name, at)).collect();
        // Parent jobs are never circular.
        let parents = jobs.iter().map(|job| {
            let rules = job.spec.rules();
            let parents = rules.parents.iter().filter_map(|name| places.get(name));
            parents.map(|at| (*at, rules.run_on.as_str())).collect()
        });
        let mut lines = Self(parents.collect());
        for (own, job) in jobs.iter().enumerate() {
            for link in job.spec.rules().steps.links() {
                match places.get(&link.job) {
                    Some(other) if link.is_call => lines.add(own, *other, "call"),
                    Some(other) => lines.add(*other, own, "wait"),
                    None => {}
                }
            }
        }
        lines
    }

    /// Adds a line, unless it is there or would close a cycle, as waits for earlier days can.
    fn add(&mut self, from: usize, to: usize, class: &'static str) {
        if self.0[to].contains(&(from, class)) {
            return;
        }
        let (mut open, mut seen) = (vec![from], BTreeSet::from([from]));
        while let Some(at) = open.pop() {
            open.extend(self.0[at].iter().map(|it| it.0).filter(|it| seen.insert(*it)));
        }
        if !seen.contains(&to) {
            self.0[to].push((from, class));
        }
    }
}

fn node(look: &Look, job: &Job, parents: Vec<(usize, &'static str)>) -> Node {
    let (name, state_label) = (&job.spec.name, look.state_label(job));
    let class = match state_label {
        "succeeded" | "running" | "failed" | "waiting" => state_label,
        "partly failed" | "missed" | "node down" => "failed",
        "paused" => "waiting",
        _ => "pending",
    };
    let text = match job.spec.rules().steps.all().len() {
        0 => state_label.to_owned(),
        steps => format!("{state_label}, {}", counted(steps as u64, "step")),
    };
    let label = Label { link: Some(link(name)), opens: None, is_chosen: false, class, text };
    let (name, kind) = (name.to_string(), NodeKind::Plain);
    Node { name, kind, note: String::new(), is_fan_out: false, parents, label }
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let look = Look::at(&asked).await?;
    aside(move || {
        let state = &look.view.state;
        let is_linked = |job: &&Job| {
            job.spec.is_child()
                || state.children_of(&job.spec.name).next().is_some()
                || job.spec.rules().steps.links().next().is_some()
                || state.jobs_linking(&job.spec.name).next().is_some()
        };
        let mut jobs: Vec<&Job> = state.jobs().map(|job| &**job).filter(is_linked).collect();
        let left_out = jobs.len().saturating_sub(JOBS_MAX);
        jobs.truncate(JOBS_MAX);
        let nodes = jobs.iter().zip(Lines::of(&jobs).0).map(|(job, it)| node(&look, job, it));
        let workflows = || state.jobs().filter(|job| job.spec.is_workflow());
        page(&Workflows {
            workflows: workflows().take(JOBS_MAX).map(|job| Workflow::new(&look, job)).collect(),
            workflow_count: workflows().count(),
            frame: look.frame("workflows", "Workflows", "workflows".to_owned()),
            graph: Graph::new("job", nodes.collect(), WHOLE),
            left_out,
        })
    })
    .await
}
