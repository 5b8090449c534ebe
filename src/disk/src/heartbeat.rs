//! Reports to the node that a thread of the storage works, and makes progress: [`Heartbeat`].
//!
//! The node times the work, since a thread that hangs cannot. Every finished file operation is
//! progress, so a long repair needs no code of its own to differ from a dead disk.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cronclave_core::node::repair_io::{RepairEvent, StorageWork};

use super::findings::{Reporter, locked};
use super::fs::{DiskPath, Observing, observe};

/// Time between two reports of progress. Shorter work has none.
const EVERY: Duration = Duration::from_secs(1);

/// The progress of one kind of work. The default reports nothing.
#[derive(Clone, Default)]
pub(crate) struct Heartbeat(Option<Arc<Shared>>);

struct Shared {
    work: StorageWork,
    /// Any path of the machine, for its clock.
    dir: DiskPath,
    report: Reporter,
    /// The beginning of the work, or its last report.
    last: Mutex<Option<Duration>>,
}

/// Work of which the node knows. Its end is reported when this is dropped.
pub(crate) struct Announced(StorageWork, Reporter);

impl Heartbeat {
    pub(crate) fn new(work: StorageWork, dir: &DiskPath, report: Reporter) -> Self {
        Self(Some(Arc::new(Shared { work, dir: dir.clone(), report, last: Mutex::default() })))
    }

    /// Counts the file operations of this thread as progress, until the result is dropped. The
    /// work continues that of the last call, unless [`Heartbeat::rest`] came between them.
    pub(crate) fn resume(&self) -> Option<Observing> {
        let shared = Arc::clone(self.0.as_ref()?);
        locked(&shared.last).get_or_insert_with(|| shared.dir.fs().now());
        Some(observe(move || shared.on_operation()))
    }

    /// Like [`Heartbeat::resume`], for a task that is timed apart from those of other threads.
    pub(crate) fn begin_task(&self) -> Option<Observing> {
        let Shared { work, dir, report, .. } = self.0.as_deref()?;
        Self::new(*work, dir, Arc::clone(report)).resume()
    }

    /// Notes that the thread has no more work for now.
    pub(crate) fn rest(&self) {
        self.0.iter().for_each(|shared| *locked(&shared.last) = None);
    }

    /// Has the node time `work`, which is about to begin.
    pub(crate) fn announce(&self, work: StorageWork) -> Option<Announced> {
        let report = Arc::clone(&self.0.as_ref()?.report);
        report(RepairEvent::Began(work));
        Some(Announced(work, report))
    }
}

impl Shared {
    fn on_operation(&self) {
        let now = self.dir.fs().now();
        let is_due = locked(&self.last).is_some_and(|last| now >= last + EVERY);
        if is_due {
            *locked(&self.last) = Some(now);
            (self.report)(RepairEvent::Progress(self.work));
        }
    }
}

impl fmt::Debug for Heartbeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Heartbeat")
    }
}

impl Drop for Announced {
    fn drop(&mut self) {
        (self.1)(RepairEvent::Ended(self.0));
    }
}
