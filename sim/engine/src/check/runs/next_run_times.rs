//! The checker `next instants`: the next scheduled time that a job shows. It has to be the first
//! time of its schedule that is not decided. The reference model's
//! [`schedule`](crate::check::schedule) computes it independently of the product.
//!
//! After a change of the cluster's time zone, the new zone applies to every job without one of its
//! own, except for a time that was already due.

use cronclave_core::id::JobName;
use cronclave_core::time::Wall;

use super::ledger::Ledger;
use crate::check::model::state::Model;
use crate::check::model::steps::Step;
use crate::check::schedule::{FORESEEN, Next};
use crate::check::violations::{Count, Judge, Verdict, say};

#[derive(Debug)]
pub(crate) struct NextRunTimes {
    count: Count,
}

impl NextRunTimes {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("next instants") }
    }

    /// A log entry was applied to the reference model, and to `runs`.
    pub(crate) fn on_steps(
        &mut self,
        judge: &mut Judge,
        model: &Model,
        runs: &Ledger,
        steps: &[Step],
    ) {
        for step in steps {
            let job = match step {
                Step::Timed { spec, .. } => &spec.name,
                Step::Instant { job, .. } | Step::Waits { job, .. } => job,
                Step::Write { .. }
                | Step::Defined { .. }
                | Step::Stopped { .. }
                | Step::Moved { .. }
                | Step::Decided(_)
                | Step::RuleEffect(_)
                | Step::Opened(_)
                | Step::Closed { .. } => continue,
            };
            self.compare(judge, model, runs, job);
        }
    }

    fn compare(&mut self, judge: &mut Judge, model: &Model, runs: &Ledger, name: &JobName) {
        let (Some(job), Some(plan)) = (model.jobs.get(name), runs.plan_of(name)) else { return };
        // A next time that is already decided only asks the leader for the one after it.
        if job.spec.disabled || job.next.is_some_and(|next| next <= job.cursor) {
            return;
        }
        let Some(fits) = is_next(job.next, plan.next, model.last_stamp) else { return };
        self.count.check(judge, fits, || {
            let (schedule, zone) = (&job.spec.schedule, &job.spec.timezone);
            let (next, cluster) = (say(job.next), &model.zone);
            format!(
                "{name} ({schedule:?} in {zone:?}, by default {cluster:?}) shows {next} as its \
                 next \
                 scheduled time, but that is {:?}",
                plan.next
            )
        });
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}

/// Returns whether a job may show this time; `None` if the right one is unknown.
fn is_next(said: Option<Wall>, next: Next, now: Wall) -> Option<bool> {
    match next {
        Next::At(at) => Some(said == Some(at)),
        Next::Never => Some(said.is_none_or(|said| said >= now + FORESEEN)),
        Next::Unjudged => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::test_cluster::wall;

    #[test]
    fn another_instant_or_none_is_found() {
        let next = Next::At(wall(10));
        assert_eq!(is_next(Some(wall(10)), next, wall(0)), Some(true));
        assert_eq!(is_next(Some(wall(11)), next, wall(0)), Some(false));
        assert_eq!(is_next(None, next, wall(0)), Some(false));
        assert_eq!(is_next(None, Next::Never, wall(0)), Some(true));
        assert_eq!(is_next(Some(wall(9)), Next::Never, wall(0)), Some(false));
        assert_eq!(is_next(Some(wall(9)), Next::Unjudged, wall(0)), None);
    }
}
