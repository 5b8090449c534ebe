//! Templates of notifications.
#![no_main]

use cronclave::shell::notify::fuzz_template;

cronclave_fuzz::target!(fuzz_template);
