//! The pages with the versions of a job, to compare and restore them, and with the audit log.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_core::history::audit_entry::Act;
use cronclave_core::jobs::access::Rank;
use cronclave_core::jobs::job::JobSpec;
use cronclave_formats::job_definition::yaml;
use cronclave_net::url::escape;
use similar::{ChangeTag, TextDiff};

use super::formatting::{Moment, link};
use super::{Frame, Look, page};
use crate::ApiCall;
use crate::audit::written;
use crate::error::ApiError;
use crate::job_in_path::named;

/// Number of entries on a page.
const DEEDS: u64 = 100;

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

#[derive(Template)]
#[template(path = "audit.html")]
struct Audit {
    frame: Frame,
    job: String,
    by: String,
    deeds: Vec<Done>,
    /// The query of the page with older entries.
    earlier: Option<String>,
}

struct Done {
    at: Moment,
    by: String,
    from: String,
    act: &'static str,
    job: Option<(String, String)>,
    note: String,
}

pub(super) async fn audit(asked: ApiCall) -> Result<Response, ApiError> {
    if asked.caller.role.rank < Rank::Admin {
        return Err(ApiError::Forbidden("the audit log requires the role admin".to_owned()));
    }
    let look = Look::at(&asked).await?;
    let deeds = asked.audit(DEEDS).await?;
    let text = |key: &str| asked.params.value(key).unwrap_or_default().to_owned();
    let (job, by) = (text("job"), text("by"));
    let is_full = deeds.len() as u64 == DEEDS;
    let last = deeds.last().filter(|_| is_full).map(|deed| deed.id);
    let done = deeds.iter().map(|deed| Done {
        at: Moment(deed.at),
        by: deed.by.name.clone(),
        from: deed.by.from.clone(),
        act: deed.act.as_str(),
        job: deed.job.as_ref().map(|job| (job.to_string(), link(job))),
        note: deed.note.clone(),
    });
    page(&Audit {
        deeds: done.collect(),
        earlier: last.map(|id| format!("job={}&by={}&before={id}", escape(&job), escape(&by))),
        job,
        by,
        frame: look.frame("audit", "Audit", "audit".to_owned()),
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
