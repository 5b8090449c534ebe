//! Stop of a node: it waits for its running executions, and may leave the cluster before.
//!
//! A stop can take hours, because the node waits for the executions that it has accepted. Meanwhile
//! it accepts no others, and leads only if no other server can. But it votes and answers clients
//! like any other server. When no execution runs any more, it closes: it rejects requests of
//! clients, and ends as soon as its disk is idle.
//!
//! A node that leaves is removed from the Raft configuration before it waits. It is no server any
//! more then, and keeps its sessions only to report the results of its executions, because it may
//! never come back with them. For the same reason it still starts the executions that the leader
//! has assigned to it before it heard of the stop.
//!
//! A node that detaches does not wait for its executions: its next start takes them over.
//! No node waits for long for a process that it has failed to end. That execution stays active.

use std::collections::VecDeque;
use std::time::Duration;

use super::io::{Event, Output};
use super::peers::Invitation;
use super::request::{Reply, Request, RequestError};
use super::storage::Storage;
use crate::consensus::Status;
use crate::dispatch::agent::{Agent, NODE_STOPPED};
use crate::id::{Boot, ClusterId, LogIndex, NodeId, NodeName, RequestId};
use crate::time::Mono;

/// How long a stopping node waits for others: for another server to become the leader, and, if it
/// leaves the cluster, for the leader to send its last orders.
const OTHERS_MAX: Duration = Duration::from_secs(2);

/// How long a node that has left waits for the leader to record its results. It does not come back
/// with them, so this outlasts an election and one repeat of its reports.
const RESULTS_MAX: Duration = Duration::from_secs(10);

/// What the rest of the node has to do when its life changes.
#[derive(Debug)]
pub(super) enum LifecycleEffect {
    /// Pass this to the driver.
    Output(Output),
    /// Answer this request of a client.
    Answer(RequestId, Reply),
    /// Answer this request with an error, because the node is stopping.
    Refuse(RequestId),
    /// Answer all requests of clients with errors.
    RefuseAll,
    /// Inform the other nodes that this one stops, so that it is assigned no more executions.
    Stop,
    /// Accept no executions any more.
    RefuseOrders,
    /// Do not even start the executions that were accepted, because no time is left for them.
    StartNothing,
    /// Inform the other nodes that this one has left the cluster.
    Leave,
    /// Hand over leadership, if this node has it.
    HandOver,
    /// Inform gossip that this node is gone for good.
    LeaveGossip,
    /// Store that this agent will move to a cluster which knows no execution after this entry.
    PrepareMove(ClusterId, LogIndex),
}

/// The life of a node. See the [module](self).
#[derive(Debug)]
pub(super) struct Lifecycle {
    stage: Stage,
    /// How long running executions may continue when the node leaves the cluster.
    leave_drain: Duration,
    /// Whether executions continue while the node starts again.
    keeps_runs: bool,
    effects: VecDeque<LifecycleEffect>,
}

/// The stage of a node's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The node runs.
    Running,
    /// The node was told to stop, and waits for its running executions.
    Stopping(Stop),
    /// A client asked the node to leave, and it waits for its removal by the leader.
    Leaving(RequestId),
    /// The node has stopped or halted; nothing follows.
    Over,
}

/// Progress of a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stop {
    /// When the node began to stop, or, once it is closed, when it closed.
    since: Mono,
    /// When the executions that still run are ended.
    drain_until: Mono,
    /// Whether they were told to end.
    killed: bool,
    /// Whether the node has left the cluster.
    has_left: bool,
    /// Whether orders may still be under way, and are carried out.
    takes_orders: bool,
    /// Whether no execution runs any more, and requests of clients are rejected.
    is_closed: bool,
}

/// What is left to wait for when no execution runs any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The disk, and the other nodes.
    Regular,
    /// Nothing: the disk is full, and nothing more can be written.
    Hopeless,
}

impl Lifecycle {
    pub(super) fn new() -> Self {
        Self {
            stage: Stage::Running,
            leave_drain: Duration::ZERO,
            keeps_runs: false,
            effects: VecDeque::new(),
        }
    }

    pub(super) fn set_keeps_runs(&mut self, keeps_runs: bool) {
        self.keeps_runs = keeps_runs;
    }

    pub(super) fn set_leave_drain(&mut self, leave_drain: Duration) {
        self.leave_drain = leave_drain;
    }

    /// Returns whether the node has stopped or halted.
    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Returns whether the node neither stops nor leaves.
    pub(super) fn is_running(&self) -> bool {
        self.stage == Stage::Running
    }

    /// Returns whether the node is stopping or leaving.
    pub(super) fn is_ending(&self) -> bool {
        matches!(self.stage, Stage::Stopping(_) | Stage::Leaving(_))
    }

    /// Ends the node at once.
    pub(super) fn end(&mut self) {
        self.stage = Stage::Over;
    }

    /// Returns the error for a request that the node does not accept now. `is_server` says whether
    /// it has a copy of the replicated state.
    pub(super) fn refusal(&self, request: &Request, is_server: bool) -> Option<RequestError> {
        match (request, &self.stage) {
            (Request::Status | Request::Members, _) => None,
            (_, Stage::Leaving(_)) | (Request::Leave, Stage::Stopping(_)) => {
                Some(RequestError::Stopping)
            }
            (_, Stage::Stopping(stop)) if stop.has_left || stop.is_closed => {
                Some(RequestError::Stopping)
            }
            (Request::Leave, _) => None,
            (_, _) if !is_server => Some(RequestError::NotServer),
            (_, Stage::Running | Stage::Stopping(_) | Stage::Over) => None,
        }
    }

    /// Stops the node without leaving the cluster: it hands over leadership, takes no new orders,
    /// and lets running ones end. If it is called again, the earlier of the two deadlines applies.
    pub(super) fn stop(&mut self, now: Mono, drain: Duration, agent: &Agent) {
        self.begin_stop(now, drain, false, agent);
    }

    /// Stops the node at once, and leaves its executions to its next start, also during a stop. A
    /// node that leaves the cluster has no next start, so it goes on as before.
    pub(super) fn detach(&mut self, now: Mono, agent: &mut Agent) {
        if !matches!(self.stage, Stage::Leaving(_) | Stage::Stopping(Stop { has_left: true, .. })) {
            agent.detach();
            self.stop(now, Duration::MAX, agent);
        }
    }

    fn begin_stop(&mut self, now: Mono, drain: Duration, has_left: bool, agent: &Agent) {
        let drain_until = now + drain;
        match &mut self.stage {
            Stage::Running => {}
            // The leader may remove this node in spite of that, if it has already begun to.
            Stage::Leaving(request) => self.effects.push_back(LifecycleEffect::Refuse(*request)),
            Stage::Stopping(stop) => {
                stop.drain_until = stop.drain_until.min(drain_until);
                return;
            }
            Stage::Over => return,
        }
        let takes_orders = has_left && !drain.is_zero();
        let (killed, is_closed) = (false, false);
        let stop = Stop { since: now, drain_until, killed, has_left, takes_orders, is_closed };
        self.stage = Stage::Stopping(stop);
        if !takes_orders && !agent.is_detached() {
            self.effects.push_back(LifecycleEffect::RefuseOrders);
        }
        self.effects.push_back(LifecycleEffect::Stop);
        if has_left {
            self.effects.push_back(LifecycleEffect::RefuseAll);
        }
        self.effects.push_back(LifecycleEffect::HandOver);
        if agent.is_settled() && !takes_orders {
            self.close(now);
        }
    }

    /// Handles the request of a client to leave the cluster. Returns whether the leader has to
    /// remove this node first. A server that `may_vote` cannot tell from its own log that it has
    /// no vote, because that may be behind. Other nodes and the only voter leave at once.
    pub(super) fn on_leave(
        &mut self,
        now: Mono,
        request: RequestId,
        (me, may_vote): (NodeId, bool),
        raft: &Status,
        agent: &Agent,
    ) -> bool {
        if may_vote && raft.voters.iter().ne([&me]) {
            return true;
        }
        let output = Output::Reply { id: request, reply: Reply::Left };
        self.effects.push_back(LifecycleEffect::Output(output));
        self.say_goodbye(now, agent);
        false
    }

    /// Waits until the leader has removed this node. `request` is answered then.
    pub(super) fn await_removal(&mut self, request: RequestId) {
        // An earlier input of this turn may have ended the node.
        if self.stage == Stage::Running {
            self.stage = Stage::Leaving(request);
        }
    }

    /// The node stays in the cluster, because the leader has not removed it in time.
    pub(super) fn stay(&mut self) {
        if matches!(self.stage, Stage::Leaving(_)) {
            self.stage = Stage::Running;
        }
    }

    /// Handles the leader's message that this node is removed from the Raft configuration.
    pub(super) fn on_removed(&mut self, now: Mono, agent: &Agent) {
        if let Stage::Leaving(request) = self.stage {
            self.stage = Stage::Running;
            self.effects.push_back(LifecycleEffect::Answer(request, Reply::Left));
            self.say_goodbye(now, agent);
        }
    }

    /// Handles the leader's message that the cluster would stop without this node. The node stays.
    pub(super) fn on_needed(&mut self, reason: String) {
        if let Stage::Leaving(request) = self.stage {
            self.stage = Stage::Running;
            let reply = Reply::Failed(RequestError::ServerNeeded(reason));
            self.effects.push_back(LifecycleEffect::Answer(request, reply));
        }
    }

    /// Handles the leader's message that it has removed this node because a client asked for that.
    pub(super) fn on_retire(&mut self, now: Mono, agent: &Agent) {
        match &mut self.stage {
            Stage::Running => self.say_goodbye(now, agent),
            Stage::Stopping(stop) => {
                stop.has_left = true;
                self.effects.extend([LifecycleEffect::Leave, LifecycleEffect::RefuseAll]);
            }
            Stage::Leaving(_) | Stage::Over => {}
        }
    }

    /// Informs the other nodes that this one has left, and stops.
    fn say_goodbye(&mut self, now: Mono, agent: &Agent) {
        self.effects.push_back(LifecycleEffect::Leave);
        self.begin_stop(now, self.leave_drain, true, agent);
    }

    /// A server of this cluster, `by`, has seen a later boot of this node, or more data on its
    /// disk. So the disk is older than what this node has promised to others. The node must not
    /// continue with it, and starts again as a new incarnation, which finds the cluster by `join`.
    pub(super) fn on_set_back(
        &mut self,
        by: &NodeName,
        seen: Boot,
        cluster: ClusterId,
        boot: Boot,
        join: Vec<String>,
        agent: &Agent,
    ) {
        // A node that is stopping ends anyway.
        if matches!(self.stage, Stage::Stopping(_) | Stage::Over) {
            return;
        }
        self.kill_all(agent, "the data directory of its node was an older copy");
        let reason = format!(
            "the data directory is an older copy: this is boot {boot}, but {by} has seen newer \
             data in boot {seen}"
        );
        self.stage = Stage::Over;
        let output = Output::Reincarnate { reason, cluster, join };
        self.effects.push_back(LifecycleEffect::Output(output));
    }

    /// Ends the node for a repair with `output`, unless it is stopping anyway.
    pub(super) fn end_for_repair(&mut self, output: Output, agent: &Agent) {
        if matches!(self.stage, Stage::Stopping(_) | Stage::Over) {
            return;
        }
        if matches!(output, Output::Reincarnate { .. }) {
            self.kill_all(agent, "the data of its node was damaged");
        }
        self.stage = Stage::Over;
        self.effects.push_back(LifecycleEffect::Output(output));
    }

    /// Starts this agent again in the cluster that has replaced its own. If that would end an
    /// execution or lose a record, it waits for the next invitation.
    pub(super) fn on_invited(&mut self, invitation: Invitation, agent: &Agent, storage: &Storage) {
        let (cluster, fits) = (invitation.to, invitation.fits(agent));
        if self.stage != Stage::Running || !storage.is_idle() {
            return;
        }
        let takes_along = !fits
            && !agent.is_settled()
            && invitation.takes_old_runs
            && agent.can_take_runs_along();
        let common = agent.common_log(invitation.fork);
        if takes_along && self.keeps_runs && !storage.is_moving(cluster, common) {
            return self.effects.push_back(LifecycleEffect::PrepareMove(cluster, common));
        }
        let join = vec![invitation.gossip_addr];
        let reason = format!("cluster {cluster} has replaced the cluster of this agent");
        let output = if agent.is_settled() || (fits || takes_along) && self.keeps_runs {
            self.stage = Stage::Over;
            match fits || takes_along {
                true => Output::Rehome { cluster, join },
                false => Output::Reincarnate { reason, cluster, join },
            }
        } else {
            Output::Event(Event::Refused(format!("{reason}, which moves when its runs have ended")))
        };
        self.effects.push_back(LifecycleEffect::Output(output));
    }

    fn kill_all(&mut self, agent: &Agent, reason: &str) {
        let kill = |execution| Output::Kill { execution, reason: reason.to_owned() };
        self.effects.extend(agent.running().map(kill).map(LifecycleEffect::Output));
    }

    /// Returns when [`Lifecycle::run`] has to be called.
    pub(super) fn poll_timeout(&self, now: Mono) -> Option<Mono> {
        let Stage::Stopping(Stop { since, drain_until, killed, .. }) = self.stage else {
            return None;
        };
        // A time that has passed is no deadline. What the node waits for then arrives as an input.
        let drained = Some(drain_until).filter(|_| !killed);
        let others = [since + OTHERS_MAX, since + RESULTS_MAX].into_iter().find(|&at| at > now);
        drained.into_iter().chain(others).min()
    }

    /// Ends the running executions when the time is over. Returns what is left to wait for if none
    /// runs any more: [`Lifecycle::end_if_idle`] has to be called then.
    pub(super) fn run(&mut self, now: Mono, agent: &Agent, storage: &Storage) -> Option<Ending> {
        let Stage::Stopping(stop) = &mut self.stage else { return None };
        if stop.takes_orders {
            if now < stop.drain_until.min(stop.since + OTHERS_MAX) {
                return None;
            }
            stop.takes_orders = false;
            self.effects.push_back(LifecycleEffect::RefuseOrders);
        }
        let is_late = now >= stop.drain_until && !stop.killed;
        stop.killed |= is_late;
        let Stop { since, killed, is_closed, .. } = *stop;
        if is_late && !agent.is_detached() {
            self.effects.extend((!agent.is_settled()).then_some(LifecycleEffect::StartNothing));
            self.kill_all(agent, NODE_STOPPED);
        }
        // What waits for room on a full disk was acknowledged to nobody. Stopping without writing
        // it is like a crash, which loses nothing that was promised.
        let is_hopeless = storage.full().is_some()
            && now >= since + OTHERS_MAX
            && (killed || agent.is_detached() || agent.running().next().is_none());
        if !agent.can_stop() && !is_hopeless {
            return None;
        }
        if !is_closed {
            self.close(now);
        }
        Some(if is_hopeless { Ending::Hopeless } else { Ending::Regular })
    }

    /// Rejects clients, because no execution runs any more, and hands over leadership if this node
    /// still has it.
    fn close(&mut self, now: Mono) {
        let Stage::Stopping(stop) = &mut self.stage else { return };
        stop.is_closed = true;
        let is_late = stop.since < now;
        stop.since = now;
        if stop.has_left {
            self.effects.push_back(LifecycleEffect::LeaveGossip);
        }
        self.effects.push_back(LifecycleEffect::RefuseAll);
        if is_late {
            self.effects.push_back(LifecycleEffect::HandOver);
        }
    }

    /// Ends the node if its disk is idle and it waits for no other node. `leads` says whether it
    /// leads other servers.
    pub(super) fn end_if_idle(
        &mut self,
        now: Mono,
        ending: Ending,
        leads: bool,
        agent: &Agent,
        storage: &Storage,
    ) {
        let Stage::Stopping(Stop { since, has_left, .. }) = self.stage else { return };
        let has_results = has_left && agent.has_unreported();
        if (leads && now < since + OTHERS_MAX) || (has_results && now < since + RESULTS_MAX) {
            return;
        }
        if ending == Ending::Hopeless || (agent.can_stop() && storage.is_idle()) {
            self.stage = Stage::Over;
            self.effects.push_back(LifecycleEffect::Output(Output::Stopped));
        }
    }

    /// Returns the next effect. Call it until it returns `None`, after every other call.
    pub(super) fn poll_effect(&mut self) -> Option<LifecycleEffect> {
        self.effects.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use super::*;
    use crate::codec::record::Recovered;

    const ME: NodeId = NodeId(1);

    /// A node on which nothing runs.
    fn node() -> (Lifecycle, Agent, Storage) {
        let (storage, agent) = Storage::recover(&Recovered::default()).unwrap();
        (Lifecycle::new(), agent, storage)
    }

    fn voters(ids: &[u64]) -> Status {
        let voters: BTreeSet<NodeId> = ids.iter().copied().map(NodeId).collect();
        Status { voters: Arc::new(voters), ..Status::default() }
    }

    fn effects(life: &mut Lifecycle) -> Vec<String> {
        std::iter::from_fn(|| life.poll_effect()).map(|effect| format!("{effect:?}")).collect()
    }

    #[test]
    fn a_server_leaves_when_the_leader_has_removed_it() {
        let (mut life, agent, _) = node();
        let id = RequestId(7);
        assert!(life.on_leave(Mono::ZERO, id, (ME, true), &voters(&[1, 2]), &agent));
        life.await_removal(id);
        let read = Request::Read(crate::node::request::Consistency::Stale);
        assert_eq!(life.refusal(&read, true), Some(RequestError::Stopping));
        life.on_needed("it is needed".to_owned());
        assert!(life.is_running() && effects(&mut life)[0].contains("it is needed"));
        life.await_removal(id);
        life.on_removed(Mono::ZERO, &agent);
        let done = "Leave RefuseOrders Stop RefuseAll HandOver LeaveGossip RefuseAll";
        assert_eq!(effects(&mut life)[1..].join(" "), done);
        assert!(life.is_ending());
    }

    #[test]
    fn a_node_that_leaves_takes_orders_for_two_seconds_within_its_drain_timeout() {
        for (drain, until) in [(Duration::MAX, 2_000), (Duration::from_millis(500), 500)] {
            let (mut life, agent, storage) = node();
            life.set_leave_drain(drain);
            life.on_leave(Mono::ZERO, RequestId(7), (ME, false), &voters(&[]), &agent);
            let until = Mono::ZERO + Duration::from_millis(until);
            assert_eq!(life.poll_timeout(Mono::ZERO), Some(until));
            assert_eq!(life.run(until - Duration::from_millis(1), &agent, &storage), None);
            assert_eq!(effects(&mut life)[1..], ["Leave", "Stop", "RefuseAll", "HandOver"]);
            assert_eq!(life.run(until, &agent, &storage), Some(Ending::Regular));
            assert_eq!(effects(&mut life)[..2], ["RefuseOrders", "LeaveGossip"]);
        }
    }

    #[test]
    fn neither_a_leave_nor_its_timeout_revives_a_node_that_has_ended() {
        let (mut life, _, _) = node();
        life.end();
        life.await_removal(RequestId(7));
        assert!(life.is_over());
        life.stay();
        assert!(life.is_over());
    }

    #[test]
    fn a_server_alone_leaves_at_once() {
        for (ids, may_vote) in [(&[1][..], true), (&[], false)] {
            let (mut life, agent, _) = node();
            assert!(!life.on_leave(Mono::ZERO, RequestId(7), (ME, may_vote), &voters(ids), &agent));
            assert!(effects(&mut life)[0].contains("Left"), "{ids:?}");
        }
    }

    #[test]
    fn a_server_that_knows_of_no_vote_of_its_own_asks_the_leader() {
        for ids in [&[2, 3][..], &[]] {
            let (mut life, agent, _) = node();
            assert!(life.on_leave(Mono::ZERO, RequestId(7), (ME, true), &voters(ids), &agent));
            assert!(effects(&mut life).is_empty(), "{ids:?}");
        }
    }

    #[test]
    fn a_leader_waits_for_its_successor_but_not_for_ever() {
        let (mut life, agent, storage) = node();
        life.stop(Mono::ZERO, Duration::MAX, &agent);
        effects(&mut life);
        assert_eq!(life.run(Mono::ZERO, &agent, &storage), Some(Ending::Regular));
        life.end_if_idle(Mono::ZERO, Ending::Regular, true, &agent, &storage);
        assert_eq!(
            (life.is_over(), life.poll_timeout(Mono::ZERO)),
            (false, Some(Mono::ZERO + OTHERS_MAX))
        );
        life.end_if_idle(Mono::ZERO + OTHERS_MAX, Ending::Regular, true, &agent, &storage);
        assert!(life.is_over());
        assert_eq!(effects(&mut life), ["Output(Stopped)"]);
    }
}
