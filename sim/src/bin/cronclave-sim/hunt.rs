//! A hunt: runs one seed after the other on several threads, until the time is over.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cronclave_sim::campaign::{Campaign, Failure, Size};
use cronclave_sim::planted::program::Program;
use cronclave_sim::shrink::run_safely;
use cronclave_sim::stored;
use cronclave_sim_engine::plan::{Options, Plan};
use cronclave_sim_engine::run::{Class, Look, World};
use rustix::time::{ClockId, clock_gettime};

use crate::one::{SELF, hash_elsewhere, hash_here, plan_of};

/// One seed in this many is also run in another process.
const REPEATED_ONE_IN: u64 = 50;

/// One run in this many uses a written plan with a new seed, because its situations are rare in
/// generated plans.
const WRITTEN_ONE_IN: u64 = 8;

/// The directories of these plans.
const WRITTEN: [&str; 2] = ["corpus", "scenarios"];

/// Simulated time of the runs that measure speed.
const CEILING: Duration = Duration::from_secs(300);

/// One seed in this many is also run in madsim's world.
const BOTH_ONE_IN: u64 = 10;

/// Runs seed after seed.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Hunt {
    /// Duration in minutes.
    #[arg(long, default_value_t = 30.0)]
    minutes: f64,
    /// The most seeds.
    #[arg(long)]
    seeds: Option<u64>,
    /// Number of parallel runs.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// The first seed; random by default.
    #[arg(long)]
    from: Option<u64>,
    /// Only clusters with this number of servers.
    #[arg(long)]
    servers: Option<usize>,
    /// This program, built with debug assertions. It also runs every other seed.
    #[arg(long)]
    checked: Option<PathBuf>,
    /// Stops at the first failure.
    #[arg(long)]
    first: bool,
}

struct Shared {
    next: AtomicU64,
    until: Instant,
    is_over: AtomicBool,
    all: Mutex<Campaign>,
}

impl Hunt {
    pub(crate) fn run(&self) -> u8 {
        let from = self.from.unwrap_or_else(|| u64::from(rand::random::<u32>()));
        let time = Duration::from_secs_f64(self.minutes * 60.0);
        println!("seeds from {from} on, {} at a time, for {time:?}", self.jobs);
        let shared = Shared {
            next: AtomicU64::new(0),
            until: Instant::now() + time,
            is_over: AtomicBool::new(false),
            all: Mutex::default(),
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                scope.spawn(|| self.work(&shared, from));
            }
        });
        let campaign = shared.all.into_inner().unwrap_or_else(PoisonError::into_inner);
        println!("{campaign}");
        ceilings();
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

    fn work(&self, shared: &Shared, from: u64) {
        let mut mine = Campaign::default();
        while !shared.is_over.load(Ordering::Relaxed) && Instant::now() < shared.until {
            let number = shared.next.fetch_add(1, Ordering::Relaxed);
            if self.seeds.is_some_and(|seeds| number >= seeds) {
                break;
            }
            let seed = from.wrapping_add(number);
            let failures = mine.failures.len();
            self.one(&mut mine, seed, number);
            for Failure { again, checker, text } in &mine.failures[failures..] {
                println!("violated {checker}: {text}\nreplay: {SELF} {again}");
                shared.is_over.fetch_or(self.first, Ordering::Relaxed);
            }
        }
        shared.all.lock().unwrap_or_else(PoisonError::into_inner).merge(&mine);
    }

    fn one(&self, campaign: &mut Campaign, seed: u64, number: u64) {
        let written = (number % WRITTEN_ONE_IN == WRITTEN_ONE_IN - 1)
            .then(|| written(number / WRITTEN_ONE_IN))
            .flatten();
        let (plan, again) = match written {
            Some((plan, path)) => (plan.under(seed), format!("replay {path} --seed {seed}")),
            None => match plan_of(seed, None) {
                Ok(plan) => (plan, format!("run {seed}")),
                Err(_) => return,
            },
        };
        let servers = plan.options.servers;
        if self.servers.is_some_and(|wanted| wanted != servers) {
            return;
        }
        let fail = |campaign: &mut Campaign, checker: &str, text: String| {
            let (again, checker) = (again.clone(), checker.to_owned());
            campaign.failures.push(Failure { again, checker, text });
        };
        let (run, core) =
            timed(ClockId::ThreadCPUTime, || run_safely(&plan, World::Heap, Look::default()));
        let green = match run {
            Ok(report) => {
                campaign.add((&plan.options, &again), &report, core);
                report.violations.is_empty()
            }
            Err(text) => {
                fail(campaign, "unwinds", text);
                return;
            }
        };
        if number % BOTH_ONE_IN == BOTH_ONE_IN - 1 {
            campaign.in_both_worlds += 1;
            match run_safely(&plan, World::Madsim, Look::default()) {
                Ok(report) if report.violations.is_empty() == green => {}
                Ok(report) => {
                    let text = format!("on the heap {green}, in madsim {:?}", report.violation());
                    fail(campaign, "both worlds", text);
                }
                Err(text) => fail(campaign, "unwinds", text),
            }
        }
        // The other process gets only a seed, and generates the plan itself.
        let is_drawn = !again.starts_with("replay");
        if is_drawn && number.is_multiple_of(REPEATED_ONE_IN) {
            campaign.repeated += 1;
            let hashes = (hash_here(&plan, World::Heap), hash_elsewhere(seed, World::Heap));
            if hashes.0.is_err() || hashes.0 != hashes.1 {
                fail(campaign, "determinism", format!("two processes: {hashes:x?}"));
            }
        }
        if let Some(checked) = self.checked.clone().filter(|_| is_drawn && number % 2 == 1) {
            campaign.with_assertions += 1;
            match Program::new(checked).run(seed) {
                Ok(summary) if summary.violated.is_empty() => {}
                Ok(summary) if !green => drop(summary),
                Ok(summary) => {
                    fail(campaign, "debug assertions", summary.violated.join(", "));
                }
                Err(reason) => fail(campaign, "debug assertions", reason),
            }
        }
    }
}

/// Returns the written plans in turn, each with its path.
fn written(number: u64) -> Option<(Plan, String)> {
    let of = |directory: &'static str| {
        let names = stored::names(directory).unwrap_or_default();
        names.into_iter().map(move |name| (directory, name))
    };
    let all: Vec<_> = WRITTEN.into_iter().flat_map(of).collect();
    let at = usize::try_from(number).ok()?.checked_rem(all.len())?;
    let (directory, name) = &all[at];
    let plan = stored::read(directory, name).ok()?;
    Some((plan, format!("sim/{directory}/{name}.plan")))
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
