//! The child jobs whose history may not cover a time: [`ClearedChildren`].
//!
//! A missing record proves that a child has not run only if its history is complete. So the child
//! has to be older than the records of that time, and no history under one of its names may have
//! been deleted since. The state knows such deletions; the audit log adds those from before level
//! 12.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::uncovered::Uncovered;
use crate::history::audit_entry::Act;
use crate::history::query::{Page, Scan, Select, Subject};
use crate::history::retention::DEEDS_PAGE_MAX;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::access::Role;
use crate::model::options::RunOn;
use crate::model::rerun::PlannedRuns;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;

/// Finds the jobs that may have done work without having a record of it: call [`Self::read`] with
/// the unfiltered answer to each [`Self::next_query`] of the audit log.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ClearedChildren {
    since: Wall,
    /// The oldest entry that was read; `None` if all is read.
    before: Option<ExecutionId>,
    /// The present name of each job, by each name that it has had since that entry.
    names: BTreeMap<JobName, JobName>,
    /// The jobs whose names the client must not see.
    hidden: BTreeSet<JobName>,
    /// The log entry with which the history of each job begins.
    created: BTreeMap<JobName, LogIndex>,
    /// When the history of each job, or an earlier job of the same name, was last deleted.
    pub(crate) deleted_at: BTreeMap<JobName, Wall>,
}

/// The jobs of which the limits of the history may have deleted records.
#[derive(Debug, Default)]
pub(super) struct TrimmedChildren(BTreeMap<JobName, Scan>);

impl TrimmedChildren {
    /// Notes what a page of a job's records leaves out.
    pub(super) fn add(&mut self, job: &JobName, scan: Scan) {
        let all = self.0.entry(job.clone()).or_default();
        *all = all.and(scan);
    }

    /// Returns the jobs that may have lost records of a `time` whose first one is from `recorded`.
    pub(super) fn at(&self, time: Wall, recorded: Wall) -> impl Iterator<Item = &JobName> {
        let all = self.0.iter().filter(move |(_, scan)| {
            Some(recorded) < scan.complete_from || Some(time) < scan.reruns_from
        });
        all.map(|(job, _)| job)
    }
}

impl ClearedChildren {
    /// Begins to read what has happened to the jobs after `job` from `since` on. `whole` is the
    /// unfiltered state.
    pub fn new(whole: &State, role: &Role, job: &JobName, since: Wall) -> Self {
        let mut children = Self { since, ..Self::default() };
        if whole.level() < Level::MISSING_WORK {
            return children;
        }
        for name in whole.with_descendants(std::iter::once(job)).into_iter().skip(1) {
            if whole.hides(role, &name) {
                children.hidden.insert(name.clone());
            }
            let job = whole.job(&name).filter(|it| it.spec.rules().run_on != RunOn::Failure);
            if let Some(job) = job {
                children.created.insert(name.clone(), job.created);
                children.deleted_at.extend(whole.cleared_at(&name).map(|at| (name.clone(), at)));
                children.names.insert(name.clone(), name);
            }
        }
        children.before = whole.applied().map(|claim| ExecutionId { claim, slot: u32::MAX });
        children
    }

    /// Returns the next query of the audit log, or `None` if all is read.
    pub fn next_query(&self) -> Option<Select> {
        let before = self.before;
        (before.is_some() && !self.names.is_empty()).then_some(Select::Deeds {
            of: Subject::Anything,
            before,
            limit: DEEDS_PAGE_MAX,
        })
    }

    /// Takes the answer to the last query.
    pub fn read(&mut self, page: &Page) {
        self.before = page.deeds.last().filter(|it| it.at >= self.since).map(|it| it.id);
        for entry in &page.deeds {
            let Some(name) = &entry.job else { continue };
            let Some(present) = self.names.get(name).cloned() else { continue };
            let deletes_job = entry.act == Act::Delete && entry.other_name().is_none();
            if let Some(former) = entry.renamed_from() {
                self.names.insert(former, present);
            } else if deletes_job || entry.act == Act::Forget {
                self.deleted_at.entry(present).or_insert(entry.at);
            }
        }
    }

    /// Returns the jobs that may lack records of a `time`, each with the reason. `first` is the
    /// start and the id of the parent's oldest known run for that time.
    pub(super) fn at(
        &self,
        time: Wall,
        first: Option<(Wall, ExecutionId)>,
    ) -> impl Iterator<Item = Uncovered<'_>> {
        // The parent can have lost its earlier records too, and a time can run before it has come.
        let is_since = move |at: Wall| at > time || first.is_some_and(|(began, _)| at >= began);
        let deleted = self.deleted_at.iter().filter(move |(_, at)| is_since(**at));
        let deleted = deleted.map(|(job, _)| (job, "its history was deleted"));
        let is_later = move |index: LogIndex| first.is_some_and(|(_, run)| index > run.claim);
        let newer = self.created.iter().filter(move |(_, index)| is_later(**index));
        let newer =
            newer.map(|(job, _)| (job, "it was created since, and may replace another job"));
        let all = deleted.chain(newer);
        all.map(|(job, why)| Uncovered { job, is_hidden: self.hidden.contains(job), why })
    }

    /// Keeps the hidden jobs from following the planned runs for times before the deletion.
    pub fn spare_hidden_in(&self, runs: &mut Arc<PlannedRuns>) {
        State::edit_planned_spared(runs, &|time, spared| {
            for (job, at) in &self.deleted_at {
                if *at >= time && self.hidden.contains(job) && !spared.contains(job) {
                    spared.push(job.clone());
                }
            }
        });
    }
}
