//! The invariants of [`Security`].

use super::Security;
use crate::model::access::Access;
use crate::state::invariants::{Checked, each};

impl Security {
    /// Checks the tokens and the teams.
    pub(crate) fn check(&self) -> Checked {
        let access @ Access { tokens, teams, is_closed, .. } = &*self.access;
        each("a cluster with a token requires tokens", tokens, |_, _| *is_closed)?;
        each("the role of a token exists", tokens, |_, token| access.role(&token.role).is_some())?;
        each("the prefixes of a team lead to it", teams.iter(), |name, team| {
            team.prefixes.iter().all(|prefix| teams.owner_of(prefix) == Some(name))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::state::tests::invariants::finds;

    #[test]
    fn each_damage_is_found() {
        finds("requires tokens", |it| Arc::make_mut(&mut it.security.access).is_closed = false);
        finds("role of a token", |it| {
            Arc::make_mut(&mut it.security.access).teams = Default::default()
        });
        finds("prefixes of a team", |it| {
            Arc::make_mut(&mut it.security.access).teams = it.teams().with("u", it.teams().get("t"))
        });
    }
}
