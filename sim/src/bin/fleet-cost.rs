//! Prints what a simulated fleet costs its leader. It is a program of its own, because counting
//! allocations slows simulations down.

use std::alloc::System;
use std::process::ExitCode;

use clap::Parser;
use cronclave_sim_engine::fleet_cost::measure;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Simulates three servers with many agents.
#[derive(Debug, Parser)]
struct Args {
    /// Number of agents.
    #[arg(value_parser = clap::value_parser!(u16).range(3..=2_000))]
    agents: u16,
    /// The agents have open ports and take part in gossip, instead of dialling out.
    #[arg(long)]
    gossip: bool,
}

fn main() -> ExitCode {
    let Args { agents, gossip } = Args::parse();
    let allocated = || {
        let stats = ALLOCATOR.stats();
        stats.bytes_allocated - stats.bytes_deallocated
    };
    let cost = match measure(agents.into(), !gossip, allocated) {
        Ok(cost) => cost,
        Err(reason) => {
            eprintln!("fleet-cost: {reason}");
            return ExitCode::FAILURE;
        }
    };
    println!("all {agents} agents are alive after {:.1?}", cost.joined_after);
    println!("memory of the leader's core: {} KiB", cost.memory >> 10);
    println!("its traffic, idle: {} bytes a second", cost.idle_traffic);
    println!("with a run on each agent each second: {} bytes a second", cost.busy_traffic);
    println!("a killed agent is shown as failed after {:.2?}", cost.kill_noticed_after);
    println!("one without power after {:.2?}", cost.crash_noticed_after);
    ExitCode::SUCCESS
}
