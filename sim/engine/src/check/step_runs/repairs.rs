//! No process starts for work that has succeeded, was marked as done or was lost, unless a client
//! insists. Clients with the feature `careful` never do, with any command.
//!
//! This checker knows no plan of the product. A piece of work is named by its scheduled time, and
//! by the jobs, steps and items that lead to it. A changed job has other work.

use std::collections::BTreeMap;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeName, Revision};
use cronclave_core::jobs::execution::{Execution, Outcome, Trigger};
use cronclave_core::jobs::options::RunOn;
use cronclave_core::jobs::options::steps::{StepRunOn, Steps};
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::StepRuns;
use crate::check::model::actual::Actual;
use crate::check::terms::roots_of;
use crate::check::violations::Judge;

/// A job, and one of its steps with the position of an item.
type Place = (JobName, Revision, Option<(String, usize)>);

/// The first attempts of a piece of work, and its marks.
type Tries = BTreeMap<ExecutionId, Try>;

#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// By the time, and the places from the process up to the run that no step has called.
    pieces: BTreeMap<(Wall, Vec<Place>), Tries>,
    /// The piece and the first attempt of each execution.
    attempts: BTreeMap<ExecutionId, ((Wall, Vec<Place>), ExecutionId)>,
    /// The entry with which each run has got its last round, if that is a rerun.
    requested: BTreeMap<ExecutionId, LogIndex>,
    /// The step that has called each run. Its work stays that of the caller if a client reruns it.
    callers: BTreeMap<ExecutionId, ExecutionId>,
}

/// A first attempt with its retries.
#[derive(Debug)]
struct Try {
    group: ExecutionId,
    node: Option<NodeName>,
    outcome: Outcome,
    /// The entry that has recorded the outcome.
    since: LogIndex,
    /// The entry of the rerun that it belongs to.
    requested: Option<LogIndex>,
    follows_parent: bool,
    /// Whether its group is for all nodes of the piece.
    is_whole: bool,
}

/// Returns whether the manual names no reason to run a step again after its success.
fn stays_done(steps: &Steps, at: usize) -> bool {
    let all = steps.all();
    all[at].run_on == StepRunOn::Success
        && all.iter().all(|it| !it.undoes.contains(&at))
        && all[at].parents.iter().all(|it| !all[*it].may_fail && stays_done(steps, *it))
}

impl StepRuns {
    /// Notes what an entry says about pieces of work.
    pub(super) fn follow_work(&mut self, actual: &Actual) {
        let (state, index) = (&actual.after, actual.after.applied().unwrap_or_default());
        for change in &actual.changes {
            // A client that deletes the history of a job gives up the knowledge of what is done.
            if let Change::Forget(job) = change {
                self.repairs.pieces.retain(|(_, places), _| places.iter().all(|it| it.0 != *job));
            }
        }
        for execution in actual.records.values() {
            let is_new =
                execution.outcome.is_open() && actual.before.open_execution(execution.id).is_none();
            if is_new && execution.id == execution.run() && execution.is_rerun() {
                self.repairs.requested.insert(execution.id, index);
            }
            self.repairs.callers.extend(execution.caller().map(|it| (execution.run(), it.step)));
            let before = execution.course.after.filter(|_| execution.is_retry());
            if let Some(known) = self.repairs.attempts.get(&before.unwrap_or(execution.id)).cloned()
            {
                let tries = self.repairs.pieces.get_mut(&known.0);
                if let Some(it) = tries.and_then(|it| it.get_mut(&known.1))
                    && it.outcome != Outcome::Succeeded
                {
                    (it.outcome, it.since) = (execution.outcome, index);
                }
                self.repairs.attempts.insert(execution.id, known);
            } else if before.is_none() && state.level() >= Level(11) {
                self.add_try(state, execution, index);
            }
        }
    }

    fn add_try(&mut self, state: &State, execution: &Execution, since: LogIndex) -> Option<()> {
        let node = execution.node.as_ref().map(|it| it.name.clone());
        if node.is_none() && (execution.mark().is_none() || execution.course.workflow.is_some()) {
            return None;
        }
        let (mut places, mut own) = (Vec::new(), execution);
        let root = loop {
            let (execution, step) = (self.records.get(&own.run())?, own.course.step.as_ref());
            if let Some((step, round)) = step.zip(execution.course.workflow.as_ref()) {
                stays_done(&round.definition, round.definition.find(&step.name).ok()?)
                    .then_some(())?;
            }
            places.push((own.job.clone(), own.revision, step.map(|it| (it.name.clone(), it.part))));
            let Some(caller) = self.repairs.callers.get(&execution.id) else { break execution };
            own = self.records.get(caller)?;
        };
        let rules = state.job(&root.job)?.spec.rules();
        // A handler runs for each failure, and independent parents each have their own times.
        if rules.run_on == RunOn::Failure
            || roots_of(state, &root.job).len() > 1
            || root.course.with.is_some()
        {
            return None;
        }
        let (key, requested) =
            ((root.time(), places), self.repairs.requested.get(&root.id).copied());
        let follows_parent = root.trigger == Trigger::Parent && root.earlier_rounds().is_empty();
        let (group, outcome) = (execution.group, execution.outcome);
        let is_whole = execution.required_nodes().is_empty();
        let new = Try { group, node, outcome, since, requested, follows_parent, is_whole };
        self.repairs.pieces.entry(key.clone()).or_default().insert(execution.id, new);
        self.repairs.attempts.insert(execution.id, (key, execution.id));
        Some(())
    }

    /// The process of an execution starts.
    pub(crate) fn check_repair(&mut self, judge: &mut Judge, id: ExecutionId) -> Option<()> {
        let (key, _) = self.repairs.attempts.get(&id)?;
        let tries = self.repairs.pieces.get(key)?;
        let (own, (job, revision, _)) = (tries.get(&id)?, key.1.last()?);
        let requested = own.requested?;
        let marks = self.repairs.pieces.get(&(key.0, vec![(job.clone(), *revision, None)]));
        let marks = marks.into_iter().flatten().filter(|it| it.1.node.is_none());
        let may_be_done = |it: &Try| matches!(it.outcome, Outcome::Succeeded | Outcome::Lost);
        let repeated = tries.iter().chain(marks).find(|(_, it)| {
            let mut group = tries.values().filter(|other| other.group == it.group);
            // Which children follow is decided before their parent runs.
            let is_known = it.since < requested && (!own.follows_parent || it.requested.is_none());
            is_known
                && may_be_done(it)
                && (it.node == own.node || (it.is_whole && group.all(may_be_done)))
        });
        self.count.check(judge, repeated.is_none(), || {
            format!("{id} starts {key:?} again, which nobody has asked for: {repeated:?}")
        });
        Some(())
    }
}
