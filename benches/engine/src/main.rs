//! What an entry costs in Cronclave's engine, in openraft on tokio, and in `raft-rs`.
//!
//! Each has three servers in one thread. Messages are passed as values, a write to the log is
//! durable at once, and the state machine only counts. So the figures are those of Raft alone.
//! They are in processor time of that thread, which other load changes little.
//!
//! `--seconds 10` is the length of a round, `--rounds 3` their number, and `--in-flight 1,64,4096`
//! the numbers of writes that wait for their results. `--only NAME` runs one engine, for a profile.

mod cronclave;
mod openraft_on_tokio;
mod raft_rs;

use std::time::Duration;

use bytes::Bytes;
use rustix::time::{ClockId, clock_gettime};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The ids of the servers. The first one leads.
const SERVERS: [u64; 3] = [1, 2, 3];

/// The command in each entry.
const PAYLOAD: Bytes = Bytes::from_static(&[b'x'; 256]);

/// Number of writes to one cluster. No engine shortens its log, so a round takes many clusters.
const WRITES: u64 = 32 * 4_096;

/// Interval of heartbeats, the same for all engines.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// Shortest election timeout. It is so long that a busy machine causes no election.
const ELECTION: Duration = Duration::from_secs(60);

/// Starts a cluster, and returns the processor time of [`WRITES`] writes with so many in flight.
/// Panics unless all servers have applied each of them.
type Engine = fn(u64) -> Duration;

const ENGINES: [(&str, Engine); 3] = [
    ("cronclave", cronclave::measure),
    ("openraft", openraft_on_tokio::measure),
    ("raft-rs", raft_rs::measure),
];

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("it is positive")
}

fn main() {
    let args: Vec<String> = std::env::args().collect();
    let value = |name: &str| {
        let at = args.iter().position(|arg| arg == name)?;
        Some(args.get(at + 1).unwrap_or_else(|| panic!("{name} takes a value")).as_str())
    };
    let number = |text: &str| text.parse::<u64>().expect("a number is expected");
    let length = Duration::from_secs(value("--seconds").map_or(10, number));
    let rounds = value("--rounds").map_or(3, number);
    let is_wanted = |(name, _): &(&str, Engine)| value("--only").is_none_or(|only| only == *name);
    let engines: Vec<_> = ENGINES.into_iter().filter(is_wanted).collect();
    println!("entries of {} bytes: median of {rounds} rounds of {length:?}", PAYLOAD.len());
    println!("{:>9} {:<10} {:>10} {:>13}", "in flight", "engine", "entries/s", "us per entry");
    for in_flight in value("--in-flight").unwrap_or("1,64,4096").split(',').map(number) {
        let mut costs = vec![Vec::new(); engines.len()];
        for _ in 0..rounds {
            for ((_, engine), costs) in engines.iter().zip(&mut costs) {
                costs.push(round(*engine, in_flight, length));
            }
        }
        for ((name, _), mut costs) in engines.iter().zip(costs) {
            costs.sort_by(f64::total_cmp);
            let micros = costs[costs.len() / 2];
            println!("{in_flight:>9} {name:<10} {:>10.0} {micros:>13.2}", 1e6 / micros);
        }
    }
}

/// Returns the microseconds that an entry takes on all servers together.
fn round(engine: Engine, in_flight: u64, length: Duration) -> f64 {
    let (mut used, mut writes) = (Duration::ZERO, 0);
    while writes == 0 || used < length {
        used += engine(in_flight);
        writes += WRITES;
    }
    used.as_secs_f64() * 1e6 / writes as f64
}
