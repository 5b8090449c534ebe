//! The page of a node: its load, its runs, and what happens if it is switched off.

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::problems::Voters;
use cronclave_core::node::request::{Member, MemberStatus, Reply, Request};
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::{Job, JobSpec};
use cronclave_jobs::model::options::CatchUp;
use cronclave_process::machine_usage;
use cronclave_process::machine_usage::Usage;
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::JobView;

use super::cluster::Shown;
use super::formatting::{Duration, Moment, Run, counted, link};
use super::{Frame, Look, aside, history, page};
use crate::ApiCall;
use crate::api::cluster::member_work::shows_load;
use crate::error::ApiError;

/// Maximum number of rows in each list.
const ROWS: usize = 30;

#[derive(Template)]
#[template(path = "node.html")]
struct Node {
    frame: Frame,
    node: Shown,
    usage: Option<Usage>,
    /// Whether the user may see the load of the node.
    shows_usage: bool,
    /// The effect on the quorum if the node is switched off.
    quorum: Option<&'static str>,
    /// The open executions, each with what happens to it if the node dies.
    running: Vec<(Run, &'static str)>,
    runs: Vec<Run>,
    /// The jobs that no other live node can run, by their next run.
    only: Vec<Only>,
    only_count: usize,
    /// The number of jobs that other live nodes can run too.
    shared: Option<String>,
}

impl Node {
    fn gib(bytes: &u64) -> String {
        format!("{:.1}", *bytes as f64 / f64::from(1_u32 << 30))
    }
}

struct Only {
    job: String,
    link: String,
    next: Option<Moment>,
    effect: String,
}

impl Only {
    fn new(state: &State, job: &Job, next: Option<Wall>) -> Self {
        let rules = job.spec.rules();
        let misfire = rules.misfire.or(state.misfire());
        let effect = match rules.node_wait.into_iter().chain(misfire.grace).min() {
            _ if next.is_none() && !job.spec.is_child() => "Cannot be started".to_owned(),
            _ if misfire.policy == Some(CatchUp::None) => "Runs are missed".to_owned(),
            Some(wait) => format!("Runs wait for up to {}, then are missed", Duration(wait)),
            None => "Runs wait (by default for 1 hour), then are missed".to_owned(),
        };
        let name = &job.spec.name;
        Self { job: name.to_string(), link: link(name), next: next.map(Moment), effect }
    }
}

/// Returns what happens to an execution if its node dies.
fn if_lost(state: &State, execution: &Execution) -> &'static str {
    let job = state.job_of(execution);
    let spec = job.as_ref().map(|job| &job.spec);
    match spec.is_some_and(|it| execution.attempt <= it.retries && !it.rules().retry.never_lost) {
        true => "Lost, then retried",
        false => "Lost, without a retry",
    }
}

fn node(look: &Look, member: &Member, usage: Option<Usage>, runs: Vec<Run>) -> Node {
    let (state, node) = (&look.view.state, Shown::new(look, member));
    let is_other = |other: &&Member| other.id != member.id && other.takes_runs();
    let others: Vec<&Member> = look.members.iter().filter(is_other).collect();
    let (mut shared, mut only) = (0, Vec::new());
    for job in state.jobs().filter(|job| !job.spec.disabled) {
        let steps = job.spec.rules().steps.all().iter().filter(|step| step.needs_node());
        let steps: Vec<JobSpec> = steps.map(|step| job.spec.of_step(step)).collect();
        let all = steps.iter().chain((!job.spec.is_workflow()).then_some(&*job.spec));
        let here = all.filter(|spec| member.suits(spec));
        // One step that needs this node makes the whole job depend on it.
        match here.map(|spec| others.iter().any(|other| other.suits(spec))).min() {
            Some(true) => shared += 1,
            Some(false) => only.push((JobView::next_of(job, state, look.now), job)),
            None => {}
        }
    }
    only.sort_by_key(|(next, _)| (next.is_none(), *next));
    let open = state.live().filter(|row| row.node.as_ref().is_some_and(|it| it.id == member.id));
    let quorum = match Voters::of(&look.status).spare() {
        None | Some(0) => "The cluster has no quorum without it: no job starts on any node.",
        Some(_) if node.leads => "The cluster keeps its quorum, and elects another leader.",
        Some(_) => "The cluster keeps its quorum.",
    };
    Node {
        frame: look.frame("cluster", &node.name, format!("nodes/{}", node.path)),
        quorum: (node.votes && member.status == MemberStatus::Alive).then_some(quorum),
        running: open
            .take(ROWS)
            .map(|execution| (look.run(execution), if_lost(state, execution)))
            .collect(),
        only_count: only.len(),
        only: only.iter().take(ROWS).map(|(next, job)| Only::new(state, job, *next)).collect(),
        shared: (shared > 0).then(|| counted(shared, "job")),
        shows_usage: shows_load(&look.role, member),
        node,
        usage,
        runs,
    }
}

pub(super) async fn show(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let Path(name) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    let look = Look::at(&asked).await?;
    // A node that got a new disk is listed twice for a while.
    let named = look.members.iter().filter(|member| member.name.as_str() == name);
    let member = named.max_by_key(|member| member.status == MemberStatus::Alive).cloned();
    let member =
        member.ok_or_else(|| ApiError::NotFound(format!("node {name:?} is not in the cluster")))?;
    let rows = history::on_node(&asked, &look.view.state, member.id, ROWS as u64).await;
    let request = Request::Output { node: member.id, question: machine_usage::QUESTION };
    let mut usage = None;
    if shows_load(&look.role, &member)
        && let Ok(Reply::Output(answer)) = asked.ask(ApiCall::deadline(), request).await
    {
        usage = Usage::read(&answer);
    }
    let runs = rows.iter().map(|row| look.run(row)).collect();
    aside(move || page(&node(&look, &member, usage, runs))).await
}
