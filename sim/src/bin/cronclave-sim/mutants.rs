//! The two whole proofs: that checkers find planted faults, and the quorum lattice.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::io::{Write as _, stdout};
use std::path::{Path, PathBuf};
use std::process::Command;

use cronclave_sim::lattice::{self, Planted, Slice};
use cronclave_sim::planted::build::Workshop;
use cronclave_sim::planted::{Options, RunSummary, Simulator, list, run};
use cronclave_sim::shrink::run_safely;
use cronclave_sim_engine::check::coverage::Coverage;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::planted::Mutant;
use cronclave_sim_engine::run::{Look, World};

use crate::refuse;

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Runs of this process.
struct Here;

impl Simulator for Here {
    fn run(&self, plan: &Plan) -> RunSummary {
        match run_safely(plan, World::Heap, Look::default()) {
            Ok(report) => {
                let mut violated: Vec<String> =
                    report.violations.iter().map(|found| found.checker.clone()).collect();
                violated.sort();
                violated.dedup();
                let counts = report.coverage.counts();
                let counts =
                    counts.map(|(situation, count)| (situation.as_str().to_owned(), count));
                RunSummary { violated, counts: counts.collect() }
            }
            Err(_) => RunSummary { violated: vec!["unwinds".to_owned()], counts: BTreeMap::new() },
        }
    }

    fn gates(&self, runs: &[RunSummary]) -> Vec<String> {
        let mut sums: BTreeMap<&str, u64> = BTreeMap::new();
        for (situation, count) in runs.iter().flat_map(|run| &run.counts) {
            *sums.entry(situation).or_default() += count;
        }
        let missing = Coverage::default().missing().into_iter().map(|situation| situation.as_str());
        let missing = missing.filter(|situation| sums.get(situation).is_none_or(|sum| *sum == 0));
        missing.map(|situation| format!("coverage: {situation}")).collect()
    }
}

pub(crate) fn print_list() -> u8 {
    // A reader that has seen enough closes the pipe.
    drop(stdout().write_all(list().as_bytes()));
    0
}

pub(crate) fn check() -> u8 {
    with_workshop(|workshop| Ok(workshop.check().map(|()| 0)?))
}

pub(crate) fn mutants(names: Vec<String>, seeds: Option<u64>, jobs: usize) -> u8 {
    let is_chosen = |it: &Mutant| names.is_empty() || names.iter().any(|name| name == it.name());
    if !Mutant::all().filter(is_chosen).all(Mutant::is_built) {
        return with_workshop(|workshop| repeat_in_copy(workshop, names.is_empty()));
    }
    let options = Options { names, seeds, jobs: jobs.max(1), workspace: WORKSPACE.into() };
    match run(&options, &Here, &mut stdout()) {
        Ok(is_well) => u8::from(!is_well),
        Err(error) => refuse(&error.to_string()),
    }
}

fn with_workshop(work: impl FnOnce(&Workshop) -> Result<u8, Box<dyn Error>>) -> u8 {
    let workshop = Workshop::new(Path::new(WORKSPACE)).map_err(Box::from);
    workshop.and_then(|it| work(&it)).unwrap_or_else(|error| refuse(&error.to_string()))
}

/// Builds the simulator that has all faults, and runs it with the arguments of this one.
fn repeat_in_copy(workshop: &Workshop, with_leaks: bool) -> Result<u8, Box<dyn Error>> {
    writeln!(stdout(), "building the simulator with all faults ...")?;
    let simulator = workshop.simulator()?;
    writeln!(stdout(), "    {}", simulator.display())?;
    let status = Command::new(simulator).args(std::env::args_os().skip(1)).status()?;
    if with_leaks {
        let (are_found, output) = workshop.find_leaks()?;
        writeln!(
            stdout(),
            "leaks between teams: {}",
            if are_found { "all found" } else { &output }
        )?;
        if !are_found {
            return Ok(1);
        }
    }
    Ok(status.code().and_then(|code| code.try_into().ok()).unwrap_or(1))
}

pub(crate) fn lattice(
    jobs: usize,
    page: Option<PathBuf>,
    only: Option<String>,
    unpatched: bool,
) -> u8 {
    let workspace = PathBuf::from(WORKSPACE);
    let options = lattice::Options {
        slice: Slice::Whole,
        only,
        planted: match unpatched {
            true => vec![Planted::OldIdentity],
            false => Planted::ALL.to_vec(),
        },
        workspace,
        world: World::Madsim,
        jobs: jobs.max(1),
        plans: PathBuf::from("target").join("sim"),
    };
    let summary = match lattice::run(&options, &mut stdout()) {
        Ok(summary) => summary,
        Err(error) => return refuse(&error.to_string()),
    };
    if let Some(path) = page
        && let Err(error) = fs::write(&path, lattice::page(&summary))
    {
        return refuse(&format!("{}: {error}", path.display()));
    }
    u8::from(!summary.is_green())
}
