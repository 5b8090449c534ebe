//! Detects situations of jobs and their schedules: [`WorkloadSituations`].

use std::collections::BTreeMap;

use cronclave_core::dispatch::leader::CLAIMS_MAX;
use cronclave_core::id::JobName;
use cronclave_core::jobs::execution::Trigger;
use cronclave_core::jobs::job::JobSpec;
use cronclave_core::jobs::late_times::Span;
use cronclave_core::time::Wall;

use super::{Coverage, Situation};
use crate::check::model::state::Model;
use crate::check::model::steps::Step;

/// For this many scheduled times, the number of due jobs is counted.
const INSTANTS_MAX: usize = 16;

/// Number of the third attempt.
const THIRD: u32 = 3;

/// What has to be remembered to detect these situations.
#[derive(Debug, Default)]
pub(crate) struct WorkloadSituations {
    /// The time zone of the cluster, once it has one.
    zone: String,
    /// Number of jobs that were claimed for each of the last scheduled times.
    due: BTreeMap<Wall, usize>,
}

impl WorkloadSituations {
    /// An entry was applied to the reference model, with these effects.
    pub(crate) fn on_steps(&mut self, coverage: &mut Coverage, model: &Model, steps: &[Step]) {
        if self.zone != model.zone {
            if !self.zone.is_empty() {
                coverage.note(Situation::ZoneChanged);
            }
            self.zone.clone_from(&model.zone);
        }
        let is_end = steps.iter().any(|step| matches!(step, Step::Closed { .. }));
        for step in steps {
            match step {
                Step::Instant { job, span, .. } | Step::Waits { job, span } => {
                    self.on_instant(coverage, model, job, *span);
                }
                Step::Opened(id) => {
                    let Some(expected) = model.executions.get(*id) else { continue };
                    if expected.trigger != Trigger::Retry && expected.group != expected.id {
                        coverage.note(Situation::RanOnSeveral);
                    }
                    if expected.attempt == THIRD {
                        coverage.note(Situation::RunRetriedAgain);
                    }
                }
                Step::Defined { revision: None, .. } if is_end => {
                    coverage.note(Situation::EphemeralEnded);
                }
                Step::Write { .. }
                | Step::Decided(_)
                | Step::Defined { .. }
                | Step::Timed { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::RuleEffect(_)
                | Step::Closed { .. } => {}
            }
        }
    }

    fn on_instant(&mut self, coverage: &mut Coverage, model: &Model, job: &JobName, span: Span) {
        let has = |at: fn(&JobSpec) -> Option<Wall>, due: Wall| {
            model.jobs.get(job).is_some_and(|job| at(&job.spec) == Some(due))
        };
        if has(|spec| spec.starts_at, span.first) {
            coverage.note(Situation::DueAtItsStart);
        }
        if has(|spec| spec.expires_at, span.last) {
            coverage.note(Situation::DueAtItsEnd);
        }
        let count = self.due.entry(span.last).or_default();
        *count += 1;
        if *count == CLAIMS_MAX + 1 {
            coverage.note(Situation::ManyDueAtOnce);
        }
        if self.due.len() > INSTANTS_MAX {
            self.due.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use cronclave_core::id::{ExecutionId, LogIndex};
    use cronclave_core::jobs::execution::Outcome;

    use super::*;
    use crate::check::model::steps::Track;

    fn instant(job: usize, due: i64) -> Step {
        let due = Wall::from_secs(due);
        Step::Instant {
            job: JobName::new(&format!("job-{job}")).unwrap(),
            span: Span { first: due, last: due, count: 1 },
            has_reason: true,
            outcome: Outcome::Claimed,
            track: Track::Present,
        }
    }

    #[test]
    fn jobs_that_are_due_at_once_are_counted_over_several_entries() {
        let (mut workload, mut coverage) = (WorkloadSituations::default(), Coverage::default());
        let model = Model::default();
        let steps: Vec<Step> = (0..CLAIMS_MAX).map(|job| instant(job, 30)).collect();
        workload.on_steps(&mut coverage, &model, &steps);
        workload.on_steps(&mut coverage, &model, &[instant(0, 31)]);
        assert_eq!(coverage.count(Situation::ManyDueAtOnce), 0);
        workload.on_steps(&mut coverage, &model, &[instant(CLAIMS_MAX, 30)]);
        assert_eq!(coverage.count(Situation::ManyDueAtOnce), 1);
    }

    #[test]
    fn a_zone_is_changed_after_the_first_and_a_job_ends_with_its_success() {
        let (mut workload, mut coverage) = (WorkloadSituations::default(), Coverage::default());
        let mut model = Model::default();
        for zone in ["UTC", "Asia/Kolkata"] {
            model.zone = zone.to_owned();
            workload.on_steps(&mut coverage, &model, &[]);
        }
        assert_eq!(coverage.count(Situation::ZoneChanged), 1);
        let gone = Step::Defined { job: JobName::new("a").unwrap(), revision: None };
        workload.on_steps(&mut coverage, &model, std::slice::from_ref(&gone));
        assert_eq!(coverage.count(Situation::EphemeralEnded), 0, "a client deleted it");
        let id = ExecutionId { claim: LogIndex(1), slot: 0 };
        let closed = Step::Closed { id, has_row: true, is_corrected: false };
        workload.on_steps(&mut coverage, &model, &[closed, gone]);
        assert_eq!(coverage.count(Situation::EphemeralEnded), 1);
    }
}
