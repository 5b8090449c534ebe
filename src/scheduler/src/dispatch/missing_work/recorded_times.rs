//! The scheduled times that a job has had, whatever its schedule and its time zone are now.
//!
//! A night keeps the time and the date with which it was recorded. So after a new schedule, a day
//! means the time that was recorded on it, and not the one that the job would have today. The
//! same holds for a time that a lost cluster may have run, although it has no record here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chrono::NaiveDate;

use super::check::Repetition;
use super::former_days::precedes_parents;
use super::past::Past;
use crate::dispatch::repeats::RepeatError;
use crate::dispatch::run_times::{self, last_meant, period, recorded_day, zone_at};
use crate::dispatch::timing::{Schedules, local_text, time_zone_of};
use crate::model::backfill::TIMES_MAX;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::late_times::Span;
use crate::model::run_values::Values;
use crate::state::State;
use crate::time::{TICK, Wall};
use crate::verdict::recorded::{TimeRecords, is_called};
use crate::verdict::{Accounts, Verdict, may_have_effect};

/// The largest difference between two time zones, which is also longer than a day.
pub(super) const ZONES_APART: Duration = Duration::from_secs(26 * 3_600);

impl Past {
    /// Begins to read the records that a client can mean by a day or a time.
    ///
    /// # Errors
    /// If the text is neither, or the job is scheduled several times on that day.
    pub fn for_text(state: &State, job: &Job, text: &str, now: Wall) -> Result<Self, String> {
        let (from, to) = period(text, &time_zone_of(state, &job.spec), now)?;
        if from == to {
            return Ok(Self::new(state, job, (from, last_meant(from))));
        }
        let roots = state.firsts_of(&job.spec.name);
        let roots = roots.iter().filter(|_| job.spec.is_child()).filter_map(|it| state.job(it));
        // The records of such a day can be many, and would give no other answer.
        let is_frequent = |it: &Job| {
            !had_other_schedule(state, it, (from, to))
                && times_in(state, it, (from, to), 2).len() > 1
        };
        if roots.map(|it| &**it).chain([job]).any(is_frequent) {
            run_times::meant_by(state, job, text, now)?;
        }
        Ok(Self::new(state, job, (from - ZONES_APART, to + ZONES_APART)))
    }

    /// Returns the recorded time that a client means, or else that of the present schedule.
    ///
    /// # Errors
    /// If there is none, or more than one.
    pub fn meant_by(&self, text: &str, now: Wall) -> Result<Wall, String> {
        let (state, job) = (&self.state, &self.job);
        let zone = time_zone_of(state, &job.spec);
        let (from, to) = period(text, &zone, now)?;
        let is_meant = |(time, day): &(Wall, NaiveDate)| match from == to {
            true => (from..=last_meant(from)).contains(time),
            false => *day == zone.local(from).date_naive(),
        };
        let accounts = self.accounts(Values::new());
        let recorded = self.recorded_times(&accounts);
        let mut meant = Vec::from_iter(
            recorded.iter().map(|(time, day)| (*time, *day)).filter(is_meant).map(|it| it.0),
        );
        // A job without a schedule has the times of its callers. Of several, the undone ones count.
        if meant.is_empty() && self.has_times_of_callers() {
            let called = accounts.runs.iter().map(|it| &it.records[0]).filter(|it| is_called(it));
            let called = BTreeSet::from_iter(
                called.map(|it| (it.time(), recorded_day(state, job, it, it.time()))),
            );
            meant.extend(called.into_iter().filter(is_meant).map(|it| it.0));
            let is_single = meant.len() == 1;
            let is_done = |time| {
                let mut calls = accounts.calls_for(time).map(|it| &it.params);
                let first = calls.next();
                calls.all(|it| Some(it) == first) && accounts.at(time).verdict().is_success()
            };
            meant.retain(|it| is_single || !is_done(*it));
        }
        let shown = |time| local_text(state, &job.spec, time);
        match meant[..] {
            [only] => Ok(only),
            [first, second, ..] if from != to => Err(format!(
                "the job has had several scheduled times on {text}: name one, such as {} or {}",
                shown(first),
                shown(second)
            )),
            _ => {
                let time = run_times::meant_by(state, job, text, now)?;
                let other_day =
                    recorded.get(&time).filter(|it| **it != zone.local(time).date_naive());
                if let Some(day) = other_day.filter(|_| from != to) {
                    return Err(self.taken_by(time, *day));
                }
                Ok(if time <= job.cursor {
                    FormerTimes::of(self, &accounts).recorded(time)
                } else {
                    time
                })
            }
        }
    }

    /// Returns why the day of a time cannot run, if the run of another `day` has had that time.
    fn taken_by(&self, time: Wall, day: NaiveDate) -> String {
        let shown = local_text(&self.state, &self.job.spec, time);
        let advice = match self.job.spec.is_child() {
            true => "name that day",
            false => "to run its present day too, move the schedule by a minute",
        };
        format!("the time {shown} has had the date {day} in an earlier time zone: {advice}")
    }

    /// Returns whether the job gets its times neither from a schedule nor from its parents.
    fn has_times_of_callers(&self) -> bool {
        !self.job.spec.is_child()
            && Schedules::default().unbounded(&self.state, &self.job).is_none()
    }

    /// Returns the records of the work that a client means by a time and the `named` parameters.
    /// In a job without a schedule, a call with these gives the other values, like a regular run.
    ///
    /// # Errors
    /// If several such calls had different values.
    pub(super) fn meant_records(
        &self,
        accounts: &Accounts,
        time: Wall,
        named: &Values,
    ) -> Result<TimeRecords, RepeatError> {
        let mut records = accounts.with_records(time, named);
        if records.account.has_regular_run() || !self.has_times_of_callers() {
            return Ok(records);
        }
        let has_named =
            |own: &Values| own.iter().all(|it| named.get(it.0).is_none_or(|v| v == it.1));
        let calls = Vec::from_iter(accounts.calls_for(time).filter(|it| has_named(&it.params)));
        let Some(last) = calls.last() else { return Ok(records) };
        let (own, mut called) = (&records.account, records.account.clone());
        called.params.extend(last.params.clone());
        if let Some(difference) = calls.iter().find_map(|it| called.difference(it)) {
            return Err(RepeatError::Impossible(format!(
                "the job was called with different values for this time (run {} had {difference}): \
                 continue one run with cronclave rerun ID, or give its values with --param",
                last.id
            )));
        }
        // A repetition of a call that is done has the present defaults, and can have work left.
        if !(called.verdict().is_success() && own.has_failure()) {
            records.account = called;
        }
        Ok(records)
    }

    /// Returns whether the account of a time has the values of a call, for lack of a schedule.
    pub(super) fn is_for_call(&self, time: &TimeRecords) -> bool {
        time.records.iter().any(|it| is_called(it) && time.account.counts(it))
            && self.has_times_of_callers()
    }

    /// Returns whether a run of the job was for this time.
    pub fn has_record(&self, time: Wall) -> bool {
        self.accounts(Values::new()).has_run_for(time)
    }

    /// Returns the scheduled times that have records, or would have some in a lost cluster, each
    /// with the date that its run had.
    fn recorded_times(&self, accounts: &Accounts) -> BTreeMap<Wall, NaiveDate> {
        let (state, job, mut all) = (&self.state, &self.job, BTreeMap::new());
        // Without a schedule, each time that a client chooses is other work.
        let roots = state.firsts_of(&job.spec.name);
        let mut roots = roots.iter().filter_map(|it| state.job(it)).map(|it| &**it).chain([job]);
        let is_scheduled = roots.any(|it| Schedules::default().unbounded(state, it).is_some());
        let was_scheduled = |it: &Execution| {
            it.course.request.as_ref().is_some_and(|it| it.backfill.is_some() && it.rerun.is_none())
                || Schedules::default().former_of(state, job, it.time(), false).is_some()
        };
        for run in &accounts.runs {
            let first = &run.records[0];
            let is_spared =
                first.outcome == Outcome::Skipped && precedes_parents(state, job, first.time());
            if is_spared || !(is_scheduled || run.results.is_regular || was_scheduled(first)) {
                continue;
            }
            let times = first.span.map_or_else(|| vec![first.time()], |it| self.times_of(it));
            for time in times.into_iter().filter(|_| !is_called(first)) {
                all.entry(time).or_insert_with(|| recorded_day(state, job, first, time));
            }
        }
        let (from, to) = self.period;
        let backfills = state.rescheduled_backfills(job).filter(|_| from <= to);
        let recalled = accounts.recalled.spans().flat_map(|(span, _)| self.times_of(span));
        let recalled = recalled.filter(|it| (from..=to).contains(it));
        for time in backfills.flat_map(|it| it.times.range(from..=to)).copied().chain(recalled) {
            all.entry(time).or_insert_with(|| zone_at(state, job, time).local(time).date_naive());
        }
        all
    }

    /// Returns the ends of a range of missed times, and the times of former schedules in it.
    fn times_of(&self, Span { first, last, .. }: Span) -> Vec<Wall> {
        let formers = self.state.former_schedules(&self.job);
        let formers = formers.iter().flat_map(|it| {
            let from = first.max(it.since + TICK).max(self.period.0);
            let to = last.min(it.until).min(self.period.1);
            times_in(&self.state, &self.job.with_schedule(it), (from, to), TIMES_MAX)
        });
        formers.chain([first, last]).collect()
    }
}

/// Returns whether another schedule can have given a job times within a day of a period. Its
/// backfills can reach back before the job got it.
pub(super) fn had_other_schedule(state: &State, job: &Job, (from, to): (Wall, Wall)) -> bool {
    let (from, to) = (from - ZONES_APART, to + ZONES_APART);
    let is_near = |times: &BTreeSet<Wall>| times.range(from..).next().is_some_and(|it| *it <= to);
    state.former_schedules(job).iter().any(|it| from <= it.until)
        || state.rescheduled_backfills(job).any(|it| is_near(&it.times))
}

/// Returns the first `most` scheduled times of a job in a period.
fn times_in(state: &State, job: &Job, (from, to): (Wall, Wall), most: usize) -> Vec<Wall> {
    let mut schedules = Schedules::default();
    let Some(next) = schedules.unbounded(state, job).filter(|_| from <= to) else {
        return Vec::new();
    };
    let all = std::iter::successors(next(from - TICK), |time| next(*time));
    all.take_while(|time| *time <= to).take(most).collect()
}

/// The recorded times of a job that its present schedule does not have, or has on another day.
#[derive(Debug, Default)]
pub(crate) struct FormerTimes {
    /// The present times whose days had one other time, each with that time.
    moved: BTreeMap<Wall, Wall>,
    /// The present times whose days have no record, but which another day has had, each with that.
    taken: BTreeMap<Wall, NaiveDate>,
    /// The other former times with an effect, each with the period that it may have covered.
    unmatched: BTreeMap<Wall, (Wall, Wall)>,
    /// As `unmatched`, for the former times that a lost cluster may have run.
    in_doubt: BTreeMap<Wall, (Wall, Wall)>,
    /// The former times that have failed, and that no present one stands for.
    pub(crate) failed: Vec<Wall>,
}

impl FormerTimes {
    pub(crate) fn of(past: &Past, accounts: &Accounts) -> Self {
        let (state, job, mut it) = (&past.state, &past.job, Self::default());
        let (mut schedules, zone) = (Schedules::default(), time_zone_of(state, &job.spec));
        let Some(next) = schedules.unbounded(state, job).filter(|_| !job.spec.is_child()) else {
            return it;
        };
        let recorded = past.recorded_times(accounts);
        let mut counts: BTreeMap<NaiveDate, usize> = BTreeMap::new();
        recorded.values().for_each(|day| *counts.entry(*day).or_default() += 1);
        let with_effect =
            accounts.runs.iter().filter(|it| it.records.iter().any(|it| may_have_effect(it)));
        let mut with_effect = BTreeSet::from_iter(with_effect.map(|it| it.records[0].time()));
        let recalled = accounts.recalled.spans().map(|(span, _)| span.first);
        with_effect.extend(recalled.filter(|time| {
            let account = accounts.at(*time);
            account.verdict().is_success() || account.run_with_unknown_work().is_some()
        }));
        let period_of =
            |day: NaiveDate, time| period(&day.to_string(), &zone, time).unwrap_or((time, time));
        let only_time = |(from, to): (Wall, Wall)| {
            next(from - TICK).filter(|it| *it <= to && next(*it).is_none_or(|it| it > to))
        };
        for (&time, day) in &recorded {
            let (is_present, own_day) =
                (next(time - TICK) == Some(time), zone.local(time).date_naive());
            // A new time zone can keep a time, and move it to another day.
            if is_present && (own_day == *day || only_time(period_of(own_day, time)).is_none()) {
                continue;
            }
            let (from, to) = period_of(*day, time);
            let present = only_time((from, to));
            if is_present && present.is_some() && !counts.contains_key(&own_day) {
                it.taken.insert(time, *day);
            }
            match present.filter(|it| counts[day] == 1 && recorded.get(it) != Some(day)) {
                Some(present) => drop(it.moved.insert(present, time)),
                None => {
                    let records = accounts.with_records(time, &Values::new());
                    let account = &records.account;
                    it.failed.extend(
                        (account.has_failure() && !account.verdict().is_success()).then_some(time),
                    );
                    if is_present {
                        continue;
                    }
                    let later = next(time).map_or(to, |it| it.max(to)).min(job.cursor);
                    it.unmatched
                        .extend(with_effect.contains(&time).then_some((time, (from, later))));
                    let is_lost = matches!(account.verdict(), Verdict::Lost | Verdict::Unknown)
                        && records.records.iter().any(|it| it.course.is_in_doubt);
                    if is_lost || state.may_have_run(job, &records) {
                        it.in_doubt.insert(time, (from, later.max(to)));
                    }
                }
            }
        }
        it
    }

    /// Returns the recorded time that stands for a time of the present schedule.
    pub(crate) fn recorded(&self, time: Wall) -> Wall {
        self.moved.get(&time).copied().unwrap_or(time)
    }

    /// Checks that the day of a time of the present schedule can have a run of its own.
    ///
    /// # Errors
    /// If the run of another day has had that time.
    pub(crate) fn check_free(&self, past: &Past, time: Wall) -> Result<(), String> {
        self.taken.get(&time).map_or(Ok(()), |day| Err(past.taken_by(time, *day)))
    }

    /// Returns whether a lost cluster may have done the work of a time under a former one.
    pub(crate) fn may_have_run(&self, time: &TimeRecords) -> bool {
        time.records.is_empty() && covering(&self.in_doubt, time.account.time).is_some()
    }

    /// Returns the finding for a time without a record whose work a former time may have done.
    pub(crate) fn overlap(&self, past: &Past, time: Wall) -> Option<Repetition> {
        let former = covering(&self.unmatched, time)?;
        Some(Repetition::of_run(format!(
            "the record cannot tell whether the run for {}, by an earlier schedule, has done it",
            local_text(&past.state, &past.job.spec, former)
        )))
    }
}

/// Returns the former time whose period contains `time`.
fn covering(periods: &BTreeMap<Wall, (Wall, Wall)>, time: Wall) -> Option<Wall> {
    let near = [periods.range(..time).next_back(), periods.range(time..).next()];
    near.into_iter().flatten().find(|it| (it.1.0..=it.1.1).contains(&time)).map(|it| *it.0)
}
