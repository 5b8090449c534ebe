//! Warnings about options that have no effect in their job: [`of`].

use cronclave_jobs::model::job::JobSpec;
use cronclave_jobs::model::node_tags::node_count;
use cronclave_jobs::model::options::{CatchUp, RetryOn, RunOn};
use cronclave_schedule::Schedule;

/// Returns the warnings for a job and its steps.
pub(super) fn of(job: &JobSpec) -> Vec<String> {
    let (rules, misfire) = (job.rules(), job.rules().misfire);
    let has_times =
        || Schedule::parse_form(&job.schedule, &job.name).is_ok_and(|it| !it.is_manual());
    let options = [
        ("schedule", job.is_child() && has_times(), "the job runs after its parents"),
        ("run_on", rules.run_on != RunOn::Success && !job.is_child(), "the job has no parents"),
        (
            "calendars",
            !rules.calendars.is_empty() && !job.is_child() && !has_times(),
            "the job runs only manually",
        ),
        (
            "misfire_max",
            misfire.max.is_some() && misfire.policy.is_some_and(|it| it != CatchUp::All),
            "misfire is not all",
        ),
    ];
    let mut all = Vec::from_iter(options.iter().filter(|it| it.1).map(|it| unused(it.0, it.2)));
    if job.tasks().all(|(_, task)| task.retries == 0) {
        all.extend(of_retries(job));
    }
    all.extend(of_turns(job, "; concurrency: forbid or queue keeps runs apart"));
    for (prefix, step) in super::steps_of(job) {
        let is_own = step.retries == 0 && of_retries(&step) != of_retries(job);
        let own = if is_own { of_retries(&step) } else { None };
        let found = own.into_iter().chain(of_turns(&step, ""));
        all.extend(found.map(|text| format!("{prefix}{text}")));
    }
    all
}

/// Names the first option for retries of a job or a step that has no retries.
fn of_retries(task: &JobSpec) -> Option<String> {
    let retry = &task.rules().retry;
    let options = [
        ("retry_backoff", retry.backoff.is_some()),
        ("retry_max_interval", retry.max_interval.is_some()),
        ("retry_jitter", retry.has_jitter),
        ("retry_on", retry.on != RetryOn::Same),
    ];
    options.iter().find(|it| it.1).map(|it| unused(it.0, "retries is 0"))
}

fn of_turns(task: &JobSpec, advice: &str) -> Option<String> {
    let (most, nodes) = (task.rules().at_once?, node_count(&task.tags)?);
    let why = format!("it limits the nodes of one run, which has only {nodes}{advice}");
    (nodes <= most as usize).then(|| unused("at_once (max_parallel)", &why))
}

fn unused(option: &str, why: &str) -> String {
    format!("{option} has no effect, because {why}")
}
