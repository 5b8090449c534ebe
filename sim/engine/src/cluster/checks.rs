//! Calls the [checkers of the cluster](crate::check::cluster), and keeps their facts up to date.
//!
//! No rule is judged here. A checker runs only inside [`Sim::check`], where it cannot reach the
//! cluster except through its view.

use std::time::Duration;

use cronclave_core::codec::record::Record;
use cronclave_core::state::level::Level;
use cronclave_core::time::Mono;

use super::machine::Machine;
use super::observers::skew_max;
use super::sessions::Packet;
use super::{Event, Sim};
use crate::check::cluster::sink::Sink;
use crate::check::cluster::time_bounds::{promptness, service};
use crate::check::cluster::view::View;
use crate::check::cluster::{ClusterCheckers, copies, history_queries, node_checks};
use crate::check::coverage::Situation;
use crate::check::observations::Observation;
use crate::check::runs::duties::InService;
use crate::clock::true_wall;
use crate::plan::{Action, Trigger};

/// For this long, a leader counts the time that another server has sent.
const SAMPLES_LAST: Duration = Duration::from_secs(5);

impl Sim {
    /// Lets checkers look at the cluster, and records what they report.
    pub(super) fn check<T>(
        &mut self,
        look: impl FnOnce(&mut ClusterCheckers, &View<'_>, &mut Sink) -> T,
    ) -> T {
        // Both are taken out, so that the view can borrow all the rest.
        let (mut checkers, mut sink) = self.begin_check();
        let result = look(&mut checkers, &self.view(), &mut sink);
        self.end_check(checkers, sink);
        result
    }

    fn begin_check(&mut self) -> (Box<ClusterCheckers>, Sink) {
        let mut sink = std::mem::take(&mut self.own_checks);
        sink.begin(self.since_begin(), self.is_in_disaster());
        (self.cluster_checkers.take().expect("a check cannot begin another one"), sink)
    }

    fn end_check(&mut self, checkers: Box<ClusterCheckers>, mut sink: Sink) {
        sink.take_situations().into_iter().for_each(|situation| self.checkers.note(situation));
        (self.cluster_checkers, self.own_checks) = (Some(checkers), sink);
    }

    /// Returns the checkers, for a call that needs neither a view nor a sink.
    pub(super) fn cluster_checkers(&mut self) -> &mut ClusterCheckers {
        self.cluster_checkers.as_deref_mut().expect("a view does not ask checkers")
    }

    /// Records a violation that a part of the simulation has found in the answer to its request.
    pub(super) fn violated(&mut self, checker: &'static str, text: &str) {
        self.check(|_, _, sink| sink.violated(checker, text));
    }

    /// Checks an observation. Returns whether the checkers of observations may get it too.
    pub(super) fn check_observation(&mut self, seen: &Observation<'_>) -> bool {
        self.check(|it, view, sink| {
            let is_of_copy = copies::check(view, sink, seen);
            if !is_of_copy {
                let since = it.voter_changes.steady_since();
                it.member_requests.note_member_request(view, &it.protocol, since, seen);
                if let Observation::Snapshot { host, index } = *seen {
                    it.protocol.on_snapshot(view, host, index);
                }
            }
            !is_of_copy
        })
    }

    /// Checks the messages in a packet that leaves.
    pub(super) fn check_packet(&mut self, from: usize, to: usize, packet: &Packet) {
        if let Packet::Data { conn, frames, .. } = packet {
            let way = (*conn, from, to);
            self.check(|it, view, sink| it.protocol.check_packet(view, sink, way, frames));
        }
    }

    /// Checks the results among the records that the node on `host` writes.
    pub(super) fn check_stop(&mut self, host: usize, records: &[Record]) {
        self.check(|it, view, sink| it.node_checks.check_stop(view, sink, host, records));
    }

    /// Checks the voters and the replies about members, after a turn of the node on `host`.
    pub(super) fn check_members(&mut self, host: usize) {
        let (has_changed, departures) = self.check(|it, view, sink| {
            let ClusterCheckers { protocol, voter_changes, member_requests, .. } = it;
            let changed = voter_changes.check_voters(view, sink, protocol, member_requests, host);
            (changed, member_requests.check_member_replies(view, sink, protocol, host))
        });
        if has_changed {
            self.offer_to_aim(Trigger::Change, host);
        }
        if departures.has_left {
            self.facts.left.insert(host, self.machines[host].life);
        }
        for removed in departures.removed {
            self.facts.removed.insert(removed, self.machines[removed].life);
            self.checkers.disturb(self.since_begin(), removed);
        }
    }

    /// The server on `host` has applied `level`.
    pub(super) fn check_level(&mut self, host: usize, level: Level) {
        if level > self.facts.level {
            self.facts.level = level;
            self.check(|_, view, sink| node_checks::check_new_level(view, sink, host, level));
        }
    }

    /// Returns the number of voters, if the node on `host` leads a healthy cluster.
    pub(super) fn healthy_voters(&mut self, host: usize) -> Option<u32> {
        self.check(|it, view, _| it.failover.healthy_voters(view, host))
    }

    /// A node ends that had these healthy voters, whose packets take up to `way`.
    pub(super) fn await_election(&mut self, voters: Option<u32>, way: Duration) {
        if let Some(at) = self.check(|it, view, _| it.failover.on_end(view, voters, way)) {
            self.at(at, Event::Failover);
        }
    }

    /// A node is asked to stop. If it leads, that may cost no more than its death.
    pub(super) fn note_stop(&mut self, host: usize, drain: Duration) {
        let far = Duration::from_micros(u64::from(self.options.round_trip) * 500);
        let voters = self.healthy_voters(host);
        self.await_election(voters, Duration::from_micros(self.options.latency.to) + far);
        self.check(|it, view, _| it.node_checks.note_stop(view, host, drain));
    }

    /// An action of the plan was carried out.
    pub(super) fn note_action(&mut self, action: &Action) {
        self.check(|it, view, _| it.resumption.note_delays(view));
        // Not only with each sample, or a short fault would be missed.
        self.update_health();
        self.facts.on_action(self.now, action);
        self.check(|it, view, _| it.failover.on_action(view.now, action));
    }

    pub(super) fn check_resumption(&mut self) {
        for id in self.check(|it, view, sink| it.resumption.check(view, sink)) {
            // The leader's clock may run fast.
            let patience = Duration::from_secs(self.options.lost_after.into()) * 2 / 3;
            self.checkers.on_reached(self.since_begin(), id, patience);
        }
    }

    /// Returns since when nothing is wrong with the cluster, if that is so.
    pub(super) fn calm_since(&self) -> Option<Mono> {
        promptness::calm_since(&self.view())
    }

    /// Runs the checks of each sample. Returns the machines that have to serve users.
    pub(super) fn check_sample(&mut self) -> InService {
        self.update_health();
        let (in_service, at) = (service::in_service(&self.view()), self.since_begin());
        in_service.hosts.iter().for_each(|host| self.checkers.recovered(at, *host));
        self.checkers.on_service((at, self.wall()), &in_service);
        self.check(|it, view, sink| {
            it.service.check_cancels(view, sink, &in_service.hosts);
            it.survivors.check(view, sink, &in_service.hosts);
            it.slow_commits.check(view, sink);
            it.voter_changes.check_changes_end(view, sink, &it.protocol);
            it.dialling_out.check(view, sink);
        });
        in_service
    }

    /// Checks the histories of the servers `members`, at the end of a run.
    pub(super) fn check_histories(&mut self, members: &[usize]) {
        self.check(|it, view, sink| {
            if let Some(host) = members.last() {
                history_queries::check(view, sink, *host);
            }
            members.iter().for_each(|host| it.last_copies.check(view, sink, *host));
        });
    }

    /// Finds the machines in service, and tells the checkers of observations.
    fn update_health(&mut self) {
        self.facts.health = self.view().next_health();
        let at = self.since_begin();
        self.checkers.on_network(at, self.facts.health.is_sound);
        // The faults of a server also affect the agents for which it relays. A server that has
        // lost its vote can be rejected for its version.
        for host in 0..self.machines.len() {
            let is_rejected = self.machines[host].host.is_some() && self.view().is_too_old(host);
            if is_rejected || (self.options.dials_out(host) && !self.facts.health.serves(host)) {
                self.checkers.disturb(at, host);
            }
        }
    }

    /// The clock of the machine `host` becomes wrong, or stops.
    pub(super) fn note_wrong_clock(&mut self, host: usize) {
        if self.options.is_server(host) {
            self.facts.wrong_clock = Some(self.now);
            self.checkers.on_clocks(false);
        }
    }

    /// Checks the cluster's clock. After a wrong clock of a server, it first waits until an entry
    /// with a right time stamp is committed.
    pub(super) fn check_cluster_clock(&mut self) {
        if self.facts.wrong_clock.is_none() {
            return self.check(|it, view, sink| it.node_checks.check_cluster_clock(view, sink));
        }
        let (now, skew) = (self.now, skew_max(&self.options));
        let is_wrong = |it: &Machine| it.clock.drifts() || it.clock.off(now) > skew;
        let mut servers =
            self.machines.iter().enumerate().filter(|it| self.options.is_server(it.0));
        if servers.any(|it| is_wrong(it.1)) {
            self.facts.wrong_clock = Some(now);
        }
        let (stamp, committed) = self.checkers.last_commit();
        let is_fresh =
            self.facts.wrong_clock.is_some_and(|at| true_wall(at) + SAMPLES_LAST < committed);
        if is_fresh && stamp <= committed && committed <= stamp + skew {
            (self.facts.wrong_clock, self.facts.right_clock) = (None, now);
            self.cluster_checkers().node_checks.on_right_clock(stamp);
            self.checkers.on_clocks(true);
            self.checkers.note(Situation::ClocksRightAgain);
        }
    }
}
