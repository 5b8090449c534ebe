//! Steps that wait for the decision of a person: [`Approvals`].

use std::sync::Arc;

use cronclave_jobs::model::execution::Execution;

use super::Look;
use super::formatting::{Moment, VALUE_LEN, assignments, clipped, link, run_link};
use super::frame::denied;

/// Maximum number of approvals on a page.
const SHOWN_MAX: usize = 30;

/// Maximum number of characters of a question.
const QUESTION_LEN: usize = 2_000;

/// The approvals that time out first, and the number of the others.
pub(super) struct Approvals {
    pub(super) shown: Vec<Approval>,
    pub(super) more: usize,
}

pub(super) struct Approval {
    pub(super) job: String,
    pub(super) step: String,
    pub(super) run_link: String,
    /// The URL of the call that decides.
    pub(super) call: String,
    pub(super) question: String,
    pub(super) params: Vec<String>,
    /// The time that the run is for.
    pub(super) time: Moment,
    pub(super) until: Moment,
    /// The HTML attributes of the buttons, which disable them if the user may not decide.
    pub(super) needs: String,
}

impl Approvals {
    /// Finds the approvals among open executions.
    pub(super) fn among<'a>(look: &Look, open: impl Iterator<Item = &'a Arc<Execution>>) -> Self {
        let mut all: Vec<&Arc<Execution>> = open.filter(|row| row.is_approval()).collect();
        all.sort_by_cached_key(|execution| {
            (look.view.state.approval_deadline(execution), execution.id)
        });
        let shown = all.iter().take(SHOWN_MAX).filter_map(|row| Approval::new(look, row));
        Self { shown: shown.collect(), more: all.len().saturating_sub(SHOWN_MAX) }
    }
}

impl Approval {
    fn new(look: &Look, execution: &Execution) -> Option<Self> {
        let (state, step) = (&look.view.state, execution.course.step.as_ref()?);
        let run = state.workflow_run(step.run)?;
        let approval = run.step(run.definition.find(&step.name).ok()?)?.0.approval()?;
        let token = state.access().tokens.get(&look.who).filter(|_| look.has_token);
        let own = token.map(|token| token.role.as_str());
        let role = if approval.role.is_empty() { "operator" } else { approval.role };
        Some(Self {
            job: execution.job.to_string(),
            step: step.name.clone(),
            run_link: run_link(&execution.job, step.run),
            call: format!(
                "v1/{}/runs/{}/steps/{}/approval",
                link(&execution.job),
                step.run,
                step.name
            ),
            question: clipped(approval.question, QUESTION_LEN),
            params: assignments(&run.params, VALUE_LEN),
            time: Moment(execution.time()),
            until: Moment(state.approval_deadline(execution)),
            needs: match state.check_approver(&look.role, own.as_slice(), execution.id) {
                Ok(()) => String::new(),
                Err(_) => denied(&format!("Needs the role {role}")),
            },
        })
    }
}
