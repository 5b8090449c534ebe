//! Simulates clusters of Cronclave nodes, and checks them.
//!
//! The nodes are the production [`Node`](cronclave_core::node::Node) in the production loop
//! ([`cronclave_core::driver`]). Everything around them is simulated: machines, disks, clocks,
//! processes, network and clients. This simulated cluster is one state machine, which either a
//! plain event heap or madsim moves. A run is a pure function of its plan.
//!
//! | module | contents |
//! |---|---|
//! | [`plan`] | a run as data: options, faults with their times, expectations |
//! | [`mod@run`] | runs a plan and returns the result |
//! | `cluster` | the simulated cluster |
//! | `heap`, `madsim_world` | the two worlds that move it |
//! | `random` | independent streams of random numbers |
//! | `trace` | a hash of all inputs and outputs of a run |
//! | `mailbox` | a queue between two tasks of madsim |
//! | `both` | runs a plan in both worlds, which have to agree |
//! | [`check`] | the checkers, and the reference model of jobs and runs |
//! | [`recording`] | shows a recorded run of real processes to the checkers |
//! | [`rehearsal`] | simulates the jobs and nodes of a backup |
//! | `campaign` | the totals of many runs, and whether they prove anything |
//! | `shrink` | makes a failing plan smaller |
//! | [`story`] | the log of a run, as text and as a page |
//! | [`lab`] | a run that a page in a browser moves, shows and adds faults to |
//! | `words` | commands, jobs and values in words |
//! | `lattice` | every set of crashed servers, partition and lost disk of small clusters |
//! | [`mutant`], [`mutants`] | planted faults, which the checkers have to find |
//!
//! `cargo test --features sim` runs the tests. Without the feature, only the modules that do not
//! need madsim are built.

#[cfg(all(feature = "sim", not(madsim)))]
compile_error!(
    "the feature sim needs `--cfg madsim`: .cargo/config.toml sets it, and a RUSTFLAGS in the \
     environment replaces what that file says; unset it, or add `--cfg madsim` to it"
);

#[cfg(all(feature = "sim", madsim))]
pub mod both;
#[cfg(all(feature = "sim", madsim))]
pub mod campaign;
pub mod check;
mod cluster;
mod heap;
pub mod lab;
#[cfg(all(feature = "sim", madsim))]
pub mod lattice;
pub mod mutant;
pub mod mutants;
pub mod plan;
mod random;
pub mod recording;
pub mod rehearsal;
pub mod run;
#[cfg(all(feature = "sim", madsim))]
pub mod shrink;
pub mod story;
mod trace;
mod words;

#[cfg(all(feature = "sim", madsim))]
mod madsim_world;
#[cfg(all(feature = "sim", madsim))]
mod mailbox;
