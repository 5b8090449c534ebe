//! Generates the chain of a seed ([`chain`]): a plan with dozens of faults and requests, each aimed
//! at an event of a run.
//!
//! Faults at random times seldom fall between the start or end of a process and its record. A chain
//! has the drawn features of any generated plan, and those of runs more often. Its aims come in
//! bursts. Each fault restarts the clocks of liveness, so calm periods follow.

use std::collections::BTreeSet;
use std::time::Duration;

use cronclave_core::state::level::Level;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::aim::{Effect, JobTrait, Victim};
use super::generate::{SETTLED, add_habits, add_load, favour_runs, machines};
use super::outages::{millis, pick, wide};
use super::{Action, Aim, Cell, Options, Plan, Range, RequestKind, Step, Strike, Trigger};
use crate::random::RandomStream;

/// The calm time at the end, in which most bounds of liveness run out.
const CALM_END: Duration = Duration::from_secs(30);

/// The longest time for which an aim waits. Otherwise those for rare events would pile up.
const WAITS_MAX: Duration = Duration::from_secs(8);

/// Number of cells that are drawn for each aim, which takes the first empty one. With more of them,
/// a long hunt would only aim at cells that no run can fill.
const CANDIDATES: usize = 3;

/// The interval of the job `tick` in seconds. It has no options, and would attract most aims.
const TICK_SECS: u32 = 4;

/// The features that give jobs and runs each option of a cell.
const FEATURES: [(JobTrait, &str); 8] = [
    (JobTrait::Lease, "lease"),
    (JobTrait::Steps, "steps approve"),
    (JobTrait::Call, "steps job-step"),
    (JobTrait::Retries, "retries"),
    (JobTrait::Concurrency, "concurrency"),
    (JobTrait::Limit, "metadata limit"),
    (JobTrait::Parents, "parents"),
    (JobTrait::Rerun, "rerun backfill rerun-missing"),
];

/// Faults after which the cluster stays smaller, or its times are judged less. Few chains have
/// them.
const SELDOM: [Strike; 6] =
    [Strike::Damage, Strike::Leave, Strike::Remove, Strike::Jump, Strike::Drift, Strike::Expel];

/// Returns the chain of a seed. Its aims prefer cells that are not `filled`.
pub fn chain(seed: u64, filled: &BTreeSet<Cell>) -> Plan {
    let rng = &mut StdRng::seed_from_u64(RandomStream::new(seed, "chain").any());
    let (options, job_traits) = draw_options(seed, rng);
    let loses_disk = options.servers >= 3 && rng.random_ratio(1, 3);
    let mut strikes = Strike::ALL.to_vec();
    strikes.retain(|it| {
        let is_drawn = rng.random_bool(if SELDOM.contains(it) { 0.25 } else { 0.6 });
        let needs_servers = matches!(it, Strike::Lead | Strike::Remove | Strike::Damage);
        (is_drawn || *it == Strike::Kill)
            && !(loses_disk && (it.cuts_log() || it.removes_member()))
            && (options.servers > 1 || !needs_servers)
    });
    let mut draft = Draft { rng, options: &options, job_traits, strikes, loses_disk };
    let (steps, end) = draft.steps(filled);
    Plan { options, steps, end }
}

/// Draws the options of a chain, and returns them with those that its jobs often have.
fn draw_options(seed: u64, rng: &mut StdRng) -> (Options, Vec<JobTrait>) {
    let density = pick(rng, &[0.1, 0.3, 0.3, 0.5]);
    let mut options = machines(seed, rng, density, true);
    // Most windows of a run exist with one server, which costs a fraction of three.
    (options.servers, options.level) = (pick(rng, &[1, 1, 1, 3]), Level::KNOWN.0);
    add_load(&mut options, rng, density, 0);
    favour_runs(&mut options, rng);
    let run = wide(rng, 300_000, 5_000_000);
    options.run = Range::micros(run / 20, run);
    options.fails = pick(rng, &[10, 30, 30, 60]);
    let mut job_traits = Vec::new();
    for (job_trait, names) in FEATURES {
        if rng.random_ratio(2, 5) {
            job_traits.push(job_trait);
            for name in names.split(' ') {
                let is_request = RequestKind::ALL.iter().any(|kind| kind.1 == name);
                options.features.set(name, if is_request { 20 } else { pick(rng, &[50, 80]) });
            }
        }
    }
    for name in ["cancel", "drain", "pause-jobs", "run", "save"] {
        if options.features.get(name) == 0 && rng.random() {
            options.features.set(name, 5);
        }
    }
    add_habits(&mut options, rng, density);
    (options, job_traits)
}

/// What the aims of a chain are drawn from.
struct Draft<'a> {
    rng: &'a mut StdRng,
    options: &'a Options,
    job_traits: Vec<JobTrait>,
    strikes: Vec<Strike>,
    /// Whether a server may lose its disk. Then no log is cut, and no server leaves.
    loses_disk: bool,
}

impl Draft<'_> {
    /// Returns the steps, and the end of the plan.
    fn steps(&mut self, filled: &BTreeSet<Cell>) -> (Vec<Step>, Duration) {
        let mut steps = vec![Step { at: SETTLED, action: Action::Tick(TICK_SECS) }];
        let mut at = SETTLED * self.options.slowness().min(2) + Duration::from_secs(2);
        let gap = pick(self.rng, &[400, 800, 800, 1_600]);
        for burst in 0..pick(self.rng, &[2, 2, 3]) {
            if burst > 0 {
                at += millis(self.rng, 1_000, 25_000);
            }
            let over = at + millis(self.rng, 8_000, 16_000);
            while at + Duration::from_secs(2) < over {
                let aim = self.aim(filled, WAITS_MAX.min(over - at));
                steps.push(Step { at, action: Action::Aim(aim) });
                at += Duration::from_millis(self.rng.random_range(1..=gap));
            }
            at = over;
            steps.push(Step { at, action: Action::HealAll });
        }
        let rest = Range::micros(self.options.rest.from, self.options.rest.to * 4);
        steps.push(Step { at, action: Action::Rest(rest) });
        (steps, at + CALM_END)
    }

    fn aim(&mut self, filled: &BTreeSet<Cell>, within: Duration) -> Aim {
        let cells = [(); CANDIDATES].map(|()| self.cell());
        let cell = cells.into_iter().find(|it| !filled.contains(it)).unwrap_or(cells[0]);
        // Only a long fault lets a lease run out, or a run be lost.
        let (least, most) = if self.rng.random_ratio(1, 8) { (3_000, 12_000) } else { (10, 1_500) };
        let lasts = millis(self.rng, least, most);
        let is_frequent = matches!(cell.trigger, Trigger::Disk | Trigger::Packet | Trigger::Report);
        let skip = self.rng.random_range(0..4) * u32::from(is_frequent);
        let Cell { trigger, effect, victim, option } = cell;
        let lasts = if matches!(effect, Effect::Fault(_)) { lasts } else { Duration::ZERO };
        Aim { trigger, skip, effect, lasts, victim, option, within: Some(within) }
    }

    /// Draws a cell that this plan can fill.
    fn cell(&mut self) -> Cell {
        let weights = Trigger::ALL.map(|it| (it, self.weight(it)));
        loop {
            let drawn = weights.choose_weighted(self.rng, |it| it.1).expect("there are weights");
            let (trigger, effect) = (drawn.0, self.effect());
            let has_option = trigger.has_job() && self.rng.random();
            let option = if has_option { self.job_traits.choose(self.rng).copied() } else { None };
            let victims = Victim::ALL.map(|victim| Cell { trigger, effect, victim, option });
            let fitting = Vec::from_iter(victims.into_iter().filter(|it| self.can_fill(*it)));
            if let Some(cell) = fitting.choose(self.rng) {
                return *cell;
            }
        }
    }

    fn can_fill(&self, cell: Cell) -> bool {
        let hits_leader = match cell.victim {
            Victim::Event => cell.trigger.is_in_log(),
            Victim::Leader => true,
            Victim::Run => false,
        };
        let is_tolerated = match cell.effect {
            Effect::Fault(Strike::Wipe) => self.loses_disk,
            Effect::Fault(Strike::Leave | Strike::Rot) => self.options.servers > 1,
            Effect::Fault(_) | Effect::Request(_) => true,
        };
        cell.exists() && (is_tolerated || !hits_leader)
    }

    /// Draws a fault, or one of the requests that the clients of this plan make.
    fn effect(&mut self) -> Effect {
        let features = &self.options.features;
        // The weights differ by a factor of a hundred, and a rare request is no less interesting.
        let request = RequestKind::ALL.choose_weighted(self.rng, |it| features.get(it.1).min(10));
        match request {
            Ok(kind) if self.rng.random_ratio(1, 3) => Effect::Request(kind.0),
            Ok(_) | Err(_) => Effect::Fault(pick(self.rng, &self.strikes)),
        }
    }

    /// Returns how often aims wait for an event: seldom if it is rare, and never if the plan lacks
    /// its cause.
    fn weight(&self, trigger: Trigger) -> u32 {
        use Trigger::*;
        let with = |names: &str, weight: u32| {
            weight * u32::from(names.split(' ').any(|it| self.options.features.get(it) >= 5))
        };
        match trigger {
            Start | End | Report | Ordered | Running | Closed => 12,
            Disk | CommitClaim => 6,
            Ack | Waiting | Retry | Signal => 3,
            Packet | Change | Lost | CommitAdmit => 2,
            CommitSave => 1,
            Renew => with("lease", 8),
            Cancelled => with("cancel", 3),
            Install => u32::from(self.options.servers > 1 && self.options.snapshot_kb > 0),
            CommitDelete => with("delete delete-tree", 1),
            CommitRule => with("pause-jobs limit calendar secret notify", 2),
            CommitRun => with("rerun backfill rerun-missing approve", 4),
            CommitNode => with("drain", 2),
            CommitChange => with("batch transaction", 1),
        }
    }
}

#[cfg(all(test, feature = "planted-faults"))]
mod tests {
    use super::*;

    fn cells(plan: &Plan) -> Vec<Cell> {
        let cell = |Aim { trigger, effect, victim, option, .. }: Aim| Cell {
            trigger,
            effect,
            victim,
            option,
        };
        plan.aims().map(cell).collect()
    }

    #[test]
    fn chains_survive_their_text_and_end_calmly() {
        for seed in 0..100 {
            let plan = chain(seed, &BTreeSet::new());
            assert_eq!(plan.to_string().parse::<Plan>().as_ref(), Ok(&plan), "{plan}");
            let healed = plan.steps.iter().rfind(|it| it.action.befalls_machines()).unwrap();
            assert_eq!((&healed.action, healed.at + CALM_END), (&Action::HealAll, plan.end));
        }
    }

    #[test]
    fn chain_avoids_filled_cells() {
        let filled = BTreeSet::from_iter(cells(&chain(1, &BTreeSet::new())));
        let next = cells(&chain(1, &filled));
        let again = next.iter().filter(|it| filled.contains(it)).count();
        assert!(again * 10 < next.len(), "{again} of {}", next.len());
    }
}
