//! Stores and finds the YAML texts of jobs. The state has the text of each job. Those that were
//! saved before level 12 are only in the audit log.
//!
//! **Invariants**
//! - A caller gets only the text of a job that it may read.
//! - A text is shown with all later changes of its job, so it always defines the stored job.
//! - An edit with a text is rejected if the job has changed since it was planned.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::node::request::{Consistency, Reply, Request, RequestError};
use cronclave_formats::job_source;
use cronclave_jobs::history::audit_entry::{Act, AuditEntry, Versions};
use cronclave_jobs::history::query::{Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{Edit, Item};
use cronclave_jobs::model::job::JobSpec;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::level::Level;
use schemars::JsonSchema;
use serde::Serialize;

use crate::api::cluster::audit::written;
use crate::computing::compute;
use crate::error::ApiError;
use crate::{ApiCall, mismatch};

/// Up to this number of jobs, the entries of each are read. For more, the whole log is read once.
const SINGLY_MAX: usize = 100;

/// Number of entries of a job that are read first. Its text is usually in the newest one.
const FIRST_PAGE: u64 = 8;

/// Texts by the names of their jobs.
pub(crate) type Sources = BTreeMap<JobName, Arc<str>>;

/// Returns whether the cluster stores the texts that a role sends.
pub(crate) fn are_stored(state: &State, role: &Role) -> bool {
    state.level() >= Level::SOURCES && role.rank >= Rank::Editor
}

/// Returns a stored text with the changes that its job has got since.
pub(crate) fn shown(text: &str, spec: &JobSpec) -> String {
    job_source::rewritten(text, &written(spec))
}

/// The comments in which two texts of a job differ.
#[derive(Default, JsonSchema, Serialize)]
pub(crate) struct CommentChanges {
    /// Comments of the earlier text.
    removed: Vec<String>,
    /// Comments of the later text.
    added: Vec<String>,
}

impl CommentChanges {
    /// Compares two texts; `None` if they have the same comments. Their order is layout, because an
    /// export into a list has to move those above and below a job.
    pub(crate) fn between(before: &str, after: &str) -> Option<Self> {
        let [before, after] = [before, after].map(job_source::comments);
        let removed = job_source::missing_comments(&before, &after);
        let added = job_source::missing_comments(&after, &before);
        (!removed.is_empty() || !added.is_empty()).then_some(Self { removed, added })
    }
}

/// Adds texts to the edits of their jobs, where `role` may set them. A job that the plan leaves as
/// it is gets an edit if its text is new. `whole` is the state that the plan is based on. Returns
/// the number of these edits.
pub(crate) fn add_to_plan(
    plan: &mut Plan,
    mut sources: Sources,
    whole: &State,
    role: &Role,
) -> usize {
    if !are_stored(whole, role) {
        return 0;
    }
    let may_write = |spec: &&Arc<JobSpec>| role.rank_for(spec) >= Some(Rank::Editor);
    let is_revised = whole.level() >= Level::REVISED_SOURCES;
    let seen = &plan.before;
    let revision = |job: &JobName| if is_revised { Some(seen.job(job)?.revision) } else { None };
    for edit in plan.edits.iter_mut().filter(|edit| edit.renames().is_none()) {
        let Some(spec) = edit.after.job().filter(may_write) else { continue };
        // An edit of a restore may bring only progress, which is no change for the audit log.
        let is_same = edit.progress.is_some() && edit.before == edit.after;
        let present = whole.source(&spec.name).map_or("", |it| it);
        if let Some(text) = sources.remove(&spec.name).filter(|it| !is_same || **it != *present) {
            (edit.revision, edit.source) = (revision(&spec.name), Some(text));
        }
    }
    let count = plan.edits.len();
    for (name, text) in sources {
        let Some(spec) = plan.after.job(&name).map(|it| &it.spec).filter(may_write) else {
            continue;
        };
        let item = Item::from(Arc::clone(spec));
        let (source, revision) = (Some(text), revision(&name));
        let edit = Edit { source, revision, ..Edit::new(item.clone(), item) };
        let is_new =
            whole.source(&name).map_or("", |it| it) != edit.source.as_deref().unwrap_or("");
        if (is_new || !is_revised) && plan.after.check_edit(role, &edit).is_ok() {
            plan.edits.push(edit);
        }
    }
    plan.edits.len() - count
}

impl ApiCall {
    /// Returns a state with the texts of the jobs in `seen`, which is the view of the caller.
    pub(crate) async fn with_sources(&self, seen: &State) -> State {
        if self.caller.role.is_narrow() { self.api.local_state().await } else { seen.clone() }
    }

    /// Returns the text of a job in the view of the caller, if it has one.
    pub(crate) async fn source_of(&self, seen: &State, spec: &Arc<JobSpec>) -> Option<String> {
        let state = self.with_sources(seen).await;
        let text = self.stored_sources(&state, vec![Arc::clone(spec)]).await.ok()?.pop_first()?.1;
        let spec = Arc::clone(spec);
        compute(move || shown(&text, &spec)).await.ok()
    }

    /// Returns the texts with which these jobs of a whole state were last saved.
    pub(crate) async fn stored_sources(
        &self,
        state: &State,
        mut jobs: Vec<Arc<JobSpec>>,
    ) -> Result<Sources, ApiError> {
        let mut found = Sources::new();
        jobs.retain(|job| {
            let text = state.source(&job.name);
            found.extend(text.map(|text| (job.name.clone(), Arc::clone(text))));
            text.is_none()
        });
        if jobs.len() > SINGLY_MAX {
            found.append(&mut self.search_sources(Subject::Anything, &jobs, None).await?);
            return Ok(found);
        }
        for job in jobs.chunks(1) {
            found.append(&mut self.search_sources(Subject::Job, job, None).await?);
        }
        Ok(found)
    }

    /// As [`Self::stored_sources`], but a history that cannot be read does not hold up a change.
    pub(crate) async fn readable_sources(&self, state: &State, jobs: Vec<Arc<JobSpec>>) -> Sources {
        let of_state =
            |job: &Arc<JobSpec>| Some((job.name.clone(), state.source(&job.name)?.clone()));
        let all = self.stored_sources(state, jobs.clone()).await;
        all.unwrap_or_else(|_| jobs.iter().filter_map(of_state).collect())
    }

    /// Returns the texts that these entries of the audit log have replaced; empty for none.
    pub(crate) async fn earlier_sources(
        &self,
        entries: BTreeMap<JobName, Arc<AuditEntry>>,
    ) -> Result<Sources, ApiError> {
        let (mut found, mut searches) = (Sources::new(), 0);
        for (name, entry) in entries {
            let mut text = entry.source_before.clone();
            if text.is_none() && searches < SINGLY_MAX {
                searches += 1;
                let older =
                    self.search_sources(Subject::Job, entry.before.as_slice(), Some(entry.id));
                text = older.await?.pop_first().map(|(_, text)| text);
            }
            found.insert(name, text.unwrap_or_default());
        }
        Ok(found)
    }

    /// Reads the audit log backwards from `before`, until it ends or each job has a text: the
    /// newest one since the job was created, under any of its names, or else that of an earlier job
    /// with the very same definition.
    async fn search_sources(
        &self,
        of: Subject,
        jobs: &[Arc<JobSpec>],
        mut before: Option<ExecutionId>,
    ) -> Result<Sources, ApiError> {
        let is_single = of == Subject::Job;
        let mut limit = if is_single { FIRST_PAGE } else { DEEDS_PAGE_MAX };
        // By the name that a job had at the entry to read next.
        let mut open: BTreeMap<JobName, Vec<Search<'_>>> =
            jobs.iter().map(|it| (it.name.clone(), vec![Search::new(it)])).collect();
        let mut found = Sources::new();
        'pages: while let Some(first) = open.keys().next() {
            let job = if is_single { first.clone() } else { JobName::least() };
            // The history of this server is at least as new as the state that it has returned.
            let (select, consistency) = (Select::Deeds { of, before, limit }, Consistency::Stale);
            let request = Request::Executions { job: job.clone(), select, consistency };
            let reply = match self.ask(Self::deadline(), request).await {
                // The caller may not read the earlier name.
                Err(RequestError::JobNotFound(_)) => break,
                reply => reply?,
            };
            let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
            for entry in page.deeds.iter().filter(|entry| entry.is_version()) {
                let Some(name) = &entry.job else { continue };
                for mut search in open.remove(name).unwrap_or_default() {
                    let is_its = search.is_about_its_job(entry);
                    match &entry.source {
                        Some(text) if text.is_empty() => {}
                        Some(text) if is_its => {
                            found.insert(search.job.name.clone(), Arc::clone(text));
                        }
                        Some(_) | None => {
                            let old = entry.renamed_from().filter(|_| is_its);
                            open.entry(old.unwrap_or_else(|| name.clone()))
                                .or_default()
                                .push(search);
                        }
                    }
                }
                if is_single && !open.contains_key(&job) {
                    before = Some(entry.id);
                    continue 'pages;
                }
            }
            if (page.deeds.len() as u64) < limit {
                break;
            }
            (before, limit) = (page.deeds.last().map(|entry| entry.id), DEEDS_PAGE_MAX);
        }
        Ok(found)
    }
}

/// The search for the text of one job in the audit log.
struct Search<'a> {
    job: &'a Arc<JobSpec>,
    versions: Versions,
    /// The definition with which the job was created, once the search has passed that entry. The
    /// undo of a deletion creates a job as it was before.
    created_as: Option<Arc<JobSpec>>,
}

impl<'a> Search<'a> {
    fn new(job: &'a Arc<JobSpec>) -> Self {
        Self { job, versions: Versions::new(Some(Arc::clone(job))), created_as: None }
    }

    /// Takes the next older version under the name of the job. Returns whether its text counts.
    fn is_about_its_job(&mut self, entry: &AuditEntry) -> bool {
        let after = self.versions.after(entry);
        let is_its = self.created_as.is_none()
            || after == self.created_as
            || after.as_ref() == Some(self.job);
        if is_its {
            let is_first = entry.act == Act::Create && entry.renamed_from().is_none();
            self.created_as = is_first.then(|| after.unwrap_or_else(|| Arc::clone(self.job)));
        }
        is_its
    }
}
