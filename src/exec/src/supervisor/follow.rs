//! The task of an agent for an execution that a supervisor runs: [`launch`], [`take_over`].

use std::io;
use std::pin::pin;
use std::sync::Arc;

use cronclave_handle::dkron_metrics::DKRON;
use cronclave_jobs::executors::Executor as Kind;
use cronclave_schedule::id::ExecutionId;
use cronclave_scheduler::dispatch::agent::LEFT_ALONE;
use cronclave_scheduler::dispatch::launch::LaunchSpec;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::client::{Kept, Supervisors};
use super::link::{Link, Progress, Reports};
use super::protocol::{Active, Order};
use crate::{
    ExecEvent, Running, Shared, Task, cancelled, confinement, failed, needs_cpu_to_start, run,
};

/// The reason of an execution that was lost with its supervisor.
const SUPERVISOR_ENDED: &str = "its supervisor ended while it ran";

/// An execution that a supervisor has.
struct Supervised {
    execution: ExecutionId,
    link: Arc<Link>,
    active: Active,
    reports: Reports,
}

/// Checks an execution, and sends it to the supervisor for new ones.
pub(crate) fn launch(
    shared: &Arc<Shared>,
    supervisors: &Supervisors,
    spec: LaunchSpec,
    starting: Arc<()>,
    mut killed: oneshot::Receiver<String>,
) {
    let (owner, handing_over) = (Arc::clone(shared), Arc::clone(&supervisors.handing_over));
    shared.runtime.spawn(async move {
        let (shared, execution) = (owner, spec.execution);
        let Some(supervisors) = shared.supervisors.get() else { return };
        let link = match supervisors.assign(&shared, &spec).await {
            Ok(Some(link)) => link,
            other => {
                drop(handing_over);
                match other {
                    Ok(_) => Box::pin(run(Arc::clone(&shared), spec, None, starting, killed)).await,
                    Err(reason) => shared.finish(execution, failed(reason)).await,
                }
                return supervisors.end_own(execution);
            }
        };
        let active = Active { job: Some(spec.job.clone()), ..Active::default() };
        let starting = needs_cpu_to_start(Kind::of(&spec.executor)).then_some(starting);
        let prepared = tokio::select! {
            biased;
            prepared = shared.prepare(spec, None) => prepared.and_then(order_of),
            reason = cancelled(&mut killed) => Err(reason),
        };
        let reports = link.follow(execution);
        link.send(&prepared.unwrap_or_else(|reason| Order::Refuse(execution, failed(reason))));
        drop(handing_over);
        follow(&shared, Supervised { execution, link, active, reports }, starting, killed).await;
    });
}

fn order_of(Task { executor, mut spec, secrets, confined, .. }: Task) -> Result<Order, String> {
    if confined.is_some() && matches!(executor, Kind::Shell | Kind::Exec) {
        // The supervisor does not know the secrets in the arguments of the agent.
        confinement::check_arguments()?;
    }
    spec.secrets.clear();
    Ok(Order::Launch(Box::new(spec), secrets))
}

/// Follows an execution of an earlier agent to its end. Returns false if nothing has kept it.
pub(crate) fn take_over(shared: &Arc<Shared>, execution: ExecutionId) -> bool {
    let Some(kept) = shared.supervisors.get().and_then(|it| it.claim(execution)) else {
        return false;
    };
    let grace = if let Kept::Supervised(_, active, _) = &kept { active.grace } else { None };
    let (running, killed) = Running::inherited(grace);
    shared.running().insert(execution, running);
    tracing::info!(%execution, "took over a run of the previous agent process");
    let owner = Arc::clone(shared);
    shared.runtime.spawn(async move {
        let folder = match kept {
            Kept::Supervised(link, active, reports) => {
                let supervised = Supervised { execution, link, active, reports };
                return follow(&owner, supervised, None, killed).await;
            }
            Kept::Saved(folder) => folder,
        };
        let read = spawn_blocking(move || folder.result(execution)).await;
        let result = match read.map_err(io::Error::other).flatten() {
            Ok(result) => result,
            Err(error) => {
                tracing::warn!(%execution, %error, "cannot read the saved result of a run");
                owner.clear(execution, LEFT_ALONE).await
            }
        };
        owner.finish(execution, result).await;
    });
    true
}

/// Passes on the start, a cancellation, a survivor and the end of an execution.
async fn follow(
    shared: &Shared,
    Supervised { execution, link, active, mut reports }: Supervised,
    mut starting: Option<Arc<()>>,
    mut killed: oneshot::Receiver<String>,
) {
    let measure = |group: Option<i32>| Some(DKRON.command(active.job.as_ref()?, group?));
    let (begun, mut measured, mut is_cancelled) = (Instant::now(), measure(active.group), false);
    let mut awaits_give_up = false;
    let result = {
        let mut cancelled = pin!(cancelled(&mut killed));
        loop {
            tokio::select! {
                biased;
                report = reports.recv() => match report {
                    Some(Progress::Started(group)) => {
                        drop(starting.take());
                        measured = measure(group);
                        // It fails only if there is no receiver any more.
                        let _ = shared.events.send(ExecEvent::Started { execution }).await;
                    }
                    Some(Progress::Finished(result)) => break Some(result),
                    Some(Progress::Survivor(name)) => {
                        awaits_give_up = name.is_some();
                        shared.survivors.set(execution, name);
                    }
                    None => break None,
                },
                why = async { shared.survivors.given_up(execution).await }, if awaits_give_up => {
                    link.send(&Order::GiveUp(execution, why));
                    awaits_give_up = false;
                }
                why = &mut cancelled, if !is_cancelled => {
                    link.send(&Order::Kill(execution, why));
                    is_cancelled = true;
                }
            }
        }
    };
    drop(starting);
    let result = match result {
        Some(result) => result,
        None if link.is_detached() => return,
        None => Box::pin(shared.clear(execution, SUPERVISOR_ENDED)).await,
    };
    if let Some(mut measured) = measured {
        measured.exit_code = result.exit_code;
    }
    DKRON.time("agent_agent_run", active.age + begun.elapsed());
    shared.finish(execution, result).await;
}
