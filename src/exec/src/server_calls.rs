//! Common parts of the executors that call a server: [`within`] and [`Written`].

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;

use cronclave_core::executors::{SettingsError, secret_refs};
use cronclave_core::id::ExecutionId;
use cronclave_core::jobs::execution::RunResult;
use cronclave_core::schedule::format_go_duration;
use ring::digest::{SHA256, digest};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::outputs::{Live, Outputs};
use super::{Task, cancelled, failed, succeeded};

/// How long Docker, Kubernetes or AWS may give no answer before their execution is given up.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Timeout for an answer that is available at once.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `talk` with the timeout `limit`, and `on_start` at the same time. `killed` can end it.
///
/// # Errors
/// If it does not succeed, with the reason.
pub(super) async fn within(
    limit: Duration,
    mut killed: oneshot::Receiver<String>,
    on_start: impl Future<Output = ()>,
    talk: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    let talk = async {
        tokio::select! {
            biased;
            ended = timeout(limit, talk) => ended.unwrap_or_else(|_| {
                let limit = format_go_duration(limit);
                Err(format!("timeout: no complete answer within {limit}"))
            }),
            reason = cancelled(&mut killed) => Err(reason),
        }
    };
    tokio::join!(on_start, talk).1
}

/// Waits until there is a reason to end an execution early.
pub(super) async fn stop(
    limit: Option<(Duration, String)>,
    mut killed: oneshot::Receiver<String>,
) -> String {
    let timed_out = async {
        match limit {
            Some((duration, text)) => {
                sleep(duration).await;
                format!("timeout after {text}")
            }
            None => pending().await,
        }
    };
    tokio::select! {
        reason = cancelled(&mut killed) => reason,
        reason = timed_out => reason,
    }
}

/// Adds to a reason that the end of the execution was not confirmed.
pub(super) fn may_go_on(reason: String) -> String {
    format!("{reason}; it is not confirmed that it has ended, so it may still be running")
}

/// Returns the mark for everything that an agent starts on other systems, so that it can find it
/// again.
pub(super) fn mark(agent: &str) -> String {
    let hash = digest(&SHA256, agent.as_bytes());
    let hash: String = hash.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("cronclave-{hash}")
}

/// Returns the result of a container with this exit code, and the cause if it is known.
pub(super) fn exited(code: i32, why: &str) -> RunResult {
    let result = match (code, why) {
        (0, _) => succeeded(),
        (code, "") => failed(format!("exit code {code}")),
        (code, why) => failed(format!("exit code {code}: {why}")),
    };
    RunResult { exit_code: Some(code), ..result }
}

/// Parses the settings of an execution with its secrets filled in.
///
/// # Errors
/// If they are invalid, with a reason that contains no secret.
pub(super) fn filled<T>(
    Task { spec, secrets, .. }: &Task,
    parse: impl Fn(&BTreeMap<String, String>) -> Result<T, SettingsError>,
) -> Result<T, String> {
    let fill = |text: &String| secret_refs::fill(text, |name| secrets.get(name));
    let filled = spec.config.iter().map(|(key, text)| (key.clone(), fill(text))).collect();
    parse(&filled).map_err(|_| match parse(&spec.config) {
        Err(error) => error.to_string(),
        // The first error would quote the value, which is a secret.
        Ok(_) => "the value of a secret is not valid for this setting".to_owned(),
    })
}

/// The output of an execution that calls a server.
pub(super) struct Written<'a> {
    execution: ExecutionId,
    live: Arc<Live>,
    outputs: &'a Arc<Outputs>,
}

impl<'a> Written<'a> {
    /// Starts the output of an execution.
    pub(super) fn begin(outputs: &'a Arc<Outputs>, task: &Task) -> Self {
        Self { execution: task.spec.execution, live: outputs.begin(task), outputs }
    }

    /// Appends to the output.
    pub(super) async fn push(&self, bytes: &[u8]) {
        self.live.push(self.execution, self.outputs, bytes).await;
    }

    /// Ends the output of an execution that succeeded, or failed with a reason.
    pub(super) fn end(self, ended: Result<(), String>) -> RunResult {
        self.close(ended.map_or_else(failed, |()| succeeded()))
    }

    /// Ends the output, and adds its end to the result.
    pub(super) fn close(self, result: RunResult) -> RunResult {
        let text = self.outputs.end(self.execution, &self.live);
        RunResult { output: text.text, output_truncated: text.truncated, ..result }
    }
}
