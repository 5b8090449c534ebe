//! Exhaustive checks of what `cronclave-consensus` adds to Raft, with the model checker Stateright.
//!
//! The crate consists of tests. `docs/internals/model-checking.md` has their bounds and results.
//!
//! | module | contents |
//! |---|---|
//! | `search` | runs a model to its end, and judges the result |
//! | `memo` | remembers the results of real functions, which take longer than a step of a model |
//! | `voting` | elections with cut logs, learners, older copies and changes of the voters |
//! | `bootstrap` | the founding of a cluster |
//!
//! A model is a folder with a type that implements `stateright::Model`, its small bounds in
//! `tests.rs`, and its large ones in `soak.rs`.
#![cfg(test)]

mod bootstrap;
mod memo;
mod search;
mod voting;
