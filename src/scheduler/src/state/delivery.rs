//! The result of one attempt to send notifications: [`DeliveryResult`].
//!
//! A driver makes one attempt and reports what happened. What follows from it is decided in
//! [`notification_queue`](super::notification_queue).

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::ExecutionId;
use crate::model::notifications::{Notice, Occasion};

/// The most deferred recipients of a rule, and the most recipients that one result names. It keeps
/// the log entry of a result below 1 MiB. Mail for further recipients is dropped and counted.
pub(crate) const RECIPIENTS_MAX: usize = 1_000;

/// The most bytes of a reason or an address. The history keeps the whole reason of a run, and SMTP
/// allows addresses of 254 bytes.
const TEXT_LEN_MAX: usize = 300;

/// Identifies a notification: see [`Notice::id`].
pub type NoticeId = (ExecutionId, Occasion);

/// The result of one attempt to send notifications of a rule. An attempt can have several messages,
/// such as a letter for each job owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeliveryResult {
    /// The name of the rule.
    pub rule: String,
    /// The deferred recipient whose mail was sent again, or `None` for the queue of the rule.
    pub recipient: Option<String>,
    /// The number of the first notification in the queue of the rule that was not in the attempt.
    pub upto: u64,
    /// The messages that the receiver has accepted, or has answered for each recipient.
    pub sent: Vec<SentMessage>,
    /// Why the other messages failed; empty if there are no others.
    pub error: String,
}

/// A message that has reached all of its recipients except those in `errors`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SentMessage {
    /// The notifications in the message.
    pub notices: Vec<NoticeId>,
    /// The recipients that did not get it.
    pub errors: Vec<RecipientError>,
}

/// A recipient that did not get a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecipientError {
    /// The name by which the driver knows the recipient, usually a mail address.
    pub recipient: String,
    /// The reply of the receiver.
    pub reason: String,
    /// Whether the recipient was rejected, and not only deferred.
    pub is_final: bool,
}

impl DeliveryResult {
    /// Returns the result of an attempt that has succeeded or failed as a whole.
    #[doc(hidden)]
    pub fn whole(rule: String, upto: u64, error: String) -> Self {
        Self { rule, recipient: None, upto, sent: Vec::new(), error }
    }

    /// Returns whether the attempt was for the queue of the rule, and has succeeded or failed as a
    /// whole.
    #[doc(hidden)]
    pub fn is_whole(&self) -> bool {
        let is_complete = |message: &SentMessage| message.errors.is_empty();
        let has_succeeded = self.error.is_empty() && self.sent.iter().all(is_complete);
        self.recipient.is_none() && (has_succeeded || self.sent.is_empty())
    }

    /// Shortens the result to the size that a log entry can take.
    pub(crate) fn limit(&mut self) {
        self.error = shortened(&self.error);
        let mut room = RECIPIENTS_MAX;
        for SentMessage { errors, .. } in &mut self.sent {
            if errors.len() > room {
                errors.truncate(room);
                let reason = format!("more than {RECIPIENTS_MAX} were deferred or rejected");
                errors.push(RecipientError::rejected("further recipients", &reason));
            }
            room = room.saturating_sub(errors.len());
            for error in errors {
                error.recipient = shortened(&error.recipient);
                error.reason = shortened(&error.reason);
            }
        }
    }
}

impl SentMessage {
    /// Returns the result of a message with these notifications.
    pub fn new(notices: &[Arc<Notice>], errors: Vec<RecipientError>) -> Self {
        Self { notices: notices.iter().map(|notice| notice.id()).collect(), errors }
    }

    /// Removes the notifications of this message from `queue`, and returns them.
    pub(super) fn take_from(&self, queue: &mut Vec<Arc<Notice>>) -> Vec<Arc<Notice>> {
        queue.extract_if(.., |notice| self.notices.contains(&notice.id())).collect()
    }
}

impl RecipientError {
    /// Returns the error for a recipient that may accept the message later.
    pub fn deferred(recipient: &str, reason: &str) -> Self {
        Self { recipient: recipient.to_owned(), reason: reason.to_owned(), is_final: false }
    }

    /// Returns the error for a recipient that must not get the message again.
    pub fn rejected(recipient: &str, reason: &str) -> Self {
        Self { is_final: true, ..Self::deferred(recipient, reason) }
    }
}

impl fmt::Display for RecipientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "to {}: {}", self.recipient, self.reason)
    }
}

/// Returns the beginning of a text, as far as the state keeps it.
pub(super) fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_LEN_MAX)].to_owned()
}
