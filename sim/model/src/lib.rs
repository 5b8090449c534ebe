//! Exhaustive checks of what Cronclave adds to Raft, with the model checker Stateright.
//!
//! The crate consists of tests. `docs/internals/model-checking.md` has their bounds and results.
//!
//! | module | contents |
//! |---|---|
//! | `search` | runs a model to its end, and judges the result |
//! | `memo` | remembers the results of real functions, which take longer than a step of a model |
//! | `voting` | elections with cut logs, learners, older copies and changes of the voters |
//! | `bootstrap` | the founding of a cluster |
//! | `leases` | an execution with a lease: its order, the journal, the supervisor, and its retry |
//!
//! A model is a folder with a type that implements `stateright::Model`, its small bounds in
//! `tests.rs`, and its large ones in `soak.rs`.
#![cfg(test)]

mod bootstrap;
mod leases;
mod memo;
mod search;
mod voting;
