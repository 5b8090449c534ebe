//! A problem of a job, as the overview and the page of the job show it.

use cronclave_core::node::job_problems::{JobProblem, Kind};
use cronclave_core::state::State;

use super::formatting::{Moment, link};

pub(super) struct Trouble {
    pub(super) job: String,
    pub(super) job_link: String,
    /// The URL of the newest run with the problem, or else of the job.
    pub(super) link: String,
    pub(super) kind: &'static str,
    pub(super) words: &'static str,
    /// The id of the execution, if running it again can solve the problem.
    pub(super) again: Option<String>,
    /// Whether the run has steps, so that a repeat can keep those that have succeeded.
    pub(super) is_repeated: bool,
    pub(super) count: u64,
    pub(super) since: Moment,
    pub(super) last: Moment,
    pub(super) recovered: Option<Moment>,
    pub(super) node: Option<String>,
    pub(super) reason: String,
    pub(super) last_line: String,
}

impl Trouble {
    pub(super) fn new(state: &State, problem: &JobProblem) -> Self {
        let (words, has_ended) = match problem.kind {
            Kind::Failed => ("failed", true),
            Kind::Lost => ("lost", true),
            Kind::Missed => ("missed", true),
            Kind::Late => ("late", false),
            Kind::Overdue => ("overdue", false),
            Kind::Waiting => ("waits for a node", false),
            Kind::NodeSilent => ("node does not answer", false),
        };
        let (job_link, id) = (link(&problem.job), problem.execution);
        Self {
            job: problem.job.to_string(),
            link: id.map_or_else(|| job_link.clone(), |id| format!("{job_link}/runs/{id}")),
            job_link,
            kind: if has_ended { words } else { "late" },
            words,
            again: id.filter(|_| has_ended).map(|id| id.to_string()),
            is_repeated: problem.kind == Kind::Failed
                && state.job(&problem.job).is_some_and(|job| job.spec.is_workflow()),
            count: problem.count,
            since: Moment(problem.since),
            last: Moment(problem.last_at),
            recovered: problem.recovered_at.map(Moment),
            node: problem.node.as_ref().map(ToString::to_string),
            reason: problem.reason.clone(),
            last_line: problem.last_line.clone(),
        }
    }
}
