//! Prepares another round of a run from its record in the history: [`plan`].

use std::sync::Arc;

use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::run_values::Values;
use crate::model::workflow_run::{RepeatFrom, WorkflowRun};
use crate::state::State;
use crate::state::incidents::MAY_HAVE_RUN;
use crate::state::level::Level;
use crate::state::run_command::Repeat;

/// The definition with which a run is repeated after its job was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Version {
    /// That of the job now. Steps are matched by name, and new ones run.
    Current,
    /// That of the last round of the run.
    Original,
}

/// The reason why a run cannot be repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RepeatError {
    /// The run has not ended.
    #[error("the run has not ended: wait for it, or cancel it")]
    Active,
    /// The steps of the job are not those of the run, and the client has not chosen.
    #[error("the job has changed since this run: choose the version current or original")]
    Changed,
    /// The text says why, and what to do.
    #[error("{0}")]
    Impossible(String),
}

/// Returns the last round of a run. Below level 12, a record in doubt shows the steps that a lost
/// cluster may have run as blocked. A round that has waited at a recovery shows them as pending.
pub(crate) fn recorded_round(execution: &Execution) -> Option<Arc<WorkflowRun>> {
    let mut round = Arc::clone(execution.course.workflow.as_ref()?);
    if execution.course.is_in_doubt {
        let round = Arc::make_mut(&mut round);
        round.lose_later_steps(MAY_HAVE_RUN);
        if execution.outcome == Outcome::Skipped {
            round.lose_pending_steps(MAY_HAVE_RUN);
        }
    }
    Some(round)
}

/// Returns the command for another round of the run `execution`. `state` must not be newer than the
/// history from which the record was read.
///
/// # Errors
/// If the run cannot be repeated in this way.
pub fn plan(
    state: &State,
    execution: &Execution,
    from: &RepeatFrom,
    version: Option<Version>,
) -> Result<Repeat, RepeatError> {
    let impossible = |text: &str| RepeatError::Impossible(text.to_owned());
    if execution.outcome.is_open() || state.open_execution(execution.id).is_some() {
        return Err(RepeatError::Active);
    }
    let run = recorded_round(execution).ok_or_else(|| {
        let job = &execution.job;
        impossible(&format!(
            "no step has run in it: use cronclave job run {job} --for {}",
            execution.time()
        ))
    })?;
    let job = state.job_of(execution).ok_or_else(|| impossible("its job was deleted"))?;
    let (steps, inherited, revision) = job.steps();
    let (definition, params) = match version {
        None if (&steps, &inherited) != (&run.definition, &run.inherited) => {
            return Err(RepeatError::Changed);
        }
        None | Some(Version::Original) => {
            ((run.definition.clone(), run.inherited.clone(), run.revision), run.params.clone())
        }
        Some(Version::Current) if steps.is_empty() => {
            return Err(impossible("the job has no steps now"));
        }
        Some(Version::Current) => {
            let declared = &job.spec.rules().params;
            let mut kept: Values = run.params.clone();
            kept.retain(|name, _| declared.get(name).is_ok());
            ((steps, inherited, revision), declared.of_run(&kept).map_err(RepeatError::Impossible)?)
        }
    };
    let next = WorkflowRun::new(definition, run.times.clone(), params);
    let mut round = run.repeated(next, from).map_err(|it| RepeatError::Impossible(it.into()))?;
    if state.level() < Level::RECORDED_WORK {
        round.set_aside.clear();
    }
    let started_at = execution.work_start().and_then(|it| it.latest).or(execution.started_at);
    let mut execution = Execution { output: Arc::from(""), started_at, ..execution.clone() };
    execution.course.workflow = None;
    let insists = matches!(from, RepeatFrom::Start | RepeatFrom::Step(_));
    // The terms of the last round do not hold for this one.
    if let Some(request) = execution.course.request.as_mut().map(Arc::make_mut) {
        (request.spared, request.spares_lost, request.allows_repeats) = Default::default();
        request.is_without_children &= execution.trigger == Trigger::Manual;
        request.adds_work &= !insists;
    }
    if execution.outcome == Outcome::Succeeded && !insists && state.level() >= Level::RECORDED_WORK
    {
        Arc::make_mut(execution.course.request.get_or_insert_default()).adds_work = true;
    }
    execution.course.lineage.iter_mut().for_each(|it| Arc::make_mut(it).spared.clear());
    let read_at = state.applied().unwrap_or_default();
    let mark = if let RepeatFrom::Done(it) = from { Some(Box::new(it.clone())) } else { None };
    let (record, round) = (Arc::new(execution), Arc::new(round));
    Ok(Repeat { record, round, revision: job.revision, read_at, mark })
}
