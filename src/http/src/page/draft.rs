//! Calls for the YAML editor: the check of a text while it is typed, and the schema for completion.
//!
//! They read only the time zones of the cluster. The plan before a save checks the rest, such as
//! parent jobs.

use std::sync::LazyLock;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use cronclave_formats::yaml::{self, Fault};
use cronclave_formats::yaml_outline::Outline;
use cronclave_formats::{job_errors, job_remarks, job_schema, job_source};
use cronclave_jobs::model::valid;
use cronclave_schedule::Zones;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::aside;
use super::what_if::{Preview, Scenario};
use crate::ApiCall;
use crate::api::access::tokens::read;
use crate::api::jobs::single_job;
use crate::error::ApiError;

/// A job that is not saved yet.
#[derive(Deserialize)]
struct Draft {
    yaml: String,
    #[serde(default)]
    scenario: Scenario,
}

/// An error or a warning.
#[derive(Serialize)]
struct Remark {
    severity: &'static str,
    /// The line, from 1; `None` if it is about the whole job.
    line: Option<u64>,
    text: String,
}

#[derive(Serialize)]
struct Checked {
    remarks: Vec<Remark>,
    /// The graph, if the job is valid and has steps.
    preview: Option<Preview>,
}

impl Remark {
    fn of(severity: &'static str, fault: Fault) -> Self {
        Self { severity, line: Some(fault.line), text: fault.text }
    }
}

impl Draft {
    fn check(&self, zones: &Zones) -> Checked {
        let text = self.yaml.trim_start_matches('\u{feff}');
        let job = match yaml::parse(text) {
            Ok(job) => job,
            Err(fault) => {
                return Checked { remarks: vec![Remark::of("error", fault)], preview: None };
            }
        };
        let root = Outline::of(text).documents.pop().unwrap_or_default();
        let placed = |severity, (line, text): (Option<usize>, String)| Remark {
            severity,
            line: line.map(|line| line as u64 + 1),
            text,
        };
        let parse = |job: &Value| {
            let (spec, _, warnings) = single_job::parse(job.to_string().as_bytes(), None)?;
            valid::check_schedule_in(&spec, zones).map_err(ApiError::Job)?;
            Ok::<_, ApiError>((spec, warnings))
        };
        let (mut remarks, preview): (Vec<Remark>, _) = match parse(&job) {
            Ok((spec, warnings)) => {
                let lines =
                    warnings.into_iter().map(|it| (job_remarks::line_of(&root, &job, &it), it));
                let preview = spec.is_workflow().then(|| Preview::new(&spec, &self.scenario));
                (lines.map(|it| placed("warning", it)).collect(), preview)
            }
            Err(_) => {
                let errors = job_errors::all(&root, &job, |it| Some(parse(it).err()?.to_string()));
                (errors.into_iter().map(|it| placed("error", it)).collect(), None)
            }
        };
        remarks
            .extend(job_source::check_len(&self.yaml).err().map(|it| placed("error", (None, it))));
        remarks.extend(yaml::warnings(text).into_iter().map(|it| Remark::of("warning", it)));
        Checked { remarks, preview }
    }
}

/// `POST /editor/check`: returns the errors and warnings of a draft, and the graph of its steps.
pub(super) async fn check(asked: ApiCall, body: Body) -> Result<Response, ApiError> {
    let draft: Draft = read(&asked, body).await?;
    let state = asked.api.local_state().await;
    Ok(asked.answer(StatusCode::OK, &aside(move || draft.check(state.zones())).await))
}

/// `GET /editor/schema`: returns what `cronclave schema` prints.
pub(super) async fn schema(asked: ApiCall) -> Result<Response, ApiError> {
    static SCHEMA: LazyLock<Value> = LazyLock::new(job_schema::job_file);
    Ok(asked.answer(StatusCode::OK, &*SCHEMA))
}
