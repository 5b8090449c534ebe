//! Late scheduled times: those that were not decided before the next one was due, because there was
//! no leader or no matching node.
//!
//! The newest scheduled time of a job is decided at once. Earlier ones are kept here as ranges and
//! decided oldest first, beside those that fall due meanwhile. Each of them runs when the late run
//! before it has ended. Those that have waited for too long are missed, and share one record in the
//! history with their number.
//!
//! **Invariants**
//! - `spans` are sorted and do not overlap, and nothing in them is after the job's cursor.
//! - A disabled job has no late scheduled times.

use std::sync::Arc;

use super::turn::Turn;
use crate::id::ExecutionId;
use crate::model::execution::Outcome;
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::state::State;
use crate::state::claim::{Claim, Plan};
use crate::state::command_result::Reject;
use crate::state::level::Level;
use crate::time::TICK;

/// Reason in the history of a scheduled time that was not decided when its job's schedule changed.
const CHANGED: &str = "the job was changed before it could run";

/// Whether a scheduled time was late when it was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timeliness {
    Late,
    Present,
}

impl State {
    /// Records scheduled times that do not run because their job was changed.
    pub(super) fn pass_changed(&self, turn: &mut Turn, job: &Job, span: Span) {
        if self.level >= Level::RECORDED_WORK && Some(span.last) <= self.in_doubt_until(job) {
            turn.pass_in_doubt(job, span);
        } else {
            turn.pass(job, span, Outcome::Missed, CHANGED);
        }
    }

    /// Moves a job past the scheduled times that `claim` decides. These are the oldest late ones,
    /// or those from the job's `next` on.
    pub(super) fn advance(
        &mut self,
        turn: &mut Turn,
        job: &Arc<Job>,
        claim: &Claim,
    ) -> Result<Timeliness, Reject> {
        if job.spec.disabled {
            return Err(Reject::Disabled);
        }
        let span = claim.span();
        let waits = matches!(claim.plan, Plan::Wait { .. });
        if job.late.first() == Some(claim.due) && !waits {
            let mut job = (**job).clone();
            let rest = job.late.edit(|late| late.shift(span.count, claim.next));
            if claim.is_turn() {
                // Nothing is due before the next scheduled time, so one span can cover both.
                let next = claim.next.filter(|_| rest.is_none());
                let mut until = next.map_or(span.last, |next| next - TICK);
                // With other calendars or another start, the job may be due before that time.
                if self.level >= Level::VERDICTS {
                    until = until.min(job.cursor);
                }
                job.served.add(span.first - TICK, until.max(span.last));
            }
            if let Some(mut rest) = rest {
                // Only the end of the rest is known. A range begins right after the decided times.
                if self.level >= Level::VERDICTS {
                    let after = rest.last.min(span.last + TICK);
                    rest.first = if rest.count == 1 { rest.last } else { after };
                }
                self.pass_changed(turn, &job, rest);
            }
            self.store_job(turn, Arc::new(job));
            return Ok(Timeliness::Late);
        }
        let (is_new, is_next) = (claim.due > job.cursor, job.next == Some(claim.due));
        let is_due = is_new && job.served.until(claim.due).is_none();
        // A range that starts elsewhere was computed from an older state.
        if span.last > claim.due && !is_next {
            return Err(Reject::NotDue(job.cursor));
        }
        // A `next` that is already decided must be replaced too, or the job would never leave it.
        if is_new || is_next {
            let mut job = (**job).clone();
            if let Plan::Wait { reason, .. } = &claim.plan
                && is_due
            {
                let joins = job.joins_late(claim.due);
                job.late.edit(|late| {
                    late.push(span, joins);
                    late.reason.clone_from(reason);
                });
            }
            if is_new && !claim.is_turn() {
                let before = if is_next { claim.due - TICK } else { job.cursor };
                job.served.pass_over(job.cursor, before, span.last);
            }
            job.cursor = job.cursor.max(span.last);
            job.next = claim.next;
            self.store_job(turn, Arc::new(job));
        }
        if is_due { Ok(Timeliness::Present) } else { Err(Reject::NotDue(job.cursor)) }
    }

    /// Notes that this claim has started a run: the job does not wait for a node any more.
    pub(super) fn on_run(
        &mut self,
        turn: &mut Turn,
        claim: &Claim,
        first: ExecutionId,
        timeliness: Timeliness,
    ) {
        let Some(job) = self.job(&claim.job) else { return };
        let is_late = timeliness == Timeliness::Late;
        if !is_late && job.late.reason.is_empty() {
            return;
        }
        let mut job = (**job).clone();
        job.late.edit(|late| {
            late.reason.clear();
            if is_late {
                late.run = Some(first);
            }
        });
        self.store_job(turn, Arc::new(job));
    }
}
