//! Changes of the Raft configuration: [`VoterChanges`] keeps the requests to leave and to remove a
//! server, and passes them to the [autopilot](crate::membership::autopilot) together with the
//! health of the servers. It keeps a server without which the cluster would stop.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ailment::Ailment;
use super::voter_health::CommitTrail;
use super::{LeaderView, is_named};
use crate::id::{Boot, NodeId, NodeName};
use crate::membership::autopilot::{
    Autopilot, Change, Health, Present, Role, Server, Step, View, Wish,
};
use crate::time::Mono;

/// Interval at which a leader checks again while a change waits for answers of followers.
const TRIAL_EVERY: Duration = Duration::from_millis(50);

/// Interval at which a removed server is told to stop, while it is connected.
const RETIRE_EVERY: Duration = Duration::from_secs(1);

/// Identifies a request to remove a server: the node that forwarded it, and its number there.
pub type RemovalId = (NodeId, u64);

/// What a leader knows about changes of the Raft configuration, for as long as it leads.
///
/// A request ends at the time until which its client waits, because one that was answered as failed
/// must not be carried out later.
#[derive(Debug)]
pub struct VoterChanges {
    /// When it became the leader.
    since: Mono,
    autopilot: Autopilot,
    /// Servers that asked to leave, with their boot at that time and the end of the request.
    leaving: BTreeMap<NodeId, (Boot, Mono)>,
    /// Servers that clients asked to remove, with the end of the request.
    removals: BTreeMap<RemovalId, (NodeId, Mono)>,
    /// Removed servers that are still connected, with their boot and when they are told again.
    retiring: BTreeMap<NodeId, (Option<Boot>, Mono)>,
    /// The servers whose disks were full at the last check.
    full: Vec<NodeId>,
    /// When each server was last heard with a full disk. It may be unable to store the term of this
    /// leader, and then answers none of Raft's requests although it is alive.
    heard_full: BTreeMap<NodeId, Mono>,
    /// Whether a change is proposed and Raft has not answered yet.
    is_changing: bool,
    commits: CommitTrail,
}

/// The result of [`VoterChanges::review`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Review {
    /// Voters that do not answer the leader.
    pub silent: Vec<NodeId>,
    /// Voters that answer, but are not healthy.
    pub ailments: BTreeMap<NodeId, Ailment>,
    /// Completed removals. A removed server has to be stopped, or it would join again.
    pub removed: Vec<(RemovalId, NodeId)>,
    /// Servers that were removed earlier, and have to be told again to stop.
    pub not_stopped: Vec<NodeId>,
    /// Servers whose request to leave is rejected.
    pub refused: Vec<(NodeId, RemovalError)>,
    /// Servers that asked to leave and are out of the committed configuration.
    pub left: Vec<NodeId>,
    /// The next step. Unless it is a transfer, [`VoterChanges::on_change_done`] has to follow.
    pub step: Option<Step>,
    /// The time of the next review, if a change waits for answers.
    pub again: Option<Mono>,
}

/// Reason why a server stays in the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RemovalError {
    /// No server has this name or id.
    #[error("the server is not in the Raft configuration")]
    NotFound,
    /// The server answers, and the removal is not forced.
    #[error("{0} is alive")]
    Alive(NodeName),
    /// The cluster would stop without the server, because the listed voters cannot be relied on.
    #[error("{}", needed(.0, .1))]
    Needed(NodeName, Vec<NodeName>),
}

impl VoterChanges {
    /// Begins a term as the leader. A dead voter is removed after the time `grace`.
    pub fn new(now: Mono, grace: Duration) -> Self {
        Self {
            since: now,
            autopilot: Autopilot::new(grace),
            leaving: BTreeMap::new(),
            removals: BTreeMap::new(),
            retiring: BTreeMap::new(),
            full: Vec::new(),
            heard_full: BTreeMap::new(),
            is_changing: false,
            commits: CommitTrail::default(),
        }
    }

    /// Records that a server asks to leave. The request is valid only for this boot, because an
    /// operator who starts the server again wants to keep it.
    pub fn request_leave(&mut self, id: NodeId, boot: Boot, until: Mono) {
        self.leaving.insert(id, (boot, until));
    }

    /// Records a request to remove the server with the name or id `member`. If several incarnations
    /// have the name, a dead one is chosen.
    ///
    /// # Errors
    /// If the server is unknown or has to stay.
    pub fn request_removal(
        &mut self,
        cluster: &dyn LeaderView,
        request: RemovalId,
        member: &str,
        is_forced: bool,
        until: Mono,
    ) -> Result<(), RemovalError> {
        let servers = self.configured(cluster);
        let view = self.view(cluster, &servers, &[]);
        let answers = |server: &&Server| self.autopilot.answers(cluster.now(), &view, server);
        let named = servers.iter().filter(|server| is_named(cluster, server.id, member));
        let server = named.min_by_key(answers).ok_or(RemovalError::NotFound)?;
        if answers(&server) && !is_forced {
            return Err(RemovalError::Alive(server.name.clone()));
        }
        self.check_spare(cluster.now(), &view, server)?;
        self.removals.insert(request, (server.id, until));
        Ok(())
    }

    /// Records that Raft has completed or refused the last [`Review::step`].
    pub fn on_change_done(&mut self) {
        self.is_changing = false;
    }

    /// Checks the servers and the requests, and brings the configuration one step closer to the
    /// servers that are connected. `lease` is that of the engine.
    pub fn review(&mut self, cluster: &dyn LeaderView, lease: Duration) -> Review {
        let now = cluster.now();
        self.leaving.retain(|_, (_, until)| *until > now);
        self.removals.retain(|_, (_, until)| *until > now);
        self.autopilot.set_lease(lease);
        // First, because the checks of a quorum below must not count unhealthy voters.
        let (silent, ailments) = self.check_health(cluster);
        let not_stopped = self.remind_retiring(cluster);
        let removed = self.complete_removals(cluster);
        let refused = self.refuse_leavers(cluster);
        let (servers, present) = (self.configured(cluster), self.present(cluster));
        let out = self.leaving.keys().copied().filter(|id| {
            let name = cluster.name_of(*id);
            servers.iter().all(|it| it.id != *id && (it.name != name || it.wish == Wish::Stay))
        });
        let view = self.view(cluster, &servers, &present);
        // Until the change is committed, the next leader may need the server's vote.
        let is_committed = cluster.raft().is_settled;
        let left =
            out.filter(|id| is_committed && self.wish_of(cluster, *id) == Wish::Leave).collect();
        // A server can be elected to commit its own removal. It steps down a moment later.
        let is_voter = cluster.raft().voters.contains(&cluster.id());
        let step = if is_voter { self.autopilot.next_step(now, &view) } else { None };
        debug_assert!(
            step.is_none() || !self.is_changing,
            "no step begins before the last is done"
        );
        // Raft's status shows the change only later, and no second one may begin meanwhile. A
        // transfer does not count, because no `on_change_done` follows it.
        self.is_changing |= !matches!(step, None | Some(Step::HandOver { .. }));
        let again = self.autopilot.is_waiting().then_some(now + TRIAL_EVERY);
        Review { silent, ailments, removed, not_stopped, refused, left, step, again }
    }

    /// Returns the silent voters and the ailments of the others, and informs the autopilot. A
    /// leader that cannot write calls it in the place of [`VoterChanges::review`].
    #[doc(hidden)]
    pub fn check_health(
        &mut self,
        cluster: &dyn LeaderView,
    ) -> (Vec<NodeId>, BTreeMap<NodeId, Ailment>) {
        self.note_full_servers(cluster);
        let servers = self.configured(cluster);
        let view = self.view(cluster, &servers, &[]);
        let answers = |it: &Server| {
            cluster.peer(it.id).is_connected && self.autopilot.answers(cluster.now(), &view, it)
        };
        let voters = servers.iter().filter(|it| it.role == Role::Voter && it.id != cluster.id());
        let silent: Vec<NodeId> = voters.filter(|it| !answers(it)).map(|it| it.id).collect();
        let answering = cluster.raft().voters.iter().copied().filter(|id| !silent.contains(id));
        let ailments = self.commits.ailments(cluster, answering.collect());
        let ails = |id: &NodeId| ailments.contains_key(id) || cluster.peer(*id).reported.is_some();
        self.autopilot.set_unhealthy(servers.iter().map(|it| it.id).filter(ails).collect());
        (silent, ailments)
    }

    /// Lets each message of a server with a full disk count as an answer, up to the one which says
    /// that it has room again.
    fn note_full_servers(&mut self, cluster: &dyn LeaderView) {
        let members = &cluster.raft().members;
        let full = members.keys().copied().filter(|id| cluster.peer(*id).disk_full).collect();
        let before = std::mem::replace(&mut self.full, full);
        let heard = |id: &NodeId| Some((*id, cluster.peer(*id).heard_at?));
        self.heard_full.extend(before.iter().chain(&self.full).filter_map(heard));
        self.heard_full.retain(|id, _| members.contains_key(id));
    }

    /// Ends the removals whose servers are out of the committed configuration.
    fn complete_removals(&mut self, cluster: &dyn LeaderView) -> Vec<(RemovalId, NodeId)> {
        let raft = cluster.raft();
        // A new leader could still undo a removal that is not committed.
        if !raft.is_settled || raft.is_joint {
            return Vec::new();
        }
        let done = self.removals.extract_if(.., |_, (id, _)| !raft.members.contains_key(id));
        let done: Vec<_> = done.map(|(request, (id, _))| (request, id)).collect();
        for (_, id) in &done {
            self.retiring.insert(*id, (cluster.peer(*id).boot, cluster.now() + RETIRE_EVERY));
        }
        done
    }

    /// Returns the removed servers that have to be told again to stop. The session of one that
    /// hangs stays open for a while, and must not be taken for that of a new server.
    fn remind_retiring(&mut self, cluster: &dyn LeaderView) -> Vec<NodeId> {
        self.retiring.retain(|id, (boot, _)| {
            let peer = cluster.peer(*id);
            peer.is_connected && !peer.has_left && peer.boot == *boot
        });
        let mut due = Vec::new();
        for (id, (_, at)) in self.retiring.iter_mut().filter(|it| cluster.now() >= it.1.1) {
            *at = cluster.now() + RETIRE_EVERY;
            due.push(*id);
        }
        due
    }

    /// Ends the requests to leave of those voters without which the cluster would stop.
    fn refuse_leavers(&mut self, cluster: &dyn LeaderView) -> Vec<(NodeId, RemovalError)> {
        let servers = self.configured(cluster);
        let view = self.view(cluster, &servers, &[]);
        let mut refused = Vec::new();
        for server in &servers {
            // During a change the voters are about to be others, so the request waits for its end.
            if view.change == Change::Settled
                && self.leaving.contains_key(&server.id)
                && let Err(error) = self.check_spare(cluster.now(), &view, server)
            {
                self.leaving.remove(&server.id);
                refused.push((server.id, error));
            }
        }
        refused
    }

    /// Checks that the cluster keeps a quorum without the server.
    fn check_spare(&self, now: Mono, view: &View<'_>, server: &Server) -> Result<(), RemovalError> {
        let needed = |missing| RemovalError::Needed(server.name.clone(), missing);
        match server.role {
            Role::Voter => self.autopilot.check_without(now, view, server.id).map_err(needed),
            Role::Learner => Ok(()),
        }
    }

    /// Returns the view of the cluster for the autopilot.
    fn view<'a>(
        &self,
        cluster: &dyn LeaderView,
        servers: &'a [Server],
        present: &'a [Present],
    ) -> View<'a> {
        let raft = cluster.raft();
        let is_settled = raft.is_settled && !raft.is_joint;
        View {
            leader: cluster.id(),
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
    fn configured(&self, cluster: &dyn LeaderView) -> Vec<Server> {
        let (raft, now) = (cluster.raft(), cluster.now());
        let server = |id: NodeId, role: Role| {
            let peer = cluster.peer(id);
            let gossips = peer.is_alive && !peer.is_superseded;
            let alive = id == cluster.id() || peer.is_connected || gossips;
            // Gossip may not have noticed yet that the server has a newer incarnation.
            let dead_since = match peer.is_alive {
                true => now,
                false => peer.dead_since.unwrap_or(self.since),
            };
            // A firewall can keep gossip from a server whose sessions work.
            let dead_since = dead_since.max(peer.disconnected_at.unwrap_or(Mono::ZERO));
            let acked = raft.followers.get(&id).and_then(|follower| follower.acked);
            // With room again or without its session, it still has to store this leader's term.
            let lacks_term = acked.is_none() && self.heard_full.contains_key(&id);
            Server {
                id,
                name: cluster.name_of(id),
                addr: raft.members.get(&id).map(|peer| peer.addr.clone()).unwrap_or_default(),
                role,
                matched: raft.matched(id),
                answered: answered(acked.max(self.heard_full.get(&id).copied()), self.since),
                disk_full: lacks_term || (peer.disk_full && peer.is_connected),
                health: if alive { Health::Alive } else { Health::Dead { since: dead_since } },
                wish: self.wish_of(cluster, id),
            }
        };
        let voters = raft.voters.iter().map(|&id| server(id, Role::Voter));
        let learners = raft.learners.iter().map(|&id| server(id, Role::Learner));
        voters.chain(learners).collect()
    }

    /// Returns the servers of this cluster that are connected, including this one.
    fn present(&self, cluster: &dyn LeaderView) -> Vec<Present> {
        let wish = |id| self.wish_of(cluster, id);
        let present = |(id, addr)| Present { id, name: cluster.name_of(id), addr, wish: wish(id) };
        cluster.connected_servers().into_iter().map(present).collect()
    }

    /// Returns whether a server is to stay in the configuration.
    fn wish_of(&self, cluster: &dyn LeaderView, id: NodeId) -> Wish {
        let (peer, asked) = (cluster.peer(id), self.leaving.get(&id));
        let leaves = asked.is_some_and(|(then, _)| peer.boot.is_none_or(|boot| boot == *then));
        let is_removed = self.removals.values().any(|(target, _)| *target == id)
            || self.retiring.contains_key(&id);
        // Nobody would take the vote of an earlier incarnation of a server that leaves.
        let is_successor = |it: &NodeId| {
            cluster.peer(*it).is_connected && cluster.name_of(*it) == cluster.name_of(id)
        };
        let is_abandoned = peer.is_superseded && self.leaving.keys().any(is_successor);
        if leaves || is_removed || is_abandoned || peer.has_left { Wish::Leave } else { Wish::Stay }
    }
}

/// Returns why a server cannot be removed, and what to do.
fn needed(name: &NodeName, missing: &[NodeName]) -> String {
    let list =
        |names: &[NodeName]| names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
    match missing {
        [] => format!("{name} is the only voter"),
        _ if missing.contains(name) => format!(
            "too few voters are healthy to agree to the removal of {name}. Start or repair these \
             first: {}",
            list(missing)
        ),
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
