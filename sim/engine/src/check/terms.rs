//! The terms of the manual, such as the team or the pause of a job.
//!
//! Checkers read the records that users can read: jobs, executions, pauses, teams and nodes. What
//! follows from these records they compute here. If they asked the product, a wrong answer would
//! excuse the run that it has caused. A test lists the product's functions that checkers may call
//! only to compare their results.

use std::collections::BTreeSet;

use cronclave_core::history::audit_entry::Author;
use cronclave_core::id::{ExecutionId, JobName, NodeName};
use cronclave_core::jobs::access::{Access, Credential, Rank, Role};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::job::{Concurrency, JobSpec};
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::teams::{Team, Teams};
use cronclave_core::jobs::wildcard::matches;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::state::pauses::Pause;
use cronclave_core::time::Wall;

/// Returns whether the schedule of a job is an interval, which counts from when it was saved.
pub(crate) fn has_interval(spec: &JobSpec) -> bool {
    spec.schedule.contains("@every") && !spec.schedule.contains(" from ")
}

/// Returns whether a record is the skip of a run that a rerun had planned in the state `before`.
/// Such a record does not name its rerun.
pub(crate) fn is_planned_skip(before: &State, execution: &Execution) -> bool {
    let rerun = before.backfill_of(&execution.job).and_then(|it| it.rerun.as_ref());
    execution.outcome == Outcome::Skipped
        && rerun.is_some_and(|it| it.runs.contains_key(&execution.time()))
}

/// Returns the team of a job or setting, with its name.
pub(crate) fn team_of<'a>(teams: &'a Teams, name: &str) -> Option<(&'a str, &'a Team)> {
    let mut all = teams.iter().map(|(name, team)| (name, &**team));
    all.find(|(_, team)| owns(team, name))
}

/// Returns whether the name of a job or setting belongs to a team.
pub(crate) fn owns(team: &Team, name: &str) -> bool {
    team.prefixes.iter().any(|prefix| name.starts_with(prefix))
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

/// Returns whether a node cannot enforce leases, and a job has one or may get that of a caller.
pub(crate) fn may_lack_lease(state: &State, node: &KnownNode, spec: &JobSpec) -> bool {
    let is_called = || {
        let mut links = state.jobs().flat_map(|it| it.spec.rules().steps.links());
        let mut runs = state.open().filter(|it| it.job == spec.name);
        links.any(|it| it.job == spec.name) || runs.any(|it| it.caller().is_some())
    };
    node.profile.restrictions.as_ref().is_some_and(|it| it.cannot_enforce_leases)
        && (spec.rules().lease.is_some() || is_called())
}

/// Returns whether the leader may skip a node because of the lease or the executor of a job or
/// step. A confined job can use Docker only where `allow-confined` has it.
pub(crate) fn may_be_passed_over(state: &State, node: &KnownNode, spec: &JobSpec) -> bool {
    let restrictions = node.profile.restrictions.as_ref();
    let refuses_container = spec.executor == "docker"
        && is_confined(state, spec)
        && restrictions.is_some_and(|it| !it.confined.contains(&spec.executor));
    refuses_container || may_lack_lease(state, node, spec)
}

/// Returns whether a deleted job has left an execution with a lease, for which the new runs of the
/// job with its name have to wait.
pub(crate) fn awaits_deleted(state: &State, name: &JobName) -> bool {
    let job = state.job(name).filter(|_| state.level() >= Level::SURVIVORS);
    job.is_some_and(|job| {
        let mut left = state.live().filter(|it| it.job == *name && it.job_created != job.created);
        left.any(|it| {
            it.course.lease.is_some()
                && (job.spec.concurrency != Concurrency::Allow || it.caller().is_some())
        })
    })
}

/// Returns whether an open execution is such a run.
pub(crate) fn waits_for_deleted(state: &State, id: ExecutionId) -> bool {
    state.open_execution(id).is_some_and(|it| {
        !it.course.is_forced && it.course.step.is_none() && awaits_deleted(state, &it.job)
    })
}

/// Returns whether a lost execution still runs that an ended run of this job has called.
pub(crate) fn has_found_call(state: &State, job: &JobName) -> bool {
    state.job(job).is_some_and(|job| state.callers_of_found(job).next().is_some())
}

/// Returns whether a run that has not begun waits for such an execution, also of its own rounds,
/// or whether what a later run has called does.
pub(crate) fn waits_for_found_call(state: &State, id: ExecutionId) -> bool {
    if state.open_execution(id).is_some_and(|it| state.found_earlier_call(it).is_some()) {
        return true;
    }
    let run = state.open_execution(id).filter(|it| it.begins_run() && !it.course.is_forced);
    run.is_some_and(|run| {
        state.job(&run.job).is_some_and(|job| job.spec.concurrency != Concurrency::Allow)
            && (has_found_call(state, &run.job) || state.found_call(id).is_some())
    })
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

/// Returns the labels of a job: each key of its metadata, alone and with its value.
pub(crate) fn labels(spec: &JobSpec) -> impl Iterator<Item = String> {
    spec.metadata.iter().flat_map(|(key, value)| [key.to_owned(), format!("{key}={value}")])
}

/// Returns whether a pause with this scope applies to a job.
pub(crate) fn covers(teams: &Teams, scope: &Scope, spec: &JobSpec) -> bool {
    match scope {
        Scope::Cluster => true,
        Scope::Label(label) => has_label(spec, label),
        Scope::Job(name) => *name == spec.name,
        Scope::Team(team) => owner(teams, spec.name.as_str()) == Some(team),
    }
}

/// Returns the pauses that apply to a job.
pub(crate) fn pauses_of<'a>(state: &'a State, spec: &JobSpec) -> impl Iterator<Item = &'a Pause> {
    state.pauses().open().filter(|pause| covers(state.teams(), &pause.scope, spec))
}

/// Returns whether a pause applies to a job.
pub(crate) fn is_paused(state: &State, spec: &JobSpec) -> bool {
    pauses_of(state, spec).next().is_some()
}

/// Returns whether a job has to run without the rights of its node.
pub(crate) fn is_confined(state: &State, spec: &JobSpec) -> bool {
    spec.rules().confined || owner(state.teams(), spec.name.as_str()).is_some()
}

/// Returns whether a node was ever expelled. It may have joined again since.
pub(crate) fn was_expelled(state: &State, node: &NodeName) -> bool {
    state.access().expelled.contains_key(node)
}

/// Returns the parents of a job.
pub(crate) fn parents_of<'a>(state: &'a State, job: &JobName) -> &'a [JobName] {
    state.job(job).map_or(&[], |job| &job.spec.rules().parents)
}

/// Returns the children of a job. It reads all jobs.
pub(crate) fn children_of<'a>(
    state: &'a State,
    job: &JobName,
) -> impl Iterator<Item = &'a JobName> {
    let all = state.jobs().map(|it| &it.spec);
    all.filter(|it| it.rules().parents.contains(job)).map(|it| &it.name)
}

/// Returns `job` and all jobs that `next` leads to from there.
pub(crate) fn reached<'a, I: IntoIterator<Item = &'a JobName>>(
    job: &'a JobName,
    next: impl Fn(&'a JobName) -> I,
) -> BTreeSet<&'a JobName> {
    let (mut found, mut open) = (BTreeSet::new(), vec![job]);
    while let Some(job) = open.pop() {
        if found.insert(job) {
            open.extend(next(job));
        }
    }
    found
}

/// Returns the root jobs from which a job descends. A job without parents is its own.
pub(crate) fn roots_of<'a>(state: &'a State, job: &'a JobName) -> Vec<&'a JobName> {
    let all = reached(job, |job| parents_of(state, job));
    all.into_iter().filter(|job| parents_of(state, job).is_empty()).collect()
}

/// Returns the role of a client, unless its credential is not valid at `now`.
pub(crate) fn role_of(access: &Access, by: &Author, now: Wall) -> Option<Role> {
    let Some(shown) = by.credential else { return Some(Role::whole(Rank::Admin)) };
    if shown == Credential::NoToken {
        return access.tokens.is_empty().then(|| Role::whole(Rank::Admin));
    }
    let token = access.tokens.get(&by.name)?;
    let is_valid =
        shown == Credential::of(&token.hash) && token.expires.is_none_or(|end| now < end);
    if is_valid { access.role(&token.role) } else { None }
}

/// Returns the rank of a role in the team that owns the name of a job or setting.
pub(crate) fn rank_in_team(role: &Role, name: &str) -> Option<Rank> {
    let mut teams = role.teams.iter();
    teams.find(|it| it.prefixes.iter().any(|prefix| name.starts_with(prefix))).map(|it| it.rank)
}

/// Returns the rank of a role for a job, if the role applies to it.
pub(crate) fn rank_for(role: &Role, spec: &JobSpec) -> Option<Rank> {
    if !role.teams.is_empty() {
        return rank_in_team(role, spec.name.as_str());
    }
    let has_name = role.jobs.iter().any(|it| matches(it, spec.name.as_str()));
    let is_labelled = role.labels.iter().any(|it| has_label(spec, it));
    let applies = (role.jobs.is_empty() || has_name) && (role.labels.is_empty() || is_labelled);
    applies.then_some(role.rank)
}

/// Returns whether the quota of a team allows `more` jobs.
pub(crate) fn has_room(state: &State, team: &Team, more: i64) -> bool {
    let own = state.jobs().filter(|job| owns(team, job.spec.name.as_str()));
    team.quotas.jobs.is_none_or(|most| own.count() as i64 + more <= most.into())
}
