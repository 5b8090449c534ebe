//! Warnings about a lease that protects less than it seems to: [`of`].

use cronclave_jobs::executors::Executor;
use cronclave_jobs::model::job::{Concurrency, JobSpec};

/// Returns the warnings for a job and its steps.
pub(super) fn of(job: &JobSpec) -> Vec<String> {
    if job.rules().lease.is_none() {
        return Vec::new();
    }
    let overlaps = (job.concurrency == Concurrency::Allow).then(|| {
        "with concurrency allow, the lease keeps only retries apart: add concurrency: forbid or \
         queue"
            .to_owned()
    });
    let remote = job.tasks().filter_map(|(step, task)| {
        let prefix = step.map(|name| format!("step {name}: ")).unwrap_or_default();
        let work = remote_work(Executor::of(&task.executor))?;
        Some(format!("{prefix}a lease cannot end {work}: only its fencing token protects it"))
    });
    overlaps.into_iter().chain(remote).collect()
}

/// Returns the work of an executor that goes on without its node, if there is any.
fn remote_work(executor: Executor) -> Option<&'static str> {
    match executor {
        Executor::Shell | Executor::Exec | Executor::Plugin => None,
        Executor::Docker => Some("a container whose supervisor was killed or whose engine hangs"),
        Executor::Kubernetes => Some("a pod whose node is down or cannot reach Kubernetes"),
        Executor::Ecs => Some("a task whose node is down or cannot reach AWS"),
        Executor::Http => Some("a request that was sent"),
        Executor::Message(_) => Some("a message that was sent"),
    }
}
