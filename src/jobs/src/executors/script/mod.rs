//! Reads shell scripts, to insert values into them safely.
//!
//! `parser` turns a script into the tree of `syntax`. `flow` follows values through that tree with
//! a `graph`, to the programs that would run them as code. `programs` lists these.

pub(super) mod failures;
pub(super) mod flow;
mod graph;
pub(super) mod parser;
pub(super) mod programs;
pub(super) mod syntax;
