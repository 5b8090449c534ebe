//! The simulated cluster as checkers see it: [`View`].
//!
//! A view has only shared references, and hands out neither a file system nor a stream of random
//! numbers. So a checker cannot change the run that it judges.

use std::net::{IpAddr, SocketAddr};
use std::ops::{Deref, Range};
use std::time::Duration;

use cronclave_core::codec::record::Recovered;
use cronclave_core::consensus::Status;
use cronclave_core::history::store::Store;
use cronclave_core::id::{ExecutionId, LogIndex, NodeId};
use cronclave_core::node::Node;
use cronclave_core::node::config::NodeConfig;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};
use cronclave_scheduler::dispatch::lease::Lease;

use super::facts::Facts;
use crate::check::Checkers;
use crate::clock::{Clock, true_wall};
use crate::plan::Options;

/// How often the sessions of a node are looked at.
pub(crate) const LINKS_EVERY: Duration = Duration::from_millis(250);

/// How often the whole cluster is looked at.
pub(crate) const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// A server whose write takes longer is not healthy.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(5);

/// Id of a connection, unique in the simulation.
pub(crate) type ConnId = u64;

/// The cluster at one moment. It also has the methods of [`Cluster`].
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) cluster: &'a dyn Cluster,
    /// The simulation's clock.
    pub(crate) now: Mono,
    pub(crate) options: &'a Options,
    pub(crate) machine_count: usize,
    /// Ids that nodes had, and the machines on which they ran, oldest first.
    pub(crate) ids: &'a [(NodeId, usize)],
    /// Number of completed steps of the plan.
    pub(crate) steps_done: usize,
    /// Whether the plan is over.
    pub(crate) is_settling: bool,
    /// Whether the checkers get observations.
    pub(crate) is_watched: bool,
    pub(crate) facts: &'a Facts,
    /// The checkers of observations, which know all logs and the reference model.
    pub(crate) log: &'a Checkers,
}

/// The questions that a checker can ask about machines, links and clients.
pub(crate) trait Cluster {
    fn machine(&self, host: usize) -> Machine<'_>;
    /// Returns the processes of jobs on a machine, in the order of their executions.
    fn processes(&self, host: usize) -> Vec<Process>;
    /// Returns whether a machine has no supervisors for leases, in a cluster that can know that.
    fn lacks_leases(&self, host: usize) -> bool;
    /// Returns the machine on which a node with this id runs or ran last.
    fn host_with_id(&self, id: NodeId) -> Option<usize>;
    /// Returns the machine that has or had this address.
    fn host_of(&self, addr: SocketAddr) -> Option<usize>;
    /// Returns the address from which a machine sends.
    fn actual_ip(&self, host: usize) -> IpAddr;

    /// Returns the machine whose server reports to be the leader.
    fn leader(&self) -> Option<usize>;
    /// Returns the Raft status of a node that runs, and is not in the middle of a turn.
    fn status_of(&self, host: usize) -> Option<&Status>;
    /// Returns the state of the server that has applied the most entries.
    fn newest_state(&self) -> Option<State>;
    /// Returns whether a server knows a voter whose disk is lost.
    fn has_voter_without_disk(&self) -> bool;
    /// Returns whether the cluster was lost, and a server has continued from its copy.
    fn is_recovered(&self) -> bool;
    /// Returns whether servers of the lost cluster have come back.
    fn has_old_servers(&self) -> bool;
    /// Returns the greatest factor for the timeouts of Raft.
    fn slowness(&self) -> u32;

    /// Returns the log that a start would find, or `None` if it is damaged.
    fn read_disk(&self, host: usize) -> Option<Recovered>;
    /// Returns the same after a power failure now.
    fn read_disk_without_power(&self, host: usize) -> Option<Recovered>;
    /// Opens the execution history on a copy of a machine's disk.
    fn copy_of_history(&self, host: usize) -> Option<Store>;

    /// Returns how many of a million packets are lost.
    fn loss(&self) -> u32;
    fn is_cut(&self, from: usize, to: usize) -> bool;
    /// Returns whether packets arrive but are not delivered, because their sessions hang.
    fn is_hung(&self, from: usize, to: usize) -> bool;
    /// Returns whether two machines reach each other without any fault.
    fn is_linked(&self, a: usize, b: usize) -> bool;
    /// Returns whether any link or machine has a limited bandwidth.
    fn has_bottleneck(&self) -> bool;
    /// Returns the longest usual round trip between two machines, without the time in queues.
    fn round_trip(&self, a: usize, b: usize) -> Duration;
    /// Returns how long the queued frames from one machine to another take at their present rate.
    fn time_in_queue(&self, from: usize, to: usize) -> Duration;

    /// Returns whether a connection has not ended on a machine.
    fn has_conn(&self, host: usize, conn: ConnId) -> bool;
    /// Returns whether the node on `host` has an open session with `peer`.
    fn has_session(&self, host: usize, peer: usize) -> bool;
    /// Returns an open session of two machines that lacks no packet which was sent by `sent`.
    fn sound_session(&self, a: usize, b: usize, sent: Mono) -> Option<ConnId>;
    /// Returns the number of tunnels that a machine has opened.
    fn tunnels_opened_by(&self, host: usize) -> u64;
    /// Returns whether a machine has open ports, or a tunnel to one of `hosts`.
    fn has_way_through(&self, host: usize, hosts: &[usize]) -> bool;

    /// Returns whether a client has asked to give up an execution.
    fn is_given_up(&self, id: ExecutionId) -> bool;
    /// Returns whether the whole cluster was paused at this time or later.
    fn was_paused_since(&self, at: Mono) -> bool;
}

/// A machine.
#[derive(Clone, Copy)]
pub(crate) struct Machine<'a> {
    pub(crate) config: &'a NodeConfig,
    /// Rises when a node starts or goes down.
    pub(crate) life: u64,
    /// The newest level that its version supports.
    pub(crate) level: Level,
    /// Whether its configuration keeps the cluster at its level.
    pub(crate) holds_level: bool,
    pub(crate) clock: &'a Clock,
    pub(crate) disk: Disk,
    /// How often the disk was lost or set back.
    pub(crate) lost_disks: u32,
    /// The last time that its node has failed to write a snapshot of another server.
    pub(crate) refused_snapshot_at: Option<Mono>,
    /// When the node of this machine last rejected a damaged snapshot.
    pub(crate) rejected_snapshot_at: Option<Mono>,
    /// Whether its node has left the cluster for good.
    pub(crate) has_left: bool,
    pub(crate) is_paused: bool,
    /// Whether a client has asked to revoke its certificate.
    pub(crate) is_expelled: bool,
    /// Whether the disk is a copy of another machine's.
    pub(crate) is_copy: bool,
    /// Whether a copy of its node has ever run on another machine.
    pub(crate) had_copy: bool,
    /// Whether its name resolves to an address that it has left.
    pub(crate) has_stale_address: bool,
    pub(crate) node: Option<RunningNode<'a>>,
}

/// The faults of a disk.
#[derive(Clone, Copy)]
pub(crate) struct Disk {
    /// Factor by which syncs are slower; 0 for none.
    pub(crate) slow: u32,
    pub(crate) hangs: bool,
    /// Whether some file cannot be written for now.
    pub(crate) blocks_a_file: bool,
    pub(crate) fails_sync: bool,
    /// Whether a sync has failed since the last power failure.
    pub(crate) has_failed_sync: bool,
    /// Whether its log was corrupted, so that a node may refuse to start.
    pub(crate) is_corrupt: bool,
    /// Whether a file may still be damaged.
    pub(crate) is_damaged: bool,
    /// Whether a file was ever damaged.
    pub(crate) was_damaged: bool,
}

/// The node that runs on a machine.
#[derive(Clone, Copy)]
pub(crate) struct RunningNode<'a> {
    pub(crate) id: NodeId,
    /// `None` while the node runs a turn.
    pub(crate) at_rest: Option<&'a Node>,
    /// The execution history of a server.
    pub(crate) history: Option<&'a Store>,
    /// Whether it was asked to stop.
    pub(crate) is_stopping: bool,
    /// The position of the last part of a snapshot that has arrived.
    pub(crate) received: u64,
    /// Whether a write of its log waits for space.
    pub(crate) is_full: bool,
    /// Since when its disk is full, or when its current write has taken [`STALLED_AFTER`].
    pub(crate) blocked_since: Option<Mono>,
    /// Whether a thread of its storage waits for a hanging volume.
    pub(crate) has_blocked_thread: bool,
}

impl<'a> RunningNode<'a> {
    fn node(&self) -> &'a Node {
        self.at_rest.expect("a node is asked only between its turns")
    }

    pub(super) fn status(&self) -> &'a Status {
        self.node().raft()
    }

    pub(super) fn state(&self) -> Option<State> {
        self.node().state()
    }
}

/// A running process of a job.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    pub(crate) execution: ExecutionId,
    /// Distinguishes it from all other processes of the run.
    pub(crate) serial: u64,
    /// Whether the running node has started it, or has taken it over.
    pub(crate) is_own: bool,
    /// Whether a node runs that waits for its end, and knows of survivors.
    pub(crate) is_watched: bool,
    /// Whether it was asked to end.
    pub(crate) is_killed: bool,
    /// Whether it lives on after it should have ended.
    pub(crate) is_survivor: bool,
    pub(crate) lease: Option<Supervised>,
}

/// The lease of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Supervised {
    pub(crate) lease: Lease,
    pub(crate) started: Mono,
    /// The last entry that was committed at its start. An older state may not know of that start.
    pub(crate) committed: Option<LogIndex>,
}

impl<'a> Deref for View<'a> {
    type Target = dyn Cluster + 'a;

    fn deref(&self) -> &Self::Target {
        self.cluster
    }
}

impl<'a> View<'a> {
    /// Returns the numbers of all machines.
    pub(super) fn hosts(&self) -> Range<usize> {
        0..self.machine_count
    }

    pub(super) fn machines(&self) -> impl Iterator<Item = Machine<'a>> + use<'a> {
        let cluster = self.cluster;
        self.hosts().map(move |host| cluster.machine(host))
    }

    /// Returns the true time.
    pub(super) fn wall(&self) -> Wall {
        true_wall(self.now)
    }

    /// Returns the monotonic clock of a machine.
    pub(super) fn clock_of(&self, host: usize) -> Mono {
        self.machine(host).clock.mono(self.now)
    }

    /// Returns the newest state, if there is one log and that state includes the entry `least`.
    pub(super) fn judged_state(&self, least: Option<LogIndex>) -> Option<State> {
        let state = (self.is_watched && self.log.has_log()).then(|| self.newest_state())?;
        state.filter(|it| it.applied() >= least)
    }

    /// Returns the longest sync of a machine.
    pub(super) fn sync_of(&self, host: usize) -> Duration {
        Duration::from_micros(self.options.sync.to) * self.machine(host).disk.slow.max(1)
    }

    /// Returns the longest sync and the longest round trip of two machines together.
    pub(super) fn step_of(&self, a: usize, b: usize) -> Duration {
        let way = if a == b { Duration::ZERO } else { self.round_trip(a, b) };
        self.sync_of(a).max(self.sync_of(b)) + way
    }

    /// Returns the time that the queued frames between two machines need.
    pub(super) fn backlog_of(&self, a: usize, b: usize) -> Duration {
        self.time_in_queue(a, b) + self.time_in_queue(b, a)
    }
}
