//! Unsent notifications of a rule, and the state of their delivery: [`Outlet`].
//!
//! **Invariants**
//! - Notifications leave an outlet because they were sent, because there were too many, or because
//!   the receiver did not accept them for [`KEPT_FOR`].
//! - From [`Level::NO_SILENT_LIMITS`] on, those that can be in the next message keep their numbers
//!   until its result is recorded, and `dropped_at` shows every loss.

use std::sync::Arc;
use std::time::Duration;

use imbl::Vector;
use serde::{Deserialize, Serialize};

use crate::jobs::notifications::{Notice, Notify};
use crate::planted::{Fault, is_planted};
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

/// The most bytes of the reason in a notification. The history keeps the whole reason.
pub(super) const REASON_LEN_MAX: usize = 300;

/// A notification rule with its unsent notifications and the state of their delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Image", into = "Image")]
pub struct Outlet {
    /// The rule.
    pub rule: Arc<Notify>,
    /// The unsent notifications, oldest first.
    pub waiting: Vector<Arc<Notice>>,
    /// The number of the first unsent notification. All notifications of the rule are numbered from
    /// 0.
    pub begin: u64,
    /// How many notifications were sent.
    pub told: u64,
    /// How many notifications were dropped.
    pub dropped: u64,
    /// When a message was last sent successfully.
    pub last: Option<Wall>,
    /// The delivery error, if the last message failed.
    pub trouble: Option<Trouble>,
    /// When a notification was last dropped, unless the rule was saved since.
    pub dropped_at: Option<Wall>,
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

/// An outlet, as it is written to a snapshot.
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
}

impl From<Image> for Outlet {
    fn from(image: Image) -> Self {
        let Image { rule, waiting, begin, told, dropped, last, trouble, dropped_at } = image;
        let waiting = waiting.into_iter().collect();
        Self { rule, waiting, begin, told, dropped, last, trouble, dropped_at }
    }
}

impl From<Outlet> for Image {
    fn from(outlet: Outlet) -> Self {
        let Outlet { rule, waiting, begin, told, dropped, last, trouble, dropped_at } = outlet;
        let waiting = waiting.into_iter().collect();
        Self { rule, waiting, begin, told, dropped, last, trouble, dropped_at }
    }
}

impl Outlet {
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
        }
    }

    /// Returns when the next message may be sent, or `None` if there is nothing to send. The time
    /// is late enough to include other notifications of the same moment, to keep the gap after the
    /// last message, and to keep the pause after a failure.
    pub fn ready_at(&self, now: Wall) -> Option<Wall> {
        let (gap, others) = (self.rule.gap, self.rule.gap.min(Duration::from_secs(1)));
        let first = (self.waiting.front()?.at + others, others);
        let after = self.last.map(|last| (last + gap, gap));
        let again = self.trouble.as_ref().map(|trouble| (trouble.next, PAUSE_MAX));
        // An instant that is further ahead was said by clocks that have been put right since.
        let waits = |(at, most): &(Wall, Duration)| {
            *at <= now + *most || is_planted(Fault::NoticeWaitsForAWrongClock)
        };
        let all = [Some(first), after, again].into_iter().flatten().filter(waits);
        Some(all.map(|(at, _)| at).max().unwrap_or(now))
    }

    /// Returns the number of notifications in the next message.
    pub fn batch(&self, most: usize) -> usize {
        if self.rule.gap.is_zero() { 1 } else { self.waiting.len().min(most) }
    }

    fn drop_first(&mut self, count: u64) {
        for _ in 0..count {
            self.waiting.pop_front();
        }
        self.begin = self.begin.saturating_add(count);
    }

    pub(super) fn push(&mut self, notice: Arc<Notice>, level: Level) {
        if self.waiting.len() >= WAITING_MAX {
            if level < Level::NO_SILENT_LIMITS {
                self.drop_first(1);
            } else if let Some(mut moved) = self.waiting.pop_front() {
                // Moves the next message back by one place, over the notification after it.
                for place in self.waiting.iter_mut().take(NOTICES_MAX) {
                    std::mem::swap(place, &mut moved);
                }
                self.dropped_at = Some(notice.at);
            }
            self.dropped = self.dropped.saturating_add(1);
        }
        self.waiting.push_back(notice);
    }

    /// Records the result of a message with the notifications before the number `upto`. `refusal`
    /// is the error, or empty if the message was sent.
    pub(super) fn settle(&mut self, now: Wall, upto: u64, refusal: &str, level: Level) {
        let waiting = self.waiting.len() as u64;
        let count = upto.saturating_sub(self.begin).min(waiting);
        if refusal.is_empty() {
            self.drop_first(count);
            self.told = self.told.saturating_add(count);
            (self.last, self.trouble) = (Some(now), None);
            return;
        }
        let before = self.trouble.take();
        let tries = before.as_ref().map_or(0, |trouble| trouble.tries);
        let pause = PAUSE_MIN.saturating_mul(1 << tries.min(16)).min(PAUSE_MAX);
        self.trouble = Some(Trouble {
            since: before.map_or(now, |trouble| trouble.since),
            tries: tries.saturating_add(1),
            reason: refusal[..refusal.floor_char_boundary(REASON_LEN_MAX)].to_owned(),
            next: now + pause,
        });
        let is_new_level = level >= Level::NO_SILENT_LIMITS;
        // A notification may have waited for the whole gap before its first attempt.
        let kept_for = if is_new_level { KEPT_FOR.saturating_add(self.rule.gap) } else { KEPT_FOR };
        let is_old = |notice: &&Arc<Notice>| now.saturating_since(notice.at) > kept_for;
        let old = self.waiting.iter().take_while(is_old).count() as u64;
        self.drop_first(old);
        self.dropped = self.dropped.saturating_add(old);
        if old > 0 && is_new_level {
            self.dropped_at = Some(now);
        }
    }
}
