//! The two whole proofs: that checkers find planted faults, and the quorum lattice.

use std::fs;
use std::io::{Write as _, sink, stdout};
use std::path::{Path, PathBuf};

use cronclave_sim::lattice::{self, Slice};
use cronclave_sim::planted::build::Workshop;
use cronclave_sim::planted::table::Verdict;
use cronclave_sim::planted::{Judged, Options, Subject, Suite, list, run};
use cronclave_sim_engine::run::World;

use crate::refuse;

pub(crate) const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

pub(crate) fn print_list() -> u8 {
    // A reader that has seen enough closes the pipe.
    drop(stdout().write_all(list().as_bytes()));
    0
}

pub(crate) fn check() -> u8 {
    let checked = Workshop::new(Path::new(WORKSPACE)).and_then(|workshop| workshop.check());
    checked.map_or_else(|reason| refuse(&reason), |()| 0)
}

pub(crate) fn mutants(options: &Options) -> u8 {
    match run(options, find_in_lattice, &mut stdout()) {
        Ok(is_well) => u8::from(!is_well),
        Err(reason) => refuse(&reason),
    }
}

/// Runs the experiments of the lattice that have this fault.
fn find_in_lattice(fault: Subject, options: &Options) -> Result<Judged, String> {
    let options = lattice_options(options.jobs, Some(format!("{}/", fault.name())), false);
    let summary = lattice::run(&options, &mut sink()).map_err(|error| error.to_string())?;
    let verdict = match summary.failures.first() {
        None => Verdict::Found { by: "lattice".to_owned(), run: "all experiments".to_owned() },
        Some(first) => Verdict::Failed(format!("{}: {:?}", first.plan.display(), first.what)),
    };
    Ok((verdict, summary.ran() as u64, summary.took))
}

fn lattice_options(jobs: usize, only: Option<String>, unpatched: bool) -> lattice::Options {
    lattice::Options {
        slice: Slice::Whole,
        only,
        planted: Suite::Lattice.subjects().filter(|it| !unpatched || it.is_built()).collect(),
        workspace: WORKSPACE.into(),
        world: World::Madsim,
        jobs,
        plans: PathBuf::from("target").join("sim"),
    }
}

pub(crate) fn lattice(
    jobs: usize,
    page: Option<PathBuf>,
    only: Option<String>,
    unpatched: bool,
) -> u8 {
    let summary = match lattice::run(&lattice_options(jobs, only, unpatched), &mut stdout()) {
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
