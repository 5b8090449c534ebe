//! The checker `notices`: each event of a run reaches each rule that asks for it once, even if
//! leaders die.
//!
//! None may be invented. One may be repeated only by a new leader, after a change of its rule, or
//! if its sender never learned that it arrived. Unsent notifications outlive a change of the rule,
//! and are deleted with it. Only a full queue drops one, and then counts it.
//!
//! This holds for each recipient of mail: one that accepts mail in the end gets each notification,
//! and none gets it again only because another was deferred.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::notifications::{Notice, Notify, Occasion};
use cronclave_core::jobs::wildcard::matches;
use cronclave_core::planted::stress::{Limit, limit};
use cronclave_core::state::level::Level;

use cronclave_core::state::command::{ClusterRule, Command};
use cronclave_core::time::{Mono, Wall};
use cronclave_scheduler::state::notification_queue::NotificationQueue;

use super::failures_in_row::{after_each, is_held_back};
use super::happenings::Happening;
use super::open_alerts::OpenAlerts;
use super::stopped_jobs;
use crate::check::applied_entry::AppliedEntry;
use crate::check::coverage::{Coverage, Situation};
use crate::check::exemptions::Exemption::{
    CallerCancelled, NoticeDropped, NoticeRepeated, OlderLevel,
};
use crate::check::model::state::Model;
use crate::check::observations::Receipt;
use crate::check::terms::{has_label, reaches};
use crate::check::violations::{Count, Judge, Verdict};

/// The most notifications that a rule queues.
const QUEUED_MAX: usize = 10_000;

/// A leader whose result is not in the log after this time may send its message again.
const RESULT_WAIT: Duration = Duration::from_secs(80);

/// An election this long before an event is known to be committed can still repeat its message.
const ELECTION_BEFORE: Duration = Duration::from_secs(10);

/// An execution and the event that a rule reports.
type Key = (ExecutionId, Occasion);

/// The replies of one recipient to one notification.
#[derive(Clone, Copy, Debug, Default)]
struct Replies {
    accepted: usize,
    is_rejected: bool,
}

/// A notification that was sent.
#[derive(Debug)]
struct Sent {
    job: JobName,
    last_at: Mono,
    /// The number of messages with it whose sender has not learned the result in time.
    unconfirmed: usize,
    replies: Vec<Replies>,
}

/// The notifications of the rules with one name.
#[derive(Debug, Default)]
struct Deliveries {
    /// Those that have to be sent, each with its job and the time at which it came up.
    due: BTreeMap<Key, (JobName, Mono)>,
    /// Those of them that were not sent at the last check.
    unsent: BTreeSet<Key>,
    /// Those that may be sent and need not be: their job or rule was deleted, or they were dropped.
    optional: BTreeSet<Key>,
    sent: BTreeMap<Key, Sent>,
    /// Those that stand for more than one event, as older levels have them.
    shared: BTreeSet<Key>,
    /// The times at which the rule was changed while it had notifications.
    changes: Vec<Mono>,
    alerts: OpenAlerts,
}

impl Deliveries {
    fn expect(&mut self, key: Key, job: &JobName, at: Mono) {
        self.due.insert(key, (job.clone(), at));
        self.unsent.insert(key);
    }

    fn is_settled(&self, key: &Key) -> bool {
        let is_over = |it: &Replies| it.accepted > 0 || it.is_rejected;
        self.sent.get(key).is_some_and(|sent| sent.replies.iter().all(is_over))
    }

    /// Returns the unsent notifications that are not in the queue.
    fn take_lost(&mut self, queue: Option<&NotificationQueue>) -> BTreeSet<Key> {
        let waiting: BTreeSet<Key> = queue.into_iter().flat_map(queued).collect();
        let unsent = std::mem::take(&mut self.unsent).into_iter();
        let (kept, lost) =
            unsent.filter(|key| !self.is_settled(key)).partition(|key| waiting.contains(key));
        self.unsent = kept;
        for key in &lost {
            self.due.remove(key);
        }
        self.optional.extend(&lost);
        lost
    }

    /// Returns those that came up by `until` and have not reached all recipients.
    fn missing(&self, until: Option<Mono>) -> impl Iterator<Item = (&Key, &JobName)> {
        let old =
            self.due.iter().filter(move |(_, (_, at))| until.is_none_or(|until| *at <= until));
        old.filter(|(key, _)| !self.is_settled(key)).map(|(key, (job, _))| (key, job))
    }
}

#[derive(Debug)]
pub(crate) struct Notifications {
    count: Count,
    rules: BTreeMap<String, Deliveries>,
    /// The times at which a server became the leader.
    elections: Vec<Mono>,
}

impl Notifications {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("notices"), rules: BTreeMap::new(), elections: Vec::new() }
    }

    /// An entry with these events was applied.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        coverage: &mut Coverage,
        (model, applied): (&Model, &AppliedEntry<'_>),
        (command, happenings): (&Command, &[Happening]),
    ) {
        self.on_saved_rules(model, applied);
        self.check_stops_and_calls(judge, model, applied);
        let series = after_each((judge, &mut self.count), model, happenings);
        for (name, old) in model.actual.before.outlets() {
            let deliveries = self.rules.entry(name.clone()).or_default();
            let new = applied.state.outlet(name).map(Arc::as_ref);
            let added = new.map(|new| added_to(old, new, model.last_stamp)).unwrap_or_default();
            let is_full =
                new.is_some_and(|it| it.waiting.len() >= limit(Limit::QueuedNotices, QUEUED_MAX));
            let states = (&model.actual.before, applied);
            let resolving = deliveries.alerts.on_entry(
                (judge, &mut self.count),
                states,
                new,
                (&added, is_full),
            );
            resolving.iter().for_each(|it| deliveries.expect(it.id(), &it.job, judge.at));
            for (Happening { execution, job, occasions }, len) in happenings.iter().zip(&series) {
                if occasions.contains(&Occasion::Success)
                    && resolving.iter().any(|it| it.execution == *execution)
                {
                    continue;
                }
                let mut keys = occasions.iter().filter(|it| old.rule.on.contains(it));
                let Some(job) = job.as_ref().and_then(|job| applied.state.job(job)) else {
                    deliveries.optional.extend(keys.map(|occasion| (*execution, *occasion)));
                    continue;
                };
                let sent = keys.find(|it| !is_held_back(&old.rule, **it, occasions, *len));
                if let Some(occasion) = sent.filter(|_| {
                    covers(&old.rule, &job.spec)
                        && reaches(&model.rules.teams, name, &job.spec.name)
                }) {
                    deliveries.expect((*execution, *occasion), &job.spec.name, judge.at);
                }
            }
            for notice in added.iter().filter(|it| model.declined.has(&it.job)) {
                let key = notice.id();
                let is_known =
                    deliveries.due.contains_key(&key) || deliveries.sent.contains_key(&key);
                if is_known && applied.state.level() < Level::VERDICTS {
                    deliveries.shared.insert(key);
                }
                deliveries.due.entry(key).or_insert((notice.job.clone(), judge.at));
                deliveries.unsent.insert(key);
            }
            let is_saved =
                saved_rule(command) == Some(name) || new.is_none_or(|it| it.rule != old.rule);
            if is_saved && queued(old).next().is_some() {
                deliveries.changes.push(judge.at);
                coverage.note(match new {
                    Some(_) => Situation::RuleChangedWithNotices,
                    None => Situation::RuleDeletedWithNotices,
                });
            }
            let Some(new) = new else {
                deliveries.take_lost(None);
                continue;
            };
            if is_saved || is_full || matches!(command, Command::Told { .. } | Command::Delivery(_))
            {
                let lost = deliveries.take_lost(Some(new));
                let counted = if is_full { new.dropped.saturating_sub(old.dropped) } else { 0 };
                let holds = lost.is_empty() || NoticeDropped.allows(lost.len() as u64 <= counted);
                let index = applied.index;
                self.count.check(judge, holds, || {
                    format!("entry {index} drops {lost:?} of {name}, and counts {counted}")
                });
            }
        }
    }

    /// A job that has stopped is reported, and a failed call alerts once: a rule for all failures
    /// does not report a called run together with the workflow that has failed because of it.
    fn check_stops_and_calls(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        after: &AppliedEntry<'_>,
    ) {
        let before = &model.actual.before;
        stopped_jobs::check((judge, &mut self.count), before, after);
        for (name, old) in before.outlets().filter(|_| before.level() >= Level::STOPPED_JOBS) {
            let is_plain = old.rule.after_failures.is_none() && old.rule.channel == "webhook";
            let Some(new) = after.state.outlet(name).filter(|_| is_plain) else { continue };
            let mut failures = added_to(old, new, model.last_stamp);
            failures.retain(|it| it.occasion == Occasion::Failure && !it.reason.contains("paused"));
            for called in failures.iter().filter_map(|it| after.find(it.execution)) {
                let Some(caller) = called.caller() else { continue };
                let cause = format!("run {} of job {}: failed", called.group, called.job);
                let is_twice = failures
                    .iter()
                    .any(|it| it.execution == caller.run && it.reason.contains(&cause));
                let is_cancelled =
                    after.find(caller.run).is_some_and(|it| it.course.cancelled.is_some());
                self.count.check(judge, !is_twice || CallerCancelled.allows(is_cancelled), || {
                    format!("{name} reports {} and also its caller {}", called.id, caller.run)
                });
            }
        }
    }

    /// A rule may report the events of the change that saves it.
    fn on_saved_rules(&mut self, model: &Model, applied: &AppliedEntry<'_>) {
        for (name, new) in applied.state.outlets() {
            if model.actual.before.outlet(name).is_none_or(|old| old.rule != new.rule) {
                let keys = queued(new).filter(|(id, _)| {
                    // The notice of a backfill that this change stops has the id of its last run,
                    // or its own.
                    id.claim == applied.index
                        || model.actual.before.backfills().any(|it| it.id == *id)
                        || model.actual.records.contains_key(id)
                        || model.is_copied(*id)
                });
                self.rules.entry(name.clone()).or_default().optional.extend(keys);
            }
            if model.actual.before.outlet(name).is_none() {
                self.rules.entry(name.clone()).or_default().alerts = OpenAlerts::of(new);
            }
        }
    }

    /// A server becomes the leader. It knows only from the log what was sent.
    pub(crate) fn on_leader(&mut self, at: Mono) {
        self.elections.push(at);
    }

    /// The receiver of a rule has accepted a message.
    pub(crate) fn on_taken(
        &mut self,
        (at, rule): (Mono, &str),
        (notices, receipts): (&[Arc<Notice>], &[Receipt]),
        is_confirmed: bool,
    ) {
        let deliveries = self.rules.entry(rule.to_owned()).or_default();
        for notice in notices {
            let sent = deliveries.sent.entry(notice.id()).or_insert_with(|| {
                let replies = vec![Replies::default(); receipts.len()];
                Sent { job: notice.job.clone(), last_at: at, unconfirmed: 0, replies }
            });
            sent.unconfirmed += usize::from(!is_confirmed || sent.last_at + RESULT_WAIT < at);
            sent.last_at = at;
            for (replies, receipt) in sent.replies.iter_mut().zip(receipts) {
                replies.accepted += usize::from(*receipt == Receipt::Accepted);
                replies.is_rejected |= *receipt == Receipt::Rejected;
            }
        }
    }

    /// Returns a notification that came up by `until` and was not sent yet.
    pub(crate) fn overdue(&self, until: Option<Mono>) -> Option<String> {
        self.rules.iter().find_map(|(name, deliveries)| {
            let ((id, occasion), job) = deliveries.missing(until).next()?;
            Some(format!(
                "a recipient of {name} got no notification about {id} of {job}: {occasion}"
            ))
        })
    }

    /// The run is over. All that came up by `until` has to be sent.
    pub(crate) fn on_end(&mut self, judge: &mut Judge, until: Option<Mono>) {
        let overdue = self.overdue(until);
        self.count.check(judge, overdue.is_none(), || overdue.unwrap_or_default());
        for (name, deliveries) in &self.rules {
            for (key, Sent { job, last_at, unconfirmed, replies }) in &deliveries.sent {
                let due = deliveries.due.get(key).map(|(_, at)| *at);
                self.count.check(judge, due.is_some() || deliveries.optional.contains(key), || {
                    format!("the notification {key:?} of {job} was invented for {name}")
                });
                let explains = |at: &&Mono| Some(**at + ELECTION_BEFORE) >= due && *at <= last_at;
                let causes = self.elections.iter().skip(1).chain(&deliveries.changes);
                let most = 1 + unconfirmed + causes.filter(explains).count();
                let count = replies.iter().map(|it| it.accepted).max().unwrap_or(0);
                self.count.check(
                    judge,
                    count <= 1
                        || NoticeRepeated.allows(count <= most)
                        || OlderLevel.allows(deliveries.shared.contains(key)),
                    || {
                        format!(
                            "a recipient of {name} got {key:?} of {job} {count} times, not {most}"
                        )
                    },
                );
            }
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns the notifications that an entry with this stamp has added to a queue, the newest first.
fn added_to<'a>(
    old: &NotificationQueue,
    new: &'a NotificationQueue,
    stamp: Wall,
) -> Vec<&'a Notice> {
    let is_old = |it| old.waiting.iter().rev().any(|known| Arc::ptr_eq(known, it));
    new.waiting
        .iter()
        .rev()
        .take_while(|it| it.at == stamp && !is_old(*it))
        .map(Arc::as_ref)
        .collect()
}

/// Returns the name of the rule that a command saves or deletes.
fn saved_rule(command: &Command) -> Option<&String> {
    let Command::Rule(ClusterRule::Notify { name, .. }) = command else { return None };
    Some(name)
}

/// Returns whether a rule is for a job.
fn covers(rule: &Notify, spec: &JobSpec) -> bool {
    let is_named = |pattern: &String| matches(pattern, spec.name.as_str());
    (rule.jobs.is_empty() || rule.jobs.iter().any(is_named))
        && (rule.labels.is_empty() || rule.labels.iter().any(|label| has_label(spec, label)))
}

/// Returns the notifications that wait, for all recipients or for a deferred one.
fn queued(queue: &NotificationQueue) -> impl Iterator<Item = Key> {
    let deferred = queue.deferred.values().flat_map(|mail| &mail.notices);
    queue.waiting.iter().chain(deferred).map(|notice| notice.id())
}
