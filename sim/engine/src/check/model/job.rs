//! A job in the reference model, with its scheduled times: [`Job`].

use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, LogIndex, Revision};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::state::claim::{Claim, Plan};
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::run_counts::{Group, RunCounts};
use crate::check::served::Served;
use crate::check::terms::has_interval;

/// A job, as the log defines it.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) spec: Arc<JobSpec>,
    pub(crate) created: LogIndex,
    pub(crate) revision: Revision,
    /// The YAML text with which it was last saved; empty if there is none.
    pub(crate) source: Arc<str>,
    pub(crate) anchor: Wall,
    pub(crate) cursor: Wall,
    pub(crate) next: Option<Wall>,
    /// The late scheduled times, oldest first.
    pub(crate) late: Vec<Span>,
    pub(super) late_run: Option<ExecutionId>,
    /// Scheduled times that already ran, or were skipped on purpose.
    pub(super) served: Served,
    pub(crate) last_group: Option<(ExecutionId, Group)>,
    pub(crate) counts: RunCounts,
}

impl Job {
    /// Returns whether its last run succeeded on all nodes.
    pub(crate) fn is_well(&self) -> bool {
        self.last_group.is_some_and(|(_, group)| group.succeeded > 0 && group.failed == 0)
    }

    /// Returns whether the cluster's time zone affects its scheduled times. It also determines when
    /// holidays begin, which servers before level 4 do not apply at once.
    pub(super) fn has_cluster_zone(&self, level: Level) -> bool {
        let rests = level >= Level::ACCESS && !self.spec.rules().calendars.is_empty();
        self.spec.timezone.is_empty() && (!has_interval(&self.spec) || rests)
    }

    /// Removes the `count` oldest late times. `next` is the first of the rest. Returns the rest if
    /// it cannot stay late.
    pub(super) fn pass_late(&mut self, count: u64, next: Option<Wall>) -> Option<Span> {
        let oldest = self.late.remove(0);
        let rest = Span { count: oldest.count.saturating_sub(count), ..oldest };
        if rest.count == 0 {
            return None;
        }
        match next {
            Some(first) if first > oldest.first && first <= oldest.last => {
                self.late.insert(0, Span { first, ..rest });
                None
            }
            Some(_) | None => Some(rest),
        }
    }

    /// Moves past the next scheduled times. Returns false if `claim` is not for these.
    pub(super) fn pass_next(&mut self, claim: &Claim, span: Span) -> bool {
        let (is_new, is_next) = (claim.due > self.cursor, self.next == Some(claim.due));
        if !is_next && (!is_new || span.first < span.last) {
            return false;
        }
        let is_due = is_new && !self.served.has(claim.due);
        if is_due && matches!(claim.plan, Plan::Wait { .. }) {
            let is_apart = self.served.has_between(self.cursor, claim.due);
            match self.late.last_mut().filter(|late| late.last == self.cursor && !is_apart) {
                Some(late) => {
                    *late =
                        Span { first: late.first, last: span.last, count: late.count + span.count }
                }
                None => self.late.push(span),
            }
        }
        self.cursor = self.cursor.max(span.last);
        self.next = claim.next;
        is_due
    }

    /// The clock is set back to `to`, which is before the cursor.
    pub(super) fn put_back(&mut self, to: Wall) {
        // Times after `to` are no longer late. A range that contains `to` begins anew, because
        // nobody knows where to split it.
        let parted = self.late.iter().find(|late| late.last > to).map(|late| late.first);
        self.late.retain(|late| late.last <= to);
        self.cursor = parted.map_or(to, |first| to.min(first - Duration::from_micros(1)));
        self.anchor = self.anchor.min(self.cursor);
    }
}
