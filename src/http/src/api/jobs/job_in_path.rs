//! The job that a call names in its path: [`named`], [`find`].

use std::sync::Arc;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use cronclave_jobs::model::job::Job;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::State;

use crate::error::ApiError;

/// Returns the name of the job in the path. An invalid name counts as a job that does not exist.
pub(crate) fn named(path: Result<Path<String>, PathRejection>) -> Result<JobName, ApiError> {
    let Path(text) = path.map_err(|error| ApiError::BadRequest(error.body_text()))?;
    JobName::new(&text).map_err(|_| ApiError::NoJob(text))
}

/// Returns the job with this name.
pub(crate) fn find<'a>(state: &'a State, name: &JobName) -> Result<&'a Arc<Job>, ApiError> {
    state.job(name).ok_or_else(|| ApiError::NoJob(name.to_string()))
}
