//! Definitions of jobs and executors, and the records of their runs.
//!
//! This crate is internal. Programs use its released items through the crate `cronclave`.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod backup;
pub mod executors;
pub mod history;
pub mod model;

use cronclave_base::{codec, collections, time};
use cronclave_schedule::{self as schedule, id, values};
