//! The work that a lost cluster has done after the end of the data from which another one
//! continues: [`OldWork`]. No process of the new cluster does it again, because its clients never
//! insist on lost work.
//!
//! A rerun that a client has requested after the end of the data does not count. Nothing in the
//! data hints at it.

use std::collections::BTreeSet;

use cronclave_core::id::{ExecutionId, JobName, LogIndex, NodeName};
use cronclave_core::jobs::backfill::BackfillStatus;
use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::run_values::Values;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;

use super::StepRuns;
use super::pieces::Piece;
use super::repairs::{Repairs, Try, has_one_run_a_time, repeated};
use crate::check::Setup;
use crate::check::exemptions::Exemption;

#[derive(Debug)]
pub(crate) struct OldWork {
    repairs: Repairs,
    /// The state at the end of the data.
    data: State,
    /// Whether the new cluster has the execution history of the old one.
    has_history: bool,
    may_repeat: bool,
}

impl StepRuns {
    /// Takes out what the cluster has done, or may have done, that `data` does not show as ended.
    pub(crate) fn take_old_work(
        &mut self,
        data: State,
        has_history: bool,
        setup: &Setup,
    ) -> OldWork {
        let mut repairs = std::mem::take(&mut self.repairs);
        let mut pieces = std::mem::take(&mut repairs.pieces);
        // Other clients may have insisted on anything, or have given other parameters.
        let insisted = pieces.iter().filter(|(_, tries)| {
            !setup.is_careful && tries.values().any(|it| it.origin.requested.is_some())
        });
        let insisted = BTreeSet::from_iter(insisted.map(|(piece, _)| piece.time));
        // A backfill with other parameters does other work, also after it is resumed.
        let unended = data.backfills().filter(|it| !it.status.has_ended()).map(|it| &it.plan);
        let others = unended.filter(|plan| {
            let params = data.job(&plan.job).map(|it| &it.spec.rules().params);
            params.is_some_and(|it| it.with_defaults(Values::new()) != plan.options.params)
        });
        let others = Vec::from_iter(others.map(|it| it.options.from..=it.options.to));
        pieces.retain(|piece, _| {
            !insisted.contains(&piece.time)
                && (setup.is_careful || !others.iter().any(|it| it.contains(&piece.time)))
                && repairs.mark_of(piece).is_none_or(|it| Some(it) > data.applied())
                && setup.history == Default::default()
        });
        repairs.pieces = pieces;
        let may_repeat = !setup.is_careful || setup.may_repeat_whole || setup.allows_repeats;
        OldWork { repairs, data, has_history, may_repeat }
    }
}

impl OldWork {
    /// Judges the start of a first attempt on `node`. `state` is that of the new cluster, and
    /// `is_recorded` says whether its history has an execution of a job as a success.
    pub(crate) fn wrong_start(
        &mut self,
        (state, execution, node): (&State, &Execution, &NodeName),
        is_recorded: impl Fn(&JobName, ExecutionId) -> bool,
    ) -> Option<String> {
        let piece = self.piece_of(state, execution).filter(|_| !execution.is_retry())?;
        let counts = |it: &Try| {
            let is_unknown = Some(it.since) > self.data.applied();
            let is_hidden = match it.outcome == Outcome::Succeeded {
                // The data or the node had the result after all, so the work is merely finished.
                true if self.has_history && is_recorded(&execution.job, it.last) => false,
                true => is_unknown,
                false => it.outcome == Outcome::Lost && (is_unknown || self.has_history),
            };
            let is_done = it.outcome == Outcome::Succeeded && self.has_history;
            // A finished step may run again after a step before it.
            let stays_done = !self.may_repeat && piece.places.iter().all(|it| it.step.is_none());
            // An edit after the end of the data can move a night that had ended to a later time.
            let is_moved = piece.time != execution.time()
                && execution.time() <= self.data.last_stamp()
                && it.origin.revisions.iter().any(|it| Some(LogIndex(it.0)) > self.data.applied());
            let has_failed_in_data =
                it.retry_failed.is_some_and(|at| Some(at) <= self.data.applied());
            let is_known = self.could_know(it, &piece) && !is_moved;
            it.has_started
                && is_known
                && (is_hidden || (is_done && stays_done))
                && !Exemption::OlderLevel.allows(self.is_forgotten_plan(it))
                && !Exemption::LossRetried.allows(is_unknown && has_failed_in_data)
        };
        let old = repeated(self.repairs.pieces.get(&piece)?, node, counts)?;
        let (id, job, outcome) = (execution.id, &execution.job, old.outcome.as_str());
        Some(format!(
            "{id} of {job} starts {piece} without consent, though {} of the lost cluster has \
             {outcome}",
            old.last
        ))
    }

    /// Returns whether the old cluster could start a try without a request that the data lacks.
    fn could_know(&self, it: &Try, piece: &Piece) -> bool {
        it.origin.cause.is_none_or(|(index, backfill)| {
            let mut running =
                self.data.backfills().filter(|it| it.status == BackfillStatus::Running);
            Some(index) <= self.data.applied()
                || running.any(|it| Some(it.id) == backfill && it.plan.times.contains(&piece.time))
        })
    }

    /// Returns whether a try is for a remaining time of a backfill or a rerun, which a recovery
    /// notes only from level 12 on.
    fn is_forgotten_plan(&self, it: &Try) -> bool {
        self.has_history
            && self.data.level() < Level::RECORDED_WORK
            && it.origin.cause.is_some_and(|(index, _)| Some(index) > self.data.applied())
    }

    fn piece_of(&mut self, state: &State, execution: &Execution) -> Option<Piece> {
        let number = self.repairs.names.job(&execution.job, self.data.job(&execution.job)?.created);
        let run = match &execution.course.step {
            Some(step) => state.open_execution(step.run)?,
            None => execution,
        };
        let is_old = self.has_history && Some(run.group.claim) <= self.data.applied();
        let above = match run.caller() {
            Some(caller) => self.piece_of(state, state.open_execution(caller.step)?)?,
            None if is_old => self.repairs.origins.get(&run.group)?.above.clone(),
            None if has_one_run_a_time(state, run) => {
                let job = state.job(&run.job)?;
                let time = self.repairs.names.period(state, (job, number), run.time());
                Piece { time, twin: None, places: Vec::new() }
            }
            None => return None,
        };
        Some(above.below(number, execution, run))
    }
}
