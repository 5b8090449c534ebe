//! Periodic work of an engine: snapshots, purges, leadership transfers, and the completion of
//! interrupted membership changes.
//!
//! The *driver* is the code that calls the engine, and a *turn* is one call of [`Engine::run`].
//! Every input clears `idle_at`, or a further turn at the same time would be skipped. The *host*
//! runs openraft's tasks. It is *entered* while the guard from `Host::enter` lives, and only then
//! may openraft read the clock or spawn a task. A *reading* is a copy of openraft's metrics, and a
//! *session* is one connection to a peer.
//!
//! The *history* is the execution history, which a snapshot may contain after the state. A server
//! is *in doubt* if it had to cut an unreadable end off its log at boot. It may have acknowledged
//! those entries, so it does not campaign and its vote is restricted.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::raft::TransferLeaderRequest;

use super::changes::leave_joint;
use super::config::LogBounds;
use super::effect::TransferError;
use super::election_timer::SLOW_WRITE;
use super::engine::Engine;
use super::fast_election::Campaign;
use super::machine::Machine;
use super::message::Message;
use super::network::Purge;
use super::reading::{Members, Reading};
use super::runtime::Host;
use super::status::{Follower, Role, Status};
use super::types::{LogId, index_of};
use crate::id::{LogIndex, NodeId, Term};
use crate::planted::stress::{Rare, is_provoked};
use crate::time::Mono;

/// A leader transfers its leadership when its oldest write has been unsynced for longer than this,
/// and a follower has confirmed its recent entries in at most half this time.
const UNSYNCED_MAX: Duration = Duration::from_secs(2);
/// The new leader of a transfer must have answered within this time.
const TRANSFER_ACK_MAX: Duration = Duration::from_secs(1);
/// Pause before a failed action is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The log is purged when it exceeds the part to be kept by this fraction: one sixteenth.
const PURGE_PART: u64 = 16;
/// Minimum time between two snapshots that are taken because the last one may be damaged.
const REWRITE_AFTER: Duration = Duration::from_secs(10);
/// Snapshots contain the history for this long after a follower has needed one, so that its next
/// attempt finds it.
const HISTORY_FOR: Duration = Duration::from_secs(10);
/// With fewer voters, a server that loses its history cannot rejoin: the others are no quorum.
/// So in such a small cluster every snapshot contains a copy of the history.
const REPAIRING_VOTERS_MIN: usize = 3;

/// Lowers the growth of the log after which a snapshot is due by up to a quarter, differently for
/// each `rank` among `servers`. All logs grow alike, so otherwise all disks would be busy with a
/// snapshot at once. The steps are whole MiB, since smaller snapshots delay nothing.
pub(super) fn staggered(bound: u64, rank: usize, servers: usize) -> u64 {
    let step = bound / 4 / servers.max(1) as u64;
    bound - (step >> 20 << 20) * rank as u64
}

impl<M: Machine> Engine<M> {
    /// Returns whether [`Engine::transfer`] would begin to transfer leadership to `to`.
    ///
    /// # Errors
    /// If this node is not the leader, or `to` cannot take over now.
    pub fn check_transfer(&self, to: NodeId) -> Result<(), TransferError> {
        if self.reading().is_none() || self.status.role != Role::Leader {
            return Err(TransferError::NotLeader);
        }
        if self.upkeep.transfer.is_some() {
            return Err(TransferError::InProgress);
        }
        if !self.status.voters.contains(&to) || to == self.config.id {
            return Err(TransferError::NotVoter);
        }
        // A leader accepts no writes once a transfer has begun. So a target that cannot take over,
        // because it is unreachable or in doubt, would stop the cluster until the next election.
        if !self.is_reachable(to) {
            return Err(TransferError::NotReachable);
        }
        match self.doubts.is_in_doubt(to) {
            true => Err(TransferError::InDoubt),
            false => Ok(()),
        }
    }

    /// Transfers leadership to `to`. If that has not taken over after an election timeout, this
    /// server campaigns again.
    ///
    /// # Errors
    /// As [`Engine::check_transfer`]. Nothing has changed then.
    pub fn transfer(&mut self, to: NodeId) -> Result<(), TransferError> {
        self.check_transfer(to)?;
        let Some(raft) = self.raft() else { return Err(TransferError::NotLeader) };
        self.upkeep.transfer = Some(self.status.term);
        self.idle_at = None;
        let _entered = self.host.enter();
        self.host.spawn(async move {
            // If Raft has stopped, its metrics show that.
            drop(raft.trigger().transfer_leader(to).await);
        });
        Ok(())
    }

    /// Reports that the disk is full. Writes wait, and the driver has to choose the next leader:
    /// without this node's vote, which cannot be written, there may be no quorum for an election.
    pub fn on_disk_full(&mut self) {
        self.idle_at = None;
        self.upkeep.is_disk_full = true;
    }

    /// Reports that the disk has free space again.
    pub fn on_disk_free(&mut self) {
        self.idle_at = None;
        self.upkeep.is_disk_full = false;
        // A snapshot was dropped without an answer while the disk was full. The quorum may need
        // this server, so the sender should try again now and not wait for its timeout.
        for (peer, (session, rpc)) in std::mem::take(&mut self.upkeep.unanswered_snapshots) {
            self.net.send_in(session, peer, Message::SnapshotReply { rpc, installed: None });
        }
    }

    /// Returns whether the disk is full, so that writes may have to wait for an operator.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.upkeep.is_disk_full
    }

    /// Returns how recently a peer must have answered to count as reachable. Followers acknowledge
    /// heartbeats, which are rare if `multiplier`, the factor for all of Raft's timeouts, is high.
    fn ack_max(&self) -> Duration {
        TRANSFER_ACK_MAX.max(self.config.heartbeat * self.multiplier * 4)
    }

    fn is_reachable(&self, peer: NodeId) -> bool {
        let acked = self.status.followers.get(&peer).and_then(|follower| follower.acked);
        let is_recent =
            acked.is_some_and(|acked| self.now.saturating_since(acked) <= self.ack_max());
        is_recent && self.net.is_connected(peer)
    }

    /// Does the work that is due. The host must be entered.
    pub(crate) fn run_upkeep(&mut self) {
        // `is_dirty` means that openraft was given a message and its tasks have not finished.
        debug_assert!(!self.pending.is_dirty, "openraft has run since the last message");
        let Some(reading) = self.reading().map(Arc::clone) else { return };
        // When openraft's core stops, as after a storage error, its metrics are where that shows.
        if let Err(fatal) = &reading.running_state {
            self.halt(fatal.to_string());
            return;
        }
        self.drop_incoming_if_obsolete();
        self.take_snapshot();
        self.purge(&reading);
        self.finish_joint_change(&reading);
        self.transfer_if_disk_is_slow(&reading);
        self.end_transfer(&reading);
        self.run_campaign(&reading);
        self.stop_ticks_if_alone(&reading);
        self.switch_election_timer(&reading);
    }

    /// Stops the heartbeat timer while there is no other server, so that an idle one sleeps.
    fn stop_ticks_if_alone(&mut self, reading: &Reading) {
        let is_alone = reading.members.all.len() == 1;
        if is_alone != std::mem::replace(&mut self.upkeep.is_alone, is_alone)
            && let Some(raft) = self.raft()
        {
            raft.runtime_config().tick(!is_alone);
        }
    }

    /// Stops or starts the [election timer](super::election_timer).
    fn switch_election_timer(&mut self, reading: &Reading) {
        let hears_leader = reading.current_leader.is_some_and(|leader| self.hears(leader));
        let is_stopped = hears_leader
            || self.store.doubt().is_some()
            || self.store.is_vote_pending()
            || self.election_timer.poll_timeout(self.now).is_some();
        if is_stopped != std::mem::replace(&mut self.election_timer.is_stopped, is_stopped)
            && let Some(raft) = self.raft()
        {
            raft.runtime_config().elect(!is_stopped);
        }
    }

    /// Returns whether slow syncs may still be holding up the last election in which this server
    /// has voted.
    pub(super) fn awaits_election(&self) -> bool {
        let is_slow = |since| self.now.saturating_since(since) >= SLOW_WRITE;
        (self.store.is_vote_pending() && self.unsynced_since().is_some_and(is_slow))
            || self.election_timer.poll_timeout(self.now).is_some()
    }

    /// Returns the end of a lease that began at `since`, as openraft sees it.
    fn lease_end(&self, since: Mono) -> Mono {
        self.host.after(since, self.config.lease())
    }

    /// Returns the time of the oldest write that is not durable yet.
    fn unsynced_since(&self) -> Option<Mono> {
        self.store.oldest_unsynced().map(|at| self.host.mono(at))
    }

    /// Returns when [`Engine::run`] has to be called for work that no timer of openraft triggers:
    /// a silent leader is no longer named in the status, or an election may begin.
    pub(crate) fn next_upkeep(&self) -> Option<Mono> {
        let lease_end = self.heard.map(|(_, at)| self.lease_end(at)).filter(|end| self.now < *end);
        let campaign = self.campaign.map(|campaign| campaign.at());
        [lease_end, campaign, self.election_timer.poll_timeout(self.now)]
            .into_iter()
            .flatten()
            .min()
    }

    fn take_snapshot(&mut self) {
        if self.net.take_snapshot_wanted() {
            self.upkeep.history_until = self.now + HISTORY_FOR;
        }
        let (Some(raft), Some(applied)) = (self.raft(), self.machine.applied()) else { return };
        let current = self.machine.snapshot_file();
        let covered = current.map(|file| file.index);
        // A request that has not led to a new snapshot is repeated after a pause, not in every
        // turn.
        let is_asked = self.upkeep.covered_at_request == Some(covered);
        if self.machine.is_building() || (is_asked && self.now < self.upkeep.next_snapshot) {
            return;
        }
        // The log grows by at least the size of the last snapshot, so that a large state is not
        // written again for a few entries.
        let bound = self.config.log.snapshot_after_bytes.max(current.map_or(0, |file| file.len));
        let bound = if self.upkeep.is_postponed { u64::MAX } else { bound };
        // A snapshot larger than that must not let the log grow up to its size limit.
        let bound = bound.min(self.config.log.bytes_max / 2);
        let members = &self.status.members;
        let bound = staggered(bound, members.range(..self.config.id).count(), members.len());
        // The log also grows by entries that are not applied yet. Another snapshot at the same
        // index would free none of them.
        let is_grown =
            self.store.bytes_above(covered) > bound && Some(index_of(&applied)) > covered;
        // A follower could not use the current file, or it could not be read. Sending it again
        // would fail again, so a new one is written.
        let is_suspect = self.net.take_suspect().is_some_and(|file| current == Some(file));
        // Tests can force this rare case. In a normal build `is_provoked` is always false.
        let is_suspect = is_suspect || (is_provoked(Rare::RewrittenSnapshot) && current.is_some());
        let is_rewritten = is_suspect && self.now >= self.upkeep.next_rewrite;
        let needs_history =
            self.status.voters.len() < REPAIRING_VOTERS_MIN || self.now < self.upkeep.history_until;
        // A follower installs state and history together, so it cannot catch up from a snapshot
        // without the history. Such a file is withheld: it is never sent.
        let lacks_history = needs_history && current.is_some_and(|file| self.net.is_withheld(file));
        let damaged = self.damaged_upto();
        // A leader postpones a purge while it sends these entries. If it stops leading meanwhile,
        // openraft returns to the purge only after a newer snapshot.
        let is_purge_stuck = damaged.is_some_and(|it| Some(it.0) <= self.upkeep.purged_upto)
            && self.status.role != Role::Leader
            && self.now >= self.upkeep.purge_due.max(self.upkeep.next_snapshot)
            && covered < Some(index_of(&applied));
        // Damaged entries can be purged only once a snapshot covers them, so they must be applied.
        // `wants_rewrite` means that the driver has asked for a new snapshot.
        let is_repair = std::mem::take(&mut self.upkeep.wants_rewrite)
            || is_purge_stuck
            || (covered < damaged && damaged <= Some(index_of(&applied)));
        if !is_grown && !is_rewritten && !lacks_history && !is_repair {
            return;
        }
        self.machine.set_needs_history(needs_history);
        self.upkeep.covered_at_request = Some(covered);
        self.upkeep.next_snapshot = self.now + RETRY_AFTER;
        self.upkeep.next_rewrite = self.now + REWRITE_AFTER;
        self.host.spawn(async move {
            drop(raft.trigger().snapshot().await);
        });
    }

    fn purge(&mut self, reading: &Reading) {
        // Only entries that a snapshot covers may leave the log.
        let Some(covered) = reading.snapshot.as_ref().map(index_of) else { return };
        let LogBounds { keep_bytes, keep_entries, bytes_max, .. } = self.config.log;
        // Purging in small steps would add a purge record to each batch of writes to the disk.
        let is_much = self.store.bytes() > keep_bytes + keep_bytes / PURGE_PART
            || self.store.len() > keep_entries + keep_entries / PURGE_PART;
        let damaged = self.damaged_upto().filter(|it| *it <= covered).map(|it| it.0);
        let surplus =
            if is_much { self.store.purgeable(covered, keep_bytes, keep_entries) } else { None };
        let Some(upto) = surplus.max(damaged) else { return };
        assert!(upto <= covered.0, "only entries that a snapshot covers are purged");
        // openraft purges nothing that a replication stream still uses. So the streams are told
        // whether the purge can wait for their followers, which can change after it was requested.
        let is_overdue =
            damaged.is_some() || self.store.bytes() > keep_bytes.saturating_add(bytes_max);
        self.net.want_purge(upto, if is_overdue { Purge::Overdue } else { Purge::Wanted });
        if self.upkeep.purged_upto.is_some_and(|asked| asked >= upto) {
            return;
        }
        self.upkeep.purged_upto = Some(upto);
        self.upkeep.purge_due = self.now + RETRY_AFTER;
        let Some(raft) = self.raft() else { return };
        self.host.spawn(async move {
            drop(raft.trigger().purge_log(upto).await);
        });
    }

    /// Completes a change of voters whose leader failed half way. Until then, every commit needs a
    /// majority of the old voters as well as of the new ones.
    fn finish_joint_change(&mut self, reading: &Reading) {
        let membership = &reading.membership_config;
        // Raft may leave a joint membership only after that membership is committed.
        let is_committed = membership == &reading.committed_membership_config;
        let [_, .., new] = membership.get_joint_config().as_slice() else { return };
        let is_due = reading.state == ServerState::Leader && is_committed;
        if !is_due || self.now < self.upkeep.next_joint_retry {
            return;
        }
        self.upkeep.next_joint_retry = self.now + RETRY_AFTER;
        let Some(raft) = self.raft() else { return };
        let (joint, new) = (*membership.log_id(), new.clone());
        self.host.spawn(async move {
            // If this fails, it is tried again later.
            drop(leave_joint(&raft, joint, new).await);
        });
    }

    fn transfer_if_disk_is_slow(&mut self, reading: &Reading) {
        let is_slow = self
            .unsynced_since()
            .is_some_and(|since| self.now.saturating_since(since) > UNSYNCED_MAX);
        let is_leader = reading.state == ServerState::Leader;
        // With a full disk the driver chooses the next leader, see `on_disk_full`.
        let is_due = is_slow && is_leader && !self.upkeep.is_disk_full;
        if !is_due || self.upkeep.transfer.is_some() || self.now < self.upkeep.next_transfer {
            return;
        }
        self.upkeep.next_transfer = self.now + RETRY_AFTER;
        // The target has to have the whole log before it can campaign, so the voter with the most
        // entries takes over soonest.
        let best = self
            .status
            .voters
            .iter()
            .filter(|voter| **voter != self.config.id && self.is_reachable(**voter))
            .filter(|voter| !self.doubts.is_in_doubt(**voter) && self.has_faster_disk(**voter))
            .max_by_key(|voter| self.status.followers.get(voter).and_then(|known| known.matched));
        if let Some(&best) = best {
            // If this is not possible now, it is tried again later.
            let _refused = self.transfer(best);
        }
    }

    /// Returns whether a follower has quickly synced entries for which this leader's disk is still
    /// busy. If all disks are slow, a transfer would only cost an election.
    fn has_faster_disk(&self, peer: NodeId) -> bool {
        let matched = self.status.followers.get(&peer).and_then(|follower| follower.matched);
        let durable = self.store.durable_position().last.map(|(_, index)| index);
        // If all entries are durable here, the slow write holds other records, and no follower can
        // be ahead.
        let is_ahead = matched > durable || durable >= self.status.last;
        // `unslowed` converts real time to openraft's clock, which slows when `multiplier` rises.
        is_ahead && self.net.append_time(peer) <= Host::unslowed(UNSYNCED_MAX / 2)
    }

    /// Forgets a leadership transfer when the term in which it began is over.
    fn end_transfer(&mut self, reading: &Reading) {
        let leads = reading.state == ServerState::Leader;
        self.upkeep.transfer.take_if(|term| !leads || reading.current_term != term.0);
    }

    /// Updates the status. The host must be entered.
    pub(crate) fn update_status(&mut self) {
        let Some(reading) = self.reading().map(Arc::clone) else {
            // Raft has halted, so the status must no longer say that this server leads or follows.
            if self.status.role != Role::Learner || self.status.leader.is_some() {
                let status = Arc::make_mut(&mut self.status);
                (status.role, status.leader) = (Role::Learner, None);
            }
            return;
        };
        let leader = self.live_leader(&reading);
        let store = &self.store;
        // A store is fresh if nothing was ever written to it.
        let stored = (self.unsynced_since(), store.bytes(), store.is_fresh(), store.doubt());
        let known = &self.status;
        let was = (known.unsynced_since, known.log_bytes, known.is_fresh, known.doubt);
        let is_same = self.status_of.as_ref().is_some_and(|of| Arc::ptr_eq(of, &reading));
        // Callers detect a change by comparing the `Arc`, so it stays the same if nothing changed.
        if is_same && stored == was && leader == known.leader {
            return;
        }
        let (unsynced_since, log_bytes, is_fresh, doubt) = stored;
        let Members { voters, learners, all, .. } = reading.members.clone();
        let log = |id: &Option<LogId>| id.as_ref().map(index_of);
        self.status = Arc::new(Status {
            role: match reading.state {
                ServerState::Leader => Role::Leader,
                ServerState::Candidate => Role::Candidate,
                ServerState::Follower => Role::Follower,
                ServerState::Learner | ServerState::Shutdown => Role::Learner,
            },
            term: Term(reading.current_term),
            leader,
            voters,
            learners,
            members: all,
            is_joint: reading.membership_config.get_joint_config().len() > 1,
            is_settled: reading.membership_config == reading.committed_membership_config,
            last: reading.last_log_index.map(LogIndex),
            committed: log(&reading.local_committed),
            applied: log(&reading.last_applied),
            snapshot: log(&reading.snapshot),
            purged: log(&reading.purged),
            followers: followers(&reading, &self.host),
            unsynced_since,
            log_bytes,
            is_fresh,
            doubt,
        });
        self.status_of = Some(reading);
    }

    /// Starts an early election if `peer`, whose session has ended, was the leader. The host must
    /// be entered.
    pub(crate) fn on_leader_lost(&mut self, peer: NodeId) {
        let me = self.config.id;
        let is_leader = self.heard.is_some_and(|(leader, _)| leader == peer);
        let (Some(raft), Some(vote), true) = (self.raft(), self.store.vote(), is_leader) else {
            return;
        };
        // openraft holds a lease only for the leader of the stored vote.
        if !vote.committed || vote.leader_id.voted_for != peer {
            return;
        }
        // From now on this server grants the pre-votes of other voters that have lost the leader.
        self.heard = None;
        let voters = self.status.voters.iter().copied().filter(|voter| *voter != peer);
        let voters: Vec<NodeId> = voters.collect();
        // A learner never campaigns.
        if !voters.contains(&me) {
            return;
        }
        self.host.spawn(async move {
            // openraft has no call that only ends the lease. A transfer to any node other than this
            // one has just that effect.
            drop(raft.handle_transfer_leader(TransferLeaderRequest::new(vote, peer, None)).await);
        });
        let is_connected = |voter| self.net.is_connected(voter);
        self.campaign = Some(Campaign::new(self.now, me, &voters, is_connected, self.multiplier));
    }

    /// Asks the other voters for their votes if the time of an early election has come.
    fn run_campaign(&mut self, reading: &Reading) {
        let Some(campaign) = self.campaign.filter(|campaign| campaign.at() <= self.now) else {
            return;
        };
        let has_leader = reading
            .current_leader
            .is_some_and(|leader| leader == self.config.id || self.hears(leader));
        // A server in doubt must not campaign, and one with a full disk cannot store its vote.
        let may_vote = self.store.doubt().is_none() && !self.is_disk_full();
        self.campaign = campaign.next(self.now).filter(|_| may_vote && !has_leader);
        let Some(raft) = self.raft().filter(|_| self.campaign.is_some()) else { return };
        self.host.spawn(async move {
            // With a pre-vote, which raises no term: if only this session broke, the leader must
            // not be deposed. If Raft has stopped, its metrics show that.
            drop(raft.trigger().elect(true).await);
        });
    }

    /// Returns whether this server has heard from `peer` as the leader within the lease, even if
    /// nothing could be written.
    pub fn hears(&self, peer: NodeId) -> bool {
        let heard = self.heard.filter(|(leader, _)| *leader == peer);
        heard.is_some_and(|(_, at)| self.now < self.lease_end(at))
    }

    /// Returns the leader, if it is known to be alive.
    fn live_leader(&self, reading: &Reading) -> Option<NodeId> {
        let leader = reading.current_leader?;
        if leader != self.config.id {
            return Some(leader).filter(|&leader| self.hears(leader));
        }
        // A single voter is its own quorum, so it needs no answer.
        let seen = if reading.members.voters.iter().eq([&leader]) {
            Some(self.now)
        } else {
            reading.last_quorum_acked.map(|at| self.host.mono(at.into_inner()))
        };
        seen.is_some_and(|at| self.now < self.lease_end(at)).then_some(leader)
    }
}

fn followers(reading: &Reading, host: &Host) -> std::collections::BTreeMap<NodeId, Follower> {
    let (Some(matched), Some(acked)) = (&reading.replication, &reading.heartbeat) else {
        return std::collections::BTreeMap::new();
    };
    matched
        .iter()
        .map(|(id, matched)| {
            let acked = acked.get(id).copied().flatten();
            let acked = acked.map(|at| host.mono(at.into_inner()));
            (*id, Follower { matched: matched.as_ref().map(index_of), acked })
        })
        .collect()
}
