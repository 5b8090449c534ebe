//! The condition of the checker `failover`: when the process of the leader dies or is asked to stop
//! in an otherwise healthy cluster, another server has to lead soon.

use std::time::Duration;

use cronclave_core::time::Mono;

use super::promptness::check_calm;
use super::table::{Election, FAILOVER, Pace, Wait};
use crate::check::cluster::sink::Sink;
use crate::check::cluster::stopwatches::Stopwatches;
use crate::check::cluster::view::View;
use crate::check::coverage::Situation;
use crate::plan::Action;

/// Time after the last change of a machine or a link in which all sessions are open again.
const CALM_AFTER: Duration = Duration::from_secs(3);

/// The same after a link is repaired. An attempt to connect that it has lost has to time out first.
const RECONNECTED_AFTER: Duration = Duration::from_secs(6);

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// Whether a fault other than the end of a node may still last.
    is_disturbed: bool,
    /// Time at which the plan last healed such a fault.
    healed: Option<Mono>,
    /// The election that is being timed, if there is one.
    election: Stopwatches<Election>,
}

impl Failover {
    /// The plan has carried out an action. A further fault ends the measurement.
    pub(crate) fn on_action(&mut self, now: Mono, action: &Action) {
        if !action.befalls_machines() {
            return;
        }
        let is_timed = matches!(action, Action::KillAndReset(_) | Action::Stop(_));
        let is_end = is_timed || matches!(action, Action::Kill(_) | Action::Crash(..));
        if self.is_disturbed && *action == Action::HealAll {
            self.healed = Some(now);
        }
        self.is_disturbed =
            *action != Action::HealAll && (self.is_disturbed || (action.is_fault() && !is_end));
        if !is_timed {
            self.election.stop_all();
        }
    }

    /// Returns the number of voters if `leader` leads at least three, all of which follow it, and
    /// nothing else is broken.
    pub(crate) fn healthy_voters(&self, view: &View<'_>, leader: usize) -> Option<u32> {
        let node = view.machine(leader).node?;
        let follows = |id| {
            let voter = view.host_with_id(id).and_then(|host| view.machine(host).node);
            voter.filter(|it| !it.is_stopping).map(|it| it.status()).is_some_and(|status| {
                status.leader == Some(node.id) && status.doubt.is_none() && !status.is_joint
            })
        };
        let is_calm = !self.is_disturbed
            && view.facts.changed + CALM_AFTER <= view.now
            && self.healed.is_none_or(|at| at + RECONNECTED_AFTER <= view.now)
            && (view.options.loss, view.options.tail) == (0, 0);
        let voters = &node.status().voters;
        let is_healthy = is_calm && voters.len() >= 3 && voters.iter().copied().all(follows);
        u32::try_from(voters.len()).ok().filter(|_| is_healthy)
    }

    /// A node has ended that had these [healthy voters](Self::healthy_voters), whose packets take
    /// up to `way`. Returns the time at which [`Failover::check`] has to be called.
    pub(crate) fn on_end(
        &mut self,
        view: &View<'_>,
        voters: Option<u32>,
        way: Duration,
    ) -> Option<Mono> {
        self.election.stop_all();
        let multiplier = view.machines().map(|it| u32::from(it.config.raft_multiplier)).max();
        let election = Election { voters: voters?, way, multiplier: multiplier.unwrap_or(1) };
        let since = self.election.run(view.now, election);
        Some(since + Wait::Successor(election).row(Pace::of(view), since).1)
    }

    /// A server has won an election.
    pub(crate) fn on_elected(&mut self, view: &View<'_>, sink: &mut Sink) {
        check_calm(view, sink, view.now, || "another server becomes the leader".to_owned());
        for (election, _) in self.election.running() {
            sink.compared(FAILOVER, 1);
            if election.is_local(view.options) {
                sink.note(Situation::FailoverTimed);
            }
        }
        self.election.stop_all();
    }

    /// Checks whether the time for an election is over.
    pub(crate) fn check(&mut self, view: &View<'_>, sink: &mut Sink) {
        self.election.stop_if(|it, since| Wait::Successor(*it).judge(Pace::of(view), sink, since));
    }
}
