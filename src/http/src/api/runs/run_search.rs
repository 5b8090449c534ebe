//! Searches the history for the ended executions of all jobs in a period: [`search`].
//!
//! **Invariants**
//! - A search reads a bounded part of the history, from the end of the period backwards.
//! - Its counts are exact from [`Found::searched_since`] on, and include nothing older.
//! - It finds only executions of the jobs in the caller's view of the state.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_core::node::job_problems::JobProblem;
use cronclave_core::node::request::{Consistency, Member, Reply, Request, RequestError};
use cronclave_jobs::history::query::{Page, Select};
use cronclave_jobs::model::execution::{Execution, Outcome};
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::wildcard::matches;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;

use super::run_filter::RunFilter;
use super::run_tally::{Entry, Tally, end_of};
use crate::api::cluster::problem_groups;
use crate::error::ApiError;
use crate::{ApiCall, mismatch};

/// Maximum number of full pages that a search reads. Writes to the history wait for each.
const PAGES_MAX: usize = 40;

/// Time after which a search reads no further page. As long again is left for outputs.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// Maximum number of outputs that are read for their error lines. Each can have 256 kB.
const OUTPUTS_MAX: usize = 50;

/// Number of jobs with the most runs, and of those with the shortest intervals, whose histories are
/// checked for deleted executions.
const CHECKED_MAX: usize = 16;

/// Maximum number of jobs that a warning names.
const NAMES_MAX: usize = 3;

/// Maximum length of an error line in bytes, as in the list of problems.
const LINE_LEN_MAX: usize = 240;

/// The result of a search.
pub(crate) struct Found {
    pub(crate) tally: Tally,
    /// The start of the period, or a later time if the search has reached its limit.
    pub(crate) searched_since: Wall,
    /// Other reasons for which executions may be missing.
    pub(crate) warnings: Vec<String>,
}

impl Found {
    /// Returns the newest executions, or with `is_by_job` one for each job. `problems` are the
    /// present ones of the jobs.
    pub(crate) fn entries(
        &self,
        is_by_job: bool,
        (state, problems): (&State, &[JobProblem]),
        now: Wall,
    ) -> Vec<&Entry> {
        if !is_by_job {
            return self.tally.newest.iter().collect();
        }
        let groups = problem_groups::of_jobs(state, problems, now);
        let groups = groups.iter().filter(|group| group.members().len() > 1);
        self.tally.by_job(&groups.flat_map(|group| group.jobs()).cloned().collect())
    }
}

async fn read(asked: &ApiCall, job: &JobName, select: Select) -> Result<Page, ApiError> {
    // The history of this server is at least as new as the state that it has returned.
    let request = Request::Executions { job: job.clone(), select, consistency: Consistency::Stale };
    match asked.ask(ApiCall::deadline(), request).await {
        Ok(Reply::Executions(page)) => Ok(*page),
        Ok(reply) => Err(mismatch(&reply)),
        // It was deleted meanwhile.
        Err(RequestError::JobNotFound(_)) => Ok(Page::default()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the prefixes of the names of all jobs that can match, of which none includes another.
/// Without any, the executions of all jobs have to be read.
fn prefixes(asked: &ApiCall, filter: &RunFilter, jobs: &[&Job]) -> Vec<JobName> {
    if let (Some(_), [job]) = (filter.only_job(), jobs) {
        return vec![job.spec.name.clone()];
    }
    let all = asked.caller.role.teams.iter().flat_map(|team| &team.prefixes);
    let all: BTreeSet<JobName> = all.filter_map(|it| JobName::new(it).ok()).collect();
    let mut all = Vec::from_iter(all);
    all.dedup_by(|later, earlier| later.as_str().starts_with(earlier.as_str()));
    all
}

/// Adds the executions that match `filter` to `tally`.
pub(crate) async fn search(
    asked: &ApiCall,
    (state, members): (&State, &[Member]),
    filter: &RunFilter,
    mut tally: Tally,
) -> Result<Found, ApiError> {
    let jobs: Vec<&Job> =
        state.jobs().map(|it| &**it).filter(|it| filter.has_job(&it.spec)).collect();
    let mut warnings = unknown_names(state, filter);
    warnings.extend(deleted(asked, &jobs, filter.since).await?);
    let (begun, prefixes) = (asked.api.now(), prefixes(asked, filter, &jobs));
    let is_by_prefix = !prefixes.is_empty();
    let prefixes = if is_by_prefix { prefixes } else { vec![JobName::least()] };
    let skips_successes = !filter.outcomes.contains(&Outcome::Succeeded);
    // The end of the part of the period that is still to be read, for each prefix.
    let ends = prefixes.into_iter().filter(|_| !jobs.is_empty()).map(|it| (filter.until, it));
    let mut ends: BTreeSet<(Wall, JobName)> = ends.collect();
    let (mut waiting, mut pages) = (Vec::<Arc<Execution>>::new(), 0);
    let mut searched_since = filter.since;
    while let Some((to, prefix)) = ends.pop_last() {
        let is_late = asked.api.now().saturating_since(begun) >= SEARCH_TIME_MAX;
        if to < filter.until && (pages >= PAGES_MAX || is_late) {
            break;
        }
        let select = Select::Latest { from: filter.since, to, is_by_prefix, skips_successes };
        let Page { rows, scan, .. } = read(asked, &prefix, select).await?;
        pages += usize::from(scan.next_to.is_some());
        ends.extend(scan.next_to.map(|to| (to, prefix)));
        searched_since = ends.last().map_or(filter.since, |(to, _)| *to);
        let has_job = |execution: &Execution| {
            state.job(&execution.job).is_some_and(|it| filter.has_job(&it.spec))
        };
        for mut execution in rows
            .into_iter()
            .filter(|execution| filter.has_execution(execution) && has_job(execution))
        {
            // The progress of steps can be large.
            Arc::make_mut(&mut execution).course.workflow = None;
            waiting.push(execution);
        }
        waiting.sort_by_key(|execution| Reverse((end_of(execution), execution.id)));
        let ready = waiting.partition_point(|execution| end_of(execution) >= searched_since);
        waiting.drain(..ready).for_each(|execution| tally.add(execution));
    }
    let is_known = |node: &&String| members.iter().any(|it| it.name.as_str() == *node);
    let node = filter.node.as_ref().filter(|node| tally.records == 0 && !is_known(node));
    warnings.extend(node.map(|node| format!("no node has the name {node:?}")));
    Ok(Found { tally, searched_since, warnings })
}

/// Returns a warning for each name and label in `filter` that no job has.
fn unknown_names(state: &State, filter: &RunFilter) -> Vec<String> {
    let is_name = |name: &str| state.jobs().any(|job| matches(name, job.spec.name.as_str()));
    let is_label = |label: &str| state.jobs().any(|job| job.spec.has_label(label));
    let names = filter.jobs.iter().filter(|name| !is_name(name));
    let labels = filter.labels.iter().filter(|label| !is_label(label));
    let labels = labels.map(|label| format!("no job has the label {label:?}"));
    names.map(|name| format!("no job matches {name:?}")).chain(labels).collect()
}

/// Returns a warning if the limits of the history have deleted executions of `jobs` after `since`.
/// The limit for one job is reached first by those that run most often, so only these are checked.
async fn deleted(asked: &ApiCall, jobs: &[&Job], since: Wall) -> Result<Option<String>, ApiError> {
    let first_by = |key: fn(&Job) -> Option<Duration>| {
        let mut all: Vec<_> =
            jobs.iter().filter_map(|it| Some((key(it)?, &it.spec.name))).collect();
        all.sort_unstable();
        all.into_iter().take(CHECKED_MAX).map(|(_, name)| name)
    };
    let by_count = first_by(|job| {
        let count = job.success_count.saturating_add(job.error_count);
        Some(Duration::from_secs(u64::MAX - count))
    });
    let by_interval =
        first_by(|job| Some(job.next?.saturating_since(job.last_success.max(job.last_error)?)));
    let checked: BTreeSet<&JobName> = by_count.chain(by_interval).collect();
    // No execution comes after this one, so the query reads none.
    let after = Some(ExecutionId { claim: LogIndex(u64::MAX), slot: 0 });
    let mut cut = Vec::new();
    for job in &checked {
        let page = read(asked, job, Select::Scheduled { from: since, to: since, after }).await?;
        cut.extend(page.scan.complete_from.filter(|at| *at > since).map(|at| (at, job.as_str())));
    }
    cut.sort_unstable_by_key(|it| Reverse(*it));
    let Some((latest, _)) = cut.first() else { return Ok(None) };
    let names = Vec::from_iter(cut.iter().take(NAMES_MAX).map(|it| it.1)).join(", ");
    Ok(Some(format!(
        "executions of {names}{} from before {} are not all counted, because the history has \
         deleted them (settings history-rows-per-job, history-age, history-bytes)",
        if cut.len() > NAMES_MAX { " and other jobs" } else { "" },
        Wall::from_secs(latest.as_secs() + 1),
    )))
}

/// Returns for each failed execution the line of its output that says why. It is `None` for other
/// outcomes, and if the output was not read.
pub(crate) async fn error_lines(
    asked: &ApiCall,
    state: &State,
    entries: &[&Entry],
) -> Vec<Option<String>> {
    let (mut lines, mut left) = (Vec::new(), OUTPUTS_MAX);
    for Entry { row, .. } in entries.iter().copied() {
        let known = state.problems_of(&row.job).iter().find(|it| it.execution == Some(row.id));
        let is_late = asked.api.now().saturating_since(asked.begun) >= 2 * SEARCH_TIME_MAX;
        lines.push(match known {
            _ if row.outcome != Outcome::Failed => None,
            Some(problem) => Some(problem_groups::line(problem).to_owned()),
            None if left == 0 || is_late => None,
            None => {
                left -= 1;
                let page = read(asked, &row.job, Select::One(row.id)).await.unwrap_or_default();
                page.rows.first().map(|whole| line_of(whole))
            }
        });
    }
    lines
}

fn line_of(execution: &Execution) -> String {
    let line =
        Some(execution.error_line()).filter(|line| *line != execution.reason).unwrap_or_default();
    line[..line.floor_char_boundary(LINE_LEN_MAX)].to_owned()
}
