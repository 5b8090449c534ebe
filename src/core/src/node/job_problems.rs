//! Lists the problems of jobs: [`find`]. Those of the cluster are in [`problems`](super::problems).
//!
//! To the [recorded problems](crate::state::run_problems) of ended runs it adds those of runs that
//! wait or still run.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_scheduler::admission::{AdmissionView, Hold};

use crate::id::{JobName, NodeId};
use crate::jobs::execution::{Execution, Outcome};
use crate::jobs::job::Job;
use crate::jobs::run_status::JobStatus;
use crate::node::request::{Member, MemberStatus};
use crate::state::State;
pub use crate::state::run_problems::{JobProblem, Kind};
use crate::time::Wall;

/// How long a due run may wait for a node before that is a problem. A node restarts in less.
const WAITING_AFTER: Duration = Duration::from_secs(10);

/// Returns the problems of all jobs: first those without a recovery, and the newest first.
pub fn find(state: &State, members: &[Member], now: Wall) -> Vec<JobProblem> {
    let alive = Alive::of(members);
    let mut names: BTreeSet<&JobName> = state.jobs_with_problems().collect();
    let open = state.open().filter(|execution| {
        alive.problems_of(execution).next().is_some() || is_unplaced_step(execution, now)
    });
    names.extend(open.map(|execution| &execution.job));
    let least = JobName::least();
    names.extend(state.late_from(&least).chain(state.failing_jobs()).map(|job| &job.spec.name));
    let jobs = names.into_iter().filter_map(|name| state.job(name));
    sorted(jobs.flat_map(|job| collect(state, job, &alive, now)).collect())
}

/// Returns the problems of one job, in the same order. Without `members`, all nodes count as alive.
pub fn of_job(state: &State, job: &Job, members: &[Member], now: Wall) -> Vec<JobProblem> {
    sorted(collect(state, job, &Alive::of(members), now))
}

fn sorted(mut problems: Vec<JobProblem>) -> Vec<JobProblem> {
    problems.sort_by_key(|problem| (problem.recovered_at.is_some(), Reverse(problem.last_at)));
    problems
}

fn collect(state: &State, job: &Job, alive: &Alive, now: Wall) -> Vec<JobProblem> {
    let name = &job.spec.name;
    let mut problems = state.problems_of(name).to_vec();
    if problems.is_empty() {
        let known = by_counters(job).into_iter();
        problems.extend(known.filter_map(|(kind, at)| Some(JobProblem::new(name, kind, at?))));
    }
    // A disabled job cannot recover.
    problems.retain(|it| !it.is_old(now) || (it.recovered_at.is_none() && !job.spec.disabled));
    for execution in state.open_of(job) {
        for kind in alive.problems_of(execution) {
            JobProblem::of(execution, kind, execution.started_at.unwrap_or(execution.due))
                .add_to(&mut problems);
        }
    }
    problems.extend(step_without_node(state, job, now));
    if let Some(first) = job.late.first()
        && !job.late.reason.is_empty()
        && now.saturating_since(first) >= WAITING_AFTER
        && state.pauses().of(&job.spec).is_none()
    {
        JobProblem {
            last_at: job.late.spans.last().map_or(first, |span| span.last),
            count: job.late.count(),
            reason: job.late.reason.clone(),
            ..JobProblem::new(name, Kind::Waiting, first)
        }
        .add_to(&mut problems);
    }
    problems
}

/// Returns whether an execution is a step that has had no node for [`WAITING_AFTER`]. One that
/// waits for the return of its node does not count, as for a job without steps.
fn is_unplaced_step(execution: &Execution, now: Wall) -> bool {
    execution.course.step.is_some()
        && execution.outcome == Outcome::Waiting
        && execution.ready_at() + WAITING_AFTER <= now
}

/// Returns the problem of the oldest step that no node can run.
fn step_without_node(state: &State, job: &Job, now: Wall) -> Option<JobProblem> {
    let mut view = AdmissionView::new(state, now);
    state.open_of(job).filter(|it| is_unplaced_step(it, now)).find_map(|execution| {
        let step = &execution.course.step.as_ref()?.name;
        let hold = view.hold(execution)?;
        matches!(hold, Hold::NoNode { .. } | Hold::Drained(_) | Hold::TooLarge { .. }).then(|| {
            JobProblem {
                execution: Some(execution.run()),
                reason: format!("step {step}: {hold}"),
                ..JobProblem::new(&execution.job, Kind::Waiting, execution.ready_at())
            }
        })
    })
}

/// Returns when a job last had the problems that its counters show. No more is known of runs from
/// before problems were recorded. The counters cannot tell a cancelled run from a failed one.
fn by_counters(job: &Job) -> [(Kind, Option<Wall>); 2] {
    let has_failed = matches!(job.status, JobStatus::Failed | JobStatus::PartiallyFailed);
    [
        (Kind::Failed, job.last_error.filter(|_| has_failed && job.totals.cancelled == 0)),
        (Kind::Missed, job.misses_runs().then(|| job.totals.missed_at)),
    ]
}

/// The nodes that answer; empty if that is not known.
struct Alive(BTreeSet<NodeId>);

impl Alive {
    fn of(members: &[Member]) -> Self {
        let alive = members.iter().filter(|member| member.status == MemberStatus::Alive);
        Self(alive.map(|member| member.id).collect())
    }

    /// Returns the problems of an open execution.
    fn problems_of(&self, execution: &Execution) -> impl Iterator<Item = Kind> + use<> {
        let silent =
            execution.node.as_ref().filter(|it| !self.0.is_empty() && !self.0.contains(&it.id));
        // The restart of a node is no problem of the jobs that wait for it.
        let silent = if execution.awaits_node() { None } else { silent };
        Kind::all_of(execution).chain(silent.map(|_| Kind::NodeSilent))
    }
}
