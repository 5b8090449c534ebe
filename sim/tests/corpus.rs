//! Plans that failed once, made as small as possible. The errors that they found must not come
//! back.

use std::collections::BTreeSet;

use cronclave_sim::both;
use cronclave_sim::mutant::{Mutant, Runs};

#[test]
fn what_was_found_once_is_not_found_again() {
    let names = both::names("corpus").expect("it is there");
    let failed: Vec<String> =
        names.iter().filter_map(|name| both::replay("corpus", name).err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
}

/// With the planted fault that takes the fix back, one of these runs fails: see `planted.rs`.
#[test]
fn plans_that_guard_a_fix_hold_at_all_their_seeds() {
    // Several faults may have the same plan.
    let mut held = BTreeSet::new();
    for runs in Mutant::all().map(|mutant| mutant.detection().runs) {
        let Runs::PlanWithSeeds(path, seeds) = &runs else { continue };
        let cases = runs.cases().expect("it is a plan");
        for seed in seeds.clone() {
            if held.insert((*path, seed)) {
                let command = format!("replay sim/{path}.plan --seed {seed}");
                assert_eq!(both::judge(&cases.at(seed), &command), Ok(()));
            }
        }
    }
    assert!(!held.is_empty());
}
