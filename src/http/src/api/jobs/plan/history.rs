//! Reads the audit log for an undo or a diff.

use std::sync::Arc;

use cronclave_base::id::LogIndex;
use cronclave_base::time::Wall;
use cronclave_core::node::request::{Reply, Request, RequestError};
use cronclave_jobs::history::audit_entry::AuditEntry;
use cronclave_jobs::history::query::{Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_schedule::values;
use cronclave_scheduler::planning::plan::undo::{Changes, Past};
use cronclave_scheduler::state::State;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::timeout;

use super::entries::wrong;
use crate::api::access::visibility::hide_names;
use crate::error::ApiError;
use crate::query::invalid;
use crate::{ANSWER_TIMEOUT, ApiCall, Backend, NO_ANSWER, mismatch};

/// The changes to undo.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Undo {
    /// The newest change of jobs or settings.
    Last,
    /// The change with this id, as an apply returns it or the audit log shows it, or `last`.
    Change(String),
    /// All changes after this time, such as `2 days ago`.
    At(String),
}

/// Returns the time after which changes count, if `undo` has one, and what they have changed.
/// `state` has to be whole, because it decides which changes belong to other teams.
pub(super) async fn read(
    asked: &ApiCall,
    state: &State,
    undo: &Undo,
) -> Result<(Option<Wall>, Past), ApiError> {
    let (at, changes) = match undo {
        Undo::At(text) => {
            let now = asked.cluster_time().await;
            time(text, now, state).map(|at| (Some(at), Changes::After(at)))?
        }
        Undo::Change(id) if id != "last" => {
            let index = id.trim().split('-').next().and_then(|index| index.parse().ok());
            let wrong = || invalid("change", id, "an id from the audit log, such as 42");
            (None, Changes::One(LogIndex(index.ok_or_else(wrong)?)))
        }
        Undo::Change(_) | Undo::Last => (None, Changes::Last),
    };
    let mut past = Past::new(state, &asked.caller.role, changes);
    while let Some(before) = past.next_page() {
        let mut page = page(asked, before).await?;
        if asked.caller.role.is_of_teams() {
            hide_names(&asked.caller.role, &mut page, state);
        }
        past.read(page).map_err(ApiError::Conflict)?;
    }
    Ok((at, past))
}

/// Returns a whole page of the audit log. [`Past`] keeps only what the caller may read, but has to
/// count all entries to know whether the log reaches back far enough.
async fn page(asked: &ApiCall, before: ExecutionId) -> Result<Vec<Arc<AuditEntry>>, ApiError> {
    let select =
        Select::Deeds { of: Subject::Anything, before: Some(before), limit: DEEDS_PAGE_MAX };
    let (job, consistency) = (JobName::least(), asked.params.consistency());
    let reply = asked.api.backend.request(Request::Executions { job, select, consistency });
    let late = |_| RequestError::NoLeader(NO_ANSWER.to_owned());
    let reply = timeout(ANSWER_TIMEOUT, reply).await.map_err(late)?;
    if let Reply::Failed(error) = reply {
        return Err(error.into());
    }
    if let Reply::Executions(page) = reply { Ok(page.deeds) } else { Err(mismatch(&reply)) }
}

fn time(text: &str, now: Wall, state: &State) -> Result<Wall, ApiError> {
    let at = values::time_from_in(text, now, &state.default_zone())
        .map_err(|error| wrong(format!("at {text:?} is not valid: {error}")))?;
    if at > now { Err(invalid("at", text, "a time in the past, such as 2h ago")) } else { Ok(at) }
}
