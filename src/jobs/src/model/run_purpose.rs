//! Why a run exists, which scheduled times it is for, and which rounds came before it.

use std::sync::Arc;

use crate::model::execution::{Execution, Outcome, Trigger};
use crate::model::job::Job;
use crate::model::lineage::Purpose;
use crate::model::run_details::{EarlierRound, Mark};
use crate::model::run_values::Values;
use crate::model::text_ends::head;
use crate::time::Wall;

/// The most bytes of the reason of an earlier round. The records of its steps have all of it.
const REASON_LEN_MAX: usize = 240;

#[doc(hidden)]
impl Execution {
    /// Returns why its run exists. An execution of a step does not know that.
    pub fn purpose(&self) -> Purpose {
        match &self.course.lineage {
            _ if self.chosen_time().is_some() || !self.earlier_rounds().is_empty() => {
                Purpose::Rerun
            }
            _ if self.is_manual() => Purpose::Manual,
            Some(lineage) => lineage.purpose,
            None => Purpose::Scheduled,
        }
    }

    /// Returns whether its run is for a chosen time, is a further round, or follows such a run.
    pub fn is_rerun(&self) -> bool {
        self.purpose().is_rerun()
    }

    /// Returns whether a client or a backfill has started its run.
    pub fn is_manual(&self) -> bool {
        self.trigger == Trigger::Manual || self.course.is_manual_retry
    }

    /// Returns whether its run is for the moment of its request, which is no scheduled time.
    pub fn is_for_now(&self) -> bool {
        self.is_manual() && self.chosen_time().is_none() && self.time() == self.due
    }

    /// Returns whether it says anything about a scheduled time. A skipped manual run does not.
    pub fn concerns_schedule(&self) -> bool {
        let is_skipped = (self.trigger, self.outcome) == (Trigger::Manual, Outcome::Skipped)
            && self.node.is_none()
            && self.backfill().is_none();
        !is_skipped && !self.is_for_now()
    }

    /// Returns the time that a client or a backfill has chosen for its run; `None` for a step.
    pub fn chosen_time(&self) -> Option<Wall> {
        if self.course.step.is_some() { None } else { self.course.request.as_ref()?.time }
    }

    /// Returns its [time](Self::time), and those of further parents that it makes up for.
    pub fn times(&self) -> impl Iterator<Item = Wall> {
        let others = self.course.lineage.iter().flat_map(|it| it.also_for.iter().copied());
        std::iter::once(self.time()).chain(others.filter(|time| *time != self.time()))
    }

    /// Returns whether its run follows one that does not count for its scheduled time.
    pub fn follows_variant(&self) -> bool {
        self.course.lineage.as_ref().is_some_and(|lineage| lineage.is_variant)
    }

    /// Returns the decision of a person that its scheduled time is done.
    pub fn mark(&self) -> Option<&Mark> {
        self.course.request.as_ref()?.mark.as_ref()
    }

    /// Returns the rounds of its run before the present one, oldest first.
    pub fn earlier_rounds(&self) -> &[EarlierRound] {
        self.course.request.as_ref().map_or(&[], |request| &request.earlier_rounds)
    }

    /// Returns what the next round of its run keeps of this one. That round has `next_params`.
    pub fn as_earlier_round(&self, next_params: &Values) -> EarlierRound {
        let params = self.course.request.as_ref().map(|it| it.params.clone()).unwrap_or_default();
        EarlierRound {
            outcome: self.outcome,
            reason: head(&self.reason, REASON_LEN_MAX).to_owned(),
            started_at: self.started_at,
            finished_at: self.finished_at,
            expect: self.course.expect,
            params: Some(params).filter(|params| params != next_params),
        }
    }

    /// Returns the record with the result and the parameters of the round before.
    pub fn previous_round(&self) -> Option<Self> {
        let round = self.earlier_rounds().last()?.clone();
        let EarlierRound { outcome, reason, started_at, finished_at, expect, params } = round;
        let mut execution = Self { outcome, reason, started_at, finished_at, ..self.clone() };
        execution.course.expect = expect;
        // That is the start of the newest round. An earlier one has its own in `started_at`.
        execution.course.workflow.iter_mut().for_each(|run| Arc::make_mut(run).start = None);
        let request = Arc::make_mut(execution.course.request.as_mut()?);
        request.earlier_rounds.pop();
        request.mark = None;
        if let Some(params) = params {
            request.params = params;
        }
        Some(execution)
    }
}

#[doc(hidden)]
impl Job {
    /// Returns the latest scheduled time about which a record says something. For a manual run that
    /// is the one before it, so a rerun of that time can still show that the job works again.
    pub fn scheduled_time_of(&self, execution: &Execution) -> Wall {
        let time = execution.span.map_or(execution.time(), |span| span.last);
        if execution.is_for_now() && self.next.is_some() { time.min(self.cursor) } else { time }
    }
}
