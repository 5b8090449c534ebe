//! Any text as a schedule.
#![no_main]

use cronclave::fuzzing::schedule::fuzz_schedule;

cronclave_fuzz::target!(fuzz_schedule);
