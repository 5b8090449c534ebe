//! The environment variables that identify an execution for its process.

use cronclave_scheduler::dispatch::launch::LaunchSpec;

/// Variable that identifies the agent of a process, to distinguish agents on the same machine.
pub(super) const AGENT: &str = "CRONCLAVE_AGENT";

/// Variable with the execution of a process.
pub(super) const EXECUTION: &str = "CRONCLAVE_EXECUTION";

/// Variable with the name of the node that runs an execution. `CRONCLAVE_NODE_NAME` is a setting,
/// which an agent that the job starts would take for its own.
pub(super) const NODE: &str = "CRONCLAVE_NODE";

/// Returns the variables that identify an execution for its process, and those of its run.
pub(super) fn variables(spec: &LaunchSpec) -> Vec<(String, String)> {
    let trace = Some(spec.trace).filter(|trace| !trace.is_none());
    let trace = trace.map(|trace| ("TRACEPARENT", trace.parent(spec.execution)));
    let time = if spec.time.is_empty() { spec.due.to_string() } else { spec.time.clone() };
    let ours = [
        ("CRONCLAVE_JOB", spec.job.to_string()),
        (EXECUTION, spec.execution.to_string()),
        ("CRONCLAVE_DUE", spec.due.to_string()),
        ("CRONCLAVE_TIME", time),
        ("CRONCLAVE_ATTEMPT", spec.attempt.to_string()),
        ("ENV_JOB_NAME", spec.job.to_string()),
    ];
    let ours = ours.into_iter().chain(trace).map(|(name, value)| (name.to_owned(), value));
    spec.run.variables.clone().into_iter().chain(ours).collect()
}
