//! Simulates a cluster of Cronclave nodes, and checks it.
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
//! | [`live_run`] | a run that advances piece by piece and accepts new steps, for the lab |
//! | [`rehearsed`] | a cluster whose caller runs the processes, for rehearsals |
//! | [`fleet_cost`] | measures what many agents cost their leader |
//! | `cluster` | the simulated cluster |
//! | `clock` | the true time, and the clocks of a machine |
//! | `heap`, `madsim_world` | the two worlds that move it; madsim needs the feature `sim` |
//! | [`random`] | independent streams of random numbers |
//! | `requests` | the requests that a plan spells out |
//! | `trace` | a hash of all outputs and states of a run |
//! | `mailbox` | a queue between two tasks of madsim |
//! | [`check`] | the checkers, and the reference model of jobs and runs |
//! | [`planted`] | the known faults that a plan can plant |
//! | [`story`] | the log of a run, as text and as a page |
//! | `words` | commands, jobs and values in words |
//!
//! Tests spend their time here and in the core, so they optimise these two crates. Code that does
//! not run for each simulated event belongs to `cronclave-sim`.

#[cfg(all(feature = "sim", not(madsim)))]
compile_error!(
    "the feature sim needs `--cfg madsim`: .cargo/config.toml sets it, and a RUSTFLAGS in the \
     environment replaces what that file says; unset it, or add `--cfg madsim` to it"
);

pub mod check;
mod clock;
mod cluster;
mod heap;
pub mod live_run;
#[cfg(all(feature = "sim", madsim))]
mod madsim_world;
#[cfg(all(feature = "sim", madsim))]
mod mailbox;
pub mod plan;
pub mod planted;
pub mod random;
mod requests;
pub mod run;
pub mod story;
mod trace;
mod words;

pub use self::cluster::{fleet_cost, rehearsed};
