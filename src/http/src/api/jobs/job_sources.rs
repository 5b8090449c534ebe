//! Stores and finds the YAML texts of jobs, which the audit log keeps with their versions.
//!
//! **Invariants**
//! - A caller gets only the text of a version that it may read.
//! - A text is stored unchecked, and shown only if it means its version.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::node::request::{Consistency, Reply, Request};
use cronclave_formats::job_source;
use cronclave_jobs::history::audit_entry::Versions;
use cronclave_jobs::history::query::{Select, Subject};
use cronclave_jobs::history::retention::DEEDS_PAGE_MAX;
use cronclave_jobs::model::access::{Rank, Role};
use cronclave_jobs::model::definitions::{Edit, Item};
use cronclave_jobs::model::job::JobSpec;
use cronclave_schedule::id::JobName;
use cronclave_scheduler::planning::plan::edits::Plan;
use cronclave_scheduler::state::State;
use cronclave_scheduler::state::level::Level;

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

impl ApiCall {
    /// Returns the text of a job, if it has one that means it and the audit log can be read.
    pub(crate) async fn source_of(&self, spec: &Arc<JobSpec>) -> Option<Arc<str>> {
        let text = self.stored_sources(vec![Arc::clone(spec)]).await.ok()?.pop_first()?.1;
        let spec = Arc::clone(spec);
        compute(move || job_source::means(&text, &written(&spec)).then_some(text)).await.ok()?
    }

    /// Returns for each job the newest text that was stored with this very definition.
    pub(crate) async fn stored_sources(
        &self,
        jobs: Vec<Arc<JobSpec>>,
    ) -> Result<Sources, ApiError> {
        if jobs.len() > SINGLY_MAX {
            return self.search_sources(Subject::Anything, &jobs).await;
        }
        let mut found = Sources::new();
        for job in jobs.chunks(1) {
            found.append(&mut self.search_sources(Subject::Job, job).await?);
        }
        Ok(found)
    }

    /// Reads the audit log backwards, until it ends or each job has a text.
    async fn search_sources(
        &self,
        of: Subject,
        jobs: &[Arc<JobSpec>],
    ) -> Result<Sources, ApiError> {
        let (job, mut limit) = match (of, jobs) {
            (Subject::Job, [only]) => (only.name.clone(), FIRST_PAGE),
            _ => (JobName::least(), DEEDS_PAGE_MAX),
        };
        let open = jobs.iter().map(|it| (&it.name, (it, Versions::new(Some(Arc::clone(it))))));
        let (mut open, mut found, mut before) = (BTreeMap::from_iter(open), Sources::new(), None);
        while !open.is_empty() {
            // The history of this server is at least as new as the state that it has returned.
            let (select, consistency) = (Select::Deeds { of, before, limit }, Consistency::Stale);
            let request = Request::Executions { job: job.clone(), select, consistency };
            let reply = self.ask(Self::deadline(), request).await?;
            let Reply::Executions(page) = reply else { return Err(mismatch(&reply)) };
            for entry in page.deeds.iter().filter(|entry| entry.is_version()) {
                let Some(name) = &entry.job else { continue };
                let Some((spec, versions)) = open.get_mut(name) else { continue };
                let is_present = versions.after(entry).as_ref() == Some(*spec);
                if let (Some(text), true) = (&entry.source, is_present) {
                    found.insert(name.clone(), Arc::clone(text));
                    open.remove(name);
                }
            }
            if (page.deeds.len() as u64) < limit {
                break;
            }
            (before, limit) = (page.deeds.last().map(|entry| entry.id), DEEDS_PAGE_MAX);
        }
        Ok(found)
    }

    /// Adds the texts to the edits of their jobs. A job that the plan leaves as it is gets an edit
    /// if its text is new. Returns the number of these jobs.
    pub(crate) async fn add_sources(
        &self,
        plan: &mut Plan,
        mut sources: Sources,
    ) -> Result<usize, ApiError> {
        let role = &self.caller.role;
        if !are_stored(&plan.before, role) {
            return Ok(0);
        }
        let may_write = |spec: &&Arc<JobSpec>| role.rank_for(spec) >= Some(Rank::Editor);
        for edit in plan.edits.iter_mut().filter(|edit| edit.renames().is_none()) {
            let spec = edit.after.job().filter(may_write);
            edit.source = spec.and_then(|spec| sources.remove(&spec.name));
        }
        let unchanged = sources.keys().filter_map(|name| Some(&plan.after.job(name)?.spec));
        let unchanged: Vec<_> = unchanged.filter(may_write).cloned().collect();
        let (stored, before) = (self.stored_sources(unchanged.clone()).await?, plan.edits.len());
        for spec in unchanged {
            let source = sources.remove(&spec.name).filter(|it| stored.get(&spec.name) != Some(it));
            let edit = Edit { source, ..Edit::new(Item::from(Arc::clone(&spec)), spec.into()) };
            if edit.source.is_some() && plan.after.check_edit(role, &edit).is_ok() {
                plan.edits.push(edit);
            }
        }
        Ok(plan.edits.len() - before)
    }
}
