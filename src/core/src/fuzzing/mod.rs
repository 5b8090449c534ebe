//! The code of the fuzz targets, which a test uses to replay their corpora.

pub mod log;
pub mod node_inputs;
pub mod wire;

pub use cronclave_schedule::fuzzing::{schedule, zone_rules};
