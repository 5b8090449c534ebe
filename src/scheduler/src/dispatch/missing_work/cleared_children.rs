//! The child jobs whose history a user has deleted: [`ClearedChildren`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::check::Repetition;
use crate::history::audit_entry::Act;
use crate::history::query::{Page, Scan, Select, Subject};
use crate::history::retention::DEEDS_PAGE_MAX;
use crate::id::{ExecutionId, JobName};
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
    /// The present name of each job, by its name before that entry.
    names: BTreeMap<JobName, JobName>,
    /// The jobs whose names the client must not see.
    hidden: BTreeSet<JobName>,
    /// When the history of each job was last deleted.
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
            if whole.job(&name).is_some_and(|it| it.spec.rules().run_on != RunOn::Failure) {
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
            if entry.act == Act::Create {
                let present = self.names.remove(name);
                self.names.extend(entry.renamed_from().zip(present));
            } else if entry.act == Act::Forget
                && let Some(present) = self.names.get(name)
            {
                self.deleted_at.entry(present.clone()).or_insert(entry.at);
            }
        }
    }

    /// Returns the repetition if one of these jobs would follow a time whose first record is from
    /// `recorded`. The `spared` jobs do not follow.
    pub(super) fn repetition(&self, recorded: Wall, spared: &[JobName]) -> Option<Repetition> {
        let (job, _) =
            self.deleted_at.iter().find(|(job, at)| **at >= recorded && !spared.contains(job))?;
        let child = if self.hidden.contains(job) {
            "a child job that is hidden from your role".to_owned()
        } else {
            format!("its child job {job}")
        };
        Some(Repetition::of_run(format!("{child} may have run, because its history was deleted")))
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
