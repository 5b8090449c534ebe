//! The page with the versions of a job, to compare and restore them.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_formats::job_definition::yaml;
use cronclave_jobs::history::audit_entry::Act;
use cronclave_jobs::jobs::job::JobSpec;
use similar::{ChangeTag, TextDiff};

use super::formatting::{Moment, link};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::audit::written;
use crate::error::ApiError;
use crate::job_in_path::named;

#[derive(Template)]
#[template(path = "versions.html")]
struct Versions {
    frame: Frame,
    name: String,
    link: String,
    is_there: bool,
    versions: Vec<Version>,
}

struct Version {
    id: String,
    at: Moment,
    act: &'static str,
    by: String,
    lines: Vec<Line>,
    /// The job definition to save in order to restore this version; `None` for the current one.
    body: Option<String>,
}

/// A line of the difference between two versions.
struct Line {
    kind: &'static str,
    sign: char,
    text: String,
}

fn lines(before: Option<&JobSpec>, after: Option<&JobSpec>) -> Vec<Line> {
    let text = |spec: Option<&_>| spec.map(|spec| yaml(&written(spec))).unwrap_or_default();
    let (before, after) = (text(before), text(after));
    let diff = TextDiff::from_lines(&before, &after);
    let line = |change: similar::Change<&str>| {
        let (kind, sign) = match change.tag() {
            ChangeTag::Equal => ("same", ' '),
            ChangeTag::Delete => ("gone", '-'),
            ChangeTag::Insert => ("new", '+'),
        };
        Line { kind, sign, text: change.value().trim_end_matches('\n').to_owned() }
    };
    diff.iter_all_changes().map(line).collect()
}

pub(super) async fn show(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let look = Look::at(&asked).await?;
    let job = look.view.state.job(&name);
    let versions = asked.versions(&name, job.map(|job| Arc::clone(&job.spec))).await?;
    if job.is_none() && versions.is_empty() {
        return Err(ApiError::NoJob(name.to_string()));
    }
    let versions = versions.iter().map(|(deed, after)| {
        let is_now = |spec: &&_| job.is_some_and(|job| job.spec == **spec);
        let other = after.as_ref().filter(|spec| !is_now(spec));
        Version {
            id: deed.id.to_string(),
            at: Moment(deed.at),
            act: act_of(deed.act),
            by: [&*deed.by.name, &*deed.by.from].map(str::to_owned).join(" ").trim().to_owned(),
            lines: lines(deed.before.as_deref(), after.as_deref()),
            body: other.map(|spec| written(spec).to_string()),
        }
    });
    page(&Versions {
        versions: versions.collect(),
        is_there: job.is_some(),
        link: link(&name),
        frame: look.frame(
            "jobs",
            &format!("Versions of {name}"),
            format!("{}/versions", link(&name)),
        ),
        name: name.to_string(),
    })
}

fn act_of(act: Act) -> &'static str {
    if act == Act::Create {
        "created"
    } else if act == Act::Delete {
        "deleted"
    } else {
        "changed"
    }
}
