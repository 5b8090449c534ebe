//! Counters of runs and executions in the reference model: [`RunCounts`], [`Ends`] and [`Group`].

use std::collections::BTreeMap;

use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::execution_totals::Totals;
use cronclave_core::jobs::job::Job;
use cronclave_core::state::State;
use cronclave_core::state::command::Counts;
use cronclave_core::state::run_counts::Day;
use cronclave_core::time::Wall;

/// Number of ended executions that had a node, by result. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) lost: u64,
    pub(crate) cancelled: u64,
}

impl Ends {
    /// Returns the totals that the product shows.
    pub(crate) fn of(shown: &Totals) -> Self {
        let Totals { succeeded, failed, lost, cancelled, .. } = *shown;
        Self { succeeded, failed, lost, cancelled }
    }

    pub(crate) fn count(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Succeeded => self.succeeded += 1,
            Outcome::Failed => self.failed += 1,
            Outcome::Lost => self.lost += 1,
            Outcome::Cancelled => self.cancelled += 1,
            Outcome::Claimed
            | Outcome::Running
            | Outcome::Skipped
            | Outcome::Missed
            | Outcome::Waiting => {}
        }
    }
}

/// The results of a job's executions. Each attempt counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunCounts {
    /// All results, from the level on at which clusters count them.
    pub(crate) ends: Ends,
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    pub(crate) last_success: Option<Wall>,
    pub(crate) last_error: Option<Wall>,
}

impl RunCounts {
    /// Returns the counters that the product shows for a job.
    pub(crate) fn of(shown: &Job) -> Self {
        Self {
            ends: Ends::of(&shown.totals),
            succeeded: shown.success_count,
            failed: shown.error_count,
            last_success: shown.last_success,
            last_error: shown.last_error,
        }
    }

    /// An execution has ended. `is_correction` says that it was recorded as lost before.
    pub(crate) fn on_end(&mut self, outcome: Outcome, stamp: Wall, is_correction: bool) {
        self.failed = self.failed.saturating_sub(u64::from(is_correction));
        if outcome == Outcome::Succeeded {
            self.succeeded += 1;
            self.last_success = Some(stamp);
        } else if !matches!(outcome, Outcome::Skipped | Outcome::Missed) {
            self.failed += 1;
            self.last_error = Some(stamp);
        }
    }

    /// Raises the counters to those of another cluster, for an import.
    pub(crate) fn raise(&mut self, counts: Counts) {
        self.succeeded = self.succeeded.max(counts.successes);
        self.failed = self.failed.max(counts.errors);
        self.last_success = self.last_success.max(counts.last_success);
        self.last_error = self.last_error.max(counts.last_error);
    }

    /// Resets the counters, because the history was deleted. The totals stay.
    pub(crate) fn forget(&mut self) {
        *self = Self { ends: self.ends, ..Self::default() };
    }
}

/// Numbers of executions that succeeded and that did not, by the day of their end in UTC.
#[derive(Debug, Default)]
pub(crate) struct Days(BTreeMap<i64, (u64, u64)>);

impl Days {
    /// Returns the numbers that the product shows.
    pub(super) fn of(state: &State) -> Self {
        Self(state.tally().days().map(|day| (day.number, (day.succeeded, day.failed))).collect())
    }

    /// Counts an execution. `lost_at` is the time at which it was counted as lost, if it was.
    pub(crate) fn on_end(&mut self, outcome: Outcome, at: Wall, lost_at: Option<Wall>) {
        let day = |at: Wall| at.as_secs().div_euclid(86_400);
        if let Some((_, failed)) = lost_at.and_then(|at| self.0.get_mut(&day(at))) {
            *failed = failed.saturating_sub(1);
        }
        if matches!(outcome, Outcome::Skipped | Outcome::Missed) {
            return;
        }
        let (succeeded, failed) = self.0.entry(day(at)).or_default();
        *(if outcome == Outcome::Succeeded { succeeded } else { failed }) += 1;
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the days, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Day> {
        self.0.iter().map(|(&number, &(succeeded, failed))| Day { number, succeeded, failed })
    }
}

/// Executions of one run, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) open: u32,
    pub(crate) succeeded: u32,
    pub(crate) failed: u32,
}
