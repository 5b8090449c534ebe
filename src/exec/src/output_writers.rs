//! Counts the tasks that write an output to a file or a processor: [`OutputWriter`].
//!
//! They go on after their execution has ended, so a supervisor waits for them before it exits.

use std::sync::atomic::{AtomicUsize, Ordering};

static COUNT: AtomicUsize = AtomicUsize::new(0);

/// Counts as one writer of this process until it is dropped.
#[derive(Debug)]
pub(super) struct OutputWriter(());

impl OutputWriter {
    pub(super) fn new() -> Self {
        COUNT.fetch_add(1, Ordering::Relaxed);
        Self(())
    }

    /// Returns whether an output is still being written.
    pub(super) fn is_any() -> bool {
        COUNT.load(Ordering::Relaxed) > 0
    }
}

impl Drop for OutputWriter {
    fn drop(&mut self) {
        COUNT.fetch_sub(1, Ordering::Relaxed);
    }
}
