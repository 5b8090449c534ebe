//! What a [live run](crate::live_run) needs to change a run while it goes on.

use super::{Detail, Event, Sim, expectations, observers};
use crate::plan::Plan;
use crate::story::Moment;

impl Sim {
    /// Removes the events for the steps of the plan. The caller has to deliver them.
    pub(crate) fn unschedule_steps(&mut self) {
        self.due.retain(|(_, event)| !matches!(event, Event::Step(_)));
    }

    /// Returns the number of completed steps.
    pub(crate) fn steps_done(&self) -> usize {
        self.steps_done
    }

    /// Continues with a plan that differs only in its future steps.
    pub(crate) fn replace_plan(&mut self, plan: &Plan) {
        self.steps.clone_from(&plan.steps);
        self.hears_events = expectations::hears_events(plan);
        self.checkers.set_setup(observers::setup(plan));
    }

    /// Sets how much is recorded from now on.
    pub(crate) fn set_detail(&mut self, detail: Detail) {
        self.detail = detail;
    }

    /// Removes and returns the events that were recorded so far.
    pub(crate) fn take_moments(&mut self) -> Vec<Moment> {
        std::mem::take(&mut self.story.moments)
    }
}
