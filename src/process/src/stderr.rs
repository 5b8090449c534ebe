//! Writes log lines to standard error without blocking the caller.
//!
//! The reader of a log may hang: a log driver that is stuck, a pager that was stopped. Then a write
//! to standard error does not return. So lines go into a buffer, and a thread writes them. Lines
//! that do not fit into the buffer are dropped, and the log reports their number as soon as it is
//! read again.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// Size of the buffer in bytes. A stuck reader costs at most twice as much memory.
const WAITING_LEN_MAX: usize = 1 << 20;

/// How long a process that has to end at once waits for its last lines to be written.
pub const LAST_LINES_MAX: Duration = Duration::from_millis(100);

static LINES: OnceLock<Lines> = OnceLock::new();

fn lines() -> &'static Lines {
    LINES.get_or_init(|| Lines::start(stderr()))
}

/// Writes all lines to `out` instead of standard error. Has no effect after the first line.
pub fn divert(out: Box<dyn Write + Send>) {
    LINES.get_or_init(|| Lines::start(out));
}

/// Standard error, written by its own thread. Each write is one whole line or several.
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        lines().push(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Waits until all lines are written, but no longer than `limit`. Called before the process ends.
pub fn flush(limit: Duration) {
    lines().flush(limit);
}

/// Returns standard error without the lock of the standard library, which a write that does not
/// return would hold for ever.
fn stderr() -> Box<dyn Write + Send> {
    match crate::system::stderr_file() {
        Some(file) => Box::new(file),
        None => Box::new(io::stderr()),
    }
}

/// Buffer of lines, and the thread that writes them.
#[derive(Debug)]
struct Lines(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// Notifies that there is something to write.
    has_more: Condvar,
    /// Notifies that everything is written.
    is_idle: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: Vec<u8>,
    is_writing: bool,
    /// Number of writes that were dropped since the last report.
    dropped: u64,
}

impl Lines {
    /// Starts a thread that writes the lines to `out`. If no thread can be started, lines are
    /// dropped.
    fn start(mut out: Box<dyn Write + Send>) -> Self {
        let shared = Arc::new(Shared::default());
        let theirs = Arc::clone(&shared);
        let work = move || {
            loop {
                let text = theirs.take();
                // If nobody can read the log any more, the text is lost.
                let _ = out.write_all(&text);
                let dropped = theirs.settle();
                if dropped > 0 {
                    tracing::warn!(
                        dropped,
                        "log lines were dropped, because standard error was not read"
                    );
                }
            }
        };
        // The thread lives as long as the process.
        let _ = std::thread::Builder::new().name("cronclave-log".into()).spawn(work);
        Self(shared)
    }

    fn push(&self, text: &[u8]) {
        let mut state = self.0.lock();
        if state.waiting.len() + text.len() > WAITING_LEN_MAX {
            state.dropped += 1;
            return;
        }
        state.waiting.extend_from_slice(text);
        self.0.has_more.notify_one();
    }

    fn flush(&self, limit: Duration) {
        let is_busy = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        let waited = self.0.is_idle.wait_timeout_while(self.0.lock(), limit, is_busy);
        drop(waited);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for text and takes all of it.
    fn take(&self) -> Vec<u8> {
        let is_empty = |state: &mut State| state.waiting.is_empty();
        let state = self.has_more.wait_while(self.lock(), is_empty);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        state.is_writing = true;
        std::mem::take(&mut state.waiting)
    }

    /// Notes that the taken text is written. Returns the number of writes dropped since the last
    /// call.
    fn settle(&self) -> u64 {
        let mut state = self.lock();
        state.is_writing = false;
        if state.waiting.is_empty() {
            self.is_idle.notify_all();
        }
        std::mem::take(&mut state.dropped)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    /// A writer that blocks until the test lets it continue.
    struct Stuck {
        go: Receiver<()>,
        written: Sender<Vec<u8>>,
    }

    impl Write for Stuck {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            self.go.recv().map_err(io::Error::other)?;
            self.written.send(text.to_vec()).map_err(io::Error::other)?;
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn nobody_waits_for_a_reader_that_stands_still_and_dropped_lines_are_counted() {
        let (go, gone) = channel();
        let (written, read) = channel();
        let lines = Lines::start(Box::new(Stuck { go: gone, written }));
        lines.push(b"first\n");
        while !lines.0.lock().is_writing {
            std::thread::yield_now();
        }
        let line = vec![b'x'; 1 << 10];
        for _ in 0..1_500 {
            lines.push(&line);
        }
        assert_eq!(lines.0.lock().dropped, 1_500 - 1_024);
        lines.flush(Duration::from_millis(1));
        assert_eq!(lines.0.lock().waiting.len(), WAITING_LEN_MAX);
        go.send(()).unwrap();
        go.send(()).unwrap();
        assert_eq!(read.recv().unwrap(), b"first\n");
        assert_eq!(read.recv().unwrap().len(), WAITING_LEN_MAX);
        lines.flush(Duration::from_secs(60));
        let state = lines.0.lock();
        assert_eq!((state.dropped, state.waiting.len()), (0, 0));
    }
}
