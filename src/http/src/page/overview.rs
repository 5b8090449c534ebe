//! The start page: problems, approvals, nodes, running and waiting jobs, and upcoming runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration as Span;

use askama::Template;
use axum::response::Response;
use cronclave_core::node::problems::{Problem, Severity, Voters};
use cronclave_core::node::request::{Member, MemberStatus, RaftRole};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::workflow_run::StepStatus;
use cronclave_scheduler::admission::AdmissionView;

use super::approvals::Approvals;
use super::backfill_progress::Progress;
use super::cluster::Shown;
use super::formatting::{Duration, Moment, Run, counted, link};
use super::history::{self, Usual};
use super::job_problem::{Trouble, acknowledged};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::api::cluster::problem_groups::{self, Group};
use crate::error::ApiError;

/// Maximum number of running and of waiting executions that are shown, longest first.
const RUNNING_MAX: usize = 30;

/// Maximum number of active steps that are named beside a run.
const STEPS_MAX: usize = 3;

/// Maximum number of problems of jobs that are shown, at first and on request.
const PROBLEMS: usize = 20;
const PROBLEMS_MAX: usize = 500;

/// Maximum number of nodes that are shown: failed ones first, then servers.
const NODES_MAX: usize = 8;

/// Maximum number of upcoming runs that are shown.
const DUE_MAX: usize = 10;

/// The time for which upcoming runs are shown.
const AHEAD: Span = Span::from_secs(86_400);

#[derive(Template)]
#[template(path = "now.html")]
struct Now<'a> {
    frame: Frame,
    /// The number of jobs, if there are any.
    jobs: Option<String>,
    /// The title of the worst problem of the cluster, if it is critical.
    headline: Option<&'static str>,
    /// The critical problems of the cluster, each with its acknowledgement. Only these come before
    /// the failures of jobs.
    problems: Vec<(&'a Problem, Option<String>)>,
    troubles: Vec<Trouble>,
    /// The warnings and notices about the cluster.
    warnings: Vec<(&'a Problem, Option<String>)>,
    /// The problems of the cluster and of jobs that are acknowledged.
    known_problems: Vec<(&'a Problem, Option<String>)>,
    known: Vec<Trouble>,
    recovered: Vec<Trouble>,
    /// The problems of jobs that work again, while the work of a scheduled time is undone.
    undone: Vec<Trouble>,
    /// Number of problems of jobs that are not shown.
    left_out: usize,
    is_long: bool,
    approvals: Approvals,
    backfills: Vec<Progress>,
    voters: Voters,
    missing: Vec<String>,
    spare: Option<usize>,
    nodes: Vec<Shown>,
    node_count: usize,
    running: Vec<Running>,
    running_count: usize,
    waiting: Vec<Run>,
    has_more_waiting: bool,
    due: Vec<Due>,
}

struct Running {
    run: Run,
    /// The active steps of a workflow, in words.
    steps: String,
    /// The usual duration, and the elapsed time as a percentage of it.
    usual: Option<(Duration, u128)>,
}

struct Due {
    job: String,
    link: String,
    at: Moment,
    is_paused: bool,
}

/// Returns the names of the first active steps of a run.
fn active_steps(execution: &Execution) -> String {
    let steps = execution.course.workflow.iter().flat_map(|run| run.iter());
    let mut active = steps.filter(|(_, progress)| progress.status == StepStatus::Active);
    let mut names: Vec<&str> = active.by_ref().take(STEPS_MAX).map(|it| &*it.0.name).collect();
    names.extend(active.next().map(|_| "and others"));
    names.join(", ")
}

/// Returns a row for each group of problems. The first ones say how many runs have failed.
async fn troubles(asked: &ApiCall, look: &Look, groups: &[Group<'_>]) -> Vec<Trouble> {
    let mut all = Vec::from_iter(groups.iter().map(|it| Trouble::of_group(&look.view.state, it)));
    for trouble in all.iter_mut().take(PROBLEMS) {
        trouble.count_runs(asked).await;
    }
    all
}

/// Returns the runs that have been running longest, and the number of all.
async fn running(asked: &ApiCall, look: &Look) -> (Vec<Running>, usize) {
    let open = look.view.state.live().filter(|execution| execution.outcome == Outcome::Running);
    let mut open: Vec<&Arc<Execution>> =
        open.filter(|execution| execution.course.step.is_none()).collect();
    open.sort_by_key(|execution| (execution.started_at, execution.id));
    let (mut usual, mut running) = (BTreeMap::new(), Vec::new());
    for execution in &open[..open.len().min(RUNNING_MAX)] {
        if !usual.contains_key(&execution.job) {
            let rows = history::newest(asked, &execution.job, history::SAMPLE).await;
            usual.insert(&execution.job, Usual::of(&rows));
        }
        let run = look.run(execution);
        let both = usual[&execution.job].zip(run.lasted);
        let usual = both.map(|(usual, lasted)| (usual.median, lasted.percent_of(usual.median)));
        running.push(Running { run, steps: active_steps(execution), usual });
    }
    (running, open.len())
}

/// Returns the next scheduled times.
fn due_soon(look: &Look) -> Vec<Due> {
    let state = &look.view.state;
    // Scheduled times up to the job's cursor are already processed. Their entries only trigger the
    // search for the next time.
    let due = state.due_until(look.now + AHEAD).filter_map(|(at, name)| {
        let job = state.job(name).filter(|job| at > job.cursor)?;
        let is_paused = state.pauses().at(&job.spec, at).is_some();
        Some(Due { link: link(name), job: name.to_string(), at: Moment(at), is_paused })
    });
    due.take(DUE_MAX).collect()
}

pub(super) async fn show(asked: ApiCall) -> Result<Response, ApiError> {
    let is_long = asked.params.flag("problems");
    let look = Look::at(&asked).await?;
    let (state, voters) = (&look.view.state, Voters::of(&look.status));

    let (running, running_count) = running(&asked, &look).await;
    let mut admission = AdmissionView::new(state, look.now);
    let mut waiting =
        state.open().filter(|row| !row.is_approval() && admission.hold(row).is_some());

    let mut nodes: Vec<&Member> =
        look.members.iter().filter(|node| node.status != MemberStatus::Left).collect();
    nodes.sort_by_key(|node| (node.status == MemberStatus::Alive, node.raft == RaftRole::None));
    let groups = problem_groups::of_jobs(state, &look.problems.jobs, look.now);
    let shown = if is_long { PROBLEMS_MAX } else { PROBLEMS };
    let all = troubles(&asked, &look, &groups[..groups.len().min(shown)]).await;
    let mut problems = look.problems.cluster.clone();
    let has_note = |it: &Problem| state.acknowledgement(None, it.name, look.now).is_some();
    let headline = problem_groups::of_cluster(&mut problems, has_note);
    let (recovered, troubles): (_, Vec<_>) = all.into_iter().partition(|it| it.recovered.is_some());
    let (undone, recovered) = recovered.into_iter().partition(|it| it.arrears.count > 0);
    let (known, troubles) = troubles.into_iter().partition(|it| it.note.is_some());
    let note = |it: &Problem| state.acknowledgement(None, it.name, look.now);
    let noted = problems.iter().map(|it| (it, note(it).map(|note| acknowledged(note))));
    // An outage stays on top, also if somebody knows of it.
    let is_headline = |it: &Problem| headline.is_some() && it.name == problems[0].name;
    let (known_problems, unknown): (Vec<_>, _) =
        noted.partition(|(it, note)| note.is_some() && !is_headline(it));
    let is_urgent = |it: &Problem| it.severity == Severity::Critical || is_headline(it);
    let (urgent, warnings) = unknown.into_iter().partition(|(it, _)| is_urgent(it));
    // The problems include all notices, with a remedy for each.
    let mut frame = Frame { notices: Vec::new(), ..look.frame("now", "Overview", String::new()) };
    if frame.leader.is_none() {
        // Nothing stands above an outage, and no pause can be ended in it.
        (frame.pauses, frame.more_pauses) = (Vec::new(), 0);
    }
    page(&Now {
        frame,
        jobs: (state.job_count() > 0).then(|| counted(state.job_count() as u64, "job")),
        headline,
        problems: urgent,
        troubles,
        warnings,
        known_problems,
        known,
        recovered,
        undone,
        left_out: groups.len().saturating_sub(shown),
        is_long,
        approvals: Approvals::among(&look, state.open()),
        backfills: Progress::all_active(state, RUNNING_MAX),
        voters,
        missing: look.status.observed.silent.iter().map(ToString::to_string).collect(),
        spare: voters.spare(),
        node_count: nodes.len(),
        nodes: nodes.iter().take(NODES_MAX).map(|node| Shown::new(&look, node)).collect(),
        running,
        running_count,
        waiting: waiting.by_ref().take(RUNNING_MAX).map(|row| look.run(row)).collect(),
        has_more_waiting: waiting.next().is_some(),
        due: due_soon(&look),
    })
}
