//! The state as the holder of a role may see it: [`State::seen_by`].
//!
//! The view of a team is built from nothing, and gets only what is named here. So a new part of the
//! state is hidden from teams until somebody decides otherwise.

use std::sync::Arc;

use imbl::OrdMap;

use crate::collections::string_map::StringMap;
use crate::id::JobName;
use crate::jobs::access::{Access, Rank, Role};
use crate::jobs::definitions::{Definition, DefinitionKind, Item, Key};
use crate::jobs::job::{Job, JobSpec};
use crate::jobs::options::Rules;
use crate::jobs::pause_scope::Scope;
use crate::planted::{Fault, is_planted};
use crate::state::{RoleJobs, State};

impl State {
    /// Returns whether a job is outside of a role. For a role in teams the name decides. For
    /// another one, the job has to exist.
    pub fn hides(&self, role: &Role, job: &JobName) -> bool {
        match role.is_of_teams() {
            true => role.rank_for_name(job.as_str()).is_none(),
            false => self.job(job).is_some_and(|job| !role.covers(&job.spec)),
        }
    }

    /// Returns whether a role may read an item, and the present one of the same name.
    pub fn shows(&self, role: &Role, item: &Item) -> bool {
        if let Definition::Job(job, _) | Definition::Pause(Scope::Job(job), _) = &item.definition {
            return !self.hides(role, job) && item.job().is_none_or(|spec| role.covers(spec));
        }
        if let Definition::Token(name, Some(token)) = &item.definition
            && role.is_of_teams()
            && self.access.team_of_token(name, token).is_none()
        {
            return false;
        }
        self.shows_setting(role, &item.key())
    }

    /// Returns whether an export, a diff or an undo of a role includes an item. Those of a role in
    /// teams lack the settings of the cluster, which it can read but not save.
    pub fn has_in_files(&self, role: &Role, item: &Item) -> bool {
        self.shows(role, item) && (!role.is_of_teams() || role.rank_for_key(&item.key()).is_some())
    }

    /// Returns whether a role may read the setting with this key, whether it exists or not.
    pub fn shows_setting(&self, role: &Role, Key { kind, name }: &Key) -> bool {
        let label = || name.strip_prefix("label ").unwrap_or_default();
        let name = if *kind == DefinitionKind::Pause { label() } else { name };
        if !role.reads(*kind) || !role.is_narrow() {
            return role.reads(*kind);
        }
        let is_owned = self.teams().owner_of(name).is_some();
        let rank = role.rank_for_name(name);
        match kind {
            DefinitionKind::Team => role.rank_in(name).is_some(),
            DefinitionKind::Token if role.is_of_teams() => {
                name.split_once('/').and_then(|(team, _)| role.rank_in(team)) == Some(Rank::Admin)
            }
            DefinitionKind::Token | DefinitionKind::Role | DefinitionKind::Expelled => true,
            _ if !role.is_of_teams() => !is_owned || self.lies_in_team(role, name),
            DefinitionKind::Notification => rank == Some(Rank::Admin),
            DefinitionKind::Secret => rank >= Some(Rank::Editor),
            DefinitionKind::Calendar if is_planted(Fault::CalendarsOfAllTeamsListed) => true,
            DefinitionKind::Timezone
            | DefinitionKind::Misfire
            | DefinitionKind::Calendar
            | DefinitionKind::Limit
            | DefinitionKind::Job
            | DefinitionKind::Pause => !is_owned || rank.is_some(),
        }
    }

    /// Returns whether a role by names has a pattern within the team that owns `name`.
    pub(super) fn lies_in_team(&self, role: &Role, name: &str) -> bool {
        let team = self.teams().owner_of(name);
        team.is_some() && role.jobs.iter().any(|pattern| self.teams().owner_of(pattern) == team)
    }

    /// Returns the state as the holder of `role` may see it: without the jobs that the role does
    /// not apply to, their executions, and what belongs to other teams.
    #[must_use]
    pub fn seen_by(&self, role: &Role) -> Self {
        RoleJobs::new(role.clone()).view(self)
    }

    /// Returns the view of a restricted role. `own` has its jobs.
    pub(super) fn view_with(&self, role: &Role, own: &Self) -> Self {
        match role.is_of_teams() {
            true => self.seen_by_teams(role, own),
            false => self.seen_by_names(role, own),
        }
    }

    /// Replaces the jobs and their indexes by those of `own`.
    fn take_jobs_of(&mut self, own: &Self) {
        (self.jobs, self.timetable) = (own.jobs.clone(), own.timetable.clone());
        (self.late, self.failing) = (own.late.clone(), own.failing.clone());
        (self.children, self.calendar_users) = (own.children.clone(), own.calendar_users.clone());
        self.zone_users = own.zone_users.clone();
        for (team, _) in self.teams().clone().iter() {
            let count = own.accounts.held.get(team).map_or(0, |held| held.jobs);
            self.accounts.change_held(team, |held| held.jobs = count);
        }
    }

    fn seen_by_names(&self, role: &Role, own: &Self) -> Self {
        let shows = |job: &JobName| own.jobs.contains_key(job) || !self.jobs.contains_key(job);
        let mut state = self.clone();
        for job in self.open_by_job.jobs().filter(|job| !shows(job)) {
            self.open_by_job.of(job).for_each(|id| drop(state.remove_open(id)));
        }
        state.take_jobs_of(own);
        (state.met, state.joins) = (only(&self.met, shows), only(&self.joins, shows));
        state.newest_runs = only(&self.newest_runs, shows);
        state.problems = only(&self.problems, shows);
        state.backfills = only(&self.backfills, shows);
        state.deliveries = only(&self.deliveries, shows);
        let is_hidden = |scope: &Scope| matches!(scope, Scope::Job(job) if !shows(job));
        state.pauses = self.pauses.only(|scope| !is_hidden(scope));
        for pause in self.pauses.open().filter(|pause| is_hidden(&pause.scope)) {
            state.forget_owner(&Definition::Pause(pause.scope.clone(), None));
        }
        if !self.teams().is_empty() {
            let is_own =
                |name: &str| !self.teams().is_foreign(name, "") || self.lies_in_team(role, name);
            state.secrets = only(&self.secrets, |name| is_own(name));
            state.outlets = only(&self.outlets, |name| is_own(name));
            state.calendars = only(&self.calendars, |name| is_own(name));
            state.limits = self.limits.only(is_own, |_| true);
            let is_shown = |scope: &Scope| !matches!(scope, Scope::Label(it) if !is_own(it));
            state.pauses = state.pauses.only(is_shown);
        }
        state
    }

    /// Returns the state in which the changes of a role in teams are planned. It is the role's
    /// [view](Self::seen_by), with an empty job for each that is shared with one of its teams.
    #[must_use]
    pub fn for_plans_of(&self, role: &Role) -> Self {
        if !role.is_of_teams() {
            return self.clone();
        }
        let mut state = self.seen_by(role);
        let is_ours = |team: &&String| role.rank_in(team).is_some();
        let parents = self.jobs().filter(|job| !role.covers(&job.spec)).filter_map(|job| {
            let teams: Vec<String> =
                job.spec.rules().shared_with.iter().filter(is_ours).cloned().collect();
            let is_followed = state.children_of(&job.spec.name).next().is_some();
            (is_followed || !teams.is_empty()).then(|| outline(&job.spec.name, teams))
        });
        for parent in parents.collect::<Vec<_>>() {
            state.store_job(Arc::new(parent));
        }
        state.rewired.clear();
        state
    }

    fn seen_by_teams(&self, role: &Role, own: &Self) -> Self {
        let shows = |kind, name: &str| self.shows_setting(role, &Key { kind, name: name.into() });
        let is_own = |job: &JobName| role.rank_for_name(job.as_str()).is_some();
        let is_own_run = |run| self.open.get(&run).is_some_and(|it| is_own(&it.job));
        let access = Arc::new(self.access_seen_by(role));
        let mut limits = self.limits.only(|label| shows(DefinitionKind::Limit, label), is_own_run);
        limits.teams = access.teams.clone();
        let mut state = Self {
            applied: self.applied,
            last_stamp: self.last_stamp,
            cluster: self.cluster,
            timezone: self.timezone.clone(),
            level: self.level,
            raised_by: self.raised_by.clone(),
            misfire: self.misfire,
            zones: Arc::clone(&self.zones),
            repeat_ended: self.repeat_ended,
            calendars: only(&self.calendars, |name| shows(DefinitionKind::Calendar, name)),
            // Also for a viewer, whose plans and explanations need to know that they exist.
            secrets: only(&self.secrets, |name| role.rank_for_name(name).is_some()),
            outlets: only(&self.outlets, |name| role.rank_for_name(name).is_some()),
            pauses: self.pauses.only(|scope| match scope {
                Scope::Cluster => true,
                Scope::Label(label) => shows(DefinitionKind::Limit, label),
                Scope::Job(job) => is_own(job),
            }),
            known_nodes: self.nodes_seen_by(role),
            pass: self.pass.of_view(|name| shows(DefinitionKind::Calendar, name)),
            access,
            limits,
            ..Self::default()
        };
        state.take_jobs_of(own);
        for membership in &role.teams {
            self.copy_team(&membership.team, &membership.prefixes, &mut state);
        }
        state.rewired.clear();
        state.stirred.clear();
        let is_there = |key: &Key| match (key.kind, key.name.strip_prefix("job ")) {
            (DefinitionKind::Pause, Some(job)) => role.rank_for_name(job).is_some(),
            _ => self.shows_setting(role, key),
        };
        state.owners = only(&self.owners, is_there);
        if is_planted(Fault::RunsOfAllTeamsCounted) {
            (state.tally, state.totals) = (self.tally.clone(), self.totals);
        }
        state
    }

    /// Adds the executions and counts of a team to a view, and what the state has about its jobs.
    fn copy_team(&self, team: &str, prefixes: &[String], view: &mut Self) {
        copy_under(&self.firsts, &mut view.firsts, prefixes);
        copy_under(&self.joins, &mut view.joins, prefixes);
        copy_under(&self.newest_runs, &mut view.newest_runs, prefixes);
        copy_under(&self.problems, &mut view.problems, prefixes);
        copy_under(&self.backfills, &mut view.backfills, prefixes);
        let is_under = |job: &JobName| prefixes.iter().any(|it| job.as_str().starts_with(it));
        for record in self.lost.values().filter(|it| is_under(&it.job)) {
            view.store_lost(Arc::clone(record));
        }
        let is_its = |job: &JobName| self.teams().owner_of(job.as_str()) == Some(team);
        for record in self.open.values().filter(|record| is_its(&record.job)) {
            copy(&self.groups, &mut view.groups, &record.group);
            view.store_open(Arc::clone(record));
        }
        if let Some(spent) = self.accounts.spent.get(team) {
            view.tally.add(&spent.days);
            view.totals.add(&spent.totals);
            view.accounts.spent.insert(team.to_owned(), spent.clone());
        }
    }

    fn access_seen_by(&self, role: &Role) -> Access {
        let teams = self.teams().iter().filter(|(name, _)| role.rank_in(name).is_some());
        let teams: Vec<_> = teams.map(|(name, team)| (name.to_owned(), Arc::clone(team))).collect();
        let managed = role.teams.iter().filter(|it| it.rank == Rank::Admin);
        let tokens = managed.flat_map(|it| self.access.tokens_of(&it.team));
        Access {
            tokens: tokens.map(|(name, token)| (name.clone(), token.clone())).collect(),
            is_closed: self.access.is_closed,
            teams: teams.into(),
            ..Access::default()
        }
    }
}

/// Returns a job that has nothing but a name, and the teams with which it is shared.
fn outline(name: &JobName, shared_with: Vec<String>) -> Job {
    let mut spec = JobSpec {
        name: name.clone(),
        displayname: Default::default(),
        schedule: "@manually".to_owned(),
        timezone: Default::default(),
        owner: Default::default(),
        owner_email: Default::default(),
        disabled: false,
        tags: StringMap::default(),
        metadata: StringMap::default(),
        retries: 0,
        concurrency: Default::default(),
        executor: String::new(),
        executor_config: StringMap::default(),
        ephemeral: false,
        starts_at: None,
        expires_at: None,
        rules: None,
    };
    spec.set_rules(Rules { shared_with, ..Rules::default() });
    Job::new(Arc::new(spec), Default::default(), Default::default())
}

fn only<K: Ord + Clone, V: Clone>(all: &OrdMap<K, V>, keeps: impl Fn(&K) -> bool) -> OrdMap<K, V> {
    all.iter().filter(|(key, _)| keeps(key)).map(|(key, it)| (key.clone(), it.clone())).collect()
}

fn copy<K: Ord + Clone, V: Clone>(from: &OrdMap<K, V>, to: &mut OrdMap<K, V>, key: &K) {
    to.extend(from.get(key).map(|value| (key.clone(), value.clone())));
}

/// Copies the entries of the jobs whose names begin with one of `prefixes`.
fn copy_under<V: Clone>(
    from: &OrdMap<JobName, V>,
    to: &mut OrdMap<JobName, V>,
    prefixes: &[String],
) {
    for prefix in prefixes {
        let entries = from.range(JobName::bound(prefix)..);
        let entries = entries.take_while(|(name, _)| name.as_str().starts_with(prefix));
        to.extend(entries.map(|(name, value)| (name.clone(), value.clone())));
    }
}
