//! Simulates the store on 1 to 7 servers, and prints the table of quorum sizes that it finds.

use cronclave_consensus::simulator::{self, Failure, Plan, Report};

use crate::Result;
use crate::workload::Clients;

/// The losses that 1 to 7 servers have to tolerate, and not one more.
const TOLERATED: [usize; 7] = [0, 0, 1, 1, 2, 2, 3];

/// Returns the size of the cluster for a seed, so that the seed alone replays a failure.
fn servers_of(seed: u64) -> usize {
    (seed % TOLERATED.len() as u64) as usize + 1
}

/// Runs random faults, and then measures the tolerated losses.
fn simulate(seed: u64) -> std::result::Result<(Report, usize), Failure> {
    let servers = servers_of(seed);
    let report = simulator::run(Clients::default(), servers, seed)?;
    Ok((report, simulator::tolerated_losses(Clients::default(), servers, seed)?))
}

/// Shrinks a failure, and returns both with the commands that replay them.
fn explain(failure: Failure) -> String {
    let text = format!("{failure}\nreplay it: make engine-replay SEED={}", failure.seed);
    let shrunk = simulator::shrink(Clients::default, failure);
    let Some(plan) = &shrunk.plan else { return text };
    format!("{text}\n\nShrunk, {shrunk}\nor with its trace: make engine-replay PLAN={plan}")
}

fn check_losses(seed: u64, losses: usize) -> Result {
    let (servers, expected) = (servers_of(seed), TOLERATED[servers_of(seed) - 1]);
    if losses == expected {
        return Ok(());
    }
    Err(format!("seed {seed}: {servers} servers tolerate {losses} losses, not {expected}").into())
}

pub(crate) fn verify(seeds: u64) -> Result {
    if seeds == 0 {
        return Err("0 seeds verify nothing: give 1 or more".into());
    }
    println!("                tolerated | under random faults");
    println!(
        "servers  quorum    losses | runs  recovered  commands  reads  crashes  elections  \
         snapshots  voter changes"
    );
    for first in 0..TOLERATED.len() as u64 {
        let (mut reports, mut tolerated) = (Vec::new(), 0);
        for seed in (first..).step_by(TOLERATED.len()).take(seeds as usize) {
            let (report, losses) = simulate(seed).map_err(explain)?;
            check_losses(seed, losses)?;
            reports.push(report);
            tolerated = losses;
        }
        let sum = |count: fn(&Report) -> usize| reports.iter().map(count).sum::<usize>();
        let servers = servers_of(first);
        println!(
            "{servers:7}{:8}{tolerated:10} |{:5}{:11}{:10}{:7}{:9}{:11}{:11}{:15}",
            servers - tolerated,
            reports.len(),
            sum(|it| it.has_recovered.into()),
            sum(|it| it.commands),
            sum(|it| it.reads),
            sum(|it| it.crashes),
            sum(|it| it.elections),
            sum(|it| it.snapshots_installed),
            sum(|it| it.voter_changes),
        );
    }
    println!("Each cluster commits with the tolerated losses, stops with one more, and continues");
    println!("when a server returns. No run has violated Raft's safety or the store's invariant,");
    println!("and all reads were linearizable.");
    Ok(())
}

pub(crate) fn replay(seed: u64) -> Result {
    let result = simulate(seed);
    let trace = result.as_ref().map_or_else(|failure| &failure.trace, |(report, _)| &report.trace);
    trace.iter().for_each(|line| println!("{line}"));
    check_losses(seed, result?.1)?;
    println!("seed {seed} passes");
    Ok(())
}

pub(crate) fn replay_plan(plan: &Plan) -> Result {
    let result = simulator::replay(Clients::default(), plan);
    let trace = result.as_ref().map_or_else(|failure| &failure.trace, |report| &report.trace);
    trace.iter().for_each(|line| println!("{line}"));
    result?;
    println!("the plan passes");
    Ok(())
}
