//! General containers.

pub mod boxed_default;
pub mod persistent_map;
pub mod string_map;
