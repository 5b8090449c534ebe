//! What jobs cost at rest, and how late they start: three real servers, and jobs that start real
//! processes on them.
//!
//! - `cargo bench --bench runs` stores 100,000 jobs, and `-- --jobs 1000000` as many. It prints how
//!   much memory the leader has, how long no job starts when it dies, and how late jobs start: a
//!   lone one, 1,000 and 10,000 that are due at one instant, and 1,000 runs a second. What the
//!   machine alone takes for as many processes stands beside it.
//! - `-- --only state` measures the replicated state alone: bytes and time for each job.
//! - `-- --only steps` measures workflows alone: a chain of 200 steps, and 1,000 elements.
//! - `-- --only teams` measures how late the job of one team is beside the flood of another.
//! - `-- --only jobs` measures only what depends on the number of jobs.
//! - `-- --only callbacks` measures HTTP jobs at `--rates 1000,5000` for `--seconds 120` each,
//!   after they have filled a history of `--history-mib 256`.
//!   `--beside PROGRAM` measures another build in turns, and `--program PROGRAM` only that.
//!   Both also apply to workflows.
//! - `-- --only commands` measures how many commands start in a second, and how late 1,000 that are
//!   due at once, in `--rounds 3` of `--seconds 10`. It also takes `--beside` and `--program`.
//!   With `--lease 1m` the jobs have that lease, and are a fifth as many.
//! - `-- --only overload` has the last of `--rates` be due for two minutes, and then the first.
//! - `-- --only lasting` runs the first of `--rates` beside commands with much output, for
//!   `--seconds 1800`, through restarts and the catch-up of a new server.

#![expect(clippy::print_stdout, reason = "a bench prints what it measures")]
#![expect(clippy::print_stderr, reason = "the shared harness shows logs of a failed run")]

mod bench;
mod callbacks;
mod calls;
#[path = "../../tests/processes/cluster.rs"]
#[allow(dead_code, reason = "the tests use what this bench does not")]
mod cluster;
mod commands;
mod jobs;
mod lasting;
#[path = "../writes/load.rs"]
#[allow(dead_code, reason = "the other bench uses what this one does not")]
mod load;
mod machine;
mod many;
mod receiver;
#[path = "../writes/sample.rs"]
#[allow(dead_code, reason = "the other bench uses what this one does not")]
mod sample;
mod seed;
mod state;
mod steps;
mod teams;

use std::path::{Path, PathBuf};

use mimalloc::MiMalloc;

/// The allocator of the servers, so that the memory of a state is that of theirs.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// How many jobs rest, unless the command line says so.
const JOBS_DEFAULT: usize = 100_000;

/// How many HTTP jobs are due each second, unless the command line says so.
const RATES: [usize; 4] = [1_000, 3_000, 5_000, 10_000];

fn main() {
    let args: Vec<String> = std::env::args().collect();
    let value = |name: &str| {
        let at = args.iter().position(|arg| arg == name)?;
        Some(args.get(at + 1).unwrap_or_else(|| panic!("{name} takes a value")).clone())
    };
    let count = value("--jobs").map(|text| text.parse().expect("--jobs takes a number"));
    let count = count.unwrap_or(JOBS_DEFAULT);
    let rates = value("--rates").map(|text| {
        text.split(',').map(|rate| rate.parse().expect("--rates takes numbers")).collect()
    });
    let rates: Vec<usize> = rates.unwrap_or_else(|| RATES.into());
    let seconds = |usual| {
        value("--seconds").map_or(usual, |it| it.parse().expect("--seconds takes a number"))
    };
    let history =
        value("--history-mib").map_or(256, |it| it.parse().expect("--history-mib takes a number"));
    let [program, beside]: [Option<PathBuf>; 2] = ["--program", "--beside"]
        .map(|name| value(name).map(|it| Path::new(&it).canonicalize().expect("it is a program")));
    let mut programs = vec![program.as_deref()];
    programs.extend(beside.as_deref().map(Some));
    println!("{}", sample::machine());
    match value("--only").as_deref() {
        Some("state") => state::measure(count),
        Some("steps") => programs.iter().copied().for_each(steps::measure),
        Some("teams") => teams::measure(),
        Some("jobs") => many::measure(count),
        Some("callbacks") => callbacks::measure(&rates, seconds(120), history, &programs),
        Some("commands") => {
            let rounds = value("--rounds").map(|it| it.parse().expect("--rounds takes a number"));
            commands::measure(
                rounds.unwrap_or(3),
                seconds(10),
                &programs,
                value("--lease").as_deref(),
            )
        }
        Some("overload") => {
            callbacks::overload(rates[rates.len() - 1], rates[0], history, programs[0])
        }
        Some("lasting") => lasting::measure(rates[0], seconds(1_800), history, programs[0]),
        Some(other) => panic!("--only does not know {other:?}: see benches/runs/main.rs"),
        None => {
            callbacks::measure(&rates, seconds(120), history, &programs);
            programs.iter().copied().for_each(steps::measure);
            teams::measure();
            let mut bench = bench::Bench::start();
            bench.fill(count);
            bench.takeover();
            bench.lone();
            bench.together(1_000);
            bench.together(10_000);
            bench.steady(1_000);
        }
    }
}
