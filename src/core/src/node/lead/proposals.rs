//! The leader's proposals that have no result yet, and the nodes that wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Fresh, Lead, LeadEffect, Look};
use crate::codec::encode;
use crate::consensus::ProposeError;
use crate::dispatch::message::Message as Dispatch;
use crate::history::audit_entry::Author;
use crate::id::{Boot, CommandId, ExecutionId, NodeId};
use crate::node::peers::message::{Message, Refusal};
use crate::node::request::{OPEN_MAX, RequestError};
use crate::state::command::{Command, Stamped};
use crate::state::command_result::Applied;
use crate::time::Wall;

/// This bit is set in the ids of the node's own proposals, and not in those of its clients' writes.
const OWN_PROPOSAL: u64 = 1 << 63;

/// All open proposals.
#[derive(Debug)]
pub(super) struct Proposals {
    me: NodeId,
    boot: Boot,
    last: u64,
    /// The node's own proposals, with their purposes.
    own: BTreeMap<CommandId, Own>,
    /// Total size of the results among them, in bytes of the execution history.
    bytes: u64,
    /// Writes that other servers forwarded, each with the server that waits for it.
    forwarded: BTreeMap<CommandId, NodeId>,
}

/// The purpose of a proposal that the node itself has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Own {
    Claim,
    /// Claims for the due runs of a job whose change is proposed after them.
    Overdue,
    /// `bytes` is the size of the execution in the history, as
    /// [`weight_of`](crate::node::storage::weight_of) estimates it.
    Report {
        execution: ExecutionId,
        ack: Option<NodeId>,
        bytes: u64,
    },
    Survivor(ExecutionId),
    Admit(NodeId),
    Settle,
    Raise,
    ZoneRules,
    SetClock {
        from: Wall,
        to: Wall,
    },
    Place,
    Mark,
    EndPauses,
    Pass,
    Notifications,
    Nodes,
}

impl Own {
    /// Returns how much the proposal will add to the history.
    fn bytes(self) -> u64 {
        match self {
            Self::Report { bytes, .. } => bytes,
            Self::Claim
            | Self::Overdue
            | Self::Survivor(_)
            | Self::Admit(_)
            | Self::Settle
            | Self::Raise
            | Self::ZoneRules
            | Self::SetClock { .. }
            | Self::Place
            | Self::Mark
            | Self::EndPauses
            | Self::Pass
            | Self::Nodes
            | Self::Notifications => 0,
        }
    }
}

impl Proposals {
    pub(super) fn new(me: NodeId, boot: Boot) -> Self {
        let (own, forwarded) = (BTreeMap::new(), BTreeMap::new());
        Self { me, boot, last: 0, own, bytes: 0, forwarded }
    }

    fn open(&mut self, own: Own) -> CommandId {
        self.last += 1;
        let id = CommandId { node: self.me, boot: self.boot, seq: OWN_PROPOSAL | self.last };
        debug_assert!(!self.own.contains_key(&id), "each proposal has an id of its own");
        self.bytes += own.bytes();
        self.own.insert(id, own);
        id
    }

    fn close(&mut self, id: CommandId) -> Option<Own> {
        let own = self.own.remove(&id)?;
        self.bytes -= own.bytes();
        debug_assert!(
            !self.own.is_empty() || self.bytes == 0,
            "only open proposals count as bytes"
        );
        Some(own)
    }

    /// Records that `from` waits for the result of a write.
    pub(super) fn on_forwarded(&mut self, id: CommandId, from: NodeId) {
        debug_assert_ne!(from, self.me, "local clients are answered without a message");
        // Bounded, because peers choose the ids. Beyond the limit the write is still proposed, but
        // gets no answer from here.
        if self.forwarded.len() < OPEN_MAX {
            self.forwarded.insert(id, from);
        }
    }

    /// Returns the server that waits for the result of a write, and forgets it.
    pub(super) fn take_forwarded(&mut self, id: CommandId) -> Option<NodeId> {
        self.forwarded.remove(&id)
    }
}

impl Lead {
    /// Returns the total size of the results that this node has proposed and that are not applied
    /// yet, in bytes of the execution history.
    pub(in crate::node) fn proposed_bytes(&self) -> u64 {
        self.proposals.bytes
    }

    /// Proposes a command of the node itself.
    pub(super) fn propose_own(&mut self, stamp: Wall, command: Command, own: Own) {
        self.propose_own_by(stamp, command, own, None);
    }

    /// Proposes a command of the node itself. With an author, the audit log records it.
    pub(super) fn propose_own_by(
        &mut self,
        stamp: Wall,
        command: Command,
        own: Own,
        by: Option<Arc<Author>>,
    ) {
        debug_assert!(
            !matches!(command, Command::Finished { .. }) || matches!(own, Own::Report { .. }),
            "each proposed result counts toward the room in the history"
        );
        let id = self.proposals.open(own);
        // The entry carries no id. The state uses ids to carry out the repeated write of a client
        // only once, and the leader derives its own commands anew instead of repeating them.
        let payload = encode(&Stamped { stamp, id: None, command, by });
        self.effects.push_back(LeadEffect::Propose { id, payload });
    }

    /// Handles the result of the write `id`, which was applied. Returns it if no other server waits
    /// for it.
    pub(in crate::node) fn on_applied(
        &mut self,
        id: CommandId,
        applied: Applied,
    ) -> Option<Applied> {
        self.on_settled(id);
        let Some(to) = self.proposals.take_forwarded(id) else { return Some(applied) };
        self.send(to, Message::Forwarded { id, result: Ok(Box::new(applied)) });
        None
    }

    /// Handles Raft's result for a proposal: `Ok` if it is committed and applied. Returns false for
    /// the failed write of a local client, which the caller has to answer.
    pub(in crate::node) fn on_proposed(
        &mut self,
        id: CommandId,
        result: Result<(), ProposeError>,
    ) -> bool {
        if let Some(own) = self.proposals.close(id) {
            self.on_own_proposed(own, result.is_ok());
            return true;
        }
        // A successful write is answered in `on_applied`, which has the command's result.
        let Err(error) = result else { return true };
        self.on_settled(id);
        let Some(to) = self.proposals.take_forwarded(id) else { return false };
        let result = Err(match error {
            ProposeError::NotLeader { .. } | ProposeError::LeaseExpired => Refusal::NotLeader,
            ProposeError::Busy => Refusal::Failed(RequestError::Busy(OPEN_MAX)),
            ProposeError::LogFull => Refusal::Failed(RequestError::LogFull),
            ProposeError::Unknown => Refusal::Failed(RequestError::Unknown),
        });
        self.send(to, Message::Forwarded { id, result });
        true
    }

    fn on_settled(&mut self, id: CommandId) {
        if let Some(leading) = &mut self.leading {
            leading.pending.on_settled(id);
        }
    }

    fn on_own_proposed(&mut self, own: Own, is_taken: bool) {
        // Before the check for leadership: the result is committed, so the acknowledgement is right
        // even if this node has been deposed since.
        if let Own::Report { execution, ack: Some(to), .. } = own
            && is_taken
        {
            let message = Dispatch::Ack(execution);
            self.effects.push_back(LeadEffect::Dispatch { to, message });
        }
        let Some(leading) = &mut self.leading else { return };
        leading.is_refused |= !is_taken;
        // Entries about runs change no nodes, so the check of all nodes can be left out. There may
        // be thousands.
        let is_of_runs =
            matches!(own, Own::Claim | Own::Report { .. } | Own::Place | Own::Mark | Own::Pass);
        leading.look = if is_of_runs { leading.look.max(Look::Jobs) } else { Look::Everything };
        // Also after a failure, or the leader would wait for this proposal for the rest of its
        // term. It derives from the state what is still to do.
        match (own, &mut leading.stage) {
            (Own::Claim, Fresh::Yes(leader)) => leader.on_claimed(),
            (Own::Report { execution, .. }, Fresh::Yes(leader)) => leader.on_reported(execution),
            (Own::Survivor(id), Fresh::Yes(leader)) => leader.on_survivor_noted(id),
            (Own::Place, Fresh::Yes(leader)) => leader.on_placed(),
            (Own::Mark, Fresh::Yes(leader)) => leader.on_marked(),
            (Own::EndPauses, Fresh::Yes(leader)) => leader.on_pauses_ended(),
            (Own::Pass, Fresh::Yes(leader)) => leader.on_passed(),
            (Own::Admit(node), _) => leading.introduced.on_admitted(node),
            (Own::Nodes, _) => leading.node_news.on_settled(),
            (Own::Settle, _) => leading.introduced.on_settled(is_taken),
            (Own::Raise, _) => leading.introduced.on_raised(is_taken),
            (Own::ZoneRules, _) => leading.introduced.offers_zone_rules = is_taken,
            (Own::SetClock { from, to }, _) => self.on_clock_set(is_taken.then_some((from, to))),
            (Own::Overdue | Own::Notifications, _)
            | (
                Own::Claim
                | Own::Report { .. }
                | Own::Survivor(_)
                | Own::Place
                | Own::Mark
                | Own::EndPauses
                | Own::Pass,
                Fresh::Asking | Fresh::At(_),
            ) => {}
        }
    }
}
