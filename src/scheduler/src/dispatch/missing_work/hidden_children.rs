//! The work of the child jobs that a restricted role cannot see: [`HiddenChildren`].

use std::collections::BTreeSet;
use std::sync::Arc;

use super::children_in_doubt::ChildrenInDoubt;
use super::cleared_children::TrimmedChildren;
use super::followed::Followed;
use crate::history::query::{Page, Select};
use crate::id::{ExecutionId, JobName};
use crate::model::access::Role;
use crate::model::execution::Execution;
use crate::model::options::RunOn;
use crate::model::rerun::PlannedRuns;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;

/// Finds the hidden jobs that a rerun has to spare: call [`Self::read`] with the unfiltered answer
/// to each [`Self::next_query`]. The client must not see their names.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct HiddenChildren {
    period: (Wall, Wall),
    /// The unfiltered state, if the role is restricted.
    whole: Option<State>,
    /// The jobs that the role cannot see. A plan decides about the others itself.
    names: BTreeSet<JobName>,
    /// The jobs that are still to be read, the next one last, and its last record so far.
    unread: Vec<JobName>,
    after: Option<ExecutionId>,
    followed: Followed,
    /// The jobs that may lack records because of the limits of the history.
    pub(super) trimmed: TrimmedChildren,
    /// The times that a lost cluster had still to run for these jobs.
    pub(super) in_doubt: ChildrenInDoubt,
}

impl HiddenChildren {
    /// Begins to read the jobs after `job` that `role` cannot see, and the jobs after these.
    /// `whole` is the unfiltered state.
    pub fn new(whole: &State, role: &Role, job: &JobName, period: (Wall, Wall)) -> Self {
        let mut children = Self { period, whole: Some(whole.clone()), ..Self::default() };
        if whole.level() < Level::MISSING_WORK {
            return children;
        }
        let all = whole.with_descendants(std::iter::once(job));
        let hidden = whole.with_descendants(all.iter().skip(1).filter(|it| whole.hides(role, it)));
        children.names.extend(hidden.iter().filter(|it| whole.hides(role, it)).cloned());
        for job in hidden.iter().filter_map(|it| whole.job(it)) {
            if job.spec.rules().run_on != RunOn::Failure {
                children.unread.push(job.spec.name.clone());
                children.in_doubt.add_job(whole, job);
                children.add(whole.open_of(job));
                children.followed.add_recalled(whole, job);
            }
        }
        children
    }

    /// Returns the next query of the execution history, or `None` if all is read.
    pub fn next_query(&self) -> Option<(JobName, Select)> {
        let (from, to) = self.period;
        Some((self.unread.last()?.clone(), Select::Scheduled { from, to, after: self.after }))
    }

    /// Takes the answer to the last query.
    pub fn read(&mut self, page: &Page) {
        self.after = page.scan.next;
        self.add(page.rows.iter());
        if let Some(job) = self.unread.last() {
            self.trimmed.add(job, page.scan);
        }
        self.unread.pop_if(|_| self.after.is_none());
    }

    fn add<'a>(&mut self, records: impl Iterator<Item = &'a Arc<Execution>>) {
        for execution in records.filter(|it| !it.follows_variant()) {
            self.in_doubt.add_record(execution);
            self.followed.add(execution);
        }
    }

    /// Returns the jobs that have done work for a time.
    pub(super) fn at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        self.followed.at(time).chain(self.in_doubt.former_days.done_at(time))
    }

    /// Returns whether one of these jobs has lost work for a time.
    pub(super) fn has_lost(&self, time: Wall) -> bool {
        self.followed.lost_at(time).next().is_some()
    }

    /// Returns whether one of these jobs is active for a time, and so can still lose work.
    pub(super) fn is_at_work(&self, time: Wall) -> bool {
        let Some(whole) = &self.whole else { return false };
        self.at(time).filter_map(|it| whole.job(it)).any(|job| whole.is_at_work(job, time))
    }

    /// Keeps these jobs from following the planned runs for the times of their work.
    pub fn spare_in(&self, runs: &mut Arc<PlannedRuns>) {
        State::edit_planned_spared(runs, &|time, spared| spared.extend(self.at(time).cloned()));
    }

    /// Keeps these jobs from following the planned runs for times of which they may lack records.
    pub fn spare_trimmed_in(&self, runs: &mut Arc<PlannedRuns>) {
        State::edit_planned_spared(runs, &|time, spared| {
            for job in self.trimmed.at(time, time) {
                if self.names.contains(job) && !spared.contains(job) {
                    spared.push(job.clone());
                }
            }
        });
    }
}
