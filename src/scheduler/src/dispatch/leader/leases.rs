//! The leader's part of [leases](crate::dispatch::lease): which requests it grants, and when it may
//! give an execution up.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Leader;
use crate::dispatch::lease::{Grants, LeaseRequest, Pending};
use crate::dispatch::message::{Message, Progress, Report};
use crate::id::{ExecutionId, NodeId};
use crate::model::execution::Execution;
use crate::state::State;
use crate::time::Mono;

/// The reason of an execution that still runs after it was given up, as on a frozen machine.
const OUTLIVED: &str = "it still ran when its node came back, although its lease had expired";

/// A leader's grants.
#[derive(Debug)]
pub(super) struct Leases {
    pub(super) grants: Grants,
    /// The granted requests of nodes that wait for their orders.
    pub(super) unsent: BTreeMap<ExecutionId, LeaseRequest>,
    /// The time of the last step.
    now: Mono,
}

impl Leases {
    pub(super) fn new(now: Mono) -> Self {
        Self { grants: Grants::new(now), unsent: BTreeMap::new(), now }
    }

    /// Notes the time of a step.
    pub(super) fn set_now(&mut self, now: Mono) {
        self.now = now;
    }

    /// Returns whether the processes of an execution may still hold a lease.
    pub(super) fn may_be_held(&self, execution: &Execution) -> bool {
        let length = execution.course.lease.filter(|_| !execution.course.has_lease_ended);
        length.is_some_and(|it| self.now < self.grants.ended_at(execution.id, it, Mono::ZERO))
    }

    /// Forgets the executions that have ended.
    pub(super) fn tidy(&mut self, state: &State) {
        self.grants.retain(|id| state.live_execution(id).is_some());
        self.unsent.retain(|id, _| state.live_execution(*id).is_some());
    }
}

/// Returns whether a node may have a lease for an execution.
fn may_hold(state: &State, execution: ExecutionId, node: NodeId) -> bool {
    state.live_execution(execution).is_some_and(|it| {
        it.course.lease.is_some()
            && !it.course.has_lease_ended
            && it.node.as_ref().is_some_and(|it| it.id == node)
    })
}

#[doc(hidden)]
impl Leader {
    /// Takes the request for a lease from the report of a node. Returns the order to end the
    /// execution if it runs although its lease has ended.
    pub fn on_lease_request(
        &mut self,
        state: &State,
        node: NodeId,
        it: &Report,
    ) -> Option<Message> {
        let (request, needs_order, runs) = match it.progress {
            Progress::NeedsLease(request) => (request, true, false),
            Progress::Leased { started, request } => (request, false, started.is_some()),
            Progress::Started(_)
            | Progress::Finished(_)
            | Progress::Unstarted
            | Progress::Survives(_) => return None,
        };
        let (term, execution) = (self.term, it.execution);
        if may_hold(state, execution, node) {
            self.leases.grants.on_request(execution, Pending { node, request, needs_order });
            return None;
        }
        let is_own = state.node_of(execution) == Some(node);
        let has_ended = state.cancellable(execution).is_some_and(|it| it.course.has_lease_ended);
        let reason = OUTLIVED.to_owned();
        (runs && is_own && has_ended).then_some(Message::Cancel { term, execution, reason })
    }

    /// Returns whether a quorum has to confirm the leadership now, for [`Self::on_confirmed`].
    pub fn begin_confirmation(&mut self) -> bool {
        self.leases.grants.begin_confirmation()
    }

    /// Returns the renewals to send, each with its node. First grants follow in the next step.
    pub fn on_confirmed(&mut self, now: Mono, state: &State) -> Vec<(NodeId, Message)> {
        let is_open = |id, node| may_hold(state, id, node) && !self.reporting.contains(&(id, true));
        let mut renewals = Vec::new();
        for (execution, it) in self.leases.grants.on_confirmed(now, is_open) {
            if it.needs_order {
                self.leases.unsent.insert(execution, it.request);
                self.order_scan.look_at(execution);
            } else {
                renewals.push((it.node, Message::Renewal { execution, request: it.request }));
            }
        }
        renewals
    }

    /// No quorum has confirmed the leadership.
    pub fn on_unconfirmed(&mut self) {
        self.leases.grants.on_unconfirmed();
    }

    /// A simulation has skipped this time, in which the nodes that answer would have kept asking.
    pub fn skip_renewals(&mut self, by: Duration) {
        self.leases.grants.skip(by, |node| !self.silent_since.contains_key(&node));
    }
}
