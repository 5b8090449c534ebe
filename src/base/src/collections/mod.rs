//! General containers.

pub mod boxed_default;
#[doc(hidden)]
pub mod insertion;
pub mod persistent_map;
pub mod string_map;
