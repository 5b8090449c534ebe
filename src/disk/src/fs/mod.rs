//! The file system below a data directory, reached through a [`DiskPath`].
//!
//! No other module of this crate calls the operating system. So the simulator and the fuzzer run
//! the same storage code as a server, on a [`MemoryFs`]. One set of tests runs on both.

#[cfg(target_os = "linux")]
mod descriptors;
mod file;
mod interface;
mod memory;
mod observer;
mod path;
#[cfg(target_os = "linux")]
mod system;
#[cfg(test)]
mod tests;

#[cfg(target_os = "linux")]
pub(crate) use self::descriptors::waiting_for_descriptors;
pub use self::file::File;
pub(crate) use self::file::{Stream, at};
pub(crate) use self::interface::Lock;
pub use self::interface::{Mode, Stat};
pub use self::memory::{Faults, Harm, Incidents, MemoryFs};
pub(crate) use self::observer::{Observing, observe};
pub use self::path::DiskPath;

/// Does `work`. A simulated file system has no limit of descriptors.
#[cfg(not(target_os = "linux"))]
pub(crate) fn waiting_for_descriptors<T>(work: impl FnOnce() -> T) -> T {
    work()
}
