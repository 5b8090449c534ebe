//! A cluster that a test controls step by step: [`ManualCluster`].

use std::fmt::{self, Arguments};
use std::time::Duration;

use bytes::Bytes;

use super::cluster::{Cluster, slot_of};
pub use super::disk::DiskCopy;
use super::disk::{BUILDS, LOG, TRANSFERS};
pub use super::fixtures::{Tally, Texts};
pub use super::network::Frame;
use super::setup::Setup;
use super::trace::Trace;
pub use super::trace::{Counts, Note};
use super::workload::Workload;
use crate::codec::decode;
use crate::codec::record::{Doubt, Recovered};
use crate::id::{CommandId, LogIndex, NodeId, Term};
use crate::raft::{Content, Engine, EngineConfig, Inadmissible, Status, Vote};

/// Most rounds in which servers come to rest while no time passes and no message arrives.
const SETTLED_WITHIN: usize = 1_000;

/// Longest time that [`ManualCluster::time_out`] waits: several election timeouts.
const TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// A frame that was taken out of the network. It can be delivered any number of times.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Envelope {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The content.
    pub frame: Frame,
    session: u64,
}

/// A simulated cluster in which nothing happens by itself.
///
/// Requests, faults and deliveries only give input to the servers; [`settle`](Self::settle) lets
/// them act on it. Each server has its own clock, which stands still until it is
/// [advanced](Self::advance). Messages wait until they are [taken](Self::take_messages) and
/// [delivered](Self::deliver). Only [`run_for`](Self::run_for) moves all clocks and messages.
///
/// The safety checks run after each turn of a server. A violation panics, and so does the id of a
/// server that does not exist, or that is not running where it has to.
pub struct ManualCluster<W: Workload = Texts> {
    pub(crate) cluster: Cluster<W>,
}

impl<W: Workload> fmt::Debug for ManualCluster<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = |slot: usize| (self.cluster.servers[slot].id, self.cluster.status(slot));
        f.debug_map().entries(self.cluster.slots().map(status)).finish()
    }
}

impl<W: Workload + Default> ManualCluster<W> {
    /// Starts connected servers with the ids 1 to `servers`, at most 7. Server 1 initializes the
    /// cluster with the first `voters` of them, and campaigns in its first turn.
    pub fn new(servers: usize, voters: usize, seed: u64) -> Self {
        Self::with_config(servers, voters, seed, |_| ())
    }

    /// Like [`new`](Self::new), with other settings than the default ones.
    pub fn with_config(
        servers: usize,
        voters: usize,
        seed: u64,
        edit: fn(&mut EngineConfig),
    ) -> Self {
        let mut setup = Setup::plain(servers, voters, seed);
        edit(&mut setup.config);
        let mut cluster = Cluster::new(setup, W::default(), Trace::Off);
        cluster.may_end_early = false;
        cluster.start_all();
        Self { cluster }
    }
}

/// Turns, clocks and messages.
impl<W: Workload> ManualCluster<W> {
    /// Runs the servers and their disks until none has anything to do. That may take microseconds
    /// on their clocks.
    pub fn settle(&mut self) {
        let is_settled = (0..SETTLED_WITHIN).any(|_| !self.cluster.run_inputs());
        assert!(is_settled, "progress: a server stays busy without any input");
    }

    /// Advances the clock of one server, and settles.
    pub fn advance(&mut self, id: NodeId, duration: Duration) {
        let slot = self.slot(id);
        self.cluster.servers[slot].clock_offset += duration;
        self.cluster.servers[slot].wake();
        self.settle();
    }

    /// Advances the clock of one server beyond the lease of its leader, so that it may vote again.
    pub fn expire_lease(&mut self, id: NodeId) {
        let lease = self.engine(id).lease();
        self.advance(id, lease + Duration::from_millis(1));
    }

    /// Advances the clock of one server until it asks for pre-votes or votes, or begins a new term.
    /// Returns `false` if it does not, like a leader, a learner or a server in doubt.
    pub fn time_out(&mut self, id: NodeId) -> bool {
        self.settle();
        let progress = |it: &Self| (it.counts().vote_requests, it.status(id).term);
        let (slot, before) = (self.slot(id), progress(self));
        let end = self.cluster.clock(slot) + TIMEOUT_MAX;
        while progress(self) == before && self.cluster.clock(slot) < end {
            let next = self.engine(id).poll_timeout().map_or(end, |at| at.min(end));
            let wait = next.saturating_since(self.cluster.clock(slot));
            self.advance(id, wait.max(Duration::from_millis(1)));
        }
        progress(self) != before
    }

    /// Takes all waiting frames out of the network. Those of one lane stay in their order.
    pub fn take_messages(&mut self) -> Vec<Envelope> {
        let mut all = Vec::new();
        for (sender, links) in self.cluster.servers.iter().zip(&mut self.cluster.links) {
            for link in links {
                let (from, Some(to), session) = (sender.id, link.session, link.sessions) else {
                    continue;
                };
                let frames = link.lanes.iter_mut().flat_map(|lane| lane.drain(..));
                all.extend(frames.map(|(_, frame)| Envelope { from, to, frame, session }));
            }
        }
        all
    }

    /// Passes a frame to its receiver. Returns `false`, and drops it, if its session has ended.
    pub fn deliver(&mut self, envelope: &Envelope) -> bool {
        let (from, to) = (slot_of(envelope.from), slot_of(envelope.to));
        let is_open = self.cluster.links[from][to].sessions == envelope.session
            && self.cluster.is_connected(from, envelope.to)
            && self.cluster.is_connected(to, envelope.from);
        if is_open {
            self.cluster.deliver(from, to, envelope.frame.clone());
        }
        is_open
    }

    /// Lets time pass on all clocks, and delivers all frames that were not taken.
    pub fn run_for(&mut self, duration: Duration) {
        let end = self.cluster.now + duration;
        while self.cluster.now < end {
            self.cluster.run_round(end, &|_| false);
        }
    }

    /// Ends the sessions between two servers, which do not reconnect before [`heal`](Self::heal).
    pub fn disconnect(&mut self, one: NodeId, other: NodeId) {
        let (one, other) = (self.slot(one), self.slot(other));
        self.cluster.sever(one, other);
    }

    /// Disconnects a server from all others.
    pub fn isolate(&mut self, id: NodeId) {
        let slot = self.slot(id);
        self.cluster.slots().for_each(|other| self.cluster.sever(slot, other));
    }

    /// Drops all frames from one server to another from now on, but keeps their session open.
    pub fn mute(&mut self, from: NodeId, to: NodeId) {
        let (from, to) = (self.slot(from), self.slot(to));
        self.cluster.links[from][to].is_mute = true;
    }

    /// Repairs all links, and connects all running servers.
    pub fn heal(&mut self) {
        let links = self.cluster.links.iter_mut().flatten();
        links.for_each(|link| (link.is_cut, link.is_mute) = (false, false));
        self.cluster.connect();
    }
}

/// Requests.
impl<W: Workload> ManualCluster<W> {
    /// Proposes a command. The result is a [`Note::Proposed`] with the returned id.
    pub fn propose(&mut self, id: NodeId, seq: u64, payload: &[u8]) -> CommandId {
        let command = CommandId { seq, ..CommandId::default() };
        self.cluster.submit(self.slot(id), command, Bytes::copy_from_slice(payload));
        command
    }

    /// Requests a linearizable read. The result is a [`Note::Read`] with the number `read`.
    pub fn read(&mut self, id: NodeId, read: u64) {
        self.cluster.read_index(self.slot(id), read);
    }

    /// Returns the engine of a running server, to change members or to transfer leadership. The
    /// safety checks reject proposals and reads that are made through it.
    pub fn engine(&mut self, id: NodeId) -> &mut Engine<W::Machine> {
        let slot = self.slot(id);
        &mut self.cluster.process(slot).engine
    }
}

/// Processes and disks.
impl<W: Workload> ManualCluster<W> {
    /// Starts one more server with an empty disk, and returns its id.
    pub fn add_server(&mut self) -> NodeId {
        let slot = self.cluster.add_server();
        self.cluster.start(slot);
        self.cluster.servers[slot].id
    }

    /// Ends the process of a server, if it runs. It loses its unsynced write and all its sessions.
    pub fn kill(&mut self, id: NodeId) {
        let slot = self.slot(id);
        self.cluster.stop(slot, true);
        self.cluster.servers[slot].disk.log.crash(|_| 0..0);
    }

    /// Starts a server from its disk, unless it runs.
    pub fn start(&mut self, id: NodeId) {
        self.cluster.start(self.slot(id));
    }

    /// Stops or resumes all work of a disk.
    pub fn hold_disk(&mut self, id: NodeId, is_held: bool) {
        let slot = self.slot(id);
        self.cluster.servers[slot].disk.held = if is_held { LOG | BUILDS | TRANSFERS } else { 0 };
    }

    /// Kills a server, and cuts the last `count` entries off its log, as recovery does if it cannot
    /// read them. The server starts in doubt.
    pub fn cut_log(&mut self, id: NodeId, count: usize) {
        self.edit_disk(id, |log| {
            let last =
                log.entries.last().map(|it| it.0).or(log.snapshot.as_ref().map(|it| it.index()));
            let end = last.map_or(LogIndex(0), |it| LogIndex(it.0 + 1));
            let cut = log.entries.split_off(log.entries.len() - count);
            let next = cut.first().map_or(end, |it| it.0);
            let next = log.doubt.map_or(next, |earlier| earlier.next.min(next));
            // The hint about committed entries was written after these entries, so it is lost too.
            log.committed = None;
            log.doubt = Some(Doubt { next, segment: 1, offset: 4_096, len: 512 });
        });
    }

    /// Kills a server, and replaces its log files by ones with the edited contents.
    pub fn edit_disk(&mut self, id: NodeId, edit: impl FnOnce(&mut Recovered)) {
        self.kill(id);
        let disk = &mut self.cluster.servers[slot_of(id)].disk;
        edit(&mut disk.synced);
        disk.rewrite(id, &self.cluster.setup);
        self.allow_lost_entries();
    }

    /// Kills a server, and starts it with an empty disk. Returns its new id.
    pub fn lose_disk(&mut self, id: NodeId) -> NodeId {
        self.kill(id);
        self.cluster.replace_disk(slot_of(id));
        self.cluster.servers[slot_of(id)].id
    }

    /// Returns a copy of all that a server has synced.
    pub fn copy_disk(&self, id: NodeId) -> DiskCopy {
        self.cluster.servers[self.slot(id)].disk.copy(id)
    }

    /// Kills the server from which a copy was taken, and replaces its files by the copy. It keeps
    /// its id: to recognize an older copy is the task of the driver, not of the engine.
    pub fn restore_disk(&mut self, copy: &DiskCopy) {
        self.kill(copy.id);
        self.cluster.servers[slot_of(copy.id)].disk.restore(copy);
        self.allow_lost_entries();
    }

    fn allow_lost_entries(&mut self) {
        self.cluster.has_lost_entries = true;
        self.cluster.excused.push(Inadmissible::LostEntries);
    }
}

/// Observation.
impl<W: Workload> ManualCluster<W> {
    /// Returns the present ids of all servers, running or not.
    pub fn ids(&self) -> Vec<NodeId> {
        self.cluster.servers.iter().map(|server| server.id).collect()
    }

    /// Returns whether the process of a server runs.
    pub fn is_up(&self, id: NodeId) -> bool {
        self.cluster.is_up(self.slot(id))
    }

    /// Returns the role, term, commit index and members of a running server after its last turn.
    pub fn status(&self, id: NodeId) -> Status {
        self.cluster.status(self.slot(id)).expect("the server is up").clone()
    }

    /// Returns the state machine of a running server.
    pub fn machine(&self, id: NodeId) -> W::Machine {
        let process = self.cluster.servers[self.slot(id)].process.as_ref();
        process.expect("the server is up").engine.machine()
    }

    /// Returns all that a server has synced.
    pub fn disk(&self, id: NodeId) -> &Recovered {
        &self.cluster.servers[self.slot(id)].disk.synced
    }

    /// Returns the synced vote of a server.
    pub fn vote(&self, id: NodeId) -> Option<Vote> {
        Some(decode("vote", self.disk(id).vote.as_ref()?).expect("the engine has written it"))
    }

    /// Returns the synced entries of a server that are not purged.
    pub fn log(&self, id: NodeId) -> Vec<(LogIndex, Term, Content)> {
        let content = |body| Content::read(body).expect("the engine has written it");
        self.disk(id).entries.iter().map(|it| (it.0, it.1, content(&it.2))).collect()
    }

    /// Returns all results so far, each with the server that has reported it.
    pub fn notes(&self) -> &[(NodeId, Note)] {
        &self.cluster.notes
    }

    /// Returns the totals so far.
    pub fn counts(&self) -> &Counts {
        &self.cluster.counts
    }

    /// Passes a line for each further effect of a server to `print`.
    pub fn trace(&mut self, print: impl FnMut(Arguments<'_>) + 'static) {
        self.cluster.trace = Trace::Effects(Box::new(print));
    }

    /// Turns the checks off for good, before faults that Raft need not survive.
    pub fn stop_checks(&mut self) {
        self.cluster.is_checked = false;
    }

    pub(crate) fn slot(&self, id: NodeId) -> usize {
        let is_there = self.cluster.servers.iter().any(|server| server.id == id);
        assert!(is_there, "there is no server {}", id.0);
        slot_of(id)
    }
}

#[cfg(test)]
mod tests;
