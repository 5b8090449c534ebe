//! Puts the runs of all jobs together, parents first: [`make`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::entry::Entry;
use super::parents::{Cycle, Matching, Unmatched};
use super::result::{LeftOut, Line, RerunPlan};
use super::times::{BAD, Times};
use crate::codec::encode;
use crate::dispatch::timing::time_zone_of;
use crate::id::JobName;
use crate::model::backfill::{BackfillOptions, BackfillTimes};
use crate::model::execution::Outcome;
use crate::model::job::Job;
use crate::model::options::RunOn;
use crate::model::rerun::{PlannedRun, PlannedRuns};
use crate::model::run_values::Values;
use crate::planning::report::ScheduledTime;
use crate::state::admission::ReasonKind;
use crate::time::Wall;
use crate::verdict::Verdict;
use crate::verdict::recorded::{recorded_results, results_of};

/// The most runs of one rerun.
const RUNS_MAX: usize = 10_000;

/// The most jobs of one rerun. They take half of the backfills that a cluster can have.
const JOBS_MAX: usize = 500;

/// The most bytes of the runs of one rerun, which is one log entry.
pub(crate) const LEN_MAX: usize = 2 << 20;

/// What a parent means for the skipped run of its child. The greatest of all parents decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Parent {
    /// Its regular run has allowed the child, so the child's own rules have skipped it.
    NoCause,
    /// A later run allows the child.
    MadeUp,
    /// The plan has a run that does all its work.
    Planned,
    /// Its regular run has not ended, or is still to come.
    Pending,
    /// Its result is not known.
    Unknown,
    /// Its work is missing, and stays so.
    Undone,
    /// A rule or a person has prevented it.
    Skipped,
}

struct Draft<'a> {
    times: &'a Times,
    matching: Matching,
    runs: BTreeMap<JobName, PlannedRuns>,
    len: usize,
    plan: RerunPlan,
}

/// Returns the plan for all that was read.
pub(super) fn make(times: &Times) -> RerunPlan {
    let (matching, runs, plan) = Default::default();
    let mut draft = Draft { times, matching, runs, len: 0, plan };
    times.all_jobs().for_each(|job| draft.add_job(job));
    let Draft { mut runs, mut plan, .. } = draft;
    for job in times.all_jobs() {
        let Some((name, runs)) = runs.remove_entry(&job.spec.name) else { continue };
        let (all, mut options) = (Vec::from_iter(runs.keys().copied()), BackfillOptions::default());
        (options.from, options.to, options.at_once) = (all[0], all[all.len() - 1], 1);
        let backfill = BackfillTimes::new(name.clone(), job.revision, options, Arc::new(all));
        plan.command.parts.push((backfill, Arc::new(runs)));
        plan.command.jobs.push(name);
    }
    let ((since, until), at_once) = (times.period(), times.selection.at_once);
    (plan.command.at_once, plan.command.read_at) =
        (at_once, times.state.applied().unwrap_or_default());
    let (since, until, jobs) = (since.to_string(), until.to_string(), plan.command.jobs.len());
    RerunPlan { since, until, at_once, jobs, digest: digest(&encode(&plan.command.parts)), ..plan }
}

impl Draft<'_> {
    fn add_job(&mut self, job: &Job) {
        let (times, name) = (self.times, &job.spec.name);
        let (zone, is_selected) =
            (time_zone_of(&times.state, &job.spec), times.selection.has(&times.state, &job.spec));
        // A job that runs after failures is skipped whenever all is well.
        let is_handler = job.spec.is_child() && job.spec.rules().run_on == RunOn::Failure;
        let mut unread_skips = if is_handler { 0 } else { times.count(name, Verdict::Skipped) };
        let mut unknown = times.count(name, Verdict::Unknown);
        for time in
            times.missing(name).filter(|it| !times.selection.except.contains(&it.account.time))
        {
            let may_be_undone =
                || time.account.may_lack_success() && time.account.has_open_failure();
            let is_like_lost = || times.is_in_doubt(time) || may_be_undone();
            if times.selection.includes_lost && is_like_lost() {
                unknown = unknown.saturating_sub(1);
            } else if time.account.verdict() == Verdict::Unknown {
                continue;
            }
            let is_skipped = time.account.verdict() == Verdict::Skipped;
            unread_skips = unread_skips.saturating_sub(u64::from(is_skipped));
            let mut work =
                Entry { times, job, time, line: Line::of(job, time, &zone), left_out: Vec::new() };
            let is_wanted = is_selected && work.is_on_selected_node();
            let run = match times.is_passed_over(time) && job.spec.is_child() {
                true if !is_handler => self.after_parents(&mut work, is_wanted),
                false if is_wanted => self.by_itself(&mut work),
                true | false => None,
            };
            run.and_then(|run| self.add_run(&mut work, run));
            work.left_out.into_iter().for_each(|(cause, line)| self.plan.leave_out(cause, line));
        }
        for (cause, verdict, count) in [
            (LeftOut::Skipped, Verdict::Skipped, unread_skips),
            (LeftOut::Unknown, Verdict::Unknown, unknown),
        ] {
            if count > 0 && is_selected && times.selection.has_node(None) {
                self.plan.leave_out(cause, Line::of_many(job, verdict, count));
            }
        }
    }

    fn add_run(&mut self, work: &mut Entry<'_>, mut run: PlannedRun) -> Option<()> {
        let name = &work.job.spec.name;
        run.decided = self
            .times
            .state
            .children_of(name)
            .filter(|it| self.times.may_run(it))
            .cloned()
            .collect();
        let (len, jobs) = (
            self.len + encode(&run).len(),
            self.runs.len() + usize::from(!self.runs.contains_key(name)),
        );
        if self.plan.total >= RUNS_MAX || jobs > JOBS_MAX || len > LEN_MAX {
            let most = format!("{RUNS_MAX} runs, {JOBS_MAX} jobs and {} MiB", LEN_MAX >> 20);
            return work.block(format!("a rerun has at most {most}: start another one afterwards"));
        }
        self.len = len;
        work.line.after = run.awaited.iter().map(ToString::to_string).collect();
        self.plan.add_run(work.line.clone());
        self.runs.entry(name.clone()).or_default().insert(run.request.time?, Arc::new(run));
        Some(())
    }

    fn planned(&self, job: &JobName, time: Wall) -> Option<&Arc<PlannedRun>> {
        self.runs.get(job)?.get(&time)
    }

    /// Plans a time that no parent has prevented.
    fn by_itself(&self, work: &mut Entry<'_>) -> Option<PlannedRun> {
        let asked = &self.times.selection;
        let is_asked = asked.includes_skipped || (asked.includes_dropped && is_dropped(work.time));
        if is_intended(work.time) && !is_asked {
            return work.leave_out(LeftOut::Skipped);
        }
        let (mut run, time) = (work.run()?, work.time.account.time);
        let name = &work.job.spec.name;
        if let Some(before) = self.times.predecessor(work.job, time)
            && self.times.at(name, before).is_some_and(|it| BAD.contains(&it.account.verdict()))
            && self.planned(name, before).is_none_or(|it| it.is_partial)
        {
            return work
                .block(format!("depends_on_past: its run for {before} has to succeed first"));
        }
        if let [parent] = &work.job.spec.rules().parents[..]
            && work.time.lacks_records()
            && work.job.spec.rules().run_on == RunOn::Success
        {
            let Some(inputs) = self.results_of_parent(parent, time) else {
                return work.block(format!(
                    "no record has the results of its parent {parent}: use job run --for"
                ));
            };
            run.request.inputs = inputs;
        }
        let parents = work.job.spec.rules().parents.iter();
        run.awaited = parents.filter(|it| self.planned(it, time).is_some()).cloned().collect();
        run.parents = run.awaited.iter().map(|parent| (parent.clone(), time)).collect();
        Some(run)
    }

    /// Returns the results that a parent has for its child, if a record has its success.
    fn results_of_parent(&self, parent: &JobName, time: Wall) -> Option<Values> {
        self.times.at(parent, time).and_then(|it| recorded_results(&it.account, &it.records))
    }

    /// Plans a skipped time of a child. Unless it `is_wanted`, it only follows planned parents.
    fn after_parents(&mut self, work: &mut Entry<'_>, is_wanted: bool) -> Option<PlannedRun> {
        let (times, spec, time) = (self.times, &work.job.spec, work.time.account.time);
        let cycle = match self.matching.cycle(&times.state, &spec.name, time) {
            Ok(cycle) => cycle,
            Err(Unmatched::NoSchedule) if is_wanted => {
                return work.block("the times of its parents cannot be matched: use job run --for");
            }
            Err(Unmatched::NoSchedule | Unmatched::Surplus) => return None,
        };
        // The child has a record for each independent parent that has failed, and runs once.
        let own = cycle.times_of(&times.state, &spec.name);
        let stands_for_it = |other: &Wall| {
            let is_later = *other > time && *other <= times.period().1;
            times.at(&spec.name, *other).is_some_and(|it| !times.is_passed_over(it) || is_later)
                || self.planned(&spec.name, *other).is_some()
        };
        if own.iter().any(stands_for_it) {
            return None;
        }
        let parents = spec
            .rules()
            .parents
            .iter()
            .map(|it| (self.parent(&cycle, it, spec.rules().run_on), it));
        let parents: Vec<((Parent, Wall), &JobName)> = parents.collect();
        let planned = || parents.iter().filter(|((it, _), _)| *it == Parent::Planned);
        let ((worst, _), name) = parents.iter().max()?;
        let unfollowed = times.selection.unfollowed.get(&spec.name);
        match worst {
            _ if !is_wanted && planned().next().is_none() => return None,
            Parent::NoCause
                if !times.selection.includes_skipped
                    && !times.is_in_doubt(work.time)
                    && unfollowed.is_none_or(|it| !it.contains(&time)) =>
            {
                return work.leave_out(LeftOut::Skipped);
            }
            Parent::NoCause | Parent::MadeUp | Parent::Planned => {}
            Parent::Pending => {
                // Its join is still open, and gets the ends of the planned runs.
                for ((_, time), parent) in planned() {
                    let run = self.runs.get_mut(parent)?.get_mut(time)?;
                    Arc::make_mut(run).decided.retain(|child| *child != spec.name);
                }
                return work.block(format!("it waits for its parent {name}"));
            }
            Parent::Unknown => {
                return work.block(format!(
                    "the result of its parent {name} is unknown: use job run --for"
                ));
            }
            Parent::Undone => return work.block(format!("its parent {name} has to succeed first")),
            Parent::Skipped => return work.leave_out(LeftOut::Skipped),
        }
        let mut run = work.run()?;
        run.parents = parents.iter().map(|((_, time), it)| ((*it).clone(), *time)).collect();
        // A child that follows any end does not need a parent, but still runs after it.
        let awaited = run.parents.iter().filter(|(it, time)| self.planned(it, *time).is_some());
        run.awaited = awaited.map(|(it, _)| it.clone()).collect();
        run.needs_parents = run.awaited.is_empty() || planned().next().is_some();
        run.also_for = own
            .into_iter()
            .filter(|it| *it != time && times.at(&spec.name, *it).is_some())
            .collect();
        if let [(parent, time)] = &run.parents[..] {
            let results =
                times.at(parent, *time).and_then(|it| results_of(&it.account, &it.records));
            run.request.inputs = results.unwrap_or_default();
        }
        Some(run)
    }

    /// Returns what a parent means for its child in a cycle, and the time of its run.
    fn parent(&self, cycle: &Cycle, parent: &JobName, run_on: RunOn) -> (Parent, Wall) {
        let judge = |time: Wall| {
            let Some(it) = self.times.at(parent, time) else {
                return (time > self.times.now).then_some((Parent::Pending, time));
            };
            let any_end_does = run_on == RunOn::Completion;
            let had_started = match it.records.first() {
                Some(first) => first.started_at.is_some(),
                None => it.account.has_failure(),
            };
            let meaning = match it.account.verdict() {
                Verdict::OnTime | Verdict::Late => Parent::NoCause,
                Verdict::Pending => Parent::Pending,
                _ if any_end_does && had_started => Parent::NoCause,
                Verdict::MadeUp if self.results_of_parent(parent, time).is_none() => {
                    Parent::Unknown
                }
                Verdict::MadeUp => Parent::MadeUp,
                _ if self.planned(parent, time).is_some_and(|it| !it.is_partial) => Parent::Planned,
                Verdict::Unknown | Verdict::Disabled => Parent::Unknown,
                _ if is_intended(it) && !self.is_blocked_child(it) => Parent::Skipped,
                Verdict::Failed
                | Verdict::Lost
                | Verdict::Cancelled
                | Verdict::Missed
                | Verdict::Skipped => Parent::Undone,
            };
            Some((meaning, time))
        };
        let found = cycle.times_of(&self.times.state, parent).into_iter().filter_map(judge).min();
        found.unwrap_or((Parent::Unknown, Wall::EPOCH))
    }

    /// Returns whether a job was skipped because a job before it has not succeeded.
    fn is_blocked_child(&self, time: &ScheduledTime) -> bool {
        let has_failed = |root| {
            self.times
                .at(root, time.account.time)
                .is_some_and(|it| !it.account.verdict().is_success() && !is_intended(it))
        };
        cause_of(time) == Some(ReasonKind::ParentFailed)
            || self.times.state.firsts_of(&time.job).iter().any(has_failed)
    }
}

/// Returns whether a rule or a person has decided that a time does not run.
fn is_intended(time: &ScheduledTime) -> bool {
    matches!(time.account.verdict(), Verdict::Skipped | Verdict::Cancelled) || is_dropped(time)
}

/// Returns whether the misfire policy has dropped a time in favour of later ones, or may have: only
/// the record tells why a time was missed.
fn is_dropped(time: &ScheduledTime) -> bool {
    let is_deleted = time.records.first().is_none_or(|it| it.outcome != Outcome::Missed);
    time.account.verdict() == Verdict::Missed
        && (cause_of(time) == Some(ReasonKind::Superseded)
            || (is_deleted && time.account.regular_verdict() == Some(Verdict::Missed)))
}

/// Returns why the regular run of a time did not start.
fn cause_of(time: &ScheduledTime) -> Option<ReasonKind> {
    ReasonKind::of(&time.records.first()?.reason)
}

/// Returns the FNV-1a hash of some bytes.
fn digest(bytes: &[u8]) -> String {
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    format!("{:016x}", bytes.iter().fold(0xcbf2_9ce4_8422_2325, add))
}
