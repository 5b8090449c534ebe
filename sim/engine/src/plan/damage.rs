//! Adds faults of single files to generated plans: damage, a part that hangs, a disk that fills,
//! and power failures in the middle of a piece of work. Other plans lose all histories but one, or
//! change their limits. They have random numbers of their own.

use std::time::Duration;

use cronclave_core::planted::stress::Limit;
use cronclave_core::state::level::Level;

use super::{Action, Disk, Flaw, Keep, Options, Part, Plan, Range, Setting, Step, Target};
use crate::random::RandomStream;

/// The share of the suitable plans that end with a period of damage.
const DAMAGE_PPM: u32 = 200_000;

/// The share of the other ones that end with a period in which the histories come to differ.
const HISTORIES_PPM: u32 = 300_000;

/// The time in which servers compare their digests at least twice.
const COMPARED: Duration = Duration::from_secs(25);

/// The flaws that periods draw. [`harsh_disks`](super::harsh_disks) turns some into others.
const FLAWS: [Flaw; 5] = [Flaw::Bit, Flaw::Zeros, Flaw::BadSector, Flaw::Cut, Flaw::Missing];

/// Groups of steps, each with the pause after it.
type Period = Vec<(Vec<Action>, Duration)>;

/// The time in which a simulated server finds and repairs damage.
const REPAIRED: Duration = Duration::from_secs(8);

/// Adds the faults that the seed of `plan` draws.
pub(super) fn add_damage(plan: &mut Plan) {
    let draws = &mut RandomStream::new(plan.options.seed, "damage");
    add_power_cuts(plan, draws);
    let healed = plan.steps.iter().rfind(|step| step.action == Action::HealAll).map(|it| it.at);
    if let Some(healed) = healed
        && is_suitable(plan, healed)
        && let Some(period) = any_period(&mut plan.options, draws)
    {
        let mut at = healed + Duration::from_secs(4) * plan.options.slowness();
        for (actions, pause) in period {
            plan.steps.extend(actions.into_iter().map(|action| Step { at, action }));
            at += pause;
        }
        plan.steps.push(Step { at, action: Action::HealAll });
        plan.end = plan.end.max(at + Duration::from_secs(1));
        let is_sized = |it: &Step| matches!(it.action, Action::Disk(_, Disk::FreeIn(..)));
        plan.options.volumes = plan.steps.iter().any(is_sized) || draws.chance(500_000);
    }
    plan.steps.sort_by_key(|step| step.at);
}

/// Lets some machines that may lose unsynced data also crash at one of their next file operations.
fn add_power_cuts(plan: &mut Plan, draws: &mut RandomStream) {
    for Step { at, action } in plan.steps.clone() {
        if let Action::Crash(it, Keep::Torn) = action
            && draws.chance(500_000)
        {
            let action = Action::Disk(it, Disk::PowerCut(draws.index(100) as u32));
            plan.steps.push(Step { at, action });
        }
    }
}

/// Returns whether the cluster has all its servers soon after `healed`, and nothing follows.
fn is_suitable(plan: &Plan, healed: Duration) -> bool {
    use Action::{ForceRemove, Leave, Lose, Remove, Rot, SetBack, Wipe};
    let shrinks = |it: &Action| {
        matches!(
            it,
            Leave(_) | Remove(_) | ForceRemove(_) | Wipe(_) | SetBack(_) | Lose(..) | Rot(..)
        )
    };
    let options = &plan.options;
    (options.bootstrap_expect, options.level) == (0, Level::KNOWN.0)
        && !options.has_night()
        && plan.steps.iter().all(|step| step.at <= healed && !shrinks(&step.action))
}

fn any_period(options: &mut Options, draws: &mut RandomStream) -> Option<Period> {
    if draws.chance(DAMAGE_PPM) {
        return Some(period(options, draws));
    }
    (options.servers >= 3 && draws.chance(HISTORIES_PPM)).then(|| match draws.index(3) {
        0 => rolling_change(options, draws),
        _ => last_copy(options, draws),
    })
}

/// Restarts one server after the other with another limit of the history.
fn rolling_change(options: &Options, draws: &mut RandomStream) -> Period {
    let number = 1 + draws.index(30) as u32;
    let setting = [
        Setting::HistoryRows(number.div_ceil(4)),
        Setting::HistoryBytes(number * 2_000),
        Setting::HistoryAge(number),
    ][draws.index(3)];
    let restarts = (0..options.servers).map(Target::Host).map(|it| {
        let actions = vec![Action::Config(it, setting), Action::Kill(it), Action::Restart(it)];
        (actions, draws.span(Range::micros(1_000_000, 4_000_000)) * options.slowness())
    });
    restarts.chain([(Vec::new(), COMPARED)]).collect()
}

/// Stops a server, and later damages the histories of all others. Snapshots have no copy of them.
fn last_copy(options: &mut Options, draws: &mut RandomStream) -> Period {
    if cfg!(feature = "planted-faults") && options.stock == 0 && options.job_bytes == 0 {
        options.stress.limits.insert(Limit::CopiedBytes, 1);
        options.snapshot_kb = 8;
    }
    let last = draws.index(options.servers);
    let others = || (0..options.servers).filter(|it| *it != last).map(Target::Host);
    let mut damage = Vec::from_iter(others().map(Action::Kill));
    for it in others() {
        // Each step hits one of two files.
        let flaw = [Flaw::Missing, FLAWS[draws.index(FLAWS.len())]][draws.index(2)];
        damage.extend([(); 2].map(|()| Action::Damage(it, Part::History, flaw)));
    }
    damage.extend(others().map(Action::Restart));
    let mut pause = || draws.span(Range::micros(1_000, 10_000_000)) * options.slowness();
    let last = Target::Host(last);
    vec![
        (vec![Action::Kill(last)], pause()),
        (damage, pause()),
        (vec![Action::Restart(last)], pause()),
    ]
}

/// Draws a period of damage.
fn period(options: &Options, draws: &mut RandomStream) -> Period {
    let servers = options.servers;
    let first = draws.index(servers);
    let server = |place: usize| Target::Host((first + place) % servers);
    let (it, moment) = (server(0), draws.span(Range::micros(1_000, 1_500_000)));
    let (part, derived) =
        (Part::ALL[draws.index(8) % 5], [Part::History, Part::Snapshot][draws.index(2)]);
    let while_down = |it, part, draws: &mut RandomStream| {
        let flaw = FLAWS[draws.index(FLAWS.len())];
        vec![Action::Kill(it), Action::Damage(it, part, flaw), Action::Restart(it)]
    };
    match draws.index(8) {
        0 if servers >= 3 => vec![(while_down(it, part, draws), moment)],
        // More servers than may fail: one good copy has to be enough.
        1 if servers >= 2 => {
            vec![(
                (1..servers).flat_map(|at| while_down(server(at), derived, draws)).collect(),
                moment,
            )]
        }
        0 | 1 => vec![(while_down(it, Part::History, draws), moment)],
        2 | 3 => {
            let kb = draws.index(200) as u32;
            let faults = [Disk::HangIn(derived), Disk::Free(kb), Disk::FreeIn(derived, kb)];
            let fault = faults[draws.index(faults.len())];
            vec![(vec![Action::Lead(it), Action::Disk(it, fault)], moment * 20)]
        }
        _ => {
            let harm = Action::Damage(it, part, FLAWS[draws.index(3)]);
            // A new server makes the leader read what it otherwise would not.
            let spare = Action::Restart(Target::Host(servers + options.agents));
            let during = [harm].into_iter().chain(draws.chance(500_000).then_some(spare));
            vec![
                (vec![Action::Lead(it)], moment),
                (during.collect(), REPAIRED * options.slowness()),
                (vec![Action::Kill(it), Action::Restart(it)], moment),
            ]
        }
    }
}
