//! Keeps the lists of spared jobs current while a rerun is under way.
//!
//! A plan lists the jobs that have done work for its time, and so do not follow it. The list goes
//! from the planned run to its executions, and with their ends through the joins. A backfill plans
//! no run for a time that needs all its work, so it has a list of its own for later changes.
//! A change between a plan and its commit has no list to go to, so such a plan is rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::Turn;
use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::backfill::Backfill;
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::model::lineage::Rename;
use crate::model::options::RunOn;
use crate::model::rerun::PlannedRuns;
use crate::state::State;
use crate::state::level::Level;
use crate::time::Wall;

/// A change of the jobs that the runs for a time spare.
type SparedEdit<'a> = &'a dyn Fn(Wall, &mut Vec<JobName>);

impl State {
    /// Returns whether a plan for `times` of `jobs` no longer knows the jobs after them. Since the
    /// entry `read_at`, one was saved, has lost its history, or has got a run or a mark for a time.
    pub(super) fn has_changed_children(
        &self,
        jobs: &[JobName],
        times: impl IntoIterator<Item = Wall>,
        read_at: LogIndex,
    ) -> bool {
        if self.level < Level::SPARED_CHILDREN {
            return false;
        }
        let later = self.with_descendants(jobs.iter().flat_map(|it| self.children_of(it)));
        let times = BTreeSet::from_iter(times);
        let is_amended = self.flows.amended_times().may_have_any(|it| times.contains(&it), read_at);
        let has_begun = |it: &Arc<Execution>| {
            (it.run().claim > read_at || (is_amended && is_later_round(it)))
                && it.times().any(|time| times.contains(&time))
        };
        later.iter().filter_map(|it| self.job(it)).any(|job| {
            let name = &job.spec.name;
            job.revision.0 > read_at.0
                || self.is_cleared_after(name, read_at)
                || (is_amended && self.flows.is_amended(name, read_at))
                || self.open_of(job).any(has_begun)
        })
    }

    /// Keeps a job from following the reruns for a time that are under way.
    pub(super) fn spare(&mut self, turn: &mut Turn, job: &JobName, marked: Wall) {
        let edit = |time: Wall, spared: &mut Vec<JobName>| {
            if time == marked && !spared.contains(job) {
                spared.push(job.clone());
            }
        };
        self.edit_spared(turn, job, &edit, &|backfill| {
            if backfill.has_remaining(marked) {
                backfill.spared.insert((job.clone(), Some(marked)));
            }
        });
    }

    /// Keeps the job of a `run` that a client has asked for, and the jobs that will follow it, from
    /// also following the reruns for its time that are under way.
    pub(super) fn spare_started(&mut self, turn: &mut Turn, run: ExecutionId) {
        let Some(execution) = self.open_execution(run).cloned() else { return };
        let (job, started) = (&execution.job, execution.time());
        // A round keeps the id of its run, which does not show a plan that the round is newer.
        if self.level >= Level::SPARED_CHILDREN
            && is_later_round(&execution)
            && !self.catalog.parents_of(job).is_empty()
        {
            self.flows.amend_times(&execution, turn.index);
        }
        if !self.is_rerun_before(job, started) {
            return;
        }
        let mut jobs = self.with_descendants(std::iter::once(job));
        jobs.retain(|it| self.run_on(it) != RunOn::Failure);
        let edit = |time: Wall, spared: &mut Vec<JobName>| {
            if time == started {
                let known = BTreeSet::from_iter(spared.iter().cloned());
                spared.extend(jobs.iter().filter(|it| !known.contains(*it)).cloned());
            }
        };
        self.edit_spared(turn, job, &edit, &|backfill| {
            // One that repeats all work has not read the history.
            if backfill.plan.read_at.is_some() && backfill.has_remaining(started) {
                backfill.spared.extend(jobs.iter().map(|it| (it.clone(), Some(started))));
            }
        });
    }

    /// Returns whether a job before this one has an active or a planned rerun for a time.
    fn is_rerun_before(&self, job: &JobName, time: Wall) -> bool {
        let (mut next, mut seen) = (vec![job], BTreeSet::new());
        while let Some(name) = next.pop() {
            next.extend(self.catalog.parents_of(name).iter().filter(|it| seen.insert(*it)));
        }
        seen.into_iter().filter_map(|it| self.job(it)).any(|job| {
            let backfill = self.backfill_of(&job.spec.name);
            backfill.is_some_and(|it| it.is_busy() && it.has_remaining(time))
                || self.live_of(job).any(|it| it.is_rerun() && it.time() == time)
        })
    }

    /// Keeps a job that has got a new parent, and the jobs after it, from following the reruns that
    /// are under way. No plan has read their records. Plans do not read those of handlers either.
    pub(super) fn spare_new_child(
        &mut self,
        turn: &mut Turn,
        old: Option<&JobSpec>,
        new: &JobSpec,
    ) {
        let was_planned = |parent: &JobName| {
            old.map(JobSpec::rules).is_some_and(|old| {
                old.parents.contains(parent)
                    && (old.run_on != RunOn::Failure || new.rules().run_on == RunOn::Failure)
            })
        };
        if new.rules().parents.iter().all(was_planned) || !self.has_reruns() {
            return;
        }
        let mut jobs = self.with_descendants([&new.name].into_iter());
        jobs.retain(|it| self.run_on(it) != RunOn::Failure);
        let edit = |_: Wall, spared: &mut Vec<JobName>| {
            let known = BTreeSet::from_iter(spared.iter().cloned());
            spared.extend(jobs.iter().filter(|it| !known.contains(*it)).cloned());
        };
        self.edit_spared(turn, &new.name, &edit, &|backfill| {
            backfill.spared.extend(jobs.iter().map(|it| (it.clone(), None)));
        });
    }

    /// Renames a job in the reruns that spare it. The graph still has its old name.
    pub(super) fn rename_spared(&mut self, turn: &mut Turn, rename: Rename<'_>) {
        let edit = |_: Wall, spared: &mut Vec<JobName>| {
            spared.iter_mut().for_each(|it| rename.name(it));
        };
        self.edit_spared(turn, rename.from, &edit, &|backfill| {
            backfill.spared = backfill.spared.iter().map(|it| (rename.of(&it.0), it.1)).collect();
        });
    }

    /// Returns whether any rerun is under way. This saves a search through all earlier jobs.
    pub(super) fn has_reruns(&self) -> bool {
        self.backfills().any(|it| it.is_busy())
            || self.open().chain(self.runs.lost().values()).any(|it| it.is_rerun())
            || self.flows.joins().values().any(|it| it.has_rerun())
    }

    /// Changes the lists of all reruns that can still reach `job`. `edit_backfill` changes the own
    /// list of each backfill with children.
    fn edit_spared(
        &mut self,
        turn: &mut Turn,
        job: &JobName,
        edit: SparedEdit<'_>,
        edit_backfill: &dyn Fn(&mut Backfill),
    ) {
        if self.level < Level::SPARED_CHILDREN {
            return;
        }
        let (mut next, mut seen) = (vec![job.clone()], BTreeSet::new());
        while let Some(name) = next.pop() {
            let parents = self.catalog.parents_of(&name).iter();
            next.extend(parents.filter(|it| seen.insert((*it).clone())).cloned());
            if self.flows.joins().contains_key(&name) {
                self.flows.edit_join(&name, |join| join.edit_spared(edit));
            }
            if name == *job {
                continue;
            }
            self.rewrite_executions(turn, &name, |it| edit_execution(it, edit));
            if let Some(backfill) = self.backfill_of(&name).filter(|it| it.is_busy()) {
                let mut backfill = Backfill::clone(backfill);
                Self::edit_planned_spared(&mut backfill.plan.rests, edit);
                if let Some(part) = &mut backfill.rerun {
                    Self::edit_planned_spared(&mut part.runs, edit);
                }
                if backfill.plan.options.has_children {
                    edit_backfill(&mut backfill);
                }
                self.flows.store_backfill(Arc::new(backfill));
            }
        }
    }

    /// Changes the lists of planned runs. A round takes its list from the record that it continues.
    pub(crate) fn edit_planned_spared(runs: &mut Arc<PlannedRuns>, edit: SparedEdit<'_>) {
        let changed = runs.iter().filter_map(|(time, run)| {
            let of_round = run.round.as_ref().and_then(|it| it.0.course.request.as_deref());
            Some((*time, edited(&of_round.unwrap_or(&run.request).spared, *time, edit)?))
        });
        for (time, spared) in Vec::from_iter(changed) {
            let Some(run) = Arc::make_mut(runs).get_mut(&time).map(Arc::make_mut) else { continue };
            let request = match &mut run.round {
                Some((record, _)) => {
                    Arc::make_mut(Arc::make_mut(record).course.request.get_or_insert_default())
                }
                None => &mut run.request,
            };
            request.spared = spared;
        }
    }
}

fn is_later_round(execution: &Execution) -> bool {
    execution.course.workflow.as_ref().is_some_and(|run| run.round > 1)
}

/// Returns the new list, if the edit changes it.
fn edited(spared: &[JobName], time: Wall, edit: SparedEdit<'_>) -> Option<Vec<JobName>> {
    let mut new = spared.to_vec();
    edit(time, &mut new);
    (new != spared).then_some(new)
}

/// Changes the lists of an execution of a rerun, and returns whether it has.
fn edit_execution(execution: &mut Execution, edit: SparedEdit<'_>) -> bool {
    let is_rerun = execution.is_rerun() || execution.purpose().is_rerun();
    if !is_rerun || execution.course.step.is_some() {
        return false;
    }
    let (time, mut is_changed) = (execution.time(), false);
    if let Some(request) = &mut execution.course.request
        && let Some(spared) = edited(&request.spared, time, edit)
    {
        (Arc::make_mut(request).spared, is_changed) = (spared, true);
    }
    if let Some(lineage) = &mut execution.course.lineage
        && let Some(spared) = edited(&lineage.spared, time, edit)
    {
        (Arc::make_mut(lineage).spared, is_changed) = (spared, true);
    }
    is_changed
}
