//! A replicated key-value store, and its simulation.
//!
//! | module | contents |
//! |---|---|
//! | [`store`] | the state machine, which recognizes retried commands |
//! | [`server`] | the driver of one engine: writes, linearizable reads, snapshots, voter changes |
//! | [`cluster`] | a network in memory, and a client that retries |
//! | [`tour`] | a cluster that loses its leader and replaces a server |
//! | [`workload`] | the commands, retries, reads and the invariant for the simulator |
//! | [`verify`] | simulations of 1 to 7 servers |
//! | `bugs` | tests in which the simulator finds a stale read, and a retry that is applied twice |
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the example shows what happens")]

#[cfg(test)]
mod bugs;
mod cluster;
mod server;
mod store;
mod tour;
mod verify;
mod workload;

use std::error::Error;
use std::process::ExitCode;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: kv               run a cluster through a failover and a voter change
       kv verify SEEDS  simulate 1 to 7 servers, each with this many seeds
       kv replay SEED   print the trace of one simulation
       kv replay PLAN   print the trace of a shrunk failure";

fn run(arguments: &[&str]) -> Result {
    let number = |text: &str| text.parse().map_err(|_| format!("{text} is no number\n{USAGE}"));
    match arguments {
        [] => tour::run(),
        ["verify", seeds] => verify::verify(number(seeds)?),
        ["replay", plan] if plan.contains('-') => verify::replay_plan(&plan.parse()?),
        ["replay", seed] => verify::replay(number(seed)?),
        _ => Err(USAGE.into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&Vec::from_iter(arguments.iter().map(String::as_str))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn the_tour_keeps_each_write_once() {
        run(&[]).unwrap();
    }

    #[test]
    fn clusters_of_each_size_tolerate_their_losses_and_random_faults() {
        run(&["verify", "1"]).unwrap();
    }

    #[test]
    fn wrong_arguments_are_errors() {
        for arguments in [&["verify", "0"][..], &["replay", "x"], &["replay", "3-x"], &["verify"]] {
            assert!(run(arguments).is_err(), "{arguments:?}");
        }
    }
}
