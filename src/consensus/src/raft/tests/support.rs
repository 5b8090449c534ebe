//! Shorthands for tests on a [`ManualCluster`] whose network and disks take time.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::id::{CommandId, LogIndex, NodeId, Term};
use crate::raft::*;
use crate::simulator::delays::Delays;
use crate::simulator::manual::ManualCluster;
pub(super) use crate::simulator::manual::{Note, Tally};
use crate::time::Mono;

pub(super) type World = ManualCluster;

pub(super) fn id(n: u64) -> NodeId {
    NodeId(n)
}

impl World {
    /// Returns voters that have not had a turn yet.
    pub(super) fn with_delays(count: u64, seed: u64, edit: fn(&mut EngineConfig)) -> Self {
        let mut world = Self::with_config(count as usize, count as usize, seed, edit);
        world.cluster.delays =
            Some(Delays { latency: 200, rate: 0, slow_syncs: BTreeMap::new(), task_micros: 2_000 });
        world
    }

    /// Returns a founded cluster and its leader.
    pub(super) fn founded(count: u64, seed: u64) -> (Self, NodeId) {
        Self::founded_with(count, seed, |_| ())
    }

    pub(super) fn founded_with(
        count: u64,
        seed: u64,
        edit: fn(&mut EngineConfig),
    ) -> (Self, NodeId) {
        let mut world = Self::with_delays(count, seed, edit);
        let leader = world.await_leader();
        (world, leader)
    }

    pub(super) fn delays(&mut self) -> &mut Delays {
        self.cluster.delays.as_mut().unwrap()
    }

    /// Returns the time in microseconds.
    pub(super) fn now(&self) -> u64 {
        self.cluster.now.as_micros()
    }

    pub(super) fn draw(&mut self, bound: u64) -> u64 {
        self.cluster.chance.below(bound)
    }

    pub(super) fn others(&self, node: NodeId) -> Vec<NodeId> {
        self.ids().into_iter().filter(|other| *other != node).collect()
    }

    pub(super) fn start_all(&mut self) {
        self.ids().into_iter().for_each(|node| self.start(node));
    }

    /// Delivers a message to a node at once.
    pub(super) fn hand(&mut self, to: NodeId, from: NodeId, message: Message) {
        let now = Mono::from_micros(self.now());
        self.engine(to).on_message(now, from, message);
    }

    /// Runs until `done` returns a value, but for at most a minute.
    pub(super) fn until<T>(&mut self, what: &str, done: impl Fn(&Self) -> Option<T>) -> T {
        let limit = self.cluster.now + Duration::from_secs(60);
        while self.cluster.now < limit {
            if let Some(value) = done(self) {
                return value;
            }
            self.cluster.run_round(self.cluster.now + Duration::from_millis(1), &|_| false);
        }
        panic!("never came about: {what}\n{:?}\n{self:#?}", self.notes());
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        let leads = |status: Status, node| status.role == Role::Leader && status.leader == node;
        self.ids().into_iter().find(|it| self.is_up(*it) && leads(self.status(*it), Some(*it)))
    }

    pub(super) fn await_leader(&mut self) -> NodeId {
        self.until("a leader", Self::leader)
    }

    pub(super) fn fate(&self, id: CommandId) -> Option<Result<(LogIndex, Term), ProposeError>> {
        self.notes().iter().rev().find_map(|(_, note)| {
            let Note::Proposed(known, fate) = note else { return None };
            (*known == id).then_some(*fate)
        })
    }

    pub(super) fn commit(&mut self, node: NodeId, seq: u64, payload: &[u8]) -> LogIndex {
        let command = self.propose(node, seq, payload);
        self.until("the commit", |world| world.fate(command)).unwrap().0
    }

    pub(super) fn assert_no_trouble(&self) {
        let is_trouble =
            |(_, note): &&(_, Note)| matches!(note, Note::Rejected(..) | Note::Halt(_));
        assert_eq!(self.notes().iter().find(is_trouble), None);
    }
}
