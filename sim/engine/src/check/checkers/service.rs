//! The machines that the simulated cluster reports as well, and their duties.

use std::time::Duration;

use cronclave_core::id::NodeId;
use cronclave_core::state::State;
use cronclave_core::time::{Mono, Wall};
use cronclave_scheduler::planning::reruns::result::RerunPlan;

use super::Checkers;
use crate::check::OldWork;
use crate::check::cluster::survivors::is_awaited_survivor;
use crate::check::exemptions::Exemption;
use crate::check::runs::duties::{Duty, InService, duties};

impl Checkers {
    /// A machine has been in service for long enough that no earlier fault excuses it any more.
    pub(crate) fn recovered(&mut self, at: Mono, host: usize) {
        if self.availability.is_troubled(host) {
            self.availability.calm(at, host);
        }
    }

    /// Notes whether all nodes that run are well and reach each other.
    pub(crate) fn on_network(&mut self, at: Mono, is_sound: bool) {
        self.availability.set_sound(at, is_sound);
    }

    /// The leader has a working session with this node.
    pub(crate) fn on_reached(&mut self, at: Mono, id: NodeId, patience: Duration) {
        self.availability.on_reached(at, id, patience);
    }

    /// The plan changes a machine or a link.
    pub(crate) fn on_machines_changed(&mut self) {
        self.fleet.on_machines_changed();
    }

    /// Returns what users wait for, as far as these machines can do it.
    pub(crate) fn duties_of(&self, hosts: &[usize], wall: Wall) -> Vec<Duty> {
        let (world, runs) = ((&self.model, &self.availability), (&self.ledger, &self.job_rules));
        let mut duties = duties(world, runs, if self.has_log() { hosts } else { &[] }, wall);
        let has_lease = |id| {
            self.model.actual.after.live_execution(id).is_some_and(|it| it.course.lease.is_some())
        };
        duties.retain(|duty| {
            !matches!(duty, Duty::Record(id)
                if has_lease(*id) && Exemption::LeaseForgotten.allows(self.setup.may_set_back))
        });
        let is_awaited = |id| is_awaited_survivor(&self.model.actual.after, id);
        duties.retain(|duty| {
            !matches!(duty, Duty::GiveUp(id) if Exemption::SurvivorAwaited.allows(is_awaited(*id)))
        });
        duties
    }

    /// Checks the requests and the slots that wait for the machines in service.
    pub(crate) fn on_service(&mut self, (at, wall): (Mono, Wall), in_service: &InService) {
        (self.judge.at, self.judge.wall) = (at, wall);
        if self.has_log() {
            let cluster = (&self.model.actual.after, &self.availability);
            self.requests.check_answers(&mut self.judge, cluster, in_service.calm.map(|it| it.0));
            let is_in =
                |id| self.availability.host_of(id).is_some_and(|it| in_service.hosts.contains(&it));
            let nodes = self.availability.up().map(|(id, _)| id).filter(|id| is_in(*id));
            self.fleet.on_service(&mut self.judge, &self.model, nodes.collect(), in_service.calm);
        }
    }

    /// A client with `state` has planned a rerun of all jobs from `since` on.
    pub(crate) fn on_rerun_plan(&mut self, (state, since): (&State, Wall), plan: &RerunPlan) {
        if self.has_log() && self.known_limits() == Default::default() {
            self.step_runs.check_rerun_plan(&mut self.judge, (state, since), plan);
        }
    }

    /// Takes out the work that a new cluster must not repeat if it continues from `data`.
    pub(crate) fn take_old_work(&mut self, data: State, has_history: bool) -> Option<OldWork> {
        self.has_log().then(|| self.step_runs.take_old_work(data, has_history, &self.setup))
    }
}
