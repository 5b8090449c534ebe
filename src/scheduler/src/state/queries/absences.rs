//! Queries about nodes that are or were away: their lost executions, and the runs that expect them.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::id::{ExecutionId, JobName, NodeId, NodeName};
use crate::model::execution::{Execution, Target};
use crate::model::job::{Concurrency, Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::model::nodes::KnownNode;
use crate::planted::stress::{Limit, limit};
use crate::state::State;
use crate::state::capacity::limits::OPEN_PER_JOB_MAX;
use crate::state::level::Level;

/// The expected nodes of a run for all nodes that the leader has not chosen.
#[derive(Debug, Default)]
pub(crate) struct AbsentNodes {
    /// Those that get an execution, which waits for them.
    pub(crate) awaited: Vec<Target>,
    /// Those that the run only names, the most recently seen first.
    pub(crate) left_out: Vec<NodeName>,
}

impl AbsentNodes {
    /// Returns the nodes that get an execution: the chosen ones, and then the awaited ones.
    pub(crate) fn after<'a>(&self, chosen: &'a [Target]) -> Cow<'a, [Target]> {
        if self.awaited.is_empty() {
            chosen.into()
        } else {
            [chosen, &self.awaited].concat().into()
        }
    }
}

fn chain_of(execution: &Execution) -> &[(ExecutionId, bool)] {
    execution.caller().map_or(&[], |it| &it.chain)
}

fn is_called_by(execution: &Execution, run: ExecutionId) -> bool {
    chain_of(execution).iter().any(|(it, _)| *it == run)
}

/// Lost executions.
#[doc(hidden)]
impl State {
    /// Returns the lost executions that run after all, or start late. They look like open ones.
    pub fn found(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.found().values()
    }

    /// Returns the [found](Self::found) executions of a job, oldest first.
    pub fn found_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let created = job.created;
        self.runs.found_named(&job.spec.name).filter(move |it| it.job_created == created)
    }

    /// Returns the [found](Self::found) and the open executions.
    pub fn live(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.found().chain(self.open())
    }

    /// Returns the [found](Self::found) and the open executions of a job.
    pub fn live_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        self.found_of(job).chain(self.open_of(job))
    }

    /// Returns the execution with this id if it is open or [found](Self::found).
    pub fn live_execution(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        self.open_execution(id).or_else(|| self.runs.found().get(&id))
    }

    /// Returns the execution with this id if a cancel can still reach it.
    pub fn cancellable(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        self.live_execution(id).or_else(|| self.unreported(id))
    }

    /// Returns the lost executions of a job whose nodes have not reported their ends.
    pub fn unreported_of(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let (ids, created) = (self.runs.lost_by_job().of(&job.spec.name), job.created);
        ids.filter_map(|id| self.unreported(id)).filter(move |it| it.job_created == created)
    }

    /// Returns the lost executions that a cancel of `run` reaches: its own, and those of the runs
    /// that it has called, directly or not.
    pub fn unreported_below(&self, run: ExecutionId) -> impl Iterator<Item = &Arc<Execution>> {
        let later = self.runs.lost().range(run..).map(|(_, it)| it);
        later
            .filter(|it| it.course.absence.is_some())
            .filter(move |it| it.run() == run || chain_of(it).contains(&(run, true)))
    }

    /// Returns an execution, and then the open or lost runs that have called it, as far as their
    /// cancel reaches it.
    pub(crate) fn with_callers<'a>(
        &'a self,
        execution: &'a Execution,
    ) -> impl Iterator<Item = &'a Execution> {
        let runs = chain_of(execution).iter().filter(|(_, is_reached)| *is_reached);
        let runs = runs
            .filter_map(|(id, _)| self.open_execution(*id).or_else(|| self.runs.lost().get(id)));
        std::iter::once(execution).chain(runs.map(|it| &**it))
    }

    /// Returns whether something that `run` has called may still go on at a node that is away.
    pub(crate) fn has_lost_call(&self, run: ExecutionId) -> bool {
        let mut later = self.runs.lost().range(run..).map(|(_, it)| it);
        later.any(|it| it.course.absence.is_some() && is_called_by(it, run))
    }

    /// Returns a [found](Self::found) execution of a job that `run` has called, directly or not.
    pub fn found_call(&self, run: ExecutionId) -> Option<&Arc<Execution>> {
        self.runs.found().range(run..).map(|(_, it)| it).find(|it| is_called_by(it, run))
    }

    /// Returns the ended runs of a job that have a [`found_call`](Self::found_call). They count for
    /// its `concurrency`.
    pub fn callers_of_found(&self, job: &Job) -> impl Iterator<Item = &Arc<Execution>> {
        let created = job.created;
        let most = if self.runs.found().is_empty() { 0 } else { usize::MAX };
        let ids = self.runs.lost_by_job().of(&job.spec.name).take(most);
        ids.filter_map(|id| self.runs.lost().get(&id))
            .filter(move |it| it.job_created == created && it.course.workflow.is_some())
            .filter(|it| self.found_call(it.id).is_some())
    }

    /// Returns a found execution of the same job that an earlier run or round of a workflow has
    /// called, if that workflow has called `execution` too and allows one run at a time.
    pub fn found_earlier_call(&self, execution: &Execution) -> Option<&Arc<Execution>> {
        let own = execution.caller().filter(|_| !execution.is_nodeless_step())?;
        let is_earlier = |found: &Execution, run: &Execution| {
            let job = self.job(&run.job).filter(|it| it.spec.concurrency != Concurrency::Allow);
            job.filter(|_| !run.course.is_forced).is_some_and(|job| {
                self.callers_of_found(job).any(|it| is_called_by(found, it.id))
                    || (!run.earlier_rounds().is_empty() && is_called_by(found, run.id))
            })
        };
        self.found_of(self.job(&execution.job)?).find(|found| {
            let mut runs = own.chain.iter().filter_map(|(run, _)| self.open_execution(*run));
            found.caller().is_some_and(|it| it.step != own.step)
                && runs.any(|run| is_earlier(found, run))
        })
    }

    pub(crate) fn unreported(&self, id: ExecutionId) -> Option<&Arc<Execution>> {
        self.runs.lost().get(&id).filter(|it| it.course.absence.is_some())
    }

    /// Returns the lost executions about which a node has said nothing yet, oldest first.
    pub(crate) fn unsettled_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Execution>> {
        let ids = self.runs.unsettled().get(&node).into_iter().flatten();
        ids.filter_map(|id| self.runs.lost().get(id))
    }

    /// Returns the runs by which a found execution counts for limits, each with its labels: its
    /// own run, and for a step also the step, as its job has it now if the run has ended.
    pub(crate) fn limit_shares(&self, found: &Execution) -> Vec<(ExecutionId, Arc<JobSpec>)> {
        let job = self.job(&found.job).filter(|job| job.created == found.job_created);
        let Some(Job { spec, .. }) = job.map(Arc::as_ref) else { return Vec::new() };
        let of_step = found.course.step.as_ref().and_then(|own| {
            let now = spec.rules().steps.all().iter().find(|step| step.name == own.name);
            let then = self.job_of(found).map(|job| Arc::clone(&job.spec));
            Some((found.group, then.or_else(|| Some(Arc::new(spec.of_step(now?))))?))
        });
        of_step.into_iter().chain([(found.run(), Arc::clone(spec))]).collect()
    }

    /// Returns those of these runs that begin to count for limits when the execution is found.
    pub(crate) fn uncounted_shares(&self, found: &Execution) -> Vec<(ExecutionId, Arc<JobSpec>)> {
        let mut shares = self.limit_shares(found);
        shares.retain(|(run, _)| !self.limits().held().contains_key(run));
        shares
    }
}

/// Runs for all nodes.
impl State {
    /// Returns the open executions whose nodes were away when their runs began, oldest first.
    pub(crate) fn delayed(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.runs.delayed().iter().filter_map(|id| self.open_execution(*id))
    }

    /// Returns whether a node should run a job for all nodes, however long it has been away.
    pub(crate) fn expects(&self, node: &KnownNode, spec: &JobSpec) -> bool {
        node.drain.is_none()
            && self.is_node_for(node, spec)
            && !self.is_expelled(&node.profile.name)
    }

    /// Returns the nodes that a new run lacks if it gets `targets`.
    pub(crate) fn absent_nodes(&self, spec: &JobSpec, targets: &[Target]) -> AbsentNodes {
        if self.level < Level::ABSENCES || node_count(&spec.tags).is_some() {
            return AbsentNodes::default();
        }
        // A leader chooses only the nodes of its region.
        let Some(first) = targets.iter().find_map(|it| self.known_node(&it.name)) else {
            return AbsentNodes::default();
        };
        let chosen: BTreeSet<&NodeName> = targets.iter().map(|it| &it.name).collect();
        let is_absent = |node: &&Arc<KnownNode>| {
            !chosen.contains(&node.profile.name)
                && self.expects(node, spec)
                && node.profile.tags.get("region") == first.profile.tags.get("region")
        };
        let mut absent: Vec<_> = self.known_nodes().filter(is_absent).collect();
        absent.sort_by_key(|node| node.gone_since.map(Reverse));
        // Later runs must not be skipped because too many executions wait for absent nodes.
        let open = self.runs.open_by_job().len_of(&spec.name) + targets.len();
        let room = (limit(Limit::OpenPerJob, OPEN_PER_JOB_MAX) / 2).saturating_sub(open);
        let count = absent.partition_point(|node| node.gone_since.is_none()).min(room);
        let mut nodes =
            absent.iter().map(|it| Target { id: it.profile.id, name: it.profile.name.clone() });
        let awaited = nodes.by_ref().take(count).collect();
        AbsentNodes { awaited, left_out: nodes.map(|node| node.name).collect() }
    }

    /// Returns whether runs wait while the team of a job is at its quota of simultaneous runs.
    pub(crate) fn is_quota_contested(&self, job: &JobName) -> bool {
        let team = self.teams().owner_of(job.as_str());
        team.is_some_and(|it| self.room_of(it, self.last_stamp)[0] == 0)
            && self.waiting_for_quota(job) > 0
    }

    /// Returns whether these executions, the open ones of some runs, only wait for absent nodes.
    pub(crate) fn only_await_nodes<'a>(open: impl Iterator<Item = &'a Arc<Execution>>) -> bool {
        let mut open = open.filter(|it| it.course.workflow.is_none()).peekable();
        open.peek().is_some() && open.all(|it| it.awaits_node())
    }
}
