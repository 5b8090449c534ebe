//! The checker `views`: what users are shown about jobs is true.
//!
//! - A job that is read can be saved again as it is, and is the same job then.
//! - The forecast lists the times for which jobs are then claimed, and `explain` agrees with it.
//! - The explanation of an ended execution names it, or its reason.
//! - The list of all problems has those of each job.

use std::time::Duration;

use cronclave_core::dispatch::explain::explain;
use cronclave_core::dispatch::forecast::forecast;
use cronclave_core::history::change::Change;
use cronclave_core::jobs::job::{Job, JobSpec};
use cronclave_core::jobs::json::parse_job_and_rest;
use cronclave_core::jobs::options::{Rules, RunOn};
use cronclave_core::jobs::valid;
use cronclave_core::jobs::view::JobView;
use cronclave_core::node::job_problems;
use cronclave_core::state::State;
use cronclave_core::time::{TICK, Wall};

use crate::check::applied_entry::AppliedEntry;
use crate::check::model::steps::Step;
use crate::check::runs::ledger::Ledger;
use crate::check::terms::is_paused;
use crate::check::violations::{Count, Judge, Verdict};

/// All jobs are looked at after one entry in this many, unless there are more than [`JOBS_MAX`].
const LOOK_EVERY: u64 = 64;
const JOBS_MAX: usize = 100;

/// The length of a forecast.
const AHEAD: Duration = Duration::from_secs(12);

#[derive(Debug)]
pub(crate) struct Views {
    count: Count,
}

impl Views {
    pub(crate) fn new() -> Self {
        Self { count: Count::new("views") }
    }

    /// An entry was applied to the product's state, and its `steps` to `ledger`.
    pub(crate) fn on_entry(
        &mut self,
        judge: &mut Judge,
        applied: &AppliedEntry<'_>,
        (ledger, steps): (&Ledger, &[Step]),
    ) {
        let state = applied.state;
        if state.job_count() > JOBS_MAX || !applied.index.0.is_multiple_of(4) {
            return;
        }
        for step in steps {
            if let Step::Defined { job, .. } = step
                && let Some(job) = state.job(job)
            {
                self.check_saved_again(judge, job);
            }
        }
        for change in applied.changes {
            let Change::Put(execution) = change else { continue };
            let Some(job) = state.job(&execution.job).filter(|_| execution.course.step.is_none())
            else {
                continue;
            };
            let rows = std::slice::from_ref(execution);
            let explanation = explain(state, job, rows, execution.due, state.last_stamp());
            let names_it = explanation.answer.contains(&execution.id.to_string())
                || !execution.reason.is_empty();
            let holds = explanation.is_due
                && explanation.rows == rows
                && explanation.answer.contains(&execution.reason);
            self.count.check(judge, holds && names_it, || {
                format!("{execution:?} is explained: {explanation:?}")
            });
        }
        if applied.index.0.is_multiple_of(LOOK_EVERY) {
            self.check_forecast(judge, state, ledger);
            self.check_problems(judge, state);
        }
    }

    fn check_saved_again(&mut self, judge: &mut Judge, job: &Job) {
        let json = serde_json::to_string(&JobView::from(job)).expect("a view has only text keys");
        let again = parse_job_and_rest(json.as_bytes(), &valid::check_schedule);
        let mut same = JobSpec::clone(&job.spec);
        if !same.is_child() {
            // Without parents, it has no meaning.
            same.set_rules(Rules { run_on: RunOn::Success, ..job.spec.rules().clone() });
        }
        let holds = again.as_ref().is_ok_and(|(spec, rest)| *spec == same && rest.is_empty());
        self.count.check(judge, holds, || format!("{:?} is saved again as {again:?}", job.spec));
    }

    fn check_forecast(&mut self, judge: &mut Judge, state: &State, ledger: &Ledger) {
        let now = state.last_stamp();
        let (listed, until) = forecast(state, now + TICK, now + AHEAD, usize::MAX);
        self.count.check(
            judge,
            listed.is_sorted_by_key(|due| due.at) && until == now + AHEAD,
            || format!("the forecast from {now} to {until} is {listed:?}"),
        );
        for job in state.jobs().filter(|job| !is_paused(state, &job.spec)) {
            let name = &job.spec.name;
            let times = ledger.plan_of(name).map_or(Some(Vec::new()), |it| it.upcoming(now, until));
            let Some(times) = times.filter(|_| job.next.is_none_or(|next| next > now)) else {
                continue;
            };
            let theirs = listed.iter().filter(|due| due.job == *name).map(|due| due.at);
            self.count.check(judge, theirs.clone().eq(times.iter().copied()), || {
                format!("{name} is due at {times:?}, not at {:?}", theirs.collect::<Vec<_>>())
            });
            if let Some(at) = times.last() {
                let is_due = |at: Wall| explain(state, job, &[], at, now).is_due;
                self.count.check(judge, is_due(*at) && !is_due(*at + TICK), || {
                    format!("{name} is due at {at}, but: {:?}", explain(state, job, &[], *at, now))
                });
            }
        }
    }

    fn check_problems(&mut self, judge: &mut Judge, state: &State) {
        let now = state.last_stamp();
        let all = job_problems::find(state, &[], now);
        for job in state.jobs() {
            let (name, own) = (&job.spec.name, job_problems::of_job(state, job, &[], now));
            let is_listed = all.iter().filter(|it| it.job == *name).eq(&own);
            let mut open = state.problems_of(name).iter().filter(|it| it.recovered_at.is_none());
            let has_open =
                job.spec.disabled || open.all(|it| own.iter().any(|own| own.kind == it.kind));
            self.count.check(judge, is_listed && has_open, || {
                format!("{name} has the problems {own:?}, and all jobs have {all:?}")
            });
        }
    }

    pub(crate) fn verdict(&self, judge: &Judge) -> Verdict {
        self.count.verdict(judge)
    }
}
