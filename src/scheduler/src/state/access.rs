//! Tokens, roles and expelled agents in the replicated state.

use std::sync::Arc;

use crate::jobs::access::{Access, AccessChange, TOKENS_MAX};
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::command_result::{Applied, Reject};

impl State {
    /// Returns the tokens and roles. The pointer stays the same until one of them changes.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    pub(super) fn change_access(&mut self, change: &AccessChange) -> Result<Applied, Reject> {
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
            AccessChange::SetRole { name, .. } => {
                is_full(access.roles.len(), !access.roles.contains_key(name))?;
            }
            AccessChange::Expel { node, .. } => {
                is_full(access.expelled.len(), !access.expelled.contains_key(node))?;
            }
            AccessChange::DropRole { name } => {
                access.roles.get(name).ok_or(Reject::RuleNotFound)?;
                if access.tokens.values().any(|token| token.role == *name)
                    && !is_planted(Fault::RoleInUseDeleted)
                {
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
        Ok(Applied::SettingsChanged)
    }
}
