//! Reads entries back from the segments of a log that is in use: [`LogReader`].
//!
//! With a reader, an engine keeps only the end of its log in memory. It calls the reader only while
//! it boots. Later reads are effects, which the driver carries out on another thread.

use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::format::{self, Frame, Next};
use super::index::{EntryIndex, Extent, Frames};
use super::{DamageReason, LogDamage, LogWriter, SegmentNumber};
use crate::codec::record::Record;
use crate::id::{LogIndex, Term};

/// The files of a log's segments.
pub trait SegmentFiles: Debug + Send + Sync {
    /// Fills `out` with the bytes of `segment` from the offset `at` on.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read(&self, segment: SegmentNumber, at: u64, out: &mut [u8]) -> io::Result<()>;
}

/// Reads the written entries of a log, also beside the thread that writes it. Clones share one
/// index.
#[derive(Clone, Debug)]
pub struct LogReader {
    files: Arc<dyn SegmentFiles>,
    shared: Arc<Mutex<Shared>>,
}

/// The state of one log that its writer, its readers and the engine share.
#[derive(Debug, Default)]
struct Shared {
    index: EntryIndex,
    /// The first segment, and the end of the written records.
    span: Option<(SegmentNumber, (SegmentNumber, u64))>,
    /// The last segment in which damage was found.
    damaged: Option<SegmentNumber>,
    committed: Option<LogIndex>,
}

impl LogReader {
    /// Returns a reader that knows no entries until [`LogReader::follow`] is called.
    pub fn new(files: Arc<dyn SegmentFiles>) -> Self {
        Self { files, shared: Arc::default() }
    }

    /// Learns the positions of new entries. To be called when all steps of `writer` are done, and
    /// before the write is reported as durable.
    pub fn follow(&self, writer: &LogWriter) {
        let mut shared = self.shared();
        shared.index.follow(&writer.ledger.index);
        shared.span = writer.end().map(|end| (writer.oldest, end));
        shared.damaged.take_if(|damaged| *damaged < writer.oldest);
    }

    /// Returns the first segment, and the segment and the offset at which the written records end.
    #[doc(hidden)]
    pub fn span(&self) -> Option<(SegmentNumber, (SegmentNumber, u64))> {
        self.shared().span
    }

    /// Notes damage in `segment`. Returns false if the log no longer has it: its file is reused.
    #[doc(hidden)]
    pub fn note_damage(&self, segment: SegmentNumber) -> bool {
        let mut shared = self.shared();
        let is_used = shared.span.is_some_and(|(first, _)| first <= segment);
        if is_used {
            shared.damaged = shared.damaged.max(Some(segment));
        }
        is_used
    }

    /// Returns the last damaged segment, and the entry whose purge frees it.
    #[doc(hidden)]
    pub fn damage(&self) -> Option<(SegmentNumber, Option<LogIndex>)> {
        let shared = self.shared();
        shared.damaged.map(|it| (it, shared.index.last_in(it).map(LogIndex)))
    }

    /// Returns the entry up to which those on the disk are known to be the committed ones.
    #[doc(hidden)]
    pub fn committed(&self) -> Option<LogIndex> {
        self.shared().committed
    }

    pub(crate) fn set_committed(&self, index: LogIndex) {
        let mut shared = self.shared();
        shared.committed = shared.committed.max(Some(index));
    }

    /// Returns the index after the last entry; `None` if there are no entries.
    pub(crate) fn end(&self) -> Option<u64> {
        self.shared().index.end()
    }

    /// Returns index, term and body of the entry `from`, and of those that are stored with it and
    /// follow it. Their checksums are right.
    #[doc(hidden)]
    pub fn read(&self, from: u64) -> io::Result<Vec<(LogIndex, Term, Bytes)>> {
        let extent = self.shared().index.find(from).cloned();
        let Extent { entries, frames } =
            extent.ok_or_else(|| io::Error::other(format!("log entry {from} is in no segment")))?;
        let Frames { segment, start, end, mut chain } = frames;
        let mut bytes = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
        self.files
            .read(segment, start, &mut bytes)
            .inspect_err(|_| _ = self.note_damage(segment))?;
        let (bytes, mut at, mut found) = (Bytes::from(bytes), 0, Vec::new());
        while (found.len() as u64) < entries.end - from {
            let Next::Frame { body, chain: new, next } = format::next_frame(&bytes, at, chain)
            else {
                self.note_damage(segment);
                let (offset, reason) = (start + at as u64, DamageReason::Checksum);
                let damage = LogDamage { segment, offset, reason };
                return Err(io::Error::new(ErrorKind::InvalidData, damage));
            };
            (at, chain) = (next, new);
            if let Some(Frame::Record(Record::Entry { index, term, body })) =
                format::decode_body(&body)
                && index.0 >= from
            {
                found.push((index, term, body));
            }
        }
        Ok(found)
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
