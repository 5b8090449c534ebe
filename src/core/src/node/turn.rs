//! One turn of a node: what each part gets, and where its effects go.
//!
//! The parts of a node queue effects, and only this module carries them out. A part may read
//! others, but changes none, except that `lifecycle` detaches `agent`. [`Node::turn`] lets each
//! part run. Below it, `run_...` asks a part to act, and `on_...` handles an input or an effect.
//!
//! The parts are `peers` (sessions and gossip), `replica` (Raft and the replicated state), `agent`
//! (this node's executions), `lead` (the work of a leader), `clients` (open requests), `storage`
//! (the queues to the log and the history), `repair` (damaged files) and `lifecycle` (stopping).
//!
//! - Every node has the part `agent`. As a role, an *agent* is a node that is not a server.
//! - An *order* is the leader's message that a node is to start an execution. The part `agent`
//!   records orders and results as *facts* in its *journal*, which is part of the node's log file.
//! - A *pledge* is a server's durable promise to bootstrap one proposed cluster and no other. A
//!   node is *bound* to the cluster that it *belongs* to as a member, or has pledged itself to.

mod messages;
mod repairs;

use std::sync::Arc;

use super::clients::{ClientsEffect, LocalQuery, Ready};
use super::io::{Event, Input, Output};
use super::lead::{Context, Lead, LeadEffect};
use super::lifecycle::LifecycleEffect;
use super::peers::message::Message;
use super::peers::{PeersEffect, Remote};
use super::replica::{Outcome, ReplicaEffect, Undecodable};
use super::request::{Reply, Request, RequestError};
use super::storage::After;
use super::{Node, ROUNDS_MAX, level, status};
use crate::consensus::{Effect, SnapshotTask};
use crate::dispatch::agent;
use crate::dispatch::message::Message as Dispatch;
use crate::id::{ClusterId, LogIndex, NodeId, RequestId, WriteId};
use crate::state::delivery::DeliveryResult;

impl Node {
    /// Handles the inputs, and lets the parts act until none has anything left to do. Writes and
    /// frames are handed to the driver at the end, so that they are batched.
    pub(super) fn turn(&mut self) {
        debug_assert!(!self.lifecycle.is_over(), "a node that has ended takes no more turns");
        // Before the inputs: with the time of the last turn, the agent could take the expired lease
        // of an execution (the leader's permission to run it) for valid and start its process.
        self.agent.set_now(self.now.mono);
        while let Some(input) = self.inputs.pop_front() {
            self.on_input(input);
        }
        self.adapt_timeouts();
        // Bounded, so that parts which keep each other busy cannot hold back the outputs.
        for _ in 0..ROUNDS_MAX {
            if self.lifecycle.is_over() || !self.round() {
                break;
            }
        }
        // A node that has ended must not write or send what its parts still hold.
        if self.lifecycle.is_over() {
            return;
        }
        // Asks the driver for due work on the node's keys, such as renewing its certificate.
        self.peers.run_keys(self.now, &self.replica);
        self.drain_effects();
        self.run_repair();
        // After all rounds, so that the records of Raft and of the agent share one sync.
        self.run_storage();
        let written = self.storage.take_written();
        // Raft shares the log file with these records, and has to know its whole size.
        self.replica.with(|engine| engine.count_others(written));
        // After the storage, which may have a stalled disk to announce.
        self.outputs.extend(self.peers.flush(self.now));
        // Last, so that a node which stops has handed out the writes and frames of this turn.
        self.run_lifecycle();
    }

    /// Lets each part act once. Returns whether any did, because then others may have more to do.
    fn round(&mut self) -> bool {
        let mut acted = self.run_peers();
        // Before the leader and the clients, so that they see the entries that are committed now.
        acted |= self.run_replica();
        acted |= self.run_agent();
        // Before the leader, which claims no runs while the history is behind.
        acted |= self.watch_history();
        acted |= self.run_lead();
        acted |= self.run_clients();
        while let Some(message) = self.loopback.pop_front() {
            self.on_dispatch(self.peers.id(), message);
            self.drain_effects();
            acted = true;
        }
        self.run_timers();
        acted
    }

    fn on_input(&mut self, input: Input) {
        let now = self.now.mono;
        self.storage.note_input(now, &input);
        match input {
            Input::Timeout => {}
            Input::Connected { session, dial, remote, identity } => {
                let remote = Remote { addr: remote, identity };
                self.peers.on_connected(now, session, dial, remote);
            }
            Input::ConnectFailed { dial, reason } => {
                tracing::trace!(dial = dial.0, reason, "dial failed");
                self.peers.on_connect_failed(now, dial);
            }
            Input::Disconnected { session, reason } => {
                tracing::debug!(%session, reason, "session ended");
                self.peers.on_disconnected(now, session);
            }
            Input::Frame { session, payload } => {
                self.peers.on_frame(now, session, &payload, &self.replica);
            }
            Input::Datagram { from, payload } => self.peers.on_datagram(now, from, &payload),
            Input::Resolved { name, result } => self.peers.on_resolved(now, &name, result),
            Input::Persisted { write } => self.on_persisted(write),
            Input::SnapshotDone { id, done } => {
                self.replica.with(|engine| engine.on_snapshot_done(id, done));
            }
            Input::WorkDone(done) => self.replica.with(|engine| engine.on_work_done(done)),
            // The history store has carried out all changes up to the log entry `upto`.
            Input::HistoryKept { upto } => self.storage.history_mut().on_kept(upto),
            // The leader and the clients read from the same store, so the id says whose answer it
            // is.
            Input::HistoryRead { id, page } if self.lead.is_reading(id) => {
                self.lead.on_history_read(id, page);
            }
            Input::HistoryRead { id, page } => self.clients.on_history_read(id, page),
            Input::DiskFailed { reason } => self.halt(format!("the disk has failed: {reason}")),
            Input::DiskFull { reason } => self.on_disk_full(reason),
            Input::DiskFree => self.on_disk_free(),
            // `short` is the reason why the disk has no room for the history, or `None` if it has.
            Input::HistoryRoom(short) => self.storage.on_history_room(short),
            Input::Repair(event) => self.repair.on_event(now, event, &self.peers, &self.replica),
            Input::Request { id, request } => self.on_request(id, request),
            // Results of a notification: `Told` has a single result for all its recipients, and
            // `Delivery` has one for each.
            Input::Told { rule, upto, refusal } => {
                self.lead.on_delivery(DeliveryResult::whole(rule, upto, refusal));
            }
            Input::Delivery(result) => self.lead.on_delivery(*result),
            Input::RunStarted { execution, at } => self.agent.on_started(at, execution),
            Input::RunFinished { execution, result } => {
                self.agent.on_finished(execution, result);
                if !self.peers.me().old_runs.is_empty() {
                    self.peers.update_me(|me| me.old_runs = self.agent.old_runs());
                }
            }
            Input::RunSurvives(execution, what) => self.agent.on_survivor(execution, &what),
            Input::OutputRead { reader, answer } => self.clients.on_output_read(reader, answer),
            Input::Retag(tags) => {
                let all = self.config.all_tags(&tags);
                self.peers.update_me(|me| me.tags = all);
            }
            Input::Readdress(ip) => {
                let config = Arc::make_mut(&mut self.config);
                config.gossip_addr.set_ip(ip);
                config.peer_addr.set_ip(ip);
                self.peers.readdress(now, Arc::clone(&self.config));
            }
            Input::Credentials(credentials) => self.peers.on_credentials(now, credentials),
            // Stops for a restart, and leaves running executions to the node's next start.
            Input::Detach => self.lifecycle.detach(now, &mut self.agent),
            Input::Shutdown { drain } => self.lifecycle.stop(now, drain, &self.agent),
        }
        // After each input, so that a message is handled before the end of its session is.
        self.drain_effects();
    }

    /// Carries out queued effects until none is left. Handling an effect may queue further ones,
    /// which have to come before the next older effect, as they would with direct calls. So the
    /// loop starts from the top after each effect, and first polls the parts in which a handler may
    /// have queued new ones.
    fn drain_effects(&mut self) {
        loop {
            if let Some(effect) = self.clients.poll_effect() {
                self.on_clients(effect);
            } else if let Some(effect) = self.lead.poll_effect() {
                self.on_lead(effect);
            } else if let Some(effect) = self.lifecycle.poll_effect() {
                self.on_lifecycle(effect);
            } else if let Some(effect) = self.repair.poll_effect() {
                self.on_repair(effect);
            } else if let Some(effect) = self.peers.poll_effect() {
                self.on_peers(effect);
            } else {
                return;
            }
        }
    }

    fn adapt_timeouts(&mut self) {
        let now = self.now.mono;
        let multiplier = self.peers.choose_multiplier(now);
        if !self.lifecycle.is_over() && self.replica.set_multiplier(now, multiplier) {
            let round_trip = self.peers.round_trip(now);
            self.event(Event::TimeoutsChanged { multiplier, round_trip });
        }
    }

    fn run_peers(&mut self) -> bool {
        let acted = self.peers.run(self.now.mono, &self.replica);
        self.drain_effects();
        acted
    }

    fn on_peers(&mut self, effect: PeersEffect) {
        match effect {
            PeersEffect::Output(output) => self.outputs.push_back(output),
            PeersEffect::Up(peer) => {
                self.replica.with(|engine| engine.on_connected(peer));
                self.on_hello(peer);
                // Reports that were sent without a session, or in the last one, may be lost.
                if self.peers.leader_for_reports() == Some(peer) {
                    self.agent.report_all();
                }
            }
            PeersEffect::Down(peer) => {
                let now = self.now.mono;
                self.replica.on_disconnected(now, peer);
                self.clients.on_session_end(peer);
                self.repair.on_peer_lost(now, peer);
                self.clients.on_peer_lost(&self.peers, peer);
                // Makes the leader check jobs and nodes in the next round.
                self.lead.look_again();
            }
            PeersEffect::Changed(peer) => self.on_hello(peer),
            PeersEffect::Clock(peer, wall) => self.lead.on_clock_sample(self.now, peer, wall),
            PeersEffect::Received { from, message } => self.on_message(from, message),
            PeersEffect::Gossiped => self.lead.look_again(),
            PeersEffect::Leader(leader) => {
                self.clients.on_leader(leader, self.peers.leader_term());
                if leader.is_some() {
                    self.agent.report_all();
                }
            }
            // The leader has announced itself, and needs the state of this node's executions.
            PeersEffect::Report => self.agent.report_all(),
            // Stores the highest boot number (count of starts) that this node has seen of `peer`.
            PeersEffect::Met(peer, met) => self.storage.keep_met(peer, met),
            PeersEffect::Server(addr) => self.storage.keep_server(&addr, || self.peers.servers()),
            PeersEffect::Pledge(pledge) => self.storage.keep_pledge(pledge),
            // "To found" is to bootstrap: all proposed servers have pledged themselves.
            PeersEffect::Found(proposal) => self.replica.found(&proposal),
            // After a recovery or a restore, the new cluster invites this agent to join it.
            PeersEffect::Invited(invitation) => {
                self.lifecycle.on_invited(*invitation, &self.agent, &self.storage);
            }
            PeersEffect::Replaced(successor) => {
                self.storage.keep_successor(successor);
                self.stand_down();
            }
            // The server `by` has noticed that this node's disk was reset to an earlier state.
            PeersEffect::SetBack { by, cluster, seen } => {
                if !self.storage.is_bound_elsewhere(cluster) {
                    let (boot, join) = (self.config.boot, self.peers.addrs());
                    self.lifecycle.on_set_back(&by, seen, cluster, boot, join, &self.agent);
                }
            }
        }
    }

    /// A peer has sent its first or a new Hello. It may belong to a cluster that this node does not
    /// belong to yet.
    fn on_hello(&mut self, peer: NodeId) {
        let Some(hello) = self.peers.get(peer).map(|entry| &entry.hello) else { return };
        // Nodes with the role agent may outlive all servers of their cluster. A server that can
        // bootstrap therefore ignores the cluster of such a peer, or it would wait for servers that
        // are gone. `config.expect()` is the setting `bootstrap-expect`.
        let may_bootstrap = || {
            self.config.may_bootstrap()
                || (self.config.expect() == 1 && self.peers.seeks_only_itself())
        };
        let cluster = hello.cluster.filter(|_| hello.server || !may_bootstrap());
        // `standing` is the state of the peer's Raft log, which a server in doubt needs to know.
        let log_state = hello.standing.clone();
        self.replica.with(|engine| engine.on_standing(peer, log_state));
        // A pledge to bootstrap keeps this node out of other clusters. But if this node or this
        // peer has proposed that bootstrap, it gives it up now that it knows of a cluster. The
        // pledge is void then.
        let is_pledge_void = self.storage.is_only_pledged_to([self.peers.id(), peer]);
        if let Some(cluster) = cluster.filter(|it| is_pledge_void || self.storage.can_join(*it)) {
            self.belong_to(cluster);
        }
        self.lead.look_again();
    }

    /// Starts and leads nothing any more, because another cluster has replaced this one.
    pub(super) fn stand_down(&mut self) {
        self.agent.stop();
        self.lead.resign(self.now.mono, self.replica.raft());
    }

    pub(super) fn belong_to(&mut self, cluster: ClusterId) {
        self.storage.keep_cluster(cluster);
        self.peers.belong_to(cluster);
    }

    fn run_replica(&mut self) -> bool {
        let now = self.now.mono;
        let Some(news) = self.replica.run(now) else { return false };
        if !self.adopt_cluster_level() {
            return false;
        }
        self.peers.on_raft(now, &self.replica, news);
        self.drain_effects();
        self.lead.on_raft(now, self.replica.raft(), news);
        self.drain_effects();
        // A new cluster is joined only when its first log entry is durable. Before that, a crash
        // would leave a member that has no Raft configuration.
        if let Some(cluster) =
            self.storage.bootstrapped().filter(|_| self.replica.is_bootstrapped())
        {
            self.belong_to(cluster);
        }
        // `new_access` returns the tokens and roles when they are first known or have changed.
        if (news.has_applied || news.is_changed)
            && let Some(access) = self.replica.new_access()
        {
            self.peers.on_access(now, access.clone());
            self.drain_effects();
            self.event(Event::AccessKnown(access));
        }
        let mut acted = news.is_changed || news.has_applied;
        while let Some(effect) = self.replica.poll_effect() {
            acted = true;
            self.on_replica(effect);
            self.drain_effects();
            // An entry that this server cannot read halts it. The effects of later entries come
            // from a state that lacks that one, so they must not be carried out.
            if self.lifecycle.is_over() {
                return false;
            }
        }
        // Only now: the status names the last applied entry before its effects are carried out.
        if let Some(applied) = self.replica.raft().applied {
            self.storage.history_mut().reach(applied);
        }
        acted
    }

    /// Adopts the cluster's level, which says what features its log may use. Returns false if this
    /// server is too old for it. Then it halts at once, before any effects of later entries are
    /// carried out.
    fn adopt_cluster_level(&mut self) -> bool {
        let Some(level) = self.replica.level().filter(|level| *level != self.peers.level()) else {
            return true;
        };
        // The version of the program that has raised the level.
        let by = self.replica.read(|state| state.raised_by().to_owned()).unwrap_or_default();
        if let Some(reason) = level::too_old_for(self.peers.me(), level, &by) {
            self.halt(reason);
            return false;
        }
        self.peers.set_level(level, &by);
        self.event(Event::LevelRaised { level, by });
        true
    }

    fn on_replica(&mut self, effect: ReplicaEffect) {
        match effect {
            Effect::Send { peer, message } => {
                // Without a session no reply will come, so the engine should not wait for one.
                let is_replaced = self.peers.successor().is_some();
                if is_replaced || !self.peers.send(peer, Message::Raft(message)) {
                    self.replica.with(|engine| engine.on_disconnected(peer));
                }
            }
            Effect::Persist { write, records } => self.storage.keep_raft(write, records),
            Effect::Snapshot { id, task } => {
                // `cover` hands out the history's changes up to the snapshot's entry. They go
                // first: the log up to there may be purged afterwards, and could no longer restore
                // them.
                if let SnapshotTask::Build(source) = &task {
                    self.storage.history_mut().reach(source.index);
                    self.outputs.extend(self.storage.history_mut().cover());
                }
                self.outputs.push_back(Output::Snapshot { id, task });
            }
            Effect::Work(work) => self.outputs.push_back(Output::Work(work)),
            Effect::Applied { index, reply } => self.on_applied(index, reply),
            Effect::Proposed { id, result } => {
                let result = result.map(drop);
                // A local client needs only the failure from here. A success reaches it with the
                // command's result, in `on_applied`.
                if !self.lead.on_proposed(id, result)
                    && let Err(error) = result
                {
                    self.clients.on_not_proposed(self.now.mono, id, error);
                }
            }
            Effect::ReadIndex { id, result } => {
                self.lead.on_read_index_known(id, result.ok());
            }
            Effect::MembershipDone { change, result } => {
                self.lead.on_voters_changed(&change, result);
            }
            // The status is read after each run of the engine.
            Effect::StatusChanged => {}
            // This server had cut its log after a crash, and may now vote again.
            Effect::Settled { doubt, how } => self.event(Event::Settled { doubt, how }),
            Effect::Rejected { peer, reason } => {
                let reason = reason.to_string();
                self.event(Event::Rejected { peer: Some(peer), reason });
            }
            Effect::Halt { reason } => self.halt(reason),
        }
    }

    fn on_applied(&mut self, index: LogIndex, outcome: Outcome) {
        // Makes the leader check the jobs. It checks the nodes too only while members change.
        self.lead.look_at_jobs(self.replica.raft());
        // A restart replays the log, which must not repeat the events of its entries.
        if self.replica.is_new(index) {
            outcome.events(index, |event| self.outputs.push_back(Output::Event(event)));
        }
        // Replayed entries do go to the history: it is not synced for each entry, so a crash may
        // have lost their changes.
        self.storage.history_mut().push(index, outcome.changes);
        // Every ten seconds of log time, servers may compare digests of their data, to find damage.
        // `tick` marks the first entry of such a period. `before` is the time of the previous
        // entry.
        if let Some((before, state)) = outcome.tick {
            self.begin_comparison(before, state);
        }
        // Without an id no client waits: the entry is the leader's own, or could not be decoded.
        let Some(id) = outcome.id else {
            if let Err(Undecodable { error, is_newer }) = outcome.applied {
                let error = error.to_string();
                match is_newer {
                    // Other servers apply it, so this one must not continue without it.
                    true => self.halt(level::too_old_to_read(self.peers.me(), &error)),
                    false => self.event(Event::JobTrouble(format!(
                        "all servers skipped an invalid log entry: {error}"
                    ))),
                }
            }
            return;
        };
        let Ok(applied) = outcome.applied else { return };
        if let Some(applied) = self.lead.on_applied(id, applied) {
            self.clients.on_forwarded(self.now.mono, id, Ok(Box::new(applied)));
        }
    }

    /// Hands out what has to be written, and informs the other nodes if the disk stalls.
    fn run_storage(&mut self) {
        let now = self.now.mono;
        if self.replica.raft().voters.len() > 1 {
            // Writes to an idle log now and then, because only a write shows a stalled disk.
            self.storage.probe_if_idle(now);
        }
        self.outputs.extend(self.storage.flush(&self.agent));
        // A server that lacks its snapshot fetches one and then restarts to boot Raft from it, so
        // it must not get runs either.
        let is_stalled = self.storage.watch_disk(now) || self.replica.lacks_snapshot();
        if is_stalled != self.peers.me().disk_stalled {
            self.peers.update_me(|me| me.disk_stalled = is_stalled);
            match is_stalled {
                true if self.replica.lacks_snapshot() => {}
                true => tracing::warn!("the disk does not respond: no runs start on this node"),
                false => tracing::info!("the disk responds again"),
            }
        }
    }

    fn on_persisted(&mut self, write: WriteId) {
        for after in self.storage.on_persisted(write) {
            match after {
                After::Engine(write) => self.replica.with(|engine| engine.on_persisted(write)),
                After::Agent(fact) => self.agent.on_persisted(fact),
                After::Pledge => self.peers.on_pledged(self.now.mono),
                // Announced only now, so that no crash undoes a membership that peers have seen.
                After::Cluster(cluster) => {
                    self.peers.update_me(|me| me.cluster = Some(cluster));
                    self.event(Event::ClusterJoined(cluster));
                    if let Some((from, message)) = self.replica.take_announcement() {
                        self.on_raft(from, message);
                    }
                    self.lead.look_again();
                }
                After::Nothing => {}
            }
        }
    }

    /// Handles a full disk. The driver reports it again if the reason changes.
    fn on_disk_full(&mut self, reason: String) {
        if self.storage.on_full(reason.clone()) {
            self.event(Event::DiskFull(reason));
            // An order has to be in the journal before its process starts, and now it cannot be. So
            // the agent rejects orders from `hold` until `go_on`.
            self.agent.hold();
            self.replica.with(|engine| engine.on_disk_full());
            self.peers.update_me(|me| me.disk_full = true);
            self.lead.look_again();
        }
    }

    /// Handles that the disk accepts writes again.
    fn on_disk_free(&mut self) {
        if !self.storage.on_free() {
            return;
        }
        self.event(Event::DiskFree);
        self.agent.go_on();
        self.replica.with(|engine| engine.on_disk_free());
        self.peers.update_me(|me| me.disk_full = false);
        self.peers.learn_raft_leader(self.now.mono, &self.replica);
        self.drain_effects();
        if self.is_ready_leader() {
            // Executions that ended meanwhile were reported to a leader that could not record it.
            // `send_leader` announces this leader to all peers, which then report again.
            self.peers.send_leader();
            self.agent.report_all();
        }
        self.lead.ask_again();
    }

    /// Reports once when the store of the execution history falls behind, and once when it has
    /// caught up. Returns whether either has just happened.
    fn watch_history(&mut self) -> bool {
        let proposed = self.lead.proposed_bytes();
        let Some(event) = self.storage.history_mut().watch(proposed) else { return false };
        let has_caught_up = event == Event::HistoryCaughtUp;
        self.event(event);
        if has_caught_up {
            // The leader has dropped results meanwhile. `hear_reports` announces it anew, so that
            // the nodes send them again.
            self.lead.hear_reports();
            self.lead.ask_again();
            self.drain_effects();
        }
        true
    }

    /// Carries out the effects of the agent.
    fn run_agent(&mut self) -> bool {
        let mut acted = false;
        while let Some(effect) = self.agent.poll_effect() {
            acted = true;
            match effect {
                agent::Effect::Persist(fact) => self.storage.keep_run(fact),
                agent::Effect::Launch(spec) => {
                    self.event(Event::Launching(spec.execution));
                    self.outputs.push_back(Output::Launch(spec));
                }
                agent::Effect::Kill { execution, reason } => {
                    self.outputs.push_back(Output::Kill { execution, reason });
                }
                // These two end or supervise processes that an earlier start of this node has left.
                agent::Effect::EndLeftover(execution) => {
                    self.outputs.push_back(Output::EndLeftover(execution));
                }
                agent::Effect::TakeOver(id) => self.outputs.push_back(Output::TakeOver(id)),
                // The result is durable, so the driver need not keep it for a later start.
                agent::Effect::Release(id) => self.outputs.push_back(Output::Release(id)),
                // The leader has extended the lease of this execution.
                agent::Effect::Renew(id, request) => {
                    self.outputs.push_back(Output::Renew(id, request))
                }
                agent::Effect::GiveUp(id, reason) => {
                    self.outputs.push_back(Output::GiveUp(id, reason));
                }
                agent::Effect::Report(report) => self.send_report(report),
                agent::Effect::Refused { execution, reason } => {
                    tracing::debug!(%execution, reason, "rejected an order");
                }
            }
        }
        acted
    }

    fn run_lead(&mut self) -> bool {
        let acted = self.lead.is_due(self.now.mono) && self.ask_lead(Lead::run);
        self.drain_effects();
        acted
    }

    fn on_lead(&mut self, effect: LeadEffect) {
        match effect {
            LeadEffect::Output(output) => self.outputs.push_back(output),
            LeadEffect::Send { to, message } => self.send(to, message),
            LeadEffect::Dispatch { to, message } => self.send_dispatch(to, message),
            LeadEffect::Propose { id, payload } => {
                debug_assert!(self.replica.is_server(), "without Raft a proposal gets no answer");
                self.replica.with(|engine| engine.propose(id, payload));
            }
            LeadEffect::ReadIndex(id) => self.replica.with(|engine| engine.read_index(id)),
            LeadEffect::ReadHistory(id, query) => {
                self.outputs.extend(self.storage.history_mut().read(id, query));
            }
            LeadEffect::Transfer(to) => self.replica.transfer(to),
            LeadEffect::Change(step) => self.replica.change_voters(step),
            LeadEffect::Announce(term) => {
                self.peers.announce_lead(term);
                // The other nodes report when they get the announcement. This one gets none.
                self.agent.report_all();
            }
            // Publishes the leader's view of its servers: which are silent or unhealthy.
            LeadEffect::Watched(watch) => self.peers.watch_as_leader(watch),
            LeadEffect::HistoryIsBehind => self.storage.history_mut().fall_behind(),
        }
    }

    /// Calls the part `lead` with a read-only view of the other parts.
    pub(super) fn ask_lead<T>(&mut self, ask: impl FnOnce(&mut Lead, &Context<'_>) -> T) -> T {
        let state = self.replica.shared_state().unwrap_or_default();
        let context = Context {
            now: self.now,
            state: &state,
            replica: &self.replica,
            peers: &self.peers,
            storage: &self.storage,
        };
        ask(&mut self.lead, &context)
    }

    /// Returns whether this node is elected and can act as the leader (`Lead::leads`): its state is
    /// up to date, and it knows the cluster's time, which takes a quorum that answers.
    fn is_ready_leader(&mut self) -> bool {
        self.lead.is_elected() && self.ask_lead(Lead::leads)
    }

    fn on_request(&mut self, id: RequestId, request: Request) {
        let now = self.now.mono;
        // Without its snapshot a server has no state to answer from.
        if self.replica.lacks_snapshot() && !matches!(request, Request::Status | Request::Members) {
            let why = "this server waits for the snapshot of another one".to_owned();
            return self.reply(id, Reply::Failed(RequestError::NoLeader(why)));
        }
        if let Some(error) = self.lifecycle.refusal(&request, self.replica.is_server()) {
            return self.reply(id, Reply::Failed(error));
        }
        let is_leave = matches!(request, Request::Leave);
        let (me, raft) = (self.peers.id(), self.replica.raft());
        // A server that is bound to a cluster may be a voter without knowing it, because its log
        // may be behind. Then the leader has to remove it first, or the quorum would count a server
        // that is gone.
        let may_vote = self.replica.is_server() && self.storage.bound_to().is_some();
        if is_leave && !self.lifecycle.on_leave(now, id, (me, may_vote), raft, &self.agent) {
            return;
        }
        if self.clients.on_request(now, id, request, &self.peers, &self.replica) && is_leave {
            self.lifecycle.await_removal(id);
        }
    }

    fn run_clients(&mut self) -> bool {
        let now = self.now.mono;
        let mut acted = self.clients.run(now, &self.replica, &self.peers);
        self.drain_effects();
        let leader = self.peers.leader();
        for id in self.clients.waiting(now, leader) {
            // `ready` says which requests the leader accepts now. Only a local leader can be asked
            // in advance. A remote one that is not ready refuses the request.
            let ready = match leader == Some(self.peers.id()) {
                true => self.ask_lead(Lead::ready),
                false => Ready::ForAll,
            };
            acted |= self.clients.pass_on(now, id, ready, &self.peers);
            self.drain_effects();
        }
        acted |= self.clients.expire_readers(now, &self.peers);
        self.drain_effects();
        acted
    }

    fn on_clients(&mut self, effect: ClientsEffect) {
        match effect {
            ClientsEffect::Output(output) => self.outputs.push_back(output),
            ClientsEffect::Send { to, message } => self.send(to, message),
            ClientsEffect::Query(id, what) => {
                let reply = self.answer_query(what);
                self.reply(id, reply);
            }
            ClientsEffect::ReadHistory { id, query } => {
                self.outputs.extend(self.storage.history_mut().read(id, query));
            }
            ClientsEffect::Stay => self.lifecycle.stay(),
        }
    }

    fn answer_query(&self, what: LocalQuery) -> Reply {
        let (replica, peers) = (&self.replica, &self.peers);
        match what {
            LocalQuery::Status => {
                let is_stopping = self.lifecycle.is_ending();
                let mut status =
                    status::status(replica, peers, &self.storage, &self.agent, is_stopping);
                status.observed.repairs = self.repair.counts();
                Reply::Status(Box::new(status))
            }
            LocalQuery::Members => {
                Reply::Members(peers.members(self.now.mono, &replica.state().unwrap_or_default()))
            }
            LocalQuery::State => match status::view(replica, peers) {
                Some(view) => Reply::View(Box::new(view)),
                None => Reply::Failed(RequestError::NotServer),
            },
        }
    }

    /// Ends the node when nothing is left to wait for, if it was told to stop.
    fn run_lifecycle(&mut self) {
        let now = self.now.mono;
        let ending = self.lifecycle.run(now, &self.agent, &self.storage);
        self.drain_effects();
        if let Some(ending) = ending {
            // A leader waits a moment for its successor, unless no other voter could be one.
            let leads = self.is_ready_leader() && self.replica.raft().voters.len() > 1;
            self.lifecycle.end_if_idle(now, ending, leads, &self.agent, &self.storage);
            self.drain_effects();
        }
    }

    fn on_lifecycle(&mut self, effect: LifecycleEffect) {
        match effect {
            LifecycleEffect::Output(output) => self.outputs.push_back(output),
            LifecycleEffect::Answer(id, reply) => self.clients.answer(id, reply),
            LifecycleEffect::Refuse(id) => self.clients.refuse(id),
            LifecycleEffect::RefuseAll => self.clients.refuse_all(),
            // Only announces the stop, so that the leader sends no more orders.
            LifecycleEffect::Stop => self.peers.update_me(|me| me.stopping = true),
            LifecycleEffect::RefuseOrders => self.agent.refuse_orders(),
            // No time is left, so even orders that were accepted do not start.
            LifecycleEffect::StartNothing => self.agent.stop(),
            LifecycleEffect::Leave => self.peers.leave(),
            LifecycleEffect::HandOver => self.ask_lead(Lead::hand_over),
            LifecycleEffect::PrepareMove(to, common) => self.storage.keep_move(to, common),
            LifecycleEffect::LeaveGossip => self.peers.leave_gossip(self.now.mono),
        }
    }

    fn run_timers(&mut self) {
        let now = self.now.mono;
        self.agent.on_timeout(now);
        // Reports a missing leader, and other clusters that this node has met.
        self.peers.run_notices(now, self.lifecycle.is_running(), &self.replica);
        self.drain_effects();
        // Drops old samples of the peers' clocks.
        self.lead.forget_old(now);
        // Reports once if this server's configured time zone is not the cluster's.
        self.lead.check_zone(&self.peers, &self.replica);
        self.drain_effects();
    }

    /// Sends a message to a node, which may be this one.
    fn send(&mut self, to: NodeId, message: Message) {
        if to == self.peers.id() {
            self.on_message(to, message);
        } else {
            self.peers.send(to, message);
        }
    }

    /// Sends a message about an execution to a node. A message to this node itself is handled at
    /// the end of the round, so that the effects that were queued with it are carried out first.
    fn send_dispatch(&mut self, to: NodeId, message: Dispatch) {
        if to == self.peers.id() {
            self.loopback.push_back(message);
        } else {
            self.peers.send(to, Message::Dispatch(message));
        }
    }

    fn reply(&mut self, id: RequestId, reply: Reply) {
        self.outputs.push_back(Output::Reply { id, reply });
    }

    fn event(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    pub(super) fn halt(&mut self, reason: String) {
        self.lifecycle.end();
        self.outputs.push_back(Output::Halt { reason });
    }
}
