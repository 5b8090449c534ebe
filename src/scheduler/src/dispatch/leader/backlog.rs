//! Keeps an overload from growing: a node gets no new runs while it has too many that it has not
//! started.
//!
//! Their jobs simply stay due, which costs neither memory nor entries of the log. When the node has
//! room, those that have waited longest go first, and their misfire policies decide about the times
//! between. Each team has its own count on a node, so a flood of one does not stop the others.
//!
//! **Invariants**
//! - A job waits here only while each of its nodes is overloaded.
//! - Late runs leave three quarters of a node's backlog to the runs that are due now.
//!
//! **Left out on purpose**
//! - Runs by hand, retries, steps and child jobs. Each follows a request or a run that has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Leader, NodeView, Step, matching, pause_after_scan, wake_at};
use crate::collections::string_map::StringMap;
use crate::id::{JobName, NodeId};
use crate::model::execution::Execution;
use crate::model::job::{Job, JobSpec};
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::time::{Mono, Now, Wall};

/// Number of a team's executions that a node has not started, from which on it is overloaded. Jobs
/// with a priority above the default have twice as many.
pub const UNSTARTED_MAX: usize = 4_096;

/// Maximum number of due jobs to check in one step while a node is overloaded.
const LOOKS_MAX: usize = 4_096;

/// Time after which the jobs that had to wait are checked again, even if no node has got room.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// Why a run is about to be claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Due,
    Late,
}

impl Urgency {
    /// Returns the backlog from which on a node gets no such run of a job.
    fn bound(self, spec: &JobSpec) -> usize {
        let most = limit(Limit::Unstarted, UNSTARTED_MAX);
        match self {
            Self::Late => most.div_ceil(4),
            Self::Due if spec.rules().priority > 0 => 2 * most,
            Self::Due => most,
        }
    }
}

/// The number of executions that are ordered and not known to have started, by team and node. Jobs
/// without a team count under the empty name.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    counts: BTreeMap<String, BTreeMap<NodeId, usize>>,
    /// The greatest of these numbers.
    most: usize,
}

impl Backlog {
    pub(super) fn add(&mut self, state: &State, execution: &Execution) {
        let Some(node) = &execution.node else { return };
        let team = self.counts.entry(team_of(state, &execution.job).to_owned()).or_default();
        let count = team.entry(node.id).or_default();
        *count += 1;
        self.most = self.most.max(*count);
    }

    fn of(&self, team: &str, node: NodeId) -> usize {
        self.counts.get(team).and_then(|nodes| nodes.get(&node)).copied().unwrap_or(0)
    }

    /// Returns whether any node is overloaded.
    pub(super) fn is_any_full(&self) -> bool {
        self.most >= limit(Limit::Unstarted, UNSTARTED_MAX)
    }

    /// Removes the overloaded nodes from `found`, if `count` others are left.
    pub(super) fn keep_free(
        &self,
        state: &State,
        spec: &JobSpec,
        (found, count): (&mut Vec<&NodeView>, usize),
    ) {
        let (team, bound) = (team_of(state, &spec.name), Urgency::Due.bound(spec));
        let is_free = |node: &&NodeView| self.of(team, node.id) < bound;
        if self.most >= bound && found.iter().copied().filter(is_free).count() >= count {
            found.retain(is_free);
        }
    }
}

fn team_of<'a>(state: &'a State, job: &JobName) -> &'a str {
    state.teams().owner_of(job.as_str()).unwrap_or_default()
}

/// Answers for one step whether the nodes of a job are overloaded. Most jobs have the same tags.
pub(super) struct Gate<'a> {
    state: &'a State,
    nodes: &'a [NodeView],
    known: BTreeMap<(usize, u32, &'a str, &'a StringMap), bool>,
}

impl<'a> Gate<'a> {
    pub(super) fn new(state: &'a State, nodes: &'a [NodeView]) -> Self {
        Self { state, nodes, known: BTreeMap::new() }
    }

    /// Returns whether a job has nodes, and all of them are overloaded.
    pub(super) fn holds(&mut self, backlog: &Backlog, spec: &'a JobSpec, urgency: Urgency) -> bool {
        let bound = urgency.bound(spec);
        if backlog.most < bound || spec.is_workflow() {
            return false;
        }
        let team = team_of(self.state, &spec.name);
        *self.known.entry((bound, spec.slots(), team, &spec.tags)).or_insert_with(|| {
            let mut found = matching(spec, self.nodes).0;
            found.retain(|node| node.limits.can_hold(spec.slots()));
            !found.is_empty() && found.iter().all(|node| backlog.of(team, node.id) >= bound)
        })
    }
}

/// A walk through the due jobs over many steps, past those whose nodes are overloaded. At the end
/// it follows the jobs that become due, until it has a reason to begin again.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The last job that it has passed.
    after: Option<(Wall, JobName)>,
    looks: usize,
    /// The time at which the sweep begins again, once it has reached the end.
    again_at: Option<Mono>,
    /// Whether a node has got room since it began.
    is_outdated: bool,
}

impl Sweep {
    /// Returns the next due jobs, each of which has to be [passed](Self::pass) or is returned
    /// again.
    pub(super) fn next<'a>(
        &mut self,
        now: Now,
        state: &'a State,
        step: &mut Step,
    ) -> impl Iterator<Item = &'a Job> + use<'a> {
        if self.again_at.is_some_and(|at| self.is_outdated || now.mono >= at) {
            *self = Self::default();
        }
        let due = || state.due_after(self.after.clone(), now.wall);
        let (jobs, is_at_end) = (due().take(LOOKS_MAX), due().next().is_none());
        if is_at_end {
            let pause = SWEEP_EVERY.max(pause_after_scan(self.looks));
            let pause = if self.is_outdated { Duration::ZERO } else { pause };
            wake_at(step, *self.again_at.get_or_insert(now.mono + pause));
        }
        jobs.filter_map(|(_, name)| state.job(name)).map(|job| &**job)
    }

    /// Notes that a due job was claimed, or has to wait.
    pub(super) fn pass(&mut self, job: &Job) {
        self.after = job.next.map(|next| (next, job.spec.name.clone()));
        self.looks += 1;
    }
}

impl Leader {
    /// Replaces the backlog by a new count. If a node has got room, the jobs that wait follow at
    /// once.
    pub(super) fn recount(&mut self, now: Now, backlog: Backlog, step: &mut Step) {
        let (before, most) = (&self.backlog, limit(Limit::Unstarted, UNSTARTED_MAX));
        let has_room = |(team, nodes): (&String, &BTreeMap<NodeId, usize>)| {
            nodes.iter().any(|(node, count)| *count >= most && backlog.of(team, *node) < most)
        };
        if before.is_any_full() && before.counts.iter().any(has_room) {
            self.sweep.is_outdated = true;
            wake_at(step, now.mono);
        }
        self.backlog = backlog;
    }
}
