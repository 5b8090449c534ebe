//! The exchange by which a new node gets its certificate.
#![no_main]

use cronclave::shell::trust::fuzz_join;

cronclave_fuzz::target!(fuzz_join);
