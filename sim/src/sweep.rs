//! Faults at every event of short runs.
//!
//! A [`Script`] takes an almost idle cluster through one operation. [`Script::cases`] has a plan
//! for each of its disk operations, packets and changes of role, and [`sample`] draws a plan with
//! up to three faults in a row.

use std::time::Duration;

use cronclave_core::state::level::Level;
use cronclave_sim_engine::plan::{Action, Aim, Plan, Range, Slowest, Step, Strike, Trigger};
use cronclave_sim_engine::run::{Look, World, run};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// One operation of a cluster.
#[derive(Clone, Debug)]
pub struct Script {
    /// Its name on the command line.
    pub name: &'static str,
    /// The numbers of servers. A sweep uses the first.
    sizes: Vec<usize>,
    /// The situations that it is written for, with commas between them.
    reaches: &'static str,
    lines: &'static str,
}

/// Returns all scripts.
pub fn scripts() -> Vec<Script> {
    let script = |line: &'static str| {
        let (head, lines) = line.split_once(": ")?;
        let (head, reaches) = head.split_once(" reaches ").unwrap_or((head, ""));
        let (name, sizes) = head.split_once(' ')?;
        let sizes = sizes.split(',').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        Some(Script { name, sizes, reaches, lines })
    };
    let lines = include_str!("sweep.txt").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| script(line).expect("a script has a name and sizes")).collect()
}

/// The faults that a sweep tries at every event, each with its duration in milliseconds.
const SWEPT: [(Trigger, &[Strike], u64); 8] = [
    (Trigger::Disk, &[Strike::Crash, Strike::Tear, Strike::Kill, Strike::FailSync], 50),
    (Trigger::Packet, &[Strike::Drop], 0),
    (Trigger::Change, &Strike::BASIC, 700),
    (Trigger::Install, &Strike::BASIC, 50),
    (Trigger::Start, &[Strike::Crash, Strike::Rot, Strike::KillLeader], 50),
    (Trigger::End, &[Strike::Crash, Strike::Rot, Strike::KillLeader], 50),
    (Trigger::Report, &[Strike::Crash, Strike::Rot, Strike::KillLeader], 50),
    (Trigger::Ack, &[Strike::Crash, Strike::Rot, Strike::KillLeader], 50),
];

impl Script {
    fn strikes(&self) -> Vec<Strike> {
        Strike::allowed(["wipe", "set-back", "lose"].iter().any(|it| self.lines.contains(it)))
    }

    /// Returns the plan without aimed faults.
    fn plan(&self, seed: u64, servers: usize) -> Plan {
        let lines = self.lines.replace("NEW", &format!("n{}", servers + 1));
        let lines = lines.replace("OLD", &(Level::KNOWN.0 - 1).to_string());
        let spares = u8::from(self.lines.contains("NEW"));
        let mut text = format!("plan 1\nseed {seed}\nservers {servers}\nspares {spares}\n");
        text += "agents 0\nclients 1\njobs 2\nsegment-kb 8\n";
        for line in lines.split("; ") {
            text.extend([if line.starts_with(char::is_numeric) { "t=" } else { "" }, line, "\n"]);
        }
        let mut plan: Plan = (text + "t=99 end").parse().expect("scripts are valid plans");
        let (first, last) = (plan.steps[0].at, plan.steps[plan.steps.len() - 1].at);
        plan.steps.insert(0, Step { at: first, action: Action::Mark });
        plan.steps.push(Step { at: last, action: Action::NoAmbush });
        plan.end = last + Duration::from_millis(500);
        plan
    }

    /// Returns the situations of the script that fewer than three of five runs reach. Faults that
    /// are aimed at such a script no longer test what its name says.
    pub fn unreached(&self) -> Vec<&'static str> {
        let is_reached = |name: &str, seed: u64| {
            let report = run(&self.plan(seed, self.sizes[0]), World::Heap, Look::default());
            report.coverage.counts().any(|(it, count)| it.as_str() == name && count > 0)
        };
        let is_rare = |name: &&str| (1..=5).filter(|seed| is_reached(name, *seed)).nth(2).is_none();
        self.reaches.split_terminator(", ").filter(is_rare).collect()
    }

    /// Returns a plan for each event of the run with this seed, and for each fault at it.
    pub fn cases(&self, seed: u64, world: World) -> Vec<Plan> {
        let (plan, mut cases) = (self.plan(seed, self.sizes[0]), Vec::new());
        for (trigger, strikes, lasts) in SWEPT {
            let strikes =
                &Vec::from_iter(self.strikes().into_iter().filter(|it| strikes.contains(it)));
            let case = |skip, strike| {
                aimed(
                    plan.clone(),
                    0,
                    [Aim::new(trigger, skip, strike, Duration::from_millis(lasts))],
                )
            };
            // Up to its strike, each case is this run, in which all events pass.
            let events = run(&case(u32::MAX, strikes[0]), world, Look::default()).counts.passed;
            cases.extend(
                (0..=events).flat_map(|skip| strikes.iter().map(move |it| case(skip, *it))),
            );
        }
        cases
    }

    /// Returns a plan with a random size, random delays, and this many random faults in a row.
    pub fn draw(&self, seed: u64, faults: usize) -> Plan {
        let rng = &mut StdRng::seed_from_u64(seed);
        let servers = if rng.random() { self.sizes[0] } else { pick(rng, &self.sizes) };
        let mut plan = self.plan(seed, servers);
        // The jobs of scripts have few options, so trials with each seed would find nothing new.
        plan.options.trials = 0;
        plan.options.sync = Range::micros(200, pick(rng, &[1_000, 5_000, 20_000]));
        plan.options.latency = Range::micros(100, pick(rng, &[500, 1_500, 8_000]));
        plan.options.slowest = Slowest::draw(seed, plan.options.machines());
        // Any operation can meet compaction, and a server that catches up by a snapshot.
        if rng.random_ratio(1, 4) && !self.lines.contains("snapshot-kb") {
            (plan.options.snapshot_kb, plan.options.clients) = (1, 3);
        }
        // Some faults last until a leader has had to complete its change without their machines.
        plan.end += Duration::from_secs(pick(rng, &[0, 0, 0, 0, 1, 6]));
        let step = rng.random_range(1..plan.steps.len() - 2);
        if servers == 3 && rng.random_ratio(1, 8) {
            add_failover(&mut plan, rng);
        } else if rng.random_ratio(1, 8) {
            // The status may be out of date for some time, but not for this long.
            plan.options.has_operator = true;
            append(&mut plan, "t=0 tick 10\nt=28 end");
        }
        let mut triggers = vec![
            (Trigger::Disk, 6),
            (Trigger::Disk, 20),
            (Trigger::Disk, 50),
            (Trigger::Packet, 10),
            (Trigger::Packet, 50),
            (Trigger::Change, 3),
            (Trigger::Change, 10),
            (Trigger::Ack, 3),
        ];
        if self.name.starts_with("snapshot") {
            triggers.extend([(Trigger::Install, 1); 3]);
        }
        if self.name.starts_with("run") {
            triggers.extend(Trigger::EFFECTS.map(|it| (it, 3)).repeat(4));
        }
        let aim = |_| {
            let (trigger, most) = pick(rng, &triggers);
            let lasts = Duration::from_millis(pick(rng, &[1, 50, 300, 1_200, 9_000]));
            Aim::new(trigger, rng.random_range(0..most), pick(rng, &self.strikes()), lasts)
        };
        aimed(plan, step, (0..faults).map(aim))
    }
}

/// Returns the plan of a seed, for a hunt.
pub fn sample(seed: u64) -> Plan {
    let rng = &mut StdRng::seed_from_u64(!seed);
    pick(rng, &scripts()).draw(seed, pick(rng, &[0, 1, 1, 1, 2, 2, 2, 3]))
}

/// Appends the loss of the leader while one follower is behind, so that the other has to lead. This
/// shows damage that an operation has left in a server.
fn add_failover(plan: &mut Plan, rng: &mut StdRng) {
    let behind = rng.random_range(1..=2);
    let steps = format!(
        "t=3 mark\nt=3 isolate @{behind} both\nt=3 burst @0 2\nt=3.2 crash @0 keep=all\n\
         t=5 rejoin @{behind}\nt=31 end"
    );
    append(plan, &steps);
}

/// Repairs all faults at the end of a plan, and continues with these steps under a light load.
fn append(plan: &mut Plan, steps: &str) {
    let text = format!("plan 1\nt=0 heal all\nt=0 rest 1000000..3000000us\n{steps}");
    let (more, from): (Plan, _) = (text.parse().expect("it is a valid plan"), plan.end);
    plan.steps.extend(more.steps.into_iter().map(|it| Step { at: from + it.at, ..it }));
    plan.end += more.end;
}

/// Inserts aims before a step of the plan.
fn aimed(mut plan: Plan, step: usize, aims: impl IntoIterator<Item = Aim>) -> Plan {
    // An older copy is only recognised while nothing else fails (docs/internals/identity.md).
    let mut restored =
        plan.steps.iter().enumerate().skip_while(|it| !matches!(it.1.action, Action::SetBack(_)));
    let step = restored.find(|it| it.1.action == Action::Mark).map_or(step, |it| it.0.max(step));
    let at = plan.steps[step].at;
    plan.steps
        .splice(step..step, aims.into_iter().map(|aim| Step { at, action: Action::Aim(aim) }));
    plan
}

fn pick<T: Clone>(rng: &mut StdRng, from: &[T]) -> T {
    from.choose(rng).expect("not empty").clone()
}
