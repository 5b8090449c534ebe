//! The containers around encoded values: frames, the log and snapshots. Each has a version of its
//! own, and every length in it is bounded.

pub mod frame;
pub mod log;
pub mod memory_disk;
pub mod memory_reader;
pub mod memory_snapshots;
pub mod record;
pub mod snapshot;
#[doc(hidden)]
pub mod startup;
#[doc(hidden)]
pub mod superblock;

pub use cronclave_base::codec::{DecodeError, decode, encode, value};
