//! The state as the holder of a role may see it: [`State::seen_by`].
//!
//! The view of a team is built from nothing, and gets only what is named here. So a new part of the
//! state is hidden from teams until somebody decides otherwise.

use std::sync::Arc;

use crate::collections::string_map::StringMap;
use crate::id::JobName;
use crate::model::access::{Access, Rank, Role};
use crate::model::definitions::{Definition, DefinitionKind, Item, Key};
use crate::model::execution_totals::Totals;
use crate::model::job::{Job, JobSpec};
use crate::model::options::Rules;
use crate::model::pause_scope::Scope;
use crate::state::alerts::Alerts;
use crate::state::alerts::run_counts::DailyCounts;
use crate::state::capacity::Capacity;
use crate::state::collections::{only, under};
use crate::state::security::Security;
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

    /// Returns whether a role applies to the job with this name, or to every job that may get it.
    pub(crate) fn covers_name(&self, role: &Role, name: &JobName) -> bool {
        match self.job(name) {
            Some(job) => role.covers(&job.spec),
            None => role.covers(&outline(name, Vec::new()).spec),
        }
    }

    /// Returns whether a role may read an item, and the present one of the same name.
    pub fn shows(&self, role: &Role, item: &Item) -> bool {
        if let Definition::Job(job, _) | Definition::Pause(Scope::Job(job), _) = &item.definition {
            return !self.hides(role, job) && item.job().is_none_or(|spec| role.covers(spec));
        }
        if let Definition::Token(name, Some(token)) = &item.definition
            && role.is_of_teams()
            && self.access().team_of_token(name, token).is_none()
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
        if let (DefinitionKind::Pause, Some(team)) = (kind, name.strip_prefix("team ")) {
            return !role.is_narrow() || role.rank_in(team).is_some();
        }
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

    fn seen_by_names(&self, role: &Role, own: &Self) -> Self {
        let shows = |job: &JobName| own.job(job).is_some() || self.job(job).is_none();
        let mut state = self.clone();
        for job in self.runs.open_by_job().jobs().filter(|job| !shows(job)) {
            self.runs.open_by_job().of(job).for_each(|id| drop(state.take_open(id)));
        }
        for job in self.runs.lost_by_job().jobs().filter(|job| !shows(job)) {
            self.runs.lost_by_job().of(job).for_each(|id| drop(state.remove_lost(id)));
        }
        let is_own =
            |name: &str| !self.teams().is_foreign(name, "") || self.lies_in_team(role, name);
        let is_hidden = |scope: &Scope| matches!(scope, Scope::Job(job) if !shows(job));
        state.catalog = self.catalog.view(&own.catalog, is_own, self.catalog.pass().clone());
        state.flows = self.flows.only(&own.flows, shows);
        let has_jobs = |team: &str| {
            self.teams().get(team).is_some_and(|it| own.jobs_under(&it.prefixes).next().is_some())
        };
        state.capacity.retain(is_own, shows, has_jobs);
        state.incidents.old_leases = Arc::new(self.incidents.old_leases.only(shows, is_own));
        state.capacity.count_jobs_of(&own.capacity);
        state.alerts.retain(is_own, shows);
        state.writes.retain(shows);
        state.hide_calls(own);
        for pause in self.pauses().open().filter(|pause| is_hidden(&pause.scope)) {
            state.writes.set_owner(Definition::Pause(pause.scope.clone(), None).key(), "");
        }
        if !self.teams().is_empty() {
            let secrets = only(self.security.secrets(), |name| is_own(name));
            state.security = Security::new(Arc::clone(self.access()), secrets);
        }
        state
    }

    /// Removes the errors of called jobs from open runs and problems, unless `own` has these jobs.
    fn hide_calls(&mut self, own: &Self) {
        let shows = |job: &JobName| own.job(job).is_some();
        for shown in Vec::from_iter(self.open().filter_map(|it| it.without_hidden_calls(&shows))) {
            self.runs.edit(shown.id, |execution| *execution = shown);
        }
        let calls_hidden = |job: &JobName| {
            let steps = own.job(job).map(|it| it.spec.rules().steps.all()).unwrap_or_default();
            steps.iter().filter_map(|it| it.link()).any(|it| it.is_call && !shows(&it.job))
        };
        self.alerts.hide_calls(&shows, &calls_hidden);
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
            state.insert_job(&Arc::new(parent));
        }
        state
    }

    fn seen_by_teams(&self, role: &Role, own: &Self) -> Self {
        let shows = |kind, name: &str| self.shows_setting(role, &Key { kind, name: name.into() });
        let has_calendar = |name: &str| shows(DefinitionKind::Calendar, name);
        let has_label = |label: &str| shows(DefinitionKind::Limit, label);
        let is_own = |name: &str| role.rank_for_name(name).is_some();
        let is_member = |team: &str| role.rank_in(team).is_some();
        let is_own_run = |run| {
            let found = || self.found().find(|it| it.is_part_of(run));
            self.open_execution(run).or_else(found).is_some_and(|it| is_own(it.job.as_str()))
        };
        let is_there = |key: &Key| match (key.kind, key.name.strip_prefix("job ")) {
            (DefinitionKind::Pause, Some(job)) => is_own(job),
            _ => self.shows_setting(role, key),
        };
        let prefixes: Vec<String> = role.teams.iter().flat_map(|it| it.prefixes.clone()).collect();
        let access = Arc::new(self.access_seen_by(role));
        let limits = self.limits().only(has_label, is_own_run).for_teams(&access.teams);
        let pauses = self.pauses().only(has_label, |job| is_own(job.as_str()), is_member);
        let spent = only(&self.capacity.accounts().spent, |team| is_member(team));
        let (mut tally, mut totals) = (DailyCounts::default(), Totals::default());
        for spent in spent.values() {
            tally.add(&spent.days);
            totals.add(&spent.totals);
        }
        // Also for a viewer, whose plans and explanations need to know that they exist.
        let secrets = only(self.security.secrets(), |name| is_own(name));
        let queues = only(self.alerts.queues(), |name| is_own(name));
        let problems = under(self.alerts.problems(), &prefixes);
        let pass = self.catalog.pass().of_view(has_calendar);
        let mut state = Self {
            applied: self.applied,
            last_stamp: self.last_stamp,
            cluster: self.cluster,
            level: self.level,
            raised_by: self.raised_by.clone(),
            catalog: self.catalog.view(&own.catalog, has_calendar, pass),
            capacity: Capacity::new(limits, pauses, self.nodes_seen_by(role), spent),
            flows: self.flows.under(&own.flows, &prefixes),
            security: Security::new(access, secrets),
            alerts: Alerts::new(queues, problems, Vec::new(), (tally, totals)),
            writes: self.writes.only_owners(is_there),
            ..Self::default()
        };
        state.capacity.count_jobs_of(&own.capacity);
        let old_leases = self.incidents.old_leases.only(|job| is_own(job.as_str()), has_label);
        state.incidents.old_leases = Arc::new(old_leases);
        // A plan needs these to ask for consent.
        state.incidents.gaps = self.gaps().iter().map(|it| it.under(&prefixes)).collect();
        state.incidents.cleared.0 = under(&self.incidents.cleared.0, &prefixes);
        let accounts = under(self.alerts.accounts(), &prefixes);
        state.alerts.restore_accounts(accounts.into_iter().collect());
        state.incidents.past_times.0 = under(&self.incidents.past_times.0, &prefixes);
        // A report needs these for the real time of a change.
        state.incidents.corrections.clone_from(&self.incidents.corrections);
        for execution in self.runs.lost().values().filter(|it| is_own(it.job.as_str())) {
            state.store_lost(Arc::clone(execution));
        }
        let is_of_teams =
            |job: &JobName| self.teams().owner_of(job.as_str()).is_some_and(is_member);
        for execution in self.open().filter(|execution| is_of_teams(&execution.job)) {
            state.runs.restore_groups(self.runs.groups().get(&execution.group).copied());
            if let Some(parts) = self.runs.part_nodes().get(&execution.group) {
                state.runs.restore_part_nodes(execution.group, parts.clone());
            }
            state.store_open(Arc::clone(execution));
        }
        state
    }

    fn access_seen_by(&self, role: &Role) -> Access {
        let teams = self.teams().iter().filter(|(name, _)| role.rank_in(name).is_some());
        let teams: Vec<_> = teams.map(|(name, team)| (name.to_owned(), Arc::clone(team))).collect();
        let managed = role.teams.iter().filter(|it| it.rank == Rank::Admin);
        let tokens = managed.flat_map(|it| self.access().tokens_of(&it.team));
        Access {
            predecessors: Default::default(),
            tokens: tokens.map(|(name, token)| (name.clone(), token.clone())).collect(),
            is_closed: self.access().is_closed,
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
