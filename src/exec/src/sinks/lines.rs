//! Lines of outputs: [`Lines`] splits an output, and a [`Line`] is sent to another server.

use std::time::Duration;

use cronclave_base::time::Wall;
use cronclave_scheduler::dispatch::launch::LaunchSpec;

/// Longer lines are split.
const LINE_LEN_MAX: usize = 8 << 10;

/// Timeout for an answer of the server.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// A line of an output.
#[derive(Clone, Debug)]
pub(super) struct Line {
    /// When it was written.
    pub(super) at: Wall,
    /// Number of lines before it.
    pub(super) number: u64,
    pub(super) text: String,
}

/// Origin of an output.
#[derive(Debug)]
pub(super) struct About {
    pub(super) spec: LaunchSpec,
    /// Host name of this machine.
    pub(super) host: String,
    pub(super) _writer: crate::output_writers::OutputWriter,
}

impl About {
    /// Returns the execution. A closure that calls this owns the writer too, not only one field.
    pub(super) fn spec(&self) -> &LaunchSpec {
        &self.spec
    }
}

/// Splits an output into lines.
#[derive(Debug, Default)]
pub(super) struct Lines {
    /// The beginning of the next line.
    held: Vec<u8>,
}

impl Lines {
    /// Passes each line that `bytes` complete to `each`.
    pub(super) fn push(&mut self, bytes: &[u8], mut each: impl FnMut(&[u8])) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.held.extend_from_slice(part);
            if part.ends_with(b"\n") || self.held.len() >= LINE_LEN_MAX {
                each(self.held.trim_ascii_end());
                self.held.clear();
            }
        }
    }

    /// Passes on the last line, if it has no line end.
    pub(super) fn end(&mut self, mut each: impl FnMut(&[u8])) {
        if !self.held.is_empty() {
            each(&self.held);
            self.held.clear();
        }
    }
}
