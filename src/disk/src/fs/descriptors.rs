//! Waits for a file descriptor when the process or the machine has none left: [`with_descriptor`].
//!
//! Runs and connections give theirs back, so the shortage ends by itself. An operation that has
//! failed for it has changed nothing. But its callers would halt, or take a file for missing.

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);

thread_local! {
    static WAITS: Cell<bool> = const { Cell::new(false) };
}

/// Does `work`, whose file operations wait for descriptors. This is for threads whose work the
/// node times, so that a long wait is reported.
pub(crate) fn waiting_for_descriptors<T>(work: impl FnOnce() -> T) -> T {
    let before = WAITS.replace(true);
    let result = work();
    WAITS.set(before);
    result
}

/// Carries out an operation that opens `path`. On a thread that does not wait, a shortage has the
/// kind [`ErrorKind::WouldBlock`], like that of threads.
pub(super) fn with_descriptor<T>(path: &Path, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let is_short =
        |it: &io::Error| matches!(Errno::from_io_error(it), Some(Errno::MFILE | Errno::NFILE));
    let mut has_logged = false;
    loop {
        let error = match open() {
            Err(error) if is_short(&error) => error,
            result => return result,
        };
        if !WAITS.get() {
            return Err(io::Error::new(ErrorKind::WouldBlock, error));
        }
        if !std::mem::replace(&mut has_logged, true) {
            tracing::warn!(
                %error,
                path = %path.display(),
                "waits for a file descriptor: raise the limit of open files, or lower max-runs"
            );
        }
        std::thread::sleep(PAUSE);
    }
}
