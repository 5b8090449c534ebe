//! The page with the versions of a job, to compare and restore them.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_formats::job_source;
use cronclave_jobs::history::audit_entry::Act;
use cronclave_jobs::model::job::JobSpec;
use similar::{ChangeTag, TextDiff};

use super::formatting::{Moment, link};
use super::job_head::Head;
use super::{Frame, Look, aside, page};
use crate::ApiCall;
use crate::api::cluster::audit::{self, written};
use crate::api::jobs::job_in_path::named;
use crate::error::ApiError;

#[derive(Template)]
#[template(path = "versions.html")]
struct Versions {
    frame: Frame,
    name: String,
    link: String,
    /// `None` if the job does not exist any more.
    head: Option<Head>,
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

/// Returns the text that was saved with a version, if it means that version.
fn source_of((entry, after): &audit::Version) -> Option<&str> {
    let (text, spec) = entry.source.as_deref().zip(after.as_deref())?;
    job_source::means(text, &written(spec)).then(|| text.trim_start_matches('\u{feff}'))
}

/// Compares two definitions, each with its text. A text is compared with a generated one only if
/// nothing else has changed, because all their lines may differ.
fn lines([before, after]: [(Option<&JobSpec>, Option<&str>); 2]) -> Vec<Line> {
    let has_sources = [before, after].iter().all(|(spec, text)| spec.is_none() || text.is_some());
    let uses_sources = has_sources || before.0 == after.0;
    let [before, after] = [before, after].map(|(spec, text)| match (spec, text) {
        (None, _) => String::new(),
        (Some(_), Some(text)) if uses_sources => text.replace("\r\n", "\n"),
        (Some(spec), _) => job_source::generated(&written(spec)),
    });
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
    let present = job.map(|job| Arc::clone(&job.spec));
    let versions = aside(move || compared(&versions, present.as_ref())).await;
    let (frame, head) = job.map(|job| Head::new(&look, job, "Versions")).unzip();
    let frame = frame.unwrap_or_else(|| {
        look.frame("jobs", &format!("Versions of {name}"), format!("{}/versions", link(&name)))
    });
    page(&Versions { frame, head, versions, link: link(&name), name: name.to_string() })
}

/// Returns each version with its differences from the one before.
fn compared(versions: &[audit::Version], present: Option<&Arc<JobSpec>>) -> Vec<Version> {
    let sources: Vec<Option<&str>> = versions.iter().map(source_of).collect();
    let version = |(at, (entry, after)): (usize, &audit::Version)| {
        let mut older = versions.iter().zip(&sources).skip(at + 1);
        let older = older.find_map(|((_, spec), text)| text.filter(|_| *spec == entry.before));
        Version {
            id: entry.id.to_string(),
            at: Moment(entry.at),
            act: act_of(entry.act),
            by: [&*entry.by.name, &*entry.by.from].map(str::to_owned).join(" ").trim().to_owned(),
            lines: lines([(entry.before.as_deref(), older), (after.as_deref(), sources[at])]),
            body: after
                .as_ref()
                .filter(|it| Some(*it) != present)
                .map(|it| written(it).to_string()),
        }
    };
    versions.iter().enumerate().map(version).collect()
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
