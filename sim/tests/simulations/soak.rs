//! Stored plans under more seeds than their own. `make soak` runs them.

use std::collections::BTreeSet;

use cronclave_sim::planted::{Detection, Runs};
use cronclave_sim::stored;
use cronclave_sim_engine::planted::Mutant;

/// With the planted fault that takes the fix back, one of these runs fails: see `make mutants`.
#[test]
#[ignore = "longer: make soak"]
fn plans_that_guard_a_fix_hold_at_all_their_seeds() {
    // Several faults may have the same plan.
    let mut held = BTreeSet::new();
    for runs in Mutant::all().map(|mutant| Detection::from(mutant).runs) {
        let Runs::PlanWithSeeds(path, seeds) = &runs else { continue };
        let cases = runs.cases().expect("it is a plan");
        for seed in seeds.clone() {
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
