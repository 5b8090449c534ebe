//! Known faults that have a plan of their own are found: with the fault planted, a checker that is
//! named for it complains of the plan, and without the fault nothing does.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use cronclave_sim::planted::{Detection, FoundBy, Runs};
use cronclave_sim::shrink::run_safely;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::planted::Mutant;
use cronclave_sim_engine::run::{Look, World};

/// The runs that were tried without a fault. Many faults have the same plan.
static TRIED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Returns the checkers that complain of a plan.
fn complaints(plan: &Plan, world: World) -> Vec<String> {
    match run_safely(plan, world, Look::default()) {
        Ok(report) => report.violations.into_iter().map(|found| found.checker).collect(),
        Err(text) => vec![format!("unwinds: {text}")],
    }
}

/// Plants a fault in the runs that are named for it until it is found.
fn find(mutant: Mutant, world: World) -> Result<(), String> {
    let detection = Detection::from(mutant);
    let (FoundBy::Checkers(names) | FoundBy::Gates(names)) = detection.found_by;
    let cases = detection.runs.cases()?;
    let mut others = Vec::new();
    for seed in cases.seeds.clone() {
        let sound = cases.at(seed);
        let mut plan = sound.clone();
        plan.options.mutant = Some(mutant.name().to_owned());
        let found = complaints(&plan, world);
        if found.iter().any(|checker| names.contains(&&**checker)) {
            if !TRIED.lock().unwrap_or_else(PoisonError::into_inner).insert(cases.name(seed)) {
                return Ok(());
            }
            return match complaints(&sound, world) {
                without if without.is_empty() => Ok(()),
                without => Err(format!("{}: {without:?} without {mutant}", cases.name(seed))),
            };
        }
        others.extend(found);
    }
    Err(format!("{mutant} is not found by {names:?}, but by {others:?}: {}", mutant.about()))
}

/// Every other fault with a plan, so that two threads share the work.
fn find_every_other(place: usize) {
    let has_plan = |mutant: &Mutant| !matches!(Detection::from(*mutant).runs, Runs::Drawn(_));
    let faults = Mutant::all().filter(has_plan).skip(place).step_by(2);
    let missed: Vec<String> = faults.filter_map(|fault| find(fault, World::Heap).err()).collect();
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

#[test]
#[ignore = "long: make test-long"]
fn every_other_fault_with_a_plan_is_found() {
    find_every_other(0);
}

#[test]
#[ignore = "long: make test-long"]
fn the_faults_between_are_found() {
    find_every_other(1);
}
