//! The store of the execution history and the audit log.
//!
//! This crate is internal. Programs use its released items through the crate `cronclave`.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod memory_backend;
pub mod store;

use cronclave_base::{codec, planted, time};
use cronclave_jobs::{history, model};
use cronclave_schedule::id;
