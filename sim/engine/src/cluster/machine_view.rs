//! The present state of a machine, as the lab shows it: [`MachineView`].

use cronclave_core::id::LogIndex;
use serde::Serialize;

use super::Sim;
use super::machine::host_name;
use super::running_node::RunningNode;
use crate::story::sentences;

/// Number of entries at the end of a log that are shown: more than fit beside each other.
const ENTRIES_SHOWN: u64 = 64;

/// The state of a machine.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MachineView {
    name: String,
    is_server: bool,
    /// Name of the node on the disk, such as `n1#2`; `None` if the disk is empty.
    identity: Option<String>,
    /// Whether it is a spare that was never started.
    is_unused: bool,
    is_up: bool,
    is_paused: bool,
    /// The fault of the disk.
    disk: Option<&'static str>,
    /// How far the wall clock is ahead, in microseconds.
    clock_ahead: i64,
    /// The newest level that its version supports.
    level: u32,
    /// Machines that its packets do not reach.
    cut: Vec<usize>,
    /// The job of each running process.
    jobs: Vec<String>,
    /// Index and term of the last entries on the disk.
    log: Vec<(u64, u64)>,
    /// `None` for agents, and for servers that are down.
    raft: Option<RaftView>,
}

/// The Raft status of a running server.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RaftView {
    role: &'static str,
    term: u64,
    committed: Option<u64>,
    /// Identities of the voters that the server knows.
    voters: Vec<String>,
    is_joint: bool,
    /// Whether it does not vote because the end of its log may be missing.
    is_in_doubt: bool,
}

impl Sim {
    /// Returns the machine and the term of the leader, unless it is paused.
    pub(crate) fn acting_leader(&self) -> Option<(usize, u64)> {
        let host = self.leader().filter(|&host| !self.machines[host].is_paused)?;
        Some((host, self.machines[host].host.as_ref()?.status().term.0))
    }

    /// Returns the state of all machines.
    pub(crate) fn machine_views(&self) -> Vec<MachineView> {
        (0..self.machines.len()).map(|host| self.machine_view(host)).collect()
    }

    fn machine_view(&self, host: usize) -> MachineView {
        let (machine, is_server) = (&self.machines[host], self.options.is_server(host));
        let (faults, has_data) = (machine.disk_faults, machine.boots > 0);
        let disk = [(faults.is_full, "full"), (faults.hangs, "hangs"), (faults.slow > 1, "slow")];
        let is_cut = |&to: &usize| self.net.is_cut(host, to) || self.hung[to][host];
        let wall = machine.clock.now(self.now).wall;
        MachineView {
            name: host_name(host),
            is_server,
            identity: has_data.then(|| self.name_of(machine.config.id())),
            is_unused: !has_data && self.ids.iter().all(|(_, used)| *used != host),
            is_up: machine.host.is_some(),
            is_paused: machine.is_paused,
            disk: disk.into_iter().find_map(|(is_so, fault)| is_so.then_some(fault)),
            clock_ahead: wall.as_micros().saturating_sub(self.wall().as_micros()),
            level: machine.level.0,
            cut: (0..self.machines.len()).filter(is_cut).collect(),
            jobs: machine.processes.values().map(|process| process.job.to_string()).collect(),
            log: if has_data { self.end_of_log(host) } else { Vec::new() },
            raft: machine.host.as_deref().filter(|_| is_server).map(|node| self.raft_view(node)),
        }
    }

    fn end_of_log(&self, host: usize) -> Vec<(u64, u64)> {
        let log = self.checkers.written_log(host);
        let end = log.last().map_or(0, |last| last.0 + 1);
        let entry = |index| Some((index, log.at(LogIndex(index))?.term.0));
        (end.saturating_sub(ENTRIES_SHOWN)..end).filter_map(entry).collect()
    }

    fn raft_view(&self, node: &RunningNode) -> RaftView {
        let status = node.status();
        RaftView {
            role: sentences::role(status.role),
            term: status.term.0,
            committed: status.committed.map(|index| index.0),
            voters: status.voters.iter().map(|id| self.name_of(*id)).collect(),
            is_joint: status.is_joint,
            is_in_doubt: status.doubt.is_some(),
        }
    }
}
