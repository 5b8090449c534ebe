//! The fuzz target `cluster`, whose input chooses the settings and the steps of a cluster.
//!
//! Each step is a fault or a request, and says how far the cluster runs afterwards: not at all,
//! some rounds, some time, or up to an event.
//!
//! `fuzz/fuzz_targets/cluster.rs` runs it, and `tests/corpus.rs` replays its corpus.

use std::fmt::Arguments;

use super::cluster::Cluster;
use super::fixtures::{Chance, Texts};
pub use super::setup::SETUP_LEN;
use super::setup::Setup;
pub use super::steps::STEP_LEN;
use super::trace::Trace;

/// Runs one input, and panics at a violation. `trace` gets a line for each step and each effect.
// This function is generic on purpose. Otherwise the library would compile a whole engine for it,
// also for programs that do not call it.
pub fn fuzz_cluster(input: &[u8], trace: impl FnMut(Arguments<'_>) + 'static) {
    let Some((setup, steps)) = input.split_first_chunk() else { return };
    let trace = Trace::Effects(Box::new(trace));
    Cluster::new(Setup::read(*setup), Texts::default(), trace).run_steps(steps.as_chunks().0);
}

/// Changes an input by whole steps. Inserting single bytes would turn all later steps into others.
pub fn mutate(input: &mut Vec<u8>, seed: u64) {
    let mut chance = Chance(seed);
    let mut below = |bound: usize| chance.below(bound as u64) as usize;
    let is_new = input.len() < SETUP_LEN + STEP_LEN || below(4) == 0;
    if is_new {
        *input = (0..SETUP_LEN).map(|_| below(256) as u8).collect();
    }
    let at = SETUP_LEN + STEP_LEN * below((input.len() - SETUP_LEN) / STEP_LEN + 1);
    let (removed, added) = match below(5) {
        _ if is_new => (0, 6 + below(24)),
        0 => (1 + below(4), below(2)),
        1 => (input.len(), 1 + below(16)),
        2 => {
            let at = below(input.len());
            input[at] = below(256) as u8;
            (0, 0)
        }
        _ => (0, 1 + below(6)),
    };
    // Few kinds of steps meet each other more often than all kinds would (swarm testing).
    // The kind 0, which heals, is always among them.
    let kinds: Vec<usize> = (0..2 + below(10)).map(|_| below(256)).chain([0]).collect();
    let step = |_| [kinds[below(kinds.len())], below(256), below(256), below(256)];
    let end = input.len().min(at + removed * STEP_LEN);
    input.splice(at..end, (0..added).flat_map(step).map(|byte| byte as u8));
}
