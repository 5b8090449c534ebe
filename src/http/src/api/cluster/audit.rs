//! Calls for the audit log: `GET /v1/audit`, and the versions of a job.

use std::sync::Arc;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use axum::response::Response;
use cronclave_core::node::request::{Reply, Request};
use cronclave_formats::job_definition::bare;
use cronclave_formats::job_source;
use cronclave_jobs::history::audit_entry::{Act, AuditEntry, Versions};
use cronclave_jobs::history::query::{Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{DefinitionKind, Key};
use cronclave_jobs::model::job::JobSpec;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;
use cronclave_scheduler::view::JobView;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::api::jobs::job_in_path::named;
use crate::computing::compute;
use crate::error::ApiError;
use crate::query::invalid;
use crate::{ApiCall, mismatch};

/// Default number of entries in an answer.
const LIMIT: u64 = 100;

/// Maximum number of entries that are searched for those of one author.
const LOOK_MAX: u64 = 20_000;

/// Maximum number of versions of a job in an answer.
const VERSIONS_MAX: usize = 100;

/// A change to a job, and the definition of the job after it.
pub(crate) type Version = (Arc<AuditEntry>, Option<Arc<JobSpec>>);

/// An entry of the audit log: a change made by a client.
#[derive(JsonSchema, Serialize)]
#[schemars(rename = "Deed")]
pub(crate) struct AuditEntryView<'a> {
    /// Id of the entry, for the parameter `before`.
    id: String,
    /// Time of the change.
    #[schemars(with = "chrono::DateTime<chrono::Utc>")]
    at: String,
    /// Name of the client's token; empty without a token.
    by: &'a str,
    /// IP address of the client.
    from: &'a str,
    /// Action, for example `change`.
    act: &'static str,
    /// The job that was changed, if any.
    job: Option<&'a str>,
    /// Details: the execution that was started, or the new value of a setting.
    note: &'a str,
    /// Definition of the job before the change, if the change affected it.
    before: Option<Value>,
    /// Definition of the job after the change. Only in the list of a job's versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<Value>,
    /// Comments in the job's YAML text before the change. Only in the list of a job's versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    comments_before: Option<Vec<String>>,
    /// Comments in the job's YAML text after the change. Only in the list of a job's versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    comments_after: Option<Vec<String>>,
    /// The job's YAML text after the change. Only in the list of a job's versions, with `sources`.
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
}

/// Returns a job definition in the form in which clients write it.
pub(crate) fn written(spec: &JobSpec) -> Value {
    bare(serde_json::to_value(JobView::of_spec(spec)).unwrap_or_default())
}

impl<'a> From<&'a AuditEntry> for AuditEntryView<'a> {
    fn from(entry: &'a AuditEntry) -> Self {
        Self {
            id: entry.id.to_string(),
            at: entry.at.to_string(),
            by: &entry.by.name,
            from: &entry.by.from,
            act: entry.act.as_str(),
            job: entry.job.as_ref().map(JobName::as_str),
            note: &entry.note,
            before: entry.before.as_deref().map(written),
            after: None,
            comments_before: None,
            comments_after: None,
            source: None,
        }
    }
}

impl ApiCall {
    /// Returns entries of the audit log before the entry `before`, newest first: those of `job`, or
    /// all.
    pub(crate) async fn audit_entries(
        &self,
        job: Option<&JobName>,
        before: Option<ExecutionId>,
        limit: u64,
    ) -> Result<Vec<Arc<AuditEntry>>, ApiError> {
        let of = if job.is_some() { Subject::Job } else { Subject::Anything };
        let job = job.cloned().unwrap_or_else(JobName::least);
        let select = Select::Deeds { of, before, limit };
        let consistency = self.params.consistency();
        let request = Request::Executions { job, select, consistency };
        let reply = self.ask(Self::deadline(), request).await?;
        if let Reply::Executions(page) = reply { Ok(page.deeds) } else { Err(mismatch(&reply)) }
    }

    /// Returns the versions of a job, newest first: each change and the definition after it. `now`
    /// is the current definition. Definitions that the caller's role does not cover are left out.
    pub(crate) async fn versions(
        &self,
        job: &JobName,
        now: Option<Arc<JobSpec>>,
    ) -> Result<Vec<Version>, ApiError> {
        let entries = self.audit_entries(Some(job), None, DEEDS_PAGE_MAX).await?;
        let changes = entries.into_iter().filter(|entry| entry.is_version());
        let mut versions = Versions::new(now);
        let role = &self.caller.role;
        let changes = changes.filter_map(|entry| {
            let after = versions.after(&entry).filter(|spec| role.covers(spec));
            let entry = without_hidden_version(role, entry);
            (!role.is_narrow() || after.is_some() || entry.before.is_some())
                .then_some((entry, after))
        });
        Ok(changes.take(VERSIONS_MAX).collect())
    }

    /// Returns the entries that the call asks for with `job`, `by`, `before` and `limit`.
    async fn audit(&self) -> Result<Vec<Arc<AuditEntry>>, ApiError> {
        let params = &self.params;
        let job = params.value("job").map(|job| named(Ok(Path(job.to_owned())))).transpose()?;
        let by = params.value("by");
        let limit = params.number("limit")?.map_or(LIMIT, |limit| limit as u64).min(DEEDS_PAGE_MAX);
        let mut before = params.value("before").map(|id| {
            id.parse().map_err(|_| invalid("before", id, "the id of an entry, such as 42-0"))
        });
        let mut before: Option<ExecutionId> = before.take().transpose()?;
        let role = &self.caller.role;
        let view = match role.is_narrow() {
            true => Some(self.view(Self::deadline()).await?),
            false => None,
        };
        let is_wanted = |entry: &Arc<AuditEntry>| {
            by.is_none_or(|by| entry.by.name == by)
                && view.as_ref().is_none_or(|view| is_managed(role, entry, &view.state))
        };
        let mut found = Vec::new();
        let mut looked = 0;
        while (found.len() as u64) < limit && looked < LOOK_MAX {
            let step = if by.is_some() || role.is_narrow() { DEEDS_PAGE_MAX } else { limit };
            let page = self.audit_entries(job.as_ref(), before, step).await?;
            looked += page.len() as u64;
            before = page.last().map(|entry| entry.id);
            let is_last = (page.len() as u64) < step;
            let room = usize::try_from(limit).unwrap_or(usize::MAX) - found.len();
            let wanted = page.into_iter().filter(is_wanted);
            found.extend(wanted.take(room).map(|entry| without_hidden_version(role, entry)));
            if is_last {
                break;
            }
        }
        Ok(found)
    }
}

/// Returns whether an entry is about something that a restricted role manages as an admin. `state`
/// is the role's view.
pub(crate) fn is_managed(role: &Role, entry: &AuditEntry, state: &State) -> bool {
    if !role.is_of_teams() {
        let is_covered = entry.before.as_ref().is_some_and(|spec| role.covers(spec));
        return is_covered || entry.job.as_ref().is_some_and(|job| state.job(job).is_some());
    }
    let rank = match (&entry.job, entry.setting.as_ref().map(|setting| setting.key())) {
        (Some(job), _) => role.rank_for_name(job.as_str()),
        (None, Some(Key { kind: DefinitionKind::Team | DefinitionKind::Token, name })) => {
            name.split('/').next().and_then(|team| role.rank_in(team))
        }
        (None, Some(Key { kind: DefinitionKind::Pause, name })) => {
            name.strip_prefix("label ").and_then(|label| role.rank_for_name(label))
        }
        (None, Some(Key { name, .. })) => role.rank_for_name(&name),
        // `visibility` has kept only the entries about nodes of teams in which it is an admin.
        (None, None) if entry.act == Act::Node => Some(Rank::Admin),
        // An acknowledgement for several jobs. The view has the tokens that the role manages.
        (None, None) => state.access().tokens.get(&entry.by.name).map(|_| Rank::Admin),
    };
    rank == Some(Rank::Admin)
}

/// Removes the earlier definition of a job from an entry, unless the role covers it.
pub(crate) fn without_hidden_version(role: &Role, mut entry: Arc<AuditEntry>) -> Arc<AuditEntry> {
    if entry.before.as_ref().is_some_and(|spec| !role.covers(spec)) {
        Arc::make_mut(&mut entry).before = None;
    }
    entry
}

/// Returns the YAML texts that a job had before and after each of its versions, which are newest
/// first. A definition that is hidden from the caller has none.
fn texts_of_versions(versions: &[Version]) -> Vec<[Option<String>; 2]> {
    let of = |text: Option<&str>, spec: Option<&JobSpec>| {
        let (text, spec) = text.filter(|it| !it.is_empty()).zip(spec)?;
        Some(job_source::rewritten(text, &written(spec)))
    };
    // A change without a text keeps that of the change before it.
    let (mut all, mut text) = (Vec::new(), None);
    for (entry, spec) in versions.iter().rev() {
        let before = entry.before.as_ref().and(entry.source_before.as_deref().or(text));
        text = spec.as_ref().and(entry.source.as_deref().or(before));
        all.push([before, text]);
    }
    all.reverse();
    // If that change is no longer in the audit log, the next one with a text has replaced it.
    let mut later = None::<&str>;
    let filled = versions.iter().zip(all).map(|((entry, spec), [mut before, mut after])| {
        if after.is_none() && spec.is_some() {
            after = later;
            before = entry.before.as_ref().and(after);
        }
        later = before;
        [of(before, entry.before.as_deref()), of(after, spec.as_deref())]
    });
    filled.collect()
}

/// `GET /v1/audit`: the audit log. A restricted role reads the part that it manages.
pub(crate) async fn all(asked: ApiCall) -> Result<Response, ApiError> {
    let entries = asked.audit().await?;
    let views: Vec<AuditEntryView<'_>> =
        entries.iter().map(|entry| AuditEntryView::from(&**entry)).collect();
    Ok(asked.answer_read(&views))
}

/// `GET /v1/jobs/:job/versions`: the changes to the definition of a job.
pub(crate) async fn versions(
    path: Result<Path<String>, PathRejection>,
    asked: ApiCall,
) -> Result<Response, ApiError> {
    let name = named(path)?;
    let view = asked.view(ApiCall::deadline()).await?;
    let now = view.state.job(&name).map(|job| Arc::clone(&job.spec));
    let versions = asked.versions(&name, now).await?;
    let has_sources = asked.params.flag("sources");
    let work = compute(move || {
        let texts = texts_of_versions(&versions).into_iter().map(|[before, after]| {
            let comments = [&before, &after]
                .map(|text| text.as_deref().map(job_source::comments).filter(|it| !it.is_empty()));
            (comments, if has_sources { after } else { None })
        });
        (texts.collect::<Vec<_>>(), versions)
    });
    let (texts, versions) = work.await.map_err(|_| ApiError::Mismatch)?;
    let views = versions.iter().zip(texts).map(|((entry, after), (comments, source))| {
        let (after, view) = (after.as_deref().map(written), AuditEntryView::from(&**entry));
        let [comments_before, comments_after] = comments;
        AuditEntryView { after, comments_before, comments_after, source, ..view }
    });
    Ok(asked.answer_read(&views.collect::<Vec<_>>()))
}
