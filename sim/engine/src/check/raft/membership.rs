//! The checker `membership`: every change of the voters is checked when a leader writes it, with
//! the nodes that are available at that time.
//!
//! - Voters are servers. No machine has two votes, for example one for a disk that it lost.
//! - A majority of the new voters is alive, and so is each new voter. So a change never leaves a
//!   cluster that cannot continue.
//! - A server that is available and was not asked to leave keeps its vote. A dead server loses it
//!   only after its grace period, or to a server that replaces it.
//!
//! **Left out on purpose**
//! - Whether the live voters can reach each other. A plan expects that where it matters.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::id::NodeId;
use cronclave_core::node::request::Request;
use cronclave_core::time::Mono;

use super::log_entries::Config;
use crate::check::nodes::availability::Availability;
use crate::check::setup::Setup;
use crate::check::violations::{Count, Judge, Verdict};

/// A server that went down at most this many leases ago may have answered the leader before. A
/// leader relies on an answer for four leases.
const ANSWERED_WITHIN: u32 = 5;

#[derive(Debug)]
pub(crate) struct Membership {
    count: Count,
    /// Servers that were asked to leave, or whose removal was requested, by name or id.
    leavers: BTreeSet<String>,
}

impl Membership {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("membership"), leavers: BTreeSet::new() }
    }

    /// The node `via` gets a request of a client.
    pub(crate) fn on_asked(
        &mut self,
        availability: &Availability,
        via: Option<NodeId>,
        request: &Request,
    ) {
        match request {
            Request::Leave => {
                let name = via.and_then(|via| availability.profile_of(via)).map(|node| &node.name);
                self.leavers.extend(name.map(ToString::to_string));
            }
            Request::Remove { member, .. } => drop(self.leavers.insert(member.clone())),
            Request::Write(_)
            | Request::WriteBy(..)
            | Request::Transaction(..)
            | Request::ExecutionsAs(..)
            | Request::Read(_)
            | Request::Executions { .. }
            | Request::Members
            | Request::Status
            | Request::HandOver { .. }
            | Request::Output { .. } => {}
        }
    }

    /// A leader writes a Raft configuration into its log. `before` is the previous one.
    pub(crate) fn on_config(
        &mut self,
        judge: &mut Judge,
        (availability, setup): (&Availability, &Setup),
        before: Option<&Config>,
        now: &Config,
    ) {
        let none = BTreeSet::new();
        let old = before.and_then(|config| config.halves.last()).unwrap_or(&none);
        let Some(new) = now.halves.last().filter(|new| *new != old) else { return };
        let wrong = self.wrong_in((availability, judge.at, setup), old, new);
        self.count.check(judge, wrong.is_none(), || {
            format!("the voters change from {old:?} to {new:?}: {}", wrong.unwrap_or_default())
        });
    }

    fn wrong_in(
        &self,
        (availability, at, setup): (&Availability, Mono, &Setup),
        old: &BTreeSet<NodeId>,
        new: &BTreeSet<NodeId>,
    ) -> Option<String> {
        let is_server =
            |id: &NodeId| availability.profile_of(*id).is_some_and(|node| node.is_server);
        if let Some(id) = new.iter().find(|id| !is_server(id)) {
            return Some(format!("{id} is not a server"));
        }
        let mut machines = BTreeMap::new();
        for id in new {
            if let Some(other) = machines.insert(availability.host_of(*id), id) {
                return Some(format!("{other} and {id} run on the same machine"));
            }
        }
        let lately = setup.lease * ANSWERED_WITHIN;
        let is_alive = |id: &&NodeId| availability.was_up_within(at, **id, lately);
        let alive = new.iter().filter(is_alive).count();
        if alive <= new.len() / 2 {
            return Some(format!("only {alive} of the new voters are alive"));
        }
        // The founder of a cluster relies on the pledges of all servers, which may be older.
        let newcomers = new.difference(old).filter(|_| !old.is_empty());
        // A server that replaces its own earlier self, whose disk is lost, costs no vote.
        let is_reborn = |id: &NodeId| {
            old.difference(new).any(|gone| availability.host_of(*gone) == availability.host_of(*id))
        };
        if let Some(id) = newcomers.into_iter().find(|id| !is_alive(id) && !is_reborn(id)) {
            return Some(format!("{id} is down"));
        }
        let mut gone = old.difference(new).filter(|id| !self.wants_to_go(availability, **id));
        gone.find_map(|id| {
            if availability.is_surely_there(at, *id) {
                return Some(format!("{id} is available and has not asked to leave"));
            }
            let unwell = availability.unwell_since(*id)?;
            let is_early = new.len() < old.len() && unwell + setup.grace > at;
            is_early.then(|| format!("{id} is unavailable only since {unwell}"))
        })
    }

    fn wants_to_go(&self, availability: &Availability, id: NodeId) -> bool {
        let name = availability.profile_of(id).map(|node| node.name.to_string());
        self.leavers.contains(&id.to_string())
            || name.is_some_and(|name| self.leavers.contains(&name))
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cronclave_core::id::NodeName;

    use super::*;
    use crate::check::observations::NodeProfile;

    const GRACE: Duration = Duration::from_secs(60);

    fn at(secs: u64) -> Mono {
        Mono::from_micros(secs * 1_000_000)
    }

    /// Creates five machines, the last one an agent. Those in `down` are down since second 100.
    fn availability(down: &[usize]) -> Availability {
        let mut availability = Availability::default();
        for host in 0..5 {
            let name = NodeName::new(format!("n{}", host + 1)).unwrap();
            let profile = NodeProfile { name, is_server: host < 4, tags: BTreeMap::new() };
            availability.on_boot(at(1), host, NodeId(host as u64 + 1), &profile);
        }
        down.iter().for_each(|host| availability.on_down(at(100), *host, false));
        availability
    }

    fn found(availability: &Availability, secs: u64, old: &[u64], new: &[u64]) -> usize {
        found_with(&Membership::new(), availability, secs, old, new)
    }

    fn found_with(
        membership: &Membership,
        availability: &Availability,
        secs: u64,
        old: &[u64],
        new: &[u64],
    ) -> usize {
        let set = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        let setup = Setup { grace: GRACE, ..Setup::default() };
        let world = (availability, at(secs), &setup);
        usize::from(membership.wrong_in(world, &set(old), &set(new)).is_some())
    }

    #[test]
    fn a_change_that_all_can_carry_is_well() {
        assert_eq!(found(&availability(&[]), 9, &[], &[1, 2, 3]), 0);
        assert_eq!(found(&availability(&[]), 50, &[1, 2, 3], &[1, 2, 3, 4]), 0);
        assert_eq!(found(&availability(&[2]), 110, &[1, 2, 3], &[1, 2, 4]), 0, "it is replaced");
        assert_eq!(found(&availability(&[2]), 161, &[1, 2, 3], &[1, 2]), 0, "its grace is over");
    }

    #[test]
    fn a_change_without_a_live_majority_is_found() {
        assert_eq!(found(&availability(&[1]), 200, &[1, 2, 3], &[1, 2]), 1);
        assert_eq!(found(&availability(&[1, 2]), 200, &[1, 2, 3], &[1, 2, 3, 4]), 1);
        assert_eq!(
            found(&availability(&[3]), 200, &[1, 2, 3], &[1, 2, 3, 4]),
            1,
            "a dead newcomer"
        );
    }

    #[test]
    fn who_may_not_vote_or_has_to_go_on_voting_is_found() {
        assert_eq!(found(&availability(&[]), 50, &[1, 2, 3], &[1, 2, 3, 5]), 1, "an agent");
        assert_eq!(found(&availability(&[]), 50, &[1, 2, 3], &[1, 2]), 1, "n3 is well");
        assert_eq!(
            found(&availability(&[2]), 130, &[1, 2, 3], &[1, 2]),
            1,
            "its grace is not over"
        );
        assert_eq!(found(&availability(&[3]), 110, &[1, 2, 3, 4], &[1, 2, 3]), 1, "three are left");
        let mut reborn = availability(&[2]);
        let profile = reborn.profile_of(NodeId(3)).cloned().unwrap();
        reborn.on_boot(at(101), 2, NodeId(33), &profile);
        assert_eq!(found(&reborn, 110, &[1, 2, 3], &[1, 2, 3, 33]), 1, "two votes of one machine");
        assert_eq!(found(&reborn, 110, &[1, 2, 3], &[1, 2, 33]), 0);
    }

    #[test]
    fn who_asks_to_leave_may_go() {
        let (mut membership, availability) = (Membership::new(), availability(&[]));
        membership.on_asked(&availability, Some(NodeId(3)), &Request::Leave);
        assert_eq!(found_with(&membership, &availability, 50, &[1, 2, 3], &[1, 2]), 0);
        assert_eq!(found_with(&membership, &availability, 50, &[1, 2, 3], &[1, 3]), 1);
    }
}
