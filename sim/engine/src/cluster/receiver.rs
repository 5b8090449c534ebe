//! The receiver of notifications: a webhook, or with the option `deferrals` a mail server. And the
//! rules of the option `alerts`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::collections::string_map::StringMap;
use cronclave_core::dispatch::leader::OutgoingMessage;
use cronclave_core::jobs::notifications::{Notice, Notify, Occasion};
use cronclave_core::node::io::Input;
use cronclave_core::node::request::{Request, Write};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::delivery::{RecipientError, SentMessage};
use cronclave_core::state::level::Level;

use super::clients::Requester;
use super::{Event, Sim};
use crate::check::observations::{Observation, Receipt};
use crate::plan::{ALERTS_MAX, Range};

/// A notification rule: events, patterns of jobs, labels, and the gap in seconds.
type Alert<'a> = (&'a [Occasion], &'a [&'a str], &'a [&'a str], u64);

/// The rules of the option `alerts`.
const ALERTS: [Alert<'static>; ALERTS_MAX] = {
    use Occasion::{Failure, Late, Lost, Missed, Overdue, Recovery, Start, Success};
    [
        (&[Failure, Lost, Recovery, Missed], &[], &[], 2),
        (&[Start, Success, Failure], &["job-1"], &[], 0),
        (&[Late, Overdue, Lost], &["*job-*", "tick"], &[], 1),
        (&[Failure, Recovery, Success], &["*job-*"], &["db=main", "api"], 3),
    ]
};

/// The one of these rules that goes to a pager.
const PAGER: usize = 2;

/// How often in a million seconds one of these rules is saved again or deleted.
const CHANGED_PPM: u32 = 20_000;

/// Duration of a request to a slow receiver.
const SLOW: Range = Range::micros(1_000_000, 30_000_000);

/// A receiver hangs for ever only if the plan lasts this much longer, for the next attempt.
const AGAIN_WITHIN: Duration = Duration::from_secs(110);

/// Duration of a notification request, and how many of a million are rejected.
const DELIVERY_TIME: Range = Range::micros(1_000, 900_000);
const DEAF_PPM: u32 = 100_000;

/// The error of a rejected request.
const NO_ANSWER: &str = "the receiver does not answer";

/// The recipients of each letter, and how often in a million one is rejected.
const RECIPIENTS: [&str; 3] = ["ada", "bob", "eve"];
const REJECTED_PPM: u32 = 30_000;

/// The most attempts in a row for one queue that the mail server may answer with errors. After
/// more, the leader's backoff could be longer than the time that a run has to settle.
const STREAK_MAX: u8 = 2;

/// For the queue of each rule and of each of its recipients, the number of attempts since the last
/// one that the receiver had to accept.
pub(super) type Streaks = BTreeMap<(String, Option<String>), u8>;

impl Sim {
    /// Saves the rules of the option `alerts` that are missing, and changes one from time to time.
    pub(super) fn keep_alerts(&mut self) {
        let state = (self.options.alerts > 0 && self.now < self.end).then(|| self.newest_state());
        let Some(state) = state.flatten().filter(|it| it.level() >= Level::EXECUTORS) else {
            return;
        };
        for (number, (on, jobs, labels, gap)) in
            ALERTS.into_iter().take(self.options.alerts).enumerate()
        {
            let name = format!("alert-{number}");
            let exists = state.outlet(&name).is_some();
            if exists && !self.draws.admin.chance(CHANGED_PPM) {
                continue;
            }
            let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect();
            let share = self.options.features.get("after-failures") * 10_000;
            let waits = state.level() >= Level(10) && self.draws.admin.chance(share);
            let after_failures = waits.then_some(2);
            let rule = Notify {
                on: on.to_vec(),
                jobs: texts(jobs),
                labels: texts(labels),
                channel: if number == PAGER { "pagerduty" } else { "webhook" }.to_owned(),
                settings: StringMap::default(),
                gap: Duration::from_secs(gap),
                after_failures,
            };
            let rule = (!exists || self.draws.admin.chance(500_000)).then(|| Arc::new(rule));
            let (via, write) =
                (self.some_server(), Write::Rule(ClusterRule::Notify { name, rule }));
            self.ask(Requester::Nobody, via, |_, _| Request::Write(write));
        }
    }

    /// A server sends a notification. This takes a moment, and some are rejected. A server that
    /// dies meanwhile does not learn the result.
    pub(super) fn deliver_notification(
        &mut self,
        (host, life): (usize, u64),
        outgoing: &OutgoingMessage,
    ) {
        // An attempt that had to be accepted ends no backoff if its result is lost with its sender.
        let has_long_backoff = self.recorded_failures(outgoing) > Some(u32::from(STREAK_MAX));
        let queue = (outgoing.name.clone(), outgoing.recipient.clone());
        let streak = self.streaks.entry(queue).or_default();
        // Like all faults, those of receivers stop at the end of the plan.
        let has_faults = *streak < STREAK_MAX && !has_long_backoff && self.now < self.end;
        *streak = if has_faults { *streak + 1 } else { 0 };
        let is_slow = has_faults && self.draws.mail.chance(self.options.slow_receivers * 10_000);
        let is_confirmed = !is_slow || self.draws.mail.chance(500_000);
        let (mut result, mut takes) = if self.options.deferrals == 0 {
            let may_refuse =
                has_faults || (self.options.slow_receivers == 0 && self.now < self.end);
            (
                self.call_webhook(outgoing, may_refuse, is_confirmed),
                self.draws.run.span(DELIVERY_TIME),
            )
        } else {
            (
                self.send_mail(outgoing, has_faults, is_confirmed),
                self.draws.mail.span(DELIVERY_TIME),
            )
        };
        if is_slow {
            takes = self.draws.mail.span(SLOW);
        } else if self.now >= self.end && self.options.alerts > 0 {
            takes = Duration::from_micros(DELIVERY_TIME.from);
        }
        if !is_confirmed {
            if self.now + AGAIN_WITHIN < self.end && self.draws.mail.chance(300_000) {
                return;
            }
            result = Input::Delivery(Box::new(outgoing.result(Vec::new(), NO_ANSWER.to_owned())));
        }
        self.checkers.on_message(host, outgoing, (self.wall(), self.wall() + takes));
        self.after(takes, Event::Told { host, life, result: Box::new(result) });
    }

    /// Returns the failed attempts in a row that the log has for the queue of a message.
    fn recorded_failures(&self, outgoing: &OutgoingMessage) -> Option<u32> {
        let queue = self.checkers.committed_state().outlet(&outgoing.name)?;
        let trouble = match &outgoing.recipient {
            Some(recipient) => &queue.deferred.get(recipient)?.trouble,
            None => queue.trouble.as_ref()?,
        };
        Some(trouble.tries)
    }

    fn call_webhook(
        &mut self,
        outgoing: &OutgoingMessage,
        may_refuse: bool,
        is_confirmed: bool,
    ) -> Input {
        let is_taken = !self.draws.run.chance(DEAF_PPM) || !may_refuse;
        if is_taken {
            let (rule, notices, receipts) =
                (&outgoing.name, &outgoing.notices, &[Receipt::Accepted]);
            self.see(&Observation::Taken { rule, is_confirmed, notices, receipts });
        }
        let refusal = if is_taken { "" } else { NO_ANSWER }.to_owned();
        Input::Told { rule: outgoing.name.clone(), upto: outgoing.upto, refusal }
    }

    /// Sends the letters of an attempt. Each of them can fail by itself.
    fn send_mail(
        &mut self,
        outgoing: &OutgoingMessage,
        has_faults: bool,
        is_confirmed: bool,
    ) -> Input {
        let (mut sent, mut error) = (Vec::new(), "");
        for (only, notices) in outgoing.by_recipients() {
            // Two letters, as for jobs with different owners.
            let is_first = |notice: &Arc<Notice>| notice.execution.claim.0.is_multiple_of(2);
            let letters: [Vec<_>; 2] = notices.into_iter().partition::<Vec<_>, _>(is_first).into();
            for notices in letters.iter().filter(|notices| !notices.is_empty()) {
                if has_faults && self.draws.mail.chance(DEAF_PPM) {
                    error = NO_ANSWER;
                } else {
                    let (letter, receipts) = self.send_letter(notices, only, has_faults);
                    let (rule, receipts) = (&outgoing.name, &receipts);
                    self.see(&Observation::Taken { rule, is_confirmed, notices, receipts });
                    sent.push(letter);
                }
            }
        }
        Input::Delivery(Box::new(outgoing.result(sent, error.to_owned())))
    }

    fn send_letter(
        &mut self,
        notices: &[Arc<Notice>],
        only: Option<&[String]>,
        has_faults: bool,
    ) -> (SentMessage, [Receipt; RECIPIENTS.len()]) {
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
        (SentMessage::new(notices, errors), receipts)
    }
}
