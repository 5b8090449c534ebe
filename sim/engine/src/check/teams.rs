//! The checker `teams`: what teams that share a cluster expect of it.
//!
//! - A member changes nothing of another team, and gives nobody more rights than it has.
//! - A job runs on its team's nodes, without the rights of the node, and with no other team's
//!   secret.
//! - A member lets a job follow one of another team only if that is shared with it.
//! - A member neither ends nor changes a pause or a drain that the cluster's admin has set, and
//!   forces no run through such a pause.
//! - No team exceeds its quotas of runs, or is shown to use more of them than it does.
//! - Teams take turns at a limit that they share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeName};
use cronclave_core::jobs::definitions::{Definition, Edit, Item};
use cronclave_core::jobs::execution::Execution;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::nodes::Drain;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::teams::{Team, Teams};
use cronclave_core::state::State;
use cronclave_core::state::command::{ClusterRule, Command, Stamped};
use cronclave_core::state::level::Level;
use cronclave_core::state::pauses::Pause;
use cronclave_core::time::Wall;

use crate::check::clients::transactions::{differences, is_reattached, is_relinked};
use crate::check::exemptions::Exemption;
use crate::check::model::actual::Actual;
use crate::check::model::executions::ExpectedExecution;
use crate::check::model::run_lifecycle::Blocker;
use crate::check::model::state::Model;
use crate::check::placements::Placements;
use crate::check::terms::{
    covers, is_for, is_planned_skip, is_under, owner, owner_of_node, owns, reaches, team_of,
};
use crate::check::violations::{Count, Judge, Verdict};

/// How often another team may get a shared limit while a run waits for it. The leader may have
/// decided once before it knew of that run.
const TURNS_MAX: u32 = 2;

/// Returns whether a pause stops a job, or one of its steps.
pub(crate) fn stops_part_of(state: &State, pause: &Scope, spec: &JobSpec) -> bool {
    let stops = |it: &JobSpec| covers(state.teams(), pause, it);
    stops(spec) || spec.tasks().any(|(_, it)| stops(&it))
}

/// Returns the runs and steps of a team that are in progress.
fn runs_of(model: &Model, team: &Team) -> BTreeSet<ExecutionId> {
    let begun = model.executions.open_rows().filter(|it| it.node.is_some() || it.attempt > 1);
    let found = model.actual.after.found().filter_map(|it| model.executions.get(it.id));
    begun.chain(found).filter(|it| owns(team, it.job.as_str())).map(|it| it.group).collect()
}

#[derive(Debug)]
pub(crate) struct TeamRules {
    count: Count,
    placements: Placements,
    /// The pauses and the drains as the cluster's admin has set them.
    pauses: BTreeMap<Scope, Pause>,
    drains: BTreeMap<NodeName, Drain>,
    /// The teams from each entry on that has changed them.
    versions: Vec<(LogIndex, Teams)>,
    /// The number of runs that have begun, by team and minute.
    starts: BTreeMap<(String, i64), u32>,
    /// For a team that waits for a limit: how often each other team has got it since.
    overtaken: BTreeMap<(String, String), BTreeMap<String, u32>>,
}

impl TeamRules {
    pub(crate) fn new() -> Self {
        let (first, starts, overtaken, placements, pauses, drains) = Default::default();
        Self {
            count: Count::new("teams"),
            versions: vec![first],
            starts,
            overtaken,
            placements,
            pauses,
            drains,
        }
    }

    /// A log entry was applied. `has_node` says whether a node is free for an execution.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        (index, entry): (LogIndex, &Stamped),
        model: &Model,
        has_node: impl Fn(&ExpectedExecution) -> bool,
    ) {
        let (teams, Actual { before, records, .. }) = (&model.rules.teams, &*model.actual);
        self.placements.on_entry(judge, &mut self.count, entry, &model.actual);
        if before.teams() != teams {
            self.versions.push((index, teams.clone()));
            self.starts.retain(|(team, _), _| teams.get(team).is_some());
        }
        let minute = model.last_stamp.as_secs() / 60;
        // A clock that is set back gets to minutes again, whose starts may count again, or not.
        if minute != before.last_stamp().as_secs() / 60 {
            self.starts.retain(|(team, at), starts| {
                let then = Wall::from_secs(*at * 60);
                *starts = before.usage(team, then).runs_this_minute.min(*starts);
                *starts > 0
            });
        }
        if teams.is_empty() {
            return;
        }
        let by = entry.by.as_ref().filter(|by| by.credential.is_some());
        let token = by.and_then(|by| before.access().tokens.get(&by.name));
        if let Some((team, _)) = token.and_then(|token| token.role.split_once(':')) {
            self.check_member(judge, &model.actual, team);
        }
        self.check_locks(
            judge,
            entry,
            &model.actual,
            token.is_some_and(|it| it.role.contains(':')),
        );
        for execution in records.values().filter(|it| it.id == it.group && it.outcome.is_open()) {
            let had_node = before.open_execution(execution.id).is_some_and(|it| it.node.is_some());
            if execution.node.is_some() && !had_node {
                self.check_quotas(judge, model, execution);
                self.check_turns(judge, model, execution, &has_node);
            }
        }
        self.check_usage(judge, model);
    }

    /// Checks that a team is not shown to use more of its quotas than it does. Its runs would wait
    /// without need.
    fn check_usage(&mut self, judge: &mut Judge, model: &Model) {
        for (name, team) in model.rules.teams.iter() {
            let (now, runs) = (model.last_stamp, runs_of(model, team));
            let starts = self.starts.entry((name.to_owned(), now.as_secs() / 60)).or_default();
            let shown = model.actual.after.usage(name, now);
            // Below level 11, the rerun of a workflow counts if its job has no steps any more.
            if shown.runs_this_minute > *starts
                && Exemption::OlderLevel.allows(model.level < Level(11))
            {
                *starts = shown.runs_this_minute;
            }
            let holds = shown.runs as usize <= runs.len() && shown.runs_this_minute <= *starts;
            self.count.check(judge, holds, || {
                format!("{name} has the runs {runs:?} and {starts} starts, but is shown {shown:?}")
            });
        }
    }

    /// Checks that the pauses and drains of the cluster's admin outlast the write of a member.
    fn check_locks(
        &mut self,
        judge: &mut Judge,
        entry: &Stamped,
        actual: &Actual,
        is_member: bool,
    ) {
        let Actual { before, after, changes, .. } = actual;
        let drain = |it: &State, node: &NodeName| it.known_node(node)?.drain.clone();
        self.pauses.retain(|scope, it| before.pauses().get(scope) == Some(it));
        self.drains.retain(|node, it| drain(before, node).as_ref() == Some(it));
        // The checker `rename` follows a pause to its new name.
        if is_member && !changes.iter().any(|it| matches!(it, Change::Rename { .. })) {
            let ends_itself = |job: &JobName| before.job(job).is_some_and(|it| it.spec.ephemeral);
            let is_lasting = |scope: &Scope| !matches!(scope, Scope::Job(job) if ends_itself(job));
            let pause = self
                .pauses
                .values()
                .find(|it| after.pauses().get(&it.scope) != Some(it) && is_lasting(&it.scope));
            let node =
                self.drains.iter().find(|(node, it)| drain(after, node).as_ref() != Some(it));
            self.count.check(judge, pause.is_none() && node.is_none(), || {
                format!("a member has changed what the admin has set: {pause:?}, {node:?}")
            });
            let new = actual.records.values().filter(|it| before.open_execution(it.id).is_none());
            let forced = new.filter(|it| it.course.is_forced && it.outcome.is_open());
            for job in forced.filter_map(|it| before.job(&it.job)) {
                let pause = self.pauses.keys().find(|it| stops_part_of(before, it, &job.spec));
                self.count.check(judge, pause.is_none(), || {
                    format!("a member has forced {} through the pause {pause:?}", job.spec.name)
                });
            }
        } else if entry.by.iter().all(|by| by.credential.is_none()) && before.level() >= Level(10) {
            if let Command::Rule(
                ClusterRule::Pause { scope, .. } | ClusterRule::PauseUntil { scope, .. },
            ) = &entry.command
            {
                let set =
                    after.pauses().get(scope).filter(|it| before.pauses().get(scope) != Some(it));
                self.pauses.extend(set.map(|it| (scope.clone(), it.clone())));
            } else if let Command::Node(node, _) = &entry.command
                && drain(before, node) != drain(after, node)
            {
                self.drains.extend(drain(after, node).map(|it| (node.clone(), it)));
            }
        }
    }

    /// Checks that the write of a member of `team` has changed only tokens of that team.
    fn check_tokens_of_member(&mut self, judge: &mut Judge, actual: &Actual, team: &str) {
        let Actual { before, after, .. } = actual;
        let (old, new) = (&before.access().tokens, &after.access().tokens);
        for (name, token) in old.iter().chain(new).filter(|(it, _)| old.get(*it) != new.get(*it)) {
            let may = [name.split_once('/'), token.role.split_once(':')]
                .iter()
                .all(|it| it.is_some_and(|it| it.0 == team));
            self.count.check(judge, may, || format!("{team} has changed {name}: {}", token.role));
        }
    }

    /// Checks what the write of a member of `team` has done.
    fn check_member(&mut self, judge: &mut Judge, actual: &Actual, team: &str) {
        let Actual { before, after, .. } = actual;
        let is_own = |name: &str| owner(before.teams(), name) == Some(team);
        let parents = |it: &Item| it.job().map(|it| it.rules().parents.clone()).unwrap_or_default();
        for edit @ Edit { before: old, after: new, .. } in &differences(before, after) {
            let (key, had, has) = (new.key(), parents(old), parents(new));
            // The job of another team follows a rename, the loss or the return of its parent.
            let has_lost = had.iter().any(|it| is_own(it.as_str()) && !has.contains(it));
            let is_back =
                is_reattached(edit) && has.iter().all(|it| had.contains(it) || is_own(it.as_str()));
            let may = if let Definition::Pause(Scope::Job(job), _) = &new.definition {
                is_own(job.as_str())
            } else if let Definition::Pause(Scope::Team(paused), _) = &new.definition {
                paused == team
            } else {
                is_own(&key.name) && !matches!(new.definition, Definition::Team(..))
            };
            let may = may
                || Exemption::ChildDetached.allows(has_lost)
                || Exemption::ChildReattached.allows(is_back)
                || Exemption::StepsFollowRename.allows(is_relinked(edit, &actual.changes));
            self.count.check(judge, may, || format!("{team} has changed {key}"));
            for parent in has.iter().filter(|it| !had.contains(it) && !is_own(it.as_str())) {
                let mut teams =
                    after.job(parent).into_iter().flat_map(|it| &it.spec.rules().shared_with);
                self.count
                    .check(judge, teams.any(|it| it == team), || format!("{key} follows {parent}"));
            }
        }
        self.check_tokens_of_member(judge, actual, team);
        let is_child = |job: &JobName| {
            [before, after].iter().filter_map(|it| it.job(job)).any(|it| it.spec.is_child())
        };
        // A run that has called a job before the team got it goes on when the called run ends.
        // The runs of a deleted job end without a record.
        let ended = before.open().filter(|it| after.open_execution(it.id).is_none());
        let own = actual.records.values().chain(ended).filter(|it| is_own(it.job.as_str()));
        let above = |it: &&Arc<Execution>| before.open_execution(it.caller()?.run);
        let callers = Vec::from_iter(
            own.flat_map(|it| std::iter::successors(Some(it), above)).map(|it| &it.job),
        );
        // So does a cancel reach the run that the team's job has called before.
        let is_called = |execution: &Arc<Execution>| {
            let first =
                before.open_execution(execution.run()).or(before.open_execution(execution.id));
            std::iter::successors(first, above).any(|it| is_own(it.job.as_str()))
        };
        // A rerun of several jobs goes on to the next one.
        let is_next =
            |execution: &Execution| {
                before.backfill_of(&execution.job).is_some()
                    && execution.course.request.as_ref().is_some_and(|it| {
                        it.rerun.is_some_and(|id| Some(id.claim) <= before.applied())
                    })
            };
        // The steps of an active run follow the rename of the job that they call or wait for.
        let follows_rename = |execution: &Execution| {
            let steps = before.workflow_run(execution.id).map(|it| &it.definition);
            execution.outcome.is_open()
                && actual.changes.iter().any(|change| {
                    matches!(change, Change::Rename { from, to }
                        if steps.is_some_and(|it| it.relinked(from, to).is_some()))
                })
        };
        let others = actual.records.values().filter(|it| !is_own(it.job.as_str()));
        let foreign = others.filter(|it| !spares_other_children(before, it)).find(|it| {
            !(Exemption::ChildOfOtherTeam.allows(is_child(&it.job))
                || Exemption::CalledInOtherTeam.allows(callers.contains(&&it.job) || is_called(it))
                || Exemption::StepsFollowRename.allows(follows_rename(it))
                || Exemption::RerunGoesOn.allows(is_next(it) || is_planned_skip(before, it)))
        });
        self.count.check(judge, foreign.is_none(), || format!("{team} has caused {foreign:?}"));
        let forgets = |it: &&Change| matches!(it, Change::Forget(job) if !is_own(job.as_str()));
        let lost = actual.changes.iter().find(forgets);
        self.count.check(judge, lost.is_none(), || format!("{team} has caused {lost:?}"));
    }

    /// Checks the quotas of a team after the run or step of `execution` has got its nodes.
    fn check_quotas(&mut self, judge: &mut Judge, model: &Model, execution: &Execution) {
        let Some((name, team)) = team_of(&model.rules.teams, execution.job.as_str()) else {
            return;
        };
        let runs = runs_of(model, team);
        let starts = self.starts.entry((name.to_owned(), model.last_stamp.as_secs() / 60));
        let (starts, quotas) = (*starts.and_modify(|it| *it += 1).or_insert(1), team.quotas);
        let is_within = quotas.runs.is_none_or(|most| runs.len() <= most as usize)
            && quotas.runs_per_minute.is_none_or(|most| starts <= most);
        self.count.check(judge, is_within, || {
            let id = execution.id;
            format!("{id} is run {starts} of {name} in its minute, beside {runs:?}: {quotas:?}")
        });
    }

    /// Checks that no team gets a limit again and again while another one waits for nothing else.
    fn check_turns(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        execution: &Execution,
        has_node: impl Fn(&ExpectedExecution) -> bool,
    ) {
        let teams = &model.rules.teams;
        let Some(served) = owner(teams, execution.job.as_str()) else { return };
        let limits = model.rules.limits.iter();
        let waiting = model.executions.all_waiting().filter_map(|expected| {
            let (spec, team) = (model.spec_of(expected)?, owner(teams, expected.job.as_str())?);
            let mut own = limits.clone().filter(|(label, _)| is_under(teams, spec, label));
            let (label, _) = own.next().filter(|(_, it)| it.max == 1 && own.next().is_none())?;
            let is_free =
                team != served && !model.has_quota(&expected.job) && expected.attempt == 1;
            (is_free && model.blocker_of(expected) == Some(Blocker::Limited) && has_node(expected))
                .then(|| (team.to_owned(), label.clone()))
        });
        let waiting: BTreeSet<(String, String)> = waiting.collect();
        self.overtaken.retain(|key, _| waiting.contains(key));
        for key @ (team, label) in &waiting {
            if model.rules.limits[label].runs.contains(&execution.id) && !execution.course.is_forced
            {
                let times = self.overtaken.entry(key.clone()).or_default().entry(served.to_owned());
                let times = *times.and_modify(|it| *it += 1).or_insert(1);
                self.count.check(judge, times <= TURNS_MAX, || {
                    format!("{served} has got the limit {label} {times} times while {team} waits")
                });
            }
        }
    }

    /// A process has got these instructions on `node`. They have to be right for the teams at some
    /// time since its claim.
    pub(crate) fn on_launch(&mut self, judge: &mut Judge, spec: &LaunchSpec, node: &str) {
        let is_right = |(_, teams): &(LogIndex, Teams)| {
            let is_confined = team_of(teams, spec.job.as_str()).is_none_or(|(_, team)| {
                let wanted = (owner_of_node(teams, node).is_none(), &team.account);
                spec.confinement.as_ref().is_some_and(|it| (it.is_shared, &it.account) == wanted)
            });
            is_confined
                && is_for(teams, node, &spec.job)
                && spec.secrets.keys().all(|name| reaches(teams, name, &spec.job))
        };
        let claimed = self.versions.partition_point(|(from, _)| *from <= spec.execution.claim);
        if self.versions.len() > 1 {
            self.count.check(judge, self.versions[claimed - 1..].iter().any(is_right), || {
                let (job, secrets) = (&spec.job, spec.secrets.keys());
                format!("{job} runs on {node} with {:?} and {secrets:?}", spec.confinement)
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether an active rerun has noted a child that it spares, which no client can see.
fn spares_other_children(before: &State, execution: &Execution) -> bool {
    let spared = |it: &Execution| {
        let own = it.course.request.iter().flat_map(|it| &it.spared);
        Vec::from_iter(own.chain(it.course.lineage.iter().flat_map(|it| &it.spared)).cloned())
    };
    let old = before.open_execution(execution.id);
    old.is_some_and(|old| old.outcome == execution.outcome && spared(old) != spared(execution))
}
