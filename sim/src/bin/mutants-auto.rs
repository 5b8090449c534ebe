//! Plants small changes by itself, and prints which of them no unit test and no checker finds.
//!
//! Exit codes: 0 all were found or are excused, 1 some were not, 2 it could not be done.

use std::io::stdout;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use cronclave_sim::mutants::{Options, run};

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
        workspace: PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/..")),
        dir: arguments.dir,
    };
    match run(&options, &mut stdout()) {
        Ok(is_well) => ExitCode::from(u8::from(!is_well)),
        Err(reason) => {
            eprintln!("mutants-auto: {reason}");
            ExitCode::from(2)
        }
    }
}
