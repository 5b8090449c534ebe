//! Unsent notifications of a rule, and the state of their delivery: [`NotificationQueue`].
//!
//! **Invariants**
//! - Notifications leave a queue because they were sent, because there were too many, or because
//!   the receiver did not accept them for [`KEPT_FOR`].
//! - From [`Level::NO_SILENT_LIMITS`] on, those that can be in the next message keep their numbers
//!   until its result is recorded, and `dropped_at` shows every loss.
//! - From [`Level::DEFERRED_MAIL`] on, a notification that a mail server has deferred for a
//!   recipient moves to a queue of that recipient. So it does not hold up the mail of others, and
//!   they do not get it again. All queues have the same backoff.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use crate::id::{ExecutionId, JobName, LogIndex};
use crate::model::notifications::{Notice, Notify};
use crate::planted::stress::{Limit, limit};
use crate::state::delivery::{DeliveryResult, RECIPIENTS_MAX, RecipientError, shortened};
use crate::state::level::Level;
use crate::time::Wall;

/// The most unsent notifications of one rule. Beyond it the oldest that cannot be in the next
/// message are dropped and counted.
pub const WAITING_MAX: usize = 10_000;

/// The most notifications in one message. The others follow in the next.
pub(crate) const NOTICES_MAX: usize = 500;

/// How long the leader tries to send a notification.
pub const KEPT_FOR: Duration = Duration::from_secs(24 * 3_600);

/// The shortest and the longest pause after a failed message. The pause doubles with each failure.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The most notifications that wait for the deferred recipients of one rule, and for one of them,
/// so that a full mailbox leaves room for others. Further ones are dropped and counted.
pub(crate) const DEFERRED_MAX: usize = 10_000;
pub(crate) const DEFERRED_PER_RECIPIENT_MAX: usize = 1_000;

/// Returns the most notifications in one message.
pub(crate) fn notices_max() -> usize {
    limit(Limit::MessageNotices, NOTICES_MAX)
}

/// A notification rule with its unsent notifications and the state of their delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Image", into = "Image")]
pub struct NotificationQueue {
    /// The rule.
    pub rule: Arc<Notify>,
    /// The unsent notifications, oldest first.
    pub waiting: Vector<Arc<Notice>>,
    /// The number of the first unsent notification. All notifications of the rule are numbered from
    /// 0.
    pub begin: u64,
    /// How many notifications were sent.
    pub told: u64,
    /// How many notifications were dropped. One that was sent counts once for each recipient that
    /// will never get it.
    pub dropped: u64,
    /// When a message was last sent successfully.
    pub last: Option<Wall>,
    /// The delivery error, if the last message failed.
    pub trouble: Option<Trouble>,
    /// When a notification was last dropped, unless the rule was saved since.
    pub dropped_at: Option<Wall>,
    /// The mail that waits for deferred recipients, by their names.
    pub deferred: Arc<BTreeMap<String, Arc<DeferredMail>>>,
    /// The recipient and the reason, if the last notification was dropped for one recipient.
    #[doc(hidden)]
    pub drop_reason: String,
    /// The jobs of which the receiver has heard a problem, and no recovery yet.
    #[doc(hidden)]
    pub alerts: OrdMap<JobName, OpenAlert>,
}

/// The problem of a job that a recovery has to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OpenAlert {
    /// The latest scheduled time with a problem. No rerun for an earlier one resolves the alert.
    pub(crate) time: Wall,
    pub(crate) execution: ExecutionId,
}

/// Notifications that a mail server has deferred for one recipient.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeferredMail {
    /// The notifications, oldest first. There is at least one.
    pub notices: Vec<Arc<Notice>>,
    /// The last error, and the time of the next attempt.
    pub trouble: Trouble,
}

impl DeferredMail {
    /// Returns when the next message may be sent.
    pub(crate) fn ready_at(&self, now: Wall) -> Wall {
        // A time that is further ahead comes from clocks that have been corrected since.
        let Trouble { next, tries, .. } = self.trouble;
        if next > now + Trouble::pause_after(tries) { Wall::from_secs(0) } else { next }
    }
}

/// Delivery error of a notification rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// When the first message failed since the last success.
    pub since: Wall,
    /// The number of failed messages since then.
    pub tries: u32,
    /// The last error.
    pub reason: String,
    /// When the leader tries again.
    pub next: Wall,
}

impl Trouble {
    /// Returns the error after one more failed message. `before` is the error until now.
    fn after(before: Option<&Self>, now: Wall, reason: &str) -> Self {
        let tries = before.map_or(0, |trouble| trouble.tries);
        Self {
            since: before.map_or(now, |trouble| trouble.since),
            tries: tries.saturating_add(1),
            reason: shortened(reason),
            next: now + Self::pause_after(tries.saturating_add(1)),
        }
    }

    fn pause_after(tries: u32) -> Duration {
        PAUSE_MIN.saturating_mul(1 << tries.saturating_sub(1).min(16)).min(PAUSE_MAX)
    }
}

/// A queue, as it is written to a snapshot.
#[derive(Clone, Serialize, Deserialize)]
struct Image {
    rule: Arc<Notify>,
    waiting: Vec<Arc<Notice>>,
    begin: u64,
    told: u64,
    dropped: u64,
    last: Option<Wall>,
    trouble: Option<Trouble>,
    #[serde(default, rename = "dropped_at@2")]
    dropped_at: Option<Wall>,
    #[serde(default, rename = "deferred@2")]
    deferred: Arc<BTreeMap<String, Arc<DeferredMail>>>,
    #[serde(default, rename = "drop_reason@2")]
    drop_reason: String,
    #[serde(default, rename = "alerts@2")]
    alerts: Vec<(JobName, OpenAlert)>,
}

impl From<Image> for NotificationQueue {
    fn from(image: Image) -> Self {
        let Image { rule, begin, told, dropped, last, trouble, dropped_at, .. } = image;
        let Image { waiting, deferred, drop_reason, .. } = image;
        let waiting = waiting.into_iter().collect();
        Self {
            rule,
            waiting,
            begin,
            told,
            dropped,
            last,
            trouble,
            dropped_at,
            deferred,
            drop_reason,
            alerts: image.alerts.into(),
        }
    }
}

impl From<NotificationQueue> for Image {
    fn from(queue: NotificationQueue) -> Self {
        let NotificationQueue { rule, begin, told, dropped, last, trouble, dropped_at, .. } = queue;
        let NotificationQueue { waiting, deferred, drop_reason, .. } = queue;
        let waiting = waiting.into_iter().collect();
        Self {
            rule,
            waiting,
            begin,
            told,
            dropped,
            last,
            trouble,
            dropped_at,
            deferred,
            drop_reason,
            alerts: queue.alerts.into_iter().collect(),
        }
    }
}

impl NotificationQueue {
    pub(super) fn new(rule: &Arc<Notify>) -> Self {
        Self {
            rule: Arc::clone(rule),
            waiting: Vector::new(),
            begin: 0,
            told: 0,
            dropped: 0,
            last: None,
            trouble: None,
            dropped_at: None,
            deferred: Arc::default(),
            drop_reason: String::new(),
            alerts: OrdMap::new(),
        }
    }

    /// Returns when the next message may be sent, or `None` if there is nothing to send. The time
    /// is late enough to include other notifications of the same moment, to keep the gap after the
    /// last message, and to keep the pause after a failure.
    pub fn ready_at(&self, now: Wall) -> Option<Wall> {
        let (gap, others) = (self.rule.gap, self.rule.gap.min(Duration::from_secs(1)));
        let first = (self.waiting.front()?.at + others, others);
        let after = self.last.map(|last| (last + gap, gap));
        let again = self.trouble.as_ref().map(|it| (it.next, Trouble::pause_after(it.tries)));
        // An instant that is further ahead was said by clocks that have been put right since.
        let waits = |(at, most): &(Wall, Duration)| *at <= now + *most;
        let all = [Some(first), after, again].into_iter().flatten().filter(waits);
        Some(all.map(|(at, _)| at).max().unwrap_or(now))
    }

    /// Returns the number of notifications in the next message.
    pub fn batch(&self, most: usize) -> usize {
        if self.rule.gap.is_zero() { 1 } else { self.waiting.len().min(most) }
    }

    /// Returns the number of notifications that wait for deferred recipients, each once for each
    /// of its recipients.
    pub fn deferred_count(&self) -> usize {
        self.deferred.values().map(|mail| mail.notices.len()).sum()
    }

    /// Returns an id for the next notification of the entry `claim`. No execution has it.
    pub(crate) fn next_event(&self, claim: LogIndex) -> ExecutionId {
        const FIRST: u32 = 1_000_000_000;
        let added = self.dropped.wrapping_add(self.waiting.len() as u64) % u64::from(FIRST);
        ExecutionId { claim, slot: FIRST + u32::try_from(added).unwrap_or(0) }
    }

    /// Returns the number of queued notifications before the number `upto`.
    fn count_before(&self, upto: u64) -> usize {
        let count = usize::try_from(upto.saturating_sub(self.begin));
        count.unwrap_or(usize::MAX).min(self.waiting.len())
    }

    fn drop_first(&mut self, count: u64) {
        for _ in 0..count {
            self.waiting.pop_front();
        }
        self.begin = self.begin.saturating_add(count);
    }

    pub(super) fn push(&mut self, notice: Arc<Notice>, level: Level) {
        if self.waiting.len() >= limit(Limit::QueuedNotices, WAITING_MAX) {
            if level < Level::NO_SILENT_LIMITS {
                self.drop_first(1);
            } else if let Some(mut moved) = self.waiting.pop_front() {
                // Moves the next message back by one place, over the notification after it.
                for place in self.waiting.iter_mut().take(notices_max()) {
                    std::mem::swap(place, &mut moved);
                }
                self.dropped_at = Some(notice.at);
                self.drop_reason.clear();
            }
            self.dropped = self.dropped.saturating_add(1);
        }
        self.waiting.push_back(notice);
    }

    /// Records the result of a message with the notifications before the number `upto`. `refusal`
    /// is the error, or empty if the message was sent.
    pub(super) fn settle(&mut self, now: Wall, upto: u64, refusal: &str, level: Level) {
        let count = self.count_before(upto) as u64;
        if refusal.is_empty() {
            self.drop_first(count);
            self.told = self.told.saturating_add(count);
            (self.last, self.trouble) = (Some(now), None);
            return;
        }
        self.trouble = Some(Trouble::after(self.trouble.as_ref(), now, refusal));
        let is_new_level = level >= Level::NO_SILENT_LIMITS;
        // A notification may have waited for the whole gap before its first attempt.
        let kept_for = if is_new_level { KEPT_FOR.saturating_add(self.rule.gap) } else { KEPT_FOR };
        let is_old = |notice: &&Arc<Notice>| now.saturating_since(notice.at) > kept_for;
        let old = self.waiting.iter().take_while(is_old).count() as u64;
        self.drop_first(old);
        self.dropped = self.dropped.saturating_add(old);
        if old > 0 && is_new_level {
            self.dropped_at = Some(now);
            self.drop_reason.clear();
        }
    }

    /// Records a result that differs between messages or recipients. A result that is recorded
    /// twice moves and counts no notification twice.
    pub(super) fn record(&mut self, now: Wall, result: &DeliveryResult, level: Level) {
        if let Some(recipient) = &result.recipient {
            return self.record_retry(now, recipient, result);
        }
        let count = self.count_before(result.upto);
        let mut unsent: Vec<Arc<Notice>> = self.waiting.iter().take(count).cloned().collect();
        let mut room = DEFERRED_MAX.saturating_sub(self.deferred_count());
        for message in &result.sent {
            let notices = message.take_from(&mut unsent);
            for error in &message.errors {
                if error.is_final {
                    self.give_up(now, notices.len(), &error.to_string());
                } else {
                    room -= self.defer(now, &notices, error, room);
                }
            }
        }
        if !result.error.is_empty() {
            // The notifications of failed messages stay first in the queue, and end at `upto`.
            let sent = (count - unsent.len()) as u64;
            self.drop_first(sent);
            self.told = self.told.saturating_add(sent);
            for (place, notice) in self.waiting.iter_mut().zip(unsent) {
                *place = notice;
            }
        }
        self.settle(now, result.upto, &result.error, level);
    }

    /// Queues up to `room` notifications for a deferred recipient and drops the others. Returns how
    /// many it has queued.
    fn defer(
        &mut self,
        now: Wall,
        notices: &[Arc<Notice>],
        error: &RecipientError,
        room: usize,
    ) -> usize {
        let recipient = &error.recipient;
        let own_room = match self.deferred.get(recipient) {
            Some(mail) => DEFERRED_PER_RECIPIENT_MAX.saturating_sub(mail.notices.len()),
            None if self.deferred.len() < RECIPIENTS_MAX => DEFERRED_PER_RECIPIENT_MAX,
            None => 0,
        };
        let (kept, lost) = notices.split_at(notices.len().min(room).min(own_room));
        self.give_up(now, lost.len(), &format!("to {recipient}: too much deferred mail waits"));
        if !kept.is_empty() {
            let mail = Arc::make_mut(&mut self.deferred).entry(recipient.clone());
            let mail = mail.or_insert_with(|| {
                let trouble = Trouble::after(None, now, &error.to_string());
                Arc::new(DeferredMail { notices: Vec::new(), trouble })
            });
            Arc::make_mut(mail).notices.extend_from_slice(kept);
        }
        kept.len()
    }

    /// Records the result of another attempt for a deferred recipient.
    fn record_retry(&mut self, now: Wall, recipient: &str, result: &DeliveryResult) {
        let Some(mail) = Arc::make_mut(&mut self.deferred).remove(recipient) else { return };
        let DeferredMail { mut notices, trouble } = Arc::unwrap_or_clone(mail);
        let mut failure =
            (!result.error.is_empty()).then(|| format!("to {recipient}: {}", result.error));
        for message in &result.sent {
            match message.errors.first() {
                None => drop(message.take_from(&mut notices)),
                Some(error) if error.is_final => {
                    self.give_up(now, message.take_from(&mut notices).len(), &error.to_string());
                }
                Some(error) => failure = Some(error.to_string()),
            }
        }
        let trouble = if let Some(reason) = failure {
            let kept_for = KEPT_FOR.saturating_add(self.rule.gap);
            let old = notices.extract_if(.., |notice| now.saturating_since(notice.at) > kept_for);
            self.give_up(now, old.count(), &reason);
            Trouble::after(Some(&trouble), now, &reason)
        } else {
            Trouble { tries: 0, next: now, ..trouble }
        };
        if !notices.is_empty() {
            let mail = Arc::new(DeferredMail { notices, trouble });
            Arc::make_mut(&mut self.deferred).insert(recipient.to_owned(), mail);
        }
    }

    /// Counts notifications that a recipient will never get.
    fn give_up(&mut self, now: Wall, count: usize, reason: &str) {
        if count > 0 {
            self.dropped = self.dropped.saturating_add(count as u64);
            (self.dropped_at, self.drop_reason) = (Some(now), shortened(reason));
        }
    }
}
