//! The part of a turn that passes each message of a peer, or of this node, to the part it is for.

use crate::consensus;
use crate::dispatch::message::{Message as Dispatch, Progress, Report};
use crate::id::NodeId;
use crate::node::Node;
use crate::node::peers::message::Message;
use crate::state::level::Level;

impl Node {
    pub(super) fn on_message(&mut self, from: NodeId, message: Message) {
        let now = self.now.mono;
        let is_from_leader = self.peers.leader() == Some(from);
        match message {
            // `peers` has handled these already, because they concern the session.
            Message::Hello(_)
            | Message::Refused(_)
            | Message::Invite(_)
            | Message::SetBack { .. }
            | Message::Outlived { .. } => {}
            Message::Footing(position) => self.peers.on_durable_position(from, position),
            Message::Raft(message) => self.on_raft(from, message),
            Message::Formation(message) => self.peers.on_formation(now, from, message),
            Message::Dispatch(message) => self.on_dispatch(from, message),
            Message::Leads { term, leader, watch } => {
                self.peers.on_leads(now, from, term, leader, watch, &self.replica);
            }
            Message::Forward { id, write, by } => {
                self.ask_lead(|lead, context| lead.on_forward(context, from, id, &write, by));
            }
            Message::Forwarded { id, result } => self.clients.on_forwarded(now, id, result),
            Message::ReadIndex { id } => {
                self.ask_lead(|lead, context| lead.on_read_index(context, from, id));
            }
            Message::ReadIndexIs { id, index } => self.clients.on_read_index_is(now, id, index),
            Message::Leave => self.ask_lead(|lead, context| lead.on_leave_wish(context, from)),
            // This is also accepted without a known leader: the heartbeats to a removed server may
            // end before its removal is committed.
            Message::Removed if is_from_leader || self.peers.leader().is_none() => {
                self.lifecycle.on_removed(now, &self.agent)
            }
            Message::Needed(reason) if is_from_leader => self.lifecycle.on_needed(reason),
            // Likewise. A server that has hung during its removal wakes up without a leader.
            Message::Retire if is_from_leader || self.may_lead(from) => {
                self.lifecycle.on_retire(now, &self.agent);
            }
            // Only the leader decides about membership, so other senders are ignored.
            Message::Removed | Message::Needed(_) | Message::Retire => {}
            Message::Dismiss { id, member, is_forced } => {
                self.ask_lead(|lead, context| {
                    lead.on_dismiss(context, from, id, &member, is_forced)
                });
            }
            Message::Dismissed { id, result } => self.clients.on_dismissed(now, id, result),
            Message::AskOutput { id, question } => self.clients.on_ask_output(from, id, question),
            Message::OutputIs { id, answer } => self.clients.on_output_is(from, id, answer),
            Message::HandOver { id, to } => {
                self.ask_lead(|lead, context| lead.on_hand_over(context, from, id, to.as_deref()));
            }
            Message::HandsOver { id, result } => self.clients.on_hands_over(now, id, result),
            Message::Repair(message) => {
                self.repair.on_message(now, from, message, &self.peers, &self.replica)
            }
            Message::Servers(servers) => self.peers.on_servers(from, servers),
            Message::Standing(log_state) => {
                self.peers.on_log_state(from, log_state.clone());
                self.replica.with(|engine| engine.on_standing(from, log_state));
            }
        }
    }

    /// Returns whether no leader is known, and `id` is a voter.
    fn may_lead(&self, id: NodeId) -> bool {
        self.peers.leader().is_none() && self.replica.raft().voters.contains(&id)
    }

    /// Handles a Raft message, if the sender belongs to the same cluster.
    pub(super) fn on_raft(&mut self, from: NodeId, message: consensus::Message) {
        if self.peers.me().cluster.is_none() {
            return self.replica.keep_if_announcement(from, message);
        }
        // More entries would add to the history changes that already wait for the disk. The
        // leader's next probe finds that they are missing. Heartbeats still pass, so that this
        // causes no election.
        let has_entries =
            matches!(&message, consensus::Message::Append { entries, .. } if !entries.is_empty());
        if has_entries && self.storage.history().is_full() {
            return;
        }
        let now = self.now.mono;
        if self.peers.is_in_our_cluster(from)
            && self.peers.successor().is_none()
            && self.peers.heeds(now, from, &message, &self.replica)
        {
            self.replica.with(|engine| engine.on_message(now, from, message));
        }
    }

    /// Sends a report to the leader. Without one it can be dropped, because the agent repeats all
    /// reports when one is known.
    pub(super) fn send_report(&mut self, report: Report) {
        let Some(leader) = self.peers.leader_for_reports() else { return };
        // An older version cannot read it, and would end the session.
        let is_new = matches!(report.progress, Progress::Survives(_));
        if !is_new || self.peers.hello_of(leader).is_some_and(|it| it.level >= Level::SURVIVORS) {
            self.send_dispatch(leader, Dispatch::Report(report));
        }
    }

    pub(super) fn on_dispatch(&mut self, from: NodeId, message: Dispatch) {
        match message {
            // The execution would fail, because this node cannot decrypt its secrets yet. It is
            // fetching the key, and the leader repeats the order once it has.
            Dispatch::Order(order)
                if !order.spec.secrets.is_empty() && !self.peers.has_key_of(from) => {}
            Dispatch::Order(order) => self.agent.on_order(self.now.wall, order),
            Dispatch::Ack(execution) => self.agent.on_ack(execution),
            Dispatch::Report(report) => {
                self.ask_lead(|lead, context| lead.on_report(context, from, report));
            }
            Dispatch::Cancel { term, execution, reason } => {
                self.agent.on_cancel(term, execution, reason);
            }
            Dispatch::GiveUp { term, execution, reason } => {
                self.agent.on_give_up(term, execution, reason);
            }
            Dispatch::Inquire { term, execution } => self.agent.on_inquiry(term, execution),
            Dispatch::Renewal { execution, request } => self.agent.on_renewal(execution, request),
            Dispatch::Withdraw { term, execution, result } => {
                self.agent.on_withdrawal(self.now.wall, term, execution, result);
            }
        }
    }
}
