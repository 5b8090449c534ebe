//! The facts by which [`admission`](crate::state::admission) lets a workflow finish once it has
//! begun: in spite of a drain, of its own steps, and of the limits that other workflows hold.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::NodeName;
use crate::model::execution::{Execution, ExecutionKind, Phase};
use crate::model::job::{Job, JobSpec};
use crate::model::node_tags::node_count;
use crate::model::nodes::KnownNode;
use crate::model::options::steps::Step;
use crate::state::State;
use crate::state::level::Level;
use crate::state::limits::Reached;

/// The start of a run, and its steps among themselves.
impl State {
    /// Returns the job whose nodes a new run of `job` waits for: its first step, or else itself.
    pub(crate) fn first_step_of<'a>(&self, job: &'a Job) -> Cow<'a, Job> {
        match job.spec.of_first_step() {
            Some(spec) if self.level >= Level::STEP_DETAILS => {
                Cow::Owned(Job { spec: Arc::new(spec), ..job.clone() })
            }
            Some(_) | None => Cow::Borrowed(job),
        }
    }

    /// Returns the run of a step whose start would be the start of that run.
    pub(crate) fn run_started_by(&self, execution: &Execution) -> Option<&Execution> {
        let place = execution.course.step.as_ref()?;
        let run = self.open_execution(place.run)?;
        let (step, _) = run.course.workflow.as_ref()?.step(place.position)?;
        let is_first = place.round == 1 && step.is_root() && !execution.is_retry();
        (is_first && run.work_start()?.depends_on(execution.id)).then_some(run)
    }

    /// Returns the open executions of the steps in the run of `execution`, oldest first.
    pub(crate) fn open_steps_of<'a>(
        &'a self,
        execution: &Execution,
    ) -> impl Iterator<Item = &'a Execution> + use<'a> {
        let (job, run) = (self.job(&execution.job), execution.run());
        let open = job.into_iter().flat_map(|job| self.open_of(job)).map(|it| &**it);
        open.filter(move |it| it.course.step.as_ref().is_some_and(|step| step.run == run))
    }

    /// Returns whether another part of its run takes room that a step may be waiting for. A part
    /// that waits itself excuses only those that have had no node yet, so no two excuse each other.
    pub(crate) fn waits_for_own_run(&self, execution: &Execution) -> bool {
        let holds_limits = |it: &Execution| it.node.is_some() || it.is_retry();
        let takes_room = |other: &Execution| {
            matches!(other.phase(), Phase::Ordered | Phase::Running)
                || (holds_limits(other) && !holds_limits(execution))
        };
        let lent = execution.lent_labels().len();
        let is_short = |job: Arc<Job>| self.borrowed_labels(&job.spec, execution).len() < lent;
        if lent > 0
            && execution.phase() == Phase::Waiting
            && self.job_of(execution).is_some_and(is_short)
        {
            return true;
        }
        self.level >= Level::STEP_DETAILS
            && execution.kind() == ExecutionKind::Step
            && self.open_steps_of(execution).any(|it| it.group != execution.group && takes_room(it))
    }
}

/// Drains.
impl State {
    /// Returns whether a retry, a step or a called run may start on a drained node.
    pub(crate) fn passes_drain(&self, execution: &Execution, node: &NodeName) -> bool {
        if self.retry_needs(execution, node) {
            return true;
        }
        if let Some(step) = &execution.course.step {
            let execution = self.open_execution(step.run);
            return execution.is_some_and(|execution| {
                self.steps_need(execution, node, |at| at == step.position)
            });
        }
        execution.caller().is_some()
            && self.drained_after_start(execution, node).is_some_and(|(node, job)| {
                self.task_needs(node, &self.first_step_of(job).spec, true)
            })
    }

    /// Returns whether `execution` is a workflow or a waiting retry that gets a node even if that
    /// is drained.
    #[doc(hidden)]
    pub fn run_needs_node(&self, execution: &Execution, node: &NodeName) -> bool {
        self.retry_needs(execution, node) || self.steps_need(execution, node, |_| true)
    }

    /// Returns whether a waiting retry has no other node than that of the attempt before it.
    fn retry_needs(&self, retry: &Execution, name: &NodeName) -> bool {
        if retry.node.is_some() || self.node_before(retry) != Some(name) {
            return false;
        }
        let Some((node, job)) = self.known_node(name).zip(self.job_of(retry)) else { return false };
        let is_bound = retry.node_of_lost().is_some() && node_count(&job.spec.tags).is_none();
        let (taken, required) = (self.nodes_of_other_parts(retry), retry.required_nodes());
        let is_free =
            |it: &NodeName| !taken.contains(it) && (required.is_empty() || required.contains(it));
        self.can_run(node, &job.spec)
            && (is_bound || !self.substitutes(node, &job.spec).any(|it| is_free(&it.profile.name)))
    }

    /// Returns a node and the job of a run that has begun before any drain of that node. A called
    /// run has begun with its outermost caller.
    fn drained_after_start(
        &self,
        execution: &Execution,
        name: &NodeName,
    ) -> Option<(&KnownNode, &Job)> {
        let began = self.enclosing(execution).last().unwrap_or(execution).started_at?;
        let (node, job) = self.known_node(name).zip(self.job(&execution.job))?;
        let is_later = node.drain.as_ref().is_none_or(|drain| drain.since >= began);
        (is_later && self.level >= Level::STEP_DETAILS).then_some((&**node, &**job))
    }

    /// Returns whether a run has begun before the drain of a node, and an unfinished step among
    /// `chosen` needs that node. A workflow of one part waits like a job without steps.
    fn steps_need(
        &self,
        execution: &Execution,
        name: &NodeName,
        chosen: impl Fn(usize) -> bool,
    ) -> bool {
        let Some(run) = &execution.course.workflow else { return false };
        let Some((node, job)) = self.drained_after_start(execution, name) else { return false };
        // A run does not know the nodes on which its callers or its called runs have worked.
        let has_calls = execution.caller().is_some() || run.definition.links().any(|it| it.is_call);
        if !has_calls && matches!(run.definition.all(), [only] if only.for_each.is_none()) {
            return false;
        }
        let has_worked_there =
            || has_calls || run.steps.iter().any(|it| it.nodes().any(|it| it == name));
        let mut open =
            run.iter().enumerate().filter(|(at, (_, it))| chosen(*at) && !it.status.has_ended());
        open.any(|(_, (step, progress))| {
            if !step.needs_node() {
                let called = self.called_by(&execution.job, [step]);
                let mut tasks =
                    called.keys().filter_map(|it| self.job(it)).flat_map(|it| it.spec.tasks());
                return tasks.any(|(_, spec)| self.task_needs(node, &spec, true));
            }
            let missing = progress.parts.first().map(|it| it.missing_nodes()).unwrap_or_default();
            if step.same_node_as.is_some() || !missing.is_empty() {
                return missing.contains(name) || run.nodes_for(step).contains(name);
            }
            self.task_needs(node, &job.of_step(step, &run.inherited).spec, has_worked_there())
        })
    }

    /// Returns whether a step or a called job has too few other nodes, or is for all nodes of a run
    /// that `has_worked_there`.
    fn task_needs(&self, node: &KnownNode, spec: &JobSpec, has_worked_there: bool) -> bool {
        let count = node_count(&spec.tags);
        self.can_run(node, spec)
            && ((count.is_none() && has_worked_there)
                || self.substitutes(node, spec).nth(count.unwrap_or(1).max(1) - 1).is_none())
    }

    /// Returns the other nodes that could run a step when `node` was drained. Later drains and
    /// failures do not count, because its maintenance may have begun by then.
    fn substitutes(
        &self,
        node: &KnownNode,
        spec: &JobSpec,
    ) -> impl Iterator<Item = &Arc<KnownNode>> {
        let since = node.drain.as_ref().map_or(self.last_stamp, |drain| drain.since);
        self.known_nodes().filter(move |other| {
            let drained = other.drain.as_ref().map(|drain| drain.since);
            let mut then = KnownNode::clone(other);
            then.gone_since = other.gone_since.filter(|gone| *gone <= since);
            other.profile.name != node.profile.name
                && drained.is_none_or(|drained| drained > since)
                && other.profile.max_runs.is_none_or(|max| spec.slots() <= max)
                && self.can_run(&then, spec)
        })
    }
}

/// A workflow with the limited labels that it holds to its end, and those that its steps need.
struct Holder<'a> {
    holds: Vec<&'a str>,
    needs: BTreeSet<&'a str>,
}

/// Limits.
impl State {
    /// Returns a limit that a step could never get if the workflow `execution` began now.
    ///
    /// This is the banker's algorithm. Only a workflow holds places while it waits for others; all
    /// other runs end by themselves. It can finish if each label of its steps has one place that no
    /// workflow holds, and then its own places are free for the next.
    pub(crate) fn deadlocking_limit(
        &self,
        job: &Job,
        execution: &Execution,
    ) -> Option<Reached<'_>> {
        let limits = self.limits();
        let mut holds: Vec<&str> = limits.of(&job.spec).into_keys().collect();
        let borrowed = self.borrowed_labels(&job.spec, execution);
        holds.retain(|label| !borrowed.iter().any(|it| it == label));
        if holds.is_empty() || self.level < Level::STEP_DETAILS {
            return None;
        }
        let new = Holder { holds, needs: self.limits_of_steps(job, execution) };
        new.needs.first()?;
        let holders =
            limits.held().iter().filter(|it| *it.0 != execution.id).filter_map(|(id, labels)| {
                let execution =
                    self.open_execution(*id).filter(|it| it.course.workflow.is_some())?;
                let job = self.job(&execution.job)?;
                let holds = labels.iter().map(String::as_str).collect();
                let mut needs = self.limits_of_steps(job, execution);
                needs.extend(limits.yielded().get(id).into_iter().flatten().map(String::as_str));
                Some(Holder { holds, needs })
            });
        let others: Vec<Holder<'_>> = holders.collect();
        let label = self.unreachable_label(&new, &others)?;
        // If the others keep that label in any case, its waiting helps nobody.
        let is_cause =
            self.unreachable_label(&Holder { holds: Vec::new(), ..new }, &others).is_none();
        Some(Reached { label, max: limits.max_of(label).filter(|_| is_cause)? })
    }

    /// Returns a label that `new` needs, and that is still full when all who can have finished.
    fn unreachable_label<'a>(&self, new: &Holder<'a>, others: &[Holder<'a>]) -> Option<&'a str> {
        let mut others: Vec<&Holder<'a>> = others.iter().collect();
        loop {
            let mut held = BTreeMap::<&str, u32>::new();
            for label in others.iter().copied().chain([new]).flat_map(|it| &it.holds) {
                *held.entry(label).or_default() += 1;
            }
            let is_full = |label: &str| held.get(label).copied() >= self.limits().max_of(label);
            let label = new.needs.iter().copied().find(|label| is_full(label))?;
            let before = others.len();
            others.retain(|it| it.needs.iter().any(|label| is_full(label)));
            if others.len() == before {
                return Some(label);
            }
        }
    }

    /// Returns the limited labels of the unfinished steps of a run, or of all steps of its job.
    /// Those of the jobs that they run are included, unless these share the places of the run.
    fn limits_of_steps(&self, job: &Job, execution: &Execution) -> BTreeSet<&str> {
        let steps: Vec<&Step> = match &execution.course.workflow {
            Some(run) => run.iter().filter(|it| !it.1.status.has_ended()).map(|it| it.0).collect(),
            None => job.spec.rules().steps.all().iter().collect(),
        };
        let mut needs = BTreeSet::new();
        let called = self.called_by(&job.spec.name, steps.iter().copied());
        for spec in called.keys().filter_map(|it| Some(&self.job(it)?.spec)) {
            needs.extend(self.limits().of(spec).into_keys());
            needs.extend(spec.tasks().flat_map(|(_, it)| self.limits().of(&it).into_keys()));
        }
        needs.retain(|label| !job.spec.has_label(label));
        let labelled = steps.into_iter().filter(|step| !step.metadata.is_empty());
        needs.extend(
            labelled.flat_map(|step| self.limits().of(&job.spec.of_step(step)).into_keys()),
        );
        needs.retain(|label| !execution.lent_labels().iter().any(|it| it == label));
        needs
    }
}
