//! Keeps the steps and settings of an ended run from the team that has got its job since.
//!
//! They would run with the secrets, account and nodes of a team that has never had them. A record
//! does not name its team, so that is read from the audit log.

use cronclave_base::id::LogIndex;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_jobs::history::query::{Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::definitions::Definition;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::Job;
use cronclave_jobs::model::workflow_run::WorkflowRun;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;
use tokio::time::timeout_at;

use crate::error::ApiError;
use crate::{ApiCall, Backend};

/// Checks that the settings of `earlier`, if it has any, may run again.
pub(super) async fn check_settings(
    asked: &ApiCall,
    job: &Job,
    earlier: &Execution,
) -> Result<(), ApiError> {
    if earlier.course.with.is_none() {
        return Ok(());
    }
    let refusal = "the settings of this run cannot be used again: start a new run";
    check(asked, &job.spec.name, earlier.group.claim, refusal).await
}

/// Checks that the steps of the `next` round of a run may run, if they are not those of its job.
pub(super) async fn check_steps(
    asked: &ApiCall,
    job: &Job,
    (run, next): (&Execution, &WorkflowRun),
) -> Result<(), ApiError> {
    let (steps, inherited, _) = job.steps();
    if (&steps, &inherited) == (&next.definition, &next.inherited) {
        return Ok(());
    }
    // The job had these steps after the later one of the two entries.
    let since = run.group.claim.max(LogIndex(next.revision.0));
    let refusal = "the old steps of this run cannot run again: choose the version current";
    check(asked, &job.spec.name, since, refusal).await
}

/// Checks that a job has no team, or the one that it had after the log entry `since`.
async fn check(
    asked: &ApiCall,
    job: &JobName,
    since: LogIndex,
    refusal: &str,
) -> Result<(), ApiError> {
    let whole = asked.whole_state(Consistency::Stale).await?;
    let Some(team) = whole.teams().owner_of(job.as_str()) else { return Ok(()) };
    let why = match had_team(asked, &whole, (job, team), since).await? {
        Some(true) => return Ok(()),
        Some(false) => "the job has moved to another team",
        None => "the audit log no longer shows which team had the job",
    };
    Err(ApiError::Conflict(format!("{why}, so {refusal}")))
}

/// Returns whether a job belonged to `team` after the log entry `since`; `None` if the audit log
/// does not reach back so far.
async fn had_team(
    asked: &ApiCall,
    whole: &State,
    (job, team): (&JobName, &str),
    since: LogIndex,
) -> Result<Option<bool>, ApiError> {
    let (mut name, mut teams) = (job.clone(), whole.teams().clone());
    let mut before =
        Some(ExecutionId { claim: whole.applied().unwrap_or_default(), slot: u32::MAX });
    while before.is_some() {
        let select = Select::Deeds { of: Subject::Anything, before, limit: DEEDS_PAGE_MAX };
        let (job, consistency) = (JobName::least(), Consistency::Stale);
        // The role of the caller must not filter the entries.
        let reply = asked.api.backend.request(Request::Executions { job, select, consistency });
        let Ok(Reply::Executions(page)) = timeout_at(ApiCall::deadline(), reply).await else {
            return Err(ApiError::Conflict("the audit log cannot be read: try again".to_owned()));
        };
        for entry in &page.deeds {
            if entry.id.claim <= since {
                return Ok(Some(teams.owner_of(name.as_str()) == Some(team)));
            }
            let setting = entry.setting.as_ref().map(|it| &it.definition);
            if let Some(Definition::Team(changed, old)) = setting {
                teams = teams.with(changed, old.as_ref());
            } else if entry.job.as_ref() == Some(&name) {
                name = entry.renamed_from().unwrap_or(name);
            }
        }
        before = page.deeds.last().map(|it| it.id);
    }
    Ok(None)
}
