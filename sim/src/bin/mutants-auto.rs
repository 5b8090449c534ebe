//! Plants small changes by itself, and prints which of them no unit test and no checker finds.
//!
//! Exit codes: 0 all were found or are excused, 1 some were not, 2 it could not be done.

use std::io::{Write as _, stderr, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use cronclave_sim::mutants::{Options, build_simulator, run};

/// Changes the pure half of Cronclave in many small ways, and prints which changes no test finds.
#[derive(Parser)]
#[command(name = "mutants-auto")]
struct Arguments {
    /// Number of faults to try, spread over the modules by their size.
    #[arg(long, default_value_t = 200)]
    count: usize,
    /// Tries every fault there is.
    #[arg(long)]
    all: bool,
    /// Only faults of this module; may be given more than once.
    #[arg(long)]
    module: Vec<String>,
    /// Another number draws another sample.
    #[arg(long, default_value_t = 1)]
    sample: u64,
    /// The most seeds of the simulator for a fault; with 0 only unit tests run.
    #[arg(long, default_value_t = 8)]
    seeds: usize,
    /// Number of runs at the same time.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Tries only the faults that survived the last run, and keeps its other results.
    #[arg(long)]
    again: bool,
    /// Lets only the simulator judge, by one hunt. The arguments of the hunt follow after `--`.
    #[arg(long)]
    blind: bool,
    /// Only builds a simulator that counts the branches of the core, and prints its path.
    #[arg(long, conflicts_with = "blind")]
    build: bool,
    /// Arguments of the hunt.
    #[arg(last = true, requires = "blind")]
    hunt: Vec<String>,
    /// The sources that are changed.
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/.."))]
    workspace: PathBuf,
    /// The directory of the build.
    #[arg(long, default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/mutants-auto"))]
    dir: PathBuf,
}

#[expect(clippy::print_stderr, reason = "a command says there why it fails")]
fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let options = Options {
        count: (!arguments.all).then_some(arguments.count),
        modules: arguments.module,
        sample: arguments.sample,
        seeds: arguments.seeds,
        jobs: arguments.jobs,
        again: arguments.again,
        blind: arguments.blind.then_some(arguments.hunt),
        workspace: arguments.workspace,
        dir: arguments.dir,
    };
    let done = match arguments.build {
        true => build_simulator(&options, &mut stderr())
            .map(|path| writeln!(stdout(), "{}", path.display()).is_ok()),
        false => run(&options, &mut stdout()),
    };
    match done {
        Ok(is_well) => ExitCode::from(u8::from(!is_well)),
        Err(reason) => {
            eprintln!("mutants-auto: {reason}");
            ExitCode::from(2)
        }
    }
}
