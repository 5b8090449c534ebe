//! Finds the scheduled times that a backfill runs: [`plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::report::Unfollowed;
use super::reruns::{LEN_MAX, Selection};
use crate::codec::encode;
use crate::dispatch::missing_work::{FormerTimes, Past, Repetition, Terms, Work};
use crate::dispatch::timing::{Schedules, parse_in};
use crate::history::query::Page;
use crate::model::access::Role;
use crate::model::backfill::{
    AT_ONCE_MAX, Backfill, BackfillOptions, BackfillTimes, Redo, TIMES_MAX,
};
use crate::model::job::{Concurrency, Job};
use crate::model::run_values::Values;
use crate::state::State;
use crate::state::level::Level;
use crate::time::{TICK, Wall};
use crate::verdict::{Account, Accounts, MissingPiece, Verdict};

/// What the history knows about a scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Earlier {
    /// The time has no record. Another schedule or cluster may have done its work.
    Unknown,
    /// The scheduled time was missed or skipped.
    NotRun,
    /// The job has run for this time, and not succeeded.
    Failed,
    /// A run for it has succeeded.
    Succeeded,
    /// A run for it has not ended.
    Active,
}

impl Earlier {
    fn of(account: &Account) -> Self {
        match account.verdict() {
            Verdict::OnTime | Verdict::Late | Verdict::MadeUp => Self::Succeeded,
            Verdict::Pending => Self::Active,
            Verdict::Failed | Verdict::Lost | Verdict::Cancelled => Self::Failed,
            _ if account.has_failure() => Self::Failed,
            Verdict::Missed | Verdict::Skipped | Verdict::Disabled => Self::NotRun,
            Verdict::Unknown => Self::Unknown,
        }
    }

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::NotRun => "not_run",
            Self::Failed => "failed",
            Self::Succeeded => "succeeded",
            Self::Active => "active",
        }
    }

    /// Returns whether a backfill runs such a time.
    pub fn runs(self, redo: Redo) -> bool {
        match self {
            Self::Unknown | Self::NotRun => true,
            Self::Failed => redo != Redo::None,
            Self::Succeeded => redo == Redo::All,
            Self::Active => false,
        }
    }
}

/// The plan of a backfill.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackfillPlan {
    /// The times that run, for the command.
    pub runs: BackfillTimes,
    /// All scheduled times of the period, oldest first.
    pub all: Vec<(Wall, Earlier)>,
    /// The work of the times that have run before, or why they are left out.
    #[doc(hidden)]
    pub notes: BTreeMap<Wall, String>,
    /// The times that an earlier backfill has done without children.
    unfollowed: Unfollowed,
}

impl BackfillPlan {
    /// Selects the missing work of the child jobs, for the times that the backfill leaves out.
    #[doc(hidden)]
    pub fn children(&self, state: &State, role: &Role) -> Option<Selection> {
        let mut selection = Selection::for_children(state, &self.runs, role)?;
        selection.unfollowed.clone_from(&self.unfollowed);
        Some(selection)
    }
}

/// Returns the plan for a backfill of `job`. `history` has the pages of
/// [`Select::Scheduled`](crate::history::query::Select::Scheduled) for its period.
///
/// # Errors
/// If the job cannot have this backfill. The text says why.
pub fn plan(
    state: &State,
    job: &Job,
    options: BackfillOptions,
    history: &[Page],
    now: Wall,
) -> Result<BackfillPlan, String> {
    let mut past = Past::new(state, job, (options.from, options.to));
    past.pages = history.to_vec();
    past.backfill(options, None, now)
}

/// Returns the plan for the rest of a paused backfill, by the present definition of its job.
///
/// # Errors
/// As [`plan`].
pub fn plan_rest(
    state: &State,
    job: &Job,
    backfill: &Backfill,
    history: &[Page],
    now: Wall,
) -> Result<BackfillPlan, String> {
    let options = backfill.plan.options.clone();
    let mut past = Past::new(state, job, (options.from, options.to));
    past.pages = history.to_vec();
    past.backfill(options, Some(backfill), now)
}

impl Past {
    /// Returns the plan for a new backfill, or for the rest of one that has `begun`.
    ///
    /// # Errors
    /// As [`plan`].
    pub fn backfill(
        &self,
        options: BackfillOptions,
        begun: Option<&Backfill>,
        now: Wall,
    ) -> Result<BackfillPlan, String> {
        let plan = self.unchecked_backfill(options, begun, now)?;
        begun.map_or(Ok(()), |begun| self.check_dropped(&plan, begun, now))?;
        let first = plan.runs.times.first();
        first.map_or(Ok(()), |it| self.check_order(*it)).map_err(|it| it.to_string())?;
        Ok(plan)
    }

    fn unchecked_backfill(
        &self,
        mut options: BackfillOptions,
        begun: Option<&Backfill>,
        now: Wall,
    ) -> Result<BackfillPlan, String> {
        let (state, job, declared) = (&self.state, &self.job, &self.job.spec.rules().params);
        check(state, job, &options)?;
        let names_params = !options.params.is_empty();
        options.params.retain(|name, _| begun.is_none() || declared.get(name).is_ok());
        options.params = declared.of_run(&options.params)?;
        // Later times, and late ones, are the schedule's own work.
        (options.at_once, options.to) = (options.at_once.max(1), options.to.min(now));
        let is_own = |time| {
            job.next.is_some_and(|next| time >= next && time > job.cursor) || self.is_late(time)
        };
        let accounts = self.accounts(options.params.clone());
        let (former, mut schedules) = (FormerTimes::of(self, &accounts), Schedules::default());
        let next = schedules.unbounded(state, job).ok_or("the job has no schedule")?;
        let times = std::iter::successors(next(options.from - TICK), |time| next(*time));
        let earlier =
            |time| if is_own(time) { Earlier::Active } else { Earlier::of(&accounts.at(time)) };
        let times = times.take_while(|time| *time <= options.to).take(TIMES_MAX + 1);
        let is_left = |time: Wall| {
            let reached = begun.and_then(|it| it.reached);
            reached.is_none_or(|it| if options.is_newest_first { time < it } else { time > it })
        };
        let times = Vec::from_iter(times);
        times.iter().filter(|it| is_left(**it)).try_for_each(|it| former.check_free(self, *it))?;
        let times =
            times.into_iter().map(|time| if is_own(time) { time } else { former.recorded(time) });
        let failed = former.failed.iter().filter(|it| (options.from..=options.to).contains(it));
        let times = times.chain(failed.copied());
        let mut all: Vec<(Wall, Earlier)> = times.map(|time| (time, earlier(time))).collect();
        all.sort_unstable();
        all.dedup();
        if all.len() > TIMES_MAX {
            return Err(format!("the period has more than {TIMES_MAX} scheduled times: split it"));
        }
        all.retain(|(time, _)| is_left(*time));
        let mut times =
            Vec::from_iter(all.iter().filter(|it| it.1.runs(options.redo)).map(|it| it.0));
        if options.is_newest_first {
            times.reverse();
        }
        let runs =
            BackfillTimes::new(job.spec.name.clone(), job.revision, options, Arc::new(times));
        let mut plan =
            BackfillPlan { runs, all, notes: BTreeMap::new(), unfollowed: Unfollowed::default() };
        if let Some(begun) = begun {
            self.leave_out_overtaken(&mut plan, begun, &accounts);
            self.check_resume(&plan.runs, (&accounts, &former))?;
        }
        // A backfill that has begun has all values in its options, also those that nobody gave.
        let keeps_params =
            |time| begun.map_or(!names_params, |it| it.plan.rests.contains_key(&time));
        self.keep_finished_work(&mut plan, (&accounts, &former), keeps_params);
        if begun.is_none() {
            self.find_children_left_behind(&mut plan, &accounts);
        }
        Ok(plan)
    }

    /// Finds the times for which the job has succeeded, and its children have not followed.
    fn find_children_left_behind(&self, plan: &mut BackfillPlan, accounts: &Accounts) {
        let options = &plan.runs.options;
        if !options.has_children || options.redo != Redo::Failed {
            return;
        }
        for (time, _) in plan.all.iter().filter(|it| it.1 == Earlier::Succeeded) {
            let (follow, note) = self.left_behind(&accounts.with_records(*time, &Values::new()));
            for job in follow {
                Arc::make_mut(&mut plan.unfollowed).entry(job).or_default().insert(*time);
            }
            plan.notes.extend(note.map(|it| (*time, it)));
        }
    }

    /// Leaves out the times that a run with newer defaults has begun. The backfill keeps the values
    /// with which it has started, so its own `accounts` do not count that run.
    fn leave_out_overtaken(&self, plan: &mut BackfillPlan, begun: &Backfill, accounts: &Accounts) {
        if self.job.revision.0 < begun.id.claim.0 {
            return;
        }
        let present = self.accounts(self.job.spec.rules().params.with_defaults(Values::new()));
        Arc::make_mut(&mut plan.runs.times).retain(|time| {
            let run = present.at(*time).last_run().filter(|run| *run > begun.id);
            let run = run.filter(|run| accounts.at(*time).last_run() < Some(*run));
            let note = |run| (*time, format!("run {run} has begun it with the present defaults"));
            plan.notes.extend(run.map(note));
            run.is_none()
        });
    }

    /// Refuses to go on where a lost cluster may have gone on. Those times would stay left out.
    fn check_resume(
        &self,
        runs: &BackfillTimes,
        (accounts, former): (&Accounts, &FormerTimes),
    ) -> Result<(), String> {
        let is_in_doubt = |time: &&Wall| {
            let time = accounts.with_records(**time, &Values::new());
            self.state.may_have_run(&self.job, &time) || former.may_have_run(&time)
        };
        let mut all = runs.times.iter().filter(|_| !runs.options.includes_lost).filter(is_in_doubt);
        let Some(first) = all.next() else { return Ok(()) };
        let more = Some(all.count()).filter(|it| *it > 0).map(|it| format!(" and {it} more times"));
        Err(format!("the run for {first}{}: {}", more.unwrap_or_default(), Work::LOST))
    }

    /// Refuses to go on if times that were planned would be left out for lack of `--allow-repeats`,
    /// as after a deletion of a history. They could not be added later.
    fn check_dropped(
        &self,
        rest: &BackfillPlan,
        begun: &Backfill,
        now: Wall,
    ) -> Result<(), String> {
        let mut dropped = BTreeSet::from_iter(begun.plan.times.iter());
        dropped.retain(|time| rest.notes.contains_key(time));
        rest.runs.times.iter().for_each(|time| _ = dropped.remove(time));
        if dropped.is_empty() || rest.runs.options.allows_repeats {
            return Ok(());
        }
        let mut options = rest.runs.options.clone();
        options.allows_repeats = true;
        let allowed = self.unchecked_backfill(options, Some(begun), now)?;
        let first = allowed.runs.times.iter().find(|time| dropped.contains(time));
        first.map_or(Ok(()), |time| Err(format!("the run for {time}: {}", rest.notes[time])))
    }

    /// Narrows the runs of a plan to their missing work, and leaves out those that lack a consent.
    /// `keeps_params` says whether a time gets the parameters of its regular run.
    fn keep_finished_work(
        &self,
        BackfillPlan { runs, notes, .. }: &mut BackfillPlan,
        (accounts, former): (&Accounts, &FormerTimes),
        keeps_params: impl Fn(Wall) -> bool,
    ) {
        let (options, level) = (&mut runs.options, self.state.level());
        let terms = Terms::new(options.includes_lost).with_repeats(options.allows_repeats);
        let can_keep = level >= Level::MISSING_WORK;
        let is_whole = options.is_whole || options.redo == Redo::All || !can_keep;
        // Older servers would not store these.
        (options.is_whole, options.includes_lost) =
            (options.is_whole && can_keep, options.includes_lost && can_keep);
        options.allows_repeats &= level >= Level::RECORDED_WORK;
        let (mut given, defaults) =
            (options.params.clone(), self.job.spec.rules().params.with_defaults(Values::new()));
        given.retain(|name, it| defaults.get(name) != Some(it));
        let (rests, mut len) = (Arc::make_mut(&mut runs.rests), 0);
        let mut narrow = |time| -> Result<Option<String>, String> {
            let records = accounts.with_records(time, &given);
            if is_whole {
                let work = self.whole_of(&records, former, &terms).map_err(|it| it.to_string())?;
                if work.has_origin() {
                    let mut run = work.planned();
                    run.request.params.clone_from(&options.params);
                    rests.insert(time, Arc::new(run));
                }
                let has_failed = Earlier::of(&records.account) == Earlier::Failed;
                return Ok(has_failed.then(|| "the whole run, with what has succeeded".to_owned()));
            }
            let work = self.of_records(&records, (former, &given), &terms);
            let work = work
                .map_err(|it| it.to_string())?
                .ok_or("it has succeeded with these parameters")?;
            let again = (!work.repeats.is_empty())
                .then(|| format!("; again: {}", Repetition::describe(&work.repeats)));
            let warning = work.warning.as_ref().map(|it| format!("; {it}"));
            let more = [again, warning].map(Option::unwrap_or_default).concat();
            let note = MissingPiece::describe(&work.pieces) + &more;
            let has_own_params = keeps_params(time) && work.rest.request.params != options.params;
            let is_usual = work.spared().is_empty() && !work.has_origin();
            if !work.keeps_work() && is_usual && !has_own_params {
                return Ok((!more.is_empty()).then_some(note));
            }
            let run = work.planned();
            len += encode(&run).len();
            if len > LEN_MAX {
                return Err("the plan is too large: start another backfill afterwards".to_owned());
            }
            rests.insert(time, Arc::new(run));
            Ok(Some(note))
        };
        Arc::make_mut(&mut runs.times).retain(|time| {
            let records = accounts.with_records(*time, &given);
            let is_new = !accounts.has_run_for(*time)
                && !records.may_be_damaged(&self.job)
                && self.by_deleted_history(&records).is_none()
                && self.spared(*time, &terms).is_empty()
                && self.state.in_doubt_until(&self.job).is_none()
                && !self.state.past_times_of(&self.job.spec.name).contains(time)
                && former.overlap(self, *time).is_none();
            let note = match is_new {
                true if is_whole || !given.is_empty() => Ok(None),
                true => self.check_unrecorded(*time, &terms),
                false => narrow(*time),
            };
            let does_run = note.is_ok();
            notes.extend(note.unwrap_or_else(Some).map(|note| (*time, note)));
            does_run
        });
        runs.read_at = self.state.applied().filter(|_| !is_whole);
    }
}

fn check(state: &State, job: &Job, options: &BackfillOptions) -> Result<(), String> {
    let schedule = parse_in(state, &job.spec).ok();
    let why = if job.spec.is_child() {
        "the job runs after its parents: backfill its root job, with its children".to_owned()
    } else if schedule.as_ref().is_none_or(|it| it.is_manual() || it.has_interval()) {
        "a backfill needs a schedule with fixed times, which @manually and @every without a date \
         do not have"
            .to_owned()
    } else if job.spec.ephemeral {
        "the job is ephemeral, so its first success would delete it".to_owned()
    } else if options.is_newest_first && job.spec.rules().depends_on_past {
        "the job has depends_on_past: run the oldest time first".to_owned()
    } else if options.from > options.to {
        "the period ends before it begins".to_owned()
    } else if options.at_once > AT_ONCE_MAX {
        format!("at_once is {}: at most {AT_ONCE_MAX} are allowed", options.at_once)
    } else if options.at_once > 1 && job.spec.concurrency != Concurrency::Allow {
        format!("at_once above 1 needs concurrency allow, not {}", job.spec.concurrency.as_str())
    } else {
        return Ok(());
    };
    Err(why)
}
