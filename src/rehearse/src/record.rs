//! Everything that has happened in the simulation of a scenario: [`Record`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::state::State;
use cronclave_core::time::Wall;
use cronclave_sim_engine::story::Moment;

/// The end of something that has not ended.
pub(super) const NEVER: Wall = Wall::from_micros(i64::MAX);

/// The periods in which a condition held, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Periods(pub(super) Vec<Range<Wall>>);

impl Periods {
    /// Records whether the condition holds now. Returns whether that is a change.
    pub(super) fn set(&mut self, now: Wall, holds: bool) -> bool {
        match (self.0.last_mut().filter(|last| last.end == NEVER), holds) {
            (Some(open), false) => open.end = now,
            (None, true) => self.0.push(now..NEVER),
            (Some(_), true) | (None, false) => return false,
        }
        true
    }

    /// Returns the periods that overlap the time from `from` to `to`.
    pub(super) fn during(&self, from: Wall, to: Wall) -> impl Iterator<Item = &Range<Wall>> {
        let first = self.0.partition_point(|period| period.end <= from);
        self.0[first..].iter().take_while(move |period| period.start <= to)
    }

    /// Returns the lengths of their parts between `from` and `to`.
    pub(super) fn lengths(&self, from: Wall, to: Wall) -> impl Iterator<Item = Duration> {
        self.during(from, to).map(move |it| it.end.min(to).saturating_since(it.start.max(from)))
    }
}

/// A process that was started.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) job: JobName,
    pub(super) host: usize,
    pub(super) start: Wall,
    pub(super) end: Wall,
}

/// See the [module](self).
#[derive(Default)]
pub(super) struct Record {
    /// All executions, including those that are open at the end.
    pub(super) executions: BTreeMap<ExecutionId, Arc<Execution>>,
    pub(super) processes: BTreeMap<ExecutionId, Process>,
    /// Executions whose node ended while their process ran.
    pub(super) unreported: BTreeSet<ExecutionId>,
    /// The last state of the cluster.
    pub(super) state: State,
    /// For each machine, the periods in which it could get no runs.
    pub(super) outages: Vec<Periods>,
    pub(super) leaderless: Periods,
    /// For each label, the periods in which its limit was reached.
    pub(super) limits: BTreeMap<String, Periods>,
    /// For each machine with `max-runs`, and each number of slots that jobs take: the periods in
    /// which fewer were free.
    pub(super) full: BTreeMap<usize, BTreeMap<u32, Periods>>,
    /// The faults and their ends, in words.
    pub(super) faults: Vec<(Wall, String)>,
    /// Starts, ends and roles of nodes, with times since the start of the period.
    pub(super) moments: Vec<Moment>,
}
