//! Changes of the Raft configuration: the leader passes its view of the servers to the
//! [autopilot](crate::membership::autopilot) and requests the steps that this returns.

use std::collections::BTreeMap;
use std::time::Duration;

use super::clock::ClusterClock;
use super::removals::Removal;
use super::voter_health::CommitTrail;
use super::{Context, Lead, LeadEffect, Leading};
use crate::consensus::{self, ChangeError};
use crate::id::{Boot, NodeId, NodeName};
use crate::membership::autopilot::{
    Autopilot, Change, Health, Present, Role, Server, Step, View, Wish,
};
use crate::node::config::NodeConfig;
use crate::node::peers::message::{Message, Watch};
use crate::node::request::REQUEST_TIMEOUT;
use crate::planted::{Fault, is_planted};
use crate::time::Mono;

/// Interval at which a leader checks again while a change waits for answers of followers.
const TRIAL_EVERY: Duration = Duration::from_millis(50);

/// What a leader knows about changes of the Raft configuration, for as long as it leads.
#[derive(Debug)]
pub(super) struct VoterChanges {
    /// When it became the leader.
    since: Mono,
    pub(super) autopilot: Autopilot,
    /// Servers that asked to leave.
    leaving: BTreeMap<NodeId, Leaver>,
    /// Servers that clients asked to remove, by the node that forwarded the request and its number.
    pub(super) removals: BTreeMap<(NodeId, u64), Removal>,
    /// Whether a change is proposed and Raft has not answered yet.
    is_changing: bool,
    commits: CommitTrail,
}

/// A server that asked to leave.
#[derive(Debug)]
struct Leaver {
    /// Its boot when it asked. An operator who starts it again wants to keep it.
    boot: Boot,
    /// Until when the client waits. A request that was answered as failed must not be carried out
    /// later.
    until: Mono,
}

impl VoterChanges {
    pub(super) fn new(now: Mono, config: &NodeConfig) -> Self {
        Self {
            since: now,
            autopilot: Autopilot::new(config.dead_server_grace),
            leaving: BTreeMap::new(),
            removals: BTreeMap::new(),
            is_changing: false,
            commits: CommitTrail::default(),
        }
    }

    /// Forgets requests whose clients do not wait any more.
    fn forget_overdue(&mut self, now: Mono) {
        self.leaving.retain(|_, leaver| leaver.until > now);
        self.removals.retain(|_, removal| removal.until > now);
    }

    /// Returns the view of the cluster for the autopilot.
    pub(super) fn view<'a>(
        &self,
        context: &Context<'_>,
        servers: &'a [Server],
        present: &'a [Present],
    ) -> View<'a> {
        let raft = context.raft();
        let is_settled = raft.is_settled && !raft.is_joint;
        View {
            leader: context.peers.id(),
            servers,
            present,
            change: match self.is_changing || !is_settled {
                true => Change::InFlight,
                false => Change::Settled,
            },
            committed: raft.committed.unwrap_or_default(),
            last: raft.last.unwrap_or_default(),
        }
    }

    /// Returns the servers of the Raft configuration.
    pub(super) fn configured(&self, context: &Context<'_>) -> Vec<Server> {
        let (peers, raft, now) = (context.peers, context.raft(), context.now.mono);
        let server = |id: NodeId, role: Role| {
            let gossips = peers.is_alive(id) && !is_reborn(context, id);
            let alive = id == peers.id() || peers.is_linked(id) || gossips;
            // Gossip may not have noticed yet that the server has a newer incarnation.
            let dead_since = match peers.is_alive(id) {
                true if is_planted(Fault::DeadSinceTheLeadership) => self.since,
                true => now,
                false => peers.dead_since(id).unwrap_or(self.since),
            };
            let dead = Health::Dead { since: dead_since };
            let acked = raft.followers.get(&id).and_then(|follower| follower.acked);
            Server {
                id,
                name: peers.name_of(id),
                addr: raft.members.get(&id).map(|peer| peer.addr.clone()).unwrap_or_default(),
                role,
                matched: context.matched(id),
                answered: answered(acked, self.since),
                disk_full: peers.get(id).is_some_and(|peer| peer.hello.disk_full),
                health: if alive { Health::Alive } else { dead },
                wish: self.wish_of(context, id),
            }
        };
        let voters = raft.voters.iter().map(|&id| server(id, Role::Voter));
        let learners = raft.learners.iter().map(|&id| server(id, Role::Learner));
        voters.chain(learners).collect()
    }

    /// Returns the servers of this cluster that are connected, including this one.
    fn present(&self, context: &Context<'_>) -> Vec<Present> {
        let me = context.peers.me();
        let linked = context.peers.linked().map(|(_, peer)| &peer.hello);
        linked
            .filter(|hello| hello.server && hello.cluster == me.cluster)
            .chain(std::iter::once(me))
            .map(|hello| Present {
                id: hello.id,
                name: hello.name.clone(),
                addr: hello.peer_addr.clone(),
                wish: self.wish_of(context, hello.id),
            })
            .collect()
    }

    /// Returns whether a server is to stay in the configuration. Its own request to leave is valid
    /// only for the boot in which it was made.
    fn wish_of(&self, context: &Context<'_>, id: NodeId) -> Wish {
        let boot = context.peers.hello_of(id).map(|hello| hello.boot);
        let is_same_life = |leaver: &Leaver| boot.is_none_or(|boot| boot == leaver.boot);
        let leaves = self.leaving.get(&id).is_some_and(is_same_life);
        let is_removed = self.removals.values().any(|removal| removal.target == id);
        let has_left = context.peers.get(id).is_some_and(|peer| peer.hello.left);
        if leaves || is_removed || has_left { Wish::Leave } else { Wish::Stay }
    }

    /// Returns the servers that asked to leave and are not in the configuration any more.
    fn gone(&self, context: &Context<'_>, servers: &[Server]) -> Vec<NodeId> {
        let is_in = |id: NodeId| servers.iter().any(|server| server.id == id);
        let asked = self.leaving.keys().copied();
        asked.filter(|&id| !is_in(id) && self.wish_of(context, id) == Wish::Leave).collect()
    }

    /// Returns the voters that asked to leave and without which the cluster would stop, with the
    /// reasons.
    fn needed_leavers(&self, context: &Context<'_>) -> Vec<(NodeId, String)> {
        let servers = self.configured(context);
        let view = self.view(context, &servers, &[]);
        if view.change == Change::InFlight {
            return Vec::new();
        }
        let is_voter = |id: &NodeId| context.raft().voters.contains(id);
        let leavers = self.leaving.keys().copied().filter(is_voter);
        let needed = leavers.filter_map(|id| {
            let missing = self.autopilot.check_without(context.now.mono, &view, id).err()?;
            Some((id, needed(&context.peers.name_of(id), &missing)))
        });
        needed.collect()
    }
}

impl Lead {
    /// Brings the Raft configuration one step closer to the servers that are present. Returns when
    /// to check again, if that is soon.
    pub(super) fn change_voters(&mut self, context: &Context<'_>) -> Option<Mono> {
        let now = context.now.mono;
        if let Some(Leading { voter_changes, .. }) = &mut self.leading {
            voter_changes.forget_overdue(now);
            if let Some(engine) = context.replica.engine() {
                voter_changes.autopilot.set_lease(engine.lease());
            }
        }
        self.watch_servers(context);
        self.answer_removals(context);
        self.refuse_leavers(context);
        let Some(Leading { voter_changes, .. }) = &mut self.leading else { return None };
        let servers = voter_changes.configured(context);
        let present = voter_changes.present(context);
        let gone = voter_changes.gone(context, &servers);
        let view = voter_changes.view(context, &servers, &present);
        let step = voter_changes.autopilot.next_step(now, &view);
        let again = voter_changes.autopilot.is_waiting().then_some(now + TRIAL_EVERY);
        for to in gone.into_iter().filter(|id| *id != self.me) {
            self.effects.push_back(LeadEffect::Send { to, message: Message::Removed });
        }
        if let Some(step) = step {
            voter_changes.is_changing |= !matches!(step, Step::HandOver { .. });
            self.effects.push_back(LeadEffect::Change(step));
        }
        again
    }

    /// Finds the servers that are not healthy, and informs the autopilot and the other nodes.
    fn watch_servers(&mut self, context: &Context<'_>) {
        let Some(Leading { voter_changes, .. }) = &mut self.leading else { return };
        let servers = voter_changes.configured(context);
        let watch = watch(context, voter_changes, &servers, &self.clock);
        let ails = |id: &NodeId| {
            watch.ailments.contains_key(id) || context.peers.reported_ailment(*id).is_some()
        };
        voter_changes
            .autopilot
            .set_unhealthy(servers.iter().map(|it| it.id).filter(ails).collect());
        self.effects.push_back(LeadEffect::Watched(watch));
    }

    /// Handles the result of a [`LeadEffect::Change`].
    pub(in crate::node) fn on_voters_changed(
        &mut self,
        change: &consensus::Change,
        result: Result<(), ChangeError>,
    ) {
        if let Err(error) = result {
            tracing::debug!(%error, ?change, "the Raft configuration was not changed");
        }
        if let Some(leading) = &mut self.leading {
            leading.voter_changes.is_changing = false;
        }
        self.look_again();
    }

    /// Rejects the requests of servers that asked to leave, if the cluster would stop without them.
    fn refuse_leavers(&mut self, context: &Context<'_>) {
        let Some(Leading { voter_changes, .. }) = &mut self.leading else { return };
        for (to, reason) in voter_changes.needed_leavers(context) {
            voter_changes.leaving.remove(&to);
            self.effects.push_back(LeadEffect::Send { to, message: Message::Needed(reason) });
        }
    }

    /// Handles the request of a node, which may be this one, to be removed.
    pub(in crate::node) fn on_leave_wish(&mut self, context: &Context<'_>, from: NodeId) {
        let Some(boot) = context.peers.hello_of(from).map(|hello| hello.boot) else { return };
        let until = context.now.mono + REQUEST_TIMEOUT;
        if let Some(Leading { voter_changes, .. }) = &mut self.leading {
            voter_changes.leaving.insert(from, Leaver { boot, until });
        }
        self.look_again();
    }
}

/// Returns what the leader observes of its servers.
fn watch(
    context: &Context<'_>,
    voter_changes: &mut VoterChanges,
    servers: &[Server],
    clock: &ClusterClock,
) -> Watch {
    let (now, me) = (context.now, context.peers.id());
    let view = voter_changes.view(context, servers, &[]);
    let answers = |server: &&Server| {
        server.id == me
            || context.peers.is_linked(server.id)
                && voter_changes.autopilot.answers(now.mono, &view, server)
    };
    let voters = servers.iter().filter(|server| server.role == Role::Voter);
    let silent: Vec<NodeId> =
        voters.filter(|server| !answers(server)).map(|server| server.id).collect();
    let voters: Vec<NodeId> = context.raft().voters.iter().copied().collect();
    let answering = voters.iter().copied().filter(|id| !silent.contains(id)).collect();
    let ailments = voter_changes.commits.ailments(context, answering);
    let servers = voter_changes.present(context).into_iter().map(|it| (it.id, it.addr)).collect();
    Watch { silent, clocks: clock.off(now, me, &voters), ailments, servers }
}

/// Returns whether a newer incarnation of the server is connected from its address. Then this one
/// is dead, even if gossip still considers it alive.
fn is_reborn(context: &Context<'_>, id: NodeId) -> bool {
    let Some(old) = context.raft().members.get(&id) else { return false };
    context.peers.linked().any(|(other, peer)| {
        *other != id && peer.hello.name.as_str() == old.name && peer.hello.peer_addr == old.addr
    })
}

/// Returns why a server cannot be removed, and what to do.
pub(super) fn needed(name: &NodeName, missing: &[NodeName]) -> String {
    let list =
        |names: &[NodeName]| names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    match missing {
        [] => format!("{name} is the only voter"),
        [first, ..] => format!(
            "without {name} the cluster would stop, because these voters are unhealthy or do not \
             answer: {}. Start or repair them, or remove them first: cronclave raft remove {first}",
            list(missing)
        ),
    }
}

/// Returns when a server counts as having answered a leader that has led `since` then. Without an
/// answer it is just before that, or a change that the leader wants at once would seem confirmed.
fn answered(acked: Option<Mono>, since: Mono) -> Mono {
    acked.unwrap_or(Mono::ZERO).max(since - Duration::from_micros(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::LogIndex;

    #[test]
    fn a_new_leader_replaces_a_dead_voter_and_adds_no_vote_beside_it() {
        let (since, second) = (Mono::from_micros(60_000_000), Duration::from_secs(1));
        let mut autopilot = Autopilot::new(3_600 * second);
        // Server 3 is the dead one, and server 4 the new one.
        let mut step = |now: Mono, acked: Mono| {
            let server = |id: u64| Server {
                id: NodeId(id),
                name: NodeName::new(format!("s{id}")).unwrap(),
                addr: String::new(),
                role: if id == 4 { Role::Learner } else { Role::Voter },
                matched: (id != 3).then_some(LogIndex(7)),
                answered: answered((id != 3).then_some(acked), since),
                disk_full: false,
                health: Health::Alive,
                wish: Wish::Stay,
            };
            let (servers, last) = (&[1, 2, 3, 4].map(server), LogIndex(7));
            let (leader, change) = (NodeId(1), Change::Settled);
            let view = View { leader, servers, present: &[], change, committed: last, last };
            autopilot.next_step(now, &view)
        };
        assert_eq!(step(since, since - second), None, "nobody has answered this leader");
        assert_eq!(step(since + second / 2, since + second / 2), None);
        let (later, voters) = (since + 6 * second, [1, 2, 4].map(NodeId).into());
        let replace = Step::Replace { old: NodeId(3), new: NodeId(4), voters };
        assert_eq!(step(later, later), Some(replace));
    }
}
