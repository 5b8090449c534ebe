//! What a [live run](crate::live_run) needs to change and watch a run while it goes on.

use std::collections::BTreeSet;
use std::sync::Arc;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::id::{ExecutionId, NodeId};

use super::{Detail, Event, Sim, expectations, observers};
use crate::check::observations::Start;
use crate::plan::Plan;
use crate::story::Moment;

impl Sim {
    /// Removes the events for the steps of the plan. The caller has to deliver them.
    pub(crate) fn unschedule_steps(&mut self) {
        self.todo.due.retain(|(_, event)| !matches!(event, Event::Step(_)));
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

    /// Keeps all starts of processes from now on.
    pub(crate) fn keep_launches(&mut self) {
        self.launches = Some(Vec::new());
    }

    pub(super) fn keep_launch(&mut self, start: Start, spec: &LaunchSpec) {
        let Some(launches) = &mut self.launches else { return };
        let run = spec.run.variables.get("CRONCLAVE_RUN").and_then(|id| id.parse().ok());
        // Commands can be long, and no score needs them.
        let start = Start { config: Default::default(), ..start };
        launches.push((start, run.unwrap_or(spec.execution)));
    }

    /// Returns the starts of processes in order, each with the id of its run.
    pub(crate) fn launches(&self) -> &[(Start, ExecutionId)] {
        self.launches.as_deref().unwrap_or_default()
    }

    /// Returns the voters that the server on `host` knows.
    pub(crate) fn known_voters(&self, host: usize) -> Option<Arc<BTreeSet<NodeId>>> {
        Some(Arc::clone(&self.machines[host].host.as_ref()?.status().voters))
    }

    /// Returns whether `hub` is one of a quorum of `voters` that run, can write and reach it.
    pub(crate) fn reaches_quorum(&self, hub: usize, voters: &BTreeSet<NodeId>) -> bool {
        let is_cut = |from: usize, to: usize| self.net.is_cut(from, to) || self.hung[to][from];
        let answers = |&host: &usize| {
            let (machine, disk) = (&self.machines[host], self.machines[host].disk_faults);
            let is_voter = machine.host.as_ref().is_some_and(|node| voters.contains(&node.id));
            let is_linked = !is_cut(host, hub) && !is_cut(hub, host);
            is_voter && is_linked && !machine.is_paused && !disk.is_full && !disk.hangs
        };
        answers(&hub) && (0..self.machines.len()).filter(answers).count() > voters.len() / 2
    }
}
