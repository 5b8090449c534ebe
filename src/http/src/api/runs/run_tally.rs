//! Counts the executions that a search finds, by outcome, job and time: [`Tally`].
//!
//! It keeps one execution for each job and a fixed number of the newest, however many it counts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_base::time::Wall;
use cronclave_jobs::model::execution::Execution;
use cronclave_schedule::id::JobName;

use super::run_filter::FAILURES;

/// Maximum number of single executions that are listed.
pub(crate) const NEWEST_MAX: usize = 1_000;

/// Returns the time by which the history sorts an ended execution.
pub(crate) fn end_of(execution: &Execution) -> Wall {
    execution.finished_at.unwrap_or(execution.claimed_at)
}

/// Numbers of executions. A record of several missed or skipped times counts once for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) all: u64,
    pub(crate) failures: u64,
}

impl Counts {
    fn of(execution: &Execution) -> Self {
        let all = execution.span.map_or(1, |span| span.count);
        Self { all, failures: if FAILURES.contains(&execution.outcome) { all } else { 0 } }
    }

    fn add(&mut self, more: Self) {
        self.all = self.all.saturating_add(more.all);
        self.failures = self.failures.saturating_add(more.failures);
    }
}

/// An execution in a list, which can stand for all of its job.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The newest failure, or else the newest execution.
    pub(crate) row: Arc<Execution>,
    pub(crate) counts: Counts,
}

/// The executions that were found.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) outcomes: BTreeMap<&'static str, u64>,
    pub(crate) jobs: BTreeMap<JobName, Entry>,
    pub(crate) newest: Vec<Entry>,
    /// Number of all records, including those beyond [`NEWEST_MAX`].
    pub(crate) records: usize,
    /// The parts of the period that are counted separately, each with its start, oldest first.
    pub(crate) parts: Vec<(Wall, Counts)>,
}

impl Tally {
    /// Counts an execution that is older than all that were counted before.
    pub(crate) fn add(&mut self, execution: Arc<Execution>) {
        let counts = Counts::of(&execution);
        self.records += 1;
        let of_outcome = self.outcomes.entry(execution.outcome.as_str()).or_default();
        *of_outcome = of_outcome.saturating_add(counts.all);
        let part =
            self.parts.partition_point(|(start, _)| *start <= end_of(&execution)).checked_sub(1);
        if let Some(part) = part {
            self.parts[part].1.add(counts);
        }
        let new = Entry { row: execution, counts };
        if self.newest.len() < NEWEST_MAX {
            self.newest.push(new.clone());
        }
        let Some(entry) = self.jobs.get_mut(&new.row.job) else {
            self.jobs.insert(new.row.job.clone(), new);
            return;
        };
        if counts.failures > 0 && entry.counts.failures == 0 {
            entry.row = new.row;
        }
        entry.counts.add(counts);
    }

    /// Returns an entry for each job. Jobs with failures come first, those that fail `alike` after
    /// the others, and jobs with few executions before those with many.
    pub(crate) fn by_job(&self, alike: &BTreeSet<JobName>) -> Vec<&Entry> {
        let mut all: Vec<&Entry> = self.jobs.values().collect();
        all.sort_by_cached_key(|Entry { row, counts, .. }| {
            (counts.failures == 0, alike.contains(&row.job), counts.all, Reverse(end_of(row)))
        });
        all
    }
}
