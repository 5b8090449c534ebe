//! The bootstrap of the cluster, changes of its members, and transfers of its leadership.

use std::collections::BTreeMap;
use std::time::Duration;

use super::cluster::{Cluster, Event, slot_of};
use super::disk::LOG;
use super::network::Frame;
use super::safety::{Voters, is_majority};
use super::setup::Choices;
use super::workload::Workload;
use crate::id::{ClusterId, NodeId, NodeName, Term};
use crate::leader::ailment::Ailment;
use crate::leader::transfer::{named_voter, successor, successor_for_full_disk};
use crate::leader::voter_changes::VoterChanges;
use crate::leader::{LeaderView, PeerStatus};
use crate::membership::formation::Start;
use crate::membership::{Candidate, Formation, FormationEffect, Proposal, Step};
use crate::raft::{Peer, Status};
use crate::time::Mono;

const REVIEW_EVERY: Duration = Duration::from_millis(50);

/// The proposal with which the cluster was initialized.
pub(super) type Bootstrap = Option<Proposal>;

/// The autopilot of a leader, and the facts by which its steps are judged.
pub(super) struct Leadership {
    pub(super) changes: VoterChanges,
    term: Term,
    review_at: Mono,
    /// When the removal of a server was first requested.
    asked: BTreeMap<NodeId, Mono>,
    /// When the leader's gossip last listed a server as alive.
    alive: BTreeMap<NodeId, Mono>,
}

fn name_of(id: NodeId) -> NodeName {
    NodeName::new(format!("s{}", slot_of(id) + 1)).expect("the name is valid")
}

impl<W: Workload> Cluster<W> {
    fn peer(&self, id: NodeId) -> Peer {
        Peer { name: name_of(id).to_string(), addr: self.gossip.addrs[slot_of(id)].to_string() }
    }

    pub(super) fn candidate(&self, slot: usize) -> Candidate {
        let (id, setup, log) =
            (self.servers[slot].id, &self.setup, &self.servers[slot].disk.synced);
        let has_entries = !log.entries.is_empty() || log.purged.is_some();
        Candidate {
            id,
            name: name_of(id),
            addr: String::new(),
            expect: if slot < setup.first_voters { setup.first_voters } else { setup.others_expect }
                as u32,
            cluster: self.bootstrap.as_ref().and_then(|it| has_entries.then_some(it.cluster)),
            virgin: !has_entries && log.vote.is_none(),
        }
    }

    pub(super) fn begin_bootstrap(&mut self, slot: usize, seed: u64) {
        let me = self.candidate(slot);
        if self.setup.pledges {
            let start = if seed.is_multiple_of(2) { Start::Alone } else { Start::Joining };
            let pledge = self.servers[slot].disk.pledge.clone();
            self.process(slot).formation = Some(Formation::new(me, start, pledge, seed, self.now));
        } else if me.id == NodeId(1) && me.virgin {
            let first_voters = (1..=self.setup.first_voters as u64).map(NodeId);
            let members = first_voters.map(|id| (id, (name_of(id), String::new()))).collect();
            self.initialize(slot, &Proposal { cluster: ClusterId(1), proposer: me.id, members });
        }
    }

    fn initialize(&mut self, slot: usize, proposal: &Proposal) {
        let first = self.bootstrap.get_or_insert_with(|| proposal.clone());
        if first != proposal {
            let is_apart = proposal.members.keys().all(|id| !first.members.contains_key(id));
            assert!(is_apart, "bootstrap: a server belongs to two clusters");
            self.is_void = true;
        }
        let members = proposal.members.keys().map(|id| (*id, Peer::default())).collect();
        self.process(slot).engine.initialize(members);
    }

    pub(super) fn run_bootstrap(&mut self, slot: usize) {
        let process = self.servers[slot].process.as_mut();
        let Some(mut formation) = process.and_then(|it| it.formation.take()) else { return };
        if !formation.is_over() {
            let peers = self.links[slot].iter().filter_map(|it| it.session.and(it.hello.clone()));
            formation.update(self.now, &peers.collect::<Vec<_>>());
            self.candidate(slot).cluster.into_iter().for_each(|it| formation.founded(it));
            formation.on_timeout(self.now);
        }
        while let Some(effect) = formation.poll_effect() {
            self.trace.effect(format_args!("{:?} {effect:?}", self.servers[slot].id));
            match effect {
                FormationEffect::Send { to, message } => {
                    self.send(slot, to, Frame::Formation(message));
                }
                FormationEffect::Persist { pledge } => {
                    self.process(slot).pledging = Some(pledge);
                    self.occurs(slot, Event::Pledge, true);
                }
                FormationEffect::Initialize { proposal } => {
                    for server in
                        self.servers.iter().filter(|it| proposal.members.contains_key(&it.id))
                    {
                        let pledged = server.disk.pledge.as_ref().map(|it| it.proposal());
                        assert!(pledged == Some(&proposal), "bootstrap: a founder has not pledged");
                    }
                    self.initialize(slot, &proposal);
                }
                FormationEffect::Waiting(_) => {}
            }
        }
        self.process(slot).formation = Some(formation);
    }

    /// Asks the leader's engine for any change, however unwise.
    pub(super) fn change_members(&mut self, slot: usize, with: &mut Choices) {
        let (id, leader) = (self.servers[slot].id, self.leader());
        let peer = self.peer(id);
        let Some(process) = self.servers[leader].wake() else { return };
        let (status, engine) = (process.engine.status().clone(), &mut process.engine);
        if !status.members.contains_key(&id) && !with.one_in(8) {
            return engine.add_learner(id, peer);
        }
        let members = status.members.keys().copied();
        match with.below(8) {
            0 => engine.remove_learner(id),
            1 => engine.readdress(id, peer),
            2 | 3 => engine.change_voters(members.collect()),
            4 | 5 => engine.change_voters(&*status.voters ^ &Voters::from([id])),
            _ => engine.change_voters(members.filter(|_| !with.one_in(2)).collect()),
        }
    }

    pub(super) fn transfer(&mut self, slot: usize, with: &mut Choices) {
        let (id, leader) = (self.servers[slot].id, self.leader());
        let Some(view) = View::of(self, leader) else { return };
        let heir = match with.below(4) {
            0 => successor(&view),
            1 => successor_for_full_disk(&view),
            _ => named_voter(&view, name_of(id).as_str()),
        };
        let _refused = self.process(leader).engine.transfer(heir.unwrap_or(id));
    }

    /// Asks the autopilot to remove a server, as the server itself or an operator would.
    pub(super) fn ask_removal(&mut self, slot: usize, with: &mut Choices) {
        let (id, leader) = (self.servers[slot].id, self.leader());
        let Some(mut lead) = self.servers[leader].wake().and_then(|it| it.leadership.take()) else {
            return;
        };
        let view = View::of(self, leader).expect("it is up");
        let until = self.now + Duration::from_secs(2);
        let members = view.raft.members.clone();
        if with.one_in(2) {
            lead.changes.request_leave(id, self.servers[slot].boot, until);
        } else {
            let (name, is_forced) = (name_of(id), !with.one_in(4));
            let result =
                lead.changes.request_removal(&view, (id, 0), name.as_str(), is_forced, until);
            self.trace.effect(format_args!("{:?}", result.map_err(|error| error.to_string())));
        }
        for id in members.keys().chain([&id]).filter(|it| slot_of(**it) == slot) {
            lead.asked.entry(*id).or_insert(self.now);
        }
        lead.review_at = self.now;
        self.process(leader).leadership = Some(lead);
    }

    pub(super) fn run_autopilot(&mut self, slot: usize) {
        let (now, id) = (self.now, self.servers[slot].id);
        let Some(process) = &mut self.servers[slot].process else { return };
        let (status, lease) = (process.engine.status().clone(), process.engine.lease());
        let known = process.leadership.take().filter(|it| it.term == status.term);
        if !self.has_autopilot || status.leader != Some(id) {
            return;
        }
        let mut lead = known.unwrap_or_else(|| {
            let (changes, (asked, alive)) =
                (VoterChanges::new(now, self.setup.grace), Default::default());
            Leadership { changes, term: status.term, review_at: now, asked, alive }
        });
        if lead.review_at <= now {
            lead.review_at = now + REVIEW_EVERY;
            let view = View::of(self, slot).expect("it is up");
            let alive = status.members.keys().filter(|it| view.peer(**it).is_alive);
            lead.alive.extend(alive.map(|it| (*it, now)));
            let review = lead.changes.review(&view, lease);
            if let Some(step) = review.step {
                self.follow(slot, &lead, step);
            }
        }
        self.servers[slot].process.as_mut().expect("it is up").leadership = Some(lead);
    }

    /// Checks a step of the autopilot, and carries it out.
    fn follow(&mut self, slot: usize, lead: &Leadership, step: Step) {
        let (now, me, grace) = (self.now, self.servers[slot].id, self.setup.grace);
        self.trace.effect(format_args!("{me:?} {step:?}"));
        let process = self.process(slot);
        let mut since = now - process.engine.lease() * 4;
        if let Step::Remove { id, .. } = &step
            && lead.alive.get(id).is_some_and(|at| now < *at + grace)
        {
            let asked =
                lead.asked.get(id).expect("autopilot: a voter is removed in its grace period");
            since = since.max(*asked);
        }
        let peer = |name: NodeName, addr| Peer { name: name.to_string(), addr };
        let engine = &mut process.engine;
        match step {
            Step::AddLearner { id, name, addr } => engine.add_learner(id, peer(name, addr)),
            Step::Readdress { id, name, addr } => engine.readdress(id, peer(name, addr)),
            Step::RemoveLearner { id } => engine.remove_learner(id),
            Step::HandOver { to } => _ = engine.transfer(to),
            Step::Promote { voters, .. }
            | Step::Replace { voters, .. }
            | Step::Remove { voters, .. } => {
                let answers = |it: &NodeId| *it == me || process.seen.heard.get(it) >= Some(&since);
                let is_safe =
                    is_majority(&voters, answers) && is_majority(&engine.status().voters, answers);
                assert!(is_safe, "autopilot: the voters change although no quorum has answered");
                assert!(voters.contains(&me), "autopilot: the leader removes itself");
                engine.change_voters(voters);
            }
        }
    }
}

/// The cluster as a leader sees it.
struct View<'a, W: Workload> {
    cluster: &'a Cluster<W>,
    slot: usize,
    raft: &'a Status,
    /// For each slot, the voters with which it has no session.
    unreached: Vec<Vec<NodeId>>,
}

impl<'a, W: Workload> View<'a, W> {
    fn of(cluster: &'a Cluster<W>, slot: usize) -> Option<Self> {
        let raft = cluster.status(slot)?;
        let unreached = |from| {
            let others = raft.voters.iter().copied().filter(|id| slot_of(*id) != from);
            others.filter(|id| !cluster.is_connected(from, *id)).collect()
        };
        Some(Self { cluster, slot, raft, unreached: cluster.slots().map(unreached).collect() })
    }
}

impl<W: Workload> LeaderView for View<'_, W> {
    fn now(&self) -> Mono {
        self.cluster.now
    }

    fn id(&self) -> NodeId {
        self.cluster.servers[self.slot].id
    }

    fn raft(&self) -> &Status {
        self.raft
    }

    fn name_of(&self, id: NodeId) -> NodeName {
        name_of(id)
    }

    fn peer(&self, id: NodeId) -> PeerStatus<'_> {
        let (cluster, mut peer) = (self.cluster, PeerStatus::default());
        let server = &cluster.servers[slot_of(id)];
        peer.is_connected = cluster.is_connected(self.slot, id);
        peer.is_superseded = server.id != id && cluster.is_connected(self.slot, server.id);
        if let Some(roster) = &cluster.gossip.rosters[self.slot] {
            (peer.is_alive, peer.dead_since) = (roster.is_alive(id), roster.dead_since(id));
        }
        if peer.is_connected {
            let is_stalled = server.disk.held & LOG != 0;
            peer.reported = is_stalled.then_some(Ailment::DiskStalled);
            (peer.ailment, peer.disk_full) = (peer.reported, server.disk.is_full);
            (peer.boot, peer.unreached) = (Some(server.boot), &self.unreached[slot_of(id)]);
        }
        peer
    }

    fn connected_servers(&self) -> Vec<(NodeId, String)> {
        let peers = self.cluster.links[self.slot].iter().filter_map(|link| link.session);
        peers.chain([self.id()]).map(|id| (id, self.cluster.peer(id).addr)).collect()
    }
}
