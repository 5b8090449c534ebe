//! The end of each run: all faults are healed, and the cluster has to work.

use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, slot_of};
use super::safety::is_majority;
use super::workload::Workload;
use crate::codec::memory_disk::MemoryDisk;
use crate::id::NodeId;
use crate::raft::{Content, Effect, Engine, Machine, rescue, survey};

/// Time for a cluster to recover. A transfer of a snapshot may first have to time out, twice.
const RECOVERED_WITHIN: Duration = Duration::from_secs(40);

/// Milliseconds for an election after the leader's process has ended: less than its lease.
const FAILOVER_WITHIN: u64 = 200;

impl<W: Workload> Cluster<W> {
    /// Heals all faults. Returns whether the cluster had to recover, and so has recovered.
    pub(super) fn end(&mut self) -> bool {
        if self.is_void {
            return false;
        }
        self.trace.event(self.now, format_args!("STEP end all faults"));
        self.trace.effect(format_args!("STEP end"));
        let probe = self.chance.below(16);
        if probe == 0 {
            self.check_rescue(self.focus);
        }
        self.has_autopilot = false;
        self.servers.iter_mut().for_each(|server| server.disk.bad_chunk = None);
        self.heal_all();
        self.gossip.check_agreement(self.now);
        self.gossip.rosters = Default::default();
        let has_recovered = self.check_progress();
        if has_recovered && probe >= 14 {
            self.check_lost_session(probe == 14);
        }
        has_recovered
    }

    /// Returns whether only an operator can help: too many disks are lost, or servers are
    /// configured for different clusters.
    fn needs_operator(&self) -> bool {
        let is_in_doubt = self.servers.iter().any(|it| it.disk.synced.doubt.is_some());
        let is_any_lost = self.slots().any(|slot| !self.exists(&NodeId(slot as u64 + 1)));
        let processes = self.servers.iter().filter_map(|it| it.process.as_ref());
        let halves = processes.flat_map(|it| &it.log_state.membership).flat_map(|it| &it.halves);
        (is_any_lost && (is_in_doubt || self.safety.halves.is_empty()))
            || (self.setup.is_contested() && self.bootstrap.is_none())
            || !halves.chain(&self.safety.halves).all(|it| is_majority(it, |id| self.exists(id)))
    }

    /// Checks that a new command reaches all members. Returns whether that could be expected.
    pub(super) fn check_progress(&mut self) -> bool {
        let (end, first) = (self.now + RECOVERED_WITHIN, self.safety.proposals.len());
        let committed = self.safety.commands.len();
        let has_written = |it: &Self| {
            let is_new = |command| it.safety.proposals.values().skip(first).any(|it| it == command);
            it.safety.commands[committed..].last().is_some_and(|(_, last)| is_new(last))
        };
        loop {
            if !has_written(self) {
                self.propose(self.leader(), 0);
            }
            if self.run_until(200, &|it| has_written(it) && it.unfinished().is_none()) {
                return !self.is_void;
            }
            if self.needs_operator() {
                return false;
            }
            assert!(
                self.now < end,
                "progress: {}",
                self.unfinished().unwrap_or("no write commits")
            );
        }
    }

    /// Returns what keeps the cluster from being at rest.
    fn unfinished(&self) -> Option<&'static str> {
        let Some(leader) = self.status(self.leader()).filter(|it| it.leader.is_some()) else {
            return Some("there is no leader");
        };
        let members = leader.members.keys().filter(|id| self.exists(id));
        let mut members = members.filter_map(|id| self.status(slot_of(*id)));
        if leader.is_joint || !leader.is_settled {
            Some("a change of the voters does not end")
        } else if members.any(|it| it.applied != leader.last || it.doubt.is_some()) {
            Some("a member does not catch up")
        } else if self.servers.iter().any(|it| !it.disk.open.is_empty()) {
            Some("a snapshot stays open")
        } else {
            None
        }
    }

    /// In a healthy cluster, a leader whose process ends is replaced at once, and one that only
    /// loses a session stays.
    fn check_lost_session(&mut self, is_killed: bool) {
        self.run_for(600);
        let leader = self.leader();
        let (me, status) = (self.servers[leader].id, self.process(leader).engine.status().clone());
        let is_whole =
            status.voters.contains(&me) && status.voters.iter().all(|id| self.exists(id));
        let Some(follower) = status.voters.iter().filter(|id| **id != me).nth(1) else { return };
        if !is_whole || self.unfinished().is_some() {
            return;
        }
        self.trace.effect(format_args!("STEP {follower:?} loses the leader, killed: {is_killed}"));
        if is_killed {
            self.stop(leader, true);
            let is_replaced = self.run_until(FAILOVER_WITHIN, &|it| it.leader() != leader);
            assert!(is_replaced, "failover: the voters wait for a leader whose process has ended");
        } else {
            self.hang_up(slot_of(*follower), leader);
            self.run_for(FAILOVER_WITHIN);
            self.connect();
            self.run_for(FAILOVER_WITHIN);
            let stays =
                self.is_void || self.status(leader).is_some_and(|it| it.term == status.term);
            assert!(stays, "stability: one broken session deposes the leader");
        }
    }

    /// Checks that a copy of a member's disk can continue alone, with all that it knew committed.
    fn check_rescue(&mut self, slot: usize) {
        self.stop(slot, true);
        self.start(slot);
        let engine = &self.process(slot).engine;
        let (mut expected, applied) = (engine.machine(), engine.machine.applied());
        let (id, log) = (self.servers[slot].id, &self.servers[slot].disk.synced);
        let last = [Bytes::from_static(b"rescued")];
        let Ok(records) = rescue(log, id, Some("elsewhere"), &last) else {
            let is_outsider = survey(log).is_ok_and(|it| !it.members.contains_key(&id));
            return assert!(is_outsider, "rescue: the log of a member is refused");
        };
        let mut disk = MemoryDisk::new(id);
        disk.write(&records, log.snapshot.as_ref()).expect("rescue: the records are no log");
        disk.finish();
        let log = disk.recover().expect("rescue: the log is damaged");
        let engine = Engine::<W::Machine>::boot(self.setup.engine(id), 0, &log, self.now);
        let mut engine = engine.expect("rescue: the server does not start");
        for tenth in 0..20 {
            engine.run(self.now + Duration::from_millis(100 * tenth));
            while let Some(effect) = engine.poll_effect() {
                if let Effect::Persist { write, .. } = effect {
                    engine.on_persisted(write);
                }
            }
        }
        assert!(engine.status().leader == Some(id), "rescue: the server does not lead");
        let mut newest = None;
        for (index, term, body) in &log.entries {
            if applied.is_none_or(|applied| index.0 > applied.index)
                && let Ok(Content::Command(command)) = Content::read(body)
            {
                expected.apply(*index, *term, &command);
                newest = Some(command);
            }
        }
        let is_whole = newest.as_ref() == last.first() && engine.machine() == expected;
        assert!(is_whole, "rescue: commands are lost");
    }
}
