//! Describes the slots, the priority and the choice of nodes of a job: [`sentences`].

use cronclave_jobs::model::job::Job;

use super::formatting::counted;

/// Returns a sentence for each of these options that the job sets, and for `pause_after_failures`.
pub(super) fn sentences(job: &Job) -> String {
    let (rules, recent) = (job.spec.rules(), &job.recent);
    let tags: Vec<_> = rules.prefer.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let nodes: Vec<_> = recent.nodes.iter().map(|name| name.as_str()).collect();
    let last = if nodes.is_empty() { String::new() } else { format!(": {}", nodes.join(", ")) };
    let so_far = match recent.failures {
        0 => String::new(),
        failures => format!(" ({failures} so far)"),
    };
    let pause = |most: u32| counted(most.into(), "failed run");
    let all = [
        rules.slots.map(|slots| format!("Takes {}.", counted(slots.into(), "slot"))),
        (rules.priority != 0).then(|| format!("Priority {}.", rules.priority)),
        (!tags.is_empty()).then(|| format!("Prefers nodes with {}.", tags.join(", "))),
        rules.sticky.then(|| format!("Prefers the nodes of its last success{last}.")),
        rules
            .pause_after_failures
            .map(|it| format!("Pauses after {} in a row{so_far}.", pause(it))),
    ];
    all.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
