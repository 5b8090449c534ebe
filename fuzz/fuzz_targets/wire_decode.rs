//! What arrives from a peer.
#![no_main]

use cronclave::fuzzing::wire::fuzz_wire_frames;

cronclave_fuzz::target!(fuzz_wire_frames);
