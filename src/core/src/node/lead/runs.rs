//! The runs of the cluster, as their leader handles them: it passes the state and the nodes to
//! [`dispatch`](crate::dispatch::leader), proposes what this returns, and records the reports of
//! the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_scheduler::state::node_table::KnownNodes;

use super::proposals::Own;
use super::{Context, Fresh, Lead, LeadEffect, Leading, Look};
use crate::dispatch::leader::NodeView;
use crate::dispatch::message::{Message as Dispatch, Progress, Report};
use crate::history::query::Page;
use crate::id::{ExecutionId, NodeId, RequestId, SessionId};
use crate::jobs::execution::Outcome;
use crate::jobs::teams::Teams;
use crate::node::ailment::Ailment;
use crate::node::io::{Event, Output};
use crate::node::peers::Peers;
use crate::node::peers::message::Hello;
use crate::node::storage::weight_of;
use crate::state::State;
use crate::state::command::{Command, Placement};
use crate::state::delivery::DeliveryResult;
use crate::state::level::Level;
use crate::time::{Now, Wall};

/// A cached list of the nodes that can run jobs. It is valid while the version of the peers, the
/// teams and the known nodes are those that are stored with it.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    list: Option<(u64, Teams, KnownNodes, Arc<[NodeView]>)>,
    /// Those among them that do not have this node's key yet.
    without_key: Arc<BTreeSet<NodeId>>,
}

impl Nodes {
    /// Returns the known nodes in the leader's region, including the leader itself.
    pub(super) fn of(&mut self, context: &Context<'_>) -> Arc<[NodeView]> {
        let (version, teams) = (context.peers.version(), context.state.teams());
        let known = context.state.all_known_nodes();
        if let Some((of, for_teams, for_known, nodes)) = &self.list
            && (*of, for_teams) == (version, teams)
            && for_known.is_same(known)
        {
            return Arc::clone(nodes);
        }
        let nodes: Arc<[NodeView]> = list(context.peers, context.state).into();
        self.list = Some((version, teams.clone(), known.clone(), Arc::clone(&nodes)));
        self.without_key = Arc::new(context.peers.nodes_without_key());
        nodes
    }
}

fn list(peers: &Peers, state: &State) -> Vec<NodeView> {
    let (me, teams) = (peers.me(), state.teams());
    let same_region = |tags: &BTreeMap<String, String>| tags.get("region") == me.tags.get("region");
    let view = |hello: &Hello, team: Option<&str>, session: Option<SessionId>| NodeView {
        audience: hello.audience(teams, team),
        limits: state.limits_of(&hello.name, hello.id),
        id: hello.id,
        name: hello.name.clone(),
        tags: hello.tags.clone(),
        disk_full: peers.reported_ailment(hello.id).is_some_and(Ailment::blocks_writes),
        stopping: hello.stopping,
        level: hello.level,
        session,
    };
    // A node has no session to itself. No real session has this number.
    let own = view(me, None, Some(SessionId(u64::MAX)));
    let others = peers.all().map(|(_, peer)| peer);
    let others = others.filter(|peer| peer.hello.cluster == me.cluster);
    let others = others.filter(|peer| same_region(&peer.hello.tags));
    // A node whose disk hangs can neither start an execution nor report a result. It counts as
    // unreachable, so that executions which no longer run there become lost, and do not block their
    // jobs.
    let others = others.map(|peer| {
        let is_stalled = peers.reported_ailment(peer.hello.id) == Some(Ailment::DiskStalled);
        view(&peer.hello, peer.team.as_deref(), if is_stalled { None } else { peer.session })
    });
    let mut nodes: Vec<NodeView> = std::iter::once(own).chain(others).collect();
    nodes.sort_by_key(|node| node.id);
    nodes
}

impl Lead {
    /// Proposes the delivery results of notifications. A result waits while its rule is being
    /// deleted: after the deletion in the log, it could count for a new rule of the same name.
    fn propose_delivery_results(&mut self, context: &Context<'_>, wall: Wall) {
        let Some(Leading { stage: Fresh::Yes(leader), pending, delivery_results, .. }) =
            &mut self.leading
        else {
            return;
        };
        let results = delivery_results.extract_if(.., |result| !pending.deletes_rule(&result.rule));
        let commands: Vec<Command> =
            results.filter_map(|result| leader.on_delivery(context.state, result)).collect();
        for command in commands {
            self.propose_own(wall, command, Own::Notifications);
        }
    }

    /// Tells the leader which nodes are connected, also while it starts no runs.
    pub(super) fn end_silences(&mut self, context: &Context<'_>) {
        if let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading {
            leader.end_silences(&self.nodes.of(context));
        }
    }

    /// Claims the runs that are due, assigns the open ones to nodes, and sends orders and
    /// notifications. `wall` is the cluster's clock.
    pub(super) fn dispatch(&mut self, context: &Context<'_>, wall: Wall) {
        debug_assert!(context.storage.full().is_none(), "a leader with a full disk starts nothing");
        debug_assert!(!context.storage.history().is_behind(), "new runs wait for the history");
        self.propose_delivery_results(context, wall);
        let state = context.state;
        let nodes = self.nodes.of(context);
        let Some(Leading { stage: Fresh::Yes(leader), wake, dispatch_at, pending, .. }) =
            &mut self.leading
        else {
            return;
        };
        let now = Now { mono: context.now.mono + self.skipped, wall };
        leader.set_nodes_without_key(Arc::clone(&self.nodes.without_key));
        leader.set_claim_time(context.storage.claim_time());
        let mut step = leader.step(now, state, &nodes);
        let queries = leader.take_queries().into_iter();
        self.effects.extend(queries.map(|(id, query)| LeadEffect::ReadHistory(id, query)));
        let end_pauses = leader.end_pauses(now, state, &mut step);
        let pass = leader.continue_pass(now, state, &step);
        if !step.placements.is_empty() {
            // If a change of the job is proposed but not applied, it precedes this entry in the
            // log. The placement would then apply to the new definition, with nodes chosen for the
            // old one.
            let row_of = |placement: &Placement| state.cancellable(placement.execution);
            step.placements.retain(|placement| {
                row_of(placement).is_some_and(|execution| !pending.is_changing(&execution.job))
            });
            if step.placements.is_empty() {
                // Nothing is proposed, so no answer of the log would unblock the next batch.
                leader.on_placed();
            }
        }
        *dispatch_at = step.wake.map(|at| at - self.skipped);
        if let Some(at) = *dispatch_at {
            *wake = Some(wake.map_or(at, |wake| wake.min(at)));
        }
        if !step.claims.is_empty() {
            self.propose_own(wall, Command::Claim(step.claims), Own::Claim);
        }
        for (execution, result) in step.lost {
            let own = Own::Report { execution, ack: None, bytes: weight_of(&result) };
            self.propose_own(wall, Command::Finished { execution, result }, own);
        }
        if !step.placements.is_empty() {
            self.propose_own(wall, Command::Place(step.placements), Own::Place);
        }
        if !step.marks.is_empty() {
            self.propose_own(wall, Command::Mark(step.marks), Own::Mark);
        }
        if let Some(command) = end_pauses {
            self.propose_own(wall, command, Own::EndPauses);
        }
        if let Some(command) = pass {
            self.propose_own(wall, command, Own::Pass);
        }
        // These are for executions in the applied state. A claim that is proposed above may never
        // be committed, so its order follows in a later step.
        for (to, order) in step.orders {
            self.send_dispatch(to, Dispatch::Order(order));
        }
        for (to, message) in step.messages {
            self.send_dispatch(to, message);
        }
        let term = context.raft().term;
        for (to, execution, reason) in step.cancels {
            self.send_dispatch(to, Dispatch::Cancel { term, execution, reason });
        }
        step.tellings.iter().for_each(|message| self.unanswered.on_sent(now.mono, message));
        let tellings = step.tellings.into_iter().map(|outgoing| Output::Tell(Box::new(outgoing)));
        self.effects.extend(tellings.map(LeadEffect::Output));
    }

    /// Returns whether a read of the execution history is the leader's own.
    pub(in crate::node) fn is_reading(&self, id: RequestId) -> bool {
        matches!(&self.leading, Some(Leading { stage: Fresh::Yes(it), .. }) if it.is_reading(id))
    }

    /// Takes the answer to a read of the execution history.
    pub(in crate::node) fn on_history_read(&mut self, id: RequestId, page: Result<Page, String>) {
        if let Some(Leading { stage: Fresh::Yes(leader), look, .. }) = &mut self.leading {
            leader.on_history_read(id, page);
            *look = Look::Jobs.max(*look);
        }
    }

    fn send_dispatch(&mut self, to: NodeId, message: Dispatch) {
        self.effects.push_back(LeadEffect::Dispatch { to, message });
    }

    /// Handles the delivery result of a notification. It goes into the log as soon as the leader
    /// can write, because later leaders learn it only from there.
    pub(in crate::node) fn on_delivery(&mut self, result: DeliveryResult) {
        if let Some(result) = self.unanswered.on_result(result)
            && let Some(leading) = &mut self.leading
        {
            leading.delivery_results.push(result);
            leading.look = leading.look.max(Look::Jobs);
        }
    }

    /// Handles the report of a node, which may be this one, on an execution. The node keeps a
    /// result until it is committed, and sends it again if it is dropped here.
    pub(in crate::node) fn on_report(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        report: Report,
    ) {
        if let Some(report) = self.take_lease_request(context, from, report) {
            self.record_report(context, from, report);
        }
    }

    /// Asks again for the answers that this leader has dropped while it could not record them.
    pub(in crate::node) fn ask_again(&mut self) {
        if let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading {
            leader.ask_again();
        }
        self.look_again();
    }

    fn record_report(&mut self, context: &Context<'_>, from: NodeId, report: Report) {
        // A leader with a full disk cannot record the report. One whose state is not up to date
        // cannot judge it: an entry that is not applied yet may have moved the execution to the
        // sender.
        if context.storage.full().is_some() || !self.is_fresh() {
            return;
        }
        let execution = report.execution;
        // Without this check, any node could end the executions of others, or forge their results.
        if context.state.node_of(execution).is_some_and(|node| node != from) {
            let name = context.peers.name_of(from);
            let reason = format!("it reported on an execution of another node: {name}");
            return self.event(Event::Rejected { peer: Some(from), reason });
        }
        let Some(wall) = self.cluster_now(context) else { return };
        let (has_ended, bytes) = match &report.progress {
            Progress::Finished(result) => (true, weight_of(result)),
            Progress::Started(_) => (false, 0),
            Progress::Unstarted => return self.on_unstarted(context, from, execution),
            Progress::Survives(what) => return self.on_survivor(context, wall, execution, what),
            Progress::NeedsLease(_) | Progress::Leased { .. } => return,
        };
        // If the claim is applied and no result is awaited, the end is already recorded, and only
        // the acknowledgement was lost. A claim beyond the applied state proves nothing: a newer
        // leader may have made it, and the node would forget a result that nobody has recorded.
        let is_claimed = Some(execution.claim) <= context.state.applied();
        if has_ended && is_claimed && !context.state.awaits_end(execution) {
            return self.send_dispatch(from, Dispatch::Ack(execution));
        }
        // The node keeps an unacknowledged result, so the leader need not hold it in memory.
        if has_ended && !self.has_room(context, bytes) {
            return;
        }
        let live = context.state.live_execution(execution);
        let mut cancelled = context.state.cancel_of_lost(execution);
        // A node with a stalled disk counts as unreachable, but its processes may still run. These
        // reports keep them from being given up as lost.
        if !has_ended
            && context.state.awaits_end(execution)
            && context.peers.reported_ailment(from) == Some(Ailment::DiskStalled)
            && let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading
        {
            leader.on_heard(context.now.mono + self.skipped, execution);
            cancelled = cancelled.or(live.and_then(|it| it.course.cancelled.as_ref()));
        }
        // `dispatch` sends no cancel for a lost execution or to an unreachable node. So the cancel
        // answers each report that the process still runs.
        if let Some(reason) = cancelled.filter(|_| !has_ended)
            && context.peers.get(from).is_none_or(|peer| peer.hello.level >= Level::RULES)
        {
            let (term, reason) = (context.raft().term, reason.clone());
            self.send_dispatch(from, Dispatch::Cancel { term, execution, reason });
        }
        // Nodes repeat all starts every few seconds, which must not add log entries.
        if !has_ended && live.is_some_and(|execution| execution.outcome == Outcome::Running) {
            if let Some(Leading { stage: Fresh::Yes(leader), look, .. }) = &mut self.leading {
                leader.on_running(execution);
                // Its cancel may have waited for this answer.
                if live.is_some_and(|it| it.course.cancelled.is_some()) {
                    *look = Look::Jobs.max(*look);
                }
            }
            return;
        }
        let nodes = self.nodes.of(context);
        let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading else { return };
        let avoided = leader.watch_start(context.state, &report, &nodes);
        let command = leader.on_report(report);
        // First, so that the retry of this execution does not go to the same node.
        if let Some(news) = avoided.filter(|_| context.state.level() >= Level::FLEET) {
            self.propose_news(wall, news);
        }
        if let Some(command) = command {
            debug_assert_eq!(
                has_ended,
                matches!(command, Command::Finished { .. }),
                "only the entry with the result may acknowledge it"
            );
            // The node forgets an acknowledged result, so the acknowledgement has to wait until the
            // entry is committed.
            let ack = has_ended.then_some(from);
            self.propose_own(wall, command, Own::Report { execution, ack, bytes });
        }
    }

    /// A node has failed to end `what` of an execution.
    fn on_survivor(&mut self, context: &Context<'_>, wall: Wall, id: ExecutionId, what: &str) {
        if let Some(Leading { stage: Fresh::Yes(leader), .. }) = &mut self.leading
            && let Some(command) = leader.on_survivor(context.state, id, what)
        {
            self.propose_own(wall, command, Own::Survivor(id));
        }
    }

    /// A node has answered that an execution is not in its journal.
    fn on_unstarted(&mut self, context: &Context<'_>, from: NodeId, execution: ExecutionId) {
        let Some(Leading { stage: Fresh::Yes(leader), look, .. }) = &mut self.leading else {
            return;
        };
        *look = Look::Jobs.max(*look);
        if let Some(result) = leader.on_unstarted(context.state, execution) {
            self.on_report(
                context,
                from,
                Report { execution, progress: Progress::Finished(result) },
            );
        }
    }

    /// Returns whether the store of the execution history can take a result of this size. If not,
    /// the leader waits until the store has caught up.
    fn has_room(&mut self, context: &Context<'_>, bytes: u64) -> bool {
        let history = context.storage.history();
        if !history.fits(self.proposed_bytes() + bytes) {
            self.effects.push_back(LeadEffect::HistoryIsBehind);
            return false;
        }
        !history.is_behind()
    }
}
