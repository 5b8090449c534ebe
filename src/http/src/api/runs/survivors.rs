//! The part of a cancel that stops the wait for what a node has failed to end.

use cronclave_core::node::request::Write;
use cronclave_jobs::model::execution::Execution;
use cronclave_scheduler::state::command_result::{Applied, Reject};
use cronclave_scheduler::state::run_command::RunCommand;

use crate::ApiCall;
use crate::error::{ApiError, rejected};

/// Returns the error for a run or an execution that has nothing to give up.
pub(super) fn none_of(name: &str) -> ApiError {
    ApiError::Conflict(format!(
        "nothing of {name} itself is known to survive its end: cancel it, and then give up the \
         execution that the problem process_survives names, if there is one"
    ))
}

/// Gives up an execution that has a survivor. It has to be cancelled, or it could be retried.
pub(super) async fn give_up(
    asked: &ApiCall,
    execution: &Execution,
    note: &str,
) -> Result<(), ApiError> {
    let colon = if note.is_empty() { "" } else { ": " };
    let command = RunCommand::GiveUp(execution.id, format!("given up by a client{colon}{note}"));
    let applied = asked.write(ApiCall::deadline(), Write::Run(Box::new(command))).await?;
    // If it has ended by itself meanwhile, nothing is left to do.
    if let Applied::Rejected(reject) = applied
        && reject != Reject::Ended
    {
        return Err(rejected(&execution.job, reject));
    }
    Ok(())
}
