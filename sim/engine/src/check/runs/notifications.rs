//! The checker `notices`: notifications about runs arrive, even if leaders die.
//!
//! The simulated cluster has one notification rule, for all results and all missed runs. Each of
//! these notifications has to be sent. None may be invented, and none may be repeated, except by a
//! new leader that cannot know that it arrived, or after a change of the rule. Unsent notifications
//! outlive a change of the rule, and are deleted with it.
//!
//! This holds for each recipient of mail: one that accepts mail in the end gets each notification,
//! and none gets it again only because another was deferred.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::notifications::{Notice, Occasion};
use cronclave_core::state::State;

use crate::check::applied_entry::AppliedEntry;
use crate::check::coverage::{Coverage, Situation};
use crate::check::model::state::Model;
use crate::check::model::steps::{RuleEffect, Step};
use crate::check::observations::Receipt;
use crate::check::violations::{Count, Judge, Verdict};

/// An execution and the event that the rule reports.
type Key = (ExecutionId, Occasion);

/// The replies of one recipient to one notification.
#[derive(Clone, Copy, Debug, Default)]
struct Replies {
    accepted: usize,
    is_rejected: bool,
}

#[derive(Debug)]
pub(crate) struct Notifications {
    count: Count,
    /// Notifications that have to be sent, each with its job.
    due: BTreeMap<Key, JobName>,
    /// Notifications that were sent, each with its job and the replies of each recipient.
    taken: BTreeMap<Key, (JobName, Vec<Replies>)>,
    /// The last ended run of each job, and whether it succeeded.
    over: BTreeMap<JobName, (ExecutionId, bool)>,
    /// Executions whose end deleted their job. The reference model does not know their result.
    last: BTreeSet<ExecutionId>,
    /// How often a server has become the leader.
    leaders: usize,
    /// How often the rule was changed.
    changes: usize,
    /// Notifications that were deleted with their rule. They may have been on their way.
    deleted: BTreeSet<Key>,
    /// Notifications that were not sent at the last check.
    unsent: BTreeSet<Key>,
}

impl Notifications {
    pub(crate) fn new() -> Self {
        Self {
            count: Count::new("notices"),
            due: BTreeMap::new(),
            taken: BTreeMap::new(),
            over: BTreeMap::new(),
            last: BTreeSet::new(),
            leaders: 0,
            changes: 0,
            deleted: BTreeSet::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// The entry was applied. `made` is the result of the product.
    pub(crate) fn on_entry(&mut self, applied: &AppliedEntry<'_>, model: &Model, steps: &[Step]) {
        let is_on = applied.state.outlets().next().is_some();
        for step in steps {
            if let Step::RuleEffect(RuleEffect::Renamed(from, to)) = step {
                let last = self.over.remove(from);
                self.over.extend(last.map(|last| (to.clone(), last)));
            }
            let Step::Closed { id, has_row: true, is_corrected } = step else { continue };
            let Some(row) = model.executions.get(*id) else { continue };
            let Some(job) = model.jobs.get(&row.job) else {
                self.last.insert(*id);
                continue;
            };
            let corrected =
                job.last_group.filter(|(group, _)| *is_corrected && *group == row.group);
            let ended = model.ended_runs.get(id).copied();
            let Some(ends) = ended.or(corrected.map(|(_, ends)| ends)) else { continue };
            let now = (row.group, ends.succeeded > 0 && ends.failed == 0);
            // A corrected result is only news if it changes the result of the run.
            if self.over.insert(row.job.clone(), now) == Some(now)
                || row.outcome == Outcome::Cancelled
            {
                continue;
            }
            let occasion = if now.1 { Occasion::Success } else { Occasion::Failure };
            if is_on {
                self.due.insert((*id, occasion), row.job.clone());
                self.unsent.insert((*id, occasion));
            }
        }
        for change in applied.changes.iter().filter(|_| is_on) {
            if let Change::Put(row) = change
                && row.outcome == Outcome::Missed
                && model.jobs.contains_key(&row.job)
            {
                self.due.insert((row.id, Occasion::Missed), row.job.clone());
                self.unsent.insert((row.id, Occasion::Missed));
            }
        }
    }

    /// The rule was saved or deleted.
    pub(crate) fn on_rule(&mut self, coverage: &mut Coverage, before: &State, is_deleted: bool) {
        if queued(before).next().is_some() {
            self.changes += 1;
            coverage.note(match is_deleted {
                true => Situation::RuleDeletedWithNotices,
                false => Situation::RuleChangedWithNotices,
            });
        }
        if is_deleted {
            self.due.retain(|key, _| !self.unsent.contains(key));
            self.deleted.append(&mut self.unsent);
        }
    }

    /// Checks that the cluster still has every notification that a recipient has yet to get.
    pub(crate) fn check_unsent(&mut self, judge: &mut Judge, applied: &AppliedEntry<'_>) {
        self.unsent.retain(|key| !is_settled(self.taken.get(key)));
        let waiting: BTreeSet<Key> = queued(applied.state).collect();
        let lost = self.unsent.difference(&waiting).next();
        self.count.check(judge, lost.is_none(), || {
            format!(
                "entry {} drops the notification {lost:?}, which a recipient lacks",
                applied.index
            )
        });
    }

    /// A server becomes the leader. It knows only from the log what was sent.
    pub(crate) fn on_leader(&mut self) {
        self.leaders += 1;
    }

    /// The receiver has accepted a message.
    pub(crate) fn on_taken(&mut self, notices: &[Arc<Notice>], receipts: &[Receipt]) {
        for notice in notices {
            let first = || (notice.job.clone(), vec![Replies::default(); receipts.len()]);
            let (_, all) = self.taken.entry(notice.id()).or_insert_with(first);
            for (replies, receipt) in all.iter_mut().zip(receipts) {
                replies.accepted += usize::from(*receipt == Receipt::Accepted);
                replies.is_rejected |= *receipt == Receipt::Rejected;
            }
        }
    }

    /// Returns a notification that was not sent yet.
    pub(crate) fn overdue(&self) -> Option<String> {
        let missing = self.due.iter().find(|(key, _)| !is_settled(self.taken.get(key)));
        missing.map(|((id, occasion), job)| {
            format!("a recipient got no notification about {id} of {job}: {occasion}")
        })
    }

    /// The run is over.
    pub(crate) fn on_end(&mut self, judge: &mut Judge) {
        for (key, job) in &self.due {
            self.count.check(judge, is_settled(self.taken.get(key)), || {
                format!("a recipient got no notification about {key:?} of {job}")
            });
        }
        for (key, (job, replies)) in &self.taken {
            let is_known = self.due.contains_key(key)
                || self.last.contains(&key.0)
                || self.deleted.contains(key);
            self.count.check(judge, is_known, || {
                format!("the notification {key:?} of {job} was invented")
            });
            let count = replies.iter().map(|it| it.accepted).max().unwrap_or(0);
            self.count.check(judge, count <= self.leaders.max(1) + self.changes, || {
                format!(
                    "a recipient got {key:?} of {job} {count} times from {} leaders",
                    self.leaders
                )
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether each recipient has accepted or rejected a notification.
fn is_settled(taken: Option<&(JobName, Vec<Replies>)>) -> bool {
    taken.is_some_and(|(_, all)| all.iter().all(|it| it.accepted > 0 || it.is_rejected))
}

/// Returns the notifications that wait, for all recipients or for a deferred one.
fn queued(state: &State) -> impl Iterator<Item = Key> {
    state.outlets().flat_map(|(_, outlet)| {
        let deferred = outlet.deferred.values().flat_map(|mail| &mail.notices);
        outlet.waiting.iter().chain(deferred).map(|notice| notice.id())
    })
}
