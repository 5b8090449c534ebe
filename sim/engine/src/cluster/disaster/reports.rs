//! After a disaster, the report accounts for each scheduled time that the data shows as open, as
//! waiting or as next, and `rerun --lost` offers those whose result is unknown.

use std::collections::BTreeSet;

use cronclave_core::dispatch::report::result::Verdict;
use cronclave_core::dispatch::report::{Options, Reporter};
use cronclave_core::history::query::{Page, Query, Select};
use cronclave_core::history::store::Store;
use cronclave_core::id::JobName;
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::Job;
use cronclave_core::schedule::Zone;
use cronclave_core::state::State;
use cronclave_core::time::Wall;
use cronclave_scheduler::planning::reruns::result::LeftOut;
use cronclave_scheduler::planning::reruns::{Planner, Selection};

use crate::check::exemptions::Exemption;

/// Returns the scheduled times before `loss` about which `data` has no result.
pub(super) fn undecided_times(data: &State, loss: Wall) -> BTreeSet<(JobName, Wall)> {
    let roots = data.jobs().filter(|it| !it.spec.is_child() && !it.spec.disabled);
    let times = roots.flat_map(|job| {
        let open = data.open_of(job).filter(|it| it.trigger == Trigger::Schedule);
        let open = open.filter(|it| it.course.step.is_none() && !it.is_rerun());
        let waiting = job.late.spans.iter().flat_map(|it| [it.first, it.last]);
        // After a change of its times, a job has its cursor there until the leader computes one.
        let next = job.next.filter(|it| *it != job.cursor);
        let all = open.map(|it| it.time()).chain(waiting).chain(next);
        all.filter(|it| *it < loss).map(|it| (job.spec.name.clone(), it)).collect::<Vec<_>>()
    });
    times.collect()
}

/// Returns whether entries that `data` has not applied may have taken a future time from a job, by
/// a change of its time zone or calendars. What is due at such a change stays due.
pub(super) fn is_replaced((data, state): (&State, &State), job: &Job, time: Wall) -> bool {
    let has_other_zone = job.spec.timezone.is_empty() && state.timezone() != data.timezone();
    let has_other_days =
        job.spec.rules().calendars.iter().any(|it| state.calendar(it) != data.calendar(it));
    time > data.last_stamp() && (has_other_zone || has_other_days)
}

pub(super) fn read(store: &Store, (job, select): (JobName, Select)) -> Page {
    store.page(&Query { job, open: Vec::new(), select }).unwrap_or_default()
}

/// Returns what is wrong with the report about a time. `has_started` says whether the lost cluster
/// has started a process for it, if that is known. `old` is the job as the data has it.
pub(super) fn wrong_report(
    (state, store): (&State, &Store),
    (old, time): (&Job, Wall),
    has_started: Option<bool>,
    (is_restored, may_have_wrong_clock): (bool, bool),
) -> Option<String> {
    let job = &old.spec.name;
    let mut options = Options::new(time, time, Zone::UTC, Role::whole(Rank::Viewer));
    (options.jobs, options.details) = (vec![job.to_string()], Some(Verdict::ALL.to_vec()));
    let mut reporter = Reporter::new(state, options, state.last_stamp()).ok()?;
    while let Some(query) = reporter.next_query() {
        reporter.read(read(store, query)).ok()?;
    }
    let report = reporter.finish().jobs.pop();
    let has_gap = report.as_ref().is_some_and(|it| !it.gaps.is_empty());
    let is_younger = report.iter().flat_map(|it| &it.notes).any(|it| it.starts_with("created at"));
    let Some(line) = report.and_then(|it| it.times?.pop()) else {
        // A backup lacks earlier schedules, calendars and default zones. Their times lie in a gap.
        let may_be_edited = |it: &Job| {
            // A restore in place gives an interval an anchor from before the schedule it replaces.
            time <= it.anchor
                || it.spec.schedule.contains("@every")
                || !it.spec.rules().calendars.is_empty()
                || it.spec.timezone.is_empty()
        };
        let is_in_gap = has_gap && is_restored && may_be_edited(state.job(job)?);
        // A clock that is set back moves the anchor of an interval, and its waiting times with it.
        // The record of those times can then cover the earlier ones. If that has happened before
        // the loss, the report has to show a gap.
        let was_set_back = has_gap && may_have_wrong_clock;
        let is_moved = !is_restored
            && old.spec.schedule.contains("@every")
            && (was_set_back || state.job(job).is_some_and(|it| it.anchor < old.anchor));
        let is_excused = is_in_gap
            || Exemption::IntervalSetBack.allows(is_moved)
            || Exemption::BeforeCreation.allows(is_younger && may_have_wrong_clock);
        return (!is_excused).then(|| format!("the report does not list {time} of {job}"));
    };
    // After `job clear-history`, a cancelled time can be unknown. It still is no lost work.
    let is_cancelled = line.reason.contains("deleted a success; before it: cancelled");
    // A plan goes by the record of a time that was to be rerun, which can also need `--skipped`.
    let has_record = line.reason.contains("older data; before it:");
    let verdict = line.verdict;
    let says_not_run = matches!(verdict, Verdict::Missed | Verdict::Skipped | Verdict::Disabled);
    let why = if says_not_run && has_started == Some(true) {
        "the lost cluster has started it"
    } else if verdict.is_success() && has_started == Some(false) {
        "no process has started for it"
    } else if matches!(verdict, Verdict::Unknown | Verdict::Lost)
        && !is_cancelled
        && !has_record
        && !is_offered((state, store), (job, time))?
    {
        "rerun --lost does not offer it"
    } else {
        return None;
    };
    Some(format!("the report has {time} of {job} as {}, but {why}", verdict.as_str()))
}

/// Returns whether `rerun --lost` runs a time, or names what keeps it from running now.
fn is_offered((state, store): (&State, &Store), (job, time): (&JobName, Wall)) -> Option<bool> {
    let mut selection = Selection::new(time, time);
    (selection.jobs, selection.includes_lost) = (vec![job.to_string()], true);
    let role = Role::whole(Rank::Admin);
    let mut planner = Planner::new(state, selection, role, state.last_stamp()).ok()?;
    while let Some(query) = planner.next_query() {
        planner.read(read(store, query)).ok()?;
    }
    let plan = planner.finish();
    let blocked = plan.left_out.get(&LeftOut::Blocked).into_iter().flat_map(|it| &it.times);
    Some(plan.runs.iter().chain(blocked).any(|it| it.job == *job))
}
