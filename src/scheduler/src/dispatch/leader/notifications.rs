//! Sends notifications about runs when they are due: see [`notice`](crate::model::notifications).
//!
//! Every attempt begins here, also those after a failure. A rule has at most two at a time: one for
//! its queue, and one for a recipient that the mail server has deferred.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Leader, Step, wake_at};
use crate::model::notifications::{Notice, Notify};
use crate::state::State;
use crate::state::command::Command;
use crate::state::delivery::{DeliveryResult, NoticeId, SentMessage};
use crate::state::level::Level;
use crate::state::notification_queue::{NotificationQueue, Trouble, notices_max};
use crate::time::{Mono, Now, Wall};

/// A message without a delivery result after this time is sent again.
const PATIENCE: Duration = Duration::from_secs(90);

/// A notification to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingMessage {
    /// Name of the notification rule.
    pub name: String,
    /// The rule.
    pub rule: Arc<Notify>,
    /// The notices in the message, oldest first.
    pub notices: Vec<Arc<Notice>>,
    /// Number of the first notice of the rule that is not in the message; 0 with a `recipient`.
    pub upto: u64,
    /// The secrets to which the settings of the rule refer, encrypted, by name.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// The deferred recipient from whose queue the notices are, if they are not from the rule's.
    pub recipient: Option<String>,
    /// For each notice that was sent before, the recipients that still have to get it.
    pub remaining: BTreeMap<NoticeId, Vec<String>>,
    /// Whether the rule belongs to a team, and so must not reach the services of the server.
    pub is_of_team: bool,
}

impl OutgoingMessage {
    /// Returns an attempt to send notices to all recipients of a rule.
    pub fn new(state: &State, name: &str, rule: &Arc<Notify>, notices: Vec<Arc<Notice>>) -> Self {
        Self {
            name: name.to_owned(),
            rule: Arc::clone(rule),
            notices,
            upto: 0,
            secrets: state.secrets_for_rule(name, &rule.settings),
            recipient: None,
            remaining: Remaining::new(),
            is_of_team: state.teams().owner_of(name).is_some(),
        }
    }

    /// Groups the notices by the recipients that have to get them. `None` stands for all.
    pub fn by_recipients(&self) -> BTreeMap<Option<&[String]>, Vec<Arc<Notice>>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for notice in &self.notices {
            let only = self.remaining.get(&notice.id()).map(Vec::as_slice);
            groups.entry(only).or_default().push(Arc::clone(notice));
        }
        groups
    }

    /// Returns the result of this attempt. `error` is the reason why the messages that are not in
    /// `sent` have failed, or empty if there are none.
    pub fn result(&self, sent: Vec<SentMessage>, error: String) -> DeliveryResult {
        let (rule, recipient) = (self.name.clone(), self.recipient.clone());
        DeliveryResult { rule, recipient, upto: self.upto, sent, error }
    }
}

/// Notices that were sent, each with the recipients that still have to get it.
pub(super) type Remaining = BTreeMap<NoticeId, Vec<String>>;

/// Mail that was sent again to a deferred recipient and has no result in the log yet.
#[derive(Debug)]
pub(super) struct Retry {
    recipient: String,
    /// The first notice of the recipient, and its last error. Each result changes one of them.
    first: Option<Arc<Notice>>,
    trouble: Trouble,
    until: Mono,
}

impl Retry {
    fn is_unsettled(&self, queue: &NotificationQueue) -> bool {
        queue.deferred.get(&self.recipient).is_some_and(|mail| {
            mail.notices.first() == self.first.as_ref() && mail.trouble == self.trouble
        })
    }
}

/// A notification that was sent and has no result in the log yet.
#[derive(Debug)]
pub(super) struct Flight {
    upto: u64,
    /// Number of failed attempts of the rule before this one.
    tries: u32,
    /// When the rule had last sent a message successfully before this one.
    last_success: Option<Wall>,
    /// Number of sent notices of the rule if this message is accepted.
    sent_after: u64,
    until: Mono,
    /// The last notice in the message.
    last: Option<Arc<Notice>>,
    /// Whether the delivery result has arrived.
    has_result: bool,
    /// The rule as it was when the message failed. Saving a rule erases its failures.
    failed_under: Option<Arc<Notify>>,
}

impl Flight {
    /// Returns whether the log has no result of the message yet. Its notices can be gone without
    /// one: below level 9 a full queue drops them.
    fn is_unsettled(&self, queue: &NotificationQueue) -> bool {
        let has_succeeded = queue.begin >= self.upto && queue.last != self.last_success;
        let is_sent = queue.told >= self.sent_after;
        let is_saved = self.failed_under.as_ref().is_some_and(|it| !Arc::ptr_eq(it, &queue.rule));
        !(has_succeeded || is_sent || is_saved) && tries(queue) == self.tries
    }

    /// Returns whether the rule was deleted since the message was sent. A new rule of the same name
    /// numbers its notices from 0 again.
    fn is_orphan(&self, queue: Option<&Arc<NotificationQueue>>) -> bool {
        let Some(queue) = queue else { return true };
        let place = self.upto.checked_sub(queue.begin.saturating_add(1));
        let place = place.and_then(|place| usize::try_from(place).ok());
        place.is_some_and(|place| queue.waiting.get(place) != self.last.as_ref())
    }
}

fn tries(queue: &NotificationQueue) -> u32 {
    queue.trouble.as_ref().map_or(0, |trouble| trouble.tries)
}

impl Leader {
    /// Handles a delivery result, and returns the command that records it, if it needs one.
    #[doc(hidden)]
    pub fn on_delivery(&mut self, state: &State, mut result: DeliveryResult) -> Option<Command> {
        result.limit();
        if result.recipient.is_some() {
            // It names its notices, so it cannot count for others.
            return Some(Command::Delivery(Box::new(result)));
        }
        if !self.on_delivered(state, &result.rule, result.upto) {
            return None;
        }
        let is_recorded = state.level() >= Level::DEFERRED_MAIL;
        if !is_recorded {
            self.hold_back(&mut result);
        }
        if result.error.is_empty() {
            self.remaining.remove(&result.rule);
        } else if let Some(flight) = self.in_flight.get_mut(&result.rule) {
            flight.failed_under = state.outlet(&result.rule).map(|it| Arc::clone(&it.rule));
        }
        Some(if is_recorded && !result.is_whole() {
            Command::Delivery(Box::new(result))
        } else {
            Command::Told { rule: result.rule, upto: result.upto, refusal: result.error }
        })
    }

    /// Handles the delivery result for the notices of `rule` before the number `upto`. Returns
    /// whether it belongs into the log: it does not if the rule was deleted meanwhile.
    pub(super) fn on_delivered(&mut self, state: &State, rule: &str, upto: u64) -> bool {
        match self.in_flight.get_mut(rule).filter(|flight| flight.upto == upto) {
            Some(flight) => {
                flight.has_result = true;
                !flight.is_orphan(state.outlet(rule))
            }
            // The message has been sent again, or will be.
            None => false,
        }
    }

    /// Sends the notices that wait, one message of each rule at a time. The next message of a rule
    /// follows when the log contains the delivery result.
    pub(super) fn send_notifications(&mut self, now: Now, state: &State, step: &mut Step) {
        self.in_flight.retain(|name, flight| {
            let queue = state.outlet(name);
            // The result for a deleted rule is awaited, so that it is not taken for a later one.
            let is_open = match flight.is_orphan(queue) {
                true => !flight.has_result,
                false => queue.is_some_and(|queue| flight.is_unsettled(queue)),
            };
            now.mono < flight.until && is_open
        });
        self.remaining.retain(|name, _| state.outlet(name).is_some());
        for (name, queue) in state.outlets() {
            if let Some(flight) = self.in_flight.get(name) {
                wake_at(step, flight.until);
                continue;
            }
            let Some(ready) = queue.ready_at(now.wall) else { continue };
            if ready > now.wall {
                wake_at(step, now.mono + ready.saturating_since(now.wall));
                continue;
            }
            let notices: Vec<Arc<Notice>> =
                queue.waiting.iter().take(queue.batch(notices_max())).cloned().collect();
            let upto = queue.begin + notices.len() as u64;
            let flight = Flight {
                upto,
                tries: tries(queue),
                last_success: queue.last,
                sent_after: queue.told + notices.len() as u64,
                until: now.mono + PATIENCE,
                last: notices.last().cloned(),
                has_result: false,
                failed_under: None,
            };
            self.in_flight.insert(name.clone(), flight);
            let mut outgoing =
                OutgoingMessage { upto, ..OutgoingMessage::new(state, name, &queue.rule, notices) };
            if let Some(remaining) = self.remaining.get_mut(name) {
                let notices = &mut outgoing.notices;
                remaining.retain(|id, _| notices.iter().any(|notice| notice.id() == *id));
                notices.retain(|notice| !remaining.get(&notice.id()).is_some_and(Vec::is_empty));
                outgoing.remaining.clone_from(remaining);
            }
            step.tellings.push(outgoing);
        }
    }

    /// Sends mail again to deferred recipients, for each rule to the one whose pause ends first.
    pub(super) fn retry_deferred(&mut self, now: Now, state: &State, step: &mut Step) {
        self.retrying.retain(|name, retry| {
            now.mono < retry.until && state.outlet(name).is_some_and(|it| retry.is_unsettled(it))
        });
        for (name, queue) in state.outlets() {
            if let Some(retry) = self.retrying.get(name) {
                wake_at(step, retry.until);
                continue;
            }
            let next = queue.deferred.iter().min_by_key(|(_, mail)| mail.ready_at(now.wall));
            let Some((recipient, mail)) = next else { continue };
            let ready = mail.ready_at(now.wall);
            if ready > now.wall {
                wake_at(step, now.mono + ready.saturating_since(now.wall));
                continue;
            }
            let retry = Retry {
                recipient: recipient.clone(),
                first: mail.notices.first().cloned(),
                trouble: mail.trouble.clone(),
                until: now.mono + PATIENCE,
            };
            wake_at(step, retry.until);
            self.retrying.insert(name.clone(), retry);
            let most = if queue.rule.gap.is_zero() { 1 } else { notices_max() };
            let notices = mail.notices.iter().take(most);
            step.tellings.push(OutgoingMessage {
                recipient: Some(recipient.clone()),
                remaining: notices.clone().map(|it| (it.id(), vec![recipient.clone()])).collect(),
                ..OutgoingMessage::new(state, name, &queue.rule, notices.cloned().collect())
            });
        }
    }
}
