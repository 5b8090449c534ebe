//! A clock that jumps ahead by more than [`JUMP_MIN`] may be wrong.
//!
//! Jobs have to run by it, because the cluster may really have been off for so long. But pauses
//! wait for [`TRUSTED_AFTER`] before they end, and a correction undoes what the jump has left in
//! the future.

use std::sync::Arc;
use std::time::Duration;

use super::turn::Turn;
use crate::model::job::Job;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::capacity::pauses::Pause;
use crate::state::incidents::{JUMP_MIN, Jump};
use crate::state::level::Level;
use crate::time::Wall;

/// How long the clock has to run after a jump before it can end a pause.
const TRUSTED_AFTER: Duration = Duration::from_secs(600);

impl State {
    /// Returns the time before which no pause ends by itself, if a jump has passed the end of one.
    pub(crate) fn pauses_held_until(&self) -> Option<Wall> {
        let jump = self.incidents.jump.as_ref()?;
        let end = self.pauses().next_end(jump.from)?;
        (end <= jump.to).then(|| jump.to + TRUSTED_AFTER)
    }

    /// Returns the time by which things may be deleted for their age.
    pub(super) fn proven_time(&self) -> Wall {
        let jump = self.incidents.jump.as_ref();
        let doubtful = jump.filter(|it| self.last_stamp < it.to + TRUSTED_AFTER);
        doubtful.map_or(self.last_stamp, |it| it.from.min(self.last_stamp))
    }

    /// Returns the time by which problems, accounts and acknowledgements are deleted for their age.
    pub(super) fn problem_expiry_time(&self, turn: &Turn) -> Wall {
        if self.level < Level::KEPT_PROBLEMS {
            turn.stamp
        } else {
            turn.stamp.min(self.proven_time())
        }
    }

    /// Notes the time of a node's start. Servers that start with a wrong clock do not set it.
    pub(super) fn note_start(&mut self, now: Wall) {
        let before = self.last_stamp;
        self.note_jump(before, now);
        if before < now && self.incidents.jump.as_ref().is_some_and(|it| it.to == now) {
            self.capacity.prolong_drains(before, now);
        }
    }

    /// Notes that the clock has gone from `from` to `to` without a sign that this time has passed.
    pub(super) fn note_jump(&mut self, from: Wall, to: Wall) {
        if self.level >= Level::INCIDENTS && to.saturating_since(from) > JUMP_MIN {
            let earlier = self.incidents.jump.take().filter(|it| from < it.to + JUMP_MIN);
            let (from, pauses) = earlier.map_or((from, Vec::new()), |it| (it.from, it.pauses));
            self.incidents.jump = Some(Jump { from, to, pauses });
        }
    }

    /// Keeps a pause that is about to end by itself, if the last jump has passed its end.
    pub(super) fn keep_jumped_pause(&mut self, scope: &Scope) {
        if let (Some(jump), Some(pause)) =
            (&mut self.incidents.jump, self.capacity.pauses().get(scope))
            && pause.until.is_some_and(|end| end <= jump.to)
        {
            jump.pauses.push(pause.clone());
        }
    }

    /// Undoes the last jump, if the clock has been set back from `from` to long before its end.
    pub(super) fn undo_jump(&mut self, turn: &mut Turn, from: Wall, to: Wall) {
        let Some(jump) = self.incidents.jump.take_if(|it| to + JUMP_MIN < it.to) else { return };
        for pause in jump.pauses.into_iter().filter(|pause| pause.until > Some(to)) {
            let scope = pause.scope.clone();
            let is_deleted = matches!(&scope, Scope::Job(name) if self.job(name).is_none());
            if !is_deleted && self.pauses().get(&scope).is_none() {
                self.change_pause(&scope, |all| {
                    all.begin(Pause { from: pause.from.min(to), ..pause })
                });
            }
        }
        // If the clock is wrong now, the times that ran before the jump must not run again.
        let real = to.max(jump.from);
        for old in self.jobs().cloned().collect::<Vec<_>>() {
            let job = without_future(&old, real, from);
            if self.level >= Level::KEPT_PROBLEMS {
                self.alerts.forget_future(&job.spec.name, real);
            } else if job != *old {
                self.alerts.forget_job(&job.spec.name);
            }
            if job != *old {
                self.store_job(turn, Arc::new(job));
            }
        }
    }
}

/// Returns a job for which nothing after `now`, and up to `last`, is missed or done.
fn without_future(job: &Job, now: Wall, last: Wall) -> Job {
    let mut job = job.clone();
    job.served.remove(now, last);
    job.status_time = job.status_time.min(now);
    job.last_success = job.last_success.min(Some(now));
    job.last_error = job.last_error.min(Some(now));
    if job.totals.missed_at > now {
        job.totals.edit(|totals| totals.missed_at = Wall::default());
    }
    job
}
