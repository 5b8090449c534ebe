//! What arrives before anybody has proved who they are.
#![no_main]

use cronclave::shell::trust::fuzz_stranger;

cronclave_fuzz::target!(fuzz_stranger);
