//! Scheduled times of a job that are late, because there was no leader or no matching node when
//! they were due: [`Late`].
//!
//! **Invariants**
//! - `spans` are sorted and do not overlap, and nothing in them is after the job's cursor.
//! - A disabled job has no late scheduled times.

use serde::{Deserialize, Serialize};

use crate::collections::boxed_default::Nothing;
use crate::id::ExecutionId;
use crate::time::{TICK, Wall};

/// The most ranges of late scheduled times of one job. Anything late beyond them is missed.
pub const SPANS_MAX: usize = 64;

/// Consecutive scheduled times of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The first scheduled time.
    pub first: Wall,
    /// The last scheduled time.
    pub last: Wall,
    /// The number of scheduled times, at least one.
    pub count: u64,
}

/// The late scheduled times of a job; see the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Late {
    /// The late scheduled times, oldest first.
    pub spans: Vec<Span>,
    /// The last late run that was started. No other late run starts while it is open.
    pub run: Option<ExecutionId>,
    /// Why the newest of them could not run at once; empty if it is late only because a newer one
    /// ran.
    pub reason: String,
}

impl Nothing for Late {
    const NOTHING: &'static Self = &Self { spans: Vec::new(), run: None, reason: String::new() };
}

impl Late {
    /// Returns the oldest late scheduled time.
    pub fn first(&self) -> Option<Wall> {
        self.spans.first().map(|span| span.first)
    }

    /// Returns the number of late scheduled times.
    pub fn count(&self) -> u64 {
        self.spans.iter().fold(0, |sum, span| sum.saturating_add(span.count))
    }

    /// Adds later scheduled times. `joins` says that they directly follow those of the last span.
    #[doc(hidden)]
    pub fn push(&mut self, new: Span, joins: bool) {
        match self.spans.last_mut().filter(|_| joins) {
            Some(span) => {
                span.last = new.last;
                span.count = span.count.saturating_add(new.count);
            }
            None => self.spans.push(new),
        }
    }

    /// Removes `count` scheduled times from the oldest span, which then begins with `next`. If the
    /// span cannot go on with `next`, because the schedule has changed since, the whole span is
    /// removed and the rest of it is returned.
    #[doc(hidden)]
    pub fn shift(&mut self, count: u64, next: Option<Wall>) -> Option<Span> {
        let span = self.spans.first_mut()?;
        let left = span.count.saturating_sub(count);
        match next.filter(|next| *next > span.first && *next <= span.last) {
            Some(next) if left > 0 => {
                *span = Span { first: next, last: span.last, count: left };
                None
            }
            Some(_) | None => {
                let rest = Span { count: left, ..self.spans.remove(0) };
                if self.spans.is_empty() {
                    self.reason.clear();
                }
                (left > 0).then_some(rest)
            }
        }
    }

    /// Removes the scheduled times after `to`, which are not late any more. Returns the new cursor,
    /// and the removed spans. The cursor is `to`, unless `to` lies inside a span: only the schedule
    /// knows the times within a span, so the whole span becomes due again.
    #[doc(hidden)]
    pub fn put_back(&mut self, to: Wall) -> (Wall, Vec<Span>) {
        let ahead = self.spans.partition_point(|span| span.last <= to);
        let ahead = self.spans.split_off(ahead);
        let Some(first) = ahead.first().map(|span| span.first) else { return (to, ahead) };
        self.reason.clear();
        (to.min(first - TICK), ahead)
    }
}
