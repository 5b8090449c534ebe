//! What keeps an execution of a team or of a restricted role from what is not its own.
//!
//! Teams can change between the choice of a node and the order, so the order is checked again.

use std::collections::BTreeMap;

use super::NodeView;
use crate::dispatch::launch::Confinement;
use crate::executors::secret_refs::names;
use crate::id::{JobName, NodeName};
use crate::jobs::execution::Execution;
use crate::jobs::job::JobSpec;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::level::Level;

/// Returns how an execution with the settings `config` is confined on a node, or why it must not
/// run there.
pub(super) fn of(
    state: &State,
    (spec, execution): (&JobSpec, &Execution),
    node: &NodeView,
    config: &BTreeMap<String, String>,
) -> Result<Option<Box<Confinement>>, String> {
    if !node.audience.takes(&spec.name) {
        return Err(format!("{} does not run this job any more", node.name));
    }
    let is_confined = state.is_confined(spec) || execution.course.is_confined;
    if !is_confined || is_planted(Fault::TeamJobUnconfined) {
        return Ok(None);
    }
    if node.level < Level::TEAMS {
        return Err(too_old(&node.name));
    }
    let lacks_tokens = !state.access().is_closed || state.access().tokens.is_empty();
    let mut confinement = Confinement { lacks_tokens, ..Confinement::default() };
    if let Some((name, team)) = state.teams().of_job(&spec.name) {
        (confinement.team, confinement.account) = (name.to_owned(), team.account.clone());
        confinement.is_shared = node.audience.team().is_none();
    } else if config.contains_key("su") {
        let accounts = state.teams().iter().map(|(_, team)| team.account.clone());
        confinement.reserved = accounts.filter(|account| !account.is_empty()).collect();
    }
    Ok(Some(Box::new(confinement)))
}

/// Returns the reason why a confined job does not run on a node of an older version.
pub(super) fn too_old(node: &NodeName) -> String {
    format!("{node} has an older version, which would run the job with all its rights")
}

/// Checks the secrets to which `texts` refer and that the cluster has not `found` for a job. Its
/// node would look for them among its own.
pub(super) fn check_secrets<'a>(
    state: &State,
    job: &JobName,
    node: &NodeView,
    texts: impl Iterator<Item = &'a str>,
    found: &BTreeMap<String, Vec<u8>>,
) -> Result<(), String> {
    let team = state.teams().owner_of(job.as_str());
    let may_look = |name: &&str| {
        let owner = state.teams().owner_of(name);
        owner == team || (owner.is_none() && node.audience.team().is_some())
    };
    match texts.flat_map(names).find(|name| !found.contains_key(*name) && !may_look(name)) {
        Some(name) => Err(format!("there is no secret {name} that this job may use")),
        None => Ok(()),
    }
}
