//! `POST /v1/backup/saved`: the time of the newest backup. A server cannot know whether what it has
//! sent has reached a disk, so the client says so.

use axum::http::StatusCode;
use axum::response::Response;
use cronclave_base::time::Wall;
use cronclave_core::node::request::Write;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::command_result::Applied;
use schemars::JsonSchema;
use serde::Serialize;

use crate::ApiCall;
use crate::error::ApiError;

/// The newest backup of the whole cluster that a client has saved.
#[derive(JsonSchema, Serialize)]
pub(crate) struct NewestBackup {
    /// When it was saved.
    saved_at: String,
    /// Its age in seconds.
    age_seconds: u64,
}

impl NewestBackup {
    pub(super) fn of(state: &State, now: Wall) -> Option<Self> {
        state.newest_backup().map(|at| Self::new(at, now))
    }

    fn new(at: Wall, now: Wall) -> Self {
        let saved_at = Wall::from_secs(at.as_secs()).to_string();
        Self { saved_at, age_seconds: now.saturating_since(at).as_secs() }
    }
}

/// `POST /v1/backup/saved`: records that the caller has just saved a whole backup.
pub(crate) async fn record(asked: ApiCall) -> Result<Response, ApiError> {
    if asked.caller.role.is_narrow() {
        let text = "only a backup of the whole cluster counts, which needs its role admin";
        return Err(ApiError::Forbidden(text.to_owned()));
    }
    if let Applied::Rejected(reject) = asked.write(ApiCall::deadline(), Write::BackupSaved).await? {
        return Err(reject.into());
    }
    let now = asked.api.now();
    Ok(asked.answer(StatusCode::OK, &NewestBackup::new(now, now)))
}
