//! The file system below a data directory, reached through a [`DiskPath`].
//!
//! No other module of this crate calls the operating system. So the simulator and the fuzzer run
//! the same storage code as a server, on a [`MemoryFs`]. One set of tests runs on both.

mod file;
mod interface;
mod memory;
mod path;
#[cfg(target_os = "linux")]
mod system;
#[cfg(test)]
mod tests;

pub use self::file::File;
pub(crate) use self::file::{Stream, at};
pub(crate) use self::interface::Lock;
pub use self::interface::{Mode, Stat};
pub use self::memory::{Faults, Harm, MemoryFs};
pub use self::path::DiskPath;
