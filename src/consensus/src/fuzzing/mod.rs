//! Parts of tests that use only the public items of the crate.

pub(crate) mod fixtures;
pub(crate) mod forge;
