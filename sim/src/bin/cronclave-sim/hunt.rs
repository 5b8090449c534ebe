//! A hunt: runs one plan after the other on several threads, until the time is over. Each
//! [kind](PlanKind) of plan gets a share of the time.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use cronclave_sim::branches::{self, RecordedRun};
use cronclave_sim::campaign::{Campaign, Failure, Size};
use cronclave_sim::search::Search;
use cronclave_sim::shrink::run_safely;
use cronclave_sim::{stored, sweep};
use cronclave_sim_engine::plan::{Options, Plan, chain};
use cronclave_sim_engine::run::{Class, Look, Report, World};
use rustix::time::{ClockId, clock_gettime};

use crate::one::{SELF, drawn, hash_elsewhere, hash_here};
use crate::refuse;

/// One seed in this many is also run in another process.
const REPEATED_ONE_IN: u64 = 50;

/// One run in this many uses a written plan with a new seed, because its situations are rare in
/// generated plans. It costs as much as ten of them.
const WRITTEN_ONE_IN: u64 = 32;

/// The directories of these plans.
const WRITTEN: [&str; 2] = ["corpus", "scenarios"];

/// Simulated time of the runs that measure speed.
const CEILING: Duration = Duration::from_secs(300);

/// The longest hunt, of about two years. A greater number is a mistake.
const MINUTES_MAX: f64 = 1e6;

/// One plan in this many is run in both worlds.
const BOTH_ONE_IN: u64 = 11;

/// The percentage of the time that chains get.
const CHAINS_PERCENT: u8 = 50;

/// The plans of seeds get this many parts of the remaining time, and the scripts of the sweep one.
const SEEDS_TO_SWEEP: u32 = 2;

/// The trials of the twins for each job that a run draws. They do not depend on the faults of a
/// plan. With the default of eight they take a quarter of a hunt, and with one about a twentieth.
const TRIALS: u32 = 1;

/// The kinds of plans. Each goes through the seeds by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlanKind {
    /// The plan of a seed, or a written plan with that seed.
    Seed,
    /// Many faults, each aimed at an event of a run.
    Chain,
    /// A script of the sweep with up to three faults.
    Sweep,
}

/// Runs seed after seed.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Hunt {
    /// Duration in minutes.
    #[arg(long, default_value_t = 30.0, value_parser = minutes)]
    minutes: f64,
    /// Ends after this many minutes of processor time instead.
    #[arg(long, conflicts_with = "minutes", value_parser = minutes)]
    processor_minutes: Option<f64>,
    /// The most seeds, of plans or of chains.
    #[arg(long)]
    seeds: Option<u64>,
    /// Number of parallel runs.
    #[arg(long, default_value = "2")]
    jobs: NonZeroUsize,
    /// The first seed; random by default.
    #[arg(long)]
    from: Option<u64>,
    /// Only clusters with this number of servers.
    #[arg(long)]
    servers: Option<usize>,
    /// Stops at the first failure.
    #[arg(long)]
    first: bool,
    /// Keeps the failed plans here, and the filled cells, with which a later hunt continues.
    #[arg(long, default_value = "target/hunt")]
    directory: PathBuf,
    /// The percentage of the time that chains get.
    #[arg(long, default_value_t = CHAINS_PERCENT)]
    #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
    chains: u8,
    /// Lets chains ignore the filled cells, so that `--from` determines all plans.
    #[arg(long)]
    unguided: bool,
    /// Keeps each green plan and what it has reached, for `mutants-auto --blind`.
    #[arg(long)]
    record: bool,
    /// Plants a fault in each run: `mutants --list` prints the names.
    #[arg(long)]
    mutant: Option<String>,
    /// Afterwards measures the speed of a cluster without faults, which takes about a minute.
    #[arg(long)]
    speed: bool,
}

/// Reads the duration of a hunt.
fn minutes(text: &str) -> Result<f64, String> {
    let minutes = text.parse().ok().filter(|it| (0.0..=MINUTES_MAX).contains(it));
    minutes.ok_or_else(|| format!("expected a number of minutes from 0 to {MINUTES_MAX}"))
}

struct Shared {
    /// The number of the next plan of each kind.
    next: [AtomicU64; 3],
    begun: Instant,
    is_over: AtomicBool,
    all: Mutex<Campaign>,
    search: Mutex<Search>,
    branches: Mutex<BTreeSet<u32>>,
}

impl Shared {
    fn search(&self) -> MutexGuard<'_, Search> {
        self.search.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hunt {
    pub(crate) fn run(&self) -> u8 {
        let from = self.from.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        println!("seeds from {from} on, {} at a time, for {:?}", self.jobs, self.length());
        let search = match Search::open(&self.directory) {
            Ok(search) => search,
            Err(error) => return refuse(&format!("{}: {error}", self.directory.display())),
        };
        for line in search.unknown_lines() {
            println!("ignored, and dropped from the directory: {line:?} is no cell");
        }
        let shared = Shared {
            next: Default::default(),
            begun: Instant::now(),
            is_over: AtomicBool::new(false),
            all: Mutex::default(),
            search: Mutex::new(search),
            branches: Mutex::default(),
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.get() {
                scope.spawn(|| self.work(&shared, from));
            }
        });
        let cells = shared.search().to_string();
        if let Err(error) = shared.search().save() {
            println!("the cells are not kept: {}: {error}", self.directory.display());
        }
        let campaign = shared.all.into_inner().unwrap_or_else(PoisonError::into_inner);
        println!("{campaign}");
        println!("{cells}");
        let reached = shared.branches.into_inner().unwrap_or_else(PoisonError::into_inner);
        let list = std::env::current_exe().map(|program| branches::list_of(&program));
        if let Ok(list) = list.and_then(fs::read_to_string) {
            println!("{}", branches::unreached(&list, |branch| reached.contains(&branch)));
        }
        if self.speed {
            ceilings();
        }
        let gates = campaign.gates();
        for gate in &gates {
            println!("no proof: {gate}");
        }
        for Failure { again, checker, text } in &campaign.failures {
            println!("violated {checker}: {text}\nreplay: {SELF} {again}");
        }
        match campaign.failures.first() {
            Some(failure) => Class::of(&failure.checker).exit_code(),
            None => u8::from(!gates.is_empty()),
        }
    }

    fn length(&self) -> Duration {
        Duration::from_secs_f64(self.processor_minutes.unwrap_or(self.minutes) * 60.0)
    }

    /// Returns the kind of plan that is furthest behind its share, after `spent` for each.
    fn next_kind(&self, spent: &[Duration; 3]) -> PlanKind {
        let (chains, rest) = (u32::from(self.chains), 100 - u32::from(self.chains));
        let shares = [
            (PlanKind::Seed, rest * SEEDS_TO_SWEEP),
            (PlanKind::Chain, chains * (SEEDS_TO_SWEEP + 1)),
            (PlanKind::Sweep, rest),
        ];
        let wanted = shares.into_iter().filter(|(_, share)| *share > 0);
        let least = wanted.min_by_key(|(kind, share)| spent[*kind as usize] / *share);
        least.map_or(PlanKind::Seed, |(kind, _)| kind)
    }

    fn work(&self, shared: &Shared, from: u64) {
        let mut mine = Campaign::default();
        let mut spent = [Duration::ZERO; 3];
        let used = || match self.processor_minutes {
            Some(_) => core_time(ClockId::ProcessCPUTime),
            None => shared.begun.elapsed(),
        };
        while !shared.is_over.load(Ordering::Relaxed) && used() < self.length() {
            let kind = self.next_kind(&spent);
            let number = shared.next[kind as usize].fetch_add(1, Ordering::Relaxed);
            if kind != PlanKind::Sweep && self.seeds.is_some_and(|seeds| number >= seeds) {
                break;
            }
            let seed = from.wrapping_add(number);
            let (failures, begun) = (mine.failures.len(), Instant::now());
            if kind == PlanKind::Sweep {
                // Scripts are short, so a hunt goes through many more of their seeds.
                self.aimed(shared, &mut mine, from.wrapping_mul(1_000).wrapping_add(number));
            } else if let Err(text) = self.one(shared, &mut mine, kind, (seed, number)) {
                let (again, checker) = (run_of(kind, seed), "unwinds".to_owned());
                mine.failures.push(Failure { again, checker, text });
            }
            spent[kind as usize] += begun.elapsed();
            for Failure { again, checker, text } in &mine.failures[failures..] {
                println!("violated {checker}: {text}\nreplay: {SELF} {again}");
                shared.is_over.fetch_or(self.first, Ordering::Relaxed);
            }
        }
        shared.all.lock().unwrap_or_else(PoisonError::into_inner).merge(&mine);
    }

    /// Runs a short plan with aimed faults.
    fn aimed(&self, shared: &Shared, all: &mut Campaign, seed: u64) {
        let (mut plan, mut own) = (sweep::sample(seed), Campaign::default());
        plan.options.mutant.clone_from(&self.mutant);
        if self.servers.is_none_or(|wanted| wanted == plan.options.servers) {
            let file = self.directory.join(format!("sweep-{seed}.plan"));
            let world = if all.aimed % 4 == 3 { World::Madsim } else { World::Heap };
            let again = format!("replay {}", file.display());
            if let Some(report) = judge(&mut own, (&plan, &again), world, false) {
                shared.search().add(&report.hits);
            } else if let Err(error) = fs::write(&file, plan.short_text()) {
                println!("{}: {error}\n{plan}", file.display());
            }
            let Campaign { coverage, exemptions, failures, .. } = own;
            all.merge(&Campaign {
                coverage,
                exemptions,
                failures,
                aimed: 1,
                ..Campaign::default()
            });
        }
    }

    /// Returns a plan, and the arguments that repeat it if it has a seed or a file.
    fn plan(
        &self,
        shared: &Shared,
        kind: PlanKind,
        (seed, number): (u64, u64),
    ) -> Result<(Plan, Option<String>), String> {
        let is_chain = kind == PlanKind::Chain;
        let (mut plan, again) = if is_chain && !self.unguided {
            (chain(seed, shared.search().filled()), None)
        } else if !is_chain && number % WRITTEN_ONE_IN == WRITTEN_ONE_IN - 1 {
            let (plan, path) = written(seed / WRITTEN_ONE_IN)?;
            (plan.under(seed), Some(format!("replay {path} --seed {seed}")))
        } else {
            (drawn(seed, is_chain), Some(run_of(kind, seed)))
        };
        plan.options.trials = plan.options.trials.min(TRIALS);
        plan.options.mutant.clone_from(&self.mutant);
        // Parsing the text also checks the plan.
        let plan = plan.to_string().parse::<Plan>().map_err(|error| error.to_string())?;
        Ok((plan, again.filter(|_| self.mutant.is_none())))
    }

    /// Runs one plan. An error means that there is none, or that it cannot be stored.
    fn one(
        &self,
        shared: &Shared,
        all: &mut Campaign,
        kind: PlanKind,
        (seed, number): (u64, u64),
    ) -> Result<(), String> {
        let (plan, again) = self.plan(shared, kind, (seed, number))?;
        if self.servers.is_some_and(|wanted| wanted != plan.options.servers) {
            return Ok(());
        }
        let is_chain = kind == PlanKind::Chain;
        let is_drawn = !is_chain && again.as_ref().is_some_and(|again| again.starts_with("run"));
        let prefix = if is_chain { "chain-" } else { "" };
        let file = self.directory.join(format!("{prefix}{seed}.plan"));
        let stored = |error| format!("{}: {error}", self.directory.display());
        let again = again.unwrap_or_else(|| format!("replay {}", file.display()));
        // The file is there even if the run takes this process down.
        fs::write(&file, plan.to_string()).map_err(stored)?;
        let failures = all.failures.len();
        // Each kind of plan meets both worlds.
        let world = usize::from((number + number / WRITTEN_ONE_IN) % 2 == 1);
        let worlds = 1 + usize::from(number % BOTH_ONE_IN == BOTH_ONE_IN - 1);
        all.in_both_worlds += u64::from(worlds == 2);
        for world in stored::WORLDS.into_iter().cycle().skip(world).take(worlds) {
            let begun = Instant::now();
            if let Some(report) = judge(all, (&plan, &again), world, self.jobs.get() == 1) {
                let cost = begun.elapsed();
                self.learn(shared, &file, world, (&report, cost)).map_err(stored)?;
                if is_chain {
                    all.add_chain(&plan, &report);
                }
            }
        }
        let mut fail = |checker: &str, text: String| {
            let (again, checker) = (again.clone(), checker.to_owned());
            all.failures.push(Failure { again, checker, text });
        };
        // The other process gets only a seed, and generates the plan itself.
        let is_repeated = is_drawn && number.is_multiple_of(REPEATED_ONE_IN);
        if is_repeated {
            let hashes = (hash_here(&plan, World::Heap), hash_elsewhere(seed, World::Heap));
            if hashes.0.is_err() || hashes.0 != hashes.1 {
                fail("determinism", format!("two processes: {hashes:x?}"));
            }
        }
        all.repeated += u64::from(is_repeated);
        all.with_assertions += u64::from(cfg!(debug_assertions));
        let is_kept = all.failures.len() > failures || self.record;
        if is_kept { Ok(()) } else { fs::remove_file(&file).map_err(stored) }
    }

    /// Takes note of what a green run has reached.
    fn learn(
        &self,
        shared: &Shared,
        file: &Path,
        world: World,
        (report, cost): (&Report, Duration),
    ) -> io::Result<()> {
        let mut reached = shared.branches.lock().unwrap_or_else(PoisonError::into_inner);
        reached.extend(report.branches.keys());
        if self.record {
            let (plan, world) = (file.to_owned(), format!("{world:?}").to_lowercase());
            let branches = report.branches.keys().copied().collect();
            RecordedRun { plan, world, cost, branches }.append(&self.directory)?;
        }
        shared.search().add(&report.hits);
        Ok(())
    }
}

/// Returns the arguments that run the plan or the chain of a seed.
fn run_of(kind: PlanKind, seed: u64) -> String {
    format!("run {seed}{}", if kind == PlanKind::Chain { " --chain" } else { "" })
}

/// Runs a plan in one world and adds it to the campaign. Returns its report if nothing is violated.
fn judge(
    campaign: &mut Campaign,
    (plan, again): (&Plan, &str),
    world: World,
    is_alone: bool,
) -> Option<Report> {
    let begun = Instant::now();
    let clock = if is_alone { ClockId::ProcessCPUTime } else { ClockId::ThreadCPUTime };
    let (run, core) = timed(clock, || run_safely(plan, world, Look::default()));
    // madsim runs in a thread of its own, so beside other runs only the time on the clock is known.
    let (again, core) = match world {
        World::Heap => (again.to_owned(), core),
        World::Madsim => {
            (format!("{again} --world madsim"), if is_alone { core } else { begun.elapsed() })
        }
    };
    campaign.in_madsim += u64::from(world == World::Madsim);
    match run {
        Ok(report) => {
            campaign.add((&plan.options, &again), &report, core);
            report.violations.is_empty().then_some(report)
        }
        Err(text) => {
            campaign.failures.push(Failure { again, checker: "unwinds".to_owned(), text });
            None
        }
    }
}

/// Returns the written plans in turn, each with its path.
fn written(number: u64) -> Result<(Plan, String), String> {
    let of = |directory: &'static str| {
        let names = stored::names(directory).unwrap_or_default();
        names.into_iter().map(move |name| (directory, name))
    };
    let all: Vec<_> = WRITTEN.into_iter().flat_map(of).collect();
    let at = number.checked_rem(all.len() as u64).ok_or("there are no written plans")?;
    let (directory, name) = &all[at as usize];
    Ok((stored::read(directory, name)?, format!("sim/{directory}/{name}.plan")))
}

/// Measures the speed with five servers and no faults: first without clients and checkers, which is
/// the cost of the nodes and the world, and finally with the load of a default plan.
fn ceilings() {
    println!("simulated seconds a core-second of five servers without faults");
    println!("{:>8} {:>14} {:>14} {:>14}", "", "idle unwatched", "idle", "under load");
    for (world, name) in [(World::Heap, "heap"), (World::Madsim, "madsim")] {
        let speed = |clients: usize, watched: bool| {
            let agents = clients.min(1);
            let options = Options { servers: 5, agents, clients, ..Options::default() };
            let plan = Plan { options, steps: Vec::new(), end: CEILING };
            // madsim has its own thread, and no other run is active now.
            let look = Look { watched, ..Look::default() };
            let (run, core) = timed(ClockId::ProcessCPUTime, || run_safely(&plan, world, look));
            match run {
                Ok(report) if report.violations.is_empty() => {
                    let size = Size { runs: 1, simulated: report.simulated, core };
                    format!("{:.0}", size.speed())
                }
                Ok(_) | Err(_) => "failed".to_owned(),
            }
        };
        let (unwatched, idle, loaded) = (speed(0, false), speed(0, true), speed(2, true));
        println!("{name:>8} {unwatched:>14} {idle:>14} {loaded:>14}");
    }
}

/// Measures the processor time of a function.
fn timed<T>(clock: ClockId, work: impl FnOnce() -> T) -> (T, Duration) {
    let begun = core_time(clock);
    let done = work();
    (done, core_time(clock).saturating_sub(begun))
}

fn core_time(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or_default())
}
