//! Errors of API calls, as JSON: `{"error": "job \"nightly\" not found", "code": "not_found"}`.
//!
//! `error` is a text for users that includes Dkron's wording. `code` is for programs and never
//! changes.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use cronclave_core::node::problems::runbook;
use cronclave_core::node::request::RequestError;
use cronclave_handle::counters::REFUSALS;
use cronclave_handle::http_auth::AuthError;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use schemars::JsonSchema;
use serde::Serialize;

/// Value of `Retry-After` for the status 503 and 429: about two elections at default timings.
const RETRY_AFTER_SECS: &str = "1";

/// Why a call failed. The message is the field `error` of the answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ApiError {
    /// The query or the path is invalid. Nothing was changed; do not retry.
    #[error("{0}")]
    BadRequest(String),
    /// The body cannot be parsed. Nothing was changed; do not retry.
    #[error("Unable to parse payload: {0}")]
    Payload(String),
    /// The body is not a valid job. Nothing was changed; do not retry.
    #[error("Job validation failed: {0}.")]
    Job(String),
    /// A web page of another origin tried to make a change. Nothing was changed; do not retry.
    #[error(
        "a web page of another origin ({0}) cannot change anything: to allow it, or if a proxy \
         changes the header Host, add this origin to the setting http-origins"
    )]
    CrossOrigin(String),
    /// Authentication failed. Nothing was changed; the message says what is missing.
    #[error(transparent)]
    Unauthenticated(#[from] AuthError),
    /// The caller lacks the permission. Nothing was changed; do not retry.
    #[error("{0}")]
    Forbidden(String),
    /// The job does not exist.
    #[error("job {0:?} not found")]
    NoJob(String),
    /// The job has no execution with this id.
    #[error("job {job:?} has no execution {execution:?}")]
    NoExecution {
        /// The name of the job.
        job: String,
        /// The given id of the execution.
        execution: String,
    },
    /// A rule, role, token, node or another object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// A requested run was skipped. Its execution has the reason.
    #[error("not run: {0}")]
    Skipped(String),
    /// The path does not exist.
    #[error("{0} does not exist; the API is under /v1, and the manual under /docs")]
    NoRoute(String),
    /// The path does not support this method.
    #[error("{1} does not support the method {0}")]
    Method(String, String),
    /// The replicated state rejected the write. Nothing was changed.
    #[error("{0}")]
    Conflict(String),
    /// The job is not as the call expects it. Nothing was changed; the message says what to choose.
    #[error("{0}")]
    Changed(String),
    /// The body is too large. Nothing was changed; do not retry.
    #[error("the body is larger than {0} bytes")]
    TooLarge(usize),
    /// Too many writes are in progress. Nothing was changed; retry later.
    #[error("{0} writes are in progress, which is the maximum: try again")]
    TooMany(usize),
    /// A hook has started too many runs. Nothing was changed; retry later.
    #[error("{0}")]
    TooOften(String),
    /// Too many long-running calls are open. Nothing was changed; retry later.
    #[error(
        "{0} event streams, waiting reads or waiting runs are open on this server, which is the \
         maximum: try again, or use another server"
    )]
    TooManyOpen(usize),
    /// The body did not arrive in time. Nothing was changed; retry.
    #[error("the body did not arrive within {} s", .0.as_secs())]
    BodyTimeout(Duration),
    /// The node did not carry out the request, or does not know whether it did.
    #[error(transparent)]
    Node(#[from] RequestError),
    /// The job was saved, but the run that was requested with it may not have started.
    #[error("the job was saved, but its run on creation failed: {0}")]
    StoredNotRun(Box<Self>),
    /// The server cannot answer reads.
    #[error("this server cannot answer reads: {0}")]
    NotReady(RequestError),
    /// The server does not count for the failure tolerance of its cluster.
    #[error("{0}")]
    Unhealthy(String),
    /// A bug: the node's reply does not match the request.
    #[error("the result of the node does not match the request; this is a bug")]
    Mismatch,
}

impl ApiError {
    /// Names the missing object in a [`ApiError::NotFound`]. Other errors stay as they are.
    pub(super) fn about(self, kind: &str, name: &str) -> Self {
        match matches!(self, Self::NotFound(_)) {
            true => Self::NotFound(format!("{kind} {name:?} not found")),
            false => self,
        }
    }

    /// Returns the HTTP status and the code of the error.
    pub(super) fn class(&self) -> (StatusCode, &'static str) {
        match self {
            Self::BadRequest(_) => (StatusCode::BAD_REQUEST, "invalid_request"),
            Self::Payload(_) => (StatusCode::BAD_REQUEST, "invalid_payload"),
            Self::Job(_) => (StatusCode::BAD_REQUEST, "invalid_job"),
            Self::CrossOrigin(_) => (StatusCode::FORBIDDEN, "cross_origin"),
            Self::Unauthenticated(AuthError::NotYet) => {
                (StatusCode::SERVICE_UNAVAILABLE, "starting")
            }
            Self::Unauthenticated(AuthError::OtherRole) => (StatusCode::FORBIDDEN, "role_changed"),
            Self::Unauthenticated(_) => (StatusCode::UNAUTHORIZED, "unauthorized"),
            Self::Forbidden(_) => (StatusCode::FORBIDDEN, "forbidden"),
            Self::NoJob(_) | Self::NoExecution { .. } | Self::NoRoute(_) | Self::NotFound(_) => {
                (StatusCode::NOT_FOUND, "not_found")
            }
            Self::Skipped(_) => (StatusCode::CONFLICT, "skipped"),
            Self::Method(..) => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed"),
            Self::Conflict(_) => (StatusCode::CONFLICT, "conflict"),
            Self::Changed(_) => (StatusCode::CONFLICT, "changed"),
            Self::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "payload_too_large"),
            Self::TooMany(_) | Self::TooOften(_) => (StatusCode::TOO_MANY_REQUESTS, "busy"),
            Self::TooManyOpen(_) => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            Self::BodyTimeout(_) => (StatusCode::REQUEST_TIMEOUT, "body_timeout"),
            Self::Node(error) => class_of_node(error),
            // Never 4xx, whatever the cause, because the job was saved.
            Self::StoredNotRun(cause) => (StatusCode::SERVICE_UNAVAILABLE, cause.class().1),
            Self::NotReady(cause) => (StatusCode::SERVICE_UNAVAILABLE, class_of_node(cause).1),
            Self::Unhealthy(_) => (StatusCode::SERVICE_UNAVAILABLE, "unhealthy"),
            Self::Mismatch => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        }
    }
}

/// The error for a change of settings that the state has rejected.
impl From<Reject> for ApiError {
    fn from(reject: Reject) -> Self {
        if reject == Reject::Forgotten {
            RequestError::Unknown.into()
        } else if let Reject::Denied(denial) = reject {
            Self::Forbidden(denial.to_string())
        } else {
            Self::Conflict(reject.to_string())
        }
    }
}

fn class_of_node(error: &RequestError) -> (StatusCode, &'static str) {
    match error {
        RequestError::NoLeader(_) => (StatusCode::SERVICE_UNAVAILABLE, "no_leader"),
        RequestError::Unknown | RequestError::UnknownDiskFull(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "outcome_unknown")
        }
        RequestError::DiskFull(_) => (StatusCode::INSUFFICIENT_STORAGE, "disk_full"),
        RequestError::Busy(_) | RequestError::LogFull => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
        RequestError::HistoryUnavailable(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "history_unavailable")
        }
        RequestError::JobNotFound(_) | RequestError::ServerNotFound(_) => {
            (StatusCode::NOT_FOUND, "not_found")
        }
        RequestError::OutputUnavailable(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "output_unavailable")
        }
        RequestError::Paused => (StatusCode::SERVICE_UNAVAILABLE, "paused"),
        RequestError::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping"),
        RequestError::Invalid(_) => (StatusCode::BAD_REQUEST, "invalid_request"),
        RequestError::ServerNeeded(_) => (StatusCode::CONFLICT, "server_needed"),
        RequestError::ServerAlive(_) => (StatusCode::CONFLICT, "server_alive"),
        RequestError::NotHandedOver(_) => (StatusCode::CONFLICT, "not_handed_over"),
        RequestError::NotServer => (StatusCode::MISDIRECTED_REQUEST, "not_server"),
        RequestError::NotAllowed(_) => (StatusCode::FORBIDDEN, "forbidden"),
        RequestError::SavedInPart(..) => (StatusCode::SERVICE_UNAVAILABLE, "saved_in_part"),
    }
}

/// Returns the error for a write to the job `name` that was not carried out.
pub(super) fn refused(name: &JobName, applied: &Applied) -> ApiError {
    match applied {
        Applied::Rejected(reject) => rejected(name, *reject),
        // The write was carried out, so the status must not be 4xx.
        Applied::Repeated => RequestError::Unknown.into(),
        Applied::Founded(_)
        | Applied::Admitted
        | Applied::Saved(_)
        | Applied::Staged
        | Applied::SettingsChanged
        | Applied::ClockSet { .. }
        | Applied::Put { .. }
        | Applied::Deleted(_)
        | Applied::Toggled(_)
        | Applied::Claimed(_)
        | Applied::Started
        | Applied::Cancelled
        | Applied::Placed
        | Applied::Marked(_)
        | Applied::Finished { .. } => {
            tracing::error!(?applied, "the result of a write does not match the request");
            ApiError::Mismatch
        }
    }
}

/// Returns the error for a write to the job `name` that the state has rejected.
pub(super) fn rejected(name: &JobName, reject: Reject) -> ApiError {
    match reject {
        Reject::JobNotFound => ApiError::NoJob(name.to_string()),
        Reject::Forgotten => RequestError::Unknown.into(),
        Reject::Denied(denial) => ApiError::Forbidden(denial.to_string()),
        Reject::ParentNotFound | Reject::NodeNotFound => ApiError::NotFound(reject.to_string()),
        Reject::TooManyDeliveries(_) => ApiError::TooOften(reject.to_string()),
        Reject::StaleRevision(_)
        | Reject::Disabled
        | Reject::NotDue(_)
        | Reject::Early(_)
        | Reject::RetryClaimed
        | Reject::ExecutionNotFound
        | Reject::NotAnEnd
        | Reject::RepeatedBoot(_)
        | Reject::TooManyNodes(_)
        | Reject::OtherCluster(_)
        | Reject::Circle
        | Reject::HasChildren
        | Reject::Ended
        | Reject::RuleNotFound
        | Reject::CalendarInUse
        | Reject::RoleInUse
        | Reject::Changed
        | Reject::OlderZoneRules
        | Reject::NameTaken
        | Reject::PartsDropped
        | Reject::TooManyParts
        | Reject::RunIsActive
        | Reject::JobIsPaused
        | Reject::BackfillIsActive
        | Reject::BackfillHasEnded
        | Reject::PartOfRerun
        | Reject::Trust(_)
        | Reject::BadTeam
        | Reject::QuotaOfJobs(_)
        | Reject::TooManyBackfills
        | Reject::TooManyRules(_)
        | Reject::AlreadyApplied(_) => ApiError::Conflict(reject.to_string()),
    }
}

/// The body of an answer with an error status.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Error")]
pub(super) struct ErrorBody {
    /// Description of the error, for users.
    error: String,
    /// Code of the error, for programs. Its meaning never changes.
    code: &'static str,
    /// Path of the runbook on this server, for `no_leader` and `disk_full`.
    #[serde(skip_serializing_if = "Option::is_none")]
    runbook: Option<String>,
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, code) = self.class();
        REFUSALS.count_call(code);
        let runbook = matches!(code, "no_leader" | "disk_full").then(|| runbook(code));
        let body = ErrorBody { error: self.to_string(), code, runbook };
        let mut response = (status, Json(body)).into_response();
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            let after = HeaderValue::from_static(RETRY_AFTER_SECS);
            response.headers_mut().insert(header::RETRY_AFTER, after);
        }
        if status == StatusCode::UNAUTHORIZED {
            let how = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, how);
        }
        response
    }
}
