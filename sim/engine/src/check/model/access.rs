//! Tokens, roles and expelled agents in the reference model: [`ExpectedAccess`].

use std::collections::BTreeMap;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::{LogIndex, NodeName};
use cronclave_core::jobs::access::{Access, AccessChange, Credential, Rank, Role, Token};
use cronclave_core::jobs::teams::Teams;
use cronclave_core::time::Wall;

/// Tokens, roles and expelled agents, as the log defines them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedAccess {
    tokens: BTreeMap<String, Token>,
    pub(super) teams: Teams,
    pub(super) roles: BTreeMap<String, Role>,
    /// The entries that expelled each agent, with the time up to which its certificates are void.
    expelled: BTreeMap<NodeName, Vec<(LogIndex, Wall)>>,
    /// The last entry whose change was accepted.
    pub(crate) changed_by: Option<LogIndex>,
}

impl ExpectedAccess {
    /// Applies a change. Returns false if it is not allowed.
    pub(super) fn change(&mut self, index: LogIndex, change: &AccessChange) -> bool {
        let is_done = match change {
            AccessChange::Grant { name, token } => {
                let has_role = match token.role.split_once(':') {
                    Some((team, rank)) => self.teams.get(team).and(Rank::of(rank)).is_some(),
                    None => Rank::of(&token.role).is_some() || self.roles.contains_key(&token.role),
                };
                self.tokens.extend(has_role.then(|| (name.clone(), token.clone())));
                has_role
            }
            AccessChange::Succeed(_) => true,
            AccessChange::Revoke { name } => self.tokens.remove(name).is_some(),
            AccessChange::SetRole { name, role } => {
                self.roles.insert(name.clone(), role.clone());
                true
            }
            AccessChange::DropRole { name } => {
                !self.is_in_use(name) && self.roles.remove(name).is_some()
            }
            AccessChange::Used { name, at } => {
                let token = self.tokens.get_mut(name);
                token.map(|token| token.used = token.used.max(Some(*at))).is_some()
            }
            AccessChange::SetTeam { name, team } => {
                let is_member = |it: &Token| it.role.starts_with(&format!("{name}:"));
                let is_valid = match team {
                    Some(team) => self.teams.conflict(name, team).is_none(),
                    None => self.teams.get(name).is_some() && !self.tokens.values().any(is_member),
                };
                if is_valid {
                    self.teams = self.teams.with(name, team.as_ref());
                }
                is_valid
            }
            AccessChange::Expel { node, at } => {
                self.expelled.entry(node.clone()).or_default().push((index, *at));
                true
            }
        };
        self.changed_by = is_done.then_some(index).or(self.changed_by);
        is_done
    }

    /// Returns the role of a client with a credential, unless that is not valid at `now`.
    pub(crate) fn role_of(&self, by: &Author, now: Wall) -> Option<Role> {
        if by.credential == Some(Credential::NoToken) {
            return self.tokens.is_empty().then(|| Role::whole(Rank::Admin));
        }
        let token = self.tokens.get(&by.name)?;
        let is_valid = by.credential == Some(Credential::of(&token.hash))
            && token.expires.is_none_or(|end| now < end);
        let built_in =
            || Access { teams: self.teams.clone(), ..Access::default() }.role(&token.role);
        self.roles.get(&token.role).cloned().or_else(built_in).filter(|_| is_valid)
    }

    /// Returns whether a token has this role.
    pub(crate) fn is_in_use(&self, role: &str) -> bool {
        self.tokens.values().any(|token| token.role == role)
    }

    /// Returns the first entry that made a certificate void which this agent got at `issued`.
    pub(crate) fn expelled_by(&self, node: &NodeName, issued: Wall) -> Option<LogIndex> {
        self.expelled.get(node)?.iter().find(|(_, until)| issued <= *until).map(|(by, _)| *by)
    }

    /// Returns whether the product has the same tokens, roles and expelled agents.
    pub(crate) fn is_shown_by(&self, shown: &Access) -> bool {
        let expelled = self
            .expelled
            .iter()
            .filter_map(|(node, all)| Some((node, all.iter().map(|(_, until)| until).max()?)));
        shown.tokens.iter().eq(&self.tokens)
            && shown.teams == self.teams
            && shown.roles.iter().eq(&self.roles)
            && shown.expelled.iter().eq(expelled)
            && (shown.is_closed || self.tokens.is_empty())
    }
}
