//! The terms of the manual, such as the team of a job or the labels that it has.

use cronclave_core::id::JobName;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::teams::{Team, Teams};
use cronclave_core::jobs::wildcard::matches;

/// Returns the team of a job or setting, with its name.
pub(crate) fn team_of<'a>(teams: &'a Teams, name: &str) -> Option<(&'a str, &'a Team)> {
    let mut all = teams.iter().map(|(name, team)| (name, &**team));
    all.find(|(_, team)| team.prefixes.iter().any(|prefix| name.starts_with(prefix)))
}

/// Returns the name of the team of a job or setting.
pub(crate) fn owner<'a>(teams: &'a Teams, name: &str) -> Option<&'a str> {
    team_of(teams, name).map(|(name, _)| name)
}

/// Returns whether a limit, secret or notification rule can apply to a job.
pub(crate) fn reaches(teams: &Teams, setting: &str, job: &JobName) -> bool {
    owner(teams, setting).is_none_or(|team| owner(teams, job.as_str()) == Some(team))
}

/// Returns the name of the team of a node.
pub(crate) fn owner_of_node<'a>(teams: &'a Teams, node: &str) -> Option<&'a str> {
    teams.iter().find(|(_, it)| it.nodes.iter().any(|it| matches(it, node))).map(|(name, _)| name)
}

/// Returns whether a node may run a job. On a shared node, a team needs an account.
pub(crate) fn is_for(teams: &Teams, node: &str, job: &JobName) -> bool {
    match owner_of_node(teams, node) {
        None => team_of(teams, job.as_str()).is_none_or(|(_, team)| !team.account.is_empty()),
        team => team == owner(teams, job.as_str()),
    }
}

/// Returns whether a node would have to refuse a command: only root can use a team's account.
pub(crate) fn refuses(teams: &Teams, node: &KnownNode, job: &JobName) -> bool {
    node.profile.restrictions.as_ref().is_some_and(|it| it.is_unprivileged)
        && owner(teams, job.as_str()).is_some()
        && owner_of_node(teams, node.profile.name.as_str()).is_none()
}

/// Returns whether a job has this label: a key of its metadata, or a key with its value.
pub(crate) fn has_label(spec: &JobSpec, label: &str) -> bool {
    spec.metadata.iter().any(|(key, value)| match label.split_once('=') {
        Some((named, wanted)) => (key, value) == (named, wanted),
        None => key == label,
    })
}

/// Returns whether the limit of a label applies to a job or step.
pub(crate) fn is_under(teams: &Teams, spec: &JobSpec, label: &str) -> bool {
    has_label(spec, label) && reaches(teams, label, &spec.name)
}
