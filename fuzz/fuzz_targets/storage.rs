//! Faults of the disk of a single server.
#![no_main]

use cronclave_disk::fuzzing::storage;

cronclave_fuzz::target!(storage);
