//! The events of runs in a log entry, as `docs/guides/notifications.md` defines them:
//! [`Happenings`].

use std::collections::{BTreeMap, BTreeSet};

use cronclave_core::history::change::Change;
use cronclave_core::id::{ExecutionId, JobName};
use cronclave_core::jobs::execution::{Marks, Outcome};
use cronclave_core::jobs::notifications::Occasion;
use cronclave_core::jobs::run_status::JobStatus;
use cronclave_core::state::State;
use cronclave_core::state::command::Command;
use cronclave_core::state::level::Level;

use super::stopped_jobs::is_reported_with;
use crate::check::applied_entry::AppliedEntry;
use crate::check::model::state::Model;
use crate::check::model::steps::{RuleEffect, Step};

/// An event of a run.
#[derive(Debug)]
pub(crate) struct Happening {
    pub(crate) execution: ExecutionId,
    /// Its job; `None` if that is gone, so that any rule may report it and none has to.
    pub(crate) job: Option<JobName>,
    /// The names under which rules can ask for it, the most specific one first.
    pub(crate) occasions: &'static [Occasion],
}

/// Finds the events of one entry after the other.
#[derive(Debug, Default)]
pub(crate) struct Happenings {
    /// The last ended run of each job, and whether it succeeded.
    over: BTreeMap<JobName, (ExecutionId, bool)>,
    /// The last attempts that have not succeeded, by their runs and their first lost attempts.
    failures: BTreeMap<ExecutionId, BTreeMap<ExecutionId, (ExecutionId, Outcome)>>,
}

impl Happenings {
    /// Returns the events of an entry that was applied to the state `before`, and to the model.
    pub(crate) fn of_entry(
        &mut self,
        (before, applied): (&State, &AppliedEntry<'_>),
        command: &Command,
        (model, steps): (&Model, &[Step]),
    ) -> Vec<Happening> {
        if before.level() >= Level::VERDICTS {
            self.note_failures(applied);
        }
        let mut all = self.ends(before, model, steps);
        let job_of = |id| {
            let expected = model.executions.get(id).filter(|expected| expected.is_of(&model.jobs));
            expected.map(|execution| execution.job.clone())
        };
        let mut add = |execution, occasions| {
            all.push(Happening { execution, job: job_of(execution), occasions });
        };
        let mut reported: BTreeSet<ExecutionId> = unplaced_retries(applied).collect();
        if let Command::Started { execution, .. } | Command::Finished { execution, .. } = command {
            reported.insert(*execution);
        } else if let Command::Mark(marked) = command {
            reported.extend(marked.iter().map(|(id, _)| *id));
        }
        for new in model.actual.records.values().filter(|it| it.node.is_none()) {
            let has_begun = before.open_execution(new.id).map(|old| old.started_at.is_some());
            if new.is_approval() && new.outcome.is_open() && has_begun.is_none() {
                add(new.id, &[Occasion::Approval][..]);
            } else if new.course.workflow.is_some() && new.started_at.is_some() {
                reported.insert(new.id);
                let old = before.open_execution(new.id);
                if new.lateness().is_some() && old.is_some_and(|it| it.lateness().is_none()) {
                    add(new.id, &[Occasion::Start]);
                }
            }
        }
        for old in reported.into_iter().filter_map(|id| before.open_execution(id)) {
            if old.outcome == Outcome::Claimed && matches!(command, Command::Started { .. }) {
                add(old.id, &[Occasion::Start]);
            }
            let unknown = Marks { is_late: true, is_overdue: true };
            let marks = applied.find(old.id).map_or(unknown, |new| new.course.marks);
            if marks.is_late && !old.course.marks.is_late {
                add(old.id, &[Occasion::Late]);
            }
            if marks.is_overdue && !old.course.marks.is_overdue {
                add(old.id, &[Occasion::Overdue]);
            }
        }
        for change in applied.changes {
            if let Change::Put(execution) = change
                && (execution.outcome == Outcome::Missed
                    || is_reported_with(applied.state, execution))
            {
                let job = model.jobs.contains_key(&execution.job).then(|| execution.job.clone());
                all.push(Happening {
                    execution: execution.id,
                    job,
                    occasions: &[Occasion::Missed],
                });
            }
        }
        // A workflow reports for its steps. Which events a declined job has is not checked.
        for it in &mut all {
            if model.executions.get(it.execution).is_some_and(|expected| expected.is_step())
                && !matches!(it.occasions, [Occasion::Approval | Occasion::Overdue])
            {
                it.occasions = &[];
            }
        }
        all.retain(|it| !it.job.as_ref().is_some_and(|job| model.declined.has(job)));
        all
    }

    fn note_failures(&mut self, applied: &AppliedEntry<'_>) {
        for change in applied.changes {
            let Change::Put(execution) = change else { continue };
            let is_good = matches!(execution.outcome, Outcome::Succeeded | Outcome::Skipped)
                || execution.is_spare();
            let run = self.failures.entry(execution.group).or_default();
            let known = run.get(&execution.first_lost()).copied();
            let is_unplaced = execution.node.is_none()
                && execution.attempt > 1
                && execution.outcome == Outcome::Failed;
            // Neither an older attempt nor a retry without a node says what has become of the work.
            if is_good
                || !known.is_some_and(|(id, it)| {
                    id > execution.id || (it == Outcome::Lost && is_unplaced)
                })
            {
                run.retain(|first, (id, _)| {
                    *first != execution.first_lost() && Some(*id) != execution.course.after
                });
                run.extend(
                    (!is_good)
                        .then_some((execution.first_lost(), (execution.id, execution.outcome))),
                );
            }
        }
    }

    /// Returns the result of a run on all its nodes, if it is known.
    fn outcome_of(&self, run: ExecutionId) -> Option<Outcome> {
        let all = self.failures.get(&run)?;
        let order = [Outcome::Failed, Outcome::Lost, Outcome::Cancelled];
        Some(
            order
                .into_iter()
                .find(|it| all.values().any(|own| own.1 == *it))
                .unwrap_or(Outcome::Succeeded),
        )
    }

    /// Returns the ends of runs.
    fn ends(&mut self, before: &State, model: &Model, steps: &[Step]) -> Vec<Happening> {
        use Occasion::{Failure, Lost, Paused, Recovery, Success};
        let (mut all, mut has_failed) = (Vec::new(), BTreeMap::new());
        for step in steps {
            if let Step::RuleEffect(RuleEffect::Renamed(from, to)) = step {
                let last = self.over.remove(from);
                self.over.extend(last.map(|last| (to.clone(), last)));
            }
            let Step::Closed { id, has_row: true, is_corrected } = step else { continue };
            let Some(expected) = model.executions.get(*id) else { continue };
            let Some(job) = model.jobs.get(&expected.job) else {
                // Its end has deleted its job, and the reference model does not know the result.
                let occasions = &[Recovery, Success, Lost, Failure];
                all.push(Happening { execution: *id, job: None, occasions });
                continue;
            };
            let corrected =
                job.last_group.filter(|(group, _)| *is_corrected && *group == expected.group);
            let ended = model.ended_runs.get(id).copied();
            let Some((ends, is_paused)) = ended.or(corrected.map(|(_, ends)| (ends, false))) else {
                // A late result can correct this run when the job is no longer declined.
                let last = job.last_group.filter(|_| model.declined.has(&expected.job));
                let last = last.map(|(run, ends)| (run, ends.succeeded > 0 && ends.failed == 0));
                self.over.extend(last.map(|it| (expected.job.clone(), it)));
                continue;
            };
            let is_good = ends.succeeded > 0 && ends.failed == 0;
            let was_bad = has_failed.insert(&expected.job, !is_good).unwrap_or_else(|| {
                let status = before.job(&expected.job).map(|job| job.status);
                matches!(status, Some(JobStatus::Failed | JobStatus::PartiallyFailed))
            });
            // A corrected result is only news if it changes the result of the run.
            let now = (expected.group, is_good);
            let is_known = self.over.insert(expected.job.clone(), now) == Some(now);
            if is_known && before.level() < Level(9) {
                // An older cluster announces the failure again.
                all.push(Happening { execution: *id, job: None, occasions: &[Failure] });
            }
            let outcome = self.outcome_of(expected.group).unwrap_or(expected.outcome);
            if is_known || (outcome == Outcome::Cancelled && !is_paused) {
                continue;
            }
            let occasions: &[Occasion] = match (is_good, was_bad) {
                (true, true) => &[Recovery, Success],
                (true, false) => &[Success],
                (false, _) if is_paused && outcome == Outcome::Lost => &[Paused, Lost, Failure],
                (false, _) if is_paused => &[Paused, Failure],
                (false, _) if outcome == Outcome::Lost => &[Lost, Failure],
                (false, _) => &[Failure],
            };
            all.push(Happening { execution: *id, job: Some(expected.job.clone()), occasions });
        }
        all
    }
}

/// Returns the retries that have failed or were cancelled before they got a node. They end as other
/// attempts do, so they can turn out to be late. One that a late success replaces does not count.
fn unplaced_retries<'a>(applied: &AppliedEntry<'a>) -> impl Iterator<Item = ExecutionId> + use<'a> {
    applied.changes.iter().filter_map(|change| {
        let Change::Put(execution) = change else { return None };
        let is_given_up =
            execution.outcome == Outcome::Failed || execution.course.cancelled.is_some();
        (execution.attempt > 1 && execution.node.is_none() && is_given_up).then_some(execution.id)
    })
}
