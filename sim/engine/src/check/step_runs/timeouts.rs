//! The `timeout` of a workflow.
//!
//! - No run times out before the timeout that its job had when it began.
//! - After that time only the cleanup begins, and a leader that is at work stops the other steps.
//! - A run that has timed out does not end as cancelled, which nobody would be notified of.

use std::time::Duration;

use cronclave_core::jobs::execution::{Execution, Outcome};
use cronclave_core::jobs::options::steps::StepRunOn;
use cronclave_core::state::command::{Command, Stamped};

use super::StepRuns;
use crate::check::model::actual::Actual;
use crate::check::violations::Judge;

/// A leader that has claimed runs this often, more than [`SLACK`] after a timeout, has seen it.
const CLAIMS_MAX: u32 = 4;
const SLACK: Duration = Duration::from_secs(1);

/// The timeout of one round.
#[derive(Debug, Default)]
pub(super) struct Timeout {
    /// That of the job, once the round has begun.
    limit: Option<Duration>,
    has_begun: bool,
    was_over: bool,
    late_claims: u32,
}

impl StepRuns {
    /// Checks the runs that are active, or end with this entry.
    pub(super) fn check_timeouts(&mut self, judge: &mut Judge, actual: &Actual, entry: &Stamped) {
        let active = self.active.iter().filter_map(|id| self.records.get(id).cloned());
        for execution in Vec::from_iter(active) {
            let wrong = self.wrong_timeout(actual, entry, &execution);
            self.report(judge, &execution, wrong);
        }
    }

    fn wrong_timeout(
        &mut self,
        actual: &Actual,
        entry: &Stamped,
        execution: &Execution,
    ) -> Option<String> {
        let Actual { before, after, .. } = actual;
        let round = self.runs.get_mut(&execution.id)?.rounds.values_mut().last()?;
        let (job, timeout) = (after.job(&execution.job)?, &mut round.timeout);
        if !std::mem::replace(&mut timeout.has_begun, true) {
            timeout.limit = job.spec.rules().timeout;
        }
        let start =
            after.open_execution(execution.id).map_or(execution.started_at, |it| it.started_at)?;
        let end = timeout.limit.map(|limit| start + limit).filter(|end| *end <= after.last_stamp());
        timeout.was_over |= end.is_some();
        if round.has_timed_out && (!timeout.was_over || execution.outcome == Outcome::Cancelled) {
            return Some(format!("has timed out as {:?}, with {timeout:?}", execution.outcome));
        }
        let end = end?;
        let is_claim = matches!(&entry.command, Command::Claim(_)) && entry.id.is_none();
        timeout.late_claims += u32::from(is_claim && entry.stamp > end + SLACK);
        after.open_of(job).filter(|it| it.run() == execution.id).find_map(|it| {
            let step = round.definition.all().get(it.course.step.as_ref()?.position)?;
            let begins = it.id == it.group && before.open_execution(it.id).is_none();
            let goes_on = timeout.late_claims > CLAIMS_MAX && it.course.cancelled.is_none();
            (step.run_on != StepRunOn::Always && (begins || goes_on))
                .then(|| format!("runs step {} after its timeout at {end}", step.name))
        })
    }
}
