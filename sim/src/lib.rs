//! The tools around the simulated cluster of [`cronclave_sim_engine`], and its tests.
//!
//! | module | contents |
//! |---|---|
//! | `stored` | reads and replays the plans in `sim/scenarios` and `sim/corpus` |
//! | `campaign` | the totals of many runs, and whether they prove anything |
//! | `search` | the cells that the aims of a hunt have filled |
//! | [`branches`] | which branches of the core a hunt has reached |
//! | `sweep` | a fault at every disk operation and packet of short runs |
//! | `shrink` | makes a failing plan smaller |
//! | `lattice` | every set of crashed servers, partition and lost disk of small clusters |
//! | [`planted`] | plants each known fault, which a checker has to find |
//! | `mutants` | makes small changes in the core by itself, which a test has to find |
//! | [`recording`] | shows a recorded run of real processes to the checkers |
//!
//! `cargo test --features sim` runs the tests. Without the feature, only the modules that do not
//! need madsim are built.

pub mod branches;
#[cfg(feature = "sim")]
pub mod campaign;
#[cfg(feature = "sim")]
pub mod lattice;
#[cfg(feature = "auto")]
pub mod mutants;
mod parallel;
pub mod planted;
pub mod recording;
#[cfg(feature = "sim")]
pub mod search;
#[cfg(feature = "sim")]
pub mod shrink;
#[cfg(feature = "sim")]
pub mod stored;
#[cfg(feature = "sim")]
pub mod sweep;
