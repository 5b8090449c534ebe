//! Schedules, time zones, and values as people write them.
//!
//! This crate is internal. Programs use its released items through the crate `cronclave`.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

#[doc(hidden)]
pub mod fuzzing;
pub mod id;
pub mod schedule;
pub mod values;

use cronclave_base::time;
