//! A [`LogReader`] for a [`MemoryDisk`]: [`MemoryReader`].

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError};

use super::log::{LogReader, SegmentFiles, SegmentNumber};
use super::memory_disk::MemoryDisk;

/// What one process can read of a simulated log: its completed writes, and nothing else.
#[derive(Debug)]
pub struct MemoryReader {
    segments: Arc<Segments>,
    reader: LogReader,
}

#[derive(Debug, Default)]
struct Segments(Mutex<BTreeMap<SegmentNumber, Vec<u8>>>);

impl MemoryReader {
    /// Opens a log that was recovered and repaired.
    pub fn open(disk: &MemoryDisk) -> Self {
        let segments = Arc::new(Segments::default());
        let new = Self { reader: LogReader::new(segments.clone()), segments };
        new.follow(disk);
        new
    }

    /// Returns the reader for an engine.
    pub fn reader(&self) -> LogReader {
        self.reader.clone()
    }

    /// Makes the new writes readable. No steps may be queued.
    pub fn follow(&self, disk: &MemoryDisk) {
        let Some((last, end)) = disk.end() else { return };
        let mut segments = self.segments.0.lock().unwrap_or_else(PoisonError::into_inner);
        while segments.first_key_value().is_some_and(|(first, _)| disk.file(*first).is_none()) {
            segments.pop_first();
        }
        let from = segments.last_key_value().map(|(number, _)| *number);
        let from = from.or_else(|| Some(disk.segments().next()?.0)).unwrap_or(last);
        for number in (from.0..=last.0).map(SegmentNumber) {
            let (file, copy) =
                (disk.file(number).unwrap_or_default(), segments.entry(number).or_default());
            let len = if number == last { end as usize } else { file.len() };
            copy.extend_from_slice(file.get(copy.len()..len).unwrap_or_default());
        }
        self.reader.follow(disk.writer());
    }
}

impl SegmentFiles for Segments {
    fn read(&self, segment: SegmentNumber, at: u64, out: &mut [u8]) -> io::Result<()> {
        let segments = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = segments.get(&segment).and_then(|it| it.get(at as usize..)?.get(..out.len()));
        out.copy_from_slice(bytes.ok_or(ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}
