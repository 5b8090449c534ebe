//! Finds the scheduled times that a backfill runs: [`plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::timing::{Schedules, parse_in};
use crate::history::query::Page;
use crate::id::ExecutionId;
use crate::jobs::backfill::{
    AT_ONCE_MAX, Backfill, BackfillOptions, BackfillTimes, Redo, TIMES_MAX,
};
use crate::jobs::execution::{Execution, Outcome};
use crate::jobs::job::{Concurrency, Job};
use crate::state::State;
use crate::time::{TICK, Wall};

/// What the history knows about a scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Earlier {
    /// The history does not reach back to it, so it may have run.
    Unknown,
    /// It has not run: it was missed or skipped, or has no record.
    NotRun,
    /// The job has run for this time, and not succeeded.
    Failed,
    /// A run for it has succeeded.
    Succeeded,
    /// A run for it has not ended.
    Active,
}

impl Earlier {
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
    options.params = job.spec.rules().params.of_run(&options.params)?;
    options.at_once = options.at_once.max(1);
    // Later times, and late ones, are the schedule's own work.
    options.to = options.to.min(now);
    let is_own = |time: Wall| {
        job.next.is_some_and(|next| time >= next && time > job.cursor)
            || job.late.spans.iter().any(|span| (span.first..=span.last).contains(&time))
    };
    let since = history.iter().filter_map(|page| page.scan.complete_from).max();
    let rows = history.iter().flat_map(|page| &page.rows).chain(state.open_of(job));
    let known = known(&rows.map(|row| &**row).collect::<Vec<_>>());
    let mut schedules = Schedules::default();
    let next = schedules.unbounded(state, job).ok_or("the job has no schedule")?;
    let times = std::iter::successors(next(options.from - TICK), |time| next(*time));
    let earlier = |time: Wall| match known.get(&time) {
        _ if is_own(time) => Earlier::Active,
        Some(earlier) => *earlier,
        None if since.is_none_or(|since| since <= time) => Earlier::NotRun,
        None => Earlier::Unknown,
    };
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
        "the job runs after its parents: backfill its first job, with its children".to_owned()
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

/// Returns the best result for each time that has a record.
fn known(history: &[&Execution]) -> BTreeMap<Wall, Earlier> {
    let rows = || history.iter().filter(|row| row.course.step.is_none());
    let retried: BTreeSet<ExecutionId> =
        rows().filter(|it| it.attempt > 1).filter_map(|it| it.course.after).collect();
    let mut runs: BTreeMap<ExecutionId, (Wall, Earlier)> = BTreeMap::new();
    for row in rows().filter(|row| !retried.contains(&row.id)) {
        let own = match row.outcome {
            Outcome::Claimed | Outcome::Running | Outcome::Waiting => Earlier::Active,
            _ if row.is_spare() => Earlier::Succeeded,
            Outcome::Succeeded => Earlier::Succeeded,
            Outcome::Skipped | Outcome::Missed if row.course.workflow.is_none() => Earlier::NotRun,
            Outcome::Failed
            | Outcome::Lost
            | Outcome::Cancelled
            | Outcome::Skipped
            | Outcome::Missed => Earlier::Failed,
        };
        // A run has succeeded only if it has on all its nodes.
        let (_, all) = runs.entry(row.group).or_insert((row.time(), own));
        *all = if own == Earlier::Active || *all == Earlier::Active {
            Earlier::Active
        } else {
            own.min(*all)
        };
    }
    let mut known = BTreeMap::new();
    for (time, earlier) in runs.into_values() {
        let best = known.entry(time).or_insert(earlier);
        *best = earlier.max(*best);
    }
    known
}
