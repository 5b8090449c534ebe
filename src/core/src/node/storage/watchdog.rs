//! Notices a disk that does not respond: [`Watchdog`].

use super::queue::WriteQueue;
use crate::node::ailment::HEALTHY_WITHIN;
use crate::time::Mono;

/// Times the writes of the log. All other work is [timed](super::outstanding) more patiently.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    /// The last write, and when it began.
    last: Option<(u64, Mono)>,
    is_writing: bool,
    is_stalled: bool,
}

impl Watchdog {
    /// Returns whether the log has been idle for so long that a hanging disk would go unnoticed.
    pub(super) fn is_probe_due(&self, now: Mono) -> bool {
        !self.is_writing && self.last.is_some_and(|(_, began)| now >= began + HEALTHY_WITHIN)
    }

    /// Looks at the queue at the end of a turn. Returns whether the disk is stalled: from when a
    /// write is overdue until one ends in time or none is left. Waiting for space does not count.
    pub(super) fn watch(&mut self, now: Mono, queue: &WriteQueue, is_full: bool) -> bool {
        let (write, is_writing) = queue.progress();
        let is_writing = is_writing && !is_full;
        let (known, began) = *self.last.get_or_insert((write, now));
        let is_overdue = self.is_writing && now >= began + HEALTHY_WITHIN;
        self.is_stalled = is_writing && (is_overdue || (self.is_stalled && write == known));
        if write != known || (is_writing && !self.is_writing) {
            self.last = Some((write, now));
        }
        self.is_writing = is_writing;
        self.is_stalled
    }

    /// Returns when the present write becomes overdue.
    pub(super) fn poll_timeout(&self) -> Option<Mono> {
        let (_, began) = self.last?;
        (self.is_writing && !self.is_stalled).then_some(began + HEALTHY_WITHIN)
    }
}
