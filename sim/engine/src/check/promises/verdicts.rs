//! The checker `verdicts`: what users expect of a scheduled time that is run again, in the report,
//! in the overview and in the job's status. Each method states its rules.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::dispatch::report::result::Verdict as TimeVerdict;
use cronclave_core::dispatch::report::{Options, Reporter};
use cronclave_core::history::change::Change;
use cronclave_core::history::query::Page;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::access::{Rank, Role};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::job::Job;
use cronclave_core::schedule::Zone;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::ended;
use super::periods::Periods;
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::violations::{Count, Judge, Verdict};

/// The overview lists a time that is not made up for this long.
const LISTED_FOR: Duration = Duration::from_secs(7 * 86_400);

#[derive(Debug)]
pub(crate) struct Verdicts {
    count: Count,
    jobs: BTreeMap<JobName, Nights>,
    periods: Periods,
    /// The latest time from or to which the clock was set. An earlier time can have a run of its
    /// own and also begin a range of missed ones.
    clock_set: Option<Wall>,
    /// Whether a recovery has left times in doubt, of which only records can say more.
    has_gap: bool,
}

/// The scheduled times of a job that have a regular run of their own.
#[derive(Debug, Default)]
struct Nights {
    all: BTreeMap<Wall, Night>,
    /// The last one at which an execution of the regular run did not succeed.
    last_bad: Option<Wall>,
    /// The regular run that has set the job's status, unless another run has done so since.
    tonight: Option<(ExecutionId, Wall)>,
}

#[derive(Debug)]
struct Night {
    /// The first record of the regular run, as it was created.
    regular: Arc<Execution>,
    records: BTreeMap<ExecutionId, Arc<Execution>>,
    /// Whether the regular run has succeeded on a node, and whether a rerun like it has.
    has_own_success: bool,
    has_later_success: bool,
    /// Whether a rerun ended before the regular run did.
    is_overtaken: bool,
    is_done: bool,
    /// The records as they were before the reruns that have not been judged yet.
    before_rerun: Option<BTreeMap<ExecutionId, Arc<Execution>>>,
}

/// Returns whether a record is one of a run for a chosen time, or of a further round.
fn is_again(execution: &Execution) -> bool {
    execution.course.request.as_ref().is_some_and(|it| it.time.is_some())
        || execution.course.workflow.as_ref().is_some_and(|it| it.round > 1)
}

/// Returns whether a rerun has the command and the parameters of the regular run, or is the mark of
/// the whole time.
fn is_like(rerun: &Execution, regular: &Execution) -> bool {
    let both = rerun.course.request.as_ref().zip(regular.course.request.as_ref());
    let agree = both.is_none_or(|(new, old)| {
        old.params.iter().all(|(name, value)| new.params.get(name).is_none_or(|it| it == value))
    });
    let is_mark = rerun.mark().is_some() && rerun.course.workflow.is_none();
    is_mark || (agree && rerun.course.with.is_none())
}

impl Verdicts {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("verdicts"),
            jobs: BTreeMap::new(),
            periods: Periods::default(),
            clock_set: None,
            has_gap: false,
        }
    }

    /// An entry with `command` was applied to the state `before`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &AppliedEntry<'_>),
        command: &Command,
    ) {
        if before.level() < Level::VERDICTS {
            return;
        }
        self.periods.on_entry((before, after), command);
        self.has_gap |= after.state.unknown_times().is_some();
        if let Command::Claim(_) = command {
            after
                .created()
                .filter(|it| it.trigger == Trigger::Schedule)
                .for_each(|it| self.begin(it));
        } else if let Command::SetClock { .. } = command {
            self.jobs.clear();
            self.clock_set =
                self.clock_set.max(Some(before.last_stamp().max(after.state.last_stamp())));
        }
        for change in after.changes {
            match change {
                Change::Put(execution) if execution.course.step.is_none() => {
                    self.note(after.state, execution)
                }
                Change::Forget(job) | Change::Rename { from: job, .. } => {
                    drop(self.jobs.remove(job))
                }
                Change::Put(_) | Change::Did(_) => {}
            }
        }
        for execution in ended(after).filter(|it| it.course.step.is_none()) {
            let Some(job) = after.state.job(&execution.job) else { continue };
            self.check_tonight(judge, (before, after), job, execution);
            if is_again(execution) {
                self.check_night(judge, after, job, execution.time());
            } else if execution.trigger == Trigger::Manual
                && let Some(time) = self.jobs.get(&execution.job).and_then(|it| it.last_bad)
            {
                self.check_night(judge, after, job, time);
            }
        }
    }

    pub(crate) fn on_launch(&mut self, judge: &mut Judge, spec: &LaunchSpec) {
        self.periods.on_launch((judge, &mut self.count), spec);
    }

    fn begin(&mut self, execution: &Arc<Execution>) {
        if execution.span.is_none() && execution.id == execution.group {
            let (records, has_own_success, has_later_success, is_overtaken, is_done) =
                Default::default();
            let regular = Arc::clone(execution);
            let night = Night {
                regular,
                records,
                has_own_success,
                has_later_success,
                is_overtaken,
                is_done,
                before_rerun: None,
            };
            self.jobs.entry(execution.job.clone()).or_default().all.insert(execution.due, night);
        }
    }

    fn note(&mut self, state: &State, execution: &Arc<Execution>) {
        let Some(nights) = self.jobs.get_mut(&execution.job) else { return };
        let Some(night) = nights.all.get_mut(&execution.time()) else { return };
        // Below level 12 the state counts each run with a marked step, and the report does not.
        if state.level() < Level(12)
            && execution.mark().is_some()
            && !is_like(execution, &night.regular)
        {
            nights.all.remove(&execution.time());
            return;
        }
        if is_again(execution) && night.before_rerun.is_none() {
            night.before_rerun = Some(night.records.clone());
        }
        night.records.insert(execution.id, Arc::clone(execution));
        let (is_good, regular) = (execution.outcome == Outcome::Succeeded, night.regular.id);
        if is_again(execution) || execution.group != regular {
            night.has_later_success |= is_good
                && (is_like(execution, &night.regular)
                    || night.follower().is_some_and(|it| is_like(execution, it)));
            let mut open = state.job(&execution.job).into_iter().flat_map(|job| state.open_of(job));
            night.is_overtaken |= open.any(|it| it.group == regular);
            return;
        }
        night.has_own_success |= is_good;
        if !is_good {
            nights.last_bad = Some(execution.due);
        }
        if state.job(&execution.job).and_then(|it| it.last_group).is_some_and(|it| it.id == regular)
        {
            nights.tonight = Some((regular, execution.due));
        }
    }

    /// A run for an old time leaves what tonight's run has shown: the status of the job, its
    /// failures in a row, and its problem.
    fn check_tonight(
        &mut self,
        judge: &mut Judge,
        (before, after): (&State, &AppliedEntry<'_>),
        job: &Job,
        execution: &Execution,
    ) {
        let tonight = self.jobs.get(&execution.job).and_then(|it| it.tonight);
        let Some((old, (run, time))) = before.job(&execution.job).zip(tonight) else { return };
        let mut own = ended(after).filter(|it| it.job == execution.job && it.course.step.is_none());
        let is_old = |it: &Execution| is_again(it) && it.time() < time;
        // A round that began below level 10 has no earlier ones, and ends by the rules of then.
        let is_upgraded = execution.course.workflow.as_ref().is_some_and(|it| it.round > 1)
            && execution.earlier_rounds().is_empty();
        if !is_old(execution)
            || is_upgraded
            || old.last_group.is_none_or(|it| it.id != run)
            || !own.all(|it| is_old(it))
        {
            return;
        }
        let shown = |state: &State, job: &Job| {
            let mut open =
                state.problems_of(&execution.job).iter().filter(|it| it.recovered_at.is_none());
            (job.status, job.recent.failures, open.any(|it| it.execution == Some(run)))
        };
        let (was, is) = (shown(before, old), shown(after.state, job));
        self.count.check(judge, was == is, || {
            let (id, job) = (execution.id, &execution.job);
            format!("{id} of {job} is for an old time, but changes tonight's {was:?} to {is:?}")
        });
    }

    /// A time is done only if its own work has succeeded, and then stays done. A rerun makes it
    /// neither on time nor worse. The overview lists it exactly while the report calls it failed,
    /// and the report does so whichever records the history deletes.
    fn check_night(&mut self, judge: &mut Judge, after: &AppliedEntry<'_>, job: &Job, time: Wall) {
        use TimeVerdict::{Failed, Late, Lost, MadeUp, Missed, OnTime};
        let (state, name) = (after.state, &job.spec.name);
        let Some(night) = self.jobs.get_mut(name).and_then(|it| it.all.get_mut(&time)) else {
            return;
        };
        let Some(verdict) = reported(state, name, time, &night.records) else { return };
        let was_better = night.was_better(state, job, (time, verdict));
        let arrears = || state.problems_of(name).iter().map(|it| it.arrears);
        let is_listed = arrears().any(|it| it.has_more || it.since.is_some_and(|it| it <= time));
        let is_done = matches!(verdict, OnTime | Late | MadeUp);
        let mut runs =
            night.records.values().filter(|it| is_again(it) && is_like(it, &night.regular));
        let has_whole_success = runs.any(|execution| {
            let mut all = night.records.values().chain(state.open_of(job));
            execution.course.request.as_ref().is_none_or(|it| it.nodes.is_empty())
                && night.records.contains_key(&execution.group)
                && all.all(|it| it.group != execution.group || it.outcome == Outcome::Succeeded)
        });
        let is_recent = state.last_stamp().saturating_since(time) < LISTED_FOR;
        let is_settled = !night.is_overtaken && state.open_of(job).all(|it| it.time() != time);
        let is_bad = matches!(verdict, Failed | Lost | Missed) && is_recent;
        let is_remembered = is_bad
            && is_settled
            && !job.spec.is_child()
            && !self.has_gap
            && arrears().all(|it| !it.has_more);
        let is_forgotten = is_remembered
            && reported(state, name, time, &BTreeMap::new()).is_some_and(|it| it != verdict);
        let broken = [
            (matches!(verdict, OnTime | Late) && !night.has_own_success, "its own run failed"),
            (verdict == MadeUp && !night.has_later_success, "no run like its own has succeeded"),
            (!is_done && night.is_done, "it was done before"),
            (was_better, "a rerun has made it worse"),
            (!is_done && has_whole_success, "a rerun has succeeded"),
            (is_bad && !is_listed, "the overview hides it"),
            (is_forgotten, "not without its records"),
            (
                // A range of missed times keeps its first one as a lower bound.
                is_done
                    && is_settled
                    && night.records.values().all(|it| it.span.is_none())
                    && arrears().any(|it| it.since == Some(time))
                    && !Exemption::ClockSetBack.allows(Some(time) <= self.clock_set),
                "the overview lists it",
            ),
        ];
        night.is_done |= is_done;
        for (is_so, why) in broken {
            self.count.check(judge, !is_so, || {
                format!(
                    "after entry {}, {time} of {name} is {}, but {why}",
                    after.index,
                    verdict.as_str()
                )
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

impl Night {
    /// Returns the first run that has followed a parent after the regular run was skipped. It
    /// counts with the defaults that it has.
    fn follower(&self) -> Option<&Arc<Execution>> {
        self.records.get(&self.regular.id).filter(|it| it.outcome == Outcome::Skipped)?;
        self.records.values().find(|it| {
            let has_begun = it.node.is_some() || it.course.workflow.is_some();
            it.trigger == Trigger::Parent && has_begun && !it.follows_variant()
        })
    }

    /// Returns whether the time had a better verdict before its last reruns, if these have ended.
    fn was_better(&mut self, state: &State, job: &Job, (time, now): (Wall, TimeVerdict)) -> bool {
        let rank = |it: TimeVerdict| (it.is_success(), it == TimeVerdict::OnTime);
        let before = self.before_rerun.take_if(|_| state.open_of(job).all(|it| it.time() != time));
        let before = before.and_then(|it| reported(state, &job.spec.name, time, &it));
        !self.is_overtaken && before.is_some_and(|it| rank(it) > rank(now))
    }
}

/// Returns what the report says about a time, from a history that has these `records`.
fn reported(
    state: &State,
    job: &JobName,
    time: Wall,
    records: &BTreeMap<ExecutionId, Arc<Execution>>,
) -> Option<TimeVerdict> {
    let mut options = Options::new(time, time, Zone::UTC, Role::whole(Rank::Viewer));
    (options.jobs, options.details) = (vec![job.to_string()], Some(TimeVerdict::ALL.to_vec()));
    let mut reporter = Reporter::new(state, options, state.last_stamp()).ok()?;
    while let Some((name, _)) = reporter.next_query() {
        let rows = records.values().filter(|it| it.job == name).cloned().collect();
        reporter.read(Page { rows, ..Page::default() }).ok()?;
    }
    Some(reporter.finish().jobs.pop()?.times?.pop()?.verdict)
}
