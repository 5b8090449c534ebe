//! The scheduler: the replicated state, and the rules for when and where a job runs.
//!
//! This crate is internal. Programs use its released items through the crate `cronclave`.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

/// Returns a struct with other values in some fields, also if it is `#[non_exhaustive]`.
#[cfg(test)]
macro_rules! changed {
    ($value:expr, $($field:ident = $new:expr),+) => {{
        let mut value = $value;
        $(value.$field = $new;)+
        value
    }};
}

pub mod dispatch;
pub mod planning;
pub mod state;
#[cfg(any(test, feature = "test-driver"))]
pub mod test_driver;
pub mod verdict;
pub mod view;

use cronclave_base::{codec, collections, planted, time};
use cronclave_jobs::{executors, history, model};
use cronclave_schedule::{self as schedule, id, values};

pub use self::state::admission;
