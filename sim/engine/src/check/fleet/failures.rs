//! A job is paused after as many failures in a row as it asks for, and not before. A node is
//! avoided if three jobs in a row fail to start on it, and not for other failures. The jobs of one
//! team do not get a shared node avoided for others.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::change::Change;
use cronclave_core::id::{JobName, NodeName};
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::nodes::KnownNode;
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::{Entry, Fleet, NO_PROGRAM, NOTICED_MAX, is_for_one_node};
use crate::check::terms::{owner, owner_of_node};
use crate::check::violations::Judge;

/// The number of different jobs that show a node to be broken.
const JOBS: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Failures {
    streaks: BTreeMap<JobName, Streak>,
    /// The teams that have had executions on each node; `None` for no team, or a changed one.
    users: BTreeMap<NodeName, BTreeSet<Option<String>>>,
    /// The jobs that have failed to start on each node in a row, and when they became enough.
    pub(super) failed_starts: BTreeMap<NodeName, (BTreeSet<JobName>, Mono)>,
}

/// The number of a job's last runs that have failed.
#[derive(Clone, Copy, Debug, Default)]
struct Streak {
    /// Those whose process has failed.
    least: u32,
    /// Those that have not clearly succeeded.
    most: u32,
}

impl Fleet {
    pub(super) fn check_failures(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        self.count_failed_starts(judge, entry);
        let (before, state) = (entry.before, entry.applied.state);
        let mut longest: BTreeMap<&JobName, u32> = BTreeMap::new();
        for change in entry.applied.changes {
            if let Change::Rename { from, to } = change
                && let Some(streak) = self.failures.streaks.remove(from)
            {
                self.failures.streaks.insert(to.clone(), streak);
            }
        }
        let asks =
            |job| before.job(job).is_some_and(|it| it.spec.rules().pause_after_failures.is_some());
        for execution in entry.ended.iter().filter(|it| asks(&it.job) && it.course.step.is_none()) {
            let streak = self.failures.streaks.entry(execution.job.clone()).or_default();
            *streak = match plain_outcome(entry, execution) {
                Some(Outcome::Succeeded) => Streak::default(),
                Some(_) => Streak { least: streak.least + 1, most: streak.most + 1 },
                None => Streak { least: 0, most: streak.most + 1 },
            };
            // A change that skips a job may also pause it.
            if (execution.outcome, &execution.node) == (Outcome::Skipped, &None) {
                continue;
            }
            let longest = longest.entry(&execution.job).or_default();
            *longest = streak.most.max(*longest);
        }
        for (name, streak) in &mut self.failures.streaks {
            let job = state.job(name).filter(|job| {
                before.job(name).is_some_and(|earlier| earlier.revision == job.revision)
            });
            let asked = job.and_then(|job| job.spec.rules().pause_after_failures);
            let Some(asked) = asked.filter(|_| !is_paused(before, name)) else {
                streak.least = 0;
                continue;
            };
            let Some(&longest) = longest.get(name) else { continue };
            let (is_paused, least) = (is_paused(state, name), streak.least);
            let holds = if is_paused { longest >= asked } else { least < asked };
            self.count.check(judge, holds, || match is_paused {
                true => format!("{name} is paused after {longest} failures in a row, not {asked}"),
                false => format!("{name} is not paused after {least} failures in a row"),
            });
        }
    }

    fn count_failed_starts(&mut self, judge: &mut Judge, entry: &Entry<'_>) {
        let (before, state) = (entry.before, entry.applied.state);
        for (execution, node) in entry.started.iter().filter_map(|it| Some((it, it.node.as_ref()?)))
        {
            let team = owner(state.teams(), execution.job.as_str()).map(str::to_owned);
            self.failures.users.entry(node.name.clone()).or_default().insert(team);
        }
        if before.teams() != state.teams()
            || entry.applied.changes.iter().any(|it| matches!(it, Change::Rename { .. }))
        {
            self.failures.users.values_mut().for_each(|users| users.extend([None]));
        }
        let failed = &mut self.failures.failed_starts;
        for execution in entry.ended.iter().filter(|_| self.calm.is_some()) {
            let Some(node) = &execution.node else { continue };
            if execution.reason != NO_PROGRAM || execution.course.cancelled.is_some() {
                failed.remove(&node.name);
                continue;
            }
            let (jobs, since) = failed.entry(node.name.clone()).or_default();
            // It takes more jobs if some of them have the same team, and others do not.
            let team = |job: &JobName| owner(state.teams(), job.as_str());
            jobs.retain(|it| team(it) == team(&execution.job));
            if jobs.len() < JOBS && jobs.insert(execution.job.clone()) {
                *since = judge.at;
            }
        }
        for node in state.known_nodes() {
            let (name, Some(avoided)) = (&node.profile.name, &node.avoided) else { continue };
            failed.remove(name);
            if before.known_node(name).is_some_and(|earlier| earlier.avoided.is_none()) {
                let users = self
                    .failures
                    .users
                    .get(name)
                    .filter(|it| !it.contains(&None) && it.len() < JOBS);
                let is_shared = owner_of_node(state.teams(), name.as_str()).is_none()
                    && state.level() >= Level(10);
                self.count.check(
                    judge,
                    !(is_shared && avoided.teams.is_empty() && users.is_some()),
                    || {
                        format!(
                            "{name} is avoided for everybody, though only {users:?} have used it"
                        )
                    },
                );
                let has_cause = avoided.reason == NO_PROGRAM || avoided.reason.contains("max-runs");
                self.count.check(judge, has_cause, || {
                    format!("{name} is avoided, though jobs start on it: {}", avoided.reason)
                });
            }
        }
    }

    /// Checks that a node on which enough jobs have failed to start is avoided soon.
    pub(super) fn check_avoided(&mut self, judge: &mut Judge) {
        for (name, (jobs, since)) in &self.failures.failed_starts {
            let is_in_time = jobs.len() < JOBS || judge.at <= *since + NOTICED_MAX;
            self.count.check(judge, is_in_time, || {
                format!("{name} is not avoided, though {jobs:?} have failed to start on it")
            });
        }
    }
}

/// Returns whether other nodes come first for a job.
pub(super) fn is_avoided(state: &State, node: &KnownNode, job: &JobName) -> bool {
    let team = owner(state.teams(), job.as_str()).unwrap_or_default();
    node.avoided.as_ref().is_some_and(|it| it.teams.is_empty() || it.teams.contains(team))
}

fn is_paused(state: &State, job: &JobName) -> bool {
    state.pauses().get(&Scope::Job(job.clone())).is_some()
}

/// Returns success or failure if `execution` has clearly ended its run so, and nothing was lost.
fn plain_outcome(entry: &Entry<'_>, execution: &Execution) -> Option<Outcome> {
    let state = entry.applied.state;
    let job = state.job(&execution.job)?;
    let is_plain = job.created == execution.job_created
        && job.last_group.is_some_and(|run| {
            run.failed == 0
                || (run.succeeded + run.failed == 1
                    && is_for_one_node(job)
                    && job.revision == execution.revision)
        })
        && execution.node.is_some()
        && execution.backfill().is_none()
        && job.last_group.is_some_and(|run| run.id == execution.group)
        && execution.course.recovery.is_none()
        && entry.before.open_execution(execution.id).is_some()
        && state.open_of(job).all(|other| other.group != execution.group);
    Some(execution.outcome)
        .filter(|it| is_plain && matches!(it, Outcome::Succeeded | Outcome::Failed))
}
