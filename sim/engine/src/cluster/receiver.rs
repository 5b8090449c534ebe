//! The receiver of notifications: a webhook, or with the option `deferrals` a mail server.

use std::collections::BTreeMap;
use std::sync::Arc;

use cronclave_core::dispatch::leader::OutgoingMessage;
use cronclave_core::jobs::notifications::Notice;
use cronclave_core::node::io::Input;
use cronclave_core::state::delivery::{RecipientError, SentMessage};

use super::{Event, Sim};
use crate::check::observations::{Observation, Receipt};
use crate::plan::Range;

/// Duration of a notification request, and how many of a million are rejected.
const TELLING: Range = Range::micros(1_000, 900_000);
const DEAF_PPM: u32 = 100_000;

/// The error of a rejected request.
const NO_ANSWER: &str = "the receiver does not answer";

/// The recipients of each letter, and how often in a million one is rejected.
const RECIPIENTS: [&str; 3] = ["ada", "bob", "eve"];
const REJECTED_PPM: u32 = 30_000;

/// The most attempts in a row for one queue that the mail server may answer with errors. After
/// more, the leader's backoff could be longer than the time that a run has to settle.
const STREAK_MAX: u8 = 2;

/// For the queue of the rule and of each recipient, the number of attempts since the last one that
/// the mail server had to accept.
pub(super) type Streaks = BTreeMap<Option<String>, u8>;

impl Sim {
    /// A server sends a notification. This takes a moment, and some are rejected. A server that
    /// dies meanwhile does not learn the result.
    pub(super) fn tell_outside(&mut self, (host, life): (usize, u64), telling: &OutgoingMessage) {
        let (result, takes) = if self.options.deferrals == 0 {
            (self.call_webhook(telling), self.draws.run.span(TELLING))
        } else {
            (self.send_mail(telling), self.draws.mail.span(TELLING))
        };
        self.after(takes, Event::Told { host, life, result: Box::new(result) });
    }

    fn call_webhook(&mut self, telling: &OutgoingMessage) -> Input {
        // Like all faults, refusals stop at the end of the plan.
        let is_taken = !self.draws.run.chance(DEAF_PPM) || self.now >= self.end;
        if is_taken {
            let receipts = &[Receipt::Accepted];
            self.see(&Observation::Taken { notices: &telling.notices, receipts });
        }
        let refusal = if is_taken { "" } else { NO_ANSWER }.to_owned();
        Input::Told { rule: telling.name.clone(), upto: telling.upto, refusal }
    }

    /// Sends the letters of an attempt. Each of them can fail by itself.
    fn send_mail(&mut self, telling: &OutgoingMessage) -> Input {
        let streak = self.streaks.entry(telling.recipient.clone()).or_default();
        let has_faults = *streak < STREAK_MAX && self.now < self.end;
        *streak = if has_faults { *streak + 1 } else { 0 };
        let (mut sent, mut error) = (Vec::new(), "");
        for (only, notices) in telling.by_recipients() {
            // Two letters, as for jobs with different owners.
            let is_first = |notice: &Arc<Notice>| notice.execution.claim.0.is_multiple_of(2);
            let letters: [Vec<_>; 2] = notices.into_iter().partition::<Vec<_>, _>(is_first).into();
            for notices in letters.iter().filter(|notices| !notices.is_empty()) {
                if has_faults && self.draws.mail.chance(DEAF_PPM) {
                    error = NO_ANSWER;
                } else {
                    sent.push(self.send_letter(notices, only, has_faults));
                }
            }
        }
        Input::Delivery(Box::new(telling.result(sent, error.to_owned())))
    }

    fn send_letter(
        &mut self,
        notices: &[Arc<Notice>],
        only: Option<&[String]>,
        has_faults: bool,
    ) -> SentMessage {
        let mut errors = Vec::new();
        let receipts = RECIPIENTS.map(|name| {
            if only.is_some_and(|only| only.iter().all(|one| one != name)) {
                Receipt::NotYet
            } else if has_faults && self.draws.mail.chance(self.options.deferrals * 10_000) {
                errors.push(RecipientError::deferred(name, "450 try again later"));
                Receipt::NotYet
            } else if has_faults && self.draws.mail.chance(REJECTED_PPM) {
                errors.push(RecipientError::rejected(name, "550 not accepted"));
                Receipt::Rejected
            } else {
                Receipt::Accepted
            }
        });
        self.see(&Observation::Taken { notices, receipts: &receipts });
        SentMessage::new(notices, errors)
    }
}
