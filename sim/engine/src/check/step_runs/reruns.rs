//! Reruns of the work that is missing in a period.
//!
//! - A rerun does no work that has succeeded or was marked as done, whatever raced with its plan.
//! - A run for some nodes runs only there, and each run has the parameters of the regular one.
//! - For each time, parents run before their children.
//! - A rerun has no more runs at once than was asked, does not stand still, and counts each run.
//! - A rerun that is done without a failure has had a run for each planned time of a root job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::history::retention::Limits;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::backfill::BackfillStatus;
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;
use cronclave_core::state::run_command::RunCommand;
use cronclave_core::time::Wall;

use super::StepRuns;
use crate::check::applied_entry::AppliedEntry;
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::terms::children_of;
use crate::check::violations::Judge;

#[derive(Debug, Default)]
pub(super) struct Reruns {
    /// The ended executions of each job and time, without those of steps.
    pub(super) ended: BTreeMap<JobName, BTreeMap<Wall, Vec<Arc<Execution>>>>,
    /// When the history of each job was deleted last.
    pub(super) cleared: BTreeMap<JobName, Wall>,
    /// The reruns that have not ended, each with the most runs at once.
    active: BTreeMap<ExecutionId, u32>,
    /// The planned times of root jobs that have had no run since, by their rerun.
    owed: BTreeSet<(ExecutionId, JobName, Wall)>,
}

fn rerun_of(execution: &Execution) -> Option<ExecutionId> {
    execution.course.request.as_ref()?.rerun
}

/// Returns whether two runs have the same value for each parameter that both have.
pub(super) fn have_same_params(one: &Execution, other: &Execution) -> bool {
    let (Some(one), Some(other)) = (&one.course.request, &other.course.request) else {
        return true;
    };
    one.params.iter().all(|(name, value)| other.params.get(name).is_none_or(|it| it == value))
}

impl StepRuns {
    fn check_owed(&mut self, judge: &mut Judge, Actual { after, records, .. }: &Actual) {
        self.reruns.owed.retain(|(id, job, time)| {
            let has_run = records
                .values()
                .chain(after.live())
                .any(|it| it.job == *job && it.times().any(|it| it == *time));
            let Some(part) =
                after.backfill_of(job).filter(|it| it.rerun_id() == Some(*id) && !has_run)
            else {
                return false;
            };
            let is_done = part.status == BackfillStatus::Done && part.reason.is_empty();
            self.count.check(judge, !is_done, || {
                format!("rerun {id} is done without a run of {job} for {time}")
            });
            !part.status.has_ended()
        });
    }

    pub(crate) fn check_reruns(
        &mut self,
        judge: &mut Judge,
        (actual, applied): (&Actual, &AppliedEntry<'_>),
        (command, history): (&Command, Limits),
    ) {
        let state = applied.state;
        applied.changes.iter().for_each(|change| self.reruns.on_change(change, state.last_stamp()));
        if let Command::Run(command) = command
            && let RunCommand::Rerun(rerun) = &**command
            && let Some(id) = state.backfill_of(command.job()).and_then(|it| it.rerun_id())
            && id.claim == applied.index
        {
            self.reruns.active.insert(id, rerun.at_once);
            let roots = rerun
                .parts
                .iter()
                .map(|it| &it.0)
                .filter(|it| state.job(&it.job).is_some_and(|it| !it.spec.is_child()));
            self.reruns.owed.extend(
                roots.flat_map(|it| it.times.iter().map(|time| (id, it.job.clone(), *time))),
            );
        }
        self.check_owed(judge, actual);
        for execution in
            actual.records.values().filter(|it| it.outcome.is_open() && rerun_of(it).is_some())
        {
            let nodes = execution.course.request.as_ref().map_or(&[][..], |it| &it.nodes);
            let wrong = match &execution.node {
                Some(node) if !nodes.is_empty() && !nodes.contains(&node.name) => {
                    Some(format!("runs on {}, but is for {nodes:?}", node.name))
                }
                _ if execution.id != execution.group
                    || actual.before.open_execution(execution.id).is_some() =>
                {
                    None
                }
                _ => self.reruns.wrong_start(state, execution, history),
            };
            self.report(judge, execution, wrong);
        }
        self.reruns.active.retain(|id, at_once| {
            let wrong = wrong_progress(state, *id, *at_once);
            self.count.check(judge, wrong.is_none(), || {
                format!("rerun {id} {} after entry {}", wrong.unwrap_or_default(), applied.index)
            });
            state.rerun_parts(*id).iter().any(|it| !it.status.has_ended())
        });
    }
}

impl Reruns {
    fn on_change(&mut self, change: &Change, now: Wall) {
        match change {
            Change::Put(it) if it.course.step.is_none() => {
                self.ended
                    .entry(it.job.clone())
                    .or_default()
                    .entry(it.time())
                    .or_default()
                    .push(Arc::clone(it));
            }
            Change::Forget(job) => {
                self.ended.remove(job);
                self.cleared.insert(job.clone(), now);
            }
            Change::Rename { from, to } => {
                let moved = self.ended.remove(from);
                self.ended.extend(moved.map(|it| (to.clone(), it)));
                let moved = self.cleared.remove(from);
                self.cleared.extend(moved.map(|it| (to.clone(), it)));
                // The same change can have deleted a job with the new name.
                self.owed.retain(|(_, job, _)| job != to);
            }
            Change::Put(_) | Change::Did(_) => {}
        }
    }

    pub(super) fn ended(&self, job: &JobName, time: Wall) -> &[Arc<Execution>] {
        self.ended.get(job).and_then(|it| it.get(&time)).map_or(&[], Vec::as_slice)
    }

    /// Returns whether `done` does not count for its time because of a parameter that the job no
    /// longer has: the regular run has another value, and `rerun` agrees with both.
    fn differs_in_removed_param(&self, done: &Execution, rerun: &Execution) -> bool {
        let (job, time) = (&rerun.job, rerun.time());
        let earlier = self.ended(job, time).iter();
        let begun = earlier.filter(|it| it.node.is_some() || it.course.workflow.is_some());
        let regular = begun.filter(|it| !it.is_manual() && !it.follows_variant());
        // One record can stand for several times that were skipped or missed.
        let not_begun = || {
            let all = self.ended.get(job)?.values().flatten();
            all.filter(|it| it.trigger == Trigger::Schedule)
                .filter(|it| {
                    it.span.map_or(it.time() == time, |it| (it.first..=it.last).contains(&time))
                })
                .max_by_key(|it| it.id)
        };
        let first = regular.min_by_key(|it| it.id);
        // A run that follows its parents sets the values of its time only after a skip.
        let own = self.ended(job, time).iter().filter(|it| !it.is_manual());
        let decided = own.filter(|it| !it.follows_variant()).min_by_key(|it| it.id);
        let follows = first.is_some_and(|it| it.trigger == Trigger::Parent);
        // A time without a regular run has the values of its last backfill.
        let backfilled = || {
            let is_backfill = |it: &&Arc<Execution>| {
                it.course.request.as_ref().is_some_and(|it| it.is_by_present_schedule)
            };
            self.ended(job, time).iter().filter(is_backfill).max_by_key(|it| it.group)
        };
        not_begun()
            .or(decided)
            .filter(|it| follows && it.outcome != Outcome::Skipped)
            .or(first)
            .or_else(not_begun)
            .or(decided)
            .or_else(backfilled)
            .is_some_and(|it| !have_same_params(it, done) && have_same_params(it, rerun))
    }

    /// Returns whether a run may repeat `done` because the history was deleted in the middle of its
    /// run. The whole job then runs, with `--lost`.
    fn is_repeated_after_clear(&self, execution: &Execution, done: &Execution) -> bool {
        let request = execution.course.request.as_ref();
        let has_consent = request.is_some_and(|it| !it.spares_lost && it.nodes.is_empty());
        let cleared = self.cleared.get(&execution.job);
        let was_open = |at: &Wall| done.claimed_at <= *at && Some(*at) <= done.finished_at;
        Exemption::ClearedInRun.allows(has_consent && cleared.is_some_and(was_open))
    }

    /// Returns what is wrong with a new run of a rerun.
    fn wrong_start(&self, state: &State, execution: &Execution, history: Limits) -> Option<String> {
        let (spec, time) = (&state.job(&execution.job)?.spec, execution.time());
        let (earlier, nodes) =
            (self.ended(&execution.job, time), &execution.course.request.as_ref()?.nodes);
        let has_done_it = |it: &&Arc<Execution>| {
            // A retry does the work of the node of its first attempt.
            let before = |it: &&Arc<Execution>| {
                earlier.iter().find(|other| it.is_retry() && Some(other.id) == it.course.after)
            };
            let first = std::iter::successors(Some(*it), before).last().unwrap_or(it);
            // The steps that a job has got since are other work than that of one of its nodes.
            let is_same_work = first.node.as_ref().is_none_or(|node| {
                !spec.is_workflow() && (nodes.is_empty() || nodes.contains(&node.name))
            });
            it.outcome == Outcome::Succeeded
                && it.course.with.is_none()
                && !it.follows_variant()
                && have_same_params(it, execution)
                && !self.differs_in_removed_param(it, execution)
                && is_same_work
        };
        // A backfill begins a time anew whose records are gone, and a rerun continues that run.
        let is_forgotten = |done: &Execution| {
            let begins_anew = |it: &Arc<Execution>| it.id > done.id && is_whole_backfill(it);
            Exemption::TimeForgotten
                .allows(history != Limits::default() && earlier.iter().any(begins_anew))
        };
        // `job clear-history` can also delete the first attempts of a run that is still active.
        let was_cleared = self.cleared.get(&execution.job).is_some_and(|it| time <= *it);
        let may_lack_records = history != Limits::default() || was_cleared;
        let is_allowed = |done: &Execution| {
            is_forgotten(done)
                || self.is_repeated_after_clear(execution, done)
                || is_repeated_as_lost(state, execution, (done, earlier), may_lack_records)
                || is_repeated_after_steps(state, execution, (done, earlier))
        };
        if let Some(done) = earlier.iter().filter(has_done_it).find(|it| !is_allowed(it)) {
            return Some(format!("repeats the work that {} has done for {time}", done.id));
        }
        let regular = earlier
            .iter()
            .rfind(|it| it.trigger == Trigger::Schedule && it.earlier_rounds().is_empty());
        let has_defaults = || {
            let defaults = spec.rules().params.with_defaults(Default::default());
            execution.course.request.as_ref().is_some_and(|it| it.params == defaults)
        };
        let continues_backfill = || {
            earlier.iter().any(|it| {
                it.course.request.as_ref().is_some_and(|it| it.is_by_present_schedule)
                    && have_same_params(it, execution)
            })
        };
        if let Some(regular) = regular.filter(|it| !have_same_params(it, execution))
            && !Exemption::ParametersOfBegunWork.allows(keeps_values(execution, regular, earlier))
            && !Exemption::ParametersForgotten
                .allows(history != Limits::default() && (has_defaults() || continues_backfill()))
        {
            return Some(format!("has other parameters than {}", regular.id));
        }
        let parents = spec.rules().parents.iter().filter_map(|it| state.job(it));
        let children = children_of(state, &execution.job).filter_map(|it| state.job(it));
        let children = children.flat_map(|it| {
            state
                .open_of(it)
                .chain(self.ended(&it.spec.name, time))
                .filter(|run| run.revision == it.revision)
        });
        let mut others = parents.flat_map(|it| state.open_of(it)).chain(children);
        let other = others.find(|it| rerun_of(it) == rerun_of(execution) && it.time() == time)?;
        Some(format!("and {} of {} do not run parent first", other.id, other.job))
    }
}

/// Returns whether `rerun` has the values with which the work of its time has begun: `regular` did
/// not start, and the job then followed its parents, with the defaults that it had by then.
fn keeps_values(rerun: &Execution, regular: &Execution, earlier: &[Arc<Execution>]) -> bool {
    let has_begun = |it: &Execution| it.node.is_some() || it.course.workflow.is_some();
    let first = earlier
        .iter()
        .filter(|it| has_begun(it) && !it.follows_variant())
        .filter(|it| it.trigger == Trigger::Parent || have_same_params(it, regular))
        .min_by_key(|it| it.id);
    !has_begun(regular)
        && first.is_some_and(|it| it.trigger == Trigger::Parent && have_same_params(it, rerun))
}

/// Returns whether a backfill has begun a run on all its nodes, also as a child that follows it.
fn is_whole_backfill(run: &Execution) -> bool {
    let follows = run.trigger == Trigger::Parent && rerun_of(run).is_none();
    run.course.request.as_ref().is_some_and(|it| {
        (it.is_by_present_schedule || (follows && it.backfill.is_some())) && it.nodes.is_empty()
    })
}

/// Returns whether a run may repeat `done`. If the history keeps only later runs for some nodes, it
/// cannot tell what the other nodes have done, and `--lost` runs all work. It can also delete a
/// rerun before the failure, the first run of a child before a later one, and the attempts before
/// a failed retry, which then does not tell whose work it was, and some nodes of a failed run.
fn is_repeated_as_lost(
    state: &State,
    execution: &Execution,
    (done, earlier): (&Execution, &[Arc<Execution>]),
    may_lack_records: bool,
) -> bool {
    let request = execution.course.request.as_ref().filter(|_| state.level() >= Level(11));
    let has_consent = request.is_some_and(|it| !it.spares_lost);
    let is_whole = request.is_some_and(|it| it.nodes.is_empty());
    let has_failed_later = earlier.iter().any(|it| {
        it.group > done.group
            && it.outcome != Outcome::Succeeded
            && it.course.request.as_ref().is_some_and(|it| !it.nodes.is_empty())
    });
    // The late success of a lost run can be deleted before the rerun that has replaced it.
    let was_lost = earlier.iter().any(|it| it.id == done.id && it.outcome == Outcome::Lost);
    let is_outlived = (done.is_rerun() || done.trigger == Trigger::Parent || was_lost)
        && earlier.iter().any(|it| it.outcome != Outcome::Succeeded);
    let has_failed_retry = earlier.iter().any(|it| {
        it.is_retry() && it.outcome != Outcome::Succeeded && it.course.workflow.is_none()
    });
    let has_failed_beside =
        earlier.iter().any(|it| it.group == done.group && it.outcome != Outcome::Succeeded);
    let lacks_nodes = has_failed_later || has_failed_retry || has_failed_beside;
    let may_be_deleted = (is_whole && lacks_nodes) || is_outlived;
    Exemption::SuccessForgotten.allows(may_lack_records && has_consent && may_be_deleted)
}

/// Returns whether a run may repeat `done` because a later run for its time had steps, which the
/// job has lost again. That needs `--allow-repeats`, which is recorded from level 12 on.
fn is_repeated_after_steps(
    state: &State,
    execution: &Execution,
    (done, earlier): (&Execution, &[Arc<Execution>]),
) -> bool {
    let request = execution.course.request.as_ref();
    let has_consent = request.is_some_and(|it| it.allows_repeats);
    let had_steps = earlier.iter().any(|it| it.id > done.id && it.course.workflow.is_some());
    let has_steps = state.job(&execution.job).is_some_and(|it| it.spec.is_workflow());
    Exemption::StepsLost.allows(has_consent && had_steps && !has_steps)
}

fn wrong_progress(state: &State, id: ExecutionId, at_once: u32) -> Option<String> {
    let parts = state.rerun_parts(id);
    let open =
        || parts.iter().filter_map(|it| state.job(&it.plan.job)).flat_map(|it| state.open_of(it));
    // A run that has waited for another job may have lent its place to that.
    let has_links =
        |it: &Execution| it.course.workflow.iter().any(|it| it.definition.links().next().is_some());
    let own = || open().filter(|it| rerun_of(it) == Some(id));
    let runs = BTreeSet::from_iter(own().map(|it| it.group));
    let working = BTreeSet::from_iter(own().filter(|it| !has_links(it)).map(|it| it.group));
    if runs.len() > at_once as usize
        && !Exemption::RerunBeyondAtOnce.allows(working.len() <= at_once as usize)
    {
        return Some(format!("has the runs {runs:?} at once"));
    }
    if open().next().is_none() && parts.iter().any(|it| !it.status.has_ended()) {
        return Some("stands still".to_owned());
    }
    let mut ended = parts.iter().filter(|it| it.status.has_ended() && it.active.is_empty());
    let wrong = ended.find(|it| it.succeeded + it.failed + it.left_out != it.total)?;
    Some(format!("has not counted each run of {} once", wrong.plan.job))
}
