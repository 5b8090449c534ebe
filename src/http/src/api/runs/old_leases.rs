//! `POST /v1/old-leases/release`: ends the wait for the leases of an old cluster.

use axum::http::StatusCode;
use axum::response::Response;
use cronclave_core::node::request::Write;
use cronclave_jobs::model::access::Rank;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::command_result::Applied;
use cronclave_scheduler::state::run_command::RunCommand;
use schemars::JsonSchema;
use serde::Serialize;

use crate::ApiCall;
use crate::error::ApiError;
use crate::openapi::Param;
use crate::query::invalid;

pub(crate) const PARAMS: &[Param] = &[Param::text("job", "Only for the leases of this job.")];

/// The leases for which nothing waits any more.
#[derive(JsonSchema, Serialize)]
pub(crate) struct ReleasedLeases {
    /// The jobs for which the old cluster could have had a lease.
    jobs: Vec<String>,
}

/// `POST /v1/old-leases/release`: the caller knows that the old cluster runs the jobs no more.
pub(crate) async fn release(asked: ApiCall) -> Result<Response, ApiError> {
    // An empty parameter must not stand for all jobs.
    let job = asked.params.keys().any(|key| key == "job").then(|| {
        let name = asked.params.value("job").unwrap_or_default();
        JobName::new(name.trim()).map_err(|_| invalid("job", name, "the name of a job"))
    });
    let job = job.transpose()?;
    if job.is_none() && asked.caller.role.is_narrow() {
        let text = "ending the wait of all jobs needs the role operator for the whole cluster";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    let until = ApiCall::deadline();
    let view = asked.view(until).await?;
    let state = &view.state;
    let named = job.as_ref().and_then(|it| state.job(it));
    if named.is_some_and(|it| asked.caller.role.rank_for(&it.spec) < Some(Rank::Operator)) {
        let text = "ending the wait of a job needs the role operator for it";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    let mut awaited = state.awaited_leases(asked.api.now());
    awaited.retain(|name, _| job.as_ref().is_none_or(|job| job == name));
    if let Some(job) = job.as_ref().filter(|it| awaited.is_empty() && state.job(it).is_none()) {
        return Err(ApiError::NoJob(job.to_string()));
    }
    if !awaited.is_empty() {
        let command = RunCommand::ReleaseOldLeases(job.into_iter().collect());
        if let Applied::Rejected(reject) = asked.write(until, Write::Run(Box::new(command))).await?
        {
            return Err(reject.into());
        }
    }
    let jobs = awaited.keys().map(ToString::to_string).collect();
    Ok(asked.answer(StatusCode::OK, &ReleasedLeases { jobs }))
}
