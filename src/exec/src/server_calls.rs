//! Common parts of the executors that call a server: [`within`] and [`Written`].

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cronclave_jobs::executors::{Executor, SettingsError, secret_refs};
use cronclave_jobs::model::execution::RunResult;
use cronclave_schedule::format_go_duration;
use ring::digest::{SHA256, digest};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::outputs::{Live, Outputs};
use super::results::{LastLine, Results};
use super::run_values::Marked;
use super::{Task, cancelled, failed, succeeded};

/// How long Docker, Kubernetes or AWS may give no answer before their execution is given up.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Timeout for an answer that is available at once.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// The reason why a call to a server has not succeeded.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The call has reached this timeout.
    #[error("timeout: no complete answer within {}", format_go_duration(*.0))]
    TimedOut(Duration),
    /// The call has failed or was killed, for this reason.
    #[error("{0}")]
    Failed(String),
}

/// Runs `talk` with the timeout `limit`, and `on_start` at the same time. `killed` can end it,
/// which does not end the work of the server.
///
/// # Errors
/// If it does not succeed, with the reason.
pub(super) async fn within(
    task: &Task,
    limit: Duration,
    mut killed: oneshot::Receiver<String>,
    on_start: impl Future<Output = ()>,
    talk: impl Future<Output = Result<(), String>>,
) -> Result<(), CallError> {
    let talk = async {
        tokio::select! {
            biased;
            ended = timeout(limit, talk) => match ended {
                Ok(ended) => ended.map_err(CallError::Failed),
                Err(_) => Err(CallError::TimedOut(limit)),
            },
            reason = cancelled(&mut killed) => Err(CallError::Failed(abandoned(task, reason))),
        }
    };
    tokio::join!(on_start, talk).1
}

/// Returns the reason of a call that was killed. That of a lease would claim to have ended it.
fn abandoned(task: &Task, reason: String) -> String {
    let lease = task.ending.grace.lease.as_ref().map(|lease| lease.get());
    lease.filter(|lease| lease.reason() == reason).map_or(reason, |lease| {
        let length = format_go_duration(lease.length());
        format!("its lease of {length} expired before the answer: the server may still be at work")
    })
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

/// Parses the settings of an execution with its secrets filled in. The values of its run still
/// have to be inserted where the result has their marks.
///
/// # Errors
/// If they are invalid, with a reason that contains no secret.
pub(super) fn filled<T>(
    task: &Task,
    parse: impl Fn(&BTreeMap<String, String>) -> Result<T, SettingsError>,
) -> Result<(T, Marked<'_>), String> {
    let marked = Marked::new(task);
    let fill = |text: &String| secret_refs::fill(text, |name| task.secrets.get(name));
    let mut filled: BTreeMap<_, _> =
        marked.config.iter().map(|(key, text)| (key.clone(), fill(text))).collect();
    let executor = Executor::of(&task.spec.executor);
    if let Some(all) = marked.config.get("env").and_then(|env| executor.env_object(env)) {
        let all: serde_json::Value = all.iter().map(|(name, it)| (name, fill(it))).collect();
        filled.insert("env".to_owned(), all.to_string());
    }
    let settings = parse(&filled).map_err(|_| match parse(&marked.config) {
        Err(error) => error.to_string(),
        // The first error would quote the value, which is a secret.
        Ok(_) => "the value of a secret is not valid for this setting".to_owned(),
    })?;
    Ok((settings, marked))
}

/// The output and the results of an execution that calls a server.
pub(super) struct Written<'a> {
    task: &'a Task,
    live: Arc<Live>,
    outputs: &'a Arc<Outputs>,
    /// `None` if the execution has no declared results.
    given: Option<Mutex<Given>>,
}

/// The results of a step.
struct Given {
    results: Results,
    /// The line from which they are yet to be read, before its secrets were masked.
    last_line: Option<LastLine>,
}

impl<'a> Written<'a> {
    /// Starts the output of an execution.
    pub(super) fn begin(outputs: &'a Arc<Outputs>, task: &'a Task) -> Self {
        let last_line = task.executor.is_container().then(LastLine::default);
        let given = Results::of_step(&task.spec).map(|results| Given { results, last_line });
        Self { task, live: outputs.begin(task), outputs, given: given.map(Mutex::new) }
    }

    fn given(&self) -> Option<MutexGuard<'_, Given>> {
        self.given.as_ref().map(|given| given.lock().expect("no holder of this lock panics"))
    }

    /// Returns whether the execution has to give results.
    pub(super) fn has_results(&self) -> bool {
        self.given.is_some()
    }

    /// Appends to the output.
    pub(super) async fn push(&self, bytes: &[u8]) {
        if let Some(line) = self.given().as_mut().and_then(|given| given.last_line.as_mut()) {
            line.push(bytes);
        }
        self.live.push(self.task.spec.execution, self.outputs, bytes).await;
    }

    /// Reads the results from the response of the server.
    pub(super) fn read_response(&self, response: &[u8]) {
        if let Some(mut given) = self.given() {
            given.results.read_response(response);
        }
    }

    /// Reads the results of a container from the last line so far. Later output has none.
    pub(super) fn read_last_line(&self) {
        if let Some(mut given) = self.given()
            && let Some(line) = given.last_line.take()
        {
            given.results.read_last_line(&line);
        }
    }

    /// Ends the output of an execution that succeeded, or failed with a reason.
    pub(super) fn end(self, ended: Result<(), String>) -> RunResult {
        self.close(ended.map_or_else(failed, |()| succeeded()))
    }

    /// Ends the output, and adds its end and the results to the result.
    pub(super) fn close(self, mut result: RunResult) -> RunResult {
        self.read_last_line();
        if let Some(given) = self.given() {
            result = given.results.clone().given_to(result, &self.task.secrets);
        }
        let text = self.outputs.end(self.task.spec.execution, &self.live);
        RunResult { output: text.text, output_truncated: text.truncated, ..result }
    }
}
