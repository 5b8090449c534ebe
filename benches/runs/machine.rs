//! How fast the machine alone starts and ends processes.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::jobs::PROGRAM;

/// Returns how many processes of the jobs' program one loop on each core starts in a second.
pub(crate) fn processes_per_second(length: Duration) -> f64 {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let (count, start) = (AtomicU32::new(0), Instant::now());
    thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                // The variables of cargo would send the loader through its directories.
                let mut command = Command::new(PROGRAM);
                command.env_clear();
                while start.elapsed() < length {
                    let status = command.status().expect("the system has the program");
                    assert!(status.success(), "{PROGRAM} fails: {status}");
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    });
    f64::from(count.into_inner()) / start.elapsed().as_secs_f64()
}
