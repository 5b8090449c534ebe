//! Adds a long period with very slow disks or narrow links to some generated plans.
//!
//! Other outages are too short and too light for a queue to build up. The period follows them, and
//! in half of these plans its faults also begin among them. It has random numbers of its own.

use std::time::Duration;

use super::{Action, Disk, Options, Plan, Range, Step, Target};
use crate::random::RandomStream;

/// The share of the suitable plans that get such a period.
const SLOW_PPM: u32 = 120_000;

/// The longest sync of a very slow disk. The manual calls up to 5 s healthy.
const SYNC: Range = Range::micros(1_000_000, 4_000_000);

/// Rates of narrow links in bytes per second: 1 to 20 Mbit/s.
const RATES: [u32; 5] = [125_000, 125_000, 250_000, 500_000, 2_500_000];

/// Pause of clients during the period.
const REST: Range = Range::micros(20_000, 400_000);

/// The steps that begin a period, and its duration.
struct Period {
    faults: Vec<Action>,
    load: Vec<Action>,
    lasts: Duration,
}

/// Inserts the period after the last `heal all` of a plan, if its seed draws one.
pub(super) fn add_slow_period(plan: &mut Plan) {
    let draws = &mut RandomStream::new(plan.options.seed, "slow period");
    let healed = plan.steps.iter().rfind(|step| step.action == Action::HealAll).map(|it| it.at);
    let Some(begin) = healed.filter(|at| is_suitable(plan, *at) && draws.chance(SLOW_PPM)) else {
        return;
    };
    let Period { faults, load, lasts } = match draws.chance(500_000) {
        true => slow_disks(&plan.options, draws),
        false => narrow_links(&mut plan.options, draws),
    };
    let Options { rest, period, bootstrap_expect, .. } = plan.options;
    let mut add = |at: Duration, actions: &[Action]| {
        plan.steps.extend(actions.iter().map(|action| Step { at, action: action.clone() }));
    };
    let early = begin.saturating_sub(draws.span(Range::micros(0, 8_000_000)));
    if bootstrap_expect == 0 && early >= Duration::from_secs(3) && draws.chance(500_000) {
        add(early, &faults);
    }
    // The cluster may have a leader again by then.
    let at = begin + draws.span(Range::micros(0, 3_000_000));
    add(at, &[Action::Mark, Action::Rest(REST), Action::Tick(1)]);
    add(at, &[faults, load].concat());
    let rest = Action::Rest(Range::micros(rest.from, rest.to * 3));
    add(at + lasts, &[Action::HealAll, Action::Output(0), Action::Tick(period), rest]);
    plan.steps.sort_by_key(|step| step.at);
    plan.end += at + lasts - begin;
}

/// Returns whether a plan has several servers, the limits of production, an ordinary load, and no
/// steps after the time `healed`.
fn is_suitable(plan: &Plan, healed: Duration) -> bool {
    let options = &plan.options;
    options.servers > 1
        && options.stress.limits.is_empty()
        && (options.stock, options.job_bytes) == (0, 0)
        && !options.has_night()
        && plan.steps.iter().all(|step| step.at <= healed)
}

/// Draws the leader, a follower, all followers, or all servers.
fn servers(options: &Options, draws: &mut RandomStream) -> impl Iterator<Item = Target> + use<> {
    let all = options.servers;
    [0..1, 1..2, 1..all, 1..all, 0..all][draws.index(5)].clone().map(Target::After)
}

fn slow_disks(options: &Options, draws: &mut RandomStream) -> Period {
    let sync = draws.span(SYNC);
    let slow = Disk::Slow((sync.as_micros() / u128::from(options.sync.to)) as u32);
    let faults = servers(options, draws).map(|it| Action::Disk(it, slow)).collect();
    // It is long enough for the bound of the checker `slow commits`.
    let lasts = Duration::from_secs(15) + sync * draws.number(9..=18) as u32;
    Period { faults, load: Vec::new(), lasts }
}

fn narrow_links(options: &mut Options, draws: &mut RandomStream) -> Period {
    let rate = RATES[draws.index(RATES.len())];
    let agents = (options.servers..options.servers + options.agents).map(Target::Host);
    let faults = match draws.index(4) {
        0 if options.agents > 0 => agents.map(|it| Action::Narrow(it, rate)).collect(),
        1 => {
            let followers = (1..options.servers).map(Target::After);
            followers.map(|it| Action::NarrowLink(Target::After(0), it, rate)).collect()
        }
        _ => servers(options, draws).map(|it| Action::Narrow(it, rate)).collect(),
    };
    // With smaller ones, each result would cause a snapshot and a segment.
    options.snapshot_kb = options.snapshot_kb.min(1) * 2_000;
    options.segment_kb = 1_024;
    let output = Action::Output((rate >> draws.number(0..=3)).min(250_000));
    // A new server needs the whole log, or a snapshot.
    let spare = Action::Restart(Target::Host(options.servers + options.agents));
    let load = [output].into_iter().chain(draws.chance(300_000).then_some(spare)).collect();
    Period { faults, load, lasts: draws.span(Range::micros(8_000_000, 25_000_000)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::generate;

    #[test]
    fn some_seeds_draw_narrow_links_and_some_very_slow_disks() {
        let plans = Vec::from_iter((0..1_000).map(generate));
        let has =
            |plan: &Plan, is_it: fn(&Action) -> bool| plan.steps.iter().any(|it| is_it(&it.action));
        let slow = plans.iter().filter(|plan| has(plan, |it| *it == Action::Output(0)));
        let (narrow, disks): (Vec<&Plan>, Vec<&Plan>) =
            slow.partition(|plan| has(plan, |it| matches!(it, Action::Output(1..))));
        assert!((15..60).contains(&narrow.len()), "{}", narrow.len());
        assert!((15..60).contains(&disks.len()), "{}", disks.len());
    }
}
