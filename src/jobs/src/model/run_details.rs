//! What an execution knows about its run: [`RunRequest`], [`RunTimes`], [`StepExecution`].

use std::sync::Arc;

use cronclave_base::constructor;
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex, NodeName};
use crate::model::options::Expect;
use crate::model::outcome::Outcome;
use crate::model::run_values::{Datum, Values, len_of};
use crate::time::Wall;

/// The time and the values with which a run was created. All its attempts share them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunRequest {
    /// The scheduled time that the run is for, if a client or a backfill has chosen one.
    pub time: Option<Wall>,
    /// The values of the job's parameters.
    pub params: Values,
    /// The results of the parent job, if the job has only one.
    pub inputs: Values,
    /// The backfill that has created the run.
    pub backfill: Option<ExecutionId>,
    /// Whether no child jobs follow the run.
    pub is_without_children: bool,
    /// The only nodes that the run is for; empty for all that its job has.
    #[doc(hidden)]
    #[serde(default, rename = "nodes@2")]
    pub nodes: Vec<NodeName>,
    /// The decision of a person that stands in for the run.
    #[doc(hidden)]
    #[serde(default, rename = "mark@2")]
    pub mark: Option<Mark>,
    /// The rounds of a workflow's run before the present one, oldest first.
    #[doc(hidden)]
    #[serde(default, rename = "earlier_rounds@2")]
    pub earlier_rounds: Vec<EarlierRound>,
    /// Whether its period follows from the present schedule, even if the job had another one then.
    #[doc(hidden)]
    #[serde(default, rename = "is_by_present_schedule@2")]
    pub is_by_present_schedule: bool,
    /// The rerun that has planned the run, and has decided which children follow it.
    #[doc(hidden)]
    #[serde(default, rename = "rerun@2")]
    pub rerun: Option<ExecutionId>,
    /// The step of another job that has started the run.
    #[doc(hidden)]
    #[serde(default, rename = "caller@2")]
    pub caller: Option<Arc<Caller>>,
    /// The jobs after this one that have done work for its time, and so do not follow it.
    #[doc(hidden)]
    #[serde(default, rename = "spared@2")]
    pub spared: Vec<JobName>,
    /// Whether its client has not agreed to run lost work again. Called jobs need to know that.
    #[doc(hidden)]
    #[serde(default, rename = "spares_lost@2")]
    pub spares_lost: bool,
    /// Whether an earlier round had a caller.
    #[doc(hidden)]
    #[serde(default, rename = "was_called@2")]
    pub was_called: bool,
    /// Whether its client has agreed to repeat finished work. Called jobs need to know that.
    #[doc(hidden)]
    #[serde(default, rename = "allows_repeats@2")]
    pub allows_repeats: bool,
    /// The time zone in which earlier runs for its time had their date, if only their records tell.
    #[doc(hidden)]
    #[serde(default, rename = "zone@2")]
    pub zone: String,
    /// Whether this round adds work to a run that had succeeded, and does not repeat that run.
    #[doc(hidden)]
    #[serde(default, rename = "adds_work@2")]
    pub adds_work: bool,
    /// The piece of work for which a step has called the run.
    #[doc(hidden)]
    #[serde(default, rename = "called_for@2")]
    pub called_for: Option<CalledFor>,
}

/// The checksum of the jobs, steps and items that lead to a call. Two called runs for one time that
/// have the same one do the same work, so the later one takes the place of the earlier one.
///
/// If two different calls have the same checksum, a rerun asks for a consent that it does not need.
/// If they have the same parameters too, the repair of one can count for the other.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CalledFor(u32);

impl CalledFor {
    /// Returns the checksum for an `item` of a `step` of the job that the entry `job` has created.
    /// `above` is that of the step's own run.
    pub fn new(
        above: Option<Self>,
        job: LogIndex,
        step: &str,
        item: Option<(String, usize)>,
    ) -> Self {
        let item = item.map(|(value, count)| format!("{count} {value}"));
        let text = format!("{} {step} {}", job.0, item.unwrap_or_default());
        Self(crc32c::crc32c_append(above.map_or(0, |it| it.0), text.as_bytes()))
    }
}

/// The step that has started a run of another job, and waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Caller {
    /// The execution of the step.
    pub step: ExecutionId,
    /// The run of the step.
    pub run: ExecutionId,
    /// The number of calls that lead to the called run.
    pub depth: usize,
    /// The labels for whose limits the calling runs count. The called run shares their places.
    pub labels: Vec<String>,
    /// The runs that lead to the call, nearest first, and whether a cancel of each reaches it. It
    /// does not reach through a step with `run_on: always`.
    #[doc(hidden)]
    #[serde(default, rename = "chain@2")]
    pub chain: Vec<(ExecutionId, bool)>,
}

impl Caller {
    #[doc(hidden)]
    pub fn new(step: ExecutionId, run: ExecutionId, depth: usize, labels: Vec<String>) -> Self {
        Self { step, run, depth, labels, chain: Vec::new() }
    }
}

/// The decision of a person that a scheduled time is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Mark {
    /// The name of the client, or else its address.
    pub by: String,
    /// The person's note.
    pub note: String,
}

constructor!(Mark { by: String, note: String });

/// The result of a round of a workflow's run that another round has followed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EarlierRound {
    /// How the round ended.
    pub outcome: Outcome,
    /// The beginning of its reason.
    pub reason: String,
    /// The time at which the work of the round started.
    pub started_at: Option<Wall>,
    /// The time at which the round ended.
    pub finished_at: Option<Wall>,
    pub(crate) expect: Expect,
    /// Its parameters, unless they are those of the next round.
    pub(crate) params: Option<Values>,
}

impl RunRequest {
    /// Returns the request for a run with these values.
    #[doc(hidden)]
    pub fn new(params: Values, inputs: Values) -> Self {
        Self { params, inputs, ..Self::default() }
    }

    /// Returns about how many bytes its values and texts have.
    pub(crate) fn weight(&self) -> usize {
        let of_round = |it: &EarlierRound| it.reason.len() + it.params.as_ref().map_or(0, len_of);
        len_of(&self.params)
            + len_of(&self.inputs)
            + self.nodes.iter().map(|node| node.as_str().len()).sum::<usize>()
            + self.earlier_rounds.iter().map(of_round).sum::<usize>()
    }
}

/// The time that a run is for and the scheduled time before it, as processes get them: in RFC 3339,
/// with the offset of the job's time zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunTimes {
    /// The time that the run is for.
    pub time: String,
    /// The scheduled time before it; `None` if the schedule has none.
    pub previous: Option<String>,
    /// The name of the time zone with which a workflow began; empty for the present one of the job.
    #[doc(hidden)]
    #[serde(default, rename = "zone@2")]
    pub zone: String,
}

impl RunTimes {
    #[doc(hidden)]
    pub fn new(time: String, previous: Option<String>) -> Self {
        Self { time, previous, zone: String::new() }
    }
}

/// The place of an execution in the run of a workflow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepExecution {
    /// The id of the run.
    pub run: ExecutionId,
    /// The round of the run: 1, and one more for each repeat.
    pub round: u32,
    /// The name of the step.
    pub name: String,
    /// The position of the step among those of the round.
    #[doc(hidden)]
    pub position: usize,
    /// The position of the element of `for_each`; 0 for other steps.
    pub part: usize,
    /// The element of `for_each`.
    pub item: Option<Datum>,
    /// The only nodes that can run it; empty for all that match its tags.
    #[doc(hidden)]
    pub nodes: Vec<NodeName>,
    /// Whether it waits for the decision of a person, and needs no node.
    pub is_approval: bool,
    /// Its progress, if it runs another job or waits for one.
    #[doc(hidden)]
    #[serde(default, rename = "link@2")]
    pub link: Option<LinkProgress>,
    /// Whether it was lost in a step with `run_on: always`. Its process can outlast that version.
    #[doc(hidden)]
    #[serde(default, rename = "is_lost_cleanup@2")]
    pub is_lost_cleanup: bool,
}

/// The progress of a step that runs another job or waits for one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LinkProgress {
    /// The run that the step has called.
    pub called: Option<ExecutionId>,
    /// Whether the timeout of the step has cancelled that run.
    pub is_timed_out: bool,
    /// Whether the leader has found that the awaited job has not succeeded yet.
    #[doc(hidden)]
    #[serde(default, rename = "is_blocked@2")]
    pub is_blocked: bool,
}

/// The place of an execution among those of a run that go through their nodes in turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InTurn {
    /// The most executions of the run that may have been started and not have ended.
    pub at_once: u32,
    /// The position of its node. A retry keeps it.
    pub place: u32,
}

constructor!(InTurn { at_once: u32, place: u32 });
