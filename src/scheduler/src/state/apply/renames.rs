//! The rename of a job. The job stays the same: it keeps its history, counters, scheduled times,
//! pauses and open executions, and its place in the runs of workflows that are under way. Its
//! children follow it, and so do the roles, secrets and notification rules that have its exact
//! name.

use std::sync::Arc;

use super::command_result::Reject;
use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::jobs::definitions::{Definition, Edit, Item};
use crate::jobs::execution::Execution;
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::lineage::Rename;
use crate::jobs::pause_scope::Scope;
use crate::planted::{Fault, is_planted};
use crate::schedule::Schedule;
use crate::state::State;

impl State {
    /// Returns the notification rules, roles and secrets that have the exact name of a job.
    pub(crate) fn settings_naming(&self, job: &JobName) -> Vec<Item> {
        let has = |patterns: &[String]| patterns.iter().any(|it| it == job.as_str());
        let rules = self.outlets.iter().filter(|(_, it)| has(&it.rule.jobs));
        let rules = rules.map(|(name, _)| Definition::Notification(name.clone(), None));
        let roles = self.access.roles.iter().filter(|(_, it)| has(&it.jobs));
        let roles = roles.map(|(name, _)| Definition::Role(name.clone(), None));
        let secrets = self.secrets.iter().filter(|(_, it)| has(&it.jobs));
        let secrets = secrets.map(|(name, _)| Definition::Secret(name.clone(), None));
        rules.chain(roles).chain(secrets).map(|like| self.item(&like)).collect()
    }

    pub(super) fn rename_job(
        &mut self,
        turn: &mut Turn,
        from: &JobName,
        to: &JobName,
    ) -> Result<(), Reject> {
        let changed: Vec<JobName> = self.children_of(from).chain([from]).cloned().collect();
        changed.iter().for_each(|name| self.update_times(name));
        let old = self.jobs.get(from).cloned().ok_or(Reject::JobNotFound)?;
        if self.jobs.contains_key(to) || self.open_by_job.len_of(to) > 0 {
            return Err(Reject::NameTaken);
        }
        if self.teams().is_foreign(to.as_str(), from.as_str()) {
            self.check_job_quota(to)?;
        }
        let rename = Rename { from, to };
        let pause = |job: &JobName| Definition::Pause(Scope::Job(job.clone()), None);
        let children: Vec<Arc<Job>> =
            self.children_of(from).filter_map(|child| self.jobs.get(child)).cloned().collect();
        let mut others = self.settings_naming(from);
        others.extend([from, to].map(|job| self.item(&pause(job))));
        others.extend(children.iter().map(|child| Item::from(Arc::clone(&child.spec))));

        self.rename_in_workflows(rename);
        self.rename_in_settings(rename, &others);
        if !is_planted(Fault::RenameEndsThePause) {
            self.pauses.rename(rename);
        }
        if let Some(owner) = self.owners.remove(&pause(from).key()) {
            self.owners.insert(pause(to).key(), owner);
        }
        if let Some(mut problems) = self.problems.remove(from) {
            Arc::make_mut(&mut problems).iter_mut().for_each(|it| rename.name(&mut it.job));
            self.problems.insert(to.clone(), problems);
        }
        // The graph keeps its shape, so no join is decided anew.
        let rewired = self.rewired.iter().map(|job| rename.of(job)).collect();
        let spec = Arc::new(JobSpec { name: to.clone(), ..JobSpec::clone(&old.spec) });
        let job = Job { spec: Arc::clone(&spec), revision: turn.revision(), ..Job::clone(&old) };
        if let Some(mut backfill) = self.backfills.remove(from) {
            Arc::make_mut(&mut backfill).plan.job = to.clone();
            self.backfills.insert(to.clone(), backfill);
        }
        self.remove_job(from);
        self.store_job(Arc::new(job.clone()));
        for child in children {
            let mut rules = child.spec.rules().clone();
            rules.parents.iter_mut().for_each(|parent| rename.name(parent));
            let mut child = Job { revision: turn.revision(), ..Job::clone(&child) };
            Arc::make_mut(&mut child.spec).set_rules(rules);
            self.store_job(Arc::new(child));
        }
        self.rewired = rewired;
        let is_its = |execution: &Execution| execution.job_created == old.created;
        self.rewrite_executions(from, |it| is_its(it).then(|| rename.name(&mut it.job)).is_some());
        if Self::times_depend_on_name(&old.spec, to) {
            self.ask_anew(turn, &job);
        }

        turn.changes.push(Change::Rename { from: from.clone(), to: to.clone() });
        turn.edits.push(Edit::new(Arc::clone(&old.spec).into(), spec.into()));
        let edits = others.into_iter().map(|it| (self.item(&it.definition), it));
        turn.edits
            .extend(edits.filter(|(new, old)| new != old).map(|(new, it)| Edit::new(it, new)));
        Ok(())
    }

    /// Returns whether a job has other scheduled times under another name, as with `~` or `H`.
    pub(crate) fn times_depend_on_name(spec: &JobSpec, other: &JobName) -> bool {
        let times = |name| Schedule::parse_form(&spec.schedule, name).ok();
        !spec.is_child() && times(&spec.name) != times(other)
    }

    /// Renames a job in what it and the jobs after it remember of their workflows.
    fn rename_in_workflows(&mut self, rename: Rename<'_>) {
        for job in self.parents_first(std::iter::once(rename.from)) {
            if let Some(mut firsts) = self.firsts.remove(&job) {
                if firsts.contains(rename.from) {
                    let mut names: Vec<JobName> = firsts.iter().map(|it| rename.of(it)).collect();
                    names.sort_unstable();
                    firsts = names.into();
                }
                self.firsts.insert(rename.of(&job), firsts);
            }
            if let Some(mut join) = self.joins.remove(&job) {
                Arc::make_mut(&mut join).rename(rename);
                self.joins.insert(rename.of(&job), join);
            }
            self.rewrite_executions(&job, |execution| {
                execution.course.lineage.as_mut().is_some_and(|lineage| rename.lineage(lineage))
            });
        }
        if let Some(run) = self.newest_runs.remove(rename.from) {
            self.newest_runs.insert(rename.to.clone(), run);
        }
    }

    /// Changes the open and the lost executions of a job. `change` returns whether it has.
    fn rewrite_executions(&mut self, job: &JobName, change: impl Fn(&mut Execution) -> bool) {
        let changed = |execution: Option<&Arc<Execution>>| {
            let mut execution = Execution::clone(execution?);
            change(&mut execution).then(|| Arc::new(execution))
        };
        for id in self.open_by_job.of(job).collect::<Vec<ExecutionId>>() {
            if let Some(execution) = changed(self.open.get(&id)) {
                self.remove_open(id);
                self.store_open(execution);
            }
        }
        for id in self.lost_by_job.of(job).collect::<Vec<ExecutionId>>() {
            if let Some(execution) = changed(self.lost.get(&id)) {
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
            if let Definition::Notification(name, _) = definition
                && let Some(outlet) = self.outlets.get_mut(name)
            {
                replace(&mut Arc::make_mut(&mut Arc::make_mut(outlet).rule).jobs);
            } else if let Definition::Role(name, _) = definition
                && let Some(role) = Arc::make_mut(&mut self.access).roles.get_mut(name)
            {
                replace(&mut role.jobs);
            } else if let Definition::Secret(name, _) = definition
                && let Some(secret) = self.secrets.get_mut(name)
            {
                replace(&mut Arc::make_mut(secret).jobs);
            }
        }
    }
}
