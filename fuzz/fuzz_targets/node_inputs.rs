//! Anything at all as inputs of one node.
#![no_main]

use cronclave::fuzzing::node_inputs::fuzz_node_inputs;

cronclave_fuzz::target!(fuzz_node_inputs);
