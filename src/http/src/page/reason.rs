//! Why a run has failed, with links to the runs that it has called: [`Reason`]. Also the other
//! direction, from a called run to its [`Caller`].

use std::fmt;

use cronclave_formats::failure_cause::Cause;
use cronclave_jobs::model::execution::Execution;
use cronclave_schedule::id::{ExecutionId, JobName};
use cronclave_scheduler::state::State;

use super::formatting::{link, run_link};
use super::history;
use crate::ApiCall;

/// Maximum number of jobs in whose history a caller is searched.
const CALLERS_MAX: usize = 50;

/// A reason as one sentence about its cause.
#[derive(Clone, Default)]
pub(super) struct Reason {
    pub(super) text: String,
    /// The title and the URL of each step and run on the way to the cause; empty without a call.
    pub(super) way: Vec<(String, String)>,
}

impl Reason {
    /// Rewords a stored reason of the run `run` of `job`, or of one of its steps.
    pub(super) fn new(reason: &str, job: &JobName, run: ExecutionId) -> Self {
        let (cause, mut way, mut page) = (Cause::of(reason), Vec::new(), run_link(job, run));
        let has_call = cause.way.iter().any(|step| step.called.is_some());
        for step in cause.way.iter().filter(|_| has_call) {
            if !step.name.is_empty() {
                way.push((step.name.to_owned(), format!("{page}?step={}", step.name)));
            }
            if let Some((job, run)) = &step.called {
                page = run_link(job, *run);
                way.push((format!("{job} {run}"), page.clone()));
            }
        }
        Self { text: cause.to_string(), way }
    }

    pub(super) fn of(execution: &Execution) -> Self {
        Self::new(&execution.reason, &execution.job, execution.run())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The step of another job that has started a run.
pub(super) struct Caller {
    pub(super) job: String,
    pub(super) job_link: String,
    pub(super) run: ExecutionId,
    pub(super) step: String,
    /// The URL of the step in its run.
    pub(super) link: String,
}

impl Caller {
    /// Returns the caller of a run, if it has one that the user may see and the history still has.
    pub(super) async fn of(asked: &ApiCall, state: &State, execution: &Execution) -> Option<Self> {
        let id = execution.caller()?.step;
        let mut found = state.open_execution(id).cloned();
        // A record has only the id of its caller, and the history is sorted by job.
        let jobs: Vec<_> = state.jobs_linking(&execution.job).take(CALLERS_MAX).collect();
        for spec in jobs {
            if found.is_none() {
                found = history::one(asked, &spec.name, id).await;
            }
        }
        let found = found?;
        let (step, run) = (found.course.step.as_ref()?.name.clone(), found.run());
        Some(Self {
            job: found.job.to_string(),
            job_link: link(&found.job),
            link: format!("{}?step={step}", run_link(&found.job, run)),
            run,
            step,
        })
    }
}
