//! Messages, timers, syncs, crashes and changes of voters for one to seven engines of Raft.
#![no_main]

use std::env;

use cronclave_consensus::simulator::fuzzing;

fn run(input: &[u8]) {
    #[cfg(feature = "planted")]
    let _planted = {
        use cronclave_base::planted::{Fault, plant};
        let name = env::var("CRONCLAVE_FAULT").unwrap_or_default();
        plant(Fault::ALL.iter().copied().find(|fault| fault.name() == name))
    };
    match env::var_os("FUZZ_TRACE") {
        Some(_) => fuzzing::fuzz_cluster(input, |line| println!("{line}")),
        None => fuzzing::fuzz_cluster(input, |_| ()),
    }
}

cronclave_fuzz::target!(run);

libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let mut input = data[..size].to_vec();
    fuzzing::mutate(&mut input, seed.into());
    input.truncate(max_size);
    data[..input.len()].copy_from_slice(&input);
    input.len()
});
