//! A clock that jumps ahead by more than [`JUMP_MIN`] may be wrong.
//!
//! Jobs have to run by it, because the cluster may really have been off for so long. But pauses
//! wait for [`TRUSTED_AFTER`] before they end, and a correction undoes what the jump has left in
//! the future.
//!
//! A clock that is set back by as much may be wrong too, as after a boot without a battery. If it
//! returns, the jobs go on where it has left: the years between are no outage.
//!
//! The date that ends a wrong one may be wrong too, so the time before both is remembered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::turn::Turn;
use crate::id::LogIndex;
use crate::model::job::Job;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::capacity::pauses::Pause;
use crate::state::catalog::job_times::{is_interval, moved, put_back, put_forward};
use crate::state::incidents::{Correction, JUMP_MIN, Jump, JumpStart, SetBack};
use crate::state::level::Level;
use crate::time::{TICK, Wall};

/// How long the clock has to run after a jump before it can end a pause.
const TRUSTED_AFTER: Duration = Duration::from_secs(600);

/// A clock returns from the past if it comes at least this close to the time that it has left.
const RETURNS_WITHIN: Duration = Duration::from_secs(3_600);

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
    pub(super) fn note_start(&mut self, turn: &mut Turn, now: Wall) {
        let before = self.last_stamp;
        let left_at = self.undo_set_back(turn, before, now);
        self.note_jump(turn, left_at.unwrap_or(before), now);
        let has_jumped = self.incidents.jump.as_ref().is_some_and(|it| it.to == now);
        if before < now && (has_jumped || left_at.is_some()) {
            self.capacity.prolong_drains(before, now);
        }
    }

    /// Notes that the clock has gone from `from` to `to` without a sign that this time has passed.
    pub(super) fn note_jump(&mut self, turn: &Turn, from: Wall, to: Wall) {
        if self.level < Level::INCIDENTS || to.saturating_since(from) <= JUMP_MIN {
            return;
        }
        let earlier = self.incidents.jump.take().filter(|it| from < it.to + JUMP_MIN);
        let mut jump = earlier.unwrap_or_else(|| {
            let start = (self.level >= Level::KEPT_TIMES).then(|| self.jump_start(turn, from));
            Jump { from, to, pauses: Vec::new(), start }
        });
        jump.extend(from, to);
        self.incidents.jump = Some(jump);
    }

    fn jump_start(&mut self, turn: &Turn, from: Wall) -> Arc<JumpStart> {
        self.catalog.finish_pass(self.capacity.pauses());
        let own = |job: &Arc<Job>| last_decided(job, from).map(|at| (job.spec.name.clone(), at));
        let decided = self.jobs().filter_map(own).collect();
        Arc::new(JumpStart { index: turn.index, decided, steps: Vec::new() })
    }

    /// Notes that the clock is about to be set from `from` to `to`, if that may be a wrong date.
    pub(super) fn note_set_back(&mut self, turn: &Turn, from: Wall, to: Wall) {
        if self.level < Level::KEPT_TIMES || from.saturating_since(to) <= JUMP_MIN {
            return;
        }
        let near_to = to + JUMP_MIN;
        self.carry_to_last_date(turn, from, to);
        // A pause that has begun under the other date keeps its remaining duration.
        let jumped_to = self.incidents.jump.as_ref().map(|it| it.to);
        let pauses = self.move_pauses(from, to, |it| it.from > near_to && it.until > jumped_to);
        if self.incidents.jump.as_ref().is_some_and(|it| it.from <= near_to && near_to < it.to) {
            return;
        }
        // A date far before an old jump does not show that the jump was wrong.
        self.incidents.jump.take_if(|it| it.to + JUMP_MIN < from);
        // Undoing a jump forgets what has run since, so then nothing before `from` is due again.
        let keeps_served = self.incidents.jump.is_none();
        let jobs = self.jobs().filter_map(|job| {
            let decided = last_decided(job, from);
            // The times of `@after` and `@every` count from the anchor.
            let is_special = decided.is_some() || job.spec.schedule.contains('@');
            let decided = decided.filter(|_| keeps_served).unwrap_or(from);
            (is_special && !is_interval(&job.spec, self.level))
                .then(|| (job.spec.name.clone(), (decided, job.anchor)))
        });
        let jobs = jobs.collect();
        let back = SetBack { index: turn.index, from, shown: from, to, jobs, pauses };
        let earlier = self.seen_from_date_before(&back);
        self.incidents.set_backs = earlier.into_iter().chain([back]).map(Arc::new).collect();
    }

    /// Lets the pauses and acknowledgements of earlier wrong dates count by the last one, if the
    /// clock is about to be corrected.
    fn carry_to_last_date(&mut self, turn: &Turn, from: Wall, to: Wall) {
        let Some(jump) = &mut self.incidents.jump else { return };
        let Some(correction) = jump.correction(turn.index, from, to) else { return };
        let carried = |at: Wall| if at > to + JUMP_MIN { correction.by_last_date(at) } else { at };
        let end = |it: &Pause| it.until.map(|end| moved(end, it.from, carried(it.from)));
        for pause in jump.pauses.iter_mut().filter(|it| carried(it.from) != it.from) {
            pause.until = end(pause).map(|end| moved(end, from, to));
        }
        let open = self.pauses().open().filter(|it| end(it) != it.until);
        let open: Vec<Pause> = open.map(|it| Pause { until: end(it), ..it.clone() }).collect();
        for pause in open {
            self.capacity.change_pauses(|all| all.begin(pause));
        }
        self.move_notes(carried);
    }

    /// Returns a step back as if it had left the date before the last jump or step back.
    fn seen_from_date_before(&self, back: &SetBack) -> Option<SetBack> {
        let mut earlier = match self.incidents.jump.as_ref().filter(|it| it.is_undone_at(back.to)) {
            Some(jump) => self.as_set_back(jump)?,
            None => SetBack::clone(self.incidents.set_backs.first()?),
        };
        let shown = moved(back.from, earlier.to, earlier.shown);
        let saved_after = earlier.from.min(earlier.to);
        for job in self.jobs().filter(|job| job.anchor > saved_after) {
            let saved = moved(job.anchor, back.from, shown).max(earlier.from + TICK);
            earlier.jobs.insert(job.spec.name.clone(), (saved, saved));
        }
        earlier.pauses.extend(back.pauses.iter().cloned());
        Some(SetBack { index: back.index, shown, to: back.to, ..earlier })
    }

    /// Returns where a jump has left the jobs, in the form of a step back.
    fn as_set_back(&self, jump: &Jump) -> Option<SetBack> {
        let (start, from) = (jump.start.as_ref()?, jump.from);
        let mut jobs = BTreeMap::new();
        for job in self.jobs() {
            let decided = start.decided.get(&job.spec.name).copied();
            if decided.is_some() || job.spec.schedule.contains('@') {
                jobs.insert(job.spec.name.clone(), (decided.unwrap_or(from), job.anchor));
            }
        }
        let pauses = BTreeSet::new();
        Some(SetBack { index: start.index, from, shown: from, to: jump.to, jobs, pauses })
    }

    /// Lets the jobs go on where the clock has left, if its jump from `from` to `to` returns from
    /// the past. Returns the time that it had left.
    pub(super) fn undo_set_back(&mut self, turn: &mut Turn, from: Wall, to: Wall) -> Option<Wall> {
        let reached =
            self.incidents.set_backs.iter().filter(|it| {
                from + JUMP_MIN < to && from < it.from && it.from <= to + RETURNS_WITHIN
            });
        let back = Arc::clone(reached.max_by_key(|it| it.from)?);
        self.incidents.set_backs.clear();
        // What the clock would show if it had not been set back. The time since was an outage.
        let unset = moved(from, back.to, back.shown).min(to);
        self.move_pauses(from, unset, |it| {
            it.until < Some(back.from) || back.pauses.contains(&it.scope)
        });
        self.catalog.finish_pass(self.capacity.pauses());
        let entries = back.index..turn.index;
        let correction = Correction { entries, from, to, left: back.from, steps: Vec::new() };
        self.move_notes(|at| moved(at, from, if at > back.to { to } else { unset }));
        // The step back has left no anchor after its end.
        let is_saved_since = |job: &Job| job.anchor > back.to;
        let is_behind =
            |job: &&Arc<Job>| is_saved_since(job) || job.next.is_some_and(|next| next <= back.from);
        for job in self.jobs().filter(is_behind).cloned().collect::<Vec<_>>() {
            let job = if is_interval(&job.spec, self.level) {
                put_back(&job, true, from, if is_saved_since(&job) { to } else { unset })
            } else if is_saved_since(&job) {
                let saved = correction.real_time(job.anchor).min(to);
                // A later anchor could make an `@after` due again.
                let has_run = !self.done_single_times(&job).is_empty();
                put_forward(&job, saved, if has_run { job.anchor } else { saved })
            } else {
                let own = back.jobs.get(&job.spec.name).copied();
                let (decided, anchor) = own.unwrap_or((back.from, job.anchor));
                // A later anchor is that of a schedule which was saved under an earlier wrong date.
                let real = |at: Wall| if anchor > back.from { moved(at, unset, to) } else { at };
                put_forward(&job, real(decided).min(to), real(anchor).min(to))
            };
            self.store_job(turn, Arc::new(job));
        }
        self.incidents.add_correction(correction);
        Some(back.from)
    }

    /// Moves the ends of some pauses as far as from `from` to `to`, and returns their scopes.
    fn move_pauses(
        &mut self,
        from: Wall,
        to: Wall,
        moves: impl Fn(&Pause) -> bool,
    ) -> BTreeSet<Scope> {
        let chosen = self.pauses().open().filter(|it| it.until.is_some() && moves(it));
        let chosen: Vec<Pause> = chosen.cloned().collect();
        for pause in &chosen {
            let until = pause.until.map(|end| moved(end, from, to).max(to + TICK));
            self.capacity.change_pauses(|all| all.begin(Pause { until, ..pause.clone() }));
        }
        chosen.into_iter().map(|pause| pause.scope).collect()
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

    /// Gives the schedules that were saved under a date in the future the real time of that change,
    /// if the clock is about to be corrected. The anchor of an interval moves with the clock.
    pub(super) fn correct_anchors(&mut self, turn: &mut Turn, from: Wall, to: Wall) {
        let jump = self.incidents.jump.as_ref();
        let Some(correction) = jump.and_then(|it| it.correction(turn.index, from, to)) else {
            return;
        };
        self.catalog.finish_pass(self.capacity.pauses());
        let is_ahead = |job: &&Arc<Job>| {
            job.anchor > to.max(correction.left) && !is_interval(&job.spec, self.level)
        };
        for job in self.jobs().filter(is_ahead).cloned().collect::<Vec<_>>() {
            let anchor = correction.real_time(job.anchor);
            self.store_job(turn, Arc::new(Job { anchor, ..Job::clone(&job) }));
        }
    }

    /// Undoes the last jump, if the clock has been set back from `from` to long before its end.
    pub(super) fn undo_jump(&mut self, turn: &mut Turn, from: Wall, to: Wall) {
        let Some(jump) = self.incidents.jump.take_if(|it| it.is_undone_at(to)) else { return };
        let correction = jump.correction(turn.index, from, to);
        for pause in jump.pauses.iter().filter(|pause| pause.until > Some(to)).cloned() {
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
        self.incidents.past_times.forget_future(real, from);
        for old in self.jobs().cloned().collect::<Vec<_>>() {
            let mut job = without_future(&old, real, from);
            // A period can reach to the next time of a schedule that has been replaced since.
            if let Some(it) = &correction
                && it.entries.contains(&LogIndex(job.revision.0))
            {
                job.served.remove(it.began(), from);
            }
            let mut decided = real;
            // The times that have really passed under the wrong date are late, not missed.
            let own = jump.start.as_ref().and_then(|it| it.decided.get(&job.spec.name));
            let begin = own.map_or(jump.from, |own| real.min(*own)).max(job.anchor);
            if self.level >= Level::KEPT_TIMES
                && begin < job.cursor
                && !is_interval(&job.spec, self.level)
            {
                (job, decided) = (put_back(&job, false, from, begin), begin);
                if job.totals.missed_at > begin {
                    job.totals.edit(|totals| totals.missed_at = Wall::default());
                }
            }
            if self.level >= Level::KEPT_PROBLEMS {
                self.alerts.forget_future(&job.spec.name, decided);
            } else if job != *old {
                self.alerts.forget_job(&job.spec.name);
            }
            if job != *old {
                self.store_job(turn, Arc::new(job));
            }
        }
        if let Some(correction) = correction {
            self.incidents.jump = jump.rest_after(&correction);
            self.incidents.add_correction(correction);
        }
    }
}

/// Returns the time after which a job has still to run, unless that is `now`. A disabled job has no
/// such times, wherever the clock goes on.
fn last_decided(job: &Job, now: Wall) -> Option<Wall> {
    if job.spec.disabled {
        return Some(Wall::from_micros(i64::MAX));
    }
    let overdue = job.next.filter(|next| *next <= now).map(|_| job.cursor);
    job.late.first().map(|first| first - TICK).or(overdue)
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
