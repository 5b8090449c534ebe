//! What skipped runs mean for their job: it may have stopped running, or be a skipped child.
//!
//! Under `concurrency: forbid`, one run that hangs lets all later ones be skipped. From some point
//! on they count as missed: for the problems of the job, in lists, and for one notification. Their
//! records stay `skipped`.

use std::time::Duration;

use super::turn::Turn;
use crate::history::change::Change;
use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::execution_totals::Totals;
use crate::model::notifications::Occasion;
use crate::model::recent::Skips;
use crate::state::State;
use crate::state::alerts::run_problems::JobProblem;
use crate::state::level::Level;
use crate::state::reasons::{Reason, ReasonKind};
use crate::time::Wall;

/// A job has stopped after this many skipped runs in this time: the first pair is for frequent
/// jobs, and the second for rare ones. A single skipped run is never a problem.
const STOPPED_AFTER: [(u64, Duration); 2] =
    [(20, Duration::from_secs(45)), (2, Duration::from_secs(3_600))];

/// The skips also have to last this many average executions, since some jobs are due much more
/// often than they can run.
const AVERAGES_MIN: u64 = 3;

fn has_stopped(skips: Skips, totals: &Totals, now: Wall) -> bool {
    let lasted = now.saturating_since(skips.since);
    let average = totals.millis / totals.succeeded.saturating_add(totals.failed).max(1);
    STOPPED_AFTER.iter().any(|(count, time)| skips.count >= *count && lasted >= *time)
        && lasted >= Duration::from_millis(average.saturating_mul(AVERAGES_MIN))
}

/// Returns whether a run that nobody has asked for was skipped because an earlier one is active.
fn is_held_up(record: &Execution) -> bool {
    record.outcome == Outcome::Skipped
        && matches!(record.trigger, Trigger::Schedule | Trigger::Parent)
        && matches!(
            ReasonKind::of(&record.reason),
            Some(ReasonKind::EarlierRun | ReasonKind::LostAttempt)
        )
}

impl State {
    /// Updates the skips of jobs with the records of one log entry.
    pub(super) fn count_skips(&mut self, turn: &Turn) {
        if self.level < Level::STOPPED_JOBS {
            return;
        }
        for change in &turn.changes {
            if let Change::Put(record) = change
                && record.course.step.is_none()
            {
                self.count_skip(turn.stamp, record);
            }
        }
    }

    fn count_skip(&mut self, now: Wall, record: &Execution) {
        let Some(job) = self.job(&record.job).filter(|it| it.created == record.job_created) else {
            return;
        };
        let (before, time) = ((job.recent.skips, job.recent.skipped_for), record.time());
        let (mut skips, mut skipped_for) = before;
        if record.outcome != Outcome::Skipped {
            skips.take_if(|_| record.outcome != Outcome::Missed);
            skipped_for.take_if(|skipped| *skipped <= time);
        } else if record.trigger == Trigger::Parent
            // Such a record is about one node of a run.
            && record.course.absence.is_none()
            && record.node.is_none()
            && time > job.status_time
        {
            skipped_for = skipped_for.max(Some(time));
        }
        let mut stop = None;
        if is_held_up(record) {
            let skips = skips.get_or_insert_default();
            // The clock may have been put back.
            skips.since = if skips.count == 0 { now } else { skips.since.min(now) };
            skips.count = skips.count.saturating_add(record.span.map_or(1, |span| span.count));
            if skips.reported.is_some() || has_stopped(*skips, &job.totals, now) {
                skips.reported.get_or_insert(record.id);
                stop = Some(*skips);
            }
        }
        if (skips, skipped_for) != before {
            self.catalog.edit(&record.job, |job| {
                job.recent.edit(|it| (it.skips, it.skipped_for) = (skips, skipped_for));
            });
        }
        if let Some(skips) = stop {
            self.report_stop(now, record, skips);
        }
    }

    /// Counts a skipped run of a job that has stopped as missed. Only the first one notifies.
    fn report_stop(&mut self, now: Wall, record: &Execution, skips: Skips) {
        let Some(job) = self.job(&record.job).cloned() else { return };
        let cause = record.span.map_or(&*record.reason, |_| Reason::without_range(&record.reason));
        let reason = Reason::Stopped(skips.count, cause).to_string();
        let record = Execution { reason, ..record.clone() };
        let mut problem = JobProblem::of_stop(&job, &record, now);
        if skips.reported == Some(record.id) {
            (problem.since, problem.count) = (skips.since, skips.count);
            self.notice(now, &job.spec, &record, &[Occasion::Missed]);
        }
        self.alerts.add_problem(problem);
        self.catalog.edit(&record.job, |job| job.totals.edit(|totals| totals.missed_at = now));
    }
}
