//! Reads and writes snapshot files: [`SnapshotFiles`].
//!
//! A snapshot gets its name only when it is complete and synced. Until then it is a temporary file,
//! which the next start removes. There is one for each snapshot that is being built, and one for
//! the snapshot that is being received.
//!
//! A file that is being read stays open, so it can be read to its end even after a newer one has
//! replaced it and its name is gone. The system frees it when it is closed.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, ErrorKind, Read, Take, Write};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use cronclave_core::codec::record::Snapshot;
use cronclave_core::codec::snapshot::{
    BLOCK_PREFIX_LEN, Decoder, Encoder, HEADER_LEN, Header, Origin, SnapshotDamage, SnapshotFile,
    block_len,
};
use cronclave_core::consensus::SnapshotSource;
use cronclave_core::id::{ClusterId, LogIndex};
use cronclave_core::node::repair_io::StorageWork;

use super::files::{TEMPORARY, create_file, file_path, is_damage, list, remove_if_there};
use super::findings::{Findings, Reporter, locked};
use super::fs::{DiskPath, File, Lock, Mode, Stream};
use super::heartbeat::Heartbeat;

/// Extension of snapshots.
pub(super) const SNAPSHOT: &str = "snap";

/// Number of bytes that are read at once.
const PIECE_LEN: usize = 256 << 10;

/// Size of the write buffer.
const BUFFER_LEN: usize = 1 << 20;

/// A file is synced after this many bytes, since the syncs of the log wait for those of a snapshot.
const UNSYNCED_LEN_MAX: u64 = 1 << 20;

/// Receives blocks of history, in order.
pub type PutBlock<'a> = &'a mut dyn FnMut(Bytes) -> io::Result<()>;

/// Passes on all blocks of history, and returns the last entry whose changes they contain.
type Export<'a> = &'a mut dyn FnMut(PutBlock<'_>) -> io::Result<Option<LogIndex>>;

/// The snapshot files of a node. See the [module](self).
#[derive(Debug)]
pub struct SnapshotFiles {
    place: Place,
    open: BTreeMap<SnapshotFile, File>,
    incoming: Option<Incoming>,
}

/// Directory of the snapshots, and the origin that is written into them.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) dir: DiskPath,
    pub(super) origin: Origin,
    pub(super) findings: Arc<Findings>,
    pub(super) heartbeat: Heartbeat,
    /// Held as long as something may be written.
    _lock: Lock,
}

/// The snapshot that is being received.
#[derive(Debug)]
struct Incoming {
    file: SnapshotFile,
    out: Paced,
}

/// A file that is synced while it is written.
#[derive(Debug)]
struct Paced {
    handle: File,
    len: u64,
}

impl Write for Paced {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.handle.write_all_at(bytes, self.len)?;
        let before = self.len;
        self.len += bytes.len() as u64;
        if before / UNSYNCED_LEN_MAX < self.len / UNSYNCED_LEN_MAX {
            self.handle.sync_data()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether the state of a snapshot is kept in memory when its file is checked.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keep {
    State,
    NoState,
}

impl SnapshotFiles {
    /// Returns the snapshot files in `dir`, with the `origin` that is written into new ones. `lock`
    /// is held as long as something may be written.
    pub(super) fn new(dir: DiskPath, origin: Origin, findings: Arc<Findings>, lock: Lock) -> Self {
        Self::at(Place { dir, origin, findings, heartbeat: Heartbeat::default(), _lock: lock })
    }

    pub(super) fn at(place: Place) -> Self {
        Self { place, open: BTreeMap::new(), incoming: None }
    }

    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// Returns these files, whose long tasks report their progress to `report`.
    #[doc(hidden)]
    pub fn reporting_to(mut self, report: Reporter) -> Self {
        self.place.heartbeat = Heartbeat::new(StorageWork::Snapshots, &self.place.dir, report);
        self
    }

    /// Notes whether the history of an installed snapshot waits for room.
    #[doc(hidden)]
    pub fn note_room(&self, is_short: bool) {
        self.place.findings.get().lacks_room = is_short;
    }

    /// Sets the cluster of the node.
    #[doc(hidden)]
    pub fn set_cluster(&mut self, cluster: ClusterId) {
        self.place.origin.cluster = cluster;
    }

    /// Reads a part of a file, which is shorter at the end of the file. The file stays open until
    /// it is closed.
    pub(super) fn read(
        &mut self,
        file: SnapshotFile,
        offset: u64,
        len: usize,
    ) -> io::Result<Bytes> {
        if !self.open.contains_key(&file) {
            let (handle, header) = open(&self.place.path(file))?;
            if header.file() != file {
                return Err(self.place.error(file, "the file contains another snapshot"));
            }
            self.open.insert(file, handle);
        }
        let handle = self.open.get(&file).expect("it was opened");
        let left = usize::try_from(file.len.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut data = BytesMut::zeroed(len.min(left));
        handle.read_exact_at(&mut data, offset)?;
        Ok(data.freeze())
    }

    /// Closes `file` after its last read.
    pub(super) fn close(&mut self, file: SnapshotFile) {
        self.open.remove(&file);
    }

    /// Writes a part of a snapshot that is being received. Offset 0 starts a new
    /// one and drops the previous one. After an error, the received parts are dropped, and later
    /// parts are rejected with [`ErrorKind::InvalidInput`].
    pub(super) fn receive(
        &mut self,
        file: SnapshotFile,
        offset: u64,
        data: &[u8],
    ) -> io::Result<()> {
        let path = self.place.incoming();
        if offset == 0 {
            let handle = create_file(&path)?;
            self.incoming = Some(Incoming { file, out: Paced { handle, len: 0 } });
        }
        let incoming = self.incoming.as_mut().filter(|known| known.file == file);
        let Some(incoming) = incoming.filter(|known| known.out.len == offset) else {
            let reason = format!("the part before byte {offset} is missing");
            return Err(path.error(io::Error::new(ErrorKind::InvalidInput, reason)));
        };
        let written = incoming.out.write_all(data);
        if written.is_err() {
            self.discard(file)?;
        }
        written
    }

    /// Reads the received snapshot, and checks that it is complete and is `file`. Returns the
    /// description of what it covers, and a reader of its state.
    ///
    /// # Errors
    /// If it is damaged, is another snapshot, or cannot be read.
    pub(super) fn verify(&self, file: SnapshotFile) -> Result<(Bytes, impl Read), String> {
        let path = self.place.incoming();
        let incoming = self.incoming.as_ref().filter(|known| known.file == file);
        incoming.ok_or_else(|| "it was not received".to_owned())?;
        match read(&path, Keep::NoState).map_err(|error| error.to_string())? {
            Ok(snapshot) if snapshot.file == file => {
                Ok((snapshot.meta, state(&path).map_err(|error| error.to_string())?))
            }
            Ok(_) => Err("it is not the announced snapshot".to_owned()),
            Err(damage) => Err(damage.to_string()),
        }
    }

    /// Syncs the received snapshot and its name, and then removes older ones.
    pub(super) fn install(&mut self, file: SnapshotFile) -> io::Result<()> {
        let path = self.place.incoming();
        let incoming = self.incoming.take_if(|known| known.file == file);
        let missing = || io::Error::other("the snapshot to install was not received");
        let incoming = incoming.ok_or_else(|| path.error(missing()))?;
        assert_eq!(incoming.out.len, file.len, "only a complete snapshot replaces the old one");
        incoming.out.handle.sync_all()?;
        self.place.name(&path, file)
    }

    /// Drops the received parts of `file`. Does nothing if it is already installed.
    pub(super) fn discard(&mut self, file: SnapshotFile) -> io::Result<()> {
        match self.incoming.take_if(|known| known.file == file) {
            Some(_) => remove_if_there(&self.place.incoming()),
            None => Ok(()),
        }
    }
}

impl Place {
    /// Writes and syncs a snapshot, with the history from `export`. Then removes older ones. `task`
    /// distinguishes snapshots that are being built at the same time. An error of `go_on` ends it.
    pub(super) fn build(
        &self,
        task: u64,
        source: &SnapshotSource,
        export: Export<'_>,
        go_on: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        let path = self.dir.join(format!("build-{task}.{TEMPORARY}"));
        let built = self.write(&path, source, export, go_on);
        match built {
            Ok(file) => self.name(&path, file).map(|()| file),
            Err(error) => {
                remove_if_there(&path)?;
                Err(error)
            }
        }
    }

    fn write(
        &self,
        path: &DiskPath,
        source: &SnapshotSource,
        export: Export<'_>,
        go_on: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        let mut encoder = Encoder::new(source.index, &source.meta, &[]);
        let mut out =
            BufWriter::with_capacity(BUFFER_LEN, Paced { handle: create_file(path)?, len: 0 });
        // The header is known only after everything else is written.
        for part in [&[0; HEADER_LEN][..], &source.meta] {
            out.write_all(part)?;
        }
        source.write(&mut |piece| {
            go_on()?;
            encoder.state(piece);
            out.write_all(piece)
        })?;
        let history_upto = export(&mut |block| {
            go_on()?;
            let prefix = encoder.block(&block);
            out.write_all(&prefix).and_then(|()| out.write_all(&block))
        })?;
        let header = encoder.finish(self.origin, history_upto);
        let handle = out.into_inner()?.handle;
        handle.write_all_at(&header.encode(), 0)?;
        handle.sync_all()?;
        Ok(header.file())
    }

    /// Gives the synced file `path` the name of `file`, and removes older snapshots.
    fn name(&self, path: &DiskPath, file: SnapshotFile) -> io::Result<()> {
        let _naming = locked(&self.findings.naming);
        let named = self.path(file);
        path.rename(&named)?;
        self.dir.sync_dir()?;
        let files = list(&self.dir, SNAPSHOT)?;
        // Another snapshot may have been installed while this one was built.
        let newest = {
            let mut known = self.findings.get();
            if known.snapshot.is_none_or(|it| it.index <= file.index) {
                (known.snapshot, known.is_snapshot_damaged) = (Some(file), false);
                known.snapshots_named += 1;
            }
            known.snapshot.map(|it| it.index.0)
        };
        for (index, path) in files {
            if Some(index) != newest {
                remove_if_there(&path)?;
            }
        }
        Ok(())
    }

    /// Returns the blocks of history in `file`, which was verified before.
    pub(super) fn history(&self, file: SnapshotFile) -> io::Result<Blocks> {
        history(&self.dir, file)
    }

    pub(super) fn path(&self, file: SnapshotFile) -> DiskPath {
        file_path(&self.dir, file.index.0, SNAPSHOT)
    }

    fn incoming(&self) -> DiskPath {
        self.dir.join(format!("incoming.{TEMPORARY}"))
    }

    fn error(&self, file: SnapshotFile, reason: &str) -> io::Error {
        self.path(file).error(io::Error::new(ErrorKind::InvalidData, reason.to_owned()))
    }
}

/// Returns the blocks of history in the snapshot `file` in `dir`, which was verified before.
pub(super) fn history(dir: &DiskPath, file: SnapshotFile) -> io::Result<Blocks> {
    let path = file_path(dir, file.index.0, SNAPSHOT);
    let (handle, header) = open(&path)?;

    let reader = handle.stream(header.history_at());
    let (upto, left) = (header.history_upto, header.history_len);
    Ok(Blocks { path, reader, upto, left })
}

/// Returns the index of the newest snapshot in `dir`, if its header says that it has no history.
pub(super) fn newest_without_history(dir: &DiskPath) -> Option<LogIndex> {
    let (_, header) = open(&list(dir, SNAPSHOT).ok()?.pop_last()?.1).ok()?;
    header.history_upto.is_none().then_some(header.index)
}

/// Returns a reader of the state in the snapshot at `path`, which was verified before.
pub(super) fn state(path: &DiskPath) -> io::Result<Take<Stream>> {
    let (handle, header) = open(path)?;
    Ok(handle.stream(HEADER_LEN as u64 + header.meta_len).take(header.state_len))
}

pub(super) fn open(path: &DiskPath) -> io::Result<(File, Header)> {
    let handle = path.open(Mode::Read)?;
    let mut bytes = [0; HEADER_LEN];
    handle.read_exact_at(&mut bytes, 0)?;
    let header = Header::decode(&bytes);
    let header = header.map_err(|damage| path.error(io::Error::other(damage)))?;
    Ok((handle, header))
}

/// The blocks of history in a snapshot, which are read one at a time.
#[derive(Debug)]
pub struct Blocks {
    path: DiskPath,
    reader: Stream,
    upto: Option<LogIndex>,
    left: u64,
}

impl Blocks {
    /// Returns the last entry whose changes the blocks contain; `None` if the snapshot contains no
    /// history.
    pub fn upto(&self) -> Option<LogIndex> {
        self.upto
    }

    /// Returns the number of bytes that are left, with the lengths before the blocks.
    pub fn len(&self) -> u64 {
        self.left
    }

    /// Whether no blocks are left.
    pub fn is_empty(&self) -> bool {
        self.left == 0
    }

    fn next_block(&mut self) -> io::Result<Bytes> {
        let mut prefix = [0; BLOCK_PREFIX_LEN];
        self.reader.read_exact(&mut prefix)?;
        let len = block_len(prefix).map_err(io::Error::other)?;
        let taken = (BLOCK_PREFIX_LEN + len) as u64;
        let left = self.left.checked_sub(taken);
        self.left = left.ok_or_else(|| io::Error::other(SnapshotDamage::Unreadable))?;
        let mut block = BytesMut::zeroed(len);
        self.reader.read_exact(&mut block)?;
        Ok(block.freeze())
    }
}

impl Iterator for Blocks {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let block = self.next_block().map_err(|error| self.path.error(error));
        if block.is_err() {
            self.left = 0;
        }
        Some(block)
    }
}

/// Reads the file `path` to its end. The inner error says why it is not a valid snapshot.
pub(super) fn read(path: &DiskPath, keep: Keep) -> io::Result<Result<Snapshot, SnapshotDamage>> {
    let mut check = SnapshotCheck::open(path, keep)?;
    loop {
        if let Some(verdict) = check.advance(false)? {
            return Ok(verdict);
        }
    }
}

/// Reads and checks a snapshot file, a piece at a time.
pub(super) struct SnapshotCheck {
    file: File,
    keep: Keep,
    /// The number of bytes that are checked.
    pub(super) at: u64,
    decoder: Option<Decoder>,
}

impl SnapshotCheck {
    pub(super) fn open(path: &DiskPath, keep: Keep) -> io::Result<Self> {
        Ok(Self { file: path.open(Mode::Read)?, keep, at: 0, decoder: None })
    }

    /// Reads the next piece. Returns the verdict, once it is known.
    pub(super) fn advance(
        &mut self,
        skips_cache: bool,
    ) -> io::Result<Option<Result<Snapshot, SnapshotDamage>>> {
        let rest = self.file.stat()?.len.saturating_sub(self.at);
        let len = if self.at == 0 { HEADER_LEN as u64 } else { rest.min(PIECE_LEN as u64) };
        let read = if skips_cache { File::read_uncached } else { File::read_part };
        let piece = match read(&self.file, self.at, len) {
            Err(error) if is_damage(&error) => return Ok(Some(Err(SnapshotDamage::Checksum))),
            piece => piece?,
        };
        self.at += len;
        let decoder = match (self.decoder.take(), self.keep) {
            (None, Keep::State) => Header::decode(&piece).map(Decoder::new),
            (None, Keep::NoState) => Header::decode(&piece).map(Decoder::without_state),
            (Some(decoder), _) if len == 0 => return Ok(Some(decoder.finish())),
            (Some(mut decoder), _) => decoder.push(&piece).map(|()| decoder),
        };
        Ok(decoder.map(|it| self.decoder = Some(it)).err().map(Err))
    }
}
