//! Plans without a script: [`unscripted`] generates one, and [`mutate`] changes one.
//!
//! They consist of outages of any length, which may overlap and return. They have no expectations,
//! since the checker `service` knows by itself when a cluster has to work. No disk is lost and no
//! server leaves, so every order of their steps is one that a cluster has to survive.

use std::time::Duration;

use cronclave_core::planted::stress::Stress;
use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::{
    Action, Clock, Disk, During, Keep, Options, Plan, Range, Rollout, Setting, Step, Target, Way,
};

/// Time for the cluster to be founded.
const BEGIN: Duration = Duration::from_secs(6);

/// The shortest and the longest time with faults, in milliseconds.
const SPAN: (u64, u64) = (20_000, 600_000);

/// The shortest time without faults at the end.
const CALM_MIN: Duration = Duration::from_secs(20);

/// A plan has at most this many steps, so that mutations do not grow it for ever.
const STEPS_MAX: usize = 150;

/// The oldest level that can set its clock, as outages of clocks require.
const LEVEL_MIN: u32 = Level::CLOCK.0;

/// The longest process of a plan with slots, in microseconds.
const FLEET_RUN_MAX: u64 = 12_000_000;

/// Number of the kinds of [`outage`].
const KINDS: usize = 24;

/// Draws a number whose order of magnitude is uniform.
fn wide(rng: &mut StdRng, from: u64, to: u64) -> u64 {
    let bits = rng.random_range(from.ilog2()..=to.ilog2());
    rng.random_range(from.max(1 << bits)..=to.min((2 << bits) - 1))
}

fn pick<T: Copy>(rng: &mut StdRng, from: &[T]) -> T {
    *from.choose(rng).expect("not empty")
}

/// Returns the plan of a seed. Each seed leaves out a random part of the features and faults.
pub(super) fn unscripted(seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x756e_7363_7269_7074);
    let span = Duration::from_millis(wide(rng, SPAN.0, SPAN.1));
    let options = options(seed, rng, span);
    let steps = vec![Step { at: BEGIN, action: Action::Tick(options.period) }];
    let mut plan = Plan { options, steps, end: Duration::ZERO };
    let mut kinds: Vec<usize> = (0..KINDS).collect();
    kinds.shuffle(rng);
    kinds.truncate(wide(rng, 1, 12) as usize);
    // With few victims, the same machine fails again and again.
    let victims: Vec<Target> = (0..wide(rng, 1, 7)).map(|_| target(rng, &plan.options)).collect();
    for _ in 0..wide(rng, 2, 30) {
        let (kind, victim) = (pick(rng, &kinds), pick(rng, &victims));
        add_outage(&mut plan, rng, (kind, victim), span);
    }
    close(plan, span)
}

/// Draws options. The longer the plan, the lighter its load, so that all plans cost about the same.
fn options(seed: u64, rng: &mut StdRng, span: Duration) -> Options {
    let (drawn, quiet) = (Options::draw(seed), Options::default());
    let period = u32::try_from(span.as_secs() / 30).unwrap_or(1).max(1);
    let rest = wide(rng, 200_000, 1_000_000) * u64::from(period);
    let run = wide(rng, 20_000, 20_000_000 * u64::from(period));
    let mut options = Options {
        spares: 0,
        agents: rng.random_range(0..=3),
        rest: Range::micros(rest / 4, rest),
        jobs: wide(rng, 2, 30) as usize,
        period,
        run: Range::micros(run / 100, run),
        level: if rng.random_ratio(1, 4) {
            rng.random_range(LEVEL_MIN..Level::KNOWN.0)
        } else {
            Level::KNOWN.0
        },
        workflows: pick(rng, &[0, 0, 1]) * u8::from(period <= 2),
        rules: pick(rng, &[0, 40, 90, 90]),
        secrets: pick(rng, &[0, 40]),
        stock: 0,
        crowd: 0,
        job_bytes: 0,
        snapshot_kb: pick(rng, &[0, 16, 64]),
        segment_kb: quiet.segment_kb,
        ..drawn
    };
    options.draw_regions();
    options.draw_stress(false);
    draw_fleet(&mut options);
    options
}

/// Draws what agents can do since level 9, from a random stream of its own.
fn draw_fleet(options: &mut Options) {
    let rng = &mut StdRng::seed_from_u64(options.seed ^ 0x666c_6565_742e_2e2e);
    options.live_restore = rng.random_ratio(1, 2);
    if options.level < Level::FLEET.0 || options.agents == 0 {
        return;
    }
    if rng.random_ratio(1, 3) {
        options.dial_out = rng.random_range(1..=options.agents);
    }
    // A run has to end within a minute of the end of its plan, also after a wait for slots.
    if options.run.to <= FLEET_RUN_MAX && rng.random_ratio(1, 3) {
        options.fleet = rng.random_range(2..=10);
        options.max_runs = (0..options.agents).map(|_| pick(rng, &[0, 1, 2, 4, 4, 8])).collect();
        (options.rules, options.workflows, options.variety) = (0, 0, 0);
        options.stress = Stress::default();
    }
}

/// Draws a machine: often the leader, or a server at a distance from it.
fn target(rng: &mut StdRng, options: &Options) -> Target {
    match rng.random_range(0..4) {
        0 => Target::After(0),
        1 => Target::After(rng.random_range(0..options.servers)),
        _ => Target::Host(rng.random_range(0..options.servers + options.agents)),
    }
}

/// Adds an outage that begins within `span`, and lasts from 10 ms to the end of it.
fn add_outage(plan: &mut Plan, rng: &mut StdRng, (kind, victim): (usize, Target), span: Duration) {
    let span_ms = u64::try_from(span.as_millis()).unwrap_or(SPAN.1);
    // Faults that follow each other closely meet a cluster in the middle of its recovery.
    let at = match plan.steps.choose(rng).filter(|_| rng.random_ratio(1, 2)) {
        Some(step) => step.at.max(BEGIN) + Duration::from_millis(wide(rng, 1, 4_000)),
        None => BEGIN + Duration::from_millis(rng.random_range(0..span_ms)),
    };
    let shortest = pick(rng, &[10, span_ms / 8]);
    let until = at + Duration::from_millis(wide(rng, shortest, span_ms));
    let (begin, end) = outage(rng, &plan.options, kind, victim);
    let mark = matches!(victim, Target::After(_)).then_some(Action::Mark);
    plan.steps.extend(mark.into_iter().chain(begin).map(|action| Step { at, action }));
    plan.steps.extend(end.into_iter().map(|action| Step { at: until, action }));
}

/// Returns the steps that begin an outage or a load, and those that end it.
fn outage(
    rng: &mut StdRng,
    options: &Options,
    kind: usize,
    it: Target,
) -> (Vec<Action>, Vec<Action>) {
    let one = |begin, end| (vec![begin], vec![end]);
    let once = |action| (vec![action], Vec::new());
    let all = || (0..options.servers + options.agents).map(Target::Host);
    let server = Target::Host(rng.random_range(0..options.servers));
    let other = target(rng, options);
    let keep = pick(rng, &[Keep::None, Keep::All, Keep::Torn]);
    let count = wide(rng, 2, 60) as u32;
    let disk = |disk| one(Action::Disk(it, disk), Action::Disk(it, Disk::Well));
    let clock = |clock| one(Action::Clock(it, clock), Action::Clock(it, Clock::Well));
    match kind {
        0 => one(Action::Crash(it, keep), Action::Restart(it)),
        1 => one(Action::Kill(it), Action::Restart(it)),
        2 => one(Action::KillAndReset(it), Action::Restart(it)),
        3 => {
            let upgrade = Action::Config(it, Setting::Level(Level::KNOWN.0));
            (vec![Action::Stop(it), upgrade], vec![Action::Restart(it)])
        }
        4 => one(Action::Pause(it), Action::Resume(it)),
        5 => one(Action::Suspend(it), Action::Resume(it)),
        6 => {
            one(Action::Isolate(it, pick(rng, &[Way::In, Way::Out, Way::Both])), Action::Rejoin(it))
        }
        7 => one(Action::Cut(it, other), Action::Mend(it, other)),
        8 => one(Action::Hang(it, other), Action::Mend(it, other)),
        9 => {
            let lag = Duration::from_millis(wide(rng, 5, 30_000));
            one(Action::Lag(it, other, lag), Action::Mend(it, other))
        }
        10 => once(Action::Break(it, other)),
        11 => one(Action::Loss(wide(rng, 1_000, 900_000) as u32), Action::Loss(options.loss)),
        12 => disk(Disk::Full),
        13 => disk(Disk::Hang),
        14 => disk(Disk::Slow(wide(rng, 2, 200) as u32)),
        15 => clock(Clock::Jump(wide(rng, 100, 3_600_000).cast_signed() * pick(rng, &[-1, 1]))),
        16 => clock(Clock::Drift(rng.random_range(-100_000..=100_000))),
        17 => {
            let moments = [During::Write, During::Truncate, During::Receive, During::Lead];
            one(Action::Ambush(pick(rng, &moments), keep), Action::Heal(all().collect()))
        }
        18 => once(Action::Lead(server)),
        19 => once(Action::Burst(server, count * 3)),
        20 => once(Action::Admin(count)),
        21 => {
            let upgrade =
                |it| [Action::Stop(it), Action::Config(it, Setting::Level(Level::KNOWN.0))];
            (all().flat_map(upgrade).collect(), all().map(Action::Restart).collect())
        }
        22 => {
            let restart = [Action::Kill(it), Action::Move(it), Action::Restart(it)];
            (pick(rng, &[&restart[..], &restart[1..2]]).to_vec(), vec![Action::Publish(it)])
        }
        _ => {
            let folder = Rollout::Random(count.min(20));
            let changes = [Rollout::Transactions(count), Rollout::Owners(count), folder];
            once(Action::Apply(changes[rng.random_range(0..2 + usize::from(options.period == 1))]))
        }
    }
}

/// Ends all faults after `span`, and leaves the cluster time to work.
fn close(mut plan: Plan, span: Duration) -> Plan {
    let healed = BEGIN + span;
    plan.steps.retain(|step| step.at < healed && !is_loop(&step.action));
    plan.steps.sort_by_key(|step| step.at);
    plan.steps.truncate(STEPS_MAX);
    plan.steps.push(Step { at: healed, action: Action::HealAll });
    plan.end = healed + CALM_MIN + Duration::from_secs(span.as_secs() / 10);
    plan
}

/// Returns whether an action is about a link from a machine to itself.
fn is_loop(action: &Action) -> bool {
    !matches!(action, Action::Heal(_)) && matches!(action.targets()[..], [a, b] if a == b)
}

/// Returns whether a plan holds whatever is done to the order and the times of its steps.
fn is_mutable(plan: &Plan) -> bool {
    let needs_script = |action: &Action| {
        let loses_data = matches!(
            action,
            Action::Wipe(_)
                | Action::SetBack(_)
                | Action::Detach(_)
                | Action::Rot(..)
                | Action::Lose(..)
        );
        let is_downgrade =
            matches!(action, Action::Config(_, Setting::Level(it)) if *it < Level::KNOWN.0);
        loses_data || is_downgrade || matches!(action, Action::Leave(_) | Action::Remove(_))
    };
    let options = &plan.options;
    let is_short = plan.end <= Duration::from_millis(SPAN.1 * 2);
    let is_plain = options.spares == 0 && options.bootstrap_expect == 0 && options.clients > 0;
    is_short && is_plain && !plan.steps.iter().any(|step| needs_script(&step.action))
}

/// Returns a plan that resembles `plan`, with the new seed. Half of them have the same steps, and
/// so do all whose faults depend on their script.
pub fn mutate(plan: &Plan, seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(seed ^ 0x6d75_7461_7465_2e2e);
    let mut plan = plan.clone().under(seed);
    if !is_mutable(&plan) || rng.random_ratio(1, 2) {
        return plan;
    }
    plan.steps.retain(|step| !matches!(step.action, Action::Expect(_)));
    plan.options.has_operator = true;
    let last = plan.steps.last().map_or(BEGIN, |step| step.at);
    let span = last.saturating_sub(BEGIN).max(Duration::from_millis(SPAN.0));
    for _ in 0..wide(rng, 1, 6) {
        let place = rng.random_range(0..plan.steps.len().max(1));
        let by = Duration::from_millis(wide(rng, 1, SPAN.0));
        match (rng.random_range(0..5), plan.steps.get_mut(place)) {
            (0, Some(_)) => drop(plan.steps.remove(place)),
            (1, Some(step)) => step.at += by,
            (2, Some(step)) => step.at = step.at.saturating_sub(by).max(step.at.min(BEGIN)),
            (3, Some(_)) => {
                let again = plan.steps[place..].iter().take(4);
                let again = again.map(|it| Step { at: it.at + by, action: it.action.clone() });
                plan.steps.extend(again.collect::<Vec<_>>());
            }
            _ => {
                let outage = (rng.random_range(0..KINDS), target(rng, &plan.options));
                add_outage(&mut plan, rng, outage, span);
            }
        }
    }
    close(plan, span)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::generate;

    #[test]
    fn generated_and_mutated_plans_survive_their_text() {
        for seed in (1_700_000_000..1_700_000_300).chain(0..100) {
            let plan = generate(seed);
            let mutated = (1..4).fold(plan.clone(), |plan, round| mutate(&plan, seed + round));
            for plan in [plan, mutated] {
                assert_eq!(plan.to_string().parse::<Plan>().as_ref(), Ok(&plan), "{plan}");
            }
        }
    }

    #[test]
    fn plan_with_a_lost_disk_only_gets_a_new_seed() {
        let plan: Plan =
            "plan 1\nt=7.000 wipe n1\nt=9.000 restart n1\nt=30.000 end".parse().unwrap();
        assert!((0..20).all(|seed| mutate(&plan, seed) == plan.clone().under(seed)));
        let plan = unscripted(1);
        assert!((0..20).any(|seed| mutate(&plan, seed).steps != plan.steps));
    }
}
