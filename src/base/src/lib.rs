//! Clocks, ids, containers and the encoding of values.
//!
//! This crate is internal. Programs use its released items through the crate `cronclave`.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod codec;
pub mod collections;
pub mod id;
#[doc(hidden)]
pub mod planted;
pub mod time;

/// Gives a `#[non_exhaustive]` struct a function `new`, with which our other crates create it.
#[doc(hidden)]
#[macro_export]
macro_rules! constructor {
    ($name:ident { $($field:ident: $type:ty),+ }) => {
        impl $name {
            #[doc(hidden)]
            pub fn new($($field: $type),+) -> Self {
                Self { $($field),+ }
            }
        }
    };
}

/// Error for a text that is none of the values that a setting takes. It displays the valid ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("one of {0}")]
pub struct UnknownValue(pub &'static str);
