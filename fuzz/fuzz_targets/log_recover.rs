//! What lies on a disk.
#![no_main]

use cronclave::fuzzing::log::fuzz_log_recover;

cronclave_fuzz::target!(fuzz_log_recover);
