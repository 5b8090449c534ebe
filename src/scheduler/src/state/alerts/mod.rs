//! What the cluster reports about runs: notifications, problems and counts: [`Alerts`].

mod check;
pub mod notification_queue;
pub mod run_counts;
pub mod run_problems;

use std::sync::Arc;

use imbl::OrdMap;

use self::notification_queue::{NotificationQueue, OpenAlert};
use self::run_counts::DailyCounts;
use self::run_problems::{Ended, JobProblem, Kind};
use crate::id::JobName;
use crate::model::definitions::Definition;
use crate::model::execution::Execution;
use crate::model::execution_totals::Totals;
use crate::model::job::Job;
use crate::model::lineage::Rename;
use crate::model::notifications::{Notice, Notify};
use crate::model::recent::Acknowledgement;
use crate::model::workflow_run::cut_at_hidden_call;
use crate::state::collections::{only, readers};
use crate::state::command_result::{Applied, Reject};
use crate::state::delivery::DeliveryResult;
use crate::state::level::Level;
use crate::time::Wall;
use crate::verdict::recent::RecentAccounts;

/// The most notification rules in a cluster.
pub const RULES_MAX: usize = 1_000;

/// The notification rules with their queues, the problems of jobs, and the counts of executions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Alerts {
    queues: OrdMap<String, Arc<NotificationQueue>>,
    problems: OrdMap<JobName, Arc<Vec<JobProblem>>>,
    /// The notes about problems of the cluster.
    acknowledged: Vec<Arc<Acknowledgement>>,
    tally: DailyCounts,
    totals: Totals,
    /// The accounts of the last scheduled times that went wrong. No entry is empty.
    accounts: OrdMap<JobName, Arc<RecentAccounts>>,
}

impl Alerts {
    readers! {
        queues: OrdMap<String, Arc<NotificationQueue>>,
        problems: OrdMap<JobName, Arc<Vec<JobProblem>>>,
        acknowledged: Vec<Arc<Acknowledgement>>,
        tally: DailyCounts,
        totals: Totals,
        accounts: OrdMap<JobName, Arc<RecentAccounts>>,
    }

    pub(crate) fn new(
        queues: OrdMap<String, Arc<NotificationQueue>>,
        problems: OrdMap<JobName, Arc<Vec<JobProblem>>>,
        acknowledged: Vec<Arc<Acknowledgement>>,
        (tally, totals): (DailyCounts, Totals),
    ) -> Self {
        Self { queues, problems, acknowledged, tally, totals, accounts: OrdMap::new() }
    }

    /// Takes the accounts of a snapshot, or those for the view of a role.
    pub(crate) fn restore_accounts(&mut self, accounts: Vec<(JobName, Arc<RecentAccounts>)>) {
        self.accounts = accounts.into();
    }

    /// Keeps only some rules, and the problems and accounts of some jobs, for the view of a role.
    pub(crate) fn retain(&mut self, rules: impl Fn(&str) -> bool, jobs: impl Fn(&JobName) -> bool) {
        self.queues = only(&self.queues, |name| rules(name));
        self.problems = only(&self.problems, &jobs);
        self.accounts = only(&self.accounts, jobs);
    }

    /// Removes the errors of called jobs that are not shown from the problems of their callers.
    pub(crate) fn hide_calls(
        &mut self,
        shows: &dyn Fn(&JobName) -> bool,
        calls_hidden: &dyn Fn(&JobName) -> bool,
    ) {
        for (job, mut problems) in self.problems.clone() {
            let mut is_changed = false;
            for problem in Arc::make_mut(&mut problems) {
                // The reason names only the first failed step, and the lines may be of another.
                let may_be_hidden =
                    problem.reason.contains(" more have failed") && calls_hidden(&job);
                if cut_at_hidden_call(&mut problem.reason, shows) || may_be_hidden {
                    (problem.last_line, problem.error_line) = Default::default();
                    is_changed = true;
                }
            }
            if is_changed {
                self.problems.insert(job, problems);
            }
        }
    }

    /// Saves or deletes a notification rule. If the rule existed before, its unsent notifications
    /// stay.
    pub(crate) fn set_notify(
        &mut self,
        name: &str,
        rule: Option<&Arc<Notify>>,
    ) -> Result<(), Reject> {
        let Some(rule) = rule else {
            return self.queues.remove(name).map(drop).ok_or(Reject::RuleNotFound);
        };
        if let Some(queue) = self.queues.get_mut(name) {
            let queue = Arc::make_mut(queue);
            queue.rule = Arc::clone(rule);
            // The new rule may have another address.
            queue.trouble = None;
            queue.dropped_at = None;
            return Ok(());
        }
        if self.queues.len() >= RULES_MAX {
            return Err(Reject::TooManyRules(self.queues.len() as u64));
        }
        self.queues.insert(name.to_owned(), Arc::new(NotificationQueue::new(rule)));
        Ok(())
    }

    /// Records the result of a message with the notifications of `rule` before the number `upto`.
    /// `refusal` is the error, or empty if the message was sent.
    pub(crate) fn settle_queue(
        &mut self,
        (now, level): (Wall, Level),
        rule: &str,
        upto: u64,
        refusal: &str,
    ) -> Result<Applied, Reject> {
        let queue = self.queues.get_mut(rule).ok_or(Reject::RuleNotFound)?;
        Arc::make_mut(queue).settle(now, upto, refusal, level);
        Ok(Applied::SettingsChanged)
    }

    /// Records a delivery result that differs between messages or recipients.
    pub(crate) fn record_delivery(
        &mut self,
        (now, level): (Wall, Level),
        result: &DeliveryResult,
    ) -> Result<Applied, Reject> {
        let queue = self.queues.get_mut(&result.rule).ok_or(Reject::RuleNotFound)?;
        Arc::make_mut(queue).record(now, result, level);
        Ok(Applied::SettingsChanged)
    }

    /// Adds a notification to the queue of a rule.
    pub(crate) fn push(&mut self, rule: &str, notice: Notice, level: Level) {
        debug_assert!(self.queues.contains_key(rule), "there is no rule {rule}");
        if let Some(queue) = self.queues.get_mut(rule) {
            Arc::make_mut(queue).push(Arc::new(notice), level);
        }
    }

    /// Opens the alert of a job at a rule, or resolves it with `None`.
    pub(crate) fn set_alert(&mut self, rule: &str, job: &JobName, alert: Option<OpenAlert>) {
        if let Some(queue) = self.queues.get_mut(rule) {
            let alerts = &mut Arc::make_mut(queue).alerts;
            match alert {
                Some(alert) => drop(alerts.insert(job.clone(), alert)),
                None => drop(alerts.remove(job)),
            }
        }
    }

    /// Changes the patterns of job names in a setting, if it is a notification rule.
    pub(crate) fn edit_patterns(&mut self, setting: &Definition, edit: impl Fn(&mut Vec<String>)) {
        if let Definition::Notification(name, _) = setting
            && let Some(queue) = self.queues.get_mut(name)
        {
            edit(&mut Arc::make_mut(&mut Arc::make_mut(queue).rule).jobs);
        }
    }

    /// Records the problems and recoveries that an ended execution shows. Problems that are old at
    /// the time `proven` are deleted.
    pub(crate) fn record_problems(
        &mut self,
        end: Ended<'_>,
        (now, proven): (Wall, Wall),
        level: Level,
    ) {
        let Ended { job, record: execution, .. } = end;
        let before = self.problems.get(&execution.job).map_or(&[][..], |it| it);
        if before.is_empty() && Kind::all_of(execution).next().is_none() {
            return;
        }
        let mut problems = before.to_vec();
        problems.retain(|problem| problem.recovered_at.is_none() || !problem.is_old(proven));
        for problem in problems.iter_mut().filter(|it| end.ends(it.kind, it.time)) {
            problem.recovered_at.get_or_insert(now);
        }
        for kind in Kind::all_of(execution) {
            let mut problem = JobProblem::of(execution, kind, now);
            // Older servers, which apply the same log, do not keep that line.
            if level < Level::ACKNOWLEDGEMENTS {
                problem.error_line = String::new();
            } else if level < Level::ERROR_CAUSES {
                problem.error_line = JobProblem::error_line_of_level_9(execution);
            }
            if level >= Level::VERDICTS {
                problem.time = job.scheduled_time_of(execution);
            }
            let is_later = |it: &&mut JobProblem| {
                it.kind == kind && it.recovered_at.is_none() && it.time > problem.time
            };
            match problems.iter_mut().find(is_later) {
                // The error of a rerun must not hide that of a later time.
                Some(later) if end.is_old() => later.count = later.count.saturating_add(1),
                Some(_) | None => problem.add_to(&mut problems),
            }
        }
        if problems.is_empty() {
            self.problems.remove(&execution.job);
        } else if problems != before {
            problems.shrink_to_fit();
            self.problems.insert(execution.job.clone(), Arc::new(problems));
        }
    }

    /// Adds a problem that no single execution shows.
    pub(crate) fn add_problem(&mut self, mut problem: JobProblem) {
        let problems = Arc::make_mut(self.problems.entry(problem.job.clone()).or_default());
        let earlier = problems.iter().find(|it| it.kind == problem.kind);
        problem.arrears = earlier.map(|it| it.arrears).unwrap_or_default();
        problem.add_to(problems);
    }

    /// Adds an ended execution to the accounts of its job. Returns whether that can matter.
    pub(crate) fn book(
        &mut self,
        job: &Job,
        execution: &Execution,
        now: Wall,
        level: Level,
    ) -> bool {
        let known = self.accounts.get(&execution.job);
        let matters = RecentAccounts::begins_with(execution)
            || known.is_some_and(|it| it.concerns(execution) || it.has_old(now));
        if matters {
            Arc::make_mut(self.accounts.entry(execution.job.clone()).or_default()).add(
                job,
                execution,
                level >= Level::MARKED_STEPS,
            );
        }
        matters
    }

    /// Changes the accounts of a job, if it has any.
    pub(crate) fn edit_accounts(&mut self, job: &JobName, edit: impl FnOnce(&mut RecentAccounts)) {
        let Some(accounts) = self.accounts.get_mut(job) else { return };
        edit(Arc::make_mut(accounts));
        if **accounts == RecentAccounts::default() {
            self.accounts.remove(job);
        }
    }

    /// Lets each problem of a job say which of its scheduled times are made up.
    pub(crate) fn update_arrears(&mut self, job: &JobName) {
        for problem in self.problems.get_mut(job).into_iter().flat_map(Arc::make_mut) {
            let known = self.accounts.get(job).zip(problem.kind.verdict());
            let arrears = known.map(|(accounts, own)| accounts.arrears(|verdict| verdict == own));
            problem.arrears = arrears.unwrap_or_default();
        }
    }

    pub(crate) fn forget_problems(&mut self, job: &JobName) {
        self.problems.remove(job);
    }

    pub(crate) fn forget_job(&mut self, job: &JobName) {
        self.forget_problems(job);
        self.accounts.remove(job);
    }

    /// Removes the times after `now` from the accounts and problems of a job, after a wrong date.
    pub(crate) fn forget_future(&mut self, job: &JobName, now: Wall) {
        self.edit_accounts(job, |it| it.forget_future(now));
        self.update_arrears(job);
        let Some(problems) = self.problems.get_mut(job).map(Arc::make_mut) else { return };
        // The times that the jump has passed are not missed. A failure is real at any date.
        problems.retain(|it| it.kind != Kind::Missed || it.since <= now);
        for problem in problems.iter_mut() {
            if problem.kind == Kind::Missed && problem.last_at > now {
                problem.count = problem.arrears.count.max(1);
            }
            problem.since = problem.since.min(now);
            problem.last_at = problem.last_at.min(now);
            problem.time = problem.time.min(now);
            problem.recovered_at = problem.recovered_at.min(Some(now));
        }
        if problems.is_empty() {
            self.forget_problems(job);
        }
    }

    pub(crate) fn rename(&mut self, rename: Rename<'_>) {
        if let Some(accounts) = self.accounts.remove(rename.from) {
            self.accounts.insert(rename.to.clone(), accounts);
        }
        if let Some(mut problems) = self.problems.remove(rename.from) {
            Arc::make_mut(&mut problems).iter_mut().for_each(|it| rename.name(&mut it.job));
            self.problems.insert(rename.to.clone(), problems);
        }
    }

    /// Changes the notes about problems of the cluster.
    pub(crate) fn change_notes(&mut self, change: impl Fn(&mut Vec<Arc<Acknowledgement>>)) {
        change(&mut self.acknowledged);
    }

    /// Changes the daily counts of the cluster.
    pub(crate) fn change_tally(&mut self, change: impl Fn(&mut DailyCounts)) {
        change(&mut self.tally);
    }

    /// Adds an ended execution to the totals.
    pub(crate) fn count_end(&mut self, execution: &Execution) {
        self.totals.count(execution);
    }
}
