//! The task of one execution, from its checks to its result: [`run`].

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use cronclave_handle::dkron_metrics::DKRON;
use cronclave_jobs::executors::{Executor as Kind, Named};
use cronclave_jobs::model::execution::RunResult;
use cronclave_scheduler::dispatch::agent::NODE_STOPPED;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use futures_util::FutureExt as _;
use tokio::sync::oneshot;

#[cfg(feature = "aws")]
use crate::ecs;
use crate::secrets::Known;
use crate::{
    ExecEvent, Shared, Task, cancelled, container, failed, http, message, plugin, pod, process,
    request_pace,
};

/// Runs an execution, and reports its end.
pub(super) async fn run(
    shared: Arc<Shared>,
    spec: LaunchSpec,
    secrets: Option<Known>,
    starting: Arc<()>,
    mut killed: oneshot::Receiver<String>,
) {
    let (execution, kind) = (spec.execution, Kind::of(&spec.executor));
    let mut turn = None;
    if kind == Kind::Http {
        turn = Some(shared.pace.turn().await);
        if let Ok(reason) = killed.try_recv() {
            return shared.finish(execution, failed(reason)).await;
        }
    }
    let leaves_notes = kind.outlives_agent() || spec.processors.iter().any(Named::is_plugin);
    let begun = Instant::now();
    // In a box, so that executions that wait for their turn are small.
    let carried = Box::pin(carry_out(&shared, spec, secrets, starting, killed));
    let carried = AssertUnwindSafe(carried).catch_unwind();
    let result = match request_pace::hold_briefly(turn, carried).await {
        Ok(result) => result,
        Err(panic) => Box::pin(shared.end_after(execution, panic)).await,
    };
    DKRON.time("agent_agent_run", begun.elapsed());
    let is_forgotten = kind.is_process() && shared.notes.forget_later(execution);
    if leaves_notes && !is_forgotten {
        shared.forget(execution).await;
    }
    shared.finish(execution, result).await;
}

/// Runs an execution, and passes its result to the processors of its job that are plugins.
async fn carry_out(
    shared: &Shared,
    spec: LaunchSpec,
    secrets: Option<Known>,
    starting: Arc<()>,
    mut killed: oneshot::Receiver<String>,
) -> RunResult {
    let execution = spec.execution;
    let prepared = tokio::select! {
        biased;
        prepared = shared.prepare(spec, secrets) => prepared,
        reason = cancelled(&mut killed) => Err(reason),
    };
    let task = match prepared {
        Ok(task) => task,
        Err(reason) => return failed(reason),
    };
    let processed = task.spec.processors.iter().any(Named::is_plugin).then(|| task.clone());
    let (begun, mask) = (SystemTime::now(), task.secrets.mask());
    let mut result = execute(shared, task, starting, killed).await;
    // Reasons quote settings, programs and servers. The leader has to recognize the stop of a node.
    let own = if result.reason.starts_with(NODE_STOPPED) { NODE_STOPPED } else { "" };
    result.reason = format!("{own}{}", mask.masked(&result.reason[own.len()..]));
    let Some(task) = processed else { return result };
    let is_cancelled = shared.running().get(&execution).is_some_and(|it| it.kill.is_none());
    Box::pin(plugin::process(&shared.plugins, &task, begun, is_cancelled, result)).await
}

/// Passes an execution to the executor that its job names.
async fn execute(
    shared: &Shared,
    task: Task,
    starting: Arc<()>,
    killed: oneshot::Receiver<String>,
) -> RunResult {
    let execution = task.spec.execution;
    let starting = needs_cpu_to_start(task.executor).then_some(starting);
    let on_start = async {
        drop(starting);
        // It fails only if there is no receiver any more.
        let _ = shared.events.send(ExecEvent::Started { execution }).await;
    };
    // A task is as large as the largest of these futures, and is copied several times.
    match task.executor {
        Kind::Shell | Kind::Exec => {
            Box::pin(process::carry_out(&shared.machine, task, on_start, killed)).await
        }
        Kind::Plugin => {
            let (plugins, outputs) = (&shared.plugins, &shared.outputs);
            Box::pin(plugin::carry_out(plugins, outputs, task, on_start, killed)).await
        }
        Kind::Http => {
            let clients = (&*shared.clients, &shared.hosts);
            http::carry_out(clients, &shared.outputs, task, on_start, killed).await
        }
        Kind::Docker => {
            let (engine, outputs, notes) = (&shared.engine, &shared.outputs, &shared.notes);
            Box::pin(container::carry_out(engine, outputs, notes, task, on_start, killed)).await
        }
        #[cfg(feature = "aws")]
        Kind::Ecs => {
            let (ecs, outputs, notes) = (&shared.ecs, &shared.outputs, &shared.notes);
            Box::pin(ecs::carry_out(ecs, outputs, notes, task, on_start, killed)).await
        }
        #[cfg(not(feature = "aws"))]
        Kind::Ecs => failed("the agent on this node was built without AWS support".to_owned()),
        Kind::Kubernetes => {
            let (pods, outputs, notes) = (&shared.pods, &shared.outputs, &shared.notes);
            Box::pin(pod::carry_out(pods, outputs, notes, task, on_start, killed)).await
        }
        Kind::Message(service) => {
            let (brokers, clients, outputs) = (&shared.brokers, &shared.clients, &shared.outputs);
            Box::pin(message::carry_out(brokers, clients, outputs, service, task, on_start, killed))
                .await
        }
    }
}

/// Returns whether executions of this kind count as waiting until they have started, so that less
/// urgent work leaves them the CPU.
pub(super) fn needs_cpu_to_start(executor: Kind) -> bool {
    executor.is_process() || executor == Kind::Http
}
