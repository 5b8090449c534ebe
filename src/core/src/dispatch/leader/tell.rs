//! Sends notifications about runs when they are due: see [`notice`](crate::jobs::notifications).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{Leader, Step, wake_at};
use crate::jobs::notifications::{Notice, Notify};
use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::state::outlet::{NOTICES_MAX, Outlet};
use crate::time::{Mono, Now, Wall};

/// A message without a delivery result after this time is sent again.
const PATIENCE: Duration = Duration::from_secs(90);

/// A notification to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Telling {
    /// Name of the notification rule.
    pub name: String,
    /// The rule.
    pub rule: Arc<Notify>,
    /// The notices in the message, oldest first.
    pub notices: Vec<Arc<Notice>>,
    /// Number of the first notice of the rule that is not in the message.
    pub upto: u64,
    /// The secrets to which the settings of the rule refer, encrypted, by name.
    pub secrets: BTreeMap<String, Vec<u8>>,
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
    told_after: u64,
    until: Mono,
    /// The last notice in the message.
    last: Option<Arc<Notice>>,
    /// Whether the delivery result has arrived.
    has_result: bool,
}

impl Flight {
    /// Returns whether the log has no result of the message yet. Its notices can be gone without
    /// one: below level 9 a full queue drops them.
    fn is_unsettled(&self, outlet: &Outlet) -> bool {
        let has_succeeded = outlet.begin >= self.upto && outlet.last != self.last_success;
        let is_told = outlet.told >= self.told_after;
        !(has_succeeded || is_told) && tries(outlet) == self.tries
    }

    /// Returns whether the rule was deleted since the message was sent. A new rule of the same name
    /// numbers its notices from 0 again.
    fn is_orphan(&self, outlet: Option<&Arc<Outlet>>) -> bool {
        let Some(outlet) = outlet else { return true };
        let place = self.upto.checked_sub(outlet.begin.saturating_add(1));
        let place = place.and_then(|place| usize::try_from(place).ok());
        place.is_some_and(|place| outlet.waiting.get(place) != self.last.as_ref())
    }
}

fn tries(outlet: &Outlet) -> u32 {
    outlet.trouble.as_ref().map_or(0, |trouble| trouble.tries)
}

impl Leader {
    /// Handles the delivery result for the notices of `rule` before the number `upto`. Returns
    /// whether it belongs into the log: it does not if the rule was deleted meanwhile.
    pub(crate) fn on_told(&mut self, state: &State, rule: &str, upto: u64) -> bool {
        let is_current = match self.telling.get_mut(rule).filter(|flight| flight.upto == upto) {
            Some(flight) => {
                flight.has_result = true;
                !flight.is_orphan(state.outlet(rule))
            }
            // The message has been sent again, or will be.
            None => false,
        };
        is_current || is_planted(Fault::ResultForADeletedRule)
    }

    /// Sends the notices that wait, one message of each rule at a time. The next message of a rule
    /// follows when the log contains the delivery result.
    pub(super) fn tell_waiting(&mut self, now: Now, state: &State, step: &mut Step) {
        self.telling.retain(|name, flight| {
            let outlet = state.outlet(name);
            // The result for a deleted rule is awaited, so that it is not taken for a later one.
            let is_open = match flight.is_orphan(outlet) {
                true => !flight.has_result,
                false => outlet.is_some_and(|outlet| flight.is_unsettled(outlet)),
            };
            now.mono < flight.until && is_open
        });
        for (name, outlet) in state.outlets() {
            if let Some(flight) = self.telling.get(name) {
                wake_at(step, flight.until);
                continue;
            }
            let Some(ready) = outlet.ready_at(now.wall) else { continue };
            if ready > now.wall {
                wake_at(step, now.mono + ready.saturating_since(now.wall));
                continue;
            }
            let notices: Vec<Arc<Notice>> =
                outlet.waiting.iter().take(outlet.batch(NOTICES_MAX)).cloned().collect();
            let upto = outlet.begin + notices.len() as u64;
            let flight = Flight {
                upto,
                tries: tries(outlet),
                last_success: outlet.last,
                told_after: outlet.told + notices.len() as u64,
                until: now.mono + PATIENCE,
                last: notices.last().cloned(),
                has_result: false,
            };
            self.telling.insert(name.clone(), flight);
            step.tellings.push(Telling {
                name: name.clone(),
                rule: Arc::clone(&outlet.rule),
                notices,
                upto,
                secrets: state.secrets_for_all(&outlet.rule.settings),
            });
        }
    }
}
