//! The work of the child jobs that a restricted role cannot see: [`HiddenChildren`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::history::query::{Page, Select};
use crate::id::{ExecutionId, JobName};
use crate::model::access::Role;
use crate::model::execution::Execution;
use crate::model::options::RunOn;
use crate::model::rerun::PlannedRuns;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;
use crate::verdict::may_have_effect;

/// Finds the hidden jobs that a rerun has to spare: call [`Self::read`] with the unfiltered answer
/// to each [`Self::next_query`]. The client must not see their names.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct HiddenChildren {
    period: (Wall, Wall),
    /// The jobs that are still to be read, the next one last, and its last record so far.
    unread: Vec<JobName>,
    after: Option<ExecutionId>,
    /// The jobs that have done work for each time.
    followed: BTreeMap<Wall, BTreeSet<JobName>>,
}

impl HiddenChildren {
    /// Begins to read the jobs after `job` that `role` cannot see, and the jobs after these.
    /// `whole` is the unfiltered state.
    pub fn new(whole: &State, role: &Role, job: &JobName, period: (Wall, Wall)) -> Self {
        let mut children = Self { period, ..Self::default() };
        if whole.level() < Level::MISSING_WORK {
            return children;
        }
        let all = whole.with_descendants(std::iter::once(job));
        let hidden = whole.with_descendants(all.iter().skip(1).filter(|it| whole.hides(role, it)));
        for job in hidden.iter().filter_map(|it| whole.job(it)) {
            if job.spec.rules().run_on != RunOn::Failure {
                children.unread.push(job.spec.name.clone());
                children.add(whole.open_of(job));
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
        self.unread.pop_if(|_| self.after.is_none());
    }

    fn add<'a>(&mut self, records: impl Iterator<Item = &'a Arc<Execution>>) {
        for execution in records.filter(|it| may_have_effect(it) && !it.follows_variant()) {
            self.followed.entry(execution.time()).or_default().insert(execution.job.clone());
        }
    }

    /// Returns the jobs that have done work for a time.
    pub(super) fn at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        self.followed.get(&time).into_iter().flatten()
    }

    /// Keeps these jobs from following the planned runs for the times of their work.
    pub fn spare_in(&self, runs: &mut Arc<PlannedRuns>) {
        State::edit_planned_spared(runs, &|time, spared| spared.extend(self.at(time).cloned()));
    }
}
