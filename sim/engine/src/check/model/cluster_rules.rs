//! Cluster-wide rules in the reference model: [`ClusterRules`].
//!
//! Limits by label, pauses, calendars and the misfire policy. [`Model`](super::state::Model) asks
//! here what the rules say about a run. `docs/reference/runs.md` documents them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::calendars::Calendar;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::options::{CatchUp, Misfire};
use cronclave_core::jobs::pause_scope::Scope;
use cronclave_core::jobs::secrets::Secret;
use cronclave_core::jobs::teams::Teams;
use cronclave_core::state::level::Level;
use cronclave_core::time::{Mono, Wall};

use crate::check::terms::{covers, has_interval, has_label, is_under};
use crate::clock::BEGIN;

/// How late a run may start if no rule says otherwise.
const MISFIRE_GRACE: Duration = Duration::from_secs(3_600);

/// From this level on, a scheduled run that waits keeps the deadline of its scheduled time.
pub(crate) const ONE_DEADLINE: Level = Level(10);

/// The first level at which a workflow waits, starts and ends like a job without steps.
pub(crate) const STEP_DETAILS: Level = Level(10);

/// The same if late runs do not start at all. A change of the leader takes less.
const ON_TIME: Duration = Duration::from_secs(5);

/// The longest time from the calculation of a claim to its log entry.
const UNDER_WAY_MAX: Duration = Duration::from_secs(3);

/// Returns whether the entry with this `stamp` followed a change that was not committed yet.
fn is_before_commit(stamp: Wall, (stamped, committed): (Wall, Mono)) -> bool {
    (stamped..=BEGIN + committed.saturating_since(Mono::ZERO)).contains(&stamp)
}

/// All rules, and what the checkers need to know about their past.
#[derive(Debug, Default)]
pub(crate) struct ClusterRules {
    /// The runs that share the place of a caller in the limit of a label. `steps` judges that.
    pub(super) lent: BTreeSet<(ExecutionId, String)>,
    pub(crate) limits: BTreeMap<String, Limit>,
    /// The runs that count beyond their ends, because a lost execution of theirs is live.
    pub(super) kept: BTreeSet<ExecutionId>,
    /// Whether a run that counts already also needs the limits that its job has got since.
    pub(super) counts_new_labels: bool,
    pub(crate) teams: Teams,
    /// Present and past pauses.
    pub(crate) pauses: Vec<Pause>,
    pub(crate) calendars: BTreeMap<String, Arc<Calendar>>,
    pub(crate) secrets: BTreeMap<String, Arc<Secret>>,
    pub(super) misfire: Misfire,
    /// The earlier misfire policies of the cluster, each with the stamp and the commit of its end.
    pub(super) misfire_before: Vec<(Misfire, (Wall, Mono))>,
    /// The latest time to which the clock was set back.
    put_back_to: Option<Wall>,
    /// The executions that were waiting when the clock was set back.
    pub(super) waited_across_jump: BTreeSet<ExecutionId>,
    /// When the entry that is being applied was committed.
    pub(crate) at: Mono,
}

/// The most runs of jobs with a label that may be active at a time.
#[derive(Debug)]
pub(crate) struct Limit {
    pub(crate) max: u32,
    /// The runs that count, each identified by its first execution.
    pub(crate) runs: BTreeSet<ExecutionId>,
}

#[derive(Clone, Debug)]
pub(crate) struct Pause {
    pub(crate) scope: Scope,
    pub(crate) from: Wall,
    pub(crate) until: Option<Wall>,
    /// The time at which the pause ends by itself.
    pub(crate) planned_end: Option<Wall>,
    /// When its end was committed. Without a quorum, that may be long after the entry's time stamp.
    pub(crate) over_at: Option<Mono>,
}

/// The misfire policy of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lateness {
    pub(crate) policy: CatchUp,
    pub(crate) grace: Duration,
    pub(crate) max: Option<u64>,
}

impl Default for Lateness {
    fn default() -> Self {
        Self { policy: CatchUp::All, grace: MISFIRE_GRACE, max: None }
    }
}

impl ClusterRules {
    /// Returns whether a pause applies to a job.
    pub(crate) fn covers(&self, scope: &Scope, spec: &JobSpec) -> bool {
        covers(&self.teams, scope, spec)
    }

    /// Returns whether a label of a step is paused now.
    pub(crate) fn holds_step(&self, step: &JobSpec) -> bool {
        let mut open = self.pauses.iter().filter(|pause| pause.until.is_none());
        open.any(|pause| matches!(&pause.scope, Scope::Label(it) if has_label(step, it)))
    }

    /// Returns whether the job is paused now.
    pub(crate) fn is_paused(&self, spec: &JobSpec) -> bool {
        self.pauses.iter().any(|pause| pause.until.is_none() && self.covers(&pause.scope, spec))
    }

    /// Returns whether one pause of this job includes both times, and so all between them.
    pub(crate) fn were_in_pause(&self, spec: &JobSpec, first: Wall, last: Wall) -> bool {
        self.pauses.iter().any(|pause| {
            let end = pause.until.or(pause.planned_end);
            let is_in = pause.from <= first && end.is_none_or(|end| last < end);
            is_in && self.covers(&pause.scope, spec)
        })
    }

    /// Returns whether a pause of this job that began before `first` ended so recently that the
    /// claim with this `stamp` may have been calculated before.
    pub(crate) fn were_nearly_in_pause(&self, spec: &JobSpec, first: Wall, stamp: Wall) -> bool {
        self.pauses.iter().any(|pause| {
            let is_recent = |until: Wall| stamp.saturating_since(until) <= UNDER_WAY_MAX;
            let is_known = |over: Mono| {
                self.at.saturating_since(over) <= UNDER_WAY_MAX
                    || pause.until.is_some_and(|until| is_before_commit(stamp, (until, over)))
            };
            let has_just_ended =
                pause.until.is_some_and(is_recent) || pause.over_at.is_some_and(is_known);
            pause.from <= first && has_just_ended && self.covers(&pause.scope, spec)
        })
    }

    /// Returns whether a late time of this job may originally have been later. When the clock is
    /// set back, intervals move with it, but past pauses do not.
    pub(crate) fn may_have_moved(&self, spec: &JobSpec, due: Wall) -> bool {
        has_interval(spec) && self.put_back_to.is_some_and(|to| due <= to)
    }

    /// Returns whether a limit applies to this job.
    pub(crate) fn is_limited(&self, spec: &JobSpec) -> bool {
        self.limits.keys().any(|label| is_under(&self.teams, spec, label))
    }

    /// Returns whether a limit keeps this run from starting. A run that already counts may
    /// continue.
    pub(crate) fn is_full(&self, spec: &JobSpec, run: Option<ExecutionId>) -> bool {
        let counts = run.is_some_and(|run| self.counts(run)) && !self.counts_new_labels;
        let is_reached = |(label, limit): (&String, &Limit)| {
            limit.is_reached()
                && run.is_none_or(|run| {
                    !limit.runs.contains(&run) && !self.lent.contains(&(run, label.clone()))
                })
                && is_under(&self.teams, spec, label)
        };
        !counts && self.limits.iter().any(is_reached)
    }

    pub(super) fn counts(&self, run: ExecutionId) -> bool {
        self.limits.values().any(|limit| limit.runs.contains(&run))
    }

    /// A run of the job got its nodes: counts it for all limits of the job.
    pub(crate) fn begin_run(&mut self, spec: &JobSpec, run: ExecutionId) {
        if self.counts(run) && !self.counts_new_labels {
            return;
        }
        for (label, limit) in &mut self.limits {
            if is_under(&self.teams, spec, label) && !self.lent.contains(&(run, label.clone())) {
                limit.runs.insert(run);
            }
        }
    }

    /// The last execution of a run has ended.
    pub(crate) fn end_run(&mut self, run: ExecutionId) {
        if self.kept.contains(&run) {
            return;
        }
        for limit in self.limits.values_mut() {
            limit.runs.remove(&run);
        }
    }

    /// Returns the misfire policy of this job: its own, or else that of the cluster.
    pub(crate) fn lateness(&self, spec: &JobSpec) -> Lateness {
        lateness_by(self.misfire, spec)
    }

    /// Returns the policies that were replaced so recently that the entry with this `stamp` may
    /// have been calculated by them. Several changes may have been on their way into the log.
    fn recent_misfires(&self, stamp: Wall) -> impl Iterator<Item = Misfire> {
        let is_recent = move |change: (Wall, Mono)| {
            (change.0..=change.0 + UNDER_WAY_MAX).contains(&stamp)
                || is_before_commit(stamp, (change.0, change.1 + UNDER_WAY_MAX))
        };
        self.misfire_before.iter().rev().take_while(move |it| is_recent(it.1)).map(|it| it.0)
    }

    /// Returns the misfire policies of this job by the recent ones of the cluster.
    pub(crate) fn lateness_before(&self, spec: &JobSpec, stamp: Wall) -> Vec<Lateness> {
        self.recent_misfires(stamp).map(|before| lateness_by(before, spec)).collect()
    }

    /// Returns how long a waiting run may wait, by the present policy or the one before a recent
    /// change, whichever is shorter. The policy `none` applies only to a run that `is_scheduled`.
    pub(crate) fn patience(&self, spec: &JobSpec, is_scheduled: bool, stamp: Wall) -> Duration {
        let own = spec.rules().misfire.grace;
        let by = |cluster: Misfire| match is_scheduled {
            true => lateness_by(cluster, spec).grace,
            false => own.or(cluster.grace).unwrap_or(MISFIRE_GRACE),
        };
        self.recent_misfires(stamp).map(by).fold(by(self.misfire), Duration::min)
    }

    /// The job was deleted, and its pauses with it.
    pub(crate) fn forget(&mut self, job: &JobName) {
        self.pauses.retain(|pause| pause.scope != Scope::Job(job.clone()));
    }

    /// The clock is set back to `to`. Times after that lie in the future again.
    pub(crate) fn put_back(&mut self, to: Wall) {
        self.put_back_to = self.put_back_to.max(Some(to));
        self.pauses.retain(|pause| pause.until.is_none_or(|until| until <= to));
        for pause in &mut self.pauses {
            pause.from = pause.from.min(to);
        }
    }

    pub(super) fn open(&mut self, scope: &Scope) -> Option<&mut Pause> {
        self.pauses.iter_mut().find(|pause| pause.until.is_none() && pause.scope == *scope)
    }
}

/// Returns the misfire policy of a job in a cluster with this default.
pub(crate) fn lateness_by(cluster: Misfire, spec: &JobSpec) -> Lateness {
    let own = spec.rules().misfire;
    let policy = own.policy.or(cluster.policy).unwrap_or(CatchUp::All);
    let usual = if policy == CatchUp::None { ON_TIME } else { MISFIRE_GRACE };
    // The window of `@after`, which simulated clients give in seconds.
    let window =
        spec.schedule.split_once("<PT").and_then(|(_, it)| it.strip_suffix('S')?.parse().ok());
    let grace = own.grace.or(cluster.grace).or(window.map(Duration::from_secs)).unwrap_or(usual);
    Lateness { policy, grace, max: own.max.or(cluster.max).map(u64::from) }
}

impl Limit {
    pub(crate) fn is_reached(&self) -> bool {
        self.runs.len() >= self.max as usize
    }
}
