//! Finds the scheduled times that a backfill runs: [`plan`].

use std::sync::Arc;

use super::timing::{Schedules, parse_in};
use crate::history::query::Page;
use crate::jobs::backfill::{
    AT_ONCE_MAX, Backfill, BackfillOptions, BackfillTimes, Redo, TIMES_MAX,
};
use crate::jobs::job::{Concurrency, Job};
use crate::state::State;
use crate::time::{TICK, Wall};
use crate::verdict::{Account, Accounts, Verdict};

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
}

/// Returns the plan for a backfill of `job`. `history` has the pages of
/// [`Select::Scheduled`](crate::history::query::Select::Scheduled) for its period.
///
/// # Errors
/// If the job cannot have this backfill. The text says why.
pub fn plan(
    state: &State,
    job: &Job,
    mut options: BackfillOptions,
    history: &[Page],
    now: Wall,
) -> Result<BackfillPlan, String> {
    check(state, job, &options)?;
    if options.is_newest_first && job.spec.rules().depends_on_past {
        return Err("the job has depends_on_past: run the oldest time first".to_owned());
    }
    options.params = job.spec.rules().params.of_run(&options.params)?;
    options.at_once = options.at_once.max(1);
    // Later times, and late ones, are the schedule's own work.
    options.to = options.to.min(now);
    let is_own = |time: Wall| {
        job.next.is_some_and(|next| time >= next && time > job.cursor)
            || job.late.spans.iter().any(|span| (span.first..=span.last).contains(&time))
    };
    let accounts = Accounts::of(history, state.open_of(job), options.params.clone());
    let mut schedules = Schedules::default();
    let next = schedules.unbounded(state, job).ok_or("the job has no schedule")?;
    let times = std::iter::successors(next(options.from - TICK), |time| next(*time));
    let earlier =
        |time| if is_own(time) { Earlier::Active } else { Earlier::of(&accounts.at(time)) };
    let times = times.take_while(|time| *time <= options.to).take(TIMES_MAX + 1);
    let all: Vec<(Wall, Earlier)> = times.map(|time| (time, earlier(time))).collect();
    if all.len() > TIMES_MAX {
        return Err(format!("the period has more than {TIMES_MAX} scheduled times: split it"));
    }
    let mut times: Vec<Wall> =
        all.iter().filter(|(_, it)| it.runs(options.redo)).map(|it| it.0).collect();
    if options.is_newest_first {
        times.reverse();
    }
    let (name, times) = (job.spec.name.clone(), Arc::new(times));
    Ok(BackfillPlan { runs: BackfillTimes::new(name, job.revision, options, times), all })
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
    let whole = &backfill.plan.options;
    let mut options = whole.clone();
    options.params.retain(|name, _| job.spec.rules().params.get(name).is_ok());
    let mut rest = plan(state, job, options, history, now)?;
    let is_left = |time: &Wall| match whole.is_newest_first {
        true => backfill.reached.is_none_or(|reached| *time < reached),
        false => backfill.reached.is_none_or(|reached| *time > reached),
    };
    Arc::make_mut(&mut rest.runs.times).retain(is_left);
    rest.all.retain(|(time, _)| is_left(time));
    Ok(rest)
}

fn check(state: &State, job: &Job, options: &BackfillOptions) -> Result<(), String> {
    let schedule = parse_in(state, &job.spec).ok();
    let why = if job.spec.is_child() {
        "the job runs after its parents: backfill its root job, with its children".to_owned()
    } else if schedule.as_ref().is_none_or(|it| it.is_manual() || it.has_interval()) {
        "a backfill needs a schedule with fixed times, which @every and @manually do not have"
            .to_owned()
    } else if job.spec.ephemeral {
        "the job is ephemeral, so its first success would delete it".to_owned()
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
