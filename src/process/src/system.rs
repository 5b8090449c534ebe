//! What the client commands need of the operating system.
//!
//! Nodes run on Linux only. The other commands can be built for macOS and Windows, so they and the
//! crates below them reach the system through this module alone. Everything else that is specific
//! to a system is left out of such a build: `tests/tidy/systems.rs` has the list.

#[cfg(not(unix))]
mod other;
#[cfg(unix)]
mod unix;

use std::time::Duration;

#[cfg(not(unix))]
pub use self::other::*;
#[cfg(unix)]
pub use self::unix::*;

/// What one process uses.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ProcessUsage {
    /// Its process group.
    pub group: i32,
    /// Its processor time, with that of its children that have ended.
    pub processor: Duration,
    /// Its resident memory in bytes.
    pub memory: u64,
}

/// Returns what each process of the machine uses.
#[cfg(target_os = "linux")]
pub fn all_processes() -> impl Iterator<Item = ProcessUsage> {
    use procfs::WithCurrentSystemInfo;

    let processes = procfs::process::all_processes().into_iter().flatten();
    // A process may end while the list is read.
    processes.filter_map(|process| process.ok()?.stat().ok()).map(|stat| {
        let ticks = stat.utime + stat.stime + u64::try_from(stat.cutime + stat.cstime).unwrap_or(0);
        let processor = Duration::from_millis(ticks * 1_000 / procfs::ticks_per_second());
        ProcessUsage { group: stat.pgrp, processor, memory: stat.rss_bytes().get() }
    })
}

/// Returns nothing: only nodes measure processes.
#[cfg(not(target_os = "linux"))]
pub fn all_processes() -> impl Iterator<Item = ProcessUsage> {
    std::iter::empty()
}
