//! A clock that jumps ahead by more than [`JUMP_MIN`] may be wrong.
//!
//! Jobs have to run by it, because the cluster may really have been off for so long. But pauses
//! wait for [`TRUSTED_AFTER`] before they end, and a correction undoes what the jump has left in
//! the future.
//!
//! A clock that is set back by as much may be wrong too, as after a boot without a battery. If it
//! returns, the jobs go on where it has left: the years between are no outage.
//!
//! The date that ends a wrong one may be wrong too. So each date that the clock leaves is
//! remembered as a [`LeftDate`], and each jump goes on from the one that is nearest to its end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::turn::Turn;
use crate::id::LogIndex;
use crate::model::job::Job;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::capacity::pauses::Pause;
use crate::state::catalog::job_times::{is_interval, moved, put_back, put_forward};
use crate::state::incidents::{Correction, DATES_MAX, JUMP_MIN, Jump, KeptEnd, LeftDate};
use crate::state::level::Level;
use crate::time::{TICK, Wall};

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
    pub(super) fn note_start(&mut self, turn: &mut Turn, now: Wall) {
        let before = self.last_stamp;
        if before < now {
            if self.change_date(turn, before, now) {
                // The servers may really have been off for so long.
                let (first, last) = self.incidents.passed.unwrap_or((before, now));
                self.incidents.passed = Some((first.min(before), last.max(now)));
            }
            if self.level >= Level::INCIDENTS && before + JUMP_MIN < now {
                self.capacity.prolong_drains(before, now);
            }
        }
    }

    /// Notes that the clock has gone from `from` to `to` without a sign that this time has passed.
    fn note_jump(&mut self, from: Wall, to: Wall) {
        if self.level < Level::INCIDENTS || to.saturating_since(from) <= JUMP_MIN {
            return;
        }
        let earlier = self.incidents.jump.take().filter(|it| from < it.to + JUMP_MIN);
        let (from, pauses) = earlier.map_or((from, Vec::new()), |it| (it.from, it.pauses));
        self.incidents.jump = Some(Jump { from, to, pauses });
    }

    /// Prepares jobs and pauses for a clock that is about to go from `from` to `to`. Returns
    /// whether one of the two counts as a wrong date, so that the time between them has not passed.
    pub(super) fn change_date(&mut self, turn: &mut Turn, from: Wall, to: Wall) -> bool {
        if self.level < Level::KEPT_TIMES || distance(from, to) <= JUMP_MIN {
            self.note_jump(from, to);
            return false;
        }
        self.catalog.finish_pass(self.capacity.pauses());
        let since = self.incidents.dates.last().map_or(from, |it| it.since);
        let mut dates = self.leave_date(turn.index, since, from);
        let present = dates.len() - 1;
        // A step back to a time of the present date does not show that this date is wrong.
        let is_within = to < from && since <= to + JUMP_MIN;
        let can_return = |date: &LeftDate| {
            if to < from {
                // The time that has passed since cannot be undone.
                !is_within && date.shown <= to + JUMP_MIN
            } else {
                // The times after a date that the clock has overtaken are still to run.
                (from..=to + JUMP_MIN).contains(&date.left)
            }
        };
        let reached = (0..=present).filter(|&it| can_return(&dates[it]));
        let nearest = reached.min_by_key(|&it| distance(dates[it].shown, to));
        let is_exact = nearest.is_some_and(|it| to <= dates[it].shown + JUMP_MIN);
        // Times before a date that the clock has just left cannot have passed in an outage.
        let is_past = |it: usize| dates[..it].iter().any(|it| it.is_recent() && to < it.left);
        let nearest = nearest.filter(|&it| is_exact || !is_past(it));
        if let Some(nearest) = nearest.filter(|&it| it < present) {
            self.return_to_date(turn, &dates, nearest, to);
            // If there is a jump from that date on, it may be wrong too.
            dates.truncate(nearest + usize::from(!is_exact));
        } else {
            // A date that has lasted replaces those that it has overtaken.
            dates.retain(|it| from <= since + JUMP_MIN || from <= it.left);
            if nearest.is_some() {
                self.note_jump(from, to);
            } else {
                self.go_to_past_date(turn, &dates, from, to);
            }
        }
        let ends = self.pause_ends();
        for date in &mut dates {
            date.since = to;
            date.pauses.retain(|scope, it| ends.get(scope).map(|end| it.seen = *end).is_some());
        }
        let surplus = dates.len().saturating_sub(DATES_MAX);
        self.incidents.dates = dates.into_iter().skip(surplus).map(Arc::new).collect();
        nearest != Some(present)
    }

    /// Returns the remembered dates with what has changed from `since` to `now`, and then the
    /// present one.
    fn leave_date(&self, index: LogIndex, since: Wall, now: Wall) -> Vec<LeftDate> {
        let mut present = LeftDate { index, left: now, shown: now, since, ..LeftDate::default() };
        for job in self.jobs().filter(|job| !is_interval(&job.spec, self.level)) {
            let decided = last_decided(job, now);
            // The times of `@after` and `@every` count from the anchor.
            if decided.is_some() || job.spec.schedule.contains('@') {
                present.jobs.insert(job.spec.name.clone(), (decided.unwrap_or(now), job.anchor));
            }
        }
        let kept = |(scope, end)| (scope, KeptEnd { end, is_new: false, seen: end });
        present.pauses = self.pause_ends().into_iter().map(kept).collect();
        let mut dates = Vec::from_iter(self.incidents.dates.iter().map(|it| LeftDate::clone(it)));
        for date in &mut dates {
            date.shown = moved(now, since, date.shown);
            // A jump leaves no anchor after its end.
            for job in self.jobs().filter(|job| job.anchor > since) {
                let saved = moved(job.anchor, now, date.shown).max(date.left + TICK);
                date.jobs.insert(job.spec.name.clone(), (saved, saved));
            }
            for (scope, &KeptEnd { seen, .. }) in &present.pauses {
                if date.pauses.get(scope).is_none_or(|it| it.seen != seen) {
                    // An end beyond a later date was given by that date, as by the client's clock.
                    let is_new = !(now..=seen).contains(&date.left);
                    let end = if is_new { moved(seen, now, date.shown) } else { seen };
                    date.pauses.insert(scope.clone(), KeptEnd { end, is_new, seen });
                }
            }
        }
        dates.push(present);
        dates
    }

    /// Goes on from the date number `nearest` at the time `to`. The later dates were wrong.
    fn return_to_date(&mut self, turn: &mut Turn, dates: &[LeftDate], nearest: usize, to: Wall) {
        let (date, from) = (&dates[nearest], dates[dates.len() - 1].left);
        let first = dates[..nearest].iter().find(|it| it.is_recent()).unwrap_or(date);
        self.move_pauses(to, |pause| {
            let kept = date.pauses.get(&pause.scope)?;
            Some(if kept.is_new { moved(kept.end, date.shown, to) } else { kept.end })
        });
        let ended = self.reopen_pauses(to);
        self.note_jump(first.shown.min(date.shown), to);
        if let Some(jump) = &mut self.incidents.jump {
            jump.pauses = ended;
        }
        let own_time = |at| moved(by_last_date(&dates[nearest..], at, from), from, date.shown);
        self.move_notes(|at| date.real_time(own_time(at), to));
        // If the clock is wrong now, the times that ran before must not run again.
        let real = to.max(date.left).max(first.left);
        let last = dates[nearest..].iter().map(|it| it.left).max().filter(|last| real < *last);
        self.continue_jobs(turn, date, from, to, last);
        if last.is_some() {
            self.forget_future(turn, real, last);
        }
        for (before, wrong) in dates[nearest..].iter().zip(&dates[nearest + 1..]) {
            let (entries, from) = (before.index..wrong.index, wrong.shown);
            self.incidents.add_correction(Correction { entries, from, to, left: date.left });
        }
    }

    /// Goes on at `to` as if no time had passed. The last of the dates is the one at `from`.
    fn go_to_past_date(&mut self, turn: &mut Turn, dates: &[LeftDate], from: Wall, to: Wall) {
        let Some(first) = dates.iter().find(|it| it.is_recent()) else { return };
        // A pause that has begun under another date keeps its remaining duration.
        self.move_pauses(to, |pause| {
            let kept = first.pauses.get(&pause.scope)?;
            (from < to || to + JUMP_MIN < pause.from).then(|| moved(kept.end, first.shown, to))
        });
        self.move_notes(|at| moved(by_last_date(dates, at, from), from, to));
        // A date far before an old jump does not show that the jump was wrong.
        self.incidents.jump.take_if(|it| it.to + JUMP_MIN < from);
        if let Some(present) = dates.last().filter(|_| from < to) {
            let date = LeftDate { left: to, shown: to, since: present.since, ..Default::default() };
            self.continue_jobs(turn, &date, from, to, None);
        }
    }

    /// Lets the jobs go on where a date has left them. The times that have really passed since are
    /// late. `last` is the latest time that the clock has shown, if that is in the future.
    fn continue_jobs(
        &mut self,
        turn: &mut Turn,
        date: &LeftDate,
        from: Wall,
        to: Wall,
        last: Option<Wall>,
    ) {
        // A period can reach to the next time of a schedule that has been replaced.
        let shortened = |mut job: Job| {
            if let Some(last) = last.filter(|_| date.index <= LogIndex(job.revision.0)) {
                job.served.remove(moved(date.left, date.shown, to).max(date.left), last);
            }
            job
        };
        for old in self.jobs().cloned().collect::<Vec<_>>() {
            let own = date.jobs.get(&old.spec.name).copied();
            let (decided, anchor) = own.unwrap_or((date.left, old.anchor));
            let is_saved = anchor > date.left || old.anchor > date.since;
            let is_behind = is_saved || old.next.is_some_and(|next| next <= date.left);
            let anchor = date.real_time(anchor, to);
            let begin = date.real_time(decided, to).max(anchor);
            let job = if is_interval(&old.spec, self.level) {
                // `set_clock` moves an interval back.
                let now = if is_saved { to } else { date.shown.min(to) };
                (is_behind && from < now).then(|| put_back(&old, true, from, now))
            } else if begin < old.cursor {
                let job = Job { anchor: anchor.min(old.anchor), ..Job::clone(&old) };
                let mut job = shortened(put_back(&job, false, from, begin));
                if last.is_some() {
                    forget_misses(&mut job, begin);
                    self.alerts.forget_future(&job.spec.name, begin);
                }
                Some(job)
            } else {
                // A later anchor could make an `@after` due again.
                let has_run = is_saved && !self.done_single_times(&old).is_empty();
                let anchor = if has_run { old.anchor } else { anchor };
                is_behind.then(|| shortened(put_forward(&old, begin, anchor)))
            };
            if let Some(job) = job {
                self.store_job(turn, Arc::new(job));
            }
        }
    }

    /// Returns the ends of the open pauses, and of those that the last jump has ended.
    fn pause_ends(&self) -> BTreeMap<Scope, Wall> {
        let ended = self.incidents.jump.iter().flat_map(|it| &it.pauses);
        let all = ended.chain(self.pauses().open());
        all.filter_map(|it| Some((it.scope.clone(), it.until?))).collect()
    }

    /// Replaces some of these ends, for a clock that is about to be set to `to`.
    fn move_pauses(&mut self, to: Wall, new_end: impl Fn(&Pause) -> Option<Wall>) {
        let until =
            |it: &Pause| it.until.and(new_end(it)).map(|end| end.max(it.from.min(to) + TICK));
        for pause in self.incidents.jump.iter_mut().flat_map(|it| &mut it.pauses) {
            pause.until = until(pause).or(pause.until);
        }
        let changed = |it: &Pause| Some(Pause { until: Some(until(it)?), ..it.clone() });
        for pause in Vec::from_iter(self.pauses().open().filter_map(changed)) {
            self.capacity.change_pauses(|all| all.begin(pause));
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

    /// Forgets the last jump, and begins the pauses again that it has ended before their time.
    /// Returns those that are over at `now`.
    fn reopen_pauses(&mut self, now: Wall) -> Vec<Pause> {
        let mut ended = self.incidents.jump.take().map_or_else(Vec::new, |it| it.pauses);
        for pause in ended.iter().filter(|pause| pause.until > Some(now)).cloned() {
            let scope = pause.scope.clone();
            let is_deleted = matches!(&scope, Scope::Job(name) if self.job(name).is_none());
            if !is_deleted && self.pauses().get(&scope).is_none() {
                self.change_pause(&scope, |all| {
                    all.begin(Pause { from: pause.from.min(now), ..pause })
                });
            }
        }
        ended.retain(|pause| pause.until <= Some(now));
        ended
    }

    /// Undoes the last jump, if the clock has been set back from `from` to long before its end.
    pub(super) fn undo_jump(&mut self, turn: &mut Turn, from: Wall, to: Wall) {
        if let Some(jump) = self.incidents.jump.as_ref().filter(|it| to + JUMP_MIN < it.to) {
            // If the clock is wrong now, the times that ran before the jump must not run again.
            let real = to.max(jump.from);
            // While both ends of the jump are remembered, a return decides which times have run.
            let is_open = matches!(&self.incidents.dates[..], [_, .., last] if last.left == from);
            self.reopen_pauses(to);
            self.forget_future(turn, real, (!is_open).then_some(from));
        }
    }

    /// Forgets what was missed after `now`, and what was done from then up to `last`.
    fn forget_future(&mut self, turn: &mut Turn, now: Wall, last: Option<Wall>) {
        if let Some(last) = last {
            self.incidents.past_times.forget_future(now, last);
        }
        for old in self.jobs().cloned().collect::<Vec<_>>() {
            let job = without_future(&old, now, last);
            if self.level >= Level::KEPT_PROBLEMS {
                self.alerts.forget_future(&job.spec.name, now);
            } else if job != *old {
                self.alerts.forget_job(&job.spec.name);
            }
            if job != *old {
                self.store_job(turn, Arc::new(job));
            }
        }
    }
}

fn distance(one: Wall, two: Wall) -> Duration {
    one.max(two).saturating_since(one.min(two))
}

/// Returns the time of a note as the clock that now shows `now` would have shown it. A jump forward
/// leaves the notes at their date.
fn by_last_date(dates: &[LeftDate], at: Wall, now: Wall) -> Wall {
    let own = dates.iter().find(|it| at <= it.shown && it.shown < now);
    own.map_or(at, |it| moved(at, it.shown, now))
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

/// Returns a job for which nothing after `now` is missed, and nothing from then up to `last` done.
fn without_future(job: &Job, now: Wall, last: Option<Wall>) -> Job {
    let mut job = job.clone();
    if let Some(last) = last {
        job.served.remove(now, last);
    }
    job.status_time = job.status_time.min(now);
    job.last_success = job.last_success.min(Some(now));
    job.last_error = job.last_error.min(Some(now));
    forget_misses(&mut job, now);
    job
}

fn forget_misses(job: &mut Job, after: Wall) {
    if job.totals.missed_at > after {
        job.totals.edit(|totals| totals.missed_at = Wall::default());
    }
}
