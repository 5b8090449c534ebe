//! The rename of a job. The job stays the same: it keeps its history, counters, scheduled times,
//! pauses and open executions, and its place in the runs of workflows that are under way. Its
//! children follow it, and so do the roles, secrets and notification rules that have its exact
//! name, and the steps that run it or wait for it. A job that leaves its team stays confined.

use std::sync::Arc;

use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::model::definitions::{Definition, Edit, Item};
use crate::model::execution::Execution;
use crate::model::job::{Job, JobSpec};
use crate::model::lineage::Rename;
use crate::model::pause_scope::Scope;
use crate::state::State;
use crate::state::catalog::job_times::asked_anew;
use crate::state::command_result::Reject;
use crate::state::level::Level;

impl State {
    pub(super) fn rename_job(
        &mut self,
        turn: &mut Turn,
        from: &JobName,
        to: &JobName,
    ) -> Result<(), Reject> {
        let changed: Vec<JobName> = self
            .children_of(from)
            .chain([from])
            .chain(self.flows.linked_by(from))
            .cloned()
            .collect();
        changed.iter().for_each(|name| self.update_times(name));
        let old = self.job(from).cloned().ok_or(Reject::JobNotFound)?;
        self.check_new_name(turn, &old, to)?;
        let rename = Rename { from, to };
        let pause = |job: &JobName| Definition::Pause(Scope::Job(job.clone()), None);
        let children: Vec<Arc<Job>> =
            self.children_of(from).filter_map(|child| self.job(child)).cloned().collect();
        let mut others = self.settings_naming(from);
        others.extend([from, to].map(|job| self.item(&pause(job))));
        others.extend(children.iter().map(|child| Item::from(Arc::clone(&child.spec))));

        let linking = self.jobs_that_follow_rename(from);
        let further =
            linking.iter().filter(|it| it.name != *from && !it.rules().parents.contains(from));
        others.extend(further.cloned().map(Item::from));
        self.relink_runs(rename);
        self.rename_in_gaps(turn, &old, to);
        self.rename_spared(turn, rename);

        for job in self.flows.parents_first(std::iter::once(from)) {
            self.rewrite_executions(turn, &job, |execution| {
                execution.course.lineage.as_mut().is_some_and(|lineage| rename.lineage(lineage))
            });
        }
        self.rename_in_graph(turn, rename);
        self.rename_in_settings(rename, &others);
        self.capacity.change_pauses(|pauses| pauses.rename(rename));
        if let Some(owner) = self.writes.set_owner(pause(from).key(), "") {
            self.writes.set_owner(pause(to).key(), &owner);
        }
        self.release_alerts(turn.stamp, from, Some(to));
        self.alerts.rename(rename);
        self.writes.rename_requests(&old, to);
        let spec = JobSpec { name: to.clone(), ..relinked(&old.spec, rename) };
        let gains_rights = self.is_confined(&old.spec) && !self.is_confined(&spec);
        let stays_confined = gains_rights && self.level >= Level::WHOLE_CHANGES;
        let spec = Arc::new(if stays_confined { spec.confined() } else { spec });
        let job = Job { spec: Arc::clone(&spec), revision: turn.revision(), ..Job::clone(&old) };
        let text = self.source(from).cloned().unwrap_or_default();
        self.remove_job(turn, from);
        self.writes.set_source(to, &text);
        self.store_job(turn, Arc::new(job.clone()));
        self.note_moved_history(turn, rename);
        for child in children {
            let mut rules = child.spec.rules().clone();
            rules.parents.iter_mut().for_each(|parent| rename.name(parent));
            let mut child = Job { revision: turn.revision(), ..Job::clone(&child) };
            Arc::make_mut(&mut child.spec).set_rules(rules);
            self.store_job(turn, Arc::new(child));
        }
        self.relink_jobs(turn, &linking, rename);
        // The graph keeps its shape, so no join is decided anew.
        turn.rewired.clear();
        let is_its = |execution: &Execution| execution.job_created == old.created;
        self.rewrite_executions(turn, from, |it| {
            is_its(it).then(|| rename.name(&mut it.job)).is_some()
        });
        if Self::times_depend_on_name(&old.spec, to) {
            let job = asked_anew(&job, turn.revision(), turn.stamp, self.level);
            self.store_job(turn, Arc::new(job));
        }

        turn.changes.push(Change::Rename { from: from.clone(), to: to.clone() });
        turn.edits.push(Edit::new(Arc::clone(&old.spec).into(), spec.into()));
        let edits = others.into_iter().map(|it| Edit::new(it.clone(), self.item(&it.definition)));
        turn.edits.extend(edits.filter(|it| it.before != it.after));
        Ok(())
    }

    /// Notes that this entry takes the history from the old name of a job.
    fn note_moved_history(&mut self, turn: &Turn, rename: Rename<'_>) {
        if self.level >= Level::CLEARED_HISTORIES {
            self.incidents.cleared.rename(rename, (turn.index, turn.stamp), self.catalog.jobs());
        }
    }

    /// Checks that a name is free, and that the job may move to the team that owns it.
    fn check_new_name(&self, turn: &Turn, job: &Job, to: &JobName) -> Result<(), Reject> {
        let from = &job.spec.name;
        if self.catalog.jobs().contains_key(to) || self.runs.open_by_job().len_of(to) > 0 {
            return Err(Reject::NameTaken);
        }
        // A run with its own steps or settings would get the secrets and nodes of the new team.
        if self.level >= Level::KEPT_RIGHTS
            && !self.is_same_team(from, to)
            && self.open_of(job).any(|it| it.course.workflow.is_some() || it.course.with.is_some())
        {
            return Err(Reject::RunIsActive);
        }
        if !turn.defers_quotas() && self.teams().is_foreign(to.as_str(), from.as_str()) {
            self.check_job_quota(to)?;
        }
        Ok(())
    }

    /// Renames a job in the steps of these other jobs.
    fn relink_jobs(&mut self, turn: &mut Turn, linking: &[Arc<JobSpec>], rename: Rename<'_>) {
        for linking in linking {
            if let Some(job) = self.job(&linking.name) {
                let spec = Arc::new(relinked(&job.spec, rename));
                self.store_job(
                    turn,
                    Arc::new(Job { spec, revision: turn.revision(), ..Job::clone(job) }),
                );
            }
        }
    }

    /// Renames a job in the steps of the active runs that run it or wait for it, in its past times,
    /// in the jumps of the clock, and in what an old cluster has left.
    fn relink_runs(&mut self, Rename { from, to }: Rename<'_>) {
        self.rename_in_old_leases(from, to);
        if self.level >= Level::KEPT_TIMES
            && let Some(job) = self.job(from).cloned()
        {
            self.keep_single_times(&job);
            self.incidents.past_times.rename(from, to);
            self.incidents.rename_in_jumps(from, to);
        }
        let runs = self.open().filter_map(|it| {
            let steps = it.course.workflow.as_ref()?.definition.relinked(from, to)?;
            self.is_visible_to(from, &it.job).then_some((it.id, steps))
        });
        for (id, steps) in runs.collect::<Vec<_>>() {
            self.runs.edit(id, |it| {
                it.course.workflow.as_mut().map(|run| Arc::make_mut(run).definition = steps)
            });
        }
    }

    fn rename_in_graph(&mut self, turn: &mut Turn, rename @ Rename { from, to }: Rename<'_>) {
        // Outdated first jobs could have either name, and mean another job by it.
        let mut changed = self.update_firsts(turn);
        if let Some(has_other_parents) = changed.remove(from) {
            *changed.entry(to.clone()).or_default() |= has_other_parents;
        }
        turn.rewired_early = changed;
        self.flows.rename(rename);
    }

    /// Changes the open and the lost executions of a job. `change` returns whether it has.
    pub(super) fn rewrite_executions(
        &mut self,
        turn: &mut Turn,
        job: &JobName,
        change: impl Fn(&mut Execution) -> bool,
    ) {
        let changed = |execution: Option<&Arc<Execution>>| {
            let mut execution = Execution::clone(execution?);
            change(&mut execution).then(|| Arc::new(execution))
        };
        for id in self.runs.open_by_job().of(job).collect::<Vec<ExecutionId>>() {
            if let Some(execution) = changed(self.open_execution(id)) {
                self.remove_open(turn, id);
                self.store_open(execution);
            }
        }
        for id in self.runs.lost_by_job().of(job).collect::<Vec<ExecutionId>>() {
            if let Some(execution) = changed(self.runs.lost().get(&id)) {
                self.remove_lost(id);
                self.store_lost(execution);
            }
        }
    }

    fn rename_in_settings(&mut self, Rename { from, to }: Rename<'_>, settings: &[Item]) {
        let replace = |patterns: &mut Vec<String>| {
            patterns.retain(|it| it != to.as_str());
            patterns
                .iter_mut()
                .filter(|it| *it == from.as_str())
                .for_each(|it| *it = to.to_string());
        };
        for Item { definition, .. } in settings {
            self.alerts.edit_patterns(definition, replace);
            self.security.edit_patterns(definition, replace);
        }
    }
}

/// Returns a job whose steps have the new name of a renamed job.
fn relinked(spec: &JobSpec, Rename { from, to }: Rename<'_>) -> JobSpec {
    let mut spec = spec.clone();
    if let Some(steps) = spec.rules().steps.relinked(from, to) {
        let mut rules = spec.rules().clone();
        rules.steps = steps;
        spec.set_rules(rules);
    }
    spec
}
