//! Stored plans under more seeds than their own. `make soak` runs them.

use std::collections::BTreeSet;

use cronclave_sim::planted::{Detection, Runs};
use cronclave_sim::stored;
use cronclave_sim_engine::planted::Mutant;

/// The plans in which `make mutants` finds a fault hold without it.
#[test]
#[ignore = "longer: make soak"]
fn plans_that_guard_a_fix_hold_at_further_seeds() {
    // Several faults may have the same plan.
    let mut held = BTreeSet::new();
    for runs in Mutant::all().map(|mutant| Detection::from(mutant).runs) {
        let Runs::Plan(path) = &runs else { continue };
        let cases = runs.cases().expect("it is a plan");
        for seed in cases.seeds.clone().skip(1).take(5) {
            if held.insert((*path, seed)) {
                let command = format!("replay sim/{path}.plan --seed {seed}");
                assert_eq!(
                    stored::judge(&cases.at(seed), stored::world_of(&command), &command),
                    Ok(())
                );
            }
        }
    }
    assert!(!held.is_empty());
}
