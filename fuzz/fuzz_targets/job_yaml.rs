//! YAML files of jobs.
#![no_main]

use cronclave::cli::fuzzing::fuzz_job_yaml;

cronclave_fuzz::target!(fuzz_job_yaml);
