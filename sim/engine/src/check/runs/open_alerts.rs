//! Every alert that was opened gets resolved: [`OpenAlerts`]. This is a rule of the checker
//! `notices`.
//!
//! A pager, and any rule that asks for recoveries, hears of one when the job succeeds again, and
//! not because of a run for an older time. A pager keeps no alert of a job that is gone.

use std::collections::BTreeMap;

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName, LogIndex};
use cronclave_core::jobs::execution::{Outcome, Trigger};
use cronclave_core::jobs::notifications::{Notice, Occasion};
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::State;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;
use cronclave_scheduler::state::notification_queue::NotificationQueue;

use crate::check::applied_entry::AppliedEntry;
use crate::check::violations::{Count, Judge};

/// The jobs whose last news at one receiver is a problem, each with the execution, and with its
/// time if that was a scheduled run.
#[derive(Debug, Default)]
pub(super) struct OpenAlerts(BTreeMap<JobName, (ExecutionId, Option<Wall>)>);

impl OpenAlerts {
    /// Takes the alerts from the product, if their notifications could not be watched.
    pub(super) fn of(queue: &NotificationQueue) -> Self {
        Self(queue.alerts.keys().map(|job| (job.clone(), Default::default())).collect())
    }

    /// An entry has `added` notifications to a queue, the newest first. Returns those that resolve
    /// an alert. A full queue can drop notifications before anybody has seen them.
    pub(super) fn on_entry<'a>(
        &mut self,
        (judge, count): (&mut Judge, &mut Count),
        (before, after): (&State, &AppliedEntry<'_>),
        queue: Option<&NotificationQueue>,
        (added, is_full): (&[&'a Notice], bool),
    ) -> Vec<&'a Notice> {
        let is_pager = queue.is_some_and(|it| it.rule.channel == "pagerduty");
        let queue = queue.filter(|it| is_pager || it.rule.on.contains(&Occasion::Recovery));
        let Some(queue) = queue.filter(|_| before.level() >= Level::VERDICTS) else {
            self.0.clear();
            return Vec::new();
        };
        let mut resolving = Vec::new();
        for &notice in added.iter().rev() {
            let (job, execution) = (&notice.job, after.find(notice.execution));
            if notice.occasion.is_bad() {
                let time = execution.filter(|it| it.trigger == Trigger::Schedule).map(|it| it.due);
                self.0.insert(job.clone(), (notice.execution, time));
            } else if notice.occasion == Occasion::Recovery
                && let Some((_, time)) = self.0.remove(job).or(is_full.then(Default::default))
            {
                let is_old = execution.is_some_and(|it| it.is_rerun() && Some(it.time()) < time);
                let has_cause =
                    execution.is_some() || after.changes.iter().any(|it| loses_name(it, job));
                count.check(judge, has_cause && !is_old, || {
                    format!("entry {} resolves the alert of {job} too early", after.index)
                });
                resolving.push(notice);
            }
        }
        if is_full {
            *self = Self::of(queue);
            return resolving;
        }
        for change in after.changes {
            let left = match change {
                Change::Put(execution)
                    if execution.outcome == Outcome::Succeeded && !execution.is_rerun() =>
                {
                    let good = |state: &State| {
                        let job =
                            state.job(&execution.job).filter(|it| it.status == JobStatus::Success);
                        job.and_then(|it| it.last_group).is_some_and(|it| it.id == execution.group)
                    };
                    let is_anew =
                        added.iter().any(|it| it.job == execution.job && it.occasion.is_bad());
                    let alert = self.0.get(&execution.job).copied();
                    alert.filter(|_| good(after.state) && !good(before) && !is_anew)
                }
                Change::Rename { from, to } if !is_pager => {
                    let alert = self.0.remove(from).filter(|_| queue.alerts.contains_key(to));
                    self.0.extend(alert.map(|alert| (to.clone(), alert)));
                    continue;
                }
                Change::Rename { from, .. } => self.0.remove(from),
                // Another job has taken the name, and has got an alert at once.
                Change::Forget(job)
                    if queue.alerts.contains_key(job)
                        && added.iter().any(|it| it.job == *job && it.occasion.is_bad()) =>
                {
                    continue;
                }
                Change::Forget(job) if created(before, job) != created(after.state, job) => {
                    self.0.remove(job).filter(|_| is_pager)
                }
                Change::Put(_) | Change::Forget(_) | Change::Did(_) => continue,
            };
            count.check(judge, left.is_none(), || {
                format!(
                    "entry {} leaves the alert about {} open",
                    after.index,
                    left.unwrap_or_default().0
                )
            });
        }
        resolving
    }
}

fn created(state: &State, job: &JobName) -> Option<LogIndex> {
    state.job(job).map(|job| job.created)
}

fn loses_name(change: &Change, job: &JobName) -> bool {
    matches!(change, Change::Forget(name) | Change::Rename { from: name, .. } if name == job)
}
