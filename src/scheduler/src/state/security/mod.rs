//! Tokens, roles, teams, credentials of nodes, and secrets: [`Security`].

mod check;
pub(super) mod registry;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use imbl::OrdMap;

use self::registry::Registry;
use crate::id::{ClusterId, NodeName};
use crate::model::access::{Access, AccessChange, TOKENS_MAX};
use crate::model::definitions::Definition;
use crate::model::predecessors::Fork;
use crate::model::secrets::Secret;
use crate::model::teams::{TEAMS_MAX, Team};
use crate::state::collections::readers;
use crate::state::command_result::Reject;
use crate::state::trust::TrustChange;
use crate::time::Wall;

/// The most secrets in a cluster.
pub const SECRETS_MAX: usize = 10_000;

/// The credentials and secrets of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Security {
    access: Arc<Access>,
    secrets: OrdMap<String, Arc<Secret>>,
    registry: Arc<Registry>,
}

impl Security {
    readers! {
        access: Arc<Access>,
        secrets: OrdMap<String, Arc<Secret>>,
        registry: Arc<Registry>,
    }

    pub(crate) fn new(access: Arc<Access>, secrets: OrdMap<String, Arc<Secret>>) -> Self {
        Self { access, secrets, registry: Arc::default() }
    }

    pub(crate) fn with_registry(self, registry: Arc<Registry>) -> Self {
        Self { registry, ..self }
    }

    pub(crate) fn change_trust(&mut self, change: &TrustChange, now: Wall) -> Result<(), Reject> {
        let (access, registry) = (&*self.access, Arc::make_mut(&mut self.registry));
        match change {
            TrustChange::CreateToken(hash, terms) => {
                registry.create_token(access, (hash, terms), now)
            }
            TrustChange::RevokeToken { id, is_forced } => {
                registry.revoke_token(*id, *is_forced, now)
            }
            TrustChange::Enrol(request) => Ok(registry.enrol(access, request, now)?),
            TrustChange::Key(step) => Ok(registry.take_step(step, now)?),
            TrustChange::Expel(node, at) => {
                let at = registry.certificates().get(node).map_or(*at, |it| it.issued.max(*at));
                self.change_access(&AccessChange::Expel { node: node.clone(), at })?;
                Arc::make_mut(&mut self.registry).expel(node);
                Ok(())
            }
        }
    }

    /// Records that a node has started as a member.
    pub(crate) fn note_start(&mut self, node: &NodeName) {
        Arc::make_mut(&mut self.registry).note_start(&self.access, node);
    }

    /// Closes the cluster to clients without a token.
    pub(crate) fn require_tokens(&mut self) {
        Arc::make_mut(&mut self.access).is_closed = true;
    }

    pub(crate) fn change_access(&mut self, change: &AccessChange) -> Result<(), Reject> {
        let access = &*self.access;
        let is_full = |len: usize, is_new: bool| match is_new && len >= TOKENS_MAX {
            true => Err(Reject::TooManyRules(len as u64)),
            false => Ok(()),
        };
        match change {
            AccessChange::SetTeam { name, team } => self.set_team(name, team.as_ref())?,
            AccessChange::Grant { name, token } => {
                is_full(access.tokens.len(), !access.tokens.contains_key(name))?;
                access.role(&token.role).ok_or(Reject::RuleNotFound)?;
            }
            AccessChange::Revoke { name } | AccessChange::Used { name, .. } => {
                access.tokens.get(name).ok_or(Reject::RuleNotFound)?;
            }
            AccessChange::Succeed(_) => {}
            AccessChange::SetRole { name, .. } => {
                is_full(access.roles.len(), !access.roles.contains_key(name))?;
            }
            AccessChange::Expel { node, .. } => {
                is_full(access.expelled.len(), !access.expelled.contains_key(node))?;
            }
            AccessChange::DropRole { name } => {
                access.roles.get(name).ok_or(Reject::RuleNotFound)?;
                if access.tokens.values().any(|token| token.role == *name) {
                    return Err(Reject::RoleInUse);
                }
            }
        }
        let access = Arc::make_mut(&mut self.access);
        match change {
            AccessChange::SetTeam { .. } => {}
            AccessChange::Grant { name, token } => {
                access.tokens.insert(name.clone(), token.clone());
                access.is_closed = true;
            }
            AccessChange::Revoke { name } => drop(access.tokens.remove(name)),
            AccessChange::SetRole { name, role } => {
                access.roles.insert(name.clone(), role.clone());
            }
            AccessChange::Succeed(cluster) => access.predecessors.add(*cluster, None),
            AccessChange::DropRole { name } => drop(access.roles.remove(name)),
            AccessChange::Used { name, at } => {
                if let Some(token) = access.tokens.get_mut(name) {
                    token.used = token.used.max(Some(*at));
                }
            }
            AccessChange::Expel { node, at } => {
                let until = access.expelled.entry(node.clone()).or_default();
                *until = (*until).max(*at);
            }
        }
        Ok(())
    }

    /// Takes over the agents of the cluster that a recovery has replaced.
    pub(crate) fn succeed(&mut self, cluster: ClusterId, fork: Option<Fork>) {
        Arc::make_mut(&mut self.access).predecessors.add(cluster, fork);
    }

    /// Saves or deletes a team.
    fn set_team(&mut self, name: &str, team: Option<&Arc<Team>>) -> Result<(), Reject> {
        let (teams, old) = (&self.access.teams, self.access.teams.get(name));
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
        Arc::make_mut(&mut self.access).teams = teams.with(name, team);
        Ok(())
    }

    pub(crate) fn set_secret(
        &mut self,
        name: &str,
        secret: Option<&Arc<Secret>>,
    ) -> Result<(), Reject> {
        match secret {
            Some(_) if self.secrets.len() >= SECRETS_MAX && !self.secrets.contains_key(name) => {
                return Err(Reject::TooManyRules(self.secrets.len() as u64));
            }
            Some(secret) => drop(self.secrets.insert(name.to_owned(), Arc::clone(secret))),
            None => drop(self.secrets.remove(name).ok_or(Reject::RuleNotFound)?),
        }
        Ok(())
    }

    /// Changes the patterns of job names in a setting, if it is a role or a secret.
    pub(crate) fn edit_patterns(&mut self, setting: &Definition, edit: impl Fn(&mut Vec<String>)) {
        if let Definition::Role(name, _) = setting
            && let Some(role) = Arc::make_mut(&mut self.access).roles.get_mut(name)
        {
            edit(&mut role.jobs);
        } else if let Definition::Secret(name, _) = setting
            && let Some(secret) = self.secrets.get_mut(name)
        {
            edit(&mut Arc::make_mut(secret).jobs);
        }
    }
}
