//! Known faults that have a plan of their own are found: with the fault planted, a checker that is
//! named for it complains of the plan, and without the fault nothing does. This covers the faults
//! that every build has, and `make mutants` all.

use cronclave_sim::planted::{Detection, FoundBy, Runs};
use cronclave_sim::shrink::run_safely;
use cronclave_sim_engine::plan::Plan;
use cronclave_sim_engine::planted::Mutant;
use cronclave_sim_engine::run::{Look, World};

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
            return match complaints(&sound, world) {
                without if without.is_empty() => Ok(()),
                without => Err(format!("{}: {without:?} without {mutant}", cases.name(seed))),
            };
        }
        others.extend(found);
    }
    Err(format!("{mutant} is not found by {names:?}, but by {others:?}: {}", mutant.about()))
}

#[test]
#[ignore = "long: make test-long"]
fn every_built_fault_with_a_plan_is_found() {
    let has_plan = |mutant: &Mutant| !matches!(Detection::from(*mutant).runs, Runs::Drawn(_));
    let faults: Vec<Mutant> = Mutant::all().filter(|it| it.is_built()).filter(has_plan).collect();
    assert!(!faults.is_empty());
    for fault in faults {
        assert_eq!(find(fault, World::Heap), Ok(()));
    }
}
