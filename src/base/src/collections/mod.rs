//! General containers.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod boxed_default;
pub mod persistent_map;
pub mod string_map;
