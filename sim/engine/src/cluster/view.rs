//! Shows the simulated cluster to its checkers: implements [`Cluster`].

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::Status;
use cronclave_core::history::store::Store;
use cronclave_core::id::{ExecutionId, NodeId};
use cronclave_core::state::State;
use cronclave_core::time::Mono;
use cronclave_disk::history::open_at;

use super::Sim;
use super::machine::DATA_DIR;
use super::sessions::{Links, host_of};
use crate::check::cluster::view::{
    Cluster, ConnId, Disk, Machine, Process, RunningNode, STALLED_AFTER, View,
};

impl Sim {
    /// Returns a read-only view of the cluster.
    pub(super) fn view(&self) -> View<'_> {
        View {
            cluster: self,
            now: self.now,
            options: &self.options,
            machine_count: self.machines.len(),
            ids: &self.ids,
            steps_done: self.steps_done,
            is_settling: self.is_settling,
            is_watched: self.is_watched,
            facts: &self.facts,
            log: &self.checkers,
        }
    }

    fn links_of(&self, host: usize) -> Option<&Links> {
        Some(&self.machines[host].host.as_ref()?.links)
    }
}

impl Cluster for Sim {
    fn machine(&self, host: usize) -> Machine<'_> {
        let (machine, faults) = (&self.machines[host], self.machines[host].disk_faults);
        Machine {
            config: &machine.config,
            life: machine.life,
            level: machine.level,
            holds_level: machine.holds_level,
            clock: &machine.clock,
            disk: Disk {
                slow: faults.slow,
                hangs: faults.hangs,
                blocks_a_file: faults.blocks_a_file(),
                fails_sync: faults.fails_sync,
                has_failed_sync: machine.sync_failed.is_some(),
                is_corrupt: faults.is_corrupt,
                is_damaged: machine.harm.is_any,
                was_damaged: machine.harm.was_any,
            },
            lost_disks: machine.lost_disks,
            refused_snapshot_at: machine.refused_snapshot_at,
            rejected_snapshot_at: machine.rejected_snapshot_at,
            has_left: machine.has_left,
            is_paused: machine.is_paused,
            is_expelled: machine.is_expelled,
            is_copy: machine.is_copy(),
            had_copy: machine.address.had_copy,
            has_stale_address: machine.address.is_stale(),
            node: machine.host.as_deref().map(|node| RunningNode {
                id: node.id,
                at_rest: node.node.as_deref(),
                history: machine.store(),
                is_stopping: node.stops.is_some(),
                received: node.received,
                is_full: node.writer.told_full,
                blocked_since: node.writer.blocked_since(STALLED_AFTER),
                has_blocked_thread: node.archive.blocked.has_any(),
            }),
        }
    }

    fn processes(&self, host: usize) -> Vec<Process> {
        let machine = &self.machines[host];
        let all = machine.processes.iter().map(|(execution, process)| Process {
            execution: *execution,
            serial: process.serial,
            is_own: process.life == machine.life,
            is_watched: machine.watches(process),
            is_killed: process.killed.is_some(),
            is_survivor: process.survival.is_some(),
            lease: process.lease,
        });
        all.collect()
    }

    fn lacks_leases(&self, host: usize) -> bool {
        self.machines[host].lacks_leases(&self.options, host)
    }

    fn host_with_id(&self, id: NodeId) -> Option<usize> {
        Self::host_with_id(self, id)
    }

    fn host_of(&self, addr: SocketAddr) -> Option<usize> {
        host_of(addr)
    }

    fn actual_ip(&self, host: usize) -> IpAddr {
        Self::actual_ip(self, host)
    }

    fn leader(&self) -> Option<usize> {
        Self::leader(self)
    }

    fn status_of(&self, host: usize) -> Option<&Status> {
        Some(self.machines[host].host.as_ref()?.node.as_ref()?.raft())
    }

    fn newest_state(&self) -> Option<State> {
        Self::newest_state(self)
    }

    fn has_voter_without_disk(&self) -> bool {
        Self::has_voter_without_disk(self)
    }

    fn is_recovered(&self) -> bool {
        Self::is_recovered(self)
    }

    fn has_old_servers(&self) -> bool {
        Self::has_old_servers(self)
    }

    fn slowness(&self) -> u32 {
        let factors = self.machines.iter().map(|it| u32::from(it.config.raft_multiplier));
        factors.fold(self.options.slowness(), u32::max)
    }

    fn read_disk(&self, host: usize) -> Option<Recovered> {
        self.machines[host].read_disk()
    }

    fn read_disk_without_power(&self, host: usize) -> Option<Recovered> {
        self.machines[host].read_disk_without_power()
    }

    fn copy_of_history(&self, host: usize) -> Option<Store> {
        let machine = &self.machines[host];
        Some(open_at(&machine.fs.copy().path(DATA_DIR), machine.history).ok()?.0)
    }

    fn loss(&self) -> u32 {
        self.net.loss()
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.net.is_cut(from, to)
    }

    fn is_hung(&self, from: usize, to: usize) -> bool {
        self.hung[to][from]
    }

    fn is_linked(&self, a: usize, b: usize) -> bool {
        let works = |from: usize, to: usize| self.net.is_sound(from, to) && !self.hung[to][from];
        let can_be_dialed = |host: usize| !self.machines[host].address.is_stale();
        a == b || (works(a, b) && works(b, a) && can_be_dialed(a) && can_be_dialed(b))
    }

    fn has_bottleneck(&self) -> bool {
        self.net.has_bottleneck()
    }

    fn round_trip(&self, a: usize, b: usize) -> Duration {
        self.net.round_trip(a, b)
    }

    fn time_in_queue(&self, from: usize, to: usize) -> Duration {
        Self::time_in_queue(self, from, to)
    }

    fn has_conn(&self, host: usize, conn: ConnId) -> bool {
        self.links_of(host).is_some_and(|it| it.has(conn))
    }

    fn has_session(&self, host: usize, peer: usize) -> bool {
        self.links_of(host).is_some_and(|it| it.reaches(peer))
    }

    fn sound_session(&self, a: usize, b: usize, sent: Mono) -> Option<ConnId> {
        self.links_of(a)?.sound_session(b, self.links_of(b)?, sent)
    }

    fn tunnels_opened_by(&self, host: usize) -> u64 {
        self.tunnels.opened_by(host)
    }

    fn has_way_through(&self, host: usize, hosts: &[usize]) -> bool {
        Self::has_way_through(self, host, hosts)
    }

    fn is_given_up(&self, id: ExecutionId) -> bool {
        self.workload.given_up.contains(&id)
    }

    fn was_paused_since(&self, at: Mono) -> bool {
        self.pauses.cluster_since(at)
    }
}
