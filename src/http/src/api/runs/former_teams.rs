//! Keeps the steps and settings of an ended run from the team that has got its job since.
//!
//! They would run with the secrets, account and nodes of a team that has never had them. A record
//! does not name its team, so that is read from the audit log. So is the confinement of a run from
//! before level 12.

use cronclave_base::id::LogIndex;
use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_jobs::history::query::{Page, Select, Subject};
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
    check(asked, job, earlier.group.claim, refusal).await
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
    if !run.course.is_confined {
        check_confinement(asked, job, since, refusal).await?;
    }
    check(asked, job, since, refusal).await
}

/// Checks that a job has no team, or the one that it had after the log entry `since`.
async fn check(asked: &ApiCall, job: &Job, since: LogIndex, refusal: &str) -> Result<(), ApiError> {
    let whole = asked.whole_state(Consistency::Stale).await?;
    let Some(team) = whole.teams().owner_of(job.spec.name.as_str()) else { return Ok(()) };
    let then = rights_after(asked, &whole, job, since).await?;
    let why = if !then.is_known {
        "the audit log no longer shows which team had the job"
    } else if then.team.as_deref() != Some(team) {
        "the job has moved to another team"
    } else {
        return Ok(());
    };
    Err(ApiError::Conflict(format!("{why}, so {refusal}")))
}

/// Checks that a job is confined, or was not after the log entry `since`.
async fn check_confinement(
    asked: &ApiCall,
    job: &Job,
    since: LogIndex,
    refusal: &str,
) -> Result<(), ApiError> {
    let whole = asked.whole_state(Consistency::Stale).await?;
    if whole.is_confined(&job.spec) {
        return Ok(());
    }
    let then = rights_after(asked, &whole, job, since).await?;
    if then.has_confined_option || then.team.is_some() {
        return Err(ApiError::Conflict(format!("the job is no longer confined, so {refusal}")));
    }
    Ok(())
}

/// The rights that a job had at some time.
struct FormerRights {
    team: Option<String>,
    has_confined_option: bool,
    /// Whether the audit log reaches back so far. Otherwise these are the oldest rights in it.
    is_known: bool,
}

/// Returns the rights that a job had after the log entry `since`.
async fn rights_after(
    asked: &ApiCall,
    whole: &State,
    job: &Job,
    since: LogIndex,
) -> Result<FormerRights, ApiError> {
    let (mut name, mut teams) = (job.spec.name.clone(), whole.teams().clone());
    let (mut has_confined_option, mut is_known) = (job.spec.rules().confined, false);
    let mut before =
        Some(ExecutionId { claim: whole.applied().unwrap_or_default(), slot: u32::MAX });
    while before.is_some() && !is_known {
        let select = Select::Deeds { of: Subject::Anything, before, limit: DEEDS_PAGE_MAX };
        let page = read_audit_log(asked, select).await?;
        for entry in &page.deeds {
            if entry.id.claim <= since {
                is_known = true;
                break;
            }
            let setting = entry.setting.as_ref().map(|it| &it.definition);
            if let Some(Definition::Team(changed, old)) = setting {
                teams = teams.with(changed, old.as_ref());
            } else if entry.job.as_ref() == Some(&name) {
                name = entry.renamed_from().unwrap_or(name);
                if let Some(old) = &entry.before {
                    has_confined_option = old.rules().confined;
                }
            }
        }
        before = page.deeds.last().map(|it| it.id);
    }
    let team = teams.owner_of(name.as_str()).map(str::to_owned);
    Ok(FormerRights { team, has_confined_option, is_known })
}

/// Reads a page of the audit log, also the entries that the caller cannot see.
pub(super) async fn read_audit_log(asked: &ApiCall, select: Select) -> Result<Box<Page>, ApiError> {
    let (job, consistency) = (JobName::least(), Consistency::Stale);
    let reply = asked.api.backend.request(Request::Executions { job, select, consistency });
    let Ok(Reply::Executions(page)) = timeout_at(ApiCall::deadline(), reply).await else {
        return Err(ApiError::Conflict("the audit log cannot be read: try again".to_owned()));
    };
    Ok(page)
}
