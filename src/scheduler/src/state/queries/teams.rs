//! [Teams](crate::jobs::teams) in the replicated state, and dependencies between their jobs.

use std::sync::Arc;

use super::command::Timing;
use super::command_result::Reject;
use super::level::Level;
use super::turn::Turn;
use crate::id::JobName;
use crate::jobs::access::{Rank, Role};
use crate::jobs::definitions::{DefinitionKind, Edit, Key};
use crate::jobs::execution::{Outcome, Trigger};
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::teams::{TEAMS_MAX, Team, Teams};
use crate::state::State;

impl State {
    /// Returns the teams.
    pub fn teams(&self) -> &Teams {
        &self.access.teams
    }

    /// Returns the jobs whose names begin with one of `prefixes`.
    pub fn jobs_under<'a>(&'a self, prefixes: &'a [String]) -> impl Iterator<Item = &'a Arc<Job>> {
        prefixes.iter().flat_map(|prefix| {
            let jobs = self.jobs.range(JobName::bound(prefix)..).map(|(_, job)| job);
            jobs.take_while(move |job| job.spec.name.as_str().starts_with(prefix.as_str()))
        })
    }

    /// Returns the jobs and settings whose names begin with one of `prefixes`.
    pub fn keys_under<'a>(&'a self, prefixes: &'a [String]) -> impl Iterator<Item = Key> + 'a {
        let settings = (self.secrets.keys().map(|name| (DefinitionKind::Secret, name.as_str())))
            .chain(self.outlets.keys().map(|name| (DefinitionKind::Notification, name.as_str())))
            .chain(self.calendars.keys().map(|name| (DefinitionKind::Calendar, name.as_str())))
            .chain(self.limits.iter().map(|(label, ..)| (DefinitionKind::Limit, label)))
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

    /// Returns whether a job runs without the rights of its node.
    pub fn is_confined(&self, spec: &JobSpec) -> bool {
        spec.rules().confined || self.teams().of_job(&spec.name).is_some()
    }

    /// Returns the jobs that run with the rights of their nodes although a restricted role may have
    /// saved them, each with the name of such a role.
    pub fn unconfined_jobs(&self) -> impl Iterator<Item = (&JobName, &str)> {
        let saves = |(_, role): &(&String, &Role)| role.is_narrow() && role.rank >= Rank::Editor;
        let roles: Vec<(&String, &Role)> = self.access.roles.iter().filter(saves).collect();
        let jobs = self.jobs().take(if roles.is_empty() { 0 } else { usize::MAX });
        jobs.filter(|job| !self.is_confined(&job.spec)).filter_map(move |job| {
            let (role, _) = roles.iter().find(|(_, role)| role.covers(&job.spec))?;
            Some((&job.spec.name, role.as_str()))
        })
    }

    /// Returns a job as it is stored if `role` saves it in place of `old`. What a restricted role
    /// has written is confined. A job that it only enables, disables or saves unchanged stays as it
    /// is.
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
        };
        let was_confined = old.is_some_and(|old| old.rules().confined);
        if !was_confined && (self.is_confined(spec) || old.is_some_and(is_same)) {
            return Arc::clone(spec);
        }
        let (mut spec, mut rules) = (JobSpec::clone(spec), spec.rules().clone());
        rules.confined = true;
        spec.set_rules(rules);
        Arc::new(spec)
    }

    /// Saves or deletes a team.
    pub(super) fn set_team(&mut self, name: &str, team: Option<&Arc<Team>>) -> Result<(), Reject> {
        let (teams, old) = (self.teams(), self.teams().get(name));
        match team {
            Some(team) if Team::clone(team).checked(name).as_ref() != Ok(&**team) => {
                return Err(Reject::BadTeam);
            }
            Some(team) if teams.conflict(name, team).is_some() => return Err(Reject::BadTeam),
            Some(_) if old.is_none() && teams.iter().count() >= TEAMS_MAX => {
                return Err(Reject::TooManyRules(TEAMS_MAX as u64));
            }
            Some(_) => {}
            None if old.is_none() => return Err(Reject::RuleNotFound),
            None => {
                let mut roles =
                    self.access.tokens.values().filter_map(|it| self.access.role(&it.role));
                if roles.any(|role| role.rank_in(name).is_some()) {
                    return Err(Reject::RoleInUse);
                }
            }
        }
        let has_same_names = old.zip(team).is_some_and(|(old, new)| old.prefixes == new.prefixes);
        let teams = teams.with(name, team);
        self.limits.teams = teams.clone();
        Arc::make_mut(&mut self.access).teams = teams;
        if !has_same_names {
            self.count_for_teams();
            self.sort_queues();
        }
        Ok(())
    }

    /// Returns the children of a job, without those that are somebody else's for `role`.
    pub(super) fn own_children<'a>(
        &'a self,
        role: Option<&'a Role>,
        job: &JobName,
    ) -> impl Iterator<Item = &'a JobName> + use<'a> {
        let may_edit = move |child: &&JobName| {
            let job = self.jobs.get(*child);
            role.is_none_or(|role| {
                job.is_some_and(|it| role.rank_for(&it.spec) >= Some(Rank::Editor))
            })
        };
        self.children.get(job).into_iter().flatten().filter(may_edit)
    }

    /// Lets the children of `parent` go whose teams it is not shared with any more.
    pub(super) fn unshare(&mut self, turn: &mut Turn, old: &JobSpec, new: &JobSpec) {
        let (before, after) = (&old.rules().shared_with, &new.rules().shared_with);
        if before == after {
            return;
        }
        let has = |teams: &[String], team: &str| teams.iter().any(|it| it == team);
        let is_cut_off = |child: &&JobName| {
            let team = self.teams().owner_of(child.as_str());
            team != self.teams().owner_of(new.name.as_str())
                && team.is_some_and(|team| has(before, team) && !has(after, team))
        };
        let children = self.children_of(&new.name).filter(is_cut_off).cloned().collect();
        self.detach(turn, &new.name, children, "is not shared with its team any more");
    }

    /// Takes `parent` from these jobs. They are disabled, since they must not run without it, and
    /// their history says why.
    pub(super) fn detach(
        &mut self,
        turn: &mut Turn,
        parent: &JobName,
        children: Vec<JobName>,
        why: &str,
    ) {
        for child in children {
            self.update_times(&child);
            let Some(old) = self.jobs.get(&child).cloned() else { continue };
            let (mut spec, mut rules) = (JobSpec::clone(&old.spec), old.spec.rules().clone());
            rules.parents.retain(|other| other != parent);
            if rules.parents.is_empty() {
                "@manually".clone_into(&mut spec.schedule);
            }
            spec.set_rules(rules);
            let spec = Arc::new(JobSpec { disabled: true, ..spec });
            let job =
                self.replace_job(turn, &old, &spec, Timing { anchor: turn.stamp, next: None });
            let id = turn.draw_id();
            let mut record = turn.new_row(&job, id, Trigger::Parent, turn.stamp);
            record.outcome = Outcome::Missed;
            record.reason = format!("its parent {parent} {why}, so the job was disabled");
            turn.put_row(record);
            turn.edits.push(Edit::new(Arc::clone(&old.spec).into(), spec.into()));
        }
    }
}
