//! What keeps an execution of a team or of a restricted role from what is not its own.
//!
//! Teams can change between the choice of a node and the order, so the order is checked again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{NodeView, old_levels};
use crate::dispatch::launch::{Confinement, SharedFiles};
use crate::executors::secret_refs::names;
use crate::id::JobName;
use crate::model::execution::Execution;
use crate::model::job::JobSpec;
use crate::model::workflow_run::StepStatus;
use crate::state::State;

/// How long a node keeps the files of steps for later ones, beside the time for approvals.
const FILES_KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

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
    let is_confined =
        state.is_confined(spec) || execution.course.is_confined || state.stays_confined(execution);
    if !is_confined {
        return Ok(None);
    }
    old_levels::check_confinement(node)?;
    let lacks_tokens = !state.access().is_closed || state.access().tokens.is_empty();
    let shared_files = shared_files(state, execution);
    let mut confinement = Confinement { lacks_tokens, shared_files, ..Confinement::default() };
    if let Some((name, team)) = state.teams().of_job(&spec.name) {
        (confinement.team, confinement.account) = (name.to_owned(), team.account.clone());
        confinement.is_shared = node.audience.team().is_none();
    } else if config.contains_key("su") {
        let accounts = state.teams().iter().map(|(_, team)| team.account.clone());
        confinement.reserved = accounts.filter(|account| !account.is_empty()).collect();
    }
    Ok(Some(Box::new(confinement)))
}

/// Returns the directory of a step that has `same_node_as`, or that another step names there.
fn shared_files(state: &State, execution: &Execution) -> Option<SharedFiles> {
    let own = execution.course.step.as_ref()?;
    let run = state.workflow_run(own.run)?;
    let pairs = run.iter().enumerate().filter_map(|(at, (step, _))| Some([at, step.same_node_as?]));
    let sharing: Vec<usize> = pairs.flatten().collect();
    if !sharing.contains(&own.position) {
        return None;
    }
    let is_done = |status| matches!(status, StepStatus::Succeeded | StepStatus::LeftOut);
    let is_last = sharing.iter().all(|at| {
        run.step(*at).is_some_and(|(_, progress)| match *at == own.position {
            true => progress.parts.iter().filter(|part| !is_done(part.status)).count() <= 1,
            false => is_done(progress.status),
        })
    });
    let approvals = run.iter().filter_map(|(step, _)| {
        step.approval().map(|it| it.timeout).or_else(|| step.link()?.timeout)
    });
    let keep = approvals.fold(FILES_KEPT_FOR, Duration::saturating_add);
    Some(SharedFiles { run: own.run, keep, is_last })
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
