//! Creation of notifications about runs.
//!
//! The log entry that ends a run, or marks it as late, adds a [`Notice`] to the
//! [`NotificationQueue`] of each rule that matches. The notification stays there until the leader
//! has sent it, so none is lost when a leader dies. If one was being sent at that moment, it is
//! sent again with the same id.
//!
//! A notification about a problem opens an [alert](OpenAlert). The next success resolves it, unless
//! that is a rerun for an earlier time.

use std::sync::Arc;

use super::old_levels::execution_before_verdicts;
use super::run_ends::RunEnd;
use super::turn::Turn;
use crate::history::change::Change;
use crate::id::{ExecutionId, JobName};
use crate::model::execution::{Execution, Marks, Outcome};
use crate::model::job::{Job, JobSpec};
use crate::model::notifications::{Notice, Notify, Occasion};
use crate::model::run_status::JobStatus;
use crate::state::State;
use crate::state::alerts::notification_queue::{NotificationQueue, OpenAlert};
use crate::state::delivery::shortened;
use crate::state::level::Level;
use crate::time::Wall;
use crate::verdict::recent::is_problem;

/// An event of a run.
#[derive(Clone, Copy)]
struct RunEvent<'a> {
    spec: &'a JobSpec,
    row: &'a Execution,
    /// The names of the event. A rule gets only the first of them that it asks for.
    occasions: &'a [Occasion],
    /// Whether a run has succeeded, and leaves nothing to do for its time.
    is_done: bool,
    /// The failures in a row of the job, at the end of a run. `None` for a pause and for the result
    /// of a backfill, which no further failure would follow.
    failures: Option<u32>,
    /// The rules that do not get the event.
    except: &'a [String],
}

impl<'a> RunEvent<'a> {
    /// Returns an event that is not the result of a run.
    fn new(spec: &'a JobSpec, row: &'a Execution, occasions: &'a [Occasion]) -> Self {
        Self { spec, row, occasions, is_done: false, failures: None, except: &[] }
    }
}

impl State {
    /// Adds a notification to each matching rule. `occasions` describe one event, and a rule gets
    /// only the first of them that it asks for.
    pub(super) fn notice(
        &mut self,
        now: Wall,
        spec: &JobSpec,
        execution: &Execution,
        occasions: &[Occasion],
    ) {
        self.publish(now, &RunEvent::new(spec, execution, occasions));
    }

    fn publish(&mut self, now: Wall, event: &RunEvent<'_>) {
        let RunEvent { spec, row, .. } = *event;
        let rules = self.outlets().filter(|(name, _)| self.may_notify(name, &spec.name));
        let rules = rules.filter(|(name, _)| !event.except.contains(name));
        let found = rules.filter_map(|(name, queue)| {
            let is_left_to_caller = self.is_reported_by_caller(name, &queue.rule, event);
            let (occasion, alert) = self.reaction(queue, event, is_left_to_caller);
            let mut notice =
                occasion.map(|occasion| self.notice_for(queue, now, (spec, row), occasion));
            if let Some(notice) = notice.as_mut().filter(|it| it.occasion.is_bad())
                && let Some(count) = queue.rule.after_failures.and(event.failures)
            {
                notice.reason = shortened(&format!("{count} failures in a row: {}", row.reason));
            }
            let is_news = notice.is_some() || alert.as_ref() != queue.alerts.get(&spec.name);
            is_news.then(|| (name.clone(), notice, alert))
        });
        for (name, notice, alert) in found.collect::<Vec<_>>() {
            self.alerts.set_alert(&name, &spec.name, alert);
            if let Some(notice) = notice {
                self.alerts.push(&name, notice, self.level);
            }
        }
    }

    /// Returns whether the event is the end of a called run whose failure would also let a calling
    /// workflow fail, and the rule `name` would report that to the same receivers.
    fn is_reported_by_caller(&self, name: &str, rule: &Notify, event: &RunEvent<'_>) -> bool {
        // A monitor has to hear of every run of its job.
        if self.level < Level::STOPPED_JOBS
            || event.failures.is_none()
            || !rule.on.contains(&Occasion::Failure)
            || Notify::is_monitor(&rule.channel)
        {
            return false;
        }
        let to = rule.settings.get("to");
        let is_for_owners = rule.channel == "mail" && to.is_none_or(|to| to.trim().is_empty());
        let reports = |job: &Arc<Job>| {
            rule.covers(&job.spec)
                && self.may_notify(name, &job.spec.name)
                && rule.after_failures <= Some(job.recent.failed_in_row.saturating_add(1))
                && (!is_for_owners || job.spec.owner_email == event.spec.owner_email)
        };
        let fails_too = |it: &&Execution| {
            it.course.cancelled.is_none() && !self.step_of(it).is_some_and(|step| step.may_fail)
        };
        let mut callers = self.enclosing(event.row).take_while(fails_too);
        callers.any(|it| it.course.step.is_none() && self.job(&it.job).is_some_and(reports))
    }

    /// Returns what a rule sends for an event, and the alert that the job has there afterwards.
    fn reaction(
        &self,
        queue: &NotificationQueue,
        event: &RunEvent<'_>,
        is_left_to_caller: bool,
    ) -> (Option<Occasion>, Option<OpenAlert>) {
        let (RunEvent { spec, row, occasions, is_done, failures, .. }, rule) =
            (*event, &queue.rule);
        let (open, rerun_for) = (queue.alerts.get(&spec.name).copied(), self.rerun_time(row));
        let stays = open.filter(|alert| !is_done || rerun_for.is_some_and(|it| it < alert.time));
        let hears_recovery = rule.is_pager() || rule.on.contains(&Occasion::Recovery);
        if open != stays && hears_recovery {
            return (Some(Occasion::Recovery), None);
        }
        let is_monitor = Notify::is_monitor(&rule.channel);
        let is_old =
            || rerun_for.zip(self.job(&spec.name)).is_some_and(|(it, job)| it < job.status_time);
        // A backfill has one notification for all its runs, and a run has one for all its steps.
        let is_single = row.backfill().is_none() && row.course.step.is_none();
        let is_early = failures.is_some() && failures < rule.after_failures;
        let is_sent = |occasion: &Occasion| match occasion {
            Occasion::Failure | Occasion::Lost if is_early || is_left_to_caller => false,
            // Without an open alert, the receiver has not heard of the failures.
            Occasion::Recovery if rule.after_failures.is_some() || is_left_to_caller => false,
            Occasion::Approval => true,
            Occasion::Overdue => row.backfill().is_none(),
            Occasion::Recovery => stays.is_none() && (is_single || rerun_for.is_some()),
            // A monitor would take these for the state of the job.
            Occasion::Start => is_single && !(is_monitor && is_old()),
            Occasion::Success => is_single && !(is_monitor && (stays.is_some() || is_old())),
            Occasion::Failure
            | Occasion::Missed
            | Occasion::Late
            | Occasion::Paused
            | Occasion::Lost => is_single,
        };
        let asked = occasions.iter().copied().find(|it| rule.on.contains(it) && is_sent(it));
        match asked {
            Some(_) if !rule.covers(spec) => (None, stays),
            Some(it)
                if it.is_bad()
                    && (hears_recovery || is_monitor)
                    && self.level >= Level::VERDICTS =>
            {
                let time = self.job(&spec.name).map(|job| job.scheduled_time_of(row));
                (asked, stays.max(time.map(|time| OpenAlert { time, execution: row.id })))
            }
            _ => (asked, stays),
        }
    }

    fn notice_for(
        &self,
        queue: &NotificationQueue,
        now: Wall,
        (spec, execution): (&JobSpec, &Execution),
        occasion: Occasion,
    ) -> Notice {
        // The rounds of a run have one id, and the notifications of a backfill that of some run.
        let event =
            self.rerun_time(execution).and(self.applied).map(|index| queue.next_event(index));
        let made_up = (occasion == Occasion::Recovery && execution.reason.is_empty())
            .then(|| self.alerts.accounts().get(&spec.name)?.arrears(is_problem).text());
        Notice {
            occasion,
            job: spec.name.clone(),
            execution: if event.is_some() {
                execution.id
            } else {
                execution_before_verdicts(execution)
            },
            at: now,
            due: self.rerun_time(execution).unwrap_or(execution.due),
            started: execution.started_at,
            node: execution.node.as_ref().map(|node| node.name.to_string()).unwrap_or_default(),
            reason: made_up.flatten().unwrap_or_else(|| shortened(&execution.reason)),
            owner_email: spec.owner_email.to_string(),
            event,
        }
    }

    /// Resolves the alerts of a job that is deleted or gets the name `to`. Pagers know it by its
    /// name, so no later run would. Other receivers get their recovery under the new name.
    pub(super) fn release_alerts(&mut self, now: Wall, job: &JobName, to: Option<&JobName>) {
        let open = self.outlets().filter_map(|(name, queue)| {
            let alert = *queue.alerts.get(job)?;
            let notice = queue.rule.is_pager().then(|| Notice {
                occasion: Occasion::Recovery,
                job: job.clone(),
                execution: alert.execution,
                at: now,
                due: alert.time,
                started: None,
                node: String::new(),
                reason: format!("the job was {}", if to.is_some() { "renamed" } else { "deleted" }),
                owner_email: String::new(),
                event: self.applied.map(|index| queue.next_event(index)),
            });
            Some((name.clone(), alert, notice))
        });
        for (name, alert, notice) in open.collect::<Vec<_>>() {
            self.alerts.set_alert(&name, job, None);
            if let Some(notice) = notice {
                self.alerts.push(&name, notice, self.level);
            } else if let Some(to) = to.filter(|to| self.may_notify(&name, to)) {
                self.alerts.set_alert(&name, to, Some(alert));
            }
        }
    }

    /// Adds notifications for the start of an execution, and for new marks.
    pub(super) fn notice_start(&mut self, now: Wall, before: Marks, id: ExecutionId) {
        if self.alerts.queues().is_empty() {
            return;
        }
        let Some(execution) = self.open_execution(id).cloned() else { return };
        self.notice_marks(now, before, &execution);
        if let Some(job) = self.job(&execution.job).cloned() {
            self.notice(now, &job.spec, &execution, &[Occasion::Start]);
        }
    }

    /// Adds notifications for the end of a run. Nothing is sent for a cancelled one.
    pub(super) fn notice_end(&mut self, now: Wall, job: &Job, end: RunEnd, execution: &Execution) {
        let occasions: &[Occasion] = match end.status {
            _ if end.outcome == Outcome::Cancelled => &[],
            JobStatus::Success if end.is_recovery => &[Occasion::Recovery, Occasion::Success],
            JobStatus::Success => &[Occasion::Success],
            JobStatus::Failed | JobStatus::PartiallyFailed if end.outcome == Outcome::Lost => {
                &[Occasion::Lost, Occasion::Failure]
            }
            JobStatus::Failed | JobStatus::PartiallyFailed => &[Occasion::Failure],
            JobStatus::Untriggered => &[],
        };
        let failures = Some(job.recent.failed_in_row);
        let event = RunEvent::new(&job.spec, execution, occasions);
        self.publish(now, &RunEvent { is_done: end.is_done, failures, ..event });
    }

    /// Adds notifications for marks that an execution did not have before.
    pub(super) fn notice_marks(&mut self, now: Wall, before: Marks, execution: &Execution) {
        let after = execution.course.marks;
        if before == after || self.alerts.queues().is_empty() {
            return;
        }
        let Some(job) = self.job(&execution.job).cloned() else { return };
        for (is_new, occasion) in [
            (after.is_late && !before.is_late, Occasion::Late),
            (after.is_overdue && !before.is_overdue, Occasion::Overdue),
        ] {
            if is_new {
                self.notice(now, &job.spec, execution, &[occasion]);
            }
        }
    }

    /// Notes the rules that will report a missed called run through its caller. That has to be
    /// decided while the calling step is open.
    pub(super) fn leave_missed_to_caller(&self, turn: &mut Turn, end: &Execution) {
        let (Some(job), Outcome::Missed) = (self.job(&end.job), end.outcome) else { return };
        let event = RunEvent { failures: Some(0), ..RunEvent::new(&job.spec, end, &[]) };
        let rules =
            self.outlets().filter(|(name, it)| self.is_reported_by_caller(name, &it.rule, &event));
        turn.left_to_callers.insert(end.group, rules.map(|(name, _)| name.clone()).collect());
    }

    /// Adds notifications for the missed runs among the changes of the history.
    pub(super) fn notice_missed(&mut self, turn: &Turn) {
        if self.alerts.queues().is_empty() {
            return;
        }
        for change in &turn.changes {
            if let Change::Put(execution) = change
                && execution.outcome == Outcome::Missed
                && let Some(job) = self.job(&execution.job).cloned()
            {
                let except =
                    turn.left_to_callers.get(&execution.group).map_or(&[][..], Vec::as_slice);
                let event = RunEvent::new(&job.spec, execution, &[Occasion::Missed]);
                self.publish(turn.stamp, &RunEvent { except, ..event });
            }
        }
    }
}
