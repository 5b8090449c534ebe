//! The notifications that this node has sent in any term, and whose results have not arrived.
//!
//! A result names only its rule and the number after its last notice. A rule that is deleted and
//! saved again numbers its notices from 0, so a slow result from an earlier term can look like that
//! of a new message. Such results count only together, and as a success only if all are one.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::dispatch::leader::OutgoingMessage;
use crate::state::delivery::{DeliveryResult, NoticeId};
use crate::time::Mono;

/// Time after which no result is expected any more. It ends before a leader sends a message again.
const EXPECTED_FOR: Duration = Duration::from_secs(80);

/// The messages without a result, by what their results will name.
#[derive(Debug, Default)]
pub(super) struct Unanswered(BTreeMap<(String, u64), Alike>);

/// Messages whose results cannot be told apart.
#[derive(Debug)]
struct Alike {
    count: usize,
    /// The last notice of the first message.
    last: Option<NoticeId>,
    /// Whether another message has ended with another notice.
    is_mixed: bool,
    /// Why one of them did not reach all its recipients; empty if all have so far.
    error: String,
    until: Mono,
}

impl Unanswered {
    /// Notes a message that is being sent.
    pub(super) fn on_sent(&mut self, now: Mono, message: &OutgoingMessage) {
        // The result for a deferred recipient names its notices.
        if message.recipient.is_none() {
            let last = message.notices.last().map(|notice| notice.id());
            self.add(now, (message.name.clone(), message.upto), last);
        }
    }

    fn add(&mut self, now: Mono, key: (String, u64), last: Option<NoticeId>) {
        self.0.retain(|_, alike| now < alike.until);
        let new = Alike { count: 0, last, is_mixed: false, error: String::new(), until: now };
        let alike = self.0.entry(key).or_insert(new);
        alike.count += 1;
        alike.is_mixed |= alike.last != last;
        alike.until = now + EXPECTED_FOR;
    }

    /// Returns the result to record, or `None` while it may belong to another message.
    pub(super) fn on_result(&mut self, result: DeliveryResult) -> Option<DeliveryResult> {
        let key = (result.rule.clone(), result.upto);
        let Some(alike) = self.0.get_mut(&key).filter(|_| result.recipient.is_none()) else {
            return Some(result);
        };
        alike.count -= 1;
        if !result.error.is_empty() {
            alike.error.clone_from(&result.error);
        } else if !result.is_whole() {
            "a recipient has not accepted a message".clone_into(&mut alike.error);
        }
        if alike.count > 0 {
            return Some(result).filter(|_| !alike.is_mixed);
        }
        match self.0.remove(&key).filter(|alike| alike.is_mixed) {
            Some(alike) => Some(DeliveryResult::whole(key.0, key.1, alike.error)),
            None => Some(result),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ExecutionId, LogIndex};
    use crate::jobs::notifications::Occasion;

    /// Sends messages about these executions at these seconds. Returns what is recorded for
    /// results with these errors.
    fn recorded(sent: &[(u64, u64)], errors: &[&str]) -> Vec<Option<String>> {
        let mut unanswered = Unanswered::default();
        for &(claim, second) in sent {
            let last = (ExecutionId { claim: LogIndex(claim), slot: 0 }, Occasion::Failure);
            unanswered.add(Mono::from_micros(second * 1_000_000), ("a".to_owned(), 1), Some(last));
        }
        let result = |error: &&str| DeliveryResult::whole("a".to_owned(), 1, (*error).to_owned());
        errors.iter().map(result).map(|it| unanswered.on_result(it).map(|it| it.error)).collect()
    }

    #[test]
    fn the_success_of_another_message_does_not_count_for_one_that_has_failed() {
        let (success, failure) = (Some(String::new()), Some("503".to_owned()));
        let two = [(7, 0), (9, 5)];
        assert_eq!(recorded(&two, &["", "503"]), [None, failure.clone()]);
        assert_eq!(recorded(&two, &["503", ""]), [None, failure]);
        assert_eq!(recorded(&two, &["", ""]), [None, success.clone()]);
        let at_once = vec![success];
        assert_eq!(recorded(&[(7, 0), (7, 5)], &[""]), at_once, "it is the same message");
        assert_eq!(recorded(&[(7, 0), (9, 90)], &[""]), at_once, "the first one is given up");
    }
}
