//! Whether the run is done that `depends_on_past` or a step with the executor `wait` waits for.
//!
//! Both take the [verdict](crate::verdict) of one scheduled time, from the execution history.

use std::collections::BTreeSet;

use super::timing::{Schedules, local_text};
use crate::history::query::Page;
use crate::id::ExecutionId;
use crate::model::execution::{Execution, Outcome};
use crate::model::job::Job;
use crate::model::lineage::Purpose;
use crate::model::run_status::JobStatus;
use crate::model::run_values::Values;
use crate::state::State;
use crate::time::{TICK, Wall};
use crate::verdict::recorded::may_lack_records;
use crate::verdict::{Accounts, Verdict, decisive_execution};

/// A time of a job, and what has become of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    time: Wall,
    pub(super) verdict: Verdict,
}

impl Awaited {
    /// Returns a text such as `run for 2026-12-24T02:00:00+01:00 has failed`.
    pub(super) fn describe(self, state: &State, job: &Job) -> String {
        let what = match self.verdict {
            Verdict::OnTime | Verdict::Late => "has succeeded",
            Verdict::MadeUp => "was made up",
            Verdict::Failed => "has failed",
            Verdict::Lost => "was lost",
            Verdict::Cancelled => "was cancelled",
            Verdict::Missed => "was missed",
            Verdict::Skipped | Verdict::Disabled => "was skipped",
            Verdict::Pending => "has not ended",
            Verdict::Unknown if self.time > job.cursor => "has not started",
            Verdict::Unknown => "has no recorded result",
        };
        format!("run for {} {what}", local_text(state, &job.spec, self.time))
    }
}

fn accounts_of(state: &State, job: &Job, pages: &[Page]) -> Accounts {
    let defaults = job.spec.rules().params.with_defaults(Values::new());
    Accounts::of(pages, state.open_of(job), defaults).with(state.recalled(job))
}

fn last_time(execution: &Execution) -> Wall {
    execution.span.map_or(execution.time(), |span| span.last)
}

/// Returns the last scheduled time of a period that was not skipped. `pages` cover the period.
/// For a rerun, the times that only a backfill has run count too.
pub(super) fn last_unskipped(
    state: &State,
    job: &Job,
    pages: &[Page],
    (from, to): (Wall, Wall),
    is_for_rerun: bool,
) -> Option<Awaited> {
    let accounts = accounts_of(state, job, pages);
    let regular = accounts.runs.iter().filter(|it| it.results.is_regular);
    let mut times = BTreeSet::from_iter(regular.map(|it| last_time(&it.records[0])));
    let recalled = last_recalled((state, job), (&accounts, pages), to);
    times.extend(recalled);
    let others = accounts.rerun_times().into_iter();
    times.extend(others.filter(|it| is_for_rerun && accounts.backfilled(*it).is_some()));
    let account = |time| accounts.backfilled(time).unwrap_or_else(|| accounts.at(time));
    let times = times.into_iter().rev().filter(|it| (from..=to).contains(it));
    let mut all = times.map(|time| Awaited { time, verdict: account(time).verdict() });
    // The status of the job stands for records that the history has deleted.
    let by_status = match job.status {
        JobStatus::Success | JobStatus::Untriggered => Verdict::OnTime,
        JobStatus::Failed | JobStatus::PartiallyFailed => Verdict::Failed,
    };
    let time = job.status_time;
    let is_deleted =
        recalled.is_none() && pages.iter().any(|it| it.scan.complete_from > Some(time));
    match all.find(|it| it.verdict != Verdict::Skipped) {
        Some(it) if it.verdict != Verdict::Unknown || it.time != time => Some(it),
        None if !(is_deleted && (from..=to).contains(&time)) => None,
        Some(_) | None => Some(Awaited { time, verdict: by_status }),
    }
}

/// Returns the last time up to `to` that the state knows, unless the status of the job may be that
/// of a later scheduled time. The status of a manual run says nothing about these.
fn last_recalled(
    (state, job): (&State, &Job),
    (accounts, pages): (&Accounts, &[Page]),
    to: Wall,
) -> Option<Wall> {
    let last = accounts.recalled.spans().map(|(span, _)| span.last).filter(|it| *it <= to).max()?;
    let has_set_status = |it: &Execution| job.last_group.is_some_and(|run| run.id == it.group);
    let is_last = last >= job.status_time
        || pages.iter().flat_map(|it| &it.rows).any(|it| it.is_for_now() && has_set_status(it))
        || Schedules::default().before(state, job, to + TICK) == Some(last);
    is_last.then_some(last)
}

/// Returns the time of `job` in a period that a run for the time `own` waits for: the last one up
/// to `own`, or else the first one after it. Of a job without a schedule it is the newest run.
pub(super) fn in_period(
    (state, schedules): (&State, &mut Schedules),
    job: &Job,
    pages: &[Page],
    (from, to): (Wall, Wall),
    own: Wall,
) -> Option<Awaited> {
    let roots = state.firsts_of(&job.spec.name);
    let roots = Vec::from_iter(roots.iter().filter_map(|it| state.job(it)));
    if roots.iter().all(|it| schedules.unbounded(state, it).is_none()) {
        let all = state.open_of(job).chain(pages.iter().flat_map(|it| &it.rows)).map(|it| &**it);
        let complete_from = pages.iter().filter_map(|it| it.scan.complete_from).max();
        let all = all.filter(|it| (from..=to).contains(&it.time()));
        return newest(job, all.collect(), complete_from);
    }
    let accounts = accounts_of(state, job, pages);
    let firsts = accounts.runs.iter().map(|it| &it.records[0]);
    // A called run has the time of its caller, which need not be one of this job.
    let scheduled = firsts.filter(|it| it.purpose() != Purpose::Manual && it.caller().is_none());
    let mut times = BTreeSet::from_iter(scheduled.flat_map(|it| [it.time(), last_time(it)]));
    // A child of several root jobs has only the times of its records.
    if let [root] = roots[..] {
        let pivot = own.min(to).max(from - TICK);
        let last = schedules.before(state, root, pivot + TICK);
        let last = last.filter(|it| schedules.late_after(state, root, *it - TICK) == Some(*it));
        times.extend(last.filter(|it| *it > root.anchor));
        times.extend(schedules.late_after(state, root, pivot.max(root.anchor)));
    }
    times.retain(|it| (from..=to).contains(it));
    let time = *times.range(..=own).next_back().or(times.first())?;
    let mut verdict = accounts.at(time).verdict();
    let mut regular = accounts.runs_for(time).into_iter().filter(|it| it.is_regular_for(time));
    if verdict == Verdict::Unknown && regular.any(|it| is_last_success(job, it.results.id)) {
        verdict = Verdict::OnTime;
    }
    Some(Awaited { time, verdict })
}

/// Returns whether the job itself knows that a run has succeeded on all nodes, whichever records of
/// it the history has deleted. It knows that of the run that has ended last.
fn is_last_success(job: &Job, run: ExecutionId) -> bool {
    job.last_group.is_some_and(|it| it.id == run && it.status() == JobStatus::Success)
}

/// Returns the result of the newest run among these executions that was not skipped.
fn newest(job: &Job, mut all: Vec<&Execution>, complete_from: Option<Wall>) -> Option<Awaited> {
    all.retain(|it| it.course.step.is_none());
    let run = all.iter().filter(|it| it.outcome != Outcome::Skipped).map(|it| it.group).max()?;
    all.retain(|it| it.group == run);
    let is_cut = all.iter().any(|it| it.course.lacks_other_nodes)
        || may_lack_records(all.iter().min_by_key(|it| it.id)?, complete_from);
    all.retain(|it| it.outcome != Outcome::Skipped);
    let execution = decisive_execution(&all)?;
    let is_success = execution.outcome == Outcome::Succeeded || execution.is_spare();
    let verdict = match is_success {
        _ if execution.outcome.is_open() => Verdict::Pending,
        // The deleted results of its other nodes may have been failures.
        true if is_cut && !is_last_success(job, run) => Verdict::Lost,
        true => Verdict::OnTime,
        false => execution.outcome.as_str().parse().unwrap_or(Verdict::Unknown),
    };
    Some(Awaited { time: execution.time(), verdict })
}
