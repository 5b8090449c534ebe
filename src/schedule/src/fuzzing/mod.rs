//! Code that tests, simulations and fuzz targets share.

pub mod schedule;
pub mod zone_rules;
