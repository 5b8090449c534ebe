//! Runs that would wait for the slots of their nodes.
//!
//! The nodes of a changed job count as one pool, which it shares with the jobs that can run nowhere
//! else. So the estimate is the shortest wait: jobs with other nodes too may make it longer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Cause, Collision, Search};
use crate::collections::string_map::StringMap;
use crate::id::{JobName, NodeName};
use crate::model::job::{Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::planning::plan::edits::Plan;
use crate::planning::plan::runs::RUNS_MAX;
use crate::planning::plan::times::Timetable;
use crate::state::State;
use crate::time::Wall;

/// The most pools that are looked at.
const POOLS_MAX: usize = 4;

/// Nodes with their slots.
type Slots<'a> = BTreeMap<&'a NodeName, u32>;

/// Nodes that all have `max-runs`.
pub(super) struct Pool<'a> {
    /// A changed job that runs on them.
    named_by: JobName,
    slots: u32,
    /// The jobs that run only there, each with the number of its nodes.
    pub(super) jobs: BTreeMap<&'a JobName, usize>,
}

/// Finds the nodes of jobs, once for each team and set of tags.
struct NodesOf<'a> {
    state: &'a State,
    known: BTreeMap<(Option<&'a str>, &'a StringMap), Option<Slots<'a>>>,
}

impl<'a> NodesOf<'a> {
    /// Returns the nodes of a job; `None` if it has none, or one without a limit.
    fn get(&mut self, spec: &'a JobSpec) -> Option<&Slots<'a>> {
        let state = self.state;
        let key = (state.teams().owner_of(spec.name.as_str()), &spec.tags);
        let find = || {
            let nodes = state.nodes_for(spec).map(|node| &*node.profile);
            nodes.map(|node| Some((&node.name, node.max_runs?))).collect()
        };
        let nodes = self.known.entry(key).or_insert_with(find).as_ref();
        nodes.filter(|nodes| !nodes.is_empty() && !spec.is_workflow())
    }
}

/// Returns the pools in which these jobs run after a change.
pub(super) fn pools<'a>(plan: &'a Plan, changed: &[JobName]) -> Vec<Pool<'a>> {
    let (state, mut seen, mut pools) = (&plan.after, BTreeSet::new(), Vec::new());
    let mut nodes_of = NodesOf { state, known: BTreeMap::new() };
    let changed = changed.iter().filter(|_| state.has_limited_nodes());
    for job in changed.filter_map(|name| state.job(name)) {
        let Some(nodes) = nodes_of.get(&job.spec).cloned() else { continue };
        if pools.len() >= POOLS_MAX || !seen.insert(nodes.clone()) {
            continue;
        }
        let replaced = plan.edits.iter().filter_map(|edit| edit.before.job());
        let jobs = replaced.chain(state.jobs().map(|job| &job.spec)).filter_map(|spec| {
            let own = nodes_of.get(spec)?;
            own.keys().all(|name| nodes.contains_key(name)).then_some((&spec.name, own.len()))
        });
        let (jobs, named_by) = (jobs.collect(), job.spec.name.clone());
        let slots = nodes.values().fold(0, |sum: u32, slots| sum.saturating_add(*slots));
        pools.push(Pool { named_by, slots, jobs });
    }
    pools
}

impl Search<'_> {
    pub(super) fn slots(&self) -> Vec<Collision> {
        let changed: Vec<JobName> = self.runs.iter().map(|runs| runs.job.clone()).collect();
        let pools = pools(self.plan, &changed);
        let share = (RUNS_MAX / 4, pools.iter().map(|pool| pool.jobs.len()).sum());
        pools.into_iter().filter_map(|pool| self.waits_in(&pool, share)).collect()
    }

    fn waits_in(&self, pool: &Pool<'_>, share: (usize, usize)) -> Option<Collision> {
        let Plan { before, after, now, .. } = self.plan;
        let own = &after.job(&pool.named_by)?.spec;
        let names: BTreeSet<&NodeName> = after.nodes_for(own).map(|it| &it.profile.name).collect();
        let [old, new] = [before, after].map(|state| {
            let mut table = Timetable::new(state, self.usual, (*now, self.until), share);
            let mut nodes_of = NodesOf { state, known: BTreeMap::new() };
            let jobs = pool.jobs.keys().filter_map(|name| state.job(name)).filter(|job| {
                nodes_of.get(&job.spec).is_some_and(|it| it.keys().all(|it| names.contains(it)))
            });
            jobs.map(|job| (&**job, table.of(&job.spec.name))).collect::<Vec<_>>()
        });
        let until = old.iter().chain(&new).map(|(_, times)| times.until).min()?;
        let needs = |job: &Job| {
            let nodes = pool.jobs.get(&job.spec.name).copied().unwrap_or(1);
            let nodes = node_count(&job.spec.tags).map_or(nodes, |count| count.min(nodes));
            job.spec.slots().saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX))
        };
        let [old, new] = [old, new].map(|jobs| {
            let mut waits = self.waits(&jobs, (pool.slots, needs), until);
            // A job that is too large for its nodes gets a warning of its own.
            waits.retain(|(_, wait)| *wait < Duration::MAX);
            waits
        });
        let longest = |waits: &[(Wall, Duration)]| waits.iter().map(|(_, it)| *it).max();
        let is_worse = new.len() > old.len() || longest(&new) > longest(&old);
        let cause = Cause::Slots { max: pool.slots, longest: longest(&new)?, until };
        let (name, at) = (pool.named_by.to_string(), new.first()?.0);
        is_worse.then_some(Collision { name, at, count: new.len(), cause })
    }
}
