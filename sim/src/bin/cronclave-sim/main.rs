//! The command line of the simulator.

/// The standard macro panics when the reader closes the pipe, as `head` does.
macro_rules! println {
    ($($text:tt)*) => {
        drop(std::io::Write::write_fmt(
            &mut std::io::stdout(),
            format_args!("{}\n", format_args!($($text)*)),
        ))
    };
}

mod digest;
mod hunt;
mod judge;
mod mutants;
mod one;
mod quorum;
mod sweep;

use std::io::{Write as _, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use cronclave_sim::planted::{self, Suite};
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::run::World;

/// With the default allocator, a run takes twice as long.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates clusters of Cronclave nodes with faults, and checks them from outside.
///
/// Exit codes: 0 no violation; 1 a campaign proves nothing; 2 wrong usage; 127 a node or the
/// simulator crashed; 128 something did not happen that has to; 129 something happened that must
/// not.
#[derive(Parser)]
#[command(name = "cronclave-sim", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// The world in which a plan runs.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum WorldName {
    /// A plain event heap, which is fast.
    Heap,
    /// madsim.
    Madsim,
    /// The world of `make sim`: madsim, unless the plan has disks that are too fast for it.
    MakeSim,
}

impl WorldName {
    fn for_plan(self, plan: &Plan) -> World {
        match self {
            Self::Heap => World::Heap,
            Self::Madsim => World::Madsim,
            Self::MakeSim => cronclave_sim::stored::world_of_seed(plan),
        }
    }
}

/// How much of a run is printed.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogLength {
    /// Only the result.
    None,
    /// Also roles, faults and processes.
    Short,
    /// Also clients and messages.
    Full,
}

/// Output of a run.
#[derive(clap::Args, Clone, Debug)]
struct Show {
    /// The world in which the plan runs.
    #[arg(long, value_enum, default_value = "heap")]
    world: WorldName,
    /// How much is printed.
    #[arg(long, value_enum, default_value = "none")]
    log: LogLength,
    /// Writes an HTML page with the run's timeline to this file.
    #[arg(long)]
    html: Option<PathBuf>,
    /// Prints a link that replays the run in the lab, at this URL or at that of `make lab-serve`.
    #[arg(long, value_name = "URL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "http://127.0.0.1:8642/", conflicts_with = "world")]
    lab: Option<String>,
    /// Hashes all outputs and states of the nodes, and prints the hash.
    #[arg(long)]
    traced: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Runs the plan of a seed. Without a seed, a random one is used.
    Run {
        /// The seed.
        seed: Option<u64>,
        /// Uses the chain of the seed: many faults, each aimed at an event of a run.
        #[arg(long)]
        chain: bool,
        /// Plants a fault: `mutants --list` prints the names.
        #[arg(long)]
        mutant: Option<String>,
        #[command(flatten)]
        show: Show,
    },
    /// Runs a plan from a file.
    Replay {
        /// The file.
        plan: PathBuf,
        /// Uses this seed instead of the one in the file.
        #[arg(long)]
        seed: Option<u64>,
        #[command(flatten)]
        show: Show,
    },
    /// Judges a run of real processes that `make robustness` has recorded.
    Judge {
        /// The directory of the recording.
        dir: PathBuf,
    },
    /// Simulates what happens to the jobs of a backup when nodes fail.
    Rehearse(Box<cronclave_rehearse::command::Arguments>),
    /// Prints the plan of a seed.
    Plan {
        /// The seed.
        seed: u64,
        /// Prints the chain of the seed.
        #[arg(long)]
        chain: bool,
    },
    /// Searches for violations on several threads.
    Hunt(hunt::Hunt),
    /// Tries a fault at every disk operation and packet of short runs, and pairs of faults.
    Sweep(sweep::Sweep),
    /// Makes a failing plan smaller.
    Shrink {
        /// A seed, or the file of a plan.
        what: String,
        /// Uses the chain of the seed.
        #[arg(long)]
        chain: bool,
        /// The world in which the plan runs.
        #[arg(long, value_enum, default_value = "heap")]
        world: WorldName,
        /// The longest time, in seconds.
        #[arg(long, default_value_t = 300)]
        seconds: u64,
        /// Plants a fault: `mutants --list` prints the names.
        #[arg(long)]
        mutant: Option<String>,
        /// File for the smallest plan. By default it goes to `sim/corpus/`, named after the
        /// checker.
        #[arg(long)]
        out: Option<PathBuf>,
    },
    /// Runs a seed twice here and once in another process, in both worlds. The results have to be
    /// equal.
    Twice {
        /// The seed.
        seed: u64,
    },
    /// Runs a plan and prints a hash of all outputs and states, which `make same` compares.
    Digest(digest::Digest),
    /// Verifies quorum size and failure tolerance of 1 to 7 servers, and prints the table.
    Quorum,
    /// Runs every set of crashed servers, partition and lost disk of clusters of 1 to 7 servers.
    Lattice {
        /// Number of parallel runs.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// Writes the report to this file.
        #[arg(long)]
        page: Option<PathBuf>,
        /// Only experiments whose id begins with this.
        #[arg(long)]
        only: Option<String>,
        /// Leaves out the part with a planted quorum of another size, which needs a separate build
        /// of openraft.
        #[arg(long)]
        unpatched: bool,
    },
    /// Plants known faults, and shows which checker finds each.
    Mutants {
        /// Names of faults; all by default.
        names: Vec<String>,
        /// The suites that have to find them: simulator, teams, lattice or fuzzer.
        #[arg(long = "by", value_delimiter = ',', default_value = "simulator,teams")]
        suites: Vec<Suite>,
        /// Prints the names of all faults, with their suites and what is wrong, and runs nothing.
        #[arg(long)]
        list: bool,
        /// Type-checks the copy of the sources that has all faults, and runs nothing.
        #[arg(long)]
        check: bool,
        /// The most seeds, or inputs of the fuzzer, for each fault.
        #[arg(long)]
        seeds: Option<u64>,
        /// The seed of each search of the fuzzer.
        #[arg(long, default_value_t = 1)]
        fuzzer_seed: u64,
        /// Number of parallel runs.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
    },
}

fn main() -> ExitCode {
    let code = match Arguments::parse().command {
        Command::Run { seed, chain, mutant, show } => one::run(seed, chain, mutant, &show),
        Command::Replay { plan, seed, show } => one::replay(&plan, seed, &show),
        Command::Judge { dir } => judge::judge(&dir),
        Command::Plan { seed, chain } => {
            // A reader that stops early closes the pipe.
            drop(write!(stdout(), "{}", one::drawn(seed, chain)));
            0
        }
        Command::Rehearse(arguments) => arguments.run(),
        Command::Hunt(hunt) => hunt.run(),
        Command::Sweep(sweep) => sweep.run(),
        Command::Shrink { what, chain, world, seconds, mutant, out } => {
            one::shrink((&what, chain), world, seconds, mutant, out)
        }
        Command::Twice { seed } => one::twice(seed),
        Command::Digest(digest) => digest.run(),
        Command::Quorum => quorum::print_table(),
        Command::Lattice { jobs, page, only, unpatched } => {
            mutants::lattice(jobs, page, only, unpatched)
        }
        Command::Mutants { list: true, .. } => mutants::print_list(),
        Command::Mutants { check: true, .. } => mutants::check(),
        Command::Mutants { names, suites, seeds, fuzzer_seed, jobs, .. } => {
            let workspace = mutants::WORKSPACE.into();
            mutants::mutants(&planted::Options {
                names,
                suites,
                seeds,
                fuzzer_seed,
                jobs,
                workspace,
            })
        }
    };
    ExitCode::from(code)
}

/// Prints why a command cannot be carried out, and returns its exit code.
#[expect(clippy::print_stderr, reason = "a command says there why it fails")]
fn refuse(reason: &str) -> u8 {
    eprintln!("cronclave-sim: {reason}");
    2
}
