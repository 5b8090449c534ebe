//! Texts for values of settings: the error for an unknown value, and the mask for a secret one.

pub use cronclave_base::UnknownValue;

/// Text that is shown instead of a secret.
pub const MASK: &str = "********";
