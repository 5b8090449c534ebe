//! Why a step lacks a value, or a run cannot have another round: [`WorkflowError`].

use crate::id::NodeName;
use crate::model::options::steps::Source;

/// An error in the run of a job with steps.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum WorkflowError {
    #[error("{0} is missing")]
    MissingParameter(Source),
    #[error("{value} is missing: {step} {ending}")]
    MissingResult { value: Source, step: String, ending: &'static str },
    #[error("{0}")]
    UnknownStep(String),
    #[error("it has not given its result {0}")]
    ResultNotGiven(String),
    #[error("{0}")]
    InvalidResults(String),
    #[error("the results and elements of the run would have more than {} MiB", .max >> 20)]
    TooLarge { max: usize },
    #[error("the run has had {0} rounds, which is the maximum")]
    TooManyRounds(u32),
    #[error("no step has failed: choose a step to rerun from, or all steps")]
    NothingFailed,
    #[error("step {step} needs one node, but {other} ran on several: rerun from {other}")]
    SeveralNodes { step: String, other: String },
    #[error("step {step} needs {value}, which this run lacks: rerun from {giver}")]
    ResultNotKept { step: String, value: Source, giver: String },
    #[error("step {step} cannot be marked as done: {why}")]
    NotMarkable { step: String, why: String },
    #[error("the job no longer has the failed step {0}: mark the time as done")]
    FailedStepRemoved(String),
    #[error(
        "step {step} has work left on {node}, where {other} has not succeeded: rerun from {step}"
    )]
    OtherNode { step: String, node: NodeName, other: String },
}

/// The reason of a failed step is stored as text.
impl From<WorkflowError> for String {
    fn from(error: WorkflowError) -> Self {
        error.to_string()
    }
}
