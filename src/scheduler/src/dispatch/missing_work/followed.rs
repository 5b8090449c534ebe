//! The work that the jobs after a parent have done, by its scheduled times: [`Followed`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::losses::{lost_in, takes_up};
use crate::id::JobName;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::state::State;
use crate::time::Wall;
use crate::verdict::may_have_effect;

/// The jobs that have done work for each time, or may have done some.
#[derive(Debug, Default)]
pub(super) struct Followed(BTreeMap<Wall, BTreeMap<JobName, ChildWork>>);

#[derive(Debug, Default)]
struct ChildWork {
    /// Whether some of it is not lost.
    has_known_work: bool,
    /// The records with lost work that no later one has taken up.
    lost: Vec<Arc<Execution>>,
}

impl Followed {
    /// Adds a record. Those of one job come in the order of their ids.
    pub(super) fn add(&mut self, execution: &Arc<Execution>) {
        let known = self.0.get_mut(&execution.time()).and_then(|it| it.get_mut(&execution.job));
        known.into_iter().for_each(|it| it.lost.retain(|lost| !takes_up(execution, lost)));
        if may_have_effect(execution) {
            let work = self.entry(execution.time(), &execution.job);
            work.has_known_work |= !is_lost(execution);
            work.lost.extend((!lost_in(execution).is_empty()).then(|| Arc::clone(execution)));
        }
    }

    /// Adds the work that the state knows of a job, whichever records the history has deleted.
    pub(super) fn add_recalled(&mut self, state: &State, job: &Job) {
        for (time, is_lost) in state.recalled(job).effects() {
            self.entry(time, &job.spec.name).has_known_work |= !is_lost;
        }
    }

    fn entry(&mut self, time: Wall, job: &JobName) -> &mut ChildWork {
        self.0.entry(time).or_default().entry(job.clone()).or_default()
    }

    /// Returns the jobs with work for a time.
    pub(super) fn at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        self.0.get(&time).into_iter().flat_map(BTreeMap::keys)
    }

    /// Returns whether a job has work for a time.
    pub(super) fn has(&self, job: &JobName, time: Wall) -> bool {
        self.0.get(&time).is_some_and(|it| it.contains_key(job))
    }

    /// Returns the jobs with lost work for a time.
    pub(super) fn lost_at(&self, time: Wall) -> impl Iterator<Item = &JobName> {
        let all = self.0.get(&time).into_iter().flatten();
        all.filter(|(_, it)| !it.has_known_work || !it.lost.is_empty()).map(|(job, _)| job)
    }
}

/// Returns whether nobody knows if an execution has done its work.
pub(super) fn is_lost(execution: &Execution) -> bool {
    (execution.outcome == Outcome::Lost || execution.course.is_in_doubt)
        && execution.outcome != Outcome::Succeeded
}
