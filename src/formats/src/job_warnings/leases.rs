//! Warnings about a lease that protects less than it seems to: [`of`].

use std::collections::BTreeMap;
use std::time::Duration;

use cronclave_jobs::executors::{Definition, Executor, PodSettings, TaskSettings};
use cronclave_jobs::model::job::{Concurrency, JobSpec};
use cronclave_schedule::format_go_duration;

/// Returns the warnings for a job and its steps.
pub(super) fn of(job: &JobSpec) -> Vec<String> {
    let Some(lease) = job.rules().lease else { return Vec::new() };
    let overlaps = (job.concurrency == Concurrency::Allow).then(|| {
        "with concurrency allow, the lease keeps only retries apart: add concurrency: forbid or \
         queue"
            .to_owned()
    });
    let remote = job.tasks().flat_map(|(step, task)| {
        let prefix = step.map(|name| format!("step {name}: ")).unwrap_or_default();
        let executor = Executor::of(&task.executor);
        let work = remote_work(executor);
        let work =
            work.map(|it| format!("a lease cannot end {it}: only its fencing token protects it"));
        let slow = slow_stop(
            executor,
            &(&task.executor_config).into(),
            task.rules().lease.unwrap_or(lease),
        );
        work.into_iter().chain(slow).map(move |text| format!("{prefix}{text}"))
    });
    overlaps.into_iter().chain(remote).collect()
}

/// Returns the work of an executor that goes on without its node, if there is any.
fn remote_work(executor: Executor) -> Option<&'static str> {
    match executor {
        Executor::Shell | Executor::Exec | Executor::Plugin => None,
        Executor::Docker => Some("a container whose supervisor is down or whose engine hangs"),
        Executor::Kubernetes => {
            Some("a pod whose supervisor or kubelet is down or cannot reach Kubernetes")
        }
        Executor::Ecs => Some("a task whose supervisor is down or cannot reach AWS"),
        Executor::Http => Some("a request that was sent"),
        Executor::Message(_) => Some("a message that was sent"),
    }
}

/// Returns the warning for a pod or a task that may want longer to stop than half of its lease,
/// which is the earliest time at which its node asks it to.
fn slow_stop(
    executor: Executor,
    config: &BTreeMap<String, String>,
    lease: Duration,
) -> Option<String> {
    let half = lease.as_secs() / 2;
    let shown = format_go_duration(Duration::from_secs(half));
    if executor == Executor::Kubernetes {
        let pod = PodSettings::parse(config).ok()?.pod;
        let own = pod["spec"]["terminationGracePeriodSeconds"].as_u64()?;
        return (own > half).then(|| {
            format!("the lease shortens terminationGracePeriodSeconds to at most {shown}")
        });
    }
    if executor != Executor::Ecs {
        return None;
    }
    match TaskSettings::parse(config).ok()?.definition {
        Definition::Known(_) => Some(format!(
            "a task outlives its lease if its stopTimeout, by default 30s, is more than {shown}: \
             make the lease at least twice as long as stopTimeout"
        )),
        Definition::Told(body) => {
            let mut all = body["containerDefinitions"].as_array()?.iter();
            all.any(|it| it["stopTimeout"].as_u64().is_some_and(|own| own > half))
                .then(|| format!("the lease shortens stopTimeout to at most {shown}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_that_does_not_fit_into_half_of_the_lease_is_named() {
        let pod = |secs| {
            format!(
                r#"{{"containers": [{{"name": "a"}}], "terminationGracePeriodSeconds": {secs}}}"#
            )
        };
        let body = |secs| {
            format!(r#"{{"containerDefinitions": [{{"name": "a", "stopTimeout": {secs}}}]}}"#)
        };
        for (executor, key, value, is_named) in [
            ("kubernetes", "image", "a".to_owned(), false),
            ("kubernetes", "pod", pod(10), false),
            ("kubernetes", "pod", pod(11), true),
            ("ecs", "taskdefBody", body(10), false),
            ("ecs", "taskdefBody", body(11), true),
            ("ecs", "taskdefName", "a".to_owned(), true),
        ] {
            let config = [(key.to_owned(), value.clone())].into();
            let found = slow_stop(Executor::of(executor), &config, Duration::from_secs(20));
            assert_eq!(found.is_some_and(|it| it.contains(" 10s")), is_named, "{value}");
        }
    }
}
