//! The period of a run begins at the scheduled time before it, also across a change of the job's
//! schedule: [`Periods`]. This is a rule of the checker `verdicts`.

use std::collections::BTreeMap;

use cronclave_core::dispatch::launch::LaunchSpec;
use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::Job;
use cronclave_core::state::State;
use cronclave_core::state::command::{ClusterRule, Command};
use cronclave_core::time::Wall;
use cronclave_core::values;

use crate::check::applied_entry::AppliedEntry;
use crate::check::violations::{Count, Judge};

/// The number of former schedules that a job remembers, by `docs/reference/limits.md`.
const FORMERS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Periods {
    /// The last scheduled time of each job, unless times may have passed unnoticed since.
    last: BTreeMap<JobName, Wall>,
    /// The newest run of each job, and the time at which its period begins.
    expected: BTreeMap<JobName, (ExecutionId, Wall)>,
    /// The last change that may have moved past times too, such as that of the time zone.
    moved: Option<Wall>,
}

/// Returns whether all times of a job's schedule become due.
fn is_steady(job: &Job) -> bool {
    job.next.is_some() && job.spec.starts_at.or(job.spec.expires_at).is_none()
}

impl Periods {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few commands change scheduled times")]
    pub(super) fn on_entry(
        &mut self,
        (before, after): (&State, &AppliedEntry<'_>),
        command: &Command,
    ) {
        let both = |name| before.job(name).zip(after.state.job(name));
        match command {
            Command::Claim(claims) => {
                let runs = after.created().filter(|it| it.trigger == Trigger::Schedule);
                for run in runs.filter(|it| it.id == it.group) {
                    let last = self.last.remove(&run.job);
                    let is_only =
                        |old: &Job, new: &Job| old.next == Some(run.due) && new.cursor == run.due;
                    if Some(run.due) > self.moved
                        && both(&run.job)
                            .is_some_and(|(old, new)| is_steady(old) && is_only(old, new))
                    {
                        self.expected.extend(last.map(|last| (run.job.clone(), (run.id, last))));
                        self.last.insert(run.job.clone(), run.due);
                    }
                }
                // A time that waits has no record yet.
                for claim in claims.iter().filter(|it| it.trigger == Trigger::Schedule) {
                    if self.last.get(&claim.job) != Some(&claim.due) {
                        self.last.remove(&claim.job);
                    }
                }
            }
            Command::PutJob { spec, .. } => {
                self.expected.remove(&spec.name);
                let is_ahead =
                    |job: &Job| is_steady(job) && job.next > Some(after.state.last_stamp());
                let is_known = |job: &Job| {
                    let formers = job.recent.schedules.iter().filter(|it| !it.is_zone_only());
                    let begins = Vec::from_iter(formers.map(|it| it.since));
                    begins.len() < FORMERS_MAX || begins.first() < self.last.get(&spec.name)
                };
                let is_kept =
                    |old: &Job, new: &Job| is_ahead(old) && is_ahead(new) && is_known(new);
                if !both(&spec.name).is_some_and(|(old, new)| is_kept(old, new)) {
                    self.last.remove(&spec.name);
                }
            }
            Command::ToggleJob { name, .. } => drop(self.last.remove(name)),
            Command::Settings { .. }
            | Command::SetClock { .. }
            | Command::ZoneRules { .. }
            | Command::Rule(ClusterRule::Calendar { .. })
            | Command::Batch(_)
            | Command::Transaction(_)
            | Command::Pass => {
                *self = Self { moved: Some(after.state.last_stamp()), ..Self::default() }
            }
            _ => {}
        }
        for change in after.changes {
            if let Change::Forget(job) = change {
                self.last.remove(job);
            }
        }
    }

    /// A process starts.
    pub(super) fn on_launch(&self, (judge, count): (&mut Judge, &mut Count), spec: &LaunchSpec) {
        let expected = self.expected.get(&spec.job).filter(|(run, _)| *run == spec.execution);
        let given = spec.run.variables.get("CRONCLAVE_PREVIOUS_TIME");
        if let Some(((run, last), given)) = expected.zip(given) {
            count.check(judge, values::time_in(given, None).ok() == Some(*last), || {
                format!(
                    "the period of {run} of {} begins at {given}, and the last ended at {last}",
                    spec.job
                )
            });
        }
    }
}
