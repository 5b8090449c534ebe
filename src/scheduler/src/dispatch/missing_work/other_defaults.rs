//! Runs for one time that may differ only because the defaults of their job have changed.
//!
//! A record has only the values of its run, so after an edit it does not say whether these were
//! the defaults of that day. That matters if no regular run has set the values of the time.

use std::sync::Arc;

use super::check::Repetition;
use super::losses::{lost_in, takes_up};
use super::terms::Terms;
use super::work::Work;
use crate::model::execution::Execution;
use crate::model::job::Job;
use crate::model::run_values::Values;
use crate::verdict::may_have_effect;
use crate::verdict::recorded::{TimeRecords, is_called};

impl Work {
    /// Asks for consent if a time gets the present defaults, and a run with values from before the
    /// last edit has done work.
    pub(crate) fn check_other_defaults(
        &mut self,
        job: &Job,
        time: &TimeRecords,
        named: &Values,
        terms: &Terms,
    ) {
        let others = other_work(time).filter(|it| has_old_values(job, time, it));
        let others = Vec::from_iter(others.filter(|it| agrees(it, named)));
        if let Some(run) = others.first() {
            let id = run.group;
            let reason =
                format!("the record cannot tell whether run {id} had the defaults of its day");
            self.add_repeat(Repetition::of_run(reason), terms);
        }
        let is_taken_up = |lost: &Execution| time.records.iter().any(|it| takes_up(it, lost));
        if others.iter().any(|it| !is_called(it) && !lost_in(it).is_empty() && !is_taken_up(it)) {
            self.doubt(terms);
        }
    }
}

/// Returns whether a run for `time` has the present defaults, or may have earlier ones.
pub(super) fn may_have_defaults(job: &Job, time: &TimeRecords, run: &Execution) -> bool {
    agrees(run, &job.spec.rules().params.with_defaults(Values::new()))
        || has_old_values(job, time, run)
}

/// Returns whether the values of a run are from before the last edit. A rerun takes those of the
/// run before it.
fn has_old_values(job: &Job, time: &TimeRecords, run: &Execution) -> bool {
    time.records.iter().any(|it| is_before_edit(job, it) && params(it) == params(run))
}

/// Returns the work that runs with other values have done for a time without values of its own.
pub(super) fn other_work(
    TimeRecords { account, records, .. }: &TimeRecords,
) -> impl Iterator<Item = &Arc<Execution>> {
    // A call is not checked against other runs, so it does not decide about the values.
    let is_own = |run| !records.iter().any(|it| it.group == run && is_called(it));
    let has_values =
        account.was_due() || (account.has_regular_run() && account.begun_runs().any(is_own));
    let usual = records.iter().filter(|it| it.course.with.is_none() && !it.follows_variant());
    usual.filter(move |it| !has_values && !account.counts(it) && may_have_effect(it))
}

/// Returns whether a run may have got its values before the last edit of its job. A resumed
/// backfill keeps the values with which it has begun, and a further round no longer names it.
fn is_before_edit(job: &Job, run: &Execution) -> bool {
    let was_backfilled = run.course.request.as_ref().is_some_and(|it| it.is_by_present_schedule);
    let is_unknown = was_backfilled && !run.earlier_rounds().is_empty();
    let earliest = run.backfill().map_or(run.id, |it| it.min(run.id)).claim;
    (if is_unknown { job.created } else { earliest }).0 < job.revision.0
}

fn params(run: &Execution) -> Option<&Values> {
    run.course.request.as_ref().map(|it| &it.params)
}

/// Returns whether a run has these values, as far as it has their parameters.
fn agrees(run: &Execution, values: &Values) -> bool {
    params(run).into_iter().flatten().all(|(name, own)| values.get(name).is_none_or(|it| it == own))
}
