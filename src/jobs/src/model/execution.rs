//! Executions, as the state and the execution history hold them: [`Execution`], [`RunResult`].

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::collections::string_map::StringMap;
use crate::id::{ExecutionId, JobName, LogIndex, NodeId, NodeName, Revision};
use crate::model::late_times::Span;
use crate::model::lineage::Lineage;
use crate::model::options::Expect;
pub use crate::model::outcome::Outcome;
use crate::model::run_details::{
    CalledFor, Caller, InTurn, LinkProgress, RunRequest, StepExecution,
};
use crate::model::run_status::Group;
use crate::model::run_values::{Values, len_of};
use crate::model::survivor::Survivor;
use crate::model::text_ends::{error_line, last_line};
use crate::model::workflow_run::{Start, StepStatus, WorkflowRun, cut_at_hidden_call};
use crate::time::{TICK, Wall};

/// What caused an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// The job's schedule.
    Schedule,
    /// A client's request to run the job.
    Manual,
    /// The failure or loss of the previous attempt.
    Retry,
    /// The end of a parent job's run, or of the parents of a step.
    Parent,
}

impl Trigger {
    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Schedule => "schedule",
            Self::Manual => "manual",
            Self::Retry => "retry",
            Self::Parent => "parent",
        }
    }
}

/// One record of the execution history: one attempt on one node, or a scheduled time at which the
/// job did not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// The execution's id.
    pub id: ExecutionId,
    /// The first execution of the run: the same for all nodes and attempts of one scheduled time.
    /// In a workflow, each step and element has its own: see [`Execution::run`].
    pub group: ExecutionId,
    /// The job's name.
    pub job: JobName,
    /// The log index at which the job was created. It distinguishes the job from a later one of the
    /// same name.
    pub job_created: LogIndex,
    /// The job's revision when the execution was created.
    pub revision: Revision,
    /// The scheduled time.
    pub due: Wall,
    /// The time stamp of the entry that created the run. All executions of a run share it (Dkron's
    /// `group`).
    pub claimed_at: Wall,
    /// What caused the execution.
    pub trigger: Trigger,
    /// The node that runs it. `None` while it waits for a node, and for a scheduled time at which
    /// the job did not run.
    pub node: Option<Target>,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// The execution does not start before this time (the pause before a retry).
    pub not_before: Wall,
    /// When the node started the process, by the node's clock, but limited to the time between the
    /// claim and the report by the cluster's clock.
    pub started_at: Option<Wall>,
    /// When the execution ended, by the cluster's clock.
    pub finished_at: Option<Wall>,
    /// Current state, or result.
    pub outcome: Outcome,
    /// Why the execution did not succeed or did not run; empty on success.
    pub reason: String,
    /// The exit code of the process, if it ended by itself.
    pub exit_code: Option<i32>,
    /// The last [`OUTPUT_LEN_MAX`] bytes of the output, as text.
    pub output: Arc<str>,
    /// Whether the beginning of `output` was cut off.
    pub output_truncated: bool,
    /// The scheduled times for which this record stands, if there are several. `due` is the first
    /// of them.
    #[serde(default, rename = "span@2")]
    pub span: Option<Span>,
    /// Further details.
    #[serde(default, rename = "course@2")]
    pub course: ExecutionDetails,
}

/// Cause of an execution, and what happened to it on its way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionDetails {
    /// The execution that led to this one: the attempt that failed or was lost, or the first
    /// execution of the parent run that ended last.
    pub after: Option<ExecutionId>,
    /// The node of the previous attempt, if this one is to run on another.
    pub avoids: Option<NodeId>,
    /// The reason for which it was cancelled, if it was.
    pub cancelled: Option<String>,
    /// Whether a client forced it to start in spite of pauses, limits and the concurrency policy.
    pub is_forced: bool,
    /// The times by which it should start and end.
    pub expect: Expect,
    /// The expected times that it did not meet.
    pub marks: Marks,
    /// Executor settings of this run alone. They are added to those of the job, or replace them.
    #[serde(default, rename = "with@2")]
    pub with: Option<Arc<StringMap>>,
    /// The link to earlier attempts, if one of them was lost.
    #[serde(default, rename = "recovery@2")]
    pub recovery: Option<Box<Recovery>>,
    /// Whether the [number of its run](Execution::group_number) has a part of the run's id. Older
    /// executions keep the number that they had.
    #[serde(default, rename = "has_own_number@2")]
    pub has_own_number: bool,
    /// What the run inherits from the runs of its parents; `None` for a job without parents.
    #[serde(default, rename = "lineage@2")]
    pub lineage: Option<Arc<Lineage>>,
    /// The node of the previous attempt, if this one is to run there as long as it is available.
    #[serde(default, rename = "prefers@2")]
    pub prefers: Option<NodeId>,
    /// The time and the values with which its run was created, if it has any.
    #[serde(default, rename = "request@2")]
    pub request: Option<Arc<RunRequest>>,
    /// The progress of the steps, if this is the record of a run of a workflow that has begun.
    #[serde(default, rename = "workflow@2")]
    pub workflow: Option<Arc<WorkflowRun>>,
    /// Its step, if it belongs to one.
    #[serde(default, rename = "step@2")]
    pub step: Option<Arc<StepExecution>>,
    /// The results with which it has succeeded.
    #[serde(default, rename = "results@2")]
    pub results: Option<Arc<Values>>,
    /// Its place, if its run goes through its nodes in turns.
    #[serde(default, rename = "in_turn@2")]
    pub in_turn: Option<InTurn>,
    /// Whether it runs without the rights of its node although its job does not, because a
    /// restricted role has given it settings. A run with steps has it if its job was confined.
    #[serde(default, rename = "is_confined@2")]
    pub is_confined: bool,
    /// The slots that it takes on its node, if its job sets a number.
    #[serde(default, rename = "slots@2")]
    pub slots: Option<u32>,
    /// Whether it has its node, and still waits for free slots there.
    #[serde(default, rename = "awaits_slots@2")]
    pub awaits_slots: bool,
    /// Whether it is a retry in a run that a client has started.
    #[doc(hidden)]
    #[serde(default, rename = "is_manual_retry@2")]
    pub is_manual_retry: bool,
    /// Whether the history counts it among the reruns of its job, which have a limit of their own.
    #[doc(hidden)]
    #[serde(default, rename = "is_kept_as_rerun@2")]
    pub is_kept_as_rerun: bool,
    /// How the absence of its node has affected it.
    #[doc(hidden)]
    #[serde(default, rename = "absence@2")]
    pub absence: Option<Absence>,
    /// Nodes that its run has left out without an execution, or in a step.
    #[doc(hidden)]
    #[serde(default, rename = "left_out@2")]
    pub left_out: Option<Arc<Vec<NodeName>>>,
    /// The results of its run, while the state remembers it as lost and that run has ended.
    #[doc(hidden)]
    #[serde(default, rename = "ended_run@2")]
    pub ended_run: Option<Box<Group>>,
    /// Whether it, or another execution of its run, has started late while it was lost.
    #[doc(hidden)]
    #[serde(default, rename = "run_started_late@2")]
    pub run_started_late: bool,
    /// Whether a lost cluster may have done its work, or what follows it.
    #[doc(hidden)]
    #[serde(default, rename = "is_in_doubt@2")]
    pub is_in_doubt: bool,
    /// The length of its lease, which is fixed when it gets its node.
    #[doc(hidden)]
    #[serde(default, rename = "lease@2")]
    pub lease: Option<Duration>,
    /// Whether the state remembers it as lost, and no leader may renew its lease any more.
    #[doc(hidden)]
    #[serde(default, rename = "has_lease_ended@2")]
    pub has_lease_ended: bool,
    /// What its node could not end. A record keeps this only if it is lost by the node's silence.
    #[doc(hidden)]
    #[serde(default, rename = "survivor@2")]
    pub survivor: Option<Box<Survivor>>,
    /// Whether it had a retry left when the data of a lost cluster ended.
    #[doc(hidden)]
    #[serde(default, rename = "had_retry_left@2")]
    pub had_retry_left: bool,
    /// Whether the history of its job was deleted after other nodes of its run had ended.
    #[doc(hidden)]
    #[serde(default, rename = "lacks_other_nodes@2")]
    pub lacks_other_nodes: bool,
}

/// Links the attempts of one run on one node after one of them was [lost](Outcome::Lost), because
/// its real result may still arrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The first of these attempts that was lost.
    pub first: ExecutionId,
    /// The node where the previous attempt was lost, if this one is to run there too.
    pub node: Option<Target>,
    /// Whether another of these attempts has succeeded. The run counts as successful then, however
    /// this attempt ends.
    pub has_succeeded: bool,
}

/// How the absence of its node has affected an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Absence {
    /// The node was away when the run began. The execution has no slots, and no order is sent.
    Awaited,
    /// The awaited node is back, and the execution is a late run there.
    Late,
    /// The execution was given up as lost, and its node has not reported its end.
    Silent,
    /// The same, but a retry has taken its place, so it must not start any more.
    Replaced,
}

/// The [expected times](Expect) of its job that an execution did not meet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// The execution did not start in time.
    pub is_late: bool,
    /// The execution did not end in time.
    pub is_overdue: bool,
}

impl Marks {
    /// Combines the marks of both.
    pub fn and(self, other: Self) -> Self {
        Self {
            is_late: self.is_late || other.is_late,
            is_overdue: self.is_overdue || other.is_overdue,
        }
    }
}

impl Expect {
    /// Returns which expected times an execution has not met by `now`, or by its end if it has
    /// ended.
    pub fn marks(&self, execution: &Execution, now: Wall) -> Marks {
        let end = execution.finished_at.unwrap_or(now);
        let start = execution.started_at.unwrap_or(end);
        let is_over = |max: Option<Duration>, from: Wall, to: Wall| {
            max.is_some_and(|max| to.saturating_since(from) > max)
        };
        Marks {
            is_late: is_over(
                self.start_within,
                execution.due,
                execution.fully_started_at().unwrap_or(end),
            ),
            is_overdue: is_over(self.end_within, execution.due, end)
                || is_over(self.max_runtime, start, end),
        }
    }

    /// Returns the next time after `now` at which [`Expect::marks`] can change for an open
    /// execution.
    pub fn next_look(&self, execution: &Execution, now: Wall) -> Option<Wall> {
        let start = self.start_within.filter(|_| execution.fully_started_at().is_none());
        let run = execution.started_at.zip(self.max_runtime);
        let looks = [
            start.map(|max| execution.due + max),
            self.end_within.map(|max| execution.due + max),
            run.map(|(from, max)| from + max),
        ];
        looks.into_iter().flatten().map(|at| at + TICK).filter(|at| *at > now).min()
    }
}

/// The most bytes of output that are kept for one execution.
pub const OUTPUT_LEN_MAX: usize = 256_000;

/// The node to which an execution is assigned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The node's id, which changes when its data directory is created anew.
    pub id: NodeId,
    /// The node's name.
    pub name: NodeName,
}

/// What an execution stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExecutionKind {
    /// An attempt of a job without steps, or a run of a workflow that has never begun.
    Job,
    /// The run of a workflow as a whole.
    Workflow,
    /// An attempt of a step, or of one of its items.
    Step,
    /// A step that a person decides.
    Approval,
    /// A step that runs another job or waits for one.
    Link,
}

/// How far an execution has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It has no node.
    Waiting,
    /// It has a node, but no slots there.
    WaitingForSlots,
    /// It has its slots. The leader orders its start when its time and its turn have come.
    Ordered,
    /// It has started.
    Running,
    /// It has a result, or will not run.
    Ended,
}

/// Computed views for the other crates of Cronclave.
#[doc(hidden)]
impl Execution {
    /// Returns what it stands for.
    pub fn kind(&self) -> ExecutionKind {
        match (&self.course.step, &self.course.workflow) {
            (Some(step), _) if step.is_approval => ExecutionKind::Approval,
            (Some(step), _) if step.link.is_some() => ExecutionKind::Link,
            (Some(_), _) => ExecutionKind::Step,
            (None, Some(_)) => ExecutionKind::Workflow,
            (None, None) => ExecutionKind::Job,
        }
    }

    /// Returns its progress if it is a step that runs another job or waits for one.
    pub fn link(&self) -> Option<LinkProgress> {
        self.course.step.as_ref()?.link
    }

    /// Returns the execution without the errors of called jobs that are not shown, if it has any.
    #[doc(hidden)]
    pub fn without_hidden_calls(&self, shows: &dyn Fn(&JobName) -> bool) -> Option<Self> {
        let run = self.course.workflow.as_ref();
        let has_links = run.is_some_and(|run| run.definition.links().next().is_some());
        if !has_links && self.kind() != ExecutionKind::Link {
            return None;
        }
        let mut shown = self.clone();
        let in_steps = shown.course.workflow.as_mut().map(|it| Arc::make_mut(it).hide_calls(shows));
        if !cut_at_hidden_call(&mut shown.reason, shows) && in_steps != Some(true) {
            return None;
        }
        shown.output = Arc::default();
        Some(shown)
    }

    /// Returns whether it is a step that never gets a node.
    pub fn is_nodeless_step(&self) -> bool {
        matches!(self.kind(), ExecutionKind::Approval | ExecutionKind::Link)
    }

    /// Returns the step of another job that has started its run.
    pub fn caller(&self) -> Option<&Arc<Caller>> {
        self.course.request.as_ref()?.caller.as_ref()
    }

    /// Returns the piece of work for which a step has called this run.
    #[doc(hidden)]
    pub fn called_for(&self) -> Option<CalledFor> {
        self.course.request.as_ref()?.called_for
    }

    /// Returns the labels in whose limits it shares the places of its callers.
    pub fn lent_labels(&self) -> &[String] {
        self.caller().map_or(&[], |it| &it.labels)
    }

    /// Returns how far it has come.
    pub fn phase(&self) -> Phase {
        match self.outcome {
            Outcome::Waiting => Phase::Waiting,
            Outcome::Claimed if self.course.awaits_slots => Phase::WaitingForSlots,
            Outcome::Claimed => Phase::Ordered,
            Outcome::Running => Phase::Running,
            Outcome::Succeeded | Outcome::Failed | Outcome::Lost => Phase::Ended,
            Outcome::Skipped | Outcome::Missed | Outcome::Cancelled => Phase::Ended,
        }
    }

    /// Returns how far the first step has started, if it is the run of a workflow that tracks that.
    pub fn work_start(&self) -> Option<&Start> {
        self.course.workflow.as_ref()?.start.as_ref()
    }

    /// Returns when the `timeout` of its job stops it, if it is the active run of a workflow.
    pub fn times_out_at(&self) -> Option<Wall> {
        self.course.workflow.as_ref()?.times_out_at(self.started_at?)
    }

    /// Returns when its process started; for a workflow, the last process of its first step.
    fn fully_started_at(&self) -> Option<Wall> {
        self.work_start().map_or(self.started_at, Start::completed_at)
    }

    /// Returns what its process has printed; for a workflow, that of the step that has failed.
    pub fn process_output(&self) -> &str {
        match &self.course.workflow {
            Some(run) => run.failed_output().map_or("", |(_, output)| &output.text),
            None => &self.output,
        }
    }

    /// Returns the reason with which a client has stopped the wait for its survivor.
    pub fn given_up(&self) -> Option<&String> {
        self.course.survivor.as_ref()?.given_up.as_ref()
    }

    /// Returns whether an earlier attempt came before it.
    pub fn is_retry(&self) -> bool {
        self.attempt > 1
    }

    /// Returns whether its start is the start of a run: it is neither a retry nor a step.
    pub fn begins_run(&self) -> bool {
        !self.is_retry() && self.course.step.is_none()
    }

    /// Returns the earliest time at which it could start. Unlike `due`, it moves with the clock
    /// when that is set, so a wait that counts from it keeps its length.
    pub fn ready_at(&self) -> Wall {
        self.not_before
    }

    /// Returns the node where the previous attempt was lost, if this one has to run there, too.
    pub fn node_of_lost(&self) -> Option<&Target> {
        self.course.recovery.as_ref()?.node.as_ref()
    }

    /// Returns the nodes of a step with `same_node_as`, or of a rerun for some; else none.
    pub fn required_nodes(&self) -> &[NodeName] {
        let of_run = self.course.request.as_ref().map_or(&[][..], |request| &request.nodes);
        self.course.step.as_ref().map_or(of_run, |step| &step.nodes)
    }
}

impl Execution {
    /// Returns the number by which Dkron's API names the run: its creation in nanoseconds since
    /// 1970. The cluster's clock has microseconds, so the last three digits can tell apart up to
    /// 1,000 runs of one log entry, or of consecutive entries, with the same time stamp.
    pub fn group_number(&self) -> i64 {
        // 383 has no factor in common with 1,000, and its first multiples are far from each other.
        let run = self.run();
        let digits = (run.claim.0 % 1_000 + u64::from(run.slot) * 383) % 1_000;
        let digits = if self.course.has_own_number { digits } else { 0 };
        self.claimed_at.as_micros().saturating_mul(1_000).saturating_add_unsigned(digits)
    }

    /// Returns the scheduled time that the run is for. A child job inherits it from the run of its
    /// parent, and a client can choose it. Otherwise it is `due`.
    pub fn time(&self) -> Wall {
        let chosen = self.course.request.as_ref().and_then(|request| request.time);
        chosen.or(self.course.lineage.as_ref().map(|lineage| lineage.time)).unwrap_or(self.due)
    }

    /// Returns the id of its run: that of the run's record in a workflow, and else `group`.
    pub fn run(&self) -> ExecutionId {
        self.course.step.as_ref().map_or(self.group, |step| step.run)
    }

    /// Returns about how many bytes its parameters, its results and the progress of its steps have.
    pub fn values_len(&self) -> usize {
        let ExecutionDetails { request, results, workflow, step, .. } = &self.course;
        request.as_ref().map_or(0, |it| it.weight())
            + results.as_deref().map_or(0, len_of)
            + step.as_ref().and_then(|it| it.item.as_ref()).map_or(0, |item| item.json().len())
            + workflow.as_ref().map_or(0, |run| run.weight())
    }

    /// Returns whether it is the approval step of a workflow.
    pub fn is_approval(&self) -> bool {
        self.kind() == ExecutionKind::Approval
    }

    /// Returns the backfill that has created its run.
    pub fn backfill(&self) -> Option<ExecutionId> {
        self.course.request.as_ref()?.backfill
    }

    /// Returns the id that links the attempts of a run since the first one that was lost. For any
    /// other execution it is the execution's own id.
    pub fn first_lost(&self) -> ExecutionId {
        self.course.recovery.as_ref().map_or(self.id, |recovery| recovery.first)
    }

    /// Returns whether an earlier or later attempt has succeeded in place of this one, after one of
    /// them was lost.
    pub fn is_spare(&self) -> bool {
        self.course.recovery.as_ref().is_some_and(|recovery| recovery.has_succeeded)
    }

    /// Returns the number of slots that it takes once it has a node with room.
    pub fn slots(&self) -> u32 {
        self.course.slots.unwrap_or(1)
    }

    /// Returns the line of its output that most likely says why it failed, or else the last one.
    pub fn error_line(&self) -> String {
        error_line(self.process_output()).unwrap_or_else(|| last_line(self.process_output()))
    }

    /// Returns the time from the scheduled time to the start, or `None` if it has not started.
    pub fn lateness(&self) -> Option<Duration> {
        let start = self.work_start().map_or(self.started_at, |start| start.latest);
        start.map(|at| at.saturating_since(self.due))
    }
}

/// Result of an execution, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunResult {
    /// [`Outcome::Succeeded`], [`Outcome::Failed`] or [`Outcome::Lost`].
    pub outcome: Outcome,
    /// Why it did not succeed; empty on success.
    pub reason: String,
    /// The exit code of the process, if it ended by itself.
    pub exit_code: Option<i32>,
    /// The last [`OUTPUT_LEN_MAX`] bytes of the output, as text (invalid UTF-8 replaced).
    pub output: String,
    /// Whether the beginning of `output` was cut off.
    pub output_truncated: bool,
    /// The values that the execution gives to later steps or to child jobs.
    #[serde(default, rename = "results@2")]
    pub results: Values,
}

impl RunResult {
    /// Returns a result without exit code, output and values.
    pub fn new(outcome: Outcome, reason: String) -> Self {
        let (output, results) = (String::new(), Values::new());
        Self { outcome, reason, exit_code: None, output, output_truncated: false, results }
    }
}

impl StepStatus {
    /// Returns the outcome of a step that has ended with this status without being executed.
    #[doc(hidden)]
    pub fn outcome(self) -> Outcome {
        match self {
            Self::Succeeded => Outcome::Succeeded,
            Self::Pending | Self::Active | Self::Failed => Outcome::Failed,
            Self::LeftOut | Self::Blocked => Outcome::Skipped,
        }
    }
}
