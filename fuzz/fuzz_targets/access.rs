//! Changes of tokens and roles, and callers who use them.
#![no_main]

use cronclave::shell::http_auth::fuzz_access;

cronclave_fuzz::target!(fuzz_access);
