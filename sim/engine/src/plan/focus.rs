//! Gives some generated plans a focus: a situation that needs several features at once, which
//! independent draws seldom bring together.
//!
//! | focus | situation |
//! |---|---|
//! | leases | a grant arrives seconds late, and the next requests do not arrive at all |
//! | reruns | a workflow that has partly finished runs again |
//! | limits | a workflow yields its place in a limit to the job that it waits for |
//!
//! A plan keeps its length, its faults and its other features. The focus has random numbers of its
//! own.

use std::time::Duration;

use cronclave_core::state::level::Level;

use super::{Action, Options, Plan, Range, RequestKind, Step, Target};
use crate::random::RandomStream;

/// The share of the suitable plans that get a focus.
const FOCUS_PPM: u32 = 500_000;

/// The time in which clients save jobs and the first of these start.
const WARM_UP: Duration = Duration::from_secs(4);

/// The least time before the last repair in which a focus can reach its situation.
const HEALED_MIN: Duration = Duration::from_secs(10);

/// Features with which jobs are due often, and stay as they are.
const STEADY: &str = "recreate=100 cron=100 disabled=0 ephemeral=0 after=0 starts_at=0 \
                      expires_at=0 local-hours=0 nightly=0";

const LEASES: &str = "lease=80 long-run=60 steps=25 job-step=60 run=30";
const RERUNS: &str = "steps=90 rerun=60 run-as=15 approve=15 long-run=0";
const LIMITS: &str = "steps=70 wait-step=90 metadata=100 misfire_grace=100 limit=30 run=20";

/// The delay of a grant. The leases of clients last from 5 to 12 seconds.
const GRANT_DELAY: Range = Range::micros(1_500_000, 5_500_000);

/// Adds the focus that the seed of `plan` draws, if any.
pub(super) fn add_focus(plan: &mut Plan) {
    let draws = &mut RandomStream::new(plan.options.seed, "focus");
    let healed = plan.steps.iter().rfind(|step| step.action == Action::HealAll).map(|it| it.at);
    let Some(healed) = healed.filter(|at| *at >= HEALED_MIN) else { return };
    if !is_suitable(plan) || !draws.chance(FOCUS_PPM) {
        return;
    }
    match draws.index(if plan.options.agents > 0 { 3 } else { 2 }) {
        0 => {
            favour(&mut plan.options, RERUNS);
            (plan.options.fails, plan.options.run) = (30, Range::micros(20_000, 400_000));
        }
        1 => favour(&mut plan.options, LIMITS),
        _ => {
            favour(&mut plan.options, LEASES);
            delay_grants(plan, healed, draws);
        }
    }
}

/// Returns whether a plan has all features, a light load, and no fault that has to be alone.
fn is_suitable(Plan { options, steps, .. }: &Plan) -> bool {
    let is_alone = |it: &Step| matches!(it.action, Action::Copy(..) | Action::SetBack(_));
    (options.level, options.bootstrap_expect) == (Level::KNOWN.0, 0)
        && (options.stock, options.job_bytes) == (0, 0)
        && options.period <= 2
        && !steps.iter().any(is_alone)
}

/// Sets these features, and makes all other requests rare.
fn favour(options: &mut Options, features: &str) {
    for (_, name, _) in RequestKind::ALL {
        options.features.set(name, options.features.get(name).div_ceil(10));
    }
    options.features.read(&format!("{STEADY} {features}"), 100).expect("the features are valid");
    (options.jobs, options.reads) = (options.jobs.clamp(3, 5), options.reads.min(10));
}

/// Delays what the servers send to one agent after the other, without ending their sessions. The
/// agent's own messages often stop meanwhile, so that a late grant is its last one.
fn delay_grants(plan: &mut Plan, healed: Duration, draws: &mut RandomStream) {
    let Options { servers, agents, .. } = plan.options;
    let mut at = WARM_UP + draws.span(Range::micros(0, 2_000_000));
    while at < healed {
        let agent = Target::Host(servers + draws.index(agents));
        let (delay, is_lag) = (draws.span(GRANT_DELAY), draws.chance(300_000));
        let silence =
            draws.chance(600_000).then(|| draws.span(Range::micros(3_000_000, 12_000_000)));
        let (muted, over) =
            (at + Duration::from_millis(1_300), at + delay + silence.unwrap_or(delay));
        for server in (0..servers).map(Target::Host) {
            let mut actions = match is_lag {
                true => vec![(at, Action::Lag(server, agent, delay.min(Duration::from_secs(3))))],
                false => {
                    vec![
                        (at, Action::Hang(server, agent)),
                        (at + delay, Action::Mend(server, agent)),
                    ]
                }
            };
            actions.extend(silence.map(|_| (muted, Action::Hang(agent, server))));
            actions.extend(
                [Action::Mend(server, agent), Action::Mend(agent, server)].map(|it| (over, it)),
            );
            let steps = actions.into_iter().map(|(at, action)| Step { at, action });
            plan.steps.extend(steps.filter(|it| it.at < healed));
        }
        at = over + draws.span(Range::micros(1_000_000, 4_000_000));
    }
    plan.steps.sort_by_key(|step| step.at);
}

#[cfg(test)]
mod tests {
    use crate::plan::generate;

    #[test]
    fn each_focus_has_a_few_seeds_in_a_hundred() {
        let all = Vec::from_iter((0..500).map(|seed| generate(seed).options.features));
        for (name, value) in [("lease", 80), ("steps", 70), ("run-as", 15)] {
            let count = all.iter().filter(|it| it.get(name) == value).count();
            assert!((10..70).contains(&count), "{name}: {count}");
        }
    }
}
