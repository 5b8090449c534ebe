//! Compares this build with another one. They take turns on new clusters, so that a machine whose
//! speed varies treats both alike.

use std::path::Path;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::sample::Used;
use crate::{SERVERS, Step, step};

/// How often each build is measured. Odd, so that there is a median.
pub(crate) const ROUNDS_DEFAULT: usize = 7;

/// Prints the rate of writes and their cost, for this build and for the program `other`.
pub(crate) fn compare(other: &Path, clients: &[usize], length: Duration, rounds: usize) {
    let other = other.canonicalize().unwrap_or_else(|error| panic!("{}: {error}", other.display()));
    let programs = [None, Some(other.as_path())];
    println!("\nmedian (lowest to highest) of {rounds} rounds of {length:?}");
    println!("{:>7} {:<6} {:>26} {:>26}", "clients", "build", "writes/s", "CPU us per write");
    for &clients in clients {
        let mut steps = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            for build in [round % 2, 1 - round % 2] {
                steps[build].push(measure(programs[build], clients, length));
            }
        }
        for (build, steps) in ["this", "other"].into_iter().zip(steps) {
            let rate = spread(&steps, |step| step.seen.rate());
            let cost = spread(&steps, |step| {
                step.used.iter().map(Used::cpu_micros_all).sum::<f64>() / step.seen.writes() as f64
            });
            println!("{clients:>7} {build:<6} {rate:>26} {cost:>26}");
        }
    }
}

fn measure(program: Option<&Path>, clients: usize, length: Duration) -> Step {
    let mut cluster = Cluster::prepare(SERVERS, 0, &[]);
    for node in 0..SERVERS {
        cluster.nodes[node].binary = program.map(Path::to_owned);
        cluster.spawn(node);
    }
    cluster.settle(SERVERS, 0);
    step(&cluster, "leader", clients, length, &mut 0)
}

fn spread(steps: &[Step], figure: impl Fn(&Step) -> f64) -> String {
    let mut all: Vec<f64> = steps.iter().map(figure).collect();
    all.sort_by(f64::total_cmp);
    format!("{:.0} ({:.0} to {:.0})", all[all.len() / 2], all[0], all[all.len() - 1])
}
