//! Prints what `make same` compares: the digest of a run, or all entries of its trace.

use std::path::PathBuf;

use cronclave_sim_engine::run::{Class, TraceEntry, run_traced};

use crate::{one, refuse};

/// `sim/same.py` also calls the programs of older commits, so arguments and output have to stay
/// compatible.
#[derive(clap::Args)]
pub(crate) struct Digest {
    /// The file of the plan.
    plan: PathBuf,
    /// First prints a line for each output: its time, node, kind and hash.
    #[arg(long)]
    outputs: bool,
    /// First prints the contents of the outputs with these numbers, counted from 0.
    #[arg(long, value_name = "NUMBER")]
    show: Vec<u64>,
}

impl Digest {
    pub(crate) fn run(self) -> u8 {
        let plan = match one::read(&self.plan) {
            Ok(plan) => plan,
            Err(reason) => return refuse(&reason),
        };
        let mut number = 0;
        let report =
            run_traced(&plan, move |TraceEntry { at, host, kind, hash, contents, .. }| {
                if self.outputs {
                    println!("{:.6}s n{} {kind} {hash:016x}", at.as_secs_f64(), host + 1);
                }
                if self.show.contains(&number) {
                    println!("output {number}\n{contents:#?}");
                }
                number += 1;
            });
        println!("digest {:016x}", report.hash);
        let Some(found) = report.violation() else { return 0 };
        println!("violated {} at {:?}: {}", found.checker, found.at, found.text);
        Class::of(&found.checker).exit_code()
    }
}
