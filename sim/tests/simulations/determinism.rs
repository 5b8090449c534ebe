//! A run is a pure function of its plan, in this process and in any other.

use std::process::Command;

use cronclave_sim::stored::WORLDS;
use cronclave_sim_engine::plan::{Plan, generate};
use cronclave_sim_engine::run::{Look, World, run};

/// With fewer turns, the cluster would have done nothing.
const TURNS_MIN: u64 = 2_000;

/// The variable that asks the other process for a hash, with the name of a world.
const ASKED: &str = "CRONCLAVE_SIM_HASH_OF";

/// The text before the hash.
const ANSWER: &str = "hash of the run: ";

/// Returns the first plan from this seed on with three servers, workflows and many faults.
fn plan(seed: u64) -> Plan {
    let is_rich = |plan: &Plan| {
        plan.options.servers == 3 && plan.faults() >= 10 && plan.to_string().contains(" steps=")
    };
    (seed..seed + 1_000).map(generate).find(is_rich).expect("such plans are common")
}

/// Returns the hash of all inputs, outputs and random numbers.
fn hash(plan: &Plan, world: World) -> u64 {
    let report = run(plan, world, Look { traced: true, ..Look::default() });
    assert!(report.counts.turns >= TURNS_MIN, "{:?}", report.counts);
    report.hash
}

/// Returns the same from another process: this test binary, which runs the test that answers.
fn hash_elsewhere(world: World) -> u64 {
    let binary = std::env::current_exe().expect("a test has a file");
    let output = Command::new(binary)
        .args(["--exact", "--nocapture", "determinism::the_other_process_answers"])
        .env(ASKED, format!("{world:?}"))
        .output()
        .expect("it can be run again");
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find_map(|line| Some(line.split_once(ANSWER)?.1));
    let number = line.and_then(|line| line.trim().parse().ok());
    number.unwrap_or_else(|| panic!("no hash is in {text}"))
}

/// The seed of the plan that is repeated.
const SEED: u64 = 7;

/// Both worlds, in parallel.
#[test]
fn the_same_plan_gives_the_same_hash_and_another_seed_another() {
    let in_a_world = |world| {
        let first = hash(&plan(SEED), world);
        assert_eq!(hash(&plan(SEED), world), first, "{world:?}, again");
        assert_eq!(hash_elsewhere(world), first, "{world:?}, in another process");
        let mut other = plan(SEED);
        other.options.seed += 1;
        assert_ne!(hash(&other, world), first, "{world:?}, another seed");
    };
    std::thread::scope(|scope| {
        for world in WORLDS {
            scope.spawn(move || in_a_world(world));
        }
    });
}

/// Runs as the other process if the variable is set, and does nothing otherwise.
#[test]
fn the_other_process_answers() {
    let Ok(asked) = std::env::var(ASKED) else { return };
    let world = WORLDS.into_iter().find(|world| format!("{world:?}") == asked);
    let world = world.expect("a world is asked for");
    println!("{ANSWER}{}", hash(&plan(SEED), world));
}

#[test]
fn make_replay_repeats_the_run_of_make_sim() {
    let makefile = include_str!("../../../Makefile");
    let world = makefile.lines().find_map(|line| line.strip_prefix("REPLAY_WORLD = "));
    let output = Command::new(env!("CARGO_BIN_EXE_cronclave-sim"))
        .args(["run", &SEED.to_string(), "--log", "short"])
        .args(world.expect("the Makefile names the world").split(' '))
        .output()
        .expect("the simulator is built");
    let text = String::from_utf8_lossy(&output.stdout);
    let (plan, world) = crate::seeds::run_of(SEED);
    assert!(text.starts_with(&plan.to_string()), "it runs another plan: {text}");
    let result = text.lines().find(|line| line.contains(", hash ")).expect("it prints a result");
    let report = run(&plan, world, Look::default());
    for part in [format!(" {} turns,", report.counts.turns), format!("hash {:016x}", report.hash)] {
        assert!(result.contains(&part), "make sim has {part:?}, and make replay: {result}");
    }
}
