//! Tests that need hundreds of runs. `make soak` runs them.

use std::collections::{BTreeMap, BTreeSet};

use cronclave_sim::planted::{Detection, Runs};
use cronclave_sim::stored;
use cronclave_sim_engine::plan::generate;
use cronclave_sim_engine::planted::Mutant;
use cronclave_sim_engine::run::{Look, run};

/// The worlds order requests differently, so one plan can give a checker work in only one of them.
#[test]
#[ignore = "longer: make soak"]
fn every_checker_compares_something_in_each_world() {
    let mut counts = BTreeMap::<String, [u64; 2]>::new();
    let table = stored::quorum_plans(3).map(|name| stored::read(stored::QUORUM, &name));
    for plan in table.map(|it| it.expect("it is valid")).chain((1..=500).map(generate)) {
        for (place, world) in stored::WORLDS.into_iter().enumerate() {
            for (checker, count) in run(&plan, world, Look::default()).comparisons {
                counts.entry(checker).or_default()[place] += count;
            }
        }
        if counts.values().flatten().min() > Some(&0) {
            return;
        }
    }
    counts.retain(|_, counts| counts.contains(&0));
    panic!("comparisons in {:?}: {counts:?}", stored::WORLDS);
}

/// The plans in which `make mutants` finds a fault hold without it.
#[test]
#[ignore = "longer: make soak"]
fn plans_that_guard_a_fix_hold_at_further_seeds() {
    // Several faults may have the same plan.
    let (mut tried, mut failed) = (BTreeSet::new(), Vec::new());
    for runs in Mutant::all().map(|mutant| Detection::from(mutant).runs) {
        let Runs::Plan(path) = &runs else { continue };
        let cases = runs.cases().expect("it is a plan");
        for seed in cases.seeds.clone().skip(1).take(5) {
            if tried.insert((*path, seed)) {
                let command = format!("replay sim/{path}.plan --seed {seed}");
                let world = stored::world_of(&command);
                failed.extend(stored::judge(&cases.at(seed), world, &command).err());
            }
        }
    }
    assert!(!tried.is_empty());
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}
