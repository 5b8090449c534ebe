//! Jobs as the API returns them, with what the state knows about them: [`JobView::within`].

use crate::id::JobName;
use crate::jobs::job::Job;
use crate::jobs::view::JobView;
use crate::state::State;

impl<'a> JobView<'a> {
    /// Returns the job with what other parts of the state know about it: its children and its
    /// pauses.
    pub fn within(job: &'a Job, state: &'a State) -> Self {
        let children: Vec<&str> = state.children_of(&job.spec.name).map(JobName::as_str).collect();
        Self {
            dependent_jobs: Some(children).filter(|names| !names.is_empty()),
            next: state.retimed(job).map_or(job.next, |job| job.next),
            paused: state.pauses().of(&job.spec).is_some(),
            ..Self::from(job)
        }
    }
}
