//! Transfer of leadership: to the best other server when this one stops, to one with room on its
//! disk or with a right clock, and to the one that a client names.

use std::time::Duration;

use cronclave_consensus::leader::transfer::{
    can_elect, named_voter, successor, successor_for_full_disk,
};

use super::clock::OFF_MAX;
use super::{Context, Lead, LeadEffect};
use crate::id::{NodeId, NodeName};
use crate::node::ailment::Ailment;
use crate::node::io::Event;
use crate::node::peers::message::{Message, Refusal};
use crate::node::request::RequestError;
use crate::time::Mono;

/// Pause before a leader whose clock is off tries again to hand over leadership.
const CLOCK_OFF_EVERY: Duration = Duration::from_secs(2);

/// How long a leader's clock has to be off before it hands over leadership. If all clocks are set
/// at once, the leader learns the new time of the others a moment later.
const CLOCK_OFF_FOR: Duration = Duration::from_secs(1);

/// What a leader does about its own wrong clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockOff {
    /// Since when the clock has been off.
    since: Option<Mono>,
    /// When it is reported next, and leadership is handed over again.
    again_at: Option<Mono>,
}

impl Lead {
    fn transfer(&mut self, to: NodeId) {
        self.effects.push_back(LeadEffect::Transfer(to));
    }

    /// Hands over leadership to the best other voter, if this node is the leader.
    pub(in crate::node) fn hand_over(&mut self, context: &Context<'_>) {
        if self.is_elected()
            && let Some(to) = successor(context)
        {
            self.transfer(to);
        }
    }

    /// Handles the request of a client of `from`, which may be this node, for another leader.
    pub(in crate::node) fn on_hand_over(
        &mut self,
        context: &Context<'_>,
        from: NodeId,
        id: u64,
        to: Option<&str>,
    ) {
        let result = match self.leads(context) {
            true => self.pass_leadership(context, to).map_err(Refusal::Failed),
            false => Err(Refusal::NotLeader),
        };
        self.send(from, Message::HandsOver { id, result });
    }

    /// Starts the transfer of leadership. If the chosen server is already the leader, nothing
    /// changes.
    fn pass_leadership(
        &mut self,
        context: &Context<'_>,
        to: Option<&str>,
    ) -> Result<NodeName, RequestError> {
        let stays = |text: &str| RequestError::NotHandedOver(text.to_owned());
        let heir = match to {
            None => {
                successor(context).ok_or_else(|| stays("no other voter answers and is healthy"))?
            }
            Some(text) => named_voter(context, text)
                .ok_or_else(|| RequestError::ServerNotFound(text.to_owned()))?,
        };
        if heir != self.me {
            context.replica.check_transfer(heir).map_err(|error| stays(&error.to_string()))?;
            if let Some(ailment) = context.peers.ailment_of(heir) {
                return Err(stays(&format!("the other server {ailment}")));
            }
            if !can_elect(context) {
                return Err(stays("too few voters answer and have a working disk to elect it"));
            }
            self.transfer(heir);
        }
        Ok(context.peers.name_of(heir))
    }

    /// If the leader's clock differs from the cluster's, the leader starts no runs and hands over
    /// to a voter with a right clock. Returns whether there is one. If not, the leader continues:
    /// the cluster's clock does not depend on its own.
    pub(super) fn hand_over_if_clock_is_off(&mut self, context: &Context<'_>) -> bool {
        let now = context.now;
        let Some(ahead) = self.clock.ahead(now) else { return false };
        let Some(leading) = &mut self.leading else { return false };
        let clock_off = &mut leading.clock_off;
        if u128::from(ahead.unsigned_abs()) <= OFF_MAX.as_micros() {
            clock_off.since = None;
            return false;
        }
        if now.mono < *clock_off.since.get_or_insert(now.mono) + CLOCK_OFF_FOR {
            return false;
        }
        let mut voters: Vec<NodeId> = context.raft().voters.iter().copied().collect();
        voters.retain(|id| context.peers.ailment_of(*id).is_none());
        let better = self.clock.nearest(self.me, &voters).filter(|_| can_elect(context));
        if clock_off.again_at.is_none_or(|at| now.mono >= at) {
            clock_off.again_at = Some(now.mono + CLOCK_OFF_EVERY);
            self.event(Event::ClockOff { ms: ahead / 1_000 });
            if let Some(to) = better {
                self.transfer(to);
            }
        }
        better.is_some()
    }

    /// Returns whether this node is the leader with a full disk, and another voter can take over.
    pub(in crate::node) fn is_to_be_replaced(&self, context: &Context<'_>) -> bool {
        context.storage.full().is_some() && successor_for_full_disk(context).is_some()
    }

    /// Hands over leadership to a healthy voter if the history or the snapshots of this one fail.
    /// Without such a voter it continues, since its log works.
    pub(super) fn hand_over_bad_storage(&mut self, context: &Context<'_>) {
        let ailment = context.peers.reported_ailment(self.me).filter(|it| it.is_beside_log());
        let is_replaceable = |ailment| match ailment == Ailment::NoRoom {
            // The log may be full too at its next write, which would be this server's vote.
            true => successor_for_full_disk(context).is_some(),
            false => can_elect(context),
        };
        if ailment.is_some_and(is_replaceable) {
            self.hand_over(context);
        }
    }

    /// Hands over leadership to a voter with room, if the voters with room can elect it.
    pub(super) fn hand_over_full_disk(&mut self, context: &Context<'_>) {
        self.effects.extend(successor_for_full_disk(context).map(LeadEffect::Transfer));
    }
}
