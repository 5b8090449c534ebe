//! What a node keeps on its disk, and whether there is room for it: [`Storage`].
//!
//! Raft's records and the node's own facts go to one log, in groups that are synced together
//! ([`queue`]). The execution history goes to a store of its own ([`history`]). The driver writes
//! both; the outputs for it come from [`Storage::flush`], once in a turn.
//!
//! While the disk is full, the driver keeps the group of records that found no room, and continues
//! by itself when there is some. So nothing that was acknowledged is lost, and what was not yet
//! acknowledged waits. The node does nothing meanwhile that would have to be written: a leader
//! accepts no writes, starts no runs and records no results, and hands over leadership if the
//! voters with room can elect another leader.
//!
//! **Left out on purpose**
//! - Reads on a follower with a full disk. It has the entries that it had written, and only a few
//!   of those that came later. An up-to-date read is answered if these are enough, and otherwise
//!   fails at its timeout.

mod facts;
mod history;
mod open_work;
mod outstanding;
mod queue;
mod refused_snapshot;
pub mod rescue;
mod watchdog;

use std::collections::BTreeMap;
use std::time::Duration;

use self::facts::{Fact, Facts};
pub(super) use self::facts::{Met, remember};
pub use self::facts::{end_in, order_in};
#[cfg(test)]
pub(super) use self::history::BACKLOG_MAX;
pub(super) use self::history::{HistoryQueue, weight_of};
use self::outstanding::Outstanding;
pub(super) use self::queue::After;
use self::queue::WriteQueue;
use self::refused_snapshot::RefusedSnapshot;
use self::watchdog::Watchdog;
use crate::codec::record::{Record, Recovered};
use crate::codec::{DecodeError, encode};
use crate::dispatch::agent::{self, Agent};
use crate::id::{ClusterId, LogIndex, NodeId, WriteId};
use crate::membership::formation::Pledge;
use crate::node::io::{Input, Output};
use crate::time::Mono;

/// The disk of a node. See the [module](self).
#[derive(Debug)]
pub(super) struct Storage {
    facts: Facts,
    queue: WriteQueue,
    history: HistoryQueue,
    /// Why the disk needs more room, while it is full.
    full: Option<String>,
    /// Why the execution history needs more room, while the disk is nearly full.
    history_short: Option<String>,
    /// Whether a snapshot of this server or of its leader waits for room.
    is_snapshot_short: bool,
    refused: RefusedSnapshot,
    watchdog: Watchdog,
    outstanding: Outstanding,
}

impl Storage {
    /// Reads the facts of the node from its log, and restores the agent from them.
    ///
    /// # Errors
    /// If a record is no fact of a node: another version or another program wrote the log.
    pub(super) fn recover(recovered: &Recovered) -> Result<(Self, Agent), DecodeError> {
        let (facts, agent) = Facts::recover(recovered)?;
        let queue = WriteQueue::new(recovered);
        let history = HistoryQueue::default();
        Ok((
            Self {
                facts,
                queue,
                history,
                full: None,
                history_short: None,
                is_snapshot_short: false,
                refused: RefusedSnapshot::default(),
                watchdog: Watchdog::default(),
                outstanding: Outstanding::default(),
            },
            agent,
        ))
    }

    /// Returns the cluster that the node belongs to, durable or not.
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.facts.cluster
    }

    /// Returns the set of founders to which the node has pledged itself.
    pub(super) fn pledge(&self) -> Option<&Pledge> {
        self.facts.pledge.as_ref()
    }

    /// Returns the last boot of each other server that was seen.
    pub(super) fn met(&self) -> &BTreeMap<NodeId, Met> {
        &self.facts.met
    }

    /// Returns the gossip addresses of the servers that an agent has seen, the latest at the end.
    pub(super) fn servers(&self) -> &[String] {
        &self.facts.servers
    }

    /// Returns the cluster to which the node belongs or has pledged itself. It must never belong to
    /// another.
    pub(super) fn bound_to(&self) -> Option<ClusterId> {
        self.facts.cluster.or(self.facts.pledge.as_ref().map(|pledge| pledge.proposal().cluster))
    }

    /// Returns whether the node belongs to another cluster than `cluster`, or is pledged to one.
    pub(super) fn is_bound_elsewhere(&self, cluster: ClusterId) -> bool {
        self.bound_to().is_some_and(|bound| bound != cluster)
    }

    /// Returns whether the node may join `cluster`: it belongs to none, and is not pledged to
    /// another.
    pub(super) fn can_join(&self, cluster: ClusterId) -> bool {
        self.facts.cluster.is_none() && !self.is_bound_elsewhere(cluster)
    }

    /// Returns whether the node is bound only by an open proposal of one of these servers.
    pub(super) fn is_only_pledged_to(&self, proposers: [NodeId; 2]) -> bool {
        let Some(Pledge::Open(proposal)) = &self.facts.pledge else { return false };
        self.facts.cluster.is_none() && proposers.contains(&proposal.proposer)
    }

    /// Returns the cluster that the node has helped to found and does not belong to yet.
    pub(super) fn bootstrapped(&self) -> Option<ClusterId> {
        match &self.facts.pledge {
            Some(Pledge::Sealed(proposal)) if self.facts.cluster.is_none() => {
                Some(proposal.cluster)
            }
            Some(_) | None => None,
        }
    }

    /// Stores that the node belongs to `cluster`. [`After::Cluster`] follows.
    pub(super) fn keep_cluster(&mut self, cluster: ClusterId) {
        self.facts.cluster = Some(cluster);
        self.queue.push_local(encode(&Fact::Cluster(cluster)), Some(After::Cluster(cluster)));
    }

    /// Returns whether [`Self::keep_move`] was called with these arguments.
    pub(super) fn is_moving(&self, cluster: ClusterId, common: LogIndex) -> bool {
        self.facts.moves_to == Some((cluster, common))
    }

    /// Stores that `cluster` knows no execution after the entry `common`. The journal changes only
    /// when the node belongs to that cluster, so it stays valid if the move does not happen.
    pub(super) fn keep_move(&mut self, cluster: ClusterId, common: LogIndex) {
        self.facts.moves_to = Some((cluster, common));
        self.queue.push_local(encode(&Fact::MovesTo(cluster, common)), Some(After::Nothing));
        // Older versions cannot read the fact, and skip what a checkpoint covers.
        self.queue.want_checkpoint();
    }

    /// Returns the cluster that has replaced the present one of this server.
    pub(super) fn successor(&self) -> Option<ClusterId> {
        let (old, new) = self.facts.replaced?;
        (Some(old) == self.facts.cluster).then_some(new)
    }

    /// Stores that this cluster has replaced that of this server.
    pub(super) fn keep_successor(&mut self, successor: ClusterId) {
        self.facts.replaced = self.facts.cluster.map(|old| (old, successor));
        self.queue.want_checkpoint();
    }

    /// Stores the pledge to a set of founders, or its end. [`After::Pledge`] follows.
    pub(super) fn keep_pledge(&mut self, pledge: Option<Pledge>) {
        self.facts.pledge.clone_from(&pledge);
        self.queue.push_local(encode(&Fact::Pledge(pledge)), Some(After::Pledge));
    }

    /// Stores that this boot of another server was seen.
    pub(super) fn keep_met(&mut self, id: NodeId, met: Met) {
        remember(&mut self.facts.met, id, met.clone());
        self.queue.push_local(encode(&Fact::Met(id, met)), Some(After::Nothing));
    }

    /// Stores the gossip address of a server that an agent has seen. If it is new, `all` returns
    /// the addresses that are kept from then on.
    pub(super) fn keep_server(&mut self, addr: &str, all: impl FnOnce() -> Vec<String>) {
        if !self.facts.servers.iter().any(|known| known == addr) {
            self.facts.servers = all();
            self.queue.want_checkpoint();
        }
    }

    /// Stores a fact about an execution on this node. [`After::Agent`] follows, except for an
    /// acknowledgement, for which nothing waits.
    pub(super) fn keep_run(&mut self, fact: agent::Fact) {
        let bytes = encode(&Fact::Agent(fact.clone()));
        let is_lazy = matches!(fact, agent::Fact::Acknowledged(_));
        self.queue.push_local(bytes, (!is_lazy).then_some(After::Agent(fact)));
    }

    /// Stores records of the Raft engine. [`After::Engine`] follows.
    pub(super) fn keep_raft(&mut self, write: WriteId, records: Vec<Record>) {
        self.queue.push_engine(write, records);
    }

    /// Handles the sync of a group of records, and returns what happens next, in order.
    pub(super) fn on_persisted(&mut self, write: WriteId) -> Vec<After> {
        self.queue.on_persisted(write)
    }

    /// Returns whether nothing waits for the disk.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_idle()
    }

    /// Returns the outputs of a turn: the changes of the execution history, and the next group of
    /// records.
    pub(super) fn flush(&mut self, agent: &Agent) -> Vec<Output> {
        let history = self.history.hand_out();
        if self.queue.wants_checkpoint(agent.results_len()) {
            self.queue.push_checkpoint(self.facts.checkpoint(agent));
        }
        history.into_iter().chain(self.queue.flush()).collect()
    }

    /// Requests an empty group if the log has been idle for long, to see whether the disk responds.
    pub(super) fn probe_if_idle(&mut self, now: Mono) {
        if self.queue.is_idle() && self.watchdog.is_probe_due(now) {
            self.queue.want_group();
        }
    }

    /// Returns whether the disk is stalled. To be called after [`Storage::flush`].
    pub(super) fn watch_disk(&mut self, now: Mono) -> bool {
        self.watchdog.watch(now, &self.queue, self.full.is_some())
    }

    /// Returns when [`Storage::watch_disk`] and [`Storage::watch_work`] have to be called.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        self.watchdog.poll_timeout().into_iter().chain(self.outstanding.poll_timeout()).min()
    }

    /// Notes an output that the driver has taken, which may be a task for the storage.
    pub(super) fn note_output(&mut self, now: Mono, output: &Output) {
        self.outstanding.on_output(now, output);
        self.refused.on_output(output);
    }

    /// Notes an input, which may be an answer of the storage.
    pub(super) fn note_input(&mut self, now: Mono, input: &Input) {
        self.outstanding.on_input(now, input);
        self.refused.on_input(now, input);
    }

    /// Returns how many bytes of facts were written since the last call. The size of Raft's log has
    /// to include them.
    pub(super) fn take_written(&mut self) -> u64 {
        self.queue.take_pushed()
    }

    /// Records that the disk is full. Returns false if that was known.
    pub(super) fn on_full(&mut self, reason: String) -> bool {
        self.full.replace(reason).is_none()
    }

    /// Records that the disk accepts writes again. Returns false if that was known.
    pub(super) fn on_free(&mut self) -> bool {
        self.full.take().is_some()
    }

    /// Records whether the execution history has room; `short` is the reason if it has none. The
    /// server is then not healthy, but still runs jobs: the log has room reserved for a while.
    pub(super) fn on_history_room(&mut self, short: Option<String>) {
        self.history_short = short;
    }

    /// Returns the reason why the disk needs more room, while it is full.
    pub(super) fn full(&self) -> Option<&str> {
        self.full.as_deref()
    }

    /// Returns the reason why more room is needed for the log or for the execution history.
    pub(super) fn shortage(&self) -> Option<&str> {
        self.full.as_deref().or(self.shortage_beside_log())
    }

    /// Returns the reason why the history or a snapshot needs more room.
    pub(super) fn shortage_beside_log(&self) -> Option<&str> {
        self.history_short
            .as_deref()
            .or(self.is_snapshot_short.then_some("a snapshot does not fit"))
    }

    /// Returns whether work beside the writes of the log makes no progress, although it has room.
    /// `lacks_room` says whether a snapshot that is being built or installed waits for that.
    pub(super) fn watch_work(&mut self, now: Mono, applied: LogIndex, lacks_room: bool) -> bool {
        self.is_snapshot_short = self.refused.lasts(now, applied) || lacks_room;
        self.outstanding.watch(now, self.history_short.is_some(), lacks_room)
    }

    /// Returns whether a damaged history is being replaced.
    pub(super) fn is_repairing(&self) -> bool {
        self.outstanding.is_repairing()
    }

    /// Returns how long a leader has to wait after each claim, so that the execution history keeps
    /// up. A store that waits for room has no rate, and runs go on while their records can wait.
    pub(super) fn claim_time(&self) -> Duration {
        if self.history_short.is_some() { Duration::ZERO } else { self.history.claim_time() }
    }

    /// Returns the changes on their way to the store of the execution history.
    pub(super) fn history(&self) -> &HistoryQueue {
        &self.history
    }

    /// Returns the changes on their way to the store of the execution history.
    pub(super) fn history_mut(&mut self) -> &mut HistoryQueue {
        &mut self.history
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::memory_disk::MemoryDisk;
    use crate::id::{Boot, ExecutionId, Term};
    use crate::membership::formation::Proposal;
    use crate::time::Wall;

    fn start() -> (Storage, Agent) {
        Storage::recover(&Recovered::default()).unwrap()
    }

    /// Writes everything that waits to `disk`. Returns what happened next.
    fn write(storage: &mut Storage, agent: &Agent, disk: &mut MemoryDisk) -> Vec<After> {
        let mut after = Vec::new();
        loop {
            let outputs = storage.flush(agent);
            let [Output::Persist { write, records }] = outputs.as_slice() else { return after };
            disk.write(records, None).unwrap();
            disk.finish();
            after.extend(storage.on_persisted(*write));
        }
    }

    #[test]
    fn what_was_kept_is_there_after_a_restart() {
        let (mut storage, agent) = start();
        let mut disk = MemoryDisk::new(NodeId(1));
        let met = Met { boot: Boot(3), nonce: 7, addr: "b:6868".to_owned() };
        storage.keep_cluster(ClusterId(5));
        storage.keep_met(NodeId(2), met.clone());
        let execution = ExecutionId { claim: LogIndex(7), slot: 0 };
        storage.keep_run(agent::Fact::Starting {
            job: None,
            term: Term(1),
            lease: None,
            execution,
            at: Wall::EPOCH,
            slots: None,
        });
        let after = write(&mut storage, &agent, &mut disk);
        let [After::Cluster(ClusterId(5)), After::Nothing, After::Agent(_)] = after.as_slice()
        else {
            panic!("{after:?}")
        };
        assert!(storage.is_idle());

        let (mut again, agent) = Storage::recover(&disk.recover().unwrap()).unwrap();
        assert_eq!(
            (again.cluster(), again.met().get(&NodeId(2))),
            (Some(ClusterId(5)), Some(&met))
        );
        assert!(agent.running().eq([execution]));
        // As one checkpoint it is the same.
        again.keep_server("a:8946", || vec!["a:8946".to_owned()]);
        write(&mut again, &agent, &mut disk);
        let (again, agent) = Storage::recover(&disk.recover().unwrap()).unwrap();
        assert_eq!(
            (again.cluster(), again.servers()),
            (Some(ClusterId(5)), &["a:8946".to_owned()][..])
        );
        assert!(agent.running().eq([execution]));
    }

    #[test]
    fn a_pledge_binds_a_node_to_one_cluster() {
        let (mut storage, _) = start();
        assert!(storage.can_join(ClusterId(1)) && storage.can_join(ClusterId(2)));
        let proposal =
            Proposal { cluster: ClusterId(1), proposer: NodeId(1), members: BTreeMap::new() };
        storage.keep_pledge(Some(Pledge::Open(proposal.clone())));
        assert!(storage.is_only_pledged_to([NodeId(1), NodeId(2)]));
        assert!(!storage.is_only_pledged_to([NodeId(2), NodeId(3)]));
        storage.keep_pledge(Some(Pledge::Sealed(proposal)));
        assert!(!storage.is_only_pledged_to([NodeId(1), NodeId(2)]));
        assert!(storage.can_join(ClusterId(1)) && !storage.can_join(ClusterId(2)));
        assert!(storage.is_bound_elsewhere(ClusterId(2)));
        assert_eq!(storage.bootstrapped(), Some(ClusterId(1)));
        storage.keep_cluster(ClusterId(1));
        assert_eq!(storage.bootstrapped(), None, "it belongs to it");
        assert!(!storage.can_join(ClusterId(1)));
    }

    #[test]
    fn a_full_disk_is_news_once() {
        let (mut storage, _) = start();
        storage.on_history_room(Some("1 MB for the history".to_owned()));
        assert_eq!((storage.full(), storage.shortage()), (None, Some("1 MB for the history")));
        assert!(storage.on_full("1 MB".to_owned()) && !storage.on_full("2 MB".to_owned()));
        assert_eq!((storage.full(), storage.shortage()), (Some("2 MB"), Some("2 MB")));
        assert!(storage.on_free() && !storage.on_free());
        assert_eq!(storage.full(), None);
    }
}
