//! Generated plans: a few fixed ones, or those that the environment names (`make sim SEED=7
//! N=100`).

use std::ops::Range;

use cronclave_sim::stored;
use cronclave_sim_engine::plan::{Plan, generate};
use cronclave_sim_engine::run::World;

/// The variable with the first seed. If it is set, the fixed seeds do not run.
const FIRST: &str = "CRONCLAVE_SIM_SEED";

/// The variable with the number of seeds; 1 by default.
const COUNT: &str = "CRONCLAVE_SIM_COUNT";

fn given() -> Option<Range<u64>> {
    let first = number(FIRST)?;
    Some(first..first.saturating_add(number(COUNT).unwrap_or(1)))
}

/// Reads a number from the environment.
fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{variable} is {text:?}, which is no number")))
}

/// Returns the plan of a seed, and the world in which it runs.
pub(crate) fn run_of(seed: u64) -> (Plan, World) {
    let plan = generate(seed);
    let world = stored::world_of_seed(&plan);
    (plan, world)
}

fn seed(seed: u64) {
    let (plan, world) = run_of(seed);
    assert_eq!(stored::judge(&plan, world, &format!("run {seed}")), Ok(()));
}

/// Runs every other seed, so that two threads share the work.
fn seeds(place: usize) {
    given().unwrap_or(FIXED).skip(place).step_by(2).for_each(seed);
}

/// The first seeds, whatever they draw.
const FIXED: Range<u64> = 1..25;

#[test]
fn every_other_seed_is_green() {
    seeds(0);
}

#[test]
fn the_seeds_between_are_green() {
    seeds(1);
}
