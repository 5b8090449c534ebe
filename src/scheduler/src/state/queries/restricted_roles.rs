//! What a role for some jobs, or in some teams, may write beyond its [rank](super::permissions).
//!
//! For a role in teams, no answer here depends on what another team has, unless that was shared.

use std::collections::BTreeSet;

use crate::executors::secret_refs::names;
use crate::id::JobName;
use crate::model::access::{Denial, Rank, Role, TOKENS_MAX, Token};
use crate::model::calendars::CALENDARS_MAX;
use crate::model::definitions::DefinitionKind;
use crate::model::job::JobSpec;
use crate::model::notifications::Notify;
use crate::model::options::steps::Link;
use crate::model::wildcard::matches;
use crate::state::State;
use crate::state::alerts::RULES_MAX;
use crate::state::capacity::limits::LIMITS_MAX;
use crate::state::security::SECRETS_MAX;

/// The members of a team can take one in this many of the places that the cluster has for settings
/// of a kind, so that they cannot use up those of the others.
const SHARE: usize = 10;

impl State {
    /// Checks that a restricted role has `rank` for a job.
    pub(super) fn check_on_job(
        &self,
        role: &Role,
        rank: Rank,
        job: &JobName,
    ) -> Result<(), Denial> {
        if self.hides(role, job) {
            return Err(Denial::Hidden);
        }
        match role.rank_for_name(job.as_str()) {
            Some(own) if own < rank => Err(Denial::Rank(rank)),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that a restricted role may save a job.
    pub(super) fn check_save(&self, role: &Role, spec: &JobSpec) -> Result<(), Denial> {
        if !role.covers(spec) {
            return Err(Denial::NotCovered);
        }
        self.check_commands(role, &spec.name, spec.secret_names())?;
        let known = self.catalog.parents_of(&spec.name);
        let mut new = spec.rules().parents.iter().filter(|parent| !known.contains(parent));
        if new.any(|parent| !self.may_follow(role, &spec.name, parent)) {
            return Err(Denial::ParentNotShared);
        }
        let may_name = |link: Link<'_>| match role.is_of_teams() {
            true if link.is_call => self.is_same_team(&spec.name, &link.job),
            true => self.is_visible_to(&link.job, &spec.name),
            false => !self.hides(role, &link.job),
        };
        if !spec.rules().steps.links().all(may_name) {
            return Err(Denial::JobOfOthers);
        }
        let stored = self.job(&spec.name).map_or(&[][..], |job| &job.spec.rules().calendars);
        let mut new = spec.rules().calendars.iter().filter(|name| !stored.contains(name));
        // The same answer for a calendar of another team as for one that does not exist.
        let is_usable = |name: &String| match self.teams().owner_of(name) {
            Some(_) => !self.teams().is_foreign(name, spec.name.as_str()),
            None => self.calendar(name).is_some(),
        };
        match !self.teams().is_empty() && !new.all(is_usable) {
            true => Err(Denial::NoCalendar),
            false => Ok(()),
        }
    }

    /// Checks that a restricted role may decide what a job runs, with these secrets.
    pub(super) fn check_commands<'a>(
        &self,
        role: &Role,
        job: &JobName,
        secrets: impl Iterator<Item = &'a str>,
    ) -> Result<(), Denial> {
        self.check_on_job(role, Rank::Editor, job)?;
        if role.is_of_teams() {
            return Ok(());
        }
        if self.teams().of_job(job).is_some() && !self.lies_in_team(role, job.as_str()) {
            return Err(Denial::NotCovered);
        }
        let stored = self.job(job).into_iter().flat_map(|job| job.spec.secret_names());
        let stored: BTreeSet<&str> = stored.collect();
        let new: BTreeSet<&str> = secrets.filter(|name| !stored.contains(name)).collect();
        match role.jobs.is_empty() && new.iter().any(|name| self.is_for_others(role, job, name)) {
            true => Err(Denial::SecretOfOthers),
            false => Ok(()),
        }
    }

    /// Returns whether `job` would get a secret only by a name that is somebody else's. A role by
    /// labels can choose any name.
    fn is_for_others(&self, role: &Role, job: &JobName, secret: &str) -> bool {
        let Some(patterns) = self.secret(secret).map(|secret| &secret.jobs) else { return false };
        let patterns: Vec<&String> =
            patterns.iter().filter(|it| matches(it, job.as_str())).collect();
        if patterns.is_empty() {
            return false;
        }
        let is_named = |spec: &&JobSpec| patterns.iter().any(|it| matches(it, spec.name.as_str()));
        let mut named = self.jobs().map(|job| &*job.spec).filter(is_named).collect::<Vec<_>>();
        if named.iter().any(|it| role.covers(it) && it.secret_names().any(|name| name == secret)) {
            return false;
        }
        named.retain(|spec| !role.covers(spec));
        let claims_it = |other: &Role| {
            other.rank >= Rank::Editor && other.jobs.iter().any(|it| matches(it, job.as_str()))
        };
        !named.is_empty() || self.access().roles.values().any(claims_it)
    }

    fn may_follow(&self, role: &Role, child: &JobName, parent: &JobName) -> bool {
        let team = self.teams().owner_of(child.as_str());
        let Some(parent) =
            self.job(parent).filter(|_| self.teams().owner_of(parent.as_str()) != team)
        else {
            return self.teams().owner_of(parent.as_str()) == team;
        };
        let is_shared = parent.spec.rules().shared_with.iter().any(|it| Some(it.as_str()) == team);
        is_shared || (!role.is_of_teams() && role.covers(&parent.spec))
    }

    /// Checks that a restricted role may save or delete a secret, notification rule, calendar or
    /// limit.
    pub(super) fn check_setting(
        &self,
        role: &Role,
        (kind, name): (DefinitionKind, &str),
        rule: Option<&Notify>,
    ) -> Result<(), Denial> {
        if !role.is_of_teams() {
            return Err(Denial::OnlySomeJobs);
        }
        if role.rank_for_name(name).ok_or(Denial::NotOfTheTeam)? < Rank::Admin {
            return Err(Denial::Rank(Rank::Admin));
        }
        let team = self.teams().owner_of(name);
        let texts = rule.into_iter().flat_map(|rule| rule.settings.iter());
        if texts.flat_map(|(_, text)| names(text)).any(|it| self.teams().owner_of(it) != team) {
            return Err(Denial::SecretOfOthers);
        }
        let (all, most): (Vec<&str>, usize) = if kind == DefinitionKind::Secret {
            (self.security.secrets().keys().map(String::as_str).collect(), SECRETS_MAX)
        } else if kind == DefinitionKind::Notification {
            (self.alerts.queues().keys().map(String::as_str).collect(), RULES_MAX)
        } else if kind == DefinitionKind::Calendar {
            (self.catalog.calendars().keys().map(String::as_str).collect(), CALENDARS_MAX)
        } else {
            (self.limits().iter().map(|(label, ..)| label).collect(), LIMITS_MAX)
        };
        check_share(all.into_iter().filter(|it| self.teams().owner_of(it) == team), name, most)
    }

    /// Checks that a restricted role may save `token` under `name`, or revoke that one.
    pub(super) fn check_token(
        &self,
        role: &Role,
        name: &str,
        token: Option<&Token>,
    ) -> Result<(), Denial> {
        if !role.is_of_teams() {
            return Err(Denial::OnlySomeJobs);
        }
        let team = name.split_once('/').map_or("", |(team, _)| team);
        if role.rank_in(team).ok_or(Denial::NotOfTheTeam)? < Rank::Admin {
            return Err(Denial::Rank(Rank::Admin));
        }
        let mut tokens = token.into_iter().chain(self.access().tokens.get(name));
        if tokens.any(|token| self.access().team_of_token(name, token).is_none()) {
            return Err(Denial::NotOfTheTeam);
        }
        check_share(self.access().tokens_of(team).map(|(name, _)| name.as_str()), name, TOKENS_MAX)
    }
}

/// Checks that a team with these settings of a kind has a place for `name`. `most` is the limit of
/// the cluster.
fn check_share<'a>(
    own: impl Iterator<Item = &'a str>,
    name: &str,
    most: usize,
) -> Result<(), Denial> {
    let own: Vec<&str> = own.collect();
    match own.len() < most / SHARE || own.contains(&name) {
        true => Ok(()),
        false => Err(Denial::TeamIsFull(u32::try_from(most / SHARE).unwrap_or(u32::MAX))),
    }
}
