//! Reads the segments of a running node, beside the thread that writes them: [`OpenSegments`].

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use cronclave_consensus::codec::log::{SegmentFiles, SegmentNumber};

use super::files::{self, SEGMENT};
use super::fs::{DiskPath, File, Mode, waiting_for_descriptors};

/// The segments of a log. Those that the writer holds open are read through its files, which work
/// even if another program has deleted their names.
#[derive(Debug)]
pub(super) struct OpenSegments {
    dir: DiskPath,
    held: Mutex<BTreeMap<SegmentNumber, Weak<File>>>,
}

impl OpenSegments {
    pub(super) fn new(dir: DiskPath) -> Self {
        Self { dir, held: Mutex::default() }
    }

    /// Reads `segment` through `file` for as long as that is open.
    pub(super) fn share(&self, segment: SegmentNumber, file: &Arc<File>) {
        let mut held = self.held();
        held.retain(|_, file| file.strong_count() > 0);
        held.insert(segment, Arc::downgrade(file));
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<SegmentNumber, Weak<File>>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SegmentFiles for OpenSegments {
    fn read(&self, segment: SegmentNumber, at: u64, out: &mut [u8]) -> io::Result<()> {
        let path = files::file_path(&self.dir, segment.0, SEGMENT);
        let held = self.held().get(&segment).and_then(Weak::upgrade);
        let file = held
            .map_or_else(|| waiting_for_descriptors(|| path.open(Mode::Read)).map(Arc::new), Ok);
        file.and_then(|file| file.read_exact_at(out, at))
    }
}
