//! Numbers of ended executions by outcome: [`Totals`].

use serde::{Deserialize, Serialize};

use crate::collections::boxed_default::Nothing;
use crate::model::execution::{Execution, Outcome};
use crate::time::Wall;

/// Numbers of ended executions by outcome, since the cluster reached the level
/// `TOTALS`. No number ever decreases: an execution that was
/// lost and whose real result arrives later is counted again, by that result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// Executions that succeeded.
    pub succeeded: u64,
    /// Executions that failed.
    pub failed: u64,
    /// Executions that were given up as lost because their node died.
    pub lost: u64,
    /// Executions that were cancelled.
    pub cancelled: u64,
    /// Scheduled times that were deliberately skipped.
    pub skipped: u64,
    /// Scheduled times at which the job could not run in time.
    pub missed: u64,
    /// Total running time of all executions with a known end, in milliseconds.
    pub millis: u64,
    /// The time of the last missed run of the job, recorded from the level `LOST` on. A skipped
    /// run counts too if the job has stopped running. It is 0 if there was none, and always 0 in
    /// the totals of the cluster.
    #[serde(default, rename = "missed_at@2")]
    pub missed_at: Wall,
}

impl Nothing for Totals {
    const NOTHING: &'static Self = &Self {
        succeeded: 0,
        failed: 0,
        lost: 0,
        cancelled: 0,
        skipped: 0,
        missed: 0,
        millis: 0,
        missed_at: Wall::from_micros(0),
    };
}

impl Totals {
    /// Counts an execution, or the scheduled times for which its record stands.
    #[doc(hidden)]
    pub fn count(&mut self, execution: &Execution) {
        let number = match execution.outcome {
            Outcome::Succeeded => &mut self.succeeded,
            Outcome::Failed => &mut self.failed,
            Outcome::Lost => &mut self.lost,
            Outcome::Cancelled => &mut self.cancelled,
            Outcome::Skipped => &mut self.skipped,
            Outcome::Missed => &mut self.missed,
            Outcome::Claimed | Outcome::Running | Outcome::Waiting => return,
        };
        *number = number.saturating_add(execution.span.map_or(1, |span| span.count));
        if let (true, Some((start, end))) =
            (execution.outcome != Outcome::Lost, execution.started_at.zip(execution.finished_at))
        {
            let millis = u64::try_from(end.saturating_since(start).as_millis()).unwrap_or(u64::MAX);
            self.millis = self.millis.saturating_add(millis);
        }
    }

    /// Adds the numbers of `other`.
    #[doc(hidden)]
    pub fn add(&mut self, other: &Self) {
        let Self { succeeded, failed, lost, cancelled, skipped, missed, millis, .. } = self;
        let more = other.by_outcome().map(|(_, count)| count).into_iter().chain([other.millis]);
        for (own, more) in
            [succeeded, failed, lost, cancelled, skipped, missed, millis].into_iter().zip(more)
        {
            *own = own.saturating_add(more);
        }
    }

    /// Returns each outcome with its number.
    pub fn by_outcome(&self) -> [(Outcome, u64); 6] {
        [
            (Outcome::Succeeded, self.succeeded),
            (Outcome::Failed, self.failed),
            (Outcome::Lost, self.lost),
            (Outcome::Cancelled, self.cancelled),
            (Outcome::Skipped, self.skipped),
            (Outcome::Missed, self.missed),
        ]
    }
}
