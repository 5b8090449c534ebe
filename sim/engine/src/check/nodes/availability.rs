//! Which nodes are available: [`Availability`].
//!
//! It knows which node runs on each machine, since when, and which faults affect the machine. A
//! leader learns of changes a little later. So checkers ask which nodes have been available, or
//! down, for some time, and ignore those in between.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cronclave_core::id::{NodeId, NodeName, Term};
use cronclave_core::time::Mono;

use crate::check::observations::NodeProfile;

/// A working leader has a session with every node that has been available for this long.
const KNOWN_AFTER: Duration = Duration::from_secs(10);

/// A working leader does not choose a node that has been down for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(20);

/// After a fault, an execution on the node may be given up for this long. The leader waits a
/// minute, and a new leader begins again.
const GIVEN_UP_MAX: Duration = Duration::from_secs(180);

/// All nodes, machines and faults so far. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Availability {
    /// Every node that ever ran, and its machine.
    nodes: BTreeMap<NodeId, (usize, NodeProfile)>,
    /// The node that runs on each machine, and since when.
    up: BTreeMap<usize, (NodeId, Mono)>,
    /// Machines that a fault affects now.
    troubled: BTreeSet<usize>,
    /// When a fault last affected each machine.
    trouble: BTreeMap<usize, Mono>,
    /// When a node with this name was last reported not to answer.
    unheard: BTreeMap<NodeName, Mono>,
    /// Since when each machine is down or affected by faults, without interruption.
    unwell: BTreeMap<usize, Mono>,
    /// When the node of each machine went down, ascending.
    downs: BTreeMap<usize, Vec<Mono>>,
    /// When the disk of each machine was lost, ascending.
    wipes: BTreeMap<usize, Vec<Mono>>,
    /// The time at which each machine last lost its power or its disk.
    power_lost: BTreeMap<usize, Mono>,
    /// Since when all nodes that run are well and reach each other, if they do.
    sound_since: Option<Mono>,
    /// For each node: before when the leader cannot take it for silent, and when it last could.
    reached: BTreeMap<NodeId, (Mono, Mono)>,
    /// The leader of each term, and when it became the leader.
    leaders: BTreeMap<Term, (NodeId, Mono)>,
}

impl Availability {
    pub(crate) fn on_boot(&mut self, at: Mono, host: usize, id: NodeId, profile: &NodeProfile) {
        self.nodes.insert(id, (host, profile.clone()));
        self.up.insert(host, (id, at));
        self.trouble.insert(host, at);
        self.look_after(at, host);
    }

    pub(crate) fn on_down(&mut self, at: Mono, host: usize, is_wiped: bool) {
        self.trouble.insert(host, at);
        self.downs.entry(host).or_default().push(at);
        self.up.remove(&host);
        if is_wiped {
            self.wipes.entry(host).or_default().push(at);
        }
        self.look_after(at, host);
    }

    pub(crate) fn on_power_lost(&mut self, at: Mono, host: usize) {
        self.power_lost.insert(host, at);
    }

    /// Returns whether this machine has lost its power or its disk at that time or later.
    pub(crate) fn lost_power_since(&self, host: usize, at: Mono) -> bool {
        self.power_lost.get(&host).is_some_and(|lost| *lost >= at)
    }

    /// A fault affects a machine and may cut it off or delay it.
    pub(crate) fn disturb(&mut self, at: Mono, host: usize) {
        self.trouble.insert(host, at);
        self.troubled.insert(host);
        self.look_after(at, host);
    }

    /// The fault is over.
    pub(crate) fn calm(&mut self, at: Mono, host: usize) {
        self.trouble.insert(host, at);
        self.troubled.remove(&host);
        self.look_after(at, host);
    }

    /// Notes whether all nodes that run are well and reach each other.
    pub(crate) fn set_sound(&mut self, at: Mono, is_sound: bool) {
        self.sound_since = is_sound.then(|| self.sound_since.unwrap_or(at));
    }

    /// Returns whether nothing but ends and starts of nodes has happened for some time. Then even a
    /// leader that has just started can know the nodes that are surely there.
    pub(crate) fn is_sound(&self, at: Mono) -> bool {
        self.sound_since.is_some_and(|since| since + KNOWN_AFTER <= at)
    }

    /// Returns whether a fault may still affect a machine.
    pub(crate) fn is_troubled(&self, host: usize) -> bool {
        self.troubled.contains(&host)
    }

    fn look_after(&mut self, at: Mono, host: usize) {
        if self.up.contains_key(&host) && !self.troubled.contains(&host) {
            self.unwell.remove(&host);
        } else {
            self.unwell.entry(host).or_insert(at);
        }
    }

    /// A node is reported not to answer. When packets are lost, sessions end, and the next one
    /// takes a moment.
    pub(crate) fn on_unheard(&mut self, at: Mono, name: &NodeName) {
        self.unheard.entry(name.clone()).and_modify(|it| *it = at.max(*it)).or_insert(at);
    }

    /// The leader has a working session with this node, and has to wait for `patience` without.
    pub(crate) fn on_reached(&mut self, at: Mono, id: NodeId, patience: Duration) {
        let silent = self.reached.get(&id).filter(|it| at < it.0).map_or(at, |it| it.1);
        self.reached.insert(id, (at + patience, silent));
    }

    /// Returns whether the leader may have run out of patience with this node between these times.
    pub(crate) fn was_silent(&self, id: NodeId, from: Mono, to: Mono) -> bool {
        self.reached.get(&id).is_none_or(|(until, silent)| *until <= to || *silent >= from)
    }

    /// A server has become the leader.
    pub(crate) fn on_leader(&mut self, at: Mono, id: NodeId, term: Term) {
        self.leaders.entry(term).or_insert((id, at));
    }

    /// Returns the leader of this term, and when it became the leader.
    pub(crate) fn leader_of(&self, term: Term) -> Option<(NodeId, Mono)> {
        self.leaders.get(&term).copied()
    }

    /// Returns whether the leader of `term` has been available for long, so that it knows the other
    /// nodes. Decisions of other leaders prove nothing.
    pub(crate) fn has_steady_leader(&self, at: Mono, term: Term) -> bool {
        self.leader_of(term).is_some_and(|(id, _)| self.is_surely_there(at, id))
    }

    /// Returns the machine on which this node ran last.
    pub(crate) fn host_of(&self, id: NodeId) -> Option<usize> {
        self.nodes.get(&id).map(|(host, _)| *host)
    }

    /// Returns name, role and tags of this node.
    pub(crate) fn profile_of(&self, id: NodeId) -> Option<&NodeProfile> {
        self.nodes.get(&id).map(|(_, profile)| profile)
    }

    /// Returns since when this node runs, if it does.
    pub(crate) fn up_since(&self, id: NodeId) -> Option<Mono> {
        let running = self.up.get(&self.host_of(id)?);
        running.filter(|(node, _)| *node == id).map(|(_, at)| *at)
    }

    /// Returns whether this node runs, or went down at most this long ago.
    pub(crate) fn was_up_within(&self, at: Mono, id: NodeId, within: Duration) -> bool {
        let Some(host) = self.host_of(id) else { return false };
        let down = self.downs.get(&host).and_then(|downs| downs.last());
        self.up_since(id).is_some() || down.is_some_and(|down| *down + within >= at)
    }

    /// Returns the nodes that every working leader knows to be available.
    pub(crate) fn surely_there(&self, at: Mono) -> impl Iterator<Item = (NodeId, &NodeProfile)> {
        let ids = self.up.values().map(|(id, _)| *id);
        let sure = ids.filter(move |id| self.is_surely_there(at, *id));
        sure.filter_map(|id| Some((id, self.profile_of(id)?)))
    }

    /// Returns the nodes that run.
    pub(crate) fn up(&self) -> impl Iterator<Item = (NodeId, &NodeProfile)> {
        self.up.values().filter_map(|(id, _)| Some((*id, self.profile_of(*id)?)))
    }

    /// Returns whether every working leader knows this node to be available.
    pub(crate) fn is_surely_there(&self, at: Mono, id: NodeId) -> bool {
        self.is_well_for(KNOWN_AFTER, at, id)
    }

    /// Returns whether no fault has affected this node for this long.
    pub(crate) fn is_well_for(&self, time: Duration, at: Mono, id: NodeId) -> bool {
        let host = self.up_since(id).and(self.host_of(id));
        host.is_some_and(|host| {
            let heard = self.profile_of(id).and_then(|node| self.unheard.get(&node.name));
            let mut last = self.trouble.get(&host).into_iter().chain(heard);
            !self.troubled.contains(&host) && last.all(|last| *last + time <= at)
        })
    }

    /// Returns whether this node runs, and its last fault was over less than `time` ago.
    pub(crate) fn is_returning(&self, time: Duration, at: Mono, id: NodeId) -> bool {
        let host = self.up_since(id).and(self.host_of(id));
        host.and_then(|it| self.trouble.get(&it)).is_some_and(|last| at < *last + time)
    }

    /// Returns whether every working leader knows this node to be down.
    pub(crate) fn is_surely_gone(&self, at: Mono, id: NodeId) -> bool {
        let Some(host) = self.host_of(id) else { return true };
        let down = self.downs.get(&host).and_then(|downs| downs.last());
        self.up_since(id).is_none() && down.is_some_and(|down| *down + FORGOTTEN_AFTER <= at)
    }

    /// Returns since when the machine of this node is down or affected by faults; `None` if it is
    /// not.
    pub(crate) fn unwell_since(&self, id: NodeId) -> Option<Mono> {
        self.unwell.get(&self.host_of(id)?).copied()
    }

    /// Returns whether a fault allows a leader to give up an execution that was created on this
    /// node at `opened`.
    pub(crate) fn may_be_given_up(&self, id: NodeId, opened: Mono) -> bool {
        self.host_of(id).is_some_and(|host| {
            let last = self.trouble.get(&host);
            self.troubled.contains(&host) || last.is_some_and(|at| *at + GIVEN_UP_MAX >= opened)
        })
    }

    /// Returns whether the node on this machine went down between these times.
    pub(crate) fn fell_between(&self, host: usize, from: Mono, to: Mono) -> bool {
        let downs = self.downs.get(&host);
        downs.is_some_and(|downs| downs.iter().any(|at| *at >= from && *at <= to))
    }

    /// Returns whether the disk of this machine was lost at that time or later.
    pub(crate) fn was_wiped_since(&self, host: usize, at: Mono) -> bool {
        self.wipes.get(&host).is_some_and(|wipes| wipes.iter().any(|wipe| *wipe >= at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: NodeId = NodeId(1);

    fn at(secs: u64) -> Mono {
        Mono::from_micros(secs * 1_000_000)
    }

    fn profile() -> NodeProfile {
        let name = NodeName::new("n1").unwrap();
        NodeProfile { name, is_server: true, tags: BTreeMap::new() }
    }

    #[test]
    fn who_is_well_for_long_is_there_and_who_is_down_for_long_is_gone() {
        let mut availability = Availability::default();
        availability.on_boot(at(1), 0, ID, &profile());
        assert!(!availability.is_surely_there(at(5), ID));
        assert!(availability.is_surely_there(at(11), ID));
        availability.disturb(at(12), 0);
        assert!(
            !availability.is_surely_there(at(50), ID) && !availability.is_surely_gone(at(50), ID)
        );
        assert_eq!(availability.unwell_since(ID), Some(at(12)));
        availability.on_down(at(51), 0, false);
        availability.calm(at(52), 0);
        assert_eq!(availability.unwell_since(ID), Some(at(12)), "it is down");
        assert!(!availability.is_surely_gone(at(60), ID));
        assert!(availability.is_surely_gone(at(71), ID));
        availability.on_boot(at(80), 0, ID, &profile());
        assert_eq!(availability.unwell_since(ID), None);
        assert_eq!(availability.surely_there(at(90)).count(), 1);
        assert!(
            availability.fell_between(0, at(50), at(52)) && !availability.was_wiped_since(0, at(0))
        );
    }

    #[test]
    fn another_life_on_the_same_machine_is_another_node() {
        let mut availability = Availability::default();
        availability.on_boot(at(1), 0, ID, &profile());
        availability.on_down(at(2), 0, true);
        availability.on_boot(at(3), 0, NodeId(2), &profile());
        assert_eq!(
            (availability.up_since(ID), availability.up_since(NodeId(2))),
            (None, Some(at(3)))
        );
        assert!(availability.is_surely_gone(at(30), ID) && availability.was_wiped_since(0, at(2)));
    }
}
