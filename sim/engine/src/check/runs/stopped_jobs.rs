//! A job that has stopped running is reported, and one that skips now and then is not. This is a
//! rule of the checker `notices`.
//!
//! Each entry begins with the skips that the product has counted, which the entry before has
//! checked.

use std::collections::BTreeMap;

use cronclave_core::history::change::Change;
use cronclave_core::id::JobName;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_problems::Kind;

use crate::check::applied_entry::AppliedEntry;
use crate::check::violations::{Count, Judge};

/// Returns whether the job of a record was reported as stopped with it.
pub(super) fn is_reported_with(state: &State, record: &Execution) -> bool {
    let skips = state.job(&record.job).and_then(|job| job.recent.skips);
    skips.is_some_and(|it| it.reported == Some(record.id))
}

/// Checks the jobs that have exactly one record in an entry.
pub(super) fn check(
    (judge, count): (&mut Judge, &mut Count),
    before: &State,
    after: &AppliedEntry<'_>,
) {
    if before.level() < Level::STOPPED_JOBS {
        return;
    }
    let mut records: BTreeMap<&JobName, Vec<&Execution>> = BTreeMap::new();
    for change in after.changes {
        match change {
            Change::Put(it) if it.course.step.is_none() => {
                records.entry(&it.job).or_default().push(it);
            }
            Change::Forget(_) | Change::Rename { .. } => return,
            Change::Put(_) | Change::Did(_) => {}
        }
    }
    for (name, records) in records {
        let ([record], Some(old), Some(new)) =
            (records.as_slice(), before.job(name), after.state.job(name))
        else {
            continue;
        };
        let (earlier, skips) = (old.recent.skips.unwrap_or_default(), new.recent.skips);
        let is_skip = (record.outcome, record.trigger) == (Outcome::Skipped, Trigger::Schedule)
            && record.reason.starts_with("concurrency forbid: execution ");
        let holds = if is_skip {
            let skips = skips.unwrap_or_default();
            let secs = after.state.last_stamp().saturating_since(skips.since).as_secs();
            let average = new.totals.millis / (new.totals.succeeded + new.totals.failed).max(1);
            let mut problems = after.state.problems_of(name).iter();
            let is_shown = problems.any(|it| it.kind == Kind::Missed && it.recovered_at.is_none());
            let must = skips.count >= 20 && secs >= 60 && secs * 1_000 >= 3 * average;
            let may = earlier.reported.is_some() || (skips.count >= 2 && secs >= 45);
            skips.count == earlier.count + 1
                && if skips.reported.is_some() { may && is_shown } else { !must }
        } else {
            // An earlier success is written again if a detail of its record changes.
            record.outcome != Outcome::Succeeded
                || record.finished_at < Some(after.state.last_stamp())
                || record.job_created != new.created
                || skips.is_none()
        };
        count.check(judge, holds, || {
            format!("the skips of {name} go from {earlier:?} to {skips:?} with {}", record.id)
        });
    }
}
