//! Plugins of Dkron: executors ([`carry_out`]) and processors ([`process`]).
//!
//! A plugin is a program that speaks the protocol of HashiCorp's go-plugin. `dirs` finds it, and
//! `host` starts it and reads the address at which it listens. Executors are called by `grpc`, and
//! processors by Go's `net_rpc`, whose values have the format `gob`.
//!
//! Dkron keeps one process for each plugin. Here each execution has its own, because the protocol
//! cannot cancel a call, and so that a crash fails only one execution.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cronclave_handle::counters::RUNS;
use cronclave_jobs::executors::plugins::PluginKind;
use cronclave_jobs::executors::{Named, secret_refs};
use cronclave_jobs::model::execution::{OUTPUT_LEN_MAX, Outcome, RunResult};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

pub use self::dirs::PluginDirs;
use self::gob::Value;
pub(super) use self::host::Host;
use self::host::{Failure, Running};
use super::output_tail::{Tail, Text};
use super::outputs::Outputs;
use super::run_values::Marked;
use super::{Task, failed, succeeded};

mod dirs;
mod gob;
#[cfg(feature = "grpc")]
mod grpc;
mod host;
mod net_rpc;

/// The longest message of a plugin, in bytes. It is held in memory.
const MESSAGE_LEN_MAX: usize = 64 << 20;

/// Time limit for the answer of a processor. The execution counts as running until then.
const PROCESSOR_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the executor plugin of a job until it answers, or until `killed`. Its status updates are
/// the output meanwhile. `on_start` runs at the same time.
pub(super) async fn carry_out(
    host: &Host,
    outputs: &Arc<Outputs>,
    task: Task,
    on_start: impl Future<Output = ()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let (spec, live) = (&task.spec, outputs.begin(&task));
    let marked = Marked::new(&task);
    let config = marked.config.iter().map(|(key, text)| (key.clone(), marked.filled(text)));
    let config: BTreeMap<String, String> = config.collect();
    let (sender, mut updates) = mpsc::channel::<Bytes>(1);
    #[cfg(feature = "grpc")]
    let call = |plugin| grpc::execute(plugin, spec.job.to_string(), config, sender);
    #[cfg(not(feature = "grpc"))]
    let call = |plugin: Running| {
        drop((plugin.dir, config, sender));
        let reason = "the agent on this node was built without gRPC support".to_owned();
        std::future::ready(Err::<(Bytes, String), _>(reason))
    };
    let follow = async {
        let mut seen = Tail::default();
        while let Some(bytes) = updates.recv().await {
            seen.push(&bytes);
            live.push(spec.execution, outputs, &bytes).await;
        }
        seen.part(seen.begin(), OUTPUT_LEN_MAX)
    };
    let called = host.call(PluginKind::Executor, &spec.executor, &task, killed, call);
    let ((), answer, seen) = tokio::join!(on_start, called, follow);
    let (rest, error) = match &answer {
        Ok((output, error)) => (unseen(&seen, output), error),
        Err(Failure { reason, log, .. }) => (log.as_bytes(), reason),
    };
    live.push(spec.execution, outputs, rest).await;
    let mut text = outputs.end(spec.execution, &live);
    if let Ok((output, _)) = &answer
        && !output.is_empty()
        && live.is_in_history()
    {
        // As in Dkron, the history has the error and the answer, without the status updates.
        let line = if error.is_empty() { String::new() } else { format!("{error}\n") };
        text = masked(&task, &[line.as_bytes(), output].concat());
    }
    let result = match answer.is_ok() && error.is_empty() {
        true => succeeded(),
        false => failed(masked(&task, error.as_bytes()).text),
    };
    let result = RunResult { output: text.text, output_truncated: text.truncated, ..result };
    match &answer {
        Ok(_) => result,
        Err(Failure { ended, .. }) => task.ending.explain(ended, result),
    }
}

/// Returns the part of an answer that is new after status updates that ended with `seen`. Many
/// plugins send their output in both ways.
fn unseen<'a>(seen: &[u8], answer: &'a [u8]) -> &'a [u8] {
    match seen.ends_with(&answer[answer.len().saturating_sub(OUTPUT_LEN_MAX)..]) {
        true => &[],
        false => answer.strip_prefix(seen).unwrap_or(answer),
    }
}

/// Passes a result through the processor plugins of its job, which can change output and success.
/// A plugin that fails changes nothing.
pub(super) async fn process(
    host: &Host,
    task: &Task,
    begun: SystemTime,
    is_cancelled: bool,
    mut result: RunResult,
) -> RunResult {
    let times = [begun, SystemTime::now()];
    for named in task.spec.processors.iter().filter(|named| named.is_plugin()) {
        let arguments = arguments(&host.node, task, named, times, &result);
        let call = |plugin: Running| async move {
            let answer = timeout(PROCESSOR_TIMEOUT, net_rpc::process(plugin, &arguments)).await;
            let answer = answer.map_err(|_| format!("no answer within {PROCESSOR_TIMEOUT:?}"))?;
            answer.map_err(|error| error.to_string())
        };
        // Processors get the results of cancelled executions too, so nothing cancels them.
        let (_kill, killed) = oneshot::channel();
        let answer = match host.call(PluginKind::Processor, &named.name, task, killed, call).await {
            Ok(answer) => answer,
            Err(Failure { reason, log, .. }) => {
                RUNS.untaken.add(1);
                let reason = masked(task, reason.as_bytes()).text;
                tracing::warn!(
                    execution = %task.spec.execution,
                    reason,
                    last_lines = ?log,
                    "a processor did not get the output of an execution"
                );
                continue;
            }
        };
        if answer.bytes("Output") != result.output.as_bytes() {
            let Text { text, truncated } = masked(task, answer.bytes("Output"));
            (result.output, result.output_truncated) = (text, truncated);
        }
        let is_success = answer.field("Success") == Some(&Value::Bool(true));
        if is_success && result.outcome == Outcome::Failed && !is_cancelled {
            (result.outcome, result.reason) = (Outcome::Succeeded, String::new());
        } else if !is_success && result.outcome == Outcome::Succeeded {
            result.outcome = Outcome::Failed;
            result.reason = format!("the processor {} reported a failure", named.name);
        }
    }
    result
}

/// Returns Dkron's `ProcessorArgs` for an execution that started and ended at these `times`.
fn arguments(
    node: &str,
    task: &Task,
    processor: &Named,
    times: [SystemTime; 2],
    result: &RunResult,
) -> Value {
    let [started, finished] = times.map(|time| {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let (secs, nanos) = (since.as_secs().cast_signed(), since.subsec_nanos().into());
        Value::of([("Seconds", Value::Int(secs)), ("Nanos", Value::Int(nanos))])
    });
    // Dkron has no field for the reason.
    let output = if result.output.is_empty() { &result.reason } else { &result.output };
    let execution = Value::of([
        ("JobName", Value::Text(task.spec.job.to_string())),
        ("Success", Value::Bool(result.outcome == Outcome::Succeeded)),
        ("Output", Value::Bytes(output.clone().into_bytes())),
        ("NodeName", Value::Text(node.to_owned())),
        ("Group", Value::Int(task.spec.due.as_micros().saturating_mul(1_000))),
        ("Attempt", Value::Uint(task.spec.attempt.into())),
        ("StartedAt", started),
        ("FinishedAt", finished),
    ]);
    let config = filled(task, processor.config.iter().chain([("reporting_node", node)]));
    Value::of([("Execution", execution), ("Config", Value::Map(config))])
}

/// Returns settings with the secrets of the execution filled in.
fn filled<'a>(
    task: &Task,
    config: impl Iterator<Item = (&'a str, &'a str)>,
) -> BTreeMap<String, String> {
    let fill = |text| secret_refs::fill(text, |name| task.secrets.get(name));
    config.map(|(key, text)| (key.to_owned(), fill(text))).collect()
}

/// Returns the end of a text from a plugin, without the secrets of the execution.
fn masked(task: &Task, bytes: &[u8]) -> Text {
    let (mut mask, mut tail) = (task.secrets.mask(), Tail::default());
    tail.push(&mask.pass(bytes));
    tail.push(&mask.rest());
    tail.finish()
}
