//! Keeps the errors of called jobs from the recipients of their callers: [`hide`].
//!
//! A rule selects jobs as a restricted role does. Its recipients read of a called job what a viewer
//! with such a role would: the name and the outcome, and the error only if the rule covers it too.

use std::sync::Arc;

use cronclave_formats::channels::MAIL;
use cronclave_jobs::model::execution::Execution;
use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::notifications::{Notice, Notify};
use cronclave_jobs::model::workflow_run::cut_at_hidden_call;
use cronclave_schedule::id::JobName;

/// Returns whether the notices or their execution have the error of any called job.
pub(super) fn are_named(notices: &[Arc<Notice>], execution: Option<&Execution>) -> bool {
    notices.iter().any(|it| cut_at_hidden_call(&mut it.reason.clone(), &|_| false))
        || execution.is_some_and(|it| it.without_hidden_calls(&|_| false).is_some())
}

/// Removes the errors of the called jobs about which `rule` sends nothing to the same recipients.
/// `execution` is that of the only notice.
pub(super) fn hide(
    rule: &Notify,
    spec_of: &dyn Fn(&JobName) -> Option<Arc<JobSpec>>,
    notices: &mut [Arc<Notice>],
    execution: &mut Option<Arc<Execution>>,
) {
    let is_for_owners =
        rule.channel == MAIL && rule.settings.get("to").is_none_or(|to| to.trim().is_empty());
    for notice in notices.iter_mut().map(Arc::make_mut) {
        let owner = &notice.owner_email;
        let is_shown = |spec: Arc<JobSpec>| {
            rule.covers(&spec) && (!is_for_owners || *spec.owner_email == **owner)
        };
        let shows = |job: &JobName| spec_of(job).is_some_and(is_shown);
        cut_at_hidden_call(&mut notice.reason, &shows);
        if let Some(shown) = execution.as_ref().and_then(|it| it.without_hidden_calls(&shows)) {
            *execution = Some(Arc::new(shown));
        }
    }
}
