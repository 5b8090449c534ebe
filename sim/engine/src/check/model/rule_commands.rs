//! Changes of cluster-wide rules in the reference model.

use std::sync::Arc;

use cronclave_core::jobs::calendars::Calendar;
use cronclave_core::jobs::execution::Outcome;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::pause_scope::{PauseEnd, Scope};
use cronclave_core::state::command::ClusterRule;
use cronclave_core::state::level::Level;
use cronclave_core::time::Wall;

use super::cluster_rules::{Limit, Pause};
use super::executions::ExpectedExecution;
use super::job_times::ask_anew;
use super::state::Model;
use super::steps::{EntryContext, RuleEffect, Step};
use crate::check::terms::is_under;

impl Model {
    /// Changes a rule of the cluster. Returns false if the change is not allowed.
    pub(crate) fn rule(&mut self, context: &mut EntryContext<'_>, rule: &ClusterRule) -> bool {
        match rule {
            ClusterRule::Limit { label, max } => self.limit(label, *max),
            ClusterRule::Pause { scope, .. } => return self.pause(context, scope, None),
            ClusterRule::PauseUntil { scope, end, .. } => {
                let end = match *end {
                    PauseEnd::After(duration) => context.stamp + duration,
                    PauseEnd::At(time) => time,
                };
                return self.pause(context, scope, Some(end));
            }
            ClusterRule::EndPauses { scopes } => {
                for scope in scopes {
                    self.end_if_over(context, scope);
                }
            }
            ClusterRule::Resume { scope } => {
                if self.end_if_over(context, scope) {
                    return true;
                }
                let at = self.rules.at;
                let Some(pause) = self.rules.open(scope) else { return false };
                (pause.until, pause.over_at) = (Some(context.stamp), Some(at));
                context.steps.push(Step::RuleEffect(RuleEffect::Resumed(scope.clone())));
            }
            ClusterRule::Calendar { name, days } => {
                return self.calendar(context, name, days.as_ref());
            }
            ClusterRule::Misfire(misfire) => {
                let before = std::mem::replace(&mut self.rules.misfire, *misfire);
                self.rules.misfire_before.push((before, (context.stamp, self.rules.at)));
            }
            // Notifications follow from the results of runs: see `notifications`.
            ClusterRule::Notify { .. } => {}
            ClusterRule::Secret { name, secret } => {
                let before = match secret {
                    Some(secret) => {
                        self.rules.secrets.insert(name.clone(), Arc::clone(secret));
                        true
                    }
                    None => self.rules.secrets.remove(name).is_some(),
                };
                context.steps.push(Step::RuleEffect(RuleEffect::Secret(name.clone())));
                return before;
            }
        }
        true
    }

    /// Begins a pause, or gives the one in force another end.
    pub(super) fn pause(
        &mut self,
        context: &mut EntryContext<'_>,
        scope: &Scope,
        planned_end: Option<Wall>,
    ) -> bool {
        if let Scope::Job(name) = scope
            && !self.jobs.contains_key(name)
        {
            return false;
        }
        let from = context.stamp;
        if planned_end.is_some_and(|end| end <= from) {
            return true;
        }
        self.end_if_over(context, scope);
        if let Some(pause) = self.rules.open(scope) {
            pause.planned_end = planned_end;
        } else {
            let scope = scope.clone();
            self.rules.pauses.push(Pause { scope, from, until: None, planned_end, over_at: None });
        }
        context.steps.push(Step::RuleEffect(RuleEffect::Paused(scope.clone())));
        true
    }

    /// Ends a pause as of its planned end, and returns true, if that end has passed.
    fn end_if_over(&mut self, context: &mut EntryContext<'_>, scope: &Scope) -> bool {
        let Some(pause) = self.rules.open(scope) else { return false };
        pause.until = pause.planned_end.filter(|end| *end <= context.stamp);
        if pause.until.is_some() {
            context.steps.push(Step::RuleEffect(RuleEffect::Resumed(scope.clone())));
        }
        pause.until.is_some()
    }

    /// Runs that are active when a limit is set count for it.
    fn limit(&mut self, label: &str, max: Option<u32>) {
        let Some(max) = max else {
            self.rules.limits.remove(label);
            return;
        };
        if let Some(limit) = self.rules.limits.get_mut(label) {
            limit.max = max;
            return;
        }
        let is_of = |ours: &&ExpectedExecution| {
            // Older clusters count a step by the labels of its job.
            let step = ours.step.as_ref().filter(|_| self.level >= Level(10));
            let spec = step.or(self.jobs.get(&ours.job).map(|job| &job.spec));
            spec.is_some_and(|spec| is_under(&self.rules.teams, spec, label))
        };
        let started = self.executions.open_rows().filter(|ours| {
            ours.outcome != Outcome::Waiting || (ours.attempt > 1 && self.level >= Level(10))
        });
        let found = self.actual.before.found().flat_map(|it| self.shares_of(it));
        let found = found.filter(|(_, spec)| is_under(&self.rules.teams, spec, label));
        let runs = started.filter(is_of).map(|it| it.group).chain(found.map(|it| it.0)).collect();
        self.rules.limits.insert(label.to_owned(), Limit { max, runs });
    }

    /// Jobs with the calendar follow it at once. A calendar that jobs use cannot be deleted.
    fn calendar(
        &mut self,
        context: &mut EntryContext<'_>,
        name: &str,
        days: Option<&Arc<Calendar>>,
    ) -> bool {
        let names = |spec: &JobSpec| spec.rules().calendars.iter().any(|own| own == name);
        match days {
            Some(days) if self.rules.calendars.get(name) == Some(days) => return true,
            Some(days) => drop(self.rules.calendars.insert(name.to_owned(), Arc::clone(days))),
            None if self.jobs.values().any(|job| names(&job.spec)) => return false,
            None => return self.rules.calendars.remove(name).is_some(),
        }
        for job in self.jobs.values_mut().filter(|job| names(&job.spec)) {
            ask_anew(context, job, self.level);
        }
        true
    }
}
