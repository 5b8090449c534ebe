//! Crontabs, CronJobs and the other files that `cronclave import` reads.
#![no_main]

use cronclave::cli::fuzzing::fuzz_imports;

cronclave_fuzz::target!(fuzz_imports);
