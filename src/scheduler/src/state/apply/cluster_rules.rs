//! Queries and changes of the [cluster-wide settings](ClusterRule): limits, pauses, calendars and
//! defaults.

use crate::id::{ExecutionId, JobName};
use crate::jobs::definitions::Definition;
use crate::jobs::execution::Outcome;
use crate::jobs::job::JobSpec;
use crate::jobs::options::Misfire;
use crate::jobs::pause_scope::Scope;
use crate::state::State;
use crate::state::command::ClusterRule;
use crate::state::command_result::{Applied, Reject};
use crate::state::level::Level;
use crate::state::limits::{LIMITS_MAX, Limits};
use crate::state::pauses::{OPEN_MAX, Pause, Pauses};
use crate::state::turn::Turn;
use crate::time::Wall;

impl State {
    /// Returns the limits on runs of jobs with a label.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns the pauses in force, and the last ones that ended.
    pub fn pauses(&self) -> &Pauses {
        &self.pauses
    }

    /// Returns the cluster's default for late scheduled times.
    pub fn misfire(&self) -> Misfire {
        self.misfire
    }

    /// Returns what happens with late scheduled times of this job, by its own options and the
    /// cluster's defaults.
    pub fn misfire_of(&self, spec: &JobSpec) -> Misfire {
        spec.rules().misfire.or(self.misfire)
    }

    pub(super) fn set_rule(&mut self, turn: &Turn, rule: &ClusterRule) -> Result<Applied, Reject> {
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
                    self.change_pause(scope, |pauses| pauses.end_if_over(scope, turn.stamp));
                }
            }
            ClusterRule::Resume { scope } => {
                if !self.change_pause(scope, |pauses| pauses.end(scope, turn.stamp)) {
                    return Err(Reject::RuleNotFound);
                }
            }
            ClusterRule::Calendar { name, days } => self.set_calendar(turn, name, days.as_ref())?,
            ClusterRule::Misfire(misfire) => self.misfire = *misfire,
            ClusterRule::Secret { name, secret } => self.set_secret(name, secret.as_ref())?,
            ClusterRule::Notify { name, rule } => self.set_notify(name, rule.as_ref())?,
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
        let has_place = *scope == Scope::Cluster || self.pauses.get(scope).is_some();
        if self.pauses.len() >= OPEN_MAX && !(has_place && self.level >= Level::NO_SILENT_LIMITS) {
            return Err(Reject::TooManyRules(self.pauses.len() as u64));
        }
        if let Scope::Job(name) = scope
            && !self.jobs.contains_key(name)
        {
            return Err(Reject::JobNotFound);
        }
        let (from, reason) = (turn.stamp, reason.to_owned());
        if until.is_none_or(|until| from < until) {
            let pause = Pause { scope: scope.clone(), from, until, reason, allows_edits };
            self.change_pause(scope, |pauses| pauses.begin(pause));
        }
        Ok(())
    }

    fn set_limit(&mut self, label: &str, max: Option<u32>) -> Result<(), Reject> {
        let is_change =
            self.limits.max_of(label).is_some() && self.level >= Level::NO_SILENT_LIMITS;
        if max.is_some() && self.limits.len() >= LIMITS_MAX && !is_change {
            return Err(Reject::TooManyRules(self.limits.len() as u64));
        }
        let has_label = |job: &JobName| {
            self.jobs.get(job).is_some_and(|it| it.spec.has_label(label))
                && !self.teams().is_foreign(label, job.as_str())
        };
        let has_node = self.open.values().filter(|record| record.outcome != Outcome::Waiting);
        let mut runs: Vec<ExecutionId> =
            has_node.filter(|record| has_label(&record.job)).map(|record| record.group).collect();
        runs.sort_unstable();
        runs.dedup();
        self.limits.set(label, max, runs);
        self.sort_queues();
        Ok(())
    }

    /// Changes the pauses, and updates the timetable, which does not list jobs that are paused by
    /// name or by label. A pause of the whole cluster does not change it.
    fn change_pause<T>(&mut self, scope: &Scope, change: impl FnOnce(&mut Pauses) -> T) -> T {
        let was_paused = self.pauses.get(scope).is_some();
        let changed = change(&mut self.pauses);
        self.trim_pauses();
        self.forget_owner(&Definition::Pause(scope.clone(), None));
        match scope {
            Scope::Job(name) => self.job(name).cloned().into_iter().for_each(|it| self.relist(&it)),
            Scope::Label(label) if was_paused != self.pauses.get(scope).is_some() => {
                self.begin_relisting(label);
            }
            Scope::Label(_) | Scope::Cluster => {}
        }
        changed
    }
}
