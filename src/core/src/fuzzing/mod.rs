//! The code of the fuzz targets, which a test uses to replay their corpora.

pub mod log;
pub mod node_inputs;
pub mod schedule;
pub mod wire;
pub mod zone_rules;
