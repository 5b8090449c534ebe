//! Gossip between the servers and one guest: an agent, a node of another cluster, or a copy.

use std::net::SocketAddr;
use std::time::Duration;

use super::cluster::slot_of;
use super::setup::{Choices, Setup};
use crate::id::{Boot, ClusterId, NodeId};
use crate::membership::gossip::Holdings;
use crate::membership::{Config, Gossiper, Roster, RosterEffect};
use crate::time::Mono;

/// The slot of the guest.
const GUEST: usize = 7;
const AGENT: NodeId = NodeId(1_000);
const STRANGER: NodeId = NodeId(2_000);
const OURS: Option<ClusterId> = Some(ClusterId(1));

/// Time in which all nodes find each other after the last fault, with the slowest profile.
const AGREED_WITHIN: Duration = Duration::from_secs(300);

pub(super) struct Gossip {
    setup: Setup,
    pub(super) rosters: [Option<Box<Roster>>; GUEST + 1],
    pub(super) addrs: [SocketAddr; GUEST + 1],
    /// The length to which the next datagram is cut or padded.
    next_len: Option<usize>,
    resolves_names: bool,
}

impl Gossip {
    pub(super) fn new(setup: &Setup) -> Self {
        let addrs = std::array::from_fn(|slot| ([192, 0, 2, slot as u8 + 1], 1).into());
        Self {
            setup: setup.clone(),
            rosters: Default::default(),
            addrs,
            next_len: None,
            resolves_names: true,
        }
    }

    pub(super) fn start(&mut self, now: Mono, id: NodeId, boot: Boot) {
        self.start_at(slot_of(id), now, (id, boot), OURS);
    }

    fn start_at(
        &mut self,
        slot: usize,
        now: Mono,
        node: (NodeId, Boot),
        cluster: Option<ClusterId>,
    ) {
        let (Some(profile), (id, boot)) = (self.setup.gossip, node) else { return };
        let (gossip, server) = (self.addrs[slot], id != AGENT);
        let config = Config {
            me: Gossiper { id, boot, generation: 0, gossip, peer_port: 2, server },
            profile,
            join: vec!["servers".to_owned()],
            retry_interval: Duration::from_secs(5),
            reconnect_timeout: Duration::from_secs(86_400),
            cluster,
        };
        let seed = self.setup.seed ^ id.0 << 16 ^ boot.0 << 32;
        self.rosters[slot] = Some(Box::new(Roster::new(config, seed, now)));
    }

    pub(super) fn disturb(&mut self, now: Mono, slot: usize, with: &mut Choices) {
        let Some(roster) = &mut self.rosters[slot] else { return };
        let Gossiper { id, boot, gossip, .. } = *roster.me();
        let is_right = roster.strangers().iter().all(|it| it.addr == self.addrs[GUEST]);
        assert!(is_right, "gossip: a server counts as a node of another cluster");
        match with.below(8) {
            0 => self.start_at(GUEST, now, (id, Boot(boot.0 + 1)), OURS),
            1 => self.start_at(GUEST, now, (STRANGER, boot), Some(ClusterId(2))),
            2 => self.start_at(GUEST, now, (AGENT, Boot(now.as_micros())), None),
            3 => self.rosters[GUEST].iter_mut().for_each(|guest| guest.leave(now)),
            4 => self.rosters[GUEST] = None,
            5 => self.resolves_names ^= true,
            6 => self.next_len = Some(with.of(&[0, 9, 12, 30, 40, 50, 200, 2_000])),
            _ => {
                self.addrs[slot].set_port(gossip.port() + 1);
                roster.readdress(now, self.addrs[slot]);
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.rosters.iter().flatten().filter_map(|roster| roster.poll_timeout()).min()
    }

    /// Gives each node a turn. Returns whether any had an effect.
    pub(super) fn run(&mut self, now: Mono, is_cut: &dyn Fn(usize, usize) -> bool) -> bool {
        let mut has_acted = false;
        for slot in 0..=GUEST {
            let Some(mut roster) = self.rosters[slot].take() else { continue };
            if roster.poll_timeout().is_some_and(|at| at <= now) {
                roster.on_timeout(now);
            }
            while let Some(effect) = roster.poll_effect() {
                has_acted = true;
                if let RosterEffect::Datagram { to, bytes } = effect {
                    let Some(to) = self.addrs.iter().position(|it| *it == to) else { continue };
                    let Some(receiver) = &mut self.rosters[to] else { continue };
                    let mut bytes = bytes.to_vec();
                    bytes.resize(self.next_len.take().unwrap_or(bytes.len()), 0xff);
                    if slot == GUEST || !is_cut(slot, to) {
                        receiver.on_datagram(now, self.addrs[slot], &bytes);
                    }
                } else if let RosterEffect::Resolve { join } = effect {
                    let count = if self.resolves_names { self.setup.servers } else { 0 };
                    roster.on_resolved(now, &join, Ok(self.addrs[..count].to_vec()));
                } else if let RosterEffect::Introduce { to } = effect {
                    roster.introduce(to, &Holdings::default());
                } else if let RosterEffect::Up(node) = effect {
                    let is_mixed = node.id == STRANGER || roster.me().id == STRANGER;
                    assert!(!is_mixed, "gossip: the nodes of two clusters mix");
                }
            }
            self.rosters[slot] = Some(roster);
        }
        has_acted
    }

    /// Stops the guest, and checks that each server comes to list exactly the others.
    pub(super) fn check_agreement(&mut self, mut now: Mono) {
        (self.rosters[GUEST], self.resolves_names) = (None, true);
        let end = now + AGREED_WITHIN;
        while !self.rosters.iter().flatten().all(|roster| self.is_right(roster)) {
            assert!(now < end, "gossip: the servers do not find each other");
            let has_acted = self.run(now, &|_, _| false);
            now = now + Duration::from_millis(10);
            if !has_acted {
                now = now.max(self.deadline().unwrap_or(end));
            }
        }
    }

    fn is_right(&self, roster: &Roster) -> bool {
        let all = self.rosters.iter().flatten().map(|it| it.me());
        let is_listed = |it: &Gossiper| roster.member(it.id).map(|it| it.gossip) == Some(it.gossip);
        roster.members().count() + 1 == all.clone().count()
            && all.filter(|it| it.id != roster.me().id).all(is_listed)
    }
}
