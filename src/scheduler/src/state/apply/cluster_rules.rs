//! Changes of the [cluster-wide settings](ClusterRule), and of tokens, roles and teams.

use super::turn::Turn;
use crate::model::access::AccessChange;
use crate::model::definitions::Definition;
use crate::model::execution::{Execution, Outcome};
use crate::model::pause_scope::Scope;
use crate::model::teams::Team;
use crate::state::State;
use crate::state::admission::ReasonKind;
use crate::state::capacity::limits::LIMITS_MAX;
use crate::state::capacity::pauses::{OPEN_MAX, Pause, Pauses};
use crate::state::catalog::pass_tasks::{Times, Work};
use crate::state::command::ClusterRule;
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::time::Wall;

impl State {
    pub(super) fn set_rule(
        &mut self,
        turn: &mut Turn,
        rule: &ClusterRule,
    ) -> Result<Applied, Reject> {
        match rule {
            ClusterRule::Limit { label, max } => self.set_limit(label, *max)?,
            ClusterRule::Pause { scope, reason, allows_edits } => {
                self.pause(turn, scope, None, reason, *allows_edits)?;
            }
            ClusterRule::PauseUntil { scope, reason, allows_edits, end } => {
                self.pause(turn, scope, Some(end.time(turn.stamp)), reason, *allows_edits)?;
            }
            ClusterRule::EndPauses { scopes } => {
                for scope in scopes {
                    self.keep_jumped_pause(scope);
                    self.change_pause(scope, |pauses| pauses.end_if_over(scope, turn.stamp));
                }
            }
            ClusterRule::Resume { scope } => {
                if !self.change_pause(scope, |pauses| pauses.end(scope, turn.stamp)) {
                    return Err(Reject::RuleNotFound);
                }
            }
            ClusterRule::Calendar { name, days } => {
                if self.catalog.set_calendar(name, days.as_ref())? {
                    self.begin_retiming(turn, turn.stamp, Times::Calendar(name.clone()));
                }
            }
            ClusterRule::Misfire(misfire) => self.catalog.set_misfire(*misfire),
            ClusterRule::Secret { name, secret } => {
                self.security.set_secret(name, secret.as_ref())?
            }
            ClusterRule::Notify { name, rule } => self.alerts.set_notify(name, rule.as_ref())?,
        }
        Ok(Applied::SettingsChanged)
    }

    pub(super) fn pause(
        &mut self,
        turn: &Turn,
        scope: &Scope,
        until: Option<Wall>,
        reason: &str,
        allows_edits: bool,
    ) -> Result<(), Reject> {
        // The whole cluster can always be paused, for an emergency.
        let has_place = *scope == Scope::Cluster || self.pauses().get(scope).is_some();
        if self.pauses().len() >= OPEN_MAX && !(has_place && self.level >= Level::NO_SILENT_LIMITS)
        {
            return Err(Reject::TooManyRules(self.pauses().len() as u64));
        }
        if let Scope::Job(name) = scope
            && !self.catalog.jobs().contains_key(name)
        {
            return Err(Reject::JobNotFound);
        }
        let (from, reason) = (turn.stamp, reason.to_owned());
        if until.is_none_or(|until| from < until) {
            // The team that has repaired its job ends a pause after failures.
            let is_locked =
                turn.locks() && ReasonKind::of(&reason) != Some(ReasonKind::FailurePause);
            let pause =
                Pause { scope: scope.clone(), from, until, reason, allows_edits, is_locked };
            self.change_pause(scope, |pauses| pauses.begin(pause));
        }
        Ok(())
    }

    fn set_limit(&mut self, label: &str, max: Option<u32>) -> Result<(), Reject> {
        let is_change =
            self.limits().max_of(label).is_some() && self.level >= Level::NO_SILENT_LIMITS;
        if max.is_some() && self.limits().len() >= LIMITS_MAX && !is_change {
            return Err(Reject::TooManyRules(self.limits().len() as u64));
        }
        let has_label = |execution: &Execution| {
            let job = match execution.course.step.is_some() && self.level >= Level::LIMITS_OF_STEPS
            {
                true => self.job_of(execution),
                false => self.job(&execution.job).cloned(),
            };
            job.is_some_and(|it| it.spec.has_label(label))
                && !self.teams().is_foreign(label, execution.job.as_str())
        };
        let counts_retries = self.level >= Level::LIMITS_OF_RETRIES;
        let begun = self
            .open()
            .filter(|it| it.outcome != Outcome::Waiting || (counts_retries && it.is_retry()));
        let found = self.found().flat_map(|it| self.limit_shares(it)).filter(|(_, spec)| {
            spec.has_label(label) && !self.teams().is_foreign(label, spec.name.as_str())
        });
        let runs = begun.filter(|execution| has_label(execution)).map(|it| it.group);
        let runs = runs.chain(found.map(|(run, _)| run)).collect();
        self.capacity.set_limit(label, max, runs);
        self.sort_queues();
        Ok(())
    }

    /// Changes the pauses, and updates the timetable, which does not list jobs that are paused by
    /// name, label or team. A pause of the whole cluster does not change it.
    pub(super) fn change_pause<T>(
        &mut self,
        scope: &Scope,
        change: impl FnOnce(&mut Pauses) -> T,
    ) -> T {
        let was_paused = self.pauses().get(scope).is_some();
        let changed = self.capacity.change_pauses(change);
        self.trim_pauses();
        self.forget_owner(&Definition::Pause(scope.clone(), None));
        match scope {
            Scope::Job(name) => {
                if let Some(job) = self.job(name).cloned() {
                    self.catalog.relist(&job, self.capacity.pauses());
                }
            }
            Scope::Label(label) if was_paused != self.pauses().get(scope).is_some() => {
                self.relist(Work::Relist(label.clone()));
            }
            Scope::Team(name) if was_paused != self.pauses().get(scope).is_some() => {
                let prefixes = self.teams().get(name).map(|team| team.prefixes.clone());
                self.relist(Work::RelistUnder(prefixes.unwrap_or_default()));
            }
            Scope::Label(_) | Scope::Team(_) | Scope::Cluster => {}
        }
        changed
    }

    fn relist(&mut self, work: Work) {
        self.catalog.begin_relisting(work, self.capacity.pauses(), self.level);
    }

    pub(super) fn change_access(&mut self, change: &AccessChange) -> Result<Applied, Reject> {
        self.security.change_access(change)?;
        if let AccessChange::SetTeam { name, team } = change {
            let old = self.capacity.teams().get(name).cloned();
            let both = old.as_ref().zip(team.as_ref());
            let has_same_names = both.is_some_and(|(old, new)| old.prefixes == new.prefixes);
            self.capacity.set_teams(&self.security.access().teams);
            if !has_same_names {
                let jobs = |team: &Team| self.catalog.jobs_under(&team.prefixes).count();
                let live = self.runs.open().values().chain(self.runs.found().values());
                self.capacity.recount(jobs, live);
                self.sort_queues();
                if self.pauses().get(&Scope::Team(name.clone())).is_some() {
                    let prefixes = old.iter().chain(team).flat_map(|it| it.prefixes.clone());
                    self.relist(Work::RelistUnder(prefixes.collect()));
                }
            }
        }
        Ok(Applied::SettingsChanged)
    }
}
