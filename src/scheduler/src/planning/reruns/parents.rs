//! Which scheduled times of its parents a child follows: [`Cycle`].
//!
//! A child with one root job has the times of that job. Independent root jobs have their own
//! times, and the join that has combined them is long decided. So a plan matches each time with
//! the nearest one of every other root job.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::timing::Schedules;
use crate::id::JobName;
use crate::state::State;
use crate::time::{TICK, Wall};

/// One scheduled time of each root job, for which the jobs after them run once.
#[derive(Debug)]
pub(super) enum Cycle {
    /// The time of the only root job.
    Single(Wall),
    /// The time of each root job.
    Joined(BTreeMap<JobName, Wall>),
}

/// Why a time belongs to no cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unmatched {
    /// Its root job runs more often than another one, and has a time that is nearer to that.
    Surplus,
    /// A root job has no schedule, had another one then, or is hidden.
    NoSchedule,
}

impl Cycle {
    /// Returns the times under which a job can have a record for this cycle.
    pub(super) fn times_of(&self, state: &State, job: &JobName) -> BTreeSet<Wall> {
        match self {
            Self::Single(time) => BTreeSet::from([*time]),
            Self::Joined(all) => {
                state.firsts_of(job).iter().filter_map(|it| all.get(it)).copied().collect()
            }
        }
    }
}

/// Finds cycles.
#[derive(Default)]
pub(super) struct Matching(Schedules);

impl Matching {
    /// Returns the cycle in which a child has a record for `time`.
    pub(super) fn cycle(
        &mut self,
        state: &State,
        child: &JobName,
        time: Wall,
    ) -> Result<Cycle, Unmatched> {
        let roots = state.firsts_of(child);
        if roots.len() == 1 {
            return Ok(Cycle::Single(time));
        }
        let all = roots.iter().map(|root| Some((root.clone(), self.nearest(state, root, time)?)));
        let all: BTreeMap<_, _> = all.collect::<Option<_>>().ok_or(Unmatched::NoSchedule)?;
        let own = Vec::from_iter(all.iter().filter(|it| *it.1 == time).map(|it| it.0));
        if own.is_empty() {
            return Err(Unmatched::NoSchedule);
        }
        let mut has_nearer = |root, other: Wall| {
            self.nearest(state, root, other)
                .is_some_and(|it| distance(it, other) < distance(time, other))
        };
        match own.into_iter().all(|root| all.values().any(|other| has_nearer(root, *other))) {
            true => Err(Unmatched::Surplus),
            false => Ok(Cycle::Joined(all)),
        }
    }

    fn nearest(&mut self, state: &State, root: &JobName, time: Wall) -> Option<Wall> {
        let job = state.job(root)?;
        let after = self.0.unbounded(state, job).and_then(|next| next(time - TICK));
        let before = if after == Some(time) { None } else { self.0.before(state, job, time) };
        before.into_iter().chain(after).min_by_key(|it| distance(*it, time))
    }
}

fn distance(one: Wall, other: Wall) -> u64 {
    one.as_micros().abs_diff(other.as_micros())
}
