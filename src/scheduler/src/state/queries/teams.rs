//! [Teams](crate::model::teams) in the replicated state, and dependencies between their jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::id::JobName;
use crate::model::access::{Access, Rank, Role};
use crate::model::definitions::{DefinitionKind, Edit, Key};
use crate::model::execution::Execution;
use crate::model::job::{Job, JobSpec};
use crate::model::teams::{Team, Teams};
use crate::model::workflow_run::WorkflowRun;
use crate::state::State;
use crate::state::level::Level;

impl State {
    /// Returns the teams.
    pub fn teams(&self) -> &Teams {
        &self.access().teams
    }

    /// Returns the jobs whose names begin with one of `prefixes`.
    pub fn jobs_under<'a>(&'a self, prefixes: &'a [String]) -> impl Iterator<Item = &'a Arc<Job>> {
        self.catalog.jobs_under(prefixes)
    }

    /// Returns the jobs and settings whose names begin with one of `prefixes`.
    pub fn keys_under<'a>(&'a self, prefixes: &'a [String]) -> impl Iterator<Item = Key> + 'a {
        let settings = (self.secrets().map(|(name, _)| (DefinitionKind::Secret, name.as_str())))
            .chain(self.outlets().map(|(it, _)| (DefinitionKind::Notification, it.as_str())))
            .chain(self.calendars().map(|(name, _)| (DefinitionKind::Calendar, name.as_str())))
            .chain(self.limits().iter().map(|(label, ..)| (DefinitionKind::Limit, label)))
            .filter(|(_, name)| prefixes.iter().any(|it| name.starts_with(it.as_str())));
        let jobs = self.jobs_under(prefixes).map(|it| (DefinitionKind::Job, it.spec.name.as_str()));
        jobs.chain(settings).map(|(kind, name)| Key { kind, name: name.to_owned() })
    }

    /// Returns the jobs and settings that the team `name` loses if it is saved as `team` or
    /// deleted. Such jobs run with the rights of their nodes afterwards, and such rules and secrets
    /// are for the jobs of everybody.
    pub fn lost_by_team(&self, name: &str, team: Option<&Team>) -> Vec<Key> {
        let Some(old) = self.teams().get(name) else { return Vec::new() };
        let stays = |key: &Key| team.is_some_and(|team| team.owns(&key.name));
        self.keys_under(&old.prefixes).filter(|key| !stays(key)).collect()
    }

    /// Returns the jobs that `teams` would give to another team while they have a confined run with
    /// its own steps or settings. These would get the secrets, account and nodes of that team.
    #[doc(hidden)]
    pub fn busy_takeovers(&self, teams: &Teams) -> BTreeSet<&JobName> {
        let is_taken = |job: &JobName| {
            let new = teams.owner_of(job.as_str());
            new.is_some() && new != self.teams().owner_of(job.as_str())
        };
        self.confined_runs().map(|it| &it.job).filter(|job| is_taken(job)).collect()
    }

    /// Returns whether a change since `before` has made one of the [`Self::busy_takeovers`]. It may
    /// also have renamed the job.
    pub(in crate::state) fn has_taken_over(&self, before: &Self) -> bool {
        before.confined_runs().any(|old| {
            let job = self.open_execution(old.id).map(|it| it.job.as_str());
            let new = job.and_then(|job| self.teams().owner_of(job));
            new.is_some() && new != before.teams().owner_of(old.job.as_str())
        })
    }

    /// Returns the open runs that are confined, and have their own steps or settings.
    fn confined_runs(&self) -> impl Iterator<Item = &Arc<Execution>> {
        let runs =
            self.open().filter(|it| it.course.workflow.is_some() || it.course.with.is_some());
        runs.filter(|it| it.course.is_confined || self.has_confined_job(it))
    }

    /// Returns whether the job of an execution is confined now.
    pub(in crate::state) fn has_confined_job(&self, execution: &Execution) -> bool {
        self.job(&execution.job).is_some_and(|it| self.is_confined(&it.spec))
    }

    /// Returns whether a job runs without the rights of its node.
    pub fn is_confined(&self, spec: &JobSpec) -> bool {
        spec.rules().confined || self.teams().of_job(&spec.name).is_some()
    }

    /// Returns whether a step stays confined, whatever its job is now: its run was confined, and
    /// has other steps than those with which the job was given the rights of its node.
    pub(crate) fn stays_confined(&self, step: &Execution) -> bool {
        let run = step.course.step.as_ref().and_then(|it| self.open_execution(it.run));
        let round =
            run.filter(|it| it.course.is_confined).and_then(|it| it.course.workflow.as_ref());
        round.zip(self.job(&step.job)).is_some_and(|(round, job)| has_old_steps(round, job))
    }

    /// Returns the jobs that run with the rights of their nodes although a restricted role may have
    /// saved them, each with the name of such a role.
    pub fn unconfined_jobs(&self) -> impl Iterator<Item = (&JobName, &str)> {
        let saves = |(_, role): &(&String, &Role)| role.is_narrow() && role.rank >= Rank::Editor;
        let roles: Vec<(&String, &Role)> = self.access().roles.iter().filter(saves).collect();
        let jobs = self.jobs().take(if roles.is_empty() { 0 } else { usize::MAX });
        jobs.filter(|job| !self.is_confined(&job.spec)).filter_map(move |job| {
            let (role, _) = roles.iter().find(|(_, role)| role.covers(&job.spec))?;
            Some((&job.spec.name, role.as_str()))
        })
    }

    /// Returns a job as it is stored if `role` saves it in place of `old`. What a restricted role
    /// has written is confined. A job that it only enables, disables or saves unchanged stays as it
    /// is, and so does somebody else's that gets its parent back.
    pub fn as_saved_by(
        &self,
        role: &Role,
        spec: &Arc<JobSpec>,
        old: Option<&Arc<JobSpec>>,
    ) -> Arc<JobSpec> {
        if !role.is_narrow() || spec.rules().confined || self.level < Level::TEAMS {
            return Arc::clone(spec);
        }
        let is_same = |old: &Arc<JobSpec>| {
            **old == JobSpec { disabled: old.disabled, ..JobSpec::clone(spec) }
                || (!role.covers(old) && !regained_parents(old, spec).is_empty())
        };
        let was_confined = old.is_some_and(|old| old.rules().confined);
        if !was_confined && (self.is_confined(spec) || old.is_some_and(is_same)) {
            return Arc::clone(spec);
        }
        Arc::new(spec.confined())
    }

    /// Returns the children of a job, without those that are somebody else's for `role`.
    pub(crate) fn own_children<'a>(
        &'a self,
        role: Option<&'a Role>,
        job: &JobName,
    ) -> impl Iterator<Item = &'a JobName> + use<'a> {
        let may_edit = move |child: &&JobName| {
            let job = self.job(child);
            role.is_none_or(|role| {
                job.is_some_and(|it| role.rank_for(&it.spec) >= Some(Rank::Editor))
            })
        };
        self.flows.children().get(job).into_iter().flatten().filter(may_edit)
    }

    /// Returns the children that a job loses if it is changed from `old` to `new`: those of the
    /// teams with which it is not shared any more.
    pub(crate) fn unshared_children(&self, old: &JobSpec, new: &JobSpec) -> Vec<JobName> {
        let (before, after) = (&old.rules().shared_with, &new.rules().shared_with);
        if before == after {
            return Vec::new();
        }
        let has = |teams: &[String], team: &str| teams.iter().any(|it| it == team);
        let is_cut_off = |child: &&JobName| {
            let team = self.teams().owner_of(child.as_str());
            team != self.teams().owner_of(new.name.as_str())
                && team.is_some_and(|team| has(before, team) && !has(after, team))
        };
        self.children_of(&new.name).filter(is_cut_off).cloned().collect()
    }

    /// Returns the tokens and roles. The pointer stays the same until one of them changes.
    pub fn access(&self) -> &Arc<Access> {
        self.security.access()
    }
}

/// Returns a job after it has lost these parents. It must not run without them, so it is disabled.
pub(crate) fn detached(spec: &JobSpec, parents: &[&JobName]) -> JobSpec {
    let (mut spec, mut rules) = (JobSpec { disabled: true, ..spec.clone() }, spec.rules().clone());
    rules.parents.retain(|it| !parents.contains(&it));
    if rules.parents.is_empty() {
        "@manually".clone_into(&mut spec.schedule);
    }
    spec.set_rules(rules);
    spec
}

/// Returns the parents that a job gets back, if its change only reverses [`detached`].
fn regained_parents<'a>(old: &JobSpec, new: &'a JobSpec) -> Vec<&'a JobName> {
    let gained = new.rules().parents.iter().filter(|it| !old.rules().parents.contains(it));
    Some(Vec::from_iter(gained)).filter(|it| detached(new, it) == *old).unwrap_or_default()
}

/// Returns whether an edit only gives a child the parents back that `earlier` edits have created or
/// shared again. Their owner could take them away, so its undo needs no role for the child. A plan
/// still [forbids](State::check_edit) such an edit, so it can only come from the audit log.
pub(crate) fn returns_child(earlier: &[Edit], edit: &Edit) -> bool {
    let Some((old, new)) = edit.before.job().zip(edit.after.job()) else { return false };
    let is_back = |parent: &&JobName| {
        earlier.iter().any(|Edit { before, after, .. }| {
            let [had, has] = [before, after].map(|it| Some(&it.job()?.rules().shared_with));
            after.job().is_some_and(|it| it.name == **parent) && had != has
        })
    };
    if old == new {
        // It keeps a parent that it has followed before that was shared.
        return edit.progress.is_none() && new.rules().parents.iter().any(|it| is_back(&it));
    }
    let parents = regained_parents(old, new);
    edit.progress.is_none() && !parents.is_empty() && parents.iter().all(is_back)
}

/// Returns whether a round has other steps than its job, or other options for them.
pub(in crate::state) fn has_old_steps(round: &WorkflowRun, job: &Job) -> bool {
    let (steps, inherited, _) = job.steps();
    (&round.definition, &round.inherited) != (&steps, &inherited)
}
