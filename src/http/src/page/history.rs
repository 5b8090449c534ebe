//! Reads the execution history of this server for pages. If it cannot be read, a page shows no runs
//! instead of an error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration as Span;

use cronclave_base::id::NodeId;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_history::store::PAGE_ROWS_MAX;
use cronclave_jobs::history::query::{Page, Period, Select};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;

use super::formatting::Duration;
use crate::{ANSWER_TIMEOUT, ApiCall};

/// Number of executions from which the usual duration of a job is calculated.
pub(super) const SAMPLE: u64 = 50;

/// Maximum number of executions that are read from the end of a run with steps. Its page is
/// updated every few seconds.
const LAST_STEPS_MAX: u64 = 2 * PAGE_ROWS_MAX;

async fn read(asked: &ApiCall, job: JobName, select: Select) -> Page {
    // A page makes many reads. With a disk that hangs, their timeouts must not add up.
    if asked.api.now().saturating_since(asked.begun) > 2 * ANSWER_TIMEOUT {
        return Page::default();
    }
    let request = Request::Executions { job, select, consistency: Consistency::Stale };
    match asked.ask(ApiCall::deadline(), request).await {
        Ok(Reply::Executions(page)) => *page,
        Ok(_) | Err(_) => Page::default(),
    }
}

/// Returns the newest executions of a job, without their output and without those of steps.
pub(super) async fn newest(asked: &ApiCall, job: &JobName, limit: u64) -> Vec<Arc<Execution>> {
    read(asked, job.clone(), Select::WithoutSteps { skip: 0, limit }).await.rows
}

/// Returns an execution with its output.
pub(super) async fn one(asked: &ApiCall, job: &JobName, id: ExecutionId) -> Option<Arc<Execution>> {
    read(asked, job.clone(), Select::One(id)).await.rows.pop()
}

/// Returns the executions of the steps of a run, oldest first, without their output. Of a large run
/// it returns the first page and the last ones.
pub(super) async fn steps(asked: &ApiCall, job: &JobName, run: ExecutionId) -> Page {
    let select = |skip| Select::StepsOf { run, skip, limit: PAGE_ROWS_MAX };
    let mut found = read(asked, job.clone(), select(0)).await;
    let rest = found.total.saturating_sub(LAST_STEPS_MAX).max(PAGE_ROWS_MAX)..found.total;
    for skip in rest.step_by(PAGE_ROWS_MAX as usize) {
        found.rows.extend(read(asked, job.clone(), select(skip)).await.rows);
    }
    found
}

/// Returns the newest executions of a job. It reads more of them until `is_enough` holds.
pub(super) async fn newest_until(
    asked: &ApiCall,
    job: &JobName,
    is_enough: impl Fn(&[Arc<Execution>]) -> bool,
) -> Vec<Arc<Execution>> {
    for limit in [25, 150] {
        let rows = newest(asked, job, limit).await;
        if (rows.len() as u64) < limit || is_enough(&rows) {
            return rows;
        }
    }
    newest(asked, job, PAGE_ROWS_MAX).await
}

/// Reads executions of the caller's teams. Those of other teams take no places in the pages.
async fn of_teams(asked: &ApiCall, select: Select) -> Page {
    let prefixes = asked.caller.role.teams.iter().flat_map(|team| &team.prefixes);
    let prefixes: Vec<JobName> = prefixes.filter_map(|it| JobName::new(it).ok()).collect();
    let mut all = Page::default();
    for prefix in prefixes {
        let mut page = read(asked, prefix, select).await;
        all.rows.append(&mut page.rows);
        all.total += page.total;
    }
    all.rows.sort_by_key(|execution| execution.finished_at.unwrap_or(execution.claimed_at));
    all
}

/// Reads the first `limit` executions of a period, and counts all.
async fn of_period(asked: &ApiCall, state: &State, period: Period, limit: u64) -> Page {
    if !asked.caller.role.is_of_teams() {
        return of_all_jobs(asked, state, limit, |limit| Select::During { period, limit }).await;
    }
    let mut page = of_teams(asked, Select::DuringByPrefix { period, limit }).await;
    page.rows.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    page
}

/// Reads executions of all jobs, and leaves out those of jobs outside of the caller's role.
async fn of_all_jobs(
    asked: &ApiCall,
    state: &State,
    limit: u64,
    select: impl Fn(u64) -> Select,
) -> Page {
    if !asked.caller.role.is_narrow() {
        return read(asked, JobName::least(), select(limit)).await;
    }
    let mut page = read(asked, JobName::least(), select(PAGE_ROWS_MAX)).await;
    page.rows.retain(|row| state.job(&row.job).is_some());
    page.total = page.rows.len() as u64;
    page.rows.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    page
}

/// Returns the ended executions that ran at any time from `from` to `to`.
pub(super) async fn during(asked: &ApiCall, state: &State, from: Wall, to: Wall) -> Page {
    let period = Period { from, to, has_later_ends: true };
    of_period(asked, state, period, PAGE_ROWS_MAX).await
}

/// Returns the number of executions that ended from `from` to `to`.
pub(super) async fn ended(asked: &ApiCall, state: &State, from: Wall, to: Wall) -> u64 {
    let period = Period { from, to, has_later_ends: false };
    of_period(asked, state, period, 0).await.total
}

/// Returns the executions that ended last on a node.
pub(super) async fn on_node(
    asked: &ApiCall,
    state: &State,
    node: NodeId,
    limit: u64,
) -> Vec<Arc<Execution>> {
    if asked.caller.role.is_of_teams() {
        let rows = of_teams(asked, Select::OnNodeByPrefix { node, limit }).await.rows;
        return rows.into_iter().rev().take(usize::try_from(limit).unwrap_or(usize::MAX)).collect();
    }
    of_all_jobs(asked, state, limit, |limit| Select::OnNode { node, limit }).await.rows
}

/// Returns one execution for each run, oldest first: the worst of the last attempts on its nodes.
pub(super) fn runs(rows: &[Arc<Execution>]) -> Vec<&Execution> {
    let retried: Vec<ExecutionId> =
        rows.iter().filter_map(|execution| execution.course.after).collect();
    let mut runs: BTreeMap<ExecutionId, &Execution> = BTreeMap::new();
    // An attempt that was lost and retried can still have succeeded.
    let counts = |row: &&Arc<Execution>| {
        row.outcome == Outcome::Succeeded || !(retried.contains(&row.id) || row.is_spare())
    };
    for execution in rows.iter().filter(counts) {
        let worst = runs.entry(execution.group).or_insert(execution);
        if weight(execution.outcome) > weight(worst.outcome) {
            *worst = execution;
        }
    }
    runs.into_values().collect()
}

/// Returns which outcome is shown where several share one mark: that with the highest number.
pub(super) fn weight(outcome: Outcome) -> u8 {
    match outcome {
        Outcome::Skipped => 0,
        Outcome::Succeeded => 1,
        Outcome::Cancelled => 2,
        Outcome::Waiting | Outcome::Claimed | Outcome::Running => 3,
        Outcome::Missed => 4,
        Outcome::Lost | Outcome::Failed => 5,
    }
}

/// The usual duration of a job: the 10th, 50th and 90th percentile of its successful executions.
#[derive(Clone, Copy)]
pub(super) struct Usual {
    pub(super) low: Duration,
    pub(super) median: Duration,
    pub(super) high: Duration,
}

impl Usual {
    /// Returns `None` if none of the executions has succeeded.
    pub(super) fn of<'a>(rows: impl IntoIterator<Item = &'a Arc<Execution>>) -> Option<Self> {
        let mut lasted: Vec<Span> = rows
            .into_iter()
            .filter(|execution| execution.outcome == Outcome::Succeeded)
            .filter_map(|execution| {
                Some(execution.finished_at?.saturating_since(execution.started_at?))
            })
            .take(SAMPLE as usize)
            .collect();
        lasted.sort_unstable();
        let at = |percent: usize| lasted.get(lasted.len() * percent / 100).copied().map(Duration);
        Some(Self { low: at(10)?, median: at(50)?, high: at(90)? })
    }
}
