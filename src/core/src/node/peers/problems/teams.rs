//! Problems that weaken the separation of teams, restricted roles and agents.

use super::{Found, Known, Severity, names};
use crate::id::{JobName, NodeName};
use crate::jobs::secrets::SERVER_KEY_MARK;
use crate::node::request::MemberStatus;
use crate::state::State;
use crate::state::level::Level;

impl Found {
    pub(super) fn in_teams(&mut self, known: &Known<'_>, state: &State) {
        if state.level() >= Level::TEAMS {
            self.in_node_names(known, state);
            self.in_confinement(known, state);
            self.in_secret_keys(known, state);
        }
    }

    fn in_node_names(&mut self, Known { members, upkeep, .. }: &Known<'_>, state: &State) {
        if state.teams().is_empty() {
            return;
        }
        let alive = members.iter().filter(|it| it.status == MemberStatus::Alive);
        let holders = alive.map(|it| &it.name);
        let holders: Vec<&NodeName> =
            holders.filter(|it| upkeep.key_holders.contains(it)).collect();
        let cause = match holders.as_slice() {
            _ if upkeep.accepts_any_name => "nodes need not prove their names".to_owned(),
            [] => return,
            [one] => format!("{one} has the key of the cluster, and can take any name"),
            all => format!("{} have the key of the cluster, and can take any name", names(all)),
        };
        self.add(
            ("teams_share_key", Severity::Warning),
            format!("teams are not safe from each other's machines: {cause}"),
            "keep the key on the servers, and let agents join with tokens: cronclave join-token \
             create --team",
        );
    }

    /// Reports the jobs that the driver has found, as far as `state` has them. So a job that was
    /// corrected disappears at once, and a view of the state shows no job outside of it.
    fn in_confinement(&mut self, known: &Known<'_>, state: &State) {
        let is_open =
            |name: &&JobName| state.job(name).is_some_and(|it| !state.is_confined(&it.spec));
        let jobs: Vec<&JobName> = known.upkeep.unconfined.iter().filter(is_open).collect();
        if !jobs.is_empty() {
            self.add(
                ("jobs_unconfined", Severity::Notice),
                format!(
                    "jobs that a restricted role may have saved run with the rights of their \
                     nodes: {}",
                    names(&jobs)
                ),
                "check each, and save it with confined: true, or take it out of that role",
            );
        }
    }

    fn in_secret_keys(&mut self, known: &Known<'_>, state: &State) {
        let mut secrets = state.secrets();
        if known.upkeep.has_token_agents
            && secrets.any(|(_, secret)| !secret.sealed.starts_with(SERVER_KEY_MARK))
        {
            self.add(
                ("secrets_old_key", Severity::Notice),
                "secrets from an earlier version are stored with a key that agents have",
                "run cronclave secret rekey",
            );
        }
    }
}
